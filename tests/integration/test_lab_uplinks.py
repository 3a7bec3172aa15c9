"""Clients with several uplinks in twofold-lab: the whole matrix of conditions in virtual time, and a sample for real.

Every run also checks that each message arrives once and in order."""
# sanitizers only in: all
import itertools
import xml.dom.minidom

import lib
from lab import report, start

UPLINKS = {"wlan0": 10, "wwan0": 25, "sat0": 40}  # one-way delay in ms
WORKING = {"healthy", "tcp-only"}
CONDITIONS = ("healthy", "dead", "absent", "tcp-only", "portal")
MATRIX = [row for count in (2, 3) for row in itertools.product(CONDITIONS, repeat=count)]
MOMENTS = ("cold start", "mid-session", "relay restart", "handover")
KINDS = ("stream", "datagram")
CLIENTS_MAX = 15


def simulate(world, text):
    return report(start(world, text, "--json"))


def scenario(clients, timeline="", traffic="rate 100/s for 6s"):
    """clients: (number of uplinks, options) for c0, c1 and so on. Each exchanges messages with `office`."""
    nodes = flows = links = ""
    for number, (count, options) in enumerate(clients):
        names = list(UPLINKS)[:count]
        nodes += f"client c{number} uplinks {','.join(names)} {options}\n"
        flows += f"c{number} -> out {traffic}\nin -> c{number}\n"
        links += "".join(f"[uplink {name} c{number}]\ndelay {UPLINKS[name]}ms\n" for name in names)
    return (f"[nodes]\nrelay R\n{nodes}client office direct\n[traffic]\n{flows}office -> in {traffic}\nout -> office\n"
            f"{links}[timeline]\n{timeline}\n")


def matrix_scenario(rows, moment, options):
    """Returns the text, and for each client the seconds during which it cannot reach the relay.

    In a handover, the uplinks that work have been dead until the others fail."""
    change = {"cold start": 0, "handover": 6}.get(moment, 1)
    timeline = "at 2s for 100ms kill R\n" if moment == "relay restart" else ""
    outages = []
    for number, row in enumerate(rows):
        for name, condition in zip(UPLINKS, row):
            if moment == "handover" and condition in WORKING and not set(row) <= WORKING:
                timeline += f"at 0 uplink {name} c{number} dead\n"
            timeline += f"at {change}s uplink {name} c{number} {condition}\n"
        outages.append(0 if WORKING & set(row) else 4)
        if outages[-1]:
            timeline += f"at {change + outages[-1]}s uplink wwan0 c{number} tcp-only\n"
    clients = [(len(row), options + (" cold" if moment == "cold start" else "")) for row in rows]
    return scenario(clients, timeline, f"rate 5/s for {change + 6}s"), outages


def check_matrix(world, rows, options="", mode="sim"):
    late = []
    for first in range(0, len(rows), CLIENTS_MAX):
        part = rows[first:first + CLIENTS_MAX]
        cases = [matrix_scenario(part, moment, options) for moment in MOMENTS]
        programs = [start(world, text, "--json", mode=mode) for text, _ in cases]
        for moment, (_, outages), run in zip(MOMENTS, cases, map(report, programs)):
            for row, outage, client in zip(part, outages, run["clients"]):
                delay = max(flow["delay_max_us"] for flow in run["flows"]
                            if client["name"] in (flow["from"], flow["to"]))
                if delay > (outage + 5) * 1e6:
                    late.append(f"{moment}, {row}: {delay / 1e6 - outage:.1f} s")
                assert client["sessions"] == 1 + (moment == "relay restart"), (moment, row, client["sessions"])
                for condition, uplink in zip(row, client["uplinks"] if moment == "cold start" and not outage else []):
                    assert condition in WORKING or uplink["stream"]["copies_received"] == 0, (row, uplink)
                    assert condition == "healthy" or uplink["datagram"]["copies_received"] == 0, (row, uplink)
    if mode == "sim":  # virtual time does not depend on the machine
        assert not late, "\n".join(late)
    else:
        lib.check_time(not late, "\n".join(late))


