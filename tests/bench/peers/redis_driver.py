"""Answers some commands of tests/integration/programs/driver.py with redis-py and a Redis stream."""
import collections
import sys

import redis

BATCH = 1000  # messages that are read, and then acknowledged, together


class Commands:
    def __init__(self) -> None:
        self.unread: collections.deque[tuple[bytes, object]] = collections.deque()
        self.finished: list[bytes] = []
        self.taken = 0

    def connect(self, address: str) -> None:
        host, port = address.split(":")
        self.client = redis.Redis(host, int(port))

    def flood(self, stream: str, count: str, size: str, window: str) -> None:
        fields, left = {"b": bytes(int(size))}, int(count)
        while left > 0:
            batch = min(left, int(window))
            target = self.client.pipeline(transaction=False) if batch > 1 else self.client
            for _ in range(batch):
                target.xadd(stream, fields)
            if batch > 1:
                target.execute()
            left -= batch

    def subscribe(self, stream: str, *options: str) -> None:
        self.stream, self.is_durable, self.last_id = stream, "durable=bench" in options, b"0"
        self.client.xgroup_create(stream, "bench", id="0")

    def next(self) -> tuple[str, int]:
        if not self.unread and self.is_durable:
            self.flush()
            self.unread += self.client.xreadgroup("bench", "reader", {self.stream: ">"}, BATCH)[0][1]
        elif not self.unread:
            self.unread += self.client.xread({self.stream: self.last_id}, BATCH)[0][1]
        self.last_id = self.unread.popleft()[0]
        if self.is_durable:
            self.finished.append(self.last_id)
        self.taken += 1
        return self.stream, self.taken

    def drain(self, count: str) -> None:
        for _ in range(int(count)):
            self.next()

    def confirm_each(self, count: str) -> None:
        for _ in range(int(count)):
            self.next()
            self.flush()

    def flush(self) -> None:
        if self.finished:
            self.client.xack(self.stream, "bench", *self.finished)
        self.finished.clear()


commands = Commands()
for tag, verb, *words in map(str.split, sys.stdin):
    print(tag, *getattr(commands, verb)(*words) or (), flush=True)
