"""MQTT connections: CONNACK, keepalive, takeover, wills, and "Bad input and limits" of the man page."""
import pathlib
import re
import signal
import time

from mqtt import wire
from mqtt.clients import ANONYMOUS, Relay
from mqtt.retained import retained
from mqtt.wire import CONNACK, CONNECT, DISCONNECT, PINGREQ, PUBLISH, SUBSCRIBE, VERSIONS, packet, string, varint, will

import admin
import lib
import machine

MIB = 1 << 20


def pass_time(clock, relay, seconds):
    """The connection makes the relay notice."""
    clock.passed_s += seconds
    relay.raw().disconnect()


def test_connack_states_the_limits(world):
    world.cap_memory()
    relay = Relay(world, ANONYMOUS + "receive_maximum = 20")
    assert relay.raw("a").connack.raw == bytes.fromhex("20 0e 0000 0b 22000a 27000ff800 210014")
    assigned = [relay.raw().connack.properties["assigned_client_id"] for _ in range(2)]
    assert assigned[0] != assigned[1]
    relay.raw("", 4).settle()
    relay.raw("", 4, clean=False, reason=2).is_closed()
    relay.raw("a", auth_method="SCRAM-SHA-1", reason=0x8C).is_closed()
    relay.reload(ANONYMOUS + "max_keepalive = 60s\nsession_expiry = 1h\ntopic_aliases = 0\nsessions = 6")
    for keepalive, told in (0, 60), (61, 60), (60, None):
        properties = relay.raw("b", keepalive=keepalive, session_expiry=3601).connack.properties
        assert properties.pop("server_keepalive", None) == told and properties.pop("maximum_packet_size")
        assert properties == {"session_expiry": 3600, "receive_maximum": 1024}
    clients = [relay.raw("c", 4, keepalive=0), relay.raw("d").send(wire.publish(5, "a", topic_alias=1))]
    clients[1].is_closed(0x94)
    relay.reload(ANONYMOUS + "sessions = 1")
    relay.raw("e", reason=0x88).is_closed()
    relay.raw("e", 4, reason=3).is_closed()
    assert admin.Admin(world).status()["mqtt"]["problem"] == "the limit [mqtt] sessions is reached"
    relay.stop()


def malformed(version):
    """Rows of a packet and its reason code."""
    def publish(topic, **options):
        return wire.publish(version, topic, "x", 1, **options)
    rows = [(wire.connect("again", version), 0x82), (packet(PUBLISH, string("a") + b"\0\1\0", flags=6), 0x81),
            (b"\x30\xff\xff\xff\xff\x01", 0x81), (packet(0), None), (packet(PINGREQ, b"x"), 0x81),
            (packet(SUBSCRIBE, b"\0\1", flags=0), 0x81), (packet(PUBLISH, b"\0\5a"), 0x81),
            (publish("a\0b"), 0x81), (publish(b"a\xff"), 0x81), (publish("a/#"), None), (publish("+"), None),
            (b"\x30" + varint(MIB), 0x95), (b"\x30" + varint(256 * MIB - 1), 0x95), (b"\x82" + varint(MIB), 0x95)]
    return rows + [(publish("a", user=[("k", "v" * 17000)]), 0x95), (publish("a", topic_alias=11), 0x94),
                   (publish("", topic_alias=1), 0x82), (packet(wire.AUTH), 0x82),
                   (packet(DISCONNECT, b"\0" + wire.properties(5, {"session_expiry": 1})), 0x82)] * (version == 5)


