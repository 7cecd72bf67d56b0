// Tests workflows without branches. integration/appclients has the cases that all libraries share.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';

import {
  type ChildError,
  Defer,
  FinalError,
  RetryError,
  type Run,
  StepError,
  UnavailableError,
  workflow,
} from 'chronosdb';

import locks from '../dist/locks.js';
import { Transport } from '../dist/transport.js';
import { Outage, Stage, chronos, down } from './stage.mts';

async function post(url: string, body: string) {
  const headers = { 'Content-Type': 'application/json' };
  const response = await fetch(url, { method: 'POST', headers, body });
  assert.equal(response.status, 200, await response.text());
}

test('a bug stalls a run, and a retry keeps its steps and its version', async () => {
  let steps = 0;
  const buggy = workflow('flow', async (run) => {
    await run.step('once', () => ++steps);
    await run.sleep('too long', '9999d');
  });
  const queue = await new Stage().declare([buggy], { attempts: 1 });
  const { id } = await queue.add(buggy, null);
  await queue.drain();
  // The server stalls the run in the background.
  while ((await queue.get(id))?.state !== 'stalled');
  await assert.rejects(queue.result(id, { timeout: 0 }), /still stalled.*max\.delay\.ms/s);
  const fixed = async (run: Run) => [await run.step('once', () => ++steps), run.version];
  await queue.retry(id);
  await chronos.client.workflows(queue.name, [workflow('flow', fixed, { version: 2 })]).drain();
  assert.deepEqual(await queue.result(id), [1, 1]);
});

test('a worker runs a map that needs several commits', async () => {
  const half = workflow('half', (run: Run<number>) => {
    if (run.data === 7) throw new FinalError('odd');
    return run.data / 2;
  });
  const items = Array.from({ length: 1100 }, (_, i) => i);
  const all = workflow('all', (run) =>
    run.map('halves', half, items).catch((error: ChildError) => error.results),
  );
  const queue = await new Stage().declare([all, half]);
  const worker = queue.work({ concurrency: 64 });
  const results = await queue.result((await queue.add(all, null)).id).finally(worker.close);
  const wanted: unknown[] = items.map((i) => ({ state: 'completed', data: i / 2 }));
  assert.partialDeepStrictEqual(
    results,
    wanted.with(7, { state: 'failed', data: { error: 'FinalError: odd' } }),
  );
});

test('a closing worker commits its step, and a terminated run begins no other', async () => {
  const log: string[] = [];
  let during = (): unknown => void worker.close();
  const two = workflow('two', async (run) => {
    await run.step('a', () => (log.push('a'), during()));
    await run.step('b', () => log.push('b'));
  });
  const queue = await new Stage().declare([two]);
  await queue.add(two, null);
  const worker = queue.work();
  await worker.done;
  assert.deepEqual(log, ['a']);
  await queue.drain();
  assert.deepEqual(log.splice(0), ['a', 'b']);
  during = () => queue.terminate('x', 'enough');
  await queue.add(two, null, { id: 'x' });
  await queue.drain();
  assert.deepEqual(log, ['a']);
  await assert.rejects(queue.result('x'), /terminated: enough/);
});

