"""Configuration and key files as people write them, and data directories that root has worked on."""
import base64
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess

import lib
import releases
from lib import BAD_CONFIG, OK, REFUSED, USAGE

MEMORY = "\n[store]\nkind = memory\n"
NO_BREAK = "\u00a0"
TICKET = ("tfticketaglazlz7smwap4o3askswz64b47wwpqqpicggylsg4as4u4l4n6k643zx7pv65"
          "6maqhhcts5pudmc5ixsvc55zgg44xlndq47qetcmrxfyyc4mbogfcles5h")
EXAMPLES = "depot vehicle mqtt-depot mqtt-vehicle group-relay member robot keeper".split()
VARIANTS = {
    "as printed": lambda text: text,
    "CRLF": lambda text: text.replace("\n", "\r\n"),
    "CR": lambda text: text.replace("\n", "\r"),
    "byte order mark": lambda text: "\ufeff" + text,
    "byte order mark before a section": lambda text: "\ufeff" + text[text.index("\n[") + 1:].replace("\n", "\r\n"),
    "no last line end": str.rstrip,
    "empty lines": lambda text: text.replace("\n", "\n \n"),
    "indented": lambda text: re.sub("(?m)^", "    ", text),
    "trailing blanks": lambda text: text.replace("\n", " \t\n"),
    "tabs": lambda text: text.replace(" = ", "\t=\t"),
    "no spaces around =": lambda text: text.replace(" = ", "="),
    "colons": lambda text: text.replace(" = ", ": "),
    "upper case": lambda text: re.sub(r"(?m)^\[?\w+", lambda word: word[0].upper(), text),
    "trailing comments": lambda text: text.replace("\n", " ; note\n"),
    "pasted": lambda text: text.replace(" ", NO_BREAK),
    "pasted with margins": lambda text: re.sub("(?m)^", 2 * NO_BREAK, text).replace("\n", NO_BREAK + "\r\n"),
}
BROKER = '[bridge "b"]\nbroker = mqtts://h\npush = a\n'
PEERS = f'[peer "a"]\nticket = {TICKET}\n[channel "c"]\n'


def start(world, text):
    """Starts a relay in the test's directory, with the data directory that the file names."""
    world.write("f.conf", text + MEMORY)
    relay = world.twofold("relay", "-c", "f.conf", "--listen", "127.0.0.1:0", "--accept", "any", "--print-uri")
    relay.out.wait_lines(1)
    relay.uri = relay.out.text().strip()
    return relay


def stop(relay):
    relay.signal(signal.SIGTERM)
    return relay.ends(OK)[1]


def tool(world, *command):
    if not shutil.which(command[0]):
        raise lib.Skip(f"{command[0]} is not installed")
    return subprocess.run(command, cwd=world.folder, check=True, capture_output=True).stdout


def test_o11_unreachable_sections_cause_a_warning_at_start_and_reload(world):
    patterns = ["a/?", "a/*", "a/b*c", "?", "??", "?*", "*"]
    relay = start(world, "".join(f'[channel "{pattern}"]\n' for pattern in patterns))
    relay.signal(signal.SIGHUP)
    relay.err.wait_for("event=reloaded")
    warnings = [line.split(";")[0] for line in stop(relay).splitlines() if "warning" in line]
    expected = 'f.conf:7: warning: [channel "*"] has no effect on the channels of [channel "?*"] on line 6'
    assert warnings == [expected, expected]


def test_o11_suspect_paths_keep_their_meaning_and_cause_a_warning(world):
    for path, cause in [("state # disk 2", "comment"), ("a;b", "comment"), ("~/x", "not expanded"),
                        ("$HOME/x", "not expanded"), ("'x'", "quotes"), ("\u2009x", "U+2009"),
                        ("x\u200b", "U+200B")]:
        err = stop(start(world, f"[node]\ndata = {path}"))
        assert "f.conf:2: warning" in err and cause in err, err
        assert os.path.exists(world.path(path + "/key"))
        assert cause in world.twofold("store", "check", "-c", "f.conf").ends(lib.NEGATIVE)[1]


