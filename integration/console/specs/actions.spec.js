// An action does exactly what was shown, once, and its dialog names what will be lost.

import { expect, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { dueAt, hour, noon, pending, times } from '../support/schedules.js';
import { committed, countsOf, produce, seedDead, seedGroup, seedTopic } from '../support/seeds.js';

test('"Drop all" drops only the states that the reader has chosen', async ({ page, shared }) => {
  await seedDead(shared, 'chosen', 20);
  await produce(shared, 'chosen', Array(5).fill({ value: 'live' }));
  await open(page, shared, '#/queues/chosen');
  await expect(ui.rows(page)).toHaveText(times(15, () => /Dead/));
  await ui.button(page, 'Drop all').click();
  await expect(page.getByRole('dialog')).toHaveAccessibleName('Drop which jobs?');
  await ui.submit(page, 'Preview');
  await expect(ui.refusal(page)).toContainText('at least one state');
  await ui.submit(page, 'Preview', { Dead: true });
  await expect(ui.fact(page.getByRole('dialog'), 'State')).toHaveText('Dead');
  await ui.confirm(page, 'Drop 20 jobs');
  expect(await countsOf(shared, 'chosen')).toMatchObject({ ready: 5, dead: 0 });
});

for (const [opener, label, done] of [
  ['Cancel all', 'Cancel 3 records', 'Cancelled'],
  ['Deliver all now', 'Deliver 3 records now', 'Released'],
]) {
  test(`"${opener}" leaves the records that arrive after its count`, async ({ page, shared }) => {
    const topic = done.toLowerCase();
    await produce(
      shared,
      topic,
      times(3, (i) => dueAt(`counted-${i}`, noon)),
    );
    await open(page, shared, `#/pending?topic=${topic}`);
    await ui.button(page, opener).click();
    await ui.button(page, label).waitFor();
    await produce(
      shared,
      topic,
      times(500, (i) => dueAt(`later-${i}`, noon - 1)),
    );
    await ui.confirm(page, label);
    await expect(ui.report(page)).toContainText(`${done} 3 records.`);
    const dues = async () => (await pending(shared, topic)).map((record) => record.due_ms);
    await expect.poll(dues).toEqual(Array(500).fill(noon - 1));
  });
}

test('"Drop all" leaves the jobs that arrive after its count', async ({ page, shared }) => {
  await shared.chronos('queue create arriving --partitions 2');
  await produce(shared, 'arriving', Array(3).fill({ value: 'counted' }));
  await open(page, shared, '#/queues/arriving?state=ready');
  await ui.button(page, 'Drop all').click();
  await ui.button(page, 'Drop 3 jobs').waitFor();
  await produce(shared, 'arriving', Array(500).fill({ value: 'later' }));
  await ui.confirm(page, 'Drop 3 jobs');
  expect(await countsOf(shared, 'arriving')).toMatchObject({ ready: 500 });
});

test('a stale preview changes nothing, and shows the new count', async ({ page, shared }) => {
  await seedTopic(shared, 'stale', 1, 10);
  await seedGroup(shared, 'stale', 'stale', 4);
  const dialog = page.getByRole('dialog');
  await open(page, shared, '#/groups/stale');
  await ui.button(page, 'Reset offsets').click();
  await ui.submit(page, 'Preview', { 'Reset to': { option: 'The end' } });
  await expect(dialog).toContainText('skip at most 6 records');
  await seedGroup(shared, 'stale', 'stale', 1);
  await ui.submit(page, 'Reset 1 partition');
  await expect(dialog).toContainText('skip at most 9 records');
  await expect(ui.refusal(page)).toContainText(/nothing (was|has been) changed/i);
  expect(await committed(shared, 'stale')).toEqual([1]);
  await produce(shared, 'stale', [{ value: 'later' }]);
  await ui.confirm(page, 'Reset 1 partition');
  expect(await committed(shared, 'stale')).toEqual([10]);
});

test('a double click on Retry retries one job', async ({ page, shared }) => {
  await seedDead(shared, 'twice', 3);
  // The clock stands still, so the second click follows the first closely on any machine.
  await page.clock.install();
  await open(page, shared, '#/queues/twice?state=dead');
  await page.clock.pauseAt(Date.now() + 60_000);
  let retries = 0;
  page.on('request', (request) => (retries += Number(request.url().includes('/retry'))));
  await ui
    .button(page, /^Retry twice/)
    .first()
    .click();
  await expect(ui.rows(page)).toHaveCount(2);
  await page.mouse.down();
  await page.mouse.up();
  await page.clock.resume();
  await ui.visit(page, '#/queues/twice?state=ready');
  expect(retries).toBe(1);
  expect(await countsOf(shared, 'twice')).toMatchObject({ ready: 1, dead: 2 });
});

test('a move past the expiry is refused in its dialog', async ({ page, shared }) => {
  const expiring = { value: 'offer', schedule: { in: '1h', expire: Date.now() + 2 * hour } };
  await produce(shared, 'offers', Array(5).fill(expiring));
  const before = await pending(shared, 'offers');
  await open(page, shared, '#/pending?topic=offers');
  await ui.button(page, 'Move all').click();
  await ui.submit(page, /^(Preview|Move)/, { Delay: '3h' });
  await expect(ui.refusal(page)).toContainText(/5 records cannot be moved.*expire/);
  await expect(page.getByLabel('Delay', { exact: true })).toHaveAttribute('aria-invalid', 'true');
  expect(await pending(shared, 'offers')).toEqual(before);
  await expect(page.getByRole('columnheader', { name: 'Expires' })).toBeVisible();

  await produce(shared, 'offers', [dueAt('lasting', noon)]);
  await ui.submit(page, 'Preview');
  await expect(page.getByRole('dialog', { name: 'Move 1 record?' })).toContainText(
    '5 records cannot',
  );
  await ui.confirm(page, 'Move 1 record');
  expect(await pending(shared, 'offers')).toMatchObject([...before, { id: 'lasting' }]);

  await ui
    .link(page, /^Unnamed/)
    .first()
    .click();
  await ui.button(page, 'Move').click();
  await ui.submit(page, 'Move', { Delay: '3h' });
  await expect(ui.refusal(page)).toContainText('would expire first');
});

test('a drain names a broker that is down, and what would go offline', async ({
  page,
  cluster,
}) => {
  await seedTopic(cluster, 'orders', 3, 3);
  await cluster.brokers[2].stop();
  const plan = { broker: 2, dry_run: true };
  const needed = async () =>
    (await cluster.request('POST', 'v1/cluster/drain', plan)).body.needed_by;
  const state = async () => (await cluster.request('GET', 'v1/brokers')).body.brokers?.[2].state;
  await expect.poll(state).toBe('down');
  await open(page, cluster, '#/cluster');
  await ui.button(page, 'Drain broker 2').click();
  await expect(page.getByRole('dialog')).toContainText('Broker 3 is down.');
  await expect(page.getByRole('dialog')).toContainText(
    `Without it, ${(await needed()).partitions} partitions and the cluster's metadata would go offline`,
  );
});

test("a topic's deletion names its queue and jobs", async ({ page, shared }) => {
  const name = { "Type the topic's name to confirm": 'doomed' };
  const dialog = page.getByRole('dialog');
  await seedDead(shared, 'doomed', 2);
  await produce(shared, 'doomed', Array(4).fill({ value: 'live' }));
  await open(page, shared, '#/topics/doomed?tab=configs');
  await ui.button(page, 'Delete topic').click();
  await expect(dialog).toContainText(
    'The queue doomed has at most 4 unfinished jobs and 2 dead jobs.',
  );

  await shared.chronos('queue create doomed --group second');
  await ui.submit(page, 'Delete topic', name);
  await expect(dialog).toContainText('The queue second has at most 6 unfinished jobs');
  expect((await shared.request('GET', 'v1/topics/doomed')).status).toBe(200);
  await ui.confirm(page, 'Delete topic', name);
  expect((await shared.request('GET', 'v1/topics/doomed')).status).toBe(404);
});

test('a config that deletes records says so first', async ({ page, shared }) => {
  await shared.chronos('topic create kept --config retention.ms=-1');
  const dialog = page.getByRole('dialog');
  await open(page, shared, '#/topics/kept?tab=configs');
  await ui.button(page, 'Reset retention.ms').click();
  await expect(dialog).toContainText(/The records from before .* are deleted/);
  await ui.confirm(page, 'Close');
  await ui.button(page, 'Edit cleanup.policy').click();
  await ui.submit(page, 'Save', { Value: 'compact' });
  await expect(dialog).toContainText('deletes all but the last record of each key');
  await ui.confirm(page, 'Close');
  const { configs } = await shared.api('GET', 'v1/topics/kept/configs');
  expect(configs).toContainEqual(
    expect.objectContaining({ name: 'cleanup.policy', value: 'delete' }),
  );
});
