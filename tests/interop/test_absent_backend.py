"""A fleet with the files of `twofold example` loses nothing while its backend is away. The tests judge by the rows in
the backend's database."""
# sanitizers only in: all
# takes long
import contextlib
import functools
import json
import re
import shlex
import sqlite3
import sys
import time

from example_fleet import LOGIN, MB, Fleet, Node, numbers
from mqtt import clients, wire

import lib
import machine
import manual
import postgres
import python_package

WINDOW = 500  # publishes; below the relay's Receive Maximum
PUBACK_HEAD = wire.ack(wire.PUBACK, 1)[:2]
SMALL_DISK = 48 * MB
PICTURE = 50_000
PICTURES = 1300  # more than that disk holds


class Backend:
    """The manual's."""

    def __init__(self, fleet):
        fleet.depot.paho(prepare=lambda client: client.username_pw_set("backend", "pw")).disconnect()  # or skips
        self.world = fleet.world
        text = manual.block("# backend.py").replace('"127.0.0.1", 1883', f'"127.0.0.1", {fleet.depot.port}')
        text = text.replace('WAL")', 'WAL")\ndb.execute("PRAGMA synchronous = OFF")')  # no test cuts its power
        self.world.write("backend.py", f"import sys\nsys.path = {sys.path!r}\n{text}")
        self.world.env["MQTT_PASSWORD"] = "pw"
        self.start().program.out.wait_for("subscribed")

    def start(self):
        self.program = clients.run(self.world, sys.executable, "backend.py")
        return self

    def kill(self):
        self.program.kill()
        return self

    def query(self, sql):
        with contextlib.closing(sqlite3.connect(self.world.path("fleet.db"), timeout=lib.HANG)) as db:
            return db.execute(sql).fetchall()

    def wait_rows(self, count):
        def look():
            assert self.program.is_running(), self.program.err.text()
            return self.query("SELECT max(rowid) FROM readings")[0][0] or 0
        lib.until(look, lambda rows: rows >= count)

    def check(self, expected):
        """expected: the number of readings by vehicle and topic, which are numbered from 0."""
        self.wait_rows(sum(expected.values()))
        rows = self.query("SELECT car, topic, count(*), count(DISTINCT n), max(n) + 1 FROM "
                          "(SELECT car, topic, CAST(body AS INTEGER) AS n FROM readings) GROUP BY car, topic")
        assert sorted(rows) == sorted((*key, count, count, count) for key, count in expected.items()), rows


class BulkBackend(Backend):
    """Commits and acknowledges in batches, because Paho needs many minutes for the millions of a weekend."""

    def __init__(self, fleet):
        self.world, self.depot = fleet.world, fleet.depot
        self.query("CREATE TABLE readings (car, topic, body, PRIMARY KEY (car, topic, body)) WITHOUT ROWID")
        self.start().client.subscribe("cars/#", qos=1)

    def start(self):
        self.client = self.depot.raw("backend", version=4, username="backend", password="pw", clean=False)
        return self

    def kill(self):
        self.client.close()
        return self

    def batches(self):
        """Lists of (topic, packet id, payload), for PUBLISH packets at QoS 1 below 16 KiB."""
        data = b""
        while more := self.client.input.read1(MB):
            data, at, batch = data + more, 0, []
            while at + 3 <= len(data):
                is_long = data[at + 1] >> 7
                start = at + 2 + is_long
                end = start + data[at + 1] % 128 + is_long * data[at + 2] * 128
                if end > len(data):
                    break
                id_at = start + 2 + data[start + 1]
                batch.append((data[start + 2:id_at].decode(), data[id_at:id_at + 2], data[id_at + 2:end]))
                at = end
            data = data[at:]
            yield batch

    def wait_rows(self, count):
        with contextlib.closing(sqlite3.connect(self.world.path("fleet.db"))) as db:
            db.executescript("PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY")
            for batch in self.batches():
                with db:
                    db.executemany("INSERT OR IGNORE INTO readings VALUES (?, ?, ?)",
                                   ((*topic.split("/", 2)[1:], int(body)) for topic, _, body in batch))
                self.client.send(*(PUBACK_HEAD + number for _, number, _ in batch))
                if db.total_changes >= count:
                    return


