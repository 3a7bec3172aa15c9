"""The blocking and asyncio interfaces of the Python package, against a real relay."""
import asyncio
import contextlib
import datetime
import gc
import inspect
import logging
import math
import os
import signal
import threading
import time
import tracemalloc
from concurrent.futures import ThreadPoolExecutor

import lib
import mesh
import python_package
import reloading

twofold = python_package.load()
logging.getLogger("twofold").addHandler(logging.NullHandler())
MANY = 200 if lib.QUICK else 3000


def memory_relay(world, config=reloading.OPEN):
    return reloading.Relay(world, "relay", config)


def connect(world, relay, interface=twofold, key="app", **options):
    return interface.connect(relay.uri, identity=world.path(key + ".key"), **options)


@contextlib.contextmanager
def raises(kind, word):
    """`word` is the error's code, or for a built-in error a part of its text."""
    caught = []
    try:
        yield caught
    except kind as error:
        assert error.code == word if issubclass(kind, twofold.Error) else word in str(error), repr(error)
        caught.append(error)
    assert caught, f"no {kind.__name__} with {word}"


def bodies(subscription, count):
    return [subscription.next().body for _ in range(count)]


def change_channel(world, relay, action, *arguments):
    world.twofold("channel", action, "-i", world.path("app.key"), relay.uri, *arguments).ends(lib.OK)


def test_messages_keep_their_fields_and_subscriptions_start_where_asked(world):
    with connect(world, memory_relay(world)) as relay:
        assert relay.publish("news", b"a\0\xff", id="n1", meta=b"\0m") == (1, False)
        assert relay.publish("news", bytearray(b"a\0\xff"), id="n1", meta=b"\0m") == (1, True)
        assert relay.publish("news", "é", expires=3600).seq == 2
        assert relay.publish("news", b"").seq == 3
        m = relay.subscribe("news", start="first").next()
        assert (m.channel, m.seq, m.body, m.meta, m.id, m.sender) == ("news", 1, b"a\0\xff", b"\0m", "n1", relay.id)
        m.confirm()
        assert relay.subscribe("news", start=2).next().text == "é"
        hour = datetime.timedelta(hours=1)
        starts = [("last", 3), (hour, 1), ("1h", 1), (m.time, 1), (datetime.datetime.now() - hour, 1), ("new", 4)]
        subscriptions = [(relay.subscribe("news", start=start), seq) for start, seq in starts]
        without_echo = relay.subscribe("news", echo=False)
        relay.publish("news", "own")
        assert all(subscription.next().seq == seq for subscription, seq in subscriptions)
        with raises(twofold.Timeout, "timeout"):
            without_echo.next(timeout=0)
        with raises(TimeoutError, "timeout"):
            list(relay.subscribe("quiet", timeout=0.05))
        with raises(twofold.Refused, "client_id_conflict"):
            relay.publish("news", "other", id="n1")
        assert relay.publish("news", "again").seq == 5
        routes = lib.until(relay.routes, lambda routes: [route.state for route in routes] == ["up", "up"])
        assert [route.kind for route in routes] == ["stream", "datagram"] and routes[0].sent_bytes and relay.connected
    assert list(without_echo) == [] and not relay.connected
    for use in (lambda: relay.publish("news", "late"), lambda: relay.subscribe("news"), relay.routes, without_echo.next,
                lambda: relay.call("a", "b"), lambda: relay.serve("a", print)):
        with raises(twofold.Closed, "closed"):
            use()
    without_echo.close()
    relay.close()


