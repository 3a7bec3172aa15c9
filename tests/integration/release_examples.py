"""Runs the files of `twofold example` on loopback, after a test has saved them as NAME.conf."""
import itertools
import json
import re
import socket
from pathlib import Path

import lib
import release_fleet
from admin import Admin
from releases import deliver, run

from mqtt import wire  # release_surface has added tests/interop to the path

NAMES = "depot vehicle mqtt-depot mqtt-vehicle group-relay member robot keeper".split()
# The password is "secret".
PASSWORDS = ("backend:$7$101$++haRl0/nL9O/7vC$z5SPFrbIqAPPOdkaKkf9sP0iK7uCz16b"
             "FGiS8hLA3ZDW5XmvN3iSjw9Jvn0kuELsYxQGk8RTESwkiPw6hrr+Wg==\n")


def on_loopback(text: str) -> str:
    """Changes only addresses, interfaces, paths and the size of segments."""
    text = re.sub(r"(?m)^public_address = .*\n|^lan = .*\n", "", text)
    text = re.sub(r"(?m)^address = [\d.]+:\d+$", "address = 127.0.0.1:0", text)
    text = text.replace("wlan0", "lo").replace("/etc/twofold/", "")
    text, stores = re.subn(r"(?m)^\[store\]\n", release_fleet.EMBEDDED, text)
    return text if stores else text + release_fleet.EMBEDDED


class Node(Admin):
    def __init__(self, world: lib.World, name: str, example: str, ticket: str = "", binary: str = lib.TWOFOLD) -> None:
        super().__init__(world, name)
        self.name, self.binary = name, binary
        text = on_loopback(Path(world.path(example + ".conf")).read_text("utf-8")).replace("TICKET", ticket)
        self.config = world.write(name + ".running.conf", text)
        self.start()

    def start(self) -> None:
        self.relay = run(self.world, self.binary, "relay", "--data", self.data, "-c", self.config,
                         "--name", self.name, "--listen", "127.0.0.1:0", "--print-uri")
        self.uri = self.relay.out.wait_match(r"(twofold://[^?\n]+)[?\n]")[1].decode()

    def invite(self, group: str) -> str:
        return self.command("invite", "--group", group).ends(lib.OK)[0].decode().strip()

    def mqtt(self, **login: str) -> wire.Connection:
        port = int(self.relay.err.wait_match(r"event=listening gateway=mqtt address=\S+:(\d+)\s")[1])
        return wire.Connection(port, 5).connect("", **login)


def check_passes(world: lib.World, source: Node, written: str, target: Node, shown: str) -> None:
    world.twofold("pub", source.uri, written, written).ends(lib.OK)
    sub = world.twofold("sub", target.uri, shown, "--from", "first", "--wait-for-channel")
    sub.out.wait_for(written + "\n")
    sub.kill()


def run_fleet(world: lib.World, files: str = "files/all/map") -> Node:
    """Uses every rule of the bridges. Returns the vehicle, and leaves an operator with the remote "depot"."""
    depot = Node(world, "depot", "depot")
    world.twofold("enroll", depot.invite("ops"), "--as", "depot", "--name", "alice").ends(lib.OK)
    vehicle = Node(world, "car1", "vehicle", depot.invite("cars"))
    for name in "gps", "alarm":
        check_passes(world, vehicle, "up/" + name, depot, "cars/car1/" + name)
    for written, shown in ("cmd/car1", "cmd"), ("all", "cmd"), ("settings", "settings"), (files, files):
        check_passes(world, depot, written, vehicle, shown)
    return vehicle


def run_mqtt_fleet(world: lib.World) -> Node:
    """Returns the depot."""
    Path(world.write("passwords", PASSWORDS)).chmod(0o600)
    depot = Node(world, "mqtt-depot", "mqtt-depot")
    vehicle = Node(world, "car2", "mqtt-vehicle", depot.invite("cars"))
    backend, device = depot.mqtt(username="backend", password="secret"), vehicle.mqtt()
    for topic in "gps", "alarm/fire":
        backend.subscribe("cars/car2/" + topic, qos=1)
        device.publish(topic, "up")
        backend.receive("cars/car2/" + topic, "up")
    for written, shown in ("cars/car2/cmd/go", "cmd/go"), ("set/limit", "set/limit"):
        device.subscribe(shown, qos=1)
        backend.publish(written, "down")
        device.receive(shown, "down")
    return depot


def run_group(world: lib.World) -> None:
    east = Node(world, "east", "group-relay")
    ann, bob = (Node(world, name, "member", east.invite("team")) for name in ("ann", "bob"))
    check_passes(world, ann, "all/chat", bob, "from/ann/chat")
    check_passes(world, bob, "to/ann", ann, "inbox/bob")


def check_robot_reaches(world: lib.World, robot: Node, other: Node, receiver: socket.socket) -> None:
    """The programs on each robot are of the other's release."""
    def client(command: str, *arguments: str) -> lib.Program:
        return run(world, other.binary, command, robot.uri, *arguments)

    check_passes(world, robot, "live/pose", other, f"seen/{robot.name}/pose")
    check_passes(world, other, f"to/{robot.name}/files", robot, f"private/{other.name}/files")
    for command in ("members", "--json"), ("call", "~members", "list"):
        rows = json.loads(client(*command).ends(lib.OK)[0])["members"]
        assert [(row["name"], row["self"]) for row in rows] == [(robot.name, True), (other.name, False)], rows
    run(world, robot.binary, "serve", other.uri, "api/door", "--ready", "--", "echo", other.name).out.wait_lines(1)
    answer = client("call", other.name + "/api/door", "open", "--timeout", "1h").ends(lib.OK)[0]
    assert answer.decode() == other.name + " open\n"
    forward = client("forward", other.name + "/video", "--listen", "127.0.0.1:0")
    with socket.socket(type=socket.SOCK_DGRAM) as camera:
        camera.connect(("127.0.0.1", int(forward.out.wait_match(r":(\d+)\n")[1])))
        deliver(lambda: camera.send(b"frame"), receiver, b"frame")


def run_robots(world: lib.World, second_binary: str = lib.TWOFOLD) -> None:
    east = Node(world, "east", "group-relay")
    text = Path(world.path("robot.conf")).read_text("utf-8")
    with socket.socket(type=socket.SOCK_DGRAM) as first, socket.socket(type=socket.SOCK_DGRAM) as second:
        receivers = {}
        for name, binary, receiver in ("r1", lib.TWOFOLD, first), ("r2", second_binary, second):
            receiver.bind(("127.0.0.1", 0))
            world.write(name + ".conf", text.replace(":5004\n", f":{receiver.getsockname()[1]}\n"))
            receivers[Node(world, name, name, east.invite("team"), binary)] = receiver
        for robot, other in itertools.permutations(receivers):
            check_robot_reaches(world, robot, other, receivers[other])
