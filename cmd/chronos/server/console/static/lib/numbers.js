// Formats counts, sizes and durations.

const whole = new Intl.NumberFormat('en-US', { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat('en-US', { notation: 'compact', maximumSignificantDigits: 3 });

/** @param {number | undefined} n */
export const count = (n) => (n === undefined ? '–' : whole.format(n));

/**
 * Formats a number with three digits, such as 12.3K.
 * @param {number} n
 */
export const compact = (n) => short.format(n);

/**
 * Formats a count with its noun, such as "1 record" or "1,200 records".
 * @param {number} n
 * @param {string} noun
 */
export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? '' : 's'}`;

/** @param {number | undefined} bytes */
export function size(bytes) {
  if (bytes === undefined) return '–';
  const power = Math.min(5, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  const value = bytes / 1024 ** power;
  const unit = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][power];
  return `${value.toFixed(power > 0 && value < 100 ? 1 : 0)} ${unit}`;
}

export const second = 1000;
export const minute = 60 * second;
export const hour = 60 * minute;
export const day = 24 * hour;
export const year = 365 * day;

/** @type {[number, string][]} */
const units = [
  [year, 'y'],
  [day, 'd'],
  [hour, 'h'],
  [minute, 'min'],
  [second, 's'],
];

/**
 * Formats a duration with its two largest units, such as "3 h 20 min".
 * @param {number} ms
 */
export function duration(ms) {
  if (ms < second) return `${Number(ms.toPrecision(ms < 10 ? 2 : 3))} ms`;
  if (ms < 10 * second) return `${Number((ms / second).toFixed(1))} s`;
  const first = units.findIndex(([length]) => ms >= length);
  let rest = ms;
  return units
    .slice(first, first + 2)
    .flatMap(([length, name]) => {
      const n = Math.floor(rest / length);
      rest -= n * length;
      return n > 0 ? `${count(n)} ${name}` : [];
    })
    .join(' ');
}

/** @param {readonly number[]} numbers */
export const sum = (numbers) => numbers.reduce((total, n) => total + n, 0);
