"""A [peer] or --join with or=: two relays on one PostgreSQL store."""
import time

import lib
import mesh
import postgres
import reloading
from lib import OK, REFUSED
from reloading import PATIENT


def depots(world, start):
    url = start().url
    return [mesh.Node(world, name, "--accept", "any", "--store", url) for name in "ab"]


def joined(*relays):
    uri = postgres.any_of(*relays) if len(relays) > 1 else relays[0].uri
    return f'[peer "depot"]\nkey = {relays[0].id}\nuri = {uri}\njoin = yes\n[peer "pub"]\nkey = {relays[0].world.id("pub")}\n'


@postgres.with_servers
def test_member_moves_to_a_relay_that_a_reload_has_added(world, start):
    a, b = depots(world, start)
    car = reloading.Relay(world, "car", joined(a), listen="none")
    world.pub(car.uri, "c", "one", *PATIENT).ends(OK)
    session = car.sessions("a")
    car.reload(joined(b, a))
    assert car.sessions("a") == session and not car.sessions("b")
    a.program.kill()
    killed = time.monotonic()
    world.pub(mesh.via(car.id, a, b), "c", "two", *PATIENT).ends(OK)
    assert not lib.TIMING or time.monotonic() - killed < 10
    session = car.sessions("b")
    car.reload(joined(b))
    assert session and car.sessions("b") == session


@postgres.with_servers
def test_rights_of_a_section_cover_each_of_its_relays(world, start):
    a, b = depots(world, start)
    rules = '[channel "open"]\nwrite = any\n[channel "named"]\nwrite = depot\n'
    car = reloading.Relay(world, "car", joined(a, b) + rules)
    direct = car.uri.split("?")[0]
    assert car.uri.split("?")[1] == mesh.via(car.id, a, b).split("?")[1]
    for key in "ab":
        world.pub(direct, "named", "x", key=key).ends(OK)
        world.pub(direct, "open", "x", key=key).ends(REFUSED)


def test_check_refuses_a_home_with_several_relays_and_a_relay_in_two_sections(world):
    depot = f'[peer "depot"]\nkey = {world.id("a")}\nuri = twofold://{world.id("a")}@a.invalid?or={world.id("b")}@b.invalid\n'
    for text, complaint in (('[channel "c"]\nhome = depot\n', "a mirror follows one"),
                            (f'[peer "b"]\nkey = {world.id("b")}\n', 'same key as peer "depot"'),
                            ('[channel "c"]\nread = group:ops@dpot\n', 'no [peer "dpot"]'),
                            ('[channel "c"]\nread = group:ops@depot\n', "set join = yes")):
        check = world.twofold("check", "-c", world.write("bad.conf", depot + text))
        check.ends(lib.BAD_CONFIG)
        assert complaint in check.err.text(), check.err.text()


lib.main(globals())
