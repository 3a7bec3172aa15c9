"""A group's relay and members. `fill` leaves their saved lists and unfetched messages behind, and `resume` checks and
uses them. tests/compat/record.py archives the state between the two, so `resume` must keep accepting what a release has
filled."""
import itertools
import socket
from pathlib import Path
from typing import Any

import lib
import machine
import postgres
import release_fleet
import release_surface
from release_fleet import DEPOT_PORT, EMBEDDED, KEPT, MQTT, POSTGRES, Node
from releases import lines, run

FILES = "east ann bob team.ticket".split()
RELAY = f"""{MQTT}[listen]
address = 127.0.0.1:{DEPOT_PORT}
[channel "*"]
manage = group:ops
"""
LIST = "[mesh]\nlist = team\n"
MEMBER = f"""{EMBEDDED}{MQTT}[node]
name = NAME
accept = local
[listen]
address = 127.0.0.1:0
[peer "east"]
ticket_file = team.ticket
join = yes
[mesh]
group = team@east
forward = login
direct = no
[bridge "team"]
peer = group:team@east
pull = all/* from/{{peer}}/*
pull = to/{{self}} inbox/{{peer}}
[channel "all/*"]
read = any, group:team@east
write = any
{KEPT}
[channel "to/{{peer}}"]
read = any, {{peer}}
write = any
{KEPT}
[channel "*"]
read = any
write = any
{KEPT}
"""


def listed(member: Node) -> set[str]:
    return {row["name"] for row in member.status()["group"]["members"]}


def wait_state(member: Node, state: str) -> None:
    lib.until(lambda: member.status()["group"], lambda group: group["state"] == state)


class Group:
    """The relay and ann run the program `depot`, and the other members run `vehicle`."""

    def __init__(self, world: lib.World, server: postgres.Server | None = None, depot: str = lib.TWOFOLD,
                 vehicle: str = lib.TWOFOLD) -> None:
        release_fleet.require_free(DEPOT_PORT)
        if server:
            world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
        self.world, self.store = world, POSTGRES if server else EMBEDDED
        self.depot = Node(world, "east", depot)
        self.members = Node(world, "ann", depot), Node(world, "bob", vehicle)
        self.visitor = Node(world, "cat", vehicle)

    def start_relay(self, more: str) -> None:
        self.world.write("east.conf", self.store + RELAY + more)
        self.depot.start()

    def start_member(self, member: Node, more: str = "") -> None:
        self.world.write(member.name + ".conf", MEMBER.replace("NAME", member.name) + more)
        member.start()

    def client(self, member: Node, command: str, *arguments: str, stdin: bytes | None = None) -> lib.Program:
        return run(self.world, member.binary, command, member.uri, *arguments, stdin=stdin)

    def send(self, writer: Node, reader: Node, number: int) -> None:
        for channel in "all/chat", "to/" + reader.name:
            self.client(writer, "pub", channel, stdin=lines(number, number)).ends(lib.OK)

    def expect(self, reader: Node, channel: str, last: int) -> None:
        found = self.client(reader, "sub", channel, "--from", "first", "-n", str(last)).ends(lib.OK)[0]
        assert found == lines(1, last), (reader.name, channel, found)

    def exchange(self, number: int) -> None:
        for writer, reader in itertools.permutations(self.members):
            self.send(writer, reader, number)
            self.expect(reader, f"from/{writer.name}/chat", number)
            self.expect(reader, f"inbox/{writer.name}", number)

    def fill(self) -> None:
        """In each direction, message 1 has arrived and 2 waits. All nodes are killed."""
        self.start_relay(LIST)
        ticket = self.depot.invite("--group", "team", "--uses", "3", "--expires", "never")
        Path(self.world.write("team.ticket", ticket)).chmod(0o600)
        for member in self.members:
            self.start_member(member)
        self.exchange(1)
        self.depot.relay.kill()
        for writer, reader in itertools.permutations(self.members):
            self.send(writer, reader, 2)
            writer.relay.kill()

    def check_saved_lists(self) -> None:
        """The relay is away, and then lists nobody. So only the file `group` names the other member."""
        for member, other in itertools.permutations(self.members):
            assert member.status()["group"]["state"] == "saved" and listed(member) == {other.name}
        self.start_relay("")
        self.exchange(3)

    def check_logins(self, service: socket.socket) -> None:
        for member, other in itertools.permutations(self.members):
            forward = self.client(member, "forward", other.name + "/login", stdin=b"")
            with service.accept()[0] as served:
                served.sendall(b"welcome")
            assert forward.ends(lib.OK)[0] == b"welcome"

    def check_changes_of_the_list(self) -> None:
        machine.stop(self.depot.relay)
        self.start_relay(LIST)
        self.start_member(self.visitor)
        for member in self.members:
            self.expect(self.visitor, f"from/{member.name}/chat", 3)
            lib.until(lambda: self.visitor.name in listed(member))
        machine.stop(self.visitor.relay)
        self.depot.command("peer", "rm", self.visitor.name).ends(lib.OK)
        for member, other in itertools.permutations(self.members):
            lib.until(lambda: listed(member) == {other.name})
            wait_state(member, "current")
        self.exchange(4)

    def resume(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as service:
            offer = f'[service "login"]\naddress = tcp:127.0.0.1:{service.getsockname()[1]}\nallow = group:team@east\n'
            for member in self.members:
                self.start_member(member, offer)
            self.check_saved_lists()
            self.check_logins(service)
        self.check_changes_of_the_list()

    def observe(self) -> dict[str, Any]:
        return {node.name: release_surface.observe_feature(node, "group") for node in (self.depot, *self.members)}
