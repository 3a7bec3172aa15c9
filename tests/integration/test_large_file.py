"""deploy/examples/large_file.py, judged by the files that arrive."""
# sanitizers only in: all
import filecmp
import hashlib
import json
import os
import random
import shutil
import subprocess
from pathlib import Path

import lab
import lib
import manual
import python_package

twofold = python_package.load()

EXAMPLE = manual.ROOT / "deploy/examples/large_file.py"
PART = 1_000_000
# The example, but it waits for a byte of input after each part, so that it cannot outrun the test.
PACED = f"""
import sys
sys.path.append({str(EXAMPLE.parent)!r})
import large_file
show = large_file.show_progress
large_file.show_progress = lambda part: (show(part), sys.stdin.read(1))
large_file.main()
"""
FLEET = """
[scenario]
patience 15m
[nodes]
relay depot config depot.conf
client car7 local groups cars config vehicle.conf uplinks wlan0,wwan0 exec sh hold car7
client office local groups ops exec sh hold office
"""


class Fleet:
    """The manual's depot and vehicle in the lab. A program takes a client's place by using its environment."""

    def __init__(self, world):
        self.world = world
        for name in "depot", "vehicle":
            world.write(f"{name}.conf", manual.example(name))
        world.write("hold", "env -0 > $1.new && mv $1.new $1.env && exec sleep infinity")
        self.lab = lab.start(world, FLEET, mode="forwarders")

    def env(self, client):
        path = Path(self.world.path(client + ".env"))
        lib.until(lambda: path.exists() or not self.lab.is_running())
        variables = path.read_text().split("\0")
        return dict(each.split("=", 1) for each in variables if each.startswith(("TWOFOLD_", "XDG_")))

    def now(self, event):
        subprocess.run([lab.LAB, "--now", event], env={**self.world.env, **self.env("office")}, check=True)

    def start(self, client, command, *arguments):
        return python_package.start(self.world, "-c", PACED, command, "local", "maps", *arguments,
                                    env=self.env(client), stdin=subprocess.PIPE)


def allow(program, parts):
    os.write(program.process.stdin.fileno(), b"." * parts)


def wait_for_parts(program, count):
    program.err.wait_for(f": {count * PART:,} of")


def check_fleet(world, step):
    """Sends 8 * step parts, with a fault after each step."""
    world.write("city.map", random.Random(1).randbytes(8 * step * PART))
    fleet = Fleet(world)
    send, receive = ("office", "send", "city.map"), ("car7", "receive", "maps", "--once")
    sender, receiver = fleet.start(*send), fleet.start(*receive)
    allow(sender, step - 1)
    allow(receiver, 6 * step - 1)
    for number, event in enumerate(["stream cut", "datagram cut", "both cut", "kill depot", "kill car7"], 1):
        wait_for_parts(receiver, number * step)
        fleet.now("heal")
        allow(sender, step)
        wait_for_parts(sender, number * step + 1)  # that part is now on its way to the vehicle
        fleet.now(event)
        if not event.startswith(("stream", "datagram")):
            fleet.now("heal")
    for program in sender, receiver:
        wait_for_parts(program, 6 * step)
        program.kill()
    assert os.listdir(world.path("maps")) == [".partial"]

    sender, receiver = fleet.start(*send), fleet.start(*receive)
    for program in sender, receiver:
        program.process.stdin.close()
    assert sender.ends(0)[1].count("city.map:") == 2 * step
    out, err = receiver.ends(0)
    assert out == b"maps/city.map\n"
    assert err.count("city.map:") == 2 * step + 1, err  # one part was written, but not confirmed
    assert filecmp.cmp(world.path("city.map"), world.path("maps/city.map"), shallow=False)
    assert not os.listdir(world.path("maps/.partial"))


def test_file_reaches_a_vehicle_through_cuts_and_kills(world):
    check_fleet(world, step=1)


@lib.long
def test_200_mb_reach_a_vehicle_through_cuts_and_kills(world):
    check_fleet(world, step=25)


def run(world, relay, command, *arguments, program=(EXAMPLE,)):
    return python_package.start(world, *program, command, "-i", world.key("pub"), relay.uri, "maps", *arguments,
                                stdin=subprocess.PIPE)


def publish_part(connection, name, content, start=0, **changes):
    meta = {"name": name, "size": len(content), "sha256": hashlib.sha256(content).hexdigest(), "transfer": str(name),
            "offset": start, **changes}
    connection.publish("maps", content[start:start + PART], meta=json.dumps(meta))


def test_earlier_version_and_empty_file_can_be_sent(world):
    relay = world.relay()
    receiver = run(world, relay, "receive", "maps")
    for number, content in enumerate([b"first", b"", b"first", b"first"], 1):
        run(world, relay, "send", world.write("städte 1.map", content)).ends(0)
        receiver.out.wait_lines(number)
        assert Path(world.path("maps/städte 1.map")).read_bytes() == content


