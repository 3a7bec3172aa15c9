"""Servers and clients of one benchmark case, in the network namespaces of tests/integration/field.py."""
import contextlib
import ctypes
import os
import subprocess
import sys
import tempfile

import bench

sys.path.insert(0, os.path.join(bench.ROOT, "tests", "integration"))
import field  # noqa: E402

SERVER = "10.99.0.1"
TCP_RECEIVER = """import socket, sys
listener = socket.create_server((sys.argv[1], int(sys.argv[2])))
print("listening", flush=True)
connection = listener.accept()[0]
connection.sendall(b"%d" % len(connection.makefile("rb").read()))"""
TCP_SENDER = """import socket, sys
payload = sys.stdin.buffer.read()
connection = socket.create_connection((sys.argv[1], int(sys.argv[2])))
connection.sendall(payload)
connection.shutdown(socket.SHUT_WR)
sys.exit(int(connection.recv(20)) != len(payload))"""


def enter(namespace):
    if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0) != 0:
        raise OSError(ctypes.get_errno(), "setns failed")


class Hosts:
    """The server runs in namespace b. Closing `stack` kills the processes and removes their folder."""

    def __init__(self, stack, lab, port, parent=None):
        self.stack, self.lab, self.port = stack, lab, port
        self.folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="tf-bench-", dir=parent))
        self.processes = []

    def launch(self, end, command, **options):
        process = self.stack.enter_context(subprocess.Popen(self.lab.command(end, command), cwd=self.folder, **options))
        self.stack.callback(process.kill)
        self.processes.append(process)
        return process

    def spawn(self, end, command, output):
        with open(os.path.join(self.folder, output), "wb") as file:
            return self.launch(end, command, stdin=subprocess.PIPE, bufsize=0, stdout=file, stderr=subprocess.DEVNULL)

    @contextlib.contextmanager
    def inside(self, end):
        """Sockets that this thread creates in the block belong to that namespace."""
        with open("/proc/thread-self/ns/net", "rb") as home, open("/run/netns/" + self.lab.names[end], "rb") as there:
            enter(there)
            try:
                yield
            finally:
                enter(home)

    def read(self, output):
        with open(os.path.join(self.folder, output), encoding="utf-8") as file:
            return file.read()

    def start_tcp(self):
        """Returns a command that sends its input by plain TCP, and exits when the receiver has confirmed the length."""
        server = self.spawn("b", [sys.executable, "-c", TCP_RECEIVER, SERVER, str(self.port)], "server")
        bench.wait_until(lambda: "\n" in self.read("server"), server, "the TCP receiver")
        return [sys.executable, "-c", TCP_SENDER, SERVER, str(self.port)]

    def start_mosquitto(self):
        """Returns the commands of a publisher and a subscriber, at QoS 1 over TLS."""
        field.run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=bench", "-addext",
                  f"subjectAltName=IP:{SERVER}", "-keyout", f"{self.folder}/key", "-out", f"{self.folder}/cert")
        with open(os.path.join(self.folder, "conf"), "w", encoding="ascii") as file:
            file.write(f"listener {self.port} {SERVER}\ncertfile cert\nkeyfile key\ntls_version tlsv1.3\n"
                       "allow_anonymous true\nuser root\nlog_dest file server\n")
        server = self.spawn("b", [field.tool("mosquitto"), "-c", "conf"], "server")
        bench.wait_until(lambda: "running" in self.read("server"), server, "mosquitto")
        common = ["-h", SERVER, "-p", str(self.port), "--cafile", "cert", "-q", "1", "-t", "c"]
        return [field.tool("mosquitto_pub"), *common, "-l"], [field.tool("mosquitto_sub"), *common]

    def start_relay(self, twofold):
        """Returns its URI."""
        server = self.spawn("b", [twofold, "relay", "--listen", f"{SERVER}:{self.port}", "--data", "data", "--accept",
                                  "any", "--print-uri"], "server")
        bench.wait_until(lambda: "\n" in self.read("server"), server, "the relay")
        return self.read("server").strip()
