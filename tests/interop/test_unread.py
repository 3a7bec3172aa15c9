"""keep_unread with each kind of reader, and how the relay reports and releases the readers that are behind."""
# sanitizers only in: all
import shlex
import signal
import subprocess

from mqtt import bridged, clients, wire

import admin
import lib
import machine
import mirrors
import postgres
import python_package
import releases

COUNT = 100
BODIES = [str(number) for number in range(COUNT)]
KEEP = "keep_unread = yes\n"
LIMITS = "max_age = 1h\nmax_count = 5\nmax_bytes = 1KiB\n"
MQTT = clients.ANONYMOUS + "max_queued = 1\nsession_expiry = 60d\n"


class Relay(bridged.Relay):
    def __init__(self, world, rules=LIMITS + KEEP, *options, more=""):
        self.text = f'{MQTT}{more}\n[channel "probe*"]\nmax_count = 1\n[channel "*"]\n{rules}'
        self.probes = 0
        super().__init__(world, self.text, *options, listeners=("mqtt",), allow=("pub", "sub", "other"))

    @property
    def uri(self):
        return self.relay.uri

    def fill(self, channel="mqtt"):
        self.put("t", *BODIES, channel=channel, qos=1)

    def session(self, name="ledger"):
        return self.raw(name, version=4, clean=False)

    def first(self, channel="mqtt"):
        return machine.info(self.world, self, channel)["first"]

    def apply_retention(self):
        """Retention reaches the newest channel last."""
        self.probes += 1
        probe = f"probe{self.probes}"
        self.put("t", "a", "b", channel=probe)
        self.wait_first(2, probe)

    def wait_first(self, least, channel="mqtt"):
        def look():
            self.admin.command("reload").ends(lib.OK)  # this starts retention
            return self.first(channel)
        return lib.until(look, lambda first: first >= least)

    def wait_readers(self, *messages):
        return lib.until(lambda: self.admin.status()["unread"]["readers"],
                         lambda rows: tuple(row["messages"] for row in rows) == messages)

    def subscribe_once(self, pattern, name, *options, key="sub"):
        """A durable subscriber that has confirmed one message of a channel in its pattern."""
        self.world.pub(self.uri, pattern.replace("*", "first"), "--id", "once", "hello").ends(lib.OK)
        self.read(pattern, name, 1, "--from", "last", *options, key=key)

    def read(self, pattern, name, count, *options, key="sub"):
        sub = self.world.sub(self.uri, pattern, "--durable", name, "-n", str(count), *options, key=key)
        return [line.split()[-1] for line in sub.ends(lib.OK)[0].decode().splitlines()]

    def release(self, row):
        return self.world.twofold(*shlex.split(row["release"])[1:])


def check_kept_until_read(relay, clock, description, read):
    relay.fill()
    relay.wait_readers(COUNT)
    clock.passed_s += 2 * machine.HOUR
    relay.put("t", "last", qos=1)
    relay.apply_retention()
    relay.kill()
    relay.start()
    relay.apply_retention()
    row, = relay.wait_readers(COUNT + 1)
    assert description in row["reader"] and row["channel"] == "mqtt", row
    lib.until(lambda: relay.admin.metrics()["unread_kept_seconds"] >= 2 * machine.HOUR)
    assert read() == BODIES + ["last"]
    relay.wait_readers()
    relay.wait_first(COUNT + 1)
    relay.stop()


def receive_all(client):
    return [client.receive().payload.decode() for _ in range(COUNT + 1)]


def test_limits_wait_for_a_session(world):
    clock, relay = machine.control(world), Relay(world)
    relay.session().subscribe("t", qos=1).disconnect()
    check_kept_until_read(relay, clock, 'offline MQTT session "ledger"', lambda: receive_all(relay.session()))


def test_limits_wait_for_a_shared_subscription(world):
    clock, relay = machine.control(world), Relay(world)
    relay.session().subscribe("$share/g/t", qos=1).disconnect()
    check_kept_until_read(relay, clock, '"$share/g/t"', lambda: receive_all(relay.session()))


def test_crash_after_a_trim_counts_no_read_message_as_missed(world):
    relay = Relay(world)
    for round_number, topic in enumerate(("t", "$share/g/t"), 1):
        relay.session().subscribe(topic, qos=1).disconnect()
        relay.fill()
        relay.stop()  # this stores that all are unread
        relay.start()
        ledger = relay.session()
        for body in BODIES:
            ledger.receive("t", body)
        relay.wait_first(round_number * COUNT - 5)
        relay.kill()
        relay.start()
        ledger = relay.session()
        relay.put("t", "last", qos=1)
        while ledger.receive().payload != b"last":
            pass
        assert relay.admin.status()["mqtt"]["missed"] == 0, topic
        ledger.disconnect()
        relay.raw("ledger", version=4, clean=True).disconnect()


