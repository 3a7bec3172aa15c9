"""What the tests of the whole program share: temporary homes, relays, clients and forwarders that end with the test,
and waits that end with the event they wait for. Limits on waits (HANG) only end what hangs.

    def test_something(world):
        relay = world.relay()
        sub = world.sub(relay.uri, "c", "--from", "first", "-n", "1")
        world.pub(relay.uri, "c", "hello").succeeds()
        assert sub.succeeds() == b"hello\\n"

    lib.main(globals())
"""
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import traceback

for name in ("TWOFOLD", "TF_FORWARDER", "TF_BUILD", "TF_RELEASE_BUILD"):  # programs are started in other folders
    if os.environ.get(name):
        os.environ[name] = os.path.abspath(os.environ[name])

import forwarder as forwarder_module

TWOFOLD = os.environ.get("TWOFOLD")
LONG = bool(os.environ.get("TF_LONG"))      # the full lengths of outages
QUICK = bool(os.environ.get("TF_QUICK"))    # smaller workloads, for the default test run
TIMING = bool(os.environ.get("TF_TIMING"))  # only the tests marked `timed` run, and their limits are asserted
LONG_HANG = 900
HANG = LONG_HANG if LONG else 180  # seconds a test may take; ends what hangs

OK, NEGATIVE, USAGE, UNREACHABLE, REFUSED, TIMEOUT, DEGRADED, DAMAGED, BAD_CONFIG, INTERRUPTED = 0, 1, 2, 3, 4, 5, 6, 7, 8, 130


class Skip(Exception):
    """Raised by a test that cannot run here; the text says why."""


def skipping(reason):
    """Returns a test that counts as skipped."""
    def skip(_world):
        raise Skip(reason)
    return skip


def long(test):
    """Marks a long variant of another test. Only `tests/run all` runs it, or a run without TF_QUICK."""
    test.hang = max(LONG_HANG, getattr(test, "hang", 0))
    return skipping("long; tests/run all runs it") if QUICK else test


def timed(test):
    """Marks a test that depends on time. `tests/run all` repeats it alone, with TF_TIMING, on the release build."""
    test.is_timed = True
    return test


class Pauses:
    """Measures the longest time for which the machine did not run a thread that was due."""
    STEP = 0.02  # seconds; far below any limit of the product
    current = None  # of the running test, if that is marked `timed`

    def __init__(self):
        self.longest = 0.0
        self.woken = time.monotonic()
        self.ended = threading.Event()
        threading.Thread(target=self.watch, daemon=True).start()

    def watch(self):
        while not self.ended.wait(self.STEP):
            self.longest = self.so_far()
            self.woken = time.monotonic()

    def so_far(self):
        return max(self.longest, time.monotonic() - self.woken - self.STEP)


def check_time(is_in_time, detail):
    """Asserts a limit on time, but only with TF_TIMING: on a busy machine the figure says nothing about the product."""
    assert Pauses.current, "a test that checks time must be marked with @lib.timed"
    assert is_in_time or not TIMING, detail


def check_unless_paused(is_right, limit, detail):
    """Asserts a result that the product gives unless it is kept from running for `limit` seconds. A wrong result counts
    as skipped only if this machine did pause. Delays of several processes add up, so a quarter of the limit counts."""
    paused = Pauses.current.so_far() if Pauses.current and not TIMING else 0
    if not is_right and paused >= limit / 4:
        raise Skip(f"the machine paused for {paused:.2f} s, so this proves nothing: {detail!s:.200}")
    assert is_right, detail


class Overtaken(AssertionError):
    """Messages were deleted while `cat` was reading them."""


class Hang(AssertionError):
    """Raised wherever a test is when its time is up."""


@contextlib.contextmanager
def waiting(describe):
    """Adds describe() to the message if the test's time runs out in this block."""
    try:
        yield
    except Hang as error:
        raise Hang(f"{error}, waiting {describe()}").with_traceback(error.__traceback__) from None


