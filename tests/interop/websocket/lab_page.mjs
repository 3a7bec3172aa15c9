// Drives the page of websocket.md in a command of twofold-lab, and causes the page's faults.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chromium } from "playwright-core";

const [executablePath, url] = process.argv.slice(2);
const args = ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
const browser = await chromium.launch({ executablePath, args });
const page = await browser.newPage();
page.setDefaultTimeout(120000);
page.on("pageerror", assert.fail);

const now = (event) => execFileSync("twofold-lab", ["--now", event]);
const shown = () => page.locator("li").allTextContents();

async function say(text) {
  await page.fill("input", text);
  await page.press("input", "Enter");
}

await page.goto(url);
await say("first");
await page.getByText("alice: first").waitFor();

now("stream blackhole in");
await say("lost ack");
now("stream cut");
await page.getByText("Reconnecting").waitFor();
await say("offline");
assert.deepEqual(await shown(), ["alice: first"]);

now("heal");
await page.getByText("alice: offline").waitFor();
assert.deepEqual(await shown(), ["alice: first", "alice: lost ack", "alice: offline"]);
await browser.close();
