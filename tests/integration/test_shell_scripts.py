"""Commands behave as shell scripts expect."""

import lib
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
        assert out == b"123" and err.count("omit --raw") == 1, (out, err)
    world.pub(uri, "file", "-0", stdin=b"a\nb\0c\nd\0e\0").succeeds()
    assert shell(world, 'twofold cat -i "$KEY" "$U" file --raw').succeeds() == b"a\nbc\nde"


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


def forward_to_a_stopped_relay(world):
    relay = world.relay()
    relay.kill()
    return world.twofold("forward", "-i", world.key("pub"), relay.uri, "s", "--listen", "127.0.0.1:0")


def test_waiting_forward_names_its_timeout(world):
    assert b"--connect-timeout" in forward_to_a_stopped_relay(world).err.wait_match(r"waiting: .*\n")[0]


lib.main(globals())
