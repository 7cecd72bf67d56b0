import { expect, open, test } from '../support/fixtures.js';
import * as s from '../support/schedules.js';

const { button, day, follow, hour, link, minute, noon, queryOf, second, year } = s;

/** @typedef {import('@playwright/test').Page} Page */

/** @param {Page} page */
const chart = (page) => page.getByRole('slider', { name: 'Pending records by due time' });

/**
 * Moves the pointer to a fraction of the chart's width.
 * @param {Page} page
 * @param {number} fraction
 */
async function pointAt(page, fraction) {
  const box = await chart(page).boundingBox();
  if (!box) throw new Error('the chart is not visible');
  await page.mouse.move(box.x + fraction * box.width, box.y + box.height / 2);
}

/** @type {(from: number, to: number) => {from: string, to: string}} */
const range = (from, to) => ({ from: String(from), to: String(to) });

test('the timeline is explored with the pointer and the keyboard', async ({ page, server }) => {
  // The chart has 60 bars of a minute. A record at the edge of two bars belongs to the later one.
  const edge = noon + 20 * minute;
  await s.produce(server, 'orders', [
    s.dueAt('before', noon - 1),
    s.dueAt('first', edge),
    s.dueAt('last', edge + minute - 1),
    s.dueAt('next', edge + minute),
    s.dueAt('after', noon + hour),
  ]);
  await s.produce(server, 'mails', [s.dueAt('mail', edge + second)]);
  await open(page, server, `#/timeline?from=${noon}&to=${noon + hour}`);
  await expect(link(page, '4 records')).toBeVisible();

  await test.step('a click lists exactly the records of a bar', async () => {
    await pointAt(page, 20.5 / 60);
    await expect(chart(page)).toContainText(/12:20:00 to .*12:21:00\s*orders\s*2\s*mails\s*1/);
    await s.navigate(page, () => page.mouse.down().then(() => page.mouse.up()));
    await expect(s.rows(page)).toHaveText([/^first/, /^mail/, /^last/]);
    await s.navigate(page, () => page.goBack());
    for (const [name, record] of Object.entries({ '1 earlier': /^before/, '1 later': /^after/ })) {
      await follow(link(page, name));
      await expect(s.rows(page)).toHaveText([record]);
      await s.navigate(page, () => page.goBack());
    }
  });

  await test.step('a drag zooms in, also leftwards, past the edge and across a refresh', async () => {
    await pointAt(page, 20.5 / 60);
    await page.mouse.down();
    await pointAt(page, -0.02);
    await s.produce(server, 'mails', [s.dueAt('late', noon + 59 * minute)]);
    await s.refresh(page);
    await expect(link(page, '5 records')).toBeVisible();
    await s.navigate(page, () => page.mouse.up());
    expect(queryOf(page)).toEqual(range(noon, edge + minute));
    await expect(link(page, '3 records')).toBeVisible();
    await s.navigate(page, () => page.goBack());
  });

  await test.step('the keyboard reads, zooms and lists', async () => {
    const spoken = (/** @type {RegExp} */ text) =>
      expect(chart(page)).toHaveAttribute('aria-valuetext', text);
    await chart(page).press('End');
    await page.keyboard.press('ArrowRight');
    await spoken(/12:59:00 to .*13:00:00: 1 record$/);
    await s.produce(server, 'mails', [s.dueAt('later', noon + 59 * minute + 59 * second)]);
    await s.refresh(page);
    await spoken(/12:59:00 to .*13:00:00: 2 records$/);
    await s.navigate(page, () => page.keyboard.press('+'));
    expect(queryOf(page)).toEqual(range(noon + 59 * minute, noon + hour));
    await expect(chart(page)).toBeFocused();
    await spoken(/12:59:59 to .*13:00:00: 1 record$/);
    await page.keyboard.press('Home');
    await spoken(/12:59:00 to .*12:59:01: 1 record$/);
    await s.navigate(page, () => page.keyboard.press('Enter'));
    await expect(s.rows(page)).toHaveText([/^late(?!r)/]);
  });

  await test.step('the legend and the buttons keep the rest of the state', async () => {
    await s.visit(page, `#/timeline?from=${noon}&to=${noon + hour}`);
    await follow(link(page, 'mails'));
    await expect(page.getByLabel('Topic', { exact: true })).toHaveValue('mails');
    await expect(link(page, '3 records')).toBeVisible();
    const moves = {
      Later: [30, 90],
      'Zoom out': [0, 120],
      Earlier: [-60, 60],
      'Zoom in': [-30, 30],
    };
    for (const [name, [from, to]] of Object.entries(moves)) {
      await follow(link(page, name));
      const expected = range(noon + from * minute, noon + to * minute);
      expect(queryOf(page)).toEqual({ ...expected, topic: 'mails' });
    }
  });
});

