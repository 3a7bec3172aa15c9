"""Recorded and generated links in twofold-lab. Real runs check only bounds that a slow machine cannot break."""
import gzip
import os

import lib
from lab import report, start

NODES = "[nodes]\nrelay R\nclient truck uplinks wwan0\nclient office direct\n"
ALARMS = NODES + "[traffic]\ntruck -> alarms rate 10/s for 1s\nalarms -> office\n[uplink wwan0]\n"
BACKLOG = ALARMS.replace("rate 10/s for 1s", "backlog 100 size 4000").replace("alarms", "logs")
BOTH_WAYS = ALARMS.replace("[uplink", "office -> orders rate 10/s for 1s\norders -> truck\n[uplink")
STEADY = b"10\n"  # 1.2 Mbit/s
TUNNEL = b"".join(b"%d\n" % ms for ms in (*range(10_000), *range(12_000, 20_000)))  # nothing from 10 s to 12 s


def write(world, name, data):
    with open(world.path(name), "wb") as file:
        file.write(data)


def flows(world, text, *arguments, mode="sim"):
    return report(start(world, text, "--json", *arguments, mode=mode))["flows"]


def refusal(world, text):
    return start(world, text, "--check").ends(lib.BAD_CONFIG)[1]


def test_backlog_drains_at_the_rate_of_the_trace(world):
    write(world, "steady", STEADY)
    text = BACKLOG + "trace steady\ndelay 10ms\n"
    logs, = flows(world, text)
    assert 900_000 < logs["bits_per_second"] < 1_200_000, logs
    assert logs["bits_per_second"] == 100 * 4000 * 8 * 10**6 // logs["delay_max_us"], logs
    table = start(world, text).ends(lib.OK)[0].decode()
    assert f"backlog rate: {logs['bits_per_second'] / 1000:.1f} kbit/s on logs, from truck to office" in table, table


def test_direction_and_offset_select_the_gap(world):
    write(world, "tunnel", TUNNEL)
    for options, seconds in (("", [0, 0]), ("offset 10s", [2, 2]),
                             ("out offset 11s", [1, 0]), ("offset 30s in", [0, 2])):
        got = flows(world, BOTH_WAYS.replace("for 1s", "count 1") + f"trace tunnel {options}\n")
        assert [round(flow["delay_max_us"] / 1e6, 1) for flow in got] == seconds, (options, got)


def test_each_direction_replays_its_own_file(world):
    write(world, "tunnel", TUNNEL)
    write(world, "steady", STEADY)
    traces = "trace steady out offset 10s\ntrace tunnel in offset 10s\n"
    got = flows(world, BOTH_WAYS.replace("for 1s", "count 1") + traces)
    assert [round(flow["delay_max_us"] / 1e6) for flow in got] == [0, 2], got


def test_trace_applies_only_to_its_uplink_and_client(world):
    write(world, "tunnel", TUNNEL)
    line = "trace tunnel offset 10s\n"
    assert flows(world, ALARMS.replace("uplinks wwan0", "uplinks wwan0,wlan0") + line)[0]["delay_max_us"] < 100_000
    two = ALARMS.replace("[traffic]", "client van uplinks wwan0\n[traffic]\nvan -> alarms rate 10/s for 1s")
    van, truck = flows(world, two + "[uplink wwan0 van]\n" + line)
    assert van["delay_max_us"] >= 2_000_000 and truck["delay_max_us"] < 100_000, (van, truck)


def test_faults_add_to_a_trace(world):
    write(world, "steady", STEADY)
    text = ALARMS.replace("for 1s", "for 1s from 2s")  # after the channel has opened
    for fault, least, most in (("", 0, 20), ("delay 200ms", 200, 220), ("jitter 200ms", 50, 220),
                               ("bufferbloat 500ms", 100, 600), ("loss 50% out", 20, 30_000),
                               ("[timeline]\nat 2200ms for 2s uplink wwan0 dead", 2000, 5000)):
        alarms, = flows(world, text + f"trace steady\n{fault}\n")
        assert least <= alarms["delay_max_us"] / 1000 <= most, (fault, alarms)


def test_rate_caps_a_trace_but_does_not_raise_it(world):
    write(world, "steady", STEADY)
    for rate, limit in ("300kbit", 300_000), ("100mbit", 1_200_000):
        logs, = flows(world, BACKLOG + f"trace steady\ndelay 10ms\n[timeline]\nat 0 uplink wwan0 rate {rate}\n")
        assert 0.7 * limit < logs["bits_per_second"] < limit, (rate, logs)


def test_timeline_does_not_restart_the_trace(world):
    write(world, "tunnel", TUNNEL)
    text = ALARMS.replace("for 1s", "count 1 from 2500ms")
    text += "trace tunnel offset 10s\n[timeline]\nat 2s both delay 5ms\n"
    assert flows(world, text)[0]["delay_max_us"] < 20_000


