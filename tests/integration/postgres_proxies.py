"""Poolers and proxies between a relay and a PostgreSQL server. They listen on loopback and end with the test."""
import contextlib
import os
import select
import shutil
import socket
import ssl
import subprocess
import threading

import lib
import postgres
from machine import until


class Pooler:
    """PgBouncer, on a unix socket in the server's folder."""

    def __init__(self, server, settings):
        program = shutil.which("pgbouncer", path=os.environ["PATH"] + ":/usr/sbin")
        if program is None:
            raise lib.Skip("pgbouncer is not installed")
        with open(server.folder + "/pooler.ini", "w", encoding="ascii") as file:
            file.write(f"[databases]\npostgres = host={server.folder} user=postgres\n[pgbouncer]\nauth_type = any\n"
                       "admin_users = postgres\n"
                       f"unix_socket_dir = {server.folder}\nlisten_port = 6432\nserver_login_retry = 0\n{settings}\n")
        self.url = f"postgresql:///postgres?user=postgres&host={server.folder}&port=6432"
        self.process = subprocess.Popen([program, "-q", file.name], cwd="/", **postgres.ACCOUNT)
        until(lambda: os.path.exists(server.folder + "/.s.PGSQL.6432"))

    def command(self, text):
        subprocess.run([postgres.program("psql"), "-Xqc", text, self.url.replace("///postgres", "///pgbouncer")],
                       check=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()


class TlsProxy:
    """Terminates TLS, and sends each complete reply of the server in records of the largest size."""

    def __init__(self, world, server):
        key, certificate = world.path("proxy.key"), world.path("proxy.crt")
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=proxy", "-keyout", key,
                        "-out", certificate], check=True, capture_output=True)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(certificate, key)
        self.target = f"{server.folder}/.s.PGSQL.{server.port}"
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"postgresql://postgres@127.0.0.1:{self.listener.getsockname()[1]}/postgres?sslmode=require"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, plain):
        with contextlib.suppress(OSError), plain, socket.socket(socket.AF_UNIX) as server:
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            plain.recv(8, socket.MSG_WAITALL)  # the request for TLS
            plain.sendall(b"S")
            server.connect(self.target)
            with self.context.wrap_socket(plain, server_side=True) as client:
                self.forward(client, server)

    @staticmethod
    def forward(client, server):
        reply = b""
        while True:
            source = select.select([client, server], [], [])[0][0]
            data = source.recv(1 << 20)
            if not data:
                return
            if source is client:
                server.sendall(data)
                continue
            reply += data
            if reply[-6:-1] == b"Z\0\0\0\5":  # ReadyForQuery
                client.sendall(reply)
                reply = b""
