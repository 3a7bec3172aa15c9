"""A program written against twofold.lab of release 0.7. It uses every public name that 0.6 lacks, and takes the folder
of that release's example files."""
import socket
import subprocess
import sys
import unittest
from pathlib import Path

import twofold
from twofold.lab import Address, Lab, Machine, RunningMachine

raises = unittest.TestCase().assertRaises


def accepts(address: Address) -> bool:
    with socket.socket() as client:
        return client.connect_ex((address.host, address.port)) == 0


def use_clients() -> None:
    with Lab(machines={"shop": Machine(), "office": Machine()}) as lab:
        assert list(lab) == ["shop", "office"]
        shop, office = lab["shop"], lab["office"]
        assert isinstance(shop, RunningMachine) and shop.name == "shop"
        shop.now("for 10m both cut")
        assert not accepts(shop.mqtt) and not accepts(shop.websocket)
        assert accepts(office.mqtt) and accepts(office.websocket)
        with twofold.connect(office.uri, identity=office.identity) as depot:
            assert depot.publish("orders", "tea").seq == 1
        lab.now("both office cut")
        shop.heal()
        assert accepts(shop.mqtt) and not accepts(office.mqtt)
        for relay in "local", "depot", shop.env["TWOFOLD_URI"]:
            assert subprocess.check_output(["twofold", "cat", relay, "orders"], env=shop.env) == b"tea\n"
        assert shop.token(user="alice").count(".") == 2
        with raises(twofold.Invalid):
            shop.now(event="kill depot")
        for error in KeyError, twofold.Invalid:
            with raises(error):
                lab["nobody"]
    assert "both shop cut" in lab.log
    with raises(twofold.Closed):
        shop.connect()


def use_fleet(examples: Path) -> None:
    vehicle = Machine(config=examples / "vehicle.conf", groups=["cars"])
    assert (vehicle.config, vehicle.groups) == (examples / "vehicle.conf", ("cars",))
    machines = {"car7": vehicle, "office": Machine(groups=["ops"])}
    with Lab(config=examples / "depot.conf", machines=machines) as lab, lab["office"].connect() as office:
        readings = office.subscribe("cars/*", start="first")
        lab["car7"].now("both blackhole")
        with lab["car7"].connect(timeout=60) as car:
            car.publish("up/gps", "in a tunnel")
        with raises(twofold.Timeout):
            readings.next(0.2)
        lab["car7"].now("kill")
        lab["car7"].heal()
        reading = readings.next()
        assert (reading.channel, reading.text) == ("cars/car7/gps", "in a tunnel")


def use_group(examples: Path) -> None:
    member = Machine(str(examples / "member.conf"))
    with Lab(examples / "group-relay.conf", machines={"a": member, "b": member}) as lab:
        with lab["a"].connect() as a, lab["b"].connect() as b:
            a.publish("all/chat", "hello")
            assert b.subscribe("from/a/chat", start="first", wait_for_channel=True).next().text == "hello"


use_clients()
use_fleet(Path(sys.argv[1]))
use_group(Path(sys.argv[1]))
print("done")
