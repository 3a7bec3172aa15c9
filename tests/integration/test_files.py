"""`twofold send` and `twofold receive`: versions, names, modes, bad parts, and who has a file."""
# sanitizers only in: all
import contextlib
import hashlib
import json
import os
import random
import re
import shutil
import signal
import stat
from pathlib import Path

import depots
import lib
import machine
import releases
import test_terminal
from lib import until
from test_commands import Car, Fleet

PART = 1_000_000


def content(size, seed=0):
    return random.Random(seed).randbytes(size)


def short_hash(data):
    return hashlib.sha256(data).hexdigest()[:12]


def files_in(world, folder):
    """By path, with the drafts."""
    top = Path(world.path(folder))
    return {str(path.relative_to(top)): path.read_bytes() for path in top.rglob("*") if path.is_file()}


class Site:
    """One relay, and the commands with one key."""

    def __init__(self, world):
        self.world, self.relay = world, world.relay()

    def run(self, command, *arguments, key="pub", **more):
        return self.world.twofold(*command.split(), "-i", self.world.key(key), self.relay.uri, *arguments, **more)

    def send(self, channel, name, data, *options):
        """Returns the first word of the result."""
        self.world.write(name, data)
        state, rest = self.run("send", channel, name, *options).succeeds().decode().split(" ", 1)
        assert rest == f"{short_hash(data)} {name}\n"
        return state

    def receive(self, channel, count, *options, folder="in"):
        return self.run("receive", channel, folder, "-n", str(count), *options)

    def publish_part(self, channel, name, data, start=0, **changes):
        meta = {"name": name, "size": len(data), "sha256": hashlib.sha256(data).hexdigest(),
                "transfer": short_hash(data), "offset": start, **changes}
        self.run("pub", channel, "--whole", "--meta", json.dumps(meta), stdin=data[start:start + PART]).succeeds()

    def stored(self, pattern="*"):
        """The number of messages by channel."""
        rows = releases.objects(self.run("channel ls", pattern, "--json").succeeds())
        return {row["channel"]: row["head"] + 1 - row["first"] for row in rows}

    @contextlib.contextmanager
    def stopped_relay(self):
        self.relay.signal(signal.SIGSTOP)
        yield
        self.relay.signal(signal.SIGCONT)


def test_each_name_keeps_only_its_latest_version(world):
    site, versions = Site(world), [content(size, size) for size in (2 * PART + 1, 0, PART, 2 * PART + 1)]
    assert site.send("files/all/", "city.map", b"streets") == "sent"
    for version in versions:
        assert site.send("files/all", "fw.img", version) == "sent"
    assert site.send("files/all", "fw.img", versions[0]) == "unchanged"
    assert site.send("files/all", "fw.img", versions[0], "--again") == "sent"
    assert site.stored() == {"files/all/city.map": 1, "files/all/fw.img": 3}
    assert sorted(site.receive("files/*", 2).succeeds().splitlines()) == [b"in/all/city.map", b"in/all/fw.img"]
    assert files_in(world, "in") == {"all/city.map": b"streets", "all/fw.img": versions[0]}
    site.send("files/all", "fw.img", b"small")
    site.send("files/all", "fw.img", b"smaller")
    assert site.receive("files/*", 1).succeeds() == b"in/all/fw.img\n"
    assert files_in(world, "in") == {"all/city.map": b"streets", "all/fw.img": b"smaller"}
    assert site.stored() == {"files/all/city.map": 1, "files/all/fw.img": 1}


def test_queues_keep_every_file_of_every_sender(world):
    site, old, new = Site(world), content(PART + 1), content(PART + 2, 1)
    for car, start in ("car1", 0), ("car2", 0), ("car2", PART), ("car1", PART):
        site.publish_part(f"ops/{car}/files", "app.log", old if car == "car1" else new, start)
    assert site.send("ops/car1/files", "app.log", new) == "sent"
    assert site.run("send", "ops/car1/files", "app.log").succeeds().startswith(b"unchanged")
    assert site.run("send", "ops/car1/files", "app.log", "--again").succeeds().startswith(b"sent")
    site.receive("ops/*/files", 4).succeeds()
    assert files_in(world, "in") == {"car1/app.log": new, f"car1/app.log.~{short_hash(old)}~": old, "car2/app.log": new}


