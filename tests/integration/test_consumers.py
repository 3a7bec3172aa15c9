"""Consumers in the shell and in Python lose no unfinished work."""
import asyncio
import json
import signal
import subprocess
import time

import lib
import manual
import python_package

twofold = python_package.load()


def with_jobs(world, count):
    relay = world.relay()
    world.pub(relay.uri, "jobs", stdin="".join(f"job {n}\n" for n in range(1, count + 1)).encode()).succeeds()
    return relay


def worker(world, relay, command, *options, channel="jobs"):
    return world.sub(relay.uri, channel, "--durable", "w", "--from", "first", "--exec", command, *options)


def next_seq(world, relay):
    return json.loads(world.sub(relay.uri, "jobs", "--durable", "w", "-n", "1", "--json").succeeds())["seq"]


def test_failed_command_keeps_its_message(world):
    relay = with_jobs(world, 200)
    out, err = worker(world, relay, 'test "$2" != 3 || exit 7; cat').ends(lib.NEGATIVE)
    assert out == b"job 1job 2" and "jobs: seq 3: the command exited with 7" in err
    assert "signal 9" in worker(world, relay, "kill -9 $$").ends(lib.NEGATIVE)[1]
    stored = json.loads(world.sub(relay.uri, "jobs", "--from", "3", "-n", "1", "--json").succeeds())
    assert worker(world, relay, 'echo "$@"', "-n", "1", channel="j*").succeeds().decode() == f"jobs 3 {stored['id']}\n"
    assert next_seq(world, relay) == 4


def test_body_stays_text_and_may_be_left_unread(world):
    relay = world.relay()
    world.pub(relay.uri, "jobs", "$(echo no); `false`").succeeds()
    world.pub(relay.uri, "jobs", "-f", world.write("large", bytes(500000)), "--whole").succeeds()
    assert worker(world, relay, 'test "$2" = 2 || cat', "-n", "2").succeeds() == b"$(echo no); `false`"
    for options in (["true", "--json"], [" "]):
        assert "--exec" in worker(world, relay, *options).ends(lib.USAGE)[1]


def test_interrupted_command_keeps_its_message(world):
    relay = with_jobs(world, 3)
    for number in (signal.SIGINT, signal.SIGTERM):
        program = worker(world, relay, 'test "$2" = 1 || { echo started; exec sleep 1000; }')
        program.out.wait_for("started")
        program.signal(number)
        assert "seq 2: stopped the command" in program.ends(lib.INTERRUPTED)[1]
    assert next_seq(world, relay) == 2


def test_command_outlasts_a_restart_of_the_relay(world):
    relay = with_jobs(world, 3)
    program = worker(world, relay, 'echo "$2"; until test -e go; do sleep 0.05; done', "-n", "3")
    program.out.wait_for("1")
    relay.kill()
    world.relay(listen=relay.address)
    world.write("go", "")
    assert program.ends(lib.OK)[0] == b"1\n2\n3\n"


def test_concurrent_tasks_leave_unfinished_messages(world):
    relay = with_jobs(world, 10)

    async def main():
        async with twofold.aio.connect(relay.uri, identity=world.key("sub")) as connection:
            jobs = await connection.subscribe("jobs", durable="w", start="first")
            messages = [await jobs.next() for _ in range(10)]
            await asyncio.gather(*(m.done(wait=True) for m in reversed(messages) if m.seq not in (2, 3)))

    asyncio.run(main())
    assert next_seq(world, relay) == 2


def test_done_passes_skipped_messages_and_combines_with_confirm(world):
    relay = with_jobs(world, 2)
    with twofold.connect(relay.uri, identity=world.key("sub")) as connection:
        connection.publish("jobs", "own")
        world.pub(relay.uri, "jobs", "--count", "3").succeeds()
        jobs = connection.subscribe("jobs", durable="w", start="first", echo=False)
        messages = {m.seq: m for m in (jobs.next() for _ in range(5))}
        messages[4].done()
        messages[6].done()
        messages[2].confirm(wait=True)
    assert next_seq(world, relay) == 5


