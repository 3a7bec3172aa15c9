"""The work that a relay causes in PostgreSQL follows the request, and not the length of the history."""
import lib
import machine
import postgres_history as history
import python_package
import releases
from postgres import cat, load_dump, objects, with_servers

ONE = "cars/0/0/0"
FIRST_PAGE = 32
SIZE = history.CLIENT_ID + history.BODY
SETTINGS = history.SETTINGS + "fsync = off\nautovacuum = off"
TRACK_ALL = "\npg_stat_statements.track = all\npg_stat_statements.track_planning = on"
LONE = 50  # messages


def fill(server, channels, rounds):
    history.create(server, channels, rounds)
    history.append(server, rounds)
    server.sql("VACUUM ANALYZE")
    history.reset_work(server)


def depot(world, start, channels, rounds):
    server = start(SETTINGS)
    relay = world.relay("--store", server.url)
    fill(server, channels, rounds)
    return server, relay


def rows_for_one_message(world, server, relay, seq):
    history.reset_work(server)
    message, = objects(cat(world, relay, ONE, "--from", str(seq), "--to", str(seq), "--json"))
    assert message["seq"] == seq
    return history.work(server, "read_page").rows


@with_servers
def test_pages_are_long_only_for_a_long_read(world, start):
    server, relay = depot(world, start, 1, 3000)
    assert 0 < rows_for_one_message(world, server, relay, 1000) < 100
    history.reset_work(server)
    assert [message["seq"] for message in objects(cat(world, relay, ONE, "--json"))] == list(range(1, 3001))
    work = history.work(server, "read_page")
    assert work.rows / work.statements > 100, work


@with_servers
def test_short_channel_is_read_in_one_page(world, start):
    server, relay = depot(world, start, 1, 500)
    assert rows_for_one_message(world, server, relay, 1) >= 500


@with_servers
def test_pages_grow_with_more_channels_than_the_cache_holds(world, start):
    released = releases.binary(world)
    server, _ = depot(world, start, 301, 1)
    server.sql(f"UPDATE twofold.channel SET name = 'parked/' || id WHERE name LIKE 'cars/%' AND name <> '{ONE}'")
    history.append(server, 2000)
    relay = world.relay("--store", server.url, data="renamed")
    # The last release's cat uses `read`, which ends exactly with the page. A subscription may go on to the next one.
    first_page = releases.run(world, released, "cat", "-i", world.key("sub"), relay.uri, ONE, "--to", str(FIRST_PAGE))
    assert first_page.succeeds().count(b"\n") == FIRST_PAGE
    assert cat(world, relay, "parked/*").count(b"\n") == 300
    assert rows_for_one_message(world, server, relay, FIRST_PAGE + 1) > FIRST_PAGE


@with_servers
def test_keys_are_counted_without_reading_each(world, start):
    server, relay = depot(world, start, 4, 5000)
    assert machine.info(world, relay, ONE)["keys"] == 5000
    assert 0 < history.work(server, "WITH live").buffers < 120
    server.sql("DELETE FROM twofold.key WHERE seq % 5 <> 0")
    assert machine.info(world, relay, ONE)["keys"] == 1000


@with_servers
def test_search_is_exact_and_cheap_near_the_first_message(world, start):
    server, _ = depot(world, start, 1, 20000)
    wrong = server.sql("SELECT count(*) FROM twofold.message WHERE (seq < 100 OR seq % 499 = 0 OR seq > 19990) AND "
                       "(twofold.find_seq(channel, stored_ms, false), twofold.find_seq(channel, stored_ms + 1, false), "
                       f"twofold.find_seq(channel, (20001 - seq) * {SIZE}, true)) <> (seq, seq + 1, seq)")
    assert wrong == "0"
    history.reset_work(server)
    server.sql(f"SELECT twofold.find_seq(id, appended_bytes - n % 4 * {SIZE}, true) "
               f"FROM twofold.channel, generate_series(1, 500) n WHERE name = '{ONE}'")
    assert 0 < history.work(server, "find_seq").buffers / 500 < 20


