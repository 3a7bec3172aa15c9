"""Channels on a vehicle with the printed files: which names it takes, how many, and for how long. With a file that
takes every name, the depot hears of messages that go nowhere."""
import json
import re
import signal

from example_fleet import Fleet, Node

import lib
import python_package
import releases

CATCH_ALL = '[channel "*"]\nwrite = none\n'
PUSH = "push = up/* cars/{self}/*\n"
HINT = "only up/* and ops/* reach the depot; correct the name, or add a [channel] section for it"
STRANDED = ["channel_stranded"]
PUBLISHERS = """
import sys, twofold
uri, channel = sys.argv[1:]
for options, wait in ({}, True), ({}, False), ({"spool": "spool-of-" + channel}, True):
    try:
        with twofold.connect(uri, **options) as relay:
            relay.publish(channel, "x", wait=wait)
            relay.flush()
    except twofold.Refused as error:
        print(error)
"""


def start(world):
    fleet = Fleet(world, None, kind="")
    return fleet, fleet.vehicle("car1")


def publish(car, channel, *bodies, **how):
    return car.world.twofold("pub", car.uri, channel, *bodies, **how)


def row(fleet):
    return fleet.depot.admin.status("?match=car1")["fleet"]["peers"][0]


def stranded_in_log(car):
    return re.findall(r"event=channel_stranded channel=(\S+)", car.relay.err.text())


def test_mistyped_channel_is_refused_with_the_pushed_patterns(world):
    fleet, car = start(world)
    assert world.twofold("check", "-c", car.save()).succeeds().endswith(b": ok\n")
    car.edit(CATCH_ALL, "")
    publish(car, "old", "from before the section").succeeds()
    car.edit("[node]\n", CATCH_ALL + "[node]\n")
    names = "telemetry", "/up/gps", "cars/car1/gps", "Up/gps", "up", "old"
    rows = [(("pub", car.uri, name, "x"), lib.REFUSED, HINT) for name in names]
    rows += [(("pub", car.uri, name, "x", "--spool", name + ".spool"), lib.REFUSED, HINT) for name in ("new", "old")]
    rows += [(("sub", car.uri, "Cmd"), lib.REFUSED, "correct the name", "--wait-for-channel"),
             (("pub", car.uri, "up/gps", "x"), lib.OK), (("pub", car.uri, "ops/note", "x"), lib.OK)]
    lib.check_rows(world, rows)
    for name in "new", "old":  # the relay refuses the open of the first, and the send to the second
        errors = python_package.start(world, "-c", PUBLISHERS, car.uri, name).ends(lib.OK)[0].decode().splitlines()
        assert [HINT in error for error in errors] == [True] * 3, errors
    assert fleet.operate("sub", "depot", "cars/*", "--from", "first", "-n", "1", "-H") == b"cars/car1/gps\tx\n"


def test_refusal_is_bounded_and_names_the_patterns_only_to_writers(world):
    _, car = start(world)
    car.edit('[channel "up/*"]\n', '[channel "up/*"]\nwrite = group:apps\n')
    for key in "apps", "guests":
        car.admin.command("invite", key, "--group", key, "--key", world.id(key)).ends(lib.OK)
    assert HINT in world.pub(car.uri, "gps", "x", key="apps").ends(lib.REFUSED)[1]
    assert "up/" not in world.pub(car.uri, "gps", "x", key="guests").ends(lib.REFUSED)[1]
    names = ["l" * 100, *(f"sensor{number}" for number in range(50))]
    car.edit(PUSH, PUSH + "".join(f"push = {name} cars/{{self}}/{name}\n" for name in names))
    refusal = publish(car, "x" * 128, "x").ends(lib.REFUSED)[1]
    named, more = re.search(r"only (up/\*, sensor0, .*) and (\d+) more reach .* section for it\n", refusal).groups()
    assert len(named.split(", ")) + int(more) == len(names) + 2, refusal


def test_local_channel_and_object_work_once_they_have_a_section(world):
    _, car = start(world)
    serve = "serve", car.uri, "door", "--", "echo"
    assert 'an object needs a section too, so add [channel "door"]' in world.twofold(*serve).ends(lib.REFUSED)[1]
    car.edit(CATCH_ALL, CATCH_ALL + '[channel "door"]\n[channel "cabin/*"]\nmax_age = 1d\n')
    assert world.twofold("check", "-c", car.save()).succeeds().endswith(b": ok\n")
    publish(car, "cabin/light", "on").succeeds()
    world.twofold(*serve)
    lib.until(lambda: world.twofold("call", car.uri, "door", "open").wait() == lib.OK)


def test_pull_fills_a_channel_that_nobody_may_write(world):
    fleet, car = start(world)
    broker = Node(world, "broker", "mqtt-vehicle")
    broker.text = f"[mqtt]\naddress = 127.0.0.1:{broker.port}\nanonymous = yes\n"
    broker.start().raw().publish("weather", "rain", retain=True)
    car.edit("pull = settings\n", "pull = settings unlisted\n")
    car.edit(CATCH_ALL, f'{CATCH_ALL}[bridge "cloud"]\nbroker = mqtt://127.0.0.1:{broker.port}\npull = weather\n')
    fleet.set_limit("30")
    assert car.read("unlisted", 1) == ["30"] and car.read("mqtt", 1) == ["rain"]
    assert HINT in publish(car, "unlisted", "x").ends(lib.REFUSED)[1]


