// The timeline: a histogram of due times, and the last and next runs of recurring records.

import { get, ifAllowed, search } from '../lib/api.js';
import { roundDown, timeStep } from '../lib/axes.js';
import { histogram, isNarrow, legend } from '../lib/charts.js';
import { h } from '../lib/dom.js';
import { filters, refusedFilter, topicField } from '../lib/forms.js';
import { icon } from '../lib/icons.js';
import { amount, boundOf } from '../lib/known.js';
import { go, href, integerOf, withQuery } from '../lib/location.js';
import { day, duration, hour, minute, second, sum, year } from '../lib/numbers.js';
import { relaxed } from '../lib/page.js';
import { dataOf, printable } from '../lib/text.js';
import { dateTime, earliestTime, latestTime, now, relative } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { badge } from './history.js';
import { historyHref } from './history_links.js';
import {
  dueTime,
  noPendingRecords,
  recordLink,
  recurrenceOf,
  scheduleButton,
} from './pending_actions.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {{from: number, to: number}} Range */

/** @type {[name: string, label: string, span: number][]} */
const presets = [
  ['1m', 'Minute', minute],
  ['1h', 'Hour', hour],
  ['1d', 'Day', day],
  ['7d', 'Week', 7 * day],
  ['30d', 'Month', 30 * day],
  ['1y', 'Year', year],
];

const recurringPageSize = 20;
const otherColor = 6;

/**
 * Limits a range to the times that the API accepts.
 * @param {number} from
 * @param {number} to
 * @returns {Range}
 */
function clamp(from, to) {
  const start = Math.round(Math.min(Math.max(from, earliestTime + day), latestTime - day));
  return { from: start, to: Math.round(Math.min(Math.max(to, start + second), latestTime)) };
}

/**
 * @param {number} from
 * @param {number} to
 */
const rangeLink = (from, to) => withQuery({ range: '', ...clamp(from, to) });

/**
 * @param {Range} range
 * @param {string | undefined} topic
 */
function fetchTimeline(range, topic) {
  const step = timeStep(range.to - range.from, isNarrow() ? 40 : 100);
  const from = roundDown(range.from, step);
  const buckets = Math.ceil((range.to - from) / step);
  return get('/v1/schedules/timeline', { from, step_ms: step, buckets, topic }).then(
    (response) => ({
      ...response,
      buckets,
    }),
  );
}

/**
 * @param {Range} range
 * @param {string | undefined} preset
 * @param {Schemas['Timeline']} timeline
 */
function controls({ from, to }, preset, timeline) {
  const span = to - from;
  const tool = (/** @type {string} */ label, /** @type {Node} */ image, /** @type {string} */ to) =>
    h('a', { href: to, 'aria-label': label, title: label }, image);
  const { first_due_ms: first = now(), last_due_ms: last = now() } = timeline;
  const start = Math.min(first, now());
  const everything = rangeLink(start, last + Math.max(second, (last - start) / 50));
  /** @type {[string, string, boolean][]} */
  const ranges = presets.map(([range, label]) => [
    label,
    withQuery({ range, from: '', to: '' }),
    range === preset,
  ]);
  return ui.row(
    ui.choice('Time range', [...ranges, ['All', everything, false]]),
    h(
      'nav',
      { class: 'segments', 'aria-label': 'Move and zoom', 'data-key': 'zoom' },
      tool('Earlier', icon('left'), rangeLink(from - span / 2, to - span / 2)),
      tool('Zoom out', icon('minus'), rangeLink(from - span / 2, to + span / 2)),
      tool('Zoom in', icon('plus'), rangeLink(from + span / 4, to - span / 4)),
      tool('Later', icon('right'), rangeLink(from + span / 2, to + span / 2)),
    ),
  );
}

/**
 * @param {Schemas['Timeline'] & {buckets: number}} timeline
 * @param {string | undefined} topic
 */
