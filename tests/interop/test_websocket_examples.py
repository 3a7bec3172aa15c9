"""The chat page in Chromium, the clients in the manual, and the lint and type check of all their JavaScript.
Screenshots go to tests/interop/websocket in the build folder."""
# sanitizers only in: all
import os
import re
import shutil
import signal
import sys

from mqtt import clients as mqtt
from websocket import ROOT, raw
from websocket.browser import open_page
from websocket.clients import PYTHON, Gateway, example, jwt, node, node_modules, run, text, type_lines

import lab
import lib
import machine
import manual
import test_manual

CHAT = ROOT / "deploy" / "examples" / "chat"
PAGE = manual.block("<title>News</title>")
FLEET_PAGE = manual.block("<title>Fleet</title>")


def test_chat_page_survives_a_killed_relay(world):
    chromium = shutil.which("chromium")
    if not chromium:
        raise lib.Skip("chromium is not installed")
    disk = machine.control(world)
    chat = lib.Program([str(CHAT / "run"), "--outage", "0"], env=world.env)
    try:
        url, pid = chat.out.wait_match(r"Open (\S+) .* kill -9 (\d+)\n").groups()
        browser = node(world, "browser.mjs", chromium, url.decode(), str(node_modules().parent))
        for count, action in enumerate(["hold", "kill", "restart", "hold", "release"], 1):
            browser.out.wait_lines(count)
            assert browser.out.text().split()[-1] == action
            if action == "kill":
                chat.signal(signal.SIGSTOP)  # delays the restart
                os.kill(int(pid), signal.SIGKILL)
            elif action == "restart":
                chat.signal(signal.SIGCONT)
            disk.holds_syncs = action == "hold"
            type_lines(browser, "done")
        browser.ends(0)
    finally:
        chat.signal(signal.SIGCONT)
        chat.signal(signal.SIGTERM)
        chat.ends(0)


def test_page_of_the_manual_survives_a_restart_and_an_expired_token(world):
    chromium = shutil.which("chromium")
    if not chromium:
        raise lib.Skip("chromium is not installed")
    clock = machine.control(world)
    gateway = Gateway(world)
    os.mkdir(world.path("site"))
    shutil.copy(CHAT / "conversation.js", world.path("site"))
    world.write("site/index.html", PAGE.replace("7480", str(gateway.port)))
    server = run(world, sys.executable, "-u", "-m", "http.server", "0", "--bind", "127.0.0.1", "--directory", "site")
    url = server.out.wait_match(r"\((http:\S+)\)")[1].decode()
    browser = node(world, "manual_page.mjs", chromium, url, str(node_modules().parent))

    def issue():
        os.replace(world.write("token", gateway.token() + "\n"), world.path("site/token"))

    def expire():
        clock.stepped_s = 2 * machine.DAY

    steps = [("issue", issue), ("kill", gateway.relay.kill), ("restart", gateway.start), ("expire", expire),
             ("issue", issue)]
    for count, (name, act) in enumerate(steps, 1):
        browser.out.wait_lines(count)
        assert browser.out.text().split()[-1] == name
        act()
        type_lines(browser, "done")
    browser.ends(0)
    assert gateway.stored("news") == ["first", "<b>outage</b>", "restarted", "expired", "renewed"]


def test_page_of_the_manual_shows_a_fleets_positions_with_their_true_age(world):
    """Only the relays' clocks move, so the browser's is wrong too."""
    def wait_row(*cells):
        in_order = " + ".join(f"td:text-is('{cell}')" if cell else "td:empty" for cell in cells)
        page("wait", f"tr:has({in_order})", "")

    clock = machine.control(world)
    server, vehicle = test_manual.depot_and_vehicle(world)
    depot, car = test_manual.follow(["Start the depot", "Start a vehicle"], server, vehicle)
    server.run(manual.block("--as billing").splitlines()[1])
    server.run('twofold enroll "$(twofold invite car8 --group cars)" --as car8 -i car8.key\n'
               "twofold pub car8 cars/car8/gps '<img src=x>'")
    vehicle.run("twofold pub local up/gps 52.4,13.3; twofold pub local up/gps 52.5,13.4")
    server.run("twofold sub billing cars/car7/gps --from first -n 2 --wait-for-channel")
    test_manual.stop_all([car, depot])
    clock.passed_s += 3 * machine.HOUR

    server.run(manual.block("user:map"))
    assert server.run("twofold check -c depot.conf 2>&1") == "depot.conf: ok\n"
    depot = server.keep_running("twofold relay -c depot.conf --print-uri")
    server.keep_running(manual.block("> map/token"))
    server.save("map/index.html", FLEET_PAGE)
    page = open_page(world, 8000, lambda command: [*server.enter, *command])
    wait_row("car7", "52.5,13.4", "3 h", "")
    wait_row("car8", "<img src=x>", "3 h", "")
    assert page("count", "img") == 0

    depot.kill()
    wait_row("car7", "52.5,13.4", "3 h", "no connection to the depot")
    car = vehicle.keep_running("twofold relay -c vehicle.conf --print-uri")
    vehicle.run("twofold pub local up/gps tunnel")
    test_manual.stop_all([car])
    clock.passed_s += 2 * machine.DAY  # beyond the token's lifetime
    server.keep_running("twofold relay -c depot.conf --print-uri")
    vehicle.keep_running("twofold relay -c vehicle.conf --print-uri")
    wait_row("car7", "52.5,13.4", "3 h", "the token has expired")
    server.run(manual.block("> map/token").splitlines()[2])
    wait_row("car7", "tunnel", "2 d", "")
    page("screenshots", "positions")
    vehicle.run("twofold pub local up/gps 52.6,13.5")
    page("wait", "tr:has(td:text-is('52.6,13.5')) td:text-matches('^[0-9]+ s$')", "")
    page("close")


