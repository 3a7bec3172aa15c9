"""What an operator sees of the gateway: metrics, status, the log, certificates and health checks."""
import os
import pathlib
import shutil
import signal
import socket
import ssl
import time

from websocket import raw
from websocket.clients import Gateway, example, jwt, run, text

import admin
import lib
import machine


def certificate(world, name="cert", key="ec -pkeyopt ec_paramgen_curve:P-256"):
    run(world, *f"openssl req -x509 -days 30 -newkey {key} -nodes -keyout {name}.key -out {name}.pem -subj /CN=test"
        .split()).ends(0)
    return f"[websocket]\ntls_cert = {world.path(name + '.pem')}\ntls_key = {world.path(name + '.key')}"


def test_sockets_users_and_refusals_are_counted(world):
    gateway = Gateway(world, '[gateway]\nconnections = 3\n[channel "c"]\nread = any\nwrite = any', "--accept", "any")
    relay = admin.Admin(world)
    assert gateway.raw().upgraded().send({"type": "hello", "conversationId": "other"}).close_code() == 4403
    clients = [gateway.user("bob"), gateway.raw().hello(userId="alice"),
               gateway.raw().hello(token=jwt(gateway.secret(), sub="bob", read_only=True))]
    assert gateway.raw().status() == gateway.raw().status() == 503
    assert clients[0].send(text("a", "x" * 70000)).json()["type"] == clients[2].send(text("a")).json()["type"]
    relay.wait_metric("websocket_users", 2)
    expected = {"websocket_connections": 3, "websocket_connections_max": 3, "websocket_failed_joins_total": 1,
                "websocket_refusals_total{reason=full}": 2, "websocket_refusals_total{reason=forbidden}": 1,
                "sends_total{result=refused}": 2, "send_refusals_total{code=forbidden}": 1,
                "send_refusals_total{code=message_too_large}": 1}
    metrics = relay.metrics()
    assert {name: metrics[name] for name in expected} == expected
    status = relay.status()["websocket"]
    assert [(user["name"], user["guest"], user["connections"]) for user in status["users"]] == [
        ("bob", False, 2), ("alice", True, 1)]
    assert [user["name"] for user in relay.status("?match=ALI")["websocket"]["users"]] == ["alice"]
    assert relay.status("?limit=1")["websocket"]["users"] == status["users"][:1]
    shown = world.twofold("status", "--data", "relay").succeeds().decode()
    assert "3 of 3 connections" in shown and "connections is reached" in shown and "alice (guest)" in shown


def test_each_cause_has_its_own_log_budget(world):
    gateway = Gateway(world, "[gateway]\ndeny = mallory", "--accept", "any")
    key = gateway.secret()
    for token in [jwt(key, sub="late", exp=1)] * 8 + [jwt(key, sub="mallory"), jwt(b"wrong", sub="claimed")]:
        assert gateway.raw(f"{raw.PHOENIX}&token={token}", X_Forwarded_For="unknown, 192.0.2.7").status() == 403
    assert gateway.raw(Origin="https://a.example").status() == 403
    gateway.stop()
    lines = gateway.relay.events("websocket_closed")
    assert all("user=late" in line and "forwarded_for=192.0.2.7" in line for line in lines[:5])
    for line, words in zip(lines[5:], [("user=mallory", "cause=denied"), ("user=-", "cause=token_invalid"),
                                       ("origin=https://a.example",), ("cause=token_expired suppressed=3",)],
                           strict=True):
        assert all(word in line for word in words), line


def test_expired_certificate_is_reported(world):
    clock = machine.control(world)
    config = certificate(world)
    gateway, relay = Gateway(world, config), admin.Admin(world)
    world.twofold("check", "-c", gateway.config).succeeds()
    assert not gateway.relay.events("certificate_invalid")
    for days, word in (31, "has expired"), (-1, "not valid yet"):
        clock.stepped_s = days * machine.DAY
        assert word in world.twofold("check", "-c", gateway.config).ends(lib.OK)[1]
        assert word in relay.status()["websocket"]["problem"]
        gateway.reload(config)
        assert word in gateway.relay.events("certificate_invalid")[-1]
    expiry = relay.metrics()["websocket_certificate_expiry_timestamp_seconds"]
    assert abs(expiry - time.time() - 30 * machine.DAY) < machine.HOUR
    certificate(world, "other", "ed25519")
    gateway.configure(config.replace("cert.key", "other.key"))
    assert "does not match the certificate" in world.twofold("check", "-c", gateway.config).ends(lib.BAD_CONFIG)[1]


def test_health_checks_on_the_gateway_port(world):
    def check(path, method="GET"):
        return raw.Raw(gateway.port, f"{method} {path} HTTP/1.0\r\n\r\n".encode()).status()

    disk = machine.control(world)
    gateway = Gateway(world, "[gateway]\nconnections = 1")
    assert {check(path, method) for path in ("/healthz", "/readyz") for method in ("GET", "HEAD", "OPTIONS")} == {200}
    assert raw.Raw(gateway.port, b"HEAD /healthz HTTP/1.0\r\n\r\n").input.read().endswith(b"\r\n\r\n")
    client = gateway.user()
    assert (check("/healthz"), check("/readyz")) == (200, 503)
    gateway.reload("")
    assert check("/readyz") == 200
    disk.holds_syncs = 1
    client.send(text("a")).settle()
    gateway.relay.signal(signal.SIGTERM)
    gateway.relay.err.wait_for("event=draining")
    assert (check("/healthz"), check("/readyz")) == (200, 503)
    assert not gateway.relay.events("websocket_closed")


def test_proxy_of_the_manual(world):
    haproxy = shutil.which("haproxy", path=os.environ["PATH"] + ":/usr/sbin")
    if not haproxy:
        raise lib.Skip("haproxy is not installed")
    gateway = Gateway(world)
    certificate(world)
    parts = [pathlib.Path(world.path(name)).read_text() for name in ("cert.pem", "cert.key")]
    pem = world.write("both.pem", "".join(parts))
    config = pathlib.Path(example(world, "haproxy", "haproxy.cfg", gateway.port))
    config.write_text("global\n  maxconn 16\n" + config.read_text().replace("/etc/haproxy/relay.pem", pem)
                      .replace("bind :443", "bind " + world.path("proxy.sock")))
    run(world, haproxy, "-f", str(config))
    client = socket.socket(socket.AF_UNIX)
    machine.until(lambda: client.connect_ex(world.path("proxy.sock")) == 0)
    context = ssl.create_default_context(cafile=world.path("cert.pem"))
    client = raw.Raw(context.wrap_socket(client, server_hostname="test")).hello(token=jwt(gateway.secret()))
    assert client.send(text("a")).json()["seq"] == 1
    assert not gateway.relay.events("websocket_closed")


lib.main(globals())
