"""max_size, keep_for and `channel rewind`: one table of cases on a disk, and on PostgreSQL with two relays. Where a
case loses one of two relays, the only relay of a disk starts again."""
# sanitizers only in: all
# takes long
import datetime
import json
import re
import shlex
import signal
import subprocess
import time

from example_fleet import MB
from limited_depot import LOGIN, MIB, Backend, Depot, lines
from mqtt import bridged, clients, wire

import admin
import lib
import machine
import manual
import postgres
import python_package
import releases

PICTURE = 50_000
PICTURES = 500  # half as much again as 16 MiB
KEYS = "max_size = 16MiB\nkeep_for = backend\n"
DISK, POSTGRES = "disk", "postgres"


def case(*quick, stores=(DISK, POSTGRES)):
    """Makes a test for each store from check(world, server). Those that are not named are long."""
    def add(check):
        tests = {DISK: lambda world: check(world, None),
                 POSTGRES: postgres.with_servers(lambda world, start: check(world, start("fsync = off")))}
        for store in stores:
            test = tests[store] if store in quick else lib.long(tests[store])
            globals()[f"test_{check.__name__}_on_{store}"] = test
        return check
    return add


def fleet_of(world, server, *keys, **options):
    depot = Depot(world, server, *keys)
    return depot, Backend(depot, **options), depot.vehicle("car1")


# -- max_size --

def check_full_depot(depot, backend, car, reader):
    depot.send(car, PICTURES, PICTURE)
    # The refusals begin while the last messages are still being committed, which the status does not count yet.
    store = lib.until(lambda: depot.wait_full(reader)["store"], lambda store: store["free_bytes"] < 3 * MIB)
    assert store["max_size"] == 16 * MIB, store
    assert 12 * MIB < depot.info()["bytes"] <= 16 * MIB
    depot.check_alarms_pass(car)
    depot.lose_home()
    backend.start().check()


@case(DISK, POSTGRES)
def senders_wait_for_an_absent_backend_whose_relay_is_killed(world, server):
    check_full_depot(*fleet_of(world, server), 'session "backend"')


@case()
def senders_wait_for_a_shared_subscription_whose_relay_is_killed(world, server):
    check_full_depot(*fleet_of(world, server, topic="$share/g/cars/#"), "$share/g")


@case()
def backlog_outlasts_a_frozen_and_then_dead_relay(world, server):
    depot, backend, car = fleet_of(world, server)
    depot.limit_count(100)
    depot.depot.relay.signal(signal.SIGSTOP)
    depot.send(car, 3000)
    time.sleep(20)  # beyond its lease
    depot.depot.relay.signal(signal.SIGCONT)
    backend.start().check().stop()
    depot.lose_home()
    depot.send(car, 3000)
    time.sleep(75 if server else 0)  # beyond the time for which a trim waits for another relay
    depot.apply_retention()
    backend.start().check()


@case()
def backend_that_roams_among_crashing_relays_gets_everything(world, server):
    depot, backend, car = fleet_of(world, server)
    if server:
        depot.add_relay("third")
    depot.limit_count(100)
    for turn in range(40):
        node = depot.relays[turn % len(depot.relays)]
        backend.start(node)
        depot.send(car, 2500)
        if turn % 8 == 7:
            node.relay.kill()
            node.start()
        backend.stop()
    backend.start().check()


@case(POSTGRES, stores=[POSTGRES])
def relay_without_a_listener_leaves_the_sessions_channels_alone(world, server):
    depot, backend, car = fleet_of(world, server)
    depot.limit_count(100)
    third = depot.add_relay("third", lambda text: re.sub(r"\[mqtt\]\n(.+\n)+", "", text))
    depot.send(car, 1000)
    depot.wait_stored()
    depot.apply_retention(third)
    backend.start().check()


@case(POSTGRES)
def session_of_the_last_release_is_waited_for(world, server):
    depot = Depot(world, server)
    car = depot.vehicle("car1")
    depot.run_last_release(depot.depot.stop())
    backend = Backend(depot)
    depot.send(car, PICTURES, PICTURE)
    if server:
        depot.wait_full('"backend" at another relay')
    depot.depot.stop().start()
    backend.start().check()


