"""Another program fills the disk, so that the newest messages are only in the log. Deleting them makes room again."""
import contextlib
import os
from collections.abc import Iterator

import lib
from machine import channel, info, small_disk, stop, until

SMALL = "[store]\nsegment_size = 1MiB\n"
LARGE = "[store]\nsegment_size = 16MiB\n"


def start(world: lib.World, config: str) -> lib.Relay:
    return world.relay("-c", world.write("store.conf", config), data="disk/relay")


def flood(world: lib.World, relay: lib.Relay, size: int) -> None:
    pub = world.pub(relay.uri, "fill", "--count", str(100 * 2**20 // size), "--size", str(size), "--retry-limit", "1s")
    assert "store_full" in pub.ends(lib.NEGATIVE)[1]


def read(world: lib.World, relay: lib.Relay, name: str) -> bytes:
    return world.twofold("cat", "-i", world.key("sub"), relay.uri, name).ends(lib.OK)[0]


def has_three_segments(world: lib.World) -> bool:
    """The relay writes them out in advance, and takes space until the last is as large as the first."""
    try:
        blocks = sorted(file.stat().st_blocks for file in os.scandir(world.path("disk/relay/store/log")))
    except FileNotFoundError:  # it was renamed
        return False
    return len(blocks) == 3 and blocks[0] == blocks[2]


@contextlib.contextmanager
def full_relay(world: lib.World, config: str, size: int) -> Iterator[lib.Relay]:
    with small_disk(world, "10m" if config == SMALL else "100m"):
        relay = start(world, config)
        world.pub(relay.uri, "one", "before").succeeds()
        until(lambda: has_three_segments(world))
        disk = os.statvfs(world.path("disk"))
        with open(world.path("disk/filler"), "wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, disk.f_bavail * disk.f_frsize)
        flood(world, relay, size)
        yield relay


def restart_and_check(world: lib.World, relay: lib.Relay, config: str) -> lib.Relay:
    stop(relay)
    world.twofold("store", "check", "--data", "disk/relay").ends(lib.OK)
    relay = start(world, config)
    assert read(world, relay, "one") == b"before\nafter\n"
    return relay


def test_sends_resume_after_a_delete(world: lib.World) -> None:
    config, size = (SMALL, 30000) if lib.QUICK else (LARGE, 500000)
    with full_relay(world, config, size) as relay:
        channel(world, relay, "delete", "fill").succeeds()
        world.pub(relay.uri, "one", "after").succeeds()
        world.pub(relay.uri, "fill", "--count", "20", "--size", str(size)).succeeds()
        flood(world, relay, size)
        channel(world, relay, "delete", "fill").succeeds()
        world.pub(relay.uri, "fill", "--count", "20", "--size", str(size)).succeeds()
        restart_and_check(world, relay, config)


@lib.long
def test_default_segments_of_a_small_disk_are_freed_of_large_messages(world: lib.World) -> None:
    with full_relay(world, "", 700000) as relay:
        channel(world, relay, "delete", "fill").succeeds()
        world.pub(relay.uri, "one", "after").succeeds()
        restart_and_check(world, relay, "")


def test_sends_resume_after_a_trim_and_a_crash(world: lib.World) -> None:
    with full_relay(world, SMALL, 4000) as relay:
        head = info(world, relay, "fill")["head"]
        newest = read(world, relay, "fill").splitlines()[-5:]
        channel(world, relay, "trim", "fill", "--before", str(head - 4)).succeeds()
        relay.kill()
        relay = start(world, SMALL)
        world.pub(relay.uri, "one", "after").succeeds()
        assert read(world, restart_and_check(world, relay, SMALL), "fill").splitlines() == newest


lib.main(globals())
