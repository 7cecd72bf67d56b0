// Generates the benchmark's job loads with BullMQ. integration/bench runs this program, and its
// jobs_peers.go describes the commands, the flags and the output.
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

import { Queue, QueueEvents, Worker } from "bullmq";

import {
  NANOS_PER_MS,
  QUEUE,
  STEPS,
  callConcurrently,
  fail,
  main,
  now,
  repeatRuns,
  timeMiddle,
} from "./load.js";

/** @typedef {import("./load.js").Load} Load */
/** @typedef {import("./load.js").Result} Result */
/** @typedef {{payload: string, due?: number}} Data */

// Of ROUND timeouts, one is delivered and REPLACED are replaced. The others are cancelled, and a
// new one takes the place of each. The mix and the delays are those of reminders_timeouts.go.
const ROUND = 20;
const REPLACED = 4;
const DELIVERED_MS = 2000;
const OPEN_MS = 30 * 60 * 1000;
const PENDING_MS = 24 * 60 * 60 * 1000;

// The times of the mix are those of reminders_mix.go.
const MIX_DELAY_MIN_MS = 3000;
const MIX_DELAY_MAX_MS = 10_000;
const MIX_CANCEL_AFTER_MS = 1000;
const MIX_IN_FLIGHT_MAX = 64;

/**
 * Adds jobs with addBulk, from several connections, until it has added load.jobs or load.seconds
 * have passed.
 * @param {Load} load
 * @param {(index: number) => number} [dueOf] gives each job a due time in Unix milliseconds
 * @returns {Promise<Result>}
 */
function enqueue(load, dueOf) {
  return sendBatches(load, load.batch, (queue, numbers) => {
    const jobs = numbers.map((number) => {
      const due = dueOf?.(number);
      const timestamp = Date.now(); // BullMQ adds the delay to this time.
      const delay = due === undefined ? 0 : Math.max(due - timestamp, 0);
      return {
        name: QUEUE,
        data: { payload: load.payload, due },
        opts: { timestamp, delay, removeOnComplete: true },
      };
    });
    return queue.addBulk(jobs);
  });
}

/**
 * Runs workers until Redis has confirmed load.jobs jobs. It fails if a job runs twice.
 * @param {Load} load
 * @param {(data: Data) => void} onStart
 * @returns {Promise<number[]>} the times of the confirmations
 */
async function runJobs(load, onStart) {
  const seen = new Set();
  /** @type {number[]} */
  const confirmed = [];
  const finished = new AbortController();
  /** @param {import("bullmq").Job<Data>} job */
  async function run(job) {
    if (seen.size === seen.add(job.id).size) throw new Error(`job ${job.id} ran twice`);
    onStart(job.data);
  }
  const workers = Array.from({ length: load.workers }, () => {
    return new Worker(QUEUE, run, { connection: load.connection, concurrency: load.concurrency })
      .on("completed", () => confirmed.push(now()) === load.jobs && finished.abort())
      .on("failed", (_, error) => fail(error))
      .on("error", fail);
  });
  await once(finished.signal, "abort");
  await Promise.all(workers.map((worker) => worker.close()));
  return confirmed;
}

/**
 * Processes the jobs that enqueue has added, and times all but their first and last tenth.
 * @param {Load} load
 * @returns {Promise<Result>}
 */
async function work(load) {
  return timeMiddle(await runJobs(load, () => {}));
}

/**
 * Adds delayed jobs that become due at load.rate, and measures how late each one starts.
 * @param {Load} load
 * @returns {Promise<Result>}
 */
async function delay(load) {
  const first = Date.now() + Math.ceil(load.lead * 1000);
  await enqueue(load, (index) => first + Math.floor((index * 1000) / load.rate));
  if (Date.now() > first) return { overran: (Date.now() - first) * NANOS_PER_MS };
  /** @type {number[]} */
  const late = [];
  await runJobs(load, ({ due = 0 }) => {
    const started = Math.max(now(), Date.now()); // The precise time may lag the system's clock.
    late.push(Math.round((started - due) * NANOS_PER_MS));
  });
  return { late };
}

