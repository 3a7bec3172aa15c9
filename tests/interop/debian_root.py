"""Clean Debian roots, and shells in them. Needs root."""
import contextlib
import os
import re
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests" / "integration"))

import lib  # noqa: E402
from machine import until  # noqa: E402

PRELUDE = ('export HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive\n'
           'unset TMPDIR CMAKE_C_COMPILER_LAUNCHER; cd\n'
           'sudo() { "$@"; }\n')
# With these options of bootstrap(), a root trusts the same certificate authorities as this machine.
TRUST = ("--include=ca-certificates", "--customize-hook=sync-in /usr/local/share/ca-certificates "
         "/usr/local/share/ca-certificates", '--customize-hook=chroot "$1" update-ca-certificates')
Shell = Callable[..., str]


def start(world: lib.World, *command: object) -> lib.Program:
    program = lib.Program([str(part) for part in command], cwd=world.folder)
    world.programs.append(program)
    return program


def finish(program: lib.Program, status: int = 0) -> str:
    assert program.wait() == status, f"{program.command}:\n{program.out.tail()}\n{program.err.tail()}"
    return str(program.out.text())


def shell(world: lib.World, *enter: object) -> Shell:
    def run(script: str, status: int = 0) -> str:
        return finish(start(world, *enter, "bash", "-eo", "pipefail", "-c", PRELUDE + script), status)
    return run


def shell_in_root(world: lib.World) -> Shell:
    return shell(world, "unshare", "--pid", "--kill-child", "--root=root", "--mount-proc")


def bootstrap(world: lib.World, *options: str, target: str = "root", suite: str = "bookworm") -> lib.Program:
    """Uses the Debian 12 mirror from this machine's apt sources. The options are those of mmdebstrap."""
    mirrors = finish(start(world, "apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian",
                           "Codename: bookworm")).split()
    if not mirrors:
        raise lib.Skip("apt has no source for Debian 12")
    proxies = world.write("apt.conf", "".join(re.findall(r"(?im)^Acquire::https?::Proxy.*\n",
                                                         finish(start(world, "apt-config", "dump")))))
    # The mount namespace keeps an interrupted run from leaving mounts in the directory that is then deleted.
    return start(world, "unshare", "--mount", "mmdebstrap", "--variant=apt", "--dpkgopt=force-unsafe-io",
                 "--aptopt", proxies, "--skip=cleanup/apt/lists", *options, suite, target, mirrors[0])


def micromamba() -> str:
    path = shutil.which("micromamba")
    if not path:
        raise lib.Skip("needs micromamba")
    return path


def install_toolchain(world: lib.World, checkout: str) -> None:
    """The root must have been made with TRUST."""
    shutil.copy(micromamba(), world.path("root/usr/local/bin"))
    shell_in_root(world)(f"'{checkout}/deploy/install-toolchain' /usr/local gcc cmake")


@contextlib.contextmanager
def booted(world: lib.World) -> Iterator[Shell]:
    """Yields a shell in the running system."""
    mount = re.search(r"(?m)^\S+ (\S+) cgroup2 rw", Path("/proc/mounts").read_text())
    if not mount:
        raise lib.Skip("systemd needs a writable cgroup2 file system")
    own = re.findall(r"(?m)^0::(.*)", Path("/proc/self/cgroup").read_text())[0]
    cgroup = tempfile.mkdtemp(prefix="twofold-test-", dir=mount[1] + own)
    holder = start(world, "sh", ROOT / "tests/interop/container.sh", world.path("root"), cgroup)
    try:
        holder.out.wait_lines(1)
        init = finish(start(world, "pgrep", "-P", holder.process.pid)).strip()
        run = shell(world, "nsenter", "--all", "--target", init)
        run("until systemctl is-active sysinit.target; do sleep 0.1; done")
        try:
            yield run
        except AssertionError:
            print(run("journalctl -u twofold -n 30"))
            raise
    finally:
        holder.signal(signal.SIGKILL)
        until(lambda: "populated 0" in Path(cgroup, "cgroup.events").read_text())
        for folder, _, _ in os.walk(cgroup, topdown=False):
            os.rmdir(folder)
