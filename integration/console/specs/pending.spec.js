import { buffer } from 'node:stream/consumers';
import { expect, open, test } from '../support/fixtures.js';
import * as s from '../support/schedules.js';

const { button, dueAt, fact, follow, hour, link, minute, noon, pending, report, rows, year } = s;

/**
 * Fills the filter's fields, empties the others, and applies it.
 * @param {import('@playwright/test').Page} page
 * @param {Record<string, string>} values
 */
async function filter(page, values) {
  for (const label of ['Topic', 'Key', 'ID starts with', 'Due from', 'Due before']) {
    await page.getByLabel(new RegExp(`^${label}`)).fill(values[label] ?? '');
  }
  await follow(button(page, 'Filter'));
}

test('pending records are filtered and paged, and the URL has the state', async ({
  page,
  server,
}) => {
  const key = 'a&b=c #?/+%ü';
  await server.chronos('topic create orders --partitions 3');
  await s.produce(
    server,
    'orders',
    s.times(120, (i) => dueAt(`order-${i}`, noon + i * minute, i % 60 === 7 ? key : `key-${i}`)),
  );
  await s.produce(server, 'mails', [dueAt('mail', noon - 1, key)]);
  const ids = (/** @type {number} */ from, /** @type {number} */ to) =>
    s.times(to - from, (i) => new RegExp(`^order-${from + i}(?!\\d)`));
  await open(page, server, '#/pending');
  await expect(rows(page)).toHaveText([/^mail/, ...ids(0, 49)]);
  await expect(button(page, 'Cancel all')).toBeHidden();

  await test.step('each page starts in view, and Enter keeps going forward', async () => {
    await filter(page, { Topic: 'orders' });
    await s.navigate(page, () => link(page, 'Next page').press('Enter'));
    await expect(rows(page)).toHaveText(ids(50, 100));
    await expect(rows(page).first()).toBeInViewport();
    await s.navigate(page, () => page.keyboard.press('Enter'));
    await expect(rows(page)).toHaveText(ids(100, 120));
    await expect(link(page, 'Next page')).toBeHidden();
    await page.reload();
    await expect(rows(page)).toHaveText(ids(100, 120));
  });

  await test.step('each filter starts at the first page, and Back restores it', async () => {
    await filter(page, { Key: key });
    await expect(rows(page)).toHaveText([/^mail/, /^order-7/, /^order-67/]);
    await filter(page, { Topic: 'orders', 'ID starts with': 'order-11' });
    await expect(rows(page)).toHaveText([...ids(11, 12), ...ids(110, 120)]);
    await filter(page, { 'Due from': `${year}-01-15T12:05`, 'Due before': `${year}-01-15T12:08` });
    await expect(rows(page)).toHaveText(ids(5, 8));
    await page.reload();
    await expect(page.getByLabel('Due from')).toHaveValue(`${year}-01-15T12:05`);
    await page.getByLabel('Key').fill('never applied');
    await s.navigate(page, () => page.goBack());
    await s.navigate(page, () => page.goBack());
    await expect(page.getByLabel('Key')).toHaveValue(key);
    await expect(page.getByLabel('Due from')).toHaveValue('');
    await expect(rows(page)).toHaveCount(3);
  });

  await test.step('a wrong filter says why, and can be corrected', async () => {
    await filter(page, { Topic: 'odrers', Key: key });
    await expect(page.getByText('Unknown topic: "odrers"')).toBeVisible();
    await expect(page.getByLabel('Key')).toHaveValue(key);
    // Without this bound, "Cancel all" would reach every record.
    await page.getByLabel('Due before').fill('0030-01-15T12:00');
    await button(page, 'Filter').click();
    await expect(page.getByLabel('Due before')).toBeFocused();
    await s.visit(page, '#/pending?topic=orders&due_to=-5');
    await expect(page.getByText('has a due_to that is not Unix milliseconds')).toBeVisible();
    await expect(button(page, 'Cancel all')).toBeHidden();
    await filter(page, { Topic: 'orders', Key: 'nobody' });
    await follow(link(page, 'Clear the filters'));
    await expect(rows(page)).toHaveCount(50);
  });
});

