"""A restore readmits nobody: the relay repeats the lost changes, or holds all enrolled peers."""
# sanitizers only in: all
import json
import os
import pathlib
import shutil

import lib
import machine
import postgres
import releases
from depots import DISK, Car, Depot, enroll, shared
from lib import OK, REFUSED, until

NEW_EPOCHS = ("UPDATE twofold.channel SET epoch = twofold.random_epoch(), changed = pg_current_xact_id(); "
              "INSERT INTO twofold.garbage VALUES (0, 'tombstones', twofold.now_ms(), NULL, 'infinity')")
RESUME = "twofold peer resume"


class Site:
    """The relays of one store. Their key "office" is configured, so no restore affects it."""

    def __init__(self, world, server=None, count=1, **more):
        self.world, self.server = world, server
        self.office = f'[peer "office"]\nkey = {world.id("office")}\ngroups = ops\n'
        store = (shared(server.url) if server else DISK) + self.office
        self.depots = [Depot(world, f"depot{number}", store, **more) for number in range(count)]
        self.first, self.last = self.depots[0], self.depots[-1]

    def peer(self, *arguments):
        return self.first.admin.command("peer", *arguments).ends(OK)[0].decode()

    def add(self, name, *options, key=None):
        ticket = self.first.invite(name, *options)
        enroll(self.world, ticket, key or name).ends(OK)
        return ticket

    def back_up(self, name="backup"):
        if self.server:
            postgres.run(postgres.program("pg_dump"), "-Fc", "-f", f"{self.server.folder}/{name}", self.server.url)
        else:
            self.first.admin.command("backup", name).ends(OK)

    def restore(self, name="backup", new_directory=False):
        """Kills the relays, and starts none. Returns the output of `twofold restore`."""
        for depot in self.depots:
            depot.relay.kill()
            for path in pathlib.Path(depot.admin.data).iterdir():
                if path.name == "store":
                    shutil.rmtree(path)
                elif new_directory and path.name != "key":
                    path.unlink()
        if not self.server:
            return self.first.admin.command("restore", name).ends(OK)[0].decode()
        self.server.sql("DROP SCHEMA twofold CASCADE")
        postgres.run(postgres.program("pg_restore"), "-d", self.server.url, f"{self.server.folder}/{name}")
        self.server.sql(NEW_EPOCHS)
        return None

    def command(self, name, text):
        self.world.pub(self.first.relay.uri, "cmd/" + name, text, key="office").succeeds()

    def dial(self, key, depot=None):
        return self.world.twofold("ping", "-i", self.world.key(key), (depot or self.first).relay.uri, "-n", "1",
                                  "--connect-timeout", "never")

    def check_held(self, key, depot=None):
        """Returns a program of this key that has been sent away, and keeps dialling."""
        depot = depot or self.first
        until(lambda: RESUME in problem(depot))
        depot.relay.err.wait_match(f"level=warn event=peers_held .*{RESUME}")
        program = self.dial(key, depot)
        depot.relay.err.wait_match(f"{RESUME}.*key={self.world.id(key)}")
        assert program.is_running()
        return program


def problem(depot):
    return depot.admin.status().get("enrollment", {}).get("problem", "")


def start(depot):
    """Waits until it admits enrolled peers."""
    depot.start()
    until(lambda: not problem(depot))


def on_both_stores(check):
    name = check.__name__
    globals()[f"test_{name}_embedded"] = lambda world: check(world, Site(world))
    globals()[f"test_{name}_postgres"] = postgres.with_servers(lambda world, run: check(world, Site(world, run())))


def had_session(depot, name):
    return [line for line in depot.relay.err.text().splitlines() if "event=session_started" in line and name in line]


