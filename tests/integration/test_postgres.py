"""Several relays serve the same channels from PostgreSQL (S13)."""
import json
import os
import random
import signal
import subprocess

import lib
import machine
from postgres import cat, objects, relays, with_servers, write


@with_servers
def test_sends_on_one_relay_are_seen_on_another(world, start):
    a, b = relays(world, start().url, 2)
    sub = world.sub(b.uri, "c", "--from", "first", "--verify")
    lines = lib.numbered_lines(3000)
    world.pub(a.uri, "c", stdin=b"\n".join(lines[:2000]) + b"\n").succeeds()
    lib.same_lines(cat(world, b), lines[:2000], "cat right after the ack")
    world.pub(b.uri, "c", stdin=b"\n".join(lines[2000:]) + b"\n").succeeds()
    sub.out.wait_lines(3000)
    lib.same_lines(bytes(sub.out.data), lines, "sub")
    assert cat(world, a, "c", "--json") == cat(world, b, "c", "--json")
    large = [bytes([65 + number]) * 1000000 for number in range(6)]
    world.pub(a.uri, "large", stdin=b"\n".join(large) + b"\n").succeeds()
    lib.same_lines(cat(world, b, "large"), large, "cat")
    for relay in a, b:
        machine.stop(relay)


@with_servers
def test_s3_resend_on_another_relay_gets_the_original_ack(world, start):
    server = start()
    a, b = relays(world, server.url, 2)
    read_only = world.relay("--store", server.url, "-c", world.write(
        "read.conf", f"[peer \"other\"]\nkey = {world.id('other')}\n[channel \"c\"]\nread = any\nwrite = other\n"))
    ack = json.loads(world.pub(a.uri, "c", "--id", "one", "body", "--json").succeeds())
    assert not ack["duplicate"]

    def resend(relay):
        again = json.loads(world.pub(relay.uri, "c", "--id", "one", "body", "--json").succeeds())
        assert again["duplicate"] and all(again[key] == ack[key] for key in ("id", "seq", "timestamp"))
        assert "client_id_conflict" in world.pub(relay.uri, "c", "--id", "one", "other").ends(lib.REFUSED)[1]

    resend(b)
    resend(read_only)
    assert "forbidden" in world.pub(read_only.uri, "c", "new").ends(lib.REFUSED)[1]
    machine.channel(world, a, "close", "c").succeeds()
    machine.channel(world, a, "trim", "c", "--before", "2").succeeds()
    resend(b)
    assert "channel_closed" in world.pub(b.uri, "c", "new").ends(lib.REFUSED)[1]
    assert machine.info(world, b)["head"] == 1


@with_servers
def test_cursor_moves_between_relays(world, start):
    a, b = relays(world, start().url, 2)
    world.pub(a.uri, "c", stdin=b"1\n2\n3\n4\n").succeeds()
    assert world.sub(a.uri, "c", "--durable", "d", "--from", "first", "-n", "1").succeeds() == b"1\n"
    assert world.sub(b.uri, "c", "--durable", "d", "-n", "2").succeeds() == b"2\n3\n"
    assert world.sub(a.uri, "c", "--durable", "d", "-n", "1").succeeds() == b"4\n"
    world.sub(b.uri, "c", "--durable", "d", "--forget").succeeds()
    assert world.sub(a.uri, "c", "--durable", "d", "--from", "first", "-n", "1").succeeds() == b"1\n"


@with_servers
def test_pattern_finds_channels_of_other_relays(world, start):
    a, b = relays(world, start().url, 2)
    world.pub(a.uri, "cars/0", "0").succeeds()
    sub = world.sub(b.uri, "cars/*", "--from", "first", "--json")
    sub.out.wait_lines(1)
    for number in range(1, 5):
        world.pub(a.uri, f"cars/{number}", str(number)).succeeds()
    sub.out.wait_lines(5)
    assert sorted(line["body"] for line in objects(sub.out.data)) == list("01234")
    assert len(objects(machine.channel(world, b, "ls", "--json").succeeds())) == 5


