// Tests with an imitated server, for the responses and races that a real one seldom produces.
import assert from 'node:assert/strict';
import dns from 'node:dns';
import { EventEmitter, once } from 'node:events';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { test } from 'node:test';
import { inspect } from 'node:util';

import { AuthError, Client, ConfigError, InvalidError, StuckError } from 'chronosdb';

/**
 * @typedef {object} Call
 * @property {string} route
 * @property {{records?: {value: string}[], receipts?: string[], complete?: string[], max?: number, in?: string, reason?: string}} body
 * @property {import('node:http').IncomingMessage} request
 * @property {(body: object, status?: number, headers?: Record<string, string>) => void} respond
 */

/**
 * Returns a queue, and a function that waits for the queue's next request, which must have the route.
 * @param {import('node:test').TestContext} t
 * @param {import('chronosdb').ClientOptions} options
 */
async function imitate(t, options = {}) {
  /** @type {Call[]} */
  const calls = [];
  const arrivals = new EventEmitter();
  const server = createServer(async (request, response) => {
    calls.push({
      route: String(request.url?.split('/').at(-1)),
      body: /** @type {Call['body']} */ (await json(request)),
      request,
      respond: (body, status = 200, headers) =>
        response.writeHead(status, headers).end(JSON.stringify(body)),
    });
    arrivals.emit('call');
  });
  Object.assign(server, { httpAllowHalfOpen: true });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  const client = new Client(`http://127.0.0.1:${port}`, { logger: { warn() {} }, ...options });
  /** @param {string} [route] */
  async function next(route) {
    while (calls.length === 0) await once(arrivals, 'call');
    const [call] = calls.splice(0, 1);
    assert.equal(call.route, route ?? call.route);
    return call;
  }
  return { url: `http://127.0.0.1:${port}`, client, queue: client.queue('mails'), next };
}

/** @param {string} kind */
const problem = (kind) => ({ type: `urn:chronosdb:problem:${kind}`, detail: kind });
/** @param {string[]} receipts */
const polled = (...receipts) => ({
  lock_ms: 60_000,
  jobs: receipts.map((receipt) => ({ receipt, id: receipt, topic: 'mails', offset: receipt })),
});
const DONE = { results: [{ result: 'done' }] };

test('calls share a request, and a retry repeats the failed records after Retry-After', async (t) => {
  const { queue, next } = await imitate(t);
  const calls = [1, 2, 3].map((data) => queue.add(data));
  const first = await next('records');
  const refusedAt = performance.now();
  const receipts = [{}, { error: 'no leader' }, { error: 'no leader' }];
  first.respond({ ...problem('unavailable'), receipts }, 503, { 'Retry-After': '1' });
  await calls[0];
  const second = await next('records');
  assert.ok(performance.now() - refusedAt >= 1000);
  assert.deepEqual(second.body.records, first.body.records?.slice(1));
  second.respond({ receipts: [{ duplicate: true }, { duplicate: false }] });
  assert.equal((await calls[1]).duplicate, false);
});

test("a URL's Retry-After holds only for that URL, and a quota's for all", async (t) => {
  const [first, second] = [await imitate(t), await imitate(t)];
  const queue = new Client([first.url, second.url], { logger: { warn() {} } }).queue('mails');
  const added = queue.add(1);
  (await first.next('records')).respond({}, 503, { 'Retry-After': '120' });
  (await second.next('records')).respond({}, 503);
  (await second.next('records')).respond({ receipts: [{}] });
  await added;

  const other = new Client([first.url, second.url], { logger: { warn() {} } }).queue('mails');
  const throttled = assert.rejects(other.add(1), /UnavailableError: quota/);
  (await first.next('records')).respond(problem('quota'), 429, { 'Retry-After': '120' });
  await throttled;
});

test('a new connection does not wait for a lookup that hangs', async (t) => {
  const { url, next } = await imitate(t);
  const real = dns.lookup;
  const lookup = t.mock.method(dns, 'lookup');
  lookup.mock.mockImplementation(Object.assign(() => {}, real));
  lookup.mock.mockImplementationOnce(real);
  const queue = new Client(url.replace('127.0.0.1', 'localhost')).queue('mails');
  for (const data of [1, 2, 3]) {
    const added = queue.add(data);
    (await next('records')).respond({ receipts: [{}] }, 200, { Connection: 'close' });
    await added;
  }
  assert.equal(lookup.mock.callCount(), 2);
});

