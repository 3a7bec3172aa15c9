"""Recovery neither destroys nor hides what is still readable, and says how much it could not recover."""
# sanitizers only in: all
import contextlib
import glob
import itertools
import json
import os
import random
import re
import shutil
import sqlite3
import struct
import subprocess

import lib
import machine
import mirrors
from lib import DAMAGED, NEGATIVE, OK
from machine import stop, until

SEED = int(os.environ.get("TF_SEED", "1"))
CONFIG = "[store]\nsegment_size = 256KiB\n[limits]\nmax_in_flight = 16\n"
RETENTION = '[channel "tele"]\nmax_count = 120\n'
CHANNELS = ("tele", "audit")
NOBODY = 65534


def body(name: str, seq: int) -> bytes:
    return (b"<%s:%d>" % (name.encode(), seq)).ljust(3999, b".")


def send(world: lib.World, relay: lib.Relay, name: str, first: int, last: int) -> None:
    world.pub(relay.uri, name, stdin=b"".join(body(name, seq) + b"\n" for seq in range(first, last + 1))).ends(OK)


def command(world: lib.World, data: str = "relay") -> list[str]:
    if not os.path.exists(world.path("relay.conf")):
        world.write("relay.conf", CONFIG)
    return ["relay", "-c", world.path("relay.conf"), "--listen", "127.0.0.1:0", "--print-uri", "--data",
            world.path(data), "--allow", world.id("pub"), "--allow", world.id("sub")]


def start(world: lib.World, data: str = "relay", wrapper: tuple[str, ...] = ()) -> lib.Relay:
    world.programs.append(lib.Relay([*wrapper, lib.TWOFOLD, *command(world, data)], world.env))
    return world.programs[-1]


def kept(world: lib.World, data: str = "relay") -> list[str]:
    return sorted(glob.glob(world.path(data + "/store/log/*.seg")))


def filled(world: lib.World, data: str = "relay", count: int = 200) -> None:
    relay = start(world, data)
    send(world, relay, "audit", 1, count)
    until(lambda: kept(world, data))
    stop(relay)


def restored(world: lib.World) -> str:
    """Makes a store whose messages are in the index alone, and returns the path of that."""
    filled(world, "first")
    world.twofold("backup", "--data", "first", "backup").ends(OK)
    world.twofold("restore", "--data", "relay", "backup").ends(OK)
    return world.path("relay/store/index.db")


def read(world: lib.World, uri: str, name: str) -> tuple[set[int], set[int]]:
    """The seqs that are served, with the right bodies, and those that are reported as gaps."""
    cat = world.twofold("cat", "-i", world.key("sub"), uri, name, "--from", "1", "--json")
    assert cat.wait() in (OK, NEGATIVE, lib.REFUSED), cat.err.text()
    cat.out.wait_end()
    cat.err.wait_end()
    items = map(json.loads, cat.out.text().splitlines())
    served = {item["seq"]: item["body"].encode() for item in items if "seq" in item}
    assert all(text == body(text[1:text.index(b":")].decode(), seq) for seq, text in served.items())
    assert name.startswith("lost-found/") or all(text.startswith(b"<" + name.encode()) for text in served.values())
    gaps = re.findall(r"gap: \w+: seq (\d+) to (\d+)", cat.err.text())
    return set(served), {seq for first, last in gaps for seq in range(int(first), int(last) + 1)}


def served(world: lib.World, name: str = "audit", data: str = "relay") -> set[int]:
    relay = start(world, data)
    seqs = read(world, relay.uri, name)[0]
    stop(relay)
    return seqs


def tool(world: lib.World, verb: str, status: int = OK, data: str = "relay") -> tuple[list[dict], dict]:
    """The findings and the summary of `store check` or `store repair`."""
    lines = world.twofold("store", verb, "--json", "--data", data).ends(status)[0].splitlines()
    return [json.loads(line) for line in lines[:-1]], json.loads(lines[-1])


