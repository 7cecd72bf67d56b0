// Logins with an identity provider, a token and a client certificate, and behind proxies.

import fs from 'node:fs';
import { expect, expectAccessible, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { startProvider } from '../support/provider.js';
import { startProxy } from '../support/proxy.js';
import { seedTopic } from '../support/seeds.js';

/** @typedef {import('@playwright/test').Page} Page */
/** @typedef {import('../support/servers.js').Deployment} Deployment */

const anonymous = 'User:ANONYMOUS';

/** Returns the session's cookie as a header. @param {Page} page */
async function cookieOf(page) {
  const cookie = (await page.context().cookies()).find(({ name }) => name === 'chronos_session');
  expect(cookie?.path).toBe('/tools/chronos/v1');
  return `chronos_session=${cookie?.value}`;
}

/**
 * Returns whom each broker takes the owner of a cookie for.
 * @param {Deployment} cluster
 * @param {string} cookie
 */
function principals({ brokers }, cookie) {
  return Promise.all(
    brokers.map(async ({ url }) => {
      const response = await fetch(`${url}v1/session`, { headers: { cookie } });
      return (await response.json()).principal;
    }),
  );
}

test('logins hold at three brokers behind a round-robin proxy', async ({
  page,
  deploy,
  watch,
}, testInfo) => {
  /** @type {string[]} */
  const targets = [];
  let turn = 0;
  const proxy = await startProxy(() => targets[turn++ % targets.length]);
  const many = Array.from({ length: 100 }, () => crypto.randomUUID());
  const provider = await startProvider(proxy.url, { ada: [...many, 'billing', 'contractors'] });
  watch.sites.push(proxy.url);
  watch.providers.push(`${provider.url}/`);
  const [secretFile, auditLog] = [testInfo.outputPath('secret'), testInfo.outputPath('audit.log')];
  fs.writeFileSync(secretFile, `${provider.secret}\r\n`);
  const cluster = await deploy({
    ...{ brokers: 3, secure: true, plainHTTP: true },
    flags: [
      ...['--http-proxies=127.0.0.1', `--audit-log=${auditLog}`],
      ...[
        `--oauth-issuer=${provider.url}`,
        '--oauth-audience=kafka',
        '--oauth-groups-claim=groups',
      ],
      ...['--oidc-client-id=console', `--oidc-client-secret-file=${secretFile}`],
      `--oidc-redirect-urls=${proxy.url}`,
    ],
  });
  targets.push(...cluster.brokers.map(({ url }) => url));
  const main = page.getByRole('main');
  const singleSignOn = ui.button(page, 'Log in with single sign-on');
  const account = page.locator('.account'); // The banner also has the time zone Grenada.
  const route = '#/topics/invoices?from=earliest';
  /** @param {string} cookie @param {string} principal */
  const expectEverywhere = async (cookie, principal) =>
    expect(await principals(cluster, cookie)).toEqual([principal, principal, principal]);

  await test.step('an administrator with a password gives two groups their ACLs', async () => {
    for (const topic of ['invoices', 'invoices-secret']) {
      await cluster.api('POST', 'v1/topics', { topic, partitions: 1 });
      await cluster.api('POST', `v1/topics/${topic}/records`, { value: `one of ${topic}` });
    }
    await open(page, proxy, '#/security/acls');
    await expectAccessible(page);
    await ui.submitLogin(page, cluster.admin);
    await ui.button(page, 'Add ACLs').click();
    await ui.confirm(page, 'Add ACLs', {
      User: 'group:billing',
      'Resource name': 'invoices*',
      Read: true,
    });
    await ui.button(page, 'Add ACLs').click();
    await ui.confirm(page, 'Add ACLs', {
      ...{ User: 'Group:contractors', 'Resource name': 'invoices-secret' },
      ...{ Permission: { option: 'Deny' }, All: true },
    });
    await expectEverywhere(await cookieOf(page), 'User:admin');
    await ui.button(page, 'Log out').click();
    await expect(ui.title(page)).toHaveText('Log in');
  });

  await test.step('the page says why a login has failed', async () => {
    await singleSignOn.click();
    await ui.button(page, 'Decline').click();
    await expect(main).toContainText('access_denied (the user has <b>declined</b>)');
    await page.goto(`${proxy.url}?code=forged&state=forged`);
    await expect(main).toContainText('The state belongs to no login');
    await open(page, cluster, '#/login');
    await singleSignOn.click();
    await expect(main).toContainText(`open the console at ${proxy.url}`);
  });

  await test.step("a login returns to its page, and the groups' Allow and Deny apply", async () => {
    await open(page, proxy, route);
    await singleSignOn.click();
    await page.getByLabel('Account').fill('ada');
    await ui.button(page, 'Continue').click();
    await expect(ui.rows(page)).toHaveText([/one of invoices/]);
    expect(page.url()).toBe(proxy.url + route);
    await ui.visit(page, '#/topics/invoices-secret');
    await expect(ui.title(page)).toHaveText('Not allowed');
    const headers = { cookie: await cookieOf(page) };
    for (const { url } of cluster.brokers) {
      const statusOf = async (/** @type {string} */ topic) =>
        (await fetch(`${url}v1/topics/${topic}/records`, { headers })).status;
      expect([await statusOf('invoices'), await statusOf('invoices-secret')]).toEqual([200, 403]);
    }
  });

  await test.step('a logout holds at every broker', async () => {
    const cookie = await cookieOf(page);
    await expectEverywhere(cookie, 'User:ada');
    await ui.button(page, 'Log out').click();
    await expect(ui.title(page)).toHaveText('Log in');
    await expectEverywhere(cookie, anonymous);
  });

  await test.step('a changed password ends a session at every broker', async () => {
    await ui.submitLogin(page, await cluster.createUser('clerk', '--read=invoices'));
    await expect(account).toContainText('clerk');
    const cookie = await cookieOf(page);
    await expectEverywhere(cookie, 'User:clerk');
    await cluster.api('POST', 'v1/users', { user: 'clerk', password: crypto.randomUUID() });
    await expectEverywhere(cookie, anonymous);
  });

  await test.step('a user whose broker is killed logs in again', async () => {
    await open(page, proxy, route);
    await singleSignOn.click(); // The provider remembers the user.
    await expect(account).toContainText('ada');
    const home = Number(/=(\d+)\./.exec(await cookieOf(page))?.[1]);
    targets.splice(home - 1, 1);
    await cluster.brokers[home - 1].kill();
    await open(page, proxy, '#/topics');
    await singleSignOn.click();
    await expect(account).toContainText('ada');
  });

  const audit = fs.readFileSync(auditLog, 'utf8');
  expect(audit).toMatch(/"User:ada".*"verdict":"login","mechanism":"OIDC"/);
  expect(audit).toMatch(/"User:ada".*"resource":"Topic:invoices","verdict":"read"/);
  expect(audit).toMatch(/"login_failed".*the state belongs to no login/);
  expect(audit).not.toContain(provider.secret);
  proxy.close();
  provider.close();
});

/**
 * Checks that a user who may read the topic invoices is logged in, and has no other right.
 * @param {Page} page
 * @param {string} user
 */
async function expectReader(page, user) {
  await expect(page.locator('.account')).toContainText(user);
  await expect(ui.rows(page)).toHaveText([/invoices 0/]);
  await ui.button(page, 'Pause deliveries').click();
  await ui.submit(page, 'Pause deliveries');
  await expect(ui.refusal(page)).toContainText('Alter');
  await ui.visit(page, '#/topics/salaries');
  await expect(ui.title(page)).toHaveText('Not allowed');
}

test('logins over HTTPS by single sign-on and by token', async ({
  page,
  deploy,
  watch,
}, testInfo) => {
  /** @type {Awaited<ReturnType<typeof startProvider>> | undefined} */
  let provider;
  const flags = async (/** @type {string} */ url) => {
    provider = await startProvider(url, { ada: ['billing'] });
    watch.providers.push(`${provider.url}/`);
    fs.writeFileSync(testInfo.outputPath('secret'), provider.secret);
    return [
      ...[
        `--oauth-issuer=${provider.url}`,
        '--oauth-audience=kafka',
        '--oauth-groups-claim=groups',
      ],
      ...['--oidc-client-id=console', `--oidc-redirect-urls=${url}`],
      `--oidc-client-secret-file=${testInfo.outputPath('secret')}`,
    ];
  };
  const server = await deploy({ secure: true, flags });
  await seedTopic(server, 'invoices', 1, 1);
  await server.chronos('acl create Group:billing read topic:invoices');
  const main = page.getByRole('main');

  await test.step('single sign-on', async () => {
    await open(page, server, '#/topics/invoices');
    await ui.button(page, 'Log in with single sign-on').click();
    await page.getByLabel('Account').fill('ada');
    await ui.button(page, 'Continue').click();
    await expectReader(page, 'ada');
    await ui.button(page, 'Log out').click();
    await expect(ui.title(page)).toHaveText('Log in');
  });

  await test.step('a token', async () => {
    const logInWith = async (/** @type {object} */ claims) => {
      const token = provider?.tokenOf({
        sub: 'robot',
        aud: 'kafka',
        groups: ['billing'],
        ...claims,
      });
      await ui.fill(page, { Token: ` Bearer ${token} ` });
      await ui.button(main, 'Log in').click();
    };
    await ui.visit(page, '#/topics/invoices');
    await ui.link(page, 'Use a token instead').click();
    await logInWith({ iat: 1e9, exp: 1e9 + 600 });
    await expect(main.getByRole('alert')).toContainText(/expired/);
    await logInWith({ aud: 'another' });
    await expect(main.getByRole('alert')).toContainText(/aud/);
    await logInWith({});
    await expectReader(page, 'robot');
  });
  provider?.close();
});

test('a client certificate logs in without the form', async ({ browser, deploy, watch }) => {
  const server = await deploy({ secure: true });
  await seedTopic(server, 'invoices', 1, 1);
  await server.chronos('cert issue sec --user robot');
  await server.chronos('acl create robot read topic:invoices');
  const [certPath, keyPath] = ['crt', 'key'].map((end) => `${server.dir}/sec/clients/robot.${end}`);
  const clientCertificates = [{ origin: new URL(server.url).origin, certPath, keyPath }];
  const context = await browser.newContext({ clientCertificates });
  await watch.attach(context);
  const page = await context.newPage();
  await open(page, server, '#/topics/invoices');
  await expectReader(page, 'robot');

  await test.step('a logout does not pretend to end it', async () => {
    await ui.button(page, 'Log out').click();
    await expect(ui.report(page)).toContainText('still logs you in as robot');
  });
  await context.close();
});

test.describe(() => {
  test.use({ httpCredentials: { username: 'visitor', password: 'of the proxy' } });

  test('the form works behind a proxy with its own Basic login', async ({
    page,
    deploy,
    watch,
  }) => {
    const server = await deploy({ secure: true, plainHTTP: true });
    await seedTopic(server, 'orders', 1, 1);
    let challenges = 0;
    const proxy = await startProxy(server.url, (_, response) => {
      if (response.req.headers.authorization === `Basic ${btoa('visitor:of the proxy')}`)
        return false;
      challenges++;
      response.writeHead(401, { 'WWW-Authenticate': 'Basic realm="proxy"' }).end();
      return true;
    });
    watch.sites.push(proxy.url);
    await open(page, proxy, '#/topics');
    await ui.submitLogin(page, { name: 'admin', password: 'wrong' });
    await expect(page.getByRole('main').getByRole('alert')).toContainText(/password/);
    await ui.submitLogin(page, server.admin);
    await expect(ui.rows(page)).toHaveText([/^orders/]);
    await page.reload();
    await ui.button(page, 'Log out').click();
    await expect(ui.title(page)).toHaveText('Log in');
    expect(challenges, "the browser's requests for the proxy's password").toBe(1);
    proxy.close();
  });
});
