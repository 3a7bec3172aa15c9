"""Reads tests/areas.txt, which leads from a source file or folder to its tests."""
import fnmatch
import re
import sys
from pathlib import Path

TABLE = "tests/areas.txt"


def read(root: Path) -> dict[str, list[str]]:
    """The patterns of each row, by its prefix."""
    text = re.sub(r"#.*", "", (root / TABLE).read_text("utf-8"))
    rows: dict[str, list[str]] = {}
    for row in re.findall(r"(?m)^\S.*(?:\n .*)*", text):
        prefix, *patterns = row.split()
        rows.setdefault(prefix, []).extend(patterns)
    return rows


def patterns_of(root: Path, path: Path) -> list[str]:
    """The patterns for the names of a path's tests. A folder includes everything below it."""
    if not path.is_relative_to(root):
        sys.exit(f"{path} is outside {root}")
    name = str(path.relative_to(root)) + ("/" if path.is_dir() else "")
    is_test = name.startswith("tests/") and path.name.startswith(("test_", "sim_", "fuzz_"))
    if is_test:
        return [path.name.removesuffix(".c")]
    rows = read(root)
    chosen = [prefix for prefix in rows if prefix.startswith(name) or path == root]
    if enclosing := [prefix for prefix in rows if name.startswith(prefix)]:
        chosen.append(max(enclosing, key=len))
    if not chosen:
        sys.exit(f"{TABLE} has no row for {name}")
    return [pattern for prefix in chosen for pattern in rows[prefix]]


def matches(test: str, patterns: list[str]) -> bool:
    return any(fnmatch.fnmatchcase(test, pattern) for pattern in patterns)
