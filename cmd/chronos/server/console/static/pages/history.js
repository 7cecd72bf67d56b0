// What has happened to a schedule ID: its fate, its events, and its jobs in each queue.

import { get } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { field, filters, input, refusedFilter, topicField } from '../lib/forms.js';
import { current, href, withQuery } from '../lib/location.js';
import { count, duration, plural } from '../lib/numbers.js';
import { never, relaxed } from '../lib/page.js';
import { reasonEnds } from '../lib/reason.js';
import { dataOf, printable, userText } from '../lib/text.js';
import { dateTime, relative, time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { historyHref } from './history_links.js';
import { jobStates } from './job.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {Schemas['TopicHistory']} Story */
/** @typedef {Schemas['HistoryEvent']} Step */
/** @typedef {Schemas['JobHistory']} Job */
/** @typedef {import('../lib/dom.js').Child} Child */

/**
 * The fates, the types of events and the states of jobs.
 * @type {Record<string, [label: string, tone: ui.Tone]>}
 */
const looks = {
  ...jobStates,
  scheduled: ['Scheduled', 'info'],
  recurring: ['Recurring', 'info'],
  accepted: ['Accepted', 'plain'],
  replaced: ['Replaced', 'plain'],
  moved: ['Moved', 'plain'],
  paused: ['Paused', 'warn'],
  resumed: ['Resumed', 'plain'],
  extra_run: ['Extra run', 'plain'],
  skipped: ['Skipped', 'warn'],
  cancelled: ['Cancelled', 'warn'],
  cancel_missed: ['Cancellation', 'plain'],
  expired: ['Expired', 'bad'],
  delivered: ['Delivered to topic', 'plain'],
  ended: ['Ended', 'plain'],
  failed: ['Failed', 'warn'],
  completed: ['Completed', 'good'],
  dropped: ['Dropped', 'warn'],
  not_read: ['Not read', 'plain'],
  none: ['No run yet', 'plain'],
  unknown: ['Unknown', 'plain'],
};

/** The fates with which a job has a page of its own. */
const listedStates = ['ready', 'running', 'retrying', 'blocked', 'dead'];

/**
 * Says whose due time an event has, where that is not obvious.
 * @type {Record<string, string>}
 */
const dueLabels = {
  replaced: 'The replaced record was due',
  skipped: 'The first skipped run was due',
  moved: 'The new due time is',
};

const sentenceMax = 2000;
const reasonMax = 10_000;

/** @param {string} name */
export const badge = (name) => ui.badge(...(looks[name] ?? [name, 'plain']));

/** @param {Job} job */
const jobBadge = (job) => badge(job.fate);

/** @param {Schemas['QueueHistory']} queue */
const nameOf = (queue) => dataOf(queue.group, queue.group_base64) ?? '';

/**
 * @typedef {object} Line one row of a table
 * @property {number | undefined} at
 * @property {Child} badge
 * @property {Child} text
 * @property {Child} [note]
 */

/** @param {Line[]} lines oldest first */
function tableOf(lines) {
  const numbered = lines.map((line, index) => ({ ...line, index })).reverse();
  return ui.table(numbered, (line) => line.index, [
    ['Time', (line) => time(line.at)],
    ['Event', (line) => line.badge],
    ['Details', (line) => ui.stacked(line.text, line.note), 'widest'],
  ]);
}

/**
 * @param {Story} story
 * @param {Step} step
 * @returns {Line}
 */
function lineOf(story, step) {
  const { partition, offset, due_ms: due, next_due_ms: next, previous_due_ms: previous } = step;
  const record = href(['topics', story.topic, partition, offset ?? 0]);
  const note = [
    due !== undefined && `${dueLabels[step.type] ?? 'Due'} ${dateTime(due)}`,
    next !== undefined && `, with the following run on ${dateTime(next)}`,
    previous !== undefined && `, instead of ${dateTime(previous)}`,
    step.lateness_ms !== undefined && `, delivered ${duration(step.lateness_ms)} late`,
    due !== undefined && '. ',
    step.expire_ms !== undefined && `Expiry time ${dateTime(step.expire_ms)}. `,
    `Partition ${partition}`,
    offset !== undefined && [', ', ui.link(record, `offset ${offset}`)],
    '.',
  ];
  const isOurs = (/** @type {Job} */ job) =>
    !job.listed_only && job.partition === partition && job.delivery_offset === offset;
  // A redriven copy follows its dead job, and has the present state.
  const outcomes = story.queues.flatMap((queue) => queue.jobs.filter(isOurs).slice(-1));
  if (outcomes.length === 0) {
    return { at: step.at_ms, badge: badge(step.type), text: step.description, note };
  }
  const subject = step.run ? `Run ${step.run}` : 'Delivery';
  const text = story.queues.map((queue) =>
    queue.jobs
      .filter(isOurs)
      .reverse()
      .map((job) => jobOf(story.topic, queue, job, job.redriven_ms ? 'Earlier' : subject)),
  );
  return { at: step.at_ms, badge: ui.row(outcomes.map(jobBadge)), text, note };
}

/**
 * Shows the outcome of a job, and its failed attempts from the newest on.
 * @param {string} topic
 * @param {Schemas['QueueHistory']} queue
 * @param {Job} job
 * @param {string} subject
 */
function jobOf(topic, queue, job, subject) {
  const { partition, offset, dead_letter_topic: letters, next_attempt_ms: next } = job;
  const name = nameOf(queue);
  const failures = job.failures.map(({ at_ms: at, attempt, description, reason }) =>
    h(
      'li',
      {},
      `Attempt ${attempt}, ${dateTime(at)}: ${description}`,
      reason && h('pre', { class: 'reason' }, printable(reason, reasonMax, true)),
    ),
  );
  const note = ui.muted(
    job.at_ms !== undefined && ` Ended ${dateTime(job.at_ms)}.`,
    !!job.omitted_failures &&
      ` Earlier failures that are not kept: ${count(job.omitted_failures)}.`,
    next !== undefined && ` The next attempt is on ${dateTime(next)}, ${relative(next)}.`,
    letters && [' Its dead letter is in topic ', ui.link(href(['topics', letters]), letters), '.'],
    job.reasons_hidden && ' Its reasons need Read on the dead-letter topic.',
    listedStates.includes(job.fate) &&
      !job.redriven_ms && [
        ' ',
        ui.link(href(['queues', name, topic, partition, offset]), 'Open the job'),
      ],
  );
  return h(
    'div',
    {},
    [`${subject} in queue `, ui.link(href(['queues', name]), userText(name, 40))],
    `: ${job.summary}`,
    note,
    failures.length > 0 && h('ul', { class: 'attempts' }, failures.reverse()),
  );
}

/**
 * Shows the jobs that queues still list, and whose deliveries are not among the events.
 * @param {Story} story
 */
function olderJobsOf({ topic, queues }) {
  const lines = queues.flatMap((queue) =>
    queue.jobs
      .filter((job) => job.listed_only)
      .map((job) => ({
        at: job.at_ms,
        badge: jobBadge(job),
        text: jobOf(topic, queue, job, 'Delivery'),
        note: `Partition ${job.partition}, offset ${job.offset}.`,
      })),
  );
  return lines.length > 0 && ui.card('Older unfinished and dead jobs', false, tableOf(lines));
}

/**
 * Shows why the latest job of a queue has failed, unless it has succeeded since.
 * @param {Schemas['QueueHistory']} queue
 */
function lastFailure(queue) {
  const job = queue.jobs.at(-1);
  const failure = job?.state === 'completed' ? undefined : job?.failures.at(-1);
  if (!failure) return [];
  const cause = reasonEnds(failure.reason || failure.description);
  return h('p', {}, 'Last failure in queue ', userText(nameOf(queue), 40), ': ', cause);
}

/** @param {Story} story */
function fateCard({ topic, fate, summary, pending, queues }) {
  const runs = pending.map(({ partition, position, due_ms: due, recurring, paused }) =>
    h(
      'p',
      {},
      !paused &&
        `${recurring ? 'The next run' : 'It'} is due on ${dateTime(due)}, ${relative(due)}. `,
      ui.link(href(['pending', topic, partition, position]), 'Open the pending record'),
    ),
  );
  return h(
    'div',
    { class: 'card fate' },
    ui.row(badge(fate), ui.muted('in topic ', ui.link(href(['topics', topic]), topic))),
    h('p', {}, h('strong', {}, printable(summary, sentenceMax))),
    queues.flatMap(lastFailure),
    runs,
  );
}

/**
 * Links to the pages of a topic's events. A cursor is valid only with its topic.
 * @param {Story} story
 */
function pagerOf({ topic, next_cursor: cursor }) {
  const links = [
    current().query['cursor'] && ui.linkButton('Newest events', withQuery({}), 'small'),
    cursor && ui.linkButton('Older events', withQuery({ topic, cursor }), 'small'),
  ];
  return links.some(Boolean) && h('div', { class: 'pager', 'data-key': 'pager' }, links);
}

/** @param {Story} story */
function storyOf(story) {
  const { topic, events, since_ms: since } = story;
  const period = story.truncated
    ? 'There are older events'
    : since !== undefined && `Events before ${dateTime(since)} are not kept`;
  const none = story.history_off
    ? 'This topic keeps no history.'
    : 'History has no event of this record.';
  const list = events.length > 0 ? tableOf(events.map((e) => lineOf(story, e))) : ui.message(none);
  return h(
    'div',
    { class: 'stack story', 'data-key': `topic ${topic}` },
    fateCard(story),
    ui.card(
      `Events in topic ${topic}`,
      ui.muted('Newest first', period && `. ${period}`),
      list,
      pagerOf(story),
    ),
    olderJobsOf(story),
  );
}

/** @param {Schemas['History']} history */
function gapsOf({ incomplete, gaps = [], omitted_gaps: more }) {
  const lines = gaps.map(({ topic, partition, part, cause }) => {
    const place = partition === undefined ? `topic ${topic}` : `partition ${topic}-${partition}`;
    return `The ${part} of ${place} cannot be read: ${printable(cause, 500)}`;
  });
  if (more) lines.push(`${count(more)} more parts cannot be read.`);
  const title = h('strong', {}, 'This answer is incomplete.');
  return incomplete && ui.notice('warn', 'incomplete', title, ui.lines(lines));
}

/**
 * @param {Schemas['History']} history
 * @param {string | undefined} topic
 */
function nothingFound({ id, id_base64: base64, summary, searched, incomplete }, topic) {
  const { topics, topics_off: off = 0, since_ms: since, latest_since_ms: latest } = searched;
  const [title = '', ...advice] = summary.split(/(?<=\.) /);
  const text = [
    advice.map((sentence) => `${sentence} `),
    since !== undefined && [
      `The history of ${plural(topics - off, 'topic')} was searched. `,
      latest === undefined
        ? `It begins on ${dateTime(since)}. `
        : `Depending on the topic, it begins between ${dateTime(since)} and ${dateTime(latest)}. `,
    ],
    off > 0 && `History is off in ${plural(off, 'topic')}. `,
    'The ID must match exactly, including its letter case. A key is not a schedule ID.',
  ];
  const ways = ui.row(
    topic && ui.linkButton('Search all topics', historyHref(dataOf(id, base64) ?? '')),
    id && ui.linkButton('Find pending IDs that start with it', href(['pending'], { topic, id })),
  );
  return h(
    'div',
    { class: 'card', 'data-key': 'none' },
    ui.empty({ partial: !!incomplete }, title, text),
    ways,
  );
}

/**
 * A pasted ID often has white space around it, but a real one may have that too.
 * @param {string | undefined} id
 * @param {string | undefined} base64
 * @param {string | undefined} topic
 * @param {string | undefined} cursor
 */
async function lookUp(id, base64, topic, cursor) {
  const path = '/v1/schedules/history';
  const exact = await get(path, { ...(id ? { id } : { id_base64: base64 }), topic, cursor });
  const trimmed = id?.trim();
  const isFound = exact.topics.some((t) => t.events.length > 0 || t.fate !== 'unknown');
  if (isFound || !trimmed || trimmed === id) return exact;
  return get(path, { id: trimmed, topic, cursor });
}

/** @type {import('../lib/page.js').Page} */
export async function historyPage({ query: { id, id_base64: base64, topic: typed, cursor } }) {
  const topic = typed?.trim() || undefined;
  const form = filters(
    'Show history',
    field('Schedule ID', input('id', { value: id })),
    topicField(topic, { placeholder: 'All topics' }),
  );
  if (!id && !base64) {
    const text = 'The history shows whether its record was delivered, and what each queue did.';
    const hint = h('div', { class: 'card' }, ui.message('Enter a schedule ID.', text));
    return { title: 'History', body: [form, hint], refreshMs: never };
  }
  try {
    const history = await lookUp(id, base64, topic, cursor || undefined);
    const { topics, summary } = history;
    return {
      title: dataOf(history.id, history.id_base64) ?? '',
      parents: [['History', href(['history'])]],
      summary: topics.length > 1 && summary,
      body: [
        form,
        gapsOf(history),
        topics.length > 0 ? topics.map(storyOf) : nothingFound(history, topic),
      ],
      refreshMs: relaxed,
    };
  } catch (error) {
    return { title: 'History', body: [form, refusedFilter(error)], refreshMs: relaxed };
  }
}
