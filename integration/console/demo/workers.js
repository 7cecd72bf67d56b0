// The shop's queues and their workers. A job's number decides its fate, so a job that has failed
// fails again in the same way.

import { text } from 'node:stream/consumers';
import { listen } from '../support/proxy.js';
import { between, second } from './records.js';

/** @typedef {import('../support/servers.js').Deployment} Deployment */

/** Maps each queue to its flags of chronos queue create. */
export const queues = {
  emails: '--partitions 6 --attempts 5 --backoff 2s --backoff-factor 12 --backoff-max 30m',
  webhooks: '--partitions 3 --attempts 3 --backoff 1s --backoff-factor 60 --rate 50/s',
  invoices: '--partitions 3 --attempts 4 --backoff 5m --concurrency 4',
};

/** Of 100 jobs, one gets each of these responses. @type {Record<string, [number, string][]>} */
const failures = {
  emails: [
    [422, '550 5.1.1 The mailbox does not exist'],
    [503, '451 4.7.1 Greylisted, try again later'],
    [429, 'The sending quota of 14 messages a second is exceeded'],
  ],
  webhooks: [
    [410, '{"error":"this subscription has been removed"}'],
    [502, 'upstream connect error: connection reset before headers'],
    [500, '{"error":"deadlock detected while updating shipments"}'],
  ],
};

/** Of 100 jobs, this many take half a minute, so that some are always running. */
const slowPercent = 4;

const renderInvoice = `
  cat >/dev/null
  case $CHRONOS_JOB_KEY in
  *[05]3) echo "render: no VAT rate for the region ES-CN in $CHRONOS_JOB_KEY"; exit 65 ;;
  *[27]7 | *41) echo "upload $CHRONOS_JOB_KEY.pdf: the archive has not responded in 10s"; exit 1 ;;
  *[05]) sleep 18 ;;
  esac`;

/** Starts the workers, and the endpoint to which two of them post. @param {Deployment} shop */
export async function startWorkers(shop) {
  const { origin } = await listen(async (request, response) => {
    await text(request).catch(() => {}); // The worker may have been stopped.
    const number = Number(String(request.headers['chronos-job-key']).replace(/\D/g, ''));
    const fate = (number * 37) % 100;
    const [status, body] = failures[request.url?.slice(1) ?? '']?.[fate] ?? [200, 'ok'];
    const duration = fate >= 100 - slowPercent ? between(20, 40) * second : between(10, 120);
    setTimeout(() => response.writeHead(status).end(body), duration);
  });
  for (const queue of ['emails', 'emails', 'webhooks']) {
    const flags = [`--url=${origin}/${queue}`, '--concurrency=24', '--timeout=1m'];
    shop.background(['share', 'push', queue, queue, ...flags]);
  }
  const command = ['--concurrency=4', '--', 'sh', '-c', renderInvoice];
  shop.background(['share', 'work', 'invoices', 'invoices', ...command]);
}
