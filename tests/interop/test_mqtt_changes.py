"""What is stored survives changed [topic] sections and new epochs, and a removed peer leaves nothing retained."""
from mqtt import bridged, clients, wire
from mqtt.retained import retained

import lib
from admin import Admin
from postgres import with_servers

KEPT = {"version": 4, "clean": False}


def routed(channel):
    return clients.ANONYMOUS + f'[topic "a/#"]\nchannel = {channel}\n'


def forge(world, relay, channel):
    world.pub(relay.relay.uri, channel, "--meta", '{"topic":"a/q"}', "forged").succeeds()


def restart(relay, config, end=clients.Relay.stop):
    end(relay)
    relay.configure(config)
    relay.start()


def test_backlogs_are_delivered_after_a_section_is_added_changed_and_removed(world):
    relay = clients.Relay(world)
    relay.raw("be", **KEPT).subscribe("a/#", qos=2).disconnect()
    relay.raw("member", **KEPT).subscribe("$share/g/a/#", qos=1).disconnect()
    steps = [("mqtt", clients.Relay.reload, routed("alarm")), ("alarm", restart, routed("other")),
             ("other", clients.Relay.reload, clients.ANONYMOUS)]
    for channel, change, config in steps:
        relay.raw().publish("a/q", channel, qos=2)
        change(relay, config)
        if channel != "mqtt":
            forge(world, relay, channel)
            relay.relay.err.wait_for(f"event=mqtt_undeliverable channel={channel}")
    relay.stop()
    relay.start()
    for name in "be", "member":
        client = relay.raw(name, **KEPT)
        messages = [client.receive("a/q", ack=False) for _ in steps]
        assert sorted(message.payload for message in messages) == [b"alarm", b"mqtt", b"other"]
        client.settle()
    relay.stop()


def test_publishes_that_wait_during_a_reload_are_delivered(world):
    limit = "[limits]\nmax_in_flight = 2\nrate = "
    relay = clients.Relay(world, clients.ANONYMOUS + limit + "1")  # even a slow disk exceeds this rate
    reader = relay.raw().subscribe("a/#")
    relay.raw().send(*(wire.publish(5, "a/q", str(number), qos=1, id=number + 1) for number in range(20)))
    relay.relay.err.wait_for("event=mqtt_publish_delayed")
    relay.reload(routed("alarm") + limit + "10")
    for number in range(20):
        reader.receive("a/q", str(number))


def test_retained_messages_keep_their_order_across_channels(world):
    relay = clients.Relay(world, routed("old"))
    restart(relay, routed("old"))
    client = relay.raw()
    for topic in "a/kept", "a/replaced", "a/cleared":
        client.publish(topic, "old", retain=True)
    relay.reload(clients.ANONYMOUS)
    client.publish("a/replaced", "new", retain=True).publish("a/cleared", "", retain=True)
    restart(relay, clients.ANONYMOUS, clients.Relay.kill)
    assert retained(relay) == {"a/kept": "old", "a/replaced": "new"}


def test_bridge_sends_its_backlog_after_sections_change(world):
    broker = bridged.Scripted()
    bridge = bridged.section(broker, 'push = "a/#"')
    relay = bridged.Relay(world, bridged.section("mqtt://127.0.0.1:1", 'push = "a/#"'))
    relay.put("a/q", "mqtt")
    restart(relay, bridged.section("mqtt://127.0.0.1:1", 'push = "a/#"') + '[topic "a/#"]\nchannel = alarm\n')
    relay.put("a/q", "alarm", channel="alarm")
    forge(world, relay, "mqtt")
    restart(relay, bridge + '[topic "a/#"]\nchannel = other\n')
    connection = broker.accept()
    assert sorted(connection.receive("a/q").payload for _ in range(2)) == [b"alarm", b"mqtt"]
    relay.counts("push", sent=2, backlog=0)


def test_restore_repeats_and_skips_nothing(world):
    relay = clients.Relay(world)
    readers = {"be": "a/#", "member": "$share/g/a/#"}
    for name, topic_filter in readers.items():
        relay.raw(name, **KEPT).subscribe(topic_filter, qos=2 if name == "be" else 1).disconnect()
    for data in "second", "third":
        relay.raw().publish("a/q", "read", qos=2)
        for name in readers:
            client = relay.raw(name, **KEPT)
            client.receive("a/q", "read")
            client.settle()
            client.disconnect()
        relay.raw().publish("a/q", "unread", qos=2)
        relay.stop()
        world.twofold("backup", "--without-secrets", "--data", relay.data, "to-" + data).succeeds()
        world.twofold("restore", "--data", data, "to-" + data).succeeds()
        relay = clients.Relay(world, data=data)
        relay.raw().publish("a/q", "new", qos=2)
        restart(relay, clients.ANONYMOUS, clients.Relay.kill)
        for name in readers:
            client = relay.raw(name, **KEPT)
            client.receive("a/q", "unread")
            client.receive("a/q", "new")
            client.settle()
            client.disconnect()
        assert Admin(world, data).metrics()["mqtt_missed_total"] == 0


