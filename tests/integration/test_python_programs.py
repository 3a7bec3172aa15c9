"""Python programs as processes: installation, the examples through outages, Ctrl-C, exit and fork."""
# sanitizers only in: all
# needs all cores
import json
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import sys
import zipfile

import lib
import machine
import manual
import mesh
import reloading
import test_manual
from python_package import ROOT, SOURCE, start

DEBIAN_PYTHON = "/usr/bin/python3"
VERSION = re.search(r"project\(twofold VERSION (\S+)", (ROOT / "CMakeLists.txt").read_text())[1]
PROGRAMS = "twofold", "twofold-lab"
PLAIN = {"LD_PRELOAD": "", "PYTHONPATH": ""}


def script(world, relay, text, *arguments):
    head = f"import asyncio, os, signal, sys, threading, twofold\nURI, KEY = {relay.uri!r}, {world.key('app')!r}\n"
    return start(world, "-c", head + text, *arguments)


def pip(world, *arguments):
    if start(world, "-c", "import importlib.util as u; exit(not u.find_spec('pip'))", python=DEBIAN_PYTHON,
             env=PLAIN).wait():
        raise lib.Skip("python3-pip is not installed")
    start(world, "-m", "pip", "--isolated", "--disable-pip-version-check", *arguments, "--no-index",
          python=DEBIAN_PYTHON, env=PLAIN).ends(lib.OK)


def check_manual_programs(world, **how):
    """The first programs of the manual run as written, and print the next block."""
    relay = mesh.relay(world, "relay")
    programs = manual.program("with twofold.connect(sys"), manual.program("twofold.aio.connect")
    for program, output in programs:
        assert start(world, "-c", program, relay.uri, **how).succeeds().decode() == output


def copy_source(world):
    shutil.copytree(SOURCE, world.path("checkout/deploy/python"))
    shutil.copy(ROOT / "CMakeLists.txt", world.path("checkout"))
    return world.path("checkout")


def build(world, source, hook="build_wheel"):
    return start(world, "-c", f"import backend; print(backend.{hook}('.'))", env={**PLAIN, "PYTHONPATH": source})


def test_wheel_installs_from_a_file_and_runs_the_manual(world):
    checkout = copy_source(world)
    wheel = build(world, checkout + "/deploy/python").succeeds().decode().strip()
    assert wheel == f"twofold-{VERSION}-py3-none-any.whl"
    assert "twofold/py.typed" in zipfile.ZipFile(world.path(wheel)).namelist()
    world.write("checkout/CMakeLists.txt", "project(twofold VERSION 9.9.9 LANGUAGES C)")
    assert "9.9.9" in build(world, checkout + "/deploy/python").ends(1)[1]
    shutil.rmtree(checkout)
    pip(world, "install", "--target", "site", wheel)
    check_manual_programs(world, env={"PYTHONPATH": world.path("site")})


def make_repository(world):
    """The working tree without the tests. Not world.clone(): pip's partial clone of a shallow one makes git recurse."""
    for name in ".cmake", "dedup", "deploy", "handshake", "node", "paths", "proto":
        shutil.copytree(ROOT / name, world.path("clone/" + name), symlinks=True,
                        ignore=shutil.ignore_patterns("node_modules", "target", "__pycache__"))
    for name in "CMakeLists.txt", "LICENSE", "README.md":
        shutil.copy(ROOT / name, world.path("clone"))
    for command in (["init"], ["add", "."], ["commit", "-m", "Import"]):
        subprocess.run(["git", "-c", "user.name=test", "-c", "user.email=test@example.org", *command],
                       cwd=world.path("clone"), env=world.env, check=True, capture_output=True)
    return world.path("clone")


def stand_in_for_cmake(world, script):
    """Returns a PATH with it."""
    os.makedirs(world.path("tools"), exist_ok=True)
    os.chmod(world.write("tools/cmake", f"#!/bin/sh -e\n{script}\n"), 0o755)
    return world.path("tools") + ":/usr/bin:/bin"


def build_without_sanitizers():
    """tests/run has one beside each build with sanitizers."""
    if not test_manual.sanitizer_flags():
        return os.environ["TF_BUILD"]
    return os.path.join(os.environ.get("TF_OUT", ROOT / "build"), "release")


def copy_instead_of_compiling(world):
    build_folder = shlex.quote(build_without_sanitizers())
    return stand_in_for_cmake(world, f'[ "$1" = --build ] || exit 0\ncd {build_folder}\n'
                                     'cp --parents libtwofold.so node/twofold tests/harness/twofold-lab "$2"')


