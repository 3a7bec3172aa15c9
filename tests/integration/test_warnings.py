"""Mistakes that are valid cause a warning, and the example files and the manual's recipes cause none."""
# sanitizers only in: all
import json
import os
import pty
import re
import signal
import subprocess

import lib
import manual
import release_examples
from admin import Admin
from depots import DISK, Node, enroll, on_both_stores
from lab_python import new_lab, twofold
from lib import BAD_CONFIG, OK, until
from twofold.lab import Machine

EXAMPLES = "depot vehicle mqtt-depot mqtt-vehicle group-relay member robot keeper".split()
DEPOT = manual.example("depot")
RIGHTS = DEPOT[DEPOT.index("[channel"):]
UNREADABLE = "no read right for any channel"
NO_BREAK = "\u00a0"


def start_depot(world, store=DISK, rights=RIGHTS):
    depot = Node(world, "depot", store + rights)
    until(lambda: depot.admin.command("peer", "ls").wait() == OK)
    return depot


def invite(depot, *arguments):
    """Returns the ticket and the warnings."""
    out, err = depot.admin.command("invite", *arguments).ends(OK)
    return out.decode().strip(), err


def invite_in_a_terminal(world, depot, *arguments):
    """Returns the first line of stderr."""
    ours, theirs = pty.openpty()
    with open(ours, "rb", buffering=0) as terminal, open(theirs, "wb") as stderr:
        subprocess.run([lib.TWOFOLD, "invite", "--data", depot.admin.data, *arguments], stdout=subprocess.DEVNULL,
                       stderr=stderr, env=world.env, cwd=world.folder, check=True)
        return terminal.readline().decode()


def admit(world, depot, name, *arguments):
    enroll(world, invite(depot, name, *arguments)[0], name).succeeds()


def reload(world, depot, text):
    world.write("depot.conf", text)
    depot.admin.command("reload").succeeds()


def final_log(relay):
    relay.signal(signal.SIGTERM)
    return relay.ends(OK)[1]


def examples(world):
    """The example files by name, with a ticket and a password file."""
    ticket = invite(start_depot(world))[0]
    world.write("passwords", release_examples.PASSWORDS)
    os.chmod(world.path("passwords"), 0o600)

    def fill_in(text):
        text = text.replace("TICKET", ticket).replace("/etc/twofold/", "")
        text = re.sub(r"(?m)^data = .*\n", "", text)
        return text if "\nname = " in text else text + "[node]\nname = a\n"
    modem = "--modem", "ww*"
    return {name: fill_in(manual.example(name, *(modem if "vehicle" in name else ()))) for name in EXAMPLES}


def findings(world, text, status=OK):
    result = world.twofold("check", "-c", world.write("checked.conf", text), "--json").ends(status)[0]
    return [finding["text"] for finding in json.loads(result)["findings"]]


def check_one_finding(world, text, words, status=OK):
    found = findings(world, text, status)
    assert len(found) == 1 and words in found[0], (words, found)


@on_both_stores
def groups_that_the_file_does_not_name_cause_a_warning(world, store):
    depot = start_depot(world, store)
    admit(world, depot, "alice", "--group", "ops")
    for command, words in (
            (("invite", "--group", "opps"), "group opps, so it gives no rights there; it names backends,ops,cars"),
            (("invite", "bob", "--group", "staff", "--key", world.id("bob")), "does not name the group staff"),
            (("peer", "set", "alice", "--groups", "a,OPS"), "does not name the groups a,OPS")):
        assert words in depot.admin.command(*command).ends(OK)[1]
        depot.relay.err.wait_match("level=warn event=unknown_group .*" + words)
    for command in (("invite",), ("invite", "--group", "beta", "--group", "cars"),
                    ("peer", "set", "alice", "--groups", "ops,beta"), ("peer", "set", "alice", "--groups", "")):
        depot.admin.command(*command).succeeds()


def test_groups_count_wherever_the_present_file_names_them(world):
    depot = start_depot(world)
    for group, text in (("team", "[mesh]\nlist = team\n"), ("admins", '[channel "x"]\nmanage = group:admins\n'),
                        ("staff", '[service "s"]\naddress = tcp:127.0.0.1:1\nallow = group:staff\n')):
        assert "does not name the group" in invite(depot, "--group", group)[1]
        reload(world, depot, depot.config + text)
        assert invite(depot, "--group", group)[1] == ""


def test_script_gets_no_warning_of_a_label_unless_it_resembles_the_one_group(world):
    depot = start_depot(world, rights='[channel "cars/{peer}/*"]\nwrite = {peer}\nread = group:ops\n')
    assert invite(depot, "--group", "north")[1] == ""
    depot.relay.err.wait_match("event=unknown_group .*group north")
    assert "does not name the group north" in invite_in_a_terminal(world, depot, "--group", "north")
    for typo in "opps", "op", "OPS":
        assert "does not name the group " + typo in invite(depot, "--group", typo)[1]


