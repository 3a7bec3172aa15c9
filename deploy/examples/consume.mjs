// Handles one message. `twofold sub` runs it for each, and confirms the message only if it exits with 0:
//
//   twofold sub URI CHANNEL --durable orders-node --from first --connect-timeout never --exec 'node consume.mjs "$4"'
//
// Do not read the output of `twofold sub` from a pipe instead: that confirms messages that you have not yet read.
// For a new program, use the package in deploy/node, which consumes inside one process.
import { text } from "node:stream/consumers";

if (process.argv.length !== 3) {
  console.error("usage: node consume.mjs FINGERPRINT < BODY");
  process.exit(1);
}
const fingerprint = process.argv[2]; // the same when a message is delivered again
const body = await text(process.stdin);

// Your work goes here. If it throws, the next run gets this message again.
process.stdout.write(`${fingerprint} ${JSON.stringify(body)}\n`);
