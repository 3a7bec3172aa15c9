"""Clients that make no progress say why, and dead sessions give way to new processes."""
# takes long
import os
import signal
import subprocess

import lib
from lib import INTERRUPTED, OK, REFUSED, UNREACHABLE

NOWHERE = f"twofold://{'a' * 52}@127.0.0.1:1"


def configured(world, text, **more):
    return world.relay("-c", world.write("relay.conf", "[store]\nkind = memory\n" + text), **more)


def subscribed(world, uri, *options, **more):
    sub = world.sub(uri, "c", "--from", "first", *options, **more)
    sub.out.wait_lines(1)
    return sub


def relay_with_a_message(world, text="", **more):
    relay = configured(world, text, **more)
    world.pub(relay.uri, "c", "first").ends(OK)
    return relay


def feed(pub, line):
    pub.process.stdin.write(line)
    pub.process.stdin.flush()


def serve(world, relay, script):
    server = world.twofold("serve", "-i", world.key("sub"), "--ready", relay.uri, "o", "--", "sh", "-c", script)
    server.out.wait_for("published")
    return server


def call(world, relay):
    return world.twofold("call", "-i", world.key("pub"), relay.uri, "o", "m")


def test_o5_killed_clients_give_way_at_the_limit_per_key(world):
    relay = relay_with_a_message(world, "[limits]\nkeepalive = 1h\ninstances = 16\n")
    subs = [subscribed(world, relay.uri) for _ in range(16)]
    late = world.pub(relay.uri, "c", "x", "--connect-timeout", "2m", key="sub")
    late.err.wait_match(r"too_many: .*\[limits\] instances")
    subs[3].kill()
    late.ends(OK)
    relay.err.wait_for("event=session_evicted")


def test_o5_silent_clients_give_way_at_the_peers_limit(world):
    relay = relay_with_a_message(world, "[limits]\npeers = 1\nkeepalive = 1h\n")
    subscribed(world, relay.uri).signal(signal.SIGSTOP)
    world.pub(relay.uri, "c", "x", "--connect-timeout", "2m").ends(OK)


def test_o5_call_to_a_dead_server_ends_when_its_name_is_taken_over(world):
    relay = configured(world, "")
    os.mkfifo(world.path("called"))
    server = serve(world, relay, "cat called")
    waiting = call(world, relay)
    with open(world.path("called"), "wb"):
        server.kill()
    waiting.err.wait_for("waiting: no answer from o:")
    serve(world, relay, "printf second")
    waiting.err.wait_for("disconnected")
    assert waiting.err.text().count("no answer from o:") == 1, waiting.err.text()


def test_o12_earlier_server_gets_its_name_back(world):
    relay = configured(world, "")
    first, second, third, fourth = (serve(world, relay, f"printf {number}") for number in (1, 2, 3, 4))
    for server, answer in ((second, b"4"), (fourth, b"3")):
        server.signal(signal.SIGTERM)
        server.wait()
        assert call(world, relay).ends(OK)[0].strip() == answer
    third.kill()
    relay.err.wait_for("event=session_evicted")
    assert call(world, relay).ends(OK)[0].strip() == b"1"
    assert first.is_running()


def test_o8_r4_every_client_says_once_that_the_relay_is_unreachable(world):
    commands = (["pub", NOWHERE, "c", "x"], ["sub", NOWHERE, "c"], ["cat", NOWHERE, "c"], ["ping", NOWHERE],
                ["channel", "ls", NOWHERE], ["call", NOWHERE, "o", "m"], ["serve", NOWHERE, "o", "--", "cat"])
    clients = [world.twofold(name, "-i", world.key("pub"), "--connect-timeout", "never", *rest)
               for name, *rest in commands]
    for client in clients:
        client.err.wait_match("waiting: cannot reach 127.0.0.1:1: ")
    world.pub(NOWHERE, "c", "x", "--connect-timeout", "500ms").ends(UNREACHABLE)
    for client in clients:
        assert client.is_running() and client.err.lines == 1, client.err.text()


