// The list of share groups, with their jobs by state.

import { get, pageSize } from '../lib/api.js';
import { searchFilter } from '../lib/forms.js';
import { href } from '../lib/location.js';
import { count } from '../lib/numbers.js';
import { relaxed } from '../lib/page.js';
import { dataOf, printable, userText } from '../lib/text.js';
import * as ui from '../lib/widgets.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */

/** @param {{paused?: boolean, state: string}} group */
export function queueBadge({ paused, state }) {
  if (paused) return ui.badge('Paused', 'warn');
  return state === 'Stable' ? ui.badge('Active', 'good') : ui.badge('No workers');
}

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
    ['State', queueBadge],
    ['Workers', (g) => count(g.members), 'number'],
    ['Ready', (g) => readyCount(g.jobs), 'number'],
    ['Running', (g) => count(g.jobs?.running), 'number'],
    ['Retrying', (g) => ui.flagged(g.jobs?.retrying, 'warn'), 'number'],
    ['Dead', dead, 'number'],
  ]);
  const none = search
    ? ui.empty('No queue matches.')
    : ui.empty(
        'There are no queues.',
        'These commands create a queue, add a job, and start a worker:',
        'chronos queue create mails',
        'echo hello | chronos produce mails',
        'chronos share work mails mails -- cat',
      );
  return {
    title: 'Queues',
    summary:
      'Each job goes to one worker, and is retried if it fails. Kafka calls a queue a share group.',
    body: [
      ui.partial(page),
      searchFilter(search),
      ui.card('Share groups', false, groups.length > 0 ? list : none, ui.pager(page.next_cursor)),
    ],
    refreshMs: relaxed,
  };
}
