"""The admin endpoints, `status`, `reload` and the notifications for systemd."""
import base64
import concurrent.futures
import json
import os
import pathlib
import pty
import select
import signal
import socket

import admin
import hostile
import lib
import machine
import mirrors
from admin import Admin, request
from machine import until

STORE = "[store]\nsegment_size = 1MiB\n"


def start(world, config="", options=admin.LISTEN):
    return world.relay("-c", world.write("conf", STORE + config), *options), Admin(world)


def reload(world, config, *options):
    world.write("conf", STORE + config)
    return Admin(world).command("reload", *options)


def test_tcp_is_read_only_and_checks_the_host(world):
    relay, local = start(world, "[admin]\naddress = 127.0.0.1:0\nhosts = relay.example", ())
    port = admin.port_of(relay)
    for path in "/", "/healthz", "/readyz?verbose", "/metrics", "/api/v1/status", "/version":
        assert request(port, path)[0] == request(local.socket, path, Host="any.example")[0] == 200, path
        assert request(port, path, "POST")[0] == 405
    for host in "localhost:9", "[::1]:80", "192.0.2.1", "Relay.Example:1":
        assert request(port, "/healthz", Host=host) == (200, "ok\n")
    for host in "other.example", "localhost.example", "127.0.0.1.example", "relay", "[", ":", "x" * 4000:
        assert request(port, "/metrics", Host=host)[0] == 403, host
    assert request(port, "/api/v1/reload", "POST")[0] == request(port, "/refs")[0] == 403
    assert request(local.socket, "/api/v1/reload")[0] == 405
    assert request(port, "/api/v1/status?limit=x")[0] == 400
    assert local.metrics()["config_reloads_total{result=success}"] == 0
    other = ["relay", "--listen", "none", "--data", "other", "-c", "conf", "--admin"]
    lib.check_rows(world, [
        ([*other, f"127.0.0.1:{port}"], lib.NEGATIVE, "admin requests", "in use"),
        ([*other, "nonsense"], lib.USAGE, "--admin"),
        (["relay", "-c", world.write("bad", "[admin]\nhosts = a:1\nmetrics_channels = a a\nmetrics_channels = *")],
         lib.BAD_CONFIG, "without a port", "twice", "wildcards"),
        (["status", "--data", "missing"], lib.UNREACHABLE, "missing/admin.sock"),
        (["reload", "x"], lib.USAGE, "--data"),
    ])
    machine.stop(relay)


def test_token_is_required_outside_loopback(world):
    relay, local = start(world, options=("--admin", "0.0.0.0:0"))
    port, file = admin.port_of(relay), pathlib.Path(local.data, "admin.token")
    token = file.read_text().strip()

    def status(value):
        return request(port, "/metrics", Authorization=value)[0]

    def basic(text):
        return "Basic " + base64.b64encode(text.encode()).decode()
    assert file.stat().st_mode & 0o777 == 0o600 and token not in relay.err.text()
    assert request(port, "/")[0] == 401
    for wrong in "Bearer", "Bearer " + token[:-1], f"Bearer {token}0", token, basic(token), basic(":"), "Basic !":
        assert status(wrong) == 401, wrong
    assert status("bearer " + token) == status(basic("me:" + token)) == 200
    file.write_text("\n")
    assert "first line" in reload(world, "").ends(lib.BAD_CONFIG)[1]
    assert (status(""), status("Bearer " + token)) == (401, 200)
    reload(world, "[admin]\ntoken_file = " + world.write("new", "new:token\n")).succeeds()
    assert (status("Bearer " + token), status(basic("me:new:token"))) == (401, 200)


def failing_checks(local):
    status, body = request(local.socket, "/readyz")
    reasons = [check["reason"] for check in json.loads(body)["checks"] if not check["ok"]]
    assert status == (503 if reasons else 200)
    return reasons


def test_full_disk_is_not_ready(world):
    with machine.small_disk(world, "16m"):
        relay, local = world.relay(data="disk/relay"), Admin(world, "disk/relay")
        assert failing_checks(local) == []
        pub = world.pub(relay.uri, "c", stdin=b"\n".join(lib.numbered_lines(600, 50000)))
        until(lambda: failing_checks(local) == ["the store is full"])
        local.wait_metric("ready", 0)
        assert local.get("/healthz") == "ok\n"
        pub.kill()
        relay.kill()