def until(look, accept=bool):
    """Polls look() for a state that no output announces, and returns the value that accept() takes."""
    seen, pause = "nothing yet", 0.02
    with waiting(lambda: f"for a state; the last one seen was: {seen!r:.2000}"):
        while True:
            try:
                if accept(seen := look()):
                    return seen
            except Overtaken as error:  # it has looked during the change that it waits for
                seen = error
            time.sleep(pause)
            pause = min(pause * 1.5, 0.5)  # most looks start a process


def with_enough_time(attempt):
    """For a command that must reach some point before its timeout ends it: calls attempt(timeout) with ever longer
    timeouts, until it returns a true value. A false value means only that the time ran out first; the attempt must
    assert that the result so far is right."""
    timeouts = ("300ms", "2s", "10s", "40s")
    for timeout in timeouts:
        is_done = attempt(timeout)
        print(f"        with a timeout of {timeout}: {'done' if is_done else 'unfinished'}", flush=True)
        if is_done:
            return
    raise AssertionError(f"not with any timeout of {timeouts}")


def has_reached(text, wanted):
    """For such an attempt: whether a command's report has `wanted`. If not, it must report a timeout."""
    if wanted in text:
        return True
    print(f"        so far: {text!r:.500}")
    assert re.search("timed out|no answer| in time", text), f"neither {wanted!r} nor a timeout: {text!r}"
    return False


def without_notices(err):
    """Removes the notices of a long wait, which any client may print on a busy machine."""
    return re.sub(r"(?m)^twofold [a-z ]+: waiting: .*\n", "", err)


class Output:
    """What a program writes to one descriptor, as it comes."""

    def __init__(self, file):
        self.data = bytearray()
        self.lines = 0
        self.ended = False
        self.arrivals = []  # (monotonic time, lines that were there then)
        self.changed = threading.Condition()
        self.file = file
        self.thread = threading.Thread(target=self.read_all, daemon=True)
        self.thread.start()

    def read_all(self):
        while True:
            part = os.read(self.file.fileno(), 65536)
            now = time.monotonic()
            with self.changed:
                self.data += part
                self.lines += part.count(b"\n")
                self.arrivals.append((now, self.lines))
                self.ended = not part
                self.changed.notify_all()
            if not part:
                self.file.close()
                return

    def wait(self, condition, what):
        """Until condition() is true; AssertionError when the output ended without."""
        with self.changed:
            while not condition():
                assert not self.ended, f"the output ended without {what}; it was: {self.tail()}"
                with waiting(lambda: f"for {what}; the output was: {self.tail()}"):
                    self.changed.wait(HANG)

    def wait_for(self, text, count=1):
        """Until text is there, count times."""
        if isinstance(text, str):
            text = text.encode()
        self.wait(lambda: self.data.count(text) >= count, f"{text!r} ({count} times)")

    def wait_match(self, pattern):
        """Until a regular expression matches; the match."""
        expression = re.compile(pattern.encode())
        self.wait(lambda: expression.search(self.data), pattern)
        return expression.search(self.data)

    def wait_lines(self, count):
        self.wait(lambda: self.lines >= count, f"{count} lines ({self.lines} were there)")

    def wait_end(self):
        with self.changed:
            while not self.ended:
                self.changed.wait(HANG)
        return bytes(self.data)

    def tail(self):
        return self.data[-2000:].decode(errors="replace")

    def text(self):
        with self.changed:
            return self.data.decode(errors="replace")


