// The cluster page, and the other pages while a broker is down.

import {
  expect,
  expectAccessible,
  expectNoOverflow,
  logIn,
  open,
  test,
} from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { seedGroup, seedTopic } from '../support/seeds.js';

test('each broker shows the whole cluster, and the loss of a broker', async ({ page, deploy }) => {
  const cluster = await deploy({ brokers: 3, secure: true });
  await seedTopic(cluster, 'orders', 3, 3);
  await cluster.chronos('queue create frail --partitions 3 --replicas 1');
  await seedGroup(cluster, 'billing', 'frail', 0);
  const brokers = ui.rows(ui.card(page, 'Brokers'));
  const replicas = ui.card(page, 'Replicas out of sync');

  for (const [i, broker] of cluster.brokers.entries()) {
    await logIn(page, broker, cluster.admin);
    await open(page, broker, '#/cluster');
    await expect(page.getByText(`seen through broker ${i + 1}`)).toBeVisible();
    await expect(brokers).toHaveText(
      cluster.brokers.map(({ kafka }, j) => RegExp(`Broker ${j + 1} ${kafka}Up.*\\d %.* free`)),
    );
    await expect(brokers.filter({ hasText: 'Controller' })).toHaveCount(1);
  }
  await expect(replicas).toContainText('All replicas are in sync.');

  /** @type {import('chronos-api').components['schemas']['BrokerList']} */
  const list = await cluster.api('GET', 'v1/brokers');
  const expiries = list.brokers.flatMap((broker) => broker.certificates.map((c) => c.expires_ms));
  const certificates = ui.rows(ui.card(page, 'Certificates'));
  await expect(certificates).toHaveText(expiries.map(() => /Valid$/));
  const soonest = new Date(Math.min(...expiries)).toISOString();
  await expect(certificates.first().getByRole('time')).toHaveAttribute('datetime', soonest);

  await cluster.brokers[0].kill();
  await expect
    .poll(
      async () => (await cluster.brokers[2].request('GET', 'v1/brokers')).body.brokers?.[0].state,
    )
    .toBe('down');
  await ui.refresh(page);
  await expect(brokers).toHaveText([/Down/, /Up/, /Up/]);
  await expect(ui.fact(page, 'Brokers')).toHaveText(/^2 of 3/);
  await expect(ui.rows(replicas).filter({ hasText: 'Metadata' })).toContainText('Broker 1 Down');
  await expectAccessible(page);
  for (const width of [1000, 768, 360]) {
    await page.setViewportSize({ width, height: 800 });
    await expectNoOverflow(page);
  }

  await ui.visit(page, '#/topics/orders?tab=partitions');
  await expect(ui.rows(page)).toHaveText(Array(3).fill(/Broker [23].*1 out of sync/));
  await ui.link(page, 'Records').click();
  await expect(ui.rows(page)).toContainText(Array(3).fill('Offset 0'));

  // The topic frail has lost a partition, so no page may pretend that its numbers are complete.
  await ui.visit(page, '#/topics/frail');
  await expect(ui.card(page, 'Records')).toContainText('1 partition cannot be read');
  await ui.visit(page, '#/groups/billing');
  await expect(ui.fact(page, 'Lag')).toContainText('unknown');
  await ui.visit(page, '#/queues');
  await expect(ui.rows(page)).toContainText(['unknown']);
  await ui.link(page, 'frail').click();
  await expect(ui.tab(page, 'Ready')).toContainText('unknown');
  await expect(ui.card(page, 'Jobs')).toContainText('no leader');
});

test('a single node shows itself, and a certificate that expires soon', async ({
  page,
  secure,
}) => {
  await logIn(page, secure, secure.admin);
  await open(page, secure, '#/cluster');
  await expect(page.getByText('runs as a single node')).toBeVisible();
  await expect(ui.rows(ui.card(page, 'Brokers'))).toHaveText([/Up.*\d %/]);

  // The page takes the time from the server's responses.
  const [{ certificates }] = (await secure.api('GET', 'v1/brokers')).brokers;
  const expiry = Math.min(...certificates.map((/** @type {any} */ one) => one.expires_ms));
  let now = 0;
  await page.route('**/v1/*', async (route) => {
    const response = await route.fetch();
    await route.fulfill({
      response,
      headers: { ...response.headers(), 'chronos-time-ms': `${now}` },
    });
  });
  for (const [state, days] of Object.entries({ Valid: -31, 'Expires soon': -29, Expired: 1 })) {
    now = expiry + days * 86_400_000;
    await ui.visit(page, '#/cluster');
    await expect(ui.rows(ui.card(page, 'Certificates')).first()).toContainText(state);
  }
  await page.unrouteAll({ behavior: 'wait' });
});
