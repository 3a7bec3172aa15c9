"""Builds deploy/Containerfile, and runs the image's command and health check as its user in a chroot. Needs root.

No container is started, so published ports and volumes are not tested. The base image is a Debian 12 root from this
machine's mirror, so the test needs no registry."""
# needs all cores
# only in: all
import json
import os
import re
import shlex
import shutil
from collections.abc import Callable
from pathlib import Path

from debian_root import ROOT, TRUST, Shell, bootstrap, finish, micromamba, shell

import lib
import manual
import postgres
from test_manual import Machine

# Podman then needs neither systemd nor a particular file system, and leaves the machine's own images alone.
STORAGE = '[storage]\ndriver = "vfs"\ngraphroot = "{0}/images"\nrunroot = "{0}/run"\n'
SETTINGS = '[engine]\ncgroup_manager = "cgroupfs"\nevents_logger = "none"\ntmp_dir = "{0}/podman"\n'


def check_image(world: lib.World, podman: Shell, database: postgres.Server) -> None:
    (image,) = json.loads(podman("podman image inspect twofold"))
    config = image["Config"]
    root = Path(podman("podman image mount twofold").strip())
    inside = shlex.join(["chroot", "--userspec", config["User"], str(root), "env", "-i", *config["Env"]]) + " "
    command = inside + shlex.join(config["Entrypoint"] + config["Cmd"])
    health = inside + shlex.join(image["Healthcheck"]["Test"][1:])
    start = manual.block("podman run")
    volume, config_path = re.findall(r"-v \S+?:([\w/.]+)", start)
    assert [volume] == list(config["Volumes"])
    assert set(re.findall(r"-p \d+:(\S+)", start)) == set(config["ExposedPorts"])

    host = Machine(world, "server")
    host.keep_running(command).kill()  # with the image's own configuration
    assert host.start(health).wait() != lib.OK
    assert Path(f"{root}{volume}/key").stat().st_uid == 7420
    depot = manual.example("depot")
    Path(f"{root}{config_path}").write_text(depot.replace("depot.example", "127.0.0.1"))
    os.link(database.folder + "/.s.PGSQL.5432", root / "tmp/.s.PGSQL.5432")
    for name, options in ("disk", ""), ("shared", " --store 'postgresql:///postgres?user=postgres&host=/tmp'"):
        relay = host.keep_running(command + options)
        host.run(health)
        ticket = host.run(manual.block("podman exec").replace("podman exec depot ", inside)).strip()
        host.run(f"twofold enroll {ticket} --as {name}; twofold pub {name} cmd/car7 hello")
        assert host.run(f"twofold cat {name} cmd/car7") == "hello\n"
        assert bool(database.backends()) == bool(options)
        relay.kill()


@postgres.with_servers
def test_image_runs_a_depot(world: lib.World, start_database: Callable[[], postgres.Server]) -> None:
    if os.geteuid() != 0 or not all(map(shutil.which, ("podman", "mmdebstrap"))):
        raise lib.Skip("needs root, podman and mmdebstrap")
    folder = os.path.dirname(micromamba())
    podman = shell(world, "unshare", "--mount", "env", "BUILDAH_ISOLATION=chroot", "BUILDAH_LAYERS=false",
                   "CONTAINERS_STORAGE_CONF=" + world.write("storage.conf", STORAGE.format(world.folder)),
                   "CONTAINERS_CONF=" + world.write("containers.conf", SETTINGS.format(world.folder)))
    finish(bootstrap(world, *TRUST, target="base.tar"))
    podman(f"podman import {world.path('base.tar')} docker.io/library/debian:12-slim")
    podman(f"cd {ROOT}; PATH+=:{folder}\n" + manual.block("podman build"))
    check_image(world, podman, start_database())


lib.HANG = 3600  # the image is compiled from nothing
lib.main(globals())
