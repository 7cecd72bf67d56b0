// A form sends what the reader has changed, once. It ignores no field, and a duration needs a unit.

import { expect, logIn, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { day, delivered, dueAt, hour, minute, noon, pending, times } from '../support/schedules.js';
import { produce, seedDead } from '../support/seeds.js';

/** @typedef {import('@playwright/test').Page} Page */
/** @typedef {import('../support/servers.js').Deployment} Deployment */

/**
 * Checks that a field is marked with a reason, and still has its text.
 * @param {Page} page
 * @param {string} label
 * @param {string} text
 * @param {RegExp} reason
 */
async function expectRefused(page, label, text, reason) {
  const control = page.getByLabel(label, { exact: true });
  await expect(control).toHaveAccessibleErrorMessage(reason);
  await expect(control).toHaveValue(text);
}

/**
 * Lets the next matching request reach the server, and loses its response.
 * @param {Page} page
 * @param {RegExp} pattern
 */
function loseResponse(page, pattern) {
  return page.route(pattern, (route) => route.fetch().then(() => route.abort()), { times: 1 });
}

/** @param {Deployment} server @param {string} topic @param {string} name */
async function configOf(server, topic, name) {
  const { configs } = await server.api('GET', `v1/topics/${topic}/configs`);
  return configs.find((/** @type {{name: string}} */ one) => one.name === name).value;
}

test('an ACL on the cluster takes no name, and says what it allows', async ({ page, secure }) => {
  const acls = async () => (await secure.api('GET', 'v1/acls?search=billing')).acls;
  await logIn(page, secure, secure.admin);
  await open(page, secure, '#/security/acls');
  await ui.button(page, 'Add ACLs').click();
  const type = { 'Resource type': { option: 'Cluster' } };
  await ui.submit(page, 'Add ACLs', {
    User: 'billing',
    'Resource name': 'orders',
    ...type,
    All: true,
  });
  await expectRefused(page, 'Resource name', 'orders', /cannot be limited to "orders"/);
  await expect(page.getByText('Alter and All make an administrator')).toBeVisible();
  expect(await acls()).toEqual([]);
  await ui.confirm(page, 'Add ACLs', { 'Resource name': '', All: false, Describe: true });
  expect(await acls()).toMatchObject([{ resource_type: 'Cluster', operation: 'Describe' }]);
});

test('a move needs a unit, and shows the resulting time', async ({ page, shared }) => {
  await produce(
    shared,
    'moved',
    times(5, (i) => dueAt(`record-${i}`, noon)),
  );
  const dues = async () => (await pending(shared, 'moved')).map((record) => record.due_ms);
  await open(page, shared, '#/pending?topic=moved');
  await ui.button(page, 'Move all').click();
  await ui.submit(page, /^(Preview|Move)/, { Delay: '30' });
  await expectRefused(page, 'Delay', '30', /30 has no unit/);
  expect(await dues()).toEqual(Array(5).fill(noon));
  await ui.submit(page, 'Preview', { Delay: '7d' });
  const time = ui.fact(page, 'New due time').getByRole('time');
  const shown = Date.parse((await time.getAttribute('datetime')) ?? '');
  expect(Math.abs(shown - Date.now() - 7 * day)).toBeLessThan(hour);
  await ui.confirm(page, 'Move 5 records');
  expect(await dues()).toEqual(Array(5).fill(shown));
});

test('a retention needs a unit, and says what it deletes', async ({ page, shared }) => {
  await shared.chronos('topic create aging --partitions 1 --config retention.ms=-1');
  const old = JSON.stringify({ value: 'old', timestamp_ms: Date.now() - 30 * day });
  await shared.chronos('produce aging --input json --keep-timestamp', `${old}\n`.repeat(100));
  const retention = (topic = 'aging') => configOf(shared, topic, 'retention.ms');
  await open(page, shared, '#/topics/aging?tab=configs');
  await ui.button(page, 'Edit retention.ms').click();
  await ui.submit(page, 'Save', { Value: '7' });
  await expectRefused(page, 'Value', '7', /7 has no unit/);
  await ui.submit(page, 'Save', { Value: '7d' });
  const question = page.getByRole('dialog', { name: 'Set retention.ms to 7 d?' });
  await expect(question).toContainText(/records from before .*: at most 100 records now/);
  expect(await retention()).toBe('-1');
  await ui.confirm(page, 'Save and delete');
  expect(await retention()).toBe(`${7 * day}`);

  await ui.visit(page, '#/topics');
  await ui.button(page, 'Create a topic').click();
  for (const [Configs, reason] of Object.entries({
    'retention.ms=7': /7 has no unit/,
    'retention.ms=7d\nretention.ms=1h': /two values/,
  })) {
    await ui.submit(page, 'Create', { Name: 'young', Configs });
    await expectRefused(page, 'Configs', Configs, reason);
  }
  await ui.confirm(page, 'Create', { Configs: 'retention.ms=1h30m' });
  expect(await retention('young')).toBe(`${90 * minute}`);
});

test('"Edit limits" keeps the change of another person', async ({ page, shared }) => {
  await shared.chronos('queue create limited');
  await open(page, shared, '#/queues/limited');
  await ui.button(page, 'Edit limits').click();
  await page.getByRole('dialog').waitFor();
  await shared.chronos('queue config limited --concurrency 5');
  await ui.confirm(page, 'Save', { Rate: '30/min' });
  const { limits } = await shared.api('GET', 'v1/shares/limited/limits');
  expect(limits).toMatchObject({ rate_limit: '30/min', concurrency_limit: 5 });
});

test('a form that is sent again after a lost response stores one record', async ({
  page,
  shared,
}) => {
  await open(page, shared, '#/pending/new?topic=once');
  await ui.fill(page, { Value: 'hello' });
  await loseResponse(page, /once\/records/);
  await ui.button(page, 'Schedule').click();
  await expect(page.getByRole('main').getByRole('alert')).toContainText('may or may not');
  await ui.button(page, 'Schedule').click();
  await expect(ui.title(page)).toHaveText('Pending records');
  expect(await pending(shared, 'once')).toHaveLength(1);
  await expect(ui.report(page)).toContainText('already has this record');

  await test.step('the same content, entered anew, is another record', async () => {
    await ui.visit(page, '#/pending/new?topic=once');
    await ui.fill(page, { Value: 'hello' });
    await ui.button(page, 'Schedule').click();
    await expect(ui.rows(page)).toHaveCount(2);
  });

  await test.step('an extra run is delivered once', async () => {
    await produce(shared, 'once', [
      { value: 'run', schedule: { id: 'daily', due: noon, every: '24h' } },
    ]);
    await ui.link(page, 'daily').click();
    await ui.button(page, 'Extra run').click();
    await loseResponse(page, /trigger/);
    await ui.submit(page, 'Deliver extra run');
    await expect(ui.refusal(page)).toContainText('may or may not');
    await ui.confirm(page, 'Deliver extra run');
    await expect(ui.report(page)).toContainText('already delivered');
    await expect.poll(() => delivered(shared, 'once')).toEqual(['run']);
  });
});

test('the schedule form needs no deduplication, and keeps a message ID', async ({
  page,
  shared,
}) => {
  await shared.chronos('topic create plain --config chronos.dedup.enable=false');
  await open(page, shared, '#/pending/new?topic=plain');
  await ui.button(page, 'Schedule').click();
  await expect(ui.rows(page)).toHaveCount(1);

  await produce(shared, 'named', [{ ...dueAt('first', noon), idempotency_key: 'mine' }]);
  await ui.visit(page, '#/pending/new?topic=named');
  await ui.fill(page, { Headers: 'chronos-message-id=mine', 'Schedule ID': 'first' });
  await expect(page.getByText('This ID replaces the record that is due on')).toBeVisible();
  await ui.button(page, 'Schedule').click();
  await expect(ui.report(page)).toContainText('already has this record');
});

test('all settings of a queue can be edited', async ({ page, shared }) => {
  await seedDead(shared, 'edited', 2);
  const policy = async () =>
    (await shared.api('GET', 'v1/shares/edited?details=true')).sources[0].retry;
  const wait = 'Wait before the first retry';
  await open(page, shared, '#/queues/edited');

  await test.step('the retry policy', async () => {
    await expect(ui.card(page, 'Retry policy').getByRole('button')).toHaveCount(1);
    await ui.button(page, 'Edit retry policy').click();
    await ui.submit(page, 'Save', { Attempts: '4', [wait]: '30' });
    await expectRefused(page, wait, '30', /30 has no unit/);
    await ui.submit(page, 'Save', { [wait]: '30s', Lock: '3d' });
    await expectRefused(page, 'Lock', '3d', /3d/);
    await shared.chronos('queue config edited --backoff-jitter 0.5');
    await ui.confirm(page, 'Save', {
      Lock: '2m',
      'Growth of the wait': '1.5',
      'Longest wait': '2h',
    });
    expect(await policy()).toMatchObject({
      ...{ attempts: 4, backoff_ms: 30_000, backoff_factor: 1.5, backoff_max_ms: 2 * hour },
      ...{ backoff_jitter: 0.5, lock_ms: 2 * minute },
    });
    await expect(ui.fact(page, 'Attempts')).toHaveText('4');
    await ui.button(page, 'Edit retry policy').click();
    await ui.confirm(page, 'Save', { [wait]: '2h' });
    expect(await policy()).toMatchObject({ backoff_ms: 2 * hour, backoff_max_ms: 2 * hour });
  });

  await test.step('the time limit', async () => {
    await expect(ui.fact(page, 'Time limit')).toHaveText('12 h for each attempt');
    for (const [text, shown] of Object.entries({
      forever: 'None',
      '2m': '2 min for each attempt',
    })) {
      await ui.button(page, 'Edit retry policy').click();
      await ui.confirm(page, 'Save', { 'Time limit': text });
      await expect(ui.fact(page, 'Time limit')).toHaveText(shown);
    }
    expect(await policy()).toMatchObject({ timeout_ms: 2 * minute, attempts: 4 });
  });

  await test.step('the switches', async () => {
    await ui.button(page, 'Edit limits').click();
    await ui.confirm(page, 'Save', {
      'Drop a job while another with its ID is unfinished': true,
      'Warn of ready jobs without a worker': false,
    });
    const { limits } = await shared.api('GET', 'v1/shares/edited/limits');
    expect(limits).toMatchObject({ unique: true, worker_warning: false });
  });

  await test.step('the storage', async () => {
    const kept = 'Keep dead jobs for';
    const waits = () => configOf(shared, 'dlq.edited', 'chronos.share.retention.wait');
    await ui.button(page, 'Edit storage').click();
    await expect(page.getByLabel(kept)).toHaveValue('forever');
    await ui.submit(page, 'Save', { Partitions: '2', [kept]: '90d' });
    await expect(page.getByRole('dialog')).toContainText(/died before.*has 2 dead jobs/);
    expect(await waits()).toBe('true');
    await ui.confirm(page, 'Save and delete');
    await expect(ui.fact(page, 'Partitions')).toHaveText('2');
    expect(await waits()).toBe('false');
    await ui.button(page, 'Edit storage').click();
    await expect(page.getByLabel(kept)).toHaveValue('90d');
    await ui.confirm(page, 'Save', { [kept]: 'forever' });
    expect(await waits()).toBe('true');
  });
});
