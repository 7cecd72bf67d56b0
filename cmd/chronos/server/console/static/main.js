// Loads the page that the URL names, refreshes it, and recovers when the server has been away.

import { Problem, getSession, messageOf } from './lib/api.js';
import { closeDialogs, dismissFailure, dismissToast, ignoreSecondClick } from './lib/dialog.js';
import { find, h, patch } from './lib/dom.js';
import { current, href, refresh, refreshEvent } from './lib/location.js';
import { finishLogin } from './lib/oidc.js';
import { live, never, relaxed } from './lib/page.js';
import { printable } from './lib/text.js';
import { dateTime, now } from './lib/time.js';
import { button, linkButton, message, notice, row } from './lib/widgets.js';
import { loginPage } from './pages/login.js';
import { resolve } from './routes.js';
import { closeMenu, layOut, showSidebar } from './shell.js';

/** @typedef {import('./lib/page.js').View} View */
/** @typedef {import('./lib/page.js').Context} Context */

/**
 * The wait for a refresh is at least this many times as long as the last refresh took, up to a
 * limit. An open search thereby takes under 2 % of a core.
 */
const slowness = {
  page: { factor: 5, waitMsMax: 30_000 },
  search: { factor: 60, waitMsMax: 300_000 },
};

/** A page that waits longer for its refresh says how old it is. */
const currentMsMax = 15_000;

const main = find('main');

/** Identifies the reader's stay at the current URL. */
let visit = {};
/** Counts the loads, so that a slow one cannot overwrite a later one. */
let loads = 0;
let timer = 0;
/** When the page must be loaded again, by performance.now(). */
let refreshAt = 0;
/** @type {string | undefined} */
let principal;
/**
 * What the main element shows. The identity changes with the path, the user and the kind of view.
 * @type {{visit: object, identity: string, cursor: string, at: number, refreshMs: number} | undefined}
 */
let shown;

/**
 * @param {View} view
 * @param {string} identity
 */
function show(view, identity) {
  const isNewPage = shown?.identity !== identity;
  const { cursor = '' } = current().query;
  if (isNewPage) main.replaceChildren();
  patch(main, layOut(view));
  document.title = `${printable(view.title, 60)} · ChronosDB`;
  if (isNewPage && shown) {
    window.scrollTo(0, 0);
    find('h1').focus({ preventScroll: true });
  } else if (shown?.visit !== visit) {
    // The filters must show the new URL's values, not what the reader typed for the old one.
    main.querySelectorAll('form').forEach((form) => form.matches('.filters') && form.reset());
    // The reader has turned the page at the end of a list, and continues at its start.
    const list = cursor !== shown?.cursor && main.querySelector('.pager')?.parentElement;
    if (list && list.getBoundingClientRect().top < 0) list.scrollIntoView();
  }
  shown = { visit, identity, cursor, at: now(), refreshMs: view.refreshMs };
}

/**
 * Forgets what the previous user has seen, if the user has changed.
 * @param {Context['session']} session
 */
function noteUser(session) {
  if (principal !== undefined && principal !== session.principal) {
    visit = {};
    closeDialogs();
    dismissToast();
  }
  principal = session.principal;
}

/**
 * Returns the view for a request that the server has refused.
 * @param {unknown} error
 * @returns {View}
 */
function failureView(error) {
  const status = error instanceof Problem ? error.status : 0;
  const title = { 403: 'Not allowed', 404: 'Not found' }[status] ?? 'This page cannot be shown';
  const { segments, query } = current();
  const ways = row(
    Object.keys(query).length > 0 && linkButton('Clear the filters', href(segments)),
    linkButton('Go to the overview', '#/'),
  );
  const body = h('div', { class: 'card' }, message(printable(messageOf(error), 1000)), ways);
  return { title, body, refreshMs: relaxed };
}

/** @param {unknown} error */
function isTemporary(error) {
  return error instanceof Problem && [0, 429, 503, 504].includes(error.status);
}

