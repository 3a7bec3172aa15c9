"""Tokens of backends and identity providers, reloads that withdraw a right, and `twofold token`."""
import json
import os
import pathlib
import subprocess
import time

from mqtt import clients, wire
from websocket import raw
from websocket.clients import Gateway, jwt, text

import admin
import lib
import machine

KEYS = {"RS256": "RSA -pkeyopt rsa_keygen_bits:2048", "ES256": "EC -pkeyopt ec_paramgen_curve:P-256",
        "EdDSA": "ED25519"}


def openssl(world, arguments):
    return subprocess.run(["openssl", *arguments.split()], cwd=world.folder, capture_output=True, check=True).stdout


class Issuer:
    def __init__(self, world, algorithm, name=None, key=None):
        self.world, self.algorithm, self.name = world, algorithm, name or algorithm
        openssl(world, f"genpkey -out {self.name}.key -algorithm {key or KEYS[algorithm]}")
        self.pem = openssl(world, f"pkey -in {self.name}.key -pubout")
        self.path = world.write(self.name + ".pem", self.pem)

    def sign(self, data):
        self.world.write("signed", data)
        digest = "" if self.algorithm == "EdDSA" else "-digest sha256"
        signature = openssl(self.world, f"pkeyutl -sign -rawin -in signed -inkey {self.name}.key {digest}")
        if self.algorithm != "ES256":
            return signature
        numbers = signature[4:4 + signature[3]], signature[6 + signature[3]:]  # of a DER sequence
        return b"".join(int.from_bytes(number, "big").to_bytes(32, "big") for number in numbers)

    def token(self, **claims):
        return jwt(self.sign, self.algorithm, **{"aud": "relay", **claims})


def answer(gateway, token):
    """The user's name, or why the token is refused."""
    data = gateway.raw().upgraded().send({"type": "hello", "conversationId": "c", "token": token}).json()["data"]
    return data.get("userId") or data["message"]


def trusting(*paths, audience="relay"):
    return f"[gateway]\naudience = {audience}\n" + "".join(f"token_key = {path}\n" for path in paths)


def test_provider_cannot_name_a_password_user_unless_the_file_says_so(world):
    issuer = Issuer(world, "EdDSA")
    users = world.write("users", "")
    clients.run(world, "mosquitto_passwd", "-b", users, "backend", "secret").succeeds()
    listeners = f'[mqtt]\naddress = 127.0.0.1:0\n[mqtt "own"]\naddress = 127.0.0.1:0\npassword_file = {users}\n'
    gateway = Gateway(world, trusting(issuer.path) + listeners)
    gateway.relay.err.wait_for("set shared_users = yes")
    port = int(gateway.relay.err.wait_match(r"event=listening gateway=mqtt address=\S+:(\d+)\s")[1])
    token = issuer.token(sub="backend")
    assert "shared_users" in answer(gateway, token)
    wire.Connection(port).connect(password=token, reason=0x87)
    assert answer(gateway, issuer.token()) == "alice"
    gateway.reload(trusting(issuer.path) + "shared_users = yes\n" + listeners)
    assert answer(gateway, token) == "backend"
    device = wire.Connection(port).connect(password=token)
    gateway.reload(trusting(issuer.path) + "shared_users = no\n" + listeners)
    device.is_closed(0x87)
    assert answer(gateway, gateway.token("backend")) == "backend"
    assert gateway.relay.err.text().count("set shared_users = yes") == 1
    gateway.stop()


def test_user_exchanges_messages_with_a_peer_until_the_token_expires(world):
    clock = machine.control(world)
    gateway = Gateway(world)
    alice = gateway.raw().hello(token=gateway.token("alice", "--expires", "1h"))
    assert alice.send(text("question")).json()["type"] == "ack"
    world.pub(gateway.relay.uri, "c", "answer").succeeds()
    assert alice.json()["data"]["text"] == "answer"
    clock.stepped_s = 2 * machine.HOUR
    assert "token_expired" in str(alice.send(text("late")).json())
    assert alice.close_code() == 4401
    assert gateway.stored() == ["question", "answer"]


