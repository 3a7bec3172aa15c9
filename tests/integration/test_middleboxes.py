"""Carriers that translate addresses or freeze connections, in network namespaces. Needs root."""
import functools
import re

import field
import lib
from ethernet_site import ip, make_lte_ipv6_only, on_ethernet
from uplink_site import DNS, RELAY, on_site, send

on_one_uplink = functools.partial(on_site, paths=1)


def wait_for_routes(client, interface):
    for route in ("stream", "datagram"):
        pattern = re.compile(f"route={route} verdict=up .* interface={interface}")
        client.err.wait(lambda: pattern.search(client.err.text()), pattern.pattern)


def publish_at_relay(site, lines):
    site.start("b", lib.TWOFOLD, "pub", "-i", site.world.key("depot"), f"twofold://{site.relay.node}@{RELAY}:7420", "c",
               "--connect-timeout", "1h", stdin=b"\n".join(lines) + b"\n").succeeds()


def ip_bytes(site):
    files = (f"/sys/class/net/pa0/statistics/{way}_bytes" for way in ("rx", "tx"))
    return sum(map(int, field.run(*site.lab.command("a", ["cat", *files])).split()))


def check_backlog_crosses_once(site, options):
    backlog = lib.numbered_lines(200, 4000)
    payload = b"\n".join(backlog) + b"\n"
    for fault in ("delay 30", "rate 1500", "queue 200000"):
        site.paths[0].set(fault)
    for command, arguments, more in (("pub", (), {"stdin": payload}),
                                     ("sub", ("--from", "first", "--count", str(len(backlog))), {})):
        before = ip_bytes(site)
        client = site.client(command, options, "c", "-v", *arguments, **more)
        wait_for_routes(client, "pa0")
        client.ends(lib.OK)
        cost = (ip_bytes(site) - before) / len(payload)
        assert cost < 1.6, f"{command} took {cost:.2f} IP bytes for each byte"  # two copies take over 2
    lib.same_lines(bytes(client.out.data), backlog, "the subscriber")


@on_one_uplink
def test_backlog_crosses_once_if_a_nat_gives_udp_another_address(site):
    ip(site, "n0", "addr add 10.90.0.3/24 dev wan")
    site.lab.nft("n0", "insert rule ip nat post oifname wan meta l4proto udp snat to 10.90.0.3")
    check_backlog_crosses_once(site, "")


@on_one_uplink
def test_backlog_crosses_once_if_udp_goes_to_another_address(site):
    site.restart_relay(listen="0.0.0.0:7420")
    check_backlog_crosses_once(site, f"datagram={DNS}:7420")


def add_nat64(site):
    """The relay itself listens on the translated address, so no translator is needed."""
    make_lte_ipv6_only(site)
    ip(site, "b", f"addr add fd64::{RELAY} dev lo nodad")
    site.relay.kill()
    site.relay = lib.Relay([*site.relay.command, "--listen", f"[fd64::{RELAY}]:7420"], site.world.env)
    site.world.programs.append(site.relay)
    site.name_server(listen="fd99::53", answer="fd64::192.0.0.170")
    site.world.write("resolv.conf", "nameserver fd99::53\n")


@on_ethernet
def test_ipv4_address_is_reached_through_nat64(site):
    add_nat64(site)
    ip(site, "a", "link set wlan0 down")
    for options in ("", "uplinks=auto", "uplinks=wlan0,wwan0", f"datagram={RELAY}:7420"):
        wait_for_routes(site.publisher(options), "wwan0")
    site.client("doctor", "", timeout="40s").ends(lib.OK)


@on_ethernet
def test_nat64_uplink_joins_a_running_session(site):
    add_nat64(site)
    ip(site, "a", "-6 route del default", "addr del fd02::2/64 dev wwan0")
    pub = site.publisher("uplinks=auto")
    ip(site, "a", "addr add fd02::2/64 dev wwan0 nodad", "-6 route add default via fd02::1")
    wait_for_routes(pub, "wwan0")
    ip(site, "a", "link set wlan0 down")
    send(pub)


@on_one_uplink
def test_subscriber_advances_if_each_connection_freezes_after_16_kb(site):
    early = 1000  # they show a fast path, on which records are long
    backlog = lib.numbered_lines(early + 100, 4000)
    site.paths[0].set("delay 1")
    site.lab.nft("n0", "add table ip f; add chain ip f pass { type filter hook forward priority 0; }\n"
                       "add rule ip f pass meta l4proto udp drop\n"
                       "add rule ip f pass ct reply bytes > 16000 counter")
    publish_at_relay(site, backlog[:early])
    sub = site.client("sub", "keepalive=1s", "c", "--from", "first")
    sub.out.wait_lines(early)
    site.lab.nft("n0", "add rule ip f pass ct reply bytes > 16000 drop")
    publish_at_relay(site, backlog[early:])
    sub.out.wait_lines(early + 5)  # more than one connection can carry
    site.lab.nft("n0", "delete table ip f")
    sub.out.wait_lines(len(backlog))
    lib.same_lines(bytes(sub.out.data), backlog, "the subscriber")


lib.main(globals())
