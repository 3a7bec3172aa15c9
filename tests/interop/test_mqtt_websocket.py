"""MQTT at /mqtt on the WebSocket listener."""
# fetches packages
import io
import pathlib
import signal

from mqtt import clients, wire
from websocket import raw

import lib

BINARY, CONTINUATION, CLOSE, PING, PONG = 0x82, 0x80, 0x88, 0x89, 0x8a
FOREIGN = "https://other.example"


class Stream(io.RawIOBase):
    """The binary messages of a WebSocket, as a socket for wire.Connection. Other frames are kept in `control`."""

    def __init__(self, relay, early=b"", **headers):
        request = raw.request("/mqtt", Sec_WebSocket_Protocol="mqtt", **headers)
        self.ws, self.rest, self.control = raw.Raw(relay.ports["websocket"], request + early).upgraded(), b"", []

    def sendall(self, data):
        self.ws.socket.sendall(raw.frame(data, BINARY))

    def makefile(self, _mode):
        return io.BufferedReader(self)

    def readable(self):
        return True

    def readinto(self, room):
        while not self.rest and self.ws.input.peek(1):
            first, data = self.ws.frame()
            if first == BINARY:
                self.rest = data
            else:
                self.control.append((first, data))
        count = min(len(room), len(self.rest))
        room[:count], self.rest = self.rest[:count], self.rest[count:]
        return count

    def close(self):
        self.ws.input.close()
        self.ws.socket.close()


def start(world, config=clients.ANONYMOUS, *options, listeners=("mqtt", "websocket")):
    return clients.Relay(world, config, *options, listeners=listeners)


def socket(relay, **options):
    return wire.Connection(Stream(relay, **options))


def certificate(world):
    clients.run(world, *"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem"
                " -out cert.pem -subj /CN=test -addext subjectAltName=IP:127.0.0.1".split()).ends(0)
    return world.path("cert.pem"), world.path("key.pem")


def test_paho_and_tcp_clients_reach_each_other(world):
    relay = start(world)
    device = relay.raw("device").subscribe("cmd", qos=2)
    for version in wire.VERSIONS:
        page = clients.Paho(relay.ports["websocket"], "page", version, transport="websockets").subscribe("state", 2)
        page.publish("cmd", "open", qos=2)
        device.receive("cmd", "open", qos=2)
        device.publish("state", b"x" * 200000, qos=2)
        page.receive("state", b"x" * 200000)
        page.disconnect()
    device.disconnect()
    relay.stop()


def test_npm_mqtt_with_a_token_over_tls_and_no_mqtt_section(world):
    cert, key = certificate(world)
    relay = start(world, f"[websocket]\ntls_cert = {cert}\ntls_key = {key}", listeners=["websocket"])
    out = clients.node(world, """
        const [url, password, ca] = args;
        await mqtt.connectAsync(url, {ca, reconnectPeriod: 0}).catch((error) => console.log(error.code));
        for (const protocolVersion of [4, 5]) {
            const client = await mqtt.connectAsync(url, {ca, protocolVersion, username: "ann", password});
            await client.subscribeAsync("n", {qos: 1});
            let count = 0;
            const received = new Promise((resolve) => client.on("message", (_, body) => {
                if (Number(body) === count && ++count === 200) resolve();
            }));
            await Promise.all(Array.from({length: 200}, (_, i) => client.publishAsync("n", `${i}`, {qos: 1})));
            await received;
            await client.endAsync();
            console.log(count);
        }""", f"wss://127.0.0.1:{relay.ports['websocket']}/mqtt", relay.token("ann"), pathlib.Path(cert).read_text())
    assert out.succeeds().split() == [b"5", b"200", b"200"]
    relay.stop()


def test_packets_may_be_split_and_joined_across_frames(world):
    relay = start(world)
    hello = wire.connect("page")
    client = socket(relay, early=raw.frame(hello[:3], BINARY) + raw.frame(hello[3:], BINARY)[:4])
    ws = client.socket.ws.socket
    ws.sendall(raw.frame(hello[3:], BINARY)[4:])
    client.expect(wire.CONNACK, reason=0)
    client.subscribe("a")
    first, *others = wire.publish(5, "a", "split")
    ws.sendall(raw.frame(bytes([first]), 0x02) + raw.frame(b"ping", PING) + raw.frame(b"", 0)
               + b"".join(raw.frame(bytes([byte]), 0) for byte in others) + raw.frame(b"", CONTINUATION))
    client.receive("a", "split")
    assert client.socket.control == [(PONG, b"ping")]
    bodies = [bytes([number]) * 700000 for number in range(3)]  # more than a message of the other endpoints may have
    client.send(*(wire.publish(5, "a", body) for body in bodies))
    for body in bodies:
        client.receive("a", body)


