"""What fleet/run and group/run share: processes in private network namespaces, which need no root."""
import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
SMALL_STORE = "\n[store]\nsegment_size = 256KiB\n"
HOLD_NAMESPACE = "import socket, sys; socket.sethostname(sys.argv[1]); print(flush=True); sys.stdin.read()"


class Failure(Exception):
    pass


def find_twofold() -> str:
    builds = sorted(HERE.glob("../../build/**/node/twofold"), key=lambda path: len(path.parts))
    program = os.environ.get("TWOFOLD") or shutil.which("twofold") or (str(builds[0]) if builds else None)
    if not program:
        raise Failure("twofold was not found: build or install it as the README describes, or set TWOFOLD to its path")
    return os.path.abspath(shutil.which(program) or program)


def run(*command: str, script: str = "") -> str:
    done = subprocess.run(command, input=script, capture_output=True, text=True)
    if done.returncode != 0:
        raise Failure(f"{' '.join(command)}: {done.stderr.strip()}")
    return done.stdout.strip()


class Processes(contextlib.ExitStack):
    """Logs to files in a folder, and kills its processes on exit."""

    def __init__(self, folder: pathlib.Path) -> None:
        super().__init__()
        self.folder = folder
        self.started: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, *command: str) -> subprocess.Popen[bytes]:
        with open(self.folder / f"{name}.log", "wb") as log:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, bufsize=0)
        self.enter_context(process)
        self.callback(process.kill)
        self.started[name] = process
        return process

    def stop(self, name: str) -> None:
        process = self.started.pop(name)
        process.kill()
        process.wait()

    def add_host(self, name: str) -> tuple[int, tuple[str, ...]]:
        """Makes a network with a host name of its own. Returns a process in it, and the command that enters it."""
        host = self.start(f"{name}-host", "unshare", "--net", "--uts", sys.executable, "-c", HOLD_NAMESPACE, name)
        self.next_line(f"{name}-host")
        return host.pid, ("nsenter", "--target", str(host.pid), "--net", "--uts")

    def next_line(self, name: str) -> str:
        process = self.started[name]
        line = process.stdout.readline() if process.stdout else b""
        if not line:
            process.wait()
            self.check()
        return line.decode().strip()

    def check(self) -> None:
        for name, process in self.started.items():
            if process.poll() is not None:
                log = (self.folder / f"{name}.log").read_text(errors="replace").splitlines()
                raise Failure("\n".join([f"{name} has exited with status {process.returncode}", *log[-5:]]))


def unshare_command() -> list[str]:
    """The command that runs a program in a new network namespace. Also adds the folders of ip and tc to PATH."""
    os.environ["PATH"] = os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin"
    for program in "unshare", "nsenter", "ip":
        if not shutil.which(program):
            raise Failure(f"{program} was not found: install util-linux and iproute2")
    find_twofold()
    unshare = ["unshare", "--net", *([] if os.geteuid() == 0 else ["--map-root-user"])]
    try:
        run(*unshare, "ip", "link", "set", "lo", "up")
    except Failure as failure:
        raise Failure(f"{failure}\nThis system does not let you create a network namespace; try sudo.") from None
    return unshare


def stop(*_: object) -> None:
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, signal.SIG_IGN)  # a second signal must not interrupt the cleanup
    sys.exit()


def exit_on_signals() -> None:
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, stop)