def test_names_and_modes_arrive(world):
    site = Site(world)
    modes = {"key": 0o600, "program": 0o4755, "städte 1.map": 0o666, "städte_1.map": 0o444, "ä" * 127: 0o640,
             '"\\' * 127: 0o644, "-n": 0o644}
    for name, mode in modes.items():
        os.chmod(world.write(name, name), mode)
    umask = os.umask(0o022)
    for channel, pattern in ("files/all", "files/all/*"), ("queue", "queue"):
        site.run("send", channel, "--", *modes).succeeds()
        site.receive(pattern, len(modes), folder=f"a/b/{channel}/").succeeds()
        assert files_in(world, f"a/b/{channel}") == {name: name.encode() for name in modes}
        for name, mode in modes.items():
            assert stat.S_IMODE(os.stat(world.path(f"a/b/{channel}/{name}")).st_mode) == mode & 0o755
    os.umask(umask)
    site.send("queue", "ä" * 127, b"newer")
    site.receive("queue", 1, folder="a/b/queue").succeeds()
    assert files_in(world, "a/b/queue")["ä" * 120 + f".~{short_hash(('ä' * 127).encode())}~"] == ("ä" * 127).encode()


def test_subfolder_is_one_visible_level(world):
    site, folders = Site(world), {"a/b": "a+b", "..": "=..", ".twofold": "=.twofold", "": "="}
    for origin in folders:
        site.publish_part(f"ops/{origin}/files", "x", origin.encode())
    site.receive("ops/*/files", len(folders), "--report", "to/*/received").succeeds()
    assert files_in(world, "in") == {f"{folder}/x": origin.encode() for origin, folder in folders.items()}
    assert site.run("cat", "to/a/b/received").succeeds().decode() == f"ok {short_hash(b'a/b')} a+b/x\n"


def test_bad_parts_are_reported_and_skipped(world):
    site = Site(world)
    names = ["../out", world.path("top/out"), "a/b", "..", ".twofold", "", "a\0", "\x1b[2J", "a\u202eb", "ä" * 128, 7]
    changes = [{"size": 2}, {"size": -1}, {"size": 2 ** 62}, {"size": 2 ** 64}, {"size": 1.0}, {"offset": -PART},
               {"offset": 1}, {"mode": -1}, {"mode": 2 ** 32}, {"mode": "755"}, {"sha256": "../x"}, {"latest": 1}]
    for name in names:
        site.publish_part("queue", name, b"x")
    for change in changes:
        site.publish_part("queue", "bad", b"x", **change)
    site.run("pub", "queue", "hello", "--meta", "[" * 5000).succeeds()
    site.run("pub", "queue", "hello").succeeds()
    site.publish_part("queue", "good", b"x", mode=0o7000, transfer="../" * 50, later="field")
    _, err = site.receive("queue", 1, folder="top/in").ends(lib.OK)
    assert err.count("queue: skipped seq") == len(names) + len(changes) + 2 and "\x1b" not in err, err
    assert files_in(world, "top") == {"in/good": b"x"}
    assert stat.S_IMODE(os.stat(world.path("top/in/good")).st_mode) == 0o400


def test_links_and_folders_in_the_way_fail_only_their_files(world):
    site = Site(world)
    for folder in "outside", "in/c/folder":
        os.makedirs(world.path(folder))
    world.write("outside/link", "private")
    world.write("in/b", "a file")
    os.symlink("../outside", world.path("in/a"))
    os.symlink("../../outside/link", world.path("in/c/link"))
    os.mkfifo(world.path("in/c/pipe"))
    for origin, name in ("a", "link"), ("b", "x"), ("c", "folder"), ("c", "link"), ("c", "pipe"):
        site.send(f"ops/{origin}", name, b"new")
    rows = releases.objects(site.receive("ops/*", 5, "--json").ends(lib.NEGATIVE)[0])
    assert {row["path"]: row["state"] for row in rows} == {
        "in/a/link": "failed", "in/b/x": "failed", "in/c/folder": "failed", "in/c/link": "ok", "in/c/pipe": "ok"}
    assert files_in(world, "outside") == {"link": b"private"} and not os.listdir(world.path("in/.twofold"))


