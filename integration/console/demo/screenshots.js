// Saves screenshots of the console's pages.

import path from 'node:path';
import { chromium } from '@playwright/test';
import { launchOptions, logIn, open, overflow, Watch } from '../support/browser.js';
import { Deployment } from '../support/servers.js';

/** Maps the name of each screenshot to its route. */
export const pages = {
  overview: '#/',
  timeline: '#/timeline',
  pending: '#/pending',
  'pending-new': '#/pending/new',
  queues: '#/queues',
  queue: '#/queues/emails',
  topics: '#/topics',
  topic: '#/topics/orders',
  groups: '#/groups',
  group: '#/groups/fulfilment',
  cluster: '#/cluster',
  security: '#/security',
  acls: '#/security/acls',
  partitions: '#/topics/orders?tab=partitions',
  configs: '#/topics/orders?tab=configs',
};

const viewports = [
  { width: 1280, height: 800 },
  { width: 360, height: 740 },
];

/**
 * Saves each page as NAME-WIDTH-THEME.png, and returns the problems that the pages had.
 * @param {{url: string, admin: import('../support/servers.js').User | null}} site
 * @param {string[][]} shots pairs of a name and a route
 * @param {string} dir
 */
export async function takeScreenshots(site, shots, dir) {
  const browser = await chromium.launch(launchOptions);
  const context = await browser.newContext({ locale: 'en-US', reducedMotion: 'reduce' });
  const watch = new Watch();
  watch.sites.push(site.url);
  await watch.attach(context);
  const page = await context.newPage();
  if (site.admin) await logIn(page, site, site.admin);
  const problems = [];
  for (const [name, route] of shots) {
    for (const viewport of viewports) {
      await page.setViewportSize(viewport);
      // A page that never finishes loading is still worth a look.
      await open(page, site, route).catch((error) => watch.problems.push(error.message));
      for (const colorScheme of /** @type {const} */ (['light', 'dark'])) {
        await page.emulateMedia({ colorScheme });
        const file = path.join(dir, `${name}-${viewport.width}-${colorScheme}.png`);
        await page.screenshot({ path: file, fullPage: true, animations: 'disabled' });
      }
      const pixels = await overflow(page);
      if (pixels > 0) watch.problems.push(`${pixels} pixels of horizontal overflow`);
      problems.push(...watch.problems.splice(0).map((p) => `${name} at ${viewport.width}: ${p}`));
    }
  }
  await browser.close();
  return problems;
}

/**
 * Saves the images of the README and the manual.
 * @param {{url: string, admin: import('../support/servers.js').User | null}} site
 * @param {string} dir
 */
export async function takeManualImages(site, dir) {
  const browser = await chromium.launch(launchOptions);
  const page = await browser.newPage({ locale: 'en-US', timezoneId: 'Europe/Berlin' });
  if (site.admin) await logIn(page, site, site.admin);
  const save = async (/** @type {string} */ name, /** @type {number} */ height) => {
    await page.setViewportSize({ width: 1280, height });
    await page.screenshot({ path: path.join(dir, `${name}.png`), animations: 'disabled' });
  };
  // The shop's peak of the next hours would dwarf its daily rhythm.
  const hour = 3_600_000;
  const from = Date.now() + 8 * hour;
  await open(page, site, `#/timeline?from=${from}&to=${from + 72 * hour}`);
  await save('timeline', 620);
  await open(page, site, '#/');
  await page.getByText(/^\d+ Show the queues/).waitFor();
  await save('overview', 940);
  await open(page, site, '#/queues/webhooks?state=dead');
  await save('queue', 1100);
  await open(page, site, '#/pending/new?topic=reports');
  await page.getByLabel('Value').fill('{"report": "daily-sales"}');
  await page.getByLabel('Cron', { exact: true }).check();
  await page.getByRole('status').getByRole('listitem').nth(4).waitFor();
  await save('schedule', 860);
  await browser.close();
  await takeHistoryImage(dir);
}

/**
 * Runs the README's job on a new server, and saves the history of its ID.
 * @param {string} dir
 */
export async function takeHistoryImage(dir) {
  const site = new Deployment();
  await site.create();
  await site.shell(`chronos queue create mails
    chronos schedule put --topic mails --id invoice-7 --value 'please pay' --in 1s
    chronos queue work mails --count 1 -- sh -c 'echo the mail server is busy; exit 1'
    chronos queue work mails --count 1 -- cat`);
  const browser = await chromium.launch(launchOptions);
  const page = await browser.newPage({ locale: 'en-US', viewport: { width: 1280, height: 800 } });
  await open(page, site, '#/history?id=invoice-7');
  await page.screenshot({ path: path.join(dir, 'history.png'), fullPage: true });
  await browser.close();
  await site.close();
}
