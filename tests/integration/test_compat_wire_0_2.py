"""The client, relay and mesh member of release 0.2 work with this build's (tests/compat/README.md)."""
# takes long
# only in: ci extra
import random
import socket

import lib
import mesh
import mirrors
import releases
import reloading
from releases import check_wire, lines, run

RELEASE = releases.RELEASE_0_2  # test_compat_wire_0_3.py runs these tests with its own
NEW = lib.TWOFOLD
DATA = random.Random(1).randbytes(200000)
PATIENT = ("--connect-timeout", "1h")


def old(world):
    return releases.binary(world, RELEASE)


def using(binary):
    """For the `run` argument of the mesh module."""
    return lambda command: [binary, *command[1:]]


def client(world, binary, command, uri, *arguments, key="pub", stdin=None):
    return run(world, binary, command, "-i", world.key(key), uri, *PATIENT, *arguments, stdin=stdin)


class Services:
    """A TCP and a UDP socket, and the options with which a relay offers them."""

    def __init__(self):
        self.tcp = socket.create_server(("127.0.0.1", 0))
        self.udp = socket.socket(type=socket.SOCK_DGRAM)
        self.udp.bind(("127.0.0.1", 0))
        self.options = ("--service", f"tcp=tcp:127.0.0.1:{self.tcp.getsockname()[1]}",
                        "--service", f"udp=udp:127.0.0.1:{self.udp.getsockname()[1]}")

    def check(self, world, binary, uri):
        forward = client(world, binary, "forward", uri, "tcp", stdin=DATA)
        with self.tcp.accept()[0] as served, served.makefile("rb") as file:
            assert file.read() == DATA
            served.sendall(DATA[::-1])
        assert forward.succeeds() == DATA[::-1]

        forward = client(world, binary, "forward", uri, "udp", "--listen", "127.0.0.1:0")
        with socket.socket(type=socket.SOCK_DGRAM) as near:
            near.connect(("127.0.0.1", int(forward.out.wait_match(r":(\d+)\n")[1])))
            source = deliver(lambda: near.send(DATA[:3000]), self.udp, DATA[:3000])
            deliver(lambda: self.udp.sendto(DATA[-3000:], source), near, DATA[-3000:])
        forward.kill()


def deliver(send, receiver, expected):
    """Repeats the send, because datagrams expire on a busy machine. Returns the source address."""
    receiver.settimeout(1)
    while True:
        send()
        try:
            datagram, source = receiver.recvfrom(65536)
        except socket.timeout:
            continue
        assert datagram == expected
        return source


def check_forward(world, relay_binary, client_binary):
    services = Services()
    relay = mesh.Node(world, "relay", "--allow", world.id("pub"), *services.options, run=using(relay_binary))
    services.check(world, client_binary, relay.uri)


def test_released_client_with_this_relay(world):
    check_wire(world, NEW, old(world))


def test_this_client_with_released_relay(world):
    check_wire(world, old(world), NEW)


def test_this_client_waits_for_a_channel_and_gets_receipts_from_released_relay(world):
    rules = reloading.keys(world, "pub", "sub") + '[channel "c"]\nread = sub\nwrite = pub\n'
    relay = lib.Relay([old(world), "relay", "--listen", "127.0.0.1:0", "--print-uri", "--data", world.path("relay"),
                       "-c", world.write("relay.conf", rules)], world.env)
    world.programs.append(relay)
    sub = client(world, NEW, "sub", relay.uri, "c", "--wait-for-channel", "-n", "1", key="sub")
    sub.err.wait_for("waiting for it")
    receipt = client(world, NEW, "pub", relay.uri, "c", "m", "--receipts", "--routes", "stream").succeeds()
    assert receipt == b"seq 1: stream delivered, datagram left_out (unused)\n"
    assert sub.ends(lib.OK)[0] == b"m\n"


def test_released_client_forwards_through_this_relay(world):
    check_forward(world, NEW, old(world))


def test_this_client_forwards_through_released_relay(world):
    check_forward(world, old(world), NEW)


def test_reload_discards_a_whole_message_that_is_queued_for_a_released_subscriber(world):
    def reading(readers):
        return reloading.keys(world, "pub", "sub") + f'[channel "c"]\nread = {readers}\nwrite = pub\n'

    relay = reloading.Relay(world, "a", reading("sub"))
    link = world.forwarder(relay)
    link.command("datagram cut")
    client(world, NEW, "pub", relay.uri, "c", stdin=b"first\n").succeeds()
    sub = client(world, old(world), "sub", f"twofold://{relay.id}@127.0.0.1:{link.port}", "c", "--from", "first",
                 key="sub")
    sub.out.wait_lines(1)
    link.command("stream stall down")
    client(world, NEW, "pub", relay.uri, "c", stdin=b"x" * 900000 + b"\n").succeeds()
    sessions = relay.sessions("sub")
    relay.reload(reading("pub"))
    assert sessions[0] not in relay.sessions("sub")
    link.command("stream flow down")
    assert sub.ends(lib.REFUSED)[0] == b"first\n"


