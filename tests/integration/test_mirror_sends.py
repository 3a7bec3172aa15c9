"""N10: sends to a mirror go to the home."""
import json
import signal

import lib
import machine
from machine import channel, stop, until
from mirrors import GPS, cat, check_same, configure, home, mirror, mirroring, peer, restart, send, start, states


def test_n10_origin_and_ack_are_the_homes(world):
    car = home(world)
    depot = mirror(world, car.uri)
    acks = [json.loads(world.pub(relay.uri, GPS, "--id", "x", "--json", "a").succeeds())
            for relay in (depot, car, depot)]
    stored = json.loads(cat(world, car, "--json").succeeds())
    assert stored["sender"] == world.id("pub") and [ack["duplicate"] for ack in acks] == [False, True, True]
    assert all(ack[key] == stored[key] for ack in acks for key in ("id", "seq", "timestamp"))
    assert "client_id_conflict" in world.pub(depot.uri, GPS, "--id", "x", "b").ends(lib.REFUSED)[1]
    check_same(world, car, depot)
    assert "close it at its home" in channel(world, depot, "close", GPS).ends(lib.REFUSED)[1]
    channel(world, depot, "trim", GPS, "--before", "2").succeeds()
    assert (cat(world, depot).succeeds(), cat(world, car).succeeds()) == (b"", b"a\n")
    channel(world, car, "close", GPS).succeeds()
    assert "channel_closed" in world.pub(depot.uri, GPS, "late").ends(lib.REFUSED)[1]


def test_n10_order_survives_refusals_and_kill_of_either_side(world):
    car = home(world, "[limits]", "rate = 500")
    depot = mirror(world, car.uri)
    lines = lib.numbered_lines(1800)
    pub = world.pub(depot.uri, GPS, "--json", stdin=b"\n".join(lines))
    pub.out.wait_lines(600)
    car = restart(world, car)
    pub.out.wait_lines(1300)
    depot = restart(world, depot)
    pub.succeeds()
    lib.same_lines(cat(world, car).succeeds(), lines, "the home")
    check_same(world, car, depot)


def test_n10_needs_the_mirrors_write_rule_and_the_relay_right(world):
    car = start(world, "car", peer(world, "depot"))
    depot = mirror(world, car.uri, "read = any\nwrite = pub\n" + peer(world, "pub"))
    err = world.pub(depot.uri, GPS, "no relay right").ends(lib.REFUSED)[1]
    assert "forbidden" in err and "relay = yes" in err
    configure(world, "car", peer(world, "depot", "relay = yes"))
    car.signal(signal.SIGHUP)
    depot.err.wait_for("the relay right has changed")
    send(world, depot, "allowed")
    assert "no write right" in world.pub(depot.uri, GPS, "denied", key="sub").ends(lib.REFUSED)[1]
    assert cat(world, car).succeeds() == b"allowed\n"


def test_n10_resend_stops_at_the_homes_dedup_age(world):
    car = home(world, '[channel "*"]', "dedup_age = 2h")
    plain = dict(world.env)
    clock = machine.control(world)
    depot = mirror(world, car.uri, "[limits]\nsession_timeout = 1d\n")
    world.env = plain
    send(world, depot, "first")
    car.signal(signal.SIGSTOP)
    pub = world.pub(depot.uri, GPS, "in doubt")
    pub.err.wait_for("waiting: ")
    if "no answer" not in pub.err.text():
        raise lib.Skip("the mirror noticed the stopped home before the send arrived")
    clock.passed_s += 3 * machine.HOUR
    car = restart(world, car)
    pub.err.wait_for("unknown")
    assert pub.wait() != lib.OK and cat(world, car).succeeds() == b"first\n"


def test_n10_cycle_of_homes_is_refused(world):
    rule = '[channel "car/*"]\nhome = '
    car = home(world, rule + "depot")
    depot = start(world, "depot", peer(world, "car", f"uri = {car.uri}", "relay = yes", rule + "car"))
    assert "cycle of homes" in world.pub(depot.uri, GPS, "around").ends(lib.REFUSED)[1]
    stop(depot)
    stop(car)


def test_n10_chain_of_mirrors(world):
    car = home(world)
    depot = mirror(world, car.uri, peer(world, "office", "relay = yes"))
    office = start(world, "office", mirroring(world, "depot", depot.uri))
    channel(world, office, "create", GPS).succeeds()
    until(lambda: GPS in states(world, car))
    send(world, office, "up")
    assert json.loads(cat(world, car, "--json").succeeds())["sender"] == world.id("pub")
    check_same(world, car, office)


lib.main(globals())
