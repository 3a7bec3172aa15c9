"""The help leads a new user to a first message, its examples work, and errors name the way that the README teaches.
The examples use port 7420, as a reader's would."""
# sanitizers only in: all
import contextlib
import json
import os
import re
import signal
import socket

import field
import lib
import machine
import postgres
from lib import NEGATIVE, OK, REFUSED, UNREACHABLE, USAGE, check_rows

URI_FORM = "twofold://NODEID@HOST:PORT"
FIRST_RELAY = "twofold relay --accept owner"


def help_of(world, *topic):
    return world.twofold("help", *topic).succeeds().decode()


def commands_in(text):
    return re.findall(r"(?m)^    (\S.*)", text)


def topics(world):
    """Each command, followed by the subcommands in its synopsis."""
    for command in re.findall(r"(?m)^  ([a-z]+) ", help_of(world)):
        yield command
        subcommands = re.match(rf"twofold {command} ([a-z|-]*)", help_of(world, command))[1]
        if command not in ("check", "completion"):  # their synopses begin with an option and with values
            yield from (f"{command} {name}" for name in subcommands.split("|") if name)


def example_of(world, topic):
    example = re.search(r"(?m)^Example:\n((?:    .*\n)+)", help_of(world, *topic.split()))
    assert example, f"{topic} has no example"
    return commands_in(example[1])


class Terminal:
    """A user's shell on one machine. `enter` turns a command into one that runs there."""

    def __init__(self, world, home, enter=list):
        self.world, self.enter = world, enter
        self.home = world.path(home)
        os.mkdir(self.home)
        self.env = {**world.env, "HOME": self.home, "PATH": os.path.dirname(lib.TWOFOLD) + ":" + world.env["PATH"]}

    def type(self, *lines):
        """The last line replaces the shell, so that a signal reaches a command that keeps running."""
        *first, last = lines
        script = "\n".join([*first, "exec " + last if last.startswith("twofold") and "|" not in last else last])
        program = lib.Program(self.enter(["bash", "-euo", "pipefail", "-c", script]), env=self.env, cwd=self.home)
        self.world.programs.append(program)
        return program

    def output(self, *lines):
        return self.type(*lines).ends(OK)[0].decode()

    def start_relay(self, command):
        relay = self.type(command + " --print-uri")
        relay.out.wait_lines(1)
        return relay


def test_overview_leads_to_a_first_message(world):
    overview = help_of(world)
    relay, *clients = commands_in(overview.split("Usage:")[0])
    assert relay == FIRST_RELAY
    user = Terminal(world, "user")
    user.start_relay(relay)
    assert user.type(*clients).succeeds() == b"hello\n"
    groups = re.findall(r"(?m)^[A-Z][a-z ]+:\n((?:  [a-z]+ +\S.*\n)+)", overview)
    assert len(groups) > 3 and "".join(groups).count("\n") == len(re.findall(r"(?m)^  [a-z]", overview))
    assert "Exit codes: 0 success" in overview


def test_overview_leads_to_a_second_machine(world):
    relay, invite, enroll, publish = commands_in(help_of(world).split("second machine,", 1)[1])
    try:
        lab = field.Lab(paths=0)
    except field.Unavailable as reason:
        raise lib.Skip(str(reason)) from reason
    with lab:
        lab.ip("a", "link", "add", "lan", "type", "veth", "peer", "name", "lan", "netns", lab.names["b"])
        for end, address in ("a", "10.80.0.1/24"), ("b", "10.80.0.2/24"):
            lab.ip(end, "address", "add", address, "dev", "lan")
            lab.ip(end, "link", "set", "lan", "up")
        server = Terminal(world, "server", lambda command: lab.command("a", command))
        laptop = Terminal(world, "laptop", lambda command: lab.command("b", command))
        first = server.start_relay(FIRST_RELAY)
        too_early = server.output("twofold invite desk").strip()
        err = laptop.type(f"twofold enroll {too_early} --connect-timeout 1s").ends(UNREACHABLE)[1]
        assert "--listen 0.0.0.0:7420" in err and "--address" in err, err
        machine.stop(first)
        server.start_relay(relay)
        ticket = server.output(invite.replace("HOST", "10.80.0.1")).strip()
        assert "enrolled as laptop" in laptop.output(enroll.replace("TICKET", ticket), publish)
        assert server.output("twofold cat local news") == "hello\n"


# -- the examples: each way to run one takes a terminal and the example's lines, and returns the text to check


def beside_relay(user, lines):
    return user.output(*lines)


def then(command):
    """For an example that prints nothing: a later command shows its effect."""
    return lambda user, lines: user.output(*lines, command)


