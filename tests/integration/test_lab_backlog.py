"""Backlogs in twofold-lab, and expectations on one channel. Real runs check only the order of arrival."""
# sanitizers only in: all
import json
import os
import xml.dom.minidom

import lib
from lab import report, start

SCENARIOS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "node", "lab", "scenarios")
NODES = "[nodes]\nrelay R\nclient truck {}\nclient office direct\n"
TRAFFIC = """[traffic]
truck -> logs backlog 100 size 4000
truck -> alarms backlog 1 from 300ms
office -> maps backlog 100 size 4000
office -> commands backlog 1 from 300ms
logs -> office
alarms -> office
maps -> truck
commands -> truck
[route both]
delay 10ms
rate 1mbit
"""
DAY = NODES.format("") + TRAFFIC
DRAIN_US = 100 * 4000 * 8 // 2  # of one backlog, even on two routes of 1 Mbit/s


def delays(program):
    """The longest delay of each channel, in microseconds."""
    flows = report(program)["flows"]
    assert all(flow["delivered"] == flow["messages"] for flow in flows), flows
    return {flow["channel"]: flow["delay_max_us"] for flow in flows}


def example(name):
    with open(os.path.join(SCENARIOS, name + ".scenario"), encoding="utf-8") as file:
        return file.read()


def check_overtaking(world, mode, options=""):
    got = delays(start(world, NODES.format(options) + TRAFFIC, "--json", mode=mode))
    for small, backlog in ("alarms", "logs"), ("commands", "maps"):
        assert got[backlog] >= DRAIN_US, got
        assert got[small] + 300_000 < got[backlog] - DRAIN_US / 2, got


def test_small_messages_overtake_a_backlog_in_the_simulator(world):
    for options in "", "uplinks wwan0":
        check_overtaking(world, "sim", options)


def test_small_messages_overtake_a_backlog_with_forwarders(world):
    check_overtaking(world, "forwarders")


def test_small_messages_overtake_a_backlog_in_namespaces(world):
    check_overtaking(world, "namespaces", "uplinks wwan0")


def test_backlog_that_fills_the_send_queue_does_not_hold_back_other_flows(world):
    text = NODES.format("routes stream") + """[traffic]
truck -> logs backlog 6000 size 100
truck -> alarms rate 10/s count 10 from 100ms
logs -> office
alarms -> office
[route both]
delay 10ms
rate 1mbit
"""
    got = delays(start(world, text, "--json"))
    assert got["alarms"] < 500_000 and got["logs"] > 4_800_000, got


def test_bond_adds_the_rates_of_two_uplinks(world):
    text = example("uplinks-bond").split("[expect]")[0]
    runs = [start(world, each, "--json") for each in (text, text.replace("wwan1 bond", "wwan1"))]
    bonded, copied = (delays(run)["video"] for run in runs)
    assert bonded * 1.5 < copied, (bonded, copied)


def test_max_delay_brings_in_the_metered_uplink(world):
    rest = """[traffic]
truck -> alarms rate 10/s for 5s from 10s
truck -> positions rate 10/s for 15s
alarms -> office
[uplink wwan0]
delay 25ms
[uplink wlan0]
delay 400ms
"""
    runs = [start(world, NODES.format("uplinks wlan0,wwan0 metered wwan0 " + option) + rest, "--json")
            for option in ("max-delay 200ms", "")]
    limited, unlimited = (delays(run)["alarms"] for run in runs)
    assert limited < 100_000 and unlimited >= 400_000, (limited, unlimited)


def test_failed_expectation_names_its_channel(world):
    text = DAY + "[expect]\nlongest-delay > 1s on logs\np99-delay < 1s on maps\nlongest-delay < 1ms on alarms\n"
    table, report = start(world, text), start(world, text, "--json")
    run = json.loads(report.ends(lib.NEGATIVE)[0])
    flows = {flow["channel"]: flow for flow in run["flows"]}
    assert [(each["line"], each["key"], each["channel"], each["got"]) for each in run["broken"]] == [
        (19, "p99_delay_us", "maps", flows["maps"]["delay_p99_us"]),
        (20, "longest_delay_us", "alarms", flows["alarms"]["delay_max_us"])], run
    assert run["totals"]["p99_delay_us"] == max(flow["delay_p99_us"] for flow in flows.values()), run
    out = table.ends(lib.NEGATIVE)[0].decode()
    assert "line 20: longest-delay on alarms: expected < 1.0 ms, got " in out and "failed: 2 of 10" in out, out


def test_backlog_that_outlasts_the_patience_is_explained(world):
    short, long = (start(world, f"[scenario]\npatience {patience}\n" + DAY) for patience in ("1s", "30s"))
    assert b"raise patience in [scenario]" in short.ends(lib.NEGATIVE)[0]
    assert b"patience" not in long.ends(lib.OK)[0]


def test_expectation_on_a_channel_without_subscriber_is_refused(world):
    _, err = start(world, DAY + "[expect]\nlongest-delay < 1s on alarm\n").ends(lib.BAD_CONFIG)
    assert ":18: on alarm: no client subscribes to this channel" in err, err


def test_example_plots_all_channels_on_one_scale(world):
    picture = world.path("backlog.svg")
    got = delays(start(world, example("slow-link-backlog"), "--json", "--svg", picture))
    labels = [text.firstChild.data for text in xml.dom.minidom.parse(picture).getElementsByTagName("text")]
    assert [label.split(" -> ")[1] for label in labels if "(logarithmic)" in label] == list(got), labels
    assert labels.count(f"{max(got.values()) / 1e6:.2f} s") == len(got) == 4, labels


lib.main(globals())
