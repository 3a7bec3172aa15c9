"""A build with -DTF_MQTT=OFF: the README's example, MQTT's sections, and stores that the full build has used."""
# only in: all
import contextlib
import functools
import http.client
import os
import signal
import subprocess
from pathlib import Path
from unittest import mock

from mqtt import ROOT, clients
from mqtt.retained import retained

import lib
import machine
import python_package
import test_manual
from postgres import with_servers

BUILD = Path(os.environ["TF_BUILD"]).parent / "without-mqtt"
KEPT = {"version": 4, "clean": False}
RETENTION = '[channel "*"]\nmax_count = 1\n'
USED = "MQTT has used this store"
SECTIONS = {
    "[mqtt]": "[mqtt]\n",
    '[mqtt "lan"]': '[mqtt "lan"]\naddress = 127.0.0.1:1883\nanonymous = yes\n',
    "[topic]": '[topic "a/#"]\nchannel = a\n',
    '[bridge "cloud"]': '[bridge "cloud"]\nbroker = mqtt://127.0.0.1:1\nclient_id = me\npush = a/#\n',
}


@functools.cache
def installed_program():
    jobs = os.environ.get("TF_JOBS", "2")
    for arguments in (["-S", ROOT, "-B", BUILD, "-DTF_MQTT=OFF", "-DTF_QUICK=ON", "-DTF_LTO=OFF", "-DTF_WERROR=ON"],
                      ["--build", BUILD, "-j", jobs], ["--install", BUILD, "--prefix", BUILD / "installed"]):
        done = subprocess.run(["cmake", *arguments], capture_output=True, text=True, env={**os.environ, "CC": "gcc"})
        assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-4000:]
    return str(BUILD / "installed/bin/twofold")


def without_mqtt():
    """Programs that start in this block are of that build."""
    return mock.patch.object(lib, "TWOFOLD", installed_program())


def start(world, config, *options):
    """For a relay that may fail to start."""
    path = world.write("relay.conf", config)
    return world.twofold("relay", "-c", path, "--data", "relay", "--listen", "127.0.0.1:0", *options)


def leave_session_and_value(relay):
    relay.raw("consumer", **KEPT).subscribe("data", qos=1).disconnect()
    relay.raw().publish("state", "on", retain=True).publish("data", "queued").publish("other")
    relay.kill()


def check_session_and_value(relay):
    assert retained(relay) == {"state": "on"}
    relay.raw("consumer", **KEPT).receive("data", "queued")


def test_readme_example_runs(world):
    with without_mqtt():
        test_manual.follow(["Send a message", "Try a group on one machine", "How it works"],
                           test_manual.Machine(world, "server"), skip=(".py",))


def test_lab_runs_and_says_why_it_has_no_mqtt(world):
    script = """from twofold.lab import Lab
with Lab() as lab, lab.connect() as depot:
    print(depot.publish("c", "x").seq, lab.websocket.host)
    lab.mqtt
"""
    path = os.path.dirname(installed_program()) + os.pathsep + os.environ["PATH"]
    out, err = python_package.start(world, "-c", script, env={"PATH": path}).ends(lib.NEGATIVE)
    assert out == b"1 127.0.0.1\n" and "use a full build" in err, (out, err)


def test_sections_and_flag_are_refused_by_name(world):
    with without_mqtt():
        for name, section in SECTIONS.items():
            assert "remove " + name in start(world, section).ends(lib.BAD_CONFIG)[1]
            assert "remove " + name in world.twofold("check", "-c", "relay.conf").ends(lib.BAD_CONFIG)[1]
        assert "remove --mqtt" in start(world, "", "--mqtt", "127.0.0.1:0").ends(lib.BAD_CONFIG)[1]
        relay = clients.Relay(world, "", listeners=())
        for name, section in SECTIONS.items():
            relay.configure(section)
            assert "remove " + name in world.twofold("reload", "--data", "relay").ends(lib.BAD_CONFIG)[1]
        world.pub(relay.relay.uri, "news", "still served").succeeds()
        assert b"mqtt:" not in world.twofold("status", "--data", "relay").ends(lib.OK)[0]
        relay.stop()