def test_unsafe_names_and_foreign_messages_are_skipped(world):
    relay = world.relay()
    names = ["../out", "../../out", world.path("top/out"), "a/b", "..", ".partial", "", "a\0", "\x1b[2J", "ä" * 128, 7]
    with twofold.connect(relay.uri, identity=world.key("pub")) as connection:
        for name in names:
            publish_part(connection, name, b"x")
        publish_part(connection, "short", b"x", size=2)
        publish_part(connection, "negative", b"x", offset=-1, size=0)
        connection.publish("maps", "hello", meta="[" * 5000)
        connection.publish("maps", "hello")
        connection.publish("maps", "expired", expires=0.001)
    run(world, relay, "send", world.write("good", "x")).ends(0)
    _, err = run(world, relay, "receive", "top/maps", "--once").ends(0)
    assert err.count("skipped message") == len(names) + 4 and "\x1b" not in err, err
    assert {path.name for path in Path(world.path("top")).rglob("*")} == {"maps", ".partial", "good"}


def test_missing_and_damaged_parts_are_reported_and_the_old_file_stays(world):
    relay, content = world.relay(), bytes(2 * PART + 1)
    os.mkdir(world.path("maps"))
    old = Path(world.write("maps/middle", "old"))
    with twofold.connect(relay.uri, identity=world.key("pub")) as connection:
        for name, number in ("start", 2), ("middle", 0), ("middle", 2), ("end", 0):
            publish_part(connection, name, content, number * PART)
        publish_part(connection, "damaged", b"x", sha256="0" * 64)
        publish_part(connection, "good", b"x")
    _, err = run(world, relay, "receive", "maps", "--once").ends(0)
    for line in ("start: bytes 0 to 1,999,999 are missing", "middle: bytes 1,000,000 to 1,999,999 are missing",
                 "end: bytes from 1,000,000 on are still missing", "damaged: wrong hash"):
        assert line in err, err
    assert sorted(os.listdir(world.path("maps"))) == [".partial", "good", "middle"]
    assert old.read_text() == "old"
    run(world, relay, "send", world.write("middle", content)).ends(0)
    run(world, relay, "receive", "maps", "--once").ends(0)
    assert old.read_bytes() == content


def test_outdated_version_is_skipped_quietly(world):
    relay, name = world.relay(), "東京\u3000map\u00a01"
    with twofold.connect(relay.uri, identity=world.key("pub")) as connection:
        publish_part(connection, name, bytes(PART + 1), PART)
    run(world, relay, "send", world.write(name, "new")).ends(0)
    assert "missing" not in run(world, relay, "receive", "maps", "--once").ends(0)[1]
    assert Path(world.path("maps/" + name)).read_text() == "new"


def test_both_ends_report_a_file_whose_start_was_deleted(world):
    relay = world.relay()
    sender = run(world, relay, "send", world.write("city.map", bytes(PART + 1)), program=("-c", PACED))
    wait_for_parts(sender, 1)
    with twofold.connect(relay.uri, identity=world.key("pub")) as connection:
        connection.trim("maps", 2)
    allow(sender, 2)
    assert "already deleted the file's start" in sender.ends(0)[1]
    run(world, relay, "receive", "maps").err.wait_for("bytes 0 to 999,999 are missing; send the file again")


def test_file_is_announced_again_after_a_failure_that_follows_the_rename(world):
    relay = world.relay()
    run(world, relay, "send", world.write("city.map", bytes(PART + 1))).ends(0)
    without_stdout = f"import runpy, sys; sys.stdout.close(); runpy.run_path({str(EXAMPLE)!r}, run_name='__main__')"
    run(world, relay, "receive", "maps", program=("-c", without_stdout)).ends(1)
    assert os.path.exists(world.path("maps/city.map"))
    assert run(world, relay, "receive", "maps", "--once").ends(0)[0] == b"maps/city.map\n"


def test_folder_that_was_deleted_gets_its_file_again(world):
    relay = world.relay()
    python_package.put_command_on_path(world)
    run(world, relay, "send", world.write("city.map", "streets")).ends(0)
    for _ in range(2):
        assert run(world, relay, "receive", "maps", "--once").ends(0)[0] == b"maps/city.map\n"
        shutil.rmtree(world.path("maps"))


def test_sender_refuses_a_changing_or_unsuitable_file(world):
    relay = world.relay()
    sender = run(world, relay, "send", world.write("city.map", bytes(PART + 1)), program=("-c", PACED))
    wait_for_parts(sender, 1)
    world.write("city.map", "other")
    allow(sender, 1)
    assert "has changed" in sender.ends(1)[1]
    for path, cause in ("absent", "No such file"), (world.folder, "not a regular file"), (".map", "leading dot"):
        assert cause in run(world, relay, "send", path).ends(1)[1]


lib.main(globals())