@case(POSTGRES)
def unread_messages_outlast_the_limits_without_max_size(world, server):
    depot, backend, car = fleet_of(world, server, "")
    depot.limit_count(100)
    depot.send(car, 1500)
    depot.wait_stored()
    depot.apply_retention()
    backend.start().check()
    lib.until(lambda: depot.apply_retention() or depot.info()["first"] > 1000)


@case(DISK, POSTGRES)
def full_depot_keeps_the_messages_of_a_lost_session_until_it_is_rewound(world, server):
    depot, backend, car = fleet_of(world, server, KEYS)
    depot.send(car, PICTURES, PICTURE)
    depot.wait_full('session "backend"')
    depot.depot.raw("backend", **LOGIN).disconnect()
    depot.wait_full("no reader has passed its messages")
    backend = Backend(depot)
    for node in depot.relays:
        node.stop().start()
    for node in depot.relays:
        depot.wait_text("no reader has passed its messages", node)
    depot.edit("max_size = 16MiB", "max_size = 18MiB")  # a few later readings reach the new session
    lib.until(backend.start().numbers)
    depot.wait_text("no reader has passed its messages")
    lib.until(lambda: not depot.far.admin.status("?limit=0")["ready"] or not depot.depot.admin.status()["ready"])
    depot.rewind("fleet/data", "backend").succeeds()
    backend.check()


@case()
def backend_that_keeps_up_causes_no_refusal(world, server):
    depot, backend, car = fleet_of(world, server, "max_size = 32MiB\n")
    backend.start()
    for _ in range(100):
        depot.send(car, 3000)
        backend.check()
    assert depot.info()["bytes"] <= 32 * MIB and not depot.far.relay.events("store_not_writable")


@case(POSTGRES)
def retention_waits_for_an_absent_cursor_and_session(world, server):
    depot, backend, car = fleet_of(world, server, KEYS)
    depot.limit_count(100)
    depot.send(car, 1)
    depot.read("fleet/data", "billing", 1)
    depot.send(car, 2000)
    depot.wait_stored()
    depot.apply_retention()
    backend.start().check()
    depot.apply_retention()
    assert depot.read("fleet/data", "billing", 2000) == list(range(1, 2001))
    lib.until(lambda: depot.apply_retention(depot.depot) or depot.info()["first"] > 1800)


@case()
def limit_holds_while_a_fast_backend_catches_up(world, server):
    depot, backend, car = fleet_of(world, server, KEYS)
    depot.send(car, 6 * PICTURES, PICTURE)
    depot.wait_full('session "backend"')
    backend.start()
    info = lib.until(depot.info, lambda info: info["bytes"] > 48 * MIB or info["head"] == 6 * PICTURES)
    assert info["bytes"] <= 48 * MIB, info
    backend.check()


@case()
def channels_that_come_in_turn_stay_near_the_limit(world, server):
    depot = Depot(world, server, "max_size = 256MiB\nkeep_for = billing\n", kind="")
    depot.edit('[channel "cars/{peer}/*"]\n', '[channel "cars/{peer}/*"]\nmax_channels = 32\n')
    car = depot.vehicle("car1")
    world.pub(car.uri, "up/first", "0").succeeds()
    depot.read("cars/*", "billing", 1)
    counts = [1200] * 4 + [150] * 20
    for number, count in enumerate(counts):
        world.pub(car.uri, f"up/video{number}", stdin=lines(count, PICTURE)).ends(lib.OK)
    depot.wait_full("waits for")
    world.pub(car.uri, "up/alarm", "0").succeeds()
    depot.operate("sub", depot.far.uri, "cars/car1/alarm", "--from", "first", "--wait-for-channel", "-n", "1")
    assert sum(row["bytes"] for row in depot.far.admin.status()["channels"]) < 1.1 * 256 * MIB
    read = depot.read("cars/*", "billing", sum(counts) + 1)
    assert sorted(read) == sorted([0, *(number for count in counts for number in range(count))])


@case(POSTGRES)
def keys_of_deleted_messages_count(world, server):
    def free():
        return depot.far.admin.status("?limit=0")["store"]["free_bytes"]

    depot = Depot(world, server, kind="")
    world.pub(depot.depot.uri, "all", key="alice", stdin=lines(5000, 1)).ends(lib.OK)
    depot.depot.stop()  # a disk store's estimate changes once its index has the keys
    depot.depot.start()
    depot.operate("channel", "trim", depot.depot.uri, "all", "--before", "5001")
    assert depot.info("all")["keys"] == 5000
    assert server is None or depot.info("all")["key_bytes"] == 5000 * 320
    lib.until(lambda: free() == 16 * MIB - depot.info("all")["key_bytes"])
    depot.operate("channel", "forget-keys", depot.depot.uri, "all")
    lib.until(free, lambda left: left > 16 * MIB - 1000)


