"""A private relay for a test, behind network faults that the test causes.

    with Lab() as lab, lab.connect() as depot:
        lab.now("both blackhole in")
        lab.heal()

This starts the program twofold-lab, and takes the place of one of its clients."""
import os
import re
import shutil
import socket
import subprocess
import tempfile
import weakref
from collections.abc import Iterable
from pathlib import Path
from typing import IO, Any

from ._blocking import Connection, connect
from ._library import VERSION
from ._values import Closed, Error, Invalid, Self

__all__ = ["Address", "Lab"]

_DEFAULT_CONFIG = b"""\
[node]
accept = any
[websocket]
address = 127.0.0.1:0
"""
_MQTT_CONFIG = b"""\
[mqtt]
address = 127.0.0.1:0
"""
_SCENARIO = """\
[nodes]
relay depot config {config}
client {client} local exec cat /proc/self/environ > "$TWOFOLD_LAB/environment"
"""
_ADVICE = f"Install the release wheel or the Debian package twofold ({VERSION} or later), or add it to PATH."
_OK, _USAGE, _BAD_FILE = 0, 2, 8  # exit statuses of both programs, which the lab's replies use too
_PACKET_MAX = 1024  # more than any valid event or reply
_EXIT_SECONDS = 30  # twofold-lab gives up on its own children after 20


class Address(str):
    """HOST:PORT."""

    @property
    def host(self) -> str:
        return self.rpartition(":")[0]

    @property
    def port(self) -> int:
        return int(self.rpartition(":")[2])


def _find_program() -> str:
    """Prefers the wheel's own program, which is not in PATH unless its virtual environment is active."""
    package = Path(__file__).parent
    folders = os.get_exec_path()
    if (package / "libtwofold.so.0").exists():
        prefix = package.parent.parent.parent.parent  # of lib/pythonX.Y/site-packages/twofold
        folders = [str(package.parent / "bin"), str(prefix / "bin"), *folders]  # the first is for `pip --target`
    program = shutil.which("twofold-lab", path=os.pathsep.join(folders))
    if program is None:
        raise Error("not_found", f"the program twofold-lab is missing. {_ADVICE}")
    return program


def _client_words(name: str, groups: Iterable[str]) -> str:
    names = groups.split(",") if isinstance(groups, str) else list(groups)
    for word in name, *names:
        if not re.fullmatch(r"[A-Za-z0-9_.-]+", word):
            raise Invalid("usage", f"{word!r}: expected a name of letters, digits and -_.")
    return f"{name} groups {','.join(names)}" if names else name


def _fill(file: IO[bytes], contents: bytes) -> str:
    """Returns a path for a child that inherits the file. Unlike the user's path, it is one word of a scenario."""
    file.write(contents)
    file.flush()
    return f"/proc/self/fd/{file.fileno()}"


def _is_built_without_mqtt() -> bool:
    """Asks the relay that twofold-lab chooses. Only a build with -DTF_MQTT=OFF calls the default file invalid."""
    folders = [os.path.dirname(os.path.realpath(_find_program())), *os.get_exec_path()]
    program = shutil.which("twofold", path=os.pathsep.join(folders))
    if program is None:
        return False
    with tempfile.TemporaryFile() as file:
        command = [program, "check", "-c", _fill(file, _DEFAULT_CONFIG + _MQTT_CONFIG)]
        return subprocess.run(command, capture_output=True, pass_fds=(file.fileno(),)).returncode == _BAD_FILE


class _Run:
    """One process of twofold-lab. It ends by itself if this process dies."""

    def __init__(self, settings: bytes, file_name: str, client: str) -> None:
        program = _find_program()
        self._owner = os.getpid()
        self._log = tempfile.TemporaryFile()
        self._cause = ""
        with tempfile.TemporaryFile() as config_file, tempfile.TemporaryFile() as scenario_file:
            config_path = _fill(config_file, settings)
            scenario_path = _fill(scenario_file, _SCENARIO.format(config=config_path, client=client).encode())
            self._file_names = {config_path: file_name, scenario_path: "Lab"}
            # In a session of its own, the lab outlasts a Ctrl-C in the debugger, and serves the fixtures' teardown.
            self._process = subprocess.Popen(
                [program, "--hold", scenario_path], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=self._log,
                pass_fds=(config_file.fileno(), scenario_file.fileno()), start_new_session=True)

    def wait_for_environment(self) -> dict[str, str]:
        assert self._process.stdout is not None
        folder = os.fsdecode(self._process.stdout.readline()).removesuffix("\n")
        if not folder:
            raise self.stop() or Error("failed", "twofold-lab has exited")
        entries = os.fsdecode(Path(folder, "environment").read_bytes()).split("\0")
        return dict(entry.split("=", 1) for entry in entries if "=" in entry)

    def stop(self) -> Error | None:
        """Returns the lab's failure, if any. The child of a fork leaves the lab to its parent."""
        if os.getpid() != self._owner:
            return None
        if not self._log.closed:
            self._end_process()
        status = self._process.returncode
        if status == _OK:
            return None
        if status == _BAD_FILE:
            return Invalid("usage", self._cause)
        if status == _USAGE:
            return Error("failed", f"the program twofold-lab is too old. {_ADVICE}")
        return Error("failed", self._cause or f"twofold-lab ended with status {status}")

    def _end_process(self) -> None:
        with self._process, self._log:
            self._process.terminate()
            try:
                self._process.wait(_EXIT_SECONDS)
            except subprocess.TimeoutExpired:
                self._process.kill()
            self._log.seek(0)
            lines = self._log.read().decode(errors="replace").splitlines()
        own_lines = [line for line in lines if line.startswith(("twofold-lab:", "/proc/self/fd/"))]
        problems = "; ".join(own_lines or lines)  # other lines report on the placeholder command, or on a crash
        self._cause = re.sub(r"/proc/self/fd/\d+", lambda path: self._file_names.get(path[0], path[0]), problems)


