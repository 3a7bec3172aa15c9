"""Vehicles that keep their uplinks in the lab: Machine(uplinks=...), and `interfaces` in a scenario."""
# sanitizers only in: all
import contextlib
import json
import random
import re
import socket
import subprocess
import time
from pathlib import Path

import lib
import manual
from lab import report, start
from lab_python import new_lab, raises, require_pytest, twofold
from twofold.lab import Machine

OPTIONS = "uplinks=wlan0,wwan0&metered=wwan0"
UPLINKS = "wlan0", "wwan0"
HOLD_VIDEO = '[channel "up/video"]\nmetered = no\n'
PLAN = manual.block("metered_day = 14").partition("<<EOF\n")[2].partition("EOF")[0]
SIZE = 200_000  # far more than an uplink's handshakes and keepalives in a test
LARGE = random.Random(1).randbytes(SIZE)
NOTE = "car7 has one unmetered link, so metered and metered_bytes hold nothing"
SCENARIO = "[scenario]\npatience 5m\n[nodes]\nrelay depot config depot.conf\nclient car7 local groups cars {}\n"


def vehicle_file(world, options=OPTIONS, more="", example="vehicle"):
    text = manual.example(example)
    return world.write("vehicle.conf", re.sub("options = .*", "options = " + options, text) + more)


def new_fleet(world, depot=manual.example("depot"), **machines):
    return new_lab(world, world.write("depot.conf", depot), groups=["ops"], machines=machines)


def status(machine):
    return json.loads(subprocess.run(["twofold", "status", "--json"], env=machine.env, capture_output=True).stdout)


def depot_peer(machine):
    return next(peer for peer in status(machine)["peers"] if peer["name"] == "depot")


def reader(node, channel):
    return node.subscribe(channel, start="first", wait_for_channel=True)


def check_silent(subscription):
    with raises(twofold.Timeout, "timeout"):
        subscription.next(0.3)


class Drive(contextlib.ExitStack):
    """A lab with the vehicle car7, a program on it, and a reader of its messages at the depot."""

    def __init__(self, world, options=OPTIONS, more="", uplinks=UPLINKS):
        super().__init__()
        machine = Machine(vehicle_file(world, options, more), groups=["cars"], uplinks=uplinks)
        self.lab = self.enter_context(new_fleet(world, car7=machine))
        self.car = self.lab["car7"]
        self.node = self.enter_context(self.car.connect())
        self.arrivals = self.enter_context(self.lab.connect()).subscribe("cars/car7/*", start="first")

    def deliver(self, channel="alarm", body=b"smoke"):
        self.node.publish("up/" + channel, body)
        self.expect(channel, body)

    def expect(self, channel, body):
        message = self.arrivals.next()
        assert (message.channel, message.body) == ("cars/car7/" + channel, body), message.channel

    def sent(self, uplink):
        return self.car.uplink_bytes()[uplink].sent


def test_alarm_takes_lte_and_video_waits_for_wifi(world):
    for failure in "dead", "absent", "portal", "cut":
        with Drive(world, more=HOLD_VIDEO) as drive:
            drive.car.now("uplink wlan0 " + failure)
            drive.deliver()
            drive.node.publish("up/video", LARGE)
            drive.deliver()
            check_silent(drive.arrivals)
            assert drive.sent("wwan0") < SIZE / 2, failure
            drive.car.heal()
            drive.expect("video", LARGE)


def test_depot_holds_a_channel_for_the_vehicle_on_lte_alone(world):
    car = Machine(vehicle_file(world), groups=["cars"], uplinks=UPLINKS)
    with new_fleet(world, car7=car, car8=car) as lab:
        with lab.connect() as office, lab["car7"].connect() as away, lab["car8"].connect() as home:
            lab["car7"].now("uplink wlan0 dead")
            office.publish("cmd/car7", "stop")
            assert reader(away, "cmd").next().text == "stop"
            office.publish("files/all/map", LARGE)
            assert reader(home, "files/all/map").next().body == LARGE
            files = reader(away, "files/all/map")
            check_silent(files)
            assert lab["car7"].uplink_bytes()["wwan0"].total < SIZE / 2
            lab["car7"].heal()
            assert files.next().body == LARGE
            assert sum(each.received for each in lab["car7"].uplink_bytes().values()) > SIZE


