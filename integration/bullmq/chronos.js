// Generates the benchmark's job loads for ChronosDB with its TypeScript client.
// integration/bench runs this program, and its jobs_peers.go describes the commands.
import { Client } from "chronosdb";

import { QUEUE, callConcurrently, fail, main, now, timeMiddle } from "./load.js";

/** @typedef {import("./load.js").Load} Load */
/** @typedef {import("./load.js").Result} Result */

/**
 * @param {Load} load
 * @returns {import("chronosdb").Queue<string>} a queue whose first warning ends the program
 */
function open({ connection: { host, port } }) {
  return new Client(`http://${host}:${port}`, { logger: { warn: fail } }).queue(QUEUE);
}

/**
 * Adds single jobs.
 * @param {Load} load
 * @returns {Promise<Result>}
 */
function add(load) {
  const queue = open(load);
  return callConcurrently(load, () => queue.add(load.payload));
}

/**
 * Processes load.jobs jobs, and holds at most load.concurrency at once. A job gets its slot only with
 * the completion of an earlier one, so the starts have the rate of the completions. It fails if a job
 * runs twice.
 * @param {Load} load
 * @returns {Promise<Result>}
 */
async function work(load) {
  /** @type {number[]} */
  const started = [];
  /** @param {import("chronosdb").Job<string>} job */
  function run(job) {
    if (job.attempt > 1) fail(`${job} ran twice`);
    if (started.push(now()) === load.jobs) void worker.close();
  }
  const worker = open(load).work(run, { concurrency: load.concurrency, around: (_, next) => next() });
  await worker.done;
  if (started.length !== load.jobs) fail(`${started.length} jobs have run, not ${load.jobs}`);
  return timeMiddle(started);
}

await main({ add, work });
