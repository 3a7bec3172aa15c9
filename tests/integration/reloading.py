"""Relays whose configuration a test changes, and the services behind them."""
import json
import socket
import subprocess

import admin
import mesh
from machine import until
from mirrors import peer

PATIENT = ("--connect-timeout", "1h")
OPEN = "[node]\naccept = any\n"


class Relay(mesh.Node):
    def __init__(self, world, name, config="", **more):
        self.admin = admin.Admin(world, name + ".data")
        super().__init__(world, name, config=config, **more)
        self.address = self.listen

    def configure(self, text):
        accept = "accept = any\n" if text.startswith(OPEN) else ""
        head = f"[node]\nkey = {self.world.key(self.name)}\n{accept}[store]\nkind = memory\n"
        self.config = self.world.write(self.name + ".conf", head + text.removeprefix(OPEN))

    def try_reload(self, text):
        self.configure(text)
        return json.loads(admin.request(self.admin.socket, "/api/v1/reload", "POST")[1])

    def reload(self, text):
        result = self.try_reload(text)
        assert result["ok"] and not result["needs_restart"], result

    def peers(self, key):
        """The key's sessions in the status, including those without a route."""
        return [row for row in self.admin.status("?match=" + self.world.id(key))["peers"] if row["session"]]

    def sessions(self, key):
        return [row["session"] for row in self.peers(key)]

    def wait_routes(self, key, via, count=1):
        """Waits for this many live routes of a kind: uplink, relay or direct. Returns them."""
        found = []

        def look():
            found[:] = [route for row in self.peers(key) for route in row["routes"]
                        if route["via"] == via and route["state"] in ("up", "standby")]
            return len(found) == count
        until(look)
        return found

    def wait_members(self, count):
        until(lambda: self.admin.status()["circuits"]["members"] == count)

    def dialled(self, *lines):
        return self.section("uri = " + self.uri, *lines)

    def joined(self, options=""):
        return self.section("uri = " + self.uri + options, "join = yes")


def keys(world, *names):
    return "".join(peer(world, name) for name in names)


class Service:
    """A TCP server, and the section that offers it as "s"."""

    def __init__(self, world):
        self.world = world
        self.server = socket.create_server(("127.0.0.1", 0))
        self.section = f'[service "s"]\naddress = tcp:127.0.0.1:{self.server.getsockname()[1]}\n'
        self.forward = self.connection = None

    def connect(self, uri):
        self.forward = self.world.twofold("forward", "-i", self.world.key("pub"), uri, "s", *PATIENT,
                                          stdin=subprocess.PIPE)
        self.connection = self.server.accept()[0]
        self.check()

    def check(self):
        """The forwarded connection still carries data."""
        lines = self.forward.out.lines
        self.connection.sendall(b"line\n")
        self.forward.out.wait_lines(lines + 1)

    def wait_reset(self):
        try:
            self.connection.recv(1)
        except ConnectionResetError:
            return
        raise AssertionError("the server's connection was not reset")
