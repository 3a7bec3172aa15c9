// `node consume.mjs URI` prints each order until Ctrl-C. The next run with the same app.key continues there.
import { connect } from "twofold";

const relay = await connect(process.argv[2], { identity: "app.key", wait: false });
try {
  const orders = await relay.subscribe("orders", { durable: "shipping" });
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => orders.close());
  for await (const m of orders) {
    // Your work goes here. If it throws, the next run gets this message again.
    console.log(m.fingerprint, JSON.stringify(m.text));
    m.done();
  }
} finally {
  await relay.close(); // stores the position
}
