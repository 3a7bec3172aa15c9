// Publishes through a child process `twofold pub`, without a package. Copy Publisher into your own program.
//
//   node publish.mjs URI CHANNEL   # sends each line of stdin
//
// consume.mjs is the other half.
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { createInterface } from "node:readline";

/** @typedef {{seq: number, duplicate: boolean}} Ack */

/** Publishes to one channel, in order. Once it has connected, it waits through any outage. */
class Publisher {
  #child;
  #ended;
  /** @type {Error | undefined} */
  #failure;
  /** @type {{id: string, resolve: (ack: Ack) => void, reject: (error: Error) => void}[]} */
  #waiting = [];

  /**
   * @param {string} uri a URI, a remote's name or "local"
   * @param {string} channel
   */
  constructor(uri, channel) {
    const args = ["pub", "-0", "--json", "--id-from", "sha256", "--", uri, channel];
    this.#child = spawn("twofold", args, { stdio: ["pipe", "pipe", "inherit"] });
    this.#child.on("error", (error) => this.#fail(error));
    this.#child.on("close", (status, signal) => this.#fail(new Error(`twofold pub exited with ${status ?? signal}`)));
    this.#child.stdin.on("error", () => {}); // the child has gone, and "close" says why
    this.#ended = new Promise((resolve) => this.#child.on("close", resolve));
    createInterface({ input: this.#child.stdout }).on("line", (line) => this.#settle(line));
  }

  /**
   * Resolves when the relay has stored the message. Its id is the hash of the text, so a retry is safe, and equal
   * texts are stored only once. Put something unique into each, such as an order number.
   * @param {string} text
   * @returns {Promise<Ack>}
   */
  async publish(text) {
    if (this.#failure) throw this.#failure;
    if (text.includes("\0")) throw new TypeError("a message cannot contain NUL");
    const id = createHash("sha256").update(text).digest("hex");
    return new Promise((resolve, reject) => {
      this.#waiting.push({ id, resolve, reject });
      this.#child.stdin.write(text + "\0");
    });
  }

  /** Waits until every publish is settled and the child has exited. */
  async close() {
    this.#failure ??= new Error("the publisher is closed");
    this.#child.stdin.end();
    await this.#ended;
  }

  /** @param {string} line an ack or a refusal, which can overtake earlier acks */
  #settle(line) {
    let answer;
    try {
      answer = JSON.parse(line);
    } catch {
      return; // the child was killed in the middle of a line, and "close" follows
    }
    const index = this.#waiting.findIndex(({ id }) => id === answer.client_id);
    if (index < 0) return;
    const [{ resolve, reject }] = this.#waiting.splice(index, 1);
    if (answer.code) {
      reject(Object.assign(new Error(answer.message), { code: answer.code }));
    } else {
      resolve(answer);
    }
  }

  /** @param {Error} error */
  #fail(error) {
    this.#failure ??= error;
    for (const { reject } of this.#waiting.splice(0)) reject(error);
  }
}

if (process.argv.length !== 4) {
  console.error("usage: node publish.mjs URI CHANNEL");
  process.exit(1);
}
const publisher = new Publisher(process.argv[2], process.argv[3]);
try {
  for await (const line of createInterface({ input: process.stdin, crlfDelay: Infinity })) {
    await publisher.publish(line);
    console.log("stored", line.split(" ")[0]);
  }
} catch (error) {
  console.error(String(error));
  process.exitCode = 1;
} finally {
  process.stdin.destroy();
  await publisher.close();
}
