"""Sending and receiving through the gateway with the npm clients `ws` and `phoenix`."""
# sanitizers only in: all
import datetime
import json
import random
import signal
import time

from websocket import raw
from websocket.clients import TOPIC, Gateway, text

import lib
import machine
import mirrors

V1 = "converger/1"


def ids(count):
    return [f"m{number}" for number in range(count)]


def test_one_client_id_is_stored_once_on_every_binding(world):
    """S3, S4, S5, G4"""
    gateway = Gateway(world)
    sender = gateway.phoenix()
    ack = sender.send(text("a")).answer("ack", clientId="a", seq=1, duplicate=None)
    own, = sender.expect("activitySet", watermark="c2VxOjE", has_more=False)["activities"]
    assert round(datetime.datetime.fromisoformat(own.pop("timestamp")).timestamp() * 1000) == ack["timestamp"]
    assert own == {"type": "message", "id": ack["id"], "seq": 1, "from": {"id": "alice"}, "text": "a",
                   "conversationId": "c", "attachments": [], "channelData": {}}

    def resend():
        phoenix, native = gateway.phoenix(), gateway.native(watermark=1)
        phoenix.send(text("a")).answer("ack", **ack, duplicate=True)
        phoenix.push("postActivity", {"text": "a", "clientId": "a"}).expect("ok", id=ack["id"], seq=1, duplicate=True)
        native.send(text(None, "a", id="a")).expect("ack", **ack, duplicate=True)
        native.send(text("a", "other")).expect("error", code="client_id_conflict", retryable=False)
        return native

    resend()
    gateway.relay.kill()
    gateway.start()
    resend()
    machine.channel(world, gateway.relay, "close", "c").succeeds()
    resend().send(text("b")).expect("error", code="conversation_closed", clientId="b")
    assert gateway.stored() == ["a"]
    gateway.stop()


def test_resend_races_its_original(world):
    """S3"""
    disk = machine.control(world)
    gateway = Gateway(world)
    first, second = gateway.phoenix(protocol=V1), gateway.native()
    disk.holds_syncs = 1
    first.send(*[text("a")] * 3).settle()
    second.send(text("a")).settle()
    disk.holds_syncs = 0
    ack = first.answer("ack", seq=1, duplicate=None)
    for answer in first.answer, first.answer, second.expect:
        answer("ack", **ack, duplicate=True)
    assert gateway.stored() == ["a"]


def test_window_refuses_the_newest_frames_and_keeps_their_order(world):
    """S7, G7"""
    gateway = Gateway(world)
    client = gateway.phoenix(protocol=V1)
    assert client.welcome["limits"]["maxInFlight"] == 32
    names = ids(64)
    client.send(*map(text, names))
    for name in names[32:]:
        client.answer("error", code="too_many_in_flight", retryable=True, clientId=name, details={"waitingFor": "m32"})
    for name in names[:32]:
        client.answer("ack", clientId=name)
    client.push("postActivity", {"text": "last", "clientId": "last"})
    client.send(text("m40")).answer("error", details={"waitingFor": "m32"})
    client.send(*map(text, names[32:]))
    for name in names[32:]:
        client.answer("ack", clientId=name, duplicate=None)
    client.expect("ok", seq=65)
    client.send(*map(text, names))
    for name in names:
        client.answer("ack", clientId=name, duplicate=True)
    assert gateway.stored() == [*names, "last"]


def test_explicit_window_spans_joins_and_overflow_ends_the_join(world):
    """G7"""
    disk = machine.control(world)
    gateway = Gateway(world, "", "--max-in-flight", "2")
    client = gateway.phoenix(channel="other", protocol=V1)
    assert client.join().expect("ok")["limits"]["maxInFlight"] == 2
    disk.holds_syncs = 1
    client.topic = TOPIC + "other"
    client.send(text("a"), text("b")).topic = TOPIC + "c"
    client.send(*map(text, ids(9)))
    for name in ids(9):
        client.answer("error", code="too_many_in_flight", clientId=name)
    client.expect("error", code="unavailable")
    client.expect("phx_error")
    disk.holds_syncs = 0
    client.answer("ack", clientId="a")
    client.answer("ack", clientId="b")
    client.join().expect("ok")
    client.send(text("new")).answer("ack", seq=1)
    gateway.stop()


