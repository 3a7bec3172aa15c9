// Checks what is particular to Node, for test_language_packages.py. The argument names the check.
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { connect } from "twofold";

const relay = await connect("local");
const work = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

const checks = {
  // Needs a backlog of 300 in `news`. A slow machine only makes the timer come sooner.
  async backlog() {
    const news = await relay.subscribe("news", { start: "first" });
    work(100);
    for await (const m of news) {
      if (m.seq === 1) setTimeout(() => news.close(), 20);
      assert(m.seq < 100, "no timer fired");
      work(5);
    }
  },

  // Each handler blocks until the file with its method's name exists.
  async answers() {
    const server = await relay.serve("desk", async (method) => {
      while (!existsSync(method)) work(5);
    });
    console.log("serving");
    await server.wait();
  },

  async conveniences() {
    await relay.publish("news", "", { ttl: Infinity, meta: null });
    async function placeOrder() {
      await relay.call("desk", "order");
    }
    await assert.rejects(placeOrder, { code: "not_found", stack: /placeOrder/ });
    const server = await relay.serve("desk", () => ({ title: "tea", body: "green" }));
    const [[warning], answer] = await Promise.all([once(process, "warning"), relay.call("desk", "order")]);
    assert.match(`${answer} ${warning.message}`, /^green .*"title"/);
    {
      await using stack = new AsyncDisposableStack();
      for (const each of [relay, await relay.subscribe("news"), server]) stack.use(each);
    }
    await assert.rejects(relay.flush(), { code: "closed" });
  },
};

await checks[process.argv[2]]();
