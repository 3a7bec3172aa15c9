"""Bridges to brokers that limit the rate, refuse some messages, or withhold features."""
# takes long
# sanitizers only in: all
import itertools
import re
import ssl
import subprocess
import time

from mqtt import bridged, clients, wire
from mqtt.bridged import grant, section
from mqtt.gateway import MEMORY, REFUSED, BadLink, Cloud, Gateway, on_all_stores
from mqtt.limited import CLOSE, SILENCE, Limited, Quota

import lib
import manual
import machine


def numbers(count, start=0):
    return [str(number) for number in range(start, start + count)]


def resend(relay):
    relay.world.pub(relay.relay.uri, REFUSED, "resend").succeeds()


def stored_before(world, config, fill, **more):
    """A relay whose bridge starts with the backlog that fill(relay) has stored."""
    relay = bridged.Relay(world, "", **more)
    fill(relay)
    relay.reload(config)
    return relay


def test_rate_spaces_the_messages(world):
    broker, began = Limited(), time.monotonic()
    stored_before(world, section(broker, "push = a\nrate = 50", 4), lambda relay: relay.put("a", *numbers(51), qos=0))
    broker.wait_for("50")
    assert time.monotonic() - began >= 1 and broker.bodies() == numbers(51)


def test_quota_slows_the_bridge_and_the_topic_ends_in_order(world):
    quota = Quota(300, 40)
    broker = Limited(lambda _publish: None if quota.take() and len(broker.attempts) != 20 else 0x97)
    relay = stored_before(world, section(broker, "push = a"), lambda relay: relay.put("a", *numbers(300)))
    relay.counts("push", sent=300, backlog=0, lost=0)
    assert list(dict.fromkeys(reversed(broker.bodies())))[::-1] == numbers(300)
    assert len(broker.attempts) < 450
    relay.counts("broker", refused=0)
    relay.relay.err.wait_for("event=bridge_throttled")


def test_close_that_follows_a_refusal_is_not_blamed_on_other_messages(world):
    def fill(relay):
        for round_ in range(3):
            relay.put("ok/a", *numbers(5, 5 * round_))
            relay.put("debug/x", "refused")
        relay.put("ok/a", "15")

    world.write("acl", "topic ok/#\n")  # without a queue limit, Mosquitto 2.0.11 also disconnects
    broker = clients.Mosquitto(world, "allow_anonymous true\nacl_file acl\nmax_queued_messages 0")
    cloud, seen = broker.raw("cloud").subscribe("#", qos=1), []
    relay = stored_before(world, section(broker, 'push = "#"'), fill)
    relay.counts("broker", refused=3)
    relay.counts("push", sent=16, lost=0, backlog=0)
    while len(set(seen)) < 16:
        seen.append(cloud.receive("ok/a").payload.decode())
    assert list(dict.fromkeys(seen)) == numbers(16) and relay.stored(REFUSED) == ["refused"] * 3
    assert "ok/a" not in relay.relay.err.text()


def test_refused_message_moves_aside_and_is_sent_again_under_a_corrected_rule(world):
    world.write("acl", "topic ok/#\n")
    broker = clients.Mosquitto(world, "allow_anonymous true\nacl_file acl")
    cloud = broker.raw("cloud").subscribe("#", qos=1)
    relay = bridged.Relay(world, section(broker, 'push = "#"'))
    relay.put("debug/x", "refused", properties={"content_type": "text/plain"})
    relay.bridge('topic "debug/x": the broker refuses it: not authorized', state="stalled")
    relay.put("ok/a", *numbers(20), qos=0)
    for body in numbers(20):
        cloud.receive("ok/a", body)
    relay.counts("push", sent=20, lost=0, backlog=0)
    relay.relay.err.wait_match("event=bridge_refused .*topic=debug/x .*not authorized")
    relay.stop()
    relay.start()
    relay.admin.wait_metric("bridge_refused_messages{bridge=cloud}", 1)
    lib.until(lambda: relay.bridge()["broker"]["last_refusal"])
    status = relay.admin.command("status").succeeds().decode()
    assert f'1 refused messages wait in the channel {REFUSED}\n    last refusal: seq 1, topic "debug/x"' in status
    assert status.count(f"{REFUSED} waits for") == 1
    assert f"twofold channel delete --data '{relay.admin.data}' {REFUSED}" in status
    assert relay.stored(REFUSED) == ["refused"]

    relay.put("ok/a", "forged", channel=REFUSED)
    relay.reload(section(broker, 'push = "#" ok/'))
    assert cloud.receive("ok/debug/x", "refused").properties == {"content_type": "text/plain"}
    relay.counts("broker", refused_waiting=0)
    resend(relay)
    relay.put("b", "last")
    cloud.receive("ok/b", "last")
    relay.bridge(state="running")
    relay.stop()


