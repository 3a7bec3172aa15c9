"""One set of changes to a channel's history, against every kind of reader and a bridge's retained messages."""
import ctypes
import json
import pathlib
import shutil
import signal
import struct

from mqtt import bridged, clients, wire
from mqtt.retained import retained
from websocket import raw

import lib
import postgres

DOOMED = "doomed" * 20000  # so large that damage to it spares the other messages


def save(relay):
    relay.stop()
    relay.world.twofold("backup", "--data", "relay", "backup").succeeds()
    shutil.copytree(relay.world.path("relay/store"), relay.world.path("snapshot"))
    relay.start()


# Each change takes a running relay, and leaves it stopped.

def trim(relay):
    seq = next(row["seq"] for row in relay.messages() if row["body"] == DOOMED)
    relay.channel("trim", "mqtt", "--before", str(seq + 1))
    relay.stop()


def delete(relay):
    relay.channel("delete", "mqtt")
    relay.stop()


def restore(relay):
    relay.stop()
    shutil.rmtree(relay.world.path("relay/store"))
    relay.world.twofold("restore", "--data", "relay", "backup").succeeds()


def rollback(relay):
    relay.stop()
    shutil.rmtree(relay.world.path("relay/store"))
    shutil.copytree(relay.world.path("snapshot"), relay.world.path("relay/store"))


def damage(relay):
    relay.stop()
    for path in pathlib.Path(relay.world.path("relay/store")).rglob("*"):
        if path.is_file() and b"doomed" in (data := path.read_bytes()):
            path.write_bytes(data.replace(b"doomed", b"broken", 1))


# A reader's read(last) resumes at its position, and returns the bodies up to `last`. Its check_loss() asserts that it
# has been told of one missing message.

def receive_until(client, last):
    return [*iter(lambda: client.receive().payload.decode(), last), last]


class Cursor:
    def __init__(self, relay, channel="mqtt"):
        self.relay, self.channel, self.sub = relay, channel, None

    def read(self, last):
        self.sub = self.relay.world.sub(self.relay.relay.uri, self.channel, "--durable", "d", "--from", "first")
        self.sub.out.wait_for(last + "\n")
        self.sub.signal(signal.SIGTERM)
        self.sub.wait()
        return self.sub.out.wait_end().decode().split()

    def check_loss(self):
        self.sub.err.wait_for("seq 4 to 4")


class Page:
    def __init__(self, relay):
        self.relay, self.token, self.position, self.gaps = relay, relay.token(), {}, []

    def read(self, last):
        socket, bodies = raw.Raw(self.relay.ports["websocket"]).hello("mqtt", token=self.token, **self.position), []
        while last not in bodies:
            frame = socket.json()
            if frame["type"] == "error":
                assert frame["data"]["code"] == "invalid_watermark", frame
                self.position = {}
                return self.read(last)
            if frame["type"] == "gap":
                self.gaps.append((frame["data"]["first"], frame["data"]["last"]))
            else:
                bodies.append(frame["data"]["text"])
                self.position = {"watermark": frame["seq"], "epoch": socket.welcome["epoch"]}
        return bodies

    def check_loss(self):
        assert self.gaps == [(4, 4)]


class Session:
    def __init__(self, relay, topic_filter):
        self.relay, self.options = relay, {"client_id": topic_filter, "clean": False, "session_expiry": 3600}
        relay.raw(**self.options).subscribe(topic_filter, qos=1).disconnect()

    def read(self, last):
        client = self.relay.raw(**self.options)
        bodies = receive_until(client, last)
        client.settle().disconnect()
        return bodies

    def check_loss(self):
        self.relay.admin.wait_metric("mqtt_missed_total", 2)  # the session's and the group's


class Copy:
    """A bridge of `owner`."""

    def __init__(self, owner, name, direction, read_target):
        self.owner, self.name, self.direction, self.read_target = owner, name, direction, read_target

    def counts(self):
        return next(row for row in self.owner.admin.status()["bridges"] if row["name"] == self.name)[self.direction]

    def read(self, last):
        bodies = self.read_target(last)
        lib.until(self.counts, lambda counts: counts["backlog"] == 0)
        return bodies

    def check_loss(self):
        assert self.counts()["lost"] == 1


def check_readers(world, change, survivors):
    broker, depot = clients.Mosquitto(world), bridged.Relay(world, "", data="depot")
    cloud = broker.raw().subscribe("t", qos=1)
    alone = clients.ANONYMOUS
    linked = (f'{alone}[peer "depot"]\nkey = {depot.relay.node}\nuri = {depot.relay.uri}\n'
              '[bridge "up"]\npeer = depot\npush = mqtt pushed\n' + bridged.section(broker, "push = t"))
    relay = bridged.Relay(world, linked, listeners=("mqtt", "websocket"))
    depot.reload(f'[peer "car"]\nkey = {relay.relay.node}\nuri = {relay.relay.uri}\n[channel "mqtt"]\nhome = car\n'
                 '[bridge "down"]\npeer = car\npull = mqtt pulled\n')
    readers = {"cursor": Cursor(relay), "page": Page(relay), "session": Session(relay, "t"),
               "group": Session(relay, "$share/g/t"), "mirror": Cursor(depot),
               "push": Copy(relay, "up", "push", Cursor(depot, "pushed").read),
               "pull": Copy(depot, "down", "pull", Cursor(depot, "pulled").read),
               "broker": Copy(relay, "cloud", "push", lambda last: receive_until(cloud, last))}

    def check_all_read(*bodies, **exceptions):
        got = {name: reader.read(bodies[-1]) for name, reader in readers.items()}
        assert got == {**dict.fromkeys(readers, list(bodies)), **exceptions}, json.dumps(got)[:2000]

    relay.put("t", "saved")
    check_all_read("saved")
    save(relay)
    relay.put("t", "second", "third")
    check_all_read("second", "third")
    depot.stop()
    relay.stop()
    relay.configure(alone)
    relay.start()
    relay.put("t", DOOMED, "unread")
    change(relay)
    relay.start()
    relay.put("t", "last")
    relay.reload(linked)
    depot.start()
    starting_over = ("page", "mirror") if change in (restore, rollback) else ()  # their positions are not in the store
    check_all_read(*survivors, "last", **dict.fromkeys(starting_over, ["saved", "last"]))
    for reader in readers.values() if survivors else ():
        reader.check_loss()
    relay.stop()


