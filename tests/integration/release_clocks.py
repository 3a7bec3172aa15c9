"""A vehicle without a clock battery, whose bridge has corrected the times of its messages by the depot's clock. `fill`
leaves both behind, and `resume` checks and uses them. tests/compat/record.py archives the state between the two, so
`resume` must keep accepting what a release has filled."""
import json
import time
from pathlib import Path
from typing import Any

import lib
import machine
import postgres
import release_fleet
from machine import DAY
from release_fleet import DEPOT_PORT, EMBEDDED, KEPT, MQTT, POSTGRES, Node
from releases import objects, run

FILES = ".config clocks.json depot vehicle vehicle.conf".split()
DEPOT = f"""{MQTT}[listen]
address = 127.0.0.1:{DEPOT_PORT}
[channel "up"]
read = group:ops
write = group:cars
manage = group:ops
{KEPT}
"""
VEHICLE = f"""{EMBEDDED}{MQTT}[node]
accept = local
name = car1
[listen]
address = 127.0.0.1:0
[peer "depot"]
ticket = TICKET
[channel "*"]
{KEPT}
[bridge "fleet"]
peer = depot
push = up up
"""
BOOT_SECONDS = 10
SLACK_SECONDS = 15  # a busy depot tells its time late


class Machine(Node):
    """A relay with a clock of its own."""

    def __init__(self, world: lib.World, name: str, binary: str) -> None:
        super().__init__(world, name, binary)
        self.clock = machine.control(world, name + ".machine")

    def command(self, name: str, *options: str) -> lib.Program:
        controls = "TF_MACHINE=" + self.world.path(self.name + ".machine")
        return run(self.world, "env", controls, self.binary, name, "--data", self.data, *options)

    def now(self) -> float:
        return time.time() + self.clock.stepped_s + self.clock.passed_s

    def boot(self, reading: float, boot_id: int) -> None:
        self.clock.stepped_s, self.clock.boot = round(reading - time.time()), boot_id
        self.start()


class Clocks:
    """The operator has the default key, the remote "depot" and the vehicle's release."""

    def __init__(self, world: lib.World, server: postgres.Server | None = None, depot: str = lib.TWOFOLD,
                 vehicle: str = lib.TWOFOLD) -> None:
        release_fleet.require_free(DEPOT_PORT)
        if server:
            world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
        world.write("depot.conf", (POSTGRES if server else EMBEDDED) + DEPOT)
        self.world, self.server = world, server
        self.vehicle, self.depot = Machine(world, "vehicle", vehicle), Machine(world, "depot", depot)

    def client(self, *arguments: str) -> bytes:
        return run(self.world, self.vehicle.binary, *arguments).ends(lib.OK)[0]

    def names(self, count: int) -> list[list]:
        """The fields by which a backend recognizes each message."""
        out = self.client("sub", "depot", "up", "--from", "first", "--wait-for-channel", "--json", "--fingerprint",
                          "-n", str(count))
        return [[message[key] for key in ("source_time", "source_seq", "fingerprint")] for message in objects(out)]

    def publish(self, seq: int) -> bool:
        """Returns whether the message has arrived with the depot's time."""
        earliest = self.depot.now() - SLACK_SECONDS
        self.client("pub", self.vehicle.uri, "up", "reading")
        latest = self.depot.now() + SLACK_SECONDS
        return earliest < self.names(seq)[-1][0] / 1000 < latest

    def fill(self) -> None:
        """The vehicle has sent one message with the right time, and one after it was parked for a day."""
        self.depot.boot(time.time() - DAY, 1)
        if self.server:
            postgres.set_database_clock(self.server, -DAY)
        self.client("enroll", self.depot.invite("alice", "--group", "ops", "--expires", "never"), "--as", "depot")
        ticket = self.depot.invite("car1", "--group", "cars", "--expires", "never")
        self.world.write("vehicle.conf", VEHICLE.replace("TICKET", ticket))
        self.vehicle.boot(self.depot.now(), 1)
        assert self.publish(1)
        machine.stop(self.vehicle.relay)
        machine.stop(self.depot.relay)
        if self.server:
            postgres.set_database_clock(self.server, 0)
        self.depot.boot(time.time(), 2)
        self.vehicle.boot(self.vehicle.now() + BOOT_SECONDS, 2)
        assert self.publish(2)
        names = self.names(2)
        machine.stop(self.vehicle.relay)
        machine.stop(self.depot.relay)
        self.world.write("clocks.json", json.dumps({"names": names, "vehicle": self.vehicle.now(),
                                                    "depot": self.depot.now()}))

    def resume(self) -> None:
        """The vehicle was parked for another day. A refill must repeat the times that it has sent before."""
        saved = json.loads(Path(self.world.path("clocks.json")).read_text("ascii"))
        if self.server:
            postgres.set_database_clock(self.server, round(saved["depot"] + DAY - time.time()))
        self.depot.boot(saved["depot"] + DAY, 3)
        self.vehicle.boot(saved["vehicle"] + BOOT_SECONDS, 3)
        assert self.publish(3)
        names = self.names(3)
        assert names[:2] == saved["names"], (names, saved)
        self.client("channel", "delete", "depot", "up", "--refill")
        assert self.names(3) == names

    def observe(self) -> dict[str, Any]:
        return {}
