"""Commands in pipelines and on terminals: stalled and departed readers, long lines, and input that is not there yet."""
import contextlib
import os
import select
import signal
import socket
import subprocess
import tty

import lib
from lib import INTERRUPTED, OK, REFUSED

PATIENCE = 30  # seconds; only ends a hang


def client(world, command, *arguments, **more):
    return world.twofold(command, "-i", world.key("sub"), *arguments, **more)


def serve(world, relay, name, *arguments):
    client(world, "serve", "--ready", relay.uri, name, *arguments).out.wait_lines(1)


def terminate(program, status):
    program.signal(signal.SIGTERM)
    assert program.process.wait(PATIENCE) == status, program.err.text()


@contextlib.contextmanager
def ends_of(make):
    reader, writer = make()
    with open(reader, "rb") as source, open(writer, "wb") as sink:
        yield source, sink


def socket_pair():
    return [end.detach() for end in socket.socketpair()]


def full_pipe():
    reader, writer = os.pipe()
    while select.select([], [writer], [], 0)[1]:
        os.write(writer, b"." * 4096)
    return reader, writer


def test_o4_stalled_stdout_blocks_no_signal(world):
    relay = world.relay()
    world.pub(relay.uri, "c", "--count", "2", "--size", "1MB").succeeds()
    serve(world, relay, "big", "--", "sh", "-c", "head -c 1000000 /dev/zero")
    sub = ["sub", relay.uri, "c", "--from", "first", "-n", "1"]
    for make, command in [(os.pipe, sub), (socket_pair, sub), (os.openpty, sub), (os.pipe, ["cat", relay.uri, "c"]),
                          (os.pipe, ["call", relay.uri, "big", "m"])]:
        with ends_of(make) as (source, sink):
            program = client(world, *command, stdout=sink)
            source.read(1)
            terminate(program, INTERRUPTED)
            assert os.get_blocking(sink.fileno())


def test_o4_ping_and_ref_handle_signals_while_stdout_is_full(world):
    relay = world.relay()
    with ends_of(full_pipe) as (_, sink):
        for command in (["ping", "-n", "0"], ["ref", "ls"]):
            program = client(world, *command, relay.uri, "-v", stdout=sink)
            program.err.wait_for("route=datagram verdict=up")
            program.signal(signal.SIGUSR1)
            program.err.wait_for(", after ")
            terminate(program, INTERRUPTED)


def test_o4_durable_position_covers_exactly_the_written_lines(world):
    relay = world.relay()
    lines = lib.numbered_lines(2000)
    world.pub(relay.uri, "c", stdin=b"\n".join(lines)).succeeds()
    with ends_of(os.pipe) as (source, sink):
        sub = world.sub(relay.uri, "c", "--durable", "d", "--from", "first", stdout=sink)
        sink.close()
        got = source.read(100000)
        terminate(sub, INTERRUPTED)
        got += source.read()
    got += world.sub(relay.uri, "c", "--durable", "d", "-n", str(2000 - got.count(b"\n"))).succeeds()
    lib.same_lines(got, lines, "both runs")


def test_o4_commands_work_with_stdout_and_stderr_full(world):
    def stalled(*arguments):
        world.programs.append(lib.Program(["sh", "-c", 'exec "$@" 2>&1', "sh", lib.TWOFOLD, *arguments],
                                          env=world.env, stdout=sink))
        return world.programs[-1]

    first = world.relay()
    first.kill()
    with ends_of(full_pipe) as (_, sink):
        relay = stalled("relay", "--print-uri", "--listen", first.address, "--data", world.path("relay"),
                        "--accept", "any", "-c", world.write("f.conf", "[store] ignored\nkind = memory"))
        world.pub(first.uri, "up", "x", "--connect-timeout", str(PATIENCE)).ends(OK)
        server = stalled("serve", "-i", world.key("pub"), "--json", first.uri, "o", "--", "echo")
        pub = stalled("pub", "-i", world.key("pub"), "--json", first.uri, "c", "--count", "1M", "--stats")
        world.sub(first.uri, "c", "--from", "first", "-n", "1").ends(OK)
        pub.signal(signal.SIGUSR1)
        while (status := client(world, "call", first.uri, "o", "m").wait()) != OK:
            assert status == REFUSED  # not published yet
        for program, status in ((pub, INTERRUPTED), (server, OK), (relay, OK)):
            terminate(program, status)


