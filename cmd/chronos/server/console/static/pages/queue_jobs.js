// The jobs on a queue's page, with their filters.

import { get, search } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { field, filters, input } from '../lib/forms.js';
import { href, withQuery } from '../lib/location.js';
import { count, size, sum } from '../lib/numbers.js';
import { reasonEnds } from '../lib/reason.js';
import { bytesOf, dataOf, shellWord, userText } from '../lib/text.js';
import { relative, time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { historyHref } from './history_links.js';
import { failureOf, jobButtons, jobHref, jobName, jobStates, stateBadge } from './job.js';
import { dueTime, recordLink, recurrenceOf } from './pending_actions.js';
import { bulkButtons } from './queue_bulk.js';
import { jobCount } from './queues.js';
import { refusalOf } from './records.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {import('../lib/text.js').Data} Data */
/** @typedef {import('../lib/dom.js').Child} Child */
/** @typedef {ReturnType<typeof filterOf>} Filter */

/** The list of jobs is short, so that the workers and the limits are not far below. */
const jobsPageSize = 15;

/** The list shows this many characters of a value. */
const valueCharactersMax = 80;

/** @param {Record<string, string>} query */
export function filterOf({ state, key, id, failure }) {
  return {
    state: state || undefined,
    key: key || undefined,
    id: id || undefined,
    failure: failure?.trim() || undefined,
  };
}

/** @param {Filter} filter */
export const isSearch = ({ key, id, failure }) => Boolean(key ?? id ?? failure);

/**
 * @param {Schemas['Share']} share
 * @param {'accepted' | 'dead_lettered' | 'dropped'} name
 */
export const totalOf = ({ partitions }, name) => sum(partitions.map((one) => one[name] ?? 0));

/** @param {Schemas['Job']} job */
function valueOf(job) {
  const value = dataOf(job.value, job.value_base64);
  if (!value) return userText(value);
  const isCut = value.length > valueCharactersMax || bytesOf(value).length < (job.value_bytes ?? 0);
  const start = h('code', {}, userText(value, valueCharactersMax));
  return [start, isCut && ui.muted(` ${size(job.value_bytes)}`)];
}

/**
 * @param {Data} group
 * @param {Schemas['Job'][]} jobs
 */
function jobList(group, jobs) {
  const when = (/** @type {Schemas['Job']} */ job) =>
    time(job.dead_letter?.at_ms ?? job.failed_at_ms ?? job.timestamp_ms);
  const state = (/** @type {Schemas['Job']} */ job) =>
    job.next_attempt_ms
      ? ui.stacked(stateBadge(job), h('span', { class: 'unbroken' }, relative(job.next_attempt_ms)))
      : stateBadge(job);
  const name = (/** @type {Schemas['Job']} */ job) => {
    const [key, id] = [dataOf(job.key, job.key_base64), dataOf(job.id, job.id_base64)];
    const history = id && ['ID ', ui.link(historyHref(id, job.topic), userText(id, 40))];
    const note = [key && userText(key, 40), key && id && ', ', history];
    return ui.stacked(ui.link(jobHref(group, job), jobName(job)), note);
  };
  const content = (/** @type {Schemas['Job']} */ job) => {
    const failure = failureOf(job);
    const reason = failure && h('div', {}, ui.muted('Failed: '), reasonEnds(failure));
    return [h('div', {}, valueOf(job)), reason];
  };
  return ui.table(jobs, (job) => jobHref(group, job), [
    ['Job', name],
    ['State', state],
    ['Attempts', (job) => job.attempts, 'number'],
    ['Time', when],
    ['Value and last failure', content, 'wide'],
    ['Actions', (job) => ui.row(jobButtons(group, job, true)), 'actions'],
  ]);
}

/**
 * Says why a list without a filter is empty.
 * @param {Schemas['Share']} share
 */
function noJobs(share) {
  const { jobs, partitions } = share;
  const source = { ...share, ...jobs };
  if (jobs && jobs.ready + jobs.running + jobs.retrying + jobs.blocked > 0) {
    return ui.message('No job can be listed.', 'The list needs Read on the topic of the jobs.');
  }
  if (jobs?.scheduled) return ui.empty(source, 'No job is due yet.');
  const [completed, dropped] = [totalOf(share, 'accepted'), totalOf(share, 'dropped')];
  if (completed + dropped + totalOf(share, 'dead_lettered') > 0) {
    const totals = `Completed: ${count(completed)}. Dropped: ${count(dropped)}.`;
    return ui.empty(
      source,
      'No job is waiting.',
      `${totals} These jobs are counted, but not listed.`,
    );
  }
  const topic = shellWord(partitions[0]?.topic ?? 'TOPIC', 'TOPIC');
  const command = `echo hello | chronos produce ${topic}`;
  return ui.empty(source, 'The queue has had no job yet.', 'This command adds one:', command);
}

/**
 * @param {import('../lib/known.js').Source & {next_cursor?: string}} page
 * @param {string | undefined} id
 */
function noMatch(page, id) {
  if (page.next_cursor)
    return ui.message('No match so far.', 'The next page continues the search.');
  return ui.empty(page, 'No job matches.', [
    'Completed and dropped jobs are counted, but not listed.',
    id && [' ', ui.link(historyHref(id), 'See what happened to this ID')],
  ]);
}

/**
 * @param {Data} group
 * @param {Schemas['Share']} share
 * @param {Filter} filter
 * @param {string} cursor
 * @returns {Promise<{content: Child, actions?: Child}>}
 */
async function dueJobs(group, share, filter, cursor) {
  const wanted = { group, ...filter, order: 'newest_failure', values: true, limit: jobsPageSize };
  const fetchPage = (/** @type {string} */ cursor) =>
    get('/v1/shares/{group}/jobs', { ...wanted, cursor });
  const page = await search(cursor, fetchPage, (found) => found.jobs);
  const isWhole = !filter.state && !isSearch(filter) && !cursor && !page.next_cursor;
  const none = isWhole ? noJobs(share) : noMatch(page, filter.id);
  const hidden = 'Dead jobs are hidden, because they need Read on the dead-letter topic.';
  const unordered =
    'Some failures could not be sorted by time, for example because too many jobs are retrying. ' +
    'They follow the others, with the oldest job first.';
  const scheduled = filter.state || filter.failure ? 0 : share.jobs?.scheduled;
  const later = `The queue also has ${jobCount(share.jobs, 'scheduled', 'scheduled job')}.`;
  return {
    actions: (page.jobs.length > 0 || !!page.next_cursor) && bulkButtons(group, filter),
    content: [
      page.unordered && ui.notice('warn', 'unordered', unordered),
      page.jobs.length > 0 ? jobList(group, page.jobs) : none,
      page.dead_letters_hidden && ui.padded(ui.muted(hidden)),
      !!scheduled && ui.padded(ui.link(withQuery({ state: 'scheduled' }), later)),
      ui.pager(page.next_cursor),
    ],
  };
}

/**
 * Lists the pending records of one of the queue's topics.
 * @param {Schemas['Share']} share
 * @param {Filter} filter
 * @param {Record<string, string>} query
 * @returns {Promise<{content: Child, actions?: Child}>}
 */
async function scheduledJobs(share, { key, id }, query) {
  const topics = (share.sources ?? []).filter((one) => one.scheduled > 0).map((one) => one.topic);
  const topic = topics.find((one) => one === query['topic']) ?? topics[0];
  if (!topic) return { content: ui.empty(share, 'No job is scheduled.') };
  const wanted = { topic, key, id, order: 'due', limit: jobsPageSize };
  const fetchPage = (/** @type {string} */ cursor) => get('/v1/schedules', { ...wanted, cursor });
  const page = await search(query['cursor'] ?? '', fetchPage, (found) => found.schedules);
  const list = ui.table(page.schedules, (r) => `${r.partition} ${r.position}`, [
    ['Job', recordLink],
    ['State', () => stateBadge({ state: 'scheduled' })],
    ['Due', dueTime],
    ['Key', (r) => userText(dataOf(r.key, r.key_base64), 40)],
    ['Repeats', (r) => (r.recurrence ? recurrenceOf(r.recurrence, r.paused) : ui.muted('–'))],
    ['Size', (r) => size(r.bytes), 'number'],
  ]);
  const choice = ui.choice(
    'Topic of the jobs',
    topics.map((one) => [one, withQuery({ topic: one }), one === topic]),
  );
  return {
    actions: ui.linkButton('Move or cancel many', href(['pending'], { topic, key, id }), 'small'),
    content: [
      topics.length > 1 && ui.padded(choice),
      ui.partial(page),
      page.schedules.length > 0 ? list : noMatch(page, id),
      ui.pager(page.next_cursor),
    ],
  };
}

/**
 * Shows a tab for each state, with the number of its jobs in the whole queue.
 * @param {Schemas['Share']} share
 * @param {Filter} filter
 */
function stateTabs({ jobs }, filter) {
  const label = (/** @type {string} */ state) => {
    const tone = state === 'dead' && jobs?.dead ? 'tally bad' : 'tally';
    return [jobStates[state]?.[0], ' ', h('span', { class: tone }, jobCount(jobs, state))];
  };
  return ui.choice(
    'State of the jobs',
    ['', ...Object.keys(jobStates)].map((state) => [
      state ? label(state) : 'All',
      withQuery({ state, topic: undefined }),
      state === (filter.state ?? ''),
    ]),
  );
}

/**
 * @param {Data} group
 * @param {Schemas['Share']} share
 * @param {Record<string, string>} query
 */
export async function jobsCard(group, share, query) {
  const filter = filterOf(query);
  const isScheduled = filter.state === 'scheduled';
  const found = await (
    isScheduled
      ? scheduledJobs(share, filter, query)
      : dueJobs(group, share, filter, query['cursor'] ?? '')
  ).catch(refusalOf);
  const isRefused = found instanceof Node;
  const tabs = stateTabs(share, filter);
  const form = filters(
    'Filter',
    field('Key', input('key', { value: filter.key })),
    field('Schedule ID', input('id', { value: filter.id })),
    !isScheduled && field('Failure contains', input('failure', { value: filter.failure })),
  );
  const tools = h('div', { class: 'padded toolbar' }, form, !isRefused && found.actions);
  return ui.card('Jobs', tabs, tools, isRefused ? found : found.content);
}
