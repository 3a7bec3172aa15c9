"""A mirror whose home changes its history: rollbacks, new images and cloned nodes."""
# sanitizers only in: all
import json
import shutil

import lib
import machine
from admin import Admin
from machine import channel, info, stop, until
from mirrors import GPS, cat, caught_up, home, mirror, restart, send, states

ARCHIVE = GPS + "~archive.1"
RETENTION = "max_age = 1d\n"


def dialling_home(world):
    """A home that dials is back at once after a restart."""
    depot = mirror(world)
    return home(world, f"uri = {depot.uri}"), depot


def replace(world, car, data):
    stop(car)
    return restart(world, car, data)


def copied_after_snapshot(world, last="c d", more=""):
    """The home has "a b" in its snapshot, and the mirror has more."""
    car = home(world)
    send(world, car, "a b")
    stop(car)
    shutil.copytree(world.path("car"), world.path("snapshot"))
    car = restart(world, car)
    depot = mirror(world, car.uri, more)
    send(world, car, last)
    caught_up(world, car, depot)
    return car, depot


def roll_back(world, car, depot, words="w x y z"):
    """Leaves the mirror stopped."""
    depot.kill()
    car = restart(world, car, "snapshot")
    send(world, car, words)
    return car


def check_starts_again(world, car, depot):
    depot = restart(world, depot)
    caught_up(world, car, depot)
    assert ARCHIVE in states(world, depot)
    assert cat(world, depot).succeeds() == cat(world, car).succeeds()


def trim(world, relay, before):
    channel(world, relay, "trim", GPS, "--before", str(before)).succeeds()


def timestamps(world, relay):
    return [json.loads(line)["timestamp"] for line in cat(world, relay, "--json").succeeds().splitlines()]


def test_rollback_is_noticed_after_the_copy_has_expired(world):
    clock = machine.control(world)
    car, depot = copied_after_snapshot(world, more=RETENTION)
    stop(car)
    stop(depot)
    depot = restart(world, depot)
    clock.passed_s += 2 * machine.DAY
    until(lambda: info(world, depot, GPS)["first"] == 5)
    assert info(world, depot, GPS)["cursor_count"] == 0
    check_starts_again(world, roll_back(world, car, depot), depot)


def test_rollback_with_equal_timestamps_is_noticed_after_a_trim(world):
    """With a clock that is behind, both histories repeat the timestamp of the snapshot, and only the ids differ."""
    clock = machine.control(world)
    car = home(world)
    clock.stepped_s = machine.DAY
    send(world, car, "a")
    clock.stepped_s = 0
    clock.passed_s += 5
    stop(car)
    shutil.copytree(world.path("car"), world.path("snapshot"))
    car = restart(world, car)
    send(world, car, "b")
    lost = timestamps(world, car)
    depot = mirror(world, car.uri)
    caught_up(world, car, depot)
    stop(car)
    stop(depot)
    depot = restart(world, depot)
    trim(world, depot, 100)
    car = roll_back(world, car, depot, "x y")
    assert timestamps(world, car)[:2] == lost
    check_starts_again(world, car, depot)


def test_rollback_is_noticed_when_the_copy_ends_in_a_gap(world):
    car, depot = copied_after_snapshot(world, "c " + "d" * 5000, "[limits]\nmax_message = 4KiB\n")
    check_starts_again(world, roll_back(world, car, depot), depot)


@lib.long
def test_rollback_is_noticed_when_both_sides_have_trimmed(world):
    car, depot = copied_after_snapshot(world)
    trim(world, depot, 5)
    car = roll_back(world, car, depot, "w x")
    trim(world, car, 5)
    restart(world, depot).err.wait_for("event=channel_archived")


@lib.long
def test_trimming_alone_archives_nothing(world):
    car, depot = copied_after_snapshot(world)
    trim(world, depot, 5)
    for number, at_home in enumerate(("", "trim", "gap")):
        depot.kill()
        if at_home == "gap":
            send(world, car, "lost")
        if at_home:
            trim(world, car, 100)
        depot = restart(world, depot)
        caught_up(world, car, depot)
        depot = restart(world, depot)
        send(world, car, f"new{number}")
        caught_up(world, car, depot)
        trim(world, depot, 100)
    assert set(states(world, depot)) == {GPS}


