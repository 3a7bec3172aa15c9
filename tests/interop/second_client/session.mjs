// Numbers, acks and dispatches messages (M1 to M6, D1 to D12). The only promises are the results of calls.
import assert from "node:assert/strict";
import { decode, encode } from "./msgpack.mjs";
import { Exports, Import, Imports, REF_STEP } from "./refs.mjs";

const [DELIVER, RESOLVE, DROP, REVOKE, ACK] = [1, 2, 3, 4, 5];
const [DATA, REJECTED] = [1, 2];
const [SOFT, HARD] = [0, 1];
const UNKNOWN_METHOD = { code: "bad_request", message: "unknown method" };

export class Session {
  exports = new Exports();
  imports = new Imports();
  root = this.imports.get(1);
  #link;
  #calls = new Map(); // the unanswered calls, by result
  #nextResult = 2;
  #sent = 0;
  #acked = 0;
  #processed = 0;
  #reported = 0;

  constructor(link) {
    this.root.isNeeded = true;
    this.#link = link;
    link.onMessage = (bytes) => this.#onMessage(decode(bytes));
  }

  /** Resolves to the result's map plus `refs`, which the caller must drop. Rejects with the rejection's map. */
  call(target, method, args = {}, objects = []) {
    if (target.error) return Promise.reject(target.error);
    const result = this.#nextResult;
    this.#nextResult += REF_STEP;
    this.#send(DELIVER, target.ref, method, encode(args), this.#mention(objects), result);
    return new Promise((resolve, reject) => this.#calls.set(result, { resolve, reject }));
  }

  drop(...imports) {
    for (const entry of imports) entry.isNeeded = false;
    this.#dropUnneeded();
  }

  revoke(object, error, isHard) {
    const ref = this.exports.revoke(object, error, isHard, this.#sent);
    this.#send(REVOKE, [[ref, isHard ? HARD : SOFT, encode(error), []]]);
  }

  #send(kind, ...fields) {
    this.#link.send(encode([kind, this.#sent++, this.#processed - this.#reported, ...fields]));
    this.#reported = this.#processed;
  }

  #mention(objects) {
    return objects.map((object) => (object instanceof Import ? object.ref : this.exports.mention(object, this.#sent)));
  }

  #onMentions(refs) {
    return refs.map((ref) => (ref % REF_STEP === 0 ? this.exports.get(ref).object : this.imports.onMention(ref)));
  }

  #dropUnneeded() {
    const unneeded = this.imports.unneeded();
    for (const entry of unneeded) entry.retiredBy = this.#sent;
    if (unneeded.length > 0) this.#send(DROP, unneeded.map(({ ref }) => ref));
  }

  /** Follows the order of D3. */
  #onMessage([kind, number, ackDelta, ...fields]) {
    assert.equal(number ?? this.#processed, this.#processed, "bad_sequence");
    this.#acked += ackDelta;
    assert(this.#acked <= this.#sent, "bad_ack: the message was never sent");
    this.exports.onAck(this.#acked);
    this.imports.onAck(this.#acked);
    this.#onBody(kind, fields);
    this.#processed++;
    this.#dropUnneeded();
    if ([RESOLVE, DROP, REVOKE].includes(kind)) setImmediate(() => this.#ack());
  }

  #ack() {
    if (this.#reported < this.#processed) this.#send(ACK);
  }

  #onBody(kind, fields) {
    switch (kind) {
      case DELIVER:
        return this.#onDeliver(...fields);
      case RESOLVE:
        return fields[0].forEach((resolution) => this.#onResolution(...resolution));
      case DROP:
        return fields[0].forEach((ref) => this.exports.onDrop(ref, this.#acked));
      case REVOKE:
        return fields[0].forEach((revocation) => this.#onRevocation(...revocation));
      default:
        assert.equal(kind, ACK, "malformed: message kind");
    }
  }

  #onDeliver(target, method, args, refs, result) {
    const { object, error, revokedBy = Infinity } = this.exports.get(target);
    assert(revokedBy >= this.#acked, "bad_state: the caller knew of the revocation");
    const objects = this.#onMentions(refs);
    if (error) this.#answer(result, REJECTED, error);
    else if (!Object.hasOwn(object, method)) this.#answer(result, REJECTED, UNKNOWN_METHOD);
    else this.#answer(result, DATA, object[method]({ ...decode(args), refs: objects }));
  }

  #answer(result, outcome, { refs = [], ...data } = {}) {
    if (result === null) return;
    this.exports.resolve(result, this.#sent);
    this.#send(RESOLVE, [[result, outcome, encode(data), this.#mention(refs)]]);
  }

  #onResolution(promise, outcome, data, refs) {
    const call = this.#calls.get(promise) ?? assert.fail(`bad_ref: promise ${promise}`);
    this.#calls.delete(promise);
    const objects = this.#onMentions(refs);
    if (outcome === REJECTED) return call.reject(decode(data));
    for (const object of objects) {
      if (object instanceof Import) object.isNeeded = true;
    }
    call.resolve({ ...decode(data), refs: objects });
  }

  #onRevocation(ref, mode, data, refs) {
    this.#onMentions(refs);
    this.imports.onRevoke(ref, decode(data), mode === HARD);
  }
}
