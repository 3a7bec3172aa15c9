"""Runs the commands in the manual, and checks the links and paths in all Markdown files.

Each `sh` block runs as written, in a private network namespace. A `text` block after it is its expected output.
A comment on the first line of a block instructs both the reader and this test:

    client, server      the machine to run on (default: server)
    prints NAME         the output replaces NAME in later blocks
    keep running        the last command stays in the foreground; it is ready when it prints a line
    via ROUTE           after this block, the running publisher receives acks by that route

A block of another kind is saved if its first line names a file. One that begins with `# in NAME.conf` shows the lines
to change in the output of `twofold example NAME`. Any other `ini` block must pass `twofold check`.
"""
# sanitizers only in: all
import ast
import glob
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import urllib.parse

import lib
import manual
import postgres
import python_package
from lib import until
from machine import small_disk

ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "..", ".."))
FENCE = manual.FENCE
FILE_NAME = re.compile(r"(?:#|/\*) ([\w-]+\.\w+)\b")
EXCERPT = re.compile(r"# in ([\w-]+)\.conf\n")
# Building and installing are covered by test_install.py.
BUILD_COMMAND = re.compile(r"(sudo )?(apt-get|cmake|ldconfig|tests/run|deploy/quickstart)\b")
FOLDERS = (".ci", ".cmake", ".github", "dedup", "deploy", "handshake", "node", "paths", "proto", "tests")
REPOSITORY_PATH = re.compile(rf"(?<![\w/.<-])(?:{'|'.join(map(re.escape, FOLDERS))})/[\w./*-]*")


def read(path):
    with open(os.path.join(ROOT, path), encoding="utf-8") as file:
        return file.read()


def only_builds(block):
    lines = block.text.replace("\\\n", "").splitlines()
    return block.kind == "sh" and all(BUILD_COMMAND.match(line) for line in lines)


def examples(page, start=None, stop=None, skip=()):
    """The blocks between two headings that follow() uses, except those that contain a text in `skip`."""
    return [block for block in manual.blocks(page, start, stop)
            if (block.kind in ("sh", "ini") or FILE_NAME.match(block.text)) and not only_builds(block)
            and not any(words in block.text for words in skip)]


def sanitizer_flags():
    cache = read(os.environ["TF_BUILD"] + "/CMakeCache.txt")
    return ["-fsanitize=address,undefined"] if "TF_SANITIZE:BOOL=ON" in cache else []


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
        self.cwd = self.home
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

    def save(self, name, text):
        with open(os.path.join(self.cwd, name), "w", encoding="utf-8") as file:
            file.write(text)

    def add_libraries(self, interpreter=sys.executable):
        """Lets python3 and pkg-config find the library of the build."""
        build = self.world.build()
        variables = dict(python_package.environment())
        self.env["PYTHONPATH"] = variables.pop("PYTHONPATH")
        python = shlex.join(["env", *map("=".join, variables.items()), interpreter])
        self.save("bin/python3", f'#!/bin/sh\nexec {python} "$@"\n')
        os.chmod(os.path.join(self.home, "bin/python3"), 0o755)
        self.save("twofold.pc", f"Name: twofold\nDescription:\nVersion: 0\nCflags: -I{build}/include\n"
                                f"Libs: -L{build} -Wl,-rpath,{build} -ltwofold {shlex.join(sanitizer_flags())}\n")
        self.env["PKG_CONFIG_PATH"] = self.home

    def start(self, script):
        program = lib.Program([*self.enter, "bash", "-euo", "pipefail", "-c", script], env=self.env, cwd=self.cwd)
        self.world.programs.append(program)
        return program

    def run(self, script):
        program = self.start(script)
        status = program.wait()
        report = f"{script}\nexited with {status}: {program.err.tail()}"
        if script.splitlines()[-1].startswith("twofold ping"):  # it counts a reply as lost after a second
            lib.check_unless_paused(status not in (lib.TIMEOUT, lib.DEGRADED), 1, report)
        assert status == lib.OK, report
        return program.out.text()

    def keep_running(self, script):
        *setup, last = script.replace("\\\n", "").splitlines()
        program = self.start("\n".join(["{ :", *setup, "} >&2", "exec " + last]))
        program.out.wait_lines(1)
        return program


