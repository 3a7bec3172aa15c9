"""cat reads ahead through subscriptions: how far, and what happens when a channel changes during the read."""
import json
import os
import re

import lib
import postgres
from lib import NEGATIVE, OK, REFUSED

LARGE = lib.numbered_lines(1200, size=10_000)  # three times what cat may read ahead
RIGHTS = '[channel "p/a"]\nread = {}\nwrite = p\nmanage = p\n[channel "*"]\nread = p\nwrite = p\nmanage = p\n'


def write_config(world, reader="p"):
    peers = f'[peer "p"]\nkey = {world.id("pub")}\n[peer "s"]\nkey = {world.id("sub")}\n'
    return world.write("relay.conf", "[store]\nsegment_size = 1MiB\n" + peers + RIGHTS.format(reader))


def start(world, *options):
    """The channel p/a is large, and p/b has one message."""
    relay = world.relay("-c", write_config(world), *options, allow=())
    world.twofold("remote", "add", "r", relay.uri, "-i", world.key("pub")).succeeds()
    world.twofold("pub", "r", "p/a", stdin=b"\n".join(LARGE)).succeeds()
    world.twofold("pub", "r", "p/b", "small").succeeds()
    return relay


class StalledCat:
    """Its output has begun, and nobody reads it until finish()."""

    def __init__(self, world, *arguments):
        read_end, write_end = os.pipe()
        self.program = world.twofold("cat", "r", *arguments, stdout=write_end)
        os.close(write_end)
        self.pipe = os.fdopen(read_end, "rb")
        assert self.pipe.peek(1), self.program.err.wait_end()

    def finish(self, status):
        with self.pipe:
            lines = self.pipe.read().splitlines()
        return lines, self.program.ends(status)[1]


def deliveries(world):
    status = world.twofold("status", "--data", world.path("relay"), "--json").succeeds()
    return json.loads(status)["totals"]["delivered"]


def recreate(world, channel):
    world.twofold("channel", "delete", "r", channel).ends(OK)
    world.twofold("pub", "r", channel, stdin=b"other\n" * 2000).succeeds()


def withdraw_right(world):
    write_config(world, reader="s")
    world.twofold("reload", "--data", world.path("relay")).ends(OK)


def test_messages_that_come_during_the_read_are_not_printed(world):
    start(world)
    cats = StalledCat(world, "p/a"), StalledCat(world, "p/*")
    for channel in ("p/a", "p/b", "p/c"):
        world.twofold("pub", "r", channel, "late").succeeds()
    assert cats[0].finish(OK) == (LARGE, "")
    assert cats[1].finish(OK) == ([*LARGE, b"small"], "")


def test_channel_that_is_recreated_or_forbidden_during_its_read_ends_there(world):
    start(world)
    for change, code in ((lambda: recreate(world, "p/a"), "channel_not_found"),
                         (lambda: withdraw_right(world), "forbidden")):
        alone, pattern = StalledCat(world, "p/a"), StalledCat(world, "p/*")
        change()
        lines, err = alone.finish(REFUSED)
        assert len(lines) < len(LARGE) and lines == LARGE[:len(lines)], len(lines)
        assert re.fullmatch(f"twofold cat: refused: {code}: .+\n", err), err
        lines, err = pattern.finish(OK)
        assert len(lines) < len(LARGE) and lines == [*LARGE[:len(lines) - 1], b"small"], len(lines)
        assert re.fullmatch(f"twofold cat: p/a: skipped: {code}: .+\n", err), err
        world.twofold("channel", "delete", "r", "p/a").ends(OK)
        world.twofold("pub", "r", "p/a", stdin=b"\n".join(LARGE)).succeeds()


def test_channel_that_is_recreated_before_its_turn_is_reported(world):
    start(world)
    cat = StalledCat(world, "p/*")
    recreate(world, "p/b")
    assert cat.finish(NEGATIVE) == (LARGE, "twofold cat: p/b: the channel was recreated while it was being read\n")


def test_trim_during_the_read_is_a_gap(world):
    start(world)
    cat = StalledCat(world, "p/a", "--to", "1100")
    world.twofold("channel", "trim", "r", "p/a", "--before", "1150").succeeds()
    lines, err = cat.finish(NEGATIVE)
    assert lines == LARGE[:len(lines)] and err == f"twofold cat: gap: trimmed: seq {len(lines) + 1} to 1100\n", err


def test_read_continues_after_a_restart_of_the_relay(world):
    relay = start(world)
    cat = StalledCat(world, "p/*")
    relay.kill()
    world.relay("-c", write_config(world), allow=(), listen=relay.address)
    assert cat.finish(OK) == ([*LARGE, b"small"], "")


@postgres.with_servers
def test_read_that_stalls_without_its_database_says_so_and_continues(world, start_server):
    server = start_server()
    start(world, "--store", server.url)
    cat = StalledCat(world, "p/*")
    server.stop()
    output = lib.Output(cat.pipe.raw)
    cat.program.err.wait_match("waiting: .*unavailable")
    server.start()
    cat.program.succeeds()
    assert output.wait_end().endswith(LARGE[-1] + b"\nsmall\n")


def test_held_channel_says_that_it_waits(world):
    relay = world.relay("-c", world.write("held.conf", '[channel "held"]\nread = any\nwrite = any\nmetered = no\n'))
    world.pub(relay.uri, "held", "x").succeeds()
    cat = world.twofold("cat", "-i", world.key("sub"), relay.uri + "?uplinks=lo&metered=lo", "held")
    cat.err.wait_for("twofold cat: waiting: ")
    assert cat.out.text() == ""


def test_next_channels_are_read_while_the_output_waits(world):
    start(world)
    world.twofold("pub", "r", "q/a", stdin=b"\n".join(LARGE[:30])).succeeds()
    for name in "bcde":
        world.twofold("pub", "r", "q/" + name, name).succeeds()
    cat = StalledCat(world, "q/*")
    lib.until(lambda: deliveries(world) == 34)
    assert cat.finish(OK) == ([*LARGE[:30], b"b", b"c", b"d", b"e"], "")


def test_nothing_is_fetched_beyond_a_count_or_a_sequence_number(world):
    start(world)
    for arguments, count in ((("p/a", "-n", "1"), 1), (("p/a", "--from", "7", "--to", "9"), 3), (("p/*", "-n", "2"), 2),
                             (("p/*", "--from", "last"), 2), (("p/a", "--from", "1h", "-n", "1"), 1)):
        before = deliveries(world)
        assert len(world.twofold("cat", "r", *arguments).succeeds().splitlines()) == count, arguments
        assert deliveries(world) - before == count, arguments


lib.main(globals())
