"""Builds twofold's Debian package, from the working tree and from the last release."""
from pathlib import Path

import cache
from debian_root import finish, start

import lib
import releases

# What deploy/build-packages copies.
SOURCES = ".cmake CMakeLists.txt README.md dedup deploy handshake node paths proto".split()


def package_in(folder: Path) -> Path:
    return next(folder.glob("twofold_*.deb"))


def current(world: lib.World) -> Path:
    def build(folder: Path) -> None:
        finish(start(world, cache.ROOT / "deploy/build-packages", folder))

    return package_in(cache.built("package", cache.digest(cache.ROOT / name for name in SOURCES), build))


def last_release(world: lib.World) -> Path:
    """It runs only until the upgrade, so it is built without optimization, which is quicker."""
    def build(folder: Path) -> None:
        releases.extract(world.path("release"))
        finish(start(world, "sed", "-i", "s/ cmake,//", "release/deploy/debian/control"))  # CMake comes from PATH
        date = finish(start(world, "git", "-C", cache.ROOT, "log", "-1", "--format=%ct", releases.LAST)).strip()
        finish(start(world, "env", f"SOURCE_DATE_EPOCH={date}", "DEB_BUILD_OPTIONS=terse noopt",
                     "release/deploy/build-packages", folder))

    return package_in(cache.built("released-package", releases.LAST, build))
