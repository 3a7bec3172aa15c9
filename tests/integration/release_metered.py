"""A vehicle at its monthly limit, whose store was rolled back behind a pull with `start = all`. `fill` leaves it and
its depot behind, and `resume` checks and uses them. tests/compat/record.py archives the state between the two, so
`resume` must keep accepting what a release has filled."""
import datetime
import json
import shutil
import time
from pathlib import Path
from typing import Any

import lib
import machine
import postgres
import release_fleet
import release_surface
from release_fleet import DEPOT_PORT, EMBEDDED, KEPT, MQTT, POSTGRES, Node
from releases import lines, run

FILES = ".config depot vehicle vehicle.ticket totals.json".split()
CHANNELS = f"""[channel "*/urgent"]
priority = high
[channel "*"]
read = any
write = any
manage = any
{KEPT}
"""
DEPOT = f"""{MQTT}{CHANNELS}[listen]
address = 127.0.0.1:{DEPOT_PORT}
"""
VEHICLE = f"""{EMBEDDED}{MQTT}{CHANNELS}[node]
accept = local
name = car1
[listen]
address = 127.0.0.1:0
[peer "depot"]
ticket_file = vehicle.ticket
options = uplinks=lo,absent0&metered=INTERFACE
[bridge "state"]
peer = depot
pull = settings
# With a second source, only the stored position tells what the first has delivered.
pull = unused settings
start = all
[bridge "fleet"]
peer = depot
push = up/* up/*
pull = down/* down/*
[limits]
metered_bytes = LIMIT
metered_day = 14
"""
# While only a missing interface is metered, the totals stand still and nothing is held.
COUNTED, UNCOUNTED = "lo", "absent0"
SMALL_LIMIT, LARGE_LIMIT = "100", "1000GB"  # one handshake exceeds the first
MAY, JUNE = "2026-05-14", "2026-06-14"  # the periods that end on these days


class Metered:
    """The operator has the default key and the vehicle's release. All programs run at fixed dates."""

    def __init__(self, world: lib.World, server: postgres.Server | None = None, depot: str = lib.TWOFOLD,
                 vehicle: str = lib.TWOFOLD) -> None:
        release_fleet.require_free(DEPOT_PORT)
        if server:
            world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
        world.write("depot.conf", (POSTGRES if server else EMBEDDED) + DEPOT)
        self.world, self.clock = world, machine.control(world)
        self.depot, self.vehicle = Node(world, "depot", depot), Node(world, "vehicle", vehicle)

    def client(self, *arguments: str, stdin: bytes | None = None) -> lib.Program:
        return run(self.world, self.vehicle.binary, *arguments, stdin=stdin)

    def send(self, node: Node, channel: str, number: int) -> None:
        self.client("pub", node.uri, channel, stdin=lines(number, number)).ends(lib.OK)

    def expect(self, node: Node, channel: str, last: int) -> None:
        found = self.client("sub", node.uri, channel, "--from", "first", "-n", str(last)).ends(lib.OK)[0]
        assert found == lines(1, last), (channel, found)

    def set_date(self, period: str, days_left: int) -> None:
        end = datetime.datetime.fromisoformat(period + "T00:00+00:00").timestamp()
        self.clock.stepped_s = int(end - days_left * machine.DAY - time.time())

    def configure_vehicle(self, interface: str, limit: str) -> None:
        self.world.write("vehicle.conf", VEHICLE.replace("INTERFACE", interface).replace("LIMIT", limit))

    def restart_vehicle(self, interface: str, limit: str = SMALL_LIMIT) -> None:
        if self.vehicle.relay and self.vehicle.relay.is_running():
            machine.stop(self.vehicle.relay)
        self.configure_vehicle(interface, limit)
        self.vehicle.start()

    def wait_meter(self, **fields: Any) -> dict[str, Any]:
        return lib.until(lambda: self.vehicle.status()["metered"], lambda found: found == {**found, **fields})

    def total_of(self, period: str, days_left: int) -> int:
        """The vehicle takes the date from the depot."""
        self.set_date(period, days_left)
        self.restart_vehicle(UNCOUNTED)
        return self.wait_meter(resets=period)["used_bytes"]

    def warnings(self) -> list[str]:
        [row] = lib.until(lambda: self.depot.status("?match=car1").get("fleet", {}).get("peers"))
        return row["warnings"]

    def pass_setting(self, number: int) -> None:
        self.send(self.depot, "settings", number)
        self.expect(self.vehicle, "settings", number)
        lib.until(lambda: self.depot.cursors("settings") == [number + 1])

    def fill(self) -> None:
        """The vehicle has settings 1 and 2, but its cursor at the depot is past 3. Both relays are stopped."""
        self.set_date(MAY, 10)
        self.depot.start()
        self.client("enroll", self.depot.invite("alice", "--expires", "never"), "--as", "depot").ends(lib.OK)
        Path(self.world.write("vehicle.ticket", self.depot.invite("car1", "--expires", "never"))).chmod(0o600)
        for number, period in enumerate((MAY, JUNE), 1):
            self.set_date(period, 9)
            self.restart_vehicle(COUNTED, LARGE_LIMIT)
            self.wait_meter(resets=period)
            self.pass_setting(number)
        machine.stop(self.vehicle.relay)
        earlier_store = shutil.copytree(self.vehicle.data + "/store", self.world.path("earlier-store"))

        totals = {period: self.total_of(period, 8) for period in (MAY, JUNE)}
        assert totals[MAY] > totals[JUNE] > 0, totals
        self.world.write("totals.json", json.dumps(totals))
        self.pass_setting(3)
        lib.until(self.warnings, lambda found: found == ["metered_limit"])
        for node in self.vehicle, self.depot:
            machine.stop(node.relay)
        shutil.rmtree(self.vehicle.data + "/store")
        shutil.move(earlier_store, self.vehicle.data + "/store")

    def check_own_position(self) -> None:
        """The depot's cursor alone would skip setting 3. Without its own position, the pull would fetch all four."""
        self.pass_setting(4)
        [bridge] = (row for row in self.vehicle.status()["bridges"] if row["name"] == "state")
        assert bridge["pull"]["sent"] == 2, bridge

    def check_limit_holds_both_directions(self) -> None:
        directions = (self.vehicle, self.depot, "up/"), (self.depot, self.vehicle, "down/")
        self.restart_vehicle(COUNTED)
        for source, target, prefix in directions:
            self.send(source, prefix + "urgent", 1)
            self.expect(target, prefix + "urgent", 1)
        for source, _, prefix in directions:
            self.send(source, prefix + "bulk", 1)
            lib.until(lambda: any((peer.get("traffic") or {}).get("held_bytes") for peer in source.status()["peers"]))
        self.configure_vehicle(COUNTED, LARGE_LIMIT)
        self.vehicle.command("reload").ends(lib.OK)
        for _, target, prefix in directions:
            self.expect(target, prefix + "bulk", 1)
        lib.until(self.warnings, lambda found: found == [])

    def resume(self) -> None:
        totals = json.loads(Path(self.world.path("totals.json")).read_text("ascii"))
        self.set_date(JUNE, 7)
        self.depot.start()
        lib.until(self.warnings, lambda found: found == ["metered_limit"])  # from $presence, since the vehicle is off
        assert self.total_of(JUNE, 6) == totals[JUNE]
        self.check_own_position()
        assert self.total_of(MAY, 6) == totals[MAY]
        self.check_limit_holds_both_directions()

    def observe(self) -> dict[str, Any]:
        return {self.vehicle.name: release_surface.observe_feature(self.vehicle, "metered")}
