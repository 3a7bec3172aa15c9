"""A store with enrolled peers, for the tests of tables."""
import lib
import machine


def enroll(world, ticket, name):
    return world.twofold("enroll", ticket, "--name", name, "--as", name, "-i", world.key(name))


def fill(world, data="relay"):
    """Enrolls `kept`, enrolls and removes `gone`, and returns their ticket, which has one use left."""
    ticket = world.twofold("invite", "--data", data, "--uses", "3", "--group", "cars").ends(0)[0].decode().strip()
    for name in "kept", "gone":
        enroll(world, ticket, name).ends(0)
    world.twofold("peer", "rm", "gone", "--keep-ticket", "--data", data).ends(0)
    return ticket


def check(world, relay, data):
    """The relay has the state that `fill` has left."""
    world.twofold("ping", "-i", world.key("kept"), relay.uri, "-n", "1").ends(lib.OK)
    refusal = world.pub(relay.uri, "c", "still in cars", key="kept").ends(lib.REFUSED)[1]
    assert "a key with an access group has no rights" in refusal, refusal
    listed = world.twofold("peer", "ls", "--data", data).succeeds()
    assert b"kept" in listed and b"cars" in listed and b"gone" not in listed, listed
    assert "refused by" in world.pub(relay.uri, "c", "removed", key="gone").ends(lib.REFUSED)[1]


def index_version(world, data):
    with machine.read_index(world, data) as index:
        return index.execute("PRAGMA user_version").fetchone()[0]