def test_bad_input_ends_only_its_connection(world):
    def peak():
        return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{relay.relay.process.pid}/status").read_text())[1])

    world.cap_memory()
    clock = machine.control(world)
    relay = Relay(world)
    watcher, before = relay.raw("watcher").subscribe("#"), peak()
    for version, refused in (4, 5), (5, 0x87):
        relay.raw("a", version, username="eyJsecret", password="e.wrong.token", reason=refused).is_closed()
        for bad, reason in malformed(version):
            client = relay.raw("a", version).send(wire.publish(version, "before", qos=1, id=9), bad)
            client.expect(wire.PUBACK, id=9)
            if version == 5:
                assert client.expect(DISCONNECT).reason in ([reason] if reason else [0x81, 0x82, 0x90]), bad
            client.is_closed()
            watcher.receive("before")
    for name, level in ("MQIsdp", 4), ("MQTT", 6):
        client = relay.socket(4).send(packet(CONNECT, string(name) + bytes([level, 2, 0, 0]) + string("a")))
        client.expect(CONNACK, reason=1)
        client.is_closed()
    for early in packet(PINGREQ), b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\x02\x00", b"\x10" + varint(65536):
        relay.socket().send(early).is_closed()
    announced = [relay.raw(f"big{number}").send(b"\x30" + varint(MIB - 4096), b"x") for number in range(50)]
    silent = [relay.socket(), relay.socket().send(wire.connect("slow")[:-1])]
    sleepers = [relay.raw(f"sleeper{version}", version, keepalive=100) for version in VERSIONS]
    pass_time(clock, relay, 11)
    for client in silent:
        client.is_closed()
    pass_time(clock, relay, 100)
    sleepers[0].settle()
    pass_time(clock, relay, 40)
    sleepers[1].is_closed(0x8D)
    pass_time(clock, relay, 111)
    sleepers[0].is_closed()
    watcher.settle()
    assert peak() - before < 24 * 1024 and len(announced) == 50
    metrics = admin.Admin(world).metrics()
    assert metrics["mqtt_timeouts_total"] == 4 and metrics["mqtt_connects_refused_total"] == 4
    assert metrics["mqtt_protocol_errors_total"] == len(malformed(4)) + len(malformed(5)) + 4
    log = relay.relay.err.text()
    assert "the client speaks TLS" in log and "eyJsecret" not in log
    assert 0 < log.count('why="the packet is larger') <= 5  # of 6, because the log is limited for each cause

    clock.holds_syncs = 1
    watcher.send(wire.publish(5, "a", qos=1)).settle()
    relay.relay.signal(signal.SIGTERM)
    relay.relay.err.wait_for("event=draining")
    relay.raw("late", reason=0x88).is_closed()
    relay.raw("late", 4, reason=3).is_closed()
    clock.holds_syncs = 0
    relay.relay.ends(lib.OK)


def test_takeover_loop_is_slowed_and_logged(world):
    relay = Relay(world)
    old = relay.raw("twin")
    for _ in range(3):
        new = relay.raw("twin")
        old.is_closed(0x8E)
        old = new
    relay.relay.err.wait_match("event=mqtt_takeover_loop .*client=twin")
    asked = time.monotonic()
    relay.raw("twin")
    assert time.monotonic() - asked > 0.9
    old.is_closed(0x8E)
    relay.stop()


def test_wills(world):
    clock = machine.control(world)
    relay = Relay(world, ANONYMOUS + '[topic "data"]\nchannel = data')
    watcher = relay.raw("watcher").subscribe("#", qos=2)

    def nothing_came():
        watcher.publish("mark", qos=0).receive("mark")

    for version in VERSIONS:
        relay.raw("car", version, will=will("x" * 4097), reason={4: 5, 5: 0x90}[version]).is_closed()
        relay.raw("car", version, will=will("gone", "never")).disconnect()
        car = relay.raw("car", version, will=will("gone", "lost", qos=2))
        car.send(wire.publish(version, "data", "last")).close()
        watcher.receive("data", "last")
        watcher.receive("gone", "lost", qos=2, retain=False)
    relay.raw("car", will=will("gone", "asked", content_type="text/plain")).disconnect(4)
    watcher.receive("gone", "asked", properties={"content_type": "text/plain"})
    old = relay.raw("car", will=will("gone", "replaced"))
    relay.raw("car").disconnect()
    old.is_closed(0x8E)
    watcher.receive("gone", "replaced")

    def leave(payload, delay, expiry):
        relay.raw("car", clean=False, session_expiry=expiry, will=will("gone", payload, will_delay=delay)).disconnect(4)

    leave("cancelled", 100, 1000)
    leave("delayed", 100, 1000)
    pass_time(clock, relay, 50)
    nothing_came()
    pass_time(clock, relay, 60)
    watcher.receive("gone", "delayed")
    leave("expired", 1000, 100)
    pass_time(clock, relay, 110)
    watcher.receive("gone", "expired")
    leave("restarted", 1000, 1000)
    relay.raw("car").disconnect()
    watcher.receive("gone", "restarted")
    nothing_came()
    relay.stop()


def test_will_is_sent_once_after_a_crash_or_shutdown(world):
    relay = Relay(world)
    crashed = relay.raw("a", 4, will=will("gone", "crash", retain=True))
    relay.raw("left", will=will("gone", "never")).disconnect()
    relay.kill()
    crashed.is_closed()
    relay.start()
    stopped = relay.raw("b", will=will("gone", "shutdown")).subscribe("gone")
    stopped.receive("gone", "crash")
    relay.stop()
    stopped.is_closed(0x8B)
    relay.start()
    assert lib.until(relay.stored, lambda bodies: "shutdown" in bodies) == ["crash", "shutdown"]
    assert retained(relay, live=True) == {"gone": "crash"}
    relay.stop()


lib.main(globals())