def carriers(client, key):
    """The routes with more than a tenth of the busiest route's copies."""
    counts = {f"{uplink['interface']} {kind}": uplink[kind][key] for uplink in client["uplinks"] for kind in KINDS}
    return {route for route, count in counts.items() if count > max(counts.values()) / 10}


def test_p3_messages_flow_within_five_seconds_while_any_uplink_passes_tcp(world):
    check_matrix(world, MATRIX[::23] if lib.QUICK else MATRIX)


@lib.long
def test_u3_the_same_with_one_copy_and_a_metered_uplink(world):
    check_matrix(world, MATRIX, "copies 1 metered wwan0 keepalive 60s")


@lib.timed
def test_p3_a_sample_with_the_kernels_tcp_behind_nats(world):
    rows = [("dead", "healthy"), ("portal", "tcp-only"), ("absent", "portal", "healthy"), ("absent", "absent"),
            ("dead", "portal")]
    check_matrix(world, rows, mode="namespaces")


def test_clients_start_while_the_lab_deletes_their_absent_uplinks(world):
    names = range(8)
    timeline = "".join(f"at 0 uplink {uplink} c{number} absent\n" for number in names for uplink in ("wlan0", "sat0"))
    text = scenario([(3, "cold") for _ in names], timeline, "rate 5/s for 400ms")
    for client in report(start(world, text, "--json", mode="namespaces"))["clients"][:len(names)]:
        assert carriers(client, "copies_received") <= {"wwan0 stream", "wwan0 datagram"}, client


def test_u2_losing_a_slot_adds_at_most_5_ms_to_the_longest_gap(world):
    wrong = []
    for udp, count in itertools.product(("", "[route datagram]\nblackhole"), (2,) if lib.QUICK else (2, 3)):
        def gaps(event):
            text = scenario([(count, "")], f"at 2s uplink {event}\n{udp}", "rate 200/s for 4s")
            return simulate(world, text)["phases"][1]["gap_us"] / 1000

        clean = gaps("wlan0 healthy")
        for event, difference in (("wlan0 dead", 15), ("wlan0 absent", 15), ("wwan0 dead", 0)):
            if (gap := gaps(event)) > clean + difference + 5:
                wrong.append(f"{count} uplinks, {udp!r}, {event}: {gap} ms against {clean} ms")
    assert not wrong, "\n".join(wrong)


def test_u3_copies_and_metered_choose_the_routes_in_both_directions(world):
    cases = {"": {"wlan0 stream", "wwan0 datagram"},
             "copies 1": {"wlan0 stream"},
             "copies 3": {"wlan0 stream", "wwan0 datagram", "sat0 stream"},
             "copies all": {f"{name} {kind}" for name in UPLINKS for kind in KINDS},
             "metered wlan0": {"wwan0 stream", "sat0 datagram"},
             "metered wwan0,sat0 copies all": {"wlan0 stream", "wlan0 datagram"}}
    run = simulate(world, scenario([(3, options) for options in cases], traffic="rate 20/s for 6s from 3s"))
    for (options, expected), client in zip(cases.items(), run["clients"]):
        assert carriers(client, "copies_sent") == carriers(client, "copies_received") == expected, (options, client)


def test_u3_metered_uplink_carries_only_during_an_outage(world):
    def copies(timeline):
        text = scenario([(2, "metered wwan0")], timeline, "rate 20/s for 60s")
        return simulate(world, text)["totals"]["metered_copies"]

    always = copies("at 0 uplink wlan0 dead")
    assert copies("") == 0
    assert always * 9 / 60 < copies("at 10s for 10s uplink wlan0 dead") < always * 15 / 60


