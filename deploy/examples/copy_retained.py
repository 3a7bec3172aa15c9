#!/usr/bin/env python3
"""Copies the retained messages of a running Mosquitto to a relay, with their QoS and properties.

A server is mqtt://[USER:PASSWORD@]HOST[:PORT], or mqtts:// for TLS; SSL_CERT_FILE can name its authority.
The exit code is 1 if the copy may be incomplete. It is safe to run again."""
import argparse
import contextlib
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
COUNT_TRIES = 4  # $SYS topics expire in two or three groups
WINDOW = 100  # publishes that share a sync of the relay's disk
COUNT, UPTIME = "$SYS/broker/retained messages/count", "$SYS/broker/uptime"


class Message(NamedTuple):
    topic: str
    qos: int
    properties: bytes  # as in a packet, with their length
    body: bytes


def string(text: str) -> bytes:
    return len(text.encode()).to_bytes(2, "big") + text.encode()


def length_at(data: bytes | bytearray, start: int) -> tuple[int, int] | None:
    """The start and the end of the bytes that follow their variable-length count. None: they are incomplete."""
    length = 0
    for index, byte in enumerate(data[start:start + 4]):
        length |= (byte & 127) << 7 * index
        if byte < 128:
            start += index + 1
            return (start, start + length) if start + length <= len(data) else None
    return None


def message_of(first: int, packet: bytes) -> Message:
    qos, topic_end = first >> 1 & 3, 2 + int.from_bytes(packet[:2], "big")
    start = topic_end + (2 if qos else 0)
    if (properties := length_at(packet, start)) is None:
        raise ValueError("a server has sent a malformed message")
    return Message(packet[2:topic_end].decode(), qos, packet[start:properties[1]], packet[properties[1]:])


class Connection:
    """An MQTT 5 client without a session. It can read faster than it parses, which a library cannot."""

    def __init__(self, address: str) -> None:
        url = urllib.parse.urlsplit(address)
        if url.scheme not in ("mqtt", "mqtts") or not url.hostname:
            raise ValueError("a server is mqtt://HOST[:PORT] or mqtts://HOST[:PORT]")
        if url.path.strip("/") or url.query or url.fragment:
            raise ValueError("in a login, write / as %2F, ? as %3F, # as %23 and % as %25")
        port = url.port or (8883 if url.scheme == "mqtts" else 1883)
        self.name, self.input = f"{url.hostname}:{port}", bytearray()
        try:
            self.socket = socket.create_connection((url.hostname, port), TIMEOUT_SECONDS)
        except OSError as error:
            raise OSError(f"cannot connect to {self.name}: {error}") from error
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if url.scheme == "mqtts":
            self.socket = ssl.create_default_context().wrap_socket(self.socket, server_hostname=url.hostname)
        flags = 2 | (url.username is not None) << 7 | (url.password is not None) << 6
        parts = [part for part in (url.username, url.password) if part is not None]
        login = b"".join(string(urllib.parse.unquote(part)) for part in parts)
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

    def subscribe(self, topic_filter: str, qos: int) -> None:
        self.send(SUBSCRIBE << 4 | 2, b"\0\1\0" + string(topic_filter) + bytes([qos]))

    def read(self, seconds: float) -> None:
        self.socket.settimeout(seconds)
        data = self.socket.recv(1 << 20)
        if not data:
            raise ConnectionError(f"{self.name} has closed the connection")
        self.input += data

    def take(self) -> tuple[int, bytes] | None:
        """The first byte and the body of the next packet, if it has been read."""
        if (body := length_at(self.input, 1)) is None:
            return None
        packet = self.input[0], bytes(self.input[body[0]:body[1]])
        del self.input[:body[1]]
        return packet

    def receive(self) -> tuple[int, bytes]:
        while (packet := self.take()) is None:
            self.read(TIMEOUT_SECONDS)
        return packet


def is_retained(first: int) -> bool:
    return first >> 4 == PUBLISH and first & 1 != 0


