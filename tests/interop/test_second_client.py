"""The client in second_client/, which follows the specification alone, against the real relay."""
import itertools
import pathlib
import shutil
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "integration"))

import lib  # noqa: E402


def run_scenario(world, name, cipher="aes-128-gcm"):
    """Passes the scenario's commands to a forwarder in front of a new relay, and returns that relay."""
    if not shutil.which("node"):
        raise lib.Skip("node is not installed")
    relay = world.relay()
    forwarder = world.forwarder(relay)
    script = HERE / "second_client" / "scenarios.mjs"
    client = lib.Program(["node", script, name, relay.uri_via(forwarder), world.key("pub"), cipher], subprocess.PIPE)
    world.programs.append(client)
    for count in itertools.count(1):
        client.out.wait_lines(count)
        line = client.out.text().splitlines()[-1]
        if line == "passed":
            client.ends(lib.OK)
            return relay
        forwarder.command(line)
        client.process.stdin.write(b"\n")
        client.process.stdin.flush()


def test_messages_flow_with_each_route_cut_in_turn(world):
    relay = run_scenario(world, "cuts")
    assert world.sub(relay.uri, "news", "--from", "first", "-n", "3").succeeds() == b"\n2\n" + b"3 " * 50 + b"\n"


def test_both_ends_discard_duplicates(world):
    run_scenario(world, "duplicates", cipher="chacha20-poly1305")


def test_session_resumes_after_losing_both_routes(world):
    run_scenario(world, "resume")


def test_references_are_dropped_and_revoked_on_each_route(world):
    run_scenario(world, "references")


lib.main(globals())
