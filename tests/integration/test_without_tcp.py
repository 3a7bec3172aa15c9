"""Sessions that start over UDP. Each test has a network namespace whose firewall drops or rejects TCP. Needs root."""
import contextlib
import ctypes
import os
import pathlib
import re
import shutil
import signal
import socket
import struct
import subprocess

import lib
import postgres
import python_package
import releases
from depots import DISK, Car, Depot, enroll, shared
from uplink_site import on_site, send

CLONE_NEWNET = 0x40000000
ADDRESS, SECOND, IPV6 = "10.99.0.1:7420", "10.99.0.1:7422", "[fd00::1]:7420"
ON = "[listen]\nudp_handshake = yes\n"
RULES = {"dropped": "drop", "rejected": "reject with tcp reset"}
PATIENT = ("--connect-timeout", "1h")
HINT = "no answer over UDP"


def nft(rules):
    subprocess.run(["nft", rules], check=True)


@contextlib.contextmanager
def own_network(rule):
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net", "rb") as before:
        if not shutil.which("nft") or libc.unshare(CLONE_NEWNET) != 0:
            raise lib.Skip("it needs root and nftables")
        try:
            for command in "link set lo up", "addr add 10.99.0.1/32 dev lo":
                subprocess.run(["ip", *command.split()], check=True)
            nft("add table inet t; add chain inet t c { type filter hook input priority 0; };"
                f"add rule inet t c tcp dport 7420-7422 {rule}")
            yield
        finally:
            assert libc.setns(before.fileno(), CLONE_NEWNET) == 0


def without_tcp(check):
    """Makes two tests of check(world). Dropped TCP costs a second for each client, so that variant is long."""
    for name, rule in RULES.items():
        def test(world, rule=rule):
            with own_network(rule):
                check(world)
        globals()[f"test_{check.__name__}_tcp_{name}"] = lib.long(test) if name == "dropped" else test


def start_relay(world, config=ON, listen=ADDRESS):
    return world.relay("-c", world.write("relay.conf", DISK + config), listen=listen)


def command_arrives(world, car, *texts):
    world.twofold("pub", "alice", "cmd/car1", texts[-1], *PATIENT).succeeds()
    assert car.commands(len(texts)) == list(texts)


@without_tcp
def first_connection_and_doctor(world):
    relay = start_relay(world)
    world.pub(relay.uri, "c", "hello", *PATIENT).succeeds()
    assert world.sub(relay.uri, "c", "--from", "first", "-n", "1", "--routes", "datagram",
                     *PATIENT).succeeds() == b"hello\n"
    relay.err.wait_match("event=udp_handshake .*address=10.99.0.1:")
    world.pub(relay.uri, "c", "x", *PATIENT, key="stranger").ends(lib.REFUSED)
    relay.err.wait_match("event=handshake_refused .*address=10.99.0.1:")
    doctor = world.twofold("doctor", "--json", "-i", world.key("pub"), relay.uri, *PATIENT)
    *findings, summary = releases.objects(doctor.out.wait_end())
    found = {finding["id"] for finding in findings}
    assert {"tcp_unreachable", "datagram_ok"} <= found and "stream_ok" not in found, found
    assert summary["verdict"] == "degraded", summary


@without_tcp
def ipv6(world):
    if subprocess.run("ip addr add fd00::1/128 dev lo nodad".split(), check=False).returncode != 0:
        raise lib.Skip("this kernel has no IPv6")
    world.pub(start_relay(world, listen=IPV6).uri, "c", "hello", *PATIENT).succeeds()


@without_tcp
def enrollment_renewal_and_restart(world):
    depot = Depot(world, store=DISK + ON, listen=ADDRESS)
    enroll(world, depot.invite("--group", "ops"), "alice").succeeds()
    car = Car(world, "car1", depot.invite(), "[limits]\nrehandshake = 1s\n").connected()
    command_arrives(world, car, "one")
    car.relay.err.wait_match("event=udp_handshake .*generation=3 resumed=true")
    depot.start()
    command_arrives(world, car, "one", "two")
    nft("flush ruleset")
    car.relay.err.wait_for("event=stream_up")


@without_tcp
@postgres.with_servers
def vehicle_learns_of_a_relay_and_fails_over(world, start):
    server = start()
    server.sql("CREATE ROLE second SUPERUSER LOGIN")
    first = Depot(world, "first", shared(server.url) + ON, listen=ADDRESS)
    car = Car(world, "car1", first.invite()).connected()
    second = Depot(world, "second", shared(postgres.url(server, user="second")) + ON, listen=SECOND)
    first.relay.err.wait_match("(?s)event=relays_announced.*event=udp_handshake [^\n]*resumed=true")
    enroll(world, second.invite("--group", "ops"), "alice").succeeds()
    first.relay.kill()
    command_arrives(world, car, "one")

    # An idle client that is not enrolled hears of a lost database only in a WELCOME.
    guest = f'[peer "sub"]\nkey = {world.id("sub")}\ngroups = ops\n'
    second.start(guest)
    world.twofold("pub", "alice", "secret", "one", *PATIENT).succeeds()
    sub = world.sub(postgres.any_of(second.relay, first.relay), "secret", "--from", "first", "-v", *PATIENT)
    sub.out.wait_for("one")
    first.start(guest)
    server.sql("ALTER ROLE second NOLOGIN")
    server.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'second'")
    sub.err.wait_for("event=failover")
    command_arrives(world, car, "one", "two")
    world.twofold("pub", "alice", "secret", "two", *PATIENT).succeeds()
    sub.out.wait_for("two")