def test_future_start_warns_and_timeouts_name_the_operation(world):
    warnings = []
    handler = logging.Handler()
    handler.emit = lambda record: warnings.append(record.getMessage())
    logging.getLogger("twofold").addHandler(handler)
    answer = threading.Event()
    with connect(world, memory_relay(world)) as relay, relay.serve("slow", lambda *_: answer.wait() and b""):
        for start in (datetime.datetime(2999, 1, 1), "2999-01-01", datetime.datetime(2020, 1, 1), "29990101"):
            relay.subscribe("c", start=start)
        assert sum("is in the future" in warning for warning in warnings) == 2, warnings
        with raises(twofold.Timeout, "timeout") as caught:
            relay.call("slow", "m", timeout=0)
        answer.set()
        assert "nothing arrived" not in str(caught[0])
        with raises(twofold.Timeout, "timeout") as caught:
            relay.publish("fresh", "x", timeout=0)
        assert "nothing arrived" not in str(caught[0])
    logging.getLogger("twofold").removeHandler(handler)


def test_bad_arguments_are_named_and_leave_the_connection_usable(world):
    server = memory_relay(world)
    with connect(world, server) as relay:
        for kind, word, use in [
            (TypeError, "channel", lambda: relay.publish(b"c", "x")),
            (TypeError, "body", lambda: relay.publish("c", 5)),
            (TypeError, "meta", lambda: relay.publish("c", "x", meta={})),
            (ValueError, "NUL", lambda: relay.publish("c\0d", "x")),
            (ValueError, "channel name", lambda: relay.publish("c d", "x")),
            (ValueError, "id", lambda: relay.publish("c", "x", id="a b")),
            (ValueError, "message_too_large", lambda: relay.publish("c", bytes(2 << 20))),
            (ValueError, "meta has more", lambda: relay.publish("c", "x", meta=bytes(20000))),
            (ValueError, "expires", lambda: relay.publish("c", "x", expires=10**400)),
            (ValueError, "timeout", lambda: relay.publish("c", "x", timeout=-1)),
            (ValueError, "timeout", lambda: relay.publish("c", "x", timeout=math.nan)),
            (TypeError, "timeout", lambda: relay.publish("c", "x", timeout="1s")),
            (ValueError, "start", lambda: relay.subscribe("c", start=-1)),
            (ValueError, "start", lambda: relay.subscribe("c", start=2**64 + 1)),
            (ValueError, "start", lambda: relay.subscribe("c", start="oldest")),
            (TypeError, "durable", lambda: relay.subscribe("c", durable=True)),
            (ValueError, "durable", lambda: relay.subscribe("c", durable="a b")),
            (ValueError, "object name", lambda: relay.call("a b", "m")),
            (ValueError, "object name", lambda: relay.serve("a b", print)),
            (TypeError, "handler", lambda: relay.serve("a", None)),
            (TypeError, "twofold.aio", lambda: relay.serve("a", asyncio.sleep)),
            (ValueError, "concurrency", lambda: relay.serve("a", print, concurrency=0)),
            (ValueError, "colour", lambda: connect(world, server, colour="red")),
            (ValueError, "twofold://", lambda: twofold.connect("http://127.0.0.1", identity=world.path("app.key"))),
            (TypeError, "identity", lambda: twofold.connect(server.uri, identity=5)),
        ]:
            with raises(kind, word):
                use()
        assert relay.publish("c", "x", timeout=1e9).seq == 1


def test_durable_pattern_continues_after_its_confirmations(world):
    server = memory_relay(world)
    with connect(world, server) as relay:
        for number in range(1, 6):
            relay.publish("car/1", str(number))
        for m in relay.subscribe("car/*", start="first", durable="d"):
            m.confirm()
            if m.seq == 2:
                break
        with relay.subscribe("car/*", start="first", durable="d") as second:
            third, fourth = second.next(), second.next()
            assert third.seq == 3
            fourth.confirm()
            third.confirm()
    with connect(world, server) as relay, connect(world, server) as rival:
        subscription = relay.subscribe("car/*", start="first", durable="d")
        m = subscription.next()
        assert m.seq == 5
        m.confirm(wait=True)
        relay.publish("car/2", "new")
        assert subscription.next().channel == "car/2"
        assert rival.subscribe("car/*", start="first", durable="d").next().body == b"new"
        with raises(twofold.Ended, "taken_over"):
            list(subscription)


