"""A group from the files of `twofold example`, in network namespaces, for tests and benchmarks. Needs root.

Each member has eth0 on a common switch, and wwan0 with the default route to the namespace "internet", where the relays
run. That namespace forwards nothing, so members reach each other there only through a relay, as behind symmetric NATs.

    with group_site.open_site(world) as site:
        a, b = site.add("a", "b")
        a.publish("all/chat", "hello")
        assert b.read("from/a/chat", 1) == ["hello"]
"""
import contextlib
import functools
import itertools
import json
import os
import shutil
import sys

import admin
import field
import lib
import machine
import manual
import python_package
from depots import DISK
from lib import until

RELAYS = "10.99.0.1"
PORT = 7420
GREETER = """import contextlib, socket, sys
server = socket.create_server(("", int(sys.argv[1])))
print(flush=True)
while True:
    with contextlib.suppress(OSError), server.accept()[0] as client:
        client.sendall(b"hello\\n")
        client.recv(1)
"""
UDP_ECHO = """import socket, sys
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", int(sys.argv[1])))
print(flush=True)
while True:
    server.sendto(*server.recvfrom(65536))
"""
AWAIT_ECHO = """import select, socket, sys
client = socket.socket(type=socket.SOCK_DGRAM)
while not select.select([client], [], [], 0.05)[0]:
    client.sendto(b"frame" * 260, ("127.0.0.1", int(sys.argv[1])))
assert client.recv(65536) == b"frame" * 260
"""


class Node:
    """A `twofold relay` in a namespace. `config`, `env` and `binary` apply at its next start."""

    def __init__(self, site, name, namespace, config):
        self.site, self.world, self.name, self.namespace, self.config = site, site.world, name, namespace, config
        self.admin = admin.Admin(self.world, name)
        self.data, self.env, self.binary = self.admin.data, dict(self.world.env), lib.TWOFOLD
        self.program = self.id = None

    def run(self, *command, **more):
        self.world.programs.append(lib.Program(self.site.lab.command(self.namespace, command), env=self.env, **more))
        return self.world.programs[-1]

    def twofold(self, *arguments, **more):
        return self.run(lib.TWOFOLD, *arguments, **more)

    def start(self):
        """Kills it first if it runs."""
        self.kill()
        config = self.world.write(self.name + ".conf", self.config)
        self.program = self.run(self.binary, "relay", "-c", config, "--data", self.data, "--name", self.name,
                                "--print-uri")
        self.id = self.program.out.wait_match(r"twofold://(\w{52})")[1].decode()
        return self

    def kill(self):
        if self.program:
            self.program.kill()

    def shell(self, script):
        """Runs a block of the manual."""
        path = os.path.dirname(lib.TWOFOLD) + os.pathsep + os.environ["PATH"]
        return self.run("env", "PATH=" + path, "bash", "-c", script, cwd=self.world.folder)

    def reload(self, config):
        self.config = config
        self.world.write(self.name + ".conf", config)
        self.command("reload")

    def command(self, *arguments):
        return self.admin.command(*arguments).ends(lib.OK)[0].decode().strip()


class Relay(Node):
    def __init__(self, site, name, port, store):
        config = manual.example("group-relay").replace("east.example", RELAYS).replace(str(PORT), str(port))
        super().__init__(site, name, "internet", config + store)
        self.address = f"{RELAYS}:{port}"

    def start(self):
        super().start()
        until(lambda: self.admin.command("peer", "ls").wait() == lib.OK)
        return self

    def invite(self, *arguments, group="team"):
        return self.command("invite", "--group", group, *arguments)


