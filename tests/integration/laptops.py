"""Members of a group_site that are each behind a NAT, sleep, and wake on other networks."""
import os
import shutil
import signal
import subprocess

import field
import lib
from group_site import Member

NAT = """add table ip nat; add chain ip nat post { type nat hook postrouting priority 100; }
add rule ip nat post oifname wan masquerade"""
FIREWALL = "add chain ip nat in { type filter hook input priority 0; }; add rule ip nat in iifname wan drop"


class Laptop(Member):
    """symmetric: its NAT allows no direct route. udp_timeout: the NAT's, in seconds; None: Linux's defaults.
    Without a firewall, the NAT gives its ports to unsolicited packets."""

    def __init__(self, site, name, symmetric=False, udp_timeout=None, firewall=True):
        self.symmetric, self.udp_timeout, self.firewall, self.router = symmetric, udp_timeout, firewall, None
        super().__init__(site, name)

    def add_uplink(self):
        """Joins a network that nobody has used."""
        site, lab, number = self.site, self.site.lab, next(self.site.numbers)
        router, inside, outside = f"nat{number}", f"10.71.{number}", f"10.70.{number}"
        lab.add_namespace(router)
        lab.sysctl("internet", "net.ipv4.ip_forward=1")
        lab.sysctl(router, "net.ipv4.ip_forward=1")
        lab.nft(router, NAT + " fully-random" if self.symmetric else NAT)
        if self.firewall:
            lab.nft(router, FIREWALL)
        if self.udp_timeout:
            timeout = "net.netfilter.nf_conntrack_udp_timeout"
            lab.sysctl(router, f"{timeout}={self.udp_timeout}", f"{timeout}_stream={self.udp_timeout}")
        site.ip(router, f"link add wan up type veth peer name {router} netns {lab.names['internet']}",
                f"link add lan up type veth peer name wwan0 netns {lab.names[self.name]}",
                f"address add {outside}.2/24 dev wan", f"address add {inside}.1/24 dev lan",
                f"route add default via {outside}.1")
        site.ip("internet", f"link set {router} up", f"address add {outside}.1/24 dev {router}")
        site.ip(self.name, "link set wwan0 up", f"address add {inside}.2/24 dev wwan0",
                f"route add default via {inside}.1")
        self.router = router

    def sleep(self):
        self.program.signal(signal.SIGSTOP)
        self.site.ip(self.name, "link del wwan0")

    def wake(self):
        self.program.signal(signal.SIGCONT)
        self.add_uplink()

    def set_internet(self, works):
        """The fault lies beyond its router, so the machine is not notified."""
        self.site.lab.sysctl(self.router, f"net.ipv4.ip_forward={int(works)}")


def serve_ssh(server):
    if not shutil.which("sshd", path=field.PATH):
        raise lib.Skip("sshd is not installed")
    key = server.world.path("ssh")
    if not os.path.exists(key):
        field.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
    os.makedirs("/run/sshd", exist_ok=True)
    server.run(field.tool("sshd"), "-De", "-f", "none", "-h", key, "-o", f"AuthorizedKeysFile={key}.pub",
               "-o", "StrictModes=no", "-o", "PidFile=none", "-o", "UsePAM=yes").err.wait_for("listening")


class Login:
    """An ssh session that echoes lines."""

    def __init__(self, client, server):
        proxy = f"{lib.TWOFOLD} forward -i {client.world.key('program')} local %h/ssh"
        self.ssh = client.run("ssh", "-F", "none", "-i", client.world.path("ssh"), "-o", "StrictHostKeyChecking=no",
                              "-o", "UserKnownHostsFile=/dev/null", "-o", "ProxyCommand=" + proxy, server.name, "cat",
                              stdin=subprocess.PIPE)
        self.lines = []

    def type(self):
        self.lines.append(f"line {len(self.lines)}")
        os.write(self.ssh.process.stdin.fileno(), self.lines[-1].encode() + b"\n")

    def check(self):
        self.type()
        self.ssh.out.wait_lines(len(self.lines))
        assert self.ssh.out.text().splitlines() == self.lines
