"""The status page in Chromium, and the metrics and alerts in Prometheus.
Screenshots go to tests/interop/websocket in the build folder."""
# sanitizers only in: all
# takes long
import json
import os
import pathlib
import re

from mqtt import bridged, clients as mqtt
from websocket import ROOT
from websocket.browser import check, installed, open_page
from websocket.clients import run

import admin
import fleet_life
import fleet_status
import group_site
import lib
import machine
import mesh
import metered_site
import mirrors
import postgres
from machine import until

RULES = ROOT / "deploy" / "prometheus"
MARKUP = "<img src>"


def start_prometheus(world, port, enter, *more_ports):
    """Uses the shipped rules without their delays. Returns a function that evaluates a query."""
    rules = world.write("rules.yml", re.sub(r"for: \w+", "for: 0s", (RULES / "alerts.yml").read_text()))
    job = {"job_name": "twofold", "static_configs": [{"targets": [f"127.0.0.1:{p}" for p in (port, *more_ports)]}],
           "authorization": {"credentials_file": world.path("token")}}
    world.write("prometheus.yml", json.dumps({"global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
                                              "rule_files": [rules], "scrape_configs": [job]}))
    server = run(world, *enter([installed("prometheus"), "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb",
                                "--web.listen-address=127.0.0.1:0"]))
    server.err.wait_for("Server is ready")
    address = server.err.wait_match(r'msg="Listening on" address=(\S+)\s')[1].decode()
    curl = enter(["curl", "-sS", "--noproxy", "*", f"http://{address}/api/v1/query", "--data-urlencode"])
    return lambda query: json.loads(run(world, *curl, "query=" + query).succeeds())["data"]["result"]


def test_cut_uplink_shows_in_page_status_metrics_and_alert(world):
    """U1"""
    config = mirrors.peer(world, "pub").replace('"pub"', '"truck-7"') + mirrors.peer(world, "office")
    config += "[admin]\ntoken_file = " + world.write("token", "secret\n")
    with admin.two_uplinks() as lab:
        def server(command):
            return lab.command("b", command)
        relay = mesh.Node(world, "relay", *admin.LISTEN, config=config, listen=admin.SERVER + ":7420", run=server)
        local, port = admin.Admin(world, "relay.data"), admin.port_of(relay.program)
        query, page = start_prometheus(world, port, server), open_page(world, port, server)
        pub = mesh.Publisher(world, relay.uri + "?uplinks=pa0,pa1&keepalive=1s", lambda words: lab.command("a", words))
        sub = run(world, *server([lib.TWOFOLD, "sub", "-i", world.key("office"), relay.uri, "c", "--from", "first"]))
        until(lambda: len(local.wait_peer("pub", "up", pub.send)["routes"]) == 4)
        for cut, state in (0, "up"), (1, "degraded"), (0, "up"):
            lab.paths[0].set(f"hole {cut}")
            local.wait_peer("pub", state, pub.send)
            until(lambda: pub.send() or query(f'twofold_peer_degraded{{peer="truck-7"}} == {cut}'))
            until(lambda: pub.send() or len(query('ALERTS{alertname="TwofoldPeerDegraded",peer="truck-7"}')) == cut)
            until(lambda: f"{world.id('pub')}\n  state: {state}" in local.command("status").succeeds().decode())
            page("wait", f".peer[data-state={state}]" + ":first-child" * cut, "truck-7")
            if cut:
                page("wait", "#notices", "redundancy: truck-7.")
                page("screenshots", "degraded")
        page("close")
        pub.check(sub)
        until(lambda: query(f'twofold_sends_total{{result="accepted"}} == {pub.sent}'))


