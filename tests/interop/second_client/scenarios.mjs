// Usage: node scenarios.mjs SCENARIO URI KEY_FILE CIPHER
// Writes commands for tf-forwarder to stdout, and waits for a line on stdin after each. The last line is "passed".
import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import { STREAM } from "./frames.mjs";
import { parseUri, readIdentity } from "./identity.mjs";
import { Link } from "./link.mjs";
import { Session } from "./session.mjs";

const [scenario, uri, keyFile, cipher] = process.argv.slice(2);
const BODY_SIZES = [0, 1, 100, 1159, 5000, 70000, 10]; // one exceeds the window
const ERROR = { code: "withdrawn", message: "the host has revoked this object" };

async function network(...commands) {
  for (const command of commands) {
    console.log(command);
    await once(process.stdin, "data");
  }
}

async function until(condition) {
  while (!(await condition())) await setTimeout(5);
}

async function connect() {
  const link = new Link({ identity: readIdentity(keyFile), relay: parseUri(uri), cipher });
  const session = new Session(link);
  await link.open();
  await until(() => link.datagram.isConfirmed);
  return { link, session };
}

/** Returns a function that sends some messages, and checks that each is stored and comes back once and in order. */
async function subscribe(session) {
  const sent = [];
  const received = [];
  const sink = { activity: ({ seq, body }) => void received.push({ seq, body }) };
  const { refs: [channel] } = await session.call(session.root, "open", { channel: "news" });
  await session.call(channel, "subscribe", { from: "first", echo: true }, [sink]);

  async function send(size) {
    const seq = sent.length + 1;
    const body = Buffer.alloc(size, `${seq} `);
    sent.push({ seq, body });
    const ack = await session.call(channel, "send", { client_id: `m${seq}`, body });
    assert.deepEqual([ack.seq, ack.duplicate], [seq, undefined]);
  }

  return async () => {
    await Promise.all(BODY_SIZES.map(send));
    await until(() => received.length >= sent.length);
    assert.deepEqual(received, sent);
  };
}

async function cuts() {
  const { link, session } = await connect();
  const exchange = await subscribe(session);
  await exchange();

  await Promise.all([exchange(), network("datagram cut")]);
  await exchange();

  await Promise.all([exchange(), network("datagram heal", "stream cut")]);
  await until(() => !link.stream.isOpen);
  await network("datagram rebind");
  await exchange();
  while (link.datagram.newest.keys.receiving.index <= 4) await exchange(); // until the phase bits wrap
}

async function duplicates() {
  const { link, session } = await connect();
  const exchange = await subscribe(session);
  await network("udp-drop 3", "udp-repeat 20", "udp-reorder 10");
  const discarded = () => [
    link.stream.counts.repeats,
    link.peerCounts[STREAM]?.repeats,
    link.datagram.newest.keys.replays,
  ];
  do {
    await network("stream stall"); // its copies arrive after those of the datagram route
    await exchange();
    await network("stream flow");
    await exchange();
  } while (!discarded().every((count) => count > 0));
}

async function resume() {
  const { link, session } = await connect();
  const exchange = await subscribe(session);

  // Without acks, the window stops the large message halfway, and the answers to the earlier ones are lost.
  await network("datagram cut", "stream stall down");
  const interrupted = exchange();
  await network("stream cut", "stream heal", "stream flow down");
  await until(() => !link.stream.isOpen);
  await link.resume();
  await interrupted;

  await network("datagram heal");
  await Promise.all([exchange(), link.resume()]); // replaces a working stream
  await until(() => link.datagram.isConfirmed);
  await network("stream cut");
  await exchange();
  while (link.datagram.counts.first === 0) await exchange(); // until the relay uses the new keys
}

function publish(session, ...objects) {
  return session.call(session.root, "publish", { name: "echo" }, objects);
}

async function lookup(session) {
  const { refs } = await session.call(session.root, "lookup", { name: "echo" });
  return refs[0];
}

async function share(host, caller) {
  const object = { echo: (args) => args };
  await publish(host, object);
  return { object, remote: await lookup(caller) };
}

/** Waits until both ends of the session have forgotten everything but the roots. */
async function untilOnlyRoots(session) {
  await until(() => session.exports.entries.size === 1 && session.imports.entries.size === 1);
  const { items } = await session.call(session.root, "refs");
  assert.deepEqual(items.filter(({ ref }) => ref > 1), []);
}

async function checkDrops(host, caller) {
  const { object, remote } = await share(host, caller);
  const own = {};
  assert.equal((await caller.call(remote, "echo", {}, [own])).refs[0], own);
  await assert.rejects(caller.call(remote, "missing"), { code: "bad_request" });

  // The caller's drop crosses a mention by the relay.
  const mention = lookup(caller);
  caller.drop(remote);
  const again = await mention;
  assert.equal(again.ref, remote.ref);
  assert.equal((await caller.call(again, "echo", { text: "alive" })).text, "alive");
  caller.drop(again);
  await untilOnlyRoots(caller);

  // The relay's drop crosses a mention by the host.
  const ignored = host.exports.ignoredDrops;
  await Promise.all([publish(host), publish(host, object)]);
  assert.equal(host.exports.ignoredDrops, ignored + 1);
  assert.equal(await lookup(host), object);
  await publish(host);
  await untilOnlyRoots(host);
}

async function checkRevocation(host, caller, isHard) {
  const { object, remote } = await share(host, caller);
  const crossing = caller.call(remote, "echo");
  host.revoke(object, ERROR, isHard);
  await assert.rejects(crossing, ERROR);
  await assert.rejects(lookup(caller), { code: "not_found" });
  assert.deepEqual(remote.error, ERROR);
  assert.equal(caller.imports.entries.has(remote.ref), !isHard);
  caller.drop(remote);
  await untilOnlyRoots(caller);
  await untilOnlyRoots(host);
}

async function references() {
  const { session: host, link } = await connect();
  const { session: caller } = await connect();
  for (const faults of [[], ["datagram cut"], ["datagram heal", "stream cut"]]) {
    await network(...faults);
    await checkDrops(host, caller);
    await checkRevocation(host, caller, false);
    await checkRevocation(host, caller, true);
  }

  const { remote } = await share(host, caller);
  await network("stream heal");
  await link.resume();
  assert.equal((await caller.call(remote, "echo", { text: "resumed" })).text, "resumed");
  link.close();
  await until(() => remote.error);
  assert.equal(remote.error.code, "disconnected");
}

await { cuts, duplicates, resume, references }[scenario]();
console.log("passed");
process.exit();
