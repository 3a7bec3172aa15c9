"""Renamed [bridge] sections, judged by a subscriber at Mosquitto and by the commands that waited there."""
# sanitizers only in: all
import json
import math
import os
from unittest import mock

from mqtt import bridged, clients
from mqtt.bridged import section
from mqtt.gateway import BadLink, Cloud

import lib
import machine
import postgres
import releases

RULES = "push = up\npull = down/#\n"
STANDING_BY = "another relay of this store runs it"


class Broker(clients.Mosquitto):
    """Bridges reach it through `link`. `reader` receives what they push."""

    def __init__(self, world, name="mosquitto"):
        super().__init__(world, name=name)
        self.link, self.reader = BadLink(self, math.inf), self.raw("reader").subscribe("up/#", qos=1)

    def command(self, *bodies):
        sender = self.raw("sender")
        for body in bodies:
            sender.publish("down", body)

    def expect(self, *bodies, topic="up"):
        for body in bodies:
            self.reader.receive(topic, body)


def on_both_stores(check):
    """Makes two tests of check(world, store), where store begins a relay's file."""
    def on_postgres(world, start):
        check(world, f"kind = postgres\nurl = {start('fsync = off').url}\n")

    name = "test_" + check.__name__
    globals()[name + "_embedded"] = lambda world: check(world, "")
    globals()[name + "_on_postgres"] = postgres.with_servers(on_postgres)


def restart(relay, config):
    relay.stop()
    relay.configure(config)
    relay.start()


def deliver(relay, broker, body, topic="up", at=0):
    """Fails if anything else arrives first."""
    relay.put(topic, body)
    broker.expect(body, topic=topic)
    lib.until(lambda: relay.bridge(at=at)["push"], lambda push: push["sent"] > 0 and push["backlog"] == 0)


def commands(relay):
    return [row["body"] for row in relay.messages() if json.loads(row["meta"])["topic"] == "down"]


def await_commands(relay, expected):
    assert lib.until(lambda: commands(relay), lambda got: expected[-1] in got) == expected


def await_subscription(relay, broker):
    """A retained message arrives as soon as the bridge has subscribed."""
    broker.raw("sender").publish("down/ready", "ready", retain=True)
    relay.counts("pull", sent=1)


def rename_with_backlogs(relay, broker, rename, tag):
    """Renames while the link is down, and two messages wait at each end."""
    bodies, earlier = [f"{tag} 1", f"{tag} 2"], commands(relay)
    broker.link.limit = 0
    relay.put("up", *bodies)
    relay.bridge(state="waiting")
    broker.command(*bodies)
    rename()
    broker.link.limit = math.inf
    broker.expect(*bodies)
    await_commands(relay, earlier + bodies)
    deliver(relay, broker, f"{tag} 3")
    assert relay.bridge()["push"]["lost"] == 0


def start_site(world, store, rules=RULES, **more):
    broker = Broker(world)
    relay = bridged.Relay(world, store + section(broker.link, rules), **more)
    await_subscription(relay, broker)
    deliver(relay, broker, "before")
    return relay, broker


def check_renames(world, store, change):
    relay, broker = start_site(world, store)
    for name, more in ("sky", ""), ("heaven", "start = new\npush = other"), ("cloud", "start = new"):
        config = store + section(broker.link, RULES + more, name=name)
        rename_with_backlogs(relay, broker, lambda: change(relay, config), name)
        relay.bridge(name=name, state="running")
    relay.stop()


@on_both_stores
def section_renamed_at_a_restart_continues(world, store):
    check_renames(world, store, restart)


@on_both_stores
def section_renamed_at_a_reload_continues(world, store):
    check_renames(world, store, bridged.Relay.reload)


@on_both_stores
def connected_bridge_keeps_its_connection_and_subscription(world, store):
    relay, broker = start_site(world, store)
    relay.reload(store + section(broker.link, RULES, name="sky"))
    deliver(relay, broker, "renamed")
    assert len(relay.relay.events("bridge_online")) == 1
    relay.admin.wait_metric("bridge_broker_up{bridge=sky}", 1)
    relay.reload(store + section(broker.link, RULES + "keepalive = 20s", name="heaven"))
    broker.command("during the reconnect")
    await_commands(relay, ["during the reconnect"])
    deliver(relay, broker, "changed")
    relay.stop()


@on_both_stores
def renamed_pull_gets_the_commands_that_waited(world, store):
    broker = Broker(world)
    relay = bridged.Relay(world, store + section(broker, "pull = down/#"))
    await_subscription(relay, broker)
    relay.stop()
    broker.command("1", "2")
    relay.configure(store + section(broker, "pull = down/#", name="sky"))
    relay.start()
    await_commands(relay, ["1", "2"])


