"""Bridges to brokers that fail, refuse, or set limits; TLS, reloads, a full store and PostgreSQL."""
# sanitizers only in: all
import os
import signal
import socket
import ssl
import subprocess
import time

from mqtt import bridged, clients, wire
from mqtt.bridged import grant, section
from mqtt.limited import Limited

import lib
import machine
import postgres

ALARMS = '[topic "alarm"]\nchannel = alarm\n[channel "alarm"]\npriority = high\n'
VERSION_HINT = "needs version = 3.1.1, in which it can acknowledge messages that it discards"


def numbers(count, size=0):
    return [f"{number:0{size}}" for number in range(count)]


def certificate(world, name, issuer=None):
    """Writes NAME.pem and NAME.key, for the host name NAME."""
    signer = f"-CA {issuer}.pem -CAkey {issuer}.key -addext basicConstraints=CA:FALSE".split() if issuer else []
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=" + name, "-addext", "subjectAltName=DNS:" + name, "-keyout", name + ".key",
                    "-out", name + ".pem", *signer], cwd=world.folder, check=True, capture_output=True)


def test_tls_verifies_the_broker_and_presents_a_certificate(world):
    for name, issuer in (("ca", None), ("localhost", "ca"), ("car", "ca")):
        certificate(world, name, issuer)
    broker = clients.Mosquitto(world, "cafile ca.pem\ncertfile localhost.pem\nkeyfile localhost.key\n"
                                      "require_certificate true\nuse_identity_as_username true")
    plain = clients.Mosquitto(world, name="plain")
    trust = f"tls_ca = {world.path('ca.pem')}\n"
    own = f"tls_cert = {world.path('car.pem')}\ntls_key = {world.path('car.key')}\n"
    rows = [(f"mqtts://localhost:{broker.port}", trust + own, "running", ""),
            (f"mqtts://localhost:{broker.port}", own, "stalled", "the broker's certificate is not valid"),
            (f"mqtts://127.0.0.1:{broker.port}", trust + own, "stalled", "IP address mismatch"),
            (f"mqtts://localhost:{broker.port}", trust, "stalled", "certificate required"),
            (f"mqtts://localhost:{plain.port}", trust, "waiting", "TLS port (usually 8883), or use mqtt://"),
            (f"mqtt://localhost:{broker.port}", "", "stalled", "a TLS port needs mqtts://")]
    relay = bridged.Relay(world, "".join(section(uri, keys + "push = a", name=f"b{at}")
                                         for at, (uri, keys, _, _) in enumerate(rows)))
    for at, (_, _, state, reason) in enumerate(rows):
        relay.bridge(reason, at, state=state)
    relay.put("a", *numbers(200, 1000))
    relay.counts("push", sent=200)
    relay.stop()


def test_tls_sends_server_name_and_alpn(world):
    certificate(world, "localhost")
    names, broker = [], bridged.Scripted()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(world.path("localhost.pem"), world.path("localhost.key"))
    context.set_alpn_protocols(["x-amzn-mqtt-ca"])
    context.sni_callback = lambda _socket, name, _context: names.append(name)
    broker.listener = context.wrap_socket(broker.listener, server_side=True)
    world.env["SSL_CERT_FILE"] = world.path("localhost.pem")  # the system's trust store
    bridged.Relay(world, section(f"mqtts://localhost:{broker.port}", "alpn = x-amzn-mqtt-ca\npush = a"))
    assert broker.accept().socket.selected_alpn_protocol() == "x-amzn-mqtt-ca" and names == ["localhost"]


def test_refused_login_and_acl_show_their_cause(world):
    world.cap_memory()
    subprocess.run(["mosquitto_passwd", "-c", "-b", world.path("passwords"), "car", "right one"], check=True)
    world.write("acl", "user car\ntopic open/#\n")
    broker = clients.Mosquitto(world, "password_file passwords\nacl_file acl")
    cloud = broker.raw("cloud", username="car", password="right one").subscribe("open/#", qos=1)
    login = f"username = car\npassword_file = {world.path('secret')}\nrefused = stall\n"
    world.write("secret", "wrong\n")
    relay = bridged.Relay(world, section(broker, login + 'push = "#"'))
    relay.bridge("the broker refused the connection: not authorized", state="stalled")
    relay.put("closed/a", "1")
    world.write("secret", "\ufeffright one\r\n")
    relay.reload(section(broker, login + 'push = "#"'))
    relay.bridge('mqtt: refused: seq 1, topic "closed/a": the broker refuses it: not authorized', state="stalled")
    relay.put("open/a", "2")
    relay.reload(section(broker, login + "push = open/#"))
    cloud.receive("open/a", "2")
    os.unlink(world.path("secret"))
    relay.reload(section(broker, login + "push = open/#"), "reload_failed")
    relay.bridge(state="running")
    assert "cannot read password_file" in str(world.twofold("check", "-c", relay.config).ends(lib.BAD_CONFIG))
    assert "right one" not in relay.relay.err.text()
    relay.stop()


