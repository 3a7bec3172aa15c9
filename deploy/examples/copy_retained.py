#!/usr/bin/env python3
"""Copies the retained messages of a running Mosquitto to a relay, with their QoS and properties.

A server is mqtt://[USER:PASSWORD@]HOST[:PORT], or mqtts:// for TLS; SSL_CERT_FILE can name its authority.
The exit code is 1 if the copy may be incomplete. It is safe to run again."""
import argparse
import socket
import ssl
import sys
import time
import urllib.parse
from typing import NamedTuple

CONNECT, CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBSCRIBE, SUBACK = range(1, 10)
PINGREQ, PINGRESP, DISCONNECT = range(12, 15)
FAILURE = 0x80  # the lowest reason code of an error
# Mosquitto drops the retained messages that exceed its queue and the client's Receive Maximum. This is the largest one.
RECEIVE_MAXIMUM = 65535
QUIET_SECONDS = 2  # without a retained message, after which all have arrived
TIMEOUT_SECONDS = 30  # three of Mosquitto's default intervals for $SYS
WINDOW = 100  # publishes that share a sync of the relay's disk
DROPPED, UPTIME = "$SYS/broker/publish/messages/dropped", "$SYS/broker/uptime"


class Message(NamedTuple):
    topic: str
    qos: int
    rest: bytes  # the properties and the body


def string(text: str) -> bytes:
    return len(text.encode()).to_bytes(2, "big") + text.encode()


def message_of(first: int, body: bytes) -> Message:
    qos, end = first >> 1 & 3, 2 + int.from_bytes(body[:2], "big")
    return Message(body[2:end].decode(), qos, body[end + (2 if qos else 0):])


