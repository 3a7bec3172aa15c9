"""The client, relay, mesh member, vehicle and depot of the last release work with this build's, in both roles
(tests/compat/README.md)."""
# sanitizers only in: all
# takes long
import itertools
import json
import random
import socket
from pathlib import Path

import admin
import group_site
import lib
import mesh
import mirrors
import postgres
import push_site
import release_clocks
import release_cluster
import release_copies
import release_examples
import release_fleet
import release_group
import release_keepers
import release_metered
import release_named
import release_outage
import release_shared_spools
import release_side_files
import release_spools
import release_unread
import release_warnings
import releases
import reloading
from releases import deliver, lines, run

NEW = lib.TWOFOLD
DATA = random.Random(1).randbytes(200000)
PATIENT = ("--connect-timeout", "1h")


def old(world):
    return releases.binary(world)


def using(binary):
    """For the `run` argument of the mesh module."""
    return lambda command: [binary, *command[1:]]


def client(world, binary, command, uri, *arguments, key="pub", stdin=None):
    return run(world, binary, command, "-i", world.key(key), uri, *PATIENT, *arguments, stdin=stdin)


def start_relay(world: lib.World, binary: str, *options: str, data: str = "relay") -> lib.Relay:
    command = [binary, "relay", "--listen", "127.0.0.1:0", "--print-uri", "--data", world.path(data), *options]
    world.programs.append(lib.Relay(command, world.env))
    return world.programs[-1]


class Services:
    """A TCP and a UDP socket, and the options with which a relay offers them."""

    def __init__(self):
        self.tcp = socket.create_server(("127.0.0.1", 0))
        self.udp = socket.socket(type=socket.SOCK_DGRAM)
        self.udp.bind(("127.0.0.1", 0))
        self.options = ("--service", f"tcp=tcp:127.0.0.1:{self.tcp.getsockname()[1]}",
                        "--service", f"udp=udp:127.0.0.1:{self.udp.getsockname()[1]}")

    def check(self, world, binary, uri):
        forward = client(world, binary, "forward", uri, "tcp", stdin=DATA)
        with self.tcp.accept()[0] as served, served.makefile("rb") as file:
            assert file.read() == DATA
            served.sendall(DATA[::-1])
        assert forward.succeeds() == DATA[::-1]

        forward = client(world, binary, "forward", uri, "udp", "--listen", "127.0.0.1:0")
        with socket.socket(type=socket.SOCK_DGRAM) as near:
            near.connect(("127.0.0.1", int(forward.out.wait_match(r":(\d+)\n")[1])))
            source = deliver(lambda: near.send(DATA[:3000]), self.udp, DATA[:3000])
            deliver(lambda: self.udp.sendto(DATA[-3000:], source), near, DATA[-3000:])
        forward.kill()


def check_wire(world, relay_binary, client_binary):
    relay = start_relay(world, relay_binary, "--accept", "any")

    def command(name, *arguments, key="pub", stdin=None):
        return run(world, client_binary, name, "-i", world.key(key), relay.uri, *arguments, stdin=stdin)

    for routes in ("both", "stream", "datagram"):
        sub = command("sub", routes, "--routes", routes, "--durable", "d", "--from", "first", "-n", "500", key="sub")
        command("pub", routes, "--routes", routes, stdin=lines(1, 500)).succeeds()
        assert sub.succeeds() == lines(1, 500)
        assert command("cat", routes).succeeds() == lines(1, 500)
    command("serve", "echo", "-v", "--", "echo", key="sub").err.wait_for("published")
    assert command("call", "echo", "hello").succeeds() == b"hello\n"


def check_forward(world, relay_binary, client_binary):
    services = Services()
    relay = mesh.Node(world, "relay", "--allow", world.id("pub"), *services.options, run=using(relay_binary))
    services.check(world, client_binary, relay.uri)


def test_released_client_with_this_relay(world):
    check_wire(world, NEW, old(world))


def test_this_client_with_released_relay(world):
    check_wire(world, old(world), NEW)


def test_this_client_waits_for_a_channel_and_gets_receipts_from_released_relay(world):
    rules = reloading.keys(world, "pub", "sub") + '[channel "c"]\nread = sub\nwrite = pub\n'
    relay = start_relay(world, old(world), "-c", world.write("relay.conf", rules))
    sub = client(world, NEW, "sub", relay.uri, "c", "--wait-for-channel", "-n", "1", key="sub")
    sub.err.wait_for("waiting for it")
    receipt = client(world, NEW, "pub", relay.uri, "c", "m", "--receipts", "--routes", "stream").succeeds()
    assert receipt == b"seq 1: stream delivered, datagram left_out (unused)\n"
    assert sub.ends(lib.OK)[0] == b"m\n"