def old_broker(answer):
    """It answers a CONNECT of version 5 with these bytes, and closes."""
    broker = Limited()

    def take_connect(connection, hello):
        if hello.version != 5:
            return Limited.take_connect(broker, connection, hello)
        broker.hellos.append(hello)
        connection.send(answer)
        return False
    broker.take_connect = take_connect
    return broker


def test_broker_without_version_5_stalls_the_bridge_until_the_version_is_set(world):
    answers = [wire.packet(wire.CONNACK, body) for body in (b"\0\1", b"\0\x84\0", b"\0\1\0", b"\0\2")] + [b""]
    brokers = [old_broker(answer) for answer in answers]

    def config(version):
        return "".join(section(broker, "push = a", version, f"b{at}") for at, broker in enumerate(brokers))
    relay = bridged.Relay(world, config(5))
    relay.put("a", *numbers(3))
    for at, broker in enumerate(brokers):
        assert relay.bridge(at=at, state="stalled")["reason"].endswith(VERSION_HINT)
        assert {hello.version for hello in broker.hellos} == {5}
    relay.reload(config(4))
    for at, broker in enumerate(brokers):
        lib.until(broker.bodies, lambda bodies: bodies == numbers(3))
        relay.bridge(at=at, state="running")


def test_close_before_connack_is_no_refusal_if_it_is_single_or_the_broker_has_version_5(world):
    broker = bridged.Scripted()
    relay = bridged.Relay(world, section(broker, "push = a"))
    for closes in 1, 3:
        for _close in range(closes):
            connection = wire.Connection(broker.listener.accept()[0])
            connection.expect(wire.CONNECT)
            connection.close()
        broker.accept().close()
    relay.relay.err.wait_for("event=bridge_online", 2)
    assert VERSION_HINT in relay.relay.events("bridge_offline")[0] and not relay.relay.events("bridge_stalled")


def test_message_that_ends_the_connection_is_found(world):
    world.cap_memory()
    broker = clients.Mosquitto(world, "allow_anonymous true\nmax_packet_size 200")
    cloud = broker.raw("cloud").subscribe("alarm", qos=1)
    relay = bridged.Relay(world, ALARMS + section(broker, 'push = "#"\nrefused = stall', 4) +
                          section(broker, "push = data\nrefused = stall", 5, "five"))
    relay.put("data", "1", "2", "x" * 300, "4")
    relay.bridge('seq 3, topic "data": it exceeds the broker\'s Maximum Packet Size', 1, state="stalled")
    relay.bridge('disconnects: seq 3, topic "data"', state="stalled")
    relay.put("alarm", "fire", channel="alarm")
    cloud.receive("alarm", "fire")
    relay.channel("delete", "mqtt")
    relay.bridge(state="running")
    cloud.subscribe("data", qos=1)
    relay.put("data", "new")
    for _bridge in range(2):
        cloud.receive("data", "new")
    relay.stop()


def check_kills(world, version, qos):
    broker = clients.Mosquitto(world, "allow_anonymous true\nmax_queued_messages 0")
    cloud = broker.raw("cloud").subscribe("up", qos=1)
    relay = bridged.Relay(world, section(broker, f"push = up\npull = down\nmax_qos = {qos}", version))
    relay.bridge(state="running")
    bodies, seen = numbers(600), []
    pub = broker.pub("-t", "down", "-q", qos, "-l", stdin="".join(body + "\n" for body in bodies).encode())
    relay.put("up", *bodies, qos=qos)
    relay.kill()
    pub.succeeds()
    relay.start()
    while len(set(seen)) < len(bodies):
        seen.append(cloud.receive("up").payload.decode())
    assert list(dict.fromkeys(seen)) == bodies
    lib.until(lambda: {row["body"] for row in relay.messages() if "down" in row["meta"]} == set(bodies))
    relay.counts("push", backlog=0)
    assert relay.admin.metrics()["bridge_broker_up{bridge=cloud}"] == 1

    broker.kill()
    relay.bridge("cannot connect: Connection refused", state="waiting")
    assert relay.admin.metrics()["bridge_broker_up{bridge=cloud}"] == 0
    relay.put("up", "kept", qos=qos, retain=True)
    broker.start()
    cloud = broker.raw("cloud").subscribe("up", qos=1)
    cloud.receive("up", "kept")
    cloud.publish("down", "after")
    lib.until(lambda: relay.stored()[-1] == "after")
    relay.stop()


