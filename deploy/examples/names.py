#!/usr/bin/env python3
"""Prints the readings of an MQTT fleet with each vehicle's name, without an MQTT client.

A message's sender is the vehicle's node id, and `twofold peer ls` has the name for each. So run this on the depot,
as the relay's user, with an operator's remote `depot`."""
import json
import subprocess

import twofold

names: dict[str, str] = {}


def name_of(node_id: str) -> str:
    if node_id not in names:
        peers = subprocess.check_output(["twofold", "peer", "ls", "--json"])
        names.update((peer["id"], peer["name"]) for peer in map(json.loads, peers.splitlines()))
    return names.setdefault(node_id, node_id)  # a removed or replaced key is no longer listed


with twofold.connect("depot") as depot:
    for m in depot.subscribe("fleet/data", durable="names"):
        print(name_of(m.sender), m.body, flush=True)
        m.done()
