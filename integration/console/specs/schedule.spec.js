import { expect, open, test } from '../support/fixtures.js';
import * as s from '../support/schedules.js';

const { button, follow, hour, link, minute, noon, pending, report, year } = s;

/** @typedef {import('@playwright/test').Page} Page */

/** @param {Page} page */
const preview = (page) => page.getByRole('main').getByRole('status');

/**
 * Chooses the kind of schedule, and fills fields by their labels.
 * @param {Page} page
 * @param {string} mode
 * @param {Record<string, string>} values
 */
async function fill(page, mode, values) {
  await page.getByRole('radio', { name: mode }).check();
  for (const [label, value] of Object.entries(values)) {
    await page.getByLabel(label, { exact: true }).fill(value);
  }
}

test('a record is scheduled, moved and seen to arrive behind a path prefix', async ({
  page,
  proxied,
}) => {
  await open(page, proxied);
  await follow(link(page, 'Schedule a record').first());
  await fill(page, 'After a delay', { Topic: 'parcels', Key: 'parcel-7', Value: 'it is late' });
  await follow(button(page, 'Schedule'));
  await expect(s.rows(page)).toHaveText([/^parcel-7.*in \d+ min/]);
  expect(await s.delivered(proxied.server, 'parcels')).toEqual([]);

  await follow(link(page, 'parcel-7'));
  await button(page, 'Move').click();
  await page.keyboard.type('500ms');
  await s.navigate(page, () => page.keyboard.press('Enter'));
  await follow(link(page, 'Read the delivered records'));
  await expect(page.getByRole('row', { name: /parcel-7 it is late/ })).toBeVisible();
  expect(await s.delivered(proxied.server, 'parcels')).toEqual(['it is late']);

  await proxied.server.kill(); // The proxy now responds with its own error page.
  await s.refresh(page);
  await expect(page.getByText('The server cannot be reached.')).toBeVisible();
});

