import { Client } from "chronosdb";

/** @typedef {{to: string}} Mail */

/** @param {import("chronosdb").Job<Mail>} job */
export async function send(job) {
  console.log(`mail to ${job.data.to}`); // An exception fails the attempt.
}

/** @param {Client} client */
export async function openMails(client) {
  /** @type {import("chronosdb").Queue<Mail>} */
  const mails = client.queue("mails");
  await mails.declare({ attempts: 5 }); // at each start
  await mails.add({ to: "ops@example.org" }, { id: "digest", cron: "0 9 * * *", tz: "Europe/Berlin" });
  return mails;
}

if (process.argv[1] === import.meta.filename) {
  const mails = await openMails(new Client(process.argv[2] ?? "http://127.0.0.1:8080"));
  await mails.add({ to: "ann@example.org" }, { id: "invoice-7", delay: "14d" });
  await mails.cancel("invoice-7");
  const worker = mails.work(send, { concurrency: 8 });
  process.once("SIGTERM", worker.close);
}
