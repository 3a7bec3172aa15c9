"""The network and the programs of one run of tests/bench/narrow.

The vehicle is namespace a, behind a NAT on each uplink. It always dials the depot, namespace b. Each `open_*` method
prepares one way to carry lines from the source to the sink. It returns the sockets that take the backlog and the small
messages, and the sockets on which they arrive."""
import contextlib
import json
import os
import socket
import subprocess

import bench
from hosts import SERVER, Hosts, field

VEHICLE, DEPOT = "a", "b"
RELAY_PORT, NEIGHBOR_PORT, SERVICE_PORT, LOCAL_PORT = 7420, 7421, 7500, 7501
BULK, SMALL, PATTERN = "car/bulk", "car/small", "car/*"
MTU = 1500
IPPROTO_MPTCP = 262


class Site:
    """Everything ends when `stack` is closed."""

    def __init__(self, stack, programs, run):
        self.stack, self.programs, self.run = stack, programs, run
        self.source, self.sink = (VEHICLE, DEPOT) if run.direction == "up" else (DEPOT, VEHICLE)
        self.lab = stack.enter_context(field.Uplinks([SERVER], delay=run.link.rtt * 500, paths=run.uplinks))
        # The stores are in RAM, so that the disk's pauses do not hide those of the network.
        self.hosts = Hosts(stack, self.lab, RELAY_PORT, parent="/dev/shm")
        self.log = stack.enter_context(open(os.path.join(self.hosts.folder, "log"), "ab"))
        self.source_relays = []
        for number, path in enumerate(self.lab.paths):
            path.set(f"rate {run.link.rate / 1000}")
            path.set(f"queue {run.link.queue_bytes()}")
            # A namespace's sysctl accepts only the algorithms that the host allows; a route accepts all.
            for end, route in ((VEHICLE, f"default dev pa{number} metric {number + 1}"),
                               (DEPOT, f"10.9{number}.0.0/24 dev pb{number}")):
                self.lab.ip(end, "route", "replace", *route.split(), "congctl", run.link.congestion)

    def start(self, end, *command, **options):
        return self.hosts.launch(end, command, **{"stdin": subprocess.DEVNULL, "stderr": self.log, **options})

    def check_programs(self):
        for process in self.hosts.processes:
            if process.poll() is not None:
                raise bench.Failed(f"{' '.join(process.args[4:6])} exited with {process.returncode}: "
                                   f"{self.hosts.read('log')[-500:]}")

    def first_line(self, process):
        line = process.stdout.readline().decode().strip()
        if not line:
            process.wait()
            self.check_programs()
        return line

    def ip_bytes(self):
        """For each uplink, the IP bytes that have entered it in either direction."""
        def sent(end, device):
            return json.loads(self.lab.ip(end, "-j", "-s", "link", "show", device))[0]["stats64"]["tx"]["bytes"]
        return [sent(VEHICLE, f"pa{number}") + sent(f"n{number}", f"pb{number}") for number in range(self.run.uplinks)]

    def describe(self):
        """The paths' counters, and the source's TCP sockets and status, for diagnosis."""
        remote = SERVER if self.source == VEHICLE else "10.90.0.0/15"
        commands = [self.lab.command(self.source, ["ss", "-tinH", "dst", remote]),
                    *([self.programs.twofold, "status", "--data", data] for data in self.source_relays)]
        counters = [" ".join(f"{key}={value}" for key, value in path.stats().items() if value)
                    for path in self.lab.paths]
        return "\n".join([*counters, *(field.run(*command).rstrip() for command in commands)])

    def keep(self, *sockets):
        """Shuts them down at the end, which also ends the threads that are blocked on them."""
        def close(each):
            with each, contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
        for each in sockets:
            self.stack.callback(close, each)
        return sockets

    def make_key(self, name):
        """Returns the node id."""
        key = field.run(self.programs.twofold, "keygen")
        with open(os.open(os.path.join(self.hosts.folder, name), os.O_CREAT | os.O_WRONLY, 0o600), "w") as file:
            file.write(key)
        return field.run(self.programs.twofold, "pubkey", text=key).strip()

    def start_relay(self, end, config="", *options, port=RELAY_PORT):
        """Returns its URI."""
        data = os.path.join(self.hosts.folder, f"{end}{port}")
        with open(data + ".conf", "w", encoding="ascii") as file:
            file.write(config)
        if end == self.source:
            self.source_relays.append(data)
        address = f"{SERVER if end == DEPOT else '127.0.0.1'}:{port}"
        relay = self.start(end, self.programs.twofold, "relay", "-c", data + ".conf", "--data", data, "--accept", "any",
                           "--listen", address, "--print-uri", *options, stdout=subprocess.PIPE)
        return self.first_line(relay).partition("?")[0]

    def start_reachable_relay(self, end, config="", port=RELAY_PORT):
        """Returns its URI for each end. The depot reaches a relay on the vehicle through a circuit."""
        depot = self.start_relay(DEPOT, config, port=port)
        if end == DEPOT:
            return {DEPOT: depot, VEHICLE: depot + self.run.options}
        vehicle = self.start_relay(VEHICLE, "", "--join", depot + self.run.options)
        return {VEHICLE: vehicle, DEPOT: f"{vehicle.partition('@')[0]}?via={depot.removeprefix('twofold://')}"}

    def start_client(self, end, command, *arguments, **options):
        return self.start(end, self.programs.twofold, command, "-i", f"key{len(self.hosts.processes)}",
                          "--connect-timeout", "1h", *(["-v"] if self.programs.verbose else []), *arguments, **options)

    def start_pub(self, uris, channel):
        ours, theirs = self.keep(*socket.socketpair())
        self.start_client(self.source, "pub", uris[self.source], channel, stdin=theirs)
        return ours

    def start_sub(self, uris):
        ours, theirs = self.keep(*socket.socketpair())
        self.start_client(self.sink, "sub", uris[self.sink], PATTERN, "--from", "first", stdout=theirs)
        return ours

    def start_bridge(self, end, uri, *streams):
        """Returns a socket for each (kind, name)."""
        ours, theirs = zip(*(self.keep(*socket.socketpair()) for _ in streams))
        descriptors = [each.fileno() for each in theirs]
        words = [word for stream, descriptor in zip(streams, descriptors) for word in (*stream, str(descriptor))]
        self.start(end, self.programs.bridge, uri, *words, pass_fds=descriptors)
        return ours

    def make_socket(self, end, kind=socket.SOCK_STREAM, protocol=0):
        with self.hosts.inside(end):
            return self.keep(socket.socket(socket.AF_INET, kind, protocol))[0]

    def listen(self, protocol=0):
        listener = self.make_socket(DEPOT, protocol=protocol)
        listener.bind((SERVER, 0))
        listener.listen()
        listener.settimeout(bench.HANG)
        return listener

    def open_mirror(self):
        ids = {end: self.make_key(f"{end}.key") for end in (VEHICLE, DEPOT)}
        uris = {}
        for end, other in ((DEPOT, VEHICLE), (VEHICLE, DEPOT)):
            config = f'[node]\nkey = {end}.key\n[peer "other"]\nkey = {ids[other]}\n'
            config += f"uri = {uris[DEPOT]}{self.run.options}\n" if end == VEHICLE else ""
            config += f'[channel "{PATTERN}"]\nhome = other\n' if end == self.sink else ""
            uris[end] = self.start_relay(end, config)
        return self.start_pub(uris, BULK), self.start_pub(uris, SMALL), [self.start_sub(uris)]

    def open_bridge(self):
        """The small messages are alarms, on a channel of high priority."""
        alarms = f'[channel "{SMALL}"]\npriority = high\n'
        uris = {DEPOT: self.start_relay(DEPOT, alarms)}
        config = (f'{alarms}[peer "depot"]\nkey = {uris[DEPOT].removeprefix("twofold://").partition("@")[0]}\n'
                  f'uri = {uris[DEPOT]}{self.run.options}\n[bridge "fleet"]\npeer = depot\n'
                  f'{"push" if self.source == VEHICLE else "pull"} = {PATTERN}\n')
        uris[VEHICLE] = self.start_relay(VEHICLE, config)
        return self.start_pub(uris, BULK), self.start_pub(uris, SMALL), [self.start_sub(uris)]

    def open_replay(self):
        uris = self.start_reachable_relay(self.source)
        return self.start_pub(uris, BULK), self.start_pub(uris, SMALL), [self.start_sub(uris)]

    def open_sends(self):
        uris = self.start_reachable_relay(self.sink)
        bulk, small = self.start_bridge(self.source, uris[self.source], ("send", BULK), ("send", SMALL))
        return bulk, small, [self.start_sub(uris)]

    def open_large(self):
        return self.open_sends() if self.source == VEHICLE else self.open_replay()

    def open_pipe(self):
        listener = self.listen()
        uris = self.start_reachable_relay(DEPOT, service_section("tcp", listener))
        near, small = self.start_bridge(VEHICLE, uris[VEHICLE], ("pipe", "s"),
                                        ("send" if self.source == VEHICLE else "sub", SMALL))
        far = self.keep(listener.accept()[0])[0]
        if self.source == VEHICLE:
            return near, small, [far, self.start_sub(uris)]
        return far, self.start_pub(uris, SMALL), [near, small]

    def open_tcp(self, protocol=0, device=b""):
        listener = self.listen(protocol)
        ends = {VEHICLE: self.make_socket(VEHICLE, protocol=protocol)}
        if device:
            ends[VEHICLE].setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, device)
        ends[VEHICLE].connect(listener.getsockname())
        ends[DEPOT] = self.keep(listener.accept()[0])[0]
        return ends[self.source], None, [ends[self.sink]]

    def open_mptcp(self):
        for end in (VEHICLE, DEPOT):
            self.lab.ip(end, "mptcp", "limits", "set", "subflow", "2")
        self.lab.ip(VEHICLE, "mptcp", "endpoint", "add", "10.81.0.1", "dev", "pa1", "subflow")
        return self.open_tcp(IPPROTO_MPTCP)

    def open_neighbor(self):
        """Small messages on a connection and a relay of their own."""
        uris = self.start_reachable_relay(DEPOT, port=NEIGHBOR_PORT)
        return None, self.start_pub(uris, SMALL), [self.start_sub(uris)]

    def connect_udp(self, is_forwarded):
        """Returns the connected sockets of the source and of the sink."""
        ends = {end: self.make_socket(end, socket.SOCK_DGRAM) for end in (VEHICLE, DEPOT)}
        address = (SERVER, SERVICE_PORT)
        ends[DEPOT].bind(address)
        if is_forwarded:
            uris = self.start_reachable_relay(DEPOT, service_section("udp", ends[DEPOT]))
            address = ("127.0.0.1", LOCAL_PORT)
            self.first_line(self.start_client(VEHICLE, "forward", uris[VEHICLE], "s", "--listen", "%s:%d" % address,
                                              stdout=subprocess.PIPE))
        ends[VEHICLE].connect(address)
        ends[DEPOT].settimeout(1)
        for _ in range(bench.HANG):
            ends[VEHICLE].send(b"")
            with contextlib.suppress(TimeoutError):
                ends[DEPOT].connect(ends[DEPOT].recvfrom(MTU)[1])
                return ends[self.source], ends[self.sink]
        raise bench.Failed("the UDP flow did not open")


def service_section(protocol, server):
    return '[service "s"]\naddress = %s:%s:%d\nallow = any\n' % (protocol, *server.getsockname())
