"""Records the data and interfaces of the last release, for tests/integration/test_compat.py.

    TF_BUILD=BUILD TWOFOLD=BUILD/node/twofold python3 tests/compat/record.py

BUILD is a build of the commit releases.LAST with PostgreSQL support. The result is tests/compat/COMMIT.tar.xz. The keys
and secrets in the archive protect nothing else.
"""
import configparser
import glob
import json
import os
import re
import shutil
import sqlite3
import subprocess
import sys
import tarfile
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "integration"))
import lib  # noqa: E402
import machine  # noqa: E402
import mirrors  # noqa: E402
import postgres  # noqa: E402
import release_clocks  # noqa: E402
import release_cluster  # noqa: E402
import release_copies  # noqa: E402
import release_fleet  # noqa: E402
import release_group  # noqa: E402
import release_keepers  # noqa: E402
import release_metered  # noqa: E402
import release_named  # noqa: E402
import release_outage  # noqa: E402
import release_shared_spools  # noqa: E402
import release_side_files  # noqa: E402
import release_spools  # noqa: E402
import release_surface  # noqa: E402
import release_unread  # noqa: E402
import release_warnings  # noqa: E402
from releases import LAST, ROOT, extract, lines, run  # noqa: E402

ARCHIVED = """backup car.key cert.pem clean clean-home every-key.conf expected.json key.pem killed killed-home
    postgres.conf postgres.sql pub.key relay.conf spool sub.key acl deploy dialling.conf
    include passwords public.pem broker.password crl.pem tests""".split()
ARCHIVED += release_spools.FILES + release_shared_spools.FILES
WITH_STRUCT_API = "embedded.c", "talk.c"  # in 0.8; that interface is not kept
ONLY_DURING_FAULTS = {"twofold_mqtt_refusal_loop", "twofold_peer_key_conflict", "twofold_peer_poor_uplinks"}  # metrics