test('the timeline reaches from a second to millennia', async ({ page, server }) => {
  await open(page, server, '#/timeline');
  await expect(page.getByText('No records are pending.')).toBeVisible();
  const command = await page.getByText('chronos schedule put').innerText();
  const words = command.match(/'[^']*'|\S+/g) ?? [];
  await server.chronos(words.slice(1).map((word) => word.replaceAll("'", '')));
  await s.refresh(page);
  await expect(s.rows(page)).toHaveText([/^daily reports\s*30 9 \* \* MON-FRI UTC/]);

  const delays = ['30m', '12h', '4d', '20d', '200d', '3000d'];
  const records = delays.map((delay) => ({ value: delay, schedule: { in: delay } }));
  await s.produce(server, 'orders', records);
  await page.getByLabel('Topic', { exact: true }).fill(' orders ');
  await follow(button(page, 'Filter'));
  await expect(page.getByText('No record repeats.')).toBeVisible();
  for (const [i, name] of ['Minute', 'Hour', 'Day', 'Week', 'Month', 'Year', 'All'].entries()) {
    await follow(link(page, name));
    await expect(link(page, `${i} record${i === 1 ? '' : 's'}`)).toBeVisible();
    if (name !== 'All') await expect(link(page, name)).toHaveAttribute('aria-current', 'true');
  }

  const end = Date.UTC(10000, 0) - 1;
  const extremes = [range(0, 9e15), range(0, 1), range(end - day, end), range(9e15, 9e15)];
  for (const extreme of [...extremes, range(noon, noon + 1), range(noon, noon - day)]) {
    await s.visit(page, `#/timeline?topic=orders&${new URLSearchParams(extreme)}`);
    await expect(chart(page), JSON.stringify(extreme)).toBeVisible();
    await expect(page.getByRole('main')).not.toContainText(/NaN|undefined|Invalid/);
    await follow(page.getByRole('link', { name: /^\d records?$/ }));
    await expect(s.title(page)).toHaveText('Pending records');
    await expect(page.getByRole('heading', { name: 'Earliest first' })).toBeVisible();
  }

  await test.step('a mistyped topic can be corrected', async () => {
    await s.visit(page, '#/timeline?topic=odrers');
    await expect(page.getByText('Unknown topic: "odrers"')).toBeVisible();
    await page.getByLabel('Topic', { exact: true }).fill('orders');
    await follow(button(page, 'Filter'));
    await expect(chart(page)).toBeVisible();
  });

  await test.step('recurring records are paged, and show their next runs', async () => {
    const daily = (/** @type {number} */ i) => ({
      value: 'go',
      schedule: { id: `job-${i}`, due: noon + i, every: '24h', count: i === 0 ? 1 : 9 },
    });
    await s.produce(server, 'jobs', s.times(21, daily));
    await s.visit(page, '#/timeline?topic=jobs');
    await expect(s.rows(page)).toHaveCount(20);
    await expect(page.getByText('shows only the next run of a recurring record')).toBeVisible();
    await expect(s.rows(page).first()).toContainText('This is the last run.');
    await follow(link(page, 'Next page'));
    const runs = [15, 16, 17, 18, 19].map((date) => `${date} Jan ${year} 12:00(:00)?`).join('.*');
    await expect(s.rows(page)).toHaveText([new RegExp(`^job-20.*every 1 d.*${runs}$`)]);
  });
});
