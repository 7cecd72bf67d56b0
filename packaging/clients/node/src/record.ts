// Translates arguments to the server's JSON. The server checks their values.
import { randomUUID } from 'node:crypto';
import { types } from 'node:util';

import { InvalidError, checkNames } from './errors.js';

/** A text with a unit, such as "90s" or "14d", or a number of milliseconds. */
export type Duration = string | number;

export interface AddOptions {
  /**
   * Names the job for `cancel` and `get`. A recurring job needs it. A single job replaces the
   * earlier ones with this ID, unless they are running.
   */
  id?: string | undefined;
  /** Groups jobs for a queue's `ordered`, `fair`, `keyRate` and `keyConcurrency`. */
  key?: string | undefined;
  headers?: Record<string, string> | undefined;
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

/** A job or a cancellation that is ready to be sent. */
export interface Encoded {
  json: string;
  id?: string;
  /** Whether the application chose the idempotency key. */
  hasOwnKey: boolean;
}

const OPTIONS: (keyof AddOptions)[] = [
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
const RENAMED: Record<string, string> = { delay: 'in', at: 'due', deadline: 'expire' };
const DURATIONS = new Set(
  'delay jitter every maxLateness backoff backoffMax lock deadLetterRetention'.split(' '),
);

export function durationText(duration: Duration): string {
  return typeof duration === 'number' ? `${Math.ceil(duration)}ms` : duration;
}

/** Returns options under the server's names, without those that are not set. */
export function fieldsOf(options: object): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined) continue;
    // JSON would turn these into null, and the job would run at once.
    if (Number.isNaN(types.isDate(value) ? value.getTime() : value)) {
      throw new InvalidError(`the option ${name} is ${value}; check how it is computed`);
    }
    const field = RENAMED[name] ?? name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    fields[field] = DURATIONS.has(name) ? durationText(value) : value;
  }
  return fields;
}

/** The server stores a string as it is, so a value is sent as its JSON text. */
function valueOf(data: unknown): { value: string } | { value_base64: string } {
  if (types.isUint8Array(data)) return { value_base64: Buffer.from(data).toString('base64') };
  try {
    const value: string | undefined = JSON.stringify(data);
    if (value === undefined) throw new TypeError(`its type is ${typeof data}`);
    return { value };
  } catch (cause) {
    const advice = 'give a value that JSON.stringify accepts, or a Uint8Array';
    throw new InvalidError(`the job's data is not JSON (${cause}); ${advice}`, { cause });
  }
}

export function encodeJob(data: unknown, options: AddOptions): Encoded {
  checkNames(options, OPTIONS, InvalidError);
  if (types.isDate(options.delay)) {
    throw new InvalidError('delay is a Date; give a due time as the option at');
  }
  if ((options.cron ?? options.every) && !options.id) {
    const why = 'without one, each start adds it again, and cancel() cannot name it';
    throw new InvalidError(`a recurring job needs the option id; ${why}`);
  }
  const { key, headers, idempotencyKey, ...timing } = options;
  const schedule = fieldsOf(timing);
  const json = JSON.stringify({
    ...valueOf(data),
    key,
    headers,
    idempotency_key: idempotencyKey ?? randomUUID(),
    schedule: Object.keys(schedule).length > 0 ? schedule : undefined,
  });
  return { json, id: options.id, hasOwnKey: idempotencyKey !== undefined };
}

export function encodeCancellation(id: string): Encoded {
  const json = JSON.stringify({ schedule: { cancel: id }, idempotency_key: randomUUID() });
  return { json, id, hasOwnKey: false };
}
