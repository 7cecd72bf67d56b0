// The list of pending records, and the changes to all records that match its filter.

import { Problem, get, messageOf, pageSize, post, search } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { field, filters, input, refusedFilter, timeField, topicField } from '../lib/forms.js';
import { icon } from '../lib/icons.js';
import { amount, boundOf } from '../lib/known.js';
import { href, integerOf, withQuery } from '../lib/location.js';
import { count, plural, size } from '../lib/numbers.js';
import { live, relaxed } from '../lib/page.js';
import { preview } from '../lib/preview.js';
import { FieldError } from '../lib/submit.js';
import { dataOf, userText } from '../lib/text.js';
import { dateTime, time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { historyHref } from './history_links.js';
import * as actions from './pending_actions.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {ReturnType<typeof filterOf>} Filter */
/** @typedef {import('../lib/dialog.js').Dialog} Dialog */

/** A bulk change reaches this many records in one request. */
const batchSize = 1000;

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

/**
 * @param {Filter} filter
 * @param {Parameters<typeof ui.facts>[0]} [more]
 */
function describe({ topic, key, id_prefix: id, due_from: from, due_to: to }, more) {
  return ui.facts({
    Topic: topic,
    Key: key && userText(key),
    'ID starts with': id && userText(id),
    'Due from': from && dateTime(from),
    'Due before': to && dateTime(to),
    ...more,
  });
}

/**
 * @param {'/v1/schedules/cancel' | '/v1/schedules/move'} path
 * @param {object} body
 */
async function previewAll(path, body) {
  const limitOf = (/** @type {{dry_run?: true}} */ fields) =>
    !fields.dry_run && { limit: batchSize };
  const change = await preview((fields) =>
    post(path, {}, { ...body, ...fields, ...limitOf(fields) }),
  );
  const { matched, jobs } = change.found;
  if (matched === 0 && !jobs) throw new Error('no pending record matches the filter');
  return change;
}

/**
 * @param {string} verb in the past tense
 * @param {number} shown the number of records in the preview
 */
function reporting(verb, shown) {
  return (/** @type {Schemas['Many']} */ total) => {
    const { done, unchanged, refused = 0, reason, jobs } = total;
    // A later page finds moved records again, so the number of unchanged ones may be too high.
    const kept = Math.min(unchanged, Math.max(shown - done - refused, 0));
    const late = total.next_cursor ? total.not_pending : shown - done - refused - kept;
    return [
      `${verb} ${plural(done, 'record')}.`,
      kept > 0 ? ` ${count(kept)} already had this due time.` : '',
      jobs?.dropped ? ` Dropped ${plural(jobs.dropped, 'job')} in queues.` : '',
      total.jobs_uncounted ? ' Their jobs in queues are cancelled too, but were not counted.' : '',
      late > 0 ? ` ${count(late)} had already been delivered, cancelled or moved.` : '',
      refused ? ` ${count(refused)} kept the old time. For one of them, ${reason}.` : '',
    ].join('');
  };
}

/**
 * @param {Filter} filter
 * @returns {Promise<Dialog>}
 */
async function cancelAll(filter) {
  const { found, apply } = await previewAll('/v1/schedules/cancel', filter);
  const label = `Cancel ${plural(found.matched, 'record')}`;
  const warning =
    'They will never be delivered, and recurring records stop. This cannot be undone.';
  return {
    title: `${label}?`,
    body: [describe(filter), h('p', {}, warning), found.jobs && jobsNotice(found.jobs)],
    confirm: label,
    danger: true,
    run: (_, progress) => apply(progress, reporting('Cancelled', found.matched)),
  };
}

/**
 * @param {Filter} filter
 * @param {ReturnType<typeof actions.dueOf>} [due] is absent if the records become due at once
 * @returns {Promise<Dialog>}
 */
async function moveAll(filter, due) {
  const body = { ...filter, ...(due ?? { in: '0s' }) };
  const { found, apply } = await previewAll('/v1/schedules/move', body);
  const { matched, refused = 0, reason } = found;
  const cause = refused > 1 ? `. For one of them, ${reason}` : `: ${reason}`;
  const stay = `${plural(refused, 'record')} cannot be moved to this time${cause}`;
  if (refused === matched) throw new FieldError(due && 'due' in due ? 'due' : 'in', stay);
  const records = plural(matched - refused, 'record');
  const label = due ? `Move ${records}` : `Deliver ${records} now`;
  const usesRuns = 'For a recurring record, this uses up the next run. It is not an extra run.';
  return {
    title: `${label}?`,
    body: [
      describe(filter, { 'New due time': due && time(found.due_ms) }),
      due ? ui.warnings(found.warnings) : h('p', {}, 'Consumers will see them at once. ', usesRuns),
      refused > 0 && ui.notice('warn', 'refused', messageOf(stay)),
    ],
    confirm: label,
    run: (_, progress) => apply(progress, reporting(due ? 'Moved' : 'Released', matched)),
  };
}

/** @param {Filter} filter */
function bulkButtons(filter) {
  if (!filter.topic) return ui.muted('Filter by topic to change many records at once.');
  const move = act(() => ({
    title: 'Move all matching records',
    body: [describe(filter), actions.dueFields()],
    confirm: 'Preview',
    run: (values) => moveAll(filter, actions.dueOf(values)),
  }));
  const [deliver, cancel] = [act(() => moveAll(filter)), act(() => cancelAll(filter))];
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
    ['Due', actions.dueTime],
    records.some((r) => r.expire_ms) && ['Expires', (r) => time(r.expire_ms)],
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
  if (page.next_cursor)
    return ui.message('No match so far.', 'The next page continues the search.');
  if (Object.values(rest).every((value) => value === undefined))
    return actions.noPendingRecords(page, topic);
  const { id_prefix: id } = rest;
  return ui.empty(page, 'No pending record matches.', [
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
  return {
    badges: isPaused && ui.badge('Paused', 'warn'),
    summary:
      topic && counts
        ? [
            `${amount(counts.pending, boundOf(counts), 'record')} in `,
            ui.link(href(['topics', topic]), topic),
          ]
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
    refreshMs: topic ? live : relaxed,
    isSearch: filter.key !== undefined || filter.id_prefix !== undefined,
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
