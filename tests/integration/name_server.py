"""A name server for tests in a network namespace. It gives every name one IPv4 address.

    name_server.py LISTEN_ADDRESS ANSWER [plain | silent | truncate | drop-aaaa]
"""
import contextlib
import socket
import struct
import sys
import threading


def question_of(query):
    return query[12:query.index(b"\0", 12) + 5]


def asks_for_ipv4(query):
    return question_of(query)[-4:-2] == b"\0\1"


def reply(query, address, truncated=False):
    found = asks_for_ipv4(query) and not truncated
    header = query[:2] + struct.pack("!5H", 0x8380 if truncated else 0x8180, 1, found, 0, 0)
    record = struct.pack("!3HIH", 0xc00c, 1, 1, 0, 4) + socket.inet_aton(address)
    return header + question_of(query) + (record if found else b"")


def serve_client(client, address):
    with client, contextlib.suppress(ConnectionError):
        while length := client.recv(2, socket.MSG_WAITALL):
            answer = reply(client.recv(int.from_bytes(length, "big"), socket.MSG_WAITALL), address)
            client.sendall(struct.pack("!H", len(answer)) + answer)


def serve_tcp(listener, address):
    while True:
        threading.Thread(target=serve_client, args=(listener.accept()[0], address), daemon=True).start()


def main(listen, address, mode="plain"):
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.bind((listen, 53))
    tcp = socket.create_server((listen, 53))
    if mode != "silent":
        threading.Thread(target=serve_tcp, args=(tcp, address), daemon=True).start()
    print("ready", flush=True)
    while True:
        query, client = udp.recvfrom(2048)
        if mode != "silent" and (mode != "drop-aaaa" or asks_for_ipv4(query)):
            udp.sendto(reply(query, address, mode == "truncate"), client)


main(*sys.argv[1:])
