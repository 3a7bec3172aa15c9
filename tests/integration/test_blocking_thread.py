"""The blocking client between its calls: its thread, late refusals and forks."""
import json
import os
import signal

import lib
from blocking import Client, connect, stored


def head(world, relay, channel):
    program = world.twofold("channel", "info", "-i", world.key("pub"), relay.uri, channel, "--json")
    return json.loads(program.out.text())["head"] if program.wait() == lib.OK else 0


def restart(world, relay, client, *bodies):
    """Publishes while the relay is down, and waits for the messages without another call."""
    before = head(world, relay, "c")
    relay.kill()
    for body in bodies:
        client.do("publish", "c", body, timeout=0)
    relay = world.relay(listen=relay.address)
    lib.until(lambda: head(world, relay, "c") == before + len(bodies))
    return relay


def test_queued_messages_are_sent_while_the_program_pauses(world):
    relay = world.relay()
    client = connect(world, relay.uri + "?redial-max=1s")
    relay = restart(world, relay, client, "a")
    client.do("subscribe", "c", "start", "first")  # unread messages do not stop it
    client.do("fork", "exec")
    relay = restart(world, relay, client, "b", "c")
    assert [body for _, _, body in client.take(3)] == ["a", "b", "c"]
    client.finish()


def test_idle_client_reconnects_and_a_polling_one_learns_of_a_refused_key(world):
    relay = world.relay()
    client = connect(world, relay.uri + "?redial-max=1s")
    client.do("subscribe", "c")
    client.do("fork", "exec")
    relay.kill()
    relay = world.relay(listen=relay.address)
    relay.err.wait_for("event=session_started")
    relay.kill()
    world.relay(listen=relay.address, allow=("sub",))
    lib.until(lambda: client.do("next", timeout=0, error=None)["error"] == "unauthorized")
    client.finish()


def test_late_refusal_is_reported_once_and_costs_no_other_message(world):
    relay = world.relay()
    client = connect(world, relay.uri)
    relay.signal(signal.SIGSTOP)
    client.do("publish", "missing", "x", "create", "no", "id", "lost", timeout=0)
    relay.signal(signal.SIGCONT)
    results = []
    lib.until(lambda: results.append(client.do("publish", "c", len(results), timeout=0, error=None)) or
              results[-1]["error"])
    assert [results[-1][name] for name in ("error", "channel", "client_id")] == ["channel_not_found", "missing", "lost"]
    client.do("flush")
    assert stored(world, relay, "c") == [str(number) for number in range(len(results))]
    client.finish(error="channel_not_found")

    relay.kill()
    client = connect(world, relay.uri + "?redial-max=1s", timeout=0)
    client.do("publish", "missing", "x", "create", "no", timeout=0)
    world.relay(listen=relay.address)
    client.do("publish", "c", "waits")
    client.do("flush", error="channel_not_found")


def test_child_of_a_fork_takes_the_client_over(world):
    relay = world.relay()
    client = Client(world, {"ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":detect_leaks=0"})
    client.do("connect", relay.uri + "?redial-max=1s", "identity", world.key("pub"))
    client.do("subscribe", "c")
    for kind in ("child", "daemon"):
        client.do("publish", "c", kind, timeout=0)
        client.do("fork", kind)
        assert client.take(1)[0][2] == kind
    assert len(relay.events("session_started")) == 1
    restart(world, relay, client, "later")
    client.finish()


lib.main(globals())
