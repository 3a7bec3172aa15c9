"""Copies of retained messages, which a relay since 0.5 appends before retention deletes what no bridge has passed.
`fill` leaves them behind, and `resume` checks and uses them. tests/compat/record.py archives the state between the two,
so `resume` must keep accepting what a release has filled."""
import signal
from typing import Any, NamedTuple

import lib
import machine
import postgres
import release_fleet
import release_surface
from release_fleet import DEPOT_PORT, EMBEDDED, FOREVER, KEPT, MQTT, POSTGRES, Node, session
from releases import objects, run

from mqtt import retained  # release_surface has added tests/interop to the path

FILES = ".config depot vehicle vehicle.conf".split()
MAX_COUNT = 20
DEPOT = f"""{MQTT}[listen]
address = 127.0.0.1:{DEPOT_PORT}
[topic "cars/{{peer}}/cmd/#"]
channel = cmd/{{peer}}
[topic "cars/{{sender}}/#"]
channel = fleet/data
[channel "cmd/*"]
read = any
write = any
manage = group:ops
max_count = {MAX_COUNT}
{KEPT}
[channel "*"]
read = any
write = any
{KEPT}
"""
VEHICLE = f"""{EMBEDDED}{MQTT}[node]
accept = local
[listen]
address = 127.0.0.1:0
[topic "state/#"]
channel = up/data
[topic "cmd/#"]
channel = cmd
[channel "up/*"]
max_count = {MAX_COUNT}
{KEPT}
[channel "*"]
{KEPT}
[peer "depot"]
ticket = TICKET
[bridge "fleet"]
peer = depot
push = up/* fleet/*
pull = cmd/{{self}} cmd
"""


class Direction(NamedTuple):
    """Topics below `written` are stored in the source's `channel`, and appear below `shown` at the target."""
    source: Node
    channel: str
    written: str
    target: Node
    shown: str

    def retain(self, **values: str) -> None:
        for topic, value in values.items():
            self.source.send(self.written + topic, value, retain=True)

    def state(self) -> dict[str, Any]:
        return objects(self.source.channel("info", self.channel, "--json"))[0]

    def evict(self) -> None:
        """Lets retention delete every message that the channel has now. A reload applies retention at once."""
        def first() -> int:
            self.source.command("reload").ends(lib.OK)
            return self.state()["first"]

        head = self.state()["head"]
        self.source.send(self.written + "noise", *["noise"] * MAX_COUNT)
        lib.until(first, lambda seq: seq > head)
        self.source.relay.err.wait_for("event=mqtt_retained_passed_on")

    def received(self) -> dict[str, str]:
        """The target's retained values, once everything that was published so far has arrived."""
        client = self.target.raw().subscribe(self.shown + "marker", qos=1)
        self.source.send(self.written + "marker", "marker")
        client.receive(self.shown + "marker")
        client.disconnect()
        found = retained.retained(self.target, self.shown + "#")
        return {topic.removeprefix(self.shown): value for topic, value in found.items()}


class Copies:
    """The operator has the default key and the vehicle's release."""

    def __init__(self, world: lib.World, server: postgres.Server | None = None, depot: str = lib.TWOFOLD,
                 vehicle: str = lib.TWOFOLD) -> None:
        release_fleet.require_free(DEPOT_PORT)
        if server:
            world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
        world.write("depot.conf", (POSTGRES if server else EMBEDDED) + DEPOT)
        self.world = world
        self.depot, self.vehicle = Node(world, "depot", depot), Node(world, "vehicle", vehicle)
        self.directions = (Direction(self.depot, "cmd/car1", "cars/car1/cmd/", self.vehicle, "cmd/"),
                           Direction(self.vehicle, "up/data", "state/", self.depot, "cars/car1/state/"))

    def client(self, *arguments: str) -> lib.Program:
        return run(self.world, self.vehicle.binary, *arguments)

    def fill(self) -> None:
        """Each end has changed one value and cleared another while the other was offline. Both relays are killed."""
        self.depot.start()
        self.client("enroll", self.depot.invite("alice", "--group", "ops"), "--as", "depot").ends(lib.OK)
        self.world.write("vehicle.conf", VEHICLE.replace("TICKET", self.depot.invite("car1")))
        self.vehicle.start()
        self.vehicle.relay.err.wait_for("event=session_started")
        for way in self.directions:
            values = {"limit": "80", "unlock": "yes", "name": "one"}
            way.retain(**values)
            assert way.received() == values
            lib.until(lambda: way.source.cursors(way.channel) == [way.state()["head"] + 1])
        self.vehicle.raw("sleeper", **FOREVER).subscribe("state/limit", qos=1, retain_handling=2).disconnect()
        for node in self.vehicle, self.depot:
            machine.stop(node.relay)
        for way in self.directions:
            way.source.start()
            way.retain(limit="30", unlock="")
            way.evict()
            way.source.relay.kill()

    def prolong(self) -> None:
        """The outage goes on until retention has deleted the copies too."""
        for way in self.directions:
            way.source.start()
            way.evict()
            way.source.relay.kill()

    def check_subscriber_skips_the_copies(self, way: Direction) -> None:
        way.source.send(way.written + "limit", "last")
        sub = self.client("sub", way.source.uri, way.channel, "--from", "first")
        sub.out.wait_for("last\n")
        sub.signal(signal.SIGINT)  # the session of a killed program would linger in the metrics
        sub.wait()
        assert set(sub.out.text().splitlines()) == {"noise", "marker", "last"}, sub.out.text()

    def resume(self) -> None:
        self.depot.start()
        self.vehicle.start()
        for way in self.directions:
            found = way.received()
            assert found == {"limit": "30", "name": "one"}, (way.channel, found)
            self.check_subscriber_skips_the_copies(way)
        release_fleet.receive(session(self.vehicle, "sleeper"), "state/limit", "30", "last").disconnect()

    def observe(self) -> dict[str, Any]:
        return {node.name: release_surface.observe_node(node) for node in (self.depot, self.vehicle)}