def test_gaps_and_endings_are_reported(world):
    server = memory_relay(world)
    with connect(world, server) as relay:
        relay.publish("a/1", "old", expires=datetime.datetime(2001, 1, 1))
        relay.publish("a/1", "kept")
        gaps, lines = [], []
        pattern = relay.subscribe("a/*", start="first", on_gap=gaps.append)
        single = relay.subscribe("a/1", start="first")
        logging.getLogger("twofold").addFilter(lambda record: lines.append(record.getMessage()))
        assert bodies(pattern, 1) == bodies(single, 1) == [b"kept"]
        assert [(gap.channel, gap.seqs, gap.code) for gap in gaps] == [("a/1", range(1, 2), "expired")]
        assert "a/1: messages 1 to 1 are skipped: expired: messages have expired" in lines, lines
        change_channel(world, server, "delete", "a/1")
        with raises(twofold.Ended, "deleted"):
            list(single)
        relay.publish("a/2", "other")
        assert bodies(pattern, 1) == [b"other"] and gaps[-1].code == "deleted"
        with contextlib.suppress(twofold.Refused):
            relay.publish("a/1", "may still meet the deleted channel", id="x")
        assert relay.publish("a/1", "may still meet the deleted channel", id="x").seq == 1


def test_refusals_follow_the_rights_of_each_reload(world):
    def rights(name):
        return reloading.keys(world, "app", "other") + f'[channel "*"]\nread = {name}\nwrite = {name}\n'

    server = memory_relay(world, rights("other"))
    with raises(twofold.Refused, "unauthorized"):
        connect(world, server, key="stranger")
    with raises(twofold.Error, "wrong_host"):
        twofold.connect(server.uri.replace(server.id, world.id("other")), identity=world.key("app"))
    with connect(world, server, stop_when_refused=True) as relay:
        for use in (lambda: relay.publish("c", "x"), lambda: relay.subscribe("c"), lambda: relay.serve("o", print),
                    lambda: relay.call("o", "m")):
            with raises(twofold.Refused, "forbidden"):
                use()
        server.reload(rights("app"))
        assert relay.publish("c", "x").seq == 1
        subscription, served = relay.subscribe("c"), relay.serve("o", print)
        server.reload(rights("other"))
        with raises(twofold.Refused, "forbidden"):
            subscription.next()
        server.reload(reloading.keys(world, "other"))
        lib.until(lambda: not relay.connected)
        for use in (lambda: relay.publish("c", "x"), relay.routes, served.wait):
            with raises(twofold.Refused, "unauthorized"):
                use()


def test_calls_get_answers_and_rejections_also_from_nested_handlers(world):
    def handler(method, body):
        if method == "count":
            relay.publish("log", body)
            return relay.call("o", "count", body[1:]) + b"+" if body else None
        if method == "refuse":
            raise twofold.Refused(body.decode(), "no\x1b")
        if method == "hold":
            entered.set()
            return str(released.wait())
        return {"large": bytes(2 << 20), "number": 5}[method]

    server, entered, released = memory_relay(world), threading.Event(), threading.Event()
    with connect(world, server) as relay, connect(world, server, key="caller") as caller:
        with relay.serve("o", handler, concurrency=1) as served:
            assert caller.call("o", "count", "...") == b"+++"
            for code, method, body in [("mine", "refuse", "mine"), ("failed", "refuse", ""), ("failed", "missing", ""),
                                       ("failed", "number", ""), ("message_too_large", "large", "")]:
                with raises(twofold.Refused, code) as caught:
                    caller.call("o", method, body)
                assert str(caught[0]).isprintable()
            with raises(ValueError, "already serves"):
                relay.serve("o", handler)
            with raises(twofold.Refused, "name_taken"):
                caller.serve("o", handler)
            with ThreadPoolExecutor() as threads:
                held = threads.submit(caller.call, "o", "hold")
                entered.wait()
                with raises(twofold.Timeout, "timeout"):
                    caller.call("o", "count", timeout=0.05)
                served.close()
                released.set()
                assert held.result() == b"True"
        served.wait()
        with raises(twofold.Refused, "not_found"):
            caller.call("o", "count")
        relay.serve("o", lambda method, body: method)
        assert caller.call("o", "again") == b"again"


