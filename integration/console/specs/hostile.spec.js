// Users' text stays text, is shown in escapes where it would be invisible, and fits a narrow screen.

import fs from 'node:fs';
import path from 'node:path';
import { expect, expectNoOverflow, logIn, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { jobsOf, joinGroup, produce, quickJoins, seedGroup, seedTopic } from '../support/seeds.js';

/** @typedef {import('@playwright/test').Page} Page */

test.use({ viewport: { width: 360, height: 740 } });

const markup = '<img src=x onerror=alert(1)><marquee>&amp;';
const punctuation = 'a/../b%2F%zz#c?d=e&f+g\\ h';

/** Each text, with the start of what the page shows for it. */
const texts = [
  { data: Buffer.from(markup), shown: markup.slice(0, 30) },
  { data: Buffer.from(punctuation), shown: punctuation },
  { data: Buffer.from('a\x01\x1b[2J\x7f\u0085b'), shown: 'a\\x01\\x1B[2J\\x7F\\u0085b' },
  { data: Buffer.from('pay\u202egnp.exe\u2066'), shown: 'pay\\u202Egnp.exe\\u2066' },
  { data: Buffer.from([0x62, 0xff, 0xc3, 0x28]), shown: 'b\\xFF\\xC3(' },
  { data: Buffer.from('W'.repeat(200)), shown: 'W'.repeat(30) },
];

/** A name with every kind of text that is valid UTF-8. */
const name = `${punctuation}${markup}\u202e${'W'.repeat(100)}`;
const shownName = punctuation;

/**
 * Checks that the page shows some texts, and that no text has harmed it.
 * @param {Page} page
 * @param {string[]} wanted
 */
async function expectText(page, ...wanted) {
  const dialog = page.getByRole('dialog');
  const scope = (await dialog.count()) > 0 ? dialog : page.getByRole('main');
  for (const text of wanted) await expect(scope).toContainText(text);
  await expect(page.locator('marquee, img[src="x"]')).toHaveCount(0);
  const all = `${await page.title()} ${await page.locator('body').textContent()}`;
  expect(all).not.toMatch(/[\0-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/);
  expect(all.length, 'characters on the page').toBeLessThan(100_000);
  await expectNoOverflow(page);
  expect(await scope.evaluate((e) => e.scrollWidth - e.clientWidth), 'overflow inside').toBe(0);
}

test('hostile keys, IDs, headers, values and failures', async ({ page, server }) => {
  const topic = 't'.repeat(240);
  await server.chronos(`queue create ${topic} --group jobs --partitions 1`);
  const records = texts.map(({ data }) => {
    const bytes = data.toString('base64');
    const headers = [{ name, value_base64: bytes }];
    return { key_base64: bytes, value_base64: bytes, headers };
  });
  const large = 'W'.repeat(1_000_000);
  await produce(server, topic, records);
  await produce(server, topic, [{ key: large, value: 'v' }]);
  await produce(server, topic, [{ value: 'v', headers: { [large.slice(0, 500)]: large } }]);
  await produce(server, topic, [{ value: large }]);
  await produce(server, topic, [{ value: 'v', schedule: { id: name, in: '0s' } }]);
  const count = texts.length + 4;
  await expect.poll(() => jobsOf(server, 'jobs')).toHaveLength(count);
  const all = texts.map(({ shown }) => shown);
  /** @param {number} offset */
  const shownAt = (offset) => all[offset] ?? (offset === count - 1 ? shownName : 'WWW…');

  await open(page, server, '#/topics');
  await expectText(page, topic);
  await ui.link(page, topic).click();
  await expectText(page, ...all);
  for (let offset = 0; offset < count; offset++) {
    await ui.visit(page, `#/topics/${topic}/0/${offset}?view=text`);
    await expectText(page, shownAt(offset));
    await ui.visit(page, `#/queues/jobs/${topic}/0/${offset}?view=text`);
    await expectText(page, shownAt(offset));
  }

  await test.step('a download has the exact bytes', async () => {
    for (const [offset, data] of Object.entries({ 4: texts[4].data, 8: Buffer.from(large) })) {
      await ui.visit(page, `#/topics/${topic}/0/${offset}?view=bytes`);
      await expectText(page, '0000');
      const download = page.waitForEvent('download');
      await ui.button(page, 'Download').click();
      expect(fs.readFileSync(await (await download).path()).equals(data)).toBe(true);
    }
  });

  await test.step('jobs are found by key', async () => {
    await ui.visit(page, '#/queues');
    await expectText(page, topic.slice(0, 50));
    await ui.link(page, 'jobs').click();
    await expectText(page, ...all);
    await ui.fill(page, { Key: punctuation });
    await ui.button(page, 'Filter').click();
    await expect(ui.rows(page)).toHaveText([/\/0\/1 /]);
  });

  await test.step('failures', async () => {
    const output = path.join(server.dir, 'output');
    fs.writeFileSync(
      output,
      Buffer.concat([Buffer.from(large), ...texts.map((t) => t.data).reverse()]),
    );
    const fail = ['--', 'sh', '-c', 'cat output; exit 65'];
    await server.chronos(['share', 'work', 'jobs', topic, '--count=1', ...fail]);
    await expect.poll(async () => (await jobsOf(server, 'jobs')).at(-1)?.dead_letter).toBeTruthy();
    await ui.visit(page, '#/queues/jobs?state=dead');
    await expectText(page, 'exit status 65');
    await ui.link(page, `${topic}/0/0`).click();
    await expect(page.getByRole('group', { name: 'Last failure' })).toContainText(markup);
    await expectText(page);
    await ui.button(page, 'Drop job').click();
    await expectText(page, 'Drop job');
    await ui.confirm(page, 'Drop job');
    await expectText(page);
    expect(await jobsOf(server, 'jobs')).toHaveLength(count - 1);
  });
});

test('hostile pending records', async ({ page, server }) => {
  const topic = 't'.repeat(249);
  const large = 'W'.repeat(1_000_000);
  const schedule = { in: '10m' };
  await produce(server, topic, [
    ...texts
      .map(({ data }) => data.toString('base64'))
      .map((bytes) => {
        const headers = [
          { name: 'chronos-schedule-id', value_base64: bytes },
          { name, value_base64: bytes },
        ];
        return { key_base64: bytes, value_base64: bytes, headers, schedule, partition: 0 };
      }),
    { key: large, value: 'v', schedule },
    { value: large, schedule },
    { value: 'v', schedule: { id: name, every: '1h' } },
  ]);
  await open(page, server);
  await expectText(page, topic.slice(0, 30));
  await ui.visit(page, '#/timeline');
  await expectText(page, shownName);
  await ui.visit(page, `#/pending?topic=${topic}`);
  await expectText(page, ...texts.map(({ shown }) => shown));
  for (const { partition, position } of (await server.api('GET', 'v1/schedules')).schedules) {
    await ui.visit(page, `#/pending/${topic}/${partition}/${position}`);
    await expectText(page);
    await ui.button(page, 'Cancel record').click();
    await expectText(page);
    await ui.confirm(page, 'Cancel record');
    await expect(ui.title(page)).toHaveText('Pending records');
    await expectText(page);
  }
  expect((await server.api('GET', 'v1/schedules')).schedules).toEqual([]);
});

test('hostile names of groups, queues and clients', async ({ page, deploy }) => {
  const server = await deploy(quickJoins);
  await seedTopic(server, 'orders', 1, 2);
  await open(page, server);
  for (const [i, { data, shown }] of texts.entries()) {
    // A name may be invalid UTF-8, which only a shell can pass on as an argument.
    fs.writeFileSync(path.join(server.dir, 'name'), data);
    await server.shell(`chronos group reset "$(cat name)" --topic orders --to-offset 1`);
    await ui.visit(page, '#/groups');
    await expectText(page, shown);
    await page.getByRole('link', { name: shown }).click();
    await expect(ui.title(page)).toContainText(shown);
    await ui.button(page, 'Reset offsets').click();
    await ui.submit(page, 'Preview');
    await expect(page.getByRole('dialog')).toHaveText([/^Reset 1 partition\?/]);
    await ui.confirm(page, 'Reset 1 partition');
    await expectText(page, shown);
    const { groups } = await server.api('GET', 'v1/groups');
    expect(groups.map((/** @type {{lag: number}} */ g) => g.lag)).toEqual(Array(i + 1).fill(2));
  }

  await test.step('a search, and a client ID', async () => {
    await seedGroup(server, name, 'orders', 1);
    await joinGroup(server, name, 'orders', name);
    await ui.visit(page, '#/groups');
    await ui.fill(page, { Name: punctuation + markup });
    await ui.button(page, 'Search').click();
    await expect(ui.rows(page)).toHaveCount(1);
    await ui.rows(page).getByRole('link').click();
    await expect(ui.card(page, 'Members')).toContainText(shownName);
    await expectText(page);
  });

  await test.step('a queue', async () => {
    const queue = `${name}!`;
    await server.chronos(['queue', 'create', 'orders', `--group=${queue}`, '--partitions=1']);
    await ui.visit(page, '#/queues');
    await expectText(page, shownName);
    await page.getByRole('link', { name: shownName }).click();
    await ui.link(page, 'orders/0/1').click();
    await ui.button(page, 'Drop job').waitFor();
    await expectText(page, shownName);
    await ui.button(page, 'Drop job').click();
    await ui.confirm(page, 'Drop job');
    await expect(ui.title(page)).toContainText(shownName);
    await expectText(page);
    expect(await jobsOf(server, queue)).toMatchObject([{ offset: 0 }]);
  });

  await test.step('a URL', async () => {
    for (const kind of ['topics', 'groups', 'queues']) {
      for (const segment of [encodeURIComponent(`?${name}`), '%FF%00', '%', '%2E%2E']) {
        await ui.visit(page, `#/${kind}/${segment}`);
        await expect(ui.title(page)).toHaveText(/Not found|cannot be shown/);
        await expectText(page);
      }
    }
  });
});

test('hostile names of users and resources', async ({ page, secure }) => {
  const user = { name: `${name}\x01`, password: markup };
  const users = async () => (await secure.api('GET', 'v1/users?search=marquee')).users;
  await logIn(page, secure, secure.admin);
  await open(page, secure, '#/security');
  await ui.button(page, 'Add a user').click();
  const passwords = { Password: user.password, 'Repeat the password': user.password };
  await ui.confirm(page, 'Add user', { User: user.name, ...passwords });
  await expectText(page, shownName);
  expect(await users()).toMatchObject([{ user: user.name }]);

  const acl = { principal: `User:${user.name}`, host: '*', permission: 'Allow', operation: 'Read' };
  const acls = texts.map(({ data }) => ({
    ...acl,
    ...{ resource_type: 'Group', pattern: 'Literal' },
    ...{ resource: 'replaced', resource_base64: data.toString('base64') },
  }));
  await secure.api('POST', 'v1/acls', { acls });
  await ui.link(ui.rows(page).filter({ hasText: shownName }), 'Show ACLs').click();
  await expectText(page, ...texts.map(({ shown }) => shown));
  for (const { shown } of texts.slice(2)) {
    await ui
      .button(ui.rows(page).filter({ hasText: shown.replace(/^W/, 'GroupW') }), /^Delete/)
      .click();
    await expectText(page, shown);
    await ui.confirm(page, 'Delete ACL');
  }
  expect((await secure.api('GET', 'v1/acls?search=marquee')).acls).toHaveLength(2);

  await ui.visit(page, '#/login');
  await ui.submitLogin(page, user);
  await expect(ui.title(page)).toHaveText('Overview');
  await ui.button(page, 'Menu').click();
  await expect(page.getByRole('banner')).toContainText(shownName);
  await expectText(page);
  await ui.visit(page, '#/cluster');
  await expectText(page, 'Describe');

  await logIn(page, secure, secure.admin);
  await ui.visit(page, '#/security');
  await ui.button(ui.rows(page).filter({ hasText: shownName }), /^Delete/).click();
  await expectText(page, shownName);
  await ui.confirm(page, 'Delete user');
  await expectText(page);
  expect(await users()).toEqual([]);
});
