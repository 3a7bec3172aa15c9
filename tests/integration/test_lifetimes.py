"""Whatever the clocks say, a lifetime holds, and no subscription hands out an expired message."""
import json
import os
import subprocess
import time
from pathlib import Path

import lib
import machine
import mirrors
import releases
from machine import DAY, HOUR

BUILD = Path(lib.TWOFOLD).parents[1]
YEAR = 365 * DAY
ERRORS = (-10 * YEAR, -600, -3, 0, 3, DAY)
LIFETIME = 300
EXPIRES = ("--expires", f"{LIFETIME}s")
BACKLOG = (("first", LIFETIME), ("short", LIFETIME), ("short", LIFETIME), ("long", HOUR), ("short", LIFETIME),
           ("last", HOUR))
EVERYTHING = [body for body, _ in BACKLOG]
WITH_GAPS = ["first", "expired:c:2", "expired:c:3", "long", "expired:c:5", "last"]


class Machine:
    """Starts programs with clocks of their own."""

    def __init__(self, world: lib.World, name: str, error: int = 0, binary: str = lib.TWOFOLD) -> None:
        plain = dict(world.env)
        self.world, self.binary, self.clock = world, binary, machine.control(world, name + ".machine")
        self.env, world.env = world.env, plain
        self.clock.stepped_s = error

    def run(self, *command: str | Path, stdin: int | None = None) -> lib.Program:
        self.world.programs.append(lib.Program([str(word) for word in command], stdin, self.env, self.world.folder))
        return self.world.programs[-1]

    def client(self, verb: str, relay: lib.Relay, *arguments: str, stdin: int | None = None) -> lib.Program:
        return self.run(self.binary, verb, "-i", self.world.key(verb), relay.uri, *arguments, stdin=stdin)

    def relay(self, *options: str, listen: str = "127.0.0.1:0") -> lib.Relay:
        options = options or ("-c", self.world.write("segments.conf", "[store]\nsegment_size = 1MiB\n"))
        data = self.env["TF_MACHINE"] + ".data"
        command = [self.binary, "relay", "--listen", listen, "--print-uri", "--data", data, *options]
        relay = lib.Relay([*command, "--allow", self.world.id("pub"), "--allow", self.world.id("sub")], self.env)
        self.world.programs.append(relay)
        return relay

    def stopped_relay(self) -> lib.Relay:
        relay = self.relay()
        machine.stop(relay)
        return relay


def compiled(world: lib.World, name: str) -> str:
    flags = ["-fsanitize=address,undefined"] if "TF_SANITIZE:BOOL=ON" in (BUILD / "CMakeCache.txt").read_text() else []
    subprocess.run(["cc", *flags, Path(__file__).with_name("programs") / f"{name}.c", "-o", world.path(name),
                    f"-I{BUILD}/include", f"-L{BUILD}", f"-Wl,-rpath,{BUILD}", "-ltwofold"], check=True)
    return world.path(name)


def stored(world: lib.World, relay: lib.Relay, name: str = "c") -> list[dict]:
    return releases.objects(mirrors.cat(world, relay, "--json", name=name).succeeds())


def check_expiry(message: dict, since: float, error: int = 0) -> None:
    """It was published between `since` and now, and is judged by a clock with this error."""
    published = message["expires"] / 1000 - error - LIFETIME
    assert since - 2 <= published <= time.time() + 2, (message, published - since)


def spool(sender: Machine, relay: lib.Relay, body: str) -> None:
    pub = sender.client("pub", relay, "c", body, *EXPIRES, "--spool", "spool", "--connect-timeout", "50ms")
    pub.ends(lib.UNREACHABLE)


def send_spool(sender: Machine, relay: lib.Relay) -> None:
    sender.client("pub", relay, "c", "--spool", "spool").succeeds()


def publish_backlog(world: lib.World, relay: lib.Relay) -> None:
    for body, lifetime in BACKLOG:
        world.pub(relay.uri, "c", body, "--expires", f"{lifetime}s").succeeds()


def resume(consumer: lib.Program, clock: machine.Controls, step: int, passed: int) -> list[str]:
    """Moves the clocks while the consumer is busy with its first message."""
    consumer.out.wait_lines(1)
    clock.stepped_s += step
    clock.passed_s += passed
    consumer.process.stdin.close()
    return consumer.ends(lib.OK)[0].decode().split()


def take_position(world: lib.World, relay: lib.Relay) -> int:
    position = machine.info(world, relay)["cursors"][0]["next"]
    world.sub(relay.uri, "c", "--durable", "d", "--forget").succeeds()
    return position


# Senders

def test_lifetime_holds_whatever_the_senders_clock_says(world: lib.World) -> None:
    relay, sender = world.relay(), Machine(world, "sender")
    for sender.clock.stepped_s in ERRORS:
        since = time.time()
        sender.client("pub", relay, "c", "--count", "3", *EXPIRES).succeeds()
        for message in stored(world, relay)[-3:]:
            check_expiry(message, since)


