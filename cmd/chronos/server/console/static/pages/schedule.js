// The form that schedules a record. It previews the first runs while the reader types.

import { Problem, get, messageOf, post } from '../lib/api.js';
import { toast } from '../lib/dialog.js';
import { find, h, patch } from '../lib/dom.js';
import { durationField } from '../lib/durations.js';
import * as forms from '../lib/forms.js';
import { go, href, refresh } from '../lib/location.js';
import { plural } from '../lib/numbers.js';
import { never } from '../lib/page.js';
import { FieldError, errorSlot, formOf, submitting, valuesOf } from '../lib/submit.js';
import { printable } from '../lib/text.js';
import { dateTime, relative, time, zone, zones } from '../lib/time.js';
import * as ui from '../lib/widgets.js';

/** @typedef {import('../lib/submit.js').Values} Values */

const { field, input } = forms;

/** The preview waits this long for the next key press. */
const typingPauseMs = 150;

/** @type {[mode: string, label: string][]} */
const modes = [
  ['in', 'After a delay'],
  ['due', 'At a time'],
  ['cron', 'Cron'],
  ['every', 'Interval'],
  ['now', 'Now'],
];

/**
 * Returns the schedule that the form describes, or undefined for a record that is appended at once.
 * @param {Values} values
 */
function scheduleOf(values) {
  const text = (/** @type {string} */ name) => values(name).trim() || undefined;
  const mode = values('mode');
  if (mode === 'now') return undefined;
  if (!text(mode)) throw new FieldError(mode, 'enter when the record is due');
  const id = values('id') || undefined;
  if (mode === 'in') return { id, in: text('in') };
  if (mode === 'due') return { id, due: Number(values('due')) };
  const repeats =
    mode === 'cron' ? { cron: text('cron'), tz: text('tz') } : { every: text('every') };
  return { id, ...repeats, count: text('count') };
}

/**
 * Says what the record's schedule ID would replace.
 * @param {string} topic
 * @param {string} id
 */
async function replacedBy(topic, id) {
  // The topic may not exist yet, and a writer may lack the right to read it.
  const [page, jobs] = await Promise.all([
    get('/v1/schedules', { topic, id }).catch(() => undefined),
    get('/v1/schedules/jobs', { topic, id }).catch(() => undefined),
  ]);
  const [record] = page?.schedules ?? [];
  const waiting = (jobs?.dropped ?? 0) - (jobs?.dead ?? 0);
  const lost = [
    record &&
      (record.recurrence
        ? 'a recurring record'
        : `the record that is due on ${dateTime(record.due_ms)}`),
    waiting > 0 && plural(waiting, 'waiting job'),
  ].filter(Boolean);
  return (
    lost.length > 0 && ui.notice('warn', 'replaced', `This ID replaces ${lost.join(' and ')}.`)
  );
}

/**
 * Returns undefined if the server does not respond.
 * @param {Values} values
 */
async function previewOf(values) {
  try {
    const schedule = scheduleOf(values);
    if (!schedule) return ui.muted('The record is appended at once.');
    const { runs_ms: runs } = await post('/v1/schedules/preview', {}, schedule);
    const topic = values('topic').trim();
    return [
      runs.length > 0 ? ui.lines(runs.map(time)) : ui.muted('This schedule has no runs.'),
      !!topic && !!schedule.id && (await replacedBy(topic, schedule.id)),
    ];
  } catch (error) {
    if (error instanceof Problem && error.status === 0) return undefined;
    return ui.notice('warn', 'error', printable(messageOf(error), 500));
  }
}

let previewTimer = 0;

const timeField = () => forms.timeField('Time', 'due');
const previewTitle = () => `Preview (${zone()})`;
const noPreview = () => ui.muted('The preview needs the server.');

/**
 * Renews the preview.
 * @param {HTMLFormElement} form
 * @param {() => void} [onAway] is called if the server does not respond
 */
function update(form, onAway) {
  clearTimeout(previewTimer);
  const own = (previewTimer = window.setTimeout(async () => {
    const preview = await previewOf(valuesOf(form));
    if (own !== previewTimer) return;
    patch(find('.preview', form), preview ?? noPreview());
    if (!preview) onAway?.();
  }, typingPauseMs));
}

/** @param {Event} event */
function oninput(event) {
  const isSchedule =
    event.target instanceof Element && event.target.closest('fieldset, [name=topic]');
  if (isSchedule) update(formOf(event), refresh);
}