def test_limits_wait_for_a_durable_subscriber(world):
    clock, relay = machine.control(world), Relay(world)
    relay.subscribe_once("mqtt", "ledger")
    check_kept_until_read(relay, clock, 'the cursor "ledger" of ', lambda: relay.read("mqtt", "ledger", COUNT + 1))


def test_limits_wait_for_a_broker_that_was_never_reached(world):
    def read():
        relay.stop()
        broker.start()
        client = broker.raw().subscribe("t", qos=1)
        relay.start()
        return receive_all(client)

    broker = clients.Mosquitto(world)
    broker.stop()
    clock, relay = machine.control(world), Relay(world, more=bridged.section(broker, "push = t"))
    check_kept_until_read(relay, clock, 'its bridge "cloud"', read)


def test_limits_wait_for_a_push_that_has_never_connected(world):
    def read():
        world.relay("--accept", "any", data="depot", listen=depot.address)
        sub = world.sub(depot.uri, "up", "--from", "first", "--wait-for-channel", "-n", str(COUNT + 1))
        return sub.ends(lib.OK)[0].decode().split()

    clock, depot = machine.control(world), world.relay(data="depot")
    machine.stop(depot)
    bridge = f'[peer "depot"]\nkey = {depot.node}\nuri = {depot.uri}\n[bridge "fleet"]\npeer = depot\npush = mqtt up'
    check_kept_until_read(Relay(world, more=bridge), clock, 'its bridge "fleet"', read)


def test_retained_values_arrive_in_order_and_outlive_the_trim(world):
    relay = Relay(world)
    relay.session().subscribe("#", qos=1).disconnect()
    values = [("door", "open"), ("lamp", "on"), ("door", "shut"), ("lamp", "")]
    for topic, body in values:
        relay.raw().publish(topic, body, retain=True).disconnect()
    relay.fill()
    relay.apply_retention()
    ledger = relay.session()
    for topic, body in values + [("t", body) for body in BODIES]:
        ledger.receive(topic, body)
    relay.wait_first(COUNT)
    relay.raw().subscribe("lamp", "door").receive("door", "shut", retain=True)


def test_mirror_keeps_messages_for_its_own_reader(world):
    home = mirrors.home(world)
    mirrors.send(world, home, "hello")
    more = f'[node]\nkey = {world.key("depot")}\n' + mirrors.mirroring(world, "car", home.uri) + LIMITS + KEEP
    mirror = Relay(world, more=more)
    assert mirror.read(mirrors.GPS, "ledger", 1, "--from", "first", "--wait-for-channel") == ["hello"]
    mirrors.send(world, home, " ".join(BODIES))
    mirror.wait_readers(COUNT)
    mirror.apply_retention()
    assert mirror.read(mirrors.GPS, "ledger", COUNT) == BODIES
    mirror.wait_first(COUNT - 3, mirrors.GPS)


POOL = """
import itertools, sys, twofold
from concurrent.futures import ThreadPoolExecutor
with twofold.connect(sys.argv[1], identity=sys.argv[2]) as relay, ThreadPoolExecutor(4) as pool:
    jobs = relay.subscribe("jobs", durable="pool")
    for m in reversed(list(itertools.islice(jobs, 100))):
        if m.text != "40":
            pool.submit(m.done)
"""


def test_pool_of_consumers_keeps_its_oldest_unfinished_job(world):
    relay = Relay(world)
    relay.subscribe_once("jobs", "pool")
    relay.fill("jobs")
    python_package.start(world, "-c", POOL, relay.uri, world.key("sub")).ends(lib.OK)
    assert relay.wait_first(42, "jobs") == 42
    assert relay.read("jobs", "pool", 60) == BODIES[40:]


def test_workers_with_one_name_hold_only_their_own_channels(world):
    def worker(key, share):
        return world.sub(relay.uri, "cars/*", "--durable", "w", "--share", share, key=key)

    relay, channels = Relay(world), [f"cars/{number}" for number in range(6)]
    for key in "sub", "other":
        relay.subscribe_once("cars/*", "w", key=key)
    relay.channel("delete", "cars/first")
    for channel in channels:
        relay.fill(channel)
    relay.wait_readers(6 * COUNT, 6 * COUNT)
    first = worker("sub", "1/2")
    first.out.wait_lines(COUNT)
    relay.apply_retention()
    second = worker("other", "2/2")
    lib.until(lambda: first.out.lines + second.out.lines == 6 * COUNT)
    assert second.out.lines > 0
    relay.wait_readers()
    for channel in channels:
        relay.wait_first(COUNT - 4, channel)


HALVES = {"1/2": ("cars/0", "cars/2", "cars/5"), "2/2": ("cars/1", "cars/3", "cars/4")}