@on_site
def test_two_uplinks_start_without_tcp(site):
    site.restart_relay(settings=ON)
    for number, rule in enumerate(RULES.values()):
        site.intercept(number, "meta l4proto tcp " + rule)
    pub = site.publisher("uplinks=pa0,pa1")
    for interface in "pa0", "pa1":
        pub.err.wait_match(f"route=datagram verdict=up .* interface={interface}")
    for working in 1, 0:
        site.only(working)
        site.restart_relay(settings=ON)
        send(pub)


@lib.timed
@lib.long
def test_short_python_job_sends_although_its_close_is_due_while_the_route_joins(world):
    job = "import sys, twofold\nwith twofold.connect(sys.argv[1], spool=sys.argv[2]) as r:\n    r.publish('c', 'x')"
    with own_network(RULES["dropped"]):
        relay = world.relay("-c", world.write("relay.conf", DISK + ON), "--accept", "any", allow=(),
                            listen="127.0.0.1:7420")
        jobs = []
        for delay in "500", "550", "600":
            link = world.forwarder(relay, "--udp-delay", delay)
            uri = f"{relay.uri}?datagram=127.0.0.1:{link.port}"
            jobs.append(python_package.start(world, "-c", job, uri, delay))
        for program in jobs:
            program.ends(lib.OK)
        nft("flush ruleset")
        world.pub(relay.uri, "c", "end").succeeds()
        bodies = world.twofold("cat", relay.uri, "c").succeeds().split()
        lib.check_time(bodies == [b"x"] * len(jobs) + [b"end"], f"stored: {bodies}")


def check_hint(world, relay):
    for timeout in "2s", "12s", "1m":  # a busy machine may not get as far as UDP
        err = world.pub(relay.uri, "c", "x", "--connect-timeout", timeout).ends(lib.UNREACHABLE)[1]
        if HINT in err:
            break
    assert HINT in err and "the relay needs" not in err, err
    relay.signal(signal.SIGTERM)
    relay.wait()
    assert not re.search(r"event=\w*(handshake|hello|session|packet)", relay.err.text()), relay.err.text()


@without_tcp
def relay_without_the_key_stays_silent(world):
    check_hint(world, start_relay(world, ""))


@without_tcp
def relay_with_another_key_is_named(world):
    start_relay(world)
    pub = world.pub(f"twofold://{world.id('other')}@{ADDRESS}", "c", "x")
    assert "another key" in pub.ends(lib.UNREACHABLE)[1]


def test_another_key_over_udp_gives_one_exit_status_whichever_dial_is_last(world):
    with own_network(RULES["rejected"]):
        start_relay(world)
        for timeout in "10ms", "20ms", "40ms", "80ms", "160ms", "320ms":
            pub = world.pub(f"twofold://{world.id('other')}@{ADDRESS}", "c", "x", "--connect-timeout", timeout)
            pub.ends(lib.UNREACHABLE)


def test_udp_never_counts_as_local(world):
    with own_network(RULES["rejected"]):
        relay = start_relay(world, ON + "[node]\naccept = local\n", "127.0.0.1:7420")
        world.pub(relay.uri, "c", "x", "--connect-timeout", "1s").ends(lib.UNREACHABLE)
        uri = f"{relay.uri}?datagram={relay.address}"
        world.pub(uri, "c", "x", "--connect-timeout", "1s", "--routes", "stream").ends(lib.UNREACHABLE)
        world.pub(uri, "c", "x", *PATIENT, key="stranger").ends(lib.REFUSED)
        world.pub(uri, "c", "x", *PATIENT).succeeds()


def test_flood_leaves_memory_flat_and_clients_connect(world):
    def first_packet(token):
        return (b"\4" + token + struct.pack(">HHH", 0, 0, 5) + b"hello").ljust(1200, b"\0")

    def flood():
        asker.send(b"\2" + os.urandom(8) + bytes(16))
        reply = asker.recv(2000)
        assert len(reply) == 25 and reply[0] == 3, reply
        thief.send(first_packet(reply[1:]))
        thief.send(first_packet(os.urandom(24)))

    def resident_kib():
        return int(re.search(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{relay.process.pid}/status").read_text())[1])

    world.env["ASAN_OPTIONS"] = world.env.get("ASAN_OPTIONS", "") + ":quarantine_size_mb=0"
    with own_network(RULES["dropped"]), socket.socket(type=socket.SOCK_DGRAM) as asker, \
            socket.socket(type=socket.SOCK_DGRAM) as thief:
        relay = start_relay(world, listen="127.0.0.1:7420")
        for end in asker, thief:
            end.connect(("127.0.0.1", relay.port))
        pub = world.pub(f"{relay.uri}?datagram={relay.address}", "c", "x", *PATIENT)
        while pub.is_running():
            flood()
        pub.succeeds()
        before = resident_kib()
        for _ in range(5000 if lib.QUICK else 50000):
            flood()
        assert resident_kib() - before < 2048, (before, resident_kib())
        thief.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            raise AssertionError(f"a wrong cookie was answered: {thief.recv(2000)!r}")


lib.main(globals())