@lib.long
def test_page_of_the_manual_meets_the_faults_of_a_lab(world):
    chromium = shutil.which("chromium")
    if not chromium:
        raise lib.Skip("chromium is not installed")
    os.mkdir(world.path("site"))
    shutil.copy(CHAT / "conversation.js", world.path("site"))
    shutil.copy(ROOT / "tests/interop/websocket/lab_page.mjs", world.folder)
    os.symlink(node_modules(), world.path("node_modules"))
    world.write("page.html", PAGE)
    world.write("depot.conf", "[websocket]\naddress = 127.0.0.1:0\n")
    server = run(world, sys.executable, "-u", "-m", "http.server", "0", "--bind", "127.0.0.1", "--directory", "site")
    url = server.out.wait_match(r"\((http:\S+)\)")[1].decode()
    world.write("test.sh", 'sed "s/127.0.0.1:7480/$TWOFOLD_WEBSOCKET/" page.html > site/index.html\n'
                           f"twofold token alice --channel news > site/token\nnode lab_page.mjs {chromium} {url}\n")
    scenario = "[scenario]\npatience 10m\n[nodes]\nrelay depot config depot.conf\nclient web exec sh -e test.sh\n"
    program = lab.start(world, scenario, mode="forwarders")
    assert program.wait() == lib.OK, program.out.text() + program.err.tail()


def test_web_client_resumes_reports_refusals_and_closes(world):
    gateway = Gateway(world, '[channel "*"]\nread = user:alice\nwrite = user:alice user:writer')
    shutil.copy(CHAT / "conversation.js", world.path("conversation.mjs"))
    tokens = gateway.token(), jwt(gateway.secret(), exp=1), gateway.token("writer")
    node(world, "conversation_cases.mjs", gateway.url + raw.NATIVE, *tokens).ends(0)


def test_javascript_client_of_the_manual(world):
    disk = machine.control(world)
    gateway = Gateway(world, "[limits]\nrate = 100")
    world.env["TOKEN"] = gateway.token()
    client = node(world, example(world, "js", "client.mjs", gateway.port))
    lines = [f"line {number}" for number in range(1, 201)]
    type_lines(client, *lines[:70])
    client.out.wait_lines(70)
    disk.holds_syncs = 1
    type_lines(client, *lines[70:80])
    gateway.native("bob", "news", watermark=70).settle()
    gateway.relay.kill()
    disk.holds_syncs = 0
    type_lines(client, *lines[80:])
    gateway.start()
    client.out.wait_lines(200)
    assert client.out.text().splitlines() == [f"{seq} alice {line}" for seq, line in enumerate(lines, 1)]
    assert gateway.stored("news") == lines


def test_python_client_of_the_manual(world):
    if not os.path.exists(PYTHON) or run(world, PYTHON, "-c", "import websockets").wait() != 0:
        raise lib.Skip("python3-websockets is not installed")
    gateway = Gateway(world)
    world.env["TOKEN"] = gateway.token()
    script = example(world, "python", "send.py", gateway.port)
    gateway.native("bob", "news").send(text("a")).expect("ack")
    assert run(world, PYTHON, script, "order-1", "hello").succeeds() == b"stored as 2\n"
    assert run(world, PYTHON, script, "order-1", "hello").succeeds() == b"already stored as 2\n"
    assert "different body" in run(world, PYTHON, script, "order-1", "other").ends(1)[1]


def mqtt_example(world, port=1883):
    """Writes the manual's program to a folder that has npm's mqtt."""
    os.mkdir(world.path("mqtt"))
    os.symlink(mqtt.node_modules(), world.path("mqtt/node_modules"))
    return world.write("mqtt/alarm.mjs", manual.block('from "mqtt"').replace("1883", str(port)))


def test_node_example_stores_and_receives_its_message_by_mqtt(world):
    broker = mqtt.Relay(world)
    _, output = manual.program('from "mqtt"')
    assert run(world, "node", mqtt_example(world, broker.port)).succeeds().decode() == output
    assert world.sub(broker.relay.uri, "mqtt", "--from", "first", "-n", "1").succeeds() == b"open\n"


def test_javascript_passes_eslint_and_tsc(world):
    shutil.copytree(CHAT, world.path("chat"))
    shutil.copytree(ROOT / "tests/interop/second_client", world.path("second_client"))
    example(world, "js", "client.mjs")
    for name, page in ("manual", PAGE), ("fleet", FLEET_PAGE):
        world.write(f"chat/{name}.js", re.search(r"<script.*?>(.*)</script>", page, re.S)[1])
    shutil.copy(ROOT / "node/admin/page/status.js", world.folder)
    shutil.copy(ROOT / "tests/interop/mqtt/load.mjs", world.folder)
    tsc = "tsc --noEmit --checkJs --strict --skipLibCheck --target es2022 --module es2022"
    for_browser = tsc + " --moduleDetection force chat/chat.js chat/manual.js chat/fleet.js status.js"
    for_node = tsc + " --moduleResolution bundler " + mqtt_example(world)
    for script in CHAT.parent.glob("*.mjs"):  # mqtt brings the types of Node.js
        for_node += " " + shutil.copy(script, world.path("mqtt"))
    for command in "eslint .", for_browser, for_node:
        check = node(world, *f"node_modules/.bin/{command}".split())
        assert check.wait() == 0, check.out.text()


lib.main(globals())
