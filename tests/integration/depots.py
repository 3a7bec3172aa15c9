"""Depots and vehicles on loopback, for tests of enrollment and of managing a fleet."""
import glob
import os
import shutil

import admin
import lib
import releases
from lib import until
from postgres import with_servers

MEMORY = "[store]\nkind = memory\n"
DISK = "[store]\nsegment_size = 256KiB\nlog_size = 1MiB\n"
RULES = """[channel "cars/{peer}/*"]
write = {peer}
read = {peer}, group:ops
[channel "cmd/{peer}"]
read = {peer}
write = group:ops
[channel "secret"]
read = group:ops
write = group:ops
"""
VEHICLE = DISK + """[node]
accept = local
name = {name}
[peer "depot"]
ticket = {ticket}
join = yes
[bridge "fleet"]
peer = depot
push = up cars/{{self}}/up
pull = cmd/{{self}} cmd
"""


def shared(url):
    return f"[store]\nkind = postgres\nurl = {url}\n"


def on_both_stores(check):
    """Makes two tests of check(world, store)."""
    name = check.__name__
    check.__globals__[f"test_{name}_embedded"] = lambda world: check(world, DISK)
    check.__globals__[f"test_{name}_postgres"] = with_servers(lambda world, start: check(world, shared(start().url)))


def enroll(world, ticket, name):
    """The key and the remote have this name too."""
    return world.twofold("enroll", ticket, "-i", world.key(name), "--name", name, "--as", name)


class Node:
    def __init__(self, world, data, config, listen="127.0.0.1:0", program=lib.TWOFOLD):
        self.world, self.data, self.config, self.listen, self.program = world, data, config, listen, program
        self.admin, self.relay = admin.Admin(world, data), None
        self.start()

    def start(self, more=""):
        """Kills it if it runs. `more` is added to its file for this run."""
        if self.relay:
            self.relay.kill()
        config = self.world.write(self.data + ".conf", self.config + more)
        self.relay = lib.Relay([self.program, "relay", "-c", config, "--data", self.world.path(self.data),
                                "--print-uri", "--listen", self.listen], self.world.env)
        self.world.programs.append(self.relay)


class Depot(Node):
    def __init__(self, world, data="depot", store=MEMORY, **more):
        super().__init__(world, data, store + RULES, **more)

    def start(self, more=""):
        super().start(more)
        self.listen = self.relay.address
        until(lambda: self.admin.command("peer", "ls").wait() == lib.OK)

    def replace_key(self):
        """Restarts it with a new key, and the old one as previous_key."""
        previous = self.world.path(self.data + "/key.old")
        os.rename(self.world.path(self.data + "/key"), previous)
        self.start(f"[node]\nprevious_key = {previous}\n")

    def invite(self, *arguments):
        return self.admin.command("invite", *arguments).ends(lib.OK)[0].decode().strip()

    def rows(self, kind):
        return releases.objects(self.admin.get("/api/v1/" + kind))[:-1]

    def names(self):
        return [row["name"] for row in self.rows("enrolled")]

    def groups(self):
        return {row["name"]: sorted(row["groups"]) for row in self.rows("enrolled")}

    def uses(self):
        """Of each open ticket."""
        return sorted(row["used"] for row in self.rows("invitations"))


class Car(Node):
    def __init__(self, world, name, ticket, config="", **more):
        super().__init__(world, name, VEHICLE.format(name=name, ticket=ticket) + config, **more)

    def connected(self):
        self.relay.err.wait_for("event=session_started")
        until(lambda: glob.glob("enrolled-" + "?" * 16, root_dir=self.world.path(self.data)))
        return self

    def clone(self, name, ticket):
        os.makedirs(self.world.path(name), 0o700)
        shutil.copy(self.world.path(self.data + "/key"), self.world.path(name))
        return Car(self.world, name, ticket)

    def local(self):
        return self.relay.uri.split("?")[0]

    def publish(self, text):
        self.world.pub(self.local(), "up", text).succeeds()

    def commands(self, count):
        sub = self.world.sub(self.local(), "cmd", "--from", "first", "-n", str(count), "--wait-for-channel")
        return sub.ends(lib.OK)[0].decode().split()
