"""Relays with a gateway, and npm clients for them.

    gateway = Gateway(world, config, data="mirror")    # arguments as for world.relay; gateway.relay is the lib.Relay
    client = gateway.native("alice", "room")           # or gateway.phoenix(...)
    client.send(text("id-1", "hello")).expect("ack", seq=1)
    client.expect("text", data={"text": "from a peer"})
"""
import base64
import fcntl
import functools
import hmac
import json
import os
import pathlib
import shutil
import signal
import subprocess

import lib
import manual
from agoric import original

from . import ROOT, raw

HERE = ROOT / "tests" / "interop" / "websocket"
TOPIC = "converger:conversation:"
PYTHON = "/usr/bin/python3"  # the one that has Debian's python3-websockets


@functools.cache
def node_modules():
    folder = pathlib.Path(os.environ["TF_BUILD"], "tests", "interop", "websocket")
    folder.mkdir(parents=True, exist_ok=True)
    remaining = signal.alarm(0)  # npm has its own time limit
    with open(folder / "lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            if original.contents(folder) != original.contents(HERE):
                original.npm_ci(folder, HERE)
        except original.Missing as reason:
            raise lib.Skip(str(reason)) from None
    signal.alarm(remaining)
    return folder / "node_modules"


def node(world, *arguments):
    """Runs Node.js in the world's folder, which gets the npm packages and the scripts of this folder."""
    if not os.path.exists(world.path("node_modules")):
        os.symlink(node_modules(), world.path("node_modules"))
        for script in HERE.glob("*.mjs"):
            shutil.copy(script, world.folder)
    return run(world, "node", *arguments)


def run(world, *command):
    """Starts a program that is not affected by machine.control."""
    env = {**world.env, "LD_PRELOAD": ""}
    env.pop("NODE_EXTRA_CA_CERTS", None)  # with it, Node.js parses every root certificate at each start
    world.programs.append(lib.Program(command, subprocess.PIPE, env, world.folder))
    return world.programs[-1]


def example(world, language, name, port=0):
    """Writes a program of the manual to a file."""
    code = {"python": manual.block("import websockets"),
            "js": manual.block('from "phoenix"'),
            "haproxy": manual.block("option httpchk")}[language]
    return world.write(name, code.replace("7480", str(port)))


def type_lines(program, *lines):
    program.process.stdin.write("".join(line + "\n" for line in lines).encode())
    program.process.stdin.flush()


def jwt(key, alg="HS256", **claims):
    """key: an HMAC secret, or a function that signs. By default, the token is for alice and all channels."""
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    claims = {"sub": "alice", "channels": ["*"], **claims}
    signed = b".".join(encode(json.dumps(part).encode()) for part in ({"alg": alg}, claims))
    return (signed + b"." + encode(key(signed) if callable(key) else hmac.digest(key, signed, "sha256"))).decode()


def text(client_id, body=None, **more):
    return {"type": "text", "clientId": client_id, "data": {"text": client_id if body is None else body}, **more}


class Client:
    """The `ws` client."""

    def __init__(self, world, **options):
        self.program = node(world, "bridge.mjs", json.dumps(options))
        self.offset = 0
        self.welcome = None

    def send(self, *commands):
        self.program.process.stdin.write(json.dumps(commands).encode() + b"\n")
        self.program.process.stdin.flush()
        return self

    def next(self):
        out, start = self.program.out, self.offset
        out.wait(lambda: out.data.find(b"\n", start) >= 0, "another event")
        self.offset = out.data.index(b"\n", start) + 1
        return json.loads(out.data[start:self.offset])

    def expect(self, kind, **fields):
        """Asserts the type and fields of the very next event. Members of `data` count as fields; None means absent."""
        event = self.next()
        event = {**event.get("data", {}), **event}
        wanted = {"type": kind, **fields}
        assert {name: event.get(name) for name in wanted} == wanted, f"{str(event)[:500]} instead of {wanted}"
        return event

    def hello(self, channel="c", **fields):
        return self.send({"type": "hello", "conversationId": channel, **fields})

    def settle(self):
        """Asserts that the relay has read everything and has sent nothing else."""
        self.send({"type": "ping", "nonce": 7}).expect("heartbeat", nonce=7)

    def is_closed(self, error, code):
        self.expect("error", code=error)
        self.expect("close", code=code)


class Phoenix(Client):
    """The `phoenix` client. Replies are events of type ok or refused. Pushes go to the channel joined last."""
    topic = None

    def join(self, channel="c", **params):
        self.topic = TOPIC + channel
        return self.push("phx_join", params)

    def push(self, event, *payloads):
        return super().send(*([self.topic, event, payload] for payload in payloads))

    def send(self, *commands):
        return self.push("frame", *commands)

    def answer(self, kind, **fields):
        """A frame, followed by the reply to the push that caused it."""
        event = self.expect(kind, **fields)
        self.expect("ok")
        return event

    def settle(self):
        super().settle()
        self.expect("ok")


class Gateway:
    def __init__(self, world, config="", *options, data="relay", **more):
        self.world, self.options, self.data, self.more, self.port = world, options, data, more, 0
        self.configure(config)
        self.start()

    def configure(self, config):
        self.config = self.world.write(self.data + ".conf", "[store]\nsegment_size = 1MiB\n" + config + "\n")

    def start(self):
        """Also starts the relay again on the same data and WebSocket port."""
        self.relay = self.world.relay("-c", self.config, "--websocket", f"127.0.0.1:{self.port}", *self.options,
                                      data=self.data, **self.more)
        self.port = int(self.relay.err.wait_match(r"event=listening gateway=websocket address=\S+:(\d+)\n")[1])
        self.url = f"ws://127.0.0.1:{self.port}"

    def reload(self, config, outcome="reloaded"):
        self.configure(config)
        before = len(self.relay.events(outcome))
        self.relay.signal(signal.SIGHUP)
        self.relay.err.wait_for("event=" + outcome, before + 1)

    def stop(self):
        """A clean exit, which lets the sanitizers report leaks."""
        self.relay.signal(signal.SIGTERM)
        self.relay.ends(lib.OK)

    def token(self, user="alice", *options):
        command = ["token", "-c", self.config, "--data", self.data, user, *options]
        command += [] if "--channel" in options else ["--channel", "*"]
        return self.world.twofold(*command).succeeds().decode().strip()

    def connect(self, query="", **options):
        return Client(self.world, url=self.url + raw.NATIVE + query, **options)

    def socket(self, **options):
        return Phoenix(self.world, url=self.url + "/socket/converger", phoenix=True, **options)

    def native(self, user="alice", channel="c", token=None, **fields):
        client = self.connect().hello(channel, token=self.token(user) if token is None else token, **fields)
        client.welcome = client.expect("welcome")
        return client

    def phoenix(self, user="alice", channel="c", **params):
        client = self.socket(params={"token": self.token(user)}).join(channel, **params)
        client.welcome = client.expect("ok")
        if "protocol" in params:
            client.expect("welcome")
        return client

    def raw(self, path=raw.NATIVE, **headers):
        return raw.Raw(self.port, raw.request(path, **headers))

    def secret(self):
        return pathlib.Path(self.world.path(self.data), "token.secret").read_bytes().strip()

    def user(self, name="alice", channel="c", **fields):
        """A raw native client of a user, after its welcome."""
        return self.raw().hello(channel, token=jwt(self.secret(), sub=name), **fields)

    def stored(self, channel="c"):
        cat = self.world.twofold("cat", "-i", self.world.key("sub"), self.relay.uri, channel)
        return cat.succeeds().decode().splitlines()