def test_readers_report_a_trim(world):
    check_readers(world, trim, ["unread"])


@lib.long
def test_readers_report_damage(world):
    check_readers(world, damage, ["unread"])


@lib.long
def test_readers_continue_after_a_delete(world):
    check_readers(world, delete, [])


def test_readers_continue_after_a_restore(world):
    check_readers(world, restore, [])


@lib.long
def test_readers_continue_after_a_rollback(world):
    check_readers(world, rollback, [])


def write_ledger_of_release_0_3(world, values):
    xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits
    xxh3.restype, xxh3.argtypes = ctypes.c_uint64, (ctypes.c_char_p, ctypes.c_size_t)
    path = pathlib.Path(world.path("relay/mqtt-bridge-cloud"))
    hashes = [struct.pack(">Q", xxh3(text.encode(), len(text))) for pair in values.items() for text in pair]
    path.write_bytes(b"".join([path.read_bytes()[:8], wire.u16(1), wire.string("cfg/#"), *hashes]))


def check_pulled_value(world, change, version, repeats, is_upgrade=False, options=()):
    """The broker's retained value is served after the change. `repeats` messages are stored again, and only once."""
    broker = clients.Mosquitto(world)
    cloud = broker.raw().publish("cfg/limit", "old", retain=True).publish("cfg/other", "same", retain=True)
    alone = clients.ANONYMOUS + '[topic "cfg/other"]\nchannel = other\n'
    linked = alone + bridged.section(broker, "pull = cfg/#", version)
    relay = bridged.Relay(world, linked, *options, listeners=("mqtt",))
    values = {"cfg/limit": DOOMED, "cfg/other": "same"}

    def count_pulled():
        relay.bridge(state="running")
        device = relay.raw().subscribe("cfg/marker")
        cloud.publish("cfg/marker")
        device.receive("cfg/marker")
        relay.counts("pull", backlog=0, lost=0)
        return relay.bridge()["pull"]["sent"] - 1

    assert count_pulled() == 2
    relay.configure(alone)
    if change in (restore, rollback):
        save(relay)
    else:
        relay.stop()
        relay.start()
    cloud.publish("cfg/limit", DOOMED, retain=True, qos=int(version == 5))  # 3.1.1 would get a queued copy too
    cloud.settle()
    relay.reload(linked)
    assert count_pulled() == 1
    change(relay)
    if is_upgrade:
        write_ledger_of_release_0_3(world, values if version == 4 else {})
    relay.configure(alone)
    relay.start()
    relay.put("filler", *"12345")  # the channel passes its earlier head
    relay.reload(linked)
    assert count_pulled() == repeats
    assert retained(relay) == values
    relay.stop()
    relay.start()
    assert count_pulled() == 0
    relay.stop()


def test_pulled_value_is_renewed_after_a_restore_in_version_3(world):
    check_pulled_value(world, restore, 4, repeats=2)


def test_pulled_value_is_renewed_after_a_restore_in_version_5(world):
    check_pulled_value(world, restore, 5, repeats=2)


def test_pulled_value_is_renewed_after_a_rollback_in_version_3(world):
    check_pulled_value(world, rollback, 4, repeats=1)


@lib.long
def test_pulled_value_is_renewed_after_a_rollback_in_version_5(world):
    check_pulled_value(world, rollback, 5, repeats=1)


def test_pulled_value_is_renewed_after_a_delete(world):
    check_pulled_value(world, delete, 4, repeats=1)


@lib.long
def test_pulled_value_is_renewed_after_damage(world):
    check_pulled_value(world, damage, 4, repeats=1)


@lib.long
@postgres.with_servers
def test_pulled_value_is_renewed_after_a_delete_on_postgres(world, start):
    check_pulled_value(world, delete, 4, repeats=1, options=("--store", start("fsync = off").url))


def test_pulled_value_is_not_repeated_after_a_trim(world):
    check_pulled_value(world, trim, 4, repeats=0)


def test_pulled_value_is_not_repeated_after_an_upgrade(world):
    check_pulled_value(world, bridged.Relay.stop, 4, repeats=0, is_upgrade=True)


def test_pulled_value_is_renewed_after_an_upgrade_with_a_restore(world):
    check_pulled_value(world, restore, 4, repeats=2, is_upgrade=True)


lib.main(globals())
