"""Who may do what, under each example file and under files that have lost their rules. The Unix users are made up, in
a mount namespace of the relay, so these tests need root."""
# sanitizers only in: all
import base64
import hashlib
import os
import shutil
import signal
import subprocess

from mqtt import wire
from websocket import raw

import lib
import postgres
import releases

UIDS = {"root": 0, "ann": 61001, "bob": 61002, "eve": 61003, "staff": 61004, "unnamed": 61005}
ACCOUNTS = "".join(f"{name}:x:{uid}:{61100 if name == 'staff' else uid}::/:/bin/false\n"
                   for name, uid in UIDS.items() if name != "unnamed")
CLIENTS = "ann-clients:x:61100:bob\n"
OWNER = "[node]\naccept = owner\n"
LOCAL = "[node]\naccept = local\n"
WRITERS = '[channel "c"]\nread = group:ops\nwrite = any\n'

# Ann runs the relay, and bob is in ann-clients. Each caller is a Unix user and a key. The keys car and op are enrolled
# in the access groups cars and ops, and alice in none. `token` names no channel, and `scoped` names that of the row.
CALLERS = {"owner": ("ann", "new"), "root": ("root", "new"), "member": ("bob", "new"), "other": ("eve", "new"),
           "car": ("ann", "car"), "op": ("eve", "op"), "alice": ("eve", "alice"), "removed": ("eve", "removed")}
# r: read, w: write, m: manage, .: connects without rights, -: is refused, x: there is no such user.
TABLE = """
file          channel     owner root member other car op  alice removed token scoped mqtt
depot         cars/car/a  -     -    -      -     w   rm  .     -       .     .      .
depot         all         -     -    -      -     r   rwm .     -       .     .      .
depot         files/all/a -     -    -      -     r   rwm .     -       .     .      .
depot         files/car/a -     -    -      -     r   rwm .     -       .     .      .
depot         files/bus/a -     -    -      -     .   rwm .     -       .     .      .
mqtt-depot    ops/car/a   -     -    -      -     w   rm  .     -       .     .      .
mqtt-depot    fleet/data  -     -    -      -     w   rm  .     -       .     .      r
mqtt-depot    settings    -     -    -      -     r   rm  .     -       .     .      rw
group-relay   c           -     -    -      -     .   m   .     -       .     .      .
vehicle       cmd         rwm   rwm  rwm    -     .   .   .     -       .     .      .
mqtt-vehicle  up/data     rwm   rwm  rwm    -     rw  rw  rw    -       rw    rw     rw
mqtt-vehicle  files/all/a rm    rm   rm     -     r   r   r     -       r     r      r
member        inbox/ann   rwm   rwm  rwm    -     .   .   .     -       .     .      .
robot         api/door    rwm   rwm  rwm    -     .   .   .     -       .     .      .
keeper        private/a/b rwm   rwm  rwm    -     .   .   .     -       .     .      .
no-file       c           -     -    -      -     .   .   rwm   -       .     rw     x
empty         c           -     -    -      -     .   .   rwm   -       .     rw     x
cut-off       cars/car/a  -     -    -      -     .   .   rwm   -       .     rw     rw
local         c           wm    wm   wm     wm    w   rw  w     wm      w     w      w
none          c           rm    rm   rm     -     r   r   r     -       r     r      r
"""
TOPICS = {"fleet/data": "cars/car/speed", "settings": "set/rate", "up/data": "speed"}  # others get a section


def example(world, name):
    return world.twofold("example", name).succeeds().decode()


def text_of(world, name):
    """None: the relay runs without a file."""
    others = {"no-file": None, "empty": "", "cut-off": example(world, "depot").partition("\n[channel")[0],
              "local": LOCAL + WRITERS, "none": OWNER + '[channel "c"]\nread = any\nwrite = none\n'}
    return others[name] if name in others else example(world, name)


