// Encodes and decodes frames (W1 to W9).
import assert from "node:assert/strict";
import { Reader, join, uint, varint } from "./wire.mjs";

export const HEADER_SIZE = 3;
export const STREAM = 0;
export const DATAGRAM = 1;
const MAX_RANGES = 32;
const TYPES = [
  "PADDING", "HELLO", "WELCOME", "SEGMENT", "LINK_ACK", "PACKET_ACK", "PING", "PONG", "CHALLENGE", "RESPONSE", "CLOSE",
];

export function frame(type, ...fields) {
  const payload = join(...fields);
  return join([TYPES.indexOf(type)], uint(2, payload.length), payload);
}

export function segmentFrame({ seq, flags, data }) {
  return frame("SEGMENT", uint(8, seq), [flags], data);
}

/** The runs of consecutive numbers, in ascending order. */
function toRanges(numbers) {
  const ranges = [];
  for (const number of [...numbers].sort((a, b) => a - b)) {
    if (ranges.at(-1)?.high === number - 1) ranges.at(-1).high = number;
    else ranges.push({ low: number, high: number });
  }
  return ranges;
}

export function isInRanges(ranges, number) {
  return ranges.some(({ low, high }) => low <= number && number <= high);
}

export function linkAckFrame(floor, counts, heldSeqs) {
  const fields = [uint(8, floor), varint(counts.length)];
  for (const { route, generation, bytes, first, repeats } of counts) {
    fields.push([route], ...[generation, bytes, first, repeats].map(varint));
  }
  const ranges = toRanges(heldSeqs).slice(0, MAX_RANGES);
  fields.push(varint(ranges.length));
  let missing = floor;
  for (const { low, high } of ranges) {
    fields.push(varint(low - missing - 1), varint(high - low));
    missing = high + 1;
  }
  return frame("LINK_ACK", ...fields);
}

export function packetAckFrame(generation, delay, numbers) {
  const ranges = toRanges(numbers).reverse().slice(0, MAX_RANGES);
  const fields = [generation, delay, ranges[0].high, ranges.length];
  for (const [index, { low, high }] of ranges.entries()) {
    if (index > 0) fields.push(ranges[index - 1].low - 2 - high);
    fields.push(high - low);
  }
  return frame("PACKET_ACK", ...fields.map(varint));
}

function readLinkAck(reader) {
  const floor = reader.uint(8);
  const counts = Array.from({ length: reader.varint() }, () => ({
    route: reader.uint(1),
    generation: reader.varint(),
    bytes: reader.varint(),
    first: reader.varint(),
    repeats: reader.varint(),
  }));
  const ranges = [];
  let missing = floor;
  for (let left = reader.varint(); left > 0; left--) {
    const low = missing + 1 + reader.varint();
    const high = low + reader.varint();
    ranges.push({ low, high });
    missing = high + 1;
  }
  return { floor, counts, ranges };
}

function readPacketAck(reader) {
  const [generation, delay, largest, count] = Array.from({ length: 4 }, () => reader.varint());
  const ranges = [{ high: largest, low: largest - reader.varint() }];
  while (ranges.length < count) {
    const high = ranges.at(-1).low - 2 - reader.varint();
    ranges.push({ high, low: high - reader.varint() });
  }
  assert(ranges.at(-1).low >= 0, "malformed: a negative packet number");
  return { generation, delay, largest, ranges };
}

function readFields(type, reader) {
  switch (type) {
    case "PADDING": case "WELCOME":
      return { payload: reader.take() };
    case "SEGMENT":
      return { seq: reader.uint(8), flags: reader.uint(1), data: reader.take() };
    case "LINK_ACK":
      return readLinkAck(reader);
    case "PACKET_ACK":
      return readPacketAck(reader);
    case "PING": case "PONG": case "CHALLENGE": case "RESPONSE":
      return { token: reader.take(8) };
    case "CLOSE":
      return { code: reader.varint(), reason: reader.take().toString() };
    default:
      assert.fail(`malformed: frame type ${type}`);
  }
}

function startsWithWholeFrame(bytes) {
  return bytes.length >= HEADER_SIZE && bytes.length >= HEADER_SIZE + bytes.readUInt16BE(1);
}

/** Takes all whole frames from the reader. */
export function readFrames(reader) {
  const frames = [];
  while (startsWithWholeFrame(reader.rest)) {
    const type = TYPES[reader.uint(1)];
    const payload = new Reader(reader.take(reader.uint(2)));
    frames.push({ type, ...readFields(type, payload) });
    payload.end();
  }
  return frames;
}