def test_lines_of_any_length_pass_a_pipe_and_a_socket(world):
    relay = world.relay()
    sizes = 0, 4094, 4095, 4096, 1, 10_000, 65_535, 65_536, 100, 100, 1_000_000, 3
    text = b"".join(os.urandom(size).hex().encode()[:size] + b"\n" for size in sizes)
    world.pub(relay.uri, "c", stdin=text).succeeds()
    for make in os.pipe, socket_pair:
        with ends_of(make) as (source, sink):
            program = client(world, "cat", relay.uri, "c", stdout=sink)
            sink.close()
            assert source.read() == text
            program.succeeds()


def test_commands_that_share_a_pipe_keep_short_lines_whole(world):
    relay = world.relay()
    lines = [b"%05d" % number * (1 + number * 7 % 819) for number in range(1000)]  # up to 4096 bytes with the newline
    world.pub(relay.uri, "c", stdin=b"\n".join(lines)).succeeds()
    with ends_of(os.pipe) as (source, sink):
        programs = [client(world, "cat", relay.uri, "c", stdout=sink) for _ in range(3)]
        sink.close()
        assert sorted(source.read().splitlines()) == sorted(lines * 3)
        for program in programs:
            program.succeeds()


def test_failed_write_of_a_long_line_names_its_cause(world):
    relay = world.relay()
    for size in 1, 4095, 4096, 8192, 65_536:
        world.pub(relay.uri, f"c{size}", "x" * size).succeeds()
        for command in ["cat"], ["cat", "--raw"], ["sub", "--from", "first", "-n", "1"]:
            with open("/dev/full", "wb") as full:
                _, err = client(world, *command, relay.uri, f"c{size}", stdout=full).ends(lib.NEGATIVE)
            assert "cannot write to stdout: No space left on device" in err, (size, command, err)


def test_o14_sub_exits_when_its_reader_has_gone(world):
    relay = world.relay()
    world.pub(relay.uri, "c", "one").succeeds()
    for make in (os.pipe, socket_pair):
        with ends_of(make) as (source, sink):
            sub = world.sub(relay.uri, "c", "--from", "first", "-W", str(PATIENCE), stdout=sink)
            assert source.readline() == b"one\n"
        sub.succeeds()


def test_o14_pub_finishes_the_messages_before_a_bad_line(world):
    relay = world.relay()
    rows = [(1044481, REFUSED, []), (3000000, REFUSED, []), (1 << 20, REFUSED, ["--spool", "spool"]),
            (200, lib.USAGE, ["--id-from", "line"])]
    for size, status, options in rows:
        _, err = world.pub(relay.uri, str(size), *options, stdin=b"one\n" + b"x" * size + b"\nthree\n").ends(status)
        assert "message 2" in err and "1 acked" in err, err
        assert client(world, "cat", relay.uri, str(size)).succeeds() == b"one\n"


def test_o14_nul_separated_messages_make_a_round_trip(world):
    relay = world.relay()
    text = b"\xef\xbb\xbfa\r\nb\0\0c\0"
    world.pub(relay.uri, "c", "-0", stdin=text).succeeds()
    assert client(world, "cat", relay.uri, "c", "-0").succeeds() == text
    assert world.sub(relay.uri, "c", "--null", "--from", "first", "-n", "3").succeeds() == text


def test_o15_utf16_input_is_sent_unchanged_with_a_warning(world):
    relay = world.relay()
    text = "a\r\nb".encode("utf-16")
    assert "UTF-16" in world.pub(relay.uri, "c", stdin=text).ends(OK)[1]
    assert client(world, "cat", relay.uri, "c").succeeds() == text + b"\n"


