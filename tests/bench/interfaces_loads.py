"""Runners of tests/bench/interfaces that use load generators, libraries and the gateways."""
import json
import re
from pathlib import Path

import bench
from interfaces_site import Figures, Site, expect, language_packages, tool
from websocket import raw

COMPILER_FLAGS = {"c": (), "go": (), "node": (), "rust": ("-O",), "python": (), "aio": ()}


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


def hiredis(site: Site, count: int, window: int, connections: int = 1, size: int = 128) -> Figures:
    count, server = site.count(count, window * connections), site.redis()
    with site.measure(count, [server]) as figures:
        generate(site, figures, tool("peer-redis"), "pub", "-p", server.port, "-n", count, "-w", window,
                 "-c", connections, "-s", size)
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


def connect(site: Site, language: str, relay: bench.Relay, **options: str) -> language_packages.Driver:
    command = language_packages.driver(language, *COMPILER_FLAGS[language])
    return site.driver(command, relay.uri, identity=site.key, **options)


def publish(site: Site, language: str, count: int, size: int, window: int = 1, **options: str) -> Figures:
    """C and blocking Python have only the window 1."""
    count, relay = site.count(count, window), site.relay()
    client = connect(site, language, relay, **options)
    client.do("publish", "bench", size)
    with site.measure(count, [relay], [client.process.pid]) as figures:
        client.do("flood", "bench", count, size, window)
        client.do("flush")
    expect("messages", heads(site, relay), [count + 1])
    return figures


def consume(site: Site, language: str, count: int, channels: int = 1) -> Figures:
    """A durable subscriber takes each message and calls `done`."""
    channels, relay = site.scaled(channels), site.relay()
    count = site.count(count, channels)
    fill(site, relay, count, 100, channels)
    client = connect(site, language, relay)
    with site.measure(count, [relay], [client.process.pid]) as figures:
        client.do("subscribe", "bench/*" if channels > 1 else "bench/0", durable="bench", start="first")
        client.do("drain", count - 1)
        expect("the last message", client.do("next")[1], str(count // channels))
        client.do("flush")
    return figures


# Gateways

def mqtt(site: Site, count: int, window: int) -> Figures:
    """libmosquitto, which writes each packet by itself."""
    count, port = site.count(count, window), bench.free_port()
    server = site.relay("--mqtt", f"127.0.0.1:{port}")
    load = (tool("peer-mosquitto"), "pub", "-p", port, "-q", 1, "-w", window, "-n")
    site.run(*load, 1)
    with site.measure(count, [server]) as figures:
        generate(site, figures, *load, count)
    return figures


def open_websocket(site: Site, relay: bench.Relay, **fields: object) -> raw.Raw:
    port = re.findall(r"gateway=websocket address=\S+:(\d+)", Path(relay.path("log")).read_text("utf-8"))[0]
    client = raw.Raw(int(port))
    site.enter_context(client.socket).settimeout(bench.HANG)
    return client.hello(**fields)


def send_texts(client: raw.Raw, frames: list[bytes], window: int) -> None:
    """Writes each frame by itself, as a browser does."""
    for number in range(len(frames) + window):
        if number >= window and b'"ack"' not in (answer := client.frame()[1]):
            raise bench.Failed(f"the relay answered {answer!r:.200}")
        if number < len(frames):
            client.socket.sendall(frames[number])


def websocket(site: Site, count: int, size: int, window: int) -> Figures:
    """The client is this process, so its CPU is not counted."""
    count, relay = site.count(count, window), site.relay("--websocket", "127.0.0.1:0")
    frames = [raw.frame({"type": "text", "clientId": f"m{number}", "data": {"text": "x" * size}})
              for number in range(count)]
    client = open_websocket(site, relay)
    with site.measure(count, [relay]) as figures:
        send_texts(client, frames, window)
    expect("messages", heads(site, relay), [count])
    return figures
