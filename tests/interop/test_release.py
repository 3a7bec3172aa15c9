"""Uses the results of deploy/build-release as install.md does: in bare roots, and under qemu-user. Needs root."""
# needs all cores
# only in: all
import datetime
import functools
import json
import os
import re
import shlex
import shutil
import subprocess
import tarfile
import zipfile
from pathlib import Path

from debian_root import ROOT, TRUST, booted, bootstrap, finish, install_toolchain, shell_in_root, start

import lib
import machine
import manual
from test_manual import Machine, follow, require

DIST = Path(os.environ.get("TF_OUT", ROOT / "build"), "dist").resolve()
EMULATORS: dict[str, list[str]] = {"amd64": [], "arm64": ["qemu-aarch64"], "armhf": ["qemu-arm"]}
TRIPLETS = {"amd64": "x86_64-linux-gnu", "arm64": "aarch64-linux-gnu", "armhf": "arm-linux-gnueabihf"}
WHEEL_MACHINES = {"amd64": "x86_64", "arm64": "aarch64", "armhf": "armv7l"}
# The tutorial's first rule ends the rights of local programs that are not owners; see without_owners().
LOCAL_RIGHTS = "\nread = any\nwrite = any"  # for programs that are no owners
# Python's own OpenSSL and SQLite must work before and after twofold has used its copies.
OWN_LIBRARIES = """import sqlite3, ssl
ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_hostname="depot.example")
assert sqlite3.connect(":memory:").execute("SELECT sqlite_version()").fetchone() == (sqlite3.sqlite_version,)
"""


@functools.cache
def build() -> None:
    if os.geteuid() != 0 or os.uname().machine != "x86_64":
        raise lib.Skip("needs root on amd64")
    require("clang-22", "node", "aarch64-linux-gnu-gcc", "arm-linux-gnueabihf-gcc", "qemu-aarch64", "qemu-arm",
            "mmdebstrap", "nft")
    subprocess.run(manual.block("deploy/build-release"), shell=True, cwd=ROOT, check=True)


def released(pattern: str) -> Path:
    build()
    (path,) = DIST.glob(pattern)
    return path


def unpack(world: lib.World, architecture: str) -> Path:
    with tarfile.open(released(f"*-{architecture}.tar.gz")) as archive:
        folder = Path(world.folder, archive.getnames()[0])
        if not folder.exists():  # or its program may be running
            archive.extractall(world.folder)
        return folder


def static_program(world: lib.World, architecture: str) -> list[str]:
    return [*EMULATORS[architecture], str(unpack(world, architecture) / "twofold")]


def provide(host: Machine, name: str, command: list[str]) -> Machine:
    path = Path(host.home, "bin", name)
    path.unlink(missing_ok=True)
    path.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
    path.chmod(0o755)
    return host


def without_owners(text: str) -> str:
    """qemu-user has no sock_diag, so an emulated relay cannot identify its owners."""
    return re.sub(r"(accept(?: =)?) owner", r"\1 local", text)


def check_readme_in_python(host: Machine, twofold: list[str], python: list[str]) -> None:
    provide(host, "twofold", twofold)
    provide(host, "python3", python)
    running = follow(["Send a message"], host)
    example = manual.block("# hello.py") + "import twofold.aio\n"
    for program in OWN_LIBRARIES + example, example + OWN_LIBRARIES:
        assert host.run("python3 -c " + shlex.quote(program)) == "hello\n"
    running[0].kill()


def test_archives_have_checksums_and_licenses(world: lib.World) -> None:
    for architecture in EMULATORS:
        folder = unpack(world, architecture)
        assert {"twofold", "libssl-dev", "libc6-dev", "LGPL-2.1"} <= set(os.listdir(folder / "licenses"))
        assert "Runtime Library Exception" in next(folder.glob("licenses/libgcc-*")).read_text("utf-8")
        assert "twofold: OK" in finish(start(world, "env", "-C", folder, "sha256sum", "-c", "SHA256SUMS"))
    assert finish(start(world, "env", "-C", DIST, "sha256sum", "-c", "SHA256SUMS")).count(": OK") == 3 * len(EMULATORS)


def test_tarball_for_node_needs_no_installed_library(world: lib.World) -> None:
    require("npm")
    build()
    host = Machine(world, "server")
    host.save("package.json", "{}")
    host.env["npm_config_offline"] = "true"
    Path(host.home, "build").symlink_to(DIST.parent)
    host.keep_running("twofold relay --data relay-data --accept local --print-uri")
    host.run(manual.block("npm install ./build"))
    assert host.run("node node_modules/twofold/examples/publish.mjs local o1 tea") == "stored o1 as message 1\n"


