"""Freeing channels and cursors, refusals that name their cause, and a disk that does not answer."""
import json

import admin
import depots
import lib
import machine
from machine import channel, info, is_duplicate, stop, until


def start(world, config):
    return world.relay("-c", world.write("upkeep.conf", "[store]\nsegment_size = 256KiB\n" + config))


def test_o9_delete_frees_a_place_and_o8_the_limit_is_named(world):
    relay = start(world, "[limits]\nchannels = 1\n")
    assert not is_duplicate(world, relay, "a")
    sub = world.sub(relay.uri, "c", "--durable", "d", "--from", "first")
    sub.out.wait_lines(1)
    pub = world.pub(relay.uri, "real", "x")
    pub.err.wait_for("[limits] channels")
    relay.err.wait_for("[limits] channels")
    channel(world, relay, "delete", "c").succeeds()
    assert "deleted" in sub.ends(lib.REFUSED)[1]
    pub.ends(lib.OK)
    assert "channel_not_found" in channel(world, relay, "delete", "c").ends(lib.REFUSED)[1]
    world.twofold("backup", "--data", "relay", "backup").ends(lib.OK)
    relay.kill()
    world.twofold("store", "check", "--data", "relay").ends(lib.OK)
    relay = start(world, "")
    assert not is_duplicate(world, relay, "a")
    assert (info(world, relay)["head"], info(world, relay)["cursors"]) == (1, [])
    stop(relay)
    relay = start(world, "[limits]\nchannels = 1\n")  # fewer than there are
    assert info(world, relay, "real")["head"] == 1


def test_o9_closed_channel_is_not_created_until_it_is_deleted(world):
    relay = start(world, "kind = memory\n")
    for verb in ("create", "close"):
        channel(world, relay, verb, "c").succeeds()
    assert "closed" in channel(world, relay, "create", "c").ends(lib.REFUSED)[1]
    for verb in ("delete", "create"):
        channel(world, relay, verb, "c").succeeds()
    assert not is_duplicate(world, relay, "a")


def manage(world, depot, verb, *arguments):
    return world.twofold("channel", verb, "--data", depot.data, *arguments)


@depots.on_both_stores
def operator_manages_channels_without_a_right(world, store):
    key = f'[peer "pub"]\nkey = {world.id("pub")}\n[peer "nobody"]\nkey = {world.id("nobody")}\n'
    depot = depots.Node(world, "depot", store + key + '[channel "c"]\nread = pub\nwrite = pub\nmanage = nobody\n')
    relay = depot.relay
    assert not any(is_duplicate(world, relay, name) for name in "abc")
    assert "forbidden" in channel(world, relay, "trim", "c", "--before", "3").ends(lib.REFUSED)[1]
    assert manage(world, depot, "trim", "c", "--before", "2").succeeds() == b"c now starts at seq 2\n"
    trimmed = manage(world, depot, "trim", "c", "--before", str(2**63 - 1), "--json").succeeds()
    assert json.loads(trimmed) == {"v": 1, "channel": "c", "first": 4} and info(world, relay)["first"] == 4

    manage(world, depot, "forget-keys", "c", "--older-than", "1d").succeeds()
    assert is_duplicate(world, relay, "a")
    assert json.loads(manage(world, depot, "forget-keys", "c", "--json").succeeds())["forgotten"]
    assert not is_duplicate(world, relay, "a")

    assert json.loads(manage(world, depot, "close", "c", "--json").succeeds())["closed"]
    depot.start()
    assert info(world, depot.relay)["closed"]
    assert json.loads(manage(world, depot, "delete", "c", "--json").succeeds())["deleted"]
    for command in ["delete"], ["delete", "--refill"], ["close"], ["forget-keys"], ["trim", "--before", "2"]:
        assert "channel_not_found" in manage(world, depot, *command, "c").ends(lib.REFUSED)[1]
    assert not is_duplicate(world, depot.relay, "a") and info(world, depot.relay)["head"] == 1


