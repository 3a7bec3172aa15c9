"""The cases of test_client_rules.py in which a spool meets an ordinary event. Each takes the names of the installed
`pub` programs. A program's name is also its channel, and NAME.out is its spool."""
import os
import signal
import subprocess
from pathlib import Path

import lib
import machine
import postgres
import releases
import reloading
from releases import lines


class Sensors:
    def __init__(self, world, names, uri, folder="."):
        self.world, self.names, self.uri, self.folder = world, names, uri, folder
        self.use_key("pub")

    def use_key(self, key):
        self.remote = key
        uri = self.uri + ("&" if "?" in self.uri else "?") + "redial-max=1s"
        self.world.twofold("remote", "rm", key).wait()
        self.world.twofold("remote", "add", key, uri, "-i", self.world.key(key)).ends(lib.OK)

    def spool(self, name):
        return Path(self.world.folder, self.folder, name + ".out")

    def start(self, name, stdin, *flags, program=None, channel=None):
        command = ["./" + (program or name), channel or name, "--spool", self.spool(name), *flags]
        sensor = lib.Program(command, subprocess.PIPE, {**self.world.env, "TWOFOLD_URI": self.remote},
                             self.world.folder)
        self.world.programs.append(sensor)
        feed(sensor, stdin)
        return sensor

    def start_all(self, first, last, *flags):
        return [self.start(name, lines(first, last), *flags) for name in self.names]

    def await_spooled(self, name, number):
        command = ["grep", "-rqs", f"line-{number}", self.spool(name)]
        lib.until(lambda: subprocess.run(command, check=False).returncode == 0)

    def leave(self, first, last, ending=signal.SIGKILL):
        """Each program spools these lines, and is then stopped."""
        for name, sensor in zip(self.names, self.start_all(first, last)):
            self.await_spooled(name, last)
            sensor.signal(ending)
            sensor.wait()

    def check(self, relay, last):
        for name in self.names:
            assert postgres.cat(self.world, relay, name) == lines(1, last), name

    def await_stored(self, relay, last):
        for name in self.names:
            self.world.sub(relay.uri, name, "--from", "first", "-n", str(last)).ends(lib.OK)


def feed(sensor, data):
    sensor.process.stdin.write(data)
    sensor.process.stdin.flush()


def finish(sensors, status=lib.OK):
    """Ends their input, and returns what they said."""
    for sensor in sensors:
        sensor.process.stdin.close()
    return [sensor.ends(status)[1] for sensor in sensors]


def offline(world, names):
    """Returns the sensors, and a function that starts their relay."""
    relay = world.relay()
    relay.kill()
    return Sensors(world, names, relay.uri), lambda: world.relay(listen=relay.address)


def outlasts_a_week_offline_and_a_wrong_clock(world, names):
    sensors, start_relay = offline(world, names)
    real = dict(world.env)
    clock = machine.control(world)
    clock.stepped_s = -3650 * machine.DAY
    sensors.leave(1, 3)
    running = sensors.start_all(4, 5)
    for name in names:
        sensors.await_spooled(name, 5)
    clock.stepped_s, clock.passed_s = 0, 7 * machine.DAY
    world.env = real
    relay = start_relay()
    finish(running)
    sensors.check(relay, 5)


def follows_a_replaced_key_and_relay(world, names):
    sensors, _ = offline(world, names)
    sensors.leave(1, 3)
    relay = world.relay(data="replaced")
    sensors.uri = relay.uri
    for key, owner in ("pub", "the relay"), ("sub", "the identity"):
        sensors.use_key(key)
        for err in finish(sensors.start_all(1, 0), lib.USAGE):
            assert "belongs to " + owner in err and "spool_move" in err.replace("-", "_"), err
    finish(sensors.start_all(4, 4, "--spool-move"))
    sensors.use_key("pub")  # an empty spool belongs to nobody
    finish(sensors.start_all(5, 5))
    sensors.check(relay, 5)


def is_not_held_up_by_a_refused_neighbor(world, names):
    rights = reloading.OPEN + '[channel "noisy/*"]\nread = any\n{}[channel "*"]\nread = any\nwrite = any\n'
    relay = reloading.Relay(world, "relay", rights.format(""))
    sensors = Sensors(world, names, relay.uri)
    finish([sensors.start(name, lines(1, 40), program="c", channel="noisy/" + name) for name in names], lib.REFUSED)
    running = sensors.start_all(1, 3)
    sensors.await_stored(relay, 3)
    for name, sensor in zip(names, running):
        sensor.err.wait_for("noisy/" + name)
        sensor.kill()
    relay.reload(rights.format("write = any\n"))
    finish([sensors.start(name, b"", channel="noisy/" + name) for name in names])
    sensors.check(relay, 3)
    assert all(postgres.cat(world, relay, "noisy/" + name) == lines(1, 40) for name in names)


