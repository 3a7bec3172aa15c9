"""Client certificates: denied names, revocation lists, and a password besides the certificate."""
import os
import pathlib
import socket
import ssl

from mqtt import clients, wire
from websocket import raw

import lib

REFUSED = 0x87
EXPIRED = "-crl_lastupdate", "20010101000000Z", "-crl_nextupdate", "20010201000000Z"
FUTURE = "-crl_lastupdate", "20900101000000Z", "-crl_nextupdate", "20900201000000Z"


class Site:
    """The authority "ca", a server certificate, and the [mqtt] section that uses them."""

    def __init__(self, world):
        self.world = world
        self.issue("ca", issuer=None)
        self.issue("server")
        self.trust(self.text("ca.pem"))
        files = {"tls_cert": "server.pem", "tls_key": "server.key", "tls_ca": "trusted"}
        self.config = "[mqtt]\n" + "".join(f"{key} = {world.path(name)}\n" for key, name in files.items())

    def text(self, name):
        return pathlib.Path(self.world.path(name)).read_text("ascii")

    def openssl(self, *arguments):
        clients.run(self.world, "openssl", *arguments).ends(0)

    def trust(self, text):
        self.world.write("trusted", text)

    def issue(self, name, serial=100, issuer="ca", subject=None):
        """Writes NAME.key, and NAME.pem with the whole chain."""
        signer = ("-CA", issuer + ".pem", "-CAkey", issuer + ".key") if issuer else ()
        self.openssl(*"req -x509 -utf8 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -set_serial".split(), serial,
                     "-subj", subject or "/CN=" + name, "-keyout", name + ".key", "-out", name + ".pem", *signer)
        if issuer:
            self.world.write(name + ".pem", self.text(name + ".pem") + self.text(issuer + ".pem"))

    def crl(self, *serials, issuer="ca", dates=("-crldays", 2)):
        self.world.write("index", "".join(f"R\t491231000000Z\t010101000000Z\t{n:02X}\tx\t/CN={n}\n" for n in serials))
        self.world.write("ca.cnf", "[ca]\ndefault_ca = own\n[own]\ndatabase = index\ndefault_md = sha256\n")
        self.openssl(*f"ca -gencrl -config ca.cnf -cert {issuer}.pem -keyfile {issuer}.key -out made".split(), *dates)
        return self.text("made")

    def with_crl(self, contents):
        return self.config + f"tls_crl = {self.world.write('crl', contents)}\n"

    def with_passwords(self, *users):
        pathlib.Path(self.world.path("passwords")).touch(0o600)
        for user in users:
            clients.run(self.world, "mosquitto_passwd", "-b", "passwords", user, "secret").succeeds()
        return self.config + f"password_file = {self.world.path('passwords')}\n"

    def dial(self, relay, name, version=ssl.TLSVersion.TLSv1_3):
        context = ssl.create_default_context(cafile=self.world.path("ca.pem"))
        context.check_hostname, context.maximum_version, context.verify_flags = False, version, ssl.VERIFY_DEFAULT
        context.load_cert_chain(self.world.path(name + ".pem"), self.world.path(name + ".key"))
        return wire.Connection(context.wrap_socket(socket.create_connection(("127.0.0.1", relay.port))))

    def login(self, relay, name, user=None, **options):
        password = {"username": user, "password": "secret"} if user else {}
        return self.dial(relay, name).connect(**{**password, **options})


def check(world, config, status=lib.OK):
    program = world.twofold("check", "-c", world.write("check.conf", config))
    program.ends(status)
    return program.err.wait_end().decode()


def test_deny_name_refuses_exactly_that_name(world):
    site = Site(world)
    spellings = {"Pump 17": '"Pump 17" ; stolen', "Zähler7": "Zähler7 # sold", "sn=17": "sn=17", "Pump #2": "Pump #2",
                 "Pump, Inc.": "Pump, Inc.", "user:Pump": "user:Pump", ' a ; "b" \'c\' ': '" a ; ""b"" \'c\' "'}
    long_name = "DOMAIN\\" + "x y" * 300
    for name in "Pump", *spellings:
        site.issue(name)
    relay = clients.Relay(world, site.config)
    pump = site.login(relay, "Pump").subscribe("#")
    denied = [site.login(relay, name, will=wire.will("will")) for name in spellings]
    deny = "[gateway]\n" + "".join(f"deny_name = {text}\n" for text in (*spellings.values(), long_name, "bob"))
    token = relay.token("bob")
    relay.reload(deny + site.config)
    for name, client in zip(spellings, denied):
        client.is_closed(REFUSED)
        site.login(relay, name, reason=REFUSED)
    pump.publish("end").receive("end")

    site.with_passwords(long_name, long_name[:-2])
    relay.reload(deny + f"[mqtt]\npassword_file = {world.path('passwords')}")
    relay.raw(username=long_name[:-2], password="secret")
    relay.raw(username=long_name, password="secret", reason=REFUSED)
    relay.raw(password=token, reason=REFUSED)
    relay.stop()