def test_programs_and_libraries_for_arm_allow_large_pages(world: lib.World) -> None:
    for architecture in "arm64", "armhf":
        wheel = zipfile.ZipFile(released(f"*_{WHEEL_MACHINES[architecture]}.whl"))
        for path in unpack(world, architecture) / "twofold", wheel.extract("twofold/libtwofold.so.0", world.folder):
            segments = finish(start(world, "readelf", "--wide", "--segments", path))
            assert set(re.findall(r"(?m)^ +LOAD .* (0x\w+)$", segments)) == {"0x10000"}, segments


def test_c_program_builds_with_the_archive_alone(world: lib.World) -> None:
    for architecture, triplet in TRIPLETS.items():
        folder = unpack(world, architecture)
        (folder / "app.c").write_text(manual.block("/* app.c */"))
        host = provide(Machine(world, architecture), "twofold", static_program(world, "amd64"))
        host.run(f"cd {folder}\n" + manual.block("gcc app.c").replace(TRIPLETS["arm64"], triplet))
        follow(["Send a message"], host)
        command = ["env", f"QEMU_LD_PREFIX=/usr/{triplet}", *EMULATORS[architecture], str(folder / "app"), "local"]
        assert host.run(shlex.join(command)) == "hello\n"


def test_static_program_says_that_it_lacks_postgresql(world: lib.World) -> None:
    relay = start(world, *static_program(world, "amd64"), "relay", "--data", "data", "--store", "postgresql:///depot")
    assert relay.wait() != lib.OK and "no PostgreSQL support" in relay.err.text()


def test_static_program_runs_the_readme_in_an_empty_root(world: lib.World) -> None:
    os.mkdir(world.path("empty"))
    shutil.copy(unpack(world, "amd64") / "twofold", world.path("empty"))
    host = provide(Machine(world, "server"), "twofold", ["chroot", world.path("empty"), "/twofold"])
    follow(["Send a message"], host)
    follow(["How it works"], host, skip=("drop.py",))
    os.mkdir(world.path("empty/etc"))
    world.write("empty/etc/hosts", "127.0.0.1 depot\n")  # a name lookup must not need the C library's modules
    assert host.run('twofold cat "twofold://$(twofold pubkey ~/twofold-demo/relay/key)@depot" news') == "hello\n"


def test_static_program_runs_as_a_service(world: lib.World) -> None:
    archive = released("*-amd64.tar.gz")
    finish(bootstrap(world, "--include=systemd"))
    shutil.copy(archive, world.path("root/root"))
    with booted(world) as run:
        run(manual.block("tar -xzf").replace("arm64", "amd64") + manual.block("useradd"))
        run(manual.block("enable --now twofold\n"))
        assert run(manual.block("sudo twofold invite alice")).endswith("\nhello\n")


def add_vehicle(world: lib.World, depot: Machine, name: str, number: int, architecture: str) -> Machine:
    vehicle = provide(Machine(world, name, beside=depot), "twofold", static_program(world, architecture))
    depot.run(f"ip link add {name} up master lan type veth peer name wlan0 netns {vehicle.pid}")
    vehicle.run(f"ip address add 192.0.2.{number}/24 dev wlan0; ip link set wlan0 up")
    vehicle.enter += ["unshare", "--uts", "sh", "-c", f'hostname {name} && exec "$@"', "sh"]
    return vehicle


def cut(depot: Machine, *protocols: str) -> None:
    """Only these routes of the vehicles are cut afterwards."""
    rules = "".join(f'iifname "lan" meta l4proto {protocol} drop\n' for protocol in protocols)
    chain = "chain input {\ntype filter hook input priority 0\n" + rules + "}\n"
    depot.save("rules", "flush ruleset\ntable inet cut {\n" + chain + "}\n")
    depot.run("nft -f rules")


