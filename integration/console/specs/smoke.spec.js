// Shows that each fixture works, and that the checks of every test can fail.

import { overflow } from '../support/browser.js';
import {
  axeFindings,
  expect,
  expectAccessible,
  expectNoOverflow,
  logIn,
  open,
  test,
} from '../support/fixtures.js';

/**
 * Sends a request from the page, as the console does.
 * @param {import('@playwright/test').Page} page
 * @param {string} route
 * @param {RequestInit} [options]
 */
function fetchInPage(page, route, options) {
  return page.evaluate(
    async ({ route, options }) => {
      const response = await fetch(route, options);
      return { status: response.status, body: await response.json() };
    },
    { route, options },
  );
}

const produce = {
  method: 'POST',
  headers: { 'Content-Type': 'application/json', 'Chronos-Session': '1' },
  body: JSON.stringify({ value: 'hello' }),
};

test('a server keeps its address and its records across restarts', async ({ page, server }) => {
  await server.chronos('produce orders --in 1h', 'hello');
  await open(page, server);
  await expect(page).toHaveTitle(/ChronosDB/);
  await expectAccessible(page);
  await page.setViewportSize({ width: 360, height: 740 });
  await expectNoOverflow(page);
  for (const end of [() => server.kill(), () => server.stop()]) {
    await end();
    await expect(fetchInPage(page, 'v1/schedules')).rejects.toThrow('Failed to fetch');
    await server.start();
    expect((await fetchInPage(page, 'v1/schedules')).body.schedules).toHaveLength(1);
  }
});

test('a secure server tells its users apart', async ({ page, secure }) => {
  await secure.chronos('topic create orders');
  await open(page, secure);
  expect((await fetchInPage(page, 'v1/schedules')).status).toBe(401);
  await logIn(page, secure, secure.reader);
  expect((await fetchInPage(page, 'v1/schedules?topic=orders')).status).toBe(200);
  expect((await fetchInPage(page, 'v1/topics/orders/records', produce)).status).toBe(403);
  await logIn(page, secure, secure.admin);
  expect((await fetchInPage(page, 'v1/topics/orders/records', produce)).status).toBe(200);
});

test('each of three brokers serves the console', async ({ page, cluster }) => {
  await cluster.chronos('produce orders --in 1h', 'hello');
  for (const broker of cluster.brokers) {
    await open(page, broker);
    await expect
      .poll(async () => (await fetchInPage(page, 'v1/schedules')).body.schedules)
      .toHaveLength(1);
  }
});

test('the console reads and writes behind a path prefix', async ({ page, proxied }) => {
  await open(page, proxied);
  await expect(page).toHaveTitle(/ChronosDB/);
  expect((await fetchInPage(page, 'v1/topics/orders/records', produce)).status).toBe(200);
  expect(await proxied.server.chronos('consume orders --until end')).toBe('hello\n');
});

test('a session stays below the path prefix', async ({ page, deploy, proxyTo }) => {
  const server = await deploy({ secure: true, plainHTTP: true });
  const proxy = await proxyTo(server);
  await open(page, proxy);
  const headers = { Authorization: `Basic ${btoa(`admin:${server.admin?.password}`)}` };
  await fetchInPage(page, 'v1/session', { method: 'POST', headers });
  const path = '/tools/chronos/v1';
  expect(await page.context().cookies()).toMatchObject([{ path }, { path }]);
  expect((await fetchInPage(page, 'v1/topics/orders/records', produce)).status).toBe(200);
  await fetchInPage(page, 'v1/session', { method: 'DELETE', headers: produce.headers });
  expect(await page.context().cookies()).toEqual([]);
});

test('the checks notice a faulty page', async ({ page, server, watch }) => {
  await open(page, server);
  await page.evaluate(async () => {
    const wide = document.body.appendChild(document.createElement('button'));
    wide.style.minWidth = '5000px';
    setTimeout(() => (wide.innerHTML = '<b>markup</b>'));
    await fetch('metrics');
  });
  expect(await overflow(page)).toBeGreaterThan(0);
  expect((await axeFindings(page)).join()).toContain('button-name');
  await expect
    .poll(() => watch.problems.map((problem) => problem.split(':')[0]).sort())
    .toEqual(['CSP violation', 'page error', 'stray request']);
  watch.problems.length = 0;
});
