"""Machine a sends to machine b over paced links, and the kernel counts its packets on each way. Needs root.

a has the uplink wlan0, and also wwan0 if its options name that."""
import collections
import contextlib
import json
import shutil
import subprocess
import sys
import time

import field
import group_site
import lib
import python_package
from group_site import PORT, RELAYS

A, B = "10.71.1.2", "10.70.2.2"
COUNTED_SIZE = 300  # shorter packets are acks and probes
KBITS, DELAY_MS = 4000, 20
PLAIN_RELAY = f"[node]\naccept = any\n[listen]\naddress = 0.0.0.0:{PORT}\n[store]\nkind = memory\n"
PUBLISHER = """import sys, twofold
with twofold.connect(sys.argv[1]) as relay:
    for line in sys.stdin.buffer:
        relay.publish("c", line[:-1])"""
FAR_ENDS = {"wlan0": ("internet", "wifi"), "wwan0": ("internet", "to-a"), "eth0": ("b", "eth0")}

# An interface of a, with matches for nftables and for tc's u32
Way = collections.namedtuple("Way", "interface nft u32", defaults=("", "u32 0 0"))
WAYS = {"Wi-Fi": Way("wlan0"), "LTE": Way("wwan0"), "LAN": Way("eth0"),
        "direct": Way("wlan0", f"ip daddr {B}", f"ip dst {B}"),
        "relay": Way("wlan0", f"ip daddr {RELAYS}", f"ip dst {RELAYS}")}
for link in "Wi-Fi", "LTE", "LAN":
    WAYS[link + " TCP"] = Way(WAYS[link].interface, "ip protocol tcp", "ip protocol 6 0xff")
    WAYS[link + " UDP"] = Way(WAYS[link].interface, "ip protocol udp", "ip protocol 17 0xff")


class Routes:
    """`options` are those of a's URI."""

    def __init__(self, site, options):
        self.site, self.options = site, options
        self.a, self.b = group_site.Member(site, "a"), group_site.Member(site, "b")
        self.lte, self.wifi = self.a.uplink, self.add_wifi()
        self.pub = self.sub = None
        self.b.uplink.set("delay 0")
        for path in self.wifi, self.lte:
            for setting in f"delay {DELAY_MS}", f"rate {KBITS}", "queue 250000":
                path.set(setting)
        self.tc("qdisc add dev wlan0 root handle 1: htb", "qdisc add dev wwan0 root handle 1: htb",
                "qdisc add dev eth0 root handle 1: htb default 1",
                f"class add dev eth0 parent 1: classid 1:1 htb rate {KBITS}kbit")
        rules = [f'add rule ip ways out oifname {way.interface} {way.nft} meta length > {COUNTED_SIZE} counter '
                 f'comment "{name}"' for name, way in WAYS.items()]
        site.lab.nft("a", "add table ip ways; add chain ip ways out { type filter hook postrouting priority 0; }\n"
                     + "\n".join(rules))

    def add_wifi(self):
        site = self.site
        path = field.Path([f"{site.lab.names['a']}:wlan0", f"{site.lab.names['internet']}:wifi"], 3, [])
        site.lab.paths.append(path)
        site.ip("internet", "link set wifi up", "address add 10.71.1.1/24 dev wifi")
        site.ip("a", "link set wlan0 up", f"address add {A}/24 dev wlan0", "route del default",
                "route add default via 10.71.1.1")
        has_lte = "wwan0" in self.options
        site.ip("a", "route add default via 10.70.1.1 metric 2" if has_lte else "address flush dev wwan0")
        return path

    def tc(self, *commands):
        field.run(*self.site.lab.command("a", ["tc", "-batch", "-"]), text="\n".join(commands) + "\n")

    def cut(self, name):
        """Drops the packets at the far end, so that a gets no error."""
        way = WAYS[name]
        end, device = FAR_ENDS[way.interface]
        self.site.lab.nft(end, "add table ip cut; add chain ip cut in { type filter hook prerouting priority 0; }\n"
                               f"add rule ip cut in iifname {device} {way.nft} drop")

    def throttle(self, name, kbits):
        way = WAYS[name]
        self.tc(f"class add dev {way.interface} parent 1: classid 1:2 htb rate {kbits}kbit",
                f"filter add dev {way.interface} parent 1: protocol ip u32 match {way.u32} flowid 1:2")

    def open_internet(self):
        self.site.lab.sysctl("internet", "net.ipv4.ip_forward=1")

    def uri(self, address):
        separator = "&" if "?" in address else "?"
        return f"twofold://{self.b.id}{address}" + (separator + self.options if self.options else "")

    def start_pub(self, uri, channel="c"):
        self.pub = self.a.twofold("pub", "-i", self.site.world.key("pub"), uri, channel, "--connect-timeout", "1h",
                                  stdin=subprocess.PIPE)

    def start_sub(self, channel="c"):
        self.sub = self.b.client("sub", channel, "--from", "first")

    def counters(self):
        listed = json.loads(field.run(*self.site.lab.command("a", ["nft", "-j", "list", "table", "ip", "ways"])))
        rules = [each["rule"] for each in listed["nftables"] if "rule" in each]
        return {rule["comment"]: rule["expr"][-1]["counter"]["bytes"] for rule in rules}

    def shares(self, size, act):
        """The bytes on each way during act(), as a multiple of `size`."""
        before = self.counters()
        act()
        return {name: round((count - before[name]) / size, 2) for name, count in self.counters().items()}

    def send(self, count, size, interval=0.0):
        """Checks that the messages arrive once and in order, and returns their delays in seconds."""
        out, lines, sent = self.sub.out, lib.numbered_lines(count, size), []
        first, offset, start = out.lines, len(out.data), time.monotonic()
        for number, line in enumerate(lines):
            time.sleep(max(0, start + number * interval - time.monotonic()))
            sent.append(time.monotonic())
            self.pub.process.stdin.write(line + b"\n")
            self.pub.process.stdin.flush()
        out.wait_lines(first + count)
        lib.same_lines(bytes(out.data[offset:]), lines, "b")
        arrived = []
        for when, total in out.arrivals:
            arrived += [when] * (total - first - len(arrived))
        return [end - begin for begin, end in zip(sent, arrived)]

    def measure(self, count, size, interval=0.0):
        return self.shares(count * size, lambda: self.send(count, size, interval))


