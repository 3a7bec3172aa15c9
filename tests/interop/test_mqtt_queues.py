"""What a session is owed: queues that outlive retention, the cost of catching up, and changed filters."""
import time

from mqtt import clients, wire
from mqtt.retained import trim

import lib
import machine
from admin import Admin
from postgres import with_servers

SMALL = '[channel "mqtt"]\nmax_count = 50\n'


def config(keys="", channel=SMALL):
    return clients.ANONYMOUS + keys + "\n" + channel


def resume(relay, name="car", **options):
    return relay.raw(name, clean=False, session_expiry=3600, **options)


def leave(relay, name, *filters):
    resume(relay, name).subscribe(*filters, qos=1).disconnect()


def send(client, messages, qos=1):
    messages = list(messages)
    for first in range(0, len(messages), 100):
        batch = messages[first:first + 100]
        client.send(*(wire.publish(5, topic, str(body), qos, n + 1) for n, (topic, body) in enumerate(batch)))
        for _ in batch if qos else ():
            client.expect(wire.PUBACK)


def evict(relay):
    """Publishes unread frames until retention has deleted all earlier messages from the channel."""
    pub = relay.raw().publish("cam", "oldest frame")

    def is_gone():
        send(pub, [("cam", "frame")] * 300, qos=0)
        pub.publish("cam", "frame")
        try:
            return "oldest frame" not in relay.stored()
        except AssertionError as error:
            assert "gap: trimmed" in str(error), error  # retention has overtaken the reader
            return False

    lib.until(is_gone)
    pub.disconnect()


def drain(relay, name="car", topic="cmd/car", client=None):
    """The bodies that a session gets before a new message."""
    client = client or resume(relay, name)
    relay.raw().publish(topic, "end").disconnect()
    bodies = list(iter(lambda: client.receive().payload.decode(), "end"))
    client.disconnect()
    return bodies


def numbers(*bounds):
    return [str(number) for number in range(*bounds)]


def test_unread_traffic_evicts_no_commands_even_across_a_kill(world):
    relay = clients.Relay(world, config())
    admin = Admin(world)
    leave(relay, "car", "cmd/car")
    leave(relay, "worker", "$share/g/job")
    silent = resume(relay, "silent").subscribe("cmd/silent", qos=2)
    pub = relay.raw().publish("cmd/silent", "unacknowledged", qos=2)
    first = silent.receive("cmd/silent", ack=False)
    send(pub, [(topic, n) for n in range(5) for topic in ("cmd/car", "job")])
    evict(relay)
    send(pub, [(topic, 5) for topic in ("cmd/car", "job")])
    relay.kill()
    relay.start()
    evict(relay)
    assert drain(relay) == drain(relay, "worker", "job") == numbers(6)
    resume(relay, "silent").receive("cmd/silent", "unacknowledged", id=first.id, dup=True)
    assert admin.metrics()["mqtt_missed_total"] == 0
    relay.stop()
    relay.start()
    assert drain(relay) == []
    relay.stop()


def test_queue_of_a_moved_topic_outlives_retention_and_a_restart(world):
    relay = clients.Relay(world, config())
    leave(relay, "car", "cmd/car")
    send(relay.raw(), [("cmd/car", n) for n in range(5)])
    relay.reload(config() + '[topic "cmd/#"]\nchannel = commands\n')
    relay.stop()
    relay.start()
    evict(relay)
    relay.stop()
    relay.start()
    assert drain(relay) == numbers(5)
    relay.stop()


def test_channel_is_the_queue_beyond_max_queued(world):
    relay = clients.Relay(world, config("max_queued = 3"))
    leave(relay, "car", "cmd/car")
    send(relay.raw(), [("cmd/car", n) for n in range(5)])
    evict(relay)
    relay.relay.err.wait_for("event=mqtt_queue_full client=car")
    send(relay.raw(), [("cmd/car", n) for n in range(5, 10)])
    relay.stop()
    relay.start()
    assert drain(relay) == numbers(3) + numbers(5, 10)
    relay.relay.err.wait_for("event=mqtt_gap client=car channel=mqtt messages=2 reason=trimmed")
    relay.stop()


def test_copies_end_at_the_total_limit_and_none_is_evicted(world):
    relay = clients.Relay(world, config("queued_bytes = 100KiB"))
    leave(relay, "first", "big")
    leave(relay, "car", "cmd/car")
    send(relay.raw(), [("big", str(n).ljust(10000)) for n in range(8)])
    evict(relay)
    send(relay.raw(), [("cmd/car", str(n).ljust(5000)) for n in range(6)])
    evict(relay)
    assert 80000 < Admin(world).metrics()["mqtt_queued_bytes"] <= 102400
    assert [body.strip() for body in drain(relay)] == numbers(3)
    assert [body.strip() for body in drain(relay, "first", "big")] == numbers(8)
    relay.relay.err.wait_for("event=mqtt_gap client=car channel=mqtt messages=3 ")
    relay.stop()


