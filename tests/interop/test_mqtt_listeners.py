"""Named MQTT listeners: their own TLS, logins and rights, their sessions, reloads, checks and status."""
import json
import pathlib
import re
import socket
import ssl
import struct

from mqtt import clients, wire

import admin
import lib
import machine

REFUSED, TAKEN_OVER = 0x87, 0x8E
CLOSED = "[mqtt]\nanonymous = no\n"
PERSISTENT = {"clean": False, "session_expiry": 600}


def section(name, address="127.0.0.1:0", **keys):
    return f'[mqtt "{name}"]\naddress = {address}\n' + "".join(f"{key} = {value}\n" for key, value in keys.items())


def passwords(world, name, **users):
    pathlib.Path(world.path(name)).touch(0o600)
    for user, password in users.items():
        clients.run(world, "mosquitto_passwd", "-b", name, user, password).succeeds()
    return world.path(name)


def certificate(world, name, *options, subject="alice"):
    request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes".split()
    clients.run(world, "openssl", *request, "-subj", "/CN=" + subject, "-keyout", name + ".key", "-out", name + ".pem",
                *options).ends(0)
    return {"tls_cert": world.path(name + ".pem"), "tls_key": world.path(name + ".key")}


def listeners(world):
    return {row["name"]: row for row in admin.Admin(world).status()["mqtt"]["listeners"]}


def port_of(world, name):
    return int(listeners(world)[name]["addresses"][0].rsplit(":", 1)[1])


def dial(world, name, version=5):
    return wire.Connection(port_of(world, name), version)


def dial_tls(world, name, own=None):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if own:
        context.load_cert_chain(own["tls_cert"], own["tls_key"])
    return wire.Connection(context.wrap_socket(socket.create_connection(("127.0.0.1", port_of(world, name)))))


def alice(world, name, password, **options):
    return dial(world, name).connect("pump", username="alice", password=password, **PERSISTENT, **options)


def check(world, config, status):
    program = world.twofold("check", "-c", world.write("check.conf", config))
    program.ends(status)
    return program.err.wait_end().decode()


def test_plain_and_tls_listeners_share_topics_but_not_logins_or_rights(world):
    tls = section("tls", password_file=passwords(world, "users", alice="secret"), **certificate(world, "server"),
                  acl_file=world.write("acl", "user alice\ntopic cars/#\n"))
    relay = clients.Relay(world, section("local", anonymous="yes") + tls, listeners=())
    local = dial(world, "local").connect("local")
    local.publish("cars/1", "old", retain=True).publish("other", "x", retain=True)
    dial_tls(world, "tls").connect(reason=REFUSED)
    dial_tls(world, "tls").connect(username="alice", password="wrong", reason=REFUSED)
    remote = dial_tls(world, "tls").connect("remote", username="alice", password="secret").subscribe("#", qos=1)
    remote.receive("cars/1", "old")
    local.subscribe("cars/2", qos=1)
    remote.publish("other", "denied", reason=REFUSED).publish("cars/2", "new")
    local.receive("cars/2", "new")
    remote.receive("cars/2", "new")

    status, metrics = admin.Admin(world).status()["mqtt"], admin.Admin(world).metrics()
    assert [(row["name"], row["clients"]) for row in status["listeners"]] == [("local", 1), ("tls", 1)]
    assert {row["client_id"]: row["listener"] for row in status["connections"]} == {"local": "local", "remote": "tls"}
    assert len(status["addresses"]) == 2 and "problem" not in status
    assert metrics["mqtt_listener_clients{listener=tls}"] == metrics["mqtt_listener_accepting{listener=local}"] == 1
    assert (metrics["mqtt_listener_certificate_expiry_timestamp_seconds{listener=tls}"]
            == metrics["mqtt_certificate_expiry_timestamp_seconds"] == status["certificate_expires"])
    assert re.search(rb"listener tls: clients 1, 127.0.0.1:\d+, TLS\n", admin.Admin(world).command("status").succeeds())
    relay.stop()


