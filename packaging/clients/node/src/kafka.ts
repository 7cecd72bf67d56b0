// Recognizes Kafka's port, which hangs up on HTTP just as a proxy without a server does.
import type { Socket } from 'node:net';
import type { ConnectionOptions } from 'node:tls';

import { clearTimeout, setTimeout } from './waiting.js';

const net = process.getBuiltinModule('node:net');
const tls = process.getBuiltinModule('node:tls');
const { URL } = process.getBuiltinModule('node:url');

const LIMIT_MS = 2000;
const CORRELATION_ID = 'port';
/** The length, the key and the version of ApiVersions, which needs no login, and no client ID. */
const REQUEST = Buffer.from(`\0\0\0\x0a\0\x12\0\0${CORRELATION_ID}\xff\xff`, 'latin1');

/** Tries with and without TLS, because a URL with the wrong port may have either scheme. */
export async function speaksKafka(
  text: string,
  secure: ConnectionOptions,
  leftMs: number,
): Promise<boolean> {
  const url = new URL(text);
  const host = url.hostname.replace(/^\[|\]$/g, '');
  const port = Number(url.port) || (url.protocol === 'https:' ? 443 : 80);
  const sockets = [net.connect({ host, port }), tls.connect({ ...secure, host, port })];
  return (await Promise.all(sockets.map((socket) => ask(socket, leftMs)))).includes(true);
}

function ask(socket: Socket, leftMs: number): Promise<boolean> {
  const timer = setTimeout(() => socket.destroy(), Math.min(Math.max(leftMs, 0), LIMIT_MS));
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
