"""The virtual machine: its power, its devices, and a root shell in it."""
import base64
import itertools
import json
import shutil
import socket
import subprocess
import tarfile
from pathlib import Path
from typing import Any

import card
import network

import lib

CARD_SIZE = "1G"
MODEM = {"driver": "usb-net", "id": "usb-modem", "netdev": "modem", "mac": "52:54:00:00:00:02"}
# The slots give the devices their names in the guest.
DEVICES = ["virtio-net-pci,addr=4,netdev=wifi,romfile=", "virtio-net-pci,addr=5,netdev=cable,romfile=",
           "qemu-xhci,addr=6", json.dumps(MODEM), "virtio-rng-pci,addr=7", "virtio-blk-pci,addr=8,drive=root",
           "virtio-blk-pci,addr=9,drive=card", "virtio-blk-pci,addr=a,drive=files"]
# Most of these save time on an emulated processor, or tolerate its pauses.
KERNEL_OPTIONS = "console=ttyS0 quiet mitigations=off no_timer_check tsc=reliable cryptomgr.notests fsck.repair=yes"
POLL_SECONDS = 3  # each look starts programs, which takes the emulated processor from the work that is awaited
FILES_DEVICE = "/dev/vdc"
LOG_PORT = "/dev/ttyS2"  # what the guest writes here is on the host at once, and so survives a power cut


class Channel:
    """Lines to and from QEMU, which gets `far_end`."""

    def __init__(self) -> None:
        self.socket, self.far_end = socket.socketpair()
        self.lines = self.socket.makefile("rb")

    def send(self, line: str) -> None:
        self.socket.sendall(line.encode() + b"\n")

    def receive(self) -> str:
        line = self.lines.readline()
        assert line, "QEMU has ended"
        return line.decode(errors="replace").rstrip("\r\n")


class Guest:
    def __init__(self, folder: Path, image: Path, files: dict[str, Path]) -> None:
        """The guest can unpack the files from FILES_DEVICE, with tar."""
        self.folder = folder
        self.log = folder / "port.log"
        self.qemu: subprocess.Popen[bytes] | None = None
        self.job_ids = itertools.count()
        for name in ("kernel", "initrd"):
            shutil.copy(image / name, folder)
        card.copy(image / "root.img", folder / "root.img")
        subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_itable_init=0", folder / "card.img", CARD_SIZE],
                       check=True, capture_output=True)
        with tarfile.open(folder / "files.tar", "w") as archive:
            for name, path in files.items():
                archive.add(path, name)

    def command(self, date: str, card_link: socket.socket) -> list[str]:
        words = f"""qemu-system-x86_64 -accel tcg -m 768 -nodefaults -display none -no-reboot -S -rtc base={date}
            -kernel kernel -initrd initrd
            -chardev socket,id=agent,fd={self.agent.far_end.fileno()}
            -serial file:console.log -serial chardev:agent -serial file:{self.log.name}
            -chardev socket,id=monitor,fd={self.monitor.far_end.fileno()} -mon monitor,mode=control
            -drive id=root,if=none,format=raw,file=root.img,cache=unsafe
            -drive id=files,if=none,format=raw,file=files.tar,readonly=on
            -blockdev nbd,node-name=card,server.type=fd,server.str={card_link.fileno()}""".split()
        for tap in network.TAPS:
            words += ["-netdev", f"tap,id={tap},ifname={tap},script=no,downscript=no"]
        for device in DEVICES:
            words += ["-device", device]
        return [*words, "-append", KERNEL_OPTIONS]

    def boot(self, has_clock_battery: bool = True, has_cable: bool = True) -> None:
        """Returns when the shell answers, which is long before the services have started."""
        self.agent, self.monitor = Channel(), Channel()
        near_end, card_link = socket.socketpair()
        self.card = card.Card(self.folder / "card.img", near_end)
        passed = [card_link, self.agent.far_end, self.monitor.far_end]
        self.qemu = subprocess.Popen(self.command("utc" if has_clock_battery else "2000-01-01", card_link),
                                     cwd=self.folder, stdin=subprocess.DEVNULL,
                                     pass_fds=[each.fileno() for each in passed])
        for each in passed:
            each.close()
        self.control("qmp_capabilities")
        self.set_cable(has_cable)
        self.control("cont")
        with lib.waiting(lambda: f"for the guest to boot; its console shows: {self.console()}"):
            while not self.agent.receive().endswith("ready"):
                pass

    def console(self) -> str:
        return (self.folder / "console.log").read_text(errors="replace")[-2000:]

    def cut_power(self) -> None:
        if self.qemu:
            self.qemu.kill()
        self.wait_until_off()

    def shut_down(self) -> None:
        self.send("systemctl poweroff")
        self.wait_until_off()

    def wait_until_off(self) -> None:
        if self.qemu:
            with lib.waiting(lambda: f"for the guest to stop; its console shows: {self.console()}"):
                self.qemu.wait()
            self.card.wait_until_off()
        self.qemu = None

    def send(self, script: str) -> str:
        """Starts a bash script as root, and returns its id."""
        job = str(next(self.job_ids))
        self.agent.send(f"{job} {base64.b64encode(script.encode()).decode()}")
        return job

    def attempt(self, script: str) -> tuple[int, str]:
        """The script's exit status, and its stdout and stderr together."""
        job = self.send(script)
        with lib.waiting(lambda: f"for the guest to run: {script}"):
            while not (answer := self.agent.receive()).startswith(job + " "):
                pass
        _, status, output = answer.split(" ")
        return int(status), base64.b64decode(output).decode(errors="replace")

    def run(self, script: str, status: int = 0) -> str:
        got, output = self.attempt(script)
        assert got == status, f"{script}\nexited with {got}: {output[-2000:]}"
        return str(lib.without_notices(output))

    def wait_for(self, condition: str) -> None:
        self.run(f"until {condition}; do sleep {POLL_SECONDS}; done >/dev/null 2>&1")

    def control(self, command: str, **arguments: object) -> Any:
        """Runs a command of QEMU's machine protocol."""
        self.monitor.send(json.dumps({"execute": command, "arguments": arguments}))
        while "return" not in (answer := json.loads(self.monitor.receive())):
            assert "error" not in answer, answer
        return answer["return"]

    def set_cable(self, is_plugged: bool) -> None:
        self.control("set_link", name="cable", up=is_plugged)

    def unplug_modem(self) -> None:
        self.control("device_del", id=MODEM["id"])

    def plug_modem(self) -> None:
        self.control("device_add", **MODEM)

    def suspend(self) -> None:
        """If a packet for its USB device comes while the guest sleeps, QEMU never reads from that tap again."""
        self.control("set_link", name="modem", up=False)
        self.send("systemctl suspend")
        self.wait_for_status("suspended")

    def wake(self) -> None:
        self.control("system_wakeup")
        self.wait_for_status("running")
        self.control("set_link", name="modem", up=True)

    def wait_for_status(self, wanted: str) -> None:
        lib.until(lambda: self.control("query-status")["status"], lambda status: status == wanted)
