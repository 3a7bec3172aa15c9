"""A spool outlives its state file and its relay."""
import glob
import os

import lib


def pub(world, uri, *arguments, channel="c", **more):
    return world.pub(uri, channel, "--spool", world.path("spool"), *arguments, **more)


def fill(world, uri, lines):
    """Spools the lines while the relay is down."""
    pub(world, uri, "--connect-timeout", "300ms", stdin=b"".join(line + b"\n" for line in lines)).ends(lib.UNREACHABLE)


def stored(world, relay, channel="c"):
    return world.twofold("cat", "-i", world.key("sub"), relay.uri, channel).succeeds()


def unreachable(node):
    return f"twofold://{node}@127.0.0.1:1"


def zero(path, start, size):
    with open(path, "r+b") as file:
        file.seek(start)
        file.write(bytes(size))


def test_damaged_state_file_is_rebuilt_and_every_message_is_stored_once(world):
    relay = world.relay()
    state = world.path("spool/spool")
    lines = []
    for damage in (lambda: zero(state, 0, 512), lambda: zero(state, 4096, 8192), lambda: os.truncate(state, 0),
                   lambda: os.remove(state)):
        lines += lib.numbered_lines(20, seed=len(lines))
        fill(world, unreachable(relay.node), lines[-20:])
        damage()
        _, err = pub(world, relay.uri).ends(lib.OK)
        assert "file spool was damaged or missing" in err, err
    pub(world, relay.uri).succeeds()
    lib.same_lines(stored(world, relay), lines, "the store")


def test_freed_segments_are_not_reported_as_lost_after_a_rebuild(world):
    relay = world.relay()
    pub(world, relay.uri, "--count", "400", "--size", "10000").succeeds()
    fill(world, unreachable(relay.node), [b"last"])
    os.remove(world.path("spool/spool"))
    _, err = pub(world, unreachable(relay.node), "--connect-timeout", "300ms").ends(lib.UNREACHABLE)
    assert "no longer in it were acknowledged" in err and "lost" not in err, err
    pub(world, relay.uri).succeeds()
    lines = stored(world, relay).splitlines()
    assert (len(lines), lines[-1]) == (401, b"last")


def test_damaged_message_is_reported_without_the_state_file(world):
    relay = world.relay()
    lines = [b"msg%d" % number for number in range(1, 6)]
    fill(world, unreachable(relay.node), lines)
    segment = min(glob.glob(world.path("spool/log/*")))
    with open(segment, "rb") as file:
        zero(segment, file.read().index(b"msg3"), 1)
    os.remove(world.path("spool/spool"))
    _, err = pub(world, relay.uri, channel="d").ends(lib.NEGATIVE)
    assert "1 messages are damaged and lost" in err and "assuming" not in err, err
    assert "the 4 waiting messages will now go to channel 'd'" in err, err
    pub(world, relay.uri, channel="d").succeeds()
    assert stored(world, relay, "d") == b"msg1\nmsg2\nmsg4\nmsg5\n"


def test_removed_or_emptied_log_is_reported_once(world):
    relay = world.relay()
    for damage in (os.remove, lambda path: os.truncate(path, 0)):
        fill(world, unreachable(relay.node), [b"lost"] * 5)
        for segment in glob.glob(world.path("spool/log/*")):
            damage(segment)
        _, err = pub(world, relay.uri).ends(lib.NEGATIVE)
        assert "5 messages are damaged and lost" in err, err
        pub(world, relay.uri, "next").succeeds()
    assert stored(world, relay) == b"next\nnext\n"


def test_empty_spool_takes_a_new_relay_and_a_full_one_needs_the_option(world):
    old, new = world.relay(), world.relay(data="new")
    pub(world, old.uri, "one").succeeds()
    pub(world, new.uri, "two").succeeds()
    fill(world, unreachable(new.node), [b"three"])
    _, err = pub(world, old.uri).ends(lib.USAGE)
    assert f"belongs to the relay {new.node}, not {old.node}; add --spool-move" in err, err
    pub(world, old.uri, "--spool-move").succeeds()
    assert (stored(world, old), stored(world, new)) == (b"one\nthree\n", b"two\n")


def test_full_spool_works_with_any_relay_that_its_uri_has_named(world):
    relay = world.relay()
    retired = unreachable(world.id("retired"))
    fill(world, retired, [b"one"])
    fill(world, f"{retired}?or={unreachable(relay.node)}", [b"two"])
    pub(world, unreachable(world.id("x"))).ends(lib.USAGE)
    pub(world, relay.uri).succeeds()
    assert stored(world, relay) == b"one\ntwo\n"


def test_spool_moves_to_another_key_and_channel(world):
    relay = world.relay()
    fill(world, unreachable(relay.node), [b"one"])
    pub(world, relay.uri, "--spool-move", channel="d", key="sub").succeeds()
    pub(world, relay.uri, "two", channel="d", key="sub").succeeds()
    pub(world, relay.uri).succeeds()  # an empty spool belongs to nobody
    assert stored(world, relay, "d") == b"one\ntwo\n"


lib.main(globals())