def test_mistyped_request_to_resend_is_reported(world):
    relay = bridged.Relay(world, section(Limited(), "push = a"))
    _, error = world.pub(relay.relay.uri, "mqtt-refused/clod", "resend").ends(lib.REFUSED)
    assert "no bridge of that name" in error
    world.pub(relay.relay.uri, REFUSED, "resned").succeeds()
    relay.relay.err.wait_match(f"event=bridge_undeliverable .*source={REFUSED} .*the only request")
    relay.stop()


def test_broker_that_refuses_everything_gets_one_message_of_each_topic_at_a_retry(world):
    def fill(relay):
        for topic in "ab":
            relay.put(topic, *numbers(3000))

    broker = Limited(lambda _publish: 0x87)
    relay = stored_before(world, section(broker, 'push = "#"'), fill)
    relay.counts("broker", refused_waiting=6000)
    relay.bridge("not authorized", state="stalled")
    before = len(broker.attempts)
    lib.until(lambda: len(broker.attempts) >= before + 4)
    assert {got.payload for got in broker.attempts[before:]} == {b"0"}
    broker.judge = lambda _publish: None
    relay.counts("push", sent=6000, backlog=0, lost=0)
    relay.bridge(state="running")
    assert broker.bodies("a") == broker.bodies("b") == numbers(3000)
    lib.until(lambda: relay.admin.status("?match=" + REFUSED)["channels"][0]["messages"] == 0)


def test_busy_topic_returns_to_its_own_channel(world):
    broker = Limited(lambda publish: 0x87 if publish.topic == "a" else None)
    relay = bridged.Relay(world, clients.ANONYMOUS + section(broker, 'push = "#"'), listeners=("mqtt",))
    device, bodies = relay.raw("device"), []

    def publish_more():
        for _message in range(50):
            bodies.append(str(len(bodies)))
            device.publish("a", bodies[-1])
        return relay.bridge()["broker"]["refused"]

    lib.until(publish_more, lambda refused: refused > 100)
    broker.judge = lambda _publish: None
    lib.until(publish_more, lambda refused: len(broker.bodies()) > refused)
    broker.wait_for(bodies[-1])
    assert broker.bodies() == bodies


def test_long_run_of_refused_messages_is_passed_and_their_channel_is_bounded(world):
    def fill(relay):
        relay.put("camera", *["x" * 100000] * 100)
        relay.put("position", "here")

    broker = Limited(lambda publish: 0x87 if publish.topic == "camera" else None)
    relay = stored_before(world, section(broker, 'push = "#"') + f'[channel "{REFUSED}"]\nmax_bytes = 8MiB\n', fill)
    relay.counts("broker", refused=100)
    status = lib.until(relay.bridge, lambda row: 0 < row["push"]["lost"] == 100 - row["broker"]["refused_waiting"])
    assert broker.bodies() == ["here"] and status["push"]["backlog"] == 0


def test_refused_messages_beyond_8_mib_are_sent_again_in_order(world):
    relay = Gateway(world)
    relay.refuse("photo", *[number.ljust(500000) for number in numbers(20)])
    relay.counts("broker", refused_waiting=20)
    relay.denied.remove("photo")
    resend(relay)
    relay.counts("push", sent=21, lost=0, backlog=0)
    assert [int(body) for body in relay.broker.bodies("photo")] == list(range(20))


