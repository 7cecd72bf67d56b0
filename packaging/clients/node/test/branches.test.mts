// Tests concurrent steps, with each of JavaScript's ways to join and to limit them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';

import { FinalError, workflow } from 'chronosdb';

import { Stage, down } from './stage.mts';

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
const legs = [0, 1, 2, 3];

for (const [kind, limiter] of Object.entries(limiters)) {
  for (const end of ['cancelled', 'failed']) {
    test(`behind ${kind}, a ${end} run undoes each step that has begun`, async () => {
      for (const last of ['pack 0', 'ship 1', 'ship 3']) {
        const stage = new Stage();
        async function act(name: string) {
          stage.calls.push(name);
          if (name === last && end === 'failed') throw new FinalError('no stock');
          if (name === last) await stage.queue.cancel('r');
        }
        const order = workflow('order', async (run) => {
          const limit = limiter(2);
          async function leg(n: number) {
            for (const name of [`pack ${n}`, `ship ${n}`]) {
              await run.step(name, () => act(name), { undo: stage.remote(`undo ${name}`) });
            }
          }
          await Promise.all(legs.map((n) => limit(() => leg(n))));
          await run.sleep('delivery', '1d');
        });
        stage.isDown = true; // The undos then need a replay.
        await stage.begin(order);
        assert.equal(await stage.settle(), 'waiting');
        const begun = stage.calls.splice(0);
        stage.isDown = false;
        assert.equal(await stage.settle('1h'), end);
        assert.deepEqual(stage.calls, begun.map((name) => `undo ${name}`).reverse());
        assert.ok(begun.length <= begun.indexOf(last) + 2);
      }
    });
  }

  test(`an outage behind ${kind} stalls the run`, async () => {
    const stage = new Stage();
    const order = workflow('order', (run) => {
      const limit = limiter(2);
      return Promise.all(legs.map((n) => limit(() => run.step(`${n}`, stage.remote(n)))));
    });
    stage.isDown = true;
    await stage.begin(order);
    assert.equal(await stage.settle('1h'), 'stalled');
    stage.isDown = false;
    assert.deepEqual([await stage.retry(), stage.calls], ['completed', legs]);
  });
}

test('a refund in the handler of a branch stalls the run, also after other work', async () => {
  const stage = new Stage();
  let keeps = false;
  const order = workflow('order', async (run) => {
    if (keeps) run.keep();
    async function leg() {
      try {
        await run.step('ship', down);
      } catch {
        await setTimeout(1);
        await run.step('refund', stage.act('refund'));
      }
    }
    await Promise.allSettled([run.step('mail', down), leg()]);
  });
  const queue = await stage.begin(order);
  await stage.settle();
  await queue.cancel('r');
  await stage.assertStalls(/step "refund" in catch or finally cannot run/);
  keeps = true;
  assert.deepEqual([await stage.retry(), stage.calls], ['cancelled', []]);
});

test('a held failure keeps its place, and can still stall the run', async () => {
  for (const throws of [false, true]) {
    const stage = new Stage();
    const order = workflow('order', async (run) => {
      const ends: string[] = [];
      const steps = {
        slow: run.step('slow', ({ attempt }) => attempt > 1 || down()),
        bad: run.step('bad', stage.remote('bad'), { attempts: 1 }),
        ok: run.step('ok', () => setTimeout(1)),
      };
      const all = Object.entries(steps).map(([name, step]) => step.finally(() => ends.push(name)));
      await Promise.allSettled(all);
      if (throws) await Promise.all(all);
      await run.sleep('replay', 0);
      return ends;
    });
    stage.isDown = true;
    await stage.begin(order);
    assert.equal(await stage.settle('1h'), throws ? 'stalled' : 'completed');
    stage.isDown = false;
    if (throws) assert.deepEqual([await stage.retry(), stage.calls], ['completed', ['bad']]);
    const wanted = throws ? ['ok', 'slow', 'bad'] : ['bad', 'ok', 'slow'];
    assert.deepEqual((await stage.status()).result, wanted);
  }
});

test('an outage of all that Promise.any awaits stalls the run', async () => {
  const stage = new Stage();
  const any = workflow('any', (run) => Promise.any(legs.map((n) => run.step(`${n}`, down))));
  await stage.begin(any);
  assert.equal(await stage.settle('1h'), 'stalled');
});

test('a replay keeps the winner of a race, whose loser goes on beside a sleep', async () => {
  const stage = new Stage();
  const race = workflow('race', async (run) => {
    const won = Promise.withResolvers<void>();
    async function loser() {
      await run.step('slow', () => won.promise);
      return run.step('slower', stage.act('slower'));
    }
    const winner = await Promise.race([loser(), run.step('fast', () => 'fast')]);
    won.resolve();
    await run.sleep('replay', '1m');
    const stored = await run.step('dates', () => ({ all: [new Date(0)] }));
    return [winner, ...(stored satisfies { all: string[] }).all];
  });
  await stage.begin(race);
  assert.deepEqual([await stage.settle('1m'), stage.calls], ['completed', ['slower']]);
  assert.deepEqual((await stage.status()).result, ['fast', '1970-01-01T00:00:00.000Z']);
});

test('a timer that wins a race against a step decides nothing', async () => {
  const stage = new Stage();
  const order = workflow('order', async (run) => {
    const isLate = Promise.withResolvers<string>();
    const rate = await Promise.race([
      run.step('rate', () => isLate.promise),
      setTimeout(100, 'none'),
    ]);
    isLate.resolve('step');
    await run.step('charge', stage.act(rate));
    await run.sleep('replay', 0);
    await run.step('ship', stage.act(rate));
  });
  await stage.begin(order);
  assert.deepEqual([await stage.settle(), stage.calls], ['completed', ['step', 'step']]);
});

test('a stop waits for a branch that awaits something else before its stored step', async () => {
  const stage = new Stage();
  let pauseMs = 0;
  const order = workflow('order', async (run) => {
    async function leg() {
      if (pauseMs) await setTimeout(pauseMs);
      await run.step('charge', () => 1, { undo: stage.act('refund') });
    }
    await Promise.all([run.step('mail', down), leg()]);
  });
  const queue = await stage.begin(order);
  await stage.settle();
  pauseMs = 20;
  await queue.cancel('r');
  assert.deepEqual([await stage.settle(), stage.calls], ['cancelled', ['refund']]);
});

test('concurrent steps overlap, and a backoff waits for the others', async () => {
  const stage = new Stage();
  const met = Promise.withResolvers<string>();
  const both = workflow('both', (run) =>
    Promise.all([
      run.step('slow', () => (stage.calls.push('slow'), met.promise)),
      run.step('flaky', ({ attempt }) => (met.resolve('met'), attempt > 1 || down())),
    ]),
  );
  await stage.begin(both);
  await stage.settle('1h');
  assert.deepEqual([(await stage.status()).result, stage.calls], [['met', true], ['slow']]);
});

test('more steps are in backoff than a commit has timers', async () => {
  const stage = new Stage();
  const flaky = ({ attempt }: { attempt: number }) => attempt > 1 || down();
  const wide = workflow('wide', async (run) => {
    await Promise.all(Array.from({ length: 1001 }, (_, i) => run.step(`${i}`, flaky)));
  });
  await stage.begin(wide);
  assert.equal(await stage.settle('1h', '1h'), 'completed');
});
