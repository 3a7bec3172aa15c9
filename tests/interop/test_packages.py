"""Builds the Debian packages and follows install.md in a clean Debian 12 root, under its systemd. Needs root."""
# needs all cores
import contextlib
import glob
import json
import os
import re
import shutil

from debian_root import ROOT, booted, bootstrap, finish, shell_in_root, start

import lib
import manual
from machine import until

URI = "twofold://$(twofold pubkey /var/lib/twofold/key)@127.0.0.1:7420"
CAT = f"twofold cat -i alice.key {URI} news"


def state(run, name, unit="twofold"):
    return run(f"systemctl show {unit} --value -p {name}").strip()


def check_manual(run):
    assert state(run, "UnitFileState") == "disabled"
    run(manual.block("enable --now twofold\n"))
    assert set(re.findall(r"\S+:\d+", run("ss -Hlntu"))) == {"127.0.0.1:7420"}
    run(f"twofold pub {URI} news stranger", lib.REFUSED)
    assert run(manual.block("sudo twofold invite alice")).endswith("\nhello\n")
    assert run("stat -c '%U %a' /var/lib/twofold /var/lib/twofold/key") == "twofold 700\ntwofold 600\n"
    assert run(f"./pubsub alice.key {URI} library linked") == '1 "linked"\n'
    assert "2 messages" in run("twofold backup -c /etc/twofold/relay.conf backup")
    assert run(f"echo 21.5 | /usr/share/doc/twofold/examples/sensor.py alice.key {URI} readings") == "1\n"


def check_supervision(run):
    pid = state(run, "MainPID")
    run("echo nonsense >> /etc/twofold/relay.conf; systemctl reload twofold", 1)
    run("sed -i /nonsense/d /etc/twofold/relay.conf")
    fed = state(run, "WatchdogTimestampMonotonic")
    run(f"while systemctl show twofold | grep -x WatchdogTimestampMonotonic={fed}; do sleep 1; done")
    assert state(run, "MainPID") == pid
    run(f"kill -KILL {pid}")
    until(lambda: state(run, "NRestarts") == "1" and state(run, "SubState") == "running")
    assert run(CAT) == "hello\n"


def check_sandbox(run):
    """The relay can listen on port 443, and finds and uses an uplink that appears later."""
    run("""twofold keygen -o far/key
        printf '[listen]\naddress = 127.0.0.1:443\n[peer "far"]\nkey = %s\nuri = twofold://%s@%s\n' \
            $(twofold pubkey far/key) $(twofold pubkey far/key) '10.9.0.2:7420?uplinks=auto' >> /etc/twofold/relay.conf
        systemctl restart twofold
        ip netns add far
        ip link add wan0 up type veth peer name far0 netns far
        ip -n far address add 10.9.0.2/24 dev far0
        ip -n far link set far0 up
        ip netns exec far twofold relay --data far --accept any --listen 10.9.0.2:7420 &> far.log &
        ip address add 10.9.0.1/24 dev wan0""")
    assert run(CAT.replace(":7420", ":443")) == "hello\n"
    until(lambda: "%wan0" in run("ss -Hnt") and "%wan0" in run("ss -Hnua"))


def check_quick_commits(run):
    """These use io_uring where the disk allows it, which the filter of system calls must survive."""
    pid = state(run, "MainPID")
    run(f"seq 500 | twofold pub -i alice.key --max-in-flight 1 {URI} quick")
    assert state(run, "MainPID") == pid


def check_instance(run):
    run("""printf '[listen]\naddress = 127.0.0.1:7422\n' > /etc/twofold/second.conf
        systemctl start twofold@second
        systemctl reload twofold@second
        test -e /var/lib/twofold-second/key""")
    pid = state(run, "MainPID", "twofold@second")
    run("dpkg -i twofold_*.deb; rm /etc/twofold/second.conf")
    assert state(run, "MainPID", "twofold@second") not in (pid, "0")
    run("systemctl stop twofold@second")


@contextlib.contextmanager
def owners(run):
    """The relay takes owners meanwhile, as on a vehicle."""
    run("sed -i.before 's/^accept = pinned/accept = owner/' /etc/twofold/relay.conf; systemctl restart twofold")
    yield
    run("mv /etc/twofold/relay.conf.before /etc/twofold/relay.conf; systemctl restart twofold")


