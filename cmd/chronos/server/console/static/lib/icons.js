// Draws the console's icons, on a grid of 20 by 20 units.

import { svg } from './dom.js';

const circle = 'M17.5 10a7.5 7.5 0 1 1-15 0 7.5 7.5 0 0 1 15 0';

const paths = {
  overview: 'M2 10.5h3.5L8 4l4 12 2.5-5.5H18',
  timeline: 'M4 16v-5M8 16V4M12 16V8M16 16v-3',
  clock: `${circle}M10 6v4l2.8 1.8`,
  queue: 'M3 5h14M3 10h8M3 15h8M14 10l3.5 2.5L14 15z',
  topic: 'M10 3l7.5 3.8L10 10.6 2.5 6.8zM2.5 10.4l7.5 3.8 7.5-3.8M2.5 13.8l7.5 3.8 7.5-3.8',
  group:
    'M10.5 6.5a3 3 0 1 1-6 0 3 3 0 0 1 6 0M2 16.5c.4-6 10.6-6 11 0M13 3.8c3 .6 3 4.8 0 5.4' +
    'M15 12.4c1.8.7 2.8 2 3 4.1',
  cluster: 'M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h.1M6 14h.1',
  shield: 'M10 2.5l6.5 2.3v4.7c0 4-2.7 6.6-6.5 8-3.8-1.4-6.5-4-6.5-8V4.8z',
  ok: `${circle}M6.8 10.2l2.2 2.2 4.2-4.6`,
  warning: 'M10 3l8 13.5H2zM10 8.3v3.4M10 14.1v.1',
  search: 'M14 8.5a5.5 5.5 0 1 1-11 0 5.5 5.5 0 0 1 11 0M12.5 12.5L17 17',
  plus: 'M10 4v12M4 10h12',
  minus: 'M4 10h12',
  left: 'M12 5l-5 5 5 5',
  right: 'M8 5l5 5-5 5',
  menu: 'M3 5.5h14M3 10h14M3 14.5h14',
  repeat: 'M4 9V8a2.5 2.5 0 0 1 2.5-2.5H16L13.5 3M16 11v1a2.5 2.5 0 0 1-2.5 2.5H4L6.5 17',
};

/** @typedef {keyof typeof paths} IconName */

/** @param {IconName} name */
export function icon(name) {
  const props = { class: 'icon', viewBox: '0 0 20 20', 'aria-hidden': 'true' };
  return svg('svg', props, svg('path', { d: paths[name] }));
}
