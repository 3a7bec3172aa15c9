"""MQTT logins and rights: password and ACL files, certificates, tokens, channel rights and reloads."""
import base64
import pathlib
import time

from mqtt import clients, wire
from websocket.clients import jwt

import lib

REFUSED, NOT_GRANTED = 0x87, 0x80
PASSWORDS = "[mqtt]\npassword_file = {}\n"


def passwords(world, *users, options=()):
    """Adds users, whose password is "pw NAME", and returns the path."""
    path = pathlib.Path(world.path("passwords"))
    path.touch(0o600)
    for user in users:
        clients.run(world, "mosquitto_passwd", *options, "-b", path, user, "pw " + user).succeeds()
    return path


def login(relay, user, client_id=None, **options):
    return relay.raw(user if client_id is None else client_id, username=user, password="pw " + user, **options)


def as_windows_saves_it(text):
    return b"\xef\xbb\xbf" + text.replace("\n", "\r\n").encode()


def test_passwords_tokens_and_anonymous_clients(world):
    odd = "Tür 1/" + "x" * 100
    passwords(world, "old", options=("-H", "sha512"))
    passwords(world, "slow", options=("-I", "3000"))
    path = passwords(world, "alice", "denied", odd)
    path.write_bytes(as_windows_saves_it("# users\n\n" + path.read_text("utf-8")))
    config = "[gateway]\ndeny = user:denied\n" + PASSWORDS.format(path)
    relay = clients.Relay(world, config)
    relay.pub("-u", "alice", "-P", "pw alice", "-t", "t", "-m", "x", "-q", "1").succeeds()
    relay.pub("-u", "alice", "-P", "hunter2", "-t", "t", "-m", "x").ends(5)
    for user in "old", "slow", odd:
        login(relay, user).publish("t")
        relay.raw(username=user, password="pw alice", reason=REFUSED)
    relay.raw("c", version=4, reason=5)
    key = pathlib.Path(world.path("relay/token.secret")).read_bytes().strip()
    token = jwt(key, sub="alice")
    for user in None, "", "alice":
        relay.raw(username=user, password=token).publish("t")

    relay.reload(config + "anonymous = yes")
    anonymous = relay.raw().publish("t")
    for user, password in [("alice", None), ("alice", ""), ("nobody", "pw slow"), ("denied", "pw denied"),
                           ("old", token), (None, jwt(key, exp=1)), (None, jwt(b"other")),
                           (None, jwt(key, sub="denied"))]:
        relay.raw(username=user, password=password, reason=REFUSED)
    relay.raw(password=jwt(key, read_only=True)).subscribe("#").publish("t", reason=REFUSED)
    relay.raw(password=jwt(key, channels=["other"])).subscribe("#", granted=[NOT_GRANTED]).publish("t", reason=REFUSED)
    relay.reload(config)
    anonymous.is_closed(REFUSED)
    relay.stop()
    log = relay.relay.err.wait_end().decode()
    assert "hunter2" not in log and "pw " not in log and token[-20:] not in log, log


def test_expired_token_ends_the_connection(world):
    relay = clients.Relay(world, "")
    key = pathlib.Path(world.path("relay/token.secret")).read_bytes().strip()
    client = relay.socket().send(wire.connect(password=jwt(key, exp=time.time() + 1)))
    if client.expect(wire.CONNACK).reason == 0:  # a slow machine may be too late already
        client.expect(wire.DISCONNECT)
    client.is_closed()


def test_slow_hashes_do_not_hold_up_connected_clients(world):
    salt, digest = (base64.b64encode(bytes(size)).decode() for size in (12, 64))
    path = world.write("passwords", f"slow:$7$1000000${salt}${digest}\n")
    relay = clients.Relay(world, PASSWORDS.format(path) + "anonymous = yes")
    storm = [relay.socket().send(wire.connect(username="slow", password="x")) for _ in range(300)]  # minutes of work
    relay.raw().subscribe("t").publish("t", "x").receive("t", "x")
    for client in storm:
        client.close()
    relay.stop()


ACL = """\
topic read public/#
topic lobby
user alice
topic deny house/safe/#
topic house/#
topic write front door/bell
user front door
topic read front door/#
user alice
topic readwrite both/deny
pattern write devices/%c/state
pattern users/%u-box/#
pattern deny users/+/secret
pattern deny both/#
pattern write everyone
"""
WRITES = [  # user, client identifier, allowed topics, refused topics
    (None, "c", ["lobby", "devices/c/state"], ["public/x", "users/-box/a"]),
    ("alice", "c", ["house", "front door/bell", "both/deny", "users/alice-box/a"],
     ["lobby", "house/safe/code", "users/alice-box/secret", "devices/d/state"]),
    ("alice", "+", ["house/x"], ["devices/d/state"]),
    ("alice", "#", [], ["everyone"]),
    ("alice", "a/b", ["everyone"], []),
    ("front door", "c", ["users/front door-box"], ["front door/bell"]),
    ("+", "c", [], ["everyone"])]


