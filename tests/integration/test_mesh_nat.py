"""Members and callers behind NATs: direct routes, and circuits over several uplinks. Needs root."""
import functools
import getpass
import os
import subprocess

import field
import lib
from mesh import Node, Publisher, member, relay, via
from mesh_site import RELAYS, behind_nats
from uplink_site import on_site

UPLINKS = "uplinks=pa1,pa2"  # pa0 has the default route


@behind_nats()
def test_n7_direct_route_comes_up_and_outlives_all_relays(net):
    shy = net.connect("shy", "[mesh]\ndirect = no\n")
    pub = net.connect()
    pub.send_until("direct", 1)
    assert all(route["remote"].startswith("10.70.1.2:") and route["slot"] for route in pub.up("direct"))
    assert not shy.up("direct")
    log = net.desk.program.err
    sockets = log.text().count("event=datagram_socket")
    for one in net.relays:
        one.program.kill()
    log.wait_for("event=datagram_socket", sockets + 2)  # the connections to the relays have given up their sockets
    pub.send(1000)
    assert pub.stats()["sessions"] == 1


@behind_nats()
def test_n7_attempts_restart_when_an_address_changes(net):
    for nat in ("na", "nb"):  # without a firewall, stray packets occupy the port until the last attempt
        net.lab.nft(nat, "add chain ip nat wall { type filter hook input priority 0; policy drop; }")
    pub = net.connect()
    pub.send_until("direct", 1)
    net.lab.ip("nb", "addr", "flush", "dev", "out")
    net.lab.ip("nb", "addr", "add", "10.70.1.3/24", "dev", "out")
    net.lab.ip("nb", "route", "add", "default", "via", "10.70.1.1")
    while not any(route["remote"].startswith("10.70.1.3:") for route in pub.up("direct")):
        pub.send()


@behind_nats("fully-random")
def test_n7_traffic_stays_on_circuits_behind_randomizing_nats(net):
    net.lab.nft("i", "add rule ip t across counter")
    pub = net.connect()
    while int(field.run(*net.lab.command("i", ["nft", "list", "ruleset"])).split("packets ")[1].split()[0]) < 14:
        pub.send()
    assert all(route["circuit"] for route in pub.stats()["routes"])


@behind_nats()
def test_ssh_takes_two_tickets_and_ends_when_the_caller_is_removed(net):
    world = net.world
    data = ("--data", world.path("depot.data"))

    def start(end, *command, **more):
        world.programs.append(lib.Program(net.lab.command(end, list(command)), env=world.env, **more))
        return world.programs[-1]

    def invite(*arguments):
        return world.twofold("invite", *data, *arguments).ends(lib.OK)[0].decode().strip()

    key = world.path("ssh")
    field.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
    config = world.write("sshd.conf", f"ListenAddress 127.0.0.1:22\nHostKey {key}\nPidFile none\n"
                                      f"AuthorizedKeysFile {key}.pub\nStrictModes no\n")
    os.makedirs("/run/sshd", 0o755, exist_ok=True)  # sshd's empty chroot
    start("b", field.tool("sshd"), "-D", "-e", "-f", config).err.wait_for("listening")
    depot = Node(world, "depot", listen=RELAYS + ":0", run=net.inside("i"))
    pi = start("b", lib.TWOFOLD, "relay", "--listen", "none", "--enroll", invite("pi"),
               "--service", "ssh=tcp:127.0.0.1:22", "--allow", "group:ops@relay")
    start("a", lib.TWOFOLD, "enroll", invite("laptop", "--group", "ops"), "--as", "home").ends(lib.OK)
    pi.err.wait_for("event=session_started")
    ssh = start("a", field.tool("ssh"), "-F", "none", "-i", key, "-oBatchMode=yes", "-oStrictHostKeyChecking=no",
                "-oUserKnownHostsFile=/dev/null", f"-oProxyCommand={lib.TWOFOLD} forward pi@home ssh",
                f"{getpass.getuser()}@pi", "echo hello; cat", stdin=subprocess.PIPE)
    ssh.out.wait_for("hello")
    pi.err.wait_match("event=service_opened peer=laptop:.* service=ssh")
    depot.program.err.wait_match("event=service_reported peer=pi:.* caller=laptop service=ssh")
    pi.err.wait_match("event=route peer=laptop:.* route=datagram verdict=up")
    world.twofold("peer", "rm", "laptop", *data).ends(lib.OK)
    ssh.ends(255)
    assert "no longer authoriz" in ssh.err.text(), ssh.err.text()


def across_uplinks(site, uri, end):
    """Each uplink of namespace a is cut in turn, with messages in flight."""
    pub = Publisher(site.world, uri, run=functools.partial(site.lab.command, end))
    pub.send_until("circuit", 2)
    assert site.paths[0].stats()["ab_in"] == 0  # later, the kernel may answer for closed sockets by pa0
    for working in (2, 1):
        pub.send(200, during=lambda: site.only(working))
        pub.send()
    stats = pub.stats()
    assert (stats["sessions"], stats["resends"]) == (1, 0), stats
    assert not any(route["fallback"] for route in stats["routes"] if route["circuit"]), stats


def two_relays(site):
    return [relay(site.world, name, listen=RELAYS + ":0", run=functools.partial(site.lab.command, "b"))
            for name in ("r1", "r2")]


@functools.partial(on_site, paths=3)
def test_n4_caller_reaches_the_relays_by_its_uplinks(site):
    desk = member(site.world, "desk", two_relays(site), run=functools.partial(site.lab.command, "b"))
    across_uplinks(site, desk.uri + "&" + UPLINKS, "a")


@functools.partial(on_site, paths=3)
def test_n4_caller_reaches_the_members_own_address_by_its_uplinks(site):
    relays = two_relays(site)
    desk = member(site.world, "desk", relays, listen=RELAYS + ":0", run=functools.partial(site.lab.command, "b"))
    across_uplinks(site, via(desk.id, *relays).replace("?", f"@{desk.listen}?") + "&" + UPLINKS, "a")


@functools.partial(on_site, paths=3)
def test_n3_member_joins_by_its_uplinks(site):
    joins = [word for one in two_relays(site) for word in ("--join", one.uri + "?" + UPLINKS)]
    car = member(site.world, "car", [], *joins, run=functools.partial(site.lab.command, "a"))
    across_uplinks(site, car.uri, "b")


lib.main(globals())
