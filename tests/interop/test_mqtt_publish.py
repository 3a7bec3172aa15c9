"""Publishing over MQTT: acks, order, refusals, back-pressure and QoS 2."""
import json

from mqtt import wire
from mqtt.clients import ANONYMOUS, Relay
from mqtt.wire import DISCONNECT, PUBACK, PUBCOMP, PUBREC, PUBREL, SUBACK, VERSIONS, ack, packet, publish

import admin
import fleet_life
import lib
import machine

ALARMS = ANONYMOUS + '[topic "alarm"]\nchannel = alarm\n'


def test_acks_follow_the_commit_and_pings_pass(world):
    clock = machine.control(world)
    relay = Relay(world, ALARMS)
    client = relay.raw("car", keepalive=10).publish("alarm").publish("a")
    clock.holds_syncs = 1
    subscribe = packet(wire.SUBSCRIBE, b"\0\7\0" + wire.string("a") + b"\0")
    client.send(publish(5, "a", "old", 1, 1, retain=True), publish(5, "alarm", "", 2, 2),
                publish(5, "$SYS/x", "", 1, 3), subscribe, publish(5, "a", "new", 1, 4)).settle()
    clock.passed_s += 100
    relay.raw().disconnect()  # the relay notices the time
    stalled = lib.until(lambda: admin.Admin(world).status()["mqtt"], lambda mqtt: mqtt["stalled_clients"] == 1)
    assert stalled["connections"][0]["stalled"] == "unavailable"
    client.settle()
    clock.holds_syncs = 0
    for kind, number, reason in (PUBACK, 1, 0), (PUBREC, 2, 0), (PUBACK, 3, 0x87), (SUBACK, 7, 0), (PUBACK, 4, 0):
        client.expect(kind, id=number, reason=reason)
    client.receive("a", "old", retain=True)
    client.receive("a", "new")

    for version in VERSIONS:  # they do not even wait for CONNACK
        relay.socket(version).send(wire.connect("door", version), publish(version, "a", "first"),
                                   publish(version, "a", "second"), packet(DISCONNECT) * (version - 4)).close()
        client.receive("a", "first")
        client.receive("a", "second")
    client.publish("a", "set", qos=0, topic_alias=10).publish("", "used", qos=0, topic_alias=10).receive("a", "set")
    client.receive("a", "used", properties={})
    relay.stop()


def test_final_refusals(world):
    config = ALARMS + '[channel "alarm"]\nwrite = user:nobody\n[channel "mqtt"]\nread = any\nwrite = any\n'
    config += "manage = any\n"
    relay = Relay(world, config)
    client = relay.raw("new").publish("alarm", reason=0x87).publish("alarm", qos=2, reason=0x87).publish("alarm", qos=0)
    client.publish("t" * 4097, reason=0x90).publish("t" * 4096, "long")
    old = relay.raw("old", 4).send(publish(4, "a", "kept", 1, 1), publish(4, "alarm", "", 1, 2), publish(4, "a", "not"))
    old.expect(PUBACK, id=1)
    old.is_closed()
    relay.relay.err.wait_match("event=mqtt_publish_refused client=old .*topic=alarm")
    relay.reload(config.replace("yes\n", "yes\nrefused = drop\n"))
    relay.raw("old", 4).publish("alarm").publish("alarm", qos=2).publish("a", "after")
    machine.channel(world, relay.relay, "close", "mqtt").succeeds()
    client.publish("a", qos=2, reason=0x83)
    assert relay.stored() == ["long", "kept", "after"]
    assert admin.Admin(world).metrics()["mqtt_publishes_refused_total"] == 8
    relay.stop()


def test_client_that_repeats_a_refused_message_is_named_until_it_stops(world):
    def attempt(name, version, message):
        relay.raw(name, version).send(message).is_closed(0x95)

    def named():
        return sorted(loop["client_id"][:5] for loop in status.status()["mqtt"]["refusal_loops"])

    clock = machine.control(world)
    config = ANONYMOUS + '[limits]\nmax_message = 4KiB\n'
    relay, status = Relay(world, config), admin.Admin(world)
    denied = publish(4, "$SYS/a", "", 1)
    attempt("once", 4, denied)
    for _ in range(3):
        attempt('a"b\\c', 4, denied)
        attempt("", 4, denied)  # it gets another identifier each time
        attempt("large", 5, publish(5, "a", "x" * 4500, 1))
        attempt("huge" + "\u00e9" * 200, 4, publish(4, "a", "x" * 10000, 1))
    assert named() == ['a"b\\c', "auto-", "huge\u00e9", "large"]
    relay.relay.err.wait_match("event=mqtt_refusal_loop .*refused = drop")
    status.command("status").out.wait_match("client large, disconnected 3 times: .*refused = drop")
    assert r'twofold_mqtt_refusal_loop{client="a\"b\\c",user=""} 1' in status.get("/metrics").splitlines()
    clock.passed_s += 60
    assert not named()
    for number in [*range(40)] * 3:
        attempt(f"n{number}", 4, denied)
    assert len(named()) == 32
    relay.reload(config.replace("yes\n", "yes\nrefused = drop\n"))
    assert not named()
    relay.stop()


