import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';

import {
  type ChildError,
  Defer,
  FinalError,
  RetryError,
  type Run,
  RunCancelled,
  UnavailableError,
  type Workflow,
  type WorkflowSettings,
  workflow,
} from 'chronosdb';
import { startServer } from 'chronosdb/testing';

import { Transport } from '../dist/transport.js';

async function start(t: TestContext, workflows: Workflow[], settings: WorkflowSettings = {}) {
  const chronos = await startServer({ logger: { warn() {} } });
  t.after(chronos.close);
  const queue = chronos.client.workflows('flows', workflows);
  await queue.declare({ backoffJitter: 0, ...settings });
  return { chronos, queue };
}

const effects: string[] = [];
const mail = (to: string) => void effects.push(`mail ${to}`);
const suspend = (id: string) => void effects.push(`suspend ${id}`);

// page queues/workflows.md
const notify = workflow('notify', (run: Run<string>) =>
  run.step('mail', () => mail(run.data), { attempts: 5, backoff: '1m' }),
);

const dunning = workflow('dunning', async (run: Run<{ contacts: string[] }>) => {
  await run.sleep('term', '14d');
  if (await run.wait('grace', 'paid', { timeout: '3d' })) return 'paid';
  run.progress('reminding');
  await run.map('remind', notify, run.data.contacts);
  if (await run.wait('last call', 'paid', { timeout: '7d' })) return 'paid late';
  await run.step('suspend', () => suspend(run.id));
  return 'suspended';
});
// end

// page queues/workflows.md
test('an unpaid account is suspended', async (t) => {
  const chronos = await startServer();
  t.after(chronos.close);
  const billing = chronos.client.workflows('billing', [dunning, notify]);
  await billing.declare();
  await billing.add(dunning, { contacts: ['ann', 'bob'] }, { id: 'invoice-7' });
  await chronos.advance('25d', { drain: billing });
  assert.equal(await billing.result('invoice-7', { timeout: '5s' }), 'suspended');
});
// end

test('its steps have run once', () => {
  assert.deepEqual(effects.toSorted(), ['mail ann', 'mail bob', 'suspend invoice-7']);
});

test('a signal counts before the start, and during a wait', async (t) => {
  const { chronos, queue } = await start(t, [dunning, notify], { retention: '30d' });
  await queue.signal('early', 'paid');
  for (const id of ['early', 'late']) await queue.add(dunning, { contacts: [] }, { id });
  assert.equal((await queue.add('dunning', null, { id: 'late' })).duplicate, true);
  await chronos.advance('18d', { drain: queue });
  assert.equal(await queue.result('early'), 'paid');
  assert.equal((await queue.get('late'))?.progress, 'reminding');
  await queue.signal('late', 'paid', { cents: 900 });
  await queue.drain();
  assert.equal(await queue.result('late'), 'paid late');
  assert.equal(await queue.signal('late', 'paid'), 'ended');
});

test('a step is retried after its backoff, and a Defer uses no attempt', async (t) => {
  const errors = [new Error('down'), new Defer('1h'), new RetryError('busy', '1d'), 'last'];
  const attempts: number[] = [];
  function fail({ attempt }: { attempt: number }) {
    throw errors[attempts.push(attempt) - 1];
  }
  const flaky = workflow('flaky', (run) => run.step('try', fail, { attempts: 3, backoff: '10m' }));
  const { chronos, queue } = await start(t, [flaky]);
  const { id } = await queue.add(flaky, null);
  for (const [by, count] of Object.entries({ '9m': 1, '2m': 2, '1h': 3, '23h': 3, '2h': 4 })) {
    await chronos.advance(by, { drain: queue });
    assert.equal(attempts.length, count, by);
  }
  assert.deepEqual(attempts, [1, 2, 2, 3]);
  await assert.rejects(queue.result(id), { name: 'RunFailed', message: /"try" has failed.*last/ });
});

