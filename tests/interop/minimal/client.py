"""A twofold client that follows "A minimal client" in proto/PROTOCOL.md and shares no code with the product.

It uses the stream route only, and leaves retries and reconnects to its caller.
Comments name the rules of the protocol.
"""
import base64
import collections
import datetime
import secrets
import select
import socket
import ssl
import struct
import tempfile
import time
import urllib.parse

import msgpack
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519

HELLO, WELCOME, SEGMENT, LINK_ACK, PING, PONG, CLOSE = 1, 2, 3, 4, 6, 7, 10
DELIVER, RESOLVE, DROP, ACK = 1, 2, 3, 5
FIRST, LAST = 1, 2
REJECTED = 2
RELAY_ROOT = 1
SEGMENT_DATA = 1159
CREDIT = 1 << 18  # bytes of activities that a subscription asks for in advance
DEFAULT_LIMITS = {"max_message": 1 << 20, "window_bytes": 4 << 20, "window_segments": 4096, "max_results": 8192}
PEM, RAW = serialization.Encoding.PEM, serialization.Encoding.Raw


class Closed(Exception):
    """The connection has ended."""


class Refused(Exception):
    def __init__(self, refusal):
        super().__init__(f"{refusal['code']}: {refusal['message']}")
        self.code = refusal["code"]


def var(value):
    size = next(size for size in (1, 2, 4, 8) if value < 1 << (8 * size - 2))
    return (value | (size.bit_length() - 1) << (8 * size - 2)).to_bytes(size, "big")


def key_and_certificate(private_text):
    """H1, H2: the key and a self-signed certificate, as PEM."""
    key = ed25519.Ed25519PrivateKey.from_private_bytes(base64.b64decode(private_text))
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "client")])
    day = datetime.datetime(1970, 1, 1)
    certificate = x509.CertificateBuilder(name, name, key.public_key(), 1, day, day).sign(key, None)
    return (key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
            + certificate.public_bytes(PEM))


def dial(uri, private_text):
    """H3, H4: a TLS socket to the relay whose node id is in the URI."""
    address = urllib.parse.urlsplit(uri)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # the key is compared below
    context.set_alpn_protocols(["twofold/1"])
    with tempfile.NamedTemporaryFile() as file:
        file.write(key_and_certificate(private_text))
        file.flush()
        context.load_cert_chain(file.name)
    tls = context.wrap_socket(socket.create_connection((address.hostname, address.port)))
    tls.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    key = x509.load_der_x509_certificate(tls.getpeercert(binary_form=True)).public_key()
    pinned = base64.b32decode(address.username + "====", casefold=True)
    if not isinstance(key, ed25519.Ed25519PublicKey) or key.public_bytes(RAW, serialization.PublicFormat.Raw) != pinned:
        tls.close()
        raise Closed("the relay has another node id")
    return tls


class Stream:
    """W1: frames on a TLS socket."""

    def __init__(self, tls):
        self.tls = tls
        self.input = bytearray()
        self.last_write = time.monotonic()

    def write(self, kind, payload):
        self.tls.sendall(struct.pack(">BH", kind, len(payload)) + payload)
        self.last_write = time.monotonic()

    def has_frame(self):
        return len(self.input) >= 3 + int.from_bytes(self.input[1:3], "big")

    def read(self, timeout=None):
        """The next (type, payload), or None if nothing arrives within the timeout."""
        while not self.has_frame():
            if not self.tls.pending() and not select.select([self.tls], [], [], timeout)[0]:
                return None
            if not (data := self.tls.recv(65536)):
                raise Closed("the stream ended")
            self.input += data
        kind, length = struct.unpack_from(">BH", self.input)
        payload = bytes(self.input[3:3 + length])
        del self.input[:3 + length]
        return kind, payload


class Link:
    """Messages in segments, with the handshake, link acks and keepalives."""

    def __init__(self, stream, instance, keepalive_ms):
        self.stream = stream
        self.keepalive = keepalive_ms / 1000
        stream.write(HELLO, msgpack.packb({"versions": [1], "routes": ["stream"], "instance": instance,
                                           "keepalive_ms": keepalive_ms}))
        kind, payload = stream.read()
        if kind != WELCOME:
            raise Closed(f"close code {payload[0]}: {payload[1:].decode()}")
        self.welcome = msgpack.unpackb(payload)
        self.limits = DEFAULT_LIMITS | self.welcome.get("limits", {})
        self.next_seq = 0
        self.unacked = collections.deque()  # the sizes of the segments above the relay's floor
        self.unacked_bytes = 0
        self.floor = self.acked_floor = self.received_bytes = 0
        self.partial = bytearray()
        self.messages = collections.deque()
        self.last_read = time.monotonic()

    def send(self, message):
        """L1, L2"""
        if len(message) > self.limits["max_message"]:
            raise ValueError("the message exceeds the relay's max_message")
        for at in range(0, len(message), SEGMENT_DATA):
            data = message[at:at + SEGMENT_DATA]
            while (len(self.unacked) >= self.limits["window_segments"]
                   or self.unacked_bytes + len(data) > self.limits["window_bytes"]):
                self.poll()
            flags = FIRST * (at == 0) | LAST * (at + len(data) == len(message))
            self.stream.write(SEGMENT, struct.pack(">QB", self.next_seq, flags) + data)
            self.next_seq += 1
            self.unacked.append(len(data))
            self.unacked_bytes += len(data)

    def poll(self):
        """Waits for frames or for the keepalive time, and acks the segments that arrived (L4)."""
        due = self.stream.last_write + self.keepalive - time.monotonic()
        frame = self.stream.read(max(due, 0))
        while frame:
            self.last_read = time.monotonic()
            self.take(*frame)
            frame = self.stream.has_frame() and self.stream.read()
        if self.floor > self.acked_floor:
            counts = b"\0" + var(self.welcome["generation"]) + var(self.received_bytes) + var(self.floor) + var(0)
            self.stream.write(LINK_ACK, struct.pack(">Q", self.floor) + var(1) + counts + var(0))
            self.acked_floor = self.floor
        if time.monotonic() - self.last_read > 3 * self.welcome.get("keepalive_ms", 10000) / 1000:
            raise Closed("the relay is silent")
        if time.monotonic() >= self.stream.last_write + self.keepalive:
            self.stream.write(PING, secrets.token_bytes(8))

    def take(self, kind, payload):
        if kind == SEGMENT:
            seq, flags = struct.unpack_from(">QB", payload)
            if seq != self.floor:
                raise Closed(f"segment {seq} arrived in place of {self.floor}")
            self.floor += 1
            self.received_bytes += len(payload) - 9
            self.partial += payload[9:]
            if flags & LAST:
                self.messages.append(msgpack.unpackb(self.partial))
                self.partial.clear()
        elif kind == LINK_ACK:
            (floor,) = struct.unpack_from(">Q", payload)
            while self.next_seq - len(self.unacked) < floor:
                self.unacked_bytes -= self.unacked.popleft()
        elif kind == PING:
            self.stream.write(PONG, payload)
        elif kind == CLOSE:
            raise Closed(f"close code {payload[0]}: {payload[1:].decode()}")
        elif kind != PONG:
            raise Closed(f"unexpected frame of type {kind}")


