"""The README's first command, in a fresh clone."""
# needs all cores
# only in: all
import re
import subprocess

import lib


def test_quickstart_builds_this_commit_and_survives_its_faults(world):
    checkout = world.clone()
    world.programs.append(lib.Program(["deploy/quickstart"], env=world.env, cwd=checkout))
    output = world.programs[-1].ends(lib.OK)[0].decode()
    assert "relay 1 killed" in output and output.count("none lost, none repeated") == 3, output
    assert "have exchanged: hello over UDP" in output, output
    assert int(re.search(r"the alarm overtook (\d+) of 400 ", output)[1]) > 200, output
    commit = subprocess.check_output(["git", "rev-parse", "--short=7", "HEAD"], cwd=checkout, text=True).strip()
    version = subprocess.check_output([checkout + "/build/quickstart/node/twofold", "version"], text=True)
    assert version.endswith(f" (commit {commit})\n"), version


lib.main(globals())
