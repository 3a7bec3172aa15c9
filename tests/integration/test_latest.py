"""Channels of files on the relay: superseded versions are no loss, and downloads wait for room and for an uplink."""
# sanitizers only in: all
import json
import os
import re

import fleet_life
import group_site
import lib
import machine
import metered_site
import releases

PART = 1_000_000
FILES = '[channel "files/*"]\nread = group:cars, group:ops\nwrite = group:ops\nmanage = group:ops\nlatest = yes\n'
STATE = '[channel "cars/{peer}/state"]\nwrite = {peer}\nread = group:ops\nlatest = yes\n'
RULES = fleet_life.RULES + "pull = files/*\nstart = all\n"
COPIES = '[channel "files/*"]\nlatest = yes\npriority = low\n'
LOSS_EVENTS = "pull_missed", "bridge_lost"


def add_sections(fleet, text):
    for relay in fleet.relays:
        with open(relay.data + ".conf", "a", encoding="ascii") as file:
            file.write(text)
        relay.command("reload").ends(lib.OK)


def info(world, node, channel, key="alice"):
    """A channel that does not exist yet is empty."""
    program = world.twofold("channel", "info", node.uri, channel, "--json", "-i", world.key(key))
    return json.loads(program.out.wait_end()) if program.wait() == lib.OK else {"head": 0}


def send_version(fleet, channel, *parts):
    """As `twofold send` does, it trims the earlier versions after the last ack."""
    before = info(fleet.world, fleet.first, channel)["head"] + 1
    fleet.send(channel, *parts)
    fleet.operate("channel", "trim", fleet.first.uri, channel, "--before", str(before))


def send_parts(fleet, channel, count):
    fleet.operate("pub", fleet.first.uri, channel, "--count", str(count), "--size", str(PART))


def expect(car, channel, *words):
    sub = car.world.sub(car.uri, channel, "--from", "first", "--wait-for-channel", "-n", str(len(words)))
    assert sub.ends(lib.OK)[0].decode().split() == list(words)


def assert_no_loss(fleet, car):
    fleet.wait_row("car1", state="up", waiting=0, backlog=0, missed=0, lost=0)
    fleet.wait_metrics(missed_messages=0)
    bridge = car.status()["bridges"][0]
    assert bridge["push"]["lost"] == bridge["pull"]["lost"] == 0, bridge
    for node in *fleet.relays, car:
        assert node.metrics()["unread_deleted_total"] == 0
        log = node.relay.err.text()
        assert not any(f"event={event}" in log for event in LOSS_EVENTS), log


def check_superseded_and_withdrawn_versions_are_no_loss(fleet):
    add_sections(fleet, FILES)
    car = fleet.vehicle("car1", fleet.last, rules=RULES, more=fleet_life.SMALL + COPIES).start()
    for channel in "files/fw", "files/map":
        send_version(fleet, channel, "1a", "1b")
        fleet.wait_confirmed(channel)
    car.stop()
    for version in "234":
        send_version(fleet, "files/fw", version + "a", version + "b")
    send_version(fleet, "files/map", "2a")
    fleet.operate("channel", "delete", fleet.first.uri, "files/map")
    fleet.wait_row("car1", waiting=2, missed=0)

    expect(car.start(), "files/fw", "1a", "1b", "4a", "4b")
    send_version(fleet, "files/map", "3a")
    expect(car, "files/map", "1a", "1b", "3a")
    fleet.operate("channel", "delete", fleet.first.uri, "files/map")
    send_version(fleet, "files/map", "4a", "4b")
    expect(car, "files/map", "1a", "1b", "3a", "4a", "4b")
    assert_no_loss(fleet, car)
    expect(fleet.vehicle("car2", rules=RULES, more=fleet_life.SMALL + COPIES).start(), "files/fw", "4a", "4b")


def test_trimmed_copy_is_not_fetched_again_and_is_no_loss(world):
    fleet = fleet_life.Fleet(world)
    add_sections(fleet, FILES)
    car = fleet.vehicle("car1", rules=RULES, more=fleet_life.SMALL + COPIES).start()
    send_version(fleet, "files/fw", "1a", "1b", "1c")
    fleet.wait_confirmed("files/fw")
    world.sub(car.uri, "files/fw", "--durable", "slow", "--from", "first", "-n", "1").ends(lib.OK)
    machine.channel(world, car, "trim", "files/fw", "--before", "4").ends(lib.OK)
    assert_no_loss(fleet, car)
    car.stop().start()
    send_version(fleet, "files/fw", "2a")
    expect(car, "files/fw", "2a")
    assert_no_loss(fleet, car)


