// Generates the benchmark's job loads with BullMQ. integration/bench runs this program, and its
// jobs_peers.go describes the commands, the flags and the output.
import { once } from "node:events";

import { Queue, Worker } from "bullmq";

import { NANOS_PER_MS, QUEUE, callConcurrently, fail, main, now, timeMiddle } from "./load.js";

/** @typedef {import("./load.js").Load} Load */
/** @typedef {import("./load.js").Result} Result */
/** @typedef {{payload: string, due?: number}} Data */

/**
 * Adds jobs with addBulk, from several connections, until it has added load.jobs or load.seconds
 * have passed.
 * @param {Load} load
 * @param {(index: number) => number} [dueOf] gives each job a due time in Unix milliseconds
 * @returns {Promise<Result>}
 */
async function enqueue(load, dueOf) {
  const queues = Array.from({ length: load.producers }, () => {
    return new Queue(QUEUE, { connection: load.connection });
  });
  await Promise.all(queues.map((queue) => queue.waitUntilReady()));
  const began = now();
  let next = 0;
  /** @param {Queue} queue */
  async function produce(queue) {
    while (next < load.jobs && now() - began < load.seconds * 1000) {
      const jobs = Array.from({ length: Math.min(load.batch, load.jobs - next) }, () => {
        const due = dueOf?.(next);
        const timestamp = Date.now(); // BullMQ adds the delay to this time.
        const delay = due === undefined ? 0 : Math.max(due - timestamp, 0);
        next++;
        return {
          name: QUEUE,
          data: { payload: load.payload, due },
          opts: { timestamp, delay, removeOnComplete: true },
        };
      });
      await queue.addBulk(jobs);
    }
  }
  await Promise.all(queues.map(produce));
  const elapsed = Math.round((now() - began) * NANOS_PER_MS);
  await Promise.all(queues.map((queue) => queue.close()));
  return { jobs: next, elapsed };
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

await main({ add, enqueue, work, delay });
