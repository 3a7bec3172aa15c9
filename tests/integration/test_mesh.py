"""Members, circuits and transit relays on loopback."""
# sanitizers only in: all
# takes long
import json
import os
import signal
import socket
import subprocess

import lib
from admin import Admin
from lib import DEGRADED, OK, REFUSED, UNREACHABLE, USAGE
from mesh import Node, Publisher, member, relay, via

PATIENT = ("--connect-timeout", "1h")


def test_n5_each_relay_is_killed_frozen_and_restarted_within_one_session(world):
    relays = [relay(world, name) for name in "ab"]
    desk = member(world, "desk", relays)
    assert desk.uri == via(desk.id, *relays)
    uri = desk.uri + "&direct=no"
    pub, sub = Publisher(world, uri), world.sub(uri, "c", "--from", "first", *PATIENT)
    server = world.twofold("serve", "-i", world.key("sub"), uri, "echo", "-v", *PATIENT, "--", "echo")
    server.err.wait_for("published")
    for one in relays:
        for fault, cure in ((one.program.kill, one.start), (lambda: one.program.signal(signal.SIGSTOP),
                                                            lambda: one.program.signal(signal.SIGCONT))):
            pub.send_until("circuit", 2)
            pub.send(2000, during=fault)
            pub.send_until("circuit", 1)
            pub.check(sub)
            assert world.twofold("call", "-i", world.key("pub"), uri, "echo", "hi", *PATIENT).succeeds() == b"hi\n"
            cure()
    stats = pub.stats()
    assert (stats["sessions"], stats["resends"], len(stats["routes"])) == (1, 0, 2), stats


def test_n5_calls_in_flight_are_answered_once_and_their_references_are_released(world):
    def references():
        lines = world.twofold("ref", "ls", "--json", "--data", world.path("desk.data")).succeeds().splitlines()
        return [line["kind"] for line in map(json.loads, lines)
                if line["type"] == "ref" and line["peer"] in (world.id("pub"), world.id("sub"))]

    relays = [relay(world, name) for name in "ab"]
    uri = member(world, "desk", relays).uri + "&direct=no"
    for name in "started", "answer":
        os.mkfifo(world.path(name))
    server = world.twofold("serve", "-i", world.key("sub"), uri, "o", "-v", *PATIENT, "--", "sh", "-c",
                           'echo "$0" | tee -a calls >started; cat answer')
    server.err.wait_for("published")
    methods = []
    for one, fault in zip(relays * 2, [signal.SIGKILL] * 2 + [signal.SIGSTOP] * 2):
        methods.append(f"m{len(methods)}")
        call = world.twofold("call", "-i", world.key("pub"), uri, "o", methods[-1], "", *PATIENT)
        with open(world.path("started"), encoding="ascii") as started:
            assert started.read().split() == methods[-1:]
        assert "promise" in references()
        one.program.signal(fault)
        world.write("answer", methods[-1])
        assert call.ends(OK)[0].decode() == methods[-1]
        # The published object and the two roots of its session remain.
        lib.until(references, lambda kinds: kinds == ["object"] * 3 or not server.is_running())
        assert server.is_running()
        one.program.kill()
        one.start()
    with open(world.path("calls"), encoding="ascii") as calls:
        assert calls.read().split() == methods
    assert server.err.text().count("published") == 1


def test_n3_second_instance_of_a_member_waits_until_the_first_is_silent(world):
    hub = relay(world, "a")
    first = member(world, "desk", [hub])
    world.pub(first.uri, "c", "first", *PATIENT).ends(OK)
    second = world.twofold("relay", "-c", first.config, "--data", world.path("second"), "--listen", "none",
                           *first.options)
    second.err.wait_for("key_in_use: another instance")
    assert world.sub(first.uri, "c", "--from", "first", "-n", "1", *PATIENT).succeeds() == b"first\n"
    first.program.signal(signal.SIGSTOP)
    second.err.wait_for("event=session_started")
    world.pub(first.uri, "c", "second", *PATIENT).ends(OK)
    first.program.signal(signal.SIGCONT)
    first.program.err.wait_for("key_in_use: another instance")
    assert world.sub(first.uri, "c", "--from", "first", "-n", "1", *PATIENT).succeeds() == b"second\n"


