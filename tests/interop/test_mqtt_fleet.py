"""Two vehicles with two uplinks each, a depot, and Mosquitto behind the depot's bridge. The relays run the files of the
manual, and all clients are mosquitto_pub and mosquitto_sub. Needs root."""
import collections
import contextlib
import re
import shutil

import mqtt  # noqa: F401  (sets the path of the modules below)

import field
import fleet_site
import lib
import manual

VEHICLE, DEPOT = manual.example("mqtt-vehicle", *manual.WIFI_AND_LTE), manual.example("mqtt-depot")
CLOUD = manual.block("broker.example")
BROKER = "user root\nlistener 1884 127.0.0.1\npassword_file {}\nmax_queued_messages 0\n"
AT_BROKER = "-p", "1884", "-u", "depot", "-P", "secret"
AT_DEPOT = "-u", "backend", "-P", "secret"
BATCH = 20 if lib.QUICK else 300
BACKLOG = 3000  # messages of 1000 bytes: 24 s at 1 Mbit/s


class Vehicle(fleet_site.Vehicle):
    def install(self, ticket):
        self.configure(VEHICLE.replace("TICKET", ticket))

    @contextlib.contextmanager
    def narrow(self):
        def control(verb, *discipline):
            for uplink in fleet_site.UPLINKS:
                field.run("tc", "-n", self.site.lab.names[self.name], "qdisc", verb, "dev", uplink, "root", *discipline)
        control("add", "tbf", "rate", "1mbit", "burst", "4k", "latency", "200ms")
        yield
        control("del")


class Subscriber:
    """Its session is persistent, and it reconnects."""

    def __init__(self, host, topic_filter, *login):
        self.program = host.run("stdbuf", "-oL", "mosquitto_sub", "-h", "127.0.0.1", *login, "-i", "reader", "-c", "-d",
                                "-q", "1", "-t", topic_filter, "-F", "> %t %p")
        self.out = self.program.out
        self.out.wait_for("Subscribed (mid")

    def numbers(self):
        found = collections.defaultdict(list)
        for topic, number in re.findall(r"(?m)^> (\S+) (\d+)\.*\n", self.out.text()):
            found[topic].append(int(number))
        return found

    def has(self, counts):
        """Waits for exactly these topics, each counted from 1. QoS 1 may repeat a message."""
        for topic, count in counts.items():
            self.out.wait_match(rf"> {topic} {count}\.*\n")
        got = {topic: list(dict.fromkeys(numbers)) for topic, numbers in self.numbers().items()}
        assert got == {topic: list(range(1, count + 1)) for topic, count in counts.items()}, got


