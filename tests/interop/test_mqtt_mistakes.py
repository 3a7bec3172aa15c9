"""What a newcomer's mistakes in MQTT settings lead to: refusals, warnings and hints."""
import json
import signal
import socket

from mqtt import clients

import lib
import manual

BRIDGE = '[bridge "c"]\nbroker = mqtt://127.0.0.1:1\n'


def check(world, config, status=lib.OK):
    program = world.twofold("check", "-c", world.write("check.conf", config))
    program.ends(status)
    return program.err.text()


def test_accept_any_implies_anonymous_clients_only_without_logins(world):
    relay = clients.Relay(world, "", "--accept", "any")
    for key in "password_file", "acl_file":
        client = relay.raw()
        config = f"[mqtt]\n{key} = {world.write(key, '')}\n"
        relay.reload(config)
        client.is_closed(0x87)
        relay.raw(reason=0x87)
        relay.reload(config + "anonymous = yes")
    client = relay.raw()
    relay.reload("[mqtt]\nanonymous = no")
    client.is_closed(0x87)
    assert relay.relay.err.text().count("warning: [mqtt]") == 2


def test_check_warns_that_accept_any_bypasses_the_logins(world):
    acl = f"[node]\naccept = any\n[mqtt]\nacl_file = {world.write('acl', '')}\n"
    assert "admits anonymous peers" in check(world, acl)
    assert check(world, acl + "anonymous = yes") == ""


def test_star_in_a_filter_causes_a_warning(world):
    said = check(world, BRIDGE + 'push = ok/*\npush = a/# b/*\npull = */c\npull = d*e\n[topic "t/*/#"]\nchannel = t\n')
    assert [line.split(":")[1] for line in said.splitlines() if "not a wildcard" in line] == list("3457"), said


def test_bridge_to_a_broker_may_be_on_every_relay_of_a_store(world):
    said = check(world, "[store]\nkind = postgres\nurl = postgresql://127.0.0.1:1/none\n" + BRIDGE + "push = a/#\n"
                 f'[peer "p"]\nkey = {world.id("p")}\nuri = twofold://{world.id("p")}@127.0.0.1:1\n'
                 '[bridge "d"]\npeer = p\npush = a b\n')
    assert 'run bridge "d"' in said and 'run bridge "c"' not in said, said


def test_operators_can_manage_the_depot_of_the_manual(world):
    depot = manual.example("mqtt-depot")
    depot = depot.replace("/etc/twofold/passwords", world.write("passwords", ""))
    relay = clients.Relay(world, depot + f'[peer "op"]\nkey = {world.id("op")}\ngroups = ops')
    target = ["-i", world.key("op"), relay.relay.uri]
    lib.until(lambda: b"fleet/alarm" in world.twofold("channel", "ls", *target).succeeds())
    world.twofold("channel", "trim", *target, "fleet/alarm", "--before", "1").ends(lib.OK)


def test_refused_messages_do_not_stop_the_backend_of_the_manual(world):
    clients.run(world, "mosquitto_passwd", "-c", "-b", "passwords", "backend", "pw").succeeds()
    depot = manual.example("mqtt-depot").replace("/etc/twofold", world.folder)
    car7, car8 = (f'[peer "{name}"]\nkey = {world.id(name)}\ngroups = cars\n' for name in ("car7", "car8"))
    relay = clients.Relay(world, depot + car7 + car8)
    backend = relay.raw("backend", 4, username="backend", password="pw").publish("cars/car8/cmd/stop")
    relay.reload(depot + car7)
    for qos in 1, 2:
        for topic in "cars/car8/cmd/stop", "cars/cra7/cmd/stop", "backend/status":
            backend.publish(topic, qos=qos)
        backend.publish("cars/car7/cmd/map", "x" * (2 << 20), qos).publish("cars/car7/cmd/stop", "now", qos)
    cat = world.twofold("cat", "-i", world.key("car7"), relay.relay.uri, "cmd/car7")
    assert cat.succeeds() == b"now\nnow\n"


def test_address_errors_suggest_an_address_that_works(world):
    rows = [("--mqtt", "mqtt://127.0.0.1:1884", "remove the scheme", "such as 127.0.0.1:1884"),
            ("--mqtt", "1883", "has no host", "such as 127.0.0.1:1883"),
            ("--mqtt", "localhost:1884", "instead of a name", "such as 127.0.0.1:1884"),
            ("--mqtt", "::1:1883", "as in [::1]:1883"),
            ("--websocket", "localhost", "has no port", "such as 127.0.0.1:7480"),
            ("--admin", "127.0.0.1", "has no port", "such as 127.0.0.1:7421"),
            ("--listen", "tcp://127.0.0.1:7420", "remove the scheme")]
    lib.check_rows(world, [(["relay", flag, value], lib.USAGE, *words) for flag, value, *words in rows])


def test_settings_of_mosquitto_name_their_equivalent(world):
    rows = [("listener 1883", "[mqtt] address ="), ("address broker:1883", "broker = mqtt://"),
            ("remote_password hunter2", "[bridge] password_file"), ("[mqtt]\npsk_file = a", "no equivalent"),
            ("crlfile a", "[mqtt] tls_crl"), ("require_certificate true", "require_password = yes"),
            ("certfile = a", "tls_cert"), ("max_connections 5", "[mqtt] sessions"),
            ('[bridge "c"]\naddress = broker:1883', "broker = mqtt://")]
    said = check(world, "\n".join(line for line, _ in rows), lib.BAD_CONFIG)
    for (_, hint), line in zip(rows, said.splitlines(), strict=True):
        assert hint in line and "mqtt.md" in line and "hunter2" not in line, said


def test_json_log_holds_only_json(world):
    config = "[log]\nformat = json\n"
    relay = world.relay("-c", world.write("relay.conf", config))
    world.write("relay.conf", config + "".join(f"key{number} = 1\n" for number in range(7)))
    relay.signal(signal.SIGHUP)
    relay.err.wait_for("reload_failed")
    world.write("relay.conf", '[topic "a/*"]\nchannel = a\n[mqtt]\n[channel "c"]\nread = group:a@nobody\n')
    relay.signal(signal.SIGHUP)
    relay.err.wait_for("reload_failed", 2)
    relay.signal(signal.SIGTERM)
    relay.ends(lib.OK)
    events = [json.loads(line) for line in relay.err.text().splitlines()]
    errors = [each["why"] for each in events if each["event"] == "config_error"]
    assert len(errors) == 8 and 'unknown key "key0"' in errors[0], events
    assert [each["why"] for each in events if each["event"] == "reload_failed"] == [errors[0], errors[7]], events
    with socket.create_server(("127.0.0.1", 0)) as taken:
        second = world.twofold("relay", "-c", world.write("relay.conf", config), "--data", "second", "--listen",
                               f"127.0.0.1:{taken.getsockname()[1]}")
        second.ends(lib.NEGATIVE)
    assert "start_failed" in [json.loads(line)["event"] for line in second.err.text().splitlines()]


lib.main(globals())
