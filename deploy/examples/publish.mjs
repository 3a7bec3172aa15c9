// Publishes through a child process `twofold pub`, without a package.
// For a new program, use the package in deploy/node, which has many publishes in flight, options and calls.
//
//   node publish.mjs URI CHANNEL   # sends each line of stdin, unless it is already stored
//
// consume.mjs is the other half. Under systemd, set KillMode=mixed, so that the child outlasts the signal to stop.
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";

/** @typedef {{seq: number, duplicate: boolean}} Ack */

const BODY_MAX = 1024 * 1024 - 4096;

/**
 * Ends a detached child five seconds after this process has died, which leaves time for its last message.
 * @param {import("node:child_process").ChildProcess} child
 */
function endWithThisProcess(child) {
  const script = 'read -r _ || { sleep 5; kill -TERM "-$0"; }';
  const guard = spawn("/bin/sh", ["-c", script, `${child.pid}`], { stdio: ["pipe", "ignore", "ignore"], detached: true });
  guard.on("error", () => {}); // publishing works without it
  guard.stdin.on("error", () => {});
  child.on("close", () => guard.stdin.end("\n"));
}

/** Publishes to one channel, in order. It may start before the relay, and waits through any outage. */
class Publisher {
  #args;
  /** @type {import("node:child_process").ChildProcess | undefined} */
  #child;
  /** @type {Promise<unknown> | undefined} */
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
    this.#args = ["pub", "-0", "--json", "--connect-timeout", "never", ...ids, "--", uri, channel];
    this.#start();
  }

  /** The child is detached, or Ctrl-C would end it before the program can finish its publishes. */
  #start() {
    const child = spawn("twofold", this.#args, { stdio: ["pipe", "pipe", "inherit"], detached: true });
    this.#child = child;
    child.on("spawn", () => endWithThisProcess(child));
    child.on("error", (error) => this.#lose(child, error));
    child.on("close", (status, signal) => this.#lose(child, new Error(`twofold pub exited with ${status ?? signal}`)));
    child.stdin.on("error", () => {}); // the child has gone, and "close" says why
    this.#ended = new Promise((resolve) => child.on("close", resolve));
    createInterface({ input: child.stdout }).on("line", (line) => this.#settle(line));
    return child;
  }

  /**
   * Resolves when the relay has stored the message. Messages go one at a time, since a refusal could otherwise
   * overtake an ack and settle the wrong promise.
   * @param {string | Uint8Array} text without NUL
   * @returns {Promise<Ack>}
   */
  publish(text) {
    const ack = this.#idle.then(() => this.#send(text));
    this.#idle = ack.catch(() => {});
    return ack.then(); // a new promise, so that Node reports a rejection that the caller ignores
  }

  /**
   * Waits until every publish is settled and the child has exited.
   * @param {{timeout?: number}} [options] After `timeout` milliseconds, the remaining publishes are rejected.
   */
  async close({ timeout } = {}) {
    const giveUp = () => {
      this.#failure ??= Object.assign(new Error("the publisher was closed before the ack"), { code: "timeout" });
      this.#child?.kill("SIGKILL");
    };
    const timer = Number.isFinite(timeout) ? setTimeout(giveUp, timeout) : undefined;
    await this.#idle;
    this.#failure ??= new Error("the publisher is closed");
    this.#child?.stdin?.end();
    await this.#ended;
    clearTimeout(timer);
  }

  /**
   * @param {string | Uint8Array} text
   * @returns {Promise<Ack>}
   */
  #send(text) {
    if (this.#failure) throw this.#failure;
    const body = typeof text === "string" ? Buffer.from(text) : text;
    if (!(body instanceof Uint8Array)) throw new TypeError("a message must be a string or a Uint8Array");
    if (body.length > BODY_MAX) {
      throw Object.assign(new Error(`a message has at most ${BODY_MAX} bytes`), { code: "message_too_large" });
    }
    if (body.includes(0)) throw new TypeError("a message cannot contain NUL");
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
      (this.#child ?? this.#start()).stdin?.write(Buffer.concat([body, Buffer.of(0)]));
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

  /**
   * Fails only the message in flight. The next one starts a new child.
   * @param {import("node:child_process").ChildProcess} child
   * @param {Error} error
   */
  #lose(child, error) {
    if (child !== this.#child) return;
    this.#child = undefined;
    this.#waiting?.reject(this.#failure ?? error);
  }
}

/**
 * In newer versions of Node, readline would also end a line at U+2028.
 * @param {import("node:stream").Readable} input
 */
async function* linesOf(input) {
  let rest = "";
  for await (const part of input.setEncoding("utf8")) {
    const lines = (rest + part).split(/\r?\n/);
    rest = lines.pop() ?? "";
    yield* lines;
  }
  if (rest) yield rest;
}

if (process.argv.length !== 4) {
  console.error("usage: node publish.mjs URI CHANNEL");
  process.exit(1);
}
// Each order is unique. Omit `deduplicate` for texts that can recur, such as "door open".
const publisher = new Publisher(process.argv[2], process.argv[3], { deduplicate: true });
try {
  for await (const line of linesOf(process.stdin)) {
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
