"""A client of a relay's admin endpoints."""
import http.client
import json
import os
import re
import socket
import subprocess

import field
import lib
from machine import until

LISTEN = ("--admin", "127.0.0.1:0")
SERVER = "10.99.0.1"


def two_uplinks():
    try:
        return field.Uplinks((SERVER,), delay=5)
    except field.Unavailable as reason:
        raise lib.Skip(str(reason)) from reason


def port_of(relay):
    return int(relay.err.wait_match(r"event=admin_listening address=\S+:(\d+)\s")[1])


def request(where, path, method="GET", **headers):
    """where: a port on loopback, or the path of a socket. Returns the status and the body."""
    connection = http.client.HTTPConnection("127.0.0.1", where if isinstance(where, int) else 80)
    if isinstance(where, str):
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(where)
    connection.request(method, path, headers=headers)
    with connection.getresponse() as response:
        return response.status, response.read().decode()


def crowd(world, relay, count):
    """Connects idle subscribers, each with its own key."""
    load = os.path.join(os.environ.get("TF_RELEASE_BUILD", os.environ["TF_BUILD"]), "tests", "bench", "tf-load")
    command = [load, "idle", relay.uri, "crowd", "-c", str(count), "-t", "600", "--keepalive", "600", "--settle", "60"]
    world.programs.append(lib.Program(command, stdin=subprocess.PIPE, env=world.env))


class Admin:
    def __init__(self, world, data="relay"):
        self.world, self.data = world, world.path(data)
        self.socket = os.path.join(self.data, "admin.sock")

    def get(self, path):
        status, body = request(self.socket, path)
        assert status == 200, body
        return body

    def status(self, query=""):
        return json.loads(self.get("/api/v1/status" + query))

    def metrics(self):
        """By series, without the prefix and the quotes: peer_up{peer=car}."""
        series = re.findall(r"(?m)^twofold_(.*) (\S+)$", self.get("/metrics").replace('"', ""))
        assert len(dict(series)) == len(series)
        return {name: float(value) for name, value in series}

    def wait_metric(self, name, value):
        until(lambda: self.metrics().get(name) == value)

    def wait_peer(self, key, state, busy=lambda: None, **fields):
        """Calls `busy` until a session of the key has this state and these fields, and returns it."""
        found = []

        def look():
            busy()
            peers = self.status("?match=" + self.world.id(key))["peers"]
            found.extend(peer for peer in peers if peer == {**peer, "state": state, **fields})
            return found
        until(look)
        return found[0]

    def command(self, name, *options, **more):
        return self.world.twofold(name, "--data", self.data, *options, **more)