def content(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def overwrite(path: str, offset: int, data: bytes) -> None:
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(data)


def snapshot(world: lib.World) -> dict[str, bytes]:
    """The files of the store that hold data. SQLite's shared memory does not, nor does an empty file."""
    paths = [path for path in glob.glob(world.path("relay/store/**"), recursive=True) if os.path.isfile(path)]
    return {path: content(path) for path in paths if os.path.getsize(path) > 0 and not path.endswith("-shm")}


def groups(segment: bytes) -> list[tuple[int, int, int]]:
    """The offset, the count of records and their bytes of each group (FORMAT.md L8)."""
    return [(at, *struct.unpack_from(">II", segment, at + 40)) for at in range(4096, len(segment), 512)
            if segment[at + 8:at + 12] == b"tfGr" and segment[at + 16:at + 24] == segment[24:32]]


def messages(segment: bytes) -> dict[tuple[str, int], slice]:
    """Where the record of each message lies in an undamaged segment."""
    found = {}
    for at, count, _ in groups(segment):
        at += 48
        for _ in range(count):
            end = at + struct.unpack_from(">I", segment, at + 8)[0]
            if match := re.search(rb"<(tele|audit):(\d+)>", segment[at:end]):
                found[match[1].decode(), int(match[2])] = slice(at, end)
            at = end
    return found


def whole(before: dict[str, bytes]) -> set[tuple[str, int]]:
    """The messages of kept segments whose records are unchanged since the snapshot."""
    now = {path: content(path) for path in before if path.endswith(".seg") and os.path.exists(path)}
    return {key for path in now for key, at in messages(before[path]).items() if now[path][at] == before[path][at]}


def root_page(world: lib.World, table: str) -> int:
    with contextlib.closing(sqlite3.connect(world.path("relay/store/index.db"))) as index:
        return (index.execute("SELECT rootpage FROM sqlite_schema WHERE name = ?", (table,)).fetchone()[0] - 1) * 4096


# -- each file in turn ---------------------------------------------------------------------------------------------

def harm(path: str, how: str, rng: random.Random) -> None:
    data = content(path)
    used = max(len(data.rstrip(b"\0")), 1)
    if how == "remove":
        os.remove(path)
    elif how in ("empty", "cut"):
        os.truncate(path, 0 if how == "empty" else rng.randrange(used))
    elif how == "start":
        overwrite(path, 0, bytes(min(len(data), rng.choice((4096, 8192)))))
    elif how == "page":
        overwrite(path, rng.randrange(used) // 4096 * 4096, rng.choice((bytes(4096), rng.randbytes(4096))))
    elif how == "group":
        overwrite(path, rng.choice(groups(data) or [(0,)])[0], bytes(rng.choice((48, 512))))


def epochs(world: lib.World) -> dict[str, int]:
    """The epoch of each channel in the index."""
    with machine.read_index(world) as db:
        return dict(db.execute("SELECT CAST(name AS TEXT), epoch FROM channels"))


def reports_loss(relay: lib.Program) -> bool:
    return re.search(r"store_opened.* damaged=[1-9]", relay.err.text()) is not None


def try_relay(world: lib.World, heads: dict[str, int], readable: set[tuple[str, int]], old: dict[str, int]) -> None:
    """It serves what is readable and reports the rest, or exits with 7 and changes nothing. A channel that has lost its
    last messages leaves its `old` epoch."""
    before = snapshot(world)
    relay = world.twofold(*command(world))
    until(lambda: relay.out.lines or not relay.is_running())
    if not relay.out.lines:
        assert "store repair" in relay.ends(DAMAGED)[1]
        assert snapshot(world) == before
        return
    shortened = []
    for name in CHANNELS:
        seqs, gaps = read(world, relay.out.text().split()[0], name)
        assert seqs >= {seq for channel, seq in readable if channel == name}, name
        head = max(seqs | gaps, default=0)
        assert seqs | gaps == set(range(1, head + 1)), name
        if head < heads[name]:
            shortened.append(name)
    stop(relay)
    for name in shortened:
        assert reports_loss(relay) and epochs(world).get(name) != old[name], name


def try_repair(world: lib.World, heads: dict[str, int], wanted: set[tuple[str, int]], total: int) -> None:
    summary = tool(world, "repair")[1]
    assert summary["messages"] + summary["lost"] + summary["missing_records"] >= total, summary
    relay = start(world)
    for name in CHANNELS:
        seqs = read(world, relay.uri, name)[0]
        assert seqs >= {seq for channel, seq in wanted if channel == name}, name
        assert max(seqs, default=0) <= heads[name]
    stop(relay)


def damage_each_file(world: lib.World, retention: bool, killed: bool, sample: tuple[str, ...] = ()) -> None:
    """A relay that is killed leaves changes in index.db-wal, and its last messages in a .log file alone. A quick run
    damages one file for each suffix in `sample`."""
    if lib.QUICK and not sample:
        raise lib.Skip("long; tests/run all runs it")
    world.write("relay.conf", CONFIG + RETENTION * retention)
    heads = {"tele": 360, "audit": 153}
    first = {"tele": 241 if retention else 1, "audit": 1}
    relay = start(world)
    send(world, relay, "tele", 1, 210)
    for part in range(3):
        send(world, relay, "audit", 50 * part + 1, 50 * part + 50)
        send(world, relay, "tele", 50 * part + 211, 50 * part + 260)
    if retention:
        machine.channel(world, relay, "trim", "tele", "--before", str(first["tele"])).ends(OK)
    with machine.read_index(world) as db:
        until(lambda: db.execute("SELECT max(collected) FROM channels").fetchall() == [(first["tele"],)])
    until(lambda: len(kept(world)) >= 2)
    if retention:
        until(lambda: not any(("tele", 1) in messages(data) for data in segments(world)))
    old = epochs(world)
    send(world, relay, "audit", 151, 153)
    if killed:
        relay.kill()
    else:
        stop(relay)
    before = snapshot(world)
    assert len(kept(world)) >= 2
    total = sum(heads[name] - first[name] + 1 for name in CHANNELS)
    paths = sorted(path for path in glob.glob(world.path("relay/store/**"), recursive=True) if os.path.isfile(path))
    shutil.copytree(world.path("relay/store"), world.path("sound"))
    rng = random.Random(SEED * 4 + killed * 2 + retention)
    cases = [(path, how) for path in paths for how in ("remove", "empty", "cut", "start", "page", "group")
             if how != "group" or "/log/" in path]
    if lib.QUICK:
        cases = [rng.choice([case for case in cases if case[0].endswith(suffix)]) for suffix in sample]
    for path, how in cases:
        state = rng.getstate()
        for step in ("relay", "repair"):
            shutil.rmtree(world.path("relay/store"))
            shutil.copytree(world.path("sound"), world.path("relay/store"))
            rng.setstate(state)
            harm(path, how, rng)
            wanted = {(name, seq) for name, seq in whole(before) if seq >= first[name]}
            try:
                if step == "repair":
                    try_repair(world, heads, wanted, total)
                else:  # a message is not readable for the relay if the index has lost its position
                    try_relay(world, heads, set() if path.endswith(".db") else wanted, old)
            except AssertionError as error:
                raise AssertionError(f"TF_SEED={SEED}: {step} after {how} {os.path.basename(path)}: {error}") from error


def segments(world: lib.World, suffix: str = "seg") -> list[bytes]:
    """The segments of a relay that may delete them meanwhile."""
    found = []
    for path in glob.glob(world.path("relay/store/log/*." + suffix)):
        with contextlib.suppress(FileNotFoundError):
            found.append(content(path))
    return found


def test_damage_to_each_file_after_a_stop(world: lib.World) -> None:
    damage_each_file(world, retention=False, killed=False, sample=(".db", ".seg"))


def test_damage_to_each_file_after_a_stop_with_retention(world: lib.World) -> None:
    damage_each_file(world, retention=True, killed=False)


def test_damage_to_each_file_after_a_kill(world: lib.World) -> None:
    damage_each_file(world, retention=False, killed=True)


def test_damage_to_each_file_after_a_kill_with_retention(world: lib.World) -> None:
    damage_each_file(world, retention=True, killed=True, sample=("-wal", ".log"))


test_damage_to_each_file_after_a_stop.hang = test_damage_to_each_file_after_a_stop_with_retention.hang = 900
test_damage_to_each_file_after_a_kill.hang = test_damage_to_each_file_after_a_kill_with_retention.hang = 900


# -- a lost end of the log -----------------------------------------------------------------------------------------

def killed_early(world: lib.World) -> str:
    """Makes a store with 10 messages in its index and 3 more in one .log file alone, and returns the path of that."""
    relay = start(world)
    send(world, relay, "audit", 1, 10)
    stop(relay)
    index = content(world.path("relay/store/index.db"))
    relay = start(world)
    send(world, relay, "audit", 11, 13)
    relay.kill()
    world.write("relay/store/index.db", index)
    for path in glob.glob(world.path("relay/store/index.db-*")):
        os.remove(path)
    (path,) = [path for path in glob.glob(world.path("relay/store/log/*")) if ("audit", 13) in messages(content(path))]
    return path


def test_lost_log_folder_is_reported_and_starts_a_new_epoch(world: lib.World) -> None:
    killed_early(world)
    old = epochs(world)
    shutil.rmtree(world.path("relay/store/log"))
    relay = start(world)
    send(world, relay, "audit", 11, 12)
    seqs, gaps = read(world, relay.uri, "audit")
    assert seqs >= {11, 12} and seqs | gaps == set(range(1, 13))
    stop(relay)
    new = epochs(world)
    assert reports_loss(relay) and new != old
    relay = start(world)
    stop(relay)
    assert not reports_loss(relay) and epochs(world) == new


def test_tools_report_the_lost_end_of_the_log(world: lib.World) -> None:
    os.truncate(killed_early(world), 4096)
    old = epochs(world)
    assert [(f["kind"], f["last"] - f["first"] + 1) for f in tool(world, "check", DAMAGED)[0]] == [("log", 3)]
    assert "commit log is damaged" in world.twofold("backup", "--data", "relay", "copy").ends(DAMAGED)[1]
    summary = tool(world, "repair")[1]
    assert (summary["messages"], summary["missing_records"]) == (10, 3) and epochs(world) != old, summary
    assert not tool(world, "repair")[1]["repaired"]
    assert served(world) == set(range(1, 11))


def test_repair_names_a_channel_that_loses_its_name(world: lib.World) -> None:
    """The record of its deletion is lost, and a newer channel has the name."""
    relay = start(world)
    send(world, relay, "audit", 1, 5)
    stop(relay)
    index = content(world.path("relay/store/index.db"))
    relay = start(world)
    machine.channel(world, relay, "delete", "audit").ends(OK)
    send(world, relay, "audit", 1, 2)
    relay.kill()
    world.write("relay/store/index.db", index)
    for path in glob.glob(world.path("relay/store/index.db-*")):
        os.remove(path)
    (path,) = [path for path in glob.glob(world.path("relay/store/log/*")) if len(messages(content(path))) == 2]
    overwrite(path, 4096, bytes(512))
    assert ("name", "lost-found/1") in [(f["kind"], f.get("channel")) for f in tool(world, "repair")[0]]
    relay = start(world)
    assert [len(read(world, relay.uri, name)[0]) for name in ("audit", "lost-found/1")] == [2, 5]


# -- a lost index --------------------------------------------------------------------------------------------------

def test_lost_index_is_refused_and_rebuilt_past_a_missing_segment(world: lib.World) -> None:
    filled(world)
    lost = {seq for _, seq in messages(content(kept(world)[0]))}
    os.remove(kept(world)[0])
    os.remove(world.path("relay/store/index.db"))
    assert "store repair" in world.twofold(*command(world)).ends(DAMAGED)[1]
    world.write("relay/store/index.db", b"")
    for arguments in (command(world), ["backup", "--data", "relay", "copy"]):
        assert "store repair" in world.twofold(*arguments).ends(DAMAGED)[1]
    findings, summary = tool(world, "repair")
    assert (summary["messages"], summary["lost"]) == (200 - len(lost), len(lost)), summary
    assert [(f["channel"], f["first"], f["last"]) for f in findings if f["kind"] == "lost"] == \
           [("audit", min(lost), max(lost))]
    assert f"{len(lost)} messages are lost" in world.twofold("backup", "--data", "relay", "copy").ends(OK)[1]
    world.twofold("restore", "--data", "fresh", "copy").ends(OK)
    assert served(world, data="fresh") == set(range(1, 201)) - lost


def test_segments_of_earlier_releases_are_rebuilt_under_lost_found(world: lib.World) -> None:
    filled(world)
    for path in glob.glob(world.path("relay/store/log/*")):
        for at, count, size in groups(content(path)):
            if count == 0:  # they wrote no labels
                overwrite(path, at, bytes(48 + size))
    (first,) = [path for path in kept(world) if ("audit", 1) in messages(content(path))]
    lost = {seq for _, seq in messages(content(first))}
    os.remove(first)
    os.remove(world.path("relay/store/index.db"))
    assert ("name", "lost-found/1") in [(f["kind"], f.get("channel")) for f in tool(world, "repair")[0]]
    assert served(world, "lost-found/1") == set(range(1, 201)) - lost


def test_damaged_tables_are_filled_from_the_segments(world: lib.World) -> None:
    relay = start(world)
    send(world, relay, "deleted", 1, 10)
    send(world, relay, "audit", 1, 200)
    machine.channel(world, relay, "delete", "deleted").ends(OK)
    stop(relay)
    for at in [root_page(world, table) for table in ("block_data", "channels")]:
        overwrite(world.path("relay/store/index.db"), at, bytes(4096))
    summary = tool(world, "repair")[1]
    assert (summary["channels"], summary["messages"]) == (1, 200) and summary["lost"] == 0, summary
    assert served(world) == set(range(1, 201))


def test_index_without_its_first_page_gives_up_its_messages(world: lib.World) -> None:
    overwrite(restored(world), 0, bytes(4096))
    summary = tool(world, "repair")[1]
    assert summary["messages"] == 200 and summary["lost"] == 0, summary


def test_torn_group_in_a_kept_segment_does_not_come_back(world: lib.World) -> None:
    relay = start(world)
    send(world, relay, "audit", 1, 30)
    with machine.read_index(world) as db:
        until(lambda: db.execute("SELECT head FROM channels").fetchall() == [(30,)])
    world.pub(relay.uri, "audit", stdin=(b"<torn:0>".ljust(70, b".") + b"\n") * 12).ends(OK)  # one batch, one group
    relay.kill()
    (path,) = [path for path in glob.glob(world.path("relay/store/log/*")) if b"<torn" in content(path)]
    overwrite(path, content(path).rindex(b"<torn"), b"?")
    os.remove(world.path("relay/store/durable"))  # a torn group is never recorded there
    relay = start(world)
    head = machine.info(world, relay, "audit")["head"]
    send(world, relay, "audit", head + 1, head + 2)
    stop(relay)
    relay = start(world)
    until(lambda: not any(b"<audit:%d>" % (head + 2) in data and groups(data) for data in segments(world, "log")))
    stop(relay)
    with contextlib.closing(sqlite3.connect(world.path("relay/store/index.db"))) as db:
        db.executescript("UPDATE segments SET live = 1")
    summary = tool(world, "repair")[1]
    assert (summary["messages"], summary["lost"]) == (head + 2, 0), summary
    relay = start(world)
    last = world.twofold("cat", "-i", world.key("sub"), relay.uri, "audit", "--from", str(head + 1)).ends(OK)[0]
    assert last.splitlines() == [body("audit", head + 1), body("audit", head + 2)]


def test_old_index_does_not_hide_newer_segments(world: lib.World) -> None:
    filled(world, count=100)
    old = content(world.path("relay/store/index.db"))
    relay = start(world)
    send(world, relay, "audit", 101, 300)
    until(lambda: len(segments(world)) >= 4)
    stop(relay)
    world.write("relay/store/index.db", old)
    assert "newer than the index" in world.twofold(*command(world)).ends(DAMAGED)[1]
    tool(world, "check", DAMAGED)
    world.twofold("backup", "--data", "relay", "copy").ends(DAMAGED)
    assert "300 messages" in world.twofold("backup", "--data", "relay", "copy", "--damaged-too").ends(OK)[0].decode()
    assert tool(world, "repair")[1]["messages"] == 300


# -- repair itself -------------------------------------------------------------------------------------------------

def test_repair_keeps_mirrors_with_their_archives_gaps_and_cursors(world: lib.World) -> None:
    def durable(name: str, count: int) -> bytes:
        return world.sub(depot.uri, name, "--durable", "d", "--from", "first", "-n", str(count)).ends(OK)[0]

    archive = mirrors.GPS + "~archive.1"
    depot = mirrors.mirror(world)
    car = mirrors.home(world, f"uri = {depot.uri}")
    mirrors.send(world, car, "a b c")
    assert durable(mirrors.GPS, 1) == b"a\n"
    mirrors.caught_up(world, car, depot)
    car = mirrors.restart(world, car, "replacement")
    mirrors.send(world, car, "1 2")
    mirrors.caught_up(world, car, depot)
    depot.kill()
    mirrors.send(world, car, "3 4 5")
    machine.channel(world, car, "trim", mirrors.GPS, "--before", "5").ends(OK)
    depot = mirrors.restart(world, depot)
    mirrors.caught_up(world, car, depot)
    states = mirrors.states(world, depot)
    stop(depot)
    shutil.copytree(world.path("depot"), world.path("relay"))
    overwrite(world.path("relay/store/index.db"), root_page(world, "key_parts"), bytes(4096))
    summary = tool(world, "repair")[1]
    assert (summary["repaired"], summary["messages"], summary["lost"]) == (True, 6, 0), summary
    depot = mirrors.restart(world, depot, "relay")
    assert mirrors.states(world, depot) == states and durable(archive, 2) == b"b\nc\n"
    mirrors.send(world, car, "6")
    mirrors.caught_up(world, car, depot)
    cat = mirrors.cat(world, depot)
    cat.wait()
    cat.out.wait_end()
    assert cat.out.text().split() == ["1", "2", "5", "6"] and set(mirrors.states(world, depot)) == set(states)


def test_repair_on_a_full_disk_changes_nothing(world: lib.World) -> None:
    with machine.small_disk(world, "32m"):
        filled(world, "disk/relay")
        overwrite(world.path("disk/relay/store/index.db"), 0, bytes(4096))
        machine.fill_disk(world)
        names = sorted(glob.glob(world.path("disk/relay/store/**"), recursive=True))
        for room in (0, 100000, 500000):
            os.truncate(world.path("disk/filler"), os.path.getsize(world.path("disk/filler")) - room)
            repair = world.twofold("store", "repair", "--data", "disk/relay")
            assert repair.wait() not in (OK, DAMAGED), repair.err.text()
            assert sorted(glob.glob(world.path("disk/relay/store/**"), recursive=True)) == names
        os.remove(world.path("disk/filler"))
        assert tool(world, "repair", data="disk/relay")[1]["messages"] == 200


def test_interrupted_repair_of_a_store_without_segments_is_continued(world: lib.World) -> None:
    index = restored(world)
    os.rename(index, index + ".repair")
    assert "store repair" in world.twofold(*command(world)).ends(DAMAGED)[1]
    assert tool(world, "repair")[1]["messages"] == 200


def test_repair_that_is_killed_at_any_rename_can_be_run_again(world: lib.World) -> None:
    if lib.QUICK:
        raise lib.Skip("long; tests/run all runs it")
    if not shutil.which("strace"):
        raise lib.Skip("strace is not installed")
    overwrite(restored(world), 0, bytes(4096))
    shutil.copytree(world.path("relay"), world.path("in-index"))
    overwrite(world.path("first/store/index.db"), 0, bytes(4096))
    env = {**world.env, "ASAN_OPTIONS": "detect_leaks=0"}  # the leak check does not work under strace
    for data in ("in-index", "first"):
        for when in itertools.count(1):
            shutil.rmtree(world.path("relay"))
            shutil.copytree(world.path(data), world.path("relay"))
            inject = f"inject=/^rename:signal=KILL:when={when}"
            if subprocess.run(["strace", "-e", inject, lib.TWOFOLD, "store", "repair", "--data", world.path("relay")],
                              env=env, capture_output=True).returncode == OK:
                break
            if not os.path.exists(world.path("relay/store/index.db")):
                assert "store repair" in world.twofold(*command(world)).ends(DAMAGED)[1]
            assert when < 50 and tool(world, "repair")[1]["messages"] == 200, (data, when)
            assert served(world) == set(range(1, 201))
        assert when > 3


# -- disks and permissions -----------------------------------------------------------------------------------------

def test_bad_sector_in_the_index_costs_only_its_messages(world: lib.World) -> None:
    index = restored(world)
    with contextlib.closing(sqlite3.connect(index)) as db:
        (data,) = db.execute("SELECT data FROM block_data ORDER BY length(data) DESC").fetchone()
    controls = machine.control(world)
    controls.bad_offset = next(at for part in (20000, 21000) if (at := content(index).find(data[part:part + 300])) > 0)
    controls.bad_inode = os.stat(index).st_ino
    summary = tool(world, "check", DAMAGED)[1]
    assert 150 < summary["messages"] == 200 - summary["lost"] < 200, summary
    assert "index.db is damaged" in world.twofold("backup", "--data", "relay", "copy").ends(DAMAGED)[1]
    copied = json.loads(world.twofold("backup", "--data", "relay", "copy", "--damaged-too", "--json").ends(OK)[0])
    assert copied["messages"] == summary["messages"]
    assert tool(world, "repair")[1]["messages"] >= summary["messages"]


def test_file_that_cannot_be_opened_is_named(world: lib.World) -> None:
    if os.geteuid() != 0:
        raise lib.Skip("needs root")
    filled(world)
    unprivileged = ("setpriv", "--bounding-set=-dac_override,-dac_read_search")
    segment = kept(world)[0]
    os.chown(segment, NOBODY, NOBODY)
    relay = start(world, wrapper=unprivileged)
    cat = world.twofold("cat", "-i", world.key("sub"), relay.uri, "audit")
    until(lambda: len(relay.events("store_unreadable")) >= 2)  # at the start, and for the reader
    assert all(os.path.basename(segment) in line and "Permission denied" in line
               for line in relay.events("store_unreadable"))
    assert not json.loads(world.twofold("status", "--data", "relay", "--json").ends(OK)[0])["ready"]
    os.chown(segment, 0, 0)
    assert len(cat.ends(OK)[0].splitlines()) == 200
    until(lambda: relay.events("store_writable"))
    stop(relay)
    for path in (glob.glob(world.path("relay/store/log/*.log"))[0], world.path("relay/store/index.db-shm")):
        os.chown(path, NOBODY, NOBODY)
        world.programs.append(lib.Program([*unprivileged, lib.TWOFOLD, *command(world)], env=world.env))
        err = world.programs[-1].ends(NEGATIVE)[1]
        assert os.path.basename(path) + " cannot be opened: Permission denied" in err and "repair" not in err, err


def test_full_segment_is_freed_when_no_further_one_fits(world: lib.World) -> None:
    world.write("relay.conf", '[channel "*"]\nmax_bytes = 2MiB\n')
    with machine.small_disk(world, "54m"):  # what ext4 leaves of 64 MiB
        relay = start(world, "disk/relay")
        world.pub(relay.uri, "a", "--count", "700", "--size", "60000", "--max-in-flight", "4", "--retry-limit", "60s"
                  ).ends(OK)
        stop(relay)


def test_check_works_on_a_read_only_file_system(world: lib.World) -> None:
    with machine.small_disk(world, "32m"):
        filled(world, "disk/relay")
        world.twofold("backup", "--data", "disk/relay", "copy").ends(OK)
        world.twofold("restore", "--data", "disk/restored ?#%", "copy").ends(OK)
        subprocess.run(["mount", "-o", "remount,ro", world.path("disk")], check=True)
        for data in ("disk/relay", "disk/restored ?#%"):
            assert tool(world, "check", data=data)[1]["messages"] == 200


def test_key_and_repair_work_on_exfat(world: lib.World) -> None:
    if not shutil.which("mkfs.exfat") or not shutil.which("mount.exfat-fuse"):
        raise lib.Skip("needs exfatprogs and exfat-fuse")
    os.truncate(world.write("image", b""), 32 << 20)
    subprocess.run(["mkfs.exfat", world.path("image")], check=True, capture_output=True)
    with machine.mounted(world, "-t", "exfat-fuse", "-o", "loop,umask=077", world.path("image")):
        filled(world, "disk/relay")
        overwrite(kept(world, "disk/relay")[0], 100000, b"damage")
        summary = tool(world, "repair", data="disk/relay")[1]
        assert summary["lost"] <= 1 and os.path.exists(world.path(summary["aside"])), summary
        assert len(served(world, data="disk/relay")) == 200 - summary["lost"]


lib.main(globals())
