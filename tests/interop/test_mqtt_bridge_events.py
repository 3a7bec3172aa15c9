"""A bridge with only `broker` and `push` goes through a table of events, on both stores. A subscriber at Mosquitto
must get every message, each topic in order, and each message of QoS 2 once."""
# sanitizers only in: all
# takes long
import collections
import contextlib
import functools
import os
import re
import select
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from mqtt import bridged, clients, wire
from mqtt.gateway import REFUSED, BadLink

import lib
import machine
import postgres

QOS_CYCLES = {"one": (1,), "two": (2,), "mixed": (1, 2, 2, 1, 1, 2)}
CARS, DOORS = ([f"{group}/{name}" for name in QOS_CYCLES] for group in ("cars", "doors"))
ALL = CARS + DOORS
PERSISTENCE = "persistence true\n"
WINDOW = 256


def qos_of(topic: str, number: int) -> int:
    cycle = QOS_CYCLES[topic.partition("/")[2]]
    return cycle[number % len(cycle)]


class Broker(clients.Mosquitto):
    """The subscriber has a user name, because a restarted Mosquitto 2.0 grants an absent anonymous one nothing."""

    def __init__(self, world: lib.World, config: str) -> None:
        self.world = world
        self.write_rights(ALL)
        super().__init__(world, "allow_anonymous true\nacl_file acl\n" + config)

    def write_rights(self, topics: list[str]) -> None:
        self.world.write("acl", "".join(f"topic {topic}\n" for topic in topics) + "user reader\ntopic #\n")

    def reload(self) -> None:
        before = self.program.err.text().count("Reloading config")
        self.program.signal(signal.SIGHUP)
        self.program.err.wait_for("Reloading config", before + 1)

    def allow_only(self, topics: list[str]) -> None:
        self.write_rights(topics)
        self.reload()

    def edit(self, old: str, new: str) -> None:
        """For the next reload or start."""
        Path(self.config).write_text(Path(self.config).read_text("ascii").replace(old, new), "ascii")

    def restart(self) -> None:
        self.stop()
        self.start()


class Subscriber:
    """A persistent session at QoS 2 that reconnects by itself. Its large window keeps Mosquitto's queue empty."""

    def __init__(self, broker: Broker) -> None:
        self.broker, self.is_done, self.changed = broker, False, threading.Condition()
        self.numbers: dict[str, list[int]] = collections.defaultdict(list)
        self.unreleased: set[int] = set()
        self.connect().subscribe("#", qos=2).disconnect()
        threading.Thread(target=self.serve, daemon=True).start()

    def connect(self) -> wire.Connection:
        return self.broker.raw("reader", username="reader", clean=False, session_expiry=3600, receive_maximum=65535)

    def serve(self) -> None:
        while not self.is_done:
            with contextlib.suppress(OSError, AssertionError):  # the broker is down, or has stopped within a packet
                connection = self.connect()
                while got := connection.next():
                    self.take(connection, got)
            time.sleep(0.05)

    def take(self, connection: wire.Connection, got: Any) -> None:
        if got.type == wire.PUBREL:
            self.unreleased.discard(got.id)
            connection.send(wire.ack(wire.PUBCOMP, got.id))
        elif got.type == wire.PUBLISH:
            if got.id not in self.unreleased:
                with self.changed:
                    self.numbers[got.topic].append(int(got.payload))
                    self.changed.notify_all()
            if got.qos == 2:
                self.unreleased.add(got.id)
            connection.send(wire.ack(wire.PUBACK if got.qos == 1 else wire.PUBREC, got.id))

    def wait_for(self, topic: str, number: int) -> None:
        with self.changed, lib.waiting(lambda: f"for {number} of {topic}, after {self.numbers[topic][-50:]}"):
            self.changed.wait_for(lambda: number in self.numbers[topic])

    def catch_up(self) -> None:
        """Returns when it has all that the broker has taken."""
        number = len(self.numbers["marker"])
        self.broker.raw(username="reader").publish("marker", str(number), qos=2).disconnect()
        self.wait_for("marker", number)


