"""Relays of one PostgreSQL store that shared an address, and died while an MQTT session moved between them. `fill`
leaves the database behind, and `resume` checks it with a new relay. tests/compat/record.py archives the state between
the two, so `resume` must keep accepting what a release has filled."""
import json
import re
import signal
import time
from pathlib import Path
from typing import Any

import lib
import postgres
import release_fleet
from release_fleet import FOREVER, KEPT, MQTT, POSTGRES, Node
from releases import run

from mqtt import wire  # release_surface has added tests/interop to the path

FILES = ["cluster.json"]
RELAY = f"""{POSTGRES}{MQTT}[listen]
address = 127.0.0.1:0
[channel "*"]
read = any
write = any
{KEPT}
"""
SHARED_ADDRESS = "127.0.0.1:1"  # nobody dials it
SERVER_UNAVAILABLE = 0x88
# Claims as they appear in a dump; node/mqtt/FORMAT.md has their format.
SECOND_RANK, THIRD_RANK = (f"{connection << 16:016x}" for connection in (2, 3))
ASKING = f"01{THIRD_RANK}0{{16}}"
TAKING = f"02{THIRD_RANK}0{{16}}"
RELEASED_FOR_RETRY = f"04{SECOND_RANK}{SECOND_RANK}000001"


def publish_early(relay: Node) -> wire.Connection:
    """Publishes before CONNACK, with a packet id that implies an older message."""
    connect = wire.connect("backend", 5, **FOREVER)
    return wire.Connection(relay.port, 5).send(connect, wire.publish(5, "early", "m", qos=1, id=2))


def keys_at_shared_address(relay: Node) -> list[str]:
    relay.invite()  # waits for the registry
    return sorted(row["id"] for row in relay.status()["enrollment"]["relays"] if row["address"] == SHARED_ADDRESS)


class Cluster:
    def __init__(self, world: lib.World, server: postgres.Server) -> None:
        world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
        self.world, self.server = world, server

    def start(self, name: str, binary: str = lib.TWOFOLD, address: str = SHARED_ADDRESS) -> Node:
        self.world.write(name + ".conf", f"{RELAY}[node]\npublic_address = {address}\n")
        relay = Node(self.world, name, binary)
        relay.start()
        return relay

    def has_claim(self, pattern: str) -> bool:
        dump = run(self.world, postgres.program("pg_dump"), "--data-only", self.server.url).succeeds()
        return re.search(pattern, dump.decode()) is not None

    def fill(self) -> None:
        """Only for recording, since the third relay must be killed within the 2.5 s for which it awaits the second."""
        first, second, third = (self.start(name) for name in ("first", "second", "third"))
        keys = lib.until(lambda: keys_at_shared_address(first), lambda found: len(found) == 3)
        first.raw("backend", **FOREVER).subscribe("jobs", qos=1).disconnect()
        first.send("jobs", "waiting")
        first.relay.kill()
        publish_early(second).expect(wire.CONNACK, reason=SERVER_UNAVAILABLE)
        second.relay.signal(signal.SIGSTOP)
        waiting = publish_early(third)
        lib.until(lambda: self.has_claim(ASKING))
        third.relay.kill()
        waiting.close()
        assert not self.has_claim(TAKING), "the machine is too busy to record this"
        second.relay.signal(signal.SIGCONT)
        lib.until(lambda: self.has_claim(RELEASED_FOR_RETRY))
        second.relay.kill()
        self.world.write("cluster.json", json.dumps({"keys": keys, "time": time.time()}))

    def resume(self) -> None:
        """The client waits for the dead relays again. Only the last byte of a claim spares it a second refusal."""
        saved = json.loads(Path(self.world.path("cluster.json")).read_text("ascii"))
        postgres.set_database_clock(self.server, int(saved["time"] + 60 - time.time()))  # relays stay listed for a week
        relay = self.start("fourth", address="127.0.0.1:2")
        assert keys_at_shared_address(relay) == saved["keys"]
        publish_early(relay).expect(wire.CONNACK, reason=0, session_present=True)
        release_fleet.session(relay, "backend").receive("jobs", "waiting")

    def observe(self) -> dict[str, Any]:
        """The other scenarios cover the metrics and status fields of such a relay."""
        return {}