@with_servers
def test_deletion_reaches_every_relay_and_frees_the_rows(world, start):
    server = start()
    a, b = relays(world, server.url, 2)
    world.pub(a.uri, "c", "--count", "5000").succeeds()
    epoch = machine.info(world, b)["epoch"]
    sub = world.sub(b.uri, "c", "--durable", "d", "--from", "5000")
    sub.out.wait_lines(1)
    machine.channel(world, a, "delete", "c").succeeds()
    assert sub.wait() != 0 and "deleted" in sub.err.text()
    server.wait_sql("SELECT count(*) FROM (SELECT FROM twofold.message UNION ALL SELECT FROM twofold.key "
                    "UNION ALL SELECT FROM twofold.cursor) rows", 0)
    world.pub(b.uri, "c", "again").succeeds()
    assert cat(world, a) == b"again\n" and machine.info(world, a)["epoch"] != epoch
    server.sql("UPDATE twofold.garbage SET due = now()")  # a day later
    server.wait_sql("SELECT (SELECT count(*) FROM twofold.channel), (SELECT count(*) FROM twofold.garbage)", "1|0")


@with_servers
def test_retention_trims_by_count_size_and_age_and_forgets_keys(world, start):
    server = start()
    rights = "read = any\nwrite = any\nmanage = any\n"
    config = world.write("keep.conf", f'[channel "count"]\n{rights}max_count = 100\n[channel "size"]\n{rights}'
                                      f'max_bytes = 100kB\n[channel "age"]\n{rights}max_age = 1d\ndedup_age = 2d\n')
    a, b = relays(world, server.url, 2, "-c", config)
    for name in "count", "size":
        world.pub(a.uri, name, "--count", "1000", "--size", "1000").succeeds()
    for days, client_id in (3, "oldest"), (1.5, "old"), (0, "new"):
        assert not machine.is_duplicate(world, b, client_id, "age")
        for table in "message", "key":
            server.sql(f"UPDATE twofold.{table} SET stored_ms = stored_ms - {days} * 86400000 "
                       f"WHERE client_id = '{client_id}'")
    machine.stop(a)
    a = world.relay("--store", server.url, "-c", config, data="relay0")  # which applies its policies at once
    machine.until(lambda: machine.info(world, b, "count")["first"] == 901)
    machine.until(lambda: 90000 < machine.info(world, b, "size")["bytes"] <= 100000)
    server.wait_sql("SELECT count(*) FROM twofold.key WHERE client_id = 'oldest'", 0)
    machine.until(lambda: cat(world, b, "age") == b"new\n")
    server.wait_sql("SELECT count(*) <= 201 FROM twofold.message", "t")
    assert machine.is_duplicate(world, a, "old", "age") and not machine.is_duplicate(world, a, "oldest", "age")
    machine.channel(world, a, "forget-keys", "age").succeeds()
    assert not machine.is_duplicate(world, b, "new", "age")


class Model:
    """One channel, and commands whose results must not depend on the relay."""

    def __init__(self, world, dice):
        self.world, self.dice = world, dice
        self.reset()

    def reset(self):
        self.bodies, self.keys, self.first, self.cursor, self.closed = [], {}, 1, None, False

    def send(self, relay):
        start = self.dice.randrange(300)
        ids = [str(number) for number in range(start, start + self.dice.choice((1, 5, 150)))]
        pub = self.world.pub(relay.uri, "c", "--id-from", "line", "--json", stdin="\n".join([*ids, ""]).encode())
        new = [each for each in ids if each not in self.keys]
        if self.closed and new:
            pub.ends(lib.REFUSED)
            return
        self.keys.update((each, seq) for seq, each in enumerate(new, len(self.bodies) + 1))
        self.bodies += new
        acks = {ack["client_id"]: (ack["seq"], ack["duplicate"]) for ack in objects(pub.succeeds())}
        assert acks == {each: (self.keys[each], each not in new) for each in ids}

    def read(self, relay):
        assert cat(self.world, relay).decode().split() == self.bodies[self.first - 1:]

    def consume(self, relay):
        seq = self.cursor or self.first
        if self.first <= seq <= len(self.bodies):
            sub = self.world.sub(relay.uri, "c", "--durable", "d", "--from", "first", "-n", "1")
            assert sub.succeeds().decode().split() == [self.bodies[seq - 1]]
            self.cursor = seq + 1

    def change(self, relay):
        verb = self.dice.choice(("trim", "trim", "forget-keys", "close", "delete"))
        before = self.dice.randint(self.first, len(self.bodies) + 1)
        machine.channel(self.world, relay, verb, "c", *(["--before", str(before)] if verb == "trim" else [])).succeeds()
        self.first = before if verb == "trim" else self.first
        self.keys = {} if verb == "forget-keys" else self.keys
        self.closed = self.closed or verb == "close"
        if verb == "delete":
            self.reset()
            machine.channel(self.world, relay, "create", "c").succeeds()


