// Draws what surrounds the pages: the navigation, the reader's settings and a page's heading.

import { getSession, remove } from './lib/api.js';
import { act } from './lib/dialog.js';
import { find, h, patch } from './lib/dom.js';
import { field, select } from './lib/forms.js';
import { icon } from './lib/icons.js';
import { current, go, href, refresh } from './lib/location.js';
import { preference, setPreference } from './lib/preferences.js';
import { userText } from './lib/text.js';
import { browserZone, zone, zones } from './lib/time.js';
import { button, link, linkButton, row } from './lib/widgets.js';
import { historySearch } from './pages/history_links.js';

/** @typedef {import('./lib/api.js').Schemas['Session']} Session */

export const anonymous = 'User:ANONYMOUS';

/** @type {[path: string, label: string, icon: import('./lib/icons.js').IconName, needs?: string][]} */
const sections = [
  ['', 'Overview', 'overview'],
  ['timeline', 'Timeline', 'timeline'],
  ['pending', 'Pending records', 'clock'],
  ['history', 'History', 'search'],
  ['queues', 'Queues', 'queue'],
  ['topics', 'Topics', 'topic'],
  ['groups', 'Consumer groups', 'group'],
  ['cluster', 'Cluster', 'cluster', 'Describe'],
  ['security', 'Security', 'shield', 'Describe'],
];

/** Whether the navigation is unfolded on a narrow screen. */
let isMenuOpen = false;

export function closeMenu() {
  isMenuOpen = false;
}

/** @param {Session | undefined} session */
function account(session) {
  if (!session?.login) return false;
  if (session.principal === anonymous) return linkButton('Log in', href(['login']), 'small');
  const user = session.principal.replace(/^User:/, '');
  const logOut = act(async () => {
    await remove('/v1/session');
    const { principal } = await getSession();
    if (principal === session.principal) {
      throw new Error(
        `a client certificate or a proxy still logs you in as ${user}; close the browser`,
      );
    }
    go(href(['login']));
  });
  const name = userText(user, 40);
  return h('div', { class: 'account' }, name, button('Log out', logOut, 'small'));
}

/**
 * @param {'theme' | 'zone'} name
 * @param {Session | undefined} session
 */
function choosing(name, session) {
  return (/** @type {Event} */ event) => {
    const { value } = /** @type {HTMLSelectElement} */ (event.currentTarget);
    setPreference(name, value === browserZone ? '' : value);
    showSidebar(session);
    refresh();
  };
}

/** @param {Session | undefined} session is undefined until the server has responded */
export function showSidebar(session) {
  document.documentElement.dataset['theme'] = preference('theme');
  const section = current().segments[0] ?? '';
  const links = sections
    .filter(([, , , needs]) => !needs || session?.cluster_operations.includes(needs))
    .map(([path, label, name]) =>
      h('a', { href: `#/${path}`, 'aria-current': path === section && 'page' }, icon(name), label),
    );
  const toggle = () => {
    isMenuOpen = !isMenuOpen;
    showSidebar(session);
  };
  /** @type {[string, string][]} */
  const themes = [
    ['', 'Automatic'],
    ['light', 'Light'],
    ['dark', 'Dark'],
  ];
  const settings = h(
    'div',
    { class: 'settings' },
    field('Time zone', select('zone', zones, zone(), { onchange: choosing('zone', session) })),
    field(
      'Theme',
      select('theme', themes, preference('theme'), { onchange: choosing('theme', session) }),
    ),
    account(session),
  );
  const logo = h('img', { src: 'console/icon.svg', alt: '', width: 28, height: 28 });
  const menu = { class: 'button menu', 'aria-expanded': String(isMenuOpen), onclick: toggle };
  patch(find('#sidebar'), [
    h('button', { class: 'button skip', onclick: () => find('h1').focus() }, 'Skip to content'),
    h('a', { class: 'brand', href: '#/' }, logo, 'ChronosDB'),
    historySearch(),
    h('button', menu, icon('menu'), 'Menu'),
    h('div', { class: 'drawer' }, h('nav', { 'aria-label': 'Main' }, links), settings),
  ]);
}

/**
 * Returns the content of the main element.
 * @param {import('./lib/page.js').View} view
 */
export function layOut({ title, parents, badges, summary, actions, body }) {
  const trail = parents?.map(([label, to]) => [link(to, userText(label, 60)), icon('right')]);
  const heading = h(
    'div',
    { class: 'page-title' },
    trail && h('nav', { class: 'trail', 'aria-label': 'Parent pages' }, trail),
    row(h('h1', { tabindex: -1 }, userText(title)), badges),
    summary && h('p', { class: 'muted' }, summary),
  );
  return [
    h('div', { class: 'page-head', 'data-key': 'head' }, heading, row(actions)),
    body,
    h('footer', { 'data-key': 'zone' }, `Times are in ${zone()}.`),
  ];
}
