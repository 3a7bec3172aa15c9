"""Routing rules, packet filters and network events as real hosts have them, and what ping and doctor say. Most tests
need root."""
import json
import re
import socket
import threading

import field
import lib
from ethernet_site import ip, make_lte_ipv6_only, on_ethernet
from lib import DEGRADED, OK, UNREACHABLE
from uplink_site import DNS, RELAY, SECOND_DNS, on_site, send

BOTH = "uplinks=wlan0,wwan0"


def findings(doctor, status):
    """The findings by "ID UPLINK"."""
    *found, _ = map(json.loads, doctor.ends(status)[0].splitlines())
    return {f"{each['id']} {each.get('uplink', '')}".strip(): each for each in found}


def wait_for_routes(client, *interfaces, count=1):
    for interface in interfaces:
        for route in ("stream", "datagram"):
            pattern = re.compile(f"route={route} verdict=up before=(?!stalled).* interface={interface}")
            client.err.wait(lambda: len(pattern.findall(client.err.text())) >= count, pattern.pattern)


def route_by_source(site, address):
    ip(site, "a", "route replace default via 10.2.0.1 table 102", f"rule add from {address} table 102")


def assert_all_routes_answer(site, options, **more):
    """Returns their interfaces. A process that freezes may miss a ping's deadline, so the ping is repeated."""
    for _ in range(3):
        ping = site.client("ping", options, "-n", "1", "--json", timeout="40s", **more)
        if ping.wait() == OK:
            break
    first, summary = map(json.loads, ping.ends(OK)[0].splitlines())
    assert {route["result"] for route in first["routes"]} == {"answered"}, first
    return [route["interface"] for route in summary["routes"]]


@on_ethernet
def test_source_routed_uplink_is_found_and_carries_both_routes(site):
    ip(site, "a", "route del default via 10.2.0.1")
    route_by_source(site, "10.2.0.2")
    assert assert_all_routes_answer(site, "uplinks=auto") == ["wlan0", "wlan0", "wwan0", "wwan0"]
    pub = site.publisher("uplinks=auto")
    wait_for_routes(pub, "wlan0", "wwan0")
    site.intercept(0, "drop")
    send(pub)
    route_by_source(site, "10.2.0.3")
    site.lab.sysctl("a", "net.ipv4.conf.wwan0.promote_secondaries=1")
    ip(site, "a", "addr add 10.2.0.3/24 dev wwan0", "addr del 10.2.0.2/24 dev wwan0")
    send(pub)
    site.relay.err.wait_match(r"event=address_moved .* to=10\.2\.0\.3:")


@on_ethernet
def test_source_routed_ipv6_uplink_is_found(site):
    relay = make_lte_ipv6_only(site)
    ip(site, "a", "-6 route del default", "-6 route add default via fd02::1 table 102",
       "-6 rule add from fd02::2 table 102")
    assert assert_all_routes_answer(site, "uplinks=auto", host=f"[{relay}]") == ["wwan0", "wwan0"]


@on_ethernet
def test_strict_reverse_path_filter_is_named(site):
    site.lab.sysctl("a", "net.ipv4.conf.all.rp_filter=1")
    doctor = site.client("doctor", "uplinks=wwan0", "--json", timeout="1s")
    for options in (BOTH, "uplinks=auto", "stream-bind=wlan0&datagram-bind=wwan0"):
        err = site.client("pub", options, "c", "x").ends(OK)[1]
        assert err.count("rp_filter=1") == 1 and "wwan0" in err and "rp_filter=2" in err, err
    site.publisher(BOTH).err.wait_match("event=uplink_filtered .*interface=wwan0 .*rp_filter")
    assert "rp_filter=2" in findings(doctor, UNREACHABLE)["uplink_filtered wwan0"]["remedy"]
    site.lab.sysctl("a", "net.ipv4.conf.wwan0.rp_filter=2")
    site.client("pub", "uplinks=wwan0", "c", "x").succeeds()
    site.lab.sysctl("a", "net.ipv4.conf.wwan0.rp_filter=0")
    route_by_source(site, "10.2.0.2")
    site.client("pub", "uplinks=wwan0", "c", "x").succeeds()


def lte_packets(site):
    listing = field.run(*site.lab.command("a", ["nft", "list", "table", "ip", "count"]))
    return sum(map(int, re.findall(r"counter packets (\d+)", listing)))


def packets_caused(site, pub, end, command):
    """The packets on LTE between a change and an ack that follows its processing."""
    log = (pub if end == "a" else site.relay).err
    before, events = lte_packets(site), log.text().count("event=network_changed")
    ip(site, end, command)
    log.wait_for("event=network_changed", events + 1)
    send(pub)
    return lte_packets(site) - before


