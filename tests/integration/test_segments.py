"""Messages stay in their log segments (L30 to L32): retention frees them, and the tools read them."""
# takes long
import contextlib
import glob
import json
import os
import sqlite3

import lib
from machine import channel, fill_disk, read_index, small_disk, stop, until

CONFIG = "[store]\nsegment_size = 256KiB\n[limits]\nmax_in_flight = 16\n"
ROUND = 30  # messages: nearly half a segment


def start(world: lib.World, data: str = "relay") -> lib.Relay:
    return world.relay("-c", world.write("small.conf", CONFIG), data=data)


def bodies(count: int) -> bytes:
    return b"".join(b"%03999d\n" % number for number in range(count))


def kept(world: lib.World, data: str = "relay") -> list[str]:
    return sorted(glob.glob(world.path(data + "/store/log/*.seg")))


def read(world: lib.World, relay: lib.Relay, name: str) -> bytes:
    return world.twofold("cat", "-i", world.key("sub"), relay.uri, name).ends(lib.OK)[0]


def interleave(world: lib.World, relay: lib.Relay, rounds: int) -> bytes:
    """Fills the channels "short" and "long" so that they share every segment. Returns the content of each."""
    for name in ("short", "long") * rounds:
        world.pub(relay.uri, name, stdin=bodies(ROUND)).ends(lib.OK)
    return bodies(ROUND) * rounds


def filled(world: lib.World) -> lib.Relay:
    relay = start(world)
    world.pub(relay.uri, "c", stdin=bodies(600)).ends(lib.OK)
    until(lambda: len(kept(world)) >= 6)
    return relay


def test_l30_bodies_are_not_copied_and_a_backup_has_them(world: lib.World) -> None:
    relay = filled(world)
    world.twofold("backup", "--data", "relay", "copy").ends(lib.OK)
    stop(relay)
    assert os.path.getsize(world.path("relay/store/index.db")) < len(bodies(600)) / 3
    world.twofold("restore", "--data", "fresh", "copy").ends(lib.OK)
    for data in ("relay", "fresh"):
        assert read(world, start(world, data), "c") == bodies(600)


def test_l30_repair_rebuilds_a_lost_index_from_segments(world: lib.World) -> None:
    stop(filled(world))
    world.write("relay/store/index.db", b"garbage" * 2000)
    world.twofold("store", "repair", "--data", "relay").ends(lib.OK)
    assert not kept(world) and glob.glob(world.path("relay/store/log/*.seg.damaged"))
    assert read(world, start(world), "c") == bodies(600)


def test_l31_wrong_counts_delete_nothing(world: lib.World) -> None:
    stop(filled(world))
    with contextlib.closing(sqlite3.connect(world.path("relay/store/index.db"))) as index:
        index.executescript("UPDATE segments SET live = 0 WHERE number % 2; DELETE FROM refs WHERE NOT segment % 2")
    relay = start(world)
    assert read(world, relay, "c") == bodies(600)
    stop(relay)
    assert b"log segments" in world.twofold("store", "check", "--data", "relay").ends(7)[0]
    summary = world.twofold("store", "repair", "--data", "relay", "--json").ends(lib.OK)[0].splitlines()[-1]
    assert json.loads(summary)["messages"] == 600


def test_l31_a_reader_of_the_index_delays_deletion(world: lib.World) -> None:
    relay = filled(world)
    with read_index(world) as reader, read_index(world) as watcher:
        reader.execute("BEGIN")
        needed = [row[0] for row in reader.execute("SELECT DISTINCT segment FROM refs")]
        channel(world, relay, "delete", "c").ends(lib.OK)
        until(lambda: not watcher.execute("SELECT 1 FROM refs").fetchall())
        world.pub(relay.uri, "later", stdin=bodies(ROUND)).ends(lib.OK)
        until(lambda: watcher.execute("SELECT 1 FROM blocks").fetchall())
        assert all(glob.glob(world.path(f"relay/store/log/{number:016x}.*")) for number in needed)
    until(lambda: len(kept(world)) <= 1)


def test_l32_trimming_one_channel_frees_shared_segments(world: lib.World) -> None:
    relay = start(world)
    content = interleave(world, relay, 10)
    until(lambda: len(kept(world)) >= 5)
    channel(world, relay, "trim", "short", "--before", str(10 * ROUND + 1)).ends(lib.OK)
    until(lambda: len(kept(world)) <= 2)
    relay.kill()
    world.twofold("store", "check", "--data", "relay").ends(lib.OK)
    assert read(world, start(world), "long") == content


def test_l32_shared_segments_are_freed_on_a_full_disk(world: lib.World) -> None:
    with small_disk(world, "16m"):
        relay = start(world, "disk/relay")
        content = interleave(world, relay, 20)
        fill_disk(world)
        flood = world.pub(relay.uri, "short", "--count", "9999", "--size", "4000", "--retry-limit", "1s")
        flood.ends(lib.NEGATIVE)
        relay.kill()
        relay = start(world, "disk/relay")
        channel(world, relay, "delete", "short").ends(lib.OK)
        world.pub(relay.uri, "long", stdin=bodies(400)).ends(lib.OK)
        stop(relay)
        assert read(world, start(world, "disk/relay"), "long") == content + bodies(400)


lib.main(globals())
