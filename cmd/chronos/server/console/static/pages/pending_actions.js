// What several pages show and do with pending records.

import { post } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { durationField } from '../lib/durations.js';
import { timeField } from '../lib/forms.js';
import { icon } from '../lib/icons.js';
import { href } from '../lib/location.js';
import { duration } from '../lib/numbers.js';
import { FieldError } from '../lib/submit.js';
import { dataOf, shellWord, userText } from '../lib/text.js';
import { dateTime, now, time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';

/** @typedef {import('../lib/api.js').Schemas['Schedule']} Schedule */

/** @param {string} [topic] */
export function scheduleButton(topic) {
  const label = [icon('plus'), 'Schedule a record'];
  return ui.linkButton(label, href(['pending', 'new'], { topic }), 'primary');
}

/**
 * @param {import('../lib/known.js').Source} source
 * @param {string} [topic]
 */
export function noPendingRecords(source, topic) {
  return ui.empty(
    source,
    'No records are pending.',
    [
      !!topic && [
        'A record moves to its topic when it is due. ',
        ui.link(href(['topics', topic]), 'Read the delivered records'),
        '.',
        h('br'),
      ],
      ui.link(href(['pending', 'new'], { topic }), 'Schedule a record'),
      ' here, or in a terminal:',
    ],
    `echo hello | chronos produce ${shellWord(topic || 'demo', 'TOPIC')} --in 10m`,
  );
}

/**
 * Returns the best name that a pending record has.
 * @param {Schedule} record
 */
export function nameOf(record) {
  const names = [dataOf(record.id, record.id_base64), dataOf(record.key, record.key_base64)];
  return names.find((name) => name?.length) ?? `Unnamed record ${record.position}`;
}

/** @param {Schedule} record */
export function recordLink(record) {
  const to = href(['pending', record.topic, record.partition, record.position]);
  return ui.link(to, userText(nameOf(record), 60));
}

/**
 * Shows when a record is delivered. The due time of a paused record is only the run that it skips.
 * @param {Schedule} record
 */
export const dueTime = ({ paused, due_ms: due }) =>
  paused ? ui.muted('Not while the record is paused') : time(due);

/**
 * @param {NonNullable<Schedule['recurrence']>} recurrence
 * @param {boolean} [isPaused]
 */
export function recurrenceOf({ cron, tz, every_ms: every = 0 }, isPaused) {
  const rule = cron
    ? ui.stacked(h('code', {}, userText(cron)), tz || 'UTC')
    : `every ${duration(every)}`;
  return isPaused ? ui.row(rule, ui.badge('Paused', 'warn')) : rule;
}

/**
 * Returns the button that pauses or resumes the deliveries of a topic.
 * @param {string} topic
 * @param {boolean} isPaused
 */
export function pauseButton(topic, isPaused) {
  const resume = act(async () => {
    await post('/v1/topics/{topic}/resume', { topic });
    return `The deliveries of ${topic} have resumed.`;
  });
  const pause = act(() => ({
    title: `Pause the deliveries of ${topic}?`,
    body: h('p', {}, 'Due records stay pending until you resume. Producers and consumers go on.'),
    confirm: 'Pause deliveries',
    async run() {
      await post('/v1/topics/{topic}/pause', { topic });
      return `The deliveries of ${topic} are paused.`;
    },
  }));
  return isPaused ? ui.button('Resume deliveries', resume) : ui.button('Pause deliveries', pause);
}

/** Returns the fields for a new due time. */
export function dueFields() {
  const hint = 'Counted from now, such as 90s, 2h or 7d.';
  const meaning = (/** @type {number} */ ms) => `That is ${dateTime(now() + ms)}.`;
  return [
    durationField('Delay', 'in', { placeholder: '1h30m' }, { hint, meaning }),
    timeField('Or at', 'due'),
  ];
}

/**
 * Reads dueFields.
 * @param {import('../lib/submit.js').Values} values
 * @returns {{in: string} | {due: number}}
 */
export function dueOf(values) {
  const [delay, due] = [values('in').trim(), values('due')];
  if (delay !== '' && due !== '')
    throw new FieldError('due', 'enter a delay or a time, but not both');
  if (delay === '' && due === '') throw new FieldError('in', 'enter a delay or a time');
  return delay === '' ? { due: Number(due) } : { in: delay };
}