def run_worker(relay, share, name="w", key="sub"):
    """It reads a message from a channel that appears while it runs. The relay has its share by then."""
    sub = relay.world.sub(relay.uri, "cars/*", "--durable", name, "--share", share, "-v", "-n", "1", key=key)
    sub.err.wait_for("watching")
    relay.put("t", "hello", channel=HALVES[share][0])
    sub.ends(lib.OK)


def check_absent_worker_holds_only_its_share(relay):
    run_worker(relay, "1/2")
    own, other = HALVES["1/2"][1], HALVES["2/2"][1]
    for channel in own, other:
        relay.fill(channel)
    relay.kill()
    relay.start()
    assert relay.wait_readers(COUNT)[0]["channel"] == own
    relay.wait_first(COUNT - 4, other)
    assert relay.read("cars/*", "w", COUNT, "--share", "1/2") == BODIES

    relay.channel("delete", other)
    run_worker(relay, "2/2")  # a second worker of the key
    for channel in HALVES["1/2"][2], HALVES["2/2"][2]:
        relay.fill(channel)
    row, = relay.wait_readers(2 * COUNT)
    relay.release(row).succeeds()
    relay.wait_readers()


def test_absent_worker_holds_only_its_share(world):
    check_absent_worker_holds_only_its_share(Relay(world))


@postgres.with_servers
def test_absent_worker_on_postgres_holds_only_its_share(world, start):
    server = start()
    check_absent_worker_holds_only_its_share(
        Relay(world, LIMITS + KEEP, "--store", server.url))
    server.wait_sql("SELECT count(*) FROM twofold.cursor WHERE next > 0 AND length(name) = 21", 0)


def test_worker_that_returns_without_a_share_holds_all_channels(world):
    relay = Relay(world)
    run_worker(relay, "1/2")
    sub = world.sub(relay.uri, "cars/*", "--durable", "w", "-v", "-n", "1")
    sub.err.wait_for("watching")
    relay.put("t", "hello", channel=HALVES["1/2"][1])
    sub.ends(lib.OK)
    relay.fill(HALVES["2/2"][0])
    relay.wait_readers(COUNT)


def test_first_worker_of_a_key_leaves_the_backlog_to_the_second(world):
    relay = Relay(world)
    relay.subscribe_once("cars/*", "w")
    relay.channel("delete", "cars/first")
    relay.fill(HALVES["2/2"][0])
    run_worker(relay, "1/2")
    relay.apply_retention()
    assert relay.read("cars/*", "w", COUNT, "--share", "2/2") == BODIES


@lib.long
def test_worker_of_the_last_release_holds_its_share_beside_one_that_states_it(world):
    def read_second_half(count):
        world.programs.append(lib.Program([releases.binary(world), "sub", "-i", world.key("sub"), relay.uri, "cars/*",
                                           "--durable", "w", "--share", "2/2", "--from", "first", "-n", str(count)]))
        return [line.split()[-1] for line in world.programs[-1].ends(lib.OK)[0].decode().splitlines()]

    relay = Relay(world)
    relay.put("t", "hello", channel=HALVES["2/2"][0])
    read_second_half(1)
    run_worker(relay, "1/2")
    relay.fill(HALVES["2/2"][1])
    relay.apply_retention()
    assert read_second_half(COUNT) == BODIES


@lib.long
def test_worker_runs_at_a_relay_of_the_last_release(world):
    old = lib.Relay([releases.binary(world), "relay", "--listen", "127.0.0.1:0", "--print-uri", "--data",
                     world.path("old"), "--allow", world.id("pub"), "--allow", world.id("sub")], world.env)
    world.programs.append(old)
    sub = world.sub(old.uri, "cars/*", "--durable", "w", "--share", "1/2", "-v", "-n", "1")
    sub.err.wait_for("watching")
    for share in "2/2", "1/2":
        world.pub(old.uri, HALVES[share][0], share).succeeds()
    assert sub.ends(lib.OK)[0].split()[-1] == b"1/2"


def test_pattern_holds_no_channel_that_its_key_may_not_read(world):
    secret = mirrors.peer(world, "pub") + f'[channel "cars/secret"]\nread = pub\nwrite = pub\n{LIMITS}{KEEP}'
    relay = Relay(world, f"read = any\nwrite = any\n{KEEP}", more=secret)
    relay.subscribe_once("cars/*", "ledger")
    relay.fill("cars/secret")
    relay.fill("cars/open")
    assert relay.wait_readers(COUNT)[0]["channel"] == "cars/open"
    relay.wait_first(COUNT - 4, "cars/secret")


