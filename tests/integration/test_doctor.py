"""Causes each fault that `twofold doctor` diagnoses, on loopback or between network namespaces."""
# takes long
import json
import signal

import lib
import machine
import mesh
from lib import DEGRADED, INTERRUPTED, OK, REFUSED, UNREACHABLE, USAGE
from uplink_site import DNS, RELAY, on_site

VERDICTS = {OK: "ok", DEGRADED: "degraded", REFUSED: "refused", UNREACHABLE: "unreachable"}
BOTH = "uplinks=pa0,pa1"
SHARED = "shared_interface lo"
OUTLASTS_A_FREEZE = "12s"  # for runs in which one connection must time out and another must not
DIAL_GRACE = 0.25  # seconds that doctor gives its last dial to report how far it got


def local(world, uri, *arguments, key="pub", timeout="1h"):
    return world.twofold("doctor", "--json", "-i", world.key(key), "--connect-timeout", timeout, uri, *arguments)


def remote(site, options, **more):
    return site.client("doctor", options, "--json", **more)


def expect(doctor, status, *problems):
    """Asserts exactly these problems, written as "ID" or "ID UPLINK". Returns the texts of all findings."""
    doctor.wait()
    *findings, summary = map(json.loads, doctor.out.text().splitlines())
    names = [f"{finding['id']} {finding.get('uplink', '')}".strip() for finding in findings]
    levels = [finding["level"] for finding in findings]
    assert [name for name, level in zip(names, levels) if level != "ok"] == list(problems), doctor.out.text()
    assert all(bool(finding.get("remedy")) == (finding["level"] != "ok") for finding in findings), findings
    assert summary == {"v": 1, "type": "summary", "verdict": VERDICTS[status], "errors": levels.count("error"),
                       "warnings": levels.count("warning")}, doctor.out.text()
    doctor.ends(status)
    return {name: finding["text"] for name, finding in zip(names, findings)}


def undisturbed(doctor, finding):
    """A process that freezes as the timeout expires, or a client evicted while frozen, changes the diagnosis."""
    report = doctor.out.wait_end().decode()
    lib.check_unless_paused(finding in report, DIAL_GRACE, f"expected {finding}: {report}")
    return doctor


def test_healthy_relay_needs_no_rights(world):
    relay = world.relay("-c", world.write("closed.conf", '[store]\nkind = memory\n[channel "x"]\nread = any\n'))
    for options in ("", "?datagram-copy=standby"):
        found = expect(local(world, relay.uri + options), OK, SHARED)
        assert list(found) == ["stream_ok lo", "datagram_ok lo", "mtu_ok lo", "clock_ok", SHARED]
    assert "datagram_ok lo" not in expect(local(world, relay.uri, "--routes", "stream"), OK, SHARED)
    text = world.twofold("doctor", "-i", world.key("pub"), relay.uri).succeeds().decode()
    assert f"lo: UDP to {relay.address} works" in text and "remedy:" in text, text
    assert text.endswith("\nok: 0 errors, 1 warning\n"), text
    lib.check_rows(world, [(["doctor"], USAGE, "needs a URI"), (["doctor", "x"], USAGE, "twofold://"),
                           (["doctor", relay.uri, "--routes", "x"], USAGE, "--routes"),
                           (["doctor", relay.uri, "-i", "closed.conf"], USAGE, "closed.conf")])


def test_wrong_key_at_either_end(world):
    relay = world.relay()
    found = expect(local(world, relay.uri.replace(relay.node, world.id("other"))), REFUSED, "wrong_key")
    assert relay.node in found["wrong_key"]
    found = expect(local(world, relay.uri, key="other"), REFUSED, "not_authorized")
    assert world.id("other") in found["not_authorized"]


@lib.timed
def test_closed_port_full_relay_and_absent_member(world):
    full = mesh.relay(world, "full", config="[limits]\npeers = 1\n")
    world.sub(full.uri, "c", "-v").err.wait_for("verdict=up")
    used, unused = mesh.relay(world, "used"), mesh.relay(world, "unused")
    member = mesh.member(world, "member", [used], config="[mesh]\ndirect = no\n")
    nobody = f"twofold://{full.id}@127.0.0.1:1"
    closed, busy, absent = (local(world, uri, timeout=OUTLASTS_A_FREEZE)
                            for uri in (nobody, full.uri, mesh.via(member.id, unused, used) + "&direct=no"))
    endless = local(world, nobody)
    expect(local(world, member.uri), OK, "no_direct_route", SHARED)
    endless.err.wait_for("waiting")
    endless.signal(signal.SIGINT)
    assert endless.ends(INTERRUPTED)[0] == b""
    expect(undisturbed(closed, "port_closed"), UNREACHABLE, "port_closed")
    expect(undisturbed(busy, "relay_busy"), UNREACHABLE, "relay_busy")
    assert "circuit_ok" in expect(absent, DEGRADED, "circuit_failed")


