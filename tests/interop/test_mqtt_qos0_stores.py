"""QoS 0 on a full disk, and on PostgreSQL."""
import os
import socket
import threading

from mqtt import bridged, clients, wire
from mqtt.mixed import MIXED, mix
from mqtt.retained import retained

import lib
import machine
from admin import Admin
from postgres import with_servers


def frames(topic, count, size=20000):
    return [wire.publish(5, topic, str(number).ljust(size)) for number in range(count)]


def send_in_background(client, packets):
    thread = threading.Thread(target=client.send, args=packets, daemon=True)
    thread.start()
    return thread


def flow(client, watcher, topic, count):
    sender = send_in_background(client, frames(topic, count))
    assert [int(watcher.receive(topic).payload) for _ in range(count)] == list(range(count))
    sender.join()


def test_full_disk_delivers_qos_0_and_counts_it_as_not_stored(world):
    with machine.small_disk(world, "48m"):
        relay = clients.Relay(world, data="disk/relay")
        admin = Admin(world, "disk/relay")
        car = relay.raw("car").publish("a", "first")
        watcher = relay.raw("watcher").subscribe("#")
        machine.fill_disk(world)
        flow(car, watcher, "cam", 600)
        counts = lib.until(lambda: relay.stored() and admin.status()["mqtt"],
                           lambda mqtt: mqtt["received"] + mqtt["not_stored"] == 601)
        assert counts["not_stored"] > 300 and counts["stalled_clients"] == counts["publishes_delayed"] == 0
        assert admin.metrics()["mqtt_not_stored_total"] == counts["not_stored"]
        admin.command("status").out.wait_for(f"{counts['not_stored']} not stored")
        relay.relay.err.wait_match("event=mqtt_not_stored client=car channel=mqtt code=store_full")

        car.send(wire.publish(5, "acked", "x" * 500000, 1, 1))  # it waits, and QoS 0 of other topics passes it
        flow(car, watcher, "cam", 200)
        relay.raw(will=wire.will("gone", "will")).publish("state", "kept" * 100000, qos=0, retain=True).close()
        watcher.receive("state")
        watcher.receive("gone", "will")
        relay.raw().subscribe("state").receive("state", retain=True)

        relay.stop()
        relay.start()
        car, watcher = relay.raw("car"), relay.raw("watcher").subscribe("cam")
        flow(car, watcher, "cam", 200)
        os.unlink(world.path("disk/filler"))
        car.publish("a", "acked").publish("a", "stored again", qos=0).settle()
        assert relay.stored()[-1] == "stored again"
        relay.stop()


def test_bridged_topic_holds_its_publisher_back_on_a_full_disk(world):
    with socket.create_server(("127.0.0.1", 0)) as probe:
        nobody = f"127.0.0.1:{probe.getsockname()[1]}"
    key = world.id("depot")
    peer = f'[peer "depot"]\nkey = {key}\nuri = twofold://{key}@{nobody}\n[bridge "fleet"]\npeer = depot\n'
    config = (clients.ANONYMOUS + '[topic "up"]\nchannel = up/data\n' + peer + "push = up/* fleet/*\n" +
              bridged.section("mqtt://" + nobody, "push = cloud"))
    with machine.small_disk(world, "64m"):
        relay = clients.Relay(world, config, data="disk/relay")
        admin = Admin(world, "disk/relay")
        watcher = relay.raw().subscribe("local")
        publishers = {topic: relay.raw(topic).publish(topic, "first") for topic in ("up", "cloud")}
        machine.fill_disk(world)
        senders = [send_in_background(client, frames(topic, 300)) for topic, client in publishers.items()]
        lib.until(lambda: [row["stalled"] for row in admin.status()["mqtt"]["connections"]
                           if row["queued_bytes"] >= 1 << 20], lambda stalls: stalls == ["store_full"] * 2)
        assert admin.metrics()["mqtt_not_stored_total"] == 0
        flow(relay.raw(), watcher, "local", 100)
        os.unlink(world.path("disk/filler"))
        for sender, client in zip(senders, publishers.values()):
            sender.join()
            client.publish("end")
        assert [body.strip() for body in relay.stored("up/data")] == ["first", *map(str, range(300))]
        relay.stop()


def test_store_that_is_behind_slows_the_publisher(world):
    disk = machine.control(world)
    relay = clients.Relay(world)
    admin, car = Admin(world), relay.raw("car")
    disk.holds_syncs = 1
    sender = send_in_background(car, frames("cam", 600))
    row = lib.until(lambda: admin.status()["mqtt"]["connections"][0], lambda row: row["queued_bytes"] >= 1 << 20)
    assert row["queued_bytes"] < 5 << 18
    disk.holds_syncs = 0
    sender.join()
    car.publish("end")
    assert (admin.metrics()["mqtt_received_total"], admin.metrics()["mqtt_not_stored_total"]) == (601, 0)
    relay.stop()


