"""Each ack follows a flush of the device, and io_uring is used only where it guarantees that."""
import glob
import os
import shutil
import subprocess

import lib
import machine

COUNT = 300


def count_flushes(path):
    device = os.stat(subprocess.check_output(["findmnt", "-no", "SOURCE", path], text=True).strip()).st_rdev
    with open(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat", encoding="ascii") as file:
        return int(file.read().split()[15])


def has_ring(relay):
    return any("io_uring" in os.path.realpath(path) for path in glob.glob(f"/proc/{relay.process.pid}/fd/*"))


def check_commits(world, kind, setting="", may_use_ring=False):
    """The image is in memory, so that commits follow each other quickly. Their size is one aligned block."""
    if not shutil.which("mkfs." + kind):
        raise lib.Skip(f"mkfs.{kind} is not installed")
    with os.fdopen(os.memfd_create("image")) as file:
        image = f"/proc/{os.getpid()}/fd/{file.fileno()}"
        os.truncate(image, 320 << 20)  # XFS needs 300 MB
        subprocess.run(["mkfs." + kind, "-q", image], check=True, capture_output=True)
        with machine.mounted(world, "--no-canonicalize", "-o", "loop", image):
            config = world.write("relay.conf", f"[store]\nsegment_size = 4MiB\n{setting}\n")
            relay = world.relay("-c", config, data="disk/relay")
            world.pub(relay.uri, "a", "--count", "1", "--size", "2700").succeeds()
            before = count_flushes(world.path("disk"))
            world.pub(relay.uri, "a", "--count", str(COUNT), "--size", "3700", "--max-in-flight", "1").succeeds()
            assert count_flushes(world.path("disk")) - before >= COUNT
            assert may_use_ring or not has_ring(relay)


def test_ext4_flushes_for_each_ack(world):
    check_commits(world, "ext4", may_use_ring=True)


def test_xfs_flushes_for_each_ack(world):
    check_commits(world, "xfs", may_use_ring=True)


def test_io_uring_can_be_turned_off(world):
    check_commits(world, "ext4", "async_commit = no")


def test_btrfs_flushes_for_each_ack_without_io_uring(world):
    check_commits(world, "btrfs")


def test_f2fs_flushes_for_each_ack_without_io_uring(world):
    check_commits(world, "f2fs")


lib.main(globals())
