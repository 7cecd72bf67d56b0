// What all pages share: the URL, the reader's settings, refreshes, and a server that goes away.

import { expect, open, test } from '../support/fixtures.js';
import * as s from '../support/schedules.js';

const { button, day, dueAt, follow, hour, link, minute, noon, pending, rows, title, year } = s;

test('a malformed URL gives a page with a way out', async ({ page, server }) => {
  await s.produce(server, 'orders', [dueAt('first', noon)]);
  await open(page, server, '#/nowhere');
  await expect(page).toHaveTitle('Page not found · ChronosDB');
  await follow(link(page, 'Go to the overview'));
  await expect(title(page)).toBeFocused();
  const titles = {
    '#/%': 'Page not found',
    '#/constructor': 'Page not found',
    '#pending//': 'Pending records',
    '#/pending/orders': 'Page not found',
    '#/pending?%=%E0%A4&&__proto__=1&topic=': 'Pending records',
    '#/pending?due_from=yesterday': 'Pending records',
    '#/pending?cursor=%00': 'Pending records',
    '#/pending/orders/x/y': 'This page cannot be shown',
    '#/pending/orders/0/..': 'This page cannot be shown',
    '#/pending/orders/0/9.9.9': 'Not pending',
    '#/pending/missing/0/1.0.0': 'Not found',
    '#/timeline?range=never&from=-1&to=1e99': 'Timeline',
    '#/timeline?cursor=nonsense': 'Timeline',
    '#?': 'Overview',
  };
  for (const [route, expected] of Object.entries(titles)) {
    await s.visit(page, route);
    await expect.soft(title(page), route).toHaveText(expected);
    await expect(page.getByRole('main').getByRole('link').first(), route).toBeVisible();
    await expect(page.getByRole('main'), route).not.toContainText(/NaN|undefined/);
  }

  await test.step('a slow page does not replace the one that the reader went on to', async () => {
    const slow = await s.hold(page, /schedules\/timeline/);
    await link(page.getByRole('navigation', { name: 'Main' }), 'Timeline').click();
    await slow.arrived;
    await follow(link(page, 'Pending records'));
    const finished = page.waitForEvent('requestfinished', (r) => r.url().includes('/timeline'));
    slow.release();
    await finished;
    await follow(link(page, 'first'));
    await expect(title(page)).toHaveText('first');
  });
});

test('the theme follows the system until the reader chooses one', async ({ page, server }) => {
  const isDark = () =>
    page.evaluate(() => parseInt(getComputedStyle(document.body).color.slice('rgb('.length)) > 128);
  await open(page, server);
  expect(await isDark()).toBe(false);
  await page.emulateMedia({ colorScheme: 'dark' });
  expect(await isDark()).toBe(true);
  await page.getByLabel('Theme').selectOption('Light');
  expect(await isDark()).toBe(false);
  await page.emulateMedia({ colorScheme: 'light' });
  await page.getByLabel('Theme').selectOption('Dark');
  await open(page, server);
  expect(await isDark()).toBe(true);
  await expect(page.getByLabel('Theme')).toHaveValue('dark');
  await page.getByLabel('Theme').selectOption('Automatic');
  expect(await isDark()).toBe(false);
});

/**
 * Returns the start in UTC of a month's first Sunday.
 * @param {number} month from 0
 */
const firstSunday = (month) =>
  Date.UTC(year, month, 1 + ((7 - new Date(Date.UTC(year, month)).getUTCDay()) % 7));

/** @param {number} ms */
const dateOf = (ms) => new Date(ms).toISOString().slice(0, 10);

test('times are read and shown in the chosen zone, also when the clocks change', async ({
  page,
  server,
}) => {
  // New York skips from 02:00 to 03:00 at 07:00 UTC, and goes back to 01:00 at 06:00 UTC.
  const [spring, autumn] = [firstSunday(2) + 7 * day, firstSunday(10)];
  const [early, late] = [autumn + 330 * minute, autumn + 390 * minute];
  await s.produce(server, 'orders', [dueAt('early', early), dueAt('late', late)]);
  const zone = page.getByRole('combobox', { name: 'Time zone', exact: true });
  // The distance from now comes from the server's clock.
  await page.clock.setSystemTime(Date.now() - 400 * day);

  await test.step('a form that is open takes on the new zone', async () => {
    await open(page, server, '#/pending/new?topic=gap');
    const preview = page.getByRole('main').getByRole('status');
    await expect(preview).toContainText(/in (10 min|9 min)/);
    await page.getByRole('radio', { name: 'At a time' }).check();
    await page.getByLabel('Time (Europe/Berlin)').fill(`${dateOf(spring)}T01:30`);
    await zone.selectOption('America/New_York');
    await expect(page.getByRole('heading', { name: 'Preview (America/New_York)' })).toBeVisible();
    const time = preview.getByRole('time');
    await expect(time).toHaveAttribute('datetime', `${dateOf(spring)}T06:30:00.000Z`);
    await page.getByLabel('Time (America/New_York)').fill(`${dateOf(spring)}T02:30`);
    await expect(time).toContainText('03:30:00');
    await follow(button(page, 'Schedule'));
    expect(await pending(server, 'gap')).toMatchObject([{ due_ms: spring + 450 * minute }]);
  });

  await test.step('the hour that repeats is told apart', async () => {
    await open(page, server, '#/pending?topic=orders');
    await expect(zone).toHaveValue('America/New_York');
    await expect(rows(page)).toHaveText([/^early.*01:30:00 UTC-4/, /^late.*01:30:00 UTC-5/]);
    await page.getByLabel('Due from').fill(`${dateOf(autumn)}T01:30`);
    await follow(button(page, 'Filter'));
    expect(s.queryOf(page).due_from).toBe(String(early));
    await s.visit(page, `#/pending?due_from=${late}`);
    await page.getByLabel('Topic', { exact: true }).fill('orders');
    await follow(button(page, 'Filter'));
    await expect(rows(page)).toHaveText([/^late/]);
    await zone.selectOption('Australia/Darwin');
    await expect(rows(page)).toHaveText([/^late.*16:00:00 in /]);
    await expect(page.getByLabel('Due from')).toHaveValue(`${dateOf(autumn)}T16:00`);
  });

  await test.step("the timeline's axis skips and repeats the hour", async () => {
    await zone.selectOption('America/New_York');
    await s.visit(page, `#/timeline?from=${spring + 6 * hour}&to=${spring + 12 * hour}`);
    await expect(page.getByRole('main')).toContainText('01:0003:0004:00');
    await s.visit(page, `#/timeline?from=${autumn + 5 * hour}&to=${autumn + 11 * hour}`);
    await expect(page.getByRole('main')).toContainText('01:0001:0002:00');
  });
});

