"""The rows of tests/bench/interfaces that have targets."""
from functools import partial
from typing import NamedTuple

import interfaces_commands as commands
import interfaces_gateways as gateways
import interfaces_loads as loads
from interfaces_site import Run

RIVAL, BESIDE = "rival", "the other build"
UNHARMED = 0.9  # of the other build's rate; paired runs of one build differ by as much
HIGH = '[channel "bench"]\npriority = high\n'


class Goal(NamedTuple):
    """A bound on the ratio of a figure to its base: the same figure of RIVAL or BESIDE, or a number."""
    figure: str
    base: str | int
    least: float = 0
    most: float = float("inf")


class Target(NamedTuple):
    name: str
    run: Run
    goals: list[Goal]
    rival: Run | None = None
    sync_ms: int = 0


def cat(name: str, read: partial) -> Target:
    goals = [Goal("seconds", RIVAL, most=1.2), Goal("bytes", RIVAL, most=1.2)]
    return Target(f"cat / sub, far: {name}", partial(read, command="cat"), goals, partial(read, command="sub"))


def waiting(name: str, run: Run, in_flight: int) -> list[Target]:
    goals = [Goal("per_sync", in_flight, least=0.9), Goal("rate", BESIDE, least=1.5)]
    return [Target(f"waiting senders: {name}", run, goals, sync_ms=sync_ms) for sync_ms in (2, 40)]


def control(name: str, sync_ms: int, **shape: int | str) -> Target:
    goal = Goal("delay", BESIDE, most=1 / UNHARMED) if "rate" in shape else Goal("rate", BESIDE, least=UNHARMED)
    return Target(f"control: {name}", partial(loads.native, **shape), [goal], sync_ms=sync_ms)


def overload(name: str, run: Run) -> Target:
    return Target(f"control: overloaded CPU, {name}", partial(loads.overloaded, run=run),
                  [Goal("rate", BESIDE, least=UNHARMED)], sync_ms=10)


def against_redis(connections: int, window: int, count: int, sync_ms: int, least: float) -> Target:
    shape = {"count": count, "window": window, "connections": connections}
    return Target(f"twofold / Redis: {connections} x window {window}", partial(loads.native, **shape),
                  [Goal("rate", RIVAL, least=least)], partial(loads.hiredis, **shape), sync_ms)


TARGETS = [
    cat("200 channels of 5", partial(commands.read_far, count=1000, size=100, channels=200)),
    cat("20,000 of 100 B", partial(commands.read_far, count=20_000, size=100)),
    cat("200 of 10 kB", partial(commands.read_far, count=200, size=10_000)),
    cat("11 channels among 8,000", partial(commands.read_far, count=55, size=100, channels=11, others=8000)),
    cat("one message from a date", partial(commands.seek_far, count=10_000)),

    *waiting("MQTT, window 20", partial(gateways.mqtt, count=100_000, window=20), 20),
    *waiting("WebSocket, window 32", partial(gateways.websocket, count=100_000, size=100, window=32), 32),
    *waiting("32 goroutines", partial(loads.publish, language="go", count=100_000, size=100, window=32), 32),
    *waiting("16 x window 1", partial(loads.native, count=100_000, window=1, connections=16), 16),
    control("window 1000", 0, count=1_000_000, window=1000),
    control("lone sender", 0, count=10_000, window=1),
    control("lone sender", 10, count=10_000, window=1),
    control("300 a second", 10, count=400, window=100, rate=300),
    control("300 a second, priority high", 10, count=400, window=100, rate=300, config=HIGH),
    control("overloaded relay, 16 x window 1000", 10, count=160_000, window=1000, connections=16),
    overload("MQTT, window 20", partial(gateways.mqtt, count=100_000, window=20)),
    overload("16 x window 1", partial(loads.native, count=100_000, window=1, connections=16)),

    Target("C: queued publish", partial(loads.queued, count=50_000, size=100), [Goal("cpu", BESIDE, most=0.25)]),
    Target("C: done on 8,000 channels", partial(loads.consume, language="c", count=40_000, channels=8000),
           [Goal("cpu", BESIDE, most=0.25)]),
    *(Target("PostgreSQL: lone commit / INSERT", partial(loads.on_postgres, count=1500, size=100),
             [Goal("server", RIVAL, most=2.5)], partial(loads.insert, count=6000, size=100), sync_ms)
      for sync_ms in (0, 2)),
    *(Target(f"spooling job: {language}", partial(commands.spooling_job, language=language, count=5),
             [Goal("syncs", 5, most=1)]) for language in ("pub", "python")),

    against_redis(16, 1, 100_000, sync_ms=10, least=1.5),
    against_redis(64, 8, 100_000, sync_ms=10, least=1),
    against_redis(1, 1, 10_000, sync_ms=0, least=1),
    against_redis(64, 8, 300_000, sync_ms=0, least=0.6),
    Target("one pub", partial(commands.one_pub, count=30), [Goal("client", BESIDE, most=2 / 3)]),
]
