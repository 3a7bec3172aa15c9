"""proxy= in a URI: the stream goes through an HTTP CONNECT proxy."""
import base64
import json
import select
import signal
import socket
import subprocess
import threading

import lib

PATIENT = ("--connect-timeout", "never")
NAME = "relay.invalid:7420"  # only the proxy knows this name
CREDENTIALS = "alice:s3cret%26%40"
AUTHORIZATION = b"Proxy-Authorization: Basic " + base64.b64encode(b"alice:s3cret&@")
OPEN = b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.0 200 Connection established\r\nProxy-Agent: test\r\n\r\n"


class Proxy:
    """Connects NAME to the relay. Without a relay it answers `reply` and closes; with None it stays silent."""

    def __init__(self, relay=None, reply=None, needs=b""):
        self.relay, self.reply, self.needs = relay, reply, needs
        self.requests, self.clients = [], []
        self.server = socket.create_server(("127.0.0.1", 0))
        self.port = self.server.getsockname()[1]
        self.address = f"127.0.0.1:{self.port}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            self.clients.append(self.server.accept()[0])
            threading.Thread(target=self.serve, args=(self.clients[-1],), daemon=True).start()

    def serve(self, client):
        try:
            request = client.recv(4096)
            self.requests.append(request)
            if self.needs not in request:
                client.sendall(b"HTTP/1.1 407 " + request.replace(b"\r\n", b" ") + b"\r\n\r\n")
            elif self.relay and request.startswith(f"CONNECT {NAME} HTTP/1.1\r\nHost: {NAME}\r\n".encode()):
                self.tunnel(client)
            elif self.reply is None:
                return
            else:
                client.sendall(self.reply)
            client.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass  # the client has gone

    def tunnel(self, client):
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for byte in OPEN:
            client.sendall(bytes([byte]))
        with socket.create_connection(("127.0.0.1", self.relay.port)) as relay:
            while True:
                source = select.select([client, relay], [], [])[0][0]
                data = source.recv(65536)
                if not data:
                    return
                (relay if source is client else client).sendall(data)


def uri_of(node, proxy, options=""):
    return f"twofold://{node}@{NAME}?proxy={proxy}{options}"


def stored(world, relay):
    return world.twofold("cat", "-i", world.key("sub"), relay.uri, "c").succeeds()


def assert_no_secret(*texts):
    for text in texts:
        assert "s3cret" not in text and "alice" not in text and AUTHORIZATION[-12:].decode() not in text, text


def test_every_form_of_the_option_reaches_a_relay_that_only_the_proxy_can_resolve(world):
    relay = world.relay()
    proxy = Proxy(relay, reply=b"HTTP/1.1 502 Bad Gateway\r\n\r\n")
    for form in (proxy.address, f"http://{proxy.address}", f"http://localhost:{proxy.port}/&uplinks=lo"):
        world.pub(uri_of(relay.node, form), "c", "m", *PATIENT).succeeds()
    for first in (relay.node, world.id("other")):
        uri = f"twofold://{first}@gone.invalid:1?or={relay.node}@{NAME}&proxy={proxy.address}"
        world.pub(uri, "c", "m", *PATIENT).succeeds()
    assert stored(world, relay) == b"m\n" * 5
    assert not any(b"Authorization" in request for request in proxy.requests), proxy.requests


def test_session_resumes_through_the_proxy_and_credentials_are_not_logged(world):
    relay = world.relay()
    proxy = Proxy(relay, needs=AUTHORIZATION)
    pub = world.pub(uri_of(relay.node, f"http://{CREDENTIALS}@{proxy.address}"), "c", "--json", "-v", "--stats",
                    *PATIENT, stdin=subprocess.PIPE)
    pub.process.stdin.write(b"one\n")
    pub.process.stdin.flush()
    pub.out.wait_lines(1)
    proxy.clients[-1].shutdown(socket.SHUT_RDWR)
    pub.process.stdin.write(b"two\n")
    pub.process.stdin.close()
    _, err = pub.ends(lib.OK)
    assert "resumed=true" in err and "datagram_socket" not in err, err
    assert_no_secret(err)
    assert stored(world, relay) == b"one\ntwo\n"


def test_failures_name_the_proxy_and_the_cause(world):
    rows = [(Proxy(reply=b"HTTP/1.1 403 Forbidden\r\n\r\n"), "", "status 403"),
            (Proxy(needs=b"other"), "", "status 407 for CONNECT relay.invalid:7420: it requires"),
            (Proxy(needs=b"other"), CREDENTIALS + "@", "rejected the user name or password"),
            (Proxy(reply=b"HTTP/1.1 502 Bad Gateway\r\n\r\n"), "", "could not reach the relay"),
            (Proxy(reply=b"SSH-2.0-\x1b[2J\r\n"), "", "is not HTTP"),
            (Proxy(reply=b"HTTP/1.1 200 OK\r\n" + b"X: y\r\n" * 5000), "", "too long"),
            (Proxy(reply=b"HTTP/1.1 200 OK\r\n"), "", "connection was closed")]
    pubs = [world.pub(uri_of(world.id("x"), user + proxy.address), "c", "m", "-v", *PATIENT) for proxy, user, _ in rows]
    for (proxy, _, cause), pub in zip(rows, pubs):
        pub.err.wait_match(f"proxy {proxy.address}: .*{cause}")
        pub.kill()
        assert_no_secret(pub.err.text())
    silent = Proxy()
    _, err = world.pub(uri_of(world.id("x"), silent.address), "c", "m", "--connect-timeout", "1s").ends(lib.UNREACHABLE)
    assert f"proxy {silent.address}" in err and "in time" in err, err


