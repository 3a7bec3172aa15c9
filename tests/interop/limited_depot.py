"""The example fleet with max_size on either store, and a backend whose database the tests judge by."""
import contextlib
import json
import shlex
import shutil
import socket
import sqlite3
import threading

from example_fleet import Fleet, Node
from mqtt import wire

import lib
import releases

MIB = 1 << 20
LOGIN = {"version": 4, "username": "backend", "password": "pw"}
PUBACK_HEAD = wire.ack(wire.PUBACK, 1)[:2]


def lines(count, size, first=0):
    return b"".join(b"%-*d\n" % (size, number) for number in range(first, first + count))


class Depot(Fleet):
    """The backend uses `depot`. On PostgreSQL, the vehicles use `far`, which is another relay."""

    def __init__(self, world, server, keys="max_size = 16MiB\n", kind="mqtt-"):
        super().__init__(world, server, kind)
        self.server, self.far, self.sent = server, self.relays[-1], {}
        self.edit("\n[listen]", f"\n[store]\n{keys}[listen]")

    def add_relay(self, name, text=None):
        """With the file of the others, or with text(file)."""
        node = Node(self.world, name, self.kind + "depot", *self.depot.options)
        node.text = self.depot.text.replace(self.depot.address, node.address)
        node.text = (text or str)(node.text.replace(f":{self.depot.port}\n", f":{node.port}\n"))
        self.relays.append(node)
        return node.start()

    def limit_count(self, count):
        self.edit('[channel "fleet/data"]\n', f'[channel "fleet/data"]\nmax_count = {count}\n')

    def send(self, car, count, size=160, topic="gps"):
        """Readings, which are numbered for each vehicle and topic."""
        key = f"cars/{car.data}/{topic}"
        first, channel = self.sent.get(key, 0), "up/alarm" if topic.startswith("alarm/") else "up/data"
        self.sent[key] = first + count
        self.world.pub(car.uri, channel, "--meta", json.dumps({"topic": topic, "qos": 1}),
                       stdin=lines(count, size, first)).ends(lib.OK)

    def info(self, channel="fleet/data"):
        return json.loads(self.operate("channel", "info", self.far.uri, channel, "--json"))

    def wait_stored(self):
        lib.until(self.info, lambda info: info["head"] == sum(self.sent.values()))

    def wait_full(self, reason):
        return lib.until(lambda: self.far.admin.status("?limit=0"),
                         lambda status: not status["ready"] and reason in status["store"].get("short_of_room", ""))

    def check_alarms_pass(self, *cars):
        for car in cars:
            self.send(car, 1, topic="alarm/door")
        count = sum(count for key, count in self.sent.items() if "/alarm/" in key)
        self.operate("sub", self.far.uri, "fleet/alarm", "--from", str(count), "-n", "1")

    def apply_retention(self, *nodes):
        """Retention reaches the newest channel last."""
        for node in nodes or self.relays:
            probe = f"probe{len(self.world.programs)}"
            node.edit("\n[listen]", f'\n[channel "{probe}"]\nread = any\nwrite = any\nmax_count = 1\n[listen]')
            self.world.pub(node.uri, probe, key="alice", stdin=b"a\nb\n").ends(lib.OK)
            lib.until(lambda: node.admin.command("reload").ends(lib.OK) and self.operate("cat", node.uri, probe),
                      lambda stored: stored == b"b\n")

    def lose_home(self):
        """Kills the backend's relay. The only one starts again."""
        self.depot.relay.kill()
        if self.server:
            self.relays.remove(self.depot)
            self.depot = self.far
        else:
            self.depot.start()

    def restore(self):
        """From a backup of the present state. On PostgreSQL, this is the manual's step after a restore."""
        for node in self.relays:
            node.relay.kill()
        if self.server:
            self.server.sql("UPDATE twofold.channel SET epoch = twofold.random_epoch(), changed = pg_current_xact_id()")
        else:
            data, backup = self.world.path(self.depot.data), self.world.path("backup")
            self.world.twofold("backup", "--data", data, backup).ends(lib.OK)
            shutil.rmtree(data + "/store")
            self.world.twofold("restore", "--data", data, backup).ends(lib.OK)
        for node in self.relays:
            node.start()

    def run_last_release(self, node):
        """In place of a node that has stopped."""
        node.text = node.text.replace("latest = yes\n", "")  # a key that it does not know
        node.relay = lib.Relay([releases.binary(self.world), "relay", "--print-uri", "--data",
                                self.world.path(node.data), "-c", node.save(), *node.options], self.world.env)
        self.world.programs.append(node.relay)

    def subscriber(self, pattern, name, *options, node=None, key="alice"):
        return self.world.sub((node or self.depot).uri, pattern, "--durable", name, "--from", "first", *options,
                              key=key)

    def read(self, pattern, name, count, **more):
        out = self.subscriber(pattern, name, "-n", str(count), **more).ends(lib.OK)[0]
        return [int(line.split()[-1]) for line in out.splitlines()]

    def rewind(self, pattern, name, *options, start="first", node=None):
        return self.world.twofold("channel", "rewind", "--data", (node or self.depot).data, pattern, name,
                                  "--from", start, *options)

    def row(self, text, node=None, **fields):
        """Of the reader in the status."""
        def find(rows):
            return [row for row in rows if text in row["reader"] and row == {**row, **fields}]
        return find(lib.until(lambda: (node or self.depot).admin.status()["unread"]["readers"], find))[0]

    def release(self, row):
        return self.world.twofold(*shlex.split(row["release"])[1:])

    def wait_text(self, text, node=None):
        return lib.until(lambda: (node or self.depot).admin.command("status").ends(lib.OK)[0].decode(),
                         lambda status: text in status)


