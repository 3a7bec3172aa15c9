"""Runs one test program, and reads its result from its output and exit status."""
import dataclasses
import os
import re
import subprocess
import threading
import time
from pathlib import Path

SKIP_STATUS = 77
HANG_STATUSES = (124, 137)  # of timeout(1)
CHECK_SUMMARY = re.compile(r"(?m)^\d+%: Checks: (\d+), Failures: (\d+), Errors: (\d+)\s*$")
SUMMARY = re.compile(r"(?m)^(\d+) passed, (\d+) failed, (\d+) skipped\s*$")
LATER_SUITE = re.compile(r"tests/run (ci|all)\b")  # in the reason for a skip


@dataclasses.dataclass
class Job:
    name: str
    command: list[str]
    hang_seconds: int  # ends a program that hangs, and judges nothing else
    env: dict[str, str] = dataclasses.field(default_factory=dict)
    folder: str | None = None
    tests: int = 1  # how many tests count as skipped if the program cannot begin


@dataclasses.dataclass
class Result:
    passed: int = 0
    failed: int = 0
    skipped: int = 0  # tests that cannot run on this machine
    left: int = 0     # variants that `tests/run all` runs
    notes: list[str] = dataclasses.field(default_factory=list)  # the reasons for failures and skips
    seconds: float = 0
    processor_seconds: float = 0


class Interrupted(Exception):
    pass


_lock = threading.Lock()
_running: set[subprocess.Popen[bytes]] = set()
_is_stopped = False


def stop_all() -> None:
    """Ends the running programs with SIGTERM, which lets a script end its relays. No further program starts."""
    global _is_stopped
    with _lock:
        _is_stopped = True
        for process in _running:
            process.terminate()


def run(job: Job, log: Path) -> Result:
    # A shell ignores SIGINT in its background jobs, and tests that send it must not inherit that.
    command = ["timeout", "--kill-after=10", str(job.hang_seconds), "env", "--default-signal=INT,QUIT", *job.command]
    began = time.monotonic()
    with _lock, open(log, "wb") as output:
        if _is_stopped:
            raise Interrupted
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT,
                                   cwd=job.folder, env={**os.environ, **job.env})
        _running.add(process)
    try:
        _, status, usage = os.wait4(process.pid, 0)
    except KeyboardInterrupt:  # a job of the main thread has no worker that would wait for its end
        stop_all()
        process.wait()
        raise
    with _lock:
        process.returncode = os.waitstatus_to_exitcode(status)
        _running.remove(process)
        if _is_stopped:
            raise Interrupted
    result = judge(job, process.returncode, log.read_text("utf-8", "replace"))
    result.seconds = time.monotonic() - began
    result.processor_seconds = usage.ru_utime + usage.ru_stime
    return result


def count(output: str) -> Result:
    """Adds up the summaries in an output: those of Check, and those of the scripts and simulations."""
    result = Result()
    for total, failures, errors in CHECK_SUMMARY.findall(output):
        result.passed += int(total) - int(failures) - int(errors)
        result.failed += int(failures) + int(errors)
    for passed, failed, skipped in SUMMARY.findall(output):
        result.passed += int(passed)
        result.failed += int(failed)
        result.skipped += int(skipped)
    for reason in re.findall(r"(?m)^skipped (.*)", output):
        if LATER_SUITE.search(reason) and result.skipped > 0:
            result.skipped -= 1
            result.left += 1
        else:
            result.notes.append(reason)
    return result


def judge(job: Job, status: int, output: str) -> Result:
    if status == SKIP_STATUS:
        lines = [line for line in output.splitlines() if line.strip() and not SUMMARY.match(line)]
        reason = lines[-1].removeprefix("skipped ") if lines else "no reason given"
        if LATER_SUITE.search(reason):
            return Result(left=job.tests)
        return Result(skipped=job.tests, notes=[reason])
    result = count(output)
    if status == 0 and result.failed == 0:
        if result == Result():  # a program without a summary is one test
            result.passed = 1
        return result
    # The notes name each test and where it stopped, since a CI service may keep only the end of the output.
    places = re.findall(r"(?m)^failed  (.*)|^  (File .*, in (?:test|check)_.*)|^(.*:\d+:[FE]:.*)", output)
    result.notes = ["".join(place)[:400] for place in places[:8]]
    if status in HANG_STATUSES:
        result.notes.append(f"did not end within {job.hang_seconds} s, or was killed")
    result.notes = result.notes or [f"exit status {status}"]
    result.failed = max(result.failed, 1)
    return result
