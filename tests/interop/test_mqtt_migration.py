"""The manual's recipe that copies retained messages from Mosquitto, and what a repair says about MQTT's state."""
import json
import os
import pathlib
import random
import re

from mqtt import ROOT, clients, wire

import lib
import manual
from admin import Admin

COMMAND = manual.block("copy_retained.py").replace("backend:secret@", "").split()
OPEN = "allow_anonymous true\nsys_interval 1\n"


def copy(world, mosquitto, relay, *filters, login=""):
    source = COMMAND[2].replace("1883", str(mosquitto.port)).replace("//", "//" + login)
    return clients.run(world, "python3", ROOT / COMMAND[1], source,
                       COMMAND[3].replace("1884", str(relay.port)), *filters)


def test_recipe_copies_every_retained_message_from_a_running_mosquitto(world):
    mosquitto, relay, rand = clients.Mosquitto(world, OPEN), clients.Relay(world), random.Random(1)
    wanted = {f"dev/{number}/Zähler 1":
              (b"\0\xff\n" + rand.randbytes(number % 100), (0, 1, 1, 2)[number % 4], f"type/{number}")
              for number in range(3500)}
    wanted["/large"] = rand.randbytes(900000), 1, "large"
    sender = mosquitto.raw()
    for topic, (body, qos, kind) in wanted.items():
        sender.publish(topic, body, qos, retain=True, content_type=kind)
    sender.settle()
    assert copy(world, mosquitto, relay).succeeds() == b"copied 3501 retained messages\n"
    relay.stop()
    relay.start()
    reader = relay.raw().subscribe("#", qos=2)
    got = [reader.receive(retain=True) for _ in wanted]
    assert {m.topic: (m.payload, m.qos, m.properties["content_type"]) for m in got} == wanted
    assert Admin(world).metrics()["mqtt_retained"] == len(wanted)


def test_recipe_reports_messages_that_the_relay_does_not_retain(world):
    mosquitto = clients.Mosquitto(world, OPEN)
    relay = clients.Relay(world, clients.ANONYMOUS + f"retained = 2\nacl_file = {world.write('acl', 'topic a/#')}")
    sender = mosquitto.raw().publish("denied/0", "1", 0, retain=True).publish("denied/2", "1", 2, retain=True)
    for topic, body in ("a/huge", bytes(1500000)), ("a/1", "1"), ("a/2", "1"), ("a/3", "1"):
        sender.publish(topic, body, retain=True)
    out, said = copy(world, mosquitto, relay).ends(1)
    missing = set(re.findall("the relay has not retained '(.*)'", said))
    assert out == b"copied 2 retained messages\n" and len(missing) == 4, said
    assert missing > {"denied/0", "denied/2", "a/huge"}, said


def test_recipe_reports_messages_that_mosquitto_drops_and_copies_them_with_narrower_filters(world):
    users = world.write("users", "")
    clients.run(world, "mosquitto_passwd", "-b", users, "me", "a@b").succeeds()
    limits = "max_inflight_bytes 30000\nmax_queued_bytes 1\n"
    mosquitto, relay = clients.Mosquitto(world, f"{OPEN}password_file {users}\n{limits}"), clients.Relay(world)
    sender = mosquitto.raw()
    for topic in "a/1", "a/2", "b/1", "b/2":
        sender.publish(topic, bytes(12000), retain=True)
    assert "refuses the login" in copy(world, mosquitto, relay, login="me:wrong@").ends(1)[1]
    assert "Mosquitto has 4 retained messages, but sent only" in copy(world, mosquitto, relay).ends(1)[1]
    assert copy(world, mosquitto, relay, "a/#", "b/#", login="me:a%40b@").succeeds() == b"copied 4 retained messages\n"


class SmallSegments(clients.Relay):
    def configure(self, config):
        self.config = self.world.write("relay.conf", "[store]\nsegment_size = 256KiB\n" + config)


def test_repair_without_the_index_says_that_sessions_and_retained_messages_are_lost(world):
    def send_and_trim(count):
        sender = relay.raw().send(*[wire.publish(5, "camera", bytes(50000))] * count).publish("camera")
        world.twofold("channel", "trim", "-i", world.key("pub"), relay.relay.uri, "mqtt",
                      "--before", str(2**62)).ends(0)
        sender.close()

    relay = SmallSegments(world)
    car = relay.raw("car", clean=False, session_expiry=600).subscribe("cmd", qos=1)
    car.publish("a", "1", retain=True).disconnect()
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
