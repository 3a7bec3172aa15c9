"""Follows the manual on a whole virtual machine (README.md). The tests share one guest, so their order matters."""
import base64
import os
import socket
import sys
import time
from pathlib import Path

sys.path += [str(Path(__file__).resolve().parents[1] / folder) for folder in ("integration", "interop")]

import files  # noqa: E402
import lib  # noqa: E402
import outages  # noqa: E402
from launch import main  # noqa: E402
from network import DEPOT_ADDRESSES  # noqa: E402
from vehicle import CABLE_ADDRESS, CONFIG, booted, running, systemd_run_line, with_keeper  # noqa: E402

BATCH_BYTES = 100_000  # far more than the pings of an unused uplink
REPLAYED_CUTS = 15     # of each outage
SLEEP_SECONDS = 30
CLOCK_TOLERANCE_SECONDS = 20  # a measured lag includes the delay of a packet; the error without it is over a minute
MQTT_CONNECT, MQTT_ACCEPTED = b"\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00", b"\x20\x02\x00\x00"


def numbers(first, last):
    return [str(number) for number in range(first, last + 1)]


def publish_batch(car):
    """Publishes bytes that do not compress, and returns the label that follows them."""
    label = base64.b32encode(os.urandom(10)).decode()
    car.run(f"(head -c {BATCH_BYTES} /dev/urandom | base64 -w 4000; echo {label}) | twofold pub local up/batches")
    return label


def uplinks_of_a_batch(car):
    before = {tap: car.network.bytes_from(tap) for tap in ("wifi", "modem")}
    car.depot.received("batches", publish_batch(car))
    return {tap for tap, count in before.items() if car.network.bytes_from(tap) - count > BATCH_BYTES / 4}


def wait_for_wifi_alone(car):
    lib.until(lambda: uplinks_of_a_batch(car), lambda uplinks: uplinks == {"wifi"})


def check_mqtt_on_the_cable():
    with socket.create_connection((CABLE_ADDRESS, 1883)) as client:
        client.sendall(MQTT_CONNECT)
        assert client.recv(len(MQTT_ACCEPTED), socket.MSG_WAITALL) == MQTT_ACCEPTED


def check_load(bodies, acks, where):
    assert len(bodies) >= acks, f"{where}: {acks} messages were acked, but only {len(bodies)} are there"
    assert bodies == [number.ljust(outages.LOAD_SIZE, ".") for number in numbers(1, len(bodies))], where


def check_acked_messages(world, outage):
    outage.vehicle.run(f"twofold pub local up/{outage.channel} end")
    check_load(outage.vehicle.depot.bodies(outage.channel, "end")[:-1], outage.acks, "at the depot")
    cuts = list(outages.replay(world, outage, REPLAYED_CUTS))
    for acks, bodies in cuts:
        check_load(bodies, acks, "after a replayed cut")
    assert len(cuts) >= REPLAYED_CUTS


def check_time_of_reading(outage):
    reading, = outage.vehicle.depot.received(f"clock/{outage.channel}", "now")
    earliest, latest = outage.published_between
    stamp = reading["source_time"] / 1000
    assert earliest - CLOCK_TOLERANCE_SECONDS < stamp < latest + CLOCK_TOLERANCE_SECONDS, f"{stamp - earliest} s off"


def archived_readings(car):
    car.run("twofold pub local readings end")
    car.wait_for("tail -n 1 /home/pi/readings.log | grep -x end")
    return car.run("cat /home/pi/readings.log").splitlines()


def log_in(car):
    """The depot may still list the session of a relay that has ended."""
    car.depot.received("batches", publish_batch(car))
    lib.until(lambda: car.depot.world.twofold("ping", "car7@depot", "-n", "1").wait() in (lib.OK, lib.DEGRADED))
    assert car.depot.ssh("echo in").ends(lib.OK)[0] == b"in\n"


def test_upgrade_from_the_last_release_through_twofolds_own_login(_world):
    car = booted()
    car.as_user("sudo dpkg -i released.deb")
    car.start_relay()
    car.run("seq 100 | twofold pub local up/upgrade")
    car.depot.received("upgrade", "100")
    old_pid = car.unit("twofold", "MainPID")
    car.depot.ssh(systemd_run_line("dpkg -i")).wait()  # the restart may end the login first
    car.wait_for_restart("twofold", old_pid)
    car.wait_for("! pgrep -x dpkg")
    assert car.run("dpkg --audit") == ""
    assert car.run("/proc/$(systemctl show twofold --value -p MainPID)/exe version").split()[:2] == \
        car.depot.run("version").split()[:2]
    car.run("seq 101 200 | twofold pub local up/upgrade")
    assert car.run("twofold cat local up/upgrade").split() == numbers(1, 200)
    assert car.depot.bodies("upgrade", "200") == numbers(1, 200)
    log_in(car)


