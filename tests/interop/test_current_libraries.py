"""Runs the tests of the resolver, TLS, compression, commits and PostgreSQL with conda-forge's libraries.

micromamba installs them under $XDG_CACHE_HOME/twofold. The build stays as it is, so they must keep its sonames.
The newest OpenSSL has another, so the sources that use it are compiled with its headers instead."""
# only in: all
# takes long
import json
import os
import re
import shlex
import shutil
import subprocess
import sys

TESTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(TESTS, "integration"))

import lib  # noqa: E402
import postgres  # noqa: E402

CACHE = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "twofold")
CURRENT = ("c-ares>=1.34", "openssl=3", "libpq>=18", "zstd>=1.5.7", "liburing>=2.9")
OWN_NETWORK = ["unshare", "-n", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]


def download(name: str, packages: tuple[str, ...]) -> str:
    """Returns a prefix with the newest versions that match `packages`."""
    if shutil.which("micromamba") is None:
        raise lib.Skip("micromamba is not installed")
    prefix = os.path.join(CACHE, name)
    # `update` refuses a package that an older prefix lacks.
    for verb in ("install", "update") if os.path.isdir(prefix + "/conda-meta") else ("create",):
        done = subprocess.run(["micromamba", verb, "-y", "-p", prefix, "--override-channels", "-c", "conda-forge",
                               *packages], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
    for package in packages:
        pattern = re.split("[<>=]", package)[0] + r"-\d.*\.json"
        print("using", *(file[:-5] for file in os.listdir(prefix + "/conda-meta") if re.fullmatch(pattern, file)))
    return prefix


def install(world, name, packages, *libraries):
    """Makes the world's programs load `libraries` from those packages."""
    prefix = download(name, packages)
    # The prefix also holds libraries, such as the sanitizers' run time, that must not replace the system's.
    folder = world.path("libraries")
    os.mkdir(folder)
    for library in libraries:
        os.symlink(os.path.join(prefix, "lib", library), os.path.join(folder, library))
    for library in needed_from(prefix, libraries):
        if not os.path.lexists(os.path.join(folder, os.path.basename(library))):
            os.symlink(library, os.path.join(folder, os.path.basename(library)))
    world.env.update(LD_LIBRARY_PATH=folder, TF_QUICK="1", TF_LONG="", CK_FORK="no")
    url = "postgresql://user@%2Fnonexistent/database"  # libpq is loaded only for such a store
    relay = world.twofold("relay", "--listen", "127.0.0.1:0", "--store", url, env={"LD_DEBUG": "libs"})
    relay.wait()
    loaded = {os.path.realpath(path) for path in re.findall(r"calling init: (.*)", relay.err.text())}
    for library in libraries:
        assert os.path.realpath(os.path.join(prefix, "lib", library)) in loaded, f"{library} is not from {prefix}"


def needed_from(prefix, libraries):
    listed = subprocess.check_output(["ldd", *(os.path.join(prefix, "lib", name) for name in libraries)], text=True)
    return [path for path in re.findall(r"=> (/.*) \(0x", listed) if path.startswith(prefix)]


def run(world, *command):
    is_allowed = subprocess.run([*OWN_NETWORK, "true"], capture_output=True, check=False).returncode == 0
    program = lib.Program([*(OWN_NETWORK if is_allowed else []), *command], env=world.env)
    world.programs.append(program)
    try:
        status = program.wait()
    finally:
        program.process.terminate()  # unlike a kill, this lets a script stop its servers
        program.process.wait()
    assert status == 0, f"{' '.join(command)}:\n{program.out.text()[-8000:]}{program.err.tail()}"
    return program.out.text()


def run_script(world, name, *words):
    out = run(world, sys.executable, os.path.join(TESTS, "integration", f"test_{name}.py"), *words)
    print(f"{name}: {out.splitlines()[-1]}")
    if out.splitlines()[-1].startswith("0 passed"):
        raise lib.Skip(out.splitlines()[0])


def test_resolver_with_current_c_ares(world):
    install(world, "current", CURRENT, "libcares.so.2")
    run_script(world, "uplinks", "names_resolve", "name_server", "answers", "known_address")
    del world.env["TF_QUICK"]
    run_script(world, "resolver")


def test_tls_with_current_openssl(world):
    install(world, "current", CURRENT, "libssl.so.3", "libcrypto.so.3")
    for name in ("handshake_identity", "handshake_keys_tls", "handshake_protocol_md", "paths_stream_dial",
                 "paths_stream_peers"):
        run(world, os.path.join(os.environ["TF_BUILD"], "tests", "unit", "test_" + name))
    run_script(world, "main_job")
    run_script(world, "key_phases")
    run_script(world, "user_files", "_keys")


def test_sources_compile_with_the_newest_openssl(world: lib.World) -> None:
    headers = download("newest-openssl", ("openssl>=4",)) + "/include"
    with open(os.path.join(os.environ["TF_BUILD"], "compile_commands.json"), encoding="utf-8") as file:
        commands = {entry["file"]: entry for entry in json.load(file) if not entry["file"].startswith(TESTS)}
    checked = []
    for path, entry in commands.items():
        with open(path, encoding="utf-8") as file:
            if not re.search(r"openssl/|\b(SSL|OPENSSL|CRYPTO|EVP|X509|BIO|ERR|PEM)_", file.read()):
                continue
        command = [*shlex.split(entry["command"]), "-isystem", headers, "-fsyntax-only", "-Werror"]
        done = subprocess.run(command, cwd=entry["directory"], env=world.env, capture_output=True, text=True,
                              check=False)
        assert done.returncode == 0, done.stderr
        checked.append(os.path.basename(path))
    assert "tls_io.c" in checked, checked


def test_compression_with_current_libzstd(world):
    install(world, "current", CURRENT, "libzstd.so.1")
    run(world, os.path.join(os.environ["TF_BUILD"], "tests", "unit", "test_node_compression"))
    run_script(world, "compress")
    run_script(world, "compress_paths")


def test_commits_with_current_liburing(world):
    install(world, "current", CURRENT, "liburing.so.2")
    run(world, os.path.join(os.environ["TF_BUILD"], "tests", "unit", "test_node_store_async_write"))
    run_script(world, "commit_paths")


def test_postgres_with_current_libpq(world):
    postgres.require_support()
    install(world, "current", CURRENT, "libpq.so.5", "libssl.so.3", "libcrypto.so.3")
    for name in "postgres", "postgres_store", "postgres_faults", "postgres_settings":
        run_script(world, name)


def test_large_tls_records_with_a_libpq_that_reads_them_in_part(world):
    postgres.require_support()
    install(world, "libpq-16.4", ("libpq=16.4",), "libpq.so.5")
    del world.env["TF_QUICK"]
    run_script(world, "postgres_settings", "large_tls_records")


lib.HANG = 800  # a test runs several scripts, which have limits of their own
lib.main(globals())
