"""Groups, {peer}, manage, max_channels and accept = local."""
import contextlib
import ctypes
import json
import os
import select
import socket
import subprocess
import threading

import admin
import field
import lib
import mesh
from lib import OK, REFUSED
from machine import until
from mirrors import peer
from postgres import with_servers
from reloading import PATIENT, Relay, Service, keys

LOCAL = "[node]\naccept = local\n"
CLONE_NEWNET = 0x40000000
OUTSIDE = "192.0.2.1"


def fleet(world, group="ops", groups=None, more=""):
    return (keys(world, "car1", "car10") + peer(world, "pub", f"groups = {groups or group}") +
            f'[channel "cars/{{peer}}/*"]\nwrite = {{peer}}\nread = group:{group}\nmanage = group:{group}\n{more}\n'
            f'[channel "cmd/{{peer}}"]\nread = {{peer}}\nwrite = group:{group}\n')


def run(world, key, command, relay, *arguments):
    return world.twofold(*command.split(), "-i", world.key(key), relay.uri, *arguments)


def refused(*programs):
    """Their messages."""
    return [program.ends(REFUSED)[1] for program in programs]


def test_vehicle_reaches_only_its_own_channels_and_names(world):
    depot = Relay(world, "a", fleet(world, more="max_count = 7"))
    for name in "car1", "car10":
        run(world, name, "pub", depot, f"cars/{name}/gps", "x").succeeds()
        run(world, "pub", "pub", depot, f"cmd/{name}", "x").succeeds()
    refused(run(world, "car1", "pub", depot, "cars/car10/gps", "x"),
            run(world, "car1", "pub", depot, "cmd/car1", "x"),
            run(world, "car1", "cat", depot, "cmd/car10"),
            run(world, "car1", "channel delete", depot, "cars/car10/gps"),
            run(world, "car1", "serve", depot, "cars/car10/door", "--", "cat"))
    listed = run(world, "car1", "channel ls", depot, "--json").succeeds().splitlines()
    assert [json.loads(line)["channel"] for line in listed] == ["cars/car1/gps", "cmd/car1"]
    sub = run(world, "car10", "sub", depot, "cmd/*", "--from", "first", "-n", "1", "--json")
    assert json.loads(sub.succeeds())["channel"] == "cmd/car10"
    info = json.loads(run(world, "pub", "channel info", depot, "cars/car1/gps", "--json").succeeds())
    assert info["head"] == 1 and info["max_count"] == 7, info


def test_only_managers_trim_and_delete(world):
    depot = Relay(world, "a", keys(world, "car1", "pub") + '[channel "kept"]\nwrite = car1\nmanage = pub\n'
                  '[channel "plain"]\nwrite = car1\n')
    verbs = [("trim", "--before", "2"), ("forget-keys",), ("forget-cursor", "c", "--owner", world.id("sub")),
             ("close",), ("delete",)]
    for channel in "kept", "plain":
        run(world, "car1", "pub", depot, channel, "x").succeeds()
    for message in refused(*(run(world, "car1", "channel " + verb, depot, "kept", *more) for verb, *more in verbs)):
        assert 'no manage right in [channel "kept"]' in message, message
    for verb, *more in verbs:
        run(world, "pub", "channel " + verb, depot, "kept", *more).ends(OK)
    for message in refused(*(run(world, "car1", "channel " + verb, depot, "plain", *more) for verb, *more in verbs)):
        assert 'no manage right in [channel "plain"]' in message, message
    assert b"kept" not in run(world, "car1", "channel ls", depot, "--json").succeeds()


def check_limit(world, first, second):
    """The relays have one store, where car1 has one channel of two."""
    run(world, "car1", "pub", second, "cars/car1/b", "x").succeeds()
    for message in refused(*(run(world, "car1", "pub", relay, "cars/car1/c/d", "x") for relay in (first, second))):
        assert "limit of 2 channels" in message and "max_channels" in message, message
    run(world, "car10", "pub", first, "cars/car10/a", "x").succeeds()
    run(world, "pub", "channel delete", second, "cars/car1/a").ends(OK)
    run(world, "car1", "pub", first, "cars/car1/c/d", "x").succeeds()
    refused(run(world, "car1", "pub", second, "cars/car1/a", "x"))


