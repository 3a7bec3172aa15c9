"""Scripts that edit the output of `twofold example` keep working. The recipes are those of release 0.6's manual, README
and example scripts. Never change one to make a test pass (tests/compat/README.md)."""
# sanitizers only in: all
import configparser
import fnmatch
import itertools
import re
from pathlib import Path

import lib
import release_examples
from releases import run

VEHICLES, DEPOTS = ("vehicle", "mqtt-vehicle"), ("depot", "mqtt-depot")
SENDING_KEYS = {"priority", "metered"}
SMALL_STORE = "\n[store]\nsegment_size = 256KiB\n"
DOOR = """
[channel "door"]
read = group:ops@depot
write = any

[channel "*"]
read = any
write = any
"""
DATA_PLAN = """\
[limits]
metered_bytes = 450MB
metered_day = 14

[channel "up/alarm"]
priority = high
"""
CLOUD = """\
[bridge "cloud"]
broker = mqtts://broker.example:8883
username = depot
password_file = /etc/twofold/broker.password
client_id = depot
max_qos = 2
rate = 100
start = new
push = cars/# fleet/
pull = cars/+/cmd/# orders/
"""


def invite(world, data="issuer"):
    if not Path(world.path(data)).exists():
        world.relay("-c", world.write(data + ".conf", SMALL_STORE), data=data)
    return world.twofold("invite", "--data", data).ends(lib.OK)[0].decode().strip()


class File:
    """This build's example, saved as NAME.conf. Each edit must change it."""

    def __init__(self, world, name):
        self.world, self.name, self.text = world, name + ".conf", ""
        self.save(world.twofold("example", name).succeeds().decode())

    def save(self, text):
        assert text != self.text, f"the edit does not change {self.name}"
        self.text = text
        self.world.write(self.name, text)
        return self

    def sed(self, script):
        return self.save(run(self.world, "sed", script, self.name).succeeds().decode())

    def replace(self, old, new):
        return self.save(self.text.replace(old, new))

    def append(self, text):
        return self.save(self.text + text)

    def add(self, section, line):
        return self.sed(rf"\|^\[{section}\]|a {line}")

    def check(self):
        """Validates it, with a ticket and password files filled in."""
        for name, text in ("passwords", release_examples.PASSWORDS), ("broker.password", "secret\n"):
            Path(self.world.write(name, text)).chmod(0o600)
        text = self.text.replace("TICKET", invite(self.world)).replace("/etc/twofold/", "")
        self.world.twofold("check", "-c", self.world.write("checked-" + self.name, text)).ends(lib.OK)
        return self

    def sections(self):
        parser = configparser.RawConfigParser(strict=False)
        parser.read_string(self.text)
        return {name: dict(parser[name]) for name in parser.sections()}

    def get(self, section, key):
        return self.sections()[section].get(key)

    def of_channel(self, channel, key):
        """The value that applies by the rules of twofold.conf(5), where an earlier section can hide a later one."""
        for section, keys in self.sections().items():
            matches = fnmatch.fnmatchcase(f'channel "{channel}"', section.replace("{peer}", "car1"))
            decides = key in keys if key in SENDING_KEYS else not keys.keys() <= SENDING_KEYS
            if matches and decides:
                return keys.get(key)
        return None


def test_addresses_are_replaced(world):
    for name, script, address in (("group-relay", "s/east.example:7420/127.0.0.1:7430/", "127.0.0.1:7430"),
                                  ("group-relay", "s/east.example/localhost/", "localhost:7420"),
                                  ("depot", "s/depot.example/localhost/", "localhost:7420"),
                                  ("mqtt-depot", "s/depot.example/localhost/", "localhost:7420")):
        assert File(world, name).sed(script).check().get("node", "public_address") == address
    depot = File(world, "mqtt-depot").sed("s/10.0.0.1/127.0.0.1/").sed("s|/etc/twofold/passwords|passwords|").check()
    assert (depot.get("mqtt", "address"), depot.get("mqtt", "password_file")) == ("127.0.0.1:1883", "passwords")


def test_tickets_are_filled_in(world):
    ticket = invite(world)
    for name, peer in ("vehicle", "depot"), ("mqtt-vehicle", "depot"), ("member", "east"):
        assert File(world, name).sed(f"s/TICKET/{ticket}/").check().get(f'peer "{peer}"', "ticket") == ticket


def test_uplinks_are_named(world):
    options = "uplinks=wlan0,wwan*&metered=wwan*&keepalive=60s"
    for name in VEHICLES:
        renamed = File(world, name).sed("s/wlan0/wlp2s0/g; s/wwan0/usb0/g").check()
        assert renamed.get('peer "depot"', "options") == "uplinks=wlp2s0,usb0&metered=usb0"
        rewritten = File(world, name).sed(f"/^options = /c options = {options}").check()
        assert rewritten.get('peer "depot"', "options") == options
    member = File(world, "member").sed(r"/^options = /s/$/\&uplinks=wlan0,wwan0\&metered=wwan0/").check()
    assert member.get('peer "east"', "options").endswith("&uplinks=wlan0,wwan0&metered=wwan0")


def test_example_scripts_shrink_the_store(world):
    files = [File(world, name).append(SMALL_STORE) for name in (*DEPOTS, "group-relay", "member")]
    files += [File(world, name).replace("[store]\n", SMALL_STORE) for name in VEHICLES]
    for file in files:
        assert file.check().get("store", "segment_size") == "256KiB", file.name


