"""The store suite on PostgreSQL, the start of a relay on it, and `store copy`."""
# takes long
import concurrent.futures
import json
import os
import socket
import subprocess

import lib
import machine
import mirrors
import postgres
from admin import Admin
from postgres import cat, objects, relays, with_servers

PASSWORD = "hunter2secret"


@with_servers
def test_store_suite(world, start):
    suite = os.path.join(os.environ["TF_BUILD"], "tests", "unit", "test_node_store_postgres")
    world.programs.append(lib.Program([suite], env={**world.env, "TF_POSTGRES_URL": start("fsync = off").url}))
    assert world.programs[-1].wait() == 0, world.programs[-1].out.text()


test_store_suite.hang = 600


@with_servers
def test_relays_that_start_together_create_one_schema(world, start):
    server = start()
    config = world.write("pg.conf", f"[store]\nkind = postgres\nurl = {server.url}\n")
    for name in "pub", "sub":
        world.key(name)
    with concurrent.futures.ThreadPoolExecutor(5) as pool:
        started = list(pool.map(lambda number: world.relay("-c", config, data=f"relay{number}"), range(5)))
    for number, relay in enumerate(started):
        world.pub(relay.uri, "c", str(number)).succeeds()
    assert cat(world, started[0]) == b"0\n1\n2\n3\n4\n"
    assert server.sql("SELECT count(*) FROM twofold.store") == "1"
    assert not os.path.exists(world.path("relay0/store"))
    for relay in started:
        machine.stop(relay)


def refused(world, store, status, *words):
    out, err = world.twofold("relay", "--listen", "127.0.0.1:0", "--data", "relay", "--store", store).ends(status)
    assert out == b"" and all(word in err for word in words) and PASSWORD[:7] not in err, err


@with_servers
def test_errors_at_the_start_name_their_cause(world, start):
    server = start()
    refused(world, "mysql://localhost/db", lib.USAGE, "--store", "postgresql://")
    refused(world, server.url + "&colour=red", lib.USAGE, "unknown option")
    refused(world, f"postgresql:///db?host={world.folder}", lib.NEGATIVE, "PostgreSQL", "Is the server running")
    refused(world, postgres.url(server, database="missing"), lib.NEGATIVE, '"missing" does not exist')
    server.sql("CREATE ROLE limited LOGIN")
    limited = postgres.url(server, user="limited")
    refused(world, limited, lib.NEGATIVE, "CREATE", "permission denied")
    machine.stop(relays(world, server.url, 1)[0])
    refused(world, limited, lib.NEGATIVE, "permission denied")
    server.sql("GRANT USAGE ON SCHEMA twofold TO limited; GRANT SELECT ON ALL TABLES IN SCHEMA twofold TO limited")
    refused(world, limited, lib.NEGATIVE, "permission denied", "INSERT")
    server.sql("GRANT INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA twofold TO limited")
    world.pub(relays(world, limited, 1)[0].uri, "c", "m").succeeds()
    refused(world, start(primary=server).url, lib.NEGATIVE, "read-only")
    server.sql("UPDATE twofold.store SET version = 3")
    refused(world, server.url, lib.NEGATIVE, "newer", "upgrade twofold")


def test_configuration_errors(world):
    postgres.require_support()
    peer = f"[peer \"depot\"]\nkey = {world.id('pub')}\n[channel \"a/*\"]\nhome = depot\n"
    for text, word in (("[store]\nkind = postgres\n", "url"), ("[store]\nurl = postgresql:///db\n", "kind = postgres"),
                       ("[store]\nkind = postgres\nurl = db\n", "postgresql://"),
                       (peer + "[store]\nkind = postgres\nurl = postgresql:///db\n", "mirrors")):
        config = world.write("bad.conf", text)
        for command in ["check"], ["relay", "--data", "relay"]:
            assert word in world.twofold(*command, "-c", config).ends(lib.BAD_CONFIG)[1]
    relay = world.twofold("relay", "-c", world.write("mirror.conf", peer), "--store", "postgresql:///db")
    assert "mirrors" in relay.ends(lib.BAD_CONFIG)[1]
    config = world.write("pg.conf", "[store]\nkind = postgres\nurl = postgresql:///db\n")
    assert "pg_dump" in world.twofold("backup", "-c", config, "saved").ends(lib.NEGATIVE)[1]


