// Shows a record's value and headers.

import { h } from './dom.js';
import { current, withQuery } from './location.js';
import { size } from './numbers.js';
import { bytesOf, dataOf, hex, printable, userText } from './text.js';
import { button, card, choice, columns, message, muted, padded, row, table } from './widgets.js';

/** @typedef {import('./text.js').Data} Data */
/** @typedef {{value?: string, value_base64?: string}} HasValue */

// A page shows the start of a large value. The download has all of it.
const charactersMax = 50_000;
const dumpBytesMax = 4096;
const headerCharactersMax = 1000;
const headersMax = 200;
const indentMax = 40;

/** @param {Data} value */
function isJSON(value) {
  try {
    return typeof value === 'string' && typeof JSON.parse(value) === 'object';
  } catch {
    return false;
  }
}

/**
 * Indents and colours valid JSON. It works on the tokens, because parsing would round large
 * numbers and drop repeated names.
 * @param {string} json
 */
function formatJSON(json) {
  const token = /"(?:[^"\\]|\\.)*"?(\s*:)?|\{\s*\}|\[\s*\]|[{}[\],]|[^\s"{}[\],]+/g;
  let depth = 0;
  const newLine = () => `\n${'  '.repeat(Math.min(depth, indentMax))}`;
  return [...json.slice(0, charactersMax).matchAll(token)].map(([text, colon]) => {
    if (text === '{' || text === '[') return (depth++, text + newLine());
    if (text === '}' || text === ']') return (depth--, newLine() + text);
    if (text === ',') return text + newLine();
    if (/^[{[]/.test(text)) return text.replace(/\s/g, '');
    const style = colon ? 'json-name' : text.startsWith('"') ? 'json-string' : 'json-literal';
    const shown = colon ? `${text.slice(0, -colon.length)}: ` : text;
    return h('span', { class: style }, printable(shown, charactersMax));
  });
}

/** @param {Uint8Array} bytes */
function dump(bytes) {
  const lines = [];
  for (let at = 0; at < Math.min(bytes.length, dumpBytesMax); at += 16) {
    const line = [...bytes.subarray(at, at + 16)];
    const text = line.map((b) => (b >= 0x20 && b < 0x7f ? String.fromCharCode(b) : '.')).join('');
    lines.push(`${hex(at).padStart(4, '0')}  ${line.map(hex).join(' ').padEnd(47)}  ${text}`);
  }
  return lines.join('\n');
}

/** @param {Uint8Array} bytes */
function download(bytes) {
  const url = URL.createObjectURL(new Blob([bytes.slice()], { type: 'application/octet-stream' }));
  h('a', { href: url, download: 'value.bin' }).click();
  URL.revokeObjectURL(url);
}

/** @param {HasValue} record */
function valueCard(record) {
  const value = dataOf(record.value, record.value_base64);
  if (value === undefined) return card('Value', false, message('The value is null.'));
  if (value.length === 0) return card('Value', false, message('The value is empty.'));
  const bytes = bytesOf(value);
  const views = isJSON(value) ? ['JSON', 'Text', 'Bytes'] : ['Text', 'Bytes'];
  const view =
    views.find((name) => name.toLowerCase() === current().query['view']) ??
    (typeof value === 'string' ? views[0] : 'Bytes');
  const content =
    view === 'Bytes'
      ? dump(bytes)
      : view === 'JSON'
        ? formatJSON(String(value))
        : printable(value, charactersMax, true);
  const isCut = view === 'Bytes' ? bytes.length > dumpBytesMax : value.length > charactersMax;
  const tools = row(
    muted(size(bytes.length)),
    choice(
      'Format of the value',
      views.map((name) => [name, withQuery({ view: name.toLowerCase() }), name === view]),
    ),
    button('Download', () => download(bytes), 'small'),
  );
  const style = view === 'Bytes' ? 'payload dump' : 'payload';
  return card(
    'Value',
    tools,
    h('pre', { class: style, tabindex: 0, role: 'group', 'aria-label': 'Value' }, content),
    isCut && padded(muted('This is the start of the value. The download has all of it.')),
  );
}

/**
 * Returns the cards with a record's details, value and headers.
 * @param {HasValue & {headers?: (HasValue & {name: string})[]}} record
 * @param {import('./dom.js').Child} details
 */
export function payload(record, details) {
  const { headers = [] } = record;
  const shown = headers.slice(0, headersMax).map((header, index) => ({ ...header, index }));
  const list = table(shown, (header) => header.index, [
    ['Name', (header) => userText(header.name), 'wide'],
    ['Value', (x) => userText(dataOf(x.value, x.value_base64), headerCharactersMax), 'widest'],
  ]);
  const note = headers.length > headersMax && muted(`first ${headersMax} of ${headers.length}`);
  return [
    columns(card('Details', false, details), valueCard(record)),
    headers.length > 0 && card('Headers', note, list),
  ];
}
