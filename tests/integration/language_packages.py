"""Builds the packages for Go, Rust and Node, and drives programs/driver.* line by line.

A command is `TAG VERB ARGUMENT... NAME=VALUE...`, and its reply `TAG WORD...` or `TAG error CODE SENT TEXT`. Only
`publish` and `call` let the next command start before their reply. A body is `x` and hex digits, or a number of zeros.
The target `@`, and the option `passes`, stand for the last reference received. `done` and `confirm` take an index into
all messages taken. `flood`, `drain` and `borrow` repeat a publish, a consumption and a loan. Callbacks print lines too.
`stream` publishes with numbered ids, and waits for room. `abandon` discards a publish's outcome, and `keep` leaves it
for `collect`. `expiry` is that of the last message. `connect URI plain` sets no callback for the state. The drivers for
C and Python have no references, and run one command at a time. For benchmarks, `flood` takes a window after the size,
except in C and Rust, and Node's `echoes` repeats a call in the same way.
"""
import functools
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import lib

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = ROOT / "tests/integration/programs"
LANGUAGES = "go", "rust", "node"
CLIENTS = "c", "python", "aio", *LANGUAGES
CRATES = Path("/usr/share/cargo/registry")  # Debian's
TEMPORARY = tempfile.TemporaryDirectory(prefix="twofold-test-")
FOLDER = Path(TEMPORARY.name)
LIBRARY = FOLDER / "build"  # a path without the checkout's spaces


@functools.cache
def search_path():
    """Debian's Go and Rust come first. The C compiler and Node.js are the default ones, since Debian's are too old."""
    folder = FOLDER / "bin"
    folder.mkdir()
    for name in "go", "rustc", "cargo":
        (folder / name).symlink_to(Path("/usr/bin", name))
    return f"{folder}:{os.environ['PATH']}"


@functools.cache
def environment():
    """For building and running against the library in $TF_BUILD."""
    LIBRARY.symlink_to(os.environ["TF_BUILD"])
    installed = (LIBRARY / "twofold.pc").read_text()
    fields = installed[installed.index("Name:"):]
    (FOLDER / "twofold.pc").write_text(f"libdir={LIBRARY}\nincludedir={LIBRARY}/include\n{fields}")
    return {"PATH": search_path(), "PKG_CONFIG_PATH": str(FOLDER),
            "LD_LIBRARY_PATH": str(LIBRARY), "NODE_EXTRA_CA_CERTS": "", "npm_config_offline": "true",
            "npm_config_update_notifier": "false", "GOROOT": "", "GOPROXY": "off", "GOFLAGS": "-buildvcs=false",
            "GOCACHE": os.environ.get("GOCACHE") or os.path.expanduser("~/.cache/go-build"),
            "CARGO_HOME": str(FOLDER / "cargo")}


def run(*command, cwd=FOLDER):
    if not shutil.which(command[0], path=environment()["PATH"]):
        raise lib.Skip(f"{command[0]} is not installed")
    subprocess.run(command, cwd=cwd, env={**os.environ, **environment()}, check=True, stdout=subprocess.DEVNULL)


@functools.cache
def compile_crate(*flags):
    run("rustc", "--edition=2021", *flags, "--crate-type=lib", "--crate-name=twofold", ROOT / "deploy/rust/src/lib.rs")


@functools.cache
def install_node_package():
    run("node", "--version")
    run("sh", "compile.sh", cwd=shutil.copytree(ROOT / "deploy/node", FOLDER / "node_modules/twofold"))


@functools.cache
def program(language, source, *flags):
    """The command that runs a source file with the package."""
    output = Path(tempfile.mkdtemp(dir=FOLDER), language)
    if language == "node":
        install_node_package()
        return ["node", "--expose-gc", shutil.copy(source, output.parent)]
    if language == "c":
        run("cc", f"-I{LIBRARY}/include", "-o", output, source, f"-L{LIBRARY}", "-ltwofold")
    elif language == "go":
        run("go", "build", *flags, "-ldflags=-s", "-o", output, source, cwd=ROOT / "deploy/go")
    else:
        compile_crate(*flags)
        run("rustc", "--edition=2021", *flags, "-Cstrip=symbols", "--extern=twofold=libtwofold.rlib", "-o", output,
            source)
    return [output]


@functools.cache
def cargo_program(source, feature=None, uses_tokio=False):
    """Like `program`, through Cargo."""
    project = Path(tempfile.mkdtemp(dir=FOLDER))
    manifest = ['[package]\nname = "app"\nversion = "1.0.0"\nedition = "2021"', "[profile.dev]\ndebug = false",
                f"[[bin]]\nname = 'app'\npath = '{source}'", "[dependencies]",
                f"twofold = {{ path = '{ROOT}/deploy/rust', features = {[feature] if feature else []} }}"]
    if uses_tokio:
        if not list(CRATES.glob("tokio-1*")):
            raise lib.Skip("librust-tokio-dev is not installed")
        manifest.append('tokio = { version = "1", features = ["rt", "time"] }')
        (project / ".cargo").mkdir()
        (project / ".cargo/config.toml").write_text(
            f'[source.crates-io]\nreplace-with = "debian"\n[source.debian]\ndirectory = "{CRATES}"\n')
    (project / "Cargo.toml").write_text("\n".join(manifest))
    run("cargo", "build", "--quiet", "--offline", "--target-dir=target", cwd=project)
    return [project / "target/debug/app"]


def driver(language, *flags):
    if language in ("python", "aio"):
        return [sys.executable, PROGRAMS / "driver.py", language]
    file = {"c": "driver.c", "go": "driver.go", "rust": "driver.rs", "node": "driver.mjs"}[language]
    return program(language, PROGRAMS / file, *flags)


def word(value):
    return "x" + value.hex() if isinstance(value, bytes) else str(value)


class Driver(lib.Program):
    def __init__(self, command, env, cwd):
        super().__init__(command, stdin=subprocess.PIPE, env=env, cwd=cwd)
        self.tags = 0

    def start(self, *arguments, **options):
        self.tags += 1
        words = [f"#{self.tags}:", *map(word, arguments), *(f"{name}={word(each)}" for name, each in options.items())]
        self.process.stdin.write(" ".join(words).encode() + b"\n")
        self.process.stdin.flush()
        return words[0]

    def reply(self, tag):
        return self.out.wait_match(f"{tag}(.*)\n")[1].decode().split()

    def result(self, tag):
        words = self.reply(tag)
        assert words[:1] != ["error"], words
        return words

    def failure(self, tag):
        """The code, followed by " sent" if the error says so."""
        words = self.reply(tag)
        assert words[:1] == ["error"], words
        return words[1] + (" sent" if words[2] == "true" else "")

    def do(self, *arguments, **options):
        return self.result(self.start(*arguments, **options))

    def fails(self, *arguments, **options):
        return self.failure(self.start(*arguments, **options))

    def resident_bytes(self):
        return int(Path(f"/proc/{self.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