def split_publishes(data):
    """Returns the complete packets at QoS 1 as (topic, packet id, number), and the rest of the data."""
    found, at = [], 0
    while at + 5 <= len(data):
        length, start = 0, at + 1
        for shift in range(0, 28, 7):
            length, start = length | (data[start] & 127) << shift, start + 1
            if data[start - 1] < 128:
                break
        if start + length > len(data):
            break
        at, id_at = start + length, start + 2 + data[start + 1]
        found.append((data[start + 2:id_at].decode(), data[id_at:id_at + 2], int(data[id_at + 2:min(at, id_at + 12)])))
    return found, data[at:]


class Backend:
    """Commits each batch, and then acknowledges it. It has subscribed, and is away until start()."""

    def __init__(self, depot, name="backend", topic="cars/#", node=None):
        self.depot, self.name, self.lock, self.client, self.thread = depot, name, threading.Lock(), None, None
        self.db = sqlite3.connect(":memory:", check_same_thread=False)
        self.query("CREATE TABLE readings (topic, number)")
        (node or depot.depot).raw(name, clean=False, **LOGIN).subscribe(topic, qos=1).disconnect()

    def query(self, sql):
        with self.lock:
            return self.db.execute(sql).fetchall()

    def start(self, node=None):
        self.client = (node or self.depot.depot).raw(self.name, clean=False, **LOGIN)
        self.thread = threading.Thread(target=self.receive, daemon=True)
        self.thread.start()
        return self

    def receive(self):
        rest = b""
        with contextlib.suppress(OSError):
            while more := self.client.input.read1(MIB):
                batch, rest = split_publishes(rest + more)
                with self.lock, self.db:
                    self.db.executemany("INSERT INTO readings VALUES (?, ?)", (row[::2] for row in batch))
                self.client.socket.sendall(b"".join(PUBACK_HEAD + row[1] for row in batch))

    def stop(self):
        with contextlib.suppress(OSError):
            self.client.socket.shutdown(socket.SHUT_RDWR)
        self.thread.join()
        self.client.close()
        return self

    def numbers(self):
        """In the order of arrival, with repeats."""
        return [number for number, in self.query("SELECT number FROM readings ORDER BY rowid")]

    def check(self, expected=None):
        """Waits for the last reading of each topic. Then none before it may be missing."""
        expected = expected or self.depot.sent
        lib.until(lambda: dict(self.query("SELECT topic, max(number) + 1 FROM readings GROUP BY topic")),
                  lambda ends: ends == expected)
        counts = dict(self.query("SELECT topic, count(DISTINCT number) FROM readings GROUP BY topic"))
        assert counts == expected, counts
        return self

    def settle(self):
        """Waits until its relay has all acknowledgements."""
        lib.until(lambda: self.depot.depot.admin.status()["unread"]["readers"],
                  lambda rows: not any("MQTT session" in row["reader"] and row["state"] != "away" for row in rows))
        return self

    def lose_rows(self):
        self.query("DELETE FROM readings")
        return self
