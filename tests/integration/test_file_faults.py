"""With the example files, no partial file ever appears, and each file arrives once a fault has ended.

Links are slowed so that a fault falls within a transfer. The results must be the same if it comes later."""
# sanitizers only in: all
# takes long
import contextlib
import functools
import os
import shutil
import time

import depots
import forwarder
import group_site
import lib
import machine
import manual
import metered_site
import postgres
from file_folders import MB, Folder, make_file, visible_files
from lib import until

MIB = 1 << 20
IN_FLIGHT = 4 * MIB
FRAMING = 1.02  # bytes on a link for each byte of a large file
KBITS = 100_000
PARTIES = "sender", "depot", "vehicle", "receiver"
PATIENT = "--connect-timeout", "never"


class Link:
    """A forwarder to a node."""

    def __init__(self, node):
        self.forwarder = forwarder.Forwarder(node.listen)
        node.world.forwarders.append(self.forwarder)
        self.uri = node.relay.uri_via(self.forwarder)
        self.start_counting()

    def limit(self, kbits):
        for protocol in "tcp", "udp":
            self.forwarder.command(f"{protocol}-rate {kbits}")

    def hold(self):
        self.forwarder.command("stream stall")
        self.forwarder.command("datagram cut")

    def release(self):
        self.forwarder.command("stream flow")
        self.forwarder.command("datagram heal")

    def start_counting(self):
        self.before = self.forwarder.stats()

    def check_bytes(self, payload, most, most_if_late):
        """Returns the bytes of both routes and directions, without the headers of TCP, UDP and IP. A process that is
        late makes the second route carry copies, or a stream start again. So `most` is a limit on time."""
        added = {name: count - self.before[name] for name, count in self.forwarder.stats().items()}
        stream, datagram = (added[f"{route}_up_bytes"] + added[f"{route}_down_bytes"]
                            for route in ("stream", "datagram"))
        assert stream + datagram > payload and stream <= most_if_late, (stream, datagram, most)
        if lib.Pauses.current:
            lib.check_time(stream + datagram <= most, (stream, datagram, most))
        return stream + datagram


def head(node, channel):
    return sum(row["head"] for row in node.admin.status("?limit=1000")["channels"] if row["name"] == channel)


class Depot(depots.Depot):
    """Its public address is that of the vehicles' uplink, or they would learn a way around it."""

    def __init__(self, world, data, store):
        depots.Node.__init__(self, world, data, store + manual.example("depot", "--address", "127.0.0.1"))
        self.uplink = Link(self)
        self.config = store + manual.example("depot", "--address", f"127.0.0.1:{self.uplink.forwarder.port}")
        self.start()


class Car(depots.Node):
    def __init__(self, fleet, name, store):
        self.name, self.uplink = name, fleet.depot.uplink
        ticket = fleet.depot.invite(name, "--group", "cars")
        config = store + manual.example("vehicle", "--ticket", ticket) + f"[node]\nname = {name}\n"
        super().__init__(fleet.world, fleet.place(name), config)
        self.listen = self.relay.address.split("?")[0]
        self.local = "local:" + self.listen.split(":")[1]
        until(lambda: fleet.row(name), lambda row: row.get("joined"))


class Fleet:
    """The manual's depot, an operator and car7. `on_disk` names the folders that are on the world's small disk."""

    def __init__(self, world, server=None, on_disk=(), car_store=depots.DISK):
        self.world, self.server, self.on_disk = world, server, on_disk
        self.depot = Depot(world, self.place("depot"), depots.shared(server.url) if server else depots.DISK)
        self.office = Link(self.depot)
        depots.enroll(world, self.depot.invite("alice", "--group", "ops"), "alice").ends(lib.OK)
        self.operator = "-i", world.key("alice"), self.office.uri
        self.car = Car(self, "car7", car_store)

    def place(self, name):
        return "disk/" + name if name in self.on_disk else name

    def row(self, name):
        rows = self.depot.admin.status().get("fleet", {}).get("peers", [])
        return next((row for row in rows if row.get("name") == name), {})

    def back_up(self):
        if self.server:
            postgres.run(postgres.program("pg_dump"), "-Fc", "-f", self.server.folder + "/backup", self.server.url)
        else:
            self.depot.admin.command("backup", "backup").ends(lib.OK)

    def restore(self):
        self.depot.relay.kill()
        if self.server:
            self.server.sql("DROP SCHEMA twofold CASCADE")
            postgres.run(postgres.program("pg_restore"), "-d", self.server.url, self.server.folder + "/backup")
            self.server.sql(next(code for code in manual.text().split("`") if code.startswith("UPDATE twofold.chan")))
        else:
            shutil.rmtree(self.depot.admin.data + "/store")
            self.depot.admin.command("restore", "backup").ends(lib.OK)
        self.depot.start()


