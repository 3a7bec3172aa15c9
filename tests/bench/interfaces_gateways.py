"""Runners of tests/bench/interfaces for MQTT and WebSocket."""
import re
from pathlib import Path

import bench
from interfaces_loads import generate, heads
from interfaces_site import Figures, Site, expect, installed, tool
from mqtt import wire
from websocket import raw

# By default Mosquitto drops messages when 1000 wait for a subscriber, and delays small packets.
MOSQUITTO_SETTINGS = ("max_inflight_messages 100", "max_queued_messages 0", "set_tcp_nodelay true")


def start_broker(site: Site, system: str) -> tuple[bench.Server, int]:
    if system == "Mosquitto":
        installed("mosquitto")
        server = site.start(bench.Mosquitto(*MOSQUITTO_SETTINGS))
        return server, server.port
    port = bench.free_port()
    return site.relay("--mqtt", f"127.0.0.1:{port}"), port


def mqtt(site: Site, count: int, window: int) -> Figures:
    """libmosquitto publishes at QoS 1, and writes each packet by itself."""
    count, (server, port) = site.count(count, window), start_broker(site, "twofold")
    load = (tool("peer-mosquitto"), "pub", "-p", port, "-q", 1, "-w", window, "-n")
    site.run(*load, 1)
    with site.measure(count, [server]) as figures:
        generate(site, figures, *load, count)
    return figures


def mqtt_readers(site: Site, system: str, count: int, qos: int, readers: int, size: int) -> Figures:
    """The figures are for a delivery."""
    window, ready = 20, site.folder / "ready"
    count, (server, port) = site.count(count, window), start_broker(site, system)
    common = ("-p", port, "-q", qos, "-n", count)
    subscriber = site.spawn(tool("peer-mosquitto"), "sub", *common, "-c", readers, "-f", ready)
    bench.wait_until(ready.exists, subscriber, "the subscriber")
    with site.measure(count * readers, [server]) as figures:
        site.run(tool("peer-mosquitto"), "pub", *common, "-w", window, "-s", size)
        figures["rate"] = bench.finish(subscriber, "the subscriber")["delivered_per_s"]
    return figures


def mqtt_retain(site: Site, system: str, count: int, window: int) -> Figures:
    """Sets a new topic with each message, at QoS 1. The client is this process, so its CPU is not counted."""
    count, (server, port), body = site.count(count, window), start_broker(site, system), bytes(100)
    packets = [wire.publish(4, f"state/{number}", body, 1, number % window + 1, retain=True) for number in range(count)]
    client = wire.Connection(port, 4).connect("bench")
    site.callback(client.close)
    with site.measure(count, [server]) as figures:
        for first in range(0, count, window):
            client.send(*packets[first:first + window])
            for _ in range(window):
                client.expect(wire.PUBACK)
    client.subscribe(f"state/{count - 1}")
    client.receive(payload=body, retain=True)
    return figures


def open_websocket(site: Site, relay: bench.Relay) -> raw.Raw:
    port = re.findall(r"gateway=websocket address=\S+:(\d+)", Path(relay.path("log")).read_text("utf-8"))[0]
    client = raw.Raw(int(port))
    site.enter_context(client.socket).settimeout(bench.HANG)
    return client.hello()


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


def websocket_replay(site: Site, count: int, size: int) -> Figures:
    count, relay = site.scaled(count), site.relay("--websocket", "127.0.0.1:0")
    site.twofold("pub", relay.uri, "c", "-f", site.write("input", (b"x" * size + b"\n") * count))
    with site.measure(count, [relay]) as figures:
        client = open_websocket(site, relay)
        for seq in range(1, count + 1):
            expect("the sequence number", client.json().get("seq"), seq)
    return figures
