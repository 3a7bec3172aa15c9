"""Commands run at most once, and the operator sees their outcome: `sub --results` and `cat --results`."""
# sanitizers only in: all
import collections
import contextlib
import json
import os
import random
import shlex
import shutil
import signal

import depots
import lib
import machine
import releases
from lib import until

RESULTS = "ops/*/results"
SEED = int(os.environ.get("TF_SEED", "1"))
# A command is a line of shell. Each run leaves it in the vehicle's file NAME.ran.
OBEY = 'line=$(cat); printf "%s\\n" "$line" >> {name}.ran; eval "$line"'


def example(role):
    with open(os.path.join(releases.ROOT, "deploy", "examples", role + ".conf"), encoding="utf-8") as file:
        return file.read()


def wait_for(name):
    return f"until test -e {name}; do sleep 0.02; done"


@contextlib.contextmanager
def own_clock(world, name, stepped_s=0):
    """A synchronized clock for the programs that start within the block."""
    earlier = dict(world.env)
    clock = machine.control(world, name + ".machine")
    clock.stepped_s, clock.is_synchronized = stepped_s, True
    yield clock
    world.env = earlier


class Depot(depots.Depot):
    def __init__(self, world, store):
        config = store + example("depot").replace("public_address", "# public_address")
        depots.Node.__init__(self, world, "depot", config)


class Car(depots.Node):
    def __init__(self, fleet, name, config=None, program=lib.TWOFOLD):
        self.data, self.ticket = name, fleet.depot.invite(name, "--group", "cars")
        self.configure(config or example("vehicle"))
        super().__init__(fleet.world, name, self.config, program=program)
        self.listen = self.relay.address.split("?")[0]
        self.uri = "local:" + self.listen.split(":")[1]
        self.script = OBEY.format(name=name)
        until(lambda: [row for row in fleet.depot.rows("enrolled") if row["name"] == name])

    def configure(self, printed):
        self.config = f"{depots.DISK}{printed}[node]\nname = {self.data}\n".replace("TICKET", self.ticket)

    def agent(self, *options, key="agent"):
        return self.world.sub(self.uri, "cmd", "--exec", self.script, "--results", "ops/results", *options, key=key)

    def run(self, command, *arguments):
        return self.world.twofold(*command.split(), self.uri, *arguments)

    def await_fetched(self, count):
        until(lambda: self.run("channel ls", "cmd", "--json").succeeds(),
              lambda out: out and json.loads(out)["head"] >= count)

    def ran(self):
        path = self.world.path(self.data + ".ran")
        if not os.path.exists(path):
            return []
        with open(path, encoding="utf-8") as file:
            return file.read().splitlines()


class Fleet:
    def __init__(self, world, store=depots.DISK):
        self.world, self.depot = world, Depot(world, store)
        depots.enroll(world, self.depot.invite("alice", "--group", "ops"), "alice").ends(lib.OK)

    def run(self, command, *arguments, **more):
        return self.world.twofold(*command.split(), "alice", *arguments, **more)

    def send(self, channel, *lines, expires=None):
        options = ("--expires", expires) if expires else ()
        self.run("pub", channel, *options, stdin="".join(line + "\n" for line in lines).encode()).succeeds()

    def rows(self, channel, *options):
        return releases.objects(self.run("cat", channel, "--results", RESULTS, "--json", *options).ends(lib.OK)[0])

    def states(self, channel, *options):
        return [row["state"] for row in self.rows(channel, *options)]

    def await_states(self, channel, *states):
        until(lambda: self.states(channel), lambda seen: seen == list(states))

    def await_starts(self, name, count=1):
        until(lambda: self.run("cat", f"ops/{name}/res*").succeeds().count(b'"ready"') >= count)

    def working_car(self, name):
        """The depot knows that its agent has begun."""
        car = Car(self, name)
        agent = car.agent()
        self.await_starts(name)
        return car, agent


