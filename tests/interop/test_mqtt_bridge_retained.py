"""Retained messages pass a bridge in both directions, also after outages, restarts and changes of its rules."""
import re

from mqtt import bridged, clients
from mqtt.bridged import section
from mqtt.limited import Limited
from mqtt.retained import retained

import lib
import manual


def pull_all(relay, cloud, marker):
    """Returns when everything that the broker has sent so far is stored."""
    relay.bridge(state="running")
    cloud.publish("cfg/marker", marker)
    lib.until(lambda: relay.bridge()["pull"]["sent"] > 0)  # the first stored message creates the channel
    lib.until(relay.stored, lambda bodies: marker in bodies)


def check_pulled_values(world, version):
    broker = clients.Mosquitto(world)
    cloud = broker.raw("cloud")
    for topic in "door", "cleared", "missed", "same":
        cloud.publish("cfg/" + topic, "closed", retain=True)
    relay = bridged.Relay(world, clients.ANONYMOUS + section(broker, "pull = cfg/#", version), listeners=("mqtt",))
    pull_all(relay, cloud, "started")
    cloud.publish("cfg/door", "open", retain=True).publish("cfg/door", "open", retain=True)
    cloud.publish("cfg/cleared", "", retain=True)
    relay.counts("pull", sent=8)
    assert retained(relay) == {"cfg/door": "open", "cfg/missed": "closed", "cfg/same": "closed"}
    relay.stop()
    cloud.publish("cfg/door", "closed", qos=0, retain=True).publish("cfg/missed", "", qos=0, retain=True).settle()
    relay.start()
    pull_all(relay, cloud, "restarted")
    relay.counts("pull", sent=2)
    assert retained(relay) == dict.fromkeys(("cfg/door", "cfg/missed", "cfg/same"), "closed"), "absence deletes nothing"
    cloud.publish("cfg/door", "open", retain=True)
    relay.counts("pull", sent=3)
    relay.kill()
    cloud.publish("cfg/door", "closed", qos=0, retain=True).settle()
    relay.start()
    pull_all(relay, cloud, "killed")
    assert retained(relay)["cfg/door"] == "closed"
    relay.stop()


def test_values_cross_in_both_directions_with_a_relay_as_the_broker(world):
    broker = clients.Relay(world, data="broker")
    cloud = broker.raw("cloud").subscribe("state/#", qos=1).publish("cfg/limit", "80", retain=True)
    rules = section(broker, "pull = cfg/#\npush = state/#")
    relay = bridged.Relay(world, clients.ANONYMOUS + rules, listeners=("mqtt",))
    relay.counts("pull", sent=1)
    relay.raw("sensor").publish("state/door", "open", retain=True)
    cloud.receive("state/door", "open")
    assert retained(relay, live=True) == retained(broker, live=True) == {"cfg/limit": "80", "state/door": "open"}


def test_pulled_values_are_current_in_version_3(world):
    check_pulled_values(world, 4)


def test_pulled_values_are_current_in_version_5(world):
    check_pulled_values(world, 5)


def test_pulled_value_is_current_after_a_connect_without_the_bridge_flag(world):
    broker = Limited()
    relay = bridged.Relay(world, section(broker, "pull = door", 4))
    relay.bridge(state="running")
    for body, is_replay in ("closed", True), ("closed", True), ("open", False), ("closed", True):
        broker.publish("door", body, retain=is_replay)
    relay.counts("pull", sent=3)
    assert relay.stored() == ["closed", "open", "closed"]


def check_pushed_values(world, version, listeners):
    def sent_since(count, marker):
        """The retained messages since `count`, once the bridge has no more to send."""
        relay.put("st/marker", marker)
        broker.wait_for(marker)
        return sorted(got.payload.decode() for got in broker.taken[count:] if got.retain)

    broker, base = Limited(), clients.ANONYMOUS if listeners else ""
    relay = bridged.Relay(world, base + section(broker, "push = st/# e/", version), listeners=listeners)
    relay.put("st/fw", "1.0", "1.1", retain=True)
    relay.put("st/gone", "soon", retain=True)
    world.pub(relay.relay.uri, "mqtt", "--meta", '{"topic":"st/gone","retain":true}', "").succeeds()
    relay.put("other/mode", "eco", retain=True)
    relay.put("st/event", "not retained")
    relay.counts("push", sent=5, backlog=0)
    if listeners:
        relay.channel("trim", "mqtt", "--before", "6")

    broker.restart(keeps_state=False)
    lib.until(lambda: broker.retained == {"e/st/fw": b"1.1"})
    relay.counts("push", sent=6, backlog=0)
    relay.reload(base + section(broker, "push = st/# e/\npush = other/#", version))
    lib.until(lambda: "other/mode" in broker.retained)
    relay.counts("push", sent=1)
    relay.stop()
    relay.start()
    assert sent_since(5, "last") == ["1.1", "eco"]
    relay.stop()


def test_pushed_values_are_sent_again_from_the_listener(world):
    check_pushed_values(world, 4, ("mqtt",))


