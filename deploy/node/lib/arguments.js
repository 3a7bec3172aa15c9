// Checks the types of the program's arguments, and converts them. The library checks their values.
"use strict";
const { isAnyArrayBuffer, isDate, isUint8Array } = require("node:util").types;
const { libraryError } = require("./error.js");

const FOREVER = -1;
const TIMEOUT_MAX = 2 ** 31 - 1; // of a C int and of setTimeout; a longer timeout is none
const DURATIONS = new Set(["ttl", "keepalive", "connect_timeout", "retry_limit", "session_timeout", "rehandshake"]);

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
 * @param {string} name as the library spells it
 * @param {unknown} value
 */
function optionText(name, value) {
  if (typeof value === "boolean") return value ? "yes" : "no";
  if (typeof value === "number" && DURATIONS.has(name)) return value === Infinity ? "never" : `${Math.ceil(value)}ms`;
  if (typeof value === "number" || typeof value === "bigint") return String(value);
  return isDate(value) ? value.toJSON() : value;
}

/**
 * @param {string} key
 * @param {unknown} value
 */
function option(key, value) {
  if (key === "meta") return `meta_hex\0${Buffer.from(bytes(key, value)).toString("hex")}\0`;
  if (key === "expires") {
    if (!isDate(value)) throw usage("expires must be a Date; ttl takes milliseconds from now");
    return `expires_ms\0${Math.max(1, value.getTime())}\0`; // 0 means never
  }
  const name = key.replace(/[A-Z]/g, (letter) => "_" + letter.toLowerCase());
  return word("an option's name", name) + word(key, optionText(name, value));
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

module.exports = { FOREVER, bytes, callback, options, signal, timeout, usage, word };
