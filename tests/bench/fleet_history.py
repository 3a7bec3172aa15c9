"""What a history costs a depot with the embedded store: `fleet --history`."""
import argparse
import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator

import bench
import fleet_jetstream
from fleet_site import BUILD, HANG, Figures, Fleet, Relay, cpu_seconds

VEHICLES = 1000
CHANNELS = 4 * VEHICLES
EACH_MINUTE = 3  # messages of a channel
SIZES = {"2 million": 167, "20 million": 1670}  # minutes
REPLAYED = 1_900_000  # nearly all of the smaller history
RUNS = 3
SWEEP_SECONDS = 20
SWEEPS = 25  # add a sixteenth of the limit, so they include one trim of each channel


def start_depot(stack: contextlib.ExitStack, build: str, shape: tuple[int, ...], cache: str | None,
                retention: str | None = None) -> tuple[Relay, Fleet]:
    relay = Relay("", build, times_turns=False)
    stack.push(relay)
    relay.add_history(*shape, cache=cache)
    if retention is not None:
        relay.set_retention(retention)
    relay.start()
    fleet = Fleet(stack, relay, shape[0])
    settle(relay)
    return relay, fleet


def settle(server: bench.Server) -> None:
    if not bench.wait_idle(server.process.pid, HANG):
        raise bench.Failed(f"the server does not become idle: {server.log()}")


def evict(folder: str) -> None:
    """Removes the folder's files from the page cache."""
    for path in pathlib.Path(folder).rglob("*"):
        if path.is_file():
            with open(path, "rb") as file:
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def elapsed(action: Callable[[], object]) -> float:
    began = time.monotonic()
    action()
    return time.monotonic() - began


def server_cpu(server: bench.Server, action: Callable[[], object]) -> float:
    before = cpu_seconds(server.process.pid)
    action()
    return cpu_seconds(server.process.pid) - before


def time_start(server: bench.Server, name: str, is_killed: bool = False, is_cold: bool = False) -> Figures:
    """The median of a few starts, unless one takes many seconds."""
    times: list[float] = []
    used: list[float] = []
    while len(times) < RUNS and sum(times) < 10:
        if is_killed:
            server.process.kill()
        else:
            server.process.terminate()
        server.process.wait()
        if is_cold:
            evict(server.path("data"))
        times.append(elapsed(server.start))
        used.append(cpu_seconds(server.process.pid))
    return {f"{name} (s)": bench.median(times), f"{name}, CPU (s)": bench.median(used)}


