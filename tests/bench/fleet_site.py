"""The depot, vehicles and backend of the fleet benchmarks."""
import contextlib
import glob
import json
import mmap
import os
import select
import shutil
import struct
import subprocess
import sys
import tempfile
import time

import bench

sys.path.append(os.path.join(bench.ROOT, "tests", "integration"))
import admin  # noqa: E402

BUILD = bench.build_folder()
PER_DRIVER = 250  # vehicles; libevent looks at all descriptors of a process to find the next timer of one
HANG = 300
LOAD_CORES = sorted(os.sched_getaffinity(0))[1:] or os.sched_getaffinity(0)  # the first is left to the depot
RETENTION = "max_age = 30d\nmax_bytes = 100M\n"
CONFIG = """\
[node]
public_address = {address}
[listen]
address = {address}
{store}
[channel "cars/{{peer}}/*"]
write = {{peer}}
read = group:ops
{retention}max_channels = 1000
[channel "cmd/{{peer}}/*"]
read = {{peer}}
write = group:ops
[channel "all"]
read = group:cars
write = group:ops
"""
Figures = dict[str, float]


def cpu_seconds(pid: int) -> float:
    """Finer than the clock ticks of bench.cpu_seconds."""
    total = 0
    for path in glob.glob(f"/proc/{pid}/task/*/schedstat"):
        with open(path, encoding="ascii") as file:
            total += int(file.read().split()[0])
    return total / 1e9


class Relay(bench.Listening):
    def __init__(self, store: str, build: str = BUILD, times_turns: bool = True) -> None:
        super().__init__()
        self.build, self.times_turns, self.retention = build, times_turns, RETENTION
        self.twofold = os.path.join(build, "node", "twofold")
        self.config = CONFIG.format(address=f"127.0.0.1:{self.port}", store=store, retention=RETENTION)
        with open(self.path("turns"), "w+b") as file:
            file.truncate(8)
            self.turns = mmap.mmap(file.fileno(), 8)

    def configure(self, more: str = "") -> None:
        with open(self.path("relay.conf"), "w", encoding="ascii") as file:
            file.write(self.config + more)

    def add_history(self, *shape: int, cache: str | None = None) -> None:
        """Before the first start. The shape is the arguments of tf-history. A folder `cache` keeps a copy."""
        index = self.path("data/store/index.db")
        os.mkdir(self.path("data"), 0o700)
        os.mkdir(self.path("data/store"), 0o700)
        arguments = [str(number) for number in shape]
        kept = os.path.join(cache, "-".join(arguments) + ".db") if cache else None
        if kept and os.path.exists(kept):
            shutil.copy2(kept, index)
            return
        subprocess.run([os.path.join(BUILD, "tests", "bench", "tf-history"), index, *arguments], check=True)
        if kept:
            shutil.copy2(index, kept)

    def set_retention(self, retention: str) -> None:
        self.config = self.config.replace(self.retention + "max_channels", retention + "max_channels")
        self.retention = retention

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def metrics(self) -> Figures:
        return bench.figures(admin.request(self.path("data/admin.sock"), "/metrics")[1])

    def deleted(self) -> int:
        """Rises with each message that is deleted."""
        status = json.loads(admin.request(self.path("data/admin.sock"), "/api/v1/status")[1])
        return status["totals"]["accepted"] - status["store"]["messages"]

    def command(self) -> list[str]:
        self.configure()
        timing = ["env", "LD_PRELOAD=" + os.path.join(BUILD, "tests", "bench", "libturns.so"),
                  "TF_TURNS=" + self.path("turns")] if self.times_turns else []
        return [*timing, self.twofold, "relay", "-c", self.path("relay.conf"), "--data", self.path("data")]

    def is_ready(self) -> bool:
        try:
            return admin.request(self.path("data/admin.sock"), "/readyz")[0] == 200
        except OSError:
            return False

    def run(self, *command: str) -> str:
        return subprocess.check_output([self.twofold, *command, "--data", self.path("data")], text=True).strip()

    def longest_turn_ms(self) -> float:
        """Since the last call."""
        nanoseconds = struct.unpack("Q", self.turns[:8])[0]
        self.turns[:8] = bytes(8)
        return nanoseconds / 1e6


class Fleet:
    def __init__(self, stack: contextlib.ExitStack, relay: Relay, vehicles: int) -> None:
        self.stack, self.relay, self.vehicles = stack, relay, vehicles
        self.folder = stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm"))  # each new key is synced
        self.env = {**os.environ, "XDG_CONFIG_HOME": self.folder}
        self.drivers: list[subprocess.Popen[bytes]] = []
        self.operate("enroll", relay.run("invite", "backend", "--group", "ops"), "--as", "depot")
        self.operate("pub", "depot", "all", "hello")
        self.output = stack.enter_context(open(os.path.join(self.folder, "backend.txt"), "w+b"))

    def operate(self, *command: str) -> bytes:
        return subprocess.run([self.relay.twofold, *command], env=self.env, check=True, capture_output=True).stdout

    def spawn(self, command: list[str], **options: object) -> subprocess.Popen[bytes]:
        process = self.stack.enter_context(subprocess.Popen(command, env=self.env, bufsize=0, **options))
        self.stack.callback(process.kill)
        os.sched_setaffinity(process.pid, LOAD_CORES)
        return process

    def await_drivers(self, word: bytes, drivers: list[subprocess.Popen[bytes]] | None = None) -> None:
        for driver in drivers or self.drivers:
            if not select.select([driver.stdout], [], [], HANG)[0] or driver.stdout.readline().strip() != word:
                raise bench.Failed(f"the vehicles did not report {word.decode()}: {self.relay.log()}")

    def catch_up(self) -> None:
        for driver in self.drivers:
            driver.stdin.write(b"\n")
        self.await_drivers(b"caught_up")

    def start(self, mode: str, *period: str, build: str | None = None) -> None:
        ticket = self.relay.run("invite", "--group", "cars", "--uses", "100000")
        program = os.path.join(build or self.relay.build, "tests", "bench", "tf-fleet")
        for first in range(0, self.vehicles, PER_DRIVER):
            count = min(PER_DRIVER, self.vehicles - first)
            self.drivers.append(self.spawn([program, mode, ticket, self.folder, str(first), str(count), *period],
                                           stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            self.await_drivers(b"commanded", self.drivers[-1:])
        if mode != "bursts":
            self.catch_up()

    def received(self) -> int:
        return os.fstat(self.output.fileno()).st_size // 129

    def await_backend(self, count: int) -> None:
        end = time.monotonic() + HANG
        while self.received() < count:
            if time.monotonic() > end or self.backend.poll() is not None:
                raise bench.Failed(f"the backend has {self.received()} of {count} messages: {self.relay.log()}")
            time.sleep(0.1)

    def start_backend(self, first: str = "first") -> None:
        self.backend = self.spawn([self.relay.twofold, "sub", "depot", "cars/*", "--durable", "backend",
                                   "--from", first], stdout=self.output)
        self.await_backend(self.vehicles * 5)
        self.catch_up()

    def broadcast(self) -> None:
        self.operate("pub", "depot", "all", "park")
        self.await_drivers(b"commanded")

    def reload(self, more: str) -> None:
        self.relay.configure(more)
        self.relay.run("reload")
        time.sleep(1)

    def finish(self) -> None:
        """The backend must have every message once."""
        published = sum(int(bench.figures(driver.communicate(timeout=HANG)[0].decode())["published"])
                        for driver in self.drivers)
        self.await_backend(published)
        if self.received() != published:
            raise bench.Failed(f"{published} messages were published, and {self.received()} received")
