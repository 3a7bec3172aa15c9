"""Runs clang-tidy on the product, tests/harness and all new files. Needs compile_commands.json in $TF_LINT_BUILD, which
tests/run provides.

TF_TIDY=changed limits it to files that differ from the last release; a changed header is checked through one source
that includes it, and the static analyzer follows fewer paths. TF_TIDY=all
adds the simulator and the older tests, except unit tests. With TF_TIDY_SECONDS, no further source is started after
that time.

A clean result is remembered in ~/.cache/twofold/tidy, under a hash of everything that clang-tidy reads for that source."""
import concurrent.futures
import functools
import hashlib
import json
import math
import os
import re
import shlex
import shutil
import subprocess
import time

import lint

TIDY = "clang-tidy-22"
MODE = os.environ.get("TF_TIDY")
# The analyzer's default of 225,000 steps for each function would take half of CI's time; tests/run explore uses it.
FEWER_PATHS = [f"--extra-arg={word}" for word in "-Xclang -analyzer-config -Xclang max-nodes=15000".split()]
OPTIONS = FEWER_PATHS if MODE == "changed" else []
DEADLINE = time.monotonic() + float(os.environ.get("TF_TIDY_SECONDS", math.inf))
CACHE = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "twofold", "tidy")


def sources(tree, build):
    """The compile command of each source that is subject to clang-tidy."""
    with open(os.path.join(build, "compile_commands.json"), encoding="utf-8") as file:
        entries = {os.path.relpath(os.path.join(entry["directory"], entry["file"]), tree.root): entry
                   for entry in json.load(file)}
    left_out = ("..", "tests/unit/") if MODE == "all" else ("..", "tests/", "node/lab/sim/")
    always = ("tests/harness/", "node/lab/sim/bloat.c", *tree.new_files())
    return {path: entries[path] for path in sorted(entries) if path.startswith(always) or not path.startswith(left_out)}


def inputs(entry):
    """The source and every header that it includes. Empty if it does not preprocess."""
    words = shlex.split(entry["command"])
    del words[words.index("-o"):words.index("-o") + 2]
    run = subprocess.run([*words, "-M", "-w"], cwd=entry["directory"], check=False, capture_output=True, text=True)
    names = shlex.split(run.stdout.replace("\\\n", " "))[1:] if run.returncode == 0 else []
    return [os.path.normpath(os.path.join(entry["directory"], name)) for name in names]


@functools.cache
def included_names(tree, path):
    return {os.path.basename(name) for name in re.findall(r'# *include *["<](.*?)[">]', tree.text(path))}


def possible_includers(tree, header, paths):
    """Judges by file names alone, because preprocessing every source takes a minute."""
    headers = tree.ending(".h")
    names, found = set(), {os.path.basename(header)}
    while found:
        names |= found
        found = {os.path.basename(path) for path in headers if included_names(tree, path) & found} - names
    return [path for path in paths if included_names(tree, path) & names]


def only_changed(tree, paths, read):
    changed = tree.changed_files()
    if changed is None:
        print(f"commit {lint.LAST_RELEASE} is not in this checkout's history, so every source is checked")
        return paths
    chosen = [path for path in paths if path in changed]
    for header in (path for path in changed if path.endswith(".h")):
        own = header[:-1] + "c"
        candidates = sorted(possible_includers(tree, header, paths), key=lambda path: (path not in chosen, path != own))
        source = next((path for path in candidates if os.path.join(tree.root, header) in read(path)), None)
        if source and source not in chosen:
            chosen.append(source)
    return chosen


@functools.cache
def digest(path):
    with open(path, "rb") as file:
        return hashlib.sha256(file.read()).hexdigest()


def cache_entry(tree, build, entry, files):
    """The name does not depend on where the checkout is."""
    settings = [os.path.join(tree.root, path) for path in (".clang-tidy", *tree.ending("/.clang-tidy"))]
    text = "\n".join([entry["command"], *(f"{path} {digest(path)}" for path in
                                          (os.path.realpath(shutil.which(TIDY)), *settings, *files))])
    text += " ".join(OPTIONS)
    return os.path.join(CACHE, hashlib.sha256(text.replace(build, "").replace(tree.root, "").encode()).hexdigest())


def tidy(tree, build, path, remembered):
    """The findings, or None if the time is up. `remembered` is the file to create if there are none, or None."""
    if time.monotonic() > DEADLINE:
        return None
    command = [TIDY, "-p", build, "--quiet", *OPTIONS, path]
    run = subprocess.run(command, cwd=tree.root, check=False, capture_output=True, text=True)
    if run.returncode != 0:
        errors = [line for line in run.stdout.splitlines() if ": error: " in line]
        return errors or (run.stdout + run.stderr).splitlines() or [f"clang-tidy exited with {run.returncode}"]
    if remembered:
        try:
            os.makedirs(CACHE, exist_ok=True)
            open(remembered, "wb").close()
        except OSError as error:
            print(f"the result is not cached: {error}")
    return []


def main():
    if not shutil.which(TIDY):
        lint.skip(f"{TIDY} is not installed")
    tree = lint.Tree()
    build = os.path.abspath(os.environ.get("TF_LINT_BUILD", os.path.join(tree.root, "build", "clang-release")))
    if not os.path.exists(os.path.join(build, "compile_commands.json")):
        print(f"{build} has no compile_commands.json; run tests/run ci")
        raise SystemExit(1)
    entries = sources(tree, build)
    with concurrent.futures.ThreadPoolExecutor(int(os.environ.get("TF_JOBS", "2"))) as pool:
        read = functools.cache(lambda path: inputs(entries[path]))
        paths = only_changed(tree, list(entries), read) if MODE == "changed" else list(entries)
        names = {path: files and cache_entry(tree, build, entries[path], files)
                 for path, files in zip(paths, pool.map(read, paths))}
        due = [path for path in paths if not (names[path] and os.path.exists(names[path]))]
        left = 0
        for path, said in zip(due, pool.map(lambda path: tidy(tree, build, path, names[path]), due)):
            left += said is None
            if said:
                tree.found(path, 1, "\n    ".join(said))
    print(f"checked {len(due) - left} sources; {len(paths) - len(due)} more were clean in an earlier run")
    if left:
        print(f"the time is up; {left} sources are left for the next run")
    if tree.findings:
        print(f"(with its reasons: {TIDY} -p {build} FILE)")
    tree.end()


main()
