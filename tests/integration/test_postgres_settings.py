"""Relays on PostgreSQL under unusual settings of the server, the database and the role, also when these change."""
# sanitizers only in: all
import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Callable

import admin
import lib
import machine
import postgres
from postgres import cat, relays, with_servers, write
from postgres_proxies import Pooler, TlsProxy

Start = Callable[..., postgres.Server]
WAITING = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
IDENTITIES = "SELECT string_agg(relreplident::text, '') FROM pg_class WHERE relname IN ('store', 'garbage')"
AS_IN_RELEASE = ("ALTER TABLE twofold.store REPLICA IDENTITY DEFAULT; "
                 "ALTER TABLE twofold.garbage REPLICA IDENTITY DEFAULT, RESET (vacuum_truncate)")
# An asynchronous commit stays in the server's memory. The others need no fsync to survive a crash of the server alone.
SLOW_WAL = "wal_writer_delay = 10s\nautovacuum = off\nfsync = off"


def readiness(world):
    return admin.request(admin.Admin(world, "relay0").socket, "/readyz")


def reload(server, name, value):
    server.sql(f"ALTER SYSTEM SET {name} = '{value}'")
    server.sql("SELECT pg_reload_conf()")
    server.wait_sql(f"SHOW {name}", value)


def before_each(server, change, action):
    """Runs a PL/pgSQL statement before a change such as "INSERT ON twofold.message"."""
    name = change.split()[0].lower() + "_hook"
    server.sql(f"CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {action}; RETURN NULL; END $$; "
               f"CREATE TRIGGER hook BEFORE {change} EXECUTE FUNCTION {name}()")


@contextlib.contextmanager
def transaction(server, statement):
    with subprocess.Popen([postgres.program("psql"), "-XqAt", server.url], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True) as session:
        print(f"BEGIN ISOLATION LEVEL REPEATABLE READ; {statement};", file=session.stdin, flush=True)
        session.stdout.readline()
        yield


def check_acks_survive_a_crash(world, server, relay):
    world.pub(relay.uri, "c", "--count", "20").succeeds()
    server.stop(signal.SIGQUIT)
    server.start()
    assert server.sql("SELECT count(*) FROM twofold.message") == "20"


@with_servers
def test_acks_stay_durable_when_a_reload_turns_synchronous_commit_off(world, start):
    server = start(SLOW_WAL)
    relay, = relays(world, server.url, 1)
    reload(server, "synchronous_commit", "off")
    check_acks_survive_a_crash(world, server, relay)
    before_each(server, "INSERT ON twofold.message", "ASSERT current_setting('synchronous_commit') = 'remote_apply'")
    reload(server, "synchronous_commit", "remote_apply")
    machine.until(lambda: len(server.backends()) == 2 and readiness(world)[0] == 200)
    world.pub(relay.uri, "c", "a stronger setting is kept").succeeds()


@with_servers
def test_pooler_in_transaction_mode_is_reported_and_loses_no_acks(world, start):
    server = start(SLOW_WAL + "\nsynchronous_commit = off")
    with Pooler(server, "pool_mode = transaction") as pooler:
        relay, = relays(world, pooler.url, 1)
        old = set(server.backends())
        pooler.command("RECONNECT")
        machine.until(lambda: not old & set(server.backends()))
        check_acks_survive_a_crash(world, server, relay)
        relay.err.wait_match("event=store_backend_changed .*transaction mode")
        world.pub(relay.uri, "c", "after").ends(lib.OK)
        assert cat(world, relay).count(b"\n") == 21


@with_servers
def test_pooler_in_session_mode_causes_no_warning(world, start):
    with Pooler(start(), "pool_mode = session") as pooler:
        relay, = relays(world, pooler.url, 1)
        world.pub(relay.uri, "c", "m").succeeds()
        assert cat(world, relay) == b"m\n" and "level=warn" not in relay.err.text(), relay.err.text()


