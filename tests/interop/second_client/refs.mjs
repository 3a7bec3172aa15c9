// The tables of exports and imports ("States of a ref" in REFERENCES.md).
import assert from "node:assert/strict";

export const REF_STEP = 4; // between consecutive refs of one kind and side

/** Removes the entries whose retirement is among the first `acked` messages (D10). */
function forgetRetired(entries, acked) {
  for (const [ref, { retiredBy }] of entries) {
    if (retiredBy !== undefined && retiredBy < acked) entries.delete(ref);
  }
}

/** A local object is a plain object whose functions are its methods. */
export class Exports {
  entries = new Map([[0, { ref: 0, object: {} }]]);
  ignoredDrops = 0;
  #lastRef = 0;
  #nextResult = 3;

  get(ref) {
    return this.entries.get(ref) ?? assert.fail(`bad_ref: export ${ref}`);
  }

  find(object) {
    return [...this.entries.values()].find((entry) => entry.object === object);
  }

  /** Returns the ref under which message `number` mentions the object. */
  mention(object, number) {
    const entry = this.find(object) ?? this.#introduce(object);
    assert(!entry.error, "this client does not mention revoked objects");
    entry.lastMentioned = number;
    return entry.ref;
  }

  revoke(object, error, isHard, number) {
    const entry = this.find(object);
    entry.error = error;
    if (isHard) entry.retiredBy = number;
    else entry.revokedBy = number;
    return entry.ref;
  }

  /** Calls are answered at once, so a result is retired from the start. A drop can still cross its resolution. */
  resolve(ref, number) {
    assert.equal(ref, this.#nextResult, "bad_ref: not the next promise");
    this.#nextResult += REF_STEP;
    this.entries.set(ref, { ref, retiredBy: number });
  }

  onDrop(ref, acked) {
    const { lastMentioned = -1 } = this.get(ref);
    if (lastMentioned < acked) this.entries.delete(ref);
    else this.ignoredDrops++;
  }

  onAck(acked) {
    forgetRetired(this.entries, acked);
  }

  #introduce(object) {
    this.#lastRef += REF_STEP;
    const entry = { ref: this.#lastRef, object };
    this.entries.set(entry.ref, entry);
    return entry;
  }
}

/** An object of the peer. */
export class Import {
  error; // set once it is revoked
  retiredBy; // the number of the message that dropped it
  isNeeded = false;

  constructor(ref) {
    this.ref = ref;
  }

  get isDropped() {
    return this.retiredBy !== undefined;
  }
}

export class Imports {
  entries = new Map([[1, new Import(1)]]);
  #lastRef = 1;

  get(ref) {
    return this.entries.get(ref) ?? assert.fail(`bad_ref: import ${ref}`);
  }

  onMention(ref) {
    const isNew = ref === this.#lastRef + REF_STEP;
    if (isNew) this.#lastRef = ref;
    if (isNew || this.get(ref).isDropped) this.entries.set(ref, new Import(ref));
    return this.get(ref);
  }

  onRevoke(ref, error, isHard) {
    const entry = this.get(ref);
    if (isHard) this.entries.delete(ref);
    if (entry.isDropped) return;
    if (isHard || !entry.error) entry.error = error;
  }

  onAck(acked) {
    forgetRetired(this.entries, acked);
  }

  unneeded() {
    return [...this.entries.values()].filter((entry) => !entry.isNeeded && !entry.isDropped);
  }
}