test('a value is shown as JSON, text and bytes, and is downloaded', async ({ page, server }) => {
  const json = '{"id":9007199254740993,"id":1.10e400, "a\\"{,":[ ],"n":[{"ü":null}]}';
  const bytes = Buffer.from(s.times(5000, (i) => 255 - (i % 256)));
  const headers = [
    { name: 'trace', value: 'one' },
    { name: 'trace', value_base64: '/wA=' },
  ];
  await s.produce(server, 'orders', [
    { ...dueAt('json', noon, 'customer-7'), value: json, headers },
    { value_base64: bytes.toString('base64'), schedule: { due: noon + 1 } },
    { key: 'gone', tombstone: true, schedule: { due: noon + 2 } },
  ]);
  const [first, binary, tombstone] = await pending(server, 'orders');
  const value = page.getByRole('group', { name: 'Value' });
  const download = async () => {
    const started = page.waitForEvent('download');
    await button(page, 'Download').click();
    return buffer(await (await started).createReadStream());
  };

  await open(page, server, `#/pending/${s.pathOf(first)}`);
  await expect(fact(page, 'Key')).toHaveText('customer-7');
  await expect(fact(page, 'Due')).toContainText(`15 Jan ${year} 12:00:00`);
  await expect(rows(page).filter({ hasText: 'trace' })).toHaveText([/one$/, /\\xFF\\x00$/]);
  expect((await value.innerText()).split('\n')).toEqual([
    '{',
    '  "id": 9007199254740993,',
    '  "id": 1.10e400,',
    '  "a\\"{,": [],',
    '  "n": [',
    '    {',
    '      "ü": null',
    '    }',
    '  ]',
    '}',
  ]);
  await follow(link(page, 'Text'));
  await expect(value).toHaveText(json);
  await follow(link(page, 'Bytes'));
  await page.reload();
  await expect(value).toContainText(/^0000 +7B 22 69 64 22 3A 39 .* \{"id":9007199254/);
  expect((await download()).toString()).toBe(json);

  await s.visit(page, `#/pending/${s.pathOf(binary)}?view=json`);
  await expect(value).toContainText(/^0000 +FF FE FD/);
  await expect(page.getByText('This is the start of the value.')).toBeVisible();
  expect((await download()).equals(bytes)).toBe(true);

  await s.visit(page, `#/pending/${s.pathOf(tombstone)}`);
  await expect(page.getByText('The value is null.')).toBeVisible();
});

test('one record is moved, cancelled or delivered, and a topic is paused', async ({
  page,
  server,
}) => {
  const records = ['moved', 'cancelled', 'raced', 'released'].map((id, i) => dueAt(id, noon + i));
  await s.produce(server, 'orders', records);
  const state = async () => (await pending(server, 'orders')).map((r) => [r.id, r.due_ms - noon]);
  const dialog = page.getByRole('dialog');
  await open(page, server, '#/pending?topic=orders');

  await test.step('a move refuses bad input, and changes nothing until it succeeds', async () => {
    const before = await state();
    await follow(link(page, 'moved'));
    await button(page, 'Move').click();
    const at = `${year}-01-15T13:00`;
    for (const [delay, time, error] of [
      ['', '', 'Enter a delay or a time.'],
      ['1h', at, 'but not both'],
      ['soon', '', 'soon'],
    ]) {
      await dialog.getByLabel('Delay', { exact: true }).fill(delay);
      await dialog.getByLabel('Or at').fill(time);
      await button(dialog, 'Move').click();
      await expect(dialog.getByRole('alert')).toContainText(error);
    }
    expect(await state()).toEqual(before);
    await dialog.getByLabel('Delay', { exact: true }).clear();
    await dialog.getByLabel('Or at').fill(at);
    await follow(button(dialog, 'Move'));
    await expect(report(page)).toContainText(`15 Jan ${year} 13:00:00`);
    expect(await state()).toEqual([...before.slice(1), ['moved', hour]]);
    await s.navigate(page, () => page.goBack());
    await expect(fact(page, 'Due')).toContainText('13:00:00');
    await s.navigate(page, () => page.goForward());
  });

  await test.step('Escape and Back cancel nothing', async () => {
    await follow(link(page, 'cancelled'));
    await button(page, 'Cancel record').click();
    await page.keyboard.press('Escape');
    await expect(button(page, 'Cancel record')).toBeFocused();
    await page.keyboard.press('Enter');
    await s.navigate(page, () => page.goBack());
    await expect(dialog).toBeHidden();
    expect(await state()).toHaveLength(4);
    await follow(link(page, 'cancelled'));
    await button(page, 'Cancel record').click();
    await follow(button(dialog, 'Cancel record'));
    await expect(rows(page)).toHaveText([/^raced/, /^released/, /^moved/]);
  });

  await test.step('a record that has gone is not reported as changed', async () => {
    await follow(link(page, 'raced'));
    await button(page, 'Deliver now').click();
    await server.api('POST', 'v1/schedules/cancel', { topic: 'orders', id: 'raced' });
    await button(dialog, 'Deliver now').click();
    await expect(dialog.getByRole('alert')).toContainText(/not changed|not pending/);
    await button(dialog, 'Close').click();
    await follow(link(page, 'List the pending records'));
  });

  await test.step('a paused topic keeps a due record until it resumes', async () => {
    await button(page, 'Pause deliveries').click();
    await button(dialog, 'Pause deliveries').click();
    await expect(page.getByText('Paused', { exact: true })).toBeVisible();
    await follow(link(page, 'released'));
    await button(page, 'Deliver now').click();
    await follow(button(dialog, 'Deliver now'));
    const [released] = await pending(server, 'orders');
    expect(released.id).toBe('released');
    expect(released.due_ms).toBeLessThanOrEqual(Date.now());
    expect(await s.delivered(server, 'orders')).toEqual([]);
    await s.visit(page, '#/pending?topic=orders');
    await button(page, 'Resume deliveries').click();
    await expect(button(page, 'Pause deliveries')).toBeFocused();
    await expect.poll(() => s.delivered(server, 'orders')).toEqual(['released']);
    await expect.poll(state).toEqual([['moved', hour]]);
  });
});
