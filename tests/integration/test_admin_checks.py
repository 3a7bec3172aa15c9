"""The admin listener as load balancers and the status page use it."""
import socket

import admin
import lib
import mirrors
from admin import Admin, request
from machine import until


def raw(port, line):
    """Returns the head and the body of the response."""
    with socket.create_connection(("127.0.0.1", port)) as client:
        client.sendall(line.encode() + b"\r\n\r\n")
        return client.makefile("rb").read().decode().split("\r\n\r\n", 1)


def test_health_checks_take_head_and_options_without_a_token(world):
    config = mirrors.configure(world, "relay", "[admin]\ntoken_file = " + world.write("token", "secret\n"))
    port = admin.port_of(world.relay("-c", config, *admin.LISTEN))
    for path in "/healthz", "/readyz":
        head, body = raw(port, f"GET {path} HTTP/1.1")
        assert head.startswith("HTTP/1.1 200") and body, head
        assert raw(port, f"HEAD {path} HTTP/1.1") == [head, ""]
        assert raw(port, f"OPTIONS {path} HTTP/1.0")[0].startswith("HTTP/1.1 200")
        assert "Allow: GET, HEAD, OPTIONS" in raw(port, f"POST {path} HTTP/1.1")[0]
        assert request(port, path, Host="other.example")[0] == 403
    for path in "/", "/metrics", "/api/v1/status", "/version", "/healthz/../metrics":
        assert {request(port, path, method)[0] for method in ("GET", "HEAD", "OPTIONS")} == {401}, path
    head, body = raw(port, "HEAD /metrics HTTP/1.1\r\nAuthorization: Bearer  secret")
    assert head.startswith("HTTP/1.1 200") and body == ""


def test_options_and_head_report_a_relay_that_is_not_ready(world):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        uri = f"twofold://{world.id('office')}@127.0.0.1:{silent.getsockname()[1]}"
        relay = world.twofold("relay", "--data", "relay", "--listen", "none", "--join", uri, "--allow", world.id("pub"),
                              *admin.LISTEN)
        port = admin.port_of(relay)
        assert [request(port, "/readyz", method)[0] for method in ("GET", "HEAD", "OPTIONS")] == [503] * 3


def test_status_lists_the_worst_peers_first_and_ignores_case(world):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        gone = mirrors.peer(world, "Van", f"uri = twofold://{world.id('Van')}@127.0.0.1:{silent.getsockname()[1]}")
        relay, local = mirrors.start(world, "relay", mirrors.peer(world, "sub") + gone), Admin(world)
        world.sub(relay.uri_via(world.forwarder(relay, "--udp-drop", "100")), "truck-01")
        local.wait_peer("sub", "degraded")
        assert [peer["state"] for peer in local.status()["peers"]][:2] == ["down", "degraded"]
        assert [peer["name"] for peer in local.status("?match=vAN")["peers"] if peer["name"]] == ["Van"]
        until(lambda: [channel["name"] for channel in local.status("?match=TRUCK")["channels"]] == ["truck-01"])
        relay.err.wait_for("event=stream_up")
        events = {event["event"] for event in local.status()["events"]}
        assert "session_started" in events and not events & {"route", "stream_up"}, events


lib.main(globals())
