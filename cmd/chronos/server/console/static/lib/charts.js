// Draws line charts and stacked histograms over time.

import { roundTop, timeAxis, valueAxis } from './axes.js';
import { h, patch, svg } from './dom.js';
import { compact, count, plural, sum } from './numbers.js';
import { dateTime, partsOf } from './time.js';

/** @typedef {import('./dom.js').Child} Child */
/**
 * @typedef {object} Series
 * @property {string} name
 * @property {number} color is from 0 to 6; see data.css
 * @property {(number | undefined)[]} values has one value for each step
 */
/**
 * @typedef {object} Chart
 * @property {string} label
 * @property {number} from the time of the first step
 * @property {number} step
 * @property {number} steps
 * @property {Series[]} series
 */

export const isNarrow = () => window.innerWidth < 720;

/** A drag of fewer pixels is a click. */
const dragPixelsMin = 6;

/** @param {number} fraction */
const percent = (fraction) => `${(100 * fraction).toFixed(3)}%`;

/** @param {Event} event */
const plotOf = (event) => /** @type {HTMLElement} */ (event.currentTarget);

/**
 * Returns the step under a horizontal position in the window.
 * @param {HTMLElement} plot
 * @param {number} x
 * @param {Chart} chart
 */
function stepAt(plot, x, { steps }) {
  const { left, width } = plot.getBoundingClientRect();
  return Math.max(0, Math.min(steps - 1, Math.floor((steps * (x - left)) / width)));
}

/** @param {number} color */
export const swatch = (color) => h('span', { class: `swatch color-${color}` });

/**
 * Highlights the steps from first to last, with a tooltip.
 * @param {HTMLElement} plot
 * @param {Chart} chart
 * @param {[first: number, last: number]} range
 * @param {string} title
 * @param {[Series, string][]} lines
 */
function highlight(plot, { steps }, [first, last], title, lines) {
  const style = `left: ${percent(first / steps)}; width: ${percent((last - first + 1) / steps)}`;
  const side = first > steps / 2 ? 'before' : 'after';
  const tooltip = h(
    'div',
    { class: `tooltip ${side}` },
    h('strong', {}, title),
    lines.map(([s, value]) => h('div', {}, swatch(s.color), h('span', {}, s.name), value)),
  );
  plot.dataset['busy'] = ''; // A refresh must not interrupt the reader.
  patch(plot, h('div', { class: 'highlight', style, 'aria-hidden': 'true' }, tooltip));
}

/** @param {Event} event */
function clear(event) {
  delete plotOf(event).dataset['drag'];
  delete plotOf(event).dataset['busy'];
  patch(plotOf(event), undefined);
}

/**
 * @param {Chart} chart
 * @param {number} top
 * @param {(value: number) => string} format
 * @param {number} labelsMax
 * @param {Child} shapes are drawn in a box that is one unit for each step wide, and 100 high
 * @param {import('./dom.js').Props} interaction
 */
function frame({ from, step, steps }, top, format, labelsMax, shapes, interaction) {
  const box = { viewBox: `0 0 ${steps} 100`, preserveAspectRatio: 'none', 'aria-hidden': 'true' };
  const leaving = { onpointerleave: clear, onpointercancel: clear, onblur: clear };
  return h(
    'div',
    { class: 'chart' },
    valueAxis(top, format),
    svg('svg', box, shapes),
    h('div', { class: 'plot', ...leaving, ...interaction }),
    timeAxis(from, from + steps * step, labelsMax),
  );
}

/** A line chart covers at least this much time, so that its first points are not wide. */
const chartMsMin = 60_000;

/**
 * Turns points in time into the series of a line chart.
 * @template {string} Field
 * @param {object} history
 * @param {number} history.step_ms
 * @param {({at_ms: number} & Partial<Record<NoInfer<Field>, number>>)[]} history.points
 * @param {number} now
 * @param {string} label
 * @param {[name: string, color: number, field: Field][]} lines
 */
