"""`priority` and `metered` in a relay's configuration, their status, and the recipe of uplinks.md."""
import json
import os
import re
import signal
import subprocess

import admin
import lib
import manual
import mirrors
import postgres
import reloading
from lib import BAD_CONFIG, OK, REFUSED, until
from uplink_site import on_site, send

METERED = "?uplinks=lo&metered=lo"
ALLOW_ALL = reloading.OPEN
SIZE = 1000


def section(pattern, *lines):
    return "\n".join([f'[channel "{pattern}"]', *lines, ""])


def publish(world, relay, channel, count):
    """Returns the lines that it sent."""
    lines = lib.numbered_lines(count, SIZE)
    world.pub(relay.uri, channel, stdin=b"\n".join(lines)).succeeds()
    return lines


def traffic(local, key, accept=bool):
    """Waits until the figures of the key's only session are acceptable, and returns them."""
    def look():
        return next((peer["traffic"] for peer in local.status("?match=" + local.world.id(key))["peers"]), None)
    return until(look, lambda figures: figures and accept(figures))


def holds(count):
    """Stored bytes are an estimate."""
    return lambda figures: 0.8 * count * SIZE <= figures["held_bytes"] <= 1.5 * count * SIZE


def waits_only_as(priority):
    return lambda figures: [name for name, size in figures["waiting_bytes"].items() if size] == [priority]


def received(sub):
    return [json.loads(line) for line in sub.out.text().split("\n")[:-1]]


def bodies(sub, channel):
    return [message["body"].encode() for message in received(sub) if message["channel"] == channel]


def findings(world, text, status=OK):
    result = world.twofold("check", "-c", world.write("relay.conf", text), "--json").ends(status)[0]
    texts = [finding["text"] for finding in json.loads(result)["findings"]]
    return sorted((int(re.search(r"conf:(\d+): ", text)[1]), text) for text in texts)


def check_findings(found, *expected):
    assert [line for line, _ in found] == [line for line, _ in expected], found
    assert all(words in text for (_, text), (_, words) in zip(found, expected)), found


def test_bad_values_are_reported_with_their_lines(world):
    text = section("a", "priority = urgent", "metered = wwan0") + section("b", "priority =", "priority = low")
    text += '[service "s"]\naddress = tcp:127.0.0.1:1\npriority = 1\nmetered = no\n'
    check_findings(findings(world, text, BAD_CONFIG),
                   (2, '"urgent": expected high, normal or low'), (3, '"wwan0": expected yes or no'),
                   (5, "expected high, normal or low"), (6, "priority is given twice"),
                   (9, "expected high, normal or low"), (10, "belongs in [channel]"))


def test_only_settings_that_cannot_apply_cause_warnings(world):
    home = mirrors.peer(world, "car")
    harmless = section("*/video", "priority = LOW") + section("*", 'metered = "no" # everything')
    harmless += section("car/*", "home = car", "read = any", "write = any") + section("car/gps", "priority = high")
    assert findings(world, home + harmless) == []

    text = section("a/*", "priority = low") + section("a/b", "priority = high", "metered = no")
    text += section("*", "max_count = 5", "metered = yes") + section("c", "max_count = 9", "priority = high")
    text += section("d", "metered = no") + '[service "s"]\naddress = udp:127.0.0.1:1\npriority = high\n'
    check_findings(findings(world, text + section("**", "metered = no")), (16, "no effect on a UDP service"),
                   (17, 'metered in [channel "**"] has no effect on the channels of [channel "*"] on line 6'))

    text = section("*", "priority = low") + section("*/video", "max_count = 5") + section("car/*", "home = car")
    check_findings(findings(world, home + text), (5, '[channel "*/video"] hides the home of [channel "car/*"]'))


def test_section_with_only_these_keys_changes_no_right_home_or_retention(world):
    car = reloading.Relay(world, "car", ALLOW_ALL)
    mirrors.send(world, car, "copied")
    text = ALLOW_ALL + car.dialled() + section("*", "priority = low", "metered = no")
    depot = reloading.Relay(world, "depot", text + section("car/*", "home = car", "read = any", "max_count = 77"))
    until(lambda: [(row["mirror"], row["head"]) for row in depot.admin.status()["channels"]] == [(True, 1)])
    info = world.twofold("channel", "info", "-i", world.key("sub"), depot.uri, mirrors.GPS, "--json").succeeds()
    assert json.loads(info)["max_count"] == 77
    world.pub(depot.uri, mirrors.GPS, "x").ends(REFUSED)
    world.pub(depot.uri, "other", "x").ends(REFUSED)
    depot.reload(text)
    world.pub(depot.uri, "other", "x").succeeds()


