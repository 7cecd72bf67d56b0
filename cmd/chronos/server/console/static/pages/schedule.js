// The form that schedules a record. It previews the first runs while the reader types.

import { Problem, messageOf, post } from '../lib/api.js';
import { toast } from '../lib/dialog.js';
import { find, h, patch } from '../lib/dom.js';
import * as forms from '../lib/forms.js';
import { go, href, refresh } from '../lib/location.js';
import { printable } from '../lib/text.js';
import { dateTime, relative, time, zone, zones } from '../lib/time.js';
import * as ui from '../lib/widgets.js';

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
 * @param {forms.Values} values
 */
function scheduleOf(values) {
  const text = (/** @type {string} */ name) => values(name).trim() || undefined;
  const mode = values('mode');
  if (mode === 'now') return undefined;
  if (!text(mode)) throw new Error('enter when the record is due');
  const id = values('id') || undefined;
  if (mode === 'in') return { id, in: text('in') };
  if (mode === 'due') return { id, due: Number(values('due')) };
  const repeats =
    mode === 'cron' ? { cron: text('cron'), tz: text('tz') } : { every: text('every') };
  return { id, ...repeats, count: text('count') };
}

/**
 * Returns undefined if the server does not respond.
 * @param {forms.Values} values
 */
async function previewOf(values) {
  try {
    const schedule = scheduleOf(values);
    if (!schedule) return ui.muted('The record is appended at once.');
    const { runs_ms: runs } = await post('/v1/schedules/preview', {}, schedule);
    return runs.length > 0 ? ui.lines(runs.map(time)) : ui.muted('This schedule has no runs.');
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
 * Shows the fields of the chosen mode, and the preview of their values.
 * @param {HTMLFormElement} form
 * @param {() => void} [onAway] is called if the server does not respond
 */
function update(form, onAway) {
  const mode = forms.valuesOf(form)('mode');
  for (const group of form.querySelectorAll('fieldset')) {
    const shownIn = group.dataset['modes']?.split(' ');
    if (shownIn) group.hidden = group.disabled = !shownIn.includes(mode);
  }
  clearTimeout(previewTimer);
  const own = (previewTimer = window.setTimeout(async () => {
    const preview = await previewOf(forms.valuesOf(form));
    if (own !== previewTimer) return;
    patch(find('.preview', form), preview ?? noPreview());
    if (!preview) onAway?.();
  }, typingPauseMs));
}

/** @param {Event} event */
function oninput(event) {
  const isSchedule = event.target instanceof Element && event.target.closest('fieldset');
  if (isSchedule) update(forms.formOf(event), refresh);
}

/**
 * Keeps what the reader has typed, after the zone has changed or the server has come back.
 * @param {HTMLFormElement} form
 */
function onpatch(form) {
  patch(find('[data-modes="due"]', form), timeField());
  patch(find('.preview-box h3', form), previewTitle());
  update(form);
}

/** @param {forms.Values} values */
async function submit(values) {
  const topic = values('topic').trim();
  if (!topic) throw new Error('enter a topic');
  const headers = forms.pairsOf(values('headers'), 'header');
  const record = {
    value: values('value'),
    key: values('key') || undefined,
    headers: headers.map(([name, value]) => ({ name, value })),
    schedule: scheduleOf(values),
  };
  const { receipts, warnings = [] } = await post('/v1/topics/{topic}/records', { topic }, record);
  const due = receipts[0]?.due_ms;
  const report =
    due === undefined
      ? `The record is appended to ${topic}.`
      : `The record is due on ${dateTime(due)}, ${relative(due)}.`;
  toast([report, ...warnings.map(messageOf)].join(' '));
  go(due === undefined ? href(['topics', topic]) : href(['pending'], { topic }));
}

/**
 * Returns fields that only some modes have.
 * @param {string} shownIn the modes, separated by spaces
 * @param {import('../lib/dom.js').Child[]} fields
 */
function only(shownIn, ...fields) {
  const hidden = !shownIn.split(' ').includes('in');
  return h('fieldset', { 'data-modes': shownIn, hidden, disabled: hidden }, ...fields);
}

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
    only('in', field('Delay', input('in', { value: '10m' }), 'For example 90s, 1h30m or 14d.')),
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
    only('every', field('Every', input('every', { value: '1h' }), 'For example 30s, 5m or 1d.')),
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
  const handlers = { onsubmit: forms.submitting(submit), oninput, onpatch };
  const form = h(
    'form',
    { class: 'stack', 'data-key': `form ${query['topic']}`, 'data-own': true, ...handlers },
    ui.columns(
      ui.card('Record', false, record),
      ui.card('When', false, h('div', { class: 'form' }, whenFields())),
    ),
    forms.errorSlot(),
    ui.row(h('button', { class: 'button primary' }, 'Schedule')),
  );
  const preview = h(
    'div',
    { class: 'preview', role: 'status' },
    (await previewOf(forms.valuesOf(form))) ?? noPreview(),
  );
  find('.radios', form).parentElement?.append(
    h('div', { class: 'preview-box' }, h('h3', {}, previewTitle()), preview),
  );
  return {
    title: 'Schedule a record',
    parents: [['Pending records', href(['pending'])]],
    body: form,
  };
}