def test_websocket_listener_does_not_offer_mqtt(world):
    with without_mqtt():
        relay = clients.Relay(world, "", listeners=("websocket",))
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", relay.ports["websocket"])) as connection:
        connection.request("GET", "/mqtt")
        response = connection.getresponse()
        assert response.status == 404 and b"mqtt" not in response.read()


def test_used_store_is_refused_and_survives_the_offline_commands(world):
    leave_session_and_value(clients.Relay(world))
    with without_mqtt():
        assert USED in start(world, RETENTION).ends(lib.NEGATIVE)[1]
        for command in ["store", "check"], ["store", "repair"], ["backup", "backup"]:
            world.twofold(*command, "--data", "relay").ends(lib.OK)
        world.twofold("restore", "--data", "restored", "backup").succeeds()
    check_session_and_value(clients.Relay(world))
    check_session_and_value(clients.Relay(world, data="restored"))


def test_retention_spares_values_without_a_checkpoint(world):
    full = clients.Relay(world)
    full.raw().publish("state", "on", retain=True).publish("other")
    full.kill()
    with without_mqtt():
        relay = clients.Relay(world, "", listeners=())
    world.pub(relay.relay.uri, "news", "--count", "3").succeeds()
    relay.reload(RETENTION)
    relay.relay.err.wait_for("event=retention_skipped")
    lib.until(lambda: len(relay.stored("news")) == 1)
    relay.stop()
    with without_mqtt():
        relay.start()
    relay.relay.err.wait_for("event=retention_skipped")
    relay.stop()
    full = clients.Relay(world)
    assert retained(full) == {"state": "on"}


def test_default_channel_is_trimmed_on_request(world):
    with without_mqtt():
        relay = clients.Relay(world, "", listeners=())
    world.pub(relay.relay.uri, "mqtt", "--count", "3").succeeds()
    machine.channel(world, relay.relay, "trim", "mqtt", "--before", "3").succeeds()
    assert len(relay.stored()) == 1


def test_fallback_runs_the_lifeline_and_leaves_the_store(world):
    depot = world.relay("--accept", "any", data="depot")
    joins = f'[peer "depot"]\nkey = {depot.node}\nuri = {depot.uri}\njoin = yes\n'
    world.env["TWOFOLD_FALLBACK"] = "yes"
    leave_session_and_value(clients.Relay(world, joins + clients.ANONYMOUS))
    for config, reason in (clients.ANONYMOUS, "remove [mqtt]"), (RETENTION, USED):
        with without_mqtt():
            relay = start(world, joins + config)
        relay.err.wait_for("lifeline.conf")
        relay.err.wait_for(reason)
        relay.signal(signal.SIGHUP)
        relay.err.wait_for("event=reload_failed")
        relay.signal(signal.SIGTERM)
        relay.ends(lib.OK)
    check_session_and_value(clients.Relay(world, joins + clients.ANONYMOUS))


@with_servers
def test_used_store_is_copied_to_postgres_and_refused_there(world, start_server):
    url = start_server().url
    leave_session_and_value(clients.Relay(world))
    with without_mqtt():
        world.twofold("store", "copy", "--data", "relay", url).ends(lib.OK)
        assert USED in start(world, RETENTION, "--store", url).ends(lib.NEGATIVE)[1]
    check_session_and_value(clients.Relay(world, clients.ANONYMOUS, "--store", url))


@with_servers
def test_relay_leaves_a_shared_store_when_mqtt_begins_to_use_it(world, start_server):
    url = start_server().url
    with without_mqtt():
        other = clients.Relay(world, RETENTION, "--store", url, data="other", listeners=())
    full = clients.Relay(world, clients.ANONYMOUS, "--store", url)
    leave_session_and_value(full)
    assert USED in other.relay.ends(lib.NEGATIVE)[1]
    full.start()
    check_session_and_value(full)


installed_program()  # outside the time limit of a test
lib.main(globals())
