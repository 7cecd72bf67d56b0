// page queues/workflows.md
import assert from 'node:assert/strict';
import { test } from 'node:test';

import { type Run, workflow } from 'chronosdb';
import { startServer } from 'chronosdb/testing';

const payments = new Map<string, number>(); // stands for the bank
const parcels: string[] = [];
const charge = (key: string, cents: number) => void payments.set(key, cents);
const refund = (key: string) => void payments.delete(key);

const order = workflow('order', async (run: Run<number>) => {
  const key = run.stepKey('charge');
  await run.step('charge', () => charge(key, run.data), { undo: () => refund(key) });
  await run.sleep('cool off', '1d');
  await run.step('ship', () => void parcels.push(run.id));
});

test('a cancelled order is refunded', async (t) => {
  const chronos = await startServer();
  t.after(chronos.close);
  const shop = chronos.client.workflows('shop', [order]);
  await shop.declare();
  await shop.add(order, 900, { id: 'order-7' });
  await shop.add(order, 500, { id: 'order-8' });
  await shop.drain();
  assert.equal(payments.size, 2);
  await shop.cancel('order-8');
  await chronos.advance('1d', { drain: shop });
  assert.deepEqual([...payments.values()], [900]);
  assert.deepEqual(parcels, ['order-7']);
});
// end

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

test('a signal counts before the start and during a wait, or the account is suspended', async (t) => {
  const chronos = await startServer();
  t.after(chronos.close);
  const queue = chronos.client.workflows('billing', [dunning, notify]);
  await queue.declare({ retention: '30d' });
  await queue.signal('early', 'paid');
  for (const id of ['early', 'late', 'never']) await queue.add(dunning, { contacts: [id] }, { id });
  assert.equal((await queue.add('dunning', null, { id: 'late' })).duplicate, true);
  await chronos.advance('18d', { drain: queue });
  assert.equal(await queue.result('early'), 'paid');
  assert.equal((await queue.get('late'))?.progress, 'reminding');
  await queue.signal('late', 'paid', { cents: 900 });
  await chronos.advance('7d', { drain: queue });
  assert.equal(await queue.result('late'), 'paid late');
  assert.equal(await queue.signal('late', 'paid'), 'ended');
  assert.equal(await queue.result('never'), 'suspended');
  assert.deepEqual(effects.toSorted(), ['mail late', 'mail never', 'suspend never']);
});

const deliver = async (parcel: string) => `sent ${parcel}`;

// page queues/workflows.md
const shipParcels = workflow('parcels', (run: Run<string[]>) =>
  Promise.all(run.data.map((one) => run.step(`ship ${one}`, () => deliver(one)))),
);
// end

test('each parcel is shipped, and await using stops the server', async () => {
  let url: string;
  {
    await using chronos = await startServer();
    url = chronos.url;
    const queue = chronos.client.workflows('post', [shipParcels]);
    await queue.declare();
    const { id } = await queue.add(shipParcels, ['a', 'b']);
    await queue.drain();
    assert.deepEqual(await queue.result(id), ['sent a', 'sent b']);
  }
  await assert.rejects(fetch(url));
});
