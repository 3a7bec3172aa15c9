"""A fleet of the last release is upgraded under traffic, in either order, and loses and repeats nothing. The same goes
for a bridge to a broker that has messages waiting."""
# sanitizers only in: all
# takes long
import signal
import socket
import subprocess
import unittest.mock

import admin
import lib
import postgres
import release_surface  # noqa: F401
import releases
from fleet_site import POSTGRES
from releases import lines, run

from mqtt import bridged, clients, gateway  # release_surface has added tests/interop to the path

SMALL = "[store]\nsegment_size = 256KiB\n"
RULES = """\
[channel "cars/{peer}/*"]
write = {peer}
read = group:ops
[channel "cmd/{peer}"]
read = {peer}
write = group:ops
"""
VEHICLE = """\
[node]
accept = local
[peer "depot"]
ticket = {ticket}
[bridge "fleet"]
peer = depot
push = up/* cars/{{self}}/*
pull = cmd/{{self}} cmd
"""
BATCH = 200


class Relay:
    def __init__(self, world, name, binary, config):
        self.world, self.name, self.admin = world, name, admin.Admin(world, name)
        with socket.create_server(("127.0.0.1", 0)) as unused:
            world.write(name + ".conf", f"{config}[listen]\naddress = 127.0.0.1:{unused.getsockname()[1]}\n")
        self.start(binary)

    def start(self, binary):
        self.program = run(self.world, binary, "relay", "-c", self.name + ".conf", "--data", self.name, "--print-uri")
        self.uri = self.program.out.wait_match(r"(twofold://\S+)\n")[1].decode()


class Fleet:
    """The publishers and subscribers stay at the old release, and run throughout."""

    def __init__(self, world, store, depots):
        self.world, self.old, self.sent = world, releases.binary(world), 0
        self.depots = [Relay(world, f"depot{n}", self.old, store + RULES) for n in range(depots)]
        self.client("enroll", self.invite("alice", "--group", "ops"), "--as", "depot").ends(lib.OK)
        self.cars = [Relay(world, name, self.old, SMALL + VEHICLE.format(ticket=self.invite(name)))
                     for name in ("car1", "car2")]
        self.pubs, self.subs = [], []
        for car in self.cars:
            for source, target in (((car.uri, "up/gps"), ("depot", f"cars/{car.name}/gps")),
                                   (("depot", f"cmd/{car.name}"), (car.uri, "cmd"))):
                self.pubs.append(self.client("pub", *source, stdin=subprocess.PIPE))
                self.subs.append(self.client("sub", *target, "--from", "first", "--wait-for-channel"))
        self.check()

    def client(self, *arguments, stdin=None):
        return run(self.world, self.old, *arguments, stdin=stdin)

    def invite(self, *arguments):
        return self.client("invite", "--data", "depot0", *arguments).ends(lib.OK)[0].decode().strip()

    def send(self):
        for pub in self.pubs:
            pub.process.stdin.write(lines(self.sent + 1, self.sent + BATCH))
            pub.process.stdin.flush()
        self.sent += BATCH

    def check(self):
        self.send()
        for sub in self.subs:
            sub.out.wait_for(lines(self.sent, self.sent).decode())
            assert sub.out.text().encode() == lines(1, self.sent)

    def upgrade(self, relay):
        """The depots store a batch whose acks the old vehicle never sees, or die with it in their sockets."""
        for depot in self.depots:
            depot.program.signal(signal.SIGSTOP)
        self.send()
        for car in self.cars:
            lib.until(lambda: car.admin.status()["bridges"][0]["push"]["backlog"] >= BATCH)
        if relay in self.cars:
            relay.program.kill()
        for depot in self.depots:
            depot.program.signal(signal.SIGCONT)
        self.send()
        relay.program.kill()
        relay.start(lib.TWOFOLD)
        self.check()


def check_upgrade(world, store, depots, is_depot_first):
    fleet = Fleet(world, store, depots)
    for relay in fleet.depots + fleet.cars if is_depot_first else fleet.cars + fleet.depots:
        fleet.upgrade(relay)
        assert all(depot.admin.status()["ready"] for depot in fleet.depots)
    fleet.upgrade(fleet.cars[0])
    assert [car.admin.status()["bridges"][0]["push"]["lost"] for car in fleet.cars] == [0, 0]


def check_on_postgres(world, server, is_depot_first):
    check_upgrade(world, POSTGRES.format(url=postgres.url(server)), 2, is_depot_first)


def test_depot_first(world):
    check_upgrade(world, SMALL, 1, is_depot_first=True)


def test_vehicles_first(world):
    check_upgrade(world, SMALL, 1, is_depot_first=False)


