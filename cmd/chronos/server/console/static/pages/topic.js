// One topic, with tabs for its records, partitions and configs.

import { get, pageSize, remove } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { field, input } from '../lib/forms.js';
import { amount } from '../lib/known.js';
import { go, href } from '../lib/location.js';
import { count, duration, plural, size } from '../lib/numbers.js';
import { live, relaxed } from '../lib/page.js';
import { tokenOf } from '../lib/preview.js';
import { FieldError } from '../lib/submit.js';
import { dataOf, printable, userText } from '../lib/text.js';
import * as ui from '../lib/widgets.js';
import { pauseButton, scheduleButton } from './pending_actions.js';
import { jobCount, readyBound } from './queues.js';
import { isFollowing, recordsTab, refusalOf } from './records.js';
import { configList } from './topic_configs.js';
import { topicBadges } from './topics.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */

/** @param {Schemas['TopicDetail']} detail */
function partitionsTab({ summary: { topic }, partitions, next_cursor: next }) {
  const replicas = (/** @type {(typeof partitions)[number]} */ p) =>
    ui.row(
      p.replicas.map((node) =>
        p.in_sync.includes(node) ? ui.badge(node) : ui.badge(`${node} out of sync`, 'warn'),
      ),
    );
  const isTiered = partitions.some((p) => p.tiers);
  const list = ui.table(partitions, (p) => p.partition, [
    [
      'Partition',
      ({ partition }) => ui.link(href(['topics', topic], { partition }), `Partition ${partition}`),
    ],
    ['Leader', (p) => (p.leader < 0 ? ui.badge('Offline', 'bad') : `Broker ${p.leader}`)],
    ['Replicas', replicas],
    ['Start offset', (p) => count(p.start), 'number'],
    ['End offset', (p) => count(p.end), 'number'],
    ['Pending', (p) => count(p.pending), 'number'],
    [isTiered ? 'Local size' : 'Size', (p) => size(p.bytes), 'number'],
    isTiered && ['Remote size', (p) => size(p.tiers?.remote_bytes), 'number'],
    isTiered && ['Upload lag', (p) => size(p.tiers?.upload_lag_bytes), 'number'],
  ]);
  return [tierNotices(partitions), ui.card('Partitions', false, list, ui.pager(next))];
}

/** An upload that has been due for this long is late. */
const overdueMsMin = 10_000;

const tierProblems = /** @type {const} */ ([
  ['damage', 'bad', 'Remote records are damaged'],
  ['upload_problem', 'warn', 'Uploads are stalled'],
  ['cleanup_problem', 'warn', 'Old objects cannot be deleted'],
]);

/** @param {Schemas['TopicPartition'][]} partitions */
function tierNotices(partitions) {
  return tierProblems.map(([key, tone, title]) => {
    const [first, ...others] = partitions.filter((p) => p.tiers?.[key]);
    if (!first) return false;
    const more = others.length > 0 ? ` and ${count(others.length)} more` : '';
    const cause = printable(first.tiers?.[key] ?? '', 1000);
    return ui.notice(tone, key, `${title} in partition ${first.partition}${more}: ${cause}`);
  });
}

/** @param {Schemas['TopicSummary']} summary */
function sizeFigures({ bytes, tiers }) {
  const isLate = tiers !== undefined && tiers.upload_overdue_ms >= overdueMsMin;
  return [
    {
      label: tiers ? 'Local size' : 'Size',
      value: amount(bytes, 'exactly', size),
      note: 'of one replica',
    },
    tiers && { label: 'Remote size', value: size(tiers.remote_bytes), note: 'in remote storage' },
    tiers && {
      label: 'Upload lag',
      value: size(tiers.upload_lag_bytes),
      note: isLate ? `overdue by ${duration(tiers.upload_overdue_ms)}` : 'not uploaded yet',
      tone: isLate && /** @type {const} */ ('warn'),
    },
  ];
}

