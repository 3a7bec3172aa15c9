"""Scripts written for release 0.2 work, where necessary with TWOFOLD_COMPAT=0.2."""
import re

import lib
import machine
import mesh
import releases


def shell(world, script, **variables):
    world.env.update(variables, KEY=world.key("pub"))
    return releases.run(world, "sh", "-c", 'twofold() { "$0" "$@"; }; ' + script, lib.TWOFOLD)


def test_raw_warns_once_when_it_joins_lines_of_text(world):
    uri = world.relay().uri
    world.pub(uri, "c", stdin=b"1\n2\n3\n").succeeds()
    for command in "cat", "sub":
        out, err = shell(world, f'twofold {command} -i "$KEY" "$U" c --raw --from first -n 3', U=uri).ends(lib.OK)
        assert out == b"123" and err.count("TWOFOLD_COMPAT=0.2") == 1, (out, err)
    world.pub(uri, "file", "-0", stdin=b"a\nb\0c\nd\0e\0").succeeds()
    assert shell(world, 'twofold cat -i "$KEY" "$U" file --raw').succeeds() == b"a\nbc\nde"


def test_variable_restores_the_output_of_0_2(world):
    world.env["TWOFOLD_COMPAT"] = "0.2"
    relay = world.relay("-c", world.write("age.conf", '[store]\nkind = memory\n[channel "c"]\nmax_age = 1h\n'))
    world.pub(relay.uri, "c", stdin=b"1\n2\n3\n").succeeds()
    for script, expected in (
            ('twofold sub -i "$KEY" "$U" c --raw --durable w --from first -n 3', b"1\n2\n3\n"),
            ('twofold cat -i "$KEY" "$U" c --raw', b"1\n2\n3\n"),
            ('twofold keygen -o "$XDG_CONFIG_HOME/twofold/key"', b""),
            ("twofold pubkey </dev/null 2>/dev/null; echo $?", b"2\n")):
        assert shell(world, script, U=relay.uri, XDG_CONFIG_HOME=world.folder).succeeds() == expected, script
    assert re.fullmatch(rb"twofold [\d.]+\n", world.twofold("version").succeeds())
    assert b" 3600000 ms\n" in machine.channel(world, relay, "info", "c").succeeds()


def test_unknown_value_of_the_variable_is_rejected(world):
    assert "expected 0.2" in shell(world, "TWOFOLD_COMPAT=yes twofold version").ends(lib.USAGE)[1]
    assert shell(world, "TWOFOLD_COMPAT= twofold version").succeeds() == world.twofold("version").succeeds()


def test_id_from_keygen_and_pubkey_can_be_allowed(world):
    printed = shell(world, "twofold keygen -o k && twofold pubkey k").succeeds().decode().strip()
    world.twofold("pub", "-i", "k", world.relay("--allow", printed).uri, "c", "x").succeeds()
    world.twofold("relay", "--allow", printed + "\n" + world.id("pub")).ends(lib.USAGE)


def test_keygen_succeeds_if_only_the_printing_fails(world):
    shell(world, "twofold keygen -o a >/dev/full && twofold keygen -o b >&- && twofold pubkey b").ends(lib.OK)
    shell(world, "twofold keygen >/dev/full").ends(lib.NEGATIVE)


def test_uri_of_a_listening_member_takes_options_and_can_be_joined(world):
    middle = mesh.member(world, "middle", [mesh.relay(world, "hub")], "--accept", "any", listen="127.0.0.1:0")
    world.pub(middle.uri + "?keepalive=5s", "c", "x").succeeds()
    for leaf in (mesh.member(world, "by-flag", [middle]),
                 mesh.member(world, "by-file", [], config=middle.section(f"uri = {middle.uri}", "join = yes"))):
        assert leaf.uri == f"twofold://{leaf.id}?via={middle.id}@{middle.listen}"
        world.pub(leaf.uri, "c", "x").succeeds()


def test_variable_restores_the_uri_of_a_listening_member(world):
    world.env["TWOFOLD_COMPAT"] = "0.2"
    hub = mesh.relay(world, "hub")
    member = mesh.member(world, "member", [hub], listen="127.0.0.1:0")
    assert member.uri == f"twofold://{member.id}@{member.listen}"


def forward_to_a_stopped_relay(world):
    relay = world.relay()
    relay.kill()
    return world.twofold("forward", "-i", world.key("pub"), relay.uri, "s", "--listen", "127.0.0.1:0")


def test_waiting_forward_names_its_timeout(world):
    assert b"--connect-timeout" in forward_to_a_stopped_relay(world).err.wait_match(r"waiting: .*\n")[0]


def test_variable_makes_forward_give_up(world):
    world.env["TWOFOLD_COMPAT"] = "0.2"
    forward_to_a_stopped_relay(world).ends(lib.UNREACHABLE)


lib.main(globals())
