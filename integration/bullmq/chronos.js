// Generates the benchmark's job loads for ChronosDB over HTTP, with only the standard library.
// integration/bench runs this program, and its jobs_peers.go describes the commands.
import { Agent, request } from "node:http";

import { QUEUE, callConcurrently, fail, main, now, timeMiddle } from "./load.js";

/** @typedef {import("./load.js").Load} Load */
/** @typedef {import("./load.js").Result} Result */
/** @typedef {{receipt: string, partition: number, offset: number}} Job */
/** @typedef {{jobs: Job[], results?: {result: string}[]}} Received */

const agent = new Agent({ keepAlive: true });

/**
 * @param {Load} load
 * @param {string} path below /v1
 * @param {object} body
 * @returns {Promise<unknown>} the response, which must have status 200
 */
function post(load, path, body) {
  const headers = { "Content-Type": "application/json" };
  const options = { ...load.connection, path: `/v1/${path}`, method: "POST", headers, agent };
  return new Promise((resolve) => {
    const sent = request(options, (response) => {
      let text = "";
      response.setEncoding("utf8").on("error", fail);
      response.on("data", (chunk) => (text += chunk));
      response.on("end", () => {
        if (response.statusCode !== 200) fail(`${path}: ${response.statusCode} ${text}`);
        resolve(JSON.parse(text));
      });
    });
    sent.on("error", fail).end(JSON.stringify(body));
  });
}

/**
 * Adds single jobs. Each caller has its own connection.
 * @param {Load} load
 * @returns {Promise<Result>}
 */
function add(load) {
  const record = { value: load.payload };
  return callConcurrently(load, () => post(load, `topics/${QUEUE}/records`, record));
}

/**
 * Processes load.jobs jobs, and holds at most load.concurrency at once. Each poll asks for
 * load.batch jobs, and completes those of the previous poll. It fails if a job runs twice.
 * @param {Load} load
 * @returns {Promise<Result>}
 */
async function work(load) {
  const seen = new Set();
  /** @type {number[]} */
  const confirmed = [];
  /** @param {Job} job */
  async function run(job) {
    const id = `${job.partition}/${job.offset}`;
    if (seen.size === seen.add(id).size) fail(`job ${id} ran twice`);
    return job.receipt;
  }
  async function poll() {
    /** @type {string[]} */
    let complete = [];
    while (complete.length > 0 || seen.size < load.jobs) {
      // A poll that waits would delay the last confirmations.
      const body = { max: load.batch, wait: complete.length > 0 ? "0s" : "100ms", complete };
      const received = /** @type {Received} */ (await post(load, `shares/${QUEUE}/receive`, body));
      for (const { result } of received.results ?? []) {
        if (result !== "done") fail(`the result of a completion is ${result}`);
        confirmed.push(now());
      }
      complete = await Promise.all(received.jobs.map(run));
    }
  }
  await Promise.all(Array.from({ length: load.concurrency / load.batch }, poll));
  if (confirmed.length !== load.jobs) fail(`${confirmed.length} of ${load.jobs} jobs are complete`);
  return timeMiddle(confirmed);
}

await main({ add, work });
agent.destroy();
