"""The files of `twofold example`, with only addresses, paths and tickets changed, through the events of a fleet's year.
Each test runs on the embedded store, and with two relays on PostgreSQL, between which the vehicles fail over."""
# sanitizers only in: all
# takes long
import os
import re
import shlex
import shutil
import sys
from pathlib import Path

from example_fleet import LOGIN, MB, Fleet, numbers
from mqtt import clients

import lib
import machine
import manual
import postgres


def check_setting_reaches_running_parked_new_and_replaced_vehicles(world, server, kind="mqtt-"):
    clock = machine.control(world)
    fleet = Fleet(world, server, kind)
    running, parked, broken = (fleet.vehicle(name) for name in ("car1", "car2", "car3"))
    fleet.set_limit("80")
    assert parked.read("settings", 1) == ["80"]
    parked.stop()
    fleet.fail_over()
    fleet.set_limit("30")
    fleet.command("car3", "old")
    assert broken.read("settings", 2) == ["80", "30"] and broken.read("cmd", 1) == ["old"]
    fleet.wait_fetched("cmd/car3")
    shutil.rmtree(world.path(broken.stop().data))
    replaced = fleet.vehicle("car3", "--replace")
    fleet.command("car3", "new")
    assert replaced.read("cmd", 1) == ["new"]
    if not server:  # the database has its own clock
        clock.passed_s += 9 * machine.DAY
        fleet.depot.admin.command("reload").ends(lib.OK)  # this applies retention
        lib.until(lambda: fleet.operate("cat", fleet.depot.uri, "cmd/car3") == b"")
    for car in running, replaced, parked.start(), fleet.vehicle("car4"):
        assert car.read("settings", 2) == ["80", "30"]
        if kind:
            assert car.sub("-t", "set/#", "-C", "1").messages() == ["set/limit 30"]


def check_setting_reaches_all_vehicles_without_mqtt(world, server):
    check_setting_reaches_running_parked_new_and_replaced_vehicles(world, server, "")


def check_agent_runs_each_waiting_command_once_although_one_cuts_the_power(world, server):
    def start_agent():
        cut = f"; message.payload == b'reset' and [os.kill(pid, 9) for pid in ({car.relay.process.pid}, os.getpid())]"
        text = manual.block("# agent.py").replace("1883", str(car.port))
        text = f"import os, sys\nsys.path = {sys.path!r}\n" + text.replace("  # your work goes here", cut)
        return clients.run(world, sys.executable, world.write("agent.py", text))

    def commands(agent, last):
        agent.out.wait_for(f"cmd/do {last}\n")
        return re.findall(r"cmd/do (\w+)", agent.out.text())

    fleet = Fleet(world, server)
    clock = machine.control(world)
    car = fleet.vehicle("car1")
    car.paho().disconnect()  # skips the test without Paho
    fleet.set_limit("80")
    agent = start_agent()
    agent.out.wait_for("set/limit 80")
    fleet.depot.pub(*LOGIN, "-t", "cars/car1/cmd/do", "-m", "retained", "-q", "2", "-r").succeeds()
    agent.out.wait_for("cmd/do retained")
    agent.kill()
    car.stop()
    clock.stepped_s += 30 * machine.DAY
    fleet.fail_over()
    for body in "wash", os.fsdecode(b"\xff"), "reset", "dry", "park":
        fleet.command("car1", body)
    car.start().read("cmd", 1, "6")
    assert commands(start_agent(), "reset") == ["wash", "reset"]
    car.relay.wait()
    car.start()
    assert commands(start_agent(), "park") == ["dry", "park"]


