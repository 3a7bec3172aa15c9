"""twofold-lab with a user's own programs and configuration files."""
# takes long
import glob
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from xml.etree import ElementTree

import lab
import lib
import manual
import python_package

PATIENT = "[scenario]\npatience 10m\n"
NODES = "[nodes]\nrelay depot\n"
CONFIGURED = "[nodes]\nrelay depot config depot.conf\n"
# A child, a daemon in a session of its own, and the script itself. All of them ignore SIGTERM.
STUBBORN = """trap '' TERM INT HUP
sleep 600 &
(setsid sh -c 'sleep 600 & touch started' >/dev/null 2>&1 &)
sleep 600
"""


def start(world, text, *arguments, mode="forwarders"):
    return lab.start(world, PATIENT + text, "--junit", world.path("report.xml"), *arguments, mode=mode)


def outputs(world, text, mode="forwarders"):
    return [program["output"] for program in lab.report(start(world, text, "--json", mode=mode))["programs"]]


def junit(world):
    """The report's test cases by name, once its counts have been checked."""
    suite = ElementTree.parse(world.path("report.xml")).find("testsuite")
    for attribute, path in (("tests", "testcase"), ("failures", "*/failure"), ("errors", "*/error")):
        assert int(suite.get(attribute)) == len(suite.findall(path)), attribute
    return {case.get("name"): case for case in suite}


def processes(world):
    """Every descendant of the lab works in the scenario's directory. A namespace ends with its last process."""
    found = []
    for path in glob.glob("/proc/[0-9]*/cwd"):
        try:
            if os.readlink(path) == os.path.realpath(world.folder):
                found.append(path)
        except OSError:
            pass
    return found


def write_fleet_files(world):
    world.write("depot.conf", manual.example("depot"))
    world.write("vehicle.conf", manual.example("vehicle", "--modem", "ww*"))


def test_the_manuals_pytest_example_passes_without_root(world):
    if subprocess.run(["/usr/bin/python3", "-c", "import _pytest"], capture_output=True).returncode != 0:
        raise lib.Skip("python3-pytest is not installed")
    test = manual.block("# test_truck.py")
    world.write("test_truck.py", test)
    world.write("rights.conf", manual.block("# rights.conf"))
    world.write("truck.scenario", manual.block("# truck.scenario"))
    assert len(test.splitlines()) == 10
    shutil.copytree(python_package.SOURCE, world.path("python"))  # the build may be in a private directory
    os.mkdir(world.path("bin"))
    for path in (lab.LAB, lib.TWOFOLD, python_package.LIBRARY):
        shutil.copy(path, world.path("bin"))
    env = {**world.env, **python_package.environment(), "PYTHONPATH": world.path("python"), "TMPDIR": world.folder,
           "TWOFOLD_LIBRARY": world.path("bin/libtwofold.so"), "PATH": world.path("bin") + ":/usr/bin:/bin"}
    preload = env.pop("LD_PRELOAD")
    os.chmod(world.write("bin/python3", f'#!/bin/sh\nLD_PRELOAD="{preload}" exec /usr/bin/python3 "$@"\n'), 0o755)
    command = manual.block("--junit").split()
    if os.geteuid() == 0:
        subprocess.run(["chown", "-R", "65534:65534", world.folder], check=True)
        command = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", *command]
    world.programs.append(lib.Program(command, env=env, cwd=world.folder))
    out = world.programs[-1].succeeds().decode()
    assert "| 1 passed" in out and "passed: 1 of 1 programs" in out and "note:" not in out, out
    assert "1 passed" in junit(world)["truck: python3 -m pytest -q test_truck.py"].findtext("system-out")


def check_fleet(world, mode):
    write_fleet_files(world)
    more = "[nodes]\nclient admin direct exec until twofold peer ls; do sleep 1; done\n"
    scenario = manual.read("deploy/examples/lab/fleet.scenario")
    run = lab.report(start(world, scenario + more, "--json", mode=mode))
    assert run["totals"]["delivered"] == 50 and run["totals"]["longest_delay_us"] >= 1000000, run["totals"]
    assert run["programs"][0]["output"].endswith("return to base\n") and "car7" in run["programs"][2]["output"], run