def with_laptop(user, lines):
    with running(user, FIRST_RELAY):
        user.output(f"twofold invite laptop --key {user.world.id('pub')}")
        return user.output(*lines)


def with_server(user, _lines):
    """The examples of serve and call belong together."""
    server = user.type(*example_of(user.world, "serve"))
    call = lib.until(lambda: user.type(*example_of(user.world, "call")), lambda call: has_found_object(call, server))
    server.signal(signal.SIGTERM)
    server.ends(OK)
    return call.ends(OK)[0].decode()


def has_found_object(call, server):
    assert server.is_running(), server.err.text()
    return call.wait() == OK or "not_found" not in call.err.text()


def as_relay(user, lines):
    relay = user.type(*lines)
    text = user.output("twofold pub local news hello --timeout 2m", "twofold cat local news")
    machine.stop(relay)
    return text


@contextlib.contextmanager
def running(user, command):
    relay = user.start_relay(command)
    yield relay
    machine.stop(relay)


def after_relay(user, lines):
    with running(user, FIRST_RELAY):
        user.output("twofold pub local news hello")
    return user.output(*lines)


def with_database(user, lines):
    @postgres.with_servers
    def run(_world, start):
        server = start()
        server.sql("CREATE DATABASE twofold")
        user.env.update(PGHOST=server.folder, PGUSER="postgres")
        outputs.append(after_relay(user, lines))
    outputs = []
    run(user.world)
    return outputs[0]


def with_service(user, lines):
    user.output("mkdir -p .config/twofold", "twofold keygen -o .config/twofold/key")
    options = re.search(r"(?m)^(--service .*)\.$", help_of(user.world, "forward"))[1]
    with socket.create_server(("127.0.0.1", 8000)) as service, running(user, f"{FIRST_RELAY} {options}"):
        forward = user.type(*lines)
        forward.out.wait_lines(1)
        with socket.create_connection(("127.0.0.1", 8080)) as client:
            client.sendall(b"request\n")
            with service.accept()[0] as accepted:
                text = accepted.makefile().readline()
        forward.kill()
    return text


def with_member(user, lines):
    user.output("twofold example group-relay --address 127.0.0.1:7430 > east.conf")
    with running(user, "twofold relay -c east.conf --data east --listen 127.0.0.1:7430"):
        ticket = user.output("twofold invite --data east --group team").strip()
        user.output(f"twofold example member --ticket {ticket} > member.conf")
        with running(user, "twofold relay -c member.conf --name ann --listen 127.0.0.1:7420"):
            return lib.until(lambda: user.output(*lines), lambda text: "ann" in text)


def with_session(user, lines):
    """An MQTT client subscribes to `t` with a persistent session, and leaves."""
    connect, subscribe = b"\x10\x0d\0\4MQTT\4\0\0\0\0\1c", b"\x82\6\0\1\0\1t\1"
    publish = b"\x32\6\0\1t\0\2x"
    user.output("printf '[mqtt]\\nanonymous = yes\\n[channel \"*\"]\\nkeep_unread = yes\\n' > mqtt.conf")
    with running(user, FIRST_RELAY + " -c mqtt.conf --mqtt 127.0.0.1:1883"):
        with socket.create_connection(("127.0.0.1", 1883)) as client:
            client.sendall(connect + subscribe + publish)
            readers = lib.until(lambda: re.findall(r"forget-session --data '.*?' (\w+)",
                                                   user.output("twofold status --json")))
        return user.output(*(re.sub("[0-9a-f]{16}", readers[0], line) for line in lines))


