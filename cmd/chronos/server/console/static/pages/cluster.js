// The brokers, their disks and certificates, and the replicas that move or need attention.

import { get } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count, day, plural, size } from '../lib/numbers.js';
import { live, relaxed } from '../lib/page.js';
import { printable, userText } from '../lib/text.js';
import { now, relative, time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { balanceButton, brokerButtons, isRunning, operationsCard } from './cluster_operations.js';
import { isAdministrator } from './users.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {Schemas['BrokerDetail']} Broker */
/** @typedef {Schemas['ReplicaGroup']['members'][number]} Member */

/** A certificate is marked this long before it expires. */
const renewalMs = 30 * day;

/** A list shows this many replica groups. */
const groupsMax = 50;

/** @type {Record<string, [label: string, tone: ui.Tone]>} */
const states = {
  up: ['Up', 'good'],
  down: ['Down', 'bad'],
  aside: ['Starting or stopping', 'warn'],
  disk_hangs: ['Disk hangs', 'bad'],
  disk_full: ['Disk full', 'bad'],
  clock_off: ['Clock is wrong', 'bad'],
  damaged: ['Corrupt', 'bad'],
  behind: ['Behind', 'warn'],
  copying: ['Copying', 'warn'],
  ok: ['OK', 'good'],
  under_replicated: ['Under-replicated', 'warn'],
  at_risk: ['At risk', 'warn'],
  unwritable: ['Unwritable', 'bad'],
  offline: ['Offline', 'bad'],
};

/** @param {string} state */
const stateBadge = (state) => ui.badge(...(states[state] ?? [state, 'plain']));

/**
 * Returns a version without the program's name and the details of its build.
 * @param {string | undefined} version
 */
export const releaseOf = (version) => version?.replace(/^chronos |,.*/g, '') || '–';

/** @param {Broker} broker */
function diskOf({ disk }) {
  if (!disk) return ui.muted('–');
  const used = 1 - disk.free_bytes / disk.total_bytes;
  return ui.stacked(
    ui.measured(`${Math.round(100 * used)} %`, ui.usage(used)),
    `${size(disk.data_bytes)} of data, ${size(disk.free_bytes)} free`,
  );
}

/**
 * @param {Broker[]} brokers
 * @param {Schemas['Cluster']} cluster
 * @param {boolean} mayChange
 */
function brokersCard(brokers, cluster, mayChange) {
  const flags = new Map(cluster.brokers?.map((b) => [b.node, b]));
  const state = (/** @type {Broker} */ b) =>
    ui.row(
      stateBadge(b.state),
      b.controller && ui.badge('Controller', 'info'),
      flags.get(b.node)?.drained && ui.badge('Drained', 'warn'),
      flags.get(b.node)?.removing && ui.badge('Being removed', 'warn'),
    );
  const actions = (/** @type {Broker} */ { node }) =>
    !flags.get(node)?.removing && brokerButtons(node, !!flags.get(node)?.drained);
  const name = (/** @type {Broker} */ b) =>
    ui.stacked(h('strong', {}, `Broker ${b.node}`), [
      h('span', { class: 'unbroken' }, printable(b.kafka_addr, 32)),
      b.rack && `, rack ${b.rack}`,
    ]);
  const version = (/** @type {Broker} */ b) =>
    ui.stacked(releaseOf(b.version), b.started_ms && `started ${relative(b.started_ms)}`);
  const list = ui.table(brokers, (b) => b.node, [
    ['Broker', name],
    ['State', (b) => ui.stacked(state(b), mayChange && actions(b))],
    ['Leaders', (b) => count(b.leaders), 'number'],
    ['Replicas', (b) => count(b.replicas), 'number'],
    ['Out of sync', (b) => ui.flagged(b.out_of_sync, 'warn'), 'number'],
    ['Disk', diskOf],
    ['Version', version],
  ]);
  return ui.card('Brokers', false, list);
}

/** @param {Schemas['ReplicaGroup']} g */
const groupName = (g) =>
  g.group === 0 ? 'Metadata' : ui.stacked(g.group, plural(g.partitions, 'partition'));

/** @param {Member} m */
const isMoving = (m) => m.joining || m.leaving;

/** @param {Member} m */
const isOutOfSync = (m) => !m.in_sync && !isMoving(m);

/** @param {Schemas['ReplicaGroup'][]} groups */
const shownOf = (groups) =>
  groups.length > groupsMax && ui.muted(`first ${groupsMax} of ${groups.length} groups`);

/** @param {Schemas['ReplicaGroup'][]} groups */
function movingCard(groups) {
  const moving = groups.filter((g) => g.members.some(isMoving));
  // A leaving replica stops following its leader, which is no cause for concern.
  const isNotable = (/** @type {Member} */ m) =>
    m.leaving ? m.state === 'down' : m.state !== 'ok';
  const brokers = (/** @type {Member[]} */ members) =>
    members.length > 0
      ? ui.lines(members.map((m) => [`Broker ${m.node} `, isNotable(m) && stateBadge(m.state)]))
      : ui.muted('None');
  const list = ui.table(moving.slice(0, groupsMax), (g) => g.group, [
    ['Raft group', groupName],
    ['Replicas', (g) => brokers(g.members.filter((m) => !isMoving(m)))],
    ['Joining', (g) => brokers(g.members.filter((m) => m.joining))],
    ['Leaving', (g) => brokers(g.members.filter((m) => m.leaving))],
  ]);
  return moving.length > 0 && ui.card('Moving replicas', shownOf(moving), list);
}

/** @param {Schemas['ReplicaGroup'][]} groups */
function replicasCard(groups) {
  // A group with a single replica is always at risk, although that replica is in sync.
  const troubled = groups.filter(
    (g) => !['ok', 'at_risk'].includes(g.state) || g.members.some(isOutOfSync),
  );
  const outOfSync = (/** @type {Schemas['ReplicaGroup']} */ { members }) =>
    ui.lines(members.filter(isOutOfSync).map((m) => [`Broker ${m.node} `, stateBadge(m.state)]));
  const list = ui.table(troubled.slice(0, groupsMax), (g) => g.group, [
    ['Raft group', groupName],
    ['State', (g) => stateBadge(g.state)],
    ['Leader', (g) => (g.leader < 0 ? ui.muted('None') : `Broker ${g.leader}`)],
    ['Out of sync', outOfSync],
    [
      'Cause and remedy',
      ({ problem: p }) => (p ? ui.stacked(p.what, p.do) : ui.muted('Writes continue.')),
      'wide',
    ],
  ]);
  return ui.card(
    'Replicas out of sync',
    shownOf(troubled),
    troubled.length > 0 ? list : ui.message('All replicas are in sync.'),
  );
}

/** @param {Schemas['BrokerList']} response */
function certificatesCard(response) {
  const all = response.brokers
    .flatMap(({ node, certificates }) => certificates.map((one) => ({ node, ...one })))
    .sort((a, b) => a.expires_ms - b.expires_ms);
  const validity = (/** @type {number} */ left) =>
    left < 0
      ? ui.badge('Expired', 'bad')
      : left < renewalMs
        ? ui.badge('Expires soon', 'warn')
        : ui.badge('Valid', 'good');
  const list = ui.table(all, (c) => `${c.node} ${c.use} ${c.subject}`, [
    ['Broker', (c) => `Broker ${c.node}`],
    ['Use', (c) => c.use],
    ['Subject', (c) => userText(c.subject)],
    ['Expires', (c) => time(c.expires_ms)],
    ['State', (c) => validity(c.expires_ms - now())],
  ]);
  const none = ui.empty(
    response,
    'TLS is off.',
    'To turn it on, start with this command:',
    'chronos secure ./sec --host localhost',
  );
  return ui.card('Certificates', false, all.length > 0 ? list : none);
}

/** @type {import('../lib/page.js').Page} */
export async function clusterPage({ session }) {
  const [cluster, list] = await Promise.all([get('/v1/cluster'), get('/v1/brokers')]);
  const operations = cluster.cluster ? (await get('/v1/cluster/operations')).operations : [];
  const mayChange = cluster.cluster && isAdministrator(session);
  const { brokers } = list;
  const { partitions, groups } = cluster;
  const up = brokers.filter((broker) => broker.state === 'up').length;
  return {
    title: 'Cluster',
    summary: cluster.cluster
      ? `Cluster ${cluster.cluster_id} at feature level ${cluster.feature_level}, seen through broker ${cluster.asked}`
      : 'This server runs as a single node, so its records are not replicated.',
    actions: mayChange && balanceButton(),
    body: [
      ui.partial(list),
      partitions &&
        ui.figures([
          {
            label: 'Brokers',
            value: `${up} of ${brokers.length}`,
            note: 'are up',
            tone: up < brokers.length && 'bad',
          },
          { label: 'Partitions', value: count(partitions.all), note: 'including internal ones' },
          {
            label: 'Under-replicated',
            value: count(partitions.under_replicated),
            note: `${count(partitions.at_risk)} at risk`,
            tone: partitions.under_replicated > 0 && 'warn',
          },
          {
            label: 'Offline',
            value: count(partitions.offline),
            note: `${count(partitions.unwritable)} unwritable`,
            tone: partitions.offline + partitions.unwritable > 0 && 'bad',
          },
        ]),
      operationsCard(operations, mayChange),
      brokersCard(brokers, cluster, mayChange),
      groups && movingCard(groups),
      groups && replicasCard(groups),
      certificatesCard(list),
    ],
    refreshMs: operations.some(isRunning) ? live : relaxed,
  };
}
