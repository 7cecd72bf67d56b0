// The queues, their jobs, and the changes to both.

import { expect, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { jobsOf, produce, seedQueue } from '../support/seeds.js';

test('a queue shows its jobs in every state, and retries, drops and redrives them', async ({
  page,
  server,
}) => {
  await seedQueue(server, 'mails');
  const states = async () =>
    (await jobsOf(server, 'mails')).map((job) => `${job.key} ${job.state}`).sort();
  const jobs = ui.rows(ui.card(page, 'Jobs'));

  await test.step('counts and states', async () => {
    await open(page, server);
    await expect(ui.fact(page, 'Dead jobs')).toHaveText(/^4 /);
    await ui.link(page, 'Show the queues').click();
    await expect(ui.cells(page, 'mails')).toHaveText(
      'mails,Active,1,0,at most 2,1,1,1,4'.split(','),
    );
    await ui.link(page, 'mails').click();
    await expect(jobs).toHaveCount(9);
    const keys = { Ready: 'max zoe', Running: 'kim', Retrying: 'ann', Blocked: 'ann' };
    for (const [state, names] of Object.entries({ ...keys, Dead: 'sue joe eve bob' })) {
      const wanted = names.split(' ').map((key) => new RegExp(`${key}\\s*${state}`));
      await expect(ui.tab(page, state)).toHaveText(
        `${state} ${state === 'Ready' ? 'at most ' : ''}${wanted.length}`,
      );
      await ui.tab(page, state).click();
      await expect(jobs).toHaveText(wanted);
    }
    await ui.fill(page, { Key: 'eve' });
    await ui.button(page, 'Filter').click();
    await expect(jobs).toHaveText([/no mailbox for eve/]);
  });

  await test.step('a dead job says why it failed, and is retried', async () => {
    await ui.link(page, 'mails/0/3').click();
    await expect(ui.fact(page, 'Attempts')).toHaveText('1');
    await expect(page.getByRole('group', { name: 'Last failure' })).toContainText('for eve');
    await expect(page.getByRole('group', { name: 'Value', exact: true })).toHaveText('bad');
    await ui.button(page, 'Retry now').click();
    await expect(ui.title(page)).toHaveText('mails');
    await expect.poll(states).toContain('eve ready');
    expect(await states()).not.toContain('eve dead');
    await page.goBack();
    await expect(ui.title(page)).toHaveText('Job not in the queue');
  });

  await test.step('a running job names its worker, and cannot be changed', async () => {
    await ui.visit(page, '#/queues/mails/mails/0/6');
    await expect(ui.fact(page, 'Worker')).toContainText('127.0.0.1');
    await expect(ui.button(page, /Retry|Drop/)).toHaveCount(0);
  });

  await test.step('a waiting job is retried', async () => {
    await ui.visit(page, '#/queues/mails/mails/0/0');
    await expect(ui.fact(page, 'Next attempt')).toContainText(/in (1 h|\d+ min)/);
    await expect(page.getByRole('group', { name: 'Last failure' })).toContainText('is busy');
    await ui.visit(page, '#/queues/mails');
    await ui.button(page, 'Retry mails/0/0').click();
    await expect.poll(states).toContain('ann ready');
  });

  await test.step('a drop needs a confirmation', async () => {
    await ui.button(page, 'Drop mails/0/2').click();
    await ui.confirm(page, 'Close');
    expect(await states()).toContain('bob dead');
    for (const offset of [2, 8]) {
      await ui.button(page, `Drop mails/0/${offset}`).click();
      await ui.confirm(page, 'Drop job');
    }
    expect((await states()).join()).not.toMatch(/bob|zoe/);
  });

  await test.step('a job that someone else has dropped is not reported as dropped', async () => {
    await ui.button(page, 'Drop mails/0/7').click();
    await server.chronos('share drop mails mails 0 7');
    await ui.submit(page, 'Drop job');
    await expect(ui.refusal(page)).toContainText('No such job');
    await ui.confirm(page, 'Close');
  });

  await test.step('a redrive states its count', async () => {
    await ui.button(page, 'Redrive dead jobs').click();
    await expect(page.getByRole('dialog', { name: 'Redrive 2 dead jobs?' })).toBeVisible();
    expect(await states()).toContain('joe dead');
    await ui.confirm(page, 'Redrive 2 dead jobs');
    await expect(ui.report(page)).toContainText('Redrove 2 jobs.');
    expect((await states()).join()).toMatch(/eve ready,joe ready,kim acquired,sue ready$/);
    await expect(ui.tab(page, 'Dead')).toHaveText('Dead 0');
  });
});

test('a queue is paused, limited and paged', async ({ page, server }) => {
  await server.chronos('queue create mails --partitions 1');
  await produce(server, 'mails', Array(20).fill({ value: 'hello' }));
  const settings = () => server.api('GET', 'v1/shares/mails/limits');
  await open(page, server, '#/queues/mails');

  await expect(ui.rows(page)).toHaveCount(15);
  await ui.link(page, 'Next page').click();
  await expect(ui.rows(page)).toHaveText([15, 16, 17, 18, 19].map((n) => RegExp(`/0/${n}`)));

  await ui.button(page, 'Pause queue').click();
  await ui.confirm(page, 'Pause queue');
  expect((await settings()).paused).toBe(true);
  await ui.button(page, 'Resume queue').click();
  await expect(ui.button(page, 'Pause queue')).toBeVisible();
  expect((await settings()).paused).toBe(false);

  const none = (await settings()).limits;
  const ordering = 'Run one job at a time for each key';
  await ui.button(page, 'Edit limits').click();
  await ui.submit(page, 'Save', { Rate: 'fast', 'Jobs at once': '4' });
  await expect(ui.refusal(page)).toContainText('100/s');
  await ui.submit(page, 'Save', { Rate: '30/min', Priorities: 'mails:high' });
  await expect(ui.refusal(page)).toContainText('TOPIC:WEIGHT');
  expect((await settings()).limits).toEqual(none);
  await ui.confirm(page, 'Save', { Priorities: 'mails: 3, bulk=1', [ordering]: true });
  const priorities = [
    { topic: 'mails', weight: 3 },
    { topic: 'bulk', weight: 1 },
  ];
  const limits = { rate_limit: '30/min', concurrency_limit: 4, key_ordering: true, priorities };
  expect((await settings()).limits).toEqual(limits);
  await expect(ui.fact(page, 'Rate')).toHaveText('30/min');

  await ui.button(page, 'Edit limits').click();
  await ui.confirm(page, 'Save');
  expect((await settings()).limits).toEqual(limits);
  await ui.button(page, 'Edit limits').click();
  await ui.confirm(page, 'Save', {
    Rate: '',
    'Jobs at once': '',
    Priorities: '',
    [ordering]: false,
  });
  expect((await settings()).limits).toEqual(none);

  await ui.visit(page, '#/queues/missing');
  await expect(ui.title(page)).toHaveText('Not found');
});

test('a redrive of more jobs than one request sends reaches them all', async ({ page, server }) => {
  const count = 510;
  await server.chronos('queue create mails --partitions 2');
  await produce(server, 'mails', Array(count).fill({ value: 'hello' }));
  const reject = ['--concurrency=16', `--count=${count}`, '--', 'sh', '-c', 'exit 65'];
  await server.chronos(['share', 'work', 'mails', 'mails', ...reject]);
  const counts = async () => (await server.api('GET', 'v1/shares/mails')).jobs;
  const deadLetters = async () => (await server.api('GET', 'v1/topics/dlq.mails')).summary.records;
  await expect.poll(deadLetters).toBe(count);
  await expect.poll(counts).toMatchObject({ ready: 0, dead: count });

  await open(page, server, '#/queues/mails');
  await ui.button(page, 'Redrive dead jobs').click();
  await ui.confirm(page, `Redrive ${count} dead jobs`);
  await expect(ui.report(page)).toContainText(`Redrove ${count} jobs.`);
  expect(await counts()).toMatchObject({ ready: count, dead: 0 });
});
