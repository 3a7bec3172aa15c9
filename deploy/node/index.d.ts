/**
 * Connects to a URI, a remote's name, a ticket or "local". The default is $TWOFOLD_URI. If the relay "local" does not run,
 * this fails at once, unless there is a `timeout`, a `spool` or `wait: false`.
 */
export function connect(uri?: string, options?: ConnectOptions): Promise<Relay>;

/** A string is sent as UTF-8. */
export type Body = string | ArrayBufferView | ArrayBuffer;
/** A Buffer. Without the declarations of Node.js, it appears as its base class. */
export type Bytes = typeof globalThis extends { Buffer: { alloc(size: number): infer B } } ? B : Uint8Array;
/** Milliseconds, or a text such as "1m30s". */
export type Duration = number | string;
/** Bytes, or a text such as "4MiB". */
export type Size = number | string;

/** `Symbol.asyncDispose`, if it is declared. */
export type DisposeKey = SymbolConstructor extends { asyncDispose: infer Key } ? Key & symbol : never;
/** `await using` closes it. */
export type Closable = { [Key in DisposeKey]: () => Promise<void> };

/** Without these, an operation waits through any outage. */
export interface Wait {
  /** Milliseconds until it fails with "timeout". 0 counts as 1, and Infinity as no limit. */
  timeout?: number;
  /** Fails it with "cancelled" and the name "AbortError". It closes a subscription or a server that is open. */
  signal?: AbortSignal;
}

/** Every failure. A handler throws one to reject a call, with a code of 1 to 64 bytes. */
export class TwofoldError extends Error {
  constructor(code: string, text?: string);
  /** A stable name, such as "forbidden", "timeout", "usage" or "closed". */
  readonly code: string;
  /** The message without the code. */
  readonly text: string;
  /** The outcome is unknown: the message may yet be stored, or the call may have run. */
  readonly sent: boolean;
}

/** The further options of the C library, which <twofold.h> describes, in camel case. */
export interface LibraryOptions {
  channels?: number;
  connectTimeout?: Duration;
  createKey?: boolean;
  exclusive?: boolean;
  handshakes?: number;
  instances?: number;
  join?: boolean;
  keepalive?: Duration;
  keyPhasePackets?: number;
  log?: "error" | "warn" | "info" | "debug";
  maxInFlight?: number;
  maxMessage?: Size;
  name?: string;
  peers?: number;
  rehandshake?: Duration;
  relay?: boolean;
  remote?: string;
  retryLimit?: Duration;
  routes?: "both" | "stream" | "datagram";
  sessionTimeout?: Duration;
  spoolMove?: boolean;
  spoolSize?: Size;
  /** Whether a refusal of the key stops the client. By default, it does only before the first connection, and without a spool. */
  stopWhenRefused?: boolean;
  store?: string | false;
  storeBytes?: Size;
  windowBytes?: Size;
  windowSegments?: number;
}

/** The options of `connect`. */
export interface ConnectOptions extends Wait, LibraryOptions {
  /** The key file, which is created if it is missing. Ids and durable names belong to the key, so keep the file. */
  identity?: string;
  /** A directory that keeps each message until the relay has it. A publish then waits only for the local disk. */
  spool?: string | false;
  /** With false, which is the default with a spool, `connect` resolves before the relay is reached. */
  wait?: boolean;
  /**
   * Is told whether a route works, and why not, after each change. `code` is the error's, such as "unauthorized", and is
   * absent in an ordinary outage. The default emits a warning after two seconds of an outage.
   */
  onState?: (state: { connected: boolean; reason: string; code?: string }) => void;
  /**
   * Is told of a spooled or timed-out message that is refused later, and, with an empty channel, of a handler's answer
   * that cannot be sent or a served name that is lost. The default emits a warning.
   */
  onRefusal?: (channel: string, error: TwofoldError) => void;
}

