"""kill -9 at random under load, with Paho, Mosquitto's clients and npm's mqtt as publishers and subscribers. Each
publisher counts on a retained topic of its own, load/QOS/NAME. TF_SEED chooses other moments."""
# sanitizers only in: all
# fetches packages
import collections
import os
import random
import re
import subprocess
import sys
import time

from mqtt import clients, wire

import lib
from postgres import with_servers

SEED = int(os.environ.get("TF_SEED", "1"))
NAMES = {4: "311", 5: "5"}


def session(name, version):
    """For mosquitto_pub and mosquitto_sub."""
    return "-i", name, "-c", "-V", NAMES[version]


def fields(program, word):
    return [line.split()[1:] for line in program.out.text().split("\n")[:-1] if line.startswith(word + " ")]


def excuse_libmosquitto(reader, log):
    """Corrects the log of mosquitto_sub -d for two faults of its library. It keeps a second copy of a resent PUBLISH,
    which a resent PUBREL delivers. And it drops a message if writing PUBCOMP fails, which is shown as the number ?.
    That failure ends the connection, so it excuses one message of each lost connection."""
    unreleased = {}

    def correct(match):
        if match["topic"]:
            unreleased[match["id"]] = match["topic"]
        elif topic := unreleased.pop(match["released"], None):
            return match["output"] or f"got {reader} {topic} ?\n"
        return ""
    pattern = (r"PUBLISH \(d., q2, r0, m(?P<id>\d+), '(?P<topic>[^']+)|"
               r"PUBREL \(Mid: (?P<released>\d+)\)\n(.*PUBCOMP.*\n)?(?P<output>> .*\n)?")
    connections = [re.sub(pattern, correct, part) for part in log.split(" received CONNACK ")]
    dropped = [part.count(" ?\n") for part in connections]
    assert max(dropped) <= 1 and dropped[-1] == 0, f"messages that {reader} dropped, by connection: {dropped}"
    return "".join(connections)