def test_each_end_judges_a_gap_by_its_own_file(world):
    fleet = fleet_life.Fleet(world)
    add_sections(fleet, FILES + FILES.replace("files/*", "files/log").replace("latest = yes\n", ""))
    car = fleet.vehicle("car1", rules=RULES, more=fleet_life.SMALL + '[channel "files/log"]\nlatest = yes\n').start()
    for channel in "files/fw", "files/log":
        send_version(fleet, channel, "1")
        fleet.wait_confirmed(channel)
    car.stop()
    for channel, superseded in ("files/fw", ["2"]), ("files/log", ["2a", "2b"]):
        send_version(fleet, channel, *superseded)
        send_version(fleet, channel, "3")
    car.start()
    for channel in "files/fw", "files/log":
        expect(car, channel, "1", "3")
    fleet.wait_row("car1", waiting=0, missed=2)
    assert car.status()["bridges"][0]["pull"]["lost"] == 1


def check_superseded_pushes_are_no_loss(fleet):
    def push_after_a_trim(channel):
        car.pub(channel, 1).succeeds()
        lib.until(lambda: car.status()["bridges"][0]["push"], lambda push: push["sent"] > 0 and push["backlog"] == 0)
        car.stop().configure(rules="push = none\n").start().pub(channel, 10).succeeds()
        machine.channel(fleet.world, car, "trim", channel, "--before", "11").ends(lib.OK)
        car.stop().configure(rules=fleet_life.RULES).start()
        lib.until(lambda: info(fleet.world, fleet.first, channel.replace("up/", "cars/car1/"))["head"] == 2)

    add_sections(fleet, STATE)
    car = fleet.vehicle("car1", more=fleet_life.SMALL + '[channel "up/pose"]\nlatest = yes\n').start()
    push_after_a_trim("up/pose")
    assert_no_loss(fleet, car)
    push_after_a_trim("up/state")  # only the depot has the key for this one
    fleet.wait_row("car1", backlog=0, lost=0)
    assert car.status()["bridges"][0]["push"]["lost"] == 9


@lib.long
def test_last_release_at_either_end_gets_the_newest_version(world):
    fleet = fleet_life.Fleet(world)
    add_sections(fleet, FILES)
    old = fleet.vehicle("old", rules=RULES)
    old.program = [releases.binary(world)]
    car = fleet.vehicle("car1", rules=RULES, more=fleet_life.SMALL + COPIES)

    def skip_a_version(vehicle, channel):
        send_version(fleet, channel, "1")
        vehicle.start()
        fleet.wait_confirmed(channel)
        vehicle.stop()
        for version in "23":
            send_version(fleet, channel, version)
        expect(vehicle.start(), channel, "1", "3")

    skip_a_version(old, "files/fw")
    fleet.wait_row("old", waiting=0, missed=0)
    old.stop()
    world.write(fleet.first.data + ".conf", fleet_life.SMALL + fleet_life.RIGHTS + FILES.replace("latest = yes\n", ""))
    fleet.first.program = old.program
    fleet.first.stop().start()
    skip_a_version(car, "files/map")
    assert car.status()["bridges"][0]["pull"]["lost"] == 0


def wait_for_room(fleet, car):
    """Returns the number of parts that the vehicle has stored."""
    reason = "waits for a reader, because unread messages of low priority take half of the room"
    bridge = car.wait(lambda status: reason in status["bridges"][0]["reason"])["bridges"][0]
    assert bridge["state"] == "running" and bridge["stalled"] == 0, bridge
    lib.until(car.text, lambda text: reason in text)
    row = lib.until(lambda: fleet.wait_row("car1", state="up", store="ok"), lambda row: reason in row["stall_reason"])
    assert row["waiting"] > 0, row
    return sum(info(fleet.world, car, channel, "pub")["head"] for channel in ("files/a", "files/b"))


def receive(car, channel, count):
    """As `twofold receive` does, it confirms what it has read, and trims it."""
    for done in range(4, count + 1, 4):
        car.world.sub(car.uri, channel, "--durable", "in", "--from", "first", "-n", "4").ends(lib.OK)
        machine.channel(car.world, car, "trim", channel, "--before", str(done + 1)).ends(lib.OK)


def download_beside_telemetry(world, store):
    fleet = fleet_life.Fleet(world)
    add_sections(fleet, FILES)
    car = fleet.vehicle("car1", rules=RULES, more=store + COPIES).start()
    send_parts(fleet, "files/a", 40)
    assert 14 <= wait_for_room(fleet, car) <= 18
    send_parts(fleet, "files/b", 8)
    car.pub("up/gps", 2000, "--size", "1000").succeeds()
    fleet.send("cmd/car1", "unlock")
    car.expect("unlock")
    assert wait_for_room(fleet, car) <= 18
    assert wait_for_room(fleet, car.stop().start()) <= 18
    return fleet, car


