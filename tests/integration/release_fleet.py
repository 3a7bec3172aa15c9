"""A depot, a vehicle and a broker. `fill` leaves every kind of stored state behind, and `resume` checks and uses it.
tests/compat/record.py archives the state between the two, so `resume` must keep accepting what a release has filled."""
import json
import socket
from pathlib import Path

import lib
import machine
import release_surface
from admin import Admin
from releases import objects, run

from mqtt import clients, retained, wire  # release_surface has added tests/interop to the path

# Tickets, remotes and stores hold these addresses, so they are fixed. The ports are below the ephemeral range.
DEPOT_PORT, BROKER_PORT = 17423, 17424
FILES = ".config depot depot.conf tickets.json vehicle vehicle.conf vehicle.ticket gone.key old.key new.key".split()
EMBEDDED = "[store]\nsegment_size = 256KiB\n"
POSTGRES = "[store]\nkind = postgres\nurl = postgresql:///postgres?user=postgres\n"
# Nothing expires, so that the results do not depend on the date.
MQTT = "[mqtt]\naddress = 127.0.0.1:0\nanonymous = yes\nsession_expiry = 50y\n"
KEPT = "max_age = 50y\ndedup_age = forever"
FOREVER = {"clean": False, "session_expiry": 0xffffffff}
DEPOT = f"""{MQTT}[listen]
address = 127.0.0.1:{DEPOT_PORT}
[topic "cars/{{peer}}/cmd/#"]
channel = cmd/{{peer}}
[topic "cars/{{sender}}/#"]
channel = fleet/data
[channel "fleet/*"]
write = group:cars
read = any
manage = group:ops
[channel "own/{{peer}}"]
write = {{peer}}
[channel "*"]
read = any
write = any
manage = group:ops
{KEPT}
[bridge "cloud"]
broker = mqtt://127.0.0.1:{BROKER_PORT}
client_id = depot
push = cars/+/gps fleet/
pull = cfg/#
"""
VEHICLE = f"""{EMBEDDED}{MQTT}[node]
name = car1
accept = local
[listen]
address = 127.0.0.1:0
[topic "gps"]
channel = up/data
[topic "cmd/#"]
channel = cmd
[channel "*"]
{KEPT}
[peer "depot"]
ticket_file = vehicle.ticket
options = compress=yes
join = yes
[bridge "fleet"]
peer = depot
push = up/* fleet/*
pull = cmd/{{self}} cmd
"""


class Node(Admin):
    """A relay, and the command line of its own release."""

    def __init__(self, world, name, binary):
        super().__init__(world, name)
        self.name, self.binary = name, binary
        self.relay = self.uri = self.port = None

    def start(self):
        self.relay = self.command("relay", "-c", self.name + ".conf", "--print-uri")
        self.port = int(self.relay.err.wait_match(r"event=listening gateway=mqtt address=\S+:(\d+)\s")[1])
        self.uri = self.relay.out.wait_match(r"(twofold://[^?\n]+)[?\n]")[1].decode()

    def command(self, name, *options):
        return run(self.world, self.binary, name, "--data", self.data, *options)

    def invite(self, *options: str) -> str:
        return self.command("invite", *options).succeeds().decode().strip()

    def channel(self, verb, *arguments):
        return run(self.world, self.binary, "channel", verb, self.uri, *arguments).succeeds()

    def cursors(self, channel):
        return [cursor["next"] for cursor in json.loads(self.channel("info", channel, "--json"))["cursors"]]

    def raw(self, client_id="", version=5, **options):
        return wire.Connection(self.port, version).connect(client_id, **options)

    def send(self, topic, *bodies, **options):
        client = self.raw()
        for body in bodies:
            client.publish(topic, body, **options)
        client.disconnect()


def receive(client, topic, *bodies):
    for body in bodies:
        client.receive(topic, body)
    return client


def leave_mqtt_state_and_kill(node):
    node.send("state/trimmed", "saved", retain=True)
    node.send("state/cleared", "set", retain=True)
    node.channel("trim", "mqtt", "--before", str(2**62))
    node.send("state/cleared", "", retain=True)
    node.send("state/logged", "replayed", retain=True)
    node.raw("watcher", **FOREVER).subscribe("wills/#", qos=1, subscription_id=7).disconnect()
    node.raw("worker", **FOREVER).subscribe("$share/pool/jobs", qos=1).disconnect()
    node.send("jobs", "waiting")
    node.raw("polite", will=wire.will("wills/polite", "withdrawn", qos=1)).disconnect()
    doomed = node.raw("doomed", will=wire.will("wills/doomed", "gone", qos=1, content_type="text/plain"))
    reader = node.raw("reader", **FOREVER).subscribe("once", qos=2)
    writer = node.raw("writer", **FOREVER)
    writer.send(wire.publish(5, "once", "unreleased", qos=2, id=9)).expect(wire.PUBREC, id=9)
    reader.receive("once", "unreleased", ack=False)
    node.relay.kill()
    for client in doomed, reader, writer:
        client.close()