def test_modem_replaces_wifi_until_it_returns(_world):
    car = running()
    wait_for_wifi_alone(car)
    with car.stopped("access-point"):
        assert uplinks_of_a_batch(car) == {"modem"}
    wait_for_wifi_alone(car)


def test_replugged_modem_carries_the_backlog(_world):
    car = running()
    with car.stopped("access-point"):
        with car.without_modem():
            car.run("seq 100 | twofold pub local up/replug")
        assert car.depot.bodies("replug", "100") == numbers(1, 100)


def test_depot_is_found_by_systemd_resolved_and_reached_by_ipv6_alone(_world):
    car = running()
    with car.without_modem():
        car.run("nmcli connection modify --temporary yard ipv4.method disabled; nmcli --wait 0 connection up yard")
        try:
            car.wait_for("! ip -4 route show default | grep via")
            car.run("resolvectl flush-caches; systemctl restart twofold")
            assert "nameserver 127.0.0.53" in car.run("cat /etc/resolv.conf")
            assert uplinks_of_a_batch(car) == {"wifi"}
            car.wait_for("ss -Hn6 --udp --all --processes | grep twofold && ss -Hn6 --tcp dport 7420 | grep ESTAB")
        finally:
            car.run("nmcli connection modify --temporary yard ipv4.method auto; nmcli --wait 0 connection up yard")


def test_suspend_counts_for_expiry_and_loses_nothing(_world):
    car = running()
    pid = car.unit("twofold", "MainPID")
    with car.network.without_depot():
        car.run(f"twofold pub local up/suspend --expires {SLEEP_SECONDS - 5}s expired\n"
                "twofold pub local up/suspend alive")
        car.suspend()
        car.depot.run("pub", "depot", "settings", "sent during the suspend")
        time.sleep(SLEEP_SECONDS)
        car.wake()
    assert car.depot.bodies("suspend", "alive") == ["alive"]
    car.wait_for("twofold cat local settings | grep 'during the suspend'")
    assert car.unit("twofold", "MainPID") == pid
    car.run("systemctl restart access-point")  # it has slept with the guest, and does not resume by itself
    wait_for_wifi_alone(car)


def test_only_the_users_of_the_group_use_the_service(_world):
    car = running()
    car.as_user("twofold pub local up/users pi")
    car.depot.received("users", "pi")
    car.run("useradd --create-home guest")
    as_guest = "runuser -u guest -- env HOME=/home/guest twofold pub local up/users guest 2>&1"
    car.as_user(car.run(as_guest, lib.REFUSED).partition("run: ")[2])
    car.run(as_guest)
    assert car.depot.bodies("users", "guest") == ["pi", "guest"]


def test_vehicle_with_a_typo_in_its_file_can_be_reached_after_a_restart(_world):
    car = running()
    car.run(f"rm -f /etc/default/twofold; cp {CONFIG} /tmp/good.conf; echo 'max_byte = 1MiB' >>{CONFIG}")
    try:
        car.run("systemctl restart twofold")
        assert "the last good file" in car.as_user("sudo twofold status || true")
        log_in(car)
    finally:
        car.run(f"cp /tmp/good.conf {CONFIG}; systemctl restart twofold")


def test_commands_under_sudo_name_the_service(_world):
    car = running()
    assert "ready" in car.as_user("sudo twofold status")
    assert "--data /var/lib/twofold" in car.as_user("sudo twofold backup /tmp/own || true")
    assert " messages" in car.as_user("sudo twofold backup --data /var/lib/twofold /tmp/backup")
    with car.stopped("twofold"):
        assert "the service is stopped" in car.as_user("sudo twofold status", lib.UNREACHABLE)


def test_reason_for_a_failed_start_is_an_error_in_the_journal(_world):
    car = running()
    car.save("/etc/twofold/mistyped.conf", "[node]\nacept = any\n")
    car.run("install -m 600 /dev/null /etc/twofold/unreadable.conf")
    for name, reason in ("mistyped", "acept"), ("unreadable", "Permission denied"):
        car.run(f"systemctl start twofold@{name}", 1)
        car.wait_for(f"journalctl -t twofold | grep {name}.conf")
        errors = car.run("journalctl -t twofold -p err").splitlines()
        assert any(f"{name}.conf" in line and reason in line for line in errors), errors
        car.run(f"systemctl stop twofold@{name}")


def test_keeper_runs_beside_the_relay_and_an_upgrade_restarts_both(_world):
    car = with_keeper()
    car.depot.wait_row("keeper", joined=True)
    pids = {unit: car.unit(unit, "MainPID") for unit in ("twofold", "twofold@keeper")}
    car.as_user("sudo systemctl reload twofold@keeper; sudo dpkg -i twofold_current.deb")
    for unit, pid in pids.items():
        assert car.unit(unit, "MainPID") not in (pid, "0"), unit
    assert car.as_user("twofold cat local:7422 all/notes") == "kept\n"
    log_in(car)


