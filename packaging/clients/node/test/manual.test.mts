// Runs the TypeScript that opens the manual's pages. python/tests/test_manual.py compares each
// block between the comments "page" and "end" with its page.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { type TestContext, test } from "node:test";

import { type Job, type Queue, RetryError } from "chronosdb";
import { startServer } from "chronosdb/testing";

const DAY_MS = 24 * 60 * 60 * 1000;

async function start(t: TestContext) {
  const chronos = await startServer();
  t.after(chronos.close);
  return { chronos, client: chronos.client };
}

async function drained<T>(queue: Queue<T>): Promise<T[]> {
  const data: T[] = [];
  await queue.drain((job) => data.push(job.data));
  return data;
}

test("a reminder comes an hour after the cart's last change", async (t) => {
  const { chronos, client } = await start(t);
  // page schedules/delay.md
  const carts = client.queue<string>("carts");
  await carts.declare();

  // A job replaces the earlier one with its ID.
  const onChange = (user: string) => carts.add(user, { id: user, delay: "1h" });
  const onCheckout = (user: string) => carts.cancel(user);
  // end
  await onChange("ann");
  await onChange("bob");
  await chronos.advance("50m");
  await onChange("ann");
  await onCheckout("bob");
  await chronos.advance("50m");
  assert.deepEqual(await drained(carts), []);
  await chronos.advance("10m");
  await onChange("ann"); // Her reminder is due, but no worker has taken it.
  assert.deepEqual(await drained(carts), []);
  await chronos.advance("1h");
  assert.deepEqual(await drained(carts), ["ann"]);
});

test("two instances get one report on each weekday", async (t) => {
  const { chronos, client } = await start(t);
  const now = await chronos.now();
  await chronos.advance((7 - now.getUTCDay()) * DAY_MS - (now.getTime() % DAY_MS)); // to Sunday
  async function startInstance() {
    // page schedules/recurring.md
    const reports = client.queue<string>("reports");
    await reports.declare();
    await reports.add("sales", { id: "sales", cron: "30 9 * * MON-FRI", tz: "Europe/Berlin" });
    // end
    return reports;
  }
  const reports = await startInstance();
  const due = (await reports.get("sales"))?.due;
  assert.equal(due?.toLocaleTimeString("en-GB", { timeZone: "Europe/Berlin" }), "09:30:00");
  const runs = [];
  for (let day = 0; day < 7; day++) {
    await startInstance();
    await chronos.advance("1d");
    runs.push((await drained(reports)).length);
  }
  assert.deepEqual(runs, [0, 1, 1, 1, 1, 1, 0]);
});

test("a failing job blocks only its account", async (t) => {
  const { chronos, client } = await start(t);
  // page queues/controls.md
  const accounts = client.queue<string>("accounts");
  await accounts.declare({ ordered: true });
  await accounts.add("open", { key: "ann" });
  await accounts.add("deposit", { key: "ann" }); // waits for her first job
  await accounts.add("open", { key: "bob" }); // does not wait
  // end
  const tried: string[] = [];
  await accounts.drain((job) => {
    tried.push(`${job.key} ${job.data}`);
    if (job.key === "ann") throw new RetryError("the ledger is busy", "1h");
  });
  assert.deepEqual(tried.sort(), ["ann open", "bob open"]);
  await chronos.advance("2h");
  assert.deepEqual(await drained(accounts), ["open", "deposit"]);
});

test("a welcome mail is sent once, after a day", { timeout: 60_000 }, async (t) => {
  const { chronos, client } = await start(t);
  const began = await chronos.now();
  const outbox = new EventEmitter();
  const sent = once(outbox, "mail");
  const send = async (to: string) => outbox.emit("mail", to, await chronos.now());
  // page queues/coming-from.md
  const mails = client.queue<string>("mails"); // new Queue
  await mails.declare({ attempts: 3 }); // defaultJobOptions
  await mails.add("ann@example.org", { delay: "1d", idempotencyKey: "welcome-ann" }); // jobId
  const worker = mails.work((job) => send(job.data)); // new Worker
  // end
  t.after(worker.close);
  await chronos.advance("1d");
  const [to, at] = await sent;
  await worker.close();
  assert.equal(to, "ann@example.org");
  assert.ok(at.getTime() - began.getTime() >= DAY_MS);
  await mails.add("ann@example.org", { idempotencyKey: "welcome-ann" });
  assert.deepEqual(await drained(mails), []);
});

test("one worker runs two queues within a hook", { timeout: 60_000 }, async (t) => {
  const { client } = await start(t);
  const [charges, mails] = [client.queue<number>("charges"), client.queue<string>("mails")];
  await Promise.all([charges.declare(), mails.declare()]);
  const spans: string[] = [];
  const tracer = {
    startSpan: ({ name }: { name: string }, run: () => unknown) => spans.push(name) && run(),
  };
  const charge = (job: Job<number>) => mails.add(`receipt ${job.data}`);
  const send = () => void worker.close();
  await charges.add(7);
  // page queues/libraries.md
  const worker = client.work([charges.handle(charge, { concurrency: 2 }), mails.handle(send)], {
    around: (job, run) => tracer.startSpan({ name: job.topic }, run),
  });
  // end
  await worker.done;
  assert.deepEqual(spans, ["charges", "mails"]);
});

test("a worker without a library gets the job as JSON text", async (t) => {
  const { chronos, client } = await start(t);
  // page queues/http-workers.md
  const mails = client.queue<{ to: string }>("mails");
  await mails.declare();
  await mails.add({ to: "ann@example.org" }); // A worker gets this JSON as text, in `value`.
  // end
  async function post(route: string, body: object): Promise<unknown> {
    const response = await fetch(`${chronos.url}/v1/queues/mails/${route}`, {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify(body),
    });
    assert.equal(response.status, 200);
    return response.json();
  }
  const poll = await post("receive", { max: 10, wait: "20s" });
  const { jobs } = poll as { jobs: { value: string; receipt: string }[] };
  assert.deepEqual(
    jobs.map((job) => JSON.parse(job.value)),
    [{ to: "ann@example.org" }],
  );
  assert.deepEqual(await post("complete", { receipt: jobs[0]?.receipt }), { result: "done" });
});
