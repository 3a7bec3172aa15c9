// `node lend.mjs URI` lends a door to a second connection, which uses it until it is taken back.
import { connect } from "twofold";

const inTime = { timeout: 60_000 };

const owner = await connect(process.argv[2]);
const door = owner.export((method) => `done: ${method}`);
await owner.serve("desk", () => door);

const holder = await connect(process.argv[2]);
/** @type {import("twofold").Reference} */
const borrowed = await holder.call("desk", "borrow", "", inTime);
console.log(String(await borrowed.call("unlock", "", inTime)));

door.revoke("taken_back", "the loan has ended");
await borrowed.call("unlock", "", inTime).catch((error) => console.log(error.message));
await Promise.all([holder.close(), owner.close()]);
