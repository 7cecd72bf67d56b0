// The ways to the history of a schedule ID: the search box of every page, and links.

import { h } from '../lib/dom.js';
import { field, input } from '../lib/forms.js';
import { icon } from '../lib/icons.js';
import { go, href } from '../lib/location.js';
import { formOf, valuesOf } from '../lib/submit.js';
import { base64Of, userText } from '../lib/text.js';
import * as ui from '../lib/widgets.js';

/** @typedef {import('../lib/text.js').Data} Data */

/**
 * The ID is in the query, because a browser would resolve the path segments . and ..
 * @param {Data} id
 * @param {string} [topic]
 */
export function historyHref(id, topic) {
  const named = typeof id === 'string' ? { id } : { id_base64: base64Of(id) };
  return href(['history'], { ...named, topic });
}

/**
 * Shows a schedule ID with a link to its history.
 * @param {Data | undefined} id
 * @param {string} topic
 */
export function idWithHistory(id, topic) {
  return ui.row(userText(id, 1000), id && ui.link(historyHref(id, topic), 'Show history'));
}

export function historySearch() {
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const form = formOf(event);
    go(historyHref(valuesOf(form)('sought')));
    form.reset();
  };
  const control = input('sought', { placeholder: 'Schedule ID of a job', enterkeyhint: 'search' });
  return h(
    'form',
    { class: 'lookup', role: 'search', onsubmit },
    field('What happened to…', control),
    h('button', { class: 'button', 'aria-label': 'Look up the ID' }, icon('search')),
  );
}