def check_mirror(world, home_binary, mirror_binary):
    """Each relay's clients are of the other release."""
    car = mesh.relay(world, "car", config=mirrors.peer(world, "depot", "relay = yes"), run=using(home_binary))
    client(world, mirror_binary, "pub", car.uri, mirrors.GPS, stdin=lines(1, 200)).succeeds()
    depot = mesh.relay(world, "depot", config=mirrors.mirroring(world, "car", car.uri), run=using(mirror_binary))
    sub = client(world, home_binary, "sub", depot.uri, "car/*", "--from", "first", key="sub")
    client(world, home_binary, "pub", depot.uri, mirrors.GPS, stdin=lines(201, 400)).succeeds()
    sub.out.wait_lines(400)
    assert sub.out.data == lines(1, 400)
    mirrors.check_same(world, car, depot)

    depot.program.kill()
    mirrors.send(world, car, "meanwhile")
    depot.start()
    mirrors.check_same(world, car, depot)
    assert list(mirrors.states(world, depot)) == [mirrors.GPS]

    mirrors.channel(world, car, "delete", mirrors.GPS).succeeds()
    mirrors.send(world, car, "anew")
    mirrors.check_same(world, car, depot)
    assert mirrors.cat(world, depot, name=mirrors.GPS + "~archive.1").succeeds() == lines(1, 400) + b"meanwhile\n"


def test_released_mirror_of_this_home(world):
    check_mirror(world, NEW, old(world))


def test_this_mirror_of_released_home(world):
    check_mirror(world, old(world), NEW)


def check_circuits(world, relay_binaries, member_binary, caller_binary):
    """Uses a member through two relays, and then through each relay alone."""
    services = Services()
    relays = [mesh.relay(world, name, run=using(binary)) for name, binary in zip("ab", relay_binaries)]
    uri = mesh.member(world, "desk", relays, *services.options, run=using(member_binary)).uri + "&direct=no"
    pub = mesh.Publisher(world, uri, run=using(caller_binary))
    sub = client(world, caller_binary, "sub", uri, "c", "--from", "first", key="sub")
    client(world, member_binary, "serve", uri, "echo", "-v", "--", "echo", key="sub").err.wait_for("published")
    assert client(world, caller_binary, "call", uri, "echo", "hello").succeeds() == b"hello\n"
    services.check(world, caller_binary, uri)
    for relay in relays:
        pub.send_until("circuit", 2)
        pub.send(200, during=relay.program.kill)
        pub.send_until("circuit", 1)
        relay.start()
    pub.check(sub)
    assert pub.stats()["sessions"] == 1


def test_these_members_through_released_relays(world):
    check_circuits(world, [old(world)] * 2, NEW, NEW)


def test_released_members_through_these_relays(world):
    check_circuits(world, [NEW] * 2, old(world), old(world))


def test_released_caller_and_this_member_through_a_relay_of_each_release(world):
    check_circuits(world, [old(world), NEW], NEW, old(world))


def test_this_caller_and_released_member_through_a_relay_of_each_release(world):
    check_circuits(world, [old(world), NEW], old(world), NEW)


def test_circuits_cross_transit_relays_of_both_releases(world):
    binaries = old(world), NEW
    first = mesh.relay(world, "a", config=mirrors.peer(world, "b", "transit = yes"), run=using(binaries[0]))
    second = mesh.relay(world, "b", config=first.section("transit = yes", f"uri = {first.uri}"))
    for name, binary, joined, entry in (("car", binaries[0], second, first), ("desk", binaries[1], first, second)):
        uri = mesh.via(mesh.member(world, name, [joined], run=using(binary)).id, entry) + "&direct=no"
        client(world, binaries[0], "pub", uri, "c", stdin=lines(1, 100)).succeeds()
        assert client(world, binaries[1], "cat", uri, "c").succeeds() == lines(1, 100)


def test_released_ends_of_a_circuit_survive_the_removal_of_the_caller(world):
    """To release 0.2, the abort code `withdrawn` is an ordinary abort. Later releases end the session."""
    def allowing(*names):
        return reloading.keys(world, "car", "desk", "pub", *names)

    relay = reloading.Relay(world, "a", allowing("sub"))
    for name, member_binary, caller_binary in ("car", old(world), NEW), ("desk", NEW, old(world)):
        relay.reload(allowing("sub"))
        member = mesh.member(world, name, [relay], run=using(member_binary))
        uri = member.uri + "&direct=no"
        other = mesh.Publisher(world, uri, run=using(caller_binary))
        removed = client(world, caller_binary, "sub", uri, "c", "--from", "first", key="sub")
        other.check(removed)
        relay.reload(allowing())
        other.send()
        assert removed.ends(lib.REFUSED)[0].count(b"\n") == other.sent - 20
        assert other.stats()["sessions"] == 1 and member.program.is_running()
        assert client(world, caller_binary, "cat", uri, "c").succeeds().count(b"\n") == other.sent

    # A released caller receives that code when the relay removes the member.
    relay.reload(reloading.keys(world, "car", "pub"))
    lib.until(lambda: not other.up("circuit") or not other.stats()["connected"])
    relay.reload(allowing())
    other.send()


releases.allow_build_time(globals())
if __name__ == "__main__":
    lib.main(globals())
