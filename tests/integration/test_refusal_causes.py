"""A refusal names its cause, and the node at which to correct it."""
import socket

import lib
from lib import NEGATIVE, REFUSED
from machine import until
from mirrors import peer
from reloading import OPEN, PATIENT, Relay, keys


def test_caller_removed_by_the_relay_is_sent_to_the_relay(world):
    hub = Relay(world, "a", keys(world, "car", "sub"))
    car = Relay(world, "car", OPEN + hub.joined(), listen="none")
    sub = world.sub(car.uri, "c", *PATIENT)
    car.wait_routes("sub", "direct")
    hub.reload(keys(world, "car"))
    err = sub.ends(REFUSED)[1]
    assert "Check that the member" not in err
    assert f"Check that the relay allows the key {world.id('sub')}" in err or "refused by every relay" in err


def test_home_checks_the_key_of_the_mirror_and_not_of_the_sender(world):
    def config(writers):
        return (peer(world, "car", "relay = yes") + keys(world, "pub") +
                f'[channel "*"]\nread = any\nwrite = {writers}\n')

    depot = Relay(world, "depot", config("car"))
    car = Relay(world, "car", depot.dialled() + keys(world, "pub") + '[channel "*"]\nhome = depot\n')
    world.pub(car.uri, "orders", "x").succeeds()
    depot.reload(config("pub"))
    for channel in "orders", "missing":
        err = world.pub(car.uri, channel, "x").ends(REFUSED)[1]
        assert "the home refused the mirror: " in err and "the mirror's key has no write right in [channel" in err


def test_joined_relay_is_told_that_it_must_be_named(world):
    hub = Relay(world, "b", OPEN)
    car = Relay(world, "car", hub.joined())
    uri = car.uri.split("?")[0]
    assert "a joined relay has only the rights that name it" in world.pub(uri, "c", "x", key="b").ends(REFUSED)[1]
    car.reload(hub.joined() + '[channel "*"]\nwrite = any\n')
    assert '[channel "*"]; a joined relay must be named' in world.pub(uri, "c", "x", key="b").ends(REFUSED)[1]


def test_forward_asks_for_a_restart_when_its_service_changes_kind(world):
    def config(first, second):
        return keys(world, "pub") + "".join(f'[service "{name}"]\naddress = {kind}:127.0.0.1:9\nallow = pub\n'
                                            for name, kind in (("t", first), ("u", second)))

    relay = Relay(world, "a", config("tcp", "udp"))
    tcp, udp = (world.twofold("forward", "-i", world.key("pub"), relay.uri, name, "--listen", "127.0.0.1:0")
                for name in "tu")
    tcp_address, udp_address = (("127.0.0.1", int(one.out.wait_match(r":(\d+)\n")[1])) for one in (tcp, udp))
    relay.reload(config("udp", "tcp"))
    with socket.socket() as client:
        client.connect_ex(tcp_address)
        tcp.err.wait_for("the service has changed from TCP to UDP; restart forward")
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        until(lambda: client.sendto(b"x", udp_address) and udp.err.data)
    udp.err.wait_for("the service has changed from UDP to TCP; restart forward")


def test_forward_reports_an_unusable_address_without_a_relay(world):
    with socket.create_server(("127.0.0.1", 0)) as silent, socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.bind(silent.getsockname())
        taken = "%s:%d" % silent.getsockname()
        for address, cause in ("192.0.2.1:9000", "Cannot assign requested address"), (taken, "Address already in use"):
            forward = world.twofold("forward", "-i", world.key("pub"), f"twofold://{world.id('a')}@{taken}", "s",
                                    "--listen", address)
            assert f"cannot listen on {address}: {cause}" in forward.ends(NEGATIVE)[1]


lib.main(globals())