def test_accept_any_does_not_open_a_listener_that_has_logins(world):
    config = section("open") + section("closed", password_file=passwords(world, "users", alice="secret"))
    clients.Relay(world, config, "--accept", "any")
    dial(world, "open").connect()
    dial(world, "closed").connect(reason=REFUSED)


def test_session_follows_its_password_file(world):
    first, second = passwords(world, "first", alice="1"), passwords(world, "second", alice="2")
    a, b = section("a", password_file=first), section("b", password_file=second)
    c = section("c", password_file=second.replace("/second", "/./second"))
    relay = clients.Relay(world, clients.ANONYMOUS + a + b + c)
    one, two = alice(world, "a", "1").subscribe("one", qos=1), alice(world, "b", "2").subscribe("two", qos=1)
    assert not two.connack.session_present
    dial(world, "a").connect(username="alice", password="2", reason=REFUSED)
    moved = alice(world, "c", "2").publish("own", "x")
    assert moved.connack.session_present
    two.is_closed(TAKEN_OVER)
    assert {row["user"] for row in admin.Admin(world).status()["mqtt"]["connections"]} == {"alice"}
    assert b"\\u001f" not in relay.relay.err.text().encode() and "u001f" not in "".join(relay.stored("mqtt", "--json"))
    one.settle().disconnect()
    moved.disconnect()
    relay.raw().publish("one", "1").publish("two", "2")
    relay.kill()

    relay.configure(f"[mqtt]\npassword_file = {second}\n" + section("renamed", password_file=first))
    relay.start()
    for name, password, topic in ("", "2", "two"), ("renamed", "1", "one"):
        client = alice(world, name, password)
        client.receive(topic, password)
        client.settle().disconnect()
    relay.reload(CLOSED + section("new", password_file=passwords(world, "third", alice="3")))
    assert not alice(world, "new", "3").connack.session_present
    relay.stop()


def test_sessions_survive_when_the_only_section_gets_a_name_or_its_file_moves(world):
    relay = clients.Relay(world, f"[mqtt]\npassword_file = {passwords(world, 'old', alice='1')}\n")
    alice(world, "", "1").disconnect()
    moved = passwords(world, "moved", alice="1")
    relay.reload(f"[mqtt]\npassword_file = {moved}\n")
    assert alice(world, "", "1").connack.session_present
    relay.stop()
    pathlib.Path(world.path("relay/mqtt-logins")).unlink()  # release 0.3 left none
    relay.configure(section("plain", password_file=moved))
    relay.start()
    assert alice(world, "plain", "1").connack.session_present


def test_equal_names_from_different_authorities_share_no_session(world):
    server, one, two = (certificate(world, name) for name in ("server", "one", "two"))
    relay = clients.Relay(world, "".join(section(name, tls_ca=own["tls_cert"], **server)
                                         for name, own in (("a", one), ("b", two), ("c", two))))
    first = dial_tls(world, "a", one).connect("pump", **PERSISTENT)
    assert not dial_tls(world, "b", two).connect("pump", **PERSISTENT).connack.session_present
    assert dial_tls(world, "c", two).connect("pump", **PERSISTENT).connack.session_present
    first.settle()
    relay.stop()


def test_will_keeps_the_rights_of_its_listener_across_a_crash(world):
    acl = world.write("acl", "topic #\n")
    users = (section("main", password_file=passwords(world, "first", alice="1"))
             + section("other", password_file=passwords(world, "second", alice="2")))
    config = clients.ANONYMOUS + users + section("narrow", anonymous="yes", acl_file=acl)
    relay = clients.Relay(world, config + section("gone", anonymous="yes"))
    held = [dial(world, name).connect(name, will=wire.will(name, "dead", qos=1)) for name in ("narrow", "gone")]
    held.append(alice(world, "other", "2", will=wire.will("other", "dead", qos=1)))
    relay.raw("watch", **PERSISTENT).subscribe("#", qos=1).disconnect()
    relay.kill()
    world.write("acl", "topic elsewhere\n")
    relay.configure(config)
    relay.start()
    watch = relay.raw("watch", **PERSISTENT)
    watch.receive("other", "dead")
    watch.publish("end").receive("end")
    assert admin.Admin(world).metrics()["mqtt_wills_sent_total"] == 1


