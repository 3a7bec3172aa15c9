"""Relays on PostgreSQL while relays, backends and servers fail (S13)."""
# sanitizers only in: all
# takes long
import contextlib
import json
import os
import signal
import subprocess

import admin
import lib
import machine
import postgres
from postgres import any_of, cat, objects, relays, with_servers, write
from postgres_proxies import Pooler, TlsProxy

WAITING = "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"


def readiness(world, data="relay0"):
    return admin.request(admin.Admin(world, data).socket, "/readyz")


def synchronous_pair(start):
    primary = start()
    standby = start(primary=primary)
    primary.require_standby()
    primary.wait_sql("SELECT sync_state FROM pg_stat_replication", "sync")
    return primary, standby


class Race:
    """Three publishers send the same ids through different relays, and a subscriber follows on each relay."""
    STEP = 200 if lib.QUICK else 600

    def __init__(self, world, store):
        self.world, self.store = world, store
        self.relays = relays(world, store, 3)
        uris = [any_of(*self.relays[first:], *self.relays[:first]) for first in range(3)]
        self.subs = [world.sub(uri, "c", "--from", "first", "--json") for uri in uris]
        self.pubs = [world.pub(uri, "c", "--id-from", "line", "--json", "--max-in-flight", "8", stdin=subprocess.PIPE)
                     for uri in uris]
        self.sent = 0
        self.during(lambda: None)

    def during(self, fault):
        """Injects the fault while sends are in flight, and waits until they are all acked and delivered."""
        before, self.sent = self.sent, self.sent + self.STEP
        for pub in self.pubs:
            write(pub, *(b"%d" % number for number in range(before, self.sent)))
        self.pubs[0].out.wait_lines(before + 20)
        fault()
        for client in self.pubs + self.subs:
            client.out.wait_lines(self.sent)

    def restart(self, number):
        self.relays[number] = self.world.relay("--store", self.store, listen=self.relays[number].address,
                                               data=f"relay{number}")

    def check(self):
        stored = objects(cat(self.world, self.relays[0], "c", "--json"))
        assert [(line["seq"], line["body"]) for line in stored] == [(n + 1, str(n)) for n in range(self.sent)]
        for pub in self.pubs:
            pub.process.stdin.close()
            acks = {ack["client_id"]: (ack["seq"], ack["id"]) for ack in objects(pub.ends(lib.OK)[0])}
            assert acks == {line["client_id"]: (line["seq"], line["id"]) for line in stored}
        for sub in self.subs:
            assert [line["id"] for line in objects(sub.out.data)] == [line["id"] for line in stored]
        for relay in self.relays:
            assert not relay.events("commits_lost") and not relay.events("history_changed")
            machine.stop(relay)


@with_servers
def test_racing_clients_through_kills_and_a_promotion(world, start):
    primary, standby = synchronous_pair(start)
    race = Race(world, postgres.url(primary, standby))

    def kill_backend():
        machine.until(lambda: any(kill(pid) for pid in primary.backends()))

    def kill(pid):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
            return True

    def restart_primary():
        primary.kill()
        primary.start()

    def promote():
        primary.kill()
        standby.promote()

    for number in range(3):
        race.during(race.relays[number].kill)
        race.restart(number)
    race.during(lambda: primary.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity "
                                    "WHERE application_name = 'twofold'"))
    for fault in kill_backend, restart_primary, promote:
        race.during(fault)
    race.check()


test_racing_clients_through_kills_and_a_promotion.hang = 400


def check_failover_behind_poolers(world, start, loses_pooler, options=""):
    primary = start()
    standby = start(primary=primary)
    defaults = "server_login_retry = 15"
    with Pooler(primary, defaults) as first, Pooler(standby, defaults) as second:
        url = postgres.url(primary, standby).replace("port=5432", "port=6432") + options
        relay, = relays(world, url, 1)
        world.pub(relay.uri, "c", "before").succeeds()
        standby.wait_sql("SELECT count(*) FROM twofold.message", 1)
        postgres.run(postgres.program("psql"), "-Xc", "SELECT", second.url)  # the pooler now remembers a standby
        if loses_pooler:
            first.process.kill()
        primary.stop()
        relay.err.wait_for("event=store_not_writable")
        standby.promote()
        world.pub(relay.uri, "c", "after").ends(lib.OK)
        machine.stop(relay)
        relay, = relays(world, url, 1)
        assert cat(world, relay) == b"before\nafter\n"


@with_servers
def test_relay_follows_a_promotion_when_the_first_pooler_dies_with_its_server(world, start):
    check_failover_behind_poolers(world, start, True, "&target_session_attrs=read-write")


@with_servers
def test_relay_follows_a_promotion_when_the_first_pooler_outlives_its_server(world, start):
    check_failover_behind_poolers(world, start, False)


