"""The guest's data disk: a network block device with a write cache, which only a flush makes durable."""
import contextlib
import dataclasses
import os
import random
import socket
import struct
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

SECTOR = 512  # the unit that a power cut writes whole or not at all
# The NBD protocol, with its old greeting, which needs no negotiation.
GREETING = struct.Struct(">8sQQI124x")
REQUEST = struct.Struct(">IHHQQI")
REPLY = struct.Struct(">IIQ")
GREETING_MAGIC, REPLY_MAGIC = 0x420281861253, 0x67446698
HAS_FLAGS, HAS_FLUSH = 1, 4
READ, WRITE, FLUSH = 0, 1, 3

Sectors = dict[int, bytes]  # by their offsets


def write(image: Path, sectors: Sectors) -> None:
    with open(image, "r+b", buffering=0) as file:
        for offset, data in sectors.items():
            os.pwrite(file.fileno(), data, offset)


def torn(sectors: Sectors, seed: int) -> Sectors:
    """The half that reaches the card before the power is gone."""
    return dict(random.Random(seed).sample(list(sectors.items()), len(sectors) // 2))


def copy(source: Path, target: Path) -> None:
    subprocess.run(["cp", "--sparse=always", source, target], check=True)


@dataclasses.dataclass
class Flush:
    sectors: Sectors
    progress: int  # of the test, before the flush began


@dataclasses.dataclass
class Recording:
    """Turns one run of the guest into many power cuts."""
    start: Path
    measure_progress: Callable[[], int]
    flushes: list[Flush] = dataclasses.field(default_factory=list)

    def cuts(self, count: int, image: Path) -> Iterator[int]:
        """For `count` of the flushes, makes `image` what a cut during that flush leaves, and yields its progress."""
        durable = image.with_suffix(".durable")
        copy(self.start, durable)
        step = max(1, len(self.flushes) // count)
        for number, flush in enumerate(self.flushes, 1):
            if number % step == 0:
                copy(durable, image)
                write(image, torn(flush.sectors, number))
                yield flush.progress
            write(durable, flush.sectors)


class Card:
    """It has power from its creation until the other end of `link` closes."""

    def __init__(self, image: Path, link: socket.socket) -> None:
        self.image = image
        self.unflushed: Sectors = {}
        self.recording: Recording | None = None
        self.flushing = threading.Lock()
        self.thread = threading.Thread(target=self.run, args=(link,), daemon=True)
        self.thread.start()

    def record(self, measure_progress: Callable[[], int]) -> Recording:
        with self.flushing:
            self.recording = Recording(self.image.with_suffix(".start"), measure_progress)
            copy(self.image, self.recording.start)
            return self.recording

    def wait_until_off(self) -> None:
        self.thread.join()

    def run(self, link: socket.socket) -> None:
        with link, contextlib.suppress(ConnectionError):
            self.serve(link)
        write(self.image, torn(self.unflushed, 0))

    def serve(self, link: socket.socket) -> None:
        link.sendall(GREETING.pack(b"NBDMAGIC", GREETING_MAGIC, self.image.stat().st_size, HAS_FLAGS | HAS_FLUSH))
        with link.makefile("rb") as requests:
            while len(header := requests.read(REQUEST.size)) == REQUEST.size:
                _, _, kind, handle, offset, size = REQUEST.unpack(header)
                if kind == WRITE:
                    self.cache(offset, requests.read(size))
                elif kind == FLUSH:
                    self.flush()
                answer = self.read(offset, size) if kind == READ else b""
                link.sendall(REPLY.pack(REPLY_MAGIC, 0, handle) + answer)

    def read(self, offset: int, size: int) -> bytes:
        with open(self.image, "rb") as file:
            durable = os.pread(file.fileno(), size, offset)
        return b"".join(self.unflushed.get(offset + at, durable[at:at + SECTOR]) for at in range(0, size, SECTOR))

    def cache(self, offset: int, data: bytes) -> None:
        whole = len(data) - len(data) % SECTOR  # a cut can end a request early
        self.unflushed.update((offset + at, data[at:at + SECTOR]) for at in range(0, whole, SECTOR))

    def flush(self) -> None:
        with self.flushing:
            if self.recording and self.unflushed:
                self.recording.flushes.append(Flush(self.unflushed, self.recording.measure_progress()))
            write(self.image, self.unflushed)
            self.unflushed = {}
