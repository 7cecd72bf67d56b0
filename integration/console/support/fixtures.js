// The fixtures and assertions of the browser tests. A spec imports everything from this file. Each
// test gets only the servers that it names, and new ones unless it names shared.

import { test as base, expect } from '@playwright/test';
import axe from 'axe-core';
import { overflow, Watch } from './browser.js';
import { startProxy } from './proxy.js';
import { Deployment } from './servers.js';

export { expect };
export { loaded, logIn, open } from './browser.js';

/** @typedef {import('@playwright/test').Page} Page */
/** @typedef {import('./servers.js').User} User */

/**
 * @typedef {object} Fixtures
 * @property {Watch} watch fails every test in which a page has a problem
 * @property {(options?: import('./servers.js').Options) => Promise<Deployment>} deploy
 *   starts servers with any options
 * @property {(target: {url: string}) => Promise<{url: string}>} proxyTo
 *   starts a proxy with a path prefix
 * @property {Deployment} server a single node without security
 * @property {Deployment} shared like server, but other tests use it too. A test needs its own
 *   names, and must neither stop the server nor list all that it has
 * @property {Deployment & {reader: User}} secure a single node with TLS, SASL and
 *   ACLs. The user reader may read only the topics and groups whose names begin with "orders"
 * @property {Deployment} cluster three brokers without security
 * @property {{url: string, server: Deployment}} proxied a proxy with a path prefix, and the single
 *   node behind it
 */

/** @type {typeof base.extend<Fixtures, {workerServer: Deployment}>} */
const extend = base.extend.bind(base);

export const test = extend({
  watch: [
    async ({ context }, use) => {
      const watch = new Watch();
      await watch.attach(context);
      await use(watch);
      expect(watch.problems, 'problems of the page').toEqual([]);
    },
    { auto: true },
  ],

  deploy: async ({ watch }, use, testInfo) => {
    /** @type {Deployment[]} */
    const all = [];
    await use(async (options) => {
      const deployment = new Deployment();
      all.push(deployment);
      await deployment.create(options);
      watch.sites.push(...deployment.brokers.map((broker) => broker.url));
      return deployment;
    });
    if (testInfo.status !== testInfo.expectedStatus) {
      for (const { url, program } of all.flatMap((deployment) => deployment.brokers)) {
        await testInfo.attach(`log of ${url}`, { body: program?.output ?? '' });
      }
    }
    await Promise.all(all.map((deployment) => deployment.close()));
  },

  proxyTo: async ({ watch }, use) => {
    /** @type {(() => void)[]} */
    const closers = [];
    await use(async (target) => {
      const { url, close } = await startProxy(target.url);
      closers.push(close);
      watch.sites.push(url);
      return { url };
    });
    for (const close of closers) close();
  },

  server: async ({ deploy }, use) => {
    await use(await deploy());
  },

  workerServer: [
    async ({}, use) => {
      const server = new Deployment();
      await server.create();
      await use(server);
      await server.close();
    },
    { scope: 'worker' },
  ],

  shared: async ({ workerServer, watch }, use) => {
    watch.sites.push(workerServer.url);
    await use(workerServer);
  },

  secure: async ({ deploy }, use) => {
    const secure = await deploy({ secure: true });
    const reader = await secure.createUser('reader', '--read=orders*', '--group=orders*');
    await use(Object.assign(secure, { reader }));
  },

  cluster: async ({ deploy }, use) => {
    await use(await deploy({ brokers: 3 }));
  },

  proxied: async ({ deploy, proxyTo }, use) => {
    const server = await deploy({
      flags: ['--http-allow-remote-reads', '--http-allow-remote-writes'],
    });
    await use({ server, ...(await proxyTo(server)) });
  },
});

/** Returns axe's findings for the page as it is now. @param {Page} page */
export async function axeFindings(page) {
  // Unlike a script element, evaluate is not subject to the CSP.
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(axe.source);
  /** @type {axe.AxeResults} */
  const { violations } = await page.evaluate(`axe.run({ resultTypes: ['violations'] })`);
  return violations.flatMap(({ id, nodes }) =>
    nodes.map((node) => `${id} at ${node.target}: ${node.failureSummary}`),
  );
}

/** @param {Page} page */
export async function expectAccessible(page) {
  expect(await axeFindings(page), 'accessibility findings').toEqual([]);
}

/** The check waits, because a page may redraw after a resize. @param {Page} page */
export async function expectNoOverflow(page) {
  await expect.poll(() => overflow(page), 'pixels of horizontal overflow').toBe(0);
}