class Member(Node):
    """A machine with its cables. Its node is not started yet."""

    def __init__(self, site, name):
        super().__init__(site, name, name, site.member_file)
        self.number, self.address = next(site.numbers), None
        if name not in site.lab.names:
            site.lab.add_namespace(name)
        self.uplink = self.add_uplink()
        site.ip(name, f"link add eth0 up type veth peer name to-{name} netns {site.lab.names['switch']}")
        site.ip("switch", f"link set to-{name} up master lan")
        if site.has_lan:
            self.renumber()

    def add_uplink(self):
        """Returns its field.Path, which takes faults, if the site has a delay."""
        site, net, far, path = self.site, f"10.70.{self.number}", "to-" + self.name, None
        internet = site.lab.names["internet"]
        if site.delay is None:
            site.ip(self.name, f"link add wwan0 type veth peer name {far} netns {internet}")
        else:
            path = field.Path([f"{site.lab.names[self.name]}:wwan0", f"{internet}:{far}"], self.number, [])
            site.lab.paths.append(path)
            path.set(f"delay {site.delay}")
        site.ip("internet", f"link set {far} up", f"address add {net}.1/24 dev {far}")
        site.ip(self.name, "link set wwan0 up", f"address add {net}.2/24 dev wwan0", f"route add default via {net}.1")
        return path

    def drop_from_lan(self, match=""):
        """Drops the packets with this nftables match that arrive on eth0."""
        self.site.lab.nft(self.name, "add table ip f; add chain ip f in { type filter hook input priority 0; }\n"
                                     f"add rule ip f in iifname eth0 {match} drop")

    def renumber(self, subnet="192.168.1"):
        """Gives it an address on the LAN that nobody has had."""
        self.address = f"{subnet}.{next(self.site.hosts)}"
        self.site.ip(self.name, "address flush dev eth0", f"address add {self.address}/24 dev eth0")

    def leave_lan(self):
        self.site.ip(self.name, "address flush dev eth0")

    def replace(self, ticket):
        """Wipes the machine, and starts it with this ticket."""
        self.kill()
        shutil.rmtree(self.data)
        self.config = self.site.member_file.replace(self.site.ticket, ticket)
        self.start()

    def client(self, command, *arguments, **more):
        """A program on this machine that uses its node."""
        return self.twofold(command, "-i", self.world.key("program"), "local", *arguments, **more)

    def publish(self, channel, *lines):
        self.client("pub", channel, stdin="".join(line + "\n" for line in lines).encode()).ends(lib.OK)

    def read(self, channel, count):
        """Waits for the first messages of a channel."""
        return self.client("sub", channel, "--from", "first", "-n", str(count)).ends(lib.OK)[0].decode().splitlines()

    def serve_greeting(self, port):
        """Starts a TCP server that says hello."""
        self.run(sys.executable, "-c", GREETER, str(port)).out.wait_lines(1)

    def serve_echo(self, port):
        self.run(sys.executable, "-c", UDP_ECHO, str(port)).out.wait_lines(1)

    def await_echo(self, port):
        """Starts a program that sends datagrams until one comes back."""
        return self.run(sys.executable, "-c", AWAIT_ECHO, str(port))

    def serve_object(self, name):
        """Its answer is this member's name and the method."""
        self.client("serve", name, "--ready", "--", "echo", self.name).out.wait_lines(1)

    def python(self, *arguments, **more):
        """Python with this build's package."""
        settings = [f"{name}={value}" for name, value in python_package.environment().items()]
        return self.run("env", *settings, sys.executable, *arguments, **more)

    def control_clock(self):
        """Returns the controls of machine.py for the programs that it starts from now on."""
        plain = dict(self.world.env)
        controls = machine.control(self.world, self.name + ".clock")
        self.env, self.world.env = self.world.env, plain
        return controls

    def group(self):
        return self.admin.status()["group"]

    def wait_state(self, state):
        return until(self.group, lambda group: group["state"] == state)

    def sees(self):
        """For each other member: lan, direct, relay, away or conflict."""
        return {row["name"]: row["via"] or row["state"] for row in self.group()["members"]}

    def wait_sees(self, **others):
        until(self.sees, lambda seen: seen == others)

    def has_saved_list(self):
        return os.path.isfile(os.path.join(self.data, "group"))

    def wire_bytes(self, interface, ways=("rx", "tx")):
        """Ethernet bytes."""
        stats = json.loads(self.site.lab.ip(self.name, "-j", "-s", "link", "show", interface))[0]["stats64"]
        return sum(stats[way]["bytes"] for way in ways)

    def count_packets(self, match):
        """Returns a function that tells how many packets with this nftables match it has sent since."""
        self.site.lab.nft(self.name, "add table ip count; add counter ip count sent\n"
                                     "add chain ip count out { type filter hook output priority 0; }\n"
                                     f"add rule ip count out {match} counter name sent")
        command = self.site.lab.command(self.name, ["nft", "-j", "list", "counter", "ip", "count", "sent"])
        return lambda: json.loads(field.run(*command))["nftables"][-1]["counter"]["packets"]


class Site:
    """lan: whether new members have an address on the switch. store: the [store] section of the relay east.
    delay: of each uplink, in milliseconds one way; None: a plain cable. example: the members' file."""

    def __init__(self, world, lab, lan=True, store=DISK, delay=None, example="member"):
        self.world, self.lab, self.has_lan, self.delay = world, lab, lan, delay
        self.numbers, self.hosts, self.rounds = itertools.count(1), itertools.count(1), itertools.count(1)
        self.ports = itertools.count(PORT)
        lab.add_namespace("internet")
        lab.add_namespace("switch")
        lab.sysctl("internet", "net.ipv4.ip_forward=0")
        self.ip("internet", f"address add {RELAYS}/32 dev lo")
        self.ip("switch", "link add name lan up type bridge")
        self.east = self.add_relay("east", store).start()
        self.ticket = self.east.invite("--uses", "32")
        self.member_file = manual.example(example).replace("TICKET", self.ticket) + DISK

    def ip(self, namespace, *commands):
        field.run("ip", "-n", self.lab.names[namespace], "-batch", "-", text="\n".join(commands) + "\n")

    def keeper_file(self):
        """The example, for a machine of its own."""
        return manual.example("keeper").replace("TICKET", self.ticket).replace(":7422", f":{PORT}") + DISK

    def add_relay(self, name, store=DISK):
        return Relay(self, name, next(self.ports), store)

    def add(self, *names):
        """Starts members, and waits until they have each other on their lists."""
        members = [Member(self, name).start() for name in names]
        for member in members:
            until(member.sees, lambda seen: {member.name, *seen} >= set(names))
            member.wait_state("current")
        return members

    def enroll(self, key, ticket, name=None, on=None):
        """Enrolls a key that runs no node."""
        options = "-i", self.world.key(key), "--name", name or key, "--as", key
        (on or self.east).twofold("enroll", ticket, *options).ends(lib.OK)

    def check_all_directions(self, *members):
        channel = f"round{next(self.rounds)}"
        for member in members:
            member.publish("all/" + channel, member.name)
        for writer, reader in itertools.permutations(members, 2):
            assert reader.read(f"from/{writer.name}/{channel}", 1) == [writer.name]


def wait_connected(members, way):
    for member in members:
        member.wait_sees(**{other.name: way for other in members if other is not member})


@contextlib.contextmanager
def open_site(world, **options):
    try:
        field.check(nat=True)
    except field.Unavailable as reason:
        raise lib.Skip(str(reason)) from reason
    with field.Lab(paths=0) as lab:
        yield Site(world, lab, **options)


def on_site(**options):
    """Makes a test of test(site)."""
    def decorate(test):
        @functools.wraps(test)
        def run(world):
            with open_site(world, **options) as site:
                test(site)
        return run
    return decorate
