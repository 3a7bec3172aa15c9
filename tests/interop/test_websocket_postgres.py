"""WebSocket clients on two relays that share a PostgreSQL store."""
from websocket.clients import Gateway, text

import lib
import machine
from postgres import with_servers


def gateways(world, server):
    secret = f"[gateway]\ntoken_secret = {world.path('secret')}"
    return [Gateway(world, secret, "--store", server.url, data=name) for name in ("a", "b")]


@with_servers
def test_user_is_the_same_on_every_relay(world, start):
    """S3, S5, S13"""
    a, b = gateways(world, start())
    reader = b.native("bob")
    sender = a.phoenix()
    ack = sender.send(text("one")).answer("ack", seq=1, duplicate=None)
    sender.expect("activitySet")
    reader.expect("text", data={"text": "one"}, seq=1)
    moved = b.native(token=a.token(), watermark=1)
    moved.send(text("one")).expect("ack", **ack, duplicate=True)
    machine.channel(world, a.relay, "close", "c").succeeds()
    moved.send(text("one")).expect("ack", **ack, duplicate=True)
    moved.send(text("two")).expect("error", code="conversation_closed")
    for gateway in a, b:
        gateway.stop()


@with_servers
def test_conflict_does_not_refuse_the_sends_behind_it(world, start):
    a, b = gateways(world, start())
    a.native().send(text("one")).expect("ack", seq=1)
    later = [f"m{number}" for number in range(20)]
    client = b.native(watermark=1).send(text("one", "other"), *map(text, later))
    client.expect("error", code="client_id_conflict", clientId="one")
    for seq, client_id in enumerate(later, 2):
        client.expect("ack", clientId=client_id, seq=seq)
    assert a.stored() == ["one", *later]


lib.main(globals())
