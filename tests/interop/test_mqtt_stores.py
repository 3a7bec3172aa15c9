"""Sessions and retained messages on a full disk, in a backup, and on PostgreSQL."""
import os
import signal
from collections.abc import Callable

from mqtt import clients, wire
from mqtt.retained import retained, trim

import lib
import machine
import mirrors
from admin import Admin
from postgres import Server, with_servers

KEPT = {"version": 4, "clean": False}


def fill_store(world, relay):
    pub = world.pub(relay.relay.uri, "mqtt", "--count", "100000", "--size", "20000", "--retry-limit", "100ms")
    pub.ends(lib.NEGATIVE)


def test_full_disk_locks_out_neither_consumers_nor_trims(world):
    with machine.small_disk(world, "24m"):
        relay = clients.Relay(world, data="disk/relay")
        admin = Admin(world, "disk/relay")
        relay.raw().publish("small", "1", retain=True)
        trim(world, relay)
        relay.raw("consumer", **KEPT).subscribe("data", qos=1).disconnect()
        relay.raw().publish("data", "first")
        relay.raw().publish("large", "x" * 900000, retain=True)
        machine.fill_disk(world)
        fill_store(world, relay)
        relay.raw("consumer", **KEPT).receive("data", "first")
        for number in range(1000):  # until their part of the reserve is used up
            relay.raw("consumer", will=wire.will("gone"), **KEPT).disconnect()
            if number % 10 == 0 and (stalled := admin.metrics()["mqtt_records_stalled"]):
                break
            if number % 100 == 99:
                fill_store(world, relay)  # the index may have caught up and freed a segment
        assert stalled == 1  # not read again, since the relay may free some room by itself
        relay.raw("consumer", will=wire.will("gone"), **KEPT).subscribe("data", qos=1).disconnect()
        trim(world, relay)
        os.unlink(world.path("disk/filler"))
        admin.wait_metric("mqtt_records_waiting", 0)
        relay.raw().publish("other")
        trim(world, relay)
        relay.kill()
        relay.start()
        assert retained(relay) == {"small": "1", "large": "x" * 900000}
        relay.raw().publish("data", "later")
        relay.raw("consumer", **KEPT).receive("data", "later")


def test_backup_has_sessions_and_retained_messages(world):
    relay = clients.Relay(world)
    relay.raw("consumer", **KEPT).subscribe("data", qos=1).disconnect()
    client = relay.raw()
    for number in range(4):  # enough for a compaction of the table
        client.publish("trimmed", str(number) * 50000, retain=True)
        trim(world, relay)
    client.publish("replayed", "1", retain=True)
    world.twofold("backup", "--without-secrets", "--data", "relay", "backup").succeeds()
    relay.kill()
    world.twofold("restore", "--data", "restored", "backup").succeeds()
    relay = clients.Relay(world, data="restored")  # with a new key
    assert retained(relay) == {"trimmed": "3" * 50000, "replayed": "1"}
    relay.raw().publish("data", "new")
    relay.raw("consumer", **KEPT).receive("data", "new")


@with_servers
def test_relays_of_one_database_get_retained_messages_that_were_trimmed_meanwhile(world, start):
    url = start("fsync = off").url
    a, b = (clients.Relay(world, clients.ANONYMOUS, "--store", url, data=name) for name in "ab")
    a.raw("consumer", **KEPT).subscribe("data", qos=1).disconnect()
    client = a.raw().publish("kept", "1", retain=True).publish("cleared", "1", retain=True)
    assert retained(b) == {"kept": "1", "cleared": "1"}
    assert b.raw("consumer", **KEPT).connack.session_present
    b.stop()
    client.publish("cleared", "", retain=True).publish("missed", "2", retain=True)
    trim(world, a)
    b.start()
    assert retained(b) == {"kept": "1", "missed": "2"}

    b.relay.signal(signal.SIGSTOP)
    client.publish("kept", "", retain=True).publish("stopped", "3", retain=True)
    trim(world, a)
    b.relay.signal(signal.SIGCONT)
    wanted = {"missed": "2", "stopped": "3"}
    lib.until(lambda: retained(b, live=True) == wanted)

    a.kill()
    b.kill()
    assert retained(clients.Relay(world, clients.ANONYMOUS, "--store", url, data="new")) == wanted
    a.start()
    assert a.raw("consumer", **KEPT).connack.session_present and retained(a) == wanted


