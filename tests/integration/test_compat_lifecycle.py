"""The library releases handles, retries and overlaps subscriptions with this relay and the released one.
The cases are those of tests/unit/test_library_lifecycle.c."""
# sanitizers only in: all
# takes long
import os

import lib
import releases

UNIT = os.path.join(os.environ["TF_BUILD"], "tests", "unit")


def check(world, binary):
    relay = lib.Relay([binary, "relay", "--listen", "127.0.0.1:0", "--print-uri", "--accept", "any",
                       "--data", world.path("relay")], world.env)
    world.programs.append(relay)
    env = dict(world.env, TF_TEST_RELAY=relay.uri, TF_TEST_CYCLES="20" if lib.QUICK else "10000")
    world.programs.append(lib.Program([os.path.join(UNIT, "test_library_lifecycle")], env=env))
    world.programs[-1].ends(0)


def test_relay_of_this_build(world):
    check(world, lib.TWOFOLD)


def test_relay_of_the_last_release(world):
    check(world, releases.binary(world))


def test_100000_cycles_and_6000_seeds(world):
    if lib.QUICK:
        raise lib.Skip("the unit test has the short form; tests/run all runs this one")
    env = dict(world.env, TF_LIFECYCLE_SCALE="100")
    world.programs.append(lib.Program([os.path.join(UNIT, "test_node_client_lifecycle")], env=env))
    world.programs[-1].ends(0)


releases.allow_build_time(globals())
lib.main(globals())