def test_download_waits_at_half_of_the_room_and_passes_with_a_reader(world):
    fleet, car = download_beside_telemetry(world, "[store]\nmax_size = 32MiB\n")
    receive(car, "files/a", 40)
    fleet.wait_row("car1", waiting=0, stall_reason="")
    assert_no_loss(fleet, car)


def test_many_files_at_once_pass_a_small_store(world):
    fleet = fleet_life.Fleet(world)
    add_sections(fleet, FILES)
    content = os.urandom(6 * PART)
    names = [f"file{number}" for number in range(12)]
    fleet.operate("send", fleet.first.uri, "files/all", *(world.write(name, content) for name in names))
    car = fleet.vehicle("car1", rules=RULES, more="[store]\nmax_size = 16MiB\n" + COPIES).start()
    local = "local:" + car.address.partition(":")[2]
    world.twofold("receive", "-i", world.key("sub"), local, "files/*", world.path("in"), "-n", "12").ends(lib.OK)
    for name in names:
        with open(world.path("in/all/" + name), "rb") as file:
            assert file.read() == content, name


def test_delivered_uploads_count_as_room(world):
    fleet = fleet_life.Fleet(world)
    add_sections(fleet, FILES)
    store = "[store]\nmax_size = 32MiB\nwhen_full = delete_sent\n"
    car = fleet.vehicle("car1", rules=RULES, more=store + COPIES).start()
    car.pub("up/video", 20, "--size", str(PART)).succeeds()
    lib.until(lambda: car.status()["bridges"][0]["push"]["sent"] == 20)
    send_parts(fleet, "files/a", 12)
    fleet.wait_confirmed("files/a")


@lib.long
def test_download_that_exceeds_a_small_disk_passes_with_a_reader(world):
    fleet = fleet_life.Fleet(world)
    add_sections(fleet, FILES)
    with machine.small_disk(world, "96m"):
        os.symlink(world.path("disk"), world.path("car1"))
        os.chmod(world.path("disk"), 0o700)
        car = fleet.vehicle("car1", rules=RULES, more=COPIES).start()
        send_parts(fleet, "files/a", 120)
        assert 10 <= wait_for_room(fleet, car) <= 50
        car.pub("up/gps", 6000, "--size", "1000").succeeds()
        receive(car, "files/a", 120)
        fleet.wait_row("car1", waiting=0, stall_reason="", store="ok")
        car.stop()


def test_row_names_the_files_that_wait_for_an_unmetered_uplink(world):
    with metered_site.open_site(world) as site:
        site.start()
        site.unplug("wlan0")
        lib.until(lambda: site.depot.admin.status()["peers"], lambda peers: any(p["traffic"]["metered"] for p in peers))
        site.operator("pub", "depot", "files/all/fw", "--count", "3").ends(lib.OK)
        site.on_car("pub", "ops/files", "log").ends(lib.OK)
        reason = "ops/files waits for an unmetered uplink"
        site.wait_row(waiting=3, held=3, backlog=1, stalled=False, stall_reason=reason)
        text = site.depot.command("status")
        assert "3 waiting (3 for an unmetered uplink)" in text and reason in text, text
        assert reason in site.car.command("status")
        assert all(bridge["state"] == "running" for bridge in site.car.admin.status()["bridges"])
        site.plug("wlan0")
        site.wait_row(waiting=0, held=0, backlog=0, stall_reason="")


@lib.long
@group_site.on_site()
def test_keeper_and_member_with_little_room_wait_and_lose_no_part(site):
    def start(name, config, size):
        member = group_site.Member(site, name)
        config = config if "keepers =" in config else config.replace("[mesh]\n", "[mesh]\nkeepers = keeper\n")
        member.config = re.sub(r"(?m)^read = {peer}$", r"\g<0>, keepers", config) + f"[store]\nmax_size = {size}\n"
        return member.start()

    def wait_for_reader(member, channel):
        lib.until(lambda: member.command("status"), lambda text: f"{channel} waits for a reader" in text)
        assert member.admin.status()["ready"]

    ann, bob = start("ann", site.member_file, "1GiB"), start("bob", site.member_file, "16MiB")
    keeper = start("keeper", site.keeper_file(), "32MiB")
    for member in ann, bob, keeper:
        lib.until(member.sees, lambda seen: len(seen) == 2)
    content = os.urandom(40 * PART)
    ann.client("send", "to/bob/files", site.world.write("big", content)).ends(lib.OK)
    wait_for_reader(bob, "private/ann/files")
    wait_for_reader(keeper, "kept/bob/private/ann/files")
    bob.client("receive", "private/*/files", site.world.path("in"), "-n", "1").ends(lib.OK)
    with open(site.world.path("in/ann/big"), "rb") as file:
        assert file.read() == content


test_last_release_at_either_end_gets_the_newest_version.hang = releases.BUILD_SECONDS + lib.HANG
fleet_life.on_both_stores(globals())

if __name__ == "__main__":
    lib.main(globals())
