"""Data, peers and programs of the released commit work with this build (tests/compat/README.md)."""
# takes long
import json
import os
import shutil
import signal
import subprocess
import tarfile

import lib
import machine
import mirrors

RELEASE = "0736398"
ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "..", ".."))


def lines(first, last):
    return b"".join(b"line-%d\n" % number for number in range(first, last + 1))


def objects(out):
    return [json.loads(line) for line in out.splitlines()]


def unpack(world, name=RELEASE):
    with tarfile.open(os.path.join(ROOT, "tests", "compat", name + ".tar.xz")) as archive:
        archive.extractall(world.folder)
    with open(world.path("expected.json"), encoding="utf-8") as file:
        return json.load(file)


def start(world, data):
    return world.relay("-c", world.path("relay.conf"), allow=(), data=data)


def check_messages(world, relay, expected, ignored=()):
    """Every recorded field has its recorded value. Later versions may add fields."""
    for name in ("news", "ended"):
        found = objects(world.twofold("cat", "-i", world.key("sub"), relay.uri, name, "--json").ends(lib.OK)[0])
        assert len(found) == len(expected[name]) > 0
        for have, want in zip(found, expected[name]):
            assert all(have[key] == want[key] for key in want if key not in ignored), (have, want)
    acks = objects(world.pub(relay.uri, "news", "--id-from", "line", "--meta", "m", "--json",
                             stdin=lines(1, 101)).succeeds())
    assert sorted((ack["seq"], ack["duplicate"]) for ack in acks) == [(seq, seq <= 100) for seq in range(1, 102)]
    assert "channel_closed" in world.pub(relay.uri, "ended", "late").ends(lib.REFUSED)[1]
    assert "forbidden" in world.pub(relay.uri, "news", "denied", key="sub").ends(lib.REFUSED)[1]


def check_store(world, name, expected=None):
    expected = expected or unpack(world)[name]
    relay = start(world, name)
    assert relay.node == expected["node"]
    check_messages(world, relay, expected)
    assert world.sub(relay.uri, "news", "--durable", "reader", "-n", "61").succeeds() == lines(41, 101)
    relay.signal(signal.SIGTERM)
    relay.ends(lib.OK)
    world.twofold("store", "check", "--data", name).ends(lib.OK)


def test_store_stopped_cleanly(world):
    check_store(world, "clean")


def test_store_killed_with_unapplied_log(world):
    check_store(world, "killed")


def test_stores_and_backup_with_database_version_3(world):
    expected = unpack(world, "version-3")
    for name in ("clean", "killed"):
        world.twofold("store", "check", "--data", name).ends(lib.OK)
        check_store(world, name, expected[name])
    world.twofold("restore", "--data", "restored", "backup").ends(lib.OK)
    check_messages(world, start(world, "restored"), expected["clean"], ignored=("epoch",))


def test_kill_during_migration(world):
    """P1. Killed as the migration's pages appear; test_node_store_crash stops at every single operation."""
    expected = unpack(world)["clean"]
    for size in (1, 20000, 40000):
        name = shutil.copytree(world.path("clean"), world.path(f"copy-{size}"))
        wal = world.write(f"copy-{size}/store/index.db-wal", b"")
        relay = world.twofold("relay", "-c", "relay.conf", "--listen", "127.0.0.1:0", "--data", name, "--print-uri")
        while not relay.out.data and not (os.path.exists(wal) and os.path.getsize(wal) >= size):
            pass
        relay.kill()
        check_store(world, name, expected)


def test_backup(world):
    expected = unpack(world)["clean"]
    world.twofold("restore", "--data", "restored", "backup").ends(lib.OK)
    check_messages(world, start(world, "restored"), expected, ignored=("epoch",))


def test_spool(world):
    unpack(world)
    relay = start(world, "clean")
    world.pub(relay.uri, "spooled", "--spool", "spool").ends(lib.OK)
    assert world.twofold("cat", "-i", world.key("sub"), relay.uri, "spooled").succeeds() == lines(1, 50)


def test_tools_read_a_store_that_was_not_migrated(world):
    expected = unpack(world)["killed"]
    world.twofold("store", "check", "--data", "killed").ends(lib.OK)
    world.twofold("backup", "--data", "killed", "again").ends(lib.OK)
    world.twofold("restore", "--data", "restored", "again").ends(lib.OK)
    check_messages(world, start(world, "restored"), expected, ignored=("epoch",))


