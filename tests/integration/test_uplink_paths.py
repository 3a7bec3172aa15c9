"""Uplinks that reach only one address of the relay, or pass only UDP. Needs root."""
import json
import re
import signal

import lib
from uplink_site import DNS, RELAY, on_site, send

STATS = re.compile(r'\{"v":1,"type":"stats".*\n')
UPLINKS = "uplinks=pa0,pa1"


def stats_of(pub):
    reports = len(STATS.findall(pub.err.text()))
    pub.signal(signal.SIGUSR1)
    pub.err.wait(lambda: len(STATS.findall(pub.err.text())) > reports, "statistics")
    return json.loads(STATS.findall(pub.err.text())[-1])


def send_until_carried_by(pub, *wanted):
    """wanted: the routes that are up and have a slot, as "INTERFACE KIND"."""
    while True:
        send(pub)
        routes = stats_of(pub)["routes"]
        if {f"{r['interface']} {r['route']}" for r in routes if r["slot"] and r["verdict"] == "up"} == set(wanted):
            return


def wait_for_datagrams(pub, interface, count=1):
    pattern = re.compile(f"route=datagram verdict=up before=(?!stalled).* interface={interface}")
    pub.err.wait(lambda: len(pattern.findall(pub.err.text())) >= count, f"a datagram route on {interface}")


def sessions_of(relay):
    return len(relay.events("session_started"))


@on_site
def test_each_uplink_finds_its_own_address_of_the_relay(site):
    """The relay's second address is that of a name server, and is given by name."""
    site.restart_relay(listen="0.0.0.0:7420")
    site.name_server(answer=DNS)
    site.intercept(0, f"ip daddr {DNS} th dport 7420 drop")
    site.intercept(1, f"ip daddr {RELAY} drop")
    options = f"{UPLINKS}&or={site.relay.node}@relay.test:7420"
    pub = site.publisher(options)
    for interface in ("pa0", "pa1"):
        wait_for_datagrams(pub, interface)
        pub.err.wait_match(f"route=stream verdict=up .* interface={interface}")
    for working in (1, 0):
        site.only(working)
        send(pub)
    assert sessions_of(site.relay) == 1, site.relay.err.text()
    site.paths[1].set("hole 0")
    site.client("doctor", options, timeout="1m").ends(lib.OK)


@on_site
def test_udp_only_uplink_carries_the_session_and_gets_new_keys(site):
    site.intercept(1, "meta l4proto tcp drop")
    pub = site.publisher(UPLINKS)
    wait_for_datagrams(pub, "pa1")
    site.restart_relay()
    send(pub)
    wait_for_datagrams(pub, "pa1", 2)
    down = "route=datagram verdict=down before=up leg=1"
    downs = pub.err.text().count(down)
    site.lab.ip("a", "link", "set", "pa1", "down")
    pub.err.wait_for(down, downs + 1)
    site.rename(1, "pa1")
    wait_for_datagrams(pub, "pa1", 3)
    site.only(1)
    send(pub, 20000)
    assert sessions_of(site.relay) == 1, site.relay.err.text()


@on_site
def test_udp_only_uplink_keeps_a_metered_one_on_standby_until_tcp_passes(site):
    site.intercept(0, "meta l4proto tcp reject with tcp reset")
    pub = site.publisher(UPLINKS + "&metered=pa1")
    send_until_carried_by(pub, "pa0 datagram")
    site.lab.nft("b", "flush ruleset")
    send_until_carried_by(pub, "pa0 datagram", "pa0 stream")
    assert pub.err.text().count("event=datagram_only") == 1, pub.err.text()


lib.main(globals())