# The stores have no age limits, so that their contents do not depend on the date.
PEERS = """[peer "pub"]
key = {pub}
[peer "sub"]
key = {sub}
"""
RIGHTS = """[channel "*"]
read = any
write = pub, user:alice
"""
POSTGRES = PEERS + RIGHTS + """[store]
kind = postgres
url = postgresql:///postgres?user=postgres
"""
RELAY = PEERS + """[peer "car"]
key = {car}
[channel "car/*"]
home = car
read = any
write = pub
""" + RIGHTS + """[store]
segment_size = 256KiB
log_size = 4MiB
[limits]
max_in_flight = 16
max_message = 64KiB
"""
# The keys that make a relay dial others, or that exclude those of EVERY_KEY. This file is only checked.
DIALLING = """[node]
name = car1
on_rename = stop
previous_key = car.key
public_address = relay.example.com:7420
[peer "depot"]
ticket = {ticket}
options = uplinks=wlan0,wwan0&metered=wwan0
join = yes
[peer "second"]
ticket_file = fleet-postgres/vehicle.ticket
[bridge "fleet"]
peer = depot
push = up/* cars/{{self}}/*
pull = cmd/{{self}} cmd
start = new
max_age = 365d
[bridge "cloud"]
broker = mqtts://broker.example.com:8883
push = "#" fleet/
client_id = {{self}}
username = depot
password_file = broker.password
tls_ca = cert.pem
tls_cert = cert.pem
tls_key = key.pem
alpn = mqtt
version = 5
max_qos = 2
rate = 100
keepalive = 30s
retain = no
refused = stall
[store]
when_full = delete_sent
on_damage = continue
[listen]
address = 0.0.0.0:7420
[mesh]
group = team@depot
lan = eth*, wl*
forward = ssh
call = api/*
keepers = kim
[bridge "team"]
peer = group:team@depot
pull = all/* from/{{peer}}/*
[limits]
metered_bytes = 450MB
metered_day = 31
"""
# Every other key except [store] url, which cannot be combined with a mirror and is in POSTGRES.
EVERY_KEY = """[node]
data = observed
key = observed.key
accept = pinned
[listen]
address = 127.0.0.1:0
udp_handshake = yes
[peer "car"]
key = {car}
uri = twofold://{car}@{home}
relay = yes
join = yes
transit = yes
[peer "pub"]
key = {pub}
groups = ops
stream_copy = always
datagram_copy = standby
[peer "sub"]
key = {sub}
[channel "car/*"]
home = car
read = any
[channel "own/{{peer}}/*"]
write = {{peer}}
manage = group:ops
max_channels = 4
priority = low
metered = no
keep_unread = yes
[channel "*"]
max_age = 7d
max_bytes = 10GiB
max_count = 1000000
dedup_age = 7d
read = any
write = pub, user:alice
[service "ssh"]
address = tcp:127.0.0.1:22
allow = pub
priority = high
[service "wg"]
address = udp:127.0.0.1:51820
[mesh]
circuits = 32
circuit_rate = 1MiB
direct = no
list = team
[store]
kind = disk
segment_size = 256KiB
log_size = 2MiB
async_commit = no
max_size = 1GiB
keep_for = billing
[limits]
max_in_flight = 32
max_message = 64KiB
window_segments = 4096
window_bytes = 4MiB
session_timeout = 10m
keepalive = 10s
rehandshake = 1d
peers = 100
instances = 8
handshakes = 50
channels = 100
cursors = 100
matches = 100
rate = 1000
rate_bytes = 1MiB
store_bytes = 1GiB
key_phase_packets = 4194304
[log]
level = info
format = json
[gateway]
token_secret = clean/token.secret
token_key = public.pem
audience = relay
realm = example.com
deny = mallory, trudy
deny_name = "Pump 17"
shared_users = yes
connections = 100
[websocket]
address = 127.0.0.1:0
tls_cert = cert.pem
tls_key = key.pem
origins = localhost https://*.example.com
max_text = 16KiB
joins = 10
[mqtt]
address = 127.0.0.1:0
tls_cert = cert.pem
tls_key = key.pem
tls_ca = cert.pem
tls_crl = crl.pem
require_password = yes
max_inflight = 1000
password_file = passwords
acl_file = acl
anonymous = no
sessions = 100
session_expiry = 1d
filters = 16
max_queued = 100
queued_bytes = 1MiB
retained = 1000
retained_bytes = 1MiB
max_keepalive = 5m
receive_maximum = 64
topic_aliases = 4
refused = drop
[mqtt "local"]
address = 127.0.0.2:0
anonymous = yes
[topic "alarm/#"]
channel = alarms
store_qos0 = no
[topic "cars/{{sender}}/#"]
channel = readings
min_qos = 1
[admin]
address = 127.0.0.1:0
token_file = admin.token
hosts = relay.example.com
metrics_channels = car/gps
"""


def git(*arguments):
    return subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, text=True, check=True).stdout


def write_configurations(world):
    """Fails unless the files together have every key of the release's table."""
    found = set()
    ticket = Path(world.path("fleet-embedded/vehicle.ticket")).read_text("ascii")
    for name, text in (("relay.conf", RELAY), ("postgres.conf", POSTGRES), ("every-key.conf", EVERY_KEY),
                       ("dialling.conf", DIALLING)):
        ids = {key: world.id(key) for key in ("pub", "sub", "car")}
        parser = configparser.ConfigParser()
        parser.read(world.write(name, text.format(home=release_surface.HOME_ADDRESS, ticket=ticket, **ids)))
        found |= {(key, section.split()[0].upper()) for section in parser.sections() for key in parser[section]}
    table = set(re.findall(r'\{"(\w+)", CONFIG_(\w+), CONFIG_TYPE', git("show", LAST + ":node/config/config_keys.c")))
    assert found == table, found ^ table
    run(world, *"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem"
        " -subj /CN=localhost -days 36500".split()).ends(0)
    run(world, *"openssl pkey -in key.pem -pubout -out public.pem".split()).ends(0)
    world.write("revoked.txt", "")
    world.write("ca.conf", "[ca]\ndefault_ca = ca\ndatabase = revoked.txt\ndefault_md = sha256\n")
    run(world, *"openssl ca -config ca.conf -gencrl -keyfile key.pem -cert cert.pem -crldays 36500"
        " -out crl.pem".split()).ends(0)
    run(world, *"mosquitto_passwd -c -b passwords alice secret".split()).ends(0)
    world.write("acl", "user alice\ntopic readwrite alarm/#\n")
    os.chmod(world.write("broker.password", "secret\n"), 0o600)
    world.twofold("check", "-c", "dialling.conf").ends(lib.OK)  # no relay runs with it