def test_o11_ignored_text_causes_a_warning(world):
    assert "carriage return" in stop(start(world, "# comment\r[node]\rdata = x\r"))
    err = stop(start(world, '[channel "t/*"] max_age = 1d\n[log] # comment\nformat = json\nlevel = error'))
    assert 'f.conf:1: warning: the text "max_age = 1d" after ] is ignored' in json.loads(err)["why"]


def test_line_ends_do_not_change_a_configuration(world):
    for end in "\n", "\r\n", "\r", "\r\r\n":
        lines = ["# comment", "[log]", "level = info", "", ""]
        world.twofold("check", "-c", world.write("f.conf", end.join(lines))).succeeds()
        world.write("f.conf", end.join(lines).replace("level", "levle"))
        assert "f.conf:3: " in world.twofold("check", "-c", "f.conf").ends(BAD_CONFIG)[1]


def read_settings(world, text):
    """The program that prints the settings of a file."""
    path = world.write(f"{len(world.programs)}.conf", text)
    return releases.run(world, os.environ["TF_BUILD"] + "/tests/harness/tf-settings", path)


def test_examples_of_release_0_8_keep_their_settings(world):
    """example_settings.txt has the lines that pass is_set, from a tf-settings that was linked with 0.8."""
    releases.unpack(world, releases.ARCHIVES["0_8"], "deploy/examples")
    recorded = pathlib.Path(__file__).with_name("example_settings.txt").read_text("utf-8")
    recorded = recorded.replace("] version = 4", "] version = 5")  # these three defaults have changed
    recorded = recorded.replace("] max_channels = 16", "] max_channels = 256")
    recorded = recorded.replace("] max_qos = 1", "] max_qos = 2")
    expected = {name: lines for name, *lines in map(str.splitlines, recorded.split("\n\n"))}
    defaults = read_settings(world, "").succeeds().decode().splitlines()

    def is_set(line):
        return line not in defaults and not re.fullmatch(r"\[\w+ .*\] \w+ =( 0| <>| <> 0 0| )?", line)

    for name in EXAMPLES:
        text = pathlib.Path(world.path(f"examples/{name}.conf")).read_text("utf-8").replace("TICKET", TICKET)
        for variant, change in VARIANTS.items():
            settings = read_settings(world, change(text)).succeeds().decode().splitlines()
            assert list(filter(is_set, settings)) == expected[name], (name, variant)


def test_no_break_space_counts_as_a_space(world):
    """Each ~ is a no-break space."""
    for text in ["~\n~#~note\n~;~note\n~[~log~]~#~note\n~level~=~debug~;~note\nformat =~json~",
                 '[channel~"c"~]\nmax_age = 7~days~# note\nmax_count =~"7"~\ndedup_age = "7~days"',
                 PEERS + "read =~a,~user:b~group:c~\n~user:d\nwrite = a~\\~\nuser:e~#~user:f",
                 PEERS + '[bridge~"b"]\npeer = a~\npush = x~y\n[store]\nkeep_for =~r~s',
                 '[gateway]\ndeny =~a~b,~c~\ndeny = "d,~e"\ndeny_name = "f"~# note\ndeny_name = g # a~note',
                 "[gateway]\ndeny_name~=~Pump~17~\n~deny_name =~'h'",
                 '[node]\ndata = "a"~; note\nkey~=~b~c\nprevious_key = d ; a~note',
                 '[bridge "b"]\npush~=~a/#~b\npull = c # a~note\n~broker~=~mqtt://h']:
        pasted, typed = (read_settings(world, text.replace("~", space)).succeeds() for space in (NO_BREAK, " "))
        assert pasted == typed, text


def test_no_break_space_in_unquoted_free_text_is_refused(world):
    settings = [("[node]\n", "data"), ("[gateway]\n", "deny_name"), ("[gateway]\n", "token_key"),
                ("[gateway]\n", "realm"), ("[store]\n", "url"), ('[peer "a"]\n', "ticket_file"),
                ('[mqtt "m"]\n', "acl_file"), (BROKER, "pull"), (BROKER, "username")]
    values = "~a", "a~", "a~b", '~"a"', "a~; note", "a~# note"
    rows = [(head, key, value) for head, key in settings for value in values]
    rows += [("[node]\n", "data", "'a~b'"), ("[gateway]\n", "deny_name", "a #~note"), (BROKER, "pull", '"b"~c'),
             ('[bridge "b"]\n', "push", "a~b\n~broker~=~mqtt://h")]
    for head, key, value in rows:
        err = read_settings(world, f"{head}{key} = {value}".replace("~", NO_BREAK)).ends(1)[1]
        line = head.count("\n") + 1
        assert f":{line}: {key}: the value contains a no-break space (U+00A0); retype the line" in err, (value, err)