def replay(fleet: Fleet, count: int) -> None:
    command = [fleet.relay.twofold, "sub", "depot", "cars/*", "--from", "first", "-n", str(count)]
    subprocess.run(command, env=fleet.env, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def measure_server(server: bench.Server, read: Callable[[], object], write: Callable[[], object]) -> Figures:
    """The rows that a relay and JetStream have in common."""
    figures = time_start(server, "Start")
    settle(server)
    figures["CPU until idle (s)"] = cpu_seconds(server.process.pid)
    figures["Memory then (MiB)"] = bench.resident_mib(server.process.pid)
    began = time.monotonic()
    figures["Replay: server CPU for a message (µs)"] = server_cpu(server, read) / REPLAYED * 1e6
    figures["Replay: messages a second"] = REPLAYED / (time.monotonic() - began)
    write()
    figures |= time_start(server, "Start after kill -9", is_killed=True)
    figures |= time_start(server, "Start with a cold cache", is_cold=True)
    return figures


def measure_start(build: str, minutes: int, cache: str | None) -> Figures:
    with contextlib.ExitStack() as stack:
        relay, fleet = start_depot(stack, build, (VEHICLES, 4, minutes, EACH_MINUTE), cache)
        minute = ["pub", "depot", "all", "--count", str(CHANNELS * EACH_MINUTE), "--size", "128"]
        return measure_server(relay, lambda: replay(fleet, REPLAYED), lambda: fleet.operate(*minute))


def measure_jetstream(minutes: int) -> Figures:
    with fleet_jetstream.JetStream() as server:
        server.publish(VEHICLES, minutes * EACH_MINUTE)
        return measure_server(server, lambda: server.replay(REPLAYED), lambda: server.publish(VEHICLES, EACH_MINUTE))


def measure_commands(build: str, minutes: int, cache: str | None) -> Figures:
    def run(name: str, *command: str) -> None:
        before = bench.children_seconds()
        figures[f"{name} (s)"] = elapsed(lambda: fleet.operate(*command))
        figures[f"{name}, CPU (s)"] = bench.children_seconds() - before

    def ask(name: str, *command: str) -> None:
        figures[f"{name}, relay CPU (ms)"] = server_cpu(relay, lambda: fleet.operate(*command)) * 1000

    figures: Figures = {}
    with contextlib.ExitStack() as stack:
        relay, fleet = start_depot(stack, build, (VEHICLES, 4, minutes, EACH_MINUTE), cache)
        data = ("--data", relay.path("data"))
        ask("status", "status", *data)
        ask("cat --from a time, one channel", "cat", "depot", "cars/car500/log", "--from", "1d", "-n", "30")
        ask("cat --from a time, all channels", "cat", "depot", "cars/*", "--from", "10d", "--to", "9d")
        ask("cat of a whole channel", "cat", "depot", "cars/car500/log")
        ask("channel gaps", "channel", "gaps", "depot", "cars/car500/log")
        run("backup", "backup", relay.path("backup"), *data)
        relay.stop()
        run("store check", "store", "check", *data)
        shutil.rmtree(relay.path("data"))
        run("restore", "restore", relay.path("backup"), *data)
    return figures


def measure_blocks(build: str, cache: str | None) -> Figures:
    """700 channels have the same messages, from 200 updates of the index or from one."""
    def cost(relay: Relay, fleet: Fleet) -> float:
        return server_cpu(relay, lambda: replay(fleet, count)) / count * 1e6

    count = 700 * 600
    with contextlib.ExitStack() as stack:
        depots = [start_depot(stack, build, (175, 4, updates, 600 // updates), cache, retention="")
                  for updates in (200, 1)]
        runs = [[cost(*depot) for depot in depots] for _ in range(RUNS)]
    small, large = (bench.median(costs) for costs in zip(*runs))
    return {"Replay of small blocks (µs)": small, "Replay of large blocks (µs)": large,
            "Small against large blocks": small / large}


def measure_limit(build: str, cache: str | None) -> Figures:
    """Two depots run side by side. Each of their 4,000 channels starts with 70 KB, and gets a message every 20 s."""
    def sweep() -> None:
        began = time.monotonic()
        for _, fleet in depots:
            fleet.catch_up()
        time.sleep(max(0.0, began + SWEEP_SECONDS - time.monotonic()))

    with contextlib.ExitStack() as stack:
        depots = [start_depot(stack, build, (4, 1000, 140, EACH_MINUTE), cache, f"max_bytes = {limit}\n")
                  for limit in ("64KiB", "100M")]
        for _, fleet in depots:
            fleet.start("sweeps", build=BUILD)
        for _ in range(4):  # until the index has deleted the first excess
            sweep()
        before = [cpu_seconds(relay.process.pid) for relay, _ in depots]
        deleted = depots[0][0].deleted()
        for _ in range(SWEEPS):
            sweep()
        full, below = ((cpu_seconds(relay.process.pid) - used) / (SWEEPS * CHANNELS) * 1e6
                       for (relay, _), used in zip(depots, before))
        deleted = depots[0][0].deleted() - deleted
    return {"A message at the limit (µs)": full, "A message below it (µs)": below, "At against below": full / below,
            "Deleted meanwhile (% of the load)": 100 * deleted / (SWEEPS * CHANNELS)}


def measure_resume(build: str, cache: str | None) -> Figures:
    """A durable backend reads 40,000 channels. It is stopped while the relay restarts, to leave out the start."""
    def subscribe() -> None:
        command = [relay.twofold, "sub", "depot", "cars/*", "--durable", "backend", "--from", "first"]
        fleet.backend = fleet.spawn(command, stdout=fleet.output, stderr=subprocess.DEVNULL)
        fleet.await_backend(channels)
        settle(relay)

    def resume() -> None:
        fleet.backend.send_signal(signal.SIGCONT)
        while relay.metrics()["twofold_subscribers"] < channels:
            if time.monotonic() > end:
                raise bench.Failed(f"the backend did not resume: {relay.log()}")
            settle(relay)
        settle(relay)

    channels = 40_000
    with contextlib.ExitStack() as stack:
        relay, fleet = start_depot(stack, build, (channels // 4, 4, 1, 1), cache, retention="")
        first = server_cpu(relay, subscribe)
        fleet.backend.send_signal(signal.SIGSTOP)
        relay.stop()
        relay.start()
        settle(relay)
        end = time.monotonic() + HANG
        again = server_cpu(relay, resume)
    return {"First subscription (s)": first, "Resumption (s)": again, "Resumption against the first": again / first}


BY_SIZE = {"start": measure_start, "commands": measure_commands}
RATIOS = {"blocks": measure_blocks, "limit": measure_limit, "resume": measure_resume}
PARTS = [*BY_SIZE, *RATIOS, "jetstream"]


def measure(part: str, options: argparse.Namespace) -> Iterator[tuple[str, Figures]]:
    """Yields columns with their names."""
    if part == "jetstream":
        for size, minutes in SIZES.items():
            yield f"JetStream, {size}", measure_jetstream(minutes)
        return
    builds = {"twofold": BUILD, "other build": options.beside} if options.beside else {"twofold": BUILD}
    for name, build in builds.items():
        if part in RATIOS:
            yield name, RATIOS[part](build, options.cache)
            continue
        for size, minutes in SIZES.items():
            yield f"{name}, {size}", BY_SIZE[part](build, minutes, options.cache)