def test_kills_lose_nothing_in_version_3(world):
    check_kills(world, 4, 2)


def test_kills_lose_nothing_in_version_5(world):
    check_kills(world, 5, 1)


def test_qos_2_is_once_across_reconnects(world):
    broker = bridged.Scripted()
    relay = bridged.Relay(world, section(broker, "push = up\npull = down"))
    first = broker.accept()
    grant(first, code=2)
    relay.put("up", "1", "2", qos=2)
    one, two = (first.receive("up", body, ack=False, qos=2) for body in "12")
    first.send(wire.ack(wire.PUBREC, one.id)).expect(wire.PUBREL, id=one.id)
    first.send(wire.publish(5, "down", "once", 2, 7)).expect(wire.PUBREC, id=7)
    first.close()
    second = broker.accept(present=True)
    grant(second, code=2)
    second.expect(wire.PUBREL, id=one.id)
    second.send(wire.ack(wire.PUBCOMP, one.id)).receive("up", "2", id=two.id, dup=True)
    second.publish("down", b"invalid", response_topic="a/#").publish("down", "last")
    second.send(wire.publish(5, "down", "once", 2, 7, dup=True)).expect(wire.PUBREC, id=7)
    second.send(wire.ack(wire.PUBREL, 7)).expect(wire.PUBCOMP, id=7)
    assert relay.stored() == ["1", "2", "once", "last"]


def test_qos_2_finishes_on_a_slow_link_before_a_reload_reconnects(world):
    broker, other = bridged.Scripted(), bridged.Scripted()

    def config(more=""):
        return section(broker, "push = up\n" + more) + section(other, "push = low\n" + more, name="other")
    relay = bridged.Relay(world, config())
    first, silent = broker.accept(), other.accept()
    relay.put("low", "finished", qos=2)
    silent.receive("low", "finished", qos=2)
    relay.put("low", "open", qos=1)
    silent.receive("low", "open", ack=False)
    relay.put("up", "1", qos=2)
    slow = first.receive("up", "1", ack=False, qos=2)
    relay.reload(config("push = added"))
    silent.expect(wire.DISCONNECT)  # the time for QoS 1 is over
    first.send(wire.ack(wire.PUBREC, slow.id)).expect(wire.PUBREL, id=slow.id)
    first.send(wire.ack(wire.PUBCOMP, slow.id)).expect(wire.DISCONNECT)
    relay.put("up", "2", qos=2)
    broker.accept().receive("up", "2")


def test_maximum_qos_of_the_broker_is_no_fault_of_a_subscription(world):
    broker = clients.Mosquitto(world, "max_qos 1\nallow_anonymous true")
    cloud = broker.raw("cloud").subscribe("up", qos=1)
    relay = bridged.Relay(world, section(broker, "push = up\npull = down"))
    assert relay.bridge(state="running")["broker"]["qos_lowered"] == 0
    assert not relay.relay.events("bridge_qos_lowered")
    cloud.publish("down", "1")
    relay.counts("pull", sent=1)
    relay.put("up", "2", qos=2)
    cloud.receive("up", "2")
    relay.counts("broker", qos_lowered=1)


def test_pulled_message_keeps_qos_2_by_default_only_in_version_5(world):
    broker = clients.Mosquitto(world)
    for version, meta in (5, '{"topic":"down","qos":2}'), (4, '{"topic":"down"}'):
        relay = bridged.Relay(world, section(broker, "pull = down", version), data=f"v{version}")
        relay.bridge(state="running")
        broker.raw("cloud").publish("down", "1", qos=2)
        relay.counts("pull", sent=1)
        assert relay.messages()[0]["meta"] == meta


