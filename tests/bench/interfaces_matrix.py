"""The rows of `tests/bench/interfaces --matrix`: each interface beside a peer."""
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import interfaces_commands as commands
import interfaces_forwarding as forwarding
import interfaces_gateways as gateways
import interfaces_loads as loads
import interfaces_nodes as nodes
from interfaces_site import Figures, Run

SMALL, MEDIUM, LARGE = 100, 10_000, 1_000_000
SIZES = {SMALL: "100 B", MEDIUM: "10 kB", LARGE: "1 MB"}
BULK = {SMALL: 200_000, MEDIUM: 5000, LARGE: 100}  # messages of a pipelined load, by size
SINGLY = {SMALL: 2000, MEDIUM: 2000, LARGE: 100}
SQLITE = """import sqlite3, sys
database = sqlite3.connect("queue.db", isolation_level=None)
database.executescript("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; CREATE TABLE queue (body)")
for _ in range(int(sys.argv[1])):
    database.execute("INSERT INTO queue VALUES (?)", (bytes(100),))"""


class Row(NamedTuple):
    name: str
    run: Run
    peer: str = ""
    rival: Run | None = None
    syncs: bool = True  # whether a slow sync matters


def same(name: str, runner: Callable[..., Figures], ours: str, peer: str, syncs: bool = True, **shape: object) -> Row:
    """A row whose runner takes the system to measure as its second argument."""
    return Row(name, lambda site: runner(site, ours, **shape), peer, lambda site: runner(site, peer, **shape), syncs)


def hiredis(count: int, size: int, window: int) -> tuple[str, Run]:
    return "hiredis", partial(loads.hiredis, count=count, size=size, window=window)


COMMANDS = [
    *(Row(f"pub: {SIZES[size]}", partial(commands.pub, count=count, size=size), *hiredis(count, size, min(count, 1000)))
      for size, count in BULK.items()),
    *(Row("pub " + " ".join(options), partial(commands.pub, count=BULK[SMALL], size=SMALL, options=options))
      for options in (("--spool", "DIR"), ("--spool", "DIR", "--id-from", "sha256"))),
    *(Row(f"sub --durable: {SIZES[size]}", partial(commands.sub, count=count, size=size, options=("--durable", "d")),
          "hiredis", partial(loads.hiredis_replay, count=count, size=size)) for size, count in BULK.items()),
    Row("sub: 8,000 channels", partial(commands.sub, count=40_000, size=SMALL, channels=8000), syncs=False),
    Row("sub: 20 live readers", partial(commands.live_readers, count=1000, readers=20, rate=500)),
    Row("one pub", partial(commands.one_pub, count=30), "mosquitto_pub", partial(commands.one_mosquitto_pub, count=30)),
    Row("sub --results", partial(commands.agent, count=200)),
    *(Row(f"{command}: files of {name}", partial(commands.transfer, command=command, count=count, size=size))
      for command in ("send", "receive") for name, count, size in (("10 kB", 200, MEDIUM), ("20 MB", 3, 20 * LARGE))),
    Row("cat --results: files", partial(commands.file_outcomes, files=100, vehicles=20), syncs=False),
    Row("store copy: 1 kB", partial(commands.store_copy, count=100_000, size=1000),
        "COPY", partial(commands.psql_copy, count=100_000, size=1000), syncs=False),
]

