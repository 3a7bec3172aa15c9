"""What the users of a group see: `twofold members`, the warnings about their mistakes, the chat and files."""
# sanitizers only in: all
import json
import os
import subprocess
from pathlib import Path

import admin
import lib
import manual
from group_site import Member, on_site, wait_connected
from lib import OK, REFUSED, until

EXAMPLES = manual.ROOT / "deploy/examples"


def list_group(member):
    return json.loads(member.client("members", "--json").ends(OK)[0])


def wait_warning(member, words):
    member.program.err.wait_for(words)
    assert words in member.client("members").ends(OK)[0].decode() and words in member.command("status")
    member.wait_state("current")


@on_site()
def test_members_lists_the_group_for_any_local_program(site):
    site.member_file = site.member_file.replace("accept = owner", "accept = local")  # so programs have no rights
    site.member_file = site.member_file.replace("eth*,en*,wl*", "wlan0, br0\nlan = eth0")
    a, b = site.add("a", "b")
    site.enroll("c", site.ticket)
    a.wait_sees(b="lan", c="away")
    command, shown = manual.program("twofold members")
    assert a.shell(command).ends(OK)[0].decode() == shown
    group = list_group(a)
    assert group["members"][:2] == [{"name": "a", "id": a.id, "state": "online", "via": None, "self": True},
                                    {"name": "b", "id": b.id, "state": "online", "via": "lan", "self": False}]
    assert json.loads(a.client("call", "~members", "list").ends(OK)[0]) == group
    until(lambda: a.admin.status()["totals"]["refused"])  # b waits for to/b
    status = a.command("status")
    assert " 0 refused" in status and "this node: a\n" in status
    assert "the only method is list" in a.client("call", "~members", "get").ends(REFUSED)[1]


def test_members_fails_outside_a_group(world):
    out, err = world.twofold("members", "-i", world.key("pub"), world.relay().uri).ends(REFUSED)
    assert "not in a group" in err and not out


def test_missing_name_is_one_refusal_outside_a_group(world):
    local = "local:" + world.relay("--accept", "local").address.rpartition(":")[2]
    world.twofold("call", local, "a/door", "open").ends(REFUSED)
    assert admin.Admin(world, "relay").status()["totals"]["refused"] == 1


@on_site()
def test_wrong_names_and_rights_are_reported(site):
    a, _ = site.add("a", "b")
    for channel in "to/b", "to/b/files", "to/B", "to/a", "to/late/files":
        a.publish(channel, "hello")
    wait_warning(a, "nobody fetches the messages of to/late/files")
    assert len(list_group(a)["warnings"]) == 3
    for command in ("forward", "B/ssh"), ("call", "B/api/door", "open"):
        assert "no member is named 'B'; the members are a (this node), b" in a.client(*command).ends(REFUSED)[1]
    assert site.add("late")[0].read("private/a/files", 1) == ["hello"]
    assert len(list_group(a)["warnings"]) == 2
    a.reload(a.config.replace("read = group:team@east", "read = group:team"))
    wait_warning(a, "other members cannot pull all/*")
    assert a.program.err.text().count("messages of to/B") == 1


@on_site()
def test_members_says_why_the_lan_does_not_work(site):
    a, = site.add("a")
    walled, misnamed = Member(site, "b"), Member(site, "c")
    walled.drop_from_lan("ct state new")
    misnamed.config = misnamed.config.replace("eth*,en*,wl*", "yes")
    walled.start()
    wait_warning(misnamed.start(), "lan matches no interface")
    wait_warning(a, f"b is heard at {walled.address}, but no connection to port 7420")
    site.lab.nft("b", "delete table ip f")
    misnamed.reload(site.member_file)
    wait_connected([a, walled, misnamed], "lan")
    assert list_group(a)["warnings"] == list_group(misnamed)["warnings"] == []


