"""A vehicle's row says what it has sent and missed, and what is wrong with it."""
# sanitizers only in: all
# takes long
import json
import os
import pathlib
import signal

import admin
import fleet_life
import lib
import machine
import releases
from fleet_life import Fleet, Vehicle


def park(fleet, car, name="car1", state="up"):
    fleet.wait_row(name, state=state, store="ok")
    car.stop()
    return fleet.wait_row(name, state="offline")


def check_missed_commands_count_once(fleet):
    car = fleet.vehicle("car1", fleet.last).start()
    park(fleet, car)
    fleet.send("cmd/car1", "trimmed", "trimmed")
    fleet.operate("channel", "trim", fleet.first.uri, "cmd/car1", "--before", "3")
    fleet.first.relay.err.wait_match("info event=channel_trimmed peer=alice.*before seq 3.*cmd/car1")
    fleet.wait_row("car1", missed=2, waiting=0)
    for command, lifetime in ("first", "1h"), ("expired", "2s"), ("second", "1h"), ("expired", "2s"):
        fleet.operate("pub", fleet.first.uri, "cmd/car1", "--expires", lifetime, command)
    fleet.wait_row("car1", missed=4, waiting=2)
    car.start().expect("first", "second")
    fleet.wait_confirmed("cmd/car1")
    fleet.last.relay.err.wait_match("event=pull_missed peer=car1.*before seq 7.*cmd/car1")
    park(fleet, car)
    for relay in fleet.relays:
        relay.stop().start()
    fleet.wait_row("car1", missed=4, waiting=0)
    fleet.wait_metrics(missed_messages=4)
    assert ", 4 missed" in fleet.first.text()
    for missed in 6, 8:  # with a cursor, and without one
        fleet.send("cmd/car1", "deleted", "deleted")
        fleet.operate("channel", "delete", fleet.first.uri, "cmd/car1")
        fleet.wait_row("car1", missed=missed, waiting=0)


def test_gap_that_is_sent_again_counts_once(world):
    """The vehicle refuses the large command, so it confirms no later gap in its first two sessions."""
    fleet = Fleet(world)
    car = fleet.vehicle("car1", more=fleet_life.TINY + "max_message = 8KiB\n").start()
    park(fleet, car)
    fleet.send("cmd/car1", "x" * 9000)
    fleet.operate("pub", fleet.first.uri, "cmd/car1", "--expires", "2s", "late")
    fleet.wait_row("car1", missed=1)
    for stop in signal.SIGTERM, signal.SIGKILL:
        car.start().wait(lambda status: status["bridges"][0]["stalled"])
        assert fleet.wait_row("car1", state="stalled")["missed"] == 1
        car.relay.signal(stop)
        car.relay.wait()
    car.configure(more=fleet_life.TINY).start().expect("x" * 9000)
    fleet.wait_confirmed("cmd/car1")
    assert fleet.wait_row("car1", waiting=0)["missed"] == 1


def check_totals_and_last_push_outlast_restarts_and_a_wipe(fleet):
    car = Vehicle(fleet.world, "car1", ticket=fleet.last.ticket("--uses", "9")).start()
    began = fleet.wait_row("car1", state="up", store="ok", last_push_ms=None)["last_seen_ms"]
    assert "no push yet" in fleet.first.text()
    car.pub("up/img", 10, "--size", "20000").succeeds()
    car.wait(lambda status: status["bridges"][0]["push"]["sent"] == 10)
    row = park(fleet, car)
    logged = int(fleet.last.relay.err.wait_match(r"event=session_closed peer=car1.* bytes=(\d+) metered_bytes=0")[1])
    assert 200_000 < logged <= row["bytes"] < 1.1 * logged and row["last_push_ms"] > began - 1000, (logged, row)
    for relay in fleet.relays:
        relay.stop().start()
    fleet.wait_row("car1", bytes=row["bytes"], metered_bytes=0)
    car.wipe().start()
    refused, = lib.until(lambda: fleet.first.fleet()["refused"])
    fleet.first.command("invite", "car1", "--replace", "--key", refused["id"]).ends(lib.OK)
    after = park(fleet, car.stop().start())
    assert after["bytes"] > row["bytes"] and abs(after["last_push_ms"] - row["last_push_ms"]) < 1000, (row, after)