class Program:
    """One process, killed with the test. Its outputs are read all the time, so it never waits for the reader."""

    def __init__(self, command, stdin=None, env=None, cwd=None, stdout=None):
        if isinstance(stdin, bytes):
            file = tempfile.TemporaryFile()
            file.write(stdin)
            file.seek(0)
            stdin = file
        self.command = command
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL if stdin is None else stdin,
                                        stdout=subprocess.PIPE if stdout is None else stdout,
                                        stderr=subprocess.PIPE, env=env, cwd=cwd)
        self.out = Output(self.process.stdout) if stdout is None else None
        self.err = Output(self.process.stderr)

    def wait(self):
        """Its exit status, with all output there."""
        with waiting(lambda: f"for the end of {self.shown()}"):
            status = self.process.wait()
        self.err.wait_end()
        if self.out is not None:
            self.out.wait_end()
        return status

    def ends(self, status):
        """Asserts the exit status; what it wrote to stdout, and to stderr without waiting notices."""
        got = self.wait()
        if (status, got) == (OK, NEGATIVE) and re.search("^twofold cat: (.*: )?gap: trimmed: ", self.err.text(), re.M):
            raise Overtaken(f"{self.shown()} met a deletion; stderr: {self.err.tail()}")
        assert got == status, f"{self.shown()} ended with {got}, not {status}; stderr: {self.err.tail()}"
        return b"" if self.out is None else bytes(self.out.data), without_notices(self.err.text())

    def succeeds(self):
        """Exit 0 and nothing but waiting notices on stderr; what it wrote to stdout."""
        out, err = self.ends(OK)
        assert err == "", f"{self.shown()} said: {err[:2000]}"
        return out

    def is_running(self):
        return self.process.poll() is None

    def signal(self, number):
        self.process.send_signal(number)

    def kill(self):
        if self.is_running():
            self.process.kill()
        self.process.wait()
        if self.process.stdin is not None:
            try:
                self.process.stdin.close()
            except BrokenPipeError:
                pass

    def shown(self):
        return " ".join(["twofold" if part == TWOFOLD else part for part in map(str, self.command)])[:300]


class Relay(Program):
    """A relay that is ready: its URI was printed."""

    def __init__(self, command, env):
        super().__init__(command, env=env)
        if not self.is_ready():
            raise AssertionError(f"{self.shown()} did not start, status {self.wait()}: {self.err.tail()}")
        self.uri = self.out.text().splitlines()[0]
        self.node, self.address = re.fullmatch(r"twofold://([a-z2-7]{52})@(\S+:\d+)", self.uri).groups()
        self.port = int(self.address.rsplit(":", 1)[1])

    def is_ready(self):
        with self.out.changed:
            while not self.out.lines and not self.out.ended:
                self.out.changed.wait(HANG)
            return self.out.lines > 0

    def uri_via(self, forwarder):
        return f"twofold://{self.node}@127.0.0.1:{forwarder.port}"

    def events(self, event):
        """The lines of its log with that event."""
        return [line for line in self.err.text().splitlines() if f" event={event} " in line + " "]


