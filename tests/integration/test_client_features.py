"""The features that C, Python and the commands share, and Python in its usual hosts."""
import asyncio
import copy
import json
import pickle
import signal
import socket
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import lib
import python_package
import reloading
from blocking import Client, connect, stored

twofold = python_package.load()


def python(world, uri, interface=twofold, key="pub", **options):
    return interface.connect(uri, identity=world.key(key), **options)


def refusal(action):
    try:
        action()
    except twofold.Error as error:
        return error
    raise AssertionError("it succeeded")


def rights(world, writer):
    return reloading.keys(world, "pub", "sub") + f'[channel "*"]\nread = any\nwrite = {writer}\nmanage = {writer}\n'


def test_spool_of_c_is_sent_by_python_and_by_pub(world):
    relay = world.relay()
    relay.kill()
    client = connect(world, relay.uri, "spool", "out")
    for channel, body in ("car/1", "a"), ("..", "b"), ("car/1", "c"), ("shell", "d"):
        assert client.do("publish", channel, body, "metered", "no")["seq"] == "0"
    assert client.do("flush", timeout=0, error="timeout")["unacked"] == "4"
    assert "in use" in str(refusal(lambda: python(world, relay.uri, spool=world.path("out"))))
    client.kill()
    assert refusal(lambda: python(world, relay.uri, key="sub", spool=world.path("out"))).code == "usage"
    with open(world.path("out/car+1.spool/traffic"), encoding="ascii") as file:
        assert file.read() == "0 1\n"
    relay = world.relay(listen=relay.address)
    metered = relay.uri + "?uplinks=lo&metered=lo"
    held = world.pub(metered, "shell", "--spool", "out/shell.spool", "--timeout", "1s", stdin=b"")
    assert "metered = no" in held.ends(lib.TIMEOUT)[1]
    notices = world.pub(relay.uri, "shell", "--spool", "out/shell.spool", "e").ends(lib.OK)[1].splitlines()
    assert len(notices) == 1 and "metered = no" in notices[0], notices
    with python(world, relay.uri, spool=world.path("out")) as connection:
        assert connection.publish("car/1", "f", priority="high") == (0, False)
        connection.flush()
    assert [stored(world, relay, name) for name in ("car/1", "..", "shell")] == [["a", "c", "f"], ["b"], ["d", "e"]]


def test_pub_keeps_messages_off_a_metered_uplink(world):
    relay = world.relay()
    metered = relay.uri + "?uplinks=lo&metered=lo"
    world.pub(metered, "c", "a", "--priority", "high").ends(lib.OK)
    held = world.pub(metered, "c", "b", "--metered", "no", "--priority", "low", "--spool", "out")
    held.err.wait_for("waiting: messages wait for an unmetered uplink")
    held.kill()
    assert stored(world, relay, "c") == ["a"]
    with open(world.path("out/traffic"), encoding="ascii") as file:
        assert file.read() == "2 1\n"
    world.pub(metered, "c", "c", "--metered", "yes", "--spool", "out").ends(lib.OK)
    world.pub(relay.uri, "c", "d", "--metered", "no").ends(lib.OK)
    assert stored(world, relay, "c") == ["a", "b", "c", "d"]
    for flag, expected in ("--metered", "yes or no"), ("--priority", "high, normal or low"):
        assert expected in world.pub(relay.uri, "c", "e", flag, "1").ends(lib.USAGE)[1]


def test_timeout_names_the_wait_for_an_unmetered_uplink(world):
    with python(world, world.relay().uri + "?uplinks=lo&metered=lo") as connection:
        connection.publish("c", "opens the channel")
        lib.until(lambda: str(refusal(lambda: connection.publish("c", "m", metered=False, timeout=0.1))),
                  lambda text: "unmetered uplink" in text)


