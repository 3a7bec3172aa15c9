"""The programs of deploy/docs/programs.md and deploy/examples, through restarts of their relay."""
import json
import os
import re
import signal
import time

import lib
import manual

ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "..", ".."))
BUILD = os.environ["TF_BUILD"]


def run(world, *command):
    program = lib.Program(list(command), env=world.env, cwd=world.folder)
    world.programs.append(program)
    return program


def compile_program(world, source):
    with open(BUILD + "/CMakeCache.txt", encoding="utf-8") as file:
        flags = ["-fsanitize=address,undefined"] if "TF_SANITIZE:BOOL=ON" in file.read() else []
    run(world, "cc", "-std=c11", "-Wall", "-Wextra", "-Wpedantic", "-Werror", *flags,
        source, "-o", "app", f"-I{BUILD}/include", f"-L{BUILD}", f"-Wl,-rpath,{BUILD}", "-ltwofold").ends(0)
    return world.path("app")


def test_programs_of_the_manual(world):
    programs = [manual.block("/* app.c */"), manual.read("deploy/examples/events.c")]
    assert len(set(re.findall(r"\btf_relay_\w+", programs[0]))) == 5
    relay, closed = world.relay(allow=("alice",)), world.relay(data="closed")
    for text in programs:
        app = compile_program(world, world.write("app.c", text))
        assert run(world, app, relay.uri).succeeds() == b"hello\n"
        assert run(world, app, closed.uri).ends(1)[1]


def test_options_of_a_send_reach_the_stored_message(world):
    options = 'TF_OPTIONS("id", "greeting", "meta", "en", "ttl", "1h")'
    source = manual.block("/* app.c */").replace("5, NULL,", f"5, {options},")
    app = compile_program(world, world.write("app.c", re.sub(r"\b\d+000\)", "TF_FOREVER)", source)))
    relay = world.relay(allow=("alice", "sub"))
    start = int(time.time())
    run(world, app, relay.uri).succeeds()
    message = json.loads(world.sub(relay.uri, "news", "--from", "first", "-n", "1", "--json").succeeds())
    assert (message["body"], message["client_id"], message["meta"]) == ("hello", "greeting", "en"), message
    assert start <= message["expires"] / 1000 - 3600 <= time.time(), message


def test_worker_copies_each_message_once(world):
    def start_worker():
        return run(world, worker, world.key("sub"), relay.uri + "?redial-max=1s", "car/*", "car/all")

    def feed(channel, count):
        lines = [f"{len(sent) + i}\n".encode() for i in range(count)]
        world.pub(relay.uri, channel, stdin=b"".join(lines)).succeeds()
        sent.extend(lines)

    def await_copies():
        copies = world.sub(relay.uri, "car/all", "--from", "first", "-n", str(len(sent))).succeeds()
        assert sorted(copies.splitlines(True)) == sorted(sent)

    worker, sent = compile_program(world, ROOT + "/deploy/examples/worker.c"), []
    relay = world.relay()
    feed("car/1", 20)
    relay.kill()
    working = start_worker()
    relay = world.relay(listen=relay.address)
    await_copies()
    feed("car/2", 20)
    relay.kill()
    relay = world.relay(listen=relay.address)
    feed("car/1", 20)
    working.kill()
    working = start_worker()
    feed("car/3", 5)
    await_copies()
    working.signal(signal.SIGINT)
    working.succeeds()
    assert world.twofold("cat", "-i", world.key("sub"), relay.uri, "car/all").succeeds().count(b"\n") == len(sent)


lib.main(globals())