def test_n3_member_restarts_and_starts_without_its_relay(world):
    hub = relay(world, "a")
    hub.program.kill()
    desk = member(world, "desk", [hub], listen="127.0.0.1:0")
    sub = world.sub(desk.uri, "c", "--from", "first")
    both = via(desk.id, hub).replace("?", f"@{desk.listen}?")
    world.pub(both, "local", "x").ends(OK)
    _, err = world.twofold("ping", "-i", world.key("pub"), both, "-n", "3").ends(DEGRADED)
    assert f"circuit via {hub.listen}" in err, err
    hub.start()
    pub = Publisher(world, via(desk.id, hub))
    desk.program.kill()
    pub.send(during=desk.start)
    pub.check(sub)


def test_n4_more_relays_than_legs(world):
    relays = [relay(world, name) for name in "abcdef"]
    desk = member(world, "desk", relays[4:5])
    world.pub(via(desk.id, *relays), "c", "x", *PATIENT).ends(OK)
    desk.program.err.wait_for("event=session_closed")


def test_n3_joined_relay_has_only_the_rights_that_name_it(world):
    hub = relay(world, "a")
    service = '[service "s"]\naddress = tcp:{}\n'.format(hub.listen)
    rules = '[channel "named"]\nwrite = a\n[channel "*"]\nread = any\nwrite = any\n'
    for config, named in ((service, REFUSED), (service + "allow = any\n" + rules, OK)):
        desk = member(world, "desk", [], "--accept", "any", listen="127.0.0.1:0",
                      config=hub.section("uri = " + hub.uri, "join = yes") + config)
        world.pub(via(desk.id, hub), "c", "x", *PATIENT).ends(OK)
        for command in (("pub", "c", "x"), ("sub", "c"), ("call", "o", "m"), ("forward", "s")):
            _, err = world.twofold(command[0], "-i", world.key("a"), desk.uri, *command[1:]).ends(REFUSED)
            assert "forbidden" in err, err
        world.pub(desk.uri, "named", "x", key="a").ends(named)
        desk.program.kill()
    desk = member(world, "desk", [hub], "--allow", hub.id, listen="127.0.0.1:0")
    desk.program.err.wait_for("event=session_started")
    world.pub(desk.uri, "c", "x", key="a").ends(OK)


def test_n3_client_with_the_members_key_is_not_the_member(world):
    hub = relay(world, "a")
    world.sub(hub.uri, "c", key="desk")
    hub.program.err.wait_for("event=session_started")
    pub = world.pub(via(world.id("desk"), hub), "c", "x", *PATIENT)
    pub.err.wait_for("waiting:")
    member(world, "desk", [hub])
    pub.ends(OK)


def test_n3_client_with_a_peers_key_does_not_replace_the_dial(world):
    hub = relay(world, "a")
    section = '[peer "desk"]\nkey = {}\nuri = {}\n'.format(world.id("desk"), via(world.id("desk"), hub))
    depot = Node(world, "pub", config=section)
    sub = world.sub(depot.uri, "c", "-v", key="desk")
    sub.err.wait_for("event=session_started")
    hub.program.kill()
    hub.configure(section)  # a relay may be given a URI that leads through itself
    hub.start()
    member(world, "desk", [hub]).program.err.wait_for("role=acceptor")


def test_n4_member_that_dialled_us_is_dialled_once_it_is_silent(world):
    near, far = relay(world, "a"), relay(world, "b")
    section = '[peer "p"]\nkey = {0}\nuri = {1}&direct=no\n'
    depot = member(world, "pub", [near], config=section.format(world.id("sub"), via(world.id("sub"), far)))
    car = member(world, "sub", [near], config=section.format(depot.id, depot.uri))
    depot.program.err.wait_for("role=acceptor")
    car.program.kill()
    member(world, "sub", [far]).program.err.wait_for("role=acceptor")


def test_n8_n12_mirror_and_pipe_over_circuits_outlast_the_first_relay(world):
    relays = [relay(world, name) for name in "ab"]
    with socket.create_server(("127.0.0.1", 0)) as server:
        car = member(world, "car", relays, "--service", f"s=tcp:127.0.0.1:{server.getsockname()[1]}",
                     config=f'[mesh]\ndirect = no\n[peer "depot"]\nkey = {world.id("depot")}\nrelay = yes\n')
        depot = relay(world, "depot", config=car.section("uri = " + car.uri) + '[channel "c"]\nhome = car\n')
        pub, sub = Publisher(world, depot.uri), world.sub(depot.uri, "c", "--from", "first")
        pipe = world.twofold("forward", "-i", world.key("pub"), car.uri, "s", *PATIENT, stdin=subprocess.PIPE)
        depot.program.err.wait_for("event=stream_up peer=car", 2)
        data = os.urandom(2 << 20)
        with server.accept()[0] as connection:
            connection.sendall(data)
            pub.send(500, during=relays[0].program.kill)
            connection.sendall(data)
        depot.program.err.wait_for("event=peer_unreachable")
    pipe.process.stdin.close()
    assert pipe.succeeds() == data + data
    pub.send()
    pub.check(sub)