export function chartOf({ step_ms: step, points }, now, label, lines) {
  const last = points.at(-1)?.at_ms ?? now;
  const from = Math.min(points[0]?.at_ms ?? now, last - chartMsMin);
  const steps = Math.round((last - from) / step) + 1;
  const byStep = new Map(points.map((point) => [Math.round((point.at_ms - from) / step), point]));
  const series = lines.map(([name, color, field]) => ({
    name,
    color,
    values: Array.from({ length: steps }, (_, i) => byStep.get(i)?.[field]),
  }));
  return { label, from, step, steps, series };
}

/**
 * Draws a line for each series. The lines have gaps where values are missing.
 * @param {Chart} chart
 * @param {(value: number) => string} format
 */
export function lineChart(chart, format) {
  const { label, from, step, series } = chart;
  const top = roundTop(Math.max(0, ...series.flatMap((s) => s.values.map((v) => v ?? 0))));
  const shapes = series.map(({ color, values }) => {
    let [line, area] = ['', ''];
    values.forEach((value, i) => {
      if (value === undefined) return;
      const point = `${i + 0.5} ${(100 - (100 * value) / top).toFixed(1)}`;
      const [starts, ends] = [values[i - 1] === undefined, values[i + 1] === undefined];
      line += starts ? `M${point}h0` : `L${point}`;
      area += `${starts ? `M${i + 0.5} 100` : ''}L${point}${ends ? 'V100z' : ''}`;
    });
    const paths = [
      svg('path', { class: 'area', d: area }),
      svg('path', { class: 'line', d: line }),
    ];
    return svg('g', { class: `color-${color}` }, paths);
  });
  const text = (/** @type {number | undefined} */ v) => (v === undefined ? '–' : format(v));
  const onpointermove = (/** @type {PointerEvent} */ event) => {
    const i = stepAt(plotOf(event), event.clientX, chart);
    /** @type {[Series, string][]} */
    const lines = series.map((s) => [s, text(s.values[i])]);
    highlight(plotOf(event), chart, [i, i], partsOf(from + i * step).clock, lines);
  };
  const peaks = series.map(
    (s) => `${s.name} ${format(Math.max(0, ...s.values.map((v) => v ?? 0)))}`,
  );
  const description = `${label}. The highest values are: ${peaks.join(', ')}.`;
  const interaction = { role: 'img', 'aria-label': description, onpointermove };
  return [
    frame(chart, top, format, isNarrow() ? 3 : 5, shapes.reverse(), interaction),
    legend(series.map((s) => [s.color, s.name, text(s.values.at(-1))])),
  ];
}

/** @param {[color: number, name: Child, value: string][]} entries */
export function legend(entries) {
  return h(
    'ul',
    { class: 'legend' },
    entries.map(([color, name, value]) =>
      h('li', {}, swatch(color), h('span', {}, name), ' ', h('strong', {}, value)),
    ),
  );
}

/**
 * Returns the properties that let the reader explore a histogram. To a screen reader it is a
 * slider over its bars.
 * @param {Chart} chart
 * @param {(from: number, to: number) => void} open is called for a click or Enter
 * @param {(from: number, to: number) => void} zoom is called for a drag or +
 */
