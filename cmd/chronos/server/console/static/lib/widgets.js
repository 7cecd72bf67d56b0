// The parts that pages are made of.

import { h } from './dom.js';
import { icon } from './icons.js';
import { boundOf } from './known.js';
import { current, withQuery } from './location.js';
import { count } from './numbers.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {'good' | 'warn' | 'bad' | 'info' | 'plain'} Tone */

/**
 * @param {string} href
 * @param {Child[]} children
 */
export const link = (href, ...children) => h('a', { href }, ...children);

/** @param {Child[]} children */
export const muted = (...children) => h('span', { class: 'muted' }, ...children);

/**
 * @param {Child} label
 * @param {(event: Event) => void} onclick
 * @param {'' | 'primary' | 'danger' | 'small' | 'small danger'} style
 * @param {string} [name] the full name for screen readers, if several buttons have the same label
 */
export function button(label, onclick, style = '', name) {
  const props = { type: 'button', class: `button ${style}`, onclick, 'aria-label': name };
  return h('button', props, label);
}

/**
 * @param {Child} label
 * @param {string} href
 * @param {'' | 'primary' | 'small'} style
 */
export function linkButton(label, href, style = '') {
  return h('a', { href, class: `button ${style}` }, label);
}

/** @param {Child[]} children */
export const row = (...children) => h('div', { class: 'row' }, ...children);

/**
 * @param {Child} label
 * @param {Tone} tone
 */
export const badge = (label, tone = 'plain') => h('span', { class: `badge ${tone}` }, label);

/**
 * Shows a count that needs attention unless it is 0.
 * @param {number | undefined} n
 * @param {Tone} tone
 * @param {string} text
 */
export const flagged = (n, tone, text = count(n)) => (n ? badge(text, tone) : muted(text));

/**
 * @param {string} title
 * @param {Child} aside is shown beside the title
 * @param {Child[]} children
 */
export function card(title, aside, ...children) {
  const heading = h('div', { class: 'card-head' }, h('h2', {}, title), aside);
  return h('section', { class: 'card', 'data-key': title }, heading, ...children);
}

/** @param {Child[]} children */
export const padded = (...children) => h('div', { class: 'padded' }, ...children);

/** @param {Child[]} children */
export const columns = (...children) => h('div', { class: 'columns' }, ...children);

/**
 * @param {Tone} tone
 * @param {string} key identifies the notice among its siblings
 * @param {Child[]} children
 */
export function notice(tone, key, ...children) {
  const body = h('div', {}, ...children);
  const props = { class: `notice ${tone}`, 'data-key': key };
  return h('div', props, icon(tone === 'good' ? 'ok' : 'warning'), body);
}

/** @param {string[]} [texts] the warnings of a response */
export const warnings = (texts = []) =>
  texts.map((text) => notice('warn', text, `Warning: ${text}.`));

/** @param {string[]} names of at least one partition */
function offlineText(names) {
  return `Partition ${names[0]} ${names.length > 1 ? 'and others are' : 'is'} offline`;
}

/**
 * Says that a response lacks the data of some brokers or partitions.
 * @param {import('./known.js').Source} response
 */
export function partial({ unreachable = [], offline = [], lagging = false }) {
  if (offline.length > 0) {
    return notice('warn', 'partial', `${offlineText(offline)}, so this page is incomplete.`);
  }
  if (lagging && unreachable.length === 0) {
    return notice('warn', 'partial', 'A schedule index is behind, so this page may be outdated.');
  }
  const brokers = `${unreachable.length > 1 ? 'Brokers' : 'Broker'} ${unreachable.join(', ')}`;
  const text = `${brokers} did not respond, so this page may be incomplete.`;
  return unreachable.length > 0 && notice('warn', 'partial', text);
}

/**
 * Shows a row of headline figures.
 * @param {({label: string, value: Child, note?: Child, tone?: Tone | false} | false | undefined)[]} all
 */
export function figures(all) {
  const items = all.flatMap((one) => one || []);
  return h(
    'dl',
    { class: 'figures', 'data-key': 'figures' },
    items.map(({ label, value, note, tone }) =>
      h(
        'div',
        { class: tone || undefined },
        h('dt', {}, label),
        h('dd', {}, h('strong', {}, value), ' ', muted(note)),
      ),
    ),
  );
}

/**
 * Shows named values. It leaves out those that are false or undefined.
 * @param {Record<string, Child>} values
 */
