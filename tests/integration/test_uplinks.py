"""A client with the uplinks pa0 (the default route), pa1 and pa2, each behind its own NAT. Needs root."""
# sanitizers only in: all
# takes long
import functools
import itertools
import json
import random
import re
import signal
import subprocess
import time

import lib
import manual
from lib import DEGRADED, OK, REFUSED, UNREACHABLE
from uplink_site import DNS, RELAY, SECOND_DNS, on_site, send

CONDITIONS = ("healthy", "tcp-only", "dead", "absent", "portal")
A = "stream-bind=pa0&datagram-bind=pa1"
B = "stream-bind=pa1&datagram-bind=pa0"
STATS = re.compile(r'\{"v":1,"type":"stats".*\n')


def on_three_uplinks(test):
    return on_site(test, paths=3)


def send_until_on(pub, *interfaces):
    """Keeps the routes busy until two have a slot, are up and use exactly these interfaces. Returns their kinds."""
    while True:
        send(pub)
        reports = pub.err.text().count('"type":"stats"')
        pub.signal(signal.SIGUSR1)
        pub.err.wait(lambda: len(STATS.findall(pub.err.text())) > reports, "statistics")
        slots = [route for route in json.loads(STATS.findall(pub.err.text())[-1])["routes"] if route["slot"]]
        kinds = {route["interface"]: route["route"] for route in slots}
        if set(kinds) == set(interfaces) and [route["verdict"] for route in slots] == ["up", "up"]:
            return [kinds[interface] for interface in interfaces]


def within_five_seconds(action, *arguments, **more):
    start = time.monotonic()
    result = action(*arguments, **more)
    lib.check_time(time.monotonic() - start <= 5, time.monotonic() - start)
    return result


@on_site
def test_r1_stream_falls_back_at_the_start_and_after_a_restart_and_returns(site):
    site.paths[0].set("hole 1")
    strict = site.client("pub", A + "&bind=strict", "c", "x", timeout="2s")
    ping = site.client("ping", A, "-n", "3")
    pub = site.publisher(A)
    pub.err.wait_for("route=stream interface=pa1 fallback=true")
    ping.ends(DEGRADED)
    site.restart_relay()
    send(pub)
    strict.ends(UNREACHABLE)
    site.paths[0].set("hole 0")
    pub.err.wait_for("route=stream interface=pa0 fallback=false")
    site.paths[1].set("hole 1")
    send(pub)


@on_site
def test_r1_each_route_alone_moves_to_the_other_uplink(site):
    pubs = site.publisher(B, "--routes", "stream"), site.publisher(A, "--routes", "datagram")
    site.paths[1].set("hole 1")
    for pub in pubs:
        send(pub)


@on_site
def test_r3_a5_missing_interface_is_one_warning_and_is_used_when_it_appears(site):
    _, err = site.client("pub", "datagram-bind=ppp0", "c", "x").ends(OK)
    assert err.count("ppp0") == 1 and "datagram-bind" in err, err
    pubs = {"stream": site.publisher("stream-bind=ppp0&datagram-bind=pa0"),
            "datagram": site.publisher("stream-bind=pa0&datagram-bind=ppp0")}
    site.rename(1, "ppp0")
    for route, pub in pubs.items():
        pub.err.wait_for(f"route={route} interface=ppp0")
        pub.err.wait_for("route=datagram verdict=up")


@on_site
def test_r5_another_host_is_retried_until_the_connect_timeout(site):
    site.relay.kill()
    portal = site.portal()
    pub = site.client("pub", A, "c", "x")
    pub.err.wait_for("waiting: this client refused")
    impatient = site.client("pub", A, "c", "x", timeout="1s")
    assert (impatient.wait() == REFUSED) == ("this client refused" in impatient.err.tail().splitlines()[-1])
    portal.kill()
    site.start_relay()
    pub.ends(OK)


@on_site
def test_r5_another_node_on_only_one_uplink_is_retried(site):
    site.relay.kill()
    other = site.start_relay(data="other")
    pub = site.client("pub", "stream-bind=pa0&datagram-bind=ppp0", "c", "x")
    pub.err.wait_for("waiting: this client refused")
    other.kill()
    site.start_relay()
    pub.ends(OK)