def wait_for_acks(publisher, route):
    """Waits for ten more acks by the route, and checks that none was skipped or repeated."""
    field = f'"via":"{route}"'
    publisher.out.wait_for(field, publisher.out.text().count(field) + 10)
    numbers = [json.loads(line)["seq"] for line in publisher.out.text().split("\n")[:-1]]
    assert numbers == list(range(1, len(numbers) + 1)), numbers


def edit_example(machine, name, shown, wanted):
    """Changes only the lines that the manual shows."""
    changes = dict(zip(shown.splitlines(), wanted.splitlines()))
    lines = read(os.path.join(machine.cwd, name)).splitlines()
    machine.save(name, "".join(changes.get(line, line) + "\n" for line in lines))


def follow(page, server, client=None, *, start=None, stop=None, skip=(), values=None):
    """Runs the examples of a page in order, and returns the programs that keep running."""
    values, running = {"depot.example": "192.0.2.1", **(values or {})}, []
    blocks = examples(page, start, stop, skip)
    assert blocks, f"{page} has no examples"
    for kind, shown, expected in blocks:
        script = shown
        comment = script.splitlines()[0] if script.startswith("#") else ""
        machine = client if comment.startswith(("# client", "# in vehicle.conf")) else server
        for name, value in values.items():
            script = script.replace(name, value)
        if excerpt := EXCERPT.match(script):
            edit_example(machine, excerpt[1] + ".conf", shown, script)
            continue
        if kind != "sh":
            name = FILE_NAME.match(script)
            machine.save(name[1] if name else "part.conf", script)
            if not name:
                assert machine.run("twofold check -c part.conf 2>&1") == "part.conf: ok\n", script
            continue
        if "keep running" in comment:
            running.append(machine.keep_running(script))
            output = running[-1].out.text().splitlines()[0]
        else:
            output = machine.run(script)
            assert expected in (None, output), f"{page}:\n{script}printed {output!r}, expected {expected!r}"
        if match := re.search(r"prints (\w+)", comment):
            values[match[1]] = output.strip()
        if match := re.search(r"via (\w+)", comment):
            wait_for_acks(running[-1], match[1])
    assert all(program.is_running() for program in running), f"{page}: a foreground command exited"
    return running


def stop_all(programs):
    for program in programs:
        program.process.terminate()
        program.wait()


def machine_in_checkout(world, interpreter=sys.executable):
    """As after the README's installation, which has the library but not the Python package."""
    machine = Machine(world, "server")
    machine.add_libraries(interpreter)
    del machine.env["PYTHONPATH"]
    machine.cwd = world.path("checkout")
    os.mkdir(machine.cwd)
    os.symlink(os.path.join(ROOT, "deploy"), os.path.join(machine.cwd, "deploy"))
    return machine


@lib.timed
def test_readme_and_everyday_commands(world):
    machine = machine_in_checkout(world)
    follow("README.md", machine, skip=("test_orders.py",))
    left = set(os.listdir(machine.cwd))
    assert left == {"deploy", "hello.py", "drop.py"}, left
    follow("programs.md", machine, stop="Pass a reference", skip=("billing.py", "level.py"))


def test_readme_runs_only_its_own_test_with_pytest(world):
    if subprocess.run(["/usr/bin/python3", "-c", "import _pytest"], capture_output=True).returncode != 0:
        raise lib.Skip("python3-pytest is not installed")
    machine = machine_in_checkout(world, "/usr/bin/python3")
    machine.save("test_project.py", "raise AssertionError('pytest collects the tests of the checkout')\n")
    machine.save("conftest.py", "import os\nos.environ.pop('LD_PRELOAD')\n")  # twofold-lab has its own sanitizers
    before = set(os.listdir(machine.cwd))
    follow("README.md", machine, start="Test your program", stop="How it works")
    left = set(os.listdir(machine.cwd)) - before - {".pytest_cache", "__pycache__"}
    assert left == {"test_orders.py"}, left