export function facts(values) {
  const present = Object.entries(values).filter(([, v]) => v !== undefined && v !== false);
  return h(
    'dl',
    { class: 'facts' },
    present.map(([name, value]) => h('div', {}, h('dt', {}, name), h('dd', {}, value))),
  );
}

/**
 * Fills a card with a message, and the commands to try.
 * @param {string} title
 * @param {Child} [text]
 * @param {string[]} commands
 */
export function message(title, text, ...commands) {
  return h(
    'div',
    { class: 'empty' },
    h('p', {}, h('strong', {}, title)),
    text && h('p', { class: 'muted' }, text),
    commands.length > 0 && h('pre', {}, commands.join('\n')),
  );
}

/**
 * Says that a list is empty, unless its response is incomplete.
 * @param {import('./known.js').Source} source
 * @param {Parameters<typeof message>} content
 */
export function empty(source, ...content) {
  if (boundOf(source) === 'exactly') return message(...content);
  return message('This is unknown at the moment.', 'A part of the data cannot be read.');
}

/**
 * Shows a fraction as a bar. The number must also be on the page as text.
 * @param {number} fraction
 * @param {Tone} tone
 */
export function bar(fraction, tone = 'info') {
  const style = `width: ${Math.min(100, 100 * fraction || 0).toFixed(1)}%`;
  return h('span', { class: `bar ${tone}` }, fraction > 0 && h('span', { style }));
}

/**
 * Shows how much of a limit is used.
 * @param {number} fraction
 */
export function usage(fraction) {
  return bar(fraction, fraction >= 0.9 ? 'bad' : fraction >= 0.75 ? 'warn' : 'info');
}

/**
 * @template Row
 * @typedef {[title: string, cell: (row: Row) => Child, style?: 'number' | 'wide' | 'widest' | 'actions']} Column
 */

/**
 * Shows a table, whose rows become blocks on a narrow screen.
 * @template Row
 * @param {readonly Row[]} rows
 * @param {(row: Row) => string | number} keyOf
 * @param {(Column<Row> | false)[]} all
 */
export function table(rows, keyOf, all) {
  const shown = all.filter((column) => column !== false);
  const head = shown.map(([title, , style]) =>
    h(
      'th',
      { scope: 'col', class: style },
      style === 'actions' ? h('span', { class: 'unseen' }, title) : title,
    ),
  );
  const body = rows.map((one) =>
    h(
      'tr',
      { 'data-key': keyOf(one) },
      shown.map(([title, cell, style]) =>
        h('td', { class: style, 'data-label': title }, h('div', {}, cell(one))),
      ),
    ),
  );
  return h('table', {}, h('thead', {}, h('tr', {}, head)), h('tbody', {}, body));
}

/**
 * Shows the links to the first and the next page of a list.
 * @param {string | undefined} next the cursor of the next page
 */
export function pager(next) {
  const isFirst = !current().query['cursor'];
  if (isFirst && !next) return false;
  // The keys keep the focus on the link that the reader has used.
  const to = (/** @type {string | undefined} */ cursor, /** @type {Child[]} */ ...label) => {
    const key = cursor ? 'next' : 'first';
    return h('a', { href: withQuery({ cursor }), class: 'button small', 'data-key': key }, label);
  };
  return h(
    'div',
    { class: 'pager', 'data-key': 'pager' },
    !isFirst && to(undefined, 'First page'),
    next && to(next, 'Next page', icon('right')),
  );
}

/**
 * Shows links of which one is selected.
 * @param {string} label
 * @param {[label: Child, href: string, isSelected: boolean][]} choices
 * @param {'tabs' | 'segments'} style
 */
export function choice(label, choices, style = 'segments') {
  return h(
    'nav',
    { class: style, 'aria-label': label, 'data-key': label },
    choices.map(([text, href, isSelected]) =>
      h('a', { href, 'aria-current': isSelected && 'true' }, text),
    ),
  );
}

/**
 * Shows a number beside its bar.
 * @param {Child} text
 * @param {Child} drawing
 */
export function measured(text, drawing) {
  return h('span', { class: 'measured' }, h('span', {}, text), drawing);
}

/**
 * Shows a value with a smaller note below it.
 * @param {Child} value
 * @param {Child} note
 */
export function stacked(value, note) {
  return h('span', { class: 'stacked' }, h('span', {}, value), ' ', muted(note));
}

/**
 * Shows items one below the other.
 * @param {Child[]} items
 */
export function lines(items) {
  return h(
    'ul',
    { class: 'lines' },
    items.map((item) => h('li', {}, item)),
  );
}