def test_operator_sees_each_outcome_and_a_failure_blocks_nothing(world):
    fleet = Fleet(world)
    car, _ = fleet.working_car("car7")
    fleet.send("cmd/car7", "true", "exit 3", "kill -9 $$", ": '\x1b[31m'", wait_for("go"), ": last")
    fleet.send("cmd/car9", ": nobody")
    fleet.await_states("cmd/car7", "done", "failed", "failed", "done", "running", "waiting")
    world.write("go", "")
    until(lambda: fleet.states("cmd/car7")[-1] == "done")
    assert fleet.run("cat", "cmd/*", "--results", RESULTS).succeeds().decode().splitlines() == [
        "car7\t1\tdone\ttrue", "car7\t2\tfailed 3\texit 3", "car7\t3\tfailed 137\tkill -9 $$",
        "car7\t4\tdone\t: '\\x1b[31m'", f"car7\t5\tdone\t{wait_for('go')}", "car7\t6\tdone\t: last",
        "car9\t1\twaiting\t: nobody"]
    stored = json.loads(fleet.run("cat", "cmd/car7", "--from", "2", "-n", "1", "--json").succeeds())
    row, = fleet.rows("cmd/car*", "--from", "2", "--to", "2")
    assert row.pop("reported") >= stored["timestamp"]
    assert row == {"v": 1, "vehicle": "car7", "state": "failed", "exit": 3,
                   **{key: stored[key] for key in ("channel", "seq", "id", "timestamp", "body")}}
    first = fleet.run("cat", "cmd/*", "--results", RESULTS, "-H", "-n", "1").succeeds()
    assert first == b"cmd/car7\tcar7\t1\tdone\ttrue\n"
    assert len(car.ran()) == 6 and car.run("cat", "cmd").succeeds() == b""
    assert fleet.run("cat", "cars/*").succeeds() == b""
    assert b"unread" not in fleet.depot.admin.command("status").succeeds()


def test_command_that_reboots_runs_once(world):
    fleet = Fleet(world)
    car, agent = fleet.working_car("car7")
    reboot = f"kill -9 {car.relay.process.pid} {agent.process.pid}"
    fleet.send("cmd/car7", reboot, ": after")
    assert agent.wait() == -signal.SIGKILL
    car.start()
    car.agent("-n", "1", key="new").ends(lib.OK)
    fleet.await_states("cmd/car7", "interrupted", "done")
    assert car.ran() == [reboot, ": after"]
    states = [record["state"] for record in releases.objects(car.run("cat", "ops/results").succeeds())]
    assert states == ["ready", "running", "interrupted", "ready", "running", "done"]


def test_command_that_was_recorded_as_running_does_not_start_again(world):
    fleet = Fleet(world)
    car = Car(fleet, "car7")
    fleet.send("cmd/car7", ": first", ": second")
    car.await_fetched(2)
    first = json.loads(car.run("cat", "cmd", "--json", "-n", "1").succeeds())
    record = {key: first[key] for key in ("seq", "source_seq", "source_time")}
    for body in "no record", '{"state":"\\u001b","seq":1}', json.dumps(record | {"state": "running"}):
        car.run("pub", "ops/results", body).succeeds()
    fleet.await_states("cmd/car7", "running", "waiting")
    car.agent("-n", "1").ends(lib.OK)
    fleet.await_states("cmd/car7", "interrupted", "done")
    assert car.ran() == [": second"]


def test_stopped_agent_reports_its_command_and_keeps_the_next(world):
    fleet = Fleet(world)
    car, agent = fleet.working_car("car7")
    fleet.send("cmd/car7", "echo started; exec sleep 1000", ": next")
    agent.out.wait_for("started")
    agent.signal(signal.SIGTERM)
    assert "stopped the command" in agent.ends(lib.INTERRUPTED)[1]
    fleet.await_states("cmd/car7", "interrupted", "waiting")
    car.agent("-n", "1").ends(lib.OK)
    car.agent("--timeout", "100ms").ends(lib.TIMEOUT)
    assert car.ran()[1:] == [": next"]


def test_agent_waits_for_its_relay_and_obeys_signals_without_it(world):
    fleet = Fleet(world)
    car, agent = fleet.working_car("car7")
    fleet.send("cmd/car7", "echo started; " + wait_for("go"))
    agent.out.wait_for("started")
    car.relay.kill()
    world.write("go", "")
    agent.err.wait_for("waiting:")
    agent.signal(signal.SIGTERM)
    agent.ends(lib.INTERRUPTED)
    car.agent("--connect-timeout", "100ms").ends(lib.UNREACHABLE)
    patient = car.agent("--connect-timeout", "never", "-n", "1")
    patient.err.wait_for("waiting:")
    car.start()
    fleet.send("cmd/car7", ": next")
    patient.ends(lib.OK)
    fleet.await_states("cmd/car7", "interrupted", "done")