def test_rate_limit_delays_and_spares_other_channels(world):
    relay = Relay(world, ALARMS + "[limits]\nrate = 5\nmax_in_flight = 2")
    watcher = relay.raw("watcher").subscribe("alarm")
    client = relay.raw("car").send(*(publish(5, "data", str(number), 1, number) for number in range(1, 1001)))
    relay.relay.err.wait_match("event=mqtt_publish_delayed client=car .*code=rate_limited")
    client.send(publish(5, "alarm", "fire", 1, 1001))
    watcher.receive("alarm", "fire")
    assert admin.Admin(world).metrics()["mqtt_received_total"] < 500
    relay.reload(ALARMS + "[limits]\nmax_in_flight = 2")
    for number in range(1, 1002):
        client.expect(PUBACK, id=number, reason=0)
    assert relay.stored() == [str(number) for number in range(1, 1001)]
    relay.stop()


def test_receive_maximum_limits_only_qos_2(world):
    relay = Relay(world, ANONYMOUS + "receive_maximum = 2")
    client = relay.raw("car").send(*(publish(5, "a", "", 1, number) for number in range(1, 21)))
    for number in range(1, 21):
        client.expect(PUBACK, id=number, reason=0)
    client.send(*(publish(5, "a", "", 2, number) for number in (1, 2, 2, 3)))
    for number in 1, 2, 2:
        client.expect(PUBREC, id=number, reason=0)
    client.is_closed(0x93)
    relay.stop()


def test_qos_2_is_stored_once(world):
    """Across a takeover, kill -9, and an absence that is longer than the channel remembers client ids."""
    def connect(version):
        return relay.raw(f"car{version}", version, clean=False, session_expiry=7 * machine.DAY)

    def send(client, payload):
        client.send(publish(client.version, "a", payload, 2, 7, dup=True)).expect(PUBREC, id=7, reason=0)
        return client

    clock = machine.control(world)
    relay = Relay(world)
    for version in VERSIONS:
        first = send(send(connect(version), "one"), "one")
        send(connect(version), "one")
        first.is_closed(0x8E)
    relay.kill()
    clock.passed_s += 3 * machine.DAY
    relay.start()
    for version in VERSIONS:
        client = send(connect(version), "one")
        client.send(ack(PUBREL, 7)).expect(PUBCOMP, id=7)
        send(client, "one")  # the id is free again
        send(client, "two")  # a client that has lost its state
        send(relay.raw(f"car{version}", version), "two")  # a clean start
    assert relay.stored() == ["one"] * 2 + ["one", "two", "two"] * 2
    ids = [json.loads(line)["client_id"] for line in relay.stored("mqtt", "--json")]
    assert all(len(text.split("-")[0]) == 16 and text.split("-")[1].isdigit() for text in ids), ids
    relay.stop()


def test_depot_is_told_of_a_dropped_message_also_after_an_outage_and_a_restart(world):
    fleet = fleet_life.Fleet(world)
    ticket = fleet.first.ticket("car1")
    clock = machine.control(world)
    car = Relay(world, ANONYMOUS + f'refused = drop\n[peer "depot"]\nticket = {ticket}\n', "--name", "car1", data="car")
    fleet.wait_row("car1", state="up", warnings=[])
    fleet.first.stop()
    car.raw(version=4).publish("picture", bytes(1500000)).publish("small")
    car.stop()
    clock.passed_s += 3 * machine.DAY
    car.start()
    fleet.first.start()
    fleet.wait_row("car1", warnings=["mqtt_dropped"])
    fleet.wait_metrics(**{"warning_peers{warning=mqtt_dropped}": 1})
    car.raw().settle()  # each new client makes the relay look at its clock
    clock.passed_s += machine.HOUR
    car.raw().settle()
    fleet.wait_row("car1", state="up", warnings=[])


lib.main(globals())
