"""The manual's recipe that copies retained messages from Mosquitto, and what a repair says about MQTT's state."""
# only in: ci extra
import json
import os
import pathlib
import random
import re
import signal
import textwrap

from mqtt import ROOT, clients, wire

import lib
from admin import Admin

PAGE = (ROOT / "deploy/docs/mqtt.md").read_text("utf-8")
RECIPE = PAGE.split("### Copying retained messages")[1].split("\n## ")[0]
LIMITS, BRIDGE, COMPARE, END_SESSION = map(textwrap.dedent, re.findall(r"(?m)(?:^ {7}.*\n)+", RECIPE))


def shell(world, command, server):
    program = clients.run(world, "sh", "-c", command.replace("1883", str(server.port)))
    program.ends(0)
    return program


def test_recipe_copies_every_retained_message_from_a_running_mosquitto(world):
    mosquitto, rand = clients.Mosquitto(world), random.Random(1)
    wanted = {f"dev/{number}/Zähler 1": (b"\0\xff\n" + rand.randbytes(number % 300), number % 3, f"type/{number}")
              for number in range(3500)}
    wanted["/large"] = rand.randbytes(900000), 1, "large"
    sender = mosquitto.raw()
    for topic, (body, qos, kind) in wanted.items():
        sender.publish(topic, body, qos, retain=True, content_type=kind)
    sender.settle()

    config = pathlib.Path(mosquitto.config)
    config.write_text(config.read_text("utf-8") + LIMITS, "utf-8")
    mosquitto.program.signal(signal.SIGHUP)
    mosquitto.program.err.wait_for("Reloading config")
    relay = clients.Relay(world)
    relay.reload(clients.ANONYMOUS + BRIDGE.replace("1883", str(mosquitto.port)))
    Admin(world).wait_metric("mqtt_retained", len(wanted))
    empty = shell(world, "sha256sum < /dev/null", relay).out.text()
    lib.until(lambda: {shell(world, COMPARE, server).out.text() for server in (mosquitto, relay)},
              lambda sums: len(sums) == 1 and empty not in sums)
    relay.reload(clients.ANONYMOUS)
    shell(world, END_SESSION, mosquitto)
    assert not mosquitto.raw("twofold-import", clean=False).connack.session_present
    mosquitto.stop()

    relay.kill()
    relay.start()
    reader = relay.raw().subscribe("#", qos=2)
    got = [reader.receive(retain=True) for _ in wanted]
    assert {m.topic: (m.payload, m.qos, m.properties["content_type"]) for m in got} == wanted


class SmallSegments(clients.Relay):
    def configure(self, config):
        self.config = self.world.write("relay.conf", "[store]\nsegment_size = 256KiB\n" + config)


def test_repair_without_the_index_says_that_sessions_and_retained_messages_are_lost(world):
    def send_and_trim(count):
        sender = relay.raw().send(*[wire.publish(5, "camera", bytes(50000))] * count).publish("camera")
        world.twofold("channel", "trim", "-i", world.key("pub"), relay.relay.uri, "mqtt", "--before", str(2**62)).ends(0)
        sender.close()

    relay = SmallSegments(world)
    relay.raw("car", clean=False, session_expiry=600).subscribe("cmd", qos=1).publish("a", "1", retain=True).disconnect()
    send_and_trim(1)
    first_segment = min(pathlib.Path(world.path("relay/store/log")).glob("*.log"))
    lib.until(lambda: send_and_trim(40) or not list(first_segment.parent.glob(first_segment.stem + ".*")))
    relay.raw("van", clean=False, session_expiry=600).publish("b", "2", retain=True).disconnect()
    relay.stop()
    os.truncate(world.path("relay/store/index.db"), 0)

    said = world.twofold("store", "repair", "--data", "relay").succeeds().decode()
    assert "MQTT sessions may be lost" in said and "retained MQTT messages may be lost" in said, said
    report = world.twofold("store", "check", "--json", "--data", "relay").out.wait_end()
    assert json.loads(report.splitlines()[-1])["affects"] == ["mqtt_sessions", "mqtt_retained"]
    relay.start()
    assert not relay.raw("car", clean=False).connack.session_present
    relay.raw().subscribe("#").receive("b", "2", retain=True)


lib.main(globals())