class Machine:
    """A folder that all the users can enter, and ann's relay in it."""

    def __init__(self, world, *store):
        if os.geteuid() != 0 or subprocess.run(["unshare", "-m", "true"], check=False).returncode != 0:
            raise lib.Skip("it needs root and mount namespaces")
        self.world, self.store, self.relay, self.starts = world, store, None, 0
        self.data, self.listen = "ann/relay", "127.0.0.1:0"
        os.chmod(world.folder, 0o755)
        self.program = shutil.copy(lib.TWOFOLD, world.folder)
        self.write("passwd", ACCOUNTS)
        self.write("group", CLIENTS)
        for name, uid in UIDS.items():
            os.mkdir(world.path(name))
            os.chown(world.path(name), uid, uid)

    def write(self, name, text):
        os.chmod(self.world.write(name, text), 0o644)
        return self.world.path(name)

    def command(self, user, *words):
        ids = (f"--reuid={UIDS[user]}", f"--regid={UIDS[user]}", "--clear-groups")
        return ["setpriv", *ids, "env", "HOME=" + self.world.path(user), *words]

    def run(self, user, *arguments, key=None, program=None):
        identity = ("-i", self.key(user, key)) if key else ()
        command = self.command(user, program or self.program, *arguments, *identity)
        self.world.programs.append(lib.Program(command, env=self.world.env, cwd=self.world.folder))
        return self.world.programs[-1]

    def key(self, user, name):
        path = self.world.path(f"{user}/{name}.key")
        if not os.path.exists(path):
            os.chown(shutil.copy(self.world.key(name), path), UIDS[user], UIDS[user])
        return path

    def admin(self, *arguments):
        return self.run("ann", *arguments, "--data", self.world.path(self.data)).ends(lib.OK)[0].decode().strip()

    def start(self, text, *options, wrapper=()):
        file = ("-c", self.write("relay.conf", text)) if text is not None else ()
        mounts = f'cd {self.world.folder}; mount --bind passwd /etc/passwd; mount --bind group /etc/group; exec "$@"'
        words = self.command("ann", *wrapper, self.program, "relay", *file, "--data", self.world.path(self.data),
                             "--listen", self.listen, "--print-uri", *self.store, *options)
        self.relay = lib.Program(["unshare", "-m", "sh", "-ec", mounts, "sh", *words], env=self.world.env)
        self.world.programs.append(self.relay)
        self.relay.out.wait_lines(1)
        self.uri = self.relay.out.text().splitlines()[0].partition("?")[0]
        return self

    def stop(self):
        self.relay.signal(signal.SIGTERM)
        self.relay.ends(lib.OK)

    def reload(self, text):
        self.write("relay.conf", text)
        self.admin("reload")

    def port_of(self, gateway):
        return int(self.relay.err.wait_match(rf"event=listening gateway={gateway} address=\S+:(\d+)\s")[1])

    def enroll(self, name, *options):
        self.admin("invite", name, "--key", self.world.id(name), *options)

    def rights_of_key(self, user, key, channel):
        tries = {"r": ("cat", self.uri, channel), "w": ("pub", self.uri, channel, "x"),
                 "m": ("channel", "trim", self.uri, channel, "--before", "1")}
        programs = {right: self.run(user, *words, key=key) for right, words in tries.items()}
        assert all(program.wait() in (lib.OK, lib.REFUSED) for program in programs.values())
        if all("refused by" in program.err.text() for program in programs.values()):
            return "-"
        return "".join(right for right, program in programs.items() if program.wait() == lib.OK) or "."

    def rights_of_token(self, channel, *options):
        client = raw.Raw(self.port_of("websocket")).upgraded()
        token = self.admin("token", "carl", *options)
        answer = client.send({"type": "hello", "conversationId": channel, "token": token}).json()
        if answer["type"] != "welcome":
            return "."
        client.send({"type": "text", "clientId": os.urandom(8).hex(), "data": {"text": "x"}})
        while (outcome := client.json()["type"]) not in ("ack", "error"):
            pass
        return "r" * answer["data"]["capabilities"].get("read", True) + "w" * (outcome == "ack")

    def rights_of_mqtt_user(self, topic):
        client = wire.Connection(self.port_of("mqtt")).connect(username="backend", password="secret")
        client.send(wire.publish(5, topic, "x", qos=1))
        writes = client.expect(wire.PUBACK).reason < 0x80
        client.send(wire.packet(wire.SUBSCRIBE, wire.u16(2) + wire.properties(5, {}) + wire.string(topic) + b"\0"))
        reads = client.expect(wire.SUBACK).payload[0] < 0x80
        return "r" * reads + "w" * writes or "."


