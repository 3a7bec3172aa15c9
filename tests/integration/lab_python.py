"""Starts twofold.lab on the build under test, in this process or in another. Importing it loads the Python package."""
import glob
import os
import socket
import subprocess
import unittest
from pathlib import Path
from unittest import mock

import lib
import python_package
from lab import LAB

twofold = python_package.load()
from twofold.lab import Lab  # noqa: E402

PATH = os.pathsep.join([os.path.dirname(LAB), os.path.dirname(lib.TWOFOLD), os.environ["PATH"]])
raises = unittest.TestCase().assertRaisesRegex


def environment(world, **more):
    return mock.patch.dict(os.environ, {**world.env, "PATH": PATH, "TMPDIR": world.folder, **more}, clear=True)


def new_lab(world, *arguments, **options):
    with environment(world):
        return Lab(*arguments, **options)


def python(world, *arguments, **options):
    """twofold-lab has its own copy of the sanitizers' runtime, so it must not inherit Python's."""
    world.write("sitecustomize.py", "import os\nos.environ.pop('LD_PRELOAD', None)\n")
    env = {"PATH": PATH, "TMPDIR": world.folder, "PYTHONPATH": f"{python_package.SOURCE}:{world.folder}"}
    return python_package.start(world, *arguments, env=env, **options)


def require_pytest():
    if subprocess.run(["/usr/bin/python3", "-c", "import _pytest, paho"], capture_output=True).returncode != 0:
        raise lib.Skip("python3-pytest or python3-paho-mqtt is not installed")


def relays(world):
    found = []
    for path in Path("/proc").glob("[0-9]*"):
        try:
            if os.fsencode(os.path.realpath(world.path("twofold-lab-"))) in (path / "cmdline").read_bytes():
                found.append(int(path.name))
        except OSError:
            pass
    return found


def leftovers(world):
    return relays(world) + glob.glob(world.path("twofold-lab-*"))


def accepts(address):
    with socket.socket() as client:
        return client.connect_ex((address.host, address.port)) == 0
