// The runs of a workflow queue: their list, the page of one run, and its actions.

import { expect, expectAccessible, expectNoOverflow, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';

/** @typedef {import('../support/servers.js').Deployment} Deployment */

/** @param {Deployment} server @param {object[]} requests */
const request = (server, ...requests) => server.api('POST', 'v1/queues/flows/runs', { requests });

/** @param {Deployment} server */
async function receive(server) {
  const wanted = { max: 1, wait: '30s', runs: true };
  return (await server.api('POST', 'v1/shares/flows/receive', wanted)).jobs[0];
}

/** Commits the next turn as a worker does. @param {Deployment} server @param {object} changes */
async function commit(server, changes) {
  const { receipt, run } = await receive(server);
  const commits = [{ receipt, id: run.id, revision: run.revision, inputs: run.inputs, ...changes }];
  const { results } = await server.api('POST', 'v1/shares/flows/commit', { commits });
  expect(results).toMatchObject([{ result: 'done' }]);
  return { receipt };
}

test('a run shows its calls, children and signals as text', async ({ page, server }) => {
  const id = '<img src=x>/../a?b#c';
  await server.chronos('queue create flows --workflows --partitions 1');
  await request(
    server,
    { op: 'start', id, workflow: '<b>order</b>', data: { note: '<script>' } },
    { op: 'signal', id, name: 'paid', data: 900 },
  );
  const step = { call: 'step', name: '<i>charge</i>' };
  await commit(server, {
    values: [
      { ...step, kind: 'failure', index: 1, data: { error: '<u>declined</u>' } },
      { ...step, kind: 'outcome', data: { value: 'receipt-7' } },
      { kind: 'outcome', call: 'wait', name: 'payment', data: { signal: 1 } },
      { kind: 'outcome', call: 'step', name: 'odd', data: null },
    ],
    children: [{ name: 'parcels', workflow: 'ship', data: [1, 2] }],
    suspend: { timers: [{ call: 'sleep', name: 'grace', after_ms: 3_600_000 }] },
  });
  await open(page, server, '#/queues/flows');
  await expect(ui.fact(ui.card(page, 'Runs'), 'Waiting or active')).toHaveText('3');
  await expect(ui.card(page, 'Jobs')).toHaveCount(0);
  await ui.link(page, 'Show the runs').click();
  await ui.link(page, id).click();
  await expect(ui.title(page)).toHaveText(id);
  await expect(ui.rows(ui.card(page, 'Calls'))).toHaveText([
    /^<i>charge<\/i> stepDone2.*<u>declined<\/u>"receipt-7"$/,
    /^payment waitSignalled.*paid$/,
    /^odd stepDone1/,
    /^parcels mapWaiting.*Children: 2\. Ended: 0/,
    /^grace sleepWaiting.*Deadline: in /,
  ]);
  await expect(page.locator('main').locator('img, b, i, u, script')).toHaveCount(0);

  await ui.button(page, 'Signal').click();
  await ui.submit(page, 'Send signal', { Name: 'extra', Data: '{' });
  await expect(page.getByRole('dialog')).toContainText('not JSON');
  await ui.submit(page, 'Send signal', { Data: '9007199254740993' });
  await expect(page.getByRole('dialog')).toContainText('rounds');
  await ui.confirm(page, 'Send signal', { Data: '{"a": 1}' });
  await expect(ui.rows(ui.card(page, 'Signals'))).toHaveText([
    /^paid.*payment900$/,
    /^extra.*Not consumed\{"a":1\}$/,
  ]);
  await expectAccessible(page);
  await page.setViewportSize({ width: 360, height: 800 });
  await expectNoOverflow(page);

  await expect(ui.rows(ui.card(page, 'Children'))).toHaveCount(2);
  await ui.card(page, 'Children').getByRole('link').first().click();
  await expect(ui.fact(page, 'Parent')).toHaveText(id);
});

test('a run shows its round, its undos and why it has failed', async ({ page, server }) => {
  await server.chronos('queue create flows --workflows --partitions 1');
  await request(server, { op: 'start', id: 'r', workflow: 'order' });
  const { receipt } = await commit(server, { restart: { data: 1 } });
  await server.api('POST', 'v1/shares/flows/defer', { receipt });
  const end = { state: 'failed', data: { error: 'no stock' } };
  await commit(server, {
    values: [
      { kind: 'waiting', call: 'step', name: 'undo mail' },
      { kind: 'waiting', call: 'step', name: 'undo charge' },
      { kind: 'outcome', call: 'step', name: 'charge', data: { value: 7 } },
      { kind: 'waiting', call: 'step', name: '~end', data: end },
      { kind: 'outcome', call: 'step', name: 'undo charge', data: { value: null } },
    ],
    end,
  });
  await open(page, server, '#/queues/flows/runs/r');
  await expect(ui.fact(page, 'Round')).toHaveText('1');
  await expect(page.locator('main')).toContainText('The run has failed: no stock');
  await expect(ui.rows(ui.card(page, 'Calls'))).toHaveText([/^charge stepDone1/]);
  await expect(ui.rows(ui.card(page, 'Undos'))).toHaveText([
    /^undo chargeDone1/,
    /^undo mailNot needed0/,
  ]);
  await expectAccessible(page);
});

test('a stalled run is retried, cancelled, terminated and deleted', async ({ page, server }) => {
  await server.chronos('queue create flows --workflows --partitions 1 --attempts 1');
  await request(server, { op: 'start', id: 'r', workflow: 'w' });
  const { receipt } = await receive(server);
  await server.api('POST', 'v1/shares/flows/fail', { receipt, reason: 'a bug' });
  await open(page, server, '#/queues/flows/runs?state=stalled');
  await expect(ui.rows(page)).toHaveText([/^rwStalled.*a bug/]);
  await ui.link(page, 'r').click();
  await ui.button(page, 'Retry').click();
  await expect(page.locator('main')).toContainText('Active');
  await ui.button(page, 'Cancel run').click();
  await ui.confirm(page, 'Cancel run', { Reason: 'not needed' });
  await expect(ui.fact(page, 'Cancellation')).toHaveText('"not needed"');
  await ui.button(page, 'Terminate run').click();
  await ui.confirm(page, 'Terminate run');
  await ui.button(page, 'Delete run').click();
  await ui.confirm(page, 'Delete run');
  await expect(page.locator('main')).toContainText('No run matches');
  await ui.visit(page, '#/queues/flows/runs/r');
  await expect(ui.title(page)).toHaveText('Run not in the queue');
});

test('the list of runs has pages and filters', async ({ page, server }) => {
  await server.chronos('queue create flows --workflows --partitions 2');
  const start = { op: 'start', workflow: 'w' };
  await request(server, ...Array.from({ length: 60 }, (_, i) => ({ ...start, id: `r${i}` })));
  await request(server, { ...start, id: 'later', delay: '1h' });
  await open(page, server, '#/queues/flows/runs');
  await expect(ui.rows(page)).toHaveCount(50);
  await ui.link(page, 'Next page').click();
  await expect(ui.rows(page)).toHaveCount(11);
  await ui.link(page, 'Waiting').click();
  await expect(ui.rows(page)).toHaveText([/^later/]);
  await expectAccessible(page);
  await page.setViewportSize({ width: 360, height: 800 });
  await expectNoOverflow(page);
});
