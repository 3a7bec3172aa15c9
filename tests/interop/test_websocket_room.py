"""A busy or stalled channel leaves room for the other joins of its connection."""
from websocket.clients import TOPIC, Gateway, text

import lib
import machine
import mirrors

V1 = "converger/1"


def answer_to(client, name):
    while (event := client.next()).get("clientId") != name and event.get("data", {}).get("clientId") != name:
        pass
    return event


def test_full_window_of_one_join_refuses_no_frame_of_another(world):
    disk = machine.control(world)
    gateway = Gateway(world)
    client = gateway.phoenix(channel="bulk", protocol=V1)
    client.join().expect("ok")
    disk.holds_syncs = 1
    client.topic = TOPIC + "bulk"
    client.send(*(text(f"m{number}") for number in range(33)))
    client.answer("error", code="too_many_in_flight", clientId="m32")
    client.topic = TOPIC + "c"
    client.send(text("alarm1"), text("alarm2")).settle()
    disk.holds_syncs = 0
    answer = answer_to(client, "alarm2")
    assert (answer["type"], answer["seq"]) == ("ack", 2)
    gateway.stop()


def test_join_that_waits_for_its_home_does_not_pause_the_connection(world):
    gateway = Gateway(world, f"[node]\nkey = {world.key('depot')}\n" + mirrors.mirroring(world, "car"))
    client = gateway.phoenix(channel=mirrors.GPS, protocol=V1)
    client.join().expect("ok")
    client.topic = TOPIC + mirrors.GPS
    client.send(*[text(None, "waits")] * 1100)
    client.topic = TOPIC + "c"
    assert answer_to(client.send(text("alarm")), "alarm")["type"] == "ack"
    assert "phx_error" in client.program.out.text()
    gateway.stop()


lib.main(globals())
