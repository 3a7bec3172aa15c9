"""tests/run counts each test once, as run or as skipped. It runs here on a small project of scripts."""
# only in: ci extra
import os
import re
import shlex
import shutil
import sys
from pathlib import Path

import lib
from releases import ROOT, run

COPIED = "run integration/lib.py integration/forwarder.py support/junit.py".split()
PROJECT = """cmake_minimum_required(VERSION 3.20)
project(small NONE)
enable_testing()
file(WRITE ${CMAKE_BINARY_DIR}/node/twofold "")
file(WRITE ${CMAKE_BINARY_DIR}/tests/harness/tf-forwarder "")
foreach(target twofold twofold-lab fuzzers)
    add_custom_target(${target})
endforeach()
add_test(NAME seeded COMMAND sh -c "test ! -e ${CMAKE_SOURCE_DIR}/broken" --seeds 1..2)
add_test(NAME lengthy COMMAND true)
add_test(NAME fuzzed COMMAND true)
set_tests_properties(seeded lengthy PROPERTIES LABELS sim)
set_tests_properties(fuzzed PROPERTIES LABELS fuzz)
if(TF_SANITIZE)
    set_tests_properties(lengthy PROPERTIES LABELS long)
endif()
"""


def make_project(world):
    def write(name, text=""):
        (tests / name).parent.mkdir(parents=True, exist_ok=True)
        (tests / name).write_text(text, "utf-8")

    def script(name, head, *cases):
        bodies = (f"def test_{case}(_):\n    print('{case}', file=open('ran', 'a'))\n" for case in cases)
        write(name, f"import lib\n{head}\n{''.join(bodies)}lib.main(globals())\n")

    tests = Path(world.path("tests"))
    world.write("CMakeLists.txt", PROJECT)
    for name in COPIED:
        write(name, Path(ROOT, "tests", name).read_text("utf-8"))
    for name in "sim/explore.py", *("lint/" + lint.name for lint in Path(ROOT).glob("tests/lint/lint_*.py")):
        write(name)
    write("integration/short_cases.txt", "slow short\n")
    script("interop/test_plain.py", "", "plain")
    script("integration/test_sized.py", "@lib.long", "large", "small")
    script("integration/test_slow.py", "# only in: ci extra", "short", "short_but_slower")
    script("integration/test_rare.py", "# only in: extra", "rare")
    world.env = {name: value for name, value in world.env.items() if not name.startswith("TF_")}
    world.env.update(PYTHONPATH=str(tests / "integration"),
                     PATH=os.path.dirname(sys.executable) + ":" + world.env["PATH"])


def run_suites(world, expected, *suites):
    """Returns the numbers of passed and skipped tests."""
    ran = Path(world.write("ran", ""))
    out = run(world, "bash", "tests/run", *suites).ends(0)[0].decode()
    assert sorted(ran.read_text("ascii").split()) == expected.split(), out
    return tuple(map(int, re.search(r"\n(\d+) passed, 0 failed, (\d+) skipped\n$", out).groups()))


def test_tests_that_are_left_out_count_as_skipped(world):
    make_project(world)
    passed, skipped = run_suites(world, "plain short small")
    assert skipped == 9  # three of the scripts' tests, three lints, `lengthy`, new seeds and libFuzzer
    assert run_suites(world, "plain short short_but_slower small", "ci", "sim") == (passed + 4, skipped - 4)


def test_all_runs_each_script_once_and_skips_nothing(world):
    if not shutil.which("clang"):
        raise lib.Skip("clang is not installed")
    make_project(world)
    assert run_suites(world, "large plain rare short short_but_slower small", "all")[1] == 0


def test_short_case_that_does_not_exist_fails(world):
    make_project(world)
    world.write("tests/integration/short_cases.txt", "slow renamed\n")
    assert b"does not have: test_renamed" in run(world, "bash", "tests/run", "integration").ends(1)[0]
    table = Path(ROOT, "tests/integration/short_cases.txt").read_text("utf-8")
    for script in re.findall(r"(?m)^\w+", table):
        assert list(Path(ROOT).glob(f"tests/*/test_{script}.py")), script


def test_failed_seed_is_printed_with_its_command(world):
    make_project(world)
    run(world, "cmake", "-B", "build").ends(0)
    explore = sys.executable, ROOT + "/tests/sim/explore.py", "build", "--seconds", "0"
    assert run(world, *explore).ends(0)[0].startswith(b"seeded: 1 good seeds")
    world.write("broken", "")
    replay = re.search(r"to replay: (.* --seeds (\d+)\.\.\2)\n$", run(world, *explore).ends(1)[0].decode())[1]
    run(world, *shlex.split(replay)).ends(1)


lib.main(globals())
