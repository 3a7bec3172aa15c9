"""The README's first commands on Debian 13, as an ordinary user, with a container's /dev/shm, with Ubuntu's compiler
flags, and in a path with a space."""
# needs all cores
# only in: all
import os
import re
import shutil

from debian_root import ROOT, TRUST, bootstrap, finish, install_toolchain, lib, shell_in_root, start

CHECKOUT = "/home/user/my projects/twofold"
# Unlike chroot, pivot_root lets the user make namespaces, which the manual's tests need.
ENTER = """mount --bind root root
cd root
mount -t proc proc proc
mount --rbind /sys sys
mount --rbind /dev dev
mount -t tmpfs -o size=64m shm dev/shm
pivot_root . mnt
umount -l /mnt
env -i setpriv --reuid user --regid user --init-groups --reset-env bash -ec "$1"
"""


def make_system(world):
    if os.geteuid() != 0 or not shutil.which("mmdebstrap"):
        raise lib.Skip("it needs root and mmdebstrap")
    finish(bootstrap(world, *TRUST, "--include=sudo,mount,passwd", suite="trixie"))
    shutil.copy("/etc/hosts", world.path("root/etc"))
    os.renames(world.clone(), world.path("root" + CHECKOUT))
    install_toolchain(world, CHECKOUT)
    shell_in_root(world)("useradd user; chown -R user /home/user; echo 'user ALL=NOPASSWD: ALL' >/etc/sudoers.d/user")


def as_user(world, script):
    script = f"cd '{CHECKOUT}'; export CFLAGS=-D_FORTIFY_SOURCE=3; {script}"
    return finish(start(world, "unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", ENTER, "sh", script))


def test_quickstart_installation_and_default_suite_pass(world):
    make_system(world)
    demonstration = as_user(world, "deploy/quickstart")
    assert demonstration.count("none lost, none repeated") == 3, demonstration

    commands = re.findall(r"(?m)^(?:sudo )?cmake .*", (ROOT / "README.md").read_text("utf-8"))
    installation = as_user(world, "\n".join([*commands, "twofold version"]))
    compiled = set(re.findall(r"Building C object (\S+)", as_user(world, "cat build/quickstart.log")))
    assert compiled and not compiled & set(installation.split()), installation

    summary = as_user(world, "tests/run --install").split("== result")[1]
    print(re.sub(r"(?m)^", "    ", summary))
    passed, skipped = map(int, re.search(r"(\d+) passed, 0 failed, (\d+) skipped\n$", summary).groups())
    assert skipped < passed / 50, "only the few tests that need root may be skipped"


test_quickstart_installation_and_default_suite_pass.hang = 6600  # it makes two builds
lib.main(globals())
