// What the tests and the screenshots do with a browser.

/** @typedef {import('@playwright/test').BrowserContext} BrowserContext */
/** @typedef {import('@playwright/test').Page} Page */

/** Playwright drives the distribution's Chromium, and downloads no browser. */
export const launchOptions = {
  executablePath: process.env.CHRONOS_TEST_CHROMIUM || '/usr/bin/chromium',
};

/** Waits until the page has finished loading. @param {Page} page */
export async function loaded(page) {
  await page.locator('main:not([aria-busy="true"])').waitFor({ state: 'attached' });
}

/**
 * Loads a page of the console afresh, even if only the route differs from the current URL.
 * @param {Page} page
 * @param {{url: string}} site a deployment, a broker or a proxy
 * @param {string} route
 */
export async function open(page, site, route = '#/') {
  if (page.url().startsWith(site.url)) await page.goto('about:blank');
  await page.goto(site.url + route);
  await loaded(page);
}

/**
 * Gives the browser a session without the login form.
 * @param {Page} page
 * @param {{url: string}} site
 * @param {import('./servers.js').User | null} user
 */
export async function logIn(page, site, user) {
  const credentials = Buffer.from(`${user?.name}:${user?.password}`).toString('base64');
  await page.request.post(`${site.url}v1/session`, {
    headers: { Authorization: `Basic ${credentials}` },
    failOnStatusCode: true,
  });
}

/** Collects what no page may do: throw, violate the CSP, or request anything but its own routes. */
export class Watch {
  /** @type {string[]} */
  problems = [];
  /** @type {string[]} the URLs of the consoles that the browser may open */
  sites = [];
  /** @type {string[]} the URLs of the identity providers to which the browser may go */
  providers = [];

  /** @param {BrowserContext} context */
  async attach(context) {
    context.on('weberror', (event) => this.problems.push(`page error: ${event.error().stack}`));
    context.on('request', (request) => {
      if (!this.#allows(request.url())) this.problems.push(`stray request: ${request.url()}`);
    });
    await context.exposeFunction('reportViolation', (/** @type {string} */ what) => {
      this.problems.push(`CSP violation: ${what}`);
    });
    await context.addInitScript(() => {
      addEventListener('securitypolicyviolation', (e) => {
        const what = `${e.violatedDirective} ${e.blockedURI} at ${e.sourceFile}:${e.lineNumber}`;
        Reflect.get(window, 'reportViolation')(what);
      });
    });
  }

  /** @param {string} url */
  #allows(url) {
    const ownRoute = /^($|[?#]|v1\/|console\/)/;
    return (
      url.startsWith('blob:') || // a download of bytes that the page already has
      this.providers.some((provider) => url.startsWith(provider)) ||
      this.sites.some((site) => url.startsWith(site) && ownRoute.test(url.slice(site.length)))
    );
  }
}

/**
 * Returns by how many pixels the page is wider than the window.
 * @param {Page} page
 */
export function overflow(page) {
  return page.evaluate(() => {
    const { scrollWidth, clientWidth } = document.documentElement;
    return Math.max(0, scrollWidth - clientWidth, document.body.scrollWidth - clientWidth);
  });
}