class SlowLink(BadLink):
    """It delays the broker's packets, so that acks are always in flight, and stops them while `gate` is held."""

    def __init__(self, broker: Broker) -> None:
        self.gate, self.loses_next_reply = threading.Lock(), False
        super().__init__(broker, float("inf"))

    def carry(self, near: socket.socket, far: socket.socket) -> None:
        for end in near, far:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while True:
            source = select.select([near, far], [], [])[0][0]
            if source is far:
                time.sleep(0.01)
                with self.gate:
                    pass
                if self.loses_next_reply:
                    self.loses_next_reply = False
                    return
            if not (data := source.recv(16384)):
                return
            (far if source is near else near).sendall(data)


class Site:
    """A relay whose MQTT clients number the messages of each topic, its broker, and the subscriber there."""

    def __init__(self, world: lib.World, database: postgres.Server | None, broker: str = "", is_slow: bool = False,
                 more: str = "") -> None:
        """broker: further lines for Mosquitto. more: further lines for the relay, after the bridge's three."""
        self.world, self.database, self.more = world, database, more
        self.clock, self.broker = machine.control(world), Broker(world, broker)
        self.subscriber = Subscriber(self.broker)
        self.link = SlowLink(self.broker) if is_slow else None
        self.sent: dict[str, list[int]] = {topic: [] for topic in ALL}  # in the order in which they must arrive
        self.may_repeat: tuple[int, ...] = ()  # the QoS levels
        self.relay = bridged.Relay(world, self.config("cloud"), listeners=("mqtt",))

    def config(self, name: str) -> str:
        store = f"kind = postgres\nurl = {self.database.url}\n" if self.database else ""
        port = (self.link or self.broker).port
        return f'{store}{clients.ANONYMOUS}[bridge "{name}"]\nbroker = mqtt://127.0.0.1:{port}\npush = "#"\n{self.more}'

    def send(self, topics: list[str], count: int = 6, size: int = 0) -> None:
        client = self.relay.raw()
        for topic in topics * count:
            number = len(self.sent[topic])
            client.publish(topic, str(number).ljust(size), qos_of(topic, number))
            self.sent[topic].append(number)
        client.disconnect()

    def deliver(self, topics: list[str]) -> None:
        self.send(topics)
        for topic in topics:
            self.subscriber.wait_for(topic, self.sent[topic][-1])

    def wait_aside(self, count: int) -> None:
        self.relay.counts("push", backlog=0)
        self.relay.counts("broker", refused_waiting=count)

    def deny_doors(self, count: int = 6) -> None:
        """Returns when so many messages of each of these topics wait, and the other topics have continued."""
        self.relay.counts("push", backlog=0)
        self.broker.allow_only(CARS)
        self.send(ALL, count)
        self.deliver(CARS)
        self.wait_aside(count * len(DOORS))

    def pass_time(self, seconds: int) -> None:
        if self.database:
            postgres.set_database_clock(self.database, self.clock.passed_s + seconds)
        self.clock.passed_s += seconds
        self.relay.put("tick", "tick", channel="clock")

    def pass_time_until(self, is_done: Callable[[], Any]) -> None:
        """In small steps, so that no timeout fires."""
        def step() -> Any:
            return is_done() or self.pass_time(3)
        lib.until(step)

    def start_relay(self) -> None:
        self.relay.start()
        self.pass_time_until(lambda: self.relay.relay.events("bridge_online"))

    def restart_relay(self, name: str = "cloud") -> None:
        self.relay.stop()
        self.relay.configure(self.config(name))
        self.start_relay()

    def crash_relay(self) -> None:
        self.relay.kill()
        self.start_relay()

    def rename(self) -> None:
        self.relay.reload(self.config("renamed"))

    def client_ids(self) -> set[str]:
        """Those that the bridge has used."""
        log = self.broker.program.err
        log.wait_for(" as twofold")
        return set(re.findall(r" as (twofold\w+) ", log.text()))

    def wait_progress(self, topic: str) -> None:
        """Returns when the topic has had one more message, or has had all."""
        self.subscriber.wait_for(topic, min(max(self.subscriber.numbers[topic]) + 1, self.sent[topic][-1]))

    def check(self) -> None:
        self.deliver(ALL)
        self.wait_aside(0)
        self.subscriber.catch_up()
        for topic, sent in self.sent.items():
            got = self.subscriber.numbers[topic]
            assert list(dict.fromkeys(got)) == sent and got[-1] == sent[-1], f"{topic}: lost or out of order: {got}"
            repeated = [number for number, count in collections.Counter(got).items() if count > 1]
            assert all(qos_of(topic, number) in self.may_repeat for number in repeated), f"{topic}: repeats: {got}"
        self.relay.counts("push", lost=0)


