"""Runs twofold-lab on the text of a scenario."""
import json
import os

import lib

LAB = os.path.abspath(os.path.join(os.environ.get("TF_BUILD", "build"), "tests/harness/twofold-lab"))


def start(world, text, *arguments, mode="sim"):
    path = world.write(f"{len(world.programs)}.scenario", text)
    world.programs.append(lib.Program([LAB, "--twofold", lib.TWOFOLD, "--mode", mode, *arguments, path],
                                      env={**world.env, "TMPDIR": world.folder}))
    return world.programs[-1]


def report(program):
    if program.wait() == lib.UNREACHABLE and "cannot create" in program.err.text():
        raise lib.Skip(program.err.text().strip())
    return json.loads(program.ends(lib.OK)[0])