def test_doubtful_denials_are_reported(world):
    warned = ['deny = "front door"', "deny = Pump 17", "deny = PLANT\\bob", "deny_name = a, b", "deny_name = user:a"]
    wrong = ["deny = Zähler7", "deny_name =", 'deny_name = "a', 'deny_name = "a" "b"', "deny_name = " + "x" * 1025]
    for lines, status in (warned, lib.OK), (wrong, lib.BAD_CONFIG):
        said = check(world, "\n".join(["[gateway]", *lines]), status)
        assert sum("deny_name" in line for line in said.splitlines()) == len(lines), said
    assert check(world, '[gateway]\ndeny = "a, b"\ndeny = a b\ndeny_name = "a, b"\ndeny_name = Pump 17') == ""


def test_reload_disconnects_a_revoked_certificate_and_drops_its_will(world):
    site = Site(world)
    site.issue("stolen", 1, subject="/CN=pump")
    site.issue("renewed", 2, subject="/CN=pump")
    relay = clients.Relay(world, site.with_crl(site.crl()))
    watcher = site.login(relay, "renewed").subscribe("will", "end")
    kept = {"client_id": "pump", "clean": False, "session_expiry": 600}
    stolen = site.login(relay, "stolen", will=wire.will("will"), **kept).subscribe("orders", qos=1)
    old_tls = site.dial(relay, "stolen", ssl.TLSVersion.TLSv1_2).connect()
    resumable = [(client.socket.context, client.socket.session) for client in (stolen, old_tls)]
    before_connect = site.dial(relay, "stolen", ssl.TLSVersion.TLSv1_2)
    relay.reload(site.with_crl(site.crl(1)))
    stolen.is_closed(REFUSED)
    old_tls.is_closed(REFUSED)
    before_connect.connect(reason=REFUSED)
    relay.relay.err.wait_match("mqtt_refused.* user=pump .*the certificate is revoked")
    for context, session in resumable:
        again = context.wrap_socket(socket.create_connection(("127.0.0.1", relay.port)), session=session)
        wire.Connection(again).connect(reason=REFUSED)
    watcher.publish("orders").publish("end").receive("end")

    relay.reload(site.with_crl(""), "reload_failed")
    site.login(relay, "stolen", reason=REFUSED, **kept)
    site.login(relay, "renewed", **kept).receive("orders")
    relay.stop()


def test_crl_in_tls_ca_applies_to_logins_and_stored_wills(world):
    site = Site(world)
    site.issue("former", issuer=None)
    site.trust(site.text("ca.pem") + site.text("former.pem"))
    for arguments in ("stolen", 1), ("orphan", 2, "former"), ("good", 3):
        site.issue(*arguments)
    relay = clients.Relay(world, site.config)
    connected = [site.login(relay, name, will=wire.will("will", name)) for name in ("stolen", "orphan", "good")]
    relay.kill()
    for client in connected:
        client.close()
    site.trust(site.text("ca.pem") + site.crl(1))
    relay.start()
    site.login(relay, "stolen", reason=REFUSED)
    assert lib.until(relay.stored, lambda bodies: "good" in bodies) == ["good"]


def test_crls_revoke_only_what_their_authority_has_listed(world):
    site = Site(world)
    site.issue("twin", issuer=None, subject="/CN=ca")
    site.issue("branch", 2)
    site.trust(site.text("ca.pem") + site.text("twin.pem"))
    issuers = {"a": "ca", "b": "twin", "c": "branch"}
    for name, issuer in issuers.items():
        site.issue(name, 1, issuer)
    site.crl(1)
    site.openssl(*"crl -in made -outform DER -out der".split())
    relay = clients.Relay(world, site.config)
    for contents, revoked in [(pathlib.Path(world.path("der")).read_bytes(), "a"), (site.crl(2), "c"),
                              (site.crl(1, issuer="twin") + site.crl(1, issuer="branch"), "bc"),
                              (site.crl(1, dates=EXPIRED), "a"), (site.crl(1, dates=FUTURE), "a")]:
        relay.reload(site.with_crl(contents))
        for name in issuers:
            site.login(relay, name, reason=REFUSED if name in revoked else 0)
    relay.stop()