def test_messages_can_be_finished_after_their_subscription_is_closed(world):
    relay = with_jobs(world, 10)

    async def main():
        async with twofold.aio.connect(relay.uri, identity=world.key("sub")) as connection:
            async with connection.subscribe("jobs", durable="w", start="first") as jobs:
                messages = [await jobs.next() for _ in range(4)]
            await messages[1].confirm(wait=True)
            await messages[3].done(wait=True)
            await messages[2].done(wait=True)
            assert next_seq(world, relay) == 5

    asyncio.run(main())


def test_closed_subscription_does_not_disturb_its_successor(world):
    relay = with_jobs(world, 1)
    with twofold.connect(relay.uri, identity=world.key("sub")) as old, \
            twofold.connect(relay.uri, identity=world.key("sub")) as new:
        with old.subscribe("job*", durable="w", start="first") as jobs:
            unfinished = jobs.next()
        successor = new.subscribe("job*", durable="w")
        assert successor.next().uid == unfinished.uid
        for number in range(20):
            old.publish(f"job{number // 2}", str(number))
            assert successor.next().text == str(number)


def start_pool(world, relay):
    """The manual's pool. Each job reports its start, and ends when it has read a byte; an x makes it fail."""
    source = manual.read("deploy/examples/pool.py")
    source = source.replace('"local"', f"{relay.uri!r}, identity={world.key('sub')!r}")
    source = source.replace("print(m.text)", "os.write(1, b'%d\\n' % m.seq); assert os.read(0, 1) != b'x'")
    source = source.replace("lambda *_: jobs.close()", "lambda *_: (jobs.close(), os.write(2, b'closed'))")
    return python_package.start(world, "-c", "import os\n" + source, stdin=subprocess.PIPE)


def feed(pool, data):
    pool.process.stdin.write(data)
    pool.process.stdin.flush()


def test_pool_of_the_manual_repeats_nothing_after_a_stop(world):
    relay = with_jobs(world, 200)
    pool = start_pool(world, relay)
    pool.out.wait_lines(4)
    pool.signal(signal.SIGTERM)
    pool.err.wait_for("closed")
    feed(pool, bytes(200))
    finished = sorted(map(int, pool.ends(lib.OK)[0].split()))
    assert finished == list(range(1, next_seq(world, relay))) and len(finished) <= 5, finished


def test_pool_of_the_manual_keeps_its_jobs_after_a_kill_or_an_error(world):
    relay = with_jobs(world, 1)
    pool = start_pool(world, relay)
    pool.out.wait_lines(1)
    pool.kill()
    pool = start_pool(world, relay)
    feed(pool, b"x")
    assert "AssertionError" in pool.ends(1)[1] and next_seq(world, relay) == 1


def test_uid_tells_equal_client_ids_apart(world):
    relay = world.relay()
    for key in ("pub", "sub"):
        world.pub(relay.uri, "trips", "started", "--id", "trip-1", key=key).succeeds()
    printed = world.sub(relay.uri, "trips", "--from", "first", "-n", "2", "--json").succeeds().splitlines()
    with twofold.connect(relay.uri, identity=world.key("sub")) as connection:
        trips = connection.subscribe("trips", start="first")
        first, second = trips.next(), trips.next()
    assert first.id == first.client_id == second.client_id == "trip-1" and first.uid != second.uid
    assert [first.uid, second.uid] == [json.loads(line)["id"] for line in printed]


def test_buffered_messages_let_other_tasks_run(world):
    relay = with_jobs(world, 300)

    async def main():
        async with twofold.aio.connect(relay.uri, identity=world.key("sub")) as connection:
            jobs = await connection.subscribe("jobs", start="first")
            await connection.publish("jobs", "last")
            other = None
            async for m in jobs:
                other = other or asyncio.create_task(asyncio.sleep(0))
                if other.done() or m.text == "last":
                    return m.seq
                time.sleep(0.02)  # the work that blocks the loop

    assert asyncio.run(main()) < 10


lib.main(globals())
