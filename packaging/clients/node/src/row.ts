// Refuses the rows that the outbox could never forward, whatever the configs of their queue.
//
// The server sees a row only after its commit, when no caller can be told. _rows.py has the same
// rules, and both libraries test them against the server with ../../testdata/rows.json.
import { InvalidError } from './errors.js';
import { type Encoded, durationMs } from './record.js';

/** The fields of a record's schedule, under the names of their options. */
type Given = Record<string, string | undefined>;

interface Fields {
  idempotency_key: string;
  value?: string;
  headers?: Record<string, string> | { name: string; value?: string }[];
  schedule?: Given;
}

const QUEUE_NAME = /^[A-Za-z0-9._-]{1,249}$/;
/** A request, less what the forwarder adds. */
const RECORD_BYTES_MAX = (4 << 20) - 128;
const ID_BYTES_MAX = 255;
const HEADERS_MAX = 100;
const REASON_BYTES_MAX = 4 << 10;
/** A record of 1 MiB also holds the run's ID and the headers. */
const RUN_DATA_BYTES_MAX = (1 << 20) - 1024;
const OPTIONS: Given = { in: 'delay', due: 'at', expire: 'deadline', max_lateness: 'maxLateness' };
const RECURRING = ['cron', 'every'];
const CONFLICTS = { delay: ['at'], cron: ['every', 'at', 'delay'], deadline: RECURRING };
const NEEDS = {
  start: ['cron'],
  tz: RECURRING,
  count: RECURRING,
  until: RECURRING,
  overlap: RECURRING,
  maxLateness: RECURRING,
};
const DURATION_MS_MIN = { every: 100, maxLateness: 1000 };
const DAY_MS = 86_400_000;
/** From the second to the day of the week. */
const CRON_NUMBER_MAX = [59, 59, 23, 31, 12, 7];

export function checkRows(queue: string, records: Encoded[]): void {
  if (!QUEUE_NAME.test(queue)) {
    const advice = 'give up to 249 ASCII letters, digits, dots, underscores and hyphens';
    throw new InvalidError(`${quoted(queue)} cannot be the name of a queue; ${advice}`);
  }
  for (const [index, { json }] of records.entries()) {
    try {
      checkRecord(json);
    } catch (error) {
      if (records.length === 1) throw error;
      throw new InvalidError(`the job at index ${index} is invalid: ${(error as Error).message}`);
    }
  }
}

function checkRecord(json: string): void {
  checkText('the encoded job', json, RECORD_BYTES_MAX, 'store its data elsewhere');
  const fields = JSON.parse(json) as Fields;
  const schedule = Object.entries(fields.schedule ?? {});
  const given: Given = Object.fromEntries(schedule.map(([name, v]) => [OPTIONS[name] ?? name, v]));
  checkText('id', given.id ?? given.cancel, ID_BYTES_MAX, 'give a hash of it');
  checkText('idempotencyKey', fields.idempotency_key, ID_BYTES_MAX, 'give a hash of it');
  checkHeaders(fields);
  checkCombination(given);
  checkTimes(given);
  if (given.cron) checkCron(given.cron);
  if (given.tz) checkZone(given.tz);
}

function quoted(text: string): string {
  return JSON.stringify(text.slice(0, 60));
}

function checkText(what: string, text = '', limit: number, advice: string): void {
  const bytes = Buffer.byteLength(text);
  if (bytes <= limit) return;
  throw new InvalidError(`${what} has ${bytes} bytes, and the limit is ${limit}; ${advice}`);
}

function checkHeaders({ headers: given = {}, value }: Fields): void {
  const headers = new Map(
    Array.isArray(given) ? given.map((one) => [one.name, one.value]) : Object.entries(given),
  );
  if (headers.size > HEADERS_MAX) {
    throw new InvalidError(`the job has ${headers.size} headers; give at most ${HEADERS_MAX}`);
  }
  checkText('the reason', headers.get('chronos-run-cancel'), REASON_BYTES_MAX, 'shorten it');
  if (headers.has('chronos-run-start') || headers.has('chronos-run-signal')) {
    checkText('with tx, data', value, RUN_DATA_BYTES_MAX, 'store it elsewhere');
  }
}

function checkCombination(given: Given): void {
  for (const [one, others] of Object.entries(CONFLICTS)) {
    const other = one in given && others.find((name) => name in given);
    if (other) throw new InvalidError(`a job has both ${one} and ${other}; give one of them`);
  }
  for (const [name, needed] of Object.entries(NEEDS)) {
    if (!(name in given) || needed.some((other) => other in given)) continue;
    throw new InvalidError(`${name} needs ${needed.join(' or ')}; add that, or leave ${name} out`);
  }
}

function checkTimes(given: Given): void {
  for (const [name, least] of Object.entries(DURATION_MS_MIN)) {
    const text = given[name];
    if (text === undefined || durationMs(name, text) >= least) continue;
    throw new InvalidError(`${name} is ${text}; give at least ${least}ms`);
  }
  if (given.tz && given.every && durationMs('every', given.every) % DAY_MS !== 0) {
    throw new InvalidError('tz has no effect unless every is a number of whole days; leave it out');
  }
  const timeOf = (name: string) => Date.parse(given[name] ?? ''); // NaN is in no order.
  const advice = 'give a later one, or leave it out';
  if (timeOf('deadline') <= timeOf('at')) {
    throw new InvalidError(`deadline is not after at; ${advice}`);
  }
  if (given.jitter && timeOf('deadline') - timeOf('at') < durationMs('jitter', given.jitter)) {
    throw new InvalidError(`deadline is within the jitter; ${advice}`);
  }
  if (timeOf('until') < timeOf('at')) throw new InvalidError(`until is before at; ${advice}`);
}

/** Checks the number of fields and their ranges. The server owns the rest of the grammar. */
function checkCron(cron: string): void {
  if (/^\s*(@|cron\()/i.test(cron)) return;
  const fields = cron.trim().split(/\s+/);
  if (fields.length < 5 || fields.length > 7) {
    throw new InvalidError(`cron is ${quoted(cron)}; give five fields, as in "30 9 * * MON-FRI"`);
  }
  for (const [i, most] of CRON_NUMBER_MAX.slice(fields.length === 5 ? 1 : 0).entries()) {
    const field = fields[i]!;
    if (!field.match(/(?<![/\d])\d+/g)?.some((number) => Number(number) > most)) continue;
    throw new InvalidError(
      `cron has the field ${field.slice(0, 60)}, whose numbers end at ${most}`,
    );
  }
}

function checkZone(name: string): void {
  try {
    // Unlike the server, Intl takes an offset, and ignores the case. It may also rename a zone.
    const known = new Intl.DateTimeFormat('en', { timeZone: name }).resolvedOptions().timeZone;
    const isMiscased = known !== name && known.toLowerCase() === name.toLowerCase();
    if (/^[A-Z]/.test(name) && !isMiscased) return;
  } catch {
    // The zone is unknown.
  }
  throw new InvalidError(`tz is ${quoted(name)}; give an IANA time zone, such as "Europe/Berlin"`);
}