/** A connection. It keeps the process alive only while it has a pending operation, a subscription or an object. */
export interface Relay extends Closable {
  /** The node id of its key. */
  readonly id: string;
  /** Whether a route works. */
  readonly connected: boolean;
  /**
   * Copies the body, and resolves when it is stored. A channel's messages keep the order of their calls. Once 64 MiB of
   * them wait, further ones fail with "overloaded", unless they have `waitForRoom`.
   */
  publish(channel: string, body: Body, options?: PublishOptions): Promise<Ack>;
  /** Waits for all earlier publishes, or until the spool is empty. It fails after a refusal that `onRefusal` reports. */
  flush(options?: Wait): Promise<void>;
  /** Subscribes to a channel, or to a pattern such as "car/*". */
  subscribe(name: string, options?: SubscribeOptions): Promise<Subscription>;
  /** Calls a served object. A call is never repeated. Use `call<Reference>` for a method that answers with an object. */
  call<T extends Data | Reference = Data>(name: string, method: string, body?: Body, options?: CallOptions): Promise<T>;
  /** Gives a reference to the object that has this name now. */
  lookup(name: string, options?: Wait): Promise<Reference>;
  /** Serves an object under a name, also after each reconnection. */
  serve(name: string, handler: Handler, options?: ServeOptions): Promise<Server>;
  /** Creates an object without a name, to pass in a call or an answer. */
  export(handler: Handler, options?: ExportOptions): ExportedObject;
  /**
   * Ends subscriptions and servers, waits for publishes, confirmations, calls and running handlers, and disconnects. It
   * fails after `timeout` (default 5000), or with a late refusal that no flush has reported. Messages that stay in a
   * spool are no failure.
   */
  close(options?: { timeout?: number }): Promise<void>;
}

/** The options of `publish`. */
export interface PublishOptions extends Wait {
  /** Makes the publish safe to repeat: a channel stores each id of one key once. Characters: A-Z a-z 0-9 . _ : ~ - */
  id?: string | false;
  /** Up to 16 KiB that accompany the body. */
  meta?: Body | false | null;
  /** Subscribers skip the message this long after the call. */
  ttl?: Duration | false;
  /** Subscribers skip the message after this time. */
  expires?: Date | false;
  /** How the channel shares a slow link. */
  priority?: "high" | "normal" | "low";
  /** With false, the channel's messages wait while a metered route carries the connection. */
  metered?: boolean;
  /** With false, a missing channel is an error. */
  create?: boolean;
  /** Waits for every route, and adds the ack's `receipt`. */
  receipt?: boolean;
  /** Waits in order while the channel's queue is full, instead of failing. All such messages may take 2 GiB. */
  waitForRoom?: boolean;
}

/** Says that a message is stored. */
export interface Ack {
  /** Its number in the channel, or 0 if it is in a spool. */
  seq: number;
  /** An earlier publish with this id had stored it. */
  duplicate: boolean;
  /** One entry for each route. */
  receipt?: Copy[];
}

/** How a message fared on one route, and why it was left out or has failed. */
export interface Copy {
  kind: "stream" | "datagram";
  state: "delivered" | "left_out" | "failed" | "unconfirmed";
  reason: string;
}

/** The options of `subscribe`. The timeout applies until the relay has accepted. */
export interface SubscribeOptions extends Wait {
  /**
   * "new", "first", "last", a time ago such as "1h", a seq or a Date. A number is never a time.
   * The default is "first" with `durable`, and otherwise "new".
   */
  start?: string | number | Date;
  /** The relay keeps the position under this name and the connection's key. `start` applies only the first time. */
  durable?: string | false;
  /** With false, it skips the messages that were sent with this key. */
  echo?: boolean;
  /** One worker's part of a pattern's channels, such as "2/4". */
  share?: string | false;
  /** With false, a missing channel is an error. */
  create?: boolean;
  /** Accepts a channel that is missing and is not created, and delivers it once it exists. */
  waitForChannel?: boolean;
  /** Is called in order with the messages, and may throw. The default emits a warning. */
  onGap?: (gap: Gap) => unknown;
}

/**
 * The iteration ends when the subscription or its connection is closed, and throws after a cause such as "taken_over".
 * Leaving a `for await` closes it. Beyond a few MiB, unread messages stay at the relay.
 */
