"""Checks the manual's table of which traffic takes which routes, by the kernel's counters on paced links.
Then one way of each row dies or crawls, and the other must take over."""
# takes long
# sanitizers only in: all
import collections
import functools

import lib
import manual
import route_site

SMALL = 30, 600, 0.05  # count, bytes, seconds between them
LARGE = 5, 100_000
LONG_BACKLOG = 15, 100_000  # three seconds, in which the faster uplink is found
WHOLE, ONCE, NOTHING = 0.9, 1.75, 0.2  # bytes on the wire for each byte; headers and trials add to one copy
MOST = 0.5  # far above what the spare way of large messages carries by default
STALL = 0.1  # seconds; a process that stands still for so long makes its routes look stalled

TWO = "uplinks=wlan0,wwan0"
METERED = TWO + "&metered=wwan0"
MAX_DELAY = METERED + "&max-delay=300ms"
# `link` is where the table's TCP and UDP are, and `idle` must carry nothing.
Row = collections.namedtuple("Row", "title connect options link idle", defaults=("", "Wi-Fi", None))
ROWS = {
    "client": Row("A client", route_site.client),
    "bridge": Row("A bridge", route_site.bridge),
    "lan_members": Row("Members on a LAN", route_site.lan_members, link="LAN", idle="Wi-Fi"),
    "direct_members": Row("Members with a direct route", route_site.direct_members),
    "relayed_members": Row("Members through a relay", route_site.relayed_members, idle="direct"),
    "direct_caller": Row("A client with `via=` and a direct route", route_site.direct_caller),
    "relayed_caller": Row("A client with `via=`, through a relay", route_site.relayed_caller, idle="direct"),
    "two_uplinks": Row("Two uplinks", route_site.client, TWO),
    "metered_standby": Row("A free uplink beside a metered one", route_site.client, METERED, idle="LTE"),
    "metered_alone": Row("A metered uplink alone", route_site.client_without_wifi, METERED, link="LTE"),
    "mqtt": Row("MQTT clients and browsers", route_site.mqtt_client),
}

# Other programs and setups for which a row's last column must hold.
FANOUT_VARIANTS = {
    "library": ROWS["client"]._replace(connect=route_site.library),
    "two_uplinks_of_bridge": ROWS["two_uplinks"]._replace(connect=route_site.bridge),
    "two_uplinks_of_relayed_members": ROWS["two_uplinks"]._replace(connect=route_site.relayed_members),
    "two_uplinks_of_relayed_caller": ROWS["two_uplinks"]._replace(connect=route_site.relayed_caller),
    "metered_standby_of_members": ROWS["direct_members"]._replace(options=METERED, idle="LTE"),
}

# The way that fails, and the one that must take over. MQTT has no second way.
TCP_FAILS, UDP_FAILS, WIFI_FAILS = ("Wi-Fi TCP", "Wi-Fi UDP"), ("Wi-Fi UDP", "Wi-Fi TCP"), ("Wi-Fi", "LTE")
FAULTS = {
    "tcp_of_client": (ROWS["client"], *TCP_FAILS),
    "udp_of_bridge": (ROWS["bridge"], *UDP_FAILS),
    "tcp_on_lan": (ROWS["lan_members"], "LAN TCP", "LAN UDP"),
    "lan": (ROWS["lan_members"], "LAN", "relay"),
    "direct_route_of_members": (ROWS["direct_members"], "direct", "relay"),
    "wifi_of_direct_members": (ROWS["direct_members"]._replace(options=TWO), *WIFI_FAILS),
    "tcp_of_relayed_members": (ROWS["relayed_members"], *TCP_FAILS),
    "direct_route_of_caller": (ROWS["direct_caller"], "direct", "relay"),
    "udp_of_relayed_caller": (ROWS["relayed_caller"], *UDP_FAILS),
    "first_uplink": (ROWS["two_uplinks"], *WIFI_FAILS),
    "wifi_beside_metered": (ROWS["metered_standby"], *WIFI_FAILS),
    "wifi_of_metered_bridge": (ROWS["bridge"]._replace(options=METERED), *WIFI_FAILS),
    "wifi_of_metered_direct_members": (ROWS["direct_members"]._replace(options=METERED), *WIFI_FAILS),
    "wifi_of_metered_relayed_members": (ROWS["relayed_members"]._replace(options=METERED), *WIFI_FAILS),
    "lan_of_metered_members": (ROWS["lan_members"]._replace(options=METERED), "LAN", "relay"),
    "wifi_with_max_delay": (ROWS["metered_standby"]._replace(options=MAX_DELAY), *WIFI_FAILS),
    "tcp_of_metered_alone": (ROWS["metered_alone"], "LTE TCP", "LTE UDP"),
}
ALARMS = 100, 300, 0.05  # like SMALL
CRAWL_KBITS = 30  # half of what they need, so acks keep coming
RELIEF = 0.5  # of their bytes; a helper rests whenever the slow way has caught up
FAILOVER_MAX = 2.0  # seconds; without a failover, the last of these messages would wait longer
DOWNLOADER = """import sys, twofold
with twofold.connect(sys.argv[1]) as relay, relay.serve("echo", lambda method, body: body):
    for message in relay.subscribe("map", start="first"):
        print(message.seq, flush=True)"""
