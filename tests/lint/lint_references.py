"""Comments in C files name only files that exist, and cite only rules that a document defines."""
import glob
import os
import re

import lint

PATH = re.compile(r"(?<![\w/.<-])(?:proto|dedup|handshake|paths|node|tests|deploy)/[\w/.*-]*[\w*]")
FILE = re.compile(r"(?<![\w/.*<-])\w[\w/-]*\.(?:[ch]|md|py)\b")
RULE = re.compile(r"(?<![\w-])[A-Z][1-9]\d?\b")
DEFINITION = re.compile(r"^(?:- |\| |#+ )?\**([A-Z]\d+)\b", re.M)


def comments(tree, path):
    """(line number, text) of each line of a comment."""
    text = tree.text(path)
    for match in lint.LITERAL.finditer(text):
        if match.group().startswith("/"):
            yield from enumerate(match.group().splitlines(), text.count("\n", 0, match.start()) + 1)


def main():
    tree = lint.Tree()
    names = {os.path.basename(path).removesuffix(".in") for path in tree.files}
    rules = {rule for page in tree.ending(".md") for rule in DEFINITION.findall(tree.text(page))}
    for path in tree.ending(".c", ".h", ".h.in"):
        for line, text in comments(tree, path):
            for name in PATH.findall(text):
                if not any(glob.glob(name + suffix, root_dir=tree.root) for suffix in ("", ".*")):
                    tree.found(path, line, f"{name} does not exist")
            for name in FILE.findall(text):
                if os.path.basename(name) not in names:
                    tree.found(path, line, f"{name} does not exist")
            for rule in RULE.findall(text):
                if rule not in rules:
                    tree.found(path, line, f"no document defines rule {rule}")
    tree.end()


main()
