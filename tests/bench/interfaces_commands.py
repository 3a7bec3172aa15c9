"""Runners of tests/bench/interfaces that use the commands of the program, and other short jobs."""
import datetime
import os
import sys
import time

import bench
from interfaces_gateways import start_broker
from interfaces_loads import fill, heads
from interfaces_site import Figures, Site, expect, installed

PYTHON_JOB = """import sys, twofold
with twofold.connect(sys.argv[1], spool="spool") as relay:
    relay.publish("bench", "21.5")"""


def lines(count: int, size: int) -> bytes:
    return b"".join(b"%0*d\n" % (size, number) for number in range(count))


def read_far(site: Site, command: str, count: int, size: int, channels: int = 1, others: int = 0) -> Figures:
    """`cat` or `sub` reads all messages of some channels. The relay also has `others`, which do not match."""
    channels, relay = site.scaled(channels), site.relay()
    count = site.count(count, channels)
    if others:
        fill(site, relay, site.scaled(others), size, site.scaled(others))
    for number in range(channels):
        site.twofold("pub", relay.uri, f"p/{number}", "-f", site.write("input", lines(count // channels, size)))
    uri, link = site.far(relay)
    with site.measure(count, [relay]) as figures:
        output = site.twofold(command, uri, "p/*" if channels > 1 else "p/0", "--from", "first",
                              *(("-n", count) if command == "sub" else ()))
    expect("the output", sorted(output.split()), sorted(lines(count // channels, size).split() * channels))
    return figures | {"bytes": sum(value for key, value in link.stats().items() if key.endswith("_bytes"))}


def seek_far(site: Site, command: str, count: int) -> Figures:
    """`cat` or `sub` reads one message from a date in the middle of a channel."""
    count, relay = site.scaled(count), site.relay()
    fill(site, relay, count, 100, 1)
    second = int(time.time()) + 1
    time.sleep(second + 0.01 - time.time())
    site.twofold("pub", relay.uri, "bench/0", "wanted")
    fill(site, relay, count, 100, 1)
    date = datetime.datetime.fromtimestamp(second, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    uri, link = site.far(relay)
    with site.measure(1, [relay]) as figures:
        expect("the output", site.twofold(command, uri, "bench/0", "--from", date, "-n", 1), b"wanted\n")
    return figures | {"bytes": sum(value for key, value in link.stats().items() if key.endswith("_bytes"))}


def one_pub(site: Site, count: int) -> Figures:
    count, relay = site.count(count, 1), site.relay()
    with site.measure(count, [relay]) as figures:
        for _ in range(count):
            site.twofold("pub", relay.uri, "bench", "21.5")
    expect("messages", heads(site, relay), [count])
    return figures


def one_mosquitto_pub(site: Site, count: int) -> Figures:
    count, (server, port) = site.count(count, 1), start_broker(site, "Mosquitto")
    with site.measure(count, [server]) as figures:
        for _ in range(count):
            site.run(installed("mosquitto_pub"), "-h", "127.0.0.1", "-p", port, "-q", 1, "-t", "bench", "-m", "21.5")
    return figures


def python_job(site: Site, code: str, count: int, is_one_process: bool = False) -> Figures:
    """Runs the code `count` times, or once with that count as its argument."""
    count = site.count(count, 1)
    with site.measure(count) as figures:
        for _ in range(1 if is_one_process else count):
            site.run(sys.executable, "-c", code, count, env=site.slow_disk())
    return figures


def spooling_job(site: Site, language: str, count: int) -> Figures:
    """A job sends one message through the spool that its earlier runs have used. The syncs are those of the job."""
    count, relay = site.scaled(count), site.relay()
    job = {"pub": (site.program, "pub", relay.uri, "bench", "21.5", "--spool", "spool"),
           "python": (sys.executable, "-c", PYTHON_JOB, relay.uri)}[language]
    site.run(*job)
    with site.measure(count, [relay]) as figures:
        for _ in range(count):
            site.run(*job, env=site.counting())
    expect("messages", heads(site, relay), [count + 1])
    return figures


def pub(site: Site, count: int, size: int, options: tuple[str, ...] = ()) -> Figures:
    count, relay = site.count(count, min(count, 100)), site.relay()
    file = site.write("input", lines(count, size))
    with site.measure(count, [relay]) as figures:
        site.twofold("pub", relay.uri, "bench", "-f", file, *options, env=site.slow_disk())
    expect("messages", heads(site, relay), [count])
    return figures


def sub(site: Site, count: int, size: int, channels: int = 1, options: tuple[str, ...] = ()) -> Figures:
    channels, relay = site.scaled(channels), site.relay()
    count = site.scaled(count // channels) * channels
    with site.fast_disk():
        fill(site, relay, count, size, channels)
    with site.measure(count, [relay]) as figures:
        output = site.twofold("sub", relay.uri, "bench/*" if channels > 1 else "bench/0", "--from", "first",
                              "-n", count, *options)
    expect("the output", output, (bytes(size) + b"\n") * count)
    return figures


def live_readers(site: Site, count: int, readers: int, rate: int) -> Figures:
    """The figures are for a delivery, and include the start of each reader."""
    count, relay = site.scaled(count), site.relay()
    site.twofold("pub", relay.uri, "bench", "first")
    content, command = lines(count, 100), (site.program, "sub", relay.uri, "bench", "--from", "first", "-n", count + 1)
    outputs = [site.write(f"output{number}", b"") for number in range(readers)]
    processes = [site.spawn(*command, stdout=site.enter_context(path.open("wb"))) for path in outputs]
    for path, process in zip(outputs, processes):
        bench.wait_until(path.read_bytes, process, "a reader")
    with site.measure(count * readers, [relay]) as figures:
        site.twofold("pub", relay.uri, "bench", "-f", site.write("input", content), "--rate", rate)
        expect("exit codes", {process.wait() for process in processes}, {0})
    expect("the outputs", {path.read_bytes() for path in outputs}, {b"first\n" + content})
    return figures


def agent(site: Site, count: int) -> Figures:
    count, relay = site.count(count, 1), site.relay()
    site.twofold("pub", relay.uri, "cmd", "-f", site.write("input", b"stop\n" * count))
    with site.measure(count, [relay]) as figures:
        output = site.twofold("sub", relay.uri, "cmd", "--exec", "echo", "--results", "ops/results", "-n", count)
    expect("the commands' output", output, b"\n" * count)
    return figures


def transfer(site: Site, command: str, count: int, size: int) -> Figures:
    """The figures are those of `send` or `receive` for a file."""
    count, relay = site.count(count, 1), site.relay()
    files = [site.write(f"map{number}", os.urandom(size)) for number in range(count)]
    figures = {}
    for step, *arguments in ("send", "files/all", *files), ("receive", "files/*", "received", "-n", count):
        with site.measure(count, [relay]) as figures[step]:
            site.twofold(step, relay.uri, *arguments, env=site.slow_disk())
    for file in files:
        expect(file.name, (site.folder / "received/all" / file.name).read_bytes(), file.read_bytes())
    return figures[command]


def file_outcomes(site: Site, files: int, vehicles: int) -> Figures:
    """The figures are for a line of `cat --results`."""
    files, vehicles, relay = site.scaled(files), site.scaled(vehicles), site.relay()
    site.twofold("send", relay.uri, "files/all", *(site.write(f"map{n}", b"%d" % n) for n in range(files)))
    for number in range(vehicles):
        site.twofold("receive", relay.uri, "files/*", f"car{number}", "-n", files, "-i", f"car{number}.key",
                     "--report", f"ops/car{number}/received")
    with site.measure(files * vehicles, [relay]) as figures:
        output = site.twofold("cat", relay.uri, "files/*", "--results", "ops/*/received")
    expect("lines", output.count(b"\n"), files * vehicles)
    return figures


def store_copy(site: Site, count: int, size: int) -> Figures:
    count, relay, database = site.scaled(count), site.relay(), site.postgres()
    fill(site, relay, count, size, 1)
    relay.process.terminate()
    relay.process.wait()
    with site.measure(count, [database], clock=bench.tree_seconds) as figures:
        site.twofold("store", "copy", "--data", relay.path("data"), database.url)
    expect("messages", database.sql("SELECT count(*) FROM twofold.message"), str(count))
    return figures


def psql_copy(site: Site, count: int, size: int) -> Figures:
    count, database = site.scaled(count), site.postgres()
    database.sql("CREATE TABLE bench (seq bigserial PRIMARY KEY, body bytea)")
    file = site.write("input", lines(count, size))
    with site.measure(count, [database], clock=bench.tree_seconds) as figures:
        database.sql(f"\\copy bench (body) FROM '{file}'")
    return figures
