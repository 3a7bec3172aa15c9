"""Withdrawing a right discards the output that is queued for its holder: see "Queued output" in twofold.conf.5."""
import contextlib
import threading

import lib
from lib import OK, REFUSED
from machine import until
from mirrors import peer
from reloading import PATIENT, Relay, Service, keys

LINE = b"x" * 999 + b"\n"
BACKLOG = LINE * 600
IN_SOCKETS = 200000  # an upper bound for the bytes that the relay has already handed to TCP


class Site:
    """A relay, and a link to it that has only TCP and can stall. The key sub loses the right to read c/secret."""

    def __init__(self, world):
        self.world = world
        self.relay = Relay(world, "a", self.config("pub sub"))
        self.link = world.forwarder(self.relay)
        self.link.command("datagram cut")
        self.uri = f"twofold://{self.relay.id}@127.0.0.1:{self.link.port}"
        self.send(b"first\n")

    def config(self, readers):
        return (keys(self.world, "pub", "sub") + f'[channel "c/secret"]\nread = {readers}\nwrite = pub\n' +
                '[channel "*"]\nread = any\nwrite = pub\n')

    def send(self, data, channel="c/secret"):
        self.world.pub(self.relay.uri, channel, stdin=data).ends(OK)

    def subscribe(self, channel, *options, lines=1):
        sub = self.world.sub(self.uri, channel, "--from", "first", *options, *PATIENT)
        sub.out.wait_lines(lines)
        return sub

    def queue(self, data, channel="c/secret"):
        self.link.command("stream stall down")
        self.send(data, channel)

    def withdraw(self):
        """Returns the number of sessions that the reload has closed."""
        before = set(self.relay.sessions("sub"))
        self.relay.reload(self.config("pub"))
        closed = before - set(self.relay.sessions("sub"))
        self.link.command("stream flow down")
        return len(closed)


def test_subscriber_with_a_backlog_does_not_receive_it(world):
    site = Site(world)
    sub = site.subscribe("c/secret")
    site.queue(BACKLOG)
    assert site.withdraw() == 0  # the backlog has stayed in the store
    out, err = sub.ends(REFUSED)
    assert len(out) < IN_SOCKETS and "forbidden" in err


def test_subscriber_with_little_queued_keeps_its_session(world):
    site = Site(world)
    sub = site.subscribe("c/secret")
    site.queue(LINE)
    assert site.withdraw() == 0
    assert "forbidden" in sub.ends(REFUSED)[1]


def test_subscriber_on_a_fast_link_does_not_receive_what_is_in_flight(world):
    site = Site(world)
    for _ in range(3):
        site.send(BACKLOG * 4)
    sub = site.subscribe("c/secret", lines=1 + 12 * BACKLOG.count(b"\n"))  # raises the link's budget
    before = len(sub.out.data)
    site.queue(BACKLOG)
    site.withdraw()
    assert len(sub.ends(REFUSED)[0]) - before < IN_SOCKETS


def test_pattern_subscriber_continues_with_its_other_channels(world):
    site = Site(world)
    site.send(b"first\n", "c/open")
    sub = site.subscribe("c/*", lines=2)
    site.queue(BACKLOG)
    site.send(b"behind\n", "c/open")
    site.withdraw()
    sub.out.wait_for("behind")
    assert len(sub.out.data) < IN_SOCKETS and sub.out.data.count(b"first") == 2


def test_subscription_that_has_just_ended_loses_its_backlog(world):
    site = Site(world)
    sub = site.subscribe("c/secret", "--durable", "d")
    site.queue(BACKLOG)
    world.sub(site.relay.uri, "c/secret", "--durable", "d", "-n", "1").ends(OK)  # takes the subscription over
    site.withdraw()
    assert len(sub.ends(REFUSED)[0]) < IN_SOCKETS


def test_answer_to_a_read_is_discarded(world):
    site = Site(world)
    site.send(b"x" * 900000 + b"\n")
    site.link.command("tcp-rate 800 down")
    cat = world.twofold("cat", "-i", world.key("sub"), site.uri, "c/secret", *PATIENT)
    until(lambda: site.link.stats()["stream_down_bytes"] > 10000)
    site.link.command("stream stall down")
    site.link.command("tcp-rate 0 down")
    site.withdraw()
    assert cat.ends(REFUSED)[0] == b"first\n"


@lib.long
def test_mirror_does_not_copy_its_backlog(world):
    site = Site(world)
    mirror = Relay(world, "sub", peer(world, "a", "uri = " + site.uri) + keys(world, "pub") +
                   '[channel "c/*"]\nhome = a\n')
    copy = world.sub(mirror.uri, "c/*", "--from", "first", key="pub")
    copy.out.wait_lines(1)
    site.queue(BACKLOG)
    site.withdraw()
    site.send(b"other\n", "c/open")
    copy.out.wait_for("other")
    mirror.program.err.wait_for("event=mirror_stalled")
    assert len(copy.out.data) < IN_SOCKETS


@lib.long
def test_forwarded_data_on_a_stalled_link_is_discarded(world):
    def flood():
        with contextlib.suppress(OSError):
            while True:
                service.connection.sendall(LINE)

    service = Service(world)
    config = keys(world, "pub", "sub") + service.section
    relay = Relay(world, "a", config + "allow = pub\n")
    link = world.forwarder(relay, "--udp-delay", "50")  # a long round trip keeps much data in flight
    service.connect(f"twofold://{relay.id}@127.0.0.1:{link.port}")
    link.command("stream stall")
    threading.Thread(target=flood, daemon=True).start()
    service.forward.out.wait_lines(1500)
    link.command("datagram cut")
    relay.program.err.wait_for("event=peer_unreachable")  # one round trip of data can be under the 64 KiB that may stay

    def is_closed_by_reload():
        relay.reload(config + "allow = sub\n")
        return not relay.sessions("pub")
    until(is_closed_by_reload)
    link.command("stream flow")
    service.forward.ends(lib.UNREACHABLE)


lib.main(globals())
