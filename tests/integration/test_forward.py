"""TCP forwarding (N1, N12): `relay --service`, [service] sections and `twofold forward`."""
import getpass
import json
import os
import random
import re
import shutil
import signal
import socket
import struct
import subprocess
import threading

import lib

DATA = random.Random(1).randbytes(1 << 20)
# Applied in turn, with one part of the transfer after each.
CUTS = [["stream stall"], ["stream flow", "datagram cut"], ["datagram heal", "stream cut"], ["stream heal"]]


def tool(name):
    path = shutil.which(name, path=os.environ["PATH"] + ":/usr/sbin")
    if path is None:
        raise lib.Skip(f"{name} is not installed")
    return path


def run(world, *command, **more):
    env = {name: value for name, value in world.env.items() if name == "HOME" or name.endswith("SAN_OPTIONS")}
    world.programs.append(lib.Program(list(command), env=env, **more))
    return world.programs[-1]


def forward(world, uri, *options, service="svc", key="pub", **more):
    return world.twofold("forward", "-i", world.key(key), uri, service, *options, **more)


def read_all(connection):
    with connection.makefile("rb") as file:
        return file.read()


def expect_reset(connection):
    try:
        read_all(connection)
    except ConnectionResetError:
        return
    raise AssertionError("EOF instead of a reset")


def send_and_end(connection, data):
    def send():
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
    threading.Thread(target=send, daemon=True).start()


