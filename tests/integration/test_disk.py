"""What a disk can do to a relay: it fills up and empties again, it loses or alters what was written. The relay refuses
what it cannot keep, goes on by itself, names what is lost and serves the rest; what was acked before is never missing."""
# sanitizers only in: all
# takes long
import contextlib
import glob
import json
import os
import shutil
import signal
import sqlite3
import subprocess

import lib
from machine import channel, fill_disk, info, is_duplicate, mounted, small_disk, stop

SMALL = "[store]\nsegment_size = 256KiB\nlog_size = 1MiB\n"


def small_relay(world, **more):
    return world.relay("-c", world.write("small.conf", SMALL), data="disk/relay", **more)


def acks_of(out):
    return [line for line in map(json.loads, out.splitlines()) if "seq" in line]


def fill_up(world, relay, size):
    """Sends until the relay has no more room; the acks."""
    pub = world.pub(relay.uri, "c", "--json", "--count", "1000000", "--size", str(size), "--retry-limit", "2s")
    out, err = pub.ends(lib.NEGATIVE)
    assert b'"store_full"' in out, (out[-500:], err[-500:])
    acks = acks_of(out)
    assert len(acks) > 100, f"only {len(acks)} messages found room"
    return acks


def stored(world, relay, head, first="first"):
    sub = world.sub(relay.uri, "c", "--from", first, "--json", "-n", str(head))
    return [json.loads(line) for line in sub.succeeds().splitlines()]


def same_ids(messages, acks):
    by_seq = {m["seq"]: m for m in messages}
    for ack in acks:
        assert by_seq[ack["seq"]]["id"] == ack["id"], f"{ack} is not stored so"


def test_full_disk_is_refused_read_and_recovered_by_trimming(world):
    with small_disk(world, "8m"):
        relay = small_relay(world)
        acks = fill_up(world, relay, 1000)
        head = max(ack["seq"] for ack in acks)
        same_ids(stored(world, relay, head), acks)
        assert relay.events("store_not_writable"), "it said nothing"
        # It starts again while it is full, and has everything.
        relay.signal(signal.SIGKILL)
        relay.wait()
        relay = small_relay(world, listen=relay.address)
        same_ids(stored(world, relay, head), acks)
        # Room is made, and it goes on by itself.
        world.twofold("channel", "trim", "-i", world.key("pub"), relay.uri, "c", "--before", str(head - 100)).ends(lib.OK)
        more = acks_of(world.pub(relay.uri, "c", "--json", "--count", "200", "--size", "1000").succeeds())
        assert [ack["seq"] for ack in more] == list(range(more[0]["seq"], more[0]["seq"] + 200)), "a hole"
        assert more[0]["seq"] == head + 1, (more[0], head)
        same_ids(stored(world, relay, 100 + 201, str(head - 100)), more)


def test_disk_filled_by_others_is_recovered_when_they_go(world):
    with small_disk(world, "8m"):
        relay = small_relay(world)
        world.pub(relay.uri, "c", "before", "--json").succeeds()
        fill_disk(world)
        acks = fill_up(world, relay, 1000)
        pub = world.pub(relay.uri, "c", "--json", stdin=b"while it is full\n")
        os.unlink(world.path("disk/filler"))
        late = acks_of(pub.succeeds())  # it was refused, retried, and got through
        head = late[0]["seq"]
        assert head == max(ack["seq"] for ack in acks) + 1, (late, acks[-1])
        same_ids(stored(world, relay, head), acks + late)


def test_disk_that_fills_during_a_long_read_of_the_index_is_recovered_by_trimming(world):
    """A reader, such as a backup, keeps new pages in the write-ahead log. They need their room twice when it ends."""
    with small_disk(world, "24m"):
        relay = world.relay(data="disk/relay")
        world.pub(relay.uri, "c", "first").succeeds()
        with contextlib.closing(sqlite3.connect(f"file:{world.path('disk/relay/store/index.db')}?mode=ro", uri=True)) as reader:
            reader.execute("BEGIN")
            reader.execute("SELECT count(*) FROM sqlite_schema").fetchall()
            head = max(ack["seq"] for ack in fill_up(world, relay, 10000))
        channel(world, relay, "trim", "c", "--before", str(head - 9)).ends(lib.OK)
        more = acks_of(world.pub(relay.uri, "c", "--json", "--count", "500", "--size", "10000").succeeds())
        same_ids(stored(world, relay, 510, str(head - 9)), more)


