"""cat has the last release's output, diagnostics and exit codes, at a relay of either release and at a mirror."""
# sanitizers only in: all
import datetime
import json
import unittest.mock

import lib
import mirrors
import releases

NAMES = ("car/trimmed", "car/empty", "car/gone", "car/expired", "car/secret", "car/missing", "car/*", "*/t*", "none/*")
RANGES = ((), ("--from", "2", "--to", "3"), ("--from", "4", "-n", "5"), ("--from", "last"), ("--from", "99"),
          ("--from", "last", "--to", "8"), ("--from", "1h", "-n", "2"), ("--to", "1h"))
RULES = '[channel "car/secret"]\nwrite = any\nread = depot\n[channel "car/*"]\nwrite = any\nread = any\nmanage = any\n'


def fill(world, relay):
    """Returns a date between two of the messages."""
    def channel(verb, *arguments):
        world.twofold("channel", verb, "-i", world.key("pub"), relay.uri, *arguments).succeeds()

    for name, *options in (("car/trimmed", "--meta", "m"), ("car/gone",), ("car/secret",),
                           ("car/expired", "--expires", "1ms"), ("car/trimmed",)):
        last_ack = world.pub(relay.uri, name, "--count", "10", "--json", *options).succeeds().splitlines()[0]
    channel("create", "car/empty")
    channel("trim", "car/trimmed", "--before", "6")
    channel("trim", "car/gone", "--before", "11")
    return datetime.datetime.fromtimestamp((json.loads(last_ack)["timestamp"] - 1) / 1000, datetime.UTC).isoformat()


def outcome(program):
    return program.wait(), bytes(program.out.data), lib.without_notices(program.err.text())


def compare(world, relay, date):
    released = releases.binary(world)
    for name in NAMES:
        for options in (*RANGES, ("--from", date), ("--to", date)):
            arguments = ("cat", "-i", world.key("sub"), relay.uri, name, "--json", *options)
            world.programs.append(old := lib.Program([released, *arguments], env=world.env))
            assert outcome(world.twofold(*arguments)) == outcome(old), (name, options)


def start_home(world):
    return mirrors.start(world, "car", mirrors.peer(world, "depot", "relay = yes") + RULES)


def test_cat_equals_the_last_release_at_a_home_and_its_mirror(world):
    home = start_home(world)
    date = fill(world, home)
    compare(world, home, date)
    mirror = mirrors.mirror(world, home.uri, "read = any\nwrite = any\n")
    for name in ("car/trimmed", "car/empty", "car/gone", "car/expired", "car/secret"):
        mirrors.caught_up(world, home, mirror, name)
    compare(world, mirror, date)


def test_cat_equals_the_last_release_at_its_relay(world):
    released = releases.binary(world)
    with unittest.mock.patch.object(lib, "TWOFOLD", released):
        home = start_home(world)
    compare(world, home, fill(world, home))


releases.allow_build_time(globals())
lib.main(globals())
