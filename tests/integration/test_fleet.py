"""A fleet under faults, with the configuration files of the manual. Every acked message that a vehicle still has
reaches the depot once and in order, and commands reach the vehicle. Needs root."""
# takes long
import contextlib
import itertools
import json
import sys

import fleet_site
import lib
import postgres

BATCH = 20 if lib.QUICK else 300  # messages of each vehicle, and commands for it, during one fault
RATE = str(BATCH * 2)
SSH_SERVER = """
import socket
server = socket.create_server(("127.0.0.1", 22))
print("ready", flush=True)
while True:
    with server.accept()[0] as connection:
        connection.sendall(socket.gethostname().encode())
"""


class Fleet:
    """Sends numbered lines both ways, and knows which lines each end must have."""

    def __init__(self, site, count):
        self.site, self.laptop = site, site.laptop
        self.vehicles = site.add_vehicles(count)
        self.numbers = itertools.count()
        self.uploads = {vehicle: [] for vehicle in self.vehicles}   # due at the depot
        self.commands = {vehicle: [] for vehicle in self.vehicles}  # due in the vehicle's store
        self.monitor = self.laptop.twofold("sub", "depot", "cars/*", "--from", "first")

    def lines(self, vehicle, kind):
        return [f"{vehicle.name} {kind} {next(self.numbers):06}".encode() for _ in range(BATCH)]

    def upload(self, vehicle):
        lines = self.lines(vehicle, "reading")
        self.uploads[vehicle] += lines
        return vehicle.twofold("pub", vehicle.uri, "up/log", "--rate", RATE, "--connect-timeout", "never",
                               stdin=b"\n".join(lines) + b"\n")

    def command(self, vehicle):
        lines = self.lines(vehicle, "command")
        self.commands[vehicle] += lines
        return self.laptop.twofold("pub", "depot", f"cmd/{vehicle.name}", "--rate", RATE, "--connect-timeout", "never",
                                   stdin=b"\n".join(lines) + b"\n")

    @contextlib.contextmanager
    def traffic(self):
        """The block starts when the first messages have arrived. It ends when all have."""
        publishers = [send(vehicle) for vehicle in self.vehicles for send in (self.command, self.upload)]
        for vehicle in self.vehicles:
            self.monitor.out.wait_for(self.uploads[vehicle][-BATCH])
        yield
        for publisher in publishers:
            publisher.ends(lib.OK)
        self.check_arrival()

    def check_arrival(self):
        for vehicle in self.vehicles:
            self.monitor.out.wait_for(self.uploads[vehicle][-1] + b"\n")
            seen = bytes(self.monitor.out.data).splitlines()
            own = b"".join(line + b"\n" for line in seen if line.startswith(vehicle.name.encode() + b" "))
            lib.same_lines(own, self.uploads[vehicle], f"the subscriber of {vehicle.name}")
            sub = vehicle.twofold("sub", vehicle.uri, "cmd", "--from", "first", "-n", str(len(self.commands[vehicle])))
            lib.same_lines(sub.ends(lib.OK)[0], self.commands[vehicle], f"the commands of {vehicle.name}")

    def check_stores(self):
        """Through each relay. This also finds a repeat that follows the last message."""
        key = self.laptop.data + ".config/twofold/key"
        for vehicle in self.vehicles:
            for relay in self.site.relays:
                cat = relay.twofold("cat", "-i", key, relay.uri, f"cars/{vehicle.name}/log")
                lib.same_lines(cat.succeeds(), self.uploads[vehicle], f"{vehicle.name} at {relay.name}")
            cat = vehicle.twofold("cat", vehicle.uri, "cmd")
            lib.same_lines(cat.ends(lib.OK)[0], self.commands[vehicle], f"the commands of {vehicle.name}")

    def wait_confirmed(self, vehicle):
        """Until the depot knows that the vehicle has had all its commands."""
        relay = self.site.relays[0]

        def info():
            return json.loads(relay.twofold("channel", "info", "-i", vehicle.data + "/key", relay.uri,
                                            f"cmd/{vehicle.name}", "--json").succeeds())
        lib.until(info, lambda found: [cursor["next"] for cursor in found["cursors"]] == [found["head"] + 1])


