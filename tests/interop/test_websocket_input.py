"""The table "Bad input" of proto/WEBSOCKET.md, under a memory cap."""
import contextlib
import pathlib
import re
import select
import signal

from websocket.clients import TOPIC, Gateway, text
from websocket.raw import NATIVE, PHOENIX, Raw, frame, request

import lib
import machine

MIB = 1 << 20
PING = {"type": "ping"}


@contextlib.contextmanager
def capped(world, config=""):
    """A relay whose peak memory may grow by 24 MiB."""
    def peak():
        return int(re.search(r"VmHWM:\s*(\d+)", status.read_text())[1]) * 1024

    world.cap_memory()
    gateway = Gateway(world, config, "--accept", "any")
    status = pathlib.Path(f"/proc/{gateway.relay.process.pid}/status")
    before = peak()
    yield gateway
    assert peak() - before < 24 * MIB, peak() - before


def test_http_errors(world):
    with capped(world) as gateway:
        for head, status in [
                (b"\x16\x03\x01", 400), (b"GET\r\n\r\n", 400), (request().replace(b"GET", b"POST"), 400),
                (request(Sec_WebSocket_Key="x"), 400), (request(Host=None), 400), (request(host="twice"), 400),
                (request(PHOENIX.replace("2.0", "1.0")), 400), (request(Sec_WebSocket_Protocol="mqtt"), 400),
                (request(NATIVE + "?userId=%00"), 400), (request("/"), 404), (request(Upgrade=None), 426),
                (request(Sec_WebSocket_Version=8), 426), (request(Cookie="x" * 32768), 431),
                (request(Cookie="x" * 32000), 101), (request(PHOENIX + "&token=x"), 403),
                (request(Origin="http://[::1]:81"), 101), (request(Origin="https://LOCALHOST"), 101),
                (request(Origin="http://localhost.example"), 403), (request(PHOENIX, Origin="null"), 403),
                (request(f"{NATIVE}?token={gateway.token()}", Origin="https://a.example"), 101)]:
            assert Raw(gateway.port, head).status() == status, head[:300]
        gateway.reload("[websocket]\norigins = https://a.example, *.b.example")
        origins = ["https://a.example", "http://x.b.example:1", "http://a.example", "http://localhost"]
        assert [gateway.raw(Origin=origin).status() for origin in origins] == [101, 101, 403, 403]
    gateway.stop()


def test_framing_errors(world):
    with capped(world) as gateway:
        for data, code in [
                (b"\x81\x01x", 1002), (frame(b"", 0xc1), 1002), (frame(b"", 0x83), 1002), (frame(b"", 0x80), 1002),
                (frame(b"x" * 126, 0x89), 1002), (frame(b"", 0x09), 1002), (frame(b"x", 0x88), 1002),
                (b"\x81" + b"\xff" * 14, 1002), (frame(b"\xff"), 1007), (frame(b"\xc3"), 1007),
                (frame(b"x" * (MIB + 1)), 1009), (frame(b"x" * (MIB + 1))[:14], 1009),
                (b"\x81\xff\x7f" + b"\xff" * 12, 1009), (frame(b"x", 1) + frame(b"x", 0) * MIB, 1009)]:
            client = gateway.raw().hello()
            client.socket.sendall(data)
            assert client.close_code() == code, data[:20]
        for message in b"", b"[", {}, [None] * 4, [None] * 5, [{}, "1", "t", "e", {}], ["1", "1", "t", "e", {}, 1]:
            assert gateway.raw(PHOENIX).upgraded().send(message).close_code() == 1008, message
        hello = {"type": "hello", "conversationId": "c"}
        assert gateway.raw().upgraded().send({**hello, "pad": "x" * 65536}).close_code() == 1009
        assert gateway.raw().upgraded().send(*[PING] * 4000).close_code() == 1009
        for fields in {"protocol": "converger/2"}, {"conversationId": "a b"}, {"userId": 1}:
            assert gateway.raw().upgraded().send({**hello, **fields}).close_code() == 4400
        client = Raw(gateway.port, request() + frame(hello) + frame(b'{"type":', 1)).upgraded()
        assert client.json()["type"] == "welcome"
        client.socket.sendall(frame(b"p", 0x89) + frame(b'"ping"}'.ljust(MIB - 8), 0x80))
        assert client.frame() == (0x8a, b"p") and client.json()["type"] == "heartbeat"
    del client
    gateway.stop()


