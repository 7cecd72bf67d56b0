// A worker of the TypeScript library. The type Witness of ../../support/runload describes its task.
import { AsyncLocalStorage } from 'node:async_hooks';
import { randomInt } from 'node:crypto';
import { connect } from 'node:net';
import { json } from 'node:stream/consumers';

import { Client, FinalError, workflow } from 'chronosdb';

/**
 * @typedef {object} Call
 * @property {string} kind
 * @property {string} name
 * @property {string} beside
 * @property {number} since
 * @property {boolean} has_undo
 * @property {boolean} is_timed
 */

const settings = JSON.parse(process.argv[3] ?? '');
/** @type {AsyncLocalStorage<number>} */
const witnessed = new AsyncLocalStorage();

/** It differs in each replay, and only the first may count. */
const duration = () => /** @type {const} */ (`${1 + randomInt(settings.timer_max_ms)}ms`);

/**
 * @param {Call[]} calls
 * @param {import('chronosdb').Run<string | string[]>} run
 */
async function follow(calls, run) {
  const [job, past] = [witnessed.getStore(), [run.data].flat()];
  const items = Array.from({ length: settings.children }, (_, i) => `${run.id} ${i}`);

  /** @type {(name: string, argument?: unknown) => Promise<string>} */
  const perform = async (name, argument) => {
    const socket = connect(settings.port, '127.0.0.1');
    socket.write(`${JSON.stringify({ job, round: run.round, name, argument })}\n`);
    const { fate, result } = /** @type {{ fate: string, result: string }} */ (await json(socket));
    if (fate === 'raises FinalError') throw new FinalError('never');
    if (fate !== 'succeeds') throw new Error('not now');
    return result;
  };

  for (const { kind, name, beside, since, has_undo, is_timed } of calls) {
    if (since > run.version) continue;
    const retries = { attempts: settings.attempts, backoff: duration() };
    /** @param {string} one */
    const step = (one) => {
      /** @param {unknown} result */
      const undo = (result) => perform(`undo ${one}`, result);
      return run.step(one, () => perform(one), { ...retries, undo: has_undo ? undo : undefined });
    };
    /** @param {unknown} item */
    const undoChild = (item) => perform(`undo ${name} ${items.indexOf(String(item))}`, item);
    if (kind === 'step') await (beside ? Promise.all([step(name), step(beside)]) : step(name));
    if (kind === 'sleep') await run.sleep(name, duration());
    if (kind === 'map') await run.map(name, 'item', items, { undo: undoChild });
    if (kind === 'undo') run.undo(name, () => perform(name), retries);
    if (kind === 'keep') run.keep();
    if (kind === 'restart') return run.restart(past);
    if (kind === 'wait') {
      const signal = await run.wait(name, 'paid', { timeout: is_timed ? duration() : undefined });
      if (signal) past.push(String(signal.data));
    }
  }
  return run.data;
}

const workflows = Object.entries(settings.workflows).map(([name, { calls }]) =>
  workflow(name, follow.bind(undefined, calls), { version: settings.version }),
);
const worker = new Client(settings.urls).workflows(settings.queue, workflows).work({
  concurrency: settings.concurrency,
  graceMs: 200,
  around: (job, run) => witnessed.run(Number(job.headers['witness']), run),
});
process.once('SIGTERM', worker.close);
