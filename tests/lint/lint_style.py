"""Checks the files added since the release: C with clang-format, Python with flake8, shell with shellcheck."""
import shutil
import subprocess
import sys

import lint

# command, suffixes, end of the #! line
CHECKS = [
    (["clang-format-22", "--dry-run", "--Werror"], (".c", ".h"), ()),
    (["flake8", "--max-line-length=120"], (".py",), ("python3",)),
    (["shellcheck", "--format=gcc"], (".sh",), ("sh",)),
]


def main():
    tree = lint.Tree()
    first_lines = {path: tree.text(path).partition("\n")[0] for path in tree.new_files()}
    if not first_lines:
        lint.skip("new files cannot be identified without the git history")
    failed = False
    for command, suffixes, interpreters in CHECKS:
        if not shutil.which(command[0]):
            lint.skip(f"{command[0]} is not installed")
        paths = [path for path, line in first_lines.items()
                 if path.endswith(suffixes) or (line.startswith("#!") and line.endswith(interpreters))]
        if paths and subprocess.run([*command, *paths], cwd=tree.root).returncode != 0:
            failed = True
    sys.exit(1 if failed else 0)


main()