def kill_vehicles(fleet):
    for vehicle in fleet.vehicles:
        with fleet.traffic():
            vehicle.kill()
            vehicle.start()


def kill_relays(fleet):
    """Of two relays, the killed one stays down until everything has arrived through the other."""
    for relay in fleet.site.relays:
        with fleet.traffic():
            relay.kill()
            if len(fleet.site.relays) == 1:
                relay.start()
        if not relay.relay.is_running():
            relay.start()


def cut_uplinks(fleet):
    """Each uplink stays cut until everything has arrived through the other."""
    for uplink in fleet_site.UPLINKS:
        with contextlib.ExitStack() as cuts, fleet.traffic():
            for vehicle in fleet.vehicles:
                cuts.enter_context(vehicle.cut(uplink))


def restart_while_offline(fleet):
    vehicle = fleet.vehicles[0]
    with fleet.traffic(), vehicle.cut(*fleet_site.UPLINKS):
        vehicle.twofold("pub", vehicle.uri, "up/late", "late").ends(lib.OK)
        vehicle.kill()
        vehicle.start()
    fleet.monitor.out.wait_for(b"late\n")


def roll_back(fleet):
    """The copy has a backlog that is then sent. After the rollback the vehicle sends it again, and uses the seqs of
    later messages for new ones."""
    vehicle = fleet.vehicles[0]
    copy = vehicle.data + ".copy"
    with vehicle.cut(*fleet_site.UPLINKS):
        fleet.upload(vehicle).ends(lib.OK)
        vehicle.kill()
        vehicle.copy_data(vehicle.data, copy)
        commands = list(fleet.commands[vehicle])
    vehicle.start()
    with fleet.traffic():
        pass
    fleet.wait_confirmed(vehicle)
    vehicle.kill()
    vehicle.copy_data(copy, vehicle.data)
    fleet.commands[vehicle] = commands
    vehicle.start()
    with fleet.traffic():
        pass


def reinstall(fleet, vehicle, keep):
    """The vehicle loses its store. It gets the commands that were sent meanwhile, and no earlier ones."""
    fleet.wait_confirmed(vehicle)
    vehicle.kill()
    vehicle.erase(keep)
    fleet.commands[vehicle] = []
    fleet.command(vehicle).ends(lib.OK)
    vehicle.start()
    with fleet.traffic():
        pass


def wipe(fleet):
    vehicle = fleet.vehicles[-1]
    before = vehicle.id
    reinstall(fleet, vehicle, keep=("key",))
    assert vehicle.id == before


def replace(fleet):
    vehicle, relay = fleet.vehicles[0], fleet.site.relays[-1]
    old_key = vehicle.data + ".old-key"
    vehicle.copy_data(vehicle.data + "/key", old_key)
    vehicle.install(fleet.site.invite(vehicle.name, "--replace"))
    reinstall(fleet, vehicle, keep=())
    lib.until(lambda: relay.twofold("cat", "-i", old_key, relay.uri, f"cmd/{vehicle.name}").wait() == lib.REFUSED)


def reach_services(fleet):
    for vehicle in fleet.vehicles:
        server = vehicle.run(sys.executable, "-c", SSH_SERVER)
        server.out.wait_for("ready")
        out, _ = fleet.laptop.twofold("forward", f"{vehicle.name}@depot", "ssh").ends(lib.OK)
        assert out == vehicle.name.encode()
        server.kill()


ALL = (kill_vehicles, kill_relays, cut_uplinks, restart_while_offline, roll_back, wipe, replace, reach_services)


def survives(world, url, vehicles, faults):
    with fleet_site.site(world, url) as site:
        fleet = Fleet(site, vehicles)
        for fault in faults:
            fault(fleet)
        fleet.check_stores()


def test_vehicle_on_one_relay_survives_a_rollback_and_its_replacement(world):
    survives(world, None, 1, (roll_back, replace))


@postgres.with_servers
def test_vehicle_on_two_relays_survives_the_loss_of_each(world, start):
    survives(world, start().url, 1, (kill_relays, reach_services))


@lib.long
def test_fleet_on_one_relay_survives_every_fault(world):
    survives(world, None, 3, ALL)


@lib.long
@postgres.with_servers
def test_fleet_on_two_relays_survives_every_fault(world, start):
    survives(world, start().url, 3, ALL)


lib.main(globals())