@with_servers
def test_relay_restarts_within_two_connections(world: lib.World, start: Start) -> None:
    server = start("fsync = off")
    server.sql("CREATE ROLE tf LOGIN CONNECTION LIMIT 2; GRANT CREATE ON DATABASE postgres TO tf")

    def run_relay(url: str) -> None:
        machine.until(lambda: not server.backends())
        relay, = relays(world, url, 1)
        world.pub(relay.uri, "c", "m").succeeds()
        machine.stop(relay)

    for _ in range(2):
        run_relay(postgres.url(server, user="tf"))
    with Pooler(server, "pool_mode = session\ndefault_pool_size = 2") as pooler:
        run_relay(pooler.url)


@with_servers
def test_cancelled_wait_for_the_standby_is_no_ack_when_warnings_are_hidden(world, start):
    server = start("client_min_messages = error")
    relay, = relays(world, server.url, 1)
    pub = world.pub(relay.uri, "c", "--json", stdin=subprocess.PIPE)
    write(pub, b"one")
    pub.out.wait_lines(1)
    server.require_standby("absent")
    machine.until(lambda: waits_for_standby(server))
    write(pub, b"two")
    machine.until(lambda: server.sql(WAITING))
    server.sql(f"SELECT pg_cancel_backend(pid) FROM ({WAITING}) w")
    machine.until(lambda: pub.out.lines > 1 or relay.events("store_not_writable"))
    assert pub.out.lines == 1
    server.require_standby("")
    pub.out.wait_lines(2)


