"""twofold-lab: generated calls that pass references, and compression."""
import json

import lab
import lib

NODES = "[nodes]\nrelay R session-timeout 5s\nclient A compress\nclient B direct\n"
CALLS = "[traffic]\nA calls B rate 50/s count 100\n"
SLOW = "[route both]\ndelay 50ms\n"


def totals(run, *keys):
    return [run["totals"][key] for key in keys]


def check_calls_and_compression(world, mode):
    text = (NODES.replace("5s", "1h") + CALLS + "B calls A backlog 100\nA -> c backlog 20 size 4000\nc -> B\n"
            + SLOW + "[route datagram]\nloss 5%\nrepeat 5%\n[timeline]\nat 500ms for 500ms both blackhole\n")
    run = lab.report(lab.start(world, text, "--json", mode=mode))
    assert totals(run, "answered", "rejected", "unanswered", "references", "delivered") == [200, 0, 0, 0, 20], run
    assert [(calls["from"], calls["to"]) for calls in run["calls"]] == [("A", "B"), ("B", "A")]
    assert 40000 < run["clients"][0]["saved_bytes"] < 100000 and "saved_bytes" not in run["clients"][1], run["clients"]
    return run


def test_simulated_calls_leave_empty_tables_and_replay(world):
    run = check_calls_and_compression(world, "sim")
    assert run["end_us"] < 10e6 and run == check_calls_and_compression(world, "sim")


def test_calls_through_forwarders_leave_empty_tables(world):
    check_calls_and_compression(world, "forwarders")


@lib.long
def test_calls_between_namespaces_leave_empty_tables(world):
    check_calls_and_compression(world, "namespaces")


def test_calls_continue_after_any_node_is_killed(world):
    for node in "RAB":
        text = NODES + CALLS + SLOW + f"[timeline]\nat 500ms for 200ms kill {node}\n[expect]\nrejected >= 1\n"
        run = lab.report(lab.start(world, text, "--json"))
        assert totals(run, "unanswered", "references") == [0, 0] and run["totals"]["answered"] > 30, run


def test_calls_cross_a_mesh(world):
    text = "[nodes]\nrelay R\nmember M join R\nclient A via R\nclient B via R\n" + CALLS + SLOW
    assert totals(lab.report(lab.start(world, text, "--json")), "answered", "references") == [100, 0]


def test_references_held_by_a_dead_session_fail_the_run(world):
    text = NODES.replace("5s", "1h") + CALLS + SLOW + "[timeline]\nat 1s for 200ms kill A\n[expect]\nrejected >= 1\n"
    run = json.loads(lab.start(world, text, "--json").ends(lib.NEGATIVE)[0])
    assert [broken["key"] for broken in run["broken"]] == ["references"], run["broken"]


def test_calls_into_a_lasting_outage_fail_the_run(world):
    out, _ = lab.start(world, NODES + CALLS + "[timeline]\nat 1s both blackhole\n").ends(lib.NEGATIVE)
    assert b"unanswered: expected = 0, got " in out, out


def test_invalid_calls_are_refused_with_their_line(world):
    for line, words in [("A calls A backlog 1", "two different clients"),
                        ("A calls R backlog 1", "two different clients"),
                        ("A calls B", "needs a rate"), ("A calls B backlog 1 size 99", "only to messages")]:
        _, err = lab.start(world, f"{NODES}[traffic]\n{line}\n").ends(lib.BAD_CONFIG)
        assert ":6: " in err and words in err, err


lib.main(globals())
