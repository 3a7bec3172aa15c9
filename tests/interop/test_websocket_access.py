"""Tokens, rights, guests, TLS and the configuration of the gateway."""
import base64
import hashlib
import json
import os
import pathlib
import time

from websocket import raw
from websocket.clients import Gateway, jwt, run, text

import lib
import machine


def test_bad_tokens_are_refused(world):
    """G1, G2"""
    gateway = Gateway(world)
    path = pathlib.Path(world.path("relay/token.secret"))
    key = path.read_bytes().strip()
    assert len(key) == 64 and path.stat().st_mode & 0o777 == 0o600
    for token in "", jwt(key, exp=1), jwt(b"other"):
        gateway.connect().hello(token=token).is_closed("unauthorized", 4401)
        assert "403" in gateway.socket(params={"token": token}).expect("failure")["message"]
    gateway.reload("[node]\naccept = any")
    for token in ["x", "..", jwt(key)[:-1], jwt(key, "none")[:-43], jwt(key, "HS512"), jwt(key, exp="never"),
                  jwt(key, nbf=time.time() + 9999), jwt(key, sub="a b"), jwt(key, sub=None), jwt(key, channels="*"),
                  jwt(key, channels=[1]), jwt(key, read_only="yes"), jwt(key, pad="x" * 4000)]:
        assert gateway.raw(f"{raw.PHOENIX}&token={token}").status() == 403, token
        assert gateway.raw(Authorization="Bearer " + token).upgraded().close_code() == 4401, token
    good = jwt(key, sub="a@example.com", exp=1e300)
    gateway.connect("?token=x", headers={"Authorization": "Bearer " + good}).hello().expect("welcome")
    gateway.connect("?token=" + good, protocols=["v9", "converger.v1+json"]).hello(token="x").expect("welcome")
    gateway.socket(authToken=good).join().expect("ok", userId="a@example.com")
    gateway.stop()
    assert "eyJ" not in gateway.relay.err.text() and "token=" not in gateway.relay.err.text()


def test_claims_narrow_rights(world):
    """G3"""
    rights = '[channel "c*"]\nwrite = user:alice, user:sensor\nread = sub user:alice'
    peer = f'[peer "sub"]\nkey = {world.id("sub")}\n'
    gateway = Gateway(world, peer + rights + " user:bob", "--accept", "any")
    scoped, read_only = gateway.token("alice", "--channel", "c?"), gateway.token("alice", "--read-only")
    gateway.connect().hello(token=scoped).is_closed("forbidden", 4403)
    socket = gateway.socket(params={"token": scoped})
    socket.join().expect("refused", reason="unauthorized")
    socket.join("c1").expect("ok")
    gateway.socket(params={"token": read_only}).join().expect("refused", reason="conversation_not_found")
    gateway.connect().hello(token=gateway.token("eve", "--channel", "*")).is_closed("forbidden", 4403)
    gateway.connect().hello(userId="alice").is_closed("forbidden", 4403)
    sensor, bob, alice = gateway.native("sensor"), gateway.native("bob"), gateway.native(token=read_only)
    sensor.send(text("a")).expect("ack")
    sensor.send({"type": "sync", "watermark": 0}).expect("error", code="forbidden")
    for reader in alice, bob:
        reader.expect("text", text="a")
        reader.send(text("b")).expect("error", code="forbidden", clientId="b")
    gateway.reload(peer + rights)
    bob.is_closed("forbidden", 4403)
    alice.send({"type": "auth", "token": scoped}).expect("tokenRefreshed")
    alice.is_closed("forbidden", 4403)
    assert gateway.stored() == ["a"]
    gateway.stop()


def test_expiry_refresh_rotation_and_deny(world):
    """G2"""
    clock = machine.control(world)
    gateway = Gateway(world)
    alice, bob, carol, dave = map(gateway.native, ["alice", "bob", "carol", "dave"])
    for client in alice, bob:
        token = gateway.token(client.welcome["userId"], "--expires", "never")
        client.send({"type": "auth", "token": token}).expect("tokenRefreshed", data={"expiresAt": 253402300799000})
    dave.send({"type": "auth", "token": token}).is_closed("unauthorized", 4401)
    clock.stepped_s = machine.DAY + 2
    carol.send(text("late")).is_closed("token_expired", 4401)
    new = f"[gateway]\ntoken_secret = {world.path('new.secret')}\n"
    gateway.reload(new + "deny = alice\ntoken_secret = " + world.path("missing"), "reload_failed")
    gateway.reload(new + "deny = eve, bob\ntoken_secret = " + world.path("relay/token.secret"))
    bob.is_closed("unauthorized", 4401)
    alice.settle()
    renewed = gateway.native()
    gateway.reload(new + "realm = other")
    alice.is_closed("unauthorized", 4401)
    renewed.send(text("a")).expect("ack", seq=1)
    gateway.native(watermark=1).send(text("a")).expect("ack", duplicate=True)
    assert "needs_restart=true" in gateway.relay.events("reloaded")[-1]