@on_all_stores
def refused_messages_arrive_by_themselves_in_order_and_once(world, start):
    """They exceed 8 MiB, their first retry fails, and an older topic stays denied until after a restart."""
    cloud = Cloud(world)
    relay = start(broker=cloud)
    relay.refuse("denied", "old", qos=2)
    relay.refuse("photo", *[number.ljust(500000) for number in numbers(20)])
    relay.refuse("count", *numbers(70), qos=2)
    relay.await_retry()
    cloud.allow("photo", "count")
    relay.await_waiting(1)
    assert cloud.bodies_until("photo", "19") == numbers(20)
    relay.restart()
    relay.counts("broker", refused_waiting=1)
    cloud.allow("photo", "count", "denied")
    relay.await_waiting(0)
    relay.put("ok", "last")
    cloud.bodies_until("ok", "last")
    assert cloud.bodies_until("denied", "old") == ["old"]
    assert cloud.bodies_until("count", "69") == numbers(70)
    relay.counts("push", lost=0, backlog=0)
    relay.stop()


@on_all_stores
def messages_set_aside_on_a_bad_link_arrive_when_it_recovers(world, start):
    cloud = Cloud(world)
    cloud.allow("photo")
    link = BadLink(cloud, 40000)
    relay = start(broker=link, version=4)
    relay.refuse("photo", *[number.ljust(300000) for number in numbers(5)])
    link.limit = float("inf")
    relay.await_waiting(0)
    assert cloud.bodies_until("photo", "4") == numbers(5)
    relay.counts("push", lost=0, backlog=0)


@on_all_stores
def small_message_that_ends_the_connection_stops_and_repeats_no_other(world, start):
    """The broker has taken a larger one. In version 3.1.1 it can only close, also at each retry."""
    cloud = Cloud(world, "retain_available false")
    cloud.allow("state")
    relay = start(broker=cloud, version=4)
    relay.put("ok", "large".ljust(300000))
    cloud.bodies_until("ok", "large")
    relay.refuse("state", "denied", retain=True)
    relay.counts("broker", refused_waiting=1)
    online = len(relay.relay.events("bridge_online"))
    relay.await_retry()
    relay.put("ok", *numbers(100))
    relay.relay.err.wait_for("event=bridge_online", online + 1)
    assert cloud.bodies_until("ok", "99") == ["large", "taken", *numbers(100)]
    relay.counts("broker", refused_waiting=1)


@on_all_stores
def retry_does_not_renew_the_age_of_a_message(world, start):
    relay = start(f'[channel "{REFUSED}"]\nmax_age = 100s\n', broker=Cloud(world))
    relay.refuse("denied", "old")
    relay.pass_time_until(lambda: relay.relay.events("bridge_lost") or relay.clock.passed_s >= 120)
    relay.counts("push", lost=1)
    relay.counts("broker", refused_waiting=0)
    assert relay.retries() > 0 and len(relay.relay.events("bridge_refused")) == 1


@on_all_stores
def message_that_was_too_large_leaves_the_newest_retained_value(world, start):
    """The relay has no listener, and so no retained set."""
    limit = [100]
    relay = start(broker=Limited(lambda publish: 0x95 if len(publish.payload) > limit[0] else None))
    large = "old".ljust(200)
    for topic in "replaced", "cleared", "kept":
        relay.refuse(topic, large, retain=True)
    relay.put("replaced", "new", retain=True)
    world.pub(relay.relay.uri, "mqtt", "--meta", '{"topic":"cleared","retain":true}', "").succeeds()
    relay.put("kept", "not retained")
    relay.broker.wait_for("not retained")
    relay.counts("push", backlog=0)
    relay.channel("trim", "mqtt", "--before", str(relay.messages()[-1]["seq"] + 1))
    relay.restart()
    limit[0] = 1000
    relay.await_waiting(0)
    assert relay.broker.bodies().count(large) == 3
    assert relay.broker.retained == {"replaced": b"new", "cleared": b"", "kept": large.encode()}


@on_all_stores
def request_gets_a_topic_past_a_message_that_the_broker_never_takes(world, start):
    relay = start(broker=Limited(lambda publish: 0x99 if publish.payload.startswith(b"bad") else None))
    relay.refuse("state", "bad", "bad too", retain=True)
    relay.refuse("state", "1", "2", retain=True)
    relay.await_retry()
    assert relay.broker.bodies("state") == []
    resend(relay)
    relay.counts("broker", refused_waiting=2)
    relay.put("state", "3", retain=True)
    relay.broker.wait_for("3")
    relay.restart()
    relay.put("state", "4", retain=True)
    relay.broker.wait_for("4")
    relay.broker.judge = lambda _publish: None
    relay.await_waiting(0)
    assert relay.broker.bodies("state") == ["1", "2", "3", "4", "bad", "bad too"]
    assert relay.broker.retained == {"state": b"4"}