test('concurrent steps overlap, and a backoff waits for the others', async (t) => {
  const met = Promise.withResolvers<string>();
  let slowRuns = 0;
  const both = workflow('both', (run) =>
    Promise.all([
      run.step('slow', () => (slowRuns++, met.promise)),
      run.step('flaky', ({ attempt }) => {
        met.resolve('met');
        if (attempt === 1) throw new Error('down');
        return new Date(0);
      }),
    ]),
  );
  const { chronos, queue } = await start(t, [both]);
  const { id } = await queue.add(both, null);
  await chronos.advance('1h', { drain: queue });
  assert.deepEqual(await queue.result(id), ['met', '1970-01-01T00:00:00.000Z']);
  assert.equal(slowRuns, 1);
});

test('a cancellation joins the children, and then steps compensate', async (t) => {
  const log: string[] = [];
  const child = workflow('child', async (run) => {
    try {
      await run.wait('forever', 'nothing');
    } finally {
      await run.step('undo', () => log.push('child'));
    }
  });
  const trip = workflow('trip', async (run) => {
    try {
      await run.step('book', async () => run.id === 'busy' && (await queue.cancel(run.id)));
      await Promise.all(['a', 'b'].map((name) => run.step(name, () => log.push(name))));
      await run.call('child', child, null);
    } catch (error) {
      assert.ok(error instanceof RunCancelled);
      await run.sleep('pause', '1m');
      await run.step('refund', () => log.push('refund'));
      throw error;
    }
  });
  const { chronos, queue } = await start(t, [trip, child]);
  const logs = { busy: ['refund'], idle: ['a', 'b', 'child', 'refund'] };
  for (const [id, wanted] of Object.entries(logs)) {
    await queue.add(trip, null, { id });
    await queue.drain();
    await queue.cancel(id);
    await chronos.advance('2m', { drain: queue });
    await assert.rejects(queue.result(id), { name: 'RunFailed', state: 'cancelled' });
    assert.deepEqual(log.splice(0), wanted);
  }
});

type Limit = (task: () => Promise<unknown>) => Promise<unknown>;

const limiters: Record<string, (slots: number) => Limit> = {
  'a semaphore': (slots) => {
    const waiting: (() => void)[] = [];
    return async (task) => {
      if (slots-- <= 0) await new Promise<void>((resolve) => waiting.push(resolve));
      try {
        return await task();
      } finally {
        slots++;
        waiting.shift()?.();
      }
    };
  },
  // Calls the next task from within the handler of the last one's exception.
  'a queue': (slots) => {
    const waiting: (() => void)[] = [];
    return (task) =>
      new Promise((resolve) => {
        async function begin() {
          const result = task();
          resolve(result);
          await result.catch(() => {});
          slots++;
          waiting.shift()?.();
        }
        if (slots-- > 0) void begin();
        else waiting.push(begin);
      });
  },
};
const shipments = Array.from({ length: 100 }, (_, i) => i);

