"""Drives the blocking client of libtwofold call by call, through tests/harness/blocking.c."""
import os
import subprocess

import lib

FOREVER = -1


class Client(lib.Program):
    def __init__(self, world, env=None):
        super().__init__([os.environ["TF_BUILD"] + "/tests/harness/tf-blocking"], stdin=subprocess.PIPE,
                         env={**world.env, **(env or {})}, cwd=world.folder)
        world.programs.append(self)
        self.answered = 0

    def start(self, call, *words, timeout=FOREVER):
        self.process.stdin.write(" ".join(map(str, [call, timeout, *words])).encode() + b"\n")
        self.process.stdin.flush()

    def outcome(self, error=""):
        """Checks the error code of the next call to return, and gives its fields."""
        self.answered += 1
        self.out.wait_lines(self.answered)
        fields = dict(field.split("=", 1) for field in self.out.text().splitlines()[self.answered - 1].split("\t"))
        assert error is None or fields["error"] == error, fields
        return fields

    def do(self, call, *words, timeout=FOREVER, error=""):
        self.start(call, *words, timeout=timeout)
        return self.outcome(error)

    def take(self, count):
        return [(got["channel"], int(got["seq"]), got["body"]) for got in (self.do("next") for _ in range(count))]

    def finish(self, error=""):
        self.do("close", error=error)
        self.process.stdin.close()
        self.ends(0)


def connect(world, uri, *options, key="pub", timeout=FOREVER):
    client = Client(world)
    client.do("connect", uri, "identity", world.key(key), *options, timeout=timeout)
    return client


def stored(world, relay, channel):
    return world.twofold("cat", "-i", world.key("pub"), relay.uri, channel).succeeds().decode().split()