def test_two_keys_with_one_name_both_hold_a_new_channel(world):
    relay = Relay(world)
    for fleet, has_common_channel in ("cars", True), ("vans", False):
        for key in "sub", "other":
            relay.subscribe_once(fleet + "/*", "billing", key=key)
        if not has_common_channel:
            relay.channel("delete", fleet + "/first")
        relay.fill(fleet + "/new")
        assert relay.read(fleet + "/*", "billing", COUNT) == BODIES
        relay.apply_retention()
        row, = relay.wait_readers(COUNT)
        assert row["release"].endswith("'billing'") == has_common_channel, row
        assert row["reader"].endswith('named "billing"') == has_common_channel, row
        assert relay.read(fleet + "/*", "billing", COUNT, key="other") == BODIES


def test_two_keys_with_one_name_and_no_common_channel_both_hold_a_new_one(world):
    own = "".join(f'{mirrors.peer(world, key)}[channel "cars/{key}"]\nread = {key}\nwrite = any\n'
                  for key in ("sub", "other"))
    relay = Relay(world, f"read = any\nwrite = any\n{LIMITS}{KEEP}", more=own)
    relay.reload(relay.text.replace("max_count = 1\n", "max_count = 1\nread = any\nwrite = any\n"))
    for key in "sub", "other":
        relay.put("t", "hello", channel="cars/" + key)
        relay.read("cars/*", "billing", 1, key=key)
    relay.fill("cars/new")
    assert relay.read("cars/*", "billing", COUNT) == BODIES
    relay.apply_retention()
    assert relay.read("cars/*", "billing", COUNT, key="other") == BODIES


def test_frozen_namesake_without_a_channel_holds_a_new_one(world):
    relay = Relay(world)
    for key in "sub", "other":
        relay.subscribe_once("cars/*", "billing", key=key)
    frozen = world.sub(relay.uri, "cars/*", "--durable", "billing", key="other")
    relay.fill("cars/first")
    frozen.out.wait_lines(COUNT)
    frozen.signal(signal.SIGSTOP)
    relay.channel("delete", "cars/first")
    relay.fill("cars/new")
    assert relay.read("cars/*", "billing", COUNT) == BODIES
    relay.apply_retention()
    frozen.kill()
    assert relay.read("cars/*", "billing", COUNT, key="other") == BODIES


def test_pattern_holds_a_new_channel_while_its_right_is_withdrawn(world):
    right = '[channel "cars/*"]\nread = any\n'
    relay = Relay(world, more=f'{mirrors.peer(world, "pub")}{right}write = pub\n{LIMITS}{KEEP}')
    relay.text = relay.text.replace("max_count = 1\n", "max_count = 1\nread = any\nwrite = any\n")
    relay.subscribe_once("cars/*", "ledger")
    relay.reload(relay.text.replace(right, right.replace("any", "pub")))
    relay.fill("cars/new")
    relay.apply_retention()
    relay.wait_readers(COUNT)
    relay.reload(relay.text)
    assert relay.read("cars/*", "ledger", COUNT) == BODIES


def check_release_of_a_former_pattern(relay):
    for fleet, present, is_running in ("a", "*/gps", False), ("b", "*/gps", True), ("c", "1/gps", False):
        gps, debug, present = f"{fleet}/1/gps", f"{fleet}/1/debug", f"{fleet}/{present}"
        for channel in gps, debug:
            relay.put("t", "old", channel=channel)
        relay.read(fleet + "/*", "billing", 2, "--from", "first")
        relay.put("t", "read", channel=gps)
        sub = relay.world.sub(relay.uri, present, "--durable", "billing", *(() if is_running else ("-n", "1")))
        sub.out.wait_for("read")
        relay.fill(debug)
        former, = relay.wait_readers(COUNT)
        assert former["state"] == ("moved" if "*" in present else "away"), former
        said = relay.release(former).succeeds().decode()
        assert f"freed nothing in {debug}" in said or relay.first(debug) > 2, said
        relay.wait_readers()
        sub.process.terminate()
        sub.wait()
        relay.fill(gps)
        row, = relay.wait_readers(COUNT)
        assert f"'{present}'" in row["release"] and row["state"] != "moved", row
        assert relay.read(present, "billing", COUNT) == BODIES


def test_printed_command_spares_what_a_reader_still_reads(world):
    check_release_of_a_former_pattern(Relay(world, KEEP))


@postgres.with_servers
def test_printed_command_on_postgres_spares_what_a_reader_still_reads(world, start):
    check_release_of_a_former_pattern(Relay(world, KEEP, "--store", start().url))


