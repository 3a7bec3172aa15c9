"""Start positions, patterns, several channels, whole files and deadlines on the command line."""
import datetime
import json
import os
import random
import signal
import subprocess

import lib
from lib import OK, REFUSED, TIMEOUT, USAGE

BODY_MAX = 1044480


def start(world, rules=""):
    peers = f'[peer "p"]\nkey = {world.id("pub")}\n[peer "s"]\nkey = {world.id("sub")}\n'
    relay = world.relay("-c", world.write("relay.conf", "[store]\nsegment_size = 1MiB\n" + peers + rules), allow=())
    world.twofold("remote", "add", "r", relay.uri, "-i", world.key("pub")).succeeds()
    return relay


def run(world, command, *arguments, **more):
    return world.twofold(command, "r", *arguments, **more).succeeds()


def test_future_start_warns(world):
    start(world)
    assert "--from is in the future" in world.twofold("sub", "r", "c", "--from", "2999-01-01", "-W", "0.1").ends(5)[1]


def test_removing_an_option_that_is_not_saved_has_no_effect(world):
    start(world)
    world.twofold("pub", "r?metered=&or=&via=&proxy=&datagram=&bond=", "c", "x").succeeds()


def test_timeout_names_its_cause(world):
    start(world).kill()

    def names_the_cause(timeout):
        out, err = world.twofold(*words, "--timeout", timeout).ends(5)
        assert out == b"", out
        is_silent_sub = words[0] == "sub" and err == ""  # it does not report a timeout without a cause
        return not is_silent_sub and lib.has_reached(err, "Connection refused")

    for words in (("pub", "r", "c", "x"), ("cat", "r", "c"), ("sub", "r", "c")):
        lib.with_enough_time(names_the_cause)


def test_start_at_a_time_or_at_the_latest_message(world):
    start(world)
    run(world, "pub", "c", "--count", "300", "--size", "1000")
    acks = run(world, "pub", "c", "--json", stdin=b"recent\nlatest\n").splitlines()
    moment = datetime.datetime.fromtimestamp(json.loads(acks[0])["timestamp"] / 1000, datetime.timezone.utc)
    date = moment.isoformat(timespec="milliseconds")
    run(world, "pub", "c", "--count", "200", "--size", "1000")
    run(world, "pub", "c", "end")
    assert run(world, "cat", "c", "--from", date, "-n", "2") == b"recent\nlatest\n"
    assert run(world, "sub", "c", "--from", date, "-n", "2") == b"recent\nlatest\n"
    assert run(world, "cat", "c", "--from", "1h").count(b"\n") == 503
    assert run(world, "cat", "c", "--from", "2999-01-01") == b""
    assert run(world, "cat", "c", "--from", "last") == b"end\n"
    assert run(world, "sub", "c", "--from", "last", "-n", "1") == b"end\n"
    assert "date" in world.twofold("sub", "r", "c", "--from", "2026-02-30").ends(USAGE)[1]


def test_patterns_select_channels_and_their_latest_values(world):
    start(world)
    run(world, "pub", "car/2", stdin=b"c\nd\n")
    run(world, "pub", "car/1", stdin=b"a\nb\n")
    run(world, "pub", "bus", "x")
    world.twofold("channel", "create", "r", "car/0").succeeds()
    assert run(world, "cat", "car/*") == b"a\nb\nc\nd\n"
    assert run(world, "cat", "car/*", "-n", "3", "--from", "1d") == b"a\nb\nc\n"
    assert run(world, "cat", "car/?", "--from", "last", "-H") == b"car/1\tb\ncar/2\td\n"
    assert run(world, "cat", "none/*") == b""
    assert sorted(run(world, "sub", "car/*", "--from", "last", "-n", "2").split()) == [b"b", b"d"]
    rows = world.twofold("channel", "ls", "r", "car/*", "--json").succeeds().splitlines()
    assert sorted(json.loads(row)["channel"] for row in rows) == ["car/0", "car/1", "car/2"]


def test_cat_skips_channels_that_the_key_may_not_read(world):
    start(world, '[channel "b"]\nread = s\nwrite = p\n[channel "*"]\nread = p\nwrite = p\n')
    for name in "abc":
        run(world, "pub", name, name)
    assert world.twofold("cat", "r", "*").ends(OK)[0] == b"a\nc\n"