def test_binary_file_is_not_split_into_lines(world):
    relay = world.relay()
    picture = b"one\n" * 1023 + b"two\0three"
    rows = [(picture, "--whole"), (b"\0", "-0"), ("a\nb".encode("utf-16"), "convert it to UTF-8"),
            ("a\nb".encode("utf-16-le"), "not UTF-8 text")]
    for content, hint in rows:
        for options in [], ["--spool", "spool"]:
            _, err = world.pub(relay.uri, "refused", "-f", world.write("file", content), *options).ends(lib.USAGE)
            assert "twofold send" in err and hint in err, err
    assert client(world, "channel", "ls", relay.uri, "--json").succeeds() == b""
    assert not os.path.exists(world.path("spool"))

    late_zero = b"one\n" * 1024 + b"\0\n"
    for name, content, options, stored in (("whole", picture, ["--whole"], picture + b"\n"),
                                           ("null", picture, ["-0"], picture.replace(b"\0", b"\n") + b"\n"),
                                           ("late", late_zero, [], late_zero)):
        world.pub(relay.uri, name, "-f", world.write("file", content), *options).succeeds()
        assert client(world, "cat", relay.uri, name).succeeds() == stored
    for name, options in ("pipe", []), ("named-pipe", ["-f", "/dev/stdin"]):
        pub = world.pub(relay.uri, name, *options, stdin=subprocess.PIPE)
        pub.process.stdin.write(picture)
        pub.process.stdin.close()
        pub.succeeds()
        assert client(world, "cat", relay.uri, name).succeeds() == picture + b"\n"


def test_o13_methods_that_look_like_options_are_refused(world):
    relay = world.relay()
    serve(world, relay, "strict", "--", "echo")
    assert "--allow-dash-methods" in client(world, "call", relay.uri, "strict", "--", "-x").ends(REFUSED)[1]
    serve(world, relay, "lax", "--allow-dash-methods", "--", "echo")
    assert client(world, "call", relay.uri, "lax", "--", "-x").succeeds() == b"-x\n"


def test_o13_call_escapes_replies_on_a_terminal(world):
    relay = world.relay()
    text, escaped = "\x1b[2J\u009b\n", "\\x1b[2J\\xc2\\x9b\n"
    serve(world, relay, "o", "--", "sh", "-c", 'tee /dev/stderr; test "$0" = ok')
    for options, expected in (([], escaped), (["--raw"], text), (["--json"], "\\u001b[2J\\u009b")):
        with ends_of(os.openpty) as (source, sink):
            tty.setraw(sink)
            client(world, "call", relay.uri, "o", "ok", text, *options, stdout=sink).succeeds()
            assert expected in source.readline().decode()
    assert client(world, "call", relay.uri, "o", "ok", text).succeeds().decode() == text
    assert escaped in client(world, "call", relay.uri, "o", "fail", text).ends(REFUSED)[1]


def test_o8_start_beyond_the_head_is_reported(world):
    relay = world.relay()
    world.pub(relay.uri, "c", "one").succeeds()
    client(world, "cat", relay.uri, "c", "--from", "2").succeeds()
    assert "beyond the head" in client(world, "cat", relay.uri, "c", "--from", "3").ends(OK)[1]
    sub = world.sub(relay.uri, "c", "--from", "3", "-n", "1")
    sub.err.wait_for("beyond the head of the channel (seq 1)")
    world.pub(relay.uri, "c", stdin=b"two\nthree\n").succeeds()
    assert sub.ends(OK)[0] == b"three\n"


def test_o9_reader_waits_for_a_missing_channel(world):
    text = f'[peer "pub"]\nkey = {world.id("pub")}\n[channel "c"]\nread = any\nwrite = pub\n[store]\nkind = memory'
    config = world.write("f.conf", text)
    relay = world.relay("-c", config)
    assert "--wait-for-channel" in world.sub(relay.uri, "c").ends(REFUSED)[1]
    world.sub(relay.uri, "forbidden", "--wait-for-channel").ends(REFUSED)
    world.sub(relay.uri, "c", "--wait-for-channel", "-W", "1").ends(lib.TIMEOUT)
    subs = [world.sub(relay.uri, "c", "--wait-for-channel", "-n", "2", *more) for more in ([], ["--durable", "d"], [])]
    for sub in subs:
        sub.err.wait_for("waiting for it")
    terminate(subs.pop(), INTERRUPTED)
    relay.kill()
    relay = world.relay("-c", config, listen=relay.address)
    world.pub(relay.uri, "c", "--count", "2").succeeds()
    for sub in subs:
        out, err = sub.ends(OK)
        assert out == b"1\n2\n" and err.count("waiting for it") == 1, (out, err)


lib.main(globals())