def test_printed_command_spares_a_reader_that_has_returned(world):
    relay = Relay(world)
    relay.subscribe_once("cars/*", "billing")
    relay.fill("cars/first")
    row, = relay.wait_readers(COUNT)
    program = python_package.start(world, "-c", HOLDER, relay.uri, world.key("sub"), stdin=subprocess.PIPE)
    program.out.wait_for("0")
    status = relay.admin.command("status").succeeds().decode()
    assert "; it is connected" in status and "forget-cursor" not in status, status
    assert "the reader is connected" in relay.release(row).ends(lib.REFUSED)[1]
    relay.wait_readers(COUNT)


HOLDER = """
import sys, twofold
with twofold.connect(sys.argv[1], identity=sys.argv[2]) as relay:
    cars = relay.subscribe("cars/*", durable="billing")
    print(next(cars).text, flush=True)
    sys.stdin.read()
"""

SKIPPER = """
import sys, twofold
with twofold.connect(sys.argv[1], identity=sys.argv[2]) as relay:
    messages = relay.subscribe("c", durable="ledger", echo=False)
    for line in sys.stdin:
        print(relay.publish("c", line), flush=True)
"""


def test_expired_and_own_messages_move_the_cursor(world):
    clock, relay = machine.control(world), Relay(world, KEEP)
    relay.subscribe_once("c", "ledger")
    relay.put("t", *BODIES, channel="c", options=("--expires", "10m"))
    clock.passed_s += machine.HOUR
    program = python_package.start(world, "-c", SKIPPER, relay.uri, world.key("sub"), stdin=subprocess.PIPE)
    for own in 0, 10:
        postgres.write(program, *[b"own"] * own)
        lib.until(lambda: machine.info(world, relay, "c")["cursors"][0]["next"] == COUNT + 2 + own)


def test_reader_behind_many_others_has_its_age(world):
    clock, relay = machine.control(world), Relay(world, "max_age = 40d\n")
    relay.subscribe_once("c", "billing")
    relay.put("t", "old", channel="c")
    clock.passed_s += 30 * machine.DAY
    relay.put("t", "new", channel="c")
    for number in range(70):
        relay.session(f"device{number}").subscribe("t", qos=1).disconnect()
    relay.fill()
    relay.wait_readers(*[COUNT] * 70, 2)
    relay.admin.wait_metric("unread_limit_ratio", 0.75)


def test_forgotten_readers_are_named_and_released_without_their_logins(world):
    relay = Relay(world)
    relay.subscribe_once("mqtt", "plain")
    for name in "kept", "test":
        relay.subscribe_once("cars/*", name)
    relay.session("it's \x1b[2J" + "é" * 60).subscribe("t", qos=1).disconnect()
    relay.session("member").subscribe("$share/g/t", qos=1).disconnect()
    stuck = relay.session("stuck").subscribe("t", qos=1)
    relay.fill()
    relay.fill("cars/new")
    text = relay.admin.command("status").succeeds().decode()
    assert 'unread: 100 messages; cars/new waits for a durable pattern subscription to "cars/*" of ' in text, text
    assert "\x1b" not in text
    by_pattern = "channel", "forget-cursor", "--data", "relay", "--owner", world.id("sub"), "cars/*"
    assert "several subscriptions" in world.twofold(*by_pattern).ends(lib.USAGE)[1]
    assert relay.read("cars/*", "kept", COUNT) == BODIES

    for row in relay.wait_readers(*[COUNT] * 5):
        assert row["release"] in relay.admin.command("status").succeeds().decode()
        relay.release(row).succeeds()
        assert "no such reader" in relay.release(row).ends(lib.REFUSED)[1]
    while packet := stuck.read():
        assert packet.type == wire.PUBLISH
    for channel in "mqtt", "cars/new":
        relay.wait_first(COUNT - 4, channel)
    relay.stop()
    relay.start()
    relay.fill()
    relay.fill("cars/new")
    assert '"kept"' in relay.wait_readers(COUNT)[0]["reader"]
    world.twofold(*by_pattern).succeeds()
    relay.wait_readers()


def test_forgotten_reader_is_logged_daily(world):
    clock = machine.control(world)
    clock.moves_timers = 1
    relay = Relay(world)
    relay.subscribe_once("c", "test")
    relay.fill("c")
    for hours, lines in (1, 1), (2, 1), (23, 2):
        clock.passed_s += hours * machine.HOUR
        row, = relay.wait_readers(COUNT)
        relay.relay.err.wait_for(row["release"], lines)
    relay.stop()
    assert len(relay.relay.events("reader_behind")) == 2


def test_limits_apply_without_a_reader_and_a_trim_always_does(world):
    relay = Relay(world)
    relay.session().subscribe("t", qos=0).disconnect()
    relay.fill()
    relay.wait_first(COUNT - 4)
    assert b"no durable subscriber or persistent session reads mqtt\n" in relay.admin.command("status").succeeds()
    assert relay.admin.metrics()["channels_without_reader"] == 1
    relay.session().subscribe("t", qos=1).disconnect()
    assert relay.admin.metrics()["channels_without_reader"] == 0
    relay.fill()
    relay.channel("trim", "mqtt", "--before", str(2 * COUNT))
    assert relay.first() == 2 * COUNT