def test_service_manager_is_notified(world):
    disk = machine.control(world)
    for address in world.path("notify"), "@" + world.path("notify"):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind(address.replace("@", "\0"))
            states = lib.Output(manager.dup())
        world.env.update(NOTIFY_SOCKET=address, WATCHDOG_USEC="150000")
        relay, local = start(world)
        states.wait_match(r"(?s)EXTEND_TIMEOUT_USEC=.*READY=1.*WATCHDOG=1WATCHDOG=1")
        reload(world, "nonsense").ends(lib.BAD_CONFIG)
        states.wait_match(r"RELOADING=1\nMONOTONIC_USEC=\d+READY=1\nSTATUS=.*failed")
        world.pub(relay.uri, "c", "first").succeeds()
        disk.holds_syncs = 1
        world.pub(relay.uri, "c", "held")
        local.wait_metric("sends_in_flight", 1)
        relay.signal(signal.SIGTERM)
        states.wait_for("STOPPING=1")
        assert failing_checks(local) == ["the relay is draining"]
        disk.holds_syncs = 0
        relay.ends(lib.OK)


def test_reload_reports_its_result(world):
    relay, local = start(world)
    assert "conf:4: " in reload(world, "[log]\nlevl = info").ends(lib.BAD_CONFIG)[1]
    world.write("conf", b"[log]\nlevel = \xff")
    assert json.loads(local.command("reload", "--json").ends(lib.BAD_CONFIG)[0])["messages"]
    assert local.metrics()["config_last_reload_successful"] == 0
    assert b"the last reload failed" in local.command("status").succeeds()
    for _ in range(2):
        assert "restart the relay to apply [limits]" in reload(world, "[limits]\nchannels = 7").ends(lib.OK)[1]
    config = f"[node]\ndata = {local.data}"
    assert world.twofold("reload", "-c", world.write("other", config)).ends(lib.OK)[0] == b"reloaded\n"
    result = json.loads(reload(world, mirrors.peer(world, "car"), "--json").succeeds())
    assert result == {"v": 1, "ok": True, "messages": [], "needs_restart": []}
    world.pub(relay.uri, "c", "x", key="car").succeeds()
    world.sub(relay.uri, "c", "--from", "first", key="car").out.wait_lines(1)
    reload(world, "").succeeds()
    assert local.status("?match=" + world.id("car"))["peers"] == []
    machine.stop(relay)


def test_hundred_reloads_under_load_lose_nothing(world):
    relay, local = start(world)
    traffic = hostile.Traffic(world, relay)
    traffic.send()

    def reload_often():
        for number in range(100):
            world.write("conf", STORE + f'[peer "p{number}"]\nkey = {world.id("pub")}\n'
                        f'[channel "*"]\nread = any\nwrite = p{number}\nmax_age = {number + 1}d')
            assert request(local.socket, "/api/v1/reload", "POST")[0] == 200
            local.metrics()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        reloads = pool.submit(reload_often)
        while not reloads.done():
            traffic.send(100)
        reloads.result()
    traffic.ends_well()
    metrics = local.metrics()
    assert metrics["config_reloads_total{result=success}"] == 100
    assert metrics["peer_sessions_total{peer=p99}"] == metrics[f"peer_sessions_total{{peer={world.id('sub')}}}"] == 1
    assert metrics["sends_total{result=accepted}"] == len(traffic.sent) and metrics["sends_total{result=refused}"] == 0


def test_stalled_and_oversized_requests_block_nothing(world):
    """P7"""
    relay, _ = start(world)
    traffic, port, stalled = hostile.Traffic(world, relay), admin.port_of(relay), []
    endless = b"POST / HTTP/1.1\r\nContent-Length: 9999999999\r\n\r\n"
    for text in [b"", b"GET /metrics HTTP/1.1\r\nHost"] * 40 + [b"GET /metrics HTTP/1.1\r\n\r\n", endless, b"x" * 9000]:
        stalled.append(socket.create_connection(("127.0.0.1", port)))
        stalled[-1].sendall(text)
        traffic.send()
    assert [client.recv(12) for client in stalled[-2:]] == [b"HTTP/1.1 405", b"HTTP/1.1 431"]
    assert request(port, "/healthz")[0] == 200
    traffic.ends_well()
    machine.stop(relay)


