// One job of a share group, and the changes to it.

import { Problem, get, post, remove } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { go, href } from '../lib/location.js';
import { relaxed } from '../lib/page.js';
import { payload } from '../lib/payload.js';
import { dataOf, printable, userText } from '../lib/text.js';
import { time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { idWithHistory } from './history_links.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {Schemas['Job']} Job */
/** @typedef {import('../lib/text.js').Data} Data */

const path = '/v1/shares/{group}/jobs/{topic}/{partition}/{offset}';

/** @type {Record<string, [label: string, tone: ui.Tone]>} */
export const jobStates = {
  scheduled: ['Scheduled', 'plain'],
  ready: ['Ready', 'plain'],
  running: ['Running', 'info'],
  retrying: ['Retrying', 'warn'],
  blocked: ['Blocked', 'plain'],
  dead: ['Dead', 'bad'],
};

/** The API's JSON has other names for two states. */
const stateAliases = new Map([
  ['acquired', 'running'],
  ['waiting', 'retrying'],
]);

/** @param {{state: string}} job */
export const stateBadge = ({ state }) =>
  ui.badge(...(jobStates[stateAliases.get(state) ?? state] ?? [state, 'plain']));

/** @param {{topic: string, partition: number, offset: number}} job */
export const jobName = ({ topic, partition, offset }) => `${topic}/${partition}/${offset}`;

/** @param {Job} job */
export const failureOf = (job) => job.failure ?? job.dead_letter?.message;

/** @param {Job} job */
const deadLetterOf = ({ dead_letter: letter }) => letter && `${letter.partition}.${letter.offset}`;

/**
 * @param {Data} group
 * @param {Job} job
 */
export function jobHref(group, job) {
  const segments = ['queues', group, job.topic, job.partition, job.offset];
  return href(segments, { dead_letter: deadLetterOf(job) });
}

/**
 * Returns the buttons for what the job's state allows.
 * @param {Data} group
 * @param {Job} job
 * @param {boolean} isInList
 */
export function jobButtons(group, job, isInList) {
  const { topic, partition, offset, state } = job;
  const params = { group, topic, partition, offset, dead_letter: deadLetterOf(job) };
  const name = jobName(job);
  const [key, id] = [dataOf(job.key, job.key_base64), dataOf(job.id, job.id_base64)];
  const finish = (/** @type {Schemas['JobChange']} */ { done, reason }) => {
    if (!done) throw new Error(`the job was not changed: ${reason}`);
    if (!isInList) go(href(['queues', group]));
  };
  const retry = act(async () => {
    finish(await post(`${path}/retry`, params));
    return state === 'dead'
      ? `Job ${name} was queued again, as a new job. When a worker finishes it, it counts as completed.`
      : `Job ${name} is ready for a worker.`;
  });
  const drop = act(() => ({
    title: `Drop job ${name}?`,
    body: [
      ui.facts({
        State: stateBadge(job),
        Key: key && userText(key),
        'Schedule ID': id && userText(id),
      }),
      h('p', {}, 'No worker will get this job, and no redrive sends it. This cannot be undone.'),
    ],
    confirm: 'Drop job',
    danger: true,
    async run() {
      const change = await remove(path, params);
      finish(change);
      return change.state === 'acquired'
        ? `Job ${name} had started meanwhile. It can finish, but is not retried.`
        : `Job ${name} is dropped.`;
    },
  }));
  const isSettled = state === 'dead' ? job.dead_letter !== undefined : state !== 'acquired';
  const canRetry = isSettled && (state === 'dead' || state === 'waiting');
  if (isInList) {
    return [
      canRetry && ui.button('Retry', retry, 'small', `Retry ${name}`),
      isSettled && ui.button('Drop', drop, 'small danger', `Drop ${name}`),
    ];
  }
  return [
    canRetry && ui.button('Retry now', retry, 'primary'),
    isSettled && ui.button('Drop job', drop, 'danger'),
  ];
}

/** @param {Job} job */
function details(job) {
  const { topic, owner, dead_letter: letter } = job;
  const id = dataOf(job.id, job.id_base64);
  return ui.facts({
    Attempts: job.attempts,
    'Next attempt': job.next_attempt_ms && time(job.next_attempt_ms),
    Worker: owner && ui.stacked(userText(owner.client_id ?? owner.member_id), owner.client_host),
    'Lock ends': job.lock_end_ms && time(job.lock_end_ms),
    'Dead since': letter && time(letter.at_ms),

    'Dead letter':
      letter &&
      ui.link(href(['topics', letter.topic, letter.partition, letter.offset]), jobName(letter)),
    Topic: ui.link(href(['topics', topic]), topic),
    Key: userText(dataOf(job.key, job.key_base64), 1000),
    'Schedule ID': id && idWithHistory(id, topic),
    Created: job.timestamp_ms && time(job.timestamp_ms),
    Expires: job.deadline_ms && time(job.deadline_ms),
  });
}

/** @param {Job} job */
function failureCard(job) {
  const reason = failureOf(job);
  const props = {
    class: 'payload failure',
    tabindex: 0,
    role: 'group',
    'aria-label': 'Last failure',
  };
  return reason && ui.card('Last failure', false, h('pre', props, printable(reason, 10_000, true)));
}

/** @type {import('../lib/page.js').Page} */
export async function jobPage({ params: [group = '', topic, partition, offset], query }) {
  /** @type {[Data, string][]} */
  const parents = [
    ['Queues', href(['queues'])],
    [group, href(['queues', group])],
  ];
  try {
    const job = await get(path, {
      group,
      topic,
      partition,
      offset,
      dead_letter: query['dead_letter'],
    });
    const key = dataOf(job.key, job.key_base64);
    const deleted = 'Retention or compaction has deleted the record of this job.';
    return {
      title: `Job ${jobName(job)}`,
      parents,
      badges: stateBadge(job),
      summary: key && ['Key ', userText(key)],
      actions: jobButtons(group, job, false),
      body: [
        failureCard(job) || false,
        !!job.hint && ui.notice('warn', 'hint', `Hint: ${job.hint}.`),
        job.record_deleted
          ? [ui.notice('warn', 'deleted', deleted), ui.card('Details', false, details(job))]
          : payload(job, details(job)),
      ],
      refreshMs: relaxed,
    };
  } catch (error) {
    if (!(error instanceof Problem) || error.kind !== 'unknown-job') throw error;
    const text = [
      'It was completed, dropped or redriven. If it has a schedule ID, its ',
      ui.link(href(['history'], { topic: printable(topic ?? '', 300) }), 'history'),
      ' says which.',
    ];
    const body = h('div', { class: 'card' }, ui.message('This job is not in the queue.', text));
    return { title: 'Job not in the queue', parents, body, refreshMs: relaxed };
  }
}