for (const [kind, limiter] of Object.entries(limiters)) {
  test(`a cancellation stops the steps that ${kind} holds back`, async (t) => {
    const log: string[] = [];
    type Plan = { slots: number; join: 'all' | 'allSettled' };
    const order = workflow('order', async (run: Run<Plan>) => {
      const limit = limiter(run.data.slots);
      const act = (name: string, compensates?: boolean) =>
        run.step(name, () => log.push(name), { compensates });
      async function ship(i: number) {
        log.push(`ship ${i}`);
        await queue.cancel(run.id);
      }
      async function undo() {
        await act('refund');
        await run.sleep('replay', '1m');
        await act('tell');
      }
      try {
        const all = shipments.map((i) =>
          limit(() => run.step(`ship ${i}`, () => ship(i), { compensates: false })),
        );
        if (run.data.join === 'allSettled') await Promise.allSettled(all);
        await Promise.all(all);
      } finally {
        await undo();
        await Promise.all(['a', 'b'].map((name) => limit(() => act(name, true))));
      }
    });
    const { chronos, queue } = await start(t, [order]);
    for (const slots of [1, 5]) {
      for (const join of ['all', 'allSettled'] as const) {
        const { id } = await queue.add(order, { slots, join });
        await chronos.advance('2m', { drain: queue });
        const shipped = shipments.slice(0, slots).map((i) => `ship ${i}`);
        assert.deepEqual(log.splice(0), [...shipped, 'refund', 'tell', 'a', 'b']);
        assert.equal((await queue.get(id))?.state, 'cancelled');
      }
    }
  });

  test(`each branch behind ${kind} compensates, or stalls the run without its mark`, async (t) => {
    const log: string[] = [];
    let [compensates, ships]: (boolean | undefined)[] = [];
    const order = workflow('order', async (run) => {
      const limit = limiter(2);
      function unpack(name: string, attempt: number) {
        assert.ok(name !== 'd' || attempt > 1);
        log.push(name);
      }
      async function leg(name: string) {
        try {
          await run.step(`ship ${name}`, () => log.push('ship'), { compensates: ships });
        } catch (error) {
          await run.step(`unpack ${name}`, ({ attempt }) => unpack(name, attempt), { compensates });
          throw error;
        }
      }
      await run.step('book', () => queue.cancel(run.id));
      await Promise.all([...'abcd'].map((name) => limit(() => leg(name))));
    });
    const { chronos, queue } = await start(t, [order], { backoff: '1m' });
    const { id } = await queue.add(order, null);
    async function stall() {
      await queue.drain();
      while ((await queue.get(id))?.state === 'active');
      return `${(await queue.get(id))?.failure}`;
    }
    assert.match(await stall(), /"unpack a" follows.*compensates: true/);
    compensates = true;
    await queue.retry(id);
    assert.match(await stall(), /"ship c" follows.*or false/);
    ships = false;
    await queue.retry(id);
    await chronos.advance('2m', { drain: queue });
    assert.deepEqual([(await queue.get(id))?.state, log], ['cancelled', [...'abcd']]);
  });
}

test('unmarked compensation stalls the run, even if its failure would be ignored', async (t) => {
  const order = workflow('order', async (run) => {
    await run.step('book', () => queue.cancel(run.id));
    try {
      await run.sleep('cool off', '1d');
    } finally {
      await run.step('marked', () => 1, { compensates: true });
      async function undo() {
        await run.step('unpack', () => 1);
        await run.step('refund', () => 1, { compensates: null as never });
      }
      await Promise.allSettled([undo()]);
    }
  });
  const { queue } = await start(t, [order]);
  const { id } = await queue.add(order, null);
  await queue.drain();
  while ((await queue.get(id))?.state === 'active');
  assert.match(`${(await queue.get(id))?.failure}`, /"refund" follows/);
});

test('a bug stalls a run, and a retry keeps its steps and its version', async (t) => {
  let steps = 0;
  const buggy = workflow('flow', async (run) => {
    await run.step('once', () => ++steps);
    await run.sleep('too long', '9999d');
  });
  const { chronos, queue } = await start(t, [buggy], { attempts: 1 });
  const { id } = await queue.add(buggy, null);
  await assert.rejects(queue.drain(), /max\.delay\.ms/);
  // The server stalls the run in the background.
  while ((await queue.get(id))?.state !== 'stalled');
  await assert.rejects(queue.result(id, { timeout: 0 }), /still stalled.*max\.delay\.ms/s);
  const fixed = async (run: Run) => [await run.step('once', () => ++steps), run.version];
  await queue.retry(id);
  await chronos.client.workflows('flows', [workflow('flow', fixed, { version: 2 })]).drain();
  assert.deepEqual(await queue.result(id), [1, 1]);
});

