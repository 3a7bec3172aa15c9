// Opens a stream: TLS, HELLO and WELCOME (H3 to H11), and the secrets for the datagram route (K1).
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import tls from "node:tls";
import { frame, readFrames } from "./frames.mjs";
import { nodeIdOf } from "./identity.mjs";
import { Keys } from "./keys.mjs";
import { decode, encode } from "./msgpack.mjs";
import { WINDOW } from "./segments.mjs";
import { Reader, join, uint } from "./wire.mjs";

const ALPN = "twofold/1";
const ROUTES = ["stream", "datagram"];

async function connect({ key, cert }, { host, port, nodeId }) {
  const options = { minVersion: "TLSv1.3", ALPNProtocols: [ALPN], rejectUnauthorized: false };
  const socket = tls.connect({ host, port, key, cert, ...options });
  await once(socket, "secureConnect");
  assert.deepEqual(nodeIdOf(socket.getPeerX509Certificate().publicKey), nodeId);
  assert.equal(socket.alpnProtocol, ALPN);
  return socket.setNoDelay();
}

/** Yields frames until the stream is lost, which is not a protocol error (W1). */
async function* framesOf(socket) {
  let reader = new Reader(join());
  try {
    for await (const chunk of socket) {
      reader = new Reader(join(reader.rest, chunk));
      yield* readFrames(reader);
    }
  } catch (error) {
    if (error instanceof assert.AssertionError) throw error;
  }
}

function exportSecrets(socket, nodeIds, hello, welcome) {
  const context = join(
    uint(2, welcome.version),
    ...nodeIds,
    uint(8, welcome.session),
    uint(8, welcome.generation),
    hello.datagram.connection_id,
    welcome.datagram.connection_id,
  );
  return socket.exportKeyingMaterial(64, "EXPORTER-twofold-datagram-v1", context);
}

export async function handshake({ identity, relay, cipher }, instance, resume) {
  const socket = await connect(identity, relay);
  const datagram = { connection_id: randomBytes(8), ciphers: [cipher] };
  const hello = { versions: [1], features: ["revoke"], routes: ROUTES, datagram, limits: WINDOW, instance, resume };
  socket.write(frame("HELLO", encode(hello)));

  const frames = framesOf(socket);
  const { value: answer } = await frames.next();
  assert.equal(answer?.type, "WELCOME", answer?.reason);
  const welcome = decode(answer.payload);
  assert.equal(welcome.version, 1);
  assert.deepEqual(welcome.features, hello.features);
  assert.deepEqual(new Set(welcome.routes), new Set(ROUTES));
  assert.deepEqual(welcome.datagram.ciphers, [cipher]);

  const secrets = exportSecrets(socket, [identity.nodeId, relay.nodeId], hello, welcome);
  const keys = new Keys(cipher, secrets, datagram.connection_id, welcome.datagram.connection_id);
  const address = { host: welcome.datagram.host || relay.host, port: welcome.datagram.port || relay.port };
  return { socket, frames, welcome, keys, address };
}