@functools.lru_cache(maxsize=1)
def windows_of(topic, count, size, first):
    """Publishes that alternate between QoS 0 and 1, and their acks. With an even count, the last ack covers all."""
    windows = (range(start, min(start + WINDOW, first + count)) for start in range(first, first + count, WINDOW))
    return [(b"".join(wire.publish(4, topic, str(n).ljust(size), n % 2, n % WINDOW) for n in window),
             b"".join(wire.ack(wire.PUBACK, n % WINDOW) for n in window if n % 2)) for window in windows]


def send(car, topic, count, size=160, first=0):
    client = car.raw(version=4)
    for publishes, acks in windows_of(topic, count, size, first):
        assert client.send(publishes).input.read(len(acks)) == acks
    client.disconnect()


def wait_sent(car):
    lib.until(lambda: car.admin.status()["bridges"][0]["push"]["backlog"] == 0)


def wait_full(fleet, reason):
    lib.until(lambda: fleet.depot.admin.status("?limit=0"),
              lambda status: not status["ready"] and reason in status["store"].get("short_of_room", ""))


def wait_alarms(fleet, count):
    fleet.operate("sub", fleet.depot.uri, "fleet/alarm", "--from", "first", "-n", str(count))


def apply_retention(node):
    node.admin.command("reload").ends(lib.OK)


@contextlib.contextmanager
def small_depot(world, kind="mqtt-", size=SMALL_DISK):
    with machine.small_disk(world, size):
        yield Fleet(world, None, kind, folder="disk/")


def test_backend_that_returns_after_45_days_and_crashes_gets_every_reading(world):
    clock = machine.control(world)
    fleet = Fleet(world, None)
    backend, car = Backend(fleet).kill(), fleet.vehicle("car1")
    send(car, "gps", 3000)
    wait_sent(car)
    car.stop()
    fleet.command("car1", "outdated")
    clock.passed_s += 45 * machine.DAY
    apply_retention(fleet.depot)
    lib.until(lambda: fleet.operate("cat", fleet.depot.uri, "cmd/car1") == b"")
    line = 'unread: 3000 messages; fleet/data waits for the offline MQTT session "backend" of user "backend"'
    assert line in fleet.depot.admin.command("status").succeeds().decode()
    backend.start().wait_rows(100)
    backend.kill().start().check({("car1", "gps"): 3000})
    lib.until(lambda: apply_retention(fleet.depot) or fleet.operate("cat", fleet.depot.uri, "fleet/data") == b"")


def test_backend_keeps_equal_readings_at_qos_0_from_its_absence(world):
    fleet = Fleet(world, None)
    backend, car = Backend(fleet).kill(), fleet.vehicle("car1")
    car.raw(version=4).send(*[wire.publish(4, "pulse", "1", 0, 0)] * 50).publish("pulse", "last")
    wait_sent(car)
    backend.start()
    lib.until(lambda: backend.query("SELECT 1 FROM readings WHERE length(body) = 4"))
    assert backend.query("SELECT count(*) FROM readings") == [(51,)]


def test_readings_wait_while_a_typo_withdraws_the_backends_right(world):
    right = '[channel "fleet/data"]\nwrite = group:cars\nread = user:backend'
    fleet = Fleet(world, None)
    backend, car = Backend(fleet), fleet.vehicle("car1")
    send(car, "gps", 10)
    backend.wait_rows(10)
    fleet.edit(right, right + "s")
    send(car, "gps", 10, first=10)
    wait_sent(car)
    fleet.depot.stop()
    fleet.depot.start()
    backend.kill().start()
    send(car, "alarm/door", 2)
    backend.check({("car1", "gps"): 10, ("car1", "alarm/door"): 2})
    fleet.edit(right + "s", right)
    backend.check({("car1", "gps"): 20, ("car1", "alarm/door"): 2})


def test_readings_wait_while_a_topic_section_is_mistyped(world):
    fleet = Fleet(world, None)
    backend, car = Backend(fleet), fleet.vehicle("car1")
    fleet.edit("cars/{sender}", "car/{sender}")
    send(car, "gps", 1500)
    wait_sent(car)
    line = b'unread: 1500 messages; fleet/data waits for the MQTT session "backend"'
    lib.until(lambda: line in fleet.depot.admin.command("status").succeeds())
    fleet.depot.relay.err.wait_for("event=mqtt_topics_changed")
    fleet.edit("car/{sender}", "cars/{sender}")
    backend.check({("car1", "gps"): 1500})