def test_page_with_no_peers_with_many_and_with_markup(world):
    count = 100 if lib.QUICK else 1000
    relay = world.relay("-c", mirrors.configure(world, "relay", ""), "--accept", "any", *admin.LISTEN, allow=())
    local, page = admin.Admin(world), open_page(world, admin.port_of(relay))
    page("wait", "#peers", "No peer is connected")
    page("screenshots", "empty")

    admin.crowd(world, relay, count)
    page("wait", "#peers button", f"20 of {count:,})")
    assert page("count", ".peer table:visible") == 0
    page("click", ".peer summary")
    page("wait", ".peer table", "stream")
    page("screenshots", "crowd")
    page("click", "#peers button")
    until(lambda: page("count", ".peer") == 80)
    assert local.command("status").succeeds().count(b"\npeer: ") == count and len(local.metrics()) < 150

    name = r"<img/>\'"
    mirrors.configure(world, "relay", f'[peer "{name}"]\nkey = {world.id("sub")}')
    local.command("reload").succeeds()
    binary = pathlib.Path(lib.TWOFOLD).read_bytes().replace(b"twofold/%s\0", f'"{MARKUP}\0'.encode())
    os.chmod(world.write("client", binary), 0o700)  # announces markup as its software
    run(world, "./client", "sub", "-i", world.key("sub"), relay.uri, "crowd")
    page("filter", name)
    page("wait", ".peer:only-child", MARKUP)
    page("wait", ".peer b", name)
    check(lib.Program([installed("promtool"), "check", "metrics"], stdin=local.get("/metrics").encode()))
    page("filter", "")
    page("taint", MARKUP * 8)
    page("wait", "#channels", MARKUP)
    assert page("count", "img") == 0
    page("screenshots", "markup")
    page("untaint")
    relay.kill()
    page("wait", "#notices", "Retrying")
    page("close")


def test_page_lists_a_fleet_by_pages_and_states(world):
    count = 2 if lib.QUICK else 30
    depot = fleet_status.Depot(world, *admin.LISTEN)
    for number in range(1, count + 1):
        depot.enroll(f"van{number}")
    depot.start_vehicle("car7", "push = up/* other/*").send("up/gps")
    page = open_page(world, admin.port_of(depot.relay))
    page("wait", "#fleet tr:nth-child(2):has([data-state=stalled])", "car7")
    page("wait", "#fleet tr:nth-child(2)", "forbidden")
    page("wait", "#notices", "1 peer has a stalled bridge: car7.")
    assert page("count", "#fleet td:first-child") == min(count + 1, 25) and page("count", ".peer") == 0
    page("wait", "#tiles", "Vehicles connected1 of 1")
    page("wait", "#fleet [data-show='']", "1 vehicle")
    page("wait", "#fleet h2:text('Other enrolled peers') + .card", "van1")
    page("wait", "#fleet [data-label=Uplinks]", "#0 free: ")
    page("screenshots", "fleet")

    page("click", "#fleet [data-show=offline]")
    page("wait", "#fleet tr:nth-child(2):has([data-state=offline])", "van1")
    if count > 25:
        page("click", "#fleet button:text('Next')")
        page("wait", "#fleet tr:nth-child(2)", "van26")
    page("click", "#fleet [data-show='']")
    page("click", "#fleet button:text('car7')")
    page("wait", ".peer", "joined")
    assert page("count", "#fleet td:first-child") == 1

    page("taint", MARKUP)
    page("wait", "#fleet", "car7" + MARKUP)
    assert page("count", "img") == 0
    page("untaint")
    page("close")


@lib.long
@postgres.with_servers
def test_pages_and_alerts_of_two_relays_show_the_same_troubles(world, start):
    fleet = fleet_life.Fleet(world, start(), options=admin.LISTEN)
    ports = [admin.port_of(relay.relay) for relay in fleet.relays]
    world.write("token", "not required")
    query = start_prometheus(world, ports[0], list, ports[1])

    def wait_alerts(*names):
        lib.until(lambda: {found["metric"]["alertname"] for found in query('ALERTS{alertname=~"TwofoldFleet.*"}')},
                  lambda firing: firing == {"TwofoldFleet" + name for name in names})

    cars = fleet.add_troubled_vehicles()
    fleet_life.Vehicle(world, "twin", name="alice", ticket=fleet.first.ticket()).start()
    wait_alerts("Stalled", "StoreFull", "KeyConflict")
    cars["losing"] = fleet.add_losing_vehicle()
    wait_alerts("Stalled", "StoreFull", "KeyConflict", "LostMessages")
    for number, port in enumerate(ports):
        page = open_page(world, port)
        for row, words in enumerate(("key used twice", fleet.last.address, "forbidden"), 2):
            page("wait", f"#fleet tr:nth-child({row})", words)
        page("wait", "#fleet tr:has-text('parked') [data-label=Waiting]", "2")
        page("wait", "#notices", "1 peer has a full store: full. 1 peer has a stalled bridge: stalled.")
        page("wait", "#refused", "alice")
        page("screenshots", f"relay{number}")
        page("close")
    for car in reversed(cars.values()):
        car.relay.kill()
    wait_alerts("Disconnected", "StoreFull", "KeyConflict", "LostMessages")


