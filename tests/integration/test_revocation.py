"""A reload that withdraws a right ends everything that rests on it: see "Withdrawing a right" in twofold.conf.5.
tests/unit/test_library_rights.c covers references that a program holds."""
import select
import socket
import subprocess

import lib
from lib import OK, REFUSED
from machine import until
from mesh import via
from mirrors import peer
from reloading import OPEN, PATIENT, Relay, Service, keys

ORDERS = '[channel "orders"]\nhome = depot\n'


def test_removed_key_loses_its_connected_and_its_detached_session(world):
    relay = Relay(world, "a", keys(world, "pub", "sub"))
    faults = world.forwarder(relay)
    connected = world.sub(relay.uri, "c", *PATIENT)
    detached = world.sub(f"twofold://{relay.id}@127.0.0.1:{faults.port}", "c", *PATIENT)
    relay.wait_routes("sub", "uplink", 4)
    faults.command("datagram cut")
    faults.command("stream cut")
    relay.wait_routes("sub", "uplink", 2)
    assert len(relay.sessions("sub")) == 2
    relay.reload(keys(world, "pub"))
    assert not relay.sessions("sub")
    world.pub(relay.uri, "c", "secret").ends(OK)
    faults.command("datagram heal")
    faults.command("stream heal")
    assert connected.ends(REFUSED)[0] == detached.ends(REFUSED)[0] == b""


def pass_until_hello(client, server):
    """Passes a TLS 1.3 handshake on. Returns the client's records after Certificate, CertificateVerify and Finished."""
    encrypted, data = 0, b""
    while True:
        size = 5 + int.from_bytes(data[3:5], "big")
        if len(data) >= size and encrypted == 3:
            return data
        if len(data) >= size:
            encrypted += data[0] == 23
            server.sendall(data[:size])
            data = data[size:]
        elif client in select.select([client, server], [], [])[0]:
            data += client.recv(65536)
        else:
            client.sendall(server.recv(65536))


def test_key_removed_during_its_handshake_gets_no_session(world):
    relay = Relay(world, "a", keys(world, "pub"))
    with socket.create_server(("127.0.0.1", 0)) as slow:
        pub = world.pub(f"twofold://{relay.id}@127.0.0.1:{slow.getsockname()[1]}", "c", "x", *PATIENT)
        client = slow.accept()[0]
    with client, socket.create_connection(("127.0.0.1", int(relay.listen.split(":")[1]))) as server:
        server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        hello = pass_until_hello(client, server)
        relay.admin.status()  # a turn of its loop, in which it finishes the handshake
        relay.reload("")
        server.sendall(hello)
        client.sendall(server.recv(65536))
        assert not relay.sessions("pub")
        pub.ends(REFUSED)


def test_removed_mirror_that_the_home_dials_gets_nothing_more(world):
    hub = Relay(world, "a", OPEN)
    car = Relay(world, "car", hub.joined() + keys(world, "depot", "sub") + ORDERS)
    depot = Relay(world, "depot", keys(world, "pub"))
    sub = world.sub(car.uri.split("?")[0], "orders", "--from", "first", *PATIENT)
    for number, uri in enumerate((car.uri.split("?")[0], via(car.id, hub))):
        depot.reload(keys(world, "pub") + car.section("uri = " + uri))
        world.pub(depot.uri, "orders", "before").ends(OK)
        sub.out.wait_for("before", number + 1)
        depot.reload(keys(world, "pub"))
        assert not depot.sessions("car") and not depot.sessions("a")
        car.program.err.wait_for("event=session_closed peer=depot", number + 1)
        world.pub(depot.uri, "orders", "after").ends(OK)
        assert not car.sessions("depot") and sub.out.text().endswith("before\n")


def test_removed_home_that_the_mirror_dials_is_disconnected(world):
    depot = Relay(world, "depot", keys(world, "car", "pub"))
    car = Relay(world, "car", depot.dialled() + ORDERS)
    depot.wait_routes("car", "uplink", 2)
    car.reload("")
    assert not car.sessions("depot") and not car.admin.status()["mirrors"]
    depot.program.err.wait_for("event=session_closed peer=car")


def test_subscribers_mirrors_and_senders_stop_when_their_rules_change(world):
    def config(relay, readers, writers):
        return (peer(world, "car", f"relay = {relay}") + keys(world, "pub", "sub") +
                f'[channel "orders"]\nread = {readers}\nwrite = {writers}\n')

    depot = Relay(world, "depot", config("yes", "car sub", "car pub"))
    car = Relay(world, "car", depot.dialled() + keys(world, "pub", "sub") + ORDERS)
    pub = world.pub(depot.uri, "orders", stdin=subprocess.PIPE)
    pub.process.stdin.write(b"direct\n")
    pub.process.stdin.flush()
    copy = world.sub(car.uri, "orders", "--from", "first")
    copy.out.wait_lines(1)
    sub = world.sub(depot.uri, "orders", "--from", "first")  # the channel exists now; this key may not create it
    world.pub(car.uri, "orders", "forwarded").ends(OK)
    for reader in sub, copy:
        reader.out.wait_lines(2)

    depot.reload(config("yes", "pub", "car pub"))
    assert sub.ends(REFUSED)[0] == b"direct\nforwarded\n"
    car.program.err.wait_for("event=mirror_stalled")
    depot.reload(config("no", "car", "car"))
    assert "forbidden" in world.pub(car.uri, "orders", "refused").ends(REFUSED)[1]
    pub.process.stdin.write(b"refused\n")
    pub.process.stdin.close()
    assert "forbidden" in pub.ends(REFUSED)[1]