def reload(car, text):
    """Returns the warnings."""
    car.text = text
    car.save()
    return car.admin.command("reload").ends(lib.OK)[1]


def test_depot_is_told_of_stranded_readings_until_they_are_sent(world):
    fleet = Fleet(world, None)
    backend, car = fleet.backend("cars/#"), fleet.vehicle("car1")
    good, push = car.text, "push = up/* fleet/*\n"
    for right, wrong, channel in ("= up/data", "= upp/data", "upp/data"), ('"#"', '"+/x"', "mqtt"):
        assert "never reach the depot" in reload(car, good.replace(right, wrong))
        car.upload("gps", [channel])
        fleet.wait_row("car1", warnings=["mqtt_stranded"])
        assert "never reach" not in reload(car, good)
        car.stop().start().relay.err.wait_for(f"event=mqtt_stranded channel={channel} messages=1")
        car.upload("gps", ["after the correction"])
        backend.receive("cars/car1/gps", "after the correction")
        fleet.wait_row("car1", warnings=["mqtt_stranded"])
        assert "never reach" not in reload(car, good.replace(push, f"{push}push = {channel} fleet/data\n"))
        backend.receive("cars/car1/gps", channel)
        wait_sent(car)
        logged = car.relay.err.text().count("event=mqtt_stranded")
        reload(car, good)
        fleet.wait_row("car1", warnings=[])
        assert car.stop().relay.err.text().count("event=mqtt_stranded") == logged
        car.start().upload("gps", ["at the end"])
        backend.receive("cars/car1/gps", "at the end")
        fleet.wait_row("car1", warnings=[])


def test_topics_that_are_meant_to_be_local_cause_no_warning(world):
    fleet = Fleet(world, None)
    car = fleet.vehicle("car1")
    good = car.text
    for wrong, channel, if_local in (
            (good.replace('"#"', '"+/x"'), "mqtt", '[topic "#"]\nchannel = mqtt\n'),
            (good.replace("= up/data", "= upp/data"), "upp/data",
             '[channel "upp/data"]\nread = any\nwrite = any\nmax_age = 1d\n')):
        reload(car, wrong)
        car.upload("gps", ["local"])
        fleet.wait_row("car1", warnings=["mqtt_stranded"])
        assert "never reach" not in reload(car, wrong + if_local)
        fleet.wait_row("car1", warnings=[])
        car.stop()
        world.twofold("channel", "delete", car.start().uri, channel).ends(lib.OK)


def test_topics_are_stranded_also_if_the_bridge_has_no_max_age(world):
    fleet = Fleet(world, None)
    car = Node(world, "car1", "mqtt-vehicle")
    car.text = car.text.replace("TICKET", fleet.invite("car1", "--group", "cars"))
    car.text = car.text.replace('"#"', '"gps/#"')
    car.start().upload("cabin", ["stranded"])
    fleet.wait_row("car1", warnings=["mqtt_stranded"])
    car.stop().start().relay.err.wait_for("event=mqtt_stranded channel=mqtt")


def test_stranded_retained_values_arrive_in_order_if_the_push_comes_first(world):
    fleet = Fleet(world, None)
    backend, car = fleet.backend("cars/#"), fleet.vehicle("car1")
    push = "push = up/* fleet/*\n"
    car.edit("= up/alarm", "= upp/alarm")
    car.edit("= up/data", "= upp/data")
    device = car.raw().publish("door", "old", retain=True).publish("alarm/fire", "out")
    for channel in "upp/data", "upp/alarm":
        car.relay.err.wait_for(f"event=mqtt_stranded channel={channel}")
    car.edit(push, push + "push = upp/data fleet/data\n")
    backend.receive("cars/car1/door", "old")
    car.edit("channel = upp/data", "channel = up/data")
    device.publish("door", "new", retain=True)
    backend.receive("cars/car1/door", "new")
    fleet.depot.raw(username="backend", password="pw").subscribe("cars/#", qos=1).receive("cars/car1/door", "new")
    fleet.wait_row("car1", warnings=["mqtt_stranded"])


