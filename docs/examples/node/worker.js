// A queue worker that pulls jobs over HTTP, with only the standard library.
import { setTimeout as sleep } from "node:timers/promises";

/** @typedef {{receipt: string, attempt: number, value: string}} Job */

const URLS = (process.env.BROKER_URLS || "http://127.0.0.1:8080").split(",");
const QUEUE = "quickstart-mails";
const CONCURRENCY = 4;
const LOGIN = Buffer.from(process.env.BROKER_LOGIN ?? "").toString("base64");
const HEADERS = { "Content-Type": "application/json", ...(LOGIN ? { Authorization: `Basic ${LOGIN}` } : {}) };
let broker = 0;
let stopping = false;

/** @type {(job: Job, signal: AbortSignal) => Promise<void>} Put your work here. An exception fails the attempt. */
async function handle(job, signal) {
  const { to, seconds } = JSON.parse(job.value);
  console.log(`attempt ${job.attempt}: mail to ${to}`);
  if (!to.includes("@")) throw new Error(`${to} is not an address`);
  await sleep(seconds * 1000, undefined, { signal }); // A cancellation of the job aborts the signal.
}

/** @type {(route: string, body: object) => Promise<{jobs?: Job[], lock_ms?: number, cancelled?: boolean}>} */
async function post(route, body) {
  for (let next = broker; !(stopping && route === "receive"); broker = next) {
    const [status, text] = await fetch(`${URLS[next]}/v1/shares/${QUEUE}/${route}`, {
      method: "POST", headers: HEADERS,
      body: JSON.stringify(body), signal: AbortSignal.timeout(10_000),
    }).then(async (r) => [r.status, await r.text()]).catch((e) => [503, e.cause ?? e]);
    if (status === 200) return JSON.parse(text);
    const awaitsQueue = status === 404 && route === "receive";
    if (status < 500 && status !== 429 && !awaitsQueue) throw new Error(`${route}: ${status} ${text}`);
    console.error(`${route} at ${URLS[next]}: ${text}; trying again`);
    next = (next + 1) % URLS.length;
    await sleep(1000);
  }
  return {};
}

/** @returns {Promise<void>} Runs one job at a time, until the worker stops. */
async function work() {
  while (!stopping) {
    const { jobs: [job] = [], lock_ms = 0 } = await post("receive", { wait: "5s" });
    if (!job) continue;
    /** @type {(route: string, reason?: string) => Promise<{cancelled?: boolean} | void>} */
    const settle = (route, reason) =>
      post(route, { receipt: job.receipt, reason }).catch((e) => console.error(`${e}`));
    const abort = new AbortController();
    const extending = setInterval(() => settle("extend").then((r) => r && r.cancelled && abort.abort()), lock_ms / 3);
    await handle(job, abort.signal).finally(() => clearInterval(extending))
      .then(() => settle("complete"), (e) => settle("fail", `${e}`.slice(0, 2048)));
  }
}

const stop = () => (stopping = true);
process.once("SIGINT", stop).once("SIGTERM", stop);
const loops = Array.from({ length: CONCURRENCY }, () => work().finally(stop));
await Promise.allSettled(loops); // If one loop fails, the others finish their jobs.
await Promise.all(loops);