test('a refresh keeps the focus and the typed text', async ({ page, server }) => {
  await s.produce(server, 'orders', [dueAt('b', noon), dueAt('c', noon + 1)]);
  await open(page, server, '#/pending?topic=orders');
  await page.getByLabel('Due from').fill(`${year}-01-01T08:00`);
  await page.getByLabel('Key').pressSequentially('cutomer');
  for (const _ of 'tomer') await page.keyboard.press('ArrowLeft');
  await s.produce(server, 'orders', [dueAt('a', noon - 1)]);
  await server.api('POST', 'v1/topics/orders/pause');
  await s.refresh(page);
  await expect(rows(page)).toHaveCount(3);
  await page.keyboard.type('s');
  await expect(page.getByLabel('Key')).toHaveValue('customer');
  await expect(page.getByLabel('Due from')).toHaveValue(`${year}-01-01T08:00`);

  await link(page, 'c').focus();
  await server.api('POST', 'v1/schedules/cancel', { topic: 'orders', id: 'b' });
  await s.refresh(page);
  await expect(rows(page)).toHaveCount(2);
  await expect(link(page, 'c')).toBeFocused();
});

test('the console outlasts a server that is killed', async ({ page, server }) => {
  await s.produce(server, 'orders', [dueAt('first', noon)]);
  const away = page.getByRole('alert').filter({ hasText: 'The server cannot be reached.' });
  const dialog = page.getByRole('dialog');
  const restart = async () => {
    await server.start();
    await s.refresh(page);
    await expect(away).toBeHidden();
  };

  await test.step('on a list, which recovers by itself', async () => {
    await open(page, server, '#/pending?topic=orders');
    await server.kill();
    await s.refresh(page);
    await expect(away).toBeVisible();
    await expect(page.getByText('This page shows the state of')).toBeVisible();
    await expect(rows(page)).toHaveCount(1);
    await follow(link(page, 'first'));
    await expect(title(page)).toHaveText('Waiting for the server');
    await server.start();
    await expect(title(page)).toHaveText('first');
    await expect(away).toBeHidden();
  });

  await test.step('in a dialog, above a search', async () => {
    await s.visit(page, '#/pending?topic=orders&id=fi');
    await button(page, 'Move all').click();
    await dialog.getByLabel('Or at').fill(`${year}-01-15T13:00`);
    await button(dialog, 'Preview').click();
    await button(dialog, 'Move 1 record').waitFor();
    await server.kill();
    await button(dialog, 'Move 1 record').click();
    await expect(dialog.getByRole('alert')).toContainText('may or may not have been made');
    await expect(away).toBeVisible();
    await restart();
    await button(dialog, 'Move 1 record').click();
    await expect(rows(page)).toHaveText([/13:00:00/]);
    expect(await pending(server, 'orders')).toMatchObject([{ due_ms: noon + hour }]);
  });

  await test.step('on the form', async () => {
    await follow(link(page, 'Schedule a record'));
    const preview = page.getByRole('main').getByRole('status');
    await page.getByLabel('Value').fill('typed before');
    await server.kill();
    await page.getByLabel('Delay', { exact: true }).fill('3d');
    await expect(preview).toHaveText('The preview needs the server.');
    await expect(away).toBeVisible();
    await button(page, 'Schedule').click();
    await expect(page.getByRole('main').getByRole('alert')).toContainText('did not respond');
    await restart();
    await expect(preview).toContainText(/in [23] d/);
    await follow(button(page, 'Schedule'));
    const records = await pending(server, 'orders');
    expect(records).toHaveLength(2);
    const stored = await server.api('GET', `v1/schedules/${s.pathOf(records[0])}`);
    expect(stored.value).toBe('typed before');
  });
});

test('a banner shows an unfinished restore until it is finished', async ({ page, server }) => {
  let isHeld = true;
  await page.route('**/v1/session', async (route) => {
    const response = await route.fetch();
    const json = { ...(await response.json()), unfinished_restore: isHeld };
    await route.fulfill({ response, json });
  });
  await open(page, server, '#/pending');
  await expect(page.locator('#restore')).toContainText('chronos restore finish');
  isHeld = false;
  await expect(page.locator('#restore')).toBeEmpty();
  await page.unrouteAll({ behavior: 'wait' });
});