test('bad input is refused, and misuse fails visibly', async () => {
  const misuses: Record<string, (run: Run) => unknown> = {
    'is repeated': async (run) => [await run.step('a', () => 1), await run.step('a', () => 2)],
    'do not nest': (run) => run.step('a', () => run.sleep('b', 1)),
    'children of one map': (run) => Promise.all([run.step('a', () => 1), run.sleep('b', 1)]),
    'give a duration': (run) => run.sleep('a', 'soon').catch(() => {}),
    'unknown option': (run) => run.step('a', () => 1, { compensates: true } as never),
    'timeout is 0': (run) => run.step('a', () => 1, { timeout: 0 }),
    'a duration from 0': (run) => run.sleep('a', -1),
    'timeout: "1h"': (run) => run.wait('paid', '1h'),
    'has not awaited': (run) => void run.step('a', () => 1),
  };
  const results = { 'class Set': new Set(), limit: 'x'.repeat(1 << 20), surrogate: '\ud800' };
  const misuse = workflow('misuse', (run: Run<string>) => misuses[run.data](run));
  const bad = workflow('bad', (run) => run.step('a', () => results[run.id as 'limit']));
  const queue = await new Stage().declare([misuse, bad], { attempts: 1 });
  for (const text of Object.keys(misuses)) {
    await queue.add(misuse, text);
    await assert.rejects(queue.drain(), new RegExp(text));
  }
  for (const id of Object.keys(results)) {
    await queue.add(bad, null, { id });
    await queue.drain();
    while ((await queue.get(id))?.state === 'active');
    assert.partialDeepStrictEqual(await queue.get(id), { state: 'stalled' });
    assert.match(`${(await queue.get(id))?.failure}`, RegExp(`step "a".*${id}`));
  }
  await queue.add('missing', null);
  await assert.rejects(queue.drain(), /lacks the workflow missing/);
  await assert.rejects(queue.add(bad, NaN), /data is NaN/);
  await assert.rejects(queue.add(bad, null, { id: '~1' }), { name: 'InvalidError' });
  const adds = ['soon', '1h'].map((delay) => queue.add(bad, null, { delay }));
  const states = (await Promise.allSettled(adds)).map(({ status }) => status);
  assert.deepEqual(states, ['rejected', 'fulfilled']);
  await queue.add(bad, null, { at: new Date() });
  await assert.rejects(queue.cancel('nobody'), { name: 'NotFoundError' });
  assert.equal(await queue.get('nobody'), undefined);
  assert.throws(() => workflow('', () => 1), /1 to 255 bytes/);
});

test('a full run stalls, and begins no further step', async () => {
  let steps = 0;
  const greedy = workflow('greedy', async (run) => {
    for (let i = 0; ; i++) await run.step(`${i}`, () => (steps++, 'x'.repeat(1_000_000)));
  });
  const queue = await new Stage().declare([greedy]);
  const { id } = await queue.add(greedy, null);
  await queue.drain();
  assert.equal(steps, 17);
  await assert.rejects(queue.result(id, { timeout: 0 }), /still stalled.*filled the run/);
});

test('an integer that JavaScript would round fails only its run', async () => {
  const echo = workflow('echo', (run) => run.data);
  const queue = await new Stage().declare([echo]);
  const request = '{"op":"start","id":"big","workflow":"echo","data":{"n":9007199254740993}}';
  await post(`${chronos.url}/v1/queues/${queue.name}/runs`, `{"requests":[${request}]}`);
  const { id } = await queue.add(echo, 1e20);
  await queue.drain();
  await assert.rejects(queue.result('big'), /run\.data\.n is 9007199254740993, which/);
  assert.equal(await queue.result(id), 1e20);
  const absent = chronos.client.workflows('absent', [echo]);
  for (const call of [() => absent.add(echo, 1), () => absent.get('a')]) {
    await assert.rejects(call, /^NotFoundError: [^;]*; check the name[^;]*$/);
  }
});

test('with tx, a call inserts a row that the server takes', async () => {
  const echo = workflow('echo', async (run) => {
    const wait = async (name: string) => (await run.wait(name, 'go', { timeout: '1m' }))?.data;
    return [run.data, await wait('a'), (await wait('b')) ?? null];
  });
  const queue = await new Stage().declare([echo]);
  const rows: string[] = [];
  const query = async (_: string, values?: unknown[]) => [rows.push(values![1] as string)];
  const tx = { query, escapeLiteral: String };
  for (const bad of [{ id: '~1' }, { id: 'x'.repeat(256) }, { delay: 'soon' }, { at: 'soon' }]) {
    await assert.rejects(queue.add(echo, null, { ...bad, tx }), { name: 'InvalidError' });
  }
  assert.equal(rows.length, 0);
  for (const id of ['r', 's', 'cancelled']) {
    await queue.add(echo, 'text', { id, delay: '1h', tx });
    for (const data of [7, 8]) await queue.signal(id, 'go', data, { idempotencyKey: 'k', tx });
  }
  await queue.cancel('cancelled', undefined, { tx });
  assert.equal(await queue.get('r'), undefined);
  for (const row of rows) await post(`${chronos.url}/v1/queues/${queue.name}/records`, row);
  await chronos.advance('2h', { drain: queue });
  for (const id of ['r', 's']) assert.deepEqual(await queue.result(id), ['text', 7, null]);
  await assert.rejects(queue.result('cancelled'), { state: 'cancelled' });
});

