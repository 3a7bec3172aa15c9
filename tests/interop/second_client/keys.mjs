// Seals and opens the packets of one generation (K2 to K8). A test never reaches 2^32 packets, so the number in a
// packet is its full number.
import crypto from "node:crypto";
import { join, uint } from "./wire.mjs";

const HEADER_SIZE = 13;
const TAG_SIZE = 16;
const FLAGS = 0x40;
const KEY_SIZES = { "aes-128-gcm": 16, "chacha20-poly1305": 32 };
const PHASE_PACKETS = 50; // low, so that a short test passes through several phases

/** HKDF-Expand, for at most one block of output. */
function derive(secret, label, size) {
  const info = join(uint(2, size), [8 + label.length], "twofold ", label, [0]);
  return crypto.createHmac("sha256", secret).update(join(info, [1])).digest().subarray(0, size);
}

class Phase {
  constructor(cipher, secret, index = 0) {
    this.cipher = cipher;
    this.index = index;
    this.flags = FLAGS + (index % 4);
    this.key = derive(secret, "key", KEY_SIZES[cipher]);
    this.iv = derive(secret, "iv", 12);
    this.nextSecret = derive(secret, "next", 32);
  }

  next() {
    return new Phase(this.cipher, this.nextSecret, this.index + 1);
  }

  #start(create, number, header) {
    const nonce = join(uint(4, 0), uint(8, number)).map((byte, index) => byte ^ this.iv[index]);
    return create(this.cipher, this.key, nonce, { authTagLength: TAG_SIZE }).setAAD(header);
  }

  seal(connectionId, number, plaintext) {
    const header = join([this.flags], connectionId, uint(4, number));
    const cipher = this.#start(crypto.createCipheriv, number, header);
    return join(header, cipher.update(plaintext), cipher.final(), cipher.getAuthTag());
  }

  /** Returns null if the packet is not authentic. */
  open(number, packet) {
    const cipher = this.#start(crypto.createDecipheriv, number, packet.subarray(0, HEADER_SIZE));
    cipher.setAuthTag(packet.subarray(-TAG_SIZE));
    try {
      return join(cipher.update(packet.subarray(HEADER_SIZE, -TAG_SIZE)), cipher.final());
    } catch {
      return null;
    }
  }
}

export class Keys {
  nextNumber = 0;
  opened = new Set();
  replays = 0;
  #phaseStart = 0; // the first packet number of the sending phase
  #previous = null;
  #previousStart = 0; // numbers below these belong to earlier receiving phases
  #receivingStart = 0;
  #aboveOpened = 0;

  constructor(cipher, secrets, ownId, peerId) {
    this.sending = new Phase(cipher, secrets.subarray(0, 32));
    this.receiving = new Phase(cipher, secrets.subarray(32));
    this.ownId = ownId;
    this.peerId = peerId;
  }

  owns(packet) {
    return this.ownId.equals(packet.subarray(1, 9));
  }

  seal(plaintext) {
    const isPhaseUsedUp = this.nextNumber - this.#phaseStart >= PHASE_PACKETS;
    if (isPhaseUsedUp && !this.#isAhead()) this.#advanceSending();
    return this.sending.seal(this.peerId, this.nextNumber++, plaintext);
  }

  /** Returns the plaintext, or null if the packet is to be dropped. */
  open(packet) {
    const number = packet.readUInt32BE(9);
    if (this.opened.has(number)) {
      this.replays++;
      return null;
    }
    const phase = this.#choosePhase(packet[0], number);
    const plaintext = phase?.open(number, packet);
    if (!plaintext) return null;
    if (phase.index > this.receiving.index) this.#advanceReceiving();
    this.opened.add(number);
    this.#aboveOpened = Math.max(this.#aboveOpened, number + 1);
    return plaintext;
  }

  onAcked(largest) {
    if (this.#isAhead() && largest >= this.#phaseStart) this.#advanceReceiving();
  }

  #choosePhase(flags, number) {
    if (flags === this.receiving.flags && number >= this.#receivingStart) return this.receiving;
    if (flags === this.#previous?.flags && number >= this.#previousStart) return this.#previous;
    const next = this.receiving.next();
    if (flags === next.flags && number >= this.#aboveOpened) return next;
    return null;
  }

  #isAhead() {
    return this.sending.index > this.receiving.index;
  }

  #advanceSending() {
    this.sending = this.sending.next();
    this.#phaseStart = this.nextNumber;
  }

  #advanceReceiving() {
    if (!this.#isAhead()) this.#advanceSending();
    this.#previous = this.receiving;
    this.#previousStart = this.#receivingStart;
    this.receiving = this.receiving.next();
    this.#receivingStart = this.#aboveOpened;
  }
}
