"""Checks the host, builds what the guest needs, and runs the tests."""
import contextlib
import os
import platform
import shutil
import signal
import sys
from collections.abc import Callable
from typing import Any

import vehicle

import lib

PROGRAMS = "qemu-system-x86_64 mmdebstrap dh dh_python3 dnsmasq depmod cpio debugfs ip ssh git".split()
SKIP_STATUS = 77
HANG_SECONDS = 1200  # of a test, which may include two boots on a busy host
LOG_SECONDS = 120    # the guest may be what hangs

Test = Callable[[lib.World], None]


def check_host() -> None:
    if os.geteuid() != 0 or not os.path.exists("/dev/net/tun"):
        raise lib.Skip("needs root and /dev/net/tun")
    is_debian_12 = platform.freedesktop_os_release().get("VERSION_CODENAME") == "bookworm"
    if platform.machine() != "x86_64" or not is_debian_12:
        raise lib.Skip("needs Debian 12 on amd64, since the guest runs the packages that this machine builds")
    if missing := [program for program in PROGRAMS if not shutil.which(program)]:
        raise lib.Skip(f"needs {', '.join(missing)}; tests/run --install machine adds them")


def with_logs(test: Test) -> Test:
    def run(world: lib.World) -> None:
        try:
            test(world)
        except AssertionError:
            signal.alarm(LOG_SECONDS)
            with contextlib.suppress(AssertionError, OSError):
                vehicle.booted().show_logs()
            raise
    return run


def main(names: dict[str, Any]) -> None:
    signal.signal(signal.SIGTERM, lib.terminate)
    try:
        check_host()
        vehicle.built()
    except lib.Skip as reason:
        print(reason)
        sys.exit(SKIP_STATUS)
    lib.HANG = HANG_SECONDS
    with vehicle.cleanup:
        lib.main({name: with_logs(test) for name, test in names.items() if name.startswith("test_")})