@depots.on_both_stores
def operator_has_a_deleted_channel_refilled(world, store):
    depot = depots.Depot(world, store=store)
    depots.enroll(world, depot.invite("--group", "ops"), "alice").succeeds()
    car = depots.Car(world, "car1", depot.invite("--group", "cars")).connected()
    world.pub(car.relay.uri, "up", "kept").succeeds()
    for commands in [], [["delete", "--refill"]], [["delete"], ["delete", "--refill"]]:
        for command in commands:
            manage(world, depot, *command, "cars/car1/up").succeeds()
        until(lambda: world.twofold("cat", "alice", "cars/car1/up").out.wait_end() == b"kept\n")


def test_wrong_uses_of_data_are_refused(world):
    depot = depots.Node(world, "depot", depots.DISK)
    for command in (["trim", "c"], ["close"], ["close", "local", "c"], ["close", "c*"], ["close", "c", "--refill"],
                    ["delete", "c", "--before", "2"], ["delete", "c&action=close"], ["info", "c"]):
        manage(world, depot, *command).ends(lib.USAGE)
    for query in "", "action=close", "action=open&channel=c", "action=trim&channel=c", "action=trim&channel=c&before=x":
        assert admin.request(depot.admin.socket, "/api/v1/channel/manage?" + query, "POST")[0] == 400, query
    depot.relay.kill()
    manage(world, depot, "close", "c").ends(lib.UNREACHABLE)


def test_o9_cursor_of_another_key_is_removed(world):
    relay = world.relay()
    world.pub(relay.uri, "c", "x").succeeds()
    world.sub(relay.uri, "c", "--durable", "d", "--from", "first", "-n", "1").succeeds()
    for wrong in (("forget-cursor", "c"), ("forget-cursor", "c", "d", "--owner", "x"),
                  ("info", "c", "--older-than", "1d")):
        channel(world, relay, *wrong).ends(lib.USAGE)
    channel(world, relay, "forget-cursor", "c", "d", "--owner", world.id("sub")).succeeds()
    assert info(world, relay)["cursors"] == []


def test_o16_forbidden_names_right_and_section(world):
    relay = world.relay()
    world.pub(relay.uri, "audit/a", "x").succeeds()
    stop(relay)
    relay = start(world, '[channel "audit/*"]\nread = any\n')
    for program in world.pub(relay.uri, "audit/a", "x"), world.pub(relay.uri, "audit/new", "x"):
        assert 'no write right in [channel "audit/*"]' in program.ends(lib.REFUSED)[1]
    for program in channel(world, relay, "delete", "audit/a"), channel(world, relay, "forget-keys", "audit/a"):
        assert 'no manage right in [channel "audit/*"]' in program.ends(lib.REFUSED)[1]
    assert "no [channel] section matches" in world.sub(relay.uri, "other").ends(lib.REFUSED)[1]
    relay.err.wait_match("event=forbidden .*write right.* name=audit/a")


def test_a9_others_are_served_while_a_lookup_waits_for_the_disk(world):
    disk = machine.control(world)
    relay = world.relay()
    lines = b"\n".join(b"%d" % number for number in range(5000))
    world.pub(relay.uri, "c", "--id-from", "line", stdin=lines).succeeds()
    stop(relay)
    relay = world.relay()
    disk.holds_reads = 1
    resend = world.pub(relay.uri, "c", "--id-from", "line", "--json", stdin=lines + b"\nnew")
    resend.err.wait_for("waiting")
    until(lambda: disk.reads_held > 0)
    sub = world.sub(relay.uri, "other", "--from", "first", "-n", "1")
    world.pub(relay.uri, "other", "x").succeeds()
    assert sub.succeeds() == b"x\n" and resend.is_running()
    disk.holds_reads = 0
    acks = [json.loads(line) for line in resend.succeeds().splitlines()]
    assert [(ack["seq"], ack["duplicate"]) for ack in acks] == [(seq, seq <= 5000) for seq in range(1, 5002)]


lib.main(globals())
