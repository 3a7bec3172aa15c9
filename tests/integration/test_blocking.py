"""The blocking client of libtwofold, driven call by call through tests/harness/blocking.c."""
import os
import re
import signal
import subprocess

import lib

FOREVER = -1


class Client(lib.Program):
    def __init__(self, world, env=None):
        super().__init__([os.environ["TF_BUILD"] + "/tests/harness/tf-blocking"], stdin=subprocess.PIPE,
                         env={**world.env, **(env or {})}, cwd=world.folder)
        world.programs.append(self)
        self.answered = 0

    def start(self, call, *words, timeout=FOREVER):
        self.process.stdin.write(" ".join(map(str, [call, timeout, *words])).encode() + b"\n")
        self.process.stdin.flush()

    def outcome(self, error=""):
        """Checks the error code of the next call to return, and gives its fields."""
        self.answered += 1
        self.out.wait_lines(self.answered)
        fields = dict(field.split("=", 1) for field in self.out.text().splitlines()[self.answered - 1].split("\t"))
        assert error is None or fields["error"] == error, fields
        return fields

    def do(self, call, *words, timeout=FOREVER, error=""):
        self.start(call, *words, timeout=timeout)
        return self.outcome(error)

    def take(self, count):
        return [(got["channel"], int(got["seq"]), got["body"]) for got in (self.do("next") for _ in range(count))]

    def finish(self, error=""):
        self.do("close", error=error)
        self.process.stdin.close()
        self.ends(0)


def connect(world, uri, *options, key="pub", timeout=FOREVER):
    client = Client(world)
    client.do("connect", uri, "identity", world.key(key), *options, timeout=timeout)
    return client


def stored(world, relay, channel):
    return world.twofold("cat", "-i", world.key("pub"), relay.uri, channel).succeeds().decode().split()


def test_first_message_with_the_default_key_and_a_remote(world):
    relay = world.relay()
    client = Client(world)
    refusal = client.do("connect", relay.uri, error="unauthorized")["text"]
    created = world.twofold("pubkey", world.path(".config/twofold/key")).succeeds().decode().strip()
    assert created in refusal
    client.finish()

    world.twofold("remote", "add", "hq", relay.uri, "-i", world.key("pub")).ends(0)
    client = Client(world, {"TWOFOLD_URI": "hq?keepalive=1m30s"})
    client.do("connect")
    client.do("subscribe", "news")
    assert client.do("publish", "news", "hello", "id", "n1", "meta_hex", "6d31")["seq"] == "1"
    got = client.do("next")
    assert [got[name] for name in ("channel", "body", "meta", "client_id", "sender")] == [
        "news", "hello", "m1", "n1", world.id("pub")]
    client.do("publish", "copy", "@")  # the message outlives other calls
    assert client.do("publish", "news", "hello", "id", "n1", "meta", "m1")["duplicate"] == "1"
    client.do("publish", "news", "other", "id", "n1", error="client_id_conflict")
    client.do("next", timeout=20, error="timeout")
    client.finish()
    assert stored(world, relay, "copy") == ["hello"]


def test_bad_input_is_explained(world):
    relay = world.relay()
    client = Client(world)
    key = ("identity", world.key("pub"))
    for words, text in [(("nowhere",), "nowhere"),
                        ((relay.uri, "keepalife", "1s"), 'unknown option "keepalife": expected one of .*keepalive'),
                        ((relay.uri, "keepalive"), "keepalive has no value"),
                        ((relay.uri, "keepalive", "2h"), 'keepalive: invalid value "2h": .*100ms to 3600s'),
                        ((relay.uri, "max-message", "2MiB"), "max_message: .*4096 to 1048576"),
                        ((relay.uri, "routes", "tcp"), "both, stream, datagram"),
                        ((relay.uri, *key, "join", "yes"), "exclusive")]:
        assert re.search(text, client.do("connect", *words, error="usage")["text"]), words
    client.do("connect", relay.uri.replace(relay.node, world.id("sub")), *key, error="wrong_host")
    client.do("connect", relay.uri, *key, "max-message", "1MiB", "retry_limit", "never", "keepalive", "60")
    for words, text in [(("publish", "a*", "x"), "invalid channel name"),
                        (("publish", "a", "x", "id", "a/b"), "id: invalid value"),
                        (("publish", "a", "x", "meta_hex", "abc"), "hexadecimal"),
                        (("subscribe", "a", "start", "0"), "start: invalid value"),
                        (("subscribe", "a", "echo", "maybe"), "yes, no"),
                        (("unsubscribe", "a"), "not subscribed"),
                        (("next",), "no subscription"),
                        (("confirm",), "no durable subscription")]:
        assert re.search(text, client.do(*words, error="usage")["text"]), words
    client.do("publish", "b", "@1048576", error="message_too_large")
    client.do("publish", "a", "x", "create", "no", error="channel_not_found")
    client.do("subscribe", "a", "create", "no", error="channel_not_found")
    assert client.do("publish", "a", "x")["seq"] == "1"
    client.finish()