class World:
    """One test's files and processes."""

    keys = {}  # name -> (text of the identity, node id): made once for all tests of a file

    def __init__(self):
        self.folder = tempfile.mkdtemp(prefix="twofold-test-")
        self.programs = []
        self.forwarders = []
        self.env = {name: value for name, value in os.environ.items()
                    if not name.startswith("XDG_") and name not in ("STATE_DIRECTORY", "JOURNAL_STREAM", "TWOFOLD_URI")}
        self.env.update(HOME=self.folder, LC_ALL="C.UTF-8")

    def path(self, name):
        return os.path.join(self.folder, name)

    def write(self, name, data):
        with open(self.path(name), "wb") as file:
            file.write(data if isinstance(data, bytes) else data.encode())
        return self.path(name)

    def build(self):
        """The build folder by a path without the checkout's spaces, at which LD_PRELOAD and pkg-config would split."""
        link = self.path(".build")
        with contextlib.suppress(FileExistsError):
            os.symlink(os.environ["TF_BUILD"], link)
        return link

    def clone(self):
        """A fresh clone of the last commit."""
        root = os.path.abspath(os.path.join(os.path.dirname(__file__), "..", ".."))
        if not os.path.exists(os.path.join(root, ".git")):
            raise Skip("this is not a git checkout")
        subprocess.run(["git", "clone", "-q", "--depth=1", "file://" + root, self.path("clone")], check=True)
        return self.path("clone")

    def twofold(self, *arguments, stdin=None, env=None, cwd=None, stdout=None):
        program = Program([TWOFOLD, *arguments], stdin=stdin, env={**self.env, **(env or {})},
                          cwd=cwd or self.folder, stdout=stdout)
        self.programs.append(program)
        return program

    def key(self, name):
        """The path of an identity, made on first use."""
        path = self.path(name + ".key")
        if name not in World.keys:
            text = self.twofold("keygen").succeeds()
            World.keys[name] = (text, self.twofold("pubkey", stdin=text).succeeds().decode().strip())
        if not os.path.exists(path):
            os.chmod(self.write(name + ".key", World.keys[name][0]), 0o600)
        return path

    def id(self, name):
        self.key(name)
        return World.keys[name][1]

    def relay(self, *options, allow=("pub", "sub"), listen="127.0.0.1:0", data="relay"):
        if "-c" not in options:  # segments are written before they are used: many tests, much to write
            options = ("-c", self.write("segments.conf", "[store]\nsegment_size = 1MiB\n"), *options)
        command = [TWOFOLD, "relay", "--listen", listen, "--print-uri", "--data", self.path(data), *options]
        for name in allow:
            command += ["--allow", self.id(name)]
        relay = Relay(command, self.env)
        self.programs.append(relay)
        return relay

    def cap_memory(self):
        """Later programs end if they exceed 128 MiB. AddressSanitizer rules out RLIMIT_AS, so it enforces the cap."""
        self.env["ASAN_OPTIONS"] = self.env.get("ASAN_OPTIONS", "") + ":quarantine_size_mb=1:hard_rss_limit_mb=128"

    def forwarder(self, relay, *options):
        forwarder = forwarder_module.Forwarder(relay.address, *options)
        self.forwarders.append(forwarder)
        return forwarder

    def pub(self, uri, channel, *arguments, key="pub", **more):
        return self.twofold("pub", "-i", self.key(key), uri, channel, *arguments, **more)

    def sub(self, uri, channel, *arguments, key="sub", **more):
        return self.twofold("sub", "-i", self.key(key), uri, channel, *arguments, **more)

    def close(self, failed):
        shown = [program for program in self.programs[:-4] if program.is_running()][-8:] + self.programs[-4:]
        for program in self.programs:
            program.kill()
        for program in shown if failed else ():
            program.err.wait_end()
            print(f"    -- {program.shown()} (status {program.process.returncode})")
            for mark, output, count in ((">", program.out, 8), ("|", program.err, 25)):
                for line in output.tail().splitlines()[-count:] if output else ():
                    print(f"    {mark} {line}")
        for forwarder in self.forwarders:
            forwarder.process.kill()
            forwarder.close()
        shutil.rmtree(self.folder)


def numbered_lines(count, size=128, seed=1):
    """Lines of size bytes without the newline, no two the same; the same seed gives the same lines."""
    state = seed
    lines = []
    for number in range(count):
        state = (state * 6364136223846793005 + 1442695040888963407) % (1 << 64)
        lines.append(b"%08d %016x " % (number, state) + b"." * (size - 26))
    return lines


def same_lines(got, lines, who):
    """Asserts that the output is exactly these lines, and says where the first difference is."""
    got = got.split(b"\n")
    assert got.pop() == b"", f"{who}: the last line is not whole"
    for at, (have, want) in enumerate(zip(got, lines)):
        assert have == want, f"{who}: line {at} is {have[:60]!r}, not {want[:60]!r}"
    assert len(got) == len(lines), f"{who}: {len(got)} lines, not {len(lines)}"