def test_spool_keeps_refused_messages_until_the_right_returns(world):
    relay = reloading.Relay(world, "relay", reloading.keys(world, "sub"))
    client = connect(world, relay.uri + "?redial-max=1s", "spool", "out")
    client.do("publish", "c", "a", error=None)
    client.do("flush", error="unauthorized")
    client.finish()
    relay.reload(rights(world, "sub"))
    with python(world, relay.uri, spool=world.path("out")) as connection:
        connection.publish("c", "b", id="same")
        for _ in range(2):
            assert "no write right" in str(refusal(connection.flush))
        connection.publish("c", "conflict", id="same")
        connection.publish("c", "c")
        relay.reload(rights(world, "pub"))
        subscription = connection.subscribe("c", start="first", wait_for_channel=True)
        assert [subscription.next().text for _ in range(3)] == ["a", "b", "c"]
        assert refusal(connection.flush).code == "client_id_conflict"
        connection.flush()
    with open(world.path("out/c.spool/refused.jsonl"), encoding="ascii") as file:
        assert json.load(file)["body"] == "conflict"


def test_full_spool_holds_up_only_its_channel(world):
    relay = world.relay()
    relay.kill()
    with python(world, relay.uri + "?redial-max=1s", spool=world.path("out"), spool_size="4MiB") as connection:
        kept = []
        error = refusal(lambda: [kept.append(connection.publish("big", bytes(200000), timeout=0)) for _ in range(99)])
        assert (error.code, error.sent) == ("timeout", False) and len(kept) > 5
        connection.publish("small", "x")
        with ThreadPoolExecutor() as threads:
            waiting = threads.submit(connection.publish, "big", bytes(200000))
            world.relay(listen=relay.address)
            waiting.result()
        connection.flush()
        assert [(c.name, c.head) for c in connection.channels()] == [("big", len(kept) + 1), ("small", 1)]


def test_subscriptions_wait_for_a_channel(world):
    relay = reloading.Relay(world, "relay", rights(world, "pub"))
    client = connect(world, relay.uri, key="sub")
    client.do("subscribe", "cmd", error="channel_not_found")
    client.do("subscribe", "cmd", "wait_for_channel", "yes", "durable", "c")
    with python(world, relay.uri, key="sub") as connection:
        subscription = connection.subscribe("cmd", wait_for_channel=True)
        world.pub(relay.uri, "cmd", stdin=b"a\nb\n").succeeds()
        assert [subscription.next().text for _ in range(2)] == ["a", "b"]
        assert client.take(1) == [("cmd", 1, "a")]
        client.do("confirm")
        client.do("unsubscribe", "cmd")
        client.do("subscribe", "cmd", "wait_for_channel", "yes", "durable", "c")
        assert client.take(1) == [("cmd", 2, "b")]
        world.twofold("channel", "delete", "-i", world.key("pub"), relay.uri, "cmd").ends(lib.OK)
        assert refusal(subscription.next).code == "deleted"
    client.finish()


def test_channels_are_listed_and_trimmed(world):
    async def main():
        async with python(world, relay.uri, twofold.aio) as connection:
            await asyncio.gather(*(connection.publish(name, "x") for name in names + ["a", "a"]))
            assert await connection.trim("a", 2) == 2
            return await connection.channels()

    relay = reloading.Relay(world, "relay", rights(world, "pub"))
    names = ["a"] + [f"{number:0128}" for number in range(3 if lib.QUICK else 3000)]
    channels = asyncio.run(main())
    assert [c.name for c in channels] == sorted(names) and (channels[-1].first, channels[-1].head) == (2, 3)
    client = connect(world, relay.uri)
    assert client.do("trim", "a", 3)["first"] == "3"
    client.do("trim", "missing", 1, error="channel_not_found")
    listed = {row["channel"]: (row["first"], row["head"]) for row in (client.do("list") for _ in names)}
    assert listed.keys() == set(names) and listed["a"] == ("3", "3") and "channel" not in client.do("list")
    client.finish()
    with python(world, relay.uri, key="sub") as connection:
        assert refusal(lambda: connection.trim("a", 4)).code == "forbidden"
        assert refusal(lambda: connection.publish("a", "x", priority="urgent")).code == "usage"