@on_both_stores
def section_continues_unless_name_and_address_are_both_new(world, store):
    first, second = Broker(world), Broker(world, "second")
    relay = bridged.Relay(world, store + section(first, "push = up"))
    deliver(relay, first, "1")
    restart(relay, store + section(second, "push = up"))
    deliver(relay, second, "2")
    restart(relay, store + section(second, "push = up", name="sky"))
    deliver(relay, second, "3")
    restart(relay, store + section(first, "push = up", name="heaven"))
    first.expect("1", "2", "3")
    deliver(relay, first, "4")
    restart(relay, store + section(first, "push = up", name="sky"))  # the name of a removed section
    deliver(relay, first, "5")


@on_both_stores
def former_name_of_a_renamed_section_is_free_for_a_new_bridge(world, store):
    broker = Broker(world)
    relay = bridged.Relay(world, store + section(broker, "push = up"))
    deliver(relay, broker, "1")
    renamed, new = section(broker, "push = up", name="sky"), section(broker, "push = up/new")
    relay.put("up/new", "from the start")
    relay.counts("push", backlog=0)
    relay.reload(store + renamed)
    relay.reload(store + new + renamed)
    broker.expect("from the start", topic="up/new")
    relay.counts("push", sent=1, backlog=0)
    restart(relay, store + new + renamed)
    deliver(relay, broker, "2", at=1)
    deliver(relay, broker, "3", topic="up/new")
    channels = [row["broker"]["refused_channel"] for row in relay.admin.status()["bridges"]]
    assert channels == ["mqtt-refused/cloud-2", "mqtt-refused/cloud"]


@on_both_stores
def section_continues_under_the_name_of_one_that_was_removed(world, store):
    old, new = Broker(world), Broker(world, "new")
    successor = section(new, "push = up", name="next")
    relay = bridged.Relay(world, store + section(old, "push = up") + successor)
    deliver(relay, old, "1")
    relay.reload(store + successor)
    new.expect("1")
    deliver(relay, new, "2")
    restart(relay, store + section(new, "push = up"))
    deliver(relay, new, "3")


@on_both_stores
def renamed_section_is_the_only_reader_of_its_backlog(world, store):
    def readers():
        return [(row["reader"], row["messages"]) for row in relay.admin.status()["unread"]["readers"]]

    store += '[channel "mqtt"]\nkeep_unread = yes\nmax_count = 1\n'
    relay, broker = start_site(world, store)
    broker.link.limit = 0
    relay.put("up", "1", "2", "3")
    restart(relay, store + section(broker.link, RULES, name="sky"))
    lib.until(readers, lambda rows: rows == [('its bridge "sky"', 3)])
    broker.link.limit = math.inf
    broker.expect("1", "2", "3")
    relay.counts("push", backlog=0)
    relay.reload(store + section(broker.link, "pull = down/#", name="heaven"))  # its cursor now holds nothing
    relay.put("up", "4", "5")
    relay.reload(store + section(broker.link, "pull = down/#", name="heaven"))  # this starts retention
    lib.until(lambda: relay.stored() == ["5"])


@on_both_stores
def two_sections_of_one_broker_are_told_apart_by_their_rules(world, store):
    broker = Broker(world)
    sections = section(broker, "pull = down/#", name="a") + section(broker, "push = up", name="b")
    relay = bridged.Relay(world, store + sections)
    await_subscription(relay, broker)
    deliver(relay, broker, "1", at=1)
    relay.stop()
    broker.command("waits")
    relay.configure(store + section(broker, "push = up", name="c") + section(broker, "pull = down/#", name="d"))
    relay.start()
    await_commands(relay, ["waits"])
    deliver(relay, broker, "2")
    restart(relay, store + section(broker, "push = up/#", name="e") + section(broker, "pull = other", name="f"))
    broker.expect("1", "2")  # nothing tells which is which, so both are new


@on_both_stores
def renamed_section_sends_what_it_had_set_aside(world, store):
    cloud = Cloud(world)
    relay = bridged.Relay(world, store + section(cloud, 'push = "#"'))
    relay.put("denied", "1", "2")
    relay.put("ok", "taken")
    lib.until(lambda: relay.bridge()["broker"]["refused_waiting"] == 2)
    relay.counts("push", backlog=0)
    restart(relay, store + section(cloud, 'push = "#"', name="sky"))
    lib.until(lambda: relay.bridge()["broker"]["refused_waiting"] == 2)
    relay.admin.command("status").out.wait_for("2 refused messages wait in the channel mqtt-refused/cloud\n")
    cloud.allow("denied")
    world.pub(relay.relay.uri, "mqtt-refused/cloud", "resend").succeeds()
    assert cloud.bodies_until("denied", "2") == ["1", "2"]
    relay.put("ok", "last")
    assert cloud.bodies_until("ok", "last") == ["taken", "last"]


