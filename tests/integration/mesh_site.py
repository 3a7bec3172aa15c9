"""A caller and a member behind NATs, with two relays between them, in network namespaces. Needs root."""
import functools
import json

import field
import lib
from mesh import Publisher, member, relay, via

RELAYS = "10.99.0.1"
SYMMETRIC = "fully-random"
PROBE = "udp length 17"


def behind_nats(mode=""):
    def decorate(test):
        @functools.wraps(test)
        def run(world):
            try:
                field.check(nat=True)
                with field.Lab(paths=0) as lab:
                    test(Internet(world, lab, mode))
            except field.Unavailable as reason:
                raise lib.Skip(str(reason)) from reason
        return run
    return decorate


class Internet:
    """Namespaces a and b, each behind a NAT. The relays are in the namespace between."""

    def __init__(self, world, lab, mode):
        self.world, self.lab = world, lab
        lab.add_namespace("i")
        lab.ip("i", "addr", "add", RELAYS, "dev", "lo")
        for number, end in enumerate("ab"):
            lab.add_namespace("n" + end)
            self.wire(end, "n" + end, f"192.168.{number}")
            self.add_nat("n" + end, f"10.70.{number}", mode)
        lab.nft("i", "add table ip t; add chain ip t across { type filter hook forward priority 0; }")
        self.relays = [relay(world, name, listen=RELAYS + ":0", run=self.inside("i")) for name in ("r1", "r2")]

    def wire(self, inner, outer, net):
        self.lab.ip(inner, "link", "add", "out", "type", "veth", "peer", "name", "to-" + inner, "netns",
                    self.lab.names[outer])
        for end, device, host in ((inner, "out", 2), (outer, "to-" + inner, 1)):
            self.lab.ip(end, "addr", "add", f"{net}.{host}/24", "dev", device)
            self.lab.ip(end, "link", "set", device, "up")
        self.lab.ip(inner, "route", "add", "default", "via", net + ".1")
        self.lab.sysctl(outer, "net.ipv4.ip_forward=1")

    def add_nat(self, nat, net, mode=""):
        self.wire(nat, "i", net)
        self.lab.nft(nat, "add table ip nat; add chain ip nat post { type nat hook postrouting priority 100; }\n"
                          f"add rule ip nat post oifname out masquerade {mode}")

    def inside(self, end):
        return functools.partial(self.lab.command, end)

    def connect(self, name="desk", config=""):
        self.desk = member(self.world, name, self.relays, config=config, run=self.inside("b"))
        return Publisher(self.world, self.desk.uri, run=self.inside("a"))

    def start(self, end, *command):
        self.world.programs.append(lib.Program(self.lab.command(end, command), env=self.world.env))
        return self.world.programs[-1]

    def join(self, options="", end="b", name="desk", **more):
        """Starts a member with these options in its relays' URIs, and returns a URI that names only the relays."""
        joins = [word for one in self.relays for word in ("--join", f"{one.uri}?{options}".rstrip("?"))]
        self.desk = member(self.world, name, [], *joins, **{"run": self.inside(end), **more})
        return via(self.desk.id, *self.relays)

    def call(self, uri, options=""):
        return Publisher(self.world, f"{uri}&{options}".rstrip("&"), run=self.inside("a"))

    def filter(self, end, hook, *rules):
        chain = f"add table inet f; add chain inet f {hook} {{ type filter hook {hook} priority 0; }}"
        self.lab.nft(end, "\n".join([chain, *(f"add rule inet f {hook} {rule}" for rule in rules)]))

    def count(self, end, name, match):
        """Counts the packets that an end sends from now on. Returns a function that reads the counter."""
        self.lab.nft(end, f"add table inet f; add counter inet f {name}")
        self.filter(end, "output", f"{match} counter name {name}")
        command = self.lab.command(end, ["nft", "-j", "list", "counter", "inet", "f", name])
        return lambda unit="packets": json.loads(field.run(*command))["nftables"][-1]["counter"][unit]

    def forward_port(self, nat, outer, inner):
        self.lab.nft(nat, "add chain ip nat pre { type nat hook prerouting priority -100; }\n"
                          f"add rule ip nat pre iifname out udp dport {outer} dnat to {inner}")

    def add_lan(self):
        """A cable between a and b, without a gateway."""
        self.lab.ip("a", "link", "add", "lan", "type", "veth", "peer", "name", "lan", "netns", self.lab.names["b"])
        for end, host in (("a", 1), ("b", 2)):
            self.lab.ip(end, "addr", "add", f"172.30.0.{host}/24", "dev", "lan")
            self.lab.ip(end, "link", "set", "lan", "up")

    def add_ipv6(self):
        """The NATs route it through a stateful firewall. The relays have none."""
        for number, end in enumerate("ab"):
            nat = "n" + end
            for inner, outer, net in ((end, nat, f"2001:db8:{end}::"), (nat, "i", f"2001:db8:7{number}::")):
                for side, device, host in ((inner, "out", 2), (outer, "to-" + inner, 1)):
                    self.lab.sysctl(side, f"net.ipv6.conf.{device}.accept_dad=0",
                                    f"net.ipv6.conf.{device}.disable_ipv6=0")
                    self.lab.ip(side, "addr", "add", f"{net}{host}/64", "dev", device, "nodad")
                self.lab.ip(inner, "route", "add", "default", "via", net + "1")
                self.lab.sysctl(outer, "net.ipv6.conf.all.forwarding=1")
            self.lab.ip("i", "route", "add", f"2001:db8:{end}::/64", "via", f"2001:db8:7{number}::2")
            self.filter(nat, "forward", "meta nfproto ipv6 iifname out ct state new drop")

    def add_uplink(self, name="lte", number=0):
        """A further uplink of a, with a NAT of its own. Returns its path, which takes faults."""
        self.lab.add_namespace(name)
        self.lab.add_path(number, 1 + number, "a", name)
        self.lab.ip("a", "route", "add", "default", "dev", f"pa{number}", "metric", str(number + 1))
        self.lab.sysctl(name, "net.ipv4.ip_forward=1")
        self.add_nat(name, f"10.71.{number}")
        self.filter(name, "input", "iifname out drop")
        return self.lab.paths[-1]
