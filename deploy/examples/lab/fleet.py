"""Three programs of a fleet, each with a precaution. See test_fleet.py."""
# mypy: disable-error-code="import"
import threading
from collections.abc import Callable

import paho.mqtt.client as mqtt
import twofold


def open_door(depot: twofold.Connection, car: str) -> None:
    depot.publish(f"cmd/{car}", "open door", expires=2)


def report_boot() -> None:
    with twofold.connect("local", timeout=60) as node:
        node.publish("up/state", "booted")


def start_backend(host: str, port: int, password: str, store: Callable[[bytes], None]) -> mqtt.Client:
    subscribed = threading.Event()
    backend = mqtt.Client(client_id="backend", clean_session=False)
    backend.username_pw_set("backend", password)
    backend.on_connect = lambda *_: backend.subscribe("cars/+/speed", qos=1)
    backend.on_subscribe = lambda *_: subscribed.set()
    backend.on_message = lambda client, data, message: store(message.payload)
    backend.connect(host, port)
    backend.loop_start()
    subscribed.wait()
    return backend
