"""Runners of tests/bench/interfaces in which messages pass between nodes."""
import os

from interfaces_commands import lines
from interfaces_loads import fill, heads
from interfaces_site import Figures, Site, expect, lib

import group_site  # on the path that interfaces_site has set

MEMBERS = 5


def bridge_far(site: Site, direction: str, count: int, channels: int) -> Figures:
    """A reload adds a bridge that has a backlog of 100-byte messages. The client is a `sub` at the target."""
    channels, depot, vehicle = site.scaled(channels), site.relay(), site.relay()
    count = site.scaled(count // channels) * channels
    source, target = (vehicle, depot) if direction == "push" else (depot, vehicle)
    fill(site, source, count, 100, channels)
    key = depot.uri.removeprefix("twofold://").partition("@")[0]
    with open(vehicle.command[vehicle.command.index("-c") + 1], "w", encoding="ascii") as config:
        config.write(f'[peer "depot"]\nkey = {key}\nuri = {site.far(depot)[0]}\n'
                     f'[bridge "b"]\npeer = depot\n{direction} = bench/*\n')
    with site.measure(count, [depot, vehicle]) as figures:
        site.twofold("reload", "--data", vehicle.path("data"))
        site.twofold("sub", target.uri, "bench/*", "--from", "first", "-n", count)
    expect("messages", heads(site, target), [count // channels] * channels)
    return figures


def group(site: Site, count: int, size: int) -> Figures:
    """One member writes to all others on a LAN. The server is the writer's node. Needs root.

    The syncs are those of all nodes."""
    lib.TWOFOLD = os.environ["TWOFOLD"] = site.program
    count, world = site.count(count, min(count, 100)), lib.World()
    world.env.update(site.slow_disk())
    network = site.enter_context(group_site.open_site(world))
    site.callback(world.close, False)
    writer, *readers = network.add(*(f"m{number}" for number in range(MEMBERS)))
    group_site.wait_connected([writer, *readers], "lan")
    file, last = site.write("input", lines(count, size)), b"%0*d\n" % (size, count - 1)
    with site.measure(count, [writer.program]) as figures:
        writer.client("pub", "all/bench", "-f", str(file)).ends(lib.OK)
        for reader in readers:
            output = reader.client("sub", "from/m0/bench", "--from", str(count), "-n", "1").ends(lib.OK)[0]
            expect("the last message", output, last)
    return figures
