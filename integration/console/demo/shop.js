// Fills a deployment with the data of an online shop, and keeps its traffic going.

import fs from 'node:fs';
import path from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../support/servers.js';
import * as records from './records.js';
import { queues, startWorkers } from './workers.js';

const { between, day, dueTime, hour, make, minute, scheduled, second } = records;

/** @typedef {import('../support/servers.js').Deployment} Deployment */

/** Maps each topic that is not a queue to its flags of chronos topic create. */
const topics = {
  orders: '--partitions 12 --config retention.ms=2592000000',
  inventory: '--partitions 3 --config cleanup.policy=compact',
  'cart-reminders': '--partitions 6',
  'payment-timeouts': '--partitions 3',
  'review-requests': '--partitions 3',
  'subscription-renewals': '--partitions 6',
  maintenance: '--partitions 1',
};

/** @type {[topic: string, count: number, span: number][]} */
const pending = [
  ['subscription-renewals', 17_400, 365 * day],
  ['review-requests', 11_250, 14 * day],
  ['cart-reminders', 9_630, 3 * day],
  ['emails', 4_180, 2 * day],
  ['payment-timeouts', 1_370, 2 * hour],
  ['invoices', 860, 31 * day],
];

/** The records that exist at the start. */
const appended = { orders: 6_200, inventory: 1_500, emails: 600, webhooks: 400, invoices: 340 };

/** Maps each user to its flags of chronos user create. */
const users = {
  checkout: '--write=orders --write=payment-timeouts --write=cart-reminders',
  mailer: '--read=emails --group=emails',
  billing: '--read=orders --write=invoices --write=subscription-* --group=billing*',
  analytics: '--read=* --group=analytics*',
  prometheus: '--monitor',
};

const batchRecordsMax = 1000;

/**
 * @param {Deployment} shop
 * @param {string} topic
 * @param {number} count
 * @param {() => records.NewRecord} one
 */
async function produce(shop, topic, count, one = make[topic]) {
  for (let left = Math.round(count); left > 0; left -= batchRecordsMax) {
    const batch = Array.from({ length: Math.min(left, batchRecordsMax) }, one);
    await shop.api('POST', `v1/topics/${topic}/records`, { records: batch });
  }
}

/** Returns when the shop has all its data, and its queues have failed jobs. @param {Deployment} shop */
export async function fill(shop) {
  for (const [topic, flags] of Object.entries(topics)) {
    await shop.chronos(`topic create ${topic} ${flags}`);
  }
  for (const [queue, flags] of Object.entries(queues)) {
    await shop.chronos(`queue create ${queue} ${flags}`);
  }
  for (const [topic, count] of Object.entries(appended)) await produce(shop, topic, count);
  await startWorkers(shop);
  for (const [topic, count, span] of pending) {
    await produce(shop, topic, count, () => scheduled(topic, dueTime(Date.now(), span)));
  }
  const campaign = Math.ceil(Date.now() / hour) * hour + 5 * hour;
  await produce(shop, 'emails', 1_500, () => scheduled('emails', campaign + between(0, hour)));
  for (const { topic, record } of records.recurringJobs) {
    await produce(shop, topic, 1, () => record);
  }
  await addConsumerGroups(shop);
  if (shop.admin) {
    for (const [user, flags] of Object.entries(users)) {
      await shop.createUser(user, ...flags.split(' '));
    }
    await shop.chronos('acl create analytics all topic:invoices --deny');
  }
  for (const queue of Object.keys(queues)) {
    await eventually(async () => {
      const { jobs } = await shop.api('GET', `v1/shares/${queue}/jobs?state=dead&limit=1`);
      if (jobs.length === 0) throw new Error(`the queue ${queue} has no dead job`);
    });
  }
}

/**
 * Two groups have stopped, and fall behind. The others have members if kcat is installed, because
 * no chronos command joins a consumer group.
 * @param {Deployment} shop
 */
async function addConsumerGroups(shop) {
  await shop.chronos('group reset analytics-export --topic orders --to-offset 180');
  await shop.chronos('group reset billing-ledger --topic orders --to-offset 470');
  const settings = [`bootstrap.servers=${shop.brokers.map((broker) => broker.kafka)}`];
  if (shop.admin) {
    settings.push('security.protocol=SASL_SSL', `ssl.ca.location=${shop.caFile}`);
    settings.push('sasl.mechanism=SCRAM-SHA-512', `sasl.username=${shop.admin.name}`);
    settings.push(`sasl.password=${shop.admin.password}`);
  }
  fs.writeFileSync(path.join(shop.dir, 'kcat.conf'), `${settings.join('\n')}\n`);
  for (const { group, topic, members } of [
    { group: 'fulfilment', topic: 'orders', members: 3 },
    { group: 'search-indexer', topic: 'inventory', members: 1 },
    { group: 'payment-watchdog', topic: 'payment-timeouts', members: 1 },
  ]) {
    await shop.chronos(`group reset ${group} --topic ${topic} --to-earliest`);
    for (let i = 1; i <= members; i++) {
      shop.spawn('kcat', ['-F', 'kcat.conf', '-X', `client.id=${group}-${i}`, '-G', group, topic]);
    }
  }
}

/**
 * Produces a second's traffic, again and again. It outlasts a broker that is down.
 * @param {Deployment} shop
 * @returns {Promise<never>}
 */
export async function keepBusy(shop) {
  for (;;) {
    const now = Date.now();
    const wave = (/** @type {number} */ period) => Math.sin((2 * Math.PI * now) / period);
    const rush = Math.max(0, wave(170 * second)) ** 12;
    const load = 1 + 0.35 * wave(260 * second) + 0.15 * wave(47 * second) + rush;
    /** @param {string} topic @param {number} rate @param {number} [delayMax] */
    const send = (topic, rate, delayMax) => {
      const count = Math.floor(rate * load * (0.85 + 0.3 * Math.random()) + Math.random());
      const later = () => scheduled(topic, now + between(2 * second, delayMax ?? 0));
      return produce(shop, topic, count, delayMax ? later : make[topic]);
    };
    const sent = Promise.all([
      send('orders', 32),
      send('inventory', 9),
      send('payment-timeouts', 14, 40 * second),
      send('cart-reminders', 5, 20 * minute),
      send('emails', 5, 15 * second),
      send('webhooks', 3),
      send('invoices', 1),
    ]).catch((error) => console.error(`traffic: ${error.message}`));
    await Promise.all([sent, delay(second)]);
  }
}
