"""A call that has not started when its timeout passes never starts, wherever it has waited."""
import asyncio
import contextlib
import os
import signal
import threading
import time

import lib
import machine
import python_package
import reloading

twofold = python_package.load()

SHORT = 0.2
# Logs each method that starts. `hold` ends when the test opens the fifo.
SCRIPT = 'echo "$1" >> log; test "$1" != hold || cat fifo'


def serve(world, uri):
    server = world.twofold("serve", "-i", world.key("sub"), "--ready", "--max-running", "1", uri, "door", "--",
                           "sh", "-c", SCRIPT, "sh")
    server.out.wait_for("published")
    return server


def connect(world, uri, interface=twofold, key="pub"):
    return interface.connect(uri, identity=world.key(key))


def started(world):
    with open(world.path("log"), encoding="utf-8") as file:
        return file.read().split()


@contextlib.contextmanager
def stopped(process):
    process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WNOWAIT)
    yield
    process.send_signal(signal.SIGCONT)


def times_out(call, *arguments):
    try:
        call(*arguments, timeout=SHORT)
    except twofold.Timeout:
        return
    raise AssertionError("the call was answered")


def test_late_call_does_not_start_after_a_stop_of_any_link_or_process(world):
    """The three machines have different clocks, which also step while the call waits."""
    relay_clock = machine.control(world, "relay-machine")
    relay_clock.passed_s = 30 * machine.DAY
    relay = world.relay()
    server_clock = machine.control(world, "server-machine")
    server_clock.passed_s, server_clock.stepped_s = machine.HOUR, -365 * machine.DAY
    near, far = world.forwarder(relay), world.forwarder(relay)
    server = serve(world, relay.uri_via(far))
    with connect(world, relay.uri_via(near)) as caller, caller.lookup("door") as door:
        for step, part in enumerate((near, relay, far, server)):
            with stopped(part.process):
                times_out(door.call, "late")
                times_out(caller.call, "door", "late")
                relay_clock.stepped_s += (-1) ** step * machine.DAY
                server_clock.stepped_s -= (-1) ** step * machine.DAY
                patient = door.start_call("patient", timeout=lib.HANG)
            patient.result()
    assert started(world) == ["patient"] * 4


def test_command_exits_with_timeout_and_its_call_does_not_start(world):
    relay = world.relay()
    server = serve(world, relay.uri)

    def attempt(timeout):
        call = world.twofold("call", "-v", "-i", world.key("pub"), relay.uri, "door", "late", "--timeout", timeout)
        return "session_started" in call.ends(lib.TIMEOUT)[1]

    with stopped(server.process):
        lib.with_enough_time(attempt)
    world.twofold("call", "-i", world.key("pub"), relay.uri, "door", "patient", "--timeout", "2m").succeeds()
    assert started(world) == ["patient"]


def test_blocking_client_times_out_and_its_call_does_not_start(world):
    relay = world.relay()
    server = serve(world, relay.uri)
    lines = f"connect -1 {relay.uri} identity {world.key('pub')}\n"
    lines += "call 200 door late x\ncall 120000 door patient x\nclose -1\n"
    with stopped(server.process):
        client = lib.Program([os.environ["TF_BUILD"] + "/tests/harness/tf-blocking"], stdin=lines.encode(),
                             env=world.env)
        world.programs.append(client)
        client.out.wait_for("error=timeout")
    client.ends(lib.OK)
    assert started(world) == ["patient"]


def test_late_call_does_not_start_behind_a_command(world):
    relay = world.relay()
    os.mkfifo(world.path("fifo"))
    serve(world, relay.uri)
    with connect(world, relay.uri) as caller:
        caller.start_call("door", "hold")
        with open(world.path("fifo"), "wb"):
            times_out(caller.call, "door", "late")
        caller.call("door", "patient")
    assert started(world) == ["hold", "patient"]