def test_missing_and_damaged_parts_fail_and_the_old_file_stays(world):
    site, data = Site(world), content(2 * PART + 1)
    site.send("queue", "middle", b"old")
    for name, number in ("start", 2), ("middle", 0), ("middle", 2):
        site.publish_part("queue", name, data, number * PART, transfer=name)
    site.publish_part("queue", "damaged", b"x", sha256="0" * 64)
    out, err = site.receive("queue", 4, "--report", "reports").ends(lib.NEGATIVE)
    assert out == b"in/middle\n" and err.count("parts are missing or damaged") == 3, err
    assert files_in(world, "in") == {"middle": b"old"}
    assert site.run("cat", "reports").succeeds().decode().splitlines() == [
        f"ok {short_hash(b'old')} middle", f"failed {short_hash(data)} start", f"failed {short_hash(data)} middle",
        "failed 000000000000 damaged"]


def test_receiver_tells_of_files_that_a_limit_has_deleted(world):
    site = Site(world)
    for name in "abc":
        site.send("queue", name, b"x")
    site.receive("queue", 1).succeeds()
    site.run("channel trim", "queue", "--before", "3").succeeds()
    out, err = site.receive("queue", 1).ends(lib.OK)
    assert out == b"in/c\n" and "queue: gap" in err, err


def test_file_is_printed_again_if_its_path_could_not_be_printed(world):
    site, data = Site(world), content(5 * PART)
    os.chmod(world.write("key", data), 0o400)
    site.run("send", "queue", "key").succeeds()
    with open("/dev/full", "wb") as full:
        site.run("receive", "queue", "in", stdout=full).ends(lib.NEGATIVE)
    assert site.receive("queue", 1).succeeds() == b"in/key\n" and files_in(world, "in") == {"key": data}


def test_new_folder_gets_the_stored_files_and_a_second_receiver_takes_over(world):
    site = Site(world)
    site.send("files/all", "city.map", b"streets")
    for pattern in "files/*", "files/*", "files/all/city.map", "files/all/city.map":
        assert site.receive(pattern, 1).succeeds().endswith(b"/city.map\n")
        shutil.rmtree(world.path("in"))
    first = site.run("receive", "files/*", "in")
    first.out.wait_lines(1)
    second = site.run("receive", "files/*", "in")
    assert "taken_over" in first.ends(lib.REFUSED)[1]
    site.send("files/all", "later", b"x")
    second.out.wait_for("in/all/later")


def test_sender_names_each_file_that_it_cannot_send(world):
    site = Site(world)
    os.mkdir(world.path("folder"))
    os.mkfifo(world.path("pipe"))
    for name in "good", ".hidden", "folder/good":
        world.write(name, "x")
    causes = {"absent": "twofold pub", "folder": "tar", "pipe": "not a regular file", ".hidden": "--as",
              "/proc/meminfo": "not a regular file"}
    out, err = site.run("send", "files/all", *causes, "good", "--json").ends(lib.NEGATIVE)
    assert releases.objects(out) == [{"v": 1, "state": "sent", "name": "good", "path": "good", "size": 1,
                                      "channel": "files/all/good", "sha256": hashlib.sha256(b"x").hexdigest()}]
    for line, (path, cause) in zip(err.splitlines(), causes.items(), strict=True):
        assert line.startswith(f"twofold send: {path}: ") and cause in line, line
    for arguments in ("good", "folder/good"), ("good", ".hidden", "--as", "x"), ():
        site.run("send", "files/all", *arguments).ends(lib.USAGE)
    site.run("send", "files/all", ".hidden", "--as", "shown").succeeds()
    assert site.stored() == {"files/all/good": 1, "files/all/shown": 1}
    for arguments in ("queue", "in", "--report", "to/*/x"), ("q*", "in", "--report", "*/*"), ("queue",):
        site.run("receive", *arguments).ends(lib.USAGE)
    assert "Not a directory" in site.run("receive", "queue", "good").ends(lib.NEGATIVE)[1]