def free_port():
    """Below the ports that the system assigns, so that no client takes it."""
    for port in range(25432, 26432):
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) != 0:
                return port
    raise AssertionError("no port is free")


@with_servers
def test_password_is_never_shown(world, start):
    port = free_port()
    server = start("listen_addresses = '127.0.0.1'", port=port)
    server.sql(f"CREATE ROLE relay LOGIN PASSWORD '{PASSWORD}'; CREATE SCHEMA twofold AUTHORIZATION relay")
    place = f"127.0.0.1:{port}/postgres"
    refused(world, f"postgresql://relay:{PASSWORD}x@{place}", lib.NEGATIVE, "password authentication failed")
    for password in PASSWORD + "%zz", PASSWORD + "/x", "x@" + PASSWORD:
        refused(world, f"postgresql://relay:{password}@{place}", lib.USAGE, "%")
    refused(world, f"postgresql://127.0.0.1:{port}?password=x@{PASSWORD}", lib.USAGE, "%40")
    good = f"postgresql://relay:{PASSWORD}@{place}"
    for arguments in (["relay", good], ["relay", "--stor=" + good], ["store", "check", "--json=" + good],
                      ["check", "-c", world.write("a.conf", f"[store]\nkind = {good}\n")],
                      ["check", "-c", world.write("b.conf", f"[store]\nurl = \"x\" {PASSWORD}\n{good}\n")]):
        wrong = world.twofold(*arguments)
        assert wrong.wait() != 0 and PASSWORD not in wrong.err.text(), wrong.err.text()
    relay = world.relay("--store", good)
    world.pub(relay.uri, "c", "m").succeeds()
    server.sql("ALTER ROLE relay PASSWORD 'another'")
    server.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'relay'")
    admin = Admin(world)
    machine.until(lambda: "password authentication failed" in admin.get("/api/v1/status"))
    with open(f"/proc/{relay.process.pid}/cmdline", encoding="ascii") as arguments:
        shown = [arguments.read(), admin.get("/api/v1/status"), admin.get("/metrics"), relay.err.text(),
                 admin.command("status").succeeds().decode()]
    assert all(PASSWORD not in text for text in shown), shown
    assert admin.status()["store"]["kind"] == "postgres" and "store_free_bytes" not in admin.metrics()


def describe(world, relay):
    channels = {name: machine.info(world, relay, name) for name in ("c", "closed", "empty")}
    kept = ("epoch", "first", "head", "closed", "cursors")
    return ({name: {key: info[key] for key in kept} for name, info in channels.items()},
            [cat(world, relay, name, "--json") for name in channels])


@with_servers
def test_copy_keeps_epochs_keys_and_cursors(world, start):
    server = start()
    old = world.relay()
    world.pub(old.uri, "c", "--id", "chosen", "chosen").succeeds()
    acks = objects(world.pub(old.uri, "c", "--count", "3000", "--size", "300", "--json").succeeds())
    world.pub(old.uri, "closed", stdin=b"a\n\n\xff\n").succeeds()
    for arguments in ("close", "closed"), ("create", "empty"), ("trim", "c", "--before", "10"):
        machine.channel(world, old, *arguments).succeeds()
    world.sub(old.uri, "c", "--durable", "d", "--from", "first", "-n", "5").succeeds()
    before = describe(world, old)
    assert "in use" in world.twofold("store", "copy", "--data", "relay", server.url).ends(lib.NEGATIVE)[1]
    old.kill()
    report = json.loads(world.twofold("store", "copy", "--data", "relay", "--json", server.url).succeeds())
    assert report == {"v": 1, "channels": 3, "messages": 2995, "keys": 3004, "cursors": 1, "mirrors_skipped": 0}
    config = world.write("pg.conf", f"[node]\ndata = {world.path('relay')}\n"
                                    f"[store]\nkind = postgres\nurl = {server.url}\n")
    assert "exists in the database" in world.twofold("store", "copy", "-c", config).ends(lib.NEGATIVE)[1]
    new = world.relay("-c", config)
    assert describe(world, new) == before
    assert machine.is_duplicate(world, new, "chosen")
    assert "conflict" in world.pub(new.uri, "c", "--id", acks[0]["client_id"], "x").ends(lib.REFUSED)[1]
    assert objects(world.sub(new.uri, "c", "--durable", "d", "-n", "1", "--json").succeeds())[0]["seq"] == 15
    assert objects(world.pub(new.uri, "c", "next", "--json").succeeds())[0]["seq"] == 3002
    assert "no store" in world.twofold("store", "copy", "--data", "nowhere", server.url).ends(lib.NEGATIVE)[1]