def test_released_client_forwards_through_this_relay(world):
    check_forward(world, NEW, old(world))


def test_this_client_forwards_through_released_relay(world):
    check_forward(world, old(world), NEW)


def check_mirror(world, home_binary, mirror_binary):
    """Each relay's clients are of the other release."""
    car = mesh.relay(world, "car", config=mirrors.peer(world, "depot", "relay = yes"), run=using(home_binary))
    client(world, mirror_binary, "pub", car.uri, mirrors.GPS, stdin=lines(1, 200)).succeeds()
    depot = mesh.relay(world, "depot", config=mirrors.mirroring(world, "car", car.uri), run=using(mirror_binary))
    sub = client(world, home_binary, "sub", depot.uri, "car/*", "--from", "first", key="sub")
    client(world, home_binary, "pub", depot.uri, mirrors.GPS, stdin=lines(201, 400)).succeeds()
    sub.out.wait_lines(400)
    assert sub.out.data == lines(1, 400)
    mirrors.check_same(world, car, depot)

    depot.program.kill()
    mirrors.send(world, car, "meanwhile")
    depot.start()
    mirrors.check_same(world, car, depot)
    assert list(mirrors.states(world, depot)) == [mirrors.GPS]

    mirrors.channel(world, car, "delete", mirrors.GPS).succeeds()
    mirrors.send(world, car, "anew")
    mirrors.check_same(world, car, depot)
    assert mirrors.cat(world, depot, name=mirrors.GPS + "~archive.1").succeeds() == lines(1, 400) + b"meanwhile\n"


def test_released_mirror_of_this_home(world):
    check_mirror(world, NEW, old(world))


def test_this_mirror_of_released_home(world):
    check_mirror(world, old(world), NEW)


def check_circuits(world, relay_binaries, member_binary, caller_binary):
    """Uses a member through two relays, and then through each relay alone."""
    services = Services()
    relays = [mesh.relay(world, name, run=using(binary)) for name, binary in zip("ab", relay_binaries)]
    uri = mesh.member(world, "desk", relays, *services.options, run=using(member_binary)).uri + "&direct=no"
    pub = mesh.Publisher(world, uri, run=using(caller_binary))
    sub = client(world, caller_binary, "sub", uri, "c", "--from", "first", key="sub")
    client(world, member_binary, "serve", uri, "echo", "-v", "--", "echo", key="sub").err.wait_for("published")
    assert client(world, caller_binary, "call", uri, "echo", "hello").succeeds() == b"hello\n"
    services.check(world, caller_binary, uri)
    for relay in relays:
        pub.send_until("circuit", 2)
        pub.send(200, during=relay.program.kill)
        pub.send_until("circuit", 1)
        relay.start()
    pub.check(sub)
    assert pub.stats()["sessions"] == 1


def test_these_members_through_released_relays(world):
    check_circuits(world, [old(world)] * 2, NEW, NEW)


def test_released_members_through_these_relays(world):
    check_circuits(world, [NEW] * 2, old(world), old(world))


def test_released_caller_and_this_member_through_a_relay_of_each_release(world):
    check_circuits(world, [old(world), NEW], NEW, old(world))


def test_this_caller_and_released_member_through_a_relay_of_each_release(world):
    check_circuits(world, [old(world), NEW], old(world), NEW)


def test_circuits_cross_transit_relays_of_both_releases(world):
    binaries = old(world), NEW
    first = mesh.relay(world, "a", config=mirrors.peer(world, "b", "transit = yes"), run=using(binaries[0]))
    second = mesh.relay(world, "b", config=first.section("transit = yes", f"uri = {first.uri}"))
    for name, binary, joined, entry in (("car", binaries[0], second, first), ("desk", binaries[1], first, second)):
        uri = mesh.via(mesh.member(world, name, [joined], run=using(binary)).id, entry) + "&direct=no"
        client(world, binaries[0], "pub", uri, "c", stdin=lines(1, 100)).succeeds()
        assert client(world, binaries[1], "cat", uri, "c").succeeds() == lines(1, 100)


