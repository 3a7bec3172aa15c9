"""A Lab with several machines, pytest's report of its failures, and the manual's tests of a fleet and a group."""
# sanitizers only in: all
import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

import lib
import manual
import python_package
from lab import LAB, start
from lab_python import PATH, accepts, environment, leftovers, new_lab, python, raises, relays, require_pytest, twofold
from twofold.lab import Lab, Machine

FLEET = manual.read("deploy/examples/lab/fleet.py")
EVERY_EXAMPLE = r'''import json, re, subprocess
import pytest
from twofold.lab import Lab, Machine

def twofold(*words, env=None):
    return subprocess.run(["twofold", *words], env=env, stdout=subprocess.PIPE, text=True).stdout

@pytest.mark.parametrize("name", [line.split()[0] for line in twofold("example").splitlines()])
def test_example(name, tmp_path):
    text = twofold("example", name)
    own, relay = tmp_path / "own.conf", tmp_path / "relay.conf"
    own.write_text(text)
    if not re.search("(?m)^ticket = ", text):
        with Lab(own, machines={"office": Machine()}) as lab, lab["office"].connect() as office:
            assert office.connected
        return
    is_member = re.search("(?m)^group = ", text)
    relay.write_text(twofold("example", "group-relay" if is_member else name.replace("vehicle", "depot")))
    machine = Machine(own, groups=[] if is_member else ["cars"])
    with Lab(relay, machines={"one": machine, "two": machine}) as lab:
        lab["one"].now("kill")
        lab["one"].heal()
        with lab["one"].connect() as node:
            node.publish("all/data" if is_member else "up/data", "x")
        if is_member:
            with lab["two"].connect() as node:
                assert node.subscribe("from/one/data", start="first", wait_for_channel=True).next().text == "x"
        else:
            while not any(each["push"]["sent"] for each in status(lab["one"])["bridges"]):
                pass
        assert {"one", "two"} <= {peer["name"] for peer in status(lab)["peers"]}

def status(machine):
    return json.loads(twofold("status", "--json", env=machine.env))
'''
FAILURES = '''import subprocess
import pytest
from paho.mqtt.publish import single
from twofold.lab import Lab

def mistype(lab, topic):
    login = {"username": "backend", "password": lab.token("backend")}
    single(topic, "x", qos=1, hostname=lab.mqtt.host, port=lab.mqtt.port, auth=login)

def test_passes(caplog):
    caplog.set_level(1, "twofold.lab")
    with pytest.raises(KeyError) as caught, Lab("depot.conf") as lab:
        mistype(lab, "car/passes")
        raise KeyError()
    assert "car/passes" in lab.log and not caplog.records and not vars(caught.value)

def test_with_statement():
    with Lab("json.conf") as lab:
        with pytest.raises(Exception, match="Refused"):
            single("a", hostname=lab.mqtt.host, port=lab.mqtt.port, auth={"username": "backend", "password": "x"})
        mistype(lab, "car/" + "stop")
        lab.now("both delay %dms" % 1)
        assert False

def test_fixture(lab):
    lab.log = []
    subprocess.run(["twofold-lab", "--now", "both delay %dms" % 2])
    pytest.fail("no")
'''
OWN_HOOKS = '''import pytest

@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    if report.failed and item.name == "test_excused":
        report.outcome, report.wasxfail = "skipped", "excused"
    elif report.failed:
        report.longrepr = "own text"
'''
UNDISTURBED = '''import gc, os
from twofold.lab import Lab

def test_unused_lab_ends_at_once():
    gc.disable()
    folder = Lab().env["TWOFOLD_LAB"]
    gc.enable()
    assert not os.path.exists(folder)

def test_excused():
    with Lab():
        assert False

def test_fails():
    with Lab():
        assert False

def test_fails_without_a_lab():
    gc.collect()
    assert False
'''


def example(world, name):
    return world.write(name + ".conf", manual.example(name))