def test_bytes_agree_with_the_interfaces_across_restarts(world):
    with admin.two_uplinks() as lab:
        def start(end, name, *options):
            relay = releases.run(world, *lab.command(end, [lib.TWOFOLD, "relay", "-c", name + ".conf", "--data",
                                                           world.path(name), "--print-uri", *options]))
            return relay, relay.out.wait_match(r"(twofold://[^?\n]+)[?\n]")[1].decode()

        def stop(relay):
            relay.signal(signal.SIGTERM)
            relay.ends(lib.OK)

        def counters():
            links = json.loads(releases.run(world, *lab.command("a", ["ip", "-j", "-s", "link"])).succeeds())
            used = {link["ifname"]: link["stats64"]["rx"]["bytes"] + link["stats64"]["tx"]["bytes"] for link in links}
            row = lib.until(lambda: depot_admin.status().get("fleet", {}).get("peers"))[0]
            return used["pa0"] + used["pa1"], used["pa1"], row["bytes"], row["metered_bytes"]

        def push(uri, *options):
            command = [lib.TWOFOLD, "pub", "-i", world.key("pub"), uri, "up/data", *options]
            releases.run(world, *lab.command("a", command)).ends(lib.OK)
            lib.until(lambda: admin.Admin(world, "car").status()["bridges"][0]["push"]["backlog"] == 0)

        world.write("depot.conf", f"[listen]\naddress = {admin.SERVER}:7420\n" + fleet_life.SMALL + fleet_life.RIGHTS)
        depot, depot_admin = start("b", "depot")[0], admin.Admin(world, "depot")
        ticket = depot_admin.command("invite", "car1").succeeds().decode().strip()
        world.write("car.conf", f'[peer "depot"]\nticket = {ticket}\noptions = uplinks=pa0,pa1&metered=pa1\n'
                                f'[bridge "fleet"]\npeer = depot\n{fleet_life.RULES}{fleet_life.SMALL}')
        before = 0, 0, 0, 0
        for load in ("--count", "300", "--size", "20", "--rate", "100"), ("--count", "30", "--size", "20000"):
            car, uri = start("a", "car", "--accept", "local")
            push(uri, *load)
            stop(depot)
            depot = start("b", "depot")[0]
            lab.ip("a", "link", "set", "pa0", "down")
            push(uri, *load)
            car.kill()
            now = counters()
            wire, metered_wire, counted, metered = (new - old for new, old in zip(now, before))
            print(f"counted {counted} of {wire} bytes, and {metered} of {metered_wire} metered ones")
            assert abs(counted / wire - 1) < 0.15 and abs(metered / metered_wire - 1) < 0.15
            assert depot_admin.metrics()["vehicle_metered_bytes{peer=car1}"] >= now[3] > 0
            before = now
            lab.ip("a", "link", "set", "pa0", "up")
            lab.ip("a", "route", "replace", "default", "dev", "pa0", "metric", "1")


def check_clone_that_runs_in_shifts_is_shown(fleet):
    car = fleet.vehicle("car1", fleet.last).configure(name="host1").start()
    assert park(fleet, car)["warnings"] == []
    clone = Vehicle(fleet.world, "clone", **{**car.settings, "name": "host2"})
    car.copy_to(clone.data)
    clone.start().relay.err.wait_for("event=renamed")
    assert park(fleet, clone, state="stalled")["warnings"] == ["renamed"] and "warning renamed" in fleet.first.text()
    fleet.last.relay.err.wait_match("event=peer_warning peer=car1.*warning=renamed")
    fleet.wait_metrics(**{"warning_peers{warning=renamed}": 1})
    car.start()
    fleet.wait_row("car1", state="up", store="ok", warnings=[])


