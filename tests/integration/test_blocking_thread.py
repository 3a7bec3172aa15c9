"""The blocking client between its calls: its thread, late refusals and forks."""
import json
import os
import signal

import lib
import reloading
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
    client = connect(world, relay.uri + "?redial-max=1s", "stop_when_refused", "yes")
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
    client.err.wait_for("event=publish_refused channel=missing client_id=lost code=channel_not_found")
    client.do("publish", "c", "other", timeout=0)
    client.do("publish", "missing", "again", "create", "no", timeout=0, error="channel_not_found")
    result = client.do("flush", error="channel_not_found")
    assert [result[name] for name in ("channel", "client_id")] == ["missing", "lost"]
    client.do("flush")
    assert stored(world, relay, "c") == ["other"]
    client.finish(error="channel_not_found")

    relay.kill()
    client = connect(world, relay.uri + "?redial-max=1s", timeout=0)
    client.do("publish", "missing", "x", "create", "no", timeout=0)
    world.relay(listen=relay.address)
    client.do("publish", "c", "waits")
    client.do("flush", error="channel_not_found")
    client.do("publish", "missing", "creates", timeout=0)
    client.do("flush")
    assert stored(world, relay, "missing") == ["creates"]


def rights(world, debug):
    return reloading.keys(world, "pub", "sub") + f'[channel "debug"]\n{debug}\n[channel "*"]\nread = any\nwrite = any\n'


def retry(client, channel, body):
    lib.until(lambda: not client.do("publish", channel, body, timeout=0, error=None)["error"])


def test_refused_channel_fails_only_its_own_publishes_until_it_is_allowed(world):
    allowed = rights(world, "read = any\nwrite = any")
    relay = reloading.Relay(world, "relay", allowed)
    for code, rule in ("channel_not_found", "read = any"), ("forbidden", "read = any"), ("forbidden", "read = sub"):
        relay.reload(rights(world, rule + "\nwrite = sub"))
        client = connect(world, relay.uri)
        relay.program.signal(signal.SIGSTOP)
        client.do("publish", "debug", "lost", timeout=0)
        relay.program.signal(signal.SIGCONT)
        client.do("publish", "data", "waits")
        lib.until(lambda: client.do("state")["unacked"] == "0")
        for _ in range(3):
            client.do("publish", "data", "queued", timeout=0)
            client.do("publish", "debug", "failed", timeout=0, error=code)
        relay.reload(allowed)
        retry(client, "debug", "retried")
        client.finish(error=code)
    assert stored(world, relay, "data") == ["waits", "queued", "queued", "queued"] * 3
    assert stored(world, relay, "debug") == ["retried"] * 3


def test_refused_key_fails_publishes_until_it_is_allowed(world):
    relay = reloading.Relay(world, "relay", reloading.keys(world, "sub"))
    client = connect(world, relay.uri, timeout=0)
    lib.until(lambda: client.do("publish", "c", "lost", timeout=0, error=None)["error"] == "unauthorized" and
              "code=unauthorized" in client.err.text())
    relay.reload(rights(world, "read = any"))
    retry(client, "c", "retried")
    client.do("close", error=None)
    assert stored(world, relay, "c") == ["retried"]


def test_publishes_are_queued_again_during_an_outage_that_follows_a_refusal(world):
    refusing = {"forbidden": rights(world, "read = sub\nwrite = sub"), "unauthorized": reloading.keys(world, "sub")}
    for code, config in refusing.items():
        relay = reloading.Relay(world, code, config)
        client = connect(world, relay.uri, timeout=0)
        lib.until(lambda: client.do("publish", "debug", "lost", timeout=0, error=None)["error"] == code and
                  f"code={code}" in client.err.text())
        relay.program.kill()
        retry(client, "debug", "queued")
        relay.configure(rights(world, "read = any\nwrite = any"))
        relay.start()
        client.do("publish", "debug", "waits")
        client.do("close", error=None)
        assert stored(world, relay, "debug") == ["queued", "waits"]


def test_close_does_not_report_a_refusal_that_the_spool_has_overcome(world):
    relay = reloading.Relay(world, "relay", rights(world, "read = sub\nwrite = sub"))
    client = connect(world, relay.uri, "spool", "out")
    client.do("publish", "debug", "a")
    client.err.wait_for("event=publish_refused channel=debug")
    relay.reload(rights(world, "read = any\nwrite = any"))
    lib.until(lambda: client.do("state")["unacked"] == "0")
    client.finish()
    assert stored(world, relay, "debug") == ["a"]


def test_spool_takes_each_publish_once_while_a_channel_is_refused(world):
    relay = reloading.Relay(world, "relay", rights(world, "read = sub\nwrite = sub"))
    client = connect(world, relay.uri, "spool", "out")
    client.do("publish", "debug", "a")
    client.err.wait_for("event=publish_refused channel=debug")
    client.do("publish", "data", "b")
    client.do("publish", "debug", "c", timeout=0)
    client.do("flush", error="forbidden")
    relay.reload(rights(world, "read = any\nwrite = any"))
    lib.until(lambda: not client.do("flush", error=None)["error"])
    assert [stored(world, relay, name) for name in ("debug", "data")] == [["a", "c"], ["b"]]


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
