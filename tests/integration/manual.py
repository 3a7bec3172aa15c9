"""The code blocks of the manual. Tests take them only through this module, so that test_manual.py can find unused ones.

A test names a block by its words or its heading, and never by its page. Pass a literal to block() and program()."""
import collections
import functools
import os
import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FENCE = re.compile(r"^```([^\n]*)\n(.*?)^```$", re.M | re.S)
HEADING_OR_FENCE = re.compile(r"^#+ ([^\n]*)|" + FENCE.pattern, re.M | re.S)
WIFI_AND_LTE = "--uplinks", "wlan0,wwan0", "--modem", "wwan0"  # flags for example()

# output: the `text` block that follows, or None. heading: the nearest one above it. place: "FILE:LINE".
Block = collections.namedtuple("Block", "kind text output heading page place")


def read(path):
    return (ROOT / path).read_text("utf-8")


def pages():
    guides = sorted(str(path.relative_to(ROOT)) for path in ROOT.glob("deploy/docs/*.md"))
    return ["README.md", "proto/WEBSOCKET.md", "deploy/python/API.md", *guides]


def text():
    return "\n".join(map(read, pages()))


def prose(path):
    """The page with empty lines in place of its blocks, so that the other lines keep their numbers."""
    return FENCE.sub(lambda fence: "\n" * fence[0].count("\n"), read(path))


def place(path, match):
    """FILE:LINE of a match in the text of that file."""
    line = match.string.count("\n", 0, match.start()) + 1
    return f"{path}:{line}"


def check(findings):
    """Fails with all findings, each of which begins with its place."""
    assert not findings, "\n" + "\n".join(findings)


def blocks_of(page):
    items = list(HEADING_OR_FENCE.finditer(read(page)))
    heading = None
    for item, following in zip(items, [*items[1:], None]):
        title, kind, body = item.groups()
        if title:
            heading = title
        elif kind != "text":
            output = following[3] if following and following[2] == "text" else None
            yield Block(kind, body, output, heading, page, place(page, item))


@functools.cache
def blocks():
    """All blocks, without those of the kind `text`."""
    return [each for page in pages() for each in blocks_of(page)]


def find(words):
    found = [each for each in blocks() if words in each.text]
    assert found, f"no block of the manual contains {words!r}"
    assert len(found) == 1, f"several blocks contain {words!r}: {', '.join(each.place for each in found)}"
    return found[0]


def block(words):
    """The text of the only block that contains these words."""
    return find(words).text


def program(words):
    """Likewise, with its expected output."""
    found = find(words)
    return found.text, found.output


def example(name, *flags):
    """The file that `twofold example NAME FLAGS` prints. test_manual.py checks the manual's excerpts against it."""
    if flags:
        return subprocess.check_output([os.environ["TWOFOLD"], "example", name, *flags], encoding="utf-8")
    return read(f"deploy/examples/{name}.conf")