def check_renamed_copy_pulls_nothing_until_it_has_its_name(fleet):
    car = fleet.vehicle("car1", fleet.last).configure(name="host1").start()
    fleet.send("cmd/car1", "one")
    fleet.wait_confirmed("cmd/car1")
    park(fleet, car)
    clone = Vehicle(fleet.world, "clone", **{**car.settings, "name": "host2"})
    car.copy_to(clone.data)
    fleet.send("cmd/car1", "two")
    clone.start().relay.err.wait_match(r"event=renamed .*pulls are paused.* set \[node\] name = car1")
    clone.pub("up/gps", 1).succeeds()
    lib.until(lambda: clone.status()["bridges"][0]["push"]["sent"])
    row = fleet.wait_row("car1", state="stalled", waiting=1, warnings=["renamed"])
    assert "set [node] name = car1" in row["stall_reason"]
    assert b"set [node] name = car1" in clone.command("status").out.wait_end()
    assert clone.status()["bridges"][0]["pull"]["sent"] == 0
    clone.stop()
    car.start().expect("one", "two")

    car.configure(name="host3").command("reload").ends(lib.OK)
    fleet.send("cmd/car1", "three")
    fleet.wait_row("car1", state="stalled", waiting=1)
    car.configure(name="car1").command("reload").ends(lib.OK)
    car.expect("one", "two", "three")
    fleet.wait_row("car1", state="up", warnings=[], stall_reason="")


def test_pause_ends_once_the_node_is_enrolled_under_its_new_name(world):
    fleet = Fleet(world)
    car = fleet.vehicle("car1").start()
    fleet.wait_row("car1", state="up", store="ok")
    car.configure(name="bus9").command("reload").ends(lib.OK)
    fleet.wait_row("car1", warnings=["renamed"])
    fleet.first.command("peer", "rm", "car1").ends(lib.OK)
    fleet.first.ticket("bus9", "--key", world.twofold("pubkey", car.data + "/key").succeeds().decode().strip())
    fleet.send("cmd/bus9", "go")
    car.expect("go")
    fleet.wait_row("bus9", state="up", warnings=[])


def boot_on_host(car, static, transient, *variables, binary=lib.TWOFOLD, more=""):
    """Restarts the vehicle without [node] name, and with these host names. Returns its warning, or None."""
    if os.geteuid() != 0 or not os.path.exists("/etc/hostname"):
        raise lib.Skip("it needs root, and /etc/hostname to mount over")
    if car.relay:
        car.stop()
    config = pathlib.Path(car.configure().data + ".conf")
    config.write_text(config.read_text("ascii").replace("name = car1\n", more), "ascii")
    enter = 'mount --bind "$0" /etc/hostname && echo "$1" >/proc/sys/kernel/hostname && shift && exec "$@"'
    car.program = ["unshare", "-mu", "sh", "-c", enter, car.world.write("hostname", static), transient,
                   "env", "-u", "container", "-u", "KUBERNETES_SERVICE_HOST", *variables, binary]
    status = car.start().wait(lambda status: status["enrollments"][0]["state"] == "enrolled")
    return status["enrollments"][0].get("warning")


def test_only_a_new_static_host_name_pauses_pulls(world):
    car = Fleet(world).vehicle("car1")
    assert boot_on_host(car, "host1\n", "host1") is None
    for unchanged in (("# a comment\n\n host1\r\n", "dhcp-17"), ("", "dhcp-17"), ("localhost\n", "dhcp-17"),
                      ("3f9c0a17be42\n", "3f9c0a17be42"), ("pod\n", "pod", "container=podman"),
                      ("car-5d9f7-x2x8k\n", "car-5d9f7-x2x8k", "KUBERNETES_SERVICE_HOST=127.0.0.1"),
                      ("car1\n", "car1")):
        assert boot_on_host(car, *unchanged) is None, unchanged
    assert "renamed to host2, so its pulls are paused" in boot_on_host(car, "host2\n", "host1")
    assert "keeps its enrolled name" in boot_on_host(car, "host1\n", "dhcp-17", more="on_rename = warn\n")
    assert car.status()["bridges"][0]["stalled"] == 0