def test_max_channels_holds_after_a_restart_and_without_access_rules(world):
    depot = mesh.Node(world, "a", config=keys(world, "car1", "car10", "pub") +
                      '[channel "cars/{peer}/*"]\nmax_channels = 2\n')
    run(world, "car1", "pub", depot, "cars/car1/a", "x").succeeds()
    depot.program.kill()
    depot.start()
    check_limit(world, depot, depot)


def test_max_channels_counts_by_the_rules_of_the_last_reload(world):
    known = keys(world, "car1")
    limited = '[channel "cars/{peer}/*"]\nmax_channels = 2\n'
    exempt = '[channel "cars/car1/a"]\nmax_count = 9\n'
    depot = Relay(world, "a", known + limited)
    for name in "ab":
        run(world, "car1", "pub", depot, f"cars/car1/{name}", "x").succeeds()
    depot.reload(known + limited + "max_count = 9\n" + '[channel "other"]\nmax_count = 9\n')
    refused(run(world, "car1", "pub", depot, "cars/car1/c", "x"))
    depot.reload(known + limited + exempt)
    run(world, "car1", "pub", depot, "cars/car1/c", "x").succeeds()
    refused(run(world, "car1", "pub", depot, "cars/car1/d", "x"))
    depot.reload(known + limited.replace("2", "3") + exempt)
    run(world, "car1", "pub", depot, "cars/car1/d", "x").succeeds()


@lib.long
@with_servers
def test_max_channels_counts_the_channels_of_other_relays(world, start):
    store = start().url
    a, b = (mesh.Node(world, name, "--store", store, config=fleet(world, more="max_channels = 2")) for name in "ab")
    run(world, "car1", "pub", a, "cars/car1/a", "x").succeeds()
    check_limit(world, a, b)


def test_reload_keeps_a_renamed_group_and_ends_a_withdrawn_one(world):
    service = Service(world)

    def config(group, groups=None):
        return fleet(world, group, groups) + service.section + f"allow = group:{group}\n"

    depot = Relay(world, "a", config("ops"))
    run(world, "car1", "pub", depot, "cars/car1/gps", "one").succeeds()
    sub = run(world, "pub", "sub", depot, "cars/car1/gps", "--from", "first", *PATIENT)
    sub.out.wait_for("one")
    service.connect(depot.uri)
    depot.program.err.wait_for("event=service_opened peer=pub")
    refused(run(world, "car1", "forward", depot, "s"))
    depot.reload(config("staff"))
    run(world, "car1", "pub", depot, "cars/car1/gps", "two").succeeds()
    sub.out.wait_for("two")
    service.check()
    depot.reload(config("staff", "guests"))
    service.wait_reset()
    refused(sub, service.forward)


def test_mirror_follows_a_pattern_with_peer(world):
    depot = Relay(world, "depot", keys(world, "car", "pub"))
    for channel in "cmd/car1/other", "cmd/car1":
        run(world, "pub", "pub", depot, channel, "go").succeeds()
    car = Relay(world, "car", depot.dialled() + keys(world, "pub") +
                '[channel "cmd/{peer}"]\nhome = depot\npriority = high\n')
    until(lambda: b"cmd/car1" in run(world, "pub", "channel ls", car).succeeds())
    assert run(world, "pub", "sub", car, "cmd/car1", "--from", "first", "-n", "1").succeeds() == b"go\n"
    assert b"other" not in run(world, "pub", "channel ls", car).succeeds()


def test_accept_local_admits_no_circuit_and_grants_no_service(world):
    service = Service(world)
    depot = Relay(world, "a", keys(world, "car", "pub"))
    rest = depot.joined() + service.section
    car = Relay(world, "car", LOCAL + rest)
    depot.wait_members(1)
    uri = car.uri.split("?")[0]
    sub = world.sub(uri, "c", "--from", "first", *PATIENT)
    world.pub(uri, "c", "one").succeeds()
    refused(world.pub(mesh.via(car.id, depot), "c", "x"), world.twofold("forward", "-i", world.key("pub"), uri, "s"))
    sub.out.wait_for("one")
    sessions = car.sessions("sub")
    car.reload(LOCAL + rest)
    assert car.sessions("sub") == sessions
    car.reload(rest)
    assert sub.ends(REFUSED)[0] == b"one\n"


