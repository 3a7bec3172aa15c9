"""The Python package and its examples pass `mypy --strict`."""
import os
import shutil
import subprocess
import sys

import lint


def main():
    tree = lint.Tree()
    if not shutil.which("mypy"):
        lint.skip("mypy is not installed")
    paths = [path for path in tree.ending(".py") if path.startswith(("deploy/python/", "deploy/examples/"))]
    paths.append("deploy/examples/fleet/run")
    cache = os.path.expanduser("~/.cache/twofold/mypy")
    sys.exit(subprocess.run(["mypy", "--strict", "--no-error-summary", "--cache-dir", cache, *paths],
                            cwd=tree.root).returncode)


main()
