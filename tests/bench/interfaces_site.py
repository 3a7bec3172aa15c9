"""The servers and clients of one run of tests/bench/interfaces, and the meter that turns their work into figures."""
import contextlib
import ctypes
import itertools
import mmap
import os
import re
import resource
import runpy
import subprocess
import sys
import tempfile
import time
import unittest.mock
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import bench

sys.path += [os.path.join(bench.ROOT, "tests", folder) for folder in ("integration", "interop")]
import forwarder  # noqa: E402
import language_packages  # noqa: E402
import lib  # noqa: E402, F401
import machine  # noqa: E402
import postgres  # noqa: E402

Redis = runpy.run_path(os.path.join(bench.ROOT, "tests", "bench", "acked"))["Redis"]

FAR = ("tcp-delay 50", "udp-delay 50", "tcp-rate 20000", "udp-rate 20000")  # ms each way, and kbit/s
SLOW_RUN_MS = 800  # with slow syncs, a load has as many windows as fit into this time
WINDOWS_LEAST = 80  # so that the syncs at a load's start and end hardly count

# seconds: of the whole load. rate: messages a second. client, server and their sum cpu: µs of CPU for a message.
# syncs: for a message, and per_sync its inverse. Some runners add bytes, or delay in µs.
Figures = dict[str, float]


def tool(name: str, folder: str = "bench") -> str:
    """Load generators always come from this build, so that another needs only its program and its library."""
    path = os.path.join(os.environ["TF_BUILD"], "tests", folder, name)
    if not os.path.exists(path):
        raise bench.Failed(f"{path} was not built; see tests/bench/README.md")
    return path


def installed(name: str) -> str:
    path = bench.program(name)
    if path is None:
        raise bench.Failed(f"{name} is not installed; see tests/bench/README.md")
    return str(path)


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise bench.Failed(f"{what}: {found!r:.80} instead of {wanted!r:.80}")