def check_fleet(world: lib.World, first: str, second: str) -> None:
    """The first vehicle follows the whole tutorial. Both then send through the faults."""
    depot = provide(Machine(world, "depot"), "twofold", static_program(world, "amd64"))
    depot.run("ip link add lan up type bridge; ip address add 192.0.2.1/24 dev lan")
    vehicles = {"car7": add_vehicle(world, depot, "car7", 7, first),
                "car8": add_vehicle(world, depot, "car8", 8, second)}
    (depot_relay,) = follow(["Start the depot"], depot)
    ticket, relays = depot.run(manual.block("--uses 100")).strip(), []

    def enroll(name: str) -> None:
        example = vehicles[name].run(f"twofold example vehicle --ticket {ticket} --modem 'ww*'")
        example = re.sub(r'(?m)^\[channel "\w.*', r"\g<0>" + LOCAL_RIGHTS, example)
        vehicles[name].save("vehicle.conf", without_owners(example))
        relays.append(vehicles[name].keep_running("twofold relay -c vehicle.conf"))
        # The emulator translates the code of the first handshake, and meanwhile the relay answers nobody.
        relays[-1].err.wait_for("route=datagram verdict=up")
        vehicles[name].run(manual.block("pub local up/gps"))

    enroll("car7")
    follow(["Read data and send commands", "Send settings and files", "Log in to a vehicle", "Call a vehicle",
            "Watch the fleet"], depot, vehicles["car7"], skip=("rsync --partial",),
           values={'[channel "door"]': '[channel "door"]\nwrite = any'})
    enroll("car8")
    readers = [depot.start(f"exec twofold sub depot cars/{name}/count --from first --wait-for-channel")
               for name in vehicles]
    sent = 0

    def send(count: int) -> None:
        nonlocal sent
        for vehicle in vehicles.values():
            vehicle.run(f"seq {sent + 1} {sent + count} | twofold pub local up/count")
        sent += count

    def wait_for(count: int) -> None:
        for reader in readers:
            reader.out.wait_lines(count)

    for protocols in (), ("tcp",), ("udp",):
        cut(depot, *protocols)
        send(100)
        wait_for(sent)
    cut(depot, "tcp", "udp")
    send(20000)  # enough that the depot is usually killed in the middle of the backlog
    for relay, vehicle in zip(relays, vehicles.values()):
        relay.kill()
        vehicle.keep_running("twofold relay -c vehicle.conf")
    cut(depot)
    readers[0].out.wait_lines(sent - 20000 + 1)
    depot_relay.kill()
    depot.keep_running("twofold relay -c depot.conf")
    send(100)
    wait_for(sent)
    for name, reader in zip(vehicles, readers):
        lib.same_lines(bytes(reader.out.data), [b"%d" % number for number in range(1, sent + 1)], name)
    follow(["Replace or remove a vehicle", "Recover from a bad configuration"], depot, vehicles["car7"])


def test_fleet_tutorial_on_arm64_survives_cuts_and_kills(world: lib.World) -> None:
    check_fleet(world, "arm64", "armhf")


def test_fleet_tutorial_on_armhf_survives_cuts_and_kills(world: lib.World) -> None:
    check_fleet(world, "armhf", "arm64")


def test_armhf_works_after_2038(world: lib.World) -> None:
    program = static_program(world, "armhf")
    now = datetime.datetime.now(datetime.timezone.utc)
    machine.control(world).stepped_s = int((datetime.datetime(2045, 6, 1, tzinfo=now.tzinfo) - now).total_seconds())
    host = provide(Machine(world, "server"), "twofold", program)  # qemu reads the stepped clock for the program
    values = {text: without_owners(text) for text in ("accept owner", "accept = owner")}
    (relay,) = follow(["Send a message"], host, values=values)
    follow(["How it works"], host, skip=("drop.py",), values=values)
    assert "time=2045-0" in relay.err.text()
    relay.kill()
    host.run("find . -exec touch -h -d 2045-06-01 {} +")
    host.keep_running(without_owners(manual.block("--accept owner")))
    host.run("twofold pub local news --expires 1h later")
    assert host.run("twofold sub local news --from 2040-01-01 -n 2") == "hello\nlater\n"
    times = [json.loads(line)["timestamp"] for line in host.run("twofold cat local news --json").splitlines()]
    assert [datetime.datetime.utcfromtimestamp(time / 1000).year for time in times] == [2045, 2045]
    ticket = host.run("twofold invite --data twofold-demo/relay bob --expires 30d").strip()
    host.run(f"twofold enroll {ticket} --as second")
    host.run("twofold backup --data twofold-demo/relay copy; grep -rq 2045-0 copy")
    host.run("twofold restore copy --data restored")


def test_wheel_runs_the_readme_in_a_root_that_has_only_python(world: lib.World) -> None:
    build()
    finish(bootstrap(world, "--include=python3-venv"))
    shutil.copytree(DIST, world.path("root/root/build/dist"))
    shell_in_root(world)(manual.block("--find-links"))
    assert os.path.exists(world.path("root/root/venv/share/man/man1/twofold.1"))
    assert os.path.exists(world.path("root/root/venv/share/man/man5/twofold.conf.5"))
    twofold, python = (["chroot", world.path("root"), "/root/venv/bin/" + name] for name in ("twofold", "python"))
    check_readme_in_python(Machine(world, "server"), twofold, python)


