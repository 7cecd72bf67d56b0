// Managing topics, and reading their records.

import { expect, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { produce, seedTopic } from '../support/seeds.js';

test('a topic is created, configured and deleted', async ({ page, server }) => {
  const total = async () => (await server.api('GET', 'v1/topics')).total;
  const retention = async () => {
    const { configs } = await server.api('GET', 'v1/topics/orders/configs');
    return configs.find((/** @type {{name: string}} */ one) => one.name === 'retention.ms');
  };
  await seedTopic(server, 'taken', 1, 0);
  await open(page, server, '#/topics');

  await test.step('bad input creates nothing', async () => {
    await ui.button(page, 'Create a topic').click();
    /** @type {[Record<string, string>, RegExp][]} */
    const cases = [
      [{ Name: 'a/b c' }, /a\/b c/],
      [{ Name: '..' }, /"\.\."/],
      [{ Name: 'x'.repeat(250) }, /249/],
      [{ Name: 'taken' }, /exists/],
      [{ Name: 'orders', Configs: 'retention' }, /name=value/],
      [{ Configs: 'retention.ms=soon' }, /"soon" is not a duration/],
      [{ Configs: 'no.such=1' }, /no\.such/],
      [{ Configs: '', 'Replication factor': '3' }, /replication factor/i],
    ];
    for (const [fields, message] of cases) {
      await ui.submit(page, 'Create', fields);
      await expect(ui.refusal(page)).toContainText(message);
    }
    expect(await total()).toBe(1);
  });

  await test.step('create', async () => {
    const Configs = ' retention.ms = 1d\n\ncleanup.policy=compact,delete\n';
    await ui.confirm(page, 'Create', { Partitions: '52', 'Replication factor': '', Configs });
    await expect(ui.title(page)).toHaveText('orders');
    expect((await server.api('GET', 'v1/topics/orders')).summary.partitions).toBe(52);
    expect(await retention()).toMatchObject({ value: '86400000' });
  });

  await test.step('partitions', async () => {
    const record = { key: 'k', value: 'v', partition: 51 };
    await produce(server, 'orders', [record, record, { ...record, schedule: { in: '1h' } }]);
    await ui.link(page, 'Partitions').click();
    await expect(ui.rows(page)).toHaveCount(50);
    await ui.link(page, 'Next page').click();
    const cells = ['Partition 51', /^Broker \d$/, /^\d$/, '0', '2', '1', /B$/];
    await expect(ui.cells(page, 'Partition 51')).toHaveText(cells);
    await ui.link(page, 'Partition 51').click();
    await expect(ui.rows(page)).toHaveText([/Offset 1/, /Offset 0/]);
  });

  await test.step('configs', async () => {
    await ui.link(page, 'Configs').click();
    await ui.button(page, 'Edit retention.ms').click();
    await ui.submit(page, 'Save', { Value: 'soon' });
    await expect(ui.refusal(page)).toContainText('soon');
    expect(await retention()).toMatchObject({ value: '86400000' });
    await ui.submit(page, 'Save', { Value: ' 2h ' });
    await ui.confirm(page, 'Save and delete');
    expect(await retention()).toMatchObject({ value: '7200000' });
    await expect(ui.rows(page).filter({ hasText: '7200000' })).toContainText('2 h');
    await ui.button(page, 'Reset retention.ms').click();
    await ui.confirm(page, 'Reset');
    expect(await retention()).toMatchObject({ is_default: true });
  });

  await test.step('delete', async () => {
    const label = "Type the topic's name to confirm";
    await ui.button(page, 'Delete topic').click();
    await expect(page.getByRole('dialog')).toContainText('2 records and 1 pending record');
    await ui.submit(page, 'Delete topic', { [label]: 'taken' });
    await expect(ui.refusal(page)).toContainText('must be orders');
    expect(await total()).toBe(2);
    await ui.confirm(page, 'Delete topic', { [label]: 'orders' });
    await expect(ui.rows(page)).toHaveText([/taken/]);
    expect(await total()).toBe(1);
    await page.goBack();
    await expect(ui.title(page)).toHaveText('Not found');
  });
});

test('records are read from any start, and followed live', async ({ page, server }) => {
  // Record i has the timestamp 12:00 in Berlin, plus i minutes.
  const noon = Date.parse('2024-07-01T12:00:00+02:00');
  const lines = Array.from({ length: 120 }, (_, i) =>
    JSON.stringify({ value: `order ${i}.`, timestamp_ms: noon + i * 60_000 }),
  );
  await server.chronos('topic create orders --partitions 2 --config retention.ms=-1');
  for (const partition of [0, 1]) {
    const own = lines.filter((_, i) => i % 2 === partition).join('\n');
    await server.chronos(`produce orders --input json --keep-timestamp -p ${partition}`, own);
  }
  /** @param {number} first @param {number} count @param {number} step */
  const expectOrders = (first, count, step = 1) =>
    expect(ui.rows(page))
      .toContainText(Array.from({ length: count }, (_, i) => `order ${first + i * step}.`))
      .then(() => expect(ui.rows(page)).toHaveCount(count));
  /** @param {Record<string, string>} fields */
  const read = async (fields) => {
    await ui.fill(page, fields);
    await ui.button(page, 'Read').click();
  };
  const time = 'Or from time (Europe/Berlin)';

  await open(page, server, '#/topics/orders');
  await expectOrders(119, 50, -1);

  await test.step('the oldest records, in pages', async () => {
    await ui.link(page, 'Oldest').click();
    await expectOrders(0, 50);
    await ui.link(page, 'Next page').click();
    await expectOrders(50, 50);
    await ui.link(page, 'Next page').click();
    await expectOrders(100, 20);
    await expect(ui.link(page, 'Next page')).toHaveCount(0);
    await ui.link(page, 'First page').click();
    await expectOrders(0, 50);
  });

  await test.step('an offset and a time', async () => {
    await read({ 'From offset': '55' });
    await expect(ui.card(page, 'Records')).toContainText('Offset requires partition');
    await read({ Partition: '1' });
    await expectOrders(111, 5, 2);
    // The field that the reader has filled in last replaces the other one.
    await read({ Partition: '', [time]: '2024-07-01T13:57' });
    await expectOrders(117, 3);
    await read({ Partition: '0', 'From offset': '0' });
    await expectOrders(0, 50, 2);
    await read({ Partition: '7' });
    await expect(ui.card(page, 'Records')).toContainText('has no partition 7');
    await read({ Partition: '', 'From offset': '' });
    await expectOrders(0, 50);
  });

  await test.step('following', async () => {
    await ui.link(page, 'Newest').click();
    await expectOrders(119, 50, -1);
    /** @param {number} first @param {number} count */
    const append = async (first, count) => {
      const values = Array.from({ length: count }, (_, i) => `order ${first + i}.`);
      await produce(
        server,
        'orders',
        values.map((value) => ({ value, partition: 0 })),
      );
    };
    await append(120, 2);
    await expectOrders(121, 50, -1); // The page's own timer brings these.
    await append(122, 70);
    await ui.refresh(page);
    await expectOrders(191, 50, -1);

    await ui.link(page, 'Stop following').click();
    await expect(ui.link(page, 'Follow live')).toBeVisible();
    await append(192, 1);
    await ui.refresh(page);
    await expect(ui.fact(page, 'Records')).toHaveText(/^at most 193 /);
    await expectOrders(191, 50, -1);
    await ui.link(page, 'Follow live').click();
    await expectOrders(192, 50, -1);
  });

  await test.step('a topic that is created anew shows none of its old records', async () => {
    await server.api('DELETE', 'v1/topics/orders');
    await seedTopic(server, 'orders', 2, 1);
    await ui.refresh(page);
    await expect(ui.rows(page)).toHaveText([/orders 0/]);
    await ui.link(page, 'Offset 0').click();
    await expect(page.getByRole('group', { name: 'Value', exact: true })).toHaveText('orders 0');
  });
});

test('a topic with one partition is read from an offset alone', async ({ page, server }) => {
  await seedTopic(server, 'orders', 1, 3);
  await open(page, server, '#/topics/orders?offset=2');
  await expect(ui.rows(page)).toHaveText([/orders 2/]);
});