def test_window_of_one_in_version_3_loses_nothing_at_mixed_qos(world):
    broker = clients.Mosquitto(world, "allow_anonymous true\nmax_inflight_messages 1")
    cloud = broker.paho("cloud").subscribe("up", qos=1)
    relay, bodies = bridged.Relay(world, ""), numbers(300)
    for at in range(0, len(bodies), 30):
        relay.put("up", *bodies[at:at + 25], qos=2)
        relay.put("up", *bodies[at + 25:at + 30], qos=1)
    relay.reload(section(broker, "push = up\nmax_qos = 2", 4))
    for body in bodies:
        cloud.receive("up", body)
    relay.counts("push", sent=len(bodies), lost=0, backlog=0)


def resume_without_answers_to_unknown_pubrels(world, closes):
    broker = Limited(server_keepalive=1)

    def take(connection, got):
        if got.type == wire.PUBREL and got.id not in broker.unreleased:
            return not closes
        return Limited.take(broker, connection, got)
    broker.take, broker.has_session = take, True
    relay = bridged.Relay(world, section(broker, "push = up"))
    relay.put("up", "1", qos=2)
    return broker, relay


def test_broker_that_ignores_an_unknown_pubrel_gets_qos_2(world):
    broker, _ = resume_without_answers_to_unknown_pubrels(world, closes=False)
    broker.wait_for("1")
    assert [got.qos for got in broker.taken] == [2]


def test_broker_that_closes_at_an_unknown_pubrel_stalls_the_bridge_until_max_qos_is_set(world):
    broker, relay = resume_without_answers_to_unknown_pubrels(world, closes=True)
    relay.bridge("needs max_qos = 1", state="stalled")
    relay.reload(section(broker, "push = up\nmax_qos = 1"))
    broker.wait_for("1")


def test_limits_of_the_broker_are_followed(world):
    broker = bridged.Scripted()
    relay = bridged.Relay(world, section(broker, "push = up\npull = down"))
    relay.put("up", "stale", options=("--expires", "1ms"))
    relay.put("up", "fresh", qos=2, retain=True, options=("--expires", "1h"))
    connection = broker.accept(maximum_qos=0, retain_available=0)
    grant(connection, code=0x87)
    assert 3000 < connection.receive("up", "fresh", qos=0, retain=False).properties["message_expiry"] <= 3600
    relay.counts("push", sent=1, expired=1, backlog=0)
    relay.bridge('the broker refused the subscription to "down": not authorized', state="stalled")


def test_keepalive_of_the_broker_is_followed(world):
    broker = bridged.Scripted()
    bridged.Relay(world, section(broker, "push = up"))
    connection = broker.accept(server_keepalive=1)
    for _ping in range(2):  # with its own keepalive, the bridge would give up before the second
        connection.expect(wire.PINGREQ)


def test_alarm_overtakes_a_backlog_that_is_not_acknowledged(world):
    for qos in (0, 1):
        broker = bridged.Scripted()
        relay = bridged.Relay(world, ALARMS + section(broker, 'push = "#"'), data=f"relay{qos}")
        relay.put("data", *numbers(500, 1000), qos=qos)
        connection = broker.accept()
        connection.receive("data", ack=False)
        relay.put("alarm", "fire", channel="alarm")
        ahead = 0
        while getattr(packet := connection.read(), "topic", "") != "alarm":
            ahead += len(packet.raw)
        assert ahead < 20000, ahead


def test_fleet_topics_pass_in_both_directions(world):
    broker = clients.Mosquitto(world)
    cloud = broker.raw("cloud").subscribe("eu/cars/+/gps", qos=1)
    fleet = (f'[peer "car7"]\nkey = {world.id("car7")}\n[topic "cars/{{peer}}/cmd/#"]\nchannel = cmd/{{peer}}\n'
             '[topic "cars/{sender}/#"]\nchannel = fleet\n')
    relay = bridged.Relay(world, fleet + section(broker, "push = cars/# eu/\npull = cars/+/cmd/# eu/\npull = big"))
    relay.put("gps", "here", channel="fleet", key="car7")
    assert cloud.receive("eu/cars/car7/gps", "here").properties["user"][0][0] == "twofold-time"
    cloud.publish("eu/cars/nobody/cmd/stop", "lost").publish("big", bytes(3 << 20))
    cloud.publish("eu/cars/car7/cmd/stop", "now")
    relay.counts("pull", sent=1, lost=2)
    assert [(row["meta"], row["body"]) for row in relay.messages("cmd/car7")] == [('{"topic":"cmd/stop"}', "now")]
    relay.stop()


