// Chooses round steps and labels for the axes of charts.

import { h } from './dom.js';
import { day, hour, minute, second, year } from './numbers.js';
import { fromWall, partsOf, toWall } from './time.js';

const month = 30 * day;

const timeSteps = [
  ...[100, 200, 500],
  ...[1, 2, 5, 10, 15, 30].map((n) => n * second),
  ...[1, 2, 5, 10, 15, 30].map((n) => n * minute),
  ...[1, 2, 3, 6, 12].map((n) => n * hour),
  ...[1, 2, 7, 14].map((n) => n * day),
  ...[1, 2, 3, 6].map((n) => n * month),
  ...[1, 2, 5, 10, 20, 50, 100, 200, 500, 1000].map((n) => n * year),
];

/**
 * Returns the smallest round duration that divides a span into at most the given parts.
 * @param {number} span
 * @param {number} parts
 */
export function timeStep(span, parts) {
  return timeSteps.find((step) => span / step <= parts) ?? 2000 * year;
}

/**
 * Rounds a time down to a multiple of step on the reader's clock.
 * @param {number} ms
 * @param {number} step
 */
export function roundDown(ms, step) {
  return ms - (toWall(ms) % Math.min(step, day));
}

/**
 * Returns round times from before from to after to.
 * @param {number} from
 * @param {number} to
 * @param {number} step
 */
function ticks(from, to, step) {
  const indexes = Array.from({ length: Math.ceil((to - from) / step) + 2 }, (_, i) => i);
  if (step <= hour) return indexes.map((i) => roundDown(from, step) + i * step);
  const wall = toWall(from);
  if (step < month) return indexes.map((i) => fromWall(wall - (wall % step) + i * step));
  const months = step < year ? step / month : (12 * step) / year;
  const start = new Date(wall).getUTCFullYear() * 12 + new Date(wall).getUTCMonth();
  return indexes.map((i) =>
    fromWall(Date.UTC(2000, start - (start % months) + i * months - 24000)),
  );
}

/**
 * @param {number} ms
 * @param {number} step
 */
function tickLabel(ms, step) {
  const parts = partsOf(ms);
  if (step >= year) return parts.year;
  if (step >= month) return parts.month === 'Jan' ? parts.year : parts.month;
  if (step >= day || parts.clock === '00:00:00') return parts.date;
  if (step >= minute) return parts.clock.slice(0, 5);
  return step >= second ? parts.clock : `${parts.clock.slice(3)}.${(ms % second) / 100}`;
}

/**
 * Draws the labels of a time axis.
 * @param {number} from
 * @param {number} to
 * @param {number} labelsMax
 */
export function timeAxis(from, to, labelsMax) {
  const step = timeStep(to - from, labelsMax);
  const labels = ticks(from, to, step).map((ms) => {
    const percent = (100 * (ms - from)) / (to - from);
    const style = `left: ${percent.toFixed(2)}%`;
    return percent >= 0 && percent <= 96 && h('span', { style }, tickLabel(ms, step));
  });
  return h('div', { class: 'time-axis', 'aria-hidden': 'true' }, labels);
}

/** The number of intervals on a value axis. */
const intervals = 4;

/**
 * Returns a round top for a value axis, whose grid lines are at whole numbers.
 * @param {number} max
 */
export function roundTop(max) {
  const least = Math.max(1, max / intervals);
  const power = 10 ** Math.floor(Math.log10(least));
  const steps = [1, 1.5, 2, 2.5, 3, 4, 5, 6, 8, 10].map((n) => n * power);
  return intervals * (steps.find((step) => step >= least && Number.isInteger(step)) ?? least);
}

/**
 * Draws the grid lines and labels of a value axis.
 * @param {number} top
 * @param {(value: number) => string} format
 */
export function valueAxis(top, format) {
  const values = Array.from({ length: intervals + 1 }, (_, i) => top - (top * i) / intervals);
  const lines = values.map((value) => h('div', {}, h('span', {}, value ? format(value) : '0')));
  return h('div', { class: 'value-axis', 'aria-hidden': 'true' }, lines);
}
