// A bulk change takes one request for each 1,000 records, so these tests use more than that.

import { expect, open, test } from '../support/fixtures.js';
import * as s from '../support/schedules.js';

const { button, day, dueAt, fact, hour, noon, pending, report, times, year } = s;

test('a bulk change counts first, and changes each match once', async ({ page, server }) => {
  await server.chronos('topic create orders --partitions 2');
  await s.produce(server, 'orders', [
    ...times(2300, (i) => dueAt(`a-${i}`, noon + i, `key-${i}`)),
    ...times(1100, (i) => dueAt(`b-${i}`, noon + i, 'shared')),
    dueAt('kept', noon),
  ]);
  await s.produce(server, 'mails', [dueAt('a-1', noon, 'shared')]);
  const dialog = page.getByRole('dialog');
  const dueTimes = async (/** @type {string} */ prefix) => {
    const records = (await pending(server, 'orders')).filter(({ id }) => id?.startsWith(prefix));
    return { count: records.length, dues: [...new Set(records.map((r) => r.due_ms))] };
  };

  await test.step('a move to a time within its own filter', async () => {
    await open(page, server, `#/pending?topic=orders&id=a-&due_to=${noon + day}`);
    await button(page, 'Move all').click();
    await expect(fact(dialog, 'ID starts with')).toHaveText('a-');
    await expect(fact(dialog, 'Due before')).toContainText(`16 Jan ${year} 12:00:00`);
    await dialog.getByLabel('Or at').fill(`${year}-01-15T13:00`);
    await button(dialog, 'Preview').click();
    await button(dialog, 'Move 2,300 records').click();
    await expect(report(page)).toHaveText(/^Moved 2,300 records\.\s*Dismiss$/);
    expect(await dueTimes('a-')).toEqual({ count: 2300, dues: [noon + hour] });
    await expect(s.rows(page).first()).toContainText('13:00:00');
  });

  await test.step('a delay gives all records one due time', async () => {
    const start = Date.now();
    await button(page, 'Move all').click();
    await dialog.getByLabel('Delay', { exact: true }).fill('2d');
    await button(dialog, 'Preview').click();
    await button(dialog, 'Move 2,300 records').click();
    await expect(dialog).toBeHidden();
    const { count, dues } = await dueTimes('a-');
    expect([count, dues.length]).toEqual([2300, 1]);
    expect(dues[0]).toBeGreaterThanOrEqual(start + 2 * day);
    expect(dues[0]).toBeLessThanOrEqual(Date.now() + 2 * day);
  });

  await test.step('Close stops a change after the request that is under way', async () => {
    await button(page, 'Cancel all').click();
    await dialog.waitFor();
    const { arrived, release } = await s.hold(page, /schedules\/cancel/);
    await button(dialog, 'Cancel 2,300 records').click();
    await arrived;
    await button(dialog, 'Close').click();
    release();
    await expect(report(page)).toContainText('The change was stopped');
    const { count } = await dueTimes('a-');
    expect(count).toBeGreaterThanOrEqual(1300);
    await expect(report(page)).toContainText(`Cancelled ${(2300 - count).toLocaleString('en')} `);
    await button(page, 'Cancel all').click();
    await button(dialog, `Cancel ${count.toLocaleString('en')} records`).click();
    await expect(page.getByText('No pending record matches.')).toBeVisible();
  });

  await test.step('a delivery by key', async () => {
    await s.visit(page, '#/pending?topic=orders&key=shared');
    await button(page, 'Deliver all now').click();
    await button(dialog, 'Deliver 1,100 records now').click();
    await expect(report(page)).toHaveText(/^Released 1,100 records\.\s*Dismiss$/);
    await expect.poll(() => dueTimes('')).toEqual({ count: 1, dues: [noon] });
    expect((await s.delivered(server, 'orders')).sort()).toEqual(
      times(1100, (i) => `b-${i}`).sort(),
    );
    expect(await pending(server, 'mails')).toMatchObject([{ due_ms: noon }]);
  });

  await test.step('a slow count opens one dialog, and none on another page', async () => {
    await s.visit(page, '#/pending?topic=mails');
    const counts = await s.hold(page, /schedules\/cancel/);
    await button(page, 'Cancel all').click();
    await counts.arrived;
    await s.visit(page, '#/pending?topic=orders');
    await button(page, 'Move all').dblclick();
    const counted = page.waitForResponse(/schedules\/cancel/);
    counts.release();
    await counted;
    await dialog.getByLabel('Or at').fill(`${year}-01-15T12:00`);
    await button(dialog, 'Preview').click();
    await button(dialog, 'Move 1 record').click();
    await expect(report(page)).toContainText('already had this due time');
    await expect(dialog).toHaveCount(0);
  });
});

test('a bulk delivery runs each recurring record once', async ({ page, server }) => {
  const job = (/** @type {number} */ i) => ({
    value: `job-${i}`,
    schedule: { id: `job-${i}`, in: '1h', every: '24h' },
  });
  await s.produce(server, 'jobs', times(1100, job));
  // The second request waits until the records of the first have their next runs.
  await page.route(/schedules\/move/, async (route) => {
    await expect
      .poll(async () => (await pending(server, 'jobs')).filter((r) => r.due_ms <= Date.now()))
      .toEqual([]);
    await route.continue();
  });
  await open(page, server, '#/pending?topic=jobs');
  await button(page, 'Deliver all now').click();
  await button(page, 'Deliver 1,100 records now').click();
  await expect(report(page)).toContainText('Released 1,100 records.');
  await expect
    .poll(async () => (await s.delivered(server, 'jobs')).sort())
    .toEqual(times(1100, (i) => `job-${i}`).sort());
  await expect.poll(async () => (await pending(server, 'jobs')).length).toBe(1100);
});

test('a cancellation by ID names the jobs that it drops', async ({ page, server }) => {
  await server.chronos('queue create mails --partitions 1');
  const job = (/** @type {number} */ i) => ({ value: 'v', schedule: { id: `a-${i}`, in: '0s' } });
  await s.produce(server, 'mails', [...times(3, job), dueAt('a-later', noon)]);
  await expect.poll(async () => (await s.delivered(server, 'mails')).length).toBe(3);
  const dialog = page.getByRole('dialog');
  await open(page, server, '#/pending?topic=mails&id=a-');
  await button(page, 'Cancel all').click();
  await expect(dialog).toContainText('This also drops 3 jobs in queues.');
  await expect(dialog).toContainText('mails: 3 waiting, 0 dead');
  await button(dialog, 'Cancel 1 record').click();
  await expect(report(page)).toContainText('Cancelled 1 record. Dropped 3 jobs in queues.');
});
