"""One run of tests/bench/traces: one system carries alarms, and usually a load, over replayed uplinks."""
import contextlib
import dataclasses
import itertools
import math
import os
import socket
import sys
import threading
import time

import bench
import narrow_run
from hosts import SERVER, field
from narrow_run import SMALL_SIZE, Lines
from narrow_site import DEPOT, IPPROTO_MPTCP, RELAY_PORT, SMALL, VEHICLE, Site

ALARM_INTERVAL = 0.05
MESSAGE_SIZE = 4000
BACKLOG = 750  # messages that always wait: more than any window, and fewer than Mosquitto's queue holds
PHOTO_SIZE = 200_000
FAULT_AT = 8  # seconds; rate control has settled by then
SERVER_ALIAS = "10.99.0.77"
CAMERA = f"""import asyncio, os, sys, twofold.aio
async def snap(method, body):
    return b"" if body else os.urandom(500000)
async def main():
    relay = await twofold.aio.connect(sys.argv[1], identity="camera.key")
    await relay.serve("cam", snap)
    if sys.argv[2] == "down":
        async for message in await relay.subscribe("{SMALL}", start="first"):
            os.write(0, message.body + b"\\n")
    sends = []
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        sends.append(asyncio.ensure_future(relay.publish("{SMALL}", line[:-1])))
asyncio.run(main())"""
CALLER = """import os, sys, twofold
relay = twofold.connect(sys.argv[1], identity="caller.key")
while True:
    relay.call("cam", "snap", os.urandom(500000) if sys.argv[2] == "down" else b"", timeout=600)"""


@dataclasses.dataclass(frozen=True)
class Run:
    system: str  # "tcp", "tcp-each", "mptcp", "mosquitto", "idle" for raw datagrams alone, or the path of twofold
    uplinks: tuple[tuple[str, ...], ...]  # for each, the commands of tf-path
    direction: str
    seconds: float
    load: str = "backlog"  # or "photos", "calls", "none"
    congestion: str = "cubic"
    offset: int = 0  # the second of the recordings at which it starts
    options: tuple[str, ...] = ()  # of the URI
    changes: tuple[tuple[int, int, str], ...] = ()  # a second from FAULT_AT on, an uplink and a command of tf-path
    splits_addresses: bool = False  # each end sees different addresses for TCP and UDP
    has_rival: bool = False  # a TCP transfer beside the load, on the first uplink
    has_alarms: bool = True
    throttle: tuple[str, int] | None = None  # a protocol and kbit/s; 0 drops it


@dataclasses.dataclass
class Result:
    """The delays are in seconds, in the order of sending."""
    rate: float  # of the load's payload, in bit/s
    alarms: list[float]
    load: list[float]
    noise: float
    arrivals: list[float]  # of the load, in seconds from the start
    ip_rates: list[float]  # by uplink, in bit/s of both directions


class RawCopies:
    """Each datagram carries the count of those sent, so a later one also repairs a loss."""

    def __init__(self, meter: narrow_run.Meter) -> None:
        site = meter.site
        self.sent: list[float] = []
        self.seen: list[tuple[float, int]] = []
        self.outputs = []
        for number in range(site.run.uplinks):
            ends = {end: site.make_socket(end, socket.SOCK_DGRAM) for end in (VEHICLE, DEPOT)}
            ends[DEPOT].bind((SERVER, 0))
            ends[VEHICLE].setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"pa%d" % number)
            ends[VEHICLE].connect(ends[DEPOT].getsockname())
            ends[VEHICLE].send(b"0")
            ends[DEPOT].connect(ends[DEPOT].recvfrom(SMALL_SIZE)[1])
            self.outputs.append(ends[site.source])
            meter.start_thread(self.receive, ends[site.sink])

    def send(self) -> None:
        self.sent.append(time.monotonic())
        for output in self.outputs:
            output.send(b"%0*d" % (SMALL_SIZE, len(self.sent)))

    def receive(self, source: socket.socket) -> None:
        while data := source.recv(SMALL_SIZE):
            self.seen.append((time.monotonic(), int(data)))

    def delays(self) -> list[float]:
        arrived: list[float] = []
        for when, count in sorted(self.seen):
            arrived += [when] * (count - len(arrived))
        return [end - start for start, end in zip(self.sent, arrived)]


def open_mosquitto(site: Site) -> tuple:
    """Each topic has connections of its own."""
    pub, sub = site.hosts.start_mosquitto()
    inputs, outputs = [], []
    for topic in "bulk", "small":
        for end, command, ours in (site.sink, sub, outputs), (site.source, pub, inputs):
            near, far = site.keep(*socket.socketpair())
            site.start(end, *[topic if word == "c" else word for word in command], "--nodelay", stdin=far, stdout=far)
            ours.append(near)
    bench.wait_until(lambda: site.hosts.read("server").count("New client") == 4, site.hosts.processes[0], "a client")
    time.sleep(1)  # for the subscriptions, which the broker does not log
    return *inputs, outputs


