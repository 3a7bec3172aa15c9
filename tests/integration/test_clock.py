"""O2: retention, de-duplication and spools under a wall clock that jumps, and over days of virtual time."""
import json
import signal
import subprocess

import lib
import machine
from machine import DAY, HOUR, channel, info, is_duplicate, stop, until

CONFIG = """[store]
segment_size = 256KiB
[channel "c"]
max_age = 1h
dedup_age = 1d
"""


def start(world, config=CONFIG, **more):
    return world.relay("-c", world.write("clock.conf", config), **more)


def check_step(world, days, restart):
    clock = machine.control(world)
    relay = start(world)
    for name, step in (("before", days * DAY), ("during", 0)):
        assert not is_duplicate(world, relay, name)
        if restart:
            stop(relay)
        clock.stepped_s = step
        relay = start(world) if restart else relay
        clock.passed_s += 120  # retention is due
        assert is_duplicate(world, relay, "before")
        assert info(world, relay)["first"] == 1
        relay.err.wait_for("event=clock_stepped")
    clock.passed_s += HOUR // 2
    assert [is_duplicate(world, relay, name) for name in ("after", "after", "during")] == [False, True, True]
    clock.passed_s += HOUR * 3 // 4
    until(lambda: info(world, relay)["first"] == 3)
    clock.passed_s += HOUR // 2
    until(lambda: info(world, relay)["first"] == 4)
    assert is_duplicate(world, relay, "before")
    clock.passed_s += DAY + 2 * HOUR
    until(lambda: info(world, relay)["keys"] == 0)
    assert [is_duplicate(world, relay, "after") for _ in range(2)] == [False, True]


def test_o2_step_forward_while_running(world):
    check_step(world, 365, restart=False)


def test_o2_step_forward_between_starts(world):
    check_step(world, 365, restart=True)


def test_o2_step_back_between_starts(world):
    check_step(world, -3650, restart=True)


def test_o1_retention_gives_keys_a_default_age(world):
    clock = machine.control(world)
    relay = start(world, '[channel "c"]\nmax_count = 1\n[channel "long"]\nmax_age = 30d\n'
                         '[channel "kept"]\nmax_count = 1\ndedup_age = forever\n')
    for name, days in {"c": 7, "long": 30, "kept": 0, "plain": 0}.items():
        assert not is_duplicate(world, relay, "a", name)
        assert info(world, relay, name).get("dedup_age_ms", 0) == days * DAY * 1000
    clock.passed_s += 8 * DAY
    until(lambda: info(world, relay)["keys"] == 0)
    assert all(is_duplicate(world, relay, "a", name) for name in ("long", "kept", "plain"))
    assert not is_duplicate(world, relay, "b", "kept")
    channel(world, relay, "forget-keys", "kept", "--older-than", "1d").succeeds()
    assert [is_duplicate(world, relay, name, "kept") for name in "aab"] == [False, True, True]


def spooling_publisher(world, relay):
    pub = world.pub(relay.uri, "c", "--spool", "spool", "--json", stdin=subprocess.PIPE)
    pub.process.stdin.write(b"first\n")
    pub.process.stdin.flush()
    pub.out.wait_lines(1)
    return pub


def lose_link_and_return_after_days(world, others_send):
    """A publisher spools 500 lines into a session that has silently died. Returns what the relay stores in the end."""
    clock = machine.control(world)
    relay = start(world)
    pub = spooling_publisher(world, relay)
    relay.signal(signal.SIGSTOP)
    pub.process.stdin.write(b"".join(b"line-%d\n" % number for number in range(500)))
    pub.process.stdin.flush()
    until(lambda: subprocess.run(["grep", "-rq", "line-499", world.path("spool")]).returncode == 0)
    pub.kill()
    relay.kill()
    relay = start(world)
    if others_send:
        world.pub(relay.uri, "c", "other", key="sub").succeeds()
    clock.passed_s += 3 * DAY
    until(lambda: "keys_since" in info(world, relay))
    world.pub(relay.uri, "c", "--spool", "spool").ends(lib.NEGATIVE if others_send else lib.OK)
    return world.twofold("cat", "-i", world.key("sub"), relay.uri, "c").ends(lib.OK)[0].decode().split()


def test_spool_offline_beyond_dedup_age_delivers_everything(world):
    assert lose_link_and_return_after_days(world, others_send=False) == [f"line-{number}" for number in range(500)]


def test_spool_sets_aside_only_what_was_in_flight(world):
    assert lose_link_and_return_after_days(world, others_send=True) == [f"line-{number}" for number in range(32, 500)]
    with open(world.path("spool/refused.jsonl"), encoding="utf-8") as file:
        assert [json.loads(line)["body"] for line in file] == [f"line-{number}" for number in range(32)]


def test_spool_sets_nothing_aside_that_it_read_during_an_outage(world):
    clock = machine.control(world)
    relay = start(world)
    pub = spooling_publisher(world, relay)
    relay.kill()
    pub.err.wait_for("waiting: cannot reach")
    pub.process.stdin.write(b"read-offline\n")
    pub.process.stdin.flush()
    until(lambda: subprocess.run(["grep", "-rq", "read-offline", world.path("spool")]).returncode == 0)
    pub.kill()
    relay = start(world)
    world.pub(relay.uri, "c", "other", key="sub").succeeds()
    clock.passed_s += 3 * DAY
    until(lambda: "keys_since" in info(world, relay))
    assert json.loads(world.pub(relay.uri, "c", "--spool", "spool", "--json").succeeds())["seq"] == 3


lib.main(globals())