def new_fleet(world):
    car = Machine(example(world, "vehicle"), groups=["cars"])
    return new_lab(world, example(world, "depot"), machines={"car7": car, "car8": car, "office": Machine(groups="ops")})


def command(machine, *words):
    return subprocess.run(["twofold", *words], env=machine.env, capture_output=True, text=True)


def reader(node, channel):
    return node.subscribe(channel, start="first", wait_for_channel=True)


def check_silent(subscription, seconds=0.3):
    with raises(twofold.Timeout, "timeout"):
        subscription.next(seconds)


def pytest(world, *arguments):
    require_pytest()
    run = python(world, "-m", "pytest", "-q", "--tb=short", *arguments, python="/usr/bin/python3")
    run.wait()
    return run.out.text()


def require_module(name, package):
    if subprocess.run(["/usr/bin/python3", "-c", "import " + name], capture_output=True).returncode != 0:
        raise lib.Skip(package + " is not installed")


def write_tests_of_the_manual(world, programs):
    subprocess.run(manual.block("twofold example $name"), shell=True, check=True, cwd=world.folder,
                   env={**world.env, "PATH": PATH})
    world.write("fleet.py", programs)
    world.write("test_fleet.py", manual.read("deploy/examples/lab/test_fleet.py"))
    world.write("test_command.py", manual.block("# test_command.py"))
    world.write("test_group.py", manual.block("# test_group.py"))


def test_command_waits_for_the_one_vehicle_that_is_offline(world):
    with new_fleet(world) as lab:
        with lab["office"].connect() as office, lab["car7"].connect() as car7, lab["car8"].connect() as car8:
            assert len({office.id, car7.id, car8.id}) == 3 and list(lab) == ["car7", "car8", "office"]
            lab["car7"].now("both blackhole")
            for name in "car7", "car8":
                office.publish("cmd/" + name, "stop " + name)
            assert reader(car8, "cmd").next().text == "stop car8"
            commands = reader(car7, "cmd")
            check_silent(commands)
            lab["car7"].heal()
            assert commands.next().text == "stop car7"
    assert not leftovers(world)


def test_heal_of_one_machine_leaves_the_others_as_they_are(world):
    node = Machine(example(world, "mqtt-vehicle"))
    with new_lab(world, machines={"a": Machine(), "b": Machine(), "c": node, "d": node}) as lab:
        for target, event, reachable in ((lab["a"], "for 1h stream cut", "bcd"), (lab, "both cut", "cd"),
                                         (lab["a"], "heal", "acd"), (lab["a"], "both a cut", "cd"),
                                         (lab, "heal b", "bcd"), (lab["c"], "for 1h kill", "bd"),
                                         (lab["d"], "kill d", "b"), (lab, "heal depot", "b"),
                                         (lab["c"], "heal", "bc"), (lab, "both cut", "c"), (lab, "heal", "abcd")):
            target.now(event)
            assert "".join(name for name in lab if accepts(lab[name].mqtt)) == reachable, event
        lab["d"].now("for 300ms kill")
        lab["c"].heal()
        lib.until(lambda: accepts(lab["d"].mqtt))


def test_local_fails_at_once_while_its_relay_is_stopped(world):
    with new_fleet(world) as lab:
        for name, node, channel in ("car7", "car7", "up/x"), ("office", "depot", "all"):
            lab.now("kill " + node)
            done = command(lab[name], "pub", "local", channel, "x")
            assert done.returncode == lib.UNREACHABLE and "no relay on this machine" in done.stderr, done
            with mock.patch.dict(os.environ, lab[name].env):
                with raises(twofold.Error, "no relay on this machine"):
                    twofold.connect("local")
                with twofold.connect("local", wait=False) as patient:
                    lab.heal()
                    assert command(lab[name], "pub", "local", channel, "x").returncode == lib.OK
                    assert patient.publish(channel, "y").seq == 2
        lab["car8"].now("kill")
        with raises(twofold.Error, "no relay on this machine"):
            lab["car8"].connect()


