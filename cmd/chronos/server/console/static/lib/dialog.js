// Confirms and runs the reader's actions, and reports their results.

import { messageOf } from './api.js';
import { find, h, patch } from './dom.js';
import { errorSlot, submitting } from './forms.js';
import { refresh } from './location.js';
import { printable } from './text.js';
import { button, notice } from './widgets.js';

/** @typedef {import('./dom.js').Child} Child */

/** How long a confirmation is shown. An error stays until it is dismissed or its page is left. */
const toastMs = 8000;

let toastTimer = 0;

/**
 * Reports the result of an action.
 * @param {string} message
 * @param {'good' | 'bad'} tone
 */
export function toast(message, tone = 'good') {
  const place = find('#toast');
  const dismiss = () => place.replaceChildren();
  const text = h('span', {}, printable(message, 1000));
  place.replaceChildren(notice(tone, 'toast', text, button('Dismiss', dismiss, 'small')));
  clearTimeout(toastTimer);
  if (tone === 'good') toastTimer = window.setTimeout(dismiss, toastMs);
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
 * Returns a click handler for an action that needs no confirmation.
 * @param {() => Promise<string | void>} action resolves to its report, if it has one
 */
export function act(action) {
  return async () => {
    const place = location.hash;
    try {
      const report = await action();
      if (report) toast(report);
    } catch (error) {
      toastFailure(error, place);
    }
    refresh();
  };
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
 * @property {(values: import('./forms.js').Values, progress: Progress) => Promise<string | void>} run
 *   resolves to its report, if it has one. If it fails, the dialog stays open and shows the error.
 */

/**
 * Opens a modal dialog.
 * @param {Dialog} options
 */
export function ask({ title, body, confirm, danger, run }) {
  closeDialogs(); // A double click asks twice if the question needs a request first.
  const place = location.hash;
  const status = h('p', { class: 'muted', role: 'status' });
  const dialog = h('dialog', { 'aria-label': title });
  /** @type {Progress} */
  const progress = { show: (text) => patch(status, text), isStopped: () => !dialog.open };
  const onsubmit = submitting(async (values) => {
    try {
      const report = await run(values, progress);
      dialog.close();
      if (report) toast(report);
    } catch (error) {
      if (dialog.open) throw error;
      toastFailure(error, place);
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
  dialog.append(h('form', { onsubmit }, h('h2', {}, title), body, errorSlot(), status, buttons));
  dialog.onclose = () => dialog.remove();
  document.body.append(dialog);
  dialog.showModal();
}

/** Closes the open dialogs, whose actions belong to a page that the reader has left. */
export function closeDialogs() {
  document.querySelectorAll('dialog').forEach((dialog) => dialog.close());
}