CALLS = 30, 600  # count, bytes


def each(first, second):
    return min(first, second) >= WHOLE


def either(first, second):
    return WHOLE <= first + second < ONCE


def only_first(first, second):
    return first >= WHOLE and second < NOTHING


CELLS = {"TCP and UDP": (each, "{} TCP", "{} UDP"), "TCP or UDP": (either, "{} TCP", "{} UDP"),
         "TCP": (only_first, "{} TCP", "{} UDP"), "Direct": (only_first, "direct", "relay"),
         "Direct and relayed": (each, "direct", "relay"), "Direct or relayed": (either, "direct", "relay"),
         "Both uplinks": (each, "Wi-Fi", "LTE"), "The faster uplink": (either, "Wi-Fi", "LTE")}


def read_table():
    section = manual.text().split("## Which traffic takes which routes")[1].split("\n## ")[0]
    rows = [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("| ")]
    table = {title: cells for title, *cells in rows[1:]}
    assert set(table) == {row.title for row in ROWS.values()}, table
    return table


def holds(row, cell, shares):
    rule, *ways = CELLS[cell]
    return rule(*(shares[way.format(row.link)] for way in ways)) and shares.get(row.idle, 0) < NOTHING


def wait_for_routes(routes, row, cell):
    """Routes join a session one by one, and one that is no longer needed keeps its slot for a second."""
    lib.until(lambda: routes.measure(5, *SMALL[1:]), lambda shares: holds(row, cell, shares))


def check_large_copies(row, cell, shares):
    """A copy is skipped once the other one is acked, so the share of a separate path depends on how soon the processes
    run."""
    has_both = min(shares[way] for way in CELLS[cell][1:]) >= MOST
    lib.check_unless_paused(has_both and shares.get(row.idle, 0) < NOTHING, STALL, shares)
    lib.check_time(holds(row, cell, shares), shares)


def check_cells(world, row, option, small, large):
    with route_site.open_routes(world, row.connect, row.options, option) as routes:
        wait_for_routes(routes, row, small)
        for cell, traffic in (small, SMALL), (large, LONG_BACKLOG if row.options == TWO else LARGE):
            shares = routes.measure(*traffic)
            if cell in ("Direct and relayed", "Both uplinks") and traffic != SMALL:
                check_large_copies(row, cell, shares)
            else:
                lib.check_unless_paused(holds(row, cell, shares), STALL, f"{traffic}: expected {cell}: {shares}")


@lib.timed
def check_default(world, row):
    small, large, _ = read_table()[row.title]
    check_cells(world, row, "", small, large)


@lib.timed
def check_fanout(world, row):
    *_, always = read_table()[row.title]
    check_cells(world, row, "fanout=always", always, always)


@lib.timed
def check_failover(world, is_cut, row, failing, other):
    with route_site.open_routes(world, row.connect, row.options) as routes:
        wait_for_routes(routes, row, read_table()[row.title][0])
        if is_cut:
            routes.cut(failing)
        else:
            routes.throttle(failing, CRAWL_KBITS)
        delays = []
        shares = routes.shares(ALARMS[0] * ALARMS[1], lambda: delays.extend(routes.send(*ALARMS)))
        lib.check_unless_paused(shares[other] >= (WHOLE if is_cut else RELIEF), STALL, shares)
        lib.check_time(max(delays) < FAILOVER_MAX, delays)


def test_answers_leave_a_slow_wifi_beside_a_download(world):
    """Unlike the download's own acks, which are just as short."""
    count, size = CALLS
    with route_site.open_routes(world, route_site.client, METERED) as routes:
        routes.b.publish("map", *(line.decode() for line in lib.numbered_lines(5000, 4000)))
        downloader = route_site.run_python(routes.a, DOWNLOADER, routes.uri("@" + route_site.B))
        downloader.out.wait_lines(300)
        routes.wifi.set("delay 900")

        def call():
            for _ in range(count):
                routes.b.client("call", "echo", "echo", "x" * size).ends(lib.OK)

        shares = routes.shares(count * size, call)
        lib.check_unless_paused(shares["LTE"] >= WHOLE, STALL, shares)


def add_test(name, check, *arguments):
    globals()["test_" + name] = functools.wraps(check)(lambda world: check(world, *arguments))


for key, value in ROWS.items():
    add_test(f"routes_of_{key}_by_default", check_default, value)
    add_test(f"routes_of_{key}_with_fanout", check_fanout, value)
for key, value in FANOUT_VARIANTS.items():
    add_test(f"routes_of_{key}_with_fanout", check_fanout, value)
for key, value in FAULTS.items():
    add_test(f"dead_{key}_is_replaced", check_failover, True, *value)
    add_test(f"slow_{key}_is_replaced", check_failover, False, *value)

lib.main(globals())