test('the form schedules a record in every mode', async ({ page, server }) => {
  /** Submits the form, and returns the topic's only pending record. */
  const submit = async (/** @type {string} */ topic) => {
    await follow(button(page, 'Schedule'));
    const records = await pending(server, topic);
    expect(records).toHaveLength(1);
    return server.api('GET', `v1/schedules/${s.pathOf(records[0])}`);
  };

  await test.step('after a delay, once, even if the next page is slow', async () => {
    await open(page, server, '#/pending/new?topic=delay');
    const value = ' {"n": 9007199254740993}\nzwölf\n';
    const Headers = 'url=http://localhost/?a=b\n\n trace : 7 ';
    await fill(page, 'After a delay', { Key: ' k ', Value: value, Headers, Delay: ' 1h30m ' });
    const start = Date.now();
    const list = await s.hold(page, /schedules\/count/);
    await button(page, 'Schedule').click();
    await list.arrived;
    await button(page, 'Schedule').click({ force: true });
    list.release();
    await expect(s.title(page)).toHaveText('Pending records');
    const records = await pending(server, 'delay');
    expect(records).toHaveLength(1);
    const record = await server.api('GET', `v1/schedules/${s.pathOf(records[0])}`);
    expect(record).toMatchObject({ key: ' k ', value });
    expect(record.headers).toContainEqual({ name: 'url', value: 'http://localhost/?a=b' });
    expect(record.headers).toContainEqual({ name: 'trace', value: '7' });
    expect(record.due_ms).toBeGreaterThanOrEqual(start + 90 * minute);
    expect(record.due_ms).toBeLessThanOrEqual(Date.now() + 90 * minute);
  });

  await test.step('at a time, without the fields of another mode', async () => {
    await s.visit(page, '#/pending/new?topic=wrong');
    await s.visit(page, '#/pending/new?topic=time');
    await fill(page, 'Interval', { 'Number of runs': '3', 'Schedule ID': 'once' });
    await fill(page, 'At a time', { 'Time (Europe/Berlin)': `${year}-01-15T12:00` });
    const record = await submit('time');
    expect(record).toMatchObject({ id: 'once', due_ms: noon, value: '' });
    expect(record.recurrence).toBeUndefined();
  });

  await test.step('by cron, with five runs shown while the reader types', async () => {
    await s.visit(page, '#/pending/new?topic=cron');
    await fill(page, 'Cron', { 'Cron expression': '0 9 1' });
    await expect(preview(page)).toContainText('0 9 1');
    await page.keyboard.type(' jan *');
    const runs = preview(page).getByRole('listitem');
    await expect(runs).toHaveText(s.times(5, () => /1 Jan (\d+ )?09:00:00/));
    await expect(page.getByLabel('Cron expression')).toBeFocused();
    await page.getByLabel('Time zone of the expression').selectOption('Asia/Tokyo');
    await expect(runs).toHaveText(s.times(5, () => /1 Jan (\d+ )?01:00:00/));
    const shown = await preview(page)
      .getByRole('time')
      .evaluateAll((all) => all.map((time) => Date.parse(time.getAttribute('datetime') ?? '')));
    await fill(page, 'Cron', { 'Schedule ID': 'new-year' });
    expect(await submit('cron')).toMatchObject({
      recurrence: { tz: 'Asia/Tokyo' },
      next_runs_ms: shown,
    });
    await follow(link(page, 'new-year'));
    await expect(s.fact(page, 'Next runs').getByRole('listitem')).toHaveCount(5);
  });

  await test.step('at an interval', async () => {
    await s.visit(page, '#/pending/new?topic=every');
    await fill(page, 'Interval', { Every: '2h', 'Number of runs': '2', 'Schedule ID': 'twice' });
    await expect(preview(page).getByRole('listitem')).toHaveCount(2);
    expect((await submit('every')).recurrence).toEqual({ every_ms: 2 * hour, count: 2 });
  });

  await test.step('now', async () => {
    await s.visit(page, '#/pending/new?topic=now');
    await fill(page, 'Now', { Value: 'at once' });
    await follow(button(page, 'Schedule'));
    await expect(report(page)).toContainText('The record is appended to now.');
    expect(await s.delivered(server, 'now')).toEqual(['at once']);
  });
});

test('the form names bad input, keeps the text and stores nothing', async ({ page, server }) => {
  await server.chronos('topic create orders');
  await open(page, server, '#/pending/new?topic=orders');
  await page.getByLabel('Value').fill('a long text');
  /** @type {[mode: string, values: Record<string, string>, error: string | RegExp][]} */
  const cases = [
    ['After a delay', { Delay: ' ' }, 'Enter when the record is due.'],
    ['After a delay', { Delay: 'tomorrow' }, 'tomorrow'],
    ['After a delay', { Delay: '9000d' }, 'chronos.schedule.max.delay.ms'],
    ['At a time', {}, 'Enter when the record is due.'],
    ['Cron', { 'Cron expression': '61 * * * *', 'Schedule ID': 'job' }, '61'],
    ['Interval', { Every: '1ms' }, '100'],
    ['Interval', { Every: '1h', 'Number of runs': 'many' }, 'many'],
    ['Now', { Headers: 'no separator' }, '"no separator" must have the form name=value'],
    ['Now', { Headers: '', Topic: 'two words' }, /topic/i],
    ['Now', { Topic: ' ' }, 'Enter a topic.'],
  ];
  for (const [mode, values, error] of cases) {
    await fill(page, mode, values);
    await button(page, 'Schedule').click();
    await expect.soft(page.getByRole('main').getByRole('alert')).toContainText(error);
  }
  await expect(page.getByLabel('Value')).toHaveValue('a long text');
  expect((await server.api('GET', 'v1/schedules')).schedules).toEqual([]);
  expect(await s.delivered(server, 'orders')).toEqual([]);
});
