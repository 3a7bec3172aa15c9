"""Runs the commands in the manual, and checks the links and paths in all Markdown files.

Each `sh` block runs as written, in a private network namespace. A `text` block after it is its expected output.
A comment on the first line of a block instructs both the reader and this test:

    client, server      the machine to run on (default: server)
    prints NAME         the output replaces NAME in later blocks
    keep running        the last command stays in the foreground; it is ready when it prints a line
    via ROUTE           after this block, the running publisher receives acks by that route
"""
# only in: ci extra
import glob
import json
import os
import re
import shutil
import subprocess

import lib
import python_package

ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "..", ".."))
FENCE = re.compile(r"^```([^\n]*)\n(.*?)^```$", re.M | re.S)
# Building and installing are covered by test_install.py.
BUILD_COMMAND = re.compile(r"(sudo )?(apt-get|cmake|ldconfig|tests/run|deploy/quickstart)\b")
FOLDERS = (".ci", ".cmake", "dedup", "deploy", "handshake", "node", "paths", "proto", "tests")
REPOSITORY_PATH = re.compile(rf"(?<![\w/.<-])(?:{'|'.join(map(re.escape, FOLDERS))})/[\w./*-]*")


def read(path):
    with open(os.path.join(ROOT, path), encoding="utf-8") as file:
        return file.read()


def examples(page):
    """Yields (script, expected output or None) for each shell block that does more than build."""
    blocks = FENCE.findall(read(page))
    for (kind, script), (next_kind, output) in zip(blocks, blocks[1:] + [("", "")]):
        if kind == "sh" and not all(BUILD_COMMAND.match(line) for line in script.replace("\\\n", "").splitlines()):
            yield script, output if next_kind == "text" else None


def require(*programs):
    for program in programs:
        if not shutil.which(program):
            raise lib.Skip(f"{program} is not installed")


class Machine:
    """A home directory and a network namespace, with the built programs in PATH."""

    def __init__(self, world, name, beside=None):
        require("unshare", "nsenter", "ip")
        self.world = world
        self.home = world.path(name)
        self.variables = ""
        programs = os.path.join(self.home, "bin")
        os.makedirs(programs)
        os.symlink(lib.TWOFOLD, os.path.join(programs, "twofold"))
        os.symlink(shutil.which("env"), os.path.join(programs, "sudo"))  # already root in the namespace
        harness = os.path.dirname(os.environ["TF_FORWARDER"])
        self.env = {**world.env, "HOME": self.home, "PATH": os.pathsep.join([programs, harness, world.env["PATH"]])}

        is_root = os.geteuid() == 0
        unshare = [*beside.enter, "unshare", "-n"] if beside else ["unshare", "-n" if is_root else "-rn"]
        holder = lib.Program([*unshare, "sh", "-c", "ip link set lo up && echo ready && exec cat"],
                             stdin=subprocess.PIPE)
        world.programs.append(holder)
        holder.out.wait(lambda: holder.out.lines or holder.out.ended, "a namespace")
        if not holder.out.lines:
            raise lib.Skip(f"cannot create a network namespace: {holder.err.wait_end().decode().strip()}")
        self.pid = holder.process.pid
        self.enter = ["nsenter", "-t", str(self.pid), "-n", *([] if is_root else ["-U", "--preserve-credentials"])]

    def start(self, script):
        program = lib.Program([*self.enter, "bash", "-euo", "pipefail", "-c", self.variables + script],
                              env=self.env, cwd=self.home)
        self.world.programs.append(program)
        self.variables += "".join(re.findall(r"^[A-Z]+=.*\n", script, re.M))
        return program

    def run(self, script):
        program = self.start(script)
        allowed = {lib.OK}
        if script.splitlines()[-1].startswith("twofold ping") and not lib.TIMING:
            # ping counts a reply as lost after a second. wait_for_acks() checks each route without a deadline.
            allowed |= {lib.TIMEOUT, lib.DEGRADED}
        status = program.wait()
        assert status in allowed, f"{script}\nexited with {status}: {program.err.tail()}"
        return program.out.text()

    def keep_running(self, script):
        *setup, last = script.splitlines()
        program = self.start("\n".join(["{ :", *setup, "} >&2", "exec " + last]))
        program.out.wait_lines(1)
        return program