def test_program_starts_before_its_relay_and_retries_a_publish(world):
    relay = world.relay()
    relay.kill()
    client = Client(world)
    client.do("connect", relay.uri, "identity", world.key("pub"), timeout=20, error="timeout")
    client.do("connect", relay.uri + "?redial-max=1s", "identity", world.key("pub"), timeout=0)
    client.do("subscribe", "news", timeout=0)
    generated = client.do("publish", "news", "one", timeout=10, error="timeout")["client_id"]
    for _ in range(3):
        assert client.do("publish", "news", "one", "id", generated, timeout=10, error="timeout")["unacked"] == "1"
    client.do("publish", "news", "two", timeout=0)
    client.start("publish", "news", "one", "id", generated)
    relay = world.relay(listen=relay.address)
    assert client.outcome()["seq"] == "1"
    assert client.take(2) == [("news", 1, "one"), ("news", 2, "two")]
    client.finish()
    assert stored(world, relay, "news") == ["one", "two"]


def test_close_reports_messages_that_were_not_stored(world):
    relay = world.relay()
    client = connect(world, relay.uri, timeout=0)
    client.do("publish", "missing", "x", "create", "no", timeout=0)
    client.finish(error="channel_not_found")
    relay.kill()
    client = connect(world, relay.uri, timeout=0)
    client.do("publish", "news", "x", timeout=0)
    assert "may not be stored: 1" in client.do("close", timeout=10, error="timeout")["text"]


def test_pause_beyond_the_session_timeout_loses_nothing(world):
    limits = "[limits]\nsession_timeout = 1s\nkeepalive = 100ms\n"
    relay = world.relay("-c", world.write("short.conf", "[store]\nsegment_size = 1MiB\n" + limits))
    link = world.forwarder(relay)
    client = connect(world, relay.uri_via(link))
    client.do("subscribe", "car/*")
    client.do("publish", "car/1", "a")
    assert client.take(1) == [("car/1", 1, "a")]
    world.pub(relay.uri, "car/1", "b", key="sub").succeeds()
    relay.err.wait_for("event=peer_down")  # it has noticed the missing keepalives
    link.command("stream cut")
    relay.err.wait_for("event=session_timeout")
    link.command("stream heal")
    world.pub(relay.uri, "car/1", "c", key="sub").succeeds()
    world.pub(relay.uri, "car/2", "x", key="sub").succeeds()
    assert client.do("publish", "car/1", "d")["seq"] == "4"
    assert sorted(client.take(4)) == [("car/1", 2, "b"), ("car/1", 3, "c"), ("car/1", 4, "d"), ("car/2", 1, "x")]
    client.finish()


def test_unread_messages_do_not_block_acks(world):
    relay = world.relay()
    client = connect(world, relay.uri)
    client.do("subscribe", "big")
    for _ in range(24):  # more than a subscription buffers
        client.do("publish", "big", "@250000")
    assert [seq for _, seq, _ in client.take(24)] == list(range(1, 25))
    client.finish()