def longest_gap(output, first, last):
    """Seconds: the longest time in which no line came, between the arrival of line `first` and of line `last`."""
    gap, before = 0.0, None
    with output.changed:
        for when, lines in output.arrivals:
            if lines < first:
                continue
            if before is not None:
                gap = max(gap, when - before)
            if lines >= last:
                break
            before = when
    return gap


def check_rows(world, rows):
    """Runs (arguments, exit status, words that stderr must have) and tells all that is wrong, not only the first."""
    wrong = []
    programs = []
    for number, (arguments, status, *words) in enumerate(rows):
        programs += [world.twofold(*row[0]) for row in rows[len(programs):number + 4]]
        program = programs[number]
        got = program.wait()
        err = without_notices(program.err.text())
        missing = [word for word in words if word not in err]
        if got != status or missing or (status == OK) != (err == ""):
            wrong.append(f"{' '.join(arguments)!r}: status {got} (not {status}), without {missing}: {err!r}")
        elif program.out.data and status != OK:
            wrong.append(f"{' '.join(arguments)!r}: stdout of something that failed: {program.out.tail()!r}")
        if "Sanitizer" in err or "runtime error" in err:
            wrong.append(f"{' '.join(arguments)!r}: {err}")
    assert not wrong, "\n".join(wrong)


def hang(_number, _frame):
    raise Hang("it did not end in time")


def terminate(_number, _frame):
    sys.exit(1)


def run_one(name, test):
    """'ok', 'failed' or 'skipped'; prints the line."""
    world = World()
    failed = True
    started, used = time.monotonic(), sum(os.times()[:4])
    signal.alarm(max(HANG, getattr(test, "hang", 0)))  # a test that is long by its nature says so
    Pauses.current = Pauses() if getattr(test, "is_timed", False) else None
    try:
        test(world)
        failed = False
        for program in world.programs:
            program.kill()
        print(f"ok      {name} ({time.monotonic() - started:.1f} s, processor {sum(os.times()[:4]) - used:.1f} s)",
              flush=True)
        return "ok"
    except Skip as reason:
        failed = False
        print(f"skipped {name}: {reason}", flush=True)
        return "skipped"
    except Exception as error:  # pylint: disable=broad-except
        print(f"failed  {name}: {error}\n{traceback.format_exc()}", flush=True)
        return "failed"
    finally:
        signal.alarm(0)
        if Pauses.current:
            Pauses.current.ended.set()
        world.close(failed)


def select(tests, words):
    """The tests that the words of a command line choose: by a whole name, or else by a part of their names.
    After a first word --except, they choose the tests to leave out."""
    if words[:1] == ["--except"]:
        left_out = select(tests, words[1:]) if words[1:] else {}
        return {name: test for name, test in tests.items() if name not in left_out}
    chosen = set()
    for word in words:
        matches = {word} if word in tests else {name for name in tests if word in name}
        if not matches:
            sys.exit(f"{sys.argv[0]} has no test {word}")
        chosen |= matches
    return {name: test for name, test in tests.items() if name in chosen or not words}


def main(names):
    """Runs the tests among names, or those that the command line chooses."""
    for program, variable in ((TWOFOLD, "TWOFOLD"), (forwarder_module.BINARY, "TF_FORWARDER")):
        if not program or not os.path.exists(program):
            print(f"{variable} does not name the program")
            sys.exit(1)
    signal.signal(signal.SIGALRM, hang)
    signal.signal(signal.SIGTERM, terminate)
    tests = select({name: test for name, test in names.items() if name.startswith("test_") and callable(test)},
                   sys.argv[1:])
    with_limits = {name: test for name, test in tests.items() if getattr(test, "is_timed", False)}
    results = [run_one(name, test) for name, test in (with_limits if TIMING else tests).items()]
    for name in () if TIMING else with_limits:
        print(f"skipped the time limit of {name}: tests/run all checks it")
        results.append("skipped")
    print(f"{results.count('ok')} passed, {results.count('failed')} failed, {results.count('skipped')} skipped")
    sys.exit(1 if "failed" in results else 0)