@lib.long
def test_first_start_after_the_last_release_records_the_name_anew(world):
    fleet = Fleet(world)
    car = fleet.vehicle("car1")
    assert boot_on_host(car, "host1\n", "host1", binary=releases.binary(world)) is None
    lib.until(fleet.first.vehicle_metrics, lambda found: list(found) == ["car1"] and found["car1"]["state"] == "up")
    assert "keeps its enrolled name" in boot_on_host(car, "host2\n", "host2")
    fleet.send("cmd/car1", "go")
    car.expect("go")
    assert boot_on_host(car, "host2\n", "host2") is None
    assert "paused" in boot_on_host(car, "host3\n", "host3")


def test_warnings_come_and_go_without_a_bridge(world):
    fleet = Fleet(world)
    car = fleet.vehicle("car1")

    def name(text):
        world.write("car1.conf", f'[node]\nname = {text}\n[peer "depot"]\nticket = {car.settings["ticket"]}\n')
        return car
    name("host1").start().wait(lambda status: status["enrollments"][0]["state"] == "enrolled")
    for text, warnings in ("host2", ["renamed"]), ("car1", []), ("host3", ["renamed"]):
        name(text).command("reload").ends(lib.OK)
        fleet.wait_row("car1", warnings=warnings)
    fleet.first.stop().start()
    fleet.wait_row("car1", state="up", warnings=["renamed"])
    name("host1").stop().start()
    fleet.wait_row("car1", state="up", warnings=[])
    car.stop()
    fleet.wait_row("car1", state="offline", warnings=[], vehicle=False)


def test_agent_with_a_new_key_is_shown(world):
    fleet = Fleet(world)
    car = fleet.vehicle("car1").start()
    fleet.send("cmd/car1", "unlock", "reboot")

    def read(key, durable):
        return world.twofold("sub", "-i", world.key(key), car.uri, "cmd", "--durable", durable, "--from", "first",
                             "--wait-for-channel", "-n", "1").ends(lib.OK)[0].strip()
    assert [read("a", "agent"), read("a", "agent"), read("b", "logger")] == [b"unlock", b"reboot", b"unlock"]
    assert "durable_key_changed" not in car.relay.err.text()
    assert read("b", "agent") == b"unlock"
    car.relay.err.wait_match("event=durable_key_changed .*'agent'")
    fleet.wait_row("car1", warnings=["durable_key_changed"])


def test_new_ticket_says_that_it_keeps_the_key(world):
    fleet = Fleet(world)
    car = fleet.vehicle("car1").start()
    key = fleet.wait_row("car1", state="up", store="ok")["id"]
    car.configure(ticket=fleet.first.ticket("car1", "--replace")).command("reload").ends(lib.OK)
    for end in car, fleet.first:
        end.relay.err.wait_match("event=key_kept name=car1 .*delete its key file")
    pathlib.Path(car.data, "key").unlink()
    car.configure(ticket=fleet.first.ticket("car1", "--replace"))
    park(fleet, car)
    car.start()
    assert fleet.wait_row("car1", state="up", warnings=[])["id"] != key and "key_kept" not in car.relay.err.text()


def test_vehicle_is_absent_after_two_weeks_and_an_operator_is_not(world):
    clock = machine.control(world)
    fleet = Fleet(world)
    car = fleet.vehicle("car1").start()
    park(fleet, car)
    for days, absent in (13, False), (15, True):
        clock.stepped_s = days * 24 * machine.HOUR
        fleet.first.stop().start()
        fleet.wait_row("car1", absent=absent)
        fleet.wait_metrics(absent_peers=int(absent))
    car.start()
    fleet.wait_metrics(absent_peers=0)


fleet_life.on_both_stores(globals())
releases.allow_build_time(globals())
lib.main(globals())