def test_monthly_limit_is_uncommented(world):
    by_line, by_range = r"s/^# \(\[limits\]\|metered_\)/\1/", r"/^# \[limits\]/,/^# metered_day/s/^# //"
    by_paragraph = r"/^# \[limits\]/,/^$/s/^# //"
    for name, script in itertools.product(VEHICLES, (by_line, by_range, by_paragraph)):
        vehicle = File(world, name).sed(script).check()
        assert (vehicle.get("limits", "metered_bytes"), vehicle.get("limits", "metered_day")) == ("450MB", "1")


def test_appended_channel_sections_apply(world):
    for names, pattern, channel, key, value in ((["mqtt-vehicle"], "up/data", "up/data", "priority", "low"),
                                                (VEHICLES, "*/video", "up/video", "metered", "no"),
                                                (VEHICLES, "*/alarms", "up/alarms", "priority", "high"),
                                                (VEHICLES, "*/logs", "up/logs", "priority", "low"),
                                                (VEHICLES, "up/data", "up/data", "max_bytes", "1GiB"),
                                                (VEHICLES, "up/*", "up/data", "max_age", "90d"),
                                                (DEPOTS, "mqtt-refused/*", "mqtt-refused/cloud", "read", "group:ops")):
        for name in names:
            file = File(world, name).append(f'[channel "{pattern}"]\n{key} = {value}\n').check()
            assert file.of_channel(channel, key) == value, (name, pattern)


def test_other_sections_are_appended(world):
    for name in *DEPOTS, *VEHICLES:
        file = File(world, name).append(CLOUD).append("[admin]\naddress = 127.0.0.1:7421\n").check()
        assert (file.get('bridge "cloud"', "rate"), file.get("admin", "address")) == ("100", "127.0.0.1:7421")
    member = File(world, "member").append(f'[peer "west"]\nticket = {invite(world, "west")}\njoin = yes\n')
    member.append('[service "video"]\naddress = udp:127.0.0.1:5004\nallow = group:streams@east\n').check()
    assert (member.get('peer "west"', "join"), member.get('service "video"', "allow")) == ("yes", "group:streams@east")


def test_keys_are_added_to_sections(world):
    depot = File(world, "depot").sed(r"0,/^\[channel .*/s//&\nmax_bytes = 1GiB/").check()
    assert depot.of_channel("cars/car1/gps", "max_bytes") == "1GiB"
    depot = File(world, "mqtt-depot").add('channel "cmd/{peer}"', "max_age = 30d").check()
    assert depot.of_channel("cmd/car1", "max_age") == "30d"
    for name in DEPOTS:
        assert File(world, name).add('channel "maps"', "metered = no").check().of_channel("maps", "metered") == "no"
    for name in VEHICLES:
        assert File(world, name).add("node", "name = car7").check().get("node", "name") == "car7"
    assert File(world, "member").add("mesh", "direct = no").check().get("mesh", "direct") == "no"


def test_room_for_files_is_changed(world):
    for name in *DEPOTS, *VEHICLES:
        assert File(world, name).sed("s/410MiB/2GiB/").check().of_channel("maps", "max_bytes") == "2GiB"


def test_commands_for_all_move_to_their_own_bridge(world):
    vehicle = File(world, "vehicle").sed("/^pull = all cmd$/d")
    vehicle.append('[bridge "all"]\npeer = depot\npull = all cmd\nstart = new\n').check()
    assert vehicle.get('bridge "all"', "start") == "new"


def test_fleet_runs_with_a_door_and_a_data_plan(world):
    File(world, "depot")
    file = File(world, "vehicle").sed(r"/^\[channel /a read = any\nwrite = any").append(DOOR).append(DATA_PLAN).check()
    assert file.of_channel("up/alarm", "priority") == "high"
    vehicle = release_examples.run_fleet(world)
    meter = vehicle.status()["metered"]
    assert (meter["limit_bytes"], meter["day"]) == (450000000, 14)
    server = world.twofold("serve", "-i", world.key("door"), vehicle.uri, "--ready", "door", "--", "echo", "done:")
    server.out.wait_lines(1)
    call = world.twofold("call", "car1@depot", "door", "unlock", "--connect-timeout", "1h")
    assert call.ends(lib.OK)[0] == b"done: unlock\n"


def test_mqtt_fleet_runs_with_an_added_channel(world):
    file = File(world, "mqtt-depot").sed(r"\|^channel = fleet/alarm fleet/data$|s|$| fleet/fares|")
    alarm = re.search(r'(?ms)^\[channel "fleet/alarm"\]\n.*?\n\n', file.text)[0]
    file.append(alarm.replace("fleet/alarm", "fleet/fares")).check()
    File(world, "mqtt-vehicle").sed(r'/^\[topic "#"\]/i [topic "fares/#"]\nchannel = up/fares').check()
    depot = release_examples.run_mqtt_fleet(world, "fares/paid")
    world.twofold("enroll", depot.invite("ops"), "--as", "depot", "--name", "alice").ends(lib.OK)
    assert world.twofold("cat", "depot", "fleet/fares").ends(lib.OK)[0] == b"up\n"


def test_group_runs_without_the_lan(world):
    File(world, "group-relay")
    assert File(world, "member").sed("/^lan/d").check().get("mesh", "lan") is None
    release_examples.run_group(world)


lib.main(globals())