/** @param {string} topic */
async function configsTab(topic) {
  const deletion = ui.button(
    'Delete topic',
    act(() => deleteTopic(topic)),
    'small danger',
  );
  return ui.card('Configs', deletion, await configList(topic).catch(refusalOf));
}

/** @param {Schemas['TopicDetail']} detail */
function queuesNotice({ queues = [], queues_partial: isPartial }) {
  const lines = queues.map(({ group, group_base64: base64, jobs, dead_letters: hasDeadOnly }) => {
    const unfinished = jobs && jobs.ready + jobs.running + jobs.retrying + jobs.blocked;
    const live = hasDeadOnly
      ? ''
      : `${amount(unfinished, readyBound(jobs), 'unfinished job')} and `;
    const name = userText(dataOf(group, base64));
    return ['The queue ', name, ` has ${live}${jobCount(jobs, 'dead', 'dead job')}.`];
  });
  if (lines.length > 0) lines.push(['A queue stays, but its jobs in this topic are lost.']);
  if (isPartial) lines.push(['A broker did not respond, so the topic may have unknown queues.']);
  return lines.length > 0 && ui.notice('warn', 'queues', ui.lines(lines));
}

/**
 * @param {string} topic
 * @returns {Promise<import('../lib/dialog.js').Dialog>}
 */
async function deleteTopic(topic) {
  const path = '/v1/topics/{topic}';
  const detail = await get(path, { topic, limit: 1, queues: true });
  const records = amount(detail.summary.records, 'at most', 'record');
  const pending = amount(detail.summary.pending, 'exactly', 'pending record');
  return {
    title: `Delete ${topic}?`,
    body: [
      h(
        'p',
        {},
        `This deletes ${records} and ${pending}, and all that arrive until you confirm.`,
        ' It cannot be undone.',
      ),
      queuesNotice(detail),
      field("Type the topic's name to confirm", input('name', { required: true })),
    ],
    confirm: 'Delete topic',
    danger: true,
    async run(values) {
      if (values('name').trim() !== topic)
        throw new FieldError('name', `the name must be ${topic}`);
      await remove(path, { topic, preview: tokenOf(detail) });
      go(href(['topics']));
      return `Deleted ${topic}.`;
    },
  };
}

/** @type {import('../lib/page.js').Page} */
export async function topicPage(context) {
  const {
    params: [name = ''],
    query,
  } = context;
  const topic = printable(name, 300);
  const tab = ['partitions', 'configs'].find((one) => one === query['tab']) ?? '';
  const paging = tab === 'partitions' ? { limit: pageSize, cursor: query['cursor'] } : { limit: 1 };
  const detail = await get('/v1/topics/{topic}', { topic, ...paging });
  const { summary } = detail;
  const tabs = Object.entries({ '': 'Records', partitions: 'Partitions', configs: 'Configs' });
  return {
    title: topic,
    parents: [['Topics', href(['topics'])]],
    badges: topicBadges(summary),
    actions: !summary.internal && [pauseButton(topic, summary.paused), scheduleButton(topic)],
    body: [
      ui.partial(detail),
      ui.figures([
        { label: 'Records', value: amount(summary.records, 'at most'), note: 'counted by offsets' },
        {
          label: 'Pending',
          value: amount(summary.pending, 'exactly'),
          note: ui.link(href(['pending'], { topic }), 'List pending records'),
        },
        {
          label: 'Partitions',
          value: count(summary.partitions),
          note: `${plural(summary.replication_factor, 'replica')} of each`,
        },
        ...sizeFigures(summary),
      ]),
      ui.choice(
        'Parts of the topic',
        tabs.map(([one, label]) => [label, href(['topics', topic], { tab: one }), one === tab]),
        'tabs',
      ),
      tab === 'partitions' && partitionsTab(detail),
      tab === 'configs' && (await configsTab(topic)),
      tab === '' && (await recordsTab(summary, context)),
    ],
    refreshMs: tab === '' && isFollowing(query) ? live : relaxed,
  };
}
