"use strict";
const check = require("./arguments.js");
const { CLOSE_TIMEOUT, Client } = require("./client.js");
const { rethrow } = require("./error.js");
const { addon, event, Field, Verb } = require("./native.js");
const { call, readAnswer } = require("./references.js");
const { Server, exportObject } = require("./serving.js");
const { Subscription } = require("./subscription.js");

/** @typedef {import("..").Relay} Api */

function readAck() {
  return { seq: event.number(Field.seq), duplicate: event.number(Field.duplicate) !== 0 };
}

/** @param {Client} client */
function readAckWithReceipt({ handle }) {
  const receipt = [];
  for (let copy = addon.copy(handle, 0); copy; copy = addon.copy(handle, receipt.length)) receipt.push(copy);
  return { ...readAck(), receipt };
}

class Relay {
  #client;

  /**
   * @param {Client} client
   * @param {string} id
   */
  constructor(client, id) {
    this.#client = client;
    this.id = id;
  }

  get connected() {
    return this.#client.isConnected;
  }

  /** @type {Api["publish"]} */
  publish(channel, body, options = {}) {
    const describe = () => ({
      verb: Verb.publish,
      words: check.word("the channel", channel) + "\0" + check.options(options),
      data: check.bytes("the body", body),
    });
    return this.#client.request(describe, options, options?.receipt ? readAckWithReceipt : readAck);
  }

  /** @type {Api["flush"]} */
  flush(options = {}) {
    const describe = () => ({ verb: Verb.flush, words: "\0\0" + check.options(options) });
    return this.#client.request(describe, options, () => {});
  }

  /** @type {Api["subscribe"]} */
  subscribe(name, options = {}) {
    return new Promise((resolve, reject) => new Subscription(this.#client, name, options, resolve, reject))
      .catch(rethrow);
  }

  /** @type {Api["call"]} */
  call(name, method, body, options) {
    return call(this.#client, name, method, body, options);
  }

  /** @type {Api["lookup"]} */
  lookup(name, options = {}) {
    const describe = () => ({ verb: Verb.lookup, words: check.word("the name", name) + "\0" + check.options(options) });
    return this.#client.request(describe, options, readAnswer);
  }

  /** @type {Api["serve"]} */
  serve(name, handler, options = {}) {
    return new Promise((resolve, reject) => new Server(this.#client, name, handler, options, resolve, reject))
      .catch(rethrow);
  }

  /** @type {Api["export"]} */
  export(handler, options = {}) {
    return exportObject(this.#client, handler, options);
  }

  /** @type {Api["close"]} */
  async close(options) {
    this.#client.close(check.timeout(options?.timeout ?? CLOSE_TIMEOUT));
    const failure = await this.#client.stopped;
    if (failure) throw failure;
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }
}

/** @type {typeof import("..").connect} */
async function connect(uri = process.env.TWOFOLD_URI ?? "", options = {}) {
  const words = check.word("the URI", uri) + "\0" + check.options(options, ["onState", "onRefusal"]);
  const client = new Client(options);
  return new Relay(client, await client.open(words));
}

module.exports = { connect };
