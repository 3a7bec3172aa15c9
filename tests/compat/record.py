"""Records the data that a released twofold writes, for tests/integration/test_compat.py.

    TWOFOLD=path/to/released/twofold python3 tests/compat/record.py tests/compat/COMMIT.tar.xz

The keys in the archive protect nothing else.
"""
import json
import os
import signal
import sqlite3
import sys
import tarfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "integration"))
import lib  # noqa: E402

CONFIG = """[node]
accept = pinned
[listen]
address = 127.0.0.1:0
[peer "pub"]
key = {pub}
relay = no
stream_copy = always
datagram_copy = standby
[peer "sub"]
key = {sub}
[channel "recent/*"]
max_age = 7d
max_bytes = 10GiB
max_count = 1000000
dedup_age = 1d
[channel "*"]
read = any
write = pub
[store]
kind = disk
segment_size = 256KiB
log_size = 2MiB
[limits]
max_in_flight = 32
max_message = 64KiB
window_segments = 4096
window_bytes = 4MiB
session_timeout = 10m
keepalive = 10s
rehandshake = 1d
peers = 100
handshakes = 50
channels = 100
rate = 0
rate_bytes = 0
store_bytes = 1GiB
key_phase_packets = 4194304
[log]
level = info
format = logfmt
"""


def lines(count):
    return b"".join(b"line-%d\n" % number for number in range(1, count + 1))


def fill(world, relay):
    """Writes messages, a cursor, a trim and a close. Returns what a reader must find."""
    world.pub(relay.uri, "news", "--id-from", "line", "--meta", "m", stdin=lines(100)).succeeds()
    world.sub(relay.uri, "news", "--durable", "reader", "--from", "first", "-n", "40").succeeds()
    world.pub(relay.uri, "ended", stdin=lines(10)).succeeds()
    world.twofold("channel", "trim", "-i", world.key("pub"), relay.uri, "ended", "--before", "4").succeeds()
    world.twofold("channel", "close", "-i", world.key("pub"), relay.uri, "ended").succeeds()
    found = {"node": relay.node}
    for name in ("news", "ended"):
        out, _ = world.twofold("cat", "-i", world.key("sub"), relay.uri, name, "--json").ends(lib.OK)
        found[name] = [json.loads(line) for line in out.splitlines()]
    return found


def record(world):
    config = world.write("relay.conf", CONFIG.format(pub=world.id("pub"), sub=world.id("sub")))
    relay = world.relay("-c", config, allow=(), data="clean")
    expected = {"clean": fill(world, relay)}
    world.twofold("backup", "--data", "clean", "backup").ends(lib.OK)
    relay.signal(signal.SIGTERM)
    relay.ends(lib.OK)
    world.pub(relay.uri, "spooled", "--spool", "spool", "--connect-timeout", "1s",
              stdin=lines(50)).ends(lib.UNREACHABLE)

    relay = world.relay("-c", config, allow=(), data="killed")
    index = sqlite3.connect(world.path("killed/store/index.db"), isolation_level=None)
    index.execute("BEGIN IMMEDIATE")  # the write lock keeps every record out of the index
    expected["killed"] = fill(world, relay)
    relay.kill()
    assert index.execute("SELECT count(*) FROM channels").fetchone() == (0,)
    index.close()
    world.write("expected.json", json.dumps(expected))
    with tarfile.open(sys.argv[1], "w:xz") as archive:
        for name in sorted(os.listdir(world.folder)):
            archive.add(world.path(name), name)


sys.exit(lib.run_one("record", record) != "ok")
