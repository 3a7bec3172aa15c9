"""A depot and two vehicles in an outage, with the stored state that release 0.4 added. `fill` leaves it behind, and
`resume` checks and uses it. tests/compat/record.py archives the state between the two, so `resume` must keep accepting
what a release has filled."""
import shutil
from typing import Any

import lib
import machine
import postgres
import release_fleet
import release_surface
from release_fleet import DEPOT_PORT, EMBEDDED, FOREVER, KEPT, MQTT, POSTGRES, Node, receive, session
from releases import lines, objects, run

from mqtt import limited, wire  # release_surface has added tests/interop to the path

FILES = ".config depot moving moving.conf parked parked.conf".split()
REFUSED = "mqtt-refused/cloud"
NOT_AUTHORIZED = 0x87
DEPOT = f"""{MQTT}[listen]
address = 127.0.0.1:{DEPOT_PORT}
[topic "cloud/#"]
channel = cloud
[channel "cars/{{peer}}/*"]
write = {{peer}}
read = any
manage = group:ops
[channel "mqtt"]
read = any
write = any
max_count = 10
{KEPT}
[channel "*"]
read = any
write = any
{KEPT}
[bridge "cloud"]
version = 5
client_id = depot
push = cloud/#
"""
VEHICLE = f"""{EMBEDDED}when_full = delete_sent
{MQTT}[node]
accept = local
[listen]
address = 127.0.0.1:0
[peer "depot"]
ticket = TICKET
[bridge "fleet"]
peer = depot
push = up/* cars/{{self}}/*
push = secret cars/other/secret
pull = cmd/{{self}} cmd
"""
PARKED_ROW = {"state": "offline", "backlog": 3, "stalled": True, "lost": 7, "waiting": 2, "store": "ok"}


def deny_one_topic(publish: Any) -> int | None:
    return NOT_AUTHORIZED if publish.topic == "cloud/denied" else None


