// Reads and writes the page's state, which is in the URL's fragment: #/topics/orders?tab=configs

import { decodeSegment, encodeSegment } from './text.js';

/** @typedef {import('./text.js').Data} Data */
/** @typedef {Record<string, string | number | undefined>} Query */

/** The event with which an action asks for the current page to be loaded again. */
export const refreshEvent = 'chronos-refresh';

export function current() {
  const [, path = '', query = ''] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  return {
    path,
    segments: path.split('/').filter(Boolean).map(decodeSegment),
    query: Object.fromEntries(new URLSearchParams(query)),
  };
}

/**
 * Returns the link to a page. Empty query values are left out.
 * @param {readonly (Data | number)[]} segments
 * @param {Query} query
 */
export function href(segments, query = {}) {
  const path = segments.map((s) => encodeSegment(typeof s === 'number' ? String(s) : s)).join('/');
  const params = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined && value !== '') params.set(name, String(value));
  }
  return params.size > 0 ? `#/${path}?${params}` : `#/${path}`;
}

/**
 * Returns the link to the current page with some query values changed. A cursor belongs to one
 * filter, so the link starts at the first page unless changes has a cursor.
 * @param {Query} changes
 */
export function withQuery(changes) {
  const { segments, query } = current();
  return href(segments, { ...query, cursor: undefined, ...changes });
}

export function refresh() {
  window.dispatchEvent(new Event(refreshEvent));
}

/** @param {string} link */
export function go(link) {
  if (link === location.hash) refresh();
  else location.hash = link;
}

/**
 * Returns a query value as a whole number, or undefined if it is none.
 * @param {string | undefined} value
 */
export function integerOf(value) {
  return /^\d{1,16}$/.test(value ?? '') ? Number(value) : undefined;
}
