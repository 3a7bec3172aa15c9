"""Checks that the library and the programs compile without warnings for 32-bit ARM and with musl.

The check is syntax-only, so the host's headers stand in for the target's dependencies.
"""
import concurrent.futures
import json
import os
import shlex
import shutil
import subprocess

import lint

CLANG = "clang-22"
# Each target has the headers of its C library in this folder.
TARGETS = {"armv7a-linux-gnueabihf": "/usr/arm-linux-gnueabihf/include",
           f"{os.uname().machine}-linux-musl": f"/usr/include/{os.uname().machine}-linux-musl"}


def commands(tree):
    multiarch = subprocess.check_output(["gcc", "-print-multiarch"], text=True).strip()
    host = ["-idirafter", "/usr/include", "-idirafter", "/usr/include/" + multiarch]
    with open(os.path.join(os.environ["TF_LINT_BUILD"], "compile_commands.json"), encoding="utf-8") as file:
        entries = {os.path.relpath(entry["file"], tree.root): entry["command"] for entry in json.load(file)}
    for path, command in entries.items():
        if not path.startswith("tests/"):
            words = shlex.split(command.replace("-isystem ", "-isystem"))
            flags = [word for word in words if word.startswith(("-D", "-I", "-isystem", "-W", "-std"))]
            for target, headers in TARGETS.items():
                yield [CLANG, "--target=" + target, "-fsyntax-only", "-Werror", "-nostdlibinc", *flags,
                       "-idirafter", headers, *host, path]


def main():
    if not shutil.which(CLANG) or not all(map(os.path.isdir, TARGETS.values())):
        lint.skip(f"needs {CLANG}, libc6-dev-armhf-cross and musl-dev")
    tree = lint.Tree()
    with concurrent.futures.ThreadPoolExecutor(int(os.environ.get("TF_JOBS", "2"))) as pool:
        for run in pool.map(lambda command: subprocess.run(command, cwd=tree.root), commands(tree)):
            if run.returncode != 0:
                tree.found(run.args[-1], 1, f"does not compile with {run.args[1]}")
    tree.end()


main()
