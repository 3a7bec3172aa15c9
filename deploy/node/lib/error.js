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

/**
 * @param {AbortSignal} signal
 * @param {boolean} [sent]
 */
function abortError(signal, sent = false) {
  const error = new TwofoldError("cancelled", "the operation was aborted", sent);
  return Object.assign(error, { name: "AbortError", cause: signal.reason });
}

module.exports = { TwofoldError, abortError };
