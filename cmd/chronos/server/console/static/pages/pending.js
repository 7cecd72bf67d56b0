// The list of pending records, and the changes to all records that match its filter.

import { Problem, get, post, search, pageSize } from '../lib/api.js';
import { act, ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { field, filters, input, refusedFilter, timeField, topicField } from '../lib/forms.js';
import { icon } from '../lib/icons.js';
import { href, integerOf, withQuery } from '../lib/location.js';
import { count, plural, size } from '../lib/numbers.js';
import { live, relaxed } from '../lib/page.js';
import { dataOf, userText } from '../lib/text.js';
import { dateTime, time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { historyHref } from './history_links.js';
import * as actions from './pending_actions.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {ReturnType<typeof filterOf>} Filter */
/** @typedef {Awaited<ReturnType<typeof countMatches>>} Matches */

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

/**
 * @param {Filter} filter
 * @param {boolean} cancels
 */
async function countMatches(filter, cancels) {
  let [matched, cursor, isPartial, requests] = [0, '', false, 0];
  do {
    const page = await get('/v1/schedules/matches', { ...filter, cursor });
    matched += page.matched;
    cursor = page.next_cursor ?? '';
    isPartial ||= Boolean(page.unreachable?.length || page.offline?.length || page.lagging);
  } while (++requests < countRequestsMax && cursor);
  isPartial ||= cursor !== '';
  return {
    records: `${isPartial ? 'at least ' : ''}${plural(matched, 'record')}`,
    isEmpty: matched === 0 && !isPartial,
    jobs: cancels ? await countJobs(filter) : undefined,
  };
}

/**
 * Counts the jobs that a cancellation would also reach. Only one by nothing but an ID reaches any.
 * @param {Filter} filter
 */
async function countJobs({ topic, id_prefix, ...rest }) {
  if (!topic || !id_prefix || Object.values(rest).some(Boolean)) return undefined;
  return get('/v1/schedules/jobs', { topic, id_prefix });
}

/** @param {Schemas['CancelledJobs']} jobs */
function jobsNotice({ dropped, running, queues = [] }) {
  if (dropped + running === 0) return undefined;
  const lines = queues.map((q) => {
    const waiting = count(q.ready + q.retrying + q.blocked);
    const name = userText(dataOf(q.group, q.group_base64));
    return h('p', {}, name, `: ${waiting} waiting, ${count(q.dead ?? 0)} dead`);
  });
  return ui.notice(
    'warn',
    'jobs',
    h('p', {}, `This also drops ${plural(dropped, 'job')} in queues.`),
    ...lines,
    running > 0 && h('p', {}, `Running jobs (${count(running)}) can finish, but are not retried.`),
  );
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
  let [done, unchanged, late, refused, reason] = [0, 0, 0, 0, ''];
  /** @type {Schemas['Many'] | undefined} */
  let page;
  do {
    page = await step(page);
    done += page.done;
    unchanged += page.unchanged;
    late += page.not_pending;
    refused += page.refused ?? 0;
    reason ||= page.reason ?? '';
    progress.show(`${verb} ${plural(done, 'record')} so far. Close stops the change.`);
  } while (page.next_cursor && !progress.isStopped());
  return [
    `${verb} ${plural(done, 'record')}.`,
    // A later page finds moved records again, so the number of unchanged ones says little.
    done === 0 && unchanged > 0 ? ' The matching records already had this due time.' : '',
    page.jobs?.dropped ? ` Dropped ${plural(page.jobs.dropped, 'job')} in queues.` : '',
    page.jobs_uncounted ? ' Their jobs in queues are cancelled too, but were not counted.' : '',
    late > 0 ? ` ${count(late)} had already been delivered or cancelled.` : '',
    refused > 0 ? ` ${count(refused)} kept the old time. For one of them, ${reason}.` : '',
    page.next_cursor ? ' The change was stopped before it reached the others.' : '',
  ].join('');
}

/**
 * @param {Filter} filter
 * @param {Matches} matches
 */
function cancelAll(filter, { records, jobs }) {
  const warning =
    'They will never be delivered, and recurring records stop. This cannot be undone.';
  ask({
    title: `Cancel ${records}?`,
    body: [describe(filter), h('p', {}, warning), jobs && jobsNotice(jobs)],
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
 * @param {Matches} matches
 * @param {boolean} isNow whether the records become due at once
 */
function moveAll(filter, { records }, isNow) {
  const label = isNow ? `Deliver ${records} now` : `Move ${records}`;
  const usesRuns = 'For a recurring record, this uses up the next run. It is not an extra run.';
  ask({
    title: `${label}?`,
    body: [describe(filter), isNow ? h('p', {}, usesRuns) : actions.dueFields()],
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
  const counting = (/** @type {(matches: Matches) => void} */ confirm, cancels = false) =>
    act(async () => {
      const place = location.hash;
      const matches = await countMatches(filter, cancels);
      if (location.hash !== place) return; // The reader has left the page meanwhile.
      if (matches.isEmpty) throw new Error('no pending record matches the filter');
      confirm(matches);
    });
  const move = counting((matches) => moveAll(filter, matches, false));
  const deliver = counting((matches) => moveAll(filter, matches, true));
  const cancel = counting((matches) => cancelAll(filter, matches), true);
  return ui.row(
    ui.button('Move all', move, 'small'),
    ui.button('Deliver all now', deliver, 'small'),
    ui.button('Cancel all', cancel, 'small danger'),
  );
}

/** @param {Schemas['Schedule'][]} records */
function list(records) {
  const marks = (/** @type {Schemas['Schedule']} */ record) => [
    record.recurrence && ui.badge([icon('repeat'), 'Recurring'], 'info'),
    record.paused && ui.badge('Paused', 'warn'),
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
  if (Object.values(rest).every((value) => value === undefined))
    return actions.noPendingRecords(topic);
  const { id_prefix: id } = rest;
  return ui.empty('No pending record matches.', [
    id && [ui.link(historyHref(id, topic), 'See what happened to this ID'), h('br')],
    ui.link(href(['pending']), 'Clear the filters'),
  ]);
}

/**
 * Returns the parts of the view that depend on the records.
 * @param {Filter} filter
 * @param {Record<string, string>} query
 */
async function results(filter, query) {
  const { topic } = filter;
  for (const name of /** @type {const} */ (['due_from', 'due_to'])) {
    // If the bound were ignored, a bulk change would reach more records than the reader expects.
    if (query[name] && filter[name] === undefined) {
      throw new Problem(400, 'invalid', `the address has a ${name} that is not Unix milliseconds`);
    }
  }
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
    badges: isPaused && ui.badge('Paused', 'warn'),
    summary:
      topic && counts
        ? [`${plural(counts.pending, 'record')} in `, ui.link(href(['topics', topic]), topic)]
        : 'These records are durable. Consumers see each of them when it is due.',
    actions: [topic && actions.pauseButton(topic, isPaused), actions.scheduleButton(topic)],
    body: [
      ui.partial(page),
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

/** @type {import('../lib/page.js').Page} */
export async function pendingPage({ query }) {
  const filter = filterOf(query);
  const view = await results(filter, query).catch((error) => ({
    body: refusedFilter(error),
    refreshMs: relaxed,
  }));
  const form = filters(
    'Filter',
    topicField(filter.topic, { placeholder: 'All topics' }),
    field('Key', input('key', { value: filter.key })),
    field('ID starts with', input('id', { value: filter.id_prefix })),
    timeField('Due from', 'due_from', filter.due_from),
    timeField('Due before', 'due_to', filter.due_to),
  );
  return { ...view, title: 'Pending records', body: [form, view.body] };
}