def test_released_ends_of_a_circuit_survive_the_removal_of_the_caller(world):
    def allowing(*names):
        return reloading.keys(world, "car", "desk", "pub", *names)

    relay = reloading.Relay(world, "a", allowing("sub"))
    for name, member_binary, caller_binary in ("car", old(world), NEW), ("desk", NEW, old(world)):
        relay.reload(allowing("sub"))
        member = mesh.member(world, name, [relay], run=using(member_binary))
        uri = member.uri + "&direct=no"
        other = mesh.Publisher(world, uri, run=using(caller_binary))
        removed = client(world, caller_binary, "sub", uri, "c", "--from", "first", key="sub")
        other.check(removed)
        relay.reload(allowing())
        other.send()
        assert removed.ends(lib.REFUSED)[0].count(b"\n") == other.sent - 20
        assert other.stats()["sessions"] == 1 and member.program.is_running()
        assert client(world, caller_binary, "cat", uri, "c").succeeds().count(b"\n") == other.sent

    # A released caller receives the abort code `withdrawn` when the relay removes the member.
    relay.reload(reloading.keys(world, "car", "pub"))
    lib.until(lambda: not other.up("circuit") or not other.stats()["connected"])
    relay.reload(allowing())
    other.send()


def check_fleet(world, **binaries):
    fleet = release_fleet.Fleet(world, **binaries)
    fleet.fill()
    fleet.resume()
    body = random.Random(1).randbytes(300000).hex().encode() + b"\n"  # compressible, and sent in parts
    pub = client(world, fleet.vehicle.binary, "pub", "tuned", "large", "--json", "--stats", key="bob", stdin=body)
    assert json.loads(pub.ends(lib.OK)[1].splitlines()[-1])["traffic"]["compress"]
    assert fleet.client("cat", "tuned", "large").succeeds() == body
    world.write("vehicle.conf", release_fleet.VEHICLE + f'[peer "bob"]\nkey = {world.id("bob")}\n')
    fleet.vehicle.command("reload").ends(lib.OK)
    for binary in NEW, old(world):
        assert client(world, binary, "cat", "car1@depot", "cmd", key="bob").succeeds() == b"1\n2\n3\n4\n5\n"


def test_released_vehicle_with_this_depot(world):
    check_fleet(world, vehicle=old(world))


def test_this_vehicle_with_released_depot(world):
    check_fleet(world, depot=old(world))


@postgres.with_servers
def test_released_depot_continues_on_the_postgres_store_of_this_build(world, start_server):
    fleet = release_fleet.Fleet(world, start_server("fsync = off"))
    fleet.fill()
    fleet.depot.binary = old(world)
    fleet.resume()


def check_outage(world: lib.World, before: str, after: str, vehicle: str,
                 server: postgres.Server | None = None) -> None:
    """The depot runs `before` until it is killed, and then `after`. The vehicles and clients run `vehicle`."""
    outage = release_outage.Outage(world, server, before, vehicle)
    outage.fill()
    outage.depot.binary = after
    outage.resume()


def test_released_vehicles_report_to_this_depot_and_resume_from_its_positions(world: lib.World) -> None:
    check_outage(world, NEW, NEW, old(world))


def test_these_vehicles_report_to_released_depot_and_resume_from_its_positions(world: lib.World) -> None:
    check_outage(world, old(world), old(world), NEW)


def test_release_takes_over_the_embedded_stores_of_this_build_in_an_outage(world: lib.World) -> None:
    outage = release_outage.Outage(world)
    outage.fill()
    outage.depot.binary = outage.moving.binary = outage.parked.binary = old(world)
    outage.resume()


@postgres.with_servers
def test_release_takes_over_the_postgres_store_of_this_build_in_an_outage(world, start_server):
    check_outage(world, NEW, old(world), NEW, start_server("fsync = off"))


def test_release_takes_over_the_mqtt_state_and_registry_of_this_build(world: lib.World) -> None:
    fleet = release_fleet.Fleet(world)
    fleet.fill()
    fleet.depot.binary = fleet.vehicle.binary = old(world)
    fleet.resume()


def old_python(world: lib.World) -> dict[str, str]:
    """The environment that selects the release's package and library."""
    build = Path(old(world)).parents[1]
    return {"TWOFOLD_LIBRARY": str(build / "libtwofold.so"), "PYTHONPATH": str(build.parent / "deploy/python")}