def test_key_decides_the_algorithm(world):
    rsa, ec, ed = issuers = [Issuer(world, algorithm) for algorithm in KEYS]
    gateway = Gateway(world, trusting(rsa.path, world.write("two.pem", ec.pem + ed.pem)))
    for issuer in issuers:
        token = issuer.token()
        assert answer(gateway, token) == "alice"
        assert gateway.raw(f"{raw.PHOENIX}&token={token}").status() == 101
        head, _, signature = token.split(".")
        for wrong in f"{head}.{jwt(b'', sub='bob', aud='relay').split('.')[1]}.{signature}", token[:-4], token + "AAAA":
            assert "signature" in answer(gateway, wrong)
        assert "signature" in answer(gateway, jwt(issuer.pem, aud="relay"))
        for algorithm in {"none", "PS256", *KEYS} - {issuer.algorithm}:
            assert "token_key" in answer(gateway, jwt(issuer.sign, algorithm, aud="relay"))
    assert "signature" in answer(gateway, jwt(lambda _: bytes(64), "ES256", aud="relay"))
    assert "signature" in answer(gateway, Issuer(world, "EdDSA", "stranger").token())
    assert "aud" in answer(gateway, jwt(ed.sign, "EdDSA")) and "aud" in answer(gateway, ed.token(aud="billing"))
    assert "expired" in answer(gateway, ed.token(exp=1))
    openssl(world, "req -x509 -key ES256.key -subj /CN=issuer -out certificate.pem")
    openssl(world, "rsa -in RS256.key -RSAPublicKey_out -out pkcs1.pem")
    gateway.reload(trusting(world.path("certificate.pem"), world.path("pkcs1.pem")))
    assert answer(gateway, ec.token()) == answer(gateway, rsa.token()) == answer(gateway, gateway.token()) == "alice"
    gateway.stop()


def test_unusable_keys_are_refused(world):
    good = Issuer(world, "EdDSA")
    files = [(world.path("EdDSA.key"), "private key"), (world.path("missing"), "No such file"),
             (world.write("cut", good.pem + good.pem[:40]), "PEM"), (world.write("empty", ""), "PEM"),
             (world.write("many", good.pem * 17), "16 keys"),
             (Issuer(world, "RS256", key="RSA -pkeyopt rsa_keygen_bits:1024").path, "2048"),
             (Issuer(world, "ES256", key="EC -pkeyopt ec_paramgen_curve:secp256k1").path, "P-256")]
    configs = [(trusting(path), word) for path, word in files] + [(f"[gateway]\ntoken_key = {good.path}", "audience")]
    gateway = Gateway(world, trusting(good.path))
    client = gateway.raw().hello(token=good.token())
    for config, word in configs:
        gateway.configure(config)
        assert word in world.twofold("check", "-c", gateway.config).ends(lib.BAD_CONFIG)[1], config
    gateway.reload(configs[0][0], "reload_failed")
    client.settle()
    gateway.stop()


def test_audience_is_enforced_once_it_is_set(world):
    gateway = Gateway(world)
    key = gateway.secret()
    plain, foreign, own = (gateway.raw().hello(token=jwt(key, **claims))
                           for claims in ({}, {"aud": "billing"}, {"aud": ["billing", "relay"]}))
    gateway.reload(trusting())
    assert len(gateway.relay.events("token_audience_unchecked")) == 1
    assert plain.close_code() == foreign.close_code() == 4401
    own.settle()
    for audience in None, [], "Relay", "relay\0", 1, [["relay"]]:
        assert "aud" in answer(gateway, jwt(key, aud=audience))
    assert own.send({"type": "auth", "token": jwt(key, aud="billing")}).close_code() == 4401


def test_claims_of_ordinary_backends(world):
    gateway = Gateway(world, '[channel "*"]\nread = any\nwrite = user:a+tag@example.com, user:provider|123, user:42')
    key, now = gateway.secret(), time.time()
    for sub in "a+tag@example.com", "provider|123", 42:
        client = gateway.user(sub, watermark="new")
        assert client.welcome["userId"] == str(sub) and client.send(text("a")).json()["type"] == "ack"
    assert answer(gateway, jwt(key, sub=10 ** 20 + 1)) == "100000000000000000001"
    for claims in {"nbf": now + 30}, {"id": 2 ** 64}, {"exp": int(now * 1000) + 3600000}, {"exp": 253402300799}:
        assert answer(gateway, jwt(key, **claims)) == "alice", claims
    for claims, word in [({"nbf": now + 3600}, "not valid yet"), ({"exp": int(now * 1000) - 3600000}, "expired"),
                         ({"exp": now - 0.5}, "expired"), ({"sub": 1.5}, "sub"), ({"pad": float("nan")}, "JSON")]:
        assert word in answer(gateway, jwt(key, **claims)), claims
    gateway.raw(Authorization="Bearer   " + jwt(key)).hello()


