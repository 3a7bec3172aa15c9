"""A relay without an MQTT listener, bridged to Mosquitto."""
from mqtt import bridged, clients, wire
from mqtt.bridged import section
from mqtt.limited import Limited

import lib

RULES = 'push = "#" cars/{self}/\npull = cmd/# cloud/'
NAMED = "[node]\nname = car7\n"


def check_both_directions(world, version):
    broker = clients.Mosquitto(world)
    cloud = broker.raw("cloud").subscribe("cars/#", qos=2, retain_as_published=True)
    cloud.publish("cloud/cmd/limit", "80", retain=True)
    relay = bridged.Relay(world, NAMED + section(broker, RULES, version))
    relay.counts("pull", sent=1)
    cloud.publish("cloud/cmd/stop", "now", content_type="text/plain")
    relay.counts("pull", sent=2)
    relay.put("door", "open", retain=True, qos=2, properties={"response_topic": "re"})
    door = cloud.receive("cars/car7/door", "open", qos=2 if version == 5 else 1, retain=True)
    assert door.properties == ({"response_topic": "re"} if version == 5 else {})
    status = relay.bridge(state="running", peer=f"mqtt://127.0.0.1:{broker.port}", reason="")
    assert [row["source"] for row in status["channels"]] == ["mqtt"]
    relay.admin.wait_metric("bridge_messages_total{bridge=cloud,direction=push,result=sent}", 1)

    relay.stop()
    cloud.publish("cloud/cmd/go", "later")
    relay.start()
    relay.counts("pull", sent=1)
    relay.put("gps", "here", qos=0)
    cloud.receive("cars/car7/gps", "here", qos=0)  # so nothing was repeated, and no command came back
    assert relay.stored() == ["80", "now", "open", "later", "here"]
    relay.stop()


def test_messages_pass_once_in_both_directions_in_version_3(world):
    check_both_directions(world, 4)


def test_messages_pass_once_in_both_directions_in_version_5(world):
    check_both_directions(world, 5)


def test_cursor_waits_for_puback_and_survives_kill(world):
    broker = bridged.Scripted()
    relay = bridged.Relay(world, section(broker, "push = a/#"))
    first = broker.accept(receive_maximum=2)
    relay.put("a/b", "1", "2", "3", "4")
    first.receive("a/b", "1")
    first.receive("a/b", "2", ack=False)
    first.ack(first.receive("a/b", "3", ack=False))
    first.receive("a/b", "4", ack=False)
    relay.counts("push", sent=2, backlog=3)
    relay.put("other", "commits after the cursor")
    relay.kill()
    relay.start()
    second = broker.accept()
    assert second.client_id == first.client_id and len(second.client_id) <= 23
    for body in "234":
        second.receive("a/b", body)
    relay.counts("push", sent=3, backlog=0)


def test_start_new_skips_only_what_precedes_the_bridge(world):
    broker = bridged.Scripted()
    topics = '[topic "a/later"]\nchannel = later\n'
    bridge = topics + section(broker, "push = a/#\nstart = new")
    relay = bridged.Relay(world, topics)
    relay.put("a/b", "old")
    relay.reload(bridge)
    first = broker.accept()
    relay.put("a/b", "new")
    first.receive("a/b", "new")
    relay.counts("push", sent=1, backlog=0)
    relay.reload(topics)
    relay.put("a/later", "meanwhile", channel="later")
    relay.reload(bridge)
    broker.accept().receive("a/later", "meanwhile")


def mistype_with_a_backlog(world, topics=""):
    """The broker refuses connections until its `take_connect` is deleted. Also returns the correct configuration."""
    broker = Limited()
    broker.take_connect = lambda *_: False
    config = topics + section(broker, "push = data/# car/\npush = alarm")
    relay = bridged.Relay(world, config)
    channel = "data" if topics else "mqtt"
    relay.put("data/x", "1", "2", channel=channel)
    world.pub(relay.relay.uri, channel, "--meta", '{"topic":"data/door","retain":true}', "").succeeds()
    relay.put("private", "never owed")
    relay.reload(config.replace("push = data", "push = dta"))
    relay.put("alarm", "fire")
    relay.stop()
    relay.start()
    return broker, relay, config


def test_backlog_survives_a_mistyped_filter_during_an_outage(world):
    broker, relay, config = mistype_with_a_backlog(world)
    relay.reload(config)
    del broker.take_connect
    broker.wait_for("fire")
    assert broker.bodies() == ["1", "2", "", "fire"]
    relay.counts("push", lost=0, backlog=0)


def test_backlog_of_a_removed_filter_is_reported_as_lost_and_its_clearing_is_sent(world):
    broker, relay, _ = mistype_with_a_backlog(world)
    del broker.take_connect
    broker.wait_for("fire")
    relay.put("data/x", "not owed")
    relay.counts("push", sent=2, lost=2, backlog=0)
    assert broker.retained == {"car/data/door": b""}
    relay.relay.err.wait_for("event=bridge_lost")


