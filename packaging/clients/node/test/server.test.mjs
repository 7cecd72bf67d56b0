// Tests with a real server. integration/appclients has the scenarios that all workers share.
import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { EventEmitter, once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { after, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';

import { BatchError, Client, ConfigError, Defer, InvalidError, RetryError } from 'chronosdb';
import { startServer } from 'chronosdb/testing';

const chronos = await startServer({ args: ['--group-share-min-record-lock-duration', '1s'] });
after(chronos.close);

/**
 * Declares a queue with a client of its own.
 * @param {string} name
 * @param {import('chronosdb').QueueSettings} settings
 */
async function open(name, settings = {}) {
  /** @type {string[]} */
  const log = [];
  const client = new Client(chronos.url, { logger: { warn: (line) => log.push(line) } });
  const queue = client.queue(name);
  await queue.declare({ partitions: 1, backoff: '1h', backoffJitter: 0, ...settings });
  return { client, queue, log };
}

/**
 * Drains a queue, and returns the data of its jobs.
 * @param {import('chronosdb').Queue} queue
 */
async function drained(queue) {
  /** @type {unknown[]} */
  const data = [];
  assert.equal(await queue.drain((job) => data.push(job.data)), data.length);
  return data;
}

/** @param {string} name */
async function jobsOf(name) {
  const response = await fetch(`${chronos.url}/v1/queues/${name}/jobs`);
  const page = await response.json();
  return /** @type {{jobs: {state_name: string, failure: string}[]}} */ (page).jobs;
}

test('require gets the classes that import gets', () => {
  const require = createRequire(import.meta.url);
  assert.equal(require('chronosdb').Defer, Defer);
  assert.equal(require('chronosdb/testing').startServer, startServer);
});

test('a server that cannot start says why', async () => {
  await assert.rejects(startServer({ binary: 'no-such-chronos' }), /ConfigError: .*install it/);
  await assert.rejects(startServer({ args: ['--no-such-flag'] }), /no-such-flag/);
});

test('a reminder is postponed, and another is cancelled', async () => {
  const { queue, log } = await open('reminders');
  const at = new Date((await chronos.now()).getTime() + 14 * 86_400_000);
  await queue.add('first', { id: 'a', delay: 60_000 });
  assert.deepEqual((await queue.add('postponed', { id: 'a', at })).due, at);
  await queue.add('cancelled', { id: 'b', delay: '1d' });
  await queue.cancel('b');
  assert.deepEqual((await queue.get('a'))?.due, at);
  assert.equal((await queue.get('b'))?.state, 'cancelled');
  await chronos.advance('13d');
  assert.deepEqual(await drained(queue), []);
  await chronos.advance('1d');
  assert.deepEqual(await drained(queue), ['postponed']);
  assert.equal((await queue.get('a'))?.state, 'completed');
  assert.equal(await queue.get('c'), undefined);
  assert.equal(log.length, 0);
  await queue.cancel('c');
  assert.match(log.join(), /cancellation had no effect/);
  assert.equal(await queue.get('c'), undefined);
});

test('a declaration applies what has changed', async () => {
  const { queue } = await open('changed', { attempts: 5 });
  await queue.declare({ attempts: 2, backoff: 60_000 });
  await queue.add(1);
  const fail = () => assert.fail('always');
  await assert.rejects(queue.drain(fail), /always/);
  await chronos.advance('1m');
  await assert.rejects(queue.drain(fail), /always/);
  assert.equal((await jobsOf('changed'))[0].state_name, 'dead');
});

test('a recurring job that is added again keeps its timetable and its count', async () => {
  const { queue } = await open('recurring');
  const declare = () => queue.add('run', { id: 'a', every: '1h', count: 2 });
  const { due } = await declare();
  await chronos.advance('10m');
  await declare();
  assert.deepEqual((await queue.get('a'))?.due, due);
  await chronos.advance('55m');
  await declare();
  await chronos.advance('5h');
  assert.deepEqual(await drained(queue), ['run', 'run']);
});

test('data and options arrive unchanged', async () => {
  const { queue } = await open('values');
  const values = ['7', '', null, 0, { a: ['ü', '\ud800'] }];
  await queue.addMany(values.map((data) => ({ data })));
  assert.deepEqual(await drained(queue), values);

  const deadline = new Date((await chronos.now()).getTime() + 3_600_000);
  await queue.add(Uint8Array.of(255, 0), { id: 'a', key: 'k', headers: { h: 'v' }, deadline });
  await chronos.advance(1);
  /** @type {import('chronosdb').Job[]} */
  const jobs = [];
  await queue.drain((job) => jobs.push(job));
  assert.deepEqual(
    jobs.map((job) => [[...job.raw], job.id, job.key, job.headers.h, job.deadline, job.attempt]),
    [[[255, 0], 'a', 'k', 'v', deadline, 1]],
  );
  const twice = await queue.addMany([1, 2].map((data) => ({ data, idempotencyKey: 'once' })));
  assert.deepEqual(
    twice.map((added) => added.duplicate),
    [false, true],
  );
});

test('a key and headers that are not UTF-8 arrive as bytes', async () => {
  const { queue } = await open('bytes');
  const key = Buffer.of(255, 0);
  const headers = { trace: Buffer.of(254), text: 'ü', empty: '', none: null };
  await queue.add(1, { key, headers });
  /** @type {import('chronosdb').Job[]} */
  const jobs = [];
  await queue.drain((job) => jobs.push(job));
  assert.deepEqual(
    jobs.map((job) => [job.key, Object.keys(headers).map((name) => job.headers[name])]),
    [[key, Object.values(headers)]],
  );
});

test('a job has the value that it had when it was yielded', async () => {
  const { queue } = await open('yielded');
  function* mails() {
    const data = { to: '' };
    for (data.to of ['ann', 'bob']) yield { data };
  }
  await queue.addMany(mails());
  assert.deepEqual(await drained(queue), [{ to: 'ann' }, { to: 'bob' }]);
});

test('a value that JSON would change is refused with its field', async () => {
  const { queue } = await open('changed-values');
  class Money {
    currency = 'EUR';
    #cents = 7;
    get cents() {
      return this.#cents;
    }
  }
  const circle = { self: {} };
  circle.self = circle;
  const wrong = [
    ...[NaN, -Infinity, 1n, Symbol(), () => {}, new Date('soon'), /a/, new Error('a'), new Money()],
    ...[new Set([1]), new Map(), Promise.resolve(), new URLSearchParams('a=1'), Object(1)],
    ...[Buffer.of(1), Float32Array.of(1), new ArrayBuffer(1), undefined, [1].values()],
    Object.create({ inherited: 1 }),
  ];
  for (const value of wrong) {
    const added = queue.add({ 'a b': { to: [0, value] } });
    await assert.rejects(added, /^InvalidError: data\["a b"\]\.to\[1\] is .*; /);
  }
  await assert.rejects(queue.add(circle), /data\.self is circular/);
  await assert.rejects(queue.add(Array(1)), /data\[0\] is undefined/);
  // @ts-expect-error Headers are a plain object.
  await assert.rejects(queue.add(1, { headers: new Map([['a', 'b']]) }), /option headers is .*Map/);
  await assert.rejects(queue.add(1, { delay: Infinity }), /option delay is Infinity/);
  assert.deepEqual(await drained(queue), []);

  class Mail {
    to = 'ann';
    send() {}
  }
  await queue.add([new Mail(), new Date(0), new URL('a:b'), { note: undefined }, 2 ** 60, 1e21]);
  const arrived = [{ to: 'ann' }, '1970-01-01T00:00:00.000Z', 'a:b', {}, 2 ** 60, 1e21];
  assert.deepEqual(await drained(queue), [arrived]);
});

test('a number that JavaScript would round makes its job dead', async () => {
  const { queue } = await open('numbers');
  const kept = '["1234567890123456789\\"", 9007199254740992, 0.12345678901234567890, 1e+300]';
  const texts = { kept, user: '{"a":[1,{"user":1234567890123456789}]}', huge: '1e400' };
  await queue.addMany(Object.entries(texts).map(([id, text]) => ({ id, data: Buffer.from(text) })));
  /** @type {unknown[]} */
  const data = [];
  assert.equal(await queue.drain((job) => data.push(job.data)), 3);
  assert.deepEqual(data, [JSON.parse(kept)]);
  const [user, huge] = [await queue.get('user'), await queue.get('huge')];
  assert.deepEqual([user?.state, huge?.state], ['dead', 'dead']);
  assert.match(String(user?.failure), /job\.data\.a\[1\]\.user is 1234567890123456789, .*job\.raw/);
});

test('a repeated cancellation with a key spares the newer job', async () => {
  const { queue } = await open('webhook');
  await queue.add('monthly', { id: 'a', delay: '1m' });
  for (const _ of [1, 2]) {
    await queue.cancel('a', { idempotencyKey: 'cancel-1' });
    await queue.add('yearly', { id: 'a', delay: '1m', idempotencyKey: 'add-1' });
  }
  // @ts-expect-error The option is idempotencyKey.
  await assert.rejects(queue.cancel('a', { key: 'k' }), /unknown option key/);
  await chronos.advance('1m');
  assert.deepEqual(await drained(queue), ['yearly']);
});

test('a cancellation ends a chain, but not one that begins after it', async () => {
  const { queue } = await open('dunning');
  const events = new EventEmitter();
  await queue.add(1, { id: 'a' });
  /** @type {boolean[]} */
  const dropped = [];
  const first = queue.drain(async () => {
    await new Promise((resolve) => events.emit('running', resolve));
    const successors = ['a', 'b'].map((id) => ({ data: `${id} 2`, id, delay: '1m' }));
    for (const added of await queue.addMany(successors)) dropped.push(added.cancelled);
  });
  const [resume] = await once(events, 'running');
  await queue.cancel('a');
  resume();
  await first;
  assert.deepEqual(dropped, [true, false]);
  await chronos.advance('1m');
  assert.deepEqual(await drained(queue), ['b 2']);

  await queue.add(1, { id: 'a' });
  /** @type {unknown[]} */
  const steps = [];
  await queue.drain(async ({ data }) => {
    if (steps.push(data) === 2) await queue.cancel('a');
    if (steps.length < 3) await queue.add(steps.length + 1, { id: 'a' });
  });
  assert.deepEqual(steps, [1, 2, 3]);
});

test('an attempt fails at its time limit, whatever its handler then returns', async () => {
  const { queue } = await open('limited', { timeout: 1000 });
  await queue.add(1, { id: 'a' });
  await assert.rejects(
    queue.drain((job) => once(job.signal, 'abort')),
    /job a of limited has failed: time limit/,
  );
  const status = await queue.get('a');
  assert.equal(status?.state, 'retrying');
  assert.match(String(status?.failure), /^time limit/);
  await queue.declare({ timeout: 'forever' });
});

test('a job is completed only if its handler has run to its end', async () => {
  const { queue } = await open('ends');
  async function* generator() {}
  const broken = () => nextTurn().then(() => assert.fail('broken'));
  assert.throws(() => queue.work(generator), /InvalidError: the handler is a generator/);
  /** @type {[import('chronosdb').Handler, import('chronosdb').Around | undefined, RegExp][]} */
  const cases = [
    [() => generator(), undefined, /returned a generator/],
    [() => [1, 2].map(broken), undefined, /broken/],
    [broken, () => {}, /has not called run/],
    [broken, (_, run) => void run(), /broken/],
    [broken, (_, run) => run().catch(() => {}), /broken/],
    [() => nextTurn(), (_, run) => Promise.all([run(), run()]), /twice at once/],
    [() => {}, (_, run) => run().then(() => assert.fail('no commit')), /no commit/],
  ];
  for (const [handler, around, cause] of cases) {
    await queue.add(1, { id: 'a' });
    await assert.rejects(queue.drain(handler, { around }), cause);
    const status = await queue.get('a');
    assert.equal(status?.state, 'retrying');
    assert.match(String(status?.failure), cause);
  }
  await queue.add(1, { id: 'a' });
  let runs = 0;
  await queue.drain(() => assert.ok(runs++), { around: (_, run) => run().catch(run) });
  assert.equal((await queue.get('a'))?.state, 'completed');
});

test("a job sees its hook's context, and none of another job", async () => {
  const { queue } = await open('contexts');
  await queue.addMany(['now', null, 'later', null].map((data) => ({ data })));
  const [customer, span] = [new AsyncLocalStorage(), new AsyncLocalStorage()];
  /** @type {unknown[]} */
  const seen = [];
  /** @param {import('chronosdb').Job} job */
  async function handle({ data }) {
    if (seen.push(customer.getStore()) === 4) void worker.close();
    if (data === 'later') await nextTurn();
    if (data) customer.enterWith(data);
  }
  const worker = queue.work(handle);
  await worker.done;
  assert.deepEqual(seen, Array(4).fill(undefined));
  await queue.add('own');
  /** @type {import('chronosdb').Around} */
  const around = (job, run) => span.run(job.data, run);
  assert.equal(await queue.drain(() => assert.equal(span.getStore(), 'own'), { around }), 1);
});

test('a busy queue leaves the slots of another, and both close together', async () => {
  const { client, queue: exports } = await open('exports');
  const charges = client.queue('charges');
  await charges.declare();
  await exports.addMany([1, 2].map((data) => ({ data })));
  const events = new EventEmitter();
  /** @type {string[]} */
  const started = [];
  const worker = client.work(
    [
      exports.handle(() => Promise.all([once(events, 'charged'), charges.add(7)])),
      charges.handle(() => {
        void worker.close();
        events.emit('charged');
      }),
    ],
    { around: (job, run) => started.push(`${job.topic} ${job.data}`) && run() },
  );
  await worker.done;
  assert.deepEqual(started, ['exports 1', 'charges 7']);
  assert.deepEqual(await drained(exports), [2]);
  assert.deepEqual(await drained(charges), []);
});

test("within a group, a job reaches only its own queue's handler", async () => {
  const { client, queue: audits, log } = await open('audits');
  const [sms, push] = ['sms', 'push'].map((name) => client.queue(name, { group: 'notify' }));
  for (const queue of [sms, push]) await queue.declare({ partitions: 1 });
  /** @type {string[]} */
  const ran = [];
  const handlers = [
    audits.handle((job) => ran.push(`audit ${job.data}`)),
    sms.handle((job) => ran.push(`sms ${job.data}`) && push.add(2)),
    push.handle((job) => ran.push(`push ${job.data}`) && audits.add(3)),
  ];
  await sms.add(1);
  assert.equal(await client.drain(handlers), 3);
  assert.deepEqual(ran, ['sms 1', 'push 2', 'audit 3']);

  await push.add(4);
  await assert.rejects(client.drain([handlers[1]]), /InvalidError: the queue push .* no handler/);
  const worker = client.work([handlers[1]]);
  while (log.length === 0) await sms.get('none');
  await worker.close();
  assert.match(log.join(), /the queue push .* no handler/);
  await chronos.advance('1m');
  /** @type {number[]} */
  const attempts = [];
  await push.drain((job) => attempts.push(job.attempt));
  assert.deepEqual([ran.length, attempts], [3, [1]]);

  assert.throws(() => client.work([handlers[1], handlers[1]]), /sms has two handlers/);
  assert.throws(() => chronos.client.work(handlers), /another client/);
  // @ts-expect-error The queue lacks its handler.
  assert.throws(() => client.work([sms]), /give a list of queues with their handlers/);
});

test('with tx, a call inserts rows that the server takes, or refuses all of them', async (t) => {
  const { queue } = await open('outbox');
  const query = t.mock.fn(async (/** @type {string} */ _, /** @type {unknown[]=} */ _values) => [
    1,
  ]);
  const tx = { query, escapeLiteral: String };
  /** @type {object[]} */
  const wrong = [
    { delay: '14 dayz' },
    { delay: '14' },
    { delay: Date.now() },
    { at: 'soon' },
    { jitter: -1 },
  ];
  for (const options of [...wrong, { id: 7 }, { key: null }, { headers: { a: 1 } }, { tx }]) {
    const added = queue.addMany([{ data: 1 }, { data: 2, ...options }], { tx });
    await assert.rejects(added, new RegExp(`index 1 is invalid: .*option ${Object.keys(options)}`));
  }
  // @ts-expect-error This is a pool.
  await assert.rejects(queue.add(1, { tx: { query } }), /InvalidError: .*a pool would/);
  // @ts-expect-error The transaction is missing.
  await assert.rejects(queue.cancel('a', { tx: null }), /InvalidError: tx must be/);
  assert.equal(query.mock.callCount(), 0);

  await queue.add(1, { id: 'a', delay: '1h30m', tx });
  await queue.addMany([{ data: 2, id: 'b', delay: 60_000 }, { data: 3 }], { tx });
  await queue.cancel('b', { tx });
  assert.equal(await queue.get('a'), undefined);
  for (const call of query.mock.calls) {
    const [name, records] = /** @type {[string, string]} */ (call.arguments[1]);
    const response = await fetch(`${chronos.url}/v1/queues/${name}/records`, {
      method: 'POST',
      headers: { 'Content-Type': 'application/json' },
      body: `{"records":[${records.split('\n')}]}`,
    });
    assert.equal(response.status, 200);
  }
  await chronos.advance('2h');
  assert.deepEqual(await drained(queue), [3, 1]);
});

/** @type {{accepted: object[], refused: [object, string][]}} */
const ROWS = JSON.parse(readFileSync(new URL('../../testdata/rows.json', import.meta.url), 'utf8'));

/**
 * @param {object} row
 * @param {Date} now
 */
function jobOf(row, now) {
  const options = Object.entries(row).map(([name, value]) => {
    if (name === 'header_count') return ['headers', { ...Array(value).fill('') }];
    if (/^(at|deadline|start|until)$/.test(name))
      return [name, new Date(+now + value * 86_400_000)];
    const repeated = /^(\p{L})\*(\d+)$/u.exec(value);
    const option = name.replace(/_(.)/, (_, letter) => letter.toUpperCase());
    return [option, repeated ? repeated[1].repeat(Number(repeated[2])) : value];
  });
  return { data: 1, ...Object.fromEntries(options) };
}

test('with tx, a job is refused if and only if the server refuses it', async (t) => {
  const { client, queue } = await open('rows');
  const now = await chronos.now();
  const tx = { query: t.mock.fn(async () => [1]), escapeLiteral: String };
  for (const [row, refusal] of ROWS.refused) {
    const error = await queue.addMany([jobOf(row, now)]).catch((e) => e);
    assert.ok(error.cause instanceof InvalidError, refusal);
    const added = queue.addMany([{ data: 0 }, jobOf(row, now)], { tx });
    await assert.rejects(added, new RegExp(`InvalidError: .*index 1 is invalid: .*${refusal}`));
  }
  await assert.rejects(queue.cancel('x'.repeat(256), { tx }), /InvalidError: id has 256 bytes/);
  await assert.rejects(client.queue('my mails').add(1, { tx }), /cannot be the name of a queue/);
  const miscased = { id: 'a', cron: '@daily', tz: 'Europe/berlin', tx };
  await assert.rejects(queue.add(1, miscased), /IANA time zone/);
  const flows = client.workflows('flows');
  await assert.rejects(flows.cancel('a', 'r'.repeat(4097), { tx }), /the reason has 4097 bytes/);
  const data = 'x'.repeat((1 << 20) - 1024 - '""'.length);
  await assert.rejects(flows.add('a', `${data}x`, { tx }), /with tx, data has 1047553 bytes/);
  assert.equal(tx.query.mock.callCount(), 0);

  await flows.add('a', data, { tx });
  await flows.cancel('a', 'r'.repeat(4096), { tx });
  for (const job of ROWS.accepted.map((row) => jobOf(row, now))) {
    await queue.addMany([job]);
    await queue.addMany([job], { tx });
    await queue.cancel('a');
  }
});

test('an invalid job fails only its own call', async () => {
  const { queue } = await open('invalid');
  const invalid = [
    { data: 1n },
    { data: undefined },
    { data: 0, id: 'a', cron: '0 9 *' },
    { data: 0, delay: NaN },
    { data: 0, at: new Date('soon') },
    { data: 0, dleay: '1s' },
    { data: 'x'.repeat(5 << 20) },
  ];
  const error = await queue
    .addMany(invalid.flatMap((job, i) => [job, { data: i }]))
    .catch((e) => e);
  assert.ok(error instanceof BatchError);
  assert.deepEqual(
    error.results.map((result) => result.status === 'rejected' && result.reason.name),
    invalid.flatMap(() => ['InvalidError', false]),
  );
  assert.deepEqual(await drained(queue), [...invalid.keys()]);
});

test('concurrent calls with one ID keep their order', async () => {
  const { client, queue } = await open('order');
  await Promise.all([
    queue.add('old', { id: 'a', delay: '1m' }),
    queue.add('cancelled', { id: 'b', delay: '1m' }),
    client.queue('order').cancel('a'),
    queue.add('new', { id: 'a', delay: '1m' }),
    queue.cancel('b'),
  ]);
  await chronos.advance('1m');
  assert.deepEqual(await drained(queue), ['new']);
});

test('a batch may exceed the limits of a request', async () => {
  const { queue } = await open('large');
  const jobs = Array.from({ length: 1500 }, (_, i) => ({ data: `${i} ${'€'.repeat(1500)}` }));
  await queue.addMany(jobs);
  /** @type {unknown[]} */
  const data = [];
  const worker = queue.work((job) => data.push(job.data) === jobs.length && void worker.close(), {
    concurrency: 1000,
  });
  await worker.done;
  assert.deepEqual(
    data,
    jobs.map((job) => job.data),
  );
  assert.deepEqual(await jobsOf('large'), []);
});

test('the urgent queue of a group comes first', async () => {
  const urgent = chronos.client.queue('urgent', { group: 'sender' });
  const bulk = chronos.client.queue('bulk', { group: 'sender' });
  await bulk.declare();
  await urgent.declare({ priorities: ['urgent', 'bulk'] });
  await bulk.add('newsletter');
  await urgent.add('password');
  assert.deepEqual(await drained(bulk), ['password', 'newsletter']);
  await urgent.declare({ priorities: { urgent: 3, bulk: 1 } });
  await assert.rejects(urgent.declare({ priorities: { urgent: -1, bulk: 1 } }), /weight/);
});

test('a failure keeps its cause, and fails only its own job', async () => {
  const { queue, log } = await open('failures');
  await queue.addMany(
    [Buffer.from('{'), 'error', 'defer', 'retry', 'ok'].map((data) => ({ data })),
  );
  /** @param {import('chronosdb').Job} job */
  function sendMail({ data }) {
    if (data === 'error') throw new Error('outer \ud800', { cause: new Error('inner') });
    if (data === 'defer') throw new Defer('30 months');
    if (data === 'retry') throw new RetryError('later', '60d');
  }
  await assert.rejects(queue.drain(sendMail), /outer/);
  await assert.rejects(queue.drain(sendMail), /delay is invalid/);
  assert.equal(await queue.drain(sendMail), 2);
  const failures = (await jobsOf('failures'))
    .map((job) => `${job.state_name} ${job.failure}`)
    .sort();
  assert.equal(failures.length, 4);
  assert.match(failures[0], /^dead FinalError: .*not JSON/);
  assert.match(failures[1], /^dead InvalidError: the handler's delay is invalid.*30 months/);
  assert.match(failures[2], /^retrying Error: outer.*at .*sendMail.*inner/s);
  assert.equal(log.length, 4);
  await chronos.advance('59d');
  assert.deepEqual(await drained(queue), ['error']);
  await chronos.advance('1d');
  assert.deepEqual(await drained(queue), ['retry']);
});

test("a failure's reason has its causes, but not the fields of its error", async () => {
  const { queue, log } = await open('fields');
  await queue.add(1, { id: 'a' });
  const refusal = Object.assign(new Error('status 500'), { headers: { Authorization: 'secret' } });
  refusal.cause = refusal;
  await assert.rejects(queue.drain(() => Promise.reject(new AggregateError([refusal], 'no host'))));
  const failure = (await queue.get('a'))?.failure;
  assert.match(String(failure), /^AggregateError: no host.*Caused by: Error: status 500/s);
  assert.doesNotMatch(`${failure} ${log}`, /secret/);
});

test("a retrying job's status has its attempts, its next one, and its error's type", async () => {
  class Declined extends Error {}
  const { queue } = await open('declined', { backoff: '1000h' });
  await queue.add(1, { id: 'a' });
  await assert.rejects(queue.drain(() => Promise.reject(new Declined('no funds'))));
  const status = await queue.get('a');
  assert.deepEqual([status?.state, status?.attempts], ['retrying', 1]);
  assert.equal(Math.round((Number(status?.due) - Number(await chronos.now())) / 3_600_000), 1000);
  assert.match(String(status?.failure), /^Declined: no funds\n +at /);
});

test('a list of waits is explained', async () => {
  const backoff = /** @type {any} */ (['1d', '3d']);
  await assert.rejects(open('waits', { backoff }), /InvalidError: .*factor.*RetryError/);
});

test('a very long reason keeps both of its ends', async () => {
  const { queue } = await open('long');
  await queue.add(1, { id: 'a' });
  // Both cuts split a surrogate pair.
  const error = new Error(`body${'😀'.repeat(50_000)}`, { cause: 'disks full' });
  error.stack = '';
  await assert.rejects(queue.drain(() => Promise.reject(error)));
  assert.match(
    String((await queue.get('a'))?.failure),
    /^Error: body😀.*Caused by: 'disks full'$/s,
  );
});

test("Kafka's port is named at once", async () => {
  for (const scheme of ['http', 'https']) {
    const logger = { warn: assert.fail };
    const queue = new Client(`${scheme}://${chronos.bootstrap}`, { logger }).queue('q');
    await assert.rejects(queue.add(1), /ConfigError: .* is Kafka's port.*--http-addr/);
    await assert.rejects(queue.work(() => {}).done, /ConfigError: .* is Kafka's port/);
  }
});

test('a blocked event loop is named, and a job whose lock it has cost does not start', async (t) => {
  const { queue, log } = await open('blocked', { lock: '1m' });
  await queue.addMany([{ data: 1 }, { data: 2 }]);
  let runs = 0;
  function block() {
    runs++;
    const now = performance.now.bind(performance);
    t.mock.method(performance, 'now', () => now() + 61_000);
    void worker.close();
  }
  const worker = queue.work(block, { concurrency: 2 });
  await worker.done;
  assert.equal(runs, 1);
  assert.match(log.join(), /the event loop was blocked/);
});

test('a failure belongs to the job that the state describes', async () => {
  for (const isSpared of [false, true]) {
    const { queue } = await open(`spared-${isSpared}`);
    const replace = () => queue.add(2, { id: 'a', delay: '1m' });
    await queue.add(1, { id: 'a' });
    const failed = queue.drain(async () => {
      if (isSpared) await replace();
      assert.fail('old');
    });
    await assert.rejects(failed, /old/);
    if (!isSpared) await replace();
    assert.equal(Boolean((await queue.get('a'))?.failure), isSpared);
    await chronos.advance('1m');
    assert.deepEqual(await drained(queue), [2]);
    const status = await queue.get('a');
    assert.equal(status?.state, isSpared ? 'retrying' : 'completed');
    assert.equal(Boolean(status?.failure), isSpared);
  }
});

test('a missing queue and a path in the URL are named', async () => {
  const queue = chronos.client.queue('missing');
  const message = 'there is no queue missing; check the name, or create the queue with declare()';
  const calls = [
    () => queue.add(1),
    () => queue.cancel('a'),
    () => queue.get('a'),
    () => drained(queue),
  ];
  for (const call of calls) await assert.rejects(call, { name: 'NotFoundError', message });
  for (const path of ['/v1', '/api']) {
    const added = new Client(chronos.url + path).queue('q').add(1);
    await assert.rejects(added, new RegExp(`ConfigError: .*remove the URL's path ${path};`));
  }
});

test('wrong options are refused in the terms of the client', async () => {
  const { client, queue } = await open('options');
  /** @type {[object, RegExp][]} */
  const wrong = [
    [{ dealy: '1s' }, /unknown option dealy; the options are id, key, headers, delay,/],
    [{ delay: new Date() }, /the option at$/],
    [{ cron: '0 9 * * *' }, /needs the option id; .*each start/],
    [{ every: '1h' }, /needs the option id/],
  ];
  for (const [options, advice] of wrong) await assert.rejects(queue.add(1, options), advice);
  // @ts-expect-error These are BullMQ's arguments.
  await assert.rejects(queue.add('mail', {}, { delay: 1000 }), /takes \(data, options\)/);
  // @ts-expect-error The second argument is not the data.
  await assert.rejects(queue.add('mail', 7), /must be an object/);
  assert.deepEqual(await drained(queue), []);
  /** @type {object} */
  const unknown = { dryRun: true };
  await assert.rejects(queue.declare(unknown), /option dryRun; the options are attempts,/);
  assert.throws(() => client.queue('q', unknown), /option dryRun; the options are group$/);
  await assert.rejects(startServer(unknown), /option dryRun; the options are binary,/);
  assert.ok(new Client(chronos.url, { token: process.env.UNSET_TOKEN })); // It must compile.
});

test('wrong arguments are refused at once', async () => {
  for (const url of ['localhost:8080', 'http://ann:secret@localhost', 'secret', []]) {
    assert.throws(
      () => new Client(url),
      (e) => e instanceof ConfigError && !/secret/.test(e.message),
    );
  }
  /** @type {object[]} */
  const wrong = [{ pasword: 'secret' }, { password: 'secret' }, { token: 'secret\nmore' }];
  for (const options of [...wrong, { ca: 'ca.crt' }, { cert: 'ann.crt', key: 'secret' }]) {
    assert.throws(
      () => new Client(chronos.url, options),
      (e) => e instanceof ConfigError && !/secret/.test(e.message),
    );
  }
  await new Client(`${chronos.url}, ${chronos.url}`).queue('commas').declare();
  for (const name of ['', '..']) assert.throws(() => chronos.client.queue(name), InvalidError);
  // @ts-expect-error The ID is missing.
  await assert.rejects(chronos.client.queue('commas').get(), InvalidError);
  // @ts-expect-error The option is graceMs.
  assert.throws(() => chronos.client.queue('q').work(() => {}, { grace: 1 }), /option grace;/);
  assert.throws(() => chronos.client.queue('q').work(() => {}, { concurrency: 0 }), InvalidError);
  await chronos.client
    .queue('q')
    .work(() => {})
    .close();
});
