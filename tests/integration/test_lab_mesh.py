"""Meshes in twofold-lab. Every run also checks that each message arrives once and in order."""
# sanitizers only in: all
import json
import os
import re
import xml.dom.minidom

import lib

LAB = os.path.abspath(os.path.join(os.environ.get("TF_BUILD", "build"), "tests/harness/twofold-lab"))
SCENARIOS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "node", "lab", "scenarios")
MODES = ("sim", "forwarders")
INVALID = 8
MESH = """[nodes]
relay R1
relay R2
member M join R1,R2
client A via R1,R2
client B via R2,R1 direct
[traffic]
A -> orders rate 100/s for 2s from 500ms
orders -> B
[scenario]
settle 30s
[timeline]
"""


def start(world, mode, text, *arguments):
    command = [LAB, "--twofold", lib.TWOFOLD, "--mode", mode, world.write(f"{len(world.programs)}.scenario", text)]
    program = lib.Program([*command, *arguments], env={**world.env, "TMPDIR": world.folder})
    world.programs.append(program)
    return program


def reports(world, text, status=lib.OK):
    programs = [start(world, mode, text, "--json") for mode in MODES]
    return [json.loads(program.ends(status)[0]) for program in programs]


def test_n5_relays_that_fail_in_turn_cause_no_pause(world):
    with open(os.path.join(SCENARIOS, "mesh-relays-in-turn.scenario"), encoding="utf-8") as file:
        text = file.read() + "longest-gap < 20ms\n"
    table = start(world, "sim", text, "--svg", world.path("mesh.svg")).ends(lib.OK)[0].decode()
    assert re.findall(r"^(\w) +stream .* (R\d)$", table, re.M) == [(c, r) for c in "AB" for r in ("R1", "R2")], table
    picture = xml.dom.minidom.parse(world.path("mesh.svg"))
    labels = [label.firstChild.data for label in picture.getElementsByTagName("text")]
    assert labels.count("R1") == labels.count("R2") == 2, labels


def test_n5_the_surviving_relay_is_credited_and_has_the_route_faults(world):
    for run in reports(world, MESH + "at 0 kill R1\n[route both]\ndelay 40ms\n"):
        assert run["flows"][0]["delay_p50_us"] >= 40000, run
        assert [client["name"] for client in run["clients"]] == ["A", "B"], run
        for client in run["clients"]:
            received = {each["via"]: each["stream"]["copies_received"] for each in client["circuits"]}
            assert received["R1"] < received["R2"] and client["sessions"] == 1, client


def test_no_direct_route_hides_the_loss_of_all_relays(world):
    text = MESH + "at 0 kill R1\nat 0 kill R2\n[scenario]\npatience 1s\n"
    for run in reports(world, text, lib.NEGATIVE):
        assert run["totals"]["delivered"] < 200, run


def test_n3_the_member_and_a_client_restart(world):
    for run in reports(world, MESH + "at 1s for 200ms kill M\nat 2s for 200ms kill B\nat 2s rebind\n"):
        assert run["totals"]["delivered"] == 200 and run["clients"][0]["sessions"] == 2, run


def test_invalid_and_unsupported_meshes_are_refused(world):
    five = "relay a\nrelay b\nrelay c\nmember M join a,b,c,"
    for old, new, error in (
            ("member M join R1,R2", "", ":3: R2: more than one relay needs a line 'member"),
            ("member M join R1,R2", "", ":5: A: 'via' needs a line 'member"),
            ("join R1,R2", "", ":4: M: needs 'join"),
            ("join R1,R2", "join R1", ":5: via R2: no 'join' or 'transit'"),
            ("join R1,R2", "join R1,R1", ":4: 'R1': relay listed twice"),
            ("join R1,R2", "join R1,", ":4: '': not a relay"),
            ("join", "transit", ":4: 'transit': unknown member option"),
            ("member M join ", five, ":7: too many relays"),
            ("relay R1", "relay R1 transit R2", ":2: 'R2': not a relay defined earlier"),
            ("client A", "member N join R1\nclient A", ":5: member N: only one member"),
            ("via R1,R2", "", ":5: A: needs 'via"),
            ("via R1,R2", "via M", ":5: 'M': not a relay"),
            ("-> B", "-> R2", ":9: 'R2': not a client"),
            ("[timeline]", "[timeline]\nat 1s both R2 cut", ":13: 'R2': route faults apply only to clients")):
        _, err = start(world, "sim", MESH.replace(old, new), "--check").ends(INVALID)
        assert error in err, (error, err)
    _, err = start(world, "namespaces", MESH).ends(lib.UNREACHABLE)
    assert "needs --mode sim or --mode forwarders" in err, err


lib.main(globals())
