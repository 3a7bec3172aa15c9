"""Kernels before 5.7, which bind to an interface only with CAP_NET_RAW; older versions of systemd; and systems that
refuse to start a thread. The tests of uplinks need root."""
import errno
import json
import os
import re
from pathlib import Path

import field
import lib
import machine
from ethernet_site import ip, make_lte_ipv6_only, on_ethernet
from releases import run
from uplink_site import DNS, RELAY, Site, send

ROOT = Path(__file__).resolve().parents[2]
BOTH = "uplinks=wlan0,wwan0"
REMEDY = "CAP_NET_RAW.* source routing"
# The groups of system calls that systemd 235 knows and the service may deny.
OLD_GROUPS = {"@clock", "@cpu-emulation", "@debug", "@keyring", "@module", "@mount", "@obsolete", "@privileged",
              "@raw-io", "@reboot", "@swap"}


def use_old_kernel(site: Site) -> None:
    machine.control(site.world).refuses_devices = 1


def count_strays(site: Site) -> None:
    """Counts the datagrams and TCP connections that leave by one uplink with the other's address."""
    stray = "add rule ip strays o oifname {} ip saddr {} counter\n"
    site.lab.nft("a", "add table ip strays; add chain ip strays o { type filter hook output priority 0; }\n"
                      "add rule ip strays o tcp flags & syn == 0 accept\n"
                      "add rule ip strays o ip protocol icmp accept\n"
                      + stray.format("wlan0", "10.2.0.2") + stray.format("wwan0", "10.1.0.2"))


def strays(site: Site) -> int:
    listing = field.run(*site.lab.command("a", ["nft", "list", "table", "ip", "strays"]))
    return sum(map(int, re.findall(r"counter packets (\d+)", listing)))


def route_by_source(site: Site, number: int) -> None:
    ip(site, "a", f"route add default via 10.{number}.0.1 table 10{number}",
       f"rule add from 10.{number}.0.2 table 10{number}")


def wait_for_routes(client: lib.Program, interface: str, count: int = 1) -> None:
    for route in "stream", "datagram":
        pattern = re.compile(f"route={route} verdict=up before=(?!stalled).* interface={interface}")
        client.err.wait(lambda: len(pattern.findall(client.err.text())) >= count, pattern.pattern)


def problems(doctor: lib.Program) -> dict[str, str]:
    doctor.wait()
    findings = [json.loads(line) for line in doctor.out.text().splitlines()]
    return {f"{each['id']} {each.get('uplink')}": each["remedy"] for each in findings if each.get("level") == "error"}


@on_ethernet
def test_uplink_without_the_capability_is_named_until_it_has_source_routing(site: Site) -> None:
    use_old_kernel(site)
    count_strays(site)
    site.name_server()
    doctor = site.client("doctor", "uplinks=wwan0", "--json", timeout="1s")
    pings = [site.client("ping", options, "-n", "1")
             for options in (BOTH, "stream-bind=wlan0&datagram-bind=wwan0&bind=strict")]
    for options in (BOTH, "uplinks=auto", "stream-bind=wlan0&datagram-bind=wwan0",
                    "stream-bind=wwan0&datagram-bind=wlan0"):
        err = site.client("pub", options, "c", "x", host="relay.test").ends(lib.OK)[1]
        assert re.findall(f"warning: (\\w+): .*{REMEDY}", err) == ["wwan0"], err
    for ping in pings:
        verdict = ping.ends(lib.DEGRADED)[1].splitlines()[-1]
        assert re.search(f"degraded: .*wwan0: .*{REMEDY}", verdict), verdict
    assert re.search(REMEDY, problems(doctor)["uplink_misrouted wwan0"])

    config = (f'[store]\nkind = memory\n[peer "depot"]\nkey = {site.relay.node}\n'
              f"uri = twofold://{site.relay.node}@{RELAY}:7420?{BOTH}\n")
    vehicle = site.start("a", lib.TWOFOLD, "relay", "-c", site.world.write("vehicle.conf", config),
                         "--data", site.world.path("vehicle"))
    vehicle.err.wait_match(f"event=uplink_misrouted .*interface=wwan0 .*{REMEDY}")

    def status() -> str:
        return site.world.twofold("status", "--data", "vehicle").succeeds().decode()

    lib.until(status, lambda text: re.search(f"warning: wwan0: .*{REMEDY}", text))
    assert strays(site) == 0

    pub = site.publisher(BOTH)
    route_by_source(site, 2)
    wait_for_routes(pub, "wwan0")
    lib.until(status, lambda text: "CAP_NET_RAW" not in text)
    site.intercept(0, "drop")
    send(pub)
    assert strays(site) == 0


