"""A program in a container reaches its vehicle's relay as the manual says. A network namespace with its own home
directory stands in for the container."""
# sanitizers only in: all
import shutil

import lib
import manual
from test_manual import Machine, follow

UP = '[channel "up/*"]\n'


def connect(vehicle, container):
    probe = vehicle.start(f"ip link add docker0 type veth peer name eth0 netns {container.pid}")
    if probe.wait() != 0:
        raise lib.Skip(f"veth is unavailable: {probe.err.text().strip()}")
    vehicle.run("ip address add 172.17.0.1/16 dev docker0; ip link set docker0 up")
    container.run("ip address add 172.17.0.2/16 dev eth0; ip link set eth0 up")


def start_fleet(machine):
    """The depot runs beside the vehicle, on another port."""
    machine.keep_running("twofold example depot --address 127.0.0.1:7000 > depot.conf\n"
                         "twofold relay -c depot.conf --data depot --listen 127.0.0.1:7000")
    machine.run('twofold enroll "$(twofold invite --data depot alice --group ops)" --as depot -i alice.key')
    printed = machine.run('twofold example vehicle --ticket "$(twofold invite --data depot car7 --group cars)"')
    listen, rule = manual.block("write = group:apps").split(UP)
    settings = '[channel "settings"]\n'
    edited = printed.replace(UP, UP + rule).replace(settings, settings + "read = group:apps\n")
    machine.save("vehicle.conf", edited + listen)
    assert machine.run("twofold check -c vehicle.conf 2>&1") == "vehicle.conf: ok\n"
    return machine.keep_running("twofold relay -c vehicle.conf")


def test_program_in_a_container_publishes_through_its_vehicle(world):
    vehicle = Machine(world, "vehicle")
    container = Machine(world, "container", beside=vehicle)
    connect(vehicle, container)
    relay = start_fleet(vehicle)
    follow(["A program in a container"], vehicle, container)
    vehicle.run("twofold pub local up/camera 'from the host'; twofold pub depot settings 30")
    read_settings = "twofold sub vehicle settings --durable camera -n 1 --wait-for-channel"
    assert container.run(read_settings) == "30\n"
    assert "only up/* and ops/* reach" in container.start("twofold pub vehicle camera x").ends(lib.REFUSED)[1]
    container.start("twofold pub vehicle cmd x").ends(lib.REFUSED)

    shutil.rmtree(container.home + "/.config/twofold")
    ticket = vehicle.run("twofold invite camera --replace --address 172.17.0.1:7420").strip()
    container.run(f"twofold enroll {ticket} --as vehicle; twofold pub vehicle up/camera again")
    vehicle.run("twofold pub depot settings 50")
    assert container.run(read_settings) == "50\n"
    assert vehicle.run("twofold sub depot cars/car7/camera --from first -n 3 --wait-for-channel") == (
        "ready\nfrom the host\nagain\n")

    relay.kill()
    shutil.rmtree(vehicle.home + "/.local/state/twofold")
    vehicle.keep_running("twofold relay -c vehicle.conf")
    container.run("twofold remote rm vehicle")
    follow(["A program in a container"], vehicle, container)


lib.main(globals())
