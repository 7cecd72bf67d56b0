// A queue worker. It needs the package chronosdb.
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "chronosdb";

/** @param {import("chronosdb").Job<{to: string, seconds: number}>} job */
async function handle({ data, attempt, signal }) {
  console.log(`attempt ${attempt}: mail to ${data.to}`);
  if (!data.to.includes("@")) throw new Error(`${data.to} is not an address`);
  await sleep(data.seconds * 1000, undefined, { signal }); // A cancellation or a lost lock ends this.
}

const client = new Client((process.env.BROKER_URLS ?? "http://127.0.0.1:8080").split(","));
/** @type {import("chronosdb").Queue<{to: string, seconds: number}>} */
const mails = client.queue("quickstart-mails");
const worker = mails.work(handle, { concurrency: 4, graceMs: 120_000 });
process.once("SIGINT", worker.close).once("SIGTERM", worker.close);
