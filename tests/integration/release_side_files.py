"""A depot and two vehicles that depend on the files beside their stores. `fill` leaves them behind, and `resume` checks
the effect of each. tests/compat/record.py archives the state between the two, so `resume` must keep accepting what a
release has filled."""
import json
import os
import shutil
import socket
from pathlib import Path
from typing import Any

import lib
import machine
import postgres
import release_fleet
import release_surface
from release_fleet import BROKER_PORT, DEPOT_PORT, EMBEDDED, FOREVER, KEPT, MQTT, POSTGRES, Node
from releases import lines, objects, run

from mqtt import clients, wire  # release_surface has added tests/interop to the path

FILES = ".config depot misconfigured rekeyed saved first.passwords second.passwords".split()
VEHICLE_PORT, SERVICE_PORT = 17425, 17426  # fallback.conf holds them
# lifeline.conf and mqtt-logins depend on absolute paths. This one names the test's folder in every run.
FOLDER = "/proc/self/cwd/"
LOGINS = ("first", "second")
DEPOT = f"""{MQTT}[listen]
address = 127.0.0.1:{DEPOT_PORT}
[channel "*"]
read = any
write = any
manage = group:ops
{KEPT}
[topic "cloud"]
channel = cloud
[bridge "cloud"]
broker = mqtt://127.0.0.1:{BROKER_PORT}
client_id = depot
push = cloud
"""
VEHICLE = f"""{EMBEDDED}{MQTT}[node]
name = host1
accept = local
[channel "*"]
{KEPT}
[peer "depot"]
ticket = TICKET
join = yes
[bridge "fleet"]
peer = depot
push = up/* cars/{{self}}/*
pull = all cmd
"""
REKEYED = VEHICLE + "[listen]\naddress = 127.0.0.1:0\n"
MISCONFIGURED = f"""{VEHICLE}[listen]
address = 127.0.0.1:{VEHICLE_PORT}
[service "login"]
address = tcp:127.0.0.1:{SERVICE_PORT}
allow = group:ops@depot
"""
TYPO = "[limits]\npeerz = 5\n"


