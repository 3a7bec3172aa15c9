"""MQTT publishers on a full disk, on PostgreSQL, with TLS, in great numbers, and as an operator sees them."""
import contextlib
import os
import resource
import ssl
import threading

from mqtt import wire
from mqtt.clients import ANONYMOUS, Relay, run
from mqtt.wire import PUBACK, PUBCOMP, PUBREC, PUBREL, ack, publish, will

import admin
import lib
import machine
from postgres import with_servers


def test_full_disk_holds_publishers_back(world):
    clock = machine.control(world)
    with machine.small_disk(world, "48m"):
        relay = Relay(world, data="disk/relay")
        status = admin.Admin(world, "disk/relay")
        client = relay.raw("car", 4, keepalive=10, will=will("gone", "will")).publish("a", "first")
        with contextlib.suppress(OSError), open(world.path("disk/filler"), "wb", buffering=0) as filler:
            filler.write(bytes(48 << 20))
        bodies = [f"{number:04}" * 4000 for number in range(1, 601)]
        packets = [publish(4, "a", body, 1, number) for number, body in enumerate(bodies, 1)]
        sender = threading.Thread(target=client.send, args=packets)
        sender.start()
        row = lib.until(lambda: status.status()["mqtt"]["connections"][0],
                        lambda row: row["stalled"] == "store_full" and row["queued_bytes"] >= 1 << 20)
        assert row["queued_bytes"] < 5 << 18
        clock.passed_s += 100
        relay.raw().disconnect()  # the relay notices the time
        status.command("status").out.wait_for("stalled: store_full")
        relay.raw("brief").send(publish(5, "a", "left")).disconnect()

        def count_after_a_while():
            clock.passed_s += 6
            relay.raw().disconnect()
            return status.status()["mqtt"]

        lib.until(count_after_a_while, lambda mqtt: (mqtt["clients"], mqtt["stalled_clients"]) == (1, 2))
        status.command("status").out.wait_match(r"clients 1 \(1 stalled\).*publishes of 1 disconnected client still")
        os.unlink(world.path("disk/filler"))
        for number in range(1, 601):
            client.expect(PUBACK, id=number)
        sender.join()
        client.disconnect()
        stored = lib.until(relay.stored, lambda stored: "left" in stored)
        assert [body for body in stored if body != "left"] == ["first", *bodies]
        status.wait_metric("mqtt_stalled_clients", 0)
        relay.stop()


def test_withdrawn_right_applies_to_queued_publishes_and_wills(world):
    acl = world.write("acl", "topic #\n")
    config = f"{ANONYMOUS}acl_file = {acl}\n"
    relay = Relay(world, config + "[limits]\nrate = 1\nmax_in_flight = 1")
    client = relay.raw("car", will=will("secret", "will"))
    client.send(*(publish(5, "secret", "early", 1, number) for number in range(1, 201)))
    client.send(publish(5, "open", "late", 1, 201))
    relay.relay.err.wait_for("event=mqtt_publish_delayed")
    world.write("acl", "topic open\n")
    relay.reload(config + "[limits]\nmax_in_flight = 1")
    reasons = [client.expect(PUBACK, id=number).reason for number in range(1, 202)]
    assert reasons[-2:] == [0x87, 0] and reasons[:-1] == sorted(reasons[:-1])
    client.close()
    admin.Admin(world).wait_metric("mqtt_publishes_refused_total", reasons.count(0x87) + 1)
    assert relay.stored() == ["early"] * (reasons.count(0) - 1) + ["late"]
    relay.stop()


@with_servers
def test_publishes_outlast_a_database_outage(world, start):
    server = start("fsync = off")  # or its recovery syncs every file, which can outlast the relays' leases
    relay, other = (Relay(world, ANONYMOUS, "--store", server.url, data=name) for name in ("a", "b"))
    watcher = other.raw("watcher").subscribe("#", qos=1)
    client = relay.raw("car", clean=False, session_expiry=600, will=will("gone", "will")).publish("a", "0", qos=2)
    server.stop()
    client.send(*(publish(5, "a", str(number), 1 + number % 2, number) for number in range(1, 21))).settle()
    server.start()
    for number in range(1, 21):
        client.expect(PUBREC if number % 2 else PUBACK, id=number, reason=0)
    relay.kill()
    relay.start()
    client = relay.raw("car", clean=False, session_expiry=600)
    for number in range(1, 21, 2):
        client.send(publish(5, "a", str(number), 2, number, dup=True)).expect(PUBREC, id=number, reason=0)
        client.send(ack(PUBREL, number)).expect(PUBCOMP, id=number)
    client.publish("a", "end")
    for payload in *map(str, range(21)), "will", "end":
        watcher.receive(payload=payload)
    relay.stop()
    other.stop()


def certificate(world, name, signer=None):
    """Returns the paths of the certificate and its key."""
    paths = world.path(name + ".pem"), world.path(name + ".key")
    signed = ["-CA", signer[0], "-CAkey", signer[1], "-addext", "basicConstraints=CA:FALSE"] if signer else []
    run(world, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
        "-days", "30", "-subj", "/CN=" + name, "-addext", "subjectAltName=IP:127.0.0.1", "-out", paths[0],
        "-keyout", paths[1], *signed).ends(lib.OK)
    return paths


