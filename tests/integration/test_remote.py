"""Named remotes, $TWOFOLD_URI and the default key."""
import json
import os
import pty
import subprocess

import lib
from lib import NEGATIVE, OK, USAGE, check_rows

ID = "b" + "a" * 51
URI = f"twofold://{ID}@127.0.0.1"


def remotes(world):
    lines = world.twofold("remote", "ls", "--json").succeeds().splitlines()
    return {row["name"]: row for row in map(json.loads, lines)}


def senders(world, channel):
    return [json.loads(line)["sender"] for line in world.twofold("cat", "r", channel, "--json").succeeds().splitlines()]


def test_remote_supplies_uri_and_key_from_any_directory(world):
    relay = world.relay()
    world.twofold("remote", "add", "r", relay.uri, "-i", "./pub.key").succeeds()
    key = os.path.realpath(world.key("pub"))
    assert remotes(world)["r"] == {"v": 1, "name": "r", "uri": relay.uri, "identity": key}
    world.twofold("pub", "r", "c", "one", cwd="/").succeeds()
    world.twofold("pub", "r?keepalive=60", "c", "two", "-i", world.key("sub")).succeeds()
    assert senders(world, "c") == [world.id("pub"), world.id("sub")]
    world.twofold("doctor", "r").ends(OK)
    assert not os.path.exists(world.path(".config/twofold/key"))
    os.remove(world.key("pub"))
    assert "pub.key" in world.twofold("pub", "r", "c", "three").ends(USAGE)[1]
    assert not os.path.exists(world.path("pub.key")), "a lost key was replaced"


def test_relay_dials_a_remote(world):
    relay = world.relay("--accept", "any", allow=())
    world.twofold("remote", "add", "r", relay.uri).succeeds()
    member = world.relay("--join", "r", data="member", allow=("pub",))
    uri = f"twofold://{member.node}?via={relay.node}@{relay.address}"
    lib.until(lambda: world.pub(uri, "c", "hello").wait() == OK)
    config = world.write("peer.conf", f'[peer "up"]\nkey = {relay.node}\nuri = r?keepalive=5s\n')
    world.twofold("check", "-c", config).ends(OK)
    world.twofold("remote", "rm", "r").succeeds()
    assert 'unknown remote "r"' in world.twofold("check", "-c", config).ends(lib.BAD_CONFIG)[1]


def test_options_replace_the_saved_ones(world):
    saved = f"{URI}?or={ID}@[::1]&or={ID}@127.0.0.2&uplinks=a,b&metered=b&proxy=me:secret@127.0.0.1:1"
    world.twofold("remote", "add", "a", saved, "-i", world.key("pub")).succeeds()
    world.twofold("remote", "add", "b", f"a?or={ID}@127.0.0.3&uplinks=c&metered=&proxy=").succeeds()
    found = remotes(world)
    assert found["a"]["uri"] == (f"{URI}:7420?or={ID}@[::1]:7420&or={ID}@127.0.0.2:7420&proxy=127.0.0.1:1"
                                 "&uplinks=a,b&metered=b")
    assert found["b"]["uri"] == f"{URI}:7420?or={ID}@127.0.0.3:7420&uplinks=c"
    assert found["b"]["identity"] == world.key("pub")
    assert os.stat(world.path(".config/twofold/remotes/a.conf")).st_mode & 0o077 == 0
    check_rows(world, [
        (["ping", "a?nonsense="], USAGE, "unknown option"),
        (["ping", "typo"], USAGE, 'unknown remote "typo"', "remote ls"),
        (["remote", "add", "a", URI], USAGE, "already exists"),
        (["remote", "add", "../c", URI], USAGE, "invalid remote name"),
        (["remote", "add", "c", "twofold://h", "-i", "unused.key"], USAGE, "node id"),
        (["remote", "add", "c", URI, "-i", world.write("text", "no key")], USAGE, "text"),
        (["remote", "rm", "c"], USAGE, "unknown remote"),
        (["remote", "rm"], USAGE, "rm NAME"),
    ])
    assert list(remotes(world)) == ["a", "b"] and not os.path.exists(world.path("unused.key"))


def test_concurrent_additions_are_all_kept_and_one_name_has_one_winner(world):
    others = [world.twofold("remote", "add", f"r{i}", URI) for i in range(4)]
    rivals = [world.twofold("remote", "add", "same", f"{URI}:{i + 1}") for i in range(4)]
    assert [program.wait() for program in others] == [OK] * 4
    statuses = [program.wait() for program in rivals]
    assert sorted(statuses) == [OK, USAGE, USAGE, USAGE]
    found = remotes(world)
    assert len(found) == 5 and found["same"]["uri"] == f"{URI}:{statuses.index(OK) + 1}"


def test_edited_file_is_read_and_damaged_file_is_named(world):
    os.makedirs(world.path(".config/twofold/remotes"))
    world.write(".config/twofold/remotes/edited.conf", f"\ufeff# mine\r\nuri={URI}\r\n\r\nidentity = /a key\r\n")
    world.write(".config/twofold/remotes/half.conf.Ab12Cd", "uri = two")
    assert remotes(world) == {"edited": {"v": 1, "name": "edited", "uri": URI + ":7420", "identity": "/a key"}}
    world.write(".config/twofold/remotes/bad.conf", f"uri = {URI}\n".encode("utf-16"))
    assert "is damaged: line 1" in world.twofold("ping", "bad").ends(USAGE)[1]
    out, err = world.twofold("remote", "ls").ends(NEGATIVE)
    assert out.startswith(b"edited ") and "bad.conf" in err
    world.twofold("remote", "rm", "bad").succeeds()
    assert list(remotes(world)) == ["edited"]