def test_released_library_drains_the_spools_of_this_build(world: lib.World) -> None:
    spools = release_spools.Spools(world)
    spools.fill()
    spools.python_env = old_python(world)
    spools.resume("python")


def test_jobs_of_both_releases_take_turns_on_a_spool(world: lib.World) -> None:
    """Each finds segments that the other has continued, marked or recycled."""
    relay = world.relay()
    relay.kill()
    spool = world.path("spool")
    binaries = [lib.TWOFOLD, lib.TWOFOLD, old(world)] * 3 + [lib.TWOFOLD] * 2
    for number, binary in enumerate(binaries):
        job = run(world, binary, "pub", "-i", world.key("pub"), relay.uri, "c", str(number), "--spool", spool,
                  "--connect-timeout", "50ms")
        assert "damaged" not in job.ends(lib.UNREACHABLE)[1]
    relay = world.relay(listen=relay.address)
    for number, binary in enumerate(reversed(binaries[:-2]), len(binaries)):
        client(world, binary, "pub", relay.uri, "c", str(number), "--spool", spool).succeeds()
    assert client(world, lib.TWOFOLD, "cat", relay.uri, "c").succeeds().split() == [b"%d" % n for n in range(20)]


def check_overtaking(world: lib.World, relay_binary: str, client_binary: str) -> None:
    """A small message passes a large one only if both ends send its body in the bulk sequence."""
    image = random.Random(1).randbytes(450000).hex().encode() + b"\n"
    relay = start_relay(world, relay_binary, "--accept", "any")
    link = world.forwarder(relay)
    link.command("datagram cut")
    link.command("tcp-rate 400 down")
    for channel in "car/image", "car/alarm":
        client(world, client_binary, "pub", relay.uri, channel, "first").succeeds()
    sub = client(world, client_binary, "sub", relay.uri_via(link), "car/*", "--from", "first", "-n", "4", key="sub")
    sub.out.wait_lines(2)
    client(world, client_binary, "pub", relay.uri, "car/image", stdin=image).succeeds()
    lib.until(lambda: link.stats()["stream_down_bytes"] > 20000)
    link.command("stream stall down")
    client(world, client_binary, "pub", relay.uri, "car/alarm", "fire").succeeds()
    link.command("tcp-rate 0 down")
    link.command("stream flow down")
    assert sub.ends(lib.OK)[0] == b"first\nfirst\nfire\n" + image


def test_alarm_overtakes_a_large_message_to_a_released_subscriber(world: lib.World) -> None:
    check_overtaking(world, NEW, old(world))


def test_alarm_overtakes_a_large_message_from_a_released_relay(world: lib.World) -> None:
    check_overtaking(world, old(world), NEW)


def test_large_calls_and_timeouts_pass_between_the_releases(world: lib.World) -> None:
    """A call or answer of this size is deferred until its body has arrived in the bulk sequence."""
    for number, (relay_binary, server_binary, caller_binary) in enumerate(mixtures(world)):
        relay = start_relay(world, relay_binary, "--accept", "any", data=f"relay{number}")
        server = client(world, server_binary, "serve", relay.uri, "copy", "--ready", "--", "sh", "-c", "cat", key="sub")
        server.out.wait_for("published")
        call = client(world, caller_binary, "call", relay.uri, "copy", "m", "-f", "-", "--timeout", "1h", stdin=DATA)
        assert call.succeeds() == DATA


def test_release_drains_the_shared_spools_of_this_build(world: lib.World) -> None:
    release_shared_spools.SharedSpools(world).fill()
    release_shared_spools.SharedSpools(world, old_python(world), old(world)).resume("python")


def check_exchange(world: lib.World, kind: type, depot: str, vehicle: str,
                   server: postgres.Server | None = None) -> None:
    """The depot and its vehicles run different releases, and then exchange them. So each release talks to the other in
    both roles, and continues on its data."""
    kind(world, server, depot=depot, vehicle=vehicle).fill()
    kind(world, server, depot=vehicle, vehicle=depot).resume()


def test_retained_copies_pass_between_a_downgraded_depot_and_an_upgraded_vehicle(world: lib.World) -> None:
    check_exchange(world, release_copies.Copies, NEW, old(world))


def test_retained_copies_pass_between_an_upgraded_depot_and_a_downgraded_vehicle(world: lib.World) -> None:
    check_exchange(world, release_copies.Copies, old(world), NEW)


