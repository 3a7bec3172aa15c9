"""A durable name has one subscriber among all relays of a database (C12)."""
import signal

import lib
import machine
import releases
from postgres import any_of, relays, with_servers

TARGETS = ("one/a", "one/a"), ("all/*", "all/a")  # what a worker subscribes to, and a channel of that


def jobs(first, end):
    return [b"%d" % number for number in range(first, end)]


def publish(world, relay, channel, first, end):
    world.pub(relay.uri, channel, stdin=b"\n".join(jobs(first, end)) + b"\n").succeeds()


def worker(world, uri, target, *options):
    return world.sub(uri, target, "--durable", "w", "--from", "first", *options)


def done(sub):
    return [line.split()[-1] for line in bytes(sub.out.data).splitlines()]


def wait_confirmed(world, relay, channel, count):
    lib.until(lambda: machine.info(world, relay, channel)["cursors"],
              lambda cursors: [cursor["next"] for cursor in cursors] == [count + 1])


def check_taken_over(sub):
    assert "ended: taken_over" in sub.ends(lib.REFUSED)[1]


@with_servers
def test_successor_ends_an_idle_subscriber_at_another_relay(world, start):
    a, b = relays(world, start().url, 2)
    for target, channel in TARGETS:
        publish(world, a, channel, 0, 1)
        first = worker(world, a.uri, target)
        wait_confirmed(world, a, channel, 1)
        second = worker(world, b.uri, target)
        check_taken_over(first)
        third = worker(world, a.uri, target)
        check_taken_over(second)
        publish(world, b, channel, 1, 51)
        third.out.wait_lines(50)
        assert (done(first), done(second), done(third)) == (jobs(0, 1), [], jobs(1, 51))


@with_servers
def test_successor_ends_a_busy_subscriber_at_another_relay(world, start):
    a, b = relays(world, start().url, 2)
    for target, channel in TARGETS:
        gate, log = world.path(channel[:3] + ".gate"), world.write(channel[:3] + ".log", "")
        publish(world, a, channel, 0, 50)
        job = f"cat >> {log}; echo >> {log}; until [ -e {gate} ]; do sleep 0.01; done"
        first = worker(world, a.uri, target, "--exec", job)
        lib.until(lambda: open(log, "rb").read().split() == jobs(0, 1))
        second = worker(world, b.uri, target)
        second.out.wait_lines(50)
        publish(world, a, channel, 50, 100)
        second.out.wait_lines(100)
        wait_confirmed(world, a, channel, 100)
        world.write(gate, "")
        check_taken_over(first)
        assert open(log, "rb").read().split() == jobs(0, 1) and done(second) == jobs(0, 100)


@with_servers
def test_replaced_subscriber_does_not_take_the_name_back_by_reconnecting(world, start):
    url = start().url
    for target, channel in TARGETS:
        a, b = (world.relay("--store", url, data=name + channel[:3]) for name in "ab")
        publish(world, a, channel, 0, 1)
        first = worker(world, any_of(a, b), target)
        wait_confirmed(world, a, channel, 1)
        first.signal(signal.SIGSTOP)
        a.kill()
        second = worker(world, b.uri, target)
        latest = target.replace("*", "new")
        publish(world, b, latest, 1, 2)
        second.out.wait_lines(1)
        first.signal(signal.SIGCONT)
        check_taken_over(first)
        publish(world, b, latest, 2, 3)
        second.out.wait_lines(2)
        assert (done(first), done(second)) == (jobs(0, 1), jobs(1, 3))


def check_move(world, old, new, target, channel):
    publish(world, new, channel, 0, 1)
    worker(world, new.uri, target, "-n", "1").ends(lib.OK)
    sub = worker(world, any_of(old, new), target)
    publish(world, new, channel, 1, 2)
    sub.out.wait_lines(1)
    old.signal(signal.SIGSTOP)
    publish(world, new, channel, 2, 3)
    sub.out.wait_lines(2)
    old.signal(signal.SIGCONT)
    publish(world, old, channel, 3, 4)
    wait_confirmed(world, new, channel, 4)
    assert sub.is_running() and done(sub) == jobs(1, 4)
    successor = worker(world, new.uri, target)
    check_taken_over(sub)
    successor.kill()


@with_servers
def test_subscriber_that_moves_to_another_relay_continues(world, start):
    a, b = relays(world, start().url, 2)
    for target, channel in TARGETS:
        check_move(world, a, b, target, channel)


@lib.long
@with_servers
def test_subscriber_that_moves_from_the_last_release_continues(world, start):
    url = start().url
    new, = relays(world, url, 1)
    old = lib.Relay([releases.binary(world), "relay", "--listen", "127.0.0.1:0", "--print-uri", "--store", url,
                     "--data", world.path("old"), "--allow", world.id("pub"), "--allow", world.id("sub")], world.env)
    world.programs.append(old)
    for target, channel in TARGETS:
        check_move(world, old, new, target, channel)


@with_servers
def test_record_of_the_subscriber_is_not_counted_and_goes_with_its_cursor(world, start):
    server = start()
    relay = world.relay("--store", server.url, "-c", world.write("limit.conf", "[limits]\ncursors = 2\n"))
    publish(world, relay, "c", 0, 1)
    for name in "ab":
        world.sub(relay.uri, "c", "--durable", name, "--from", "first", "-n", "1").succeeds()
    assert len(machine.info(world, relay)["cursors"]) == 2
    for name in "ab":
        world.sub(relay.uri, "c", "--durable", name, "--forget").succeeds()
    server.wait_sql("SELECT count(*) FROM twofold.cursor WHERE next > 0", 0)


releases.allow_build_time(globals())
lib.main(globals())
