"""The offline queues of MQTT sessions: priorities, stalled subscribers, expiry, and channels that change under them."""
import socket
import time

from mqtt import clients, wire

import lib
import machine
from postgres import with_servers

ALARMS = '[topic "alarm/#"]\nchannel = alarm\n[channel "alarm"]\npriority = high\n'


def persistent(relay, name="car", present=True, **options):
    client = relay.raw(name, clean=False, **{"session_expiry": 3600, **options})
    assert client.connack.session_present == present
    return client


def flood(client, topic, count, size):
    for first in range(0, count, 100):
        numbers = range(first, first + 100)
        client.send(*(wire.publish(5, topic, str(n).ljust(size), 1, n % 100 + 1) for n in numbers))
        for _ in numbers:
            client.expect(wire.PUBACK)


def channel(relay, command, name, *options):
    world = relay.world
    world.twofold("channel", command, "-i", world.key("pub"), relay.relay.uri, name, *options).succeeds()


def test_alarm_overtakes_the_backlog_of_a_stalled_subscriber(world):
    relay = clients.Relay(world, clients.ANONYMOUS + ALARMS)
    narrow = socket.socket()
    narrow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
    narrow.connect(("127.0.0.1", relay.port))
    stalled = wire.Connection(narrow).connect("stalled").subscribe("#", qos=0)
    quick = relay.raw("quick").subscribe("alarm/#", qos=1)
    pub = relay.raw("pub")
    flood(pub, "data", 1500, 4000)
    pub.publish("alarm/fire")
    quick.receive("alarm/fire")
    got = [stalled.receive() for _ in range(1501)]
    assert [message.topic for message in got].index("alarm/fire") < 64  # 256 KiB
    assert [int(message.payload) for message in got if message.topic == "data"] == list(range(1500))
    pub.publish("data", "live")
    stalled.receive("data", "live")
    relay.stop()


def test_sessions_and_messages_expire_also_across_a_restart(world):
    clock = machine.control(world)
    relay = clients.Relay(world, clients.ANONYMOUS + "sessions = 3\n")
    persistent(relay, "brief", False, session_expiry=200).subscribe("t", qos=1).disconnect()
    persistent(relay, "ended", False).disconnect(session_expiry=0)
    persistent(relay, present=False).subscribe("t", qos=1).disconnect()
    pub = relay.raw("pub").publish("t", "stale", message_expiry=1).publish("t", "fresh", message_expiry=1000)
    relay.raw("one too many", session_expiry=3600, reason=0x88)
    published = time.time()
    pub.disconnect()
    relay.stop()
    lib.until(lambda: time.time() > published + 1.1)
    relay.start()
    car = persistent(relay)
    assert 900 < car.receive("t", "fresh").properties["message_expiry"] < 1000
    car.disconnect()
    clock.passed_s += 200
    relay.raw().disconnect()  # the relay notices the time
    relay.relay.err.wait_for("event=mqtt_session_expired client=brief")
    persistent(relay, "ended", False)
    relay.reload(clients.ANONYMOUS + "session_expiry = 1s\n")
    relay.relay.err.wait_for("event=mqtt_session_expired client=car")
    persistent(relay, present=False)
    relay.stop()


def test_superseded_messages_are_no_gap(world):
    relay = clients.Relay(world, clients.ANONYMOUS + '[channel "mqtt"]\nlatest = yes\n')
    persistent(relay, present=False).subscribe("#", qos=1).disconnect()
    relay.raw("pub").publish("t", "1").publish("t", "2").publish("t", "3")
    channel(relay, "trim", "mqtt", "--before", "3")
    persistent(relay).receive("t", "3")
    relay.stop()
    assert not relay.relay.events("mqtt_gap") + relay.relay.events("mqtt_queue_full")


