"""Which MQTT clients hold messages in a store that is short of space, with default settings. On PostgreSQL, the store
has a max_size, and the publisher is at another relay than the sessions."""
# sanitizers only in: all
import concurrent.futures
import contextlib
import re
import shlex

from mqtt import clients, wire

import admin
import lib
import machine
import postgres

KEPT = {"version": 4, "clean": False}
FRAME = 20_000
FRAMES = 3000  # twice the store
DISK, POSTGRES = "disk", "postgres"


class Relay(clients.Relay):
    def __init__(self, world, config, *options, data):
        self.admin = admin.Admin(world, data)
        super().__init__(world, clients.ANONYMOUS + config, *options, data=data)

    def configure(self, config):
        self.config = self.world.write("relay.conf", config + "\n")


class Site:
    """Sessions use `home`, and publishers use `far`."""

    def __init__(self, world, server, config):
        self.world = world
        if server:
            config += "\n[store]\nmax_size = 30MiB"
            self.home, self.far = (Relay(world, config, "--store", server.url, data=name) for name in "ab")
        else:
            self.home = self.far = Relay(world, config, data="disk/relay")

    def leave(self, name, topic):
        self.home.raw(name, **KEPT).subscribe(topic, qos=1).disconnect()

    def send(self, topic, bodies):
        client, bodies = self.far.raw(version=4), list(bodies)
        for first in range(0, len(bodies), 20):
            batch = bodies[first:first + 20]
            client.send(*(wire.publish(4, topic, body, 1, number + 1) for number, body in enumerate(batch)))
            for _ in batch:
                client.expect(wire.PUBACK)
        client.disconnect()

    def film(self, count=FRAMES):
        self.send("camera", frames(count))

    def film_until_full(self, reader):
        """Returns the future of the publisher, which waits."""
        camera = concurrent.futures.ThreadPoolExecutor().submit(self.film)
        lib.until(lambda: self.far.admin.status("?limit=0"),
                  lambda status: not status["ready"] and reader in status["store"].get("short_of_room", ""))
        return camera

    def expect(self, name, bodies):
        client = self.home.raw(name, **KEPT)
        for body in bodies:
            client.receive(payload=body)
        client.disconnect()

    def holder(self):
        """The label and the value of the metric that TwofoldReaderFillsStore watches."""
        text = admin.request(self.home.admin.socket, "/metrics")[1]
        found = re.search(r'^twofold_unread_held_ratio\{reader="(.*)"\} (.*)', text, re.MULTILINE)
        return (found[1], float(found[2])) if found else ("", 0)


def frames(count):
    return [str(number).ljust(FRAME) for number in range(count)]


def numbers(count):
    return [str(number) for number in range(count)]


def case(*quick, config=""):
    """Makes a test for each store from check(site). Those that are not named are long."""
    def add(check):
        def run(world, server):
            with contextlib.nullcontext() if server else machine.small_disk(world, "32m"):
                check(Site(world, server, config))

        tests = {DISK: lambda world: run(world, None),
                 POSTGRES: postgres.with_servers(lambda world, start: run(world, start("fsync = off")))}
        for store, test in tests.items():
            globals()[f"test_{check.__name__}_on_{store}"] = test if store in quick else lib.long(test)
        return check
    return add


def check_owed_little(site):
    site.leave("device", "cmd")
    site.leave("worker", "$share/g/job")
    for topic in "cmd", "job":
        site.send(topic, numbers(2))
    site.film()
    site.send("cmd", ["2"])
    site.film()
    assert site.holder() == ("", 0)
    site.home.kill()
    site.home.start()
    site.film()
    site.expect("device", numbers(3))
    site.expect("worker", numbers(2))
    assert site.home.admin.metrics()["mqtt_missed_total"] == 0


@case(DISK, POSTGRES)
def absent_session_that_is_owed_little_stops_no_publisher(site):
    check_owed_little(site)


@case(config='[channel "mqtt"]\nmax_age = 30d')
def session_that_is_owed_little_stops_no_publisher_beside_a_written_age(site):
    check_owed_little(site)


@case(DISK)
def small_messages_among_few_large_ones_get_copies(site):
    site.leave("device", "cmd")
    for number in range(150):
        site.send("cmd", [str(number)])
        site.send("camera", [bytes(400_000)])
    site.expect("device", numbers(150))


@case(DISK, config="max_queued = 5")
def copies_are_not_limited_by_max_queued(site):
    site.leave("device", "cmd")
    site.send("cmd", numbers(30))
    site.film()
    site.expect("device", numbers(30))


