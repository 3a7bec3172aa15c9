"""MQTT's default settings on small file systems."""
# sanitizers only in: all
import contextlib
import glob
import os
import shutil
import socket
import sqlite3

from mqtt import clients, wire
from mqtt.retained import retained

import admin
import lib
import machine
import mirrors
from admin import Admin

KEPT = {"version": 4, "clean": False}
MIB = 1 << 20


class Relay(clients.Relay):
    """It has the default segment size."""

    def __init__(self, world, config=""):
        super().__init__(world, config, data="disk/relay")

    def configure(self, config):
        self.config = self.world.write("relay.conf", clients.ANONYMOUS + config + "\n")

    def info(self, channel="mqtt"):
        return machine.info(self.world, self.relay, channel)


def ext4(world, size):
    os.truncate(world.write("image", ""), size)
    clients.run(world, "mkfs.ext4", "-q", world.path("image")).ends(lib.OK)
    return machine.mounted(world, "-o", "loop", world.path("image"))


def flood(relay, topics, count, size):
    """Returns when all are stored. Some have QoS 1, whose acks a store that stays full would hold back."""
    client = relay.raw(version=4)
    batch = min(count // len(topics), max(MIB // 4 // size, 1))
    for number in range(count // batch):
        topic = topics[number % len(topics)]
        client.send(wire.publish(4, topic, bytes(size)) * (batch - 1)).publish(topic, bytes(size))
    client.disconnect()


def check_serves(relay):
    sub = relay.raw().subscribe("live/#", qos=1)
    relay.raw(will=wire.will("live/will")).publish("live/0", qos=0).publish("live/1").close()
    for topic in "live/0", "live/1", "live/will":
        sub.receive(topic)


def check_flood(world, count, size):
    relay = Relay(world)
    flood(relay, ["camera"], count, size)
    check_serves(relay)
    kept = relay.info()
    assert kept["first"] > 1 and kept["head"] - kept["first"] > min(2 * MIB // size, 10000), kept
    relay.stop()
    relay.start()
    check_serves(relay)


def test_unread_traffic_does_not_fill_32_megabytes_of_ext4(world):
    with ext4(world, 32_000_000):
        check_flood(world, 60000, 1000)


@lib.long
def test_largest_messages_do_not_fill_the_disk(world):
    with ext4(world, 32_000_000):
        check_flood(world, 150, 1_000_000)


@lib.long
def test_keys_of_tiny_messages_do_not_fill_the_disk(world):
    with machine.small_disk(world, "8m"):
        check_flood(world, 1_000_000, 10)
        assert "keys_forgotten" in "".join(program.err.text() for program in world.programs)


@lib.long
def test_unread_traffic_does_not_fill_a_disk_that_holds_other_files(world):
    with machine.small_disk(world, "200m"):
        world.write("disk/other", bytes(160 * MIB))
        check_flood(world, 3000, 100_000)


def test_many_channels_share_the_disk_and_a_quiet_one_keeps_its_messages(world):
    names = [f"camera{number}" for number in range(30)]
    with machine.small_disk(world, "32m"):
        relay = Relay(world, "".join(f'[topic "{name}"]\nchannel = {name}\n' for name in names + ["limited"]) +
                      '[channel "limited"]\nread = any\nwrite = any\nmax_bytes = 1GiB\n'
                      '[channel "*"]\nread = any\nwrite = any\n')
        relay.raw("sleeper", **KEPT).subscribe("cmd", qos=1).disconnect()
        relay.raw().publish("cmd", "stop")
        flood(relay, ["limited"], 60, 50_000)
        flood(relay, names, 1500, 50_000)
        relay.raw("sleeper", **KEPT).receive("cmd", "stop")
        assert [relay.info(name)["first"] > 1 for name in ("mqtt", "limited", names[0])] == [False, False, True]


def test_newest_messages_stay_while_the_index_is_behind(world):
    segments = "[store]\nsegment_size = 1MiB\n"
    with machine.small_disk(world, "128m"):
        relay = Relay(world, segments + '[channel "mqtt"]\nread = any\nwrite = any\nmax_bytes = 1GiB')
        flood(relay, ["camera"], 200, 50_000)
        relay.stop()
        world.write("disk/other", bytes(shutil.disk_usage(world.path("disk")).free - 8 * MIB))
        relay.start()
        client = relay.raw().publish("tick")
        relay.configure(segments)  # the channel will give way
        with contextlib.closing(sqlite3.connect(world.path("disk/relay/store/index.db"), lib.HANG)) as index:
            index.execute("BEGIN IMMEDIATE")
            for _ in range(8):  # each reload ends the pause between trims
                assert admin.request(admin.Admin(world, "disk/relay").socket, "/api/v1/reload", "POST")[0] == 200
                client.publish("tick").publish("tick")
        first = lib.until(lambda: relay.info()["first"], lambda seq: seq > 1)
        assert (200 - first) * 50_000 > 5 * MIB, first


def fill_with_backlog(world, relay, channel):
    """On a busy machine, the store also refuses sends for a while because its index is behind."""
    while True:
        pub = world.pub(relay.relay.uri, channel, "--count", "900", "--size", "50000", "--retry-limit", "2s")
        assert "store_full" in pub.ends(lib.NEGATIVE)[1]
        if relay.relay.events("nothing_to_delete"):
            return


def test_backlog_of_a_bridge_is_kept_and_holds_its_publisher_back_until_it_is_sent(world):
    cloud = clients.Mosquitto(world)
    cloud.stop()
    with machine.small_disk(world, "32m"):
        relay = Relay(world, f'[topic "up"]\nchannel = up\n[bridge "cloud"]\npush = up\n'
                             f'broker = mqtt://127.0.0.1:{cloud.port}\n')
        flood(relay, ["up"], 300, 50_000)
        flood(relay, ["camera"], 500, 50_000)
        fill_with_backlog(world, relay, "up")
        relay.relay.err.wait_match("event=nothing_to_delete .*up waits for its bridge")
        relay.stop()
        relay.start()
        fill_with_backlog(world, relay, "up")  # a restart may free enough segments to end the shortage
        assert relay.info("up")["first"] == 1
        cloud.start()
        flood(relay, ["up"], 300, 50_000)
        check_serves(relay)
        assert not relay.relay.events("bridge_lost")


def test_backlog_for_a_peer_is_kept_through_a_restart(world):
    with machine.small_disk(world, "32m"), socket.create_server(("127.0.0.1", 0)) as silent:
        depot = mirrors.peer(world, "depot", f"uri = twofold://{world.id('depot')}@127.0.0.1:{silent.getsockname()[1]}")
        relay = Relay(world, depot + '[topic "#"]\nchannel = up/data\n'
                                     '[bridge "fleet"]\npeer = depot\npush = up/* fleet/*\n')
        fill_with_backlog(world, relay, "up/data")
        relay.stop()
        relay.start()
        fill_with_backlog(world, relay, "up/data")  # a restart may free enough segments to end the shortage
        assert relay.info("up/data")["first"] == 1


@contextlib.contextmanager
def refusing_channel(world):
    """Yields a relay whose channel `up` refuses every message until make_room. Other topics have room."""
    with machine.small_disk(world, "24m"):
        relay = Relay(world, '[topic "up/#"]\nchannel = up\n[channel "*"]\nread = any\nwrite = any\nmax_bytes = 1GiB')
        relay.raw().publish("up/changed", "old", retain=True).publish("up/cleared", "old", retain=True)
        flood(relay, ["up/camera"], 160, 50_000)
        restart_on_crowded_disk(relay)  # it may use all that is left, to replace the segments that the flood has taken
        restart_on_crowded_disk(relay)
        yield relay


def restart_on_crowded_disk(relay):
    relay.stop()
    relay.world.write("disk/other", b"")
    relay.world.write("disk/other", bytes(shutil.disk_usage(relay.world.path("disk")).free - MIB // 2))
    start_short_of_room(relay)


def start_short_of_room(relay):
    relay.start()
    lib.until(Admin(relay.world, "disk/relay").status, lambda status: "short_of_room" in status["store"])


def make_room(world):
    os.unlink(world.path("disk/other"))


def stored_after_filling(relay):
    return relay.stored("up", "--from", "163")


def test_waiting_wills_and_earlier_connections_do_not_hold_up_other_channels(world):
    with refusing_channel(world) as relay:
        watcher = relay.raw().subscribe("alarm", qos=1)
        relay.raw("door", will=wire.will("up/state", "off", qos=1))
        door = relay.raw("door", will=wire.will("alarm", "gone", qos=1))
        door.publish("up/state", "on", qos=0, retain=True).publish("up/state", "not stored", qos=0)
        door.subscribe("cmd").publish("alarm", "1")
        door.send(wire.publish(5, "up/reading", "reading", 1, 9)).settle()
        relay.raw("door").subscribe("cmd").publish("alarm", "2", qos=2)
        for body in "1", "gone", "2":
            watcher.receive("alarm", body)
        assert stored_after_filling(relay) == []
        make_room(world)
        relay.raw("door").publish("up/reading", "last")
        assert stored_after_filling(relay) == ["off", "on", "reading", "last"]


def test_resent_qos_2_publish_is_not_acknowledged_while_its_channel_refuses(world):
    with refusing_channel(world) as relay:
        watcher = relay.raw().subscribe("alarm", qos=1)
        relay.raw("door", **KEPT).send(wire.publish(4, "up/reading", "once", 2, 1)).settle()
        door = relay.raw("door", **KEPT)
        door.send(wire.publish(4, "up/reading", "once", 2, 1, dup=True), wire.publish(4, "alarm", "", 1, 2))
        watcher.receive("alarm")
        door.settle()
        make_room(world)
        door.expect(wire.PUBREC, id=1)
        door.expect(wire.PUBACK, id=2)
        assert stored_after_filling(relay) == ["once"]


def test_retained_qos_0_that_a_channel_refused_is_stored_once_after_restarts(world):
    with refusing_channel(world) as relay:
        client = relay.raw()
        for topic, body in ("up/changed", "new"), ("up/cleared", ""), ("up/replaced", "older"):
            client.publish(topic, body, qos=0, retain=True)
        client.disconnect()
        for end in relay.stop, relay.kill:
            end()
            start_short_of_room(relay)
            assert retained(relay) == {"up/changed": "new", "up/replaced": "older"}
        assert Admin(world, "disk/relay").status()["mqtt"]["retained"] == 2
        make_room(world)
        relay.raw().publish("up/replaced", "newer", retain=True)
        stored = lib.until(lambda: stored_after_filling(relay), lambda bodies: {"new", ""} <= set(bodies))
        relay.kill()
        relay.start()
        assert retained(relay) == {"up/changed": "new", "up/replaced": "newer"}
        assert stored_after_filling(relay) == stored


def test_retained_qos_0_will_that_a_channel_refused_survives_a_kill(world):
    with refusing_channel(world) as relay:
        relay.raw("door", will=wire.will("up/changed", "offline", retain=True)).disconnect(4)
        lib.until(Admin(world, "disk/relay").status, lambda status: status["mqtt"]["not_stored"])
        client = relay.raw()
        for _ in range(4):  # each takes a commit, and the checkpoint needs fewer
            client.publish("alarm", "")
        relay.kill()
        start_short_of_room(relay)
        lib.until(lambda: retained(relay)["up/changed"] == "offline")


def fill_tables(relay, rounds, count, size):
    """Each round replaces all retained messages, and all queued ones."""
    for number in range(rounds):
        for name in "ab":
            relay.raw(name, version=4).disconnect()
            relay.raw(name, **KEPT).subscribe("state/#", qos=1).disconnect()
        client = relay.raw(version=4)
        batch = max(min(100, MIB // 4 // size), 1)
        for first in range(0, count, batch):
            client.send(*(wire.publish(4, f"state/{first + each}", bytes([number + 1]) * size, 1, each + 1, retain=True)
                          for each in range(batch)))
            for _ in range(batch):
                client.expect(wire.PUBACK)
        client.disconnect()


def check_tables(world, rounds, count, size):
    with ext4(world, 32_000_000):
        relay = Relay(world, '[channel "mqtt"]\nmax_bytes = 4MiB')  # the sessions keep copies of what this deletes
        fill_tables(relay, rounds, count, size)
        check_serves(relay)
        assert relay.relay.events("mqtt_not_retained") and relay.relay.events("mqtt_queue_full")
        relay.stop()
        relay.start()
        check_serves(relay)
        assert relay.raw().subscribe("state/0").receive().payload[0] == rounds
        assert relay.raw("a", **KEPT).receive("state/0").payload[0] == rounds


def test_queues_and_retained_messages_do_not_fill_the_disk(world):
    check_tables(world, 2, 600, 50_000)


@lib.long
def test_changing_queues_and_small_retained_messages_do_not_fill_the_disk(world):
    check_tables(world, 8, 100_000, 100)


@lib.long
def test_changing_queues_and_large_retained_messages_do_not_fill_the_disk(world):
    check_tables(world, 12, 40, 1_000_000)


def test_store_with_more_retained_messages_than_the_default_keeps_them(world):
    with machine.small_disk(world, "32m"):
        relay = Relay(world, "retained_bytes = 64MiB")  # the earlier default
        fill_tables(relay, 1, 80, 50_000)
        relay.stop()
        relay.configure("")
        relay.start()
        relay.raw().publish("state/0", "x" * 60_000, retain=True).publish("state/new", "1", retain=True)
        assert len(retained(relay)) == 81


def test_store_with_large_segments_keeps_its_messages_while_there_is_room(world):
    with machine.small_disk(world, "128m"):
        relay = Relay(world, "[store]\nsegment_size = 16MiB\n"
                             '[channel "mqtt"]\nread = any\nwrite = any\nmax_bytes = 1GiB')  # the earlier defaults
        flood(relay, ["camera"], 500, 100_000)
        relay.stop()
        relay.configure("")
        relay.start()
        flood(relay, ["camera"], 200, 100_000)
        assert relay.info()["first"] == 1
        assert max(map(os.path.getsize, glob.glob(world.path("disk/relay/store/log/*.log")))) == MIB
        flood(relay, ["camera"], 800, 100_000)
        check_serves(relay)


@lib.long
def test_disk_that_was_filled_under_the_earlier_defaults_recovers(world):
    with machine.small_disk(world, "128m"):
        relay = Relay(world, "[store]\nsegment_size = 16MiB\n"
                             '[channel "mqtt"]\nread = any\nwrite = any\nmax_bytes = 1GiB')
        pub = world.pub(relay.relay.uri, "mqtt", "--count", "2000", "--size", "100000", "--retry-limit", "2s")
        assert "store_full" in pub.ends(lib.NEGATIVE)[1]
        relay.stop()
        relay.configure("")
        relay.start()
        flood(relay, ["camera"], 1500, 100_000)
        check_serves(relay)


lib.main(globals())
