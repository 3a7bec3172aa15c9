"""A vehicle that has dropped one MQTT message and stranded another, and that stops if it is renamed. `fill` leaves it
and its depot behind, and `resume` checks and uses them. tests/compat/record.py archives the state between the two, so
`resume` must keep accepting what a release has filled."""
import shutil
import socket
from pathlib import Path
from typing import Any

import lib
import machine
import postgres
import release_fleet
import release_surface
from release_fleet import DEPOT_PORT, EMBEDDED, KEPT, MQTT, POSTGRES, Node
from release_side_files import FOLDER, SERVICE_PORT, VEHICLE_PORT
from releases import run

FILES = "depot vehicle vehicle.conf".split()
DEPOT = f"""{MQTT}[listen]
address = 127.0.0.1:{DEPOT_PORT}
[topic "cars/{{sender}}/#"]
channel = fleet/data
[channel "*"]
read = any
write = group:cars
{KEPT}
"""
# Without the bridge's max_age, release 0.8 would warn of the stranded message only from a note of its own.
VEHICLE = f"""{EMBEDDED}{MQTT}refused = drop
[node]
accept = local
on_rename = stop
[listen]
address = 127.0.0.1:{VEHICLE_PORT}
[peer "depot"]
ticket = TICKET
join = yes
[service "login"]
address = tcp:127.0.0.1:{SERVICE_PORT}
allow = group:ops@depot
[topic "#"]
channel = up/data
[channel "*"]
{KEPT}
[bridge "fleet"]
peer = depot
max_age = 50y
push = up/* fleet/*
"""
TOO_LARGE = bytes(1500000)


class Vehicle(Node):
    def start_with_fallback(self, name: str) -> None:
        self.relay = run(self.world, "env", "TWOFOLD_FALLBACK=yes", self.binary, "relay", "--data", self.data,
                         "-c", FOLDER + "vehicle.conf", "--name", name)

    def start(self) -> None:
        self.start_with_fallback("car1")
        self.port = int(self.relay.err.wait_match(r"event=listening gateway=mqtt address=\S+:(\d+)\s")[1])
        self.relay.err.wait_for("event=session_started")

    def edit(self, old: str, new: str) -> None:
        path = Path(self.world.path("vehicle.conf"))
        path.write_text(path.read_text("ascii").replace(old, new), "ascii")
        self.command("reload").ends(lib.OK)


class Warnings:
    def __init__(self, world: lib.World, server: postgres.Server | None = None, depot: str = lib.TWOFOLD,
                 vehicle: str = lib.TWOFOLD) -> None:
        release_fleet.require_free(DEPOT_PORT, VEHICLE_PORT)
        if server:
            world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
        world.write("depot.conf", (POSTGRES if server else EMBEDDED) + DEPOT)
        self.world = world
        self.depot, self.vehicle = Node(world, "depot", depot), Vehicle(world, "vehicle", vehicle)

    def wait_warnings(self, *warnings: str) -> None:
        lib.until(lambda: self.depot.status("?match=car1").get("fleet", {}).get("peers", []),
                  lambda rows: [set(row["warnings"]) for row in rows] == [set(warnings)])

    def fill(self) -> None:
        """The vehicle's [topic] section is correct again. Both relays are stopped."""
        self.depot.start()
        ticket = self.depot.invite("car1", "--group", "cars", "--expires", "never")
        self.world.write("vehicle.conf", VEHICLE.replace("TICKET", ticket))
        self.vehicle.start()
        self.vehicle.raw(version=4).publish("picture", TOO_LARGE).publish("gps", "sent").disconnect()
        self.wait_warnings("mqtt_dropped")
        self.vehicle.edit("= up/data", "= upp/data")
        self.vehicle.send("door", "stranded")
        self.wait_warnings("mqtt_dropped", "mqtt_stranded")
        self.vehicle.edit("= upp/data", "= up/data")
        for node in self.vehicle, self.depot:
            machine.stop(node.relay)

    def check_clone_stops_on_its_lifeline(self) -> None:
        """lifeline.conf has on_rename as a comment. It runs because the port of the other files is taken."""
        clone = Vehicle(self.world, "clone", self.vehicle.binary)
        shutil.copytree(self.vehicle.data, clone.data)
        with socket.create_server(("127.0.0.1", VEHICLE_PORT)):
            clone.start_with_fallback("car2")
            clone.relay.err.wait_for("event=fallback")
            status = clone.status()
            assert status["fallback"]["using"] == "lifeline.conf", status["fallback"]
            assert "connects to nobody" in status["enrollments"][0]["reason"], status["enrollments"]
            machine.stop(clone.relay)

    def resume(self) -> None:
        self.depot.start()
        self.check_clone_stops_on_its_lifeline()
        self.wait_warnings("mqtt_dropped", "mqtt_stranded")  # from $presence, since the vehicle is off
        backend = self.depot.raw().subscribe("cars/+/door", qos=1)
        self.vehicle.start()
        self.vehicle.relay.err.wait_for("event=mqtt_stranded channel=upp/data messages=1")
        self.vehicle.edit("peer = depot\n", "peer = depot\npush = upp/data fleet/data\n")
        backend.receive("cars/car1/door", "stranded")
        self.wait_warnings("mqtt_dropped")  # a new report, so it comes from the vehicle's note

    def observe(self) -> dict[str, Any]:
        return {self.depot.name: release_surface.observe_feature(self.depot, "fleet_warning")}