def test_only_vehicles_that_need_a_person_are_red_and_alert(world):
    """The manual's picture is one of its screenshots."""
    fleet = fleet_life.Fleet(world, options=admin.LISTEN)
    port = admin.port_of(fleet.first.relay)
    world.write("token", "not required")
    query, page = start_prometheus(world, port, list), open_page(world, port)
    cloned, misconfigured, parked = (fleet.vehicle(name).start() for name in ("car1", "car2", "car3"))
    silent = fleet.vehicle("car4", rules="push = upp/* cars/{self}/*\n").start()
    for number, car in enumerate((cloned, misconfigured, parked, silent), 1):
        car.pub("up/gps", 100 * number, "--size", "1000").succeeds()
        car.wait(lambda status: status["bridges"][0]["push"]["backlog"] == 0)
        fleet.wait_row(f"car{number}", state="up", backlog=0)
    parked.relay.kill()
    fleet.operate("pub", fleet.first.uri, "cmd/car3", "--expires", "2s", "unlock")
    fleet.send("cmd/car3", "update")
    page("wait", "#fleet tr:has-text('car3'):has([data-state=down]) [data-label=Missed]", "1")
    page("wait", "#fleet tr:has-text('car4') [data-label='Last push']", "never")
    page("wait", "#notices", "No peer reports a problem")
    page("wait", "#tiles", "Vehicles connected3 of 4")
    page("wait", "#fleet [data-show='']", "4 vehicles")
    assert page("red") == []

    clone = fleet_life.Vehicle(world, "clone", **{**cloned.settings, "name": "car9"})
    cloned.stop().copy_to(clone.data)
    clone.start()
    assert misconfigured.configure(more="[stroe]\n").command("reload").wait() != lib.OK
    page("wait", "#notices [data-state=error]", "a refused configuration: car2. 1 peer has a changed name: car1.")
    page("wait", "#fleet tr:has-text('car1')", "stalled")  # its pulls are paused
    assert [text for text in page("red") if text in ("up", "stalled", "down")] == ["stalled", "up"]
    page("screenshots", "needs")
    page("close")
    fleet_life.Vehicle(world, "twin", name="car4", ticket=fleet.first.ticket()).start()
    expected = {"TwofoldFleetMisconfigured", "TwofoldFleetRenamed", "TwofoldEnrollmentRefused"}
    lib.until(lambda: {found["metric"]["alertname"] for found in query("ALERTS")}, expected.issubset)
    stalled = lib.until(lambda: query('ALERTS{alertname="TwofoldFleetStalled"}'))
    assert [found["metric"]["peer"] for found in stalled] == ["car1"]


def test_absent_backend_alerts_and_a_healthy_fleet_on_lte_does_not(world):
    def alerts():
        return {found["metric"]["alertname"] for found in query("ALERTS")}

    def at_depot(command):
        return site.lab.command("b", command)

    with metered_site.open_site(world) as site:
        site.depot.config += "[admin]\naddress = 127.0.0.1:7421\n"
        clock = site.control_clock(site.depot)
        site.start()
        site.unplug("wlan0")
        site.on_car("pub", "up/gps", "read").ends(lib.OK)
        site.operator("sub", "depot", "cars/*", "--durable", "billing", "--from", "first", "-n", "1").ends(lib.OK)
        site.wait_row(state="degraded")
        world.write("token", "not required")
        query = start_prometheus(world, 7421, at_depot)
        until(lambda: query("sum_over_time(twofold_peer_degraded[1h]) >= 3"))
        assert alerts() <= {"TwofoldStoreFilling"}  # without its delay, that one sees the files of other tests

        site.on_car("pub", "up/gps", "unread").ends(lib.OK)
        site.depot.admin.wait_metric("unread_messages", 1)
        clock.passed_s += machine.HOUR
        until(lambda: "TwofoldReaderBehind" in alerts())
        page = open_page(world, 7421, at_depot)
        page("wait", "#notices", "Messages have waited for a reader")
        page("wait", "#unread", 'the cursor "billing" of ops')
        page("wait", "#unread", "twofold channel forget-cursor")
        page("screenshots", "unread")
        page("close")


