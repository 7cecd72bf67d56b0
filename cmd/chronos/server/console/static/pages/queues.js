// The list of share groups, with their jobs by state.

import { get, pageSize } from '../lib/api.js';
import { searchFilter } from '../lib/forms.js';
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

/** @param {Schemas['JobCounts'] | undefined} jobs */
export const scheduledCount = (jobs) => count(jobs && (jobs.scheduled ?? 0));

/** @param {Schemas['JobCounts'] | undefined} jobs */
export const deadCount = (jobs) => `${jobs?.dead_is_estimate ? 'about ' : ''}${count(jobs?.dead)}`;

/** @param {Schemas['JobCounts'] | undefined} jobs */
export const readyCount = (jobs) => `${jobs?.partial ? 'at least ' : ''}${count(jobs?.ready)}`;

/** @type {import('../lib/page.js').Page} */
export async function queuesPage({ query: { search, cursor } }) {
  const page = await get('/v1/shares', { counts: true, search, cursor, limit: pageSize });
  const groups = page.groups.map((g) => ({ ...g, name: dataOf(g.group, g.group_base64) ?? '' }));
  const dead = (/** @type {(typeof groups)[number]} */ { name, jobs }) =>
    jobs?.dead
      ? ui.link(href(['queues', name], { state: 'dead' }), ui.badge(deadCount(jobs), 'bad'))
      : ui.muted(deadCount(jobs));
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
    ['Scheduled', (g) => scheduledCount(g.jobs), 'number'],
    ['Ready', (g) => readyCount(g.jobs), 'number'],
    ['Running', (g) => count(g.jobs?.running), 'number'],
    ['Retrying', (g) => ui.flagged(g.jobs?.retrying, 'warn'), 'number'],
    ['Blocked', (g) => count(g.jobs?.blocked), 'number'],
    ['Dead', dead, 'number'],
  ]);
  const none = search
    ? ui.empty('No queue matches.')
    : ui.empty(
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