@with_servers
def test_options_of_the_url_keep_their_meaning(world, start):
    primary = start()
    standby = start(primary=primary, port=5433)
    hosts = f"host={standby.folder},{primary.folder}"
    world.env["PGSERVICEFILE"] = world.write("services", f"[both]\n{hosts}\nport=5433,5432\n")
    base = "postgresql:///postgres?user=postgres&"
    working = f"{hosts}&port=5433,", "service=both", "service=both&target_session_attrs=primary"
    for number, options in enumerate(working):
        relay, = relays(world, f"{base}{options}&application_name=it%27s%20%5C{number}", 1)
        primary.wait_sql(f"SELECT count(*) FROM pg_stat_activity WHERE application_name = 'it''s \\{number}'", 2)
        machine.stop(relay)
    primary.sql("CREATE DATABASE empty")
    standby.wait_sql("SELECT count(*) FROM pg_database WHERE datname = 'empty'", 1)
    for options, cause in (("dbname=empty&target_session_attrs=any", "in a read-only transaction"),
                           ("target_session_attrs=best", 'target_session_attrs value: "best"'),
                           ("port=1,2,3", "3 port numbers to 2 hosts"),
                           ("options=-cdefault_transaction_read_only%3Don", "session is read-only")):
        url = f"{base}service=both&{options}"
        refused = world.twofold("relay", "--data", "r", "--listen", "127.0.0.1:0", "--store", url)
        assert cause in refused.ends(1)[1], refused.err.text()


@with_servers
def test_silent_connection_to_the_database_is_probed_within_seconds(world, start):
    server = start()
    proxy = TlsProxy(world, server)
    remote = f"0100007F:{proxy.listener.getsockname()[1]:04X}"

    def keepalives():
        """The seconds until the kernel's next probe, once both connections are idle."""
        with open("/proc/net/tcp", encoding="ascii") as table:
            timers = [row[5].split(":") for row in map(str.split, table) if row[2:4] == [remote, "01"]]
        due = [int(ticks, 16) / 100 for kind, ticks in timers if kind == "02"]
        return len(due) == 2 and due

    for options, least, most in ("", 0, 5), ("&keepalives_idle=3000", 2000, 3000):
        relay, = relays(world, proxy.url + options, 1)
        assert all(least <= seconds <= most for seconds in machine.until(keepalives))
        machine.stop(relay)


@with_servers
def test_frozen_relay_that_commits_late_changes_nothing(world, start):
    server = start()
    first, second = relays(world, server.url, 2)
    pub = world.pub(any_of(first, second), "c", "--json", stdin=subprocess.PIPE)
    lines = lib.numbered_lines(3000)
    write(pub, lines[0])
    pub.out.wait_lines(1)
    metrics = admin.Admin(world, "relay0").metrics
    with subprocess.Popen([postgres.program("psql"), "-XqAt", server.url], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True) as session:
        print("BEGIN; SELECT 1 FROM twofold.channel FOR UPDATE;", file=session.stdin, flush=True)
        session.stdout.readline()
        write(pub, *lines[1:2000])
        machine.until(lambda: metrics()["sends_in_flight"] > 0 or pub.err.text())
        first.signal(signal.SIGSTOP)
    write(pub, *lines[2000:])
    pub.out.wait_lines(3000)
    first.signal(signal.SIGCONT)
    machine.until(lambda: metrics()["sends_in_flight"] == 0)
    assert sorted(ack["seq"] for ack in objects(pub.out.data)) == list(range(1, 3001))
    for relay in first, second:
        lib.same_lines(cat(world, relay), lines, "cat")


@with_servers
def test_client_does_not_fail_over_to_another_store(world, start):
    first, = relays(world, start().url, 1)
    other = world.relay("--store", start().url)
    pub = world.pub(any_of(first, other), "c", "--json", stdin=subprocess.PIPE)
    write(pub, b"one")
    pub.out.wait_lines(1)
    stored, absent = (first, other) if machine.channel(world, first, "ls", "--json").succeeds() else (other, first)
    stored.kill()
    write(pub, b"two")
    pub.err.wait_match("does not share a store")
    assert objects(machine.channel(world, absent, "ls", "--json").succeeds()) == []


@with_servers
def test_publisher_leaves_a_relay_that_has_lost_the_database(world, start):
    server = start()
    server.sql("CREATE ROLE cut LOGIN SUPERUSER")
    cut = world.relay("--store", postgres.url(server, user="cut"))
    healthy, = relays(world, server.url, 1)
    server.sql("ALTER ROLE cut NOLOGIN; COMMIT; SELECT pg_terminate_backend(pid) FROM pg_stat_activity "
               "WHERE usename = 'cut'")
    cut.err.wait_for("event=store_not_writable")
    world.pub(any_of(cut, healthy), "c", "m").succeeds()
    assert cat(world, healthy) == b"m\n"


