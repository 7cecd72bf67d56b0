// What several pages show and do with pending records.

import { post } from '../lib/api.js';
import { act, ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { field, input, timeField } from '../lib/forms.js';
import { icon } from '../lib/icons.js';
import { href } from '../lib/location.js';
import { duration } from '../lib/numbers.js';
import { dataOf, shellWord, userText } from '../lib/text.js';
import * as ui from '../lib/widgets.js';

/** @typedef {import('../lib/api.js').Schemas['Schedule']} Schedule */

/** @param {string} [topic] */
export function scheduleButton(topic) {
  const label = [icon('plus'), 'Schedule a record'];
  return ui.linkButton(label, href(['pending', 'new'], { topic }), 'primary');
}

/** @param {string} [topic] */
export function noPendingRecords(topic) {
  return ui.empty(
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
  const pause = () =>
    ask({
      title: `Pause the deliveries of ${topic}?`,
      body: h('p', {}, 'Due records stay pending until you resume. Producers and consumers go on.'),
      confirm: 'Pause deliveries',
      async run() {
        await post('/v1/topics/{topic}/pause', { topic });
        return `The deliveries of ${topic} are paused.`;
      },
    });
  return isPaused ? ui.button('Resume deliveries', resume) : ui.button('Pause deliveries', pause);
}

/** Returns the fields for a new due time. */
export function dueFields() {
  return [
    field(
      'Delay',
      input('in', { placeholder: '1h30m' }),
      'Counted from now, such as 90s, 2h or 7d.',
    ),
    timeField('Or at', 'due'),
  ];
}

/**
 * Reads dueFields.
 * @param {import('../lib/forms.js').Values} values
 * @returns {{in: string} | {due: number}}
 */
export function dueOf(values) {
  const [delay, due] = [values('in').trim(), values('due')];
  if (delay !== '' && due !== '') throw new Error('enter a delay or a time, but not both');
  if (delay === '' && due === '') throw new Error('enter a delay or a time');
  return delay === '' ? { due: Number(due) } : { in: delay };
}
