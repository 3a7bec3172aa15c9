"""Topics in a fleet, with the files of the manual, and the retention of MQTT's channels."""
import json
import re

from mqtt import clients

import lib
import manual

REFUSED = 0x87
VEHICLE, DEPOT = manual.example("mqtt-vehicle"), re.sub("public_address = .*", "", manual.example("mqtt-depot"))
WEEK, YEAR, GIB = 7 * 86400_000, 365 * 86400_000, 1 << 30
SHORTEST = 4200_000  # the default session_timeout and an hour


def test_vehicles_get_their_prefix_and_their_commands(world):
    clients.run(world, "mosquitto_passwd", "-c", "-b", "passwords", "backend", "pw").succeeds()
    config = DEPOT.replace("/etc/twofold", world.folder) + f'[peer "van"]\nkey = {world.id("van")}\ngroups = cars\n'
    depot = clients.Relay(world, config, data="depot")
    ticket = world.twofold("invite", "--data", "depot", "--group", "cars").succeeds().decode().strip()
    config = re.sub("options = .*", "", VEHICLE).replace("TICKET", ticket)
    car = clients.Relay(world, config, "--name", "car7", data="car")
    backend = depot.raw("backend", username="backend", password="pw", clean=False, session_expiry=60)
    backend.subscribe("cars/#", qos=1)
    device = car.raw("device", clean=False, session_expiry=60).subscribe("cmd/#", qos=1)
    device.publish("gps/position", "52.5", retain=True)
    assert "twofold-time" in dict(backend.receive("cars/car7/gps/position", "52.5").properties["user"])
    device.publish("alarm/fire")
    backend.receive("cars/car7/alarm/fire")

    for topic in "cmd/stop", "cars/car7/gps/position":
        world.pub(depot.relay.uri, "fleet/data", "--meta", json.dumps({"topic": topic}), "forged", key="van").succeeds()
    backend.receive("cars/van/cars/car7/gps/position")
    for topic in "cars/car7/gps/position", "cars/car8/cmd/stop", "$SYS/twofold/peers/car7":
        backend.publish(topic, reason=REFUSED)
    backend.disconnect()

    device.publish("gps/speed", "30")
    depot.stop()
    depot.start()
    backend = depot.raw("backend", username="backend", password="pw", clean=False, session_expiry=60)
    backend.receive("cars/car7/gps/speed", "30")
    car.stop()
    backend.publish("cars/car7/cmd/stop", "now", retain=True)
    backend.subscribe("cars/car7/#").receive("cars/car7/gps/position", "52.5", retain=True)
    backend.settle()
    car.start()
    car.raw("device", clean=False, session_expiry=60).receive("cmd/stop", "now")


def test_pulled_messages_appear_under_the_peer_of_the_bridge(world):
    source = world.relay("--accept", "any", data="source")
    relay = clients.Relay(world, clients.ANONYMOUS + f"""
        [peer "site"]
        key = {source.uri.split("//")[1].split("@")[0]}
        uri = {source.uri}
        [bridge "in"]
        peer = site
        pull = mqtt in
        [topic "sites/{{sender}}/#"]
        channel = in""")
    client = relay.raw().subscribe("sites/#")
    world.pub(source.uri, "mqtt", "--meta", '{"topic":"door"}', "open").succeeds()
    client.receive("sites/site/door", "open")


def retention(world, relay, channel):
    world.pub(relay.uri, channel, "x").succeeds()
    info = json.loads(world.twofold("channel", "info", "-i", world.key("pub"), relay.uri, channel, "--json").succeeds())
    return tuple(info.get(key) for key in ("max_age_ms", "max_bytes", "dedup_age_ms"))


def test_only_targets_of_pulls_keep_ids_for_a_year_unless_their_data_is_live(world):
    relay = clients.Relay(world, f"""
        [peer "far"]
        key = {world.id("far")}
        uri = twofold://{world.id("far")}@127.0.0.1:1
        [bridge "far"]
        peer = far
        pull = all cmd
        pull = live/* seen/*
        pull = news
        [channel "cmd"]
        max_age = 7d
        max_count = 100
        [channel "seen/*"]
        max_age = 1m
        max_count = 100
        [channel "*"]
        max_count = 100
        """)
    for channel, expected in {"cmd": YEAR, "seen/pose": WEEK, "news": YEAR, "other": WEEK}.items():
        assert retention(world, relay.relay, channel)[2] == expected, channel


def test_only_channels_that_mqtt_publishes_to_get_default_retention(world):
    sections = f"""
        [peer "far"]
        key = {world.id("far")}
        uri = twofold://{world.id("far")}@127.0.0.1:1
        [bridge "far"]
        peer = far
        pull = orders up/orders
        [topic "cars/{{peer}}/cmd/#"]
        channel = cmd/{{peer}}
        [topic "cars/{{sender}}/#"]
        channel = fleet
        [topic "alarm/#"]
        channel = up/alarm
        [topic "orders/#"]
        channel = up/orders
        [channel "up/alarm"]
        priority = high
        [channel "cmd/car1"]
        read = any
        write = any
        max_age = 30d
        [channel "*"]
        read = any
        write = any
        """
    defaults, nothing = (None, GIB, SHORTEST), (None, None, None)
    relay = clients.Relay(world, sections)
    for channel, expected in {"mqtt": defaults, "up/alarm": defaults, "cmd/car2": (WEEK, GIB, SHORTEST),
                              "up/orders": (None, GIB, YEAR), "cmd/car1": (30 * 86400_000, GIB, SHORTEST),
                              "cmd/car2/x": nothing, "fleet": nothing}.items():
        assert retention(world, relay.relay, channel) == expected, channel

    relay = clients.Relay(world, sections, data="quiet", listeners=())
    assert retention(world, relay.relay, "up/alarm") == nothing
    relay.reload(sections + '[bridge "b"]\nbroker = mqtt://127.0.0.1:1\npush = other\npull = alarm/fire')
    assert [retention(world, relay.relay, channel) for channel in ("up/alarm", "mqtt")] == [defaults, nothing]


lib.main(globals())
