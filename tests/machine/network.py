"""The guest's surroundings: a network namespace without a route out, with DHCP, DNS and NTP."""
import contextlib
import ctypes
import json
import os
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Iterator

from debian_root import start

import lib

TAPS = {"wifi": "10.1.0", "modem": "10.2.0", "cable": "10.3.0"}  # with their /24 networks
WIFI_PREFIX = "2001:db8:1::"
TIME_SERVER = "192.0.2.1"
DEPOT_ADDRESSES = ("192.0.2.2", "2001:db8::2")
CLONE_NEWNET = 0x40000000
NTP_EPOCH = -2208988800  # 1900
# Version 4, a server of stratum 1, without delay or dispersion.
NTP_HEADER = b"\x24\x01\x04\xec" + bytes(8) + b"TEST"


def ip(command: str) -> str:
    return subprocess.check_output(["ip", *command.split()], text=True)


def leave_the_hosts_network() -> None:
    """Applies to this thread, and to the threads and programs that it starts."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise lib.Skip(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")


class Network:
    def __init__(self, world: lib.World) -> None:
        leave_the_hosts_network()
        ip("link set lo up")
        for address in (TIME_SERVER, *DEPOT_ADDRESSES):
            ip(f"address add {address} dev lo")
        for tap, prefix in TAPS.items():
            ip(f"tuntap add {tap} mode tap")
            ip(f"address add {prefix}.1/24 brd + dev {tap}")
            ip(f"link set {tap} up")
        ip(f"address add {WIFI_PREFIX}1/64 dev wifi nodad")
        self.start_dnsmasq(world)
        self.answers_ntp = True
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.bind((TIME_SERVER, 123))
        threading.Thread(target=self.serve_time, args=(server,), daemon=True).start()

    def start_dnsmasq(self, world: lib.World) -> None:
        ranges = [f"{TAPS[tap]}.50,{TAPS[tap]}.99,12h" for tap in ("wifi", "modem")] + [f"{WIFI_PREFIX},ra-only"]
        server = start(world, "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts",
                       "--local=/#/", "--host-record=" + ",".join(["depot.example", *DEPOT_ADDRESSES]),
                       "--no-ping", "--dhcp-authoritative", "--dhcp-leasefile=" + world.path("leases"),
                       "--enable-ra", *(f"--dhcp-range={each}" for each in ranges))
        server.err.wait_for("started")

    def serve_time(self, server: socket.socket) -> None:
        while True:
            request, client = server.recvfrom(512)
            now = struct.pack(">Q", int((time.time() - NTP_EPOCH) * 2**32))
            sent_at = request[40:48]
            if self.answers_ntp:
                server.sendto(NTP_HEADER + now + sent_at + now + now, client)

    @contextlib.contextmanager
    def without_ntp(self) -> Iterator[None]:
        self.answers_ntp = False
        try:
            yield
        finally:
            self.answers_ntp = True

    @contextlib.contextmanager
    def without_depot(self) -> Iterator[None]:
        """The depot keeps running, and programs on the host still reach it."""
        for address in DEPOT_ADDRESSES:
            ip(f"address delete {address}/{128 if ':' in address else 32} dev lo")
        try:
            yield
        finally:
            for address in DEPOT_ADDRESSES:
                ip(f"address add {address} dev lo")

    def bytes_from(self, tap: str) -> int:
        return int(json.loads(ip(f"-json -statistics link show {tap}"))[0]["stats64"]["rx"]["bytes"])