def test_other_sends_wait_for_the_window_even_after_the_client_left(world):
    """G7"""
    gateway = Gateway(world)
    native = gateway.native().send(*map(text, ids(1500)))
    phoenix = gateway.phoenix(channel="p", protocol=V1).push("postActivity", *({"text": name} for name in ids(200)))
    for seq, name in enumerate(ids(1500), 1):
        native.expect("ack", clientId=name, seq=seq)
    assert [phoenix.expect("ok")["seq"] for _ in range(200)] == list(range(1, 201))
    leaver = gateway.raw(Authorization="Bearer " + gateway.token("bob")).hello()
    leaver.socket.sendall(b"".join(raw.frame(text(None, name)) for name in ids(200)) + raw.frame(b"\x03\xe8", 0x88))
    assert leaver.close_code() == 1000
    assert [native.expect("text")["text"] for _ in range(200)] == ids(200) == gateway.stored("p")


def test_random_mixes_of_sends_and_retries_keep_their_order(world):
    """G7"""
    gateway = Gateway(world, "[limits]\nmax_in_flight = 4", "--accept", "any")
    for seed in range(30):
        rng, topic = random.Random(seed), f"{TOPIC}c{seed}"
        pushes = {name: ["1", name, topic, *rng.choice([("frame", text(name))] * 4 + [
            ("frame", text(None, name)), ("postActivity", {"text": name, "clientId": name})])] for name in ids(16)}
        client = gateway.raw(raw.PHOENIX).upgraded().send(["1", "1", topic, "phx_join", {}], *pushes.values())
        seen = []
        while len(seen) < len(pushes):
            payload = client.json()[4]
            seen += [activity["text"] for activity in payload.get("activities", [])]
            if payload.get("type") == "error":
                client.send(pushes[payload["data"]["clientId"]])
        assert seen == list(pushes), (seed, seen)


def test_rate_counts_per_user(world):
    """G4, G7"""
    clock = machine.control(world)
    gateway = Gateway(world, "[limits]\nrate_bytes = 1\nmax_in_flight = 1\nmax_message = 4KiB")
    first = gateway.native().send(text("a", "x" * 2000), text("b", "x" * 2000))
    assert [first.expect("ack")["seq"] for _ in "ab"] == [1, 2]
    emptied = time.monotonic()
    first.program.kill()
    gateway.native("bob", "d").send(text("c", "x" * 2000)).expect("ack")
    second = gateway.native(channel="e").send(*(text(name, "x" * 2000) for name in ids(5)))
    for name in ids(5):
        assert second.expect("error", code="rate_limited", clientId=name)["retryAfterMs"] > 0
    second.is_closed("unavailable", 4503)
    third = gateway.native(channel="e")
    third.send(text(None, "x" * 1000), text("after")).settle()
    events = []
    # The rate allows the first send after 952 s, and both after 973 s. In between, the relay rightly refuses the
    # second. So one step leads from 925 s to 975 s, including the real time that has passed.
    phase = (925 - int(time.monotonic() - emptied)) % 50
    for seconds in range(phase, 2001, 50):  # a longer step would end the connection as idle, unless the ping came first
        clock.passed_s = seconds
        third.send({"type": "ping", "nonce": seconds})
        while (event := third.next()).get("nonce") != seconds:
            events += [event] * (event["type"] != "heartbeat")
    event = events[0] if events else third.next()
    while event["type"] == "heartbeat":
        event = third.next()
    assert (event["clientId"], event["seq"]) == ("after", 2)
    gateway.stop()