def check_agent(run):
    """Stopping the unit ends its command, which does not run again."""
    assert state(run, "UnitFileState", "twofold-agent") == "disabled"
    run(r"""printf '#!/bin/sh\necho >> /root/started\nexec sleep $(cat)\n' > obey
        printf '1000\n0\n' | twofold pub local cmd""")
    run(manual.block("enable --now twofold-agent"))
    run("until test -e /root/started; do sleep 0.1; done; systemctl restart twofold-agent")
    records = until(lambda: run("twofold cat local ops/results"), lambda records: "done" in records)
    assert re.findall(r'"state":"(\w+)"', records) == ["ready", "running", "interrupted", "ready", "running", "done"]
    run("systemctl disable --now twofold-agent; rm /etc/twofold/obey")
    assert state(run, "ActiveState", "twofold-agent") == "inactive"


def check_receiver(run):
    """Other users can read its files. After a restart it has the same key, and so the same cursor."""
    assert state(run, "UnitFileState", "twofold-receive") == "disabled"
    run(manual.block("enable --now twofold-receive"))
    for count in 1, 2:
        run(f"""seq {count}00000 > /tmp/fw.img
            chmod 644 /tmp/fw.img
            twofold send local files/all /tmp/fw.img
            twofold sub local ops/received --from first --wait-for-channel -n {count}
            runuser -u nobody cmp /tmp/fw.img /var/lib/twofold-receive/files/all/fw.img
            systemctl restart twofold-receive""")
    assert json.loads(run("twofold channel info local files/all/fw.img --json"))["cursor_count"] == 1
    run("systemctl disable --now twofold-receive")
    assert state(run, "ActiveState", "twofold-receive") == "inactive"


def check_upgrade_and_removal(run):
    pid = state(run, "MainPID")
    run("dpkg -i twofold_*.deb")
    assert state(run, "MainPID") not in (pid, "0") and run(CAT) == "hello\n"
    identity = run(f"echo {URI}")
    run("cp /etc/twofold/relay.conf .; dpkg --remove twofold; cmp relay.conf /etc/twofold/relay.conf")
    assert state(run, "ActiveState") == "inactive"
    run("dpkg --purge twofold python3-twofold libtwofold0 libtwofold-dev; test ! -e /etc/twofold; "
        "dpkg -i twofold_*.deb")
    assert state(run, "ActiveState") == "inactive"
    run("cp relay.conf /etc/twofold; systemctl start twofold")
    assert run(f"echo {URI}") == identity and run(CAT) == "hello\n"


def test_packages_install_run_and_keep_the_data_when_removed(world):
    if lib.QUICK:
        raise lib.Skip("builds packages and a Debian root; tests/run all runs it")
    if os.geteuid() != 0 or not all(map(shutil.which, ("dh", "lintian", "mmdebstrap"))):
        raise lib.Skip("needs root, debhelper, lintian and mmdebstrap")
    root = bootstrap(world, "--include=systemd,iproute2")
    update, depend, build, install = manual.block("deploy/build-packages").splitlines()
    finish(start(world, "env", "-C", ROOT, *depend.split()[1:], "--simulate"))
    finish(start(world, ROOT / build, "packages"))
    packages = [path for path in glob.glob(world.path("packages/*.deb")) if "dbgsym" not in path]
    names = {os.path.basename(path).split("_")[0] for path in packages}
    assert names == {"twofold", "libtwofold0", "libtwofold-dev", "python3-twofold"}
    lintian = start(world, "lintian", "--allow-root", "--fail-on", "error", *packages)
    finish(root)
    for path in packages:
        shutil.copy(path, world.path("root/root"))
    shutil.copy("/etc/hosts", world.path("root/etc"))
    run = shell_in_root(world)
    run(f"{update}; {install.replace('build/packages/', '')} -y --no-install-recommends")
    run("""twofold version
        apt-get install -y --no-install-recommends ./libtwofold*.deb ./python3-twofold_*.deb gcc libc6-dev pkgconf
        cc -o pubsub /usr/share/doc/twofold/examples/pubsub.c $(pkg-config --cflags --libs twofold)
        cd /usr/share
        ls bash-completion/completions/twofold.bash zsh/vendor-completions/_twofold fish/*/twofold.fish""")
    report = run("SYSTEMD_COLORS=0 systemd-analyze security --offline=true /lib/systemd/system/twofold.service")
    exposure = float(re.search(r"exposure level for \S+ ([\d.]+)", report)[1])
    print(f"{finish(lintian)}exposure: {exposure}")
    assert exposure < 2.5, report
    with booted(world) as run:
        check_manual(run)
        check_supervision(run)
        check_sandbox(run)
        check_quick_commits(run)
        check_instance(run)
        with owners(run):
            check_agent(run)
            check_receiver(run)
        check_upgrade_and_removal(run)


test_packages_install_run_and_keep_the_data_when_removed.hang = 3600  # it builds the product

lib.main(globals())
