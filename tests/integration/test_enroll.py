"""Tickets: `twofold enroll`, relays that enroll themselves, and what an unknown key can do on the wire."""
import base64
import json
import os
import pathlib
import re
import socket
import ssl
import subprocess

import admin
import lib
import python_package
import reloading
from depots import MEMORY, Depot
from lib import until
from postgres import with_servers

ENROLL_ALPN = "twofold-enroll/1"


class Vehicle:
    """A relay whose [peer "depot"] has these lines."""

    def __init__(self, world, lines, *options, data="car"):
        self.world, self.data, self.options, self.admin = world, data, options, admin.Admin(world, data)
        self.configure(lines)
        self.start()

    def configure(self, lines):
        self.config = self.world.write(self.data + ".conf", f'{MEMORY}[peer "depot"]\njoin = yes\n{lines}\n')

    def start(self):
        self.relay = self.world.relay("-c", self.config, *self.options, allow=(), data=self.data)

    def wait(self, **fields):
        return until(lambda: self.admin.status()["enrollments"][0], lambda row: row == {**row, **fields})


def secret_of(ticket):
    text = ticket.removeprefix("tfticket").upper()
    return base64.b32decode(text + "=" * (-len(text) % 8))[1:17]


def shows(text, ticket):
    return ticket[8:24] in text or secret_of(ticket).hex() in text


def saved_remote(world, name):
    return pathlib.Path(world.path(f".config/twofold/remotes/{name}.conf")).read_text()


def test_enroll_creates_the_key_and_saves_a_remote(world):
    depot = Depot(world)
    ticket = depot.invite()
    world.twofold("remote", "add", "taken", f"twofold://{world.id('pub')}@127.0.0.1:9").succeeds()
    lib.check_rows(world, [(("enroll", ticket, "--as", "taken"), lib.USAGE, "already exists"),
                           (("enroll", ticket, "--name", "any"), lib.USAGE, "invalid name"),
                           (("enroll", ticket + "?nonsense=1"), lib.USAGE, "nonsense")])
    out = world.twofold("enroll", "-", "--name", "car1", stdin=f" {ticket}\r\n".encode()).succeeds()
    assert out == b"enrolled as car1; saved the remote relay\n"
    assert not shows(saved_remote(world, "relay"), ticket)
    world.twofold("pub", "relay", "cars/car1/gps", "here").succeeds()
    again = json.loads(world.twofold("enroll", ticket, "--json").succeeds())
    assert again == {"v": 1, "name": "car1", "remote": "relay", "uri": depot.relay.uri}
    assert "already been used" in world.twofold("enroll", ticket, "-i", "other", "--as", "b").ends(lib.REFUSED)[1]
    assert "already enrolled as car1" in world.twofold("enroll", depot.invite("car2")).ends(lib.REFUSED)[1]
    assert depot.names() == ["car1"]


def test_damaged_or_misplaced_ticket_is_reported_and_never_shown(world):
    ticket = Depot(world).invite()
    flipped = ticket[:60] + ("a" if ticket[60] != "a" else "b") + ticket[61:]
    config = world.write("bad.conf", f'[peer "a"]\nticket = {flipped}\n[peer "b"]\nuri = {ticket}\n{ticket}\n'
                                     f'[peer "c"]\nticket_file = {ticket}\n[peer "d"]\nticket_file = missing\n')
    mixed = world.write("mixed.conf", f'[peer "a"]\nticket = {ticket}\noptions = via=x\n'
                                      f'[peer "b"]\nticket = {ticket}\nkey = {world.id("pub")}\n'
                                      f'[peer "c"]\nkey = {world.id("sub")}\noptions = copies=2\n')
    for arguments, status, *words in (
            (("enroll", flipped), lib.USAGE, "damaged"),
            (("enroll", ticket[:-1]), lib.USAGE, "damaged"),
            (("relay", "--enroll", ticket[1:]), lib.USAGE, "damaged"),
            (("ping", ticket), lib.USAGE),
            (("check", "-c", config), lib.BAD_CONFIG, "damaged", "use ticket =", "cannot read"),
            (("check", "-c", mixed), lib.BAD_CONFIG, "via=", "remove key", "needs a ticket")):
        err = world.twofold(*arguments).ends(status)[1]
        assert all(word in err for word in words) and not shows(err, ticket), err
    assert not os.path.exists(world.path(".config"))


