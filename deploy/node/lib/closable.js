"use strict";

/**
 * Lets `await using` close the instances of a class. Node.js has the symbol since 18.18.
 * @param {{prototype: {close(): Promise<void>}}} type
 */
function makeClosable({ prototype }) {
  const key = Reflect.get(Symbol, "asyncDispose");
  if (key) Object.defineProperty(prototype, key, { value: prototype.close, writable: true, configurable: true });
}

module.exports = { makeClosable };