/**
 * Returns the current page's view and its kind. It throws only temporary errors.
 * @param {Context['session']} session
 * @returns {Promise<[View, string]>}
 */
async function viewOf(session) {
  const { segments, query } = current();
  const { page, params } = resolve(segments);
  const context = { params, query, session, visit };
  try {
    return [await page(context), 'page'];
  } catch (error) {
    if (isTemporary(error)) throw error;
    if (!(error instanceof Problem)) reportError(error);
    const needsLogin = error instanceof Problem && error.status === 401;
    return needsLogin ? [await loginPage(context), 'login'] : [failureView(error), 'failure'];
  }
}

/** @param {unknown} [error] */
function showConnection(error) {
  const isAway = error instanceof Problem && error.status === 0;
  const cause = isAway ? 'The server cannot be reached.' : printable(messageOf(error), 500);
  const text = [h('strong', {}, cause), ' The console keeps trying, and continues by itself.'];
  patch(find('#connection'), error !== undefined && notice('bad', 'connection', text));
}

/** @param {Context['session']} session */
function showRestore({ unfinished_restore: isHeld = false }) {
  const text = [
    h('strong', {}, 'Scheduled deliveries and retention are held after a restore.'),
    ' To resume them, run ',
    h('code', {}, 'chronos restore finish'),
    '.',
  ];
  patch(find('#restore'), isHeld && notice('warn', 'restore', text));
}

/** @param {boolean} isOld */
function showAge(isOld) {
  const text = shown && `This page shows the state of ${dateTime(shown.at)}.`;
  const isShown = isOld && shown?.refreshMs !== never;
  patch(
    find('#age'),
    isShown && notice('warn', 'age', row(text, button('Refresh', refresh, 'small'))),
  );
}

/**
 * @param {View} view
 * @param {number} tookMs
 */
function waitOf({ refreshMs, isSearch }, tookMs) {
  const { factor, waitMsMax } = isSearch ? slowness.search : slowness.page;
  return Math.max(refreshMs, Math.min(waitMsMax, factor * tookMs));
}

/**
 * Loads the current page, and plans the next load.
 * @param {boolean} isPeriodic
 */
async function load(isPeriodic) {
  clearTimeout(timer);
  const number = ++loads;
  let waitMs = live;
  if (!isPeriodic) refreshAt = 0;
  try {
    // This request also notices a lost server or an ended session between two refreshes.
    const session = await getSession();
    if (number !== loads) return;
    noteUser(session);
    showRestore(session);
    const start = performance.now();
    if (start >= refreshAt || shown?.visit !== visit) {
      showSidebar(session);
      const [view, kind] = await viewOf(session);
      if (number !== loads) return;
      const ageMs = waitOf(view, performance.now() - start);
      refreshAt = performance.now() + ageMs;
      show(view, `${principal} ${current().path} ${kind}`);
      showAge(ageMs > currentMsMax);
    }
    showConnection();
    waitMs = Math.min(relaxed, refreshAt - performance.now());
  } catch (error) {
    if (number !== loads) return;
    if (!(error instanceof Problem)) reportError(error);
    refreshAt = 0;
    showConnection(error);
    if (shown?.visit !== visit)
      show({ title: 'Waiting for the server', body: [], refreshMs: never }, '');
    showAge(true);
  }
  main.ariaBusy = null;
  if (!document.hidden) timer = window.setTimeout(() => load(true), waitMs);
}

window.addEventListener('hashchange', () => {
  visit = {};
  main.ariaBusy = 'true';
  closeDialogs();
  dismissFailure();
  closeMenu();
  load(false);
});
window.addEventListener(refreshEvent, () => load(false));
document.addEventListener('click', ignoreSecondClick, { capture: true });
document.addEventListener(
  'visibilitychange',
  () => document.hidden || load(shown?.refreshMs === never),
);

showSidebar(undefined);
finishLogin().then(() => load(false));