def test_reloaded_priority_orders_two_backlogs_and_low_keeps_its_share(world):
    """Both backlogs are held at first, so that the reload starts them together."""
    count = 400
    before = section("x/a", "priority = low") + section("x/b", "priority = high") + section("x/*", "metered = no")
    after = section("x/*", "max_count = 1000") + section("x/a", "priority = high") + section("*", "priority = low")
    relay = reloading.Relay(world, "relay", ALLOW_ALL + before)
    lines = publish(world, relay, "x/a", count)
    publish(world, relay, "x/b", count)
    path = world.forwarder(relay)
    path.command("tcp-rate 4000 down")
    sub = world.sub(f"twofold://{relay.id}@127.0.0.1:{path.port}{METERED}", "x/*", "--routes", "stream", "--json",
                    "--from", "first", "-n", str(2 * count))
    traffic(relay.admin, "sub", holds(2 * count))
    relay.reload(ALLOW_ALL + after)
    sub.succeeds()
    order = "".join(message["channel"][-1] for message in received(sub))
    low = order.rstrip("b").count("b")
    assert count / 50 <= low <= count / 6, order
    assert bodies(sub, "x/a") == bodies(sub, "x/b") == lines


def test_reload_changes_the_class_of_a_subscription_and_of_an_open_pipe(world):
    service = reloading.Service(world)

    def settings(of_channel, of_service):
        return (ALLOW_ALL + section("c", f"priority = {of_channel}") + reloading.keys(world, "pub", "sub")
                + service.section + f"priority = {of_service}\n")
    relay = reloading.Relay(world, "relay", settings("high", "low"))
    path = world.forwarder(relay)
    uri = f"twofold://{relay.id}@127.0.0.1:{path.port}"
    service.connect(uri)
    sub = world.sub(uri, "c", "--from", "first")
    world.pub(relay.uri, "c", "first", key="writer").succeeds()
    sub.out.wait_lines(1)
    path.command("stream stall")
    path.command("datagram cut")
    lines = lib.numbered_lines(100, SIZE)
    world.pub(relay.uri, "c", stdin=b"\n".join(lines), key="writer").succeeds()
    service.connection.sendall(b"\n".join([*lines[:60], b""]))
    for of_channel, of_service in ("high", "low"), ("normal", "high"):
        relay.reload(settings(of_channel, of_service))
        traffic(relay.admin, "sub", waits_only_as(of_channel))
        traffic(relay.admin, "pub", waits_only_as(of_service))
        assert relay.admin.metrics()[f"peer_waiting_bytes{{peer=pub,priority={of_service}}}"] > 0
    path.command("stream flow")
    path.command("datagram heal")
    sub.out.wait_lines(101)
    service.forward.out.wait_lines(61)
    assert sub.out.data.splitlines()[1:] == lines and service.forward.out.data.splitlines()[1:] == lines[:60]
    traffic(relay.admin, "sub", lambda figures: not any(figures["waiting_bytes"].values()))


def check_reload_holds_and_resumes(world, *options):
    def settings(metered):
        sections = section("x/alarm", "metered = yes") + section("x/*", "metered = " + metered)
        return world.write("relay.conf", reloading.keys(world, "sub") + sections)
    relay, local = world.relay("-c", settings("yes"), *options, allow=("pub",)), admin.Admin(world)
    sub = world.sub(relay.uri + METERED, "x/*", "--from", "first", "--json", "--stats", "-n", "52")
    world.pub(relay.uri, "x/video", "first").succeeds()
    sub.out.wait_lines(1)
    settings("no")
    local.command("reload").succeeds()
    lines = publish(world, relay, "x/video", 50)
    world.pub(relay.uri, "x/alarm", "fire").succeeds()
    sub.out.wait_for("fire")

    figures = traffic(local, "sub", holds(50))
    assert figures["metered"] and 0 < figures["metered_sent_bytes"] < 10 * SIZE and sub.out.lines == 2, figures
    assert local.metrics()["peer_held_bytes{peer=sub}"] == local.status()["held_bytes"] == figures["held_bytes"]
    assert re.search(r"held: [\d.]+ KiB with metered = no", local.command("status").succeeds().decode())

    settings("yes")
    local.command("reload").succeeds()
    stats = json.loads(sub.ends(OK)[1].splitlines()[-1])
    assert bodies(sub, "x/video") == [b"first", *lines] and stats["traffic"]["metered_received_bytes"] > 50 * SIZE
    traffic_ended = until(local.metrics, lambda metrics: metrics["peer_up{peer=sub}"] == 0)
    assert traffic_ended["peer_metered_sent_bytes_total{peer=sub}"] > 50 * SIZE