def test_subscriber_that_has_skipped_expired_messages_is_not_behind(world):
    clock, relay = machine.control(world), Relay(world)
    relay.subscribe_once("c", "ledger")
    relay.put("t", *BODIES, channel="c", options=("--expires", "10m"))
    clock.passed_s += machine.HOUR
    relay.wait_readers(COUNT)
    world.sub(relay.uri, "c", "--durable", "ledger")
    relay.wait_readers()


def check_losses_are_announced_and_counted_at_the_trim(relay):
    relay.subscribe_once("mqtt", "billing")
    relay.session().subscribe("t", qos=1).disconnect()
    relay.fill()
    rows = relay.wait_readers(COUNT, COUNT)
    assert '"billing"' in rows[0]["reader"] and '"ledger"' in rows[1]["reader"], rows
    metrics = relay.admin.metrics()
    assert (metrics["unread_messages"], metrics["unread_limit_ratio"]) == (COUNT, 0.625)
    relay.fill()
    assert relay.wait_first(42) == 42
    relay.admin.wait_metric("unread_deleted_total", 40)
    relay.admin.wait_metric("mqtt_missed_total", 39)  # max_queued saves one
    ledger = relay.session()
    for body in BODIES[:1] + BODIES[40:]:
        ledger.receive("t", body)
    assert relay.admin.metrics()["mqtt_missed_total"] == 39
    ledger.disconnect()
    for row in rows:
        relay.release(row).succeeds()
    relay.wait_readers()


def test_losses_without_keep_unread_are_announced_and_counted_at_the_trim(world):
    check_losses_are_announced_and_counted_at_the_trim(Relay(world, "max_count = 160\n"))


@postgres.with_servers
def test_losses_on_postgres_are_announced_and_counted_at_the_trim(world, start):
    relay = Relay(world, "max_count = 160\n", "--store", start().url)
    check_losses_are_announced_and_counted_at_the_trim(relay)
    relay.subscribe_once("c", "billing")
    lib.until(lambda: relay.put("t", "newer", channel="c") or relay.admin.metrics()["unread_seconds"] >= 2)


SECTION = '[topic "cars/{sender}/#"]\nmin_qos = 1\nchannel = data\n'
RENAMED = SECTION.replace("cars", "car")
NARROWED = SECTION.replace("#", "door")
SHADOWED = '[topic "cars/{peer}/#"]\nchannel = cmd/{peer}\n' + SECTION
UNPREFIXED = SECTION.replace("cars/", "")
MISTAKES = "", RENAMED, SECTION.replace("data", "date"), UNPREFIXED


class Depot(Relay):
    def __init__(self, world, rules=KEEP, *options, section=SECTION):
        super().__init__(world, rules, *options, more=section)
        self.rest = self.text.replace(section, "")

    def change(self, section, by_restart=False):
        if by_restart:
            self.stop()
            self.configure(self.rest + section)
            self.start()
        else:
            self.configure(self.rest + section)
            self.admin.command("reload").ends(lib.OK)  # the log delays frequent "reloaded" lines

    def push(self, *bodies, topic="gps"):
        self.put(topic, *bodies, channel="data", qos=0)

    def expect(self, client, *bodies, prefix="cars"):
        for body in bodies:
            client.receive(f"{prefix}/{self.world.id('pub')}/gps", body, qos=1)
        self.wait_readers()


def check_messages_wait_for_their_topic_section(depot, prefix=""):
    ledger = depot.session().subscribe(prefix + "cars/+/gps", qos=1)
    for mistake in MISTAKES:
        depot.change(mistake)
        depot.push("unwanted", topic="door")
        depot.push(*BODIES)
        assert (prefix or "ledger") in depot.wait_readers(COUNT)[0]["reader"]
        depot.change(SECTION)
        depot.expect(ledger, *BODIES)

        depot.push("unacknowledged")
        ledger.expect(wire.PUBLISH)
        ledger.disconnect()
        depot.push("before")
        depot.change(mistake, by_restart=True)
        depot.push("during")
        depot.change(mistake, by_restart=True)
        depot.wait_readers(3)
        if mistake == RENAMED:
            depot.session().subscribe(prefix + "cars/+/gps", qos=1).disconnect()
        depot.change(SECTION, by_restart=True)
        depot.push("after")
        ledger = depot.session()
        depot.expect(ledger, "unacknowledged", "before", "during", "after")
    depot.stop()


def test_session_waits_while_its_topic_section_is_wrong(world):
    check_messages_wait_for_their_topic_section(Depot(world, LIMITS + KEEP))


