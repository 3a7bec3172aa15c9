"""One of these tests fails if fleet.py omits `expires`, `timeout` or `clean_session`.

They need depot.conf, vehicle.conf, mqtt-depot.conf and mqtt-vehicle.conf from `twofold example`."""
# mypy: ignore-errors
import os
import queue
import time
from unittest import mock

import fleet
import pytest
from paho.mqtt.publish import single
from twofold.lab import Lab, Machine


@pytest.fixture
def lab():
    machines = {"car7": Machine(config="vehicle.conf", groups=["cars"]), "office": Machine(groups=["ops"])}
    with Lab(config="depot.conf", machines=machines) as lab:
        yield lab


def test_door_stays_shut_after_a_tunnel(lab):
    with lab["office"].connect() as office, lab["car7"].connect() as car:
        lab["car7"].now("both blackhole")  # only this machine's link
        fleet.open_door(office, "car7")
        time.sleep(2.5)
        office.publish("cmd/car7", "stop")
        lab["car7"].heal()
        assert car.subscribe("cmd", start="first", wait_for_channel=True).next(60).text == "stop"


def test_program_may_start_before_its_node(lab):
    lab.now("for 2s kill car7")
    with mock.patch.dict(os.environ, lab["car7"].env):
        fleet.report_boot()
    with lab["office"].connect() as office:
        assert office.subscribe("cars/*", start="first").next(60).text == "booted"


def test_backend_misses_nothing_while_it_restarts():
    machines = {"car7": Machine(config="mqtt-vehicle.conf", groups=["cars"]), "office": Machine(groups=["ops"])}
    with Lab(config="mqtt-depot.conf", machines=machines) as lab, lab["office"].connect() as office:
        car, depot, speeds = lab["car7"].mqtt, lab["office"].mqtt, queue.Queue()
        backend = fleet.start_backend(depot.host, depot.port, lab.token("backend"), speeds.put)
        backend.disconnect()
        backend.loop_stop()
        single("speed", "50", qos=1, hostname=car.host, port=car.port)
        office.subscribe("fleet/data", start="first", wait_for_channel=True).next(60)  # the depot has it
        backend = fleet.start_backend(depot.host, depot.port, lab.token("backend"), speeds.put)
        single("speed", "60", qos=1, hostname=car.host, port=car.port)
        assert speeds.get(timeout=60) == b"50"
        backend.disconnect()
