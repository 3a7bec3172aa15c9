#!/usr/bin/env python3
"""Writes corpus/mqtt_client: lists of the operations of fuzz_mqtt_client.c."""
import pathlib
import runpy
import types

HERE = pathlib.Path(__file__).parent
wire = types.SimpleNamespace(**runpy.run_path(HERE.parent / "interop" / "mqtt" / "wire.py"))
FEED, HANG_UP, TURN, WAIT, PUBLISH, ANSWER, RELOAD, LIMIT, FAIL, CRASH = range(10)
DEVICE = 3
SETTLE = [TURN, 31]
CONNECT = [PUBLISH, 0, *SETTLE, WAIT, 9, *SETTLE, ANSWER, DEVICE]


def feed(conn, *packets):
    data = b"".join(packets)
    return [FEED, conn, len(data), *data, *SETTLE, WAIT, 9, *SETTLE, ANSWER, conn]


def talk(version):
    will = wire.will("w", "gone", 1, True, will_delay=1)
    hello = wire.connect("x", version, False, 5, "user", "secret", will, session_expiry=9, receive_maximum=2)
    filters = wire.string("#") + b"\2" + wire.string("$share/g/a") + b"\1"
    subscribe = wire.packet(wire.SUBSCRIBE, b"\0\1" + wire.properties(version, {}) + filters)
    publishes = [wire.publish(version, "a", "hi", qos, qos, qos == 1, topic_alias=1, message_expiry=5)
                 for qos in range(3)]
    acks = [wire.ack(kind, number) for kind in range(wire.PUBACK, wire.PUBCOMP + 1) for number in (1, 2)]
    return [*feed(0, hello, *publishes, subscribe, publishes[2], wire.packet(wire.PINGREQ)), *feed(0, *acks),
            LIMIT, 1, *feed(1, hello, *publishes * 2), RELOAD, 1, CRASH, 0,
            *feed(2, hello, wire.packet(wire.DISCONNECT))]


def crashes():
    """One after each step of an exchange, with and without time for the hub to forget."""
    for turns in range(5):
        for late in 0, 1:
            yield from [*CONNECT, PUBLISH, 0, PUBLISH, 0, *[TURN, 3] * turns, CRASH, late]
            yield from [*[TURN, 3] * turns, CRASH, late]
            yield from [*CONNECT, *[*SETTLE, ANSWER, DEVICE] * 2]


folder = HERE / "corpus" / "mqtt_client"
folder.mkdir(exist_ok=True)
busy = [*CONNECT, LIMIT, 1, *[PUBLISH, 0, TURN, 3] * 4, HANG_UP, DEVICE, WAIT, 40, *SETTLE, ANSWER, DEVICE, FAIL, 5]
for name, operations in {"v311": talk(4), "v5": talk(5), "crashes": crashes(), "busy": busy * 2}.items():
    (folder / name).write_bytes(bytes(operations))