@with_servers
def test_random_commands_on_random_relays_match_a_model(world, start):
    dice = random.Random(int(os.environ.get("TF_SEED", "1")))
    cluster = relays(world, start().url, 3)
    model = Model(world, dice)
    machine.channel(world, cluster[0], "create", "c").succeeds()
    for relay in cluster:  # these keep the channel in each relay's memory
        world.sub(relay.uri, "*", "--from", "first")
    for _ in range(30 if lib.QUICK else 80):
        dice.choice((model.send, model.send, model.read, model.consume, model.change))(dice.choice(cluster))
    for relay in cluster:
        machine.stop(relay)


@with_servers
def test_lost_notification_only_delays_a_message(world, start):
    """The relay that commits may die before it notifies the others."""
    server = start()
    relay, = relays(world, server.url, 1)
    pub = world.pub(relay.uri, "c", stdin=subprocess.PIPE)
    sub = world.sub(relay.uri, "c", "--from", "first")
    write(pub, b"one")
    sub.out.wait_lines(1)
    server.sql("SELECT twofold.commit_group(1, ARRAY[id], '{0}', '{0}', '{0}', '{0}', '{0}', "
               "ARRAY[repeat('o', 32)::bytea], '{id}', '{\"\"}', '{two}', '{}', '{}', '{}', '{}', '{}', '{}', '{}') "
               "FROM twofold.channel")
    sub.out.wait_lines(2)
    assert sub.out.data == b"one\ntwo\n"


@with_servers
def test_late_commits_of_an_earlier_history_are_ignored(world, start):
    """A relay repeats a group after the channel got a new epoch, or after its keys were forgotten."""
    server = start()
    relay, = relays(world, server.url, 1)
    world.pub(relay.uri, "c", "one").succeeds()
    machine.channel(world, relay, "forget-keys", "c").succeeds()
    outcomes = server.sql("SELECT (twofold.commit_group(1, ARRAY[id], '{0}', '{0}', '{0}', ARRAY[head_ms - 3600000], "
                          "'{0}', '{o}', '{id}', '{m}', '{two}', '{confirm,trim}', ARRAY[id, id], '{7,7}', '{2,2}', "
                          "'{0,0}', '{o,o}', '{d,d}')).outcome FROM twofold.channel")
    assert outcomes.split() == ["5", "0", "0"]
    assert cat(world, relay) == b"one\n" and not machine.info(world, relay)["cursors"]


@with_servers
def test_missing_row_is_a_gap(world, start):
    server = start()
    relay, = relays(world, server.url, 1)
    world.pub(relay.uri, "c", stdin=b"1\n2\n3\n4\n5\n").succeeds()
    server.sql("DELETE FROM twofold.message WHERE seq = 2; UPDATE twofold.message SET origin = '' WHERE seq = 4")
    sub = world.sub(relay.uri, "c", "--from", "first")
    sub.out.wait_lines(3)
    sub.signal(signal.SIGINT)
    sub.wait()
    assert sub.out.data == b"1\n3\n5\n" and sub.err.text().count("damaged") >= 2, sub.err.text()


lib.main(globals())