def run_event(event: Callable[[Site], None], *arguments: Any, **options: Any) -> None:
    site = Site(*arguments, **options)
    try:
        site.deliver(ALL)
        event(site)
        site.check()
        site.relay.stop()
    finally:
        site.subscriber.is_done = True


def denied_topic_waits_while_others_continue(site: Site) -> None:
    site.deny_doors()
    site.deliver(CARS)
    site.broker.allow_only(ALL)


def all_rights_are_withdrawn_and_restored(site: Site) -> None:
    site.relay.counts("push", backlog=0)
    site.broker.allow_only([])
    site.send(ALL, 30)
    lib.until(site.relay.bridge, lambda row: row["state"] == "stalled" or row["broker"]["refused_waiting"])
    site.send(ALL)
    site.broker.allow_only(ALL)


def right_returns_while_its_topic_keeps_sending(site: Site) -> None:
    site.deny_doors()
    last_refused = site.sent[DOORS[0]][-1]
    site.broker.allow_only(ALL)
    while not all(last_refused in site.subscriber.numbers[topic] for topic in DOORS):
        site.send(ALL, 1)
        time.sleep(0.01)  # a sensor's pace
    site.send(ALL, 30)


def rights_change_with_messages_in_flight(site: Site) -> None:
    """A right returns only when the refusals have arrived, since a message in flight could otherwise pass them."""
    for topics in CARS, [], DOORS:
        site.send(ALL, 10)
        site.broker.allow_only(topics)
        site.send(ALL, 10)
        site.relay.counts("push", backlog=0)
        site.broker.allow_only(ALL)


def check_oversized(site: Site, raise_limit: Callable[[], None]) -> None:
    site.send(DOORS, 1, size=5000)
    oversized = {topic: site.sent[topic][-1] for topic in DOORS}
    site.deliver(ALL)
    site.wait_aside(len(DOORS))
    site.restart_relay()
    site.deliver(ALL)
    site.wait_aside(len(DOORS))
    assert len([body for body in site.relay.stored(REFUSED) if len(body) == 5000]) == len(DOORS)
    site.subscriber.catch_up()
    raise_limit()
    site.pass_time_until(lambda: all(number in site.subscriber.numbers[topic] for topic, number in oversized.items()))
    for topic, number in oversized.items():
        site.sent[topic].remove(number)
        site.sent[topic].append(number)


def message_above_message_size_limit_holds_up_nothing(site: Site) -> None:
    site.broker.edit("message_size_limit 1000", "message_size_limit 9000")
    check_oversized(site, site.broker.reload)


def message_above_max_packet_size_holds_up_nothing(site: Site) -> None:
    """Mosquitto announces this limit only to a new connection."""
    site.broker.edit("max_packet_size 1000", "max_packet_size 9000")
    check_oversized(site, site.broker.restart)


def window_of_one_carries_a_backlog_and_a_denied_topic(site: Site) -> None:
    site.send(ALL, 30)
    denied_topic_waits_while_others_continue(site)


def interrupt_backlog(site: Site, interrupt: Callable[[], None]) -> None:
    """Interrupts the bridge while it drains a backlog."""
    site.may_repeat = site.may_repeat or (1,)
    with site.link.gate:
        site.send(ALL, 40)
    site.wait_progress("cars/two")
    interrupt()