def test_limit_survives_a_new_modem_name_and_a_crash_until_it_is_raised(world):
    options = "uplinks=wlan0,ww*&metered=ww*"
    with Drive(world, options, PLAN.replace("450MB", "1MB"), [*UPLINKS, "wwan1"]) as drive:
        drive.car.now("uplink wwan1 absent")
        drive.car.now("uplink wlan0 absent")
        for _ in range(5):
            drive.deliver("alarm", LARGE)
        lib.until(lambda: status(drive.car)["metered"]["at_limit"])
        drive.car.now("term")  # saves the total, of which a crash may forget the last second
        drive.car.now("start")
        drive.car.now("uplink wwan0 absent")
        spent = drive.sent("wwan0")
        drive.car.now("uplink wwan1 healthy")
        drive.deliver()
        drive.car.now("kill")
        assert drive.sent("wwan0") == spent > 5 * SIZE
        drive.car.now("start")
        drive.node.publish("up/gps", "here")
        drive.deliver()
        check_silent(drive.arrivals)
        copy = Path(drive.car.env["TWOFOLD_LAB"], "relay-car7.conf")
        copy.write_text(copy.read_text().replace("= 1MB", "= 9MB"))
        subprocess.run(["twofold", "reload"], env=drive.car.env, check=True, capture_output=True)
        drive.expect("gps", b"here")


def test_machine_without_uplinks_runs_and_notes_its_idle_rules(world):
    for options, more in (OPTIONS, PLAN), (OPTIONS, HOLD_VIDEO), (OPTIONS, ""), ("keepalive=60s", ""):
        with Drive(world, options, more, uplinks=()) as drive:  # the depot's files are such a rule too
            drive.deliver("video")
            assert (NOTE in drive.lab.log) == (options == OPTIONS) and drive.car.uplink_bytes() == {}, drive.lab.log


def test_vehicle_with_lte_alone_holds_video(world):
    with Drive(world, "uplinks=qmapmux0.0&metered=qmap*", HOLD_VIDEO, ["qmapmux0.0"]) as drive:
        drive.node.publish("up/video", "frame")
        drive.deliver()
        check_silent(drive.arrivals)
        assert NOTE not in drive.lab.log


def test_plan_runs_in_a_file_with_a_uri(world):
    key = world.id("depot")
    peer = f"key = {key}\nuri = twofold://{key}@127.0.0.1:1?"
    text = manual.example("vehicle", *manual.WIFI_AND_LTE).replace("ticket = TICKET\noptions = ", peer)
    file = world.write("own.conf", text + PLAN)
    with new_fleet(world, car7=Machine(file, groups="cars"), car8=Machine(file, groups="cars", uplinks=UPLINKS)) as lab:
        assert NOTE in lab.log and status(lab["car8"])["metered"]["limit_bytes"] == 450_000_000


def test_file_without_uplinks_follows_the_default_route(world):
    with Drive(world, "keepalive=60s") as drive:
        drive.deliver()
        assert drive.sent("wwan0") == 0 and "car7 uses one uplink at a time" in drive.lab.log
        drive.car.now("uplink wlan0 absent")
        drive.deliver("logs", LARGE)
        assert drive.sent("wwan0") > SIZE


def test_flags_of_the_example_choose_the_interfaces(world):
    modem = "--modem", "ww*"
    for uplinks, flags, free, metered in ((["wlp3s0", "wwp0s20u4"], modem, ["wlp3s0"], ["wwp0s20u4"]),
                                          (["eth0"], modem, ["eth0"], []), (["br0"], modem, ["br0"], []),
                                          (["wwan0"], modem, [], ["wwan0"]),
                                          (["wlan0", "usb0"], ("--modem", "usb*"), ["wlan0"], ["usb0"]),
                                          (["tun0", "wlan0"], (*modem, "--uplinks", "tun0,ww*"), ["tun0"], [])):
        options = re.search("options = (.*)", manual.example("vehicle", *flags))[1]
        with Drive(world, options, uplinks=uplinks) as drive:
            drive.deliver("logs", LARGE)
            interfaces = depot_peer(drive.car)["interfaces"]
            assert (interfaces["free"], interfaces["metered"]) == (free, metered), uplinks
            assert [name for name in uplinks if drive.sent(name) > SIZE / 2] == (free or metered), uplinks


