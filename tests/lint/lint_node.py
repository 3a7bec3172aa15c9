"""The Node package passes eslint, and tsc checks its code and examples against its declarations.
Both come from npm, in the versions of tests/lint/node."""
import os
import shutil
import subprocess
import sys

import lint

sys.path.insert(0, os.path.join(lint.HERE, "..", "interop", "agoric"))
import original  # noqa: E402

PACKAGE = "deploy/node"
TOOLS = os.path.join(lint.HERE, "node")


def main() -> None:
    tree = lint.Tree()
    folder = os.path.abspath(os.path.join(os.environ.get("TF_OUT") or os.path.join(tree.root, "build"), "lint-node"))
    try:
        if original.contents(folder) != original.contents(TOOLS):
            original.npm_ci(folder, TOOLS)
    except original.Missing as reason:
        lint.skip(reason)
    modules = os.path.join(folder, "node_modules")
    config = shutil.copy(os.path.join(TOOLS, "eslint.config.mjs"), folder)  # its imports need the modules
    for command in ([f"{modules}/.bin/eslint", "--config", config, PACKAGE],
                    [f"{modules}/.bin/tsc", "--typeRoots", f"{modules}/@types", "--project", PACKAGE]):
        run = subprocess.run(command, cwd=tree.root, check=False, capture_output=True, text=True)
        if run.returncode != 0:
            tree.found(PACKAGE, 1, (run.stdout + run.stderr).strip())
    tree.end()


main()
