// Drains, removes and balances brokers, and shows the progress of those operations.

import { get, post } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { count, duration, plural, size, sum } from '../lib/numbers.js';
import { tokenOf } from '../lib/preview.js';
import { relative } from '../lib/time.js';
import * as ui from '../lib/widgets.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {Schemas['Operation']} Operation */
/** @typedef {Schemas['OperationPlan']} Plan */

/** The page shows this many operations that have ended. */
const endedMax = 3;

/** @type {Record<string, [label: string, tone: ui.Tone]>} */
const states = {
  running: ['Running', 'info'],
  done: ['Done', 'good'],
  cancelled: ['Cancelled', 'plain'],
};

/** @param {Operation} operation */
export const isRunning = ({ state }) => state === 'running';

/** @param {Operation} operation */
function nameOf({ kind, brokers }) {
  /** @type {Record<string, string>} */
  const names = {
    remove: `Remove ${brokers.length > 1 ? 'brokers' : 'broker'} ${brokers.join(', ')}`,
    balance: 'Balance the cluster',
    move: 'Move partitions',
    replicas: 'Change a replication factor',
  };
  return names[kind] ?? kind;
}

/** @param {Operation} operation */
function progressOf(operation) {
  const { moves, moves_done: movesDone, bytes, bytes_done: bytesDone } = operation;
  const moved = `${count(movesDone)} of ${plural(moves, 'move')}`;
  if (!isRunning(operation)) return ui.muted(moved);
  const fraction = Math.min(1, (bytes > 0 ? bytesDone / bytes : movesDone / moves) || 0);
  const percent = Math.floor(100 * fraction);
  const props = { role: 'progressbar', 'aria-label': nameOf(operation), 'aria-valuenow': percent };
  return ui.stacked(
    ui.measured(`${percent} %`, h('span', props, ui.bar(fraction))),
    `${size(bytesDone)} of ${size(bytes)}, ${moved}`,
  );
}

/** @param {Operation} operation */
function outlookOf({ ended_ms: ended, waits_for: waitsFor, time_left_ms: left }) {
  if (ended) return ui.muted(`Ended ${relative(ended)}`);
  if (waitsFor) return ui.stacked('Waiting', waitsFor);
  return left === undefined ? ui.muted('Not known yet') : `About ${duration(Math.max(left, 1000))}`;
}

/** @param {Operation} operation */
function cancelButton(operation) {
  const cancel = act(() => ({
    title: `Cancel operation ${operation.id}?`,
    body: h(
      'p',
      {},
      `${nameOf(operation)}: finished moves stay as they are, and unfinished copies are deleted.`,
    ),
    confirm: 'Cancel the operation',
    async run() {
      await post('/v1/cluster/cancel', {}, { operation: operation.id });
      return `Operation ${operation.id} is cancelled.`;
    },
  }));
  const label = h('span', { class: 'unbroken' }, 'Cancel');
  return ui.button(label, cancel, 'small', `Cancel operation ${operation.id}`);
}

/**
 * Shows the running operations and those that have ended last, or nothing if there are none.
 * @param {Operation[]} all
 * @param {boolean} mayChange
 */
export function operationsCard(all, mayChange) {
  const ended = all.filter((one) => !isRunning(one));
  ended.sort((a, b) => (b.ended_ms ?? 0) - (a.ended_ms ?? 0));
  const shown = [...all.filter(isRunning), ...ended.slice(0, endedMax)];
  const name = (/** @type {Operation} */ o) =>
    ui.stacked(h('strong', {}, nameOf(o)), `Operation ${o.id}, started ${relative(o.started_ms)}`);
  const list = ui.table(shown, (o) => o.id, [
    ['Operation', name],
    ['State', (o) => ui.badge(...(states[o.state] ?? [o.state, 'plain']))],
    ['Progress', progressOf, 'wide'],
    ['Time left', outlookOf],
    mayChange && ['Actions', (o) => isRunning(o) && ui.row(cancelButton(o)), 'actions'],
  ]);
  return shown.length > 0 && ui.card('Operations', false, list);
}

/**
 * Shows what a plan copies, and the load of each broker before and after it.
 * @param {Plan} plan
 */
function planView({ moves, bytes, before, after, warnings }) {
  const notices = ui.warnings(warnings);
  if (moves.length === 0) return [h('p', {}, 'No replica needs to move.'), ...notices];
  /**
   * @param {'replicas' | 'leaders' | 'bytes' | 'free_bytes'} key
   * @param {(n: number) => string} format
   */
  const change = (key, format) => (/** @type {Plan['before'][number]} */ old) => {
    const first = old[key];
    if (first === undefined) return ui.muted('unknown');
    const next = after.find((one) => one.broker === old.broker)?.[key] ?? 0;
    const [from, to] = [format(first), format(next)];
    return from === to ? ui.muted(to) : ui.stacked(to, `now ${from}`);
  };
  const partitions = plural(sum(moves.map((move) => move.partition_count)), 'partition');
  const loads = ui.table(before, (load) => load.broker, [
    ['Afterwards', (load) => `Broker ${load.broker}`],
    ['Replicas', change('replicas', count), 'number'],
    ['Leaders', change('leaders', count), 'number'],
    ['Data', change('bytes', size), 'number'],
    ['Free', change('free_bytes', size), 'number'],
  ]);
  return [
    h(
      'p',
      {},
      `The plan has ${plural(moves.length, 'move')} of ${partitions}, and copies ${size(bytes)}.`,
    ),
    h('div', { class: 'card' }, loads),
    ...notices,
  ];
}