@on_ethernet
def test_uplink_that_only_firewall_marks_route_is_used_with_a_warning(site: Site) -> None:
    use_old_kernel(site)
    ip(site, "a", "route add default via 10.2.0.1 table 102", "rule add fwmark 2 table 102")
    site.lab.nft("a", "add table ip marks; add chain ip marks o { type route hook output priority 0; }\n"
                      "add rule ip marks o ip saddr 10.2.0.2 meta mark set 2")
    pub = site.publisher(BOTH)
    wait_for_routes(pub, "wwan0")
    site.intercept(0, "drop")
    send(pub)
    site.name_server()
    err = site.client("pub", "uplinks=wwan0", "c", "x", host="relay.test").ends(lib.OK)[1]
    assert re.search(f"warning: wwan0: .*{REMEDY}", err), err


@on_ethernet
def test_metered_uplink_with_the_better_route_does_not_carry_for_another(site: Site) -> None:
    use_old_kernel(site)
    ip(site, "a", "route add default via 10.2.0.1 table 102", "rule add fwmark 2 table 102",
       "rule add fwmark 3 blackhole")  # no mark leads to wlan0
    pub = site.publisher(BOTH + "&metered=wwan0")
    bound = site.publisher("stream-bind=wlan0&datagram-bind=wlan0")
    for client in pub, bound:
        wait_for_routes(client, "wlan0")
    ip(site, "a", "route add default via 10.2.0.1 metric 50")
    for client in pub, bound:
        client.err.wait_match(f"event=uplink_misrouted .*interface=wlan0 .*{REMEDY}")
    count_strays(site)
    send(pub)
    bound.process.stdin.write(b"waits\n")
    bound.process.stdin.flush()
    site.client("pub", "uplinks=wlan0", "c", "x", timeout="300ms").ends(lib.UNREACHABLE)
    assert strays(site) == 0 and bound.out.lines == 1
    ip(site, "a", "route del default via 10.2.0.1 metric 50")
    for client in pub, bound:
        wait_for_routes(client, "wlan0", 2)
    bound.out.wait_lines(2)


@on_ethernet
def test_uplinks_that_have_the_route_need_no_capability(site: Site) -> None:
    relay = make_lte_ipv6_only(site)
    ip(site, "b", "addr add fe80::1/64 dev pb1 nodad")
    site.name_server(listen="fe80::1%pb1")
    site.name_server(listen=DNS)
    use_old_kernel(site)
    site.client("pub", "uplinks=wwan0", "c", "x", host=f"[{relay}]").succeeds()
    for server in DNS, "fe80::1%wwan0":
        site.world.write("resolv.conf", f"nameserver {server}\n")
        site.client("pub", "uplinks=wlan0", "c", "x", host="relay.test", timeout="40s").succeeds()


def test_service_has_the_capability_and_only_denies_system_calls(_world: lib.World) -> None:
    unit = (ROOT / "deploy/systemd/twofold.service").read_text()
    for key in "AmbientCapabilities", "CapabilityBoundingSet":
        assert "CAP_NET_RAW" in re.findall(f"(?m)^{key}=(.*)", unit)[0].split()
    calls, exceptions = re.findall(r"(?m)^SystemCallFilter=(.*)", unit)  # the first line makes it a deny list
    assert exceptions == "adjtimex clock_adjtime clock_adjtime64" and "CAP_SYS_TIME" not in re.sub("#.*", "", unit)
    assert calls.startswith("~") and set(calls[1:].split()) <= OLD_GROUPS, calls


def test_relay_names_the_thread_that_it_cannot_start(world: lib.World) -> None:
    system = machine.control(world)
    for system.thread_error in errno.EPERM, errno.EAGAIN:
        config = world.write("relay.conf", "[store]\non_damage = continue\nsegment_size = 1MiB\n")
        relay = world.twofold("relay", "-c", config, "--data", "relay", "--listen", "none")
        assert relay.wait() not in (lib.OK, lib.DAMAGED, lib.BAD_CONFIG)  # so that systemd tries again
        err = relay.err.text()
        assert f"cannot start the writer thread: {os.strerror(system.thread_error)}" in err and "repair" not in err, err
    system.thread_error = 0
    world.pub(world.relay().uri, "c", "x").succeeds()


def test_library_names_the_threads_that_it_cannot_start(world: lib.World) -> None:
    build = Path(os.environ["TF_BUILD"])
    flags = ["-fsanitize=address,undefined"] if "TF_SANITIZE:BOOL=ON" in (build / "CMakeCache.txt").read_text() else []
    run(world, "cc", *flags, str(ROOT / "tests/integration/programs/without_threads.c"), "-o", "program",
        f"-I{build}/include", f"-L{build}", f"-Wl,-rpath,{build}", "-ltwofold").ends(0)
    relay = world.relay()
    machine.control(world).thread_error = errno.EAGAIN
    out, err = run(world, world.path("program"), world.key("pub"), relay.uri).ends(0)
    assert out.decode() == f"cannot start the notifier thread: {os.strerror(errno.EAGAIN)}\n"
    assert re.findall(r'event=thread_failed thread=client reason="(.*)"', err) == [os.strerror(errno.EAGAIN)], err


lib.main(globals())