def test_no_break_space_in_quotes_is_part_of_the_value(world):
    for text, warns in [('[node]\ndata = "a~b"', False), (BROKER + "pull = x 'a~b'", False),
                        (BROKER + 'username = "a~b"~', False), ("[gateway]\ndeny_name = 'a~b'~", True),
                        ('[topic~"a~b"]\nchannel = c', True)]:
        out, err = read_settings(world, text.replace("~", NO_BREAK)).ends(OK)
        assert f"a{NO_BREAK}b" in out.decode() and ("U+00A0" in err) == warns, (text, err)


def test_saved_files_keep_a_path_with_a_no_break_space(world):
    """Release 0.8 accepted it without quotes, and saved it so."""
    def boot(text):
        relay = world.twofold("relay", "-c", world.write("f.conf", text), "--data", "relay", "--listen", "127.0.0.1:0",
                              "--print-uri", env={"TWOFOLD_FALLBACK": "yes"})
        return relay.out.wait_match(r"twofold://(\w+)[@?\n]")[1], stop(relay)

    depot = world.relay("--accept", "any", data="depot")
    key = world.path(f"my{NO_BREAK}key")
    quoted = f'[node]\nkey = "{key}"\n[peer "depot"]\nkey = {depot.node}\nuri = {depot.uri}\njoin = yes' + MEMORY
    unquoted = quoted.replace(f'"{key}"', key)
    node, _ = boot(quoted)
    for denial, used in ("", "fallback.conf"), (f"[gateway]\ndeny_name ={NO_BREAK}mallory\n", "lifeline.conf"):
        world.write("relay/fallback.conf", unquoted + denial)
        same_node, log = boot(unquoted + denial)
        assert same_node == node and re.search(f"event=fallback .*using={used}", log), log


def test_ids_from_an_edited_file_are_those_of_a_clean_one(world):
    uri = world.relay().uri
    for text in b"\xef\xbb\xbfa\r\nb\r\n", b"a\nb\n":
        world.pub(uri, "c", "--id-from", "line", stdin=text).succeeds()
    for text, cause in (b"a\rb\r", "carriage return"), (b"a\r\n\r\n", "the line is blank"):
        assert cause in world.pub(uri, "c", "--id-from", "line", stdin=text).ends(USAGE)[1]
    assert world.twofold("cat", "-i", world.key("pub"), uri, "c").succeeds() == b"a\nb\n"


def test_error_without_a_home_names_the_option(world):
    homeless = dict.fromkeys(("HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME"), "")
    for option, *command in ("-i", "ping", world.relay().uri), ("--data", "relay", "--listen", "127.0.0.1:0"):
        assert f"with {option}" in world.twofold(*command, env=homeless).err.wait_end().decode()


def test_error_in_an_unwritable_home_names_the_key_and_the_remedies(world):
    err = world.twofold("pub", world.relay().uri, "c", "x", env={"HOME": "/proc"}).ends(USAGE)[1]
    for words in "cannot save a new key", '"/proc/.config"', "with -i", "XDG_CONFIG_HOME":
        assert words in err, err


def test_o15_ordinary_spellings(world):
    relay = start(world, f'\ufeff[ Log ]\r\nLEVEL = INFO\r\n[peer "p"]\nkey = "{world.id("pub")}" # mine\n'
                  'relay = Off\n[channel "*"]\nmax_age = 1h30m # why not\nmax_bytes = 1.5GB\nmax_count = 10k\n'
                  "dedup_age = '1w'\nread = \"ANY\"\nwrite = p # only, p\n")
    uri = relay.uri
    world.pub(uri, "c", "--count", "1", "--size", "1.5k", "--expires", "1h 30min").succeeds()
    assert len(world.sub(uri, "c", "--from", "first", "-n", "1", "-W", "5m").succeeds()) == 1537
    info = json.loads(world.twofold("channel", "info", "-i", world.key("sub"), uri, "c", "--json").succeeds())
    expected = {"max_age_ms": 5400000, "max_bytes": 1500000000, "max_count": 10000, "dedup_age_ms": 604800000}
    assert expected.items() <= info.items(), info
    assert "warning" not in stop(relay)