@on_both_stores
def later_changes_outlast_two_restores(world, site):
    depot = site.first
    for name in "stays", "removed", "demoted", "replaced", "returned", "back":
        site.add(name, "--group", "ops")
    site.peer("rm", "back")
    single, revoked, common = depot.invite(), depot.invite(), depot.invite("--uses", "9")
    site.back_up()
    for name in "removed", "returned":
        site.peer("rm", name)
    site.peer("set", "demoted", "--groups", "guests")
    site.peer("revoke", revoked)
    site.add("replaced", "--replace", key="successor")
    for name in "returned", "back":
        site.add(name, "--group", "ops")
        site.peer("set", name, "--groups", "new")
    site.add("visitor")
    site.peer("rm", "visitor")
    enroll(world, single, "late").ends(OK)
    enroll(world, common, "later").ends(OK)
    groups = depot.groups()

    for _ in range(2):
        site.restore()
        start(depot)
        assert depot.groups() == groups and depot.uses() == [1], (depot.groups(), depot.uses())
        for key in "stays", "demoted", "successor", "returned", "back", "late", "later":
            site.dial(key).ends(OK)
        for key in "removed", "replaced", "visitor":
            world.pub(depot.relay.uri, "secret", "x", key=key).ends(REFUSED)
            assert "removed" in enroll(world, common, key).ends(REFUSED)[1]
        world.pub(depot.relay.uri, "secret", "x", key="demoted").ends(REFUSED)
        for ticket in single, revoked:
            enroll(world, ticket, "stranger").ends(REFUSED)
        assert not depot.relay.events("peers_held")


@on_both_stores
def removal_outlasts_a_restore_of_a_backup_without_the_peer(world, site):
    site.back_up("empty")
    site.add("stays")
    site.back_up("early")
    site.add("bob")
    site.back_up("late")
    site.peer("rm", "bob")
    for backup, names in ("empty", []), ("early", ["stays"]), ("late", ["stays"]):
        site.restore(backup)
        start(site.first)
        assert site.first.names() == names


def check_vehicles(world, site, new_directory, program=lib.TWOFOLD):
    depot = site.first
    ticket = depot.invite("--uses", "3")
    good, stolen = (Car(world, name, ticket, program=program).connected() for name in ("good", "stolen"))
    site.back_up()
    site.peer("rm", "stolen", "--keep-ticket")
    out = site.restore(new_directory=new_directory)
    assert out is None or (RESUME in out) == new_directory, out
    good.publish("waited")
    for car in good, stolen:
        car.start()
    depot.start()
    for name in "good", "stolen":
        site.command(name, "go")
    if new_directory:
        until(lambda: RESUME in problem(depot))
        late = world.twofold("enroll", ticket, "-i", world.key("late"), "--name", "late", "--connect-timeout", "never")
        for car in good, stolen:
            car.relay.err.wait_match(f"refused=false .*{RESUME}")
        assert not had_session(depot, "stolen") and not had_session(depot, "good")
        depot.start()
        assert RESUME in depot.admin.command("status").ends(OK)[0].decode()
        assert "stolen" in site.peer("ls") and "late" not in site.peer("ls")
        assert RESUME in depot.admin.command("invite").ends(OK)[1]
        site.peer("rm", "stolen", "--keep-ticket")
        assert site.peer("resume") == "resumed; enrolled peers: 1\n"
        late.ends(OK)
    assert good.commands(1) == ["go"]
    sub = world.sub(depot.relay.uri, "cars/good/up", "--from", "first", "-n", "1", "--wait-for-channel", key="office")
    assert sub.ends(OK)[0] == b"waited\n"
    stolen.relay.err.wait_match("removed")
    assert not had_session(depot, "stolen") and "forbidden" not in good.relay.err.text()


@on_both_stores
def removed_vehicle_gets_nothing_in_the_same_directory(world, site):
    check_vehicles(world, site, new_directory=False)


@on_both_stores
def vehicles_wait_in_a_new_directory_until_they_are_resumed(world, site):
    check_vehicles(world, site, new_directory=True)


@lib.long
def test_vehicles_of_the_last_release_wait_until_they_are_resumed(world):
    check_vehicles(world, Site(world), new_directory=True, program=releases.binary(world))


@lib.long
def test_directory_of_the_last_release_holds_unless_this_release_has_run_in_it(world):
    site = Site(world, program=releases.binary(world))
    site.add("bob")
    site.back_up()
    site.peer("rm", "bob")
    site.first.relay.kill()
    shutil.copytree(site.first.admin.data, world.path("upgraded"), ignore=shutil.ignore_patterns("*.sock"))
    site.restore()
    site.first.program = lib.TWOFOLD
    site.first.start()
    site.check_held("bob")

    site.depots = [Depot(world, "upgraded", DISK)]
    site.first, = site.depots
    site.restore()
    start(site.first)
    assert site.first.names() == []


@on_both_stores
def new_server_that_has_started_once_holds_everybody(world, site):
    site.add("bob")
    site.back_up()
    site.peer("rm", "bob")
    site.first.relay.kill()
    if site.server:
        site.server.sql("DROP SCHEMA twofold CASCADE")
    site.first = Depot(world, "new", site.first.config[:site.first.config.index("[channel")])
    site.depots = [site.first]
    site.add("operator")
    site.restore()
    site.first.start()
    site.check_held("bob")


