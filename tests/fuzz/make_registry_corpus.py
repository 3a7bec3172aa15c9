#!/usr/bin/env python3
"""Writes corpus/registry in the format of node/fleet/README.md."""
import os
import struct


def text(value):
    return bytes([len(value)]) + value


def block(number):
    return bytes([number]) * 32


def invite(ticket, name=b"", uses=1, flags=0, lifetime=86400000):
    return bytes([1, 1, flags]) + text(name) + block(ticket) + struct.pack(">IQB", uses, lifetime, 1) + text(b"cars")


def enroll(ticket, key, name=b""):
    return b"\1\3\0" + text(name) + block(ticket) + block(key) + text(b"twofold")


def snapshot(kind, index, *rows):
    body = b"".join(text(key) + struct.pack(">H", len(value)) + value for key, value in rows)
    return struct.pack(">BQQQI", kind, 7, 1, 9, index) + body


PEER = b"\0" + struct.pack(">QQQ", 0, 1, 2) + text(b"car") + text(b"twofold") + b"\1" + text(b"cars")
INVITATION = b"\0" + block(1) + struct.pack(">IIQQ", 5, 1, 1, 1 << 40) + text(b"") + b"\0"
PARTS = [snapshot(2, 0, (b"\0" + block(1), PEER), (b"\2car", b"\1" + block(1) + bytes(12))),
         snapshot(2, 1, (b"\3" + block(1)[:8], INVITATION), (b"\5" + block(9), bytes(8) + text(b"a:1")),
                  (b"\6" + block(8) + block(1), b""))]
REPLACE = [invite(2, b"car", flags=1), enroll(2, 2), b"\1\7" + block(1) + block(2)]
OTHERS = [b"\1\5" + block(2) + struct.pack(">Q", 1 << 20) + text(b"newer"), b"\1\6" + block(9) + text(b"b:7420"),
          b"\1\4\0" + text(b"car"), b"\1\2\0\0" + block(1)[:8]]
INPUTS = {
    "requests": (0, [invite(1, uses=3), enroll(1, 1, b"car"), enroll(1, 3, b"CAR"), *REPLACE, *OTHERS]),
    "management": (0, [invite(1), enroll(1, 1, b"car"), b"\1\x09\0" + text(b"car") + b"\1" + text(b"ops"),
                       b"\1\x0a" + block(1) + bytes(8) + text(b"") + text(b"ab"), b"\1\x0b" + block(9) + block(8),
                       b"\1\x0c\3" + block(1) + block(9) + bytes(24), *OTHERS]),
    "expiry": (0, [invite(1, b"car", lifetime=500), enroll(1, 1), invite(2), enroll(2, 1, b"car")]),
    "snapshot": (9, [PARTS[0], enroll(1, 4, b"van"), PARTS[1], snapshot(3, 2), *REPLACE, *OTHERS]),
    "lost_part": (9, [b"", PARTS[1], snapshot(3, 2), *REPLACE]),
    "lost_end": (9, [*PARTS, b"", *OTHERS]),
}

if __name__ == "__main__":
    folder = os.path.join(os.path.dirname(os.path.abspath(__file__)), "corpus", "registry")
    os.makedirs(folder, exist_ok=True)
    for name, (trimmed, messages) in INPUTS.items():
        with open(os.path.join(folder, name), "wb") as file:
            file.write(bytes([trimmed]) + b"".join(struct.pack(">H", len(body)) + body for body in messages))
