// Reads a form, submits it once at a time, and shows a refusal at the field that has caused it.

import { Problem, messageOf } from './api.js';
import { find, h } from './dom.js';
import { printable } from './text.js';
import { fromInput } from './time.js';
import { notice } from './widgets.js';

/** @typedef {Record<string, string | number | boolean>} Changes */
/**
 * Returns the text of a form's field, or "" if there is no such field. The property changes has the
 * fields that the reader has changed, as JSON for a request.
 * @typedef {((name: string) => string) & {changes: Changes}} Values
 */

/** A field that cannot be obeyed. */
export class FieldError extends Error {
  /**
   * @param {string} field its name
   * @param {string} reason
   */
  constructor(field, reason) {
    super(reason);
    this.field = field;
  }
}

/** @param {Event} event */
export const formOf = (event) => /** @type {HTMLFormElement} */ (event.currentTarget);

/** @param {HTMLFormElement} form */
const inputsOf = (form) => [...form.querySelectorAll('input')].filter((e) => e.matches(':enabled'));

/**
 * An emptied field has the value of its data-empty, and an emptied number is 0.
 * @param {HTMLInputElement} control
 * @returns {[string, Changes[string]][]}
 */
function changeOf({ name, type, value, defaultValue, checked, defaultChecked, dataset }) {
  if (type === 'checkbox') return checked === defaultChecked ? [] : [[name, checked]];
  const text = value.trim();
  if (text === defaultValue) return [];
  return [[name, type === 'number' ? Number(text) : text || (dataset['empty'] ?? '')]];
}

/**
 * @param {HTMLFormElement} form
 * @returns {Values}
 */
export function valuesOf(form) {
  const data = new FormData(form);
  const valueOf = (/** @type {string} */ name) => {
    const control = form.elements.namedItem(name);
    const value = String(data.get(name) ?? '');
    // FormData may change the line ends of a text area.
    if (control instanceof HTMLTextAreaElement) return control.value;
    if (!(control instanceof HTMLInputElement) || control.type !== 'datetime-local') return value;
    // An unchanged field keeps its time, even in the hour that repeats when the clocks go back.
    const isUnchanged = fromInput(value) === fromInput(control.defaultValue);
    return (isUnchanged && control.dataset['ms']) || String(fromInput(value) ?? '');
  };
  return Object.assign(valueOf, { changes: Object.fromEntries(inputsOf(form).flatMap(changeOf)) });
}

/**
 * Returns the field that an error is about. The server names a field first, or quotes its value.
 * @param {HTMLFormElement} form
 * @param {unknown} error
 */
function culpritOf(form, error) {
  if (error instanceof FieldError) return form.querySelector(`[name="${error.field}"]`);
  if (!(error instanceof Problem) || error.status !== 400) return undefined;
  const typed = inputsOf(form).filter((e) => e.type !== 'password' && changeOf(e).length > 0);
  const [subject] = /^\w+/.exec(error.message.replace(/^schedule\./, '')) ?? [];
  const quoted = typed.filter(({ value }) => error.message.includes(`"${value.trim()}"`));
  return (
    typed.find(({ name }) => name === subject) ?? (quoted.length === 1 ? quoted[0] : undefined)
  );
}

/** Returns the place for an error that belongs to no field. */
export const errorSlot = () => h('div', { class: 'error-slot', 'data-own': true });

/**
 * @param {HTMLFormElement} form
 * @param {unknown} error
 */
export function showRefusal(form, error) {
  const text = notice('bad', 'error', printable(messageOf(error), 1000));
  const refusal = h('div', { id: 'refusal', role: 'alert' }, text);
  const control = culpritOf(form, error);
  (control?.closest('.field') ?? find('.error-slot', form)).append(refusal);
  if (control instanceof HTMLElement) {
    control.ariaInvalid = 'true';
    control.setAttribute('aria-errormessage', refusal.id);
    control.focus();
  }
  refusal.scrollIntoView({ block: 'nearest' });
}

/**
 * Returns a submit handler that runs an action once at a time. The form needs an errorSlot.
 * @param {(values: Values) => Promise<void>} action
 */
export function submitting(action) {
  return async (/** @type {Event} */ event) => {
    event.preventDefault();
    const form = formOf(event);
    // A form that has led to another page stays visible until that page has loaded.
    if (form.closest('[aria-busy="true"]')) return;
    form.ariaBusy = 'true';
    document.getElementById('refusal')?.remove();
    for (const control of form.querySelectorAll('[aria-invalid]')) control.ariaInvalid = null;
    try {
      // A field checks its own text through its property oncheck.
      for (const control of inputsOf(form)) Reflect.get(control, 'oncheck')?.(control);
      await action(valuesOf(form));
    } catch (error) {
      showRefusal(form, error);
    } finally {
      form.ariaBusy = null;
    }
  };
}
