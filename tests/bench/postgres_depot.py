"""The cases --history and --turnover of tests/bench/postgres: what an operator does with an old depot on PostgreSQL.

Besides CPU time, each step reports the statements, rows and buffers of pg_stat_statements, which hardly depend on the
machine. They include the relay's checks, which run once a second."""
import contextlib
import glob
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator

import bench
import postgres
import postgres_history as history

CHANNELS = 4000
GROUP, GROUP_CHANNELS = "cars/0/*", 700
ONE = "cars/0/0/0"  # it has keys
MESSAGES_LEAST = 10 * 50 * CHANNELS  # so that the smaller store outlasts the trims
REPLAYED_MAX = 350_000
SLOW_RATE = 5000  # messages a second, of a backend that writes them to its own database
HANG = 900
RELAY_STATEMENTS = "^(?!.*(pg_stat_statements|AS bench))"
HEAD = ["Step", "Elapsed s", "Relay CPU s", "Database CPU s", "Statements", "Rows", "Buffers", "Relay MiB"]


class Depot:
    """A relay on the server, its clients, and a row of figures for each step."""

    def __init__(self, stack: contextlib.ExitStack, build: str, server: postgres.Server) -> None:
        self.stack, self.server = stack, server
        self.folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="tf-bench-"))
        self.rows: list[list[str]] = []
        self.retain("")
        self.relay = stack.enter_context(bench.Relay(build, "--store", server.url, "-c", self.folder + "/conf",
                                                     folder=self.folder, listen=f"127.0.0.1:{bench.free_port()}"))

    def retain(self, limits: str) -> None:
        """Sets the limits for the next start."""
        with open(self.folder + "/conf", "w", encoding="ascii") as file:
            file.write(f'[channel "cars/*"]\nread = any\nwrite = any\nmanage = any\n{limits}\n')

    def restart(self, how: int = signal.SIGTERM) -> None:
        self.relay.process.send_signal(how)
        self.relay.process.communicate()
        self.relay.start()

    def spawn(self, *words: object) -> subprocess.Popen[bytes]:
        with open(self.folder + "/client.log", "wb") as log:
            client = subprocess.Popen([self.relay.command[0], *map(str, words)], stdout=subprocess.PIPE, stderr=log,
                                      env={**os.environ, "XDG_CONFIG_HOME": self.folder})
        self.stack.enter_context(client)
        self.stack.callback(client.kill)
        return client

    def run(self, *words: object) -> None:
        bench.finish(self.spawn(*words), str(words[0]), HANG)

    def wait_for(self, condition: str) -> None:
        end = time.monotonic() + HANG
        while self.server.sql(f"SELECT {condition} AS bench") != "t":
            if time.monotonic() > end:
                raise bench.Failed(f"timed out waiting for {condition}")
            time.sleep(2)

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        history.reset_work(self.server)
        pid, began = self.relay.process.pid, time.monotonic()
        relay_before, database_before = bench.cpu_seconds(pid), bench.tree_seconds(self.server.process.pid)
        yield
        if pid != self.relay.process.pid:
            pid, relay_before = self.relay.process.pid, 0
        figures = (time.monotonic() - began, bench.cpu_seconds(pid) - relay_before,
                   bench.tree_seconds(self.server.process.pid) - database_before,
                   *history.work(self.server, RELAY_STATEMENTS), bench.resident_mib(pid))
        self.rows.append([name, *(bench.number(round(figure, 2)) for figure in figures)])


def receive(client: subprocess.Popen[bytes], count: int, rate: float = float("inf")) -> None:
    assert client.stdout is not None
    for number in range(count):
        if not client.stdout.readline():
            raise bench.Failed(f"the subscriber got {number} of {count} messages")
        if number % 100 == 0:
            time.sleep(100 / rate)


def measure_starts(depot: Depot) -> None:
    with depot.step("Restart"):
        depot.restart()
    with depot.step("Restart after kill -9"):
        depot.restart(signal.SIGKILL)
    with depot.step("Idle for 10 s"):
        time.sleep(10)


def measure_commands(depot: Depot) -> None:
    uri = depot.relay.uri
    age = depot.server.sql("SELECT (twofold.now_ms() - head_ms + (head - first_seq) / 3 * "
                           f"{history.STEP_MS}) / 1000 FROM twofold.channel WHERE name = '{ONE}'")
    commands = {"status": ["status", "--data", depot.relay.path("data")],
                "channel ls": ["channel", "ls", uri],
                "channel info": ["channel", "info", uri, ONE],
                "channel gaps": ["channel", "gaps", uri, ONE],
                "cat --from a time -n 10": ["cat", uri, ONE, "--from", age + "s", "-n", 10],
                "cat a minute of 700 channels": ["cat", uri, GROUP, "--from", age + "s", "--to", f"{int(age) - 60}s"]}
    for name, words in commands.items():
        with depot.step(name):
            depot.run(*words)