# By topic: how to run its example, and a pattern for the output. These share the relay of the first message.
SHARED = {
    "uri": (beside_relay, "stream delivered"),
    "pub": (then("twofold cat local temperature"), "^-5$"),
    "sub": (beside_relay, "^hello$"),
    "cat": (beside_relay, "^hello$"),
    "send": (beside_relay, "^sent [0-9a-f]{12} city.map$"),
    "receive": (then("cat in/all/city.map"), "^streets$"),
    "channel": (beside_relay, "^news "),
    "channel ls": (beside_relay, r"\A.*\nnews .*\n\Z"),
    "channel info": (beside_relay, "^state +open"),
    "channel create": (then("twofold channel ls local"), "^orders "),
    "channel close": (then("twofold channel ls local"), "^survey-1 .* closed"),
    "channel delete": (then("twofold channel ls local scratch"), r"\A\Z"),
    "channel trim": (beside_relay, "now starts at seq 4"),
    "channel gaps": (beside_relay, r"\A\Z"),
    "channel forget-keys": (beside_relay, r"\A\Z"),
    "channel forget-cursor": (then("twofold channel info local news"), "^cursors +0"),
    "channel rewind": (beside_relay, "rewound .*billing"),
    "example": (then("cat depot.conf"), r"^\[node\]"),
    "check": (beside_relay, "depot.conf: ok"),
    "status": (beside_relay, "news"),
    "reload": (beside_relay, "reloaded"),
    "invite": (then("twofold peer invites"), " laptop "),
    "peer invites": (beside_relay, " laptop "),
    "enroll": (beside_relay, "enrolled as desk"),
    "peer": (beside_relay, "^desk "),
    "peer ls": (beside_relay, "^desk "),
    "peer revoke": (beside_relay, "^revoked "),
    "peer resume": (beside_relay, "^resumed; "),
    "remote add": (then("twofold remote ls"), "^home "),
    "remote": (beside_relay, "^home "),
    "remote rm": (then("twofold remote ls"), r"\Adepot .*\nhome .*\n\Z"),
    "remote ls": (beside_relay, "^home "),
    "serve": (with_server, "^HELLO"),
    "call": (with_server, "^HELLO"),
    "ref": (beside_relay, r"\A(REF |\Z)"),
    "ref ls": (beside_relay, r"\A(REF |\Z)"),
    "doctor": (beside_relay, "^ok: 0 errors"),
    "ping": (beside_relay, "datagram"),
    "backup": (beside_relay, "^copied: "),
    "restore": (beside_relay, "^restored: "),
    "keygen": (beside_relay, "^[a-z2-7]{52}$"),
    "pubkey": (beside_relay, "^[a-z2-7]{52}$"),
    "token": (beside_relay, r"^[\w-]+\.[\w-]+\.[\w-]+$"),
    "help": (beside_relay, "^twofold channel trim "),
    "version": (beside_relay, r"^twofold \d"),
    "completion": (then("complete -p twofold"), "-F _twofold"),
}
# Each of these gets a new home, in which no relay runs.
SEPARATE = {
    "relay": (as_relay, "^hello$"),
    "peer set": (with_laptop, "laptop is now in .*ops"),
    "peer rm": (with_laptop, "removed laptop"),
    "channel forget-session": (with_session, "^released "),
    "members": (with_member, "^ann +online"),
    "forward": (with_service, "^request$"),
    "store": (after_relay, "^sound: 1 messages"),
    "store check": (after_relay, "^sound: 1 messages"),
    "store repair": (after_relay, "^nothing to repair"),
    "store copy": (with_database, "^copied 1 channels"),  # the last, because it is skipped without PostgreSQL
}


def check_example(user, topic, run, expected):
    lines = example_of(user.world, topic)
    assert topic == "uri" or any(f"twofold {topic}" in line for line in lines), f"{topic} is not in its example"
    text = run(user, lines)
    assert re.search(expected, text, re.M), f"{topic}: {text!r} lacks {expected!r}"


def test_every_example_works(world):
    assert {*SHARED, *SEPARATE} == {*topics(world), "uri"}
    user = Terminal(world, "user")
    with running(user, FIRST_RELAY):
        for topic, row in SHARED.items():
            check_example(user, topic, *row)
    for topic, row in SEPARATE.items():
        check_example(Terminal(world, topic.replace(" ", "-")), topic, *row)


def options_of(world, topic):
    return set(re.findall(r"(?m)^  (?:-\w, )?(--\S+)", help_of(world, *topic.split())))


def test_each_subcommand_has_its_own_page(world):
    subcommands = [topic.split() for topic in topics(world) if " " in topic]
    for command, name in subcommands:
        page = world.twofold(command, name, "--help").succeeds().decode()
        assert page == help_of(world, command, name) and page.startswith(f"twofold {command} {name} ")
        summary = page.splitlines()[2]
        assert re.search(rf"(?m)^  {name} +{re.escape(summary)}$", help_of(world, command))
    for command in {command for command, _ in subcommands}:
        shown = [options_of(world, f"{command} {name}") for each, name in subcommands if each == command]
        assert set.union(*shown) == options_of(world, command), command
    assert "permanent" in help_of(world, "channel", "close")
    assert "--before" in options_of(world, "channel trim") - options_of(world, "channel close")


def uri_commands(uri):
    """Each command that takes a URI, with valid arguments."""
    after = {"pub": "c m", "sub": "c", "cat": "c", "ping": "", "doctor": "", "members": "", "call": "name method",
             "serve": "name -- cat", "forward": "web --listen 127.0.0.1:0", "ref ls": "", "channel ls": "",
             "channel info": "c", "channel trim": "c --before 2", "channel forget-cursor": "c name"}
    return [[*command.split(), uri, *rest.split()] for command, rest in after.items()]


