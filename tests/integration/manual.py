"""The code blocks of the manual. Tests take them only through this module, so that test_manual.py can find unused ones.

A page is named by its file in deploy/docs, or else by its path. Pass literal arguments to block() and program()."""
import collections
import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FENCE = re.compile(r"^```([^\n]*)\n(.*?)^```$", re.M | re.S)
HEADING_OR_FENCE = re.compile(r"^#+ ([^\n]*)|" + FENCE.pattern, re.M | re.S)

# output: the `text` block that follows, or None
Block = collections.namedtuple("Block", "kind text output")


def read(page):
    path = ROOT / "deploy/docs" / page
    return (path if path.exists() else ROOT / page).read_text("utf-8")


def blocks(page, start=None, stop=None):
    """The blocks from the heading `start` to the heading `stop`, without those of the kind `text`."""
    items = HEADING_OR_FENCE.findall(read(page))
    headings = [heading for heading, _, _ in items]
    items = items[headings.index(start) if start else 0:headings.index(stop) if stop else None]
    return [Block(kind, text, output if next_kind == "text" else None)
            for (heading, kind, text), (_, next_kind, output) in zip(items, items[1:] + [("", "", "")])
            if not heading and kind != "text"]


def find(page, words):
    found = [each for each in blocks(page) if words in each.text]
    assert len(found) == 1, f"{len(found)} blocks of {page} contain {words!r}"
    return found[0]


def block(page, words):
    """The text of the only block that contains these words."""
    return find(page, words).text


def example(name):
    """The file that `twofold example NAME` prints. test_manual.py checks the manual's excerpts against it."""
    return read(f"deploy/examples/{name}.conf")


def program(page, words):
    """Likewise, with its expected output."""
    return find(page, words)[1:]