def start(world, data):
    return world.relay("-c", world.path("relay.conf"), "--websocket", "127.0.0.1:0", allow=(), data=data)


def fill(world, relay):
    """Writes messages, a cursor, a trim and a close."""
    world.pub(relay.uri, "news", "--id-from", "line", "--meta", "m", stdin=lines(1, 100)).succeeds()
    world.sub(relay.uri, "news", "--durable", "reader", "--from", "first", "-n", "40").succeeds()
    world.pub(relay.uri, "ended", stdin=lines(1, 10)).succeeds()
    machine.channel(world, relay, "trim", "ended", "--before", "4").succeeds()
    machine.channel(world, relay, "close", "ended").succeeds()


def fill_segment(world, relay):
    world.pub(relay.uri, "bulk", stdin=b"".join(b"%07999d\n" % number for number in range(40))).succeeds()


def fill_mirror(world, relay, data):
    """Leaves an archive, and a mirror with a gap for a message above max_message."""
    home = release_surface.start_home(world, data + "-home", relay)
    mirrors.send(world, home, "old history")
    mirrors.caught_up(world, home, relay)
    machine.channel(world, home, "delete", mirrors.GPS).succeeds()
    mirrors.send(world, home, f"before {'x' * 70000} after")
    mirrors.caught_up(world, home, relay)
    machine.stop(home)
    assert mirrors.GPS + "~archive.1" in mirrors.states(world, relay)


def start_with_segments(world, data):
    relay = start(world, data)
    fill_segment(world, relay)
    fill_segment(world, relay)
    machine.until(lambda: glob.glob(world.path(data + "/store/log/*.seg")))
    return relay


def describe(world, relay):
    return {"node": relay.node, "channels": release_surface.contents(world, relay)}


def record_clean(world):
    """Records a store, its backup, tokens for its secret and a spool for its relay."""
    def token(*options):
        return world.twofold("token", "--data", "clean", "alice", *options).ends(lib.OK)[0].decode().strip()

    relay = start_with_segments(world, "clean")
    fill(world, relay)
    fill_mirror(world, relay, "clean")
    tokens = {"full": token("--expires", "never"),
              "read_only": token("--expires", "50y", "--read-only", "--channel", "ch*")}
    assert release_surface.send_as_user(relay, tokens["full"], "chat")["type"] == "ack"
    found = describe(world, relay)
    world.twofold("backup", "--data", "clean", "backup").ends(lib.OK)
    machine.stop(relay)
    world.pub(relay.uri, "spooled", "--spool", "spool", "--connect-timeout", "1s",
              stdin=lines(1, 50)).ends(lib.UNREACHABLE)
    return {"clean": found, "tokens": tokens}


def record_killed(world):
    machine.stop(start_with_segments(world, "killed"))
    relay = start(world, "killed")
    index = sqlite3.connect(world.path("killed/store/index.db"), isolation_level=None)
    index.execute("BEGIN IMMEDIATE")  # the write lock keeps every further record out of the index
    fill_segment(world, relay)
    fill(world, relay)
    fill_mirror(world, relay, "killed")
    found = describe(world, relay)
    relay.kill()
    assert index.execute("SELECT count(*) FROM channels").fetchone() == (1,)
    index.close()
    return found