def test_relay_enrolls_on_first_contact_and_recovers_with_a_new_ticket(world):
    depot = Depot(world, store="[store]\nsegment_size = 256KiB\nlog_size = 1MiB\n")
    ticket = depot.invite()
    depot.relay.kill()
    world.write("ticket", f"\ufeff{ticket}\r\n")
    car = Vehicle(world, f"ticket_file = {world.path('ticket')}\noptions = redial-max=1s", "--name", "car1")
    car.relay.err.wait_for("event=dial_failed")
    assert "refused" in car.wait(state="waiting")["reason"].lower()
    depot = Depot(world, store="[store]\nsegment_size = 256KiB\nlog_size = 1MiB\n", listen=depot.relay.address)
    car.wait(state="enrolled", enrolled_as="car1")

    car.relay.kill()  # the ticket is spent, and the name was only a wish
    car.options = ("--name", "renamed")
    car.start()
    car.relay.err.wait_for("event=session_started")
    car.wait(state="enrolled", enrolled_as="car1")

    car.relay.kill()
    os.rename(world.path("car"), world.path("wiped"))
    car.start()
    assert "already been used" in car.wait(state="stalled", enrolled_as=None)["reason"]
    assert car.admin.metrics()["enrollments{state=stalled}"] == 1
    car.relay.err.wait_for("already been used")
    world.write("ticket", depot.invite("car1", "--replace"))
    car.admin.command("reload").succeeds()
    car.wait(state="enrolled", enrolled_as="car1", reason=None)
    assert depot.names() == ["car1"]

    depot.admin.command("peer", "rm", "car1").ends(lib.OK)
    assert "removed" in car.wait(state="stalled")["reason"]
    assert not shows(car.relay.err.text() + car.admin.get("/api/v1/status"), ticket)


def test_two_tickets_reach_a_service_of_a_relay_that_does_not_listen(world):
    depot, service = Depot(world), reloading.Service(world)
    ticket = depot.invite("pi")
    config = world.write("pi.conf", MEMORY + '[channel "logs"]\nread = relay\n')
    pi = world.twofold("relay", "-c", config, "--data", "pi", "--listen", "none",
                       "--enroll", ticket, "--service", f"s=tcp:127.0.0.1:{service.server.getsockname()[1]}",
                       "--allow", "group:ops@relay")
    pi.err.wait_for("event=enrolled")
    assert not shows(pathlib.Path(f"/proc/{pi.process.pid}/cmdline").read_text(), ticket)
    world.twofold("enroll", depot.invite("laptop", "--group", "ops"), "--as", "home", "-i", world.key("pub")).succeeds()
    service.connect("pi@home")
    admin.Admin(world, "pi").command("reload").succeeds()
    service.check()


@lib.long
def test_bridge_follows_the_name_that_the_key_is_enrolled_under(world):
    depot = Depot(world)
    ticket = depot.invite()
    os.mkdir(world.path("car"), 0o700)
    world.twofold("enroll", ticket, "--name", "car1", "-i", "car/key").succeeds()
    bridge = '[bridge "b"]\npeer = depot\npush = up/* cars/{self}/*'
    car = Vehicle(world, f"ticket = {ticket}\n{bridge}", "--name", "other", "--accept", "local")
    world.pub(car.relay.uri.split("?")[0], "up/gps", "here").succeeds()
    assert world.twofold("sub", "relay", "cars/car1/*", "--from", "first", "-n", "1").succeeds() == b"here\n"


PROGRAM = """
import sys, twofold
ticket = sys.argv[1]
with twofold.connect(twofold.enroll(ticket, remote="home", name="car1", identity="one")) as relay:
    relay.publish("cars/car1/c", b"1")
with twofold.connect(ticket + "?keepalive=5s", name="car2", identity="two", create_key=True) as relay:
    relay.publish("cars/car2/c", b"1")
for call, text in (twofold.enroll, ticket), (twofold.connect, ticket), (twofold.connect, ticket[:-1]):
    try:
        call(text, name="car3", identity="three")
    except twofold.Error as error:
        print(type(error).__name__, error)
"""


def test_library_enrolls_with_a_call_or_with_a_ticket_in_place_of_the_uri(world):
    depot = Depot(world)
    out = python_package.start(world, "-c", PROGRAM, depot.invite("--uses", "2")).succeeds().decode()
    assert re.fullmatch(r"(Refused .* been used .*\n){2}Invalid .* damaged .*\n", out), out
    assert depot.names() == ["car1", "car2"] and os.listdir(world.path(".config/twofold/remotes")) == ["home.conf"]


def test_relay_on_a_wildcard_prints_its_public_address(world):
    config = world.write("public.conf", MEMORY + "[node]\npublic_address = depot.example:7420\n")
    relay = world.relay("-c", config, listen="0.0.0.0:0", allow=())
    assert relay.address == "depot.example:7420" and not relay.events("wildcard_uri")


def present(world, depot, request, alpn=ENROLL_ALPN, padding=0):
    """Sends a HELLO with this request from an unknown key. Returns the CLOSE's code and reason, or the TLS alert."""
    if not os.path.exists(world.path("cert")):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=x", "-keyout",
                        world.path("cert.key"), "-out", world.path("cert")], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(world.path("cert"), world.path("cert.key"))
    context.set_alpn_protocols([alpn])
    hello = (b"\x85\xa8versions\x91\x01\xa6routes\x91\xa6stream\xa8instance\x07\xa6enroll\xc4" + bytes([len(request)])
             + request + b"\xa1x\xc5" + padding.to_bytes(2, "big") + bytes(padding))
    with context.wrap_socket(socket.create_connection(("127.0.0.1", depot.relay.port))) as stream:
        try:
            stream.sendall(b"\x01" + len(hello).to_bytes(2, "big") + hello)
        except OSError:
            pass  # the alert has overtaken it
        try:
            frame = stream.recv(4096)
        except ssl.SSLError as error:
            return "alert", error.reason
    return ({2: "limit", 9: "refused", 12: "too_many"}[frame[3]], frame[4:].decode(errors="replace")) \
        if frame[0] == 10 else ("welcome", frame)