def test_pushed_values_are_sent_again_from_the_channel(world):
    check_pushed_values(world, 5, ())


def check_values_of_moved_topics(world, restarts, moves_back=False):
    broker = Limited()
    broker.take_connect = lambda *_: False
    config = clients.ANONYMOUS + section(broker, 'push = "#" car/')
    relay = bridged.Relay(world, config, listeners=("mqtt",))
    changes = {"door": ("closed", "open"), "fire": ("on", ""), "gas": ("", "leak")}
    relay.put("data", *["backlog"] * 20)
    device = relay.raw().publish("alarm/same", "kept", retain=True)
    for topic, (old, _) in changes.items():
        device.publish("alarm/" + topic, old, retain=True)
    relay.reload(config + '[topic "alarm/#"]\nchannel = alarm\n')
    device = relay.raw()
    for topic, (_, new) in changes.items():
        device.publish("alarm/" + topic, new, retain=True)
    if moves_back:
        relay.reload(config)
    if restarts:
        relay.kill()
    del broker.take_connect
    if restarts:
        relay.start()
    relay.counts("push", sent=27, backlog=0)
    assert broker.retained == {"car/alarm/same": b"kept", "car/alarm/door": b"open", "car/alarm/fire": b"",
                               "car/alarm/gas": b"leak"}


def test_topic_that_moves_to_another_channel_ends_on_its_newest_value(world):
    check_values_of_moved_topics(world, restarts=False)


def test_topic_that_moves_back_ends_on_its_newest_value(world):
    check_values_of_moved_topics(world, restarts=False, moves_back=True)


def test_topic_that_has_moved_ends_on_its_newest_value_after_a_crash(world):
    check_values_of_moved_topics(world, restarts=True)


def test_new_bridge_starts_at_the_present_with_the_retained_values(world):
    broker = Limited()
    relay = bridged.Relay(world, "")
    relay.put("gate/state", "open", "closed", retain=True)
    relay.put("gate/set", *["open"] * 5, qos=0)
    relay.reload(section(broker, "push = gate/#\nstart = new"))
    broker.wait_for("closed")
    relay.put("gate/set", "now")
    broker.wait_for("now")
    assert broker.bodies() == ["closed", "now"]


def test_value_that_passes_both_ways_is_not_stored_again(world):
    broker = clients.Mosquitto(world)
    cloud = broker.raw("cloud")
    relay = bridged.Relay(world, section(broker, "push = cfg/#\npull = cfg/#"))
    pull_all(relay, cloud, "started")
    relay.put("cfg/door", "open", retain=True)
    relay.counts("push", sent=1)
    relay.stop()
    relay.start()
    pull_all(relay, cloud, "restarted")
    assert relay.stored() == ["started", "open", "restarted"]


def test_values_that_have_crossed_agree_after_the_next_connect(world):
    broker = bridged.Scripted()
    relay = bridged.Relay(world, section(broker, "push = door\npull = door"))
    relay.put("door", "ours", retain=True)
    first = broker.accept(topic_alias_maximum=10)
    bridged.grant(first)
    first.publish("door", "theirs", retain=True).receive("door", "ours")
    relay.counts("push", sent=1)
    first.close()
    second = broker.accept(present=True, topic_alias_maximum=10)
    bridged.grant(second)
    second.publish("door", "ours", retain=True)
    assert relay.stored() == ["ours", "theirs", "ours"]


def test_replacing_vehicle_gets_the_retained_commands_and_no_others(world):
    def enroll(data, *options):
        ticket = world.twofold("invite", "--data", "depot", "car7", *options).succeeds().decode().strip()
        config = re.sub("options = .*", "", vehicle).replace("TICKET", ticket)
        car = bridged.Relay(world, config, data=data, listeners=("mqtt",))
        car.bridge(state="running")
        return car

    def command(topic, body, **options):
        depot.raw(username="backend", password="pw").publish("cars/car7/cmd/" + topic, body, **options).disconnect()

    vehicle, config = manual.example("mqtt-vehicle"), manual.example("mqtt-depot")
    config = re.sub("public_address = .*", "", config)
    clients.run(world, "mosquitto_passwd", "-c", "-b", "passwords", "backend", "pw").succeeds()
    depot = bridged.Relay(world, config.replace("/etc/twofold", world.folder), data="depot", listeners=("mqtt",))
    old = enroll("old", "--group", "cars")
    for topic, body in ("config", "1"), ("config", "2"), ("cleared", "1"), ("cleared", ""), ("limit", "80"):
        command(topic, body, retain=True)
    command("stop", "now")
    old.counts("pull", sent=6, backlog=0)
    old.stop()
    command("limit", "50", retain=True)
    new = enroll("new", "--replace")
    lib.until(lambda: retained(new, live=True), lambda values: values == {"cmd/config": "2", "cmd/limit": "50"})
    depot.stop()
    depot.start()
    command("last", "marker", retain=True)
    lib.until(lambda: "cmd/last" in retained(new, live=True))
    new.counts("pull", sent=3)
    depot.stop()


lib.main(globals())
