"""Checks the man pages and the reference against the program."""
import fnmatch
import glob
import os
import re
import shutil
import signal
import subprocess

import lib
import manual

ROOT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..")
MAN_PAGE = "deploy/man/twofold.1"
REFERENCE = "deploy/docs/reference.md"


def text_of(*path):
    with open(os.path.join(ROOT, *path), encoding="utf-8") as file:
        return file.read()


def place_of(path, words):
    """Where the file first has these words."""
    match = re.search(rf"{re.escape(words)}(?![\w-])", text_of(path).replace("\\-", "-"))
    return manual.place(path, match) if match else f"{path}:1"


def check_list(path, heading, listed, wanted):
    """A missing name is reported at the heading of its list."""
    missing = [f"{place_of(path, heading)}: {name} is missing" for name in sorted(set(wanted) - set(listed))]
    unknown = [f"{place_of(path, name)}: the program has no {name}" for name in sorted(set(listed) - set(wanted))]
    manual.check(missing + unknown)


def options_in_help(world, command):
    text = world.twofold("help", command).succeeds().decode()
    return {option for line in text.splitlines() if line.startswith("  -")
            for option in re.findall(r"(?<![\w-])(--?[a-z0-9][a-z-]*)", line[:30])}


def test_manual_has_every_option_and_no_other(world):
    page = text_of(MAN_PAGE).replace("\\-", "-")
    known = {"--help", "--name", "-x"}
    for command in ("relay", "pub", "sub", "cat", "channel", "ping", "serve", "call", "ref", "backup", "restore",
                    "store", "keygen", "forward", "token", "status", "reload", "invite", "enroll", "peer",
                    "members", "example", "send", "receive"):
        options = options_in_help(world, command)
        assert options, command
        described = {option for option in options if re.search(rf"(?<![\w-]){option}(?![\w-])", page)}
        check_list(MAN_PAGE, f".SS twofold {command}", described, options)
        known |= options
    told = set(re.findall(r"(?<![\w-])--[a-z][a-z-]*", page))
    manual.check([f"{place_of(MAN_PAGE, option)}: no command has {option}" for option in told - known])


def test_manual_has_every_exit_code_of_the_help(world):
    codes = re.findall(r"\b(\d+) [a-z]", world.twofold("help").succeeds().decode().split("Exit codes:")[1])
    assert len(codes) > 5, codes
    listed = re.findall(r"(?m)^\.B (\d+)$", text_of(MAN_PAGE))
    assert codes == listed, f"{place_of(MAN_PAGE, '.SH EXIT')}: it lists {listed}, and the help {codes}"


def data_files():
    """The names in the table of the data directory, as patterns."""
    names = re.findall(r'(?m)^#define \w+ +"(.*?)"', text_of("node", "sys", "data_dir.h"))
    return {name + "*" if name.endswith("-") else name for name in names}


def test_manual_has_every_file_of_the_data_directory_and_no_other(_world):
    section = text_of("deploy", "man", "twofold.1").replace("\\-", "-").split(".SH FILES\n")[1].split("\n.SH ")[0]
    entries = " ".join(re.findall(r"(?m)^\.TP\n(.*)", section))
    listed = {path.split("/")[0] for path in re.findall(r"\\f[BI]([^$].*?)\\fR", entries)}
    check_list(MAN_PAGE, ".SH FILES", listed, data_files())


def test_relay_writes_only_listed_files(world):
    world.env["TWOFOLD_FALLBACK"] = "yes"
    config = world.write("relay.conf", "[store]\nsegment_size = 1MiB\n[gateway]\naudience = site\n")
    relay = world.relay("-c", config, "--websocket", "127.0.0.1:0")
    relay.signal(signal.SIGTERM)
    relay.ends(lib.OK)
    written = set(os.listdir(world.path("relay")))
    listed = {name for pattern in data_files() for name in fnmatch.filter(written, pattern)}
    assert written == listed and {"token.issuer", "fallback.conf"} <= written, written