def test_call_waits_for_its_server_only_briefly_after_a_relay_restart(world):
    server = memory_relay(world)
    with connect(world, server) as caller:
        with connect(world, server, key="server") as relay:
            for name in "late", "gone":
                with relay.serve(name, lambda method, body: "first"):
                    caller.call(name, "m")
        server.program.kill()
        server.start()
        caller.publish("c", "starts the session")
        late, *gone = (caller.start_call(name, "m") for name in ("late", "gone", "gone"))
        with raises(twofold.Refused, "not_found"):  # its lookup follows the others
            caller.call("never_found", "m")
        with connect(world, server, key="server") as relay, relay.serve("late", lambda method, body: "second"):
            assert late.result() == b"second"
        for promise in gone:
            with raises(twofold.Refused, "not_found"):
                promise.result()


def test_missing_name_is_not_waited_for_after_a_relay_restart(world):
    server = memory_relay(world)
    with connect(world, server) as relay:
        with relay.serve("gone", lambda method, body: "first"):
            relay.call("gone", "m")
        with raises(twofold.Refused, "not_found"):
            relay.call("gone", "m")
        server.program.kill()
        server.start()
        relay.publish("c", "starts the session")
        gone = relay.start_call("gone", "m")
        with raises(twofold.Refused, "not_found"):  # its lookup follows the other
            relay.call("never_found", "m")
        with relay.serve("gone", lambda method, body: "second"), raises(twofold.Refused, "not_found"):
            gone.result()


def test_wait_that_times_out_says_that_its_work_goes_on(world):
    def is_sent(wait):
        with raises(twofold.Timeout, "timeout") as caught:
            wait(timeout=0)
        return caught[0].sent

    async def await_promise(timeout):
        async with connect(world, server, twofold.aio, wait=False) as other:
            try:
                await other.start_call("till", "charge").result(timeout)
            finally:
                await other.close(0)

    server = memory_relay(world)
    with connect(world, server, spool=world.path("out")) as relay, relay.serve("till", lambda method, body: "charged"):
        subscription = relay.subscribe("c", durable="d")
        relay.publish("c", "a")
        message = subscription.next()
        server.program.signal(signal.SIGSTOP)
        relay.publish("c", "b")
        promise = relay.start_call("till", "charge")
        assert is_sent(promise.result) and is_sent(relay.flush)
        assert is_sent(lambda timeout: message.confirm(wait=True, timeout=timeout))
        assert is_sent(lambda timeout: asyncio.run(await_promise(timeout)))
        assert not is_sent(subscription.next)
        server.program.signal(signal.SIGCONT)
        assert promise.result() == b"charged"


def test_threads_share_a_connection_and_a_subscription(world):
    with connect(world, memory_relay(world)) as relay, ThreadPoolExecutor(8) as threads:
        subscription, count = relay.subscribe("c"), MANY // 4
        readers = [threads.submit(bodies, subscription, count) for _ in range(4)]
        writers = [threads.submit(lambda: [relay.publish("c", os.urandom(8)).seq for _ in range(count)])
                   for _ in range(4)]
        assert sorted(seq for writer in writers for seq in writer.result()) == list(range(1, 4 * count + 1))
        assert len({body for reader in readers for body in reader.result()}) == 4 * count
        waiting = threads.submit(list, subscription)
        relay.close()
        assert waiting.result() == []


def test_slow_consumer_buffers_little_and_blocks_nothing(world):
    count, body = 60 if lib.QUICK else 500, bytes(100000)
    with connect(world, memory_relay(world)) as relay:
        tracemalloc.start()
        slow, fast = relay.subscribe("c"), relay.subscribe("c")
        for seq in range(1, count + 1):
            assert relay.publish("c", body).seq == fast.next().seq == seq
        peak = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
        assert peak < 1.5e6, peak
        for seq in range(1, count + 1):
            assert slow.next().seq == relay.publish("copy", "x").seq == seq