def test_missing_or_wrong_uri_names_local(world):
    words = "local", "the relay on this machine", "twofold enroll", URI_FORM
    missing = ["pub", "pub news", "sub news", "cat news", "ping", "doctor", "call name method", "serve name -- cat",
               "serve", "forward web", "ref ls", "channel ls", "channel close news", "channel forget-cursor news name"]
    rows = [(line.split(), USAGE, *words) for line in missing]
    for uri in "news", "cars/gps", "localhost", "127.0.0.1:7420", "twofold://localhost:7420":
        commands = [*uri_commands(uri), ["remote", "add", "home", uri], ["relay", "--join", uri]]
        rows += [(command, USAGE, *words) for command in commands]
    check_rows(world, [*rows, (["pub", "news", "hi"], USAGE, *words)])
    assert "the relay on this machine" in world.twofold("ping", env={"TWOFOLD_URI": "localhost"}).ends(USAGE)[1]


def test_absent_local_relay_says_how_to_start_one(world):
    check_rows(world, [(["pub", "local:1", "news", "hi"], UNREACHABLE, FIRST_RELAY),
                       (["doctor", "local:1"], USAGE, FIRST_RELAY)])


def test_refused_client_learns_both_ways_in(world):
    local = f"local:{world.relay(allow=()).port}"
    for command in uri_commands(local):
        out, err = world.twofold(*command).ends(REFUSED)
        said = out.decode() + err
        assert "--accept owner" in said and "twofold invite" in said, (command, said)


def test_relay_that_accepts_nobody_says_so(world):
    relay = world.relay(allow=())
    line = relay.err.wait_match(r"event=accepts_nobody .*\n")[0].decode()
    assert relay.uri in line and "--accept owner" in line and "twofold invite" in line, line
    world.twofold("invite", "--data", "relay", "car", "--key", world.id("pub")).ends(OK)
    machine.stop(relay)
    enrolled = world.relay(allow=())
    local = world.relay("--accept", "local", allow=(), data="local")
    for other in enrolled, local, world.relay(data="pinned"):
        world.pub(other.uri, "c", "m").succeeds()
        machine.stop(other)
        assert not other.events("accepts_nobody")


def test_commands_beside_a_relay_with_its_own_directory_name_data(world):
    world.relay()
    running_relay = ["status", "reload", "invite", "peer ls", "peer rm car", "channel forget-session 3f9c1e7a52d8b604",
                     "channel rewind news billing --from first", "ref ls --data typo", "status --data typo"]
    check_rows(world, [(line.split(), UNREACHABLE, "admin.sock", "--data DIR") for line in running_relay])
    check_rows(world, [(line.split(), NEGATIVE, "--data") for line in ("backup copy", "store check", "store repair")])


def test_default_store_is_named(world):
    own = world.path(".local/state/twofold")
    machine.stop(world.relay(data=own))
    for command in ["backup", "copy"], ["backup", "-c", "segments.conf", "second"], ["store", "check"]:
        out, err = world.twofold(*command, "--json").ends(OK)
        assert f"the store in {own}; " in err and json.loads(out)["v"] == 1
    world.twofold("backup", "--data", own, "third").succeeds()


def test_slips_get_a_hint(world):
    meant = {"publish": "pub", "subscribe": "sub", "channels": "channel", "peers": "peer", "server": "relay",
             "stauts": "status", "enrol": "enroll", "help publish": "pub", "publish --help": "pub",
             "channel rm local c": "delete", "channel list local": "ls", "channel trmi": "trim",
             "help channel rm": "delete", "peer delete car": "rm", "peer remove car": "rm", "peer list": "ls",
             "remote delete home": "rm", "remote list": "ls", "store verify": "check", "ref list": "ls",
             "usb": "sub", "stat": "status", "pubky": "pubkey"}
    rows = [(line.split(), USAGE, f"did you mean '{name}'?") for line, name in meant.items()]
    check_rows(world, [*rows,
                       (["peer", "add", "car"], USAGE, "twofold invite"),
                       (["pub", "local", "temp", "-5"], USAGE, "unknown option -5", "put -- before it"),
                       (["call", "local", "heater", "set", "-.5"], USAGE, "put -- before it"),
                       (["check", "depot.conf"], USAGE, "twofold check -c depot.conf")])
    for line in "nonsense", "x", "peer rm", "channel clear local c", "channel tail local c":
        assert "did you mean" not in world.twofold(*line.split()).ends(USAGE)[1]


lib.main(globals())
