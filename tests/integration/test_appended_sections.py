"""A narrower section that is appended to an example file takes effect, at a reload and at a start."""
# sanitizers only in: all
import json
import signal
from pathlib import Path

import lib
import manual
import release_examples
from lib import OK, REFUSED, until
from release_examples import Node, check_passes

RIGHTS = "read = group:ops\nwrite = group:ops\nmanage = group:ops\n"
# For each file, the sections to append. Each has a channel that it matches, and one that stays as it was.
FLEET = [("cars/car7/secret", "cars/car7/secret", "cars/car7/x"), ("cars/{peer}/gps", "cars/car8/gps", "cars/car8/x"),
         ("cars/*/door", "cars/car9/door", "cars/car9/x"), ("cmd/car7", "cmd/car7", "cmd/car8")]
GROUP = [("to/bob", "to/bob", "to/cyd"), ("all/salaries", "all/salaries", "all/chat"), ("leads/*", "leads/a", "other")]
VEHICLE = [("up/v*", "up/voice", "ops/other"), ("up/video", "up/video", "up/gps")]
CASES = {"depot": FLEET, "mqtt-depot": FLEET[3:], "vehicle": VEHICLE, "mqtt-vehicle": VEHICLE,
         "group-relay": [("board", "board", None)], "member": GROUP, "robot": GROUP, "keeper": GROUP}


def save_examples(world):
    Path(world.write("passwords", release_examples.PASSWORDS)).chmod(0o600)
    for name in release_examples.NAMES:
        world.write(name + ".conf", manual.example(name))


def append(node, text):
    """Changes the running file and reloads it. Returns the warnings."""
    path = Path(node.config)
    path.write_text(path.read_text("utf-8") + text, "utf-8")
    return node.command("reload").ends(OK)[1]


def restart(node):
    node.relay.signal(signal.SIGTERM)
    node.relay.ends(OK)
    node.start()


def max_count(world, node, channel):
    world.twofold("channel", "create", node.uri, channel).ends(OK)
    return json.loads(world.twofold("channel", "info", node.uri, channel, "--json").ends(OK)[0]).get("max_count")


def test_appended_channel_section_applies_in_each_example_file(world):
    save_examples(world)
    issuer = Node(world, "issuer", "group-relay")
    assert sorted(CASES) == sorted(release_examples.NAMES)
    for name, cases in CASES.items():
        text = manual.example(name).replace("write = {peer}", "write = {peer}, group:ops")
        world.write(name + ".conf", text.replace("write = user:backend", "write = user:backend, group:ops"))
        node = Node(world, name, name, issuer.invite("team"))
        is_server = "ticket =" not in text
        if is_server:
            world.twofold("enroll", node.invite("ops"), "--as", name, "--name", "alice").ends(OK)
        rights = RIGHTS if is_server else "read = any\nwrite = any\n"
        sections = [f'[channel "{case[0]}"]\n{rights}max_count = {70 + at}\n' for at, case in enumerate(cases)]
        assert "[channel" not in append(node, "".join(sections)), name
        for is_restarted in False, True:
            if is_restarted:
                restart(node)
            for at, (_, inside, outside) in enumerate(cases):
                assert max_count(world, node, inside) == 70 + at, (name, inside)
                assert outside is None or max_count(world, node, outside) is None, (name, outside)
        node.relay.kill()


def test_appended_section_keeps_a_channel_from_the_other_members(world):
    save_examples(world)
    east = Node(world, "east", "group-relay")
    ann, bob = (Node(world, name, "member", east.invite("team")) for name in ("ann", "bob"))
    append(ann, '[channel "all/salaries"]\nread = any\nwrite = any\n')
    world.twofold("pub", ann.uri, "all/salaries", "secret").ends(OK)
    check_passes(world, ann, "all/zebra", bob, "from/ann/zebra")
    assert "channel_not_found" in world.twofold("cat", bob.uri, "from/ann/salaries").ends(REFUSED)[1]


def publish(node, topic, body):
    device = node.mqtt()
    device.subscribe(topic, qos=1)
    device.publish(topic, body)
    device.receive(topic, body)


def test_appended_topic_section_applies_and_earlier_messages_keep_their_topic(world):
    save_examples(world)
    depot = Node(world, "depot", "mqtt-depot")
    car = Node(world, "car", "mqtt-vehicle", depot.invite("cars"))
    backend = depot.mqtt(username="backend", password="secret")
    backend.subscribe("cars/car/fares/#", qos=1)
    publish(car, "fares/1", "before")
    backend.receive("cars/car/fares/1", "before")

    fares = '[topic "cars/{sender}/fares/#"]\nchannel = fleet/fares fleet/data\n'
    assert "[topic" not in append(depot, fares + '[channel "fleet/fares"]\nwrite = group:cars\nread = user:backend\n')
    assert "[topic" not in append(car, '[topic "fares/#"]\nchannel = up/fares\n')
    publish(car, "fares/2", "reloaded")
    backend.receive("cars/car/fares/2", "reloaded")
    restart(car)
    publish(car, "fares/3", "restarted")
    backend.receive("cars/car/fares/3", "restarted")
    until(lambda: world.twofold("cat", car.uri, "up/fares").ends(OK)[0] == b"reloaded\nrestarted\n")


def test_repeated_topic_filter_is_reported_and_the_first_section_stays(world):
    save_examples(world)
    car = Node(world, "car", "mqtt-vehicle", Node(world, "depot", "mqtt-depot").invite("cars"))
    warning = "section has no effect, because the one on line"
    assert warning in append(car, '[topic "#"]\nchannel = up/other\n')
    restart(car)
    car.relay.err.wait_for(warning)
    publish(car, "gps", "here")
    until(lambda: world.twofold("cat", car.uri, "up/data").ends(OK)[0] == b"here\n")


lib.main(globals())
