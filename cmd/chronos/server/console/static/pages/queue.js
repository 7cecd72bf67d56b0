// One share group: its jobs, workers and limits.

import { get, ifAllowed, search } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { field, filters, input } from '../lib/forms.js';
import { href, withQuery } from '../lib/location.js';
import { count, sum } from '../lib/numbers.js';
import { relaxed } from '../lib/page.js';
import { dataOf, shellWord, userText } from '../lib/text.js';
import { time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { failureOf, jobButtons, jobHref, jobName, jobStates, stateBadge } from './job.js';
import { limitsButton, pauseButton, prioritiesOf, redriveButton } from './queue_actions.js';
import { deadCount, queueBadge, readyCount } from './queues.js';
import { refusalOf } from './records.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {import('../lib/text.js').Data} Data */

/** The list of jobs is short, so that the workers and the limits are not far below. */
const jobsPageSize = 15;

/** The page shows this many workers and topics. */
const workersMax = 50;
const topicsMax = 10;

/** @param {Schemas['Share']} share */
function headlines({ jobs, partitions }) {
  const accepted = sum(partitions.map((partition) => partition.accepted ?? 0));
  return ui.figures([
    { label: 'Ready', value: readyCount(jobs), note: 'waiting for a worker' },
    { label: 'Running', value: count(jobs?.running), note: 'held by a worker' },
    { label: 'Retrying', value: count(jobs?.retrying), note: 'waiting for a retry' },
    !!jobs?.blocked && {
      label: 'Blocked',
      value: count(jobs.blocked),
      note: 'waiting for their key',
    },
    {
      label: 'Dead',
      value: deadCount(jobs),
      note: 'will not be retried',
      tone: !!jobs?.dead && 'bad',
    },
    { label: 'Succeeded', value: count(accepted), note: 'accepted by a worker' },
  ]);
}

/**
 * @param {Data} group
 * @param {Schemas['Job'][]} jobs
 */
function jobList(group, jobs) {
  const when = (/** @type {Schemas['Job']} */ job) =>
    time(job.dead_letter?.at_ms ?? job.next_attempt_ms ?? job.timestamp_ms);
  const name = (/** @type {Schemas['Job']} */ job) => {
    const key = dataOf(job.key, job.key_base64);
    return ui.stacked(ui.link(jobHref(group, job), jobName(job)), key && userText(key, 40));
  };
  return ui.table(jobs, (job) => jobHref(group, job), [
    ['Job', name],
    ['State', stateBadge],
    ['Attempts', (job) => job.attempts, 'number'],
    ['Time', when],
    ['Last failure', (job) => userText(failureOf(job)?.replace(/\s+/g, ' '), 100), 'wide'],
    ['Actions', (job) => ui.row(jobButtons(group, job, true)), 'actions'],
  ]);
}

/**
 * @param {Data} group
 * @param {Schemas['Share']} share
 * @param {Schemas['JobPage']} page
 * @param {Record<string, string>} query
 * @returns {import('../lib/dom.js').Child}
 */
function foundJobs(group, share, page, { state, key }) {
  const topic = shellWord(share.partitions[0]?.topic ?? 'TOPIC', 'TOPIC');
  const none = page.next_cursor
    ? ui.empty('No match so far.', 'The next page continues the search.')
    : state || key
      ? ui.empty('No job matches.', 'Jobs that have succeeded are counted, but not listed.')
      : ui.empty(
          'All jobs are finished.',
          'Jobs that have succeeded are counted, but not listed. This command adds a job:',
          `echo hello | chronos produce ${topic}`,
        );
  const hidden = 'Dead jobs are hidden, because they need Read on the dead-letter topic.';
  return [
    page.jobs.length > 0 ? jobList(group, page.jobs) : none,
    page.dead_letters_hidden && ui.padded(ui.muted(hidden)),
    ui.pager(page.next_cursor),
  ];
}

/**
 * @param {Record<string, string>} query
 * @param {import('../lib/dom.js').Child} content
 */
function jobsCard({ state = '', key }, content) {
  /** @type {[string, string][]} */
  const states = [
    ['', 'All'],
    ...Object.entries(jobStates).map(
      ([name, [label]]) => /** @type {[string, string]} */ ([name, label]),
    ),
  ];
  const tabs = ui.choice(
    'State of the jobs',
    states.map(([name, label]) => [label, withQuery({ state: name }), name === state]),
  );
  const form = filters('Filter', field('Key', input('key', { value: key })));
  return ui.card('Jobs', tabs, ui.padded(form), content);
}

/**
 * @param {Data} group
 * @param {Schemas['Share']} share
 */
function workersCard(group, { members, partitions }) {
  const list = ui.table(members.slice(0, workersMax), (m) => m.member_id, [
    ['Client', (m) => userText(m.client_id, 60)],
    ['Host', (m) => m.client_host.replace(/^\//, '')],
    ['Partitions', (m) => count(m.partitions), 'number'],
  ]);
  const topic = shellWord(partitions[0]?.topic ?? 'TOPIC', 'TOPIC');
  const command = `chronos share work ${shellWord(group, 'GROUP')} ${topic} -- cat`;
  const none = ui.empty('No worker is connected.', 'This worker prints each job:', command);
  const note = members.length > workersMax && ui.muted(`first ${workersMax} of ${members.length}`);
  return ui.card('Workers', note, members.length > 0 ? list : none);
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
  const { limits, dead_letter_topic: dead, dead_letter_topic_hidden: hidden } = share;
  // The description of a group has no limits if there are none, and also if they are hidden.
  if (!limits && !limitsAreVisible.has(visit)) {
    limitsAreVisible.set(visit, !!(await ifAllowed(get('/v1/shares/{group}/limits', { group }))));
  }
  if (!limits && !limitsAreVisible.get(visit)) {
    const text = 'They need DescribeConfigs on the group.';
    return ui.card('Limits', false, ui.empty('The limits are hidden.', text));
  }
  const noLimit = () => ui.muted('No limit');
  return ui.card(
    'Limits',
    limitsButton(group),
    ui.facts({
      Rate: limits && limits.rate_limit !== '0' ? limits.rate_limit : noLimit(),
      'Jobs at once': limits?.concurrency_limit ? count(limits.concurrency_limit) : noLimit(),
      'Order by key': limits?.key_ordering ? 'One job at a time for each key' : ui.muted('Off'),
      Priorities: limits?.priorities.length ? prioritiesOf(limits) : ui.muted('None'),
      'Dead letters': dead
        ? ui.link(href(['topics', dead]), dead)
        : ui.muted(hidden ? 'Hidden by your ACLs' : 'None, so dead jobs are dropped'),
    }),
  );
}

/** @param {Schemas['Share']} share */
function warnings({ partitions, unknown_lag_partitions: unknown }) {
  const [drop] = partitions
    .flatMap(({ topic, partition, last_drop: last }) => (last ? { topic, partition, ...last } : []))
    .sort((a, b) => b.at_ms - a.at_ms);
  const incomplete =
    'The leaders of some partitions did not respond, so the counts may be too low.';
  return [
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
function topicsOf({ partitions }) {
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
  const { state, key, cursor = '' } = query;
  const fetchJobs = (/** @type {string} */ cursor) =>
    get('/v1/shares/{group}/jobs', { group, state, key, cursor, limit: jobsPageSize });
  const [share, page] = await Promise.all([
    get('/v1/shares/{group}', { group }),
    search(cursor, fetchJobs, (found) => found.jobs).catch(refusalOf),
  ]);
  const isRefused = page instanceof Node;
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
      warnings(share),
      headlines(share),
      jobsCard(query, isRefused ? page : foundJobs(group, share, page, query)),
      ui.columns(workersCard(group, share), await settingsCard(group, share, visit)),
    ],
    // A search by key reads many records, so it is not repeated by itself.
    ...(key && !isRefused ? {} : { refreshMs: relaxed }),
  };
}
