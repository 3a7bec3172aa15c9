"""What MQTT subscribers get: subscription options, flow control, and persistent sessions across kill -9."""
from mqtt import clients, wire

import lib


def persistent(relay, name, version=5, present=True, **options):
    client = relay.raw(name, version, clean=False, **{"session_expiry": 3600, **options})
    assert client.connack.session_present == present
    return client


def test_subscription_options_and_client_limits(world):
    relay = clients.Relay(world, clients.ANONYMOUS + "filters = 3\n")
    pub = relay.raw("pub")

    both = relay.raw("overlap").subscribe("a/#", qos=0, subscription_id=7).subscribe("a/+", qos=2, subscription_id=300)
    pub.publish("a/b", "one", qos=2, retain=True, message_expiry=100, content_type="text")
    got = both.receive("a/b", "one", qos=2, retain=False).properties
    assert sorted(got["subscription_id"]) == [7, 300] and 90 < got["message_expiry"] <= 100
    assert got["content_type"] == "text"
    assert both.unsubscribe("a/+", "none") == [0, 0x11]
    pub.publish("a/c", "two", qos=2)
    both.receive("a/c", "two", qos=0, properties={"subscription_id": [7]})
    both.subscribe("b", "c", "d", "b", granted=[0, 0, 0x97, 0])

    kept = relay.raw("kept").subscribe("a/b", qos=1, retain_handling=1, retain_as_published=True)
    kept.receive("a/b", "one", qos=1, retain=True)
    kept.subscribe("a/b", qos=1, retain_handling=1, retain_as_published=True).subscribe("+/b", retain_handling=2)
    pub.publish("a/b", "three", retain=True)
    kept.receive("a/b", "three", retain=True)
    kept.subscribe("a/b").receive("a/b", "three", qos=0, retain=True)

    local = relay.raw("local").subscribe("chat", qos=1, no_local=True).publish("chat", "own")
    relay.raw("other").publish("chat", "other")
    local.receive("chat", "other")

    small = relay.raw("small", maximum_packet_size=30, receive_maximum=2).subscribe("s", qos=1)
    for body in ("x" * 30, "1", "2", "3"):
        pub.publish("s", body)
    first, _ = small.receive("s", "1", ack=False), small.receive("s", "2", ack=False)
    small.settle().ack(first)
    third = small.receive("s", "3", ack=False)
    small.send(wire.ack(wire.PUBCOMP, third.id)).is_closed(0x82)
    relay.relay.err.wait_for("event=mqtt_discarded client=small")

    short = relay.raw("short", topic_alias_maximum=1).subscribe("long/#")
    pub.publish("long/1").publish("long/2").publish("long/1")
    for topic, properties in (("long/1", {"topic_alias": 1}), ("long/2", {}), ("", {"topic_alias": 1})):
        short.receive(topic, properties=properties)

    # Retained messages come first, and one that is replaced meanwhile comes only in its new state.
    for name in "123":
        pub.publish("r/" + name, "old", retain=True)
    slow = relay.raw("slow", receive_maximum=1).subscribe("r/#", qos=1)
    first = slow.receive("r/1", "old", ack=False, retain=True)
    pub.publish("r/2", "new", retain=True)
    slow.ack(first)
    slow.receive("r/3", "old", retain=True)
    slow.receive("r/2", "new", retain=False)
    relay.stop()


def test_persistent_sessions_survive_reconnects_and_a_crash(world):
    relay = clients.Relay(world)
    pub = relay.raw("pub").publish("before", "retained", qos=2, retain=True)
    away = [persistent(relay, f"away{version}", version, False).subscribe("t/#", qos=1) for version in wire.VERSIONS]
    for client in away:
        client.disconnect()
    persistent(relay, "cleaned", present=False).subscribe("#").disconnect()
    relay.raw("cleaned").disconnect()
    exact = persistent(relay, "exact", present=False).subscribe("t/#", "before", qos=2)
    pub.publish("t/0", qos=0).publish("t/1", qos=2).publish("t/2", qos=2).publish("t/3", qos=2)
    retained = exact.receive("before", ack=False)
    exact.receive("t/0")
    done, released, unanswered = (exact.receive(f"t/{i}", ack=False) for i in (1, 2, 3))
    exact.ack(done)
    exact.send(wire.ack(wire.PUBREC, released.id)).expect(wire.PUBREL, id=released.id)

    late = persistent(relay, "away5", receive_maximum=1)
    first = late.receive("t/1", ack=False, qos=1, dup=False)
    late.subscribe("late", qos=1).unsubscribe("late")
    pub.publish("late", "too early")
    late.subscribe("late", qos=1)
    pub.publish("late", "in time")
    relay.kill()
    relay.start()

    late = persistent(relay, "away5")
    late.receive("t/1", dup=True, id=first.id)
    assert [late.receive().topic for _ in range(2)] == ["t/2", "t/3"]
    late.receive("late", "in time")
    paho = relay.paho("away4", version=4, clean=False)
    assert paho.session_present and [paho.receive().topic for _ in range(3)] == ["t/1", "t/2", "t/3"]
    persistent(relay, "cleaned", present=False)

    for _ in range(2):
        exact = persistent(relay, "exact")
        exact.expect(wire.PUBREL, id=released.id)
        exact.receive("before", "retained", ack=False, id=retained.id, dup=True, retain=True)
        exact.receive("t/3", ack=False, id=unanswered.id, dup=True, qos=2)
    exact.send(wire.ack(wire.PUBCOMP, released.id))
    exact.ack(retained)
    exact.ack(unanswered)
    exact.settle()
    late.settle()
    relay.stop()
    relay.start()
    relay.raw("pub").publish("t/last")
    persistent(relay, "exact").receive("t/last")
    persistent(relay, "away5").receive("t/last")


def test_shared_subscriptions_take_turns_and_lose_nothing(world):
    relay = clients.Relay(world)
    pub = relay.raw("pub").publish("job/retained", "not for groups", retain=True)
    members = [persistent(relay, f"member{version}", version, False).subscribe("$share/g/job/#", qos=2, granted=[1])
               for version in wire.VERSIONS]
    other = relay.paho("other").subscribe("$share/h/job/#")
    for number in range(4):
        pub.publish(f"job/{number}", qos=2)
        members[number % 2].receive(f"job/{number}", qos=1, ack=number < 2)
        other.receive(f"job/{number}")
    members[0].close()
    members[1].receive("job/2")
    members[1].disconnect()
    pub.publish("job/skipped", qos=0).publish("job/4").publish("job/5")
    relay.kill()
    relay.start()

    narrow = persistent(relay, "member5", receive_maximum=1)
    while (got := narrow.receive(ack=False)).topic != "job/3":  # a crash may repeat what was acknowledged
        narrow.ack(got)
    wide = persistent(relay, "member4", 4)
    wide.receive("job/4")
    wide.receive("job/5")
    wide.unsubscribe("$share/g/job/#")
    narrow.unsubscribe("$share/g/job/#")
    relay.raw("pub").publish("job/for nobody")
    wide.subscribe("$share/g/job/#", qos=1).publish("job/6").receive("job/6")
    relay.stop()


lib.main(globals())