def holds(program, text):
    """Whether the text is in the process's heap or other small private mappings."""
    with open(f"/proc/{program.process.pid}/maps") as maps, open(f"/proc/{program.process.pid}/mem", "rb", 0) as memory:
        for span, mode in [line.split()[:2] for line in maps]:
            start, end = (int(part, 16) for part in span.split("-"))
            if mode == "rw-p" and end - start < 64 << 20 and memory.seek(start) and text in memory.read(end - start):
                return True
    return False


def test_n5_relay_never_has_the_plaintext(world):
    hub = relay(world, "a")
    desk = member(world, "desk", [hub])
    world.pub(desk.uri + "&direct=no", "c", "for the member " * 50, *PATIENT).ends(OK)
    world.pub(hub.uri, "c", "for the relay " * 50).ends(OK)
    hub.program.signal(signal.SIGSTOP)
    assert holds(hub.program, b"for the relay " * 2) and not holds(hub.program, b"for the member " * 2)


@lib.timed
def test_n5_refusals_name_who_refused(world):
    good, off, closed = relay(world, "a"), relay(world, "b", config="[mesh]\ncircuits = 0\n"), Node(world, "c")
    desk = member(world, "desk", [good, off])
    world.pub(via(desk.id, closed, off, good), "c", "x", *PATIENT).ends(OK)
    assert f"refused by member {desk.id}" in world.pub(desk.uri, "c", "x", *PATIENT, key="other").ends(REFUSED)[1]
    _, err = world.pub(via(desk.id, off, closed), "c", "x", *PATIENT).ends(REFUSED)
    assert all(word in err for word in ("every relay", f"{off.listen}: circuits are turned off", closed.listen)), err
    _, err = world.pub(via(world.id("other"), good, closed), "c", "x", "--connect-timeout", "2s").ends(UNREACHABLE)
    assert good.listen in err and closed.listen in err, err
    lib.check_unless_paused("has not joined" in err, 2, err)


def test_n5_u4_relay_that_stalls_or_cuts_handshakes_cannot_refuse_for_the_member(world):
    slow, good = relay(world, "a", config="[mesh]\ncircuit_rate = 1\n"), relay(world, "b")
    desk = member(world, "desk", [slow, good])
    world.pub(desk.uri, "c", "x", *PATIENT).ends(OK)
    pub = world.pub(via(desk.id, slow), "c", "x", "-v", *PATIENT)
    for sessions in range(1, 5):
        pub.err.wait_for("event=session_started", sessions)
        slow.program.kill()
        if sessions == 4:
            slow.configure("")
        slow.start()
    pub.ends(OK)


def test_n3_n4_bad_options(world):
    uri = f"twofold://{world.id('a')}@127.0.0.1:1"
    relayed = f"twofold://{world.id('b')}?via={uri}"
    start = ["relay", "--data", world.path("d")]
    lib.check_rows(world, [
        (start + ["--join", relayed], USAGE, "without via="),
        (start + ["--listen", "none", "--listen", "127.0.0.1:0"], USAGE, "cannot be combined"),
        (start + ["--listen", "none", "--print-uri"], USAGE, "no URI"),
        (start + ["-c", world.write("c", f'[peer "a"]\nkey = {world.id("a")}\njoin = yes\n')], lib.BAD_CONFIG,
         "join needs"),
        (["ping", relayed.split("?")[0]], USAGE, "via=RELAYID"),
        (["ping", f"{relayed}&via={uri}"], USAGE, "twice"),
        (["ping", relayed + "&direct=maybe"], USAGE, "yes or no")])