def test_acked_messages_survive_power_cuts(world):
    check_acked_messages(world, outages.depot_before_ntp())


def test_depots_clock_corrects_the_time_of_a_reading(_world):
    check_time_of_reading(outages.depot_before_ntp())


def test_message_that_expired_while_the_power_was_off_is_not_sent(_world):
    assert outages.depot_before_ntp().vehicle.depot.bodies("live", "alive") == ["alive"]


def test_address_that_comes_late_leaves_no_warning(_world):
    car = outages.depot_before_ntp().vehicle
    assert "event=fallback" not in car.run("journalctl --boot -u twofold")
    car.depot.wait_row(warnings=[])
    check_mqtt_on_the_cable()


def test_archive_has_every_reading_after_a_power_cut(_world):
    car = outages.depot_before_ntp().vehicle
    archived = set(archived_readings(car))
    stored = car.run("twofold cat local readings").splitlines()
    assert len(stored) > 2 and [reading for reading in stored if reading not in archived] == []


def test_archive_has_no_error_text(_world):
    car = outages.depot_before_ntp().vehicle
    with car.stopped("twofold"):
        car.as_user("systemctl --user restart archive")
        car.wait_for("journalctl _UID=1000 --boot | cat - /home/pi/readings.log | grep 'sub: waiting'")
    assert [line for line in archived_readings(car) if "twofold" in line] == []


def test_keeper_returns_after_a_boot(_world):
    car = outages.depot_before_ntp().vehicle
    car.wait_for("systemctl is-active twofold@keeper")
    assert car.as_user("twofold cat local:7422 all/notes") == "kept\n"
    car.depot.wait_row("keeper", joined=True)


def test_acked_messages_survive_further_power_cuts(world):
    check_acked_messages(world, outages.ntp_before_depot())


def test_step_by_ntp_corrects_the_time_of_a_reading(_world):
    check_time_of_reading(outages.ntp_before_depot())


def test_command_that_expired_while_the_power_was_off_is_not_delivered(_world):
    car = outages.ntp_before_depot().vehicle
    assert car.run("twofold sub local cmd --from first -n 1 2>/dev/null") == "alive\n"


def test_loose_cable_stops_only_its_own_listener(_world):
    car = outages.ntp_before_depot().vehicle
    assert f"{CABLE_ADDRESS}:1883 is missing" in car.as_user("sudo twofold status")
    car.run("twofold pub local up/cable recorded; : </dev/tcp/127.0.0.1/1883")
    car.depot.received("cable", "recorded")
    car.depot.wait_row(warnings=["address_missing"])
    car.set_cable(True)
    car.depot.wait_row(warnings=[])
    check_mqtt_on_the_cable()


def test_reported_files_are_whole_after_a_power_cut_and_the_rest_arrives(world):
    car = running()
    transfers = files.Transfers(car, world)
    recording = transfers.cut_power()
    received, sent = transfers.received(), transfers.sent()
    print(f"    before the cut, {len(received)} files were received and {len(sent)} were sent")
    cuts = 0
    for count in recording.cuts(REPLAYED_CUTS, Path(world.path("cut.img"))):
        transfers.check_downloads(files.hashes_on_card(world, Path(world.path("cut.img"))), received[:count])
        cuts += 1
    assert cuts >= REPLAYED_CUTS
    car.boot()
    car.wait_for_relay()
    transfers.check_downloads(transfers.hashes_on_vehicle(), received)
    transfers.finish(sent)


def test_service_starts_on_a_read_only_root(_world):
    car = running()
    # For the next boot. A check of the file system would repair the error below, and then reboot.
    car.run("sed -i '/vda/c /dev/vda / ext4 ro 0 0' /etc/fstab")
    # systemd-resolved cannot start while /tmp is read-only.
    car.run(f"echo {DEPOT_ADDRESSES[0]} depot.example >>/etc/hosts; sync")
    log_in(car)
    old_pid = car.unit("twofold", "MainPID")
    car.run("echo test >/sys/fs/ext4/vda/trigger_fs_error")
    car.wait_for("! touch /tmp/file")
    car.depot.ssh(systemd_run_line("store repair")).wait()  # the stop may end the login first
    car.wait_for_restart("twofold", old_pid)
    log_in(car)
    car.shut_down()
    car.boot()
    car.wait_for_relay()
    assert "Read-only file system" in car.run("touch /tmp/file", 1)
    log_in(car)


if __name__ == "__main__":
    main(globals())
