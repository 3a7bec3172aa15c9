"""Runs test scripts of the last release, unedited, against this build (tests/compat/README.md)."""
import os
import re
import shutil
import sys
from pathlib import Path

import lib
import releases

HANG = 600  # for a whole script, whose tests have their own limits
# The changelog's step for a relay without access rules, in the release's helpers: a token names its channels.
TOKEN_STEPS = {"user, *options]": 'user, *options, *(() if "--channel" in options else ("--channel", "*"))]',
               '{"sub": "alice", **claims}': '{"sub": "alice", "channels": ["*"], **claims}'}


def extract(world, packages=("python",)):
    """The release's scripts keep their own helpers and manual. The `packages` under test are this tree's."""
    source = Path(world.path("release"))
    releases.extract(source, "README.md", "deploy", "proto", "tests/integration", "tests/interop")
    for package in packages:
        shutil.rmtree(source / "deploy" / package)
        (source / "deploy" / package).symlink_to(Path(releases.ROOT, "deploy", package))
    # Both generations of tests share the npm packages in the build folder, so they need the same lock file.
    for file in Path(releases.ROOT).glob("tests/interop/websocket/package*.json"):
        shutil.copy(file, source / "tests/interop/websocket")
    for helper in source.glob("tests/interop/*/clients.py"):
        for old, new in TOKEN_STEPS.items():
            helper.write_text(helper.read_text("utf-8").replace(old, new), "utf-8")
    return source


def run_script(world, script, excluded):
    path = extract(world) / script
    names = set(re.findall(r"(?m)^def (test_\w+)", path.read_text("utf-8")))
    assert excluded <= names, f"{script} has no {excluded - names}"
    run_cases(path, names - excluded)


def run_cases(path, names):
    env = dict(os.environ, TF_QUICK="1", TF_LONG="", TF_TIMING="", TF_SUITE="")
    program = lib.Program([sys.executable, path, *names], env=env)
    try:
        status = program.wait()
    finally:
        program.process.terminate()  # unlike a kill, this lets it end its relays
        program.wait()
    out = program.out.text()
    assert status == 0, re.sub(r"(?m)^ok .*\n", "", out) + program.err.tail()
    results = {name: result for result, name in re.findall(r"(?m)^(ok|skipped) +(test_\w+)", out)}
    assert results.keys() == names, out
    if missed := re.findall(r"(?m)^skipped (test_\w+: (?!long;).*)", out):  # the sample has no long variants
        raise lib.Skip("; ".join([out.splitlines()[-1], *missed]))


def define(folder, scripts, exclusions):
    """Returns the tests for lib.main: one for each script, and a skipped one for each exclusion.
    exclusions: the reasons, by "SCRIPT" or "SCRIPT:TEST"."""
    def running(script):
        def test(world):
            excluded = {name.split(":")[1] for name in exclusions if name.startswith(script + ":")}
            run_script(world, f"tests/{folder}/{script}.py", excluded)
        test.hang = HANG
        return test

    return {**{script: running(script) for script in scripts},
            **{name: lib.skipping(reason) for name, reason in exclusions.items()}}
