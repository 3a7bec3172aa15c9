"""tests/areas.txt has a row for each folder of the product, and names each test. It needs a configured build."""
import fnmatch
import json
import os
import subprocess
import sys
from pathlib import Path

import lint

sys.path.insert(0, os.path.join(lint.HERE, "..", "runner"))
import areas  # noqa: E402


def test_names(tree: lint.Tree) -> set[str]:
    listing = subprocess.check_output(["ctest", "--test-dir", os.environ["TF_LINT_BUILD"], "--show-only=json-v1"])
    scripts = [path for path in tree.files if path.startswith(("tests/integration/test_", "tests/interop/test_"))]
    return {test["name"] for test in json.loads(listing)["tests"]} | {os.path.basename(path) for path in scripts}


def main() -> None:
    tree = lint.Tree()
    root = Path(tree.root)
    rows = areas.read(root)
    tests = test_names(tree)
    folders = {os.path.dirname(path) + "/" for path in tree.files if "/" in path and not path.startswith("tests/")}
    for folder in sorted(folders):
        if not rows.get(folder):
            tree.found(areas.TABLE, 1, f"the folder {folder} has no row")
    for prefix, patterns in rows.items():
        if not any(root.glob(prefix + "*")):
            tree.found(areas.TABLE, 1, f"no file begins with {prefix}")
        for pattern in patterns:
            if not fnmatch.filter(tests, pattern):
                tree.found(areas.TABLE, 1, f"{pattern} in the row {prefix} matches no test")
    for test in sorted(tests):
        if not any(areas.matches(test, patterns) for patterns in rows.values()):
            tree.found(areas.TABLE, 1, f"the test {test} is in no row")
    tree.end()


main()