def test_modem_with_another_name_is_reported(world):
    with Drive(world, "uplinks=auto&metered=ww*", uplinks=["wlan0", "usb0"]) as drive:
        assert sorted(depot_peer(drive.car)["interfaces"]["free"]) == ["usb0", "wlan0"]
        lib.until(lambda: drive.lab.log, lambda log: "metered_unmatched" in log)


def test_each_recipe_of_the_manual_runs_on_both_example_vehicles(world):
    page = Path(__file__).parents[2].joinpath("deploy/docs/uplinks.md").read_text()
    recipes = {*re.findall(r"'depot\?([^']+)'", page), *re.findall(r"`((?:uplinks|datagram-copy)=[^`]+)`", page)}
    assert len(recipes) >= 8, recipes
    rules = manual.block('[channel "*/video"]') + manual.block('[channel "*/logs"]')
    for prefix, plan, arrival in ("", PLAN, "cars/{}/alarm"), ("mqtt-", PLAN.partition("[channel")[0], "fleet/alarm"):
        machines = {}
        for n, options in enumerate(sorted(recipes)):
            file = vehicle_file(world, options, rules + (plan if "metered=" in options else ""), prefix + "vehicle")
            machines[f"car{n}"] = Machine(Path(file).rename(world.path(f"{n}.conf")), groups="cars", uplinks=UPLINKS)
        with new_fleet(world, manual.example(prefix + "depot"), **machines) as lab, lab.connect() as office:
            lab.now("uplink wlan0 absent")
            for name in lab:
                body = name.encode() + LARGE[:20_000]
                if prefix:
                    publish_by_mqtt(lab[name].mqtt, "alarm/smoke", body)
                else:
                    with lab[name].connect() as node:
                        node.publish("up/alarm", body)
                with reader(office, arrival.format(name)) as alarms:
                    assert any(body in message.body for message in alarms)
                assert lab[name].uplink_bytes()["wwan0"].sent > len(body)


def publish_by_mqtt(address, topic, body):
    script = ("import sys, paho.mqtt.publish as p\n"
              f"p.single({topic!r}, sys.stdin.buffer.read(), qos=1, hostname={address.host!r}, port={address.port})")
    require_pytest()
    subprocess.run(["/usr/bin/python3", "-c", script], input=body, check=True, env={})


def test_session_starts_without_tcp(world):
    with Drive(world) as drive:
        for event in "kill", "stream cut", "start":
            drive.car.now(event)
        drive.deliver()


def test_max_delay_brings_in_lte_beside_slow_wifi(world):
    with Drive(world, OPTIONS + "&max-delay=300ms") as drive:
        drive.car.now("uplink wlan0 delay 400ms")

        def routes_after_a_message():
            drive.deliver()
            return depot_peer(drive.car)["routes"]

        # Without the pauses of `until`, a fast machine sends enough to count as a backlog, whose delay is not graded.
        lib.until(routes_after_a_message, lambda routes: any(route["poor"] for route in routes))
        before = drive.sent("wwan0")
        drive.deliver("gps", LARGE[:800])
        assert drive.sent("wwan0") > before + 800


def test_forwarded_connection_moves_to_lte(world):
    with socket.create_server(("127.0.0.1", 0)) as server:
        service = f'[service "logs"]\naddress = tcp:127.0.0.1:{server.getsockname()[1]}\nallow = group:ops@depot\n'
        with Drive(world, more=service) as drive:
            drive.deliver()
            forward = lib.Program([lib.TWOFOLD, "forward", "car7@depot", "logs"], subprocess.PIPE, drive.lab.env)
            world.programs.append(forward)
            with server.accept()[0] as connection:
                drive.car.now("uplink wlan0 dead")
                connection.sendall(b"x" * SIZE + b"end\n")
                forward.out.wait_for("end")
            assert drive.sent("wwan0") > SIZE


