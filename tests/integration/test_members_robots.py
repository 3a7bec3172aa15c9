"""A group with the file of `twofold example robot`: calls, lent objects, video, live data and clones."""
# sanitizers only in: all
import glob
import shutil
import signal
import subprocess

import lib
import manual
from group_site import Member, on_site, wait_connected
from lib import OK, REFUSED, until

# Lends a new object for each call of `borrow`, and reports each drop. `soft` and `hard` revoke the last one.
OWNER = """import twofold
loans = []
def desk(method, body):
    if method == "borrow":
        loans.append(node.export(lambda method, _: method, on_drop=lambda: print("dropped", body.decode(), flush=True)))
        return loans[-1]
    if method == "call_back":
        with twofold.references(body)[0] as callback:
            return callback.call("ring")
    loans[-1].revoke("taken_back", method, hard=method == "hard")
with twofold.connect("local") as node, node.serve("api/desk", desk) as server:
    print(flush=True)
    server.wait()
"""
BORROWER = """import sys, threading, twofold
desk = sys.argv[1] + "/api/desk"
with twofold.connect("local") as node:
    with node.call(desk, "borrow", "returned") as loan:
        assert loan.call("unlock") == b"unlock"
    for way in "soft", "hard":
        with node.call(desk, "borrow", way) as loan:
            node.call(desk, way)
            try:
                sys.exit(loan.call("still usable"))
            except twofold.Refused as error:
                assert error.code == "taken_back" and loan.revoked, error
    dropped = threading.Event()
    with node.export(lambda method, _: method, on_drop=dropped.set) as callback:
        assert node.call(desk, "call_back", references=[callback]) == b"ring"
        dropped.wait()
    print("done", flush=True)
    sys.stdin.read()
"""
HOLDER = """import sys, time, twofold
with twofold.connect("local") as node, node.call(sys.argv[1] + "/api/desk", "borrow", "held") as loan:
    print(flush=True)
    while not loan.revoked:
        time.sleep(0.05)
    print(loan.revoked.code)
"""


def count_references(member):
    return member.admin.metrics()["refs"]


def start_owner(member):
    owner = member.python("-c", OWNER)
    owner.out.wait_lines(1)
    return owner


@on_site(example="robot")
def test_calls_and_udp_by_name_need_no_relay(site):
    a, b = site.add("a", "b")
    site.east.kill()
    b.start().shell(manual.block("serve local api/door")).out.wait_lines(1)
    command, answer = manual.program("b/api/door")
    for caller in a.start(), b:
        assert caller.shell(command.replace("10s", "1h")).ends(OK)[0].decode() == answer
    b.serve_echo(5004)
    a.shell(manual.block("b/video")).out.wait_lines(1)
    a.await_echo(6000).ends(OK)


@on_site(example="robot")
def test_call_needs_the_pattern_and_the_right_at_both_members(site):
    a, b = site.add("a", "b")
    b.serve_object("api/door")
    plain = site.member_file
    for member, config, words in ((a, plain.replace("call = api/*", "call = api/lamp"), "[mesh] call"),
                                  (a, '[channel "b/api/*"]\nread = none\n' + plain, "forbidden"),
                                  (b, '[channel "api/door"]\nread = any\nwrite = any\n' + plain, "forbidden")):
        assert a.client("call", "b/api/door", "open").ends(OK)[0] == b"b open\n"
        member.reload(config)
        assert words in a.client("call", "b/api/door", "open").ends(REFUSED)[1]
        member.reload(plain)


@on_site(example="robot", lan=False)
def test_call_and_udp_wait_for_a_member_that_reboots(site):
    a, b = site.add("a", "b")
    b.serve_echo(5004)
    a.client("forward", "b/video", "--listen", "127.0.0.1:6000").out.wait_lines(1)
    a.await_echo(6000).ends(OK)
    site.ip("b", "link set wwan0 down")
    early = a.client("call", "b/api/door", "early")  # a has not noticed yet
    early.err.wait_match("no answer from the member b|the member is away")
    a.wait_sees(b="away")
    late, echo = a.client("call", "b/api/door", "late"), a.await_echo(6000)
    late.err.wait_for("the member is away")
    b.start().serve_object("api/door")
    site.ip("b", "link set wwan0 up", f"route add default via 10.70.{b.number}.1")
    assert (early.ends(OK)[0], late.ends(OK)[0]) == (b"b early\n", b"b late\n")
    echo.ends(OK)