@case(stores=[POSTGRES])
def direct_sends_wait_when_their_keys_fill_the_limit(world, server):
    depot = Depot(world, server, "max_size = 32MiB\n", kind="")
    depot.edit('[channel "all"]\n', '[channel "all"]\nkeep_unread = yes\n')
    sub = depot.subscriber("all", "billing", "--wait-for-channel")
    world.pub(depot.far.uri, "all", key="alice", stdin=lines(200_000, 1))
    depot.wait_full("all has too many deduplication keys")
    assert int(server.sql("SELECT pg_total_relation_size('twofold.key')")) < 1.5 * 32 * MIB
    depot.edit("max_size = 32MiB", "max_size = 128MiB")
    sub.out.wait_lines(200_000)


@case(POSTGRES)
def full_depot_outlasts_a_restart_of_its_store(world, server):
    depot, backend, car = fleet_of(world, server, KEYS)
    depot.limit_count(10)
    depot.send(car, PICTURES, PICTURE)
    depot.wait_full('session "backend"')
    store = server or depot.depot
    store.stop()
    store.start()
    depot.check_alarms_pass(car)
    outages = [line for line in depot.far.relay.err.text().splitlines() if "state=unavailable" in line]
    assert not [line for line in outages if "waits for" in line], outages
    backend.start().check()


@case(POSTGRES, stores=[POSTGRES])
def backlog_outlasts_a_copy_from_a_disk(world, server):
    depot, backend, car = fleet_of(world, None, "")
    depot.limit_count(10)
    depot.send(car, PICTURES, PICTURE)
    depot.wait_stored()
    node = depot.depot.stop()
    copy = world.twofold("store", "copy", "-c", node.save(), "--data", node.data, server.url)
    copy.ends(lib.OK)
    node.text, node.options = node.text.replace("\n[store]\n", "\n[store]\n" + KEYS), ("--store", server.url)
    other = depot.add_relay("other")  # it runs before the relay that has the session
    depot.apply_retention(other)
    node.start()
    depot.send(car, 10, PICTURE)
    depot.wait_full('session "backend"')
    depot.check_alarms_pass(car)
    backend.start(other).check()


@case()
def senders_wait_for_a_bridge_to_a_broker(world, server):
    broker, depot = clients.Mosquitto(world), Depot(world, server)
    cloud, car = broker.raw().subscribe("cars/#", qos=1), depot.vehicle("car1")
    depot.edit("\n[listen]", "\n" + bridged.section(broker, "push = cars/+/gps") + "[listen]")
    depot.send(car, 1)
    cloud.receive()
    broker.program.signal(signal.SIGSTOP)
    depot.send(car, PICTURES, PICTURE)
    depot.wait_full("cloud")
    broker.program.signal(signal.SIGCONT)
    assert [int(cloud.receive().payload) for _ in range(PICTURES)] == list(range(1, PICTURES + 1))