/**
 * Adds single jobs through one Queue, as the request handlers of a web server do.
 * @param {Load} load
 * @returns {Promise<Result>}
 */
async function add(load) {
  const queue = new Queue(QUEUE, { connection: load.connection });
  await queue.waitUntilReady();
  const result = await callConcurrently(load, () => {
    return queue.add(QUEUE, { payload: load.payload }, { removeOnComplete: true });
  });
  await queue.close();
  return result;
}

/**
 * Sends batches from load.producers connections, until load.jobs or load.seconds are reached.
 * @param {Load} load
 * @param {number} size
 * @param {(queue: Queue, numbers: number[]) => Promise<unknown>} send
 * @returns {Promise<Result>}
 */
async function sendBatches(load, size, send) {
  const queues = Array.from({ length: load.producers }, () => {
    return new Queue(QUEUE, { connection: load.connection });
  });
  await Promise.all(queues.map((queue) => queue.waitUntilReady()));
  const began = now();
  let next = 0;
  /** @param {Queue} queue */
  async function produce(queue) {
    while (next < load.jobs && now() - began < load.seconds * 1000) {
      const numbers = Array.from({ length: Math.min(size, load.jobs - next) }, () => next++);
      await send(queue, numbers);
    }
  }
  await Promise.all(queues.map(produce));
  const elapsed = Math.round((now() - began) * NANOS_PER_MS);
  await Promise.all(queues.map((queue) => queue.close()));
  return { jobs: next, elapsed };
}

/**
 * @param {number} number
 * @returns {string} an ID of 16 bytes; BullMQ refuses integers
 */
function idOf(number) {
  return `t${String(number).padStart(15, "0")}`;
}

/**
 * @param {Load} load
 * @param {number} number
 * @param {number} delay in milliseconds
 * @returns {{name: string, data: Data, opts: import("bullmq").BulkJobOptions}}
 */
function namedJob(load, number, delay) {
  const opts = { jobId: idOf(number), delay, removeOnComplete: true };
  return { name: QUEUE, data: { payload: load.payload }, opts };
}

/**
 * Adds delayed jobs with IDs, which stay pending.
 * @param {Load} load
 * @returns {Promise<Result>}
 */
function fill(load) {
  return sendBatches(load, load.batch, (queue, numbers) => {
    return queue.addBulk(numbers.map((number) => namedJob(load, number, PENDING_MS)));
  });
}

/**
 * Sends timeouts after fill. BullMQ ignores a job whose ID exists and has no bulk removal, so a
 * batch first removes its victims concurrently, and then adds all its jobs with one call.
 * @param {Load} load
 * @returns {Promise<Result>}
 */
async function timeouts(load) {
  // A victim leaves this list while its batch is in flight, so no two batches race for an ID.
  const open = Array.from({ length: load.open }, (_, index) => load.pending - 1 - index);
  const size = Math.min(load.batch, Math.floor(load.open / load.producers));
  if (size < 1) fail("--open must be at least --producers");
  /** @returns {number} */
  function draw() {
    const index = Math.floor(Math.random() * open.length);
    const victim = open[index];
    open[index] = open[open.length - 1];
    open.pop();
    return victim;
  }
  const delivered = runJobs({ ...load, jobs: Math.ceil(load.jobs / ROUND) }, () => {});
  const result = await sendBatches(load, size, async (queue, numbers) => {
    const jobs = [];
    const removals = [];
    const successors = [];
    for (const number of numbers) {
      if (number % ROUND === 0) {
        jobs.push(namedJob(load, load.pending + number, DELIVERED_MS));
        continue;
      }
      const victim = draw();
      const successor = number % ROUND <= REPLACED ? victim : load.pending + number;
      removals.push(queue.remove(idOf(victim), { removeChildren: false }));
      jobs.push(namedJob(load, successor, OPEN_MS));
      successors.push(successor);
    }
    if ((await Promise.all(removals)).some((code) => code !== 1)) fail("a removal was refused");
    await queue.addBulk(jobs);
    open.push(...successors);
  });
  await delivered;
  await checkPending(load);
  return result;
}

