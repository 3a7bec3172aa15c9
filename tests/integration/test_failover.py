"""or= in a URI: clients move between relays, and never to another store."""
import socket
import subprocess

import lib

PATIENT = ("--connect-timeout", "never")


def uri_of(*relays, options=""):
    """relays: pairs of node id and address."""
    first, *others = [f"{node}@{address}" for node, address in relays]
    return f"twofold://{first}?" + "&".join("or=" + other for other in others) + options


def at(relay):
    return relay.node, relay.address


def through(relay, forwarder, host="127.0.0.1"):
    return relay.node, f"{host}:{forwarder.port}"


def nobody(world, name, listens=False):
    """An address that refuses connections, or that accepts them and stays silent."""
    holder = socket.socket()
    holder.bind(("127.0.0.1", 0))
    if listens:
        holder.listen()
    world.__dict__.setdefault("held_ports", []).append(holder)
    return world.id(name), f"127.0.0.1:{holder.getsockname()[1]}"


def cut(forwarder):
    forwarder.command("stream cut")
    forwarder.command("datagram cut")


def heal(forwarder):
    forwarder.command("stream heal")
    forwarder.command("datagram heal")


def write(program, lines):
    program.process.stdin.write(b"".join(line + b"\n" for line in lines))
    program.process.stdin.flush()


def stored(world, relay):
    return world.twofold("cat", "-i", world.key("sub"), *PATIENT, relay.uri, "c").succeeds()


def move_between_two_addresses(world, options):
    """The first address goes silent with sends in its buffers, and delivers them after the clients have left."""
    relay = world.relay()
    first, second = world.forwarder(relay), world.forwarder(relay)
    cut(second)
    uri = uri_of(through(relay, first), through(relay, second, "localhost"), options="&keepalive=1s" + options)
    lines = lib.numbered_lines(400)
    sub = world.sub(uri, "c", "--from", "first", "-n", "400", *PATIENT)
    pub = world.pub(uri, "c", *PATIENT, stdin=subprocess.PIPE)
    write(pub, lines[:100])
    sub.out.wait_lines(100)
    first.command("stream stall")
    first.command("datagram cut")
    write(pub, lines[100:200])
    heal(second)
    sub.out.wait_lines(200)
    first.command("stream flow")
    heal(first)
    write(pub, lines[200:300])
    sub.out.wait_lines(300)
    cut(second)
    write(pub, lines[300:])
    pub.process.stdin.close()
    pub.succeeds()
    lib.same_lines(sub.succeeds(), lines, "sub")
    lib.same_lines(stored(world, relay), lines, "the store")


def test_sends_and_positions_move_between_two_addresses_of_one_relay(world):
    move_between_two_addresses(world, "")


def test_uplinks_apply_to_every_address(world):
    move_between_two_addresses(world, "&uplinks=lo")


def test_cold_start_passes_dead_silent_refusing_and_wrong_relays(world):
    relay = world.relay()
    strict = world.relay(allow=("sub",), data="strict")
    bad = [nobody(world, "dead"), nobody(world, "silent", listens=True), at(strict), (world.id("x"), strict.address)]
    for start in range(len(bad)):
        world.pub(uri_of(*bad[start:], at(relay)), "c", str(start), *PATIENT).succeeds()
    assert stored(world, relay) == b"0\n1\n2\n3\n"


def test_a_relay_with_another_store_gets_nothing(world):
    ours, other = world.relay(), world.relay(data="other")
    first, second = world.forwarder(ours), world.forwarder(other)
    cut(second)
    uri = uri_of(through(ours, first), through(other, second))
    pub = world.pub(uri, "c", "--json", *PATIENT, stdin=subprocess.PIPE)
    write(pub, [b"one"])
    pub.out.wait_lines(1)
    cut(first)
    heal(second)
    write(pub, [b"two"])
    pub.process.stdin.close()
    notice = f"this client refused a relay: 127.0.0.1:{second.port}: it does not share a store"
    pub.err.wait_for(notice)
    heal(first)
    pub.succeeds()
    assert pub.err.text().count(notice) == 1, pub.err.text()
    assert stored(world, ours) == b"one\ntwo\n"
    _, err = world.twofold("cat", "-i", world.key("sub"), *PATIENT, other.uri, "c").ends(lib.REFUSED)
    assert "channel_not_found" in err, err


