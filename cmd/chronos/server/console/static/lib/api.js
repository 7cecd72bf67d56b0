// Calls the /v1 API. The types of the paths and responses are generated from openapi.yaml.

import { encodeSegment, hex } from './text.js';
import { setServerTime } from './time.js';

/** @typedef {import('chronos-api').components['schemas']} Schemas */
/** @typedef {import('chronos-api').paths} Paths */
/**
 * The values of a path's {placeholders}. The others form the query, unless they are empty.
 * @typedef {Record<string, import('./text.js').Data | number | boolean | undefined>} Params
 */
/**
 * @template Operation
 * @typedef {Operation extends {responses: {200: {content: {'application/json': infer Body}}}}
 *   ? Body : never} ResponseOf
 */

/** A request may wait this long. The server's own timeout is shorter. */
const timeoutMs = 30_000;

/**
 * Says what the server does with an Authorization header that the browser or a proxy has added.
 * @type {'inherit' | 'none'}
 */
let authorization = 'inherit';

/** A request that the server has refused or could not complete. */
export class Problem extends Error {
  /**
   * @param {number} status is 0 if the server did not respond
   * @param {string} kind is the last word of the problem's type
   * @param {string} detail
   */
  constructor(status, kind, detail) {
    super(detail);
    this.status = status;
    this.kind = kind;
  }
}

/**
 * Returns the text of an error for the reader.
 * @param {unknown} error
 */
export function messageOf(error) {
  const message = error instanceof Error ? error.message : String(error);
  const sentence = message.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase());
  return /[.!?]$/.test(sentence) ? sentence : `${sentence}.`;
}

/**
 * Appends the warnings of a response to the report of an action.
 * @param {string} report
 * @param {{warnings?: string[]}} response
 */
export const withWarnings = (report, { warnings = [] }) =>
  [report, ...warnings.map((text) => `Warning: ${text.replace(/\.$/, '')}.`)].join(' ');

/**
 * Returns a relative URL, so that the console works behind a proxy's path prefix.
 * @param {string} path
 * @param {Params} params
 */
function urlOf(path, params) {
  const rest = { ...params };
  const filled = path.slice(1).replace(/\{(\w+)\}/g, (_, name) => {
    const value = rest[name] ?? '';
    delete rest[name];
    const segment = encodeSegment(value instanceof Uint8Array ? value : String(value));
    // The browser would resolve such a segment, and send the request to another route.
    if (/^\.{0,2}$/.test(segment)) {
      const detail = `a browser cannot request the name "${segment}"; use the chronos command`;
      throw new Problem(400, 'invalid', detail);
    }
    return segment;
  });
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(rest)) {
    if (value !== undefined && value !== '') query.set(name, String(value));
  }
  return query.size > 0 ? `${filled}?${query}` : filled;
}

/**
 * @param {string} method
 * @param {string} url
 * @param {unknown} [body]
 * @param {Record<string, string>} [headers]
 */
async function request(method, url, body, headers) {
  const outcome = method === 'GET' ? '' : ', so the change may or may not have been made';
  const unreachable = () => new Problem(0, 'unreachable', `the server did not respond${outcome}`);
  const response = await fetch(url, {
    method,
    headers: {
      'Chronos-Session': '1',
      'Chronos-Authorization': authorization,
      ...(body === undefined ? {} : { 'Content-Type': 'application/json' }),
      ...headers,
    },
    body: body === undefined ? null : JSON.stringify(body),
    signal: AbortSignal.timeout(timeoutMs),
  }).catch(() => Promise.reject(unreachable()));
  const serverTime = Number(response.headers.get('Chronos-Time-Ms'));
  if (serverTime > 0) setServerTime(serverTime);
  const json = await response.json().catch(() => undefined);
  if (response.ok && json !== undefined) return json;
  if (typeof json?.detail === 'string') {
    const kind = String(json.type).replace(/.*:/, '');
    // The server spares the console the status 401, at which a browser forgets a proxy's password.
    throw new Problem(kind === 'unauthenticated' ? 401 : response.status, kind, json.detail);
  }
  // The response comes from a proxy, or it was cut off.
  if (response.ok || response.status >= 500) throw unreachable();
  const detail = `the request was refused with HTTP status ${response.status}`;
  throw new Problem(response.status, 'refused', detail);
}

