"""The table of enrolled peers in each store: sharing, the store's tools, and the format version."""
import glob
import json
import os

import lib
import machine
import tables
from admin import Admin
from postgres import with_servers


@with_servers
def test_registry_on_postgres(world, start):
    suite = os.path.join(os.environ["TF_BUILD"], "tests", "unit", "test_fleet_registry_postgres")
    world.programs.append(lib.Program([suite], env={**world.env, "TF_POSTGRES_URL": start("fsync = off").url}))
    assert world.programs[-1].wait() == 0, world.programs[-1].out.text()


def report(world, *command):
    found = json.loads(world.twofold(*command, "--json").succeeds())
    return found["channels"], found["messages"]


def test_table_is_invisible(world):
    relay = world.relay()
    world.pub(relay.uri, "c", "m").succeeds()
    assert tables.index_version(world, "relay") == 4
    tables.fill(world)
    assert tables.index_version(world, "relay") == 5
    admin = Admin(world)
    shown = [machine.channel(world, relay, "ls").succeeds().decode(), json.dumps(admin.status()), str(admin.metrics())]
    assert not any("$registry" in text for text in shown)
    assert world.twofold("cat", "-i", world.key("sub"), relay.uri, "*").succeeds().endswith(b"m\n")
    relay.kill()
    assert report(world, "store", "check", "--data", "relay") == (1, 1)


def test_peers_survive_backup_restore_and_repair(world):
    relay = world.relay()
    tables.fill(world)
    assert report(world, "backup", "--data", "relay", "backup") == (0, 0)
    relay.kill()
    world.twofold("restore", "--data", "restored", "backup").succeeds()
    for path in glob.glob(world.path("relay/store/index.db*")):
        os.remove(path)
    world.twofold("store", "repair", "--data", "relay").wait()
    for data in "restored", "relay":
        assert report(world, "store", "check", "--data", data) == (0, 0)
        assert tables.index_version(world, data) == 5
        relay = world.relay(data=data)
        if data == "restored":
            world.twofold("peer", "resume", "--data", data).succeeds()
        tables.check(world, relay, data)


@with_servers
def test_peers_survive_a_copy_to_postgres(world, start):
    server = start("fsync = off")
    old = world.relay()
    ticket = tables.fill(world)
    old.kill()
    assert report(world, "store", "copy", "--data", "relay", server.url) == (0, 0)
    assert server.sql("SELECT version FROM twofold.store") == "2"
    assert "enrolled peers" in world.twofold("store", "copy", "--data", "relay", server.url).ends(lib.NEGATIVE)[1]
    tables.check(world, world.relay("--store", server.url, listen=old.address), "relay")
    tables.enroll(world, ticket, "third").ends(0)
    tables.enroll(world, ticket, "fourth").ends(lib.REFUSED)


lib.main(globals())
