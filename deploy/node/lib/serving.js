// Objects that the program serves, under a name or through references.
"use strict";
const { inspect } = require("node:util");
const check = require("./arguments.js");
const { isRejection } = require("./error.js");
const { event, Field, Type, Verb } = require("./native.js");
const { Reference, numbersOf, readData } = require("./references.js");

/**
 * @typedef {import("./error.js").TwofoldError} TwofoldError
 * @typedef {import("./client.js").Client} Client
 * @typedef {import("..").Handler} Handler
 */

let hasWarnedOfProperties = false;

/** @param {object} result of a handler, with a body */
function warnOfIgnoredProperties(result) {
  const ignored = Object.keys(result).filter((key) => key !== "body" && key !== "references");
  if (ignored.length === 0 || hasWarnedOfProperties) return;
  hasWarnedOfProperties = true;
  const advice = "use JSON.stringify to answer with a whole object";
  process.emitWarning(`a handler's answer is sent without ${JSON.stringify(ignored)}; ${advice}`, "TwofoldWarning");
}

/**
 * @param {Client} client
 * @param {any} result of a handler
 * @returns {import("./client.js").Command}
 */
function answerOf(client, result) {
  if (result instanceof Reference) {
    return { verb: Verb.answerObject, words: "", number: Reference.numberOf(client, result) };
  }
  const data = check.bytes("a handler's answer", result?.body ?? result ?? "");
  if (result?.body !== undefined) warnOfIgnoredProperties(result);
  return { verb: Verb.answer, words: "", data, references: numbersOf(client, result?.references) };
}

/**
 * @param {string} method
 * @param {unknown} error
 */
function rejectionOf(method, error) {
  if (isRejection(error)) return [error.code, error.text];
  const warning = `the handler of the method ${JSON.stringify(method)} failed`;
  process.emitWarning(warning, { type: "TwofoldWarning", detail: inspect(error) });
  return ["failed", "the handler failed"];
}

/**
 * The handler starts at once, since the library has only just checked the call's timeout.
 * @param {Client} client whose current event is the call
 * @param {Handler} handler
 */
async function handleCall(client, handler) {
  const promise = event.number(Field.promise);
  const method = event.text(Field.method);
  const timeout = event.number(Field.timeout_ms) || undefined;
  try {
    client.run(answerOf(client, await handler(method, readData(client), { timeout })), promise);
  } catch (error) {
    const words = rejectionOf(method, error).map((text) => String(text).replaceAll("\0", "?") + "\0");
    client.notify(Verb.reject, promise, 0, words.join(""));
  }
}

let unheededFailures = 0;

// A process that ends because its server has failed must not look successful to its supervisor.
process.on("beforeExit", () => {
  if (unheededFailures > 0) process.exitCode ??= 1;
});

class Server {
  #client;
  #cookie;
  /** @type {"opening" | "serving" | "failed" | "heeded"} the last one once the program has asked for its end */
  #state = "opening";
  /** @type {PromiseWithResolvers<TwofoldError | void>} */
  #ended = Promise.withResolvers();

  /**
   * @param {Client} client
   * @param {string} name
   * @param {Handler} handler
   * @param {import("..").ServeOptions} options
   * @param {(server: Server) => void} resolve
   * @param {(error: Error) => void} reject
   */
  constructor(client, name, handler, options, resolve, reject) {
    const words = check.word("the name", name) + "\0" + check.options(options);
    check.callback("the handler", handler);
    this.#client = client;
    this.#cookie = client.submit({ verb: Verb.serve, words }, options, {
      take: (type) => {
        if (type === Type.PUBLISHED) {
          this.#state = "serving";
          resolve(this);
        }
        if (type === Type.CALLED) handleCall(client, handler);
        if (type === Type.DONE) this.#ended.resolve();
      },
      fail: (error) => {
        if (this.#state === "serving" && error.code !== "closed") {
          this.#state = "failed";
          unheededFailures++;
        }
        reject(error);
        this.#ended.resolve(error);
      },
    }).cookie;
  }

  async wait() {
    const failure = await this.#heedEnd();
    if (failure && failure.code !== "closed") throw failure;
  }

  async close() {
    this.#client.notify(Verb.cancel, this.#cookie);
    await this.#heedEnd();
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  #heedEnd() {
    if (this.#state === "failed") unheededFailures--;
    this.#state = "heeded";
    return this.#ended.promise;
  }
}

class ExportedObject extends Reference {
  #client;
  #cookie;
  #number;

  /**
   * @param {Client} client
   * @param {{cookie: number, number: number}} request
   */
  constructor(client, { cookie, number }) {
    super(client, number, Verb.release);
    this.#client = client;
    this.#cookie = cookie;
    this.#number = number;
  }

  revoke(code = "revoked", text = "the object was revoked", { hard = false } = {}) {
    const words = check.word("the code", code) + check.word("the text", text);
    this.#client.run({ verb: hard ? Verb.revokeHard : Verb.revoke, number: this.#number, words }, 0);
  }

  close() {
    this.#client.notify(Verb.cancel, this.#cookie);
    this.drop();
  }
}

/**
 * The listener must not refer to the object, or that would never be collected.
 * @param {Client} client
 * @param {Handler} handler
 * @param {import("..").ExportOptions} options
 */
function exportObject(client, handler, options) {
  const words = "\0\0" + check.options(options, ["onDrop"]);
  const { onDrop } = options;
  check.callback("the handler", handler);
  const request = client.submit({ verb: Verb.export, words }, options, {
    take(type) {
      if (type === Type.CALLED) handleCall(client, handler);
      if (type === Type.DROPPED && onDrop) queueMicrotask(onDrop);
    },
    fail() {}, // each later use of the object fails
  });
  return new ExportedObject(client, request);
}

module.exports = { Server, exportObject };