class Connection:
    """An MQTT 5 client without a session. It can read faster than it parses, which a library cannot."""

    def __init__(self, address: str) -> None:
        url = urllib.parse.urlsplit(address)
        if url.scheme not in ("mqtt", "mqtts") or not url.hostname:
            raise ValueError("a server is mqtt://HOST[:PORT] or mqtts://HOST[:PORT]")
        port = url.port or (8883 if url.scheme == "mqtts" else 1883)
        self.name, self.input = f"{url.hostname}:{port}", bytearray()
        self.socket = socket.create_connection((url.hostname, port), TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if url.scheme == "mqtts":
            self.socket = ssl.create_default_context().wrap_socket(self.socket, server_hostname=url.hostname)
        flags = 2 | (url.username is not None) << 7 | (url.password is not None) << 6
        login = b"".join(string(urllib.parse.unquote(part)) for part in (url.username, url.password) if part is not None)
        self.send(CONNECT << 4, string("MQTT") + bytes([5, flags, 0, 0, 3, 33]) + RECEIVE_MAXIMUM.to_bytes(2, "big")
                  + string("") + login)
        first, body = self.receive()
        if first >> 4 != CONNACK or body[1] != 0:
            raise PermissionError(f"{self.name} refuses the login, or MQTT 5")

    def send(self, first: int, body: bytes = b"") -> None:
        head, length = bytearray([first]), len(body)
        while length > 127:
            head.append(length & 127 | 128)
            length >>= 7
        self.socket.settimeout(TIMEOUT_SECONDS)
        self.socket.sendall(head + bytes([length]) + body)

    def subscribe(self, topic_filter: str) -> None:
        self.send(SUBSCRIBE << 4 | 2, b"\0\1\0" + string(topic_filter) + b"\2")

    def read(self, seconds: float) -> None:
        self.socket.settimeout(seconds)
        data = self.socket.recv(1 << 20)
        if not data:
            raise ConnectionError(f"{self.name} has closed the connection")
        self.input += data

    def take(self) -> tuple[int, bytes] | None:
        """The first byte and the body of the next packet, if it has been read."""
        length = 0
        for at, byte in enumerate(self.input[1:5]):
            length |= (byte & 127) << 7 * at
            if byte < 128:
                if len(self.input) < at + 2 + length:
                    break
                packet = self.input[0], bytes(self.input[at + 2:at + 2 + length])
                del self.input[:at + 2 + length]
                return packet
        return None

    def receive(self) -> tuple[int, bytes]:
        while (packet := self.take()) is None:
            self.read(TIMEOUT_SECONDS)
        return packet


def is_retained(first: int) -> bool:
    return first >> 4 == PUBLISH and first & 1 != 0


def fetch(address: str, topic_filter: str) -> tuple[list[Message], bool]:
    """Returns the retained messages, and whether the Receive Maximum had room for them. None is acknowledged."""
    source, messages, unacknowledged = Connection(address), [], 0
    source.subscribe(topic_filter)
    is_subscribed, is_quiet = False, False
    while not is_quiet:
        end = time.monotonic() + QUIET_SECONDS
        while (left := end - time.monotonic()) > 0:  # Mosquitto also drops what a slow reader leaves waiting
            try:
                source.read(left)
            except TimeoutError:
                break
        is_quiet = is_subscribed
        while (packet := source.take()) is not None:
            first, body = packet
            if first >> 4 == SUBACK and body[-1] >= FAILURE:
                raise PermissionError(f"{source.name} refuses the filter {topic_filter}")
            is_subscribed = is_subscribed or first >> 4 == SUBACK
            unacknowledged += first >> 4 == PUBLISH and first & 6 != 0
            if is_retained(first):
                messages.append(message_of(first, body))
                is_quiet = False
        is_quiet = is_quiet and not (source.input and is_retained(source.input[0]))
    source.socket.close()
    return messages, unacknowledged < RECEIVE_MAXIMUM


def count_dropped(address: str) -> int | None:
    """Waits for Mosquitto's next statistics. None: it has none, or this user may not read them."""
    source, dropped = Connection(address), None
    source.subscribe(DROPPED)
    source.subscribe(UPTIME)
    try:
        while (packet := source.receive())[0] >> 4 != PINGRESP:
            message = message_of(*packet) if packet[0] >> 4 == PUBLISH else None
            if message and message.topic == DROPPED:
                dropped = int(message.rest[1:])
            elif message and not is_retained(packet[0]):
                source.send(PINGREQ << 4)  # the rest of this update comes before the answer
    except TimeoutError:
        dropped = None
    source.socket.close()
    return dropped


def publish(target: Connection, messages: list[Message]) -> list[Message]:
    """Returns those that were refused. ConnectionError: one was so bad that the relay has closed the connection."""
    for number, message in enumerate(messages, 1):
        packet_id = number.to_bytes(2, "big") if message.qos else b""
        target.send(PUBLISH << 4 | message.qos << 1 | 1, string(message.topic) + packet_id + message.rest)
    target.send(PINGREQ << 4)
    refused, unanswered = [], 1 + sum(message.qos > 0 for message in messages)
    while unanswered > 0:
        first, body = target.receive()
        if first >> 4 == DISCONNECT:
            raise ConnectionError
        if len(body) > 2 and body[2] >= FAILURE:
            refused.append(messages[int.from_bytes(body[:2], "big") - 1])
        elif first >> 4 == PUBREC:
            target.send(PUBREL << 4 | 2, body[:2])
            continue
        unanswered -= 1
    return refused


def store(address: str, messages: list[Message]) -> list[Message]:
    """Returns those that were refused. A window that ends the connection is sent again one by one."""
    target, refused = Connection(address), []
    windows = [messages[at:at + WINDOW] for at in range(0, len(messages), WINDOW)]
    while windows:
        window = windows.pop()
        try:
            refused += publish(target, window)
        except ConnectionError:
            target.socket.close()
            target = Connection(address)
            if len(window) == 1:
                refused += window
            else:
                windows += [[message] for message in window]
    target.send(DISCONNECT << 4)
    return refused


def copy(source: str, target: str, filters: list[str]) -> list[str]:
    """Returns the problems."""
    Connection(target).socket.close()  # fails early
    dropped_before = count_dropped(source)
    fetched = [fetch(source, topic_filter) for topic_filter in filters]
    messages = list({message.topic: message for part, _ in fetched for message in part}.values())
    refused = store(target, messages)
    print(f"copied {len(messages) - len(refused)} retained messages")
    problems = [f"the relay refused {message.topic!r}; see its log" for message in refused]
    if dropped_before is None:
        problems.append("the copy cannot be checked, because $SYS/broker/ cannot be read")
    elif count_dropped(source) != dropped_before or not all(had_room for _, had_room in fetched):
        problems.append("Mosquitto has dropped messages meanwhile; run this again with narrower filters")
    return problems


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("mosquitto")
    parser.add_argument("relay")
    parser.add_argument("filters", nargs="*", default=["#"], metavar="filter", help="each is fetched by itself (#)")
    options = parser.parse_args()
    try:
        problems = copy(options.mosquitto, options.relay, options.filters)
    except (OSError, ValueError) as error:
        problems = [str(error)]
    sys.exit("\n".join(problems) or None)


if __name__ == "__main__":
    main()
