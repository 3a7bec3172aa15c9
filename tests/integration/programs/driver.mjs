// Drives the Node package for language_packages.py, which describes the commands.
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { createInterface } from "node:readline";
import { connect, Reference, TwofoldError } from "twofold";

let relay, sub, server, borrowed, lent;
const taken = [];

const say = (...words) => console.log(words.join(" "));
const show = (data) => "x" + data.toString("hex");
const body = (word) => (word[0] === "x" ? Buffer.from(word.slice(1), "hex") : Buffer.alloc(Number(word)));

async function handle(method, data) {
  const [passed] = data.references;
  switch (method) {
    case "lend":
      return (lent = relay.export(handle, { onDrop: () => say("dropped") }));
    case "give":
      return relay.export(handle);
    case "forward":
      return passed.call("echo", data).finally(() => passed.drop());
    case "recognize":
      passed.drop();
      return String(lent.equals(passed));
    case "refuse":
      throw new TwofoldError("sold_out", "no tea");
    case "swell":
      return Buffer.alloc(2 << 20);
    case "delegate":
      return relay.call("desk/absent", "echo");
    case "crash":
      throw new Error("a bug");
    case "hang":
      return new Promise(() => say("hanging"));
    default:
      return { body: data, references: data.references };
  }
}

function option(word) {
  const [name, value] = word.split("=");
  if (name === "timeout" || name === "ttl") return [name, Number(value)];
  if (name === "meta") return [name, body(value)];
  return name === "passes" ? ["references", [borrowed]] : [name, value];
}

async function repeat(count, workers, work) {
  const worker = async () => {
    while (count-- > 0) await work();
  };
  await Promise.all(Array.from({ length: workers }, worker));
}

const commands = {
  async connect([uri, style], options) {
    const onState = style === "plain" ? undefined : ({ connected, code }) => say("connected", connected, code);
    relay = await connect(uri, { ...options, onState, onRefusal: (channel, { code }) => say("refused", channel, code) });
  },
  async publish([channel, data], options) {
    const ack = await relay.publish(channel, body(data), options);
    return [ack.seq, ack.duplicate, ack.receipt?.length ?? 0];
  },
  async call([name, method, data], options) {
    const rest = [method, body(data), options];
    const answer = await (name === "@" ? borrowed.call(...rest) : relay.call(name, ...rest));
    if (!(answer instanceof Reference)) return [show(answer), answer.references.length];
    borrowed = answer;
  },
  async subscribe([name], options) {
    const onGap = (gap) => say("gap", gap.channel, gap.code, gap.first, gap.count);
    sub = await relay.subscribe(name, { ...options, onGap });
  },
  async next(_, options) {
    const { value: m, done } = await sub.next(options);
    if (done) throw new TwofoldError("closed");
    taken.push(m);
    return [m.channel, m.seq, show(m.body), show(m.meta), m.fingerprint, m.uid, m.clientId, m.sender, m.time.getTime()];
  },
  done: ([index]) => [taken[index].done()],
  confirm: ([index]) => [taken[index].confirm()],
  unsubscribe: (_, options) => sub.close(options),
  expiry: () => [taken.at(-1).expires?.getTime() ?? 0],
  abandon: ([channel, data]) => void relay.publish(channel, body(data)).catch(() => {}),
  async stream([channel, count, size]) {
    const data = body(size);
    const publish = (_, n) => relay.publish(channel, data, { id: `n${n}`, waitForRoom: true });
    const started = Array.from({ length: count }, publish);
    started.forEach((_, n) => say("queued", n));
    await Promise.all(started);
  },
  flush: () => relay.flush(),
  close: (_, options) => relay.close(options),
  serve: async ([name], options) => void (server = await relay.serve(name, handle, options)),
  withdraw: () => server.close(),
  lookup: async ([name]) => void (borrowed = await relay.lookup(name)),
  drop: () => borrowed.drop(),
  forget() {
    borrowed = undefined;
    globalThis.gc();
  },
  revoke: () => lent.revoke("taken_back"),
  flood([channel, count, size, window = 1000]) {
    const data = body(size);
    return repeat(count, window, () => relay.publish(channel, data));
  },
  async drain([count]) {
    while (count-- > 0) (await sub.next()).value.done();
  },
  echoes([name, count, size, window]) {
    const data = body(size);
    return repeat(count, window, async () => assert.equal((await relay.call(name, "echo", data)).length, data.length));
  },
  borrow: ([name, count]) => repeat(count, 50, async () => (await relay.call(name, "give")).drop()),
  async check_offline() {
    const controller = new AbortController();
    const { signal } = controller;
    const pending = Array.from({ length: 20 }, () => relay.publish("news", "", { signal }));
    pending.push(relay.subscribe("news", { signal }), relay.call("desk", "echo", "", { signal }));
    controller.abort("enough");
    pending.push(relay.publish("news", "", { signal }));
    const aborted = { name: "AbortError", code: "cancelled", sent: false, cause: "enough" };
    await Promise.all(pending.map((each) => assert.rejects(each, aborted)));
    assert.deepEqual(getEventListeners(signal, "abort"), []);
    for (const options of [null, { timeout: NaN }, { signal: 1 }, { id: {} }, { expires: 5 }, { expires: new Date(NaN) }]) {
      await assert.rejects(relay.publish("news", "", options), { code: "usage" });
    }
    await assert.rejects(relay.publish("news", { text: "tea" }), { code: "usage" });
    await assert.rejects(relay.call("desk", "echo", "", { references: [1] }), { code: "usage" });
    await assert.rejects(relay.serve("desk"), { code: "usage" });
    await assert.rejects(relay.publish("news", "", { id: NaN }), { code: "usage" });
    for (const options of [{ durable: true }, { start: Date.now() }, { start: true }, { echo: 0 }]) {
      await assert.rejects(relay.subscribe("news", options), { code: "usage" });
    }
    await assert.rejects(relay.subscribe("news", { startAt: 1 }), { text: /startAt.*waitForChannel/ });
    await assert.rejects(connect("local", { retryLimit: "long" }), { text: /^retryLimit: / });
  },
  async check_online() {
    const controller = new AbortController();
    const options = { signal: controller.signal, start: new Date(1), waitForChannel: true, durable: false };
    const bytes = new TextEncoder().encode("a\u2028b");
    for (const each of ["a\u2028b", bytes.buffer, new DataView(bytes.buffer, 4), ""]) relay.publish("news", each);
    bytes.fill(0);
    const texts = [];
    for await (const m of await relay.subscribe("news", options)) {
      assert.equal(m.done(), false);
      if (texts.push(m.text) === 3) controller.abort();
    }
    assert.deepEqual(texts, ["a\u2028b", "a\u2028b", "b"]);
    const direct = await connect("local", { spool: false });
    assert.equal((await direct.publish("news2", "")).seq, 1);
  },
};

async function run(tag, verb, args) {
  const options = Object.fromEntries(args.filter((word) => word.includes("=")).map(option));
  try {
    say(tag, ...((await commands[verb](args, options)) ?? []));
  } catch (error) {
    if (!(error instanceof TwofoldError)) throw error;
    say(tag, "error", error.code, error.sent, error.text);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const [tag, verb, ...args] = line.split(" ");
  const finished = run(tag, verb, args);
  if (verb !== "publish" && verb !== "call") await finished;
}
process.exit();