def test_second_agent_takes_over_and_the_first_still_reports(world):
    fleet = Fleet(world)
    car, first = fleet.working_car("car7")
    fleet.send("cmd/car7", wait_for("go"), ": second")
    until(car.ran)
    second = car.agent(key="other")
    fleet.await_states("cmd/car7", "interrupted", "done")
    world.write("go", "")
    assert "another agent that writes to ops/results has taken over" in first.ends(lib.REFUSED)[1]
    fleet.send("cmd/car7", ": third")
    fleet.await_states("cmd/car7", "done", "done", "done")
    assert second.is_running() and len(car.ran()) == 3


def test_expired_commands_are_named_and_an_absent_vehicle_stays_overdue(world):
    fleet = Fleet(world)
    car, agent = fleet.working_car("car7")
    agent.kill()
    with own_clock(world, "car") as clock:
        car.start()
        fleet.send("cmd/car7", *[": stale"] * 100, expires="1h")
        car.await_fetched(100)
        clock.passed_s = 2 * machine.HOUR
        car.agent()
        fleet.await_states("cmd/car7", *["expired"] * 100)
    assert car.ran() == [] and until(lambda: car.run("cat", "cmd").succeeds() == b"")
    parked, _ = fleet.working_car("parked")
    parked.relay.kill()
    fleet.send("cmd/parked", ": missed", expires="1ms")
    until(lambda: fleet.states("cmd/parked") == ["overdue"])
    parked.start()
    fleet.send("cmd/parked", ": later")
    fleet.await_states("cmd/parked", "expired", "done")


def test_wrong_clocks_change_no_state(world):
    fleet = Fleet(world)
    with own_clock(world, "depot") as depot_clock:
        fleet.depot.start()
    car = Car(fleet, "car7")
    with own_clock(world, "car", stepped_s=machine.DAY):
        car.start()
        agent = car.agent("-n", "2")
    fleet.await_starts("car7")
    depot_clock.stepped_s = machine.HOUR
    fleet.send("cmd/car7", ": ahead")
    fleet.await_states("cmd/car7", "done")
    depot_clock.stepped_s = 0
    fleet.send("cmd/car7", ": corrected")
    agent.ends(lib.OK)
    fleet.await_states("cmd/car7", "done", "done")
    fleet.send("cmd/car7", ": pending", expires="10m")
    with own_clock(world, "laptop", stepped_s=machine.DAY):
        assert fleet.states("cmd/car7")[2] == "waiting"
    car.relay.kill()
    depot_clock.passed_s = 2 * machine.HOUR
    assert fleet.states("cmd/car7")[2] == "overdue"


def check_all_is_for_the_vehicles_that_had_enrolled(world, store):
    fleet = Fleet(world, store)
    fleet.send("all", ": before anybody")
    fleet.working_car("car1")
    parked, _ = fleet.working_car("car2")
    late_agent = Car(fleet, "car3")
    until(lambda: json.loads(fleet.run("channel info", "all", "--json").succeeds())["cursor_count"] == 3)
    parked.relay.kill()
    fleet.send("all", "exit 4")
    new, _ = fleet.working_car("car4")
    late_agent.agent()
    until(lambda: json.loads(fleet.run("channel info", "all", "--json").succeeds())["cursor_count"] == 4)
    fleet.send("all", ": now")
    expected = [("car1", 2, "failed"), ("car2", 2, "waiting"), ("car3", 2, "failed"),
                ("car1", 3, "done"), ("car2", 3, "waiting"), ("car3", 3, "done"), ("car4", 3, "done")]
    until(lambda: [(row["vehicle"], row["seq"], row["state"]) for row in fleet.rows("all")], expected.__eq__)
    parked.start()
    fleet.await_states("all", *["failed"] * 3, *["done"] * 4)
    assert new.ran() == [": now"] and parked.ran() == ["exit 4", ": now"]
    fleet.depot.admin.command("peer", "rm", "car2").ends(lib.OK)
    until(lambda: fleet.depot.names().count("car2") == 0)
    fleet.send("all", ": after the removal")
    assert [row["seq"] for row in fleet.rows("all") if row["vehicle"] == "car2"] == [2, 3]
    assert [row["vehicle"] for row in fleet.rows("all", "--from", "4")] == ["car1", "car3", "car4"]


