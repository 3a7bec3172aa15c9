"""Clients that Mosquitto serves with its defaults."""
from mqtt import clients, wire
from websocket import raw

import lib


def test_version_3_1_keeps_a_session_and_may_resend_with_dup(world):
    relay = clients.Relay(world)
    connect = wire.packet(wire.CONNECT, wire.string("MQIsdp") + b"\3\0\0\0" + wire.string("old"))
    old = relay.socket(4).send(connect, wire.packet(wire.SUBSCRIBE, b"\0\1" + wire.string("a") + b"\1", 0xa))
    old.expect(wire.CONNACK, reason=0)
    old.expect(wire.SUBACK)
    old.disconnect()
    relay.pub("-V", "31", "-t", "a", "-m", "kept", "-q", "2").succeeds()
    old = relay.socket(4).send(connect)
    old.expect(wire.CONNACK, reason=0, session_present=False)  # 3.1 has no such flag
    old.receive("a", "kept")


def test_password_is_ignored_only_where_none_is_needed(world):
    relay = clients.Relay(world, clients.ANONYMOUS + '[channel "mqtt"]\nread = any\nwrite = user:DVES_USER\n')
    login = {"username": "DVES_USER", "password": "DVES_PASS"}
    device = relay.raw(**login).publish("a", reason=0x87)
    relay.raw(version=4, username="ann", password="eyJh.b.c", reason=5)
    for stricter in "[mqtt]\nanonymous = no\n", clients.ANONYMOUS + f"password_file = {world.write('empty', '')}\n":
        relay.reload(stricter)
        relay.raw(version=4, **login, reason=5)
    device.is_closed(0x87)


def test_denied_will_and_qos_0_publish_keep_the_connection(world):
    acl = world.write("acl", "topic ok/#\ntopic read #\n")
    relay = clients.Relay(world, clients.ANONYMOUS + f"acl_file = {acl}\n")
    sub = relay.raw().subscribe("#")
    for version in wire.VERSIONS:
        device = relay.raw("device", version, will=wire.will("debug/gone"))
        device.send(wire.publish(version, "debug/x"), wire.publish(version, "ok/a", dup=True))
        sub.receive("ok/a")
    relay.raw("device").publish("ok/last")
    sub.receive("ok/last")


def test_oversized_message_is_dropped_on_request(world):
    relay = clients.Relay(world, clients.ANONYMOUS + "refused = drop\n")
    for version in wire.VERSIONS:
        device = relay.raw(version=version)
        for qos, size in (0, 3_000_000), (1, 1_100_000), (1, 20_000_000), (2, 1_500_000):
            device.publish("big", bytes(size), qos, reason=0x83 if version == 5 and qos else None).publish("a", "next")
    assert relay.stored() == ["next"] * 8


def test_thousands_of_filters_and_the_usual_health_check(world):
    relay = clients.Relay(world)
    flows = relay.raw("flows").subscribe(*(f"home/{number}" for number in range(4096)))
    flows.publish("home/4095", qos=0).receive("home/4095")
    relay.raw().subscribe("$SYS/broker/version").receive("$SYS/broker/version", retain=True)
    assert relay.sub("-t", "$SYS/broker/uptime").out.wait_match(r"uptime \d+ seconds\n")


def test_websocket_clients_may_use_any_path(world):
    relay = clients.Relay(world, listeners=("mqtt", "websocket"))
    for path, subprotocol in ("/", "mqtt"), ("/ws", "mqttv3.1"):
        hello = raw.request(path, Sec_WebSocket_Protocol=subprotocol) + raw.frame(wire.connect(version=4), 0x82)
        assert raw.Raw(relay.ports["websocket"], hello).upgraded().frame() == (0x82, b"\x20\2\0\0")


lib.main(globals())
