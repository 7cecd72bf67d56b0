// The controls on the page of one recurring record.

import { expect, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { produce } from '../support/seeds.js';

test('a recurring record is paused, run by hand and resumed', async ({ page, server }) => {
  await server.chronos('topic create bills --partitions 1');
  const schedule = { id: 'yearly', cron: '0 0 1 1 *', start: '2031-01-01T00:00:00Z' };
  await produce(server, 'bills', [{ value: 'go', schedule }]);
  const dialog = page.getByRole('dialog');
  const main = page.getByRole('main');
  /** @type {(button: string, confirm: string) => Promise<void>} */
  const choose = async (button, confirm) => {
    await ui.button(page, button).click();
    await dialog.getByRole('button', { name: confirm }).click();
    await expect(dialog).toBeHidden();
  };
  await open(page, server, '#/pending?topic=bills');
  await ui.link(page, 'yearly').click();
  await expect(main).toContainText('Next runs');

  await choose('Pause', 'Pause record');
  await expect(main).toContainText('Not while the record is paused');
  await expect(ui.button(page, 'Deliver now')).toBeHidden();
  await choose('Extra run', 'Deliver extra run');
  expect(await server.chronos('consume bills -n 1')).toContain('go');

  await ui.visit(page, '#/pending?topic=bills');
  await expect(page.getByRole('row', { name: /yearly/ })).toContainText('Paused');
  await ui.link(page, 'yearly').click();
  await choose('Resume', 'Resume record');
  await expect(main).toContainText('Next runs');
  await ui.button(page, 'Deliver now').click();
  await expect(dialog).toContainText('choose "Extra run" instead');
});
