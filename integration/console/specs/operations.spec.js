// Draining, balancing and removing brokers on the cluster page.

import { randomBytes } from 'node:crypto';
import {
  expect,
  expectAccessible,
  expectNoOverflow,
  logIn,
  open,
  test,
} from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { produce, seedTopic } from '../support/seeds.js';

test('an administrator drains, removes and balances brokers', async ({ page, deploy }) => {
  const cluster = await deploy({ brokers: 4, secure: true });
  await seedTopic(cluster, 'orders', 8, 0);
  // Each partition needs several pieces of a copy, so that the throttle can delay it.
  const value = randomBytes(600_000).toString('base64');
  for (let i = 0; i < 24; i++) await produce(cluster, 'orders', [{ value, partition: i % 8 }]);
  await cluster.chronos('cluster throttle 1KB');
  await logIn(page, cluster, cluster.admin);
  await open(page, cluster, '#/cluster');
  const dialog = page.getByRole('dialog');
  const brokers = ui.rows(ui.card(page, 'Brokers'));
  const operations = ui.rows(ui.card(page, 'Operations'));

  /** @param {import('@playwright/test').Locator} locator @param {string | RegExp} text */
  const awaitText = (locator, text) =>
    expect(async () => {
      await ui.refresh(page);
      await expect(locator).toContainText(text, { timeout: 500 });
    }).toPass();

  await ui.button(page, 'Drain broker 2').click();
  await expect(dialog).toContainText(/Broker 2 leads \d+ partition/);
  await expect(brokers.nth(1)).not.toContainText('Drained');
  await ui.confirm(page, 'Drain broker 2');
  await awaitText(brokers.nth(1), 'Drained');
  await awaitText(brokers.nth(1).locator('[data-label=Leaders]'), /^0$/);
  await ui.button(page, 'Undo drain of broker 2').click();
  await ui.confirm(page, 'Undo drain');
  await awaitText(brokers.nth(1), /Up(Controller)? Drain/);

  // A plan changes nothing until it is confirmed.
  await ui.button(page, 'Balance').click();
  await expect(dialog).toContainText(/The plan has \d+ move/);
  await expect(ui.rows(dialog)).toHaveCount(4);
  await ui.confirm(page, 'Close');
  await page.setViewportSize({ width: 360, height: 800 });
  await ui.button(page, 'Remove broker 4').click();
  await expect(dialog).toContainText(
    /The plan has \d+ moves? of \d+ partitions?, and copies [\d.]+ [KM]iB/,
  );
  await expect(ui.cells(dialog, 'Broker 4').nth(1)).toHaveText(/^0 now [1-9]/);
  await expectAccessible(page);
  await expectNoOverflow(page);
  expect((await cluster.api('GET', 'v1/cluster/operations')).operations).toEqual([]);

  // The plan lacks a later topic, so it is shown anew.
  await seedTopic(cluster, 'later', 4, 0);
  await ui.button(dialog, 'Remove broker 4').click();
  await expect(dialog).toContainText('have changed since the plan was shown');
  expect((await cluster.api('GET', 'v1/cluster/operations')).operations).toEqual([]);

  // The throttle keeps the removal from finishing.
  await ui.confirm(page, 'Remove broker 4');
  await awaitText(brokers.nth(3), 'Being removed');
  await awaitText(ui.card(page, 'Moving replicas'), 'Copying');
  await expect(operations).toHaveText([/^Remove broker 4 .*Running\d+ %.* of [\d.]+ [KM]iB/]);
  await expect(page.getByRole('progressbar', { name: 'Remove broker 4' })).toBeVisible();
  await expect(ui.card(page, 'Replicas out of sync')).toContainText('All replicas are in sync.');
  await expectAccessible(page);
  for (const width of [360, 768, 1000, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    await expectNoOverflow(page);
  }
  await ui.button(page, 'Balance').click();
  await expect(ui.report(page)).toContainText('operation 1 (remove) has not finished');
  await ui.button(page, 'Cancel operation 1').click();
  await ui.confirm(page, 'Cancel the operation');
  await awaitText(operations, 'Cancelled');

  await cluster.chronos('cluster throttle off');
  await ui.button(page, 'Remove broker 4').click();
  await ui.confirm(page, 'Remove broker 4');
  await awaitText(operations.first(), /Operation 2.*Done/);
  await expect(brokers).toHaveCount(3);
  await ui.button(page, 'Remove broker 3').click();
  await expect(ui.report(page)).toContainText(/replicas/);
  await expect(dialog).toHaveCount(0);
});
