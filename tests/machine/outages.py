"""Two power cuts, each with a boot without a clock battery. A boot is slow, so several tests examine each of them."""
import dataclasses
import time
from collections.abc import Iterator
from pathlib import Path

import card
from debian_root import finish, start
from depot import messages_in
from guest import LOG_PORT
from vehicle import Vehicle, once, running, with_keeper

import lib
import manual

LEAST_LAG_SECONDS = 60  # the relay corrects no smaller one
EXPIRY_SECONDS = 60     # more than the guest's own clock counts for the outage, unless the host is busy
OFF_SECONDS = EXPIRY_SECONDS + 10
LOAD_SIZE = 3000        # a message spans several sectors, so that a cut can tear it
ACKS_BEFORE_CUT = 300


@dataclasses.dataclass
class Outage:
    vehicle: Vehicle
    channel: str                  # below up/, of the publisher that ran until the cut
    recording: card.Recording     # its progress is the number of that publisher's acks
    acks: int = 0
    published_between: tuple[float, float] = (0, 0)  # the true time of the message to up/clock/`channel`


def count_acks(vehicle: Vehicle) -> int:
    return vehicle.log.read_bytes().count(b"\n")


def start_load(vehicle: Vehicle, channel: str) -> Outage:
    recording = vehicle.card.record(lambda: count_acks(vehicle))
    vehicle.send(f"twofold pub local up/{channel} --count 1000000 --size {LOAD_SIZE} --rate 20 --json >{LOG_PORT}")
    return Outage(vehicle, channel, recording)


def start_archive(vehicle: Vehicle) -> None:
    vehicle.run("loginctl enable-linger pi")
    vehicle.as_user("mkdir -p .config/systemd/user; twofold pub local readings 0")
    vehicle.save("/home/pi/.config/systemd/user/archive.service", manual.block("# archive.service"))
    vehicle.wait_for("systemctl is-active user@1000")
    vehicle.as_user("systemctl --user enable --now archive")
    vehicle.wait_for("grep 0 /home/pi/readings.log")
    vehicle.run("sync")
    vehicle.send("seq 1000000 | twofold pub local readings --rate 10")


def cut_and_boot(outage: Outage, has_cable: bool) -> None:
    """The depot and NTP must be away. Ends with a message that the vehicle stamps with its wrong clock."""
    vehicle = outage.vehicle
    acks = count_acks(vehicle)
    lib.until(lambda: count_acks(vehicle) >= acks + ACKS_BEFORE_CUT)
    vehicle.cut_power()
    outage.acks = count_acks(vehicle)
    time.sleep(OFF_SECONDS)
    vehicle.boot(has_clock_battery=False, has_cable=has_cable)
    vehicle.wait_for_relay()
    assert vehicle.clock_lag() > LEAST_LAG_SECONDS
    before = time.time()
    vehicle.run(f"twofold pub local up/clock/{outage.channel} now")
    outage.published_between = (before, time.time())


@once
def depot_before_ntp() -> Outage:
    """After this boot, the cable is in, and the vehicle has the depot's time long before its own clock is set."""
    vehicle = with_keeper()
    start_archive(vehicle)
    with vehicle.network.without_ntp():
        with vehicle.network.without_depot():
            outage = start_load(vehicle, "first")
            vehicle.run(f"twofold pub local up/live --expires {EXPIRY_SECONDS}s expired\n"
                        "twofold pub local up/live --expires 1d alive")
            cut_and_boot(outage, has_cable=True)
        vehicle.depot.received("live", "alive")
        vehicle.depot.received("clock/first", "now")
    vehicle.wait_for_clock()
    return outage


@once
def ntp_before_depot() -> Outage:
    """After this boot, the cable is out, and NTP steps the clock before the vehicle reaches the depot."""
    vehicle = running()
    vehicle.depot.run("pub", "depot", "cmd/car7", "--expires", f"{EXPIRY_SECONDS}s", "expired")
    vehicle.depot.run("pub", "depot", "cmd/car7", "--expires", "1d", "alive")
    vehicle.wait_for("twofold cat local cmd | grep alive")
    vehicle.run("sync")
    with vehicle.network.without_depot():
        with vehicle.network.without_ntp():
            outage = start_load(vehicle, "second")
            cut_and_boot(outage, has_cable=False)
        vehicle.wait_for_clock()
    return outage


def load_in(world: lib.World, image: Path, channel: str) -> list[str]:
    """Recovers the file system and the store as a boot would, and returns the channel's messages."""
    status = start(world, "e2fsck", "-p", image).wait()
    assert status in (0, 1), f"e2fsck exited with {status}"  # 1: it has corrected something
    finish(start(world, "sh", "-c", "rm -rf cut; mkdir -m 700 cut; debugfs -R 'rdump /store cut' \"$0\"; "
                 "chown -R 0:0 cut", image))
    relay = world.relay(data="cut")
    reader = world.twofold("cat", "-i", world.key("sub"), relay.uri, f"up/{channel}", "--json")
    reader.wait()  # it fails after an early cut, when the channel does not exist yet
    relay.kill()
    assert not relay.events("store_damaged"), relay.err.tail()
    messages = messages_in(reader.out.text())
    gaps = [message for message in messages if "body" not in message]
    assert not gaps, f"the store has lost messages: {gaps!s:.500}"
    return [message["body"] for message in messages]


def replay(world: lib.World, outage: Outage, count: int) -> Iterator[tuple[int, list[str]]]:
    """Cuts the power at `count` earlier moments, and yields the number of acks and the stored messages of each."""
    image = Path(world.path("cut.img"))
    for acks in outage.recording.cuts(count, image):
        yield acks, load_in(world, image, outage.channel)
