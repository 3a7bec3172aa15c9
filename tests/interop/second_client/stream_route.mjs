// The stream of one generation, and its slot (L6).
import { STREAM, segmentFrame } from "./frames.mjs";
import { newCounts } from "./segments.mjs";

export class StreamRoute {
  #socket;
  #nextSeq = 0;

  constructor(socket, generation) {
    this.#socket = socket;
    this.counts = newCounts(STREAM, generation);
  }

  get isOpen() {
    return this.#socket.writable;
  }

  send(bytes) {
    if (this.isOpen) this.#socket.write(bytes);
  }

  sendSegments(segments) {
    for (const segment of segments) {
      if (segment.seq < this.#nextSeq) continue;
      if (this.#socket.writableNeedDrain) return;
      this.send(segmentFrame(segment));
      this.#nextSeq = segment.seq + 1;
    }
  }

  close() {
    this.#socket.destroySoon();
  }
}
