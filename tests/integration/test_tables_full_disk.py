"""An operator can withdraw access while the disk is full."""
import lib
import machine
import tables

SMALL = "[store]\nsegment_size = 256KiB\nlog_size = 1MiB\n"
DATA = "disk/relay"


def publish_until_full(world, relay):
    pub = world.pub(relay.uri, "c", "--json", "--count", "100000", "--size", "20000", "--retry-limit", "100ms")
    assert b'"store_full"' in pub.ends(lib.NEGATIVE)[0]


def test_peer_and_invitation_are_withdrawn_on_a_full_disk(world):
    def start(**more):
        return world.relay("-c", world.write("small.conf", SMALL), data=DATA, **more)

    with machine.small_disk(world, "8m"):
        relay = start()
        ticket = world.twofold("invite", "--data", DATA, "--uses", "9").ends(0)[0].decode().strip()
        for name in "one", "two":
            tables.enroll(world, ticket, name).ends(0)
        invitation = world.twofold("peer", "invites", "--data", DATA).succeeds().decode().splitlines()[1].split()[0]
        machine.fill_disk(world)
        publish_until_full(world, relay)
        world.twofold("peer", "rm", "one", "--data", DATA).ends(0)
        world.pub(relay.uri, "c", "removed", key="one").ends(lib.REFUSED)
        for command in ("revoke", invitation), ("rm", "two"):  # a restart gives up the rest of the reserved segment
            relay.kill()
            machine.fill_disk(world)  # not while the relay starts and frees its reserve to finish deletions
            relay = start(listen=relay.address)
            publish_until_full(world, relay)
            world.twofold("peer", *command, "--data", DATA).ends(0)
        machine.channel(world, relay, "delete", "c").succeeds()
        relay.kill()
        relay = start(listen=relay.address)
        for name in "one", "two":
            world.pub(relay.uri, "c", "removed", key=name).ends(lib.REFUSED)
        tables.enroll(world, ticket, "three").ends(lib.REFUSED)


lib.main(globals())