def test_devices_reach_the_broker_through_the_listener(world):
    broker = clients.Mosquitto(world)
    cloud = broker.raw("cloud").publish("cmd/limit", "80", retain=True)
    cloud.subscribe("#", qos=1, no_local=True, retain_handling=2)
    relay = bridged.Relay(world, clients.ANONYMOUS + section(broker, 'push = "#"\npull = "#"'), listeners=("mqtt",))
    device = relay.raw("device").subscribe("#", qos=1, no_local=True)
    device.receive("cmd/limit", "80")
    device.publish("gps", "here", user=[("unit", "km")])
    assert cloud.receive("gps", "here").properties == {"user": [("unit", "km")]}
    cloud.publish("cmd/stop", "now", correlation_data=b"\0")
    assert device.receive("cmd/stop", "now").properties == {"correlation_data": b"\0"}
    assert relay.stored() == ["80", "here", "now"]
    relay.stop()


def test_reloads_touch_only_changed_bridges_and_unsubscribe(world):
    steady, broker = bridged.Scripted(4), bridged.Scripted()
    kept = section(steady, "push = a", 4, "steady")
    relay = bridged.Relay(world, kept)
    untouched = steady.accept()
    relay.reload(kept + section(broker, "pull = a\npull = b/#\npull = b/c"))
    connection = broker.accept()
    assert connection.client_id != untouched.client_id
    assert (grant(connection), grant(connection)) == ("a", "b/#")
    relay.reload(kept + section(broker, "pull = a\npull = c"))
    connection.expect(wire.DISCONNECT)
    connection = bridged.answer_releases(broker.accept(present=True))
    assert (grant(connection), grant(connection), grant(connection, wire.UNSUBSCRIBE)) == ("a", "c", "b/#")
    relay.bridge(at=1, state="running")
    relay.reload(kept)
    assert (grant(connection, wire.UNSUBSCRIBE), grant(connection, wire.UNSUBSCRIBE)) == ("a", "c")
    connection.expect(wire.DISCONNECT)
    relay.put("a", "still here")
    untouched.receive("a", "still here")
    assert len(relay.admin.status()["bridges"]) == 1
    relay.stop()


def test_backlog_of_qos_2_leaves_a_disk_that_another_program_has_filled(world):
    with machine.small_disk(world, "16m"):
        broker, bodies = clients.Mosquitto(world), numbers(500, 1000)
        relay = bridged.Relay(world, section(broker, "push = a"), data="disk/relay")
        relay.bridge(state="running")
        broker.stop()
        relay.put("a", *bodies, qos=2)
        machine.fill_disk(world)
        relay.relay.signal(signal.SIGSTOP)
        broker.start()
        cloud = broker.raw("cloud").subscribe("a", qos=2)
        relay.relay.signal(signal.SIGCONT)
        for body in bodies:
            cloud.receive("a", body, qos=2)


def test_full_store_holds_back_the_broker(world):
    with machine.small_disk(world, "16m"):
        world.write("disk/filler", bytes(10 << 20))
        broker = clients.Mosquitto(world)
        relay = bridged.Relay(world, section(broker, "pull = a"), data="disk/relay")
        relay.bridge(state="running")
        cloud = broker.raw("cloud")
        for body in numbers(60, 100000):
            cloud.publish("a", body)
        relay.bridge("mqtt: store_full", state="stalled")
        os.unlink(world.path("disk/filler"))
        relay.counts("pull", sent=60, lost=0)
        relay.bridge(state="running")
        assert relay.stored() == numbers(60, 100000)