test('waits consume each signal once, across replays', async () => {
  const collect = workflow('collect', async (run) => {
    const found = [];
    for (const name of 'baab') found.push((await run.wait(`${found.length}`, name))?.data);
    return found;
  });
  const queue = await new Stage().declare([collect]);
  const { id } = await queue.add(collect, null);
  for (const [i, name] of [...'abab'].entries()) {
    await queue.signal(id, name, i);
    await queue.drain();
  }
  assert.deepEqual(await queue.result(id, { timeout: 0 }), [1, 0, 2, 3]);
});

test('result outlasts an outage of another partition, and waits for a start', async (t) => {
  const echo = workflow('echo', (run) => run.data);
  const queue = await new Stage().declare([echo]);
  const get = queue.get.bind(queue);
  t.mock.method(queue, 'get', async (id: string) => {
    const run = await get(id);
    await queue.add(echo, 7, { id });
    await queue.drain();
    return run;
  });
  const { call } = Transport.prototype;
  t.mock.method(Transport.prototype, 'call', function (this: Transport, request: { path: string }) {
    const isShared = request.path.endsWith('runs/wait');
    return isShared ? Promise.reject(new UnavailableError('down')) : call.call(this, request);
  });
  assert.equal(await queue.result('late', { timeout: '30s' }), 7);
});

test('waits that share a request have their own results and timeouts', async () => {
  const echo = workflow('echo', async (run) => (await run.wait('go', 'go'))?.data);
  const queue = await new Stage().declare([echo]);
  const ids = Array.from({ length: 250 }, (_, i) => `run-${i}`);
  await Promise.all(ids.map((id) => queue.add(echo, null, { id })));
  const results = Promise.all([...ids, ids[0]!].map((id) => queue.result(id)));
  await Promise.all([
    assert.rejects(queue.result(ids[1]!, { timeout: 20 }), { name: 'TimeoutError' }),
    assert.rejects(queue.result('absent', { timeout: 0 }), { name: 'NotFoundError' }),
  ]);
  await Promise.all(ids.map((id) => queue.signal(id, 'go', id)));
  await queue.drain();
  assert.deepEqual(await results, [...ids, ids[0]]);
});

test('a renamed wait stalls a run that has its signal', async () => {
  let name = 'payment';
  const order = workflow('order', async (run) => {
    const paid = await run.wait(name, 'paid', { timeout: '1h' });
    await run.sleep('cool off', '1d');
    return paid?.data;
  });
  const queue = await new Stage().declare([order]);
  const { id } = await queue.add(order, null);
  await queue.signal(id, 'paid', 9);
  await queue.drain();
  name = 'renamed';
  const later = await queue.add(order, null);
  await chronos.advance('2d', { drain: queue });
  while ((await queue.get(id))?.state === 'active');
  assert.match(`${(await queue.get(id))?.failure}`, /"payment" has consumed the signal "paid"/);
  assert.equal((await queue.get(later.id))?.state, 'completed');
  name = 'payment';
  await queue.retry(id);
  await queue.drain();
  assert.equal(await queue.result(id, { timeout: 0 }), 9);
});

test('a failed turn shows before the stall', async () => {
  const queue = await new Stage().declare([workflow('other', down)], { backoff: '1h' });
  const { id } = await queue.add('typo', null);
  await assert.rejects(queue.drain(), /lacks the workflow typo/);
  const { state, failure } = (await queue.get(id))!;
  assert.match(
    `${state}: ${failure}`,
    /^active: the run is left to another worker: .*lacks the workflow typo/,
  );
});

