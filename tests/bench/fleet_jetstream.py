"""NATS JetStream with the messages of tf-history: one stream on disk, and a subject for each channel. The client speaks
the text protocol in large reads and writes, so that the server is the bottleneck."""
import json
import re
import socket

import bench

TOPICS = [b"log", b"sensor1", b"sensor2", b"sensor3"]
BODY = 128
DELIVERY = b"MSG cars."
FLOW_CONTROL = re.compile(rb" (\$JS\.FC\.\S+) ")


def publication(subject: bytes, body: bytes, reply: bytes = b"") -> bytes:
    return b"PUB %s %s %d\r\n%s\r\n" % (subject, reply, len(body), body)


def receive_lines(client: socket.socket) -> bytes:
    data = b""
    while not data.endswith(b"\r\n"):
        more = client.recv(1 << 20)
        if not more:
            raise bench.Failed("NATS closed the connection")
        data += more
    if b"PING\r\n" in data:
        client.sendall(b"PONG\r\n")
    return data


def request(client: socket.socket, subject: bytes, body: bytes) -> None:
    client.sendall(publication(subject, body, b"answer"))
    data = b""
    while b"}\r\n" not in data.partition(b"MSG answer")[2]:
        data += receive_lines(client)
    if b'"error"' in data:
        raise bench.Failed(f"NATS refused a request: {data.decode()}")


class JetStream(bench.Listening):
    """It opens its port after it has loaded its streams."""

    def command(self) -> list[str]:
        if not bench.program("nats-server"):
            raise bench.Failed("nats-server is not installed")
        return [bench.program("nats-server"), "-a", "127.0.0.1", "-p", str(self.port), "-js", "-sd", self.path("data")]

    def connect(self) -> socket.socket:
        client = socket.create_connection(("127.0.0.1", self.port), bench.HANG)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.sendall(b'CONNECT {"verbose":false,"headers":true}\r\nSUB answer 1\r\nSUB replay 2\r\n')
        return client

    def publish(self, vehicles: int, rounds: int) -> None:
        """Each round has a message for every subject, and waits for the ack of its last."""
        subjects = [b"cars.car%d.%s" % (number, topic) for number in range(vehicles) for topic in TOPICS]
        stream = {"name": "cars", "subjects": ["cars.>"], "storage": "file", "max_age": 30 * 86400 * 10**9}
        blank = bytes(BODY)
        batch = b"".join(publication(subject, blank) for subject in subjects[:-1])
        with self.connect() as client:
            request(client, b"$JS.API.STREAM.CREATE.cars", json.dumps(stream).encode())
            for number in range(rounds):
                body = str(number + 1).encode().ljust(BODY)
                client.sendall(batch.replace(blank, body))
                request(client, subjects[-1], body)

    def replay(self, count: int) -> None:
        """A push consumer without acks, with flow control."""
        config = {"deliver_subject": "replay", "deliver_policy": "all", "ack_policy": "none", "flow_control": True,
                  "idle_heartbeat": 5 * 10**9}
        consumer = json.dumps({"stream_name": "cars", "config": config}).encode()
        with self.connect() as client:
            client.sendall(publication(b"$JS.API.CONSUMER.CREATE.cars", consumer, b"answer"))
            while count > 0:
                data = receive_lines(client)
                count -= data.count(DELIVERY)
                for subject in FLOW_CONTROL.findall(data):
                    client.sendall(publication(subject, b""))
