"""`twofold example` with its flags, and the fleets and groups that the manual starts with them."""
# sanitizers only in: all
import contextlib
import json
import os
import re
import signal
import sqlite3
import subprocess
from pathlib import Path

import group_site
import lib
import manual
import metered_site
import python_package
import release_examples
import releases
from lib import OK, REFUSED, USAGE, until
from release_examples import Node

# It names the node car7.
TICKET = ("tfticketaglazlz7smwap4o3askswz64b47wwpqqpicggylsg4as4u4l4n6k643zx7pv65"
          "6maqhhcts5pudmc5ixsvc55zgg44xlndq47qetcmrxfyyc4mbogfcles5h")


# -- flags --


def changed_lines(role, printed):
    plain = manual.example(role).splitlines()
    return [line for line in printed.decode().splitlines() if line not in plain]


def test_flags_fill_in_the_file(world):
    ticket = "ticket = " + TICKET
    for role, *flags, lines in (
            ("depot", "--address", "fleet.test", ["public_address = fleet.test:7420"]),
            ("mqtt-depot", "--address=192.0.2.1:443", ["public_address = 192.0.2.1:443", "address = 0.0.0.0:443"]),
            ("group-relay", "--address", "[2001:db8::1]",
             ["public_address = [2001:db8::1]:7420", "address = [::]:7420"]),
            ("vehicle", "--ticket", f" \t{TICKET}\r\n", [ticket]),
            ("vehicle", "--ticket", "-", [ticket]),
            ("vehicle", "--modem", "ww*", ["options = uplinks=auto&metered=ww*"]),
            ("mqtt-vehicle", "--uplinks", "tun0", ["options = keepalive=60s&uplinks=tun0"]),
            ("robot", "--modem", "usb?", "--uplinks", "wl*,usb?", ["options = uplinks=wl*,usb?&metered=usb?"]),
            ("member", "--keeper", "r2, r3", "--ticket", TICKET, [ticket, "keepers = r2, r3"]),
            ("keeper", "--keeper", "shelf", ["name = shelf", "keepers = shelf"]),
            ("keeper", "--ticket", TICKET, ["name = car7", ticket, "keepers = car7"]),
            ("keeper", "--ticket", TICKET, "--keeper", "shelf,car7", ["name = car7", ticket, "keepers = shelf,car7"])):
        printed = world.twofold("example", role, *flags, stdin=f"\ufeff{TICKET}\n".encode()).succeeds()
        assert changed_lines(role, printed) == lines, (role, flags)
        assert len(printed.splitlines()) <= len(manual.example(role).splitlines()) + 1, (role, flags)


def test_bad_value_prints_no_file_and_names_its_flag(world):
    rows = [(["car"], "unknown name 'car'"), (["depot", "vehicle"], "one name"), (["--modem", "ww*"], "name of a role"),
            (["depot", "--address", "2001:db8::1"], "--address", "brackets"),
            (["depot", "--address", "a:0"], "--address", "invalid port"),
            (["depot", "--address", "twofold://a"], "--address", "scheme"),
            (["vehicle", "--ticket", "TICKET"], "--ticket", "not a ticket"),
            (["vehicle", "--ticket", ""], "--ticket", "empty"),
            (["vehicle", "--ticket", TICKET[:-1]], "--ticket", "incomplete"),
            (["vehicle", "--ticket", TICKET + "\njoin = no"], "--ticket", "damaged"),
            (["vehicle", "--ticket", TICKET + " " * 10000 + "x"], "--ticket", "longer"),
            (["vehicle", "--uplinks", "wlan0 wwan0"], "--uplinks", "interface names"),
            (["vehicle", "--uplinks", "wlan0", "--modem", "usb0"], "--modem", "interfaces of uplinks="),
            (["vehicle", "--modem", "w" * 200], "--modem", "more than 127"),
            (["member", "--keeper", "a/b"], "--keeper", "a member's name"),
            (["keeper", "--keeper", "shelf", "--ticket", TICKET], "--keeper must include car7")]
    for role, flag in ("depot", "--address"), ("vehicle", "--modem"), ("member", "--uplinks"), ("robot", "--keeper"):
        for value, cause in (("a\n[node]", "control"), ("a\u00a0", "ASCII"), ("a #b", "#"), ("a ;b", ";"),
                             ("a&bond", "&"), ("a?copies=1", "="), ('"a"', '"'), ("'a'", "'"), (" ", "empty"),
                             ("a" * 100_000, "longer")):
            rows.append(([role, flag, value], flag, cause))
    for role, flag in (("depot", "--ticket"), ("mqtt-depot", "--modem"), ("group-relay", "--uplinks"),
                       ("group-relay", "--keeper"), ("vehicle", "--keeper"), ("keeper", "--address")):
        rows.append(([role, flag, "a"], f"{flag} does not apply to the role {role}"))
    lib.check_rows(world, [(["example", *arguments], USAGE, *words) for arguments, *words in rows])


