"""Spools of the C and Python libraries. `fill` leaves them behind, and `resume` checks and uses them.
tests/compat/record.py archives the state between the two, so `resume` must keep accepting what a release has filled."""
import shutil

import blocking
import lib
import machine
import python_package
from releases import run

FILES = "spool-relay spool-c spool-python".split()
CHANNELS = ("gps", "car/1/alarms", "long/" + "x" * 110)  # a spool encodes them in the names of its directories
CONFIG = '[node]\naccept = any\n[store]\nsegment_size = 256KiB\n'
# Alarms have the program's own ids, and the other messages have generated ones.
PYTHON = """
import os, sys, twofold
key, uri, spool, ending, *words = sys.argv[1:]
relay = twofold.connect(uri, identity=key, spool=spool)
for channel, body in zip(words[::2], words[1::2]):
    relay.publish(channel, body, id=body if channel.endswith("alarms") else None)
if ending == "killed":
    os._exit(0)
relay.flush()
relay.close()
"""


class Spools:
    """`python_env` selects another package or library than this build's."""

    def __init__(self, world: lib.World, python_env: dict[str, str] | None = None) -> None:
        self.world, self.python_env = world, python_env
        self.writers = {"c": self.write_in_c, "python": self.write_in_python}

    def start(self) -> None:
        self.relay = self.world.relay("-c", self.world.write("spools.conf", CONFIG), allow=(), data="spool-relay")

    def write_in_c(self, spool: str, messages: list[tuple[str, int]], is_killed: bool) -> None:
        client = blocking.connect(self.world, self.relay.uri, "spool", spool)
        for channel, body in messages:
            client.do("publish", channel, body)
        if is_killed:
            client.kill()
        else:
            client.do("flush")
            client.finish()

    def write_in_python(self, spool: str, messages: list[tuple[str, int]], is_killed: bool) -> None:
        words = [word for message in messages for word in message]
        python_package.start(self.world, "-c", PYTHON, self.world.key("pub"), self.relay.uri, spool,
                             "killed" if is_killed else "flushed", *words, env=self.python_env).ends(lib.OK)

    def write(self, *bodies: int, is_killed: bool = False, language: str | None = None) -> None:
        """Adds to every channel of both spools, by default each in its own language."""
        for name in self.writers:
            messages = [(f"{name}/{channel}", body) for body in bodies for channel in CHANNELS]
            self.writers[language or name]("spool-" + name, messages, is_killed)

    def fill(self) -> None:
        """Messages 1 and 2 are acked. The relay has 3 and 4, but the spools do not know it. 5 and 6 are unsent."""
        spools = [self.world.path("spool-" + name) for name in self.writers]
        self.start()
        self.write(1, 2)
        machine.stop(self.relay)
        self.write(3, 4, is_killed=True)
        for spool in spools:
            shutil.copytree(spool, spool + ".before")
        self.start()
        self.write()
        self.check(4)
        machine.stop(self.relay)
        for spool in spools:
            shutil.rmtree(spool)
            shutil.move(spool + ".before", spool)
        self.write(5, 6, is_killed=True)

    def check(self, last: int) -> None:
        for channel in (f"{name}/{channel}" for name in self.writers for channel in CHANNELS):
            cat = run(self.world, lib.TWOFOLD, "cat", "-i", self.world.key("pub"), self.relay.uri, channel)
            assert cat.succeeds().split() == [b"%d" % number for number in range(1, last + 1)], channel

    def resume(self, language: str) -> None:
        self.start()
        self.write(7, language=language)
        self.check(7)
