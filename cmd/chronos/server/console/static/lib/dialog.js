// Confirms and runs the reader's actions, and reports their results.

import { Problem, messageOf } from './api.js';
import { find, h, patch } from './dom.js';
import { refresh } from './location.js';
import { errorSlot, showRefusal, submitting } from './submit.js';
import { printable } from './text.js';
import { button, notice } from './widgets.js';

/** @typedef {import('./dom.js').Child} Child */

/** How long a confirmation is shown. An error stays until it is dismissed or its page is left. */
const toastMs = 8000;

let toastTimer = 0;

export const dismissToast = () => find('#toast').replaceChildren();

/**
 * Reports the result of an action.
 * @param {string} message
 * @param {'good' | 'bad'} tone
 */
export function toast(message, tone = 'good') {
  const text = h('span', {}, printable(message, 1000));
  find('#toast').replaceChildren(
    notice(tone, 'toast', text, button('Dismiss', dismissToast, 'small')),
  );
  clearTimeout(toastTimer);
  if (tone === 'good') toastTimer = window.setTimeout(dismissToast, toastMs);
}

/**
 * Reports a failed action. If the reader has moved on, silence would look like success.
 * @param {unknown} error
 * @param {string} place the URL's fragment when the action began
 */
function toastFailure(error, place) {
  const origin = location.hash === place ? '' : 'Your action on an earlier page has failed. ';
  toast(origin + messageOf(error), 'bad');
}

/** Removes the error of a page that the reader has left. A success may lead to the new page. */
export function dismissFailure() {
  document.querySelector('#toast .bad')?.remove();
}

/**
 * What a long action knows about its dialog.
 * @typedef {object} Progress
 * @property {(text: string) => void} show
 * @property {() => boolean} isStopped whether the reader has closed the dialog
 */

/**
 * @typedef {object} Dialog
 * @property {string} title
 * @property {Child} body
 * @property {string} confirm the label of the button that runs the action
 * @property {boolean} [danger]
 * @property {(values: import('./submit.js').Values, progress: Progress) => Promise<Outcome>} run
 *   If it fails, the dialog stays open and shows the error.
 */

/** @typedef {string | Dialog | void} Outcome the report of an action, or its question */

/**
 * Returns the click handler for an action. It runs once at a time. If the action asks a question
 * and the server then finds its preview stale, the action runs again for a new question.
 * @param {() => Outcome | Promise<Outcome>} action
 */
export function act(action) {
  return async (/** @type {Event} */ event) => {
    const { dataset } = /** @type {HTMLElement} */ (event.currentTarget);
    if (dataset['busy'] !== undefined) return;
    dataset['busy'] = '';
    const place = location.hash;
    try {
      const outcome = await action();
      if (typeof outcome === 'object')
        return void (location.hash === place && ask(outcome, action));
      if (outcome) toast(outcome);
    } catch (error) {
      toastFailure(error, place);
    } finally {
      delete dataset['busy'];
    }
    refresh();
  };
}

/**
 * Opens a modal dialog in place of any other, and returns its form.
 * @param {Dialog} options
 * @param {(progress: Progress) => Outcome | Promise<Outcome>} again makes the dialog anew
 */
function ask({ title, body, confirm, danger, run }, again) {
  closeDialogs();
  const place = location.hash;
  const status = h('p', { class: 'muted', role: 'status' });
  const dialog = h('dialog', { 'aria-label': title });
  /** @type {Progress} */
  const progress = { show: (text) => patch(status, text), isStopped: () => !dialog.open };
  const onsubmit = submitting(async (values) => {
    try {
      const outcome = await run(values, progress);
      if (typeof outcome !== 'object') {
        dialog.close();
        if (outcome) toast(outcome);
      } else if (dialog.open) {
        ask(outcome, (next) => run(values, next));
      }
    } catch (error) {
      if (!dialog.open) return toastFailure(error, place);
      const isStale = error instanceof Problem && error.kind === 'stale-preview';
      const renewed = isStale && (await again(progress));
      if (typeof renewed !== 'object' || !dialog.open) throw error;
      showRefusal(ask(renewed, again), error);
    } finally {
      refresh();
    }
  });
  const buttons = h(
    'div',
    { class: 'dialog-buttons' },
    button('Close', () => dialog.close()),
    h('button', { class: `button ${danger ? 'destroy' : 'primary'}` }, confirm),
  );
  const form = h('form', { onsubmit }, h('h2', {}, title), body, errorSlot(), status, buttons);
  dialog.append(form);
  dialog.onclose = () => dialog.remove();
  document.body.append(dialog);
  dialog.showModal();
  return form;
}

/** A second click belongs to the first if it is at most this late and this far away. */
const [doubleClickMs, doubleClickPixels] = [500, 8];

/**
 * Keeps the second click of a double click from all buttons. By then, another row or a dialog's
 * button may be under the pointer.
 * @param {MouseEvent} click
 */
export function ignoreSecondClick({ target, detail, x, y }) {
  const isByPointer = detail > 0;
  if (!isByPointer || !(target instanceof Element) || !target.closest('button')) return;
  const end = () => {
    clearTimeout(timer);
    document.onpointermove = null;
    document.body.classList.remove('settling');
  };
  const timer = setTimeout(end, doubleClickMs);
  document.onpointermove = (to) => {
    if (Math.hypot(to.x - x, to.y - y) > doubleClickPixels) end();
  };
  document.body.classList.add('settling');
}

/** Closes the open dialogs, whose actions belong to a page that the reader has left. */
export function closeDialogs() {
  document.querySelectorAll('dialog').forEach((dialog) => dialog.close());
}