def test_profiles_have_a_delay_that_a_fault_can_replace(world):
    for name, delay in ("lte", 25), ("3g", 40), ("leo", 11), ("geo", 300), ("nbiot", 400):
        assert flows(world, ALARMS + f"profile {name}\n")[0]["delay_p50_us"] > delay * 1000, name
    assert flows(world, ALARMS + "delay 10ms\nprofile geo\n")[0]["delay_p50_us"] < 100_000


def test_profile_follows_the_seed(world):
    first, again, other = (flows(world, BACKLOG + "profile 3g\n", "--seed", seed)[0] for seed in "112")
    assert first == again and abs(first["bits_per_second"] / other["bits_per_second"] - 1) > 0.05, (first, other)


def test_trace_and_profile_limit_real_packets(world):
    write(world, "tunnel", TUNNEL)
    text = BOTH_WAYS.replace("for 1s", "for 1s from 1s") + "profile geo in\ntrace tunnel out offset 10s\n"
    alarms, orders = flows(world, text, mode="namespaces")
    assert alarms["delay_max_us"] >= 500_000 and orders["delay_p50_us"] >= 300_000, (alarms, orders)


def test_forwarders_name_the_modes_that_can_replay(world):
    _, err = start(world, ALARMS + "profile lte\n", mode="forwarders").ends(lib.UNREACHABLE)
    assert "line 9: 'profile' needs --mode sim or --mode namespaces" in err, err


def test_line_endings_and_a_byte_order_mark_do_not_matter(world):
    results = []
    for data in b"0\n30\n70\n", b"\xef\xbb\xbf0\r\n30\r\n70\r\n\r\n", b"# drive\r0\r 30\t\r70":
        write(world, "drive", data)
        results.append(flows(world, ALARMS + f"trace {world.path('drive')}\n"))
    assert results[0] == results[1] == results[2], results


def test_malformed_trace_is_refused_with_its_line(world):
    for data, error in ((b"", "1: the trace is empty"), (b"\n \n", "1: the trace is empty"),
                        (b"0\n0\n0\n", "3: the last time must be above 0"),
                        (b"1\r\n\r\n9\r\n8\r\n", "4: times must not decrease, but 8 follows 9"),
                        (b"1\n2.5\n", "2: '2.5': expected one whole number"), (b"-1\n", "1: '-1': expected"),
                        (b"1 1500\n", "1: '1 1500': expected"), (b"1\n\x1b[2J\0\n", "2: '?[2J?': expected"),
                        (b"86400001\n", "1: '86400001': more than a day"), (b"9" * 10**6, f"1: '{'9' * 24}...': more"),
                        (gzip.compress(STEADY), "1: the file is compressed"),
                        ("1\n".encode("utf-16"), "1: the file is UTF-16")):
        write(world, "bad", data)
        err = refusal(world, ALARMS + "trace bad\n")
        assert f".scenario:9: trace {world.path('bad')}:{error}" in err, err


def test_huge_and_special_files_are_refused_unread(world):
    os.mkfifo(world.path("fifo"))
    write(world, "huge", STEADY)
    os.truncate(world.path("huge"), 5 << 30)
    for name, error in (("fifo", "not a regular file"), ("/dev/zero", "not a regular file"), (".", "Is a directory"),
                        ("missing", "No such file"), ("huge", "too large; 64 MiB is the maximum")):
        err = refusal(world, ALARMS + f"trace {name}\n")
        assert ".scenario:9: trace " in err and f"{name}: {error}" in err, err


def test_invalid_lines_are_refused(world):
    for lines, error in (("trace", "9: trace: missing file"), ("profile 5g", "9: profile '5g': expected lte, 3g"),
                         ("trace a up", "9: 'up': expected [in|out]"), ("trace a in out", "9: 'out': expected"),
                         ("trace a offset", "9: offset: missing value"),
                         ("trace a offset 25h", "9: offset 25h: too large"),
                         ("trace a\ntrace b", "10: wwan0 already has a trace or profile on line 9"),
                         ("[route both]\ntrace a", "10: trace: allowed only in an [uplink NAME] section"),
                         ("[timeline]\nat 1s uplink wwan0 profile 3g", "10: profile: allowed only")):
        err = refusal(world, ALARMS + lines + "\n")
        assert ".scenario:" + error in err, err


def test_run_ends_although_its_backlog_has_not(world):
    text = ("[scenario]\npatience 0\nsettle 1s\n[nodes]\nrelay R\nclient truck uplinks wwan0\nclient office direct\n"
            "[traffic]\ntruck -> logs backlog 2000 size 4000\ntruck -> alarms rate 5/s for 2s\nalarms -> office\n"
            "[expect]\nlost >= 0\nunsent >= 0\nunacked >= 0\n[uplink wwan0]\nprofile 3g\n")
    assert report(start(world, text, "--json", mode="namespaces"))["held"]


lib.main(globals())