def test_ticket_with_the_address_of_an_example_warns_in_a_terminal_and_the_log(world):
    depot = start_depot(world, DISK + "[node]\npublic_address = depot.example:7420\n")
    invite(depot, "--address", "127.0.0.1:1")
    assert invite(depot)[1] == ""
    assert "address of an example file" in invite_in_a_terminal(world, depot)
    assert final_log(depot.relay).count("event=example_address host=depot.example") == 2


@on_both_stores
def pattern_without_any_read_right_is_logged(world, store):
    depot = start_depot(world, store)
    admit(world, depot, "alice")
    for command, ending in ((("cat", "alice", "cars/*/gps"), r" that matches the pattern.* name=cars/\*/gps"),
                            (("channel", "ls", "alice", "--json"), " without its own name")):
        assert b"cars" not in world.twofold(*command).succeeds()
        depot.relay.err.wait_match(UNREADABLE + ending)
    for pattern, *options in ("cars/*",), ("cars/car?/*", "--durable", "billing"):
        sub = world.twofold("sub", "alice", pattern, "--from", "first", *options)
        depot.relay.err.wait_match(f"level=warn event=forbidden peer=alice.*{UNREADABLE}.*{re.escape(pattern)}\n")
        assert sub.is_running()


def test_only_patterns_that_no_rule_opens_are_logged(world):
    rules = '[channel "pub/secret/*"]\nread = group:ops\n[channel "pub/*"]\nread = any\n'
    depot = start_depot(world, rights=RIGHTS + rules)
    readable = "*", "cmd/*", "c*/*ce", "cmd/?????", "pub/*", "pub/secre*", "*/news"
    unreadable = "cmd/b*", "cmd/alice/*", "all*", "pub/secret/*", "pub/secret/a?", "other/*"
    for number, pattern in enumerate(readable + unreadable):  # the log limits the lines about one key
        name = f"{number:02}ice"
        admit(world, depot, name)
        with twofold.connect(depot.relay.uri, identity=world.key(name)) as node:
            node.subscribe(pattern.replace("alice", name))
            node.channels()  # its answer follows the subscription's
    logged = re.findall(rf"peer=(\d+)ice.*{UNREADABLE}", final_log(depot.relay))
    assert sorted(set(map(int, logged))) == list(range(len(readable), len(readable + unreadable))), logged


def test_waiting_reader_is_logged_when_it_loses_its_right(world):
    depot = start_depot(world)
    admit(world, depot, "car1", "--group", "cars")
    world.twofold("pub", "car1", "cars/car1/gps", "here").succeeds()
    for name, withdraw in (
            ("alice", lambda: depot.admin.command("peer", "set", "alice", "--groups", "cars").succeeds()),
            ("bob", lambda: reload(world, depot, depot.config.replace("backends, group:ops", "backends")))):
        admit(world, depot, name, "--group", "ops")
        world.twofold("sub", name, "cars/*", "--from", "first").out.wait_for("here")
        withdraw()
        depot.relay.err.wait_match(f"peer={name}.*{UNREADABLE}")


def test_lab_shows_wrong_groups_in_its_log_and_takes_pasted_files(world):
    depot, vehicle = (world.write(name + ".conf", manual.example(name).replace(" ", NO_BREAK))
                      for name in ("depot", "vehicle"))
    with new_lab(world, depot, machines={"car7": Machine(config=vehicle, groups=["carz"])}) as lab:
        with lab.connect() as node:
            node.subscribe("cars/*")
            until(lambda: re.search(rf"{UNREADABLE}.*cars/\*", lab.log))
        until(lambda: re.search(f"peer=car7.*{UNREADABLE}", lab.log))
        assert "does not name the group carz" in lab.log


def warnings_of(depot):
    return depot.admin.status().get("warnings", [])


def nobody_fetches(channel):
    return f"nobody fetches the messages of {channel}, because no peer has that name"


@on_both_stores
def command_for_an_unknown_vehicle_is_acked_and_reported(world, store):
    depot = start_depot(world, store)
    admit(world, depot, "alice", "--group", "ops")
    admit(world, depot, "car7", "--group", "cars")
    for channel in "cmd/car7", "all", "cmd/car77", "cmd/car77", "cmd/Car7":
        world.twofold("pub", "alice", channel, "stop").succeeds()
    assert warnings_of(depot) == [nobody_fetches("cmd/car77"), nobody_fetches("cmd/Car7")]
    assert "warning: " + nobody_fetches("cmd/car77") in depot.admin.command("status").succeeds().decode()
    depot.relay.err.wait_match("level=warn event=unknown_addressee .*cmd/Car7")
    reload(world, depot, depot.config)

    admit(world, depot, "car77", "--group", "cars")
    assert warnings_of(depot) == [nobody_fetches("cmd/Car7")]
    assert world.twofold("cat", "car77", "cmd/car77").succeeds() == b"stop\nstop\n"
    world.twofold("channel", "delete", "alice", "cmd/Car7").ends(OK)
    assert "warnings" not in depot.admin.status()
    assert final_log(depot.relay).count("messages of cmd/car77") == 1


