#!/bin/sh
# container.sh ROOT CGROUP: boots the systemd in ROOT, in an empty cgroup and with only a loopback network.
set -eu
if [ $$ != 1 ]; then
    echo $$ >"$2/cgroup.procs"
    exec unshare --cgroup --ipc --mount --net --uts --pid --kill-child sh "$0" "$1"
fi

mount --bind "$1" "$1"
cd "$1"
mount -t proc proc proc
# With these two read-only, systemd leaves the kernel's settings alone.
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
ln -s pts/ptmx dev/ptmx
pivot_root . mnt
umount -l /mnt
mount --make-rshared /
echo $$
exec setpriv --bounding-set -sys_module,-sys_time,-sys_rawio,-syslog,-audit_control,-audit_read \
    env -i container=twofold-test /lib/systemd/systemd --unit=sysinit.target
