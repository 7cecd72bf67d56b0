// The command line and the timing that the benchmark's JavaScript drivers share.
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

export const QUEUE = "bench";
export const NANOS_PER_MS = 1e6;
export const STEPS = 3;
const ROUNDS_MIN = 3;

/**
 * @typedef {object} Load
 * @property {string} address HOST:PORT, or several with commas
 * @property {{host: string, port: number}} connection
 * @property {string} payload
 * @property {number} jobs
 * @property {number} pending
 * @property {number} open
 * @property {number} seconds
 * @property {number} rate
 * @property {number} lead
 * @property {number} batch
 * @property {number} producers
 * @property {number} workers
 * @property {number} concurrency
 */

/** @typedef {{jobs?: number, elapsed?: number, overran?: number, late?: number[]}} Result */

/** @returns {number} Unix milliseconds, with a fraction */
export function now() {
  return performance.timeOrigin + performance.now();
}

/**
 * Has load.producers callers repeat a call for load.seconds. Each waits for its previous call.
 * @param {Load} load
 * @param {() => Promise<unknown>} call
 * @returns {Promise<Result>}
 */
export async function callConcurrently(load, call) {
  const began = now();
  let jobs = 0;
  async function repeat() {
    for (; now() - began < load.seconds * 1000; jobs++) await call();
  }
  await Promise.all(Array.from({ length: load.producers }, repeat));
  return { jobs, elapsed: Math.round((now() - began) * NANOS_PER_MS) };
}

/**
 * Has load.producers callers repeat a run until the process ends. The warm-up and the measurement
 * each take load.seconds, and at least ROUNDS_MIN runs per caller: a slow system ends them in waves.
 * @param {Load} load
 * @param {() => Promise<unknown>} run resolves to the number of steps that it has taken
 * @returns {Promise<Result>}
 */
export async function repeatRuns(load, run) {
  /** @type {number[]} */
  let late = [];
  async function runOnce() {
    const began = now();
    const result = await run();
    if (result !== STEPS) fail(`a run has returned ${result}, not ${STEPS}`);
    late.push(Math.round((now() - began) * NANOS_PER_MS));
  }
  async function repeat() {
    for (;;) await runOnce();
  }
  /** @returns {Promise<Result>} */
  async function measure() {
    late = [];
    const began = now();
    await sleep(load.seconds * 1000);
    while (late.length < ROUNDS_MIN * load.producers) await sleep(10);
    return { jobs: late.length, elapsed: Math.round((now() - began) * NANOS_PER_MS), late };
  }
  await runOnce();
  for (let caller = 0; caller < load.producers; caller++) repeat().catch(fail);
  await measure();
  report({});
  return measure();
}

/** @param {Result} result */
export function report(result) {
  console.log(JSON.stringify(result));
}

/**
 * Times all jobs but the first and the last tenth.
 * @param {number[]} confirmed the times at which the server confirmed the jobs, in ascending order
 * @returns {Result}
 */
export function timeMiddle(confirmed) {
  const first = Math.floor(confirmed.length / 10);
  const last = confirmed.length - first - 1;
  const elapsed = Math.round((confirmed[last] - confirmed[first]) * NANOS_PER_MS);
  return { jobs: last - first, elapsed };
}

/**
 * @param {unknown} error
 * @returns {never}
 */
export function fail(error) {
  console.error(error);
  process.exit(1);
}

/**
 * @param {string} fallback
 * @returns {{type: "string", default: string}}
 */
function flag(fallback) {
  return { type: "string", default: fallback };
}

/**
 * Runs the command that the arguments name, and prints its result.
 * @param {Record<string, (load: Load) => Promise<Result>>} commands
 * @returns {Promise<void>}
 */
export async function main(commands) {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      payload: flag(""),
      jobs: flag("Infinity"),
      pending: flag("0"),
      open: flag("0"),
      seconds: flag("Infinity"),
      rate: flag("1"),
      lead: flag("0"),
      batch: flag("1"),
      producers: flag("1"),
      workers: flag("1"),
      concurrency: flag("1"),
    },
  });
  const [command, address] = positionals;
  if (positionals.length !== 2 || !Object.hasOwn(commands, command)) {
    fail(`usage: node DRIVER ${Object.keys(commands).join("|")} HOST:PORT [flags]`);
  }
  const [host, port] = address.split(":");
  process.once("SIGTERM", () => process.exit(1)); // Only an exit writes the profile of --cpu-prof.
  const result = await commands[command]({
    address,
    connection: { host, port: Number(port) },
    payload: values.payload,
    jobs: Number(values.jobs),
    pending: Number(values.pending),
    open: Number(values.open),
    seconds: Number(values.seconds),
    rate: Number(values.rate),
    lead: Number(values.lead),
    batch: Number(values.batch),
    producers: Number(values.producers),
    workers: Number(values.workers),
    concurrency: Number(values.concurrency),
  });
  report(result);
}
