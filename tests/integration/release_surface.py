"""Reads what a release exposes. tests/compat/record.py records it, and test_compat.py compares this build with it."""
import collections
import json
import os
import re
import sys

import lib
import machine
import mesh
import postgres
from admin import Admin
from releases import ROOT, objects, run

sys.path.insert(0, os.path.join(ROOT, "tests", "interop"))
from websocket import raw  # noqa: E402

HOME_ADDRESS = "127.0.0.1:7420"  # in every-key.conf; replaced before the relay starts
JSON_TYPES = {dict: "object", list: "array", str: "string", int: "integer", float: "number", bool: "boolean",
              type(None): "null"}


def start_home(world, data, mirror):
    """The home of car/*, which dials its mirror."""
    config = world.write("home.conf", f'[node]\nkey = {world.key("car")}\n[store]\nsegment_size = 256KiB\n'
                                      f'[peer "depot"]\nkey = {mirror.node}\nuri = {mirror.uri}\nrelay = yes\n')
    return world.relay("-c", config, data=data)


def start_on_postgres(world, server):
    """The URL in postgres.conf names no host."""
    world.env.update(PGHOST=server.folder, PGPORT=str(server.port))
    return world.relay("-c", world.path("postgres.conf"), allow=(), data="on-postgres")


def dump(world: lib.World, server: postgres.Server, name: str) -> None:
    text = run(world, postgres.program("pg_dump"), "--no-owner", server.url).succeeds()
    world.write(name, re.sub(rb"(?m)^\\(un)?restrict .*\n", b"", text))  # older psql lacks these commands


def states(world, relay):
    return {state["channel"]: state for state in objects(machine.channel(world, relay, "ls", "--json").succeeds())}


def read(world, relay, name):
    """The messages of a channel and its gaps, for which `cat` exits with 1."""
    cat = world.twofold("cat", "-i", world.key("sub"), relay.uri, name, "--json")
    gaps = machine.channel(world, relay, "gaps", name, "--json").out.wait_end() if cat.wait() != lib.OK else b""
    return {"messages": objects(cat.ends(lib.NEGATIVE if gaps else lib.OK)[0]), "gaps": objects(gaps)}


def contents(world, relay):
    """By channel: lists of its state, its messages and its gaps."""
    return {name: {"state": [{key: state[key] for key in ("epoch", "first", "head", "closed")}],
                   **read(world, relay, name)} for name, state in states(world, relay).items()}


def hello(relay, token, channel):
    """Returns a WebSocket and the relay's answer."""
    port = int(relay.err.wait_match(r"event=listening gateway=websocket address=\S+:(\d+)\s")[1])
    client = raw.Raw(port).upgraded().send({"type": "hello", "conversationId": channel, "token": token})
    return client, client.json()


def send_as_user(relay, token, channel):
    """Always sends the same message. Returns the ack or error."""
    client, answer = hello(relay, token, channel)
    assert answer["type"] == "welcome", answer
    client.send({"type": "text", "clientId": "greeting", "data": {"text": "hello"}})
    while answer["type"] not in ("ack", "error"):
        answer = client.json()
    return answer


def symbols(world):
    library = os.environ["TF_BUILD"] + "/libtwofold.so"
    out = run(world, "nm", "-D", "--defined-only", "--extern-only", "-j", library).succeeds()
    return sorted(name for name in out.decode().split() if not name.startswith("_"))


def metric_families(text):
    """By name: the type, and the labels of each series."""
    families = {name: {"type": kind, "series": []} for name, kind in re.findall(r"(?m)^# TYPE (\S+) (\S+)$", text)}
    for name, labels in re.findall(r"(?m)^(\w+)(\{.*\})? \S+$", text):
        family = families.setdefault(name, {"type": "untyped", "series": []})
        family["series"].append(dict(re.findall(r'(\w+)="([^"]*)"', labels)))
    return families


def add_fields(types, path, value):
    types[path].add(JSON_TYPES[type(value)])
    if isinstance(value, dict):
        for key, item in value.items():
            add_fields(types, f"{path}.{key}", item)
    elif isinstance(value, list):
        for item in value:
            add_fields(types, path + "[]", item)


def status_fields(*documents):
    """By path, such as status.peers[].id: the JSON types. Of the events, only the fields that all have are included."""
    types = collections.defaultdict(set)
    for document in documents:
        common = set.intersection(*map(set, document["events"]))
        events = [{key: event[key] for key in common} for event in document["events"]]
        add_fields(types, "status", {**document, "events": events})
    return {path: sorted(found) for path, found in sorted(types.items())}


def observe_node(admin: Admin) -> dict[str, dict]:
    """The metrics and status fields of a running relay. `observe` covers its peers and channels."""
    status = {key: value for key, value in admin.status().items() if key not in ("peers", "channels")}
    return {"metrics": metric_families(admin.get("/metrics")), "status": status_fields(status)}


def observe_feature(admin: Admin, word: str) -> dict[str, dict]:
    """Likewise, but only the metrics that begin with the word, and the parts of the status that are named after it."""
    found = observe_node(admin)
    metrics = {name: family for name, family in found["metrics"].items() if name.startswith("twofold_" + word)}
    status = {path: types for path, types in found["status"].items() if re.match(rf"status\.\w*{word}", path)}
    return {"metrics": metrics, "status": status}


def wait_status(admin, condition):
    return lib.until(lambda: json.loads(admin.command("status", "--json").out.wait_end()), condition)


def is_settled(status):
    """Two sessions have measured both routes, and the mirror has its channel."""
    rtts = [route["rtt_seconds"] for peer in status["peers"] for route in peer["routes"]]
    return len(rtts) == 4 and None not in rtts and any(channel["mirror"] for channel in status["channels"])


def observe(world):
    """Runs every-key.conf with a home, a subscriber and an absent peer, so that every metric and field appears."""
    car = mesh.relay(world, "car")
    world.pub(car.uri, "car/gps", "here").succeeds()
    with open(world.path("every-key.conf"), encoding="ascii") as file:
        world.write("observed.conf", file.read().replace(HOME_ADDRESS, car.listen))
    relay = world.twofold("relay", "-c", "observed.conf", "--print-uri")
    relay.out.wait_lines(1)
    uri = relay.out.text().strip().split("?")[0]
    world.sub(uri, "car/gps", "--from", "first", "--wait-for-channel").out.wait_lines(1)
    admin = Admin(world, "observed")
    status = wait_status(admin, is_settled)
    metrics = metric_families(admin.get("/metrics"))

    mesh.member(world, "desk", [car])
    car.program.kill()
    not_ready = wait_status(Admin(world, "desk.data"), lambda status: not status["ready"])
    return {"metrics": metrics, "status": status_fields(status, {**status, "checks": not_ready["checks"]})}
