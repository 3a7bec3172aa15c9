"""Only a written limit deletes an unread message. One table: each party is away for a minute, eight days and seventy
days, on a large and a small disk, on both stores. The tests judge by what the readers finally hold.

The files are those of `twofold example`, or have no setting. An added control channel shows when retention has run.
On PostgreSQL the small disk is max_size, a depot has two relays, and a vehicle still has a disk."""
# sanitizers only in: all
# takes long
import contextlib
import copy
import itertools
import json
import os
import shutil
import signal
import socket
import subprocess
import threading
import unittest.mock

from example_fleet import Fleet, Node
from limited_depot import LOGIN, MIB, lines
from mqtt import clients, wire

import lib
import machine
import postgres
import releases

DISK, POSTGRES = "disk", "postgres"
MINUTE, WEEK = 60, 7 * machine.DAY
ABSENCES = {"a_minute": MINUTE, "8_days": 8 * machine.DAY, "70_days": 70 * machine.DAY}
SMALL = 16 * MIB
PICTURE = 50_000
PICTURES = 340  # more than a small disk holds
READINGS = 1200  # more than max_queued
WINDOW, WINDOW_BYTES = 100, 200_000  # of publishes without an ack
AFTER_RESTORE = ("UPDATE twofold.channel SET epoch = twofold.random_epoch(), changed = pg_current_xact_id(); "
                 "INSERT INTO twofold.garbage VALUES (0, 'tombstones', twofold.now_ms(), NULL, 'infinity')")
LONG_SESSIONS = "session_expiry = 365d\n"
KEEP_UNREAD = LONG_SESSIONS + '[channel "mqtt"]\nkeep_unread = yes\n'
CONTROL = '\n[channel "control"]\nmax_age = 59s\n'


# -- publishers and readers of numbered messages --

class Stream:
    """publish(first, count, size) starts a publisher, which has is_running(), succeeds() and stop()."""

    def __init__(self, publish):
        self.publish, self.count, self.publisher = publish, 0, None
        self.expired, self.unacked, self.batch, self.rest = set(), set(), 0, 0

    def begin(self, count, size):
        self.publisher, self.batch = self.publish(self.count, count, size), count
        self.count += count

    def send(self, count=1, size=10, expires=False):
        self.expired.update(range(self.count, self.count + count) if expires else ())
        self.begin(count, size)
        self.publisher.succeeds()

    def interrupt(self):
        """Stops a publisher that waits. Its messages without an ack may or may not arrive."""
        self.rest = self.batch - self.publisher.stop()
        assert 0 < self.rest < self.batch, f"{self.rest} of {self.batch} have no ack"
        self.unacked.update(range(self.count - self.rest, self.count))

    def check(self, *readers):
        """Waits for the last message. Then each before it must be there once and in order, unless it has expired."""
        skipped = self.expired | self.unacked
        expected = [number for number in range(self.count) if number not in skipped]
        for reader in readers:
            got = [number for number in reader.wait_for(expected[-1]) if number not in self.unacked]
            assert got == expected, f"{reader.name} holds {ranges(got)}, not {ranges(expected)}"


def ranges(numbers):
    runs = [list(run) for _, run in itertools.groupby(enumerate(numbers), lambda pair: pair[1] - pair[0])]
    return ", ".join(f"{run[0][1]} to {run[-1][1]}" for run in runs)