def password_line(user, password):
    salt = bytes(12)
    digest = hashlib.pbkdf2_hmac("sha512", password.encode(), salt, 101)
    return f"{user}:$7$101${base64.b64encode(salt).decode()}${base64.b64encode(digest).decode()}\n"


def measure(machine, name, channel):
    """The row of a file. The relay runs it on a store that has the channel and the enrolled keys."""
    world = machine.world
    machine.start(OWNER + "[store]\nsegment_size = 1MiB\n")
    for key, *options in ("car", "--group", "cars"), ("op", "--group", "ops"), ("alice",), ("removed",):
        machine.enroll(key, *options)
    machine.admin("peer", "rm", "removed")
    machine.run("ann", "pub", machine.uri, channel, "x").succeeds()
    machine.stop()

    text = text_of(world, name)
    has_mqtt = bool(text)
    if has_mqtt:
        passwords = "password_file = " + machine.write("passwords", password_line("backend", "secret"))
        text = text.replace("password_file = /etc/twofold/passwords\n", "").replace("refused = drop\n", "")
        text = f"{text}\n[mqtt]\n{passwords}\n".replace("TICKET", machine.ticket)
        text = text if channel in TOPICS else f'[topic "probe"]\nchannel = {channel}\n' + text
    machine.start(text, "--websocket", "127.0.0.1:0", *(("--mqtt", "127.0.0.1:0") if has_mqtt else ()))
    row = [machine.rights_of_key(user, key, channel) for user, key in CALLERS.values()]
    row += [machine.rights_of_token(channel), machine.rights_of_token(channel, "--channel", channel)]
    row.append(machine.rights_of_mqtt_user(TOPICS.get(channel, "probe")) if has_mqtt else "x")
    machine.stop()
    return row


def check_table(world, store_of):
    machine = Machine(world)
    absent = world.relay()
    machine.ticket = world.twofold("invite", "--data", "relay", "--uses", "2").ends(lib.OK)[0].decode().strip()
    absent.kill()
    wrong = []
    for number, line in enumerate(TABLE.splitlines()[2:]):
        name, channel, *wanted = line.split()
        machine.data, machine.store = f"ann/relay{number}", store_of(number)
        row = measure(machine, name, channel)
        if row != wanted:
            wrong.append(f"{name} {channel}: {' '.join(row)} instead of {' '.join(wanted)}")
    assert not wrong, "\n".join(wrong)


def test_table_of_rights(world):
    check_table(world, lambda _: ())


@postgres.with_servers
def test_table_of_rights_on_postgres(world, start):
    server = start("fsync = off")
    os.chmod(server.folder, 0o755)

    def store_of(number):
        server.sql(f"CREATE DATABASE row{number}")
        return "--store", postgres.url(server, database=f"row{number}")
    check_table(world, store_of)


def test_refusal_names_the_user_and_the_command_that_admits_it(world):
    machine = Machine(world)
    machine.write("group", "")
    machine.start(OWNER)

    def publish(user):
        return machine.run(user, "pub", machine.uri, "c", "x")
    assert publish("eve").ends(lib.REFUSED)[1].endswith(
        "accept = owner refuses eve; run: sudo addgroup ann-clients; sudo adduser eve ann-clients\n")
    machine.write("group", CLIENTS)
    assert publish("eve").ends(lib.REFUSED)[1].endswith("refuses eve; run: sudo adduser eve ann-clients\n")
    diagnosis = machine.run("eve", "doctor", machine.uri).ends(lib.REFUSED)[0].decode()
    assert "sudo adduser eve" in diagnosis and "--accept" not in diagnosis, diagnosis
    machine.relay.err.wait_match("event=user_refused .*refuses eve")
    assert "refuses the user 61005; admit its key with: twofold invite" in publish("unnamed").ends(lib.REFUSED)[1]
    publish("staff").succeeds()  # ann-clients is its primary group
    machine.write("group", CLIENTS.replace("bob", "bob,eve"))
    publish("eve").succeeds()

    machine.run("unnamed", "enroll", machine.admin("invite", "sensor"), "--as", "home").ends(lib.OK)
    machine.run("unnamed", "pub", "home", "c", "x").succeeds()


