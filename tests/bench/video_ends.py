"""The small programs that tests/bench/video runs inside its namespaces.

send HOST SECONDS N   sends N timed datagrams a second
receive HOST          prints the number and the delay in ms of each
copy HOST DEVICE...   the near end of an ideal duplicator, which sends a raw copy by each device
merge HOST            its far end"""
import itertools
import select
import socket
import struct
import sys
import time

PORT = 5004
COPIES_PORT = 5010
LOOPBACK = "127.0.0.1"
SIZE = 1316  # seven packets of MPEG-TS
STAMP = struct.Struct("!Id")
NUMBER = struct.Struct("!I")

Address = tuple[str, int]


def bound(host: str, port: int = 0, device: str = "") -> socket.socket:
    sock = socket.socket(type=socket.SOCK_DGRAM)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, device.encode())
    sock.bind((host, port))
    return sock


def send(host: str, seconds: int, each_second: int) -> None:
    sock, start = bound(""), time.monotonic()
    for number in range(seconds * each_second):
        time.sleep(max(0, start + number / each_second - time.monotonic()))
        sock.sendto(STAMP.pack(number, time.monotonic()).ljust(SIZE), (host, PORT))


def receive(host: str) -> None:
    sock = bound(host, PORT)
    while True:
        number, sent = STAMP.unpack_from(sock.recv(SIZE))
        print(number, 1000 * (time.monotonic() - sent), flush=True)


def duplicate(inner: socket.socket, outer: list[socket.socket], paths: set[tuple[socket.socket, Address]]) -> None:
    """Copies the application's datagrams to all paths, and hands it the first copy of each that comes back."""
    application, numbers, seen = (LOOPBACK, PORT), itertools.count(), set()
    print("ready", flush=True)
    while True:
        for sock in select.select([inner, *outer], [], [])[0]:
            data, source = sock.recvfrom(65536)
            if sock is inner:
                application = source
                data = NUMBER.pack(next(numbers)) + data
                for path, address in paths:
                    path.sendto(data, address)
                continue
            paths.add((sock, source))
            if data[:NUMBER.size] not in seen:
                seen.add(data[:NUMBER.size])
                inner.sendto(data[NUMBER.size:], application)


def main() -> None:
    match sys.argv[1:]:
        case ["send", host, seconds, each_second]:
            send(host, int(seconds), int(each_second))
        case ["receive", host]:
            receive(host)
        case ["copy", host, *devices]:
            outer = [bound("", device=device) for device in devices]
            duplicate(bound(LOOPBACK, PORT), outer, {(sock, (host, COPIES_PORT)) for sock in outer})
        case ["merge", host]:
            duplicate(bound(LOOPBACK), [bound(host, COPIES_PORT)], set())
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
