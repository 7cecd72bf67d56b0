// An OpenID Connect provider from npm, with a login page that asks only for a name. The package's
// own pages load a font from the internet.

import { generateKeyPairSync, randomUUID, sign } from 'node:crypto';
import { text } from 'node:stream/consumers';
import Provider from 'oidc-provider';
import { listen } from './proxy.js';

/** Another address than the console's, so that a browser treats the return as cross-site. */
const host = '127.0.0.9';

const loginPage = `<!doctype html><title>Provider</title><link rel="icon" href="data:,">
<form method="post"><label>Account <input name="account"></label>
<button>Continue</button><button name="decline" value="1">Decline</button></form>`;

/**
 * @param {Provider} provider
 * @param {import('node:http').IncomingMessage} request
 * @param {import('node:http').ServerResponse} response
 */
async function interact(provider, request, response) {
  if (request.method !== 'POST') {
    return void response.writeHead(200, { 'Content-Type': 'text/html' }).end(loginPage);
  }
  const form = new URLSearchParams(await text(request));
  if (form.has('decline')) {
    const error = { error: 'access_denied', error_description: 'the user has <b>declined</b>' };
    return provider.interactionFinished(request, response, error);
  }
  const { params } = await provider.interactionDetails(request, response);
  const accountId = form.get('account') ?? '';
  const grant = new provider.Grant({ accountId, clientId: String(params.client_id) });
  grant.addOIDCScope(String(params.scope));
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  return provider.interactionFinished(request, response, result);
}

/**
 * Starts a provider with the client "console". It requires PKCE, and keeps the groups for its
 * UserInfo endpoint.
 * @param {string} redirectURL
 * @param {Record<string, string[]>} groups of each account
 */
export async function startProvider(redirectURL, groups) {
  const { origin, close } = await listen((request, response) => {
    if (request.url?.startsWith('/interaction/')) void interact(provider, request, response);
    else void provider.callback()(request, response);
  }, host);
  const secret = `${randomUUID()}+/=%`;
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const provider = new Provider(origin, {
    clients: [{ client_id: 'console', client_secret: secret, redirect_uris: [redirectURL] }],
    jwks: { keys: [{ ...privateKey.export({ format: 'jwk' }), kid: 'only' }] },
    cookies: { keys: [randomUUID()] },
    claims: { openid: ['sub'], profile: ['groups'] },
    pkce: { required: () => true },
    features: { devInteractions: { enabled: false } },
    ttl: { AccessToken: 300, Grant: 300, IdToken: 300, Interaction: 300, Session: 300 },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, groups: groups[sub] }) }),
    renderError: (context, error) => void (context.body = error),
  });
  /** Returns an access token, as a Kafka client would have it. @param {object} claims */
  const tokenOf = (claims) => {
    const iat = Math.floor(Date.now() / 1000);
    const parts = [
      { alg: 'RS256', kid: 'only' },
      { iss: origin, iat, exp: iat + 600, ...claims },
    ];
    const text = parts
      .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
      .join('.');
    return `${text}.${sign('sha256', Buffer.from(text), privateKey).toString('base64url')}`;
  };
  return { url: origin, secret, tokenOf, close };
}