@on_site()
def test_chat_delivers_text_as_typed_or_tells_the_sender(site):
    a, b = site.add("a", "b")
    sender, reader = (member.run("env", "TWOFOLD=" + lib.TWOFOLD, "PYTHONUTF8=1", EXAMPLES / "group/chat",
                                 stdin=subprocess.PIPE) for member in (a, b))
    text = "\U0001F469\u200d\U0001F527 می\u200cروم 10\u00a0km\u3000ok"
    for typed, output, words in ((b"@b: hello", reader.out, "a (private): hello"),
                                 (text.encode(), reader.out, "a: " + text),
                                 ("\x1b[2J\u202e".encode(), reader.out, "a: ?[2J?"),
                                 (b"@B hello", sender.err, "no other member is named 'B'"),
                                 (b"caf\xe9", sender.err, "the line was not sent")):
        os.write(sender.process.stdin.fileno(), typed + b"\n")
        output.wait_for(words)
    a.client("pub", "all/chat", stdin=b"caf\xe9\n").ends(OK)
    reader.out.wait_for("a: (a message that is not UTF-8 text)")
    for chat in sender, reader:
        chat.process.stdin.close()
        chat.ends(OK)


def check_file_outgrows_the_limits_of_messages_and_spares_them(site):
    site.member_file = site.member_file.replace("256MiB", "2MiB")
    a, b = site.add("a", "b")
    content = os.urandom(4_000_000)
    a.publish("to/b", "note")
    for source, target in ("to/b/files", "private/a/files"), ("all/files", "from/a/files"):
        a.client("send", source, site.world.write("map", content)).ends(OK)
        until(lambda: [row["head"] for row in b.admin.status("?match=" + target)["channels"]] == [4])
        for member, channel in (a, source), (b, target):
            info = member.twofold("channel", "info", "-i", site.world.key("program"), "local", channel, "--json")
            assert json.loads(info.ends(OK)[0]).get("max_bytes") is None
        b.client("receive", target, site.world.path(source), "-n", "1").ends(OK)
        assert Path(site.world.path(source), "map").read_bytes() == content
    assert b.read("inbox/a", 1) == ["note"]


@on_site()
def test_file_outgrows_the_limits_of_a_members_messages(site):
    check_file_outgrows_the_limits_of_messages_and_spares_them(site)


@on_site(example="robot")
def test_file_outgrows_the_limits_of_a_robots_messages(site):
    check_file_outgrows_the_limits_of_messages_and_spares_them(site)


@on_site(example="robot")
def test_member_that_is_renamed_as_the_manual_says_repeats_nothing(site):
    a, old = site.add("a", "ubuntu")
    for writer, reader in (a, old), (old, a):
        writer.publish("all/chat", "before")
        assert reader.read(f"from/{writer.name}/chat", 1) == ["before"]
    old.twofold("channel", "trim", "local", "all/chat", "--before", "2").ends(OK)
    site.east.command("peer", "rm", "ubuntu")
    site.east.invite("rover", "--key", old.id)
    old.start()
    until(lambda: list_group(old)["self"] == "rover")
    old.name = "rover"
    for writer in a, old.start():
        writer.publish("all/chat", "after")
    assert a.read("from/rover/chat", 1) == ["after"] and old.read("from/a/chat", 2) == ["before", "after"]


@on_site()
def test_command_of_the_service_runs_the_members_file(site):
    """A function stands in for systemd, and starts the unit's command."""
    a, (b,) = Member(site, "a"), site.add("b")
    site.world.write("member.conf", a.config.replace("[node]", "[node]\nname = a"))
    unit = manual.read("deploy/systemd/twofold.service")
    start = unit.partition("ExecStart=/usr/bin/")[2].partition("\n")[0]
    script = (f'set -e; sudo() {{ "$@"; }}; adduser() {{ :; }}\n'
              f'systemctl() {{ [ $1 = enable ] || STATE_DIRECTORY="$PWD/a" exec {start}; }}\n'
              + manual.block("sudo cp member.conf"))
    a.shell(script.replace("/etc/twofold/", "")).err.wait_for("session_started")
    wait_connected([a, b], "lan")
    assert list_group(a)["self"] == "a"


lib.main(globals())