def record_postgres(world, server):
    relay = release_surface.start_on_postgres(world, server)
    fill(world, relay)
    found = describe(world, relay)
    machine.stop(relay)
    release_surface.dump(world, server, "postgres.sql")
    return found


def record_fleet(world, name, kind, files, server):
    """The release itself must be able to resume from the recorded state."""
    own, failed = lib.World(), True
    try:
        fleet = kind(own, server)
        fleet.fill()
        os.mkdir(world.path(name))
        run(own, "cp", "-a", *files, world.path(name)).succeeds()
        if server:
            release_surface.dump(world, server, name + "/postgres.sql")
        else:
            fleet.depot.command("backup", world.path(name + "/depot-backup")).ends(lib.OK)
        fleet.resume()
        found, failed = {"home": own.folder, "relays": fleet.observe()}, False
        return found
    finally:
        own.close(failed)


def copy_programs(world):
    extract(world.folder, "deploy/examples/*.c", "deploy/examples/*.py", "deploy/examples/*.conf",
            "deploy/python/twofold", "deploy/go", "deploy/rust", "deploy/node", "tests/unit/test_library_async.c",
            "tests/support/check_main.h", "tests/support/temp_folder.h")
    for name in WITH_STRUCT_API:
        os.unlink(world.path("deploy/examples/" + name))
    shutil.copytree(os.environ["TF_BUILD"] + "/include", world.path("include"))


@postgres.with_servers
def record(world, start_server):
    fleets = {}
    for name, kind, files in (("fleet", release_fleet.Fleet, release_fleet.FILES),
                              ("outage", release_outage.Outage, release_outage.FILES),
                              ("copies", release_copies.Copies, release_copies.FILES),
                              ("side-files", release_side_files.SideFiles, release_side_files.FILES),
                              ("group", release_group.Group, release_group.FILES),
                              ("metered", release_metered.Metered, release_metered.FILES),
                              ("unread", release_unread.Unread, release_unread.FILES),
                              ("warnings", release_warnings.Warnings, release_warnings.FILES),
                              ("keepers", release_keepers.Keepers, release_keepers.FILES),
                              ("named", release_named.Named, release_named.FILES),
                              ("clocks", release_clocks.Clocks, release_clocks.FILES)):
        for store, server in ("-embedded", None), ("-postgres", start_server()):
            fleets[name + store] = record_fleet(world, name + store, kind, files, server)
    fleets["cluster-postgres"] = record_fleet(world, "cluster-postgres", release_cluster.Cluster, release_cluster.FILES,
                                              start_server())
    write_configurations(world)
    copy_programs(world)
    for spools in release_spools.Spools, release_shared_spools.SharedSpools:
        spools(world, {"PYTHONPATH": world.path("deploy/python")}).fill()
    expected = {**fleets, **record_clean(world), "killed": record_killed(world),
                "postgres": record_postgres(world, start_server()), "symbols": release_surface.symbols(world),
                **release_surface.observe(world)}
    relays = [relay for fleet in fleets.values() for relay in fleet["relays"].values()]
    families = [item for found in (expected, *relays) for item in found["metrics"].items()]
    empty = dict(families).keys() - {name for name, family in families if family["series"]}
    assert empty <= ONLY_DURING_FAULTS, empty
    world.write("expected.json", json.dumps(expected))
    with tarfile.open(os.path.join(ROOT, "tests", "compat", LAST + ".tar.xz"), "w:xz") as archive:
        for name in *ARCHIVED, *fleets:
            archive.add(world.path(name), name)


record.hang = 600  # it runs every scenario on both stores
sys.exit(lib.run_one("record", record) != "ok")