def test_durable_pattern_continues_after_its_confirmed_messages(world):
    relay = world.relay()
    client = connect(world, relay.uri)
    for channel in ("car/1", "car/2"):
        client.do("publish", channel, "old")
    client.do("subscribe", "car/*", "durable", "archive", "start", "first")
    assert sorted(client.take(2)) == [("car/1", 1, "old"), ("car/2", 1, "old")]
    client.do("confirm", timeout=0)
    client.do("publish", "car/1", "new")
    assert client.take(1) == [("car/1", 2, "new")]
    client.finish()

    client = connect(world, relay.uri)
    client.do("subscribe", "car/*", "durable", "archive", "start", "first")
    assert client.take(1) == [("car/1", 2, "new")]
    client.do("confirm")
    client.do("unsubscribe", "car/*")
    client.do("subscribe", "car/*", "start", "last")
    assert sorted(client.take(2)) == [("car/1", 2, "new"), ("car/2", 1, "old")]
    client.do("subscribe", "car/2", "start", "1h")
    assert client.take(1) == [("car/2", 1, "old")]
    client.finish()


def test_position_moves_only_past_finished_messages(world):
    relay = world.relay()
    world.pub(relay.uri, "jobs", "--count", "5").succeeds()
    client = connect(world, relay.uri)
    client.do("subscribe", "jobs", "durable", "w", "start", "first")
    client.take(4)
    for seq in (4, 1, 2, 1):
        client.do("done", "jobs", seq)
    assert "message 9 of" in client.do("done", "jobs", 9, error="usage")["text"]
    client.finish()
    client = connect(world, relay.uri)
    client.do("subscribe", "jobs", "durable", "w")
    assert [seq for _, seq, _ in client.take(3)] == [3, 4, 5]
    client.finish()


def test_gap_and_end_are_reported(world):
    relay = world.relay()
    client = connect(world, relay.uri)
    for body in "abc":
        client.do("publish", "news", body)
    manage = ("-i", world.key("pub"), relay.uri, "news")
    world.twofold("channel", "trim", *manage, "--before", "3").ends(0)
    client.do("subscribe", "news", "start", "1")
    gap = client.do("next", error="trimmed")
    assert (gap["channel"], gap["first"], gap["seq"]) == ("news", "1", "3")
    assert client.take(1) == [("news", 3, "c")]
    world.twofold("channel", "delete", *manage).ends(0)
    assert client.do("next", error="deleted")["channel"] == "news"
    client.do("subscribe", "news")
    client.do("publish", "news", "again")
    assert client.take(1) == [("news", 1, "again")]
    client.do("subscribe", "missing", "create", "no", timeout=0)
    assert client.do("next", error="channel_not_found")["channel"] == "missing"
    client.finish()


def test_withdrawn_right_ends_a_subscription_until_it_returns(world):
    def configure(readers):
        peers = "".join(f'[peer "{name}"]\nkey = {world.id(name)}\n' for name in ("pub", "sub"))
        rights = f'[channel "*"]\nread = {readers}\nwrite = pub\n'
        return world.write("rights.conf", "[store]\nkind = memory\n" + peers + rights)

    def reload(readers, count):
        configure(readers)
        relay.signal(signal.SIGHUP)
        relay.err.wait_for("event=reloaded", count)

    relay = world.relay("-c", configure("pub"), allow=())
    client = connect(world, relay.uri)
    client.do("subscribe", "news")
    reload("sub", 1)
    client.do("next", error="forbidden")
    client.do("subscribe", "news", error="forbidden")
    client.do("publish", "news", "kept")
    reload("pub", 2)
    client.do("subscribe", "news", "start", "first")
    assert client.take(1) == [("news", 1, "kept")]
    client.finish()


def test_client_that_stops_when_refused_recovers_at_its_next_call(world):
    relay = world.relay()
    client = connect(world, relay.uri + "?redial-max=1s", "stop_when_refused", "yes")
    client.do("subscribe", "news")
    relay.kill()
    relay = world.relay(listen=relay.address, allow=("sub",))
    client.do("publish", "news", "refused", "id", "r", error="unauthorized")
    client.do("next", error="unauthorized")
    relay.kill()
    relay = world.relay(listen=relay.address)
    client.do("publish", "news", "refused", "id", "r")
    assert client.take(1) == [("news", 1, "refused")]
    client.finish()