def test_commands_that_a_replaced_card_had_fetched_are_unknown(world):
    fleet = Fleet(world)
    car, agent = fleet.working_car("car7")
    fleet.send("cmd/car7", ": done", "echo started; exec sleep 1000", ": fetched")
    fleet.await_states("cmd/car7", "done", "running", "waiting")
    until(lambda: json.loads(fleet.run("channel info", "cmd/car7", "--json").succeeds())["cursors"][0]["next"] == 4)
    car.relay.kill()
    agent.signal(signal.SIGTERM)
    agent.wait()
    shutil.rmtree(world.path("car7"))
    car.ticket = fleet.depot.invite("car7", "--replace")
    car.configure(example("vehicle"))
    car.start()
    car.agent()
    fleet.await_starts("car7", 2)
    fleet.send("cmd/car7", ": new")
    fleet.await_states("cmd/car7", "done", "interrupted", "unknown", "done")
    assert len(car.ran()) == 3


def test_restored_depot_repeats_no_command(world):
    fleet = Fleet(world)
    car, _ = fleet.working_car("car7")
    car.relay.kill()
    fleet.send("cmd/car7", ": before the backup")
    world.twofold("backup", "--data", world.path("depot"), world.path("backup")).ends(lib.OK)
    car.start()
    fleet.send("cmd/car7", "exit 1")
    fleet.await_states("cmd/car7", "done", "failed")
    fleet.depot.relay.kill()
    shutil.rmtree(world.path("depot/store"))
    world.twofold("restore", "--data", world.path("depot"), world.path("backup")).ends(lib.OK)
    fleet.depot.start()
    fleet.send("cmd/car7", ": with the same seq")
    fleet.await_states("cmd/car7", "done", "done")
    assert len(car.ran()) == 3


def test_first_start_continues_at_the_cursor_of_the_earlier_agent(world):
    fleet = Fleet(world)
    car = Car(fleet, "car7")
    fleet.send("cmd/car7", *(f": {number}" for number in range(1, 7)))
    car.await_fetched(6)
    car.run("pub", "ops/results", "an earlier use").succeeds()
    world.sub(car.uri, "cmd", "--durable", "agent", "--exec", car.script, "-n", "2", key="old").succeeds()
    world.sub(car.uri, "cmd", "--durable", "audit", "-n", "5", key="old").succeeds()
    complaint = car.agent().ends(lib.USAGE)[1]
    assert "several durable subscribers" in complaint and "audit" in complaint
    assert "has no subscriber agnet" in car.agent("--durable", "agnet").ends(lib.USAGE)[1]
    car.agent("--durable", "agent", "-n", "1").ends(lib.OK)
    car.agent("-n", "3").ends(lib.OK)
    assert car.ran() == [f": {number}" for number in range(1, 7)]
    fleet.await_states("cmd/car7", "unknown", "unknown", *["done"] * 4)
    cursors = json.loads(car.run("channel info", "cmd", "--json").succeeds())["cursors"]
    assert [cursor["name"] for cursor in cursors] == ["audit"]


def test_earlier_agent_that_was_killed_delays_nothing(world):
    """Its session, and so its subscription, outlasts it at the relay."""
    fleet = Fleet(world)
    car = Car(fleet, "car7")
    fleet.send("cmd/car7", ": 1")
    old = world.sub(car.uri, "cmd", "--durable", "agent", "--exec", car.script, key="old")
    until(lambda: b'"next":2' in car.run("channel info", "cmd", "--json").ends(lib.OK)[0] if car.ran() else False)
    old.kill()
    fleet.send("cmd/car7", ": 2")
    car.agent("-n", "1").ends(lib.OK)
    car.run("pub", "cmd", ": stale", "--expires", "1ms").wait()
    fleet.send("cmd/car7", ": 3", ": 4")
    until(lambda: car.run("cat", "cmd").succeeds().endswith(b": 4\n"))
    car.agent("-n", "2").ends(lib.OK)
    assert car.ran() == [": 1", ": 2", ": 3", ": 4"]


