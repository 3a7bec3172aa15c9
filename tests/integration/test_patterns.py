"""N11: `twofold sub` with a pattern."""
import json
import signal

import lib
from machine import channel


def watch(world, relay, *options):
    sub = world.sub(relay.uri, "car/*", "-v", *options)
    sub.err.wait_for("watching car/*")
    return sub


def test_n11_existing_and_later_channels_across_a_restart(world):
    relay = world.relay()
    world.pub(relay.uri, "car/a", "before").succeeds()
    sub = watch(world, relay, "--json", "--verify", "-n", "600")
    lines = lib.numbered_lines(200)
    for name in ("car/a", "bus/a", "car/b", "car/c/d"):
        world.pub(relay.uri, name, stdin=b"\n".join(lines)).succeeds()
        if name == "car/b":
            relay.kill()
            relay = world.relay(listen=relay.address)
    got = {}
    for message in map(json.loads, sub.ends(lib.OK)[0].splitlines()):
        got.setdefault(message["channel"], []).append(message["body"].encode())
    assert got == {"car/a": lines, "car/b": lines, "car/c/d": lines}


def test_new_channel_is_found_wherever_the_wildcard_stands(world):
    relay = world.relay()
    subs = {pattern: world.sub(relay.uri, pattern, "-v", "-n", "1")
            for pattern in ("*", "c?r/*", "car/7/*", "car/7/gp?", "car/7/gps*", "car/*/gps")}
    for pattern, sub in subs.items():
        sub.err.wait_for("watching " + pattern)
    world.pub(relay.uri, "car/7/gps", "here").succeeds()
    assert [sub.ends(lib.OK)[0] for sub in subs.values()] == [b"here\n"] * len(subs)


def test_n11_durable_misses_no_channel_created_meanwhile(world):
    relay = world.relay()
    sub = watch(world, relay, "--durable", "d")
    world.pub(relay.uri, "car/a", "a1").succeeds()
    sub.out.wait_for("a1")
    while json.loads(channel(world, relay, "info", "car/a", "--json").succeeds())["cursors"][0]["next"] != 2:
        continue
    sub.kill()
    world.pub(relay.uri, "car/a", "a2").succeeds()
    world.pub(relay.uri, "car/b", "b1").succeeds()
    assert sorted(world.sub(relay.uri, "car/?", "--durable", "d", "-n", "2").succeeds().split()) == [b"a2", b"b1"]


def test_n11_rights_are_per_channel_and_follow_a_reload(world):
    def config(secret):
        return world.write("c.conf", f'[channel "car/secret"]\nwrite = any\n{secret}\n'
                                     '[channel "*"]\nread = any\nwrite = any\n')
    relay = world.relay("-c", config(""))
    sub = watch(world, relay)
    world.pub(relay.uri, "car/secret", "hidden").succeeds()
    world.pub(relay.uri, "car/open", "shown").succeeds()
    sub.out.wait_for("shown")
    assert "secret" not in sub.err.text() and "hidden" not in sub.out.text()
    for rule, output, text in (("read = any", sub.out, "hidden"), ("", sub.err, "car/secret: forbidden")):
        config(rule)
        relay.signal(signal.SIGHUP)
        output.wait_for(text)
    world.pub(relay.uri, "car/secret", "later").succeeds()
    config("read = any")
    relay.signal(signal.SIGHUP)
    sub.out.wait_for("later")
    assert sub.out.text().split() == ["shown", "hidden", "later"]


def test_granted_right_replays_no_history_unless_durable(world):
    def config(rule):
        return world.write("c.conf", f'[channel "car/*"]\nwrite = any\n{rule}\n')
    relay = world.relay("-c", config(""))
    world.pub(relay.uri, "car/idle", stdin=b"1\n2\n3\n").succeeds()
    world.pub(relay.uri, "car/busy", "old").succeeds()
    starts = (), ("--from", "last"), ("--durable", "d", "--from", "new")
    subs = [watch(world, relay, *options) for options in starts]
    world.pub(relay.uri, "car/busy", stdin=b"a\nb\n").succeeds()
    config("read = any")
    relay.signal(signal.SIGHUP)
    for sub in subs:
        sub.out.wait_for("b\n")
    world.pub(relay.uri, "car/idle", "4").succeeds()
    for sub, expected in zip(subs, ("4 a b", "3 4 a b", "1 2 3 4 a b old")):
        sub.out.wait_for("4")
        assert sorted(sub.out.text().split()) == expected.split()


def test_right_granted_by_a_restart_replays_no_history(world):
    rules = '[channel "car/*"]\nwrite = any\n'
    relay = world.relay("-c", world.write("c.conf", rules))
    world.pub(relay.uri, "car/a", "old").succeeds()
    sub = watch(world, relay, "-n", "1")
    world.pub(relay.uri, "car/a", "recent").succeeds()
    relay.kill()
    world.relay("-c", world.write("c.conf", rules + "read = any\n"), listen=relay.address)
    assert sub.ends(lib.OK)[0] == b"recent\n"


def test_withdrawn_right_of_a_named_channel_is_reported_once(world):
    def config(rule):
        return world.write("c.conf", f'[channel "secret"]\nwrite = any\n{rule}\n'
                                     '[channel "*"]\nread = any\nwrite = any\n')
    relay = world.relay("-c", config("read = any"))
    world.pub(relay.uri, "secret", "shown").succeeds()
    sub = world.sub(relay.uri, "secret", "one", "--from", "first")
    sub.out.wait_for("shown")
    config("")
    relay.signal(signal.SIGHUP)
    assert sub.ends(lib.REFUSED)[1].count("forbidden") == 1


def test_n11_deleted_channel_is_found_again(world):
    relay = world.relay()
    sub = watch(world, relay)
    for word in ("one", "two", "three"):
        world.pub(relay.uri, "car/a", word).succeeds()
        sub.out.wait_for(word)
        channel(world, relay, "delete", "car/a").succeeds()
    assert sub.out.text().split() == ["one", "two", "three"]


def test_n11_bad_input(world):
    uri = world.relay().uri
    lib.check_rows(world, [(("sub", uri, "car/[ab]*"), lib.USAGE, "invalid pattern"),
                           (("cat", uri, "car/[12]/gps"), lib.USAGE, "a pattern with * and ?"),
                           (("sub", uri, "*", "--durable", "d", "--forget"), lib.USAGE, "not a pattern"),
                           (("pub", uri, "car/*", "x"), lib.USAGE, "invalid channel name")])


lib.main(globals())