def test_reload_holds_and_resumes_a_subscription(world):
    check_reload_holds_and_resumes(world)


@lib.long
@postgres.with_servers
def test_reload_holds_and_resumes_a_subscription_on_postgres(world, start):
    check_reload_holds_and_resumes(world, "--store", start().url)


@lib.long
def test_mirror_holds_the_sends_that_it_forwards(world):
    car = reloading.Relay(world, "car", ALLOW_ALL + mirrors.peer(world, "depot", "relay = yes"))
    text = ALLOW_ALL + mirrors.mirroring(world, "car", car.uri + METERED)
    depot = reloading.Relay(world, "depot", text + section("car/maps", "metered = no"))
    lines = lib.numbered_lines(50, SIZE)
    maps = world.pub(depot.uri, "car/maps", stdin=b"\n".join(lines))
    maps.err.wait_for("metered = no")
    assert depot.admin.status()["mirrors"][0]["held"] == depot.admin.metrics()["mirror_held_channels"] == 1
    assert b"sends are held in 1 of the channels" in depot.admin.command("status").succeeds()
    world.pub(depot.uri, "car/orders", "stop").succeeds()
    assert {row["name"] for row in car.admin.status()["channels"] if row["head"]} == {"car/orders"}
    depot.reload(text)
    maps.succeeds()
    lib.same_lines(mirrors.cat(world, car, name="car/maps").succeeds(), lines, "the home")


@on_site
def test_mirror_and_subscription_wait_for_an_unmetered_uplink(site):
    """The vehicle dials. It is the home of car/*, which the depot mirrors, and it subscribes to the depot's down/*."""
    world, options = site.world, "uplinks=pa0,pa1&metered=pa1&keepalive=1s"
    bulk = section("*/video", "metered = no")
    site.restart_relay(settings=bulk + mirrors.mirroring(world, "car"))
    dialled = f'[peer "depot"]\nkey = {site.relay.node}\nuri = {site.relay.uri}?{options}\n'
    car = reloading.Relay(world, "car", ALLOW_ALL + bulk + dialled, run=lambda words: site.lab.command("a", words))
    depot = admin.Admin(world)
    lines = lib.numbered_lines(100, SIZE)

    def send_both_ways(kind, data):
        pubs = [site.start(end, lib.TWOFOLD, "pub", "-i", world.key("writer"), uri, name + kind, stdin=data)
                for end, uri, name in (("a", car.uri, "car/"), ("b", site.relay.uri, "down/"))]
        for pub in pubs:
            pub.succeeds()

    def wait_lines(count):
        for sub in subs:
            sub.out.wait_lines(count)
    follow = "--from", "first", "--json"
    subs = [site.start("b", lib.TWOFOLD, "sub", "-i", world.key("sub"), site.relay.uri, "car/*", *follow),
            site.client("sub", options, "down/*", *follow)]
    send_both_ways("video", b"first")
    wait_lines(1)
    site.paths[0].set("hole 1")
    send_both_ways("alarm", b"one")
    wait_lines(2)

    def up():
        return next(peer["traffic"] for peer in car.admin.status()["peers"] if peer["name"] == "depot")

    def down():
        return traffic(depot, "pub")
    until(lambda: up()["metered"] and down()["metered"])
    send_both_ways("video", b"\n".join(lines))
    send_both_ways("alarm", b"two")
    wait_lines(3)
    for figures in up, down:
        assert until(figures, holds(100))["metered_sent_bytes"] < 20 * SIZE
    assert [sub.out.lines for sub in subs] == [3, 3]

    site.paths[0].set("hole 0")
    wait_lines(103)
    assert bodies(subs[0], "car/video") == bodies(subs[1], "down/video") == [b"first", *lines]
    assert up()["held_bytes"] == down()["held_bytes"] == 0
    assert up()["metered_sent_bytes"] < 50 * SIZE and down()["metered_sent_bytes"] < 50 * SIZE