class Client:
    """Calls and their results."""

    def __init__(self, uri, private_text, instance=None, keepalive_ms=10000):
        self.instance = instance or secrets.randbits(64)
        self.link = Link(Stream(dial(uri, private_text)), self.instance, keepalive_ms)
        self.sent = 0
        self.ack_delta = 0
        self.owes_ack = False
        self.next_promise, self.next_object = 2, 4
        self.results = {}  # promise -> its resolution
        self.sinks = {}  # object -> its calls that have not been read

    def send(self, kind, *fields):
        """M1"""
        self.link.send(msgpack.packb([kind, self.sent, self.ack_delta, *fields]))
        self.sent += 1
        self.ack_delta, self.owes_ack = 0, False

    def call(self, target, method, arguments, refs=()):
        """M2: returns the promise to wait() for."""
        promise = self.next_promise
        self.send(DELIVER, target, method, msgpack.packb(arguments), refs, promise)
        self.next_promise += 4
        return promise

    def new_sink(self):
        sink = self.next_object
        self.next_object += 4
        self.sinks[sink] = collections.deque()
        return sink

    def step(self):
        """Processes one message, or waits for the link if there is none."""
        if not self.link.messages:
            if self.owes_ack:
                self.send(ACK)  # D10
            self.link.poll()
            return
        kind, _number, _ack_delta, *fields = self.link.messages.popleft()
        if kind == RESOLVE:
            self.results.update((resolution[0], resolution) for resolution in fields[0])
        elif kind == DELIVER:
            sink, method, arguments, _refs, _result = fields
            self.sinks[sink].append((method, arguments))
        elif kind == DROP:
            for sink in fields[0]:
                self.sinks[sink].append(("ended", msgpack.packb({"reason": "dropped"})))
        self.ack_delta += 1
        self.owes_ack |= kind != ACK

    def wait(self, promise):
        """M3, C2: the result's map and refs."""
        while promise not in self.results:
            self.step()
        _promise, outcome, data, refs, *_hops = self.results.pop(promise)
        if outcome == REJECTED:
            raise Refused(msgpack.unpackb(data))
        return msgpack.unpackb(data), refs

    def close(self):
        """W9"""
        self.link.stream.write(CLOSE, var(0))
        self.link.stream.tls.close()


class Channel:
    def __init__(self, client, name):
        """C3"""
        self.client = client
        self.info, (self.ref,) = client.wait(client.call(RELAY_ROOT, "open", {"channel": name}))

    def publish(self, messages):
        """C4, C5: sends (client id, body) pairs within the window, and returns their acks."""
        pending, acks = collections.deque(), []
        for client_id, body in messages:
            if len(pending) == self.info["max_in_flight"]:
                acks.append(self.client.wait(pending.popleft())[0])
            pending.append(self.client.call(self.ref, "send", {"client_id": client_id, "body": body}))
        return acks + [self.client.wait(promise)[0] for promise in pending]

    def subscribe(self, start, **more):
        return Subscription(self, {"from": start, **more})


class Subscription:
    """C6 to C9: an iterator over (method, arguments) of the calls to its sink."""

    def __init__(self, channel, arguments):
        self.client = channel.client
        self.sink = self.client.new_sink()
        self.used, self.limit = 0, CREDIT
        promise = self.client.call(channel.ref, "subscribe", arguments | {"echo": True, "limit": CREDIT}, [self.sink])
        self.info, (self.ref,) = self.client.wait(promise)

    def __iter__(self):
        return self

    def __next__(self):
        calls = self.client.sinks[self.sink]
        while not calls:
            self.client.step()
        method, arguments = calls.popleft()
        self.used += len(arguments)
        if self.limit - self.used < CREDIT // 2:
            self.limit = self.used + CREDIT
            self.client.send(DELIVER, self.ref, "more", msgpack.packb({"limit": self.limit}), [], None)
        return method, msgpack.unpackb(arguments)

    def cancel(self):
        """D5"""
        self.client.send(DROP, [self.ref])