def test_shared_subscription_waits_while_its_topic_section_is_wrong(world):
    check_messages_wait_for_their_topic_section(Depot(world, LIMITS + KEEP), "$share/g/")


@postgres.with_servers
def test_session_on_postgres_waits_while_its_topic_section_is_wrong(world, start):
    check_messages_wait_for_their_topic_section(Depot(world, KEEP, "--store", start().url))


@lib.long
@postgres.with_servers
def test_shared_subscription_on_postgres_waits_while_its_topic_section_is_wrong(world, start):
    check_messages_wait_for_their_topic_section(Depot(world, KEEP, "--store", start().url), "$share/g/")


def test_bridge_to_a_broker_waits_while_its_topic_section_is_wrong(world):
    broker = clients.Mosquitto(world)
    client = broker.raw().subscribe("#", qos=1)
    bridge = bridged.section(broker, "push = cars/+/gps")
    depot = Depot(world, LIMITS + KEEP, section=SECTION + bridge)
    depot.push("first")
    depot.expect(client, "first")
    for by_restart in False, True:
        for mistake in MISTAKES:
            depot.change(mistake + bridge, by_restart)
            depot.push(*BODIES)
            depot.bridge("topics_changed", state="stalled")
            depot.apply_retention()
            depot.change(SECTION + bridge, by_restart)
            depot.expect(client, *BODIES)
            depot.bridge(state="running")
    depot.change(RENAMED + bridge)
    depot.push("renamed")
    depot.change(RENAMED + bridge.replace("cars", "car"))
    depot.expect(client, "renamed", prefix="car")


def test_readers_wait_for_a_topic_without_a_section_until_it_gets_one(world):
    def expect(topic, *bodies):
        for client in readers:
            for body in bodies:
                client.receive(f"cars/{world.id('pub')}/{topic}", body, qos=1)

    broker = clients.Mosquitto(world)
    bridge = bridged.section(broker, "push = cars/#")
    depot = Depot(world, LIMITS + KEEP, section=SECTION + bridge)
    readers = [broker.raw().subscribe("#", qos=1), depot.session().subscribe("cars/#", qos=1),
               depot.session("member").subscribe("$share/g/cars/#", qos=1)]
    for mistake in NARROWED, SHADOWED, UNPREFIXED:
        depot.change(mistake + bridge)
        depot.push(*BODIES)
        depot.wait_readers(COUNT, COUNT, COUNT)
        depot.change(SECTION + bridge)
        expect("gps", *BODIES)
    depot.change(NARROWED + bridge)
    depot.push("excluded")
    depot.push("open", topic="door")
    depot.bridge("unused/{sender}/#", state="stalled")
    depot.relay.err.wait_for("client=ledger channel=data topic=cars/")
    depot.change(NARROWED + SECTION.replace("cars", "unused") + bridge)
    expect("door", "open")
    depot.wait_readers()


def test_topic_without_a_section_waits_across_a_restart(world):
    depot = Depot(world)
    depot.session().subscribe("cars/#", qos=1).disconnect()
    depot.change(NARROWED)
    depot.push(*BODIES)
    depot.change(NARROWED, by_restart=True)
    ledger = depot.session()
    depot.relay.err.wait_for("unused/{sender}/#")
    depot.change(SECTION)
    depot.expect(ledger, *BODIES)


def test_topic_that_never_had_a_section_stalls_nobody(world):
    depot = Depot(world, section=SECTION.replace("#", "+"))
    ledger = depot.session().subscribe("#", qos=1)
    depot.change(SECTION.replace("#", "gps"))
    depot.push("stray", topic="a/b")
    depot.push("here")
    depot.expect(ledger, "here")


def test_queued_readings_outlast_min_qos(world):
    depot = Depot(world)
    depot.session().subscribe("cars/#", qos=1).disconnect()
    depot.push(*BODIES)
    depot.wait_readers(COUNT)
    depot.change(SECTION.replace("min_qos = 1", ""))
    depot.expect(depot.session(), *BODIES)


def test_readers_that_lose_their_right_with_keep_unread_get_or_count_each_message(world):
    rules = "read = any\nwrite = any\n" + KEEP
    relay = Relay(world, rules)
    relay.subscribe_once("mqtt", "billing")
    relay.session().subscribe("t", qos=1).disconnect()
    relay.fill()
    relay.wait_readers(COUNT, COUNT)
    relay.reload(relay.text.replace(rules, "write = any\nmax_count = 60\n"))
    relay.admin.wait_metric("unread_deleted_total", 40)
    relay.admin.wait_metric("mqtt_missed_total", 39)  # max_queued saves one
    relay.stop()
    relay.start()
    ledger = relay.session()
    relay.relay.err.wait_for("event=mqtt_right_withdrawn")
    assert b"it lacks the read right" in relay.admin.command("status").succeeds()
    relay.reload(relay.text)
    for body in BODIES[:1] + BODIES[40:]:
        ledger.receive("t", body)
    sub = world.sub(relay.uri, "mqtt", "--durable", "billing", "-n", "60")
    sub.out.wait_lines(60)
    assert sub.out.text().split() == BODIES[40:]