def wait_for_acks(publisher, route):
    """Waits for ten more acks by the route, and checks that none was skipped or repeated."""
    field = f'"via":"{route}"'
    publisher.out.wait_for(field, publisher.out.text().count(field) + 10)
    numbers = [json.loads(line)["seq"] for line in publisher.out.text().split("\n")[:-1]]
    assert numbers == list(range(1, len(numbers) + 1)), numbers


def follow(page, server, client=None):
    """Runs the examples of a page in order."""
    values, running = {"depot.example": "192.0.2.1"}, []
    blocks = list(examples(page))
    assert blocks, f"{page} has no examples"
    for script, expected in blocks:
        comment = script.splitlines()[0] if script.startswith("#") else ""
        machine = client if comment.startswith("# client") else server
        for name, value in values.items():
            script = script.replace(name, value)
        if "keep running" in comment:
            running.append(machine.keep_running(script))
            continue
        output = machine.run(script)
        assert expected in (None, output), f"{page}:\n{script}printed {output!r}, expected {expected!r}"
        if match := re.search(r"prints (\w+)", comment):
            values[match[1]] = output.strip()
        if match := re.search(r"via (\w+)", comment):
            wait_for_acks(running[-1], match[1])
    assert all(program.is_running() for program in running), f"{page}: a foreground command exited"


def test_readme_and_everyday_commands(world):
    machine = Machine(world, "server")
    follow("README.md", machine)
    follow("deploy/docs/commands.md", machine)
    follow("deploy/docs/objects.md", machine)


def test_mqtt_page(world):
    require("mosquitto_pub")
    follow("deploy/docs/mqtt.md", Machine(world, "server"))


def two_machines(world, uplink):
    server = Machine(world, "server")
    client = Machine(world, "client", beside=server)
    probe = server.start(f"ip link add eth0 type veth peer name {uplink} netns {client.pid}")
    if probe.wait() != 0:
        raise lib.Skip(f"veth is unavailable: {probe.err.text().strip()}")
    server.run("ip address add 192.0.2.1/24 dev eth0; ip link set eth0 up")
    client.run(f"ip address add 192.0.2.2/24 dev {uplink}; ip link set {uplink} up")
    return server, client


def test_fleet_page(world):
    server, vehicle = two_machines(world, "wlan0")
    vehicle.enter += ["unshare", "--uts", "sh", "-c", 'hostname car7 && exec "$@"', "sh"]
    follow("deploy/docs/fleet.md", server, vehicle)
    for name in "depot.conf", "vehicle.conf":
        assert f"<<EOF\n{read('deploy/examples/fleet/' + name)}EOF\n" in read("deploy/docs/fleet.md"), name


def test_getting_started(world):
    require("nft")
    server, client = two_machines(world, "eth0")
    probe = server.start("nft list tables")
    if probe.wait() != 0:
        raise lib.Skip(f"nftables is unavailable: {probe.err.text().strip()}")
    follow("deploy/docs/getting-started.md", server, client)
    assert server.run("nft list tables") == "", "the page leaves firewall rules behind"