def test_earlier_agent_that_runs_again_shares_no_commands(world):
    fleet = Fleet(world)
    car = Car(fleet, "car7")

    def old_agent(*options):
        return world.sub(car.uri, "cmd", "--durable", "agent", "--exec", car.script, *options, key="old")

    def await_cursor():
        until(lambda: json.loads(car.run("channel info", "cmd", "--json").succeeds())["cursors"])

    fleet.send("cmd/car7", ": 1", ": 2")
    old_agent("-n", "1").succeeds()
    car.agent("-n", "1").ends(lib.OK)
    fleet.send("cmd/car7", ": 3", ": 4")
    old_agent("-n", "1").succeeds()
    agent = car.agent()
    until(lambda: fleet.states("cmd/car7")[-1] == "done")
    forgotten = old_agent("-n", "2")
    await_cursor()
    fleet.send("cmd/car7", ": 5")
    assert "the durable subscriber agent, still reads cmd" in agent.ends(lib.REFUSED)[1]
    agent = car.agent("-n", "1")
    agent.err.wait_for("waiting until the earlier agent")
    fleet.send("cmd/car7", ": 6", ": 7")
    forgotten.ends(lib.OK)
    agent.ends(lib.OK)
    assert car.ran() == [f": {number}" for number in range(1, 8)]


def test_restored_vehicle_repeats_no_command(world):
    fleet = Fleet(world)
    car = Car(fleet, "car7")
    fleet.send("cmd/car7", ": in the backup")
    car.await_fetched(1)
    world.twofold("backup", "--data", world.path("car7"), world.path("backup")).ends(lib.OK)
    car.agent("-n", "1").ends(lib.OK)
    fleet.await_states("cmd/car7", "done")
    car.relay.kill()
    shutil.rmtree(world.path("car7/store"))
    world.twofold("restore", "--data", world.path("car7"), world.path("backup")).ends(lib.OK)
    car.start()
    fleet.send("cmd/car7", ": later")
    assert "may have run before the store was restored" in car.agent("-n", "1").ends(lib.OK)[1]
    fleet.await_states("cmd/car7", "done", "done")
    assert car.ran() == [": in the backup", ": later"]


def test_agent_of_the_last_release_changes_to_results(world):
    old = releases.binary(world)
    fleet = Fleet(world)
    printed = releases.run(world, old, "example", "vehicle").succeeds().decode()
    config = printed.replace("options = uplinks", "# options = uplinks")
    car = Car(fleet, "car7", config, program=old)
    options = ("--durable", "agent", "--from", "first", "--wait-for-channel")
    fleet.send("cmd/car7", ": own 1")
    fleet.send("all", ": all 1")
    releases.run(world, old, "sub", car.uri, "cmd", "-i", world.key("agent"), "--exec", car.script, *options,
                 "-n", "2").ends(lib.OK)
    fleet.send("cmd/car7", ": own 2")
    car.await_fetched(3)
    car.relay.kill()
    fleet.send("all", ": all 2")
    car.configure(example("vehicle"))
    car.program = lib.TWOFOLD
    car.start()
    car.agent(*options[2:], "-n", "2").ends(lib.OK)
    assert sorted(car.ran()) == [": all 1", ": all 2", ": own 1", ": own 2"]
    fleet.await_states("cmd/car7", "unknown", "done")
    fleet.await_states("all", "done")


test_agent_of_the_last_release_changes_to_results.hang = releases.BUILD_SECONDS + lib.HANG


def disturb(fleet, car, agents, choose):
    event = choose.choice(("agent", "agent", "stop", "reboot", "relay", "second", "depot"))
    if event in ("relay", "reboot"):
        car.relay.kill()
    for agent in agents if event in ("agent", "reboot", "stop") else ():
        agent.signal(signal.SIGTERM if event == "stop" else signal.SIGKILL)
        agent.process.wait()
    if event in ("relay", "reboot"):
        car.start()
    if event == "depot":
        fleet.depot.start()
    agents[:] = [agent for agent in agents if agent.is_running()]
    while len(agents) < (2 if event == "second" else 1):
        agents.append(car.agent("--connect-timeout", "never", key=f"agent{choose.randrange(4)}"))


