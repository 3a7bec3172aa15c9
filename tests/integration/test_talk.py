"""The example deploy/examples/talk.c: two embedded members that dial each other."""
import os
import subprocess

import lib
from mesh import relay


def talk(world, name, partner, relays, stdin=subprocess.PIPE):
    command = [os.environ["TF_BUILD"] + "/deploy/example_talk", world.key(name), world.id(partner)]
    world.programs.append(lib.Program(command + [one.uri for one in relays], env=world.env, stdin=stdin))
    return world.programs[-1]


def say(program, text):
    os.write(program.process.stdin.fileno(), text.encode() + b"\n")


def exchange(pair, text):
    for program in pair:
        say(program, text)
    for program in pair:
        program.out.wait_for(f"> {text}\n")


def test_n3_either_member_starts_first_and_the_other_restarts(world):
    for names in (("car", "desk"), ("desk", "car")):
        relays = [relay(world, names[0] + letter) for letter in "ab"]
        first = talk(world, *names, relays)
        say(first, "early")
        first.err.wait_for("* waiting")
        second = talk(world, *reversed(names), relays)
        exchange((first, second), "hello")
        second.kill()
        assert second.out.text() == "> early\n> hello\n"
        second = talk(world, *reversed(names), relays)
        exchange((first, second), "again")
        second.process.stdin.close()
        second.ends(lib.OK)
        first.process.stdin.close()
        assert first.ends(lib.OK)[0] == b"> hello\n> again\n"


def test_n5_members_start_before_the_relays_and_outlive_each(world):
    relays = [relay(world, name) for name in "ab"]
    for one in relays:
        one.program.kill()
    pair = talk(world, "car", "desk", relays), talk(world, "desk", "car", relays)
    for one in relays:
        one.start()
        exchange(pair, one.name)
        one.program.kill()
    assert [program.out.text() for program in pair] == ["> a\n> b\n"] * 2


def test_n5_only_the_partners_text_is_printed_without_control_characters(world):
    relays = [relay(world, "a")]
    desk = talk(world, "desk", "car", relays)
    talk(world, "stranger", "desk", relays, stdin=b"spam\n").err.wait_for("* waiting")
    long = "\u20ac" * 3000
    talk(world, "car", "desk", relays, stdin=f"{long}\n\x1b[2J\x9b\0".encode() + b"\xff\n").ends(lib.OK)
    desk.out.wait_lines(2)
    assert desk.out.text() == f"> {long}\n> ?[2J???\n"


lib.main(globals())