def test_wheel_alone_runs_a_lab_for_an_ordinary_user(world: lib.World) -> None:
    wheel = released("*_x86_64.whl")
    os.chown(world.folder, 65534, 65534)
    world.write("test_lost_ack.py", manual.block("# test_lost_ack.py"))
    user = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "env", "-i", "PATH=/usr/bin:/bin"]
    finish(start(world, *user, "python3", "-m", "venv", "--system-site-packages", "venv"))  # for Debian's pytest
    finish(start(world, *user, "venv/bin/pip", "install", "--no-index", shutil.copy(wheel, world.folder)))
    assert "1 passed" in finish(start(world, *user, "venv/bin/python", "-m", "pytest", "test_lost_ack.py"))


def test_wheel_runs_the_readme_on_the_oldest_python(world: lib.World) -> None:
    wheel = released("*_x86_64.whl")
    require("micromamba")
    finish(start(world, "micromamba", "create", "-y", "-p", "./old", "-c", "conda-forge", "python=3.10", "pip"))
    python = world.path("old/bin/python")
    finish(start(world, python, "-m", "pip", "install", "--no-index", wheel))
    check_readme_in_python(Machine(world, "server"), [world.path("old/bin/twofold")], [python])
    finish(start(world, "env", "TWOFOLD_LIBRARY=installed", python, "-m", "pip", "wheel", "--no-index",
                 ROOT / "deploy/python"))


def test_wheels_for_arm_run_the_readme(world: lib.World) -> None:
    for architecture in "arm64", "armhf":
        wheel, root = released(f"*_{WHEEL_MACHINES[architecture]}.whl"), world.path("root-" + architecture)
        finish(bootstrap(world, "--variant=extract", "--architectures=" + architecture, "--include=python3",
                         target=root))
        zipfile.ZipFile(wheel).extractall(root + "/usr/lib/python3/dist-packages")
        python = ["env", f"PYTHONHOME={root}/usr", *EMULATORS[architecture], "-L", root, root + "/usr/bin/python3"]
        check_readme_in_python(Machine(world, architecture), static_program(world, "amd64"), python)


def test_wheels_export_only_twofold_and_need_only_the_glibc_of_their_tag(world: lib.World) -> None:
    for name in WHEEL_MACHINES.values():
        wheel = zipfile.ZipFile(released(f"*-manylinux_2_34_{name}.whl"))
        library = wheel.extract("twofold/libtwofold.so.0", world.folder)
        symbols = finish(start(world, "readelf", "--wide", "--dyn-syms", library))
        exported = re.findall(r"(?m) (?:GLOBAL|WEAK) +\w+ +\d+ (\S+)", symbols)
        assert exported and [symbol for symbol in exported if not symbol.startswith("tf_")] == []
        assert max(map(int, re.findall(r"@GLIBC_2\.(\d+)", symbols))) == 34


def test_pip_names_the_missing_packages_and_then_builds_twofold(world: lib.World) -> None:
    finish(bootstrap(world, *TRUST, "--include=python3-venv,git"))
    shutil.copy("/etc/hosts", world.path("root/etc"))
    shutil.copytree(world.clone(), world.path("root/root/source"), ignore=shutil.ignore_patterns(".git", "tests"))
    run = shell_in_root(world)
    # A new history, because pip's partial clone of a shallow repository makes git recurse.
    run("python3 -m venv venv; cd source; git init; git add .\n"
        "git -c user.name=a -c user.email=a@example.org commit -m a")
    install = manual.block("git+REPOSITORY").replace("REPOSITORY", "file:///root/source")
    refusal = run("exec 2>&1\n" + install, 1)
    advice = re.findall(r"apt-get install .*", refusal)[0]
    assert "GCC 16 and CMake 4.4" in refusal and "libpq" not in advice
    install_toolchain(world, "source")
    run(f"{advice} -y --no-install-recommends\n{install}rm -r source /usr/local/lib/twofold-toolchain")
    twofold, python = (["chroot", world.path("root"), "/root/venv/bin/" + name] for name in ("twofold", "python"))
    check_readme_in_python(Machine(world, "server"), twofold, python)


lib.HANG = 6600  # the first test that runs builds for three architectures
lib.main(globals())
