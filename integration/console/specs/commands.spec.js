// Each command that an empty state suggests works as it is shown, and ends that empty state.

import fs from 'node:fs';
import path from 'node:path';
import { expect, logIn, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { quickJoins } from '../support/seeds.js';

/** @param {import('@playwright/test').Locator | import('@playwright/test').Page} scope */
async function commandsIn(scope) {
  await expect(scope.locator('pre')).not.toHaveCount(0);
  return (await scope.locator('pre').allInnerTexts()).flatMap((text) => text.split('\n'));
}

test('the commands for topics, records, groups and queues', async ({ page, deploy }) => {
  const server = await deploy(quickJoins);
  /** @param {string} route @param {string} [card] */
  const suggested = async (route, card) => {
    await ui.visit(page, route);
    return commandsIn(card ? ui.card(page, card) : page);
  };
  /** Starts a command that keeps running, and waits until it prints. @param {string} line */
  const expectOutput = async (line, wanted = 'hello') => {
    const program = server.spawn('sh', ['-c', `exec ${line}`]);
    await expect.poll(() => program.output).toContain(wanted);
    return program;
  };
  await open(page, server);

  for (const route of ['#/topics', '#/topics/demo']) {
    for (const line of await suggested(route)) await server.shell(line);
    await ui.visit(page, route);
    await expect(ui.rows(page)).toHaveCount(1);
  }

  // Unlike chronos, kcat does not take the server's address from the environment.
  const [kcat] = await suggested('#/groups');
  await expectOutput(kcat.replace(/-b \S+/, `-b ${server.brokers[0].kafka}`), 'assigned: demo');
  await ui.refresh(page);
  await expect(ui.rows(page)).toHaveCount(1);

  await server.shell((await suggested('#/queues'))[0]);
  await ui.visit(page, '#/queues');
  await expect(ui.rows(page)).toHaveCount(1);

  const group = `it's "$HOME" & more`;
  await server.chronos(['queue', 'create', 'tasks', `--group=${group}`]);
  const route = `#/queues/${encodeURIComponent(group)}`;
  await server.shell((await suggested(route, 'Jobs'))[0]);
  await ui.visit(page, route);
  await expect(ui.rows(ui.card(page, 'Jobs'))).toHaveCount(1);
});

test('the commands for pending records and for security', async ({ page, server }) => {
  await open(page, server);
  const lines = new Set();
  for (const route of ['#/', '#/pending', '#/timeline', '#/cluster', '#/security', '#/login']) {
    await ui.visit(page, route);
    for (const line of await commandsIn(page)) lines.add(line);
  }
  // The command that secures a server also switches the profile, so it comes last.
  const securing = [...lines].filter((line) => line.includes('secure'));
  const scheduling = [...lines].filter((line) => !securing.includes(line));
  for (const line of [...scheduling, ...securing]) await server.shell(line);
  expect((await server.api('GET', 'v1/schedules')).schedules).toHaveLength(scheduling.length);
  expect(fs.existsSync(path.join(server.dir, 'sec/localhost/chronosdb.yaml'))).toBe(true);
});

test('the command for ACLs', async ({ page, deploy }) => {
  const server = await deploy({ secure: true });
  await logIn(page, server, server.admin);
  await open(page, server, '#/security/acls');
  for (const line of await commandsIn(page)) await server.shell(line);
  await ui.visit(page, '#/security/acls');
  await expect(ui.rows(page)).toHaveCount(1);
  await ui.visit(page, '#/security');
  for (const line of await commandsIn(page)) await server.shell(line);
  await ui.visit(page, '#/security');
  await expect(ui.rows(page).filter({ hasText: 'billing' })).toHaveCount(1);
});