@postgres.with_servers
def test_downgraded_depot_and_upgraded_vehicles_use_the_files_beside_their_stores(world, start_server):
    check_exchange(world, release_side_files.SideFiles, NEW, old(world), start_server("fsync = off"))


def test_upgraded_depot_and_downgraded_vehicles_use_the_files_beside_their_stores(world: lib.World) -> None:
    check_exchange(world, release_side_files.SideFiles, old(world), NEW)


def test_sessions_start_over_udp_between_the_releases(world: lib.World) -> None:
    config = world.write("relay.conf", release_fleet.EMBEDDED + "[listen]\nudp_handshake = yes\n")
    for number, (relay_binary, client_binary) in enumerate(itertools.permutations((NEW, old(world)))):
        relay = start_relay(world, relay_binary, "-c", config, "--accept", "any", data=f"relay{number}")
        with socket.socket() as refusing:
            refusing.bind(("127.0.0.1", 0))
            uri = f"twofold://{relay.node}@127.0.0.1:{refusing.getsockname()[1]}?datagram={relay.address}"
            client(world, client_binary, "pub", uri, "c", stdin=lines(1, 100)).ends(lib.OK)
            assert client(world, client_binary, "cat", uri, "c").ends(lib.OK)[0] == lines(1, 100)
        relay.err.wait_for("event=udp_handshake ")


def check_refill(world: lib.World, depot_binary: str, other_binary: str) -> None:
    """The vehicle and the operator run `other_binary`."""
    def fingerprints(binary: str) -> list[str]:
        cat = run(world, binary, "cat", site.depot.uri, push_site.GPS, "--json", "--fingerprint")
        return [message["fingerprint"] for message in releases.objects(cat.succeeds())]

    site = push_site.Site(world, binary=depot_binary)
    site.vehicle(binary=other_binary).push(1, 5)
    before = fingerprints(depot_binary)
    run(world, other_binary, "channel", "delete", "--refill", site.depot.uri, push_site.GPS).ends(lib.OK)
    site.depot.holds((1, 5))
    assert fingerprints(other_binary) == before


def test_released_vehicle_refills_this_depot(world: lib.World) -> None:
    check_refill(world, NEW, old(world))


def test_this_vehicle_refills_released_depot(world: lib.World) -> None:
    check_refill(world, old(world), NEW)


def test_members_of_both_releases_continue_with_a_downgraded_relay(world: lib.World) -> None:
    check_exchange(world, release_group.Group, NEW, old(world))


def test_members_of_both_releases_continue_with_an_upgraded_relay(world: lib.World) -> None:
    check_exchange(world, release_group.Group, old(world), NEW)


def test_members_of_both_releases_find_each_other_on_a_lan(world: lib.World) -> None:
    """Each member in turn hears no announcements, so the other must understand its own."""
    with group_site.open_site(world, lan=False) as site:
        example = run(world, old(world), "example", "member").succeeds().decode()
        members = [group_site.Member(site, name) for name in ("old", "new")]
        members[0].binary = old(world)
        members[0].config = example.replace("TICKET", site.ticket) + release_fleet.EMBEDDED
        site.check_all_directions(*(member.start() for member in members))
        site.east.kill()
        for deaf in members:
            deaf.drop_from_lan("meta pkttype broadcast")
            for member in members:
                member.renumber()
            site.check_all_directions(*(member.start() for member in members))
            group_site.wait_connected(members, "lan")
            for member in members:
                member.kill()
            site.lab.nft(deaf.name, "flush ruleset")


def test_monthly_limit_holds_between_a_downgraded_depot_and_an_upgraded_vehicle(world: lib.World) -> None:
    check_exchange(world, release_metered.Metered, NEW, old(world))


def test_monthly_limit_holds_between_an_upgraded_depot_and_a_downgraded_vehicle(world: lib.World) -> None:
    check_exchange(world, release_metered.Metered, old(world), NEW)


@postgres.with_servers
def test_relays_of_both_releases_share_an_address_and_an_mqtt_session(world, start_server):
    cluster = release_cluster.Cluster(world, start_server("fsync = off"))
    relays = cluster.start("old", old(world)), cluster.start("new", NEW)
    for relay in relays:
        lib.until(lambda: len(release_cluster.keys_at_shared_address(relay)) == 2)
    relays[0].raw("backend", **release_fleet.FOREVER).subscribe("jobs", qos=1).disconnect()
    for holder, taker in itertools.permutations(relays):
        holder.send("jobs", taker.name)
        release_fleet.receive(release_fleet.session(taker, "backend"), "jobs", taker.name).disconnect()


