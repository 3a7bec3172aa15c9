"""A depot with `keep_unread` and absent readers of each kind. `fill` leaves it and its vehicle behind, and `resume`
checks and uses them. tests/compat/record.py archives the state between the two, so `resume` must keep accepting what a
release has filled."""
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import lib
import machine
import postgres
import release_fleet
import release_surface
from release_fleet import DEPOT_PORT, EMBEDDED, FOREVER, KEPT, MQTT, POSTGRES, Node
from releases import objects, run

FILES = ".config depot vehicle vehicle.ticket".split()
# Each reader has the channel fleet/NAME to itself, so that no other reader keeps its messages.
SUBSCRIBERS = {"cursor": "fleet/cursor", "pattern": "fleet/pattern*"}
SESSIONS = {"session": "session/#", "shared": "$share/pool/shared/#", "renamed": "renamed/#",
            "denied": "denied/#", "mistyped": "mistyped/#"}
READERS = (*SUBSCRIBERS, *SESSIONS)
# These have read everything, so only a mark in the session's record says that they are readers.
CAUGHT_UP = ("denied", "mistyped")
BEHIND = tuple(reader for reader in READERS if reader not in CAUGHT_UP)
DEPOT = f"""{MQTT}max_queued = 1
[listen]
address = 127.0.0.1:{DEPOT_PORT}
[channel "probe"]
read = any
write = any
max_count = 1
"""
VEHICLE = f"""{EMBEDDED}{MQTT}[node]
accept = local
name = car1
[listen]
address = 127.0.0.1:0
[peer "depot"]
ticket_file = vehicle.ticket
[bridge "fleet"]
peer = depot
max_age = 50y
push = up/* fleet/*
""" + "".join(f'[topic "{reader}"]\nchannel = up/{reader}\n' for reader in READERS)


class Unread:
    """The operator has the default key, the remote "depot" and the vehicle's release."""

    def __init__(self, world: lib.World, server: postgres.Server | None = None, depot: str = lib.TWOFOLD,
                 vehicle: str = lib.TWOFOLD) -> None:
        release_fleet.require_free(DEPOT_PORT)
        if server:
            world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
        world.write("vehicle.conf", VEHICLE)
        self.world, self.server = world, server
        self.depot, self.vehicle = Node(world, "depot", depot), Node(world, "vehicle", vehicle)

    def client(self, *arguments: str) -> bytes:
        return run(self.world, self.vehicle.binary, *arguments).ends(lib.OK)[0]

    def configure_depot(self, wrong_topics: tuple[str, ...] = (), wrong_rights: tuple[str, ...] = ()) -> None:
        text = (POSTGRES if self.server else EMBEDDED) + DEPOT
        for reader in READERS:
            prefix = "wrong-" + reader if reader in wrong_topics else reader
            allowed = "group:ops" if reader in wrong_rights else "any"
            text += f'[topic "{prefix}/{{sender}}/#"]\nmin_qos = 1\nchannel = fleet/{reader}\n'
            text += f'[channel "fleet/{reader}"]\nread = {allowed}\nwrite = group:cars\nkeep_unread = yes\n{KEPT}\n'
            if not self.server:  # on PostgreSQL, a limit also deletes unread messages
                text += "max_count = 1\n"
        self.world.write("depot.conf", text)

    def reload(self) -> None:
        """This also starts retention."""
        self.depot.command("reload").ends(lib.OK)

    def wait_channels(self, names: Iterable[str], field: str, value: int) -> None:
        def look() -> dict[str, int]:
            if field == "first":
                self.reload()
            return {row["channel"]: row[field] for row in objects(self.client("channel", "ls", "depot", "--json"))}

        wanted = dict.fromkeys(names, value)
        lib.until(look, lambda found: found.items() >= wanted.items())

    def send(self, readers: tuple[str, ...], *numbers: int) -> None:
        """At QoS 0, so that the readings wait for a session only because of min_qos."""
        for reader in readers:
            self.vehicle.send(reader, *map(str, numbers), qos=0)
        self.wait_channels((f"fleet/{reader}" for reader in readers), "head", numbers[-1])

    def expect(self, reader: str, *numbers: int) -> None:
        if reader in SUBSCRIBERS:
            out = self.client("sub", "depot", SUBSCRIBERS[reader], "--durable", reader, "--from", "first",
                              "-n", str(len(numbers)))
            assert tuple(map(int, out.split())) == numbers, (reader, out)
            return
        session = release_fleet.session(self.depot, reader)
        for number in numbers:
            message = session.receive(f"{reader}/car1/{reader}", str(number), qos=1)
            assert dict(message.properties["user"])["twofold-seq"] == str(number), message
        session.disconnect()

    def wait_unread(self, counts: dict[str, int]) -> None:
        wanted = {f"fleet/{reader}": count for reader, count in counts.items()}
        lib.until(lambda: {row["channel"]: row["messages"] for row in self.depot.status()["unread"]["readers"]},
                  lambda found: found == wanted)

    def fill(self) -> None:
        """All readers have message 1. For those in BEHIND, 2 to 4 wait. Both relays are killed."""
        self.configure_depot()
        self.depot.start()
        invite = self.depot.command("invite", "alice", "--group", "ops")  # it may warn: only a later file names ops
        self.client("enroll", invite.ends(lib.OK)[0].decode().strip(), "--as", "depot")
        ticket = self.depot.invite("car1", "--group", "cars", "--expires", "never")
        Path(self.world.write("vehicle.ticket", ticket)).chmod(0o600)
        self.vehicle.start()
        for reader, topics in SESSIONS.items():
            self.depot.raw(reader, **FOREVER).subscribe(topics, qos=1).disconnect()
        self.send(READERS, 1)
        for reader in READERS:
            self.expect(reader, 1)
        machine.stop(self.depot.relay)  # this stores the acks; after a kill, QoS 1 may repeat
        self.configure_depot(wrong_topics=("renamed",))
        self.depot.start()
        self.send(BEHIND, 2, 3, 4)
        self.wait_unread(dict.fromkeys(BEHIND, 3))
        for node in self.vehicle, self.depot:
            node.relay.kill()

    def apply_retention(self) -> None:
        """Retention reaches the newest channel last."""
        self.client("pub", "depot", "probe", "--count", "2")
        self.wait_channels(["probe"], "first", 2)

    def resume(self) -> None:
        self.configure_depot(wrong_topics=("renamed", "mistyped"), wrong_rights=("denied",))
        self.depot.start()
        self.vehicle.start()
        self.send(CAUGHT_UP, 2, 3, 4)
        self.apply_retention()
        self.wait_unread(dict.fromkeys(READERS, 3))
        self.configure_depot()
        self.reload()
        self.send(READERS, 5)
        for reader in READERS:
            self.expect(reader, 2, 3, 4, 5)
        self.wait_unread({})
        if not self.server:
            self.wait_channels((f"fleet/{reader}" for reader in READERS), "first", 5)
        self.send(READERS, 6)  # so that `observe` finds a row for each kind of reader
        self.wait_unread(dict.fromkeys(READERS, 1))

    def observe(self) -> dict[str, Any]:
        return {self.depot.name: release_surface.observe_feature(self.depot, "unread")}
