"""MQTT's default settings on small file systems."""
import glob
import os
import socket

from mqtt import clients, wire
from mqtt.retained import retained

import lib
import machine
import mirrors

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
        relay.relay.err.wait_for("event=nothing_to_delete")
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
        relay.relay.err.wait_for("event=nothing_to_delete")
        assert relay.info("up/data")["first"] == 1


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
        relay = Relay(world)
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
