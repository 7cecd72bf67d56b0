import { expect, open, test } from '../support/fixtures.js';
import * as s from '../support/schedules.js';

const { fact, link } = s;

test('the overview goes from its first command to figures and charts', async ({ page, server }) => {
  await open(page, server);
  await expect(page).toHaveTitle('Overview · ChronosDB');
  await expect(fact(page, 'Pending records')).toHaveText('0 in 0 topics');
  await expect(fact(page, 'Lateness')).toHaveText('– no deliveries in 10 s');
  await expect(page.getByRole('main')).not.toContainText(/NaN|undefined|Infinity/);

  const command = await page.getByText('echo hello | chronos').innerText();
  await server.chronos(command.replace('echo hello | chronos ', ''), 'hello');
  await s.produce(
    server,
    'orders',
    s.times(1200, (i) => s.dueAt(`order-${i}`, s.noon)),
  );
  await server.api('POST', 'v1/topics/orders/pause');
  // Nothing prompts this refresh.
  await expect(fact(page, 'Pending records')).toHaveText('1,201 in 2 topics');
  await expect(s.rows(page)).toHaveText([/orders\s*1,200\s*Paused/, /demo\s*1\s*in \d+ min/]);

  const traffic = page.getByRole('img', { name: 'Records per second' });
  const lateness = page.getByRole('img', { name: 'Lateness of deliveries' });
  await expect(async () => {
    const records = s.times(100, () => ({ value: 'soon', schedule: { in: '20ms' } }));
    await s.produce(server, 'mails', records);
    await s.refresh(page);
    expect(await fact(page, 'Delivered').innerText()).toMatch(/^[\d.K]*[1-9][\d.K]*\/s/);
    expect(await fact(page, 'Lateness').innerText()).toMatch(/\d m?s\s+99th percentile/);
  }).toPass({ intervals: [250] });
  await expect(traffic).toHaveAccessibleName(/Produced [1-9].*, Delivered when due [1-9]/);
  await expect(lateness).toHaveAccessibleName(/Median [\d.]+ m?s, 99th percentile [\d.]+ m?s/);
  await traffic.hover();
  await expect(traffic).toContainText(/\d\d:\d\d:\d\d\s*Produced/);
  await s.title(page).hover();
  await expect(traffic).toBeEmpty();

  await s.follow(link(page, 'demo'));
  await expect(s.rows(page)).toHaveCount(1);
  expect(s.queryOf(page)).toEqual({ topic: 'demo' });
});

test('the overview shows the age of the last backup', async ({ page, server }) => {
  await open(page, server);
  await expect(fact(page, 'Last backup')).toHaveText(/^None/);
  const takenAt = Date.now() - 3 * 3_600_000;
  await server.api('PUT', 'v1/backup/last', { id: 'first', taken_at_ms: takenAt });
  await page.reload();
  await expect(fact(page, 'Last backup')).toHaveText(/^3 h.* ago/);
});

test('a limit that is reached shows its remedy until it is lifted', async ({ page, deploy }) => {
  const server = await deploy({ flags: ['--max-partitions=20'] });
  await server.chronos('topic create wide --partitions 20');
  await open(page, server);
  const remedy = 'What to do: delete unused topics, or raise --max-partitions';
  const limit = page.getByRole('listitem').filter({ hasText: /^Partitions/ });
  const condition = page.getByText(/20 of .*partitions exist/);
  await expect(page.getByText('Needs attention')).toBeVisible();
  await expect(condition.locator('../..')).toContainText(remedy);
  await expect(limit).toContainText('20 of 20');
  await expect(limit).toContainText(remedy);

  await server.api('DELETE', 'v1/topics/wide');
  await expect(condition).toBeHidden();
  await expect(page.getByText(remedy)).toBeHidden();
});