def test_whole_visit_may_arrive_with_the_upgrade(world):
    relay = start(world)
    watcher = relay.raw().subscribe("#")
    visit = wire.connect() + wire.publish(5, "a", "hasty", qos=1) + wire.packet(wire.DISCONNECT)
    client = socket(relay, early=raw.frame(visit, BINARY) + raw.frame(b"", CLOSE))
    watcher.receive("a", "hasty")
    client.expect(wire.CONNACK, reason=0)


def test_close_frames_in_both_directions(world):
    relay = start(world)
    watcher = relay.raw().subscribe("#")
    for last, code in (raw.frame(b"\x03\xe9", CLOSE), 1001), (raw.frame(b"text"), 1003):
        client = socket(relay).connect(will=wire.will("will"))
        client.socket.ws.socket.sendall(raw.frame(wire.publish(5, "last"), BINARY) + last)
        client.is_closed()
        assert client.socket.control == [(CLOSE, wire.u16(code))]
        watcher.receive("last")
        watcher.receive("will")
    client = socket(relay).connect().send(wire.packet(wire.PUBLISH, flags=6))
    client.is_closed(0x81)
    assert client.socket.control == [(CLOSE, wire.u16(1000))]
    client = socket(relay).connect()
    relay.relay.signal(signal.SIGTERM)
    client.is_closed(0x8b)
    assert client.socket.control == [(CLOSE, wire.u16(1000))]
    relay.relay.ends(lib.OK)


def test_slow_reader_gets_every_message(world):
    relay = start(world)
    reader = socket(relay).connect().subscribe("a", qos=1)
    writer = socket(relay).connect()
    for number in range(40):
        writer.publish("a", bytes([number]) * 300000)
        reader.socket.ws.socket.sendall(raw.frame(b"", PING))
    for number in range(40):
        reader.receive("a", bytes([number]) * 300000)
    reader.settle()
    assert reader.socket.control == [(PONG, b"")] * 40


def test_anonymous_pages_need_an_allowed_origin(world):
    relay = start(world)
    socket(relay, Origin=FOREIGN).connect(reason=0x87).is_closed()
    socket(relay, Origin=FOREIGN).connect(password=relay.token()).disconnect()
    local = socket(relay, Origin="http://localhost:3000").connect()
    user = socket(relay, Origin="http://localhost:3000").connect(password=relay.token())
    program = socket(relay).connect()
    relay.reload(clients.ANONYMOUS + f"[websocket]\norigins = {FOREIGN}")
    local.is_closed(0x87)
    user.settle()
    program.settle()
    socket(relay, Origin=FOREIGN).connect()


def test_anonymous_on_loopback_does_not_open_an_outer_listener(world):
    relay = start(world, clients.ANONYMOUS, "--websocket", "0.0.0.0:0")
    socket(relay).connect().disconnect()
    relay.ports["websocket"] = int(relay.relay.err.wait_match(r"gateway=websocket address=0\.0\.0\.0:(\d+)\s")[1])
    socket(relay).connect(reason=0x87).is_closed()
    socket(relay).connect(username="device", password="unchecked", reason=0x87).is_closed()
    relay.relay.err.wait_for("[mqtt] listens only on loopback")
    socket(relay).connect(password=relay.token()).disconnect()
    for at, options in enumerate(([], ["--mqtt", "127.0.0.1:0", "--mqtt", "0.0.0.0:0"])):
        other = clients.Relay(world, clients.ANONYMOUS, "--websocket", "0.0.0.0:0", *options, data=f"other{at}",
                              listeners=())
        other.ports["websocket"] = int(other.relay.err.wait_match(r"gateway=websocket address=\S+:(\d+)\s")[1])
        socket(other).connect().disconnect()


def test_client_certificates_cannot_be_avoided_by_anonymous_pages(world):
    cert, key = certificate(world)
    relay = start(world)
    anonymous = socket(relay).connect()
    user = socket(relay).connect(password=relay.token())
    relay.reload(clients.ANONYMOUS + f"tls_cert = {cert}\ntls_key = {key}\ntls_ca = {cert}")
    anonymous.is_closed(0x87)
    user.settle()
    socket(relay).connect(reason=0x87)


def test_connections_count_towards_the_limit_of_the_listener(world):
    relay = start(world, clients.ANONYMOUS + "[gateway]\nconnections = 1")

    def status(path="/mqtt", **headers):
        return raw.Raw(relay.ports["websocket"], raw.request(path, **headers)).status()

    assert status(Sec_WebSocket_Protocol="chat") == 400
    assert status(Upgrade=None) == 426
    client = socket(relay).connect()
    assert status() == status(raw.NATIVE) == 503
    relay.raw().settle()
    client.disconnect()
    lib.until(status, lambda code: code == 101)


lib.main(globals())