def nested(depth):
    return {**PING, "a": nested(depth - 1) if depth > 1 else 0}


def test_bad_frames_keep_the_connection(world):
    with capped(world) as gateway:
        assert gateway.raw().upgraded().send(text("a")).json()["data"]["code"] == "no_session"
        client = gateway.raw().hello()
        for data in b"", b"1", b"[]", b"{", b'{"type":"ping"}\0', b'{"type":"ping","type":"ping"}', b"[" * MIB:
            assert client.send(data).json()["data"]["code"] == "bad_request", data[:40]
        native, phoenix = gateway.native(), gateway.phoenix(channel="d")
        for client, answer in (native, native.expect), (phoenix, phoenix.answer):
            for code, client_id, frames in [
                    ("bad_request", None, [nested(33), {**PING, "a": [0] * 4094}, {**PING, "a": [{}] * 300000},
                                           {"type": "card"}, text("a\n"), text(""), text("a" * 129), text(1, "x")]),
                    ("invalid_message", "a", [text("a", data={}), text("a", 1), text("a", metadata=1),
                                              text("a", type="binary", data={"base64": "a=b"})]),
                    ("payload_too_large", "a", [text("a", "x" * 65537), text("a", metadata={"k": "v" * 8185}),
                                                text("a", data={"text": "", "attachments": ["x" * 16384]})]),
                    (None, None, [nested(32), {**PING, "a": [{}] * 4093}])]:
                for each in frames:
                    client.send(each)
                    answer("error" if code else "heartbeat", code=code, clientId=client_id)
            client.send(text("a", "x" * 65536))
            answer("ack", seq=1)
    gateway.stop()


def test_floods_meet_back_pressure(world):
    disk = machine.control(world)
    with capped(world) as gateway:
        floods = {gateway.raw().hello().socket: data for data in [
            frame(b"p" * 125, 0x89) * 500, frame({**PING, "nonce": "n" * 60000}), frame(text(None, "x" * 60000))]}
        disk.holds_syncs = 1
        sent = dict.fromkeys(floods, 0)
        while ready := select.select([], floods, [], 0.5)[1]:
            for socket in ready:
                socket.setblocking(False)
                sent[socket] += socket.send(floods[socket][sent[socket] % len(floods[socket]):])
                assert sent[socket] < 128 * MIB
        gateway.native().settle()


def test_timeouts(world):
    """A reload makes each connection look at the moved clock."""
    clock = machine.control(world)
    with capped(world) as gateway:
        partial, silent, idle = Raw(gateway.port, b"GET /"), gateway.raw().upgraded(), gateway.raw().hello()
        phoenix = gateway.raw(PHOENIX).upgraded().send(["1", "1", TOPIC + "c", "phx_join", {}])
        phoenix.json()
        clock.passed_s = 10
        gateway.reload("")
        assert partial.input.read() == b"" and silent.close_code() == 4408
        clock.passed_s = 30
        gateway.reload("")
        assert idle.json()["type"] == "heartbeat"
        clock.passed_s = 60
        gateway.reload("")
        assert idle.close_code() == phoenix.close_code() == 4408


def test_full_and_draining(world):
    disk = machine.control(world)
    with capped(world, "[gateway]\nconnections = 1\n[limits]\nhandshakes = 2") as gateway:
        token = gateway.token()
        stalled = [Raw(gateway.port, b"GET /") for _ in range(2)]
        client = gateway.native(token=token)
        assert stalled[0].input.read() == b""
        gateway.relay.err.wait_for("event=handshakes_full")
        assert gateway.raw().status() == 503
        gateway.reload("")
        assert gateway.raw().status() == 101
        disk.holds_syncs = 1
        client.send(text("a")).settle()
        gateway.relay.signal(signal.SIGTERM)
        gateway.relay.err.wait_for("event=draining")
        assert gateway.raw().status() == 503
        client.send(text("b")).expect("error", code="unavailable", retryable=True)
    disk.holds_syncs = 0
    client.expect("ack", clientId="a")
    client.expect("close", code=1012)
    gateway.relay.ends(lib.OK)


lib.main(globals())