def test_owner_is_recognized_on_every_loopback_address(world):
    machine = Machine(world)
    for machine.listen, host in ("[::1]:0", "[::1]"), ("0.0.0.0:0", "127.0.0.2"), ("127.0.0.1:0", "[::ffff:127.0.0.1]"):
        node, _, address = machine.start(OWNER).uri.partition("@")
        uri = f"{node}@{host}:{address.rpartition(':')[2]}"
        machine.run("ann", "pub", uri, "c", "x").succeeds()
        assert "refuses eve" in machine.run("eve", "pub", uri, "c", "x").ends(lib.REFUSED)[1]
        machine.stop()


def test_relay_refuses_if_the_kernel_does_not_name_the_user(world):
    machine = Machine(world)
    library = machine.write("no_netlink.c", NO_SOCK_DIAG).removesuffix(".c") + ".so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, world.path("no_netlink.c")], check=True)
    os.chmod(library, 0o755)
    machine.start(OWNER, wrapper=("LD_PRELOAD=" + library, "ASAN_OPTIONS=verify_asan_link_order=0"))
    assert "the kernel does not name its user" in machine.run("ann", "pub", machine.uri, "c", "x").ends(lib.REFUSED)[1]
    machine.enroll("alice")
    machine.run("ann", "pub", machine.uri, "c", "x", key="alice").succeeds()


NO_SOCK_DIAG = """
#include <errno.h>
#include <linux/netlink.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>
int socket(int family, int type, int protocol)
{
    errno = EPROTONOSUPPORT;
    return family == AF_NETLINK && protocol == NETLINK_SOCK_DIAG ? -1 : syscall(SYS_socket, family, type, protocol);
}
"""


def test_change_to_accept_owner_ends_only_the_sessions_of_other_users(world):
    machine = Machine(world).start(LOCAL + '[channel "*"]\nread = any\nwrite = any\n')
    machine.run("ann", "pub", machine.uri, "c", "before").succeeds()
    subs = {user: machine.run(user, "sub", machine.uri, "c", "--from", "first") for user in ("bob", "eve")}
    for sub in subs.values():
        sub.out.wait_for("before")
    machine.reload(OWNER + '[channel "*"]\nread = group:ops\n')
    machine.run("ann", "pub", machine.uri, "c", "after").succeeds()
    subs["bob"].out.wait_for("after")
    out, err = subs["eve"].ends(lib.REFUSED)
    assert out == b"before\n" and "refuses eve" in err, err


def test_reload_ends_the_session_of_a_user_who_has_left_the_group(world):
    machine = Machine(world).start(OWNER)
    machine.run("ann", "pub", machine.uri, "c", "before").succeeds()
    subs = {user: machine.run(user, "sub", machine.uri, "c", "--from", "first") for user in ("bob", "staff")}
    for sub in subs.values():
        sub.out.wait_for("before")
    machine.write("group", CLIENTS.replace("bob", ""))
    machine.reload(OWNER)
    machine.run("ann", "pub", machine.uri, "c", "after").succeeds()
    subs["staff"].out.wait_for("after")
    assert subs["bob"].ends(lib.REFUSED)[0] == b"before\n"
    machine.stop()
    assert machine.relay.err.text().count("event=session_started") == 4  # the other subscriber has kept its session