def test_o15_ambiguous_files_are_refused_with_the_cause(world):
    rows = [('[channel "a"]\nmax_age = 6M', "month"), ('[channel "a"]\nmax_bytes = 1,500GB', "comma"),
            ('[node]\ndata = "~/x"', "not expanded"), ("[node]\n".encode("utf-16"), "UTF-16")]
    lib.check_rows(world, [(["relay", "-c", world.write(f"{i}.conf", text)], BAD_CONFIG, cause)
                           for i, (text, cause) in enumerate(rows)])


def test_o15_lists_can_be_long_continued_and_repeated(world):
    names = ["long", "#hash", "in:dented", "comma", "backslash", "repeated", "commented"]
    relay = start(world, "".join(f'[peer "{name}"]\nkey = {world.id(name)}\n' for name in names) +
                  f'[channel "*"]\nwrite = {"long " * 2000} #hash # commented\n  in:dented,\ncomma \\\nbackslash\n'
                  "  read: commented\nwrite = repeated\n")
    for name in names:
        world.pub(relay.uri, "c", "x", key=name).ends(REFUSED if name == "commented" else OK)


def check_key(world, name, public):
    node = base64.b32encode(public).lower().rstrip(b"=") + b"\n"
    assert world.twofold("pubkey", name).succeeds() == node
    text = tool(world, "cat", name)
    for variant in (b"\xef\xbb\xbf" + text, text.replace(b"\n", b"\r\n  "), text.replace(b"\n", b" ")):
        assert world.twofold("pubkey", stdin=variant).succeeds() == node
    assert "UTF-16" in world.twofold("pubkey", stdin=text.decode().encode("utf-16")).ends(USAGE)[1]
    assert "truncated" in world.twofold("pubkey", stdin=text[:70]).ends(USAGE)[1]
    relay = world.relay("--allow", node.decode().strip())
    world.twofold("pub", "-i", name, relay.uri, "c", "x").succeeds()
    lib.check_rows(world, [(["pubkey", file], USAGE, cause) for file, cause in [
        ("locked", "encrypted"), ("rsa", "RSA"), ("other", "another algorithm"), ("key.pub", "only a public key")]])


def test_o15_openssl_keys(world):
    for name, *options in [("key", "ed25519"), ("locked", "ed25519", "-aes128", "-pass", "pass:secret"),
                           ("rsa", "rsa"), ("other", "x25519")]:
        tool(world, "openssl", "genpkey", "-out", name, "-algorithm", *options)
    tool(world, "openssl", "pkey", "-in", "key", "-pubout", "-out", "key.pub")
    check_key(world, "key", tool(world, "openssl", "pkey", "-in", "key", "-pubout", "-outform", "DER")[-32:])


def test_o15_openssh_keys(world):
    for name, kind, phrase in [("key", "ed25519", ""), ("locked", "ed25519", "secret"), ("rsa", "rsa", ""),
                               ("other", "ecdsa", "")]:
        size = ("-b", "1024") if kind == "rsa" else ()
        tool(world, "ssh-keygen", "-t", kind, *size, "-N", phrase, "-f", name, "-C", "test")
    check_key(world, "key", base64.b64decode(tool(world, "cat", "key.pub").split()[1])[-32:])


def test_o15_secret_keys_are_withheld(world):
    secret = "nWGxne/9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A="  # RFC 8032, test 1
    pem = f"-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEI{secret[:-1]}\n-----END PRIVATE KEY-----"
    files = [secret, pem, f'[peer "a"]\nkey = {secret}', f'[peer "a"]\nkey = {pem}', f'[peer "{secret}"]',
             f'[peer "a"]\nuri = twofold://{secret}@127.0.0.1:1', f'[channel "a"]\nread = {secret}']
    commands = [["relay", "-c", world.write(f"{i}.conf", text)] for i, text in enumerate(files)]
    commands += [["relay", "--allow", secret], ["relay", "--allow", pem], ["pubkey", secret], ["pubkey", "--", pem],
                 ["relay", "-c", secret], ["sub", f"twofold://{secret}@127.0.0.1:1", "c"]]
    errors = [world.twofold(*command).err.wait_end().decode() for command in commands]
    for err in errors + [stop(start(world, f"[node]\nkey = {secret}"))]:
        assert "secret key withheld" in err and secret[8:16] not in err, err


