"""The spool of Python and C: many channels, short jobs, forks, and the manual's sensors."""
# sanitizers only in: all
import fcntl
import os
import shutil
import signal
import subprocess
from pathlib import Path

import lib
import machine
import manual
import python_package
import reloading
from blocking import connect, stored
from depots import DISK
from spool_cases import feed

BUILD = Path(os.environ["TF_BUILD"]).resolve()
SPOOLS = (), ("out",)


def start_relay(world, earlier=None):
    relay = world.relay("--accept", "any", allow=(), listen=earlier.address if earlier else "127.0.0.1:0")
    world.env["TWOFOLD_URI"] = relay.uri + "?redial-max=1s"
    return relay


def stopped_relay(world):
    relay = start_relay(world)
    relay.kill()
    return relay


def python(world, text):
    return python_package.start(world, "-uc", "import os, twofold\n" + text, stdin=subprocess.PIPE)


def start_c(world, source, *arguments):
    binary = world.path(Path(source).stem)
    if not os.path.exists(binary):
        cache = (BUILD / "CMakeCache.txt").read_text()
        flags = ["-fsanitize=address,undefined"] * ("TF_SANITIZE:BOOL=ON" in cache)
        subprocess.run(["cc", *flags, source, "-o", binary, f"-I{BUILD}/include", f"-L{BUILD}", f"-Wl,-rpath,{BUILD}",
                        "-ltwofold"], check=True)
    world.programs.append(lib.Program([binary, *arguments], subprocess.PIPE, world.env, world.folder))
    return world.programs[-1]


def forking(world, *arguments):
    program = start_c(world, Path(__file__).with_name("programs") / "forking.c", *arguments)
    program.out.wait_for("waiting")
    return program


def await_stored(world, relay, count, channel="c"):
    world.sub(relay.uri, channel, "--from", "first", "-n", str(count)).ends(lib.OK)


def test_many_channels_outlast_an_outage_beside_refused_ones(world):
    count = 340 if lib.QUICK else 2000
    rights = reloading.OPEN + '[channel "no/*"]\nread = any\n{}[channel "*"]\nread = any\nwrite = any\n'
    relay = reloading.Relay(world, "relay", rights.format(""))
    relay.program.kill()
    world.env["TWOFOLD_URI"] = relay.uri + "?redial-max=1s"
    start = f"""import resource
resource.setrlimit(resource.RLIMIT_NOFILE, (512, 512))
relay = twofold.connect(spool="out")
names = [f"{{'no' if n < 300 else 'yes'}}/{{n}}" for n in range({count})]
"""
    program = python(world, start + "[relay.publish(name, body) for body in 'ab' for name in names]\ninput('done')")
    program.out.wait_for("done")
    for name in "no/0", f"yes/{count - 1}":  # without descriptors, and with them
        for spool in "out", f"out/{name.replace('/', '+')}.spool":
            assert "in use" in world.twofold("pub", name, "--spool", spool).ends(lib.NEGATIVE)[1]
    assert sum(path.stat().st_size for path in Path(world.path("out")).rglob("*")) < count * 50000
    relay.start()
    await_stored(world, relay, 2 * (count - 300), "yes/*")
    program.kill()
    relay.reload(rights.format("write = any\n"))
    python(world, start + "relay.flush()").ends(lib.OK)
    rows = world.twofold("cat", "*/*", "-H").succeeds().decode().splitlines()
    assert sorted(rows, key=lambda row: int(row.split("/")[1].split()[0])) == [
        f"{'no' if n < 300 else 'yes'}/{n}\t{body}" for n in range(count) for body in "ab"]


def test_channels_that_avoid_a_metered_uplink_give_up_their_turns_and_stay_off_it(world):
    relay = stopped_relay(world)
    client = connect(world, relay.uri + "?uplinks=lo&metered=lo&redial-max=1s", "spool", "out")
    for number in range(260 if lib.QUICK else 1100):
        client.do("publish", f"bulk/{number}", "a", "metered", "no")
    client.do("publish", "bulk/0", "b")
    client.do("publish", "c", "alarm")
    relay = start_relay(world, relay)
    await_stored(world, relay, 1)
    assert world.twofold("cat", "bulk/*").ends(lib.OK)[0] == b""
    assert Path(world.path("out/bulk+0.spool/traffic")).read_text() == "0 1\n"