def test_lifetime_holds_when_either_clock_steps_during_the_session(world: lib.World) -> None:
    host, sender = Machine(world, "host", -HOUR), Machine(world, "sender")
    relay = host.relay()
    pub = sender.client("pub", relay, "c", *EXPIRES, "--json", stdin=subprocess.PIPE)
    sub = Machine(world, "consumer").client("sub", relay, "c", "--from", "first", "--json")
    steps = [*((error, -HOUR) for error in ERRORS), (DAY, 0), (0, 0), (0, DAY)]
    for count, (sender.clock.stepped_s, host.clock.stepped_s) in enumerate(steps, 1):
        since = time.time()
        pub.process.stdin.write(b"m\n")
        pub.process.stdin.flush()
        sub.out.wait_lines(count)
        check_expiry(stored(world, relay)[-1], since, host.clock.stepped_s)
        check_expiry(json.loads(sub.out.text().splitlines()[-1]), since)


def test_lifetime_holds_through_steps_between_the_runs_of_a_spool(world: lib.World) -> None:
    host, sender = Machine(world, "host"), Machine(world, "sender")
    relay, since = host.stopped_relay(), time.time()
    for sender.clock.stepped_s in ERRORS:
        spool(sender, relay, "m")
    sender.clock.stepped_s, sender.clock.passed_s = HOUR, 100
    relay = host.relay(listen=relay.address)
    send_spool(sender, relay)
    messages = stored(world, relay)
    assert len(messages) == len(ERRORS)
    for message in messages:
        check_expiry(message, since, -100)


def test_lifetime_holds_through_a_step_while_a_program_waits_for_its_relay(world: lib.World) -> None:
    program, host = compiled(world, "early_sender"), Machine(world, "host")
    relay, since, senders = host.stopped_relay(), time.time(), []
    for error, later in (-10 * YEAR, 0), (0, DAY):
        computer = Machine(world, f"sender{error}", error)
        for interface in "blocking", "async":
            for spooled in (), (f"spool-{interface}{error}",):
                senders.append(computer.run(program, interface, world.key("pub"), relay.uri, *spooled))
                senders[-1].out.wait_lines(1)
        computer.clock.stepped_s = later
    relay = host.relay(listen=relay.address)
    for sender in senders:
        sender.ends(lib.OK)
    published = [message["expires"] / 1000 - LIFETIME for message in stored(world, relay)]
    assert len(published) == len(senders)
    assert since - 2 <= min(published) and max(published) <= time.time() + 2, (since, published)


def test_spool_of_an_earlier_boot_expires_by_the_later_of_the_two_clocks(world: lib.World) -> None:
    host, sender = Machine(world, "host"), Machine(world, "sender")
    relay = host.stopped_relay()
    for error, after_boot in (0, 0), (0, -10 * YEAR), (DAY, DAY):
        since, sender.clock.stepped_s = time.time(), error
        spool(sender, relay, "m")
        sender.clock.boot += 1
        sender.clock.passed_s += HOUR  # the uptimes of two boots have nothing in common
        sender.clock.stepped_s = after_boot - sender.clock.passed_s
        relay = host.relay(listen=relay.address)
        send_spool(sender, relay)
        check_expiry(stored(world, relay)[-1], since)
        machine.stop(relay)
        sender.clock.passed_s = 0


def test_spool_of_an_earlier_boot_allows_for_a_clock_that_was_known_to_be_behind(world: lib.World) -> None:
    host, sender = Machine(world, "host"), Machine(world, "sender")
    relay = host.relay()
    for after_boot in -DAY, -2 * DAY:  # with and without a clock battery
        sender.clock.stepped_s, before = -DAY, time.time()
        sender.client("pub", relay, "c", "acked", "--spool", "spool").succeeds()
        machine.stop(relay)
        spool(sender, relay, "m")
        after = time.time()
        sender.clock.boot += 1
        sender.clock.stepped_s = after_boot
        relay = host.relay(listen=relay.address)
        send_spool(sender, relay)
        assert before - 2 <= stored(world, relay)[-1]["expires"] / 1000 - LIFETIME <= after + 2


def test_mirror_with_a_wrong_clock_forwards_the_lifetime(world: lib.World) -> None:
    home = mirrors.home(world)
    config = mirrors.configure(world, "depot", mirrors.mirroring(world, "car", home.uri))
    mirror = Machine(world, "mirror", -HOUR).relay("-c", config)
    since = time.time()
    Machine(world, "sender", DAY).client("pub", mirror, mirrors.GPS, "m", *EXPIRES).succeeds()
    check_expiry(stored(world, home, mirrors.GPS)[0], since)


# Consumers

