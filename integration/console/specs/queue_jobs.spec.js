// What the queue pages show of unfinished jobs and workers, and the changes to many jobs.

import http from 'node:http';
import { expect, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { countsOf, jobsOf, produce, receive } from '../support/seeds.js';

test('no suggested command takes a job from a queue', async ({ page, server }) => {
  await open(page, server, '#/queues');
  const lines = await page.locator('pre').allInnerTexts();
  await server.chronos('queue create mails');
  await produce(server, 'mails', [{ value: 'precious' }]);
  await ui.visit(page, '#/queues/mails');
  await expect(ui.card(page, 'Workers')).toContainText('No worker is connected');
  lines.push(...(await page.locator('pre').allInnerTexts()));
  expect(lines.join()).not.toContain(' -- ');
  for (const line of lines.flatMap((text) => text.split('\n'))) await server.shell(line);
  expect(await jobsOf(server, 'mails')).toMatchObject([{ state: 'ready', attempts: 0 }]);
});

test('scheduled, blocked and dropped jobs are counted', async ({ page, server }) => {
  await server.chronos('queue create mails --partitions 1 --ordered --backoff 1h');
  const later = (/** @type {string} */ id) => ({ value: 'later', schedule: { id, in: '1h' } });
  await produce(server, 'mails', [later('first'), later('second')]);
  await open(page, server, '#/queues/mails');
  const jobs = ui.card(page, 'Jobs');

  await test.step('a queue that has only scheduled jobs is not finished', async () => {
    await expect(ui.tab(page, 'Scheduled')).toHaveText('Scheduled 2');
    await expect(jobs).toContainText('No job is due yet');
    await ui.link(page, 'The queue also has 2 scheduled jobs.').click();
    await expect(ui.rows(jobs)).toHaveText([/^first\s*Scheduled/, /^second\s*Scheduled/]);
    await ui.fill(page, { 'Schedule ID': 'second' });
    await ui.button(page, 'Filter').click();
    await expect(ui.rows(jobs)).toHaveText([/^second/]);
  });

  await test.step('the list has blocked jobs and HTTP workers', async () => {
    await produce(server, 'mails', Array(4).fill({ key: 'ann', value: 'hello' }));
    const [{ receipt }] = await receive(server, 'mails', 1);
    await server.api('POST', 'v1/shares/mails/fail', { receipt });
    await server.api('POST', 'v1/shares/mails/receive', {});
    await ui.visit(page, '#/queues');
    const names = 'Queue State Workers Scheduled Ready Running Retrying Blocked Dead'.split(' ');
    await expect(page.getByRole('columnheader')).toHaveText(names);
    await expect(ui.cells(page, 'mails')).toHaveText('mails Active 1 2 0 0 1 3 0'.split(' '));
    await ui.link(page, 'mails').click();
    await expect(ui.card(page, 'Workers')).toContainText('1 worker pulled jobs over HTTP');
    await expect(page.getByRole('img', { name: /^Unfinished jobs.*Blocked 3/ })).toBeVisible();
  });

  await test.step('dropped jobs do not pass for completed ones', async () => {
    await server.api('POST', 'v1/schedules/cancel', { topic: 'mails', id_prefix: 'first' });
    await server.api('POST', 'v1/schedules/cancel', { topic: 'mails', id_prefix: 'second' });
    await ui.button(page, 'Drop all').click();
    await ui.submit(page, 'Preview', { Retrying: true, Blocked: true });
    await ui.confirm(page, 'Drop 4 jobs');
    await expect(ui.fact(page, 'Dropped')).toHaveText(/^4 /);
    await expect(ui.fact(page, 'Completed')).toHaveText(/^0 /);
    await expect(jobs).toContainText('Completed: 0. Dropped: 4.');
    await expect(
      page.getByRole('img', { name: /^Finished jobs.*Dropped (0\.|[1-9])/ }),
    ).toBeVisible();
  });
});

test('a queue shows values, its oldest job and its retry policy', async ({ page, server }) => {
  await server.chronos('queue create mails --partitions 2 --attempts 7 --backoff 5s --lock 2m');
  const markup = '<img src=x onerror=alert(1)>';
  await produce(server, 'mails', [
    { partition: 1, value: 'é'.repeat(1024) },
    { partition: 1, value_base64: '/wA=' },
  ]);
  const producedAt = Date.now();
  await expect.poll(Date.now).toBeGreaterThan(producedAt + 1000);
  await produce(server, 'mails', Array(20).fill({ partition: 0, value: markup }));
  const firsts = await server.api('GET', 'v1/shares/mails/jobs?first_per_partition=true');
  expect(firsts).toMatchObject({ jobs: [0, 1].map((partition) => ({ partition, offset: 0 })) });
  await open(page, server, '#/queues/mails');
  await expect(ui.rows(page).first()).toContainText(markup);
  await expect(ui.fact(page, 'Oldest job')).toHaveText(/^[1-9]\d* (s|min)/);
  await expect(ui.fact(ui.card(page, 'Retry policy'), 'Attempts')).toHaveText('7');
  await expect(ui.fact(page, 'Wait for a retry')).toHaveText(/^5 s at first.* 3 times .* 1 h$/);
  await expect(ui.fact(page, 'Lock')).toContainText('2 min');
  await ui.link(page, 'Next page').click();
  await expect(ui.rows(page).nth(5)).toContainText(/é{80}… 2\.0 KiB/);
  await expect(ui.rows(page).nth(6)).toContainText('\\xFF\\x00');
  await ui.link(page, 'Show the job').click();
  await expect(ui.title(page)).toHaveText('Job mails/1/0'); // It is not on the list's first page.
});

test('a filter selects the jobs to list, retry and drop', async ({ page, server }) => {
  await server.chronos('queue create mails --partitions 1 --backoff 1h --lock 10m');
  const values = ['Timeout', 'timeout <b>', 'refused', 'fatal timeout', 'fatal', 'fatal', 'slow'];
  const records = values.map((value) => ({ value }));
  await produce(server, 'mails', records);
  for (const { receipt, value: reason } of await receive(server, 'mails', values.length)) {
    const failure = { receipt, reason, final: reason.startsWith('fatal') };
    if (reason !== 'slow') await server.api('POST', 'v1/shares/mails/fail', failure);
  }
  await produce(server, 'mails', [{ value: 'named', schedule: { id: 'invoice-7', in: '1ms' } }]);
  const letters = async () => (await jobsOf(server, 'mails')).filter((job) => job.dead_letter);
  await expect.poll(letters).toHaveLength(3);
  const before = { ready: 1, running: 1, retrying: 3, blocked: 0, dead: 3 };
  await expect.poll(() => countsOf(server, 'mails')).toEqual(before);
  const rows = ui.rows(ui.card(page, 'Jobs'));
  const filter = async (/** @type {Record<string, string>} */ fields) => {
    await ui.fill(page, fields);
    await ui.button(page, 'Filter').click();
  };

  await open(page, server, '#/queues/mails?state=retrying');
  await expect(ui.tab(page, 'Retrying')).toHaveAttribute('aria-current', 'true');
  await ui.visit(page, '#/queues/mails');
  await filter({ 'Schedule ID': 'invoice-7' });
  await expect(rows).toHaveText([/ID invoice-7.*named/]);
  await ui.button(page, 'Retry all').click();
  await expect(ui.report(page)).toContainText('No job in these states matches');

  await filter({ 'Schedule ID': '', 'Failure contains': ' TIMEOUT ' });
  await expect(rows).toHaveText([/Dead/, /Retrying.*timeout <b>/, /Retrying/]);
  await ui.button(page, 'Drop all').click();
  await ui.submit(page, 'Preview', { Retrying: true });
  await expect(page.getByRole('dialog', { name: 'Drop 2 jobs?' })).toContainText('TIMEOUT');
  await ui.confirm(page, 'Close');
  expect(await countsOf(server, 'mails')).toEqual(before);
  await ui.button(page, 'Retry all').click();
  await ui.confirm(page, 'Retry 2 jobs');
  expect(await countsOf(server, 'mails')).toEqual({ ...before, ready: 3, retrying: 1 });

  await ui.tab(page, 'Dead').click();
  await expect(rows).toHaveCount(1);
  await ui.button(page, 'Retry all').click();
  await ui.confirm(page, 'Retry 1 job');
  await expect(ui.report(page)).toContainText('Retried 1 job.');
  await filter({ 'Failure contains': '' });
  await expect(rows).toHaveCount(2);
  await ui.button(page, 'Drop all').click();
  await ui.confirm(page, 'Drop 2 jobs');
  expect(await countsOf(server, 'mails')).toEqual({ ...before, ready: 4, retrying: 1, dead: 0 });

  await ui.link(page, 'All').click();
  await expect(rows).toHaveCount(6);
  await ui.button(page, 'Drop all').click();
  await ui.submit(page, 'Preview', { Ready: true, Running: true, Retrying: true });
  await ui.confirm(page, 'Drop 6 jobs');
  await expect(ui.report(page)).toContainText('Dropped 5 jobs. 1 running job will not be retried.');
});

test('a queue starts with its newest failure, and shows each cause', async ({ page, deploy }) => {
  const server = await deploy({ brokers: 3 });
  await server.chronos('queue create mails --partitions 3 --backoff 1h --lock 10m');
  const frames = '  File "/app/mail.py", line 7, in send\n    deliver(mail)\n'.repeat(100);
  const python = (/** @type {string} */ error) =>
    `Traceback (most recent call last):\n${frames}${error}\n`;
  const failures = [
    ...Array.from({ length: 16 }, (_, i) => ({ reason: `old ${i}.`, shown: `old ${i}.` })),
    {
      reason: `TypeError: no address${'\n    at send (/app/mail.js:7:3)'.repeat(100)}`,
      shown: 'TypeError: no address … at send (/app/mail.js:7:3)',
    },
    { reason: python("KeyError: 'to'"), shown: "(most recent call last): … KeyError: 'to'" },
    {
      reason: python('OperationalError: locked\n[SQL: SELECT 1]\n(Background on this error)'),
      shown: 'OperationalError: locked',
    },
    { reason: python('ValueError: <b>\u202ebad</b>'), shown: 'ValueError: <b>\\u202Ebad</b>' },
  ];
  const records = failures.map((_, i) => ({ value: 'mail', partition: i % 3 }));
  await produce(server, 'mails', records);
  for (const [i, { receipt }] of (await receive(server, 'mails', failures.length)).entries()) {
    const [reason, final] = [failures[i].reason, i % 4 !== 1];
    await server.api('POST', 'v1/shares/mails/fail', { receipt, reason, final });
    const listed = async () =>
      (await jobsOf(server, 'mails')).filter((job) => job.dead_letter ?? job.next_attempt_ms);
    await expect.poll(listed).toHaveLength(i + 1);
    const failedAt = Date.now();
    await expect.poll(Date.now, { intervals: [1] }).toBeGreaterThan(failedAt + 1);
  }
  await produce(server, 'mails', [{ value: 'fresh', partition: 0 }]);
  const newest = failures.map(({ shown }) => shown).reverse();
  const rows = ui.rows(ui.card(page, 'Jobs'));

  await open(page, server, '#/queues/mails');
  await expect(rows).toContainText(newest.slice(0, 15));
  await expect(rows.first()).toBeInViewport({ ratio: 1 });
  await expect(page.getByRole('main').locator('h2, dt').first()).toHaveText('Jobs');
  await expect(ui.tab(page, '')).toHaveText(
    'All,Scheduled 0,Ready at most 1,Running 0,Retrying 5,Blocked 0,Dead 15'.split(','),
  );
  await ui.link(page, 'Next page').click();
  await expect(rows).toHaveCount(6);
  await expect(rows).toContainText([...newest.slice(15), 'fresh']);

  await test.step('a link with a cursor of the default order continues in that order', async () => {
    const { next_cursor: cursor } = await server.api('GET', 'v1/shares/mails/jobs?limit=18');
    await ui.visit(page, `#/queues/mails?cursor=${cursor}`);
    await expect(rows).toHaveCount(3);
  });
});

test('a queue says when too many jobs are retrying to be sorted', async ({ page, server }) => {
  await server.chronos('queue create mails --partitions 1 --backoff 1h --lock 10m');
  await server.shell('seq 10100 | chronos produce mails');
  for (let left = 10_100; left > 0; left -= 100) {
    const receipts = (await receive(server, 'mails', 100)).map(({ receipt }) => receipt);
    await server.api('POST', 'v1/shares/mails/fail', { receipts, reason: 'busy' });
  }
  await open(page, server, '#/queues/mails');
  await expect(ui.card(page, 'Jobs')).toContainText('could not be sorted by time');
  await expect(ui.rows(page).first()).toContainText('mails/0/0');
  await ui.link(page, 'Next page').click();
  await expect(ui.rows(page).first()).toContainText('mails/0/15');
});

test('a drop of more jobs than one request changes reaches them all', async ({ page, server }) => {
  await server.chronos('queue create mails --partitions 1');
  await server.shell('seq 10050 | chronos produce mails');
  await open(page, server, '#/queues/mails?state=ready');
  await ui.button(page, 'Drop all').click();
  await ui.confirm(page, 'Drop 10,050 jobs');
  await expect(ui.fact(page, 'Dropped')).toHaveText(/^10,050 /);
});

test('a queue is created, and its limits for each key are edited', async ({ page, server }) => {
  await open(page, server, '#/queues');
  await ui.button(page, 'Create a queue').click();
  await ui.submit(page, 'Create', { Name: ' mails ', 'Wait before the first retry': 'soon' });
  await expect(ui.refusal(page)).toContainText('soon');
  await ui.confirm(page, 'Create', {
    'Wait before the first retry': '1m',
    Attempts: '25',
    'Rate for each key': '100/10s',
    'Let the keys take turns': true,
  });
  await expect(ui.report(page)).toContainText('Created the queue mails.');
  await expect(ui.fact(page, 'Attempts')).toHaveText('25');
  await expect(ui.fact(page, 'Rate for each key')).toHaveText('100/10s');
  await expect(ui.fact(page, 'Fairness')).toHaveText('The keys take turns');

  await ui.button(page, 'Edit limits').click();
  await ui.confirm(page, 'Save', { 'Jobs at once for each key': '3' });
  await expect(ui.fact(page, 'Jobs at once for each key')).toHaveText('3');
  const limits = { key_rate_limit: '100/10s', key_concurrency_limit: 3, key_fairness: true };
  expect((await server.api('GET', 'v1/shares/mails/limits')).limits).toMatchObject(limits);

  await ui.visit(page, '#/queues');
  await ui.button(page, 'Create a queue').click();
  await ui.submit(page, 'Create', { Name: 'mails', Attempts: '3' });
  await expect(ui.refusal(page)).toContainText('conflict');
  await ui.confirm(page, 'Create', { Attempts: '' });
  await expect(ui.report(page)).toContainText('already exists.');
});

test('an engaged webhook brake is shown', async ({ page, server }) => {
  const endpoint = http.createServer((_, response) => response.writeHead(503).end());
  await new Promise((resolve) => endpoint.listen(0, '127.0.0.1', () => resolve(0)));
  try {
    const { port } = /** @type {import('node:net').AddressInfo} */ (endpoint.address());
    await server.chronos('queue create mails --partitions 1');
    await produce(server, 'mails', Array(100).fill({ value: 'hello' }));
    server.background(['queue', 'push', 'mails', `--url=http://127.0.0.1:${port}/`]);
    await open(page, server, '#/queues');
    await expect(ui.rows(page)).toContainText(['Endpoint down']);
    await ui.link(page, 'mails').click();
    await expect(page.getByText('the brake is engaged at 1 webhook worker')).toBeVisible();
    await expect(ui.rows(ui.card(page, 'Workers'))).toContainText(['Endpoint down']);
  } finally {
    endpoint.close();
  }
});

test('"Deliver now" warns that it uses up the next run', async ({ page, server }) => {
  await server.chronos('queue create mails --partitions 1');
  await produce(server, 'mails', [
    { value: 'a', schedule: { id: 'monthly', cron: '0 0 1 * *' } },
    { value: 'b', schedule: { id: 'once', in: '1h' } },
  ]);
  const dialog = page.getByRole('dialog');
  await open(page, server, '#/pending?topic=mails');
  await ui.button(page, 'Deliver all now').click();
  await expect(dialog).toContainText('uses up the next run');
  for (const id of ['monthly', 'once']) {
    await ui.visit(page, '#/queues/mails?state=scheduled');
    await ui.link(page, id).click();
    await ui.button(page, 'Deliver now').click();
    expect((await dialog.innerText()).includes('uses up the next run'), id).toBe(id === 'monthly');
  }
});
