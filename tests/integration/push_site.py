"""A depot on the embedded store or on PostgreSQL, and enrolled vehicles that push to it."""
import functools
import shutil
import signal
import subprocess

import admin
import lib
import postgres
from lib import OK, until
from releases import lines, objects, run

EMBEDDED = "[store]\nsegment_size = 256KiB\n"
RULES = '[channel "cars/{peer}/*"]\nwrite = {peer}\nread = group:ops\nmanage = group:ops\n'
PUSH = "push = up/* cars/{self}/*\n"
GPS = "cars/car1/gps"


class Relay:
    """Keeps its port when it starts again."""

    def __init__(self, world, name, config, binary=None, address="127.0.0.1:0"):
        self.world, self.name, self.admin = world, name, admin.Admin(world, name)
        self.address, self.config = address, config
        self.start(binary)

    def start(self, binary=None):
        self.world.write(self.name + ".conf", self.config)
        self.program = run(self.world, binary or lib.TWOFOLD, "relay", "-c", self.name + ".conf", "--data", self.name,
                           "--listen", self.address, "--print-uri")
        self.uri = self.program.out.wait_match(r"(twofold://\S+)\n")[1].decode().partition("?")[0]
        self.address = self.uri.partition("@")[2]

    def stop(self):
        self.program.signal(signal.SIGTERM)
        self.program.ends(OK)

    def run(self, command, *arguments, stdin=None):
        return run(self.world, lib.TWOFOLD, *command.split(), self.uri, *arguments, stdin=stdin).ends(OK)[0]

    def tool(self, *arguments):
        return run(self.world, lib.TWOFOLD, *arguments, "--data", self.name).ends(OK)[0].decode().strip()

    def save(self, image):
        shutil.copytree(self.world.path(self.name), self.world.path(image), ignore=shutil.ignore_patterns("*.sock"))

    def wipe(self):
        shutil.rmtree(self.world.path(self.name + "/store"))

    def load(self, image):
        self.wipe()
        shutil.copytree(self.world.path(image + "/store"), self.world.path(self.name + "/store"))

    def put(self, first, last, *options, channel="up/gps"):
        self.run("pub", channel, *options, stdin=lines(first, last))

    def bridge(self):
        return self.admin.status()["bridges"][0]

    def drain(self):
        until(self.bridge, lambda row: row["state"] == "running" and row["push"]["backlog"] == 0)

    def push(self, first, last, channel="up/gps"):
        self.put(first, last, channel=channel)
        self.drain()

    def info(self, channel=GPS):
        return objects(self.run("channel info", channel, "--json"))[0]

    def holds(self, *ranges, channel=GPS):
        """Waits for the last line of the ranges; the channel must then have exactly these lines."""
        wanted = b"".join(lines(*one) for one in ranges)
        sub = run(self.world, lib.TWOFOLD, "sub", self.uri, channel, "--from", "first", "--wait-for-channel")
        sub.out.wait_for(wanted.splitlines(True)[-1].decode())
        sub.kill()
        found = self.run("cat", channel)
        assert found == wanted, found[-2000:]

    def row(self, name="car1"):
        """Waits until the relay has loaded its registry."""
        status = until(self.admin.status, lambda seen: "fleet" in seen)
        return next(row for row in status["fleet"]["peers"] if row["name"] == name)


class Site:
    def __init__(self, world, server=None, rules="", binary=None, store=EMBEDDED):
        self.world, self.server = world, server
        self.depot = Relay(world, "depot", (shared(server) if server else store) + RULES + rules, binary)
        run(world, lib.TWOFOLD, "enroll", self.depot.tool("invite", "alice", "--group", "ops")).ends(OK)

    def vehicle_config(self, *invitation, rules=PUSH):
        return (f'{EMBEDDED}[node]\naccept = local\n[peer "depot"]\nticket = {self.depot.tool("invite", *invitation)}\n'
                f'[bridge "fleet"]\npeer = depot\n{rules}')

    def vehicle(self, name="car1", rules=PUSH, binary=None):
        car = Relay(self.world, name, self.vehicle_config(name, rules=rules), binary)
        until(lambda: car.admin.status()["bridges"], lambda rows: rows and rows[0]["state"] == "running")
        return car

    def back_up(self, name):
        if self.server:
            subprocess.run([postgres.program("pg_dump"), "-f", self.world.path(name), self.server.url], check=True)
        else:
            self.depot.tool("backup", name)

    def restore(self, name):
        self.depot.stop()
        if self.server:
            self.server.sql("DROP SCHEMA twofold CASCADE")
            subprocess.run([postgres.program("psql"), "-Xq", "-v", "ON_ERROR_STOP=1", "-f", self.world.path(name),
                            self.server.url], check=True, stdout=subprocess.DEVNULL)
        else:
            self.depot.wipe()
            self.depot.tool("restore", name)
        self.depot.start()


def shared(*servers, **options):
    return f"[store]\nkind = postgres\nurl = {postgres.url(*servers, **options)}\n"


def on_both_stores(test):
    """Calls test(make_site) with the embedded store, and adds the same test for PostgreSQL to its module."""
    @postgres.with_servers
    def on_postgres(world, start):
        test(functools.partial(Site, world, start("fsync = off")))

    def embedded(world):
        test(functools.partial(Site, world))

    test.__globals__[test.__name__ + "_on_postgres"] = on_postgres
    return embedded
