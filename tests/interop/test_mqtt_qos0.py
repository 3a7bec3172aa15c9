"""QoS 0 reaches subscribers before the disk, once and in the order of its topic, and is stored later."""
import itertools
import time

from mqtt import bridged, clients, wire
from mqtt.mixed import MIXED, UNSTORED, mix, narrow
from mqtt.retained import retained

import lib
import machine
from admin import Admin


def test_qos_0_is_delivered_once_while_the_disk_hangs(world):
    disk = machine.control(world)
    relay = clients.Relay(world)
    plain = relay.raw("plain", clean=False, session_expiry=60).subscribe("#", qos=1)
    members = [relay.raw(name).subscribe("$share/g/a") for name in ("one", "two")]
    car = relay.raw("car", will=wire.will("gone", "will")).subscribe("a", no_local=True).publish("other", "acked")
    plain.receive("other")
    disk.holds_syncs = 1
    car.send(wire.publish(5, "other", "waits", 1, 9)).publish("a", "1", qos=0).publish("a", "2", qos=0, retain=True)
    for number, member in enumerate(members, 1):
        plain.receive("a", str(number), qos=0)
        member.receive("a", str(number))
    late = relay.raw("late").publish("b", "own", qos=0).subscribe("a")
    late.receive("a", "2", retain=True)
    plain.receive("b", "own")
    disk.holds_syncs = 0
    car.expect(wire.PUBACK, id=9)
    plain.receive("other", "waits")
    car.publish("other", "end")
    plain.receive("other", "end")
    for client in car, late, *members:
        client.settle()
    disk.holds_syncs = 1
    car.close()
    plain.receive("gone", "will")
    disk.holds_syncs = 0
    Admin(world).wait_metric("mqtt_wills_sent_total", 1)
    late.publish("other", "last")
    plain.receive("other", "last")
    assert relay.stored() == ["acked", "waits", "1", "2", "own", "end", "will", "last"]
    relay.stop()


def test_qos_0_waits_only_for_earlier_messages_of_its_topic(world):
    disk = machine.control(world)
    relay = clients.Relay(world, UNSTORED)
    watcher, first, second = relay.raw().subscribe("#", qos=1), relay.raw(), relay.raw()
    disk.holds_syncs = 1
    first.send(wire.publish(5, "a", "1", 1, 1), wire.publish(5, "cam/a", "1", 1, 2)).publish("a", "2", qos=0).settle()
    second.publish("a", "3", qos=0).publish("cam/a", "2", qos=0).publish("b", "passes", qos=0)
    watcher.receive("b", "passes")
    disk.holds_syncs = 0
    got = [watcher.receive() for _ in range(5)]
    assert [message.payload for message in got if message.topic == "a"] == [b"1", b"2", b"3"]
    assert [message.payload for message in got if message.topic == "cam/a"] == [b"1", b"2"]
    second.publish("b")
    watcher.receive("b")
    disk.holds_syncs = 1
    second.publish("a", "4", qos=0)
    watcher.receive("a", "4")
    disk.holds_syncs = 0
    relay.stop()


def test_messages_of_a_client_keep_their_order_at_any_qos(world):
    relay = clients.Relay(world, UNSTORED)
    watcher = relay.raw().subscribe("#")
    for first, second in itertools.product([("config", 1), ("config", 2)], [("state", 0), ("cam/1", 0)]):
        car = relay.raw("car", clean=False, session_expiry=60)
        messages = [first, second, ("door", 0), ("speed", 1), second]
        car.send(*(wire.publish(5, topic, "", qos, number) for number, (topic, qos) in enumerate(messages, 1)))
        assert [watcher.receive().topic for _ in messages] == [topic for topic, _ in messages]
        relay.raw("car").disconnect()
    relay.stop()


def test_will_precedes_the_messages_of_the_connection_that_takes_over(world):
    relay = clients.Relay(world)
    watcher = relay.raw().subscribe("#")
    for qos in 0, 1, 2:
        old = relay.raw(f"node{qos}", will=wire.will("death", qos=qos))
        new = relay.socket().send(wire.connect(f"node{qos}", 5), wire.publish(5, "birth", ""))
        assert [watcher.receive().topic for _ in range(2)] == ["death", "birth"]
        old.close()
        new.close()
    relay.stop()


def test_unread_qos_0_is_stored_after_five_seconds_for_a_reader_and_at_shutdown(world):
    clock = machine.control(world)
    relay = clients.Relay(world, clients.ANONYMOUS + "[limits]\nmax_in_flight = 4")
    admin = Admin(world)
    car = relay.raw("car").publish("a", "timer", qos=0).settle()
    clock.passed_s += 5
    car.settle()
    admin.wait_metric("mqtt_received_total", 1)
    relay.kill()
    relay.start()
    car = relay.raw("car").publish("a", "cat", qos=0).settle()
    assert relay.stored() == ["timer", "cat"]
    sub = world.sub(relay.relay.uri, "mqtt", "--from", "first")
    sub.out.wait_for("cat")
    car.publish("a", "followed", qos=0)
    sub.out.wait_for("followed")
    sub.kill()
    clock.holds_syncs = 1
    bodies = [str(number) for number in range(200)]
    car.send(*(wire.publish(5, "a", body) for body in bodies)).settle()
    relay.relay.process.terminate()
    relay.relay.err.wait_for("event=draining")
    clock.holds_syncs = 0
    relay.relay.ends(lib.OK)
    relay.start()
    assert relay.stored() == ["timer", "cat", "followed", *bodies]
    relay.stop()