def test_warnings_of_unknown_vehicles_are_bounded_and_follow_a_reload(world):
    office = f'[peer "office"]\nkey = {world.id("pub")}\ngroups = ops\n'
    depot = start_depot(world, rights=office + RIGHTS)
    for number in range(20):
        world.pub(depot.relay.uri, f"cmd/v{number}", "stop").succeeds()
    newest = [nobody_fetches(f"cmd/v{number}") for number in range(4, 20)]
    assert warnings_of(depot) == [*newest, "nobody fetches the messages of 4 more channels"]
    depot.start()
    depot.relay.err.wait_match("event=unknown_addressee")
    reload(world, depot, depot.config + f'[peer "v19"]\nkey = {world.id("sub")}\n')
    assert nobody_fetches("cmd/v19") not in warnings_of(depot) and nobody_fetches("cmd/v3") in warnings_of(depot)


def test_members_says_why_a_ticket_is_refused(world):
    world.write("group-relay.conf", manual.example("group-relay"))
    world.write("member.conf", manual.example("member"))
    east = release_examples.Node(world, "east", "group-relay")
    ticket = east.invite("team")
    east.command("peer", "revoke", ticket).ends(OK)
    ann = release_examples.Node(world, "ann", "member", ticket)
    until(lambda: re.search(rb"waiting: the relay refuses this node: .*ticket",
                            world.twofold("members", ann.uri).ends(OK)[0]))


def test_star_in_place_of_peer_applies_or_is_reported(world):
    rights = "write = group:cars\nread = group:hr\nmax_age = 1d\n"
    for pattern, lines, words in (
            ("cars/*/gps", rights + "keep_unread = yes\n", 'repeat the rights in [channel "cars/*/gps"]'),
            ("cars/*/*", "max_age = 1d\n", 'has no effect on the channels of [channel "cars/{peer}/*"] on line'),
            ("cmd/*", rights, 'has no effect on the channels of [channel "cmd/{peer}"]'),
            ("cmd/*", "priority = low\n", 'priority in [channel "cmd/*"] has no effect')):
        section = f'[channel "{pattern}"]\n{lines}'
        check_one_finding(world, DEPOT + section, words)
    for pattern in "cars/*/gps", "cars/bus*/gps", "cars/car?/gps":
        assert findings(world, f'{DEPOT}[channel "{pattern}"]\n{rights}manage = group:hr\nkeep_unread = yes\n') == []
    for pattern in "cars/*", "cmd/*/*", "*/gps", "*":
        assert findings(world, f'{DEPOT}[channel "{pattern}"]\n{rights}') == [], pattern
    assert findings(world, f'{DEPOT}[channel "cars/*/gps"]\npriority = high\n') == []


def test_limit_that_hides_keep_unread_is_reported(world):
    files = examples(world)
    for name, pattern, first in (("depot", "cars/*", "cars/{peer}/*"), ("depot", "*", "cars/{peer}/*"),
                                 ("mqtt-depot", "fleet/*", "fleet/data"), ("mqtt-depot", "*", "cmd/{peer}")):
        text = files[name].replace("keep_unread = yes\n", "").replace("max_age = 7d\n", "")
        text += f'[channel "{pattern}"]\nkeep_unread = yes\n'
        words = f'[channel "{first}"] hides the keep_unread of [channel "{pattern}"]'
        assert words in str(findings(world, text)), words
    later = '[channel "a/*"]\nkeep_unread = yes\nmax_age = 1d\n'
    for limit in "max_age = 1m", "max_bytes = 1MB", "max_count = 5":
        check_one_finding(world, f'[channel "*/b"]\n{limit}\n{later}', "hides the keep_unread")
    topic = '[topic "t"]\nchannel = a/b\n[channel "a/b"]\ndedup_age = 1d\n'
    assert findings(world, f"[mqtt]\naddress = 127.0.0.1:1\nanonymous = yes\n{topic}{later}") == []
    for first in ('"a/b"]\nmax_age = 1m\nkeep_unread = no', '"a/b"]\nmax_age = 1m\nkeep_unread = yes',
                  '"a/b"]\ndedup_age = 1d', '"a/b"]\npriority = low', '"b/*"]\nmax_age = 1m'):
        assert findings(world, f"[channel {first}\n{later}") == [], first


