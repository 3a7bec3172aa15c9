// Publishes through a child process `twofold pub`, without a package. Copy Publisher into your own program.
//
//   node publish.mjs URI CHANNEL   # sends each line of stdin, unless it is already stored
//
// consume.mjs is the other half.
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";

/** @typedef {{seq: number, duplicate: boolean}} Ack */

/** Publishes to one channel, in order. It may start before the relay, and waits through any outage. */
class Publisher {
  #child;
  #ended;
  /** @type {Error | undefined} */
  #failure;
  /** @type {{resolve: (ack: Ack) => void, reject: (error: Error) => void} | undefined} */
  #waiting;
  /** @type {Promise<unknown>} Resolves when the latest publish has settled. */
  #idle = Promise.resolve();

  /**
   * @param {string} uri a URI, a remote's name or "local"
   * @param {string} channel
   * @param {{deduplicate?: boolean}} [options] With `deduplicate`, a message's id is the hash of its text. A retry is
   *   then safe even after a crash, but equal texts are stored only once, so each needs an order number or a time.
   */
  constructor(uri, channel, { deduplicate = false } = {}) {
    const ids = deduplicate ? ["--id-from", "sha256"] : [];
    const args = ["pub", "-0", "--json", "--connect-timeout", "never", ...ids, "--", uri, channel];
    this.#child = spawn("twofold", args, { stdio: ["pipe", "pipe", "inherit"] });
    this.#child.on("error", (error) => this.#fail(error));
    this.#child.on("close", (status, signal) => this.#fail(new Error(`twofold pub exited with ${status ?? signal}`)));
    this.#child.stdin.on("error", () => {}); // the child has gone, and "close" says why
    this.#ended = new Promise((resolve) => this.#child.on("close", resolve));
    createInterface({ input: this.#child.stdout }).on("line", (line) => this.#settle(line));
  }

  /**
   * Resolves when the relay has stored the message. Messages go one at a time, since a refusal could otherwise
   * overtake an ack and settle the wrong promise.
   * @param {string} text
   * @returns {Promise<Ack>}
   */
  publish(text) {
    const ack = this.#idle.then(() => this.#send(text));
    this.#idle = ack.catch(() => {});
    return ack.then(); // a new promise, so that Node reports a rejection that the caller ignores
  }

  /** Waits until every publish is settled and the child has exited. */
  async close() {
    await this.#idle;
    this.#failure ??= new Error("the publisher is closed");
    this.#child.stdin.end();
    await this.#ended;
  }

  /**
   * @param {string} text
   * @returns {Promise<Ack>}
   */
  #send(text) {
    if (this.#failure) throw this.#failure;
    if (text.includes("\0")) throw new TypeError("a message cannot contain NUL");
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
      this.#child.stdin.write(text + "\0");
    });
  }

  /** @param {string} line an ack or a refusal */
  #settle(line) {
    let answer;
    try {
      answer = JSON.parse(line);
    } catch {
      return; // the child was killed in the middle of a line, and "close" follows
    }
    if (answer.code) {
      this.#waiting?.reject(Object.assign(new Error(answer.message), { code: answer.code }));
    } else {
      this.#waiting?.resolve(answer);
    }
  }

  /** @param {Error} error */
  #fail(error) {
    this.#failure ??= error;
    this.#waiting?.reject(error);
  }
}

if (process.argv.length !== 4) {
  console.error("usage: node publish.mjs URI CHANNEL");
  process.exit(1);
}
// Each order is unique. Omit `deduplicate` for texts that can recur, such as "door open".
const publisher = new Publisher(process.argv[2], process.argv[3], { deduplicate: true });
try {
  for await (const line of createInterface({ input: process.stdin, crlfDelay: Infinity })) {
    const { duplicate } = await publisher.publish(line);
    console.log(duplicate ? "already stored" : "stored", line.split(" ")[0]);
  }
} catch (error) {
  console.error(String(error));
  process.exitCode = 1;
} finally {
  process.stdin.destroy();
  await publisher.close();
}
