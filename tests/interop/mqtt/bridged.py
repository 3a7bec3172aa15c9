"""Relays with a bridge to a broker, and a broker that a test scripts packet by packet."""
import json
import socket

import admin
import lib

from . import clients, wire

VERSION_LINES = {4: "version = 3.1.1\n", 5: ""}


def section(broker, rules, version=5, name="cloud"):
    """broker: a server on loopback, or a URI."""
    uri = broker if isinstance(broker, str) else f"mqtt://127.0.0.1:{broker.port}"
    return f'[bridge "{name}"]\nbroker = {uri}\n{VERSION_LINES[version]}{rules}\n'


class Relay(clients.Relay):
    """It has no MQTT listener."""

    def __init__(self, world, config, *options, data="relay", listeners=(), **more):
        self.admin = admin.Admin(world, data)
        super().__init__(world, config, *options, data=data, listeners=listeners, **more)

    def bridge(self, reason="", at=0, **wanted):
        """Waits until the status of a bridge has these fields and this text in its reason."""
        return lib.until(lambda: self.admin.status()["bridges"][at],
                         lambda row: row == {**row, **wanted} and reason in row["reason"])

    def counts(self, direction, **wanted):
        lib.until(lambda: self.admin.status()["bridges"][0][direction], lambda row: row == {**row, **wanted})

    def put(self, topic, *bodies, channel="mqtt", options=(), key="pub", **meta):
        self.world.pub(self.relay.uri, channel, "--meta", json.dumps({"topic": topic, **meta}), *options, key=key,
                       stdin=b"".join(wire.as_bytes(body) + b"\n" for body in bodies)).succeeds()

    def messages(self, channel="mqtt"):
        return [json.loads(line) for line in self.stored(channel, "--json")]

    def channel(self, verb, *arguments):
        self.world.twofold("channel", verb, "-i", self.world.key("pub"), self.relay.uri, *arguments).ends(lib.OK)


class Scripted:
    def __init__(self, version=5):
        self.listener, self.version = socket.create_server(("127.0.0.1", 0)), version
        self.port = self.listener.getsockname()[1]

    def accept(self, present=False, reason=0, **properties):
        """The bridge's connection after CONNACK. Its `hello` is the CONNECT."""
        connection = wire.Connection(self.listener.accept()[0], self.version)
        connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.hello = connection.expect(wire.CONNECT, version=self.version)
        connection.client_id = wire.Cursor(connection.hello.payload).read(str)
        body = bytes([present, reason]) + wire.properties(self.version, properties)
        return connection.send(wire.packet(wire.CONNACK, body))


def answer_releases(connection):
    """A new bridge begins a resumed session by releasing each of its QoS 2 packet ids."""
    for number in range(1, 65):
        connection.expect(wire.PUBREL, id=number)
        connection.send(wire.ack(wire.PUBCOMP, number))
    return connection


def grant(connection, kind=wire.SUBSCRIBE, code=None):
    """Answers the next SUBSCRIBE or UNSUBSCRIBE, by default with the QoS that it asks for, and returns its filter."""
    request = connection.expect(kind)
    code = request.payload[-1] & 3 if code is None else code
    codes = bytes([code]) if kind == wire.SUBSCRIBE else bytes(connection.version == 5)
    connection.send(wire.packet(kind + 1, wire.u16(request.id) + wire.properties(connection.version, {}) + codes))
    return wire.Cursor(request.payload).read(str)