def fill_with_keys(world, *source):
    """Retention keeps the bodies small. Returns a relay that was started again on the full disk."""
    config = world.write("keys.conf", SMALL + '[channel "c"]\nmax_count = 100\n[limits]\nmax_in_flight = 1024\n')
    relay = world.relay("-c", config, data="disk/relay")
    assert not is_duplicate(world, relay, "old")
    assert "store_full" in world.pub(relay.uri, "c", *source, "--retry-limit", "3s").ends(lib.NEGATIVE)[1]
    assert "reason=Success" not in relay.err.text()
    stop(relay)
    relay = world.relay("-c", config, data="disk/relay")
    assert len(stored(world, relay, 100)) == 100
    assert is_duplicate(world, relay, "old"), "a key was forgotten to make room"
    assert info(world, relay)["key_bytes"] > 500000
    return relay


def check_recovered(world, relay):
    world.pub(relay.uri, "c", "--count", "20000").succeeds()
    stop(relay)
    world.twofold("store", "check", "--data", "disk/relay").ends(lib.OK)


def test_o1_disk_full_of_generated_keys_is_recovered_by_forgetting_them(world):
    with small_disk(world, "4m"):
        relay = fill_with_keys(world, "--count", "3000000")
        channel(world, relay, "forget-keys", "c").succeeds()
        check_recovered(world, relay)


@lib.long
def test_o1_disk_full_of_chosen_keys_is_recovered_by_deleting_the_channel(world):
    lines = world.write("lines", b"\n".join(lib.numbered_lines(100000, 30)))
    with small_disk(world, "6m"):
        relay = fill_with_keys(world, "-f", lines, "--id-from", "sha256")
        channel(world, relay, "delete", "c").succeeds()
        check_recovered(world, relay)


def test_o1_restarts_on_a_disk_without_a_free_block_leave_room_for_a_trim(world):
    with small_disk(world, "8m"):
        relay = small_relay(world)
        head = fill_up(world, relay, 1000)[-1]["seq"]
        for first in range(2, 7):  # each start that writes uses up a segment
            stop(relay)
            fill_disk(world)
            relay = small_relay(world)
            channel(world, relay, "trim", "c", "--before", str(first)).succeeds()
            assert stored(world, relay, 1)[0]["seq"] == first
        channel(world, relay, "trim", "c", "--before", str(head)).succeeds()
        check_recovered(world, relay)


def test_a6_trim_is_answered_on_a_full_btrfs(world):
    if not shutil.which("mkfs.btrfs"):
        raise lib.Skip("btrfs-progs is not installed")
    os.truncate(world.write("image", ""), 128 << 20)
    subprocess.run(["mkfs.btrfs", "-q", world.path("image")], check=True, capture_output=True)
    with mounted(world, "-o", "loop", world.path("image")):
        relay = small_relay(world)
        world.pub(relay.uri, "c", "--count", "2000", "--size", "1000").succeeds()
        for path in ("index.db", "index.db-shm", "spare", "log"):
            flags = subprocess.check_output(["lsattr", "-d", world.path("disk/relay/store/" + path)]).split()[0]
            assert b"C" in flags, f"{path} is copied on write"
        for first in (500, 1000, 1500):
            fill_disk(world)
            channel(world, relay, "trim", "c", "--before", str(first)).succeeds()
        os.unlink(world.path("disk/filler"))
        check_recovered(world, relay)


# -- damage --------------------------------------------------------------------------------------------------------------


def corrupt(path, where, count=64):
    with open(path, "r+b") as file:
        file.seek(where)
        file.write(b"\xa5" * count)


def filled_and_stopped(world, end, count=4000, options=()):
    relay = world.relay(*options)
    world.pub(relay.uri, "c", "--count", str(count), "--size", "250").succeeds()
    relay.signal(end)
    relay.wait()
    return relay


