"""A depot and its vehicles from the files of `twofold example`, with only addresses, paths and tickets changed."""
import json
import os
import re

from mqtt import clients

import admin
import lib
import machine
from ports import free_port

LOGIN = "-u", "backend", "-P", "pw"
PASSWORDS = ("backend:$7$101$tlRen6TnnVOw8jN+$Ris4YDLUrYVSCfpkQ7caoee1bIGjXACK"  # from mosquitto_passwd
             "G9NYktnBvkjM1w/7hBD1FHTIOcufHpBmd/Jv03oGVztt1oV0JSHBxA==\n")
MB = 1000_000


class Node(clients.Server):
    def __init__(self, world, data, example, *options):
        self.world, self.data, self.options = world, data, options
        self.admin, self.port, self.address = admin.Admin(world, data), free_port(), f"127.0.0.1:{free_port()}"
        uplinks = ("--uplinks", "lo,wwan0", "--modem", "wwan0") if "vehicle" in example else ()
        text = world.twofold("example", example, *uplinks).succeeds().decode().replace("/etc/twofold", world.folder)
        text = re.sub(r"\S+:1883", f"127.0.0.1:{self.port}", text)
        self.text = re.sub(r"\S+:7420", self.address, text)

    def save(self):
        return self.world.write(os.path.basename(self.data) + ".conf", self.text)

    def start(self):
        self.relay = self.world.relay("-c", self.save(), *self.options, data=self.data, listen=self.address, allow=())
        self.uri = self.relay.uri.split("?")[0]
        return self

    def stop(self):
        machine.stop(self.relay)
        return self

    def edit(self, old, new):
        assert old in self.text
        self.text = self.text.replace(old, new, 1)
        self.save()
        self.admin.command("reload").ends(lib.OK)

    def read(self, channel, count, start="first"):
        sub = self.world.sub(self.uri, channel, "--from", start, "-n", str(count), "--wait-for-channel")
        return sub.ends(lib.OK)[0].decode().split()

    def upload(self, topic, bodies):
        client = self.raw()
        for body in bodies:
            client.publish(topic, body)
        client.disconnect()

    def wait_pushed(self, count, at=0):
        lib.until(lambda: self.admin.status()["bridges"][at]["push"], lambda push: push["sent"] >= count)


class Fleet:
    """Operators and the backend use `depot`. On PostgreSQL, vehicles use another relay until fail_over()."""

    def __init__(self, world, server, kind="mqtt-", folder=""):
        self.world, self.kind = world, kind
        world.write("passwords", PASSWORDS)
        names, store = (["depot", "other"], ["--store", server.url]) if server else (["depot"], [])
        self.relays = [Node(world, folder + name, kind + "depot", *store).start() for name in names]
        self.depot = self.relays[0]
        self.operate("enroll", self.invite("alice", "--group", "ops"), "--as", "depot")

    def invite(self, *arguments):
        return self.relays[-1].admin.command("invite", *arguments).ends(lib.OK)[0].decode().strip()

    def operate(self, *command):
        return self.world.twofold(*command, "-i", self.world.key("alice")).ends(lib.OK)[0]

    def vehicle(self, name, *options, folder=""):
        car = Node(self.world, folder + name, self.kind + "vehicle")
        car.text = car.text.replace("TICKET", self.invite(name, "--group", "cars", *options))
        car.start().relay.err.wait_for("event=session_started")
        self.wait_row(name, store="ok")
        return car

    def wait_row(self, name, **fields):
        lib.until(lambda: self.depot.admin.status("?match=" + name)["fleet"]["peers"],
                  lambda rows: rows and rows[0] == {**rows[0], **fields})

    def wait_fetched(self, channel):
        lib.until(lambda: json.loads(self.operate("channel", "info", self.depot.uri, channel, "--json")),
                  lambda info: {cursor["next"] for cursor in info["cursors"]} == {info["head"] + 1})

    def fail_over(self):
        if len(self.relays) > 1:
            self.relays.pop().relay.kill()

    def edit(self, old, new):
        for relay in self.relays:
            relay.edit(old, new)

    def backend(self, topic):
        client = self.depot.raw("backend", username="backend", password="pw", clean=False, session_expiry=0xffffffff)
        return client.subscribe(topic, qos=1)

    def command(self, name, body):
        if self.kind:
            self.depot.pub(*LOGIN, "-t", f"cars/{name}/cmd/do", "-m", body, "-q", "2").succeeds()
        else:
            self.operate("pub", self.depot.uri, "cmd/" + name, body)

    def set_limit(self, body):
        if self.kind:
            self.depot.pub(*LOGIN, "-t", "set/limit", "-m", body, "-q", "1", "-r").succeeds()
        else:
            self.operate("pub", self.depot.uri, "settings", body)


def numbers(count):
    return [str(number) for number in range(count)]
