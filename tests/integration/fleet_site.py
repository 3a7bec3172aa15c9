"""Depot relays, vehicles and an operator's laptop, each in a network namespace of its own around one router. Every
relay and every vehicle runs the configuration file of the manual's fleet page. Needs root."""
import contextlib
import json
import os
import re
import shutil

import field
import lib

DEPOT = """\
[node]
public_address = {host}:7420
[listen]
address = 0.0.0.0:7420
{store}
[channel "cars/{{peer}}/*"]
write = {{peer}}
read = group:ops
manage = group:ops
max_age = 30d

[channel "cmd/{{peer}}"]
read = {{peer}}
write = group:ops
"""
POSTGRES = """\
[store]
kind = postgres
url = {url}
"""
VEHICLE = """\
[node]
accept = local

[peer "depot"]
ticket = {ticket}
options = uplinks=wlan0,wwan0&metered=wwan0
join = yes

[bridge "fleet"]
peer = depot
push = up/* cars/{{self}}/*
pull = cmd/{{self}} cmd

[service "ssh"]
address = tcp:127.0.0.1:22
allow = group:ops@depot
"""
UPLINKS = ("wlan0", "wwan0")
ROUTER = "b"


class Host:
    """A namespace with its host name, and with one cable to the router for each interface."""

    def __init__(self, site, name, interfaces=("eth0",)):
        self.site, self.name, self.addresses, self.relay = site, name, {}, None
        self.data = site.world.path(name)
        site.lab.add_namespace(name)
        inside, router = [], []
        for metric, interface in enumerate(interfaces, 1):
            site.cables += 1
            net, port = f"10.70.{site.cables}", f"port{site.cables}"
            self.addresses[interface] = f"{net}.2"
            router += [f"link add {port} up type veth peer name {interface} netns {site.lab.names[name]}",
                       f"addr add {net}.1/24 dev {port}"]
            inside += [f"addr add {net}.2/24 dev {interface}", f"link set {interface} up",
                       f"route add default via {net}.1 metric {metric}"]
        site.ip(ROUTER, router)
        site.ip(name, inside)

    def run(self, *command, **more):
        world = self.site.world
        enter = 'mount --bind "$0" /etc/hosts && echo "$1" >/proc/sys/kernel/hostname && shift && exec "$@"'
        command = self.site.lab.command(self.name, ["unshare", "-u", "sh", "-c", enter, world.path("hosts"), self.name,
                                                    *command])
        program = lib.Program(command, env={**world.env, "XDG_CONFIG_HOME": self.data + ".config"}, **more)
        program.command = [f"{self.name}:", *command[11:]]
        world.programs.append(program)
        return program

    def twofold(self, *arguments, **more):
        return self.run(lib.TWOFOLD, *arguments, **more)

    def configure(self, text):
        self.site.world.write(self.name + ".conf", text)

    def start(self):
        self.relay = self.twofold("relay", "-c", self.data + ".conf", "--data", self.data, "--print-uri")
        self.id = self.relay.out.wait_match(r"twofold://([a-z2-7]{52})@")[1].decode()
        self.uri = f"twofold://{self.id}@127.0.0.1:7420"

    def kill(self):
        self.relay.kill()

    def status(self):
        return json.loads(lib.Program([lib.TWOFOLD, "status", "--data", self.data, "--json"]).out.wait_end())


class Vehicle(Host):
    def __init__(self, site, name, ticket):
        super().__init__(site, name, UPLINKS)
        self.install(ticket)

    def install(self, ticket):
        self.configure(VEHICLE.format(ticket=ticket))

    @contextlib.contextmanager
    def cut(self, *uplinks):
        """The router drops their packets silently; the interfaces stay up."""
        rules = [f"{way} {self.addresses[uplink]} blackhole" for uplink in uplinks for way in ("from", "to")]
        self.site.ip(ROUTER, [f"rule add {rule}" for rule in rules])
        yield
        self.site.ip(ROUTER, [f"rule del {rule}" for rule in rules])

    def erase(self, keep=()):
        for entry in os.scandir(self.data):
            if entry.name not in keep:
                (shutil.rmtree if entry.is_dir() else os.remove)(entry)

    def copy_data(self, source, target):
        shutil.rmtree(target, ignore_errors=True)
        field.run("cp", "-a", "--sparse=always", source, target)


class Site:
    """With a URL the depot has two relays on that database, and otherwise one on the embedded store."""

    def __init__(self, world, lab, url=None):
        self.world, self.lab, self.cables = world, lab, 0
        lab.sysctl(ROUTER, "net.ipv4.ip_forward=1")
        self.relays = [Host(self, name) for name in (("depot-a", "depot-b") if url else ("depot-a",))]
        hosts = {relay: re.sub(r"depot-(.)", r"\1.example", relay.name) for relay in self.relays}
        world.write("hosts", "".join(f"{relay.addresses['eth0']} {host}\n" for relay, host in hosts.items()))
        for relay, host in hosts.items():
            relay.configure(DEPOT.format(host=host, store=POSTGRES.format(url=url) if url else ""))
            relay.start()
        self.laptop = Host(self, "laptop")
        self.laptop.twofold("enroll", self.invite("--group", "ops"), "--as", "depot").ends(lib.OK)

    def ip(self, end, lines):
        field.run("ip", "-n", self.lab.names[end], "-batch", "-", text="\n".join(lines) + "\n")

    def invite(self, *arguments):
        return self.world.twofold("invite", "--data", self.relays[0].data, *arguments).succeeds().decode().strip()

    def add_vehicles(self, count):
        """All get the same file, and differ only in their host names."""
        ticket = self.invite("--uses", str(count))
        vehicles = [Vehicle(self, f"car{10 ** number}", ticket) for number in range(count)]
        for vehicle in vehicles:
            vehicle.start()
        return vehicles


@contextlib.contextmanager
def site(world, url=None):
    try:
        lab = field.Lab(paths=0)
    except field.Unavailable as reason:
        raise lib.Skip(str(reason)) from reason
    with lab:
        yield Site(world, lab, url)
