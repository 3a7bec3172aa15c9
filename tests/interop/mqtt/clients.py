"""Relays and Mosquitto brokers on loopback, and the clients for both. All of them end with the test.

    relay = Relay(world)                         # anonymous clients; or Relay(world, config, *options, data="depot")
    relay.relay                                  # the lib.Relay, with its uri and log
    sub = relay.sub("-t", "a/#", "-C", "1")      # mosquitto_sub, once it has subscribed
    relay.pub("-t", "a/b", "-m", "hi", "-q", "1").succeeds()
    assert sub.messages() == ["a/b hi"]
    client = relay.paho("car", version=5).subscribe("a/#")
    client = relay.raw("car", version=4)         # see wire.py
    relay.kill(); relay.start()                  # the same data and ports
"""
import fcntl
import functools
import json
import os
import pathlib
import queue
import shutil
import signal
import socket
import subprocess

import lib
from agoric import original

from . import ROOT, wire

HERE = ROOT / "tests" / "interop" / "mqtt"
ANONYMOUS = "[mqtt]\nanonymous = yes\n"


def run(world, name, *arguments, stdin=None):
    """Starts an installed program, which machine.control does not affect."""
    path = shutil.which(name, path=os.environ["PATH"] + ":/usr/sbin")
    if path is None:
        raise lib.Skip(f"{name} is not installed")
    env = {**world.env, "LD_PRELOAD": ""}
    world.programs.append(lib.Program([path, *map(str, arguments)], stdin, env, world.folder))
    return world.programs[-1]


