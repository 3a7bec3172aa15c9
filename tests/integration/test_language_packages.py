"""One table of situations for the six clients: C's blocking one, Python's two, Go (with -race), Rust and Node.

DIFFERENCES names the released results that differ. Rows with `in_each_language` concern only the three packages."""
# sanitizers only in: all
# takes long
import contextlib
import itertools
import json
import os
import shlex
import shutil
import signal
import subprocess
import time
from datetime import datetime, timezone
from pathlib import Path

import python_package

twofold = python_package.load()
import depots  # noqa: E402
import lab  # noqa: E402
import language_packages as packages  # noqa: E402
import lib  # noqa: E402
import machine  # noqa: E402
import manual  # noqa: E402
import reloading  # noqa: E402
from language_packages import CLIENTS, LANGUAGES, PROGRAMS, ROOT, word  # noqa: E402
from twofold.lab import Lab  # noqa: E402

os.environ["PATH"] = os.pathsep.join([os.path.dirname(lib.TWOFOLD), os.path.dirname(lab.LAB), os.environ["PATH"]])
IS_SANITIZED = bool(python_package.environment()["LD_PRELOAD"])
PATIENT = lib.HANG * 1000  # ms, for a close that must not depend on the machine's speed
RIGHTS = "".join(f'[channel "{name}"]\nread = any\nwrite = any\nmanage = any\n' for name in ("news*", "desk*"))

# Each is a row of "Differences between the clients" in the manual.
DIFFERENCES = {
    "A publish fails, and nobody reads its outcome": {"node"},
    "The client has stopped after a refusal of its key": {"c"},
    "An outage lasts two seconds": {"c"},
    "`done` after a takeover": {"c"},
    "A message never gets its `done`": {"c"},
    "Many publishes wait for a spool": {"c"},
}


def differs(language, situation):
    return language in DIFFERENCES[situation]


def environment(world):
    return {**world.env, **python_package.environment(), **packages.environment(), "GORACE": "halt_on_error=1"}


def launch(world, command, **env):
    world.programs.append(packages.Driver(command, {**environment(world), **env}, world.folder))
    return world.programs[-1]


def start(world, language, finds_races=True, **env):
    flags = ["-race"] if language == "go" and finds_races and not IS_SANITIZED else []
    return launch(world, packages.driver(language, *flags), **env)


def connect(world, language, finds_races=True, **options):
    client = start(world, language, finds_races)
    client.do("connect", "local", **options)
    return client


@contextlib.contextmanager
def depot(world, settings=depots.MEMORY):
    with Lab(config=world.write("depot.conf", settings + RIGHTS)) as network:
        world.env.update(network.env)
        yield network
    assert not [each.err.text() for each in world.programs if "DATA RACE" in each.err.text()]


def in_each_language(settings=depots.MEMORY, languages=LANGUAGES):
    """Makes a test of check(world, network, language) for each."""
    def define(check):
        for language in languages:
            def test(world, language=language):
                with depot(world, settings) as network:
                    check(world, network, language)
            test.__dict__.update(check.__dict__)
            globals()[f"test_{check.__name__}_in_{language}"] = test
    return define


def in_each_client(settings=depots.MEMORY):
    return in_each_language(settings, CLIENTS)


def stored(world, channel="news"):
    return world.twofold("cat", channel).succeeds().split()


def position(world, channel="news"):
    (cursor,) = json.loads(world.twofold("channel", "info", channel, "--json").succeeds())["cursors"]
    return cursor["next"]


def take(client, count=1):
    return [int(client.do("next")[1]) for _ in range(count)]


def await_state(client, connected):
    client.out.wait(lambda: client.out.text().rpartition("connected ")[2].startswith(connected), connected)


def start_on_controlled_machine(world, language):
    env = dict(world.env)
    disk = machine.control(world)
    preload = python_package.environment()["LD_PRELOAD"] + " " + world.env["LD_PRELOAD"]
    client = start(world, language, finds_races=False, LD_PRELOAD=preload)
    world.env = env
    return client, disk


def runtime_check(world, language, name):
    if language == "rust":
        return launch(world, [*packages.cargo_program(PROGRAMS / "on_tokio.rs", uses_tokio=True), name])
    return launch(world, [*packages.program("node", PROGRAMS / "on_event_loop.mjs"), name])


# All six clients

def test_manual_lists_the_differences(_world):
    section = manual.read("deploy/docs/clients.md").partition("## Differences between the clients")[2]
    rows = [line.split(" | ")[0][2:] for line in section.partition("\n## ")[0].splitlines() if line.startswith("| ")]
    assert set(DIFFERENCES) <= set(rows), rows


@in_each_client()
def refusals_have_the_same_codes(world, _network, language):
    client = connect(world, language)
    client.do("publish news 1 id=o1")
    rows = {"publish news 1100000": "message_too_large", "publish secret 1": "forbidden", "publish n+ws 1": "usage",
            "publish news 2 id=o1": "client_id_conflict", "subscribe secret": "forbidden"}
    assert {command: client.fails(command) for command in rows} == rows
    client.do("close", timeout=PATIENT)


@in_each_client()
def only_a_durable_subscription_starts_at_the_first_message_by_default(world, _network, language):
    cases = ({"durable": "d"}, 1), ({"durable": "d", "start": "new"}, 2), ({"start": "new", "durable": "d"}, 2), ({}, 2)
    for number, (ending, (options, expected)) in enumerate(itertools.product(("", "*"), cases)):
        world.twofold("pub", f"news{number}", "stored").succeeds()
        client = connect(world, language)
        client.do("subscribe", f"news{number}{ending}", **options)
        world.twofold("pub", f"news{number}", "live").succeeds()
        assert take(client) == [expected], (ending, options)
        client.do("close", timeout=PATIENT)


@in_each_client()
def replaced_consumer_gets_no_more(world, network, language):
    world.twofold("pub", "news", "--count", "1500").succeeds()  # enough to pause a subscription
    client = connect(world, language)
    for durable, name in ("single", "news"), ("pattern", "new*s"):
        client.do("subscribe", name, durable=durable, start="first")
        assert take(client) == [1]
        with network.connect() as python, python.subscribe(name, durable=durable, start="first") as successor:
            assert successor.next().seq == 1
            client.do("publish", "desk", 0)  # its ack follows the takeover
            assert client.fails("next") == "taken_over"
            is_refused = client.reply(client.start("done", 0))[:1] == ["error"]
            assert is_refused == differs(language, "`done` after a takeover")
            assert successor.next().seq == 2
    client.do("close", timeout=PATIENT)


