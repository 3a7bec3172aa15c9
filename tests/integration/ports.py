"""Ports for configuration files, which must name them before their program starts."""
import contextlib
import os
import socket

# The system assigns ports from 32768, so a client could take one of those before the program does.
FIRST, END = 10000, 25000
# Scripts that share a network begin at different places.
CANDIDATES = (FIRST + (os.getpid() * 997 + step) % (END - FIRST) for step in range(END - FIRST))


def free_port():
    """Returns another one at each call. It is free for TCP and UDP."""
    for port in CANDIDATES:
        with contextlib.suppress(OSError), socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            tcp.bind(("127.0.0.1", port))
            udp.bind(("127.0.0.1", port))
            return port
    raise AssertionError("no port is free")
