// Answers some commands of tests/integration/programs/driver.mjs, with a JetStream stream in memory.
import assert from "node:assert";
import { createInterface } from "node:readline";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";

let connection, manager, stream, messages, seq;
const steps = {
  flood: (name, body) => stream.publish(name, body),
  async echoes(name, body) {
    assert.equal((await connection.request(name, body, { timeout: 60000 })).data.length, body.length);
  },
};

async function take() {
  const { value } = await messages.next();
  value.ack();
  seq = value.seq;
}

for await (const line of createInterface({ input: process.stdin })) {
  const [tag, verb, name, count, size, window = 1000] = line.split(" ");
  if (verb === "connect") {
    connection = await connect({ servers: name, noAsyncTraces: true }); // its fastest setting
    manager = await jetstreamManager(connection);
    await manager.streams.add({ name: "bench", subjects: ["bench", "bench/0"], storage: "memory" });
    stream = jetstream(connection);
  } else if (verb === "serve") {
    connection.subscribe(name, { callback: (_, request) => request.respond(request.data) });
    await connection.flush();
  } else if (verb === "subscribe") {
    await manager.consumers.add("bench", { durable_name: "bench", ack_policy: "explicit" });
    const consumer = await stream.consumers.get("bench", "bench");
    messages = (await consumer.consume({ max_messages: 1000 }))[Symbol.asyncIterator]();
  } else if (verb === "drain" || verb === "next") {
    for (let left = Number(name ?? 1); left > 0; left--) await take();
  } else if (verb === "flush") {
    await connection.flush();
  } else {
    const body = Buffer.alloc(Number(size));
    let left = Number(count);
    const worker = async () => {
      while (left-- > 0) await steps[verb](name, body);
    };
    await Promise.all(Array.from({ length: Number(window) }, worker));
  }
  console.log(verb === "next" ? `${tag} bench/0 ${seq}` : tag);
}