@on_ethernet
def test_unrelated_network_changes_cost_nothing_on_a_metered_uplink(site):
    site.lab.nft("a", "add table ip count; add chain ip count o { type filter hook output priority 0; }\n"
                      "add chain ip count i { type filter hook input priority 0; }\n"
                      "add rule ip count o oifname wwan0 counter; add rule ip count i iifname wwan0 counter")
    pub = site.publisher(BOTH + "&metered=wwan0")
    wait_for_routes(pub, "wlan0", "wwan0")
    for end, change in (("a", "route add 172.31.{}.0/24 dev wlan0"), ("b", "route add 172.31.{}.0/24 dev pb0"),
                        ("a", "addr change 10.2.0.2/24 dev wwan0 valid_lft 90{0} preferred_lft 90{0}")):
        costs = (packets_caused(site, pub, end, change.format(number)) for number in range(10))
        assert 0 in costs, change  # a try may coincide with the route's own start-up traffic
    ip(site, "b", "addr add 10.2.0.9/24 dev pb1")
    before = lte_packets(site)
    ip(site, "a", "route change default via 10.2.0.9 metric 200")
    for _ in range(200):
        send(pub)
        if lte_packets(site) > before:
            return
    raise AssertionError("a route with a new next hop was not probed")


@on_site
def test_ping_waits_for_an_uplink_that_is_much_slower(site):
    site.paths[1].set(f"delay {300 if lib.QUICK else 2000}")
    assert len(assert_all_routes_answer(site, "uplinks=pa0,pa1")) == 4
    if not lib.QUICK:
        assert_all_routes_answer(site, "stream-bind=pa0&datagram-bind=pa1")


@on_ethernet
def test_ping_reports_a_dead_uplink_within_its_time_limit(site):
    site.intercept(1, "drop")
    while (ping := site.client("ping", BOTH, "-n", "1", "-W", "3")).wait() == lib.TIMEOUT and not ping.out.data:
        assert "have not connected" not in ping.err.text(), ping.err.text()  # it froze before it had connected
    assert "wwan0" in ping.ends(DEGRADED)[1]


def check_both_uplinks_by_name(site, options):
    doctor = site.client("doctor", options, "--json", host="relay.test", timeout="40s")
    assert len(assert_all_routes_answer(site, BOTH, host="relay.test")) == 4
    assert {"datagram_ok wlan0", "datagram_ok wwan0"} <= set(findings(doctor, OK))


@on_ethernet
def test_each_uplink_has_its_own_name_server_and_relay_address(site):
    if lib.QUICK:
        raise lib.Skip("the next test is similar; tests/run all runs it")
    ip(site, "b", "addr add 10.99.0.2 dev lo")
    site.restart_relay(listen="0.0.0.0:7420")
    site.name_server()
    site.name_server(listen=SECOND_DNS, answer="10.99.0.2")
    site.intercept(0, f"ip daddr {{ {SECOND_DNS}, 10.99.0.2 }} drop")
    site.intercept(1, f"ip daddr {{ {DNS}, {RELAY} }} drop")
    check_both_uplinks_by_name(site, BOTH)


@on_ethernet
def test_ipv6_only_uplink_with_its_own_name_server(site):
    site.name_server(answer=make_lte_ipv6_only(site), listen="fd99::53")
    site.name_server()
    site.world.write("resolv.conf", f"nameserver {DNS}\nnameserver fd99::53\n")
    check_both_uplinks_by_name(site, "uplinks=auto")


def serve(listener, greeting):
    """Sends the greeting to each client and closes, or stays silent if there is none."""
    clients = []
    while True:
        clients.append(listener.accept()[0])
        if greeting is not None:
            clients[-1].sendall(greeting)
            clients[-1].shutdown(socket.SHUT_WR)


def test_doctor_recognizes_another_service(world):
    def recognizes(timeout):
        doctor = world.twofold("doctor", "--json", "-i", world.key("pub"), uri, "--connect-timeout", timeout)
        found = findings(doctor, UNREACHABLE)
        if not lib.has_reached(doctor.out.text(), expected):
            return False
        assert list(found) == [expected], found
        assert "[listen] port" in found[expected]["remedy"] and "firewall" not in found[expected]["remedy"], found
        return True

    services = [(b"HTTP/1.1 400 Bad Request\r\n\r\n", "not_a_relay"), (b"SSH-2.0-x\r\n", "not_a_relay"),
                (b"", "handshake_failed")] + ([] if lib.QUICK else [(None, "handshake_failed")])
    for greeting, expected in services:
        listener = socket.create_server(("127.0.0.1", 0))
        threading.Thread(target=serve, args=(listener, greeting), daemon=True).start()
        uri = f"twofold://{world.id('relay')}@127.0.0.1:{listener.getsockname()[1]}"
        if greeting is None:  # only the TLS handshake's own timeout reveals a silent service
            assert recognizes("10s")
        else:
            lib.with_enough_time(recognizes)


lib.main(globals())
