// Logging in and out, what a restricted user can do, and the management of users and ACLs.

import { expect, logIn, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { committed, jobsOf, seedGroup, seedQueue, seedTopic } from '../support/seeds.js';

test('a login keeps the URL, and nothing of a session outlasts it', async ({ page, secure }) => {
  await seedTopic(secure, 'salaries', 1, 1);
  const clerk = { name: 'zoë', password: ' pässwörd:密码 🔑 ' };
  await secure.api('POST', 'v1/users', { user: clerk.name, password: clerk.password });
  await secure.chronos(`acl create ${clerk.name} describe topic:salaries`);
  const route = '#/topics/salaries?from=earliest';
  const body = page.locator('body');

  await test.step('a wrong password', async () => {
    await open(page, secure, route);
    await expect(ui.title(page)).toHaveText('Log in');
    await ui.submitLogin(page, { name: 'admin', password: 'wrong' });
    await expect(page.getByRole('main').getByRole('alert')).toContainText(/password/);
    await expect(page.getByLabel('User', { exact: true })).toHaveValue('admin');
    expect(await page.context().cookies()).toEqual([]);
  });

  await test.step('a wrong token', async () => {
    await ui.link(page, 'Use a token instead').click();
    await ui.fill(page, { Token: 'Bearer abc.def.ghi' });
    await ui.button(page.getByRole('main'), 'Log in').click();
    await expect(page.getByRole('main').getByRole('alert')).toContainText(/token/i);
    await ui.link(page, 'Use a password instead').click();
  });

  await test.step('the right password', async () => {
    await ui.submitLogin(page, secure.admin);
    await expect(ui.rows(page)).toHaveText([/salaries 0/]);
    expect(page.url()).toBe(secure.url + route);
  });

  await test.step('a restart ends the session, and the next user sees none of its data', async () => {
    await ui.button(page, /^Pause/).click();
    await expect(page.getByRole('dialog')).toContainText('salaries');
    await secure.stop();
    await secure.start();
    await ui.refresh(page);
    await expect(page).toHaveTitle(/^Log in/);
    await expect(body).not.toContainText(/salaries|admin/);
    await ui.submitLogin(page, clerk);
    await expect(ui.card(page, 'Records')).toContainText(/Read.*salaries/);
    await expect(body).not.toContainText('salaries 0');
    await expect(page.getByRole('banner')).toContainText(clerk.name);
  });

  await test.step('a logout', async () => {
    await ui.button(page, /^Pause/).click();
    await ui.submit(page, /^Pause/);
    await expect(ui.refusal(page)).toContainText('Alter');
    await ui.confirm(page, 'Close');
    const [cookie] = await page.context().cookies();
    await ui.button(page, 'Log out').click();
    await expect(ui.title(page)).toHaveText('Log in');
    await page.context().addCookies([cookie]);
    await page.goBack();
    await expect(page).toHaveURL(secure.url + route);
    await ui.visit(page, route);
    await expect(ui.title(page)).toHaveText('Log in');
    await expect(body).not.toContainText(/salaries|zoë/);
  });

  await test.step('the report of an action goes with its session', async () => {
    await ui.submitLogin(page, secure.admin);
    await ui.button(page, /^Pause/).click();
    await ui.confirm(page, /^Pause/);
    await ui.button(page, /^Resume/).waitFor();
    await ui.button(page, 'Log out').click();
    await expect(ui.title(page)).toHaveText('Log in');
    expect(await body.innerText()).not.toContain('salaries');
  });
});

test('a restricted user sees and changes only what the ACLs allow', async ({ page, secure }) => {
  await Promise.all([
    seedTopic(secure, 'orders', 1, 3).then(() => seedGroup(secure, 'orders-app', 'orders', 1)),
    seedTopic(secure, 'secret', 1, 3).then(() => seedGroup(secure, 'secret-app', 'secret', 1)),
    seedQueue(secure, 'orders-mail'),
    secure.chronos('queue create secret-mail --partitions 1'),
  ]);
  await secure.chronos('acl create reader describe-configs group:orders-mail --deny');
  await logIn(page, secure, secure.reader);
  await open(page, secure, '#/topics');
  const main = page.getByRole('main');
  /**
   * @param {string | RegExp} opener
   * @param {string | RegExp} label
   * @param {RegExp} missing
   * @param {Record<string, string>} [fields]
   */
  const expectDenied = async (opener, label, missing, fields) => {
    await ui.button(main, opener).click();
    await ui.submit(page, label, fields);
    await expect(ui.refusal(page)).toContainText(missing);
    await ui.confirm(page, 'Close');
  };

  await test.step('lists and pages', async () => {
    await expect(ui.link(page, /^(Cluster|Security)$/)).toHaveCount(0);
    const lists = {
      topics: [/^orders1/, /^orders-mail/],
      groups: [/^orders-app/],
      queues: [/^orders-mail/],
    };
    for (const [name, wanted] of Object.entries(lists)) {
      await ui.visit(page, `#/${name}`);
      await expect(ui.rows(page)).toHaveText(wanted);
    }
    const denied = 'cluster security security/acls topics/secret topics/secret/0/0 topics/missing';
    for (const route of `${denied} groups/secret-app queues/secret-mail`.split(' ')) {
      await ui.visit(page, `#/${route}`);
      await expect(ui.title(page), route).toHaveText('Not allowed');
      await expect(main).toContainText(/Describe|Read/);
    }
  });

  await test.step('topics', async () => {
    await ui.visit(page, '#/topics');
    await expectDenied('Create a topic', 'Create', /Create/, { Name: 'orders-new' });
    await ui.link(page, 'orders').click();
    await expect(ui.rows(page)).toHaveCount(3);
    await ui.link(page, 'Configs').click();
    const before = await secure.api('GET', 'v1/topics/orders/configs');
    await expectDenied('Edit retention.ms', 'Save', /AlterConfigs/, { Value: '1s' });
    await expectDenied('Delete topic', 'Delete topic', /Delete/, {
      "Type the topic's name to confirm": 'orders',
    });
    expect(await secure.api('GET', 'v1/topics/orders/configs')).toEqual(before);
    expect((await secure.request('GET', 'v1/topics/orders-new')).status).toBe(404);

    await secure.chronos('acl create reader describe-configs topic:orders --deny');
    await ui.refresh(page);
    await expect(ui.card(page, 'Configs')).toContainText('DescribeConfigs');
    await expect(ui.link(page, 'Records')).toBeVisible();
  });

  await test.step('queues', async () => {
    await ui.visit(page, '#/queues/orders-mail');
    await expect(ui.rows(ui.card(page, 'Jobs'))).toHaveCount(5);
    await expect(main).toContainText('Dead jobs are hidden');
    // The queue is ordered by key, so the page must not claim that it has no limits.
    await expect(ui.card(page, 'Limits')).toContainText('DescribeConfigs');
    await expect(ui.card(page, 'Limits')).not.toContainText(/Off|No limit/);
    await expect(ui.card(page, 'Retry policy')).toContainText('DescribeConfigs');
    await expectDenied('Pause queue', 'Pause queue', /AlterConfigs/);
    expect((await secure.api('GET', 'v1/shares/orders-mail/limits')).paused).toBe(false);
    await ui.button(page, 'Drop orders-mail/0/8').click();
    await ui.confirm(page, 'Drop job');
    expect(await jobsOf(secure, 'orders-mail')).toHaveLength(8);

    await secure.chronos('acl create reader read topic:dlq.orders-mail');
    await ui.visit(page, '#/queues/orders-mail?state=dead');
    await ui.button(page, 'Retry orders-mail/0/2').click();
    await expect(ui.report(page)).toContainText('Write');
    await expectDenied('Redrive dead jobs', 'Redrive 4 dead jobs', /Write/);
    expect((await secure.api('GET', 'v1/shares/orders-mail')).jobs.dead).toBe(4);
  });

  await test.step('groups', async () => {
    await ui.visit(page, '#/groups/orders-app');
    await expectDenied('Reset offsets', 'Preview', /Read/, { Topic: 'secret' });
    await ui.button(page, 'Reset offsets').click();
    await ui.submit(page, 'Preview');
    await expect(page.getByRole('dialog')).toHaveText([/^Reset 1 partition\?/]);
    await ui.confirm(page, 'Reset 1 partition');
    expect(await committed(secure, 'orders-app')).toEqual([0]);
  });

  await test.step('a monitor sees users and ACLs, but gets no buttons for them', async () => {
    await secure.chronos('acl create reader --monitor');
    for (const route of ['#/security', '#/security/acls']) {
      await ui.visit(page, route);
      await expect(ui.rows(page).last()).toContainText('reader');
      await expect(main.getByRole('button')).toHaveText(['Search']);
    }
  });
});

test('an administrator manages users and ACLs', async ({ page, secure }) => {
  await seedTopic(secure, 'invoices-eu', 1, 1);
  /** @param {string} password @param {string} name */
  const statusOf = async (password, name = 'billing') =>
    (await secure.request('GET', 'v1/topics/invoices-eu/records', undefined, { name, password }))
      .status;
  const acls = async () => (await secure.api('GET', 'v1/acls?search=billing')).acls;
  /** @param {string} password */
  const twice = (password) => ({ Password: password, 'Repeat the password': password });
  const [first, second] = ['erstes Paßwort 1', 'second password 2'];
  await logIn(page, secure, secure.admin);
  await open(page, secure, '#/security');

  await test.step('add a user', async () => {
    await ui.button(page, 'Add a user').click();
    await ui.submit(page, 'Add user', { User: 'billing', ...twice(first), Password: second });
    await expect(ui.refusal(page)).toContainText('different');
    await ui.submit(page, 'Add user', { User: 'a:b', ...twice(first) });
    await expect(ui.refusal(page)).toContainText('colon');
    await ui.submit(page, 'Add user', { User: 'User:reader' });
    await expect(ui.refusal(page)).toContainText('exists');
    expect(await statusOf(secure.reader.password, 'reader')).toBe(403);
    expect(await statusOf(first)).toBe(401);
    await ui.confirm(page, 'Add user', { User: ' billing ' });
    expect(await statusOf(first)).toBe(403);
  });

  await test.step('add ACLs', async () => {
    await ui.link(ui.rows(page).filter({ hasText: 'billing' }), 'Show ACLs').click();
    await ui.button(page, 'Add ACLs').click();
    await ui.submit(page, 'Add ACLs', { User: 'billing', 'Resource name': 'invoices' });
    await expect(ui.refusal(page)).toContainText('at least one operation');
    await ui.submit(page, 'Add ACLs', { Read: true, Write: true, 'Client address': 'my laptop' });
    await expect(ui.refusal(page)).toContainText('my laptop');
    expect(await acls()).toEqual([]);
    const Match = { option: 'Names with this prefix' };
    await ui.confirm(page, 'Add ACLs', { 'Client address': '', Match });
    await expect(ui.rows(page)).toHaveCount(2);
    expect(await statusOf(first)).toBe(200);
  });

  await test.step('a name that ends in * is a prefix, as in the command', async () => {
    const denial = { User: 'User:billing', Permission: { option: 'Deny' }, Read: true };
    await ui.button(page, 'Add ACLs').click();
    await ui.confirm(page, 'Add ACLs', { ...denial, 'Resource name': 'invoices-*' });
    expect(await statusOf(first)).toBe(403);
    await ui.button(page, /^Delete: Deny/).click();
    await ui.confirm(page, 'Delete ACL');
    expect(await statusOf(first)).toBe(200);

    await ui.button(page, 'Add ACLs').click();
    const Match = { option: 'Names with this prefix' };
    await ui.confirm(page, 'Add ACLs', { ...denial, 'Resource name': '*', Match });
    expect(await statusOf(first)).toBe(403);
    await ui.button(page, /^Delete: Deny/).click();
    await ui.confirm(page, 'Delete ACL');
    expect(await acls()).toHaveLength(2);
  });

  await test.step('change a password, and delete a user', async () => {
    await ui.link(page, 'Users').click();
    await ui.button(page, 'Change password of billing').click();
    await ui.confirm(page, 'Change password', twice(second));
    expect([await statusOf(first), await statusOf(second)]).toEqual([401, 200]);
    await ui.button(page, 'Delete billing').click();
    await expect(page.getByRole('dialog')).toContainText('loses 2 Allow ACLs');
    await ui.confirm(page, 'Delete user');
    await expect(ui.rows(page).filter({ hasText: 'billing' })).toHaveCount(0);
    expect(await statusOf(second)).toBe(401);
    expect(await acls()).toEqual([]);
  });
});

test('a server without authorization says so on each security page', async ({ page, server }) => {
  await open(page, server);
  for (const route of ['#/security', '#/security/acls', '#/login']) {
    await ui.visit(page, route);
    await expect(page.getByRole('main')).toContainText('chronos secure ./sec');
    await expect(ui.button(page, /^Add/)).toHaveCount(0);
  }
});
