// Joins both routes into one ordered sequence of messages in each direction (L4, L8, L9, L11).
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { DatagramRoute } from "./datagram_route.mjs";
import { frame, linkAckFrame } from "./frames.mjs";
import { handshake } from "./handshake.mjs";
import { DuplicateFilter, SendQueue } from "./segments.mjs";
import { StreamRoute } from "./stream_route.mjs";
import { join, varint } from "./wire.mjs";

const TICK_MS = 10; // how often the timeouts of the datagram route are checked
const KEEPALIVE_MS = 10000; // the default of H6

export class Link {
  onMessage = null;
  welcome = null;
  stream = null;
  datagram = new DatagramRoute(this.#onFrame.bind(this));
  filter = new DuplicateFilter();
  peerCounts = []; // the relay's latest report for each route
  #queue = new SendQueue();
  #instance = randomBytes(8).readBigUInt64BE();
  #options;
  #owesAck = false;
  #isClosed = false;

  constructor(options) {
    this.#options = options;
  }

  async open() {
    this.#adopt(await handshake(this.#options, this.#instance));
    setInterval(() => this.#flush(), TICK_MS).unref();
    setInterval(() => this.#sendOnBoth(frame("PING", randomBytes(8))), KEEPALIVE_MS).unref();
  }

  async resume() {
    const { session, generation } = this.welcome;
    const result = await handshake(this.#options, this.#instance, { session, next: this.filter.floor });
    assert.equal(result.welcome.session, session, "the session was not resumed");
    assert.equal(result.welcome.generation, generation + 1);
    this.#queue.onAck({ floor: result.welcome.resume.next, ranges: [] });
    this.stream.close();
    this.#adopt(result);
  }

  send(message) {
    this.#queue.push(message);
    setImmediate(() => this.#flush());
  }

  close() {
    this.#sendOnBoth(frame("CLOSE", varint(0)));
    this.#isClosed = true;
    this.stream.close();
  }

  #adopt({ socket, frames, welcome, keys, address }) {
    this.welcome = welcome;
    this.stream = new StreamRoute(socket, welcome.generation);
    this.datagram.addGeneration(welcome.generation, keys, address);
    this.#read(this.stream, frames);
  }

  async #read(stream, frames) {
    for await (const received of frames) this.#onFrame(received, stream, stream.counts);
  }

  #sendOnBoth(bytes) {
    if (this.#isClosed) return;
    this.stream.send(bytes);
    this.datagram.send(bytes);
  }

  #sendAcks() {
    const packetAcks = this.datagram.takeAcks();
    if (!this.#owesAck && packetAcks.length === 0) return;
    this.#owesAck = false;
    const counts = [this.stream.counts, this.datagram.counts];
    this.#sendOnBoth(join(linkAckFrame(this.filter.floor, counts, this.filter.held.keys()), ...packetAcks));
  }

  #flush() {
    if (this.#isClosed) return;
    const now = performance.now();
    const segments = this.#queue.sendable();
    this.datagram.sendChallengeIfDue(now);
    this.#sendAcks();
    this.stream.sendSegments(segments);
    this.datagram.sendSegments(segments, now);
  }

  #onFrame(received, route, counts) {
    if (this.#isClosed) return;
    setImmediate(() => this.#flush());
    switch (received.type) {
      case "SEGMENT":
        this.#owesAck = true;
        this.filter.add(received, counts);
        for (const message of this.filter.messages()) this.onMessage(message);
        break;
      case "LINK_ACK":
        this.#queue.onAck(received);
        for (const report of received.counts) this.peerCounts[report.route] = report;
        break;
      case "PACKET_ACK":
        this.datagram.onPacketAck(received);
        break;
      case "PING":
        this.#owesAck = true;
        route.send(frame("PONG", received.token));
        break;
      case "CHALLENGE":
        (this.stream.isOpen ? this.stream : this.datagram).send(frame("RESPONSE", received.token));
        break;
      case "RESPONSE":
        this.datagram.onResponse(received.token);
        break;
      case "PADDING": case "PONG":
        break;
      default:
        assert.fail(`unexpected frame: ${JSON.stringify(received)}`);
    }
  }
}