@with_servers
def test_qos_0_flows_during_a_database_outage(world, start):
    server = start("fsync = off")
    relay = clients.Relay(world, clients.ANONYMOUS, "--store", server.url)
    admin, watcher, car = Admin(world), relay.raw().subscribe("#"), relay.raw("car").publish("a", "before")
    watcher.receive("a", "before")
    server.stop()
    flow(car, watcher, "cam", 200)
    relay.raw("new").publish("state", "kept", qos=0, retain=True)
    watcher.receive("state", "kept")
    admin.wait_metric("mqtt_not_stored_total", 201)
    relay.raw().subscribe("state").receive("state", "kept", retain=True)
    server.start()
    car.publish("a", "acked").publish("a", "after", qos=0)
    watcher.receive("a", "acked")
    watcher.receive("a", "after")
    assert [body for body in relay.stored() if body != "kept"] == ["before", "acked", "after"]
    watcher.settle()
    relay.stop()


@with_servers
def test_relays_agree_on_retained_values_after_a_database_outage(world, start):
    server = start("fsync = off")
    a, b = (clients.Relay(world, clients.ANONYMOUS, "--store", server.url, data=name) for name in "ab")
    near, far = a.raw().subscribe("#"), b.raw().subscribe("#")
    car, other = a.raw("car", will=wire.will("gone")), b.raw()
    for topic in "door", "alarm":
        car.publish(topic, "old", retain=True)
        far.receive(topic)
        near.receive(topic)
    server.stop()
    values = [("door", "ajar"), ("here", "older"), ("there", "older"), ("alarm", ""), ("door", "open")]
    for count, (topic, value) in enumerate(values, 1):
        car.publish(topic, value, qos=0, retain=True)
        near.receive(topic, value)
        Admin(world, "a").wait_metric("mqtt_not_stored_total", count)
    car.send(wire.publish(5, "here", "newer", 1, 1, True)).settle()
    other.send(wire.publish(5, "there", "newer", 1, 1, True)).settle()
    server.start()
    got = {}
    while got != {"alarm": b"", "door": b"open", "here": b"newer", "there": b"newer"}:
        message = far.receive()
        assert message.payload != b"ajar"
        got[message.topic] = message.payload
    assert {near.receive().topic for _ in range(2)} == {"here", "there"}
    for relay in a, b:
        assert retained(relay) == {"door": "open", "here": "newer", "there": "newer"}
        for client in [near, far] * 2:  # nothing came twice, and both relays have read the markers of retained()
            client.receive("end")

    server.stop()
    car.publish("door", "unsaved", qos=0, retain=True)
    Admin(world, "a").wait_metric("mqtt_not_stored_total", len(values) + 1)
    a.stop()  # it does not wait for the database
    b.stop()


def test_newest_retained_values_are_stored_once_the_disk_has_room(world):
    with machine.small_disk(world, "48m"):
        relay = clients.Relay(world, data="disk/relay")
        car = relay.raw("car", will=wire.will("online", "no", retain=True)).publish("alarm", "on", retain=True)
        watcher, admin = relay.raw().subscribe("cam"), Admin(world, "disk/relay")
        machine.fill_disk(world)
        flow(car, watcher, "cam", 600)
        for value in "older", "newest":  # together they exceed the queue of a publisher
            car.send(*(wire.publish(5, f"map/{number}", value.ljust(400000), retain=True) for number in range(4)))
        car.publish("alarm", "", qos=0, retain=True)
        flow(car, watcher, "cam", 100)
        lib.until(lambda: relay.stored() and admin.status()["mqtt"],
                  lambda mqtt: mqtt["received"] + mqtt["not_stored"] >= 710)
        car.close()
        relay.raw().subscribe("online").receive("online", "no")
        os.unlink(world.path("disk/filler"))
        lib.until(lambda: [body.strip() for body in relay.stored()],
                  lambda bodies: bodies.count("newest") == 4 and {"", "no"} <= set(bodies) and "older" not in bodies)
        relay.kill()
        relay.start()
        assert retained(relay) == {"online": "no", **{f"map/{number}": "newest".ljust(400000) for number in range(4)}}
        relay.stop()


@with_servers
def test_only_a_sole_relay_of_a_database_defers_its_commits(world, start):
    server = start("fsync = off")
    a = clients.Relay(world, clients.ANONYMOUS, "--store", server.url, data="a")
    near, car = a.raw().subscribe("t"), a.raw("car")
    for number in range(100):
        car.publish("t", str(number), qos=0, retain=True)
        near.receive("t", str(number))
    assert len(a.stored()) == 100
    assert int(server.sql("SELECT count(DISTINCT xmin::text) FROM twofold.message")) < 50
    b = clients.Relay(world, clients.ANONYMOUS, "--store", server.url, data="b")
    assert retained(b) == {"t": "99"}
    far = b.raw().subscribe("t", retain_handling=2)
    for number in range(100, 200):  # at 4 s each, this would outlast the test's time
        car.publish("t", str(number), qos=0)
        for client in near, far:
            client.receive("t", str(number))
    near.settle()
    a.stop()
    b.stop()


@with_servers
def test_subscribers_get_each_message_once_and_in_order_on_postgresql(world, start):
    mix(clients.Relay(world, MIXED, "--store", start("fsync = off").url), 7, lambda holds: None)


lib.main(globals())
