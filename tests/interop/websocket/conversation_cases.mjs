// Checks conversation.js against a relay, with the package `ws`. The process ends only if close() leaves nothing running.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { createServer } from "node:net";
import WebSocket from "ws";
import { Conversation } from "./conversation.mjs";

const [url, token, expiredToken, writerToken] = process.argv.slice(2);
const events = new EventEmitter();
const emit = (name) => (...values) => events.emit(name, ...values);
const next = async (name) => (await once(events, name))[0];
const stored = emit("stored");
const status = emit("status");
const sockets = [];
console.error = emit("logged");
globalThis.WebSocket = class extends WebSocket {
  constructor(...values) {
    super(...values);
    sockets.push(this);
  }
};

async function store(chat, text) {
  chat.send(text, text);
  const message = await next("stored");
  assert.equal(message.text, text);
  return message;
}

const cases = {
  async listenerNeedsOnlyStored(open) {
    const chat = open({}, { stored });
    assert.equal((await store(chat, "first")).sender, "alice");
    sockets.at(-1).terminate();
    await store(chat, "second");
    chat.send("first", "another text");
    assert.match(await next("logged"), /first was not sent/);
  },

  async watermarkNewSkipsOnlyTheHistory(open) {
    const writer = open({}, { stored });
    await store(writer, "old");
    open({ watermark: "new" }, { stored: emit("read"), status });
    await next("status");
    sockets.at(-1).terminate();
    writer.send("id", "during the outage");
    assert.equal((await next("read")).text, "during the outage");
  },

  async savedPositionResumesOnlyInItsEpoch(open) {
    const writer = open({}, { stored });
    const { seq, epoch } = await store(writer, "one");
    await store(writer, "two");
    assert.ok(epoch);
    open({ watermark: String(seq), epoch }, { stored });
    assert.equal((await next("stored")).text, "two");
    open({ watermark: seq, epoch: "1234" }, { stored });
    assert.equal((await next("stored")).text, "one");
    assert.throws(() => open({ watermark: "last" }), RangeError);
  },

  async replacedTokenIsTriedAtTheNextSend(open) {
    const chat = open({ token: expiredToken }, { stored, status });
    chat.send("kept", "kept");
    assert.equal(await next("status"), "the token has expired");
    chat.hello.token = token;
    chat.send("later", "later");
    assert.equal((await next("stored")).text, "kept");
  },

  async invalidTokenStopsTheClient(open) {
    open({ getToken: async () => "invalid" });
    assert.match(await next("logged"), /refused the connection/);
  },

  async readerRetriesARefusedTokenLater(open) {
    const realTimeout = globalThis.setTimeout;
    const tokens = ["invalid", token];
    let retry;
    globalThis.setTimeout = (run, ms) => {
      if (ms === 30000) retry = run;
      return realTimeout(run, ms);
    };
    open({ getToken: async () => tokens.shift() }, { status });
    await next("status");
    globalThis.setTimeout = realTimeout;
    retry();
    assert.equal(await next("status"), "Connected");
  },

  async emptyTokenIsRequestedAgain(open) {
    const tokens = ["", token];
    open({ getToken: async () => tokens.shift() }, { status });
    assert.equal(await next("status"), "Reconnecting…");
    assert.equal(await next("status"), "Connected");
  },

  async sendFromTheListenerFollowsTheOutbox(open) {
    const chat = open({}, { stored, status: () => chat.send("joined", "joined") });
    await store(chat, "waiting");
  },

  async userWithoutTheReadRightGetsAcks(open) {
    const other = open({}, { stored });
    await store(other, "unseen");
    other.close();
    await store(open({ token: writerToken }, { stored }), "own");
  },

  async closeOutlastsAPendingToken(open) {
    const chat = open({ getToken: () => new Promise(emit("asked")) }, { status });
    const [, reject] = await once(events, "asked");
    chat.close();
    chat.listener = { status: assert.fail };
    reject(new Error("too late"));
    await next("logged");
    const refusal = next("logged");
    chat.send("id", "late");
    assert.match(await refusal, /after close/);
  },

  async failedConnectIsRetriedUntilClose() {
    const server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
    await once(server, "listening");
    const chat = new Conversation(`ws://127.0.0.1:${server.address().port}`, { conversationId: "c" }, { status });
    assert.deepEqual([await next("status"), await next("status")], ["Reconnecting…", "Reconnecting…"]);
    chat.close();
    server.close();
  },
};

for (const [name, check] of Object.entries(cases)) {
  const chats = [];
  process.stderr.write(`${name}\n`);
  await check((hello, listener) => {
    chats.push(new Conversation(url, { conversationId: name, token, ...hello }, listener));
    return chats.at(-1);
  });
  chats.forEach((chat) => chat.close());
}
