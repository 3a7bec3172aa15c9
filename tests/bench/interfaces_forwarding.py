"""Runners of tests/bench/interfaces for `twofold forward`, beside `ssh -L` and socat.

The service and its client are this process, so the figures are those of the tunnel's two ends."""
import contextlib
import getpass
import os
import socket
import socketserver
import subprocess
import threading
import zlib
from pathlib import Path

import bench
from interfaces_site import Figures, Site, expect, installed

LOOPBACK = "127.0.0.1"
LENGTH_BYTES = 4


def checksum(data: bytes) -> bytes:
    return zlib.crc32(data).to_bytes(4, "big")


class Checksums(socketserver.StreamRequestHandler):
    """Answers each block, which follows its length, with its checksum."""
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):
            while length := self.rfile.read(LENGTH_BYTES):
                self.wfile.write(checksum(self.rfile.read(int.from_bytes(length, "big"))))


class Echo(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        data, server = self.request
        server.sendto(data, self.client_address)


class TcpService(socketserver.ThreadingTCPServer):
    daemon_threads = True


class Sshd(bench.Listening):
    def __init__(self, key: Path) -> None:
        super().__init__()
        self.key = key

    def command(self) -> list[str]:
        if os.geteuid() == 0:
            os.makedirs("/run/sshd", 0o755, exist_ok=True)  # its empty chroot
        settings = (f"ListenAddress={LOOPBACK}:{self.port}", f"AuthorizedKeysFile={self.key}.pub", "StrictModes=no",
                    "PidFile=none", "UsePAM=yes")
        return [installed("sshd"), "-De", "-f", "none", "-h", str(self.key), *("-o" + each for each in settings)]


class Socat(bench.Server):
    """Forwards the datagrams of its first client."""

    def __init__(self, port: int, target: int) -> None:
        super().__init__()
        self.addresses = f"UDP4-LISTEN:{port},bind={LOOPBACK}", f"UDP4:{LOOPBACK}:{target}"

    def start(self) -> None:
        self.spawn([installed("socat"), "-d", "-d", *self.addresses])
        bench.wait_until(lambda: "listening on" in self.log(), self.process, "socat")


def serve(site: Site, server: socketserver.BaseServer) -> int:
    site.enter_context(server)
    threading.Thread(target=server.serve_forever, args=(0.05,)).start()
    site.callback(server.shutdown)
    return int(server.server_address[1])


def forward(site: Site, service: str, port: int, is_far: bool) -> tuple[bench.Server, subprocess.Popen[bytes]]:
    relay = site.relay("--service", f"s={service}", "--allow", site.twofold("pubkey", site.key).decode().strip())
    uri = site.far(relay)[0] if is_far else relay.uri
    return relay, site.spawn(site.program, "forward", uri, "s", "--listen", f"{LOOPBACK}:{port}")


def ssh(site: Site, service: str, port: int, is_far: bool) -> tuple[bench.Server, subprocess.Popen[bytes]]:
    key = site.folder / "ssh"
    site.run(installed("ssh-keygen"), "-q", "-t", "ed25519", "-N", "", "-f", key)
    server = site.start(Sshd(key))
    hosts = site.write("known_hosts", b"* " + key.with_suffix(".pub").read_bytes())
    settings = (f"UserKnownHostsFile={hosts}", "BatchMode=yes", "IdentityAgent=none", "ExitOnForwardFailure=yes")
    return server, site.spawn(installed("ssh"), "-N", "-F", "none", "-i", key, *("-o" + each for each in settings),
                              "-p", site.far_link(server.port).port if is_far else server.port,
                              "-L", f"{LOOPBACK}:{port}:{service.removeprefix('tcp:')}", "-l", getpass.getuser(),
                              LOOPBACK)


def send_blocks(port: int, count: int, block: bytes) -> None:
    request, answer = len(block).to_bytes(LENGTH_BYTES, "big") + block, checksum(block)
    with socket.create_connection((LOOPBACK, port), bench.HANG) as client, client.makefile("rb") as answers:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for _ in range(count):
            client.sendall(request)
            expect("the checksum", answers.read(len(answer)), answer)


def is_open(port: int) -> bool:
    with contextlib.suppress(ConnectionRefusedError):
        send_blocks(port, 1, b"probe")
        return True
    return False


def tcp(site: Site, system: str, count: int, size: int, reconnects: bool = False, is_far: bool = False) -> Figures:
    """Each block is answered before the next is sent. A single block is scaled in size."""
    block, count = os.urandom(site.scaled(size) if count == 1 else size), site.scaled(count)
    service, port = serve(site, TcpService((LOOPBACK, 0), Checksums)), bench.free_port()
    server, client = {"twofold": forward, "ssh -L": ssh}[system](site, f"tcp:{LOOPBACK}:{service}", port, is_far)
    bench.wait_until(lambda: is_open(port), client, system)
    with site.measure(count, [server], [client.pid], clock=bench.tree_seconds) as figures:
        for _ in range(count if reconnects else 1):
            send_blocks(port, 1 if reconnects else count, block)
    return figures


def echoes(client: socket.socket, data: bytes) -> bool:
    with contextlib.suppress(ConnectionRefusedError, TimeoutError):
        client.send(data)
        while client.recv(2048) != data:  # the late echo of a probe
            pass
        return True
    return False


def udp(site: Site, system: str, count: int) -> Figures:
    count, port = site.scaled(count), bench.free_port()
    service = serve(site, socketserver.UDPServer((LOOPBACK, 0), Echo))
    if system == "socat":
        server = site.start(Socat(port, service))
        port, target = bench.free_port(), port
        end = site.start(Socat(port, target)).process
    else:
        server, end = forward(site, f"udp:{LOOPBACK}:{service}", port, is_far=False)
    client = site.enter_context(socket.socket(type=socket.SOCK_DGRAM))
    client.connect((LOOPBACK, port))
    client.settimeout(1)
    bench.wait_until(lambda: echoes(client, b"probe"), end, system)
    with site.measure(count, [server], [end.pid]) as figures:
        expect("echoes", sum(echoes(client, b"%0100d" % number) for number in range(count)), count)
    return figures
