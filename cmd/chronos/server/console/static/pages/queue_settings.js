// The changes to a queue's settings.

import { get, post, withWarnings } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { durationField, durationText, msOf } from '../lib/durations.js';
import { checkbox, field, input } from '../lib/forms.js';
import { duration } from '../lib/numbers.js';
import { FieldError } from '../lib/submit.js';
import { printable } from '../lib/text.js';
import { dateTime, now } from '../lib/time.js';
import { button, columns } from '../lib/widgets.js';
import { timeLimitField } from './queue_create.js';
import { jobCount } from './queues.js';

/** @typedef {import('../lib/text.js').Data} Data */
/** @typedef {import('../lib/api.js').Schemas['ShareLimits']} Limits */
/** @typedef {import('../lib/dialog.js').Dialog} Dialog */

/**
 * @param {Data} group
 * @param {boolean} isPaused
 */
export function pauseButton(group, isPaused) {
  const resume = act(async () => {
    await post('/v1/shares/{group}/resume', { group });
    return 'The queue has resumed.';
  });
  const pause = act(() => ({
    title: 'Pause this queue?',
    body: h('p', {}, 'Running jobs can finish, but workers get no new jobs until you resume.'),
    confirm: 'Pause queue',
    async run() {
      await post('/v1/shares/{group}/pause', { group });
      return 'The queue is paused.';
    },
  }));
  return isPaused ? button('Resume queue', resume, 'primary') : button('Pause queue', pause);
}

/** @param {Limits} limits */
export function prioritiesOf({ priorities }) {
  return priorities.map(({ topic, weight }) => (weight ? `${topic}:${weight}` : topic)).join(', ');
}

/**
 * Reverses prioritiesOf.
 * @param {string} text
 */
function parsePriorities(text) {
  const entries = text.replace(/\s*[:=]\s*/g, ':').split(/[\s,;]+/);
  return entries.filter(Boolean).map((entry) => {
    const [, topic, weight] = /^([^:]+)(?::(\d+))?$/.exec(entry) ?? [];
    if (!topic) {
      throw new FieldError(
        'priorities',
        `the priority "${printable(entry)}" must be TOPIC or TOPIC:WEIGHT`,
      );
    }
    return weight ? { topic, weight: Number(weight) } : { topic };
  });
}

/**
 * Sends only what the reader has changed, so that the changes of others stay.
 * @param {Data} group
 * @param {object} changes
 * @param {string} [name] the queue's topic, which the settings beyond its limits need
 */
async function save(group, changes, name) {
  if (Object.keys(changes).length === 0) return 'Nothing was changed.';
  const saved = await post('/v1/shares/{group}/limits', { group }, { ...changes, name });
  return withWarnings('The settings are saved.', saved);
}

/**
 * @param {Data} group
 * @returns {Promise<Dialog>}
 */
async function editLimits(group) {
  const { limits } = await get('/v1/shares/{group}/limits', { group });
  const none = { placeholder: 'No limit' };
  const rate = (/** @type {'rate_limit' | 'key_rate_limit'} */ name) =>
    input(name, { ...none, value: limits[name] === '0' ? '' : limits[name], 'data-empty': '0' });
  const atOnce = (/** @type {'concurrency_limit' | 'key_concurrency_limit'} */ name) =>
    input(name, { ...none, value: limits[name] || '', type: 'number', min: 0 });
  return {
    title: 'Edit the limits',
    body: [
      columns(
        field('Rate', rate('rate_limit'), 'Such as 100/s, 30/min or 100/10s.'),
        field('Jobs at once', atOnce('concurrency_limit'), 'For all workers together.'),
        field('Rate for each key', rate('key_rate_limit')),
        field('Jobs at once for each key', atOnce('key_concurrency_limit')),
      ),
      field(
        'Priorities',
        input('priorities', { value: prioritiesOf(limits), placeholder: 'None' }),
        'Topics in strict order (urgent, bulk), or with weights (urgent:3, bulk:1).',
      ),
      h(
        'div',
        { class: 'checkboxes' },
        checkbox('Run one job at a time for each key', 'key_ordering', limits.key_ordering),
        checkbox('Let the keys take turns', 'key_fairness', limits.key_fairness ?? false),
        checkbox('Let a rate catch up after an idle time', 'rate_burst', limits.rate_burst ?? true),
        checkbox(
          'Drop a job while another with its ID is unfinished',
          'unique',
          limits.unique ?? false,
        ),
        checkbox(
          'Warn of ready jobs without a worker',
          'worker_warning',
          limits.worker_warning ?? true,
        ),
      ),
    ],
    confirm: 'Save',
    run: async ({ changes: { priorities: text, ...others } }) =>
      save(
        group,
        text === undefined ? others : { ...others, priorities: parsePriorities(`${text}`) },
      ),
  };
}

