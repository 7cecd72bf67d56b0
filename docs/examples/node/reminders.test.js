import assert from "node:assert/strict";
import { test } from "node:test";
import { startServer } from "chronosdb/testing";
import { openMails, send } from "./reminders.js";

test("a reminder comes after 14 days", async (t) => {
  const chronos = await startServer(); // a server of its own
  t.after(chronos.close);
  const mails = await openMails(chronos.client);
  await mails.cancel("digest");
  await mails.add({ to: "ann@example.org" }, { delay: "14d" });
  await chronos.advance("13d");
  assert.equal(await mails.drain(send), 0); // runs the jobs that are ready, and counts them
  await chronos.advance("1d");
  assert.equal(await mails.drain(send), 1);
});