def test_member_of_a_group_fails_over(world):
    member = Machine(world.write("member.conf", manual.example("member").replace("keepalive=60s", OPTIONS)),
                     uplinks=UPLINKS)
    with new_fleet(world, manual.example("group-relay"), a=member, b=member) as lab:
        with lab["a"].connect() as a, lab["b"].connect() as b:
            lab["a"].now("uplink wlan0 dead")
            a.publish("all/chat", LARGE)
            assert reader(b, "from/a/chat").next().body == LARGE
            assert lab["a"].uplink_bytes()["wwan0"].sent > SIZE


def test_member_holds_video_while_the_relay_replaces_the_readers_crawling_wifi(world):
    count, frame = 40, LARGE[:20_000]
    text = manual.example("member")
    writer = Machine(world.write("a.conf", text))
    mobile = Machine(world.write("b.conf", text.replace("keepalive=60s", OPTIONS + "&max-delay=300ms")),
                     uplinks=UPLINKS)
    with new_fleet(world, manual.example("group-relay"), a=writer, b=mobile) as lab:
        with lab["a"].connect() as a, lab["b"].connect() as b:
            a.publish("all/files", "first")
            files = reader(b, "from/a/files")
            assert files.next().text == "first"
            lab["b"].now("uplink wwan0 rate 5mbit")
            lab["b"].now("uplink wlan0 rate 50kbit")
            for _ in range(count):
                a.publish("all/files", frame)
                time.sleep(0.5)  # the camera's pace
            assert lab["b"].uplink_bytes()["wwan0"].received < count * len(frame) / 2
            lab["b"].heal()
            assert [files.next().body for _ in range(count)] == [frame] * count


def test_recording_slows_only_its_uplink_until_it_ends(world):
    crawl = f"uplink wlan0 trace {world.write('crawl.up', '600000')} out"  # a packet in ten minutes
    with Drive(world, "uplinks=wlan0,wwan0") as drive:
        drive.car.now(crawl)
        drive.deliver("logs", LARGE)
        drive.car.now("uplink wwan0 absent")
        drive.node.publish("up/logs", LARGE)
        check_silent(drive.arrivals)
        drive.car.heal()
        drive.car.now("uplink wwan0 absent")
        drive.expect("logs", LARGE)
        for event in "for 500ms " + crawl, "uplink wlan0 profile leo":
            drive.car.now(event)
            drive.deliver("logs", LARGE)


def test_quick_events_lose_and_reorder_nothing(world):
    choose = random.Random(7).choice
    events = "dead", "absent", "portal", "tcp-only", "healthy", "healthy", "cut", "profile lte", "rate 1mbit"
    with Drive(world) as drive:
        for n in range(120):
            drive.car.now(f"for {choose([5, 50, 500])}ms uplink {choose(UPLINKS)} {choose(events)}")
            drive.node.publish("up/gps", str(n))
        drive.car.heal()
        for n in range(120):
            drive.expect("gps", b"%d" % n)
        drive.deliver("gps")


def test_errors_offer_only_what_the_lab_has(world):
    file = vehicle_file(world)
    plain = Machine(world.write("plain.conf", manual.example("vehicle")), groups="cars")
    with new_fleet(world, car7=Machine(file, groups="cars", uplinks=UPLINKS), car8=plain) as lab:
        car7, car8 = lab["car7"], lab["car8"]
        for host, event, error in [(car7, "uplink eth0 dead", "not an uplink of car7, which has wlan0, wwan0$"),
                                   (lab, "uplink eth0 dead", "not an uplink of this lab, which has wlan0, wwan0$"),
                                   (lab, "uplink wlan0 car9 dead", "'car9': not a node of this lab"),
                                   (car7, "uplink wlan0 car8 dead", "affects only car7"),
                                   (car7, "uplink wlan0 trace none.up", "none.up: No such file"),
                                   (car7, "uplink wlan0 profile 5g", "expected lte"),
                                   (car7, "uplink wlan0", "missing fault"),
                                   (car7, "uplink wlan0 down", "portal, trace or profile$"),
                                   (car7, "both profile lte", "as in 'uplink NAME profile lte'"),
                                   (car7, "wlan0 dead", "both, uplink, kill"),
                                   (car8, "uplink wlan0 dead", r"which has none; .*Machine\(uplinks="),
                                   (car8, "both dead", "cut or flap$"),
                                   (car8, "both profile lte", "use rate, delay or loss"),
                                   (lab, "bytes car8", "one vehicle that has 'interfaces'")]:
            with raises(twofold.Invalid, error):
                host.now(event)
        assert " lab: " not in lab.log, lab.log
    with new_lab(world) as lab, raises(twofold.Invalid, "both, kill, term, start, pause, rebind or heal$"):
        lab.now("wlan0 dead")
    for config, uplinks, error in [(None, UPLINKS, "needs config"), (file, list("abcde"), "maximum is 4"),
                                   (file, ["a", "a"], "car7: 'a': duplicate"), (file, ["ww*"], "expected a name")]:
        with raises(twofold.Invalid, error):
            new_fleet(world, car7=Machine(config, uplinks=uplinks))
    with raises(TypeError, "uplinks: expected names"):
        Machine(file, uplinks=[1])