def test_acl_file_decides_as_in_mosquitto(world):
    path = passwords(world, "alice", "front door", "+")
    acl = world.write("acl", as_windows_saves_it(ACL))
    ignored = '[channel "*"]\nread = user:x\n'
    relay = clients.Relay(world, f"{ignored}{PASSWORDS.format(path)}anonymous = yes\nacl_file = {acl}")
    plain = world.write("plain", ACL)
    original = clients.Mosquitto(world, f"allow_anonymous true\npassword_file {path}\nacl_file {plain}")
    for server in original, relay:
        for user, client_id, allowed, refused in WRITES:
            client = login(server, user, client_id) if user else server.raw(client_id)
            for topic in allowed + refused:
                client.publish(topic, reason=REFUSED if topic in refused else None)
            client.disconnect()
    login(relay, "alice", "a/b").publish("devices/a/b/state", reason=REFUSED)

    door = login(relay, "front door").subscribe("#", "$SYS/#")
    alice = login(relay, "alice").subscribe("house/safe/+", "#", granted=[NOT_GRANTED, 0])
    alice.publish("house/x", "1", retain=True).publish("front door/bell", "2").publish("house/y", "3")
    door.receive("front door/bell", "2")
    assert [alice.receive().payload, alice.receive().payload] == [b"1", b"3"]
    door.subscribe("house/#").publish("users/front door-box", "4").receive(payload="4")
    login(relay, "alice", "w", will=wire.will("lobby"))
    relay.relay.err.wait_for("the topic of its will")


def test_reload_withdraws_rights_and_a_bad_file_changes_nothing(world):
    world.cap_memory()
    path = passwords(world, "alice", "bob", "carol", "dave")
    acl = world.write("acl", "pattern #\n")
    config = f"{PASSWORDS.format(path)}acl_file = {acl}\n"
    relay = clients.Relay(world, config)
    away = {"clean": False, "session_expiry": 60}
    login(relay, "alice", "away", **away).subscribe("#", qos=1).disconnect()
    alice, carol, dave = (login(relay, user) for user in ("alice", "carol", "dave"))
    bob = login(relay, "bob", will=wire.will("open/will"))
    dave.publish("secret/queued")
    alice.subscribe("#")

    world.write("acl", "pattern deny #\n\ntopic raed x\n")
    relay.reload(config, "reload_failed")
    relay.relay.err.wait_for("acl:3: ")
    bob.publish("secret/1")
    alice.receive("secret/1")

    world.write("acl", "pattern open/#\nuser dave\ntopic #\n")
    clients.run(world, "mosquitto_passwd", "-D", path, "bob").succeeds()
    clients.run(world, "mosquitto_passwd", "-b", path, "carol", "new").succeeds()
    relay.reload(config)
    bob.is_closed(REFUSED)
    carol.is_closed(REFUSED)
    dave.publish("secret/2").publish("open/1")
    alice.receive("open/1")
    alice.publish("secret/3", reason=REFUSED)
    login(relay, "alice", "away", **away).receive("open/1")
    relay.stop()


def test_channel_rights_name_mqtt_users(world):
    config = PASSWORDS.format(passwords(world, "alice", "bob")) + """anonymous = yes
        [topic "orders/#"]
        channel = orders
        [channel "mqtt"]
        read = any
        write = any
        [channel "orders"]
        write = user:alice
        """
    relay = clients.Relay(world, config + "read = user:bob")
    guest = relay.raw().subscribe("orders/#", "#", granted=[NOT_GRANTED, 0])
    bob = login(relay, "bob").subscribe("#").publish("orders/1", reason=REFUSED)
    relay.raw(password=relay.token("alice")).publish("orders/2")
    bob.receive("orders/2")
    relay.reload(config)
    login(relay, "alice").publish("orders/3").publish("news")
    bob.receive("news")
    guest.receive("news")