def test_shared_subscription_waits_for_an_offline_member_of_a_named_listener(world):
    config = (section("main", password_file=passwords(world, "first", bob="1"))
              + section("other", password_file=passwords(world, "second", alice="2")))
    acl = world.write("acl", "topic write jobs")
    relay = clients.Relay(world, f"[mqtt]\nanonymous = yes\nacl_file = {acl}\n" + config)
    alice(world, "other", "2").subscribe("$share/g/jobs", qos=1).disconnect()
    relay.raw("blind").subscribe("$share/g/jobs", qos=1).publish("jobs", "1").settle()
    alice(world, "other", "2").receive("jobs", "1")


def test_reload_opens_moves_and_closes_listeners(world):
    relay = clients.Relay(world, clients.ANONYMOUS + section("kept", anonymous="yes"))
    watch = dial(world, "kept").connect("watch").subscribe("#", qos=1)
    base = clients.ANONYMOUS + section("kept", anonymous="yes")
    with socket.create_server(("127.0.0.1", 0)) as busy:
        port = busy.getsockname()[1]
        address = f"127.0.0.1:{port}"
        relay.reload(CLOSED + section("early", anonymous="yes") + section("new", address), "reload_failed")
    relay.reload(base + section("new", address, acl_file=world.path("missing")), "reload_failed")
    assert list(listeners(world)) == ["", "kept"]

    relay.reload(base + section("new", address, anonymous="yes"))
    device = wire.Connection(port).connect("device", will=wire.will("will")).publish("hello")
    watch.receive("hello")
    relay.reload(base + section("renamed", address, password_file=passwords(world, "users", alice="1")))
    device.is_closed(REFUSED)
    wire.Connection(port).connect(reason=REFUSED)
    device = alice(world, "renamed", "1")
    relay.reload(base + section("renamed", password_file=world.path("users")))
    device.publish("still here")
    watch.receive("still here")
    socket.create_server(("127.0.0.1", port)).close()  # the port is free again

    world.write("copy", pathlib.Path(world.path("users")).read_bytes())
    relay.reload(base + section("renamed", password_file=world.path("copy")))
    device.is_closed(REFUSED)
    relay.reload(base)
    assert list(listeners(world)) == ["", "kept"] and not admin.Admin(world).status()["config"]["needs_restart"]
    watch.settle()
    relay.stop()


def test_first_listener_of_a_running_relay_needs_a_restart(world):
    relay = clients.Relay(world, "", listeners=())
    relay.configure(section("late", anonymous="yes"))
    report = admin.Admin(world).command("reload", "--json").out.wait_end()
    assert '[mqtt "late"]' in json.loads(report)["needs_restart"], report


def test_max_inflight_limits_deliveries_in_both_versions(world):
    def config(common):
        return (clients.ANONYMOUS + f"max_inflight = {common}\n" + section("inherits", anonymous="yes")
                + section("own", anonymous="yes", max_inflight=3))
    relay = clients.Relay(world, config(1))
    windows = [(dial(world, name, version).connect(f"{name}{version}").subscribe("t", qos=1), window)
               for name, window in (("", 1), ("inherits", 1), ("own", 3)) for version in wire.VERSIONS]
    sender = relay.raw().subscribe("t", qos=1)
    for number in range(8):
        sender.publish("t", str(number)).receive("t")
    for client, window in windows:
        flying = [client.receive("t", str(number), ack=False) for number in range(window)]
        client.settle().ack(flying[0])
        client.receive("t", str(window), ack=False)
        client.settle()
    relay.reload(config(3))
    client = windows[0][0]
    client.receive("t", "2", ack=False)
    client.receive("t", "3", ack=False)
    client.settle()


def test_client_gets_its_keepalive_again_after_the_machine_has_slept(world):
    def sleep(seconds):
        clock.passed_s += seconds
        relay.raw().disconnect()  # the relay notices the time

    clock = machine.control(world)
    relay = clients.Relay(world)
    watch = relay.raw().subscribe("will")
    alive, dead = (relay.raw(name, keepalive=600, will=wire.will("will", name)) for name in ("alive", "dead"))
    sleep(8 * machine.HOUR)
    watch.settle()
    sleep(600)
    alive.settle()
    sleep(301)
    dead.is_closed(0x8D)
    watch.receive("will", "dead")
    alive.settle()


