"""A vehicle whose store is full, damaged or read-only, and which nobody can visit."""
# sanitizers only in: all
import getpass
import os
import pathlib
import re
import socket
import subprocess

import admin
import field
import lib
import manual
import machine
from lib import until

ROOT = pathlib.Path(__file__).resolve().parents[2]

DEPOT = """\
[store]
kind = memory
[channel "cars/{peer}/*"]
write = {peer}
read = group:ops
[channel "cmd/{peer}"]
read = {peer}
write = group:ops
"""
VEHICLE = """\
[node]
accept = local
[store]
{store}
[peer "depot"]
ticket = {ticket}
join = yes
[mqtt]
address = 127.0.0.1:0
anonymous = yes
[topic "gps"]
channel = up/mqtt
[bridge "fleet"]
peer = depot
push = up/* cars/{{self}}/*
pull = cmd/{{self}} cmd
{more}
"""
SMALL = "segment_size = 256KiB\n"
DELETES = "when_full = delete_sent\n"
ONE_MEGABYTE = DELETES + "kind = memory\n[limits]\nstore_bytes = 1MiB"


class Fleet:
    def __init__(self, world, store, more=""):
        self.world, self.admin, self.at_depot = world, admin.Admin(world, "disk/car"), admin.Admin(world, "depot")
        self.depot = world.relay("-c", world.write("depot.conf", DEPOT), allow=(), data="depot")
        world.twofold("enroll", self.invite("alice", "--group", "ops"), "--as", "depot").ends(lib.OK)
        self.ticket = self.invite("car7")
        self.configure(store, more)
        self.start()

    def invite(self, *arguments):
        return self.at_depot.command("invite", *arguments).ends(lib.OK)[0].decode().strip()

    def configure(self, store, more=""):
        self.config = self.world.write("car.conf", VEHICLE.format(store=store, ticket=self.ticket, more=more))

    def start(self):
        self.car = self.world.relay("-c", self.config, allow=(), data="disk/car")
        self.car.uri = self.car.uri.partition("?")[0]
        self.car.err.wait_for("event=session_started")

    def pub(self, channel, count):
        return self.world.pub(self.car.uri, channel, "--count", str(count), "--size", "20000")

    def sub(self, channel, *options):
        return self.world.twofold("sub", "-i", self.world.key("sub"), self.car.uri, channel, *options)

    def first(self, channel):
        return machine.info(self.world, self.car, channel)["first"]

    def wait_sent(self, count):
        wanted = {"sent": count, "backlog": 0, "lost": 0, "expired": 0}
        until(lambda: self.admin.status()["bridges"][0]["push"], lambda counts: counts == {**counts, **wanted})

    def wait_held(self, reason):
        until(lambda: self.admin.status()["delete_sent"]["reason"], lambda text: reason in text)


def test_full_disk_deletes_only_sent_messages(world):
    with machine.small_disk(world, "6m"):
        fleet = Fleet(world, SMALL + DELETES)
        fleet.pub("notes", 5).succeeds()
        fleet.pub("up/img", 500).ends(lib.OK)
        fleet.wait_sent(500)
        assert fleet.first("notes") == 1 < fleet.first("up/img") <= 500
        assert fleet.admin.metrics()["store_sent_deleted_total"] > 0


def test_largest_channel_gives_way_first(world):
    fleet = Fleet(world, ONE_MEGABYTE)
    fleet.pub("up/gps", 2).succeeds()
    for count in range(4, 81, 4):  # a backlog that filled the store would leave only up/gps to delete
        fleet.pub("up/img", 4).ends(lib.OK)
        fleet.wait_sent(2 + count)
    assert fleet.first("up/gps") == 1 < fleet.first("up/img")


def test_keys_of_deleted_messages_do_not_stay_for_ever(world):
    clock = machine.control(world)
    fleet = Fleet(world, ONE_MEGABYTE)
    assert not machine.is_duplicate(world, fleet.car, "old", "up/img")
    fleet.wait_sent(1)
    clock.passed_s = 8 * machine.DAY
    assert [machine.is_duplicate(world, fleet.car, name, "up/img") for name in ("old", "new")] == [True, False]
    fleet.pub("up/img", 60).ends(lib.OK)
    assert [machine.is_duplicate(world, fleet.car, name, "up/img") for name in ("old", "new")] == [False, True]


def test_cursors_keep_their_messages(world):
    fleet = Fleet(world, ONE_MEGABYTE)
    fleet.pub("up/gps", 1).succeeds()
    fleet.sub("up/*", "--durable", "logger", "--from", "first", "-n", "1").succeeds()
    pub = fleet.pub("up/img", 70)
    fleet.wait_held("up/img waits for a durable pattern")
    fleet.sub("up/*", "--durable", "logger", "-n", "2").succeeds()
    fleet.wait_held('up/img waits for the cursor "logger"')
    assert "nothing can be deleted: up/img" in fleet.admin.command("status").out.wait_end().decode()
    assert fleet.first("up/img") == 3
    fleet.sub("up/*", "--durable", "logger", "-n", "68").succeeds()
    pub.ends(lib.OK)


def test_mqtt_session_keeps_its_messages(world):
    fleet = Fleet(world, ONE_MEGABYTE)
    port = fleet.car.err.wait_match(r"gateway=mqtt .*?:(\d+)")[1].decode()
    at = ["-p", port, "-q", "1", "-t", "gps"]
    sub = [field.tool("mosquitto_sub"), *at, "-c", "-i", "sleeper"]
    field.run(*sub, "-E")
    world.programs.append(lib.Program(["mosquitto_pub", *at, "-m", "x" * 20000, "--repeat", "70"]))
    fleet.wait_held('up/mqtt waits for the offline MQTT session "sleeper"')
    assert fleet.first("up/mqtt") == 1
    assert field.run(*sub, "-C", "70", "-F", "%l").split() == ["20000"] * 70


