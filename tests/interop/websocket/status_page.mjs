// Shows a page, usually the status page, for browser.py. Each input line is a command as a JSON array, and gets one reply.
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { chromium } from "playwright-core";

const [executablePath, url, folder] = process.argv.slice(2);
const browser = await chromium.launch({
  executablePath, args: ["--disable-gpu", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});
const page = await browser.newPage({ httpCredentials: { username: "", password: "secret" } });
page.setDefaultTimeout(150000);
page.on("pageerror", assert.fail);
page.on("request", (request) => assert(request.url().startsWith(url)));
await page.goto(url);

const commands = {
  wait: (selector, hasText) => page.locator(selector, { hasText }).first().waitFor(),
  count: (selector) => page.locator(selector).count(),
  // The texts that have the color of errors.
  red: () => page.locator(".state, .notice, .notable").evaluateAll((all) => all.filter((element) => {
    const style = element.ownerDocument.defaultView.getComputedStyle(element);
    return style.getPropertyValue("--state") === style.getPropertyValue("--bad");
  }).map((element) => element.textContent)),
  click: (selector) => page.click(selector),
  filter: (text) => page.fill("#filter", text),
  // Appends the text to every string of the status document.
  taint: (text) => page.route("**/api/v1/status*", async (route) => {
    const body = await (await route.fetch()).text();
    await route.fulfill({ json: JSON.parse(body, (_, value) => typeof value === "string" ? value + text : value) });
  }),
  close: () => browser.close(),
  untaint: () => page.unrouteAll({ behavior: "ignoreErrors" }),
  async screenshots(name) {
    for (const [colorScheme, width] of [["light", 360], ["dark", 1100], ["light", 1100]]) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 1200 });
      assert(await page.evaluate("document.documentElement.scrollWidth") <= width, "the page scrolls sideways");
      await page.screenshot({ path: `${folder}/status-${name}-${colorScheme}-${width}.png` });
    }
  },
};
for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...values] = JSON.parse(line);
  console.log(JSON.stringify(await commands[name](...values) ?? null));
}