test('a step is retried after its backoff, and a Defer uses no attempt', async () => {
  const stage = new Stage();
  const errors = [new Outage(), new Defer('1h'), new RetryError('busy', '5m'), new Outage('last')];
  function fail({ attempt }: { attempt: number }) {
    throw errors[stage.calls.push(attempt) - 1];
  }
  await stage.begin(
    workflow('flaky', (run) => run.step('try', fail, { attempts: 3, backoff: '10m' })),
  );
  for (const [by, count] of Object.entries({ '9m': 1, '2m': 2, '1h': 3, '4m': 3, '1m': 4 })) {
    await stage.settle(by);
    assert.equal(stage.calls.length, count, by);
  }
  assert.deepEqual(stage.calls, [1, 2, 2, 3]);
  await stage.assertStalls(/^step "try" has failed: Outage: last\n.*at /s);
});

test('an advance drains at each due time of all partitions', async () => {
  const naps = workflow('naps', async (run: Run<string[]>) => {
    for (const [i, duration] of run.data.entries()) await run.sleep(`${i}`, duration);
  });
  const queue = await new Stage().declare([naps], { partitions: 4 });
  for (let i = 0; i < 8; i++) await queue.add(naps, ['30d'], { id: `long-${i}` });
  for (let i = 0; i < 4; i++) {
    const { id } = await queue.add(naps, ['1d', '1d'], { id: `short-${i}` });
    await chronos.advance('50h', { drain: queue });
    assert.equal((await queue.get(id))?.state, 'completed');
  }
});

test('an advance goes through an outage, and then throws its first exception', async () => {
  const stage = new Stage();
  const ship = ({ attempt }: { attempt: number }) => {
    throw new Outage(`${attempt}`);
  };
  const drain = await stage.begin(workflow('o', (run) => run.step('ship', ship, { attempts: 3 })));
  const before = await chronos.now();
  await assert.rejects(chronos.advance('6h', { drain }), { message: '1' });
  assert.ok(+(await chronos.now()) - +before >= 6 * 3_600_000);
  await stage.assertStalls(/has failed: .*3/);
});

test('a wait without a timeout has the type of a signal', async () => {
  const stage = new Stage();
  const queue = await stage.begin(
    workflow('w', async (run) => {
      const { data } = await run.wait<number>('first', 'paid');
      // @ts-expect-error: With a timeout, it may be undefined.
      return data + (await run.wait<number>('second', 'paid', { timeout: '1h' })).data;
    }),
  );
  for (const cents of [1, 2]) await queue.signal('r', 'paid', cents);
  assert.equal(await stage.settle(), 'completed');
  assert.equal(await queue.result('r'), 3);
});

test('drain throws the exception of a step at its end', async () => {
  const stage = new Stage();
  const queue = await stage.begin(workflow('broken', (run) => run.step('call', down)));
  await queue.add('broken', null);
  await assert.rejects(queue.drain(), Outage);
  assert.deepEqual([(await stage.status()).state, await queue.drain()], ['waiting', 0]);
});

test('a final error counts in a group and from another copy, and keeps its cause', async () => {
  const stage = new Stage();
  class Declined extends FinalError {}
  const foreign = new Error('stolen', { cause: new Outage('down') });
  Object.assign(foreign, { [Symbol.for('chronosdb.FinalError')]: true });
  assert.deepEqual([foreign instanceof FinalError, foreign instanceof Declined], [true, false]);
  const refuse = () =>
    Promise.any([new RetryError('busy', 1), foreign].map((e) => Promise.reject(e)));
  await stage.begin(workflow('order', (run) => run.step('charge', refuse)));
  assert.equal(await stage.settle(), 'failed');
  assert.match(`${(await stage.status()).failure}`, /Error: stolen; caused by Outage: down$/);
  const jobs = chronos.client.queue(`${stage.name}-jobs`);
  await jobs.declare({ partitions: 1 });
  await jobs.add(1, { id: 'a' });
  await jobs.drain(refuse);
  while (/ready|running/.test(`${(await jobs.get('a'))?.state}`));
  assert.equal((await jobs.get('a'))?.state, 'dead');
});