def test_programs_find_the_local_relay(world):
    relay = world.relay("--accept", "local", allow=())
    local = f"local:{relay.port}"
    world.twofold("pub", local, "c", "shell").succeeds()
    with twofold.connect(local + "?keepalive=5s") as connection:
        connection.publish("c", "python")
    world.twofold("remote", "add", "local", local).ends(lib.OK)
    relay.kill()
    assert "no relay on this machine" in world.twofold("pub", local, "c", "x").ends(lib.UNREACHABLE)[1]
    assert "invalid port" in world.twofold("pub", "local:0", "c", "x").ends(lib.USAGE)[1]
    client = Client(world)
    client.start("connect", local)
    relay = world.relay("--accept", "local", allow=(), listen=relay.address)
    client.outcome()
    client.do("publish", "c", "c")
    client.finish()
    assert world.twofold("cat", "local", "c").succeeds() == b"shell\npython\nc\n"


def stopped_local_relay(world):
    relay = world.relay("--accept", "local", allow=())
    relay.kill()
    return f"local:{relay.port}", relay


def test_programs_that_ask_to_wait_can_start_before_the_local_relay(world):
    local, relay = stopped_local_relay(world)
    assert refusal(lambda: twofold.connect(local)).code == "unreachable"
    assert refusal(lambda: twofold.connect(local, timeout=0.1)).code == "unreachable"
    Client(world).do("connect", local, timeout=100, error="unreachable")
    for options in (), ("--connect-timeout", "500ms"):
        pub = world.twofold("pub", "c", "x", *options, env={"TWOFOLD_URI": local})
        assert "no relay on this machine" in pub.ends(lib.UNREACHABLE)[1]
    assert "no relay on this machine" in world.twofold("ping", "car7@" + local).ends(lib.UNREACHABLE)[1]

    pubs = [world.twofold("pub", local, "c", "shell", "-i", world.key("pub"), *options)
            for options in (("--connect-timeout", "never"), ("--timeout", "1h"), ("--spool", "shell"))]
    client = connect(world, local, timeout=0)
    client.do("publish", "c", "c", timeout=0)
    with ThreadPoolExecutor() as pool, python(world, local, wait=False) as early:
        patient = pool.submit(python, world, local, timeout=lib.HANG)
        for pub in pubs:
            pub.err.wait_for("no relay on this machine")
        relay = world.relay("--accept", "local", allow=(), listen=f"127.0.0.2:{relay.port}")
        early.publish("c", "python")
        patient.result().close()
    client.finish()
    for pub in pubs:
        pub.ends(lib.OK)
    assert sorted(stored(world, relay, "c")) == ["c", "python", "shell", "shell", "shell"]


def test_spool_for_the_local_relay_fills_while_it_is_down_and_survives_its_new_key(world):
    local, relay = stopped_local_relay(world)
    for data in "first", "wiped":
        for body in "one", "two":
            connection = python(world, local, spool=world.path("spool"))
            connection.publish("c", body)
            connection.close(0)
        relay = world.relay("--accept", "local", allow=(), listen=relay.address, data=data)
        with python(world, local, spool=world.path("spool")) as connection:
            connection.flush()
        assert stored(world, relay, "c") == ["one", "two"]
        relay.kill()


def test_spool_that_began_before_the_local_relay_learns_its_key(world):
    local, relay = stopped_local_relay(world)
    connection = python(world, local, spool=world.path("spool"))
    connection.publish("c", "one")
    relay = world.relay("--accept", "local", allow=(), listen=relay.address)
    connection.flush()
    relay.kill()
    connection.publish("c", "two")
    connection.close(0)
    relay = world.relay("--accept", "local", allow=())
    with python(world, relay.uri, spool=world.path("spool")) as connection:
        connection.flush()
    assert stored(world, relay, "c") == ["one", "two"]


@lib.timed
def test_frozen_local_relay_does_not_hold_up_the_spool(world):
    relay = world.relay("--accept", "local", allow=())
    relay.signal(signal.SIGSTOP)
    with python(world, f"local:{relay.port}", spool=world.path("spool")) as connection:
        began = time.monotonic()
        connection.publish("c", "spooled")
        lib.check_time(time.monotonic() - began < 2, "the publish waited for the relay")
        relay.signal(signal.SIGCONT)
        connection.flush()
    assert stored(world, relay, "c") == ["spooled"]


