// Drives the page of websocket.md. It asks test_websocket_examples.py to act on the relay, one line at a time.
import assert from "node:assert/strict";
import { once } from "node:events";
import { chromium } from "playwright-core";

const [executablePath, url, screenshots] = process.argv.slice(2);
const args = ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
const browser = await chromium.launch({ executablePath, args });
const page = await browser.newPage({ viewport: { width: 480, height: 240 } });
page.setDefaultTimeout(120000);
page.on("pageerror", assert.fail);
const lines = [];

async function ask(action) {
  console.log(action);
  await once(process.stdin, "data");
}

async function say(text) {
  lines.push(`alice: ${text}`);
  await page.fill("input", text);
  await page.press("input", "Enter");
}

async function showsAllLines() {
  await page.locator("li").nth(lines.length - 1).waitFor();
  assert.deepEqual(await page.locator("li").allTextContents(), lines);
}

await page.goto(url);
await page.getByText("Reconnecting").waitFor(); // the web server has no token yet
await say("first");
await ask("issue");
await showsAllLines();

await ask("kill");
await say("<b>outage</b>");
await ask("restart");
await say("restarted");
await showsAllLines();

await ask("expire");
await say("expired");
await page.waitForResponse("**/token"); // still the old one, which the relay refuses in the hello
await ask("issue");
await say("renewed");
await showsAllLines();

await page.reload();
await showsAllLines();
await page.screenshot({ path: `${screenshots}/manual.png` });
await browser.close();
process.exit();