def test_every_push_must_have_delivered(world):
    fleet = Fleet(world, ONE_MEGABYTE, "push = up/img elsewhere")
    pub = fleet.pub("up/img", 70)
    fleet.wait_held("up/img waits for its bridge")
    assert fleet.first("up/img") == 1
    fleet.configure(ONE_MEGABYTE)
    fleet.admin.command("reload").ends(lib.OK)
    pub.ends(lib.OK)


def service(port):
    return f'[service "ssh"]\naddress = tcp:127.0.0.1:{port}\nallow = group:ops@depot'


def files_of(store):
    return {path: hash(path.read_bytes()) for path in store.rglob("*") if path.is_file()}


def check_damage(world, spoil, cause, mend):
    store = pathlib.Path(world.path("disk/car/store"))
    with socket.create_server(("127.0.0.1", 0)) as server:
        fleet = Fleet(world, SMALL + "on_damage = continue", service(server.getsockname()[1]))
        world.pub(fleet.car.uri, "notes", "kept").succeeds()
        assert "in use" in world.twofold("relay", "-c", fleet.config, "--data", "disk/car").err.wait_end().decode()
        fleet.car.kill()
        spoil(store)
        before = files_of(store)
        world.twofold("pub", "depot", "cmd/car7", "stop").succeeds()
        fleet.start()
        fleet.car.err.wait_match(f"event=store_failed .*{cause}")
        forward = world.twofold("forward", "car7@depot", "ssh", stdin=subprocess.PIPE)
        with server.accept()[0] as connection:
            connection.sendall(b"hello\n")
            forward.out.wait_for("hello")
    assert "unavailable" in world.pub(fleet.car.uri, "notes", "refused", "--retry-limit", "1s").ends(lib.NEGATIVE)[1]
    assert files_of(store) == before, files_of(store).items() ^ before.items()
    mend()
    machine.stop(fleet.car)
    fleet.start()
    assert fleet.sub("notes", "--from", "first", "-n", "1").ends(lib.OK)[0] == b"kept\n"
    assert fleet.sub("cmd", "--from", "first", "-n", "1").ends(lib.OK)[0] == b"stop\n"


def test_damaged_store_still_offers_services(world):
    check_damage(world, lambda store: (store / "index.db").write_bytes(b""), "index.db",
                 lambda: world.twofold("store", "repair", "--data", "disk/car").ends(lib.OK))


def test_read_only_disk_still_offers_services(world):
    def remount(mode):
        field.run("mount", "-o", "remount," + mode, world.path("disk"))

    with machine.small_disk(world, "6m"):
        check_damage(world, lambda store: remount("ro"), "Read-only", lambda: remount("rw"))


def test_vehicle_cannot_create_a_name_that_leaves_its_folder(world):
    fleet = Fleet(world, "kind = memory")
    names = {"up/../car10/gps": "stalled", "up/.": "stalled", "up/.../a..b/.c": "running"}
    for name in names:
        fleet.pub(name, 1).succeeds()
    bridge = until(lambda: fleet.admin.status()["bridges"][0], lambda b: (b["stalled"], b["push"]["sent"]) == (2, 1))
    assert {row["source"]: row["state"] for row in bridge["channels"] if row["source"] in names} == names
    assert "level . or .." in bridge["reason"]


def test_rsync_recipe_continues_after_a_restart(world):
    key, source, size = world.path("ssh"), pathlib.Path(world.path("drive.bag")), 3_000_000
    field.tool("rsync")
    field.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    text = f"ListenAddress 127.0.0.1:{port}\nHostKey {key}\nPidFile none\nAuthorizedKeysFile {key}.pub\nStrictModes no"
    os.makedirs("/run/sshd", 0o755, exist_ok=True)  # sshd's empty chroot
    world.programs.append(lib.Program([field.tool("sshd"), "-D", "-e", "-f", world.write("sshd.conf", text)]))
    world.programs[-1].err.wait_for("listening")
    fleet = Fleet(world, "kind = memory", service(port))
    source.write_bytes(os.urandom(size))
    inbox = pathlib.Path(world.path("inbox"))
    inbox.mkdir()
    login = f"-F none -i {key} -l {getpass.getuser()} -oStrictHostKeyChecking=no -oUserKnownHostsFile=/dev/null"
    ssh, recipe = manual.block("rsync --partial").splitlines()
    ssh = ssh.replace("twofold", lib.TWOFOLD).replace("ssh", f"exec ssh {login}", 1)
    world.programs.append(lib.Program(["sh", "-c", ssh], env=world.env))
    assert b"load average" in world.programs[-1].ends(lib.OK)[0]
    recipe = recipe.replace("twofold", lib.TWOFOLD).replace("/var/log", world.folder).replace("'ssh", f"'ssh {login}")

    def rsync(option):
        world.programs.append(lib.Program(["sh", "-c", f"cd {inbox} && exec {recipe} {option}"], env=world.env))
        return world.programs[-1]

    first = rsync("--bwlimit=100")
    until(lambda: any(path.stat().st_size > 0 for path in inbox.iterdir()))
    fleet.car.kill()
    fleet.start()
    assert first.wait() != 0
    assert re.search(rb"Matched data: [1-9]", rsync("--stats").ends(lib.OK)[0])
    assert (inbox / source.name).read_bytes() == source.read_bytes()


lib.main(globals())