def check_agent_reports_the_commands_that_waited_for_a_new_card(world, server):
    fleet = Fleet(world, server)
    shutil.rmtree(world.path(fleet.vehicle("car1").stop().data))
    fleet.command("car1", "wash")
    fleet.depot.pub(*LOGIN, "-t", "cars/car1/cmd/mode", "-m", "dry", "-q", "1", "-r").succeeds()
    car = fleet.vehicle("car1", "--replace")
    car.read("cmd", 2)
    os.chmod(world.write("obey", "#!/bin/sh\ncat; echo\n"), 0o755)
    command = shlex.split(manual.block("--exec ./obey").replace("local", car.uri))
    assert world.twofold(*command[1:], "-n", "2").ends(lib.OK)[0].split() == [b"wash", b"dry"]
    car.stop().start()
    fleet.command("car1", "park")
    assert world.twofold(*command[1:], "-n", "1").ends(lib.OK)[0].split() == [b"park"]
    lib.until(lambda: fleet.operate("cat", fleet.depot.uri, "cmd/*", "--results", "ops/*/results"),
              lambda rows: rows == b"car1\t1\tdone\twash\ncar1\t2\tdone\tdry\ncar1\t3\tdone\tpark\n")


def check_bridge_neither_overruns_mosquitto_nor_repeats_after_a_rename(world, server):
    count = 100 if lib.QUICK else 7200
    fleet, broker = Fleet(world, server), clients.Mosquitto(world)
    world.write("broker.password", "secret")
    bridge = manual.block("broker.example").replace("/etc/twofold", world.folder)
    car, backend = fleet.vehicle("car1"), broker.raw("backend").subscribe("fleet/#", qos=1)
    fleet.fail_over()
    fleet.edit("[node]", re.sub("mqtts:.*", f"mqtt://127.0.0.1:{broker.port}", bridge) + "[node]")
    lib.until(lambda: fleet.depot.admin.status()["bridges"][0]["state"] == "running")
    fleet.depot.stop()
    car.upload("gps", numbers(count))
    fleet.depot.start()
    car.wait_pushed(count)  # the backend is busy meanwhile
    for body in numbers(count):
        backend.receive("fleet/cars/car1/gps", body)
    fleet.depot.wait_pushed(count)
    fleet.edit('"cloud"', '"renamed"')
    lib.until(lambda: [(row["name"], row["state"]) for row in fleet.depot.admin.status()["bridges"]],
              lambda rows: rows == [("renamed", "running")])
    car.upload("gps", ["last"])
    backend.receive("fleet/cars/car1/gps", "last")


def check_new_channel_waits_until_the_depot_lists_it(world, server):
    fleet = Fleet(world, server)
    car, backend = fleet.vehicle("car1"), fleet.backend("cars/#")
    car.edit("channel = up/data\n", 'channel = up/data\n[topic "fare/#"]\nchannel = up/fares\n')
    car.upload("fare/paid", numbers(20))
    fleet.wait_row("car1", state="stalled", backlog=20)
    listed = "channel = fleet/alarm fleet/data"
    section = re.search(r'(?s)\[channel "fleet/alarm"\].*?\n\n', fleet.depot.text)[0].replace("alarm", "fares")
    fleet.edit(listed, f"{listed} fleet/fares\n{section}")
    fleet.fail_over()
    car.upload("fare/paid", numbers(25)[20:])
    for body in numbers(25):
        backend.receive("cars/car1/fare/paid", body)


def send_versions_to_a_small_card(world, server, kind, receive):
    with machine.small_disk(world, "400m"):
        fleet = Fleet(world, server, kind)
        car = fleet.vehicle("car1", folder="disk/")
        for version in range(4):
            content = bytes([version]) * (100 * MB)
            fleet.operate("send", fleet.depot.uri, "files/all", world.write("city.map", content))
            receive(car, "files/*", "disk/in", "-n", "1")
            assert Path(world.path("disk/in/all/city.map")).read_bytes() == content
            fleet.fail_over()
        fleet.command("car1", "park")
        assert car.read("cmd", 1) == ["park"]


def check_old_versions_make_room_on_the_card(world, server, kind=""):
    def receive(car, *arguments):
        world.twofold("receive", "local:" + car.address.split(":")[1], *arguments).ends(lib.OK)

    send_versions_to_a_small_card(world, server, kind, receive)


def check_old_versions_make_room_beside_mqtt(world, server):
    check_old_versions_make_room_on_the_card(world, server, "mqtt-")


def check_old_versions_give_way_although_the_receiver_trims_none(world, server):
    """It trims only at `local`. It exits on a full card, and is restarted as by its unit."""
    def receive(car, *arguments):
        lib.until(lambda: world.twofold("receive", car.uri, *arguments).wait() == lib.OK)

    send_versions_to_a_small_card(world, server, "", receive)