@lib.long
def test_publishes_wait_while_all_channels_together_are_full(world):
    relay = stopped_relay(world)
    client = connect(world, world.env["TWOFOLD_URI"], "spool", "out", "spool_size", "4MiB")
    errors = [client.do("publish", f"c/{n}", "@1000000", timeout=0, error=None)["error"] for n in range(280)]
    assert set(errors[:256]) == {""} and set(errors[270:]) == {"timeout"}
    client.start("publish", "c", "waits")
    start_relay(world, relay)
    client.outcome()


def test_first_message_of_a_channel_needs_no_round_trip_late_in_a_session(world):
    relay = start_relay(world)
    link = world.forwarder(relay)
    client = connect(world, relay.uri_via(link), "routes", "stream")
    for number in range(30):  # together more than may be pipelined at once
        client.do("publish", f"early/{number}", "@1000")
    link.command("stream stall down")
    client.do("publish", "c", "@1000", timeout=0)
    await_stored(world, relay, 1)


def test_directories_of_idle_channels_beyond_the_newest_64_are_removed(world):
    relay = start_relay(world)
    clock = machine.control(world)
    client = connect(world, relay.uri, "spool", "out")
    for channel, body in ("c", "a"), ("refused", "a"), ("refused", "conflict"):
        client.do("publish", channel, body, "id", "same")
    client.do("flush", error="client_id_conflict")
    client.do("list")
    assert os.path.exists(world.path("out/c.spool"))
    for number in range(64):
        client.do("publish", f"newer{number}", "x")
    client.do("flush")
    client.do("trim", "newer0", 1)  # a round trip, during which the last channels count as empty
    clock.passed_s += 601
    client.do("publish", "other", "x")
    kept = {"lock", "other.spool", "refused.spool", *(f"newer{number}.spool" for number in range(64))}
    lib.until(lambda: set(os.listdir(world.path("out"))) == kept)
    client.do("publish", "c", "b")
    client.finish()
    assert stored(world, relay, "c") == ["a", "b"]


def test_quiet_channel_outlasts_a_power_cut_that_sets_the_clock_back(world):
    """One channel was last used by an earlier run, and one over ten minutes ago."""
    rules = '[channel "*"]\nread = any\nwrite = any\ndedup_age = 1d\n'
    relay = world.relay("-c", world.write("relay.conf", DISK + rules), "--accept", "any", allow=())
    link = world.forwarder(relay)
    clock = machine.control(world)
    channels = "earlier", "idle"
    for channel in channels:
        world.pub(relay.uri, channel, "old").succeeds()
        world.twofold("channel", "forget-keys", relay.uri, channel).succeeds()
    client = connect(world, relay.uri, "spool", "out")
    client.do("publish", "earlier", "test")
    client.finish()
    client = connect(world, relay.uri_via(link), "spool", "out", "routes", "stream")
    client.do("publish", "idle", "test")
    client.do("flush")
    client.do("list")
    clock.passed_s += 601
    client.do("publish", "busy", "x")
    client.do("flush")
    link.command("stream stall up")
    for channel in channels:
        client.do("publish", channel, "alarm")
    client.kill()
    clock.stepped_s -= 600
    connect(world, relay.uri, "spool", "out").do("flush")
    for channel in channels:
        assert stored(world, relay, channel) == ["old", "test", "alarm"]


def test_channels_of_earlier_runs_give_way_on_a_small_disk(world):
    relay = start_relay(world)
    with machine.small_disk(world, "128k"):
        for number in range(12):
            client = connect(world, relay.uri, "spool", "disk/out")
            client.do("publish", f"c/{number}", "x")
            client.finish()
    assert stored(world, relay, "c/*") == ["x"] * 12


def test_empty_channels_give_way_on_a_small_disk(world):
    relay = start_relay(world)
    with machine.small_disk(world, "128k"):
        client = connect(world, relay.uri, "spool", "disk/out")
        for number in range(12):
            client.do("publish", f"c/{number}", "x")
            client.do("flush")
        client.finish()
    assert stored(world, relay, "c/*") == ["x"] * 12


