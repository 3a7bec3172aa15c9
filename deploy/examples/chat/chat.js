// The chat page. The query parameters `name` and `room` are optional. Pending messages survive a reload of the tab.
import { Conversation } from "./conversation.js";

/** @param {string} selector */
const find = (selector) => /** @type {HTMLElement} */ (document.querySelector(selector));
const input = /** @type {HTMLInputElement} */ (find("input"));
const query = new URLSearchParams(location.search);
const userId = query.get("name") ?? (sessionStorage.name ??= `guest-${crypto.randomUUID().slice(0, 4)}`);
const conversationId = query.get("room") ?? "lobby";
const outboxKey = `outbox ${conversationId} ${userId}`;

/** @param {string} list @param {string} className @param {string} text @param {string} caption */
function show(list, className, text, caption) {
  const item = Object.assign(document.createElement("li"), { className });
  item.append(
    Object.assign(document.createElement("p"), { textContent: text, dir: "auto" }),
    Object.assign(document.createElement("small"), { textContent: caption }),
  );
  return find(list).appendChild(item);
}

function saveOutbox() {
  sessionStorage.setItem(outboxKey, JSON.stringify([...conversation.outbox]));
}

/** @param {string} clientId */
function settle(clientId) {
  document.getElementById(`pending-${clientId}`)?.remove();
  saveOutbox();
}

/** @param {string} clientId @param {string} text */
function send(clientId, text) {
  show("#pending", "pending", text, "Pending…").id = `pending-${clientId}`;
  conversation.send(clientId, text);
  saveOutbox();
}

const url = await (await fetch("relay.json", { cache: "no-store" })).json();
const conversation = new Conversation(url, { conversationId, userId }, {
  stored({ seq, timestamp, clientId, sender, text, own }) {
    const time = new Date(timestamp).toLocaleTimeString([], { timeStyle: "short" });
    show("#stored", own ? "acked" : "", text, `${own ? "✓ Acked" : sender} · #${seq} · ${time}`);
    if (own) settle(clientId);
  },
  failed(clientId, text, reason) {
    show("#stored", "failed", text, `Not sent: ${reason}`);
    settle(clientId);
  },
  notice: (text) => show("#stored", "notice", text, ""),
  reset: () => find("#stored").replaceChildren(),
  status(text) {
    find("#status").textContent = text;
    find("#status").classList.toggle("online", text === "Connected");
  },
});

for (const [clientId, text] of JSON.parse(sessionStorage.getItem(outboxKey) ?? "[]")) send(clientId, text);
find("#who").textContent = `${userId} in #${conversationId}`;
find("button").removeAttribute("disabled");
find("form").addEventListener("submit", (event) => {
  event.preventDefault();
  if (input.value.trim()) send(crypto.randomUUID(), input.value);
  input.value = "";
  find("main").scrollTop = 0;
});