def test_new_key_at_a_named_path_is_reported(world):
    relay = world.relay("--accept", "any")
    client = Client(world)
    client.do("connect", relay.uri, "identity", "c.key", "create_key", "no", error="io")
    client.do("connect", relay.uri, "identity", "c.key")
    client.finish()
    assert client.err.text() == "twofold: c.key did not exist; created a new key there\n"
    _, err = python_package.start(world, "-c", f"""import logging, twofold
twofold.connect({relay.uri!r}, identity="plain.key")
twofold.connect({relay.uri!r}, identity="meant.key", create_key=True)
logging.basicConfig()
for name in ("plain.key", "logged.key"):
    twofold.connect({relay.uri!r}, identity=name)""").ends(lib.OK)
    assert [line.split("/")[-1].split()[0] for line in err.splitlines()] == ["plain.key", "logged.key"], err


def test_input_that_is_probably_misread_is_reported(world):
    relay = world.relay()
    err = world.twofold("pub", "-i", world.key("pub"), "dpot", "temp", stdin=b"21.5\n",
                        env={"TWOFOLD_URI": relay.uri}).ends(lib.OK)[1]
    assert "stdin was not read: 'dpot' is not a remote" in err
    config = world.write("mqtt.conf", f"[mqtt]\naddress = 127.0.0.1:0\nacl_file = {world.path('acl')}\n")
    for rest, warns in ("\u00a0room", True), ("\u2009room", True), (" ; note", True), (" room", False):
        world.write("acl", f"topic car/#\ntopic deny car/secret{rest}\n")
        program = world.twofold("check", "-c", config)
        program.wait()
        assert ("line 2" in program.out.text() + program.err.text()) == warns, program.err.text()
        started = world.relay("-c", config, data=f"relay{len(world.programs)}")
        started.signal(signal.SIGTERM)
        log = started.ends(lib.OK)[1]
        assert ("line 2" in log) == warns and "nobody can log in" in log, log


def test_durable_message_can_be_pickled(world):
    with python(world, world.relay().uri) as connection:
        connection.publish("c", "x")
        m = connection.subscribe("c", start="first", durable="d").next()
        twin = pickle.loads(pickle.dumps(m))
        assert (twin.text, twin.uid, twin.time) == ("x", m.uid, m.time) and "copy" in str(refusal(twin.done))
        copy.copy(m).done(wait=True)


def test_log_handler_that_publishes_does_not_delay_the_exit(world):
    relay = world.relay()
    relay.kill()
    python_package.start(world, "-c", f"""import logging, threading, twofold
relay, warned = twofold.connect({relay.uri!r}, wait=False), threading.Event()
handler = logging.Handler()
handler.emit = lambda record: warned.set() or relay.publish("log", record.getMessage())
logging.getLogger().addHandler(handler)
warned.wait()""").ends(lib.OK)


def check_gunicorn(world, workers, *options):
    if subprocess.run(["/usr/bin/python3", "-c", "import gunicorn, eventlet"], capture_output=True).returncode != 0:
        raise lib.Skip("gunicorn or python3-eventlet is not installed")
    relay = world.relay()
    world.write("app.py", f"""import os, twofold
relay = twofold.connect({relay.uri!r}, identity={world.key("pub")!r})
os.write(1, b"loaded\\n")
def app(environ, respond):
    seq = relay.publish("c", "x").seq
    respond("200 OK", [])
    return [b"%d" % seq]
""")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    server = python_package.start(world, "-m", "gunicorn", "-b", f"127.0.0.1:{port}", "-w", workers, "-t", 0, *options,
                                  "app:app", python="/usr/bin/python3")
    try:
        server.out.wait_lines(1 if "--preload" in options else workers)
        server.err.wait_for("Listening at")
        get = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
        with ThreadPoolExecutor(8) as threads:
            seqs = threads.map(lambda _: int(get(f"http://127.0.0.1:{port}/").read()), range(40))
            assert sorted(seqs) == list(range(1, 41))
    finally:
        server.signal(signal.SIGTERM)
        server.wait()


def test_gunicorn_with_preload(world):
    check_gunicorn(world, 2, "--preload")


@lib.long
def test_gunicorn_with_32_workers(world):
    check_gunicorn(world, 32)


@lib.long
def test_gunicorn_with_eventlet(world):
    check_gunicorn(world, 2, "-k", "eventlet")


lib.main(globals())
