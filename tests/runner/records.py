"""Remembers the jobs that have passed, under a hash of the clone and its source files."""
import dataclasses
import hashlib
import json
import os
import shutil
import subprocess
from pathlib import Path

from jobs import Result

SETTINGS = ("TF_SEED", "ASAN_OPTIONS", "UBSAN_OPTIONS")  # variables that change what a test checks


def list_files(root: Path, out: Path) -> list[Path]:
    """The files that git does not ignore. Outside a checkout, every file that is not in a build folder."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listing = None
    if (root / ".git").exists() and shutil.which("git"):
        listing = subprocess.run(command, cwd=root, capture_output=True, check=False)
    if listing is not None and listing.returncode == 0:
        files = [root / os.fsdecode(name) for name in listing.stdout.split(b"\0")]
    else:
        folders = [each for each in root.iterdir() if each.name not in (".git", "build")]
        files = folders + [file for folder in folders for file in folder.rglob("*") if file.suffix != ".pyc"]
    return sorted(file for file in files if file.is_file() and out not in file.parents)


class Records:
    def __init__(self, root: Path, out: Path) -> None:
        self.files = list_files(root, out)
        self.times = self.read_times()
        clone = root, os.stat(__file__).st_ctime_ns  # the time differs in a copy, and in a new clone at the same path
        digest = hashlib.sha256(repr([clone, *map(os.environ.get, SETTINGS)]).encode())
        for file in self.files:
            digest.update(os.fsencode(file.relative_to(root)) + b"\0%o\0" % file.stat().st_mode)
            digest.update(hashlib.sha256(file.read_bytes()).digest())
        self.folder = out / "passed" / digest.hexdigest()[:16]
        self.folder.mkdir(parents=True, exist_ok=True)

    def read_times(self) -> list[int] | None:
        try:
            return [os.stat(file).st_mtime_ns for file in self.files]
        except OSError:
            return None

    def find(self, key: str) -> Result | None:
        try:
            return Result(**json.loads((self.folder / key).read_text("utf-8")))
        except (OSError, ValueError):  # none, or one that an interruption has cut short
            return None

    def forget(self, key: str) -> None:
        (self.folder / key).unlink(missing_ok=True)

    def keep(self, key: str, result: Result) -> None:
        """A job with skipped tests is not kept: the next run may have the rights or packages that it lacked."""
        is_complete = result.failed == 0 and result.skipped == 0
        is_same_tree = self.read_times() == self.times
        if is_complete and is_same_tree:
            (self.folder / key).write_text(json.dumps(dataclasses.asdict(result)), "utf-8")