def test_copy_without_removals_holds_nobody_and_a_damaged_one_everybody(world):
    site = Site(world)
    depot = site.first
    site.add("bob")
    site.back_up()
    assert "registry-copy" not in os.listdir(world.path("backup"))
    assert RESUME not in site.restore()
    start(depot)
    site.dial("bob").ends(OK)

    depot.relay.kill()
    copy = pathlib.Path(depot.admin.data, "registry-copy")
    copy.write_bytes(copy.read_bytes().replace(b"bob", b"rob"))
    assert RESUME in site.restore()
    depot.start()
    site.check_held("bob")


def test_hold_outlasts_a_second_restore_and_ignores_accept(world):
    site = Site(world)
    for name in "ann", "bob", "cyd":
        site.add(name)
    site.back_up()
    site.restore(new_directory=True)
    site.first.start()
    site.peer("rm", "cyd")
    assert RESUME in site.restore()
    site.first.start("[node]\naccept = any\n")
    waiting = site.check_held("ann")
    assert json.loads(site.peer("resume", "--json"))["peers"] == 2
    waiting.ends(OK)
    site.peer("resume")
    assert RESUME not in site.restore()


def test_restore_holds_if_the_copy_could_not_be_written(world):
    with machine.small_disk(world, "8m"):
        depot = Depot(world, "disk/depot", DISK)
        names = [f"{'car' * 12}{number}" for number in range(40)]  # their removals need a further block
        for name in names:
            depot.admin.command("invite", name, "--key", world.id(name)).ends(OK)
        depot.admin.command("backup", "backup").ends(OK)
        machine.fill_disk(world)
        while not depot.relay.events("registry_not_copied"):
            depot.admin.command("peer", "rm", names.pop()).ends(OK)
        assert not os.path.exists(depot.admin.data + "/registry-copy")
        depot.relay.kill()
        shutil.rmtree(depot.admin.data + "/store")
        assert RESUME in depot.admin.command("restore", "backup").ends(OK)[0].decode()


@postgres.with_servers
def test_hold_follows_a_restored_store_to_all_relays_of_a_database(world, run):
    site, server = Site(world), run()
    for name in "ann", "bob":
        site.add(name)
    site.back_up()
    site.restore(new_directory=True)
    world.twofold("store", "copy", "--data", site.first.admin.data, server.url).succeeds()
    other = Depot(world, "other", shared(server.url))
    site.first.config = shared(server.url)
    site.first.start()
    waiting = [site.check_held("ann", depot) for depot in (other, site.first)]
    site.peer("rm", "bob")
    site.peer("resume")
    for program in waiting:
        program.ends(OK)
    assert other.names() == ["ann"] and not problem(Depot(world, "third", shared(server.url)))


@postgres.with_servers
def test_relay_repeats_a_removal_that_was_made_at_the_other(world, run):
    site = Site(world, run(), count=2)
    for name in "ann", "bob":
        site.add(name)
    site.back_up()
    site.peer("rm", "bob")
    site.restore()
    start(site.last)
    assert site.last.names() == ["ann"]
    site.dial("ann", Depot(world, "new", site.last.config[:site.last.config.index("[channel")])).ends(OK)


@postgres.with_servers
def test_outdated_copy_undoes_no_later_change(world, run):
    site = Site(world, run(), count=2)
    for name in "ann", "bob":
        site.add(name)
    site.back_up("early")
    site.peer("set", "ann", "--groups", "ops")
    site.peer("rm", "bob")
    site.last.relay.kill()
    outdated = pathlib.Path(site.last.admin.data, "registry-copy")
    contents = outdated.read_bytes()
    site.peer("set", "ann", "--groups", "")
    site.add("bob")
    site.back_up("late")
    backward = site.depots[::-1]
    for backup, order in (None, [site.last]), ("late", backward), ("early", backward), ("early", site.depots):
        if backup:
            site.restore(backup)
        outdated.write_bytes(contents)
        for depot in order:
            start(depot)
        until(lambda: site.first.groups() == site.last.groups())
        groups = site.last.groups()
        assert groups["ann"] == [] and (backup == "early" or "bob" in groups), (backup, groups)


releases.allow_build_time(globals())
lib.main(globals())