def test_the_fleets_files_run_unchanged_with_forwarders(world):
    check_fleet(world, "forwarders")


def test_the_fleets_files_run_unchanged_in_namespaces(world):
    check_fleet(world, "namespaces")


@lib.long
def test_vehicles_restart_and_have_their_own_mqtt_port(world):
    write_fleet_files(world)
    with open(world.path("vehicle.conf"), "a", encoding="utf-8") as file:
        file.write("[mqtt]\naddress = 192.0.2.7:1883\n")
    connect = f"exec {sys.executable} -c 'import socket; socket.create_connection((\"127.0.0.1\", 1883))'"
    text = (f"{CONFIGURED}client a config vehicle.conf compress {connect}\n"
            f"client b cold config vehicle.conf {connect}\n"
            "client office direct groups staff,ops\n[traffic]\na -> up/x as cars/a/x rate 20/s for 3s\n"
            "b -> up/x as cars/b/x rate 20/s for 3s\ncars/a/x -> office\ncars/b/x -> office\n"
            "[timeline]\nat 1s for 1s kill a\n")
    assert lab.report(start(world, text, "--json", mode="namespaces"))["totals"]["delivered"] == 120


def check_faults(world, mode):
    text = (NODES + "client cut uplinks wlan0,wwan0 exec ! twofold pub c x --timeout 1s\n"
            "client truck uplinks wlan0,wwan0 compress "
            "exec twofold pub c y --connect-timeout never && echo $TWOFOLD_URI\n"
            "client office direct exec twofold sub c --from first -n 1 --wait-for-channel\n"
            "[uplink wlan0]\ndead\n[uplink wwan0 cut]\nportal\n")
    _, truck, office = outputs(world, text, mode)
    assert "compress=yes" in truck and ("uplinks=wlan0,wwan0" in truck) == (mode == "namespaces"), truck
    assert office.splitlines()[-1] == "y", office


def test_a_program_is_behind_its_forwarder(world):
    check_faults(world, "forwarders")


def test_a_program_is_behind_its_uplinks(world):
    check_faults(world, "namespaces")


def test_a_production_file_keeps_its_rules_but_not_its_key_store_or_addresses(world):
    own = world.path("own")
    os.mkdir(own)
    world.env.update(HOME=own, XDG_CONFIG_HOME=own, XDG_STATE_HOME=own, STATE_DIRECTORY=own, TWOFOLD_URI="production")
    world.write("depot.conf", f"""\ufeff[ Node ]
  DATA = {own}/data
key: "{own}/key" # a comment
previous_key = {own}/old-key
accept = pinned
[listen]
address = 192.0.2.1:7420
[store]
kind = 'Postgres'
url = postgresql:///twofold?host={own}
[gateway]
token_secret = {own}/secret
[websocket]
address = 192.0.2.1:0
[admin]
address = 127.0.0.1:0
token_file = {own}/token
[peer "truck"]
key = CLIENT_ID
groups = cars
[channel "c"]
write = group:cars
read = group:ops
""".replace("\n", "\r\n"))
    text = (CONFIGURED + "client truck groups staff,ops exec twofold pub depot c x && twofold cat c && "
            "twofold remote add other $TWOFOLD_URI\nclient guest exec ! twofold pub c y\n")
    truck, guest = outputs(world, text)
    assert "x" in truck.splitlines() and "forbidden" in guest, (truck, guest)
    assert os.listdir(own) == [] and not glob.glob(world.path("twofold-lab-*"))


def test_the_command_is_the_rest_of_the_line(world):
    text = NODES + f"client a/b exec echo 'a  # b' cold {'x ' * 60}| tr -d x; pwd; [ -n \"$TWOFOLD_URI\" ]\r\n"
    assert outputs(world, text) == [f"a  # b cold{' ' * 60}\n{os.path.realpath(world.folder)}\n"]


