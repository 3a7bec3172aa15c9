"""Commands of a scenario cause faults and meet them, and the reports say when they have met none."""
# sanitizers only in: all
import json
import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import lab
import lib
import manual

PATIENT = "[scenario]\npatience 10m\n"
NODES = "[nodes]\nrelay depot\n"
CONFIGURED = "[nodes]\nrelay depot config depot.conf\n"
GATEWAYS = "[websocket]\naddress = 127.0.0.1:0\n[mqtt]\naddress = 127.0.0.1:0\n"
CLIENT = r'''import concurrent.futures, os, socket, subprocess, time

def now(event):
    subprocess.run(["twofold-lab", "--now", event], check=True)

def ask(variable, request, timeout):
    try:
        with socket.create_connection(os.environ[variable].split(":"), timeout) as client:
            client.sendall(request)
            return client.recv(4)
    except TimeoutError:
        return None

def web(timeout=None, padding=0):
    request = b"GET /healthz HTTP/1.1\r\nHost: a\r\nX: %s\r\n\r\n" % (b"x" * padding)
    return ask("TWOFOLD_WEBSOCKET", request, timeout) == b"HTTP"

def mqtt(timeout=None, padding=0):
    fields = b"c" * 128, b"will", b"x" * padding, b"alice", token
    body = b"\0\4MQTT\4\xc6\0\0" + b"".join(len(field).to_bytes(2, "big") + field for field in fields)
    request = bytes([0x10, 0x80 | len(body) % 128, len(body) // 128]) + body
    return ask("TWOFOLD_MQTT", request, timeout) == b"\x20\2\0\0"

token = subprocess.check_output(["twofold", "token", "alice"]).strip()
'''


def start(world, text, *arguments, mode="forwarders"):
    return lab.start(world, PATIENT + text, *arguments, mode=mode)


def report(world, text, mode="forwarders"):
    program = start(world, text, "--json", mode=mode)
    assert program.wait() != lib.NEGATIVE, program.out.text()
    return lab.report(program)


def run_client(world, script, options="", mode="forwarders"):
    world.write("client.py", CLIENT + script)
    run = report(world, f"{CONFIGURED}client a {options} exec {sys.executable} client.py\n", mode)
    assert "notes" not in run, run


def check_gateways(world, mode, options, fault):
    world.write("depot.conf", (GATEWAYS + "[gateway]\naudience = shop\n").replace("\n", "\r"))
    run_client(world, f"assert web() and mqtt()\nnow({fault!r})\nassert not web(0.2) and not mqtt(0.2)\n"
                      "now('kill depot')\nnow('heal')\nassert web() and mqtt()\n", options, mode)


def test_gateways_are_behind_the_forwarders(world):
    check_gateways(world, "forwarders", "", "stream blackhole in")


def test_gateways_are_behind_the_links_of_a_namespace(world):
    check_gateways(world, "namespaces", "", "stream blackhole in")


@lib.long
def test_gateways_are_behind_an_uplink(world):
    for mode in "forwarders", "namespaces":
        check_gateways(world, mode, "uplinks wlan0", "uplink wlan0 dead")


def test_connections_share_the_rate(world):
    world.write("depot.conf", GATEWAYS)
    run_client(world, """now("stream rate 96kbit out")
began = time.monotonic()
with concurrent.futures.ThreadPoolExecutor(4) as pool:
    assert all(pool.map(lambda client: client(padding=3000), [web, web, web, mqtt]))
assert time.monotonic() - began >= 4 * 3000 * 8 / 96000
""")


def test_script_of_the_manual_runs_beside_a_background_command(world):
    world.write("outage.sh", manual.read("deploy/examples/lab/outage.sh"))
    more = "client plain direct exec ! twofold remote ls | grep -w ^local\n"
    backend, *_ = report(world, manual.read("deploy/examples/lab/outage.scenario") + more)["programs"]
    assert (backend["outcome"], backend["passed"]) == ("stopped", True), backend


