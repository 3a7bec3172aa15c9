"""A [peer] or --join with or=: two relays on one PostgreSQL store."""
import time

import lib
import mesh
import postgres
import reloading
from lib import OK, REFUSED
from reloading import PATIENT


def joined(*relays):
    uri = postgres.any_of(*relays) if len(relays) > 1 else relays[0].uri
    return f'[peer "depot"]\nkey = {relays[0].id}\nuri = {uri}\njoin = yes\n' + reloading.keys(relays[0].world, "pub")


@lib.timed
@postgres.with_servers
def test_member_moves_to_a_relay_that_a_reload_has_added(world, start):
    url = start().url
    a, b = (mesh.Node(world, name, "--accept", "any", "--store", url) for name in "ab")
    car = reloading.Relay(world, "car", joined(a), listen="none")
    world.pub(car.uri, "c", "one", *PATIENT).ends(OK)
    session = car.sessions("a")
    car.reload(joined(b, a))
    assert car.sessions("a") == session and not car.sessions("b")
    a.program.kill()
    killed = time.monotonic()
    world.pub(mesh.via(car.id, a, b), "c", "two", *PATIENT).ends(OK)
    seconds = time.monotonic() - killed
    print(f"the member was reached again after {seconds:.1f} s")
    lib.check_time(seconds < 10, f"the failover took {seconds:.1f} s")
    session = car.sessions("b")
    car.reload(joined(b))
    assert session and car.sessions("b") == session


def test_rights_of_a_section_cover_each_of_its_relays(world):
    a, b = (reloading.Relay(world, name, reloading.OPEN) for name in "ab")
    for_all = '[channel "open"]\nwrite = any\n'
    car = reloading.Relay(world, "car", joined(a, b) + for_all + '[channel "named"]\nwrite = depot\n')
    direct = car.uri.split("?")[0]
    assert car.uri.split("?")[1] == mesh.via(car.id, a, b).split("?")[1]
    flagged = mesh.Node(world, "van", "--join", postgres.any_of(a, b), "--accept", "any", config=for_all)
    for key in "ab":
        world.pub(flagged.uri.split("?")[0], "open", "x", key=key).ends(REFUSED)
        world.pub(direct, "named", "x", key=key).ends(OK)
        world.pub(direct, "open", "x", key=key).ends(REFUSED)


def test_check_refuses_a_home_with_several_relays_and_a_relay_in_two_sections(world):
    a, b = world.id("a"), world.id("b")
    depot = f'[peer "depot"]\nkey = {a}\nuri = twofold://{a}@a.invalid?or={b}@b.invalid\n'
    for text, complaint in (('[channel "c"]\nhome = depot\n', "a mirror follows one"),
                            (f'[peer "b"]\nkey = {b}\n', 'same key as peer "depot"'),
                            ('[channel "c"]\nread = group:ops@dpot\n', 'no [peer "dpot"]'),
                            ('[channel "c"]\nread = group:ops@depot\n', "set join = yes")):
        check = world.twofold("check", "-c", world.write("bad.conf", depot + text))
        check.ends(lib.BAD_CONFIG)
        assert complaint in check.err.text(), check.err.text()


lib.main(globals())
