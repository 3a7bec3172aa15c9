"""Files in both directions, through a power cut. The vehicle's folder is on the card."""
import os
import re
from pathlib import Path

import card
from debian_root import finish, start
from guest import LOG_PORT
from vehicle import Vehicle

import lib
from file_folders import File, Folder, make_file, sha256_of, visible_files

FOLDER = "/var/lib/twofold/in"
SIZE = 2_500_000
DOWNLOADS, UPLOADS = 20, 10
BEFORE_CUT = 4  # files of each direction
RECEIVE = f"twofold receive local 'files/*' {FOLDER} --report ops/received"
SEND = "twofold send local ops/files /root/out/*"

Hashes = dict[str, str]  # by path below a folder


def hashes_in(listing: str) -> Hashes:
    """From the output of sha256sum."""
    return {path: digest for digest, path in re.findall(r"(?m)^(\w{64})  (.*)$", listing)}


def hashes_on_card(world: lib.World, image: Path) -> Hashes:
    """Recovers the file system as a boot would."""
    status = start(world, "e2fsck", "-p", image).wait()
    assert status in (0, 1), f"e2fsck exited with {status}"  # 1: it has corrected something
    finish(start(world, "sh", "-c", "rm -rf cut; mkdir cut; debugfs -R 'rdump /in cut' \"$0\"", image))
    folder = world.path("cut/in")
    return {path: sha256_of(os.path.join(folder, path)) for path in visible_files(folder)}


class Transfers:
    def __init__(self, vehicle: Vehicle, world: lib.World) -> None:
        self.vehicle, self.office = vehicle, vehicle.depot.world
        self.downloads = [make_file(world, f"{number}.img", SIZE) for number in range(DOWNLOADS)]
        listing = vehicle.run(f"mkdir out; cd out; head -c {UPLOADS * SIZE} /dev/urandom | split -b {SIZE}\n"
                              "sync; sha256sum *")
        self.uploads = [File("", name, SIZE, digest) for name, digest in hashes_in(listing).items()]
        self.folder = Folder(world.path("uploads"))
        self.folder.announce(*self.uploads)
        self.receiver = self.office.twofold("receive", "depot", "ops/*/files", self.folder.path)

    def printed(self, pattern: str) -> list[str]:
        """A boot empties the log."""
        return re.findall(pattern + r"\r?\n", self.vehicle.log.read_text())

    def received(self) -> list[str]:
        return self.printed(FOLDER + r"/(\S+)")

    def sent(self) -> list[str]:
        return self.printed(r"sent \w{12} (\S+)")

    def cut_power(self) -> card.Recording:
        """The recording's progress is the number of files that the receiver has printed."""
        recording = self.vehicle.card.record(lambda: len(self.received()))
        self.vehicle.send(f"{RECEIVE} >{LOG_PORT}")
        self.vehicle.depot.run("send", "depot", "files/all", *(file.path for file in self.downloads))
        lib.until(lambda: len(self.received()) >= BEFORE_CUT)
        self.vehicle.send(f"{SEND} >{LOG_PORT}")
        lib.until(lambda: len(self.sent()) >= BEFORE_CUT)
        self.vehicle.cut_power()
        return recording

    def hashes_on_vehicle(self) -> Hashes:
        return hashes_in(self.vehicle.run(f"cd {FOLDER}; sha256sum all/*"))

    def check_downloads(self, found: Hashes, reported: list[str]) -> None:
        whole = {f"all/{file.name}": file.sha256 for file in self.downloads}
        assert [path for path in found if found[path] != whole.get(path)] == [], "these files are partial"
        assert [path for path in reported if path not in found] == [], "these files were reported, and are missing"

    def finish(self, sent: list[str]) -> None:
        """Files that were reported as sent must arrive without their originals."""
        self.vehicle.run(f"cd out; rm {' '.join(sent)}; systemd-run --unit receiver --setenv HOME {RECEIVE}")
        try:
            if len(sent) < UPLOADS:
                self.vehicle.run(SEND)
            self.folder.wait_for(self.receiver, "car7", *self.uploads)
            assert len(self.folder.contents()) == UPLOADS
            reports = {f"ok {file.sha256[:12]} all/{file.name}" for file in self.downloads}
            lines = lib.until(lambda: set(self.vehicle.depot.run("cat", "depot", "ops/car7/rec*").splitlines()),
                              lambda lines: lines >= reports or lines - reports)
            assert lines == reports
            self.check_downloads(self.hashes_on_vehicle(), [f"all/{file.name}" for file in self.downloads])
        finally:
            self.receiver.kill()
            self.vehicle.run("systemctl stop receiver")
