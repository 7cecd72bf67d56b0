// The users who log in with a password.

import { get, pageSize, post, remove } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { field, input, searchFilter } from '../lib/forms.js';
import { icon } from '../lib/icons.js';
import { amount } from '../lib/known.js';
import { href } from '../lib/location.js';
import { relaxed } from '../lib/page.js';
import { FieldError } from '../lib/submit.js';
import { printable, userText } from '../lib/text.js';
import * as ui from '../lib/widgets.js';
import { withoutAuthorization } from './login.js';

/** @typedef {import('../lib/api.js').Schemas['Session']} Session */

/** @param {Session} session */
export const isAdministrator = (session) => session.cluster_operations.includes('Alter');

/**
 * Returns the top of both security pages.
 * @param {Session} session
 * @param {'users' | 'acls'} tab
 */
export function securityHead({ authorization }, tab) {
  const audit =
    'Authorization is in audit mode. The server logs what the ACLs would deny, and allows it.' +
    ' Changes of users and ACLs still need Alter on the cluster.';
  return [
    authorization === 'audit' && ui.notice('warn', 'mode', audit),
    ui.choice(
      'Parts of security',
      [
        ['Users', href(['security']), tab === 'users'],
        ['ACLs', href(['security', 'acls']), tab === 'acls'],
      ],
      'tabs',
    ),
  ];
}

/**
 * @param {string} [existing] the user whose password changes, or undefined for a new user
 * @returns {import('../lib/dialog.js').Dialog}
 */
function setPassword(existing) {
  const secret = { type: 'password', required: true, autocomplete: 'new-password' };
  return {
    title:
      existing === undefined ? 'Add a user' : `Change the password of ${printable(existing, 40)}`,
    body: [
      existing === undefined &&
        field(
          'User',
          input('user', { required: true }),
          'A new user may do nothing until an ACL allows it.',
        ),
      field('Password', input('password', secret)),
      field('Repeat the password', input('repeated', secret)),
    ],
    confirm: existing === undefined ? 'Add user' : 'Change password',
    async run(values) {
      // The server takes User:NAME for NAME, so the check below must do the same.
      const user =
        existing ??
        values('user')
          .trim()
          .replace(/^User:/i, '');
      const password = values('password');
      if (password !== values('repeated'))
        throw new FieldError('repeated', 'the two passwords are different');
      if (existing === undefined) {
        // The request would replace the password of an existing user without a word.
        const { users } = await get('/v1/users', { search: user, limit: 1000 });
        if (users.some((one) => one.user === user))
          throw new FieldError('user', 'this user exists already');
      }
      const { created } = await post('/v1/users', {}, { user, password });
      return created ? `Added ${user}.` : `Changed the password of ${user}.`;
    },
  };
}

/** @param {string} user */
async function deleteUser(user) {
  const principal = `User:${user}`;
  const { acls, next_cursor: more } = await get('/v1/acls', { search: principal, limit: 1000 });
  const own = acls.filter((acl) => acl.principal === principal && acl.permission === 'Allow');
  const lost = amount(own.length, more ? 'at least' : 'exactly', 'Allow ACL');
  return {
    title: `Delete ${printable(user, 40)}?`,
    body: h(
      'p',
      {},
      `The user can no longer log in with a password, and loses ${lost}.`,
      ' Records that the user has scheduled are still delivered, and recurring ones continue.',
    ),
    confirm: 'Delete user',
    danger: true,
    async run() {
      await remove('/v1/users/{user}', { user });
      return `Deleted ${user}.`;
    },
  };
}

/** @type {import('../lib/page.js').Page} */
export async function usersPage({ query: { search, cursor }, session }) {
  if (session.authorization === 'off') return withoutAuthorization('Security');
  const page = await get('/v1/users', { search, cursor, limit: pageSize });
  const buttons = (/** @type {{user: string}} */ { user }) =>
    ui.row(
      ui.button(
        'Change password',
        act(() => setPassword(user)),
        'small',
        `Change password of ${printable(user)}`,
      ),
      ui.button(
        'Delete',
        act(() => deleteUser(user)),
        'small danger',
        `Delete ${printable(user)}`,
      ),
    );
  const list = ui.table(page.users, (u) => u.user, [
    ['User', (u) => ui.row(userText(u.user), u.super_user && ui.badge('Super user', 'info'))],
    ['Mechanisms', (u) => u.mechanisms.join(', ')],
    [
      'Permissions',
      (u) => ui.link(href(['security', 'acls'], { search: `User:${u.user}` }), 'Show ACLs'),
    ],
    isAdministrator(session) && ['Actions', buttons, 'actions'],
  ]);
  const none = search
    ? ui.message('No user matches.')
    : ui.message(
        'There are no users.',
        'Add one here, or in a terminal:',
        'chronos user create billing --write invoices',
      );
  return {
    title: 'Security',
    summary: 'Users and ACLs apply to Kafka clients, the HTTP API and this console.',
    actions:
      isAdministrator(session) &&
      ui.button(
        [icon('plus'), 'Add a user'],
        act(() => setPassword()),
        'primary',
      ),
    body: [
      securityHead(session, 'users'),
      searchFilter(search),
      ui.card('Users', false, page.users.length > 0 ? list : none, ui.pager(page.next_cursor)),
    ],
    refreshMs: relaxed,
  };
}