def test_local_and_tickets_lead_through_the_faults_of_their_machine(world):
    with new_lab(world, machines={"a": Machine(), "b": Machine()}) as lab:
        for name in lab:
            with mock.patch.dict(os.environ, lab[name].env):
                ticket = command(lab, "invite").stdout.strip()
                twofold.enroll(ticket, name="device-" + name, identity=world.path(name + ".key"))
        lab["a"].now("both blackhole")
        for remote in "local", "relay":
            assert command(lab["a"], "pub", remote, "c", "a", "--timeout", "500ms").returncode != lib.OK
            assert command(lab["b"], "pub", remote, "c", "b").returncode == lib.OK
        assert command(lab, "cat", "local", "c").stdout == "b\nb\n"


def test_member_in_a_blackhole_exchanges_nothing_even_after_restarts(world):
    member = Machine(example(world, "member"))
    with new_lab(world, example(world, "group-relay"), machines={"a": member, "b": member}) as lab:
        with lab["a"].connect() as a, lab["b"].connect() as b:
            chats = reader(a, "from/b/chat"), reader(b, "from/a/chat")
            for node in a, b:
                node.publish("all/chat", "before")
            assert [chat.next().text for chat in chats] == ["before"] * 2
            lab["b"].now("both blackhole")
            for events in (), ("kill b", "start b"), ("kill depot", "start depot"):
                for event in events:
                    lab.now(event)
                for node in a, b:
                    node.publish("all/chat", "during")
                for chat in chats:
                    check_silent(chat, 0.5)
            status = json.loads(command(lab["b"], "status", "--json").stdout)
            assert [peer["session"] for peer in status["peers"] if peer["name"] in ("a", "east")] == [None] * 2, status
            assert status["enrollments"][0]["relays"] == 1, status
            lab["b"].heal()
            assert [chat.next().text for chat in chats * 3] == ["during"] * 6


def test_mistakes_in_names_and_files_are_explained(world):
    with new_lab(world, machines={"a": Machine(), "b": Machine()}) as lab:
        for kind in KeyError, twofold.Invalid:
            with raises(kind, "'c': .* a, b"):
                lab["c"]
        for event in "heal c", "kill c", "rebind c", "for 1s both c cut":
            with raises(twofold.Invalid, "'c': .* depot, test, a, b"):
                lab.now(event)
        for event, cause in ("kill", "outside the lab"), ("", "expected stream"), ("heal a b", "unexpected word"):
            with raises(twofold.Invalid, cause):
                lab["a"].now(event)
        for event in "kill depot", "for 1s pause depot", "both b cut", "heal b", "rebind test":
            with raises(twofold.Invalid, re.escape(f"use lab.now('{event}')")):
                lab["a"].now(event)
    with raises(twofold.Closed, "the lab is closed"):
        lab["a"].connect()
    bad = world.write("bad car.conf", "[limits]\npeers = many\n" + manual.example("vehicle"))
    for machines, cause in (({"depot": Machine()}, "lab's relay"), ({"test": Machine()}, "own client"),
                            ({"a;b": Machine()}, "expected a name"), ({"a": Machine(bad)}, "bad car.conf:2: peers"),
                            ({"a": Machine(example(world, "member"))}, "list = team"),
                            ({f"m{n}": Machine() for n in range(17)}, "the maximum is 16")):
        with raises(twofold.Invalid, cause):
            new_lab(world, machines=machines)
    with raises(TypeError, "expected a dict"):
        new_lab(world, machines={"a": "vehicle.conf"})
    with new_lab(world, machines={f"m{n}": Machine() for n in range(16)}) as lab:
        assert accepts(lab["m15"].mqtt)


