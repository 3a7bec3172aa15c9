// Checks the types of the program's arguments, and converts them. The library checks their values.
"use strict";
const { isAnyArrayBuffer, isDate, isUint8Array } = require("node:util").types;
const { libraryError } = require("./error.js");

const FOREVER = -1;
const TIMEOUT_MAX = 2 ** 31 - 1; // of a C int and of setTimeout; a longer timeout is none
const DURATIONS = new Set(["ttl", "keepalive", "connect_timeout", "retry_limit", "session_timeout", "rehandshake"]);
const FLAGS = new Set([
  "create", "create_key", "echo", "exclusive", "join", "metered", "receipt", "relay", "spool_move", "stop_when_refused",
  "wait", "wait_for_channel", "wait_for_room",
]);
const TEXTS = new Set(["durable", "id", "identity", "name", "remote", "share", "spool", "store"]);
const OFF_IF_FALSE = new Set(["durable", "expires", "id", "meta", "share", "spool", "store", "ttl"]);
const MENTIONED_OPTION = /^\w+(?=: invalid value)|(?<=^| )(?:spool_move|spool_size|create_key)\b/g;
const SEQ_MAX = 1e12; // no channel gets this far, and Date.now() has been beyond it since 2001

/** @param {string} text */
const usage = (text) => libraryError("usage", text);

/**
 * @param {string} what
 * @param {unknown} value
 */
function word(what, value) {
  if (typeof value !== "string" || value.includes("\0")) throw usage(`${what} must be a string without NUL`);
  return value + "\0";
}

/**
 * @param {string} what
 * @param {unknown} value
 * @returns {Uint8Array}
 */
function bytes(what, value) {
  if (typeof value === "string") return Buffer.from(value);
  if (isUint8Array(value)) return value;
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  if (isAnyArrayBuffer(value)) return new Uint8Array(value);
  throw usage(`${what} must be a string, a Buffer, a typed array or an ArrayBuffer`);
}

/** @param {unknown} value */
function timeout(value = Infinity) {
  if (typeof value !== "number" || !(value >= 0)) throw usage("timeout must be a number of milliseconds");
  return value > TIMEOUT_MAX ? FOREVER : Math.max(1, Math.ceil(value));
}

/** @param {AbortSignal | undefined} value */
function signal(value) {
  if (value !== undefined && typeof value?.addEventListener !== "function") throw usage("signal must be an AbortSignal");
  return value;
}

/**
 * @param {string} what
 * @param {unknown} value
 */
function callback(what, value) {
  if (typeof value !== "function") throw usage(`${what} must be a function`);
}

/**
 * @param {string} key
 * @param {string} name as the library spells it
 * @param {unknown} value
 */
function optionText(key, name, value) {
  if (typeof value === "string" || TEXTS.has(name)) return value;
  if (FLAGS.has(name) && typeof value !== "boolean") throw usage(`${key} must be true or false`);
  if (typeof value === "boolean") return String(value);
  if (name === "start" && typeof value === "number" && value > SEQ_MAX) {
    throw usage("start takes a number as a seq; for a time, give a Date");
  }
  if (typeof value === "number" && DURATIONS.has(name)) return value === Infinity ? "never" : `${Math.ceil(value)}ms`;
  if (typeof value === "number" || typeof value === "bigint") return String(value);
  return isDate(value) ? value.toJSON() : value;
}

/**
 * @param {string} key
 * @param {unknown} value
 */
function option(key, value) {
  if (value === false && OFF_IF_FALSE.has(key)) return "";
  if (key === "meta" && value === null) return "";
  if (key === "ttl" && value === Infinity) return "";
  if (key === "meta") return `meta_hex\0${Buffer.from(bytes(key, value)).toString("hex")}\0`;
  if (key === "expires") {
    if (!isDate(value)) throw usage("expires must be a Date; ttl takes milliseconds from now");
    return `expires_ms\0${Math.max(1, value.getTime())}\0`; // 0 means never
  }
  const name = key.replace(/[A-Z]/g, (letter) => "_" + letter.toLowerCase());
  return word("an option's name", name) + word(key, optionText(key, name, value));
}

/**
 * @param {unknown} given
 * @param {string[]} [own] those that the caller handles, besides `timeout` and `signal`
 */
function options(given, own) {
  if (typeof given !== "object" || given === null) throw usage("the options must be an object");
  let words = "";
  for (const key in given) {
    const value = Reflect.get(given, key);
    if (value === undefined || key === "timeout" || key === "signal") continue;
    if (!own?.includes(key)) {
      words += option(key, value);
    } else if (key.startsWith("on")) {
      callback(key, value);
    }
  }
  return words;
}

/**
 * Spells the options in one of the library's errors as the program does. Values and paths stay as they are.
 * @param {string} text
 */
function respell(text) {
  const names = text.startsWith("unknown option") ? /\w+/g : MENTIONED_OPTION;
  return text
    .replace(", meta_hex,", ",")
    .replace(names, (name) => (name === "expires_ms" ? "expires" : camelCase(name)));
}

/** @param {string} name */
function camelCase(name) {
  return name.replace(/_([a-z])/g, (_, letter) => letter.toUpperCase());
}

module.exports = { FOREVER, bytes, callback, options, respell, signal, timeout, usage, word };
