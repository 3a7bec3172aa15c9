"""Observes the route faults in the table of lab.md from outside the lab.

twofold hides most of them, so this sends plain datagrams to a socket on the port of the killed relay."""
import itertools
import socket
import time

import lib

END = b"end"
COUNT = 40  # large datagrams that fit a socket's default buffer, and the lab's default queue
SIZE = 1300  # above the manual's MTU
DELAY = 0.2  # seconds, as in the manual
SILENCE = 0.1  # seconds
ROUNDS = itertools.count()  # delayed datagrams of an earlier round may still arrive


class Link:
    """Two UDP sockets with the lab's faults between them."""

    def __init__(self, lab, relay_port):
        self.lab = lab
        self.client, self.relay = (socket.socket(type=socket.SOCK_DGRAM) for _ in range(2))
        self.relay.bind(("127.0.0.1", relay_port))
        self.client.connect(("127.0.0.1", int(lab.uri.partition("?")[0].rpartition(":")[2])))
        self.source = None
        self.client.settimeout(SILENCE)
        self.relay.settimeout(SILENCE)
        self.send(0)

    def close(self):
        self.client.close()
        self.relay.close()

    def send(self, count=COUNT, size=SIZE):
        """Sends numbered datagrams and then a marker, until that arrives. Returns the numbers that came before it."""
        tag, numbers = b"%d " % next(ROUNDS), []
        for number in range(count):
            self.client.send((tag + b"%d" % number).ljust(size))
        self.client.send(tag + END)
        while True:
            try:
                data, self.source = self.relay.recvfrom(SIZE)
            except TimeoutError:
                self.client.send(tag + END)
                continue
            if data == tag + END:
                return numbers
            if data.startswith(tag):
                numbers.append(int(data.removeprefix(tag)))

    def seconds(self, count=COUNT):
        start = time.monotonic()
        self.send(count)
        return time.monotonic() - start

    def is_intact(self, size=SIZE):
        return self.send(size=size) == list(range(COUNT))

    def check_healthy(self):
        assert self.is_intact()
        self.relay.sendto(b"answer", self.source)
        lib.until(lambda: receives(self.client, b"answer"))
        lib.until(lambda: self.seconds(0) < DELAY)


def receives(receiver, data):
    try:
        while receiver.recv(SIZE) != data:
            pass
    except TimeoutError:
        return False
    return True


def drops_answers(link):
    link.relay.sendto(b"answer", link.source)
    return not receives(link.client, b"answer")


def drops_everything(link):
    link.client.send(b"request")
    return not receives(link.relay, b"request") and drops_answers(link)


def loses_ten_in_a_row(link):
    link.lab.now("both loss 5%")
    return any(later - earlier > 10 for earlier, later in itertools.pairwise(link.send()))


def overflows(link):
    link.lab.now("both rate 500kbit")
    return not link.is_intact()


def changes_port(link):
    before = link.source
    return link.is_intact() and link.source != before


# These are true at once. A slow machine can only add to a time.
CERTAIN = {
    "both blackhole": drops_everything,
    "both blackhole in": lambda link: link.is_intact() and drops_answers(link),
    "both delay 200ms": lambda link: link.seconds(0) >= DELAY,
    "datagram mtu 1200": lambda link: link.send() == [] and link.is_intact(size=1100),
    "both rate 500kbit": lambda link: link.seconds() >= COUNT * SIZE * 8 / 500_000,
    "rebind": changes_port,
}
# These faults strike only now and then, or need time to build up.
EVENTUAL = {
    "both flap 500ms": lambda link: not link.is_intact(),
    "both jitter 50ms": lambda link: any(later < earlier for earlier, later in itertools.pairwise(link.send())),
    "both loss 5%": lambda link: len(link.send()) < COUNT,
    "both burst 10": loses_ten_in_a_row,
    "datagram repeat 5%": lambda link: len(link.send()) > COUNT,
    "both queue 16kB": overflows,
    "both bufferbloat 1s": lambda link: all(link.seconds(0) >= 0.1 for _ in range(3)),
}