def check_readme_after_pip_install(world, path):
    """pip gets this PATH. Afterwards, only the virtual environment has any part of twofold."""
    test_manual.require("git")
    if start(world, "-c", "import pip, pytest", python=DEBIAN_PYTHON, env=PLAIN).wait():
        raise lib.Skip("python3-pip or python3-pytest is not installed")
    if start(world, "-c", "import twofold", env={"TWOFOLD_LIBRARY": "", "LD_PRELOAD": ""}).wait() == lib.OK:
        raise lib.Skip("libtwofold is installed")
    user = test_manual.Machine(world, "user")
    user.env = {name: value for name, value in user.env.items() if not name.startswith(("TWOFOLD", "PYTHON", "LD_"))}
    user.env.update(PATH=path, PIP_NO_INDEX="1")
    clone = make_repository(world)
    user.run(f"{DEBIAN_PYTHON} -m venv --without-pip --system-site-packages venv")  # for Debian's pip and pytest
    install = manual.block("git+REPOSITORY").replace("REPOSITORY", "file://" + clone)
    user.run(install.replace("venv/bin/pip", "venv/bin/python -m pip --isolated"))
    shutil.rmtree(clone)
    user.env["PATH"] = user.home + "/venv/bin:/usr/bin:/bin:/usr/sbin"
    assert user.run("command -v twofold twofold-lab").split() == [f"{user.home}/venv/bin/{name}" for name in PROGRAMS]
    assert os.path.exists(user.home + "/venv/share/man/man1/twofold.1")
    test_manual.follow(["Send a message", "Use it from Python", "How it works", "Test your program"], user,
                       skip=("twofold ping",), values={"PYTHONPATH=deploy/python ": ""})
    assert {"hello.py", "drop.py", "test_tunnel.py"} <= set(os.listdir(user.home))


def test_pip_install_from_git_alone_runs_the_readme(world):
    check_readme_after_pip_install(world, copy_instead_of_compiling(world))


@lib.long
def test_pip_compiles_the_library_and_the_programs(world):
    check_readme_after_pip_install(world, os.environ["PATH"])


test_pip_compiles_the_library_and_the_programs.hang = 3600


def test_wheel_has_what_the_machine_lacks(world):
    def build_with(path, library_folder=""):
        env = {**PLAIN, "PYTHONPATH": str(SOURCE), "TWOFOLD_LIBRARY": "", "LD_LIBRARY_PATH": library_folder,
               "PATH": path, "PYTHONUSERBASE": world.path("base")}
        return start(world, "-B", "-c", "import backend; print(backend.build_wheel('.'))", env=env)

    def has_programs(program):
        names = zipfile.ZipFile(world.path(program.ends(lib.OK)[0].decode().strip())).namelist()
        return f"twofold-{VERSION}.data/scripts/twofold-lab" in names

    installed = build_without_sanitizers()
    for folder in "system", "base/bin":
        os.makedirs(world.path(folder))
        for name in PROGRAMS:
            os.chmod(world.write(f"{folder}/{name}", ""), 0o755)
    path = copy_instead_of_compiling(world)
    assert not has_programs(build_with(f"{world.path('system')}:{path}", installed))
    assert has_programs(build_with(f"{world.path('base/bin')}:{path}", installed))  # those of an earlier wheel
    without_compiler = build_with(stand_in_for_cmake(world, "exit 1"), installed)
    assert not has_programs(without_compiler) and "libjansson-dev libwslay-dev" in without_compiler.err.text()


@lib.long
def test_source_archive_gives_a_wheel_without_the_library(world):
    archive = build(world, copy_source(world) + "/deploy/python", "build_sdist").succeeds().decode().strip()
    shutil.rmtree(world.path("checkout"))
    pip(world, "wheel", archive)
    assert zipfile.is_zipfile(world.path(f"twofold-{VERSION}-py3-none-any.whl"))


def test_missing_or_old_library_is_an_import_error(world):
    old = world.write("old.c", 'const char *tf_version(void) { return "0.2.0"; }')
    subprocess.run(["cc", "-shared", "-fPIC", "-o", world.path("old.so"), old], check=True)
    for library, words in [(world.path("none.so"), "cannot load"), (world.path("old.so"), "is version 0.2.0"),
                           ("libm.so.6", "has no tf_version")]:
        program = start(world, "-c", "import twofold", env={"TWOFOLD_LIBRARY": library, "LD_PRELOAD": ""})
        last = program.ends(1)[1].splitlines()[-1]
        assert last.startswith("ImportError: ") and words in last and "libtwofold0" in last, last