@on_site
def test_u5_r2_a2_names_resolve_by_any_uplink_and_known_addresses_need_no_lookup(site):
    server = site.name_server()
    site.paths[0].set("hole 1")
    pub = site.publisher(B, host="relay.test")
    server.kill()
    site.restart_relay()
    send(pub)


@on_site
def test_r2_known_address_gives_way_to_a_new_one(site):
    server = site.name_server()
    pub = site.publisher(B, host="relay.test")
    server.kill()
    site.name_server(answer=SECOND_DNS)
    site.lab.ip("b", "addr", "del", RELAY + "/32", "dev", "lo")
    site.restart_relay(listen=f"{SECOND_DNS}:7420")
    send(pub)


@on_site
def test_a1_first_name_server_is_silent(site):
    site.name_server(mode="silent")
    site.name_server(listen=SECOND_DNS)
    site.publisher("", host="relay.test")


@on_site
def test_a12_truncated_and_missing_answers(site):
    for mode in ("truncate", "drop-aaaa"):
        server = site.name_server(mode=mode)
        site.publisher("", host="relay.test")
        server.kill()


@on_site
def test_r6_stream_passes_an_mtu_black_hole(site):
    site.paths[0].set("mtu 1000")
    send(site.publisher("", "--routes", "stream"), 3000)


@on_site
def test_r7_slow_uplink_rejoins_beside_a_fast_one(site):
    pub = site.publisher("datagram-bind=pa1")
    site.paths[0].set("hole 1")
    send(pub)
    pub.err.wait_for("event=stream_ended")
    streams = pub.err.text().count("event=stream_up")
    site.paths[0].set("delay 350")
    site.paths[0].set("hole 0")
    pub.err.wait_for("event=stream_up", streams + 1)


@lib.long
@lib.timed
@on_site
def test_u6_r8_a8_round_trip_of_four_seconds(site):
    for path in site.paths:
        path.set("delay 2000")
    pub = site.publisher(B)
    lib.check_unless_paused("verdict=down" not in pub.err.text(), 1, pub.err.text())


@lib.long
@lib.timed
@on_site
def test_u6_r8_a8_slow_stream_is_not_replaced(site):
    site.paths[0].set("rate 20")
    pub = site.publisher("", "--routes", "stream")
    send(pub, 30000)
    lib.check_unless_paused(pub.err.text().count("event=stream_up") == 1, 1, pub.err.text())


@on_site
def test_r10_standby_also_covers_what_the_client_receives(site):
    sub = site.client("sub", B + "&stream-copy=standby", "c", "--from", "first", "-v")
    pub = site.publisher("")
    sub.err.wait_for("route=datagram verdict=up")
    packets = 100
    while packets >= 20:  # the stream carries messages until the datagram route has been up for a second
        before = site.paths[1].stats()["ba_in"]
        send(pub, 60000)
        sub.out.wait_lines(pub.out.lines)
        packets = site.paths[1].stats()["ba_in"] - before


@on_site
def test_r10_always_at_the_relay_overrides_the_clients_standby(site):
    site.restart_relay(settings=f'[peer "p"]\nkey = {site.world.id("pub")}\nstream_copy = always\n')
    site.paths[0].set("delay 40")
    sub = site.client("sub", B + "&stream-copy=standby", "c", "--from", "first", "-v")
    pub = site.publisher("")
    sub.err.wait_for("route=datagram verdict=up")
    for _ in range(25):  # 25 round trips outlast the second after which standby would begin
        send(pub)
    before = site.paths[1].stats()["ba_in"]
    for _ in range(5):
        send(pub, 60000)
    sub.out.wait_lines(pub.out.lines)
    assert site.paths[1].stats()["ba_in"] - before >= 60


