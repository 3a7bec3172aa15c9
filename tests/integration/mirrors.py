"""Relays that are each other's homes and mirrors."""
import json

from machine import channel, until

GPS = "car/gps"


def peer(world, name, *lines):
    return "\n".join([f'[peer "{name}"]', f"key = {world.id(name)}", *lines, ""])


def configure(world, name, text):
    return world.write(name + ".conf", f"[node]\nkey = {world.key(name)}\n[store]\nsegment_size = 1MiB\n{text}\n")


def start(world, name, text):
    relay = world.relay("-c", configure(world, name, text), data=name)
    relay.name = name
    return relay


def restart(world, old, data=None):
    """kill -9, then a new process on the same address."""
    old.kill()
    relay = world.relay("-c", world.path(old.name + ".conf"), data=data or old.name, listen=old.address)
    relay.name = old.name
    return relay


def home(world, *lines):
    return start(world, "car", peer(world, "depot", "relay = yes", *lines))


def mirroring(world, name, uri=None):
    return peer(world, name, f"uri = {uri}" if uri else "") + f'[channel "car/*"]\nhome = {name}\n'


def mirror(world, uri=None, more=""):
    return start(world, "depot", mirroring(world, "car", uri) + more)


def send(world, relay, words, *options, name=GPS):
    world.pub(relay.uri, name, *options, stdin=words.replace(" ", "\n").encode()).succeeds()


def cat(world, relay, *options, name=GPS):
    return world.twofold("cat", "-i", world.key("sub"), relay.uri, name, *options)


def states(world, relay):
    listed = map(json.loads, channel(world, relay, "ls", "--json").succeeds().splitlines())
    return {state["channel"]: (state["epoch"], state["head"]) for state in listed}


def caught_up(world, source, copy, name=GPS):
    wanted = states(world, source)[name]
    until(lambda: states(world, copy).get(name) == wanted)


def check_same(world, source, copy, name=GPS):
    caught_up(world, source, copy, name)
    assert cat(world, copy, "--json", name=name).succeeds() == cat(world, source, "--json", name=name).succeeds() != b""