@lib.long
def test_whole_programs_page(world):
    require("cc", "pkg-config")
    machine = Machine(world, "server")
    machine.add_libraries()
    follow("README.md", machine, stop="When to choose it")
    follow("programs.md", machine, stop="Go")  # test_languages.py follows the rest
    assert machine.run("twofold pub local readings 4; python3 billing.py") == "5\n"


def test_unit_of_a_client_is_valid_and_its_command_waits_for_the_relay(world):
    require("systemd-analyze")
    unit = manual.block("programs.md", "# archive.service")
    machine = Machine(world, "server")
    machine.save("archive.service", unit.replace("=twofold ", f"={lib.TWOFOLD} "))
    assert machine.run("systemd-analyze verify --man=no ./archive.service 2>&1 | { grep archive || :; }") == ""
    stop_all(follow("README.md", machine, stop="When to choose it"))
    client = machine.start("exec " + re.search(r"ExecStart=(.*)", unit)[1])
    client.err.wait_for("waiting")
    machine.keep_running(manual.block("README.md", "--accept local"))
    machine.run("twofold pub local readings 21.5")
    client.out.wait_for("21.5")
    client.process.terminate()
    assert f"SuccessExitStatus={client.wait()}\n" in unit


def test_mqtt_page(world):
    require("mosquitto_pub")
    follow("mqtt.md", Machine(world, "server"), stop="Move from Mosquitto")
    follow("mqtt.md", Machine(world, "depot"), start="A fleet", stop="Receive commands")


@lib.long
def test_move_from_mosquitto(world):
    require("mosquitto", "mosquitto_pub")
    machine = Machine(world, "server")
    os.symlink(os.path.join(ROOT, "deploy"), os.path.join(machine.home, "deploy"))
    machine.save("mosquitto.conf", "listener 1883 127.0.0.1\nallow_anonymous true\nsys_interval 1\nuser root\n")
    machine.start("exec mosquitto -c mosquitto.conf").err.wait_for("running")
    machine.run("mosquitto_pub -h 127.0.0.1 -t car/door -m open -q 1 -r")
    follow("mqtt.md", machine, start="Move from Mosquitto", stop="Logins")
    assert machine.run("mosquitto_sub -h 127.0.0.1 -p 1884 -u backend -P secret -t car/door -C 1") == "open\n"


@lib.timed
def test_mesh_page(world):
    require("curl")
    follow("mesh.md", Machine(world, "server"), start="Join and call", stop="Mirrors")


def two_machines(world, uplink):
    server = Machine(world, "server")
    client = Machine(world, "client", beside=server)
    probe = server.start(f"ip link add eth0 type veth peer name {uplink} netns {client.pid}")
    if probe.wait() != 0:
        raise lib.Skip(f"veth is unavailable: {probe.err.text().strip()}")
    server.run("ip address add 192.0.2.1/24 dev eth0; ip link set eth0 up")
    client.run(f"ip address add 192.0.2.2/24 dev {uplink}; ip link set {uplink} up")
    return server, client


def depot_and_vehicle(world):
    server, vehicle = two_machines(world, "wlan0")
    vehicle.enter += ["unshare", "--uts", "sh", "-c", 'hostname car7 && exec "$@"', "sh"]
    return server, vehicle


@lib.timed
def test_fleet_page(world):
    server, vehicle = depot_and_vehicle(world)
    for machine in server, vehicle:
        machine.add_libraries()
        machine.save("large_file.py", read("deploy/examples/large_file.py"))
    follow("fleet.md", server, vehicle, skip=("rsync --partial",))


def settings(text):
    """The lines of a configuration that set a key, each with its section's header."""
    sections = re.findall(r"(?ms)^(\[[^\n]*)\n(.*?)(?=^\[|\Z)", text)
    return {(header, line) for header, body in sections for line in re.findall(r"(?m)^\w.*", body)}