def test_backup_knows_a_renamed_section(world):
    broker = Broker(world)
    relay = bridged.Relay(world, section(broker, RULES))
    await_subscription(relay, broker)
    relay.reload(section(broker, RULES, name="sky"))
    deliver(relay, broker, "1")
    relay.stop()
    broker.command("waits")
    world.twofold("backup", "--data", "relay", "backup").succeeds()
    world.twofold("restore", "--data", "restored", "backup").succeeds()
    restored = bridged.Relay(world, section(broker, RULES, name="sky"), data="restored")
    await_commands(restored, ["waits"])
    assert restored.bridge()["broker"]["refused_channel"] == "mqtt-refused/cloud"


@postgres.with_servers
def test_bridges_of_two_stores_continue_in_one_database(world, start):
    broker, url = Broker(world), start("fsync = off").url
    pulling = section(broker, "pull = down/#\nclient_id = depot", name="a")  # the default changes with the store
    pushing = section(broker, "push = up", name="b")
    first = bridged.Relay(world, pulling, data="first")
    await_subscription(first, broker)
    first.channel("delete", "mqtt")  # only one store may have a channel of that name
    second = bridged.Relay(world, pushing, data="second")
    deliver(second, broker, "1")
    for relay in first, second:
        relay.stop()
        world.twofold("store", "copy", "--data", relay.data, url).succeeds()
    broker.command("waits")
    first.configure(f"kind = postgres\nurl = {url}\n" + pushing + pulling)
    first.start()
    await_commands(first, ["waits"])
    deliver(first, broker, "2")


def test_section_renamed_on_a_full_disk_continues(world):
    with machine.small_disk(world, "16m"):
        relay, broker = start_site(world, "", data="disk/relay")
        broker.link.limit = 0
        relay.put("up", "waits")
        relay.bridge(state="waiting")
        relay.stop()
        machine.fill_disk(world)
        broker.link.limit = math.inf
        relay.configure(section(broker.link, RULES, name="sky"))
        relay.start()
        broker.expect("waits")


@lib.long
@postgres.with_servers
def test_one_relay_runs_the_bridge_during_a_rolling_rename(world, start):
    broker, store = Broker(world), f"kind = postgres\nurl = {start('fsync = off').url}\n"
    first = bridged.Relay(world, store + section(broker, RULES), data="first")
    await_subscription(first, broker)
    second = bridged.Relay(world, store + section(broker, RULES, name="sky"), data="second")
    second.bridge(STANDING_BY)
    deliver(first, broker, "1")
    restart(first, store + section(broker, RULES))
    deliver(first, broker, "2")
    first.stop()
    broker.command("waits")
    deliver(second, broker, "3")
    await_commands(second, ["waits"])
    first.configure(store + section(broker, RULES, name="sky"))
    first.start()
    first.bridge(STANDING_BY)
    deliver(second, broker, "4")


def last_release(world):
    return mock.patch.object(lib, "TWOFOLD", releases.binary(world))


@on_both_stores
def section_renamed_at_the_upgrade_continues(world, store):
    with last_release(world):
        relay, broker = start_site(world, store)
    rename_with_backlogs(relay, broker, lambda: restart(relay, store + section(broker.link, RULES, name="sky")), "sky")
    with last_release(world):
        restart(relay, store + section(broker.link, RULES))
    deliver(relay, broker, "the last release opens the store")


@on_both_stores
def upgraded_section_without_a_ledger_ignores_that_of_a_former_name(world, store):
    broker = Broker(world)
    with last_release(world):
        relay = bridged.Relay(world, store + section(broker, "push = up", name="former"))
        deliver(relay, broker, "1")
        restart(relay, store + section(broker, "push = up"))
    broker.expect("1")
    deliver(relay, broker, "2")
    relay.stop()
    os.unlink(world.path("relay/mqtt-bridge-cloud"))
    relay.start()
    deliver(relay, broker, "3")


@lib.long
@postgres.with_servers
def test_bridge_passes_between_the_releases_during_a_rolling_upgrade(world, start):
    broker = Broker(world)
    config = f"kind = postgres\nurl = {start('fsync = off').url}\n" + section(broker, RULES)
    with last_release(world):
        old = bridged.Relay(world, config, data="old")
    await_subscription(old, broker)
    new = bridged.Relay(world, config, data="new")
    new.bridge(STANDING_BY)
    deliver(old, broker, "1")
    old.stop()
    broker.command("for the new relay")
    deliver(new, broker, "2")
    await_commands(new, ["for the new relay"])
    with last_release(world):
        old.start()
    old.bridge(STANDING_BY)
    new.stop()
    broker.command("for the old relay")
    deliver(old, broker, "3")
    await_commands(old, ["for the new relay", "for the old relay"])


releases.allow_build_time({name: test for name, test in globals().items() if "upgrade" in name})
lib.main(globals())
