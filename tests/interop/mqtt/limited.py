"""A mock broker with the limits of cloud services. It serves one bridge, on loopback, from its own thread."""
import socket
import threading
import time

import lib

from . import wire

CLOSE, SILENCE = "close", "silence"
PACKET_ID_NOT_FOUND = 0x92


class Quota:
    """So many messages a second, with a burst of one second's worth."""

    def __init__(self, rate, burst=None):
        self.rate, self.burst = rate, burst or rate
        self.tokens, self.at = self.burst, time.monotonic()

    def take(self):
        now = time.monotonic()
        self.tokens, self.at = min(self.burst, self.tokens + (now - self.at) * self.rate), now
        is_left = self.tokens >= 1
        self.tokens -= is_left
        return is_left


class Limited:
    """judge(publish) returns None to take it, a reason code, CLOSE, or SILENCE to discard it without an ack.
    `flag` is the answer to Mosquitto's bridge flag: a CONNACK code or CLOSE. `terms` are the properties of CONNACK.
    Like Mosquitto, it judges a QoS 2 message at its PUBLISH, and adds it to `taken` at its PUBREL."""

    def __init__(self, judge=lambda _publish: None, echoes=False, flag=1, tls=None, **terms):
        self.judge, self.echoes, self.flag, self.terms = judge, echoes, flag, terms
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port, self.tls = self.listener.getsockname()[1], tls
        self.hellos, self.attempts, self.taken, self.retained = [], [], [], {}
        self.has_session, self.connection = False, None
        self.unreleased = {}  # the session's QoS 2 messages, by packet id
        threading.Thread(target=self.serve, daemon=True).start()

    def bodies(self, topic=None):
        return [got.payload.decode() for got in list(self.taken) if topic in (None, got.topic)]

    def wait_for(self, body):
        lib.until(self.bodies, lambda bodies: body in bodies)

    def publish(self, topic, payload, **options):
        self.connection.send(wire.publish(self.connection.version, topic, payload, **options))

    def restart(self, keeps_state):
        if not keeps_state:
            self.has_session, self.retained = False, {}
        self.connection.socket.shutdown(socket.SHUT_RDWR)

    def serve(self):
        while True:
            link = self.listener.accept()[0]
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection = wire.Connection(self.tls.wrap_socket(link, server_side=True) if self.tls else link, 4)
            try:
                while (got := connection.read()) and self.take(connection, got):
                    pass
            except OSError:
                pass
            connection.close()

    def take_connect(self, connection, hello):
        self.hellos.append(hello)
        if hello.version & 0x80:
            if self.flag != CLOSE:
                connection.send(wire.packet(wire.CONNACK, bytes([0, self.flag])))
            return False
        connection.version, self.connection, is_clean = hello.version, connection, bool(hello.flags & 2)
        present, self.has_session = self.has_session and not is_clean, not is_clean
        if not present:
            self.unreleased = {}
        terms = wire.properties(hello.version, self.terms)
        return connection.send(wire.packet(wire.CONNACK, bytes([present, 0]) + terms))

    def deliver(self, got):
        if got.retain:
            self.retained[got.topic] = got.payload
        self.taken.append(got)

    def echo(self, got):
        if self.echoes:
            self.publish(got.topic, got.payload, retain=got.retain)

    def take_publish(self, connection, got):
        self.attempts.append(got)
        if got.qos == 2 and got.id in self.unreleased:
            return connection.send(wire.ack(wire.PUBREC, got.id))
        verdict = self.judge(got)
        if verdict is None and got.qos == 2:
            self.unreleased[got.id] = got
            return connection.send(wire.ack(wire.PUBREC, got.id))
        if verdict is None:
            self.deliver(got)
        if got.qos > 0 and verdict not in (CLOSE, SILENCE):
            connection.send(wire.ack(wire.PUBACK if got.qos == 1 else wire.PUBREC, got.id, verdict))
        if verdict is None:
            self.echo(got)
        return verdict != CLOSE

    def take_pubrel(self, connection, got):
        message = self.unreleased.pop(got.id, None)
        if message:
            self.deliver(message)
        is_reported = message is None and connection.version == 5
        connection.send(wire.ack(wire.PUBCOMP, got.id, PACKET_ID_NOT_FOUND if is_reported else 0))
        if message:
            self.echo(message)

    def take(self, connection, got):
        if got.type == wire.CONNECT:
            return self.take_connect(connection, got)
        if got.type == wire.PUBLISH:
            return self.take_publish(connection, got)
        if got.type == wire.PUBREL:
            self.take_pubrel(connection, got)
        elif got.type == wire.SUBSCRIBE:
            head = wire.u16(got.id) + wire.properties(connection.version, {})
            granted = min(got.payload[-1] & 3, self.terms.get("maximum_qos", 2))
            connection.send(wire.packet(wire.SUBACK, head + bytes([granted])))
        elif got.type == wire.PINGREQ:
            connection.send(wire.packet(wire.PINGRESP))
        return got.type != wire.DISCONNECT
