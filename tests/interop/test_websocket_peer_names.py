"""WebSocket users on a relay that has {peer} patterns and accept = local."""
from websocket.clients import Gateway, text

import lib


def test_user_gets_no_rights_from_a_peers_name_or_from_loopback(world):
    gateway = Gateway(world, f'[node]\naccept = local\n[peer "car1"]\nkey = {world.id("car1")}\n'
                      '[channel "cars/{peer}/*"]\nread = {peer}\nwrite = {peer} user:alice\nmax_channels = 1\n')
    gateway.connect().hello(token="").is_closed("unauthorized", 4401)
    gateway.connect().hello("cars/car1/a", token=gateway.token("car1")).is_closed("forbidden", 4403)
    gateway.native("alice", "cars/car1/a").send(text("a")).expect("ack")
    gateway.connect().hello("cars/car1/b", token=gateway.token("alice")).is_closed("forbidden", 4403)
    gateway.stop()


lib.main(globals())
