"""Which QoS 0 messages a bridge makes the relay flush for."""
import time
from typing import Callable

from mqtt import bridged, clients, wire

import lib
import machine
import manual

LOW = manual.block('"up/data"]\npriority = low').replace("up/data", "mqtt")


def assert_flushes_are_shared(disk: machine.Controls, car: wire.Connection, topic: str) -> None:
    """The pauses leave time for a flush of each message. A slower run may flush more, as it does without a bridge."""
    car.publish("settled")
    before, began = disk.syncs, time.monotonic()
    for number in range(60):
        car.publish(topic, "x", qos=0, retain=number % 5 == 0).settle()
        time.sleep(0.005)
    assert disk.syncs - before < 10 + time.monotonic() - began, disk.syncs - before


def assert_nothing_waits(car: wire.Connection, topic: str, receive: Callable[[str], object], **options: int) -> None:
    """Each message that waited for the shared flush would take at least 4 s."""
    began = time.monotonic()
    for number in range(20):
        car.publish(topic, f"prompt {number}.", qos=0, **options)
        receive(f"prompt {number}.")
    assert time.monotonic() - began < 20 * 4


def skip_to(link: wire.Connection, body: str) -> None:
    """Receives the messages up to this one."""
    while link.receive().payload != body.encode():
        pass


def test_broker_bridges_flush_only_for_messages_that_they_send_now(world: lib.World) -> None:
    disk = machine.control(world)
    first, second, silent = bridged.Scripted(), bridged.Scripted(), bridged.Scripted()
    others = (clients.ANONYMOUS + bridged.section(second, "push = other/#", name="other")
              + bridged.section(silent, 'push = "#"', name="down"))
    relay = bridged.Relay(world, others + bridged.section(first, "push = a/#"), listeners=("mqtt",))
    link, idle = first.accept(), second.accept()
    car = relay.raw("car")
    assert_nothing_waits(car, "a/1", lambda body: skip_to(link, body))
    assert_flushes_are_shared(disk, car, "b/1")

    relay.reload(others + bridged.section(first, "push = b/#"))
    link.close()
    link = first.accept()
    assert_nothing_waits(car, "b/1", lambda body: skip_to(link, body))
    assert_flushes_are_shared(disk, car, "a/1")

    relay.reload(others + bridged.section(first, "push = b/#") + LOW)
    assert_flushes_are_shared(disk, car, "b/1")
    assert_nothing_waits(car, "b/1", lambda body: skip_to(link, body), message_expiry=25)
    car.publish("other/1", "still connected")
    skip_to(idle, "still connected")
    relay.kill()


def test_cursor_of_an_idle_or_low_broker_bridge_joins_other_flushes(world: lib.World) -> None:
    disk = machine.control(world)
    broker = bridged.Scripted()
    relay = bridged.Relay(world, clients.ANONYMOUS + LOW + bridged.section(broker, "push = a/#"), listeners=("mqtt",))
    link, car = broker.accept(), relay.raw("car")
    car.publish("a/1", "first")
    skip_to(link, "first")
    before, began = disk.syncs, time.monotonic()
    for number in range(40):
        car.publish("b/1").publish("a/1", str(number))
        skip_to(link, str(number))
        relay.counts("push", backlog=0)
    assert disk.syncs - before < 2 * 40 + 10 + time.monotonic() - began, disk.syncs - before

    disk.passed_s += 15  # no other flush has come
    lib.until(lambda: machine.info(world, relay.relay, "mqtt"),
              lambda info: [cursor["next"] for cursor in info["cursors"]] == [info["head"] + 1])

    car.publish("a/1", "before the stop")
    link.receive("a/1", "before the stop")
    relay.counts("push", backlog=0)
    link.close()
    relay.stop()
    relay.start()
    link = broker.accept()
    relay.raw("car").publish("a/1", "next")
    link.receive("a/1", "next")
    relay.kill()


def test_vehicle_flushes_for_each_message_only_while_online_and_not_low(world: lib.World) -> None:
    disk = machine.control(world)
    depot = clients.Relay(world, clients.ANONYMOUS + "[store]\nkind = memory\n", "--accept", "any", data="depot")
    backend = depot.raw("backend").subscribe("#")
    config = (f'{clients.ANONYMOUS}[peer "depot"]\nkey = {depot.relay.node}\nuri = {depot.relay.uri}\n'
              '[bridge "fleet"]\npeer = depot\npush = mqtt\n')
    vehicle = bridged.Relay(world, config, listeners=("mqtt",))
    car = vehicle.raw("car")
    assert_nothing_waits(car, "gps", lambda body: skip_to(backend, body))

    vehicle.reload(config + LOW)
    assert_flushes_are_shared(disk, car, "gps")
    car.publish("gps", "last", qos=0).settle()
    disk.passed_s += 5
    car.settle()
    skip_to(backend, "last")

    vehicle.reload(config)
    assert_nothing_waits(car, "gps", lambda body: skip_to(backend, body))
    depot.kill()
    vehicle.bridge(state="waiting")
    assert_flushes_are_shared(disk, car, "gps")
    vehicle.kill()


lib.main(globals())