def test_full_store_keeps_the_order_of_sends(world):
    """G7, G8: the store refuses sends that the hub had accepted."""
    gateway = Gateway(world, "kind = memory\n[limits]\nstore_bytes = 1MiB")
    client, body, count = gateway.native(), "x" * 60000, 0
    filler = gateway.native(channel="filler")
    while filler.send(text(f"m{count}", body)).next()["type"] == "ack":
        count += 1
    client.send(text(None, "1" + body), text("two", "2" + body), text(None, "3" + body))
    client.expect("error", code="unavailable", retryable=True, clientId="two")
    machine.channel(world, gateway.relay, "delete", "filler").succeeds()
    reader = gateway.native("bob")
    reader.expect("text", text="1" + body)
    client.send(text("two", "2" + body)).expect("ack", seq=2)
    assert [reader.expect("text")["text"][0] for _ in "23"] == ["2", "3"]
    gateway.stop()


def test_slow_commit_delays_no_committed_message(world):
    """S6, S10: the reader is behind by more than the socket buffers hold when its own commit stalls."""
    disk = machine.control(world)
    gateway = Gateway(world)
    reader = gateway.native()
    reader.program.signal(signal.SIGSTOP)
    world.pub(gateway.relay.uri, "c", stdin=b"\n".join(lib.numbered_lines(200, 50000))).succeeds()
    disk.holds_syncs = 1
    reader.send(text("slow")).program.signal(signal.SIGCONT)
    assert [reader.expect("text")["seq"] for _ in range(200)] == list(range(1, 201))
    reader.settle()
    reader.send({"type": "sync", "watermark": 199}).expect("text", seq=200)
    gateway.phoenix(watermark=199).expect("activitySet")
    disk.holds_syncs = 0
    reader.expect("ack", seq=201)


def test_peers_and_websockets_share_channels(world):
    """G5, S8"""
    gateway = Gateway(world)
    alice, again, bob = gateway.native(), gateway.native(), gateway.phoenix("bob")
    sub = world.sub(gateway.relay.uri, "c", "--from", "first", "-n", "2", "--json")
    body, metadata, attachments = 'nul \0 " \\ 😀\n', {"k": "v" * 8184}, [{"url": "u" * 4000}]
    alice.send(text("a", metadata=metadata, data={"text": body, "attachments": attachments})).expect("ack")
    alice.send({"type": "binary", "clientId": "b", "data": {"base64": "/wA="}}).expect("ack")
    first, second = map(json.loads, sub.succeeds().splitlines())
    assert (first["body"], second["body_base64"]) == (body, "/wA=")
    assert json.loads(first["meta"]) == {"user": "alice", "metadata": metadata, "attachments": attachments}
    again.expect("text", text=body, clientId="a", metadata=metadata, attachments=attachments, **{"from": "user"})
    again.expect("binary", base64="/wA=", sender={"id": "alice"})
    assert bob.expect("activitySet")["activities"][0]["channelData"] == metadata
    assert bob.expect("activitySet")["activities"][0]["base64"] == "/wA="
    world.pub(gateway.relay.uri, "c", "peer", "--meta", '{"user":"alice"}').succeeds()
    alice.expect("text", text="peer", sender={"id": world.id("pub")}, **{"from": "bot"})
    bob.send(text("a", "cut \ud83d"))
    alice.expect("text", text="cut \ufffd", sender={"id": "bob"})
    gateway.stop()


def test_peers_and_websockets_share_channels_through_a_mirror(world):
    """N8, N10"""
    home = mirrors.home(world)
    gateway = Gateway(world, f"[node]\nkey = {world.key('depot')}\n" + mirrors.mirroring(world, "car", home.uri))
    gateway.relay.err.wait_for("event=mirror_idle")
    alice = gateway.phoenix("alice", mirrors.GPS)
    alice.push("postActivity", {"text": "up", "clientId": "a"}).expect("ok", seq=1)
    assert alice.expect("activitySet")["activities"][0]["from"] == {"id": "alice"}
    alice.push("postActivity", {"text": "up", "clientId": "a"}).expect("ok", seq=1, duplicate=True)
    assert world.sub(home.uri, mirrors.GPS, "--from", "first", "-n", "1").succeeds() == b"up\n"
    mirrors.send(world, home, "down")
    assert alice.expect("activitySet")["activities"][0]["text"] == "down"
    gateway.native("bob", mirrors.GPS, watermark=1, epoch=alice.welcome["epoch"]).expect("text", text="down")
    gateway.stop()