def test_examples_run_through_a_cut_of_each_route_and_a_relay_restart(world):
    def example(name, key, channel, **more):
        return start(world, ROOT / f"deploy/examples/{name}.py", world.path(key), uri, channel, **more)

    def ask(*call):
        program = world.twofold("call", "-i", world.key("caller"), relay.uri, "latest", *call)
        program.wait()
        return program.out.text()

    def send():
        for _ in range(10):
            sent.append(f"reading {len(sent)}")
            sensor.process.stdin.write(sent[-1].encode() + b"\n")
        sensor.process.stdin.flush()

    def check():
        sensor.out.wait_lines(len(sent))
        archive.out.wait_for(f'"{sent[-1]}"')
        lib.until(lambda: ask("get", "car/1"), lambda answer: answer.strip() == sent[-1])

    relay, sent = mesh.relay(world, "relay"), []
    relay.address = relay.listen
    forwarder = world.forwarder(relay)
    uri = f"twofold://{relay.id}@127.0.0.1:{forwarder.port}"
    sensor = example("sensor", "sensor.key", "car/1", stdin=subprocess.PIPE)
    archive, service = example("archive", "archive.key", "car/*"), example("service", "service.key", "car/*")
    send()
    check()
    lib.until(lambda: ask("routes"), lambda answer: answer.split() == ["stream", "up", "datagram", "up"])
    for route in ("datagram", "stream"):
        forwarder.command(route + " cut")
        send()
        check()
        forwarder.command(route + " heal")
    relay.program.kill()
    send()
    relay.start()
    check()
    sensor.process.stdin.close()
    assert sensor.ends(lib.OK)[0].split() == [b"%d" % seq for seq in range(1, len(sent) + 1)]
    for program in (archive, service):
        program.signal(signal.SIGINT)
        assert "Traceback" not in program.ends(lib.INTERRUPTED)[1]
    assert [json.loads(line)["body"] for line in archive.out.text().splitlines()] == sent


def test_archive_example_confirms_only_what_it_has_synced(world):
    def archive(sync):
        return script(world, relay, f"""import runpy
sys.stdout, sys.argv, os.fdatasync = open('log', 'a'), ['archive.py', KEY, URI, 'c*'], {sync}
runpy.run_path({str(ROOT / "deploy/examples/archive.py")!r}, run_name='__main__')""")

    def positions():
        return [cursor["next"] for cursor in machine.info(world, relay)["cursors"]]

    relay = world.relay(allow=("pub", "app"))
    world.pub(relay.uri, "c", "--count", "500").succeeds()
    assert "the sync fails" in archive("lambda _: sys.exit('the sync fails')").ends(1)[1]
    assert positions() == [1]
    world.write("log", "{torn")
    counting = archive("lambda _: print('sync', file=sys.stderr)")
    lib.until(positions, lambda found: found == [501])
    assert counting.err.text().count("sync") < 100
    world.pub(relay.uri, "c", "last").succeeds()
    log = pathlib.Path(world.path("log"))
    lib.until(lambda: "last" in log.read_text())
    counting.signal(signal.SIGTERM)
    counting.ends(0)
    assert [json.loads(line)["seq"] for line in log.read_text().splitlines()[1:]] == list(range(1, 502))


def test_archive_example_leaves_whole_lines_in_a_full_file(world):
    relay = world.relay(allow=("pub", "app"))
    world.pub(relay.uri, "c", "--count", "500").succeeds()
    _, err = script(world, relay, f"""import resource, runpy
resource.setrlimit(resource.RLIMIT_FSIZE, (1000, 1000))
sys.stdout, sys.argv = open('log', 'a'), ['archive.py', KEY, URI, 'c*']
runpy.run_path({str(ROOT / "deploy/examples/archive.py")!r}, run_name='__main__')""").ends(1)
    seqs = [json.loads(line)["seq"] for line in pathlib.Path(world.path("log")).read_text().splitlines()]
    assert "File too large" in err and seqs == list(range(1, machine.info(world, relay)["cursors"][0]["next"]))


def test_lost_name_is_logged_and_served_again(world):
    def rights(writers):
        return reloading.keys(world, "app", "other") + f'[channel "l*"]\nread = any\nwrite = {writers}\n' + others

    others = '[channel "*"]\nread = any\nwrite = any\n'
    relay = reloading.Relay(world, "relay", rights("app"))
    example = start(world, ROOT / "deploy/examples/service.py", world.key("app"), relay.uri, "car/*")
    careless = script(world, relay, """
relay = twofold.connect(URI, identity=KEY, stop_when_refused=True)
servers = relay.serve("lamp", print), relay.serve("door", print)
print("serving", flush=True)
signal.pause()
""")
    for program in example, careless:
        program.out.wait_for("serving")
    relay.reload(rights("other"))
    for program, name in (example, "latest"), (careless, "lamp"):
        program.err.wait_for(f"the name {name} is not served until its right returns: forbidden")
    relay.reload(rights("app"))
    lib.until(lambda: world.twofold("call", "-i", world.key("other"), relay.uri, "latest", "routes", "").wait() == 0)
    relay.reload(reloading.keys(world, "other"))
    careless.err.wait_for("the name door is no longer served: unauthorized")