def measure_replays(depot: Depot) -> None:
    kept = int(depot.server.sql("SELECT min(head + 1 - first_seq) FROM twofold.channel WHERE name LIKE 'cars/%'"))
    count = min(REPLAYED_MAX, GROUP_CHANNELS * kept)
    for name, part, rate in ("Replay", count, float("inf")), ("Slowly replay", count // 3, SLOW_RATE):
        depot.restart()
        with depot.step(f"{name} {part:,} messages of 700 channels"):
            sub = depot.spawn("sub", depot.relay.uri, GROUP, "--from", "first", "--timeout", HANG)
            receive(sub, part, rate)
            sub.kill()


def measure_resume(depot: Depot) -> None:
    with depot.step("Subscribe to the last message of all channels"):
        sub = depot.spawn("sub", depot.relay.uri, "cars/*", "--from", "last", "--durable", "b", "--timeout", HANG)
        receive(sub, CHANNELS)
    depot.wait_for(f"(SELECT count(*) >= {CHANNELS} FROM twofold.cursor WHERE name = 'b')")
    depot.relay.process.kill()
    history.append(depot.server, 1)
    depot.restart()
    with depot.step("Resume them, with a new message each"):
        receive(sub, CHANNELS)
    sub.kill()
    depot.relay.process.kill()
    depot.server.sql("TRUNCATE twofold.cursor")
    depot.restart()


def measure_retention(depot: Depot) -> None:
    """Three messages of each channel are due, as after a minute."""
    def trim(name: str, limit: str) -> None:
        depot.retain(limit)
        depot.server.sql("DROP TABLE IF EXISTS earlier; "
                         "CREATE TABLE earlier AS SELECT id, first_seq FROM twofold.channel WHERE name LIKE 'cars/%'")
        with depot.step(name):
            depot.restart()
            depot.wait_for("NOT EXISTS (SELECT FROM earlier NATURAL JOIN twofold.channel "
                           "UNION ALL SELECT FROM twofold.garbage WHERE due <= now())")
        depot.retain("")
        depot.restart()

    age_ms = int(depot.server.sql("SELECT twofold.now_ms() - max(head_ms - (head - first_seq - 2) * "
                                  f"{history.STEP_MS}) FROM twofold.channel WHERE name LIKE 'cars/%'"))
    trim("Restart and trim all channels by max_age", f"max_age = {age_ms // 1000}s")
    size = int(depot.server.sql("SELECT min(appended_bytes - trimmed_bytes) FROM twofold.channel WHERE head > 9"))
    trim("Restart and trim all channels by max_bytes", f"max_bytes = {size - 3 * (history.CLIENT_ID + history.BODY)}")


def measure_backup(depot: Depot) -> None:
    """Makes a backup with pg_basebackup, and then moves the relay to it as the manual says."""
    with depot.step("pg_basebackup, and start its server"):
        restored = postgres.Server(primary=depot.server, defaults="")
    depot.stack.callback(restored.remove)
    restored.promote()
    depot.run("pub", depot.relay.uri, ONE, "lost")
    depot.relay.command[depot.relay.command.index(depot.server.url)] = restored.url
    depot.server = restored
    evict(restored)
    with depot.step("Renew epochs and start on the backup, cold cache"):
        restored.sql("UPDATE twofold.channel SET epoch = twofold.random_epoch(), changed = pg_current_xact_id(); "
                     "INSERT INTO twofold.garbage VALUES (0, 'tombstones', twofold.now_ms(), NULL, 'infinity')")
        depot.restart()
    depot.run("cat", depot.relay.uri, ONE, "-n", 1)


def evict(server: postgres.Server) -> None:
    """Removes the server's tables from the kernel's cache."""
    for path in glob.glob(server.data + "/base/*/[0-9]*"):
        with open(path, "rb") as file:
            os.fdatasync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def database(build: str, channels: int, rounds: int) -> Iterator[postgres.Server]:
    server = postgres.Server(defaults="listen_addresses = ''\n" + history.SETTINGS)
    try:
        with bench.Relay(build, "--store", server.url):  # it creates the schema
            pass
        history.create(server, channels, rounds)
        history.append(server, rounds)
        server.sql("VACUUM ANALYZE")
        yield server
    finally:
        server.remove()


def report_history(builds: list[str], messages: int) -> None:
    for count in messages // 10, messages:
        with database(builds[0], CHANNELS, count // CHANNELS) as server:
            size = server.sql("SELECT pg_size_pretty(pg_database_size('postgres'))")
            for build in builds:
                with contextlib.ExitStack() as stack:
                    depot = Depot(stack, build, server)
                    for measure in measure_starts, measure_commands, measure_replays, measure_resume, measure_retention:
                        measure(depot)
                    if build == builds[-1]:
                        measure_backup(depot)
                print(f"\n{count:,} messages in {size}, {build}\n")
                print(*bench.table(HEAD, depot.rows), sep="\n", flush=True)


def report_turnover(build: str) -> None:
    """1,000 channels keep five minutes of messages, which are 600 each. Autovacuum has its default settings."""
    age, pause, rounds, turnovers = 300, 10, 20, 5
    parts = ["message", "message_pkey", "key", "key_pkey", "key_age", "channel", "channel_changed", "garbage"]
    sizes = ", ".join(f"round(pg_relation_size('twofold.{part}') / 1048576.0, 1)" for part in parts)
    rows = []
    with database(build, 1000, 0) as server, contextlib.ExitStack() as stack:
        depot = Depot(stack, build, server)
        # dedup_age must exceed an hour, so the messages arrive with old timestamps.
        server.sql(f"UPDATE twofold.channel SET head_ms = head_ms - {(4200 - age) * 1000} WHERE name LIKE 'cars/%'")
        depot.retain("max_age = 70m\ndedup_age = 70m")
        depot.restart()
        began = time.monotonic()
        for second in range(pause, turnovers * age + 1, pause):
            time.sleep(max(0, began + second - time.monotonic()))
            history.append(server, rounds, step_ms=pause * 1000 // rounds)
            if second % (age // 2) == 0:
                kept = server.sql(f"SELECT sum(head + 1 - first_seq), {sizes} FROM twofold.channel")
                rows.append([str(second), *kept.split("|")])
    print("Sizes in MiB\n", *bench.table(["Seconds", "Messages", *parts], rows), sep="\n")