/**
 * Keeps what the reader has typed, after the zone has changed or the server has come back.
 * @param {HTMLFormElement} form
 */
function onpatch(form) {
  patch(find('[data-is="due"]', form), timeField());
  patch(find('.preview-box h3', form), previewTitle());
  update(form);
}

/** @param {Values} values */
async function submit(values) {
  const topic = values('topic').trim();
  if (!topic) throw new FieldError('topic', 'enter a topic');
  const headers = forms.pairsOf(values, 'headers');
  const record = {
    value: values('value'),
    key: values('key') || undefined,
    headers: headers.map(([name, value]) => ({ name, value })),
    schedule: scheduleOf(values),
  };
  const { receipts, warnings = [] } = await post('/v1/topics/{topic}/records', { topic }, record);
  const { due_ms: due, duplicate, unchanged } = receipts[0] ?? {};
  const stored =
    due === undefined
      ? `The record is appended to ${topic}.`
      : `The record is due on ${dateTime(due)}, ${relative(due)}.`;
  const report = duplicate || unchanged ? 'The topic already has this record.' : stored;
  toast([report, ...(duplicate ? [] : warnings.map(messageOf))].join(' '));
  go(record.schedule ? href(['pending'], { topic }) : href(['topics', topic]));
}

/**
 * Returns fields that only some modes have.
 * @param {string} shownIn the modes, separated by spaces
 * @param {import('../lib/dom.js').Child[]} fields
 */
const only = (shownIn, ...fields) => forms.only('mode', shownIn, 'in', fields);

function whenFields() {
  const radios = modes.map(([value, label]) => {
    const radio = h('input', { type: 'radio', name: 'mode', value, checked: value === 'in' });
    return h('label', { class: 'checkbox' }, radio, label);
  });
  const cronHint = 'Minute, hour, day of month, month and day of week. Seconds may come first.';
  const idHint = 'A new record with the same ID replaces this one.';
  return [
    h(
      'fieldset',
      { class: 'radios' },
      h('legend', { class: 'unseen' }, 'Kind of schedule'),
      radios,
    ),
    only(
      'in',
      durationField('Delay', 'in', { value: '10m' }, { hint: 'For example 90s, 1h30m or 14d.' }),
    ),
    only('due', timeField()),
    only(
      'cron',
      field(
        'Cron expression',
        input('cron', { value: '30 9 * * MON-FRI', class: 'code' }),
        cronHint,
      ),
      field('Time zone of the expression', forms.select('tz', zones, zone())),
    ),
    only(
      'every',
      durationField('Every', 'every', { value: '1h' }, { hint: 'For example 30s, 5m or 1d.' }),
    ),
    only('cron every', field('Number of runs', input('count', { placeholder: 'No limit' }))),
    only(
      'in due cron every',
      field('Schedule ID', input('id', { placeholder: 'Optional' }), idHint),
    ),
  ];
}

/** @type {import('../lib/page.js').Page} */
export async function schedulePage({ query }) {
  const area = (/** @type {string} */ name, /** @type {number} */ rows) =>
    h('textarea', { name, rows, class: 'code', spellcheck: 'false' });
  const topicHint = 'A new name creates a topic, unless the server has turned that off.';
  const record = h(
    'div',
    { class: 'form' },
    forms.topicField(query['topic'], { required: true }, topicHint),
    field('Key', input('key', { placeholder: 'Optional' })),
    field('Value', area('value', 8)),
    field('Headers', area('headers', 2), 'One name=value on each line.'),
  );
  const handlers = { onsubmit: submitting(submit), oninput, onpatch };
  const form = h(
    'form',
    { class: 'stack', 'data-key': `form ${query['topic']}`, 'data-own': true, ...handlers },
    ui.columns(
      ui.card('Record', false, record),
      ui.card('When', false, h('div', { class: 'form' }, whenFields())),
    ),
    errorSlot(),
    ui.row(h('button', { class: 'button primary' }, 'Schedule')),
  );
  const preview = h(
    'div',
    { class: 'preview', role: 'status' },
    (await previewOf(valuesOf(form))) ?? noPreview(),
  );
  find('.radios', form).parentElement?.append(
    h('div', { class: 'preview-box' }, h('h3', {}, previewTitle()), preview),
  );
  return {
    title: 'Schedule a record',
    parents: [['Pending records', href(['pending'])]],
    body: form,
    refreshMs: never,
  };
}