def test_r11_rescues_agree_with_the_labs_own_count_within_2_percent(world):
    """The lab counts the messages that it delivers while only one path works. Each is one segment."""
    wrong = []
    for rate, (options, first, second) in itertools.product((20,) if lib.QUICK else (20, 200), (
            ("", "stream blackhole", "datagram blackhole"),
            ("uplinks a,b", "uplink a dead", "uplink b dead"),
            ("uplinks a,b routes stream", "uplink a absent", "uplink b portal"))):
        for fault in (first, second):
            run = simulate(world, f"[nodes]\nrelay R\nclient A {options}\nclient B direct\n[route both]\ndelay 10ms\n"
                                  f"[traffic]\nB -> c rate {rate}/s for 12s\nc -> A\n[timeline]\nat 2s {fault}\n")
            routes = run["clients"][0]
            counted, reported = run["phases"][1]["delivered"], sum(routes[kind]["rescues_in"] for kind in KINDS)
            if abs(reported - counted) > 0.02 * counted:
                wrong.append(f"{options}, {fault}: {reported} rescues for {counted} messages")
    assert not wrong, "\n".join(wrong)


@lib.long
def test_r11_rescues_count_lost_and_shed_copies(world):
    """The stream delivers every segment, so it has rescued those that the datagram route did not deliver."""
    wrong = []
    for options, faults in itertools.product(("", "uplinks a,b"), ("", "loss 10% in", "[route both]\ndelay 300ms")):
        run = simulate(world, f"[nodes]\nrelay R\nclient A {options}\nclient B direct\n[route both]\ndelay 10ms\n"
                              f"[route datagram]\n{faults}\n[traffic]\nB -> c rate 1000/s for 4s from 3s\nc -> A\n"
                              "[timeline]\nat 12s datagram loss 0\n")
        stream, datagram = (run["clients"][0][kind] for kind in KINDS)
        alone = stream["copies_received"] - datagram["copies_received"]
        if abs(stream["rescues_in"] - alone) > max(0.02 * alone, 5):  # a few segments precede the second route
            wrong.append(f"{options}, {faults!r}: {stream['rescues_in']} rescues for {alone} segments")
    assert not wrong, "\n".join(wrong)


def test_backlog_at_8_kbit_holds_an_alarm_for_a_few_packets_and_round_trips(world):
    for delay, longest_s, rate in (25, 10, 6500), (500, 10, 6000), (1000, 12, 6000), (2000, 20, 6000):
        for begin in "0s", "20s":
            result = simulate(world, "[scenario]\npatience 5m\n[nodes]\nrelay R\nclient truck\nclient office direct\n"
                                     f"[traffic]\ntruck -> logs backlog 20 size 4000 from {begin}\nlogs -> office\n"
                                     "truck -> alarms rate 1/s size 40 for 60s\nalarms -> office\n"
                                     f"[route both]\ndelay {delay}ms\nrate 8kbit\n")
            logs, alarms = result["flows"]
            assert alarms["delay_max_us"] < longest_s * 1_000_000 and logs["bits_per_second"] > rate, (logs, alarms)


def test_reports_name_the_interfaces_and_forwarders_refuse_uplinks(world):
    text, picture = scenario([(3, "")], traffic="rate 20/s for 1s"), world.path("run.svg")
    table = start(world, text, "--svg", picture).ends(lib.OK)[0].decode()
    rows = [line.split() for line in table.split("interface\n")[1].splitlines() if line.startswith("c0")]
    assert [(row[-1], row[1]) for row in rows] == list(itertools.product(UPLINKS, KINDS)), table
    labels = xml.dom.minidom.parse(picture).getElementsByTagName("text")
    assert set(UPLINKS) <= {label.firstChild.data for label in labels}
    assert "--mode sim or --mode namespaces" in start(world, text, mode="forwarders").ends(lib.UNREACHABLE)[1]


test_p3_messages_flow_within_five_seconds_while_any_uplink_passes_tcp.hang = 600
test_u3_the_same_with_one_copy_and_a_metered_uplink.hang = 600
lib.main(globals())
