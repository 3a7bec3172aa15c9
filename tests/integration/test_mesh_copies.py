"""How many copies of a message cross an uplink under circuits. Needs root."""
import functools
import json
import subprocess

import field
import lib
from mesh import Publisher, member, relay
from uplink_site import RELAY, on_site, send

SIZE = 800  # a message fits one packet, and no ack or probe is as large
COUNT = 10


def count_large_packets(site):
    """Probes of the path's MTU are larger than the counted packets."""
    for hook, match in (("output", "oifname"), ("input", "iifname")):
        site.lab.nft("a", f"add table ip t; add chain ip t {hook} {{ type filter hook {hook} priority 0; }}")
        for device in ("pa0", "pa1"):
            site.lab.nft("a", f"add counter ip t {hook}_{device}; add rule ip t {hook} {match} {device} "
                              f"meta length {SIZE}-1200 counter name {hook}_{device}")


def reset_counters(site):
    items = json.loads(field.run(*site.lab.command("a", ["nft", "-j", "reset", "counters"])))["nftables"]
    return {item["counter"]["name"]: item["counter"]["packets"] for item in items if "counter" in item}


def await_copies(site, pub, **expected):
    """Sends rounds of messages until every route is up and the copies for each message are as expected."""
    seen = []
    for _ in range(10):
        reset_counters(site)
        for _ in range(COUNT):
            send(pub.program, SIZE)
        seen.append({name: round(packets / COUNT) for name, packets in reset_counters(site).items() if packets})
        if len(seen) > 1 and all(copies.get(name) == expected[name] for copies in seen[-2:] for name in expected):
            return
    raise AssertionError(f"expected {expected}, counted {seen}")


def inside(site, end):
    return functools.partial(site.lab.command, end)


def relays_of(site, count):
    count_large_packets(site)
    return [relay(site.world, f"r{number}", listen=RELAY + ":0", run=inside(site, "b")) for number in range(count)]


def call(site, uri, end, circuits):
    pub = Publisher(site.world, uri + "&direct=no", run=inside(site, end))
    pub.send_until("circuit", circuits)
    return pub


@on_site
def test_two_circuits_over_the_members_uplink_make_two_copies(site):
    relays = relays_of(site, 2)
    pub = call(site, member(site.world, "car", relays, run=inside(site, "a")).uri, "b", 2)
    await_copies(site, pub, input_pa0=2)
    if not lib.QUICK:
        relays[0].program.kill()
        pub.send_until("circuit", 1)
        await_copies(site, pub, input_pa0=2)


@on_site
def test_two_circuits_over_the_callers_uplink_make_two_copies(site):
    desk = member(site.world, "desk", relays_of(site, 2), run=inside(site, "b"))
    await_copies(site, call(site, desk.uri, "a", 2), output_pa0=2)


@on_site
def test_lone_circuit_keeps_both_routes(site):
    car = member(site.world, "car", relays_of(site, 1), run=inside(site, "a"))
    await_copies(site, call(site, car.uri, "b", 1), input_pa0=2)


@on_site
def test_circuits_on_different_uplinks_keep_both_routes(site):
    joins = [word for number, one in enumerate(relays_of(site, 2))
             for word in ("--join", f"{one.uri}?uplinks=pa{number}")]
    car = member(site.world, "car", [], *joins, run=inside(site, "a"))
    await_copies(site, call(site, car.uri, "b", 2), input_pa0=2, input_pa1=2)


@on_site
def test_unmetered_only_channel_is_held_while_a_circuit_runs_over_a_metered_uplink(site):
    joined = relays_of(site, 1)[0].uri + "?uplinks=pa0,pa1&metered=pa1"
    car = member(site.world, "car", [], "--join", joined, listen="127.0.0.1:0", run=inside(site, "a"),
                 config='[channel "log"]\nmetered = no\n')
    local, query = car.uri.split("?")
    pubs = {}
    for name in ("log", "alarm"):
        pubs[name] = site.start("a", lib.TWOFOLD, "pub", "-i", site.world.key("pub"), local, name, "--json",
                                stdin=subprocess.PIPE)
        send(pubs[name])
    sub = site.start("b", lib.TWOFOLD, "sub", "-i", site.world.key("sub"), f"twofold://{car.id}?{query}&direct=no",
                     "*", "--from", "1")
    sub.out.wait_lines(2)
    site.only(1)
    send(pubs["alarm"], 2)
    sub.out.wait_lines(3)
    send(pubs["log"], 3)
    for lines in (4, 5):
        send(pubs["alarm"], 2)
        sub.out.wait_lines(lines)
    assert "xxx" not in sub.out.text()
    if not lib.QUICK:
        site.paths[0].set("hole 0")
        sub.out.wait_for("xxx")


lib.main(globals())
