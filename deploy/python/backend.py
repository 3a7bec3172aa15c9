"""Build backend (PEP 517). It needs only the standard library, so pip can install the package without an index.

    backend.py DIRECTORY                        writes a wheel that needs an installed libtwofold
    backend.py DIRECTORY TAG LIBRARY RELEASE    adds the library, and the programs and licenses of build-release
"""
import base64
import hashlib
import io
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import tempfile
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
CMAKE_LISTS = ROOT / "CMakeLists.txt"
BUNDLED = "twofold/libtwofold.so.0"
PROGRAMS = "twofold", "twofold-lab"


def _version() -> str:
    """Returns the package's version. Inside twofold's source tree, it must be that of the library."""
    version: str = re.findall(r'(?m)^VERSION = "(.*)"', (HERE / "twofold/_library.py").read_text())[0]
    cmake = CMAKE_LISTS.read_text() if CMAKE_LISTS.exists() else ""
    for project in re.findall(r"(?m)^project\(twofold VERSION ([\d.]+)", cmake):
        if project != version:
            raise SystemExit(f"twofold/_library.py has version {version}, but {CMAKE_LISTS} has {project}")
    return version


def _metadata(needs_library: bool = True) -> bytes:
    project = dict(re.findall(r'(?m)^([\w-]+) = "(.*)"', (HERE / "pyproject.toml").read_text()))  # 3.10 has no tomllib
    external = "Requires-External: libtwofold\n" if needs_library else ""
    return (f"Metadata-Version: 2.2\nName: {project['name']}\nVersion: {_version()}\n"
            f"Summary: {project['description']}\nRequires-Python: {project['requires-python']}\n"
            f"{external}License: Apache-2.0\nClassifier: Typing :: Typed\n").encode()


def _read(*patterns: str) -> dict[str, bytes]:
    paths = sorted(path for pattern in ("twofold/*.py", "twofold/py.typed", *patterns) for path in HERE.glob(pattern))
    return {str(path.relative_to(HERE)): path.read_bytes() for path in paths}


def _write_wheel(directory: str, files: dict[str, bytes], platform: str = "any") -> str:
    stem = f"twofold-{_version()}"
    tag, is_pure = f"py3-none-{platform}", BUNDLED not in files
    files[f"{stem}.dist-info/METADATA"] = _metadata(is_pure)
    files[f"{stem}.dist-info/WHEEL"] = (f"Wheel-Version: 1.0\nRoot-Is-Purelib: {str(is_pure).lower()}\n"
                                        f"Tag: {tag}\n").encode()
    record = ""
    for path, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
        record += f"{path},sha256={digest},{len(data)}\n"
    files[f"{stem}.dist-info/RECORD"] = f"{record}{stem}.dist-info/RECORD,,\n".encode()
    name = f"{stem}-{tag}.whl"
    with zipfile.ZipFile(Path(directory, name), "w") as wheel:
        for path, data in files.items():
            entry = zipfile.ZipInfo(path)  # with a fixed date, so builds are reproducible
            entry.external_attr = (0o100755 if ".data/scripts/" in path else 0o100644) << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return name


def _write_full_wheel(directory: str, platform: str, library: str, release: str) -> str:
    """The folder `release` has the programs, their man pages and the licenses."""
    stem = f"twofold-{_version()}"
    files = {**_read(), BUNDLED: Path(library).read_bytes(),
             f"{stem}.data/data/share/man/man5/twofold.conf.5": Path(release, "twofold.conf.5").read_bytes()}
    for program in PROGRAMS:
        files[f"{stem}.data/scripts/{program}"] = Path(release, program).read_bytes()
        files[f"{stem}.data/data/share/man/man1/{program}.1"] = Path(release, program + ".1").read_bytes()
    for path in sorted(Path(release, "licenses").iterdir()):
        files[f"{stem}.dist-info/licenses/{path.name}"] = path.read_bytes()
    return _write_wheel(directory, files, platform)


def _has_library() -> bool:
    """True if the installed library is recent enough."""
    probe = [sys.executable, "-B", "-c", "import sys; sys.path.insert(0, sys.argv[1]); import twofold", str(HERE)]
    return subprocess.run(probe, capture_output=True).returncode == 0


def _has_programs() -> bool:
    """Those of an earlier wheel do not count, because pip is about to remove them."""
    of_pip = {os.path.realpath(path) for path in (sysconfig.get_path("scripts"),
                                                  sysconfig.get_path("scripts", "posix_user"))}
    folders = [folder for folder in os.get_exec_path() if os.path.realpath(folder) not in of_pip]
    return all(shutil.which(program, path=os.pathsep.join(folders)) for program in PROGRAMS)


def _configure(build: Path) -> bool:
    """False if a tool or a package is missing. As in a release's wheel, the relay has no PostgreSQL support."""
    options = "-DTF_TESTS=OFF", "-DTF_POSTGRES=OFF", "-DCMAKE_SKIP_RPATH=ON"
    command = ["cmake", "-S", str(ROOT), "-B", str(build), *options]
    return shutil.which("cmake") is not None and subprocess.run(command).returncode == 0


def _requirements() -> str:
    packages = " ".join(re.findall(r"(?m)^ *tf_require\w*\(\w+ (lib\S+-dev)", CMAKE_LISTS.read_text()))
    return ("GCC 16 and CMake 4.4 in PATH, and these packages on Debian 12:\n"
            f"  apt-get install build-essential pkg-config {packages}")


def _compile(build: Path) -> Path:
    """Returns a folder for _write_full_wheel."""
    jobs = os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL") or str(len(os.sched_getaffinity(0)))
    subprocess.run(["cmake", "--build", str(build), "-j", jobs, "--target", "twofold_shared", *PROGRAMS], check=True)
    release = build / "wheel"
    (release / "licenses").mkdir(parents=True)
    shutil.copy(ROOT / "LICENSE", release / "licenses/twofold")
    for path in (build / "node/twofold", build / "tests/harness/twofold-lab", *ROOT.glob("deploy/man/twofold*")):
        shutil.copy(path, release)
    return release


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    """Compiles the library and the programs, unless the machine has them or the user has named a library."""
    is_source_archive = not CMAKE_LISTS.exists()  # it has only the Python files
    if is_source_archive or os.environ.get("TWOFOLD_LIBRARY") or (_has_library() and _has_programs()):
        return _write_wheel(wheel_directory, _read())
    with tempfile.TemporaryDirectory() as folder:
        build = Path(folder)
        if _configure(build):
            release = _compile(build)
            platform = re.sub(r"[-.]", "_", sysconfig.get_platform())
            return _write_full_wheel(wheel_directory, platform, str(build / "libtwofold.so"), str(release))
    if not _has_library():
        raise SystemExit(f"libtwofold is not installed, and building it needs {_requirements()}")
    print(f"twofold and twofold-lab are left out, because building them needs {_requirements()}", file=sys.stderr)
    return _write_wheel(wheel_directory, _read())


def build_editable(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    return _write_wheel(wheel_directory, {"twofold.pth": bytes(HERE) + b"\n"})


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    stem = f"twofold-{_version()}"
    with tarfile.open(Path(sdist_directory, f"{stem}.tar.gz"), "w:gz") as archive:
        for path, data in {"PKG-INFO": _metadata(), **_read("pyproject.toml", "backend.py")}.items():
            entry = tarfile.TarInfo(f"{stem}/{path}")
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return f"{stem}.tar.gz"


if __name__ == "__main__":
    print(_write_wheel(sys.argv[1], _read()) if len(sys.argv) == 2 else _write_full_wheel(*sys.argv[1:]))