def test_trimmed_deleted_and_rerouted_channels(world):
    relay = clients.Relay(world)
    car = persistent(relay, present=False).subscribe("#", qos=2)
    pub = relay.raw("pub").publish("t", "1", qos=2)
    first = car.receive("t", "1", ack=False)
    car.close()
    pub.publish("t", "2").publish("t", "3")
    channel(relay, "trim", "mqtt", "--before", "3")
    car = persistent(relay)
    car.expect(wire.PUBREL, id=first.id)  # or the client would keep the packet id for ever
    car.send(wire.ack(wire.PUBCOMP, first.id)).receive("t", "3")
    relay.relay.err.wait_for("event=mqtt_gap client=car channel=mqtt messages=2 reason=trimmed")

    for meta in ('{"topic":"a/#"}', '{"topic":"t","qos":3}', '{"topic":"t"}'):
        world.pub(relay.relay.uri, "mqtt", "--meta", meta, "native").succeeds()
    car.receive("t", "native")
    relay.relay.err.wait_for("event=mqtt_undeliverable", 2)

    watcher = relay.raw("watcher").subscribe("#", qos=1)
    car.disconnect()
    pub.publish("t", "deleted")
    watcher.receive("t", "deleted")
    channel(relay, "delete", "mqtt")
    pub.publish("t", "new channel")
    watcher.receive("t", "new channel")

    world.pub(relay.relay.uri, "alarm", "--meta", '{"topic":"alarm/old"}', "before the route").succeeds()
    relay.reload(clients.ANONYMOUS + ALARMS)
    pub.publish("alarm/new")
    watcher.receive("alarm/new")
    relay.kill()
    relay.start()
    car = persistent(relay)
    car.receive("alarm/new")
    car.receive("t", "new channel")
    relay.reload(clients.ANONYMOUS)
    car.publish("alarm/back").receive("alarm/back")
    relay.stop()


def test_channel_that_cannot_be_created_is_reported_and_read_once_it_exists(world):
    limited = "[limits]\nchannels = 2\n" + clients.ANONYMOUS
    relay = clients.Relay(world, limited)
    watcher = relay.raw("watcher").subscribe("#", qos=1)
    world.pub(relay.relay.uri, "other", "takes the last place").succeeds()
    relay.reload(limited + ALARMS)
    relay.relay.err.wait_for("event=mqtt_channel_unavailable channel=alarm reason=store_full")
    watcher.subscribe("still/works").publish("t").receive("t")
    channel(relay, "delete", "other")
    world.pub(relay.relay.uri, "alarm", "--meta", '{"topic":"alarm/first"}', "x").succeeds()
    watcher.receive("alarm/first")
    relay.stop()


def test_group_keeps_a_message_that_only_an_absent_member_may_read(world):
    acl = world.write("acl", "pattern readwrite job/%c\npattern write job/#\n")
    relay = clients.Relay(world, clients.ANONYMOUS + f"acl_file = {acl}\n")
    persistent(relay, "a", False).subscribe("$share/g/job/+", qos=1).disconnect()
    other = relay.raw("b").subscribe("$share/g/job/+", qos=1)
    other.publish("job/nobody").publish("job/b").receive("job/b")
    other.publish("job/a").publish("job/nobody").publish("job/b").settle()
    member = persistent(relay, "a")
    member.receive("job/a")
    other.receive("job/b")
    member.settle()
    relay.stop()


@with_servers
def test_session_on_postgresql_catches_up_on_what_another_relay_stored(world, start):
    url = start().url
    here, there = (clients.Relay(world, clients.ANONYMOUS, "--store", url, data=name) for name in ("a", "b"))
    persistent(here, present=False).subscribe("t", qos=2).disconnect()
    pub = there.raw("pub")
    flood(pub, "t", 300, 10)
    here.kill()
    pub.publish("t", "300", qos=2, retain=True)
    here.start()
    car = persistent(here, receive_maximum=20)
    assert [int(car.receive().payload) for _ in range(301)] == list(range(301))
    pub.publish("t", "live")
    car.receive("t", "live")
    car.subscribe("t", qos=1).receive("t", "300", retain=True)
    car.disconnect()
    persistent(there)
    here.stop()
    here.start()
    pub.publish("t", "last")
    persistent(here).receive("t", "last")


lib.main(globals())