@lib.timed
def test_member_is_checked_through_each_relay(world):
    relays = [mesh.relay(world, name) for name in ("one", "two")]
    member = mesh.member(world, "member", relays)
    doctor = undisturbed(local(world, member.uri), '"warnings":1')
    assert "direct_ok" in expect(doctor, OK, SHARED)
    assert all(f"circuit through {relay.listen} works" in doctor.out.text() for relay in relays)
    found = expect(local(world, mesh.via(member.id, relays[0]), key="other"), REFUSED, "not_authorized")
    assert "the member refused" in found["not_authorized"]


def test_clock_offset_in_both_directions(world):
    relay = world.relay()
    clock = machine.control(world)
    for clock.stepped_s, word in ((3600, " s ahead"), (-3600, " s behind")):
        text = expect(local(world, relay.uri), OK, "clock_offset", SHARED)["clock_offset"]
        assert word in text and abs(float(text.split(word)[0].split()[-1]) - 3600) < 60, text


@on_site
def test_uplinks_names_and_a_shared_interface(site):
    site.world.write("resolv.conf", f"nameserver {DNS}\n")
    expect(remote(site, "", host="relay.test"), UNREACHABLE, "dns_failed")
    site.name_server()
    site.intercept(0, "th dport 53 drop")
    for options in (BOTH + "&metered=pa1", "uplinks=auto", "stream-bind=pa0&datagram-bind=pa1"):
        found = expect(remote(site, options, host="relay.test"), OK)
        assert RELAY in found["dns_ok"]
        assert all(f"{check}_ok pa{n}" in found for check in ("stream", "datagram", "mtu") for n in (0, 1)), found
    expect(remote(site, ""), OK, "shared_interface pa0")
    site.lab.ip("a", "link", "set", "pa1", "down")
    expect(remote(site, BOTH + ",ppp*"), DEGRADED, "uplink_unavailable pa1", "uplink_unavailable ppp*")
    expect(remote(site, "datagram-bind=10.1.2.3"), DEGRADED, "uplink_unavailable 10.1.2.3")
    expect(remote(site, "stream-bind=ppp0"), UNREACHABLE, "uplink_unavailable ppp0")


@lib.timed
@on_site
def test_dead_uplink_blocked_udp_and_a_captive_portal(site):
    site.paths[0].set("hole 1")
    site.intercept(1, "udp dport 7420 drop")
    site.portal(7421)
    site.intercept(1, f"ip daddr {DNS} tcp dport 7420 dnat to {RELAY}:7421", "nat")
    dead = remote(site, BOTH, timeout=OUTLASTS_A_FREEZE)
    portal = remote(site, "uplinks=pa1", host=DNS, timeout=OUTLASTS_A_FREEZE)
    expect(remote(site, f"stream-bind=pa0&datagram-bind=pa1&datagram={DNS}:7420"), DEGRADED,
           "uplink_fallback pa0", "udp_blocked pa1")
    expect(undisturbed(portal, "wrong_key"), REFUSED, "wrong_key pa1")
    assert "stream_ok pa1" in expect(dead, DEGRADED, "tcp_unreachable pa0", "udp_blocked pa1")


@on_site
def test_mtu_black_hole_and_a_tiny_mtu(site):
    site.intercept(0, "ip protocol udp ip length > 1420 drop")
    site.lab.ip("a", "link", "set", "pa1", "mtu", "1000")
    found = expect(remote(site, BOTH), DEGRADED, "mtu_reduced pa0", "mtu_too_small pa1")
    assert "1392" in found["mtu_reduced pa0"] and "1000" in found["mtu_too_small pa1"], found


@on_site
def test_link_that_dies_after_the_handshake(site):
    if lib.QUICK:
        raise lib.Skip("waits for a timeout; tests/run all runs it")
    site.lab.nft("b", "add table ip t; add set ip t seen { type ipv4_addr; flags dynamic; }")
    site.intercept(0, "udp dport 7420 add @seen { ip saddr }")
    site.intercept(0, "ip saddr @seen drop")
    expect(remote(site, "uplinks=pa0", timeout=OUTLASTS_A_FREEZE), UNREACHABLE, "no_answer pa0")


lib.main(globals())
