"""A name server for tests in a network namespace. It gives every name one IPv4 or IPv6 address.

    name_server.py LISTEN_ADDRESS ANSWER [plain | silent | truncate | drop-aaaa | drop-edns | late | refuse]

drop-edns, late and refuse have no TCP. late answers a query only after two more of its type have arrived.
"""
import collections
import contextlib
import socket
import struct
import sys
import threading


def question_of(query):
    return query[12:query.index(b"\0", 12) + 5]


def asks_for_ipv4(query):
    return question_of(query)[-4:-2] == b"\0\1"


def reply(query, address, mode="plain"):
    family, kind = (socket.AF_INET6, 28) if ":" in address else (socket.AF_INET, 1)
    flags = {"truncate": 0x8380, "refuse": 0x8185}.get(mode, 0x8180)
    found = asks_for_ipv4(query) == (kind == 1) and flags == 0x8180
    header = query[:2] + struct.pack("!5H", flags, 1, found, 0, 0)
    data = socket.inet_pton(family, address)
    record = struct.pack("!3HIH", 0xc00c, kind, 1, 0, len(data)) + data
    return header + question_of(query) + (record if found else b"")


def is_dropped(query, mode):
    has_edns = query[10:12] != b"\0\0"
    return mode == "silent" or (mode == "drop-aaaa" and not asks_for_ipv4(query)) or (mode == "drop-edns" and has_edns)


def serve_client(client, address):
    with client, contextlib.suppress(ConnectionError):
        while length := client.recv(2, socket.MSG_WAITALL):
            answer = reply(client.recv(int.from_bytes(length, "big"), socket.MSG_WAITALL), address)
            client.sendall(struct.pack("!H", len(answer)) + answer)


def serve_tcp(listener, address):
    while True:
        threading.Thread(target=serve_client, args=(listener.accept()[0], address), daemon=True).start()


def main(listen, address, mode="plain"):
    family, *_, where = socket.getaddrinfo(listen, 53, flags=socket.AI_NUMERICHOST)[0]
    udp = socket.socket(family, socket.SOCK_DGRAM)
    udp.bind(where)
    if mode not in ("drop-edns", "late", "refuse"):
        tcp = socket.create_server(where, family=family)
        if mode != "silent":
            threading.Thread(target=serve_tcp, args=(tcp, address), daemon=True).start()
    print("ready", flush=True)
    queues = collections.defaultdict(list)
    while True:
        query, client = udp.recvfrom(2048)
        queue = queues[asks_for_ipv4(query)]
        if not is_dropped(query, mode):
            queue.append((reply(query, address, mode), client))
        if len(queue) > (2 if mode == "late" else 0):
            udp.sendto(*queue.pop(0))


main(*sys.argv[1:])
