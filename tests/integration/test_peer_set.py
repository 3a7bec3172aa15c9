"""Changes of groups and removals at the depot, and what a restore says about its peers and tickets."""
import json
import shutil

import lib
import reloading
from depots import DISK, Car, Depot, enroll, on_both_stores


def set_groups(depot, name, groups, *options):
    return depot.admin.command("peer", "set", name, "--groups", groups, *options)


@on_both_stores
def rights_follow_and_old_tickets_do_not_undo_them(world, store):
    depot, service = Depot(world, store=store), reloading.Service(world)
    ticket = depot.invite("--uses", "9", "--group", "ops")
    car = Car(world, "car1", ticket, service.section + "allow = group:ops@depot\n").connected()
    enroll(world, ticket, "pub").succeeds()
    world.twofold("pub", "pub", "secret", "one").succeeds()
    sub = world.twofold("sub", "pub", "secret", "--from", "first")
    sub.out.wait_lines(1)
    service.connect("car1@pub")

    assert set_groups(depot, "pub", "b,a,b").succeeds() == b"pub is now in b,a\n"
    assert "forbidden" in sub.ends(lib.REFUSED)[1]
    service.wait_reset()
    assert json.loads(set_groups(depot, "car1", "", "--json").succeeds())["groups"] == []
    depot.start()
    car.start()
    car.connected()
    enroll(world, ticket, "pub").succeeds()
    assert depot.groups() == {"car1": [], "pub": ["a", "b"]}
    world.twofold("pub", "pub", "secret", "two").ends(lib.REFUSED)
    set_groups(depot, "pub", "ops").succeeds()
    world.twofold("pub", "pub", "secret", "two").succeeds()


@on_both_stores
def replacement_of_a_removed_peer_gets_only_the_named_groups(world, store):
    depot = Depot(world, store=store)
    enroll(world, depot.invite("bob", "--group", "ops"), "bob").succeeds()
    assert "keeps its groups (ops)" in depot.admin.command("invite", "bob", "--replace", "--group", "a").ends(lib.OK)[1]
    for key, options, groups in ("same", (), ["ops"]), ("other", ("--group", "viewers"), ["viewers"]):
        depot.admin.command("peer", "rm", "bob").ends(lib.OK)
        set_groups(depot, "bob", "x").ends(lib.NEGATIVE)
        enroll(world, depot.invite("bob", "--replace", *options), key).ends(lib.OK)
        assert depot.groups() == {"bob": groups}


@on_both_stores
def removal_closes_the_ticket_of_the_peer(world, store):
    depot = Depot(world, store=store)
    ticket, other = depot.invite("--uses", "9"), depot.invite()
    for name in "ann", "bob", "cyd":
        enroll(world, ticket, name).ends(lib.OK)
    closed = depot.rows("enrolled")[0]["invitation"]
    out = depot.admin.command("peer", "rm", "bob").succeeds().decode()
    assert out.startswith(f"removed bob\nclosed its ticket {closed}; "), out
    assert "revoked" in enroll(world, ticket, "wiped").ends(lib.REFUSED)[1]
    assert depot.admin.command("peer", "rm", "cyd").succeeds() == b"removed cyd\n"
    enroll(world, other, "dan").ends(lib.OK)
    assert depot.names() == ["ann", "dan"]


def test_mistakes_are_named(world):
    Depot(world)
    peer = "peer", "--data", world.path("depot")
    lib.check_rows(world, [((*peer, "set", "bob"), lib.USAGE, "needs --groups"),
                           ((*peer, "rm", "bob", "--groups", "a"), lib.USAGE, "only to set"),
                           ((*peer, "set", "bob", "--groups", "a,,b"), lib.USAGE, "not a group's name"),
                           ((*peer, "set", "bob", "--groups", "a&name=b"), lib.USAGE, "not a group's name"),
                           ((*peer, "set", "bob", "--groups", ",".join("abcdefghijklmnopq")), lib.USAGE, "at most 16"),
                           ((*peer, "set", "bob", "--groups", "a"), lib.NEGATIVE, "no enrolled peer")])


@on_both_stores
def both_ends_warn_of_localhost(world, store):
    depot = Depot(world, store=store)
    for node in Car(world, "localhost", depot.invite()), depot:
        node.relay.err.wait_match("level=warn event=default_host_name .*localhost")
    assert "cannot be renamed" in enroll(world, depot.invite(), "localhost.localdomain").ends(lib.OK)[1]


def test_restore_names_the_hold_and_lists_the_open_tickets(world):
    depot = Depot(world, store=DISK)
    enroll(world, depot.invite(), "bob").succeeds()
    ticket = depot.invite("--group", "ops")
    opened = depot.rows("invitations")
    depot.admin.command("backup", "saved").succeeds()
    enroll(world, ticket, "other").succeeds()
    out = world.twofold("restore", "--data", "restored", "saved").succeeds().decode()
    assert all(words in out for words in ("peer rm", "twofold peer resume", opened[0]["id"], "ops")), out
    shutil.rmtree(world.path("restored"))
    fleet = json.loads(world.twofold("restore", "--data", "restored", "saved", "--json").succeeds())["fleet"]
    assert (fleet["peers"], fleet["invitations"], fleet["held"]) == (1, opened, True)


lib.main(globals())
