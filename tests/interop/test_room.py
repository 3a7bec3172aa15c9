"""What gives way when a store is short of room, on a small disk and in a small memory store."""
# sanitizers only in: all
# takes long
import contextlib
import os
import pathlib
import subprocess
import threading

from mqtt import bridged, clients, wire
from mqtt.limited import Limited

import admin
import lib
import machine
import manual
from lib import until

MIB = 1 << 20
SIZE = 24 * MIB  # so the headroom is 4 MiB
FRAME = 100_000
DEPOT = """\
[store]
kind = memory
[channel "cars/{peer}/*"]
write = {peer}
read = group:ops
manage = group:ops
max_bytes = 1MiB
[channel "cmd/{peer}"]
read = {peer}
write = group:ops
"""
VEHICLE = """\
[node]
accept = local
name = {name}
[store]
when_full = delete_sent
{store}
[peer "depot"]
ticket = {ticket}
[mqtt]
anonymous = yes
[topic "#"]
channel = up/data
[bridge "{section}"]
peer = depot
push = up/* cars/{{self}}/*
pull = cmd/{{self}} cmd
{more}
"""


class Relay(clients.Relay):
    """It has the default segment size."""

    def __init__(self, world, config):
        super().__init__(world, config, data="disk/relay", allow=())
        self.admin = admin.Admin(world, "disk/relay")

    def configure(self, config):
        self.config = self.world.write("relay.conf", config + "\n")

    @property
    def uri(self):
        return self.relay.uri.partition("?")[0]

    def send(self, channel, count=1, size=100, *options):
        return self.world.pub(self.uri, channel, "--count", str(count), "--size", str(size), *options)

    def fill(self, channel, size=FRAME, *options):
        """Leaves the publisher waiting. A disk store also refuses for a moment while its index is behind."""
        pub = self.send(channel, 2 * SIZE // size, size, *options)
        until(self.admin.status, lambda status: "short_of_room" in status["store"] and not status["ready"])
        return pub

    def info(self, channel):
        return machine.info(self.world, self, channel)

    def not_stored(self):
        return self.admin.metrics()["mqtt_not_stored_total"]


def gateway(world, store, more=""):
    return Relay(world, f"[node]\naccept = local\n[store]\n{store}\n{clients.ANONYMOUS}{more}")


class Fleet:
    def __init__(self, world, store, more=""):
        self.world, self.store, self.more = world, store, more
        self.depot = world.relay("-c", world.write("depot.conf", DEPOT), allow=(), data="depot")
        self.admin = admin.Admin(world, "depot")
        world.twofold("enroll", self.invite("alice", "--group", "ops"), "--as", "depot").ends(lib.OK)
        self.ticket = self.invite("car7")
        self.car = Relay(world, self.config())
        self.car.relay.err.wait_for("event=session_started")

    def invite(self, *arguments):
        return self.admin.command("invite", *arguments).ends(lib.OK)[0].decode().strip()

    def config(self, section="fleet", name="car7"):
        return VEHICLE.format(store=self.store, ticket=self.ticket, section=section, name=name, more=self.more)

    def wait_sent(self):
        until(lambda: self.car.admin.status()["bridges"][0]["push"], lambda push: push["sent"] > push["backlog"] == 0)

    def wait_row(self, reason):
        def row():
            return next(row for row in self.admin.status()["fleet"]["peers"] if row["name"] == "car7")
        return until(row, lambda row: reason in row["stall_reason"])

    def close(self, channel):
        """The depot refuses this channel from now on."""
        self.car.send("up/" + channel).ends(lib.OK)
        self.wait_sent()
        self.world.twofold("channel", "close", "depot", "cars/car7/" + channel).ends(lib.OK)

    def check_quiet_channels(self):
        self.world.pub(self.car.uri, "up/gps", "here").ends(lib.OK)
        self.world.twofold("pub", "depot", "cmd/car7", "stop").succeeds()
        for uri, channel, body in ("depot", "cars/car7/gps", b"here\n"), (self.car.uri, "cmd", b"stop\n"):
            sub = self.world.twofold("sub", uri, channel, "--from", "first", "--wait-for-channel", "-n", "1")
            assert sub.ends(lib.OK)[0] == body


def frames(relay, topic, count, size=FRAME):
    """Publishes at QoS 0, and waits until a subscriber has each."""
    client, watcher = relay.raw(version=4), relay.raw().subscribe(topic)
    for _ in range(count):
        client.send(wire.publish(4, topic, bytes(size)))
        watcher.receive(topic)
    client.disconnect()
    watcher.disconnect()


# -- delete_sent -------------------------------------------------------------------------------------------------------


def check_renamed_bridge_goes_on_deleting(world, store):
    fleet = Fleet(world, store)
    fleet.car.send("up/cam", 40).ends(lib.OK)
    until(lambda: fleet.car.info("up/cam")["cursors"])
    fleet.car.reload(fleet.config(section="depot"))
    fleet.car.send("up/cam", 2 * SIZE // FRAME, FRAME).ends(lib.OK)
    assert any(cursor["name"].startswith("bridge:fleet:") for cursor in fleet.car.info("up/cam")["cursors"])


def check_removed_push_filter_holds_no_later_messages(world, store):
    broker = Limited()
    relay = gateway(world, store, '[topic "alarm"]\nchannel = alarm\n' +
                    bridged.section(broker, "push = alarm\npush = data"))
    relay.raw().publish("data", "sent")
    broker.wait_for("sent")
    relay.reload(pathlib.Path(relay.config).read_text().replace("push = data", ""))
    relay.send("mqtt", SIZE // FRAME, FRAME).ends(lib.OK)


def check_removed_push_rule_does_not_stop_deleting_for_another_bridge(world, store):
    fleet = Fleet(world, store, bridged.section(Limited(), "push = data"))
    fleet.car.send("up/data").ends(lib.OK)
    fleet.wait_sent()
    fleet.car.reload(fleet.config().replace("push = up/*", "push = other/*"))
    fleet.car.send("up/data", SIZE // FRAME, FRAME).ends(lib.OK)


def test_vehicle_with_a_new_key_goes_on_deleting(world):
    with machine.small_disk(world, str(SIZE)):
        fleet = Fleet(world, "")
        fleet.car.send("up/cam", 40).ends(lib.OK)
        fleet.wait_sent()
        fleet.car.stop()
        os.unlink(world.path("disk/relay/key"))
        fleet.ticket = fleet.invite("car8")
        fleet.car.configure(fleet.config(name="car8"))
        fleet.car.start()
        fleet.car.send("up/cam", 2 * SIZE // FRAME, FRAME).ends(lib.OK)


def check_pull_of_a_peer_keeps_its_messages_and_the_depot_is_told(world, store):
    fleet = Fleet(world, store)
    car, key = fleet.car, fleet.car.uri.removeprefix("twofold://").partition("@")[0]
    car.send("up/cam").ends(lib.OK)
    config = f'[peer "car"]\nkey = {key}\nuri = {car.uri}\n[bridge "fleet"]\npeer = car\npull = up/cam copy\n'
    logger = world.relay("-c", world.write("logger.conf", config), data="logger")
    until(lambda: [cursor["next"] for cursor in car.info("up/cam")["cursors"]].count(2) == 2)
    machine.stop(logger)
    pub = car.fill("up/cam")
    row = fleet.wait_row('short of room: up/cam waits for the cursor "bridge:fleet:')
    assert not row["stalled"] and car.info("up/cam")["first"] <= 2
    world.relay("-c", world.path("logger.conf"), data="logger")
    pub.ends(lib.OK)


def check_connected_vehicle_stores_all_qos_0(world, store):
    fleet = Fleet(world, store)
    for _ in range(3 * SIZE // (2 * MIB)):  # each batch is a backlog of half the headroom
        frames(fleet.car, "cam", 2 * MIB // FRAME)
        fleet.wait_sent()
    assert fleet.car.not_stored() == 0 and fleet.car.info("up/data")["first"] > 1


# -- large channels ----------------------------------------------------------------------------------------------------


def check_refused_channel_stops_no_other(world, store, size=FRAME):
    fleet = Fleet(world, store)
    fleet.close("cam")
    fleet.car.fill("up/cam", size)
    fleet.check_quiet_channels()
    row = fleet.wait_row("; short of room: up/cam waits for its bridge")
    assert row["stall_reason"].startswith("up/cam: channel_closed")
    # When the index catches up, the log's space is free until the publisher's next attempt.
    until(fleet.car.admin.metrics, lambda metrics: metrics["store_short_of_room"] == 1)
    assert fleet.car.info("up/cam")["first"] <= 2


def check_burst_of_the_largest_messages_stops_no_other_channel(world, store):
    check_refused_channel_stops_no_other(world, store, 1_000_000)


def test_burst_on_a_slow_disk_leaves_room_for_another_channel(world):
    disk = machine.control(world)
    with machine.small_disk(world, str(SIZE)):
        relay = gateway(world, "")
        relay.send("cam").ends(lib.OK)
        disk.holds_syncs = 1
        for _ in range(6):
            relay.send("cam", 8, 1_000_000)
        relay.relay.err.wait_match("event=store_not_writable .*cam is the largest")
        disk.holds_syncs = 0
        relay.send("gps", 100).ends(lib.OK)


def test_disk_full_of_other_files_serves_a_large_and_a_quiet_channel(world):
    with machine.small_disk(world, str(5 * SIZE)):  # whose headroom is nearly all that is left
        world.write("disk/filler", bytes(4 * SIZE))
        relay = gateway(world, "")
        relay.send("cam", SIZE // 3 // FRAME, FRAME).ends(lib.OK)
        relay.fill("cam")
        relay.send("gps", 100).ends(lib.OK)


def crowd(world, left):
    disk = os.statvfs(world.path("disk"))
    with open(world.path("disk/filler"), "wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, disk.f_bavail * disk.f_frsize - left)


def test_large_disk_that_is_crowded_at_the_start_has_room_for_both_kinds_of_channel(world):
    with machine.small_disk(world, "1100m"):  # its usual segments would take all that is left
        crowd(world, SIZE)
        relay = gateway(world, "")
        relay.send("cam", SIZE // 4 // FRAME, FRAME).ends(lib.OK)
        relay.fill("cam")
        relay.send("gps", 5000).ends(lib.OK)


def test_large_disk_that_another_program_fills_later_keeps_room_for_a_quiet_channel(world):
    with machine.small_disk(world, "1100m"):
        relay = gateway(world, "")
        relay.send("gps").ends(lib.OK)
        until(lambda: len(os.listdir(world.path("disk/relay/store/log"))), lambda files: files >= 3)
        crowd(world, SIZE // 2)
        relay.fill("cam")
        relay.send("gps", 5000).ends(lib.OK)


def check_many_channels_leave_room_for_a_quiet_one(world, store):
    names = [f"cam{number}" for number in range(100)]
    relay = gateway(world, store, '[channel "*"]\nread = any\nwrite = any\nmax_bytes = 1GiB\n' +
                    "".join(f'[topic "{name}"]\nchannel = {name}\n' for name in names))
    client = relay.raw(version=4)
    for _ in range(3 * SIZE // 2 // len(names) // 20_000):
        client.send(*(wire.publish(4, name, bytes(20_000)) for name in names))
    client.publish("alarm", "fire")
    assert relay.not_stored() > 0
    relay.send("gps", 1000).ends(lib.OK)


def check_high_priority_has_a_reserve(world, store):
    relay = gateway(world, store, '[channel "alarms"]\nread = any\nwrite = any\npriority = high\n'
                                  '[channel "*"]\nread = any\nwrite = any\n')
    for name in "alarms", "log":
        relay.send(name, 5 * MIB // FRAME, FRAME).ends(lib.OK)
    relay.fill("cam", FRAME, "--max-in-flight", "1")
    until(lambda: relay.send("log", 1, 100, "--retry-limit", "100ms").wait() == lib.NEGATIVE)
    relay.send("alarms", 10).ends(lib.OK)


def check_channel_at_its_retention_limit_is_not_refused(world, store):
    relay = gateway(world, store, '[channel "ring"]\nread = any\nwrite = any\nmax_count = 50\n'
                                  '[channel "*"]\nread = any\nwrite = any\n')
    relay.send("ring", 50, FRAME).ends(lib.OK)
    relay.fill("cam")
    relay.send("ring", 10, FRAME).ends(lib.OK)


def test_ring_buffer_that_fits_reaches_its_limit(world):
    os.mkdir(world.path("disk"))
    relay = gateway(world, f"kind = memory\n[limits]\nstore_bytes = {SIZE}",
                    '[channel "ring"]\nread = any\nwrite = any\nmax_bytes = 23MiB\n')
    relay.send("ring", 24 * MIB // FRAME, FRAME, "--max-in-flight", "1").ends(lib.OK)


def check_old_commands_do_not_keep_out_new_ones(world, store, size=FRAME, priority="high"):
    fleet = Fleet(world, store, f'[channel "up/cam"]\npriority = {priority}\n')
    world.twofold("pub", "depot", "cmd/car7", "--count", "20", "--size", str(FRAME)).succeeds()
    until(lambda: fleet.car.admin.status()["bridges"][0]["pull"]["sent"] == 20)
    fleet.close("cam")
    fleet.car.fill("up/cam", size, "--max-in-flight", "1")
    world.twofold("pub", "depot", "cmd/car7", "stop").succeeds()
    assert world.twofold("sub", fleet.car.uri, "cmd", "--from", "21", "-n", "1").ends(lib.OK)[0] == b"stop\n"


def check_largest_messages_leave_room_for_commands(world, store):
    check_old_commands_do_not_keep_out_new_ones(world, store, 1_000_000, "normal")


def test_command_fits_after_another_program_takes_the_room_of_pulls(world):
    with machine.small_disk(world, str(SIZE)):
        fleet = Fleet(world, "")
        world.twofold("pub", "depot", "cmd/car7", "--count", "20", "--size", str(FRAME)).succeeds()
        until(lambda: fleet.car.admin.status()["bridges"][0]["pull"]["sent"] == 20)
        fleet.close("cam")
        fleet.car.fill("up/cam", FRAME, "--max-in-flight", "1")
        crowd(world, 500_000)  # just below an eighth of the headroom
        fleet.car.send("cmd", 100, FRAME, "--max-in-flight", "1").err.wait_for("store_full")
        world.twofold("pub", "depot", "cmd/car7", "stop").succeeds()
        until(lambda: fleet.car.admin.status()["bridges"][0]["pull"]["sent"] == 21)


def check_pulled_messages_enter_a_channel_that_refuses_its_publishers(world, store):
    broker = bridged.Scripted()
    fleet = Fleet(world, store, bridged.section(broker, "pull = cfg"))
    cloud = broker.accept()
    bridged.grant(cloud)
    fleet.close("data")
    fleet.car.fill("up/data", FRAME, "--max-in-flight", "1")
    cloud.publish("cfg", bytes(FRAME))


def test_channel_with_too_many_keys_stops_no_other(world):
    os.mkdir(world.path("disk"))
    fleet = Fleet(world, "kind = memory\n[limits]\nstore_bytes = 1MiB")
    world.pub(fleet.car.uri, "up/can", "--id-from", "sha256", "--max-in-flight", "50",
              stdin=b"\n".join(lib.numbered_lines(20000, 10)))
    fleet.wait_row("up/can has too many deduplication keys")
    until(lambda: not fleet.car.admin.status()["ready"])
    fleet.check_quiet_channels()


def check_qos_0_gives_way_to_an_alarm_without_a_link(world, store):
    fleet = Fleet(world, store)
    fleet.depot.kill()
    frames(fleet.car, "cam", 3 * SIZE // 2 // FRAME)
    siren = fleet.car.raw().subscribe("alarm/#", qos=1)
    fleet.car.raw().publish("alarm/fire", "on").publish("alarm/door", "open", qos=0, retain=True).publish("end")
    siren.receive("alarm/fire", "on")
    assert fleet.car.not_stored() > 0 and fleet.car.info("up/data")["first"] == 1
    head = fleet.car.info("up/data")["head"]
    tail = world.twofold("sub", fleet.car.uri, "up/data", "--from", str(head - 2), "-n", "2")
    assert tail.ends(lib.OK)[0] == b"on\nopen\n"


def check_default_retention_fits(world, store):
    relay = gateway(world, store)
    for _ in range(6):
        frames(relay, "cam", SIZE // 3 // FRAME)
        relay.raw().publish("meter", "1")
    assert relay.info("mqtt")["first"] > 1


def check_offline_session_keeps_more_than_its_queue(world, store):
    is_on_disk = not store  # where a session has a claim only beside another reader, and with delete_sent
    relay = gateway(world, "when_full = delete_sent" if is_on_disk else store, "max_queued = 1\n")
    relay.raw("away", 4, clean=False).subscribe("data", qos=1).disconnect()
    client, payloads = relay.raw(), [str(number).ljust(FRAME) for number in range(50)]
    for payload in payloads:
        client.publish("data", payload)
    if is_on_disk:
        world.twofold("sub", relay.uri, "mqtt", "--durable", "logger", "--from", "first", "-n", "50").ends(lib.OK)
    relay.fill("cam", FRAME, "--max-in-flight", "1")
    assert relay.info("mqtt")["first"] == 1
    session = relay.raw("away", 4, clean=False)
    for payload in payloads:
        session.receive("data", payload)


# -- pulls and removed peers -------------------------------------------------------------------------------------------


def depot_with_common_channel(world):
    os.mkdir(world.path("disk"))
    return gateway(world, f"kind = memory\n[limits]\nstore_bytes = {4 * MIB}",
                   '[topic "all/#"]\nchannel = all\n[topic "cmd/{peer}/#"]\nchannel = cmd/{peer}\n'
                   '[channel "*"]\nread = any\nwrite = any\n')


def invite_car(depot):
    return depot.admin.command("invite", "car7").ends(lib.OK)[0].decode().strip()


def remove_car_that_holds(depot, channel, reader):
    """More is published than the store holds. That succeeds only once the vehicle is removed."""
    pub = depot.send(channel, 6 * MIB // FRAME, FRAME)
    until(depot.admin.status, lambda status: reader in status["store"].get("short_of_room", "") and not status["ready"])
    depot.admin.command("peer", "rm", "car7").ends(lib.OK)
    pub.ends(lib.OK)


def test_pull_with_start_new_holds_no_messages_that_it_has_fetched(world):
    depot = depot_with_common_channel(world)
    depot.send("cmd/first").ends(lib.OK)
    config = f'[peer "depot"]\nticket = {invite_car(depot)}\n[bridge "b"]\npeer = depot\npull = cmd/* in/*\n'
    world.relay("-c", world.write("car.conf", config + "start = new\n"), data="car")
    until(lambda: depot.info("cmd/first")["cursors"])
    depot.send("cmd/later", 6 * MIB // FRAME, FRAME).ends(lib.OK)
    until(lambda: admin.Admin(world, "car").status()["bridges"][0]["pull"]["sent"] == 6 * MIB // FRAME)


def test_removed_vehicle_holds_no_messages_and_its_successor_is_told(world):
    def start_car(data):
        config = f'[peer "depot"]\nticket = {invite_car(depot)}\n[bridge "b"]\npeer = depot\npull = all cmd\n'
        return world.relay("-c", world.write(data + ".conf", config), data=data)

    depot = depot_with_common_channel(world)
    depot.send("all").ends(lib.OK)
    car = start_car("car")
    until(lambda: [cursor["next"] for cursor in depot.info("all")["cursors"]] == [2])
    machine.stop(car)
    remove_car_that_holds(depot, "all", 'all waits for the cursor "bridge:b:')
    start_car("successor")
    until(lambda: admin.Admin(world, "successor").status()["bridges"][0]["pull"],
          lambda pull: pull["lost"] > 0 and pull["lost"] + pull["sent"] == 6 * MIB // FRAME)


def test_durable_pattern_of_a_removed_peer_holds_no_messages(world):
    depot = depot_with_common_channel(world)
    depot.send("cmd/first").ends(lib.OK)
    world.twofold("enroll", invite_car(depot), "--as", "depot").ends(lib.OK)
    world.twofold("sub", "depot", "cmd/*", "--durable", "logger", "--from", "first", "-n", "1").ends(lib.OK)
    remove_car_that_holds(depot, "cmd/later", "cmd/later waits for a durable pattern")


# -- a push to a broker that is down -----------------------------------------------------------------------------------


def check_backlog_survives(world, store, limit="", noise=(3 * SIZE // 2 // FRAME, FRAME), before=0):
    cloud = clients.Mosquitto(world)
    cloud.stop()
    relay = gateway(world, store, f'[channel "mqtt"]\nread = any\nwrite = any\n{limit}\n'
                                  f'[bridge "cloud"]\npush = meter/#\nbroker = mqtt://127.0.0.1:{cloud.port}\n')
    client = relay.raw(version=4)
    client.send(wire.publish(4, "tiny", "x") * before)
    for number in range(20):
        client.publish("meter/a", str(number))
        frames(relay, "cam", noise[0] // 20, noise[1])
    assert relay.not_stored() > 0
    cloud.start()
    push = until(lambda: relay.admin.status()["bridges"][0]["push"], lambda push: push["backlog"] == 0)
    assert (push["sent"], push["lost"]) == (20, 0)
    until(lambda: (relay.not_stored(), frames(relay, "cam", 1, 10), relay.not_stored()), lambda n: n[0] == n[2])


def check_qos_0_does_not_fill_the_store_behind_a_backlog(world, store):
    check_backlog_survives(world, store)


def check_qos_0_does_not_evict_a_backlog_by_size(world, store):
    check_backlog_survives(world, store, "max_bytes = 4MiB", (100, FRAME), before=5000)


def check_qos_0_does_not_evict_a_backlog_by_count(world, store):
    check_backlog_survives(world, store, "max_count = 200", (400, 10))


def gateway_with_a_backlog(world):
    cloud = clients.Mosquitto(world)
    cloud.stop()
    os.mkdir(world.path("disk"))
    relay = gateway(world, "", '[channel "mqtt"]\nread = any\nwrite = any\nmax_count = 200\n'
                               f'[bridge "cloud"]\npush = meter/#\nbroker = mqtt://127.0.0.1:{cloud.port}\n')
    relay.raw().publish("meter/a", "1")
    return relay


def test_qos_0_for_a_subscribed_program_is_stored_behind_a_backlog(world):
    relay = gateway_with_a_backlog(world)
    follower = world.twofold("sub", relay.uri, "mqtt", "--from", "first")
    follower.out.wait_for("1")
    frames(relay, "cam", 180, 10)
    assert relay.not_stored() == 0


def test_qos_0_for_a_durable_reader_is_stored_behind_a_backlog(world):
    relay = gateway_with_a_backlog(world)
    world.twofold("sub", relay.uri, "mqtt", "--durable", "logger", "--from", "first", "-n", "1").ends(lib.OK)
    frames(relay, "cam", 180, 10)
    assert relay.not_stored() == 0


# -- the manual's vehicle ----------------------------------------------------------------------------------------------


@contextlib.contextmanager
def least_free(path):
    """Yields a list, whose only item is the smallest share of the file system that was seen to be free."""
    least, ended = [1.0], threading.Event()

    def watch():
        while not ended.wait(0.005):
            space = os.statvfs(path)
            least[0] = min(least[0], space.f_bavail / space.f_blocks)

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield least
    finally:
        ended.set()
        thread.join()


@lib.long
def test_vehicle_of_the_manual_leaves_a_tenth_of_its_card_free(world):
    os.truncate(world.write("image", ""), 64 * MIB)
    clients.run(world, "mkfs.ext4", "-q", "-m", "0", world.path("image")).ends(lib.OK)
    with machine.mounted(world, "-o", "loop", world.path("image")):
        fleet = Fleet(world, "")
        fleet.car.stop()
        text = manual.example("vehicle", "--ticket", fleet.ticket)
        fleet.car.configure(text.replace("[node]", "[node]\nname = car7"))
        fleet.car.start()
        camera = world.pub(fleet.car.uri, "up/cam", stdin=subprocess.PIPE).process.stdin
        with least_free(world.path("disk")) as least:
            for count in range(10, 640 * MIB // FRAME, 10):
                camera.write((b"x" * FRAME + b"\n") * 10)
                camera.flush()
                until(lambda: fleet.car.admin.status()["bridges"][0]["push"]["sent"] == count)
        print(f"at least {least[0]:.1%} of the card was free")
        assert least[0] >= 0.1, least
        fleet.check_quiet_channels()


def on_a_disk(check):
    def test(world):
        with machine.small_disk(world, str(SIZE)):
            check(world, "")
    return test


def in_memory(check):
    def test(world):
        os.mkdir(world.path("disk"))
        check(world, f"kind = memory\n[limits]\nstore_bytes = {SIZE}")
    return test


HELPERS = {"check_backlog_survives"}
for name in [name for name in globals() if name.startswith("check_") and name not in HELPERS]:
    for store in on_a_disk, in_memory:
        globals()[f"test_{name.removeprefix('check_')}_{store.__name__}"] = store(globals()[name])

lib.main(globals())
