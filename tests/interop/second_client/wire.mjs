// The integer formats of the section "Numbers", and a bounded reader.
import assert from "node:assert/strict";

/** A big-endian integer of `size` bytes. */
export function uint(size, value) {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt.asUintN(64, BigInt(value)));
  return bytes.subarray(8 - size);
}

export function varint(value) {
  const sizeBits = [2 ** 6, 2 ** 14, 2 ** 30, 2 ** 62].findIndex((limit) => value < limit);
  const bytes = uint(1 << sizeBits, value);
  bytes[0] |= sizeBits << 6;
  return bytes;
}

export function join(...parts) {
  return Buffer.concat(parts.map((part) => Buffer.from(part)));
}

function toInteger(bytes) {
  const value = BigInt("0x" + bytes.toString("hex"));
  return value <= Number.MAX_SAFE_INTEGER ? Number(value) : value;
}

/** Integers are returned as numbers, or as BigInts if they are too large for that. */
export class Reader {
  constructor(bytes) {
    this.rest = bytes;
  }

  take(size = this.rest.length) {
    assert(size <= this.rest.length, "malformed: missing bytes");
    const bytes = this.rest.subarray(0, size);
    this.rest = this.rest.subarray(size);
    return bytes;
  }

  uint(size) {
    return toInteger(this.take(size));
  }

  varint() {
    const first = this.uint(1);
    const size = 1 << (first >> 6);
    return toInteger(join([first & 0x3f], this.take(size - 1)));
  }

  end() {
    assert.equal(this.rest.length, 0, "malformed: surplus bytes");
  }
}