def test_late_call_does_not_start_behind_a_handler_or_a_promise(world):
    def handler(method, _body):
        calls.append((method, twofold.time_left()))
        if method == "hold":
            released.wait()
            return server.export(handler)

    relay, calls, released = world.relay(), [], threading.Event()
    with connect(world, relay.uri, key="sub") as server, connect(world, relay.uri) as caller:
        server.serve("door", handler, concurrency=1)
        promise = caller.start_call("door", "hold")
        lib.until(lambda: calls)
        times_out(caller.call, "door", "late")
        times_out(promise.call, "late")
        released.set()
        promise.call("patient", timeout=1000)
        caller.call("door", "last")
    assert [method for method, _ in calls] == ["hold", "patient", "last"]
    assert calls[0][1] is None and 1000 - lib.HANG < calls[1][1] <= 1000 and twofold.time_left() is None


def test_late_call_does_not_start_in_a_blocked_event_loop(world):
    async def main():
        async with connect(world, relay.uri, twofold.aio, "sub") as server:
            await server.serve("door", lambda method, _body: calls.append(method))
            with connect(world, relay.uri) as caller:
                times_out(caller.call, "door", "late")
                await asyncio.to_thread(caller.call, "door", "patient")

    relay, calls = world.relay(), []
    asyncio.run(main())
    assert calls == ["patient"]


def set_both(forwarder, setting):
    for route in "tcp", "udp":
        forwarder.command(f"{route}-{setting}")


@lib.timed
def test_expired_calls_do_not_cross_a_slow_link(world):
    relay = world.relay()
    for direction in "down", "up":
        slow = world.forwarder(relay)
        set_both(slow, "rate 256")
        uris = relay.uri_via(slow), relay.uri
        with connect(world, uris[direction == "up"], key="sub") as server, \
                connect(world, uris[direction == "down"]) as caller:
            server.serve(direction, lambda method, _body: method)
            door = caller.lookup(direction)
            for _ in range(3):
                times_out(door.call, "load", os.urandom(300000))
            began = time.monotonic()
            assert door.call("unlock") == b"unlock"
            waited = time.monotonic() - began
            lib.check_time(waited <= 2, f"a call waited {waited:.1f} s for expired ones")
        assert sum(slow.stats()[f"{route}_{direction}_bytes"] for route in ("stream", "datagram")) < 300000


@lib.timed
@lib.long
def test_call_is_on_time_after_a_congested_start_of_its_server(world):
    relay = world.relay()
    uplink = world.forwarder(relay)
    set_both(uplink, "delay 1500 up")
    with connect(world, relay.uri_via(uplink), key="sub") as server, connect(world, relay.uri) as caller:
        server.serve("door", lambda method, _body: method)
        for delay in 1500, 20:
            set_both(uplink, f"delay {delay} up")
            for _ in range(3):  # these round trips outlast the exchanges that measure the clock
                server.channels()
        try:
            assert caller.call("door", "unlock", timeout=1) == b"unlock"
        except twofold.Timeout as error:
            lib.check_time(False, f"a call on a healthy link failed: {error}")


@lib.timed
def test_slow_handshake_is_not_reported_as_unreachable(world):
    relay = world.relay()
    far = world.forwarder(relay)
    set_both(far, "delay 600")
    program = python_package.start(world, "-c", "import sys, twofold\n"
                                   "twofold.connect(sys.argv[1], identity=sys.argv[2]).publish('c', 'm')",
                                   relay.uri_via(far), world.key("pub"))
    err = program.ends(lib.OK)[1]
    lib.check_time("unreachable" not in err, err)


def test_calls_wait_in_order_for_their_server_after_a_restart_of_the_relay(world):
    relay = reloading.Relay(world, "relay", reloading.OPEN)
    uri = relay.uri + "?redial-max=1s"
    server = serve(world, uri)
    with connect(world, uri) as caller:
        caller.call("door", "first")
        with stopped(server.process):
            relay.program.kill()
            relay.start()
            promises = [caller.start_call("door", f"m{number}") for number in range(3)]
            lib.until(lambda: relay.sessions("pub") and caller.connected)
            try:
                caller.call("door", "late", timeout=SHORT)
            except twofold.Timeout as error:
                assert not error.sent
        assert [promise.result() for promise in promises] == [b""] * 3
    assert started(world) == ["first", "m0", "m1", "m2"]


lib.main(globals())
