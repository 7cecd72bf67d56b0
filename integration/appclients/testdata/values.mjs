// Adds seeded values with the TypeScript client, or prints those that arrive. ../values_test.go
// describes the commands and the output.
import { Client, FinalError, InvalidError } from 'chronosdb';

const [command, seed, count] = process.argv.slice(2);
const { DRIVER_URLS, DRIVER_QUEUE } = process.env;
const queue = new Client(String(DRIVER_URLS)).queue(String(DRIVER_QUEUE));

let state = BigInt(seed ?? 0);

/**
 * Returns a number from 0 up to the limit, from the high bits of a congruential generator.
 * @param {number} limit
 */
function below(limit) {
  state = BigInt.asUintN(64, state * 6364136223846793005n + 1442695040888963407n);
  return Number(state >> 32n) % limit;
}

/**
 * @template T
 * @param {T[]} choices
 */
function pick(choices) {
  return choices[below(choices.length)];
}

/**
 * @template T
 * @param {() => T} make
 */
function some(make) {
  return Array.from({ length: below(5) }, make);
}

const PIECES = [...'a"\\\0\n<é€😀\u2028\ufeff\ufffd', '\ud800', '1234567890123456789', '__proto__'];
const NUMBERS = [0, -1, 0.1, 2 ** 53 - 1, 2 ** 53, -(2 ** 63), 1e21, 1e-7, 5e-324, Number.MAX_VALUE];
const UNFIT = [
  ...[NaN, Infinity, 1n, Symbol(), () => {}, [undefined], new Date(NaN), new Error('a'), /a/],
  ...[new Set([1]), new Map([[1, 2]]), Promise.resolve(1), Buffer.of(1), new ArrayBuffer(1)],
];

const text = () => some(() => pick(PIECES)).join('');

/**
 * @param {number} depth
 * @returns {unknown}
 */
function fit(depth) {
  const leaves = [
    text,
    () => pick([null, true, false]),
    () => pick(NUMBERS),
    () => (below(2 ** 32) - 2 ** 31) * 10 ** (below(60) - 30),
    () => new Date(below(2 ** 32) * 1001),
  ];
  const list = () => some(() => fit(depth - 1));
  const object = () => Object.fromEntries(some(() => [text(), pick([fit(depth - 1), undefined])]));
  return pick(depth === 0 ? leaves : [...leaves, list, list, object, object])();
}

/**
 * Hides an unfit part among fit ones, below the given field.
 * @param {string} field
 */
function unfit(field) {
  /** @type {unknown} */
  let value = { before: fit(1), [field]: pick(UNFIT) };
  for (let i = below(3); i > 0; i--) value = pick([[fit(1), value], { [text()]: value }]);
  return value;
}

/**
 * @param {unknown} value
 * @returns {unknown}
 */
function shapeOf(value) {
  if (value instanceof Date) return shapeOf(value.toISOString());
  if (typeof value === 'number') return `#${value}`;
  if (typeof value === 'string') {
    return `s${Array.from(value, (one) => one.codePointAt(0)?.toString(16)).join('.')}`;
  }
  if (Array.isArray(value)) return value.map(shapeOf);
  if (typeof value !== 'object' || !value) return value;
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return Object.fromEntries(fields.map((entry) => entry.map(shapeOf)));
}

/** @param {object} line */
const print = (line) => console.log(JSON.stringify(line));

/** @param {number} number */
async function add(number) {
  const id = String(number);
  const field = below(5) === 0 ? `k${number}` : undefined;
  const value = field ? unfit(field) : fit(3);
  try {
    await queue.add(value, { id });
    print(field ? { id, field } : { id, value: shapeOf(value) });
  } catch (error) {
    if (!(error instanceof InvalidError)) throw error;
    print({ id, field, error: error.message });
  }
}

/** @param {import('chronosdb').Job} job */
function echo(job) {
  try {
    print({ id: job.id, value: shapeOf(job.data) });
  } catch (error) {
    if (!(error instanceof FinalError)) throw error;
    print({ id: job.id, error: error.message });
  }
}

if (command === 'add') await Promise.all(Array.from({ length: Number(count) }, (_, i) => add(i)));
else await queue.drain(echo);
