"""Carriers that translate addresses or freeze connections, in network namespaces. Needs root."""
import functools
import re

import field
import lib
from ethernet_site import ip
from uplink_site import DNS, on_site

on_one_uplink = functools.partial(on_site, paths=1)


def wait_for_routes(client, interface):
    for route in ("stream", "datagram"):
        pattern = re.compile(f"route={route} verdict=up .* interface={interface}")
        client.err.wait(lambda: pattern.search(client.err.text()), pattern.pattern)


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


lib.main(globals())