def test_values_that_are_probably_misunderstood_are_named(world):
    files = examples(world)
    for name, old, new, words, status in (
            ("member", "[mesh]", "[mesh]\nkeepers = yes", '"yes" is taken as the name of a member', OK),
            ("member", "[mesh]", "[mesh]\nkeepers = None", '"None" is taken as the name of a member', OK),
            ("member", "eth*,en*,wl*", "no", '"no" is taken as the name of an interface', OK),
            ("member", "read = {peer}", "read = {peer}, group:keepers", "write keepers, without group:", OK),
            ("robot", "call = api/*", "call = api/", "write api/*", OK),
            ("depot", "read = group:backends", "read = gateway", "for an enrolled peer, write group:NAME", BAD_CONFIG),
            ("mqtt-depot", "[mqtt]", "[mqtt]\nsession_expiry = never", "w and y also work, so write 100y", BAD_CONFIG),
            ("mqtt-vehicle", "\npush =", "\nmax_age = never\npush =", "write 100y", BAD_CONFIG)):
        found = findings(world, files[name].replace(old, new), status)
        assert words in "\n".join(found), (new, found)
    assert findings(world, files["mqtt-depot"].replace("[mqtt]", "[mqtt]\nsession_expiry = 100y")) == []


def test_key_may_be_repeated_with_an_equal_value(world):
    for name, text in examples(world).items():
        assert findings(world, re.sub(r"(?m)^(?!address|pu[sl]|lan|forward|list|keepers|channel)\w+ = .*\n",
                                      r"\g<0>\g<0>", text)) == [], name
    node = world.id("pub")
    peer = f'[peer "p"]\nkey = {node}'
    uri = f"uri = twofold://{node}@127.0.0.1:1"
    for head, first, equal, other in (
            ('[channel "a"]', "max_age = 60s", 'MAX_AGE = "1m" # again', "max_age = 61s"),
            ('[channel "a"]', "keep_unread = yes", "keep_unread = true", "keep_unread = no"),
            ('[channel "a"]', "max_bytes = 1KiB", "max_bytes = 1024", "max_bytes = many"),
            ("[log]", "level = warn", "[node]\n[log]\nlevel = warning", "level = info"),
            ("[node]", "data = ab", 'data = "ab"', "data = a"),
            ('[service "s"]', "address = tcp:127.0.0.1:1", "address = tcp:127.0.0.1:1", "address = udp:127.0.0.1:1"),
            ('[mqtt "m"]\naddress = 127.0.0.1:1', "anonymous = yes", "anonymous = on", "anonymous = no"),
            ('[bridge "b"]\npush = a', "broker = mqtt://h:1", "broker = mqtt://h:1", "broker = mqtt://h:2"),
            (peer, "stream_copy = always", "stream_copy = always", "stream_copy = standby"),
            (peer, uri + "?keepalive=60s", uri + "?keepalive=60s", uri)):
        assert findings(world, f"{head}\n{first}\n{equal}\n") == [], equal
        check_one_finding(world, f"{head}\n{first}\n{other}\n", "is given twice", BAD_CONFIG)
    check_one_finding(world, f"{peer}\n{uri}?keepalive=1s&keepalive=1s\n", "keepalive= is given twice", BAD_CONFIG)


def test_examples_and_their_recipes_pass_check_in_silence(world):
    files = examples(world)
    for name, text in files.items():
        assert findings(world, text) == [], name
    recipes = [block for block in manual.blocks() if re.search(r'(?m)^\[channel "', block.text)]
    assert recipes
    for block in recipes:
        sections = "".join(re.findall(r'(?m)^\[channel ".*\n(?:\w+ = .*\n)*', block.text))
        for name in re.findall(r"> ([\w-]+)\.conf", block.text) or ["vehicle", "depot"]:
            result = world.twofold("check", "-c", world.write("recipe.conf", files.get(name, "") + sections))
            result.wait()
            words = "has no effect|hides the keep_unread|is taken as"
            assert not re.search(words, result.err.text()), f"{block.place}: {result.err.text()}"


def test_running_examples_log_none_of_these_warnings(world):
    for name in EXAMPLES:
        world.write(name + ".conf", manual.example(name))
    release_examples.run_fleet(world)
    mqtt_depot = release_examples.run_mqtt_fleet(world)
    release_examples.run_robots(world)
    world.twofold("sub", "depot", "cars/*", "--from", "first", "-n", "1").succeeds()
    for depot in Admin(world, "depot"), mqtt_depot:
        assert "warnings" not in depot.status()
    for program in world.programs:
        found = re.findall(f".*(?:{UNREADABLE}|does not name the group|nobody fetches).*", program.err.text())
        assert not found, found


lib.main(globals())
