// The overview: health, traffic, lateness, pending records, the last backup and limits.

import { get, pageSize } from '../lib/api.js';
import { chartOf, lineChart } from '../lib/charts.js';
import { h } from '../lib/dom.js';
import { amount, boundOf } from '../lib/known.js';
import { current, href, refresh } from '../lib/location.js';
import { compact, count, duration, second, size, sum } from '../lib/numbers.js';
import { live } from '../lib/page.js';
import { printable } from '../lib/text.js';
import { dateTime, relative } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { releaseOf } from './cluster.js';
import { noPendingRecords, scheduleButton } from './pending_actions.js';

/** @typedef {import('../lib/api.js').Schemas['Overview']} Overview */
/** @typedef {import('../lib/api.js').Schemas['LastBackup']} LastBackup */
/** @typedef {NonNullable<Overview['traffic']>} Traffic */

/** The headline figures cover this much time. */
const recentMs = 10_000;

/** The dead jobs are counted this often, because that asks every share group. */
const queuesMs = 30_000;

/** @type {WeakMap<object, {askedAt: number, dead?: number, bound?: import('../lib/known.js').Bound}>} */
const queueCounts = new WeakMap();

/**
 * Returns the latest count of dead jobs. It renews the count in the background, so that a slow
 * share group does not delay the page.
 * @param {object} visit
 */
function deadJobs(visit) {
  const known = queueCounts.get(visit) ?? { askedAt: -Infinity };
  queueCounts.set(visit, known);
  if (performance.now() - known.askedAt < queuesMs) return known;
  known.askedAt = performance.now();
  get('/v1/shares', { counts: true, limit: pageSize }).then(
    (page) => {
      const { groups } = page;
      const isFirst = known.dead === undefined;
      known.dead = sum(groups.map((group) => group.jobs?.dead ?? 0));
      const partial = !!page.next_cursor || groups.some((group) => group.jobs?.dead === undefined);
      const isEstimate = groups.some((group) => group.jobs?.dead_is_estimate);
      known.bound = boundOf(page, { partial, lagging: isEstimate });
      if (isFirst && current().path === '') refresh();
    },
    () => delete known.dead, // The page of the queues reports the cause.
  );
  return known;
}

/** The last backup is requested this often, because that asks every broker. */
const backupMs = 30_000;

/** @type {WeakMap<object, {askedAt: number, last?: LastBackup}>} */
const lastBackups = new WeakMap();

/**
 * Returns the newest backup, or undefined if that is not known yet. Like deadJobs, it does not
 * delay the page.
 * @param {object} visit
 */
function lastBackup(visit) {
  const known = lastBackups.get(visit) ?? { askedAt: -Infinity };
  lastBackups.set(visit, known);
  if (performance.now() - known.askedAt < backupMs) return known.last;
  known.askedAt = performance.now();
  get('/v1/backup/last').then(
    (last) => {
      const isFirst = known.last === undefined;
      known.last = last;
      if (isFirst && current().path === '') refresh();
    },
    () => delete known.last,
  );
  return known.last;
}

/**
 * @param {LastBackup | undefined} last
 * @param {Overview} overview
 */
function backupFigure(last, { unreachable }) {
  const label = 'Last backup';
  if (!last || (!last.backup && unreachable)) return { label, value: 'unknown' };
  if (!last.backup) return { label, value: 'None', note: 'see chronos backup' };
  const { taken_at_ms: at } = last.backup;
  return { label, value: relative(at), note: dateTime(at) };
}

/** @param {Overview} overview */
function healthBadge({ health, unreachable }) {
  if (!health) return false;
  const { status } = health;
  if (status === 'ok' && unreachable) return ui.badge('Partly unknown', 'warn');
  if (status === 'ok') return ui.badge('Healthy', 'good');
  return status === 'degraded' ? ui.badge('Needs attention', 'warn') : ui.badge('Not ready', 'bad');
}

/** @param {NonNullable<Overview['health']>['conditions'][number]} condition */
function conditionNotice({ name, broker, level, what, do: remedy, seconds }) {
  const where = broker === undefined ? '' : ` on broker ${broker}`;
  const since = seconds > 0 ? ` for ${duration(seconds * second)}` : '';
  return ui.notice(
    level === 'near' ? 'warn' : 'bad',
    `${name} ${broker}`,
    h('p', {}, h('strong', {}, printable(what, 1000))),
    h('p', {}, 'What to do: ', printable(remedy, 1000)),
    h('p', { class: 'hint' }, `${name}${where}${since}`),
  );
}

/**
 * @param {Traffic} traffic
 * @param {number} now
 */
function charts(traffic, now) {
  const records = chartOf(traffic, now, 'Records per second', [
    ['Produced', 0, 'produced'],
    ['Delivered when due', 1, 'delivered'],
    ['Consumed', 2, 'consumed'],
  ]);
  const lateness = chartOf(traffic, now, 'Lateness of deliveries', [
    ['Median', 1, 'lateness_p50_ms'],
    ['99th percentile', 3, 'lateness_p99_ms'],
  ]);
  return ui.columns(
    ui.card('Records in and out', ui.muted('per second'), lineChart(records, compact)),
    ui.card('Lateness', ui.muted('from due time to delivery'), lineChart(lateness, duration)),
  );
}