def test_slow_subscriber_gets_all_retained_messages(world):
    count = 3000 if lib.QUICK else 100000
    relay = clients.Relay(world)
    client = relay.raw()
    client.send(*(wire.publish(5, f"t/{number}", "x" * 500, retain=True) for number in range(count))).publish("stored")
    trim(world, relay)
    relay.kill()
    relay.start()
    stalled = relay.raw().subscribe("t/#")
    assert len(retained(relay)) == count
    assert len({stalled.receive().topic for _ in range(count)}) == count


def test_vehicle_leaves_room_for_the_retained_messages_of_another(world):
    routes = '[topic "cars/{sender}/#"]\nchannel = fleet\n'
    peers = mirrors.peer(world, "a") + mirrors.peer(world, "b")
    relay = clients.Relay(world, clients.ANONYMOUS + "retained = 4\n" + peers + routes)
    for sender, topic in "a1", "a2", "a3", "b1":
        meta = f'{{"topic":"{topic}","retain":true}}'
        world.pub(relay.relay.uri, "fleet", "--meta", meta, "x", key=sender).succeeds()
    machine.channel(world, relay.relay, "trim", "fleet", "--before", "5").succeeds()
    relay.kill()
    relay.start()
    assert list(retained(relay)) == ["cars/a/1", "cars/a/2", "cars/b/1"]


def test_peer_with_one_route_is_degraded(world):
    relay = clients.Relay(world, clients.ANONYMOUS + mirrors.peer(world, "van"))
    sub = relay.sub("-t", "$SYS/twofold/peers/van", format="%p")
    world.sub(relay.relay.uri_via(world.forwarder(relay.relay, "--udp-drop", "100")), "c", key="van")
    sub.out.wait_for("> degraded")


@with_servers
def test_state_of_a_peer_shows_at_the_other_relays(world, start):
    url = start().url
    here, there = (clients.Relay(world, clients.ANONYMOUS, "--store", url, data=name) for name in "ab")
    ticket = world.twofold("invite", "van", "--data", "b").ends(lib.OK)[0].decode().strip()
    world.twofold("enroll", ticket, "-i", world.key("van")).ends(lib.OK)
    watcher = here.raw().subscribe("$SYS/twofold/peers/van")

    def wait_state(state):
        while watcher.receive().payload.decode() != state:
            pass
    van = world.sub(there.relay.uri, "c", key="van")
    wait_state("up")
    van.signal(signal.SIGINT)
    wait_state("down")
    world.sub(there.relay.uri_via(world.forwarder(there.relay, "--udp-drop", "100")), "c", key="van")
    wait_state("degraded")
    there.kill()
    wait_state("down")


def check_offline_sessions_keep_out_no_clean_client(world: lib.World, *options: str) -> None:
    relay = clients.Relay(world, clients.ANONYMOUS + "sessions = 2\n", *options)
    for name in "one", "two":
        relay.raw(name, **KEPT).subscribe("t", qos=1).disconnect()
    relay.raw("", 4).publish("t", "owed")
    relay.stop()
    relay.start()
    relay.raw("three", reason=3, **KEPT)
    relay.relay.err.wait_match("level=warn event=mqtt_session_limit .*client=three .*offline sessions")
    reader = relay.raw("reader", will=wire.will("w", "gone")).subscribe("t")
    writer = relay.raw("", 4).publish("t", "kept")
    reader.receive("t", "kept")
    relay.raw("too many", reason=0x88)
    relay.relay.err.wait_match("level=warn event=mqtt_session_limit .*connected clients")
    returned = relay.raw("one", **KEPT)
    for body in "owed", "kept":
        returned.receive("t", body)
    writer.settle()


def test_offline_sessions_keep_out_no_clean_client(world: lib.World) -> None:
    check_offline_sessions_keep_out_no_clean_client(world)


@with_servers
def test_offline_sessions_keep_out_no_clean_client_on_postgres(world: lib.World, start: Callable[..., Server]) -> None:
    check_offline_sessions_keep_out_no_clean_client(world, "--store", start("fsync = off").url)


lib.main(globals())