@lib.long
def test_taken_name_is_reported_with_its_remedies(world):
    depot = Depot(world)
    ticket = depot.invite("--uses", "3")
    world.twofold("enroll", ticket, "--name", "car1").succeeds()
    car = Vehicle(world, f"ticket = {ticket}\n[node]\nname = car1")
    reason = until(lambda: car.admin.status()["enrollments"][0]["reason"], lambda text: "used before" in text)
    assert all(words in reason for words in ("'car1'", "[node] name", "invite car1 --replace")), reason
    key = world.twofold("pubkey", world.path("car/key")).succeeds().decode().strip()
    depot.relay.err.wait_match(rf"event=hello_refused .* address=127\.0\.0\.1:\d+ key={key} name=car1")
    car.configure(f"ticket = {ticket}\n[node]\nname = car2")
    car.admin.command("reload").ends(lib.OK)
    until(lambda: sorted(depot.names()) == ["car1", "car2"])


def test_unknown_key_gets_one_small_rate_limited_request_while_an_invitation_is_open(world):
    depot = Depot(world)
    wrong = b"\x01" + bytes(16) + b"\x04car1"
    until(lambda: present(world, depot, wrong) == ("alert", "SSLV3_ALERT_BAD_CERTIFICATE"))
    right = b"\x01" + secret_of(depot.invite()) + b"\x04car1"
    assert present(world, depot, right, alpn="twofold/1") == ("alert", "SSLV3_ALERT_BAD_CERTIFICATE")
    assert present(world, depot, b"\x00")[0] == present(world, depot, right[:-1])[0] == "refused"
    assert present(world, depot, right, padding=2048)[0] == "limit"
    assert "no such invitation; a new ticket is needed" in present(world, depot, wrong)[1]
    while (code := present(world, depot, wrong)[0]) != "too_many":
        assert code == "refused"
    assert depot.names() == []
    _, welcome = until(lambda: present(world, depot, right), lambda answer: answer[0] == "welcome")
    assert re.search(rb"\xa6enroll\xc4.\x04car1\x01", welcome, re.S) and depot.names() == ["car1"]


@lib.long
def test_ticket_is_not_presented_to_another_node(world):
    depot = Depot(world)
    ticket = depot.invite("car1")
    depot.relay.kill()
    assert "cannot reach" in world.twofold("enroll", ticket, "--connect-timeout", "1s").ends(lib.UNREACHABLE)[1]
    other = Depot(world, "other", listen=depot.relay.address)
    other.invite()
    assert "another node" in world.twofold("enroll", ticket).ends(lib.REFUSED)[1]
    assert not any(count for name, count in other.admin.metrics().items() if name.startswith("enrollment_requests"))
    assert world.twofold("remote", "ls").succeeds() == b""


@with_servers
def test_enrolled_nodes_learn_save_and_use_a_later_relay(world, start):
    store = f"[store]\nkind = postgres\nurl = {start().url}\n"
    first = Depot(world, "first", store)
    ticket = first.invite("--uses", "2")
    world.twofold("enroll", ticket + "?redial-max=1s", "--name", "laptop").succeeds()
    car = Vehicle(world, f"ticket = {ticket}", "--name", "car1")
    car.wait(state="enrolled", relays=1)
    second = Depot(world, "second", store)
    car.wait(state="enrolled", relays=2)
    assert len(car.relay.events("session_started")) == 1
    world.twofold("pub", "relay", "cars/laptop/c", "1").succeeds()
    assert f"?redial-max=1s&or={second.relay.node}@{second.relay.address}\n" in saved_remote(world, "relay")

    first.relay.kill()
    world.twofold("pub", "relay", "cars/laptop/c", "2").succeeds()
    until(lambda: second.admin.status()["circuits"]["members"] == 1)
    car.relay.kill()
    car.start()
    car.relay.err.wait_for("event=session_started")


@lib.long
@with_servers
def test_enrollment_waits_for_the_database_and_says_so(world, start):
    server = start()
    depot = Depot(world, store=f"[store]\nkind = postgres\nurl = {server.url}\n")
    ticket = depot.invite("car1")
    server.stop()
    lib.with_enough_time(lambda timeout: lib.has_reached(
        world.twofold("enroll", ticket, "--connect-timeout", timeout).ends(lib.UNREACHABLE)[1], "cannot enroll now"))
    car = Vehicle(world, f"ticket = {ticket}")
    until(lambda: "store" in (car.wait(state="waiting")["reason"] or ""))
    server.start()
    car.wait(state="enrolled", enrolled_as="car1")


lib.main(globals())
