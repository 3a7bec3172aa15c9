"""Gives the same random actions to two sites, one with twofold and one with only Mosquitto, and compares what each
client gets on each topic.

Every action ends with a marker at QoS 1, which all connected clients wait for. So what they got before it belongs to
that action. Payloads are unique, except for the empty one that clears a retained message, once for each topic."""
import collections
import dataclasses
import random
import socket

from . import wire

# The only differences that are allowed, each with its words in the manual's list.
DIFFERENCES = {
    "takeover": "A will is also sent when a new connection takes over a persistent session",
    "overlap": "Overlapping filters yield one copy, at the highest of their QoS",
    "crash": "After a crash, QoS 1 messages of the last 5 s can arrive again",
    "no_local": "No Local also withholds the retained messages that the client itself has published",
    "resend": "A message that is sent again has the Subscription Identifiers and retain flag of the present filters",
    "replaced": "After a restart, an unacknowledged retained message is not sent again if it has been replaced",
    "replay": "A bridge that reconnects sends fewer retained messages again",
}
NEAR, FAR = "up", "down"  # the brokers of a site, by the first level of the topics that their clients publish to
LEVELS = ["a", "b", "a/a", "a/b", "a/", "b/a/é", "/a"]
PATTERNS = LEVELS + ["#", "+", "a/#", "a/+", "+/a", "+/+/#", "/#"]
PROPERTIES = {"content_type": "text/plain", "response_topic": "reply", "correlation_data": b"\0\xff",
              "payload_format": 1,
              "user": [("k", "1"), ("k", "2"), ("a", "")]}

Message = collections.namedtuple("Message", "payload qos retain properties ids")
Grant = collections.namedtuple("Grant", "qos retain ids")
Options = collections.namedtuple("Options", "qos no_local as_published id")


def matches(pattern, topic):
    wanted, levels = pattern.split("/"), topic.split("/")
    if wanted[-1] == "#":
        wanted, levels = wanted[:-1], levels[:len(wanted) - 1]
    return len(wanted) == len(levels) and all(want in ("+", level) for want, level in zip(wanted, levels))


class Link:
    """A client's connection to one site. It collects the messages that arrive while it waits for something else."""

    def __init__(self, server, client, **options):
        self.wire = server.socket(client.version)
        self.inbox, self.marks, self.unreleased, self.acks = [], set(), set(), True
        self.session_present = self.wire.connect(client.name, **options).connack.session_present

    def read(self):
        got = self.wire.read()
        assert got and got.type != wire.DISCONNECT, f"the broker has closed the connection: {got}"
        if got.type == wire.PUBREL:
            self.unreleased.discard(got.id)
            self.wire.send(wire.ack(wire.PUBCOMP, got.id))
        elif got.type == wire.PUBLISH:
            if got.topic.endswith("/marker"):
                self.marks.add(got.payload)
            else:
                self.inbox.append(got)
            if got.qos and self.acks:
                self.wire.send(wire.ack(wire.PUBACK if got.qos == 1 else wire.PUBREC, got.id))
                self.unreleased |= {got.id} if got.qos == 2 else set()
        return got

    def ask(self, packet, answer):
        self.wire.send(packet)
        while (got := self.read()).type != answer:
            assert got.type in (wire.PUBLISH, wire.PUBREL), got
        return got

    def request(self, kind, body, **properties):
        """The codes in the answer to a SUBSCRIBE or UNSUBSCRIBE."""
        head = wire.u16(self.wire.new_id()) + wire.properties(self.wire.version, properties)
        return self.ask(wire.packet(kind, head + body), kind + 1).payload

    def publish(self, topic, payload, qos, retain=False, **properties):
        number = self.wire.new_id()
        packet = wire.publish(self.wire.version, topic, payload, qos, number, retain, **properties)
        if qos == 0:
            self.wire.send(packet)
        else:
            assert self.ask(packet, wire.PUBACK if qos == 1 else wire.PUBREC).reason < 0x80
        if qos == 2:
            self.ask(wire.ack(wire.PUBREL, number), wire.PUBCOMP)

    def wait_for_marker(self, marker):
        while marker not in self.marks or self.unreleased:
            self.read()
        self.ask(wire.packet(wire.PINGREQ), wire.PINGRESP)  # the broker has read the acks

    def wait_for_message(self, payload, topic):
        while all((got.payload, got.topic) != (payload, topic) for got in self.inbox):
            self.read()

    def end(self, last=b""):
        """Returns when the broker has closed its end."""
        self.wire.send(last).socket.shutdown(socket.SHUT_WR)
        while self.wire.read():
            pass
        self.wire.close()