@with_servers
def test_relay_refuses_while_the_database_is_down_and_recovers(world, start):
    server = start()
    relay, = relays(world, server.url, 1)
    sub = world.sub(relay.uri, "c", "--from", "first")
    pub = world.pub(relay.uri, "c", "--json", stdin=subprocess.PIPE)
    write(pub, b"before")
    sub.out.wait_lines(1)
    assert readiness(world)[0] == 200
    server.stop(signal.SIGINT)
    relay.err.wait_for("event=store_not_writable")
    status, body = readiness(world)
    assert status == 503 and "PostgreSQL" in body, body
    write(pub, b"during")
    pub.err.wait_for("unavailable")
    newcomer = world.pub(relay.uri, "other", "m")
    newcomer.err.wait_for("unavailable")
    server.start()
    sub.out.wait_lines(2)
    newcomer.succeeds()
    assert sub.out.data == b"before\nduring\n" and readiness(world)[0] == 200 and relay.events("store_writable")
    server.stop()
    machine.stop(relay)


@with_servers
def test_send_with_an_unknown_outcome_waits_until_the_store_knows(world, start):
    """Its backend is ended while it waits for the standby. The row is then visible, but not yet safe."""
    primary, standby = synchronous_pair(start)
    relay, = relays(world, primary.url, 1)
    pub = world.pub(relay.uri, "c", "--json", stdin=subprocess.PIPE)
    write(pub, b"one")
    pub.out.wait_lines(1)
    standby.stop()
    write(pub, b"two")
    primary.wait_sql(WAITING, "t")
    primary.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
    assert primary.sql("SELECT count(*) FROM twofold.message") == "2"
    primary.wait_sql(WAITING, "t")
    assert readiness(world)[0] == 503
    primary.sql("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
    machine.until(lambda: "does not answer" in readiness(world)[1])
    assert pub.out.lines == 1 and "refused" not in pub.err.text()
    standby.start()
    pub.out.wait_lines(2)
    assert [(ack["seq"], ack["duplicate"]) for ack in objects(pub.out.data)] == [(1, False), (2, False)]


def lose_commits(world, start, overwritten):
    primary = start()
    standby = start(primary=primary)
    relay, = relays(world, postgres.url(primary, standby), 1)
    for channel in "c", "whole":
        world.pub(relay.uri, channel, "kept").succeeds()
    epochs = {name: machine.info(world, relay, name)["epoch"] for name in ("c", "whole")}
    standby.wait_sql("SELECT count(*) FROM twofold.message", 2)
    standby.stop(signal.SIGINT)
    sub = world.sub(relay.uri, "c", "--from", "first", "--durable", "d")
    for channel in "c", "young":
        world.pub(relay.uri, channel, "lost").succeeds()
    epochs["young"] = machine.info(world, relay, "young")["epoch"]
    sub.out.wait_lines(2)
    relay.signal(signal.SIGSTOP)
    primary.stop()
    standby.start()
    standby.promote()
    if overwritten:
        world.pub(world.relay("--store", standby.url).uri, "c", stdin=b"x\ny\n").succeeds()
    relay.signal(signal.SIGCONT)
    relay.err.wait_match("event=commits_lost channels=2 ")
    sub.err.wait_for("epoch")
    ack = json.loads(world.pub(relay.uri, "c", "new", "--json").succeeds())
    sub.out.wait_for("new\n")
    assert sub.out.data == b"kept\nlost\nkept\n" + (b"x\ny\n" if overwritten else b"") + b"new\n", sub.out.data
    assert ack["seq"] == (4 if overwritten else 2)
    assert [name for name, epoch in epochs.items() if machine.info(world, relay, name)["epoch"] == epoch] == ["whole"]
    machine.stop(relay)


@with_servers
def test_lost_commits_start_a_new_epoch(world, start):
    lose_commits(world, start, overwritten=False)


@with_servers
def test_lost_commits_are_noticed_after_their_seqs_were_reused(world, start):
    lose_commits(world, start, overwritten=True)


@with_servers
def test_relay_does_not_move_to_another_store(world, start):
    first, other = start(), start()
    machine.stop(world.relay("--store", other.url))
    relay, = relays(world, postgres.url(first, other), 1)
    first.stop()
    machine.until(lambda: "different store" in readiness(world)[1])
    first.start()
    world.pub(relay.uri, "c", "m").succeeds()
    assert first.sql("SELECT count(*) FROM twofold.message") == "1"


@with_servers
def test_full_database_refuses_sends_and_serves_reads(world, start):
    server = start()
    relay, = relays(world, server.url, 1)
    world.pub(relay.uri, "c", "one").succeeds()
    server.sql("CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE disk_full; END $$; "
               "CREATE TRIGGER no_room BEFORE INSERT ON twofold.message FOR EACH ROW EXECUTE FUNCTION fail()")
    pub = world.pub(relay.uri, "c", stdin=b"two\nthree\n")
    pub.err.wait_for("store_full")
    assert cat(world, relay) == b"one\n"
    server.sql("DROP TRIGGER no_room ON twofold.message")
    pub.succeeds()
    assert cat(world, relay) == b"one\ntwo\nthree\n"


lib.main(globals())