def test_push_to_a_broker_hides_no_stranded_readings(world):
    fleet = Fleet(world, None)
    car = fleet.vehicle("car1")
    broker = Node(world, "broker", "mqtt-vehicle")
    broker.text = f"[mqtt]\naddress = 127.0.0.1:{broker.port}\nanonymous = yes\n"
    display = broker.start().raw().subscribe("display/#", qos=1)
    car.text += f'[bridge "local"]\nbroker = mqtt://127.0.0.1:{broker.port}\npush = display/#\n'
    car.edit("= up/data", "= upp/data")
    car.raw().publish("gps", "stranded").publish("display/text", "shown")
    display.receive("display/text", "shown")
    car.stop().start().relay.err.wait_for("event=mqtt_stranded channel=upp/data")


def test_readings_that_are_only_for_a_broker_are_not_stranded(world):
    fleet = Fleet(world, None)
    broker = Node(world, "broker", "mqtt-vehicle")
    broker.text = f"[mqtt]\naddress = 127.0.0.1:{broker.port}\nanonymous = yes\n"
    cloud = broker.start().raw().subscribe("gps", qos=1)
    car = Node(world, "car1", "mqtt-vehicle")
    car.text = (f'[node]\nname = car1\n[peer "depot"]\nticket = {fleet.invite("car1", "--group", "cars")}\njoin = yes\n'
                f'[bridge "fleet"]\npeer = depot\npush = up/data fleet/data\n'
                f'[bridge "cloud"]\nbroker = mqtt://127.0.0.1:{broker.port}\npush = "#"\nstart = first\n'
                f"[mqtt]\naddress = 127.0.0.1:{car.port}\nanonymous = yes\n")
    car.start().raw().publish("gps", "sent")
    cloud.receive("gps", "sent")
    car.stop().start().raw().publish("gps", "after a restart")
    cloud.receive("gps", "after a restart")
    assert "mqtt_stranded" not in car.stop().relay.err.text()


def test_backend_works_without_min_qos(world):
    fleet = Fleet(world, None)
    fleet.edit("min_qos = 1", "")
    backend = Backend(fleet)
    send(fleet.vehicle("car1"), "gps", 50)
    backend.check({("car1", "gps"): 50})


@postgres.with_servers
def test_session_that_changes_relays_waits_for_its_topic_section_and_its_right(world, start):
    fleet = Fleet(world, start())
    login = {"version": 4, "username": "backend", "password": "pw", "clean": False}
    fleet.depot.raw("backend", **login).subscribe("cars/#", qos=1).disconnect()
    car = fleet.vehicle("car1")
    fleet.edit("cars/{sender}", "car/{sender}")
    backend = fleet.relays[1].raw("backend", **login)
    car.upload("alarm/door", ["open"])
    fleet.relays[1].relay.err.wait_for("event=mqtt_topics_changed")
    fleet.edit("read = user:backend", "read = user:other")
    fleet.edit("car/{sender}", "cars/{sender}")
    car.upload("gps", ["here"])
    backend.receive("cars/car1/gps", "here")
    fleet.edit("read = user:other", "read = user:backend")
    backend.receive("cars/car1/alarm/door", "open")


def test_min_qos_raises_only_the_publishers_side(world):
    fleet = Fleet(world, None)
    readers = [fleet.depot.raw(username="backend", password="pw").subscribe("cars/#", qos=qos) for qos in range(3)]
    device = fleet.vehicle("car1").raw().publish("gps", "a", qos=0).publish("gps", "b", qos=2)
    assert [(each.receive().qos, each.receive().qos) for each in readers] == [(0, 0), (1, 1), (1, 2)]
    fleet.edit("min_qos = 1", "")
    device.publish("gps", "c", qos=0)
    readers[1].receive("cars/car1/gps", "c", qos=0)


