// Converts between Unix milliseconds and the reader's time zone.
//
// A "wall time" is the number whose UTC date and time equal what a clock in that zone shows.

import { h } from './dom.js';
import { day, duration, second } from './numbers.js';
import { preference } from './preferences.js';

/** The range of times that the API accepts. A producer can set a later due time. */
export const earliestTime = 10_000_000_000;
export const latestTime = 253_402_300_799_999;

export const browserZone = Intl.DateTimeFormat().resolvedOptions().timeZone;
export const zones = [...new Set([browserZone, 'UTC', ...Intl.supportedValuesOf('timeZone')])];

/** Returns the name of the reader's time zone. */
export const zone = () => (zones.includes(preference('zone')) ? preference('zone') : browserZone);

/** How far the server's clock is ahead of the browser's. */
let serverAhead = 0;

/** @param {number} ms */
export function setServerTime(ms) {
  serverAhead = ms - Date.now();
}

/** Returns the server's time, which is the one that decides when a record is due. */
export const now = () => Date.now() + serverAhead;

/** @type {Map<string, Intl.DateTimeFormat>} */
const offsetFormats = new Map();

/** @param {number} ms */
function offsetAt(ms) {
  const timeZone = zone();
  const format =
    offsetFormats.get(timeZone) ??
    new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' });
  offsetFormats.set(timeZone, format);
  const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d+):(\d+)/.exec(format.format(ms)) ?? [];
  return (sign === '-' ? -60_000 : 60_000) * (Number(hours) * 60 + Number(minutes));
}

/** @param {number} ms */
export const toWall = (ms) => ms + offsetAt(ms);

/**
 * Reverses toWall. A wall time that occurs twice gives the first occurrence. One that a change of
 * the clocks skips is moved forward by the length of the gap.
 * @param {number} wall
 */
export function fromWall(wall) {
  const [before, after] = [wall - offsetAt(wall - day), wall - offsetAt(wall + day)];
  return toWall(before) !== wall && toWall(after) === wall ? after : before;
}

/**
 * Returns the value of a datetime-local input for a time.
 * @param {number} ms
 */
export function toInput(ms) {
  if (!(ms >= 0 && ms <= latestTime - day)) return '';
  return new Date(toWall(ms)).toISOString().replace(/(\.000)?Z$/, '');
}

/**
 * Reverses toInput.
 * @param {string} value
 */
export function fromInput(value) {
  const wall = Date.parse(`${value}Z`);
  return Number.isNaN(wall) ? undefined : fromWall(wall);
}

/**
 * Splits a time into the texts that dates and axis labels consist of.
 * @param {number} ms
 */
export function partsOf(ms) {
  const date = new Date(toWall(ms));
  const [weekday = '', dayOfMonth, month = '', year = '', clock = ''] = date
    .toUTCString()
    .split(/,? /);
  return { weekday, date: `${Number(dayOfMonth)} ${month}`, month, year, clock };
}

/**
 * Returns a text such as " UTC+2" for a time that the clock shows twice, and "" for any other.
 * @param {number} ms
 */
function offsetIfRepeated(ms) {
  const shift = offsetAt(ms - day) - offsetAt(ms + day);
  if (shift <= 0 || ![ms - shift, ms + shift].map(toWall).includes(toWall(ms))) return '';
  const minutes = Math.abs(offsetAt(ms)) / 60_000;
  const rest = minutes % 60 === 0 ? '' : `:${minutes % 60}`;
  return ` UTC${offsetAt(ms) < 0 ? '-' : '+'}${Math.floor(minutes / 60)}${rest}`;
}

/**
 * Formats a time, such as "Tue 3 Nov 09:30:00". It names the year unless that is the current one.
 * @param {number} ms
 */
export function dateTime(ms) {
  if (ms < 0) return 'no timestamp';
  if (ms > latestTime) return 'after the year 9999';
  const { weekday, date, year, clock } = partsOf(ms);
  const otherYear = year === partsOf(now()).year ? '' : ` ${year}`;
  return `${weekday} ${date}${otherYear} ${clock}${offsetIfRepeated(ms)}`;
}

/**
 * Formats the distance from now, such as "in 5 min" or "2 h ago".
 * @param {number} ms
 */
export function relative(ms) {
  const distance = Math.round((ms - now()) / second) * second;
  if (distance === 0) return 'now';
  return distance > 0 ? `in ${duration(distance)}` : `${duration(-distance)} ago`;
}

/**
 * Shows a time with its distance from now.
 * @param {number | undefined} ms
 */
export function time(ms) {
  if (ms === undefined) return h('span', { class: 'muted' }, '–');
  if (ms < 0 || ms > latestTime) return h('span', {}, dateTime(ms));
  const datetime = new Date(ms).toISOString();
  return h(
    'time',
    { datetime, title: `Shown in ${zone()}. In UTC: ${datetime}` },
    h('span', {}, dateTime(ms)),
    ' ',
    h('span', { class: 'muted' }, relative(ms)),
  );
}