def test_remote_names_a_member_with_and_without_uplinks(world):
    join = 'relay --listen none --join "$RELAY1" --join "$RELAY2" --allow "$CALLER_ID" --print-uri'
    add, pub, ping = "remote add car 'MEMBER_URI'", "pub car news hello", "ping car"
    env = dict(world.env, RELAY1=relay(world, "a").uri, RELAY2=relay(world, "b").uri, CALLER_ID=world.id("pub"))

    def run(line, *more):
        world.programs.append(lib.Program(["sh", "-c", f'exec "$0" {line} "$@"', lib.TWOFOLD, *more], env=env))
        return world.programs[-1]

    uri = run(join, "--data", world.path("desk")).out.wait_match(r"(.+)\n").group(1).decode()
    run(add.replace("MEMBER_URI", uri)).succeeds()
    run(pub, "-i", world.key("pub"), *PATIENT).ends(OK)
    run(ping, "-i", world.key("pub"), *PATIENT).out.wait_for("stream via 127.0.0.1", 2)

    join = 'relay --listen none --join "$RELAY1?uplinks=lo,wwan0&metered=wwan0" --allow "$CALLER_ID" --print-uri'
    pub = "pub 'car?uplinks=lo,wwan0' news hello"
    uri = run(join, "--data", world.path("car")).out.wait_match(r"(.+)\n").group(1).decode()
    run("remote rm car").succeeds()
    run(add.replace("MEMBER_URI", uri)).succeeds()
    run(pub, "-i", world.key("pub"), *PATIENT).ends(OK)


def test_n5_another_node_at_the_members_own_address_is_only_a_failed_route(world):
    hub, stranger = relay(world, "a"), relay(world, "b")
    world.pub(member(world, "desk", [hub]).uri.replace("?", f"@{stranger.listen}?"), "c", "x", *PATIENT).ends(OK)


def transit(world, edges):
    """Relays by letter. The later relay of each edge dials the earlier one."""
    relays = {}
    for name in sorted(set("".join(edges))):
        config = ""
        for other in (edge.replace(name, "") for edge in edges if name in edge):
            config += f'[peer "{other}"]\nkey = {world.id(other)}\ntransit = yes\n'
            config += f"uri = {relays[other].uri}\n" if other in relays else ""
        relays[name] = relay(world, name, config=config)
    return relays


def across(world, edges, victims):
    """From relay a to a member of relay d, while each victim is killed and then cut off in turn."""
    relays = transit(world, edges.split())
    uri = via(member(world, "desk", [relays["d"]]).id, relays["a"]) + "&direct=no"
    pub, sub = Publisher(world, uri), world.sub(uri, "c", "--from", "first", *PATIENT)
    for name in victims:
        relays[name].program.kill()
        if len(victims) > 1:
            pub.send()
        pub.send(during=relays[name].start)
    for name in victims:
        relays[name].program.signal(signal.SIGSTOP)
        if len(victims) > 1:
            pub.send()
        pub.send(during=lambda: relays[name].program.signal(signal.SIGCONT))
    pub.check(sub)
    assert pub.stats()["sessions"] == 1
    for client in pub.program, sub:
        client.signal(signal.SIGTERM)
        client.wait()
    for name in relays:
        Admin(world, name + ".data").wait_metric("circuits", 0)


def test_n6_line_of_four(world):
    across(world, "ab bc cd", "b")


def test_n6_diamond(world):
    across(world, "ab ac bd cd", "bc")


@lib.long
def test_n6_ring_of_six(world):
    across(world, "ab bc cd de ef fa", "ce")


def test_n5_both_ends_give_their_slots_to_circuits_that_share_no_relay(world):
    def slots():
        ours = [route["slot"] for route in pub.stats()["routes"] if route["circuit"]]
        status = json.loads(world.twofold("status", "--json", "--data", world.path("desk.data")).succeeds())
        caller, = (peer for peer in status["peers"] if peer["id"] == world.id("pub"))
        return ours, {route["leg"] for route in caller["routes"] if route["state"] == "up"}

    relays = transit(world, ["ad", "bd"])
    apart = relay(world, "c")
    desk = member(world, "desk", [relays["d"], apart])
    uri = via(desk.id, relays["a"], relays["b"], apart) + "&direct=no"
    pub, sub = Publisher(world, uri), world.sub(uri, "c", "--from", "first", *PATIENT)
    pub.send_until("circuit", 3)
    while slots() != ([True, False, True], {0, 2}):
        pub.send()
    pub.send(2000, during=relays["d"].program.kill)
    pub.check(sub)
    assert pub.stats()["sessions"] == 1


lib.main(globals())
