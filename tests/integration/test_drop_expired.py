"""pub --drop-expired: messages that expire in the queue or spool are counted and not sent."""
import json
import signal
import subprocess
import time

import lib
import machine
import mirrors

DEAD = b"".join(b"%06d" % number + b"x" * 194 + b"\n" for number in range(18000))


def stopped_relay(world):
    relay = world.relay()
    relay.kill()
    return relay


def head(world, relay):
    return mirrors.states(world, relay)["c"][1]


def write(pub, data):
    pub.process.stdin.write(data)
    pub.process.stdin.flush()


def expired(pub):
    """The count in the statistics that SIGUSR1 prints."""
    before = pub.err.text().count('"type":"stats"')
    pub.signal(signal.SIGUSR1)
    pub.err.wait_for('"type":"stats"', before + 1)
    return int(pub.err.text().rsplit('"expired":', 1)[1].split(",")[0])


def check_outage(world, *options):
    relay = stopped_relay(world)
    pub = world.pub(relay.uri, "c", "--expires", "20ms", "--drop-expired", "--connect-timeout", "never", "--json",
                    "--stats", *options, stdin=subprocess.PIPE)
    write(pub, DEAD)
    pub.out.wait_lines(18000)
    assert expired(pub) == 18000
    pub.process.stdin.close()
    out, err = pub.ends(lib.OK)
    relay = world.relay(listen=relay.address)
    world.pub(relay.uri, "c", *options, stdin=b"").succeeds()
    assert {json.loads(line)["code"] for line in out.splitlines()} == {"expired"}
    assert "dropped 18000 expired messages in total\n" in err
    assert mirrors.states(world, relay).get("c", (0, 0))[1] == 0


def test_queue_is_emptied_while_disconnected(world):
    check_outage(world)


def test_spool_smaller_than_the_input_is_emptied_while_disconnected(world):
    check_outage(world, "--spool", world.path("spool"), "--spool-size", "4MiB")


def check_later_run(world, **changes):
    relay = stopped_relay(world)
    clock = machine.control(world)
    spool = ("--spool", world.path("spool"))
    for body, options in ("dead", ("--expires", "1h")), ("lasting", ()), ("dead", ("--expires", "1h")), \
                         ("alive", ("--expires", "3h")):
        pub = world.pub(relay.uri, "c", body, "--connect-timeout", "50ms", *spool, *options)
        pub.ends(lib.UNREACHABLE)
    for name, value in changes.items():
        setattr(clock, name, value)
    relay = world.relay(listen=relay.address)
    _, err = world.pub(relay.uri, "c", "fresh", "--drop-expired", *spool).ends(lib.OK)
    assert err == "twofold pub: dropped 2 expired messages in total\n"
    assert mirrors.cat(world, relay, name="c").succeeds() == b"lasting\nalive\nfresh\n" and head(world, relay) == 3
    world.pub(relay.uri, "c", *spool, stdin=b"").succeeds()
    assert head(world, relay) == 3


def test_later_run_drops_by_elapsed_time_and_sends_the_rest(world):
    check_later_run(world, passed_s=2 * machine.HOUR, stepped_s=-machine.DAY)


def test_run_after_a_reboot_drops_by_the_system_clock_and_sends_the_rest(world):
    check_later_run(world, stepped_s=2 * machine.HOUR, boot=1)


def test_readings_still_arrive_fresh_when_they_exceed_the_rate_of_the_link(world):
    relay = world.relay()
    link = world.forwarder(relay)
    link.command("datagram cut")
    link.command("tcp-rate 200 up")
    world.pub(relay.uri, "c", "first").succeeds()
    sub = world.sub(relay.uri, "c", "--from", "first")
    pub = world.pub(relay.uri_via(link), "c", "--expires", "2s", "--drop-expired", "--json", stdin=subprocess.PIPE)

    def feed_until(mark, done):
        while not done():
            write(pub, mark + b"x" * 800 + b"\n")
            time.sleep(0.01)  # the sensor's rate

    feed_until(b"early", lambda: b'"expired"' in pub.out.data)
    feed_until(b"late", lambda: sub.out.data.count(b"late") >= 30)


def test_clock_step_drops_nothing(world):
    relay = stopped_relay(world)
    plain = dict(world.env)
    clock = machine.control(world)
    pubs = [world.pub(relay.uri, "c", "kept", "--expires", "1h", "--drop-expired", "--connect-timeout", "never", "-v",
                      *options) for options in ((), ("--spool", world.path("spool")))]
    for pub in pubs:
        pub.err.wait_for("refused")
    clock.stepped_s = machine.DAY
    world.env = plain
    relay = world.relay(listen=relay.address)
    for pub in pubs:
        assert "dropped" not in pub.ends(lib.OK)[1]
    assert head(world, relay) == 2


def test_unanswered_message_is_not_resent_and_may_be_stored(world):
    plain = dict(world.env)
    clock = machine.control(world)
    relay = world.relay()
    pub = world.pub(relay.uri, "c", "--expires", "1h", "--drop-expired", "--json", "--stats", stdin=subprocess.PIPE)
    world.env = plain
    write(pub, b"first\n")
    pub.out.wait_lines(1)
    relay.signal(signal.SIGSTOP)
    write(pub, b"in doubt\n")
    pub.err.wait_for("waiting: ")
    clock.passed_s = 2 * machine.HOUR
    relay.kill()
    relay = world.relay(listen=relay.address)
    pub.process.stdin.close()
    out, err = pub.ends(lib.OK)
    assert "dropped 1 expired message in total; 1 of them may be stored" in err
    assert "may be stored" in json.loads(out.splitlines()[1])["message"] and head(world, relay) == 1


def test_option_needs_a_source_of_expiry(world):
    uri = f"twofold://{world.id('pub')}@127.0.0.1:1"
    assert "requires --expires or --spool" in world.pub(uri, "c", "x", "--drop-expired").ends(lib.USAGE)[1]


lib.main(globals())