def test_first_programs_in_python_and_c(world):
    build = os.environ["TF_BUILD"]
    flags = ["-fsanitize=address,undefined"] if "TF_SANITIZE:BOOL=ON" in read(build + "/CMakeCache.txt") else []
    relay = world.relay()
    for page, remote in (("README.md", "local"), ("deploy/docs/getting-started.md", "depot")):
        programs = dict(FENCE.findall(read(page)))
        world.twofold("remote", "add", remote, relay.uri, "-i", world.key("pub")).succeeds()
        assert python_package.start(world, "-c", programs["python"]).succeeds() == b"hello\n"
        subprocess.run(["cc", "-Wall", "-Werror", *flags, world.write("app.c", programs["c"]), f"-I{build}/include",
                        f"-L{build}", f"-Wl,-rpath,{build}", "-ltwofold"], cwd=world.folder, check=True)
        world.programs.append(lib.Program([world.path("a.out")], env=world.env))
        assert world.programs[-1].succeeds() == b"hello\n"


def test_backup_page(world):
    machine = Machine(world, "server")
    follow("README.md", machine)
    follow("deploy/docs/backup.md", machine)
    machine.keep_running("twofold relay --data restored --listen 127.0.0.1:7421 --accept any --print-uri")
    assert machine.run('twofold cat "${URI%:*}:7421" news') == "hello\n"


def test_websocket_page(world):
    follow("deploy/docs/websocket.md", Machine(world, "server"))


def test_lab_page(world):
    machine = Machine(world, "server")
    docs = os.path.join(machine.home, "deploy", "docs")
    os.makedirs(docs)
    shutil.copy(os.path.join(ROOT, "deploy", "docs", "failover.scenario"), docs)
    follow("deploy/docs/lab.md", machine)
    assert "</svg>" in read(os.path.join(docs, "failover.svg"))


def test_recorded_networks_page(world):
    follow("deploy/docs/recorded-networks.md", Machine(world, "server"))


def pages():
    patterns = ["*.md", *(f"{folder}/**/*.md" for folder in FOLDERS)]
    found = [page for pattern in patterns for page in glob.glob(pattern, root_dir=ROOT, recursive=True)]
    assert "README.md" in found and "proto/PROTOCOL.md" in found, found
    return sorted(page for page in found if "node_modules" not in page)


def anchors(page):
    headings = re.findall(r"^#+ (.*)", FENCE.sub("", read(page)), re.M)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def check_links(root, names):
    broken = []
    for page in names:
        path = os.path.join(root, page)
        for link in re.findall(r"(?:\]\(|<img src=\")([^):\s\"]+)[)\"]", FENCE.sub("", read(path))):
            name, _, anchor = link.partition("#")
            target = os.path.join(os.path.dirname(path), name) if name else path
            if not os.path.exists(target) or (anchor and anchor not in anchors(target)):
                broken.append(f"{page}: {link}")
    assert not broken, "broken links:\n" + "\n".join(broken)


def test_relative_links_resolve(_world):
    check_links(ROOT, pages())


def test_links_of_the_installed_manual_resolve(world):
    subprocess.run(["cmake", "--install", os.environ["TF_BUILD"], "--component", "manual", "--prefix", "/usr"],
                   env={**world.env, "DESTDIR": world.folder}, check=True, stdout=subprocess.DEVNULL)
    manual = world.path("usr/share/doc/twofold")
    installed = glob.glob("**/*.md", root_dir=manual, recursive=True)
    check_links(manual, installed)
    assert "PROTOCOL.md" in installed and "](PROTOCOL.md)" in read(os.path.join(manual, "README.md"))


def test_readme_lists_every_page(_world):
    listed = set(re.findall(r"^\| \[.*?\]\((deploy/docs/[\w-]+\.md)\)", read("README.md"), re.M))
    assert listed == set(glob.glob("deploy/docs/*.md", root_dir=ROOT))


def test_named_paths_exist(_world):
    """A path may be a glob, or a module name without its .c or .h."""
    missing = []
    for page in pages():
        for path in sorted({path.rstrip(".") for path in REPOSITORY_PATH.findall(read(page))}):
            if not any(glob.glob(path + suffix, root_dir=ROOT) for suffix in ("", ".[ch]")):
                missing.append(f"{page}: {path}")
    assert not missing, "missing paths:\n" + "\n".join(missing)


lib.main(globals())