@on_site(example="robot")
def test_call_waits_for_the_server_of_a_member_that_has_just_started(site):
    a, b = site.add("a", "b")
    clocks = [member.control_clock() for member in (a, b)]
    calls = [member.start().client("call", "b/api/door", "open") for member in (a, b)]
    for call in calls:
        call.err.wait_for("unavailable")
    assert "not_found" in b.client("call", "api/door", "open").ends(REFUSED)[1]
    b.serve_object("api/door")
    assert [call.ends(OK)[0] for call in calls] == [b"b open\n"] * 2
    for clock in clocks:
        clock.passed_s += 25
    for member in a, b:
        assert "not_found" in member.client("call", "b/api/lamp", "on").ends(REFUSED)[1]


@on_site(example="robot")
def test_udp_forward_reports_each_absence_once(site):
    a, b = site.add("a", "b")
    b.serve_echo(5004)
    forward = a.client("forward", "b/video", "--listen", "127.0.0.1:6000")
    a.await_echo(6000).ends(OK)
    for stop in signal.SIGTERM, signal.SIGKILL:
        earlier = forward.err.text().count("is away")
        b.program.signal(stop)
        b.program.wait()
        echo = a.await_echo(6000)
        until(lambda: forward.err.text().count("is away") > earlier)
        a.client("call", "b/api/door", "open", "-W", "2.5").wait()  # the flow is retried every second
        assert forward.err.text().count("is away") == earlier + 1
        b.start()
        echo.ends(OK)


@on_site(example="robot")
def test_lent_object_is_dropped_and_revoked_through_two_members(site):
    a, b = site.add("a", "b")
    for lender, holder in (a, b), (b, a):
        owner = start_owner(lender)
        holder.python("-c", BORROWER, lender.name, stdin=subprocess.PIPE).out.wait_for("done")
        owner.out.wait_for("dropped returned")
        owner.out.wait_for("dropped soft")


@on_site(example="robot")
def test_removal_ends_the_references_and_flows_in_both_directions(site):
    a, = site.add("a")
    owners = [start_owner(a)]
    alone = count_references(a)
    b, = site.add("b")
    wait_connected([a, b], "lan")
    owners.append(start_owner(b))
    holders, forwards = [], []
    for member, other in (a, b), (b, a):
        holders.append(member.python("-c", HOLDER, other.name))
        holders[-1].out.wait_lines(1)
        other.serve_echo(5004)
        forwards.append(member.client("forward", other.name + "/video", "--listen", "127.0.0.1:6000"))
        member.await_echo(6000).ends(OK)
    site.east.command("peer", "rm", "b")
    for owner, holder, forward in zip(owners, holders, forwards):
        owner.out.wait_for("dropped held")
        assert holder.ends(OK)[0].split() == [b"disconnected"]
        forward.err.wait_for("/video: ")
        forward.process.terminate()
    for member in a, b:
        until(lambda: count_references(member), lambda count: count <= alone)
        member.program.process.terminate()
        member.program.ends(OK)


@on_site(example="robot")
def test_robot_that_returns_skips_old_poses(site):
    a, b = site.add("a", "b")
    a.publish("live/pose", "first")
    assert b.read("seen/a/pose", 1) == ["first"]
    b.kill()
    a.publish("live/pose", *map(str, range(2000)))
    until(lambda: a.admin.status("?match=live/pose")["channels"][0]["messages"] < 100)
    a.shell(manual.block("live/pose").replace("2s", "1h")).ends(OK)
    b.start().client("sub", "seen/*/pose", "--from", "first").out.wait_for('"x": 1.5')
    assert b.admin.status()["totals"]["accepted"] < 100
    assert "has missed" not in str(b.group()["warnings"])


@on_site(example="robot")
def test_clone_connects_to_nobody_and_gives_the_remedy(site):
    a, b = site.add("a", "b")
    until(lambda: glob.glob("name-" + "?" * 16, root_dir=b.data))  # a longer name is the temporary file of a write
    b.kill()
    clone = Member(site, "d")
    shutil.copytree(b.data, clone.data, ignore=shutil.ignore_patterns("*.sock"))
    clone.config += '[bridge "cloud"]\nbroker = mqtt://127.0.0.1:1883\npull = cmd/#\n[mqtt]\naddress = 127.0.0.1:0\n'
    sent = clone.count_packets("oifname != lo")
    a.publish("to/b", "command")
    clone.start().publish("notes", "local")
    assert clone.read("notes", 1) == ["local"]
    remedy = "if the data directory is a copy, delete it; otherwise set [node] name to b"
    assert remedy in clone.command("status") and remedy in clone.client("members").ends(OK)[0].decode()
    assert "renamed" in clone.admin.status()["bridges"][0]["reason"]
    assert b.start().read("inbox/a", 1) == ["command"]

    clone.kill()
    clone.serve_greeting(7420)
    clone.twofold("relay", "-c", site.world.path("d.conf"), "--data", clone.data, "--name", "d",
                  "--print-uri").err.wait_for("event=fallback")
    status = clone.admin.status()
    assert status["fallback"]["using"] == "lifeline.conf" and remedy in status["enrollments"][0]["reason"]
    assert sent() == 0


