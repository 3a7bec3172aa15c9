"""Runners of tests/bench/interfaces that use load generators and libraries."""
import json
import os
import sys
from typing import Any

import bench
from fleet_jetstream import JetStream
from interfaces_site import Figures, Run, Site, expect, language_packages, tool
from nats_driver import prepare_nats

COMPILER_FLAGS = {"c": (), "go": (), "node": (), "rust": ("-O",), "python": (), "aio": ()}
PEERS = {"redis-py": Site.redis, "nats.js": lambda site: site.start(JetStream())}  # clients, and their servers
REDIS_DRIVER = os.path.join(bench.ROOT, "tests", "bench", "peers", "redis_driver.py")
BUSY_FOR_EACH_CORE = 2


def generate(site: Site, figures: Figures, *command: object) -> None:
    """Runs a load generator, which checks its own acks. Its rate leaves out the time for connecting."""
    printed = bench.figures(site.run(*command).decode())
    figures["rate"] = printed["acked_per_s"]
    figures["delay"] = printed.get("ack_p50_us", float("nan"))


def heads(site: Site, relay: bench.Relay) -> list[int]:
    """The last sequence number of each channel."""
    return [json.loads(line)["head"] for line in site.twofold("channel", "ls", relay.uri, "--json").splitlines()]


def native(site: Site, count: int, window: int, connections: int = 1, rate: int = 0, config: str = "") -> Figures:
    count, relay = site.count(count, window * connections), site.relay(config=config)
    site.twofold("channel", "create", relay.uri, "bench")
    with site.measure(count, [relay]) as figures:
        generate(site, figures, tool("tf-load"), "pub", relay.uri, "bench", "-n", count, "-w", window,
                 "-c", connections, "--one-thread", *(("-r", rate) if rate else ()))
    return figures


def overloaded(site: Site, run: Run) -> Figures:
    """Runs a load beside busy loops. They also end by themselves, in case this script is killed."""
    for _ in range(BUSY_FOR_EACH_CORE * len(os.sched_getaffinity(0))):
        site.spawn(sys.executable, "-c", f"import signal\nsignal.alarm({bench.HANG})\nwhile True: pass")
    return run(site)


def hiredis(site: Site, count: int, window: int, connections: int = 1, size: int = 128) -> Figures:
    count, server = site.count(count, window * connections), site.redis()
    with site.measure(count, [server]) as figures:
        generate(site, figures, tool("peer-redis"), "pub", "-p", server.port, "-n", count, "-w", window,
                 "-c", connections, "-s", size)
    return figures


def hiredis_replay(site: Site, count: int, size: int) -> Figures:
    count, server = site.scaled(count), site.redis()
    with site.fast_disk():
        site.run(tool("peer-redis"), "pub", "-p", server.port, "-n", count, "-w", 100, "-s", size)
    with site.measure(count, [server]) as figures:
        site.run(tool("peer-redis"), "sub", "-p", server.port, "-n", count)
    return figures


def on_postgres(site: Site, count: int, size: int, window: int = 1) -> Figures:
    """The server's figure is PostgreSQL's CPU."""
    count, database = site.count(count, window), site.postgres()
    load = (tool("tf-load"), "pub", site.relay("--store", database.url).uri, "bench", "-w", window, "-s", size, "-n")
    site.run(*load, 10)
    with site.measure(count, [database], clock=bench.tree_seconds) as figures:
        generate(site, figures, *load, count)
    expect("messages", database.sql("SELECT count(*) FROM twofold.message"), str(count + 10))
    return figures


def insert(site: Site, count: int, size: int) -> Figures:
    count, database = site.count(count, 1), site.postgres()
    database.sql("CREATE TABLE bench (seq bigserial PRIMARY KEY, body bytea)")
    with site.measure(count, [database], clock=bench.tree_seconds) as figures:
        generate(site, figures, tool("peer-insert"), database.url, count, size)
    return figures


