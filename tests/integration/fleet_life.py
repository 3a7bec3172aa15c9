"""The relays of one store and their vehicles on loopback, with the access rules of the manual."""
import json
import pathlib
import re
import shutil
import signal
import subprocess

import fleet_status
import lib
import machine
import postgres
import releases

MANUAL = (pathlib.Path(releases.ROOT) / "deploy/examples/depot.conf").read_text("ascii")
RIGHTS = MANUAL[MANUAL.index("[channel"):MANUAL.index('[channel "all"]')]
RIGHTS = RIGHTS.replace("keep_unread = yes\n", "")  # these fleets have no backend
RIGHTS += '[channel "all*"]\nread = group:cars, group:ops\nwrite = group:ops\n'
RULES = "push = up/* cars/{self}/*\npull = cmd/{self} cmd\n"
SMALL = "[store]\nsegment_size = 256KiB\n"
TINY = "[store]\nkind = memory\n[limits]\nstore_bytes = 1MiB\n"


class Machine(fleet_status.Node):
    def __init__(self, world, data, options):
        super().__init__(world, data)
        self.options, self.address, self.program, self.relay = options, "127.0.0.1:0", [lib.TWOFOLD], None

    def start(self):
        self.relay = lib.Program([*self.program, "relay", "-c", self.data + ".conf", "--data", self.data, "--listen",
                                  self.address, "--print-uri", *self.options], env=self.world.env)
        self.world.programs.append(self.relay)
        self.uri = self.relay.out.wait_match(r"(twofold://[^?\n]+)[?\n]")[1].decode()
        self.address = self.uri.partition("@")[2]
        return self

    def stop(self):
        self.relay.signal(signal.SIGTERM)
        self.relay.ends(lib.OK)
        return self


class Relay(Machine):
    def __init__(self, world, data, store, options):
        super().__init__(world, data, options)
        world.write(data + ".conf", store + RIGHTS)
        self.start()

    def fleet(self):
        return self.status().get("fleet", {})

    def ticket(self, *arguments, group="cars"):
        return self.command("invite", "--group", group, *arguments).succeeds().decode().strip()


class Vehicle(Machine):
    def __init__(self, world, data, **settings):
        super().__init__(world, data, ("--accept", "local"))
        self.settings = {"name": data, "section": "fleet", "rules": RULES, "more": SMALL}
        self.configure(**settings)

    def configure(self, **settings):
        self.settings.update(settings)
        text = ('[node]\nname = {name}\n[peer "depot"]\nticket = {ticket}\noptions = keepalive=1s\n'
                '[bridge "{section}"]\npeer = depot\n{rules}{more}')
        self.world.write(self.data + ".conf", text.format(**self.settings))
        return self

    def wipe(self):
        shutil.rmtree(self.data)
        return self

    def copy_to(self, folder):
        shutil.copytree(self.data, folder, ignore=shutil.ignore_patterns("*.sock"))

    def pub(self, channel, count, *options):
        return self.world.pub(self.uri, channel, "--count", str(count), *options)

    def expect(self, *commands):
        """The channel `cmd` begins with these."""
        sub = self.world.twofold("sub", "-i", self.world.key("sub"), self.uri, "cmd", "--from", "first",
                                 "--wait-for-channel", "-n", str(len(commands)))
        found = sub.ends(lib.OK)[0].decode().split()
        assert found == list(commands), found