def test_excerpts_match_the_files_that_the_program_prints(world):
    names = [line.split()[0] for line in world.twofold("example").succeeds().decode().splitlines()]
    assert {name + ".conf" for name in names} == set(glob.glob("*.conf", root_dir=ROOT + "/deploy/examples"))
    text = "".join(map(manual.read, manual_pages()))
    for name in names:
        assert world.twofold("example", name).succeeds().decode() == manual.example(name)
        assert f"twofold example {name}" in text, f"no page uses {name}.conf"
    excerpts = [block for _, block in FENCE.findall(text) if EXCERPT.match(block)]
    assert excerpts
    for excerpt in excerpts:
        shown, printed = settings(excerpt), settings(manual.example(EXCERPT.match(excerpt)[1]))
        assert shown and shown <= printed, f"{excerpt}differs in {shown - printed}"
    lib.check_rows(world, [(["example", "car"], lib.USAGE, "unknown name 'car'"),
                           (["example", "depot", "vehicle"], lib.USAGE, "one name")])


def test_cutting_a_route(world):
    require("nft")
    server, client = two_machines(world, "eth0")
    probe = server.start("nft list tables")
    if probe.wait() != 0:
        raise lib.Skip(f"nftables is unavailable: {probe.err.text().strip()}")
    follow("operations.md", server, client, stop="Access rights")
    follow("uplinks.md", server, client, start="Cut a route")
    assert server.run("nft list tables") == "", "the page leaves firewall rules behind"


def test_settings_of_the_uplinks_page(world):
    follow("uplinks.md", Machine(world, "server"), skip=("twofold",))


def test_first_programs_in_python_and_c(world):
    require("cc", "pkg-config")
    machine = machine_in_checkout(world)
    follow("README.md", machine, stop="Connect a group")
    follow("README.md", machine, start="How it works")
    follow("programs.md", machine, start="C", stop="Events")


def test_restore(world):
    server, client = two_machines(world, "eth0")
    running = follow("operations.md", server, client, stop="Access rights")
    follow("operations.md", server, client, start="Back up and restore", stop="Full disk")
    client.run("twofold pub depot news later")
    stop_all(running)
    server.keep_running("twofold relay -c relay.conf --data restored --print-uri")
    assert client.run("twofold cat depot news") == "hello\n"


def test_recovery_from_a_full_disk(world):
    with small_disk(world, "40m"):
        server, client = two_machines(world, "eth0")
        os.symlink(world.path("disk"), os.path.join(server.home, "relay-data"))
        follow("operations.md", server, client, stop="Access rights")
        publisher = client.start("exec twofold pub depot news --count 660 --size 64KiB --max-in-flight 4")
        publisher.err.wait_for("store_full")
        status = manual.block("operations.md", "the third line")
        until(lambda: server.run(status), lambda text: "news is the largest channel" in text.splitlines()[2])
        follow("operations.md", server, client, start="Full disk", stop="If the disk stays full")
        publisher.ends(lib.OK)
        assert json.loads(client.run("twofold channel info depot news --json"))["head"] == 661


def test_recovery_from_a_bad_file(world):
    server, vehicle = depot_and_vehicle(world)
    _, relay = follow("fleet.md", server, vehicle, stop="Read data and send commands")
    relay.err.wait_for("session_started")
    stop_all([relay])
    vehicle.run("echo 'max_size = 1GiB' >> vehicle.conf")
    vehicle.keep_running(manual.block("fleet.md", "relay -c vehicle.conf"))
    status = manual.block("fleet.md", "the third line")
    assert re.search(r"falling back to fallback.conf: vehicle.conf:\d+: .*max_size", vehicle.run(status))
    vehicle.run("sed -i /max_size/d vehicle.conf")
    follow("fleet.md", server, vehicle, start="Survive a bad configuration")
    assert vehicle.run(status).splitlines()[2] == "  state: ready"


@lib.long
@postgres.with_servers
def test_whole_operations_page(world, start):
    require("promtool")
    database = start()
    server, client = two_machines(world, "eth0")
    server.env.update(PGHOST=database.folder, PGUSER="postgres")
    stop_all(follow("operations.md", server, client, stop="Several relays on PostgreSQL"))
    server.run(f"cp {ROOT}/deploy/prometheus/alerts.yml .; promtool check config prometheus.yml")
    follow("operations.md", server, client, start="Several relays on PostgreSQL",
           values={"db.example": urllib.parse.quote(database.folder, safe="")})
    assert client.run("twofold cat depot news") == "hello\n"


def test_websocket_page(world):
    follow("websocket.md", Machine(world, "server"))


