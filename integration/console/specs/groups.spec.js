// Consumer groups: their lag, and the reset of their offsets.

import { expect, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { committed, joinGroup, quickJoins, seedGroup, seedTopic } from '../support/seeds.js';

test('a group shows its lag, and is reset only after a preview', async ({ page, deploy }) => {
  const server = await deploy(quickJoins);
  await seedTopic(server, 'orders', 2, 19);
  await seedGroup(server, 'billing', 'orders', 4);
  const offsets = () => committed(server, 'billing');
  const dialog = page.getByRole('dialog');
  /** @param {Parameters<typeof ui.fill>[1]} fields */
  const preview = async (fields) => {
    await ui.button(page, 'Reset offsets').click();
    await ui.submit(page, 'Preview', fields);
    await expect(page.getByRole('dialog', { name: 'Reset the offsets' })).toHaveCount(0);
  };

  await open(page, server, '#/groups');
  await expect(ui.cells(page, 'billing')).toHaveText(['billing', 'Empty', 'orders', '0', '11']);
  await ui.link(page, 'billing').click();
  await expect(ui.rows(page).getByRole('cell')).toHaveText(
    'orders 0 4 10 6 – orders 1 4 9 5 –'.split(' '),
  );

  await test.step('a preview changes nothing', async () => {
    await preview({});
    await expect(dialog).toContainText('read at most 8 records again, and skip 0 records');
    await expect(dialog.getByRole('cell')).toHaveText('orders 0 4 0 orders 1 4 0'.split(' '));
    await ui.confirm(page, 'Close');
    expect(await offsets()).toEqual([4, 4]);
  });

  await test.step('a preview names the partitions that it cannot count', async () => {
    await seedTopic(server, 'refunds', 1, 3);
    await preview({ Topic: 'refunds', 'Reset to': { option: 'The end' } });
    await expect(dialog).toContainText('leaves out 1 partition without a committed offset');
    await ui.confirm(page, 'Close');
  });

  await test.step('bad input gets a message', async () => {
    await ui.button(page, 'Reset offsets').click();
    await ui.submit(page, 'Preview', { Topic: 'missing' });
    await expect(ui.refusal(page)).toContainText('missing');
    await ui.submit(page, 'Preview', { Topic: 'orders', 'Reset to': { option: 'An offset' } });
    await expect(ui.refusal(page)).toContainText('Enter the offset');
    await ui.confirm(page, 'Close');
  });

  await test.step('each kind of target is applied', async () => {
    await preview({
      Topic: 'orders',
      Partition: '1',
      'Reset to': { option: 'An offset' },
      Offset: '7',
    });
    await ui.confirm(page, 'Reset 1 partition');
    expect(await offsets()).toEqual([4, 7]);
    await preview({ 'Reset to': { option: 'The end' } });
    await expect(dialog).toContainText('read 0 records again, and skip at most 8 records');
    await ui.confirm(page, 'Reset 2 partitions');
    expect(await offsets()).toEqual([10, 9]);
    await expect(ui.fact(page, 'Lag')).toHaveText(/^0 /);
    await preview({ 'Reset to': { option: 'A time' }, 'Time (Europe/Berlin)': '2020-01-01T00:00' });
    await ui.confirm(page, 'Reset 2 partitions');
    expect(await offsets()).toEqual([0, 0]);
  });

  await test.step('a group with a member is not reset', async () => {
    await joinGroup(server, 'billing', 'orders', 'till-1');
    await ui.refresh(page);
    await expect(ui.rows(ui.card(page, 'Lag by partition'))).toHaveText([/till-1/, /till-1/]);
    await preview({ 'Reset to': { option: 'The end' } });
    await expect(dialog).toContainText('stop its consumers first');
    await ui.submit(page, 'Reset 2 partitions');
    await expect(ui.refusal(page)).toContainText('member');
    expect(await offsets()).toEqual([0, 0]);
  });
});