test('an undo gets the stored result, and may return anything', async () => {
  const stage = new Stage();
  const order = workflow('order', async (run) => {
    await run.step('charge', () => ({ at: new Date(0) }), {
      undo: (payment, { attempt }) => new Set([stage.calls.push(payment?.at.slice(0, 4), attempt)]),
    });
    throw new FinalError('no stock');
  });
  await stage.begin(order);
  assert.deepEqual([await stage.settle(), stage.calls], ['failed', ['1970', 1]]);
});

test('a misused undo or restart stalls its run at once', async () => {
  const misuses: Record<string, (run: Run) => unknown> = {
    'give a function': (run) => run.step('a', down, { undo: Promise.resolve() as never }),
    'leaves no room': (run) => run.step('a'.repeat(251), down, { undo: down }),
    'begins with ~': (run) => run.undo('~end', down),
    'follows restart': (run) => (run.restart(null), run.step('a', down)),
    'not awaited map "a" before its restart': (run) => (void run.call('a', 'b', 1), run.restart(1)),
    'keep came before step "a"': (run) => (void run.step('a', down), run.keep()),
  };
  for (const [text, misuse] of Object.entries(misuses)) {
    const stage = new Stage();
    const queue = await stage.begin(workflow('misuse', misuse));
    await assert.rejects(queue.drain(), RegExp(`run "r": .*${text}`));
    while ((await stage.status()).state === 'active') await queue.drain().catch(() => {});
    await stage.assertStalls(RegExp(text));
  }
});

test('an endless loop of restarts ends with its worker, and at a cancellation', async () => {
  const stage = new Stage();
  const loop = workflow('loop', (run) => (run.undo('close', stage.act('close')), run.restart(1)));
  const queue = await stage.begin(loop);
  const worker = queue.work();
  while ((await stage.status()).round < 3);
  await worker.close();
  assert.partialDeepStrictEqual(await stage.status(), { state: 'active', failure: undefined });
  await queue.cancel('r');
  assert.deepEqual([await stage.settle(), stage.calls], ['cancelled', ['close']]);
});

test('a time limit fails one attempt, and the hook wraps the turn', async () => {
  const stage = new Stage();
  const slow = workflow('slow', (run) =>
    run.step('hang', ({ signal }) => once(signal, 'abort'), { timeout: 10 }),
  );
  const queue = await stage.begin(slow);
  const drained = queue.drain({ around: (job, run) => (stage.calls.push(job.id), run()) });
  await assert.rejects(drained, { name: 'TimeoutError' });
  assert.deepEqual([stage.calls, await stage.settle('1h')], [['r'], 'stalled']);
  await stage.assertStalls(/"hang" has failed: TimeoutError: /);
});

test("commits keep the job's limit from a longer step", async () => {
  const stage = new Stage();
  const long = workflow('long', (run) =>
    run.step('slow', () => setTimeout(1300), { timeout: '1m' }),
  );
  const queue = await stage.begin(long);
  await queue.declare({ timeout: '1s' });
  await queue.drain();
  assert.equal((await stage.status()).state, 'completed');
});

test('a stuck step ends its worker, and its attempt counts', async (t) => {
  t.mock.property(locks, 'STUCK_MS', 10 as never);
  const stage = new Stage();
  const isOver = Promise.withResolvers<void>();
  const hang = () => (stage.calls.push('charge'), isOver.promise);
  const order = workflow('order', (run) =>
    run.step('charge', hang, { attempts: 1, timeout: 10 }).catch((e) => e instanceof StepError),
  );
  const queue = await stage.begin(order);
  await assert.rejects(queue.work().done, { name: 'StuckError', message: /^step "charge" of/ });
  assert.deepEqual([await stage.settle(), stage.calls], ['completed', ['charge']]);
  isOver.resolve();
});
