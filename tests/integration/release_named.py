"""A durable reader that has asked for a channel inside its own pattern, and a vehicle that lacks one of its addresses.
`fill` leaves them behind, and `resume` checks and uses them. tests/compat/record.py archives the state between the
two, so `resume` must keep accepting what a release has filled."""
import shlex
from typing import Any

import lib
import machine
import postgres
import release_fleet
import release_surface
from release_fleet import DEPOT_PORT, EMBEDDED, KEPT, MQTT, POSTGRES, Node
from releases import run

FILES = ".config depot vehicle vehicle.conf".split()
DEPOT = f"""max_size = 1GiB
keep_for = billing
{MQTT}[listen]
address = 127.0.0.1:{DEPOT_PORT}
[channel "cars/*"]
read = group:ops
write = group:ops, group:cars
keep_unread = yes
max_count = 1
{KEPT}
"""
# The second address is reserved for documentation, so no machine has it.
VEHICLE = f"""{EMBEDDED}{MQTT}[node]
accept = local
name = car1
[listen]
address = 127.0.0.1:0
address = 203.0.113.7:7420
[peer "depot"]
ticket = TICKET
[bridge "fleet"]
peer = depot
push = up/* cars/*
"""
PATTERN, NAMED, MATCHED = "cars/*", "cars/named", "cars/matched"


class Named:
    """The reader has the default key, the remote "depot" and the vehicle's release."""

    def __init__(self, world: lib.World, server: postgres.Server | None = None, depot: str = lib.TWOFOLD,
                 vehicle: str = lib.TWOFOLD) -> None:
        release_fleet.require_free(DEPOT_PORT)
        if server:
            world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
        world.write("depot.conf", (POSTGRES if server else EMBEDDED) + DEPOT)
        self.world = world
        self.depot, self.vehicle = Node(world, "depot", depot), Node(world, "vehicle", vehicle)

    def client(self, *arguments: str) -> bytes:
        return run(self.world, self.vehicle.binary, *arguments).ends(lib.OK)[0]

    def publish(self, channel: str, *bodies: str) -> None:
        for body in bodies:
            self.client("pub", "depot", channel, body)

    def expect(self, channels: str, *bodies: str) -> None:
        out = self.client("sub", "depot", channels, "--durable", "billing", "--from", "first", "-n", str(len(bodies)))
        assert tuple(out.decode().split()) == bodies, out

    def wait_readers(self, *subscriptions: str) -> dict[str, list[str]]:
        """Returns the command that releases each subscription."""
        def look() -> dict[str, list[str]]:
            commands = [shlex.split(row["release"]) for row in self.depot.status()["unread"]["readers"]]
            return {word: command for command in commands for word in command if word.startswith("cars/")}

        return lib.until(look, lambda found: found.keys() == set(subscriptions))

    def wait_warning(self) -> None:
        lib.until(lambda: self.depot.status("?match=car1").get("fleet", {}).get("peers", []),
                  lambda rows: [row["warnings"] for row in rows] == [["address_missing"]])

    def fill(self) -> None:
        """In each channel, the reader has message 1, and 2 and 3 wait. Both relays are stopped."""
        self.depot.start()
        self.client("enroll", self.depot.invite("alice", "--group", "ops"), "--as", "depot")
        ticket = self.depot.invite("car1", "--group", "cars", "--expires", "never")
        self.world.write("vehicle.conf", VEHICLE.replace("TICKET", ticket))
        self.vehicle.start()
        self.wait_warning()
        self.publish(MATCHED, "1")
        self.expect(PATTERN, "1")
        self.publish(NAMED, "1")
        self.expect(NAMED, "1")
        for channel in MATCHED, NAMED:
            self.publish(channel, "2", "3")
        self.wait_readers(PATTERN, NAMED)
        for node in self.vehicle, self.depot:
            machine.stop(node.relay)

    def resume(self) -> None:
        self.depot.start()
        self.wait_warning()  # from $presence, since the vehicle is off
        release = self.wait_readers(PATTERN, NAMED)[PATTERN]
        run(self.world, self.depot.binary, *release[1:]).ends(lib.OK)
        self.wait_readers(NAMED)
        self.expect(NAMED, "2", "3")
        self.vehicle.start()

    def observe(self) -> dict[str, Any]:
        return {self.depot.name: release_surface.observe_feature(self.depot, "fleet_warning"),
                self.vehicle.name: release_surface.observe_feature(self.vehicle, "missing_addresses")}
