// Translates arguments to the server's JSON. The server checks their values, but for the outbox.

import { parentOf } from './chain.js';
import { InvalidError, checkNames } from './errors.js';
import type { Transaction } from './outbox.js';
import { describeFlaw } from './value.js';

const { randomUUID } = process.getBuiltinModule('node:crypto');
const { inspect, types } = process.getBuiltinModule('node:util');

/** A text with a unit, such as "90s" or "14d", or a number of milliseconds. */
export type Duration = string | number;

export interface JobOptions {
  /**
   * Names the job for `cancel` and `get`. A recurring job needs it. A single job replaces the
   * earlier ones with this ID, unless they are running.
   */
  id?: string | undefined;
  /** Groups jobs for a queue's `ordered`, `fair`, `keyRate` and `keyConcurrency`. */
  key?: string | Uint8Array | undefined;
  headers?: Record<string, string | Uint8Array | null> | undefined;
  delay?: Duration | undefined;
  /** The due time, in place of a delay. */
  at?: Date | string | undefined;
  /** Spreads the due time at random over this duration. */
  jitter?: Duration | undefined;
  /** The job is dropped if it has not started by this time. */
  deadline?: Date | string | undefined;
  cron?: string | undefined;
  every?: Duration | undefined;
  /** An IANA time zone, such as "Europe/Berlin". */
  tz?: string | undefined;
  /** The number of runs of a recurring job. */
  count?: number | undefined;
  start?: Date | string | undefined;
  until?: Date | string | undefined;
  /** What a run does while the previous one is unfinished. */
  overlap?: 'allow' | 'wait' | 'skip' | undefined;
  /** A run that is later than this is skipped. */
  maxLateness?: Duration | undefined;
  /** The queue drops a job whose key it has seen, by default within 7 days. */
  idempotencyKey?: string | undefined;
}

export interface TransactionOptions {
  /** Makes the call a part of this PostgreSQL transaction. `chronos outbox` must forward it. */
  tx?: Transaction | undefined;
}

export interface AddOptions extends JobOptions, TransactionOptions {}

export interface CancelOptions extends TransactionOptions {
  /** The queue drops a cancellation whose key it has seen, so a repeated one spares a newer job. */
  idempotencyKey?: string | undefined;
}

/** A job or a cancellation that is ready to be sent. */
export interface Encoded {
  json: string;
  id?: string;
  /** Whether the application chose the idempotency key. */
  hasOwnKey: boolean;
}

const JOB_OPTIONS: (keyof JobOptions)[] = [
  'id',
  'key',
  'headers',
  'delay',
  'at',
  'jitter',
  'deadline',
  'cron',
  'every',
  'tz',
  'count',
  'start',
  'until',
  'overlap',
  'maxLateness',
  'idempotencyKey',
];
const ADD_OPTIONS = [...JOB_OPTIONS, 'tx'];
const RENAMED: Record<string, string> = { delay: 'in', at: 'due', deadline: 'expire' };
const DURATIONS = new Set(
  'delay jitter every maxLateness backoff backoffMax lock timeout deadLetterRetention'.split(' '),
).add('retention');

const TIMES = new Set(['at', 'deadline', 'start', 'until']);
export const PLAIN_DURATION =
  /^(?=.)(\d+w)?(\d+d)?(\d+h)?(\d+m)?(\d+s)?(\d+ms)?$|^\d+\.\d+(w|d|h|m|s)$/;
const ISO_TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/;
/** A delay of this size is a Unix time. */
const DELAY_MAX_MS = 1e12;

export function durationText(duration: Duration): string {
  return typeof duration === 'number' ? `${Math.ceil(duration)}ms` : duration;
}

const UNITS_MS = { w: 604_800_000, d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000, ms: 1 };

/** Returns NaN for anything but the text of a plain duration. */
function plainMs(text: unknown): number {
  if (typeof text !== 'string' || !PLAIN_DURATION.test(text)) return NaN;
  const terms = [...text.matchAll(/([\d.]+)(ms|\w)/g)];
  return terms.reduce((sum, [, n, unit]) => sum + Number(n) * UNITS_MS[unit as 'ms'], 0);
}

/** A wait that is computed from a point in time may have become negative, which counts as 0. */
export function durationMs(name: string, duration: Duration): number {
  const ms = typeof duration === 'number' ? duration : plainMs(duration);
  if (ms < DELAY_MAX_MS) return Math.max(Math.ceil(ms), 0);
  const advice = 'give a duration such as "14d" or "1h30m", or its milliseconds';
  throw new InvalidError(`${name} is ${inspect(duration, { depth: 0 })}; ${advice}`);
}

/** JSON.stringify escapes a surrogate only if it has no partner. */
const LONE_SURROGATE = /(?<!\\)(?:\\\\)*\\ud[89a-f]/;

const VALUE_BYTES_MAX = 1 << 20;

export function checkSize(name: string, json: string, bytesMax = VALUE_BYTES_MAX): void {
  const bytes = Buffer.byteLength(json);
  if (bytes <= bytesMax) return;
  const advice = 'store it elsewhere, and pass its name';
  throw new InvalidError(`${name} has ${bytes} bytes, and the limit is ${bytesMax}; ${advice}`);
}

/** Encodes a value of a run, with null for undefined. */
export function jsonOf(name: string, value: unknown = null, bytesMax = VALUE_BYTES_MAX): string {
  checkValue(name, value);
  const json = JSON.stringify(value);
  checkSize(name, json, bytesMax);
  if (LONE_SURROGATE.test(json)) {
    throw new InvalidError(`${name} has half of a surrogate pair; call toWellFormed on its text`);
  }
  return json;
}

