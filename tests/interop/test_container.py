"""Builds deploy/Containerfile and runs the image with Podman, as install.md does. Needs root.

The base image is a Debian 12 root from this machine's mirror, so the test needs no registry."""
# takes long
# only in: extra
import os
import shutil
import subprocess
from collections.abc import Callable

from debian_root import ROOT, Shell, bootstrap, finish, shell, start

import lib
import manual
import postgres

# The test needs neither cgroups nor a particular file system, and leaves the machine's own images alone.
STORAGE = '[storage]\ndriver = "vfs"\ngraphroot = "{0}/images"\nrunroot = "{0}/run"\n'
SETTINGS = """[containers]
cgroups = "disabled"
default_ulimits = []
[engine]
cgroup_manager = "cgroupfs"
events_logger = "none"
tmp_dir = "{0}/podman"
"""


def isolated(world: lib.World, environment: list[str]) -> Shell:
    """A shell with mounts and a network of its own. Its processes end with the test."""
    holder = lib.Program(["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "sh", "-c",
                          "ip link set lo up && echo ready && read -r _"], stdin=subprocess.PIPE)
    world.programs.append(holder)
    holder.out.wait_lines(1)
    init = finish(start(world, "pgrep", "-P", holder.process.pid)).strip()
    return shell(world, "nsenter", "--net", "--pid", "--mount", "--target", init, *environment)


def check_depot(world: lib.World, run: Shell, database: postgres.Server) -> None:
    def wait_until_healthy(name: str) -> None:
        run(f"until podman healthcheck run {name}; do podman top {name}; done")  # top fails if the relay has exited

    here = f"cd {world.folder}; export HOME=$PWD PATH={os.path.dirname(lib.TWOFOLD)}:$PATH\n"
    config = manual.block("fleet.md", "cat > depot.conf").split("EOF\n")[1]
    os.chmod(world.write("depot.conf", config.replace("depot.example", "127.0.0.1")), 0o644)
    run(here + manual.block("install.md", "podman run"))
    wait_until_healthy("depot")
    assert run("podman exec depot stat -c %u /proc/1 /var/lib/twofold/key") == "7420\n7420\n"
    ticket = run(manual.block("install.md", "podman exec")).strip()
    run(here + f"twofold enroll {ticket} --as depot; twofold pub depot cmd/car7 hello")
    run("podman rm --force --time 0 depot")
    run(here + manual.block("install.md", "podman run"))
    wait_until_healthy("depot")
    assert run(here + "twofold cat depot cmd/car7") == "hello\n"
    run("podman exec depot rm /var/lib/twofold/admin.sock")
    assert run("podman healthcheck run depot", 1) == "unhealthy\n"

    os.chmod(database.folder, 0o755)
    run(f"podman run -d --name shared -v {database.folder}:{database.folder} twofold relay --store '{database.url}'")
    wait_until_healthy("shared")
    assert database.backends()


@postgres.with_servers
def test_image_runs_a_depot(world: lib.World, start_database: Callable[[], postgres.Server]) -> None:
    if os.geteuid() != 0 or not all(map(shutil.which, ("podman", "mmdebstrap"))):
        raise lib.Skip("needs root, podman and mmdebstrap")
    environment = ["env", "CONTAINERS_STORAGE_CONF=" + world.write("storage.conf", STORAGE.format(world.folder)),
                   "CONTAINERS_CONF=" + world.write("containers.conf", SETTINGS.format(world.folder))]
    finish(bootstrap(world, target="base.tar"))
    build = shell(world, "unshare", "--mount", *environment, "BUILDAH_ISOLATION=chroot", "BUILDAH_LAYERS=false")
    build(f"podman import {world.path('base.tar')} docker.io/library/debian:12-slim")
    build(f"cd {ROOT}\n" + manual.block("install.md", "podman build"))
    check_depot(world, isolated(world, environment), start_database())


setattr(test_image_runs_a_depot, "hang", 3600)

lib.main(globals())
