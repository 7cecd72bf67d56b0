// Says how much a page knows. Unknown is not zero, and a bound is not a count.

import { count, plural } from './numbers.js';

/** @typedef {'exactly' | 'at least' | 'at most' | 'about'} Bound */
/**
 * The fields with which a response says that it lacks something.
 * @typedef {object} Source
 * @property {number[]} [unreachable]
 * @property {string[]} [offline]
 * @property {boolean} [lagging]
 * @property {boolean} [partial]
 * @property {number} [unknown_lag_partitions]
 * @property {number} [unavailable_partitions]
 */

/**
 * Returns the bound of a number that is summed from some responses.
 * @param {(Source | undefined)[]} sources
 * @returns {Bound}
 */
export function boundOf(...sources) {
  const lacksParts = (/** @type {Source | undefined} */ s) =>
    s?.unreachable?.length ||
    s?.offline?.length ||
    s?.partial ||
    s?.unknown_lag_partitions ||
    s?.unavailable_partitions;
  if (sources.some(lacksParts)) return 'at least';
  return sources.some((source) => source?.lagging) ? 'about' : 'exactly';
}

/**
 * Formats a number from the server, such as "12", "at most 20 records" or "unknown".
 * @param {number | undefined} n
 * @param {Bound} bound
 * @param {string | ((n: number) => string)} unit a noun, or a function that formats the number
 */
export function amount(n, bound, unit = count) {
  if (n === undefined || (n === 0 && bound === 'at least')) {
    return typeof unit === 'string' ? `an unknown number of ${unit}s` : 'unknown';
  }
  const text = typeof unit === 'string' ? plural(n, unit) : unit(n);
  return bound === 'exactly' || (n === 0 && bound === 'at most') ? text : `${bound} ${text}`;
}