test('a refused retry leaves the outcome unknown', async (t) => {
  const { url, queue, next } = await imitate(t);
  const added = assert.rejects(queue.add(1), /UnavailableError: .*may have taken effect.*invalid/);
  (await next('records')).respond({}, 502);
  (await next('records')).respond(problem('invalid'), 400);
  await added;

  const down = createServer();
  await once(down.listen(0, '127.0.0.1'), 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (down.address());
  await once(down.close(), 'close');
  const client = new Client([`http://127.0.0.1:${port}`, url], { logger: { warn() {} } });
  const refused = assert.rejects(client.queue('mails').add(1), InvalidError);
  (await next('records')).respond(problem('invalid'), 400);
  await refused;
});

test('the wait behind requests that succeed does not count toward the timeout', async (t) => {
  const { queue, next } = await imitate(t);
  const added = queue.addMany([1, 2].map((data) => ({ data, id: 'a' })));
  const first = await next('records');
  const later = performance.now() + 60_000;
  t.mock.method(performance, 'now', () => later);
  first.respond({ receipts: [{}] });
  (await next('records')).respond(problem('unavailable'), 503);
  await Promise.all([added, next('records').then((retry) => retry.respond({ receipts: [{}] }))]);
});

test("another server's success is refused", async (t) => {
  const { queue, next } = await imitate(t);
  const declared = assert.rejects(queue.declare(), ConfigError);
  (await next('queues')).respond({ status: 'ok' });
  await declared;
  const worker = queue.work(() => {});
  (await next('receive')).respond({ status: 'ok' });
  await assert.rejects(worker.done, ConfigError);
});

test('a token function that hangs or throws stalls nothing, and is not quoted', async (t) => {
  const hanging = await imitate(t, { token: () => new Promise(() => {}), timeoutMs: 50 });
  const worker = hanging.queue.work(() => {});
  await assert.rejects(hanging.queue.add(1), /token function has not returned/);
  await worker.close();
  const token = () => Promise.reject(new TypeError('secret'));
  const { queue } = await imitate(t, { token, timeoutMs: 50 });
  const error = await queue.add(1).catch((e) => e);
  assert.match(error.message, /has thrown TypeError/);
  assert.doesNotMatch(inspect(error), /secret/);
});

test('a refused token is renewed once, and appears in no error', async (t) => {
  let issued = 0;
  const { client, queue, next } = await imitate(t, { token: async () => `secret-${++issued}` });
  const added = queue.add(1).catch((error) => error);
  for (const token of ['secret-1', 'secret-2']) {
    const { request, respond } = await next('records');
    assert.equal(request.headers.authorization, `Bearer ${token}`);
    respond({ echo: token }, 401);
  }
  assert.ok((await added) instanceof AuthError);
  assert.doesNotMatch(inspect([await added, client, queue], { depth: null }), /secret/);
});

test('a poll asks for the free slots, and its completions survive its failure', async (t) => {
  const { queue, next } = await imitate(t);
  const worker = queue.work((job) => job.id === 'slow' && once(job.signal, 'abort'), {
    concurrency: 3,
    graceMs: 0,
  });
  (await next('receive')).respond(polled('quick', 'slow'));
  const carrying = await next('receive');
  assert.deepEqual([carrying.body.max, carrying.body.complete], [2, ['quick']]);
  carrying.respond(problem('unavailable'), 503, { 'Retry-After': '60' });
  const completion = await next('complete');
  assert.deepEqual(completion.body.receipts, ['quick']);
  completion.respond(DONE);
  const closed = worker.close();
  const returned = await next('defer');
  assert.deepEqual(returned.body.receipts, ['slow']);
  returned.respond(DONE);
  await closed;
});

test('a result is sent until the server is back', async (t) => {
  const { queue, next } = await imitate(t);
  const worker = queue.work(() => assert.fail('always'));
  (await next('receive')).respond(polled('a'));
  const first = await next('fail');
  const later = performance.now() + 3_600_000;
  t.mock.method(performance, 'now', () => later);
  first.respond(problem('unavailable'), 503);
  (await next('fail')).respond(DONE);
  (await next('receive')).respond(problem('invalid'), 400); // It does not end a worker that has polled.
  (await next('receive')).respond(problem('forbidden'), 403);
  await assert.rejects(worker.done, AuthError);
});

test('a worker waits while its queue is being created', async (t) => {
  const { queue, next } = await imitate(t);
  const worker = queue.work(() => {});
  (await next('receive')).respond(problem('unknown-group'), 404);
  (await next('receive')).respond(problem('refused'), 409);
  (await next('receive')).respond(problem('forbidden'), 403);
  await assert.rejects(worker.done, AuthError);
});

test('a closing worker returns the jobs that were on their way', async (t) => {
  const { queue, next } = await imitate(t);
  const handler = t.mock.fn();
  const worker = queue.work(handler);
  const poll = await next('receive');
  const closed = worker.close();
  await once(poll.request.socket, 'end');
  poll.respond(polled('late'));
  const returned = await next('defer');
  assert.deepEqual(returned.body.receipts, ['late']);
  returned.respond(DONE);
  await closed;
  assert.equal(handler.mock.callCount(), 0);
});

test('a closed worker renews the lock of a handler that goes on, and returns the job after it', async (t) => {
  const { queue, next } = await imitate(t);
  const events = new EventEmitter();
  const started = once(events, 'start');
  const worker = queue.work(() => events.emit('start') && once(events, 'end'), { graceMs: 0 });
  (await next('receive')).respond(polled('deaf'));
  await started;
  await worker.close();
  const later = performance.now() + 6000;
  t.mock.method(performance, 'now', () => later);
  (await next('extend')).respond(DONE);
  events.emit('end');
  const returned = await next('defer');
  assert.deepEqual(returned.body.receipts, ['deaf']);
  returned.respond(DONE);
});

test('a job does not start beside its earlier attempt', async (t) => {
  const { queue, next } = await imitate(t);
  /** @type {import('chronosdb').Job[]} */
  const jobs = [];
  const events = new EventEmitter();
  const worker = queue.work((job) => jobs.push(job) && once(events, 'end'), { concurrency: 2 });
  (await next('receive')).respond(polled('a'));
  const again = polled('a');
  again.jobs[0].receipt = 'again';
  (await next('receive')).respond(again);
  const passed = await next('defer');
  assert.deepEqual(passed.body, { in: '5s', receipts: ['again'] });
  assert.deepEqual(
    jobs.map((job) => job.signal.aborted),
    [true],
  );
  const closed = worker.close();
  passed.respond(DONE);
  events.emit('end');
  await closed;
});

test('a process runs one suspect at a time, beside ordinary jobs', async (t) => {
  const [one, other] = [await imitate(t), await imitate(t)];
  /** @param {string[]} ids */
  const suspects = (...ids) => {
    const { lock_ms, jobs } = polled(...ids);
    return { lock_ms, jobs: jobs.map((job) => ({ ...job, suspect: job.id !== 'plain' })) };
  };
  const events = new EventEmitter();
  /** @type {unknown[]} */
  const started = [];
  /** @param {import('chronosdb').Job} job */
  const handle = (job) => {
    started.push(job.id);
    events.emit('start');
    return once(events, 'end');
  };
  const drained = one.queue.drain(handle);
  (await one.next('receive')).respond(suspects('a'));
  await once(events, 'start');
  const worker = other.queue.work(handle, { concurrency: 2 });
  (await other.next('receive')).respond(suspects('b', 'plain'));
  const passed = await other.next('defer');
  assert.deepEqual(passed.body, { in: '5s', receipts: ['b'] });
  assert.deepEqual(started, ['a', 'plain']);
  const closed = worker.close();
  passed.respond(DONE);
  events.emit('end');
  for (const { next } of [one, other]) (await next('complete')).respond(DONE);
  await closed;
  (await one.next('receive')).respond(suspects('b'));
  await once(events, 'start');
  events.emit('end');
  (await one.next('complete')).respond(DONE);
  (await one.next('receive')).respond(polled());
  assert.equal(await drained, 2);
});

test('a stuck job ends the worker, and fails only after the jobs of all groups', async (t) => {
  const events = new EventEmitter();
  const { client, next } = await imitate(t, {
    logger: { warn: (line) => events.emit('log', line) },
  });
  /** @param {import('chronosdb').Job} job */
  async function handle({ id, signal }) {
    signal.addEventListener('abort', () => events.emit('signal'));
    await once(events, String(id));
  }
  const queues = ['a', 'b'].map((name) => client.queue('mails', { group: name }).handle(handle));
  const ended = assert.rejects(client.work(queues).done, StuckError);
  const [first, second] = [await next('receive'), await next('receive')];
  first.respond({ ...polled('deaf'), timeout_ms: 1 });
  second.respond(polled('good'));
  await once(events, 'signal');
  const later = performance.now() + 10_000;
  t.mock.method(performance, 'now', () => later);
  assert.match(String(await once(events, 'log')), /job deaf of mails still runs 10 s after/);
  for (const _ of queues) (await next('extend')).respond(DONE);
  events.emit('good');
  const reports = [await next(), await next()];
  const [completion, failure] = reports.sort((a, b) => a.route.localeCompare(b.route));
  assert.deepEqual([completion.route, failure.route], ['complete', 'fail']);
  completion.respond(DONE);
  assert.deepEqual(failure.body.receipts, ['deaf']);
  assert.match(String(failure.body.reason), /^time limit/);
  failure.respond(DONE);
  await ended;
});

test('a group that the server refuses ends the whole worker', async (t) => {
  const { client, next } = await imitate(t);
  const worker = client.work(['a', 'b'].map((name) => client.queue(name).handle(() => {})));
  const [refused, other] = [await next('receive'), await next('receive')];
  refused.respond(problem('forbidden'), 403);
  await once(other.request.socket, 'end');
  other.respond(polled());
  await assert.rejects(worker.done, AuthError);
});

test('a job from a late response starts only if its lock is confirmed', async (t) => {
  const { queue, next } = await imitate(t);
  const handler = t.mock.fn();
  const worker = queue.work(handler);
  const poll = await next('receive');
  const later = performance.now() + 30_000;
  t.mock.method(performance, 'now', () => later);
  poll.respond(polled('stale'));
  (await next('extend')).respond({ results: [{ result: 'lost' }] });
  (await next('receive')).respond(problem('unauthenticated'), 401);
  await assert.rejects(worker.done, AuthError);
  assert.equal(handler.mock.callCount(), 0);
});