def test_reserves_give_way_to_more_channels_on_a_small_disk(world):
    relay = stopped_relay(world)
    with machine.small_disk(world, "1200k"):
        client = connect(world, world.env["TWOFOLD_URI"], "spool", "disk/out")
        for number in range(30):
            client.do("publish", f"c/{number}", "x", "priority", "low", timeout=0)
        relay = start_relay(world, relay)
        client.finish()
    assert stored(world, relay, "c/*") == ["x"] * 30


def test_channel_without_a_reserve_waits_for_acks_on_a_full_disk(world):
    relay = start_relay(world)
    with machine.small_disk(world, "128k"):
        client = connect(world, relay.uri, "spool", "disk/out")
        client.do("publish", "c", "x")
        client.do("flush")
        machine.fill_disk(world)
        for _ in range(79):  # they fill the first segment three times
            client.do("publish", "c", "x")
        client.finish()
    assert stored(world, relay, "c") == ["x"] * 80


def test_next_run_uses_the_reserve_and_then_reports_the_full_disk(world):
    relay = stopped_relay(world)
    with machine.small_disk(world, "1m"):
        client = connect(world, relay.uri, "spool", "disk/out")
        client.do("publish", "c", "x")
        client.kill()
        machine.fill_disk(world)
        client = connect(world, relay.uri, "spool", "disk/out")
        errors = [client.do("publish", "c", "@100000", timeout=0, error=None)["error"] for _ in range(5)]
        client.kill()
    assert errors == [""] * 4 + ["store_full"]


def count_syncs(disk, start, status=lib.OK):
    disk.syncs = 0
    start().ends(status)
    return disk.syncs


def test_job_with_one_message_makes_five_syncs(world):
    relay = start_relay(world)
    disk = machine.control(world)
    env = {"LD_PRELOAD": python_package.environment()["LD_PRELOAD"] + " " + world.env["LD_PRELOAD"]}
    text = "import twofold\nwith twofold.connect(spool='out') as relay: relay.publish('python', 'x')"
    jobs = {"shell": lambda: world.pub(relay.uri, "shell", "x", "--spool", "shell"),
            "python": lambda: python_package.start(world, "-c", text, env=env)}
    for channel, job in jobs.items():
        counts = [count_syncs(disk, job) for _ in range(4)]
        assert all(0 < count <= 5 for count in counts[1:]), (channel, counts)
        assert stored(world, relay, channel) == ["x"] * 4


def test_job_syncs_the_priority_that_an_earlier_one_has_saved(world):
    relay = stopped_relay(world)
    disk = machine.control(world)

    def count_second_job(spool, *flags):
        def job():
            return world.pub(relay.uri, "c", "x", "--spool", spool, "--connect-timeout", "50ms", *flags)
        job().ends(lib.UNREACHABLE)
        return count_syncs(disk, job, lib.UNREACHABLE)

    assert count_second_job("low", "--priority", "low") == count_second_job("normal") + 1


def test_reserve_of_the_last_run_gives_way_to_another_channel(world):
    start_relay(world)
    for channel in "first", "second":
        python(world, f"with twofold.connect(spool='out') as relay: relay.publish('{channel}', 'x')").ends(lib.OK)
    assert [len(os.listdir(world.path(f"out/{channel}.spool/log"))) for channel in ("first", "second")] == [0, 3]


def test_own_channel_of_a_job_goes_before_those_of_earlier_runs(world):
    relay = stopped_relay(world)
    client = connect(world, relay.uri, "spool", "out")
    for number in range(20):
        client.do("publish", f"old/{number}", "x")
    client.kill()
    client = connect(world, world.env["TWOFOLD_URI"], "spool", "out")
    client.do("publish", "new", "x")
    start_relay(world, relay)
    client.do("flush")
    assert client.do("list")["channel"] == "new"  # in the order of their creation