def test_overlapping_arguments_print_each_message_once(world):
    start(world)
    run(world, "pub", "a/1", "one")
    run(world, "pub", "b", "two")
    arguments = ("a/1", "a/*", "*/1", "b", "b", "-H", "--durable", "d", "--from", "first", "--verify")
    sub = world.twofold("sub", "r", *arguments, "-n", "3")
    sub.out.wait_lines(2)
    run(world, "pub", "a/2", "three")
    assert sorted(sub.succeeds().splitlines()) == [b"a/1\tone", b"a/2\tthree", b"b\ttwo"]
    run(world, "pub", "b", "four")
    assert run(world, "sub", *arguments, "-n", "1") == b"b\tfour\n"
    run(world, "sub", "a/1", "b", "--durable", "d", "--forget")
    assert sorted(run(world, "sub", *arguments, "-n", "3").split()) == [b"a/1", b"b", b"b", b"four", b"one", b"two"]


def test_one_of_several_channels_is_missing(world):
    start(world, '[channel "*"]\nread = s\nwrite = p\n')
    run(world, "pub", "a", "old")
    assert "sub: late:" in world.sub("r", "a", "late").ends(REFUSED)[1]
    sub = world.sub("r", "a", "late", "--wait-for-channel", "-n", "2")
    sub.err.wait_for("waiting for it")
    run(world, "pub", "late", stdin=b"1\n2\n")
    assert sub.ends(OK)[0] == b"1\n2\n"


def test_whole_input_is_one_message(world):
    start(world)
    data = random.Random(1).randbytes(200000)
    run(world, "pub", "c", "--whole", "-f", world.write("image", data))
    run(world, "pub", "c", "--whole")
    pub = world.twofold("pub", "r", "c", "--whole", "--spool", "spool", stdin=subprocess.PIPE)
    with pub.process.stdin as pipe:
        pipe.write(data + b"\n")
    pub.succeeds()
    assert run(world, "cat", "c", "--json").count(b"\n") == 3
    assert run(world, "cat", "c", "--raw") == data + data + b"\n"
    assert run(world, "sub", "c", "--raw", "--from", "first", "-n", "1") == data


def test_whole_input_that_is_too_long_is_refused_without_a_relay(world):
    uri = f"twofold://{world.id('sub')}@127.0.0.1:1"
    for options in (["-f", world.write("large", bytes(BODY_MAX + 1))], ["-f", "/dev/zero", "--spool", "spool"]):
        assert f"longer than {BODY_MAX} bytes" in world.pub(uri, "c", "--whole", *options).ends(REFUSED)[1]
    assert not os.path.exists(world.path("spool/refused.jsonl"))
    assert "--whole" in world.pub(uri, "c", "--whole", "-0").ends(USAGE)[1]


def test_timeout_ends_each_command_and_keeps_the_spool(world):
    relay = start(world)
    relay.signal(signal.SIGSTOP)
    commands = [("pub", "r", "c", "kept", "--spool", "spool", "--timeout"), ("pub", "r", "c", "lost", "-W"),
                ("sub", "r", "c", "--timeout"), ("cat", "r", "c", "--timeout"), ("channel", "ls", "r", "--timeout"),
                ("call", "r", "name", "method", "-W"), ("ping", "r", "--timeout")]
    for program in [world.twofold(*command, "0.2") for command in commands]:
        program.ends(TIMEOUT)
    relay.signal(signal.SIGCONT)
    run(world, "pub", "c", "--spool", "spool")
    assert run(world, "cat", "c") == b"kept\n"


def test_relay_logs_the_end_of_a_command_as_a_disconnect(world):
    relay = start(world)
    run(world, "pub", "c", "m")
    relay.err.wait_for("the client has disconnected")
    assert "shutting down" not in relay.err.text()


def test_info_shows_durations_with_units(world):
    start(world, '[channel "*"]\nmax_age = 7d90m\n')
    run(world, "pub", "c", "m")
    assert b"max age        7d1h30m\n" in world.twofold("channel", "info", "r", "c").succeeds()


lib.main(globals())
