// `node publish.mjs URI ID TEXT` stores one order, once, however often it runs with the same app.key.
import { connect } from "twofold";

if (process.argv.length !== 5) {
  console.error("usage: node publish.mjs URI ID TEXT");
  process.exit(1);
}
const [uri, id, text] = process.argv.slice(2);
const relay = await connect(uri, { identity: "app.key", timeout: 60_000 });
const ack = await relay.publish("orders", text, { id, timeout: 60_000 });
console.log(`stored ${id} as message ${ack.seq}`);
await relay.close();
