"""compress=yes with relays of the earlier releases, which get plain data."""
# takes long
# only in: all
import json

import lib
import releases
import telemetry

DATA = b"".join(line + b"\n" for line in telemetry.readings(500))


def check_plain(world, commit):
    relay = lib.Relay([releases.binary(world, commit), "relay", "--listen", "127.0.0.1:0", "--print-uri", "--accept",
                       "any", "--data", world.path("relay")], world.env)
    world.programs.append(relay)
    uri = relay.uri + "?compress=yes"
    err = world.pub(uri, "c", "--json", "--stats", "-v", stdin=DATA).ends(lib.OK)[1]
    stats = json.loads(next(line for line in err.splitlines() if '"traffic"' in line))
    assert "ignores compress=" in err and not stats["traffic"]["compress"]
    assert world.sub(uri, "c", "--from", "first", "-n", "500").ends(lib.OK)[0] == DATA


def test_relay_of_0_1_gets_plain_data(world):
    check_plain(world, releases.RELEASE_0_1)


def test_relay_of_0_2_gets_plain_data(world):
    check_plain(world, releases.RELEASE_0_2)


releases.allow_build_time(globals())
lib.main(globals())
