"""A mirror that has stopped copying says so, and so does a configuration that would stop it."""
import json
import os

import lib
import machine
from admin import Admin
from machine import channel, until
from mirrors import GPS, caught_up, check_same, configure, home, mirror, mirroring, peer, restart, send


def wait_stalled(local, *words):
    until(lambda: all(word in local.status()["mirrors"][0].get("reason", "") for word in words))
    assert local.status()["mirrors"][0]["state"] == "stalled"
    metrics = local.metrics()
    assert (metrics["mirror_homes{state=stalled}"], metrics["mirror_homes{state=up}"]) == (1, 0)


def test_mirror_without_the_read_right_is_stalled(world):
    car = home(world)
    depot, local = mirror(world, car.uri), Admin(world, "depot")
    until(lambda: "no matching channel" in local.status()["mirrors"][0].get("reason", ""))
    send(world, car, "a")
    caught_up(world, car, depot)
    configure(world, "car", peer(world, "depot") + peer(world, "pub") + '[channel "*"]\nread = pub\nwrite = pub')
    Admin(world, "car").command("reload").succeeds()
    wait_stalled(local, "forbidden")
    text = local.command("status").succeeds().decode()
    assert f"car: stalled, channels 1 (1 stalled), lag at least 0, sends waiting 0\n    {GPS}: forbidden" in text, text
    depot = restart(world, depot)
    wait_stalled(local, "forbidden")
    configure(world, "car", peer(world, "depot"))
    Admin(world, "car").command("reload").succeeds()
    local.wait_metric("mirror_homes{state=up}", 1)
    channel(world, car, "delete", GPS).succeeds()
    depot.err.wait_for("channel_not_found")
    row, = local.status()["mirrors"]
    assert (row["state"], row["stalled"], local.metrics()["mirror_homes{state=up}"]) == ("up", 0, 1), row


def test_mirror_with_a_full_disk_is_stalled(world):
    car = home(world)
    with machine.small_disk(world, "16m"):
        depot = world.relay("-c", configure(world, "depot", mirroring(world, "car", car.uri)), data="disk/depot")
        world.pub(car.uri, GPS, stdin=b"\n".join(lib.numbered_lines(400, 50000))).succeeds()
        depot.err.wait_for("event=mirror_stalled")
        until(lambda: Admin(world, "disk/depot").status()["mirrors"][0]["state"] == "stalled")
        assert "cannot store the copy" in Admin(world, "disk/depot").command("status").succeeds().decode()
        depot.kill()


def test_mirror_with_a_full_disk_fetches_nothing_and_resumes(world):
    car, local = home(world), Admin(world, "disk/depot")
    with machine.small_disk(world, "32m"):
        depot = world.relay("-c", configure(world, "depot", mirroring(world, "car", car.uri)), data="disk/depot")
        send(world, car, "a")
        caught_up(world, car, depot)
        machine.fill_disk(world)
        world.pub(car.uri, GPS, "--count", "6", "--size", "1000000", "--meta", "m", "--expires", "1h").succeeds()
        depot.err.wait_for("event=mirror_stalled", 3)
        before = Admin(world, "car").metrics()["deliveries_total"]
        depot.err.wait_for("event=mirror_stalled", 5)
        assert Admin(world, "car").metrics()["deliveries_total"] == before
        os.remove(world.path("disk/filler"))
        check_same(world, car, depot)
        local.wait_metric("mirror_homes{state=up}", 1)
        depot.kill()


def test_lag_shows_a_backlog_that_arises_while_connected(world):
    car = home(world)
    path = world.forwarder(car)
    path.command("datagram cut")
    path.command("tcp-rate 800 down")
    depot = mirror(world, f"twofold://{world.id('car')}@127.0.0.1:{path.port}")
    send(world, car, "a")
    caught_up(world, car, depot)
    world.pub(car.uri, GPS, "--count", "1500", "--size", "4000").succeeds()
    until(lambda: Admin(world, "depot").status()["mirrors"][0]["lag"] > 500)


def test_check_warns_when_a_section_hides_a_home_or_rights(world):
    count, read, both, car = "max_count = 9", "read = any", "read = any\nwrite = car", "home = car"
    for sections, hidden in [
        ({"*/cmd": count, "car/*": car}, [("home", "car/*/cmd")]),
        ({"car/cmd": count, "car/*": f"{car}\n{both}"}, [("home", "car/cmd"), ("rights", "car/cmd")]),
        ({"car/*": car, "*": both}, [("rights", "car/*")]),
        ({"c??/cmd": count, "?ar/*": car}, [("home", "car/cmd")]),
        ({"*a*": count, "*b*": car}, [("home", "*a*b*")]),
        ({"*/cmd": "home = bus", "car/*": car}, [("home", "car/*/cmd")]),
        ({"*/cmd": read, "car/*": both}, [("rights", "car/*/cmd")]),
        ({"*/cmd": f"{count}\n{car}", "car/*": car}, []),
        ({"car/*/cmd": car, "*/cmd": count, "car/*": car}, [("home", "car/cmd")]),
        ({"car/cmd": car, "car/*/cmd": car, "*/cmd": count, "car/*": car}, []),
        ({"car/*": car, "*/cmd": count}, []),
        ({"bus/*": count, "*/gps": count, "car/*.log": car, "car": car}, []),
        ({"car/trailer/*": "home = bus", "car/*": car}, []),
        ({"news": read, "*": both}, []),
    ]:
        text = "".join(f'[channel "{pattern}"]\n{lines}\n' for pattern, lines in sections.items())
        path = configure(world, "depot", peer(world, "car") + peer(world, "bus") + text)
        result = json.loads(world.twofold("check", "-c", path, "--json").succeeds())
        found = [finding["text"] for finding in result["findings"]]
        assert len(found) == len(hidden), (sections, found)
        for line, (what, name) in zip(found, hidden):
            assert f"hides the {what} of" in line and line.endswith(f'[channel "{name}"]'), (sections, line)
            assert ("move it below" in line) == (name not in sections), line


def test_reload_warns_when_it_ends_a_mirror(world):
    car = home(world)
    depot = mirror(world, car.uri)
    send(world, car, "a")
    caught_up(world, car, depot)
    configure(world, "depot", '[channel "*/gps"]\nmax_age = 1d\n' + mirroring(world, "car", car.uri))
    err = Admin(world, "depot").command("reload").ends(lib.OK)[1]
    assert 'warning: [channel "*/gps"] hides the home of [channel "car/*"] on line 10' in err, err
    depot.err.wait_match("event=mirror_ended .*" + GPS)
    send(world, car, "b", name="car/speed")
    caught_up(world, car, depot, "car/speed")
    machine.stop(depot)
    assert depot.err.text().count("event=mirror_ended") == 1


lib.main(globals())