def test_background_command_restarts_but_must_not_exit(world):
    world.write("test.sh", """until [ -s pid ] && [ -s quitter ]; do sleep 0.05; done
twofold-lab --now 'kill worker'
[ ! -e /proc/$(cat pid) ]
twofold-lab --now heal
while [ -e /proc/$(cat quitter) ]; do sleep 0.05; done
""")
    text = (NODES + "client worker background exec echo $$ > pid; sleep 600\n"
            "client quitter background exec echo $PPID > quitter\nclient test exec sh -e test.sh\n")
    programs = json.loads(start(world, text, "--json").ends(lib.NEGATIVE)[0])["programs"]
    assert [(each["passed"], each["starts"]) for each in programs] == [(True, 2), (False, 1), (True, 1)], programs


def test_events_are_phases_and_heal_keeps_the_faults_of_the_file(world):
    events = "".join(f"twofold-lab --now '{event}' && " for event in ("for 1h datagram cut", "kill depot", "heal"))
    run = report(world, f"{NODES}client a exec {events} ! twofold pub c x --timeout 1s\n[route both]\nblackhole\n")
    assert [phase["wrong"] for phase in run["phases"]] == ["", "datagram cut", "datagram cut; kill depot", ""], run


def test_now_refuses_an_invalid_event_and_needs_a_lab(world):
    for option, event, cause in ("", "both cot", "'cot': unknown fault"), ("direct", "both cut", "no effect"):
        run = report(world, f"{NODES}client a {option} exec twofold-lab --now '{event}'; [ $? = 2 ]\n")
        assert cause in run["programs"][0]["output"], run
        assert run["notes"][0].startswith("warning: --now refused") and cause in run["notes"][0], run
    for arguments, env, status in ((["heal"], {}, lib.UNREACHABLE), (["both", "cut"], {}, lib.USAGE),
                                   (["heal"], {"TWOFOLD_LAB": world.folder}, lib.UNREACHABLE)):
        done = subprocess.run([lab.LAB, "--now", *arguments], env={**world.env, **env}, capture_output=True)
        assert done.returncode == status and done.stderr, done


def test_every_report_has_the_notes_and_warnings(world):
    text = NODES + "client a exec ! twofold-lab --now 'both cot'\n[timeline]\nat 1h for 1s both cut\n"
    notes = report(world, text)["notes"]
    beginnings = ["warning: --now refused an event", "note: the programs exited before the end",
                  "note: a sent nothing through its faults"]
    assert len(notes) == len(beginnings) and all(map(str.startswith, notes, beginnings)), notes
    table = start(world, text, "--junit", world.path("junit"), "--svg", world.path("svg")).ends(lib.OK)[0].decode()
    files = ["".join(ElementTree.parse(world.path(name)).getroot().itertext()) for name in ("junit", "svg")]
    assert all(note in form for note in notes for form in (table, *files)), (table, files)
    assert report(world, text, "namespaces")["notes"] == notes


def test_impossible_scenarios_are_refused_with_a_remedy(world):
    world.write("member.conf", manual.example("member"))
    for text, words in (("relay b shares depot\nclient a exec true", "'exec' cannot be combined with 'shares'"),
                        ("client a\n[route both]\nloss 0.5", ".scenario:7: loss 0.5: a fraction needs a unit"),
                        ("client a background", "'background' needs 'exec"),
                        ("client a config member.conf", "[mesh] list = team")):
        assert words in start(world, NODES + text, "--check").ends(lib.BAD_CONFIG)[1]
    with socket.create_server(("127.0.0.1", 0)) as taken:
        world.write("depot.conf", f"[mqtt]\naddress = 10.0.0.1:{taken.getsockname()[1]}\n")
        assert "--mode namespaces" in start(world, CONFIGURED).ends(lib.UNREACHABLE)[1]


def test_scenario_that_fits_no_mode_cannot_run(world):
    for mode in "forwarders", "sim":
        run = start(world, NODES + "relay b shares depot\nclient a exec true\n", mode=mode)
        assert "'exec' cannot be combined with 'shares'" in run.ends(lib.UNREACHABLE)[1]