def test_o7_r4_pub_with_a_spool_outlasts_the_default_connect_timeout(world):
    if lib.QUICK:
        raise lib.Skip("waits for the default timeout; tests/run all runs it")
    pub = world.pub(NOWHERE, "c", "--spool", "spool", stdin=subprocess.PIPE)
    pub.err.wait_for("cannot reach")
    world.pub(NOWHERE, "c", "x").ends(UNREACHABLE)
    assert pub.is_running()


def test_o8_removed_key_ends_running_clients(world):
    relay = relay_with_a_message(world, f'[peer "alice"]\nkey = {world.id("sub")}\n', allow=["pub"])
    sub = subscribed(world, relay.uri)
    world.write("relay.conf", "[store]\nkind = memory\n")
    relay.signal(signal.SIGHUP)
    assert "no longer authorized" in sub.ends(REFUSED)[1]
    _, err = world.sub(relay.uri, "c", "--connect-timeout", "never").ends(REFUSED)
    assert "does not accept this node's key" in err and "certificate" not in err, err


def test_o8_relay_is_gone_and_returns_with_another_key(world):
    relay = relay_with_a_message(world)
    sub = subscribed(world, relay.uri)
    relay.kill()
    sub.err.wait_for("waiting: cannot reach")
    other = configured(world, "", listen=relay.address, data="other")
    sub.err.wait_for("waiting: this client refused")
    other.err.wait_for("event=handshake_failed", 2)
    assert sub.is_running() and sub.err.text().count("this client refused") == 1, sub.err.text()


def test_o8_frozen_relay_is_reported(world):
    relay = configured(world, "")
    pub = world.pub(relay.uri, "c", "--json", stdin=subprocess.PIPE)
    feed(pub, b"one\n")
    pub.out.wait_lines(1)
    relay.signal(signal.SIGSTOP)
    feed(pub, b"two\n")
    pub.err.wait_match("waiting: .*no answer")
    relay.signal(signal.SIGCONT)
    pub.out.wait_lines(2)


def test_o8_retried_refusals_are_named(world):
    relay = relay_with_a_message(world, "[limits]\nstore_bytes = 4MiB\nchannels = 1\n")
    full = world.pub(relay.uri, "c", "--count", "1000", "--size", "100000")
    world.pub(relay.uri, "second", "x").err.wait_match(r"refused.*: [a-z_]+: ")
    full.err.wait_match("waiting: .*store_full: ")
    full.signal(signal.SIGINT)
    full.ends(INTERRUPTED)
    assert full.err.text().count("refused for now") == 1, full.err.text()


def test_o16_both_ends_name_the_key_that_they_refuse(world):
    relay = configured(world, "")
    wrong = world.pub(relay.uri.replace(relay.node, world.id("other")), "c", "x", "--connect-timeout", "1h")
    world.pub(relay.uri, "c", "x", key="other").ends(REFUSED)
    wrong.err.wait_match(f"this client refused .*{relay.node}")
    relay.err.wait_match(f"event=handshake_refused .*key={world.id('other')}")


def test_wrong_node_id_ends_the_first_connection_without_a_timeout(world):
    relay = configured(world, "")
    uri = relay.uri.replace(relay.node, world.id("other"))
    for options in ("", "?stream-bind=127.0.0.2&datagram-bind=127.0.0.3"):
        assert relay.node in world.pub(uri + options, "c", "x", "--spool", "spool").ends(REFUSED)[1]


def test_o16_verbose_shows_every_route_event(world):
    relay = relay_with_a_message(world)
    forwarder = world.forwarder(relay)
    sub = subscribed(world, relay.uri_via(forwarder), "-v")
    for count in range(2, 5):
        forwarder.command("stream cut")
        forwarder.command("stream heal")
        sub.err.wait_for("event=stream_up", count)
    sub.signal(signal.SIGINT)
    sub.wait()
    assert sub.err.text().count("event=route ") > 5 and "suppressed" not in sub.err.text(), sub.err.text()


lib.main(globals())
