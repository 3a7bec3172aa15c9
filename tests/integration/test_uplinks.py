"""A client with two uplinks, pa0 (the default route) and pa1, and one relay address that both reach. Needs root."""
import functools
import json
import os
import signal
import subprocess
import sys

import field
import lib
from lib import DEGRADED, OK, REFUSED, UNREACHABLE

RELAY, DNS, SECOND_DNS = "10.99.0.1", "10.99.0.53", "10.99.0.54"
A = "stream-bind=pa0&datagram-bind=pa1"
B = "stream-bind=pa1&datagram-bind=pa0"


class Site:
    """The client runs in namespace a; the relay and the name servers run in b."""

    def __init__(self, world, lab):
        self.world, self.lab, self.paths = world, lab, lab.paths
        for address in (RELAY, DNS, SECOND_DNS):
            lab.ip("b", "addr", "add", address, "dev", "lo")
        for number in (0, 1):
            lab.ip("a", "route", "add", "default", "dev", f"pa{number}", "metric", str(number + 1))
        world.write("resolv.conf", f"nameserver {DNS}\nnameserver {SECOND_DNS}\n")
        self.relay = self.start_relay()

    def start(self, end, *command, **more):
        self.world.programs.append(lib.Program(self.lab.command(end, command), env=self.world.env, **more))
        return self.world.programs[-1]

    def start_relay(self, data="relay", listen=f"{RELAY}:7420", settings=""):
        config = self.world.write("relay.conf", "[store]\nkind = memory\n" + settings)
        command = [lib.TWOFOLD, "relay", "-c", config, "--accept", "any", "--print-uri", "--listen", listen,
                   "--data", self.world.path(data)]
        self.world.programs.append(lib.Relay(self.lab.command("b", command), self.world.env))
        return self.world.programs[-1]

    def restart_relay(self, **more):
        self.relay.kill()
        self.relay = self.start_relay(**more)

    def portal(self, port=7420):
        """A TLS server that is not a twofold node."""
        pem = self.world.path("portal.pem")
        field.run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=portal", "-keyout", pem,
                  "-out", pem)
        server = self.start("b", "openssl", "s_server", "-www", "-cert", pem, "-accept", f"{RELAY}:{port}")
        server.out.wait_for("ACCEPT")
        return server

    def name_server(self, listen=DNS, answer=RELAY, mode="plain"):
        script = os.path.join(os.path.dirname(os.path.abspath(__file__)), "name_server.py")
        server = self.start("b", sys.executable, script, listen, answer, mode)
        server.out.wait_for("ready")
        return server

    def client(self, command, options, *arguments, host=RELAY, timeout="1h", **more):
        uri = f"twofold://{self.relay.node}@{host}:7420?{options}".rstrip("?")
        private = ["sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', self.world.path("resolv.conf")]
        return self.start("a", *private, lib.TWOFOLD, command, "-i", self.world.key("pub"), uri,
                          "--connect-timeout", timeout, *arguments, **more)

    def publisher(self, options, *arguments, **more):
        pub = self.client("pub", options, "c", "--json", "-v", *arguments, stdin=subprocess.PIPE, **more)
        send(pub)
        return pub


def send(pub, size=1):
    """Sends one message and waits for its ack."""
    acks = pub.out.lines
    pub.process.stdin.write(b"x" * size + b"\n")
    pub.process.stdin.flush()
    pub.out.wait_lines(acks + 1)


def on_site(test):
    @functools.wraps(test)
    def run(world):
        try:
            with field.Lab(delay=5) as lab:
                test(Site(world, lab))
        except field.Unavailable as reason:
            raise lib.Skip(str(reason)) from reason
    return run


def slow(test):
    def skip(_world):
        raise lib.Skip("waits for long round trips; runs without TF_QUICK")
    return skip if lib.QUICK else test


@on_site
def test_r1_stream_falls_back_at_the_start_and_after_a_restart_and_returns(site):
    site.paths[0].set("hole 1")
    strict = site.client("pub", A + "&bind=strict", "c", "x", timeout="2s")
    ping = site.client("ping", A, "-n", "1")
    pub = site.publisher(A)
    pub.err.wait_for("route=stream interface=pa1 fallback=true")
    ping.ends(DEGRADED)
    site.restart_relay()
    send(pub)
    strict.ends(UNREACHABLE)
    site.paths[0].set("hole 0")
    pub.err.wait_for("route=stream interface=pa0 fallback=false")
    site.paths[1].set("hole 1")
    send(pub)


@on_site
def test_r1_each_route_alone_moves_to_the_other_uplink(site):
    pubs = site.publisher(B, "--routes", "stream"), site.publisher(A, "--routes", "datagram")
    site.paths[1].set("hole 1")
    for pub in pubs:
        send(pub)


@on_site
def test_r3_a5_missing_interface_is_one_warning_and_is_used_when_it_appears(site):
    _, err = site.client("pub", "datagram-bind=ppp0", "c", "x").ends(OK)
    assert err.count("ppp0") == 1 and "datagram-bind" in err, err
    pubs = {"stream": site.publisher("stream-bind=ppp0&datagram-bind=pa0"),
            "datagram": site.publisher("stream-bind=pa0&datagram-bind=ppp0")}
    site.lab.ip("a", "link", "set", "pa1", "down")
    site.lab.ip("a", "link", "set", "pa1", "name", "ppp0", "up")
    site.lab.ip("a", "route", "add", "default", "dev", "ppp0", "metric", "2")
    for route, pub in pubs.items():
        pub.err.wait_for(f"route={route} interface=ppp0")
        pub.err.wait_for("route=datagram verdict=up")


@on_site
def test_r5_another_host_is_retried_until_the_connect_timeout(site):
    site.relay.kill()
    portal = site.portal()
    pub = site.client("pub", A, "c", "x")
    pub.err.wait_for("waiting: this client refused")
    impatient = site.client("pub", A, "c", "x", timeout="1s")
    assert (impatient.wait() == REFUSED) == ("this client refused" in impatient.err.tail().splitlines()[-1])
    portal.kill()
    site.start_relay()
    pub.ends(OK)


@on_site
def test_r5_another_node_on_only_one_uplink_is_retried(site):
    site.relay.kill()
    other = site.start_relay(data="other")
    pub = site.client("pub", "stream-bind=pa0&datagram-bind=ppp0", "c", "x")
    pub.err.wait_for("waiting: this client refused")
    other.kill()
    site.start_relay()
    pub.ends(OK)


@on_site
def test_r2_a2_names_resolve_by_any_uplink_and_known_addresses_need_no_lookup(site):
    server = site.name_server()
    site.paths[0].set("hole 1")
    pub = site.publisher(B, host="relay.test")
    server.kill()
    site.restart_relay()
    send(pub)


@on_site
def test_r2_known_address_gives_way_to_a_new_one(site):
    server = site.name_server()
    pub = site.publisher(B, host="relay.test")
    server.kill()
    site.name_server(answer=SECOND_DNS)
    site.lab.ip("b", "addr", "del", RELAY + "/32", "dev", "lo")
    site.restart_relay(listen=f"{SECOND_DNS}:7420")
    send(pub)


@on_site
def test_a1_first_name_server_is_silent(site):
    site.name_server(mode="silent")
    site.name_server(listen=SECOND_DNS)
    site.publisher("", host="relay.test")


@on_site
def test_a12_truncated_and_missing_answers(site):
    for mode in ("truncate", "drop-aaaa"):
        server = site.name_server(mode=mode)
        site.publisher("", host="relay.test")
        server.kill()


@on_site
def test_r6_stream_passes_an_mtu_black_hole(site):
    site.paths[0].set("mtu 1000")
    send(site.publisher("", "--routes", "stream"), 3000)


@on_site
def test_r7_slow_uplink_rejoins_beside_a_fast_one(site):
    pub = site.publisher("datagram-bind=pa1")
    site.paths[0].set("hole 1")
    send(pub)
    pub.err.wait_for("event=stream_ended")
    streams = pub.err.text().count("event=stream_up")
    site.paths[0].set("delay 350")
    site.paths[0].set("hole 0")
    pub.err.wait_for("event=stream_up", streams + 1)


@slow
@on_site
def test_r8_a8_round_trip_of_four_seconds(site):
    for path in site.paths:
        path.set("delay 2000")
    pub = site.publisher(B)
    assert not lib.TIMING or "verdict=down" not in pub.err.text(), pub.err.text()


@slow
@on_site
def test_r8_a8_slow_stream_is_not_replaced(site):
    site.paths[0].set("rate 20")
    pub = site.publisher("", "--routes", "stream")
    send(pub, 30000)
    assert not lib.TIMING or pub.err.text().count("event=stream_up") == 1, pub.err.text()


@on_site
def test_r10_standby_also_covers_what_the_client_receives(site):
    sub = site.client("sub", B + "&stream-copy=standby", "c", "--from", "first", "-v")
    pub = site.publisher("")
    sub.err.wait_for("route=datagram verdict=up")
    packets = 100
    while packets >= 20:  # the stream carries messages until the datagram route has been up for a second
        before = site.paths[1].stats()["ba_in"]
        send(pub, 60000)
        sub.out.wait_lines(pub.out.lines)
        packets = site.paths[1].stats()["ba_in"] - before


@on_site
def test_r10_always_at_the_relay_overrides_the_clients_standby(site):
    site.restart_relay(settings=f'[peer "p"]\nkey = {site.world.id("pub")}\nstream_copy = always\n')
    site.paths[0].set("delay 40")
    sub = site.client("sub", B + "&stream-copy=standby", "c", "--from", "first", "-v")
    pub = site.publisher("")
    sub.err.wait_for("route=datagram verdict=up")
    for _ in range(25):  # 25 round trips outlast the second after which standby would begin
        send(pub)
    before = site.paths[1].stats()["ba_in"]
    for _ in range(5):
        send(pub, 60000)
    sub.out.wait_lines(pub.out.lines)
    assert site.paths[1].stats()["ba_in"] - before >= 60


@on_site
def test_r11_messages_during_an_outage_count_as_rescued(site):
    sub = site.client("sub", "datagram-bind=pa1", "c", "--from", "first", "--stats", "--json", "-v")
    pub = site.publisher("", "--routes", "stream")
    sub.err.wait_for("route=datagram verdict=up")
    site.paths[1].set("hole 1")
    while "route=datagram verdict=down" not in sub.err.text():
        send(pub)
    for _ in range(20):
        send(pub)
    sub.out.wait_lines(pub.out.lines)
    sub.signal(signal.SIGUSR1)
    stream = json.loads(sub.err.wait_match(r'\{"v":1,"type":"stats".*\n').group())["routes"][0]
    assert 20 <= stream["only"] <= stream["first"], stream


@on_site
def test_r14_ping_shows_the_interfaces_and_warns_when_binds_share_one(site):
    ping = site.client("ping", "stream-bind=10.80.0.1&datagram-bind=10.81.0.1", "-n", "1")
    ping.out.wait_for("interface pa0", 2)
    ping.err.wait_for("same interface, pa0")
    site.lab.ip("a", "rule", "add", "from", "10.81.0.1", "table", "7")
    site.lab.ip("a", "route", "add", "default", "dev", "pa1", "table", "7")
    ping = site.client("ping", "stream-bind=10.80.0.1&datagram-bind=10.81.0.1", "-n", "1")
    ping.wait()
    assert "interface pa1" in ping.out.text() and "same interface" not in ping.err.text(), ping.err.text()


lib.main(globals())
