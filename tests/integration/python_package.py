"""Runs the Python package against the library of the build under test."""
import functools
import os
import re
import subprocess
import sys
from pathlib import Path

import lib

ROOT = Path(__file__).resolve().parents[2]
SOURCE = ROOT / "deploy/python"
LIBRARY = str(Path(os.environ.get("TF_BUILD", ""), "libtwofold.so"))


@functools.cache
def environment():
    """A library that gcc built with sanitizers needs their runtime to be loaded first."""
    needed = subprocess.run(["ldd", LIBRARY], check=True, capture_output=True, text=True).stdout
    return {"TWOFOLD_LIBRARY": LIBRARY, "PYTHONPATH": str(SOURCE),
            "LD_PRELOAD": " ".join(re.findall(r"=> (\S+/libasan\S+)", needed)),
            "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":detect_leaks=0"}


def load():
    """Restarts this script in that environment, and returns the package. Programs that it starts do not inherit it."""
    if "TF_PYTHON_LOADED" not in os.environ:
        os.execve(sys.executable, sys.orig_argv, {**os.environ, **environment(), "TF_PYTHON_LOADED": "1"})
    import twofold
    del os.environ["LD_PRELOAD"], os.environ["TF_PYTHON_LOADED"]
    os.environ["ASAN_OPTIONS"] = os.environ["ASAN_OPTIONS"].removesuffix(":detect_leaks=0")
    return twofold


def start(world, *arguments, python=sys.executable, env=None, stdin=None):
    program = lib.Program([python, *map(str, arguments)], env={**world.env, **environment(), **(env or {})},
                          cwd=world.folder, stdin=stdin)
    world.programs.append(program)
    return program


def put_command_on_path(world):
    """For programs that run `twofold`. It has its own sanitizers, and does not start with those that Python needs."""
    os.mkdir(world.path("bin"))
    script = f'#!/bin/sh\nunset LD_PRELOAD\nexec "{lib.TWOFOLD}" "$@"\n'
    os.chmod(world.write("bin/twofold", script), 0o755)
    world.env["PATH"] = world.path("bin") + os.pathsep + world.env["PATH"]