class Fleet:
    """With a PostgreSQL server it has two relays, and otherwise one."""

    def __init__(self, world, server=None, options=()):
        self.world, self.server = world, server
        store = f"[store]\nkind = postgres\nurl = {server.url}\n" if server else SMALL
        self.relays = [Relay(world, f"depot{number}", store, options) for number in range(2 if server else 1)]
        self.first, self.last = self.relays[0], self.relays[-1]
        self.operate("enroll", self.first.ticket("alice", group="ops"), "--as", "depot")

    def vehicle(self, name, relay=None, **settings):
        """It prefers the relay that has made its ticket. It is not started."""
        return Vehicle(self.world, name, ticket=(relay or self.first).ticket(name), **settings)

    def operate(self, *command):
        return self.world.twofold(*command, "-i", self.world.key("alice")).ends(lib.OK)[0]

    def send(self, channel, *commands):
        for command in commands:
            self.operate("pub", self.first.uri, channel, command)

    def back_up(self):
        if self.server:
            subprocess.run([postgres.program("pg_dump"), "-f", self.world.path("backup"), self.server.url], check=True)
        else:
            self.first.command("backup", self.world.path("backup")).ends(lib.OK)

    def restore(self):
        for relay in self.relays:
            relay.stop()
        if self.server:
            self.server.sql("DROP SCHEMA twofold CASCADE")
            subprocess.run([postgres.program("psql"), "-Xq", "-v", "ON_ERROR_STOP=1", "-f", self.world.path("backup"),
                            self.server.url], check=True, stdout=subprocess.DEVNULL)
        else:
            shutil.rmtree(self.first.data + "/store")
            self.first.command("restore", self.world.path("backup")).ends(lib.OK)
        for relay in self.relays:
            relay.start()

    def wait_confirmed(self, channel, cursors=1):
        lib.until(lambda: json.loads(self.operate("channel", "info", self.first.uri, channel, "--json")),
                  lambda info: [cursor["next"] for cursor in info["cursors"]] == [info["head"] + 1] * cursors)

    def wait_row(self, name, **fields):
        """Returns the row once every relay shows these fields."""
        def look(relay):
            return next((row for row in relay.fleet().get("peers", []) if row["name"] == name), {})
        return [lib.until(lambda: look(relay), lambda row: row == {**row, **fields}) for relay in self.relays][0]

    def wait_metrics(self, **values):
        for relay in self.relays:
            for name, value in values.items():
                relay.wait_metric("fleet_" + name, value)

    def wait_same_view(self):
        def view(relay):
            fleet = {**relay.fleet(), "sessions": None, "session_states": None}
            text = re.sub(r'"rtt_seconds": [^,}]+', "", json.dumps(fleet))
            return text.replace(str(fleet["time_ms"]), "now")
        lib.until(lambda: {view(relay) for relay in self.relays}, lambda views: len(views) == 1)

    def add_losing_vehicle(self):
        """It loses 90 messages while its bridge does not push them."""
        car = self.vehicle("losing").start()
        car.pub("up/gps", 1).succeeds()
        lib.until(lambda: car.status()["bridges"][0]["push"]["sent"])
        car.stop().configure(rules="push = none\n").start().pub("up/gps", 100).succeeds()
        machine.channel(self.world, car, "trim", "up/gps", "--before", "92").ends(lib.OK)
        car.stop().configure(rules=RULES).start()
        self.wait_row("losing", lost=90, backlog=0)
        return car

    def add_troubled_vehicles(self):
        """Returns them by name, once every relay shows their troubles."""
        cars = {"stalled": self.vehicle("stalled", rules="push = up/* cars/other/*\n").start(),
                "full": self.vehicle("full", self.last, more=TINY).start(),
                "cloned": self.vehicle("cloned").start(),
                "parked": self.vehicle("parked", self.last).start()}
        cars["stalled"].pub("up/gps", 3).succeeds()
        filler = cars["full"].pub("up/img", 100, "--size", "20000")
        for name in "cloned", "parked":
            self.wait_row(name, state="up", store="ok")
        cars["parked"].stop()
        self.send("cmd/parked", "unlock", "reboot")
        cars["clone"] = Vehicle(self.world, "clone", **cars["cloned"].settings)
        cars["cloned"].stop().copy_to(cars["clone"].data)
        cars["cloned"].start().relay.err.wait_for("event=session_started")
        cars["clone"].start()
        self.wait_row("stalled", state="stalled", backlog=3, relay=self.first.address)
        self.wait_row("full", state="up", store="full", relay=self.last.address)
        filler.kill()
        self.wait_row("cloned", key_conflict=True)
        self.wait_row("parked", state="offline", waiting=2, backlog=0, store="ok", relay=None)
        return cars


def on_both_stores(names):
    """Makes two tests of each function check_NAME(fleet)."""
    for name, check in [(name[6:], check) for name, check in names.items() if name.startswith("check_")]:
        names[f"test_{name}"] = lambda world, check=check: check(Fleet(world))
        names[f"test_{name}_on_postgres"] = postgres.with_servers(
            lambda world, start, check=check: check(Fleet(world, start())))