class Way:
    """The commands of one direction. `links` starts with the sender's link and the vehicle's uplink."""

    def __init__(self, fleet, car, folder):
        self.fleet, self.world, self.car = fleet, fleet.world, car
        self.folder = Folder(self.world.path(fleet.place(folder)))
        self.receivers, self.sender, self.files = [], None, ()

    def limit(self, kbits):
        for link in self.links:
            link.limit(kbits)

    def send(self, *files):
        self.folder.announce(*files)
        self.files = files
        self.sender = self.world.twofold("send", *self.target, *(file.path for file in files), *PATIENT)
        return self.sender

    def receive(self):
        self.receivers.append(self.world.twofold("receive", *self.origin, self.folder.path, *self.options, *PATIENT))
        return self.receivers[-1]

    def wait_for(self, *files):
        self.folder.wait_for(self.receivers[-1], self.subfolder, *files)

    def deliver(self, *files):
        self.send(*files).ends(lib.OK)
        self.wait_for(*files)

    def kill(self, party):
        """Only the killed party is started again. The others must continue by themselves."""
        node = {"depot": self.fleet.depot, "vehicle": self.car}.get(party)
        (node.relay if node else self.sender if party == "sender" else self.receivers[-1]).kill()
        self.folder.contents()
        if node:
            node.start()
        elif party == "sender":
            self.send(*self.files)
        else:
            self.receive()

    def check_holds_only(self, *files):
        assert self.folder.contents() == {f"{self.subfolder}/{file.name}": file.sha256 for file in files}


class Down(Way):
    subfolder, options = "all", ("--report", "ops/received")

    def __init__(self, fleet, car=None):
        car = car or fleet.car
        super().__init__(fleet, car, car.name + "-in")
        self.source, self.destination, self.links = fleet.depot, car, [fleet.office, car.uplink]
        self.target, self.origin = (*fleet.operator, "files/all"), (car.local, "files/*")

    def parts_at(self, node, name):
        return head(node, "files/all/" + name)

    def reports(self):
        cat = self.world.twofold("cat", *self.fleet.operator, f"ops/{self.car.name}/rec*")
        return cat.ends(lib.OK)[0].decode().splitlines()

    def wait_reported(self, file):
        until(self.reports, lambda lines: lines[-1:] == [f"ok {file.sha256[:12]} all/{file.name}"])


class Up(Way):
    subfolder, options = "car7", ()

    def __init__(self, fleet):
        super().__init__(fleet, fleet.car, "uploads")
        cable = Link(fleet.car)
        self.source, self.destination, self.links = fleet.car, fleet.depot, [cable, fleet.car.uplink, fleet.office]
        self.target, self.origin = (cable.uri, "ops/files"), (*fleet.operator, "ops/*/files")

    def parts_at(self, node, _name):
        return head(node, "ops/files" if node is self.car else "ops/car7/files")


def watch(look, count):
    """Like until(), but it does not slow down, which would let a transfer end first."""
    seen = None
    with lib.waiting(lambda: f"for {count} parts; there were {seen}"):
        while (seen := look()) < count:
            time.sleep(0.02)


def wait_for_parts(way, node, name, count):
    watch(lambda: way.parts_at(node, name), count)


def add_tests(name, check, long=(), is_timed=False, **arguments):
    """Makes two tests of check(world, server, ...). `long` names the stores on which the test is long."""
    embedded = functools.partial(check, server=None, **arguments)
    shared = postgres.with_servers(lambda world, start: check(world, start(), **arguments))
    for store, test in ("embedded", embedded), ("postgres", shared):
        test.is_timed = is_timed
        globals()[f"test_{name}_{store}"] = lib.long(test) if store in long else test


