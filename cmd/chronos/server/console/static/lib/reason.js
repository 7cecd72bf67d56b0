// Shortens the reason of a failure. Java and JavaScript put the cause first, and Python puts it
// last, so both ends are shown.

import { h } from './dom.js';
import { printable } from './text.js';

/** Each end of a reason has about this many characters. */
const endCharactersMax = 150;

/** Matches a line of a stack trace from Python, Java or JavaScript. */
const stackFrame = /^\s+(File "|at )/;

/** Matches the line that stands for the middle of a long reason. The next line lacks its start. */
const gap = /^(…|\.\.\.)$/;

/** @param {string} text */
const oneLine = (text) => text.replace(/\s+/g, ' ').trim();

/** @param {string} text */
function withoutMiddle(text) {
  if (text.length <= endCharactersMax) return printable(text, endCharactersMax);
  const endLength = endCharactersMax / 3;
  const end = text.slice(-endLength).replace(/^[\udc00-\udfff]/, '');
  return printable(text, endCharactersMax - endLength) + printable(end, endLength);
}

/**
 * Returns the line at which the last message after a stack trace starts, or else the last line.
 * Such a message may have several lines, of which the last says the least.
 * @param {string[]} lines
 */
function lastMessage(lines) {
  let [found, isInTrace] = [lines.length - 1, false];
  for (const [i, line] of lines.entries()) {
    if (stackFrame.test(line)) isInTrace = true;
    else if (gap.test(line) || gap.test(lines[i - 1] ?? '')) continue;
    else if (isInTrace && /^\S/.test(line)) [found, isInTrace] = [i, false];
  }
  return found;
}

/**
 * Shows a short reason in full, and a long one's first line and last message.
 * @param {string} reason
 */
export function reasonEnds(reason) {
  const lines = reason.trim().split('\n');
  const whole = oneLine(reason);
  const ends =
    whole.length <= endCharactersMax || lines.length === 1
      ? [whole]
      : [lines[0] ?? '', lines.slice(lastMessage(lines)).join(' ')].map(oneLine);
  const [first, last] = ends.map((end) => h('bdi', { class: 'user' }, withoutMiddle(end)));
  return h('span', { class: 'ends' }, first, ends[0] !== ends[1] && last && [' … ', last]);
}
