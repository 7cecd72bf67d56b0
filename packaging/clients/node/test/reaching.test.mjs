// The client reaches a server through Node.js's proxy, with OpenSSL's CAs, and within its timeout.
import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposableSync, readFileSync } from 'node:fs';
import http from 'node:http';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { after, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { promisify } from 'node:util';

import { Client, UnavailableError } from 'chronosdb';
import { startServer } from 'chronosdb/testing';

import { Transport } from '../dist/transport.js';

/** @typedef {import('node:test').TestContext} TestContext */

const place = mkdtempDisposableSync(`${tmpdir()}/certificates-`);
after(() => place.remove());
const script = `${import.meta.dirname}/../../testdata/certificates`;
execFileSync(script, { cwd: place.path, stdio: 'pipe' });
const keys = [`--tls-cert=${place.path}/chain.crt`, `--tls-key=${place.path}/server.key`];
const [plain, secure] = await Promise.all([
  startServer(),
  startServer({ args: ['--http-protocol=https', ...keys] }),
]);
after(() => Promise.all([plain.close(), secure.close()]));
const [plainPort, securePort] = [plain, secure].map(({ url }) => Number(new URL(url).port));
const [plainUrl, secureUrl] = [`http://localhost:${plainPort}`, `https://localhost:${securePort}`];
const LOGIN = `proxy-authorization: Basic ${btoa('ann:se/cr@t')}`;
const logger = { warn() {} };

/**
 * @param {string} url
 * @param {string} [ca]
 */
function mailsAt(url, ca) {
  return new Client(url, { ca: ca && readFileSync(`${place.path}/${ca}.crt`) }).queue('mails');
}

/**
 * Returns the address of a listener, which by default stays silent like a frozen broker.
 * @param {TestContext} t
 * @param {(socket: net.Socket) => void} serve
 */
async function listen(t, serve = () => {}) {
  const server = net.createServer((socket) => {
    t.after(() => socket.destroy());
    serve(socket.on('error', () => {}));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => void server.close());
  return `127.0.0.1:${/** @type {net.AddressInfo} */ (server.address()).port}`;
}

/**
 * Starts a forward proxy. Whatever a request names, it connects to the port on loopback.
 * @param {TestContext} t
 * @param {number} port
 * @param {number} [refusal]
 */
async function startGateway(t, port, refusal) {
  /** @type {string[][]} the lines of each connection's first request */
  const heads = [];
  const address = await listen(t, (socket) =>
    socket.once('data', (head) => {
      heads.push(String(head).split('\r\n'));
      if (refusal) return void socket.write(`HTTP/1.1 ${refusal} No\r\nContent-Length: 0\r\n\r\n`);
      const upstream = net.connect(port, '127.0.0.1').on('error', () => {});
      t.after(() => upstream.destroy());
      if (String(head).startsWith('CONNECT')) socket.write('HTTP/1.1 200 OK\r\n\r\n');
      else upstream.write(head);
      socket.pipe(upstream).pipe(socket);
    }),
  );
  return { heads, url: `http://ann:se%2Fcr%40t@${address}` };
}

test("a CA with OpenSSL's defaults is trusted, and no other", async () => {
  for (const ca of ['root', 'intermediate']) await mailsAt(secureUrl, ca).declare();
  await assert.rejects(mailsAt(secureUrl, 'stranger').declare(), /ConfigError: TLS with/);
  const otherName = secureUrl.replace('localhost', '127.0.0.1');
  await assert.rejects(mailsAt(otherName, 'root').declare(), /ConfigError: TLS with/);
});

test('a client follows the global proxy while that is set, but not to a test server', async (t) => {
  const [{ heads, url }, mails] = [await startGateway(t, plainPort), mailsAt(plainUrl)];
  const restore = http.setGlobalProxyFromEnv({ http_proxy: url });
  t.after(restore);
  await mailsAt(plain.url).declare();
  assert.equal(heads.length, 0);
  await mails.add(1);
  assert.equal(await mails.drain(() => {}), 1);
  assert.equal(heads[0][0], `POST ${plainUrl}/v1/queues/mails/records HTTP/1.1`);
  assert.ok(heads[0].includes(LOGIN));
  const count = heads.length;
  http.globalAgent.destroy();
  restore();
  await mails.add(2);
  assert.equal(heads.length, count);
});

test('TLS goes through a tunnel', async (t) => {
  const { heads, url } = await startGateway(t, securePort);
  t.after(http.setGlobalProxyFromEnv({ HTTPS_PROXY: url }));
  await mailsAt(secureUrl, 'intermediate').declare();
  assert.deepEqual(heads[0].slice(0, 2), [`CONNECT localhost:${securePort} HTTP/1.1`, LOGIN]);
  await assert.rejects(mailsAt(secureUrl, 'stranger').declare(), /ConfigError: TLS with/);
});

test('the proxy is that of http.get', async (t) => {
  const { heads, url } = await startGateway(t, plainPort);
  const on = { NODE_USE_ENV_PROXY: '1' };
  /** @type {[Record<string, string>, boolean][]} */
  const cases = [
    [{ ...on, HTTP_PROXY: url, no_proxy: 'host,localhost:1' }, true],
    [{ NODE_OPTIONS: '--use-env-proxy', http_proxy: url }, true],
    [{ http_proxy: url }, false],
    [{ ...on, http_proxy: url, NO_PROXY: `localhost:${plainPort}` }, false],
    [{ ...on, https_proxy: url, all_proxy: url }, false],
    [{ ...on, LATE_PROXY: url }, false],
  ];
  const program = `
    const { get, globalAgent } = require('node:http');
    if (process.env.LATE_PROXY) process.env.http_proxy = process.env.LATE_PROXY;
    const { Client } = require('chronosdb');
    get('${plainUrl}/v1/clock', { headers: { connection: 'close' } }, (page) =>
      page.resume().on('end', () => new Client('${plainUrl}').queue('mails').declare()));`;
  for (const [env, isProxied] of cases) {
    await promisify(execFile)(process.execPath, ['-e', program], { env, cwd: import.meta.dirname });
    const methods = heads.splice(0).map(([line]) => line.split(' ')[0]);
    assert.deepEqual(methods, isProxied ? ['GET', 'POST'] : [], Object.keys(env).join());
  }
});

test("a proxy's refusal is explained", async (t) => {
  const { url } = await startGateway(t, plainPort, 407);
  t.after(http.setGlobalProxyFromEnv({ http_proxy: url, https_proxy: url }));
  for (const [target, what] of [
    [plainUrl, 'the login'],
    [secureUrl, 'a tunnel .* 407'],
  ]) {
    const error = await mailsAt(target).add(1).catch(String);
    assert.match(String(error), new RegExp(`^ConfigError: .*refuses ${what}.*no_proxy`));
    assert.doesNotMatch(String(error), /ann/);
  }
});

test('the timeout bounds a silent proxy', async (t) => {
  t.after(http.setGlobalProxyFromEnv({ https_proxy: `http://${await listen(t)}` }));
  const added = new Client(secureUrl, { timeoutMs: 200, logger }).queue('mails').add(1);
  await assert.rejects(added, /UnavailableError: .*no response in time.*a proxy/);
});

test('a short timeout reaches the second URL', async (t) => {
  await mailsAt(plain.url).declare();
  const urls = [`http://${await listen(t)}`, plain.url];
  const open = () => new Client(urls, { timeoutMs: 8000, logger }).queue('mails');
  await Promise.all([open().add(1), open().get('a')]);
});

test('silent brokers share the timeout', async (t) => {
  /** @type {number[]} */
  const given = [];
  let time = performance.now();
  t.mock.method(performance, 'now', () => time);
  t.mock.method(
    Transport.prototype,
    'attempt',
    async (/** @type {{limitMs: number}} */ request) => {
      given.push(Math.round(request.limitMs));
      time += request.limitMs;
      throw new UnavailableError('silent');
    },
  );
  t.mock.method(Transport.prototype, 'backoffMs', () => 0);
  const cases = [
    [1, 11_000, 10_000],
    [1, 18_000, 10_000, 8000],
    [1, 30_000, 10_000, 10_000, 10_000],
    [2, 5000, 2500, 2500],
    [3, 8000, 4000, 2000, 2000],
    [3, 30_000, 10_000, 10_000, 10_000],
  ];
  for (const [urls, timeoutMs, ...limits] of cases) {
    for (const call of /** @type {const} */ (['add', 'get'])) {
      const mails = new Client(Array(urls).fill(plain.url), { timeoutMs, logger }).queue('mails');
      await assert.rejects(mails[call]('a'), UnavailableError);
      assert.deepEqual(given.splice(0), limits);
    }
  }
});

test("a run's request ends at its timeout, also behind another", async (t) => {
  let time = Math.round(performance.now());
  /** @type {Promise<number>[]} */
  const waits = [];
  const flows = new Client(plain.url, { logger }).workflows('flows');
  function cancel() {
    const beganAt = time;
    waits.push(assert.rejects(flows.cancel('a'), UnavailableError).then(() => time - beganAt));
  }
  t.mock.method(performance, 'now', () => time);
  t.mock.method(Transport.prototype, 'backoffMs', () => 0);
  t.mock.method(
    Transport.prototype,
    'attempt',
    async (/** @type {{limitMs: number}} */ request) => {
      await nextTurn();
      time += request.limitMs;
      if (waits.length === 1) cancel();
      throw new UnavailableError('silent');
    },
  );
  cancel();
  assert.equal(await waits[0], 30_000);
  assert.equal(await waits[1], 30_000);
});
