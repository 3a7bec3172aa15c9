"""Paho clients with persistent sessions that reconnect by themselves. load.mjs is the same for npm's mqtt.

Arguments: the port and the protocol levels. Each level has a subscriber, and a publisher for QoS 1 and 2. A number on
stdin makes each publisher count on to it. Output: "subscribed", "ack TOPIC NUMBER", "got READER TOPIC NUMBER", and
"new CLIENT" for a connection without a session. Paho also has a member of a shared subscription for each level, and
prints "queued NUMBER", "up CLIENT" for each connection, and "refused CLIENT" for each failed attempt of a publisher.
"""
import os
import sys
import time

from paho.mqtt import client as paho
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def connect(name, version, topic_filter=None, on_publish=None):
    def on_connect(_client, _data, flags, code, *_):
        if code == 0:
            say("up", name)
        if code == 0 and not flags["session present"]:
            say("new", name)
        if code == 0 and topic_filter:
            client.subscribe(topic_filter, 2)

    def on_message(_client, _data, message):
        if not message.retain:
            say("got", name, message.topic, message.payload.decode())

    api = [paho.CallbackAPIVersion.VERSION1] if hasattr(paho, "CallbackAPIVersion") else []
    client = paho.Client(*api, name, None if version == 5 else False, protocol=version)
    client.on_connect, client.on_message, client.on_publish = on_connect, on_message, on_publish
    client.on_subscribe = lambda *_: say("subscribed")
    client.reconnect_delay_set(0.1, 0.1)
    properties = Properties(PacketTypes.CONNECT)
    properties.SessionExpiryInterval = 3600
    options = {"clean_start": False, "properties": properties} if version == 5 else {}
    client.connect("127.0.0.1", int(sys.argv[1]), **options)
    client.loop_start()
    return client


def wait_for_relay(qos):
    """After a failed attempt to reconnect, Paho forgets that it has sent PUBREL, and publishes the message anew.
    So the test lets only the publishers of QoS 1 dial a relay that is down."""
    while os.path.exists(f"hold{qos}"):
        time.sleep(0.02)


def publisher(version, qos):
    topic = f"load/{qos}/paho{version}"
    client = connect(topic, version, on_publish=lambda _client, _data, number: say("ack", topic, number))
    client.on_disconnect = lambda *_: wait_for_relay(qos)
    client.on_connect_fail = lambda *_: say("refused", topic)
    return lambda number: client.publish(topic, number, qos, retain=True)  # Paho's ids also count from 1


def main():
    versions = [int(word) for word in sys.argv[2:]]
    publishers = [publisher(version, qos) for version in versions for qos in (1, 2)]
    for version in versions:
        connect(f"paho{version}", version, "load/#")
        connect(f"member{version}", version, "$share/all/load/#")
    last = 0
    for line in sys.stdin:
        for last in range(last + 1, int(line) + 1):
            for publish in publishers:
                publish(last)
        say("queued", last)


main()