def test_client_certificate_names_the_user(world):
    def connect(identity):
        context = ssl.create_default_context(cafile=ca[0])
        if identity:
            context.load_cert_chain(*identity)
        return wire.Connection(context.wrap_socket(relay.socket().socket, server_hostname="127.0.0.1"))

    ca, stranger = certificate(world, "ca"), certificate(world, "stranger")
    server, car = certificate(world, "server", ca), certificate(world, "car7", ca)
    config = f"[mqtt]\ntls_cert = {server[0]}\ntls_key = {server[1]}\ntls_ca = "
    relay = Relay(world, config + ca[0])
    relay.pub("--cafile", ca[0], "--cert", car[0], "--key", car[1], "-t", "a", "-m", "hi", "-q", "2").succeeds()
    assert '"user":"car7"' in relay.stored("mqtt", "--json")[0].replace("\\", "")
    refused = [connect(None), connect(stranger)]
    relay.relay.err.wait_match('event=mqtt_refused .*why="the client sent no certificate"')
    relay.relay.err.wait_match("event=mqtt_refused .*self.signed certificate")
    refused += [relay.socket().send(wire.connect("plain")) for _ in range(7)]
    relay.relay.err.wait_for("plain text to a TLS port", 5)
    refused.append(connect(None))  # another cause is still logged
    relay.relay.err.wait_for("the client sent no certificate", 2)
    client = connect(car).connect("car").subscribe("a").publish("a", "x" * 200000)
    client.receive("a", "x" * 200000)
    relay.reload(config + world.path("missing"), "reload_failed")
    relay.reload(config + ca[0])
    client.settle()
    assert admin.Admin(world).metrics()["mqtt_connects_refused_total"] == len(refused)
    relay.reload(config + stranger[0])
    client.is_closed(0x87)
    relay.stop()


def processor_ticks(program):
    with open(f"/proc/{program.process.pid}/stat", encoding="ascii") as stat:
        return sum(map(int, stat.read().split()[13:15]))


def test_many_clients_and_too_few_descriptors(world):
    count = 5000 if lib.QUICK else 10000
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if hard < count + 1000:
        raise lib.Skip("the limit on descriptors is too low")
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, hard))
    relay = Relay(world)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    clients = []
    while len(clients) < count:
        batch = [relay.socket(4).send(wire.connect(f"car{len(clients) + number}", 4)) for number in range(500)]
        clients += [client for client in batch if client.expect(wire.CONNACK, reason=0)]
    assert admin.Admin(world).metrics()["mqtt_clients"] == count
    resource.prlimit(relay.relay.process.pid, resource.RLIMIT_NOFILE, (count, hard))
    waiting = [relay.socket() for _ in range(50)]
    relay.relay.err.wait_for("event=descriptors_used_up gateway=mqtt")
    before = processor_ticks(relay.relay)
    for client in waiting[:4]:  # they are turned away with pauses in between
        client.is_closed()
    assert processor_ticks(relay.relay) - before < 30
    clients[0].publish("a")
    for client in clients + waiting:
        client.close()
    lib.until(lambda: len(os.listdir(f"/proc/{relay.relay.process.pid}/fd")) < 200)
    relay.raw("again").publish("a")
    relay.stop()


def test_websocket_listener_leaves_the_store_alone_until_mqtt_is_used(world):
    def channels():
        return machine.channel(world, relay.relay, "ls").succeeds().decode()

    relay = Relay(world, "", "--accept", "any", listeners=("websocket",))
    relay.reload("")
    assert "mqtt" not in channels() and "mqtt" not in admin.Admin(world).status()
    relay.port = relay.ports["websocket"]
    relay.paho("car", transport="websockets", prepare=lambda client: client.will_set("gone", "will"))
    relay.kill()
    relay.start()
    lib.until(relay.stored, lambda stored: stored == ["will"])
    relay.stop()


def test_status_shows_names_as_text(world):
    name = "\x1b[2J<img src>\nlevel=error é" + "é" * 300
    relay = Relay(world, ANONYMOUS + "[limits]\nmax_message = 64KiB")
    clients = [relay.raw(name, keepalive=30).publish("$SYS/a", reason=0x87), relay.raw("Other", 4, clean=False)]
    assert clients[0].connack.properties["maximum_packet_size"] == 65536 - 2048
    status = admin.Admin(world)
    mqtt = status.status()["mqtt"]
    assert mqtt["addresses"] == [f"127.0.0.1:{relay.port}"] and mqtt["clients"] == 2 and "problem" not in mqtt
    assert name.startswith(mqtt["connections"][0]["client_id"]) and mqtt["connections"][0]["keepalive_seconds"] == 30
    rows = status.status("?match=other")["mqtt"]["connections"]
    assert [(row["client_id"], row["version"], row["persistent"]) for row in rows] == [("Other", "3.1.1", True)]
    text = status.command("status").succeeds().decode()
    assert "mqtt: clients 2 (0 stalled), 2 of 16384 sessions" in text and "client Other, 127.0.0.1:" in text
    relay.relay.err.wait_for("event=mqtt_publish_refused")
    for shown in text, relay.relay.err.text():
        assert "<img src>" in shown and "\x1b" not in shown and "\nlevel=error" not in shown
    relay.stop()


lib.main(globals())