@on_site
def test_r11_messages_during_an_outage_count_as_rescued(site):
    sub = site.client("sub", "datagram-bind=pa1", "c", "--from", "first", "--stats", "--json", "-v")
    pub = site.publisher("", "--routes", "stream")
    sub.err.wait_for("route=datagram verdict=up")
    site.paths[1].set("hole 1")
    while "route=datagram verdict=down" not in sub.err.text():
        send(pub)
    for _ in range(20):
        send(pub)
    sub.out.wait_lines(pub.out.lines)
    sub.signal(signal.SIGUSR1)
    stream = json.loads(sub.err.wait_match(STATS.pattern).group())["routes"][0]
    assert 20 <= stream["only"] <= stream["first"], stream


@on_site
def test_r14_ping_shows_the_interfaces_and_warns_when_binds_share_one(site):
    ping = site.client("ping", "stream-bind=10.80.0.1&datagram-bind=10.81.0.1", "-n", "3")
    ping.out.wait_for("interface pa0", 2)
    ping.err.wait_for("same interface, pa0")
    site.lab.ip("a", "rule", "add", "from", "10.81.0.1", "table", "7")
    site.lab.ip("a", "route", "add", "default", "dev", "pa1", "table", "7")
    ping = site.client("ping", "stream-bind=10.80.0.1&datagram-bind=10.81.0.1", "-n", "3")
    ping.wait()
    assert "interface pa1" in ping.out.text() and "same interface" not in ping.err.text(), ping.err.text()


@on_three_uplinks
def test_u3_routes_leave_dead_uplinks_and_return(site):
    pub = site.publisher("uplinks=pa2,pa*")
    send_until_on(pub, "pa2", "pa0")
    for dead, other in ((0, "pa2"), (2, "pa0")):
        site.paths[dead].set("hole 1")
        send_until_on(pub, other, "pa1")
        site.paths[dead].set("hole 0")
        send_until_on(pub, "pa2", "pa0")


@lib.timed
@on_three_uplinks
def test_u4_only_the_last_uplink_passes_tcp(site):
    site.name_server()
    site.portal(port=443)
    site.paths[0].set("hole 1")
    site.intercept(1, f"tcp dport 7420 dnat to {RELAY}:443", "nat")
    for number in (1, 2):
        site.intercept(number, "udp dport 7420 drop")
    pub = within_five_seconds(site.publisher, "uplinks=auto", host="relay.test", timeout="1h")
    assert site.relay.err.text().count("event=session_started") <= 1
    site.restart_relay()
    send(pub)


@on_site
def test_u2_stream_takes_the_uplink_that_blocks_udp(site):
    site.intercept(1, "udp dport 7420 drop")
    pub = site.publisher("uplinks=pa0,pa1")
    assert send_until_on(pub, "pa0", "pa1")[1] == "stream"


@on_three_uplinks
def test_u3_auto_follows_the_routing_table(site):
    site.lab.ip("a", "route", "del", "default", "dev", "pa1")
    pub = site.publisher("uplinks=auto")
    send_until_on(pub, "pa0", "pa2")
    site.lab.ip("a", "link", "set", "pa0", "down")
    send_until_on(pub, "pa2")
    assert site.paths[1].stats()["ab_in"] == 0
    site.lab.ip("a", "route", "add", RELAY, "dev", "pa1")
    send_until_on(pub, "pa1", "pa2")


@on_site
def test_u3_unlisted_interfaces_are_never_used(site):
    pub = site.client("pub", "uplinks=wlan0,ppp*", "c", "--json", stdin=subprocess.PIPE)
    pub.err.wait_for("no interface in uplinks= is usable")
    site.rename(1, "ppp0")
    send(pub)
    assert pub.err.text().count("no interface wlan0") == 1
    assert site.paths[0].stats()["ab_in"] == 0  # checked before exit: the kernel answers for closed sockets by pa0
    site.client("ping", "uplinks=wlan0,ppp*", "-n", "3").ends(DEGRADED)


@lib.timed
@on_three_uplinks
def test_p3_one_working_uplink_is_enough_by_name_and_by_address(site):
    site.name_server()
    for working in (2, 0, 1):
        site.only(working)
        pubs = [within_five_seconds(site.publisher, "uplinks=pa0,pa1,pa2", host=host) for host in (RELAY, "relay.test")]
        for change in (functools.partial(site.only, (working + 1) % 3), site.restart_relay):
            change()
            within_five_seconds(list, map(send, pubs))
        for pub in pubs:
            pub.kill()


