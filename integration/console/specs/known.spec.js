// A page states only what it knows. Unknown is not zero, a bound is no count, and old is not current.

import { expect, expectAccessible, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { dueAt, noon, times } from '../support/schedules.js';
import { produce, receive, seedGroup } from '../support/seeds.js';

test('a cluster without a majority does not look empty', async ({ page, cluster }) => {
  await cluster.chronos('queue create mails --partitions 3');
  const cron = { value: 'go', schedule: { id: 'hourly', cron: '0 * * * *', start: noon } };
  await produce(cluster, 'mails', [...times(7, (i) => dueAt(`mail-${i}`, noon)), cron]);
  await seedGroup(cluster, 'readers', 'mails', 0);
  await Promise.all(cluster.brokers.slice(1).map((broker) => broker.kill()));
  await expect.poll(async () => (await cluster.request('GET', 'v1/overview')).body.pending).toBe(0);
  const main = page.getByRole('main');

  await open(page, cluster);
  await expect(ui.fact(page, 'Pending records')).toHaveText(/^unknown/);
  await expect(ui.fact(page, 'Dead jobs')).toHaveText(/^unknown/);
  for (const route of ['', 'pending', 'timeline', 'queues', 'groups', 'topics', 'topics/mails']) {
    await ui.visit(page, `#/${route}`);
    await expect(main, route).toContainText('unknown');
    await expect(main, route).not.toContainText(
      /No records? |There are no|chronos (produce|queue)/,
    );
  }
  await expectAccessible(page);
});

test('offsets are not shown as a count of records', async ({ page, shared }) => {
  await shared.chronos('topic create marked --partitions 1');
  // Each transaction takes one offset for its record, and one for its marker.
  const kcat = `kcat -b ${shared.brokers[0].kafka} -P -t marked -X transactional.id=marker`;
  await shared.shell(`for n in 1 2 3; do echo $n | ${kcat}; done`);
  await expect
    .poll(async () => (await shared.api('GET', 'v1/topics/marked')).partitions[0].end)
    .toBe(6);
  await seedGroup(shared, 'marked', 'marked', 6);
  await open(page, shared, '#/topics/marked');
  await expect(ui.rows(page)).toHaveCount(3);
  await expect(ui.fact(page, 'Records')).toHaveText(/^at most 6 /);
  await ui.visit(page, '#/topics?search=marked');
  await expect(ui.rows(page)).toContainText(['at most 6']);
  await ui.visit(page, '#/groups/marked');
  await ui.button(page, 'Reset offsets').click();
  await ui.submit(page, 'Preview');
  await expect(page.getByRole('dialog')).toContainText('read at most 6 records again');
});

test('a filtered page refreshes, or shows its age', async ({ page, shared }) => {
  await shared.chronos('queue create fresh --partitions 1');
  await produce(
    shared,
    'fresh',
    times(3, (i) => dueAt(`job-${i}`, noon, 'ann')),
  );
  // The page does not wait for its timers. On a slow machine, it would wait for a long time.
  await page.clock.install();
  /** @param {() => Promise<void>} check */
  const expectSoon = (check) =>
    expect(async () => {
      await page.clock.fastForward('10:00');
      await check();
    }).toPass({ timeout: 30_000 });
  const soon = { timeout: 2000 };

  await open(page, shared, '#/pending?topic=fresh&key=ann');
  await expect(ui.rows(page)).toHaveCount(3);
  await shared.api('POST', 'v1/schedules/move', { topic: 'fresh', in: '0s' });
  await expectSoon(() => expect(ui.rows(page)).toHaveCount(0, soon));

  await ui.visit(page, '#/queues/fresh?key=ann');
  await expectSoon(() => expect(ui.tab(page, 'Ready')).toHaveText('Ready at most 3', soon));
  const receipts = (await receive(shared, 'fresh', 3)).map(({ receipt }) => receipt);
  await shared.api('POST', 'v1/shares/fresh/complete', { receipts });
  await expectSoon(() => expect(ui.tab(page, 'Ready')).toHaveText('Ready 0', soon));

  await test.step('a slow search says how old it is', async () => {
    const age = page.getByText('This page shows the state of');
    await page.route(/v1\/schedules\?/, (route) =>
      page.clock.fastForward(1000).then(() => route.continue()),
    );
    await ui.visit(page, '#/pending?topic=fresh&key=ann');
    await expect(age).toBeVisible();
    await produce(shared, 'fresh', [dueAt('new', noon, 'ann')]);
    await ui.button(page, 'Refresh').click();
    await expect(ui.rows(page)).toHaveText([/^new/]);
    await page.unrouteAll({ behavior: 'wait' });
  });
});

test('no page announces a run of a paused cron', async ({ page, server }) => {
  await server.chronos('queue create reports --partitions 1');
  await produce(server, 'reports', [
    { value: 'go', schedule: { id: 'hourly', cron: '0 * * * *', start: noon } },
  ]);
  await server.api('POST', 'v1/schedules/pause', { topic: 'reports', id: 'hourly' });
  const announcement = /in \d+ [a-z]|last run\./;
  await open(page, server, '#/timeline');
  await expect(page.locator('.chart-caption')).toContainText(/^0 records.*1 paused/);
  await expect(page.locator('.chart-caption')).not.toContainText('later');
  for (const route of ['timeline', '', 'pending', 'queues/reports?state=scheduled']) {
    await ui.visit(page, `#/${route}`);
    await expect(ui.rows(page), route).toHaveCount(1);
    await expect(ui.rows(page), route).not.toContainText(announcement);
  }
  await ui.visit(page, '#/history?id=hourly');
  await expect(page.locator('.fate')).toContainText('Paused');
  await expect(page.locator('.fate')).not.toContainText('is due on');
});