def test_page_shows_mqtt_clients_as_text(world):
    relay = mqtt.Relay(world, mqtt.ANONYMOUS, *admin.LISTEN)
    client = relay.raw(MARKUP * 20)
    page = open_page(world, admin.port_of(relay.relay))
    page("wait", "#mqtt", MARKUP)
    assert page("count", "img") == 0
    page("screenshots", "mqtt")
    relay.reload(mqtt.ANONYMOUS + "sessions = 1")
    page("wait", "#notices", "New MQTT clients cannot connect: the limit [mqtt] sessions is reached.")
    page("close")
    client.disconnect()


def test_page_warns_while_a_broker_is_unreachable(world):
    broker = mqtt.Mosquitto(world)
    relay = bridged.Relay(world, bridged.section(broker, "push = up/#"), *admin.LISTEN)
    page = open_page(world, admin.port_of(relay.relay))
    page("wait", "#bridges", "running")
    broker.kill()
    page("wait", "#bridges", "Connection refused")
    assert page("count", "#notices [data-state=warn], #bridges [data-state=warn]") == 2
    page("wait", "#notices", "Bridge cloud is not connected to its broker: cannot connect")
    page("screenshots", "broker")
    assert all(each["ok"] for each in relay.admin.status()["checks"])
    broker.start()
    page("wait", "#notices", "Ready.")
    page("close")


@postgres.with_servers
def test_page_does_not_warn_of_a_bridge_that_another_relay_runs(world, start):
    config, store = bridged.section(mqtt.Mosquitto(world), "push = up/#"), start().url
    bridged.Relay(world, config, "--store", store).bridge(state="running")
    standby = bridged.Relay(world, config, "--store", store, *admin.LISTEN, data="standby")
    page = open_page(world, admin.port_of(standby.relay))
    page("wait", "#bridges", "another relay")
    page("wait", "#notices", "Ready.")
    page("close")


def test_alert_rules_pass_their_tests_and_are_explained(world):
    check(run(world, installed("promtool"), "test", "rules", str(RULES / "alerts_test.yml")))
    world.relay()
    rules, scrape = (RULES / "alerts.yml").read_text(), admin.Admin(world).get("/metrics")
    metrics = set(re.findall(r"# TYPE twofold_(\w+)", scrape))
    alerts = set(re.findall(r"alert: (\w+)", rules))
    assert set(re.findall(r"twofold_(\w+)", rules)) <= metrics
    assert set(re.findall(r"Twofold\w+", (RULES / "alerts_test.yml").read_text())) == alerts
    explained = re.findall(r"# HELP twofold_(\w+) \S", scrape) + re.findall(r"(?m)^ +# \S.*\n +- alert: (\w+)", rules)
    missing = (metrics | alerts) - set(explained)
    assert not missing, missing


@lib.long
@group_site.on_site()
def test_group_shows_how_each_member_is_connected(site):
    site.member_file += "[admin]\naddress = 127.0.0.1:0\n"
    ann, _, cat, dan, eve = site.add("ann", "bob", "cat", "dan", "eve")
    site.lab.sysctl("internet", "net.ipv4.ip_forward=1")
    dan.config += "[mesh]\ndirect = no\n"
    for member in cat, dan:
        member.leave_lan()
        member.start()
    eve.kill()
    page = open_page(site.world, admin.port_of(ann.program), lambda command: site.lab.command("ann", command))
    for name, words in {"bob": "by LAN", "cat": "directly", "dan": "through a relay", "eve": "away"}.items():
        page("wait", f'#group tr:has-text("{name} ")', words)
    page("wait", "#notices", "Ready.")
    page("screenshots", "group")
    site.east.reload(site.east.config.replace("list = team", ""))
    page("wait", "#notices", "Group team@east is stalled")
    page("close")


test_alert_rules_pass_their_tests_and_are_explained.hang = lib.LONG_HANG  # promtool computes for long
lib.main(globals())
