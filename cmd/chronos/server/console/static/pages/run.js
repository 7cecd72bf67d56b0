// One run of a workflow, and the changes to it.

import { Problem, get, post } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { field, input } from '../lib/forms.js';
import { go, href } from '../lib/location.js';
import { relaxed } from '../lib/page.js';
import { FieldError } from '../lib/submit.js';
import { hex, printable, userText } from '../lib/text.js';
import { time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { refusalOf } from './records.js';
import {
  callsCard,
  hasEnded,
  isRounded,
  jsonText,
  ofKind,
  signalsCard,
  undosCard,
} from './run_calls.js';
import { runBadge, runLink, runList, runsHref } from './runs.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {Schemas['Run']} Run */
/** @typedef {import('../lib/text.js').Data} Data */

const dataCharactersMax = 2000;

/**
 * Sends one request, and throws unless it has taken effect, now or earlier.
 * @param {Data} topic
 * @param {Schemas['RunRequests']['requests'][number]} request
 */
async function change(topic, request) {
  const { results } = await post('/v1/queues/{topic}/runs', { topic }, { requests: [request] });
  const { result = '', detail } = results[0] ?? {};
  if (!['done', 'duplicate'].includes(result)) throw new Error(detail ?? `the result is ${result}`);
}

/** @param {string} text */
function parseData(text) {
  try {
    return JSON.parse(text.trim() || 'null', (_, value) => {
      if (!isRounded(value)) return value;
      throw new FieldError('data', 'a browser rounds so large a number; use chronos run signal');
    });
  } catch (error) {
    throw error instanceof SyntaxError ? new FieldError('data', 'the data is not JSON') : error;
  }
}

/**
 * @param {Data} topic
 * @param {string} id
 * @returns {import('../lib/dialog.js').Dialog}
 */
function signalDialog(topic, id) {
  // The key makes it safe to submit the dialog again after a lost response.
  const key = Array.from(crypto.getRandomValues(new Uint8Array(16)), hex).join('');
  const data = h('textarea', { name: 'data', rows: 4, class: 'code', spellcheck: 'false' });
  return {
    title: `Signal run ${printable(id)}`,
    body: [field('Name', input('name', { required: true })), field('Data', data, 'Optional JSON')],
    confirm: 'Send signal',
    async run(values) {
      const signal = { name: values('name'), data: parseData(values('data')) };
      await change(topic, { op: 'signal', id, ...signal, idempotency_key: key });
      return `Run ${id} has the signal.`;
    },
  };
}

/**
 * Returns the buttons for what the run's state allows.
 * @param {Data} topic
 * @param {Run} run
 */
function runButtons(topic, run) {
  const { id, state } = run;
  /**
   * @param {'cancel' | 'terminate' | 'delete'} op
   * @param {string} verb
   * @param {string} effect
   * @param {string} report
   */
  const confirmed = (op, verb, effect, report) => {
    const ask = act(() => ({
      title: `${verb} run ${printable(id)}?`,
      body: [h('p', {}, effect), op !== 'delete' && field('Reason', input('reason'), 'Optional')],
      confirm: `${verb} run`,
      danger: true,
      async run(values) {
        const reason = values('reason');
        await change(topic, { op, id, ...(reason && { reason }) });
        if (op === 'delete') go(runsHref(topic));
        return `Run ${id} ${report}.`;
      },
    }));
    return ui.button(`${verb} run`, ask, 'danger');
  };
  const retry = act(async () => {
    await change(topic, { op: 'retry', id });
    return `Run ${id} is ready for a worker.`;
  });
  const signal = act(() => signalDialog(topic, id));
  const isOpen = !hasEnded(run) && state !== 'unstarted';
  const cancels = 'The workflow stops at its next call, and its undos then run.';
  const terminates = 'The run ends at once, and none of its undos runs. This is final.';
  const deletes = 'All that the run has stored is lost, and its ID can start a new run.';
  return [
    state === 'stalled' && ui.button('Retry', retry, 'primary'),
    !hasEnded(run) && ui.button('Signal', signal),
    isOpen && !run.cancelled && confirmed('cancel', 'Cancel', cancels, 'is being cancelled'),
    isOpen && confirmed('terminate', 'Terminate', terminates, 'is terminated'),
    !isOpen && confirmed('delete', 'Delete', deletes, 'is deleted'),
  ];
}

/**
 * @param {Data} topic
 * @param {Run} run
 */
function details(topic, run) {
  const [[data], [cancellation]] = [ofKind(run, 'data'), ofKind(run, 'cancellation')];
  const json = (/** @type {unknown} */ value) =>
    value !== undefined && jsonText(value, dataCharactersMax);
  return ui.columns(
    ui.card(
      'Details',
      false,
      ui.facts({
        Workflow: run.workflow && userText(run.workflow),
        Version: run.version,
        Round: !!run.round && run.round,
        'Stalled children': !!run.stalled_children && run.stalled_children,
        Parent: run.parent && runLink(topic, run.parent),
        Started: run.started_ms && time(run.started_ms),
        Changed: time(run.changed_ms),
        Due: run.due_ms && time(run.due_ms),
        Expires: run.expires_ms && time(run.expires_ms),
      }),
    ),
    !!data &&
      ui.card(
        'Data',
        false,
        ui.facts({
          Argument: json(data.data),
          Progress: json(run.progress),
          Cancellation: json(cancellation?.data),
          Result: json(run.result),
        }),
      ),
  );
}

/** @type {import('../lib/page.js').Page} */
export async function runPage({ params: [topic = '', id = ''], query }) {
  /** @type {[Data, string][]} */
  const parents = [
    ['Queues', href(['queues'])],
    [topic, href(['queues', topic])],
    ['Runs', runsHref(topic)],
  ];
  try {
    const run = await get('/v1/queues/{topic}/run', { topic, id, values: true });
    const children =
      ofKind(run, 'children').length > 0 &&
      (await runList(topic, { parent: run.id }, query['cursor'] ?? '').catch(refusalOf));
    const cut = 'The run is far above its limits, so some of its values are left out.';
    const hasStopped = run.state === 'stalled' || run.state === 'failed';
    return {
      title: run.id,
      parents,
      badges: [runBadge(run), run.cancelled && !hasEnded(run) && ui.badge('Cancelling', 'warn')],
      actions: runButtons(topic, run),
      body: [
        !!run.reason &&
          ui.notice(
            hasStopped ? 'bad' : 'warn',
            'stall',
            hasStopped ? `The run has ${run.state}: ` : 'Retrying, because ',
            userText(run.reason, dataCharactersMax),
          ),
        run.values_cut && ui.notice('warn', 'cut', cut),
        details(topic, run),
        callsCard(run),
        undosCard(run),
        children && ui.card('Children', false, children),
        signalsCard(run),
      ],
      refreshMs: relaxed,
    };
  } catch (error) {
    if (!(error instanceof Problem) || error.kind !== 'unknown-run') throw error;
    const text = 'It has not started, has expired, or was deleted.';
    const body = h('div', { class: 'card' }, ui.message('The queue has no such run.', text));
    return { title: 'Run not in the queue', parents, body, refreshMs: relaxed };
  }
}
