"""A backlog on a slow uplink, in network namespaces: other traffic overtakes it, and it stays off a metered uplink.

Needs root. tests/bench/narrow measures the times."""
import functools
import re
import sys

import field
import lib
import mesh
import python_package
from uplink_site import RELAY, on_site

ECHO_PORT = 7500
ECHO_SERVER = f"""
import socket
listener = socket.create_server(("127.0.0.1", {ECHO_PORT}))
print("listening", flush=True)
while True:
    with listener.accept()[0] as connection:
        connection.sendall(connection.makefile("rb").read())
"""
CAMERA = """
import os, sys, threading, twofold
relay = twofold.connect(sys.argv[1], identity=sys.argv[2])
called = threading.Event()
relay.serve("cam", lambda method, body: called.set() or os.urandom(500000))
print("serving", flush=True)
called.wait()
for _ in range(5):
    relay.publish("alarm", b"fire")
print("acked", flush=True)
relay.close()
"""


def client(site, end, command, *arguments, **more):
    return site.start(end, lib.TWOFOLD, command, "-i", site.world.key("pub"), "--connect-timeout", "1h", *arguments,
                      **more)


def start_car_and_depot(site):
    """The depot mirrors car/*. The car is its member, and offers the service "echo"."""
    world = site.world
    site.start("a", sys.executable, "-c", ECHO_SERVER).out.wait_for("listening")
    depot = mesh.relay(world, "depot", listen=f"{RELAY}:7421", run=functools.partial(site.lab.command, "b"),
                       config=f'[peer "car"]\nkey = {world.id("car")}\n[channel "car/*"]\nhome = car\n')
    car = mesh.Node(world, "car", "--allow", world.id("pub"), "--allow", depot.id, "--service",
                    f"echo=tcp:127.0.0.1:{ECHO_PORT}", run=functools.partial(site.lab.command, "a"),
                    config=depot.section(f"uri = {depot.uri}", "relay = yes", "join = yes"))
    return car, depot


@functools.partial(on_site, paths=1)
def test_alarm_command_and_forward_overtake_a_mirrors_backlog(site):
    uplink, backlog = site.paths[0], lib.numbered_lines(750, 4000)
    car, depot = start_car_and_depot(site)
    copies = {}
    for name in ("car/log", "car/alarm"):
        client(site, "a", "pub", car.uri, name, "before").succeeds()
        copies[name] = client(site, "b", "sub", depot.uri, name + "*", "--from", "first").out
        copies[name].wait_lines(1)
    log = copies["car/log"]

    def overtakes(output, text):
        lib.until(lambda: text in output.text() or output.ended or log.lines > len(backlog) / 2)
        assert log.lines <= len(backlog) / 2, f"{text!r} waited for most of the backlog"
        output.wait_for(text)

    uplink.set("hole 1")
    client(site, "a", "pub", car.uri, "car/log", stdin=b"\n".join(backlog) + b"\n").succeeds()
    uplink.set("rate 500")  # half of the backlog takes 24 s
    uplink.set("hole 0")
    log.wait_lines(10)
    client(site, "a", "pub", car.uri, "car/alarm", "fire").succeeds()
    overtakes(copies["car/alarm"], "fire")
    command = client(site, "b", "pub", depot.uri, "car/ctl", "stop", "--json")
    forward = client(site, "b", "forward", mesh.via(car.id, depot) + "&direct=no", "echo", stdin=b"hello")
    overtakes(command.out, '"seq":1')
    overtakes(forward.out, "hello")
    uplink.set("rate 0")
    log.wait_lines(1 + len(backlog))
    lib.same_lines(bytes(log.data), [b"before", *backlog], "the depot")


@functools.partial(on_site, paths=1)
def test_alarms_overtake_a_large_answer_which_outlasts_its_program(site):
    uplink = site.paths[0]
    uplink.set("rate 128")  # the answer takes over 30 s
    settings = (f"{name}={value}" for name, value in python_package.environment().items())
    camera = site.start("a", "env", *settings, sys.executable, "-c", CAMERA, site.relay.uri, site.world.key("camera"))
    camera.out.wait_for("serving")
    before = ip_bytes(site, "pa0")
    call = client(site, "b", "call", site.relay.uri, "cam", "snap", "x", "--timeout", "1h")
    lib.until(lambda: "acked" in camera.out.text() or camera.out.ended or ip_bytes(site, "pa0") - before > 250000)
    assert "acked" in camera.out.text(), "the alarms waited for the answer"
    uplink.set("rate 0")
    call.succeeds()
    assert len(call.out.data) >= 500000
    camera.succeeds()


def ip_bytes(site, device):
    counters = field.run(*site.lab.command("a", ["cat", *(f"/sys/class/net/{device}/statistics/{way}_bytes"
                                                          for way in ("rx", "tx"))]))
    return sum(map(int, counters.split()))


@on_site
def test_backlog_on_working_wifi_stays_off_the_metered_uplink(site):
    count, size = 250, 4000
    for fault in ("delay 10", "rate 2000", "queue 150000"):
        site.paths[0].set(fault)
    pub = site.publisher("uplinks=pa0,pa1&metered=pa1")
    pub.err.wait(lambda: len(set(re.findall(r"route=(\w+) verdict=up .*interface=(\w+)", pub.err.text()))) == 4,
                 "four routes")
    before = ip_bytes(site, "pa1")
    pub.process.stdin.write((b"x" * size + b"\n") * count)
    pub.process.stdin.flush()
    pub.out.wait_lines(1 + count)
    used = ip_bytes(site, "pa1") - before
    assert used < count * size / 100, f"{used} bytes on the metered uplink"


lib.main(globals())