def test_client_exits_when_every_relay_refuses_or_none_answers(world):
    strict = world.relay(allow=("sub",))
    _, err = world.pub(uri_of(at(strict), (world.id("x"), strict.address)), "c", "m", *PATIENT).ends(lib.REFUSED)
    assert "refused by every relay" in err and world.id("pub") in err, err
    dead = [nobody(world, "x"), nobody(world, "y")]
    _, err = world.pub(uri_of(*dead), "c", "m", "--connect-timeout", "1s").ends(lib.UNREACHABLE)
    assert "no usable relay" in err and all(address in err for _, address in dead), err


def test_spool_works_with_any_uri_that_lists_its_relay(world):
    relay = world.relay()
    dead = nobody(world, "dead")
    spool = ("--spool", world.path("spool"))
    world.pub(uri_of(dead, at(relay)), "c", "one", *spool).succeeds()
    world.pub(uri_of(at(relay), dead), "c", "two", *spool).succeeds()
    assert stored(world, relay) == b"one\ntwo\n"


def test_forward_opens_its_pipe_at_the_relay_that_answers(world):
    with socket.create_server(("127.0.0.1", 0)) as server:
        relay = world.relay("--service", f"svc=tcp:127.0.0.1:{server.getsockname()[1]}")
        uri = uri_of(nobody(world, "dead"), at(relay))
        forward = world.twofold("forward", "-i", world.key("pub"), *PATIENT, uri, "svc", stdin=subprocess.PIPE)
        with server.accept()[0] as served:
            served.sendall(b"hello\n")
            forward.out.wait_for("hello\n")


def test_doctor_checks_every_relay(world):
    dead = [nobody(world, "x"), nobody(world, "y")]
    doctor = world.twofold("doctor", "-i", world.key("pub"), "--connect-timeout", "1s", uri_of(*dead))
    out, _ = doctor.ends(lib.UNREACHABLE)
    assert all(address.encode() in out for _, address in dead), out


def test_bad_uris_are_rejected(world):
    one, two = (world.id("x"), "127.0.0.1:1"), (world.id("y"), "127.0.0.1:2")
    pub = ["pub", "-i", world.key("pub")]
    many = [(two[0], f"127.0.0.1:{port}") for port in range(2, 10)]
    lib.check_rows(world, [
        ([*pub, uri_of(one, two, options="&or=127.0.0.1:3"), "c", "m"], lib.USAGE, "or=: expected RELAYID@HOST:PORT"),
        ([*pub, uri_of(one, one), "c", "m"], lib.USAGE, "twice"),
        ([*pub, uri_of(one, *many), "c", "m"], lib.USAGE, "more than 7 times"),
        ([*pub, uri_of(one, two, options=f"&via={two[0]}@{two[1]}"), "c", "m"], lib.USAGE, "combined with via="),
        ([*pub, uri_of(one, (world.id("pub"), two[1])), "c", "m"], lib.USAGE, "own node id"),
    ])
    relay = world.twofold("relay", "--listen", "127.0.0.1:0", "--data", world.path("m"), "--join", uri_of(one, two),
                          "--join", f"twofold://{two[0]}@{two[1]}")
    assert "also belongs to another peer" in relay.ends(lib.BAD_CONFIG)[1]
    config = world.write("peer.conf", f'[peer "p"]\nkey = {world.id("pub")}\nuri = {uri_of(one, two)}\n')
    assert "does not match key" in world.twofold("check", "-c", config).ends(lib.BAD_CONFIG)[1]


lib.main(globals())