def test_ticket_leaves_the_process_list(world):
    reader, writer = os.pipe2(os.O_NONBLOCK)
    with contextlib.suppress(BlockingIOError):
        while True:  # a full pipe keeps the program waiting
            os.write(writer, bytes(4096))
    os.set_blocking(writer, True)
    with subprocess.Popen([lib.TWOFOLD, "example", "vehicle", "--ticket", TICKET], stdout=writer) as program:
        os.close(writer)
        try:
            until(Path(f"/proc/{program.pid}/cmdline").read_text, lambda words: "*" * len(TICKET) in words)
        finally:
            os.close(reader)


def test_no_file_asks_for_a_correction(_world):
    for name in release_examples.NAMES:
        assert not re.findall(r"(?m)^# (?:\[|\w+ = ).*|\b(?:Change|Add|Replace) .*", manual.example(name)), name


# -- the manual's lines --


class Host:
    """Runs blocks of the manual in a namespace, with a host name and a home directory of its own."""

    def __init__(self, node, name):
        self.node, self.name, self.home = node, name, Path(node.world.path(name + "-home"))
        self.home.mkdir()
        node.env.update(HOME=str(self.home), PATH=os.path.dirname(lib.TWOFOLD) + os.pathsep + os.environ["PATH"])

    def start(self, script, **more):
        """The program is the script's last command, so a signal reaches that."""
        *first, last = script.replace(" && ", "\n").splitlines()
        script = "\n".join(["hostname " + self.name, *first, "exec " + last])
        return self.node.run("unshare", "--uts", "sh", "-ec", script, cwd=self.home, **more)

    def run(self, script):
        return self.start(script).ends(OK)[0].decode().strip()

    def start_relay(self, script, status="twofold status"):
        relay = self.start(script)
        relay.err.wait_for("event=listening")
        until(lambda: self.start(status).wait() == OK)
        return relay


class Fleet:
    """The five lines of the manual."""

    def __init__(self, site):
        self.server, self.car = Host(site.depot, "server"), Host(site.car, "car7")
        self.acked, self.programs = [], {}
        self.lines = {"depot": manual.block("example depot --address depot.example")}
        self.restart("depot")
        ticket = self.server.run(manual.block("--uses 100"))
        self.lines["vehicle"] = manual.block("example vehicle --ticket TICKET").replace("TICKET", ticket)
        self.restart("vehicle")
        (self.server.home / "store.py").write_text(manual.block("# store.py"))
        enroll, self.lines["backend"] = manual.block("--group backends").splitlines()[1:]
        self.server.run(enroll)
        self.restart("backend")

    def restart(self, party):
        """Kills it first if it runs."""
        if party in self.programs:
            self.programs[party].kill()
        host = self.car if party == "vehicle" else self.server
        start = host.start if party == "backend" else host.start_relay
        self.programs[party] = start(self.lines[party].replace("depot.example", metered_site.DEPOT))

    def publish(self, count, size=1):
        bodies = [str(number).ljust(size).encode() for number in range(len(self.acked), len(self.acked) + count)]
        self.car.start("twofold pub local up/gps", stdin=b"\n".join(bodies) + b"\n").ends(OK)
        self.acked += bodies

    def rows(self):
        try:
            with contextlib.closing(sqlite3.connect(self.server.home / "fleet.db")) as database:
                return database.execute("SELECT channel, body FROM readings ORDER BY rowid").fetchall()
        except sqlite3.OperationalError:  # before the first reading
            return []

    def check_database(self):
        rows = until(self.rows, lambda rows: len(rows) >= len(self.acked))
        assert rows == [("cars/car7/gps", body) for body in self.acked]
        assert self.programs["backend"].is_running()