def test_reload_closes_the_sockets_that_rest_on_a_withdrawn_credential(world):
    old, new = Issuer(world, "EdDSA", "old"), Issuer(world, "EdDSA", "new")
    world.write("first", "1" * 32)
    world.write("second", "2" * 32)
    settings = {"node": "[node]\naccept = any", "origins": "[websocket]\norigins = a.example b.example",
                "keys": trusting(old.path, new.path), "deny": "",
                "secrets": f"token_secret = {world.path('first')}\ntoken_secret = {world.path('second')}"}
    gateway = Gateway(world, "\n".join(settings.values()))

    def connect(query="", **headers):
        return [gateway.raw(f"{raw.NATIVE}?{query}", **headers).hello(),
                gateway.raw(f"{raw.PHOENIX}&{query}", **headers).join()]

    def bearer(token):
        return connect("token=" + token)

    long_name = "n" * 64
    steps = [({"deny": f"deny = user:bob, user:{long_name}"},
              bearer(new.token(sub="bob")) + bearer(new.token(sub=long_name)) + connect("userId=bob")),
             ({"origins": "[websocket]\norigins = b.example"}, connect(Origin="https://a.example")),
             ({"node": ""}, connect(Origin="https://b.example")),
             ({"secrets": f"token_secret = {world.path('first')}"}, bearer(jwt(b"2" * 32, aud="relay"))),
             ({"first": "3" * 32}, bearer(jwt(b"1" * 32, aud="relay"))),
             ({"keys": trusting(new.path)}, bearer(old.token())),
             ({"keys": trusting(new.path, audience="other")}, bearer(new.token())),
             ({"new.pem": old.pem}, bearer(new.token(aud=["relay", "other"])))]
    steps[0][1].append(gateway.raw(Authorization="Bearer " + new.token(sub="bob")).upgraded())  # before its hello
    while steps:
        changes, clients = steps.pop(0)
        for name, value in changes.items():
            if name in settings:
                settings[name] = value
            else:
                world.write(name, value)
        gateway.configure("\n".join(settings.values()))
        assert admin.request(world.path("relay/admin.sock"), "/api/v1/reload", "POST")[0] == 200
        assert [client.close_code() for client in clients] == [4401] * len(clients), changes
        for _, others in steps:
            others[0].settle()


def test_deny_accepts_the_spelling_of_access_rights(world):
    gateway = Gateway(world)
    alice, literal, bob = map(gateway.user, ["alice", "user:alice", "bob"])
    gateway.reload("[gateway]\ndeny = user:alice")
    assert "denied" in answer(gateway, jwt(gateway.secret()))
    assert alice.close_code() == literal.close_code() == 4401
    bob.settle()


def test_reload_ends_the_joins_that_rest_on_a_withdrawn_right(world):
    other = '\n[channel "other"]\nread = any\nwrite = any'
    gateway = Gateway(world, '[channel "c"]\nread = user:reader user:both\nwrite = user:writer user:both' + other)
    both, native = gateway.user("both"), [gateway.user(name) for name in ("reader", "writer")]
    phoenix = [gateway.raw(f"{raw.PHOENIX}&token={jwt(gateway.secret(), sub=name)}").join()
               for name in ("reader", "writer")]
    gateway.reload('[channel "c"]\nread = user:both' + other)
    for client in native:
        assert client.send({"type": "ping"}).json()["type"] == "error" and client.close_code() == 4403
    for client in phoenix:
        assert client.json()[4]["data"]["code"] == "forbidden" and client.json()[3] == "phx_close"
        assert client.send(["2", "2", "converger:conversation:other", "phx_join", {}]).json()[4]["status"] == "ok"
    assert both.send(text("a")).json()["data"]["code"] == "forbidden"
    both.settle()


def test_peers_can_tell_guests_from_users(world):
    gateway = Gateway(world, "", "--accept", "any")
    for fields in {"userId": "alice"}, {"token": jwt(gateway.secret()), "watermark": 2}:
        client = gateway.raw().hello(**fields).send(text("a"), text("b", metadata={"guest": 1}))
        assert client.json()["type"] == client.json()["type"] == "ack"
    lines = world.twofold("cat", "-i", world.key("sub"), gateway.relay.uri, "c", "--json").succeeds().splitlines()
    assert [json.loads(json.loads(line)["meta"]) for line in lines] == [
        {"user": "alice", **guest, **more}
        for guest in ({"guest": True}, {}) for more in ({}, {"metadata": {"guest": 1}})]


def test_token_command_signs_as_the_relay_expects(world):
    def token():
        return world.twofold("token", "--data", "relay", "alice", "--channel", "c").succeeds().decode().strip()

    gateway = Gateway(world)
    gateway.reload(f"[gateway]\ntoken_secret = {world.path('elsewhere')}")
    assert answer(gateway, token()) == "alice"
    gateway.reload(trusting())
    assert answer(gateway, token()) == "alice"
    gateway.reload("")
    assert answer(gateway, token()) == "alice" and not os.path.exists(world.path("relay/token.issuer"))
    notice = world.twofold("token", "--data", "mistyped", "alice").ends(lib.OK)[1]
    assert "created" in notice and "mistyped/token.secret" in notice
    world.twofold("token", "--data", "mistyped", "alice").succeeds()


def test_token_command_finds_the_system_service(world):
    if subprocess.run(["unshare", "-m", "true"], capture_output=True).returncode != 0:
        raise lib.Skip("cannot create a mount namespace")
    gateway = Gateway(world)
    pathlib.Path(world.path("lib")).mkdir()
    pathlib.Path(world.path("lib/twofold")).symlink_to(world.path("relay"))
    script = 'mount --bind "$1" /var/lib && exec "$2" token alice --channel c'
    command = lib.Program(["unshare", "-m", "sh", "-c", script, "sh", world.path("lib"), lib.TWOFOLD], env=world.env)
    assert answer(gateway, command.succeeds().decode().strip()) == "alice"


lib.main(globals())
