"use strict";

class TwofoldError extends Error {
  /**
   * @param {string} code
   * @param {string} [text]
   * @param {boolean} [sent]
   */
  constructor(code, text = "", sent = false) {
    super(text ? `${code}: ${text}` : code);
    this.name = "TwofoldError";
    this.code = code;
    this.text = text;
    this.sent = sent;
  }
}

/** @type {WeakSet<TwofoldError>} */
const fromLibrary = new WeakSet();

/**
 * @param {string} code
 * @param {string} text
 * @param {boolean} [sent]
 */
function libraryError(code, text, sent) {
  const error = new TwofoldError(code, text, sent);
  fromLibrary.add(error);
  return error;
}

/**
 * Whether the program has created it. The library's own code would tell a caller that its call never started.
 * @param {unknown} error
 * @returns {error is TwofoldError}
 */
function isRejection(error) {
  return error instanceof TwofoldError && !fromLibrary.has(error);
}

/**
 * @param {AbortSignal} signal
 * @param {boolean} [sent]
 */
function abortError(signal, sent = false) {
  const error = libraryError("cancelled", "the operation was aborted", sent);
  return Object.assign(error, { name: "AbortError", cause: signal.reason });
}

/**
 * For a promise's `catch`. An event has made the error, so its stack lacks the functions that await the promise.
 * @param {unknown} error
 * @returns {never}
 */
function rethrow(error) {
  if (error instanceof TwofoldError && error.code !== "usage") Error.captureStackTrace(error, rethrow);
  throw error;
}

exports.TwofoldError = TwofoldError;
exports.abortError = abortError;
exports.isRejection = isRejection;
exports.libraryError = libraryError;
exports.rethrow = rethrow;