class Load:
    def __init__(self, world, relay, versions):
        self.world, self.relay, self.versions = world, relay, versions
        self.count, self.wills = 0, 0
        self.pubs = {}  # topic: mosquitto_pub
        script = (clients.HERE / "load.mjs").read_text("utf-8")
        self.npm = clients.node(world, script, relay.port, *versions)
        self.paho = clients.run(world, "env", "PYTHONPATH=/usr/lib/python3/dist-packages", sys.executable,
                                clients.HERE / "load.py", relay.port, *versions, stdin=subprocess.PIPE)
        self.readers = {f"{kind}{version}": program for version in versions
                        for kind, program in (("npm", self.npm), ("paho", self.paho))}
        for version in versions:
            self.add_reader(f"mosquitto{version}", version)
        relay.sub(*session("offline", versions[0]), "-q", "2", "-t", "load/#", "-E").ends(lib.OK)
        self.npm.out.wait_for("subscribed", len(versions))
        self.paho.out.wait_for("subscribed", 2 * len(versions))
        self.npm.out.wait_for("new ", 3 * len(versions))
        self.paho.out.wait_for("new ", 4 * len(versions))

    def add_reader(self, name, version):
        """libmosquitto counts each resent QoS 2 message against its Receive Maximum for good, and exits beyond it."""
        room = ("-D", "connect", "receive-maximum", "65535") if version == 5 else ()
        self.readers[name] = self.relay.sub(*session(name, version), *room, "-q", "2", "-t", "load/#", "-R",
                                            format=f"got {name} %t %p")

    def publish(self, count):
        """Returns the topics of Paho and npm, whose counts continue."""
        self.count += count
        for program in self.npm, self.paho:
            program.process.stdin.write(b"%d\n" % self.count)
            program.process.stdin.flush()
        lines = "".join(f"{number}\n" for number in range(1, count + 1)).encode()
        for version in self.versions:
            for qos in 1, 2:
                topic = f"load/{qos}/mosquitto{version}-{self.count}"
                self.pubs[topic] = self.relay.pub(*session(topic, version), "-t", topic, "-q", qos, "-r", "-l", "-d",
                                                  stdin=lines)
        self.paho.out.wait_for(f"queued {self.count}\n")  # while Paho reconnects, new messages would pass its queue
        return self.topics("npm") + self.topics("paho")

    def topics(self, kind):
        return [f"load/{qos}/{kind}{version}" for qos in (1, 2) for version in self.versions]

    def leave_will(self):
        """Also one that is withdrawn, and would break the count."""
        self.wills += 1
        version = self.versions[self.wills % len(self.versions)]
        for body in 0, self.wills:
            client = self.relay.paho(version=version, prepare=lambda paho: paho.will_set("load/2/wills", body, 2, True))
            if body == 0:
                client.disconnect()

    def acked(self):
        """The highest number of each topic."""
        found = collections.defaultdict(int)
        for topic, number in fields(self.npm, "ack") + fields(self.paho, "ack"):
            found[topic] = max(found[topic], int(number))
        for topic, pub in self.pubs.items():
            for number in re.findall(r"received PUB(?:ACK|REC) \(Mid: (\d+)[,)]", pub.out.text()):
                found[topic] = max(found[topic], int(number))
        return found

    def received(self, reader):
        found = collections.defaultdict(list)
        log = excuse_libmosquitto(reader, self.readers[reader].out.text())
        for topic, number in re.findall(rf"got {reader} (\S+) (\S+)\n", log):
            found[topic].append(len(found[topic]) + 1 if number == "?" else int(number))
        return found

    def retained(self):
        """Live messages come after them."""
        client, found = self.relay.raw().subscribe("load/#", "end").publish("end"), {}
        while (message := client.receive()).retain:
            found[message.topic] = int(message.payload)
        client.close()
        return found

    def crash(self, rng):
        """Sometimes again while the relay recovers."""
        acked = self.acked()
        for qos in 1, 2:
            self.world.write(f"hold{qos}", "")  # see wait_for_relay in load.py
        self.relay.kill()
        while not lib.QUICK and rng.random() < 0.3:
            self.relay.start()
            time.sleep(rng.random() / 4)
            self.relay.kill()
        os.remove(self.world.path("hold1"))
        for version in self.versions:
            refused = f"refused load/1/paho{version}\n"
            self.paho.out.wait_for(refused, self.paho.out.text().count(refused) + 1)
        self.relay.start()
        kept = self.retained()
        assert not [topic for topic, number in acked.items() if kept.get(topic, 0) < number], (acked, kept)
        os.remove(self.world.path("hold2"))
        for topic in self.topics("paho"):
            self.paho.out.wait_for(f"up {topic}\n", self.wills + 1)  # each round has one will
            self.paho.out.wait_for(f"ack {topic} {self.count}\n")

    def check(self):
        for topic in self.topics("npm"):
            self.npm.out.wait_for(f"ack {topic} {self.count}\n")
        for pub in self.pubs.values():
            pub.wait()
        acked = {**self.acked(), "load/2/wills": self.wills}
        self.relay.raw().publish("load/2/end", "1", qos=2)
        self.add_reader("offline", self.versions[0])
        for reader, program in self.readers.items():
            program.out.wait_for(f"got {reader} load/2/end 1\n")
            received = self.received(reader)
            for topic in {*acked, *received}:
                numbers = received[topic] if topic.startswith("load/2/") else list(dict.fromkeys(received[topic]))
                jumps = [(before, after) for before, after in zip([0] + numbers, numbers) if after != before + 1]
                assert not jumps and len(numbers) >= acked.get(topic, 0), (reader, topic, jumps, len(numbers))
        due = {(topic, str(number)) for topic, last in acked.items() for number in range(1, last + 1)}
        lib.until(lambda: due - set(re.findall(r"got member. (\S+) (\d+)\n", self.paho.out.text())),
                  lambda missing: not missing)
        for program, count in (self.npm, 3), (self.paho, 4):
            assert len(fields(program, "new")) == count * len(self.versions), fields(program, "new")
            assert program.err.text() == ""


def survives(world, versions, kills, batch, *options):
    rng = random.Random(SEED)
    relay = clients.Relay(world, clients.ANONYMOUS, *options)
    load = Load(world, relay, versions)
    for _ in range(kills):
        load.leave_will()
        topic, reader = rng.choice(load.publish(batch)), rng.choice(list(load.readers))
        load.readers[reader].out.wait_for(f"got {reader} {topic} {load.count - rng.randrange(batch // 3, batch)}\n")
        load.crash(rng)
    load.check()
    relay.stop()


def test_nothing_is_lost_and_qos_2_is_not_repeated(world):
    survives(world, wire.VERSIONS, 2, 15)


@lib.long
def test_many_kills_in_version_3(world):
    survives(world, [4], 20, 100)


@lib.long
def test_many_kills_in_version_5(world):
    survives(world, [5], 20, 100)


@lib.long
@with_servers
def test_many_kills_on_postgres(world, start):
    survives(world, wire.VERSIONS, 10, 50, "--store", start().url)


lib.main(globals())