def check_three_times_the_limit(world, server, vehicles, limit, size):
    depot = Depot(world, server, f"max_size = {limit}\nkeep_for = backend\n")
    backend, cars = Backend(depot), [depot.vehicle(f"car{number}") for number in range(vehicles)]
    for car in cars:
        depot.send(car, 3 * limit // vehicles // size + 1, size)
    depot.wait_full('session "backend"')
    depot.check_alarms_pass(*cars)
    assert depot.info()["bytes"] <= limit
    backend.start().check()


@case(DISK, POSTGRES)
def three_vehicles_send_three_times_the_limit(world, server):
    check_three_times_the_limit(world, server, 3, 16 * MIB, PICTURE)


@case()
def hundred_vehicles_send_three_times_the_limit(world, server):
    check_three_times_the_limit(world, server, 100, 32 * MIB, 160)


# -- keep_for --

@case(DISK, POSTGRES)
def forgotten_sessions_give_way_to_the_listed_backend(world, server):
    depot, backend, car = fleet_of(world, server, KEYS)
    for node in depot.relays:
        Backend(depot, "test-" + node.data, node=node)
    door = Backend(depot, "door", "cars/car1/door")
    depot.send(car, 1, topic="door")
    depot.send(car, PICTURES, PICTURE)
    depot.wait_full('session "backend"')
    depot.row('"test-depot"', unprotected=True)
    depot.row('session "backend"', depot.far, unprotected=False)
    depot.wait_text("unprotected, because keep_for does not list it")
    backend.start().check()
    door.start().check({"cars/car1/door": 1})


@case(DISK, POSTGRES)
def unlisted_session_holds_while_it_confirms(world, server):
    depot, backend, car = fleet_of(world, server, KEYS)
    backend.start()
    ledger = depot.depot.raw("ledger", clean=False, **LOGIN).subscribe("cars/#", qos=1)
    depot.send(car, 1)
    ledger.receive()
    depot.send(car, PICTURES, PICTURE)
    depot.wait_full('session "ledger"')
    assert [int(ledger.receive().payload) for _ in range(PICTURES)] == list(range(1, PICTURES + 1))
    backend.check()


@case(DISK, POSTGRES)
def unlisted_subscriber_holds_while_it_confirms(world, server):
    depot, backend, car = fleet_of(world, server, KEYS)
    backend.start()
    ledger = python_package.start(world, "-c", SLOW_READER, depot.depot.uri, world.key("alice"), str(PICTURES),
                                  stdin=subprocess.PIPE)
    depot.send(car, 1)
    ledger.out.wait_for("0")
    depot.send(car, PICTURES, PICTURE)
    depot.wait_full('cursor "ledger"')
    ledger.process.stdin.close()
    assert ledger.ends(lib.OK)[0].split() == [b"%d" % number for number in range(PICTURES + 1)]
    backend.check()


# Confirms five messages a second until its input ends.
SLOW_READER = """
import itertools, select, sys, twofold
with twofold.connect(sys.argv[1], identity=sys.argv[2]) as relay:
    for message in itertools.islice(relay.subscribe("fleet/data", durable="ledger"), int(sys.argv[3]) + 1):
        print(int(message.text), flush=True)
        select.select([sys.stdin], [], [], 0.2)
"""


@case(DISK)
def mistyped_name_makes_every_reader_hold(world, server):
    depot, backend, car = fleet_of(world, server, KEYS.replace("backend", "backend, archiv"))
    archive = Backend(depot, "archive")
    backend.start()
    depot.send(car, PICTURES, PICTURE)
    depot.wait_full('session "archive"')
    depot.wait_text("names that read nothing: archiv\n", depot.far)
    depot.far.admin.wait_metric("keep_for_unmatched", 1)
    depot.edit("archiv\n", "archive\n")
    depot.far.admin.wait_metric("keep_for_unmatched", 0)
    depot.wait_full('session "archive"')
    archive.start().check()
    backend.check()


@case(DISK, POSTGRES)
def listed_pattern_holds_new_channels_and_a_forgotten_one_does_not(world, server):
    depot = Depot(world, server, KEYS.replace("backend", "billing"), kind="")
    car = depot.vehicle("car1")
    world.pub(car.uri, "up/first", "0").succeeds()
    for name in "billing", "test":
        depot.read("cars/*", name, 1)
    world.pub(car.uri, "up/video", stdin=lines(PICTURES, PICTURE)).ends(lib.OK)
    depot.wait_full('cars/car1/video waits for a durable pattern subscription to "cars/*"')
    depot.wait_text("store_full: the receiving relay's store is full")
    assert depot.read("cars/*", "billing", PICTURES) == list(range(PICTURES))
    assert sum(node.admin.status()["unread"]["deleted"] for node in depot.relays) > 0


@case(DISK)
def forgotten_cursor_does_not_fill_a_card(world, server):
    depot = Depot(world, server, "", kind="")
    with machine.small_disk(world, 24 * MB):
        car = depot.vehicle("car1", folder="disk/")
        car.edit("[store]\n", "[store]\nkeep_for = flet\n")
        world.pub(car.uri, "up/video", "0").succeeds()
        world.sub(car.uri, "up/video", "--durable", "dbg", "--from", "first", "-n", "1").succeeds()
        camera = world.pub(car.uri, "up/video", stdin=lines(1000, PICTURE, 1))
        car.relay.err.wait_match("event=nothing_to_delete .*dbg")
        car.edit("flet", "fleet")
        camera.ends(lib.OK)
        assert depot.read("cars/*", "billing", 1001) == list(range(1001))


@case(POSTGRES, stores=[POSTGRES])
def commands_say_that_a_session_is_elsewhere(world, server):
    depot = Depot(world, server)
    car = depot.vehicle("car1")
    depot.send(car, 1)
    for node in depot.relays:
        node.admin.wait_metric("channels_without_reader", 1)
    Backend(depot)
    depot.far.admin.wait_metric("channels_without_reader", 0)
    depot.send(car, 10)
    row = depot.row('the MQTT session "backend" of user "backend" at another relay', depot.far, messages=10)
    forget = world.twofold("channel", "forget-session", "--data", "other", row["release"].split()[-1])
    for command in forget, depot.rewind("fleet/*", "backend", node=depot.far):
        assert "is at another relay" in command.ends(lib.REFUSED)[1]
    assert b'session "backend" of user "backend"; unread messages: 10' in depot.release(depot.row("offline")).succeeds()


# -- rewind --

def date_after_stored(depot):
    depot.wait_stored()
    second = depot.info()["timestamp"] // 1000 + 1
    lib.until(lambda: time.time() > second + 0.1)
    return datetime.datetime.fromtimestamp(second, datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")


@case(DISK, POSTGRES)
def rewind_repairs_a_clean_start_and_a_new_identifier(world, server):
    depot, backend, car = fleet_of(world, server)
    depot.send(car, 100)
    backend.start().check().settle().stop()
    date = date_after_stored(depot)
    depot.send(car, 1000)
    depot.row("backend", messages=1000)
    depot.far.raw("backend", **LOGIN).disconnect()
    depot.far.relay.err.wait_match("event=mqtt_unread_discarded client=backend .*messages=1000")
    assert depot.far.admin.metrics()["mqtt_missed_total"] == 1000
    for name in "backend", "new & 100%\x1b[2J+":
        backend = Backend(depot, name).start()
        said = depot.rewind("fleet/*", name, start=date).succeeds()
        assert said.endswith(b"messages: 1000, channels: 1\n") and b"\x1b" not in said, said
        lib.until(backend.numbers, lambda got: got == list(range(100, 1100)))
    depot.depot.relay.err.wait_for("event=reader_rewound")


@case(DISK)
def busy_session_ends_in_order_after_three_rewinds(world, server):
    depot, backend, car = fleet_of(world, server, "max_size = 1GiB\n")
    backend.start()
    command = manual.block("twofold channel rewind").replace("rewind", "rewind --data depot")
    part = 2000 if lib.QUICK else 20_000
    for _ in range(3):
        depot.send(car, part)
        world.twofold(*shlex.split(command)[1:]).succeeds()
    depot.send(car, part)
    assert backend.check().numbers()[-4 * part:] == list(range(4 * part))


@case(DISK, POSTGRES)
def rewinds_outlast_a_kill_and_the_last_release_follows_them(world, server):
    depot, backend, car = fleet_of(world, server)
    depot.send(car, 1000)
    backend.start().check().settle().stop().lose_rows()
    depot.read("fleet/*", "billing", 1000)
    for name in "billing", "backend":
        assert json.loads(depot.rewind("fleet/*", name, "--json", start="1h").succeeds())["messages"] == 1000
    depot.depot.relay.kill()
    depot.run_last_release(depot.depot)
    backend.start().check()
    assert depot.read("fleet/*", "billing", 1000) == list(range(1000))


@case(DISK, POSTGRES)
def rewind_follows_a_restore(world, server):
    depot, _, car = fleet_of(world, server)
    depot.send(car, 3)
    depot.wait_stored()
    date = date_after_stored(depot)
    depot.send(car, 3)
    readers = [(pattern, f"{kind}{first}", start, first) for start, first in (("first", 0), (date, 3))
               for kind, pattern in (("single", "fleet/data"), ("pattern", "fleet/*"))]
    for pattern, name, _, _ in readers:
        depot.read(pattern, name, 5)
    depot.restore()
    for pattern, name, start, first in readers:
        assert json.loads(depot.rewind(pattern, name, "--json", start=start).succeeds())["messages"] == 5 - first
        assert depot.read(pattern, name, 6 - first) == list(range(first, 6))


@case(DISK, POSTGRES)
def running_cursor_does_not_undo_a_rewind(world, server):
    depot, _, car = fleet_of(world, server)
    sub = depot.subscriber("fleet/data", "billing")
    depot.send(car, 100)
    depot.wait_stored()
    depot.wait_fetched("fleet/data")
    assert "stop it first" in depot.rewind("fleet/*", "billing").ends(lib.REFUSED)[1]
    if not server:
        sub.signal(signal.SIGTERM)
        sub.wait()
    lib.until(lambda: depot.rewind("fleet/*", "billing", node=depot.far).wait() == lib.OK)
    lib.until(lambda: json.loads(depot.operate("channel", "info", depot.depot.uri, "fleet/data", "--json")),
              lambda info: info["cursors"][0]["next"] == 1)
    depot.send(car, 1)
    assert sub.wait() != lib.OK or not server
    assert depot.read("fleet/data", "billing", 101) == list(range(101))


@case(POSTGRES)
def rewind_beside_a_trim_delivers_or_reports_each_message(world, server):
    def missed():
        return depot.depot.admin.status("?limit=0")["mqtt"]["missed"]

    depot, backend, car = fleet_of(world, server)
    for end in 1000, 2000, 3000:
        depot.send(car, 1000)
        lib.until(backend.start().numbers, lambda got: end - 1 in got)
        backend.settle().stop().lose_rows()
        before = missed()
        trim = world.twofold("channel", "trim", "-i", world.key("alice"), depot.far.uri, "fleet/data", "--before",
                             str(end - 499))
        result = json.loads(depot.rewind("fleet/data", "backend", "--json").succeeds())
        trim.ends(lib.OK)
        assert result["trimmed_channels"] == (result["messages"] < end), result
        got = lib.until(backend.start().numbers, lambda got: end - 1 in got)
        assert got[-500:] == list(range(end - 500, end))
        assert len(got) + missed() - before >= result["messages"]
        backend.settle().stop()
    assert b"older messages are gone" in depot.rewind("fleet/data", "backend").succeeds()


def test_rewind_repeats_qos_2_and_keeps_the_retained_value(world):
    relay = bridged.Relay(world, clients.ANONYMOUS, listeners=("mqtt",))
    client = relay.paho("ledger", version=4, clean=False).subscribe("t", qos=2)
    relay.raw().publish("t", "old", qos=2, retain=True).publish("t", "new", qos=2, retain=True)
    for _ in range(2):
        assert [client.receive("t", body).qos for body in ("old", "new")] == [2, 2]
        relay.raw().subscribe("t").receive("t", "new", retain=True)
        lib.until(lambda: not relay.admin.status()["unread"]["readers"])
        world.twofold("channel", "rewind", "--data", "relay", "mqtt", "ledger", "--from", "first").succeeds()


def test_rewind_needs_one_reader(world):
    depot, _, car = fleet_of(world, None)
    Backend(depot, "member", "$share/g/cars/#")
    depot.send(car, 1)
    depot.read("fleet/data", "backend", 1)
    rewind = "channel", "rewind", "--data", "depot", "--from"
    for name, text in ("small", "max_size = 1MiB"), ("many", "keep_for =" + " a" * 33):
        world.write(name, f"[store]\n{text}\n")
    lib.check_rows(world, [([*rewind, "first", "fleet/*", "backend"], lib.REFUSED, "--owner NODEID"),
                           ([*rewind, "first", "fleet/*", "member"], lib.REFUSED, "shared subscription"),
                           ([*rewind, "first", "fleet/*", "$share/g/cars/#"], lib.REFUSED, "shared subscription"),
                           ([*rewind, "first", "fleet/*", "backend", "--user", "bob"], lib.REFUSED, "no such reader"),
                           ([*rewind, "first", "cars/*", "backend"], lib.REFUSED, "no channel matches"),
                           ([*rewind, "last", "fleet/*", "backend"], lib.USAGE, "expected first"),
                           ([*rewind, "first", "fleet/*"], lib.USAGE, "PATTERN NAME"),
                           (["check", "-c", "small"], lib.BAD_CONFIG, "16MiB"),
                           (["check", "-c", "many"], lib.BAD_CONFIG, "32 names")])
    assert admin.request(depot.depot.admin.socket, "/api/v1/unread/rewind", "POST")[0] == 400
    assert b"nothing to rewind" in depot.rewind("fleet/*", "backend", "--user", "backend").succeeds()
    assert b"messages: 1," in depot.rewind("fleet/*", "backend", "--owner", world.id("alice")).succeeds()


# -- vehicles and backends --

def test_depot_learns_of_dropped_readings_after_the_vehicles_restart(world):
    depot = Depot(world, None)
    with machine.small_disk(world, 24 * MB):
        car = depot.vehicle("car1", folder="disk/")
        depot.depot.stop()
        sensor, reading = car.raw(version=4), wire.publish(4, "video", "x" * PICTURE, 0, 0)
        while not car.admin.status("?limit=0")["mqtt"]["not_stored"]:
            sensor.send(*[reading] * 20).publish("alarm/door", "0")
        sensor.publish("alarm/door", "0")
        car.relay.kill()
        depot.depot.start()
        car.start()
        depot.wait_row("car1", warnings=["mqtt_dropped"])
        status = depot.depot.admin.command("status", "--match", "car1").succeeds()
        assert b"mqtt_dropped" in status and b"alice" not in status, status


def test_backend_gets_a_whole_batch_before_it_acknowledges(world):
    depot, _, car = fleet_of(world, None)
    depot.edit("[mqtt]\n", "[mqtt]\nmax_inflight = 2000\n")
    depot.send(car, 2100)
    depot.wait_stored()
    for _ in range(2):
        client = depot.depot.raw("backend", clean=False, **LOGIN)
        assert [int(client.expect(wire.PUBLISH).payload) for _ in range(2000)] == list(range(2000))
        client.settle().disconnect()
        depot.depot.stop().start()


@lib.long
@postgres.with_servers
def test_node_red_with_the_manuals_window_gets_everything_after_a_crash_and_a_rewind(world, start):
    def run_red():
        return clients.run(world, "node", modules / "node-red" / "red.js", "--userDir", world.folder, "--settings",
                           settings, flows)

    def rows():
        return int(database.sql("SELECT count(*) FROM readings"))

    modules, database = clients.node_modules("node-red"), start()
    depot, _, car = fleet_of(world, None, "")
    depot.edit("[mqtt]\n", "[mqtt]\n" + re.search(r"`\[mqtt\] (max_inflight = \d+)`", manual.text())[1] + "\n")
    database.sql("CREATE TABLE readings (number int PRIMARY KEY)")
    pool = f'new (require("{modules}/pg").Pool)({{ host: "{database.folder}", user: "postgres" }})'
    settings = world.write("settings.js", "module.exports = { httpAdminRoot: false, httpNodeRoot: false, "
                                          f"credentialSecret: false, functionGlobalContext: {{ pool: {pool} }} }};")
    insert = "global.get('pool').query('INSERT INTO readings VALUES ($1) ON CONFLICT DO NOTHING', [msg.payload]);"
    flows = world.write("flows.json", json.dumps([
        {"id": "tab", "type": "tab"},
        {"id": "depot", "type": "mqtt-broker", "broker": "127.0.0.1", "port": depot.depot.port, "protocolVersion": "4",
         "clientid": "backend", "cleansession": False, "autoUnsubscribe": False},
        {"id": "in", "z": "tab", "type": "mqtt in", "broker": "depot", "topic": "cars/#", "qos": "1",
         "datatype": "utf8", "wires": [["insert"]]},
        {"id": "insert", "z": "tab", "type": "function", "func": insert, "outputs": 0}]))
    world.write("flows_cred.json", json.dumps({"depot": {"user": "backend", "password": "pw"}}))
    depot.send(car, 40_000)
    depot.wait_stored()
    red = run_red()
    lib.until(rows, lambda count: count > 20_000)
    red.kill()
    print("acknowledged, but not stored:", 40_000 - depot.depot.admin.status()["unread"]["messages"] - rows())
    run_red()
    depot.rewind("fleet/*", "backend").succeeds()
    lib.until(rows, lambda count: count == 40_000)


releases.allow_build_time({name: test for name, test in globals().items() if "last_release" in name})
lib.main(globals())
