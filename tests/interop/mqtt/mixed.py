"""A seeded mix of QoS levels and slow subscribers, for the tests of QoS 0."""
import random
import socket
import threading

import lib

from . import clients, wire

UNSTORED = clients.ANONYMOUS + '[topic "cam/#"]\nstore_qos0 = no\n'
MIXED = UNSTORED + '[topic "side"]\nchannel = side\n[channel "side"]\npriority = high\n'


def narrow(relay, name, **options):
    """A subscriber whose socket fills after a few kilobytes."""
    connection = socket.socket()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)
    connection.connect(("127.0.0.1", relay.port))
    return wire.Connection(connection).connect(name, **options)


def mix(relay, seed, toggle):
    """Three publishers mix all kinds of messages, while the store and the subscribers stall at random."""
    def read(client, count, got):
        pauses = random.Random(seed + count)
        for _ in range(count):
            if pauses.random() < 0.01:
                with progress:
                    progress.wait_for(lambda goal=len(sent) + pauses.randrange(300): len(sent) >= min(goal, total))
            message = client.receive()
            got.append((message.topic, int(message.payload)))

    chance, total, sent, progress = random.Random(seed), 1500 if lib.QUICK else 6000, [], threading.Condition()
    topics = ["a", "b", "cam/1", "cam/2", "side"]
    readers = [narrow(relay, f"{seed}-{number}", receive_maximum=2 + 20 * number).subscribe("#", qos=qos)
               for number, qos in enumerate([0, 1, 1])]
    readers.append(narrow(relay, f"{seed}-member").subscribe(f"$share/g{seed}/#", qos=1))
    results = [[] for _ in readers]
    threads = [threading.Thread(target=read, args=(client, total, got), daemon=True)
               for client, got in zip(readers, results)]
    for thread in threads:
        thread.start()
    publishers, unacked = [relay.raw(f"{seed}-car{number}") for number in range(3)], [0] * 3
    for number in range(total):
        at, topic, qos = chance.randrange(3), chance.choice(topics), int(chance.random() < 0.05)
        retain, body = chance.random() < 0.2, str(number).ljust(chance.choice([8, 8, 3000]))
        if number % 50 == 0:
            toggle(number % 400 != 0 and chance.random() < 0.5)
        publishers[at].send(wire.publish(5, topic, body, qos, number + 1, retain))
        unacked[at] += qos
        with progress:
            sent.append((topic, number, at, qos or retain or not topic.startswith("cam/")))
            progress.notify_all()
    toggle(False)
    for client, count in zip(publishers, unacked):
        for _ in range(count):
            client.expect(wire.PUBACK)
    for thread in threads:
        thread.join()
    publishers[0].publish("end")
    for client, got in zip(readers, results):
        assert sorted(got) == sorted(entry[:2] for entry in sent), f"seed {seed}"
        newest = {}
        for topic, number in got:
            assert newest.get((topic, sent[number][2]), -1) < number, f"seed {seed}: {sent[number]} is late"
            newest[topic, sent[number][2]] = number
        client.receive("end")
        client.close()
    assert len(relay.stored() + relay.stored("side")) == 1 + sum(entry[3] for entry in sent), f"seed {seed}"
    relay.stop()