def test_names_cannot_break_lines_or_reorder_text_in_status_and_log(world):
    relay = clients.Relay(world, clients.ANONYMOUS + "[log]\nlevel = debug\n")
    unsafe = "\u009b\u2028\u2029\u202e\u2066"
    client = relay.raw("Zähler" + unsafe)
    text, document = (admin.Admin(world).command("status", *flags).succeeds().decode() for flags in ((), ("--json",)))
    relay.relay.err.wait_match(r"mqtt_connected.*\n")
    for shown in text, document, relay.relay.err.text():
        assert "Zähler" in shown and not set(unsafe) & set(shown), ascii(shown)
    assert json.loads(document)["mqtt"]["connections"][0]["client_id"] == "Zähler" + unsafe
    client.settle()


def test_check_names_the_listener_and_the_mistake(world):
    for config, text in [
            ('[mqtt "a"]\nanonymous = yes\n', ":1: this listener has no address"),
            (section("a") + section("a"), ':3: [mqtt "NAME"]: the listener "a" is already defined'),
            (section("a b"), "expected a name in double quotes"), ("[mqtt a]\n", "expected a name in double quotes"),
            ("".join(section(str(number)) for number in range(17)), "more than 16"),
            (section("a", sessions=5), ":3: sessions: it applies to all listeners; set it in [mqtt]"),
            (section("a", tls_cert="/c"), ":3: tls_cert and tls_key must be set together"),
            (section("a", "127.0.0.1:1") + section("b", "127.0.0.1:1"), ':4: address: [mqtt "a"] also listens on'),
            (section("a", acl_file=world.path("missing")), '[mqtt "a"] acl_file'),
            (section("a", tls_cert=world.path("missing"), tls_key=world.path("missing")), '[mqtt "a"] tls_cert'),
            (section("a", max_inflight=0), "max_inflight"),
            ("[mqtt]\nmax_inflight_messages 1\n", "use [mqtt] max_inflight"),
            ("per_listener_settings true\n", '[mqtt "NAME"]')]:
        assert text in check(world, config, lib.BAD_CONFIG), (config, text)
    assert '[mqtt "a"]: nobody can log in' in check(world, section("a"), lib.OK)
    unguarded = f"[mqtt]\nacl_file = {world.write('acl', 'topic a')}\n" + section("a", anonymous="yes")
    assert "the acl_file of [mqtt] does not apply" in check(world, unguarded, lib.OK)
    assert check(world, section("a", anonymous="yes") + "[mqtt]\nsessions = 5\n", lib.OK) == ""


def test_tcp_health_checks_are_not_logged_on_any_listener(world):
    tls = certificate(world, "server")
    gateway = "[websocket]\n" + "".join(f"{key} = {value}\n" for key, value in tls.items())
    for config in section("more"), section("more", **tls) + gateway:
        relay = clients.Relay(world, clients.ANONYMOUS + config, *admin.LISTEN, listeners=("mqtt", "websocket"))
        own = int(relay.relay.address.rsplit(":", 1)[1])
        ports = [own, admin.port_of(relay.relay), port_of(world, "more"), *relay.ports.values()]
        for resets in False, True:
            checks = [socket.create_connection(("127.0.0.1", port)) for port in ports]
            relay.raw().disconnect()  # the relay has accepted them by now
            for check in checks:
                check.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
                check.close()
        with socket.create_connection(("127.0.0.1", own)) as stranger:
            stranger.sendall(b"GET / HTTP/1.0\r\n\r\n")
            relay.relay.err.wait_for("level=warn event=handshake_failed")
            expected = {stranger.getsockname()[1], *ports}
        relay.stop()
        log = relay.relay.err.text()
        assert {int(port) for port in re.findall(r"address=127.0.0.1:(\d+)", log)} == expected, log


lib.main(globals())
