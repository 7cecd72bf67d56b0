// The login form. It also stands in for any page that needs a login, so the URL stays as it is.

import { post } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { field, input } from '../lib/forms.js';
import { current, go, refresh, withQuery } from '../lib/location.js';
import { beginLogin, forgetLoginFailure, loginFailure } from '../lib/oidc.js';
import { never } from '../lib/page.js';
import { FieldError, errorSlot, submitting } from '../lib/submit.js';
import { base64Of, printable } from '../lib/text.js';
import { link, message, notice } from '../lib/widgets.js';

/**
 * Returns what a page about security shows on a server without authorization.
 * @param {string} title
 */
export function withoutAuthorization(title) {
  const body = message(
    'Authorization is off, so this server has no ACLs, and manages no users.',
    'To turn on TLS, users and ACLs, start with this command:',
    'chronos secure ./sec --host localhost',
  );
  return { title, body: h('div', { class: 'card' }, body), refreshMs: never };
}

function singleSignOn() {
  const failure = loginFailure();
  return h(
    'form',
    { class: 'card form login', onsubmit: submitting(beginLogin), 'data-key': 'oidc' },
    failure !== '' &&
      h('div', { role: 'alert' }, notice('bad', 'failure', printable(failure, 1000))),
    errorSlot(),
    h('button', { class: 'button primary' }, 'Log in with single sign-on'),
  );
}

/** @type {import('../lib/page.js').Page} */
export async function loginPage({ query, session }) {
  if (!session.login) return withoutAuthorization('Log in');
  const usesToken = query['login'] === 'token';
  const onsubmit = submitting(async (values) => {
    const token = values('token')
      .trim()
      .replace(/^bearer\s+/i, '');
    if (/[^!-~]/.test(token))
      throw new FieldError('token', 'a token has no spaces or special characters');
    const credentials = usesToken
      ? `Bearer ${token}`
      : `Basic ${base64Of(`${values('user').trim()}:${values('password')}`)}`;
    await post('/v1/session', {}, undefined, { 'Chronos-Authorization': credentials });
    forgetLoginFailure();
    if (current().path === 'login') go('#/');
    else refresh();
  });
  const secret = { type: 'password', required: true };
  const fields = usesToken
    ? field(
        'Token',
        input('token', secret),
        'The token that your Kafka clients use for OAUTHBEARER.',
      )
    : [
        field('User', input('user', { required: true, autocomplete: 'username' })),
        field('Password', input('password', { ...secret, autocomplete: 'current-password' })),
      ];
  const other = usesToken
    ? link(withQuery({ login: '' }), 'Use a password instead')
    : link(withQuery({ login: 'token' }), 'Use a token instead');
  const form = h(
    'form',
    { class: 'card form login', onsubmit, 'data-key': usesToken ? 'token' : 'password' },
    fields,
    errorSlot(),
    h('button', { class: session.oidc ? 'button' : 'button primary' }, 'Log in'),
    other,
  );
  const ways = session.oidc
    ? "Use your organization's account, or the credentials of a Kafka client."
    : 'Use the same credentials as for a Kafka client.';
  return {
    title: 'Log in',
    summary: `${ways} Your ACLs decide what you can see.`,
    body: [session.oidc === true && singleSignOn(), form],
    refreshMs: never,
  };
}
