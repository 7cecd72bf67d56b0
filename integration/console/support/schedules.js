// What the specs of the pending records share: records on the server, and parts of the pages.

import { loaded } from './browser.js';

/** @typedef {import('@playwright/test').Page} Page */
/** @typedef {import('./servers.js').Deployment} Deployment */
/** @typedef {import('chronos-api').components['schemas']} Schemas */

export const second = 1000;
export const minute = 60 * second;
export const hour = 60 * minute;
export const day = 24 * hour;

/** No test lasts long enough for a record of this year to become due. */
export const year = new Date().getUTCFullYear() + 2;

/** 12:00 on 15 January in the browser's zone. */
export const noon = Date.UTC(year, 0, 15, 11);

/** The most records that one request produces or lists. */
const batchMax = 1000;

/**
 * @template T
 * @param {number} length
 * @param {(index: number) => T} make
 */
export const times = (length, make) => Array.from({ length }, (_, i) => make(i));

/**
 * Returns a record whose value is its schedule ID.
 * @param {string} id
 * @param {number} due
 * @param {string} [key]
 */
export const dueAt = (id, due, key) => ({ key, value: id, schedule: { id, due } });

/**
 * @param {Deployment} server
 * @param {string} topic
 * @param {object[]} records
 */
export async function produce(server, topic, records) {
  for (let i = 0; i < records.length; i += batchMax) {
    const batch = records.slice(i, i + batchMax);
    await server.api('POST', `v1/topics/${topic}/records`, { records: batch });
  }
}

/**
 * Returns all pending records of a topic, the earliest first.
 * @param {Deployment} server
 * @param {string} topic
 */
export async function pending(server, topic) {
  /** @type {Schemas['Schedule'][]} */
  const all = [];
  for (let cursor = ''; ;) {
    const query = `topic=${topic}&order=due&limit=${batchMax}${cursor && `&cursor=${cursor}`}`;
    const page = await server.api('GET', `v1/schedules?${query}`);
    all.push(...page.schedules);
    if (!page.next_cursor) return all;
    cursor = page.next_cursor;
  }
}

/**
 * Returns the values that a consumer of the topic reads.
 * @param {Deployment} server
 * @param {string} topic
 */
export async function delivered(server, topic) {
  return (await server.chronos(`consume ${topic} --until end`)).split('\n').filter(Boolean);
}

/**
 * Returns a record's path in the API, after v1/schedules/, and in the console, after #/pending/.
 * @param {Schemas['Schedule']} record
 */
export const pathOf = ({ topic, partition, position }) => `${topic}/${partition}/${position}`;

/** @typedef {Page | import('@playwright/test').Locator} Scope */

/** @type {(scope: Scope, name: string) => import('@playwright/test').Locator} */
export const button = (scope, name) => scope.getByRole('button', { name, exact: true });

/** @type {typeof button} */
export const link = (scope, name) => scope.getByRole('link', { name, exact: true });

/** @param {Page} page */
export const title = (page) => page.getByRole('heading', { level: 1 });

/** Returns the report of the last action. @param {Page} page */
export const report = (page) => page.getByRole('status').filter({ has: button(page, 'Dismiss') });

/** Returns the rows of the page's table, without its head. @param {Page} page */
export const rows = (page) => page.getByRole('row').filter({ has: page.getByRole('cell') });

/**
 * Returns the value that a term of a description list has.
 * @param {Scope} scope
 * @param {string} term
 */
export function fact(scope, term) {
  const name = new RegExp(`^${term}$`);
  return scope.getByRole('term').filter({ hasText: name }).locator('+ dd');
}

/** Returns the query in the URL's fragment. @param {Page} page */
export const queryOf = (page) => Object.fromEntries(new URLSearchParams(page.url().split('?')[1]));

/** Starts the periodic refresh at once, as the return to a hidden tab does. @param {Page} page */
export async function refresh(page) {
  await page.evaluate(() => document.dispatchEvent(new Event('visibilitychange')));
}

/**
 * Runs an action that changes the URL, and waits until the console shows the new page.
 * @param {Page} page
 * @param {() => Promise<unknown>} action
 */
export async function navigate(page, action) {
  const change = await page.evaluateHandle(() => ({
    done: new Promise((resolve) =>
      addEventListener('hashchange', () => resolve(0), { once: true }),
    ),
  }));
  await action();
  await change.evaluate(({ done }) => done);
  await loaded(page);
}

/**
 * Clicks a link or a button that leads to another URL.
 * @param {import('@playwright/test').Locator} control
 */
export const follow = (control) => navigate(control.page(), () => control.click());

/**
 * Changes the URL's fragment, as a reader does in the address bar.
 * @param {Page} page
 * @param {string} route
 */
export const visit = (page, route) =>
  navigate(page, () => page.evaluate((hash) => (location.hash = hash), route));

/**
 * Holds back the page's requests that match a pattern.
 * @param {Page} page
 * @param {RegExp} pattern
 */
export async function hold(page, pattern) {
  let [arrive, release] = [() => {}, () => {}];
  const arrived = new Promise((resolve) => (arrive = () => resolve(0)));
  const released = new Promise((resolve) => (release = () => resolve(0)));
  await page.route(pattern, async (route) => {
    arrive();
    await released;
    await route.continue();
  });
  return { arrived, release };
}