def test_position_of_a_pattern_moves_again_after_a_withdrawn_right(world):
    def rights(readers):
        return reloading.OPEN + f'[channel "*"]\nread = {readers}\nwrite = any\n'

    relay = reloading.Relay(world, "relay", rights("any"))
    world.twofold("pub", relay.uri, "news", "before").ends(0)
    program = script(world, relay, """
with twofold.connect(URI, identity=KEY) as relay, relay.subscribe("news*", durable="d", start="first") as news:
    first = news.next()
    print("taken", flush=True)
    news.next().done()
    first.done()
""")
    program.out.wait_for("taken")
    relay.reload(rights("group:typo"))
    world.twofold("pub", relay.uri, "news", "meanwhile").ends(0)
    program.err.wait_for("news")
    relay.reload(rights("any"))
    program.ends(0)
    info = world.twofold("channel", "info", "-i", world.key("app"), relay.uri, "news", "--json").succeeds()
    assert [cursor["next"] for cursor in json.loads(info)["cursors"]] == [3]


def test_ctrl_c_interrupts_every_wait(world):
    relay = mesh.relay(world, "relay")
    program = script(world, relay, """
relay = twofold.connect(URI, identity=KEY)
relay.publish("c", "x")
subscription, server = relay.subscribe("c", start="first", durable="d"), relay.serve("o", print)
m = subscription.next()
os.kill(int(sys.argv[1]), signal.SIGSTOP)
def interrupt():
    threading.Timer(0.05, os.kill, (os.getpid(), signal.SIGINT)).start()
def repeat_if_dropped(error):  # Python drops a KeyboardInterrupt that arrives in a finalizer
    if error.exc_type is KeyboardInterrupt:
        interrupt()
sys.unraisablehook = repeat_if_dropped
for wait in [subscription.next, server.wait, lambda: relay.publish("c", "y"), lambda: relay.call("o", "m"),
             lambda: relay.subscribe("d"), lambda: relay.serve("p", print), lambda: m.confirm(wait=True),
             lambda: twofold.connect(URI, identity=KEY), lambda: asyncio.run(twofold.aio.connect(URI).__aenter__())]:
    try:
        interrupt()
        wait()
    except KeyboardInterrupt:
        print("interrupted", flush=True)
print(relay.publish("e", "z").seq)
""", relay.program.process.pid)
    program.out.wait_for("interrupted", 9)
    relay.program.signal(signal.SIGCONT)
    assert program.ends(lib.OK)[0].endswith(b"interrupted\n1\n")


def test_fork_and_exit_without_close_are_harmless(world):
    relay = mesh.relay(world, "relay")
    out, err = script(world, relay, """
relay = twofold.connect(URI, identity=KEY)
subscription = relay.subscribe("c", start="first", durable="d")
relay.serve("o", lambda method, body: threading.Event().wait())
threading.Thread(target=list, args=(relay.subscribe("quiet"),), daemon=True).start()
if os.fork() == 0:
    for use in (lambda: relay.publish("c", "no"), lambda: list(subscription)):
        try:
            use()
        except twofold.Closed as error:
            print("fork" in str(error))
    relay.close()
    twofold.connect(URI, identity=KEY).publish("c", "child")
    sys.exit()
print(os.wait()[1], relay.publish("c", "parent").seq)
subscription.next().confirm()
""").ends(lib.OK)
    assert out == b"True\nTrue\n0 2\n" and (err == "" or sys.version_info >= (3, 12)), err  # which warns of fork
    assert world.sub(relay.uri, "c", "--durable", "d", "-n", "1", key="app").succeeds() == b"parent\n"


def test_queued_messages_outlast_an_exit_without_close_also_of_a_worker_process(world):
    relay = mesh.relay(world, "relay")
    script(world, relay, """
import multiprocessing
def work(connection):
    connection = connection or twofold.connect(URI, identity=KEY)
    for number in range(2000):
        connection.publish("c", str(number), wait=False)
relay = twofold.connect(URI, identity=KEY)
for connection in None, relay:
    worker = multiprocessing.get_context("fork").Process(target=work, args=(connection,))
    worker.start()
    worker.join()
work(relay)
""").ends(lib.OK)
    assert world.twofold("cat", "-i", world.key("app"), relay.uri, "c").succeeds().split() == \
        [b"%d" % number for number in range(2000)] * 3


lib.main(globals())
