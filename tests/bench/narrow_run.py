"""One run of tests/bench/narrow: sends numbered lines or datagrams through a site, checks them and times them."""
import contextlib
import dataclasses
import math
import os
import random
import socket
import threading
import time

import bench
from narrow_site import MTU, Site

SMALL_SIZE = 40
FEED_CHUNK = 1 << 16
FEED_RATE = 25e6  # bytes a second; a faster local publisher would only compete for the processor
DATAGRAM_SIZE, DATAGRAMS_PER_SECOND = 1316, 190  # 2 Mbit/s
STALL_SECONDS = 90
TICK = 0.02
FILLER = random.Random(1).randbytes(1 << 19).hex().encode()


@dataclasses.dataclass(frozen=True)
class Programs:
    twofold: str
    bridge: str
    verbose: bool


@dataclasses.dataclass(frozen=True)
class Link:
    rate: float  # bit/s
    rtt: float  # seconds
    queue: str  # "shallow", "deep" or a size such as "64kB"
    congestion: str

    def seconds_for(self, size):
        return size * 8 / self.rate

    def queue_bytes(self):
        if self.queue.endswith("kB"):
            return int(self.queue[:-2]) * 1000
        return int(max(8 * MTU, self.rate / 8 * (2 if self.queue == "deep" else 0.05)))


@dataclasses.dataclass(frozen=True)
class Run:
    link: Link
    kind: str  # "flow", "udp", or the name of a Site.open_* method
    direction: str
    seconds: float  # the backlog's size, as time at the link's rate; the length of a flow
    size: int = 4000  # of a message
    uplinks: int = 1
    options: str = ""  # of the vehicle's URI
    small: str = ""  # small messages on the "same" connection, or on a "neighbor"
    cut: int | None = None  # the uplink that dies after a third of the backlog
    has_rival: bool = False  # a CUBIC transfer in the same direction


@dataclasses.dataclass
class Result:
    payload: int = 0  # bytes
    rate: float = 0  # of the payload, in bit/s
    gap: float = 0  # longest pause between deliveries, in seconds
    delays: list = dataclasses.field(default_factory=list)  # of small messages or datagrams, sorted, in seconds
    lost: int = 0  # datagrams
    ip_bytes: list = dataclasses.field(default_factory=list)  # by uplink
    noise: float = 0  # the longest that a timer was late, in seconds
    details: str = ""

    def percentile(self, part):
        return self.delays[math.ceil(part * len(self.delays)) - 1] if self.delays else math.inf


class Lines:
    """A numbered series of lines that start with a tag, with the times at which they were sent and have arrived."""

    def __init__(self, tag, size, output):
        self.tag, self.size, self.output = tag, size, output
        self.sent, self.arrived = [], []

    def make(self, number):
        """The first line only opens the way. It is short, so that it teaches the sender nothing about the link."""
        start, length = number % 1021, self.size - 10 if number > 0 else 0
        return b"%c%09d%s\n" % (self.tag, number, FILLER[start:start + length])

    def send(self, count=1):
        first = len(self.sent)
        self.sent += [time.monotonic()] * count
        self.output.sendall(b"".join(map(self.make, range(first, first + count))))

    def is_pending(self):
        return len(self.arrived) < len(self.sent)