def check_no_command_runs_twice_through_kills_and_two_agents(world, store):
    """Each command lasts long enough for some events to hit it, and notes its end in a file."""
    fleet, choose = Fleet(world, store), random.Random(SEED)
    car, agent = fleet.working_car("car7")
    agents = [agent]
    total = 60 if lib.QUICK else 300
    for first in range(0, total, 4):
        started = len(car.ran())
        for channel, numbers in ("cmd/car7", (first, first + 1)), ("all", (first + 2, first + 3)):
            fleet.send(channel, *(f"sleep 0.0{choose.randrange(3)}; touch {n}.ended; exit {n % 3}" for n in numbers))
        if choose.random() < 0.7:
            until(lambda: len(car.ran()) > started or not any(agent.is_running() for agent in agents))
        disturb(fleet, car, agents, choose)
    car.agent(key="last")
    rows = until(lambda: fleet.rows("cmd/*") + fleet.rows("all"),
                 lambda rows: all(row["state"] not in ("waiting", "running") for row in rows))
    runs = collections.Counter(car.ran())
    assert len(rows) == total and set(runs.values()) == {1}, runs.most_common(3)
    for row in rows:
        marker, status = shlex.split(row["body"].replace(";", ""))[3::2]
        if row["state"] != "interrupted":
            assert (row["state"], row.get("exit", 0)) == ("failed" if int(status) else "done", int(status)), row
            assert runs[row["body"]] == 1 and os.path.exists(world.path(marker)), row
    states = collections.Counter(row["state"] for row in rows)
    print(f"    seed {SEED}: {dict(states)}, {total - len(runs)} never started")
    assert states["interrupted"] <= total // 2, "an event interrupts at most one command of each agent"


def test_agent_waits_for_a_channel_that_it_may_not_create(world):
    rules = f'[peer "sub"]\nkey = {world.id("sub")}\n[peer "pub"]\nkey = {world.id("pub")}\n' \
            '[channel "cmd"]\nread = sub\nmanage = sub\nwrite = pub\n[channel "results"]\nread = sub\nwrite = sub\n' \
            '[channel "foreign"]\nread = sub\nwrite = sub\n'
    relay = world.relay("-c", world.write("relay.conf", depots.DISK + rules), allow=())
    options = ("--exec", "cat", "--results", "results", "-n", "1")
    assert "channel_not_found" in world.sub(relay.uri, "cmd", *options).ends(lib.REFUSED)[1]
    assert "manage" in world.sub(relay.uri, "foreign", *options).ends(lib.REFUSED)[1]
    assert "forbidden" in world.sub(relay.uri, "foreign", "--exec", "cat", "--results", "other").ends(lib.REFUSED)[1]
    agent = world.sub(relay.uri, "cmd", *options, "--wait-for-channel", "-v")
    agent.err.wait_for("session_started")
    world.pub(relay.uri, "cmd", "hello").succeeds()
    assert agent.ends(lib.OK)[0] == b"hello"


def test_mistakes_in_the_options_are_named(world):
    uri = world.relay("--accept", "owner").uri
    world.twofold("pub", uri, "cmd/car7", "stop").succeeds()
    agent = ("sub", uri, "cmd", "--exec", "true", "--results")
    view = ("cat", uri, "cmd/*", "--results")
    lib.check_rows(world, [
        (("sub", uri, "cmd", "--results", "r"), lib.USAGE, "needs --exec"),
        (("sub", uri, "cmd/*", "--exec", "true", "--results", "r"), lib.USAGE, "one channel"),
        ((*agent, "cmd"), lib.USAGE, "another channel"),
        ((*agent, "ops/*"), lib.USAGE, "ops/*"),
        ((*agent, "r", "--from", "new"), lib.USAGE, "--from"),
        ((*agent, "r", "--durable", "a", "--forget"), lib.USAGE, "--forget"),
        ((*view, "ops/car7/results"), lib.USAGE, "one *"),
        ((*view, "ops/*/*"), lib.USAGE, "one *"),
        ((*view, RESULTS, "--raw"), lib.USAGE, "--raw"),
        (("cat", uri, "cmd/car?", "--results", RESULTS), lib.USAGE, "one *"),
        (("cat", uri, "none", "--results", RESULTS), lib.REFUSED, "channel_not_found")])
    assert "no readable channel matches opz/*/results" in world.twofold(*view, "opz/*/results").ends(lib.OK)[1]
    assert "matches cmb/*" in world.twofold("cat", uri, "cmb/*", "--results", RESULTS).ends(lib.OK)[1]


def on_both_stores(check):
    check.__name__ = check.__name__.removeprefix("check_")
    depots.on_both_stores(check)


on_both_stores(check_all_is_for_the_vehicles_that_had_enrolled)
on_both_stores(check_no_command_runs_twice_through_kills_and_two_agents)

if __name__ == "__main__":
    lib.main(globals())