def test_dropped_connection_is_closed_once_its_subscriptions_are(world):
    server, threads, descriptors = memory_relay(world), set(threading.enumerate()), os.listdir("/proc/self/fd")
    subscription = connect(world, server).subscribe("c")
    gc.collect()
    connect(world, server).publish("c", "x")
    assert bodies(subscription, 1) == [b"x"]
    del subscription
    lib.until(lambda: set(threading.enumerate()) <= threads)
    assert len(os.listdir("/proc/self/fd")) <= len(descriptors)


def test_program_starts_before_its_relay_and_withdraws_what_timed_out(world):
    async def main():
        with raises(twofold.Timeout, "timeout"):
            await connect(world, server, twofold.aio, timeout=0.05)
        async with connect(world, server, twofold.aio, wait=False) as relay:
            subscription = relay.subscribe("c", start="first")
            cancelled, kept = (asyncio.create_task(relay.publish("c", body)) for body in ("cancelled", "kept"))
            with raises(twofold.Timeout, "timeout") as caught:
                await relay.publish("c", "late", timeout=0.05)
            assert not caught[0].sent and not relay.connected
            cancelled.cancel()
            await asyncio.to_thread(server.start)
            assert (await kept).seq == 1 and (await subscription.next()).body == b"kept"
            server.program.signal(signal.SIGSTOP)
            with raises(twofold.Timeout, "timeout") as caught:
                await relay.publish("c", "unanswered", id="u", timeout=0)
            server.program.signal(signal.SIGCONT)
            assert await relay.publish("c", "unanswered", id="u") == (2, caught[0].sent)

    server = memory_relay(world)
    server.program.kill()
    asyncio.run(main())


def test_concurrent_publishes_keep_their_order_and_wait_for_room(world):
    async def main():
        async with connect(world, server, twofold.aio) as relay:
            count, body = (40, bytes(500000)) if lib.QUICK else (20000, b"x")  # more than the library queues
            acks = await asyncio.gather(*(relay.publish("c", body) for _ in range(count)))
            assert [ack.seq for ack in acks] == list(range(1, count + 1))
            channels = 300 if lib.QUICK else 3000
            acks = await asyncio.gather(*(relay.publish(f"d/{i % channels}", "x") for i in range(2 * channels)))
            assert [ack.seq for ack in acks] == [1] * channels + [2] * channels
            for _ in range(count):
                assert await relay.publish("c", body, wait=False) is None
            assert (await relay.publish("c", body)).seq == 2 * count + 1

    server = memory_relay(world)
    asyncio.run(main())


def test_queued_publishes_return_without_the_relay_keep_their_order_and_are_bounded(world):
    server = memory_relay(world)
    server.program.kill()
    sent = [b"%d" % number for number in range(1000)]
    with connect(world, server, wait=False) as relay:
        assert [relay.publish("c", body, wait=False) for body in sent] == [None] * len(sent)
        with raises(twofold.Timeout, "timeout") as caught:
            for _ in range(1000):
                relay.publish("c", bytes(200000), wait=False, timeout=0.2)
                sent.append(bytes(200000))
        assert not caught[0].sent
        relay.publish("quiet", "x", wait=False)
        server.start()
        assert relay.publish("c", "last").seq == len(sent) + 1
        assert bodies(relay.subscribe("c", start="first"), len(sent)) == sent
        relay.publish("quiet", "y", wait=False)
        relay.close(timeout=None)
    with connect(world, server) as relay:
        assert bodies(relay.subscribe("quiet", start="first"), 2) == [b"x", b"y"]