/**
 * @param {Overview} overview
 * @param {ReturnType<typeof deadJobs>} queues
 * @param {ReturnType<typeof backupFigure> | undefined} backup
 */
function headlines(overview, { dead, bound: deadBound = 'exactly' }, backup) {
  const { pending, topics_with_pending: topics, traffic } = overview;
  const bound = boundOf(overview);
  const recent = traffic?.points.slice(-Math.ceil(recentMs / traffic.step_ms)) ?? [];
  const rate = (/** @type {'produced' | 'scheduled' | 'delivered'} */ field) => {
    const mean = sum(recent.map((point) => point[field])) / Math.max(1, recent.length);
    return amount(mean, bound, (n) => `${compact(n)}/s`);
  };
  const lateness = recent.flatMap((point) => point.lateness_p99_ms ?? []);
  return ui.figures([
    {
      label: 'Pending records',
      value: amount(pending, bound),
      note: `in ${amount(topics, bound, 'topic')}`,
    },
    traffic && {
      label: 'Produced',
      value: rate('produced'),
      note: bound === 'exactly' && `${rate('scheduled')} are scheduled`,
    },
    traffic && {
      label: 'Delivered',
      value: rate('delivered'),
      note: 'records that were due',
    },
    traffic && {
      label: 'Lateness',
      value: lateness.length > 0 ? duration(Math.max(...lateness)) : '–',
      note:
        lateness.length > 0
          ? '99th percentile'
          : `no ${bound === 'exactly' ? '' : 'known '}deliveries in ${duration(recentMs)}`,
    },
    {
      label: 'Dead jobs',
      value: amount(dead, deadBound),
      note: ui.link(href(['queues']), 'Show the queues'),
      tone: !!dead && 'bad',
    },
    backup,
  ]);
}

/** @param {Overview} overview */
function pendingByTopic(overview) {
  const { topics } = overview;
  const most = Math.max(...topics.map((one) => one.pending));
  const nextDue = (/** @type {number | undefined} */ ms) =>
    ms === undefined ? ui.muted('–') : h('span', { title: dateTime(ms) }, relative(ms));
  const list = ui.table(topics, (one) => one.topic, [
    ['Topic', ({ topic }) => ui.link(href(['pending'], { topic }), topic)],
    [
      'Pending',
      (one) => ui.measured(amount(one.pending, boundOf(overview)), ui.bar(one.pending / most)),
      'wide',
    ],
    ['Next due', (x) => (x.paused ? ui.badge('Paused', 'warn') : nextDue(x.next_due_ms)), 'number'],
  ]);
  const more = ui.link(href(['timeline']), 'Timeline');
  return ui.card('Pending by topic', more, topics.length > 0 ? list : noPendingRecords(overview));
}

/** A limit is close, and its remedy is shown, from this fraction on. */
const closeFraction = 0.75;

/** The page shows this many of the fullest limits, and all that are close. */
const limitsShown = 6;

/** @param {NonNullable<Overview['limits']>} limits */
function limitsCard(limits) {
  const close = limits.filter(({ used, limit }) => used / limit >= closeFraction).length;
  const items = limits
    .slice(0, Math.max(close, limitsShown))
    .map(({ name, broker, used, limit, unit, do: remedy }) => {
      const format = unit === 'bytes' ? size : count;
      return h(
        'li',
        {},
        h('span', {}, name, broker !== undefined && ui.muted(` on broker ${broker}`)),
        ui.muted(`${format(used)} of ${format(limit)}`),
        ui.usage(used / limit),
        used / limit >= closeFraction && h('p', { class: 'hint' }, 'What to do: ', remedy),
      );
    });
  const state =
    close > 0 ? ui.badge(`${close} nearly reached`, 'warn') : ui.muted('none is nearly reached');
  return ui.card('Limits', state, h('ul', { class: 'limits' }, items));
}

/** @type {import('../lib/page.js').Page} */
export async function overviewPage({ visit }) {
  const queues = deadJobs(visit);
  const overview = await get('/v1/overview');
  const { health, traffic, limits } = overview;
  return {
    title: 'Overview',
    badges: healthBadge(overview),
    summary: health
      ? `ChronosDB ${releaseOf(overview.version)}`
      : 'Health, traffic and limits are hidden, because they need Describe on the cluster.',
    actions: scheduleButton(),
    body: [
      ui.partial(overview),
      health?.conditions.map(conditionNotice),
      headlines(overview, queues, health && backupFigure(lastBackup(visit), overview)),
      traffic && charts(traffic, overview.now_ms),
      ui.columns(pendingByTopic(overview), limits && limitsCard(limits)),
    ],
    refreshMs: live,
  };
}
