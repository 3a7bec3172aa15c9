"""A depot and vehicles on loopback, for the tests of their status."""
import re

import admin
import lib
import mirrors
from machine import until

RIGHTS = '[channel "cars/{peer}/*"]\nwrite = {peer}\nread = group:ops\n'


class Node(admin.Admin):
    def wait(self, condition):
        """Returns the first status that meets the condition."""
        return lib.until(self.status, condition)

    def text(self):
        return self.command("status").succeeds().decode()

    def vehicle_metrics(self):
        """By the vehicle's name, and then by the metric's without twofold_vehicle_. The state is its label."""
        vehicles = {}
        for series, value in self.metrics().items():
            if match := re.fullmatch(r"vehicle_(\w+){peer=([^,]+)(?:,state=(\w+))?}", series):
                metrics = vehicles.setdefault(match[2], {})
                assert match[1] not in metrics, series
                metrics[match[1]] = match[3] or value
        return vehicles


class Vehicle(Node):
    def __init__(self, world, name, ticket, rule):
        super().__init__(world, name)
        config = f'[peer "depot"]\nticket = {ticket}\njoin = yes\n[bridge "fleet"]\npeer = depot\n{rule}'
        self.relay = world.twofold("relay", "-c", mirrors.configure(world, name, config), "--data", self.data,
                                   "--listen", "127.0.0.1:0", "--accept", "local", "--print-uri")
        self.uri = self.relay.out.wait_match(r"(twofold://[^?\n]+)[?\n]")[1]

    def send(self, channel, count=1):
        self.world.pub(self.uri, channel, "--count", str(count)).succeeds()
        return self


class Depot(Node):
    def __init__(self, world, *options):
        super().__init__(world)
        self.relay = world.relay("-c", mirrors.configure(world, "depot", RIGHTS), *options, allow=())

    def invite(self, name, group="cars"):
        return self.command("invite", name, "--group", group).succeeds().decode().strip()

    def enroll(self, name, group="cars"):
        self.world.twofold("enroll", self.invite(name, group), "--as", name, "-i", self.world.key(name)).ends(lib.OK)

    def start_vehicle(self, name, rule):
        return Vehicle(self.world, name, self.invite(name), rule)

    def rows(self, query=""):
        return self.status(query)["fleet"]["peers"]

    def wait_row(self, name, **fields):
        until(lambda: "fleet" in self.status())
        wanted = {"name": name, **fields}
        return lib.until(lambda: [row for row in self.rows() if row == {**row, **wanted}])[0]