def open_sockets(site: Site, is_multipath: bool) -> tuple:
    """The alarms have a connection of their own."""
    bulk, _, outputs = site.open_mptcp() if is_multipath else site.open_tcp()
    small, _, more = site.open_tcp(IPPROTO_MPTCP if is_multipath else 0)
    small.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return bulk, small, outputs + more


class TcpCopies:
    """Copies each alarm to a TCP connection on each uplink, and delivers the first copy."""

    def __init__(self, meter: narrow_run.Meter) -> None:
        site = meter.site
        self.merged, self.output = site.keep(*socket.socketpair())
        self.lock, self.delivered = threading.Lock(), 0
        self.inputs = []
        for number in range(site.run.uplinks):
            source, _, (sink,) = site.open_tcp(device=b"pa%d" % number)
            source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.inputs.append(source)
            meter.start_thread(self.receive, sink)

    def sendall(self, data: bytes) -> None:
        for each in self.inputs:
            each.sendall(data)

    def receive(self, sink: socket.socket) -> None:
        for number, line in enumerate(sink.makefile("rb")):
            with self.lock:
                if number == self.delivered:
                    self.merged.sendall(line)
                    self.delivered += 1


def open_tcp_on_each(meter: narrow_run.Meter) -> tuple:
    """The backlog has a connection of its own, on the first uplink."""
    bulk, _, outputs = meter.site.open_tcp()
    copies = TcpCopies(meter)
    return bulk, copies, [*outputs, copies.output]


def start_python(site: Site, end: str, program: str, uri: str, **options) -> None:
    library = os.path.join(os.path.dirname(os.path.dirname(site.programs.twofold)), "libtwofold.so")
    env = {**os.environ, "PYTHONPATH": os.path.join(bench.ROOT, "deploy", "python"), "TWOFOLD_LIBRARY": library}
    site.start(end, sys.executable, "-c", program, uri, site.run.direction, env=env, **options)


def open_camera(site: Site, uris: dict[str, str]) -> tuple:
    near, far = site.keep(*socket.socketpair())
    start_python(site, VEHICLE, CAMERA, uris[VEHICLE], stdin=far)
    if site.source == VEHICLE:
        return None, near, [site.start_sub(uris)]
    return None, site.start_pub(uris, SMALL), [near]


def throttle(site: Site, protocol: str, rate: int) -> None:
    """On the NAT of the first uplink."""
    if rate == 0:
        site.lab.nft("n0", "add table ip cut; add chain ip cut c { type filter hook forward priority 0; }\n"
                           f"add rule ip cut c ip protocol {protocol} drop")
        return
    device = "wan" if site.source == VEHICLE else "pb0"
    number = socket.IPPROTO_TCP if protocol == "tcp" else socket.IPPROTO_UDP
    field.run(*site.lab.command("n0", ["tc", "-batch", "-"]),
              text=f"qdisc add dev {device} root handle 1: htb\n"
                   f"class add dev {device} parent 1: classid 1:1 htb rate {rate}kbit\n"
                   f"filter add dev {device} parent 1: protocol ip u32 match ip protocol {number} 0xff flowid 1:1\n")


def split_addresses(site: Site) -> None:
    site.lab.ip("n0", "addr", "add", "10.90.0.3/24", "dev", "wan")
    site.lab.nft("n0", "insert rule ip nat post oifname wan meta l4proto udp snat to 10.90.0.3")
    site.lab.nft("n0", "add chain ip nat alias { type nat hook prerouting priority -100; }\n"
                       f"add rule ip nat alias ip daddr {SERVER_ALIAS} dnat to {SERVER}")


def query_of(run: Run) -> str:
    options = list(run.options)
    if len(run.uplinks) > 1:
        options.append("uplinks=pa0,pa1")
    if run.splits_addresses:
        options.append(f"datagram={SERVER_ALIAS}:{RELAY_PORT}")
    return "?" + "&".join(options) if options else ""


