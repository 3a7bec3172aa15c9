"""Runners of tests/bench/interfaces that use the commands of the program, and other short jobs."""
import datetime
import sys
import time

from interfaces_loads import fill, heads
from interfaces_site import Figures, Site, expect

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