BOTH = "embedded", "postgres"


def check_kills(world, server, direction, parts, has_udp):
    """Each kill comes so late that a transfer which started again would exceed the limits. A relay that waits for its
    disk holds parts beyond those in flight. Without UDP, all bytes count on a busy machine too."""
    way = direction(Fleet(world, server))
    way.limit(KBITS)
    for link in () if has_udp else way.links:
        link.forwarder.command("datagram cut")
    way.receive()
    files = [make_file(world, party + ".bin", parts * MB) for party in PARTIES]
    for party, file in zip(PARTIES, files):
        stored = way.parts_at(way.source, file.name)
        links = [way.car.uplink] if has_udp else way.links[:2]
        for link in links:
            link.start_counting()
        way.send(file)
        wait_for_parts(way, way.source if party == "sender" else way.destination, file.name, stored + parts * 2 // 3)
        way.kill(party)
        assert way.sender.ends(lib.OK)[0].decode().split()[1:] == [file.sha256[:12], file.name]
        way.wait_for(file)
        most = FRAMING * file.size + IN_FLIGHT
        extra = [link.check_bytes(file.size, most, most + IN_FLIGHT) - file.size for link in links]
        print(f"    {party} killed: the links carried {extra} bytes more than the file")
        assert way.parts_at(way.source, file.name) == way.parts_at(way.destination, file.name) == stored + parts
    way.check_holds_only(*files)


add_tests("download_continues_after_each_kill", check_kills, ["postgres"], direction=Down, parts=15, has_udp=False)
add_tests("upload_continues_after_each_kill", check_kills, ["postgres"], direction=Up, parts=15, has_udp=False)
add_tests("large_download_continues_after_each_kill", check_kills, BOTH, is_timed=True, direction=Down, parts=30,
          has_udp=True)
add_tests("large_upload_continues_after_each_kill", check_kills, BOTH, is_timed=True, direction=Up, parts=30,
          has_udp=True)


@lib.long
def test_earlier_version_stays_whole_until_the_next_has_arrived(world):
    way = Down(Fleet(world))
    old, abandoned, new = (make_file(world, "fw.img", size, size) for size in (MB + 1, 8 * MB, 2 * MB + 1))
    way.receive()
    way.deliver(old)
    way.limit(KBITS // 2)
    way.send(abandoned)
    wait_for_parts(way, way.car, "fw.img", 2 + 3)
    way.sender.kill()
    way.kill("receiver")
    way.kill("vehicle")
    assert "all/fw.img" in way.folder.contents()
    way.deliver(new)
    way.wait_reported(new)
    way.check_holds_only(new)
    assert not [line for line in way.reports() if not line.startswith("ok ")]


def check_snapshots(world, server):
    way, count = Up(Fleet(world, server)), 1000
    way.limit(KBITS // 8)
    files = [make_file(world, f"{number:04}.jpg", 20_000) for number in range(count)]
    way.car.uplink.start_counting()
    way.receive()
    way.send(*files)
    for number, party in enumerate(PARTIES, 1):
        wait_for_parts(way, way.source if party == "sender" else way.destination, "", number * count // 5)
        way.kill(party)
    way.sender.ends(lib.OK)
    way.wait_for(*files)
    way.check_holds_only(*files)
    assert way.parts_at(way.source, "") == way.parts_at(way.destination, "") == count
    size = sum(file.size for file in files)
    wire = way.car.uplink.check_bytes(size, 1.15 * size, 1.5 * size) / size
    print(f"    the uplink carried {wire:.3f} times the files")


add_tests("snapshots_arrive_once_through_kills", check_snapshots, BOTH, is_timed=True)


def check_fetches_only(way, files, reports):
    way.wait_for(*files)
    way.check_holds_only(*files)
    size = sum(file.size for file in files)
    wire = way.car.uplink.check_bytes(size, 1.05 * size, 1.5 * size) / size
    print(f"    {way.car.name}'s uplink carried {wire:.3f} times the newest files")
    lines = until(way.reports, lambda lines: len(lines) >= reports)
    assert [line.split()[0] for line in lines] == ["ok"] * reports
    row = until(lambda: way.fleet.row(way.car.name), lambda row: row["state"] == "up" and not row.get("waiting"))
    assert not (row.get("missed") or row.get("lost") or row.get("warnings")), row
    assert not way.car.relay.events("bridge_lost")


def check_versions(world, server, size):
    fleet = Fleet(world, server)
    absent = Down(fleet)
    city, *versions = make_file(world, "city.map", size // 3), *(make_file(world, "fw.img", size, n) for n in range(6))
    absent.receive()
    absent.deliver(versions[0])
    absent.wait_reported(versions[0])
    absent.car.relay.kill()
    for file in city, *versions[1:]:
        absent.send(file).ends(lib.OK)
    newest = city, versions[-1]
    fleet.depot.uplink.start_counting()
    absent.car.start()
    check_fetches_only(absent, newest, reports=3)
    absent.car.relay.kill()
    fleet.depot.uplink.start_counting()
    new = Down(fleet, Car(fleet, "car8", depots.DISK))
    new.folder.announce(*newest)
    new.receive()
    check_fetches_only(new, newest, reports=2)
    assert not fleet.depot.relay.events("pull_missed")


add_tests("absent_and_new_vehicle_fetch_only_the_newest_version", check_versions, ["embedded"], size=2_500_000)
add_tests("absent_and_new_vehicle_fetch_only_the_newest_large_version", check_versions, BOTH, is_timed=True,
          size=30 * MB)


@contextlib.contextmanager
def disk_filled(world, free):
    """Another program takes all but `free` bytes of the small disk."""
    space = os.statvfs(world.path("disk"))
    with open(world.path("disk/filler"), "wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, space.f_bavail * space.f_frsize - free)
    yield
    os.unlink(world.path("disk/filler"))


def check_full_relay(world, direction, name):
    with machine.small_disk(world, 64 * MB):
        way = direction(Fleet(world, on_disk=[name]))
        node, file = way.fleet.depot if name == "depot" else way.car, make_file(world, "data.bin", 8 * MB)
        with disk_filled(world, 4 * MB):
            if way.destination is not node:
                way.car.uplink.hold()  # or delivered parts would make room
            way.send(file)
            if direction is Down and node is way.car:  # a pull waits before the disk is full
                until(lambda: node.admin.status()["store"].get("short_of_room"))
            else:
                node.relay.err.wait_for("event=store_not_writable")
            assert way.parts_at(node, file.name) < file.size // MB
            way.car.uplink.release()
            way.receive()
        way.sender.ends(lib.OK)
        way.wait_for(file)
        way.check_holds_only(file)


def check_full_folder(world, direction):
    with machine.small_disk(world, 16 * MB):
        way = direction(Fleet(world, on_disk=["car7-in", "uploads"]))
        old, new = make_file(world, "data.bin", 1000), make_file(world, "data.bin", 4 * MB, 2)
        receiver = way.receive()
        way.deliver(old)
        with disk_filled(world, 2_500_000):
            way.send(new).ends(lib.OK)
            assert "No space left" in receiver.ends(lib.NEGATIVE)[1]
            assert "No space left" in way.receive().ends(lib.NEGATIVE)[1]
            way.check_holds_only(old)
        way.receive()
        way.wait_for(new)


def check_small_store(world, direction, name):
    with machine.small_disk(world, 32 * MB):
        way = direction(Fleet(world, on_disk=[name]))
        way.receive()
        way.deliver(make_file(world, "data.bin", 50 * MB))


for way_name, way_class in ("download", Down), ("upload", Up):
    globals()[f"test_{way_name}_waits_for_room_in_the_folder"] = functools.partial(
        check_full_folder, direction=way_class)
    for node_name in "depot", "car7":
        globals()[f"test_{way_name}_waits_for_room_at_{node_name}"] = functools.partial(
            check_full_relay, direction=way_class, name=node_name)
        if (way_class, node_name) != (Down, "depot"):  # the depot keeps each download
            globals()[f"test_{way_name}_is_larger_than_the_disk_of_{node_name}"] = lib.long(functools.partial(
                check_small_store, direction=way_class, name=node_name))


@lib.long
@postgres.with_servers
def test_files_wait_for_room_in_postgres(world, start):
    fleet = Fleet(world, start())
    ways, files = [Down(fleet), Up(fleet)], [make_file(world, name, 40 * MB) for name in ("fw.img", "app.log")]
    fleet.depot.start("[store]\nmax_size = 32MiB\n")
    for way, file in zip(ways, files):
        way.send(file)
    until(fleet.depot.admin.status, lambda status: not status["ready"])
    fleet.depot.start()
    for way, file in zip(ways, files):
        way.receive()
        way.sender.ends(lib.OK)
        way.wait_for(file)
        way.check_holds_only(file)


def check_uploads_refill(world, server):
    """The backup ends within the first file. The receiver has that one, but not the second, before the restore."""
    fleet = Fleet(world, server)
    way = Up(fleet)
    files = [make_file(world, f"{number}.log", 4 * MB) for number in range(3)]
    way.car.uplink.limit(KBITS // 2)
    way.receive()
    way.send(files[0])
    wait_for_parts(way, fleet.depot, "", 2)
    way.car.uplink.hold()
    fleet.back_up()
    way.car.uplink.release()
    way.sender.ends(lib.OK)
    way.wait_for(files[0])
    way.receivers[-1].kill()
    way.send(*files[1:]).ends(lib.OK)
    for file in files:
        os.unlink(file.path)
    wait_for_parts(way, fleet.depot, "", 10)
    fleet.restore()
    way.receive()
    way.wait_for(*files)
    fleet.restore()
    files.append(make_file(world, "last.log", 1000))
    way.deliver(files[-1])
    way.check_holds_only(*files)


def check_download_is_sent_again(world, server):
    """After each restore, the parts get seqs that the vehicle has seen with other contents."""
    fleet = Fleet(world, server)
    way = Down(fleet)
    old, lost, other = (make_file(world, "fw.img", 2 * MB + 1, version) for version in range(3))
    way.receive()
    way.deliver(old)
    fleet.back_up()
    way.deliver(lost)
    for file in other, lost:
        fleet.restore()
        way.deliver(file)
        way.wait_reported(file)
    way.check_holds_only(lost)


def back_up_within(fleet, file):
    """Starts a download, and returns when the vehicle has more of its parts than the backup."""
    way = Down(fleet)
    fleet.office.limit(KBITS // 2)
    way.receive()
    way.send(file)
    wait_for_parts(way, fleet.depot, file.name, 2)
    fleet.office.hold()
    fleet.back_up()
    fleet.office.release()
    wait_for_parts(way, way.car, file.name, 5)
    return way


def check_download_continues(world, server):
    """The sender runs on, and must not report success for a file that the depot lacks."""
    fleet, file = Fleet(world, server), make_file(world, "fw.img", 12 * MB)
    way = back_up_within(fleet, file)
    fleet.office.hold()
    was_stored = way.parts_at(fleet.depot, file.name) == file.size // MB
    fleet.restore()
    fleet.office.limit(0)
    fleet.office.release()
    if way.sender.wait() != lib.OK or was_stored:
        assert was_stored or "again" in way.sender.ends(lib.NEGATIVE)[1]
        way.send(file).ends(lib.OK)
    way.wait_for(file)
    way.check_holds_only(file)


def check_download_is_resumed(world, server):
    fleet, file = Fleet(world, server), make_file(world, "fw.img", 8 * MB)
    way = back_up_within(fleet, file)
    way.sender.kill()
    fleet.restore()
    way.deliver(file)
    new = Down(fleet, Car(fleet, "car8", depots.DISK))
    new.folder.announce(file)
    new.receive()
    new.wait_for(file)


add_tests("uploads_refill_a_restored_depot", check_uploads_refill, ["postgres"])
add_tests("download_that_is_sent_again_after_a_restore_arrives", check_download_is_sent_again, ["embedded"])
add_tests("download_that_is_sent_during_a_restore_arrives", check_download_continues, ["postgres"])
add_tests("download_that_is_resumed_after_a_restore_arrives", check_download_is_resumed, BOTH)


def disk_bytes(*folders):
    total = 0
    for parent, _, names in (entry for folder in folders for entry in os.walk(folder)):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(os.path.join(parent, name)).st_blocks * 512
    return total


@lib.long
@lib.timed
def test_download_takes_little_more_of_the_card_than_its_size(world):
    """Parts pile up in the store whenever the receiver is slower than the link."""
    way, file = Down(Fleet(world, car_store="")), make_file(world, "fw.img", 300 * MB)
    way.car.uplink.limit(KBITS)
    way.receive()
    way.send(file)
    sizes = []
    until(lambda: sizes.append(disk_bytes(way.car.admin.data, way.folder.path)) or visible_files(way.folder.path))
    way.wait_for(file)
    extra = (max(sizes) - file.size) / MIB
    print(f"    the peak was {extra:.0f} MiB more than the file")
    lib.check_time(extra <= 100, extra)


@lib.long
def test_files_wait_for_wifi_and_spare_the_sim(world):
    """Readings and commands pass meanwhile, so the vehicle is online."""
    def exchange_messages():
        site.on_car("pub", "up/gps", "here").ends(lib.OK)
        site.operator("pub", "depot", "cmd/car1", "stop").ends(lib.OK)
        until(lambda: head(site.depot, "cars/car1/gps") == head(site.car, "up/gps"))
        until(lambda: head(site.car, "cmd") == head(site.depot, "cmd/car1"))

    with metered_site.open_site(world) as site:
        site.start()
        site.unplug("wlan0")
        down, up = make_file(world, "fw.img", 30 * MB), make_file(world, "app.log", 30 * MB)
        on_car, in_office = Folder(world.path("in")), Folder(world.path("uploads"))
        on_car.announce(down)
        in_office.announce(up)
        receivers = site.on_car("receive", "files/*", on_car.path), site.operator(
            "receive", "depot", "ops/*/files", in_office.path)
        exchange_messages()
        before = site.lte_bytes()
        site.operator("send", "depot", "files/all", down.path).ends(lib.OK)
        site.on_car("send", "ops/files", up.path).ends(lib.OK)
        for _ in range(3):
            exchange_messages()
        waiting = site.lte_bytes() - before
        assert on_car.contents() == in_office.contents() == {}
        site.plug("wlan0")
        on_car.wait_for(receivers[0], "all", down)
        in_office.wait_for(receivers[1], "car1", up)
        total = site.lte_bytes() - before
        print(f"    the SIM carried {waiting} bytes while the files waited, and {total} until they had arrived")
        assert total <= (down.size + up.size) / 1000


@lib.long
@group_site.on_site(lan=False, delay=1)
def test_file_passes_a_keeper_through_kills(site):
    """Ann and Bob are never up together."""
    def wait_for_copy(member, count):
        watch(lambda: max((row["head"] for row in member.admin.status()["channels"]), default=0), count)

    def receive():
        return bob.client("receive", "private/*/files", folder.path, "--report", "to/*/received", *PATIENT)

    printed = manual.example("member", "--ticket", site.ticket, "--keeper", "keeper")
    site.member_file = printed.replace("read = {peer}\n", "read = {peer}, keepers\n") + depots.DISK
    ann, bob, keeper = site.add("ann", "bob", "keeper")
    for path in site.lab.paths:
        path.set(f"rate {KBITS}")
    parts = 30
    folder, file = Folder(site.world.path("in")), make_file(site.world, "a.pdf", parts * MB)
    folder.announce(file)
    bob.kill()
    ann.client("send", "to/bob/files", file.path).ends(lib.OK)
    for count, member in (parts // 3, keeper), (parts * 2 // 3, ann):
        wait_for_copy(keeper, count)
        member.start()
    wait_for_copy(keeper, parts)
    ann.kill()
    bob.start()
    receiver = receive()
    for count, member in (parts // 3, keeper), (parts * 2 // 3, bob):
        wait_for_copy(bob, count)
        member.start()
    receiver.kill()
    folder.wait_for(receive(), "ann", file)
    assert list(folder.contents()) == ["ann/a.pdf"]
    ann.start()
    assert ann.read("private/bob/received", 1) == [f"ok {file.sha256[:12]} ann/a.pdf"]


lib.main(globals())
