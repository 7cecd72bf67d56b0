// Finds the parts of a page by their roles and labels, and operates them as a reader does.

import { expect } from '@playwright/test';
import { loaded } from './browser.js';

/** @typedef {import('@playwright/test').Page} Page */
/** @typedef {import('@playwright/test').Locator} Locator */

/** @param {Page | Locator} scope @param {string | RegExp} name */
export const button = (scope, name) => scope.getByRole('button', { name, exact: true });

/** @param {Page | Locator} scope @param {string | RegExp} name */
export const link = (scope, name) => scope.getByRole('link', { name, exact: true });

/** Returns the tab of a queue's jobs in one state. @param {Page} page @param {string} state */
export const tab = (page, state) =>
  link(page.getByRole('navigation', { name: 'State of the jobs' }), new RegExp(`^${state}`));

/** @param {Page} page */
export const title = (page) => page.getByRole('heading', { level: 1 });

/** @param {Page} page @param {string} name */
export function card(page, name) {
  return page.locator('section', { has: page.getByRole('heading', { name, exact: true }) });
}

/** Returns the rows of the tables, without their headings. @param {Page | Locator} scope */
export const rows = (scope) => scope.locator('tbody').getByRole('row');

/** Returns the cells of the row that has a text. @param {Page | Locator} scope @param {string} text */
export const cells = (scope, text) => rows(scope).filter({ hasText: text }).getByRole('cell');

/** Returns the value of a figure or a fact. @param {Page | Locator} scope @param {string} name */
export function fact(scope, name) {
  const term = scope.getByRole('term').filter({ hasText: new RegExp(`^${name}$`) });
  return term.locator('+ dd');
}

/** Returns the report of the last action. @param {Page} page */
export const report = (page) => page.getByRole('status').filter({ has: button(page, 'Dismiss') });

/** Refreshes the page at once, as a return to its tab does. @param {Page} page */
export function refresh(page) {
  return page.evaluate(() => document.dispatchEvent(new Event('visibilitychange')));
}

/**
 * Goes to another page of the open console, which is quicker than loading it afresh.
 * @param {Page} page
 * @param {string} route
 */
export async function visit(page, route) {
  await page.evaluate(
    (route) =>
      new Promise((resolve) => {
        if (location.hash === route) location.hash = `${route}${route.includes('?') ? '&' : '?'}`;
        else location.hash = route;
        addEventListener('hashchange', () => resolve(0), { once: true });
      }),
    route,
  );
  await loaded(page);
}

/**
 * Fills in fields by their labels.
 * @param {Page | Locator} scope
 * @param {Record<string, string | boolean | {option: string}>} fields
 */
export async function fill(scope, fields) {
  for (const [name, value] of Object.entries(fields)) {
    if (typeof value === 'object') {
      await scope.getByRole('combobox', { name, exact: true }).selectOption(value.option);
    } else if (typeof value === 'boolean') {
      await scope.getByRole('checkbox', { name, exact: true }).setChecked(value);
    } else {
      await scope.getByLabel(name, { exact: true }).fill(value);
    }
  }
}

/**
 * Fills in the open dialog, and presses one of its buttons.
 * @param {Page} page
 * @param {string | RegExp} label
 * @param {Parameters<typeof fill>[1]} fields
 */
export async function submit(page, label, fields = {}) {
  await fill(page.getByRole('dialog'), fields);
  await button(page.getByRole('dialog'), label).click();
}

/** Like submit, and waits for the action's success. @param {Parameters<typeof submit>} args */
export async function confirm(...args) {
  await submit(...args);
  await expect(args[0].getByRole('dialog')).toHaveCount(0);
}

/** Returns the error in the open dialog. @param {Page} page */
export const refusal = (page) => page.getByRole('dialog').getByRole('alert');

/** @param {Page} page @param {import('./servers.js').User | null} user */
export async function submitLogin(page, user) {
  await fill(page, { User: user?.name ?? '', Password: user?.password ?? '' });
  await button(page.getByRole('main'), 'Log in').click();
}
