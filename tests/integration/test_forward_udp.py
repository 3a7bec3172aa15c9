"""UDP forwarding (N13): udp: services and `twofold forward`."""
import itertools
import random
import re
import select
import signal
import socket

import field
import lib
import mesh

DATA = random.Random(1).randbytes(65507)
LOST_AFTER = 15  # seconds
STALE = 1  # seconds after which a node drops a datagram that it could not pass on


def udp_socket():
    made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    made.bind(("127.0.0.1", 0))
    return made


def offer(server, host="127.0.0.1"):
    return "--service", f"svc=udp:{host}:{server.getsockname()[1]}"


class Tunnel:
    """`forward --listen` between a client socket and the server socket behind the service "svc"."""

    def __init__(self, world, server, uri, *options, host="127.0.0.1"):
        self.program = world.twofold("forward", "-i", world.key("pub"), uri, "svc", "--listen", f"{host}:0", "-v",
                                     "--connect-timeout", "1h", *options)
        self.port = int(self.program.out.wait_match(r":(\d+)\n")[1])
        self.peer = uri.removeprefix("twofold://")[:8]
        self.server, self.client, self.numbers = server, self.connect(), itertools.count()

    def connect(self, host="127.0.0.1"):
        client = udp_socket()
        client.connect((host, self.port))
        return client

    def echo(self, *datagrams, client=None):
        """Each must arrive exactly once in each direction. Returns the source address that the server sees."""
        client = client or self.client
        for datagram in datagrams:
            client.send(datagram)
        arrived, echoed = [], []
        while len(echoed) < len(datagrams):
            ready = select.select([self.server, client], [], [], LOST_AFTER)[0]
            lib.check_unless_paused(ready, STALE, "datagrams were lost")
            if client in ready:
                echoed.append(client.recv(65536))
            if self.server in ready:
                datagram, source = self.server.recvfrom(65536)
                arrived.append(datagram)
                self.server.sendto(datagram, source)
        assert sorted(arrived) == sorted(echoed) == sorted(datagrams)
        return source

    def numbered(self):
        return self.echo(*(b"%01500d" % next(self.numbers) for _ in range(4)))

    def count(self, route, verdicts):
        latest = re.findall(rf"{self.peer} route={route} verdict=(\w+) \S+ leg=(\d)", self.program.err.text())
        return sum(verdict in verdicts for verdict in {leg: verdict for verdict, leg in latest}.values())

    def numbered_until(self, route, count, verdicts=("up",)):
        self.numbered()
        while self.count(route, verdicts) != count:
            self.numbered()

    def insist(self, client):
        """Repeats a datagram until one arrives, as UDP clients do."""
        while not select.select([self.server], [], [], 0.1)[0]:
            client.send(b"again")
        assert self.server.recv(100) == b"again"


@lib.timed
def test_n13_sizes_sources_and_reply_address(world):
    server = udp_socket()
    relay = world.relay(*offer(server, "localhost"))
    for routes in ("both", "stream", "datagram"):
        tunnel = Tunnel(world, server, relay.uri, "--routes", routes, host="0.0.0.0")
        sources = {tunnel.echo(DATA[:size]) for size in (0, 1, 1145, 1146, 1500, 9000, len(DATA))}
        assert len(sources) == 1 and tunnel.echo(b"other", client=tunnel.connect("127.0.0.2")) not in sources
    for program in (relay, tunnel.program):
        program.signal(signal.SIGTERM)
        program.ends(lib.OK)


@lib.timed
def test_n13_numbered_datagrams_survive_each_route_cut(world):
    server = udp_socket()
    relay = world.relay(*offer(server))
    faults = world.forwarder(relay)
    tunnel = Tunnel(world, server, relay.uri_via(faults))
    source = tunnel.numbered()
    tunnel.numbered_until("datagram", 1)
    for route, fault, cure in (("stream", "stall", "flow"), ("datagram", "cut", "heal"), ("stream", "cut", "heal")):
        faults.command(f"{route} {fault}")
        tunnel.numbered_until(route, 1, ["down"])
        faults.command(f"{route} {cure}")
        tunnel.numbered_until(route, 1)
    assert tunnel.numbered() == source


@lib.timed
def test_n13_circuits_and_direct_routes(world):
    server = udp_socket()
    relays = [mesh.relay(world, name) for name in "ab"]
    desk = mesh.member(world, "desk", relays, *offer(server))
    tunnel = Tunnel(world, server, desk.uri + "&direct=no")
    for relay in relays:
        tunnel.numbered_until("stream", 2)
        relay.program.kill()
        tunnel.numbered_until("stream", 1, ["down"])
        relay.start()
    tunnel = Tunnel(world, server, desk.uri)
    while tunnel.count("datagram", ["up"]) == 0:
        tunnel.numbered()
    for relay in relays:
        relay.program.kill()
    tunnel.numbered_until("stream", 0)


@lib.timed
def test_n13_idle_flow_closes_its_socket(world):
    server = udp_socket()
    tunnel = Tunnel(world, server, world.relay(*offer(server)).uri, "--flow-timeout", "1s")
    entry = ":%04X 0100007F:%04X " % (tunnel.numbered()[1], server.getsockname()[1])
    while entry in field.run("cat", "/proc/net/udp"):
        assert not select.select([server], [], [], 0.1)[0]
    tunnel.numbered()


@lib.timed
def test_n13_limit_replaces_only_silent_flows(world):
    server = udp_socket()
    tunnel = Tunnel(world, server, world.relay(*offer(server)).uri, "--max-flows", "1")
    source, other = tunnel.numbered(), tunnel.connect()
    other.send(b"dropped")
    tunnel.program.err.wait_for("too many flows")
    assert tunnel.numbered() == source
    tunnel.insist(other)


@lib.timed
def test_n13_section_restart_and_withdrawn_access(world):
    server = udp_socket()
    section = f'[service "svc"]\naddress = udp:127.0.0.1:{server.getsockname()[1]}\n'
    relay = mesh.relay(world, "a", config=section + "allow = any\n")
    tunnel = Tunnel(world, server, relay.uri)
    tunnel.numbered()
    relay.program.kill()
    relay.start()
    tunnel.insist(tunnel.client)
    relay.configure(section)
    relay.program.signal(signal.SIGHUP)
    while "forbidden" not in tunnel.program.err.text():
        tunnel.client.send(b"x")
        assert not select.select([tunnel.client], [], [], 0.1)[0]


def test_n13_bad_input(world):
    server = udp_socket()
    forward = ["forward", "-i", world.key("pub"), world.relay(*offer(server)).uri, "svc"]
    lib.check_rows(world, [
        (forward, lib.REFUSED, "UDP", "--listen"),
        ([*forward, "--listen", "%s:%d" % server.getsockname()], lib.NEGATIVE, "cannot listen"),
        ([*forward, "--max-flows", "1001"], lib.USAGE, "--max-flows"),
        ([*forward, "--flow-timeout", "0"], lib.USAGE, "--flow-timeout")])


lib.main(globals())
