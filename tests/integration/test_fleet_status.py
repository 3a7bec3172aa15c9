"""Enrolled peers, bridges and enrollments in `twofold status` and the metrics."""
import signal

import admin
import fleet_status
import lib
import mirrors


def test_every_enrolled_peer_has_a_row_and_no_metric_of_its_own(world):
    depot = fleet_status.Depot(world)
    assert "fleet" not in depot.status()
    depot.enroll("car10")
    series = set(depot.metrics())
    depot.enroll("car9")
    depot.enroll("zoe", "ops")
    world.twofold("sub", "zoe", "cars/*")
    row = depot.wait_row("zoe", state="up", groups=["ops"], id=world.id("zoe"), backlog=None, joined=False)
    assert row["software"].startswith("twofold/") and [uplink["state"] for uplink in row["uplinks"]] == ["up"], row
    fleet = depot.wait(lambda status: status["fleet"]["states"]["offline"] == 2)["fleet"]
    assert all(0 <= fleet["time_ms"] - row["last_seen_ms"] < 3600_000 for row in fleet["peers"]), fleet

    for query, names in {"": "zoe car9 car10", "match=CAR1": "car10", "match=ops": "zoe", "limit=1": "zoe",
                         "match=" + world.id("car9")[:8]: "car9", "fleet_state=offline": "car9 car10",
                         "fleet_offset=1&fleet_limit=1": "car9", "fleet_offset=4": "", "fleet_limit=0": ""}.items():
        assert [row["name"] for row in depot.rows("?" + query)] == names.split(), query
    for query in "fleet_state=lost", "fleet_offset=-1", "fleet_limit=x", "enrolled=maybe":
        assert admin.request(depot.socket, "/api/v1/status?" + query)[0] == 400, query
    assert "zoe" in [peer["name"] for peer in depot.status()["peers"]]
    assert "zoe" not in [peer["name"] for peer in depot.status("?enrolled=no")["peers"]]

    text, metrics = depot.text(), depot.metrics()
    assert "\n  zoe: up, uplinks up, groups ops, twofold/" in text and "\n  car9: offline, last seen " in text, text
    assert metrics["fleet_peers{state=up}"] == 1 and metrics["fleet_peers{state=offline}"] == 2, metrics
    assert not [name for name in set(metrics) - series if "peer=(other keys)" not in name]

    depot.command("peer", "rm", "car9").ends(lib.OK)
    assert [row["name"] for row in depot.rows()] == ["zoe", "car10"]


def test_stalled_bridge_shows_at_both_ends_and_its_backlog_outlasts_the_session(world):
    depot = fleet_status.Depot(world)
    depot.enroll("bus")
    car = depot.start_vehicle("car7", "push = up/* cars/car8/*").send("up/gps", 3)
    row = depot.wait_row("car7", state="stalled", backlog=3, joined=True)
    assert "forbidden" in row["stall_reason"] and depot.rows()[0]["name"] == "car7", row
    text = depot.text()
    assert "\n  car7: stalled, joined, uplinks up, backlog 3" in text and row["stall_reason"] in text, text
    assert "\nfleet: 1 vehicle: 0 up, 0 degraded, 1 stalled, 0 down, 0 offline; backlog 3" in text, text
    assert "\nother enrolled peers:\n  bus: " in text and "\npeer: car7" not in text, text
    assert b"\npeer: car7 " in depot.command("status", "--match", "car7").succeeds()
    assert depot.metrics()["fleet_backlog_messages"] == 3
    assert depot.vehicle_metrics() == {"car7": {"state": "stalled", "last_seen_seconds": 0, "backlog": 3,
                                                "metered_bytes": 0}}
    text = car.text()
    assert "bridge fleet with depot: stalled" in text and "forbidden" in text and "push: backlog 3," in text, text

    car.relay.signal(signal.SIGTERM)
    depot.wait_row("car7", state="offline", backlog=3, uplinks=[])
    assert [row["name"] for row in depot.rows()] == ["car7", "bus"]


def test_refused_ticket_shows_with_its_reason(world):
    depot = fleet_status.Depot(world)
    ticket = depot.invite("car7")
    depot.command("peer", "revoke", ticket).ends(lib.OK)
    car = fleet_status.Vehicle(world, "car7", ticket, "push = up/*")
    car.wait_metric("enrollments{state=stalled}", 1)
    text = car.text()
    assert "enrollment with depot: stalled: " in text and "revoked" in text, text


def test_section_with_two_relays_is_one_peer(world):
    depot = world.relay(data="depot", allow=("car",))
    uri = f"twofold://{world.id('spare')}@127.0.0.1:1?or={depot.node}@{depot.address}"
    mirrors.start(world, "car", f'[peer "depot"]\nkey = {world.id("spare")}\nuri = {uri}')
    car = admin.Admin(world, "car")
    car.wait_metric("peer_up{peer=depot}", 1)
    assert [peer["id"] for peer in car.status("?match=depot")["peers"]] == [depot.node]


lib.main(globals())