class MqttPublisher(threading.Thread):
    def __init__(self, client, topic, first, count, size):
        super().__init__(daemon=True)
        self.client, self.topic, self.bodies, self.acked = client, topic, lines(count, size, first).splitlines(), 0
        self.start()

    def run(self):
        most = min(WINDOW_BYTES // len(self.bodies[0]), WINDOW)
        with contextlib.suppress(OSError):
            while window := self.bodies[self.acked:self.acked + most]:
                self.client.send(*(wire.publish(4, self.topic, body, 1, at + 1) for at, body in enumerate(window)))
                for at in range(len(window)):
                    if self.client.input.read(4) != wire.ack(wire.PUBACK, at + 1):
                        return
                    self.acked += 1
            self.client.disconnect()

    def is_running(self):
        return self.is_alive()

    def stop(self):
        """Returns the number of acks."""
        self.client.socket.shutdown(socket.SHUT_RDWR)
        self.join()
        self.client.close()
        return self.acked

    def succeeds(self):
        with lib.waiting(lambda: f"for the acks of {self.topic}, of which {self.acked} came"):
            self.join()
        assert self.acked == len(self.bodies), f"{self.acked} of {len(self.bodies)} were acked"


class NativePublisher:
    def __init__(self, node, channel, first, count, size):
        self.program = node.world.pub(node.uri, channel, "--json", key="alice", stdin=lines(count, size, first))
        self.is_running, self.succeeds = self.program.is_running, self.program.succeeds

    def stop(self):
        self.program.kill()
        return self.program.out.wait_end().count(b'"seq":')


def mqtt_stream(server, topic, **login):
    return Stream(lambda *range_: MqttPublisher(server.raw(**{"version": 4, **login}), topic, *range_))


def native_stream(node, channel):
    return Stream(lambda *range_: NativePublisher(node, channel, *range_))


class Reader:
    """Holds what it has received in all of its connections."""
    name, is_away = "", True

    def wait_for(self, last):
        def look():
            is_alive, numbers = self.is_running(), self.numbers()
            assert is_alive or last in numbers, f"{self.name} has ended with {ranges(numbers)}"
            return numbers
        with lib.waiting(lambda: f"for {last} at {self.name}, which holds {ranges(self.numbers())}"):
            return lib.until(look, lambda numbers: last in numbers)


class Session(Reader):
    """A persistent MQTT session. It subscribes only once."""

    def __init__(self, server, name, topic, **login):
        self.server, self.name, self.login = server, name, {"version": 4, "clean": False, **login}
        self.held, self.lock, self.client, self.thread = [], threading.Lock(), None, None
        server.raw(name, **self.login).subscribe(topic, qos=1).disconnect()

    def arrive(self):
        self.client, self.is_away = self.server.raw(self.name, **self.login), False
        assert self.client.connack.session_present, f"the session {self.name} has ended"
        self.thread = threading.Thread(target=self.receive, daemon=True)
        self.thread.start()
        return self

    def receive(self):
        with contextlib.suppress(OSError):
            while message := self.client.read():
                with self.lock:
                    if not self.is_away:
                        self.client.ack(message)
                        self.held.append(int(message.payload))

    def leave(self):
        with self.lock:
            self.is_away = True
            self.client.send(wire.packet(wire.DISCONNECT))
        self.thread.join()
        self.client.close()

    def is_running(self):
        return self.thread.is_alive()

    def numbers(self):
        return list(self.held)


class Subscriber(Reader):
    """`twofold sub --durable`"""

    def __init__(self, node, name, pattern):
        self.node, self.name, self.pattern = node, name, pattern
        self.held, self.program, self.parsed = [], None, 0

    def arrive(self):
        self.is_away, self.parsed = False, 0
        self.program = self.node.world.sub(self.node.uri, self.pattern, "--durable", self.name, "--wait-for-channel",
                                           key="alice")
        return self

    def leave(self):
        self.is_away = True
        self.program.signal(signal.SIGINT)
        self.program.wait()
        self.numbers()

    def is_running(self):
        return self.program.is_running()

    def numbers(self):
        for line in self.program.out.data[self.parsed:].split(b"\n")[:-1]:
            self.held.append(int(line.split()[-1]))
            self.parsed += len(line) + 1
        return list(self.held)


# -- relays, disks and time --

class Plain(Node):
    """`relay --mqtt ADDRESS`, with anonymous clients."""

    def __init__(self, world, data, *options, text=""):
        super().__init__(world, data, "depot", *options, "--allow", world.id("alice"))
        self.options += "--mqtt", f"127.0.0.1:{self.port}"
        self.text = clients.ANONYMOUS + text + CONTROL


class Site:
    """The machines of one test, which share a clock."""

    def __init__(self, world, server, is_small, mounts):
        self.world, self.server, self.is_small, self.mounts = world, server, is_small, mounts
        self.clock = machine.control(world)
        self.limit = f"\n[store]\nmax_size = {SMALL}\n" if server and is_small else ""

    def folder(self, name, on_postgres=False):
        """For a machine's data directory."""
        if not self.is_small or on_postgres:
            return ""
        host = copy.copy(self.world)
        host.folder = self.world.path(name)
        os.mkdir(host.folder)
        self.mounts.enter_context(machine.small_disk(host, SMALL))
        return name + "/disk/"

    def relay(self, text=""):
        store = ["--store", self.server.url] if self.server else []
        data = self.folder("host", bool(self.server)) + "relay"
        return Plain(self.world, data, *store, text=text + self.limit)

    def pass_time(self, seconds, *running):
        """Returns when retention has run on these relays. For one that is stopped, the time does not count."""
        for node in running:
            self.world.pub(node.uri, "control", "old", key="alice").ends(lib.OK)
        if self.server:  # first, or its clock would seem to have stood still
            postgres.set_database_clock(self.server, self.clock.passed_s + seconds)
        self.clock.passed_s += seconds
        for node in running:
            await_retention(node)


def info(node, channel):
    command = "channel", "info", "-i", node.world.key("alice"), node.uri, channel, "--json"
    return json.loads(node.world.twofold(*command).ends(lib.OK)[0])


def await_retention(node):
    """Retention reaches the newest channel last."""
    def look():
        node.admin.command("reload").ends(lib.OK)  # this starts retention
        return info(node, "control")
    lib.until(look, lambda control: control["first"] > control["head"])


def await_wait(stream, *nodes):
    """Until the publisher waits, because these relays are full."""
    def look():
        assert stream.publisher.is_running(), "the publisher has not waited"
        return [node.admin.status("?limit=0") for node in nodes]
    lib.until(look, lambda all_: all(not status["ready"] and "short_of_room" in status["store"] for status in all_))


def build_backlog(site, stream, *holders):
    """holders: the relays that must fill before the publisher waits."""
    if site.is_small:
        stream.begin(PICTURES * len(holders), PICTURE)
        await_wait(stream, *holders)
        stream.interrupt()
    else:
        stream.send(READINGS)


def add_to_backlog(site, stream, *holders):
    """After the absence. On a small disk, the publisher still has to wait."""
    if site.is_small:
        stream.begin(stream.rest, PICTURE)
        await_wait(stream, *holders)
    else:
        stream.send(10)


def check_end(stream, *readers):
    """The last message shows that no repeat is still on its way."""
    stream.publisher.succeeds()
    stream.send()
    stream.check(*readers)


# -- no setting --

def check_plain(site, seconds, relay, reader, leave, arrive):
    stream = mqtt_stream(relay, "gps")
    stream.send(3)
    stream.check(reader.arrive())
    leave()
    build_backlog(site, stream, relay)
    site.pass_time(seconds, relay)
    relay.stop().start()
    site.pass_time(MINUTE, relay)
    add_to_backlog(site, stream, relay)
    arrive()
    check_end(stream, reader)


def session(site, seconds):
    relay = site.relay().start()
    reader = Session(relay, "backend", "#")
    check_plain(site, seconds, relay, reader, reader.leave, reader.arrive)


def subscriber(site, seconds):
    relay = site.relay().start()
    reader = Subscriber(relay, "backend", "mqtt")
    check_plain(site, seconds, relay, reader, reader.leave, reader.arrive)


def broker(site, seconds):
    def leave():
        lib.until(lambda: relay.admin.status()["bridges"][0]["push"]["backlog"] == 0)
        reader.leave()
        cloud.stop()

    cloud = clients.Mosquitto(site.world, "allow_anonymous true\npersistence true\nmax_queued_messages 0\n")
    reader = Session(cloud, "backend", "#")
    relay = site.relay(f'[bridge "cloud"]\nbroker = mqtt://127.0.0.1:{cloud.port}\npush = gps\n').start()
    lib.until(lambda: relay.admin.status()["bridges"][0]["state"] == "running")
    check_plain(site, seconds, relay, reader, leave, lambda: cloud.start() or reader.arrive())


# -- the example files --

class Example(Fleet):
    """A depot with two backends, and a vehicle with an agent. Each reader has had a first message."""

    def __init__(self, site, kind):
        super().__init__(site.world, site.server, kind, site.folder("office", bool(site.server)))
        self.site, self.car = site, self.vehicle("car1", folder=site.folder("car"))
        self.edit("\n[listen]", f"{site.limit}{CONTROL}read = group:ops\nwrite = group:ops\n[listen]")
        self.car.edit("\n[service", CONTROL + "[service")
        depot, car = self.depot, self.car
        if kind:
            self.readings = mqtt_stream(car, "gps")
            self.commands = mqtt_stream(depot, "cars/car1/cmd/do", **LOGIN)
            self.settings = mqtt_stream(depot, "set/limit", **LOGIN)
            self.backends = [Session(depot, name, "cars/+/gps", **LOGIN) for name in ("backend", "second")]
            self.agent = [Session(car, name, name + "/#") for name in ("cmd", "set")]
        else:
            self.readings = native_stream(car, "up/gps")
            self.commands, self.settings = native_stream(depot, "cmd/car1"), native_stream(depot, "settings")
            self.backends = [Subscriber(depot, name, "cars/*") for name in ("backend", "second")]
            self.agent = [Subscriber(car, name, name) for name in ("cmd", "settings")]
        for stream in self.readings, self.commands, self.settings:
            stream.send()
        arrive(*self.backends, *self.agent)
        self.check()

    def check(self):
        self.readings.check(*self.backends)
        self.commands.check(self.agent[0])
        self.settings.check(self.agent[1])

    def finish(self):
        check_end(self.readings, *self.backends)
        check_end(self.commands, self.agent[0])
        check_end(self.settings, self.agent[1])

    def build_backlog_at_depot(self):
        build_backlog(self.site, self.readings, self.relays[-1], self.car)
        if not self.site.is_small:
            self.await_sent()

    def await_sent(self):
        lib.until(lambda: self.car.admin.status()["bridges"][0]["push"]["backlog"] == 0)

    def pass_time(self, seconds):
        """A relay on PostgreSQL takes the jump for an outage of its database, and closes its MQTT connections."""
        present = [each for each in self.backends if not each.is_away and self.kind and self.site.server]
        leave(*present)
        self.site.pass_time(seconds, *self.relays, self.car)
        arrive(*present)

    def continue_readings(self):
        """A push that was refused for days pauses for minutes between attempts. A restart spares the test that wait."""
        self.restart_vehicle()
        add_to_backlog(self.site, self.readings, self.car)

    def restart_vehicle(self):
        present = [each for each in self.agent if not each.is_away]
        leave(*present)
        self.car.stop().start()
        arrive(*present)

    def disconnect_vehicle(self):
        self.car.text = self.car.text.replace("uplinks=lo,", "uplinks=none0,")
        self.restart_vehicle()

    def connect_vehicle(self):
        self.car.edit("uplinks=none0,", "uplinks=lo,")


def leave(*readers):
    for reader in readers:
        reader.leave()


def arrive(*readers):
    for reader in readers:
        reader.arrive()


def backend(site, seconds, kind):
    fleet = Example(site, kind)
    leave(*fleet.backends)
    fleet.build_backlog_at_depot()
    fleet.pass_time(seconds)
    fleet.continue_readings()
    arrive(*fleet.backends)
    fleet.finish()


def second_backend(site, seconds, kind):
    fleet = Example(site, kind)
    first, second = fleet.backends
    second.leave()
    fleet.build_backlog_at_depot()
    first.wait_for(PICTURES // 4 if site.is_small else READINGS)
    fleet.pass_time(seconds)
    fleet.continue_readings()
    second.arrive()
    fleet.finish()


def depot(site, seconds, kind):
    fleet = Example(site, kind)
    leave(*fleet.backends)
    for relay in fleet.relays:
        relay.stop()
    build_backlog(site, fleet.readings, fleet.car)
    site.pass_time(seconds, fleet.car)
    fleet.continue_readings()
    for relay in fleet.relays:
        relay.start()
    arrive(*fleet.backends)
    fleet.finish()


def vehicle(site, seconds, kind):
    fleet = Example(site, kind)
    fleet.disconnect_vehicle()
    fleet.commands.send(3, expires=seconds > WEEK)
    fleet.settings.send(3)
    build_backlog(site, fleet.readings, fleet.car)
    fleet.pass_time(seconds)
    fleet.continue_readings()
    fleet.connect_vehicle()
    fleet.finish()


def agent(site, seconds, kind):
    """Commands that have reached the vehicle have an age there only with MQTT. They and the settings must fit on its
    disk, so readings for an absent backend fill the small disks."""
    fleet = Example(site, kind)
    away = fleet.agent + fleet.backends[:site.is_small]
    leave(*away)
    fleet.commands.send(READINGS, expires=seconds > WEEK and bool(kind))
    fleet.settings.send(3)
    for stream, channel in (fleet.commands, "cmd"), (fleet.settings, "settings"):
        lib.until(lambda: info(fleet.car, channel)["head"] == stream.count)
    fleet.build_backlog_at_depot()
    fleet.pass_time(seconds)
    fleet.continue_readings()
    arrive(*away)
    fleet.finish()


# -- more than the default size of a channel --

def send_over_a_gibibyte(stream):
    for _ in range(11):
        stream.send(1000, 100_000)


def check_large_backlog_of_session(site):
    relay = site.relay().start()
    stream, reader = mqtt_stream(relay, "camera"), Session(relay, "backend", "#")
    send_over_a_gibibyte(stream)
    site.pass_time(MINUTE, relay)
    check_end(stream, reader.arrive())


def check_large_backlog_of_vehicle(site):
    fleet = Example(site, "mqtt-")
    fleet.backends.pop().leave()
    fleet.disconnect_vehicle()
    send_over_a_gibibyte(fleet.readings)
    fleet.pass_time(MINUTE)
    fleet.connect_vehicle()
    fleet.finish()


# -- what still expires --

def check_expiry(site, seconds):
    ages = {"gps": None, "live": machine.HOUR, "cars/alice/cmd": WEEK}
    relay = site.relay(f'[peer "alice"]\nkey = {site.world.id("alice")}\n'
                       '[topic "live"]\nchannel = live\n[channel "live"]\nmax_age = 1h\n'
                       '[topic "cars/{peer}/cmd"]\nchannel = cmd/{peer}\n').start()
    readers = {"gps": [Session(relay, "gps", "gps"), Subscriber(relay, "backend", "mqtt")],
               "live": [Session(relay, "live", "live"), Subscriber(relay, "backend", "live")],
               "cars/alice/cmd": [Subscriber(relay, "agent", "cmd/alice")]}
    streams = {topic: mqtt_stream(relay, topic) for topic in ages}
    for topic, stream in streams.items():
        stream.send()
        arrive(*readers[topic])
        stream.check(*readers[topic])
        leave(*readers[topic])
        stream.send(20, expires=seconds > (ages[topic] or seconds))
    site.pass_time(seconds, relay)
    for topic, stream in streams.items():
        arrive(*readers[topic])
        check_end(stream, *readers[topic])


def check_age_of_bridge(site):
    fleet = Example(site, "mqtt-")
    fleet.car.edit("keep_unread = yes\nmax_age = 7d\nmax_bytes = 256MiB\n", "")  # a channel's own age comes first
    fleet.car.edit("push = up/*", "max_age = 30d\npush = up/*")
    fleet.disconnect_vehicle()
    fleet.readings.send(20, expires=True)
    fleet.pass_time(22 * machine.DAY)
    fleet.readings.send(20)
    fleet.pass_time(9 * machine.DAY)
    fleet.connect_vehicle()
    fleet.finish()


# -- the message ids of a pull's target --

def back_up(fleet):
    """Returns a function that restores the depot, whose relays must have stopped."""
    world, server, data = fleet.world, fleet.site.server, fleet.depot.data
    if server:
        subprocess.run([postgres.program("pg_dump"), "-f", world.path("postgres.sql"), server.url], check=True)
    else:
        world.twofold("backup", "--data", data, "backup").ends(lib.OK)

    def restore():
        if server:
            server.sql("DROP SCHEMA twofold CASCADE")
            postgres.load_dump(world, server).sql(AFTER_RESTORE)
            postgres.set_database_clock(server, fleet.site.clock.passed_s)
        else:
            shutil.rmtree(world.path(data + "/store"))
            world.twofold("restore", "--data", data, "backup").ends(lib.OK)
    return restore


def check_restored_depot(site, kind):
    fleet = Example(site, kind)
    files, reader = native_stream(fleet.depot, "files/all/map"), Subscriber(fleet.car, "agent", "files/all/map")
    fleet.disconnect_vehicle()
    for stream in fleet.commands, files:
        stream.send(3)
    restore = back_up(fleet)
    fleet.connect_vehicle()
    files.check(reader.arrive())
    fleet.check()
    leave(*fleet.backends)
    for relay in fleet.relays:
        relay.stop()
    site.pass_time(9 * machine.DAY, fleet.car)
    restore()
    for relay in fleet.relays:
        relay.start()
    fleet.agent.append(reader)
    fleet.restart_vehicle()  # it dials at once
    for stream, each in zip((fleet.commands, fleet.settings, files), fleet.agent):
        check_end(stream, each)


def check_old_ids(site):
    """The ids of one round fit into the store, and those of all rounds do not."""
    car = site.relay('[channel "cmd"]\nmax_count = 100\n').start()
    source = Plain(site.world, "depot", "--allow", car.relay.node).start()
    car.text += (f'[peer "depot"]\nkey = {source.relay.node}\nuri = {source.uri}\n'
                 '[bridge "fleet"]\npeer = depot\npull = cmd\nstart = all\n')
    car.stop().start()
    commands, needed = native_stream(source, "cmd"), 0
    while needed <= SMALL:
        commands.send(20_000)
        target = lib.until(lambda: info(car, "cmd"), lambda found: found["head"] >= commands.count)
        assert target["head"] == commands.count, target
        assert target.get("keys_since", 0) < target["timestamp"] - 6 * machine.DAY * 1000, target
        needed = commands.count * target["key_bytes"] // target["keys"]
        site.pass_time(8 * machine.DAY, car)
    assert car.relay.events("keys_forgotten")


# -- a full directory of the last release --

def run_last_release(world):
    return unittest.mock.patch.object(lib, "TWOFOLD", releases.binary(world))


def drain(relay, streams, readers):
    """What each session is still owed."""
    for reader in readers:
        reader.held.clear()
        reader.arrive()
    for stream, reader in zip(streams, readers):
        stream.send()
        reader.wait_for(stream.count - 1)
        reader.leave()
    relay.stop()
    return [reader.numbers()[:-1] for reader in readers]


def check_last_release(site, seconds, rules):
    """Without rules, that release deletes from the channel and leaves the sessions copies. With them, its publisher
    waits. It runs on a copy of the directory to show what it would still have delivered."""
    world, relay = site.world, site.relay(rules)
    streams = [mqtt_stream(relay, topic) for topic in ("cmd", "camera")]
    with run_last_release(world):
        relay.start()
        readers = [Session(relay, topic, topic) for topic in ("cmd", "camera")]
        streams[0].send(20)
        if rules:
            build_backlog(site, streams[1], relay)
            site.pass_time(seconds, relay)
        else:
            streams[1].send(2 * PICTURES, PICTURE)
            assert info(relay, "mqtt")["first"] > 20
        relay.stop()
        data, relay.data = relay.data, "copy"
        shutil.copytree(world.path(data), world.path("copy"))
        owed = drain(relay.start(), streams, readers)
    assert owed[0] == list(range(20)) and len(owed[1]) > PICTURES // 4, list(map(ranges, owed))
    relay.data, relay.text = data, relay.text.replace(LONG_SESSIONS, "")
    site.pass_time(seconds)
    site.pass_time(seconds, relay.start())
    got = drain(relay, streams, readers)
    assert got == owed, f"{list(map(ranges, got))}, not {list(map(ranges, owed))}"
    relay.start()
    for stream in streams:
        stream.send(20)
    relay.stop()
    owed = [list(range(stream.count - 20, stream.count)) for stream in streams]
    with run_last_release(world):
        assert drain(relay.start(), streams, readers) == owed


# -- the table --

KINDS = {"native": "", "mqtt": "mqtt-"}
PARTIES = {party.__name__: (party,) for party in (session, subscriber, broker)}
PARTIES.update({f"{name}_{party.__name__}": (party, kind) for name, kind in KINDS.items()
                for party in (backend, second_backend, depot, vehicle, agent)})
QUICK = {  # each party, and each long absence on each size and store
    "session_is_away_for_70_days_on_small_disk",
    "session_is_away_for_8_days_on_large_postgres",
    "subscriber_is_away_for_8_days_on_small_postgres",
    "broker_is_away_for_8_days_on_large_disk",
    "native_backend_is_away_for_70_days_on_large_postgres",
    "native_second_backend_is_away_for_70_days_on_large_disk",
    "native_depot_is_away_for_8_days_on_small_disk",
    "native_vehicle_is_away_for_a_minute_on_large_disk",
    "native_agent_is_away_for_8_days_on_large_disk",
    "mqtt_backend_is_away_for_70_days_on_large_disk",
    "mqtt_second_backend_is_away_for_70_days_on_small_postgres",
    "mqtt_depot_is_away_for_70_days_on_large_disk",
    "mqtt_vehicle_is_away_for_8_days_on_large_disk",
    "mqtt_agent_is_away_for_70_days_on_large_disk",
    "only_commands_and_live_data_expire_in_8_days_on_disk",
    "unsent_readings_expire_under_the_age_of_a_bridge_on_disk",
    "mqtt_depot_that_is_restored_after_9_days_repeats_nothing_on_disk",
    "old_ids_give_way_before_a_pull_stops_on_postgres",
    "directory_of_the_last_release_loses_no_more_after_70_days_on_disk"}


def add(name, check, *arguments, is_small=False, stores=(DISK, POSTGRES)):
    """Makes a test for each store from check(site, *arguments). The store ends its name."""
    def run(world, start=None):
        with contextlib.ExitStack() as mounts:
            check(Site(world, start and start("fsync = off"), is_small, mounts), *arguments)

    for store in stores:
        test = postgres.with_servers(run) if store == POSTGRES else run
        globals()[f"test_{name}_{store}"] = test if f"{name}_{store}" in QUICK else lib.long(test)


def add_tests():
    for absence, seconds in ABSENCES.items():
        for variant, rules in ("", ""), ("_with_keep_unread", KEEP_UNREAD):
            add(f"directory_of_the_last_release{variant}_loses_no_more_after_{absence}_on", check_last_release,
                seconds, rules, is_small=True, stores=[DISK])
    releases.allow_build_time(globals())
    for absence, seconds in ABSENCES.items():
        for (name, (party, *kind)), size in itertools.product(PARTIES.items(), ("large", "small")):
            add(f"{name}_is_away_for_{absence}_on_{size}", party, seconds, *kind, is_small=size == "small")
        add(f"only_commands_and_live_data_expire_in_{absence}_on", check_expiry, seconds)
    for name, kind in KINDS.items():
        add(f"{name}_depot_that_is_restored_after_9_days_repeats_nothing_on", check_restored_depot, kind)
    add("old_ids_give_way_before_a_pull_stops_on", check_old_ids, is_small=True)
    add("unsent_readings_expire_under_the_age_of_a_bridge_on", check_age_of_bridge, stores=[DISK])
    add("session_is_owed_over_a_gibibyte_on", check_large_backlog_of_session)
    add("depot_is_owed_over_a_gibibyte_on", check_large_backlog_of_vehicle, stores=[DISK])
    assert all("test_" + name in globals() for name in QUICK)


add_tests()
lib.main(globals())
