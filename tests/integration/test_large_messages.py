"""On a slow link, a small message overtakes a large one of another channel, which still arrives intact."""
import random

import lib
from lib import OK


def test_alarm_overtakes_a_large_message(world):
    image = random.Random(1).randbytes(450000).hex().encode()
    relay = world.relay()
    link = world.forwarder(relay)
    link.command("datagram cut")
    link.command("tcp-rate 400 down")
    for channel in "car/image", "car/alarm":
        world.pub(relay.uri, channel, stdin=b"first\n").ends(OK)
    sub = world.sub(relay.uri_via(link), "car/*", "--from", "first", "-n", "4")
    sub.out.wait_lines(2)

    world.pub(relay.uri, "car/image", stdin=image + b"\n").ends(OK)
    lib.until(lambda: link.stats()["stream_down_bytes"] > 20000)
    link.command("stream stall down")  # so that the result does not depend on how fast pub starts
    world.pub(relay.uri, "car/alarm", stdin=b"fire\n").ends(OK)
    link.command("tcp-rate 0 down")
    link.command("stream flow down")

    lines = sub.ends(OK)[0].splitlines()
    assert lines[2].endswith(b"fire") and lines[3].endswith(image)


lib.main(globals())
