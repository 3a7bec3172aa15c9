"""MQTT packets and a blocking connection, for exact sequences and for input that real clients cannot produce.

    client = relay.raw("car", version=5, clean=False, session_expiry=60)    # after its CONNACK, client.connack
    client.subscribe("cmd/#", qos=1)
    client.publish("cmd/stop", "now", qos=1, content_type="text/plain", user=[("a", "b")])
    message = client.receive("cmd/stop", "now", qos=1)                       # acks it, unless ack=False
    client.settle()                                                          # nothing else was sent
    client.send(packet(PUBLISH, b"", flags=6)).is_closed(0x81)

Properties are keywords with the names of PROPERTIES. A list gives a property several times.
"""
import socket
import types

(CONNECT, CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBSCRIBE, SUBACK, UNSUBSCRIBE, UNSUBACK, PINGREQ,
 PINGRESP, DISCONNECT, AUTH) = range(1, 16)
VERSIONS = (4, 5)  # the protocol levels of 3.1.1 and 5

PROPERTIES = {  # name: (identifier, type or size in bytes)
    "payload_format": (1, 1), "message_expiry": (2, 4), "content_type": (3, str), "response_topic": (8, str),
    "correlation_data": (9, bytes), "subscription_id": (11, int), "session_expiry": (17, 4),
    "assigned_client_id": (18, str), "server_keepalive": (19, 2), "auth_method": (21, str), "auth_data": (22, bytes),
    "request_problem_info": (23, 1), "will_delay": (24, 4), "request_response_info": (25, 1),
    "response_info": (26, str), "server_reference": (28, str), "reason_string": (31, str), "receive_maximum": (33, 2),
    "topic_alias_maximum": (34, 2), "topic_alias": (35, 2), "maximum_qos": (36, 1), "retain_available": (37, 1),
    "user": (38, tuple), "maximum_packet_size": (39, 4), "wildcards_available": (40, 1),
    "subscription_ids_available": (41, 1), "shared_available": (42, 1)}
NAMES = {number: (name, kind) for name, (number, kind) in PROPERTIES.items()}


def as_bytes(value):
    return value.encode() if isinstance(value, str) else value


def varint(value):
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)


def u16(value):
    return value.to_bytes(2, "big")


def string(value):
    return u16(len(as_bytes(value))) + as_bytes(value)


def properties(version, values):
    encoders = {str: string, bytes: string, int: varint, tuple: lambda pair: string(pair[0]) + string(pair[1])}
    data = b""
    for name, given in values.items():
        number, kind = PROPERTIES[name]
        for value in given if isinstance(given, list) else [given]:
            data += bytes([number]) + (encoders[kind](value) if kind in encoders else value.to_bytes(kind, "big"))
    return varint(len(data)) + data if version == 5 else b""


def packet(kind, body=b"", flags=None):
    if flags is None:
        flags = 2 if kind in (PUBREL, SUBSCRIBE, UNSUBSCRIBE) else 0
    return bytes([kind << 4 | flags]) + varint(len(body)) + body


def will(topic, payload="", qos=0, retain=False, **values):
    return types.SimpleNamespace(topic=topic, payload=payload, qos=qos, retain=retain, properties=values)


def connect(client_id="", version=5, clean=True, keepalive=0, username=None, password=None, will=None, **values):
    flags = clean << 1 | (username is not None) << 7 | (password is not None) << 6
    tail = string(client_id)
    if will:
        flags |= 4 | will.qos << 3 | will.retain << 5
        tail += properties(version, will.properties) + string(will.topic) + string(will.payload)
    tail += b"".join(string(part) for part in (username, password) if part is not None)
    head = string("MQTT") + bytes([version, flags]) + u16(keepalive)
    return packet(CONNECT, head + properties(version, values) + tail)


def publish(version, topic, payload="", qos=0, id=1, retain=False, dup=False, **values):
    body = string(topic) + (u16(id) if qos else b"") + properties(version, values) + as_bytes(payload)
    return packet(PUBLISH, body, dup << 3 | qos << 1 | retain)


def ack(kind, id, reason=0):
    return packet(kind, u16(id) + (bytes([reason]) if reason else b""))


class Cursor:
    def __init__(self, data):
        self.rest = data

    def take(self, count):
        assert len(self.rest) >= count, "a truncated packet"
        taken, self.rest = self.rest[:count], self.rest[count:]
        return taken

    def read(self, kind):
        if kind is int:
            first = self.read(1)
            return first if first < 128 else first & 127 | self.read(int) << 7
        if kind is tuple:
            return self.read(str), self.read(str)
        if kind in (str, bytes):
            data = self.take(self.read(2))
            return data.decode() if kind is str else data
        return int.from_bytes(self.take(kind), "big")

    def properties(self):
        inner, values = Cursor(self.take(self.read(int))), {}
        while inner.rest:
            name, kind = NAMES[inner.read(1)]
            if name in ("user", "subscription_id"):
                values.setdefault(name, []).append(inner.read(kind))
            else:
                assert name not in values, f"{name} is repeated"
                values[name] = inner.read(kind)
        return values