def durable(world, depot, count, name=GPS):
    return world.sub(depot.uri, name, "--durable", "billing", "--from", "first", "-n", str(count)).ends(lib.OK)


def test_durable_subscriber_is_told_what_is_unread_in_archives(world):
    car, depot = dialling_home(world)
    send(world, car, "1 2")
    assert durable(world, depot, 2)[0] == b"1\n2\n"
    for image, words in (None, "3 4"), ("second", "5"), ("third", "101"):
        car = replace(world, car, image) if image else car
        send(world, car, words)
        caught_up(world, car, depot)
    depot.kill()
    if not lib.QUICK:
        world.twofold("backup", "--data", "depot", "backup").ends(lib.OK)
        world.twofold("restore", "--data", "restored", "backup").ends(lib.OK)
    for data in ["depot"] if lib.QUICK else ["restored", "depot"]:
        depot = restart(world, depot, data)
        out, err = durable(world, depot, 1)
        assert out == b"101\n" and f"unread: seq 3 to 4 in {ARCHIVE}, seq 1 to 1 in {GPS}~archive.2)" in err, err
        depot.err.wait_for("billing has not read seq 3 to 4")
        assert durable(world, depot, 2, ARCHIVE)[0] == b"3\n4\n"
    car = replace(world, car, "fourth")
    send(world, car, "201")
    caught_up(world, car, depot)
    assert f"(unread: seq 1 to 1 in {GPS}~archive.2)" in durable(world, depot, 1)[1]


def check_conflict_is_shown(depot, local):
    local.wait_metric("peer_key_conflict{peer=car}", 1)
    depot.err.wait_match(r"level=warn event=key_conflict .*car")
    assert b"warning: two nodes use this key" in local.command("status").succeeds()
    assert local.status()["key_conflicts"] == 1


def take_turns(world, car, depot, shared):
    """Two stores take turns behind one key. `shared`: the messages that both hold."""
    local = Admin(world, "depot")
    sub = world.sub(depot.uri, GPS, "--durable", "d", "--from", "first")
    for turn in range(4):
        assert turn != 2 or "peer_key_conflict{peer=car}" not in local.metrics()
        car = replace(world, car, ("car", "clone")[turn % 2]) if turn else car
        send(world, car, f"turn{turn}")
        sub.out.wait_for(f"turn{turn}")
    check_conflict_is_shown(depot, local)
    before, conflicts = states(world, depot), depot.err.text().count("event=key_conflict")
    car = replace(world, car, "car")
    depot.err.wait_for("event=key_conflict", conflicts + 1)
    assert states(world, depot) == before, "a turn without news made an archive"
    send(world, car, "last")
    sub.out.wait_for("last")
    assert sub.out.text().split() == [*shared, "turn0", *shared, "turn1", "turn2", "turn3", "last"]
    assert "mirror_gap" not in depot.err.text()


def test_nodes_that_take_turns_with_one_key_are_fetched_once(world):
    take_turns(world, *dialling_home(world), [])


@lib.long
def test_copies_of_one_store_that_take_turns_are_fetched_once(world):
    car, depot = dialling_home(world)
    send(world, car, "a")
    stop(car)
    shutil.copytree(world.path("car"), world.path("clone"))
    take_turns(world, restart(world, car), depot, ["a"])


def test_second_node_with_one_key_is_reported(world):
    clock = machine.control(world)
    depot, local = dialling_home(world)[1], Admin(world, "depot")
    local.wait_peer("car", "up")
    clone = world.relay("-c", world.path("car.conf"), data="clone")
    check_conflict_is_shown(depot, local)
    clone.kill()
    clock.passed_s += 2 * machine.HOUR
    until(lambda: local.status()["key_conflicts"] == 0)


lib.main(globals())