def test_growing_file_reaches_only_a_queue_and_a_changed_one_nobody(world):
    site, data = Site(world), content(PART + 1)
    cases = {"grown": ("queue", "ab", b"more"), "latest": ("files/all", "ab", b"more"),
             "rewritten": ("queue", "r+b", b"other"), "cut": ("queue", "wb", b"")}
    with site.stopped_relay():
        for name in cases:
            os.utime(world.write(name, data), (0, 0))
        senders = {name: site.run("send", channel, name, "--connect-timeout", "never")
                   for name, (channel, _, _) in cases.items()}
        for name, (_, mode, more) in cases.items():
            senders[name].err.wait_for("waiting")  # it has hashed the file
            with open(world.path(name), mode) as file:
                file.write(more)
    assert f"only its first {len(data)} bytes" in senders.pop("grown").ends(lib.OK)[1]
    for sender in senders.values():
        assert "it changed while it was sent" in sender.ends(lib.NEGATIVE)[1]
    site.send("queue", "last", b"x")
    site.receive("*", 2).succeeds()
    assert {path: data for path, data in files_in(world, "in").items() if path[0] != "."} == {
        "queue/grown": data, "queue/last": b"x"}


def test_two_senders_of_one_name_leave_a_whole_version(world):
    site, versions = Site(world), {name: content(9 * PART, name) for name in "ab"}
    for name, data in versions.items():
        world.write(name, data)
    senders = {name: site.run("send", "files/all", name, "--as", "fw.img") for name in versions}
    for name, sender in senders.items():
        if sender.wait() != lib.OK:
            assert "another sender" in sender.ends(lib.NEGATIVE)[1]
    site.run("send", "files/all", "b", "--as", "fw.img").succeeds()
    site.receive("files/all/*", 1).succeeds()
    assert files_in(world, "in") == {"fw.img": versions["b"]}


def test_thousands_of_files_pass_in_one_command(world):
    site, names = Site(world), [f"{number}.jpg" for number in range(1100)]
    for name in names:
        world.write(name, name)
    for channel, pattern, folder in ("queue", "queue", "one"), ("files/all", "files/all/*", "two"):
        lines = site.run("send", channel, *names).succeeds().decode().splitlines()
        assert lines == [f"sent {short_hash(name.encode())} {name}" for name in names]
        site.receive(pattern, len(names), "--report", folder, folder=folder).succeeds()
        assert files_in(world, folder) == {name: name.encode() for name in names}
        assert site.stored(folder) == {folder: len(names)}


def test_terminal_shows_progress_and_erases_it(world):
    site, data = Site(world), content(PART + 1)
    common = f"-i {world.key('pub')} '{site.relay.uri}'"
    with site.stopped_relay():
        world.write("städte.map", data)
        sender = test_terminal.on_terminal(world, f"twofold send {common} files/all städte.map --connect-timeout never")
        sender.out.wait_for("] 0%: städte.map")
    assert test_terminal.screen(sender)[-2:] == [f"sent {short_hash(data)} städte.map", ""]
    data = content(3 * PART + 1)
    receiver = test_terminal.on_terminal(world, f"twofold receive {common} queue in -n 1")
    for number in range(3):
        site.publish_part("queue", "fw.img", data, number * PART)
    receiver.out.wait_for("] 99%")
    assert re.search(r"\[=+ +\] 99%, \d+\.\d [kM]B/s, \d+:\d\d left: fw.img", receiver.out.text())
    site.publish_part("queue", "fw.img", data, 3 * PART)
    assert test_terminal.screen(receiver) == ["in/fw.img", ""]