def interrupt_retry(site: Site, interrupt: Callable[[], None]) -> None:
    """Interrupts the bridge while topics wait, and again while they drain."""
    site.may_repeat = site.may_repeat or (1,)
    site.deny_doors(30)
    interrupt()
    site.send(ALL)
    site.deliver(CARS)
    site.broker.allow_only(ALL)
    site.wait_progress("doors/two")
    interrupt()


def cut(site: Site) -> None:
    site.link.loses_next_reply = True
    site.send(ALL)
    lib.until(lambda: not site.link.loses_next_reply)


def link_is_cut_with_acks_in_flight(site: Site) -> None:
    for _ in range(3):
        interrupt_backlog(site, lambda: cut(site))


def link_is_cut_while_a_topic_waits_and_drains(site: Site) -> None:
    interrupt_retry(site, lambda: cut(site))


def relay_restarts_during_a_backlog(site: Site) -> None:
    interrupt_backlog(site, site.restart_relay)


def relay_restarts_while_a_topic_waits_and_drains(site: Site) -> None:
    interrupt_retry(site, site.restart_relay)


def relay_is_killed_during_a_backlog(site: Site) -> None:
    for _ in range(3):
        interrupt_backlog(site, site.crash_relay)


def relay_is_killed_while_a_topic_waits_and_drains(site: Site) -> None:
    interrupt_retry(site, site.crash_relay)


def broker_restarts_during_a_backlog(site: Site) -> None:
    interrupt_backlog(site, site.broker.restart)


def broker_restarts_while_a_topic_waits_and_drains(site: Site) -> None:
    interrupt_retry(site, site.broker.restart)


def topic_is_refused_for_eight_days(site: Site) -> None:
    """The channel `clock` has a limit of a week, and so shows that retention has run."""
    site.deny_doors()
    site.pass_time(0)
    for period in range(2):
        site.pass_time(4 * machine.DAY)
        site.send(DOORS)
        site.deliver(CARS)
        site.wait_aside(6 * len(DOORS) * (period + 2))
    site.restart_relay()
    lib.until(lambda: machine.info(site.world, site.relay.relay, "clock")["first"] > 1)
    site.broker.allow_only(ALL)
    site.pass_time_until(lambda: site.relay.bridge()["broker"]["refused_waiting"] == 0)


def check_session_is_kept(site: Site) -> None:
    site.deliver(CARS)
    assert len(site.client_ids()) == 1, site.client_ids()


def section_is_renamed_during_an_outage(site: Site) -> None:
    site.wait_aside(0)
    site.subscriber.catch_up()
    site.broker.stop()
    site.send(ALL, 30)
    site.relay.stop()
    site.relay.configure(site.config("renamed"))
    site.broker.start()
    site.start_relay()


def section_is_renamed_with_messages_in_flight(site: Site) -> None:
    interrupt_backlog(site, site.rename)
    check_session_is_kept(site)


def section_is_renamed_while_a_topic_waits(site: Site) -> None:
    site.deny_doors()
    site.rename()
    site.send(DOORS)
    site.deliver(CARS)
    site.restart_relay("third")
    site.send(DOORS)
    check_session_is_kept(site)
    site.wait_aside(18 * len(DOORS))
    site.broker.allow_only(ALL)