def fetch(address: str, topic_filter: str, qos: int) -> list[Message]:
    """Returns the retained messages, and acknowledges none."""
    server, messages = Connection(address), []
    server.subscribe(topic_filter, qos)
    server.read(TIMEOUT_SECONDS)
    is_quiet = False
    while not is_quiet:
        end = time.monotonic() + QUIET_SECONDS
        with contextlib.suppress(TimeoutError):
            while (left := end - time.monotonic()) > 0:  # Mosquitto also drops what a slow reader leaves waiting
                server.read(left)
        is_quiet = True
        while (packet := server.take()) is not None:
            if packet[0] >> 4 == SUBACK and packet[1][-1] >= FAILURE:
                raise PermissionError(f"{server.name} refuses the filter {topic_filter}")
            if is_retained(packet[0]):
                messages.append(message_of(*packet))
                is_quiet = False
        if server.input and is_retained(server.input[0]):
            server.read(TIMEOUT_SECONDS)
            is_quiet = False
    server.socket.close()
    return messages


def count_retained(address: str, fetched: int) -> int | None:
    """By Mosquitto's next statistics, less its own topics. None: it has none, or this user may not read them.

    Those topics expire, but count until they are fetched. So a count that is missing or too high is taken again."""
    count = None
    with contextlib.suppress(TimeoutError, PermissionError):
        for _ in range(COUNT_TRIES):
            server = Connection(address)
            with server.socket:
                server.subscribe(UPTIME, 0)
                while server.receive()[0] != PUBLISH << 4:  # one without the retain flag is new
                    pass
            own = {message.topic: message.body for message in fetch(address, "$SYS/#", 0)}
            if COUNT in own and (count := int(own[COUNT]) - len(own)) <= fetched:
                break
    return count


def publish(relay: Connection, messages: list[Message]) -> None:
    """Waits for all answers. ConnectionError: the relay has closed the connection, as for an oversized message."""
    for number, message in enumerate(messages, 1):
        head = string(message.topic) + (number.to_bytes(2, "big") if message.qos else b"")
        relay.send(PUBLISH << 4 | message.qos << 1 | 1, head + message.properties + message.body)
    relay.send(PINGREQ << 4)
    unanswered = 1 + sum(message.qos > 0 for message in messages)
    while unanswered > 0:
        first, body = relay.receive()
        if first >> 4 == DISCONNECT:
            raise ConnectionError
        if first >> 4 == PUBREC and (len(body) == 2 or body[2] < FAILURE):
            relay.send(PUBREL << 4 | 2, body[:2])
        else:
            unanswered -= 1


def store(address: str, messages: list[Message]) -> None:
    """A window that ends the connection is sent again one by one."""
    relay = Connection(address)
    windows = [messages[at:at + WINDOW] for at in range(0, len(messages), WINDOW)]
    while windows:
        window = windows.pop()
        try:
            publish(relay, window)
        except ConnectionError:
            relay.socket.close()
            relay = Connection(address)
            if len(window) > 1:
                windows += [[message] for message in window]
    relay.send(DISCONNECT << 4)


def copy(mosquitto: str, relay: str, filters: list[str]) -> list[str]:
    """Returns the problems. Both servers can drop messages silently, so both are checked."""
    Connection(relay).socket.close()  # fails early
    messages = {message.topic: message for text in filters for message in fetch(mosquitto, text, 2)}
    count = count_retained(mosquitto, len(messages))
    store(relay, list(messages.values()))
    stored = {message.topic: message.body for text in filters for message in fetch(relay, text, 0)}
    problems = [f"the relay has not retained {topic!r}" for topic, message in messages.items()
                if stored.get(topic) != message.body]
    print(f"copied {len(messages) - len(problems)} retained messages")
    if count is None:
        problems.append("the copy may be incomplete, because Mosquitto's $SYS topics cannot be read")
    elif count > len(messages):
        problems.append(f"Mosquitto has {count} retained messages, but sent only {len(messages)}")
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
