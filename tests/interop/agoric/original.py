"""Gets the original implementation: the npm package that package.json names, with the versions and hashes
of package-lock.json, installed into the build folder."""
import os
import re
import shutil
import subprocess

HERE = os.path.dirname(os.path.abspath(__file__))
UNFINISHED = "unfinished"  # this file marks an installation that has failed or was interrupted
FILES = ("package.json", "package-lock.json")
HANG = 600  # seconds for npm; ends what hangs


class Missing(Exception):
    """It cannot be had here; the text says why."""


def contents(folder):
    if os.path.exists(os.path.join(folder, UNFINISHED)):
        return None
    try:
        return [open(os.path.join(folder, name), encoding="utf-8").read() for name in FILES]
    except OSError:
        return None


def npm_ci(folder, source):
    npm = shutil.which("npm")
    if npm is None:
        raise Missing("npm is not installed")
    os.makedirs(folder, exist_ok=True)
    open(os.path.join(folder, UNFINISHED), "wb").close()
    for name in FILES:
        shutil.copy(os.path.join(source, name), folder)
    command = [npm, "ci", "--ignore-scripts", "--legacy-peer-deps", "--no-audit", "--no-fund", "--fetch-retries=1"]
    try:
        run = subprocess.run(command, cwd=folder, check=False, capture_output=True, text=True, timeout=HANG)
    except subprocess.TimeoutExpired:
        raise Missing(f"npm did not end within {HANG} s") from None
    if run.returncode == 0:
        os.remove(os.path.join(folder, UNFINISHED))
        return
    errors = [line for line in run.stderr.splitlines() if re.match(r"npm (error|ERR!)", line)]
    if any(word in run.stderr for word in ("EINTEGRITY", "EUSAGE")):
        raise RuntimeError("npm ci: " + " | ".join(errors))
    raise Missing("npm cannot get the packages: " + (errors[0] if errors else f"exit status {run.returncode}"))


def get(build):
    """The folder that holds node_modules."""
    folder = os.path.join(build, "tests", "interop", "original")
    if contents(folder) != contents(HERE):
        npm_ci(folder, HERE)
    return folder
