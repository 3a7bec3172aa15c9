"""Relays and members of a mesh, as real processes."""
import json
import signal
import subprocess

import lib


class Node:
    """A `twofold relay` that can be restarted on the same port. run: turns a command into the one to start.
    node: further lines of [node]."""

    def __init__(self, world, name, *options, config="", node="", listen="127.0.0.1:0", run=list):
        self.world, self.name, self.options, self.listen, self.run = world, name, options, listen, run
        self.id, self.node = world.id(name), node
        self.configure(config)
        self.start()

    def configure(self, text):
        head = f"[node]\nkey = {self.world.key(self.name)}\n{self.node}[store]\nsegment_size = 1MiB\n"
        self.config = self.world.write(self.name + ".conf", head + text)

    def start(self):
        command = [lib.TWOFOLD, "relay", "-c", self.config, "--data", self.world.path(self.name + ".data"),
                   "--listen", self.listen, "--print-uri", *self.options]
        self.program = lib.Program(self.run(command), env=self.world.env)
        self.world.programs.append(self.program)
        self.program.out.wait_lines(1)
        self.uri = self.program.out.text().strip()
        if self.listen != "none":
            self.listen = self.uri.split("?")[0].split("@")[1]

    def section(self, *lines):
        return "\n".join([f'[peer "{self.name}"]', f"key = {self.id}", *lines, ""])


def relay(world, name, **more):
    return Node(world, name, "--accept", "any", **more)


def member(world, name, relays, *options, listen="none", **more):
    """Admits the keys pub and sub."""
    joins = [word for joined in relays for word in ("--join", joined.uri)]
    return Node(world, name, *joins, "--allow", world.id("pub"), "--allow", world.id("sub"), *options, listen=listen,
                **more)


def via(node_id, *relays):
    return f"twofold://{node_id}?" + "&".join("via=" + one.uri.removeprefix("twofold://") for one in relays)


class Publisher:
    """Sends numbered lines to the channel c."""

    def __init__(self, world, uri, run=list):
        command = [lib.TWOFOLD, "pub", "-i", world.key("pub"), uri, "c", "--json", "--stats", "--connect-timeout", "1h"]
        self.program = lib.Program(run(command), env=world.env, stdin=subprocess.PIPE)
        world.programs.append(self.program)
        self.sent = 0
        self.send()

    def send(self, count=20, during=lambda: None):
        self.program.process.stdin.write(b"".join(b"%d\n" % n for n in range(self.sent, self.sent + count)))
        self.program.process.stdin.flush()
        self.sent += count
        during()
        self.program.out.wait_lines(self.sent)

    def stats(self):
        err = self.program.err
        reports = err.text().count("}}\n")
        self.program.signal(signal.SIGUSR1)
        err.wait_for("}}\n", reports + 1)
        return json.loads([line for line in err.text().splitlines() if line.endswith("}}")][-1])

    def up(self, kind):
        """The routes of this kind, circuit or direct, that are live."""
        return [route for route in self.stats()["routes"] if route[kind] and route["verdict"] in ("up", "stalled")]

    def send_until(self, kind, count):
        while len(self.up(kind)) != count:
            self.send()

    def check(self, sub):
        sub.out.wait_lines(self.sent)
        assert sub.out.text().split() == [str(n) for n in range(self.sent)]