class Drive:
    def __init__(self, stack: contextlib.ExitStack, run: Run, is_verbose: bool) -> None:
        self.run, self.end = run, math.inf
        shape = narrow_run.Run(narrow_run.Link(10e6, 0.05, "250kB", run.congestion), "", run.direction, run.seconds,
                               uplinks=len(run.uplinks), options=query_of(run))
        self.site = Site(stack, narrow_run.Programs(run.system, "", is_verbose), shape)
        self.meter = narrow_run.Meter(self.site)
        if run.splits_addresses:
            split_addresses(self.site)
        self.raw = RawCopies(self.meter)
        self.tell_paths(lambda commands: ["rate 0", *commands])
        bulk, small, outputs = self.open_system()
        self.load = Lines(ord("b"), PHOTO_SIZE if run.load == "photos" else MESSAGE_SIZE, bulk)
        self.alarms = Lines(ord("s"), SMALL_SIZE, small)
        for output in outputs:
            self.meter.start_thread(narrow_run.receive_lines, output, {ord("b"): self.load, ord("s"): self.alarms})
        for lines in self.load, self.alarms:
            if lines.output:
                lines.send()
        self.meter.wait(lambda: not self.load.is_pending() and not self.alarms.is_pending())
        self.meter.settle()

    def tell_paths(self, choose) -> None:
        for path, commands in zip(self.site.lab.paths, self.run.uplinks):
            for command in choose(commands):
                path.set(command)

    def open_system(self) -> tuple:
        if self.run.system == "idle":
            return None, None, []
        if self.run.system == "mosquitto":
            return open_mosquitto(self.site)
        if self.run.system in ("tcp", "mptcp"):
            return open_sockets(self.site, self.run.system == "mptcp")
        if self.run.system == "tcp-each":
            return open_tcp_on_each(self.meter)
        if self.run.load == "calls":
            self.uris = self.site.start_reachable_relay(DEPOT)
            return open_camera(self.site, self.uris)
        return self.site.open_bridge()

    def repeat(self, interval: float, step) -> None:
        for due in itertools.count(self.end - self.run.seconds, interval):
            if due >= self.end:
                return
            time.sleep(max(0, due - time.monotonic()))
            step()

    def refill(self) -> None:
        if time.monotonic() < self.end:
            self.load.send(BACKLOG - (len(self.load.sent) - len(self.load.arrived)))

    def start_traffic(self) -> None:
        load = self.run.load
        if load == "photos":
            self.meter.start_thread(self.repeat, 1, self.load.send)
        elif load == "calls":
            start_python(self.site, DEPOT, CALLER, self.uris[DEPOT])
            self.meter.start_thread(self.repeat, 4 * ALARM_INTERVAL, self.alarms.send)
        elif self.run.system == "idle":
            self.meter.start_thread(self.repeat, ALARM_INTERVAL, self.raw.send)
        elif self.run.has_alarms:
            self.meter.start_thread(self.repeat, ALARM_INTERVAL, self.alarms.send)
        if load == "backlog" and self.run.system != "idle":
            self.meter.start_thread(self.repeat, 0.2, self.refill)

    def start_rival(self) -> None:
        source, _, (sink,) = self.site.open_tcp()

        def send() -> None:
            while time.monotonic() < self.end:
                source.sendall(bytes(MESSAGE_SIZE))

        def receive() -> None:
            while sink.recv(PHOTO_SIZE):
                pass
        self.meter.start_thread(send)
        self.meter.start_thread(receive)

    def measure(self) -> Result:
        run, meter = self.run, self.meter
        before = self.site.ip_bytes()
        rewind = f"offset {run.offset * 1000}"
        self.tell_paths(lambda commands: [rewind] * commands[0].startswith(("trace", "profile")))
        start = time.monotonic()
        self.end = start + run.seconds
        self.start_traffic()
        if run.has_rival:
            self.start_rival()
        meter.pause(FAULT_AT)
        if run.throttle:
            throttle(self.site, *run.throttle)
        for second, uplink, command in run.changes:
            meter.pause(start + second - time.monotonic())
            self.site.lab.paths[uplink].set(command)
        meter.pause(self.end - time.monotonic())
        ip_rates = [(after - earlier) * 8 / run.seconds for after, earlier in zip(self.site.ip_bytes(), before)]
        meter.pause(1)
        timed = self.load if run.load == "photos" else self.alarms
        meter.wait(lambda: not timed.is_pending(), lambda: len(timed.arrived))
        if self.site.programs.verbose:
            by_second = itertools.groupby(zip(timed.sent[1:], delays_of(timed)), lambda pair: int(pair[0]))
            print(run, self.site.describe(), "\nworst delay by second, ms:",
                  *(round(1000 * max(delay for _, delay in pairs)) for _, pairs in by_second), file=sys.stderr)
        arrivals = [when - start for when in self.load.arrived[1:] if when <= self.end]
        return Result(len(arrivals) * self.load.size * 8 / run.seconds, delays_of(self.alarms) or self.raw.delays(),
                      delays_of(self.load), meter.result.noise, arrivals, ip_rates)


def delays_of(lines: Lines) -> list[float]:
    return [end - start for start, end in zip(lines.sent[1:], lines.arrived[1:])]


def measure(run: Run, is_verbose: bool) -> Result:
    """Raises bench.Failed if delivery is incorrect or stops."""
    with contextlib.ExitStack() as stack:
        drive = Drive(stack, run, is_verbose)
        # From here on, the start of another run must not delay this one.
        processes = [*drive.site.hosts.processes, *(path.process for path in drive.site.lab.paths)]
        for pid in os.getpid(), *(process.pid for process in processes):
            for thread in os.listdir(f"/proc/{pid}/task"):
                with contextlib.suppress(PermissionError, ProcessLookupError):
                    os.sched_setscheduler(int(thread), os.SCHED_RR, os.sched_param(10))
        stack.callback(os.sched_setscheduler, 0, os.SCHED_OTHER, os.sched_param(0))
        return drive.measure()
