// The two ends of a sequence of segments: the sender's queue, and the receiver's duplicate filter (L1 to L4).
import assert from "node:assert/strict";
import { isInRanges } from "./frames.mjs";
import { join } from "./wire.mjs";

/** The smallest window of H8. Every peer accepts it, and a short test fills it. */
export const WINDOW = { window_bytes: 65536, window_segments: 64 };
const MAX_DATA = 1159;
const FIRST = 1;
const LAST = 2;

function fitsWindow(segments) {
  const bytes = segments.reduce((sum, segment) => sum + segment.data.length, 0);
  return segments.length <= WINDOW.window_segments && bytes <= WINDOW.window_bytes;
}

export class SendQueue {
  #waiting = [];
  #outstanding = [];
  #nextSeq = 0;

  push(message) {
    for (let start = 0; start < message.length; start += MAX_DATA) {
      const end = start + MAX_DATA;
      let flags = 0;
      if (start === 0) flags |= FIRST;
      if (end >= message.length) flags |= LAST;
      this.#waiting.push({ flags, data: message.subarray(start, end) });
    }
  }

  /** The unacked segments within the window. */
  sendable() {
    while (this.#waiting.length > 0 && fitsWindow([...this.#outstanding, this.#waiting[0]])) {
      this.#outstanding.push({ ...this.#waiting.shift(), seq: this.#nextSeq++, isAcked: false });
    }
    return this.#outstanding.filter((segment) => !segment.isAcked);
  }

  onAck({ floor, ranges }) {
    const highest = ranges.at(-1)?.high ?? floor - 1;
    assert(highest < this.#nextSeq, "bad_ack: the segment was never sent");
    this.#outstanding = this.#outstanding.filter((segment) => segment.seq >= floor);
    for (const segment of this.#outstanding) segment.isAcked ||= isInRanges(ranges, segment.seq);
  }
}

/** What one route has delivered in one generation (W5). */
export function newCounts(route, generation) {
  return { route, generation, bytes: 0, first: 0, repeats: 0 };
}

export class DuplicateFilter {
  held = new Map();
  #taken = []; // kept for the whole test, so that every copy is compared
  #pieces = [];

  get floor() {
    return this.#taken.length;
  }

  add(segment, counts) {
    counts.bytes += segment.data.length;
    const original = this.#taken[segment.seq] ?? this.held.get(segment.seq);
    if (original) {
      assert.deepEqual(segment, original, "content_conflict");
      counts.repeats++;
      return;
    }
    counts.first++;
    this.held.set(segment.seq, segment);
    assert(segment.seq < this.floor + WINDOW.window_segments, "limit: window_segments");
    assert(fitsWindow([...this.held.values()]), "limit: window_bytes");
  }

  /** Advances the floor, and yields the messages that this completes. */
  *messages() {
    while (this.held.has(this.floor)) {
      const segment = this.held.get(this.floor);
      this.held.delete(segment.seq);
      this.#taken.push(segment);
      assert.equal(segment.flags & ~LAST, this.#pieces.length === 0 ? FIRST : 0, "malformed: segment flags");
      this.#pieces.push(segment.data);
      if (segment.flags & LAST) yield join(...this.#pieces.splice(0));
    }
  }
}