# Libraries

def fill(site: Site, relay: bench.Relay, count: int, size: int, channels: int) -> None:
    """Spreads messages of zeros over the channels bench/0, bench/1 and so on, with C's queued publish."""
    site.run(tool("bench_blocking"), relay.uri, site.key, count, size, channels)


def queued(site: Site, count: int, size: int) -> Figures:
    count, relay = site.count(count, 1000), site.relay()
    with site.measure(count, [relay]) as figures:
        fill(site, relay, count, size, 1)
    expect("messages", heads(site, relay), [count])
    return figures


def confirm_each(site: Site, count: int) -> Figures:
    count, relay = site.count(count, 1), site.relay()
    fill(site, relay, count, 100, 1)
    site.twofold("pub", relay.uri, "bench/0", "unread")
    with site.measure(count, [relay]) as figures:
        site.run(tool("bench_blocking"), relay.uri, site.key, count, "confirm")
    expect("the next message", site.twofold("sub", relay.uri, "bench/0", "--durable", "bench", "-n", 1), b"unread\n")
    return figures


def redis_confirm_each(site: Site, count: int) -> Figures:
    count, server = site.count(count, 1), site.redis()
    client = connect(site, "redis-py", server)
    client.do("flood", "bench/0", count, 100, 1000)
    with site.measure(count, [server], [client.process.pid]) as figures:
        client.do("subscribe", "bench/0", durable="bench")
        client.do("confirm_each", count)
    return figures


def connect(site: Site, language: str, server: Any, **options: str) -> language_packages.Driver:
    """The language is one of twofold's clients, or one of PEERS."""
    if language in PEERS:
        command = prepare_nats() if language == "nats.js" else [sys.executable, REDIS_DRIVER]
        return site.driver(command, f"127.0.0.1:{server.port}")
    command = language_packages.driver(language, *COMPILER_FLAGS[language])
    return site.driver(command, server.uri, identity=site.key, **options)


def server_for(site: Site, language: str) -> Any:
    return PEERS.get(language, Site.relay)(site)


def publish(site: Site, language: str, count: int, size: int, window: int = 1, **options: str) -> Figures:
    """C and blocking Python have only the window 1, and Rust only 1000."""
    count, server = site.count(count, window), server_for(site, language)
    client = connect(site, language, server, **options)
    client.do("flood", "warm" if language == "c" else "bench", window, size, window)  # C's ids would repeat
    with site.measure(count, [server], [client.process.pid]) as figures:
        client.do("flood", "bench", count, size, window)
        if "spool" in options:
            client.do("flush")
    if language not in PEERS:
        expect("messages", sum(heads(site, server)), count + window)
    return figures


def consume(site: Site, language: str, count: int, channels: int = 1, is_durable: bool = True) -> Figures:
    """A subscriber takes each message and calls `done`."""
    options = {"durable": "bench"} if is_durable else {}
    channels, server = site.scaled(channels), server_for(site, language)
    count, client = site.scaled(count // channels) * channels, connect(site, language, server)
    with site.fast_disk():
        if language in PEERS:
            client.do("flood", "bench/0", count, 100, 1000)
        else:
            fill(site, server, count, 100, channels)
    with site.measure(count, [server], [client.process.pid]) as figures:
        client.do("subscribe", "bench/*" if channels > 1 else "bench/0", start="first", **options)
        client.do("drain", count - 1)
        expect("the last message", client.do("next")[1], str(count // channels))
        client.do("flush")
    return figures


def calls(site: Site, language: str, count: int, size: int, window: int) -> Figures:
    """One client calls another, which echoes the body."""
    count, server = site.count(count, window), server_for(site, language)
    caller, callee = (connect(site, language, server) for _ in range(2))
    callee.do("serve", "desk")
    with site.measure(count, [server], [caller.process.pid, callee.process.pid]) as figures:
        caller.do("echoes", "desk", count, size, window)
    return figures
