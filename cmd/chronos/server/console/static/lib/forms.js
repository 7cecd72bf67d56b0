// Form fields, and the forms that filter a list.

import { Problem, get, messageOf } from './api.js';
import { h, patch } from './dom.js';
import { current, go, href, withQuery } from './location.js';
import { FieldError, formOf, valuesOf } from './submit.js';
import { printable } from './text.js';
import { earliestTime, toInput, zone } from './time.js';
import { link, notice } from './widgets.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./dom.js').Props} Props */

/**
 * Labels a control.
 * @param {string} label
 * @param {HTMLElement} control
 * @param {Child} [hint]
 */
export function field(label, control, hint) {
  const hintID = `hint-${control.getAttribute('name')}`;
  if (hint) control.setAttribute('aria-describedby', hintID);
  return h(
    'div',
    { class: 'field' },
    h('label', {}, h('span', {}, label), control),
    hint && h('p', { id: hintID, class: 'hint' }, hint),
  );
}

/**
 * @param {string} name
 * @param {Props} props
 */
export function input(name, props = {}) {
  const plain = { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };
  return h('input', { name, ...plain, ...props });
}

/**
 * @param {string} name
 * @param {readonly (string | [value: string, label: string])[]} options
 * @param {string} [selected]
 * @param {Props} props
 */
export function select(name, options, selected, props = {}) {
  const pairs = options.map((one) => (typeof one === 'string' ? [one, one] : one));
  return h(
    'select',
    { name, ...props },
    pairs.map(([value, label]) => h('option', { value, selected: value === selected }, label)),
  );
}

/**
 * @param {string} label
 * @param {string} name
 * @param {boolean} checked
 */
export function checkbox(label, name, checked) {
  return h('label', { class: 'checkbox' }, h('input', { type: 'checkbox', name, checked }), label);
}

/**
 * Returns a field for a time in the reader's zone. Values gives it as Unix milliseconds.
 * @param {string} label
 * @param {string} name
 * @param {number} [ms]
 * @param {Props} props
 */
export function timeField(label, name, ms, props = {}) {
  const value = ms === undefined ? '' : toInput(ms);
  const step = value.includes('.') ? 'any' : 1;
  const range = {
    type: 'datetime-local',
    min: toInput(earliestTime),
    max: '9999-12-30T23:59',
    step,
  };
  return field(`${label} (${zone()})`, input(name, { ...range, value, 'data-ms': ms, ...props }));
}

/**
 * Returns a field that suggests the names of topics.
 * @param {string} [value]
 * @param {Props} props
 * @param {string} [hint]
 */
export function topicField(value, props = {}, hint) {
  const suggest = async (/** @type {Event} */ event) => {
    const control = /** @type {HTMLInputElement} */ (event.currentTarget);
    const search = control.value;
    // Suggestions are optional, and the page reports a lost connection by itself.
    const page = await get('/v1/topics', { search, limit: 20 }).catch(() => undefined);
    if (!page || !control.list || control.value !== search) return;
    patch(
      control.list,
      page.topics.map(({ topic }) => h('option', { value: topic })),
    );
  };
  const list = 'topic-names';
  const control = input('topic', { value, list, onfocus: suggest, oninput: suggest, ...props });
  const result = field('Topic', control, hint);
  result.append(h('datalist', { id: list, 'data-own': true }));
  return result;
}

/**
 * Returns a part of a form that applies to only some choices. For the others it is hidden and
 * disabled, so the reader never sees a field that is ignored.
 * @param {string} name of the field with the choice
 * @param {string} choices separated by spaces
 * @param {string} initial the choice with which the form starts
 * @param {Child[]} children
 */
export function only(name, choices, initial, ...children) {
  const hidden = !choices.split(' ').includes(initial);
  const props = { 'data-if': name, 'data-is': choices, hidden, disabled: hidden };
  return h('fieldset', props, ...children);
}

document.addEventListener('input', ({ target }) => {
  const { form, name, value } = /** @type {HTMLInputElement} */ (target);
  for (const part of form?.querySelectorAll('fieldset') ?? []) {
    if (part.dataset['if'] !== name) continue;
    part.hidden = part.disabled = !part.dataset['is']?.split(' ').includes(value);
  }
});

/**
 * Returns a form that puts its fields into the URL's query.
 * @param {string} label of the submit button
 * @param {Child[]} fields
 */
export function filters(label, ...fields) {
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const form = formOf(event);
    const values = valuesOf(form);
    const names = [...form.querySelectorAll('[name]')].map((e) => e.getAttribute('name') ?? '');
    go(withQuery(Object.fromEntries(names.map((name) => [name, values(name)]))));
  };
  const submit = h('button', { class: 'button' }, label);
  return h('form', { class: 'filters', 'data-key': 'filters', onsubmit }, ...fields, submit);
}

/**
 * Returns the notice for a filter that was refused, so that the reader can correct the filter. It
 * throws any other error.
 * @param {unknown} error
 */
export function refusedFilter(error) {
  if (!(error instanceof Problem) || ![400, 404].includes(error.status)) throw error;
  const clear = link(href(current().segments), 'Clear the filters');
  return notice('warn', 'refused', printable(messageOf(error), 500), ' ', clear);
}

/**
 * Returns the filter of a list that is searched by name.
 * @param {string | undefined} value
 * @param {Child[]} more
 */
export function searchFilter(value, ...more) {
  return filters('Search', field('Name', input('search', { type: 'search', value })), ...more);
}

/**
 * Splits the text of a field into pairs, one for each line that is not blank.
 * @param {import('./submit.js').Values} values
 * @param {string} field
 * @returns {[string, string][]}
 */
export function pairsOf(values, field) {
  const lines = values(field)
    .split('\n')
    .filter((line) => line.trim() !== '');
  return lines.map((line) => {
    const [, name, value] = /^\s*([^=:]+?)\s*[=:]\s*(.*?)\s*$/.exec(line) ?? [];
    if (name === undefined || value === undefined) {
      throw new FieldError(field, `the line "${printable(line)}" must have the form name=value`);
    }
    return [name, value];
  });
}