def session(node, name, version=5):
    client = node.raw(name, version, **FOREVER)
    assert client.connack.session_present, (node.name, name)
    return client


def check_mqtt_state(node):
    assert retained.retained(node, "state/#") == {"state/trimmed": "saved", "state/logged": "replayed"}
    watcher = session(node, "watcher")
    watcher.receive("wills/doomed", "gone", properties={"content_type": "text/plain", "subscription_id": [7]})
    watcher.publish("wills/end").receive("wills/end")
    session(node, "worker").receive("jobs", "waiting")
    writer = session(node, "writer")
    writer.send(wire.publish(5, "once", "unreleased", qos=2, id=9, dup=True)).expect(wire.PUBREC, id=9)
    writer.send(wire.ack(wire.PUBREL, 9)).expect(wire.PUBCOMP, id=9, reason=0)
    writer.publish("once", "next", qos=2)
    receive(session(node, "reader"), "once", "unreleased", "next")


def require_free(*ports: int) -> None:
    for port in ports:
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError as error:
            raise lib.Skip(f"the recorded port {port} is in use") from error


class Fleet:
    """The operator has the default key, the remote "depot" and the vehicle's release."""

    def __init__(self, world, server=None, depot=lib.TWOFOLD, vehicle=lib.TWOFOLD):
        require_free(DEPOT_PORT, BROKER_PORT)
        if server:
            world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
        self.world, self.store = world, POSTGRES if server else EMBEDDED
        self.depot, self.vehicle = Node(world, "depot", depot), Node(world, "vehicle", vehicle)
        self.broker = self.cloud = None

    def client(self, *arguments):
        return run(self.world, self.vehicle.binary, *arguments)

    def invite(self, *options):
        return self.depot.invite("--expires", "never", *options)

    def enroll(self, ticket, key, *options):
        return self.client("enroll", ticket, "-i", self.world.key(key), "--as", key, *options)

    def start_broker(self):
        self.broker = clients.Mosquitto(self.world, f"listener {BROKER_PORT} 127.0.0.1\nallow_anonymous true")
        self.cloud = self.broker.raw().subscribe("fleet/#", qos=1).publish("cfg/limit", "50", retain=True)

    def fill_registry(self):
        tickets = {"shared": self.invite("--group", "cars", "--uses", "4"), "revoked": self.invite("--uses", "2"),
                   "used": self.invite("alice", "--group", "ops"), "open": self.invite("bob", "--group", "ops")}
        self.client("enroll", tickets["used"], "--as", "depot").ends(lib.OK)
        self.client("remote", "add", "tuned", "depot?keepalive=20s&compress=yes").succeeds()
        self.enroll(tickets["shared"], "gone", "--name", "stolen").ends(lib.OK)
        keep_ticket = ("--keep-ticket",) if self.depot.binary == lib.TWOFOLD else ()  # 0.8 always keeps it
        self.depot.command("peer", "rm", "stolen", *keep_ticket).ends(lib.OK)
        self.enroll(tickets["shared"], "old", "--name", "van").ends(lib.OK)
        self.enroll(self.invite("van", "--replace"), "new").ends(lib.OK)
        self.depot.command("peer", "revoke", tickets["revoked"]).ends(lib.OK)
        self.world.write("tickets.json", json.dumps(tickets))
        Path(self.world.write("vehicle.ticket", tickets["shared"])).chmod(0o600)

    def fill(self):
        """In each direction, messages 1 and 2 have crossed the bridges, and 3 and 4 wait. Both relays are killed."""
        depot, vehicle = self.depot, self.vehicle
        self.world.write("depot.conf", self.store + DEPOT)
        self.world.write("vehicle.conf", VEHICLE)
        self.start_broker()
        depot.start()
        self.fill_registry()
        vehicle.start()
        backend = depot.raw("backend", **FOREVER).subscribe("cars/#", qos=1)
        device = vehicle.raw("device", 4, **FOREVER).subscribe("cmd/#", qos=1)
        vehicle.send("gps", "1", "2", retain=True)
        receive(backend, "cars/car1/gps", "1", "2").disconnect()
        receive(self.cloud, "fleet/cars/car1/gps", "1", "2")
        depot.send("cars/car1/cmd/go", "1", "2")
        receive(device, "cmd/go", "1", "2").disconnect()
        depot.raw().subscribe("cfg/#").receive("cfg/limit", "50")
        self.wait_for_cursors(3)
        for program in vehicle.relay, depot.relay, self.broker.program:
            machine.stop(program)
        for node, topic in (depot, "cars/car1/cmd/go"), (vehicle, "gps"):
            node.start()
            node.send(topic, "3", "4")
            leave_mqtt_state_and_kill(node)

    def wait_for_cursors(self, seq):
        """A bridge that did not recognize its cursor would leave it behind and add a second one."""
        for node, channel in (self.vehicle, "up/data"), (self.depot, "cmd/car1"), (self.depot, "fleet/data"):
            assert lib.until(lambda: node.cursors(channel), lambda found: seq in found) == [seq], channel

    def check_registry(self):
        def listed(what, *fields):
            rows = objects(self.depot.command("peer", what, "--json").succeeds())
            return {row["name"]: [row[field] for field in fields] for row in rows}

        tickets = json.loads(Path(self.world.path("tickets.json")).read_text("ascii"))
        assert listed("ls", "groups") == {"alice": [["ops"]], "car1": [["cars"]], "van": [["cars"]]}
        assert listed("invites", "uses", "used") == {None: [4, 3], "bob": [1, 0]}
        self.client("pub", "new", "own/van", "x").succeeds()
        assert "forbidden" in self.client("pub", "new", "own/car1", "x").ends(lib.REFUSED)[1]
        for remote in "gone", "old":
            self.client("pub", remote, "open", "x").ends(lib.REFUSED)
        self.client("enroll", tickets["shared"], "-i", "gone.key", "--as", "back", "--name", "back").ends(lib.REFUSED)
        for ticket, name in ("revoked", "car2"), ("used", "car2"), ("shared", "stolen"):
            self.enroll(tickets[ticket], "car2", "--name", name).ends(lib.REFUSED)
        self.enroll(tickets["shared"], "car2", "--name", "car2").ends(lib.OK)
        self.client("pub", "car2", "own/car2", "x").succeeds()
        self.enroll(tickets["open"], "bob").ends(lib.OK)
        self.client("channel", "trim", "bob", "fleet/data", "--before", "2").succeeds()
        assert listed("invites") == {}
        # The depot lists a refused peer only after a delayed write to its store.
        lib.until(lambda: sorted(row["name"] for row in self.depot.status()["fleet"]["refused"]),
                  lambda names: names == ["stolen", "van"])

    def resume(self, is_held=False):
        depot, vehicle = self.depot, self.vehicle
        self.start_broker()
        depot.start()
        if is_held:
            depot.command("peer", "resume").succeeds()
        vehicle.start()
        vehicle.send("gps", "5")
        receive(session(depot, "backend"), "cars/car1/gps", "3", "4", "5")
        pushed = [*iter(lambda: self.cloud.receive("fleet/cars/car1/gps").payload, b"5")]
        if b"2" in pushed:  # the broker has lost its state, so a depot of 0.4 sends the retained message again
            pushed.remove(b"2")
        assert pushed == [b"3", b"4"], pushed
        depot.send("cars/car1/cmd/go", "5")
        receive(session(vehicle, "device", 4), "cmd/go", "3", "4", "5")
        self.wait_for_cursors(6)
        for remote in "depot", "tuned":
            stored = objects(self.client("cat", remote, "fleet/data", "--json").succeeds())
            assert [message["source_seq"] for message in stored] == [1, 2, 3, 4, 5], stored
        assert retained.retained(depot, "cars/#") == {"cars/car1/gps": "2"}
        assert retained.retained(depot, "cfg/#") == {"cfg/limit": "50"}
        for node in depot, vehicle:
            check_mqtt_state(node)
        self.check_registry()

    def observe(self):
        """The metrics and status fields of both relays, after `resume`."""
        found = {}
        for node in self.depot, self.vehicle:
            client = session(node, "watcher")
            found[node.name] = release_surface.observe_node(node)
            client.disconnect()
        return found