class Tunnel:
    """A server socket, a relay that offers it as "svc", a fault injector, and `forward --listen`."""

    def __init__(self, world, *options, host="127.0.0.1"):
        self.server = socket.create_server(("127.0.0.1", 0), backlog=512)
        self.options = ["--service", f"svc=tcp:{host}:{self.server.getsockname()[1]}", *options]
        self.relay = world.relay(*self.options)
        self.faults = world.forwarder(self.relay)
        self.uri = self.relay.uri_via(self.faults)
        self.forward = forward(world, self.uri, "--listen", "127.0.0.1:0")
        self.port = int(self.forward.out.wait_match(r"^127\.0\.0\.1:(\d+)\n")[1])

    def connect(self):
        return socket.create_connection(("127.0.0.1", self.port))

    def pair(self):
        client = self.connect()
        client.sendall(b"?")
        served = self.server.accept()[0]
        assert served.recv(1) == b"?"
        return client, served

    def transfer_with_cuts(self, write, output):
        """Each cut hits data in flight, and a further part must arrive while it lasts."""
        for number, commands in enumerate(CUTS, 1):
            write(DATA[:len(DATA) // 2])
            for command in commands:
                self.faults.command(command)
            write(DATA[len(DATA) // 2:])
            output.wait(lambda: len(output.data) >= number * len(DATA), f"part {number}")


def test_n12_curl_survives_each_route_cut(world):
    tunnel = Tunnel(world)
    curl = run(world, tool("curl"), "-sSN", f"http://127.0.0.1:{tunnel.port}/")
    with tunnel.server.accept()[0] as served, served.makefile("rb") as request:
        while request.readline().strip():
            pass
        served.sendall(b"HTTP/1.0 200 OK\r\n\r\n")
        tunnel.transfer_with_cuts(served.sendall, curl.out)
    assert curl.succeeds() == DATA * len(CUTS)


def test_n12_ssh_proxy_command_survives_each_route_cut(world):
    sshd, key = tool("sshd"), world.path("ssh")
    run(world, tool("ssh-keygen"), "-q", "-t", "ed25519", "-N", "", "-f", key).succeeds()
    config = world.write("sshd.conf", f"HostKey {key}\nAuthorizedKeysFile {key}.pub\nStrictModes no\n")
    if os.geteuid() == 0:
        os.makedirs("/run/sshd", 0o755, exist_ok=True)  # sshd's empty chroot
    tunnel = Tunnel(world)
    ssh = run(world, tool("ssh"), "-F", "none", "-i", key, "-oBatchMode=yes", "-oStrictHostKeyChecking=no",
              "-oUserKnownHostsFile=/dev/null", "-oLogLevel=ERROR",
              f"-oProxyCommand={lib.TWOFOLD} forward -i {world.key('pub')} {tunnel.uri} svc",
              f"{getpass.getuser()}@127.0.0.1", "cat", stdin=subprocess.PIPE)
    with tunnel.server.accept()[0] as served:
        run(world, sshd, "-i", "-e", "-f", config, stdin=served, stdout=served)
    with ssh.process.stdin as stdin:
        tunnel.transfer_with_cuts(lambda data: (stdin.write(data), stdin.flush()), ssh.out)
    assert ssh.ends(lib.OK)[0] == DATA * len(CUTS)


def test_n1_half_close_in_each_direction(world):
    tunnel = Tunnel(world, host="localhost")
    for first, second in (tunnel.pair(), reversed(tunnel.pair())):
        send_and_end(first, DATA)
        assert read_all(second) == DATA
        send_and_end(second, DATA[::-1])
        assert read_all(first) == DATA[::-1]


def test_n12_stdio_with_files_and_an_early_eof(world):
    tunnel = Tunnel(world)
    with open(world.path("out"), "w+b") as out:
        program = forward(world, tunnel.uri, stdin=DATA, stdout=out)
        with tunnel.server.accept()[0] as served:
            served.sendall(read_all(served)[::-1])
        program.succeeds()
        assert os.pread(out.fileno(), 2 * len(DATA), 0) == DATA[::-1]
    program = forward(world, tunnel.uri, stdin=subprocess.PIPE)
    served = tunnel.server.accept()[0]
    send_and_end(served, b"bye")
    assert program.out.wait_end() == b"bye"
    with program.process.stdin as stdin:
        stdin.write(DATA[:20000])
    program.succeeds()
    assert read_all(served) == DATA[:20000]


def test_n1_reset_is_passed_on(world):
    tunnel = Tunnel(world)
    for first, second in (tunnel.pair(), reversed(tunnel.pair())):
        first.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        first.close()
        expect_reset(second)


def test_n1_cut_upload_never_looks_complete(world):
    for number, status in ((signal.SIGTERM, lib.OK), (signal.SIGKILL, -signal.SIGKILL)):
        limits = "[store]\nkind = memory\n[limits]\nsession_timeout = 4s\nkeepalive = 500ms\n"
        tunnel = Tunnel(world, "-c", world.write("short.conf", limits))
        client, served = tunnel.pair()
        tunnel.forward.signal(number)
        tunnel.forward.ends(status)
        expect_reset(client)
        expect_reset(served)
        tunnel.relay.signal(signal.SIGTERM)
        tunnel.relay.ends(lib.OK)


def test_n1_relay_restart_resets_old_connections_and_serves_new_ones(world):
    tunnel = Tunnel(world)
    client, served = tunnel.pair()
    tunnel.relay.kill()
    expect_reset(served)
    send_and_end(early := tunnel.connect(), b"early")
    world.relay(*tunnel.options, listen=tunnel.relay.address)
    expect_reset(client)
    with early:
        assert read_all(tunnel.server.accept()[0]) == b"early"


def test_n2_unread_connection_blocks_no_other(world):
    tunnel = Tunnel(world)
    stuck, unread = tunnel.pair()
    send_and_end(stuck, DATA * 24)
    pairs = [tunnel.pair() for _ in range(100)]
    for number, (client, _) in enumerate(pairs):
        send_and_end(client, DATA[number:50000])
    for number, (_, served) in enumerate(pairs):
        assert read_all(served) == DATA[number:50000]
    assert read_all(unread) == DATA * 24


def test_n12_refusing_server_resets_only_that_connection(world):
    tunnel = Tunnel(world)
    client, served = tunnel.pair()
    tunnel.server.close()
    with socket.socket() as refused:
        if refused.connect_ex(("127.0.0.1", tunnel.port)) == 0:  # the reset can overtake the result
            expect_reset(refused)
    tunnel.forward.err.wait_for("Connection refused")
    tunnel.relay.err.wait_for("event=service_unavailable")
    assert "Connection refused" in forward(world, tunnel.uri).ends(lib.UNREACHABLE)[1]
    send_and_end(client, b"still open")
    assert read_all(served) == b"still open"


def test_n12_access_and_reload(world):
    def configure(allow):
        return world.write("relay.conf", f'[store]\nkind = memory\n[peer "desk"]\nkey = {world.id("sub")}\n'
                                         f'[service "svc"]\naddress = tcp:127.0.0.1:1\n{allow}\n')

    def allowed(key):
        program = forward(world, tunnel.uri, "--listen", "localhost:0", "--json", key=key)
        program.out.wait_lines(1)
        return re.fullmatch(r"127\.0\.0\.1:\d+", json.loads(program.out.text())["listen"])
    tunnel = Tunnel(world, "-c", configure(""), "--accept", "any")
    client, served = tunnel.pair()
    for mode in ((), ("--listen", "127.0.0.1:0")):
        assert "forbidden" in forward(world, tunnel.uri, *mode, key="stranger").ends(lib.REFUSED)[1]
        assert "no such service" in forward(world, tunnel.uri, *mode, service="other").ends(lib.REFUSED)[1]
    configure("allow = any")
    tunnel.relay.signal(signal.SIGHUP)
    tunnel.relay.err.wait_for("event=reloaded")
    assert allowed("stranger")
    client.sendall(b"!")
    assert served.recv(1) == b"!"
    configure("allow = desk")
    tunnel.relay.signal(signal.SIGHUP)
    expect_reset(client)
    expect_reset(served)
    assert allowed("sub")
    assert "forbidden" in forward(world, tunnel.uri).ends(lib.REFUSED)[1]


def test_n12_bad_input(world):
    tunnel = Tunnel(world)
    relay = ["relay", "--listen", "127.0.0.1:0"]
    section = '[service "a"]\naddress = tcp:127.0.0.1:1\n'
    files = [('[service "a"]\n', ":1:", "no address"), ("[service]\n", ":1:", "invalid service name"),
             ('[service "a"]\naddress = 22\n', ":2:", "tcp:HOST:PORT"), (section * 2, ":3:", "already defined"),
             (section + "allow = nobody\n", ":3:", "nobody"), (section + "allow =\n", ":3:", "pinned keys")]
    lib.check_rows(world, [
        ([*relay, "--service", "ssh"], lib.USAGE, "NAME=tcp:HOST:PORT"),
        ([*relay, "--service", "a b=tcp:127.0.0.1:1"], lib.USAGE, "invalid service name"),
        ([*relay, "--service", "a=tcp:127.0.0.1:0"], lib.USAGE, "port"),
        ([*relay, *tunnel.options, *tunnel.options], lib.USAGE, "already defined"),
        (["forward", tunnel.uri], lib.USAGE, "a service"),
        (["forward", tunnel.uri, "a b"], lib.USAGE, "invalid name"),
        (["forward", tunnel.uri, "svc", "--json"], lib.USAGE, "--listen"),
        (["forward", tunnel.uri, "svc", "--listen", "22"], lib.USAGE, "--listen"),
        (["forward", "-i", world.key("pub"), tunnel.uri, "svc", "--listen", f"127.0.0.1:{tunnel.port}"],
         lib.NEGATIVE, "in use"),
        *[([*relay, "-c", world.write(f"{number}.conf", text)], lib.BAD_CONFIG, *words)
          for number, (text, *words) in enumerate(files)]])


lib.main(globals())