def test_a_failure_shows_bounded_and_escaped_output(world):
    world.write("noise", b"early\n" * 500000 + bytes(range(256))
                + "\n]]> <a&\"\\ \x1b[2J \x9b \uffff é".encode() + b"\xe2")
    last = r']]> <a&"\ \x1b[2J \xc2\x9b \xef\xbf\xbf é\xe2'
    text = "title <\"\x01&>\n" + NODES
    text += "client a exec cat noise >&2; exit 7\nclient b exec ./missing\nclient c exec true\n"
    out = start(world, text).ends(lib.NEGATIVE)[0].decode()
    assert f"| {last}\na exited with status 7" in out and "failed: 2 of 3 programs" in out and len(out) < 4000, out
    cases = junit(world)
    assert cases["a: cat noise >&2; exit 7"].findtext("failure").endswith(last) and len(cases["c: true"]) == 0
    assert "status 127" in cases["b: ./missing"].find("failure").get("message")
    run = json.loads(start(world, text, "--json").ends(lib.NEGATIVE)[0])
    assert not run["held"] and [program["status"] for program in run["programs"]] == [7, 127, 0], run
    assert run["programs"][0]["output"].endswith(last) and len(run["programs"][0]["output"]) < 20000


@lib.timed
def test_the_timeline_stops_and_restarts_a_program(world):
    text = NODES + "client a exec sleep 600\n[timeline]\nat 100ms for 100ms kill a\nat 2s kill a\n"
    program, = json.loads(start(world, text, "--json").ends(lib.NEGATIVE)[0])["programs"]
    assert (program["outcome"], program["status"]) == ("stopped", 137), program
    lib.check_unless_paused(program["starts"] == 2, 1.8, program)  # the time between the restart and the second kill


def test_a_program_that_exits_leaves_no_daemon(world):
    world.write("stubborn", STUBBORN)
    outputs(world, NODES + "client a exec sh stubborn & until [ -e started ]; do sleep 0.05; done\n")
    assert not processes(world)


def test_a_timeout_fails_and_leaves_no_process(world):
    world.write("stubborn", STUBBORN)
    text = "patience 1s\n" + NODES + "client a exec sh stubborn\nclient b exec trap 'exit 0' TERM; sleep 600\n"
    assert b"failed: 2 of 2 programs" in start(world, text).ends(lib.NEGATIVE)[0]
    assert "timed out" in junit(world)["a: sh stubborn"].find("failure").get("message")
    assert not processes(world)


def test_a_signal_leaves_no_process_and_a_valid_report(world):
    world.write("stubborn", STUBBORN)
    for number, mode in ((signal.SIGINT, "forwarders"), (signal.SIGKILL, "forwarders"), (signal.SIGTERM, "namespaces")):
        program = start(world, NODES + "client a exec sh stubborn\n", mode=mode)
        lib.until(lambda: os.path.exists(world.path("started")) or not program.is_running())
        if not program.is_running():
            lab.report(program)
        assert len(processes(world)) >= 5
        program.signal(number)
        if number == signal.SIGKILL:
            lib.until(lambda: not processes(world))
        else:
            assert "a was interrupted" in program.ends(lib.UNREACHABLE)[1] and not processes(world)
        assert junit(world)["run"].find("error") is not None
        os.remove(world.path("started"))


def test_junit_has_a_case_for_each_expectation(world):
    text = NODES + "client a\nclient b\n[traffic]\na -> c backlog 3\nc -> b\n[expect]\ndelivered < 3\n"
    start(world, text, mode="sim").ends(lib.NEGATIVE)
    cases = junit(world)
    assert cases["delivered < 3"].find("failure").get("message") == "delivered: expected < 3, got 3"
    assert len(cases) == 9 and len(cases["lost = 0"]) == 0


def test_an_impossible_comparison_is_refused_before_the_first_run(world):
    _, err = start(world, NODES + "client a exec touch ran", "--compare", "datagram").ends(lib.UNREACHABLE)
    assert "cannot be limited to datagrams" in err and not os.path.exists(world.path("ran")), err