def test_subclass_keeps_its_own_attributes(world):
    names = "log", "machines", "name", "_data", "_target", "_machines", "_environments"

    class Own(Lab, metaclass=type("OwnMeta", (type,), {})):
        def __init__(self):
            for name in names:
                setattr(self, name, [name])
            super().__init__()

    with environment(world), Own() as lab, lab.connect() as depot:
        assert depot.publish("c", "x").seq == 1 and lab.token("alice")
        assert [getattr(lab, name) for name in names] == [[name] for name in names]


def test_machine_fails_with_a_file_that_fails_on_a_real_node(world):
    vehicle = manual.example("vehicle", *manual.WIFI_AND_LTE).replace("accept = owner", "")
    mistyped = vehicle.replace("metered=wwan0", "metered=wwan1")
    with_uri = mistyped.replace("ticket = TICKET\noptions = ", "key = ID\nuri = twofold://ID@depot.example?")
    for text, cause in ((mistyped, "wwan1"), (with_uri, "wwan1"), (vehicle + "[mesh]\ndirect = maybe\n", "direct"),
                        (vehicle + "[listen]\naddress = 0.0.0.0:99999\n", "address")):
        with raises(twofold.Invalid, r"car.conf:\d+: .*" + cause):
            new_lab(world, machines={"car": Machine(world.write("car.conf", text))})
    for text in vehicle, with_uri.replace("wwan1", "wwan0"):
        with new_lab(world, machines={"car": Machine(world.write("car.conf", text))}) as lab:
            with raises(twofold.Error, "does not accept"):
                lab["car"].connect()
    world.write("car.conf", mistyped.replace("write = none", ""))  # without owners, a rule would exclude the program
    lenient = "[nodes]\nrelay depot\nclient car config car.conf exec twofold pub local up/x y\n"
    _, err = start(world, lenient, mode="forwarders").ends(lib.OK)
    assert len(err.splitlines()) == 1 and "car has one unmetered link" in err, err  # uploads have metered = no


def test_long_tmpdir_is_named_in_the_error(world):
    folder = world.path("x" * 100)
    os.mkdir(folder)
    with environment(world, TMPDIR=folder), raises(twofold.Error, "TMPDIR is too long"):
        Lab(machines={"car": Machine(example(world, "vehicle"))})


def test_log_says_why_a_group_does_not_form(world):
    machines = {"a": Machine(example(world, "member"), groups=["ops"]),
                "b": Machine(world.write("crew.conf", manual.example("member").replace("team", "crew")))}
    with new_lab(world, example(world, "group-relay"), machines=machines) as lab:
        lib.until(lambda: re.search(" a: .*does not have this node in the group", lab.log))
        lib.until(lambda: re.search(" b: .*crew@east.*does not list the group", lab.log))
    assert lab.log.count("group_stalled") == 2, lab.log


def test_only_a_failed_scenario_shows_the_last_warnings(world):
    example(world, "mqtt-depot")
    world.write("car.conf", manual.example("vehicle") + "[log]\nformat = json\n")
    world.write("warn.sh", """cd $TWOFOLD_LAB
twofold-lab --now 'both cut'
until grep -q '"level":"warn"' car.log; do sleep 0.05; done
twofold-lab --now 'kill depot'
for n in $(seq $2); do printf 'time=0 level=error <%d\\033\\n' $n; done >> depot.log
exit $1
""")

    def run(status, extra_lines, *options):
        text = ("[nodes]\nrelay depot config mqtt-depot.conf\n"
                f"client car config car.conf exec sh warn.sh {status} {extra_lines}\n")
        return start(world, text, *options, mode="forwarders").ends(status)[0].decode()

    assert "level" not in run(lib.OK, 1)
    out = run(lib.NEGATIVE, 30, "--junit", world.path("junit.xml"))
    for text in out, ElementTree.parse(world.path("junit.xml")).findtext(".//system-err"):
        assert text.count("depot: time=") == 10 and "<30\\x1b" in text and "earlier warnings" in text, text
    log = json.loads(run(lib.NEGATIVE, 0, "--json"))["log"]
    assert re.search('car: .*"level":"warn"', log) and not re.search("level=info|nobody can log in", log), log


