"use strict";
const { setImmediate } = require("node:timers/promises");
const check = require("./arguments.js");
const { abortError, libraryError } = require("./error.js");
const { addon, event, Field, Type, Verb } = require("./native.js");

/**
 * @typedef {import("./error.js").TwofoldError} TwofoldError
 * @typedef {import("./client.js").Client} Client
 * @typedef {import("..").Gap} Gap
 */

const NO_META = Buffer.alloc(0); // shared, since even an empty Buffer is slow to make
const TIME_SLICE = 5; // ms, after which a backlog lets timers, signals and I/O run
const DATE_MAX = 8.64e15; // ms; a later Date is invalid

class Message {
  #client;
  #history = event.number(Field.history);
  #deadline = event.number(Field.deadline);

  /** @param {Client} client whose current event is the message */
  constructor(client) {
    const sourceTime = event.number(Field.source_time);
    const expires = event.number(Field.expires_ms);
    this.#client = client;
    this.channel = event.text(Field.channel);
    this.seq = event.number(Field.seq);
    this.body = event.bytes(Field.body);
    this.meta = event.size(Field.meta) > 0 ? event.bytes(Field.meta) : NO_META;
    this.fingerprint = event.text(Field.fingerprint);
    this.uid = event.text(Field.id);
    this.clientId = event.text(Field.client_id);
    this.sender = event.text(Field.sender);
    this.time = new Date(event.number(Field.timestamp_ms));
    this.expires = expires ? new Date(Math.min(expires, DATE_MAX)) : undefined;
    this.sourceSeq = event.number(Field.source_seq) || undefined;
    this.sourceTime = sourceTime ? new Date(sourceTime) : undefined;
  }

  /**
   * Finishes a message that has expired in the buffer, and returns its gap.
   * @param {Message | Gap} item
   * @returns {Message | Gap}
   */
  static unlessExpired(item) {
    if (!(item instanceof Message) || item.#deadline === 0 || !addon.hasPassed(item.#deadline)) return item;
    item.done();
    const { channel, seq } = item;
    return { channel, first: seq, count: 1, code: "expired", text: `message ${seq} was skipped: "expired"` };
  }

  get text() {
    return this.body.toString();
  }

  done() {
    return this.#client.notify(Verb.done, this.#history, this.seq);
  }

  confirm() {
    return this.#client.notify(Verb.confirm, this.#history, this.seq);
  }
}

/** @returns {Gap} */
function readGap() {
  const first = event.number(Field.first);
  const count = event.number(Field.seq) - first;
  return { channel: event.text(Field.channel), first, count, code: event.text(Field.code), text: event.text(Field.text) };
}

/** @param {Gap} gap */
function warnOfGap({ channel, text }) {
  process.emitWarning(`channel ${JSON.stringify(channel)}: ${text}`, "TwofoldWarning");
}

class Subscription {
  #client;
  #cookie;
  #onGap;
  /** @type {(Message | Gap)[]} */
  #items = [];
  /** @type {Set<() => void>} */
  #sleepers = new Set();
  #isClosed = false;
  #yieldAt = 0;
  /** @type {Promise<void> | undefined} shared, so that concurrent calls of `next` keep their order */
  #yielding;
  /** @type {TwofoldError | undefined} */
  #failure;
  /** @type {PromiseWithResolvers<void>} */
  #ended = Promise.withResolvers();

  /**
   * @param {Client} client
   * @param {string} name
   * @param {import("..").SubscribeOptions} options
   * @param {(subscription: Subscription) => void} resolve
   * @param {(error: Error) => void} reject
   */
  constructor(client, name, options, resolve, reject) {
    // libtwofold 0.8 has another default. A start among the options overrides this one.
    const start = options?.durable ? "start\0first\0" : "";
    const words = check.word("the channel", name) + "\0" + start + check.options(options, ["onGap"]);
    this.#client = client;
    this.#onGap = options.onGap ?? warnOfGap;
    this.#cookie = client.submit({ verb: Verb.subscribe, words }, options, {
      take: (type) => (type === Type.SUBSCRIBED ? resolve(this) : this.#take(type)),
      abort: () => this.close(),
      fail: (error) => {
        reject(error);
        this.#end(error);
      },
    }).cookie;
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  /**
   * @param {import("..").Wait} [wait]
   * @returns {Promise<IteratorResult<Message, undefined>>}
   */
  async next(wait) {
    const signal = check.signal(wait?.signal);
    const timeout = check.timeout(wait?.timeout);
    const deadline = timeout === check.FOREVER ? Infinity : performance.now() + timeout;
    if (this.#items.length > 0 && performance.now() >= this.#yieldAt) this.#yielding ??= this.#yield();
    if (this.#yielding) await this.#yielding;
    while (!this.#isClosed && !this.#client.isClosing) {
      if (signal?.aborted) throw abortError(signal);
      const oldest = this.#items.shift();
      if (oldest) {
        const item = Message.unlessExpired(oldest);
        this.#client.notify(Verb.taken, this.#cookie, 1);
        if (item instanceof Message) return { value: item, done: false };
        await this.#onGap(item);
      } else if (this.#failure) {
        throw this.#failure;
      } else {
        await this.#sleep(deadline - performance.now(), signal);
      }
    }
    return { value: undefined, done: true };
  }

  /** @returns {Promise<IteratorReturnResult<undefined>>} */
  async return() {
    await this.close();
    return { value: undefined, done: true };
  }

  /** @param {{timeout?: number}} [options] */
  async close(options) {
    const timeout = check.timeout(options?.timeout);
    this.#isClosed = true;
    this.#items = [];
    this.#client.notify(Verb.cancel, this.#cookie);
    this.#wake();
    await (timeout === check.FOREVER ? this.#ended.promise : this.#endWithin(timeout));
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  /** @param {number} ms */
  #endWithin(ms) {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(reject, ms, libraryError("timeout", "the last confirmations may not be stored", true));
      this.#ended.promise.then(() => resolve(clearTimeout(timer)));
    });
  }

  async #yield() {
    await setImmediate();
    this.#yieldAt = performance.now() + TIME_SLICE;
    this.#yielding = undefined;
  }

  /**
   * @param {number} ms
   * @param {AbortSignal | undefined} signal
   * @returns {Promise<void>}
   */
  #sleep(ms, signal) {
    if (ms <= 0) throw libraryError("timeout", "no message arrived in time");
    return new Promise((resolve) => {
      const wake = () => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", wake);
        this.#sleepers.delete(wake);
        resolve();
      };
      const timer = ms === Infinity ? undefined : setTimeout(wake, ms);
      signal?.addEventListener("abort", wake);
      this.#sleepers.add(wake);
    });
  }

  #wake() {
    if (this.#sleepers.size === 0) return;
    for (const wake of this.#sleepers) wake();
  }

  /** @param {number} type */
  #take(type) {
    if (type === Type.DONE) this.#end();
    if (this.#isClosed) return;
    if (type === Type.ACTIVITY) this.#items.push(new Message(this.#client));
    if (type === Type.GAP) this.#items.push(readGap());
    this.#wake();
  }

  /** @param {TwofoldError} [failure] */
  #end(failure) {
    this.#failure = failure;
    if (failure?.code === "taken_over") this.#items = []; // the successor gets them
    this.#wake();
    this.#ended.resolve();
  }
}

module.exports = { Subscription };