def client_seconds(running: Sequence[int]) -> float:
    """The CPU time of the children that have ended, and of these that have not."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime + sum(map(bench.exact_seconds, running))


def settle(pids: Sequence[int]) -> None:
    for pid in pids:
        bench.wait_idle(pid, bench.HANG, span=0.05, quiet=2)


class Site(contextlib.ExitStack):
    """Runs the program and library of `build`. Leaving `with` ends all processes and removes their files."""

    def __init__(self, build: str, sync_ms: int, scale: float) -> None:
        super().__init__()
        self.build, self.sync_ms, self.scale = build, sync_ms, scale
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="tf-bench-")))
        self.program, self.key = os.path.join(build, "node", "twofold"), str(self.folder / "twofold" / "key")
        self.env = {**os.environ, "XDG_CONFIG_HOME": str(self.folder), "LD_LIBRARY_PATH": build,
                    "TWOFOLD_LIBRARY": os.path.join(build, "libtwofold.so"),
                    "PYTHONPATH": os.path.join(bench.ROOT, "deploy", "python")}
        with open(self.write("machine", bytes(ctypes.sizeof(machine.Controls))), "r+b") as file:
            self.disk = machine.Controls.from_buffer(mmap.mmap(file.fileno(), 0))
        self.numbers = itertools.count()
        self.disk.sync_us = sync_ms * 1000
        os.mkdir(os.path.dirname(self.key), 0o700)
        self.twofold("keygen", "-o", self.key)

    def write(self, name: str, content: bytes) -> Path:
        (self.folder / name).write_bytes(content)
        return self.folder / name

    def scaled(self, count: int) -> int:
        return max(1, int(count * self.scale))

    def count(self, count: int, window: int) -> int:
        """The size of a load that has `window` messages in flight, in whole windows."""
        windows = max(1, count // window)
        if self.sync_ms:
            windows = min(windows, max(WINDOWS_LEAST, SLOW_RUN_MS // self.sync_ms))
        return self.scaled(windows) * window

    def counting(self) -> dict[str, str]:
        """The environment in which a program's syncs are counted and delayed. It cannot use io_uring."""
        return {"LD_PRELOAD": tool("libmachine.so", "support"), "TF_MACHINE": str(self.folder / "machine")}

    def slow_disk(self) -> dict[str, str]:
        return self.counting() if self.sync_ms else {}

    @contextlib.contextmanager
    def fast_disk(self) -> Iterator[None]:
        """Suspends the delay of syncs, to store the messages that a run then reads."""
        self.disk.sync_us = 0
        yield
        self.disk.sync_us = self.sync_ms * 1000

    # Servers

    def start(self, server: bench.Server) -> Any:
        with unittest.mock.patch.dict(os.environ, self.slow_disk()):
            return self.enter_context(server)

    def relay(self, *options: object, config: str = "") -> bench.Relay:
        file = self.write(f"relay{next(self.numbers)}.conf", config.encode())
        return self.start(bench.Relay(self.build, "-c", str(file), "--max-in-flight", "1024", *map(str, options)))

    def redis(self) -> bench.Listening:
        installed("redis-server")
        return self.start(Redis())

    def postgres(self) -> postgres.Server:
        """With default settings. It runs as another user, so a setting delays its syncs."""
        delay = f"commit_delay = {self.sync_ms * 1000}\ncommit_siblings = 0"
        server = postgres.Server(delay, defaults="listen_addresses = ''\n")
        self.callback(server.remove)
        return server

    def far_link(self, port: int) -> forwarder.Forwarder:
        forwarder.BINARY = tool("tf-forwarder", "harness")
        link = self.enter_context(forwarder.Forwarder(f"127.0.0.1:{port}"))
        for command in FAR:
            link.command(command)
        return link

    def far(self, relay: bench.Relay) -> tuple[str, forwarder.Forwarder]:
        """The relay's URI through a far link, and that link."""
        port = re.findall(r"127\.0\.0\.1:(\d+)", relay.uri)[0]
        link = self.far_link(int(port))
        return relay.uri.replace(f"127.0.0.1:{port}", f"127.0.0.1:{link.port}"), link

    # Clients

    def spawn(self, *command: object, **options: Any) -> subprocess.Popen[bytes]:
        defaults = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        process = subprocess.Popen(list(map(str, command)), env=self.env, cwd=self.folder, **defaults | options)
        self.enter_context(process)
        self.callback(process.kill)
        return process

    def run(self, *command: object, env: dict[str, str] | None = None) -> bytes:
        done = subprocess.run(list(map(str, command)), env=self.env | (env or {}), cwd=self.folder,
                              stdin=subprocess.DEVNULL, capture_output=True, timeout=bench.HANG, check=False)
        if done.returncode != 0:
            raise bench.Failed(f"{command[0]} exited with {done.returncode}: {(done.stderr or done.stdout)[-300:]!r}")
        return done.stdout

    def twofold(self, *words: object, env: dict[str, str] | None = None) -> bytes:
        return self.run(self.program, *words, env=env)

    def driver(self, command: Sequence[object], address: str, **options: str) -> language_packages.Driver:
        """A connected client that takes the commands of language_packages.py. With a spool it has the slow disk."""
        env = self.env | (self.slow_disk() if "spool" in options else {})
        client = language_packages.Driver(list(map(str, command)), env, self.folder)
        self.callback(client.kill)
        client.do("connect", address, **options)
        return client

    @contextlib.contextmanager
    def measure(self, count: float, servers: Sequence[Any] = (), clients: Sequence[int] = (),
                clock: Callable[[int], float] = bench.exact_seconds) -> Iterator[Figures]:
        """Fills in the figures of the block, for `count` messages. The servers' CPU counts until they are idle again.

        Clients are the programs that end within the block, and the process ids in `clients`. Figures that the block
        sets itself are kept."""
        pids = [server.process.pid for server in servers]
        settle(pids)
        figures: Figures = {}
        in_servers, in_clients, syncs = sum(map(clock, pids)), client_seconds(clients), self.disk.syncs
        began = time.monotonic()
        yield figures
        figures.setdefault("seconds", time.monotonic() - began)
        figures.setdefault("rate", count / figures["seconds"])
        figures["client"] = (client_seconds(clients) - in_clients) * 1e6 / count
        figures["syncs"] = (self.disk.syncs - syncs) / count
        figures["per_sync"] = 1 / figures["syncs"] if figures["syncs"] else float("nan")
        settle(pids)
        figures["server"] = (sum(map(clock, pids)) - in_servers) * 1e6 / count
        figures["cpu"] = figures["client"] + figures["server"]


Run = Callable[[Site], Figures]