def test_python_child_waits_for_the_spool_of_its_exiting_parent(world):
    relay = stopped_relay(world)
    program = python(world, """relay = twofold.connect(spool="out")
relay.publish("c", "a")
import atexit
exiting, announce = os.pipe()
if os.fork():
    atexit.register(os.write, announce, b"x")
    raise SystemExit
os.read(exiting, 1)
print(relay.publish("c", "b").seq)
relay.flush()""")
    program.out.wait_lines(1)
    relay = start_relay(world, relay)
    program.ends(lib.OK)
    assert stored(world, relay, "c") == ["a", "b"]


def test_python_worker_does_not_wait_for_the_spool_of_a_running_parent(world):
    start_relay(world)
    program = python(world, """import time
relay = twofold.connect(spool="out")
if os.fork():
    raise SystemExit(os.wait()[1])
pauses, sleep = [], time.sleep
time.sleep = lambda seconds: (pauses.append(seconds), sleep(seconds))
try:
    relay.publish("c", "a")
except twofold.Invalid as error:
    print(sum(pauses), error)""")
    waited, error = program.ends(lib.OK)[0].split(maxsplit=1)
    assert float(waited) < 1 and b"in use" in error


def test_draining_the_wrong_channel_names_the_right_one_and_keeps_its_messages(world):
    relay = stopped_relay(world)
    client = connect(world, relay.uri, "spool", "out")
    client.do("publish", "car/1", "a")
    client.kill()
    relay = start_relay(world, relay)
    assert "also wait for channel 'car/1'" in world.pub(relay.uri, "typo", "--spool", "out").ends(lib.OK)[1]
    world.pub(relay.uri, "car/1", "--spool", "out").succeeds()
    assert stored(world, relay, "car/1") == ["a"] and stored(world, relay, "typo") == []


