// Binds a change to its preview. The server counts in a dry run, and ends it with a token. With
// that token the change reaches only what was counted, or it is refused as stale.

import { dismissToast, toast } from './dialog.js';
import { count } from './numbers.js';

/**
 * @typedef {{dry_run?: true, preview?: string | undefined, cursor: string | undefined}} Fields
 * @typedef {{next_cursor?: string, preview?: string, left?: number, matched?: number}} Step
 */

/** The fields of a response that cover only their own step. */
const counts = 'matched done unchanged not_pending refused changed running sent lost left_out';

/**
 * @param {unknown} a
 * @param {unknown} b
 * @returns {unknown}
 */
function add(a = 0, b = 0) {
  if (typeof b === 'number') return Number(a) + b;
  const sums = Object.entries(Object(b)).map(([name, n]) => [name, add(Object(a)[name], n)]);
  return { ...Object(a), ...Object.fromEntries(sums) };
}

/**
 * Repeats a request while it has more to do, and adds up the responses.
 * @template {Step} S
 * @param {(cursor: string | undefined) => Promise<S>} send
 * @param {(total: S) => unknown} goesOn
 */
async function repeat(send, goesOn) {
  let total = await send(undefined);
  while (goesOn(total)) {
    const [earlier, step] = [total, await send(total.next_cursor)];
    const sums = Object.entries(step)
      .filter(([name]) => counts.split(' ').includes(name))
      .map(([name, n]) => [name, add(Reflect.get(earlier, name), n)]);
    total = { ...earlier, ...step, ...Object.fromEntries(sums), next_cursor: step.next_cursor };
  }
  return total;
}

/**
 * Without a token, a request would change everything that matches.
 * @param {{preview?: string}} found
 */
export function tokenOf({ preview }) {
  if (!preview) throw new Error('the preview is too large to confirm; use the chronos command');
  return preview;
}

/**
 * Runs the dry run of a change. It returns what that has found, and the only way to the change.
 * @template {Step} S
 * @param {(fields: Fields) => Promise<S>} send sends the change's request with these fields added
 */
export async function preview(send) {
  const place = location.hash;
  const found = await repeat(
    (cursor) => send({ dry_run: true, cursor }),
    (total) => {
      if (!total.next_cursor || location.hash !== place) return false;
      toast(`Counted ${count(total.matched)} so far.`);
      return true;
    },
  ).finally(dismissToast);
  /**
   * Makes the change until it is complete or the reader closes the dialog, and returns its report.
   * @param {import('./dialog.js').Progress} progress
   * @param {(total: S) => string} reportOf
   */
  async function apply(progress, reportOf) {
    const token = tokenOf(found);
    const isUnfinished = (/** @type {S} */ total) => total.next_cursor || total.left;
    const total = await repeat(
      (cursor) => send({ preview: token, cursor }),
      (total) => {
        progress.show(`${reportOf(total)} Close stops the change.`);
        return isUnfinished(total) && !progress.isStopped();
      },
    );
    const stopped = ' The change was stopped before it reached the others.';
    return reportOf(total) + (isUnfinished(total) ? stopped : '');
  }
  return { found, apply };
}
