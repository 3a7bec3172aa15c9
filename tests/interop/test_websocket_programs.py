"""The programs of the manual under refusals, changes of history and large messages."""
import json
import os
import shutil
import signal

from websocket import raw
from websocket.clients import PYTHON, TOPIC, Gateway, example, node, run, text, type_lines

import lib
import machine


def phoenix_program(world, gateway):
    world.env["TOKEN"] = gateway.token()
    return node(world, example(world, "js", "client.mjs", gateway.port))


def publish(world, gateway, *lines):
    world.pub(gateway.relay.uri, "news", stdin="\n".join(lines).encode()).succeeds()


def printed(program, last):
    program.out.wait_for(f" {last}\n")
    return [(int(line.split()[0]), line.split()[2]) for line in program.out.text().splitlines()]


def test_phoenix_program_keeps_its_outbox_under_a_rate_limit(world):
    gateway = Gateway(world, "[limits]\nrate = 100")
    program = phoenix_program(world, gateway)
    lines = [f"m{number}" for number in range(400 if lib.QUICK else 1000)]
    type_lines(program, lines[0])
    program.out.wait_lines(1)
    type_lines(program, *lines[1:])
    assert printed(program, lines[-1]) == list(enumerate(lines, 1))
    assert program.err.text() == ""


def test_phoenix_program_keeps_its_outbox_while_the_store_is_full(world):
    gateway = Gateway(world, "kind = memory\n[limits]\nstore_bytes = 1MiB")
    program = phoenix_program(world, gateway)
    type_lines(program, "first")
    program.out.wait_lines(1)
    count = 0
    for size in 60000, 2000, 1:
        filler = gateway.user(channel="filler", watermark=count)
        while filler.send(text(f"m{count}", "x" * size)).json()["type"] == "ack":
            count += 1
    lines = [f"m{number}" for number in range(300)]
    status = ["status", "--data", "relay", "--json"]
    type_lines(program, *lines)
    machine.until(lambda: json.loads(world.twofold(*status).succeeds())["totals"]["refused"] > 130)
    machine.channel(world, gateway.relay, "delete", "filler").succeeds()
    assert printed(program, lines[-1]) == list(enumerate(["first", *lines], 1))


def test_pushes_behind_an_ended_join_are_retryable(world):
    gateway = Gateway(world, "[limits]\nrate_bytes = 1\nmax_in_flight = 1\nmax_message = 4KiB", "--accept", "any")
    client = gateway.raw(raw.PHOENIX).join()
    pushes = [["1", str(n), TOPIC + "c", "postActivity", {"text": "x" * 2000, "clientId": str(n)}] for n in range(12)]
    client.send(*pushes)
    while client.json()[3] != "phx_error":
        pass
    while (reply := client.send(pushes[-1]).json()[4]["response"])["reason"] != "unmatched topic":
        pass
    assert reply["retry_after_ms"] > 0


def test_phoenix_program_replays_a_restored_history(world):
    gateway = Gateway(world)
    publish(world, gateway, "a", "b", "c")
    world.twofold("backup", "--data", "relay", "saved").ends(lib.OK)
    publish(world, gateway, "d", "e", "f")
    program = phoenix_program(world, gateway)
    printed(program, "f")
    program.signal(signal.SIGSTOP)
    gateway.stop()
    shutil.rmtree(world.path("relay/store"))
    world.twofold("restore", "--data", "relay", "saved").ends(lib.OK)
    gateway.start()
    publish(world, gateway, "D", "E")
    program.signal(signal.SIGCONT)
    program.err.wait_for("invalid_watermark")
    program.signal(signal.SIGSTOP)
    gateway.relay.kill()
    gateway.start()
    publish(world, gateway, "F", "G", "H")
    program.signal(signal.SIGCONT)
    assert printed(program, "H") == [*enumerate("abcdef", 1), *enumerate("abcDEFGH", 1)]


def test_phoenix_program_goes_on_after_a_deletion_and_large_messages(world):
    gateway = Gateway(world)
    publish(world, gateway, "x" * 900000, "short")
    program = phoenix_program(world, gateway)
    assert printed(program, "short") == [(2, "short")]
    program.err.wait_for("too_large")
    machine.channel(world, gateway.relay, "delete", "news").succeeds()
    program.err.wait_for("conversation_not_found")
    type_lines(program, "x" * 70000, "x" * 1100000, "again")
    assert printed(program, "again") == [(2, "short"), (1, "again")]
    program.err.wait_for("not sent: payload_too_large", 2)


def test_python_program_skips_the_history(world):
    if not os.path.exists(PYTHON) or run(world, PYTHON, "-c", "import websockets").wait() != 0:
        raise lib.Skip("python3-websockets is not installed")
    gateway = Gateway(world)
    publish(world, gateway, *["old"] * 100)
    world.env["TOKEN"] = gateway.token()
    script = example(world, "python", "send.py", gateway.port)
    assert run(world, PYTHON, script, "order-1", "hello").succeeds() == b"stored as 101\n"
    assert json.loads(world.twofold("status", "--data", "relay", "--json").succeeds())["totals"]["delivered"] == 0


lib.main(globals())