def test_request_leaves_a_denied_topic_in_order(world):
    relay = Gateway(world)
    relay.refuse("denied", "0", "1")
    resend(relay)
    lib.until(lambda: [got.payload for got in relay.broker.attempts].count(b"0") >= 2)
    relay.refuse("denied", "2")
    relay.counts("broker", refused_waiting=3)
    relay.denied.clear()
    relay.put("denied", "3")
    relay.await_waiting(0)
    relay.broker.wait_for("3")
    assert relay.broker.bodies("denied") == numbers(4)


def test_operator_gives_up_refused_messages_and_their_topics_continue(world):
    relay = Gateway(world, broker=Limited(lambda publish: 0x99 if publish.payload == b"bad" else None))
    relay.refuse("a", "bad")
    relay.refuse("a", "1")
    relay.channel("trim", REFUSED, "--before", "2")
    relay.broker.wait_for("1")
    relay.refuse("a", "bad")
    relay.refuse("a", "deleted")
    relay.channel("delete", REFUSED)
    relay.counts("broker", refused_waiting=0)
    relay.put("a", "2")
    relay.broker.wait_for("2")
    relay.refuse("a", "bad")
    relay.counts("broker", refused_waiting=1)
    assert relay.broker.bodies("a") == ["1", "2"]


def test_retry_counts_expired_messages_and_keeps_those_without_a_rule(world):
    relay = Gateway(world)
    relay.refuse("denied", "kept")
    relay.refuse("photo", "expires", options=("--expires", "1h"))
    relay.reload(section(relay.broker, "push = photo\npush = ok"))
    relay.relay.err.wait_for("event=bridge_online", 2)
    relay.clock.passed_s += 2 * machine.HOUR
    relay.pass_time_until(lambda: relay.bridge()["push"]["expired"] == 1)
    relay.counts("broker", refused_waiting=1)
    relay.counts("push", lost=0)


def stop_during_a_retry(world: lib.World, data: str) -> bool:
    """False: the stop took so long that the bridge may have given up waiting for the broker or the store."""
    relay = Gateway(world, rules="rate = 100", data=data)
    relay.refuse("denied", "old")
    relay.refuse("photo", *numbers(40))
    relay.denied.remove("photo")
    lib.until(lambda: len(relay.broker.bodies("photo")) > 5)
    began = time.monotonic()
    relay.stop()
    if time.monotonic() - began >= 3:
        return False
    relay.start()
    relay.await_waiting(1)
    assert relay.broker.bodies("photo") == numbers(40)
    assert len(relay.stored(REFUSED)) <= 41 + 3, "one receipt covers many messages"
    return True


def test_stop_during_a_retry_repeats_no_message(world):
    assert any(stop_during_a_retry(world, f"relay-{attempt}") for attempt in range(4))


def test_trim_counts_only_the_refused_messages_that_have_not_arrived(world):
    relay = Gateway(world)
    relay.refuse("denied", "old")
    relay.refuse("photo", *numbers(5))
    relay.denied.remove("photo")
    relay.await_waiting(1)
    relay.channel("trim", REFUSED, "--before", "7")
    relay.counts("broker", refused_waiting=0)
    relay.counts("push", lost=1)


@on_all_stores
def broker_gets_the_retained_values_that_retention_deleted_during_an_outage(world, start):
    cloud = Cloud(world)
    cloud.allow("door")
    link = BadLink(cloud, float("inf"))
    relay = start(clients.ANONYMOUS, broker=link, listeners=("mqtt",))
    relay.put("door", "closed", retain=True)
    relay.counts("push", sent=1, backlog=0)
    link.limit = 0
    relay.put("ok", *["x" * 100000] * 30)  # more than the bridge reads ahead
    relay.put("door", "open", retain=True)
    relay.raw("local").subscribe("door").receive("door", "open")
    relay.channel("trim", "mqtt", "--before", "33")
    link.limit = float("inf")
    cloud.bodies_until("door", "open")
    assert cloud.retained() == {"door": "open"}
    assert relay.bridge()["push"]["lost"] > 0 and relay.bridge()["broker"]["sessions_lost"] == 0


