"""Files to send, and a receiver's folder that is watched for partial files."""
import collections
import contextlib
import hashlib
import os
import random
import threading
from pathlib import Path

import lib

MB = 1_000_000  # also the size of a part
DRAFTS = ".twofold"
LOOK_SECONDS = 0.02

File = collections.namedtuple("File", "path name size sha256")


def sha256_of(path):
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def make_file(world, name, size, version=1):
    """Its content does not compress, and differs for each name and version."""
    path = Path(world.path(f"version{version}"), name)
    path.parent.mkdir(exist_ok=True)
    source = random.Random(f"{name} {version}")
    with open(path, "wb") as file:
        for offset in range(0, size, MB):
            file.write(source.randbytes(min(MB, size - offset)))
    return File(str(path), name, size, sha256_of(path))


def visible_files(folder):
    """Their paths below the folder."""
    found = []
    for parent, folders, names in os.walk(folder):
        folders[:] = [name for name in folders if name != DRAFTS]
        found += [os.path.relpath(os.path.join(parent, name), folder) for name in names]
    return sorted(found)


class Folder:
    """A thread reads each file that appears or changes. Every one must be a whole file that was announced."""

    def __init__(self, path):
        self.path, self.announced, self.partial = path, set(), set()
        self.hashes = {}  # by inode, size and time of change
        threading.Thread(target=self.watch, daemon=True).start()

    def announce(self, *files):
        self.announced.update(file.sha256 for file in files)

    def watch(self):
        parent, pause = os.path.dirname(self.path), threading.Event()
        while os.path.exists(parent) and not pause.wait(LOOK_SECONDS):
            self.look()

    def look(self):
        contents = {}
        for name in visible_files(self.path):
            with contextlib.suppress(FileNotFoundError), open(os.path.join(self.path, name), "rb") as file:
                status = os.fstat(file.fileno())
                key = status.st_ino, status.st_size, status.st_mtime_ns
                if key not in self.hashes:
                    self.hashes[key] = hashlib.file_digest(file, "sha256").hexdigest()
                contents[name] = self.hashes[key]
                if contents[name] not in self.announced:
                    self.partial.add((name, status.st_size))
        return contents

    def contents(self):
        """The hash of each file, by its path. Fails if a partial file was ever seen."""
        contents = self.look()
        assert not self.partial, f"partial files, with their sizes: {self.partial}"
        return contents

    def wait_for(self, receiver, subfolder, *files):
        def missing():
            assert receiver.is_running(), f"the receiver has ended: {receiver.err.tail()}"
            contents = self.contents()
            return [file.name for file in files if contents.get(f"{subfolder}/{file.name}") != file.sha256]
        lib.until(missing, lambda names: not names)