def check_closed_target(world, *options):
    for version, qos, remedy in (5, 1, "delete"), (5, 2, "reload"), (4, 1, "restart"):
        broker = clients.Mosquitto(world, name="mosquitto-" + remedy)  # at the same address, this would be a rename
        cloud = broker.raw("cloud").subscribe("up", qos=1)
        name = "jobs-" + remedy
        config = (f'[topic "job/#"]\nchannel = {name}\n[topic "up"]\nchannel = up-{remedy}\n'
                  f'[topic "other"]\nchannel = other-{remedy}\n' +
                  section(broker, "push = up\npull = job/#\npull = other", version, remedy))
        relay = bridged.Relay(world, config, *options, data=remedy)
        relay.bridge(state="running")
        relay.put("job/a", "old", channel=name)
        relay.channel("close", name)
        for body in numbers(5):
            cloud.publish("job/a", body, qos=qos).publish("other", body, qos=qos)
        cloud.publish("job/a", "gone", qos=0)
        relay.bridge(f"{name}: channel_closed", state="stalled", subject=name)
        relay.counts("pull", sent=5, lost=1)
        relay.put("up", *numbers(300), channel="up-" + remedy)
        for body in numbers(300):
            cloud.receive("up", body)
        assert len(relay.relay.events("bridge_online")) == 1

        if remedy == "restart":
            relay.stop()
            relay.start()
            relay.bridge(f"{name}: channel_closed", state="stalled")
        cloud.publish("job/state", "value", qos=qos, retain=True)
        if remedy == "reload":
            relay.reload(config.replace(name, name := "moved"))
        else:
            relay.channel("delete", name)
        cloud.publish("job/a", "next", qos=qos)
        relay.bridge(state="running")
        relay.put("up", "last", channel="up-" + remedy)
        cloud.receive("up", "last")
        cloud.publish("job/a", "last", qos=qos)
        world.sub(relay.relay.uri, name, "--from", "first", "--wait-for-channel").out.wait_for("last")
        assert relay.stored(name) == numbers(5) + ["value", "next", "last"]
        assert relay.stored("other-" + remedy) == numbers(5)
        relay.stop()


def test_pull_into_a_closed_channel_waits_at_the_broker(world):
    check_closed_target(world)


@postgres.with_servers
def test_pull_into_a_closed_channel_waits_at_the_broker_on_postgres(world, start):
    check_closed_target(world, "--store", start().url)


def test_channel_that_closes_during_a_pull_loses_nothing(world):
    broker = clients.Mosquitto(world, "allow_anonymous true\nmax_queued_messages 100000")
    relay = bridged.Relay(world, section(broker, "pull = a"))
    relay.bridge(state="running")
    cloud, bodies = broker.raw("cloud").publish("a", "first", qos=2), ["first"]
    relay.counts("pull", sent=1)
    close = world.twofold("channel", "close", "-i", world.key("pub"), relay.relay.uri, "mqtt")
    while close.is_running():
        bodies.append(str(len(bodies)))
        cloud.publish("a", bodies[-1], qos=2)
    cloud.publish("a", "last", qos=2)
    relay.bridge("mqtt: channel_closed", state="stalled")
    before = relay.stored()
    relay.channel("delete", "mqtt")
    relay.counts("pull", sent=len(bodies) + 1, lost=0)
    assert before + relay.stored() == bodies + ["last"]


@lib.long
@postgres.with_servers
def test_one_relay_of_a_shared_store_runs_the_bridge(world, start):
    broker, store = clients.Mosquitto(world), start().url
    cloud = broker.raw("cloud").subscribe("up", qos=1)
    config = section(broker, 'push = "#"\npull = down')
    first = bridged.Relay(world, config, "--store", store, data="first")
    first.bridge(state="running")
    second = bridged.Relay(world, config, "--store", store, data="second")
    second.bridge("another relay of this store runs it", state="waiting")
    second.put("up", "1")
    cloud.receive("up", "1")
    first.counts("push", sent=1, backlog=0)
    first.stop()
    cloud.publish("down", "waits")
    second.put("up", "2")
    cloud.receive("up", "2")
    second.counts("pull", sent=1)
    assert second.stored() == ["1", "2", "waits"]
    second.stop()


@lib.long
def test_slow_link_is_kept_and_a_silent_one_is_given_up(world):
    broker = bridged.Scripted()
    broker.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    relay = bridged.Relay(world, section(broker, "push = a"))
    connection = broker.accept()
    relay.put("a", "x" * 64000)
    data = b""
    while len(data) < 60000:  # 43 s, which is more than the bridge waits without progress
        data += connection.input.read(1400)
        time.sleep(1)
    relay.bridge(state="running")
    assert broker.accept().receive("a").payload == b"x" * 64000
    assert "the broker does not answer" in relay.relay.events("bridge_offline")[0]


lib.main(globals())
