"""Builds the guest's system: Debian 12 with Debian's kernel, and the files in root/."""
import re
import shutil
from pathlib import Path

import cache
from debian_root import bootstrap, finish, start

import lib

OWN_FILES = Path(__file__).resolve().parent / "root"
SYSTEM_PACKAGES = """systemd-sysv systemd-timesyncd systemd-resolved libpam-systemd udev dbus dbus-user-session kmod
    busybox-static e2fsprogs procps iproute2 sudo network-manager wpasupplicant hostapd iw openssh-server""".split()
# The guest cannot fetch what twofold's packages depend on. Only that of release 0.8 needs libinih1.
LIBRARIES = """libc-ares2 libevent-2.1-7 libevent-core-2.1-7 libevent-extra-2.1-7 libevent-openssl-2.1-7
    libevent-pthreads-2.1-7 libhttp-parser2.9 libinih1 libjansson4 libmsgpackc2 libpq5 libsqlite3-0 liburing2
    libwslay1""".split()
UNUSED_DRIVERS = "gpu media sound scsi infiniband ethernet iio staging".split()
BOOT_MODULES = "virtio_pci virtio_blk crc32c_generic ext4".split()
# They only cost processor time.
UNUSED_UNITS = """apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer e2scrub_reap
    fstrim.timer getty.target serial-getty@ttyS0 hostapd systemd-binfmt""".split()
ROOT_DISK_SIZE = "1G"
INIT = """/busybox mount -t devtmpfs dev /dev
/busybox mount -t ext4 -o ro /dev/vda /root
exec /busybox switch_root /root /sbin/init
"""


def run(world: lib.World, *command: object) -> str:
    return finish(start(world, *command))


def add_kernel(world: lib.World, root: Path) -> None:
    """Unpacks the package, since installing it would build a large initramfs."""
    package = re.findall(r"Depends: (\S+)", run(world, "apt-cache", "depends", "linux-image-amd64"))[0]
    run(world, "apt-get", "download", package)
    archive = next(Path(world.folder).glob("linux-image-*.deb"))
    run(world, "bash", "-o", "pipefail", "-c", 'dpkg-deb --fsys-tarfile "$0" | tar -x --keep-directory-symlink "$@"',
        archive, "-C", root, *(f"--exclude={name}" for name in UNUSED_DRIVERS))
    archive.unlink()
    run(world, "depmod", "-b", root, kernel_version(root))


def kernel_version(root: Path) -> str:
    return next((root / "lib/modules").iterdir()).name


def build_debian(world: lib.World, folder: Path) -> None:
    root = folder / "root"
    finish(bootstrap(world, "--include=" + ",".join(SYSTEM_PACKAGES + LIBRARIES),
                     "--dpkgopt=path-exclude=/usr/share/locale/*", target=str(root)))
    add_kernel(world, root)
    shutil.rmtree(root / "var/lib/apt/lists")
    (root / "etc/apt/sources.list").unlink()


def make_initrd(world: lib.World, root: Path, target: Path) -> None:
    """It only loads the drivers of the root disk, and mounts it."""
    listing = run(world, "modprobe", "-d", root, "-S", kernel_version(root), "-a", "--show-depends", *BOOT_MODULES)
    needed = dict.fromkeys(Path(path) for path in re.findall(r"(?m)^insmod (.*\.ko)", listing))
    modules = [path for path in needed if "intel" not in path.name]  # the emulated processor lacks its instructions
    early = Path(world.path("initrd"))
    for name in ("dev", "root"):
        (early / name).mkdir(parents=True)
    for path in (root / "bin/busybox", *modules):
        shutil.copy(path, early)
    loads = "".join(f"/busybox insmod /{path.name}\n" for path in modules)
    (early / "init").write_text("#!/busybox sh\n" + loads + INIT)
    (early / "init").chmod(0o755)
    run(world, "sh", "-c", 'cd "$0" && find . | cpio --quiet -o -H newc >"$1"', early, target)


def add_own_files(root: Path) -> None:
    for source in cache.files_in(OWN_FILES):
        target = root / source.relative_to(OWN_FILES)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, target)
        is_program = source.read_text().startswith("#!")
        is_secret = source.suffix == ".nmconnection"  # NetworkManager ignores a profile that others can read
        target.chmod(0o755 if is_program else 0o600 if is_secret else 0o644)
    (root / "etc/resolv.conf").unlink()
    (root / "etc/resolv.conf").symlink_to("../run/systemd/resolve/stub-resolv.conf")


def build_image(world: lib.World, debian: Path, folder: Path) -> None:
    root = Path(world.path("root"))
    run(world, "cp", "-a", debian / "root", root)
    add_own_files(root)
    run(world, "chroot", root, "useradd", "-m", "-s", "/bin/bash", "pi")
    run(world, "chroot", root, "systemctl", "enable", "agent", "access-point")
    run(world, "chroot", root, "systemctl", "mask", *UNUSED_UNITS)
    run(world, "chroot", root, "systemd-machine-id-setup")
    shutil.copy(next(root.glob("boot/vmlinuz-*")), folder / "kernel")
    make_initrd(world, root, folder / "initrd")
    run(world, "mkfs.ext4", "-q", "-E", "lazy_itable_init=0", "-d", root, folder / "root.img", ROOT_DISK_SIZE)
    shutil.rmtree(root)


def image(world: lib.World) -> Path:
    """A folder with the files kernel, initrd and root.img. Only a new list of packages needs the network."""
    packages = " ".join(SYSTEM_PACKAGES + LIBRARIES + UNUSED_DRIVERS)
    debian = cache.built("debian", packages, lambda folder: build_debian(world, folder))
    version = cache.digest([Path(__file__).resolve(), OWN_FILES])
    return cache.built("image", version, lambda folder: build_image(world, debian, folder))
