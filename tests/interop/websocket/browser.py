"""A page in Chromium, which a test inspects with the commands of status_page.mjs."""
import json
import os
import shutil

import lib

from .clients import node, node_modules, run


def installed(name):
    if not shutil.which(name):
        raise lib.Skip(f"{name} is not installed")
    return shutil.which(name)


def check(program):
    assert program.wait() == 0, program.out.text() + program.err.text()


def open_page(world, port, enter=list):
    """Returns a function that runs a command of status_page.mjs."""
    check(node(world, "--check", "status_page.mjs"))
    arguments = installed("chromium"), f"http://127.0.0.1:{port}/", str(node_modules().parent)
    browser = run(world, *enter(["node", "status_page.mjs", *arguments]))

    def ask(*words):
        replies = browser.out.lines
        os.write(browser.process.stdin.fileno(), json.dumps(words).encode() + b"\n")
        browser.out.wait_lines(replies + 1)
        return json.loads(browser.out.text().splitlines()[-1])
    return ask