class SideFiles:
    """The operator has the default key, the remote "depot" and the vehicles' release."""

    def __init__(self, world: lib.World, server: postgres.Server | None = None, depot: str = lib.TWOFOLD,
                 vehicle: str = lib.TWOFOLD) -> None:
        release_fleet.require_free(DEPOT_PORT, BROKER_PORT, VEHICLE_PORT, SERVICE_PORT)
        if server:
            world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
        self.world, self.server = world, server
        self.depot = Node(world, "depot", depot)
        self.misconfigured, self.rekeyed = Node(world, "misconfigured", vehicle), Node(world, "rekeyed", vehicle)

    def client(self, *arguments: str, stdin: bytes | None = None) -> lib.Program:
        return run(self.world, self.rekeyed.binary, *arguments, stdin=stdin)

    def expect(self, uri: str, channel: str, last: int) -> None:
        sub = self.client("sub", uri, channel, "--from", "first", "--wait-for-channel", "-n", str(last))
        found = sub.ends(lib.OK)[0]
        assert found == lines(1, last), (channel, found)

    def start_broker(self) -> clients.Mosquitto:
        config = f"listener {BROKER_PORT} 127.0.0.1\nallow_anonymous true\nlog_type all"
        return clients.Mosquitto(self.world, config)

    def start_depot(self, more: str = "", pull: str = "old", logins: tuple[str, ...] = LOGINS) -> None:
        listeners = "".join(f'[mqtt "{name}"]\naddress = 127.0.0.1:0\npassword_file = {FOLDER}{name}.passwords\n'
                            for name in logins)
        store = POSTGRES if self.server else EMBEDDED
        self.world.write("depot.conf", f"{store}{DEPOT}pull = {pull}\n{listeners}{more}")
        self.depot.start()

    def start_with_fallback(self, config: str) -> None:
        car = self.misconfigured
        self.world.write("misconfigured.conf", config)
        car.relay = run(self.world, "env", "TWOFOLD_FALLBACK=yes", car.binary, "relay", "--data", car.data,
                        "-c", FOLDER + "misconfigured.conf")
        car.relay.err.wait_for("event=session_started")

    def start_rekeyed(self, name: str) -> None:
        self.world.write("rekeyed.conf", REKEYED.replace("TICKET", self.depot.invite(name)))
        self.rekeyed.start()

    def log_in(self, listener: str) -> wire.Connection:
        """Both password files have a user alice."""
        [row] = (row for row in self.depot.status()["mqtt"]["listeners"] if row["name"] == listener)
        connection = wire.Connection(int(row["addresses"][0].rpartition(":")[2]), 5)
        return connection.connect("pump", username="alice", password=listener, **FOREVER)

    def identities(self) -> dict[str, Any]:
        """What a backend may have stored about the pushed messages."""
        found = objects(self.client("cat", "depot", "cars/car1/gps", "--json", "--fingerprint").ends(lib.OK)[0])
        [state] = objects(self.depot.channel("info", "cars/car1/gps", "--json"))
        return {"epoch": state["epoch"], "messages": [[message["id"], message["fingerprint"]] for message in found]}

    def saved_identities(self) -> dict[str, Any]:
        return json.loads(Path(self.world.path("saved/identities.json")).read_text("ascii"))

    def fill_mqtt(self) -> None:
        """The broker has message 1, and 2 waits. Each alice has a session with one message."""
        broker = self.start_broker()
        cloud = broker.raw().subscribe("cloud", qos=1).publish("old", "pulled", retain=True)
        for name in LOGINS:
            run(self.world, "mosquitto_passwd", "-c", "-b", name + ".passwords", "alice", name).ends(0)
        self.start_depot()
        self.client("enroll", self.depot.invite("alice", "--group", "ops"), "--as", "depot").ends(lib.OK)
        self.depot.raw().subscribe("old").receive("old", "pulled")
        self.depot.raw("sensor").publish("cloud", "1").disconnect()
        cloud.receive("cloud", "1")
        lib.until(lambda: self.depot.cursors("cloud") == [2])
        broker.stop()
        self.depot.raw("sensor").publish("cloud", "2").disconnect()
        for name in LOGINS:
            self.log_in(name).subscribe(name, qos=1).disconnect()
            self.depot.send(name, "waiting")

    def replace_key_of_depot(self, config: str) -> None:
        """The operator and car1 learn the new key. The ticket in that vehicle's `config` has only the old one."""
        def have_learned() -> bool:
            self.client("channel", "ls", "depot").ends(lib.OK)
            return not any(row.get("needs_previous_key") for row in objects(self.depot.get("/api/v1/enrolled")))

        for node in self.misconfigured, self.depot:
            machine.stop(node.relay)
        os.rename(self.depot.data + "/key", self.world.path("previous.key"))
        self.start_depot("[node]\nprevious_key = previous.key\n")
        self.start_with_fallback(config)
        lib.until(have_learned)

    def fill(self) -> None:
        """All relays are killed. On PostgreSQL, saved/earlier.sql lacks the last enrollment and commands."""
        os.mkdir(self.world.path("saved"))
        self.fill_mqtt()
        config = MISCONFIGURED.replace("TICKET", self.depot.invite("car1"))
        self.start_with_fallback(config)
        self.client("pub", f"local:{VEHICLE_PORT}", "up/gps", stdin=lines(1, 2)).succeeds()
        self.expect("depot", "cars/car1/gps", 2)
        self.replace_key_of_depot(config)
        self.world.write("saved/identities.json", json.dumps(self.identities()))
        if self.server:
            release_surface.dump(self.world, self.server, "saved/earlier.sql")

        self.start_rekeyed("car2")
        self.client("pub", "depot", "all", stdin=lines(1, 2)).succeeds()
        self.expect(self.rekeyed.uri, "cmd", 2)
        self.client("pub", self.rekeyed.uri, "cmd", stdin=lines(3, 3)).succeeds()
        for node in self.rekeyed, self.misconfigured, self.depot:
            node.relay.kill()

    def check_key_history(self, cloud: wire.Connection) -> None:
        """The cursor of the bridge, and the senders of MQTT messages, depend on the depot's first key."""
        self.depot.raw("sensor").publish("cloud", "3").disconnect()
        release_fleet.receive(cloud, "cloud", "2", "3")
        assert lib.until(lambda: self.depot.cursors("cloud"), lambda found: 4 in found) == [4]
        senders = [message["sender"] for message in objects(self.client("cat", "depot", "cloud", "--json").succeeds())]
        assert senders == senders[:1] * 3, senders

    def check_mqtt_logins(self) -> None:
        """The listeners have changed places, and each alice still has her own session."""
        for name in LOGINS:
            client = self.log_in(name)
            assert client.connack.session_present, name
            release_fleet.receive(client, name, "waiting").disconnect()

    def check_node_ids(self) -> None:
        """With a new key and name, the vehicle pulls `all` from its start, and recognizes what it has."""
        os.unlink(self.rekeyed.data + "/key")
        self.client("pub", "depot", "all", stdin=lines(4, 4)).succeeds()
        self.start_rekeyed("car3")
        self.expect(self.rekeyed.uri, "cmd", 4)

    def wait_warning(self, warning: str) -> None:
        lib.until(lambda: self.depot.status("?match=car1")["fleet"]["peers"],
                  lambda rows: [row["warnings"] for row in rows] == [[warning]])

    def check_reachable_with(self, kept_file: str) -> None:
        """This also needs admin.new, and the depot's new key from enrolled-*."""
        self.start_with_fallback(TYPO)
        assert self.misconfigured.status()["fallback"]["using"] == kept_file
        with socket.create_server(("127.0.0.1", SERVICE_PORT)) as service:
            forward = self.client("forward", "car1@depot", "login", "--connect-timeout", "1h", stdin=b"")
            with service.accept()[0] as served:
                served.sendall(b"welcome")
            assert forward.ends(lib.OK)[0] == b"welcome"
        self.wait_warning("fallback")

    def check_fallback_and_lifeline(self) -> None:
        with socket.create_server(("127.0.0.1", VEHICLE_PORT)):
            self.check_reachable_with("lifeline.conf")
            machine.stop(self.misconfigured.relay)
        self.check_reachable_with("fallback.conf")
        self.client("pub", f"local:{VEHICLE_PORT}", "up/gps", stdin=lines(3, 3)).succeeds()
        self.expect("depot", "cars/car1/gps", 3)

    def check_name(self) -> None:
        """name-* has the name with which the vehicle enrolled, and so reveals a copy that runs under another."""
        clone = Node(self.world, "clone", self.misconfigured.binary)
        shutil.copytree(self.misconfigured.data, clone.data, ignore=shutil.ignore_patterns("admin.sock"))
        self.world.write("clone.conf", Path(clone.data, "fallback.conf").read_text("ascii").replace("host1", "host2"))
        clone.start()
        self.wait_warning("renamed")
        machine.stop(clone.relay)

    def resume(self) -> None:
        broker = self.start_broker()
        broker.raw("depot", **FOREVER).subscribe("old", qos=1).disconnect()  # the session that the bridge has left
        cloud = broker.raw().subscribe("cloud", qos=1)
        self.start_depot(pull="new", logins=LOGINS[::-1])
        assert self.identities() == self.saved_identities()
        self.check_key_history(cloud)
        broker.program.err.wait_match(r"UNSUBSCRIBE from depot\n\d+: \told\n")  # only mqtt-bridge-cloud has that filter
        self.check_mqtt_logins()
        self.check_node_ids()
        self.check_name()
        self.check_fallback_and_lifeline()
        log = self.depot.relay.err.text()
        assert "commits_lost" not in log and "peers_held" not in log, log

    def resume_on_the_earlier_dump(self) -> None:
        """Only store.commit shows that the database was restored."""
        self.start_depot()
        for event in "commits_lost", "peers_held":
            self.depot.relay.err.wait_for(event)
        self.depot.command("peer", "resume").ends(lib.OK)
        found, saved = self.identities(), self.saved_identities()
        assert found["epoch"] != saved["epoch"] and found["messages"] == saved["messages"], (found, saved)

    def observe(self) -> dict[str, Any]:
        """The metrics and status fields of the depot, and of a vehicle that runs its fallback, after `resume`."""
        return {node.name: release_surface.observe_node(node) for node in (self.depot, self.misconfigured)}