LIMITED_SOURCES = """
[topic "age"]
channel = age
[channel "age"]
max_age = 10d
[topic "count"]
channel = count
[channel "count"]
max_count = 10
[topic "bytes"]
channel = bytes
[channel "bytes"]
max_bytes = 1MiB
[topic "unread"]
channel = unread
[channel "unread"]
max_count = 10
keep_unread = yes
"""


def test_set_aside_messages_keep_the_written_limits_of_their_own_source(world):
    def first_kept(channel):
        return relay.messages(channel)[0]["seq"]

    relay = Gateway(world, LIMITED_SOURCES, rules="keepalive = 18h")
    relay.denied = {"denied", "age", "count", "bytes", "unread"}
    relay.refuse("denied", *numbers(3))
    relay.refuse("age", "old", channel="age")
    relay.clock.passed_s += 8 * machine.DAY
    relay.refuse("age", "new", channel="age")
    relay.counts("broker", refused_waiting=5)
    for start, name in itertools.product(range(0, 30, 5), ("count", "bytes", "unread")):
        size = 100000 * (name == "bytes")
        relay.refuse(name, *[number.ljust(size) for number in numbers(5, start)], channel=name)
    relay.clock.passed_s += 3 * machine.DAY
    lib.until(lambda: [first_kept(name) for name in ("age", "count", "bytes", "unread")] == [2, 21, 21, 21])
    relay.denied = set()
    relay.await_waiting(0)
    arrived = {name: [body.strip() for body in relay.broker.bodies(name)]
               for name in ("denied", "age", "count", "bytes", "unread")}
    assert arrived == {"denied": numbers(3), "age": ["new"], "count": numbers(10, 20), "bytes": numbers(10, 20),
                       "unread": numbers(30)}
    relay.counts("push", lost=41)


def check_full_store_keeps_what_is_set_aside(relay: Gateway) -> None:
    """Twice as much is published as the store can hold."""
    photos = b"".join(number.ljust(200000).encode() + b"\n" for number in numbers(400))
    pub = relay.world.pub(relay.relay.uri, "mqtt", "--meta", '{"topic":"photo"}', stdin=photos)
    pub.err.wait_for("store_full")
    relay.denied.clear()
    relay.pass_time_until(lambda: relay.broker.taken)
    pub.succeeds()
    relay.counts("push", sent=400, lost=0, backlog=0)
    assert [int(body) for body in relay.broker.bodies()] == list(range(400))


def test_small_disk_makes_publishers_wait_for_a_denied_topic(world):
    with machine.small_disk(world, "40m"):
        relay = Gateway(world, clients.ANONYMOUS, data="disk/relay", listeners=("mqtt",))
        check_full_store_keeps_what_is_set_aside(relay)


def test_small_memory_store_makes_publishers_wait_for_a_denied_topic(world):
    config = MEMORY + "when_full = delete_sent\n[limits]\nstore_bytes = 40MiB\n"
    check_full_store_keeps_what_is_set_aside(Gateway(world, config))


@lib.long
def test_backlog_that_fills_the_disk_passes_a_broker_that_denies_it_at_first(world):
    with machine.small_disk(world, "24m"):
        broker = Limited(lambda publish: 0x87)
        broker.take_connect = lambda *_: False
        relay = Gateway(world, clients.ANONYMOUS, broker=broker, data="disk/relay", listeners=("mqtt",))
        bodies = b"".join(number.ljust(1000).encode() + b"\n" for number in numbers(30000))
        pub = world.pub(relay.relay.uri, "mqtt", "--meta", '{"topic":"a"}', stdin=bodies)
        pub.err.wait_for("store_full")
        del broker.take_connect
        lib.until(lambda: relay.bridge()["broker"]["refused"] > 0)
        broker.judge = lambda _publish: None
        pub.succeeds()
        relay.counts("push", sent=30000, lost=0, backlog=0)
        assert [int(body) for body in broker.bodies()] == list(range(30000))


