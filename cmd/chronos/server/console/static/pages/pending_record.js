// One pending record, and the changes to it.

import { Problem, get, post, remove } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { msOf } from '../lib/durations.js';
import { go, href } from '../lib/location.js';
import { count, duration } from '../lib/numbers.js';
import { never, relaxed } from '../lib/page.js';
import { payload } from '../lib/payload.js';
import { FieldError } from '../lib/submit.js';
import { dataOf, printable, userText } from '../lib/text.js';
import { dateTime, now, relative, time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { idWithHistory } from './history_links.js';
import { dueFields, dueOf, dueTime, nameOf, recurrenceOf } from './pending_actions.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */

const path = '/v1/schedules/{topic}/{partition}/{position}';

/** @param {Schemas['Order']} result */
function checked(result) {
  if (!result.done) throw new Error(`the record was not changed: ${result.reason}`);
  return result;
}

/** @param {Schemas['Schedule']} record */
function recurringButtons({ topic, partition, position, paused }) {
  const params = { topic, partition, position };
  const trigger = act(() => ({
    title: 'Deliver an extra run now?',
    body: h('p', {}, 'Consumers will see it at once. The timetable and the count do not change.'),
    confirm: 'Deliver extra run',
    async run() {
      const { duplicate } = checked(await post(`${path}/trigger`, params));
      return duplicate ? 'The extra run was already delivered.' : 'An extra run was delivered.';
    },
  }));
  const pause = act(() => ({
    title: 'Pause this record?',
    body: h('p', {}, 'It skips its runs until you resume it, even if it is declared again.'),
    confirm: 'Pause record',
    async run() {
      checked(await post(`${path}/pause`, params));
      return 'The record is paused.';
    },
  }));
  const resume = act(() => ({
    title: 'Resume this record?',
    body: h('p', {}, 'It continues with its next regular run. Skipped runs are not delivered.'),
    confirm: 'Resume record',
    async run() {
      const { due_ms: due } = checked(await post(`${path}/resume`, params));
      return `The record is resumed.${due ? ` Its next run is on ${dateTime(due)}.` : ''}`;
    },
  }));
  return [
    paused ? ui.button('Resume', resume) : ui.button('Pause', pause),
    ui.button('Extra run', trigger),
  ];
}

/** @param {Schemas['Schedule']} record */
function buttons(record) {
  const { topic, partition, position, due_ms: due, expire_ms: expiry, recurrence, paused } = record;
  const params = { topic, partition, position };
  const dueNow = `The record is due on ${dateTime(due)}, ${relative(due)}.`;
  const move = act(() => ({
    title: 'Move this record',
    body: [h('p', {}, dueNow, !!expiry && ` It expires on ${dateTime(expiry)}.`), dueFields()],
    confirm: 'Move',
    async run(values) {
      const wanted = dueOf(values);
      const target = 'in' in wanted ? now() + msOf(wanted.in, 'in') : wanted.due;
      if (expiry && target >= expiry) {
        const reason = `the record would expire first, on ${dateTime(expiry)}; choose an earlier time`;
        throw new FieldError('in' in wanted ? 'in' : 'due', reason);
      }
      const { due_ms: moved = due } = checked(await post(`${path}/move`, params, wanted));
      go(href(['pending'], { topic }));
      return `The record is now due on ${dateTime(moved)}, ${relative(moved)}.`;
    },
  }));
  const usesRun =
    'This uses up the next run of this recurring record, so nothing is delivered on ' +
    `${dateTime(due)}. To keep that run, choose "Extra run" instead.`;
  const deliver = act(() => ({
    title: 'Deliver this record now?',
    body: [
      h('p', {}, `${dueNow} Consumers will see it at once, unless the topic is paused.`),
      recurrence && ui.notice('warn', 'recurring', usesRun),
    ],
    confirm: 'Deliver now',
    async run() {
      checked(await post(`${path}/now`, params));
      go(href(['topics', topic]));
      return 'The record is due now.';
    },
  }));
  const effect = recurrence ? 'This run and all later runs' : 'The record';
  const cancel = act(() => ({
    title: 'Cancel this record?',
    body: [
      ui.facts({ Record: userText(nameOf(record), 60), Due: dueTime(record) }),
      h('p', {}, `${effect} will never be delivered. This cannot be undone.`),
    ],
    confirm: 'Cancel record',
    danger: true,
    async run() {
      checked(await remove(path, params));
      go(href(['pending'], { topic }));
      return 'The record is cancelled.';
    },
  }));
  return [
    ...(recurrence ? recurringButtons(record) : []),
    ...(paused ? [] : [ui.button('Move', move), ui.button('Deliver now', deliver)]),
    ui.button('Cancel record', cancel, 'danger'),
  ];
}

/** @param {Schemas['Schedule']} record */
function details(record) {
  const { topic, recurrence, next_runs_ms: runs } = record;
  return ui.facts({
    Due: dueTime(record),
    Topic: ui.link(href(['topics', topic]), topic),
    Partition: record.partition,
    Key: userText(dataOf(record.key, record.key_base64), 1000),
    'Schedule ID': idWithHistory(dataOf(record.id, record.id_base64), topic),
    Accepted: time(record.appended_ms),
    Expires: record.expire_ms && time(record.expire_ms),
    Repeats: recurrence && recurrenceOf(recurrence),
    'Maximum runs': recurrence?.count && count(recurrence.count),
    Until: recurrence?.until_ms && time(recurrence.until_ms),
    'Maximum lateness': recurrence?.max_lateness_ms && duration(recurrence.max_lateness_ms),
    Overlap: recurrence?.overlap,
    Jitter: recurrence?.jitter_ms && duration(recurrence.jitter_ms),
    'Next runs': runs && ui.lines(runs.map(time)),
  });
}

/** @type {import('../lib/page.js').Page} */
export async function pendingRecordPage({ params: [name = '', partition, position] }) {
  const topic = printable(name, 300);
  /** @type {[string, string][]} */
  const parents = [
    ['Pending records', href(['pending'])],
    [topic, href(['pending'], { topic })],
  ];
  try {
    const record = await get(path, { topic, partition, position });
    const isPending = record.state === 'pending';
    const waiting = record.paused ? ui.badge('Paused', 'warn') : ui.badge('Pending', 'info');
    return {
      title: nameOf(record),
      parents,
      badges: isPending ? waiting : ui.badge('Delivering', 'good'),
      actions: isPending && buttons(record),
      body: payload(record, details(record)),
      refreshMs: relaxed,
    };
  } catch (error) {
    if (!(error instanceof Problem) || error.kind !== 'not-pending') throw error;
    const text =
      'It was delivered, cancelled or replaced, or it has expired. ' +
      'Each run of a recurring record has its own page.';
    const ways = ui.row(
      ui.linkButton('Look up its schedule ID', href(['history'], { topic })),
      ui.linkButton('Read the delivered records', href(['topics', topic])),
      ui.linkButton('List the pending records', href(['pending'], { topic })),
    );
    const body = h('div', { class: 'card' }, ui.message('This record is not pending.', text), ways);
    return { title: 'Not pending', parents, body, refreshMs: never };
  }
}