def test_guests_and_origins_of_messages(world):
    """G1, G4"""
    gateway = Gateway(world, "[node]\naccept = any\n[gateway]\nrealm = r")
    user, guest = gateway.native(), gateway.native(token="", userId="alice")
    assert gateway.native(token="").welcome["userId"] != gateway.socket().join().expect("ok")["userId"]
    gateway.socket(params={"userId": "a@b"}).join().expect("ok", userId="a@b")
    guest.send(text("a")).expect("ack", seq=1)
    user.expect("text", sender={"id": "alice"}, guest=True)
    user.send(text("a")).expect("ack", seq=2)
    guest.expect("text", sender={"id": "alice"}, guest=None)
    parts = b"".join(len(part).to_bytes(4, "big") + part for part in [b"twofold user", b"r", b"user", b"alice"])
    message = json.loads(world.sub(gateway.relay.uri, "c", "--from", "2", "-n", "1", "--json").succeeds())
    assert message["sender"] == base64.b32encode(hashlib.sha256(parts).digest()).decode().lower().rstrip("=")
    gateway.reload("")
    guest.is_closed("unauthorized", 4401)
    user.settle()


def test_tls_and_certificate_reload(world):
    def certificate():
        run(world, *"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem"
            " -subj /CN=test -addext subjectAltName=IP:127.0.0.1".split()).ends(0)
        return pathlib.Path(world.path("cert.pem")).read_text()

    first = certificate()
    config = f"[websocket]\ntls_cert = {world.path('cert.pem')}\ntls_key = {world.path('key.pem')}"
    gateway = Gateway(world, config, "--accept", "any")
    gateway.connect().expect("failure")
    gateway.url = gateway.url.replace("ws:", "wss:")
    gateway.connect(ca=first, minVersion="TLSv1", maxVersion="TLSv1.1", ciphers="ALL:@SECLEVEL=0").expect("failure")
    old = gateway.connect(ca=first, maxVersion="TLSv1.2").hello()
    old.expect("welcome")
    second = certificate()
    gateway.reload(config)
    old.send(*(text(f"m{number}", "x" * 65536) for number in range(100)))
    new = gateway.connect(ca=second, minVersion="TLSv1.3").hello()
    new.expect("welcome")
    for seq in range(1, 101):
        old.expect("ack", seq=seq)
        new.expect("text", seq=seq, text="x" * 65536)
    gateway.stop()
    new.expect("close", code=1012)


def test_command_line_and_configuration_errors(world):
    relay = ["relay", "--listen", "127.0.0.1:0", "--websocket"]
    files = [("[websocket]\ntls_key = k", "together"), ("[websocket]\norigins = https://a.example/", "without a path"),
             ("[websocket]\ntls_key = k\ntls_cert = c", "No such file"), ("[gateway]\ndeny = a/b", "user name"),
             ('[channel "c"]\nread = user:', "user name"), ("[websocket]\naddress = 80", "address"),
             ("[gateway]\ntoken_secret = " + world.write("empty", "\n"), "first line")]
    lib.check_rows(world, [
        (["token"], lib.USAGE, "USER"), (["token", "a b"], lib.USAGE, "USER"),
        (["token", "a", "--expires", "soon"], lib.USAGE, "--expires"),
        (["token", "a", "--channel", "a b"], lib.USAGE, "--channel"),
        (["token", "a", *["--channel", "c" * 128] * 30], lib.USAGE, "4096"),
        ([*relay, "localhost:0"], lib.USAGE, "IP address"),
        ([*relay, f"127.0.0.1:{Gateway(world).port}"], lib.NEGATIVE, "in use"),
        *(([*relay, "127.0.0.1:0", "--data", f"d{n}", "-c", world.write(f"{n}.conf", config)], lib.BAD_CONFIG, word)
          for n, (config, word) in enumerate(files))])


def test_root_creates_the_secret_for_the_owner_of_the_directory(world):
    if os.geteuid() != 0:
        raise lib.Skip("needs root")
    os.chown(world.folder, 12345, 12345)
    world.twofold("token", "--data", "new", "alice").ends(lib.OK)
    assert os.stat(world.path("new/token.secret")).st_uid == 12345


lib.main(globals())
