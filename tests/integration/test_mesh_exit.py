"""A caller that exits leaves no session at the member, whichever of its routes is the fastest."""
import json
import subprocess
import time

import lib
from mesh import member, relay


def callers(world):
    lines = world.twofold("ref", "ls", "--json", "--data", world.path("desk.data")).succeeds().splitlines()
    return [line for line in map(json.loads, lines) if line.get("peer") == world.id("pub")]


def via(hub, forwarder):
    return f"via={hub.id}@127.0.0.1:{forwarder.port}"


def slow_way_to(world, hub, *commands):
    hub.address = hub.listen
    forwarder = world.forwarder(hub)
    for command in commands:
        forwarder.command(command)
    return forwarder


def start_pub(world, uri):
    pub = world.pub(uri, "c", "--json", "--connect-timeout", "1h", stdin=subprocess.PIPE)
    pub.process.stdin.write(b"x\n")
    pub.process.stdin.flush()
    return pub


def test_close_for_the_relay_does_not_overtake_the_close_for_the_member(world):
    hub = relay(world, "a")
    desk = member(world, "desk", [hub])
    forwarder = slow_way_to(world, hub, "tcp-delay 20 up")
    pub = start_pub(world, f"twofold://{desk.id}?{via(hub, forwarder)}&direct=no&datagram-copy=standby")
    pub.out.wait_lines(1)
    assert callers(world)
    pub.process.stdin.close()
    pub.ends(lib.OK)
    lib.until(lambda: callers(world), lambda left: not left)


def test_handshake_through_a_slow_relay_starts_no_session_after_the_exit(world):
    fast, slow = relay(world, "a"), relay(world, "b")
    desk = member(world, "desk", [fast, slow])
    forwarder = slow_way_to(world, slow, "tcp-delay 300 up", "udp-delay 300 up")
    uri = f"twofold://{desk.id}?{via(fast, slow_way_to(world, fast))}&{via(slow, forwarder)}&direct=no"
    world.pub(uri, "c", "the member has joined", "--connect-timeout", "1h").ends(lib.OK)
    pubs = [start_pub(world, uri) for _ in range(8)]
    for pub in pubs:
        time.sleep(0.2)  # spreads the exits over the stages of the slow handshake
        pub.out.wait_lines(1)
        pub.process.stdin.close()
    for pub in pubs:
        pub.ends(lib.OK)
    # This message follows everything that is still on the slow way.
    world.pub(f"twofold://{desk.id}?{via(slow, forwarder)}&direct=no", "c", "last", "--connect-timeout", "1h",
              key="sub").ends(lib.OK)
    lib.until(lambda: callers(world), lambda left: not left)


lib.main(globals())
