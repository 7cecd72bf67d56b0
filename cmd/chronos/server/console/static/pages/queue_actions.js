// The changes to a whole share group: pause, redrive and limits.

import { get, post } from '../lib/api.js';
import { act, ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { checkbox, field, input } from '../lib/forms.js';
import { count, plural } from '../lib/numbers.js';
import { printable } from '../lib/text.js';
import { button, columns } from '../lib/widgets.js';

/** @typedef {import('../lib/text.js').Data} Data */
/** @typedef {import('../lib/api.js').Schemas['ShareLimits']} Limits */

/** A redrive processes this many dead letters in one request. */
export const redriveBatchSize = 500;

/**
 * @param {Data} group
 * @param {boolean} isPaused
 */
export function pauseButton(group, isPaused) {
  const resume = act(async () => {
    await post('/v1/shares/{group}/resume', { group });
    return 'The queue has resumed.';
  });
  const pause = () =>
    ask({
      title: 'Pause this queue?',
      body: h('p', {}, 'Running jobs can finish, but workers get no new jobs until you resume.'),
      confirm: 'Pause queue',
      async run() {
        await post('/v1/shares/{group}/pause', { group });
        return 'The queue is paused.';
      },
    });
  return isPaused ? button('Resume queue', resume, 'primary') : button('Pause queue', pause);
}

/** @param {Data} group */
export async function redrive(group) {
  const path = '/v1/shares/{group}/redrive';
  // Without until, a job that fails again at once would be redriven forever.
  const { until } = await post(path, { group }, { dry_run: true });
  const { jobs } = await get('/v1/shares/{group}', { group });
  const dead =
    jobs?.dead === undefined
      ? 'all dead jobs'
      : `${jobs.dead_is_estimate ? 'about ' : ''}${plural(jobs.dead, 'dead job')}`;
  ask({
    title: `Redrive ${dead}?`,
    body: h(
      'p',
      {},
      'This retries all dead jobs. Each returns to the end of its topic, and gets all its attempts again.',
    ),
    confirm: `Redrive ${dead}`,
    async run(_, progress) {
      let [sent, lost, left, stayed] = [0, 0, 0, ''];
      do {
        const step = await post(path, { group }, { until, limit: redriveBatchSize });
        [sent, lost, left] = [sent + step.sent, lost + step.lost, step.left];
        if (step.unreachable) stayed = ` Not sent: ${count(step.unreachable)}. ${step.note}`;
        progress.show(`Redrove ${plural(sent, 'job')} so far. Close stops the redrive.`);
      } while (left > 0 && !progress.isStopped());
      return [
        `Redrove ${plural(sent, 'job')}.`,
        lost > 0 ? ` ${count(lost)} could not be sent, because their records no longer exist.` : '',
        stayed,
        left > 0 ? ' The redrive was stopped before it reached the others.' : '',
      ].join('');
    },
  });
}

/** @param {Data} group */
export function redriveButton(group) {
  return button(
    'Redrive dead jobs',
    act(() => redrive(group)),
  );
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
    if (!topic) throw new Error(`the priority "${printable(entry)}" must be TOPIC or TOPIC:WEIGHT`);
    return weight ? { topic, weight: Number(weight) } : { topic };
  });
}

/** @param {Data} group */
async function editLimits(group) {
  const { limits } = await get('/v1/shares/{group}/limits', { group });
  const rate = (/** @type {string} */ name, /** @type {string | undefined} */ value) =>
    input(name, { value: value === '0' ? '' : value, placeholder: 'No limit' });
  const atOnce = (/** @type {string} */ name, /** @type {number | undefined} */ value) =>
    input(name, { value: value || '', placeholder: 'No limit', type: 'number', min: 0 });
  ask({
    title: 'Edit the limits',
    body: [
      columns(
        field('Rate', rate('rate', limits.rate_limit), 'Such as 100/s, 30/min or 100/10s.'),
        field(
          'Jobs at once',
          atOnce('concurrency', limits.concurrency_limit),
          'For all workers together.',
        ),
        field('Rate for each key', rate('key_rate', limits.key_rate_limit)),
        field('Jobs at once for each key', atOnce('key_concurrency', limits.key_concurrency_limit)),
      ),
      field(
        'Priorities',
        input('priorities', { value: prioritiesOf(limits), placeholder: 'None' }),
        'Topics in strict order (urgent, bulk), or with weights (urgent:3, bulk:1).',
      ),
      checkbox('Run one job at a time for each key', 'ordering', limits.key_ordering),
      checkbox('Let the keys take turns', 'fairness', limits.key_fairness ?? false),
      checkbox('Let a rate catch up after an idle time', 'burst', limits.rate_burst ?? true),
    ],
    confirm: 'Save',
    async run(values) {
      const changed = {
        rate_limit: values('rate').trim() || '0',
        concurrency_limit: Number(values('concurrency')),
        priorities: parsePriorities(values('priorities')),
        key_ordering: values('ordering') !== '',
        key_rate_limit: values('key_rate').trim() || '0',
        key_concurrency_limit: Number(values('key_concurrency')),
        key_fairness: values('fairness') !== '',
        rate_burst: values('burst') !== '',
      };
      const { warnings = [] } = await post('/v1/shares/{group}/limits', { group }, changed);
      return ['The limits are saved.', ...warnings.map((text) => `Warning: ${text}.`)].join(' ');
    },
  });
}

/** @param {Data} group */
export function limitsButton(group) {
  return button(
    'Edit limits',
    act(() => editLimits(group)),
    'small',
  );
}
