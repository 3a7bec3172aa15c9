"""A test's control over the clocks and disks of the programs that it starts."""
import contextlib
import ctypes
import json
import mmap
import os
import shutil
import signal
import sqlite3
import subprocess

import lib

HOUR = 3600
DAY = 24 * HOUR
until = lib.until


class Controls(ctypes.Structure):
    """See tests/support/machine.c."""
    _fields_ = [(name, ctypes.c_int64)
                for name in ("stepped_s", "passed_s", "holds_reads", "reads_held", "holds_syncs", "bad_inode",
                             "bad_offset", "syncs", "refuses_devices", "thread_error", "moves_timers", "fails_syncs",
                             "is_synchronized", "has_rtc", "boot", "has_chrony", "uptime_s", "sync_us")]


def control(world, name="machine"):
    """Applies to every program that the world starts from now on."""
    with open(world.write(name, bytes(ctypes.sizeof(Controls))), "r+b") as file:
        controls = Controls.from_buffer(mmap.mmap(file.fileno(), 0))
    world.env.update(LD_PRELOAD=os.path.join(world.build(), "tests", "support", "libmachine.so"),
                     TF_MACHINE=world.path(name),
                     ASAN_OPTIONS=world.env.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0")
    return controls


@contextlib.contextmanager
def mounted(world, *arguments):
    """A file system of its own, as the world's folder `disk`."""
    if not shutil.which("mount"):
        raise lib.Skip("mount is not installed")
    os.mkdir(world.path("disk"))
    mount = subprocess.run(["mount", *arguments, world.path("disk")], capture_output=True, text=True)
    if mount.returncode != 0:
        raise lib.Skip("cannot mount a file system here: " + mount.stderr.strip())
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", world.path("disk")])


def small_disk(world, size):
    return mounted(world, "-t", "tmpfs", "-o", f"size={size},mode=0700", "tmpfs")


def fill_disk(world):
    """Appends to `disk/filler` until no block is free."""
    with open(world.path("disk/filler"), "ab", buffering=0) as file, contextlib.suppress(OSError):
        while True:
            file.write(bytes(4096))


def read_index(world, data="relay"):
    """Opens the database of a store that may be running, and waits for its locks."""
    return contextlib.closing(sqlite3.connect(f"file:{world.path(data)}/store/index.db?mode=ro", lib.HANG, uri=True))


def stop(relay):
    relay.signal(signal.SIGTERM)
    relay.ends(lib.OK)


def channel(world, relay, verb, *arguments):
    return world.twofold("channel", verb, "-i", world.key("pub"), relay.uri, *arguments)


def info(world, relay, name="c"):
    return json.loads(channel(world, relay, "info", name, "--json").succeeds())


def is_duplicate(world, relay, client_id, name="c"):
    return json.loads(world.pub(relay.uri, name, "--id", client_id, client_id, "--json").succeeds())["duplicate"]