def received(world, relay, last):
    """What a subscriber gets up to that seq, and what it is told."""
    sub = world.sub(relay.uri, "c", "--from", "first", "--json")
    sub.out.wait(lambda: f'"seq":{last},'.encode() in sub.out.data, f"seq {last}")
    sub.signal(signal.SIGINT)
    sub.wait()
    return [json.loads(line)["seq"] for line in sub.out.text().splitlines()], sub.err.text()


def check_gap(world, relay, count):
    """Some are missing, the rest is there in order, and the missing ones are announced."""
    world.pub(relay.uri, "c", "the last one").succeeds()
    seqs, err = received(world, relay, count + 1)
    missing = sorted(set(range(1, count + 2)) - set(seqs))
    assert seqs == sorted(set(seqs)), "not in order, or not once"
    assert missing, "nothing was damaged: the test is none"
    assert len(missing) < count, "everything is gone"
    assert "damaged" in err, f"the loss was not announced: {err!r}"
    shown = world.twofold("channel", "gaps", "-i", world.key("pub"), "--json", relay.uri, "c").succeeds()
    named = set()
    for line in map(json.loads, shown.splitlines()):
        named.update(range(line["first"], line["last"] + 1))
    assert set(missing) <= named, f"{missing[:3]}...{missing[-3:]} against {shown}"


def test_damaged_index_serves_the_rest_and_names_what_is_lost(world):
    count = 2500
    relay = filled_and_stopped(world, signal.SIGTERM, count, ("--max-in-flight", "1"))  # small groups are copied
    index = world.path("relay/store/index.db")
    data = open(index, "rb").read()
    # The body of a message in the middle. Any one of them may be split between two pages.
    where = max(data.find(b"%d" % number + b"." * 200) for number in range(2000, 2004))
    assert where > 0, "the message is not in the index"
    corrupt(index, where)
    relay = world.relay(listen=relay.address)
    check_gap(world, relay, count)


def test_damaged_segment_serves_the_rest_and_names_what_is_lost(world):
    """L30: a flipped byte, a truncated file and a missing file."""
    relay = filled_and_stopped(world, signal.SIGTERM, 8000,
                               ("-c", world.write("small.conf", SMALL), "--max-in-flight", "64"))
    kept = sorted(glob.glob(world.path("relay/store/log/*.seg")))
    corrupt(kept[0], 8000, 600)
    os.truncate(kept[1], 8000)
    os.unlink(kept[2])
    check_gap(world, world.relay(listen=relay.address), 8000)


def test_damaged_log_serves_the_rest_and_names_what_is_lost(world):
    """Killed before the index had it all: what the log alone held is damaged in the middle."""
    count = 3000
    relay = world.relay("--max-in-flight", "32")  # so that the damage is not in the last group
    world.pub(relay.uri, "c", "--count", "10").succeeds()
    with contextlib.closing(sqlite3.connect(world.path("relay/store/index.db"), lib.HANG)) as index:
        index.execute("BEGIN IMMEDIATE")  # keeps the following messages out of the index
        world.pub(relay.uri, "c", "--count", str(count - 10), "--size", "300").succeeds()
        relay.signal(signal.SIGKILL)
        relay.wait()
    found = []
    for path in sorted(glob.glob(world.path("relay/store/log/*"))):
        with open(path, "rb") as file:
            data = file.read()
        where = data.find(b"2900" + b"." * 200)
        if where > 0:
            found.append((path, where))
    corrupt(*found[0])
    relay = world.relay(listen=relay.address)
    relay.err.wait_for("event=store_damaged")
    check_gap(world, relay, count)


def test_version_from_the_future_is_refused(world):
    relay = filled_and_stopped(world, signal.SIGTERM, 10)
    index = world.path("relay/store/index.db")
    subprocess.run(["sqlite3", index, "PRAGMA user_version = 9999"], check=True, capture_output=True)
    _, err = world.twofold("relay", "--listen", relay.address, "--data", world.path("relay")).ends(lib.NEGATIVE)
    assert "9999" in err, err


def test_index_that_is_no_database_ends_with_7(world):
    relay = filled_and_stopped(world, signal.SIGTERM, 10)
    with open(world.path("relay/store/index.db"), "r+b") as file:
        file.write(b"this is no database at all" * 200)
    _, err = world.twofold("relay", "--listen", relay.address, "--data", world.path("relay")).ends(7)
    assert "store repair" in err, err


lib.main(globals())
