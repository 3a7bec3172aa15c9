"""What the systemd service needs from the program and its unit. tests/machine runs them on a whole system."""
import os
import pathlib
import socket
import subprocess

import lib
import machine
import manual
import releases
from fleet_life import Fleet


def test_commands_under_sudo_name_the_service(world):
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True).returncode != 0:
        raise lib.Skip("it needs a mount namespace of its own")

    def sudo(*arguments):
        script = 'mount --bind lib /var/lib && exec "$@"'
        return releases.run(world, "unshare", "--mount", "sh", "-c", script, "sh", lib.TWOFOLD, *arguments)

    own = world.path(".local/state/twofold")
    relay = world.relay(data="lib/twofold")
    sudo("status").succeeds()
    machine.stop(relay)
    assert "the service is stopped" in sudo("status").ends(lib.UNREACHABLE)[1]
    advice = f"reading the store in {own}; for that of the service, add --data /var/lib/twofold"
    assert advice in sudo("backup", "missing").ends(lib.NEGATIVE)[1]
    sudo("backup", "--data", "/var/lib/twofold", "copy").succeeds()
    assert f"writing the store in {own}" in sudo("restore", "copy").ends(lib.OK)[1]
    assert advice in sudo("backup", "second").ends(lib.OK)[1]
    world.relay(data=own)
    sudo("status").succeeds()


def test_reason_for_a_failed_start_is_an_error_in_the_journal(world):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        rows = {"the port is taken": f"[listen]\naddress = 127.0.0.1:{taken.getsockname()[1]}\n",
                "peerz": "[limits]\npeerz = 5\n"}
        for reason, text in rows.items():
            command = [lib.TWOFOLD, "relay", "-c", world.write("relay.conf", text + "[store]\nkind = memory\n")]
            with open(world.path("journal"), "w+") as journal:
                file = os.fstat(journal.fileno())
                env = {**world.env, "JOURNAL_STREAM": f"{file.st_dev}:{file.st_ino}"}
                subprocess.run(command, stderr=journal, env=env)
                journal.seek(0)
                assert {line[:3] for line in journal if reason in line} == {"<3>"}


def test_units_need_no_writable_root_and_keep_errors_out_of_data(_world):
    unit = pathlib.Path(releases.ROOT, "deploy/systemd/twofold.service").read_text().splitlines()
    assert "PrivateDevices=yes" not in unit and "DevicePolicy=closed" in unit
    assert "StandardError=journal" in manual.block("# archive.service").splitlines()


def test_disk_that_hangs_shows_in_the_row(world):
    fleet = Fleet(world)
    car = fleet.vehicle("car1")
    plain = dict(world.env)
    disk = machine.control(world)
    disk.moves_timers = True
    car.start()
    world.env = plain
    fleet.wait_row("car1", state="up", store="ok")
    disk.holds_syncs = 1
    pub = car.pub("up/gps", 1)

    def pass_time(status):
        disk.passed_s += 2
        return not status["ready"]

    car.wait(pass_time)
    car.relay.err.wait_for("has not completed a write for a minute")
    fleet.wait_row("car1", store="damaged")
    disk.holds_syncs = 0
    pub.ends(lib.OK)
    fleet.wait_row("car1", store="ok")


lib.main(globals())