/** @param {Plan} plan */
function reportOf({ operation, resumed, warnings }) {
  if (!operation && warnings) return `Nothing can move: ${warnings.join('. Also, ')}.`;
  if (!operation) {
    return (
      'No move would improve the balance. Brokers that are down, and partitions whose replicas ' +
      'were chosen by a user, are left out.'
    );
  }
  return `Operation ${operation} ${resumed ? 'is already running' : 'has started'}.`;
}

async function balance() {
  const plan = await post('/v1/cluster/balance', {}, { dry_run: true });
  if (plan.resumed || plan.moves.length === 0) return reportOf(plan);
  return {
    title: 'Balance the cluster?',
    body: planView(plan),
    confirm: 'Start balancing',
    run: async () => reportOf(await post('/v1/cluster/balance', {}, { preview: tokenOf(plan) })),
  };
}

export const balanceButton = () => ui.button('Balance', act(balance));

/**
 * Names the other brokers that are down, on which the safety of a change to one broker depends.
 * @param {number} broker
 */
async function downNotice(broker) {
  const { brokers } = await get('/v1/brokers');
  const down = brokers.filter(({ node, state }) => node !== broker && state === 'down');
  const text = down.map(({ node }) => `Broker ${node} is down.`).join(' ');
  return down.length > 0 && ui.notice('bad', 'down', text);
}

/**
 * @param {number} broker
 * @param {NonNullable<Schemas['Drain']['needed_by']>} needed
 */
function neededNotice(broker, { metadata, partitions }) {
  const parts = [
    partitions > 0 && plural(partitions, 'partition'),
    metadata && "the cluster's metadata",
  ];
  const text =
    `Do not stop broker ${broker}. Without it, ${parts.filter(Boolean).join(' and ')} ` +
    'would go offline or refuse writes.';
  return ui.notice('bad', 'needed', text);
}

/** @param {number} broker */
async function remove(broker) {
  const request = { brokers: [broker] };
  const plan = await post('/v1/cluster/remove', {}, { ...request, dry_run: true });
  if (plan.resumed) return reportOf(plan);
  const warning = `Once its replicas have moved, broker ${broker} leaves the cluster for good. It cannot return with its data directory.`;
  return {
    title: `Remove broker ${broker}?`,
    body: [h('p', {}, warning), await downNotice(broker), planView(plan)],
    confirm: `Remove broker ${broker}`,
    danger: true,
    run: async () =>
      reportOf(await post('/v1/cluster/remove', {}, { ...request, preview: tokenOf(plan) })),
  };
}

/** @param {number} broker */
async function drain(broker) {
  const { leads, needed_by } = await post('/v1/cluster/drain', {}, { broker, dry_run: true });
  /** @param {(successor: number) => boolean} matches */
  const led = (matches) =>
    sum(leads.filter((one) => matches(one.successor)).map((one) => one.partitions));
  const successors = [...new Set(leads.map((one) => one.successor))].sort((a, b) => a - b);
  const handovers = successors
    .map((to) => ({ to, partitions: led((successor) => successor === to) }))
    .filter(({ to, partitions }) => to >= 0 && partitions > 0)
    .map(({ to, partitions }) => `Broker ${to} takes over ${plural(partitions, 'partition')}.`);
  const kept = led((successor) => successor < 0);
  const keeps = `It keeps leading ${plural(kept, 'partition')} for which no other replica can take over.`;
  const effect = `Broker ${broker} leads ${plural(
    led(() => true),
    'partition',
  )}. A drained broker hands over its leaderships and keeps its replicas. It stays drained after a restart.`;
  return {
    title: `Drain broker ${broker}?`,
    body: [
      h('p', {}, effect),
      handovers.length > 0 && ui.lines(handovers),
      kept > 0 && ui.notice('warn', 'kept', keeps),
      await downNotice(broker),
      needed_by && neededNotice(broker, needed_by),
    ],
    confirm: `Drain broker ${broker}`,
    async run() {
      await post('/v1/cluster/drain', {}, { broker });
      return `Broker ${broker} is handing over its leaderships.`;
    },
  };
}

/** @param {number} broker */
function undoDrain(broker) {
  return {
    title: `Undo the drain of broker ${broker}?`,
    body: h(
      'p',
      {},
      `Broker ${broker} will again lead the partitions that prefer it as their leader.`,
    ),
    confirm: 'Undo drain',
    async run() {
      await post('/v1/cluster/drain', {}, { broker, undo: true });
      return `Broker ${broker} can lead partitions again.`;
    },
  };
}

/**
 * @param {number} broker
 * @param {boolean} isDrained
 */
export function brokerButtons(broker, isDrained) {
  return ui.row(
    isDrained
      ? ui.button(
          'Undo drain',
          act(() => undoDrain(broker)),
          'small',
          `Undo drain of broker ${broker}`,
        )
      : ui.button(
          'Drain',
          act(() => drain(broker)),
          'small',
          `Drain broker ${broker}`,
        ),
    ui.button(
      'Remove',
      act(() => remove(broker)),
      'small danger',
      `Remove broker ${broker}`,
    ),
  );
}
