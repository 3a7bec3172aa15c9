"""MQTT at its limits: memory, a full store, expired tokens, and what the relay warns of."""
import contextlib
import os
import pathlib
import select
import time

from mqtt import bridged, wire
from mqtt.clients import ANONYMOUS, Relay
from mqtt.wire import CONNACK, PUBREC, publish
from websocket.clients import jwt

import lib
import machine
from admin import Admin

KEPT = {"version": 4, "clean": False}


def test_brief_clients_cannot_fill_the_memory_while_the_disk_is_full(world):
    with machine.small_disk(world, "24m"):
        relay = Relay(world, data="disk/relay")
        relay.raw().publish("data", "first")
        machine.fill_disk(world)
        snapshot = publish(5, "camera", bytes(1000000), 1)
        for _ in range(300):
            client = relay.raw()
            with contextlib.suppress(OSError):
                client.send(snapshot)
            client.close()
        relay.relay.err.wait_for("256 MiB of publishes wait")
        relay.raw().send(snapshot).is_closed(0x89)
        relay.raw().send(publish(5, "data", "small", 1)).settle()
        relay.kill()


def test_unreleased_publishes_of_a_long_identifier_are_bounded(world):
    relay = Relay(world)
    client = relay.raw("x" * 60000, **KEPT)
    for number in range(1, 71):
        client.send(publish(4, "a", "", 2, number)).expect(PUBREC, id=number)
    client.send(publish(4, "a", "", 2, 71)).is_closed()
    relay.relay.err.wait_for("too many QoS 2 publishes are not released")
    client = relay.raw("x" * 60000, **KEPT)
    client.send(wire.ack(wire.PUBREL, 1)).expect(wire.PUBCOMP, id=1)
    client.send(publish(4, "a", "", 2, 71)).expect(PUBREC, id=71)
    relay.stop()


def test_known_sessions_read_and_new_ones_wait_while_records_are_stalled(world):
    with machine.small_disk(world, "24m"):
        relay = Relay(world, data="disk/relay")
        admin = Admin(world, "disk/relay")
        relay.raw("known", **KEPT).subscribe("data", qos=1).disconnect()
        relay.raw().publish("data", "first")
        machine.fill_disk(world)
        while not admin.metrics()["mqtt_records_stalled"]:
            relay.raw(will=wire.will("gone", bytes(60000))).disconnect()
        new = relay.socket(4).send(wire.connect("new", 4, clean=False))
        relay.raw("known", **KEPT).receive("data", "first", qos=1)
        assert not select.select([new.socket], [], [], 0)[0]
        os.unlink(world.path("disk/filler"))
        new.expect(CONNACK, reason=0)
        relay.stop()


def test_reload_withdraws_the_will_of_an_expired_token(world):
    clock = machine.control(world)
    relay = Relay(world, ANONYMOUS)
    key = pathlib.Path(world.path("relay/token.secret")).read_bytes().strip()
    watcher = relay.raw().subscribe("gone")
    for user, delay in ("denied", 2000), ("admitted", 2001):
        relay.raw("car", password=jwt(key, sub=user, exp=time.time() + 1000), session_expiry=9000,
                  will=wire.will("gone", user, will_delay=delay)).disconnect(4)
    clock.passed_s += 1500
    relay.reload(ANONYMOUS + "[gateway]\ndeny = denied")
    clock.passed_s += 1500
    relay.raw().disconnect()  # the relay notices the time
    watcher.receive("gone", "admitted")
    Admin(world).wait_metric("mqtt_wills_sent_total", 1)
    assert relay.stored() == ["admitted"]
    relay.stop()


def test_bridge_logs_a_message_that_it_cannot_read(world):
    broker = bridged.Scripted()
    relay = bridged.Relay(world, bridged.section(broker, 'push = "#"'))
    relay.put("not/#/valid", "skipped")
    relay.put("valid", "sent")
    broker.accept().receive("valid", "sent")
    relay.relay.err.wait_match("event=bridge_undeliverable bridge=cloud source=mqtt seq=1 ")


lib.main(globals())