@depots.on_both_stores
def operator_sees_who_has_each_file(world, store):
    def rows(pattern="files/*"):
        out = fleet.run("cat", pattern, "--results", "ops/*/received").ends(lib.OK)[0]
        lines = (line.split("\t") for line in out.decode().splitlines())
        return [(vehicle, state, body) for vehicle, _, state, body in lines]

    def send(channel, data):
        world.write("fw.img", data)
        fleet.run("send", channel, "fw.img").succeeds()
        return f"{short_hash(data)} {channel.removeprefix('files/')}/fw.img"

    fleet = Fleet(world, store)
    cars = [Car(fleet, name) for name in ("car1", "car2")]
    receivers = [car.run("receive", "files/*", car.data + ".in", "--report", "ops/received") for car in cars]
    first = send("files/all", content(PART + 1))
    until(rows, lambda seen: seen == [("car1", "ok", first), ("car2", "ok", first)])
    receivers[1].kill()
    os.makedirs(world.path("car1.in/car1/fw.img"))
    second, own, absent = send("files/all", b"second"), send("files/car1", b"own"), send("files/car9", b"absent")
    until(rows, lambda seen: seen == [("car1", "ok", second), ("car2", "waiting", second), ("car1", "failed", own),
                                      ("car9", "waiting", absent)])
    receivers[0].kill()
    send("files/all", content(PART + 1))
    assert rows("files/all/fw.img") == [("car1", "waiting", first), ("car2", "ok", first)]
    meta = json.dumps({"name": "fw.img", "size": 2 * PART, "sha256": "a" * 64, "transfer": "t", "offset": 0})
    fleet.run("pub", "files/car1/fw.img", "--whole", "--meta", meta, stdin=bytes(PART)).succeeds()
    assert rows("files/car1/*") == [("car1", "incomplete", "a" * 12 + " car1/fw.img")]


def test_vehicle_keeps_parts_until_each_receiver_has_them(world):
    def stored():
        row, = releases.objects(car.run("channel ls", "files/*", "--json").succeeds())
        return row["head"] + 1 - row["first"]

    def receive(folder):
        assert car.run("receive", "files/*", folder, "-n", "1").succeeds() == f"{folder}/all/fw.img\n".encode()

    fleet, data = Fleet(world), content(9 * PART)
    car = Car(fleet, "car1")
    fleet.run("send", "files/all", world.write("fw.img", b"first")).succeeds()
    fleet.run("receive", "files/*", "at-depot", "-n", "1").succeeds()
    until(lambda: car.run("channel ls", "files/*", "--json").succeeds())
    car.run("sub", "files/all/fw.img", "--durable", "other", "-n", "1").succeeds()
    receive("in")
    assert stored() == 0
    fleet.run("send", "files/all", world.write("fw.img", data)).succeeds()
    receive("in")
    assert stored() == 9
    receive("second")
    assert stored() == 9 and files_in(world, "second") == {"all/fw.img": data}
    fleet.run("send", "files/all", world.write("fw.img", data[:PART + 1])).succeeds()
    receive("in")
    assert stored() == 2, "readers that are away hold only the latest version"
    receive("second")
    assert files_in(world, "second") == {"all/fw.img": data[:PART + 1]}
    assert "no write right" in car.run("receive", "files/*", "in", "--report", "typo").ends(lib.REFUSED)[1]
    assert "write right" in car.run("send", "files/all", world.write("other", "x")).ends(lib.REFUSED)[1]


def test_restored_depot_brings_back_no_version_that_the_vehicle_has_skipped(world):
    def send(name, data):
        fleet.run("send", "files/all", world.write(name, data)).succeeds()

    fleet = Fleet(world)
    car = Car(fleet, "car1")
    receiver = car.run("receive", "files/*", "in")
    send("fw.img", "first")
    receiver.out.wait_lines(1)
    car.relay.kill()
    send("fw.img", "second")
    fleet.depot.admin.command("backup", "backup").ends(lib.OK)
    send("fw.img", "third")
    car.start()
    until(lambda: files_in(world, "in/all") == {"fw.img": b"third"})
    until(lambda: [cursor["next"] for cursor in json.loads(
        fleet.run("channel info", "files/all/fw.img", "--json").succeeds())["cursors"]] == [4])
    fleet.depot.relay.kill()
    shutil.rmtree(world.path("depot/store"))
    fleet.depot.admin.command("restore", "backup").ends(lib.OK)
    fleet.depot.start()
    until(lambda: [cursor["next"] for cursor in json.loads(
        fleet.run("channel info", "files/all/fw.img", "--json").succeeds())["cursors"]] == [3])
    info = json.loads(car.run("channel info", "files/all/fw.img", "--json").succeeds())
    assert info["head"] == 2 and files_in(world, "in/all") == {"fw.img": b"third"}
    send("fw.img", "fourth")
    until(lambda: files_in(world, "in/all") == {"fw.img": b"fourth"})


