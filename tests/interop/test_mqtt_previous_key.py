"""What a relay derives from its key survives previous_key, its removal and a second new key."""
import json
import os

from mqtt import clients

import lib
from postgres import with_servers


def client_id_of(relay):
    return relay.relay.err.wait_match(r"event=bridge_online .*client_id=(\w+)\s")[1]


def check_new_keys(world, *options):
    broker = clients.Mosquitto(world)
    config = clients.ANONYMOUS + f'[bridge "cloud"]\nbroker = mqtt://127.0.0.1:{broker.port}\npull = in/#\n'
    relay = clients.Relay(world, config, *options)
    relay.raw("away", clean=False, session_expiry=3600).subscribe("t", qos=1).disconnect()
    client_id = client_id_of(relay)
    for number in range(4):
        relay.raw("pub").publish("t", str(number), qos=1)
        relay.stop()
        if number % 2 == 0:
            os.rename(world.path("relay/key"), world.path("key.old"))
        relay.configure(config + (f"[node]\nprevious_key = {world.path('key.old')}" if number % 2 == 0 else ""))
        relay.start()
    assert client_id_of(relay) == client_id
    away = relay.raw("away", clean=False, session_expiry=3600)
    assert away.connack.session_present
    for number in range(4):
        away.receive("t", str(number))
    senders = {json.loads(line)["sender"] for line in relay.stored("mqtt", "--json")}
    assert len(senders) == 1, "the realm has changed"


def test_sessions_realm_and_client_id_survive_embedded(world):
    check_new_keys(world)


def test_backup_keeps_the_first_key(world):
    relay = clients.Relay(world, clients.ANONYMOUS)
    relay.raw("away", clean=False, session_expiry=3600).subscribe("t", qos=1).disconnect()
    relay.stop()
    os.rename(world.path("relay/key"), world.path("key.old"))
    relay.configure(clients.ANONYMOUS + f"[node]\nprevious_key = {world.path('key.old')}")
    relay.start()
    relay.raw("pub").publish("t", "kept", qos=1)
    world.twofold("backup", "--data", world.path("relay"), world.path("saved")).succeeds()
    relay.stop()
    os.rename(world.path("relay"), world.path("lost"))
    world.twofold("restore", "--data", world.path("relay"), world.path("saved")).succeeds()
    relay.configure(clients.ANONYMOUS)
    relay.start()
    away = relay.raw("away", clean=False, session_expiry=3600)
    assert away.connack.session_present
    away.receive("t", "kept")


@with_servers
def test_sessions_realm_and_client_id_survive_postgres(world, start):
    check_new_keys(world, "--store", start().url)


lib.main(globals())