def test_replaced_sub_runs_no_more_commands(world):
    with depot(world):
        world.twofold("pub", "news", "--count", "1500").succeeds()
        consumer = "sub", "news", "--durable", "d", "--from", "first"
        old = world.twofold(*consumer, "--exec", f"echo $2; until [ -e '{world.path('go')}' ]; do sleep 0.05; done")
        old.out.wait_lines(1)
        world.twofold(*consumer, "-n", "1500").succeeds()
        world.write("go", "")
        out, err = old.ends(lib.REFUSED)
        assert "taken_over" in err and len(out.split()) < 750, out  # the takeover may still have been on its way


@in_each_client()
def message_has_its_expiry(world, network, language):
    client, expires = connect(world, language), datetime(2100, 1, 1, tzinfo=timezone.utc)
    client.do("subscribe", "news")
    with network.connect() as python:
        for given, expected in (expires, expires.timestamp() * 1000), (None, 0):
            python.publish("news", "", expires=given)
            client.do("next")
            assert int(client.do("expiry")[0]) == expected


@in_each_client()
def message_that_expires_in_the_client_is_a_gap(world, network, language):
    client, clock = start_on_controlled_machine(world, language)
    client.do("connect", "local")
    for channel, options in ("news", {"durable": "d"}), ("news2", {}):
        client.do("subscribe", channel, **options)
        with network.connect() as python:
            for lifetime in None, 600, 7200, 600, None:
                python.publish(channel, "", expires=lifetime)
        client.do("publish", "desk", 0)  # its ack follows the messages
        for seq in 1, 3, 5:
            assert take(client) == [seq]
            client.reply(client.start("done", seq // 2))
            clock.stepped_s += machine.DAY
            clock.passed_s += 601
        gaps = [line for line in client.out.text().splitlines() if line.startswith(f"gap {channel} ")]
        assert gaps == [f"gap {channel} expired {seq} 1" for seq in (2, 4)]
    client.do("close", timeout=PATIENT)
    assert position(world) == 6


@in_each_client()
def lifetime_holds_with_a_wrong_clock(world, network, language):
    client, clock = start_on_controlled_machine(world, language)
    clock.stepped_s = -3650 * machine.DAY
    client.do("connect", "local")

    def check(channel, began):
        with network.connect() as python, python.subscribe(channel, start="first") as news:
            assert began - 2 <= news.next().expires.timestamp() - 3600 <= time.time() + 2, channel

    ttl = "3600000ms" if language == "c" else 3600000
    for number, clock.stepped_s in enumerate((clock.stepped_s, -600, machine.DAY)):
        began = time.time()
        client.do("publish", f"news{number}", 0, ttl=ttl)
        check(f"news{number}", began)
    network.now("kill depot")
    if language in LANGUAGES:
        await_state(client, "false")
    elif language != "c":
        client.err.wait_for("waiting for the relay")
    command = {"c": "abandon news 0", "python": "abandon news 0", "aio": "stream news 1 0"}
    began, queued = time.time(), client.start(command.get(language, "publish news 0"), ttl=ttl)
    if language in LANGUAGES:
        client.fails("call", "desk", "echo", 0, timeout=1)  # the publish has started by then
    else:
        client.out.wait_for("queued 0" if language == "aio" else queued)
    clock.stepped_s = -600
    network.heal()
    client.result(queued)
    client.do("flush")
    check("news", began)


@in_each_client()
def publish_that_only_queues_returns_in_an_outage_and_fails_a_hasty_close(world, network, language):
    patient, hasty = connect(world, language), connect(world, language)
    network.now("both blackhole")
    for number in range(3):
        patient.do("abandon", "news", number)
    hasty.do("abandon", "news2", 0)
    assert hasty.fails("close", timeout=100).startswith("timeout")
    network.heal()
    patient.do("close", timeout=PATIENT)
    assert world.twofold("cat", "news").succeeds() == b"\n\0\n\0\0\n"


@in_each_client()
def unread_failure_fails_the_flush_or_the_close(world, network, language):
    client = connect(world, language)
    expected = [] if differs(language, "A publish fails, and nobody reads its outcome") else ["error", "forbidden"]
    for number, ending in enumerate(("flush", f"close timeout={PATIENT}")):
        client.do("flush")
        network.now("both blackhole")  # or C's publish itself could get the refusal
        client.do("abandon", f"secret{number}", 1)
        network.heal()
        assert client.reply(client.start(ending))[:2] == expected


@in_each_language(languages=("go", "rust"))
def failure_that_can_be_collected_fails_only_the_close(world, _network, language):
    careful, careless = connect(world, language), connect(world, language)
    for client in careful, careless:
        client.do("keep", "secret", 1)
        client.do("flush")
    assert careful.fails("collect") == "forbidden"
    careful.do("close", timeout=PATIENT)
    assert careless.fails("close", timeout=PATIENT) == "forbidden"
    careless.err.wait_for("unchecked publishes failed: 1")


@in_each_language(languages=("go", "rust"))
def close_that_times_out_logs_the_unchecked_publishes(world, network, language):
    client = connect(world, language)
    network.now("both blackhole")
    client.do("abandon", "news", 1)
    assert client.fails("close", timeout=100) == "timeout sent"
    client.err.wait_for("unchecked publishes had no ack at the close: 1")


@in_each_client()
def publisher_waits_for_room_and_keeps_the_order(world, network, language):
    client = connect(world, language, finds_races=False, routes="stream")
    count = 75 if language in LANGUAGES else 20  # megabytes, beyond the client's queue
    if language in LANGUAGES:
        network.now("kill depot")
        await_state(client, "false")
    streaming = client.start("stream", "news", count, 1000000)
    if language in LANGUAGES:
        client.out.wait_for("queued 66")
        assert language == "node" or "queued 70" not in client.out.text()  # a promise does not block
        network.heal()
    client.result(streaming)
    client.do("close", timeout=PATIENT)
    with network.connect(routes="stream") as python, python.subscribe("news", start=count - 10) as news:
        assert [news.next().id for _ in range(11)] == [f"n{number}" for number in range(count - 11, count)]


@in_each_client()
def spooled_publishes_share_a_sync_and_wait_for_it(world, network, language):
    client, disk = start_on_controlled_machine(world, language)
    client.do("connect", "local", spool="outbox")
    client.do("publish", "news", 1)
    client.do("flush")
    network.now("both blackhole")
    is_serial = differs(language, "Many publishes wait for a spool")
    before, disk.holds_syncs, count = disk.syncs, 1, 20 if is_serial else 1000
    burst = client.start("flood" if language == "python" else "stream", "news", count, 100)
    lib.until(lambda: disk.syncs > before)
    if language == "python":  # each publish has a thread
        lib.until(lambda: len(os.listdir(f"/proc/{client.process.pid}/task")) > count)
    elif not is_serial:
        client.out.wait_for(f"queued {count - 1}")
    last = client.start("publish", "news", 1)
    assert last not in client.out.text()
    disk.holds_syncs = 0
    for tag in burst, last:
        client.result(tag)
    assert disk.syncs - before >= count if is_serial else disk.syncs - before <= 50, disk.syncs - before
    client.kill()
    network.heal()
    connect(world, "python", spool="outbox").do("flush")
    assert len(stored(world)) == count + 2


@in_each_language(languages=("aio", "node"))
def burst_beyond_the_size_of_its_spool_keeps_the_order(world, network, language):
    client = connect(world, language, spool="outbox", spool_size="4MiB", routes="stream")
    client.do("stream", "news", 1200, 5000)
    with network.connect() as python, python.subscribe("news", start="first") as news:
        assert [news.next().id for _ in range(1200)] == [f"n{number}" for number in range(1200)]


@in_each_language(languages=("aio", "node"))
def failed_sync_fails_the_burst(world, _network, language):
    client, disk = start_on_controlled_machine(world, language)
    client.do("connect", "local", spool="outbox")
    client.do("publish", "news", 1)
    disk.fails_syncs = 1
    assert client.fails("stream", "news", 20, 1) == "io sent"


def test_client_outlasts_a_refusal_of_its_key_unless_it_asks_to_stop(world):
    allowed = reloading.keys(world, "caller", *CLIENTS)
    relay = reloading.Relay(world, "relay", allowed)
    pairs = {language: (start(world, language), start(world, language)) for language in CLIENTS}
    for language, (plain, strict) in pairs.items():
        assert plain.fails("connect", relay.uri, identity=world.key("stranger")) == "unauthorized"
        plain.do("connect", relay.uri, identity=world.key(language))
        plain.do("subscribe", f"news/{language}")
        plain.do("serve", f"desk/{language}")
        strict.do("connect", relay.uri, identity=world.key(language), stop_when_refused="yes")
    relay.reload(reloading.keys(world, "caller"))
    waiting = {}
    for language, (plain, strict) in pairs.items():
        lib.until(lambda: strict.reply(strict.start("publish", "news", 0))[:2] == ["error", "unauthorized"])
        for client in (plain, strict) if language in LANGUAGES else ():
            client.out.wait_for("connected false unauthorized")
        waiting[language] = plain.start("publish", f"news/{language}", 0)
        if language not in LANGUAGES:
            plain.err.wait_for("event=key_refused" if language == "c" else "waiting for the relay: ")
    relay.reload(allowed)
    for language, (plain, strict) in pairs.items():
        plain.result(waiting[language])
        assert take(plain) == [1]
        await_echo(world, relay, f"desk/{language}")
        if differs(language, "The client has stopped after a refusal of its key"):
            lib.until(lambda: strict.reply(strict.start("publish", "news", 0))[0] != "error")
        else:
            assert strict.fails("publish", "news", 0) == "unauthorized"


def test_enrolled_client_continues_after_its_removal_and_a_new_invitation(world):
    relay = depots.Depot(world)
    clients = {language: start(world, language) for language in CLIENTS}
    for name in *CLIENTS, "operator":
        depots.enroll(world, relay.invite(name, *["--group", "ops"] * (name == "operator")), name).succeeds()
    for name, client in clients.items():
        client.do("connect", relay.relay.uri, identity=world.key(name))
        client.do("subscribe", f"cars/{name}/news", durable="d")
        client.do("serve", f"cars/{name}/desk")
        relay.admin.command("peer", "rm", name).succeeds()
    for name, client in clients.items():
        if name in LANGUAGES:
            client.out.wait_for("connected false unauthorized")
        else:
            client.err.wait_for("event=key_refused" if name == "c" else "waiting for the relay: ")
        depots.enroll(world, relay.invite(name), name).succeeds()
    for name, client in clients.items():
        client.do("publish", f"cars/{name}/news", 0)
        assert take(client) == [1]
        lib.until(lambda: world.twofold("call", "operator", f"cars/{name}/desk", "echo", "").wait() == 0)


@in_each_client()
def call_whose_handler_has_run_is_reported_as_sent(world, network, language):
    """Each client is a server for itself and for Python."""
    server, callers = connect(world, language), (connect(world, language), connect(world, "python"))
    server.do("serve", "desk")
    too_large = "message_too_large" if language in ("python", "aio") else "failed"
    rows = {"desk delegate 0": "failed sent", "desk crash 0": "failed sent", "desk swell 0": too_large + " sent",
            "desk refuse 0": "sold_out", "desk/absent echo 0": "not_found", "secret echo 0": "forbidden",
            "desk echo 2000000": "message_too_large"}
    for caller in callers:
        assert {row: caller.fails("call", row) for row in rows} == rows
    with network.connect() as python, python.serve("desk/python", lambda method, body: bytes(2 << 20)):
        assert callers[0].fails("call", "desk/python", "swell", 0) == "message_too_large sent"


def test_running_call_is_reported_as_sent_when_its_key_is_removed(world):
    relay = reloading.Relay(world, "relay", reloading.keys(world, "server", *CLIENTS))
    server, calls = start(world, "node"), {}
    server.do("connect", relay.uri, identity=world.key("server"))
    server.do("serve", "desk")
    for language in CLIENTS:
        caller = start(world, language)
        caller.do("connect", relay.uri, identity=world.key(language), stop_when_refused="yes")
        calls[caller] = caller.start("call", "desk", "hang", 0)
    lib.until(lambda: server.out.text().count("hanging") == len(calls))
    relay.reload(reloading.keys(world, "server"))
    for caller, tag in calls.items():
        assert caller.failure(tag) in ("unauthorized sent", "disconnected sent"), caller.shown()


def test_outage_is_logged_unless_there_is_a_callback(world):
    with depot(world) as network:
        silent = [connect(world, language) for language in LANGUAGES]
        clients = {language: start(world, language) for language in CLIENTS}
        for client in clients.values():
            client.do("connect", "local", "plain")
        network.now("kill depot")
        late = launch(world, [*example("node", "consume"), "local:9"])
        for language, client in [*clients.items(), ("node", late)]:
            if differs(language, "An outage lasts two seconds"):
                silent.append(client)
            else:
                client.err.wait_for("waiting for the relay: ")
        assert not [client.shown() for client in silent if "waiting for the relay" in client.err.text()]
        assert late.err.text().count("waiting for the relay") == 1


def test_asynchronous_client_gets_no_warning_unasked(world):
    source = world.write("warnings.c", """#include <twofold_async.h>
        int main(void) {
            tf_async *client;
            int warnings = 0;
            const tf_async_request request = {1, 3000, NULL};
            if (tf_async_open(&client, "local:9", &request) != TF_OK) return 100;
            for (const tf_event *event; (event = tf_async_pull(client, TF_FOREVER)) != NULL;)
                warnings += tf_event_type(event) == TF_EVENT_WARNING;
            return warnings;
        }""")
    launch(world, packages.program("c", source)).ends(0)


@lib.timed
def test_close_that_times_out_fails(world):
    clients = {(language, verb): start(world, language) for language in CLIENTS for verb in ("unsubscribe", "close")}
    disk = machine.control(world)
    relay = world.relay("--accept", "any")
    world.twofold("pub", relay.uri, "news", "tea").ends(0)
    for (language, verb), client in clients.items():
        client.do("connect", relay.uri)
        client.do("subscribe", "news", durable=language + verb, start="first")
        client.do("next")
    disk.holds_syncs = 1
    for (language, verb), client in clients.items():
        client.do("done", 0)
        reply = client.reply(client.start(verb, timeout=100))
        expected = ["error", "timeout", "unknown" if language == "c" else "true"]
        lib.check_unless_paused(reply[:3] == expected, 1, (language, verb, reply))
    disk.holds_syncs = 0


@in_each_client()
def message_without_done_is_reported(world, _network, language):
    world.twofold("pub", "news", "--count", "200").succeeds()
    client = connect(world, language)
    for command in "subscribe news durable=d start=first", "drain 3", "next", "drain 196", f"close timeout={PATIENT}":
        client.do(command)
    assert position(world) == 4
    if not differs(language, "A message never gets its `done`"):
        client.err.wait_for("message 4 of news is not done")


# Publishing

@in_each_language()
@lib.timed
def publishes_overlap_and_keep_their_order(world, network, language):
    client = connect(world, language)
    network.now("both delay 120ms")
    began = time.monotonic()
    tags = [client.start("publish", "news", b"%d" % number) for number in range(300)]
    client.do("flush")
    lib.check_time(time.monotonic() - began < 12 * 0.24, "over 12 round trips")
    assert [int(client.result(tag)[0]) for tag in tags] == list(range(1, 301))


@in_each_language()
def bad_request_fails_alone(world, _network, language):
    client = connect(world, language)
    client.do("publish", "news", b"tea", id="o1")
    rows = [("message_too_large", "publish news 1100000"), ("message_too_large", "publish news x meta=17000"),
            ("forbidden", "publish secret x"), ("client_id_conflict", "publish news x id=o1"),
            ("usage", "publish n+ws x"), ("usage", "publish news\0 x"), ("usage", "publish news x colour=red"),
            ("usage", "publish news x id=a+b"), ("channel_not_found", "publish news2 x create=no"),
            ("forbidden", "subscribe secret"), ("usage", "subscribe news start=soon"), ("forbidden", "serve secret"),
            ("usage", "serve desk concurrency=0"), ("not_found", "call desk echo x"), ("usage", "call desk  x")]
    tags = [(client.start(command), client.start("publish", "news", b"")) for _, command in rows]
    assert [client.failure(bad) for bad, _ in tags] == [code for code, _ in rows]
    assert [int(client.result(good)[0]) for _, good in tags] == list(range(2, len(rows) + 2))
    assert client.do("publish", "news", b"tea", id="o1", receipt="yes") == ["1", "true", "2"]
    client.do("close")


@in_each_language()
def message_arrives_unchanged_with_its_fields(world, network, language):
    client = connect(world, language)
    client.do("subscribe", "news")
    assert client.fails("next", timeout=1) == "timeout"
    with network.connect() as python, python.subscribe("news", start="first") as news:
        for body in b"", bytes(range(256)):
            client.do("publish", "news", body, meta=body[::-1])
            m = news.next()
            fields = "news", m.seq, body, body[::-1], m.fingerprint, m.uid, m.client_id, m.sender
            assert client.do("next") == [*map(word, fields), str(round(m.time.timestamp() * 1000))]


@in_each_language()
def deadlines_hold_in_an_outage_and_an_unsent_message_is_never_stored(world, network, language):
    client = connect(world, language)
    client.do("subscribe", "news")
    network.now("both blackhole")
    assert client.fails("publish", "news2", b"undecided", timeout=200).startswith("timeout")
    await_state(client, "false")
    patient = client.start("publish", "news", b"patient", timeout=PATIENT)
    client.start("publish", "news", b"stale", ttl=50)
    assert client.fails("publish", "news", b"hasty", timeout=100) == "timeout"
    assert client.fails("publish", "news", 1100000) == "message_too_large"
    if language != "rust":  # see dropped_call_is_withdrawn_and_a_publish_only_on_request
        client.do("check_offline")
    network.heal()
    assert client.result(patient)[0] == "1"
    client.do("flush")
    await_state(client, "true")
    client.do("publish", "news", b"last")
    assert take(client, 2) == [1, 3] and "gap news expired 2 1" in client.out.text()


@in_each_language()
@lib.timed
def close_reports_unfinished_work_and_later_use_fails(world, network, language):
    client = connect(world, language)
    for command in "subscribe news durable=d", "publish news x", "next", "serve desk", "call desk lend x":
        client.do(command)
    network.now("both blackhole")
    pending, began = client.start("publish", "news", b""), time.monotonic()
    assert client.fails("close") == "timeout sent"
    assert time.monotonic() - began >= 5
    lib.check_time(time.monotonic() - began < 6, "the close took too long")
    assert client.failure(pending).startswith("closed")
    assert client.do("done", 0) == ["false"]
    for command in "unsubscribe", "withdraw":
        client.do(command)
    for command in "next", "publish news x", "subscribe news", "flush", "call @ echo x", "serve desk", "revoke":
        assert client.fails(command) == "closed", command
    client.do("drop")
    client.process.stdin.close()
    client.succeeds()


@in_each_language(depots.MEMORY + "[limits]\nstore_bytes = 16MiB\n")
def small_channel_continues_beside_a_full_store(world, _network, language):
    client = connect(world, language, routes="stream")
    for _ in range(30):
        client.start("publish", "news/video", 1000000)
    lib.until(lambda: "(store_full)" in client.reply(client.start("publish", "news/video", 1, timeout=200)))
    assert client.do("publish", "news/alarm", b"fire")[0] == "1"


@in_each_language(depots.DISK)
def next_process_sends_the_spool_and_reports_a_late_refusal(world, network, language):
    network.now("kill depot")
    client = connect(world, language, spool="outbox")
    for body, name in (b"tea", "o1"), (b"milk", "o2"):
        assert client.do("publish", "news", body, id=name)[0] == "0"
    client.kill()
    network.heal()
    client = connect(world, language, spool="outbox")
    client.do("flush")
    assert stored(world) == [b"tea", b"milk"]
    client.do("publish", "news", b"coffee", id="o1")
    assert client.fails("flush") == "client_id_conflict"
    client.out.wait_for("refused news client_id_conflict")
    client.do("flush")
    client.do("publish", "secret", b"")
    assert client.fails("close", timeout=PATIENT) == "forbidden"


def test_ticket_enrolls_and_an_unknown_key_is_refused(world):
    relay = depots.Depot(world)
    for language in LANGUAGES:
        client, key = start(world, language), world.key(language)
        assert client.fails("connect", relay.relay.uri, identity=key) == "unauthorized"
        assert client.fails("connect", "local:9") == "unreachable"
        assert client.fails("connect", "local:9", timeout=50) == "timeout"
        assert client.fails("connect", "local:9", keepalive="often") == "usage"
        client.do("connect", relay.invite(language), identity=key)
        assert client.do("publish", f"cars/{language}/gps", b"")[0] == "1"


# Consuming

@in_each_language(depots.DISK)
def durable_consumer_continues_and_restarts_after_finished_messages(world, network, language):
    world.twofold("pub", "news", "--count", "2").succeeds()
    client = connect(world, language)
    client.do("subscribe", "news", durable="d", start="first")
    assert take(client, 2) == [1, 2]
    network.now("kill depot")
    client.do("confirm", 1)
    network.heal()
    world.twofold("pub", "news", "--count", "4").succeeds()
    assert take(client, 3) == [3, 4, 5]
    client.do("unsubscribe")
    lib.until(lambda: position(world) == 3)
    for index in 4, 2:  # taken messages can still be finished
        client.do("done", index)
    client.do("close", timeout=PATIENT)
    client = connect(world, language)
    client.do("subscribe", "news", durable="d", start="first")
    assert take(client) == [4]


@in_each_language()
def gap_and_takeover_are_reported(world, network, language):
    world.twofold("pub", "news", "old", "--expires", "1ms").succeeds()
    world.twofold("pub", "news", "--count", "2").succeeds()
    client = connect(world, language)
    client.do("subscribe", "news", durable="d", start="first")
    assert take(client) == [2] and "gap news expired 1 1\n" in client.out.text()
    client.do("done", 0)
    client.do("subscribe", "news", durable="d", start="first")
    assert take(client) == [3]
    with network.connect() as python, python.subscribe("news", durable="d"):
        assert client.fails("next") == "taken_over"
    client.do("done", 1)
    client.do("close", timeout=PATIENT)


@in_each_language()
def message_of_a_deleted_channel_confirms_nothing_in_its_successor(world, _network, language):
    client = connect(world, language)
    client.do("subscribe", "news*", durable="d", start="first")
    world.twofold("pub", "news", "old").succeeds()
    assert take(client) == [1]
    world.twofold("channel", "delete", "news").ends(0)
    world.twofold("pub", "news", "new").succeeds()
    assert take(client) == [1] and "gap news deleted 0 0\n" in client.out.text()
    client.do("confirm", 0)
    client.do("close", timeout=PATIENT)
    assert position(world) == 1


def test_unread_messages_stay_at_the_relay(world):
    with depot(world):
        clients = [connect(world, language, finds_races=False, routes="stream") for language in LANGUAGES]
        before = [client.resident_bytes() for client in clients]
        for client in clients:
            client.do("subscribe", "news")
        connect(world, "rust", routes="stream").do("flood", "news", 5000, 20000)
        for client, size in zip(clients, before):
            client.do("publish", "news2", b"the connection still works")
            assert IS_SANITIZED or client.resident_bytes() - size < 16e6, client.shown()
            client.do("drain", 500)
            assert take(client) == [501]


# Objects

@in_each_language(depots.DISK)
def object_is_served_again_after_a_restart_and_no_call_repeats(world, network, language):
    server, client = connect(world, language), connect(world, language)
    server.do("serve", "desk")
    for method in "crash", "swell", "delegate", *(["exit"] if language == "go" else []):
        assert client.fails("call", "desk", method, b"") == "failed sent", method
    server.out.wait_for("refused  failed")
    server.err.wait_for("not_found")
    server.err.wait_for("a bug")
    running = client.start("call", "desk", "hang", b"")
    server.out.wait_for("hanging")
    network.now("kill depot")
    network.heal()
    assert client.failure(running) == "disconnected sent"
    server.do("publish", "news", b"it has reconnected")
    assert client.do("call", "desk", "echo", b"\0\xff") == ["x00ff", "0"]
    assert server.out.text().count("hanging") == 1
    server.do("withdraw")
    lib.until(lambda: world.twofold("call", "desk", "echo", "").wait() != 0)


def test_lent_object_is_called_and_dropped_by_each_language(world):
    with depot(world):
        clients = {f"desk/{language}": connect(world, language) for language in LANGUAGES}
        for name, client in clients.items():
            client.do("serve", name)
        for (desk, owner), holder, end in itertools.product(clients.items(), clients.values(), ("drop", "forget")):
            drops = owner.out.text().count("dropped")
            holder.do("call", desk, "lend", b"")
            for third in clients:
                assert holder.do("call", third, "forward", b"tea", passes=1)[0] == word(b"tea")
            assert holder.do("call", "@", "recognize", b"", passes=1)[0] == word(b"true")
            owner.do("revoke")
            assert holder.fails("call", "@", "echo", b"") == "taken_back"
            assert owner.out.text().count("dropped") == drops
            lib.until(lambda: holder.do(end) or owner.out.text().count("dropped") == drops + 1)
        for desk, holder in zip(clients, reversed(clients.values())):
            holder.do("lookup", desk)
            assert holder.do("call", "@", "echo", b"", passes=1) == ["x", "1"]


def test_object_that_its_owner_forgets_works_for_its_holder(world):
    with depot(world):
        for language in LANGUAGES:
            owner, holder = connect(world, language), connect(world, language)
            owner.do("serve", f"desk/{language}")
            holder.do("call", f"desk/{language}", "give", b"")
            holder.do("borrow", f"desk/{language}", 500)
            owner.do("forget")
            assert holder.do("call", "@", "echo", b"tea")[0] == word(b"tea")
            owner.do("close", timeout=PATIENT)


def test_promise_from_python_works_as_a_reference(world):
    with depot(world) as network, network.connect() as python:
        connect(world, "rust").do("serve", "desk")
        promise = python.start_call("desk", "lend")
        assert python.call("desk", "forward", "tea", references=[promise]) == b"tea"


@lib.long
def test_memory_is_flat_after_100000_loans(world):
    """That is more than a connection can hold, and Go and Node leave their objects to the garbage collector."""
    relay = world.relay("--accept", "any")
    clients = [start(world, language, finds_races=False) for language in LANGUAGES]
    for number, client in enumerate(clients):
        client.do("connect", relay.uri, routes="stream")
        client.do("serve", f"desk{number}")

    def lend(count):
        for number in range(len(clients)):
            clients[number - 1].do("borrow", f"desk{number}", count)
        return [client.resident_bytes() for client in clients]

    warm, after = lend(30000), lend(70000)
    print("        resident bytes:", warm, after)
    assert IS_SANITIZED or all(late < 1.5 * early for early, late in zip(warm, after))


# Rights that change

def rights(read="any", write="any"):
    return reloading.OPEN + f'[channel "*"]\nread = {read}\nwrite = {write}\n'


def connect_each(world, relay, languages=LANGUAGES):
    clients = {language: start(world, language) for language in languages}
    for client in clients.values():
        client.do("connect", relay.uri, identity=world.key("app"))
    return clients


def await_echo(world, relay, name):
    lib.until(lambda: world.twofold("call", "-i", world.key("caller"), relay.uri, name, "echo", "").wait() == 0)


def lost_names(server):
    return server.out.text().count("refused  forbidden") + server.err.text().count("not served until its right returns")


def test_name_is_served_again_when_its_right_returns(world):
    callers = reloading.keys(world, "caller")
    relay = reloading.Relay(world, "relay", rights() + callers)
    servers = connect_each(world, relay, CLIENTS)
    for name, server in servers.items():
        server.do("serve", name)

    def withdraw_right(losses):
        relay.reload(rights(write="group:typo") + callers)
        lib.until(lambda: all(lost_names(each) == losses for each in servers.values()))

    for losses, readers in enumerate(("any", "caller"), 1):
        withdraw_right(losses)
        relay.reload(rights(read=readers) + callers)
        for name in servers:
            await_echo(world, relay, name)
    withdraw_right(3)
    del servers["c"]  # its driver serves until the end
    for server in servers.values():
        server.do("withdraw")
        server.do("close", timeout=PATIENT)


def test_lost_name_is_left_to_a_newer_server_until_that_closes(world):
    relay = reloading.Relay(world, "relay", rights())
    older, leaving = connect_each(world, relay, ("node", "python")).values()
    for server, name in (leaving, "desk"), (older, "desk"), (older, "witness"):
        server.do("serve", name)
    relay.reload(rights(write="group:typo"))
    lib.until(lambda: (lost_names(older), lost_names(leaving)) == (2, 1))
    with twofold.connect(relay.uri, identity=world.key("app")) as newer:
        relay.reload(rights())
        with newer.serve("desk", lambda method, body: "newer"):
            await_echo(world, relay, "witness")
            leaving.do("withdraw")
            assert older.do("call", "desk", "echo", b"")[0] == word(b"newer")
    await_echo(world, relay, "desk")


def test_consumer_fails_or_continues_after_a_withdrawn_right(world):
    relay = reloading.Relay(world, "relay", rights())
    singles, patterns = connect_each(world, relay), connect_each(world, relay)
    world.twofold("pub", relay.uri, "news", "--count", "3").ends(0)
    for name, clients in ("news", singles), ("news*", patterns):
        for language, client in clients.items():
            client.do("subscribe", name, durable=f"{language}{len(name)}", start="first")
            assert take(client, 3) == [1, 2, 3]
    relay.reload(rights(read="group:typo"))
    world.twofold("pub", relay.uri, "news", "meanwhile").ends(0)
    for client in singles.values():
        assert client.fails("next") == "forbidden"
    for client in patterns.values():
        lib.until(lambda: client.fails("next", timeout=50) and "gap news forbidden" in client.out.text())
        for command in "confirm 0", "done 1", "flush":
            client.do(command)
    relay.reload(rights())
    for client in patterns.values():
        assert take(client) == [4]
        for index in 2, 3:
            client.do("done", index)
        client.do("close", timeout=PATIENT)
    info = world.twofold("channel", "info", "-i", world.key("app"), relay.uri, "news", "--json").succeeds()
    assert sorted(cursor["next"] for cursor in json.loads(info)["cursors"]) == [1, 1, 1, 5, 5, 5], info


def test_node_server_outlives_its_right_and_fails_with_its_key(world):
    relay = reloading.Relay(world, "relay", reloading.keys(world, "app", "caller"))
    script = world.write("server.mjs", """import { connect } from "twofold";
        const relay = await connect(process.argv[2], { identity: process.argv[3], stopWhenRefused: true });
        await relay.serve("desk", () => "");
        console.log("serving");""")
    server = launch(world, [*packages.program("node", script), relay.uri, world.key("app")])
    server.out.wait_for("serving")
    relay.reload(reloading.keys(world, "app", "caller") + '[channel "*"]\nwrite = caller\n')
    server.err.wait_for("the name desk is not served until its right returns")
    relay.reload(reloading.keys(world, "caller"))
    assert "unauthorized: the name desk is no longer served" in server.ends(1)[1]


# Each language's own ways

@in_each_language(languages=("rust", "node"))
def backlog_lets_timers_run(world, _network, language):
    world.twofold("pub", "news", "--count", "300").succeeds()
    runtime_check(world, language, "backlog").ends(0)


@in_each_language(languages=["node"])
def answer_leaves_before_the_next_handler_starts(world, network, language):
    runtime_check(world, language, "answers").out.wait_for("serving")
    with network.connect() as python:
        calls = {name: python.start_call("desk", name) for name in ("first", "second", "third")}
        python.publish("news", "after the calls")
        for name, call in calls.items():
            world.write(name, "")
            assert call.result() == b""


@in_each_language(languages=["node"])
def usual_idioms_work(world, _network, language):
    runtime_check(world, language, "conveniences").ends(0)


@in_each_language(languages=["rust"])
def dropped_call_is_withdrawn_and_a_publish_only_on_request(world, network, language):
    server = connect(world, language)
    server.do("serve", "desk")
    for option, messages in ("withdraw_on_drop", b"wanted"), ("default", b"wanted late never polled wanted"):
        client = runtime_check(world, language, option)
        client.out.wait_for("connected")
        network.now("both blackhole")
        client.out.wait_for("withdrawn")
        network.heal()
        assert ("never awaited: 1\n" in client.ends(0)[1]) == (option != "default")
        assert stored(world) == messages.split()
        server.do("call", "desk", "echo", b"")
        assert "hanging" not in server.out.text()


@in_each_language(languages=["go"])
def burst_fails_instead_of_waiting_on_request(world, network, language):
    client = connect(world, language, finds_races=False)
    network.now("kill depot")
    await_state(client, "false")
    tags = [client.start("publish", "news", 1000000, wait_for_room="no") for _ in range(70)]
    assert client.failure(tags[-1]) == "overloaded"


@in_each_language(languages=["rust"])
def destructor_may_block_and_panic(world, _network, language):
    runtime_check(world, language, "destructor").ends(0)
    assert stored(world) == [b"released", b"after"]


@in_each_language(languages=["go"])
def context_of_a_handler_ends_only_with_the_connection(world, network, language):
    server, caller = connect(world, language), connect(world, language)
    server.do("serve", "desk")
    caller.start("call", "desk", "await_end", b"")
    server.out.wait_for("waiting")
    caller.fails("close", timeout=1)
    server.do("withdraw")
    network.now("kill depot")
    await_state(server, "false")
    assert "context ended" not in server.out.text()
    server.reply(server.start("close", timeout=100))
    server.out.wait_for("context ended")


@in_each_language()
def library_is_found_through_its_variable(world, _network, language):
    start(world, language, LD_LIBRARY_PATH="").do("connect", "local")


@in_each_language()
def concurrent_use_follows_the_language(world, _network, language):
    connect(world, language).do("check_online")


@lib.timed
def test_node_stores_pending_messages_however_it_ends(world):
    endings = [("", 0), ("process.exit(3)", 3), ("throw new Error()", 1),
               ("process.once('SIGINT', () => relay.close()); process.kill(process.pid, 'SIGINT')", 0),
               ("""const { Worker } = await import("node:worker_threads");
                   const code = `require(process.env.PACKAGE).connect().then((relay) => relay.subscribe("news"))
                                 .then(() => require("node:worker_threads").parentPort.postMessage(0))`;
                   const worker = new Worker(code, { eval: true }).on("message", () => worker.terminate())""", 0)]
    with depot(world):
        for number, (ending, status) in enumerate(endings):
            script = world.write(f"{number}.mjs", f"""import {{ connect }} from "twofold";
                const relay = await connect();
                for (let n = 0; n < 40; n++) relay.publish("news{number}", "tea");
                {ending}""")
            package = str(packages.FOLDER / "node_modules/twofold")
            launch(world, packages.program("node", script), PACKAGE=package).ends(status)
            listing = world.twofold("cat", f"news{number}")
            listing.wait()
            lib.check_unless_paused(listing.out.lines == 40, 1, ending)


@lib.timed
def test_node_job_sends_its_spool_over_a_slow_link_without_a_close(world):
    script = world.write("job.mjs", """import { connect } from "twofold";
        const relay = await connect(undefined, { spool: "outbox" });
        await relay.publish("news", "tea");""")
    with depot(world) as network:
        network.now("both delay 300ms")
        launch(world, packages.program("node", script)).ends(0)
        network.heal()
        listing = world.twofold("cat", "news")
        listing.wait()
        lib.check_unless_paused(listing.out.lines == 1, 1, "the message stayed in the spool")


def test_missing_or_older_library_says_what_to_install(world):
    for folder in "older", "unusable":  # an empty folder would let the loader find an installed library
        os.mkdir(world.path(folder))
    world.write("unusable/libtwofold.so.0", "")
    packages.run("cc", "-shared", "-o", world.path("older/libtwofold.so.0"), world.write("older.c", "int tf_version;"))
    for language, folder in itertools.product(LANGUAGES, ("older", "unusable")):
        client = start(world, language, LD_LIBRARY_PATH=world.path(folder), TWOFOLD_LIBRARY="")
        if language == "node":
            text = client.ends(1)[1]
        else:
            text = " ".join(client.reply(client.start("connect", "local")))
        assert "no_library" in text and "install libtwofold 0.8 or later" in text, text


# Installing, and the examples

MANUAL = {"go": ("main.go", manual.block("twofold.StartLast()"), manual.program("go run .")),
          "rust": ("src/main.rs", manual.block("use twofold::{"), manual.program("cargo run")),
          "node": ("order.mjs", manual.block('{ id: "order-18" }'), manual.program("node order.mjs"))}


def example(language, name):
    file = {"go": f"{name}/main.go", "rust": f"{name}.rs", "node": f"{name}.mjs"}[language]
    return packages.program(language, ROOT / "deploy" / language / "examples" / file)


@in_each_language("[node]\naccept = any\n" + depots.MEMORY + '[channel "orders"]\nread = any\nwrite = any\n')
def manual_installs_the_package_and_examples_run(world, _network, language):
    packages.run({"go": "go", "rust": "cargo", "node": "npm"}[language], "version")
    if IS_SANITIZED:
        raise lib.Skip("the manual's commands do not load the sanitizers")
    repository, home = Path(world.path("repository")), Path(world.path("home"))
    home.mkdir()
    shutil.copytree(ROOT / "deploy" / language, repository / "deploy" / language, ignore=lambda *_: ["target"])
    packages.run("sh", "-c", "git init -q && git add . && git -c user.name=test -c user.email= commit -qm test",
                 cwd=repository)

    def run(commands, folder):
        script = commands.replace("REPOSITORY", shlex.quote(repository.as_uri()))
        return launch(world, ["env", "-C", folder, "bash", "-ec", script]).ends(0)[0].decode()

    file, source, (first_run, output) = MANUAL[language]
    (install,) = [block for block in manual.blocks_of(f"deploy/{language}/README.md") if block.heading == "Install"]
    run(install.text, home)
    shutil.rmtree(repository)
    assert os.listdir(home) == ["shop"]
    (home / "shop" / file).write_text(source)
    for _ in range(2):
        assert run(first_run, home / "shop") == output
    if language == "go":
        run("go mod vendor", home / "shop")

    consumer = launch(world, [*example(language, "consume"), "local"])
    consumer.out.wait_for('"2 valves"')
    consumer.signal(signal.SIGTERM)
    consumer.ends(0)
    assert position(world, "orders") == 2
    for _ in range(2):
        publisher = launch(world, [*example(language, "publish"), "local", "order-19", "tea"])
        assert publisher.ends(0)[0] == b"stored order-19 as message 2\n"
    output = launch(world, [*example(language, "lend"), "local"]).succeeds()
    assert output.replace(b"twofold: ", b"") == b"done: unlock\ntaken_back: the loan has ended\n"


def test_static_programs_publish_to_a_host_name_without_the_library(world):
    if IS_SANITIZED or not Path(os.environ["TF_BUILD"], "libtwofold.a").exists():
        raise lib.Skip("it needs the static library of a build without AddressSanitizer")
    uri = world.relay("--accept", "any").uri.replace("127.0.0.1", "localhost")
    world.write("libtwofold.so.0", "")  # hides an installed one
    # Go's cache ignores pkg-config's answer, so a folder of its own keeps it from using an earlier run's path.
    module = shutil.copytree(ROOT / "deploy/go", world.path("module"))
    packages.run("go", "build", "-tags=twofold_static", "-o", world.path("shop"), "./examples/publish", cwd=module)
    programs = world.path("shop"), *packages.cargo_program(ROOT / "deploy/rust/examples/publish.rs", "static")
    for seq, program in enumerate(programs, 1):
        needed = subprocess.run(["ldd", program], capture_output=True, text=True).stdout
        assert {line.split(".")[0].strip() for line in needed.splitlines() if "=>" in line} <= {
            "libc", "libgcc_s", "libm"}, needed
        run = launch(world, [program, uri, f"o{seq}", "tea"], LD_LIBRARY_PATH=world.folder, TWOFOLD_LIBRARY="")
        assert run.ends(0)[0].decode() == f"stored o{seq} as message {seq}\n"


def test_go_without_cgo_says_so(world):
    packages.run("go", "version")
    build = launch(world, ["env", "-C", ROOT / "deploy/go", "go", "build"], CGO_ENABLED="0", LD_PRELOAD="")
    assert build.wait() != 0 and build.err.text().count("undefined") == 1 and "needs_cgo" in build.err.text()


def test_gap_and_replaced_relay_are_logged_by_default(world):
    relay = world.relay("--accept", "any")
    world.twofold("pub", relay.uri, "orders", "first").ends(0)
    world.twofold("pub", relay.uri, "orders", "old", "--expires", "1ms").ends(0)
    world.twofold("pub", relay.uri, "orders", "last").ends(0)
    consumers = []
    for language in LANGUAGES:
        os.mkdir(world.path(language))  # for a key of its own
        consumers.append(launch(world, ["env", "-C", language, *example(language, "consume"), relay.uri]))
        consumers[-1].err.wait_for('channel "orders": message 2 was skipped')
    relay.signal(signal.SIGTERM)
    relay.wait()
    world.relay("--accept", "any", listen=relay.address, data="replacement")
    for consumer in consumers:
        consumer.err.wait_for("wrong_host")


def test_packages_have_the_version_of_the_library(world):
    version = world.twofold("--version").succeeds().split()[1].decode()
    assert json.loads((ROOT / "deploy/node/package.json").read_text())["version"] == version
    assert f'\nversion = "{version}"\n' in (ROOT / "deploy/rust/Cargo.toml").read_text()


def test_asynchronous_client_has_no_data_race(world):
    """The program's threads and the client's meet only in node/api, so the rest comes from the ordinary build."""
    archive = Path(os.environ["TF_BUILD"], "libtwofold.a")
    if IS_SANITIZED or not archive.exists():
        raise lib.Skip("it needs the static library of a build without AddressSanitizer")
    modules = ["pkg-config", "--print-requires-private", archive.with_name("twofold.pc")]
    needed = [line.split()[0] for line in subprocess.check_output(modules, text=True).splitlines()]
    flags = subprocess.check_output(["pkg-config", "--cflags", "--libs", "check", *needed], text=True).split()
    sources = [*ROOT.glob("node/api/async/*.c"), *(ROOT / f"node/api/{name}.c" for name in ("error", "event", "peer"))]
    packages.run("gcc", "-fsanitize=thread", "-g1", "-D_GNU_SOURCE", f"-I{ROOT}", "-o", world.path("races"), *sources,
                 ROOT / "tests/unit/test_library_async.c", archive, *flags)
    # gcc 12's runtime cannot start with the address randomization of newer kernels.
    is_allowed = subprocess.run(["setarch", "-R", "true"], capture_output=True).returncode == 0
    launch(world, [*(["setarch", "-R"] if is_allowed else []), world.path("races")], CK_FORK="no").succeeds()


lib.HANG = 900  # whichever test comes first also compiles, and Go rebuilds its standard library for -race
lib.main(globals())