def test_message_that_ends_the_connection_moves_aside(world):
    def fill(relay):
        relay.put("a/b/c/d/e/f/g/h/i", "deep")
        relay.put("position", *numbers(100))

    broker = Limited(lambda publish: CLOSE if publish.topic.count("/") > 7 else None)
    relay = stored_before(world, section(broker, 'push = "#"', 4), fill)
    relay.counts("push", sent=100, backlog=0, lost=0)
    assert broker.bodies() == numbers(100), broker.bodies()
    assert relay.stored(REFUSED) == ["deep"]
    relay.put("a/b/c/d/e/f/g/h/i", *["deep"] * 50)
    relay.put("position", "last")
    broker.wait_for("last")
    relay.counts("broker", refused=51)
    assert len(broker.hellos) <= 5 + len(relay.relay.events("bridge_resending"))


def test_resets_during_a_large_message_are_no_refusal(world):
    def fill(relay):
        relay.put("m/photo", "a" * 300000, "b" * 300000)
        relay.put("m/position", "here")

    resets = [CLOSE] * 4
    broker = Limited(lambda publish: resets.pop() if resets and publish.payload.startswith(b"b") else None)
    relay = stored_before(world, section(broker, "push = m/#", 4), fill)
    relay.counts("push", backlog=0, lost=0)
    broker.wait_for("here")
    assert [body[0] for body in broker.bodies()] == ["a", "b", "h"] and not relay.relay.events("bridge_refused")


def test_small_denied_message_of_a_known_size_does_not_stop_those_behind_it(world):
    def fill(relay):
        relay.put("photo", "x" * 300000)
        relay.put("denied", "small")
        relay.put("position", "here")

    broker = Limited(lambda publish: CLOSE if publish.topic == "denied" else None)
    relay = stored_before(world, section(broker, 'push = "#"', 4), fill)
    relay.counts("broker", refused=1)
    broker.wait_for("here")
    assert len(broker.hellos) <= 5 + len(relay.relay.events("bridge_resending"))


def test_qos_0_message_that_ends_the_connection_spares_its_neighbors(world):
    def fill(relay):
        relay.put("position", *numbers(50), qos=0)
        relay.put("state", "retained", qos=0, retain=True)
        relay.put("position", *numbers(50, 50), qos=0)

    broker = Limited(lambda publish: CLOSE if publish.retain else None)
    relay = stored_before(world, section(broker, 'push = "#"', 4), fill)
    broker.wait_for("99")
    relay.counts("push", sent=100, lost=0, backlog=0)
    assert broker.bodies() == numbers(100) and relay.stored(REFUSED) == ["retained"]
    relay.reload(section(broker, 'push = "#"\nretain = no', 4))
    broker.wait_for("retained")


def test_qos_0_messages_on_a_broken_connection_count_as_lost(world):
    broker = bridged.Scripted()
    relay = bridged.Relay(world, section(broker, "push = a"))
    connection = broker.accept()
    relay.put("a", "1", "2", qos=0)
    relay.put("a", "confirms them")
    relay.put("a", "3", qos=0)
    for _message in range(4):
        connection.receive("a")
    connection.send(wire.packet(wire.DISCONNECT, b"\x8b"))
    relay.counts("push", lost=1)


def test_refused_message_waits_for_room_in_a_full_store(world):
    with machine.small_disk(world, "16m"):
        world.write("disk/filler", bytes(10 << 20))
        broker = bridged.Scripted()
        relay = bridged.Relay(world, section(broker, "push = a"), data="disk/relay")
        relay.put("a", "x" * 900000, "small")
        flood = world.pub(relay.relay.uri, "flood", stdin=(b"x" * 100000 + b"\n") * 60)
        relay.admin.wait_metric("store_writable", 0)
        connection = broker.accept(maximum_packet_size=1000)
        connection.receive("a", "small")
        relay.bridge(REFUSED + ": store_full", state="stalled")
        flood.kill()
        world.write("disk/filler", b"")
        relay.counts("broker", refused_waiting=1)
        relay.counts("push", backlog=0, lost=0)


def test_echoes_are_discarded_once_each(world):
    broker = Limited(echoes=True)
    relay = bridged.Relay(world, section(broker, "push = door\npull = door"))
    relay.put("door", "open", "close")
    relay.counts("broker", echoes=2)
    broker.publish("door", "open")
    relay.counts("pull", sent=1)
    assert relay.stored() == ["open", "close", "open"]