def test_expiry_trim_delete_and_max_age_end_queued_messages(world):
    relay = clients.Relay(world, config())
    leave(relay, "car", "cmd/car")
    relay.raw().publish("cmd/car", "trimmed").publish("cmd/car", "kept").publish("cmd/car", "stale", message_expiry=1)
    expires = time.time() + 1.1
    evict(relay)
    machine.channel(world, relay.relay, "trim", "mqtt", "--before", "2").succeeds()
    relay.kill()
    relay.start()
    lib.until(lambda: time.time() > expires)
    assert drain(relay) == ["kept"]

    relay.raw().publish("cmd/car", "deleted")
    evict(relay)
    machine.channel(world, relay.relay, "delete", "mqtt").succeeds()
    assert drain(relay) == []

    relay.raw().publish("cmd/car", "aged")
    evict(relay)
    relay.reload(config(channel=SMALL + "max_age = 1s\n"))
    aged = time.time() + 3.5
    lib.until(lambda: time.time() > aged)
    assert drain(relay) == []
    relay.stop()


def test_queue_holds_only_what_its_client_may_read(world):
    acl = world.write("acl", "pattern write #\npattern read cmd/#\n")
    relay = clients.Relay(world, config(f"max_queued = 3\nacl_file = {acl}"))
    leave(relay, "car", "#")
    send(relay.raw(), [("secret", "secret")] * 5 + [("cmd/old", "withdrawn"), ("cmd/car", "allowed")])
    evict(relay)
    world.write("acl", "pattern write #\npattern read cmd/%c\n")
    relay.reload(config(f"max_queued = 3\nacl_file = {acl}"))
    assert drain(relay) == ["allowed"]
    relay.stop()


def test_returning_sessions_read_only_their_own_messages(world):
    relay = clients.Relay(world)
    admin, cars = Admin(world), [f"car{n}" for n in range(20)]
    for car in cars:
        leave(relay, car, f"cmd/{car}")
    for restarts in False, True:
        pub = relay.raw()
        send(pub, [(f"cmd/{car}", 0) for car in cars])
        send(pub, [("other", "x")] * 3000, qos=0)
        send(pub, [(f"cmd/{car}", 1) for car in cars])
        if restarts:
            relay.stop()
            relay.start()
        resume(relay, "probe").disconnect()
        before = admin.metrics()["deliveries_total"]
        assert [drain(relay, car, f"cmd/{car}") for car in cars] == [numbers(2)] * len(cars)
        assert admin.metrics()["deliveries_total"] - before < 200
    relay.stop()


def test_newest_retained_value_follows_the_backlog(world):
    relay = clients.Relay(world)
    leave(relay, "car", "s/#")
    pub = relay.raw().publish("s/early", "early", qos=0, retain=True)
    send(pub, [("s/n", n) for n in range(30)])
    pub.publish("s/state", "offline", retain=True).publish("s/state", "online", qos=0, retain=True).publish("other")
    car = resume(relay, receive_maximum=2).subscribe("s/#", qos=1)
    bodies = drain(relay, topic="s/n", client=car)
    assert bodies[-2:] == ["offline", "online"] and bodies.count("early") == 1
    assert [body for body in bodies[:-2] if body != "early"] == numbers(30)
    relay.stop()


def test_queued_messages_outlast_a_change_of_their_filter(world):
    relay = clients.Relay(world)
    for change in "downgrade", "unsubscribe", "kill":
        leave(relay, change, "t")
        send(relay.raw(), [("t", n) for n in range(600)])
        car = resume(relay, change)
        if change != "downgrade":
            car.unsubscribe("t")
            relay.raw().publish("t", "not subscribed")
        car.subscribe("t", qos=int(change == "unsubscribe"))
        if change == "kill":
            relay.kill()
            relay.start()
            car = resume(relay, change)
        assert drain(relay, topic="t", client=car) == numbers(600), change
    relay.stop()


@with_servers
def test_queues_on_postgresql_outlive_the_trims_of_another_relay(world, start):
    url = start("fsync = off").url
    a, b = (clients.Relay(world, config(), "--store", url, data=name) for name in "ab")
    for name in "car", "mover", "orphan", "trimmed":
        leave(a, name, f"cmd/{name}")
    leave(a, "worker", "$share/g/job")
    b.raw().publish("cmd/trimmed", "trimmed")
    send(b.raw(), [(topic, n) for n in range(3) for topic in ("cmd/car", "cmd/mover", "cmd/orphan", "job")])
    evict(b)
    machine.channel(world, b.relay, "trim", "mqtt", "--before", "2").succeeds()
    assert drain(a, "trimmed", "cmd/trimmed") == []
    assert drain(b, "mover", "cmd/mover") == numbers(3)
    a.kill()
    a.start()
    assert drain(a) == drain(a, "worker", "job") == numbers(3)
    b.raw().publish("cmd/orphan", "3")
    a.stop()
    evict(b)
    assert drain(b, "orphan", "cmd/orphan") == numbers(4)
    trim(world, b)
    b.stop()


lib.main(globals())