def group_scenario(world):
    for name in "member", "group-relay":
        world.write(name + ".conf", manual.example(name))
    return manual.read("deploy/examples/lab/group.scenario")


def test_group_of_the_manual_runs_in_both_modes(world):
    for mode in "forwarders", "namespaces":
        _, b, c = report(world, group_scenario(world), mode)["programs"]
        assert "hello" in b["output"] and "hello" in c["output"], (b, c)


def check_members(world, mode):
    group_scenario(world)
    world.write("a.sh", """twofold pub local all/chat first
until grep -q first heard; do sleep 0.05; done
for event in 'both a blackhole' 'both b blackhole' 'kill east'; do
    twofold-lab --now "$event"
    twofold pub local all/chat "$event"
    sleep 0.5
    if grep "$event" heard; then exit 1; fi
    twofold-lab --now heal
    until grep -q "$event" heard; do sleep 0.05; done
done
""")
    report(world, "[nodes]\nrelay east config group-relay.conf\nclient a config member.conf exec sh -e a.sh\n"
                  "client b config member.conf uplinks wlan0 background "
                  "exec twofold sub local 'from/*/chat' --from first > heard\n", mode)
    assert len(Path(world.path("heard")).read_text().splitlines()) == 4


def test_members_meet_their_faults(world):
    check_members(world, "namespaces")


def test_members_meet_the_faults_of_their_forwarders(world):
    check_members(world, "forwarders")


def test_listeners_with_one_port_move_and_the_first_vehicle_keeps_it(world):
    with socket.socket() as reserved, socket.create_server(("127.0.0.1", 0)) as taken:
        reserved.bind(("127.0.0.1", 0))
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        port = str(reserved.getsockname()[1])
        for name in "depot", "vehicle":
            text = manual.example("mqtt-" + name).replace("1883", port)
            world.write(name + ".conf", text + f"[admin]\naddress = 127.0.0.1:{taken.getsockname()[1]}\n")
        world.write("client.py", CLIENT + "assert mqtt()\nprint(os.environ['TWOFOLD_MQTT'])\n")
        clients = "car7 config vehicle.conf", "car8 config vehicle.conf", "office direct"
        text = "".join(f"client {client} exec {sys.executable} client.py\n" for client in clients)
        out, err = start(world, CONFIGURED + text, "--json").ends(lib.OK)
    addresses = [program["output"].split()[-1] for program in json.loads(out)["programs"]]
    assert addresses[0] == "127.0.0.1:" + port and len(set(addresses)) == 3, addresses
    assert f"port {port} is not available, so depot" in err and err.count("is not available") == 5, err


def test_lack_of_namespaces_gets_only_advice_that_works(world):
    if os.geteuid() != 0:
        raise lib.Skip("needs root")
    key = "ae" + "a" * 50
    world.write("depot.conf", f'[peer "outside"]\nkey = {key}\nuri = twofold://{key}@127.0.0.1:1\n')
    for text, runs_by_default in ((group_scenario(world), True), (CONFIGURED, False),
                                  (NODES + "client a uplinks w exec true\n[uplink w]\nprofile lte\n", False)):
        command = ["setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin", lab.LAB, "--twofold", lib.TWOFOLD,
                   "--mode", "namespaces", world.write("a.scenario", text)]
        done = subprocess.run(command, env=world.env, capture_output=True, text=True)
        assert done.returncode == lib.UNREACHABLE and "sudo" in done.stderr and "SYS_ADMIN" in done.stderr, done
        assert ("--mode forwarders needs no privileges" in done.stderr) == runs_by_default, done


def test_npm_test_of_the_manual_runs_in_a_scenario(world):
    if not shutil.which("npm"):
        raise lib.Skip("npm is not installed")
    world.env["npm_config_update_notifier"] = "false"
    world.write("package.json", '{"scripts": {"test": "node --test"}}')
    world.write("outage.test.mjs", manual.block("// outage.test.mjs"))
    run = lab.report(lab.start(world, manual.block("# tests.scenario"), "--json", mode="forwarders"))
    assert "pass 1" in run["programs"][0]["output"] and "notes" not in run, run


lib.main(globals())