def test_watermarks_replay_and_gaps(world):
    """G9"""
    gateway = Gateway(world)
    world.pub(gateway.relay.uri, "c", stdin="\n".join(ids(700)).encode()).succeeds()
    client, seen = gateway.phoenix(watermark=0), []
    while len(seen) < 700:
        batch = client.expect("activitySet")
        seen += [activity["text"] for activity in batch["activities"]]
        assert len(batch["activities"]) <= 100 and batch["has_more"] == (len(seen) < 700)
    assert seen == ids(700)
    native = gateway.native(watermark=700, epoch=client.welcome["epoch"])
    for watermark in 699, "699", "c2VxOjY5OQ":
        native.send({"type": "sync", "watermark": watermark}).expect("text", seq=700)
    for watermark in 701, -1, "x", 1.5, None, "9" * 30:
        native.send({"type": "sync", "watermark": watermark}).expect("error", code="invalid_watermark")
    strangers = [gateway.native(watermark=9999), gateway.native(watermark=1, epoch="1")]
    native.send(text("live")).expect("ack")
    for stranger in strangers:
        stranger.expect("error", code="invalid_watermark")
        stranger.expect("text", seq=701)
    world.pub(gateway.relay.uri, "c", "old", "--expires", "1ms").succeeds()
    machine.channel(world, gateway.relay, "trim", "c", "--before", "701").succeeds()
    late = gateway.native(watermark=5)
    late.expect("gap", first=6, last=700, reason="trimmed")
    late.expect("text", seq=701)
    late.expect("gap", first=702, last=702, reason="expired")
    machine.channel(world, gateway.relay, "delete", "c").succeeds()
    late.is_closed("conversation_not_found", 4400)
    gateway.stop()


def test_join_with_a_protocol_gets_native_frames(world):
    """G6"""
    gateway = Gateway(world)
    client = gateway.phoenix(protocol=V1)
    client.send(text("own")).answer("ack", seq=1)
    gateway.native("bob").send(text("other"))
    client.expect("text", seq=2, text="other")  # and no echo before it


def test_phoenix_channel_events(world):
    client = Gateway(world, "[websocket]\njoins = 1", "--accept", "any").raw(raw.PHOENIX).upgraded()
    topic = TOPIC + "c"
    assert client.send(["1", "1", topic, "phx_join", {}]).json()[4]["status"] == "ok"
    client.send(["0", "2", topic, "frame", text("stale")])
    for name, event, reason in [("phoenix", "heartbeat", None), ("room", "phx_join", "invalid_topic"),
                                (TOPIC + "d", "phx_join", "too_many_joins"), (topic, "typing", "bad_request"),
                                (TOPIC + "d", "frame", "unmatched topic"), (topic, "postActivity", "invalid_message")]:
        reply = {"status": "error", "response": {"reason": reason}} if reason else {"status": "ok", "response": {}}
        assert client.send(["1", '"', name, event, {}]).json() == ["1", '"', name, "phx_reply", reply]
    client.send(["3", "3", topic, "phx_join", {}], ["3", "4", topic, "postActivity", {"text": "a"}],
                ["3", "5", topic, "phx_leave", {}])
    assert [(message[0], message[1], message[3]) for message in (client.json() for _ in range(6))] == [
        ("1", None, "phx_close"), ("3", "3", "phx_reply"), ("3", "4", "phx_reply"), ("3", None, "activitySet"),
        ("3", "5", "phx_reply"), ("3", None, "phx_close")]


lib.main(globals())
