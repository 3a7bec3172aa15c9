"""What only twofold-lab --mode sim can run: or=, direct routes, simultaneous dials and reloads. Every run also checks
that each message arrives once and in order."""
import json
import os

import lib

LAB = os.path.abspath(os.path.join(os.environ.get("TF_BUILD", "build"), "tests/harness/twofold-lab"))
INVALID = 8
PLAIN = "relay R\nclient A\nclient B direct"
SHARED = "relay R\nrelay S shares R\nclient A or S\nclient B direct or S"
ADDRESSES = "relay R\nclient A uplinks wlan0,wwan0 address-per-uplink\nclient B direct"
MESH = "relay R\nmember M join R\nclient A via R\nclient B via R direct"
DIRECT = MESH.replace("via R", "via R direct-route")
MUTUAL = "relay R\nrelay S transit R mutual\nmember M join R\nclient A via S\nclient B via R direct"
UPLINKS = MESH.replace("client A", "client A uplinks wlan0,wwan0 metered wwan0")


def start(world, nodes, timeline, *arguments):
    text = (f"[nodes]\n{nodes}\n[traffic]\nA -> orders rate 10/s for 4s\norders -> B\n"
            f"[scenario]\npatience 10s\n[timeline]\n{timeline}\n")
    path = world.write(f"{len(world.programs)}.scenario", text)
    program = lib.Program([LAB, "--twofold", lib.TWOFOLD, *arguments, path], env={**world.env, "TMPDIR": world.folder})
    world.programs.append(program)
    return program


def report(world, nodes, timeline, status=lib.OK):
    return json.loads(start(world, nodes, timeline, "--mode", "sim", "--json").ends(status)[0])


def test_a_client_moves_to_a_relay_on_the_same_store(world):
    run = report(world, SHARED, "at 1s kill R")
    assert run["totals"]["sessions"] == 4 and run["totals"]["longest_delay_us"] < 2000000, run
    assert run == report(world, SHARED, "at 1s kill R")


def test_each_uplink_finds_its_address(world):
    run = report(world, ADDRESSES, "at 1s uplink wlan0 dead")
    assert run["totals"]["sessions"] == 2 and run["totals"]["longest_delay_us"] < 50000, run


def test_a_direct_route_outlasts_the_relay(world):
    run = report(world, DIRECT, "at 1s kill R")
    assert run["clients"][0]["datagram"]["first"] > 0 and run["totals"]["longest_delay_us"] < 50000, run


def test_relays_that_dial_each_other_carry_circuits_after_a_drain(world):
    assert report(world, MUTUAL, "at 1s for 500ms term S")["totals"]["sessions"] == 2


def test_a_mesh_has_uplinks_and_limits(world):
    nodes = UPLINKS.replace("join R", "join R max-in-flight 4 session-timeout 5s keepalive 1s")
    run = report(world, nodes, "at 1s uplink wlan0 absent")
    assert run["totals"]["sessions"] == 2 and run["totals"]["longest_delay_us"] < 1000000, run


def test_a_revoked_key_is_cut_off_until_it_is_restored(world):
    run = report(world, PLAIN, "at 500ms reload R\nat 1s for 2s revoke A")
    assert run["totals"]["sessions"] == 3 and run["totals"]["longest_gap_us"] >= 2000000, run
    run = report(world, MESH, "at 1050ms revoke R on M", lib.NEGATIVE)
    assert run["totals"]["delivered"] == 11, run


def test_other_modes_name_the_word_that_needs_the_simulator(world):
    for nodes, timeline, word in ((SHARED, "", "shares"), (ADDRESSES, "", "address-per-uplink"),
                                  (DIRECT, "", "direct-route"), (MUTUAL, "", "mutual"),
                                  (UPLINKS, "", "via with uplinks"), (PLAIN, "at 1s reload R", "reload"),
                                  (PLAIN, "at 1s revoke A", "revoke")):
        _, err = start(world, nodes, timeline).ends(lib.UNREACHABLE)
        assert f"'{word}' needs --mode sim" in err, err


def test_mistakes_are_named_with_their_line(world):
    for nodes, timeline, error in (
            (SHARED.replace("shares R", "shares A"), "", ":3: shares A: expected the name of the first relay"),
            (SHARED.replace("A or S", "A or R"), "", ":4: or R: every client dials this relay first"),
            (ADDRESSES.replace(",wwan0", ""), "", ":3: 'address-per-uplink' needs at least two"),
            (PLAIN + " direct-route", "", ":4: 'direct-route' needs 'via'"),
            (MUTUAL.replace("transit R ", ""), "", ":3: 'mutual' needs 'transit'"),
            (MESH + " or R", "", ":5: 'shares', 'or' and 'address-per-uplink' are not supported in a mesh"),
            (UPLINKS, "[expect]\nmetered-copies = 0", ":4: A: metered-copies is not counted in a mesh"),
            (PLAIN, "at 1s reload A", ":11: 'A': expected a relay or member"),
            (PLAIN, "at 1s revoke R on R", ":11: 'R': expected another relay or member"),
            (PLAIN, "at 1s revoke R", ":11: revoke R: no relay or member has this node as a peer"),
            (PLAIN, "at 1s for 1s reload R", ":11: reload: is instantaneous")):
        _, err = start(world, nodes, timeline, "--check").ends(INVALID)
        assert error in err, (error, err)


lib.main(globals())
