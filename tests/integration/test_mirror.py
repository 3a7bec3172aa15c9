"""N8, N9: a mirror follows its home."""
# sanitizers only in: all
import shutil
import signal
import socket
import time

import lib
import manual
import machine
from machine import channel, info, stop, until
from mirrors import (GPS, cat, caught_up, check_same, configure, home, mirror, mirroring, peer, restart, send, start,
                     states)

ARCHIVE = GPS + "~archive.1"


def test_n8_home_dials_and_a_mirror_is_mirrored(world):
    depot = mirror(world, more=peer(world, "office"))
    office = start(world, "office", mirroring(world, "depot", depot.uri))
    early = world.sub(office.uri, GPS, "--verify", "--durable", "d", "--from", "first", "-n", "2")
    until(lambda: GPS in states(world, depot))
    car = home(world, f"uri = {depot.uri}")
    send(world, car, "a b", "--meta", "m")
    send(world, car, "private", name="bus/1")
    send(world, car, "stale", "--expires", "1ms", name="car/later")
    assert early.succeeds() == b"a\nb\n"
    for name in (GPS, "car/later"):
        check_same(world, car, office, name)
    assert set(states(world, office)) == {GPS, "car/later"}


def test_n9_catches_up_through_kill_of_either_side(world):
    count = 1000000 if lib.LONG else 12000 if lib.QUICK else 60000
    car = home(world)
    world.pub(car.uri, GPS, "--count", str(count)).ends(lib.OK)
    link = world.forwarder(car, "--tcp-delay", "40", "--udp-delay", "40")
    depot = mirror(world, car.uri_via(link))
    sub = world.sub(depot.uri, "car/*", "--from", "first", "--verify", "-n", str(count))
    sub.out.wait_lines(1)
    depot = restart(world, depot)
    until(lambda: info(world, depot, GPS)["head"] > count // 10)
    car = restart(world, car)
    check_same(world, car, depot)
    expected = cat(world, car).succeeds()
    car.kill()
    assert sub.succeeds() == expected == cat(world, restart(world, depot)).succeeds()


@lib.timed
def test_n9_u6_resumes_promptly_after_a_long_outage(world):
    car = home(world)
    send(world, car, "a")
    car.kill()
    with socket.create_server(("127.0.0.1", car.port)) as broken:
        depot = mirror(world, car.uri)
        sub = world.sub(depot.uri, GPS, "--from", "first", "-n", "1")
        for _ in range(10 if lib.TIMING else 3):  # ten dials exhaust the backoff
            began = time.monotonic()
            broken.accept()[0].close()
            lib.check_time(time.monotonic() - began < 4, "over 4 s between two dials")
    restart(world, car).err.wait_for("event=session_started")
    began = time.monotonic()
    assert sub.succeeds() == b"a\n"
    lib.check_time(time.monotonic() - began < 1, "over 1 s from the new session to the message")


def test_n8_one_copy_crosses_the_link(world):
    car = home(world)
    link = world.forwarder(car)
    depot = mirror(world, car.uri_via(link))
    subs = [world.sub(depot.uri, GPS, "--from", "first", "-n", "500") for _ in range(12)]
    lines = lib.numbered_lines(500, 1000)
    world.pub(car.uri, GPS, stdin=b"\n".join(lines)).succeeds()
    for sub in subs:
        lib.same_lines(sub.succeeds(), lines, "a subscriber")
    until(lambda: info(world, car, GPS)["subscriptions"] == 1)
    assert 0 < link.stats()["stream_down_bytes"] < 2 * 500 * 1000


def test_n9_trimmed_range_is_a_gap_and_ids_may_repeat(world):
    car = home(world)
    send(world, car, "gone a", "--id-from", "line")
    channel(world, car, "trim", GPS, "--before", "2").succeeds()
    depot = mirror(world, car.uri)
    check_same(world, car, depot)
    depot.kill()
    channel(world, car, "forget-keys", GPS).succeeds()
    send(world, car, "lost lost")
    send(world, car, "gone a", "--id-from", "line")
    channel(world, car, "trim", GPS, "--before", "5").succeeds()
    depot = restart(world, depot)
    depot.err.wait_for("trimmed at the home: seq 3 to 4")
    caught_up(world, car, depot)
    world.twofold("backup", "--data", "depot", "backup").ends(lib.OK)
    world.twofold("restore", "--data", "restored", "backup").ends(lib.OK)
    for data in ("depot", "restored"):
        depot = restart(world, depot, data)
        out, err = cat(world, depot).ends(lib.NEGATIVE)
        assert out == b"a\ngone\na\n" and "trimmed: seq 3 to 4" in err
        assert "seq 3 to 4" in world.sub(depot.uri, GPS, "--from", "first", "-n", "3").ends(lib.OK)[1]
        assert states(world, depot) == states(world, car)
        stop(depot)
        world.twofold("store", "check", "--data", data).ends(lib.OK)


def check_new_history(world, data):
    car = home(world)
    send(world, car, "a")
    stop(car)
    shutil.copytree(world.path("car"), world.path("snapshot"))
    world.twofold("backup", "--data", "car", "backup").ends(lib.OK)
    world.twofold("restore", "--data", "restored", "backup").ends(lib.OK)
    car = restart(world, car)
    depot = mirror(world, car.uri)
    send(world, car, "old")
    world.sub(depot.uri, GPS, "--durable", "d", "--from", "first", "-n", "2").succeeds()
    sub = world.sub(depot.uri, GPS, "--from", "first")
    sub.out.wait_for("old")
    depot.signal(signal.SIGSTOP)
    car = restart(world, car, data)
    send(world, car, "x y z")
    depot.signal(signal.SIGCONT)
    depot.err.wait_for("event=channel_archived")
    new = cat(world, car).succeeds()
    sub.out.wait_for("z")
    sub.err.wait_for("epoch")
    assert sub.out.data == b"a\nold\n" + new
    depot = restart(world, depot)
    check_same(world, car, depot)
    assert cat(world, depot, name=ARCHIVE).succeeds() == b"a\nold\n" and info(world, depot, ARCHIVE)["closed"]
    out, err = world.sub(depot.uri, GPS, "--durable", "d", "-n", str(new.count(b"\n"))).ends(lib.OK)
    assert out == new and "epoch" in err


def test_n9_home_is_wiped(world):
    check_new_history(world, "empty")


def test_n9_home_is_restored(world):
    check_new_history(world, "restored")


def test_n9_home_is_rolled_back_within_its_epoch(world):
    check_new_history(world, "snapshot")


def test_n9_channel_is_deleted_on_either_side(world):
    car = home(world)
    depot = mirror(world, car.uri)
    for relay, word in ((car, "old"), (depot, "new")):
        send(world, car, word)
        check_same(world, car, depot)
        channel(world, relay, "delete", GPS).succeeds()
    check_same(world, car, depot)
    assert cat(world, depot, name=ARCHIVE).succeeds() == b"old\n"


def test_n9_local_channel_gains_and_loses_a_home(world):
    car = home(world)
    text = peer(world, "car", f"uri = {car.uri}") + peer(world, "sub") + f'[channel "{GPS}"]\nread = sub\nwrite = any\n'
    others = '[channel "*"]\nread = any\n'
    depot = start(world, "depot", text + others)
    send(world, depot, "local")
    send(world, car, "remote")
    sub = world.sub(depot.uri, GPS, "--from", "first")
    sub.out.wait_for("local")
    configure(world, "depot", text + "home = car\n" + others)
    depot.signal(signal.SIGHUP)
    sub.out.wait_for("remote")
    assert cat(world, depot, name=ARCHIVE).succeeds() == b"local\n"
    assert "forbidden" in channel(world, depot, "info", ARCHIVE).ends(lib.REFUSED)[1]
    configure(world, "depot", text + others)
    depot.signal(signal.SIGHUP)
    depot.err.wait_for("event=reloaded", 2)
    send(world, depot, "own")
    sub.out.wait_for("own")
    assert cat(world, car).succeeds() == cat(world, depot, name=GPS + "~archive.2").succeeds() == b"remote\n"


def test_n8_retention_is_the_mirrors_own(world):
    clock = machine.control(world)
    car = home(world)
    send(world, car, "a")
    clock.passed_s += 5 * machine.DAY
    send(world, car, "b")
    depot = mirror(world, car.uri, "max_age = 1d\n")
    check_same(world, car, depot)
    clock.passed_s += machine.HOUR
    check_same(world, car, depot)
    clock.passed_s += machine.DAY
    until(lambda: info(world, depot, GPS)["first"] == 3)
    assert cat(world, car).succeeds() == b"a\nb\n"


def test_n8_client_with_the_homes_key_is_not_the_home(world):
    car = home(world)
    stop(car)
    depot = mirror(world, car.uri)
    sub = world.sub(depot.uri, "car/*", "-v", "-n", "1", key="car")
    sub.err.wait_for("watching")
    pub = world.pub(depot.uri, GPS, "hello")
    pub.err.wait_for("the home of this channel is unreachable")
    car = restart(world, car)
    pub.succeeds()
    assert sub.ends(lib.OK)[0] == cat(world, car).succeeds() == b"hello\n"


def test_n9_message_above_the_mirrors_limit_is_a_gap(world):
    car = home(world)
    depot = mirror(world, car.uri, "[limits]\nmax_message = 4KiB\n")
    send(world, car, f"a {'x' * 5000} b")
    out, err = world.sub(depot.uri, GPS, "--from", "first", "-n", "2").ends(lib.OK)
    assert out == b"a\nb\n" and "max_message: seq 2 to 2" in err
    assert b"too_large" in channel(world, depot, "gaps", GPS).out.wait_end()


def test_manual_example(world):
    texts = manual.block("CAR_ID"), manual.block("DEPOT_ID")
    depot = start(world, "depot", texts[0].replace("CAR_ID", world.id("car")))
    car = start(world, "car", texts[1].replace("DEPOT_ID", depot.node).replace("DEPOT_URI", depot.uri))
    send(world, depot, "hello", name="car7/a")
    check_same(world, car, depot, "car7/a")


def test_n8_home_must_name_one_peer(world):
    for value, words in (("truck", 'no [peer "truck"]'), ("any", "one [peer]"), ("car, car", "one [peer]")):
        path = world.write("bad.conf", peer(world, "car") + f'[channel "a"]\nhome = {value}\n')
        err = world.twofold("relay", "-c", path, "--listen", "127.0.0.1:0").ends(lib.BAD_CONFIG)[1]
        assert "bad.conf:4" in err and words in err, err


lib.main(globals())
