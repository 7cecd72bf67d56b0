// An application of the TypeScript client. ../libraries_test.go describes its arguments.
import { once } from 'node:events';
import { connect } from 'node:net';
import { createInterface } from 'node:readline';

import { Client, FinalError } from 'chronosdb';

const [role, urls, port, topic, group, count] = process.argv.slice(2);
/** @type {import('chronosdb').Queue<Uint8Array>} */
const queue = new Client(urls).queue(topic, { group });

async function makeCalls() {
  const socket = connect(Number(port), '127.0.0.1');
  for await (const line of createInterface(socket)) {
    const { cancel, value, deadline_ms, ...options } = JSON.parse(line);
    const deadline = deadline_ms && new Date(deadline_ms);
    const call = cancel
      ? queue.cancel(cancel)
      : queue.add(Buffer.from(value), { ...options, deadline });
    socket.write(`${JSON.stringify(await call.then(() => '', String))}\n`);
  }
}

/** @param {import('chronosdb').Job} job */
async function handle({ raw, headers, attempt, signal }) {
  const socket = connect(Number(port), '127.0.0.1').setEncoding('utf8');
  const value = Buffer.from(raw).toString();
  socket.write(JSON.stringify({ value, position: headers['chronos-position'], attempt }));
  const [verdict] = await once(socket, 'data', { signal }).catch(() => ['stopped']);
  socket.destroy();
  if (verdict === 'fails') throw new Error(verdict);
  if (verdict === 'is rejected') throw new FinalError(verdict);
}

if (role === 'call') {
  await Promise.all(Array.from({ length: Number(count) }, makeCalls));
} else {
  const worker = queue.work(handle, { concurrency: Number(count), graceMs: 200 });
  process.once('SIGTERM', worker.close);
}