@functools.cache
def node_modules(subfolder=""):
    """Installs the package.json of this folder, or of a subfolder."""
    folder = pathlib.Path(os.environ["TF_BUILD"], "tests", "interop", "mqtt", subfolder)
    folder.mkdir(parents=True, exist_ok=True)
    remaining = signal.alarm(0)  # npm has its own time limit
    with open(folder / "lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            if original.contents(folder) != original.contents(HERE / subfolder):
                original.npm_ci(folder, HERE / subfolder)
        except original.Missing as reason:
            raise lib.Skip(str(reason)) from None
    signal.alarm(remaining)
    return folder / "node_modules"


def node(world, script, *arguments):
    """Runs the text of a module, in which `mqtt` is the npm package and `args` holds the arguments."""
    if not os.path.exists(world.path("node_modules")):
        os.symlink(node_modules(), world.path("node_modules"))
    text = f'import mqtt from "mqtt";\nconst args = {json.dumps(arguments)};\n{script}'
    return run(world, "node", world.write(f"client{len(world.programs)}.mjs", text), stdin=subprocess.PIPE)


class Paho:
    """A connected Paho client with its own thread. `client` is Paho's object, and `messages` a queue."""

    def __init__(self, port, client_id="", version=5, clean=True, transport="tcp", properties=None, prepare=None):
        """prepare(client) runs before connecting, for example to set a password, a will or TLS."""
        try:
            from paho.mqtt import client as paho
        except ImportError:
            raise lib.Skip("python3-paho-mqtt is not installed") from None
        self.messages, self.answers = queue.Queue(), queue.Queue()
        api = [paho.CallbackAPIVersion.VERSION1] if hasattr(paho, "CallbackAPIVersion") else []
        self.client = paho.Client(*api, client_id, None if version == 5 else clean, protocol=version,
                                  transport=transport, reconnect_on_failure=False)
        self.client.on_connect = lambda _client, _data, flags, code, *_: self.answers.put((flags, code))
        self.client.on_subscribe = lambda _client, _data, _id, codes, *_: self.answers.put(codes)
        self.client.on_message = lambda _client, _data, message: self.messages.put(message)
        if prepare:
            prepare(self.client)
        options = {"clean_start": clean, "properties": properties} if version == 5 else {}
        self.client.connect("127.0.0.1", port, **options)
        self.client.loop_start()
        flags, code = self.answers.get()
        assert code == 0, f"CONNACK: {code}"
        self.session_present = bool(flags["session present"])

    def subscribe(self, topic, qos=1):
        self.client.subscribe(topic, qos)
        assert [getattr(code, "value", code) for code in self.answers.get()] == [qos]
        return self

    def publish(self, topic, payload="", qos=1, **options):
        self.client.publish(topic, payload, qos, **options).wait_for_publish()
        return self

    def receive(self, topic=None, payload=None):
        got = self.messages.get()
        assert topic in (None, got.topic) and wire.as_bytes(payload) in (None, got.payload), (got.topic, got.payload)
        return got

    def disconnect(self):
        self.client.disconnect()
        self.client.loop_stop()


class Server:
    """The clients of the MQTT server at self.port."""
    world = None
    port = 0

    def socket(self, version=5):
        """A wire.Connection that has sent nothing."""
        return wire.Connection(self.port, version)

    def raw(self, client_id="", version=5, **options):
        """A wire.Connection after its CONNACK. Takes the options of wire.connect, and the expected `reason`."""
        return self.socket(version).connect(client_id, **options)

    def paho(self, client_id="", **options):
        return Paho(self.port, client_id, **options)

    def pub(self, *arguments, stdin=None):
        return run(self.world, "mosquitto_pub", "-h", "127.0.0.1", "-p", self.port, *arguments, stdin=stdin)

    def sub(self, *arguments, format="%t %p"):
        """After its SUBACK. Its messages() waits for the exit (give -C) and returns one formatted text for each."""
        if shutil.which("mosquitto_sub") is None:
            raise lib.Skip("mosquitto_sub is not installed")
        program = run(self.world, "stdbuf", "-oL", "mosquitto_sub", "-h", "127.0.0.1", "-p", self.port, "-d",
                      "-F", "> " + format, *arguments)
        program.out.wait_for("Subscribed (mid")
        program.messages = lambda: [line[2:] for line in program.succeeds().decode().splitlines() if line[:2] == "> "]
        return program


class Relay(Server):
    def __init__(self, world, config=ANONYMOUS, *options, data="relay", listeners=("mqtt",), **more):
        """listeners: any of "mqtt" and "websocket", whose ports are in self.ports. `more` goes to world.relay."""
        self.world, self.options, self.data, self.more = world, options, data, more
        self.ports = dict.fromkeys(listeners, 0)
        self.configure(config)
        self.start()

    def configure(self, config):
        self.config = self.world.write(self.data + ".conf", "[store]\nsegment_size = 1MiB\n" + config + "\n")

    def start(self):
        flags = [word for name, port in self.ports.items() for word in ("--" + name, f"127.0.0.1:{port}")]
        self.relay = self.world.relay("-c", self.config, *flags, *self.options, data=self.data, **self.more)
        self.more["listen"] = self.relay.address.partition("?")[0]
        for name in self.ports:
            self.ports[name] = int(self.relay.err.wait_match(rf"event=listening gateway={name} address=\S+:(\d+)\s")[1])
        self.port = self.ports.get("mqtt")

    def reload(self, config, outcome="reloaded"):
        self.configure(config)
        before = len(self.relay.events(outcome))
        self.relay.signal(signal.SIGHUP)
        self.relay.err.wait_for("event=" + outcome, before + 1)

    def kill(self):
        self.relay.kill()

    def stop(self):
        """A clean exit, which lets the sanitizers report leaks."""
        self.relay.signal(signal.SIGTERM)
        self.relay.ends(lib.OK)

    def token(self, user="alice", *options):
        command = ["token", "-c", self.config, "--data", self.data, user, *options]
        command += [] if "--channel" in options else ["--channel", "*"]
        return self.world.twofold(*command).succeeds().decode().strip()

    def stored(self, channel="mqtt", *options):
        """The lines of `twofold cat`."""
        cat = self.world.twofold("cat", "-i", self.world.key("sub"), self.relay.uri, channel, *options)
        return cat.succeeds().decode().splitlines()


class Mosquitto(Server):
    def __init__(self, world, config="allow_anonymous true\n", name="mosquitto"):
        """config follows the line of the listener. The log is self.program.err."""
        self.world = world
        with socket.create_server(("127.0.0.1", 0)) as probe:
            self.port = probe.getsockname()[1]
        user = "user root\n" if os.getuid() == 0 else ""  # or it could not read the test's files
        self.config = world.write(name + ".conf", f"{user}listener {self.port} 127.0.0.1\n{config}\n")
        self.start()

    def start(self):
        self.program = run(self.world, "mosquitto", "-c", self.config)
        self.program.err.wait_for(" running")

    def kill(self):
        self.program.kill()

    def stop(self):
        """Mosquitto can miss a signal that comes just after it logs "running"."""
        def has_ended():
            self.program.signal(signal.SIGTERM)
            return not self.program.is_running()
        lib.until(has_ended)
        self.program.ends(lib.OK)