def test_lab_page(world):
    machine = Machine(world, "server")
    docs = os.path.join(machine.home, "deploy", "docs")
    os.makedirs(docs)
    shutil.copy(os.path.join(ROOT, "deploy", "docs", "failover.scenario"), docs)
    follow("scenarios.md", machine, stop="Run a program in a scenario")
    follow("scenarios.md", machine, start="Replay a recorded network")
    assert "</svg>" in read(os.path.join(docs, "failover.svg"))


def manual_pages():
    names = set(glob.glob("*.md", root_dir=ROOT + "/deploy/docs"))
    return ["README.md", "proto/WEBSOCKET.md", "deploy/python/API.md", *sorted(names)]


def blocks_used_by(path):
    source = read(path)
    if "import manual" not in source:
        return
    for call in (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call)):
        name = ast.unparse(call.func) if isinstance(call.func, (ast.Name, ast.Attribute)) else ""
        if name in ("manual.block", "manual.program"):
            page, words = map(ast.literal_eval, call.args)
            yield page, manual.find(page, words)
        elif name == "follow":
            page = ast.literal_eval(call.args[0])
            part = {word.arg: ast.literal_eval(word.value) for word in call.keywords if word.arg != "values"}
            yield from ((page, block) for block in examples(page, **part))


def test_every_block_is_used_by_a_test(_world):
    scripts = [path for folder in ("integration", "interop", "interop/websocket")
               for path in glob.glob(f"tests/{folder}/*.py", root_dir=ROOT)]
    used = {entry for path in scripts for entry in blocks_used_by(path)}
    unused = [f"{page}: {block.text}" for page in manual_pages() for block in manual.blocks(page)
              if (page, block) not in used and not only_builds(block) and not EXCERPT.match(block.text)]
    assert not unused, "no test uses:\n" + "\n".join(unused)
    for page in manual_pages():
        assert "\n\n    " not in FENCE.sub("", manual.read(page)), f"{page} has an indented block; use a fence"
        pictures = [text for kind, text in FENCE.findall(manual.read(page)) if kind == "text"]
        assert not re.search(r"(?m)^(\$ )?twofold[ -]", "".join(pictures)), f"{page} has a command in a text block"


def test_commands_in_sentences_have_these_flags(world):
    spans = {" ".join(span.split()) for page in manual_pages()
             for span in re.findall(r"`(twofold\s[a-z][^`]*)`", FENCE.sub("", manual.read(page)))}
    helps = {command: world.twofold("help", command).succeeds().decode() for command in {s.split()[1] for s in spans}}
    wrong = [span for span in spans for flag in re.findall(r" (--?[a-z-]+)", span)
             if flag not in helps[span.split()[1]]]
    assert spans and not wrong, wrong


def test_only_the_page_on_upgrading_names_earlier_releases(_world):
    pattern = re.compile(r"[Rr]eleases?\s(of\s)?0\.\d")
    assert [page for page in manual_pages() if pattern.search(manual.read(page))] == ["upgrading.md"]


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
    folder = world.path("usr/share/doc/twofold")
    installed = glob.glob("**/*.md", root_dir=folder, recursive=True)
    check_links(folder, installed)
    assert {"PROTOCOL.md", "WEBSOCKET.md", "python/API.md"} <= set(installed)
    assert "](PROTOCOL.md)" in read(os.path.join(folder, "README.md"))


def test_links_resolve_in_a_package_built_without_the_tests(world):
    os.mkdir(world.path("source"))
    for name in "README.md", "deploy", "node", "proto":
        os.symlink(os.path.join(ROOT, name), world.path("source/" + name))
    shutil.copytree(ROOT + "/deploy/docs", world.path("doc/docs"))  # for the pictures
    script = world.write("relink.cmake", f'include("{ROOT}/deploy/install_manual.cmake")\n'
                                         f'tf_relink_manual("{world.path("source")}" "{world.path("doc")}")\n')
    subprocess.run(["cmake", "-P", script], env=world.env, check=True)
    installed = glob.glob("**/*.md", root_dir=world.path("doc"), recursive=True)
    assert "docs/performance.md" in installed
    check_links(world.path("doc"), installed)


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


if __name__ == "__main__":  # test_release.py follows the pages with other programs
    lib.main(globals())
