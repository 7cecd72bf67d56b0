// Puts known data into a deployment.

import { expect } from '@playwright/test';

/** @typedef {import('./servers.js').Deployment} Deployment */

/**
 * @param {Deployment} server
 * @param {string} topic
 * @param {object[]} records
 */
export function produce(server, topic, records) {
  return server.api('POST', `v1/topics/${topic}/records`, { records });
}

/**
 * Creates a topic whose records have the values "TOPIC 0", "TOPIC 1" and so on, and go to the
 * partitions in turn.
 * @param {Deployment} server
 * @param {string} topic
 * @param {number} partitions
 * @param {number} count
 */
export async function seedTopic(server, topic, partitions, count) {
  await server.api('POST', 'v1/topics', { topic, partitions });
  const records = Array.from({ length: count }, (_, i) => ({
    value: `${topic} ${i}`,
    partition: i % partitions,
  }));
  if (count > 0) await produce(server, topic, records);
}

/** A job's value decides its fate. The slow job never ends, so the worker takes no other job. */
const worker = `case $(cat) in
  busy) echo 'the mail server is busy'; exit 1 ;;
  bad) echo "no mailbox for $CHRONOS_JOB_KEY"; exit 65 ;;
  slow) exec tail -f /dev/null ;;
  esac`;

/**
 * Creates a queue with jobs in every state. By offset, they are retrying (0), blocked (1), dead (2
 * to 5), running (6) and ready (7 and 8).
 * @param {Deployment} server
 * @param {string} name
 */
export async function seedQueue(server, name) {
  await server.chronos(`queue create ${name} --partitions 1 --backoff 1h --ordered`);
  const jobs = 'ann:busy ann:ok bob:bad eve:bad joe:bad sue:bad kim:slow max:ok zoe:ok'.split(' ');
  const records = jobs.map((job) => job.split(':')).map(([key, value]) => ({ key, value }));
  await produce(server, name, records);
  server.background(['share', 'work', name, name, '--', 'sh', '-c', worker]);
  await expect
    .poll(async () => (await server.request('GET', `v1/shares/${name}`)).body.jobs)
    .toEqual({ ready: 2, running: 1, retrying: 1, blocked: 1, dead: 4 });
  await expect
    .poll(async () => (await jobsOf(server, name)).filter((job) => job.dead_letter))
    .toHaveLength(4);
}

/**
 * @param {Deployment} server
 * @param {string} group
 * @returns {Promise<import('chronos-api').components['schemas']['Job'][]>}
 */
export async function jobsOf(server, group) {
  return (await server.api('GET', `v1/shares/${encodeURIComponent(group)}/jobs`)).jobs;
}

/** @param {Deployment} server @param {string} queue */
export const countsOf = async (server, queue) =>
  (await server.api('GET', `v1/shares/${queue}`)).jobs;

/**
 * Takes jobs from a queue as an HTTP worker.
 * @param {Deployment} server
 * @param {string} queue
 * @param {number} count
 */
export async function receive(server, queue, count) {
  /** @type {{receipt: string, value: string}[]} */
  const jobs = [];
  while (jobs.length < count) {
    const wanted = { max: count - jobs.length, wait: '10s' };
    jobs.push(...(await server.api('POST', `v1/shares/${queue}/receive`, wanted)).jobs);
  }
  return jobs;
}

/**
 * Creates a queue that has only dead jobs.
 * @param {Deployment} server
 * @param {string} name
 * @param {number} count
 */
export async function seedDead(server, name, count, partitions = 1) {
  await server.api('POST', 'v1/queues', { name, partitions });
  const records = Array.from({ length: count }, (_, i) => ({
    value: 'bad',
    partition: i % partitions,
  }));
  await produce(server, name, records);
  const receipts = (await receive(server, name, count)).map(({ receipt }) => receipt);
  await server.api('POST', `v1/shares/${name}/fail`, { receipts, reason: 'broken', final: true });
  await expect
    .poll(async () => (await jobsOf(server, name)).filter((job) => job.dead_letter))
    .toHaveLength(count);
}

/**
 * Creates a consumer group without members, or moves its offsets.
 * @param {Deployment} server
 * @param {string} group
 * @param {string} topic
 * @param {number} offset
 */
export function seedGroup(server, group, topic, offset) {
  return server.chronos(['group', 'reset', group, `--topic=${topic}`, `--to-offset=${offset}`]);
}

/** The options of a server on which a consumer joins its group at once. */
export const quickJoins = { flags: ['--group-initial-rebalance-delay=0s'] };

/**
 * Adds a member that commits nothing to a consumer group of a server without security.
 * @param {Deployment} server
 * @param {string} group
 * @param {string} topic
 * @param {string} client
 */
export async function joinGroup(server, group, topic, client) {
  const settings = ['-X', `client.id=${client}`, '-X', 'enable.auto.offset.store=false'];
  server.spawn('kcat', ['-b', server.brokers[0].kafka, ...settings, '-G', group, topic]);
  const route = `v1/groups/${encodeURIComponent(group)}`;
  await expect.poll(async () => (await server.api('GET', route)).state).toBe('Stable');
}

/**
 * Returns a group's committed offsets, by topic and partition.
 * @param {Deployment} server
 * @param {string} group
 * @returns {Promise<number[]>}
 */
export async function committed(server, group) {
  const { partitions } = await server.api('GET', `v1/groups/${encodeURIComponent(group)}`);
  return partitions.map((/** @type {{committed: number}} */ one) => one.committed);
}
