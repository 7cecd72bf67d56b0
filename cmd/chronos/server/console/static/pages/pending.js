// The list of pending records, and the changes to all records that match its filter.

import { get, post, search, pageSize } from '../lib/api.js';
import { act, ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { field, filters, input, timeField, topicField } from '../lib/forms.js';
import { icon } from '../lib/icons.js';
import { href, integerOf, withQuery } from '../lib/location.js';
import { count, plural, size } from '../lib/numbers.js';
import { live, relaxed } from '../lib/page.js';
import { dataOf, userText } from '../lib/text.js';
import { dateTime, time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import * as actions from './pending_actions.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {ReturnType<typeof filterOf>} Filter */

/** A bulk change reaches this many records in one request. */
const batchSize = 1000;

/** Counting stops after this many requests, and the dialog then says "at least". */
const countRequestsMax = 50;

/** @param {Record<string, string>} query */
function filterOf(query) {
  return {
    topic: query['topic']?.trim() || undefined,
    key: query['key'] || undefined,
    id_prefix: query['id'] || undefined,
    due_from: integerOf(query['due_from']),
    due_to: integerOf(query['due_to']),
  };
}

/** @param {Filter} filter */
async function countMatches(filter) {
  let [matched, cursor] = [0, ''];
  for (let n = 0; n < countRequestsMax; n++) {
    const page = await get('/v1/schedules/matches', { ...filter, cursor });
    matched += page.matched;
    if (!page.next_cursor && matched === 0) throw new Error('no pending record matches the filter');
    if (!page.next_cursor) return plural(matched, 'record');
    cursor = page.next_cursor;
  }
  return `at least ${plural(matched, 'record')}`;
}

/** @param {Filter} filter */
function describe({ topic, key, id_prefix: id, due_from: from, due_to: to }) {
  return ui.facts({
    Topic: topic,
    Key: key && userText(key),
    'ID starts with': id && userText(id),
    'Due from': from && dateTime(from),
    'Due before': to && dateTime(to),
  });
}

/**
 * Repeats a bulk request until its cursor ends or the reader closes the dialog.
 * @param {string} verb in the past tense
 * @param {import('../lib/dialog.js').Progress} progress
 * @param {(previous: Schemas['Many'] | undefined) => Promise<Schemas['Many']>} step
 */
async function changeAll(verb, progress, step) {
  let [done, late] = [0, 0];
  /** @type {Schemas['Many'] | undefined} */
  let page;
  do {
    page = await step(page);
    done += page.done + page.unchanged;
    late += page.not_pending;
    progress.show(`${verb} ${plural(done, 'record')} so far. Close stops the change.`);
  } while (page.next_cursor && !progress.isStopped());
  return [
    `${verb} ${plural(done, 'record')}.`,
    late > 0 ? ` ${count(late)} had already been delivered or cancelled.` : '',
    page.next_cursor ? ' The change was stopped before it reached the others.' : '',
  ].join('');
}

/** @param {Filter} filter */
async function cancelAll(filter) {
  const records = await countMatches(filter);
  const warning =
    'They will never be delivered, and recurring records stop. This cannot be undone.';
  ask({
    title: `Cancel ${records}?`,
    body: [describe(filter), h('p', {}, warning)],
    confirm: `Cancel ${records}`,
    danger: true,
    run: (_, progress) =>
      changeAll('Cancelled', progress, (previous) => {
        const page = { limit: batchSize, cursor: previous?.next_cursor };
        return post('/v1/schedules/cancel', {}, { ...filter, ...page });
      }),
  });
}

/**
 * @param {Filter} filter
 * @param {boolean} isNow whether the records become due at once
 */
async function moveAll(filter, isNow) {
  const records = await countMatches(filter);
  const label = isNow ? `Deliver ${records} now` : `Move ${records}`;
  ask({
    title: `${label}?`,
    body: [describe(filter), !isNow && actions.dueFields()],
    confirm: label,
    run: (values, progress) =>
      changeAll(isNow ? 'Released' : 'Moved', progress, (previous) => {
        const first = isNow ? { in: '0s' } : actions.dueOf(values);
        // All pages get the same due time, even if the reader has entered a delay.
        const due = previous?.due_ms === undefined ? first : { due: previous.due_ms };
        const page = { limit: batchSize, cursor: previous?.next_cursor };
        return post('/v1/schedules/move', {}, { ...filter, ...due, ...page });
      }),
  });
}

/** @param {Filter} filter */
function bulkButtons(filter) {
  if (!filter.topic) return ui.muted('Filter by topic to change many records at once.');
  return ui.row(
    ui.button(
      'Move all',
      act(() => moveAll(filter, false)),
      'small',
    ),
    ui.button(
      'Deliver all now',
      act(() => moveAll(filter, true)),
      'small',
    ),
    ui.button(
      'Cancel all',
      act(() => cancelAll(filter)),
      'small danger',
    ),
  );
}

/** @param {Schemas['Schedule'][]} records */
function list(records) {
  const marks = (/** @type {Schemas['Schedule']} */ record) => [
    record.recurrence && ui.badge([icon('repeat'), 'Recurring'], 'info'),
    record.state === 'delivering' && ui.badge('Delivering', 'good'),
  ];
  return ui.table(records, (r) => `${r.topic} ${r.partition} ${r.position}`, [
    ['Record', (r) => ui.row(actions.recordLink(r), marks(r))],
    ['Due', (r) => time(r.due_ms)],
    ['Topic', ({ topic }) => ui.link(withQuery({ topic }), topic)],
    ['Key', (r) => userText(dataOf(r.key, r.key_base64), 60)],
    ['Size', (r) => size(r.bytes), 'number'],
  ]);
}

/**
 * @param {Filter} filter
 * @param {Schemas['Page']} page
 */
function nothingFound({ topic, ...rest }, page) {
  if (page.next_cursor) return ui.empty('No match so far.', 'The next page continues the search.');
  if (Object.values(rest).every((value) => value === undefined)) {
    return [
      actions.noPendingRecords(topic),
      topic && ui.row(ui.linkButton('Read the delivered records', href(['topics', topic]))),
    ];
  }
  return ui.empty('No pending record matches.', ui.link(href(['pending']), 'Clear the filters'));
}

/** @type {import('../lib/page.js').Page} */
export async function pendingPage({ query }) {
  const filter = filterOf(query);
  const { topic } = filter;
  const fetchPage = (/** @type {string} */ cursor) =>
    get('/v1/schedules', { ...filter, order: 'due', limit: pageSize, cursor });
  const [page, counts] = await Promise.all([
    search(query['cursor'] ?? '', fetchPage, (found) => found.schedules),
    topic ? get('/v1/schedules/count', { topic }) : undefined,
  ]);
  const isPaused = counts?.partitions.some((partition) => partition.paused) ?? false;
  const hasRecords = page.schedules.length > 0;
  // A search by key or ID reads many records, so it is not repeated by itself.
  const isSearch = filter.key !== undefined || filter.id_prefix !== undefined;
  return {
    title: 'Pending records',
    badges: isPaused && ui.badge('Paused', 'warn'),
    summary:
      topic && counts
        ? [`${plural(counts.pending, 'record')} in `, ui.link(href(['topics', topic]), topic)]
        : 'These records are durable. Consumers see each of them when it is due.',
    actions: [topic && actions.pauseButton(topic, isPaused), actions.scheduleButton(topic)],
    body: [
      ui.partial(page),
      filters(
        'Filter',
        topicField(topic, { placeholder: 'All topics' }),
        field('Key', input('key', { value: filter.key })),
        field('ID starts with', input('id', { value: filter.id_prefix })),
        timeField('Due from', 'due_from', filter.due_from),
        timeField('Due before', 'due_to', filter.due_to),
      ),
      ui.card(
        'Earliest first',
        hasRecords && bulkButtons(filter),
        hasRecords ? list(page.schedules) : nothingFound(filter, page),
        ui.pager(page.next_cursor),
      ),
    ],
    ...(isSearch ? {} : { refreshMs: topic ? live : relaxed }),
  };
}