def test_totals_agree_with_the_forwarder_and_outlast_the_session(world):
    relay, local = start(world, mirrors.peer(world, "pub") + "[admin]\nmetrics_channels = c missing")
    forwarder = world.forwarder(relay, "--udp-drop", "10")
    pub = world.pub(relay.uri_via(forwarder), "c", "--json", "--stats", "--max-in-flight", "8",
                    stdin=b"\n".join(lib.numbered_lines(500)))
    routes = json.loads(pub.ends(lib.OK)[1].splitlines()[-1])["routes"]
    local.wait_peer("pub", "offline")
    until(lambda: local.metrics()["datagram_received_total"] == forwarder.stats()["datagram_up_packets"])
    metrics = local.metrics()
    assert metrics["sends_total{result=accepted}"] == metrics["channel_last_sequence{channel=c}"] == 500
    assert metrics["peer_down{peer=pub}"] == 0
    received = [metrics[f"route_received_bytes_total{{peer=pub,route={route['route']}}}"] for route in routes]
    assert sum(received) >= 500 * 128 and all(got <= route["sent_bytes"] for got, route in zip(received, routes))


def test_lag_of_a_stopped_subscriber(world):
    relay, local = start(world)
    world.pub(relay.uri, "other", "x").succeeds()
    world.pub(relay.uri, "slow", "x").succeeds()
    sub = world.sub(relay.uri, "slow", "--from", "first")
    sub.out.wait_lines(1)
    sub.signal(signal.SIGSTOP)
    world.pub(relay.uri, "slow", stdin=b"\n".join(lib.numbered_lines(400, 50000))).succeeds()
    [channel] = local.status("?match=slow")["channels"]
    assert (channel["messages"], channel["subscribers"]) == (401, 1)
    assert 0 < local.metrics()["subscriber_lag_messages_max"] <= channel["lag"] < 400
    assert len(local.status("?limit=1")["channels"]) == 1
    sub.signal(signal.SIGCONT)
    local.wait_metric("subscriber_lag_messages_max", 0)


def test_dropped_datagrams_are_counted(world):
    with socket.socket(type=socket.SOCK_DGRAM) as server, socket.socket(type=socket.SOCK_DGRAM) as client:
        server.bind(("127.0.0.1", 0))
        relay, local = start(world, options=("--service", f"svc=udp:127.0.0.1:{server.getsockname()[1]}"))
        tunnel = world.twofold("forward", "-i", world.key("pub"), relay.uri, "svc", "--listen", "127.0.0.1:0")
        client.connect(("127.0.0.1", int(tunnel.out.wait_match(r":(\d+)\n")[1])))
        until(lambda: client.send(b"x") and select.select([server], [], [], 0)[0])
        source = server.recvfrom(1)[1]
        tunnel.signal(signal.SIGSTOP)
        while local.metrics()["forward_datagrams_dropped_total"] < 10:
            server.sendto(bytes(60000), source)


def test_watch_outlasts_a_restart_and_fits_the_terminal(world):
    relay, local = start(world, "".join(mirrors.peer(world, name) for name in "abcdefgh"))
    master, slave = pty.openpty()
    local.command("status", "--watch", stdout=slave)
    screen = lib.Output(os.fdopen(master, "rb"))
    assert screen.wait_match(r"(?s)\x1b\[H.*?10 offline.*?\.\.\.")[0].count(b"\n") == 23
    watch = local.command("status", "--watch", "--json")
    watch.out.wait_lines(1)
    assert json.loads(watch.out.text().splitlines()[0])["uri"] == relay.uri
    relay.kill()
    watch.err.wait_for("cannot connect")
    watch.out.wait_for(start(world)[0].uri)


lib.main(globals())