@case(DISK, POSTGRES, config="queued_bytes = 50KiB")
def session_whose_copies_do_not_fit_holds_its_messages(site):
    site.leave("device", "cmd")
    site.send("cmd", frames(10))
    camera = site.film_until_full('session "device"')
    assert site.home.admin.metrics()["mqtt_queued_bytes"] <= 50 * 1024
    lib.until(site.holder, lambda holder: "device" in holder[0] and holder[1] >= 1)
    site.expect("device", frames(10))
    camera.result()


@case(DISK, POSTGRES)
def hung_clients_with_qos_0_or_a_clean_session_stop_no_publisher(site):
    hung = [site.home.raw(f"hung{qos}{clean}", version=4, clean=clean).subscribe("#", qos=qos)
            for qos, clean in ((0, True), (0, False), (1, True))]
    site.film()
    site.film()
    assert site.home.admin.metrics()["mqtt_clients"] >= len(hung)


@case(POSTGRES, config='[topic "up"]\nchannel = up\n[bridge "cloud"]\nbroker = mqtt://127.0.0.1:1\npush = up')
def bridge_holds_only_the_channels_that_it_pushes(site):
    site.send("up", numbers(3))
    site.film()
    for relay in site.home, site.far:
        rows = lib.until(lambda: relay.admin.status()["unread"]["readers"])
        assert {(row["channel"], row["messages"]) for row in rows} == {("up", 3)}, rows


@case(DISK, POSTGRES)
def expired_messages_of_an_absent_session_stop_no_publisher(site):
    site.leave("device", "#")
    site.send("cmd", ["lasting"])
    camera = site.far.raw()
    for body in frames(FRAMES):
        camera.publish("camera", body, message_expiry=1)
    site.expect("device", ["lasting"])


def check_waits_for_backend(site):
    site.leave("backend", "#")
    camera = site.film_until_full('session "backend"')
    site.expect("backend", frames(FRAMES))
    camera.result()


@case(DISK)
def publisher_waits_for_an_absent_backend(site):
    check_waits_for_backend(site)


@case(DISK, config='[channel "mqtt"]\nmax_age = 30d')
def publisher_waits_for_an_absent_backend_beside_a_written_age(site):
    check_waits_for_backend(site)


@case(DISK, POSTGRES)
def forgotten_session_is_named_before_publishers_wait_and_one_command_releases_it(site):
    site.film()  # messages that nobody waits for count as room
    site.leave('te"st', "#")
    site.film(100)
    assert lib.until(site.holder, lambda holder: holder[1] > 0)[1] < 1
    while site.holder()[1] < 1 or b"it is filling the store" not in site.home.admin.command("status").succeeds():
        site.film(20)
    assert "te" in site.holder()[0] and site.far.admin.status("?limit=0")["ready"]
    camera = site.film_until_full("session")
    row, = site.home.admin.status()["unread"]["readers"]
    site.world.twofold(*shlex.split(row["release"])[1:]).succeeds()
    camera.result()


@postgres.with_servers
def test_reader_beyond_its_channels_limit_is_named_on_postgres_without_max_size(world, start):
    site = Site(world, None, "")
    config = '[channel "mqtt"]\nmax_count = 100\nkeep_unread = yes'
    site.home = site.far = Relay(world, config, "--store", start("fsync = off").url, data="a")
    site.leave("backend", "#")
    site.send("t", numbers(50))
    lib.until(site.holder, lambda holder: holder == ('the offline MQTT session \\"backend\\"', 0.5))
    site.send("t", numbers(450))
    lib.until(site.holder, lambda holder: holder[1] == 5)
    site.expect("backend", numbers(50) + numbers(450))


def test_limit_on_sessions_ends_the_longest_absent_one_that_is_owed_nothing(world):
    clock, site = machine.control(world), Site(world, None, "sessions = 4")
    for name in "owed", "oldest", "newer":
        site.leave(name, name)
        lib.until(site.home.admin.metrics, lambda metrics: metrics["mqtt_clients"] == 0)
        clock.passed_s += 30 * machine.DAY
    site.send("owed", ["1"])
    for name in "fourth", "fifth":
        site.leave(name, name)
    site.home.relay.err.wait_for("event=mqtt_session_expired client=oldest ")
    assert site.home.admin.metrics()["mqtt_sessions_expired_total"] == 1
    site.send("newer", ["2"])
    site.expect("owed", ["1"])
    site.expect("newer", ["2"])


lib.main(globals())
