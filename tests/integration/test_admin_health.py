"""The states that a relay reports for real peers. test_node_monitor has the full table of rules."""
import admin
import lib
import machine
import mesh
import mirrors
from admin import Admin

KEEPALIVE = "[limits]\nkeepalive = 200ms\n"


def test_blocked_udp_degrades_only_a_peer_that_wants_it(world):
    relay, local = world.relay("--accept", "any", allow=("sub",)), Admin(world)
    forwarder = world.forwarder(relay, "--udp-drop", "100")
    world.sub(relay.uri_via(forwarder), "c", "--routes", "stream")
    local.wait_peer("sub", "up")
    pub = mesh.Publisher(world, relay.uri_via(forwarder))
    local.wait_peer("pub", "degraded", reason="only the stream route works")
    assert [peer["id"] for peer in local.status()["peers"]] == [world.id("pub"), world.id("sub")]
    metrics = local.metrics()
    assert metrics["peer_degraded{peer=(other keys)}"] == 1 and world.id("pub") not in local.get("/metrics")
    assert metrics["peer_route_up{peer=(other keys),route=datagram}"] == 0
    assert metrics["peer_single_leg_seconds_total{peer=(other keys)}"] > 0
    assert metrics[f"peer_single_leg_seconds_total{{peer={world.id('sub')}}}"] == 0
    assert f"peer_route_up{{peer={world.id('sub')},route=datagram}}" not in metrics
    forwarder.command("udp-drop 0")
    local.wait_peer("pub", "up", pub.send)
    assert {"peer_degraded", "peer_recovered"} <= {event["event"] for event in local.status()["events"]}


def test_vanished_peer_stays_down_until_it_returns(world):
    relay = mirrors.start(world, "relay", mirrors.peer(world, "pub") + KEEPALIVE + "session_timeout = 1s")
    local = Admin(world)
    pub = mesh.Publisher(world, relay.uri + "?datagram-copy=standby")
    local.wait_peer("pub", "up", paths_up=2)
    pub.program.kill()
    local.wait_peer("pub", "down", session=None)
    assert local.metrics()["peer_down{peer=pub}"] == 1
    world.pub(relay.uri, "c", "back").succeeds()
    local.wait_peer("pub", "offline")


def test_mirror_loses_its_home(world):
    home = mirrors.home(world)
    mirror, local = mirrors.mirror(world, home.uri, KEEPALIVE), Admin(world, "depot")
    mirrors.send(world, home, "a b c")
    mirrors.caught_up(world, home, mirror)
    local.wait_metric("mirror_homes{state=up}", 1)
    assert b"car/gps (mirror)\n  head 3" in local.command("status").succeeds()
    machine.stop(home)
    local.wait_metric("peer_down{peer=car}", 1)
    assert b"mirror of car: down, channels 1, lag 0" in local.command("status").succeeds()


def test_circuit_through_one_of_two_relays_fails(world):
    relays = [mesh.relay(world, name) for name in ("east", "west")]
    member, local = mesh.member(world, "car", relays, config=KEEPALIVE), Admin(world, "car.data")
    pub = mesh.Publisher(world, mesh.via(member.id, *relays) + "&direct=no")
    world.sub(mesh.via(member.id, relays[1]) + "&direct=no", "c")
    routes = local.wait_peer("pub", "up", pub.send, paths_up=2)["routes"]
    assert [(route["via"], route["address"]) for route in routes] == [("relay", relay.listen) for relay in relays]
    Admin(world, "west.data").wait_metric("circuits", 2)
    machine.stop(relays[0].program)
    local.wait_peer("pub", "degraded", pub.send, paths_up=1)
    local.wait_peer("sub", "up", paths=1)
    relays[0].start()
    local.wait_peer("pub", "up", pub.send, paths_up=2)
    for relay in relays:
        machine.stop(relay.program)
    local.wait_metric("ready", 0)


def cut_uplink(world, options, number):
    """Both ends are idle relays, and both must notice."""
    with admin.two_uplinks() as lab:
        relay = mesh.relay(world, "depot", listen=admin.SERVER + ":0", run=lambda command: lab.command("b", command))
        mesh.Node(world, "car", config=relay.section(f"uri = {relay.uri}?keepalive=1s&{options}"),
                  run=lambda command: lab.command("a", command))

        def both_report(state, **fields):
            Admin(world, "depot.data").wait_peer("car", state, **fields)
            return Admin(world, "car.data").wait_peer("depot", state, **fields)
        machine.until(lambda: all(route["rtt_seconds"] for route in both_report("up", paths_up=2)["routes"]))
        lab.paths[number].set("hole 1")
        both_report("degraded", reason="only one uplink works")
        if "metered" in options:
            machine.stop(relay.program)
            relay.start()  # this process never sees the dead uplink
            both_report("degraded", reason="only one uplink works")
            lab.paths[number].set("hole 0")
            routes = both_report("up", paths_up=2)["routes"]
            assert {route["interface"] for route in routes if route["metered"]} == {"pa1"}


def test_metered_standby_fails(world):
    """U3"""
    cut_uplink(world, "uplinks=pa0,pa1&metered=pa1", 1)


def test_bound_route_falls_back_to_the_other_uplink(world):
    """U3"""
    cut_uplink(world, "stream-bind=pa0&datagram-bind=pa1", 0)


lib.main(globals())