/**
 * @template {keyof Paths} P
 * @param {P} path
 * @param {Params} params
 * @returns {Promise<ResponseOf<Paths[P]['get']>>}
 */
export const get = async (path, params = {}) => request('GET', urlOf(path, params));

/** The routes at which a repeated request would store a second record. */
const appending = /\/(records|trigger)$/;

/** The last request to such a route, until it has succeeded. */
let unconfirmed = { text: '', key: '' };

/**
 * Sends a request with an idempotency key, which stays the same while the reader repeats it.
 * @param {string} url
 * @param {object} [body]
 */
async function append(url, body) {
  const text = url + JSON.stringify(body);
  // The reader's own message ID is the key.
  if (text.includes('{"name":"chronos-message-id"')) return request('POST', url, body);
  if (unconfirmed.text !== text) {
    // A page without TLS has no randomUUID.
    const key = Array.from(crypto.getRandomValues(new Uint8Array(16)), hex).join('');
    unconfirmed = { text, key };
  }
  const headers = { 'Idempotency-Key': unconfirmed.key };
  const response = await request('POST', url, body, headers).catch((error) => {
    // A topic without deduplication refuses a key, and stores nothing.
    const takesNoKey = error.status === 409 && error.message.includes('chronos.dedup.enable');
    return takesNoKey ? request('POST', url, body) : Promise.reject(error);
  });
  unconfirmed = { text: '', key: '' };
  return response;
}

/**
 * @template {keyof Paths} P
 * @param {P} path
 * @param {Params} params
 * @param {object} [body]
 * @param {Record<string, string>} [headers]
 * @returns {Promise<ResponseOf<Paths[P]['post']>>}
 */
export async function post(path, params = {}, body, headers) {
  const url = urlOf(path, params);
  return appending.test(path) ? append(url, body) : request('POST', url, body, headers);
}

/**
 * @template {keyof Paths} P
 * @param {P} path
 * @param {Params} params
 * @returns {Promise<ResponseOf<Paths[P]['delete']>>}
 */
export const remove = async (path, params = {}) => request('DELETE', urlOf(path, params));

/** Returns the session. Credentials that the server refuses here are meant for a proxy. */
export function getSession() {
  return get('/v1/session').catch((/** @type {unknown} */ error) => {
    if (!(error instanceof Problem && error.status === 401)) throw error;
    authorization = 'none';
    return get('/v1/session');
  });
}

/**
 * Resolves to undefined if the caller may not make a request that the page can do without.
 * @template T
 * @param {Promise<T>} response
 */
export function ifAllowed(response) {
  return response.catch((/** @type {unknown} */ error) => {
    if (error instanceof Problem && [401, 403].includes(error.status)) return undefined;
    throw error;
  });
}

/** The number of rows in a page of a list. */
export const pageSize = 50;

/** A search makes at most this many requests before it lets the reader continue. */
const searchRequestsMax = 10;

/**
 * Fetches a page of a filtered list. The server scans a bounded amount for each request, so this
 * skips the pages in which it has found nothing.
 * @template {{next_cursor?: string}} Page
 * @param {string} cursor
 * @param {(cursor: string) => Promise<Page>} fetchPage
 * @param {(page: Page) => unknown[]} rowsOf
 */
export async function search(cursor, fetchPage, rowsOf) {
  let page = await fetchPage(cursor);
  for (let n = 1; n < searchRequestsMax && page.next_cursor && rowsOf(page).length === 0; n++) {
    page = await fetchPage(page.next_cursor);
  }
  return page;
}