class Fleet(fleet_site.Site):
    def __init__(self, world, lab):  # pylint: disable=super-init-not-called
        self.world, self.lab, self.cables = world, lab, 0
        self.counts = collections.Counter()  # by the topic at the depot
        lab.sysctl(fleet_site.ROUTER, "net.ipv4.ip_forward=1")
        self.depot = depot = fleet_site.Host(self, "depot")
        self.relays = [depot]
        world.write("hosts", f"{depot.addresses['eth0']} depot.example\n")
        passwords = world.write("passwords", "depot:secret\nbackend:secret\n")
        field.run("mosquitto_passwd", "-U", passwords)
        world.write("broker.password", "secret\n")
        depot.run(field.tool("mosquitto"), "-c", world.write("broker.conf", BROKER.format(passwords))) \
            .err.wait_for(" running")
        self.cloud = Subscriber(depot, "fleet/#", *AT_BROKER)
        bridge = re.sub("broker = .*", "broker = mqtt://127.0.0.1:1884", CLOUD)
        bridge = re.sub("rate = .*", "", bridge)  # this broker's queues have no limit
        depot.configure((DEPOT + bridge).replace("/etc/twofold", world.folder))
        depot.start()
        self.backend = Subscriber(depot, "cars/#", *AT_DEPOT)
        ticket = self.invite("--uses", "2", "--group", "cars")
        self.vehicles = [Vehicle(self, name, ticket) for name in ("car1", "car10")]
        for vehicle in self.vehicles:
            vehicle.start()
        self.devices = {vehicle: Subscriber(vehicle, "cmd/#") for vehicle in self.vehicles}
        for vehicle in self.vehicles:  # only an enrolled vehicle can have commands
            self.upload(vehicle)
        self.check()
        lib.until(lambda: depot.status()["bridges"][0]["state"] == "running")

    def publish(self, host, topic, shown, count, size, *options):
        """Returns when all are acked."""
        first = self.counts[shown] + 1
        self.counts[shown] += count
        lines = "".join(f"{number:.<{size}}\n" for number in range(first, first + count))
        host.run("mosquitto_pub", "-h", "127.0.0.1", *options, "-q", "1", "-t", topic, "-l",
                 stdin=lines.encode()).succeeds()

    def upload(self, vehicle, topic="gps/position", count=BATCH, size=1):
        self.publish(vehicle, topic, f"cars/{vehicle.name}/{topic}", count, size)

    def traffic(self):
        """Commands come from the broker. The depot's own clients send some too, while it runs."""
        for vehicle in self.vehicles:
            if vehicle.relay.is_running():
                self.upload(vehicle)
            topic = f"cars/{vehicle.name}/cmd/"
            self.publish(self.depot, f"orders/{topic}route", topic + "route", BATCH, 1, *AT_BROKER)
            if self.depot.relay.is_running():
                self.publish(self.depot, topic + "stop", topic + "stop", BATCH, 1, *AT_DEPOT)

    def check(self):
        uploads = {topic: count for topic, count in self.counts.items() if "/cmd/" not in topic}
        self.backend.has(uploads)
        self.cloud.has({"fleet/" + topic: count for topic, count in uploads.items()})
        for vehicle, device in self.devices.items():
            prefix = f"cars/{vehicle.name}/"
            device.has({topic[len(prefix):]: count for topic, count in self.counts.items()
                        if topic.startswith(prefix + "cmd/")})

    @contextlib.contextmanager
    def cut(self, *uplinks):
        with contextlib.ExitStack() as cuts:
            for vehicle in self.vehicles:
                cuts.enter_context(vehicle.cut(*uplinks))
            yield


@contextlib.contextmanager
def fleet_of(world):
    try:
        if shutil.which("mosquitto_sub") is None:
            raise field.Unavailable("mosquitto_sub is not installed")
        field.tool("mosquitto")
        lab = field.Lab(paths=0)
    except field.Unavailable as reason:
        raise lib.Skip(str(reason)) from reason
    with lab:
        fleet = Fleet(world, lab)
        yield fleet
        fleet.check()


def test_nothing_is_lost_when_uplinks_are_cut_and_relays_are_killed(world):
    with fleet_of(world) as fleet:
        for uplink in fleet_site.UPLINKS:
            with fleet.cut(uplink):
                fleet.traffic()
                fleet.check()
        with fleet.cut(*fleet_site.UPLINKS):
            fleet.traffic()
            for relay in fleet.depot, fleet.vehicles[0]:
                relay.kill()
                relay.start()
        fleet.check()
        for relay in *fleet.vehicles, fleet.depot:
            fleet.traffic()
            relay.kill()
            fleet.traffic()
            relay.start()


def test_alarm_overtakes_the_backlog_on_a_slow_uplink(world):
    with fleet_of(world) as fleet:
        vehicle = fleet.vehicles[0]
        with vehicle.cut("wwan0"), vehicle.narrow():
            with vehicle.cut("wlan0"):
                fleet.upload(vehicle, "camera", BACKLOG, 1000)
            fleet.cloud.out.wait_for("> fleet/cars/car1/camera ", 20)
            fleet.upload(vehicle, "alarm/fire", 1)
            for subscriber in fleet.cloud, fleet.backend:
                subscriber.out.wait_for("cars/car1/alarm/fire 1\n")
                assert subscriber.out.text().split("cars/car1/alarm/fire")[0].count("\n> ") < BACKLOG / 2


lib.main(globals())
