"""Retained messages through trims and crashes, their limits, and the states of peers under $SYS."""
import contextlib
import signal
import sqlite3

from mqtt import clients
from mqtt.retained import retained, trim

import lib
import machine
import mirrors
import tables
from admin import Admin


def test_retained_messages_survive_trims_and_kills(world):
    relay = clients.Relay(world, clients.ANONYMOUS + '[channel "mqtt"]\nmax_count = 10\n')
    wanted = {"door": "open", "long/" + "x" * 4000: "y" * 100000}
    client = relay.raw().publish("light", "on", retain=True)
    for topic, payload in wanted.items():
        client.publish(topic, payload, retain=True)
    relay.pub("-t", "noise", "-m", "x", "--repeat", "100").succeeds()
    lib.until(lambda: machine.info(world, relay.relay, "mqtt")["first"] > 3)
    relay.kill()
    relay.start()
    assert retained(relay) == {**wanted, "light": "on"}
    relay.pub("-t", "light", "-n", "-r", "-q", "1").succeeds()
    trim(world, relay)
    relay.pub("-t", "door", "-m", "shut", "-r", "-q", "1").succeeds()
    relay.kill()
    relay.start()
    assert retained(relay) == {**wanted, "door": "shut"}
    machine.channel(world, relay.relay, "delete", "mqtt").succeeds()
    assert retained(relay) == {}
    relay.stop()
    relay.start()
    assert retained(relay) == {}


def test_quiet_retained_messages_survive_the_compaction_of_their_table(world):
    relay = clients.Relay(world)
    wanted = {"quiet": "1", "large": "x" * 5000, "cleared": "1"}
    changes = dict(wanted)
    for number in range(8):
        client = relay.raw()
        for topic, payload in changes.items():
            client.publish(topic, payload, retain=True)
        wanted.update(changes)
        trim(world, relay)
        changes = {"cleared": "", "busy": str(number) * 50000}
        if number % 3 == 1:
            relay.kill()
            relay.start()
    relay.stop()
    with contextlib.closing(sqlite3.connect(world.path("relay/store/index.db"))) as index:
        assert index.execute("SELECT first FROM channels WHERE CAST(name AS TEXT) = '$retained'").fetchone()[0] > 1
    relay.start()
    del wanted["cleared"]
    assert retained(relay) == wanted


def test_unacknowledged_retained_message_is_sent_again_before_newer_ones(world):
    def connect(name):
        return relay.raw(name, clean=False, session_expiry=600)

    relay = clients.Relay(world)
    sender = relay.raw().subscribe("end", qos=1)
    for topic in "changed", "cleared", "same":
        sender.publish(topic, "old", retain=True)
    for name in "early", "late":
        client = connect(name).subscribe("changed", "cleared", "same", qos=2)
        ids = [client.receive(payload="old", ack=False).id for _ in range(3)]
        client.disconnect()
    sender.publish("changed", "mid", retain=True).publish("changed", "new", retain=True).publish("cleared", retain=True)
    sender.publish("end").receive("end")
    newer = ("changed", "mid"), ("changed", "new"), ("cleared", "")
    client = connect("early")
    for topic, number in zip(("changed", "cleared", "same"), ids):
        client.receive(topic, "old", dup=True, retain=True, id=number)
    for topic, payload in newer:
        client.receive(topic, payload, dup=False)
    relay.stop()
    relay.start()
    client = connect("late")
    for topic, payload in ("same", "old"), *newer:
        client.receive(topic, payload)
    client.settle()


def test_message_over_the_limit_is_delivered_but_not_retained(world):
    relay = clients.Relay(world, clients.ANONYMOUS + "retained = 1\n")
    client = relay.raw().subscribe("b").publish("a", "1", retain=True).publish("b", "2", retain=True)
    client.receive("b", "2")
    assert retained(relay) == {"a": "1"}
    relay.relay.err.wait_for("event=mqtt_not_retained")
    assert Admin(world).metrics()["mqtt_retained_refused_total"] == 1


def test_state_of_each_peer_is_retained_and_announced(world):
    relay = clients.Relay(world, clients.ANONYMOUS + mirrors.peer(world, "van"))
    prefix = "$SYS/twofold/peers/"
    watcher = relay.raw().subscribe(prefix + "van")
    watcher.receive(prefix + "van", "down", retain=True)
    van = world.sub(relay.relay.uri, "c", key="van")
    watcher.receive(prefix + "van", "up")
    van.signal(signal.SIGINT)
    watcher.receive(prefix + "van", "down")
    assert retained(relay) == {}
    relay.reload(clients.ANONYMOUS)
    watcher.receive(prefix + "van", "")

    watcher.subscribe(prefix + "car")
    tables.enroll(world, world.twofold("invite", "--data", "relay").ends(0)[0].decode().strip(), "car").ends(0)
    while watcher.receive(prefix + "car").payload != b"down":
        pass
    relay.kill()
    relay.start()
    watcher = relay.raw().subscribe(prefix + "+")
    watcher.receive(prefix + "car", "down")
    world.twofold("peer", "rm", "car", "--data", "relay").ends(0)
    watcher.receive(prefix + "car", "")
    assert retained(relay, "$SYS/twofold/#") == {}
    relay.stop()


def test_retained_messages_keep_their_place_among_those_that_are_sent_again(world):
    relay = clients.Relay(world, clients.ANONYMOUS + '[topic "other"]\nchannel = other\n')
    pub = relay.raw().publish("state/a", "1", retain=True).publish("state/b", "1", retain=True)
    car = relay.raw("car", 4, clean=False).subscribe("cmd", "other", qos=1)
    sent = []
    for topic in "other", "cmd", "state/a", "cmd", "other", "state/b", "cmd":
        if topic.startswith("state"):
            car.subscribe(topic, qos=1)
        else:
            pub.publish(topic)
        sent.append(car.receive(topic, ack=False).id)
    for restarts in False, True:
        car.close()
        if restarts:
            relay.stop()
            relay.start()
        car = relay.raw("car", 4, clean=False)
        again = [car.receive(ack=False, dup=True).id for _ in sent]
        assert [again[2], again[5]] == [sent[2], sent[5]] and {*again[:2]} == {*sent[:2]} and again[6] == sent[6], again


lib.main(globals())