def check_weekend(fleet, backend, clock, vehicles, readings, size, fills_disk):
    """Each vehicle sends so many readings on each of two days, and an alarm at the end."""
    backend.kill()
    cars = [fleet.vehicle(f"car{number}") for number in range(vehicles)]
    for day in range(2):
        clock.passed_s += 31 * machine.HOUR
        for car in cars:
            send(car, "gps", readings, size, day * readings)
    if fills_disk:
        wait_full(fleet, 'fleet/data waits for the offline MQTT session "backend"')
    else:
        for car in cars:
            wait_sent(car)
    for car in cars:
        car.upload("alarm/door", ["0"])
    wait_alarms(fleet, vehicles)
    fleet.depot.relay.kill()
    fleet.depot.start()
    backend.start().check({(car.data, topic): count for car in cars
                           for topic, count in (("gps", 2 * readings), ("alarm/door", 1))})


def test_readings_wait_on_the_vehicles_while_the_depot_is_full(world):
    clock = machine.control(world)
    with small_depot(world) as fleet:
        check_weekend(fleet, Backend(fleet), clock, 2, 330, PICTURE, True)


VEHICLES, READINGS = 100, 31 * machine.HOUR // 5  # one every 5 s
STORED_SIZE = 222  # of a reading of 160 bytes


@lib.long
def test_weekend_of_100_vehicles_on_a_large_disk(world):
    clock = machine.control(world)
    fleet = Fleet(world, None)
    check_weekend(fleet, BulkBackend(fleet), clock, VEHICLES, READINGS, 160, False)