def check_consumers(world: lib.World, interface: str) -> None:
    relay, program = world.relay(), compiled(world, "late_consumer")
    publish_backlog(world, relay)
    cases = (("c", 0, 0, LIFETIME), ("c*", -10 * YEAR, 0, LIFETIME), ("c", DAY, -YEAR, LIFETIME), ("c", DAY, 0, 0),
             ("c*", -10 * YEAR, 20 * YEAR, 0))
    for name, error, step, passed in cases:
        computer = Machine(world, "consumer", error)
        consumer = computer.run(program, interface, world.key("sub"), relay.uri, name, stdin=subprocess.PIPE)
        assert resume(consumer, computer.clock, step, passed) == (WITH_GAPS if passed else EVERYTHING), (name, error)
        assert take_position(world, relay) == len(BACKLOG)


def test_blocking_client_hands_out_only_live_messages(world: lib.World) -> None:
    check_consumers(world, "blocking")


def test_asynchronous_client_hands_out_only_live_messages(world: lib.World) -> None:
    check_consumers(world, "async")


def test_local_channel_hands_out_only_live_messages(world: lib.World) -> None:
    program = compiled(world, "late_consumer")
    for step, passed, expected in (-YEAR, LIFETIME, WITH_GAPS), (YEAR, 0, EVERYTHING):
        computer = Machine(world, "consumer")
        consumer = computer.run(program, "local", world.key("sub"), "", "c", stdin=subprocess.PIPE)
        assert resume(consumer, computer.clock, step, passed) == expected


def run_commands(computer: Machine, relay: lib.Relay, count: int, step: int, passed: int) -> tuple[list[str], str]:
    """The first command lasts until the clocks have moved."""
    gate = computer.world.path("gate")
    os.mkfifo(gate)
    sub = computer.client("sub", relay, "c", "--durable", "d", "--from", "first", "--verify", "-n", str(count),
                          "--exec", "cat; echo; if [ -p gate ]; then cat gate; rm gate; fi")
    with open(gate, "wb"):
        computer.clock.stepped_s += step
        computer.clock.passed_s += passed
    out, err = sub.ends(lib.OK)
    return out.decode().split(), err


def test_exec_runs_no_expired_command_and_cat_still_shows_it(world: lib.World) -> None:
    host = Machine(world, "host")
    relay = host.relay()
    publish_backlog(world, relay)
    ran, err = run_commands(Machine(world, "late", -10 * YEAR), relay, 3, -DAY, LIFETIME)
    assert ran == ["first", "long", "last"] and take_position(world, relay) == len(BACKLOG) + 1
    assert err == "".join(f"twofold sub: skipped: messages have expired: seq {seqs}\n" for seqs in ("2 to 3", "5 to 5"))
    assert run_commands(Machine(world, "prompt", DAY), relay, len(BACKLOG), YEAR, 0) == (EVERYTHING, "")
    host.clock.passed_s = DAY
    assert [message["body"] for message in stored(world, relay)] == EVERYTHING


# The last release

def test_client_neither_converts_nor_checks_with_a_released_relay(world: lib.World) -> None:
    host, sender = Machine(world, "host", binary=releases.binary(world)), Machine(world, "sender")
    relay, since = host.stopped_relay(), time.time()
    spool(sender, relay, "spooled")
    sender.clock.stepped_s = DAY
    relay = host.relay(listen=relay.address)
    send_spool(sender, relay)
    sender.client("pub", relay, "c", "direct", *EXPIRES).succeeds()
    for message, error in zip(stored(world, relay), (0, DAY), strict=True):
        check_expiry(message, since, error)
    assert run_commands(Machine(world, "consumer", YEAR), relay, 2, 0, 2 * DAY) == (["spooled", "direct"], "")


def test_released_client_gives_and_gets_dates(world: lib.World) -> None:
    relay, released, since = world.relay(), Machine(world, "released", DAY, releases.binary(world)), time.time()
    released.client("pub", relay, "c", "released", *EXPIRES).succeeds()
    Machine(world, "sender", -YEAR).client("pub", relay, "c", "new", *EXPIRES).succeeds()
    messages = releases.objects(released.client("sub", relay, "c", "--from", "first", "-n", "2", "--json").succeeds())
    for message, error in zip(messages, (DAY, 0), strict=True):
        check_expiry(message, since, error)


def test_each_release_sends_the_spool_of_the_other(world: lib.World) -> None:
    host = Machine(world, "host")
    senders = [Machine(world, "new"), Machine(world, "old", binary=releases.binary(world))]
    relay = host.stopped_relay()
    for writer, reader in senders, reversed(senders):
        since = time.time()
        spool(writer, relay, writer.binary)
        relay = host.relay(listen=relay.address)
        send_spool(reader, relay)
        message = stored(world, relay)[-1]
        assert message["body"] == writer.binary
        check_expiry(message, since)
        machine.stop(relay)


releases.allow_build_time(globals())
lib.main(globals())