@on_site()
def test_copy_of_a_member_pulls_nothing_but_serves_logins(site):
    a, b = site.add("a", "b")
    a.publish("to/b", "one")
    assert b.read("inbox/a", 1) == ["one"]
    b.kill()
    clone = Member(site, "d")
    shutil.copytree(b.data, clone.data, ignore=shutil.ignore_patterns("*.sock"))
    clone.config += '[bridge "cloud"]\nbroker = mqtt://127.0.0.1:1883\npull = cmd/#\n[mqtt]\naddress = 127.0.0.1:0\n'
    a.publish("to/b", "two")
    clone.serve_greeting(22)
    clone.start().publish("all/chat", "from the copy")
    until(lambda: a.client("forward", "b/ssh").out.wait_end() == b"hello\n")
    assert a.read("from/b/chat", 1) == ["from the copy"]
    bridges = clone.admin.status()["bridges"]
    assert [("renamed" in row["reason"], row["channel_count"]) for row in bridges] == [(True, 0)] * 2, bridges
    assert "set [node] name = b" in clone.group()["reason"]
    clone.kill()
    assert b.start().read("inbox/a", 2) == ["one", "two"]


@on_site(example="robot")
def test_renamed_robot_returns_after_a_reload(site):
    a, b = site.add("a", "b")
    b.kill()
    b.program = b.twofold("relay", "-c", site.world.write("b.conf", b.config + "[node]\nname = rover\n"),
                          "--data", b.data, "--print-uri")
    b.program.out.wait_lines(1)
    renamed = site.member_file + "[node]\nname = rover\n"
    for remedy in renamed.replace("name = rover", "name = b"), renamed.replace("on_rename = stop", "on_rename = warn"):
        b.reload(renamed)
        assert "connects to nobody" in b.group()["reason"]
        a.wait_sees(b="away")
        b.reload(remedy)
        site.check_all_directions(a, b)
    assert "warning: this node was renamed to rover" in b.command("status")


@lib.long
@on_site(example="robot")
def test_video_of_the_manual_arrives_whole(site):
    def frames(name):
        lines = a.shell(f"ffmpeg -loglevel quiet -i {name} -f framemd5 -").out.wait_end().splitlines()
        return [line.split()[-1] for line in lines if not line.startswith(b"#")]

    if not shutil.which("ffmpeg"):
        raise lib.Skip("ffmpeg is not installed")
    a, b = site.add("a", "b")
    wait_connected([a, b], "lan")
    b.drop_from_lan("numgen random mod 50 0")
    a.shell("ffmpeg -f lavfi -i testsrc2=size=320x180:duration=10 -c:v libx264 -preset ultrafast clip.mp4").ends(OK)
    whole = "&tlpktdrop=0&connect_timeout=60000'"  # a busy machine must not make SRT give up
    receiver = b.shell(manual.block("received.ts").replace("listener'", "listener" + whole))
    a.shell(manual.block("b/video")).out.wait_lines(1)
    a.shell(manual.block("clip.mp4").replace("=5'", "=5" + whole)).ends(OK)
    receiver.wait()
    assert frames("received.ts")[:200] == frames("clip.mp4")[:200] != []  # the receiver discards its buffer at the end


@on_site(example="robot")
def test_member_pulls_into_a_channel_that_nobody_may_write(site):
    a, b = site.add("a", "b")
    b.reload(b.config.replace('[channel "*"]\n', '[channel "*"]\nwrite = none\n'))
    a.publish("all/news", "hello")
    assert b.client("sub", "from/*", "--from", "first", "-n", "1", "-H").ends(OK)[0] == b"from/a/news\thello\n"
    assert "add a [channel] section" in b.client("pub", "from/a/news", "forged").ends(REFUSED)[1]


lib.main(globals())