def check_modem_is_idle(site, fleet):
    count, size = 12, 6000
    fleet.programs["vehicle"].err.wait_match("route=stream verdict=up .*interface=wwan0")
    before = site.lte_bytes()
    for _ in range(count):
        fleet.publish(1, size)
        fleet.check_database()
    assert site.lte_bytes() - before < count * size / 2


def check_backend_only_reads(fleet):
    for words in ("pub billing cars/car7/gps forged", "pub billing ops/car7/results forged", "pub billing cmd/car7 go",
                  "pub billing all go", "pub billing settings x", "pub billing files/all/a x", "pub billing other x",
                  "channel trim billing cars/car7/gps --before 2", "channel close billing cars/car7/gps",
                  "channel delete billing cars/car7/gps"):
        assert "forbidden" in fleet.server.start("twofold " + words).ends(REFUSED)[1], words
    assert "does not accept" in fleet.server.start("twofold forward car7@billing ssh").ends(REFUSED)[1]


def check_backend_runs_beside_commands(fleet):
    fleet.server.run('twofold enroll "$(twofold invite alice --group ops)" --as depot')
    fleet.server.run("twofold pub depot cmd/car7 'return to base'")
    assert fleet.car.run("twofold sub local cmd --from first -n 1 --wait-for-channel") == "return to base"
    fleet.car.run("twofold pub local ops/results done")
    assert fleet.server.run("twofold sub billing 'ops/*' --from first -n 1 -H") == "ops/car7/results\tdone"
    fleet.publish(1)
    fleet.check_database()


def test_five_lines_lose_no_reading_and_spare_the_sim(world):
    with metered_site.open_site(world) as site:
        fleet = Fleet(site)
        check_modem_is_idle(site, fleet)
        site.paths["wlan0"].set("hole 1")
        for party in "vehicle", "depot", "backend":
            stored = len(fleet.rows())
            fleet.publish(15)
            until(fleet.rows, lambda rows, stored=stored: len(rows) > stored)
            fleet.publish(5)
            fleet.restart(party)
        fleet.check_database()
        site.paths["wlan0"].set("hole 0")
        check_backend_runs_beside_commands(fleet)
        check_backend_only_reads(fleet)


def start_relay_and_keeper(site):
    """Returns their host, and the commands with which a member joins."""
    site.east.kill()
    server = Host(site.east, "server")
    server.start_relay(manual.block("> group-relay.conf").replace("RELAY_HOST", group_site.RELAYS))
    server.run(manual.block("example keeper"))
    server.start_relay(manual.block("keeper-data"), "twofold status --data keeper-data")
    ticket = server.run(manual.block("prints YOUR_TICKET"))
    return server, manual.block("--keeper keeper").replace("YOUR_TICKET", ticket)


def hand_over_and_sleep(member, relay):
    until(lambda: member.start("twofold members").out.wait_end(), lambda text: b"has all of this node's" in text)
    relay.kill()


