// The runs of a workflow queue.

import { Problem, get, pageSize, search } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { field, filters, input } from '../lib/forms.js';
import { href, withQuery } from '../lib/location.js';
import { count } from '../lib/numbers.js';
import { relaxed } from '../lib/page.js';
import { reasonEnds } from '../lib/reason.js';
import { userText } from '../lib/text.js';
import { time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { refusalOf } from './records.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {import('../lib/text.js').Data} Data */

/** @type {Record<string, [label: string, tone: ui.Tone]>} */
const runStates = {
  unstarted: ['Unstarted', 'plain'],
  waiting: ['Waiting', 'plain'],
  active: ['Active', 'info'],
  stalled: ['Stalled', 'bad'],
  completed: ['Completed', 'good'],
  failed: ['Failed', 'bad'],
  cancelled: ['Cancelled', 'warn'],
  terminated: ['Terminated', 'warn'],
};

/** @param {{state: string}} run */
export const runBadge = ({ state }) => ui.badge(...(runStates[state] ?? [state, 'plain']));

/**
 * @param {Data} topic
 * @param {string} [state]
 */
export const runsHref = (topic, state) => href(['queues', topic, 'runs'], { state });

/**
 * @param {Data} topic
 * @param {string} id
 */
export const runLink = (topic, id) => ui.link(href(['queues', topic, 'runs', id]), userText(id));

/**
 * Returns the card on the page of a workflow queue.
 * @param {Data} group
 */
export async function runsCard(group) {
  const open = ui.linkButton('Show the runs', runsHref(group), 'small');
  try {
    const { counts } = await get('/v1/queues/{topic}/runs/count', { topic: group });
    const link = (/** @type {string} */ state) =>
      ui.link(runsHref(group, state), count(counts[state]));
    return ui.card(
      'Runs',
      open,
      ui.facts({
        'Waiting or active': count(counts['open']),
        Stalled: link('stalled'),
        Completed: link('completed'),
        Failed: link('failed'),
      }),
    );
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    return ui.card('Runs', open, ui.message('The counts are unknown.', error.message));
  }
}

/**
 * Fetches and shows a page of runs.
 * @param {Data} topic
 * @param {import('../lib/api.js').Params} filter
 * @param {string} cursor
 * @returns {Promise<import('../lib/dom.js').Child>}
 */
export async function runList(topic, filter, cursor) {
  const fetchPage = (/** @type {string} */ cursor) =>
    get('/v1/queues/{topic}/runs', { topic, ...filter, limit: pageSize, cursor });
  const { runs, next_cursor: next } = await search(cursor, fetchPage, (page) => page.runs);
  const list = ui.table(runs, (run) => run.id, [
    ['Run', (run) => runLink(topic, run.id), 'wide'],
    ['Workflow', (run) => (run.workflow ? userText(run.workflow, 40) : ui.muted('–'))],
    ['State', runBadge],
    ['Started', (run) => time(run.started_ms)],
    ['Changed', (run) => time(run.changed_ms)],
    runs.some((run) => run.reason) && [
      'Failure',
      (run) => run.reason && reasonEnds(run.reason),
      'wide',
    ],
  ]);
  const none = next
    ? ui.message('No match so far.', 'The next page continues the search.')
    : ui.message('No run matches.', 'A run that has ended is listed until it expires.');
  return [runs.length > 0 ? list : none, ui.pager(next)];
}

/** @type {import('../lib/page.js').Page} */
export async function runsPage({ params: [topic = ''], query }) {
  const { state = '', workflow, id_prefix: prefix, cursor = '' } = query;
  const filter = { state, workflow, id_prefix: prefix };
  const list = await runList(topic, filter, cursor).catch(refusalOf);
  const tabs = ui.choice(
    'State of the runs',
    ['', ...Object.keys(runStates)].map((one) => [
      runStates[one]?.[0] ?? 'All',
      withQuery({ state: one }),
      one === state,
    ]),
  );
  const form = filters(
    'Filter',
    field('ID begins with', input('id_prefix', { value: prefix })),
    field('Workflow', input('workflow', { value: workflow })),
  );
  return {
    title: 'Runs',
    parents: [
      ['Queues', href(['queues'])],
      [topic, href(['queues', topic])],
    ],
    body: ui.card('List of runs', tabs, h('div', { class: 'padded toolbar' }, form), list),
    refreshMs: relaxed,
    isSearch: Boolean(state || workflow),
  };
}
