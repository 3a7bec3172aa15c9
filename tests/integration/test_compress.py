"""compress=yes between real programs."""
import json
import random
import subprocess

import lib
import reloading
import telemetry
from lib import OK, until

LINES = telemetry.readings(3000 if lib.QUICK else 30000)
DATA = b"".join(line + b"\n" for line in LINES)
TARGET = 0.3 * len(DATA)
ON = "?compress=yes"


def carried(forwarder, route="stream"):
    """The bytes of TLS records or datagrams, in both directions, with the handshake."""
    stats = forwarder.stats()
    return stats[route + "_up_bytes"] + stats[route + "_down_bytes"]


def replay(world, uri, channel="c"):
    return world.sub(uri, channel, "--from", "first", "-n", str(len(LINES))).succeeds()


def traffic(node, key):
    return until(lambda: node.peers(key))[0]["traffic"]


def test_backlog_takes_under_a_third_of_its_size_in_both_directions(world):
    relay = world.relay()
    up, down, plain = (world.forwarder(relay) for _ in range(3))
    world.pub(relay.uri_via(up) + ON, "c", stdin=DATA).succeeds()
    assert replay(world, relay.uri_via(down) + ON) == DATA
    assert max(carried(way, route) for way in (up, down) for route in ("stream", "datagram")) < TARGET
    assert replay(world, relay.uri_via(plain)) == DATA
    assert carried(plain) + carried(plain, "datagram") > len(DATA)


def test_large_message_shrinks_and_noise_does_not_grow(world):
    relay = world.relay()
    text, noise = DATA[:300000].replace(b"\n", b" "), random.Random(1).randbytes(300000).replace(b"\n", b" ")
    for channel, body, ratio in ("text", text, 0.3), ("noise", noise, 1.05):
        forwarder = world.forwarder(relay)
        uri = relay.uri_via(forwarder) + ON
        world.pub(uri, channel, "--routes", "stream", stdin=body).succeeds()
        cat = world.twofold("cat", "-i", world.key("sub"), uri, channel, "--routes", "stream")
        assert cat.succeeds() == body + b"\n"
        assert carried(forwarder) < 2 * ratio * len(body)


def test_size_limit_counts_uncompressed_bytes(world):
    relay = reloading.Relay(world, "a", reloading.OPEN + "[limits]\nmax_message = 8KiB\n")
    assert "too_large" in world.pub(relay.uri + ON, "c", stdin=b"x" * 9000).ends(lib.REFUSED)[1]


def test_status_and_stats_show_whether_it_is_in_effect(world):
    relay = reloading.Relay(world, "a", reloading.OPEN)
    sub = world.sub(relay.uri, "c", "--from", "first")
    pub = world.pub(relay.uri + ON, "c", "--json", "--stats", stdin=subprocess.PIPE)
    pub.process.stdin.write(b"\n".join(LINES[:100]) + b"\n")
    pub.process.stdin.flush()
    sub.out.wait_lines(100)
    on, off = traffic(relay, "pub"), traffic(relay, "sub")
    assert on["compress"] and on["saved_received_bytes"] > 5000 and not off["compress"] and not off["saved_sent_bytes"]
    assert relay.admin.command("status").succeeds().count(b"compression: on") == 1
    pub.process.stdin.close()
    stats = json.loads(pub.ends(OK)[1].splitlines()[-1])["traffic"]
    assert stats["compress"] and stats["saved_sent_bytes"] == on["saved_received_bytes"]


def test_bad_values_are_refused(world):
    uri = f"twofold://{world.id('a')}@127.0.0.1:1?compress="
    lib.check_rows(world, [(("pub", uri + "zstd", "c", "x"), lib.USAGE, "expected yes or no"),
                           (("pub", uri + "no&compress=yes", "c", "x"), lib.USAGE, "given twice")])


lib.main(globals())