def test_unread_qos_0_shares_its_syncs(world):
    disk = machine.control(world)
    relay = clients.Relay(world)
    car = relay.raw("car").subscribe("a").publish("b")
    before, began = disk.syncs, time.monotonic()
    for _ in range(300):
        car.publish("a", qos=0).receive("a")
    assert disk.syncs - before < 20 + time.monotonic() - began
    relay.stop()


def test_retained_value_does_not_fall_back_when_older_ones_are_committed(world):
    disk = machine.control(world)
    relay = clients.Relay(world, clients.ANONYMOUS + "[limits]\nmax_in_flight = 1")
    car, other = relay.raw("car").publish("cleared", "0", retain=True), relay.raw()
    disk.holds_syncs = 1
    for number in range(1, 40):
        car.publish("set", str(number), qos=0, retain=True).publish("cleared", str(number), qos=0, retain=True)
    car.publish("cleared", "", qos=0, retain=True).subscribe("nothing")
    disk.holds_syncs = 0
    while Admin(world).metrics()["mqtt_received_total"] < 70:
        other.subscribe("cleared", "set").receive("set", "39")
    car.publish("end")
    assert retained(relay) == {"set": "39"}
    relay.kill()
    relay.start()
    assert retained(relay) == {"set": "39"}
    relay.stop()


def test_store_qos0_no_keeps_only_unretained_qos_0_out(world):
    relay = clients.Relay(world, UNSTORED)
    watcher = relay.raw().subscribe("#")
    car = relay.raw(will=wire.will("cam/state", "will"))
    car.publish("cam/1", "frame", qos=0).publish("cam/1", "kept", qos=0, retain=True).publish("cam/1", "acked")
    car.publish("door", "other", qos=0).close()
    for payload in "frame", "kept", "acked", "other", "will":
        watcher.receive(payload=payload)
    assert relay.stored() == ["kept", "acked", "other"]
    assert Admin(world).status()["mqtt"]["live_only"] == 2
    relay.reload(UNSTORED.replace("= no", "= yes"))
    watcher.publish("cam/1", "again", qos=0).receive("cam/1", "again")
    relay.stop()
    relay.start()
    assert relay.stored() == ["kept", "acked", "other", "again"]
    relay.reload(clients.ANONYMOUS + '[topic "a/{peer}/#"]\nchannel = c/{peer}\nstore_qos0 = no', "reload_failed")
    relay.relay.err.wait_for("store_qos0: topics with {sender} or {peer}")
    relay.stop()


def test_store_qos0_no_applies_to_pulled_messages(world):
    broker = bridged.Scripted()
    relay = clients.Relay(world, UNSTORED + bridged.section(broker, "pull = cam/#"))
    watcher, link = relay.raw().subscribe("#"), broker.accept()
    bridged.grant(link)
    link.send(*(wire.publish(5, "cam/1", str(number), number % 2, number + 1) for number in range(6)))
    for number in range(6):
        watcher.receive("cam/1", str(number))
    assert relay.stored() == ["1", "3", "5"]
    relay.kill()


def test_stalled_subscriber_loses_only_the_oldest_unstored_messages(world):
    relay = clients.Relay(world, UNSTORED)
    stalled, car = narrow(relay, "stalled").subscribe("#"), relay.raw()
    car.send(*(wire.publish(5, "cam/1", str(number).ljust(500000)) for number in range(50))).publish("end")
    numbers = []
    while (message := stalled.receive()).topic != "end":
        numbers.append(int(message.payload))
    assert numbers == sorted(set(numbers)) and numbers[-30:] == list(range(20, 50)) and len(numbers) < 40
    assert Admin(world).metrics()["mqtt_discarded_total"] == 50 - len(numbers)
    relay.stop()


def test_rate_limit_applies_to_early_and_unstored_messages(world):
    relay = clients.Relay(world, UNSTORED + "[limits]\nrate = 1\nmax_in_flight = 2")
    watcher = relay.raw().subscribe("#")
    for topic in "a", "cam/1":
        relay.raw(topic).send(*(wire.publish(5, topic, str(number)) for number in range(500))).settle()
        relay.relay.err.wait_match(f"event=mqtt_publish_delayed client={topic} .*code=rate_limited")
    assert Admin(world).metrics()["mqtt_delivered_total"] < 200
    relay.reload(UNSTORED + "[limits]\nmax_in_flight = 2")
    got = [watcher.receive() for _ in range(1000)]
    for topic in "a", "cam/1":
        assert [int(message.payload) for message in got if message.topic == topic] == list(range(500))
    relay.stop()


def test_subscribers_get_each_message_once_and_in_order(world):
    disk = machine.control(world)
    for seed in range(1 if lib.QUICK else 4):
        relay = clients.Relay(world, MIXED, data=f"relay{seed}")
        mix(relay, seed, lambda holds: setattr(disk, "holds_syncs", holds))


lib.main(globals())