def test_equal_message_of_another_client_is_no_echo(world):
    broker = clients.Mosquitto(world)
    cloud = broker.raw("cloud").subscribe("door", qos=1, no_local=True)
    relay = bridged.Relay(world, section(broker, "push = door\npull = door"))
    relay.put("door", "open")
    cloud.receive("door", "open")
    cloud.publish("door", "open")
    relay.counts("pull", sent=1)


def test_lost_session_and_lowered_qos_are_counted_and_logged(world):
    broker = bridged.Scripted()
    relay = bridged.Relay(world, section(broker, "push = up\npull = down\nkeepalive = 7s"))
    first = broker.accept(maximum_qos=0)
    assert first.hello.keepalive == 7
    grant(first, code=0)
    relay.put("up", "lowered")
    relay.counts("broker", sessions_lost=0, qos_lowered=2)
    relay.relay.err.wait_for("event=bridge_qos_lowered", 2)
    relay.stop()
    relay.start()
    grant(broker.accept())
    relay.admin.wait_metric("bridge_sessions_lost_total{bridge=cloud}", 1)
    relay.relay.err.wait_for("event=bridge_session_lost")


def test_bridge_flag_is_left_out_for_a_broker_that_refuses_it(world):
    for answer, levels in (1, [0x84, 4, 4]), (CLOSE, [0x84, 4, 0x84, 4]):
        broker = Limited(flag=answer)
        relay = bridged.Relay(world, section(broker, "pull = a", 4), data=f"relay-{answer}")
        relay.bridge(state="running")
        assert not relay.relay.events("bridge_stalled")
        broker.restart(keeps_state=True)
        relay.relay.err.wait_for("event=bridge_online", 2)
        assert [hello.version for hello in broker.hellos] == levels


def check_cloud(world, config, max_size, refuses_retain, over_quota, **terms):
    """Runs a section of the manual, with only its address and files replaced."""
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost", "-keyout", "depot.key",
                    "-out", "depot.pem"], cwd=world.folder, check=True, capture_output=True)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=world.path("depot.pem"))
    context.load_cert_chain(world.path("depot.pem"), world.path("depot.key"))
    context.verify_mode = ssl.CERT_REQUIRED
    world.env["SSL_CERT_FILE"] = world.path("depot.pem")
    quota = Quota(100)

    def judge(publish):
        if publish.topic.count("/") > 7 or len(publish.topic) > 256 or publish.qos > 1:
            return CLOSE
        if len(publish.raw) > max_size or (publish.retain and refuses_retain):
            return CLOSE
        return None if quota.take() else over_quota

    def fill(relay):
        relay.put("cars/car1/state", "on", retain=True, qos=2)
        relay.put("cars/car1/a/b/c/d/e/f", "deep")
        relay.put("cars/car1/photo", "x" * max_size)
        relay.put("cars/car2/position", *numbers(250))

    broker = Limited(judge, tls=context, maximum_qos=1, maximum_packet_size=max_size, **terms)
    config = re.sub("broker = .*", f"broker = mqtts://localhost:{broker.port}", config)
    relay = stored_before(world, config.replace("/etc/twofold", world.folder), fill)
    relay.counts("push", sent=251, backlog=0, lost=0)
    assert list(dict.fromkeys(broker.bodies("fleet/cars/car2/position"))) == numbers(250)
    assert sorted(body[:4] for body in relay.stored(REFUSED)) == ["deep", "xxxx"]
    assert all(30 <= hello.keepalive <= 1160 for hello in broker.hellos)
    broker.publish("orders/cars/car1/cmd/stop", "now")
    relay.counts("pull", sent=1)
    relay.stop()


def test_section_for_aws_iot_core_keeps_its_limits(world):
    """A backlog would exceed its one retained publish a second for each topic, so the mock takes none."""
    check_cloud(world, manual.block("mqtts://ENDPOINT"),
                128 << 10, True, SILENCE, receive_maximum=100, subscription_ids_available=0)


def test_section_for_event_grid_keeps_its_limits(world):
    check_cloud(world, manual.block("mqtts://ENDPOINT") + "username = depot\n",
                512 << 10, True, 0x97, subscription_ids_available=0, topic_alias_maximum=10)


lib.main(globals())
