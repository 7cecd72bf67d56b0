// A reverse proxy that serves servers below a path prefix, which it strips.

import { once } from 'node:events';
import http from 'node:http';
import { pipeline } from 'node:stream';

const prefix = '/tools/chronos/';

/**
 * Listens on a free loopback port.
 * @param {http.RequestListener} listener
 */
export async function listen(listener, host = '127.0.0.1') {
  const server = http.createServer(listener).listen(0, host);
  await once(server, 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  const close = () => server.close().closeAllConnections();
  return { origin: `http://${host}:${port}`, close };
}

/**
 * Starts the proxy. Like a real one, it responds with 502 while the server is down.
 * @param {string | (() => string)} target the server's URL without TLS, or a function that chooses
 *   one for each request
 * @param {(route: string, response: http.ServerResponse) => boolean} [intercept]
 *   may respond in the server's place, and then returns true
 */
export async function startProxy(target, intercept) {
  const { origin, close } = await listen((request, response) => {
    if (!request.url?.startsWith(prefix)) return void response.writeHead(404).end('Not Found');
    const route = request.url.slice(prefix.length);
    if (intercept?.(route, response)) return;
    const headers = {
      ...request.headers,
      'x-forwarded-for': request.socket.remoteAddress ?? '',
      'x-forwarded-proto': 'http',
    };
    const url = typeof target === 'string' ? target : target();
    const forwarded = http.request(url, { method: request.method, path: `/${route}`, headers });
    forwarded.on('response', (reply) => {
      pipeline(reply, response.writeHead(reply.statusCode ?? 502, reply.headers), () => {});
    });
    forwarded.on('error', () => {
      if (response.headersSent) response.destroy();
      else response.writeHead(502, { 'Content-Type': 'text/html' }).end('<h1>Bad Gateway</h1>');
    });
    request.pipe(forwarded);
  });
  return { url: origin + prefix, close };
}
