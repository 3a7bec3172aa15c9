// MessagePack without negative integers, floats and ext types. The encoder always writes the longest form, which a
// receiver must accept (M1).
import assert from "node:assert/strict";
import { Reader, join, uint } from "./wire.mjs";

export function encode(value) {
  if (value === null) return join([0xc0]);
  if (typeof value === "boolean") return join([value ? 0xc3 : 0xc2]);
  if (typeof value === "number" || typeof value === "bigint") return join([0xcf], uint(8, value));
  if (typeof value === "string") return join([0xdb], uint(4, Buffer.byteLength(value)), value);
  if (Buffer.isBuffer(value)) return join([0xc6], uint(4, value.length), value);
  if (Array.isArray(value)) return join([0xdd], uint(4, value.length), ...value.map(encode));
  const entries = Object.entries(value).filter(([, item]) => item !== undefined);
  return join([0xdf], uint(4, entries.length), ...entries.flat().map(encode));
}

function readArray(reader, length) {
  return Array.from({ length }, () => read(reader));
}

function readMap(reader, length) {
  return Object.fromEntries(Array.from({ length }, () => readArray(reader, 2)));
}

function read(reader) {
  const type = reader.uint(1);
  if (type < 0x80) return type;
  if (type < 0x90) return readMap(reader, type - 0x80);
  if (type < 0xa0) return readArray(reader, type - 0x90);
  if (type < 0xc0) return reader.take(type - 0xa0).toString();
  switch (type) {
    case 0xc0:
      return null;
    case 0xc2: case 0xc3:
      return type === 0xc3;
    case 0xc4: case 0xc5: case 0xc6:
      return reader.take(reader.uint(1 << (type - 0xc4)));
    case 0xcc: case 0xcd: case 0xce: case 0xcf:
      return reader.uint(1 << (type - 0xcc));
    case 0xd9: case 0xda: case 0xdb:
      return reader.take(reader.uint(1 << (type - 0xd9))).toString();
    case 0xdc: case 0xdd:
      return readArray(reader, reader.uint(2 << (type - 0xdc)));
    case 0xde: case 0xdf:
      return readMap(reader, reader.uint(2 << (type - 0xde)));
    default:
      assert.fail(`malformed: MessagePack type ${type}`);
  }
}

export function decode(bytes) {
  const reader = new Reader(bytes);
  const value = read(reader);
  reader.end();
  return value;
}
