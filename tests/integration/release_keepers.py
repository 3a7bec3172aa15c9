"""A group in which ann writes, bob reads and kim is the keeper. `fill` leaves them behind, and `resume` checks and uses
them. tests/compat/record.py archives the state between the two, so `resume` must keep accepting what a release has
filled."""
import json
from pathlib import Path
from typing import Any

import lib
import machine
import postgres
import release_fleet
import release_group
import release_surface
from release_fleet import DEPOT_PORT, EMBEDDED, KEPT, POSTGRES, Node
from releases import lines, run

FILES = "east ann bob kim team.ticket".split()
MEMBER = (release_group.MEMBER.replace("forward = login\n", "keepers = kim\n")
          .replace("read = any, {peer}\n", "read = any, {peer}, keepers\n")
          .replace(KEPT, KEPT + "\nkeep_unread = yes"))
# The writer's channels, and the reader's copies of them
WHOLE = {"all/chat": "from/ann/chat", "to/bob": "inbox/ann"}
EMPTIED = {"all/trimmed": "from/ann/trimmed", "all/deleted": "from/ann/deleted"}
CHANNELS = WHOLE | EMPTIED


class Keepers:
    """The relay and the keeper run the program `depot`, and the writer and the reader run `vehicle`."""

    def __init__(self, world: lib.World, server: postgres.Server | None = None, depot: str = lib.TWOFOLD,
                 vehicle: str = lib.TWOFOLD) -> None:
        release_fleet.require_free(DEPOT_PORT)
        if server:
            world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
        world.write("east.conf", (POSTGRES if server else EMBEDDED) + release_group.RELAY + release_group.LIST)
        self.world = world
        self.depot, self.keeper = Node(world, "east", depot), Node(world, "kim", depot)
        self.writer, self.reader = Node(world, "ann", vehicle), Node(world, "bob", vehicle)
        self.members = self.keeper, self.writer, self.reader
        for member in self.members:
            world.write(member.name + ".conf", MEMBER.replace("NAME", member.name))

    def client(self, member: Node, *arguments: str, stdin: bytes | None = None) -> bytes:
        return run(self.world, member.binary, *arguments, stdin=stdin).ends(lib.OK)[0]

    def send(self, channels: dict[str, str], number: int) -> None:
        for channel in channels:
            self.client(self.writer, "pub", self.writer.uri, channel, stdin=lines(number, number))

    def expect(self, channels: dict[str, str], first: int, last: int) -> None:
        for copy in channels.values():
            found = self.client(self.reader, "sub", self.reader.uri, copy, "--from", "first", "--wait-for-channel",
                                "-n", str(last - first + 1))
            assert found == lines(first, last), (copy, found)

    def wait_keeper(self, **fields: Any) -> None:
        """Waits for these fields in the keeper's row of the writer's `twofold members`."""
        wanted = {"name": self.keeper.name, "keeper": True, **fields}
        lib.until(lambda: json.loads(self.client(self.writer, "members", self.writer.uri, "--json"))["members"],
                  lambda rows: any(row.items() >= wanted.items() for row in rows))

    def empty_copies(self) -> None:
        """Afterwards, only a hidden cursor and a note tell what the reader has had."""
        trimmed, deleted = EMPTIED.values()
        for verb, *arguments in ("trim", trimmed, "--before", "3"), ("forget-keys", trimmed), ("delete", deleted):
            self.client(self.reader, "channel", verb, self.reader.uri, *arguments)

    def fill(self) -> None:
        """The reader has message 1 from either member, and 2 from the keeper alone. In WHOLE, 3 waits at the keeper,
        and 4 at the writer. The reader is stopped, and the others are killed."""
        self.depot.start()
        ticket = self.depot.invite("--group", "team", "--uses", "3", "--expires", "never")
        Path(self.world.write("team.ticket", ticket)).chmod(0o600)
        for member in self.members:
            member.start()
        for member in self.members:
            lib.until(lambda: len(release_group.listed(member)) == 2)
        self.send(CHANNELS, 1)
        self.expect(CHANNELS, 1, 1)
        machine.stop(self.reader.relay)
        self.send(CHANNELS, 2)
        self.wait_keeper(pending=0)
        machine.stop(self.writer.relay)
        self.reader.start()
        self.expect(CHANNELS, 1, 2)
        self.empty_copies()
        machine.stop(self.reader.relay)
        self.writer.start()
        self.send(WHOLE, 3)
        self.wait_keeper(pending=0)
        self.keeper.relay.kill()
        self.send(WHOLE, 4)
        for node in self.writer, self.depot:
            node.relay.kill()

    def check_cursors_of_the_keeper(self) -> None:
        self.writer.start()
        self.wait_keeper(state="away", has_all=False, pending=len(WHOLE))
        machine.stop(self.writer.relay)

    def check_keeper_delivers(self) -> None:
        self.keeper.start()
        self.reader.start()
        self.expect(WHOLE, 1, 3)
        machine.stop(self.keeper.relay)

    def check_writer_repeats_nothing(self) -> None:
        """The reader's cursors at the writer have not passed message 2."""
        self.writer.start()
        self.send(EMPTIED, 3)
        self.expect(WHOLE, 1, 4)
        self.expect(EMPTIED, 3, 3)

    def resume(self) -> None:
        self.depot.start()
        self.check_cursors_of_the_keeper()
        self.check_keeper_delivers()
        self.check_writer_repeats_nothing()
        self.keeper.start()
        self.send(WHOLE, 5)
        self.expect(WHOLE, 1, 5)
        self.wait_keeper(state="online", has_all=True)
        bridges = self.reader.status()["bridges"]
        assert not any(bridge["pull"]["lost"] for bridge in bridges), bridges

    def observe(self) -> dict[str, Any]:
        return {self.writer.name: release_surface.observe_feature(self.writer, "group")}