def _send(folder: str, event: bytes) -> bytes:
    """Speaks the protocol of node/lab/lab_control.h. Returns no bytes if the lab has ended."""
    try:
        directory = os.open(folder, os.O_PATH)  # its path may be too long for a socket
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as control:
                control.settimeout(None)  # the lab limits the wait, not the application's default
                control.connect(f"/proc/self/fd/{directory}/control")
                control.send(event[:_PACKET_MAX])
                return control.recv(_PACKET_MAX)
        finally:
            os.close(directory)
    except (FileNotFoundError, ConnectionError):
        return b""


class Lab:
    """A relay named `depot`, with a temporary store and free ports. Any number of threads may use it.

    The relay runs on a copy of the file `config`, and knows the test as the peer `name` in these `groups`. Without a
    file it admits everybody, and serves MQTT and WebSocket clients too."""

    env: dict[str, str]
    """The environment for a child process. In it, `local`, `depot` and TWOFOLD_URI name the relay behind the faults."""
    uri: str
    """The relay's URI, behind the faults."""
    identity: str
    """The test's key file."""

    def __init__(self, config: str | os.PathLike[str] | None = None, *, name: str = "test",
                 groups: Iterable[str] = ()) -> None:
        client = _client_words(name, groups)
        self._lacks_mqtt = False
        if config is None:
            self._start_default(client)
        else:
            self._start(Path(config).read_bytes(), str(config), client)
        self.uri = self.env["TWOFOLD_URI"]
        self.identity = os.path.join(self.env["XDG_CONFIG_HOME"], "twofold", "key")
        self._folder = self.env["TWOFOLD_LAB"]

    @property
    def mqtt(self) -> Address:
        """The relay's first MQTT listener, behind the stream's faults."""
        if self._lacks_mqtt:
            raise Invalid("usage", "the program twofold was built without MQTT (-DTF_MQTT=OFF); use a full build")
        return self._gateway("mqtt")

    @property
    def websocket(self) -> Address:
        """The relay's first WebSocket listener, behind the stream's faults."""
        return self._gateway("websocket")

    def connect(self, **options: Any) -> Connection:
        """Connects through the faults. It takes the options of `twofold.connect`."""
        self._check_open()
        options.setdefault("identity", self.identity)
        connection = connect(self.uri, **options)
        weakref.finalize(connection, lambda lab: None, self)  # keeps the lab from garbage collection until then
        return connection

    def token(self, user: str) -> str:
        """Returns a token for a WebSocket client, which is also a password for an MQTT client."""
        self._check_open()
        command = ["twofold", "token", "--data", os.path.join(self._folder, "relay"), "--expires", "never", "--", user]
        done = subprocess.run(command, env=self.env, capture_output=True, text=True)
        if done.returncode != _OK:
            raise Invalid("usage", done.stderr.strip())
        return done.stdout.strip()

    def now(self, event: str) -> None:
        """Causes "[for DURATION] EVENT", such as "stream cut" or "kill depot", and returns once it is in force."""
        self._check_open()
        reply = _send(self._folder, str.encode(event))
        if not reply:
            raise self._stop() or Closed("closed", "the lab has ended")
        status, cause = int(reply[:1]), reply[1:].decode(errors="replace")
        if status == _USAGE:
            raise Invalid("usage", cause)
        if status != _OK:
            raise Error("failed", cause)

    def heal(self) -> None:
        """Ends all events, and returns once the relay listens."""
        self.now("heal")

    def close(self) -> None:
        """Stops the relay and deletes its files. Raises an error if the relay or the lab had crashed."""
        if failure := self._stop():
            raise failure

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _start(self, settings: bytes, file_name: str, client: str) -> None:
        self._run = _Run(settings, file_name, client)
        self._stop = weakref.finalize(self, self._run.stop)
        try:
            self.env = self._run.wait_for_environment()
        except BaseException:
            self._stop()
            raise

    def _start_default(self, client: str) -> None:
        try:
            self._start(_DEFAULT_CONFIG + _MQTT_CONFIG, "Lab", client)
        except Error:
            if not _is_built_without_mqtt():
                raise
            self._lacks_mqtt = True
            self._start(_DEFAULT_CONFIG, "Lab", client)

    def _check_open(self) -> None:
        if not self._stop.alive:
            raise Closed("closed", "the lab is closed")

    def _gateway(self, section: str) -> Address:
        address = self.env.get("TWOFOLD_" + section.upper())
        if address is None:
            raise Invalid("usage", f"the lab's configuration has no address in [{section}]")
        return Address(address)