def test_session_continues_when_the_epoch_began_without_the_listener(world):
    relay = clients.Relay(world)
    client = relay.raw("be", **KEPT).subscribe("a/#", qos=1)
    relay.raw().publish("a/q", "read")
    client.receive("a/q", "read")
    client.settle()
    client.disconnect()
    relay.raw().publish("a/q", "unread")
    relay.stop()
    world.twofold("backup", "--data", "relay", "backup").succeeds()
    world.twofold("restore", "--data", "restored", "backup").succeeds()
    plain = world.relay("--accept", "any", data="restored")  # the listener is off while the new epoch begins
    world.pub(plain.uri, "mqtt", "--meta", '{"topic":"a/q"}', "new").succeeds()
    plain.kill()
    client = clients.Relay(world, data="restored").raw("be", **KEPT)
    client.receive("a/q", "unread")
    client.receive("a/q", "new")


@with_servers
def test_session_and_bridge_continue_after_a_copy_to_postgres(world, start):
    broker = bridged.Scripted()
    config = clients.ANONYMOUS + bridged.section(broker, 'push = "a/#"')
    relay = bridged.Relay(world, config, listeners=("mqtt",))
    client = relay.raw("be", **KEPT).subscribe("a/#", qos=1).publish("a/q", "read", qos=0)
    client.receive("a/q", "read")
    client.settle()
    client.disconnect()
    connection = broker.accept()
    connection.receive("a/q", "read")
    relay.counts("push", sent=1, backlog=0)
    relay.stop()
    url = start("fsync = off").url
    world.twofold("store", "copy", "--data", "relay", url).succeeds()
    relay = clients.Relay(world, config, "--store", url)
    relay.raw().publish("a/q", "new")
    relay.raw("be", **KEPT).receive("a/q", "new")
    broker.accept().receive("a/q", "new")


def test_bridge_continues_after_a_restore_with_a_new_key(world):
    broker = bridged.Scripted()
    bridge = bridged.section(broker, 'push = "a/#"')
    relay = bridged.Relay(world, bridge)
    connection = broker.accept()
    relay.put("a/q", "sent")
    connection.receive("a/q", "sent")
    relay.counts("push", sent=1, backlog=0)
    relay.stop()
    world.twofold("backup", "--data", "relay", "backup").succeeds()
    world.twofold("restore", "--data", "restored", "backup").succeeds()
    bridged.Relay(world, bridge, data="restored").put("a/q", "new")
    broker.accept().receive("a/q", "new")


def test_new_filter_gets_the_rest_of_its_retained_messages_after_a_crash(world):
    relay = clients.Relay(world)
    topics = {f"a/{number}" for number in range(4)}
    for topic in topics:
        relay.raw().publish(topic, "1", retain=True)
    options = {"clean": False, "session_expiry": 60, "receive_maximum": 1}
    relay.raw("be", **options).subscribe("a/#", qos=1).receive(ack=False)
    restart(relay, clients.ANONYMOUS, clients.Relay.kill)
    client = relay.raw("be", **options)
    client.publish("a/end")
    while (message := client.receive()).topic != "a/end":
        topics.discard(message.topic)
    assert not topics
    client.disconnect()
    restart(relay, clients.ANONYMOUS)
    relay.raw("be", **options).publish("a/end").receive("a/end")


def test_retained_messages_end_with_their_peer_but_not_with_its_key(world):
    config = clients.ANONYMOUS + '[topic "cars/{sender}/#"]\nchannel = fleet\n[channel "*"]\nread = any\nwrite = any\n'
    depot = clients.Relay(world, config, data="depot")

    def join(name, data, *options):
        ticket = world.twofold("invite", "--data", "depot", name, *options).succeeds().decode().strip()
        car = clients.Relay(world, clients.ANONYMOUS + f'[peer "depot"]\nticket = {ticket}\n'
                            '[bridge "up"]\npeer = depot\npush = mqtt fleet\n', data=data)
        watcher = depot.raw().subscribe(f"cars/{name}/{data}")
        car.raw().publish(data, "1", retain=True)
        watcher.receive(f"cars/{name}/{data}")
        car.kill()

    def remove(name):
        world.twofold("peer", "rm", "--data", "depot", name).succeeds()

    join("car1", "a")
    join("car2", "b")
    join("car2", "c", "--replace")
    restart(depot, config, clients.Relay.kill)
    assert set(retained(depot, "cars/#")) == {"cars/car1/a", "cars/car2/b", "cars/car2/c"}
    remove("car1")
    assert set(retained(depot, "cars/#")) == {"cars/car2/b", "cars/car2/c"}
    depot.stop()
    plain = world.relay(data="depot")  # the listener is off
    remove("car2")
    plain.kill()
    for _ in range(2):
        depot.start()
        assert retained(depot, "cars/#") == {}
        depot.kill()


lib.main(globals())
