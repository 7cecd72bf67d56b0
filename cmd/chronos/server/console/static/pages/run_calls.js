// The calls, the undos and the signals of a run, which are derived from its stored values.

import { h } from '../lib/dom.js';
import { count, duration, sum } from '../lib/numbers.js';
import { reasonEnds } from '../lib/reason.js';
import { userText } from '../lib/text.js';
import { now, relative, time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';

/** @typedef {import('../lib/api.js').Schemas['Run']} Run */
/** @typedef {NonNullable<Run['values']>[number]} Value */
/** @typedef {{call: string, name: string, values: Value[]}} Call */
/** @typedef {[label: string, tone: ui.Tone, detail?: import('../lib/dom.js').Child]} Status */

/** The page shows the last calls and signals, and the last failures of each call. */
const rowsMax = 200;
const failuresMax = 5;
const dataCharactersMax = 200;
/** The libraries store a run's end as a step of this name, before its first undo. */
const endName = '~end';

/** @param {unknown} value */
export const isRounded = (value) => Number.isInteger(value) && !Number.isSafeInteger(value);

/**
 * Shows JSON on one line.
 * @param {unknown} data
 * @param {number} max
 * @returns {import('../lib/dom.js').Child}
 */
export function jsonText(data, max = dataCharactersMax) {
  let hasRounded = false;
  const text = JSON.stringify(data ?? null, (_, value) => {
    hasRounded ||= isRounded(value);
    return value;
  });
  return [
    h('code', {}, userText(text, max)),
    hasRounded && ui.muted(' Large numbers are rounded.'),
  ];
}

/** @param {Run} run */
export const hasEnded = ({ state }) =>
  ['completed', 'failed', 'cancelled', 'terminated'].includes(state);

/**
 * Workers write the data, so it may have any form.
 * @param {Value | undefined} value
 * @returns {Record<string, unknown>}
 */
const fieldsOf = (value) => (typeof value?.data === 'object' ? { ...value.data } : {});

/**
 * @param {{values?: Value[]}} owner
 * @param {string} kind
 */
export const ofKind = ({ values = [] }, kind) => values.filter((value) => value.kind === kind);

/** @param {unknown} error */
const errorText = (error) => (typeof error === 'string' ? reasonEnds(error) : jsonText(error));

/** @param {unknown[]} rows */
const cutNote = ({ length }) => length > rowsMax && ui.muted(`last ${rowsMax} of ${count(length)}`);

/**
 * Returns the calls in the order of their first values.
 * @param {Run} run
 */
function callsOf({ values = [] }) {
  /** @type {Map<string, Call>} */
  const calls = new Map();
  for (const value of values) {
    const { call, name = '' } = value;
    if (!call || (call === 'step' && name === endName)) continue;
    const found = calls.get(`${call} ${name}`) ?? { call, name, values: [] };
    found.values.push(value);
    calls.set(`${call} ${name}`, found);
  }
  return [...calls.values()];
}

/** @param {Call} call */
const isUndo = (call) => call.call === 'step' && ofKind(call, 'waiting').length > 0;

/**
 * Tells whether only undos may still begin.
 * @param {Run} run
 */
const isStopping = (run) =>
  !!run.cancelled || ofKind(run, 'waiting').some(({ name }) => name === endName);

/**
 * Returns the failures that are attempts of their own. The value after a `last` one repeats it.
 * @param {Call} call
 */
const failuresOf = (call) =>
  ofKind(call, 'failure').filter((_, i, all) => !fieldsOf(all[i - 1])['last']);

/**
 * Tells whether an undo has stalled the run with an attempt that is not stored.
 * @param {Run} run
 * @param {Call} undo
 */
const hasStalled = (run, undo) =>
  run.state === 'stalled' &&
  !!run.reason?.split('\n', 1)[0]?.includes(`step ${JSON.stringify(undo.name)} has failed: `) &&
  !fieldsOf(ofKind(undo, 'failure').at(-1))['stalled'];

/** @param {Call} call */
function childrenText(call) {
  const started = sum(ofKind(call, 'children').map(({ data }) => Number(data)));
  const ended = ofKind(call, 'child');
  const completed = ended.filter(({ state }) => state === 'completed').length;
  return `Children: ${count(started)}. Ended: ${count(ended.length)}. Completed: ${count(completed)}.`;
}

/**
 * @param {Run} run
 * @param {Call} call
 * @returns {Status}
 */
function statusOf(run, call) {
  const [outcome] = ofKind(call, 'outcome');
  const children = call.call === 'map' && childrenText(call);
  if (!outcome) {
    if (hasEnded(run)) return ['Unfinished', 'plain', children];
    const due = ofKind(call, 'deadline').at(-1)?.data;
    const when = typeof due === 'number' && relative(due);
    if (call.call === 'step') {
      if (!isUndo(call) && isStopping(run)) return ['Stopped', 'plain'];
      if (run.state === 'stalled') return ['Stalled', 'bad'];
      const hasBackoff = call.values.at(-1)?.kind === 'deadline';
      return ['Retrying', 'warn', hasBackoff && when && `Next attempt: ${when}`];
    }
    return ['Waiting', 'info', children || (when && `Deadline: ${when}`)];
  }
  const fields = fieldsOf(outcome);
  if (fields['cancelled']) return ['Cancelled', 'warn', children];
  if ('error' in fields) return ['Failed', 'bad', errorText(fields['error'])];
  if (call.call === 'wait') {
    if (!('signal' in fields)) return ['Timed out', 'warn'];
    const signal = run.values?.find(({ sequence }) => sequence === fields['signal']);
    return ['Signalled', 'good', userText(signal?.name)];
  }
  if (ofKind(call, 'child').some(({ state }) => state !== 'completed')) {
    return ['Failed', 'bad', children];
  }
  return ['Done', 'good', children || ('value' in fields && jsonText(fields['value']))];
}

/**
 * @param {Run} run
 * @param {Call} call
 */
function attemptsOf(run, call) {
  if (call.call !== 'step') return ui.muted('–');
  const failed = failuresOf(call).filter((one) => !('deferred' in fieldsOf(one)));
  if (isUndo(call) && hasStalled(run, call)) return `${count(failed.length + 1)}+`;
  if (fieldsOf(ofKind(call, 'failure').at(-1))['last']) return count(failed.length);
  const last = ofKind(call, 'outcome').filter((one) => !fieldsOf(one)['cancelled']);
  return count(failed.length + last.length);
}

/** @param {Value} failure */
function failureLine(failure) {
  const fields = fieldsOf(failure);
  const text = 'deferred' in fields ? 'Deferred' : errorText(fields['error']);
  return h('div', {}, ui.muted(`${relative(failure.at_ms)}: `), text);
}

/** @param {Run} run */
export function callsCard(run) {
  const calls = callsOf(run).filter((call) => !isUndo(call));
  const start = run.started_ms ?? run.changed_ms;
  const end = hasEnded(run) ? (ofKind(run, 'result')[0]?.at_ms ?? run.changed_ms) : now();
  const percent = (/** @type {number} */ ms) =>
    Math.min(100, Math.max(0, (100 * (ms - start)) / Math.max(1, end - start))).toFixed(1);
  const rows = calls.slice(-rowsMax).map((call) => ({
    ...call,
    status: statusOf(run, call),
    from: call.values[0]?.at_ms ?? start,
    to: ofKind(call, 'outcome')[0]?.at_ms ?? end,
  }));
  /** @param {(typeof rows)[number]} row */
  const span = ({ from, to, status: [, tone] }) => {
    const style = `--from: ${percent(from)}%; --to: ${percent(to)}%`;
    return [
      h('span', { class: `bar span ${tone}` }, h('span', { style })),
      ui.muted(
        `at ${duration(Math.max(0, from - start))}`,
        to > from && `, for ${duration(to - from)}`,
      ),
    ];
  };
  /** @param {(typeof rows)[number]} row */
  const details = (row) => [
    failuresOf(row).slice(-failuresMax).map(failureLine),
    h('div', {}, row.status[2]),
  ];
  const list = ui.table(rows, ({ call, name }) => `${call} ${name}`, [
    ['Call', ({ call, name }) => ui.stacked(userText(name, 60), call)],
    ['Outcome', ({ status: [label, tone] }) => ui.badge(label, tone)],
    ['Attempts', (call) => attemptsOf(run, call), 'number'],
    ['Time since the start', span, 'wide'],
    ['Details', details, 'wide'],
  ]);
  const note = 'A step appears when its first attempt has ended.';
  return ui.card(
    'Calls',
    cutNote(calls),
    calls.length > 0 ? [list, ui.padded(ui.muted(note))] : ui.message('No call is stored.', note),
  );
}

/**
 * @param {Run} run
 * @param {Call} undo
 * @returns {Status}
 */
function undoStatus(run, undo) {
  const [outcome] = ofKind(undo, 'outcome');
  if (fieldsOf(outcome)['cancelled']) return ['Not needed', 'plain'];
  if (outcome) return statusOf(run, undo);
  if (run.state === 'terminated') return ['Skipped', 'warn'];
  if (hasEnded(run)) return ['Not needed', 'plain'];
  if (!isStopping(run)) return ['Not due', 'plain'];
  const hasBegun = ofKind(undo, 'failure').length > 0 || hasStalled(run, undo);
  return hasBegun ? statusOf(run, undo) : ['Declared', 'plain'];
}

/**
 * Lists the undos in the order in which they run.
 * @param {Run} run
 */
export function undosCard(run) {
  const undos = callsOf(run).filter(isUndo);
  const rows = undos.slice(-rowsMax).map((undo) => ({ ...undo, status: undoStatus(run, undo) }));
  const list = ui.table(rows.reverse(), ({ name }) => name, [
    ['Undo', ({ name }) => userText(name, 60)],
    ['Outcome', ({ status: [label, tone] }) => ui.badge(label, tone)],
    ['Attempts', (undo) => attemptsOf(run, undo), 'number'],
    ['Details', (undo) => failuresOf(undo).slice(-failuresMax).map(failureLine), 'wide'],
  ]);
  return undos.length > 0 && ui.card('Undos', cutNote(undos), list);
}

/** @param {Run} run */
export function signalsCard(run) {
  const signals = ofKind(run, 'signal');
  const waits = ofKind(run, 'outcome').filter(({ call }) => call === 'wait');
  const consumers = new Map(waits.map((wait) => [fieldsOf(wait)['signal'], wait.name]));
  const consumer = (/** @type {Value} */ { sequence }) =>
    consumers.has(sequence) ? userText(consumers.get(sequence), 60) : ui.badge('Not consumed');
  const list = ui.table(signals.slice(-rowsMax), (signal) => signal.sequence, [
    ['Signal', (signal) => userText(signal.name, 60)],
    ['Received', (signal) => time(signal.at_ms)],
    ['Consumed by', consumer],
    ['Data', (signal) => jsonText(signal.data), 'wide'],
  ]);
  return signals.length > 0 && ui.card('Signals', cutNote(signals), list);
}