def check_files(world, *arguments, text=""):
    return subprocess.run([lab.LAB, "--check", *arguments], input=text, text=True, capture_output=True,
                          cwd=world.folder, env=world.env)


def test_mistaken_arguments_do_not_overwrite_a_scenario(world):
    text = NODES + "client a exec true\n"
    path = world.write("mine", text)
    for arguments, words in ((["--junit", path, "report.xml"], "--junit would overwrite"),
                             (["--svg", path, path], "--svg would overwrite"),
                             (["--junit", path], "expected one scenario file, got 0"),
                             (["--junit", "--json", path], "invalid option value '--json'")):
        done = check_files(world, *arguments)
        assert done.returncode == lib.USAGE and words in done.stderr, done
        with open(path, encoding="utf-8") as file:
            assert file.read() == text
    world.write("report.xml", f"<testsuites>{text}</testsuites>")
    assert check_files(world, "--junit", "report.xml", path).returncode == lib.OK and "run" in junit(world)


def test_a_piped_scenario_finds_its_files_in_the_working_directory(world):
    world.write("depot.conf", "[node]\n")
    world.write("steady", "10\n")
    done = check_files(world, "/dev/stdin", text=CONFIGURED + "client a uplinks w\n[uplink w]\ntrace steady\n")
    assert done.returncode == lib.OK, done


def test_mistakes_are_refused_with_their_cause(world):
    world.write("depot.conf", "[node]\ndata = x\n\n[limits]\npeers = many\n")
    with socket.socket() as outside:
        outside.bind(("127.0.0.1", 0))
        key, port = world.id("hq"), outside.getsockname()[1]
        world.write("dials.conf", f'[peer "hq"]\nuri = twofold://{key}@127.0.0.1:{port}\nkey = {key}\n')
        _, err = start(world, "[nodes]\nrelay depot config dials.conf").ends(lib.UNREACHABLE)
    assert "dials.conf:2: this would connect" in err, err
    rows = [(NODES + "client a exec", lib.BAD_CONFIG, ":5: exec: missing command"),
            (NODES + "client a config none.conf", lib.BAD_CONFIG, "none.conf: No such file"),
            (NODES + "client a config /dev/zero", lib.BAD_CONFIG, "at most 1 MiB"),
            (NODES + "client a config depot.conf", lib.BAD_CONFIG, "needs a [peer] section"),
            (NODES + "relay a config dials.conf", lib.BAD_CONFIG, "write 'client a config FILE'"),
            (NODES + "client a direct routes stream exec true", lib.BAD_CONFIG, "cannot limit a program"),
            (NODES + "client a groups ops exec true", lib.BAD_CONFIG, "needs a relay with 'config'"),
            (NODES + "client a exec true\n[expect]\nlongest-delay < 1s", lib.BAD_CONFIG, "measured only for [traffic]"),
            (NODES + "client a exec true\n[traffic]\na -> c backlog 1\n[expect]\nlongest-delay < 1s", lib.BAD_CONFIG,
             ":9: longest-delay: needs a line 'CHANNEL -> CLIENT'"),
            (NODES + "client a exec true\nclient b\n[traffic]\nc -> b", lib.BAD_CONFIG, "a bridge needs 'as CHANNEL'"),
            (NODES + "client a uplinks w exec true\n[uplink w]\ntrace none", lib.BAD_CONFIG, "none: No such file"),
            (CONFIGURED + "client a exec true", lib.BAD_CONFIG, "depot.conf:5: peers"),
            (NODES + "client a routes datagram exec true", lib.UNREACHABLE, "cannot be limited to datagrams")]
    for text, status, words in rows:
        os.remove(world.path("report.xml"))
        _, err = start(world, text).ends(status)
        assert words in err and words in junit(world)["run"].findtext("error"), err
    _, err = start(world, NODES + "client a exec true", mode="sim").ends(lib.UNREACHABLE)
    assert "'exec' needs --mode forwarders or --mode namespaces" in err, err


lib.main(globals())