function explorer(chart, open, zoom) {
  const { from, step, steps, series } = chart;
  const timeOf = (/** @type {number} */ i) => from + i * step;
  const titleOf = (/** @type {number} */ first, /** @type {number} */ last) =>
    `${dateTime(timeOf(first))} to ${dateTime(timeOf(last + 1))}`;
  const speak = (/** @type {number} */ i) =>
    `${titleOf(i, i)}: ${plural(sum(series.map((s) => s.values[i] ?? 0)), 'record')}`;
  const show = (/** @type {HTMLElement} */ plot, /** @type {number[]} */ ...ends) => {
    const [first, last] = [Math.min(...ends), Math.max(...ends)];
    /** @type {[Series, string][]} */
    const lines = series.map((s) => [s, count(sum(s.values.slice(first, last + 1).map(Number)))]);
    const present = lines.filter(([, value]) => value !== '0');
    highlight(plot, chart, [first, last], titleOf(first, last), present);
    const [ariaValueNow, ariaValueMax] = [String(last), String(steps - 1)];
    Object.assign(plot, { ariaValueNow, ariaValueMax, ariaValueText: speak(last) });
  };
  const selected = (/** @type {HTMLElement} */ plot) =>
    Math.min(steps - 1, Number(plot.ariaValueNow));
  /** Returns the steps between the start of a drag and the pointer. */
  const dragged = (/** @type {PointerEvent} */ event) => {
    const start = Number(plotOf(event).dataset['drag'] ?? event.clientX);
    const ends = Math.abs(event.clientX - start) < dragPixelsMin ? [start] : [start, event.clientX];
    return ends.map((x) => stepAt(plotOf(event), x, chart));
  };
  return {
    role: 'slider',
    tabindex: 0,
    'aria-label': `${chart.label}. Enter lists the records of a bar, and + zooms in on it.`,
    'aria-valuemin': 0,
    'aria-valuemax': steps - 1,
    'aria-valuenow': 0,
    'aria-valuetext': speak(0),
    onpatch(/** @type {HTMLElement} */ plot) {
      if (plot.dataset['drag'] === undefined) show(plot, selected(plot));
    },
    onpointerdown(/** @type {PointerEvent} */ event) {
      if (event.button !== 0) return;
      plotOf(event).dataset['drag'] = String(event.clientX);
      plotOf(event).setPointerCapture(event.pointerId);
      show(plotOf(event), ...dragged(event));
    },
    onpointermove: (/** @type {PointerEvent} */ event) => show(plotOf(event), ...dragged(event)),
    onpointerup(/** @type {PointerEvent} */ event) {
      if (plotOf(event).dataset['drag'] === undefined) return;
      const ends = dragged(event);
      clear(event);
      (ends.length > 1 ? zoom : open)(timeOf(Math.min(...ends)), timeOf(Math.max(...ends) + 1));
    },
    onkeydown(/** @type {KeyboardEvent} */ event) {
      if (event.altKey || event.ctrlKey || event.metaKey) return;
      const i = selected(plotOf(event));
      const [back, forward] = [Math.max(0, i - 1), Math.min(steps - 1, i + 1)];
      const arrows = { ArrowLeft: back, ArrowDown: back, ArrowRight: forward, ArrowUp: forward };
      const next = { ...arrows, Home: 0, End: steps - 1 }[event.key];
      if (next !== undefined) show(plotOf(event), next);
      else if (event.key === 'Enter') open(timeOf(i), timeOf(i + 1));
      else if (event.key === '+') zoom(timeOf(i), timeOf(i + 1));
      else return;
      event.preventDefault();
    },
  };
}

/** A bar with any records is at least this high, in percent, so that it can be found. */
const barHeightMin = 1.2;

/**
 * Draws the series as stacked bars.
 * @param {Chart} chart
 * @param {(from: number, to: number) => void} open
 * @param {(from: number, to: number) => void} zoom
 */
export function histogram(chart, open, zoom) {
  const { steps, series } = chart;
  const totals = Array.from({ length: steps }, (_, i) => sum(series.map((s) => s.values[i] ?? 0)));
  const top = roundTop(Math.max(...totals));
  const floors = totals.map(() => 100);
  const shapes = series.map(({ color, values }) => {
    const bars = totals.map((total, i) => {
      if (!values[i]) return '';
      const height = (Math.max(barHeightMin, (100 * total) / top) * values[i]) / total;
      floors[i] = (floors[i] ?? 100) - height;
      return `M${i + 0.1} ${floors[i].toFixed(2)}h.8v${height.toFixed(2)}h-.8z`;
    });
    return svg('path', { class: `bars color-${color}`, d: bars.join('') });
  });
  return frame(chart, top, compact, isNarrow() ? 4 : 9, shapes, explorer(chart, open, zoom));
}