@with_servers
def test_functions_of_release_0_5_work_until_the_owner_replaces_them(world, start):
    releases.unpack(world, releases.ARCHIVES["0_5"])
    server = load_dump(world, start(SETTINGS))
    fill(server, 1, 2000)
    version = server.sql("SELECT version FROM twofold.store")
    server.sql("CREATE ROLE guest LOGIN; GRANT USAGE ON SCHEMA twofold TO guest; "
               "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA twofold TO guest")
    guest = world.relay("--store", server.url.replace("user=postgres", "user=guest"), "--accept", "any", data="guest")
    assert rows_for_one_message(world, server, guest, 1) >= 512
    owner = world.relay("--store", server.url, "--accept", "any")
    assert rows_for_one_message(world, server, guest, 1000) < 100
    world.pub(guest.uri, ONE, "last").succeeds()
    assert cat(world, guest, ONE) == cat(world, owner, ONE) == (b"x" * history.BODY + b"\n") * 2000 + b"last\n"
    assert server.sql("SELECT version FROM twofold.store") == version


def send_alone(world, server, relay):
    """Returns how many of the messages took the statement for groups."""
    history.reset_work(server)
    world.pub(relay.uri, "c", "--count", str(LONE), "--max-in-flight", "1").succeeds()
    return history.work(server, "^WITH target").statements


@with_servers
def test_lone_commit_is_not_planned_again_and_scans_no_table(world, start):
    """The plans are made while the tables are empty."""
    server = start(SETTINGS + TRACK_ALL)
    relay = world.relay("--store", server.url)
    server.sql("VACUUM ANALYZE")
    world.pub(relay.uri, "c", "--count", "10", "--max-in-flight", "1").succeeds()
    history.create(server, 4000, 1)
    history.append(server, 1)
    server.sql("INSERT INTO twofold.cursor SELECT id, epoch, 1, 0, changed, sha256(''), 'd' FROM twofold.channel")
    world.pub(relay.uri, "c", "the relay has read these changes").succeeds()
    assert send_alone(world, server, relay) < LONE / 5
    for function, buffers in ("twofold.commit_group", 70), ("twofold.changes_with_positions", 30):
        work = history.work(server, function)
        assert work.statements >= LONE and work.buffers / work.statements < buffers, work
        assert history.plans(server, function) < LONE / 5


@with_servers
def test_lone_commit_takes_the_short_path_once_the_owner_has_started(world, start):
    releases.unpack(world, releases.ARCHIVES["0_8"])
    server = load_dump(world, start(SETTINGS + TRACK_ALL))
    server.sql("CREATE EXTENSION pg_stat_statements")
    server.sql("CREATE ROLE guest LOGIN IN ROLE pg_read_all_data, pg_write_all_data")
    guest = world.relay("--store", server.url.replace("user=postgres", "user=guest"), "--accept", "any", data="guest")
    assert send_alone(world, server, guest) >= LONE
    machine.stop(world.relay("--store", server.url, "--accept", "any"))
    assert send_alone(world, server, guest) < LONE / 5
    assert history.work(server, r"twofold.changes\(").statements < LONE / 5
    assert cat(world, guest).count(b"\n") == 2 * LONE


@lib.long
@with_servers
def test_copy_joins_short_blocks(world, start):
    channels, rounds = 600, 3  # with so many channels, each update of the index adds a block to each
    for number in range(rounds):
        relay = world.relay()
        program = ("import sys, twofold\nwith twofold.connect(sys.argv[1], identity=sys.argv[2]) as relay:\n"
                   f" for n in range({channels}):\n  relay.publish(f'c/{{n}}', '{number}' * 500)")
        python_package.start(world, "-c", program, relay.uri, world.key("pub")).succeeds()
        machine.stop(relay)
    server = start(SETTINGS)
    server.sql("CREATE EXTENSION pg_stat_statements")
    world.twofold("store", "copy", "--data", "relay", server.url).succeeds()
    assert history.work(server, "^INSERT INTO twofold.message")[:2] == (channels, channels * rounds)
    assert cat(world, world.relay("--store", server.url), "c/7").split() == [b"%d" % n * 500 for n in range(rounds)]


releases.allow_build_time(globals())
lib.main(globals())
