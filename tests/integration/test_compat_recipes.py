"""Scripts that edit the output of `twofold example` keep working. The recipes are those of the manual, README and
example scripts of releases 0.6 and 0.7. Never change one to make a test pass (tests/compat/README.md)."""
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
MEMBERS = "member", "robot"
KEEPER = r"s/^.mesh.$/&\nkeepers = keeper/"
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


# Recipes since 0.7

def test_modem_is_named_by_a_pattern(world):
    for name in VEHICLES:
        vehicle = File(world, name).sed("s/wwan0/ww*/g").sed(r"/^options = /s/$/\&keepalive=60s\&bond=yes/").check()
        assert vehicle.get('peer "depot"', "options") == "uplinks=wlan0,ww*&metered=ww*&keepalive=60s&bond=yes"


def test_comments_of_the_depot_are_turned_on(world):
    for name in DEPOTS:
        depot = File(world, name).sed(r"/^# \[admin\]/,/^$/s/^# //").sed("s/^# metered = no/metered = no/").check()
        assert (depot.get("admin", "address"), depot.of_channel("maps", "metered")) == ("127.0.0.1:7421", "no")


def test_waiting_for_a_backend_is_changed(world):
    depot = File(world, "depot").replace("keep_unread = yes\n", "").check()
    assert depot.of_channel("cars/car1/gps", "keep_unread") is None
    depot = File(world, "mqtt-depot").sed("/^session_expiry = /c session_expiry = 90d").sed("/^min_qos = 1$/d").check()
    assert (depot.get("mqtt", "session_expiry"), depot.get('topic "cars/{sender}/#"', "min_qos")) == ("90d", None)


def test_topics_are_excluded_at_the_depot(world):
    depot = File(world, "mqtt-depot").replace("cars/{sender}/#", "cars/{sender}/gps")
    depot.append('[topic "unused/{sender}/#"]\nchannel = fleet/alarm fleet/data\n').check()
    assert depot.get('topic "unused/{sender}/#"', "channel") == depot.get('topic "cars/{sender}/gps"', "channel")


def test_stranded_readings_are_pushed_or_declared_local(world):
    def mistyped():
        return File(world, "mqtt-vehicle").replace("channel = up/data", "channel = upp/data")

    local = mistyped().append('[channel "upp/data"]\nmax_age = 1d\n').check()
    assert local.of_channel("upp/data", "max_age") == "1d"
    File(world, "mqtt-depot")
    mistyped().add('bridge "fleet"', "push = upp/data fleet/data").check()
    release_examples.run_mqtt_fleet(world)


def test_keepers_are_named(world):
    for name in MEMBERS:
        assert File(world, name).sed(KEEPER).check().get("mesh", "keepers") == "keeper"
        assert File(world, name).replace("[mesh]", "[mesh]\nkeepers = cat").check().get("mesh", "keepers") == "cat"


def test_keeper_gets_private_messages_and_files(world):
    for name in MEMBERS:
        file = File(world, name).sed(KEEPER).sed("s/^read = any, {peer}$/&, keepers/")
        private = re.search(r'(?ms)^\[channel "private/\*"\]\n.*?\n\n', file.text)[0]
        file.replace(private, private + private.replace("private/*", "kept/*/private/*")).check()
        for channel in "to/car1", "to/car1/files":
            assert file.of_channel(channel, "read") == "any, {peer}, keepers", (name, channel)
        assert file.of_channel("kept/b/private/a/files", "max_bytes") == file.of_channel("to/car1/files", "max_bytes")


def test_messages_of_a_group_are_kept_for_longer(world):
    channels = "all/chat all/files to/car1 to/car1/files from/a/chat from/a/files inbox/a kept/b/inbox/a".split()
    edits = (("s/^max_age = 30d/max_age = 90d/", "max_age", "90d"),
             ("/^max_age = 30d/a keep_unread = yes", "keep_unread", "yes"))
    for name, (script, key, value) in itertools.product(MEMBERS, edits):
        file = File(world, name).sed(KEEPER).sed(script).check()
        for channel in channels:
            assert file.of_channel(channel, key) == value, (name, channel, key)


def test_names_interfaces_and_ports_of_a_group_are_changed(world):
    for name in MEMBERS:
        file = File(world, name).add("node", "name = rover").sed("/^lan = /s/$/,br0/").check()
        assert file.get("node", "name") == "rover" and file.get("mesh", "lan").endswith(",br0")
    relay = File(world, "group-relay").sed("s/:7420/:443/").check()
    assert (relay.get("node", "public_address"), relay.get("listen", "address")) == ("east.example:443", "0.0.0.0:443")


def test_file_of_the_robots_runs_on_laptops(world):
    File(world, "group-relay")
    assert File(world, "robot").sed("/^on_rename = stop$/d").check().get("node", "on_rename") is None
    release_examples.run_robots(world)


lib.main(globals())