def test_o5_o16_instances_limit_and_peer_names_reach_the_relay(world):
    relay = start(world, f'[limits]\ninstances = 1\n[peer "gateway"]\nkey = {world.id("sub")}')
    world.pub(relay.uri, "c", "x").succeeds()
    world.sub(relay.uri, "c", "--from", "first").out.wait_lines(1)
    world.sub(relay.uri, "c").err.wait_for("too_many")
    relay.err.wait_for("peer=gateway")


def test_o15_upper_case_node_ids(world):
    config = world.write("f.conf", f'[peer "p"]\nkey = {world.id("pub").upper()}' + MEMORY)
    relay = world.relay("-c", config, "--allow", world.id("sub").upper(), allow=())
    for key in ("pub", "sub"):
        world.pub(f"twofold://{relay.node.upper()}@{relay.address}", "c", "x", key=key).succeeds()


def test_o16_client_says_that_it_created_a_key(world):
    command = ("pub", "-i", "typo.key", start(world, "").uri, "c", "x")
    assert "typo.key did not exist; created a new key" in world.twofold(*command).ends(OK)[1]
    world.twofold(*command).succeeds()


def test_o16_store_without_its_key_causes_a_warning(world):
    assert "new_identity" not in stop(world.relay())
    os.remove(world.path("relay/key"))
    assert "level=warn event=new_identity" in stop(world.relay())


def test_o16_wildcard_uri_comes_with_a_hint(world):
    assert "this machine's name or address" in stop(world.relay(listen="0.0.0.0:0"))


def test_a11_ipv4_and_ipv6_wildcards_share_a_port(world):
    _, err = world.twofold("relay", "--listen", "localhost:0", "-c", world.write("f.conf", MEMORY)).ends(USAGE)
    assert "0.0.0.0:7420 (IPv4)" in err and "[::]:7420 (IPv6)" in err, err
    try:
        with socket.create_server(("::1", 0), family=socket.AF_INET6) as probe:
            port = probe.getsockname()[1]
    except OSError as error:
        raise lib.Skip(f"no IPv6: {error}")
    relay = world.relay("--listen", f"[::]:{port}", listen=f"0.0.0.0:{port}")
    for host in ("127.0.0.1", "[::1]"):
        world.pub(f"twofold://{relay.node}@{host}:{port}", "c", "x").succeeds()


def test_o16_root_leaves_files_to_the_owner_of_the_directory(world):
    if os.geteuid() != 0:
        raise lib.Skip("needs root")
    relay = world.relay()
    world.pub(relay.uri, "c", "x").succeeds()
    stop(relay)
    world.twofold("backup", "--data", "relay", "copy").succeeds()
    os.mkdir(world.path("home"))
    tool(world, "chown", "-R", "65534:65534", "home", "relay")
    os.truncate(world.path("relay/store/index.db"), 4096)
    for command in (["restore", "copy", "--data", "home"], ["restore", "copy", "--data", "home/new/data/"],
                    ["store", "check", "--data", "home"], ["backup", "second", "--data", "home"],
                    ["store", "repair", "--data", "relay"]):
        world.twofold(*command).ends(OK)
        assert tool(world, "find", "home", "relay", "-uid", "0", "-o", "-gid", "0") == b"", command
    os.symlink(world.write("a", ""), world.path("home/store/symbolic"))
    os.link(world.write("b", ""), world.path("home/store/hard"))
    world.twofold("store", "check", "--data", "home").ends(OK)
    assert os.stat(world.path("a")).st_uid == os.stat(world.path("b")).st_uid == 0
    os.symlink(world.key("private"), world.path("home/admin.token"))
    assert "Permission denied" in world.twofold("backup", "third", "--data", "home").ends(lib.NEGATIVE)[1]


lib.main(globals())
