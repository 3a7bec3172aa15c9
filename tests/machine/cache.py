"""Keeps what is slow to build in the build folder, until its inputs change."""
import hashlib
import os
import shutil
from collections.abc import Callable, Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FOLDER = Path(os.environ.get("TF_OUT") or ROOT / "build").resolve() / "machine"


def files_in(path: Path) -> list[Path]:
    found = sorted(path.rglob("*")) if path.is_dir() else [path]
    return [each for each in found if each.is_file() and each.suffix != ".pyc"]


def digest(inputs: Iterable[Path]) -> str:
    total = hashlib.sha256()
    for path in inputs:
        for file in files_in(path):
            total.update(os.fsencode(file.relative_to(ROOT)) + hashlib.sha256(file.read_bytes()).digest())
    return total.hexdigest()


def built(name: str, version: str, build: Callable[[Path], None]) -> Path:
    """The folder that build() has filled for this version of its inputs."""
    folder = FOLDER / name
    stamp = folder / "version"
    if not stamp.exists() or stamp.read_text() != version:
        print(f"building {folder}", flush=True)
        if folder.exists():
            shutil.rmtree(folder)
        folder.mkdir(parents=True)
        build(folder)
        stamp.write_text(version)
    return folder