def test_enrolled_vehicle_reaches_no_other_vehicle_and_no_default_service(world):
    service = Service(world)
    depot = mesh.Node(world, "a", config=service.section + '[channel "cars/{peer}/*"]\nwrite = {peer}\n')

    def invite(*options):
        return world.twofold("invite", "--data", "a.data", *options).ends(OK)[0].decode().strip()

    def enroll(key, ticket, name):
        return world.twofold("enroll", ticket, "-i", world.key(key), "--as", key, "--name", name)

    ticket = invite("--group", "cars", "--uses", "3")
    car = mesh.Node(world, "car10", "--accept", "local", config='[node]\nname = car10\n'
                    f'[peer "depot"]\nticket = {ticket}\njoin = yes\n{service.section}allow = group:ops@depot\n')
    enroll("car1", ticket, "car1").ends(OK)
    enroll("pub", invite("--group", "ops"), "anna").ends(OK)
    until(lambda: admin.Admin(world, "a.data").status()["circuits"]["members"] == 1)
    member = mesh.via(car.id, depot)
    service.connect(member)
    run(world, "car1", "pub", depot, "cars/car1/gps", "x").succeeds()
    refused(enroll("sub", ticket, "CAR10"),
            run(world, "car1", "pub", depot, "cars/car10/gps", "x"),
            run(world, "car1", "forward", depot, "s"),
            world.twofold("forward", "-i", world.key("car1"), member, "s"),
            world.pub(member, "up/gps", "x", key="car1"),
            world.pub(member, "up/gps", "x"))
    service.check()


@contextlib.contextmanager
def own_network():
    """A network namespace in which OUTSIDE is a local address that is not loopback."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net", "rb") as before:
        if libc.unshare(CLONE_NEWNET) != 0:
            raise lib.Skip("cannot make a network namespace")
        try:
            field.run(field.tool("ip"), "link", "set", "lo", "up")
            field.run(field.tool("ip"), "address", "add", OUTSIDE + "/32", "dev", "lo")
            yield
        finally:
            assert libc.setns(before.fileno(), CLONE_NEWNET) == 0


class Proxy:
    """Passes one TCP connection at a time to `host`, and the client's datagrams to OUTSIDE."""

    def __init__(self, port):
        self.host, self.target, self.ends, self.passed = "127.0.0.1", port, [], 0
        self.server = socket.create_server(("127.0.0.1", 0))
        self.port = self.server.getsockname()[1]
        self.datagrams, self.onward = socket.socket(type=socket.SOCK_DGRAM), socket.socket(type=socket.SOCK_DGRAM)
        self.datagrams.bind(("127.0.0.1", self.port))
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            ready = select.select([self.server, self.datagrams, *self.ends], [], [])[0][0]
            if ready is self.server:
                self.ends = [ready.accept()[0], socket.create_connection((self.host, self.target))]
            elif ready is self.datagrams:
                self.onward.sendto(ready.recv(65536), (OUTSIDE, self.target))
                self.passed += 1
            else:
                self.pass_on(ready)

    def pass_on(self, end):
        with contextlib.suppress(OSError):
            data = end.recv(65536)
            if data:
                self.ends[1 - self.ends.index(end)].sendall(data)
                return
        self.ends = []


def test_local_session_cannot_continue_from_another_address(world):
    with own_network():
        port = 7420
        hosts = ["127.0.0.1", "[::1]"] if os.path.exists("/proc/sys/net/ipv6") else ["127.0.0.1"]
        car = Relay(world, "car", LOCAL + keys(world, "sub"), listen=f"0.0.0.0:{port}",
                    run=lambda command: command + [f"--listen={host}:{port}" for host in hosts[1:]])
        for host in hosts:
            world.pub(f"twofold://{car.id}@{host}:{port}", "c", "x").succeeds()
        refused(world.pub(f"twofold://{car.id}@{OUTSIDE}:{port}", "c", "x"))
        world.pub(f"twofold://{car.id}@{OUTSIDE}:{port}", "c", "x", key="sub").succeeds()

        def received():
            return car.admin.metrics()["datagram_received_total"]

        before = received()
        proxy = Proxy(port)
        pub = world.pub(f"twofold://{car.id}@127.0.0.1:{proxy.port}", "c", "--json", *PATIENT, stdin=subprocess.PIPE)
        pub.process.stdin.write(b"one\n")
        pub.process.stdin.flush()
        pub.out.wait_lines(1)
        until(lambda: proxy.passed > 1 and received() > before + 1)
        assert not select.select([proxy.onward], [], [], 0)[0], "a datagram was answered"
        proxy.host = OUTSIDE
        proxy.ends[0].shutdown(socket.SHUT_RDWR)
        refused(pub)


lib.main(globals())