def test_plugin_leaves_strict_warnings_and_other_hooks_undisturbed(world):
    world.write("conftest.py", OWN_HOOKS)
    world.write("test_own.py", UNDISTURBED)
    out = pytest(world, "-W", "error")
    assert "2 failed, 1 passed, 1 xfailed in" in out and out.count("\nown text\n") == 2, out
    assert out.count("twofold lab: events and warnings") == 1, out


def test_keeper_passes_on_the_message_of_a_member_that_is_gone(world):
    member = Machine(world.write("member.conf", manual.example("member").replace("[mesh]", "[mesh]\nkeepers = k")))
    with new_lab(world, example(world, "group-relay"), machines=dict.fromkeys("abk", member)) as lab:
        lab["b"].now("kill")
        with lab["a"].connect() as a, lab["k"].connect() as keeper:
            a.publish("all/chat", "hello")
            reader(keeper, "from/a/chat").next()
        lab["a"].now("kill")
        lab["b"].heal()
        with lab["b"].connect() as b:
            assert reader(b, "from/a/chat").next().text == "hello"


def test_no_node_outlives_a_killed_test(world):
    script = f"""import sys
from twofold.lab import Lab, Machine
lab = Lab({example(world, "group-relay")!r}, machines=dict.fromkeys("abc", Machine({example(world, "member")!r})))
for event in "for 1h pause a", "kill b", "start b", "both c blackhole":
    lab.now(event)
print("ready", flush=True)
sys.stdin.read()
"""
    test = python(world, "-c", script, stdin=subprocess.PIPE)
    test.out.wait_for("ready")
    assert len(relays(world)) == 4
    test.process.kill()
    lib.until(lambda: not leftovers(world))


def test_log_is_bounded_and_outlasts_a_crash(world):
    lab = new_fleet(world)
    for _ in range(60):
        lab.heal()
    lab["car7"].now("both cut")
    lib.until(lambda: "car7: level=warn" in lab.log)
    os.kill(relays(world)[0], signal.SIGKILL)
    lib.until(lambda: not leftovers(world))
    with raises(twofold.Error, "killed by signal 9"):
        lab.close()
    assert re.search(r"(?s)lab: \(11 earlier .*lab: both car7 cut.*car7: level=warn", lab.log), lab.log
    assert "level=info" not in lab.log, lab.log


def test_only_a_failed_test_shows_events_and_warnings(world):
    world.write("depot.conf", manual.example("mqtt-depot"))
    world.write("json.conf", manual.example("mqtt-depot") + "[log]\nformat = json\n")
    world.write("conftest.py", manual.read("deploy/examples/lab/conftest.py"))
    world.write("test_failures.py", FAILURES)
    out = pytest(world, "-s", "-rP", "--junitxml=junit.xml")
    assert "2 failed, 1 passed" in out and "car/passes" not in out and "nobody can log in" not in out, out
    _, first, second = out.split("twofold lab: events and warnings")
    assert re.search("depot: .*mqtt_publish_refused.*car/stop", first) and "lab: both delay 1ms\n" in first, out
    assert re.search("depot: .*mqtt_refused.*no token", first), out
    assert "lab: both delay 2ms (nothing has used" in second and "car/stop" not in second, out
    assert "car/stop" in Path(world.path("junit.xml")).read_text()


@lib.timed
def test_fleet_and_group_of_the_manual_pass(world):
    write_tests_of_the_manual(world, FLEET)
    out = pytest(world)
    lib.check_unless_paused("5 passed" in out, 1.5, out)  # the command must reach the depot before it expires
    assert not leftovers(world)


@lib.timed
def test_fleet_of_the_manual_finds_each_mistake(world):
    write_tests_of_the_manual(world, re.sub(", (expires=2|timeout=60|clean_session=False)", "", FLEET))
    out = pytest(world, "test_fleet.py")
    assert "'open door' == 'stop'" in out and "b'60' == b'50'" in out, out
    lib.check_unless_paused("no relay on this machine" in out and "3 failed" in out, 1.5, out)


