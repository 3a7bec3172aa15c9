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
    cache = os.path.expanduser("~/.cache/twofold/mypy")
    for script in "fleet/run", "group/run", "group/chat":  # one at a time, because each is the module __main__
        command = ["mypy", "--strict", "--no-error-summary", "--cache-dir", cache, *paths, "deploy/examples/" + script]
        if status := subprocess.run(command, cwd=tree.root).returncode:
            sys.exit(status)


main()
