"""The README's first command, in a fresh clone."""
# needs all cores
# only in: all
import os
import re
import shutil
import subprocess
import time

import lib


def use_date_that_ignores_widths(world):
    """Like that of Ubuntu 26.04, it prints nanoseconds for %3N."""
    os.mkdir(world.path("bin"))
    os.chmod(world.write("bin/date", f'#!/bin/bash\nexec {shutil.which("date")} "${{@//%3N/%N}}"\n'), 0o755)
    world.env["PATH"] = world.path("bin") + os.pathsep + world.env["PATH"]


def test_quickstart_builds_this_commit_and_survives_its_faults(world):
    checkout = world.clone()
    use_date_that_ignores_widths(world)
    started = time.monotonic()
    world.programs.append(lib.Program(["deploy/quickstart"], env=world.env, cwd=checkout))
    output = world.programs[-1].ends(lib.OK)[0].decode()
    assert "relay 1 killed" in output and output.count("none lost, none repeated") == 3, output
    assert "have exchanged: hello over UDP" in output, output
    assert int(re.search(r"the alarm overtook (\d+) of 400 ", output)[1]) > 200, output
    alarm_ms, backlog_ms = map(int, re.findall(r" after (\d+) ms", output))
    assert alarm_ms < backlog_ms < 1000 * (time.monotonic() - started), output
    commit = subprocess.check_output(["git", "rev-parse", "--short=7", "HEAD"], cwd=checkout, text=True).strip()
    version = subprocess.check_output([checkout + "/build/release/node/twofold", "version"], text=True)
    assert version.endswith(f" (commit {commit})\n"), version


lib.main(globals())
