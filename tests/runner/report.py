"""Counts the results of a run, and prints them."""
import collections
import threading
from pathlib import Path

import progress
from jobs import Result

LOG_LINES = 60  # of a job that has failed


def took(seconds: float, processor_seconds: float) -> str:
    return f"{seconds:.0f} s, processor {processor_seconds:.0f} s"


class Report:
    def __init__(self, later_suites: list[str]) -> None:
        """later_suites: those that this run does not reach. Their tests are listed, but do not count as skipped."""
        self.later_suites = later_suites
        self.lock = threading.Lock()
        self.passed = 0
        self.failed = 0
        self.skipped = 0
        self.reused = 0
        self.failures: list[str] = []
        self.skips: list[str] = []
        self.times: list[str] = []
        self.left: collections.Counter[tuple[str, str]] = collections.Counter()

    def say(self, text: str) -> None:
        with self.lock:
            progress.write(text + "\n")

    def leave(self, suite: str, kind: str, tests: int) -> None:
        if suite in self.later_suites and tests > 0:
            with self.lock:
                self.left[suite, kind] += tests

    def count(self, name: str, result: Result) -> None:
        self.leave("all", "long variants and time limits", result.left)
        with self.lock:
            self.passed += result.passed
            self.failed += result.failed
            self.skipped += result.skipped
            notes = self.failures if result.failed else self.skips
            notes += [f"{name}: {note}" for note in result.notes]

    def reuse(self, name: str, result: Result) -> None:
        self.count(name, result)
        with self.lock:
            self.reused += result.passed

    def add(self, name: str, result: Result, log: Path) -> None:
        self.count(name, result)
        lines = []
        word = "ok" if result.passed > 0 else "skipped"
        if result.failed > 0:
            word = "failed"
            tail = log.read_text("utf-8", "replace").splitlines()[-LOG_LINES:]
            lines = [f"---- last lines of {log}", *("    " + line for line in tail), "----"]
        numbers = f"{result.passed} passed, {result.failed} failed, {result.skipped} skipped"
        if result.left > 0:
            numbers += f", {result.left} left out"
        lines.append(f"{word:8} {name}: {numbers} ({took(result.seconds, result.processor_seconds)})")
        self.say("\n".join(lines))

    def end(self, records: Path) -> int:
        """Prints the summary, and returns the exit status."""
        lines = ["== result", *(f"took     {line}" for line in self.times)]
        if self.reused > 0:
            lines.append(f"reused   {self.reused} tests that passed on this tree; to repeat them, delete {records}")
        lines += [f"left out {kind} ({tests}): tests/run {suite} runs them"
                  for (suite, kind), tests in sorted(self.left.items(), key=lambda item: item[0][0] == "all")]
        lines += [f"skipped  {line}" for line in sorted(self.skips)]
        lines += [f"failed   {line}" for line in self.failures]
        lines.append(f"{self.passed} passed, {self.failed} failed, {self.skipped} skipped")
        self.say("\n".join(lines))
        return 1 if self.failed > 0 else 0
