// The search for a schedule ID, and the page with its history.

import { expect, expectAccessible, expectNoOverflow, open, test } from '../support/fixtures.js';
import * as ui from '../support/locators.js';
import { produce } from '../support/seeds.js';

/** @typedef {import('../support/servers.js').Deployment} Deployment */

/**
 * Takes the next job of the queue mails, and fails it with the reason or else completes it.
 * @param {Deployment} server
 * @param {string} [reason]
 */
async function attempt(server, reason) {
  const { jobs } = await server.api('POST', 'v1/shares/mails/receive', { wait: '30s' });
  const route = `v1/shares/mails/${reason ? 'fail' : 'complete'}`;
  await server.api('POST', route, { receipt: jobs[0].receipt, reason });
}

test('the ID alone leads to its history', async ({ page, server }) => {
  /** @param {string} id */
  const lookUp = async (id) => {
    await page.getByRole('search').getByRole('textbox').fill(id);
    await page.keyboard.press('Enter');
    await expect(ui.title(page)).toHaveText(id.trim());
  };
  const main = page.getByRole('main');
  const events = (topic = 'mails') => ui.rows(ui.card(page, `Events in topic ${topic}`));
  const attempts = events().getByRole('listitem');
  await server.chronos('queue create mails --partitions 1 --attempts 3 --backoff 1ms');
  await open(page, server, '#/topics');

  await test.step('a job that was completed after two failures', async () => {
    await produce(server, 'mails', [{ value: 'x', schedule: { id: 'invoice-7', in: '0s' } }]);
    await attempt(server, '<b>busy</b>');
    await attempt(server, 'red\x1b[31m');
    await attempt(server);
    await lookUp(' invoice-7 ');
    await expect(main).toContainText('queue mails was completed after 2 failed attempts.');
    await expect(events()).toHaveText([/Completed.* late.*offset 0/, /Accepted/]);
    await expect(attempts).toHaveText([/red\\x1B\[31m/, /<b>busy<\/b>/]);
    await expectAccessible(page);
    await page.setViewportSize({ width: 360, height: 740 });
    await expectNoOverflow(page);
    await ui.link(page, 'offset 0').click();
    await ui.link(page, 'Show history').click();
    await expect(ui.title(page)).toHaveText('invoice-7');
  });

  await test.step('a dead job and its history link to each other', async () => {
    await produce(server, 'mails', [{ value: 'x', schedule: { id: 'charge-8', in: '0s' } }]);
    for (const reason of ['one', 'two', 'three']) await attempt(server, reason);
    await lookUp('charge-8');
    await expect(attempts).toHaveText([/three/, /two/, /one/]);
    await expect(events().first()).toContainText(/Dead.*Its dead letter is in/);
    await expect(main).toContainText('Last failure in queue mails: three');
    await ui.link(page, 'Open the job').click();
    await ui.link(page, 'Show history').click();
    await expect(main).toContainText('is dead after 3 failed attempts');
  });

  await test.step('an ID can have any characters, and be in several topics', async () => {
    for (const id of ['..', `a/b 'c' "d" (e)#f?g=h&i+j%2F@k:<l>`]) {
      for (const topic of ['offers', 'orders']) {
        await produce(server, topic, [{ value: 'x', schedule: { id, in: '1h' } }]);
      }
      await server.api('POST', 'v1/schedules/cancel', { topic: 'offers', id });
      await lookUp(id);
      await expect(main).toContainText('2 topics have a record with this ID.');
      await expect(events('offers')).toHaveText([/Cancelled/, /Accepted/]);
      await ui.link(page, 'Open the pending record').click();
      await ui.link(page, 'Show history').click();
      await expect(main).toContainText('The record is scheduled');
      await expect(ui.title(page)).toHaveText(id);
    }
  });

  await test.step('an ID that is not UTF-8 is reached by its link', async () => {
    const headers = [
      { name: 'chronos-schedule-id', value_base64: '/wA=' },
      { name: 'chronos-schedule-delay', value: '1h' },
    ];
    await produce(server, 'bytes', [{ value: 'x', headers }]);
    await ui.visit(page, '#/pending?topic=bytes');
    await ui.link(page, '\\xFF\\x00').click();
    await ui.link(page, 'Show history').click();
    await expect(events('bytes')).toHaveText([/Accepted/]);
  });

  await test.step('a recurring record shows its runs, including skipped ones', async () => {
    const schedule = { id: 'report', every: '200ms' };
    await produce(server, 'reports', [{ value: 'x', schedule }]);
    await lookUp('report');
    await expect(main).toContainText(/Run \d+ was appended/);
    await server.api('POST', 'v1/schedules/pause', { topic: 'reports', id: 'report' });
    await expect(main).toContainText('its last run was skipped, because the record was paused');
    await expect(events('reports').first()).toContainText(/Skipped\s*\d+ runs? w/);
  });

  await test.step('a cancellation says what it found', async () => {
    await produce(server, 'mails', [{ value: 'x', schedule: { id: 'backlog-9', in: '0s' } }]);
    await lookUp('backlog-9');
    await expect(main).toContainText('waits for a worker');
    await produce(server, 'mails', [{ schedule: { cancel: 'backlog-9' } }]);
    await expect(main).toContainText('was cancelled while it waited in the backlog.');
    await expect(events().first()).toContainText('and cancelled the job in queue mails.');
  });

  await test.step('an expired record has its expiry time and the cause', async () => {
    const headers = [
      { name: 'chronos-schedule-id', value: 'offer-10' },
      { name: 'chronos-schedule-delay', value: '1s' },
      { name: 'chronos-schedule-expire-ts', value: `${Date.now() + 3000}` },
    ];
    await server.chronos('schedule pause offers');
    await produce(server, 'offers', [{ value: 'x', headers }]);
    await expect.poll(Date.now).toBeGreaterThan(Number(headers[2]?.value));
    await server.chronos('schedule resume offers');
    await lookUp('offer-10');
    await expect(events('offers').first()).toContainText(/Expired.*held up.*Expiry time/);
  });

  await test.step('an unknown ID gets the period that history covers', async () => {
    await lookUp('Invoice-7');
    await expect(main).toContainText(/No record with this ID was found.*is forgotten.*begins/);
    await ui.visit(page, '#/history?id=invoice-7&topic=orders');
    await ui.link(page, 'Search all topics').click();
    await expect(events()).toHaveCount(2);
    await ui.visit(page, '#/history?id=invoice-7&topic=nowhere');
    await expect(main).toContainText(/unknown topic/i);
  });
});

test('the pages of a history reach its first event', async ({ page, server }) => {
  await server.chronos('topic create orders --partitions 1');
  for (let version = 0; version < 120; version++) {
    await produce(server, 'orders', [{ value: `${version}`, schedule: { id: 'busy', in: '1h' } }]);
  }
  const events = ui.rows(ui.card(page, 'Events in topic orders'));
  const [older, newest] = [ui.link(page, 'Older events'), ui.link(page, 'Newest events')];

  await open(page, server, '#/history?id=busy');
  await expect(events).toHaveCount(100);
  await expect(newest).toHaveCount(0);
  await older.click();
  await expect(newest).toBeVisible();
  await expect(events).toHaveCount(100);
  await older.click();
  await expect(events).toHaveCount(39); // The first version has replaced nothing.
  await expect(events.last()).toContainText('Accepted');
  await expect(older).toHaveCount(0);
  await expect(page.getByRole('main')).toContainText('is scheduled, and waits for its due time');
  await expectAccessible(page);
  await newest.click();
  await expect(events).toHaveCount(100);
});

test('Retry all finds the dead jobs of the list', async ({ page, server }) => {
  await server.chronos('queue create mails --partitions 1 --attempts 1');
  for (const id of ['named', 'other']) {
    await produce(server, 'mails', [{ value: 'x', schedule: { id, in: '0s' } }]);
    await attempt(server, 'broken');
  }
  const letters = async () => {
    const { jobs } = await server.api('GET', 'v1/shares/mails/jobs');
    return jobs.filter((/** @type {{dead_letter?: object}} */ job) => job.dead_letter);
  };
  await expect.poll(letters).toHaveLength(2);
  await open(page, server, '#/queues/mails?id=named');
  await ui.button(page, 'Retry all').click();
  await ui.confirm(page, 'Retry 1 job');
  await expect.poll(letters).toHaveLength(1);
  await ui.visit(page, '#/queues/mails?failure=broken');
  await ui.button(page, 'Retry all').click();
  await ui.confirm(page, 'Retry 1 job');
  await expect.poll(letters).toHaveLength(0);
  for (const reason of ['again', 'again']) await attempt(server, reason);
  await expect.poll(letters).toHaveLength(2);
  await ui.visit(page, '#/queues/mails');
  await ui.button(page, 'Retry all').click();
  await ui.confirm(page, /^Redrive/);
  await expect.poll(letters).toHaveLength(0);
});

test('a recurring record shows its last outcome, and each run once', async ({ page, server }) => {
  await server.chronos('queue create mails --partitions 1 --attempts 1');
  await produce(server, 'mails', [
    { value: 'x', schedule: { id: 'digest', every: '24h' } },
    { key: 'nameless', value: 'x', schedule: { every: '24h' } },
  ]);
  const row = (/** @type {string} */ name) => ui.rows(page).filter({ hasText: name });
  await open(page, server, '#/timeline');
  await expect(row('digest')).toContainText('No run yet');
  await expect(row('nameless')).toContainText('Only a record with a schedule ID has a history.');
  for (const reason of [undefined, undefined, 'no such mailbox']) {
    await server.chronos('schedule now --topic mails --id digest');
    await attempt(server, reason);
    await ui.refresh(page);
    await expect(row('digest')).toContainText(reason ? /Dead.*queue mails is dead/ : 'Completed');
  }
  await expectAccessible(page);
  await page.setViewportSize({ width: 360, height: 740 });
  await expectNoOverflow(page);

  await ui.link(row('digest'), 'History').click();
  const earlier = [/Completed.*Run 2/, /Completed.*Run 1/];
  await expect(row('in queue')).toHaveText([/Dead.*Run 3.*no such mailbox/, ...earlier]);
  await expect(page.getByRole('table')).toHaveCount(1);
  await server.chronos('queue retry mails --id digest');
  await attempt(server);
  await expect(row('in queue')).toHaveText([/Completed.*Run 3.*redriven.*mailbox/, ...earlier]);
});

test('a dead job is shown without its events', async ({ page, server }) => {
  await server.chronos('queue create mails --partitions 1 --attempts 1');
  await server.chronos('topic alter mails --config chronos.schedule.history.ms=0');
  await produce(server, 'mails', [{ value: 'x', schedule: { id: 'old', in: '0s' } }]);
  await attempt(server, 'broken');
  await open(page, server, '#/history?id=old');
  await expect(ui.rows(page)).toHaveText([/Dead.*Open the job/]);
});

test('an error stays on its own page', async ({ page, server }) => {
  await server.chronos('queue create mails --partitions 1');
  await produce(server, 'mails', [{ value: 'x' }]);
  await open(page, server, '#/queues/mails');
  await ui.button(page, 'Retry all').click();
  await expect(ui.report(page)).toContainText('No job in these states');
  await ui.visit(page, '#/topics');
  await expect(ui.report(page)).toHaveCount(0);
});
