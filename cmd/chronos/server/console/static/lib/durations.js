// The field for a duration. It refuses a number without a unit, and shows what its text means.

import { find, h, patch } from './dom.js';
import { field, input } from './forms.js';
import { day, duration, hour, minute, second } from './numbers.js';
import { FieldError } from './submit.js';
import { printable } from './text.js';

/** The largest comes first. */
const units = { d: day, h: hour, m: minute, min: minute, s: second, ms: 1 };

/** @param {string} text */
function parse(text) {
  const part = /(\d+(?:\.\d+)?) *(ms|min|[dhms]) */g;
  if (text !== '0' && (text === '' || text.replace(part, '') !== '')) return undefined;
  const lengths = [...text.matchAll(part)].map(
    ([, n, unit = '']) => Number(n) * Reflect.get(units, unit),
  );
  return Math.ceil(lengths.reduce((total, ms) => total + ms, 0));
}

/**
 * Returns the milliseconds of a duration such as 90s or 1h30m.
 * @param {string} text
 * @param {string} name of the field that has the text
 */
export function msOf(text, name) {
  const ms = parse(text.trim());
  if (ms !== undefined && Number.isSafeInteger(ms)) return ms;
  const shown = printable(text.trim(), 40);
  const reason = /^\d+(\.\d+)?$/.test(shown)
    ? `${shown} has no unit; write one, as in ${shown}s, ${shown}m, ${shown}h or ${shown}d`
    : ms === undefined
      ? `"${shown}" is not a duration; write one with the units ms, s, m, h or d, as in 1h30m`
      : `"${shown}" is too long`;
  throw new FieldError(name, reason);
}

/**
 * Reverses msOf.
 * @param {number} ms
 */
export function durationText(ms) {
  const [unit, length] = Object.entries(units).find(([, length]) => ms % length === 0) ?? ['ms', 1];
  return ms === 0 ? '0s' : `${ms / length}${unit}`;
}

/**
 * @typedef {object} Options
 * @property {import('./dom.js').Child} [hint]
 * @property {string[]} [words] are valid too, such as "forever"
 * @property {(ms: number) => string} [meaning] says what follows from a duration
 */

/**
 * @param {string} label
 * @param {string} name
 * @param {import('./dom.js').Props} props
 * @param {Options} options
 */
export function durationField(label, name, props = {}, { hint, words = [], meaning } = {}) {
  const oncheck = (/** @type {HTMLInputElement} */ { value, defaultValue }) => {
    if (!['', defaultValue, ...words].includes(value.trim())) msOf(value, name);
  };
  const oninput = (/** @type {Event} */ event) => {
    const control = /** @type {HTMLInputElement} */ (event.currentTarget);
    const ms = parse(control.value.trim());
    const text = ms !== undefined && (meaning ? meaning(ms) : `That is ${duration(ms)}.`);
    patch(find('.meaning', control.closest('.field') ?? document), text);
  };
  const result = field(label, input(name, { ...props, oncheck, oninput }), hint);
  result.append(h('p', { class: 'meaning', 'aria-live': 'polite' }));
  return result;
}