def test_client_certificate_names_the_user(world):
    def certificate(name, subject, *options):
        command = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2".split()
        clients.run(world, "openssl", *command, "-keyout", name + ".key", "-out", name + ".pem", "-subj", subject,
                    *options).ends(0)
        return "--cafile", "ca.pem", "--cert", name + ".pem", "--key", name + ".key"

    signed = "-CA", "ca.pem", "-CAkey", "ca.key"
    certificate("ca", "/CN=authority")
    certificate("server", "/CN=server", *signed, "-addext", "subjectAltName=IP:127.0.0.1")
    car = certificate("car", "/CN=car 7", *signed)
    nameless = certificate("nameless", "/O=fleet", *signed)
    stranger = certificate("stranger", "/CN=car 7")
    files = {"tls_cert": "server.pem", "tls_key": "server.key", "tls_ca": "ca.pem", "acl_file": "acl"}
    world.write("acl", "pattern cars/%u/#\n")
    relay = clients.Relay(world, clients.ANONYMOUS + "".join(f"{key} = {world.path(files[key])}\n" for key in files))
    message = "-t", "cars/car 7/gps", "-q", "1", "-m"
    relay.pub(*car, "-u", "other", *message, "mine").succeeds()
    for options in stranger, nameless, car[:2], (*car, "-u", "car 7", "-P", "e.wrong.token"):
        assert relay.pub(*options, *message, "forged").wait() != 0, options
    assert relay.stored() == ["mine"]


def test_pasted_space_does_not_admit_a_denied_user(world):
    """Either the user is refused, or the file is."""
    config = PASSWORDS.format(passwords(world, "alice", "mallory")) + "[gateway]\n"
    for line in "deny_name~=~mallory~", "~deny_name = mallory", 'deny_name = "mallory"~', "deny =~bob~mallory~":
        relay = clients.Relay(world, config + line.replace("~", "\u00a0"))
        login(relay, "mallory", reason=REFUSED)
        login(relay, "alice").publish("t")
        relay.stop()
    for space in "\u00a0\u2009\u200b\u202f\u3000\ufeff":
        for value in "~mallory", " mallory~", '~"mallory"', " mallory~# gone":
            path = world.write("pasted.conf", f"{config}deny_name ={value}\n".replace("~", space))
            err = world.twofold("relay", "-c", path, "--listen", "127.0.0.1:0").ends(lib.BAD_CONFIG)[1]
            assert "pasted.conf:4: deny_name: " in err and f"(U+{ord(space):04X}); retype the line" in err, err
    for value in "\u201cmallory\u201d", "\u2018mallory\u2019", "mallory\u200e":
        path = world.write("pasted.conf", f"{config}deny_name = {value}\n")
        assert "typographic quotes or a directional mark" in world.twofold("check", "-c", path).ends(lib.BAD_CONFIG)[1]


def test_bad_files_are_reported_with_their_line(world):
    world.cap_memory()
    good = passwords(world, "alice").read_text()
    rows = [("password_file", good + "bob:hunter2\n", ":2: the password is plain text"),
            ("password_file", "\nhunter2\n", ":2: expected USER:HASH"),
            ("password_file", "a:$argon2id$v=19$hunter2\n", ":1: $argon2id$ hashes are not supported"),
            ("password_file", good.replace("$101$", "$1000001$"), ":1: expected 1 to 1000000 iterations"),
            ("password_file", good[:-6], ":1: the hash is damaged"),
            ("password_file", good * 2, ':2: user "alice" is already on line 1'),
            ("password_file", good.encode("utf-16"), "UTF-16"),
            ("acl_file", "user a\r\ntopic front door\r\n", ':2: "front": expected read, write'),
            ("acl_file", "topic read a/# # all\n", "a comment needs its own line"),
            ("acl_file", "bob:hunter2\n", ":1: expected a line that starts with user"),
            ("password_file", good.replace(":", "\u00a0:"), ":1: the user name begins or ends with a no-break space"),
            ("password_file", "\u00a0#" + good, ":1: the user name begins or ends with a no-break space"),
            ("acl_file", "user mallory\u00a0\ntopic deny #\n", ":1: a no-break space (U+00A0)"),
            ("acl_file", "user \u200bmallory\ntopic deny #\n", ":1: a Unicode space (U+200B)"),
            ("acl_file", "topic #\ntopic deny\u00a0secret/#\n", ":2: a no-break space (U+00A0)"),
            ("acl_file", "topic #\ntopic deny \u202fsecret/#\n", ":2: a Unicode space (U+202F)"),
            ("acl_file", "pattern #\npattern deny secret\u00a0\n", ":2: a no-break space (U+00A0)")]
    for number, (key, text, expected) in enumerate(rows):
        config = world.write("bad.conf", f"[mqtt]\naddress = 127.0.0.1:0\n{key} = {world.write('file', text)}\n")
        commands = [["check"], ["relay", "--listen", "127.0.0.1:0", "--data", world.path("data")]]
        for command in commands if number in (0, 7) else commands[:1]:
            program = world.twofold(*command, "-c", config)
            program.ends(8)
            said = program.err.wait_end().decode() + program.out.wait_end().decode()
            assert expected in said and "hunter2" not in said, said
    check = world.twofold("check", "-c", world.write("bad.conf", "[mqtt]\naddress = 127.0.0.1:0\n"))
    check.ends(lib.OK)
    assert b"nobody can log in" in check.err.wait_end()


lib.main(globals())