class Meter:
    """Runs the threads of one measurement, and reports their failures in the main thread."""

    def __init__(self, site):
        self.site, self.run, self.link = site, site.run, site.run.link
        self.result, self.errors = Result(), []

    def start_thread(self, function, *arguments):
        def guarded():
            try:
                function(*arguments)
            except (bench.Failed, OSError) as error:
                self.errors.append(error)
        threading.Thread(target=guarded, daemon=True).start()

    def wait(self, is_done, get_progress=lambda: 0):
        progress, since = get_progress(), time.monotonic()
        limit = STALL_SECONDS + 10 * self.link.seconds_for(self.run.size)
        while True:
            self.site.check_programs()
            if self.errors:
                raise bench.Failed(str(self.errors[0]))
            if is_done():
                return
            before = time.monotonic()
            time.sleep(TICK)
            self.result.noise = max(self.result.noise, time.monotonic() - before - TICK)
            if get_progress() != progress:
                progress, since = get_progress(), before
            elif before - since > limit:
                raise bench.Failed(f"nothing arrived for {limit:.0f} s\n{self.site.describe()}")

    def pause(self, seconds):
        end = time.monotonic() + seconds
        self.wait(lambda: time.monotonic() >= end, time.monotonic)

    def settle(self):
        """Leaves time for the remaining routes to connect."""
        self.pause(self.run.uplinks + 6 * self.link.rtt)
        self.result.noise = 0

    def note_details(self):
        if self.site.programs.verbose:
            self.result.details = self.site.describe()

    def start_rival(self):
        def repeat(step, *arguments):
            while step(*arguments):
                pass
        source, _, (sink,) = self.site.open_tcp()
        source.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"cubic")
        self.start_thread(repeat, source.send, bytes(FEED_CHUNK))
        self.start_thread(repeat, sink.recv, FEED_CHUNK)
        self.pause(3 + 10 * self.link.rtt)

    def open_lines(self):
        """Returns the backlog's lines and the small ones, after the first of each has arrived."""
        bulk_input, small_input, outputs = getattr(self.site, "open_" + self.run.kind)()
        if self.run.small == "neighbor":
            _, small_input, more = self.site.open_neighbor()
            outputs += more
        bulk, small = Lines(ord("b"), self.run.size, bulk_input), Lines(ord("s"), SMALL_SIZE, small_input)
        for output in outputs:
            self.start_thread(receive_lines, output, {bulk.tag: bulk, small.tag: small})
        for lines in (bulk, small) if self.run.small else (bulk,):
            lines.send()
        self.wait(lambda: not bulk.is_pending() and not small.is_pending())
        return bulk, small

    def measure_backlog(self):
        run, result = self.run, self.result
        bulk, small = self.open_lines()
        self.settle()
        if run.has_rival:
            self.start_rival()
        count = math.ceil(run.seconds / self.link.seconds_for(run.size))
        before, begin = self.site.ip_bytes(), time.monotonic()
        self.start_thread(send_backlog, bulk, count)
        if run.small:
            self.start_thread(send_small, small, max(0.05, self.link.seconds_for(8000)),
                              lambda: len(bulk.arrived) > count)
        self.wait(lambda: len(bulk.arrived) - 1 >= count / 3, lambda: len(bulk.arrived))
        if run.cut is not None:
            self.site.lab.paths[run.cut].set("hole 1")
        self.note_details()
        self.wait(lambda: len(bulk.arrived) > count and not small.is_pending(),
                  lambda: len(bulk.arrived) if len(bulk.arrived) <= count else -len(small.arrived))
        result.ip_bytes = [after - earlier for after, earlier in zip(self.site.ip_bytes(), before)]
        result.payload = count * run.size
        result.rate = result.payload * 8 / (bulk.arrived[-1] - begin)
        result.gap = max(later - earlier for earlier, later in zip([begin, *bulk.arrived[1:]], bulk.arrived[1:]))
        self.note_delays(begin, zip(small.sent[1:], small.arrived[1:]))

    def measure_flow(self):
        source, sink = self.site.connect_udp(is_forwarded=self.run.kind == "flow")
        datagrams, arrived = Lines(ord("d"), DATAGRAM_SIZE - 1, source), {}
        count = math.ceil(self.run.seconds * DATAGRAMS_PER_SECOND)
        self.start_thread(receive_datagrams, sink, datagrams, arrived)
        self.settle()
        begin = time.monotonic()
        self.start_thread(send_datagrams, datagrams, count)
        self.pause(self.run.seconds / 2)
        self.note_details()
        self.wait(lambda: len(datagrams.sent) == count, lambda: len(datagrams.sent))
        self.pause(1 + self.link.rtt + self.link.seconds_for(self.link.queue_bytes()))
        self.result.lost = count - len(arrived)
        self.note_delays(begin, [(datagrams.sent[number], when) for number, when in sorted(arrived.items())])

    def note_delays(self, begin, times):
        worst = {}
        for sent, arrived in times:
            self.result.delays.append(arrived - sent)
            worst[int(sent - begin)] = max(worst.get(int(sent - begin), 0), arrived - sent)
        self.result.delays.sort()
        if self.site.programs.verbose:
            self.result.details += "\nworst delay by second, ms: " + " ".join(f"{each * 1000:.0f}"
                                                                              for each in worst.values())
            self.result.details += "\n" + "".join(self.site.hosts.read("log").splitlines(True)[-40:])


def send_backlog(lines, count):
    step, begin = math.ceil(FEED_CHUNK / lines.size), time.monotonic()
    for done in range(0, count, step):
        time.sleep(max(0, begin + done * lines.size / FEED_RATE - time.monotonic()))
        lines.send(min(step, count - done))


def send_small(lines, interval, is_done):
    """The pauses vary, so that the messages do not keep step with the round trips."""
    pauses = random.Random(1)
    while not is_done():
        lines.send()
        time.sleep(interval * pauses.uniform(0.5, 1.5))


def send_datagrams(datagrams, count):
    begin = time.monotonic()
    for number in range(count):
        time.sleep(max(0, begin + number / DATAGRAMS_PER_SECOND - time.monotonic()))
        datagrams.send()


def receive_lines(output, series):
    with output.makefile("rb", FEED_CHUNK) as file:
        for line in file:
            lines = series.get(line[0])
            if lines is None or not lines.is_pending() or line != lines.make(len(lines.arrived)):
                raise bench.Failed(f"a message is damaged, repeated or out of order: {line[:20]!r}, {len(line)} bytes")
            lines.arrived.append(time.monotonic())


def receive_datagrams(sink, datagrams, arrived):
    sink.settimeout(None)
    while True:
        data = sink.recv(MTU)
        if not data:  # it only opened the flow
            continue
        number = int(data[1:10]) if data[1:10].isdigit() else -1
        if number in arrived or data != datagrams.make(number):
            raise bench.Failed(f"a datagram is damaged or repeated: {data[:20]!r}")
        arrived[number] = time.monotonic()


def measure(programs, run):
    """Returns a Result. Raises bench.Failed if delivery is incorrect or stops."""
    with contextlib.suppress(PermissionError):  # the programs inherit it, so that other work delays them less
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(10))
    with contextlib.ExitStack() as stack:
        meter = Meter(Site(stack, programs, run))
        if run.kind in ("flow", "udp"):
            meter.measure_flow()
        else:
            meter.measure_backlog()
        return meter.result
