"""compress=yes on a faulty path, through a circuit, and between relays."""
import admin
import lib
import mesh
import mirrors
import reloading
import telemetry
from lib import OK, until

LINES = telemetry.readings(3000 if lib.QUICK else 30000)
DATA = b"".join(line + b"\n" for line in LINES)
TARGET = 0.3 * len(DATA)
ON = "?compress=yes"


def traffic(node, key):
    return until(lambda: node.peers(key))[0]["traffic"]


def test_backlog_survives_loss_and_a_new_session(world):
    relay = world.relay()
    forwarder = world.forwarder(relay, "--udp-drop", "5", "--udp-reorder", "5", "--tcp-close-every", "200")
    for route in "tcp", "udp":
        forwarder.command(f"{route}-rate {len(LINES) // 2}")  # the backlog takes about a second
    uri = relay.uri_via(forwarder) + ON
    sub = world.sub(uri, "c", "--from", "first", "-n", str(len(LINES)))
    pub = world.pub(uri, "c", stdin=DATA)
    sub.out.wait_lines(len(LINES) // 4)
    relay.kill()
    world.relay(listen=relay.address)
    pub.ends(OK)
    assert sub.ends(OK)[0] == DATA


def test_circuit_is_compressed_end_to_end(world):
    relay = mesh.relay(world, "a")
    member = mesh.member(world, "b", [relay])
    status = admin.Admin(world, "a.data").status
    until(lambda: status()["circuits"]["members"] == 1)
    world.pub(mesh.via(member.id, relay) + "&direct=no&compress=yes", "c", stdin=DATA).succeeds()
    assert 0 < status()["circuits"]["bytes"] < TARGET


def test_bridge_with_a_ticket_and_a_mirror_are_compressed(world):
    rights = '[channel "*"]\nread = any\nwrite = any\n'
    depot = reloading.Relay(world, "depot", mirrors.peer(world, "sub") + rights)
    ticket = depot.admin.command("invite", "car").ends(OK)[0].decode().strip()
    car = reloading.Relay(world, "car", f'{reloading.OPEN}[peer "depot"]\nticket = {ticket}\noptions = compress=yes\n'
                                        '[bridge "up"]\npeer = depot\npush = c c\n')
    copy = reloading.Relay(world, "sub", reloading.OPEN + depot.section("uri = " + depot.uri + ON) +
                           '[channel "c"]\nhome = depot\nread = any\n')
    world.pub(car.uri, "c", stdin=DATA).succeeds()
    assert world.sub(copy.uri, "c", "--from", "first", "-n", str(len(LINES)), key="pub").succeeds() == DATA
    assert traffic(depot, "car")["saved_received_bytes"] > len(DATA) - TARGET
    assert traffic(depot, "sub")["saved_sent_bytes"] > len(DATA) - TARGET


lib.main(globals())
