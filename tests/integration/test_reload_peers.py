"""A reload starts, changes and stops the peers that a relay dials, and leaves the others connected."""
import signal
import socket

import lib
from lib import OK
from mesh import via
from mirrors import peer
from reloading import OPEN, PATIENT, Relay, Service, keys

HOME = '[channel "car/*"]\nhome = car\n'


def test_mirror_follows_a_new_peer_and_its_changed_options_and_key(world):
    cars = [Relay(world, name, keys(world, "depot", "pub")) for name in ("car", "spare")]
    other = Relay(world, "a", OPEN)
    fixed = keys(world, "sub") + other.dialled()
    depot = Relay(world, "depot", fixed)
    depot.wait_routes("a", "uplink", 2)
    undisturbed = depot.sessions("a")

    def copy_from(car, options, name):
        depot.reload(fixed + f'[peer "car"]\nkey = {car.id}\nuri = {car.uri}{options}\n' + HOME)
        world.pub(car.uri, name, "x").ends(OK)
        assert world.sub(depot.uri, name, "--from", "first", "-n", "1").succeeds() == b"x\n"
        return [(route["interface"], route["metered"]) for route in depot.wait_routes(car.name, "uplink", 2)]

    assert copy_from(cars[0], "?uplinks=lo", "car/1") == [("lo", False)] * 2
    assert copy_from(cars[0], "?uplinks=lo&metered=lo", "car/2") == [("lo", True)] * 2
    copy_from(cars[1], "", "car/3")
    assert not depot.sessions("car") and depot.sessions("a") == undisturbed
    depot.program.signal(signal.SIGTERM)
    depot.program.ends(OK)


def test_changed_peer_connects_although_the_old_session_was_not_closed(world):
    car = Relay(world, "car", keys(world, "depot"))
    faults = world.forwarder(car)
    depot = Relay(world, "depot", car.section(f"uri = twofold://{car.id}@127.0.0.1:{faults.port}"))
    car.wait_routes("depot", "uplink", 2)
    before = car.sessions("depot")
    faults.command("datagram cut")
    faults.command("stream stall")
    depot.reload(car.dialled())
    depot.wait_routes("car", "uplink", 2)
    assert len(car.sessions("depot")) == 1 and car.sessions("depot") != before


def test_peer_that_has_dialled_us_keeps_its_session_until_we_join_it(world):
    car = Relay(world, "car", keys(world, "depot"))
    depot = Relay(world, "depot", car.dialled())
    car.wait_routes("depot", "uplink", 2)
    before = car.sessions("depot")
    car.reload(depot.dialled())
    assert car.sessions("depot") == before
    car.reload(depot.joined())
    depot.wait_members(1)
    car.reload(depot.dialled())
    depot.wait_members(0)


def test_listening_member_has_its_relays_in_its_uri(world):
    relays = [Relay(world, name, OPEN) for name in "ab"]
    car = Relay(world, "car", relays[0].joined() + keys(world, "pub"))
    assert car.uri == via(car.id, relays[0]).replace("?", f"@{car.listen}?")
    world.pub(car.uri, "c", "x").ends(OK)
    car.reload(relays[0].joined() + relays[1].joined() + keys(world, "pub"))
    assert car.admin.status()["uri"] == via(car.id, *relays).replace("?", f"@{car.listen}?")
    world.pub(via(car.id, relays[1]), "c", "x", *PATIENT).ends(OK)


def test_sessions_over_circuits_outlast_changes_to_their_relay(world):
    service = Service(world)
    hub = Relay(world, "a", OPEN)
    config = "[mesh]\ndirect = no\n" + keys(world, "pub", "depot") + service.section
    car = Relay(world, "car", hub.joined() + config, listen="none")
    absent = peer(world, "spare", "uri = " + via(world.id("spare"), hub))
    depot = Relay(world, "depot", absent + car.dialled())
    service.connect(car.uri)
    depot.wait_routes("car", "relay")
    to_car, to_hub = depot.sessions("car"), depot.sessions("a")

    depot.reload(car.dialled())
    assert depot.sessions("a") == to_hub
    depot.reload(car.dialled() + hub.section(f"uri = {hub.uri}?keepalive=7s"))
    depot.program.err.wait_for("event=stream_up peer=car", 2)
    assert depot.sessions("a") != to_hub
    car.reload(hub.joined("?keepalive=7s") + config)
    service.check()
    depot.wait_routes("car", "relay")
    assert depot.sessions("car") == to_car
    for relay in depot, car:
        relay.program.signal(signal.SIGTERM)
        relay.program.ends(OK)


def test_reload_with_an_unusable_uri_changes_nothing(world):
    hub = Relay(world, "a", OPEN)
    car = Relay(world, "car", hub.dialled())
    car.wait_routes("a", "uplink", 2)
    before = car.sessions("a")
    nested = f"uri = twofold://{world.id('b')}?via={world.id('c')}@127.0.0.1:1"
    for config, words in ((car.dialled(), "own key"), (car.joined(), "cannot join"),
                          (hub.section(f"uri = {hub.uri}?stream-bind=neither-address-nor-name"), "stream-bind"),
                          (peer(world, "b", nested) + peer(world, "c", "uri = " + via(world.id("c"), hub)), "via=")):
        result = car.try_reload(config)
        assert not result["ok"] and words in str(result["messages"]), result
        assert car.sessions("a") == before


def test_listening_forward_waits_for_its_first_connection(world):
    service = Service(world)
    relay = Relay(world, "a", keys(world, "pub") + service.section)
    relay.program.kill()
    command = ("forward", "-i", world.key("pub"), relay.uri, "s", "--listen", "127.0.0.1:0")
    forward = world.twofold(*command)
    forward.err.wait_for("waiting:")
    world.twofold(*command, "--connect-timeout", "9500ms").ends(lib.UNREACHABLE)  # outlasts the other commands' default
    relay.start()
    address = ("127.0.0.1", int(forward.out.wait_match(r":(\d+)\n")[1]))
    with socket.create_connection(address) as client, service.server.accept()[0] as connection:
        connection.sendall(b"x")
        assert client.recv(1) == b"x"


lib.main(globals())