def test_channel_that_no_filter_matches_continues_when_its_filter_returns(world):
    broker, relay, config = mistype_with_a_backlog(world, '[topic "data/#"]\nchannel = data\n')
    relay.counts("push", backlog=4)
    del broker.take_connect
    relay.counts("push", sent=1, lost=0, backlog=0)
    relay.reload(config)
    lib.until(broker.bodies, lambda bodies: bodies == ["fire", "1", "2", ""])


def test_renamed_bridge_reports_what_was_deleted_before_it_was_sent(world):
    broker = bridged.Scripted()
    relay = bridged.Relay(world, section(broker, "push = a"))
    relay.put("a", "1", "2", "3")
    broker.accept().receive("a", "1", ack=False)
    relay.channel("trim", "mqtt", "--before", "3")
    relay.reload(section(broker, "push = a\nkeepalive = 20s", name="renamed"))  # a new connection
    relay.counts("push", lost=2, backlog=1)


def test_refused_message_is_named_and_passed_by_trimming(world):
    world.cap_memory()
    broker = clients.Mosquitto(world, "allow_anonymous true\nmessage_size_limit 10")
    cloud = broker.raw("cloud").subscribe("#", qos=1)
    rules = 'push = "#"\nrefused = stall'
    relay = bridged.Relay(world, '[topic "alarm"]\nchannel = alarm\n' + section(broker, rules))
    relay.put("data", "small", "much too large")
    cloud.receive("data", "small")
    relay.bridge(state="stalled", subject="mqtt", reason='seq 2, topic "data": the broker refuses it: packet too large')
    assert relay.admin.metrics()["bridge_stalled_channels{bridge=cloud}"] == 1
    relay.admin.command("status").out.wait_for('seq 2, topic "data"')
    relay.put("data", "behind it")
    relay.put("alarm", "fire", channel="alarm")
    cloud.receive("alarm", "fire")
    relay.channel("trim", "mqtt", "--before", "3")
    cloud.receive("data", "behind it")
    relay.counts("push", sent=3, lost=1, backlog=0)
    relay.bridge(state="running")


def test_shared_pull_divides_the_messages_among_its_bridges(world):
    broker = clients.Mosquitto(world)
    rules = "pull = cmd/# $share/depots/\npull = job $share/depots/eu"
    depots = [bridged.Relay(world, section(broker, rules, version), data=f"v{version}") for version in wire.VERSIONS]
    for depot in depots:
        depot.bridge(state="running")
    cloud = broker.raw("cloud")
    for number in "01":
        cloud.publish("cmd/stop", number).publish("eu/job", number)
    for depot in depots:
        depot.counts("pull", sent=2, lost=0)
    stored = sorted((row["meta"], row["body"]) for depot in depots for row in depot.messages())
    assert stored == [(f'{{"topic":"{topic}"}}', number) for topic in ("cmd/stop", "job") for number in "01"]


def test_pulled_message_without_a_local_topic_is_counted_and_logged(world):
    broker = bridged.Scripted()
    relay = bridged.Relay(world, section(broker, 'pull = "#" $share/g/site/'))
    connection = broker.accept()
    assert connection.expect(wire.SUBSCRIBE).payload[-1] & 4 == 0, "No Local is forbidden with $share"
    for topic in "site", "site/", "removed/filter", "site/kept":
        connection.publish(topic)
    relay.counts("pull", sent=1, lost=3)
    relay.admin.wait_metric("bridge_messages_total{bridge=cloud,direction=pull,result=lost}", 3)
    relay.relay.err.wait_match("event=bridge_lost .*topic=site ")


def check(world, config, status):
    program = world.twofold("check", "-c", world.write("check.conf", config))
    program.ends(status)
    return program.err.wait_end().decode()


def test_share_that_cannot_work_gets_a_warning_and_other_rules_run(world):
    assert "belongs in the prefix" in check(world, section("mqtt://127.0.0.1", "pull = $share/g/a"), lib.BAD_CONFIG)
    broker = bridged.Scripted()
    rules = "pull = b/# $share/\npush = c $share/g/\npush = a\npull = a $share/g/\npull = kept"
    warnings = check(world, section(broker, rules), lib.OK)
    assert all(text in warnings for text in ("expected a group", "only to pull", "overlaps")), warnings
    relay = bridged.Relay(world, section(broker, rules))
    connection = broker.accept()
    assert b"kept" in connection.expect(wire.SUBSCRIBE).payload
    connection.publish("kept")
    relay.counts("pull", sent=1, lost=0)


def test_check_warns_that_a_push_ignores_metered(world):
    config = '[topic "video/#"]\nchannel = bulk/video\n[channel "bulk/*"]\nmetered = no\n'
    for rule, warns in ('push = "#"', True), ("push = alarm/#", False):
        said = check(world, config + section("mqtt://127.0.0.1", rule), lib.OK)
        assert ('ignores metered = no of channel "bulk/video"' in said) == warns, said


lib.main(globals())
