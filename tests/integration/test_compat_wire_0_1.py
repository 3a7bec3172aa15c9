"""The client and relay of release 0.1 work with this build's (tests/compat/README.md)."""
# takes long
# only in: all
import subprocess

import lib
import mirrors
import releases
from releases import check_wire, objects, run


def released_binary(world):
    return releases.binary(world, releases.RELEASE_0_1)


def test_released_client_gets_a_message_without_its_large_meta(world):
    relay = world.relay()
    world.pub(relay.uri, "c", "small", "--meta", "m" * 1024).succeeds()

    def read(binary, command, *options):
        arguments = [command, "-i", world.key("sub"), relay.uri, "c", "--json", *options]
        world.programs.append(lib.Program([binary, *arguments]))
        world.programs[-1].out.wait_lines(1)
        return world.programs[-1]

    binaries = [lib.TWOFOLD, released_binary(world), lib.TWOFOLD]
    readers = [read(binary, "sub", "--from", "first", "-n", "2") for binary in binaries]
    world.pub(relay.uri, "c", "large", "--meta", "m" * 16384).succeeds()
    for reader in readers + [read(binary, "cat") for binary in binaries]:
        sizes = [len(message.get("meta", "")) for message in objects(reader.succeeds())]
        assert sizes == [1024, 16384 if reader.command[0] == lib.TWOFOLD else 0], sizes


def test_doctor_works_with_a_released_relay(world):
    relay = lib.Relay([released_binary(world), "relay", "--listen", "127.0.0.1:0", "--print-uri", "--accept", "any"],
                      world.env)
    world.programs.append(relay)
    found = {line.get("id") for line in objects(world.twofold("doctor", "--json", relay.uri).succeeds())}
    assert {"stream_ok", "datagram_ok", "clock_unknown"} <= found, found


def test_released_client_with_this_relay(world):
    check_wire(world, lib.TWOFOLD, released_binary(world))


def test_this_client_with_released_relay(world):
    relay = check_wire(world, released_binary(world), lib.TWOFOLD)
    for mode in ((), ("--listen", "127.0.0.1:0")):
        assert 'lacks the feature "pipes"' in world.twofold("forward", relay.uri, "ssh", *mode).ends(lib.REFUSED)[1]


def test_relay_is_replaced_by_the_release_and_back(world):
    def start(binary, listen):
        world.programs.append(lib.Relay([binary, "relay", "-c", world.write("c", "[store]\nkind = memory\n"), "--data",
                                         world.path("d"), "--accept", "any", "--print-uri", "--listen", listen],
                                        world.env))
        return world.programs[-1]

    relay = start(released_binary(world), "127.0.0.1:0")
    _, err = world.pub(f"twofold://{world.id('sub')}?via={relay.uri}", "c", "x").ends(lib.REFUSED)
    assert 'lacks the feature "circuits"' in err, err
    pub = world.pub(relay.uri + "?uplinks=lo", "c", "--json", stdin=subprocess.PIPE)
    for number, binary in enumerate((lib.TWOFOLD, released_binary(world), lib.TWOFOLD), 1):
        relay.kill()
        relay = start(binary, relay.address)
        pub.process.stdin.write(b"x\n")
        pub.process.stdin.flush()
        pub.out.wait_lines(number)


def test_released_relay_as_a_home(world):
    """The refusals name the missing feature."""
    config = mirrors.configure(world, "car", mirrors.peer(world, "depot", "relay = yes"))
    car = lib.Relay([released_binary(world), "relay", "-c", config, "--listen", "127.0.0.1:0", "--print-uri",
                     "--accept", "any", "--data", world.path("car")], world.env)
    world.programs.append(car)
    depot = mirrors.mirror(world, car.uri)
    depot.err.wait_for("does not support mirrors")
    assert "does not support mirrors" in world.pub(depot.uri, mirrors.GPS, "a").ends(lib.REFUSED)[1]
    assert "does not support pattern subscriptions" in world.sub(car.uri, "car/*").ends(lib.REFUSED)[1]
    world.pub(depot.uri, "own", "a").succeeds()


def test_released_clients_of_a_mirror(world):
    """A released subscriber follows a new epoch of the home."""
    car = mirrors.home(world)
    depot = mirrors.mirror(world, car.uri)
    for command, *options in (("pub", "--count", "2000"), ("sub", "--from", "2000")):
        client = run(world, released_binary(world), command, "-i", world.key(command), depot.uri, mirrors.GPS, *options)
        assert command == "sub" or client.wait() == lib.OK
    client.out.wait_lines(1)
    mirrors.send(world, mirrors.restart(world, car, "wiped"), "anew")
    client.out.wait_for("anew")
    client.err.wait_for("epoch")


releases.allow_build_time(globals())
lib.main(globals())
