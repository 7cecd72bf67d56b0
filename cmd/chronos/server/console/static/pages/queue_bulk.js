// Retries or drops all jobs that match a filter, after a dry run has counted them.

import { post } from '../lib/api.js';
import { act, ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { count, plural } from '../lib/numbers.js';
import { userText } from '../lib/text.js';
import * as ui from '../lib/widgets.js';
import { jobStates } from './job.js';
import { redrive, redriveBatchSize } from './queue_actions.js';

/** @typedef {import('../lib/text.js').Data} Data */
/** @typedef {import('./queue_jobs.js').Filter} Filter */
/** @typedef {Omit<import('../lib/api.js').Schemas['JobsChanged'], 'next_cursor'>} Counts */
/** @typedef {Counts & {next_cursor?: string | undefined}} Step */
/**
 * @typedef {object} Change
 * @property {string} verb
 * @property {string} done the verb in the past tense
 * @property {string[]} states
 * @property {string} effect
 * @property {(cursor: string | undefined, isDryRun: boolean) => Promise<Step>} step
 */

/** Counting stops after this many requests, and the dialog then says "at least". */
const countRequestsMax = 50;

/**
 * @param {Data} group
 * @param {Filter} filter
 * @returns {Change}
 */
function dropOf(group, { state, ...rest }) {
  const states = state ? [state] : ['ready', 'running', 'retrying', 'blocked'];
  const others = state ? '' : ' Scheduled and dead jobs stay.';
  return {
    verb: 'Drop',
    done: 'Dropped',
    states,
    effect: `No worker will get these jobs. This cannot be undone.${others}`,
    step: (cursor, dry_run) =>
      post('/v1/shares/{group}/jobs/drop', { group }, { ...rest, state: states, cursor, dry_run }),
  };
}

/**
 * @param {Data} group
 * @param {Filter} filter
 * @returns {Change}
 */
function retryOf(group, filter) {
  const isNamed = Boolean(filter.id) && !filter.state;
  const dead = isNamed
    ? ' A dead job gets all its attempts again.'
    : ' Dead jobs are retried from their own list.';
  const others = filter.state ? '' : dead;
  // Without states, the server chooses them, and counts the jobs that it leaves out.
  const body = { ...filter, state: filter.state ? ['retrying'] : undefined, all: true };
  return {
    verb: 'Retry',
    done: 'Retried',
    states: isNamed ? ['retrying', 'dead'] : ['retrying'],
    effect: `These jobs become ready without waiting for their next attempt.${others}`,
    step: (cursor, dry_run) =>
      post('/v1/shares/{group}/jobs/retry', { group }, { ...body, cursor, dry_run }),
  };
}

/**
 * @param {Data} group
 * @param {Filter} filter
 * @returns {Change}
 */
function redriveOf(group, { key, id, failure }) {
  /** The first response fixes the end, or a job that dies again would be redriven forever. */
  let until = /** @type {number[] | undefined} */ (undefined);
  return {
    verb: 'Retry',
    done: 'Retried',
    states: ['dead'],
    effect: 'Each job returns to the end of its topic, and gets all its attempts again.',
    async step(cursor, dry_run) {
      const body = { key, id, failure, until, cursor, dry_run, limit: redriveBatchSize };
      const step = await post('/v1/shares/{group}/redrive', { group }, body);
      until ??= step.until;
      const { matched = step.sent + step.lost, sent: changed, next_cursor } = step;
      const { unreachable: dead, note = '' } = step;
      const stayed = dead ? { left_out: { dead }, note } : {};
      return { matched, changed, running: 0, next_cursor, ...stayed };
    },
  };
}

/**
 * Repeats a step until its cursor ends or goesOn returns false, and adds up the counts.
 * @param {Change} change
 * @param {boolean} isDryRun
 * @param {(total: Step) => boolean} goesOn
 */
async function repeat(change, isDryRun, goesOn) {
  /** @type {Step} */
  const total = { matched: 0, changed: 0, running: 0 };
  do {
    const step = await change.step(total.next_cursor, isDryRun);
    total.matched += step.matched;
    total.changed += step.changed;
    total.running += step.running;
    total.left_out = { dead: (total.left_out?.dead ?? 0) + (step.left_out?.dead ?? 0) };
    if (step.note) total.note = step.note;
    total.next_cursor = step.next_cursor;
  } while (total.next_cursor && goesOn(total));
  return total;
}

/**
 * @param {Change} change
 * @param {import('../lib/dialog.js').Progress} progress
 */
async function apply(change, progress) {
  const total = await repeat(change, false, ({ changed }) => {
    progress.show(`${change.done} ${plural(changed, 'job')} so far. Close stops the change.`);
    return !progress.isStopped();
  });
  const missed = total.matched - total.changed - total.running;
  return [
    `${change.done} ${plural(total.changed, 'job')}.`,
    total.running > 0 ? ` ${plural(total.running, 'running job')} will not be retried.` : '',
    missed > 0 ? ` ${count(missed)} had started, ended or been deleted meanwhile.` : '',
    total.note ? ` ${total.note}` : '',
    total.next_cursor ? ' The change was stopped before it reached the others.' : '',
  ].join('');
}

/**
 * @param {Change} change
 * @param {Filter} filter
 * @param {() => unknown} [onlyDead] takes over if the change has left out dead jobs, and has no other
 */
async function confirm(change, { key, id, failure }, onlyDead) {
  const place = location.hash;
  let requests = 0;
  const found = await repeat(change, true, () => ++requests < countRequestsMax);
  if (location.hash !== place) return; // The reader has left the page meanwhile.
  const states = change.states.map((state) => jobStates[state]?.[0] ?? state).join(', ');
  if (found.matched === 0 && !found.next_cursor) {
    if (onlyDead && found.left_out?.dead) return void (await onlyDead());
    if (found.left_out?.dead && found.note) throw new Error(found.note.replace(/\.$/, ''));
    const note = found.note ? `. ${found.note.replace(/\.$/, '')}` : '';
    throw new Error(`no job in these states matches the filter: ${states}${note}`);
  }
  const jobs = `${found.next_cursor ? 'at least ' : ''}${plural(found.matched, 'job')}`;
  const running = `Running jobs (${count(found.running)}) can finish, but are not retried.`;
  ask({
    title: `${change.verb} ${jobs}?`,
    body: [
      ui.facts({
        State: states,
        Key: key && userText(key),
        'Schedule ID': id && userText(id),
        'Failure contains': failure && userText(failure),
      }),
      h('p', {}, change.effect),
      found.running > 0 && h('p', {}, running),
      h(
        'p',
        { class: 'hint' },
        'The change can also reach jobs that have matched since the count.',
      ),
    ],
    confirm: `${change.verb} ${jobs}`,
    danger: change.verb === 'Drop',
    run: (_, progress) => apply(change, progress),
  });
}

/**
 * @param {Data} group
 * @param {Filter} filter
 */
export function bulkButtons(group, filter) {
  const { state = 'retrying', key, id, failure } = filter;
  const retryDead = () =>
    key || id || failure ? confirm(redriveOf(group, filter), filter) : redrive(group);
  const retry = act(() =>
    state === 'dead' ? retryDead() : confirm(retryOf(group, filter), filter, retryDead),
  );
  const drop = act(() => confirm(dropOf(group, filter), filter));
  return ui.row(
    ['retrying', 'dead'].includes(state) && ui.button('Retry all', retry, 'small'),
    ui.button('Drop all', drop, 'small danger'),
  );
}
