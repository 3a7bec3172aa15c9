// Lets a Python test drive the unmodified `ws` and `phoenix` clients. Each input line is a JSON array of commands, which
// leave in one TCP write. Each output line is an event with a `type`.
import { createInterface } from "node:readline";
import { Socket } from "phoenix";
import WebSocket from "ws";

const { url, phoenix, protocols, ...options } = JSON.parse(process.argv[2]);
const report = (event) => console.log(JSON.stringify(event));
const closed = (event) => report({ type: "close", code: event.code });
const failed = (event) => report({ type: "failure", message: event.message });

function native() {
  const ws = new WebSocket(url, protocols, options);
  ws.onmessage = (event) => report(JSON.parse(event.data));
  ws.onclose = closed;
  ws.onerror = failed;
  return [ws, (frame) => ws.send(JSON.stringify(frame))];
}

function channels() {
  const hour = 3600000;
  const never = () => hour;
  const socket = new Socket(url, {
    transport: WebSocket, timeout: hour, reconnectAfterMs: never, rejoinAfterMs: never, ...options,
  });
  const joined = new Map();
  const join = (topic, params) => {
    const channel = socket.channel(topic, params);
    joined.set(topic, channel);
    channel.on("frame", report);
    for (const type of ["activitySet", "phx_error", "phx_close"]) {
      channel.on(type, (payload) => report({ ...payload, type }));
    }
    return channel.join();
  };
  socket.onClose(closed);
  socket.onError(failed);
  socket.connect();
  return [socket.conn, ([topic, event, payload]) => {
    const push = event === "phx_join" ? join(topic, payload) : joined.get(topic).push(event, payload);
    push.receive("ok", (response) => report({ ...response, type: "ok" }));
    push.receive("error", (response) => report({ ...response, type: "refused" }));
  }];
}

const [ws, run] = phoenix ? channels() : native();
ws.on("upgrade", ({ socket }) => {
  createInterface({ input: process.stdin }).on("line", (line) => {
    socket.cork();
    JSON.parse(line).forEach(run);
    socket.uncork();
  });
});
