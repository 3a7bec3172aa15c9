// Drives the chat page in two tabs. It asks test_websocket_examples.py to act on the relay, one line at a time.
import assert from "node:assert/strict";
import { once } from "node:events";
import { chromium } from "playwright-core";

const [executablePath, url, screenshots] = process.argv.slice(2);
const args = ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
const browser = await chromium.launch({ executablePath, args });
const context = await browser.newContext({ viewport: { width: 820, height: 680 } });
context.setDefaultTimeout(120000);
context.on("weberror", (event) => assert.fail(event.error()));

async function ask(action) {
  console.log(action);
  await once(process.stdin, "data");
}

async function open(name) {
  const tab = await context.newPage();
  await tab.goto(`${url}?name=${name}`);
  await tab.waitForSelector("#status.online");
  return tab;
}

async function say(tab, ...texts) {
  for (const text of texts) {
    await tab.fill("input", text);
    await tab.press("input", "Enter");
  }
}

async function shows(tab, selector, texts) {
  await tab.locator(`${selector} p`).nth(texts.length - 1).waitFor();
  assert.deepEqual(await tab.locator(`${selector} p`).allTextContents(), texts);
}

const [depot, van] = [await open("depot"), await open("van-7")];
await van.setViewportSize({ width: 375, height: 680 });
await van.emulateMedia({ colorScheme: "dark" });
const texts = ["Are you on your way?", "<b>Yes</b> <img src=x onerror=alert(1)>", "Use gate 4.", "Gate 2 is closed.",
  "Call when you arrive.", "Will do."];
await say(depot, texts[0]);
await shows(depot, ".acked", texts.slice(0, 1));
await say(van, texts[1]);
await shows(depot, "#stored", texts.slice(0, 2));
await shows(van, ".acked", texts.slice(1, 2));

await ask("hold");
await say(depot, texts[2]);
await shows(depot, ".pending", texts.slice(2, 3));
await ask("kill");
await depot.getByText("Reconnecting").waitFor();
await say(depot, ...texts.slice(3, 5));
await shows(depot, ".pending", texts.slice(2, 5));
await depot.screenshot({ path: `${screenshots}/outage.png` });

const watermarks = new Set();
van.on("websocket", (socket) => socket.once("framesent", ({ payload }) => watermarks.add(JSON.parse(payload).watermark)));
await ask("restart");
await shows(van, "#stored", texts.slice(0, 5));
assert.deepEqual([...watermarks], [2]);

await ask("hold");
await say(van, texts[5]);
await van.reload();
await shows(van, ".pending", texts.slice(5));
await ask("release");
for (const tab of [depot, van]) {
  await shows(tab, "#stored", texts);
  assert.equal(await tab.locator(".pending, main b, main img").count(), 0);
}
await van.screenshot({ path: `${screenshots}/recovered.png` });
await say(depot, "long ".repeat(14000));
await depot.getByText("Not sent: longer than 65536 bytes").waitFor();
await browser.close();
process.exit();