@group_site.on_site(lan=False)
def test_group_with_a_keeper_runs_unedited(site):
    _, join = start_relay_and_keeper(site)
    a, b = (Host(group_site.Member(site, name), name) for name in "ab")
    writer = a.start_relay(join)
    a.run(manual.block("# on a\ntwofold pub"))
    hand_over_and_sleep(a, writer)
    b.start_relay(join.replace("example member", "example robot"))
    assert b.run(manual.block("# on b\ntwofold sub")) == "hello"


@group_site.on_site(lan=False)
def test_file_and_its_report_pass_a_keeper_between_members_that_sleep_in_turn(site):
    server, join = start_relay_and_keeper(site)
    trust = manual.block("&, keepers")
    server.run(trust.replace("-c member.conf", "--data keeper-data").replace("member.conf", "keeper.conf"))
    a, b = (Host(group_site.Member(site, name), name) for name in "ab")
    for member, role in (b, "robot"), (a, "member"):
        relay = member.start_relay(join.replace("example member", "example " + role))
        member.run(trust)
        hand_over_and_sleep(member, relay)

    receive, received = manual.program("receive local 'private/*/files'")
    read_report, report = manual.program("sub local 'private/*/received'")
    wake = join.splitlines()[-1]
    relay = a.start_relay(wake)
    a.run(manual.block("send local to/b/files"))
    a.run("twofold send local all/files survey.csv --as public.csv")
    hand_over_and_sleep(a, relay)
    for copy in "from/a/files", "kept/b/private/a/files":
        assert "max_bytes" not in json.loads(server.run(f"twofold channel info local:7422 {copy} --json")), copy
    relay = b.start_relay(wake)
    assert b.run(receive) == received.strip()
    assert b.run("twofold receive local 'from/*/files' received -n 1") == "received/a/public.csv"
    for name in "survey.csv", "public.csv":
        assert (b.home / "received/a" / name).read_bytes() == (a.home / "survey.csv").read_bytes()
    hand_over_and_sleep(b, relay)
    a.start_relay(wake)
    assert a.run(read_report) == report.strip()


# -- the files of a fleet --


def start_depot(world, sections=""):
    world.write("depot.conf", manual.example("depot") + sections)
    world.write("vehicle.conf", manual.example("vehicle"))
    depot = Node(world, "depot", "depot")
    world.twofold("enroll", depot.invite("ops"), "--as", "depot", "--name", "alice").ends(OK)
    return depot


def info(world, uri, channel):
    return json.loads(world.twofold("channel", "info", uri, channel, "--json").ends(OK)[0])


def read(world, uri, channel, count):
    sub = world.twofold("sub", uri, channel, "--from", "first", "-n", str(count), "--wait-for-channel")
    return sub.ends(OK)[0].decode().split()


def test_vehicle_keeps_undelivered_messages_and_bounds_delivered_ones(world):
    depot = start_depot(world)
    world.write("small.conf", manual.example("vehicle").replace("max_bytes = 256MiB", "max_bytes = 1MiB"))
    ticket, bodies = depot.invite("cars"), [str(number).ljust(50_000, ".") for number in range(80)]
    depot.relay.signal(signal.SIGSTOP)  # so the vehicle has not even enrolled
    car = Node(world, "car7", "small", ticket)
    for channel in "up/video", "ops/logs":
        world.twofold("pub", car.uri, channel, stdin="\n".join(bodies).encode()).ends(OK)
    car.relay.kill()
    car.start()
    depot.relay.signal(signal.SIGCONT)
    for channel, arrived in ("up/video", "cars/car7/video"), ("ops/logs", "ops/car7/logs"):
        assert read(world, "depot", arrived, len(bodies)) == bodies
        until(lambda channel=channel: info(world, car.uri, channel), lambda found: 0 < found["bytes"] < 2**21)