@dataclasses.dataclass
class Client:
    name: str
    side: str
    version: int
    links: list = dataclasses.field(default_factory=list)  # one for each site; empty: it is offline
    filters: dict = dataclasses.field(default_factory=dict)  # the Options of each
    newest: dict = dataclasses.field(default_factory=dict)  # those of the last SUBSCRIBE
    is_persistent: bool = False
    began_clean: bool = False
    will: object = None
    overlaps: dict = dataclasses.field(default_factory=dict)  # of pending messages that several filters matched
    lowered: set = dataclasses.field(default_factory=set)  # those that Mosquitto may treat as QoS 0, and not keep
    unacked: set = dataclasses.field(default_factory=set)  # (topic, payload, retain)
    changed: set = dataclasses.field(default_factory=set)  # their topics with changed filters
    restarted: set = dataclasses.field(default_factory=set)  # the retained ones that it had at a restart
    withheld: set = dataclasses.field(default_factory=set)  # its own retained ones, which only Mosquitto has sent
    seen: set = dataclasses.field(default_factory=set)
    repeats: set = dataclasses.field(default_factory=set)  # messages that it had got before a crash


class Comparison:
    """`sites` has twofold's site first. A site has server(side, random), stop(side, crashes) and start(side).
    `keeps_session` tells whether Mosquitto's bridge does so across a restart."""

    def __init__(self, sites, sides, seed, keeps_session):
        self.keeps_session = keeps_session
        self.sites, self.sides, self.random, self.seed = sites, sides, random.Random(seed), seed
        self.history, self.allowed, self.serial, self.compared = [], collections.Counter(), 0, 0
        self.retained, self.authors, self.replayed, self.cleared = {}, {}, set(), set()
        self.unqueued = set()  # the retained messages at QoS 0
        self.watchers = {side: Client("watcher", side, 5, is_persistent=True) for side in sides}
        self.clients = [Client(f"client{number}", sides[number % len(sides)], self.random.choice(wire.VERSIONS))
                        for number in range(3 + len(sides))]

    def run(self, steps):
        actions = {self.publish: 30, self.subscribe: 20, self.unsubscribe: 5, self.connect: 6, self.leave: 10,
                   self.stop_acking: 3, self.restart: 2}
        try:
            for watcher in self.watchers.values():
                self.watch(watcher)
            self.mark(retain=True)  # a bridge may not have subscribed yet
            for _ in range(steps):
                client = self.random.choice(self.clients)
                action = self.random.choices(list(actions), list(actions.values()))[0]
                if client.links or self.random.random() < 0.5:
                    (action if client.links else self.connect)(client)
            for client in self.clients:
                self.connect(client, clean=False)
                self.subscribe(client, ["#"])
        except AssertionError as error:
            raise type(error)("\n".join([f"seed {self.seed}:", *self.history, str(error)])) from error
        finally:
            for client in *self.clients, *self.watchers.values():
                self.drop(client)

    # Synchronizing and comparing

    def note(self, client, text):
        self.history.append(f"  {client.name} (version {client.version}, {client.side}) {text}")

    def unique(self):
        self.serial += 1
        return b"%d" % self.serial

    def chance(self, share):
        return self.random.random() < share

    def same(self, what, values, received=None):
        """`received` has the values before the allowed differences were taken out."""
        def show(pair):
            return f"\n  twofold:   {pair[0]}\n  Mosquitto: {pair[1]}"

        assert values[0] == values[1], what + show(values) + (f"\nas received:{show(received)}" if received else "")

    def mark(self, sender=None, retain=False):
        """The sender's marker follows its publishes. The watchers' markers follow all that their brokers have got."""
        everybody = [client for client in (*self.clients, *self.watchers.values()) if client.links]
        for origin in [sender] if sender else self.watchers.values():
            marker = self.unique()
            for link in origin.links:
                link.publish(origin.side + "/marker", marker, 1, retain)
            for client in everybody:
                for link in client.links:
                    link.wait_for_marker(marker)

    def settle(self, sender=None, subscriber=None):
        self.mark(sender)
        for client in *self.clients, *self.watchers.values():
            if client.links:
                ours, theirs = (self.take(link) for link in client.links)
                for topic in sorted({*ours, *theirs}):
                    pair = ours[topic], theirs[topic]
                    self.compared += len(ours[topic])
                    if pair[0] != pair[1] and client is subscriber:
                        pair = pair[0], self.without_own_retained(client, topic, *pair)
                    elif pair[0] != pair[1]:
                        pair = self.allow_differences(client, topic, *pair)
                    self.same(f"what {client.name} ({client.side}) got on {topic}", pair, (ours[topic], theirs[topic]))
                    client.seen |= {(topic, got.payload) for got in ours[topic]}
                    if not client.links[0].acks:
                        client.unacked |= {(topic, got.payload, got.retain) for got in ours[topic] if got.qos}
                if client.links[0].acks:
                    client.unacked, client.changed, client.restarted, client.withheld = set(), set(), set(), set()
                    client.overlaps, client.lowered = {}, set()
            client.overlaps = {message: grant for message, grant in client.overlaps.items() if grant.qos > 0}

    @staticmethod
    def take(link):
        topics = collections.defaultdict(list)
        for got in link.inbox:
            ids = sorted(got.properties.pop("subscription_id", []))
            topics[got.topic].append(Message(got.payload, got.qos, got.retain, got.properties, ids))
        link.inbox = []
        return topics

    def allow(self, difference):
        assert difference in DIFFERENCES
        self.allowed[difference] += 1

    def without_own_retained(self, client, topic, ours, theirs):
        withheld = [options for pattern, options in client.newest.items()
                    if options.no_local and matches(pattern, topic)]
        if withheld and self.authors.get(topic) is client and len(theirs) - len(withheld) <= len(ours):
            self.allow("no_local")
            client.withheld |= {(topic, got.payload) for got in theirs}
            return [got for got in theirs if got in ours][:len(ours)]
        return theirs

    def allow_differences(self, client, topic, ours, theirs):
        theirs = self.without_surplus("no_local", client.withheld, topic, ours, theirs)
        theirs = self.without_surplus("replaced", client.restarted - set(self.retained.items()), topic, ours, theirs)
        if any(name == topic and payload != self.retained[topic] for name, payload in client.restarted):
            substitutes = {(topic, self.retained[topic])} & self.unqueued
            ours = self.without_surplus("replaced", substitutes, topic, theirs, ours)
        if not topic.startswith(client.side) and any(got.payload in self.replayed for got in ours + theirs):
            self.allow("replay")
            ours, theirs = ([got for got in each if got.payload not in self.replayed] for each in (ours, theirs))
        live = {got.payload for got in theirs if not got.retain}  # in 3.1.1, only a copy for a SUBSCRIBE has the flag
        lowered = [got for got in ours if not got.retain and (topic, got.payload) in client.lowered]
        if unqueued := [got for got in lowered if got.payload not in live]:
            self.allow("overlap")
            ours = [got for got in ours if got not in unqueued]
        resent = {got.payload for got in theirs}
        repeats = [got for got in ours if got.qos == 1 and (topic, got.payload) in client.repeats]
        if repeats := [got for got in repeats if got.payload not in resent]:
            self.allow("crash")
            ours = [got for got in ours if got not in repeats]
        theirs = self.merge_copies(client, topic, ours, theirs)
        if ours != theirs and topic in client.changed:
            self.allow("resend")
            old = {payload for name, payload, _ in client.unacked if name == topic}
            ours, theirs = ([got._replace(retain=None, ids=None) if got.payload in old else got for got in each]
                            for each in (ours, theirs))
        return ours, theirs

    def without_surplus(self, difference, retained, topic, ours, theirs):
        """Returns `theirs` without the copies of these retained messages that `ours` lacks."""
        rest = [got for got in ours if got.retain]
        kept = []
        for got in theirs:
            same = [each for each in rest if (each.payload, each.qos) == (got.payload, got.qos)]
            if got.retain and same:
                rest.remove(same[0])
            elif got.retain and (topic, got.payload) in retained:
                self.allow(difference)
                continue
            kept.append(got)
        return kept

    def merge_copies(self, client, topic, ours, theirs):
        """Mosquitto sends a copy for each filter in version 5, and otherwise one at the QoS of any of them. The copies
        that later SUBSCRIBEs get of a retained message follow those, and belong to one filter each."""
        merged = []
        for at, got in enumerate(theirs):
            own = sum(each.payload == got.payload for each in ours)
            left = sum(each.payload == got.payload for each in theirs[at:])
            is_for_subscribe = got.retain and (client.version == 4 or left < own)
            if (topic, got.payload) in client.overlaps and not is_for_subscribe:
                self.allow("overlap")
                got = got._replace(**client.overlaps[topic, got.payload]._asdict())
                if client.version == 5 and merged[-1:] == [got]:
                    continue
            merged.append(got)
        return merged

    def expect(self, sender, topic, payload, qos, retain):
        """Notes the overlaps of a message that is being published."""
        for client in self.clients:
            found = [options for pattern, options in client.filters.items()
                     if matches(pattern, topic) and not (options.no_local and client is sender)]
            if len({options.qos > 0 for options in found}) > 1 and client.version == 4:
                client.lowered.add((topic, payload))
            if len(found) > 1:
                client.overlaps[topic, payload] = Grant(min(qos, max(options.qos for options in found)),
                                                        retain and any(options.as_published for options in found),
                                                        sorted(options.id for options in found if options.id))
        if retain:
            self.retained[topic], self.authors[topic] = payload, sender
            self.unqueued |= {(topic, payload)} if qos == 0 else set()

    # Connections

    def open(self, client, **options):
        choice = self.random.random()
        client.links = [Link(site.server(client.side, choice), client, **options) for site in self.sites]
        self.same("Session Present", [link.session_present for link in client.links])

    def watch(self, watcher):
        self.open(watcher, clean=False, session_expiry=3600)
        for link in watcher.links:
            if not link.session_present:
                link.request(wire.SUBSCRIBE, wire.string("#") + b"\2")

    @staticmethod
    def drop(client):
        for link in client.links:
            link.wire.close()
        client.links, client.will = [], None
        if not client.is_persistent:
            client.filters = {}

    def wait_for_will(self, client, will):
        for link in self.watchers[client.side].links:
            link.wait_for_message(will.payload, will.topic)

    def new_will(self, client):
        properties = {"content_type": "last"} if client.version == 5 and self.chance(0.5) else {}
        return wire.will(f"will/{client.name}", self.unique(), self.random.randrange(3), self.chance(0.4), **properties)

    def connect(self, client, clean=None):
        """It takes over if the client is connected."""
        clean = self.chance(0.25) if clean is None else clean
        persists = not clean if client.version == 4 else self.chance(0.8)
        old_links, old_will, resumes = client.links, client.will, client.is_persistent and not clean
        client.will = self.new_will(client) if self.chance(0.5) else None
        self.note(client, f"{'takes over' if old_links else 'connects'}: {clean=}, {persists=}, will={client.will}")
        if not resumes:
            client.filters, client.overlaps = {}, {}
        if old_will:
            self.expect(client, old_will.topic, old_will.payload, old_will.qos, old_will.retain)
        client.is_persistent, client.began_clean = persists, clean
        self.open(client, clean=clean, will=client.will, **{"session_expiry": 3600} if persists else {})
        for link in old_links:
            while link.wire.read():
                pass
            link.wire.close()
        for link in client.links:
            if not link.session_present:
                link.request(wire.SUBSCRIBE, wire.string("+/marker") + b"\1")
        if old_will and resumes:
            self.allow("takeover")
            for link in self.watchers[client.side].links[client.side == NEAR:]:  # those to Mosquitto
                link.publish(old_will.topic, old_will.payload, old_will.qos, old_will.retain, **old_will.properties)
        if old_will:
            self.wait_for_will(client, old_will)
            self.mark()
            for link in client.links:  # the will comes just before or after the new connection
                link.inbox = [got for got in link.inbox if got.payload != old_will.payload]
        self.settle()

    def leave(self, client):
        ways = {"disconnects": wire.packet(wire.DISCONNECT), "vanishes": b""}
        if client.version == 5:
            ways["disconnects with its will"] = wire.packet(wire.DISCONNECT, b"\4\0")
        way = self.random.choice(list(ways))
        self.note(client, way)
        will = client.will if way != "disconnects" else None
        for link in client.links:
            link.end(ways[way])
        self.drop(client)
        if will:
            self.expect(client, will.topic, will.payload, will.qos, will.retain)
            self.wait_for_will(client, will)
        self.settle()

    def stop_acking(self, client):
        self.note(client, "stops acknowledging")
        for link in client.links:
            link.acks = False

    def restart(self, client):
        """Of the client's broker. The other side of a bridge publishes meanwhile."""
        side = client.side
        crashes = len(self.sides) == 1 and self.chance(0.3)
        for each in self.clients:
            if each.side == side and each.is_persistent and each.began_clean:  # Mosquitto 2.0.11 would not save it
                self.connect(each, clean=False)
        here = [each for each in self.clients if each.side == side and each.links]
        for each in here:
            if each.will and each.will.qos == 0:  # the watcher, which is offline then, could not wait for it
                self.leave(each)
        wills = [(each, each.will) for each in here if each.will]
        self.note(client, "sees its broker " + ("crash" if crashes else "restart"))
        for site in self.sites:
            site.stop(side, crashes)
        for each in *here, self.watchers[side]:
            self.drop(each)
        for each, will in wills:
            self.expect(each, will.topic, will.payload, will.qos, will.retain)
        for each in self.clients:
            if each.side == side:
                each.restarted |= {(topic, payload) for topic, payload, retain in each.unacked if retain}
        for each in (*self.clients, *self.watchers.values()) if crashes else ():
            each.repeats |= each.seen
        backlogs = [(other, self.send_some(other, outage_qos=self.random.choice([1, 2])))
                    for other in self.watchers.values() if other.side != side and self.keeps_session]
        if len(self.sides) > 1:
            self.replayed |= set(self.retained.values())
        for site in self.sites:
            site.start(side)
        self.watch(self.watchers[side])
        for other, sent in backlogs:
            self.wait_for_bridge(other, sent)
        for each, will in wills:
            self.wait_for_will(each, will)
        self.mark(retain=not self.keeps_session)
        self.settle()

    # Messages and filters

    def send_some(self, client, outage_qos=None):
        sent = []
        for _ in range(self.random.choice([1, 1, 3, 8])):
            topic = f"{client.side}/{self.random.choice(LEVELS)}"
            qos, retain = outage_qos or self.random.randint(0, 2), self.chance(0.3)
            payload = self.unique()
            if retain and topic not in self.cleared and self.chance(0.25):
                payload = b""
                self.cleared.add(topic)
            properties = {name: value for name, value in PROPERTIES.items()
                          if client.version == 5 and self.chance(0.15)}
            self.note(client, f"publishes {payload} to {topic}: {qos=}, {retain=}, {list(properties)}")
            self.expect(client, topic, payload, qos, retain)
            for link in client.links:
                link.publish(topic, payload, qos, retain, **properties)
            sent.append((topic, payload))
            if qos == 2 and not outage_qos:
                self.wait_for_bridge(client, sent[-1:])
        return sent

    def wait_for_bridge(self, sender, messages):
        """Mosquitto passes QoS 2 on at PUBREL, so behind a bridge a later message at another QoS can overtake it."""
        for watcher in self.watchers.values():
            for link in watcher.links if watcher.side != sender.side else ():
                for topic, payload in messages:
                    link.wait_for_message(payload, topic)

    def publish(self, client):
        self.send_some(client)
        self.settle(client)

    def new_pattern(self):
        if self.chance(0.2):
            return self.random.choice(["#", "will/+", "+/#"])
        return f"{self.random.choice([*self.sides, '+'])}/{self.random.choice(PATTERNS)}"

    def subscribe(self, client, patterns=None):
        is_5 = client.version == 5
        number = self.serial if is_5 and self.chance(0.3) else 0
        body, client.newest = b"", {}
        for pattern in patterns or dict.fromkeys(self.new_pattern() for _ in range(self.random.choice([1, 1, 2]))):
            options = Options(self.random.randrange(3), is_5 and self.chance(0.2), is_5 and self.chance(0.3), number)
            if pattern in client.filters:  # Mosquitto 2.0.11 would not change the other options
                options = client.filters[pattern]._replace(qos=options.qos, id=number)
            client.filters[pattern] = client.newest[pattern] = options
            client.changed |= {topic for topic, *_ in client.unacked if matches(pattern, topic)}
            handling = self.random.choice([0, 0, 1, 2]) if is_5 and not patterns else 0
            self.note(client, f"subscribes to {pattern}: {options}, {handling=}")
            body += wire.string(pattern) + bytes([options.qos | options.no_local << 2 | options.as_published << 3 |
                                                  handling << 4])
        ids = {"subscription_id": number} if number else {}
        self.same("SUBACK", [link.request(wire.SUBSCRIBE, body, **ids) for link in client.links])
        self.settle(subscriber=client)
        client.changed |= {topic for topic, _, retain in client.unacked
                           if retain and sum(matches(pattern, topic) for pattern in client.filters) > 1}

    def unsubscribe(self, client):
        pattern = self.random.choice([*client.filters, self.new_pattern()])
        self.note(client, f"unsubscribes from {pattern}")
        client.filters.pop(pattern, None)
        client.changed |= {topic for topic, *_ in client.unacked if matches(pattern, topic)}
        self.same("UNSUBACK", [link.request(wire.UNSUBSCRIBE, wire.string(pattern)) for link in client.links])
        self.settle()
