// Runs one call of the TypeScript client. ../driver_test.go describes the commands.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';

import { ChronosError, Client, Defer, FinalError } from 'chronosdb';

const { env } = process;

/** @param {import('chronosdb').Job<{to: string}>} job */
async function handle({ data, attempt, signal }) {
  const { hostname, port } = new URL(`tcp://${env.DRIVER_HANDLER}`);
  const socket = connect(Number(port), hostname).setEncoding('utf8');
  socket.write(`${data.to} ${attempt}\n`);
  const [verdict] = await once(socket, 'data', { signal }).catch(() => ['stopped']);
  socket.destroy();
  if (verdict === 'fail\n') throw new Error('the mailbox is full');
  if (verdict === 'final\n') throw new FinalError('the mailbox is full');
  if (verdict === 'defer\n') throw new Defer(100);
}

/** @param {string[]} words */
async function run([command, first, second, third]) {
  const client = new Client(String(env.DRIVER_URLS).split(','), {
    user: env.DRIVER_USER,
    password: env.DRIVER_PASSWORD,
    ca: env.DRIVER_CA && readFileSync(env.DRIVER_CA),
    timeoutMs: Number(env.DRIVER_TIMEOUT) * 1000,
  });
  /** @type {import('chronosdb').Queue<{to: string}>} */
  const queue = client.queue(String(env.DRIVER_QUEUE));
  switch (command) {
    case 'declare':
      return queue.declare({ attempts: Number(first) });
    case 'add':
      return queue.add({ to: first }, { key: first, id: second, delay: third && `${third}s` });
    case 'cron':
      return queue.add({ to: first }, { id: first, cron: second, tz: 'Europe/Berlin' });
    case 'cancel':
      return queue.cancel(first);
    case 'get':
      return console.log((await queue.get(first))?.state ?? 'none');
    case 'drain':
      return console.log(await queue.drain((job) => job.data));
    case 'work': {
      const options = { concurrency: Number(first), graceMs: Number(second) * 1000 };
      const worker = queue.work(handle, options);
      process.once('SIGTERM', worker.close);
      return worker.done;
    }
    default:
      throw new Error(`unknown command ${command}`);
  }
}

await run(process.argv.slice(2)).catch((error) => {
  if (!(error instanceof ChronosError)) throw error;
  console.error(String(error));
  process.exitCode = 1;
});