def test_check_reports_bad_crls(world):
    site = Site(world)
    site.issue("twin", issuer=None, subject="/CN=ca")
    good = site.crl(1)
    assert check(world, site.with_crl(good)) == ""
    for contents, status, text in [(site.text("ca.pem"), lib.BAD_CONFIG, "expected certificate revocation lists"),
                                   (good + good[:100], lib.BAD_CONFIG, "incomplete"),
                                   (site.crl(issuer="twin"), lib.BAD_CONFIG, "signature"),
                                   (site.crl(issuer="server"), lib.OK, "not signed by an authority in tls_ca"),
                                   (site.crl(dates=EXPIRED), lib.OK, "has expired")]:
        said = check(world, site.with_crl(contents), status)
        assert "tls_crl" in said and text in said, said
    os.mkfifo(world.path("fifo"))
    assert "regular file" in check(world, site.config + f"tls_crl = {world.path('fifo')}", lib.BAD_CONFIG)
    assert check(world, "[mqtt]\ntls_crl = /crl\nrequire_password = yes", lib.BAD_CONFIG).count("needs tls_ca") == 2


def test_check_warns_that_a_certificate_makes_the_password_optional(world):
    site = Site(world)
    config = site.with_passwords("alice")
    assert "tls_ca makes password_file optional" in check(world, config)
    for choice in "yes", "no":
        assert check(world, config + "require_password = " + choice) == ""
    assert "nobody can log in" in check(world, site.config + "address = 127.0.0.1:0\nrequire_password = yes")


def websocket_connack(relay, **options):
    hello = raw.request("/mqtt", Sec_WebSocket_Protocol="mqtt") + raw.frame(wire.connect(**options), 0x82)
    return wire.decode(5, raw.Raw(relay.ports["websocket"], hello).upgraded().frame()[1]).reason


def test_password_beside_a_certificate_is_ignored_where_nothing_could_check_it(world):
    site = Site(world)
    site.issue("pump")
    site.issue("stolen", serial=101)
    rights = f"anonymous = no\nacl_file = {world.write('acl', 'pattern %u')}\n"
    relay = clients.Relay(world, site.with_crl(site.crl(101)) + rights, listeners=("mqtt", "websocket"))
    site.login(relay, "pump", "admin").publish("pump").publish("admin", reason=REFUSED)
    site.login(relay, "stolen", "admin", reason=REFUSED)
    site.login(relay, "pump", password="eyJh.b.c", reason=REFUSED)
    assert websocket_connack(relay, username="pump", password="secret") == REFUSED
    for stricter in site.config + "require_password = yes\n", site.with_passwords("alice"):
        relay.reload(stricter + rights)
        site.login(relay, "pump", "admin", reason=REFUSED)


def test_require_password_demands_both_and_takes_the_passwords_user(world):
    site = Site(world)
    site.issue("fleet")
    site.issue("alice")
    site.issue("nameless", subject="/O=fleet")
    config = site.with_passwords("alice", "bob") + f"anonymous = yes\nacl_file = {world.write('acl', 'pattern %u')}\n"
    relay = clients.Relay(world, config, listeners=("mqtt", "websocket"))
    alone, renamed, same = (site.login(relay, *who) for who in (["fleet"], ["fleet", "bob"], ["alice", "alice"]))
    assert websocket_connack(relay, username="bob", password="secret") == 0
    config += "require_password = yes\n"
    relay.reload(config)
    alone.is_closed(REFUSED)
    renamed.is_closed(REFUSED)
    same.publish("alice")
    token = relay.token("carol")
    for name in "fleet", "nameless":
        site.login(relay, name, "bob").publish("bob").publish(name, reason=REFUSED)
        site.login(relay, name, password=token).publish("carol")
        site.login(relay, name, reason=REFUSED)
        for password in None, "", "wrong":
            site.login(relay, name, "bob", password=password, reason=REFUSED)
    assert relay.pub(*"--cafile ca.pem --insecure -u bob -P secret -t bob -q 1 -n".split()).wait() != 0
    assert websocket_connack(relay) == websocket_connack(relay, username="bob", password="secret") == REFUSED
    assert websocket_connack(relay, password=token) == 0

    by_certificate, other = site.login(relay, "fleet", "bob"), site.login(relay, "nameless", "bob")
    relay.reload(config + "[gateway]\ndeny_name = fleet\ndeny_name = alice")
    by_certificate.is_closed(REFUSED)
    site.login(relay, "nameless", "alice", reason=REFUSED)
    other.publish("bob")
    relay.stop()


lib.main(globals())