def test_example_configuration_is_good(world):
    text = text_of("deploy", "relay.conf.example")
    text = re.sub(r"^;(?=\w+ = |\[)", "", text, flags=re.M)
    for key, value in {"data": world.path("data"), "key": world.path("data/key"), "address": "127.0.0.1:0"}.items():
        text, count = re.subn(rf"^{key} = (?!tcp:)/?[^\s5]\S*$", f"{key} = {value}", text, flags=re.M)
        assert count == 1, key
    text = text.replace("52 characters a-z and 2-7", world.id("alice"))
    text = text.replace("NODEID@relay.example:7420", world.id("alice") + "@127.0.0.1:1")
    relay = lib.Relay([lib.TWOFOLD, "relay", "-c", world.write("relay.conf", text), "--print-uri"], world.env)
    world.programs.append(relay)
    world.pub(relay.uri, "c", "hello", key="alice").succeeds()
    relay.signal(signal.SIGTERM)
    relay.ends(lib.OK)


def table_under(heading):
    """The rows between this heading of the reference and the next one."""
    section = re.search(rf"(?ms)^#+ {heading}\n(.*?)(?=^#|\Z)", text_of("deploy", "docs", "reference.md"))[1]
    return "".join(re.findall(r"(?m)^\|.*\n", section))


def test_man_pages_render_without_warnings(_world):
    if not shutil.which("groff"):
        raise lib.Skip("groff is not installed")
    for name in "twofold.1", "twofold.conf.5":
        result = subprocess.run(["groff", "-man", "-Tutf8", "-wmac", "-Wbreak", "-z"], check=True, text=True,
                                input=text_of("deploy", "man", name), capture_output=True)
        assert result.stderr == "", f"{name}: {result.stderr}"


def test_reference_has_the_uri_options(world):
    said = world.twofold("ping", f"twofold://{world.id('alice')}@127.0.0.1?x=1").ends(lib.USAGE)[1]
    options = set(re.split(", | or ", re.search(r"expected (.*)", said)[1]))
    check_list(REFERENCE, "# URI options", re.findall(r"`([a-z-]+)=", table_under("URI options")), options)


def test_reference_has_the_error_codes(_world):
    refusals = dict(re.findall(r'X\((?!NONE)\w+, "(\w+)", (\w+)', text_of("node", "base", "refusal.h")))
    rows = re.findall(r"`(\w+)` \| (Yes|No) ", table_under("Refusals by a relay"))
    check_list(REFERENCE, "# Refusals by a relay", dict(rows), refusals)
    manual.check([f"{place_of(REFERENCE, f'`{code}` |')}: '{retried}' is wrong for {code}" for code, retried in rows
                  if (retried == "Yes") != (refusals[code] == "true")])
    others = set(re.findall(r"`(\w+)`", table_under("Other codes")))
    enrollment = re.findall(r'X\((?!OK)\w+, "(\w+)"', text_of("node", "fleet", "registry.h"))
    library = re.findall(r'\[TF_ERR_\w+\] = "(\w+)"', text_of("node", "api", "error.c"))
    assert enrollment and library
    sources = "".join(text_of(path) for folder in ("node", "proto")
                      for path in glob.glob(f"{folder}/**/*.[ch]", root_dir=ROOT, recursive=True))
    in_use = {code for code in others if f'"{code}"' in sources}
    check_list(REFERENCE, "# Other codes", {*others, *refusals}, {*enrollment, *library, *refusals, *in_use})


def test_help_has_the_flag_of_every_setting(world):
    flags = set(re.findall(r'\.flag = {\d+, "([\w-]+)"', text_of("node", "config", "config_keys.c")))
    assert flags and {f"--{flag}" for flag in flags} <= options_in_help(world, "relay"), flags


def test_rules_grant_the_stated_rights(world):
    text = '[peer "gateway"]\nkey = CLIENT_ID\n[channel "telemetry/*"]\nwrite = gateway\nread = any\n'
    relay = world.relay("-c", world.write("relay.conf", text.replace("CLIENT_ID", world.id("gateway"))))
    world.pub(relay.uri, "telemetry/a", "hello", key="gateway").succeeds()
    assert world.sub(relay.uri, "telemetry/a", "--from", "first", "-n", "1").succeeds() == b"hello\n"
    world.pub(relay.uri, "telemetry/a", "hello").ends(lib.REFUSED)
    world.pub(relay.uri, "other", "hello", key="gateway").ends(lib.REFUSED)


lib.main(globals())