@lib.long
@on_site
def test_poor_uplink_shows_in_status_metrics_and_stats(site):
    pub = site.publisher("uplinks=pa0,pa1&metered=pa1&max-delay=100ms")
    depot = admin.Admin(site.world)
    site.paths[0].set("delay 150")

    def reasons():
        send(pub)
        return {(route["leg"], route["poor"]) for route in depot.status()["peers"][0]["routes"]}
    until(reasons, lambda found: found == {(0, "delay"), (1, None)})
    assert depot.metrics()["peer_poor_uplinks{peer=(other keys)}"] == 1
    assert b", poor: delay" in depot.command("status").succeeds()
    until(lambda: send(pub) or "poor=delay" in pub.err.text())
    pub.process.stdin.close()
    stats = next(line for line in pub.ends(OK)[1].splitlines() if '"type":"stats"' in line)
    assert json.loads(stats)["traffic"]["poor"] == [{"reason": "delay", "interface": "pa0", "id": 0}]


@on_site
def test_roles_show_in_status_stats_and_log(site):
    site.restart_relay(settings="[log]\nlevel = debug\n")
    pub = site.publisher("uplinks=pa0,pa1&metered=pa1")
    depot = admin.Admin(site.world)
    expected = [("ready", "the link keeps up")] * 2 + [("standby", "an unmetered uplink works")] * 2
    until(lambda: [(route["role"], route["reason"]) for route in depot.status()["peers"][0]["routes"]] == expected)
    until(lambda: b"backlog: standby, an unmetered uplink works\n" in depot.command("status").succeeds())
    site.relay.err.wait_match('event=backlog_role .*role=standby reason="an unmetered uplink works" .*leg=1')
    pub.kill()

    site.paths[0].set("rate 200")
    site.paths[1].set("rate 2000")
    backlog = b"\n".join(lib.numbered_lines(4000, 4000))
    pub = site.client("pub", "uplinks=pa0,pa1", "c", "-v", "--stats", stdin=backlog)
    pub.err.wait_match("verdict=up")
    until(lambda: pub.process.send_signal(signal.SIGUSR1) or ": resting, pa1 is faster\n" in pub.err.text())
    pub.kill()


def test_recipe_keeps_the_history_and_sends_no_stale_live_data(world):
    recipe = manual.block("sensor | tee")
    relay = reloading.Relay(world, "relay", ALLOW_ALL)
    path = world.forwarder(relay)
    world.twofold("remote", "add", "depot", f"twofold://{relay.id}@127.0.0.1:{path.port}").succeeds()
    env = {**world.env, "PATH": os.path.dirname(lib.TWOFOLD) + os.pathsep + world.env["PATH"]}
    script = lib.Program(["setsid", "bash", "-c", "sensor() { cat; }\n" + recipe], env=env, cwd=world.folder,
                         stdin=subprocess.PIPE)
    world.programs.append(script)
    try:
        check_outage(world, relay, path, script)
    finally:
        if script.is_running():
            os.killpg(script.process.pid, signal.SIGKILL)


def check_outage(world, relay, path, script):
    """The outage lasts for more readings than a send queue holds."""
    live = world.sub(relay.uri, "car/live", "--from", "first")
    history = world.sub(relay.uri, "car/history", "--from", "first")
    sent = []

    def read(*lines):
        sent.extend(lines)
        postgres.write(script, *lines)

    def read_until_live(word):
        until(lambda: read(b"%s %d" % (word, len(sent))) or word in live.out.data)
    read_until_live(b"before")
    path.command("stream cut")
    path.command("datagram cut")
    # The pipes hold fewer than 300 of these, so this returns only after pub has dropped 700.
    read(*(b"stale %d %s" % (number, b"." * 1000) for number in range(4096 + 1000)))
    path.command("stream heal")
    path.command("datagram heal")
    read_until_live(b"after")
    script.process.stdin.close()
    dropped = int(re.findall(r"dropped (\d+) expired", script.ends(OK)[1])[-1])
    history.out.wait_lines(len(sent))
    assert history.out.data.splitlines() == sent
    stored = next(row["head"] for row in relay.admin.status()["channels"] if row["name"] == "car/live")
    assert 700 <= len(sent) - stored <= dropped, (len(sent), stored, dropped)


lib.main(globals())