LIBRARIES = [
    *(Row(f"C, one at a time: {SIZES[size]}", partial(loads.publish, language="c", count=count, size=size),
          *hiredis(count, size, 1)) for size, count in SINGLY.items()),
    Row("C, queued", partial(loads.queued, count=100_000, size=SMALL), *hiredis(100_000, SMALL, 1000)),
    same("C, durable", loads.consume, "c", "redis-py", count=100_000),
    Row("C, waiting for each confirmation", partial(loads.confirm_each, count=2000),
        "redis-py", partial(loads.redis_confirm_each, count=2000)),
    *(Row(f"{name}, spool", partial(loads.publish, language=name.lower(), count=2000, size=SMALL, spool="spool"),
          "SQLite", partial(commands.python_job, code=SQLITE, count=2000, is_one_process=True))
      for name in ("C", "Python")),
    same("Python, one at a time", loads.publish, "python", "redis-py", count=2000, size=SMALL),
    same("Python, replay", loads.consume, "python", "redis-py", syncs=False, count=100_000, is_durable=False),
    same("Python, durable", loads.consume, "python", "redis-py", count=100_000),
    same("aio, one at a time", loads.publish, "aio", "redis-py", count=2000, size=SMALL),
    *(same(f"aio, pipelined: {SIZES[size]}", loads.publish, "aio", "redis-py", count=count, size=size, window=500)
      for size, count in ((SMALL, 50_000), (MEDIUM, 5000))),
    Row("import twofold", partial(commands.python_job, code="import twofold", count=10),
        "redis-py", partial(commands.python_job, code="import redis", count=10), syncs=False),
    *(same(f"Node, one at a time: {SIZES[size]}", loads.publish, "node", "nats.js", count=SINGLY[size], size=size)
      for size in (SMALL, LARGE)),
    same("Node, pipelined", loads.publish, "node", "nats.js", count=100_000, size=SMALL, window=1000),
    same("Node, durable", loads.consume, "node", "nats.js", count=100_000),
    *(same(f"Node calls: {name}", loads.calls, "node", "nats.js", syncs=False, count=count, size=size, window=window)
      for name, count, size, window in (("one at a time", 3000, SMALL, 1), ("100 at once", 30_000, SMALL, 100),
                                        ("500 kB", 100, 500_000, 1))),
    *(Row(f"{name}, pipelined", partial(loads.publish, language=name.lower(), count=100_000, size=SMALL, window=1000))
      for name in ("Go", "Rust")),
    *(Row(f"{name}, durable", partial(loads.consume, language=name.lower(), count=100_000)) for name in ("Go", "Rust")),
]

SERVERS = [
    *(same(f"MQTT, QoS {qos}: {readers} x {SIZES[size]}", gateways.mqtt_readers, "twofold", "Mosquitto",
           count=count, qos=qos, readers=readers, size=size)
      for qos, readers, size, count in ((0, 1, SMALL, 20_000), (1, 1, SMALL, 20_000), (2, 1, SMALL, 10_000),
                                        (0, 50, SMALL, 2000), (1, 50, SMALL, 2000), (2, 50, SMALL, 1000),
                                        (1, 1, MEDIUM, 5000), (1, 1, LARGE, 100))),
    same("MQTT, setting retained messages", gateways.mqtt_retain, "twofold", "Mosquitto", count=20_000, window=100),
    *(Row(f"WebSocket, publish: {SIZES[size]}", partial(gateways.websocket, count=count, size=size, window=32))
      for size, count in ((SMALL, 20_000), (MEDIUM, 5000))),
    *(Row(f"WebSocket, replay: {SIZES[size]}", partial(gateways.websocket_replay, count=count, size=size), syncs=False)
      for size, count in ((SMALL, 50_000), (MEDIUM, 5000))),
    *(Row(f"PostgreSQL, window {window}: {SIZES[size]}",
          partial(loads.on_postgres, count=count, size=size, window=window),
          "INSERT", partial(loads.insert, count=count, size=size))
      for size, count, window in ((MEDIUM, 5000, 100), (LARGE, 100, 1))),
]

NETWORKS = [
    *(same(f"forward: {name}", forwarding.tcp, "twofold", "ssh -L", syncs=False, **shape)
      for name, shape in {"100 kB": {"count": 500, "size": 100_000},
                          "100 B": {"count": 5000, "size": SMALL},
                          "a connection": {"count": 500, "size": SMALL, "reconnects": True},
                          "far, 20 MB": {"count": 1, "size": 20_000_000, "is_far": True},
                          "far, a connection": {"count": 10, "size": SMALL, "reconnects": True, "is_far": True},
                          }.items()),
    same("forward: UDP echo", forwarding.udp, "twofold", "socat", syncs=False, count=5000),
    *(Row(f"bridge, far: {direction} of {name}", partial(nodes.bridge_far, direction=direction, **shape))
      for direction, name, shape in (("push", "2 MB", {"count": 20_000, "channels": 1}),
                                     ("pull", "2 MB", {"count": 20_000, "channels": 1}),
                                     ("push", "1,000 channels", {"count": 5000, "channels": 1000}))),
    *(Row(f"group of five: {SIZES[size]}", partial(nodes.group, count=count, size=size))
      for size, count in ((SMALL, 50_000), (MEDIUM, 2000), (LARGE, 20))),
]

MATRIX = COMMANDS + LIBRARIES + SERVERS + NETWORKS