def waits_for_standby(server):
    """The checkpointer puts a new synchronous_standby_names into effect, some time after the reload."""
    probe = subprocess.Popen([postgres.program("psql"), "-XqAtc", "SELECT pg_logical_emit_message(true, 'p', 'p')",
                              server.url], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    machine.until(lambda: probe.poll() is not None or server.sql(WAITING))
    waits = probe.poll() is None
    server.sql(f"SELECT pg_cancel_backend(pid) FROM ({WAITING}) w")
    probe.wait()
    return waits


@with_servers
def test_timeouts_and_error_handling_of_the_role_do_not_end_sessions(world, start):
    server = start()
    server.sql("CREATE ROLE tf LOGIN SUPERUSER")
    for setting in ("idle_session_timeout = '700ms'", "statement_timeout = '700ms'", "exit_on_error = on",
                    "default_transaction_isolation = serializable"):
        server.sql("ALTER ROLE tf SET " + setting)
    relay, = relays(world, postgres.url(server, user="tf"), 1)
    for _ in range(2):  # a large resend raises an error that the schema's function catches
        world.pub(relay.uri, "c", "--id-from", "line", stdin=b"".join(b"%d\n" % n for n in range(100))).succeeds()
    before_each(server, "INSERT ON twofold.message", "PERFORM pg_sleep(1)")
    pub = world.pub(relay.uri, "c", "slow")
    machine.until(lambda: not pub.is_running() or relay.events("store_not_writable"))
    assert not relay.events("store_not_writable")
    pub.succeeds()


@with_servers
def test_relays_need_neither_pg_locks_nor_standard_strings(world: lib.World, start: Start) -> None:
    server = start("standard_conforming_strings = off")
    server.sql("CREATE ROLE tf LOGIN; GRANT CREATE ON DATABASE postgres TO tf; REVOKE SELECT ON pg_locks FROM PUBLIC")
    for relay in relays(world, postgres.url(server, user="tf"), 2):
        world.pub(relay.uri, "c", "m").succeeds()
        assert "level=warn" not in relay.err.text(), relay.err.text()


@with_servers
def test_relays_before_0_8_do_not_share_the_store(world: lib.World, start: Start) -> None:
    """psql stands in for such a relay. It takes the one lock of 0.5 to 0.7, and resumes as every relay does."""
    server = start()
    machine.stop(*relays(world, server.url, 1))
    old = lib.Program([postgres.program("psql"), "-XqAt", server.url], subprocess.PIPE, world.env, world.folder)
    world.programs.append(old)
    old.process.stdin.write(b"SELECT pg_advisory_lock(1953984359, pg_backend_pid());\n"
                            b"SELECT twofold.resume(1, '', 0, '{}', '{}', '{}', '{}', '{}');\n")
    old.process.stdin.flush()
    old.err.wait_for("this store needs twofold 0.8 or later")
    refused = world.twofold("relay", "--store", server.url, "--data", "refused", "--listen", "127.0.0.1:0")
    assert "upgrade or stop it first" in refused.ends(lib.NEGATIVE)[1]
    old.kill()
    server.wait_sql("SELECT count(*) FROM pg_locks WHERE classid = 1953984359", 0)
    relay, = relays(world, server.url, 1)
    world.pub(relay.uri, "c", "m").succeeds()


@with_servers
def test_settings_that_weaken_acks_are_logged_when_they_change(world, start):
    server = start()
    relay, = relays(world, server.url, 1)
    server.require_standby("absent")
    reload(server, "fsync", "off")
    relay.err.wait_match("event=store_not_durable .*fsync = off")
    server.require_standby("")
    reload(server, "full_page_writes", "off")
    server.sql("ALTER TABLE twofold.key SET UNLOGGED")
    for event in "store_not_durable .*full_page_writes", "store_not_durable .*UNLOGGED", "store_not_replicated":
        relay.err.wait_match("event=" + event)
    assert len(relay.events("store_not_durable")) == 3 and readiness(world)[0] == 200
    reload(server, "default_transaction_read_only", "on")
    machine.until(lambda: "read-only" in readiness(world)[1])
    reload(server, "default_transaction_read_only", "off")
    world.pub(relay.uri, "c", "m").ends(lib.OK)


def check_creating_and_trimming(world, server, relay, name):
    pub = world.pub(relay.uri, name, "--count", "10")
    machine.until(lambda: not pub.is_running() or relay.events("store_not_writable"))
    assert not relay.events("store_not_writable")
    machine.channel(world, relay, "trim", name, "--before", "11").succeeds()
    server.wait_sql("SELECT count(*) FROM (SELECT FROM twofold.message UNION ALL SELECT FROM twofold.garbage) rows", 0)


@with_servers
def test_publication_of_all_tables_works_with_new_and_existing_schemas(world, start):
    server = start()
    server.sql("CREATE PUBLICATION cdc FOR ALL TABLES")
    for name in "new", "existing":
        relay, = relays(world, server.url, 1)
        check_creating_and_trimming(world, server, relay, name)
        assert "level=warn" not in relay.err.text(), relay.err.text()
        machine.stop(relay)
        server.sql(AS_IN_RELEASE)
    assert server.sql("SELECT version FROM twofold.store") == "1"


@with_servers
def test_schema_upgrade_waits_for_a_dump_and_for_the_owner(world, start):
    server = start()
    machine.stop(relays(world, server.url, 1)[0])
    server.sql(AS_IN_RELEASE + "; CREATE ROLE limited LOGIN IN ROLE pg_read_all_data, pg_write_all_data")
    limited = world.relay("--store", postgres.url(server, user="limited"))
    limited.err.wait_match("event=store_schema_outdated .*ALTER TABLE twofold.garbage REPLICA IDENTITY FULL")
    with transaction(server, "SELECT count(*) FROM twofold.garbage"):
        owner, = relays(world, server.url, 1)
        world.pub(limited.uri, "c", "m").succeeds()
        owner.err.wait_match("event=store_upgrade_failed .*lock timeout")
        assert server.sql(IDENTITIES) == "dd"
    server.wait_sql(IDENTITIES, "ff")
    assert not limited.events("store_not_writable") and not owner.events("store_not_writable")


@with_servers
def test_failed_sweep_is_logged_and_retried_while_the_relay_serves(world, start):
    server = start()
    relay, = relays(world, server.url, 1)
    before_each(server, "DELETE ON twofold.message", "RAISE 'no deletions'")
    world.pub(relay.uri, "c", stdin=b"1\n2\n").succeeds()
    machine.channel(world, relay, "trim", "c", "--before", "2").succeeds()
    assert relay.err.wait_match("event=(\\w+) .*no deletions")[1] == b"store_sweep_failed"
    world.pub(relay.uri, "c", "3").succeeds()
    assert cat(world, relay) == b"2\n3\n"
    server.sql("DROP TRIGGER hook ON twofold.message")
    server.wait_sql("SELECT count(*) FROM twofold.message", 2)
    assert not relay.events("store_not_writable")


@with_servers
def test_trim_works_on_a_full_disk(world, start):
    server = start()
    with machine.small_disk(world, "2m"):
        os.chmod(world.folder, 0o711)
        shutil.chown(world.path("disk"), postgres.ACCOUNT.get("user", os.geteuid()))
        server.sql(f"CREATE TABLESPACE small LOCATION '{world.path('disk')}'")
        reload(server, "default_tablespace", "small")
        relay, = relays(world, server.url, 1)
        world.pub(relay.uri, "c", "--count", "200", "--size", "1000").succeeds()
        machine.fill_disk(world)
        pub = world.pub(relay.uri, "c", "--count", "100", "--size", "1000")
        pub.err.wait_for("store_full")
        machine.channel(world, relay, "trim", "c", "--before", "201").succeeds()
        server.wait_sql("SELECT count(*) FROM twofold.message WHERE seq <= 200", 0)
        server.stop()


@with_servers
def test_refused_trim_does_not_advise_a_trim(world, start):
    server = start()
    relay, = relays(world, server.url, 1)
    world.pub(relay.uri, "c", stdin=b"1\n2\n3\n").succeeds()
    before_each(server, "UPDATE ON twofold.channel", "RAISE disk_full")
    trim = machine.channel(world, relay, "trim", "c", "--before", "3")
    text = trim.err.wait_match("store_full: (.*)\n")[1]
    assert b"free space on its disk" in text and b"trim" not in text, text
    server.sql("DROP TRIGGER hook ON twofold.channel")
    trim.succeeds()


@with_servers
def test_restore_into_a_database_in_use_is_refused(world, start):
    server = start()
    relay, = relays(world, server.url, 1)
    server.sql("INSERT INTO twofold.store (version) VALUES (1)")  # what pg_restore does after its errors
    other = world.twofold("relay", "--listen", "127.0.0.1:0", "--print-uri", "--data", "other", "--store", server.url)
    machine.until(lambda: other.out.lines or not other.is_running())
    assert not other.out.lines and "restore again" in other.ends(lib.NEGATIVE)[1]
    relay.err.wait_match("event=store_not_writable .*several rows")
    assert readiness(world)[0] == 503 and not relay.events("store_writable")


@with_servers
def test_replies_in_large_tls_records_are_read(world, start):
    """libpq 16.4 reads such a record only in part. tests/interop/test_current_libraries.py runs this test with it."""
    server = start()
    writer = world.relay("--store", server.url)
    sizes = (4000,) if lib.QUICK else range(2000, 7000, 500)
    for size in sizes:
        world.pub(writer.uri, f"c{size}", "--count", "7", "--size", str(size)).succeeds()
    proxy = TlsProxy(world, server)
    for size in sizes:  # libpq's buffer grows, so each size gets new connections
        relay, = relays(world, proxy.url, 1)
        assert cat(world, relay, f"c{size}").count(b"\n") == 7
        assert not relay.events("store_not_writable")
        machine.stop(relay)


@lib.long
@with_servers
def test_long_snapshot_is_reported(world, start):
    server = start("fsync = off")
    relay, = relays(world, server.url, 1)
    with transaction(server, "SELECT 1 FROM twofold.store"):
        world.pub(relay.uri, "c", "--count", "2100", "--max-in-flight", "1").succeeds()
        relay.err.wait_match("event=store_slowed .*pg_dump")
    world.pub(relay.uri, "c", "--count", "2100", "--max-in-flight", "1").succeeds()
    assert len(relay.events("store_slowed")) == 1


def test_only_a_postgres_store_needs_libpq(world: lib.World) -> None:
    postgres.require_support()
    world.env["LD_LIBRARY_PATH"] = os.path.dirname(world.write("libpq.so.5", "not a library"))
    world.pub(world.relay().uri, "c", "x").succeeds()
    url = "postgresql://user@%2Fnonexistent/database"
    _, err = world.twofold("relay", "--listen", "127.0.0.1:0", "--store", url).ends(lib.USAGE)
    assert "PostgreSQL needs libpq 14 or later" in err and "libpq.so.5" in err, err


lib.main(globals())
