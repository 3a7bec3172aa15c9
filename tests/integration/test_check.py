"""`twofold check` agrees with the relay about a configuration, and changes nothing."""
import json
import os

import lib
import manual
from lib import BAD_CONFIG, OK, USAGE


def check(world, text, status):
    """Returns the findings, which must be the same as text and as JSON."""
    world.write("relay.conf", text)
    out, err = world.twofold("check", "-c", "relay.conf").ends(status)
    result = json.loads(world.twofold("check", "-c", "relay.conf", "--json").ends(status)[0])
    assert out == (b"relay.conf: ok\n" if status == OK else b"") and result["valid"] == (status == OK)
    assert sorted(err.splitlines()) == sorted(finding["text"] for finding in result["findings"]), (err, result)
    return result["findings"]


def test_valid_file_creates_nothing(world):
    text = "[node]\ndata = data\nkey = key\n[gateway]\ntoken_secret = secret\n[websocket]\naddress = 127.0.0.1:0\n"
    assert check(world, text, OK) == []
    assert os.listdir(world.folder) == ["relay.conf"]


def test_every_error_is_reported_as_by_the_relay(world):
    findings = check(world, '[node]\nacept = any\n[limits]\npeers = "many"\n', BAD_CONFIG)
    _, err = world.twofold("relay", "-c", "relay.conf").ends(BAD_CONFIG)
    assert [finding["line"] for finding in findings] == [2, 4]
    assert [finding["text"] for finding in findings] == err.splitlines()


def test_warnings_do_not_fail(world):
    findings = check(world, '[channel "*"]\nmax_count = 1\n[channel "?*"]\nmax_count = 2\n', OK)
    assert {finding["level"] for finding in findings} == {"warning"}


def test_rights_that_leave_out_the_group_are_named(world):
    world.relay()
    ticket = world.twofold("invite", "--data", "relay").ends(OK)[0].decode().strip()
    robot = world.twofold("example", "robot").succeeds().decode().replace("TICKET", ticket) + "[node]\nname = a\n"
    for text in (robot, robot.replace("eth*,en*,wl*", "eth0, wlan0\nlan = br0"),
                 '[channel "all/secret"]\nread = any\nwrite = any\n' + robot):
        assert check(world, text, OK) == []
    granted = '"]\nread = group:team@east'
    for right, wrong, words in (
            ("all/*" + granted, 'all/*"]\nread = group:team', "cannot pull all/*"),
            ("all/files" + granted, 'all/files"]\nread = group:Team@east', "cannot pull all/files"),
            ('to/{peer}"]\nread = {peer}', 'to/{peer}"]\nread = any', "cannot pull to/{self}:"),
            ('"to/{peer}/', '"too/{peer}/', "cannot pull to/{self}/*: it needs a [channel] section"),
            ('"live/*"', '"life/*"', "cannot pull live/*: it needs a [channel] section"),
            ("api/*" + granted, 'api/*"]\nread = any', "cannot call api/*"),
            ("22\nallow = group:team@east", "22\nallow = any", "cannot use ssh")):
        findings = check(world, robot.replace(right, wrong), OK)
        assert [words in each["text"] for each in findings if "other members" in each["text"]] == [True], findings


def test_risks_of_a_fleet_are_named_with_their_remedy(world):
    def example(name):
        text = manual.example(name, *(("--modem", "ww*") if "vehicle" in name else ()))
        text = text.replace("password_file = /etc/twofold/passwords", "anonymous = yes")
        return text.replace("TICKET", ticket).replace("accept = owner", "accept = owner\nname = car7")

    world.relay(data="depot")
    ticket = world.twofold("invite", "--data", "depot").ends(OK)[0].decode().strip()
    for name in "depot", "vehicle", "mqtt-depot", "mqtt-vehicle":
        assert check(world, example(name), OK) == [], name
    limit = "[limits]\nmetered_bytes = 450MB\n"
    for name in "vehicle", "mqtt-vehicle":
        assert check(world, example(name) + limit, OK) == [], name
    assert check(world, example("mqtt-depot").replace("max_age = 3650d", ""), OK) == []
    wider = '[channel "fleet/*"]\nwrite = group:cars\n[channel "mqtt"]'
    rows = [("mqtt-depot", "max_age = 3650d", "max_age = 7d", '"settings"', "max_age = 3650d"),
            ("mqtt-vehicle", "\n# With start", f"max_age = 30d\n{limit}#", '[bridge "fleet"]', "31 days"),
            ("mqtt-vehicle", "\nstart = all", "", '"settings"', "start = all"),
            ("mqtt-vehicle", "\npush = up", "\npull = all cmd\npush = up", '"all"', "without commands"),
            ("mqtt-vehicle", "\npush = up", "\npull = all* cmd\npush = up", '"all*"', "a new channel of their own"),
            ("mqtt-depot", '"fleet/data"]', '"fleet/*"]', '"fleet/*"', "for each listed channel"),
            ("mqtt-depot", '[channel "mqtt"]', wider, '"fleet/*"', "for each listed channel"),
            ("mqtt-depot", "keep_unread = yes\n\n#", "#", '"fleet/data"', "max_bytes also deletes unread"),
            ("vehicle", "# Operators", limit + '[channel "up/gps"]\nmax_age = 30d\nkeep_unread = no\n#',
             '"up/gps"', "31 days"),
            ("vehicle", "keep_unread = yes\nlatest = yes\npriority = low", "", '"files/*"', "max_bytes also deletes"),
            ("vehicle", "pull = files/*", "pull = files/* maps/*", '"maps/*"', "max_bytes"),
            ("mqtt-vehicle", "7d\nmax_bytes = 16MiB", "7d", '"cmd"', "max_bytes")]
    for name, safe, risky, *words in rows:
        findings = check(world, example(name).replace(safe, risky), OK)
        assert len(findings) == 1 and all(word in findings[0]["text"] for word in words), (name, risky, findings)


def test_named_files_are_loaded(world):
    os.chmod(world.write("junk", "\n"), 0o600)
    gateway = "[websocket]\naddress = 127.0.0.1:0\n"
    own = f'[peer "me"]\nkey = {world.id("me")}\nuri = twofold://{world.id("me")}@127.0.0.1:1\n'
    for text, word in (("[node]\nkey = junk\n", "junk"), ("[node]\ndata = junk/data\n", "not a directory"),
                       ("[node]\nkey = me.key\n" + own, "own key"), ("[admin]\ntoken_file = junk\n", "token_file"),
                       (gateway + "tls_cert = junk\ntls_key = junk\n", "tls_cert"),
                       (gateway + "[gateway]\ntoken_secret = new\ntoken_secret = absent\n", "absent")):
        finding, = check(world, text + "[store]\nkind = memory\n", BAD_CONFIG)
        assert word in finding["text"], finding
        assert world.twofold("relay", "-c", "relay.conf", "--listen", "127.0.0.1:0").wait() != OK


def test_bad_input(world):
    world.write("binary", b"[node]\n" + b"\x1b[2J\xff = 1\n" * 100)
    assert "\x1b" not in world.twofold("check", "-c", "binary").ends(BAD_CONFIG)[1]
    assert json.loads(world.twofold("check", "-c", "binary", "--json").ends(BAD_CONFIG)[0])["error_count"] > 0
    lib.check_rows(world, [(["check"], USAGE, "-c FILE"), (["check", "binary"], USAGE, "-c FILE"),
                           (["check", "-c", "absent"], BAD_CONFIG, "absent"), (["check", "-c", "."], BAD_CONFIG)])


lib.main(globals())
