"""Receipts tell what became of each route's copy of a send, and status counts the duplicates."""
import json
import os
import subprocess

import admin
import lib
import python_package

twofold = python_package.load()


class Sender:
    """`pub --receipts` behind a forwarder, with both routes up."""

    def __init__(self, world, *options):
        relay = world.relay(*admin.LISTEN)
        self.forwarder = world.forwarder(relay)
        self.pub = world.pub(relay.uri_via(self.forwarder), "c", "--receipts", "--json", "-v", *options,
                             stdin=subprocess.PIPE)
        self.count = 0
        self.pub.err.wait_match(r"event=route peer=\S+ route=datagram verdict=up")

    def send(self, count, size=40):
        """The receipts, as route -> (state, reason)."""
        self.pub.process.stdin.write(b"".join(os.urandom(size // 2).hex().encode() + b"\n" for _ in range(count)))
        self.pub.process.stdin.flush()
        self.count += count
        self.pub.out.wait_lines(self.count)
        return [{copy["route"]: (copy["state"], copy.get("reason")) for copy in json.loads(line)["receipt"]}
                for line in self.pub.out.data.splitlines()[-count:]]

    def until(self, **wanted):
        lib.until(lambda: self.send(1)[0], lambda got: all(got[route][0] == state for route, state in wanted.items()))

    def passed(self, route):
        return self.forwarder.stats()[f"{route}_up_bytes"]


def test_cut_route_is_never_reported_as_delivered(world):
    sender = Sender(world)
    for cut, other in ("datagram", "stream"), ("stream", "datagram"):
        sender.until(stream="delivered", datagram="delivered")
        sender.forwarder.command(f"{cut} cut")
        before = {route: sender.passed(route) for route in (cut, other)}
        receipts = sender.send(20) + sender.send(1, 200000)
        assert all(each[other] == ("delivered", None) and each[cut][0] != "delivered" for each in receipts), receipts
        assert sender.passed(cut) == before[cut] and sender.passed(other) > before[other]
        sender.until(**{cut: "failed", other: "delivered"})
        sender.forwarder.command(f"{cut} heal")
    assert admin.Admin(world).metrics()["filter_duplicates_total"] >= 2
    assert admin.Admin(world).status()["filter"]["new"] >= sender.count


def test_receipt_waits_for_the_slower_route(world):
    sender = Sender(world)
    sender.forwarder.command("udp-delay 100")
    sender.until(stream="delivered", datagram="delivered")


def test_lossy_route_reports_no_more_deliveries_than_packets_passed(world):
    sender = Sender(world)
    sender.forwarder.command("udp-drop 30 up")
    before = sender.passed("datagram")
    receipts = [sender.send(1, 1000)[0] for _ in range(15)]
    delivered = sum(each["datagram"][0] == "delivered" for each in receipts)
    assert delivered * 500 <= sender.passed("datagram") - before, receipts  # compression may halve a line
    assert all(("delivered", None) in each.values() for each in receipts), receipts


def test_text_names_the_route_that_is_not_used(world):
    relay = world.relay()
    out = world.pub(relay.uri, "c", "m", "--receipts", "--routes", "stream").succeeds()
    assert out == b"seq 1: stream delivered, datagram left_out (unused)\n"
    assert "receipt" not in json.loads(world.pub(relay.uri, "c", "m", "--json").succeeds())
    world.pub(relay.uri, "c", "first", "--id", "a").succeeds()
    out, _ = world.pub(relay.uri, "c", "conflict", "--id", "a", "--receipts", "--routes", "stream").ends(lib.REFUSED)
    assert out.startswith(b"refused: stream "), out


def test_route_that_joins_after_the_first_message_is_reported_as_joining(world):
    relay = world.relay()
    for _ in range(5):
        receipt = json.loads(world.pub(relay.uri, "c", "m", "--receipts", "--json").succeeds())["receipt"]
        assert all(copy["reason"] == "joining" for copy in receipt if copy["state"] == "left_out"), receipt


def test_python_gets_a_receipt_on_request(world):
    relay = world.relay()
    with twofold.connect(relay.uri, identity=world.key("pub"), routes="stream") as connection:
        ack = connection.publish("c", bytes(300000), receipt=True)
        assert ack == (1, False)
        assert ack.receipt == (twofold.Copy("stream", "delivered", ""), twofold.Copy("datagram", "left_out", "unused"))
        assert connection.publish("c", b"m").receipt == ()


if __name__ == "__main__":
    lib.main(globals())