/** Returns options under the server's names, without those that are not set. */
export function fieldsOf(options: object): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined) continue;
    checkValue(`the option ${name}`, value);
    const field = RENAMED[name] ?? name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    fields[field] = DURATIONS.has(name) ? durationText(value) : value;
  }
  return fields;
}

function checkValue(name: string, value: unknown): void {
  let flaw: string | undefined;
  try {
    flaw = describeFlaw(name, value);
  } catch (cause) {
    throw new InvalidError(`${name} cannot be read: ${cause}`, { cause });
  }
  if (flaw) throw new InvalidError(flaw);
}

function base64Of(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('base64');
}

/** The server stores a string as it is, so a value is sent as its JSON text. */
function valueField(data: unknown): string {
  if (types.isUint8Array(data)) return `"value_base64":"${base64Of(data)}"`;
  checkValue('data', data);
  return `"value":${JSON.stringify(JSON.stringify(data))}`;
}

function field(name: string, value: unknown): string {
  if (value === undefined) return '';
  checkValue(`the option ${name}`, value);
  return `,"${name}":${JSON.stringify(value)}`;
}

/** The server takes headers as an object only if all of them are text. */
function headersField(headers: JobOptions['headers']): string {
  const all = isRecord(headers) ? Object.entries(headers) : [];
  if (!all.some(([, value]) => isBytesOrNull(value))) return field('headers', headers);
  const list = all.flatMap(([name, value]): object[] => {
    if (value === undefined) return [];
    if (types.isUint8Array(value)) return [{ name, value_base64: base64Of(value) }];
    return [{ name, value: value ?? undefined }];
  });
  return field('headers', list);
}

function isRecord(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isBytesOrNull(value: unknown): boolean {
  return value === null || types.isUint8Array(value);
}

function encode(fields: string, id: string | undefined, ownKey: string | undefined): Encoded {
  const hasOwnKey = ownKey !== undefined;
  if (hasOwnKey) checkText('the option idempotencyKey', ownKey);
  const key = hasOwnKey ? JSON.stringify(ownKey) : `"${randomUUID()}"`;
  return { json: `{${fields},"idempotency_key":${key}}`, id, hasOwnKey };
}

function checkText(name: string, text: unknown): void {
  if (typeof text === 'string' && text !== '') return;
  throw new InvalidError(`${name} is ${inspect(text, { depth: 0 })}; give a string with content`);
}

/** Encodes the arguments of `add`, or with `batch` a job of `addMany`. */
export function encodeJob(
  topic: string,
  data: unknown,
  options: AddOptions,
  batch?: TransactionOptions,
): Encoded {
  checkNames(options, batch ? JOB_OPTIONS : ADD_OPTIONS, InvalidError);
  if (types.isDate(options.delay)) {
    throw new InvalidError('delay is a Date; give a due time as the option at');
  }
  if ((options.cron ?? options.every) && !options.id) {
    const why = 'without one, each start adds it again, and cancel() cannot name it';
    throw new InvalidError(`a recurring job needs the option id; ${why}`);
  }
  const { key, headers, idempotencyKey, tx = batch?.tx, ...timing } = options;
  const schedule = fieldsOf(timing);
  if (tx !== undefined) checkForOutbox({ key, headers, ...timing });
  const hasSchedule = Object.keys(schedule).length > 0;
  schedule.parent = parentOf(topic, options.id);
  const fields =
    valueField(data) +
    (types.isUint8Array(key) ? field('key_base64', base64Of(key)) : field('key', key)) +
    headersField(headers) +
    (hasSchedule ? `,"schedule":${JSON.stringify(schedule)}` : '');
  return encode(fields, options.id, idempotencyKey);
}

export function encodeCancellation(id: string, options: CancelOptions): Encoded {
  checkNames(options, ['idempotencyKey', 'tx'], InvalidError);
  checkText('the ID', id);
  return encode(`"schedule":{"cancel":${JSON.stringify(id)}}`, id, options.idempotencyKey);
}

/** A row of the outbox may have only the plainest forms, which row.ts can then judge. */
function checkForOutbox(options: JobOptions): void {
  for (const [name, value] of Object.entries(options)) {
    const wanted = value === undefined ? undefined : plainFormOf(name, value);
    if (!wanted) continue;
    const shown = name === 'headers' ? 'invalid' : inspect(value, { depth: 0 });
    throw new InvalidError(`the option ${name} is ${shown}; with tx, give ${wanted}`);
  }
}

/** Returns the form that an option should have, unless it has that. */
function plainFormOf(name: string, value: unknown): string | false {
  const isText = typeof value === 'string';
  if (DURATIONS.has(name)) {
    const ms = typeof value === 'number' ? value : plainMs(value);
    const isPlain = Math.abs(ms) < DELAY_MAX_MS && (ms >= 0 || name === 'delay');
    return !isPlain && 'a duration such as "14d" or "1h30m", or its milliseconds';
  }
  if (TIMES.has(name)) {
    const isIso = isText && ISO_TIME.test(value) && !Number.isNaN(Date.parse(value));
    return !isIso && !types.isDate(value) && 'a Date, or a time such as "2030-01-31T09:00:00Z"';
  }
  switch (name) {
    case 'count': {
      const isCount = Number.isInteger(value) && Number(value) > 0 && Number(value) < 2 ** 31;
      return !isCount && 'a whole number from 1, below 2**31';
    }
    case 'overlap':
      return !/^(allow|wait|skip)$/.test(String(value)) && 'allow, wait or skip';
    case 'headers': {
      const isPlain = (one: unknown) => typeof one === 'string' || isBytesOrNull(one);
      return !(isRecord(value) && Object.values(value).every(isPlain)) && 'an object of strings';
    }
    case 'key':
      return !isText && !types.isUint8Array(value) && 'a string or a Uint8Array';
    default:
      return !(isText && value !== '') && 'a string with content';
  }
}
