// Bulk actions and histories on three brokers, behind a proxy that sends each request to the next.

import { test as base, expect, open } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { startProxy } from '../support/proxy.js';
import {
  delivered,
  dueAt,
  hour,
  noon,
  pending,
  produce,
  times,
  year,
} from '../support/schedules.js';
import { countsOf, receive, seedDead } from '../support/seeds.js';

/** @typedef {import('../support/servers.js').Deployment} Deployment */

/** @type {typeof base.extend<{balanced: {url: string, cluster: Deployment}}>} */
const extend = base.extend.bind(base);

const test = extend({
  balanced: async ({ deploy, watch }, use) => {
    const flags = ['--http-allow-remote-reads', '--http-allow-remote-writes'];
    const cluster = await deploy({ brokers: 3, flags });
    let turn = 0;
    const { url, close } = await startProxy(() => {
      const running = cluster.brokers.filter(({ program }) => !program?.child.killed);
      return running[turn++ % running.length].url;
    });
    watch.sites.push(url);
    await use({ url, cluster });
    close();
  },
});

test('bulk actions on three brokers reach what they have counted', async ({ page, balanced }) => {
  const { cluster } = balanced;
  await cluster.chronos('topic create orders --partitions 6');
  const orders = (/** @type {string} */ prefix, /** @type {number} */ count) =>
    produce(
      cluster,
      'orders',
      times(count, (i) => dueAt(`${prefix}-${i}`, noon)),
    );
  const dues = async () => (await pending(cluster, 'orders')).map(({ due_ms: due }) => due - noon);
  await orders('a', 1200);
  await open(page, balanced, '#/pending?topic=orders');

  await test.step('a move of several pages', async () => {
    await ui.button(page, 'Move all').click();
    await ui.submit(page, 'Preview', { 'Or at (Europe/Berlin)': `${year}-01-15T13:00` });
    await ui.button(page, 'Move 1,200 records').waitFor();
    await orders('b', 30);
    await ui.confirm(page, 'Move 1,200 records');
    expect(await dues()).toEqual([...Array(30).fill(0), ...Array(1200).fill(hour)]);
  });

  await test.step('a delivery', async () => {
    await ui.visit(page, '#/pending?topic=orders&id=b-');
    await ui.button(page, 'Deliver all now').click();
    await ui.confirm(page, 'Deliver 30 records now');
    await expect.poll(() => delivered(cluster, 'orders')).toHaveLength(30);
  });

  await test.step('a redrive and a drop', async () => {
    await seedDead(cluster, 'mails', 12, 6);
    await ui.visit(page, '#/queues/mails?state=dead');
    await ui.button(page, 'Retry all').click();
    await ui.confirm(page, 'Redrive 12 dead jobs');
    await ui.tab(page, 'Ready').click();
    await expect(ui.rows(page)).toHaveText(times(12, () => /Ready/));
    await ui.button(page, 'Drop all').click();
    await ui.button(page, 'Drop 12 jobs').waitFor();
    await produce(
      cluster,
      'mails',
      times(6, (partition) => ({ value: 'later', partition })),
    );
    await ui.confirm(page, 'Drop 12 jobs');
    await expect.poll(() => countsOf(cluster, 'mails')).toMatchObject({ ready: 6, dead: 0 });
  });

  await test.step('a cancellation whose preview has outlasted a broker', async () => {
    await ui.visit(page, '#/pending?topic=orders');
    await ui.button(page, 'Cancel all').click();
    await ui.button(page, 'Cancel 1,200 records').waitFor();
    await cluster.brokers[2].stop();
    await orders('c', 30);
    await ui.confirm(page, 'Cancel 1,200 records');
    expect(await dues()).toEqual(Array(30).fill(0));
  });
});

test('histories on three brokers are whole, also after the loss of one', async ({
  page,
  balanced,
}) => {
  const { cluster } = balanced;
  await cluster.chronos('queue create mails --partitions 6 --attempts 2 --backoff 1ms');
  const ids = times(6, (i) => `mail-${i}`);
  await produce(
    cluster,
    'mails',
    ids.map((id) => ({ value: id, schedule: { id, in: '0s' } })),
  );
  for (const isLast of [false, true]) {
    for (const { receipt, value } of await receive(cluster, 'mails', ids.length)) {
      if (isLast && value !== 'mail-0')
        await cluster.api('POST', 'v1/shares/mails/complete', { receipt });
      else await cluster.api('POST', 'v1/shares/mails/fail', { receipt, reason: `no ${value}` });
    }
  }
  const events = ui.rows(ui.card(page, 'Events in topic mails'));
  const expectHistories = async () => {
    for (const id of ids) {
      await ui.visit(page, `#/history?id=${id}`);
      const fate = id === 'mail-0' ? 'Dead' : 'Completed';
      await expect(events).toHaveText([RegExp(`${fate}.*Attempt 1.*no ${id}`), /Accepted/]);
      await expect(page.getByText('This answer is incomplete.')).toBeHidden();
    }
  };
  await open(page, balanced);
  await expectHistories();
  await cluster.brokers[0].stop();
  await expectHistories();
});