def test_256_channels_of_a_vehicle_arrive(world):
    fleet, car = start(world)
    program = ("import sys, twofold\nwith twofold.connect(sys.argv[1]) as relay:\n"
               "    for number in range(256):\n        relay.publish(f'up/{number}', str(number), wait=False)\n"
               "    relay.flush()\n")
    python_package.start(world, "-c", program, car.uri).succeeds()
    arrived = fleet.operate("sub", "depot", "cars/*", "--from", "first", "-n", "256", "-H").decode().splitlines()
    assert sorted(arrived) == sorted(f"cars/car1/{number}\t{number}" for number in range(256))
    publish(car, "up/one-more", "x").succeeds()
    lib.until(lambda: row(fleet), lambda seen: "reached the limit of 256 channels" in seen["stall_reason"])


def test_limits_delete_only_delivered_messages(world):
    def stored(channel):
        return json.loads(world.twofold("channel", "info", car.uri, channel, "--json").succeeds())

    fleet, car = start(world)
    fleet.depot.stop()
    car.edit("max_bytes = 256MiB", "max_bytes = 64KiB")
    car.edit(CATCH_ALL, CATCH_ALL + '[channel "control"]\nmax_bytes = 64KiB\n')
    lines = lib.numbered_lines(1000, 1000)
    for channel in "up/gps", "control":
        publish(car, channel, stdin=b"\n".join(lines) + b"\n").succeeds()
    lib.until(lambda: stored("control")["first"] > 1)
    assert stored("up/gps")["first"] == 1
    fleet.depot.start()
    lib.same_lines(fleet.operate("sub", "depot", "cars/*", "--from", "first", "-n", "1000"), lines, "the backend")
    lib.until(lambda: stored("up/gps")["first"] > 750)


def test_row_warns_of_a_channel_that_nothing_pushes_or_reads(world):
    fleet, car = start(world)
    car.edit(CATCH_ALL, '[channel "cabin/*"]\nmax_age = 1d\n')
    car.edit("pull = settings\n", "pull = settings unlisted\n")
    fleet.set_limit("30")
    assert car.read("unlisted", 1) == ["30"]
    live = world.twofold("sub", car.uri, "live", "--from", "first")
    for channel in "up/gps", "cabin/light", "live", "durable":
        publish(car, channel, "x").succeeds()
    world.twofold("sub", car.uri, "durable", "--durable", "reader", "-n", "1").succeeds()
    publish(car, "durable", "for the next run").succeeds()
    live.out.wait_lines(1)
    publish(car, "telemetry", "rescued").succeeds()
    fleet.wait_row("car1", warnings=STRANDED, stall_reason="nothing pushes or reads telemetry")
    assert b"nothing pushes or reads telemetry" in fleet.depot.admin.command("status").succeeds()
    assert fleet.depot.admin.status()["fleet"]["warnings"]["channel_stranded"] == 1
    assert not {"up/gps", "cabin/light", "unlisted"} & set(stranded_in_log(car))

    car.edit(PUSH, PUSH + "push = telemetry cars/{self}/telemetry\n")
    assert fleet.operate("sub", "depot", "cars/*/telemetry", "--from", "first", "-n", "1") == b"rescued\n"
    fleet.wait_row("car1", warnings=[], stall_reason="")
    live.signal(signal.SIGINT)
    fleet.wait_row("car1", warnings=STRANDED, stall_reason="nothing pushes or reads live")
    world.twofold("channel", "delete", car.uri, "live").ends(lib.OK)
    fleet.wait_row("car1", warnings=[], stall_reason="")


@lib.long
def test_warning_finds_one_channel_among_many_after_a_restart(world):
    fleet, car = start(world)
    car.edit(CATCH_ALL, '[channel "cabin/*"]\nmax_age = 1d\n')
    program = ("import sys, twofold\nwith twofold.connect(sys.argv[1]) as relay:\n"
               "    for number in range(200):\n        relay.publish(f'cabin/{number}', 'x')\n")
    python_package.start(world, "-c", program, car.uri).succeeds()
    publish(car, "telemetry", "x").succeeds()
    car.stop().start().relay.err.wait_for("event=channel_stranded channel=telemetry messages=1")
    fleet.wait_row("car1", warnings=STRANDED)
    assert stranded_in_log(car) == ["telemetry"]
    world.twofold("channel", "trim", car.uri, "telemetry", "--before", "2").ends(lib.OK)
    fleet.wait_row("car1", warnings=[])


@lib.long
def test_depot_of_the_last_release_shows_the_stranded_channel_as_a_reason(world):
    fleet, car = start(world)
    depot = fleet.depot.stop()
    depot.text = depot.text.replace("latest = yes\n", "")  # a key that it does not know
    command = [releases.binary(world), "relay", "-c", depot.save(), "--data", world.path(depot.data)]
    releases.run(world, *command, "--print-uri").out.wait_lines(1)
    car.edit(CATCH_ALL, "")
    publish(car, "telemetry", "x").succeeds()
    fleet.wait_row("car1", stalled=False, warnings=[], stall_reason="nothing pushes or reads telemetry")
    publish(car, "up/gps", "still sent").succeeds()
    assert fleet.operate("sub", "depot", "cars/*", "--from", "first", "-n", "1") == b"still sent\n"
    world.twofold("channel", "delete", car.uri, "telemetry").ends(lib.OK)
    fleet.wait_row("car1", stalled=False, stall_reason="")


test_depot_of_the_last_release_shows_the_stranded_channel_as_a_reason.hang = releases.BUILD_SECONDS + lib.HANG
lib.main(globals())