function chart(timeline, topic) {
  const { from_ms: from, step_ms: step, buckets: steps, before, paused = 0 } = timeline;
  const after = timeline.after - paused;
  const to = from + steps * step;
  const named = timeline.series.flatMap((one) => one.topic ?? []).sort();
  const series = timeline.series
    .filter((one) => one.total > 0)
    .map((one) => ({
      ...one,
      name: one.topic ?? 'other topics',
      color: one.topic === undefined ? otherColor : named.indexOf(one.topic),
      values: one.counts,
    }));
  const list = (/** @type {number | undefined} */ start, /** @type {number} */ end = Infinity) =>
    href(['pending'], { topic, due_from: start, due_to: end > latestTime ? undefined : end });
  const bound = timeline.estimated && boundOf(timeline) === 'exactly' ? 'about' : boundOf(timeline);
  const shown = amount(sum(series.map((one) => one.total)), bound, 'record');
  return [
    h(
      'p',
      { class: 'chart-caption' },
      h('span', {}, ui.link(list(from, to), shown), ` from ${dateTime(from)} to ${dateTime(to)}`),
      before > 0 && ui.link(list(undefined, from), `${amount(before, bound)} earlier`),
      after > 0 && ui.link(list(Math.min(to, latestTime)), `${amount(after, bound)} later`),
      paused > 0 && h('span', {}, `${amount(paused, bound)} paused`),
      ui.muted(`Each bar is ${duration(step)}.`),
      ui.muted('The chart shows only the next run of a recurring record.'),
    ),
    h(
      'div',
      { class: 'tall' },
      histogram(
        { label: 'Pending records by due time', from, step, steps, series },
        (start, end) => go(list(start, end)),
        (start, end) => go(rangeLink(start, end)),
      ),
    ),
    legend(
      series.map((one) => [
        one.color,
        one.topic === undefined ? one.name : ui.link(withQuery({ topic: one.topic }), one.name),
        amount(one.total, bound),
      ]),
    ),
  ];
}

/** @param {Schemas['Schedule']} record */
function lastRunOf({ topic, id, id_base64: base64, last_run: last }) {
  if (!last) return undefined;
  const name = dataOf(id, base64);
  const isPlain = ['completed', 'delivered'].includes(last.outcome);
  return ui.stacked(
    ui.row(badge(last.outcome), name && ui.link(historyHref(name, topic), 'History')),
    [
      last.at_ms !== undefined && h('div', {}, `${dateTime(last.at_ms)}, ${relative(last.at_ms)}`),
      !isPlain && printable(last.summary, 500),
    ],
  );
}

/** @param {Schemas['Page']} page */
function recurringCard(page) {
  const { schedules, next_cursor: next } = page;
  const later = (/** @type {Schemas['Schedule']} */ { next_runs_ms: runs = [] }) =>
    runs.length > 1
      ? h(
          'span',
          { class: 'runs' },
          runs.slice(1).map((ms) => h('span', {}, dateTime(ms).replace(/:00$/, ''))),
        )
      : ui.muted(runs.length === 1 ? 'This is the last run.' : '–');
  const rule = (/** @type {Schemas['Schedule']} */ { recurrence, paused }) =>
    recurrence && recurrenceOf(recurrence, paused);
  const list = ui.table(schedules, (s) => `${s.topic} ${s.partition} ${s.position}`, [
    ['Record', (s) => ui.stacked(recordLink(s), s.topic)],
    ['Schedule', rule],
    ['Last run', lastRunOf, 'wide'],
    ['Next run', dueTime],
    ['Later runs', later, 'wide'],
  ]);
  const none = ui.empty(
    page,
    'No record repeats.',
    'This command schedules a record for every weekday morning:',
    "chronos schedule put --topic reports --id daily --value go --cron '30 9 * * MON-FRI'",
  );
  return ui.card(
    'Recurring records',
    false,
    schedules.length > 0
      ? list
      : next
        ? ui.message('None so far.', 'The next page continues the search.')
        : none,
    ui.pager(next),
  );
}

/**
 * @param {string | undefined} topic
 * @param {Record<string, string>} query
 */
async function results(topic, query) {
  const { cursor = '' } = query;
  const [from, to] = [integerOf(query['from']), integerOf(query['to'])];
  const isFixed = from !== undefined && to !== undefined;
  const [preset, , span = day] = presets.find(([name]) => name === (query['range'] ?? '1d')) ?? [];
  const range = isFixed ? clamp(from, to) : clamp(now(), now() + span);
  const params = { topic, recurring: true, order: 'due', limit: recurringPageSize };
  const recurring = (/** @type {string} */ cursor) =>
    get('/v1/schedules', { ...params, last_run: true, cursor });
  const [timeline, page] = await Promise.all([
    fetchTimeline(range, topic),
    ifAllowed(search(cursor, recurring, (found) => found.schedules)),
  ]);
  return {
    body: [
      ui.partial(timeline),
      ui.card(
        'Due times',
        controls(range, isFixed ? undefined : preset, timeline),
        timeline.pending > 0 ? chart(timeline, topic) : noPendingRecords(timeline, topic),
      ),
      page && recurringCard(page),
    ],
    refreshMs: range.to - range.from <= 2 * minute ? relaxed : 2 * relaxed,
  };
}

/** @type {import('../lib/page.js').Page} */
export async function timelinePage({ query }) {
  const topic = query['topic']?.trim() || undefined;
  const { body, refreshMs } = await results(topic, query).catch((error) => ({
    body: refusedFilter(error),
    refreshMs: relaxed,
  }));
  return {
    title: 'Timeline',
    summary: 'Drag across the chart to zoom in. Click a bar to list its records.',
    actions: scheduleButton(topic),
    body: [filters('Filter', topicField(topic, { placeholder: 'All topics' })), body],
    refreshMs,
  };
}
