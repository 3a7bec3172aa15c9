"""Build backend (PEP 517). It needs only the standard library, so pip can install the package without an index."""
import base64
import hashlib
import io
import re
import tarfile
import tomllib
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent


def _version() -> str:
    """Returns the package's version. Inside twofold's source tree, it must be that of the library."""
    version: str = re.findall(r'(?m)^VERSION = "(.*)"', (HERE / "twofold/_library.py").read_text())[0]
    cmake = HERE.parent.parent / "CMakeLists.txt"
    for project in re.findall(r"(?m)^project\(twofold VERSION ([\d.]+)", cmake.read_text() if cmake.exists() else ""):
        if project != version:
            raise SystemExit(f"twofold/_library.py has version {version}, but {cmake} has {project}")
    return version


def _metadata() -> bytes:
    project = tomllib.loads((HERE / "pyproject.toml").read_text())["project"]
    return (f"Metadata-Version: 2.2\nName: {project['name']}\nVersion: {_version()}\n"
            f"Summary: {project['description']}\nRequires-Python: {project['requires-python']}\n"
            "Requires-External: libtwofold\nLicense: Apache-2.0\nClassifier: Typing :: Typed\n").encode()


def _read(*patterns: str) -> dict[str, bytes]:
    paths = sorted(path for pattern in ("twofold/*.py", "twofold/py.typed", *patterns) for path in HERE.glob(pattern))
    return {str(path.relative_to(HERE)): path.read_bytes() for path in paths}


def _write_wheel(directory: str, files: dict[str, bytes]) -> str:
    stem = f"twofold-{_version()}"
    files[f"{stem}.dist-info/METADATA"] = _metadata()
    files[f"{stem}.dist-info/WHEEL"] = b"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
    record = ""
    for path, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
        record += f"{path},sha256={digest},{len(data)}\n"
    files[f"{stem}.dist-info/RECORD"] = f"{record}{stem}.dist-info/RECORD,,\n".encode()
    name = f"{stem}-py3-none-any.whl"
    with zipfile.ZipFile(Path(directory, name), "w") as wheel:
        for path, data in files.items():
            entry = zipfile.ZipInfo(path)  # with a fixed date, so builds are reproducible
            entry.external_attr = 0o100644 << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return name


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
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