def routes_of(ping):
    summary = json.loads(ping.ends(lib.OK)[0].splitlines()[-1])
    return [answer["route"] for answer in summary["answers"]]


def test_ping_and_doctor_expect_a_datagram_route_only_with_its_own_address(world):
    relay = world.relay()
    proxy = Proxy(relay, needs=AUTHORIZATION)
    uri = uri_of(relay.node, f"{CREDENTIALS}@{proxy.address}", "&uplinks=lo")
    key = ("-i", world.key("pub"))
    assert routes_of(world.twofold("ping", *key, uri, "--json", "-n", "2")) == ["stream"]
    both = f"{uri}&datagram={relay.address}"
    assert routes_of(world.twofold("ping", *key, both, "--json", "-n", "2")) == ["stream", "datagram"]
    out = world.twofold("doctor", *key, uri).ends(lib.OK)[0].decode()
    assert f"through the proxy {proxy.address} works" in out and "UDP" not in out, out
    assert b"datagram_ok" in world.twofold("doctor", *key, both, "--json").ends(lib.OK)[0]
    wrong = uri_of(relay.node, f"alice:s3cret@{proxy.address}")

    def blames_the_proxy(timeout):
        failed = world.twofold("doctor", *key, wrong, "--json", "--connect-timeout", timeout).ends(lib.UNREACHABLE)[0]
        assert_no_secret(out, failed.decode())
        return lib.has_reached(failed.decode(), "proxy_failed")

    lib.with_enough_time(blames_the_proxy)


def test_members_join_and_are_reached_through_the_proxy(world):
    relay = world.relay("--accept", "any", allow=())
    proxy = Proxy(relay, needs=AUTHORIZATION)
    option = f"{CREDENTIALS}@{proxy.address}"
    uri = uri_of(relay.node, option, f"&or={relay.node}@gone.invalid:1")
    config = world.write("member.conf", f'[store]\nkind = memory\n[peer "r"]\nkey = {relay.node}\nuri = {uri}\n'
                                        "join = true\n")
    for name, how in (("flag", ("--join", uri)), ("section", ("-c", config))):
        member = world.relay(*how, data=name)
        member.err.wait_for("event=stream_up")
        via = f"twofold://{member.node}?via={relay.node}@{NAME}&proxy={option}"
        world.pub(via, "c", "hello", *PATIENT).succeeds()
        assert stored(world, member) == b"hello\n"
        status = world.twofold("status", "--data", world.path(name), "--json").ends(lib.OK)[0].decode()
        member.signal(signal.SIGTERM)
        assert_no_secret(status, member.ends(lib.OK)[1])


def test_reload_applies_a_new_password(world):
    relay = world.relay("--accept", "any", allow=())
    proxy = Proxy(relay, needs=AUTHORIZATION)

    def configure(credentials):
        uri = uri_of(relay.node, f"{credentials}@{proxy.address}")
        return world.write("member.conf", f'[store]\nkind = memory\n[peer "r"]\nkey = {relay.node}\nuri = {uri}\n')

    member = world.relay("-c", configure("alice:s3cret"), data="member")
    member.err.wait_for("status 407")
    configure(CREDENTIALS)
    member.signal(signal.SIGHUP)
    member.err.wait_for("event=stream_up")
    assert_no_secret(member.err.text())


def test_bad_values_are_rejected_without_quoting_credentials(world):
    node = world.id("x")
    rows = [(uri_of(node, "alice:s3cret"), "expected [http://]"),
            (uri_of(node, "alice:s3cret@host"), "expected [http://]"),
            (uri_of(node, "alice@host:1"), "USER:PASSWORD"),
            (uri_of(node, "alice:s3cret%0a@host:1"), "control characters"),
            (uri_of(node, "alice:s3cret%2@host:1"), "%25"),
            (uri_of(node, "bob:12&s3cret@host:1"), "has no value"),
            (uri_of(node, "bob:12&s3cret=1@host:1"), 'unknown option "*"'),
            (uri_of(node, "bob:1@h:2&keepalive=s3cret&x@host:1"), 'keepalive= is "*"'),
            (uri_of(node, "alice:s3cret@host:1") + "&keepalive=x", 'keepalive= is "x"'),
            (f"twofold://{node}@host:1?keepalve=1s&proxy=alice:s3cret@host:1", 'unknown option "keepalve"'),
            (f"twofold://{node}@host:1?http_proxy=alice:s3cret@host:1", 'unknown option "http_proxy"'),
            (f"twofold://{node}@host:1?keepalive=1s;proxy=alice:s3cret@host:1", 'keepalive= is "*"'),
            (uri_of(node, "socks5://alice:s3cret@host:1"), "only http://"),
            (uri_of(node, "a" * 300 + ":1"), "more than 255"),
            (uri_of(node, "host:1", "&proxy=host:2"), "twice"),
            (f"twofold://{node}@{NAME}&proxy=alice:s3cret@host:1", "")]
    pub = ["pub", "-i", world.key("pub")]
    lib.check_rows(world, [([*pub, uri, "c", "m"], lib.USAGE, words) for uri, words in rows] +
                   [([*pub, uri_of(node, "host:1"), "c", "m", "--routes", "datagram"], lib.USAGE, "carries no UDP")])
    assert_no_secret(*(program.err.text() for program in world.programs))


lib.main(globals())