def start_receiver(routes, settings=""):
    routes.b.config = PLAIN_RELAY + settings
    routes.b.start()
    routes.start_sub()


def client(routes):
    routes.open_internet()
    start_receiver(routes)
    routes.start_pub(routes.uri("@" + B))


def run_python(machine, source, uri, **more):
    settings = [f"{name}={value}" for name, value in python_package.environment().items()]
    return machine.run("env", *settings, sys.executable, "-c", source, uri, **more)


def library(routes):
    routes.open_internet()
    start_receiver(routes)
    routes.pub = run_python(routes.a, PUBLISHER, routes.uri("@" + B), stdin=subprocess.PIPE)


def client_without_wifi(routes):
    routes.wifi.set("hole 1")
    client(routes)


def bridge(routes):
    routes.open_internet()
    start_receiver(routes)
    routes.a.config = (f'{PLAIN_RELAY}[peer "b"]\nkey = {routes.b.id}\nuri = {routes.uri("@" + B)}\n'
                       '[bridge "up"]\npeer = b\npush = c\n')
    routes.a.start()
    routes.start_pub("local")


def relayed_caller(routes):
    east = routes.site.east
    routes.site.enroll("pub", east.invite(group="callers"))
    start_receiver(routes, f'[peer "east"]\nticket = {east.invite(group="cars")}\njoin = yes\n')
    routes.start_pub(routes.uri(f"?via={east.id}@{east.address}"))


def direct_caller(routes):
    routes.open_internet()
    relayed_caller(routes)


def start_members(routes, way):
    """b has one uplink, so it shares only fanout= with a."""
    own = routes.options.split("&") if routes.options else []
    for member, options in (routes.a, own), (routes.b, [each for each in own if each.startswith("fanout=")]):
        member.config = member.config.replace("keepalive=60s", "&".join(["keepalive=60s", *options]))
        member.config = member.config.replace("lan = eth*,en*,wl*", "lan = eth*")
        member.start()
    group_site.wait_connected([routes.a, routes.b], way)
    routes.start_pub("local", "all/c")
    routes.start_sub("from/a/c")


def lan_members(routes):
    routes.a.renumber()
    routes.b.renumber()
    start_members(routes, "lan")


def direct_members(routes):
    """LTE reaches only the relay, or the direct route could settle on either uplink."""
    routes.site.lab.nft("internet", "add table ip lte; add chain ip lte c { type filter hook forward priority 0; }\n"
                                    "add rule ip lte c iifname to-a drop; add rule ip lte c oifname to-a drop")
    routes.open_internet()
    start_members(routes, "direct")


def relayed_members(routes):
    start_members(routes, "relay")


def mqtt_client(routes):
    if not shutil.which("mosquitto_pub"):
        raise lib.Skip("mosquitto_pub is not installed")
    routes.open_internet()
    routes.b.config = PLAIN_RELAY + f"[mqtt]\naddress = {B}:1883\nanonymous = yes\n"
    routes.b.start()
    routes.start_sub("mqtt")
    routes.pub = routes.a.run("mosquitto_pub", "-h", B, "-t", "c", "-q", "1", "-l", stdin=subprocess.PIPE)


@contextlib.contextmanager
def open_routes(world, connect, *options, example="member"):
    """`connect` is one of the functions above."""
    with group_site.open_site(world, lan=False, delay=DELAY_MS, example=example) as site:
        routes = Routes(site, "&".join(filter(None, options)))
        connect(routes)
        routes.send(1, 40)
        yield routes
