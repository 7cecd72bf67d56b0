// The browser's part of the OpenID Connect login. The server checks every step, and keeps the tokens.

import { getSession, messageOf, post } from './api.js';
import { current } from './location.js';

/** The tab's storage keeps the page to return to, so that no URL from outside can choose it. */
const returnKey = 'chronos-login-return';

/** Why the login from which the browser has returned has failed. */
let failure = '';

export const loginFailure = () => failure;

export function forgetLoginFailure() {
  failure = '';
}

/** Leaves the console for the identity provider. */
export async function beginLogin() {
  const { url } = await post(
    '/v1/oidc-login',
    {},
    { redirect_url: location.origin + location.pathname },
  );
  try {
    sessionStorage.setItem(returnKey, current().path === 'login' ? '' : location.hash);
  } catch {
    // Without storage, the login ends at the overview.
  }
  location.assign(url);
}

function pageBeforeLogin() {
  try {
    return `#${(sessionStorage.getItem(returnKey) ?? '').slice(1) || '/'}`;
  } catch {
    return '#/';
  }
}

/** Completes the login if the identity provider has sent the browser here. It never throws. */
export async function finishLogin() {
  const query = new URLSearchParams(location.search);
  if (!query.has('state') || !(query.has('code') || query.has('error'))) return;
  const names = ['state', 'code', 'iss', 'error', 'error_description'];
  const body = Object.fromEntries(names.map((name) => [name, query.get(name) ?? '']));
  // The code stays out of the history.
  history.replaceState(null, '', location.origin + location.pathname + pageBeforeLogin());
  try {
    await getSession();
    await post('/v1/oidc-callback', {}, body);
  } catch (error) {
    failure = messageOf(error);
    location.replace('#/login');
  }
}
