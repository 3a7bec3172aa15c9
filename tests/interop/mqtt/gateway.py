"""A relay that pushes everything to a broker, on each kind of store, and a broker and a link that a test can spoil."""
import contextlib
import select
import signal
import socket
import threading
from collections.abc import Callable
from typing import Any

import lib
import machine
import postgres

from . import bridged, clients
from .bridged import section
from .limited import Limited

REFUSED = "mqtt-refused/cloud"
MEMORY = "kind = memory\n"  # a relay's file begins with [store]


class Cloud(clients.Mosquitto):
    """Its access list has the topic `ok`."""

    def __init__(self, world: lib.World, config: str = ""):
        world.write("acl", "topic ok\ntopic read #\n")
        super().__init__(world, "allow_anonymous true\nacl_file acl\n" + config)
        self.reader = self.raw("reader").subscribe("#", qos=1)
        self.seen: list[tuple[str, str]] = []

    def allow(self, *topics: str) -> None:
        self.world.write("acl", "".join(f"topic {topic}\n" for topic in ("ok", "read #", *topics)))
        before = self.program.err.text().count("Reloading config")
        self.program.signal(signal.SIGHUP)
        self.program.err.wait_for("Reloading config", before + 1)

    def bodies_until(self, topic: str, last: str) -> list[str]:
        """All that the topic has had, without padding."""
        while (topic, last) not in self.seen:
            got = self.reader.receive()
            self.seen.append((got.topic, got.payload.decode().strip()))
        return [body for seen, body in self.seen if seen == topic]

    def retained(self) -> dict[str, str]:
        """Stored values come before a later message."""
        reader, values = self.raw("late").subscribe("#"), {}
        self.raw("marker").publish("ok", "end")
        while (got := reader.receive()).topic != "ok" or got.payload != b"end":
            if got.retain:
                values[got.topic] = got.payload.decode()
        return values


class BadLink:
    """A proxy that ends each connection after `limit` bytes toward the server."""

    def __init__(self, server: clients.Server, limit: float):
        self.listener, self.server, self.limit = socket.create_server(("127.0.0.1", 0)), server, limit
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        while True:
            with contextlib.suppress(OSError), self.listener.accept()[0] as near:
                with socket.create_connection(("127.0.0.1", self.server.port)) as far:
                    self.carry(near, far)

    def carry(self, near: socket.socket, far: socket.socket) -> None:
        carried = 0
        while True:
            source = select.select([far, near], [], [])[0][0]
            data = source.recv(16384)
            carried += len(data) * (source is near)
            if not data or carried > self.limit:
                return
            (far if source is near else near).sendall(data)


class Gateway(bridged.Relay):
    """It pushes everything to a broker, by default one that denies some topics, and the test moves its clock."""

    def __init__(self, world: lib.World, config: str = "", database: postgres.Server | None = None, broker: Any = None,
                 version: int = 5, rules: str = "", **more: Any):
        self.denied, self.database, self.clock = {"denied", "photo"}, database, machine.control(world)
        self.broker = broker or Limited(lambda publish: 0x87 if publish.topic in self.denied else None)
        store = f"kind = postgres\nurl = {database.url}\n" if database else ""
        self.is_durable = MEMORY not in config
        super().__init__(world, store + config + section(self.broker, 'push = "#"\n' + rules, version), **more)

    def refuse(self, topic: str, *bodies: str, **meta: Any) -> None:
        """Returns when they are set aside."""
        self.put(topic, *bodies, **meta)
        self.put("ok", "taken")
        self.counts("push", backlog=0)

    def pass_time_until(self, is_done: Callable[[], Any]) -> None:
        """In small steps with a commit each, so that no timeout fires, and a bridge on PostgreSQL keeps its lease."""
        while not is_done():
            if self.database:
                postgres.set_database_clock(self.database, self.clock.passed_s + 3)
            self.clock.passed_s += 3
            self.put("tick", "tick", channel="clock")

    def retries(self) -> int:
        return len(self.relay.events("bridge_resending"))

    def await_retry(self) -> None:
        before = self.retries()
        self.pass_time_until(lambda: self.retries() > before or self.bridge()["broker"]["refused_waiting"] == 0)

    def await_waiting(self, count: int) -> None:
        """Returns when retries have left so many set-aside messages."""
        self.pass_time_until(lambda: self.bridge()["broker"]["refused_waiting"] == count)

    def restart(self) -> None:
        if self.is_durable:
            self.stop()
            self.start()
            self.pass_time_until(lambda: self.bridge()["state"] == "running")


def on_all_stores(check: Callable[[lib.World, Callable[..., Gateway]], None]) -> None:
    """Makes three tests of check(world, start), where start(config, ...) returns a Gateway."""
    def starter(world: lib.World, store: str = "", database: postgres.Server | None = None) -> Callable[..., Gateway]:
        return lambda config="", **more: Gateway(world, store + config, database, **more)

    name, tests = "test_" + check.__name__, check.__globals__
    tests[name + "_embedded"] = lambda world: check(world, starter(world))
    tests[name + "_in_memory"] = lib.long(lambda world: check(world, starter(world, MEMORY)))
    tests[name + "_on_postgres"] = postgres.with_servers(
        lambda world, start: check(world, starter(world, database=start("fsync = off"))))
