"""Shows the progress of a build that writes to a log. deploy/quickstart calls: progress.py LOG COMMAND..."""
import contextlib
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

STEP = re.compile(rb"(?m)^\[ *(\d+/\d+|\d+%)\] ")  # as Ninja and Make print it
IS_TERMINAL = sys.stdout.isatty() and os.environ.get("TERM") != "dumb"
# Other output must begin with this while a build runs.
ERASE_LINE = "\r\033[K" if IS_TERMINAL else ""
# A terminal has one line that changes. Elsewhere each line stays, so a build of two minutes gets about ten.
INTERVAL_SECONDS = 0.5 if IS_TERMINAL else 10


def write(text: str) -> None:
    sys.stdout.write(ERASE_LINE + text)
    sys.stdout.flush()


def follow(log: Path, ended: threading.Event) -> None:
    began = time.monotonic()
    while not ended.wait(INTERVAL_SECONDS):
        steps = STEP.findall(log.read_bytes()) if log.exists() else []
        state = f"built {steps[-1].decode()}" if steps else "preparing"
        line = f"   {state} ({time.monotonic() - began:.0f} s)"
        write(line if IS_TERMINAL else line + "\n")


@contextlib.contextmanager
def shown(log: Path) -> Iterator[None]:
    os.environ.pop("NINJA_STATUS", None)  # a user's own format would hide the steps
    ended = threading.Event()
    follower = threading.Thread(target=follow, args=(log, ended), daemon=True)
    follower.start()
    try:
        yield
    finally:
        ended.set()
        follower.join()
        write("")


def main(log: str, *command: str) -> int:
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # so that Ctrl-C also ends the calling script
    try:
        with open(log, "ab") as output, shown(Path(log)):
            return subprocess.call(command, stdout=output, stderr=subprocess.STDOUT)
    except OSError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