SLOW = {"is_slow": True}
QUICK_EVENTS: dict[Callable[[Site], None], dict[str, Any]] = {
    denied_topic_waits_while_others_continue: {},
    all_rights_are_withdrawn_and_restored: {},
    right_returns_while_its_topic_keeps_sending: {},
    message_above_message_size_limit_holds_up_nothing: {"broker": "message_size_limit 1000\n"},
    section_is_renamed_while_a_topic_waits: {},
    relay_is_killed_during_a_backlog: SLOW,
}
LONG_EVENTS: dict[Callable[[Site], None], dict[str, Any]] = {
    rights_change_with_messages_in_flight: SLOW,
    message_above_max_packet_size_holds_up_nothing: {"broker": PERSISTENCE + "max_packet_size 1000\n"},
    window_of_one_carries_a_backlog_and_a_denied_topic: {"broker": "max_inflight_messages 1\n"},
    link_is_cut_with_acks_in_flight: SLOW,
    link_is_cut_while_a_topic_waits_and_drains: SLOW,
    relay_restarts_during_a_backlog: SLOW,
    relay_restarts_while_a_topic_waits_and_drains: SLOW,
    relay_is_killed_while_a_topic_waits_and_drains: SLOW,
    broker_restarts_during_a_backlog: {"broker": PERSISTENCE, **SLOW},
    broker_restarts_while_a_topic_waits_and_drains: {"broker": PERSISTENCE, **SLOW},
    topic_is_refused_for_eight_days: {"more": '[channel "clock"]\nmax_age = 7d\n'},
    section_is_renamed_during_an_outage: {"broker": PERSISTENCE},
    section_is_renamed_with_messages_in_flight: SLOW,
}


def define_tests(event: Callable[[Site], None], options: dict[str, Any], mark: Callable[[Any], Any]) -> None:
    name = "test_" + event.__name__
    globals()[name + "_embedded"] = mark(lambda world: run_event(event, world, None, **options))
    globals()[name + "_on_postgres"] = mark(postgres.with_servers(
        lambda world, start: run_event(event, world, start("fsync = off"), **options)))


for row in QUICK_EVENTS.items():
    define_tests(*row, mark=lambda test: test)
for row in LONG_EVENTS.items():
    define_tests(*row, mark=lib.long)


@contextlib.contextmanager
def stopped(database: postgres.Server) -> Iterator[None]:
    database.stop(signal.SIGINT)
    yield
    database.start()


@contextlib.contextmanager
def frozen(database: postgres.Server) -> Iterator[None]:
    processes = [database.process.pid, *database.backends()]
    try:
        for pid in processes:
            os.kill(pid, signal.SIGSTOP)
        yield
    finally:
        for pid in processes:
            os.kill(pid, signal.SIGCONT)


def check_database_outage(site: Site, outage: Callable[[postgres.Server], Any], is_killed: bool) -> None:
    """The outage lasts until the bridge has lost its lease, which is long enough for the whole backlog. After a kill,
    the repeats are exactly the messages beyond the saved position."""
    topic, log = "cars/one", site.broker.program.err
    numbers = range(len(site.sent[topic]), 3000)
    ended = rf"Client {site.client_ids().pop()} (?:disconnected|closed its connection)"
    site.may_repeat = (1,)
    site.relay.put(topic, *map(str, numbers), qos=1)
    site.sent[topic] += numbers
    site.subscriber.wait_for(topic, 200)
    ends = len(re.findall(ended, log.text()))
    with outage(site.database):
        lib.until(lambda: len(re.findall(ended, log.text())) > ends)
        if is_killed:
            site.relay.kill()
    if is_killed:
        site.start_relay()
    site.subscriber.wait_for(topic, numbers[-1])
    repeats = len(site.subscriber.numbers[topic]) - len(site.sent[topic])
    assert repeats <= WINDOW, f"{repeats} repeats"


def outage_test(outage: Callable[[postgres.Server], Any], is_killed: bool) -> Any:
    event = functools.partial(check_database_outage, outage=outage, is_killed=is_killed)
    return lib.long(postgres.with_servers(
        lambda world, start: run_event(event, world, start("fsync = off"), more="rate = 500\n")))


test_stopped_database_costs_at_most_a_window_of_repeats = outage_test(stopped, is_killed=False)
test_frozen_database_costs_at_most_a_window_of_repeats = outage_test(frozen, is_killed=False)
test_crash_beside_a_stopped_database_costs_at_most_a_window_of_repeats = outage_test(stopped, is_killed=True)
test_crash_beside_a_frozen_database_costs_at_most_a_window_of_repeats = outage_test(frozen, is_killed=True)

lib.main(globals())
