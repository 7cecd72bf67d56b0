// Shows and encodes user data, which can be any bytes of any length.

import { h } from './dom.js';

/**
 * A key, ID, name or value. It is a byte array only if it is not valid UTF-8.
 * @typedef {string | Uint8Array} Data
 */

const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Control characters, and the invisible characters that hide or reorder text. */
const invisible = /[\p{Cc}\u061c\u200b\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/gu;

/**
 * Returns the value of a JSON field that has a _base64 alternative.
 * @param {string | undefined} text
 * @param {string | undefined} base64
 * @returns {Data | undefined}
 */
export function dataOf(text, base64) {
  return base64 === undefined ? text : Uint8Array.from(atob(base64), (c) => c.charCodeAt(0));
}

/** @param {Data} data */
export function bytesOf(data) {
  return typeof data === 'string' ? new TextEncoder().encode(data) : data;
}

/** @param {Data} data */
export function base64Of(data) {
  return btoa(Array.from(bytesOf(data), (byte) => String.fromCharCode(byte)).join(''));
}

/** @param {number} byte */
export const hex = (byte) => byte.toString(16).padStart(2, '0').toUpperCase();

/**
 * Percent-encodes data as one segment of a URL's path.
 * @param {Data} data
 */
export function encodeSegment(data) {
  return Array.from(bytesOf(data), (byte) => {
    const character = String.fromCharCode(byte);
    return /[\w.~-]/.test(character) ? character : `%${hex(byte)}`;
  }).join('');
}

/**
 * Reverses encodeSegment.
 * @param {string} segment
 * @returns {Data}
 */
export function decodeSegment(segment) {
  const parts = segment.split(/%([0-9a-f]{2})/i);
  const bytes = Uint8Array.from(
    parts.flatMap((part, i) => (i % 2 === 1 ? parseInt(part, 16) : [...bytesOf(part)])),
  );
  try {
    return strictDecoder.decode(bytes);
  } catch {
    return bytes;
  }
}

/** @param {string} character */
function escape(character) {
  const code = character.charCodeAt(0);
  const named = { '\n': '\\n', '\r': '\\r', '\t': '\\t' }[character];
  return named ?? (code < 0x80 ? `\\x${hex(code)}` : `\\u${hex(code).padStart(4, '0')}`);
}

/**
 * Returns at most about max characters of data, with escapes for what would be invisible.
 * @param {Data} data
 * @param {number} max
 * @param {boolean} multiline whether line breaks and tabs stay as they are
 */
export function printable(data, max = 120, multiline = false) {
  const start = data.slice(0, max);
  const text =
    typeof start === 'string'
      ? start.replace(/[\ud800-\udbff]$/, '')
      : Array.from(start, (b) => (b < 0x80 ? String.fromCharCode(b) : `\\x${hex(b)}`)).join('');
  const shown = multiline
    ? text.replaceAll('\r\n', '\n').replace(invisible, (c) => (/[\n\t]/.test(c) ? c : escape(c)))
    : text.replace(invisible, escape);
  return data.length > max ? `${shown}…` : shown;
}

/**
 * Shows user data on one line, isolated from the direction of the text around it.
 * @param {Data | undefined} data
 * @param {number} max
 */
export function userText(data, max = 120) {
  if (data === undefined) return h('span', { class: 'muted' }, '–');
  if (data.length === 0) return h('span', { class: 'muted' }, '(empty)');
  const text = printable(data, max);
  return h('bdi', { class: 'user' }, text.trim() === '' ? `"${text}"` : text);
}

/**
 * Quotes data as one word of a shell command. It returns the placeholder for data that the page
 * cannot show exactly, or that a command would take for a flag.
 * @param {Data} data
 * @param {string} placeholder
 */
export function shellWord(data, placeholder) {
  if (typeof data !== 'string' || data.startsWith('-') || printable(data) !== data) {
    return placeholder;
  }
  return /^[\w.-]+$/.test(data) ? data : `'${data.replaceAll("'", `'\\''`)}'`;
}
