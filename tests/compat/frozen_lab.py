"""A program written against twofold.lab of release 0.6. It uses every public name, and takes the path of that release's
mqtt-depot.conf."""
import socket
import subprocess
import sys
import unittest

import twofold
from twofold.lab import Address, Lab

raises = unittest.TestCase().assertRaises


def accepts(address: Address) -> bool:
    assert isinstance(address, Address) and address == f"{address.host}:{address.port}"
    with socket.socket() as client:
        return client.connect_ex((address.host, address.port)) == 0


def log_in(address: Address, user: str, password: str) -> int:
    """Returns the code of MQTT's CONNACK. The long client id makes the packet's length take two bytes."""
    fields = b"".join(len(text).to_bytes(2, "big") + text.encode() for text in ("c" * 128, user, password))
    body = b"\0\4MQTT\4\xc2\0\0" + fields
    with socket.create_connection((address.host, address.port)) as client:
        client.sendall(bytes([0x10, 0x80 | len(body) % 128, len(body) // 128]) + body)
        return client.recv(4, socket.MSG_WAITALL)[3]


def use_faults() -> None:
    with Lab() as lab, lab.connect() as depot:
        assert depot.publish("orders", "tea").seq == 1
        lab.now("both blackhole in")
        with raises(twofold.Timeout):
            depot.publish("orders", "milk", id="order-2", timeout=0.2)
        lab.heal()
        assert depot.publish("orders", "milk", id="order-2").seq == 2
        lab.now(event="for 10m both cut")
        assert not accepts(lab.mqtt) and not accepts(lab.websocket)
        lab.now("kill depot")
        lab.heal()
        assert accepts(lab.mqtt) and accepts(lab.websocket)
        assert depot.publish("orders", "milk", id="order-2").duplicate
        for relay in "local", "depot", lab.env["TWOFOLD_URI"]:
            assert subprocess.check_output(["twofold", "cat", relay, "orders"], env=lab.env) == b"tea\nmilk\n"
        with raises(twofold.Invalid):
            lab.now("nonsense")


def use_file(path: str) -> None:
    lab = Lab(config=path, name="car7", groups=["cars"])
    with twofold.connect(lab.uri, identity=lab.identity) as depot:
        assert depot.publish("fleet/data", "here").seq == 1
        with raises(twofold.Refused):
            depot.publish("settings", "forbidden")
    assert log_in(lab.mqtt, "backend", lab.token(user="backend")) == 0
    lab.close()
    with raises(twofold.Closed):
        lab.heal()


use_faults()
use_file(sys.argv[1])
print("done")