def test_upgrade_keeps_old_keys_for_a_whole_dedup_age(world):
    unpack(world)
    clock = machine.control(world)
    clock.passed_s = 365 * machine.DAY
    relay = world.relay("-c", world.write("new.conf", '[channel "*"]\nmax_count = 10\n'), "--accept", "any",
                        data="clean")
    machine.until(lambda: machine.info(world, relay, "news")["first"] == 91)
    clock.passed_s += 6 * machine.DAY
    assert machine.info(world, relay, "news")["keys"] == 100
    assert machine.is_duplicate(world, relay, "line-1", "news")
    clock.passed_s += 2 * machine.DAY
    machine.until(lambda: machine.info(world, relay, "news")["keys"] == 0)


def test_migration_waits_for_room_on_a_full_disk(world):
    expected = unpack(world)["killed"]
    with machine.small_disk(world, "16m"):
        shutil.copytree(world.path("killed"), world.path("disk/relay"), ignore=shutil.ignore_patterns("spare"))
        machine.fill_disk(world)
        relay = start(world, "disk/relay")
        assert machine.is_duplicate(world, relay, "line-1", "news")
        os.unlink(world.path("disk/filler"))
        check_messages(world, relay, expected)
        world.pub(relay.uri, "more", "--count", "20000", "--size", "100").succeeds()
        machine.until(lambda: machine.info(world, relay, "more")["keys"] == 20000)
        machine.stop(relay)
        world.twofold("store", "check", "--data", "disk/relay").ends(lib.OK)


def released_binary():
    """Builds the release from the git history, once per build folder."""
    source = os.path.join(os.environ["TF_BUILD"], "release-" + RELEASE)
    binary = os.path.join(source, "build", "node", "twofold")
    if not os.path.exists(binary):
        archive = subprocess.run(["git", "-C", ROOT, "archive", RELEASE], capture_output=True)
        if archive.returncode != 0:
            raise lib.Skip(f"commit {RELEASE} is not in this checkout's history")
        os.makedirs(source, exist_ok=True)
        subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True)
        for arguments in (["-B", "build", "-DCMAKE_BUILD_TYPE=None", "-DTF_TESTS=OFF", "-DTF_WERROR=OFF"],
                          ["--build", "build", "-j2", "--target", "twofold"]):
            lib.Program(["cmake", *arguments], cwd=source).ends(0)
    return binary


def test_released_client_gets_a_message_without_its_large_meta(world):
    """G5"""
    relay = world.relay()
    world.pub(relay.uri, "c", "small", "--meta", "m" * 1024).succeeds()

    def read(binary, command, *options):
        arguments = [command, "-i", world.key("sub"), relay.uri, "c", "--json", *options]
        world.programs.append(lib.Program([binary, *arguments]))
        world.programs[-1].out.wait_lines(1)
        return world.programs[-1]

    binaries = [lib.TWOFOLD, released_binary(), lib.TWOFOLD]
    readers = [read(binary, "sub", "--from", "first", "-n", "2") for binary in binaries]
    world.pub(relay.uri, "c", "large", "--meta", "m" * 16384).succeeds()
    for reader in readers + [read(binary, "cat") for binary in binaries]:
        sizes = [len(message.get("meta", "")) for message in objects(reader.succeeds())]
        assert sizes == [1024, 16384 if reader.command[0] == lib.TWOFOLD else 0], sizes


def test_doctor_works_with_a_released_relay(world):
    relay = lib.Relay([released_binary(), "relay", "--listen", "127.0.0.1:0", "--print-uri", "--accept", "any"],
                      world.env)
    world.programs.append(relay)
    found = {line.get("id") for line in objects(world.twofold("doctor", "--json", relay.uri).succeeds())}
    assert {"stream_ok", "datagram_ok", "clock_unknown"} <= found, found


