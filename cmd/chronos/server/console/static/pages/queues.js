// The list of share groups, with their jobs by state.

import { get, pageSize } from '../lib/api.js';
import { searchFilter } from '../lib/forms.js';
import { amount, boundOf } from '../lib/known.js';
import { href } from '../lib/location.js';
import { count } from '../lib/numbers.js';
import { relaxed } from '../lib/page.js';
import { dataOf, printable, userText } from '../lib/text.js';
import * as ui from '../lib/widgets.js';
import { createQueueButton } from './queue_create.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */

/** @param {{paused?: boolean, state: string, http_workers?: number, jobs?: Schemas['JobCounts']}} group */
export function queueBadge({ paused, state, http_workers: httpWorkers, jobs }) {
  if (paused) return ui.badge('Paused', 'warn');
  if (state === 'Stable' || httpWorkers) return ui.badge('Active', 'good');
  return ui.badge('No workers', jobs?.ready ? 'warn' : 'plain');
}

export const brakeBadge = () => ui.badge('Endpoint down', 'bad');

/**
 * The ready jobs include all offsets that no worker has received, such as transaction markers.
 * @param {Schemas['JobCounts'] | undefined} jobs
 */
export const readyBound = (jobs) => (jobs?.partial ? 'at least' : 'at most');

/**
 * Formats the number of a queue's jobs in one state.
 * @param {Schemas['JobCounts'] | undefined} jobs
 * @param {string} state
 * @param {string} [noun]
 */
export function jobCount(jobs, state, noun) {
  if (state === 'dead')
    return amount(jobs?.dead, jobs?.dead_is_estimate ? 'about' : 'exactly', noun);
  if (state === 'ready') return amount(jobs?.ready, readyBound(jobs), noun);
  return amount(jobs && (Reflect.get(jobs, state) ?? 0), boundOf(jobs), noun);
}

/** @type {import('../lib/page.js').Page} */
export async function queuesPage({ query: { search, cursor } }) {
  const page = await get('/v1/shares', { counts: true, search, cursor, limit: pageSize });
  const groups = page.groups.map((g) => ({ ...g, name: dataOf(g.group, g.group_base64) ?? '' }));
  const dead = (/** @type {(typeof groups)[number]} */ { name, jobs }) =>
    jobs?.dead
      ? ui.link(href(['queues', name], { state: 'dead' }), ui.badge(jobCount(jobs, 'dead'), 'bad'))
      : ui.muted(jobCount(jobs, 'dead'));
  const list = ui.table(groups, (g) => href([g.name]), [
    [
      'Queue',
      ({ name, topics = [] }) =>
        ui.stacked(
          ui.link(href(['queues', name]), userText(name)),
          topics.some((topic) => topic !== name) && printable(topics.join(', ')),
        ),
    ],
    ['State', (g) => (g.braking && !g.paused ? brakeBadge() : queueBadge(g))],
    [
      'Workers',
      (g) => count(g.http_workers ? g.http_workers + (g.members ?? 0) : g.members),
      'number',
    ],
    ['Scheduled', (g) => jobCount(g.jobs, 'scheduled'), 'number'],
    ['Ready', (g) => jobCount(g.jobs, 'ready'), 'number'],
    ['Running', (g) => jobCount(g.jobs, 'running'), 'number'],
    [
      'Retrying',
      ({ jobs }) => ui.flagged(jobs?.retrying, 'warn', jobCount(jobs, 'retrying')),
      'number',
    ],
    ['Blocked', (g) => jobCount(g.jobs, 'blocked'), 'number'],
    ['Dead', dead, 'number'],
  ]);
  const none = search
    ? ui.empty(page, 'No queue matches.')
    : ui.empty(
        page,
        'There are no queues.',
        'Create one here, or in a terminal:',
        'chronos queue create mails',
      );
  return {
    title: 'Queues',
    summary:
      'Each job goes to one worker, and is retried if it fails. Kafka calls a queue a share group.',
    actions: createQueueButton(),
    body: [
      ui.partial(page),
      searchFilter(search),
      ui.card('By name', false, groups.length > 0 ? list : none, ui.pager(page.next_cursor)),
    ],
    refreshMs: relaxed,
  };
}
