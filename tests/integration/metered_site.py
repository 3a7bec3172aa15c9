"""A depot and a vehicle from the files of `twofold example`, in network namespaces, for tests and benchmarks. The
vehicle has wlan0 and the metered wwan0, each a path that takes faults. Needs root."""
import contextlib
import json

import field
import group_site
import lib
import machine
import manual

DEPOT = "10.99.0.1"
DISK = "[store]\nsegment_size = 4MiB\n"
UPLINKS = {"wlan0": 1, "wwan0": 2}


def limits(limit, day=1):
    return f"[limits]\nmetered_bytes = {limit}\nmetered_day = {day}\n"


class Site:
    """Change the `config` or `binary` of the depot and the car, and then call start()."""

    def __init__(self, world, lab, files=""):
        self.world, self.lab, self.paths = world, lab, {}
        lab.ip("b", "address", "add", DEPOT, "dev", "lo")
        for name in UPLINKS:
            self.plug(name)
        self.depot = group_site.Node(self, "depot", "b", manual.example(files + "depot", "--address", DEPOT) + DISK)
        self.car = group_site.Node(self, "car1", "a", manual.example(files + "vehicle", *manual.WIFI_AND_LTE))
        self.car.config = self.car.config.replace("[store]\n", DISK)

    def start(self):
        self.depot.start()
        ticket = self.depot.command("invite", "--group", "ops")
        self.operator("enroll", ticket, "--as", "depot", "--name", "ops").ends(lib.OK)
        self.car.config = self.car.config.replace("TICKET", self.depot.command("invite", "--group", "cars"))
        self.car.start()
        self.wait_row(joined=True, backlog=0)

    def plug(self, name):
        number = UPLINKS[name]
        self.paths[name] = field.Path([f"{self.lab.names[end]}:{name}" for end in "ab"], number, [])
        self.lab.paths.append(self.paths[name])
        for end, host in ("b", 1), ("a", 2):
            self.lab.ip(end, "address", "add", f"10.70.{number}.{host}/24", "dev", name)
            self.lab.ip(end, "link", "set", name, "up")
        self.lab.ip("a", "route", "add", "default", "dev", name, "metric", str(number))

    def unplug(self, name):
        self.lab.paths.remove(self.paths[name])
        self.paths.pop(name).close()

    def control_clock(self, node):
        """Returns the controls of machine.py, which apply from the node's next start."""
        plain = dict(self.world.env)
        controls = machine.control(self.world, node.name + ".clock")
        node.env, self.world.env = self.world.env, plain
        return controls

    def operator(self, command, *arguments, **more):
        return self.depot.twofold(command, "-i", self.world.key("ops"), *arguments, **more)

    def on_car(self, command, *arguments, **more):
        return self.car.twofold(command, "-i", self.world.key("program"), "local", *arguments, **more)

    def wait_row(self, **fields):
        lib.until(lambda: self.depot.admin.status().get("fleet", {}).get("peers", []),
                  lambda rows: any(row == {**row, "name": "car1", **fields} for row in rows))

    def lte_bytes(self):
        """IP bytes in both directions."""
        stats = json.loads(self.lab.ip("a", "-j", "-s", "link", "show", "wwan0"))[0]["stats64"]
        return stats["rx"]["bytes"] + stats["tx"]["bytes"]


@contextlib.contextmanager
def open_site(world, files=""):
    """files: "" or "mqtt-"."""
    try:
        lab = field.Lab(paths=0)
    except field.Unavailable as reason:
        raise lib.Skip(str(reason)) from reason
    with lab:
        yield Site(world, lab, files)