/**
 * Returns a queue as it is now, and the topic that it was created for.
 * @param {Data} group
 */
async function currentQueue(group) {
  const share = await get('/v1/shares/{group}', { group, details: true });
  const source = share.sources?.find(({ topic }) => topic === group) ?? share.sources?.[0];
  if (!source) throw new Error('the queue has no topic');
  return { share, ...source };
}

/**
 * @param {Data} group
 * @returns {Promise<Dialog>}
 */
async function editRetries(group) {
  const { topic, retry } = await currentQueue(group);
  if (!retry) throw new Error('the retry policy needs DescribeConfigs on the group and topic');
  const span = (/** @type {number} */ ms) => ({ value: durationText(ms), required: true });
  const number = { type: 'number', required: true, min: 1 };
  const fraction = { ...number, step: 'any' };
  const jitter = input('backoff_jitter', {
    ...fraction,
    min: 0,
    max: 1,
    value: retry.backoff_jitter,
  });
  return {
    title: 'Edit the retry policy',
    body: columns(
      field('Attempts', input('attempts', { ...number, value: retry.attempts })),
      durationField('Wait before the first retry', 'backoff', span(retry.backoff_ms)),
      field(
        'Growth of the wait',
        input('backoff_factor', { ...fraction, value: retry.backoff_factor }),
        '2 doubles it each time.',
      ),
      durationField('Longest wait', 'backoff_max', span(retry.backoff_max_ms)),
      field('Jitter', jitter, '0.2 adds up to 20 % to a wait.'),
      durationField('Lock', 'lock', span(retry.lock_ms), { hint: 'A worker can extend it.' }),
      timeLimitField(
        retry.timeout_ms ? span(retry.timeout_ms) : { value: 'forever', required: true },
      ),
    ),
    confirm: 'Save',
    run: (values) => {
      // Otherwise the server would raise the longest wait for a longer first one.
      const shown = 'backoff' in values.changes && { backoff_max: values('backoff_max') };
      return save(group, { ...shown, ...values.changes }, topic);
    },
  };
}

/**
 * Returns how long a dead-letter topic keeps dead jobs, as the text of a field.
 * @param {string} topic
 */
async function retentionOf(topic) {
  const { configs } = await get('/v1/topics/{topic}/configs', { topic });
  const valueOf = (/** @type {string} */ name) => configs.find((one) => one.name === name)?.value;
  const ms = Number(valueOf('retention.ms'));
  return valueOf('chronos.share.retention.wait') === 'true' || ms < 0
    ? 'forever'
    : durationText(ms);
}

/**
 * @param {Data} group
 * @returns {Promise<Dialog>}
 */
async function editStorage(group) {
  const { share, topic } = await currentQueue(group);
  const partitions = share.partitions.filter((one) => one.topic === topic).length;
  const name = 'dead_letter_retention';
  const kept = { value: await retentionOf(share.dead_letter_topic ?? ''), required: true };
  return {
    title: 'Edit the storage',
    body: [
      field(
        'Partitions',
        input('partitions', { type: 'number', required: true, min: partitions, value: partitions }),
        'The number can only grow. A key may then move to another partition, and lose its order.',
      ),
      durationField('Keep dead jobs for', name, kept, {
        hint: 'Such as 90d, or forever.',
        words: ['forever'],
      }),
    ],
    confirm: 'Save',
    async run({ changes }) {
      const text = `${changes[name] ?? 'forever'}`;
      if (text === 'forever') return save(group, changes, topic);
      const ms = msOf(text, name);
      const effect =
        `Jobs that died before ${dateTime(now() - ms)} are deleted soon, and later ones when ` +
        `they are as old. The queue has ${jobCount(share.jobs, 'dead', 'dead job')}. ` +
        'This cannot be undone.';
      return {
        title: `Delete dead jobs after ${duration(ms)}?`,
        body: h('p', {}, effect),
        confirm: 'Save and delete',
        danger: true,
        run: () => save(group, changes, topic),
      };
    },
  };
}

/**
 * @param {string} label
 * @param {(group: Data) => Promise<Dialog>} edit
 */
function editing(label, edit) {
  return (/** @type {Data} */ group) =>
    button(
      label,
      act(() => edit(group)),
      'small',
    );
}

export const limitsButton = editing('Edit limits', editLimits);
export const retryButton = editing('Edit retry policy', editRetries);
export const storageButton = editing('Edit storage', editStorage);
