// Retries, redrives or drops all jobs that match a filter, after a preview has counted them.

import { get, post } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { checkbox } from '../lib/forms.js';
import { amount } from '../lib/known.js';
import { count, plural } from '../lib/numbers.js';
import { preview } from '../lib/preview.js';
import { userText } from '../lib/text.js';
import * as ui from '../lib/widgets.js';
import { jobStates } from './job.js';
import { jobCount } from './queues.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {import('../lib/dialog.js').Dialog} Dialog */
/** @typedef {import('../lib/text.js').Data} Data */
/** @typedef {Partial<import('./queue_jobs.js').Filter>} Filter */

/** A redrive processes this many dead letters in one request, and its dry run more. */
const [redriveBatchSize, countBatchSize] = [500, 10_000];

/** The states of the jobs that are due. Scheduled jobs are pending records. */
const dueStates = ['ready', 'running', 'retrying', 'blocked', 'dead'];

/** @param {string[]} states */
const namesOf = (states) => states.map((state) => jobStates[state]?.[0] ?? state).join(', ');

/**
 * @param {Filter} filter
 * @param {string[]} states
 */
function describe({ key, id, failure }, states) {
  return ui.facts({
    State: states.length > 0 && namesOf(states),
    Key: key && userText(key),
    'Schedule ID': id && userText(id),
    'Failure contains': failure && userText(failure),
  });
}

/**
 * @param {string[]} states
 * @param {{note?: string}} found
 */
function noMatch(states, { note }) {
  return new Error(
    `no job in these states matches the filter: ${namesOf(states)}. ${note ?? ''}`.trim(),
  );
}

/** @param {string} verb in the past tense */
function reporting(verb) {
  return (/** @type {Schemas['JobsChanged']} */ { matched, changed, running, note }) => {
    const missed = matched - changed - running;
    return [
      `${verb} ${plural(changed, 'job')}.`,
      running > 0 ? ` ${plural(running, 'running job')} will not be retried.` : '',
      missed > 0 ? ` ${count(missed)} had started, ended or been deleted meanwhile.` : '',
      note ? ` ${note}` : '',
    ].join('');
  };
}

/**
 * @param {Data} group
 * @param {Filter} filter
 * @param {string[]} state
 * @returns {Promise<Dialog>}
 */
async function drop(group, filter, state) {
  const { found, apply } = await preview((fields) =>
    post('/v1/shares/{group}/jobs/drop', { group }, { ...filter, state, ...fields }),
  );
  if (found.matched === 0) throw noMatch(state, found);
  const label = `Drop ${plural(found.matched, 'job')}`;
  const running = `Running jobs (${count(found.running)}) can finish, but are not retried.`;
  return {
    title: `${label}?`,
    body: [
      describe(filter, state),
      h('p', {}, 'No worker will get these jobs. This cannot be undone.'),
      found.running > 0 && h('p', {}, running),
    ],
    confirm: label,
    danger: true,
    run: (_, progress) => apply(progress, reporting('Dropped')),
  };
}

/**
 * The first page of all jobs may show only dead ones, so the reader must name the states.
 * @param {Data} group
 * @param {Filter} filter
 * @returns {Dialog}
 */
function chooseAndDrop(group, filter) {
  const boxes = dueStates.map((state) => checkbox(namesOf([state]), state, false));
  return {
    title: 'Drop which jobs?',
    body: [
      describe(filter, []),
      h('fieldset', { class: 'radios' }, h('legend', {}, 'States'), boxes),
    ],
    confirm: 'Preview',
    async run(values) {
      const states = dueStates.filter((state) => values(state) !== '');
      if (states.length === 0) throw new Error('choose at least one state');
      return drop(group, filter, states);
    },
  };
}

/**
 * @param {Data} group
 * @param {Filter} filter
 * @returns {Promise<Dialog>}
 */
async function retry(group, filter) {
  // Without states, the server chooses them, and counts the jobs that it leaves out.
  const body = { ...filter, state: filter.state ? ['retrying'] : undefined, all: true };
  const states = filter.id && !filter.state ? ['retrying', 'dead'] : ['retrying'];
  const { found, apply } = await preview((fields) =>
    post('/v1/shares/{group}/jobs/retry', { group }, { ...body, ...fields }),
  );
  const dead = found.left_out?.dead;
  if (found.matched === 0 && dead) return redrive(group, filter);
  if (found.matched === 0) throw noMatch(states, found);
  const label = `Retry ${plural(found.matched, 'job')}`;
  return {
    title: `${label}?`,
    body: [
      describe(filter, states),
      h('p', {}, 'These jobs become ready without waiting for their next attempt.'),
      states.includes('dead') && h('p', {}, 'A dead job gets all its attempts again.'),
      !!dead &&
        h('p', {}, `This leaves out ${plural(dead, 'dead job')}, which the tab Dead retries.`),
    ],
    confirm: label,
    run: (_, progress) => apply(progress, reporting('Retried')),
  };
}

/**
 * @param {Data} group
 * @param {Filter} filter
 * @returns {Promise<Dialog>}
 */
async function redrive(group, { key, id, failure }) {
  // Only a dry run with a filter counts jobs. Otherwise they are counted before and after it.
  const isFiltered = Boolean(key ?? id ?? failure);
  const countJobs = async () =>
    isFiltered ? undefined : (await get('/v1/shares/{group}', { group })).jobs;
  const earlier = await countJobs();
  const { found, apply } = await preview((fields) => {
    const limit = fields.dry_run ? countBatchSize : redriveBatchSize;
    return post('/v1/shares/{group}/redrive', { group }, { key, id, failure, limit, ...fields });
  });
  const jobs = await countJobs();
  if (isFiltered ? !found.matched : jobs?.dead === 0) throw noMatch(['dead'], found);
  const dead =
    jobs?.partial || jobs?.dead === earlier?.dead
      ? jobCount(jobs, 'dead', 'dead job')
      : amount(jobs?.dead, 'about', 'dead job');
  const label = isFiltered ? `Retry ${plural(found.matched ?? 0, 'job')}` : `Redrive ${dead}`;
  const reportOf = (/** @type {Schemas['Redriven']} */ { sent, lost, unreachable, note }) =>
    [
      `${isFiltered ? 'Retried' : 'Redrove'} ${plural(sent, 'job')}.`,
      lost > 0 ? ` ${count(lost)} could not be sent, because their records no longer exist.` : '',
      unreachable
        ? ` Not sent: ${amount(unreachable, isFiltered ? 'at least' : 'exactly')}. ${note}`
        : '',
    ].join('');
  return {
    title: `${label}?`,
    body: [
      describe({ key, id, failure }, ['dead']),
      h('p', {}, 'Each job returns to the end of its topic, and gets all its attempts again.'),
      !!found.warning && ui.warnings([found.warning]),
    ],
    confirm: label,
    run: (_, progress) => apply(progress, reportOf),
  };
}

/** @param {Data} group */
export const redriveButton = (group) =>
  ui.button(
    'Redrive dead jobs',
    act(() => redrive(group, {})),
  );

/**
 * @param {Data} group
 * @param {Filter} filter
 */
export function bulkButtons(group, filter) {
  const { state } = filter;
  const retryAll = act(() => (state === 'dead' ? redrive(group, filter) : retry(group, filter)));
  const dropAll = act(() => (state ? drop(group, filter, [state]) : chooseAndDrop(group, filter)));
  return ui.row(
    [undefined, 'retrying', 'dead'].includes(state) && ui.button('Retry all', retryAll, 'small'),
    ui.button('Drop all', dropAll, 'small danger'),
  );
}
