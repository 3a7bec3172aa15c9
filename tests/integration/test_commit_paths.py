"""Small commits in quick succession use io_uring, or the writer thread where that is refused. Both keep every ack."""
import json
import os
import subprocess

import lib
import machine

COUNT = 20000
NARROW = ("--max-in-flight", "2")


def stored(world, relay):
    return world.twofold("cat", "-i", world.key("sub"), relay.uri, "c").ends(lib.OK)[0].splitlines()


def publish(world, relay, *options):
    lines = b"".join(b"%0100d\n" % number for number in range(COUNT))
    return world.pub(relay.uri, "c", "--json", *options, stdin=lines), lines.splitlines()


def check_acked_are_stored(world, pub, lines, data):
    acks = [json.loads(line) for line in pub.out.text().splitlines() if line.endswith("}")]
    got = stored(world, world.relay(data=data))
    assert got == lines[:len(got)]
    assert len(got) >= max(ack.get("seq", 0) for ack in acks) > 100
    assert not any(relay.events("store_damaged") for relay in world.programs if isinstance(relay, lib.Relay))


def kill_under_load(world):
    for number in range(1 if lib.QUICK else 4):
        relay = world.relay(*NARROW, data=f"relay{number}")
        pub, lines = publish(world, relay)
        pub.out.wait_lines(300 + 700 * number)
        relay.kill()
        pub.kill()
        check_acked_are_stored(world, pub, lines, f"relay{number}")


def own_ext4(world):
    os.truncate(world.write("image", ""), 64 << 20)
    subprocess.run(["mkfs.ext4", "-q", "-b", "4096", "-m", "0", world.path("image")], check=True, capture_output=True)
    return machine.mounted(world, "-o", "loop", world.path("image"))


def fill_under_load(world):
    with own_ext4(world):
        relay = world.relay(*NARROW, data="disk/relay")
        world.pub(relay.uri, "first", "message").succeeds()
        disk = os.statvfs(world.path("disk"))
        with open(world.path("disk/filler"), "wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, disk.f_bavail * disk.f_frsize - (64 << 10))
        pub, lines = publish(world, relay, "--retry-limit", "1s")
        assert "store_full" in pub.ends(lib.NEGATIVE)[1]
        relay.kill()
        os.unlink(world.path("disk/filler"))
        check_acked_are_stored(world, pub, lines, "disk/relay")


def test_a_kill_under_load_loses_no_ack(world):
    kill_under_load(world)


def test_a_kill_under_load_loses_no_ack_where_io_uring_is_refused(world):
    machine.control(world)
    kill_under_load(world)


@lib.long
def test_the_relay_answers_while_its_file_system_is_frozen(world):
    with own_ext4(world):
        relay = world.relay(*NARROW, data="disk/relay")
        pub, lines = publish(world, relay)
        pub.out.wait_lines(500)
        subprocess.run(["fsfreeze", "--freeze", world.path("disk")], check=True)
        try:
            world.twofold("ping", "-i", world.key("sub"), relay.uri, "--count", "2").ends(lib.OK)
        finally:
            subprocess.run(["fsfreeze", "--unfreeze", world.path("disk")], check=True)
        pub.ends(lib.OK)
        assert stored(world, relay) == lines


@lib.long
def test_a_disk_that_fills_loses_no_ack(world):
    fill_under_load(world)


@lib.long
def test_a_disk_that_fills_loses_no_ack_where_io_uring_is_refused(world):
    machine.control(world)
    fill_under_load(world)


lib.main(globals())