def test_vehicle_refuses_a_channel_until_it_has_a_section(world):
    car = Node(world, "car7", "vehicle", start_depot(world).invite("cars"))
    assert "up/*" in world.twofold("pub", car.uri, "sensors/door", "open").ends(REFUSED)[1]
    with open(car.config, "a", encoding="utf-8") as file:
        file.write('[channel "sensors/*"]\n')
    car.command("reload").succeeds()
    release_examples.check_passes(world, car, "sensors/door", car, "sensors/door")


def test_new_vehicle_skips_earlier_commands_for_all_and_a_parked_one_does_not(world):
    def start_vehicle(number):
        car = Node(world, f"car{number}", "vehicle", depot.invite("cars"))
        until(lambda: info(world, "depot", "all")["cursor_count"] == number)
        return car

    depot = start_depot(world)
    world.twofold("pub", "depot", "all", "unlock").ends(OK)
    world.twofold("pub", "depot", "settings", "slow").ends(OK)
    parked = start_vehicle(1)
    parked.relay.kill()
    world.twofold("pub", "depot", "all", "lock").ends(OK)
    new = start_vehicle(2)
    world.twofold("pub", "depot", "all", "stop").ends(OK)
    parked.start()
    assert read(world, parked.uri, "cmd", 2) == ["lock", "stop"]
    assert read(world, new.uri, "cmd", 1) == ["stop"]
    assert read(world, new.uri, "settings", 1) == ["slow"]


def test_first_command_for_all_reaches_a_vehicle_that_is_parked(world):
    """The channel does not exist when the vehicle enrolls."""
    depot = start_depot(world)
    car = Node(world, "car1", "vehicle", depot.invite("cars"))
    release_examples.check_passes(world, car, "up/gps", depot, "cars/car1/gps")
    release_examples.check_passes(world, depot, "cmd/car1", car, "cmd")
    car.relay.kill()
    world.twofold("pub", "depot", "all", "first").ends(OK)
    car.start()
    assert read(world, car.uri, "cmd", 2) == ["cmd/car1", "first"]


# -- the last release's channel of files --


def test_saved_vehicle_keeps_its_maps_and_their_stored_files_are_received(world):
    """The depot has the printed file, and has kept one section. The earlier sender was a Python example."""
    releases.extract(world.path("release"), "deploy/examples")
    saved = Path(world.path("release/deploy/examples"))
    maps = re.search(r'(?ms)^\[channel "maps"].*?(?=^\[|\Z)', (saved / "depot.conf").read_text("utf-8"))[0]
    depot = start_depot(world, maps)
    world.write("saved.conf", (saved / "vehicle.conf").read_text("utf-8"))
    content = os.urandom(2_500_000)

    def run_example(*arguments):
        python_package.start(world, saved / "large_file.py", *arguments).ends(OK)

    run_example("send", "depot", "maps", world.write("city.map", content))
    for name, binary in ("car1", releases.binary(world)), ("car2", lib.TWOFOLD):
        car = Node(world, name, "saved", depot.invite("cars"), binary)
        release_examples.check_passes(world, car, "up/gps", depot, f"cars/{name}/gps")
        for written, shown in ("cmd/" + name, "cmd"), ("settings", "settings"):
            release_examples.check_passes(world, depot, written, car, shown)
        run_example("receive", car.uri, "maps", name + "-old", "--once")
        world.twofold("receive", car.uri, "maps", name + "-new", "-n", "1").ends(OK)
        for folder in name + "-old", name + "-new":
            assert Path(world.path(folder), "city.map").read_bytes() == content

    world.twofold("send", "depot", "maps", world.write("next.map", "text")).ends(OK)
    taken_over = world.twofold("receive", car.uri, "maps", "car2-old", "-n", "2").ends(OK)[0]
    assert taken_over == b"car2-old/city.map\ncar2-old/next.map\n"


test_saved_vehicle_keeps_its_maps_and_their_stored_files_are_received.hang = releases.BUILD_SECONDS + lib.HANG

lib.main(globals())
