// The configs of a topic, and the changes to them.

import { get, post } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { durationField, durationText, msOf } from '../lib/durations.js';
import { field, input } from '../lib/forms.js';
import { amount } from '../lib/known.js';
import { duration, size } from '../lib/numbers.js';
import { FieldError } from '../lib/submit.js';
import { userText } from '../lib/text.js';
import { dateTime } from '../lib/time.js';
import * as ui from '../lib/widgets.js';

/** @typedef {import('../lib/api.js').Schemas['TopicConfig']} Config */
/** @typedef {import('../lib/dialog.js').Dialog} Dialog */

const path = '/v1/topics/{topic}/configs';

/** In a config for a time, these stand for no limit, or for the value of another config. */
const words = ['-1', '-2', '9223372036854775807'];

/** @param {string} name */
const isTime = (name) => name.endsWith('.ms');

/**
 * Returns a config's value as Kafka writes it, which for a time is in milliseconds.
 * @param {string} name
 * @param {string} text
 * @param {string} field the name of the field that has the text
 */
export function configValue(name, text, field) {
  return isTime(name) && !words.includes(text) ? String(msOf(text, field)) : text;
}

/**
 * Validates a change. It returns the sentences that say what the change deletes, and its action.
 * @param {string} topic
 * @param {string} name
 * @param {string | null} value is null for the default
 */
async function prepare(topic, name, value) {
  const set = { [name]: value };
  const { deletes, losses = [] } = await post(path, { topic }, { set, dry_run: true });
  if (deletes) {
    const { before_ms: before, records_max: most } = deletes;
    const which =
      before === undefined ? 'oldest records' : `records from before ${dateTime(before)}`;
    losses.push(
      `The ${which} are deleted soon: ${amount(most, 'at most', 'record')} now, ` +
        'and more as time passes.',
    );
  }
  const run = async () => {
    await post(path, { topic }, { set });
    return value === null
      ? `${name} has its default again.`
      : `${name} is now ${inUnits({ name, value }) || value}.`;
  };
  const warning =
    losses.length > 0 && ui.notice('warn', 'loss', `${losses.join(' ')} This cannot be undone.`);
  return { warning, run };
}

/**
 * @param {string} topic
 * @param {Config} config
 * @returns {Dialog}
 */
function edit(topic, { name, value, description: hint }) {
  const isSpan = isTime(name) && /^\d{1,15}$/.test(value ?? '');
  const props = { value: isSpan ? durationText(Number(value)) : (value ?? ''), class: 'code' };
  return {
    title: `Edit ${name}`,
    body: isTime(name)
      ? durationField('Value', 'value', props, {
          hint: [hint?.replace(/,? in milliseconds/, ''), ' Write it as 90s, 12h or 7d.'],
          words,
        })
      : field('Value', input('value', props), hint),
    confirm: 'Save',
    async run({ changes: { value: text } }) {
      if (text === undefined) return 'Nothing was changed.';
      const wanted = configValue(name, `${text}`, 'value');
      const { warning, run } = await prepare(topic, name, wanted).catch((error) => {
        throw error.status === 400 ? new FieldError('value', error.message) : error;
      });
      if (!warning) return run();
      const title = `Set ${name} to ${inUnits({ name, value: wanted }) || wanted}?`;
      return { title, body: warning, confirm: 'Save and delete', danger: true, run };
    },
  };
}

/**
 * @param {string} topic
 * @param {Config} config
 * @returns {Promise<Dialog>}
 */
async function reset(topic, { name, value }) {
  const { warning, run } = await prepare(topic, name, null);
  const effect = [
    "The topic will use the server's default in place of ",
    userText(value ?? ''),
    '.',
  ];
  return {
    title: `Reset ${name}?`,
    body: [h('p', {}, effect), warning],
    confirm: 'Reset',
    danger: !!warning,
    run,
  };
}

/**
 * @param {string} topic
 * @param {Config} config
 */
function configButtons(topic, config) {
  const [onReset, onEdit] = [act(() => reset(topic, config)), act(() => edit(topic, config))];
  return ui.row(
    !config.is_default && ui.button('Reset', onReset, 'small', `Reset ${config.name}`),
    ui.button('Edit', onEdit, 'small', `Edit ${config.name}`),
  );
}

/**
 * Returns a large number of milliseconds or bytes in a readable unit.
 * @param {Pick<Config, 'name' | 'value'>} config
 */
function inUnits({ name, value }) {
  const n = Number(value);
  if (!(n >= 1000 && Number.isSafeInteger(n))) return false;
  return isTime(name) ? duration(n) : name.endsWith('.bytes') && size(n);
}

/** @param {string} topic */
export async function configList(topic) {
  const { configs } = await get(path, { topic });
  configs.sort((a, b) => Number(a.is_default) - Number(b.is_default) || (a.name < b.name ? -1 : 1));
  return ui.table(configs, (c) => c.name, [
    ['Name', (c) => ui.stacked(h('code', {}, c.name), c.description), 'widest'],
    ['Value', (c) => ui.stacked(userText(c.value ?? undefined), inUnits(c))],
    ['Source', (c) => (c.is_default ? ui.muted('Default') : ui.badge('This topic', 'info'))],
    ['Actions', (c) => (c.read_only ? ui.muted('Read-only') : configButtons(topic, c)), 'actions'],
  ]);
}