def test_vehicle_leaves_and_rejoins_a_subset_without_a_stall(world):
    def send(channel, data):
        fleet.run("send", channel, world.write("fw.img", data)).succeeds()

    def set_groups(groups):
        fleet.depot.admin.command("peer", "set", "car1", "--groups", groups).ends(lib.OK)

    fleet = Fleet(world)
    fleet.depot.start('[channel "files/beta/*"]\nread = group:beta, group:ops\nwrite = group:ops\n'
                      'manage = group:ops\nlatest = yes\n')
    car = Car(fleet, "car1")
    receiver = car.run("receive", "files/*", "in")
    set_groups("cars,beta")
    send("files/beta", "first")
    receiver.out.wait_lines(1)
    set_groups("cars")
    send("files/beta", "second")
    send("files/all", "for all")
    receiver.out.wait_lines(2)
    assert files_in(world, "in") == {"beta/fw.img": b"first", "all/fw.img": b"for all"}
    set_groups("cars,beta")
    receiver.out.wait_lines(3)
    assert files_in(world, "in")["beta/fw.img"] == b"second" and "bridge_stalled" not in car.relay.err.text()


def test_file_that_exceeds_the_file_system_fails_and_stops_no_other(world):
    site = Site(world)
    site.send("queue", "large", content(3 * PART))
    site.publish_part("queue", "claimed", bytes(PART), size=10 ** 12)
    site.send("queue", "small", content(PART + 1))
    with machine.small_disk(world, 2 * PART):
        out, err = site.receive("queue", 2, folder="disk/in").ends(lib.NEGATIVE)
        assert out == b"disk/in/small\n" and "skipping claimed" in err and "large: failed: it is larger than" in err
        assert files_in(world, "disk/in") == {"small": content(PART + 1)}


def test_refused_channel_fails_only_its_file(world):
    relay = depots.Node(world, "relay", '[node]\naccept = any\n[channel "files/all/c"]\nwrite = none\n'
                                        '[channel "files/all/*"]\nread = any\nwrite = any\n').relay
    for name in "abcd":
        world.write(name, content(PART + 1))
    out, err = world.twofold("send", relay.uri, "files/all", *"abcd").ends(lib.REFUSED)
    assert [line.split()[2] for line in out.decode().splitlines()] == ["a", "b", "d"]
    assert err.startswith("twofold send: c: refused: ") and err.count("\n") == 1, err


def test_file_that_is_sent_to_a_channel_of_commands_does_not_run(world):
    fleet = Fleet(world)
    car, _ = fleet.working_car("car1")
    fleet.run("send", "cmd/car1", world.write("script", "true")).succeeds()
    fleet.send("cmd/car1", ": next")
    fleet.await_states("cmd/car1", "failed", "done")
    assert car.ran() == [": next"] and fleet.rows("cmd/car1")[0]["body"] == "script"


@depots.on_both_stores
def withdrawn_file_can_be_sent_again(world, store):
    fleet, data = Fleet(world, store), content(PART + 1)
    receiver = Car(fleet, "car1").run("receive", "files/*", "in", "--report", "ops/received")
    for count in 1, 2, 3:
        assert fleet.run("send", "files/all", world.write("fw.img", data)).succeeds().startswith(b"sent")
        receiver.out.wait_lines(count)
        assert Path(world.path("in/all/fw.img")).read_bytes() == data
        os.remove(world.path("in/all/fw.img"))
        fleet.run("channel delete", "files/all/fw.img").succeeds()
    until(lambda: fleet.run("cat", "ops/*/received").succeeds().count(b"ok ") == 3)


def test_files_pass_a_relay_of_the_last_release(world):
    old = depots.Node(world, "old", "[node]\naccept = any\n", program=releases.binary(world))
    for channel, pattern in ("files/all", "files/all/*"), ("queue", "queue"):
        for data in content(PART + 1), content(2 * PART):
            world.write("fw.img", data)
            for state in b"sent", b"unchanged":
                assert world.twofold("send", old.relay.uri, channel, "fw.img").succeeds().startswith(state)
            world.twofold("receive", old.relay.uri, pattern, "in", "-n", "1", "--report", "reports").succeeds()
            assert files_in(world, "in")["fw.img"] == data


releases.allow_build_time(globals())
lib.main(globals())
