"""The client, relay, mesh member, vehicle and depot of release 0.3 work with this build's (tests/compat/README.md)."""
# takes long
# only in: ci extra
import json
import random

import lib
import postgres
import release_fleet
import releases
import test_compat_wire_0_2 as shared
from test_compat_wire_0_2 import NEW, client, old

shared.RELEASE = releases.RELEASE_0_3
TESTS = dict(vars(shared))
# Since 0.3 a large message travels in parts, so a reload need not close the session to discard it.
del TESTS["test_reload_discards_a_whole_message_that_is_queued_for_a_released_subscriber"]


def check_fleet(world, **binaries):
    fleet = release_fleet.Fleet(world, **binaries)
    fleet.fill()
    fleet.resume()
    body = random.Random(1).randbytes(300000).hex().encode() + b"\n"  # compressible, and sent in parts
    pub = client(world, fleet.vehicle.binary, "pub", "tuned", "large", "--json", "--stats", key="bob", stdin=body)
    assert json.loads(pub.ends(lib.OK)[1].splitlines()[-1])["traffic"]["compress"]
    assert fleet.client("cat", "tuned", "large").succeeds() == body
    world.write("vehicle.conf", release_fleet.VEHICLE + f'[peer "bob"]\nkey = {world.id("bob")}\n')
    fleet.vehicle.command("reload").ends(lib.OK)
    for binary in NEW, old(world):
        assert client(world, binary, "cat", "car1@depot", "cmd", key="bob").succeeds() == b"1\n2\n3\n4\n5\n"


def test_released_vehicle_with_this_depot(world):
    check_fleet(world, vehicle=old(world))


def test_this_vehicle_with_released_depot(world):
    check_fleet(world, depot=old(world))


@postgres.with_servers
def test_released_depot_continues_on_the_postgres_store_of_this_build(world, start_server):
    fleet = release_fleet.Fleet(world, start_server("fsync = off"))
    fleet.fill()
    fleet.depot.binary = old(world)
    fleet.resume()


releases.allow_build_time(globals())
lib.main({**TESTS, **globals()})