class Outage:
    """The operator has the default key, the remote "depot" and the vehicles' release. The broker is a mock."""

    def __init__(self, world: lib.World, server: postgres.Server | None = None, depot: str = lib.TWOFOLD,
                 vehicle: str = lib.TWOFOLD) -> None:
        release_fleet.require_free(DEPOT_PORT)
        if server:
            world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
        self.world, self.broker = world, limited.Limited()
        world.write("depot.conf", f"{POSTGRES if server else EMBEDDED}{DEPOT}"
                                  f"broker = mqtt://127.0.0.1:{self.broker.port}\n")
        self.depot = Node(world, "depot", depot)
        self.moving, self.parked = Node(world, "moving", vehicle), Node(world, "parked", vehicle)

    def client(self, *arguments: str, stdin: bytes | None = None) -> lib.Program:
        return run(self.world, self.moving.binary, *arguments, stdin=stdin)

    def put(self, node: Node, channel: str, first: int, last: int) -> None:
        self.client("pub", node.uri, channel, stdin=lines(first, last)).succeeds()

    def holds(self, node: Node, channel: str, first: int, last: int) -> None:
        """Waits for the last line. The channel must then have exactly these lines."""
        sub = self.client("sub", node.uri, channel, "--from", "first", "--wait-for-channel")
        sub.out.wait_for(lines(last, last))
        sub.kill()
        found = self.client("cat", node.uri, channel).succeeds()
        assert found == lines(first, last), (channel, found)

    def wait_row(self, name: str, **fields: object) -> dict[str, Any]:
        def look() -> dict[str, Any]:
            rows = self.depot.status().get("fleet", {}).get("peers", [])
            return next((row for row in rows if row["name"] == name), {})
        return lib.until(look, lambda row: row == {**row, **fields})

    def follow_trips(self, *options: str) -> lib.Program:
        return self.client("sub", "depot", "trips/*", "--durable", "trips", "--from", "new", *options)

    def enroll(self) -> None:
        self.client("enroll", self.depot.invite("alice", "--group", "ops"), "--as", "depot").ends(lib.OK)
        for car in self.moving, self.parked:
            self.world.write(car.name + ".conf", VEHICLE.replace("TICKET", self.depot.invite(car.name)))
            car.start()
            self.put(car, "up/gps", 1, 2)
            self.put(self.depot, "cmd/" + car.name, 1, 2)
            self.holds(self.depot, f"cars/{car.name}/gps", 1, 2)
            self.holds(car, "cmd", 1, 2)
            lib.until(lambda: self.depot.cursors("cmd/" + car.name) == car.cursors("up/gps") == [3])

    def fill_positions_and_fleet_table(self) -> None:
        """Only the depot's positions show that messages 3 to 5 of `moving` have arrived: the vehicle is rolled back,
        and the depot has deleted them. `parked` loses messages 3 to 9, and may not push its secrets."""
        depot, moving, parked = self.depot, self.moving, self.parked
        machine.stop(depot.relay)
        self.put(moving, "up/gps", 3, 5)
        self.put(moving, "up/log", 1, 3)
        self.put(parked, "up/gps", 3, 10)
        self.put(parked, "secret", 1, 3)
        parked.channel("trim", "up/gps", "--before", "10")
        for car in moving, parked:
            machine.stop(car.relay)
        shutil.copytree(moving.data + "/store", self.world.path("image"))

        for node in depot, moving, parked:
            node.start()
        self.holds(depot, "cars/moving/gps", 1, 5)
        self.holds(depot, "cars/moving/log", 1, 3)
        self.wait_row("parked", state="stalled", backlog=3, lost=7)
        for car in moving, parked:
            machine.stop(car.relay)
        depot.channel("trim", "cars/moving/gps", "--before", "6")
        depot.channel("delete", "cars/moving/log")
        for car in moving, parked:
            self.put(depot, "cmd/" + car.name, 3, 4)
        self.wait_row("parked", **PARKED_ROW)
        machine.stop(depot.relay)

        shutil.rmtree(moving.data + "/store")
        shutil.move(self.world.path("image"), moving.data + "/store")
        moving.start()
        self.put(moving, "up/gps", 6, 7)
        moving.relay.kill()
        depot.start()

    def fill_pattern_cursor(self) -> None:
        """Lines 1 and 2 precede the first run, 3 is confirmed, and 4 to 6 wait. The last two are in a new channel."""
        self.put(self.depot, "trips/old", 1, 2)
        sub = self.follow_trips("-v", "-n", "1")
        sub.err.wait_for("watching ")
        self.put(self.depot, "trips/begun", 3, 3)
        assert sub.ends(lib.OK)[0] == lines(3, 3)
        self.put(self.depot, "trips/begun", 4, 4)
        self.put(self.depot, "trips/unseen", 5, 6)

    def fill_mqtt_queues(self) -> None:
        """Retention deletes the first two messages of each session from the channel, so only its queue has them."""
        def has_evicted() -> bool:
            camera = self.depot.raw().send(*[wire.publish(5, "camera", "frame")] * 100)
            camera.publish("camera", "frame").disconnect()
            return objects(self.depot.channel("info", "mqtt", "--json"))[0]["first"] > queued

        self.depot.raw("sleeper", **FOREVER).subscribe("wake", qos=1).disconnect()
        self.depot.raw("worker", **FOREVER).subscribe("$share/pool/jobs", qos=1).disconnect()
        for topic in "wake", "jobs":
            self.depot.send(topic, "1", "2")
        queued = objects(self.depot.channel("info", "mqtt", "--json"))[0]["head"]
        lib.until(has_evicted)
        for topic in "wake", "jobs":
            self.depot.send(topic, "3")

    def wait_set_aside(self, count: int) -> None:
        self.depot.wait_metric("bridge_refused_messages{bridge=cloud}", count)

    def fill_set_aside(self) -> None:
        """The broker has refused three messages. The first was sent again on request, and two wait."""
        def refuse(*bodies: str) -> None:
            self.broker.judge = deny_one_topic
            self.depot.send("cloud/denied", *bodies, content_type="text/plain")
            self.depot.send("cloud/allowed", "after " + bodies[-1])
            self.broker.wait_for("after " + bodies[-1])
            self.wait_set_aside(len(bodies))

        refuse("1")
        self.broker.judge = lambda _publish: None
        self.client("pub", "depot", REFUSED, "resend").succeeds()
        self.wait_set_aside(0)
        refuse("2", "3")
        head = objects(self.depot.channel("info", "cloud", "--json"))[0]["head"]
        lib.until(lambda: self.depot.cursors("cloud") == [head + 1])

    def fill(self) -> None:
        """The depot and `moving` are killed."""
        self.depot.start()
        self.enroll()
        self.fill_positions_and_fleet_table()
        self.fill_set_aside()
        self.fill_pattern_cursor()
        self.fill_mqtt_queues()
        self.depot.relay.kill()

    def check_fleet_table(self) -> None:
        row = self.wait_row("parked", **PARKED_ROW)
        assert row["stall_reason"].startswith("secret: channel_not_found"), row
        self.parked.start()
        self.holds(self.parked, "cmd", 1, 4)
        self.put(self.parked, "up/gps", 11, 11)
        sub = self.client("sub", "depot", "cars/parked/gps", "--from", "first", "-n", "4")
        assert sub.succeeds() == lines(1, 2) + lines(10, 11)
        self.wait_row("parked", state="stalled", backlog=3, lost=7, waiting=0)

    def check_positions(self) -> None:
        self.moving.start()
        self.put(self.moving, "up/gps", 8, 8)
        self.put(self.moving, "up/log", 4, 4)
        self.holds(self.depot, "cars/moving/gps", 6, 8)
        self.holds(self.depot, "cars/moving/log", 4, 4)
        self.holds(self.moving, "cmd", 1, 4)
        self.wait_row("moving", state="up", backlog=0, lost=0, key_conflict=False)

    def check_pattern_cursor(self) -> None:
        self.put(self.depot, "trips/old", 7, 7)
        found = self.follow_trips("-n", "4").ends(lib.OK)[0]
        assert sorted(found.splitlines()) == lines(4, 7).splitlines(), found

    def check_mqtt_queues(self) -> None:
        for name, topic in ("sleeper", "wake"), ("worker", "jobs"):
            self.depot.send(topic, "4")
            receive(session(self.depot, name), topic, "1", "2", "3", "4").disconnect()

    def check_set_aside(self) -> None:
        self.wait_set_aside(2)
        self.broker.judge = lambda _publish: None
        self.client("pub", "depot", REFUSED, "resend").succeeds()
        self.wait_set_aside(0)
        self.depot.send("cloud/allowed", "last")
        self.broker.wait_for("last")
        assert self.broker.bodies() == ["2", "3", "last"], self.broker.bodies()
        assert self.broker.taken[0].properties == {"content_type": "text/plain"}

    def resume(self, is_held: bool = False) -> None:
        self.broker.judge = deny_one_topic  # a bridge retries as soon as it starts
        self.broker.taken.clear()
        self.depot.start()
        if is_held:
            self.depot.command("peer", "resume").succeeds()
        self.check_set_aside()
        self.check_fleet_table()
        self.check_positions()
        self.check_pattern_cursor()
        self.check_mqtt_queues()

    def observe(self) -> dict[str, Any]:
        """The metrics and status fields of the depot and the stalled vehicle, after `resume`."""
        return {node.name: release_surface.observe_node(node) for node in (self.depot, self.parked)}