def test_empty_channel_keeps_its_reader_through_a_wrong_start_and_a_crash(world):
    depot = Depot(world, LIMITS + KEEP)
    depot.session().subscribe("cars/#", qos=1).disconnect()
    depot.change("", by_restart=True)
    depot.push(*BODIES)
    depot.apply_retention()
    depot.kill()
    depot.start()
    ledger = depot.session()
    depot.wait_readers(COUNT)
    depot.change(SECTION)
    depot.expect(ledger, *BODIES)


def test_renamed_topics_reach_sessions_that_subscribe_before_or_after(world):
    depot = Depot(world)
    early = depot.session("early").subscribe("cars/#", "car/#", qos=1)
    late = depot.session("late").subscribe("cars/#", qos=1)
    depot.change(RENAMED)
    depot.session("never a reader").subscribe("cars/#", qos=1).disconnect()
    depot.push("a")
    assert early.receive().payload == b"a"
    assert '"late"' in depot.wait_readers(1)[0]["reader"]
    depot.expect(late.subscribe("car/+/door", "car/+/gps", qos=1), "a", prefix="car")


def test_plain_section_holds_messages_when_mistyped_but_not_when_moved(world):
    section = '[topic "t"]\nchannel = data\n'
    depot = Depot(world, section=section)
    ledger = depot.session().subscribe("t", qos=1)
    depot.change(section.replace('"t"', '"u"'))
    depot.raw().publish("u", "unwanted").publish("t", "moved")
    ledger.receive("t", "moved")
    depot.wait_readers()
    depot.fill("data")
    depot.wait_readers(COUNT)
    depot.change(section)
    for body in BODIES:
        ledger.receive("t", body)


def test_nothing_waits_for_a_topic_section_without_keep_unread(world):
    depot = Depot(world, "max_age = 1h\n")
    ledger, witness = depot.session().subscribe("cars/#", qos=1), depot.raw().subscribe("car/#")
    depot.change(RENAMED)
    depot.push("during")
    witness.receive()
    depot.change(SECTION)
    depot.push("after")
    depot.expect(ledger, "after")


def test_age_size_and_session_expiry_count_as_limits(world):
    clock = machine.control(world)
    relay = Relay(world, KEEP, more='[channel "age"]\nmax_age = 50d\n[channel "size"]\nmax_bytes = 1MB')
    relay.session().subscribe("t", qos=1).disconnect()
    for channel in "age", "size":
        relay.subscribe_once(channel, "billing")
    for channel in "mqtt", "age", "size":
        relay.put("t", *["x" * 7000] * COUNT, channel=channel, qos=1)
    clock.passed_s += 30 * machine.DAY
    ratios = {row["channel"]: round(row["limit_ratio"], 1) for row in relay.wait_readers(COUNT, COUNT, COUNT)}
    assert ratios == {"mqtt": 0.5, "age": 0.6, "size": 0.7}, ratios


def test_bad_input(world):
    relay = Relay(world, KEEP, *admin.LISTEN)
    world.write("qos.conf", '[topic "a/#"]\nchannel = a\nmin_qos = 1\n')
    world.write("age.conf", bridged.section("mqtt://127.0.0.1", "push = a\nmax_age = 1d"))
    cursor, session = (["channel", verb, "--data", "relay"] for verb in ("forget-cursor", "forget-session"))
    lib.check_rows(world, [(["check", "-c", "qos.conf"], lib.BAD_CONFIG, "{sender}"),
                           (["check", "-c", "age.conf"], lib.BAD_CONFIG, "push to a relay"),
                           ([*cursor, "c", "d"], lib.USAGE, "--owner"),
                           ([*cursor, "--owner", world.id("sub"), "a&b", "d"], lib.USAGE, "invalid pattern"),
                           (session, lib.USAGE, "the id of a session"),
                           ([*session, "ledger"], lib.USAGE, "16 hexadecimal digits"),
                           (["channel", "ls", "--data", "relay"], lib.USAGE, "--data applies only")])
    for route in "/api/v1/unread/forget-cursor", "/api/v1/unread/forget-session":
        assert admin.request(relay.admin.socket, route, "POST")[0] == 400
        assert admin.request(admin.port_of(relay.relay), route, "POST")[0] in (403, 404, 405)


releases.allow_build_time({name: test for name, test in globals().items() if "last_release" in name})
lib.main(globals())