def run_as_ordinary_user(world, script):
    """Copies the build, which may be in a private directory. Only Python may get the sanitizers' runtime."""
    require_pytest()
    shutil.copytree(python_package.SOURCE, world.path("deploy/python"))
    os.mkdir(world.path("bin"))
    for path in python_package.LIBRARY, LAB, lib.TWOFOLD:
        shutil.copy(path, world.path("bin"))
    world.write("conftest.py", "import os\ndef pytest_collection():\n    os.environ.pop('LD_PRELOAD', None)\n")
    env = {**world.env, **python_package.environment(), "PYTHONPATH": "", "TMPDIR": world.folder, "HOME": world.folder,
           "TWOFOLD_LIBRARY": world.path("bin/libtwofold.so"), "PATH": world.path("bin") + ":/usr/bin:/bin",
           "PIP_NO_INDEX": "1"}
    words = ["sh", "-ec", script]
    if os.geteuid() == 0:
        subprocess.run(["chown", "-R", "65534:65534", world.folder], check=True)
        words = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", *words]
    run = lib.Program(words, env=env, cwd=world.folder)
    world.programs.append(run)
    assert run.wait() == lib.OK, run.out.text() + run.err.text()
    return run.out.text()


def test_every_example_file_runs_without_root_under_xdist(world):
    require_module("xdist", "python3-pytest-xdist")
    world.write("test_examples.py", EVERY_EXAMPLE)
    out = run_as_ordinary_user(world, "PYTHONPATH=deploy/python python3 -m pytest -q -n 2 test_examples.py")
    count = len(world.twofold("example").succeeds().splitlines())
    assert f"{count} passed" in out and not leftovers(world), out


def write_wifi_test(world):
    subprocess.run(manual.block("""printf '[channel "up/video"]"""), shell=True, check=True, cwd=world.folder,
                   env={**world.env, "PATH": PATH})
    world.write("test_wifi.py", manual.block("# test_wifi.py"))


def test_vehicle_of_the_manual_leaves_wifi_without_root(world):
    write_wifi_test(world)
    assert "1 passed" in run_as_ordinary_user(world, "PYTHONPATH=deploy/python python3 -m pytest -q test_wifi.py")


@lib.long
def test_wifi_test_of_the_manual_finds_each_mistake(world):
    require_pytest()
    write_wifi_test(world)
    correct = Path(world.path("vehicle.conf")).read_text()
    used_lte = "DID NOT RAISE|< 100_000"
    mistakes = [("&metered=ww*", "", used_lte), ("metered = no", "", used_lte), ("=ww*", "=wwna0", used_lte),
                ("=auto", "=wlan0,wwna*", '(?s)== "smoke".*Timeout'), ("=auto", "=wlna0,ww*", '(?s)/video".*Timeout')]
    runs = []
    for n, (right, wrong, _) in enumerate(mistakes):
        world.write(f"{n}.conf", correct.replace(right, wrong))
        test = world.write(f"test_{n}.py", manual.block("# test_wifi.py").replace("vehicle.conf", f"{n}.conf"))
        runs.append(python(world, "-m", "pytest", "-q", "--tb=short", test, python="/usr/bin/python3"))
    for run, (_, _, symptom) in zip(runs, mistakes):
        run.wait()
        assert "1 failed" in run.out.text() and re.search(symptom, run.out.text()), run.out.text()


@lib.long
def test_first_test_of_the_manual_runs_in_a_virtual_environment(world):
    require_module("ensurepip", "python3-venv")
    world.write("test_lost_ack.py", manual.block("# test_lost_ack.py"))
    assert "1 passed" in run_as_ordinary_user(world, manual.block("pytest test_lost_ack.py"))


lib.main(globals())
