"""A refused message crosses the link once more when the fault has ended, and not before. Long faults are in
tests/sim/nodes/sim_waiting.c."""
import os
import re
import time

import admin
import lib
import postgres
from machine import channel, fill_disk, small_disk
from postgres import cat

BODY = os.urandom(150000).hex().encode() + b"\n"
LOCAL = "[node]\naccept = local\n[store]\nsegment_size = 256KiB\n"
WATCHED = 2.5  # seconds; longer than two of the pauses that a refusal asks for


def relay_with(world, name, config=""):
    return world.relay("-c", world.write(os.path.basename(name) + ".conf", LOCAL + config), data=name)


def vehicle(world, depot, rule):
    key = re.match(r"twofold://(\w+)@", depot.uri)[1]
    return relay_with(world, "car", f'[peer "depot"]\nkey = {key}\nuri = {depot.uri}\n'
                                    f'[bridge "fleet"]\npeer = depot\n{rule}\n')


def expect_no_resend(world, data, code):
    """A slow machine can only hide a resend."""
    def refusals():
        return admin.Admin(world, data).metrics()[f"send_refusals_total{{code={code}}}"]
    before = lib.until(refusals)
    time.sleep(WATCHED)
    assert refusals() == before, "the message was sent again"


def received(world, relay, count):
    return world.sub(relay.uri, "c", "--from", "first", "-n", str(count)).succeeds()


def test_message_that_does_not_fit_waits_while_small_ones_pass(world):
    relay = relay_with(world, "relay", "kind = memory\n[limits]\nstore_bytes = 1MiB\n")
    world.pub(relay.uri, "filler", stdin=3 * BODY).succeeds()
    pub = world.pub(relay.uri, "c", stdin=BODY)
    pub.err.wait_for("store_full")
    world.pub(relay.uri, "c", "small").succeeds()
    expect_no_resend(world, "relay", "store_full")
    channel(world, relay, "delete", "filler").ends(lib.OK)
    pub.succeeds()
    assert cat(world, relay) == b"small\n" + BODY


def test_spooled_message_waits_for_room_on_the_disk(world):
    with small_disk(world, "16m"):
        relay = relay_with(world, "disk/relay")
        world.pub(relay.uri, "c", "first").succeeds()
        fill_disk(world)
        pub = world.pub(relay.uri, "c", "--spool", world.path("spool"), stdin=8 * BODY)
        pub.err.wait_for("store_full")
        expect_no_resend(world, "disk/relay", "store_full")
        os.unlink(world.path("disk/filler"))
        pub.succeeds()
        assert cat(world, relay) == b"first\n" + 8 * BODY


@postgres.with_servers
def test_bridge_waits_for_a_database_that_is_down_or_full(world, start):
    server = start()
    depot, = postgres.relays(world, server.url, 1, "-c", world.write("depot.conf", "[node]\naccept = local\n"))
    car = vehicle(world, depot, "push = c")
    world.pub(car.uri, "c", "first").succeeds()
    received(world, depot, 1)
    server.sql("CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE disk_full; END $$; "
               "CREATE TRIGGER no_room BEFORE INSERT ON twofold.message FOR EACH ROW "
               "WHEN (length(NEW.body) > 100000) EXECUTE FUNCTION fail()")
    server.stop()
    depot.err.wait_for("store_not_writable")
    world.pub(car.uri, "c", stdin=BODY).succeeds()
    expect_no_resend(world, "relay0", "unavailable")
    car.err.wait_match("bridge_stalled.*unavailable")
    server.start()
    expect_no_resend(world, "relay0", "store_full")
    server.sql("DROP TRIGGER no_room ON twofold.message")
    assert received(world, depot, 2) == b"first\n" + BODY
    assert server.sql("SELECT count(*) FROM twofold.message WHERE channel = 0") == "0"


def wait_for_closed_target(world, direction):
    depot = relay_with(world, "depot")
    car = vehicle(world, depot, f"{direction} = c")
    source, target, data = (car, depot, "depot") if direction == "push" else (depot, car, "car")
    world.pub(target.uri, "c", "old").succeeds()
    channel(world, target, "close", "c").ends(lib.OK)
    world.pub(source.uri, "c", stdin=BODY).succeeds()
    expect_no_resend(world, data, "channel_closed")
    channel(world, target, "delete", "c").ends(lib.OK)
    assert received(world, target, 1) == BODY


def test_push_waits_until_a_closed_channel_is_deleted(world):
    wait_for_closed_target(world, "push")


def test_pull_waits_until_a_closed_channel_is_deleted(world):
    wait_for_closed_target(world, "pull")


lib.main(globals())
