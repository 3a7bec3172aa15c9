// References, and the calls that carry them.
"use strict";
const check = require("./arguments.js");
const { libraryError } = require("./error.js");
const { addon, event, Field, Verb } = require("./native.js");

/**
 * @typedef {import("./client.js").Client} Client
 * @typedef {{client: Client, number: number, release: number, isDropped: boolean}} Hold
 */

// V8 collects after about 64 MiB of foreign memory. So it finds unused references long before the limit of 65,536.
const WEIGHT = 16 * 1024;

/** @param {Hold} hold */
function release(hold) {
  if (hold.isDropped) return;
  hold.isDropped = true;
  hold.client.notify(hold.release, 0, hold.number);
  addon.weigh(-WEIGHT);
}

const collected = new FinalizationRegistry(release);

class Reference {
  #hold;

  /**
   * @param {Client} client
   * @param {number} number
   * @param {number} [verb] that releases it
   */
  constructor(client, number, verb = Verb.drop) {
    if (typeof number !== "number") throw check.usage("references come from lookup, export and calls");
    this.#hold = { client, number, release: verb, isDropped: false };
    collected.register(this, this.#hold, this.#hold);
    addon.weigh(WEIGHT);
  }

  /**
   * @param {Client} client
   * @param {unknown} reference
   */
  static numberOf(client, reference) {
    if (!(reference instanceof Reference)) throw check.usage("each reference must be a Reference or an exported object");
    if (reference.#hold.client !== client) throw check.usage("the reference belongs to another connection");
    if (reference.#hold.isDropped) throw libraryError("closed", "the reference was dropped");
    return reference.#hold.number;
  }

  /**
   * @param {string} method
   * @param {import("..").Body} [body]
   * @param {import("..").CallOptions} [options]
   */
  call(method, body, options) {
    return call(this.#hold.client, this, method, body, options);
  }

  /**
   * @param {unknown} other
   * @returns {boolean}
   */
  equals(other) {
    const { client, number } = this.#hold;
    return other instanceof Reference && other.#hold.client === client && other.#hold.number === number;
  }

  drop() {
    collected.unregister(this.#hold);
    release(this.#hold);
  }
}

/**
 * @param {Client} client
 * @param {unknown} references
 */
function numbersOf(client, references) {
  if (references === undefined) return undefined;
  if (!Array.isArray(references)) throw check.usage("references must be an array");
  return BigUint64Array.from(references, (each) => BigInt(Reference.numberOf(client, each)));
}

/**
 * @param {Client} client whose current event is a call or an answer
 * @returns {import("..").Data}
 */
function readData(client) {
  const value = [];
  while (value.length < event.number(Field.references)) {
    value.push(new Reference(client, addon.reference(client.handle, value.length)));
  }
  return /** @type {import("..").Data} */ (Object.defineProperty(event.bytes(Field.data), "references", { value }));
}

/**
 * @param {Client} client
 * @returns {any} the caller knows whether its method answers with data or with an object
 */
function readAnswer(client) {
  const object = event.number(Field.object);
  return object ? new Reference(client, object) : readData(client);
}

/**
 * @param {Client} client
 * @param {string | Reference} target
 * @param {string} method
 * @param {import("..").Body} body
 * @param {import("..").CallOptions} options
 */
function call(client, target, method, body = "", options = {}) {
  const isNamed = !(target instanceof Reference);
  const describe = () => ({
    verb: isNamed ? Verb.call : Verb.callObject,
    number: isNamed ? 0 : Reference.numberOf(client, target),
    words: check.word("the name", isNamed ? target : "") + check.word("the method", method) +
      check.options(options, ["references"]),
    data: check.bytes("the body", body),
    references: numbersOf(client, options.references),
  });
  return client.request(describe, options, readAnswer);
}

module.exports = { Reference, call, numbersOf, readAnswer, readData };
