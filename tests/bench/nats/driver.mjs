// Answers `connect` and `flood` like tests/integration/programs/driver.mjs, with a JetStream stream in memory.
import { createInterface } from "node:readline";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";

let stream;
for await (const line of createInterface({ input: process.stdin })) {
  const [tag, verb, name, count, size] = line.split(" ");
  if (verb === "connect") {
    const connection = await connect({ servers: name, noAsyncTraces: true }); // its fastest setting
    const manager = await jetstreamManager(connection);
    await manager.streams.add({ name: "bench", subjects: ["bench"], storage: "memory" });
    stream = jetstream(connection);
  } else {
    const body = Buffer.alloc(Number(size));
    let left = Number(count);
    const worker = async () => {
      while (left-- > 0) await stream.publish(name, body);
    };
    await Promise.all(Array.from({ length: 1000 }, worker));
  }
  console.log(tag);
}