def test_calls_survive_restarts_of_server_and_relay(world):
    def serve(word):
        script = f'test "$1" = say && printf "{word}-%s" "$(cat)" || {{ echo no >&2; exit 3; }}'
        return world.twofold("serve", "-i", world.key("sub"), relay.uri + "?redial-max=1s", "text", "--ready", "--",
                             "sh", "-c", script, "sh")

    relay = world.relay()
    client = connect(world, relay.uri + "?redial-max=1s")
    client.do("call", "text", "say", "x", error="not_found")
    server = serve("first")
    lib.until(lambda: client.do("call", "text", "say", "x", error=None)["data"] == "first-x")
    rejected = client.do("call", "text", "other", "x", error=None)
    assert rejected["error"] and rejected["status"] == "3", rejected

    server.signal(signal.SIGTERM)
    server.wait()
    client.do("call", "text", "say", "y", timeout=50, error="timeout")
    client.start("call", "text", "say", "y")
    server = serve("second")
    assert client.outcome()["data"] == "second-y"

    server.kill()  # the relay keeps its session, so the next call may go to the dead server
    serve("second")
    assert client.do("call", "text", "say", "k", error=None)["error"] in ("", "disconnected")
    assert client.do("call", "text", "say", "k")["data"] == "second-k"

    relay.kill()
    client.start("call", "text", "say", "z")
    relay = world.relay(listen=relay.address)
    assert client.outcome()["data"] == "second-z"
    client.finish()


def test_signals_interrupt_a_wait(world):
    relay = world.relay()
    client = connect(world, relay.uri)
    client.do("subscribe", "news")
    client.start("next")
    lib.until(lambda: client.signal(signal.SIGINT) or client.out.lines > client.answered)
    client.outcome("interrupted")
    client.do("state")
    client.signal(signal.SIGUSR1)  # tf_relay_interrupt also reaches a wait that has not begun
    client.do("next", error="interrupted")
    client.do("publish", "news", "after")
    assert client.take(1) == [("news", 1, "after")]
    client.finish()


def signal_while_waiting(client, number):
    """Sends signals, each after the program has gone to sleep again."""
    def sleeps():
        with open(f"/proc/{client.process.pid}/status", encoding="ascii") as status:
            return re.search(r"\nvoluntary_ctxt_switches:.*", status.read())[0]

    for _ in range(5):
        before = sleeps()
        client.signal(number)
        lib.until(lambda: sleeps() != before)


def test_signals_do_not_end_a_wait_that_cannot_be_repeated(world):
    relay = world.relay()
    for channel, options, timeout, number in (("plain", (), FOREVER, signal.SIGALRM),
                                              ("limited", (), 3_600_000, signal.SIGINT),
                                              ("spooled", ("spool", "out"), FOREVER, signal.SIGALRM)):
        client = connect(world, relay.uri, *options)
        client.do("subscribe", channel, "durable", "d")
        client.do("publish", channel, "a")
        client.take(1)
        for queuing, waiting in (("confirm",), ("unsubscribe", channel)), (("publish", channel, "b"), ("close",)):
            relay.signal(signal.SIGSTOP)
            client.do(*queuing, timeout=0)
            client.start(*waiting, timeout=timeout)
            signal_while_waiting(client, number)
            assert client.out.lines == client.answered
            relay.signal(signal.SIGCONT)
            client.outcome()
        assert stored(world, relay, channel) == ["a", "b"]
    client = connect(world, relay.uri)
    relay.kill()
    client.do("publish", "plain", "c", timeout=0)
    client.start("close")
    signal_while_waiting(client, signal.SIGALRM)
    client.signal(signal.SIGUSR1)
    client.outcome("interrupted")


def test_termination_ends_a_close_without_a_timeout(world):
    relay = world.relay()
    clients = {number: connect(world, relay.uri) for number in (signal.SIGINT, signal.SIGTERM)}
    relay.kill()
    for number, client in clients.items():
        client.do("publish", "news", "a", timeout=0)
        client.start("close")
        lib.until(lambda: client.signal(number) or client.out.lines > client.answered)
        assert "may not be stored: 1" in client.outcome("interrupted")["text"]


lib.main(globals())