def start_scenario(world, words, *arguments, mode="forwarders"):
    world.write("depot.conf", manual.example("depot"))
    return start(world, SCENARIO.format(words), *arguments, mode=mode)


def run_on_lte(world, mode, counter):
    """Returns the notes, and the output of the command `counter` after a message has crossed LTE."""
    vehicle_file(world, more=PLAN)
    world.write("car.sh", f"twofold pub local up/logs --count 1 --size {SIZE}\n"
                          f"twofold sub local cmd --from first -n 1 --wait-for-channel\n{counter} > counted\n")
    world.write("office.sh", "twofold sub local 'cars/*' --from first -n 1 > logs\ntwofold pub local cmd/car7 done\n")
    world.write("drive.up", "1\n")
    run = start_scenario(world, "config vehicle.conf interfaces wlan0,wwan0 exec sh -e car.sh\n"
                                "client office direct local groups ops exec sh -e office.sh\n[timeline]\n"
                                "at 0 uplink wlan0 trace drive.up\nat 0 uplink wlan0 absent\n"
                                "at 0 for 1s uplink wwan0 profile leo", "--json", mode=mode)
    assert report(run)["held"]
    return run.err.text(), Path(world.path("counted")).read_text()


def test_scenario_counts_the_bytes_of_its_interfaces(world):
    notes, counted = run_on_lte(world, "forwarders", "twofold-lab --now 'bytes car7'")
    assert int(re.fullmatch(r"wlan0 \d+ \d+\nwwan0 (\d+) \d+\n", counted)[1]) > SIZE
    assert "--twofold applies to it only in" in notes and NOTE not in notes, notes


def test_scenario_keeps_its_plan_in_namespaces(world):
    notes, counted = run_on_lte(world, "namespaces", "grep wwan0 /proc/net/dev")
    assert int(counted.split()[9]) > SIZE and "note" not in notes, notes
    words = "config vehicle.conf uplinks wlan0,wwan0 metered wwan0 exec twofold status | grep 'of 450.00 MB'"
    assert report(start_scenario(world, words, "--json", mode="namespaces"))["held"]


def test_scenario_with_one_link_validates_its_plan_and_notes_it(world):
    for words in "config vehicle.conf exec true", "config vehicle.conf uplinks wlan0,wwan0 metered wwan0 exec true":
        vehicle_file(world, more=PLAN)
        assert NOTE in start_scenario(world, words).ends(lib.OK)[1]
        vehicle_file(world, more=PLAN.replace("450MB", "plenty"))
        err = start_scenario(world, words, "--check").ends(lib.BAD_CONFIG)[1]
        assert re.search(r"vehicle.conf:\d+: metered_bytes", err), err


def test_invalid_interfaces_are_refused(world):
    vehicle_file(world, "uplinks=wlan0,wwan0", PLAN)
    for words, error in [("interfaces a exec true", "needs 'config'"), ("interface a", "interfaces NAMES"),
                         ("config vehicle.conf interfaces a,b bond", "from its file"),
                         ("config vehicle.conf interfaces a uplinks b", "cannot be combined with 'uplinks'"),
                         ("config vehicle.conf interfaces a direct", "'interfaces' cannot be combined with 'direct'"),
                         ("config vehicle.conf interfaces a\n[timeline]\nat 1s uplink a trace none", ":7: trace "),
                         ("config vehicle.conf interfaces a", "metered_bytes needs a peer with metered=")]:
        err = start_scenario(world, words, "--check").ends(lib.BAD_CONFIG)[1]
        assert error in err, err


lib.main(globals())
