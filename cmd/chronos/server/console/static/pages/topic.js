// One topic, with tabs for its records, partitions and configs.

import { get, pageSize, post, remove } from '../lib/api.js';
import { act, ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { field, input } from '../lib/forms.js';
import { go, href } from '../lib/location.js';
import { count, duration, plural, size } from '../lib/numbers.js';
import { live, relaxed } from '../lib/page.js';
import { printable, userText } from '../lib/text.js';
import * as ui from '../lib/widgets.js';
import { pauseButton, scheduleButton } from './pending_actions.js';
import { isFollowing, recordsTab, refusalOf } from './records.js';
import { topicBadges } from './topics.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {Schemas['TopicConfigs']['configs'][number]} Config */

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
    { label: tiers ? 'Local size' : 'Size', value: size(bytes), note: 'of one replica' },
    tiers && { label: 'Remote size', value: size(tiers.remote_bytes), note: 'in remote storage' },
    tiers && {
      label: 'Upload lag',
      value: size(tiers.upload_lag_bytes),
      note: isLate ? `overdue by ${duration(tiers.upload_overdue_ms)}` : 'not uploaded yet',
      tone: isLate && /** @type {const} */ ('warn'),
    },
  ];
}

/**
 * @param {string} topic
 * @param {string} name
 * @param {string | null} value is null for the default
 */
async function setConfig(topic, name, value) {
  await post('/v1/topics/{topic}/configs', { topic }, { set: { [name]: value } });
  return value === null ? `${name} has its default again.` : `${name} is now ${value}.`;
}

/**
 * @param {string} topic
 * @param {Config} config
 */
function configButtons(topic, { name, value, description, is_default: isDefault }) {
  const edit = () =>
    ask({
      title: `Edit ${name}`,
      body: field('Value', input('value', { value: value ?? '', class: 'code' }), description),
      confirm: 'Save',
      run: (values) => setConfig(topic, name, values('value').trim()),
    });
  const reset = () =>
    ask({
      title: `Reset ${name}?`,
      body: h(
        'p',
        {},
        "The topic will use the server's default in place of ",
        userText(value ?? ''),
        '.',
      ),
      confirm: 'Reset',
      run: () => setConfig(topic, name, null),
    });
  return ui.row(
    !isDefault && ui.button('Reset', reset, 'small', `Reset ${name}`),
    ui.button('Edit', edit, 'small', `Edit ${name}`),
  );
}

/**
 * Returns a large number of milliseconds or bytes in a readable unit.
 * @param {Config} config
 */
function inUnits({ name, value }) {
  const n = Number(value);
  if (!(n >= 1024 && Number.isSafeInteger(n))) return false;
  return name.endsWith('.ms') ? duration(n) : name.endsWith('.bytes') && size(n);
}

/** @param {string} topic */
async function configList(topic) {
  const { configs } = await get('/v1/topics/{topic}/configs', { topic });
  configs.sort((a, b) => Number(a.is_default) - Number(b.is_default) || (a.name < b.name ? -1 : 1));
  return ui.table(configs, (c) => c.name, [
    ['Name', (c) => ui.stacked(h('code', {}, c.name), c.description), 'widest'],
    ['Value', (c) => ui.stacked(userText(c.value ?? undefined), inUnits(c))],
    ['Source', (c) => (c.is_default ? ui.muted('Default') : ui.badge('This topic', 'info'))],
    ['Actions', (c) => (c.read_only ? ui.muted('Read-only') : configButtons(topic, c)), 'actions'],
  ]);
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

/** @param {string} topic */
async function deleteTopic(topic) {
  const { records, pending } = (await get('/v1/topics/{topic}', { topic, limit: 1 })).summary;
  const content =
    records === undefined || pending === undefined
      ? 'all its records, including the pending ones'
      : `${plural(records, 'record')} and ${plural(pending, 'pending record')}`;
  ask({
    title: `Delete ${topic}?`,
    body: [
      h('p', {}, `This deletes ${content}. It cannot be undone.`),
      field("Type the topic's name to confirm", input('name', { required: true })),
    ],
    confirm: 'Delete topic',
    danger: true,
    async run(values) {
      if (values('name').trim() !== topic) throw new Error(`the name must be ${topic}`);
      await remove('/v1/topics/{topic}', { topic });
      go(href(['topics']));
      return `Deleted ${topic}.`;
    },
  });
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
        { label: 'Records', value: count(summary.records), note: 'visible to consumers' },
        {
          label: 'Pending',
          value: count(summary.pending),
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