test('a worker runs a map that needs several commits', async (t) => {
  const half = workflow('half', (run: Run<number>) => {
    if (run.data === 7) throw new FinalError('odd');
    return run.data / 2;
  });
  const items = Array.from({ length: 1100 }, (_, i) => i);
  const all = workflow('all', (run) =>
    run.map('halves', half, items).catch((error: ChildError) => error.results),
  );
  const { queue } = await start(t, [all, half]);
  const worker = queue.work({ concurrency: 64 });
  const results = await queue.result((await queue.add(all, null)).id).finally(worker.close);
  const wanted: unknown[] = items.map((i) => ({ state: 'completed', data: i / 2 }));
  assert.deepEqual(
    results,
    wanted.with(7, { state: 'failed', data: { error: 'FinalError: odd' } }),
  );
});

test('a closing worker commits its step, and a terminated run begins no other', async (t) => {
  const log: string[] = [];
  let during = (): unknown => void worker.close();
  const two = workflow('two', async (run) => {
    await run.step('a', () => (log.push('a'), during()));
    await run.step('b', () => log.push('b'));
  });
  const { queue } = await start(t, [two]);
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

test('bad input is refused, and misuse fails visibly', async (t) => {
  const misuses: Record<string, (run: Run) => unknown> = {
    'is repeated': async (run) => [await run.step('a', () => 1), await run.step('a', () => 2)],
    'do not nest': (run) => run.step('a', () => run.sleep('b', 1)),
    'children of one map': (run) => Promise.all([run.step('a', () => 1), run.sleep('b', 1)]),
    'give a duration': (run) => run.sleep('a', 'soon').catch(() => {}),
    'true or false': (run) => run.step('a', () => 1, { compensates: 'no' as never }),
    'a duration from 0': (run) => run.sleep('a', -1),
    'timeout: "1h"': (run) => run.wait('paid', '1h'),
    'has not awaited': (run) => void run.step('a', () => 1),
  };
  const results = { 'class Set': new Set(), limit: 'x'.repeat(1 << 20), surrogate: '\ud800' };
  const misuse = workflow('misuse', (run: Run<string>) => misuses[run.data](run));
  const bad = workflow('bad', (run) => run.step('a', () => results[run.id as 'limit']));
  const { queue } = await start(t, [misuse, bad], { attempts: 1 });
  for (const text of Object.keys(misuses)) {
    await queue.add(misuse, text);
    await assert.rejects(queue.drain(), new RegExp(text));
  }
  for (const id of Object.keys(results)) {
    await queue.add(bad, null, { id });
    await queue.drain();
    const state = id === 'limit' ? 'failed' : 'stalled';
    while ((await queue.get(id))?.state === 'active');
    assert.partialDeepStrictEqual(await queue.get(id), { state });
    assert.match(`${(await queue.get(id))?.failure}`, RegExp(`step "a".*${id}`));
  }
  await queue.add('missing', null);
  await assert.rejects(queue.drain(), /no workflow missing/);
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

test('a full run stalls, and begins no further step', async (t) => {
  let steps = 0;
  const greedy = workflow('greedy', async (run) => {
    for (let i = 0; ; i++) await run.step(`${i}`, () => (steps++, 'x'.repeat(1_000_000)));
  });
  const { queue } = await start(t, [greedy]);
  const { id } = await queue.add(greedy, null);
  await queue.drain();
  assert.equal(steps, 17);
  await assert.rejects(queue.result(id, { timeout: 0 }), /still stalled.*filled the run/);
});

test('the time limit stops a step, and the hook wraps the turn', async (t) => {
  const slow = workflow('slow', (run) => run.step('a', ({ signal }) => once(signal, 'abort')));
  const { queue } = await start(t, [slow], { timeout: '1s' });
  const { id } = await queue.add(slow, null);
  const turns: unknown[] = [];
  const drained = queue.drain({ around: (job, run) => (turns.push(job.id), run()) });
  await assert.rejects(drained, /time limit/);
  assert.deepEqual(turns, [id]);
  assert.equal((await queue.get(id))?.state, 'active');
});

test('a wait keeps the order of a signal and the cancellation', async (t) => {
  const done: string[] = [];
  const order = workflow('order', async (run: Run) => {
    await run.wait('payment', 'paid');
    try {
      await run.step('ship', () => done.push(`ship ${run.id}`));
    } catch (error) {
      await run.step('refund', () => done.push(`refund ${run.id}`));
      throw error;
    }
  });
  const { queue } = await start(t, [order]);
  for (const id of ['early', 'late']) await queue.add(order, null, { id });
  await queue.drain();
  await queue.signal('early', 'paid');
  for (const id of ['early', 'late']) await queue.cancel(id);
  await queue.signal('late', 'paid');
  await queue.drain();
  assert.deepEqual(done, ['refund early']);
  for (const id of ['early', 'late']) assert.equal((await queue.get(id))?.state, 'cancelled');
});

test('a cancellation after a deploy', async (t) => {
  let [code, log] = [['', ''], [] as string[]];
  const pauses: Record<string, (run: Run) => unknown> = {
    sleep: (run) => run.sleep('a', '1d'),
    renamed: (run) => run.sleep('b', '1d'),
    wait: (run) => run.wait('a', 'go'),
    map: (run) => run.call('a', dunning, { contacts: [] }),
    backoff: (run) => run.step('a', () => assert.fail('down')),
  };
  async function follow(run: Run, names: string) {
    for (const name of names.split(' ').filter(Boolean)) {
      await (pauses[name]?.(run) ?? run.step(name, () => log.push(name)));
    }
  }
  const changing = workflow('changing', async (run) => {
    await follow(run, code[0]);
    try {
      await follow(run, code[1]);
    } catch (error) {
      await follow(run, 'refund');
      throw error;
    }
  });
  const { queue } = await start(t, [changing, dunning], { backoff: '1h' });
  for (const [old, before, inside] of [
    ['sleep', 'new', 'sleep ship'],
    ['map', 'new', 'map ship'],
    ['backoff', 'new', 'backoff ship'],
    ['charge wait', 'new', 'charge wait ship'],
    ['charge wait', 'charge new', 'wait ship'],
    ['charge wait', '', 'wait ship'],
    ['sleep', '', 'renamed ship'],
    ['sleep', '', 'new sleep ship'],
    ['sleep', '', 'ship'],
  ]) {
    code = ['', old];
    const { id } = await queue.add(changing, null);
    await queue.drain();
    if (old === 'backoff')
      assert.match(`${(await queue.get(id))?.failure}`, /"a" has failed.*down/);
    [code, log] = [[before, inside], []];
    await queue.cancel(id, 'changed plans');
    if (before) {
      await queue.drain();
      while ((await queue.get(id))?.state !== 'stalled');
      assert.match(`${(await queue.get(id))?.failure}`, /at step "new", where nothing compensates/);
      code[0] = before.replace('new', '');
      await queue.retry(id);
    }
    await queue.drain();
    const { state, cancellation } = (await queue.get(id))!;
    assert.deepEqual(
      [state, cancellation, log.join(' ')],
      ['cancelled', 'changed plans', 'refund'],
    );
  }
});

test('a replay keeps the winner of a race, and a result has its stored type', async (t) => {
  const race = workflow('race', async (run) => {
    const won = Promise.withResolvers<void>();
    const steps = [
      run.step('slow', () => won.promise.then(() => 'slow')),
      run.step('fast', () => 'fast'),
    ];
    const winner = await Promise.race(steps);
    won.resolve();
    await Promise.all(steps);
    await run.sleep('replay', '1m');
    const stored = await run.step('dates', () => ({ all: [new Date(0)] }));
    return [winner, ...(stored satisfies { all: string[] }).all];
  });
  const { chronos, queue } = await start(t, [race]);
  const { id } = await queue.add(race, null);
  await queue.drain();
  await assert.rejects(queue.result(id, { timeout: 0 }), { name: 'TimeoutError' });
  await chronos.advance('1m', { drain: queue });
  assert.deepEqual(await queue.result(id), ['fast', '1970-01-01T00:00:00.000Z']);
});

async function post(url: string, body: string) {
  const headers = { 'Content-Type': 'application/json' };
  const response = await fetch(url, { method: 'POST', headers, body });
  assert.equal(response.status, 200, await response.text());
}

test('an integer that JavaScript would round fails only its run', async (t) => {
  const echo = workflow('echo', (run) => run.data);
  const { chronos, queue } = await start(t, [echo]);
  const request = '{"op":"start","id":"big","workflow":"echo","data":{"n":9007199254740993}}';
  await post(`${chronos.url}/v1/queues/flows/runs`, `{"requests":[${request}]}`);
  const { id } = await queue.add(echo, 1e20);
  await queue.drain();
  await assert.rejects(queue.result('big'), /run\.data\.n is 9007199254740993, which/);
  assert.equal(await queue.result(id), 1e20);
  const absent = chronos.client.workflows('absent', [echo]);
  for (const call of [() => absent.add(echo, 1), () => absent.get('a')]) {
    await assert.rejects(call, /^NotFoundError: [^;]*; check the name[^;]*$/);
  }
});

test('with tx, a call inserts a row that the server takes', async (t) => {
  const echo = workflow('echo', async (run) => {
    const wait = async (name: string) => (await run.wait(name, 'go', { timeout: '1m' }))?.data;
    return [run.data, await wait('a'), (await wait('b')) ?? null];
  });
  const { chronos, queue } = await start(t, [echo]);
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
  for (const row of rows) await post(`${chronos.url}/v1/queues/flows/records`, row);
  await chronos.advance('2h', { drain: queue });
  for (const id of ['r', 's']) assert.deepEqual(await queue.result(id), ['text', 7, null]);
  await assert.rejects(queue.result('cancelled'), { state: 'cancelled' });
});

test('more steps are in backoff than a commit has timers', async (t) => {
  const flaky = ({ attempt }: { attempt: number }) => assert.equal(attempt, 2);
  const wide = workflow('wide', async (run) => {
    await Promise.all(Array.from({ length: 1001 }, (_, i) => run.step(`${i}`, flaky)));
  });
  const { chronos, queue } = await start(t, [wide], { backoff: '1m' });
  const { id } = await queue.add(wide, null);
  await chronos.advance('1h', { drain: queue });
  assert.equal((await queue.get(id))?.state, 'completed');
});

test('waits consume each signal once, across replays', async (t) => {
  const collect = workflow('collect', async (run) => {
    const found = [];
    for (const name of 'baab') found.push((await run.wait(`${found.length}`, name))?.data);
    return found;
  });
  const { queue } = await start(t, [collect]);
  const { id } = await queue.add(collect, null);
  for (const [i, name] of [...'abab'].entries()) {
    await queue.signal(id, name, i);
    await queue.drain();
  }
  assert.deepEqual(await queue.result(id, { timeout: 0 }), [1, 0, 2, 3]);
});

test('result outlasts an outage of another partition, and waits for a start', async (t) => {
  const echo = workflow('echo', (run) => run.data);
  const { queue } = await start(t, [echo]);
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

test('waits that share a request have their own results and timeouts', async (t) => {
  const echo = workflow('echo', async (run) => (await run.wait('go', 'go'))?.data);
  const { queue } = await start(t, [echo]);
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

test('a renamed wait stalls a run that has its signal', async (t) => {
  let name = 'payment';
  const order = workflow('order', async (run) => {
    const paid = await run.wait(name, 'paid', { timeout: '1h' });
    await run.sleep('cool off', '1d');
    return paid?.data;
  });
  const { chronos, queue } = await start(t, [order]);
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

test('a failed turn shows before the stall', async (t) => {
  const { queue } = await start(t, [dunning], { backoff: '1h' });
  const { id } = await queue.add('typo', null);
  await assert.rejects(queue.drain(), /no workflow typo/);
  const { state, failure } = (await queue.get(id))!;
  assert.match(`${state}: ${failure}`, /^active: the last turn has failed.*no workflow typo/);
});