def test_queued_publish_that_fails_is_raised_by_the_call_the_flush_or_the_close(world):
    server = memory_relay(world)
    relay = connect(world, server)
    with raises(twofold.Invalid, "usage"):
        relay.publish("no name", "x", wait=False)
    with raises(ValueError, "receipt"):
        relay.publish("c", "x", wait=False, receipt=True)
    relay.publish("c", "x", wait=False)
    with raises(twofold.Invalid, "message_too_large"):
        relay.publish("c", bytes(2 << 20), wait=False)
    relay.publish("c", "x", wait=False)
    relay.publish("c", "x", wait=False, priority="hihg")
    with raises(twofold.Invalid, "usage"):
        relay.flush()
    relay.flush()
    change_channel(world, server, "close", "c")
    relay.publish("c", "x", wait=False)
    with raises(twofold.Refused, "channel_closed"):
        relay.close(timeout=None)
    relay.close()
    with raises(twofold.Closed, "closed"):
        relay.publish("c", "x", wait=False)
    server.program.kill()
    relay = connect(world, server, wait=False)
    for body in "abc":
        relay.publish("d", body, wait=False)
    with raises(twofold.Timeout, "timeout") as caught:
        relay.close(timeout=0.1)
    assert caught[0].message.endswith(": 3")


def test_queued_publishes_reach_a_spool_before_the_close_returns(world):
    server, sent = memory_relay(world), [b"%d" % number for number in range(MANY)]
    server.program.kill()
    relay = connect(world, server, spool=world.path("spool"))
    for body in sent:
        relay.publish("c", body, wait=False)
    relay.close(timeout=0)
    server.start()
    with connect(world, server, spool=world.path("spool")) as relay:
        relay.flush()
        assert bodies(relay.subscribe("c", start="first"), MANY) == sent


def test_asyncio_subscribes_confirms_serves_and_survives_cancellation(world):
    async def handler(method, body):
        order.append(int(body))
        await relay.publish("calls", body)
        return body

    async def main():
        await relay
        async with relay.serve("o", handler, concurrency=1):
            numbers = [b"%d" % number for number in range(60 if lib.QUICK else 3000)]
            assert await asyncio.gather(*(relay.call("o", "m", number) for number in numbers)) == numbers
            large = [b"%300000d" % number for number in range(0 if lib.QUICK else 100)]  # more than the relay queues
            assert order == sorted(order)
            relay.serve("echo", lambda method, body: body)
            assert await asyncio.gather(*(relay.call("echo", "m", body) for body in large)) == large
        received = []
        async with relay.subscribe("calls", start="first", durable="d") as subscription:
            while len(received) < len(numbers):
                task = asyncio.create_task(subscription.next())
                await asyncio.sleep(0)
                task.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    received.append((m := await task).body)
                    await m.confirm()
        assert received == numbers
        await relay.publish("calls", "next")
        async for m in relay.subscribe("calls", start="first", durable="d"):
            assert m.body == b"next"
            await m.confirm(wait=True)
            await relay.close()

    order = []
    relay = connect(world, memory_relay(world), twofold.aio)
    asyncio.run(main())


def test_both_interfaces_have_the_same_methods(_world):
    def surface(owner):
        return {name: list(inspect.signature(value).parameters.values()) if callable(value) else None
                for name, value in inspect.getmembers(owner) if not name.startswith("_")}

    for name in ("Connection", "Subscription", "Server", "Message"):
        blocking, asynchronous = surface(getattr(twofold, name)), surface(getattr(twofold.aio, name))
        assert blocking.keys() == asynchronous.keys()
        for method, parameters in blocking.items():
            assert [(p.name, p.default) for p in parameters or ()] == \
                [(p.name, p.default) for p in asynchronous[method] or ()], method


@lib.long
def test_busy_program_keeps_its_session(world):
    server = mesh.Node(world, "relay", "--accept", "any", config="[limits]\nsession_timeout = 2s\nkeepalive = 200ms\n")
    with connect(world, server, keepalive=0.2) as relay:
        relay.publish("c", "before")
        end = time.monotonic() + 5
        while time.monotonic() < end:
            assert relay.connected
        relay.publish("c", "after")
        assert len(server.program.err.text().split("event=session_start")) == 2, server.program.err.text()


lib.main(globals())
