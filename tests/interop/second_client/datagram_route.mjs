// The datagram route: its generations (K10, L9), packet acks (L5) and slot (L7).
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import dgram from "node:dgram";
import { DATAGRAM, HEADER_SIZE, frame, isInRanges, packetAckFrame, readFrames, segmentFrame } from "./frames.mjs";
import { newCounts } from "./segments.mjs";
import { Reader, join } from "./wire.mjs";

const BASE_PLAINTEXT = 1171;
const OBLIGE_NO_ACK = ["LINK_ACK", "PACKET_ACK", "PADDING", "CLOSE"];
// A fixed window and timeout stand in for congestion control. That is enough on loopback only.
const MAX_IN_FLIGHT = 16;
const TIMEOUT_MS = 50;

function padded(bytes) {
  return join(bytes, frame("PADDING", Buffer.alloc(BASE_PLAINTEXT - bytes.length - HEADER_SIZE)));
}

export class DatagramRoute {
  newest = null;
  #confirmed = null;
  #generations = [];
  #inFlight = [];
  #socket = dgram.createSocket("udp4").unref();

  constructor(onFrame) {
    this.#socket.on("message", (packet) => this.#onPacket(packet, onFrame));
  }

  get isConfirmed() {
    return this.#confirmed === this.newest;
  }

  get counts() {
    return this.newest.counts;
  }

  addGeneration(number, keys, address) {
    const counts = newCounts(DATAGRAM, number);
    this.newest = { number, keys, address, counts, token: randomBytes(8), nextChallenge: 0, owesAck: false };
    this.#generations.push(this.newest);
  }

  send(bytes, { keys, address } = this.#confirmed ?? this.newest) {
    this.#socket.send(keys.seal(bytes), address.port, address.host);
  }

  sendChallengeIfDue(now) {
    if (this.isConfirmed || now < this.newest.nextChallenge) return;
    this.newest.nextChallenge = now + TIMEOUT_MS;
    this.send(padded(frame("CHALLENGE", this.newest.token)), this.newest);
  }

  /** Always sends and resends every segment, so it need not know whether the stream works. */
  sendSegments(segments, now) {
    if (!this.#confirmed) return;
    const { keys } = this.#confirmed;
    this.#inFlight = this.#inFlight.filter((packet) => now < packet.deadline);
    for (const segment of segments) {
      if (this.#inFlight.length === MAX_IN_FLIGHT) return;
      if (this.#inFlight.some((packet) => packet.segment === segment)) continue;
      this.#inFlight.push({ segment, keys, number: keys.nextNumber, deadline: now + TIMEOUT_MS });
      this.send(segmentFrame(segment));
    }
  }

  /** The PACKET_ACK frames that are due. They are sent at once, so their delay is 0. */
  takeAcks() {
    const owing = this.#generations.filter((generation) => generation.owesAck);
    for (const generation of owing) generation.owesAck = false;
    return owing.map(({ number, keys }) => packetAckFrame(number, 0, keys.opened));
  }

  onResponse(token) {
    if (token.equals(this.newest.token)) this.#confirmed = this.newest;
  }

  onPacketAck({ generation, largest, ranges }) {
    const keys = this.#generations.find(({ number }) => number === generation)?.keys;
    assert(keys && largest < keys.nextNumber, "bad_ack: the packet was never sent");
    keys.onAcked(largest);
    const isAcked = (packet) => packet.keys === keys && isInRanges(ranges, packet.number);
    this.#inFlight = this.#inFlight.filter((packet) => !isAcked(packet));
  }

  #onPacket(packet, onFrame) {
    const generation = this.#generations.find(({ keys }) => keys.owns(packet));
    const plaintext = generation?.keys.open(packet);
    if (!plaintext) return;
    const reader = new Reader(plaintext);
    const frames = readFrames(reader);
    reader.end();
    generation.owesAck ||= frames.some(({ type }) => !OBLIGE_NO_ACK.includes(type));
    for (const received of frames) onFrame(received, this, generation.counts);
  }
}