def check_shared_store(world: lib.World, server: postgres.Server, binaries: tuple[str, str]) -> None:
    """The first creates the schema. Each then restarts beside the other, and both restart in the opposite order."""
    relays, count = {}, 0

    def start(number: int) -> None:
        relays[number] = start_relay(world, binaries[number], "--accept", "any", "--store", server.url,
                                     data=f"relay{number}")

    def check() -> None:
        nonlocal count
        for writer, reader in itertools.permutations(relays.values()):
            sub = client(world, NEW, "sub", reader.uri, "c", "--durable", "d", "--from", "first", "-n", "10", key="sub")
            client(world, NEW, "pub", writer.uri, "c", stdin=lines(count + 1, count + 10)).succeeds()
            assert sub.ends(lib.OK)[0] == lines(count + 1, count + 10)
            count += 10
        for number, relay in relays.items():
            assert admin.Admin(world, f"relay{number}").status()["ready"]
            assert "older" not in relay.err.text(), relay.err.text()

    start(0)
    start(1)
    check()
    for restarting in (0,), (1,), (1, 0):
        for number in restarting:
            relays[number].kill()
        for number in restarting:
            start(number)
        check()
    assert client(world, NEW, "cat", relays[0].uri, "c").succeeds() == lines(1, count)


@postgres.with_servers
def test_this_relay_shares_the_postgres_store_of_a_released_relay(world, start_server):
    check_shared_store(world, start_server("fsync = off"), (old(world), NEW))


@postgres.with_servers
def test_released_relay_shares_the_postgres_store_of_this_relay(world, start_server):
    check_shared_store(world, start_server("fsync = off"), (NEW, old(world)))


def test_named_channel_and_missing_address_are_remembered_by_a_downgraded_depot(world: lib.World) -> None:
    check_exchange(world, release_named.Named, NEW, old(world))


def test_named_channel_and_missing_address_are_remembered_by_an_upgraded_depot(world: lib.World) -> None:
    check_exchange(world, release_named.Named, old(world), NEW)


def test_upgraded_vehicle_takes_its_time_from_a_downgraded_depot(world: lib.World) -> None:
    check_exchange(world, release_clocks.Clocks, NEW, old(world))


def test_downgraded_vehicle_takes_its_time_from_an_upgraded_depot(world: lib.World) -> None:
    check_exchange(world, release_clocks.Clocks, old(world), NEW)


def test_unread_messages_wait_at_a_downgraded_depot(world: lib.World) -> None:
    check_exchange(world, release_unread.Unread, NEW, old(world))


def test_unread_messages_wait_at_an_upgraded_depot(world: lib.World) -> None:
    check_exchange(world, release_unread.Unread, old(world), NEW)


def test_mqtt_warnings_of_an_upgraded_vehicle_reach_a_downgraded_depot(world: lib.World) -> None:
    check_exchange(world, release_warnings.Warnings, NEW, old(world))


def test_mqtt_warnings_of_a_downgraded_vehicle_reach_an_upgraded_depot(world: lib.World) -> None:
    check_exchange(world, release_warnings.Warnings, old(world), NEW)


def test_downgraded_keeper_serves_upgraded_members(world: lib.World) -> None:
    check_exchange(world, release_keepers.Keepers, NEW, old(world))


def test_upgraded_keeper_serves_downgraded_members(world: lib.World) -> None:
    check_exchange(world, release_keepers.Keepers, old(world), NEW)


@postgres.with_servers
def test_unread_messages_wait_at_a_downgraded_depot_on_postgres(world, start_server):
    check_exchange(world, release_unread.Unread, NEW, old(world), start_server("fsync = off"))


def test_robots_of_both_releases_exchange_calls_video_and_live_data(world: lib.World) -> None:
    for name in "group-relay", "robot":
        world.write(name + ".conf", run(world, old(world), "example", name).succeeds())
    release_examples.run_robots(world, old(world))


def mixtures(world: lib.World) -> list[tuple[str, ...]]:
    """Every way to give three programs the two releases, such that both take part."""
    return [binaries for binaries in itertools.product((NEW, old(world)), repeat=3) if len(set(binaries)) == 2]


releases.allow_build_time(globals())
lib.main(globals())