def set_conditions(site, conditions):
    """A portal answers every lookup with its own address, and every TCP connection with its own certificate."""
    site.lab.nft("b", "flush ruleset")
    for number, condition in enumerate(conditions):
        site.paths[number].set(f"hole {int(condition == 'dead')}")
        site.lab.ip("a", "link", "set", f"pa{number}", "down" if condition == "absent" else "up")
        if condition != "absent":
            site.lab.ip("a", "route", "replace", "default", "dev", f"pa{number}", "metric", str(number + 1))
        if condition == "tcp-only":
            site.intercept(number, "meta l4proto udp drop")
        if condition == "portal":
            site.intercept(number, f"meta l4proto {{ tcp, udp }} th dport 53 dnat to {SECOND_DNS}", "nat")
            site.intercept(number, f"tcp dport 7420 dnat to {RELAY}:7421", "nat")
            site.intercept(number, "th dport 7420 drop")


@lib.long
@lib.timed
@on_three_uplinks
def test_p3_u5_matrix_of_conditions_by_name(site):
    """The simulator has no DNS, so TF_LONG=1 runs every combination here."""
    cases = [case for count in (2, 3) for case in itertools.product(CONDITIONS, repeat=count)
             if {"healthy", "tcp-only"} & set(case)]
    site.world.write("resolv.conf", f"nameserver {DNS}\n")
    site.name_server()
    site.name_server(listen=SECOND_DNS, answer=SECOND_DNS)
    site.portal(7421)
    for case in cases if lib.LONG else [("portal", "dead", "tcp-only"), *random.Random(1).sample(cases, 2)]:
        print("    " + ", ".join(case), flush=True)
        signal.alarm(lib.HANG)
        options = "uplinks=" + ",".join(f"pa{number}" for number in range(len(case)))
        set_conditions(site, (("healthy",) * len(case) + ("absent",))[:3])
        pubs = [site.publisher(options, host="relay.test")]
        set_conditions(site, case)
        within_five_seconds(send, pubs[0])
        pubs.append(within_five_seconds(site.publisher, options, host="relay.test"))
        site.restart_relay()
        within_five_seconds(list, map(send, pubs))
        for pub in pubs:
            pub.kill()


@lib.timed
@on_site
def test_wifi_and_lte_commands_of_the_manual(site):
    commands = (manual.block("ping 'depot?uplinks") + manual.block("metered=wwan0' telemetry")
                + manual.block("max-delay=") + manual.block("bond=yes")).splitlines()
    commands.append("echo hello | twofold pub --spool outbox 'depot?uplinks=auto&metered=wwan*' telemetry")
    uri = f"twofold://{site.relay.node}@{RELAY}"
    site.world.twofold("remote", "add", "depot", uri, "-i", site.world.key("pub")).succeeds()
    setup = 'twofold() { "$0" "$@"; }'
    site.rename(0, "wlan0")
    site.rename(1, "wwan0")
    for wifi_dead in (0, 1):
        site.paths[0].set(f"hole {wifi_dead}")
        for command in commands:
            program = site.start("a", "sh", "-c", f"{setup}; {command}", lib.TWOFOLD, cwd=site.world.folder)
            if " ping " not in command:
                program.ends(OK)
                continue
            lib.check_unless_paused(program.wait() == (DEGRADED if wifi_dead else OK), 1, program.err.text())
            assert "wlan0" in program.out.text() and "wwan0" in program.out.text(), program.out.text()
    assert site.client("cat", "uplinks=wwan0", "telemetry").ends(OK)[0] == b"hello\n" * 10

    video = site.start("a", "sh", "-c", "exec " + manual.block("--metered no").replace("twofold", '"$0"'),
                       lib.TWOFOLD, cwd=site.world.folder)
    video.err.wait_for("unmetered uplink")
    site.paths[0].set("hole 0")
    video.ends(OK)
    assert site.client("cat", "uplinks=wwan0", "car/video").ends(OK)[0] == b"frame 1\n"


lib.main(globals())
