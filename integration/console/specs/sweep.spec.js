// Every page and dialog is accessible in both themes, and fits every width.

import { overflow } from '../support/browser.js';
import { axeFindings, expect, logIn, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { produce, seedGroup, seedQueue, seedTopic } from '../support/seeds.js';

/** @typedef {import('@playwright/test').Page} Page */

// A sweep runs axe dozens of times, which takes minutes on a loaded machine.
test.slow();

/** Axe checks the widest layout in one theme, and the narrowest in the other. */
const looks = /** @type {const} */ ([[360, 'dark'], [768], [1000], [1280, 'light']]);

/** Returns the elements whose content sticks out of them. It runs in the page. */
function burstBoxes() {
  const boxes = [...document.querySelectorAll('section, dialog')];
  const burst = boxes.filter((box) => box.scrollWidth > box.clientWidth);
  return burst.map((box) => box.querySelector('h2')?.textContent);
}

/** @param {Page} page @param {string} what */
async function inspect(page, what) {
  for (const [width, colorScheme] of looks) {
    const where = `${what} at ${width} pixels`;
    await page.setViewportSize({ width, height: 900 });
    expect.soft(await overflow(page), `overflow of ${where}`).toBe(0);
    expect.soft(await page.evaluate(burstBoxes), `overflow within ${where}`).toEqual([]);
    if (!colorScheme) continue;
    await page.emulateMedia({ colorScheme });
    expect.soft(await axeFindings(page), `${where}, ${colorScheme}`).toEqual([]);
  }
}

/**
 * Inspects pages, and the dialogs that their buttons open.
 * @param {Page} page
 * @param {Record<string, (string | RegExp)[]>} routes
 */
async function sweep(page, routes) {
  for (const [route, openers] of Object.entries(routes)) {
    await ui.visit(page, `#/${route}`);
    await expect(ui.title(page), route).not.toHaveText(/^Not |cannot|^Log in|^Waiting|not in the/);
    await inspect(page, `#/${route}`);
    for (const opener of openers) {
      await ui.button(page, opener).first().click();
      await page.getByRole('dialog').waitFor();
      await inspect(page, `the dialog ${opener} of #/${route}`);
      await ui.confirm(page, 'Close');
    }
  }
}

/** @param {string} routes */
const plain = (routes) => Object.fromEntries(routes.split(' ').map((route) => [route, []]));

test('empty pages, the login and the failures', async ({ page, deploy }) => {
  const server = await deploy({ secure: true });
  await open(page, server);
  await ui.submitLogin(page, { name: 'admin', password: 'wrong' });
  await expect(page.getByRole('main').getByRole('alert')).not.toBeEmpty();
  await inspect(page, 'the login');
  await ui.visit(page, '#/login?login=token');
  await inspect(page, 'the login with a token');
  await logIn(page, server, server.admin);
  await sweep(page, plain(' timeline pending queues topics groups security security/acls nowhere'));
  await server.chronos('queue create mails');
  await sweep(page, plain('queues/mails topics/mails'));
  await ui.visit(page, '#/topics/missing');
  await inspect(page, 'a missing topic');
});

test('the pages of pending records and topics', async ({ page, server }) => {
  const topic = 'subscription-renewals';
  await seedTopic(server, topic, 2, 3);
  await server.api('POST', `v1/topics/${topic}/configs`, { set: { 'retention.ms': '86400000' } });
  const record = { key: 'customer-1042', value: { plan: 'yearly', seats: 3 }, partition: 0 };
  await produce(server, topic, [
    { ...record, headers: { 'trace-id': '4bf92f3577b34da6' } },
    { ...record, schedule: { id: 'renewal-1042', in: '20m' } },
    { ...record, schedule: { id: 'report', cron: '30 9 * * MON-FRI', tz: 'America/New_York' } },
  ]);
  const [{ position }] = (await server.api('GET', 'v1/schedules')).schedules;
  await open(page, server);
  await sweep(page, {
    ...plain(` timeline pending/new topics/${topic} topics/${topic}?tab=partitions`),
    [`pending?topic=${topic}`]: ['Cancel all', 'Move all', 'Deliver all now', 'Pause deliveries'],
    [`pending/${topic}/0/${position}`]: [/^Cancel/, /^Move/, /^Deliver/],
    topics: ['Create a topic'],
    [`topics/${topic}/0/2`]: [],
    [`topics/${topic}?tab=configs`]: ['Edit retention.ms', 'Reset retention.ms', 'Delete topic'],
  });
});

test('the pages of queues, groups, the cluster and security', async ({ page, secure }) => {
  const queue = 'order-confirmations';
  await seedQueue(secure, queue);
  await seedGroup(secure, 'analytics-export', queue, 1);
  await logIn(page, secure, secure.admin);
  await open(page, secure);
  await sweep(page, {
    queues: ['Create a queue'],
    ...plain(`queues/${queue}/${queue}/0/2 groups cluster`),
    [`queues/${queue}`]: [
      'Pause queue',
      'Redrive dead jobs',
      'Edit limits',
      'Edit retry policy',
      'Edit storage',
      'Drop all',
      /^Drop order/,
    ],
    security: ['Add a user', 'Change password of reader', 'Delete reader'],
    'security/acls': ['Add ACLs', /^Delete/],
    'groups/analytics-export': ['Reset offsets'],
  });
  await ui.button(page, 'Reset offsets').click();
  await ui.submit(page, 'Preview');
  await expect(page.getByRole('dialog')).toHaveText([/^Reset 1 partition\?/]);
  await inspect(page, 'the preview of a reset');
  await ui.confirm(page, 'Reset 1 partition');
  await inspect(page, 'the report of an action');
});

test('the skip button, the menu and a dialog need only a keyboard', async ({ page, server }) => {
  const { keyboard } = page;
  /** @param {import('@playwright/test').Locator} target */
  const tabTo = async (target) => {
    const hasFocus = () => target.evaluate((element) => element === document.activeElement);
    for (let n = 0; n < 20 && !(await hasFocus()); n++) await keyboard.press('Tab');
    await expect(target).toBeFocused();
    await expect(target).toBeInViewport();
  };
  await page.setViewportSize({ width: 360, height: 740 });
  await open(page, server, '#/queues');

  await keyboard.press('Tab');
  await expect(ui.button(page, 'Skip to content')).toBeFocused();
  await expect(ui.button(page, 'Skip to content')).toBeInViewport({ ratio: 1 });
  await keyboard.press('Enter');
  await expect(ui.title(page)).toBeFocused();

  const menu = ui.button(page, 'Menu');
  await keyboard.press('Shift+Tab');
  await expect(menu).toBeFocused();
  await keyboard.press('Space');
  await expect(menu).toHaveAttribute('aria-expanded', 'true');
  await inspect(page, 'the menu');
  await page.setViewportSize({ width: 360, height: 740 });
  await tabTo(ui.link(page, 'Topics'));
  await keyboard.press('Enter');
  await expect(ui.title(page)).toHaveText('Topics');
  await expect(ui.title(page)).toBeFocused();
  await expect(menu).toHaveAttribute('aria-expanded', 'false');

  const opener = ui.button(page, 'Create a topic');
  const name = page.getByRole('dialog').getByLabel('Name');
  await tabTo(opener);
  await keyboard.press('Enter');
  await expect(name).toBeFocused();
  await keyboard.press('Escape');
  await expect(opener).toBeFocused();
  await keyboard.press('Enter');
  await expect(name).toBeFocused();
  await keyboard.type('orders');
  await keyboard.press('Tab');
  await keyboard.type('2');
  await keyboard.press('Enter');
  await expect(ui.title(page)).toHaveText('orders');
  await expect(ui.title(page)).toBeFocused();
  expect((await server.api('GET', 'v1/topics/orders')).summary.partitions).toBe(2);
});
