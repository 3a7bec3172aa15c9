"""Connections that have nothing to say cost nothing but memory, and little of that (P9): many of them to a real relay."""
import base64
import contextlib
import os
import re
import shutil
import socket
import ssl
import subprocess
import time

import lib
import python_package
import reloading

twofold = python_package.load()

CONNECTIONS = 50
WARM = 16  # connections before those that are measured: what is made once for all is there then
KEEPALIVE = 900  # seconds; none falls into the time that is watched
WATCHED = 3  # seconds
KIB_PER_CONNECTION = 64
METERED = "uplinks=lo&metered=lo"
# The URI's options, the node's own keepalive, and the milliseconds that it asks for.
KEEPALIVES = [("uplinks=lo", None, 10000),
              (METERED, None, 60000),
              (METERED + "&keepalive=10s", None, 10000),
              (METERED, "10s", 10000),
              (METERED, "1500ms", 1500),
              (METERED + "&keepalive=20s", "5m", 20000)]


def switches(pid):
    """How often any thread of a process was put on a CPU: no change, and it has done nothing at all."""
    total = 0
    for task in os.listdir(f"/proc/{pid}/task"):
        with open(f"/proc/{pid}/task/{task}/status", encoding="ascii") as file:
            total += sum(int(number) for number in re.findall(r"ctxt_switches:\s+(\d+)", file.read()))
    return total


def memory(pid):
    """RSS in KiB."""
    with open(f"/proc/{pid}/status", encoding="ascii") as file:
        return int(re.search(r"^VmRSS:\s+(\d+)", file.read(), re.M).group(1))


def wait_silent(pids, seconds):
    """Until none of the processes has run for so long. Whoever never falls silent ends by the limit of the test."""
    before, since = None, time.monotonic()
    while time.monotonic() - since < seconds:
        now = [switches(pid) for pid in pids]
        if now != before:
            before, since = now, time.monotonic()
        time.sleep(0.1)  # this only looks; what is watched does not wait for it


def relay_of(world, build):
    """A relay with long keepalives, of a build."""
    config = world.write("relay.conf", f"[limits]\nkeepalive = {KEEPALIVE}s\n")
    relay = lib.Relay([os.path.join(build, "node", "twofold"), "relay", "-c", config, "--listen", "127.0.0.1:0",
                       "--print-uri", "--data", world.path("relay"), "--accept", "any"], world.env)
    world.programs.append(relay)
    return relay


def idle(world, build, relay, count, routes):
    """So many idle subscribers, when all of them stand."""
    ready = world.path(f"ready-{count}")
    command = [os.path.join(build, "tests", "bench", "tf-load"), "idle", relay.uri, "c", "-c", str(count), "-f", ready,
               "--routes", routes, "--keepalive", str(KEEPALIVE), "-t", str(lib.HANG), "--settle", str(lib.HANG)]
    read, write = os.pipe()
    program = lib.Program(command, stdin=read, env=world.env)
    os.close(read)
    world.programs.append(program)
    while not os.path.exists(ready):
        assert program.is_running(), f"{program.shown()} ended: {program.err.tail()}"
        time.sleep(0.05)  # a file tells that they stand
    return program, write


def test_idle_connections_are_silent_between_keepalives(world):
    build = os.environ["TF_BUILD"]
    relay = relay_of(world, build)
    subscribers, end = idle(world, build, relay, CONNECTIONS, "both")
    both = [relay.process.pid, subscribers.process.pid]
    wait_silent(both, WATCHED)
    world.pub(relay.uri, "c", "once").succeeds()  # and again after something was said to all of them
    wait_silent(both, WATCHED)
    assert relay.is_running() and subscribers.is_running()
    os.close(end)
    subscribers.ends(lib.OK)


def test_idle_connections_take_little_memory(world):
    build = os.environ.get("TF_RELEASE_BUILD", "")
    if not os.path.exists(os.path.join(build, "tests", "bench", "tf-load")):
        raise lib.Skip("needs a release build; tests/run all runs it")
    relay = relay_of(world, build)
    warm = idle(world, build, relay, WARM, "both")
    before = memory(relay.process.pid)
    measured = idle(world, build, relay, CONNECTIONS, "both")
    wait_silent([relay.process.pid], 1)
    each = (memory(relay.process.pid) - before) / CONNECTIONS
    print(f"        {each:.1f} KiB a connection")
    assert each <= KIB_PER_CONNECTION, f"{each:.1f} KiB a connection; {KIB_PER_CONNECTION} are the most"
    for program, write in (warm, measured):
        os.close(write)
        program.ends(lib.OK)


class MockRelay:
    """Reads the HELLO of one dial. Each has its own port, so that it never sees the redial of an earlier node."""

    def __init__(self, world):
        if not shutil.which("openssl"):
            raise lib.Skip("openssl is not installed")
        key, certificate = world.path("mock.pem"), world.path("mock.crt")
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=mock", "-keyout", key,
                        "-out", certificate], check=True, capture_output=True)
        public = subprocess.check_output(["openssl", "pkey", "-in", key, "-pubout", "-outform", "DER"])[-32:]
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(certificate, key)
        self.context.set_alpn_protocols(["twofold/1"])
        self.server = socket.create_server(("127.0.0.1", 0))
        self.id = base64.b32encode(public).decode().lower().rstrip("=")
        self.uri = f"twofold://{self.id}@127.0.0.1:{self.server.getsockname()[1]}"

    def section(self, options):
        return f'[peer "depot"]\nkey = {self.id}\nuri = {self.uri}?{options}\njoin = yes\n'

    def read_keepalive(self):
        with self.server:
            while True:
                with contextlib.suppress(OSError), self.context.wrap_socket(self.server.accept()[0], True) as stream:
                    if found := re.search(rb"(?s)keepalive_ms\xcd(..)", stream.recv(65536)):  # a uint16 of msgpack
                        return int.from_bytes(found[1], "big")


def limits(keepalive):
    return f"[limits]\nkeepalive = {keepalive}\n" if keepalive else ""


def test_metered_uplink_lengthens_the_keepalive_unless_one_is_set(world):
    for number, (options, own, expected) in enumerate(KEEPALIVES):
        mock = MockRelay(world)
        car = reloading.Relay(world, f"car{number}", limits(own) + mock.section(options))
        assert mock.read_keepalive() == expected, (options, own)
        car.program.kill()

        mock = MockRelay(world)
        with twofold.connect(f"{mock.uri}?{options}", identity=world.key("pub"), wait=False,
                             **({"keepalive": own} if own else {})):
            assert mock.read_keepalive() == expected, (options, own)
    mock = MockRelay(world)
    world.sub(f"{mock.uri}?{METERED}", "c", *reloading.PATIENT)
    assert mock.read_keepalive() == 60000


def test_keepalive_follows_a_reload_and_is_kept_by_the_lifeline(world):
    world.env["TWOFOLD_FALLBACK"] = "yes"
    for own, expected in (None, 60000), ("10s", 10000):
        before, after = MockRelay(world), MockRelay(world)
        car = reloading.Relay(world, f"car{expected}", limits(own) + before.section("uplinks=lo"))
        assert before.read_keepalive() == 10000
        car.reload(limits(own) + after.section(METERED))
        assert after.read_keepalive() == expected
        car.program.kill()
        with open(world.path(f"{car.name}.data/lifeline.conf"), encoding="utf-8") as file:
            assert re.findall(r"keepalive ?= ?(\w+)", file.read()) == (["10000ms"] if own else [])


if __name__ == "__main__":
    lib.main(globals())
