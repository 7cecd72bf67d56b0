// One share group: its jobs, totals, charts, workers, retry policy and limits.

import { Problem, get, ifAllowed } from '../lib/api.js';
import { chartOf, lineChart } from '../lib/charts.js';
import { h } from '../lib/dom.js';
import { amount, boundOf } from '../lib/known.js';
import { href } from '../lib/location.js';
import { compact, count, duration, plural, second } from '../lib/numbers.js';
import { relaxed } from '../lib/page.js';
import { userText } from '../lib/text.js';
import { now, time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { jobHref, jobName } from './job.js';
import { redriveButton } from './queue_bulk.js';
import { filterOf, isSearch, jobsCard, totalOf } from './queue_jobs.js';
import {
  limitsButton,
  pauseButton,
  prioritiesOf,
  retryButton,
  storageButton,
} from './queue_settings.js';
import { brakeBadge, queueBadge } from './queues.js';
import { runsCard, runsHref } from './runs.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {import('../lib/text.js').Data} Data */

/** The page shows this many workers and topics. */
const workersMax = 50;
const topicsMax = 10;

/**
 * Finds the oldest job that is due and not finished. It is the first job of some partition.
 * @param {Data} group
 * @returns {Promise<{job?: Schemas['Job'] | undefined, isPartial: boolean}>}
 */
async function oldestJob(group) {
  const query = { group, state: 'ready,running,retrying,blocked', first_per_partition: true };
  try {
    const page = await get('/v1/shares/{group}/jobs', query);
    const [job] = page.jobs
      .filter((one) => (one.timestamp_ms ?? 0) > 0)
      .sort((a, b) => (a.timestamp_ms ?? 0) - (b.timestamp_ms ?? 0));
    return { job, isPartial: !!page.next_cursor };
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    return { isPartial: true }; // The list of jobs reports the cause.
  }
}

/**
 * @param {Data} group
 * @param {Schemas['Share']} share
 * @param {Awaited<ReturnType<typeof oldestJob>>} oldest
 */
function oldestFigure(group, share, { job, isPartial }) {
  const label = 'Oldest job';
  const isKnown = !isPartial && share.lag === 0 && boundOf(share) === 'exactly';
  if (!job)
    return isKnown ? { label, value: '–', note: 'none is due' } : { label, value: 'unknown' };
  const seconds = Math.floor((now() - (job.timestamp_ms ?? 0)) / second);
  const age = seconds < 1 ? '< 1 s' : duration(seconds * second);
  const note = share.workflows
    ? ui.link(runsHref(group, 'active'), 'Show the active runs')
    : ui.link(jobHref(group, job), 'Show the job');
  return { label, value: `${isPartial ? 'at least ' : ''}${age}`, note };
}

/**
 * @param {Schemas['Share']} share
 * @param {ReturnType<typeof oldestFigure>} oldest
 */
function headlines(share, oldest) {
  const dropped = totalOf(share, 'dropped');
  return ui.figures([
    oldest,
    {
      label: 'Completed',
      value: amount(totalOf(share, 'accepted'), boundOf(share)),
      note: 'in total',
    },
    {
      label: 'Dropped',
      value: amount(dropped, boundOf(share)),
      note: 'such as cancelled or expired jobs',
      tone: dropped > 0 && 'warn',
    },
  ]);
}

/** @param {NonNullable<Schemas['Share']['history']>} history */
function charts(history) {
  const unfinished = chartOf(history, now(), 'Unfinished jobs', [
    ['Ready', 0, 'ready'],
    ['Running', 4, 'running'],
    ['Retrying', 2, 'retrying'],
    ['Blocked', 6, 'blocked'],
  ]);
  const finished = chartOf(history, now(), 'Finished jobs per second', [
    ['Completed', 1, 'completed_rate'],
    ['Dead', 3, 'dead_rate'],
    ['Dropped', 2, 'dropped_rate'],
  ]);
  return ui.columns(
    ui.card('Unfinished jobs', false, lineChart(unfinished, compact)),
    ui.card('Finished jobs', ui.muted('per second'), lineChart(finished, compact)),
  );
}

/** @param {Schemas['Share']} share */
function workersCard({ members, workflows, http_workers: httpWorkers = 0, unreachable = [] }) {
  const list = ui.table(members.slice(0, workersMax), (m) => m.member_id, [
    ['Client', (m) => ui.row(userText(m.client_id, 60), m.braking && brakeBadge())],
    ['Host', (m) => m.client_host.replace(/^\//, '')],
    ['Partitions', (m) => count(m.partitions), 'number'],
  ]);
  // A worker as an example would complete the queue's real jobs without doing their work.
  const title = 'No worker is connected.';
  const none = workflows
    ? ui.empty({ unreachable }, title, 'A worker uses the library for Python or TypeScript.')
    : ui.empty(
        { unreachable },
        title,
        'A worker pulls jobs over HTTP or with a Kafka client. ' +
          'These commands explain how to run a program or call a webhook for each job:',
        'chronos queue work --help',
        'chronos queue push --help',
      );
  const overHTTP = `${plural(httpWorkers, 'worker')} pulled jobs over HTTP in the last 30 seconds.`;
  return ui.card(
    'Workers',
    members.length > workersMax && ui.muted(`first ${workersMax} of ${members.length}`),
    httpWorkers > 0 && ui.padded(overHTTP),
    members.length > 0 ? list : httpWorkers === 0 && none,
  );
}

/** @param {Schemas['RetryPolicy']} policy */
function backoffOf({ attempts, backoff_ms: first, backoff_factor: factor, backoff_max_ms: max }) {
  if (attempts === 1) return ui.muted('There is no retry');
  if (first === 0) return ui.muted('None');
  if (factor === 1 || max <= first) return duration(first);
  const growth = `then ${factor} times as long each time, up to ${duration(max)}`;
  return `${duration(first)} at first, ${growth}`;
}

/**
 * @param {Data} group
 * @param {Schemas['Share']} share
 */
function retryCard(group, { sources = [] }) {
  const known = sources.flatMap(({ topic, retry }) => (retry ? { topic, retry } : []));
  const isUniform = new Set(sources.map(({ retry }) => JSON.stringify(retry))).size === 1;
  const policies = known.slice(0, isUniform ? 1 : topicsMax).map(({ topic, retry }) =>
    ui.facts({
      Topic: !isUniform && topic,
      Attempts: count(retry.attempts),
      'Wait for a retry': backoffOf(retry),
      Jitter:
        retry.backoff_ms * retry.backoff_jitter > 0 &&
        `A wait is up to ${Math.round(100 * retry.backoff_jitter)} % longer`,
      Lock: `${duration(retry.lock_ms)}, unless the worker extends it`,
      'Time limit': retry.timeout_ms
        ? `${duration(retry.timeout_ms)} for each attempt`
        : ui.muted('None'),
    }),
  );
  const none =
    sources.length > 0
      ? ui.message(
          'The retry policy is hidden.',
          'It needs DescribeConfigs on the group and topic.',
        )
      : ui.message('The queue has no topic yet.');
  return ui.card(
    'Retry policy',
    known.length > 0 && retryButton(group),
    policies.length > 0 ? policies : none,
  );
}

/**
 * Whether the reader may see the limits. A visit asks only once, because each denial is audited.
 * @type {WeakMap<object, boolean>}
 */
const limitsAreVisible = new WeakMap();

/**
 * @param {Data} group
 * @param {Schemas['Share']} share
 * @param {object} visit
 */
async function settingsCard(group, share, visit) {
  const { limits } = share;
  // The description of a group has no limits if there are none, and also if they are hidden.
  if (!limits && !limitsAreVisible.has(visit)) {
    limitsAreVisible.set(visit, !!(await ifAllowed(get('/v1/shares/{group}/limits', { group }))));
  }
  if (!limits && !limitsAreVisible.get(visit)) {
    const text = 'They need DescribeConfigs on the group.';
    return ui.card('Limits', false, ui.message('The limits are hidden.', text));
  }
  const noLimit = () => ui.muted('No limit');
  return ui.card(
    'Limits',
    limitsButton(group),
    ui.facts({
      Rate: limits && limits.rate_limit !== '0' ? limits.rate_limit : noLimit(),
      'Jobs at once': limits?.concurrency_limit ? count(limits.concurrency_limit) : noLimit(),
      'Rate for each key': limits?.key_rate_limit ?? noLimit(),
      'Jobs at once for each key': limits?.key_concurrency_limit
        ? count(limits.key_concurrency_limit)
        : noLimit(),
      Bursts: limits?.rate_burst === false && 'A rate never catches up after an idle time',
      'Without workers': limits?.worker_warning === false && 'Ready jobs raise no warning',
      Duplicates: limits?.unique && 'A job is dropped while another with its ID is unfinished',
      Fairness: limits?.key_fairness ? 'The keys take turns' : ui.muted('Off'),
      'Order by key': limits?.key_ordering ? 'One job at a time for each key' : ui.muted('Off'),
      Priorities: limits?.priorities.length ? prioritiesOf(limits) : ui.muted('None'),
    }),
  );
}

/**
 * @param {Data} group
 * @param {Schemas['Share']} share
 */
function storageCard(group, share) {
  const { partitions, dead_letter_topic: dead, dead_letter_topic_hidden: hidden } = share;
  const none = share.workflows
    ? 'None, because a run stalls instead'
    : 'None, so dead jobs are dropped';
  return ui.card(
    'Storage',
    !!dead && storageButton(group),
    ui.facts({
      Partitions: count(partitions.length),
      'Dead letters': dead
        ? ui.link(href(['topics', dead]), dead)
        : ui.muted(hidden ? 'Hidden by your ACLs' : none),
    }),
  );
}

/** @param {Schemas['Share']} share */
function warnings({ members, partitions, unknown_lag_partitions: unknown }) {
  const [drop] = partitions
    .flatMap(({ topic, partition, last_drop: last }) => (last ? { topic, partition, ...last } : []))
    .sort((a, b) => b.at_ms - a.at_ms);
  const incomplete =
    'The leaders of some partitions did not respond, so the counts may be too low.';
  const braking = members.filter((member) => member.braking).length;
  const brake =
    'The endpoint seems to be down, ' +
    `so the brake is engaged at ${plural(braking, 'webhook worker')}. ` +
    'Most jobs are put off without using attempts, and their last failure says why. ' +
    'Deliveries resume when the endpoint recovers.';
  return [
    braking > 0 && ui.notice('bad', 'brake', brake),
    !!unknown && ui.notice('warn', 'unknown', incomplete),
    drop &&
      ui.notice(
        'warn',
        'drop',
        h(
          'p',
          {},
          `Job ${jobName(drop)} was dropped without a dead letter. Reason: ${drop.reason}.`,
        ),
        h('p', { class: 'hint' }, time(drop.at_ms)),
      ),
  ];
}

/** @param {Schemas['Share']} share */
function topicsOf({ partitions, workflows }) {
  if (workflows) return 'A workflow queue. Its jobs are the turns of its runs.';
  const all = [...new Set(partitions.map(({ topic }) => topic))];
  const links = all
    .slice(0, topicsMax)
    .map((topic, i) => [i > 0 && ', ', ui.link(href(['topics', topic]), topic)]);
  return (
    all.length > 0 && [
      'The jobs are the records of ',
      links,
      all.length > topicsMax && ' and more',
      '.',
    ]
  );
}

/** @type {import('../lib/page.js').Page} */
export async function queuePage({ params: [group = ''], query, visit }) {
  const share = await get('/v1/shares/{group}', { group, details: true });
  const [contents, oldest, settings] = await Promise.all([
    share.workflows ? runsCard(group) : jobsCard(group, share, query),
    oldestJob(group),
    settingsCard(group, share, visit),
  ]);
  return {
    title: group,
    parents: [['Queues', href(['queues'])]],
    badges: queueBadge(share),
    summary: topicsOf(share),
    actions: [
      !!share.jobs?.dead && redriveButton(group),
      pauseButton(group, share.paused ?? false),
    ],
    body: [
      ui.partial(share),
      warnings(share),
      contents,
      headlines(share, oldestFigure(group, share, oldest)),
      share.history && charts(share.history),
      ui.columns(
        h('div', { class: 'stack' }, retryCard(group, share), storageCard(group, share)),
        settings,
      ),
      workersCard(share),
    ],
    refreshMs: relaxed,
    isSearch: isSearch(filterOf(query)),
  };
}