def check_files_and_their_reports_travel_beside_mqtt(world, server):
    fleet = Fleet(world, server)
    car = fleet.vehicle("car1")
    world.write("note", "text")
    for target in "all", "car1":
        fleet.operate("send", fleet.depot.uri, "files/" + target, "note")
    world.twofold("receive", car.uri, "files/*", "down", "--report", "ops/received", "-n", "2").ends(lib.OK)
    world.twofold("send", car.uri, "ops/files", "note").ends(lib.OK)
    fleet.operate("receive", fleet.depot.uri, "ops/*/files", "up", "-n", "1")
    for folder in "down/all", "down/car1", "up/car1":
        assert Path(world.path(folder), "note").read_text("utf-8") == "text"
    reports = fleet.operate("sub", fleet.depot.uri, "ops/*/received", "--from", "first", "-n", "2").decode()
    assert sorted(re.findall(r"ok \w+ (.*)", reports)) == ["all/note", "car1/note"]


def check_noisy_vehicle_does_not_stop_the_others(world, server):
    with machine.small_disk(world, "200m"):
        fleet = Fleet(world, server, folder="disk/")
        noisy, quiet, backend = fleet.vehicle("car1"), fleet.vehicle("car2"), fleet.backend("cars/car2/#")
        for part in range(1, 11):
            noisy.upload("video", [b"x" * (MB // 10)] * 250)
            quiet.upload("gps", numbers(20))
            for body in numbers(20):
                backend.receive("cars/car2/gps", body)
            noisy.wait_pushed(250 * part)
            fleet.fail_over()


def check_renamed_vehicle_sends_only_unsent_messages_after_a_trim(world, server):
    fleet = Fleet(world, server, "")
    car = fleet.vehicle("car7")
    world.pub(car.uri, "up/gps", "--count", "50").succeeds()
    lib.until(lambda: [cursor["next"] for cursor in machine.info(world, car, "up/gps")["cursors"]] == [51])
    fleet.depot.admin.command("peer", "rm", "car7").ends(lib.OK)
    car.relay.err.wait_for("no longer accepts this key")
    world.pub(car.uri, "up/gps", "unsent").succeeds()
    machine.channel(world, car, "trim", "up/gps", "--before", "51").ends(lib.OK)
    key = world.twofold("pubkey", "car7/key").succeeds().decode().strip()
    fleet.invite("bus9", "--group", "cars", "--key", key)
    assert fleet.operate("sub", fleet.depot.uri, "cars/bus9/*", "--from", "first", "-n", "1") == b"unsent\n"


def check_renamed_mqtt_vehicle_repeats_nothing_and_reports_no_loss(world, server):
    fleet = Fleet(world, server)
    car, backend = fleet.vehicle("car7"), fleet.backend("cars/#")
    car.upload("gps", numbers(50))
    for body in numbers(50):
        backend.receive("cars/car7/gps", body)
    car.wait_pushed(50)
    machine.channel(world, car, "trim", "up/data", "--before", "51").ends(lib.OK)
    fleet.depot.admin.command("peer", "rm", "car7").ends(lib.OK)
    car.relay.err.wait_for("no longer accepts this key")
    car.upload("gps", ["new"])
    key = world.twofold("pubkey", "car7/key").succeeds().decode().strip()
    fleet.invite("bus9", "--group", "cars", "--key", key)
    backend.receive("cars/bus9/gps", "new")
    fleet.wait_row("bus9", backlog=0, lost=0)


def define(name, check):
    tests = {name: lambda world: check(world, None),
             name + "_on_postgres": postgres.with_servers(lambda world, start: check(world, start()))}
    for variant, test in tests.items():
        is_long = "old_versions" in variant or ("noisy" in variant and "postgres" in variant)  # hundreds of megabytes
        globals()["test_" + variant] = lib.long(test) if is_long else test


for each in [name for name in globals() if name.startswith("check_")]:
    define(each.removeprefix("check_"), globals()[each])
lib.main(globals())