/**
 * Fails unless the queue has exactly load.pending delayed jobs, and no others.
 * @param {Load} load
 * @returns {Promise<void>}
 */
async function checkPending(load) {
  const queue = new Queue(QUEUE, { connection: load.connection });
  const counts = await queue.getJobCounts();
  await queue.close();
  const { delayed, ...others } = counts;
  if (delayed !== load.pending || Object.values(others).some((count) => count > 0)) {
    fail(`the queue has ${JSON.stringify(counts)}, want only ${load.pending} delayed jobs`);
  }
}

/**
 * Adds reminders at random times, cancels every second one, and runs the others. It sends fewer
 * than load.rate if Redis or this process cannot keep up.
 * @param {Load} load
 * @returns {Promise<Result>}
 */
async function mix(load) {
  const queue = new Queue(QUEUE, { connection: load.connection });
  await queue.waitUntilReady();
  const from = Date.now() + MIX_DELAY_MAX_MS;
  const end = Date.now() + load.seconds * 1000;
  /** @type {number[]} */
  const late = [];
  /** @type {Map<string, number>} the due times of the jobs that must still run */
  const awaited = new Map();
  /** @param {import("bullmq").Job<Data>} job */
  async function run({ id = "", data: { due = 0 } }) {
    const started = Math.max(now(), Date.now());
    if (!awaited.delete(id)) fail(`job ${id} ran twice, or in spite of its cancellation`);
    if (started < due) fail(`job ${id} ran early`);
    if (started >= from) late.push(Math.round((started - due) * NANOS_PER_MS));
  }
  const worker = new Worker(QUEUE, run, {
    connection: load.connection,
    concurrency: load.concurrency,
  }).on("error", fail);
  let inFlight = 0;
  let jobs = 0;
  /** @param {number} number */
  async function remind(number) {
    const spread = MIX_DELAY_MAX_MS - MIX_DELAY_MIN_MS;
    const delay = MIX_DELAY_MIN_MS + Math.floor(Math.random() * spread);
    const { name, data, opts } = namedJob(load, number, delay);
    const timestamp = Date.now();
    if (number % 2 === 0) awaited.set(idOf(number), timestamp + delay);
    inFlight++;
    await queue.add(name, { ...data, due: timestamp + delay }, { ...opts, timestamp });
    inFlight--;
    if (timestamp >= from) jobs++;
    if (number % 2 === 0) return;
    await sleep(MIX_CANCEL_AFTER_MS);
    const code = await queue.remove(idOf(number), { removeChildren: false });
    if (code !== 1) fail("a removal was refused");
  }
  const reminders = [];
  for (let next = now(); now() < end; await sleep(Math.max(next - now(), 1))) {
    while (next <= now() && inFlight < MIX_IN_FLIGHT_MAX) {
      reminders.push(remind(reminders.length).catch(fail));
      next -= (1000 * Math.log(1 - Math.random())) / load.rate;
    }
  }
  await Promise.all([worker.close(), ...reminders]);
  await queue.close();
  for (const due of awaited.values()) {
    if (due < end) late.push((end - due) * NANOS_PER_MS);
  }
  return { jobs, elapsed: Math.round((end - from) * NANOS_PER_MS), late };
}

/**
 * A run is one job, which stores each step's result in its data so that a retry resumes there.
 * @param {Load} load
 * @returns {Promise<Result>}
 */
async function runs(load) {
  const { connection, concurrency } = load;
  /** @param {import("bullmq").Job<{count: number}>} job */
  async function takeSteps(job) {
    while (job.data.count < STEPS) await job.updateData({ count: job.data.count + 1 });
    return job.data.count;
  }
  new Worker(QUEUE, takeSteps, { connection, concurrency }).on("error", fail);
  const queue = new Queue(QUEUE, { connection }).setMaxListeners(0);
  const events = new QueueEvents(QUEUE, { connection });
  await events.waitUntilReady();
  return repeatRuns(load, async () => {
    const job = await queue.add(QUEUE, { count: 0 });
    return job.waitUntilFinished(events);
  });
}

await main({ add, enqueue, work, delay, fill, timeouts, mix, runs });