@lib.long
def test_weekend_of_100_vehicles_on_a_disk_for_a_third_of_it(world):
    clock = machine.control(world)
    with small_depot(world, size=VEHICLES * 2 * READINGS * STORED_SIZE // 3) as fleet:
        check_weekend(fleet, BulkBackend(fleet), clock, VEHICLES, READINGS, 160, True)


test_weekend_of_100_vehicles_on_a_large_disk.hang = test_weekend_of_100_vehicles_on_a_disk_for_a_third_of_it.hang = 3600


def check_noisy_vehicle(world, is_forgotten):
    with small_depot(world) as fleet:
        backend, noisy, quiet = Backend(fleet), fleet.vehicle("car1"), fleet.vehicle("car2")
        if is_forgotten:
            fleet.depot.sub(*LOGIN, "-c", "-i", "test", "-q", "1", "-t", "cars/#", "-E").succeeds()
        send(noisy, "video", PICTURES, PICTURE)
        send(quiet, "gps", 20)
        if is_forgotten:
            wait_full(fleet, 'the offline MQTT session "test"')
            status = fleet.depot.admin.command("status").succeeds().decode()
            command = re.search(r'unread: .*"test".*\n.*\n.*: twofold (.*)', status)[1]
            world.twofold(*shlex.split(command)).succeeds()
        backend.check({("car1", "video"): PICTURES, ("car2", "gps"): 20})


def test_fleet_continues_once_a_forgotten_session_is_released(world):
    check_noisy_vehicle(world, True)


@lib.long
def test_read_messages_make_room_for_a_noisy_vehicle(world):
    check_noisy_vehicle(world, False)


def check_native_backend(world, has_subscribed):
    def read(count):
        lines = fleet.operate("sub", fleet.depot.uri, "cars/*", "--durable", "billing", "--from", "first", "-n", count)
        return [line.split()[-1] for line in lines.decode().splitlines()]

    with small_depot(world, "") as fleet:
        car = fleet.vehicle("car1")
        if has_subscribed:
            world.pub(car.uri, "up/gps", "hello").succeeds()
            read("1")
        lines = "".join(body.ljust(PICTURE) + "\n" for body in numbers(PICTURES))
        world.pub(car.uri, "up/video", stdin=lines.encode()).succeeds()
        wait_full(fleet, '"cars/*" of alice' if has_subscribed else "cars/car1/video")
        assert read(str(PICTURES)) == numbers(PICTURES)


def test_full_depot_waits_for_an_absent_native_backend(world):
    check_native_backend(world, True)


@lib.long
def test_full_depot_waits_for_its_first_native_backend(world):
    check_native_backend(world, False)


def test_full_vehicle_that_has_never_connected_keeps_its_data_for_weeks(world):
    fleet = Fleet(world, None)
    backend, ticket = Backend(fleet).kill(), fleet.invite("car1", "--group", "cars")
    fleet.depot.stop()
    with machine.small_disk(world, SMALL_DISK // 2):
        plain, clock = dict(world.env), machine.control(world)
        car = Node(world, "disk/car1", "mqtt-vehicle")
        car.text = car.text.replace("TICKET", ticket) + '[channel "up/data"]\nmax_count = 5000\npriority = low\n'
        car.text += "read = any\nwrite = any\n"
        car.start().upload("alarm/door", numbers(5))
        car.upload("gps", numbers(20))
        clock.passed_s += 16 * machine.DAY
        apply_retention(car)
        info = machine.info(world, car.stop().start(), "up/data")
        assert info["max_count"] == 5000 and "max_age_ms" not in info, info
        lines = "".join(body.ljust(PICTURE) + "\n" for body in numbers(500))
        camera = world.pub(car.uri, "up/data", "--meta", '{"topic":"video"}', stdin=lines.encode())
        car.relay.err.wait_for("event=store_not_writable")
        world.env = plain
        fleet.depot.start()
        backend.start().check({("car1", "alarm/door"): 5, ("car1", "gps"): 20, ("car1", "video"): 500})
        camera.ends(lib.OK)


def test_readings_outlast_the_monthly_limit_and_settings_pass_it(world):
    fleet = Fleet(world, None)
    backend, ticket = Backend(fleet), fleet.invite("car1", "--group", "cars")
    clock, car = machine.control(world), Node(world, "car1", "mqtt-vehicle")
    day = min(28, time.gmtime().tm_mday)  # the next reset is weeks away
    car.text = car.text.replace("TICKET", ticket).replace("lo,wwan0&metered=wwan0", "lo&metered=lo")
    car.text += f"[limits]\nmetered_bytes = 1\nmetered_day = {day}\n"
    car.start()
    fleet.wait_row("car1", warnings=["metered_limit"])
    send(car, "gps", 1000)
    clock.passed_s += 16 * machine.DAY
    apply_retention(car)
    car.stop().start().upload("alarm/door", ["0"])
    fleet.set_limit("30")
    assert car.read("settings", 1) == ["30"]
    backend.check({("car1", "alarm/door"): 1})
    car.edit("metered_bytes = 1\n", "metered_bytes = 1000GB\n")
    backend.check({("car1", "alarm/door"): 1, ("car1", "gps"): 1000})


def test_native_reader_learns_the_vehicles_name(world):
    fleet = Fleet(world, None)
    fleet.vehicle("car7").upload("gps", ["here"])
    world.env["STATE_DIRECTORY"] = world.path("depot")
    python_package.put_command_on_path(world)
    reader = python_package.start(world, "-c", manual.read("deploy/examples/names.py"))
    reader.out.wait_for("car7 b'here'")


@lib.long
def test_node_red_with_the_manuals_settings_gets_what_came_during_its_restart(world):
    def start():
        return clients.run(world, "node", program, "--userDir", world.folder, "--settings", settings, flows)

    program, fleet = clients.node_modules("node-red") / "node-red" / "red.js", Fleet(world, None)
    settings = world.write("settings.js", "module.exports = { httpAdminRoot: false, httpNodeRoot: false, "
                                          "credentialSecret: false };")
    flows = world.write("flows.json", json.dumps([
        {"id": "tab", "type": "tab"},
        {"id": "depot", "type": "mqtt-broker", "broker": "127.0.0.1", "port": fleet.depot.port, "protocolVersion": "4",
         "clientid": "red", "cleansession": False, "autoUnsubscribe": False},
        {"id": "in", "z": "tab", "type": "mqtt in", "broker": "depot", "topic": "cars/#", "qos": "2",
         "datatype": "utf8", "wires": [["out"]]},
        {"id": "out", "z": "tab", "type": "debug", "console": True, "complete": "payload"}]))
    world.write("flows_cred.json", json.dumps({"depot": {"user": "backend", "password": "pw"}}))
    car, red = fleet.vehicle("car1"), start()
    lib.until(lambda: car.upload("gps", ["hello"]) or "hello" in red.out.text())
    red.process.terminate()
    red.wait()
    send(car, "gps", 500, size=1)
    wait_sent(car)
    red = start()
    red.out.wait_for("] 499\n")
    assert re.findall(r"\] (\d+)\n", red.out.text()) == numbers(500)


lib.main(globals())
