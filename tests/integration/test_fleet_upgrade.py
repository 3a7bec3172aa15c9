"""A fleet of the last release is upgraded under traffic, in either order, and loses and repeats nothing."""
# sanitizers only in: all
# takes long
import signal
import socket
import subprocess

import admin
import lib
import postgres
import releases
from fleet_site import POSTGRES
from releases import lines, run

SMALL = "[store]\nsegment_size = 256KiB\n"
RULES = """\
[channel "cars/{peer}/*"]
write = {peer}
read = group:ops
[channel "cmd/{peer}"]
read = {peer}
write = group:ops
"""
VEHICLE = """\
[node]
accept = local
[peer "depot"]
ticket = {ticket}
[bridge "fleet"]
peer = depot
push = up/* cars/{{self}}/*
pull = cmd/{{self}} cmd
"""
BATCH = 200


class Relay:
    def __init__(self, world, name, binary, config):
        self.world, self.name, self.admin = world, name, admin.Admin(world, name)
        with socket.create_server(("127.0.0.1", 0)) as unused:
            world.write(name + ".conf", f"{config}[listen]\naddress = 127.0.0.1:{unused.getsockname()[1]}\n")
        self.start(binary)

    def start(self, binary):
        self.program = run(self.world, binary, "relay", "-c", self.name + ".conf", "--data", self.name, "--print-uri")
        self.uri = self.program.out.wait_match(r"(twofold://\S+)\n")[1].decode()


class Fleet:
    """The publishers and subscribers stay at the old release, and run throughout."""

    def __init__(self, world, store, depots):
        self.world, self.old, self.sent = world, releases.binary(world), 0
        self.depots = [Relay(world, f"depot{n}", self.old, store + RULES) for n in range(depots)]
        self.client("enroll", self.invite("alice", "--group", "ops"), "--as", "depot").ends(lib.OK)
        self.cars = [Relay(world, name, self.old, SMALL + VEHICLE.format(ticket=self.invite(name)))
                     for name in ("car1", "car2")]
        self.pubs, self.subs = [], []
        for car in self.cars:
            for source, target in (((car.uri, "up/gps"), ("depot", f"cars/{car.name}/gps")),
                                   (("depot", f"cmd/{car.name}"), (car.uri, "cmd"))):
                self.pubs.append(self.client("pub", *source, stdin=subprocess.PIPE))
                self.subs.append(self.client("sub", *target, "--from", "first", "--wait-for-channel"))
        self.check()

    def client(self, *arguments, stdin=None):
        return run(self.world, self.old, *arguments, stdin=stdin)

    def invite(self, *arguments):
        return self.client("invite", "--data", "depot0", *arguments).ends(lib.OK)[0].decode().strip()

    def send(self):
        for pub in self.pubs:
            pub.process.stdin.write(lines(self.sent + 1, self.sent + BATCH))
            pub.process.stdin.flush()
        self.sent += BATCH

    def check(self):
        self.send()
        for sub in self.subs:
            sub.out.wait_for(lines(self.sent, self.sent).decode())
            assert sub.out.text().encode() == lines(1, self.sent)

    def upgrade(self, relay):
        """The depots store a batch whose acks the old vehicle never sees, or die with it in their sockets."""
        for depot in self.depots:
            depot.program.signal(signal.SIGSTOP)
        self.send()
        for car in self.cars:
            lib.until(lambda: car.admin.status()["bridges"][0]["push"]["backlog"] >= BATCH)
        if relay in self.cars:
            relay.program.kill()
        for depot in self.depots:
            depot.program.signal(signal.SIGCONT)
        self.send()
        relay.program.kill()
        relay.start(lib.TWOFOLD)
        self.check()


def check_upgrade(world, store, depots, is_depot_first):
    fleet = Fleet(world, store, depots)
    for relay in fleet.depots + fleet.cars if is_depot_first else fleet.cars + fleet.depots:
        fleet.upgrade(relay)
        assert all(depot.admin.status()["ready"] for depot in fleet.depots)
    fleet.upgrade(fleet.cars[0])
    assert [car.admin.status()["bridges"][0]["push"]["lost"] for car in fleet.cars] == [0, 0]


def check_on_postgres(world, server, is_depot_first):
    check_upgrade(world, POSTGRES.format(url=postgres.url(server)), 2, is_depot_first)


def test_depot_first(world):
    check_upgrade(world, SMALL, 1, is_depot_first=True)


def test_vehicles_first(world):
    check_upgrade(world, SMALL, 1, is_depot_first=False)


@postgres.with_servers
def test_depots_first_on_postgres(world, start):
    check_on_postgres(world, start("fsync = off"), is_depot_first=True)


@postgres.with_servers
def test_vehicles_first_on_postgres(world, start):
    check_on_postgres(world, start("fsync = off"), is_depot_first=False)


releases.allow_build_time(globals())
lib.main(globals())