def test_spool_leaves_the_lock_and_the_folders_of_a_script_alone(world):
    relay = start_relay(world)
    os.makedirs(world.path("app/removed"))
    with open(world.path("app/lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        world.twofold("pub", "c", "a", "--spool", "app/c.spool").ends(lib.OK)
    python(world, "twofold.connect(spool='app').close()").ends(lib.OK)
    assert sorted(os.listdir(world.path("app"))) == ["c.spool", "lock", "removed"]
    assert stored(world, relay, "c") == ["a"]


def test_channel_does_not_take_over_the_directory_of_another_spelling(world):
    relay = start_relay(world)
    world.twofold("pub", "Door", "a", "--spool", "out/Door.spool").ends(lib.OK)
    os.symlink("Door.spool", world.path("out/door.spool"))  # as on exFAT
    os.symlink("lock", world.path("out/LOCK"))
    assert "ignores letter case" in world.pub(relay.uri, "door", "b", "--spool", "out").ends(lib.USAGE)[1]


def test_spool_is_sent_from_a_full_btrfs(world):
    if not shutil.which("mkfs.btrfs"):
        raise lib.Skip("btrfs-progs is not installed")
    os.truncate(world.write("image", ""), 120 << 20)
    subprocess.run(["mkfs.btrfs", "-q", world.path("image")], check=True, capture_output=True)
    relay = stopped_relay(world)
    with machine.mounted(world, "-o", "loop", world.path("image")):
        python(world, "twofold.connect(spool='disk/out').publish('c', 'a')").ends(lib.OK)
        machine.fill_disk(world)
        relay = start_relay(world, relay)
        python(world, "twofold.connect(spool='disk/out').flush()").ends(lib.OK)
    assert stored(world, relay, "c") == ["a"]


def test_client_goes_on_after_its_disk_has_failed(world):
    relay = stopped_relay(world)
    program = python(world, """import resource
relay = twofold.connect(spool="out")
relay.publish("c", "a")
limits = resource.getrlimit(resource.RLIMIT_FSIZE)
resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
for action in [lambda: relay.publish("c", "failed")] * 2 + [relay.flush]:
    try:
        action()
    except twofold.Error as error:
        print(error.code, error.sent, error)
resource.setrlimit(resource.RLIMIT_FSIZE, limits)
relay.publish("c", "b")
input()""")
    program.out.wait_lines(2)
    assert program.out.text().startswith("io True")
    relay = start_relay(world, relay)
    program.out.wait_for("cannot write to the spool")
    await_stored(world, relay, 2)
    assert stored(world, relay, "c") == ["a", "b"]


def test_publish_whose_sync_has_failed_can_be_retried_with_its_id(world):
    relay = stopped_relay(world)
    disk = machine.control(world)
    client = connect(world, world.env["TWOFOLD_URI"], "spool", "out")
    client.do("publish", "c", "a")
    disk.fails_syncs = 1
    client_id = client.do("publish", "c", "b", error="io")["client_id"]
    disk.fails_syncs = 0
    client.do("publish", "c", "b", "id", client_id)
    relay = start_relay(world, relay)
    client.do("flush")
    assert stored(world, relay, "c") == ["a", "b"]


def test_sensors_of_the_manual_send_what_a_killed_run_has_left(world):
    relay = stopped_relay(world)
    world.twofold("remote", "add", "local", world.env["TWOFOLD_URI"]).ends(lib.OK)
    script = manual.block("# level.py")
    sensor = start_c(world, world.write("level.c", manual.block("/* level.c */")))
    lib.until(lambda: any(b"-172" in path.read_bytes()  # the end of its id, and its body
                          for path in Path(world.folder).glob("outbox/*/log/*")))
    sensor.kill()
    sensor = python(world, script)
    sensor.err.wait_for("waiting for the relay")  # so connecting takes over two seconds
    relay = start_relay(world, relay)
    sensor.ends(lib.OK)
    assert stored(world, relay, "tank/level") == ["72", "71"]


def test_spool_with_only_a_key_waits_for_the_local_relay_and_accepts_its_previous_key(world):
    relay = stopped_relay(world)
    names = "shell", "python", "asyncio"
    for name in names:
        python(world, f"r = twofold.connect(spool='{name}')\nr.publish('{name}', 'a')\nos._exit(0)").ends(lib.OK)
    world.env["TWOFOLD_URI"] = f"local:{relay.port}?redial-max=1s"
    assert "Timeout: unreachable" in python(world, "twofold.connect(spool='python', timeout=0.1)").ends(1)[1]
    programs = [world.twofold("pub", "shell", "--spool", "shell"),
                python(world, "relay = twofold.connect(spool='python')\nrelay.flush()"),
                python(world, """import asyncio, twofold.aio
async def main():
    async with twofold.aio.connect(spool="asyncio") as relay:
        await relay.flush()
asyncio.run(main())""")]
    for program in programs:
        program.err.wait_for("start the local relay")
    config = world.write("new.conf", f"[node]\nprevious_key = {world.path('relay/key')}\n")
    relay = world.relay("-c", config, "--accept", "any", allow=(), listen=relay.address, data="new")
    for name, program in zip(names, programs):
        program.ends(lib.OK)
        assert stored(world, relay, name) == ["a"]


def test_exit_warns_of_unsent_messages_and_a_run_that_only_drains_keeps_dialling(world):
    relay = stopped_relay(world)
    job = python(world, "relay = twofold.connect(spool='out')\nrelay.publish('c', 'a')")
    assert "stay in the spool for the next run: 1" in job.ends(lib.OK)[1]
    job = python(world, "twofold.connect(spool='out').close(timeout=3600)")
    job.err.wait_for("waiting for the relay")
    relay = start_relay(world, relay)
    job.ends(lib.OK)
    assert stored(world, relay, "c") == ["a"]


@lib.timed
@lib.long
def test_short_job_empties_its_spool_although_dialling_takes_longer_than_the_close(world):
    relay = start_relay(world)
    link = world.forwarder(relay, "--tcp-delay", "1500", "--udp-delay", "1500")
    world.env["TWOFOLD_URI"] = relay.uri_via(link)
    job = python(world, "with twofold.connect(spool='out') as relay:\n    relay.publish('c', 'a')")
    job.ends(lib.OK)
    unacked = world.twofold("pub", relay.uri, "c", "--spool", "out", "--json").succeeds()
    lib.check_time(not unacked, f"the job left a message: {unacked}")
    assert stored(world, relay, "c") == ["a"]


# A default close that ends only by yielding, and waiters that outlast a busy machine.
PATIENT = """from twofold import _client, _engine, _handover
_client.CLOSE_TIMEOUT = _engine.CLOSE_TIMEOUT = _engine.DefaultTimeout(3600)
_client.SHORT_JOB = _client.PATIENCE = _handover.PATIENCE = 3600
"""
JOB = "with twofold.connect(spool='out') as relay:\n    relay.publish('c', '{}')\n    print('spooled')"
ASYNC_JOB = """import asyncio, twofold.aio
async def main():
    async with twofold.aio.connect(spool='out') as relay:
        await relay.publish('c', '{}')
        print('spooled')
asyncio.run(main())"""


def start_and_await_signal(world, text):
    """Returns once the job offers the spool or waits for it."""
    def has_signalled():
        assert job.is_running(), job.err.text()
        found = subprocess.run(["grep", "-rqs", "OFDLCK", f"/proc/{job.process.pid}/fdinfo"], check=False)
        return found.returncode == 0

    job = python(world, PATIENT + text)
    lib.until(has_signalled)
    return job


def test_closing_job_yields_its_spool_to_waiting_jobs_in_order(world):
    relay = stopped_relay(world)
    holder = start_and_await_signal(world, JOB.format(1))
    holder.signal(signal.SIGSTOP)
    texts = JOB.format("killed"), ASYNC_JOB.format(2), JOB.format(3), JOB.format(4)
    killed, second, third, last = (start_and_await_signal(world, text) for text in texts)
    assert "in use" in python(world, "twofold.connect(spool='out', timeout=0.1)").ends(1)[1]
    killed.kill()
    holder.signal(signal.SIGCONT)
    for job in holder, second, third:
        job.ends(lib.OK)
    relay = start_relay(world, relay)
    last.ends(lib.OK)
    assert stored(world, relay, "c") == ["1", "2", "3", "4"]


def test_waiting_jobs_outlast_a_killed_holder_and_a_silent_relay(world):
    relay = start_relay(world)
    relay.signal(signal.SIGSTOP)
    holder = start_and_await_signal(world, JOB.format(1))
    holder.signal(signal.SIGSTOP)
    second = start_and_await_signal(world, JOB.format(2))
    last = start_and_await_signal(world, JOB.format(3))
    holder.kill()
    second.ends(lib.OK)
    relay.signal(signal.SIGCONT)
    last.ends(lib.OK)
    assert stored(world, relay, "c") == ["1", "2", "3"]


def test_connected_job_yields_its_spool_before_the_timeout_of_a_waiter(world):
    start_relay(world)
    world.env["TWOFOLD_URI"] += "&uplinks=lo&metered=lo"
    holder = start_and_await_signal(world, """_handover.URGENT = 100
with twofold.connect(spool="out") as relay:
    relay.channels()
    relay.publish("c", "held", metered=False)""")
    python(world, PATIENT + "twofold.connect(spool='out', timeout=100).close(0)").ends(lib.OK)
    holder.ends(lib.OK)


def test_job_does_not_wait_for_a_running_holder_or_an_explicit_timeout(world):
    stopped_relay(world)
    for ending in "input()", "relay.close(timeout=3600)":
        holder = python(world, "relay = twofold.connect(spool='out')\nrelay.publish('c', 'a')\nprint()\n" + ending)
        holder.out.wait_lines(1)
        assert "in use" in python(world, "import time\ndel time.sleep\n" + JOB.format("b")).ends(1)[1]
        assert holder.is_running()
        holder.kill()


@lib.timed
@lib.long
def test_frequent_jobs_send_over_a_link_whose_handshake_outlasts_their_interval(world):
    relay = start_relay(world)
    link = world.forwarder(relay, "--tcp-delay", "600", "--udp-delay", "600")
    world.env["TWOFOLD_URI"] = relay.uri_via(link)
    world.pub(relay.uri, "c", "0").succeeds()
    first = start_and_await_signal(world, JOB.format(1))
    second = start_and_await_signal(world, JOB.format(2))
    first.ends(lib.OK)
    lib.check_time("1" in stored(world, relay, "c"), "the first job gave up its handshake")
    second.ends(lib.OK)
    assert stored(world, relay, "c") == ["0", "1", "2"]


def test_close_without_a_timeout_ends_in_an_outage_and_sends_otherwise(world):
    relay = stopped_relay(world)
    job = "relay = twofold.connect(spool='out')\nrelay.publish('c', 'a')\nrelay.close(timeout=None)"
    python(world, "twofold._engine.CLOSE_TIMEOUT = twofold._engine.SLOWEST_DIAL = 0.1\n" + job).ends(lib.OK)
    relay = start_relay(world, relay)
    python(world, job).ends(lib.OK)
    assert stored(world, relay, "c") == ["a", "a"]


def test_python_workers_hold_no_lock_and_a_child_finds_a_relative_spool(world):
    relay = stopped_relay(world)
    os.mkdir(world.path("elsewhere"))
    program = python(world, """import multiprocessing
relay = twofold.connect(spool="out")
relay.publish("c", "a")
with multiprocessing.get_context("fork").Pool(2):
    relay.close(timeout=0)
    relay = twofold.connect(spool="out")
if os.fork():
    os._exit(0)
os.chdir("elsewhere")
input("waiting")
relay.publish("c", "b")
relay.flush()
print("flushed")""")
    program.out.wait_for("waiting")
    program.process.wait()
    relay = start_relay(world, relay)
    feed(program, b"\n")
    program.out.wait_for("flushed")
    assert stored(world, relay, "c") == ["a", "b"] and os.listdir(world.path("elsewhere")) == []


def test_c_client_keeps_sending_beside_a_helper_and_as_a_daemon(world):
    relay = start_relay(world)
    for count, arguments in enumerate([("helper",), ("daemon",), ("helper", "out"), ("daemon", "out")], 1):
        relay.kill()
        program = forking(world, *arguments)
        relay = start_relay(world, relay)
        await_stored(world, relay, count)
        program.process.kill()  # the child lives on, and a helper must not hold the lock
        program.process.wait()
    assert "in use" in world.twofold("pub", "c", "--spool", "out").ends(lib.NEGATIVE)[1]
    assert stored(world, relay, "c") == ["1"] * 4


def test_daemons_that_fork_right_after_connecting_all_send(world):
    """With so many at once, some fork before the scheduler has run their new thread."""
    relay = start_relay(world)
    source = Path(__file__).with_name("programs") / "forking.c"
    for count in range(12, 97, 12):
        daemons = [start_c(world, source, "daemon") for _ in range(12)]
        await_stored(world, relay, count)
        for daemon in daemons:
            daemon.process.stdin.close()


def test_child_takes_over_after_its_parent_has_resumed(world):
    for spool in SPOOLS:
        relay = world.relay("--accept", "any", allow=(), data=f"relay{len(spool)}")
        link = world.forwarder(relay)
        world.env["TWOFOLD_URI"] = relay.uri_via(link) + "?redial-max=1s"
        program = forking(world, "late", *spool)
        for route in "stream", "datagram":
            link.command(route + " cut")
        feed(program, b"\n")
        program.out.wait_for("waiting", 2)
        for route in "stream", "datagram":
            link.command(route + " heal")
        await_stored(world, relay, 1)
        feed(program, b"\n")
        assert program.succeeds().split()[2:] == [b"1", b"2"]
        assert stored(world, relay, "c") == ["1", "2", "3"]


def test_child_fails_while_another_process_has_its_spool(world):
    relay = start_relay(world)
    program = forking(world, "helper", "out")
    program.process.kill()
    program.process.wait()
    other = world.twofold("pub", "c", "--spool", "out", stdin=subprocess.PIPE)
    feed(other, b"other\n")
    await_stored(world, relay, 2)
    feed(program, b"\n")
    program.err.wait_for("in use")
    assert stored(world, relay, "c") == ["1", "other"]


def privileged(world, steps):
    if os.geteuid() != 0 or Path("/proc/self/uid_map").read_text().split()[2] == "1":
        raise lib.Skip("needs root and a second user")
    os.makedirs(world.path("jail"), exist_ok=True)
    return start_c(world, Path(__file__).with_name("programs") / "forking.c", "steps", "out", *steps.split())


def await_unlocked(world):
    for name in "out/lock", "out/c.spool/lock":
        lib.until(lambda: subprocess.run(["flock", "-n", world.path(name), "true"]).returncode == 0)


def test_daemon_keeps_its_spool_after_it_drops_privileges(world):
    relay = stopped_relay(world)
    orders = ("daemon setuid", "setuid daemon", "daemon chroot", "chroot daemon", "chroot setuid daemon daemon",
              "daemon seteuid")
    for order in orders:
        program = privileged(world, f"1 {order} 29 line")  # more than the first segment holds
        program.out.wait_for("waiting")
        assert "in use" in world.twofold("pub", "c", "--spool", "out").ends(lib.NEGATIVE)[1]
        feed(program, b"\n")
        await_unlocked(world)
    relay = start_relay(world, relay)
    world.twofold("pub", "c", "--spool", "out").ends(lib.OK)
    assert stored(world, relay, "c") == [str(n) for n in range(1, 31)] * len(orders)


def test_channel_that_is_opened_after_chroot_uses_the_same_spool(world):
    relay = stopped_relay(world)
    for steps in "chroot 2", "1 chroot child 2":
        privileged(world, steps).ends(lib.OK)
    assert os.listdir(world.path("jail")) == []
    relay = start_relay(world, relay)
    world.twofold("pub", "c", "--spool", "out").ends(lib.OK)
    assert stored(world, relay, "c") == ["1", "2", "1", "2", "3"]


def test_new_channel_uses_the_path_of_a_removed_or_replaced_spool(world):
    relay = stopped_relay(world)
    changes = {"a": "rm -r a", "b": "mv b b.old", "c": "mv c c.old && mkdir c"}
    for name, change in changes.items():
        client = connect(world, relay.uri, "spool", name)
        client.do("publish", "earlier", "1")
        subprocess.run(change, shell=True, cwd=world.folder, check=True)
        client.do("publish", "earlier", "2", "priority", "high")
        client.do("publish", "c", name)
        client.kill()
    relay = start_relay(world, relay)
    for name in changes:
        world.pub(relay.uri, "c", "--spool", name).ends(lib.OK)
    assert stored(world, relay, "c") == list(changes)


def test_child_without_privileges_continues_after_its_parent_has_sent(world):
    relay = stopped_relay(world)
    program = privileged(world, "1 setuid child line 1 flush")
    program.out.wait_for("waiting")
    relay = start_relay(world, relay)
    await_stored(world, relay, 1)
    feed(program, b"\n")
    program.ends(lib.OK)
    assert stored(world, relay, "c") == ["1", "2"]


def test_idle_channel_stays_open_without_privileges(world):
    relay = start_relay(world)
    clock = machine.control(world)
    program = privileged(world, "1 flush setuid line flush 1 flush")
    program.out.wait_for("waiting")
    clock.passed_s += 601
    feed(program, b"\n")
    program.ends(lib.OK)
    assert stored(world, relay, "c") == ["1", "2"]


def test_idle_channel_of_root_does_not_block_a_run_that_drops_privileges(world):
    relay = start_relay(world)
    for owner, mode in (65534, 0o700), (0, 0o777):
        privileged(world, "1").ends(lib.OK)
        world.twofold("pub", "c", "--spool", "out").ends(lib.OK)
        os.chown(world.path("out"), owner, -1)
        os.chmod(world.path("out"), mode)
        privileged(world, "setuid 1 flush").ends(lib.OK)
        shutil.rmtree(world.path("out"))
    assert stored(world, relay, "c") == ["1"] * 4


def test_worker_without_privileges_holds_no_lock(world):
    stopped_relay(world)
    for steps in "setuid", "chroot daemon 1", "daemon 1 setuid":
        privileged(world, f"1 {steps} worker").out.wait_for("done")
        await_unlocked(world)


def test_child_continues_a_node_with_a_spool_while_its_parent_waits(world):
    relay = start_relay(world)
    program = forking(world, "node", "out")
    assert "in use" in world.twofold("pub", "c", "--spool", "out").ends(lib.NEGATIVE)[1]
    feed(program, b"\n")
    assert program.succeeds().split() == [b"waiting", b"1", b"2"]
    assert stored(world, relay, "c") == ["1", "2"]


lib.main(globals())
