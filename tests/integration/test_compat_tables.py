"""Earlier releases refuse a store with a table as newer, and leave it unchanged. They still use a store without one."""
# takes long
# sanitizers only in: all
import lib
import machine
import releases
import tables
from postgres import with_servers

RELAY = ("relay", "--listen", "127.0.0.1:0", "--print-uri", "--accept", "any", "--data", "relay")


def start_0_2(world, *options):
    command = [releases.binary(world, releases.RELEASE_0_2), *RELAY[:-1], world.path("relay"), *options]
    world.programs.append(lib.Relay(command, world.env))
    return world.programs[-1]


def refuses(world, release, *command):
    err = releases.run(world, releases.binary(world, release), *command).ends(lib.NEGATIVE)[1]
    assert "newer" in err and "damage" not in err, err


def test_embedded_store(world):
    machine.stop(world.relay())
    machine.stop(start_0_2(world))
    relay = world.relay()
    tables.fill(world)
    relay.kill()
    for release in releases.RELEASE_0_1, releases.RELEASE_0_2:
        for command in RELAY, ("store", "check", "--data", "relay"), ("store", "repair", "--data", "relay"):
            refuses(world, release, *command)
    tables.check(world, world.relay(), "relay")


@with_servers
def test_postgres(world, start):
    server = start("fsync = off")
    relay = world.relay("--store", server.url, data="new")
    old = start_0_2(world, "--store", server.url)
    world.pub(old.uri, "c", "m").succeeds()
    tables.fill(world, "new")
    old.err.wait_for("store_not_writable")
    old.kill()
    refuses(world, releases.RELEASE_0_2, *RELAY, "--store", server.url)
    tables.check(world, relay, "new")


releases.allow_build_time(globals())
lib.main(globals())
