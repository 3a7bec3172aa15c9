"""A Site whose uplinks are Ethernet links with gateways, ARP and IPv6, and without delay or NAT. Needs root.

Namespace a has wlan0 (10.1.0.2) and wwan0 (10.2.0.2), with default routes in that order. Namespace b is the gateway of
both, on its interfaces pb0 and pb1, and has the addresses of the servers.
"""
import functools
import time

import field
import lib
from uplink_site import DNS, RELAY, SECOND_DNS, Site

UPLINKS = ("wlan0", "wwan0")


def wire(lab):
    lab.sysctl("b", "net.ipv4.conf.all.arp_ignore=1")  # a gateway does not answer ARP for the hosts behind it
    for end in "ab":
        lab.sysctl(end, "net.ipv6.conf.default.disable_ipv6=0", "net.ipv6.conf.default.accept_dad=0")
    for address in (RELAY, DNS, SECOND_DNS):
        lab.ip("b", "addr", "add", address, "dev", "lo")
    for number, name in enumerate(UPLINKS):
        net = f"10.{number + 1}.0"
        lab.ip("a", "link", "add", name, "type", "veth", "peer", "name", f"pb{number}", "netns", lab.names["b"])
        for end, device, host in (("b", f"pb{number}", 1), ("a", name, 2)):
            lab.ip(end, "addr", "add", f"{net}.{host}/24", "dev", device)
            lab.ip(end, "link", "set", device, "up")
        lab.ip("a", "route", "add", "default", "via", f"{net}.1", "metric", str(100 * (number + 1)))
    for name in UPLINKS:  # the kernel reports the carrier up to a second late
        while "state UP" not in lab.ip("a", "link", "show", name):
            time.sleep(0.05)


def ip(site, end, *commands):
    for command in commands:
        site.lab.ip(end, *command.split())


def make_lte_ipv6_only(site):
    """Returns the relay's IPv6 address."""
    ip(site, "a", "addr del 10.2.0.2/24 dev wwan0", "addr add fd02::2/64 dev wwan0 nodad",
       "-6 route add default via fd02::1")
    ip(site, "b", "addr add fd02::1/64 dev pb1 nodad", "addr add fd99::1 dev lo nodad",
       "addr add fd99::53 dev lo nodad")
    site.relay.kill()
    command = [*site.relay.command, "--listen", "[fd99::1]:7420"]
    site.relay = lib.Relay(command, site.world.env)
    site.world.programs.append(site.relay)
    return "fd99::1"


def on_ethernet(test):
    @functools.wraps(test)
    def run(world):
        try:
            field.tool("nft")
            with field.Lab(paths=0) as lab:
                wire(lab)
                test(Site(world, lab))
        except field.Unavailable as reason:
            raise lib.Skip(str(reason)) from reason
    return run