@postgres.with_servers
def test_depots_first_on_postgres(world, start):
    check_on_postgres(world, start("fsync = off"), is_depot_first=True)


@postgres.with_servers
def test_vehicles_first_on_postgres(world, start):
    check_on_postgres(world, start("fsync = off"), is_depot_first=False)


def last_release(world):
    return unittest.mock.patch.object(lib, "TWOFOLD", releases.binary(world))


def check_backlogs_at_a_broker(world, database=None, new_name="cloud"):
    """The section names no version, so the old release uses 3.1.1 and QoS 1."""
    def config(name):
        store = f"kind = postgres\nurl = {database.url}\n" if database else ""
        return f'{store}[bridge "{name}"]\nbroker = mqtt://127.0.0.1:{link.port}\npush = up/#\npull = down/#\n'

    def send_up(numbers):
        for qos in 1, 2:
            relay.put(f"up/{qos}", *numbers, qos=qos)

    def send_down(numbers):
        for number in numbers:
            backend.publish("down/cmd", number)

    def pulled():
        return [row["body"] for row in relay.messages() if '"down/' in row["meta"]]

    def exchange(numbers):
        send_up(numbers)
        send_down(numbers)
        lib.until(pulled, lambda bodies: numbers[-1] in bodies)
        relay.counts("push", backlog=0)

    broker = clients.Mosquitto(world)
    link, numbers = gateway.BadLink(broker, float("inf")), [str(number) for number in range(400)]
    reader = broker.sub("-t", "up/#", "-q", "1", "-C", str(2 * len(numbers) + 1))
    backend = broker.raw().publish("down/state", "retained", retain=True)
    with last_release(world):
        relay = bridged.Relay(world, config("cloud"))
        relay.put("other", "creates the channel")
        lib.until(pulled)
        exchange(numbers[:50])
        link.limit = 0
        send_up(numbers[50:350])
        relay.relay.err.wait_for("event=bridge_offline")
        send_down(numbers[50:350])
        relay.stop()
    link.limit = float("inf")
    relay.configure(config(new_name))
    relay.start()
    exchange(numbers[350:])
    backend.publish("up/end", "marker")
    got = [line.split() for line in reader.messages()]
    for wanted in "up/1", "up/2":
        assert [body for topic, body in got if topic == wanted] == numbers, got
    assert got[-1] == ["up/end", "marker"] and pulled() == ["retained", *numbers], pulled()
    relay.counts("push", lost=0)


def check_set_aside_messages(world, database=None):
    """The old release leaves receipts for the messages of `retried`, and for the outdated value of `replaced`."""
    cloud = gateway.Cloud(world)
    with last_release(world):
        relay = gateway.Gateway(world, database=database, broker=cloud, rules="version = 5")
        relay.refuse("waiting", "1", "2")
        relay.refuse("retried", "1", "2")
        for topic in "replaced", "kept":
            relay.refuse(topic, "old", retain=True)
        cloud.allow("retried")
        relay.pass_time_until(lambda: relay.bridge()["broker"]["refused_waiting"] == 4)
        cloud.allow("retried", "replaced")
        relay.put("replaced", "new", retain=True)
        relay.counts("push", backlog=0)
        relay.stop()
    relay.start()
    relay.refuse("waiting", "3")
    cloud.allow("waiting", "retried", "replaced", "kept")
    relay.put("waiting", "4")
    relay.pass_time_until(lambda: relay.bridge()["broker"]["refused_waiting"] == 0)
    relay.counts("push", backlog=0, lost=0)
    relay.put("ok", "last")
    cloud.bodies_until("ok", "last")
    wanted = {"waiting": ["1", "2", "3", "4"], "retried": ["1", "2"], "replaced": ["new", "old"], "kept": ["old"]}
    assert {name: [body for topic, body in cloud.seen if topic == name] for name in wanted} == wanted, cloud.seen
    assert cloud.retained() == {"replaced": "new", "kept": "old"}


def test_broker_bridge_keeps_both_backlogs(world):
    check_backlogs_at_a_broker(world)


def test_broker_bridge_keeps_both_backlogs_under_a_new_name(world):
    check_backlogs_at_a_broker(world, new_name="renamed")


@postgres.with_servers
def test_broker_bridge_keeps_both_backlogs_on_postgres(world, start):
    check_backlogs_at_a_broker(world, start("fsync = off"))


def test_broker_bridge_delivers_set_aside_messages_once(world):
    check_set_aside_messages(world)


@postgres.with_servers
def test_broker_bridge_delivers_set_aside_messages_once_on_postgres(world, start):
    check_set_aside_messages(world, start("fsync = off"))


releases.allow_build_time(globals())
lib.main(globals())
