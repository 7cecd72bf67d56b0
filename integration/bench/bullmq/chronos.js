// Generates the benchmark's loads for ChronosDB with its TypeScript client.
// integration/bench runs this program, and its jobs_peers.go and workflows.go describe the commands.
import { text } from "node:stream/consumers";

import { Client, workflow } from "chronosdb";

import {
  QUEUE,
  STEPS,
  callConcurrently,
  fail,
  main,
  now,
  repeatRuns,
  report,
  timeMiddle,
} from "./load.js";

/** @typedef {import("./load.js").Load} Load */
/** @typedef {import("./load.js").Result} Result */
/** @typedef {import("chronosdb").Run<number>} Run */
/** @typedef {import("chronosdb").Workflow<number, number>} Workflow */

const GROWTH = 10;
const SMALL_RUNS = 5;

const steps = workflow("steps", async (/** @type {Run} */ run) => {
  let count = 0;
  while (count < run.data) count = await run.step(`s${count}`, () => count + 1);
  return count;
});

const children = workflow("children", async (/** @type {Run} */ run) => {
  const counts = await run.map("all", steps, Array(run.data).fill(1));
  return counts.reduce((sum, count) => sum + count);
});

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
  const worker = open(load).work(run, {
    concurrency: load.concurrency,
    around: (_, next) => next(),
  });
  await worker.done;
  if (started.length !== load.jobs) fail(`${started.length} jobs have run, not ${load.jobs}`);
  return timeMiddle(started);
}

/**
 * Declares the workflow queue, and starts its worker.
 * @param {Load} load
 * @param {(message: string) => void} warn
 * @returns {Promise<(kind: Workflow, size: number) => Promise<number>>} starts and awaits a run
 */
async function serve({ address, concurrency }, warn = fail) {
  const urls = address.split(",").map((one) => `http://${one}`);
  const queue = new Client(urls, { logger: { warn } }).workflows(QUEUE, [steps, children]);
  await queue.declare();
  queue.work({ concurrency }).done.catch(fail);
  return async (kind, size) => {
    const result = await queue.result((await queue.add(kind, size)).id);
    return result === size ? size : fail(`a run has returned ${result}, not ${size}`);
  };
}

/**
 * @param {Load} load
 * @returns {Promise<Result>}
 */
async function runs(load) {
  const run = await serve(load);
  return repeatRuns(load, () => run(steps, STEPS));
}

/**
 * @param {Load} load
 * @param {Workflow} kind
 * @returns {Promise<Result>}
 */
async function grow(load, kind) {
  const run = await serve(load);
  for (const result of [{}, { jobs: SMALL_RUNS }]) {
    for (let done = 0; done < SMALL_RUNS; done++) await run(kind, load.jobs);
    report(result);
  }
  await run(kind, GROWTH * load.jobs);
  return { jobs: 1 };
}

/**
 * @param {Load} load
 * @returns {Promise<Result>}
 */
async function failover(load) {
  const run = await serve(load, console.error);
  const runAll = () => Promise.all(Array.from({ length: load.producers }, () => run(steps, STEPS)));
  await runAll();
  report({});
  await text(process.stdin);
  return { jobs: (await runAll()).length };
}

await main({
  add,
  work,
  runs,
  failover,
  steps: (load) => grow(load, steps),
  children: (load) => grow(load, children),
});
