// A client for the native endpoint. It keeps each send until it is stored, resends in order after a reconnect, and
// resumes from its watermark, so it reports each message once and in the relay's order.

/**
 * @typedef {{seq: number, timestamp: number, clientId: string, sender: string, text: string, own: boolean}} Message
 * @typedef {object} Listener
 * @property {(message: Message) => void} stored
 * @property {(clientId: string, text: string, reason: string) => void} failed
 * @property {(text: string) => void} notice
 * @property {() => void} reset The history has changed and is about to be replayed.
 * @property {(status: string) => void} status
 */

const PING_MS = 20000;
const MAX_FRAME_BYTES = 200000; // at 100 kbit/s, a larger message would not arrive between two pings

export class Conversation {
  /** @type {Map<string, string>} Texts by client id, oldest first. */
  outbox = new Map();
  /** @type {WebSocket | undefined} */
  #socket;
  /** @type {string | undefined} */
  #epoch;
  #watermark = 0;
  #maxBytes = 0; // 0 until the welcome
  #failures = 0;
  #pinger = 0;

  /**
   * @param {string} url
   * @param {{conversationId: string, userId: string, token?: string}} hello
   * @param {Listener} listener
   */
  constructor(url, hello, listener) {
    this.url = url;
    this.hello = hello;
    this.listener = listener;
    this.#connect();
  }

  /** @param {string} clientId @param {string} text */
  send(clientId, text) {
    this.outbox.set(clientId, text);
    if (this.#maxBytes === 0) return;
    if (new Blob([text]).size > this.#maxBytes) this.#fail(clientId, `longer than ${this.#maxBytes} bytes`);
    else this.#write({ type: "text", clientId, data: { text } });
  }

  /** @param {object} frame */
  #write(frame) {
    if (this.#socket?.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(frame));
  }

  #connect() {
    let heard = false;
    const socket = (this.#socket = new WebSocket(this.url, "converger.v1"));
    socket.onopen = () => this.#write({
      type: "hello", ...this.hello, watermark: this.#watermark, epoch: this.#epoch, maxFrameBytes: MAX_FRAME_BYTES,
    });
    socket.onclose = () => this.#reconnect();
    socket.onmessage = (event) => {
      heard = true;
      this.#receive(JSON.parse(event.data));
    };
    this.#pinger = setInterval(() => {
      if (heard) this.#write({ type: "ping" });
      else this.#reconnect();
      heard = false;
    }, PING_MS);
  }

  /** @param {string} status */
  #disconnect(status) {
    if (this.#socket) this.#socket.onclose = this.#socket.onmessage = null;
    this.#socket?.close();
    this.#maxBytes = 0;
    clearInterval(this.#pinger);
    this.listener.status(status);
  }

  #reconnect(atLeastMs = 0) {
    this.#disconnect("Reconnecting…");
    const backoff = Math.min(250 * 2 ** this.#failures++, 3000) * (0.5 + Math.random() / 2);
    setTimeout(() => this.#connect(), Math.max(backoff, atLeastMs));
  }

  /** @param {{type: string, seq: number, timestamp: number, clientId: string, [field: string]: any}} frame */
  #receive(frame) {
    const { type, data } = frame;
    if (type === "welcome") {
      if (this.#watermark === 0) this.#epoch = data.epoch; // any other watermark keeps the epoch that it came with
      this.#maxBytes = data.limits.maxTextBytes;
      this.#failures = 0;
      this.listener.status("Connected");
      this.outbox.forEach((text, clientId) => this.send(clientId, text));
    } else if (type === "ack") {
      const text = this.outbox.get(frame.clientId);
      if (text !== undefined) this.#advance({ ...frame, text, sender: this.hello.userId, own: true });
    } else if (type === "text" || type === "binary") {
      this.#advance({ ...frame, text: data.text ?? "(binary data)", sender: frame.sender.id, own: frame.from === "user" });
    } else if (data?.code === "invalid_watermark" || data?.reason === "epoch") {
      this.#watermark = 0;
      this.#epoch = undefined;
      this.listener.reset();
      this.#reconnect();
    } else if (type === "gap") {
      this.#watermark = data.last;
      this.listener.notice(`Messages ${data.first} to ${data.last} are not available (${data.reason}).`);
    } else if (type === "error") {
      if (data.retryable) this.#reconnect(data.retryAfterMs);
      else if (data.clientId) this.#fail(data.clientId, data.message);
      else this.#disconnect(data.message);
    }
  }

  /** An ack that overtakes the replay is skipped, because the replay includes its message. @param {Message} message */
  #advance(message) {
    if (message.seq > this.#watermark + 1) return;
    const wasPending = message.own && this.outbox.delete(message.clientId);
    if (message.seq > this.#watermark || wasPending) this.listener.stored(message);
    this.#watermark = Math.max(this.#watermark, message.seq);
  }

  /** @param {string} clientId @param {string} reason */
  #fail(clientId, reason) {
    const text = this.outbox.get(clientId) ?? "";
    this.outbox.delete(clientId);
    this.listener.failed(clientId, text, reason);
  }
}
