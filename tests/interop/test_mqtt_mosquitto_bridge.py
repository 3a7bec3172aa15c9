"""A Mosquitto whose own bridge connects to the relay, with its default settings."""
from mqtt import clients

import lib
import manual


def check_bridge(world, settings):
    relay = clients.Relay(world)
    here = relay.raw().subscribe("#", "$SYS/broker/connection/#", qos=1).publish("early", "1", retain=True)
    here.receive("early")
    broker = clients.Mosquitto(world, f"allow_anonymous true\nconnection relay\naddress 127.0.0.1:{relay.port}\n"
                                      f"topic # both 1\n{settings}")
    there = broker.raw().subscribe("#", qos=1, retain_as_published=True)
    there.receive("early", "1", retain=True)
    there.publish("up", "2").receive("up", "2")
    here.receive("up", "2")
    here.publish("down", "3", retain=True).receive("down", "3")
    there.receive("down", "3", retain=True)  # so "up" did not come back
    broker.kill()
    here.publish("end").receive("end")
    assert relay.stored() == ["1", "2", "3", ""] and not relay.relay.events("mqtt_refused")
    relay.raw().publish("$SYS/broker/connection/a/b/state", reason=0x87)


def test_bridge_passes_each_message_once_in_version_3(world):
    check_bridge(world, "")


def test_bridge_passes_each_message_once_in_version_5(world):
    check_bridge(world, "bridge_protocol_version mqttv50")


def test_refused_messages_do_not_stop_a_bridge_with_the_settings_of_the_manual(world):
    clients.run(world, "mosquitto_passwd", "-c", "-b", "passwords", "backend", "pw").succeeds()
    config = manual.block("broker.conf").split("<<EOF\n")[1].split("EOF")[0]
    acl = world.write("acl", "user backend\ntopic readwrite open/#\n")
    relay = clients.Relay(world, config.replace("= passwords", "= " + world.path("passwords")) + f"acl_file = {acl}")
    here = relay.raw(username="backend", password="pw").subscribe("open/#").publish("open/ready", "1", retain=True)
    here.receive("open/ready")
    broker = clients.Mosquitto(world, f"allow_anonymous true\nconnection relay\naddress 127.0.0.1:{relay.port}\n"
                                      "remote_username backend\nremote_password pw\ntopic # both 1\n")
    there = broker.raw().subscribe("open/ready")
    there.receive("open/ready")
    there.publish("denied").publish("open/large", "x" * (2 << 20)).publish("open/door")
    here.receive("open/door")


lib.main(globals())