def check_wire(world, relay_binary, client_binary):
    relay = lib.Relay([relay_binary, "relay", "--listen", "127.0.0.1:0", "--print-uri", "--accept", "any",
                       "--data", world.path("relay")], world.env)
    world.programs.append(relay)

    def client(command, *arguments, key="pub", stdin=None):
        program = lib.Program([client_binary, command, "-i", world.key(key), relay.uri, *arguments],
                              stdin=stdin, env=world.env)
        world.programs.append(program)
        return program

    for routes in ("both", "stream", "datagram"):
        sub = client("sub", routes, "--routes", routes, "--durable", "d", "--from", "first", "-n", "500", key="sub")
        client("pub", routes, "--routes", routes, stdin=lines(1, 500)).succeeds()
        assert sub.succeeds() == lines(1, 500)
        assert client("cat", routes).succeeds() == lines(1, 500)
    client("serve", "echo", "-v", "--", "echo", key="sub").err.wait_for("published")
    assert client("call", "echo", "hello").succeeds() == b"hello\n"


def test_released_client_with_this_relay(world):
    check_wire(world, lib.TWOFOLD, released_binary())


def test_this_client_with_released_relay(world):
    check_wire(world, released_binary(), lib.TWOFOLD)
    relay = world.programs[0]
    for mode in ((), ("--listen", "127.0.0.1:0")):
        assert 'lacks the feature "pipes"' in world.twofold("forward", relay.uri, "ssh", *mode).ends(lib.REFUSED)[1]


def test_u8_n5_relay_is_replaced_by_the_release_and_back(world):
    def start(binary, listen):
        world.programs.append(lib.Relay([binary, "relay", "-c", world.write("c", "[store]\nkind = memory\n"), "--data",
                                         world.path("d"), "--accept", "any", "--print-uri", "--listen", listen],
                                        world.env))
        return world.programs[-1]

    relay = start(released_binary(), "127.0.0.1:0")
    _, err = world.pub(f"twofold://{world.id('sub')}?via={relay.uri}", "c", "x").ends(lib.REFUSED)
    assert 'lacks the feature "circuits"' in err, err
    pub = world.pub(relay.uri + "?uplinks=lo", "c", "--json", stdin=subprocess.PIPE)
    for number, binary in enumerate((lib.TWOFOLD, released_binary(), lib.TWOFOLD), 1):
        relay.kill()
        relay = start(binary, relay.address)
        pub.process.stdin.write(b"x\n")
        pub.process.stdin.flush()
        pub.out.wait_lines(number)


def test_released_relay_as_a_home(world):
    """N10, N11: the refusals name the missing feature."""
    config = mirrors.configure(world, "car", mirrors.peer(world, "depot", "relay = yes"))
    car = lib.Relay([released_binary(), "relay", "-c", config, "--listen", "127.0.0.1:0", "--print-uri",
                     "--accept", "any", "--data", world.path("car")], world.env)
    world.programs.append(car)
    depot = mirrors.mirror(world, car.uri)
    depot.err.wait_for("does not support mirrors")
    assert "does not support mirrors" in world.pub(depot.uri, mirrors.GPS, "a").ends(lib.REFUSED)[1]
    assert "does not support pattern subscriptions" in world.sub(car.uri, "car/*").ends(lib.REFUSED)[1]
    world.pub(depot.uri, "own", "a").succeeds()


def test_released_clients_of_a_mirror(world):
    """N9: a released subscriber follows a new epoch of the home."""
    car = mirrors.home(world)
    depot = mirrors.mirror(world, car.uri)
    for command, *options in (("pub", "--count", "2000"), ("sub", "--from", "2000")):
        client = lib.Program([released_binary(), command, "-i", world.key(command), depot.uri, mirrors.GPS, *options])
        world.programs.append(client)
        assert command == "sub" or client.wait() == lib.OK
    client.out.wait_lines(1)
    mirrors.send(world, mirrors.restart(world, car, "wiped"), "anew")
    client.out.wait_for("anew")
    client.err.wait_for("epoch")


def test_frozen_program(world):
    program = lib.Program([os.path.join(os.environ["TF_BUILD"], "tests", "compat", "frozen")], cwd=world.folder)
    world.programs.append(program)
    assert program.succeeds() == b"ack 1\nmessage hello\nhead 1\nanswer ping\n"


test_released_client_with_this_relay.hang = test_this_client_with_released_relay.hang = 600
lib.main(globals())
