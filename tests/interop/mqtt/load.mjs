// See load.py. clients.node() provides `mqtt` and `args`.
/* global args, mqtt */
import readline from "node:readline";

const [port, ...versions] = args;

function connect(clientId, protocolVersion) {
  const client = mqtt.connect(`mqtt://127.0.0.1:${port}`, {
    clientId, protocolVersion, clean: false, reconnectPeriod: 100, properties: { sessionExpiryInterval: 3600 },
  });
  client.on("connect", (connack) => connack.sessionPresent || console.log("new", clientId));
  client.on("error", (error) => /^E(CONN|PIPE)/.test(error.code) || console.error(clientId, error.message));
  return client;
}

let last = 0;

// A publish that waits behind resends fails unsent if the connection closes, and so do all after it.
function publisher(topic, version, qos) {
  const client = connect(topic, version);
  let next = 1;
  function publish() {
    while (next <= last) {
      const number = next++;
      client.publish(topic, `${number}`, { qos, retain: true }, (error) => {
        if (error) next = Math.min(next, number);
        else console.log("ack", topic, `${number}`);
      });
    }
  }
  client.on("connect", publish);
  return publish;
}

const publishers = versions.flatMap((version) =>
  [1, 2].map((qos) => publisher(`load/${qos}/npm${version}`, version, qos)));
for (const version of versions) {
  const reader = `npm${version}`;
  connect(reader, version)
    .on("message", (topic, body, packet) => packet.retain || console.log("got", reader, topic, `${body}`))
    .subscribe("load/#", { qos: 2 }, () => console.log("subscribed"));
}
for await (const line of readline.createInterface({ input: process.stdin })) {
  last = Number(line);
  publishers.forEach((publish) => publish());
}
