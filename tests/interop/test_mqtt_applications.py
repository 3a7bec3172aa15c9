"""Node-RED and a web page with MQTT.js, both with their default settings."""
# fetches packages
# only in: all
import functools
import http.server
import json
import os
import shutil
import threading

from mqtt import clients
from websocket import clients as web

import lib

TOPICS = 300  # a large flow has one input node for each

PAGE = """<script src="mqtt.min.js"></script><pre></pre><script>
const client = mqtt.connect(%s, { protocolVersion: %d, will: { topic: "page/status", payload: "closed" } });
client.on("connect", () => client.subscribe("panel/#", { qos: 1 }));
client.on("message", (topic, body) => client.publish("page/saw", `${topic} ${body}`, { qos: 2 }));
</script>"""

BROWSER = """import { once } from "node:events";
import { chromium } from "playwright-core";
const [executablePath, ...urls] = process.argv.slice(2);
const args = ["--disable-gpu", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
const browser = await chromium.launch({ executablePath, args });
for (const url of urls) {
  const tab = await browser.newPage();
  await tab.goto(url, { timeout: 0 });
  await once(process.stdin, "data");
  await tab.close();
}
await browser.close();
process.exit();
"""


def flow(port, version):
    """Copies each in/N to out/N. The broker's settings are the editor's defaults, with a birth message and a will."""
    common = {"z": "tab", "broker": "relay"}
    return [{"id": "tab", "type": "tab"},
            {"id": "relay", "type": "mqtt-broker", "broker": "127.0.0.1", "port": port, "protocolVersion": version,
             "autoConnect": True, "keepalive": "60", "cleansession": True, "autoUnsubscribe": True,
             "birthTopic": "status", "birthPayload": "online", "birthQos": "1", "birthRetain": "true",
             "willTopic": "status", "willPayload": "offline", "willQos": "1", "willRetain": "true"},
            {"id": "rename", "z": "tab", "type": "change", "wires": [["out"]],
             "rules": [{"t": "change", "p": "topic", "pt": "msg", "from": "in/", "fromt": "str",
                        "to": "out/", "tot": "str"}]},
            {"id": "out", "type": "mqtt out", "topic": "", "qos": "", "retain": "false", **common},
            *({"id": f"in{number}", "type": "mqtt in", "topic": f"in/{number}", "qos": "2", "datatype": "auto-detect",
               "nl": False, "rap": True, "rh": 0, "wires": [["rename"]], **common} for number in range(TOPICS))]


def test_node_red_serves_hundreds_of_topics(world):
    program = clients.node_modules("node-red") / "node-red" / "red.js"
    settings = world.write("settings.js", "module.exports = { httpAdminRoot: false, httpNodeRoot: false, "
                                          "credentialSecret: false };")  # it opens no port
    for version in "4", "5":
        relay = clients.Relay(world, data="relay" + version)
        home = relay.raw()
        for number in range(TOPICS):
            home.publish(f"in/{number}", "retained", retain=True)
        home.subscribe("out/#", "status", qos=1)
        flows = world.write("flows.json", json.dumps(flow(relay.port, version)))
        world.write("flows_cred.json", json.dumps({"relay": {"user": "nodered", "password": "unchecked"}}))
        red = clients.run(world, "node", program, "--userDir", world.folder, "--settings", settings, flows)
        got = {(message.topic, message.payload) for message in (home.receive() for _ in range(TOPICS + 1))}
        assert got == {("status", b"online"), *((f"out/{number}", b"retained") for number in range(TOPICS))}
        home.publish(f"in/{TOPICS - 1}", '{"on":true}', qos=2).receive(f"out/{TOPICS - 1}", '{"on":true}')
        red.kill()
        home.receive("status", "offline")


def test_web_page_connects_at_any_path(world):
    chromium = shutil.which("chromium")
    if not chromium:
        raise lib.Skip("chromium is not installed")
    relay = clients.Relay(world, listeners=("mqtt", "websocket"))
    os.mkdir(world.path("site"))
    shutil.copy(clients.node_modules() / "mqtt" / "dist" / "mqtt.min.js", world.path("site"))
    pages = [("", 4), ("/ws", 5), ("/mqtt", 4)]
    for number, (path, version) in enumerate(pages):
        url = f"ws://127.0.0.1:{relay.ports['websocket']}{path}"
        world.write(f"site/{number}.html", PAGE % (json.dumps(url), version))
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=world.path("site"))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        panel = relay.raw().subscribe("page/#", qos=2).publish("panel/door", "open", retain=True)
        browser = web.node(world, world.write("page.mjs", BROWSER), chromium,
                           *(f"http://127.0.0.1:{site.server_port}/{number}.html" for number in range(len(pages))))
        for _ in pages:
            panel.receive("page/saw", "panel/door open", qos=2)
            panel.publish("panel/photo", "x" * 200000).receive("page/saw", "panel/photo " + "x" * 200000)
            web.type_lines(browser, "close")
            panel.receive("page/status", "closed")
        browser.ends(lib.OK)
        site.shutdown()


lib.main(globals())