def test_file_has_the_syntax_of_a_configuration(world):
    os.makedirs(world.path(".config/twofold/remotes"))
    odd = world.write("a #1 ;b", "")
    rows = [(f'; mine\nURI = "{URI}" # depot\nIdentity: \'/a key\' ; new\n\n', "/a key"),
            (f"# mine\ruri = {URI} ; depot\ridentity = /a#key # new\r", "/a#key"),
            (f"# a\rb\nuri = {URI}\nidentity = {odd}\n", odd)]
    for text, identity in rows:
        world.write(".config/twofold/remotes/r.conf", text)
        assert remotes(world) == {"r": {"v": 1, "name": "r", "uri": URI + ":7420", "identity": identity}}
    world.write(".config/twofold/remotes/r.conf", f'\ruri = "{URI}\r#\r')
    assert "line 2: the closing quote" in world.twofold("ping", "r").ends(USAGE)[1]


def test_environment_supplies_a_missing_uri(world):
    relay = world.relay()
    world.twofold("remote", "add", "r", relay.uri, "-i", world.key("pub")).succeeds()
    world.twofold("pub", "c", "one", env={"TWOFOLD_URI": "r"}).succeeds()
    world.twofold("pub", "r", "c", "two", env={"TWOFOLD_URI": URI + ":1"}).succeeds()
    world.env["TWOFOLD_URI"] = "r"
    world.twofold("pub", "r", stdin=b"a channel with the name of a remote").succeeds()
    assert world.twofold("cat", "c").succeeds() == b"one\ntwo\n"
    assert world.twofold("channel", "ls", "?", "--json").succeeds().count(b"\n") == 2
    assert "not a remote" in world.twofold("pub", "typo", "c", "three").ends(USAGE)[1]
    assert "$TWOFOLD_URI" in world.twofold("cat", "c", env={"TWOFOLD_URI": "typo"}).ends(USAGE)[1]


def start_local_relay(world):
    """Returns its name. It serves `echo`."""
    local = f"local:{world.relay('--accept', 'local', allow=()).port}"
    world.twofold("serve", "--ready", local, "echo", "--", "sh", "-c", "cat").out.wait_for("published")
    return local


def test_local_overrides_the_environment_where_it_would_be_one_argument_too_many(world):
    world.env["TWOFOLD_URI"] = world.relay(data="other").uri  # it would refuse the default key
    local = start_local_relay(world)
    file = world.write("body", "file")
    for source in ["argument"], ["-f", file], ["--whole"]:
        world.twofold("pub", local, "c", *source, stdin=b"stdin").succeeds()
    assert world.twofold("cat", local, "c").succeeds() == b"argument\nfile\nstdin\n"
    world.twofold("pub", local, "made", "--count", "1").succeeds()
    assert b"made" in world.twofold("channel", "ls", local, "m*").succeeds()
    world.twofold("channel", "delete", local, "made").ends(OK)
    assert world.twofold("call", local, "echo", "m", "argument").succeeds() == b"argument"
    assert world.twofold("call", local, "echo", "m", "-f", file).succeeds() == b"file"
    world.twofold("ref", "ls", local).ends(OK)
    check_rows(world, [
        (["forward", "local:0", "ssh"], USAGE, "invalid port"),
        (["channel", "forget-cursor", "local:0", "c", "reader"], USAGE, "invalid port"),
        (["cat", "local", "c", "more"], USAGE, "too many arguments, starting at 'more'"),
        (["pub", "local", "c", "body", "-f", file], USAGE, "mutually exclusive"),
    ])


def test_local_names_the_relay_whatever_the_variable_says(world):
    local = start_local_relay(world)
    other = world.env["TWOFOLD_URI"] = world.relay("--accept", "local", data="other").uri
    world.twofold("pub", local, "readings", stdin=b"1\n2\n").succeeds()
    assert world.twofold("sub", local, "readings", "--from", "first", "-n", "2").succeeds() == b"1\n2\n"
    assert b"readings" in world.twofold("channel", "ls", local).succeeds()
    assert "needs a URI and a channel" in world.twofold("cat", local).ends(USAGE)[1]
    world.twofold("pub", other, local, "explicit").succeeds()
    assert world.twofold("cat", other, local).succeeds() == b"explicit\n"
    world.twofold("pub", "local:news", "not a port").succeeds()
    assert world.twofold("cat", other, "local:news").succeeds() == b"not a port\n"
    assert b"local:news" in world.twofold("channel", "ls", "local?news").succeeds()


def test_pubkey_uses_the_default_key_unless_stdin_is_redirected(world):
    ours, theirs = pty.openpty()
    node_id, err = world.twofold("pubkey", stdin=theirs).ends(OK)
    os.close(ours)
    os.close(theirs)
    assert "created" in err and world.twofold("pubkey", ".config/twofold/key").succeeds() == node_id
    assert world.twofold("pubkey", stdin=subprocess.DEVNULL).succeeds() == node_id
    assert world.twofold("pubkey", stdin=b"").ends(USAGE)[0] == b""


lib.main(globals())
