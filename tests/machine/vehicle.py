"""The guest as the manual's vehicle. Each setup happens once, when the first test needs it."""
import contextlib
import functools
import json
import re
import shlex
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

import image
import packages
from depot import Depot
from guest import FILES_DEVICE, Guest
from network import Network

import lib
import manual

CONFIG = "/etc/twofold/relay.conf"
CABLE_ADDRESS = "10.3.0.2"
# 0.0.0.0 would open this listener to Wi-Fi and LTE too.
MQTT = f"[mqtt]\naddress = 127.0.0.1:1883\naddress = {CABLE_ADDRESS}:1883\nanonymous = yes\n"
READINGS = '[channel "readings"]\nmax_age = 1y\n'  # stays on the vehicle
UPLINKS = "uplinks=wlan0,ww*&metered=ww*"

T = TypeVar("T")
cleanup = contextlib.ExitStack()  # for the end of the run


def once(setup: Callable[[], T]) -> Callable[[], T]:
    """Shares the result of a setup among the tests, and also its failure."""
    outcome: list[T | Exception] = []

    @functools.wraps(setup)
    def shared() -> T:
        if not outcome:
            try:
                outcome.append(setup())
            except Exception as error:
                outcome.append(error)
        if isinstance(outcome[0], Exception):
            raise outcome[0]
        return outcome[0]
    return shared


def systemd_run_line(words: str) -> str:
    """The manual's command with these words. It may stand in a sentence, where manual.block() does not look."""
    lines = {line for line in re.findall(r"sudo systemd-run [^`\n]*", manual.text()) if words in line}
    assert len(lines) == 1, f"the manual has {len(lines)} systemd-run commands with {words!r}"
    return str(lines.pop())


@once
def built() -> tuple[Path, dict[str, Path]]:
    """The image, and the packages by their names in the guest. Only this step may use the host's network."""
    world = lib.World()
    try:
        files = {"released.deb": packages.last_release(world), "twofold_current.deb": packages.current(world)}
        return image.image(world), files
    finally:
        world.close(False)


class Vehicle(Guest):
    def __init__(self, world: lib.World) -> None:
        system, files = built()
        self.network = Network(world)
        self.depot = Depot(world)
        self.ticket = self.depot.invite("--group", "cars", "--uses", "100")
        super().__init__(Path(world.folder), system, files | {".ssh/authorized_keys": Path(world.path("ssh.pub"))})

    def as_user(self, script: str, status: int = 0) -> str:
        """Runs as pi, who may use sudo."""
        return self.run("cd /home/pi; setpriv --reuid=pi --regid=pi --init-groups --reset-env "
                        f"env XDG_RUNTIME_DIR=/run/user/1000 bash -eo pipefail -c {shlex.quote(script)}", status)

    def save(self, path: str, text: str) -> None:
        self.run(f"printf %s {shlex.quote(text)} >{path}")

    def unit(self, name: str, field: str) -> str:
        return self.run(f"systemctl show {name} --value -p {field}").strip()

    def status(self) -> Any:
        return json.loads(self.as_user("sudo twofold status --json"))

    def wait_for_relay(self) -> None:
        self.wait_for("systemctl is-active twofold")

    def wait_for_clock(self) -> None:
        self.wait_for("test -e /run/systemd/timesync/synchronized")

    def clock_lag(self) -> float:
        """In seconds. The guest's delay can only make it appear smaller."""
        now = time.time()
        return now - float(self.run("echo $EPOCHREALTIME"))

    def show_logs(self) -> None:
        print(f"    -- the depot\n{self.depot.relay.err.tail()}\n    -- the console\n{self.console()}")
        if self.qemu:
            print(f"    -- the journal\n{self.attempt('journalctl --boot -n 60')[1]}", flush=True)

    def start_relay(self) -> None:
        """With the example file of the installed release."""
        example = self.run("twofold example vehicle")
        config = re.sub(r"(?m)^options = .*", f"options = {UPLINKS}", example).replace("TICKET", self.ticket)
        self.save(CONFIG, config + MQTT + READINGS)
        steps = manual.block("enable --now twofold\n")
        if "TWOFOLD_FALLBACK=yes" in example:  # an earlier release's file asks for it, and its package has no group
            self.save("/etc/default/twofold", "TWOFOLD_FALLBACK=yes\n")
            steps = re.sub(r".*twofold-clients\n", "", steps)
        self.as_user(steps + "sudo systemctl restart twofold")
        self.wait_for("twofold pub local up/started yes")
        self.depot.wait_row(state="up", joined=True)

    def wait_for_restart(self, unit: str, old_pid: str) -> None:
        self.wait_for(f"systemctl is-active {unit} && ! systemctl show {unit} -p MainPID | grep -x MainPID={old_pid}")

    @contextlib.contextmanager
    def stopped(self, unit: str) -> Iterator[None]:
        self.run(f"systemctl stop {unit}")
        try:
            yield
        finally:
            self.run(f"systemctl start {unit}")

    @contextlib.contextmanager
    def without_modem(self) -> Iterator[None]:
        self.unplug_modem()
        try:
            self.wait_for("test ! -e /sys/class/net/wwan0")
            yield
        finally:
            self.plug_modem()


@once
def booted() -> Vehicle:
    """Without twofold."""
    world = lib.World()
    cleanup.callback(world.close, False)
    vehicle = Vehicle(world)
    cleanup.callback(vehicle.cut_power)
    vehicle.boot()
    vehicle.wait_for("systemctl is-active multi-user.target")
    vehicle.run(f"tar -xf {FILES_DEVICE} -C /home/pi; chown -R pi: /home/pi")
    vehicle.wait_for_clock()
    vehicle.wait_for("ip -4 route show default dev wlan0 | grep via && ip -4 route show default dev wwan0 | grep via")
    return vehicle


@once
def running() -> Vehicle:
    """With this tree's package, and connected to the depot. The test of the upgrade may have installed it."""
    vehicle = booted()
    vehicle.as_user("sudo dpkg -i --force-confold --skip-same-version twofold_current.deb")
    vehicle.start_relay()
    return vehicle


@once
def with_keeper() -> Vehicle:
    vehicle = running()
    ticket = vehicle.depot.invite("keeper", "--group", "team")
    vehicle.as_user(f"twofold example keeper --ticket {ticket} >keeper.conf")
    vehicle.as_user(manual.block("enable --now twofold@keeper"))
    vehicle.as_user("twofold pub local:7422 all/notes kept")
    return vehicle