@with_servers
def test_copy_turns_mirrors_into_ordinary_channels(world, start):
    server = start()
    car = mirrors.home(world)
    for client_id, body in ("a", "a"), ("large", "x" * 5000), ("b", "b"):
        world.pub(car.uri, mirrors.GPS, "--id", client_id, body).succeeds()
    depot = mirrors.mirror(world, car.uri, "[limits]\nmax_message = 4KiB\n")
    mirrors.caught_up(world, car, depot)
    world.sub(depot.uri, mirrors.GPS, "--durable", "d", "--from", "first", "-n", "1").succeeds()
    before = machine.info(world, depot, mirrors.GPS)
    machine.stop(depot)
    report = json.loads(world.twofold("store", "copy", "--data", "depot", "--json", server.url).succeeds())
    assert report == {"v": 1, "channels": 1, "messages": 2, "keys": 2, "cursors": 1, "mirrors_skipped": 0,
                      "mirrors": 1, "missing": 1}
    new = world.relay("--store", server.url, data="depot")
    after = machine.info(world, new, mirrors.GPS)
    assert all(after[key] == before[key] for key in ("epoch", "first", "head", "cursors"))
    home, copy = (objects(mirrors.cat(world, relay, "--json").out.wait_end()) for relay in (car, new))
    assert [line for line in copy if "body" in line] == [home[0], home[2]]
    assert machine.is_duplicate(world, new, "b", mirrors.GPS)
    ack = json.loads(world.pub(new.uri, mirrors.GPS, "next", "--json").succeeds())
    assert ack["seq"] == 4 and not ack["duplicate"]


@with_servers
def test_backup_refuses_a_store_that_was_moved(world, start):
    server = start()

    def backup(name):
        return world.twofold("backup", "--data", "relay", name)

    def warns(event, *options):
        relay = world.relay(*options)
        world.pub(relay.uri, "old" if not options else "new", "m").succeeds()
        machine.stop(relay)
        return bool(relay.events(event))

    assert not warns("store_was_moved")
    assert warns("store_ignored", "--store", server.url)
    assert "moved to PostgreSQL" in backup("uncopied").ends(lib.NEGATIVE)[1]
    assert warns("store_was_moved")
    backup("current").succeeds()
    world.twofold("store", "copy", "--data", "relay", server.url).succeeds()
    assert "pg_dump" in backup("stale").ends(lib.NEGATIVE)[1] and not os.path.exists(world.path("stale"))
    assert not warns("store_ignored", "--store", server.url)
    os.remove(world.path("relay/store/moved-to-postgres"))
    backup("old").succeeds()


@with_servers
def test_dump_restored_on_another_server_serves_on(world, start):
    old, new = start(), start()
    relay, = relays(world, old.url, 1)
    world.pub(relay.uri, "c", "--count", "300", "--max-in-flight", "1").succeeds()
    before = cat(world, relay, "c", "--json")
    machine.stop(relay)
    dump = subprocess.check_output([postgres.program("pg_dump"), "-Fc", "-n", "twofold", old.url])
    subprocess.run([postgres.program("pg_restore"), "-d", new.url], input=dump, check=True)
    relay, = relays(world, new.url, 1)
    assert cat(world, relay, "c", "--json") == before
    assert new.sql("SELECT count(*) FROM twofold.changes(pg_current_snapshot()) WHERE part > 0") == "0"


lib.main(globals())