export interface Subscription extends AsyncIterable<Message>, Closable {
  /** Takes one message. A timeout or a signal ends only this wait, and loses nothing. */
  next(options?: Wait): Promise<IteratorResult<Message, undefined>>;
  /**
   * Discards unread messages, and waits for confirmations while a route works, or fails after `timeout`. Taken messages
   * can still be finished.
   */
  close(options: { timeout?: number }): Promise<void>;
  close(): Promise<void>;
}

/** A message that was stored in a channel. */
export interface Message {
  readonly channel: string;
  readonly seq: number;
  readonly body: Bytes;
  /** The body, decoded as UTF-8. It is an inherited getter, so `{ ...message }` and JSON.stringify leave it out. */
  get text(): string;
  readonly meta: Bytes;
  /** The same whenever this message is delivered again. */
  readonly fingerprint: string;
  /** Names this stored copy. */
  readonly uid: string;
  /** The sender's id for it. */
  readonly clientId: string;
  /** The node id of the sender's key. */
  readonly sender: string;
  /** When it was stored. */
  readonly time: Date;
  /** When it expires. */
  readonly expires?: Date;
  /** After a bridge: its seq at the source. */
  readonly sourceSeq?: number;
  /** After a bridge: when the source stored it. */
  readonly sourceTime?: Date;
  /**
   * Marks it as finished. The stored position moves only past finished messages. This does not wait; closing does.
   * False: the subscription is not durable, or the connection is closed.
   */
  done(): boolean;
  /** Like `done`, but also finishes the channel's earlier messages. */
  confirm(): boolean;
}

/** Messages that cannot be delivered, or a channel that a pattern has lost. */
export interface Gap {
  channel: string;
  /** The first skipped seq. */
  first: number;
  /** How many were skipped, or 0 if that is unknown. */
  count: number;
  /** Such as "trimmed", "expired", "epoch" or "deleted". */
  code: string;
  text: string;
}

/** The body of a call or an answer, with the references that accompany it. */
export type Data = Bytes & { readonly references: Reference[] };

/** A call never starts after its `timeout`. A `signal` cannot stop a call that has left. */
export interface CallOptions extends Wait {
  /** References and exported objects to pass along. */
  references?: Reference[];
}

/** The permission to call one object. It belongs to one connection, which holds at most 65,536. */
export abstract class Reference {
  /** Like the connection's `call`. */
  call<T extends Data | Reference = Data>(method: string, body?: Body, options?: CallOptions): Promise<T>;
  /** Whether both refer to the same object. */
  equals(other: unknown): boolean;
  /** Gives it up, as garbage collection does. Calls that have started continue. */
  drop(): void;
}

/** What a handler may return. */
export type Answer = void | Body | Reference | { body: Body; references?: Reference[] };

/**
 * Answers one call; `timeout` is what remains of the caller's. A TwofoldError that the program has created reaches the
 * caller. Any other exception, including that of a nested call, emits a warning, and the caller gets "failed".
 *
 * A call that leads back to the same object needs a further free handler. Give it a timeout, or all handlers can wait
 * for each other.
 */
export type Handler = (method: string, body: Data, call: { timeout?: number }) => Answer | Promise<Answer>;

/** The options of `serve`. The timeout applies until the relay has accepted the name. */
export interface ServeOptions extends Wait {
  /** Limits the handlers that run at once. The default is 16, and 1 handles calls in order. */
  concurrency?: number;
}

/** Serves an object under a name. */
export interface Server extends Closable {
  /**
   * Resolves once it or its connection is closed, and rejects if serving ends for another reason. If the program then
   * calls neither this nor `close`, its default exit code is 1. A withdrawn right only suspends serving.
   */
  wait(): Promise<void>;
  /** Withdraws the name, and waits for that while a route works. Running handlers can still answer. */
  close(): Promise<void>;
}

/** The options of `export`. */
export interface ExportOptions extends Omit<ServeOptions, "timeout"> {
  /** Is called whenever the object's last holder has gone. */
  onDrop?: () => void;
}

/** It lives until it is closed, or until neither the program nor any holder refers to it. */
export interface ExportedObject extends Reference {
  /** Makes all further calls fail with this code and text. Its references keep their identity unless it is `hard`. */
  revoke(code?: string, text?: string, options?: { hard?: boolean }): void;
  /** Revokes and deletes it. */
  close(): void;
}
