"""The events of a lab and the warnings of its nodes, as one text."""
import contextlib
import os
import re
import threading
import time
from collections.abc import Iterable
from pathlib import Path

_EVENTS = "events"  # see node/lab/lab_control.h
_LINES_MAX = 50  # of each file, so that a noisy node hides neither the events nor the other nodes
_BYTES_MAX = 4 << 20  # read from the end of each file, which may be a debug log
# The lab's empty password file causes this warning. The report has each refused login instead.
_NO_PASSWORDS = "nobody can log in except with a token"
_EVENT = re.compile(r"^(\d+) (.*)", re.M)
_WARNINGS = (re.compile(r"^time=(\S+) (level=(?:warn|error|info event=mqtt_refused) .*)", re.M),
             re.compile(r'^\{"time":"([^"]+)",("level":"(?:warn|error|info","event":"mqtt_refused)".*)\}', re.M))


def _read_end(descriptor: int) -> str:
    size = os.fstat(descriptor).st_size
    count = min(size, _BYTES_MAX)
    return os.pread(descriptor, count, size - count).decode(errors="replace")


def _timestamp(milliseconds: int) -> str:
    """In the format of the nodes' logs."""
    seconds, rest = divmod(milliseconds, 1000)
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)) + f".{rest:03}Z"


def _entries(file_name: str, text: str) -> list[tuple[str, str]]:
    """Returns the time and the text of the last ones."""
    if file_name == _EVENTS:
        source = "lab"
        found = [(_timestamp(int(when)), event) for when, event in _EVENT.findall(text)]
    else:
        source = file_name.removesuffix(".log")
        found = [entry for pattern in _WARNINGS for entry in pattern.findall(text) if _NO_PASSWORDS not in entry[1]]
    kept = found[-_LINES_MAX:]
    if len(kept) < len(found):
        kept.insert(0, (kept[0][0], f"({len(found) - len(kept)} earlier lines are left out)"))
    return [(when, f"{source}: {line}") for when, line in kept]


class Log:
    """It keeps the files open, because a lab that fails deletes them at once."""

    def __init__(self) -> None:
        self.is_closed = False
        self._files: dict[str, int] = {}
        self._final_text = ""
        self._lock = threading.RLock()

    def open(self, folder: str, nodes: Iterable[str]) -> None:
        for name in _EVENTS, *(node + ".log" for node in nodes):
            with contextlib.suppress(FileNotFoundError):  # a machine without a node, or an older twofold-lab
                self._files[name] = os.open(Path(folder, name), os.O_RDONLY)

    def text(self) -> str:
        with self._lock:
            if self.is_closed:
                return self._final_text
            entries = [entry for name, file in self._files.items() for entry in _entries(name, _read_end(file))]
        entries.sort(key=lambda entry: entry[0])
        return "\n".join(f"{when.partition('T')[2]} {line}" for when, line in entries)

    def close(self) -> None:
        with self._lock:
            self._final_text = self.text()
            self.is_closed = True
            while self._files:
                os.close(self._files.popitem()[1])