def decode(version, data):
    """A packet with type, id, reason, properties, payload and raw, and the fields of its type."""
    body = Cursor(data)
    kind, flags = divmod(body.read(1), 16)
    assert body.read(int) == len(body.rest)
    got = types.SimpleNamespace(type=kind, id=0, reason=0, properties={})
    if kind == CONNECT:
        body.read(str)
        version = got.version = body.read(1)
        got.flags, got.keepalive = body.read(1), body.read(2)
    elif kind == CONNACK:
        got.session_present, got.reason = bool(body.read(1)), body.read(1)
    elif kind == PUBLISH:
        got.topic, got.qos, got.retain, got.dup = body.read(str), flags >> 1 & 3, bool(flags & 1), bool(flags & 8)
    if PUBACK <= kind <= UNSUBACK or (kind == PUBLISH and got.qos):
        got.id = body.read(2)
    if (PUBACK <= kind <= PUBCOMP or kind == DISCONNECT) and body.rest:
        assert version == 5
        got.reason = body.read(1)
    if version == 5 and body.rest:
        got.properties = body.properties()
    got.payload, got.raw = body.rest, data
    return got


class Connection:
    """One end of a connection. It waits as long as the test may take."""

    def __init__(self, port, version=5):
        """port: on loopback, or a connected socket."""
        self.socket, self.version, self.last_id, self.connack = port, version, 0, None
        if isinstance(port, int):
            self.socket = socket.create_connection(("127.0.0.1", port))
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.early = []  # messages that came while another packet was expected

    def send(self, *packets):
        self.socket.sendall(b"".join(packets))
        return self

    def read(self):
        """The next packet from the socket, or None at the end of the stream."""
        try:
            data = self.input.read(2)
            while len(data) > 1 and data[-1] >= 128:
                data += self.input.read(1) or b"\0"
            return decode(self.version, data + self.input.read(Cursor(data[1:]).read(int))) if data else None
        except ConnectionResetError:
            return None

    def next(self):
        return self.early.pop(0) if self.early else self.read()

    def expect(self, kind, **fields):
        """Asserts the next packet. Unless it expects a PUBLISH, messages before it are kept for receive()."""
        got = self.next() if kind == PUBLISH else self.read()
        while kind != PUBLISH and got and got.type == PUBLISH:
            self.early.append(got)
            got = self.read()
        wanted = {"type": kind, **fields}
        assert got and {name: getattr(got, name, None) for name in wanted} == wanted, f"{got!r:.600}, not {wanted}"
        return got

    def new_id(self):
        self.last_id = self.last_id % 65535 + 1
        return self.last_id

    def connect(self, client_id="", reason=0, **options):
        self.connack = self.send(connect(client_id, self.version, **options)).expect(CONNACK, reason=reason)
        return self

    def subscribe(self, *filters, qos=0, no_local=False, retain_as_published=False, retain_handling=0, granted=None,
                  **values):
        """granted: the expected codes, if they are not `qos`."""
        options = bytes([qos | no_local << 2 | retain_as_published << 3 | retain_handling << 4])
        entries = b"".join(string(text) + options for text in filters)
        self.send(packet(SUBSCRIBE, u16(self.new_id()) + properties(self.version, values) + entries))
        self.expect(SUBACK, id=self.last_id, payload=bytes(granted or [qos] * len(filters)))
        return self

    def unsubscribe(self, *filters):
        """Returns the reason codes."""
        entries = b"".join(map(string, filters))
        self.send(packet(UNSUBSCRIBE, u16(self.new_id()) + properties(self.version, {}) + entries))
        return list(self.expect(UNSUBACK, id=self.last_id).payload)

    def publish(self, topic, payload="", qos=1, reason=None, **options):
        """Completes the exchange of its QoS. reason: the expected one, if it is not a success."""
        number = self.new_id()
        self.send(publish(self.version, topic, payload, qos, number, **options))
        if qos:
            got = self.expect(PUBACK if qos == 1 else PUBREC, id=number)
            assert got.reason < 0x80 if reason is None else got.reason == reason, got
            if qos == 2 and got.reason < 0x80:
                self.send(ack(PUBREL, number)).expect(PUBCOMP, id=number, reason=0)
        return self

    def receive(self, topic=None, payload=None, ack=True, **fields):
        """Asserts and returns the next message."""
        given = {name: value for name, value in (("topic", topic), ("payload", as_bytes(payload))) if value is not None}
        got = self.expect(PUBLISH, **given, **fields)
        if ack:
            self.ack(got)
        return got

    def ack(self, message):
        if message.qos == 1:
            self.send(ack(PUBACK, message.id))
        elif message.qos == 2:
            self.send(ack(PUBREC, message.id)).expect(PUBREL, id=message.id)
            self.send(ack(PUBCOMP, message.id))

    def settle(self):
        """Asserts that the connection is open, and that nothing unread came before the answer to a ping. Messages may
        still be on their way: to show that one is not delivered, publish another after it and receive that."""
        self.send(packet(PINGREQ)).expect(PINGRESP)
        assert not self.early, self.early
        return self

    def is_closed(self, reason=None):
        """Asserts the end of the stream; in version 5 with a reason, after that DISCONNECT."""
        if self.version == 5 and reason is not None:
            self.expect(DISCONNECT, reason=reason)
        last = self.read()
        assert last is None, last
        self.close()

    def disconnect(self, reason=0, **values):
        """Returns when the other end has closed."""
        has_body = self.version == 5 and (reason or values)
        self.send(packet(DISCONNECT, bytes([reason]) + properties(5, values) if has_body else b""))
        while self.read():
            pass
        self.close()

    def close(self):
        """Without DISCONNECT, so a will is sent."""
        self.input.close()
        self.socket.close()