def test_name_ends_with_the_write_right_and_calls_with_the_read_right(world):
    def config(readers, writers):
        return (keys(world, "a", "b", "pub") + '[channel "other"]\nwrite = a\nread = pub\n' +
                f'[channel "*"]\nread = {readers}\nwrite = {writers}\n')

    def serve(key, name, *command):
        program = world.twofold("serve", "-i", world.key(key), "--ready", relay.uri, name, "--", *command)
        program.out.wait_lines(1)
        return program

    def call(name, method):
        return world.twofold("call", "-i", world.key("pub"), relay.uri, name, method, "")

    relay = Relay(world, "relay", config("pub", "a"))
    first, _ = serve("a", "door", "echo", "a"), serve("a", "other", "echo", "a")
    before = relay.sessions("a")
    relay.reload(config("pub", "b"))
    assert len(set(before) & set(relay.sessions("a"))) == 1
    assert "not_found" in call("door", "open").ends(REFUSED)[1]
    assert "forbidden" in first.ends(REFUSED)[1]
    assert call("other", "open").succeeds() == b"a open\n"

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as started:  # the command runs until the test ends
        started.bind(("127.0.0.1", 0))
        serve("b", "door", "bash", "-c",
              f"echo >/dev/udp/127.0.0.1/{started.getsockname()[1]}; exec tail --pid=$PPID -f /dev/null")
        waiting = call("door", "open")
        started.recv(1)
    before = relay.sessions("pub")
    relay.reload(config("b", "b"))
    assert before and not set(before) & set(relay.sessions("pub"))
    assert waiting.wait() != OK and waiting.out.data == b""


def test_pipes_and_flows_end_with_the_right_to_their_service(world):
    service = Service(world)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))

        def config(allow):
            return (keys(world, "pub", "sub") + service.section + f"allow = {allow}\n" +
                    f'[service "u"]\naddress = udp:127.0.0.1:{server.getsockname()[1]}\nallow = {allow}\n')

        relay = Relay(world, "a", config("pub"))
        service.connect(relay.uri)
        flows = world.twofold("forward", "-i", world.key("pub"), relay.uri, "u", "--listen", "127.0.0.1:0")
        port = int(flows.out.wait_match(r":(\d+)\n")[1])
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            until(lambda: client.sendto(b"x", ("127.0.0.1", port)) and select.select([server], [], [], 0)[0])
        relay.reload(config("sub"))
        flows.err.wait_for("forbidden: access to the service was withdrawn")
        service.forward.ends(REFUSED)
        service.wait_reset()


def test_forward_exits_as_refused_when_a_member_removes_its_key(world):
    service = Service(world)
    hub = Relay(world, "a", OPEN)
    config = hub.joined() + service.section
    car = Relay(world, "car", config + keys(world, "pub"), listen="none")
    service.connect(car.uri)
    car.wait_routes("pub", "direct")
    car.reload(config)
    assert "no longer authorized" in service.forward.ends(REFUSED)[1]
    service.wait_reset()


def open_member(world, relays):
    """A member whose only gate is its relays, and a forwarded connection to it that has a direct route."""
    service = Service(world)
    service.config = service.section + "allow = any\n"
    car = Relay(world, "car", OPEN + "".join(relay.joined() for relay in relays) + service.config, listen="none")
    service.connect(car.uri)
    car.wait_routes("pub", "relay", len(relays))
    car.wait_routes("pub", "direct")
    return car, service


def test_direct_route_ends_when_the_last_relay_removes_the_caller(world):
    relays = [Relay(world, name, keys(world, "car", "pub")) for name in "ab"]
    car, service = open_member(world, relays)
    relays[0].reload(keys(world, "car"))
    car.wait_routes("pub", "relay", 1)
    service.check()
    relays[1].reload(keys(world, "car"))
    service.wait_reset()
    service.forward.ends(REFUSED)
    assert not car.sessions("pub")


def test_direct_route_ends_when_the_relay_removes_the_member(world):
    hub = Relay(world, "a", keys(world, "car", "pub"))
    _, service = open_member(world, [hub])
    hub.reload(keys(world, "pub"))
    service.forward.ends(lib.UNREACHABLE)
    service.wait_reset()


def test_direct_route_ends_when_the_member_leaves_its_last_relay(world):
    relays = [Relay(world, name, OPEN) for name in "ab"]
    car, service = open_member(world, relays)
    car.reload(OPEN + relays[1].joined() + service.config)
    relays[0].wait_members(0)
    car.wait_routes("pub", "relay", 1)
    service.check()
    car.reload(OPEN + service.config)
    assert not car.sessions("pub")
    service.wait_reset()


def test_circuits_end_with_the_transit_right(world):
    far = Relay(world, "b", OPEN + peer(world, "a", "transit = yes"))
    near = Relay(world, "a", OPEN + far.dialled("transit = yes"))
    car = Relay(world, "car", far.joined() + keys(world, "sub"), listen="none")
    world.sub(via(car.id, near) + "&direct=no", "c", *PATIENT)
    car.wait_routes("sub", "relay")
    far.reload(OPEN + peer(world, "a"))
    car.wait_routes("sub", "relay", 0)
    assert far.admin.status()["circuits"]["open"] == 0


lib.main(globals())