def test_section_that_would_discard_the_publishes_of_devices_is_an_error(world):
    world.relay()
    ticket = world.twofold("invite", "--data", "relay").ends(lib.OK)[0].decode().strip()
    printed = example(world, "mqtt-vehicle").replace("TICKET", ticket) + "[node]\nname = car\n"
    limited = printed + '[channel "up/data"]\nmax_age = 90d\nkeep_unread = yes\n'
    rows = [(printed, lib.OK), (limited + "read = any\nwrite = any\n", lib.OK), (limited + "write = none\n", lib.OK),
            (limited, lib.BAD_CONFIG, 'would discard what MQTT clients publish to "up/data"'),
            (printed + '[channel "a"]\nread = none, any\n', lib.BAD_CONFIG, "must be the only entry")]
    lib.check_rows(world, [(("check", "-c", world.write(f"{number}.conf", text)), *outcome)
                           for number, (text, *outcome) in enumerate(rows)])


def test_removed_key_of_another_user_does_not_become_an_owner(world):
    machine = Machine(world).start(OWNER)
    machine.enroll("alice")
    machine.run("ann", "pub", machine.uri, "c", "before").succeeds()
    sub = machine.run("eve", "sub", machine.uri, "c", "--from", "first", key="alice")
    sub.out.wait_for("before")
    machine.admin("peer", "rm", "alice")
    machine.run("ann", "pub", machine.uri, "c", "after").succeeds()
    assert sub.ends(lib.REFUSED)[0] == b"before\n"


def test_emptied_file_withdraws_the_rights_of_a_group_and_names_the_line(world):
    machine = Machine(world).start(example(world, "depot"), "--websocket", "127.0.0.1:0")
    machine.enroll("car", "--group", "cars")
    machine.enroll("op", "--group", "ops")
    machine.run("eve", "pub", machine.uri, "all", "before", key="op").succeeds()
    sub = machine.run("eve", "sub", machine.uri, "all", "--from", "first", key="car")
    sub.out.wait_for("before")
    machine.reload("")
    assert sub.ends(lib.REFUSED)[0] == b"before\n"
    for _ in range(2):
        refusal = machine.run("eve", "pub", machine.uri, "all", "x", key="car").ends(lib.REFUSED)[1]
        assert "the relay has no access rules" in refusal
    machine.admin("peer", "set", "car", "--groups", "")
    machine.run("eve", "pub", machine.uri, "all", "x", key="car").succeeds()
    machine.stop()
    lines = [line for line in machine.relay.err.text().splitlines() if "event=no_access_rules" in line]
    assert len(lines) == 1 and "write = group:cars" in lines[0], lines


def test_owner_has_every_right_unless_a_list_is_none(world):
    machine = Machine(world)
    service = '[service "{}"]\naddress = tcp:127.0.0.1:1\nallow = {}\n'
    machine.start(OWNER + service.format("open", "group:ops") + service.format("shut", "none") +
                  '[channel "shut"]\nwrite = none\n')
    machine.run("bob", "pub", machine.uri, "open", "x").succeeds()
    assert "where it is none" in machine.run("root", "pub", machine.uri, "shut", "x").ends(lib.REFUSED)[1]
    assert "forbidden" not in machine.run("bob", "forward", machine.uri, "open").ends(lib.UNREACHABLE)[1]
    assert "forbidden" in machine.run("bob", "forward", machine.uri, "shut").ends(lib.REFUSED)[1]


def test_clients_of_the_last_release_are_owners_too(world):
    machine = Machine(world).start(OWNER)
    old = shutil.copy(releases.binary(world), world.path("old-twofold"))
    name = "local:" + machine.uri.rpartition(":")[2]
    machine.run("bob", "pub", name, "c", "hello", program=old).succeeds()
    assert machine.run("ann", "cat", name, "c", program=old).succeeds() == b"hello\n"
    assert "sudo adduser eve ann-clients" in machine.run("eve", "cat", name, "c", program=old).ends(lib.REFUSED)[1]


releases.allow_build_time(globals())
lib.main(globals())
