"""O6, O10: subscribers of a store that was put back to an earlier state."""
import shutil
import signal

import lib
from machine import channel, stop


def send(world, relay, word, count, *options):
    lines = [f"{word}{number}" for number in range(1, count + 1)]
    world.pub(relay.uri, "c", *options, stdin="".join(line + "\n" for line in lines).encode()).succeeds()
    return lines


def snapshot(world):
    relay = world.relay()
    channel(world, relay, "create", "c").succeeds()
    stop(relay)
    shutil.copytree(world.path("relay"), world.path("copy"))
    return world.relay()


def replace_unseen(world, relay, sub, data, count):
    """While the subscriber is frozen, another relay takes over and stores `count` messages."""
    sub.signal(signal.SIGSTOP)
    relay.kill()
    relay = world.relay(listen=relay.address, data=data)
    new = send(world, relay, "new", count)
    sub.signal(signal.SIGCONT)
    return relay, new


def check_rollback(world, count, *options):
    relay = snapshot(world)
    old = send(world, relay, "old", 3)
    sub = world.sub(relay.uri, "c", "--from", "first", *options)
    sub.out.wait_lines(3)
    relay, new = replace_unseen(world, relay, sub, "copy", count)
    relay.err.wait_for("event=history_changed")
    sub.err.wait_for("epoch")
    sub.out.wait_for(new[-1])
    assert sub.out.text().split() == old + new


def test_o6_head_has_passed_the_subscriber(world):
    check_rollback(world, 5)


def test_o6_head_is_behind_the_subscriber(world):
    check_rollback(world, 1)


def test_o6_head_is_level_with_a_durable_subscriber(world):
    check_rollback(world, 3, "--durable", "d")


def test_o6_verify_fails_also_before_the_first_message(world):
    relay = snapshot(world)
    send(world, relay, "old", 3)
    sub = world.sub(relay.uri, "c", "--verify", "--from", "9", "-n", "1")
    sub.err.wait_for("head")
    replace_unseen(world, relay, sub, "copy", 5)
    assert "epoch" in sub.ends(lib.NEGATIVE)[1]


def test_o6_a_moved_store_is_no_change(world):
    relay = world.relay()
    old = send(world, relay, "old", 3)
    sub = world.sub(relay.uri, "c", "--from", "first", "--verify", "-n", "5")
    sub.out.wait_lines(3)
    stop(relay)
    shutil.copytree(world.path("relay"), world.path("copy"))
    _, new = replace_unseen(world, relay, sub, "copy", 2)
    assert sub.succeeds().decode().split() == old + new


def test_o10_cursor_goes_on_after_restores(world):
    relay = world.relay(data="data0")
    lines = send(world, relay, "m", 100)
    world.sub(relay.uri, "c", "--durable", "bill", "--from", "first", "-n", "60").succeeds()
    for turn in range(2):
        world.twofold("backup", "--data", f"data{turn}", f"backup{turn}").ends(lib.OK)
        world.twofold("restore", "--data", f"data{turn + 1}", f"backup{turn}").ends(lib.OK)
        out, err = world.sub(world.relay(data=f"data{turn + 1}").uri, "c", "--durable", "bill", "-n", "20").ends(lib.OK)
        assert out.decode().split() == lines[60 + 20 * turn:][:20] and "epoch" in err, (out, err)


lib.main(globals())
