"""Compares twofold with Mosquitto under random actions of clients. TF_SEED=N starts the seeds at N, and TF_SEEDS=N
sets how many each test runs."""
# takes long
import collections
import os
import re

from mqtt import bridged, clients
from mqtt.differential import DIFFERENCES, FAR, NEAR, Comparison

import lib
import manual

STEPS = 120


def mosquitto(world, name, more=""):
    """Many messages may be in flight, so that markers reach a client that has stopped acknowledging. With no limit,
    a bridge of Mosquitto 2.0.11 states a Receive Maximum of 0, which every broker refuses."""
    return clients.Mosquitto(world, "allow_anonymous true\nmax_inflight_messages 10000\nset_tcp_nodelay true\n"
                                    f"persistence true\npersistence_file {world.path(name)}.db\n{more}", name)


def bridge_version(seed):
    return 4 + seed % 2


def mosquitto_bridge(broker, version, out=NEAR, into=FAR):
    return (f"connection bridge\naddress 127.0.0.1:{broker.port}\nrestart_timeout 1\ntopic {out}/# out 2\n"
            f"topic {into}/# in 2\nbridge_protocol_version {'mqttv50' if version == 5 else 'mqttv311'}\n")


class Site:
    """Each side has one or more servers, among which its clients roam."""

    def __init__(self, near, far=()):
        self.servers = {NEAR: near, FAR: far}

    def server(self, side, choice):
        return self.servers[side][int(choice * len(self.servers[side]))]

    def stop(self, side, crashes):
        """Mosquitto saves its state only when it exits."""
        for server in self.servers[side]:
            if crashes and isinstance(server, clients.Relay):
                server.kill()
            else:
                server.stop()

    def start(self, side):
        for server in self.servers[side]:
            server.start()


def one_broker(world, seed):
    return Site([clients.Relay(world, data=f"relay{seed}")]), Site([mosquitto(world, f"control{seed}")])


def bridge_to_mosquitto(world, seed):
    version = bridge_version(seed)
    clouds = [mosquitto(world, f"cloud{seed}-{site}") for site in range(2)]
    section = bridged.section(clouds[0], f"push = {NEAR}/#\npull = {FAR}/#\nmax_qos = 2", version)
    return (Site([clients.Relay(world, clients.ANONYMOUS + section, data=f"relay{seed}")], clouds[:1]),
            Site([mosquitto(world, f"control{seed}", mosquitto_bridge(clouds[1], version))], clouds[1:]))


def bridge_from_mosquitto(world, seed):
    centers = clients.Relay(world, data=f"relay{seed}"), mosquitto(world, f"control{seed}")
    version = bridge_version(seed)
    return [Site([center], [mosquitto(world, f"edge{seed}-{site}", mosquitto_bridge(center, version, FAR, NEAR))])
            for site, center in enumerate(centers)]


def compare(world, make_sites, first, count):
    first, count = int(os.environ.get("TF_SEED", first)), int(os.environ.get("TF_SEEDS", count))
    allowed, compared = collections.Counter(), 0
    for seed in range(first, first + count):
        sites = make_sites(world, seed)
        sides = [side for side, servers in sites[0].servers.items() if servers]
        # In version 5, a bridge of Mosquitto 2.0 asks for no session expiry.
        comparison = Comparison(sites, sides, seed, keeps_session=len(sides) == 1 or bridge_version(seed) == 4)
        comparison.run(STEPS)
        for site in sites:
            for side in sides:
                site.stop(side, False)
        allowed += comparison.allowed
        compared += comparison.compared
    print(f"        {compared} deliveries compared; allowed differences: {dict(allowed)}")
    assert compared > STEPS * count // 4


def test_manual_lists_every_allowed_difference(_world):
    text = manual.text() + manual.read("node/mqtt/README.md")
    items = " ".join(re.findall(r"differences\s+from\s+Mosquitto 2[^\n]*\n\n(- .*?)\n\n", text, re.DOTALL))
    assert not [words for words in DIFFERENCES.values() if "- " + words not in " ".join(items.split())]


def test_one_broker(world):
    compare(world, one_broker, 1, 3)


def test_bridge_to_mosquitto(world):
    compare(world, bridge_to_mosquitto, 104, 2)


def test_bridge_from_mosquitto(world):
    compare(world, bridge_from_mosquitto, 104, 2)


@lib.long
def test_one_broker_with_many_seeds(world):
    compare(world, one_broker, 100, 100)


@lib.long
def test_bridge_to_mosquitto_with_many_seeds(world):
    compare(world, bridge_to_mosquitto, 100, 30)


@lib.long
def test_bridge_from_mosquitto_with_many_seeds(world):
    compare(world, bridge_from_mosquitto, 100, 30)


for name, test in list(globals().items()):
    if name.endswith("_with_many_seeds"):
        test.hang = 1800

lib.main(globals())