def goes_on_when_another_program_fills_the_disk(world, names):
    relay = world.relay()
    with machine.small_disk(world, "4m"):
        sensors = Sensors(world, names, relay.uri, "disk")
        running = sensors.start_all(1, 1)
        sensors.await_stored(relay, 1)
        machine.fill_disk(world)
        relay.kill()
        for name, sensor in zip(names, running):
            feed(sensor, lines(2, 900))  # one by one, they take most of the reserve
            sensors.await_spooled(name, 900)
        relay = world.relay(listen=relay.address)
        sensors.await_stored(relay, 900)
        for sensor in running:
            feed(sensor, lines(901, 1300))  # these need the room of acked ones
        finish(running)
        subprocess.run(["mount", "-o", "remount,ro", world.path("disk")], check=True)
        assert all("Read-only" in err for err in finish(sensors.start_all(1, 0), lib.NEGATIVE))
    sensors.check(relay, 1300)


def crosses_a_slow_link_with_resets(world, names):
    relay = world.relay()
    link = world.forwarder(relay, "--tcp-delay", "500", "--udp-delay", "500", "--udp-drop", "10")
    sensors = Sensors(world, names, relay.uri_via(link))
    running = sensors.start_all(1, 60)
    sensors.await_stored(relay, 1)
    for command in "stream cut", "datagram rebind", "stream heal":
        link.command(command)
    finish(running)
    sensors.check(relay, 60)


def excludes_a_second_run_and_outlasts_a_signal(world, names):
    sensors, start_relay = offline(world, names)
    sensors.leave(1, 2, signal.SIGTERM)
    running = sensors.start_all(3, 3)
    for name in names:
        sensors.await_spooled(name, 3)
    for second in sensors.start_all(1, 0):
        assert second.wait() != lib.OK and "in use" in second.err.text()
    relay = start_relay()
    finish(running)
    sensors.check(relay, 3)


def follows_a_cluster_through_restarts(world, names):
    def run(world, start):
        database = start()
        first, second = postgres.relays(world, database.url, 2)
        sensors = Sensors(world, names, postgres.any_of(first, second))
        running = sensors.start_all(1, 20)
        sensors.await_stored(second, 1)
        first.kill()
        database.stop()
        for name, sensor in zip(names, running):
            feed(sensor, lines(21, 40))
            sensors.await_spooled(name, 40)
        database.start()
        finish(running)
        sensors.check(second, 40)
    postgres.with_servers(run)(world)


def hand_over(world, pairs):
    """In each pair, the first program leaves messages, and the second adds one and sends them all."""
    sensors, start_relay = offline(world, ["-".join(pair) for pair in pairs])
    for name, (writer, _) in zip(sensors.names, pairs):
        sensor = sensors.start(name, lines(1, 60), program=writer)
        sensors.await_spooled(name, 60)
        sensor.kill()
    relay = start_relay()
    for name, (_, reader) in zip(sensors.names, pairs):
        finish([sensors.start(name, lines(61, 61), program=reader)])
    sensors.check(relay, 61)


def is_drained_by_every_other_program(world, names):
    hand_over(world, [(writer, reader) for writer in names for reader in names if writer != reader])


def keeps_the_order_of_a_channel_in_both_layouts(world, names):
    sensors, start_relay = offline(world, names)
    for name in names:
        for spool, first in (name + "-older", 1), (name, 3):
            sensor = sensors.start(spool, lines(first, first + 1), program="shell", channel=name)
            sensors.await_spooled(spool, first + 1)
            sensor.kill()
        os.rename(sensors.spool(name + "-older"), sensors.spool(name) / f"{name}.spool")
    sensors.leave(5, 6)
    relay = start_relay()
    finish(sensors.start_all(7, 7))
    sensors.check(relay, 7)


def of_every_release_is_drained(world, names):
    """The spools of `pub`, from the fixtures. test_compat.py has those of the libraries."""
    for commit in releases.ARCHIVES.values():
        for name in names:
            folder = Path(world.path(f"{commit}-{name}"))
            folder.mkdir()
            subprocess.run(["tar", "-xf", f"{releases.ROOT}/tests/compat/{commit}.tar.xz", "-C", folder], check=True)
            relay = world.relay("--accept", "any", allow=(), data=folder / "clean")
            sensors = Sensors(world, [name], relay.uri, folder)
            (folder / "spool").rename(sensors.spool(name))
            sensors.remote = folder.name
            world.twofold("remote", "add", folder.name, relay.uri, "-i", folder / "pub.key").ends(lib.OK)
            finish([sensors.start(name, lines(51, 51), channel="spooled")])
            assert postgres.cat(world, relay, "spooled") == lines(1, 51)
            relay.kill()


EVENTS = [outlasts_a_week_offline_and_a_wrong_clock, follows_a_replaced_key_and_relay,
          is_not_held_up_by_a_refused_neighbor, goes_on_when_another_program_fills_the_disk,
          crosses_a_slow_link_with_resets, excludes_a_second_run_and_outlasts_a_signal,
          follows_a_cluster_through_restarts]
LAYOUTS = [is_drained_by_every_other_program, keeps_the_order_of_a_channel_in_both_layouts]
LONG = [crosses_a_slow_link_with_resets, follows_a_cluster_through_restarts]
