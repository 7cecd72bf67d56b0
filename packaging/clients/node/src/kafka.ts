// Recognizes Kafka's port, which hangs up on HTTP just as a proxy without a server does.
import * as net from 'node:net';
import * as tls from 'node:tls';
import { URL } from 'node:url';

import { clearTimeout, setTimeout } from './waiting.js';

const LIMIT_MS = 2000;
const CORRELATION_ID = 'port';
/** The length, the key and the version of ApiVersions, which needs no login, and no client ID. */
const REQUEST = Buffer.from(`\0\0\0\x0a\0\x12\0\0${CORRELATION_ID}\xff\xff`, 'latin1');

/** Tries with and without TLS, because a URL with the wrong port may have either scheme. */
export async function speaksKafka(text: string, secure: tls.ConnectionOptions): Promise<boolean> {
  const url = new URL(text);
  const host = url.hostname.replace(/^\[|\]$/g, '');
  const port = Number(url.port) || (url.protocol === 'https:' ? 443 : 80);
  const sockets = [net.connect({ host, port }), tls.connect({ ...secure, host, port })];
  return (await Promise.all(sockets.map(ask))).includes(true);
}

function ask(socket: net.Socket): Promise<boolean> {
  const timer = setTimeout(() => socket.destroy(), LIMIT_MS);
  let head = '';
  socket.setEncoding('latin1').on('data', (chunk: string) => {
    head += chunk;
    if (head.length >= 8) socket.destroy();
  });
  socket.on('error', () => {}).write(REQUEST);
  return new Promise((resolve) =>
    socket.on('close', () => {
      clearTimeout(timer);
      resolve(head.slice(4, 8) === CORRELATION_ID);
    }),
  );
}
