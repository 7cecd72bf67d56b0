// Consumer groups: the list, one group's lag, and the reset of its offsets.

import { get, pageSize, post } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { field, input, only, searchFilter, select, timeField } from '../lib/forms.js';
import { amount, boundOf } from '../lib/known.js';
import { href } from '../lib/location.js';
import { count, plural, sum } from '../lib/numbers.js';
import { relaxed } from '../lib/page.js';
import { preview } from '../lib/preview.js';
import { FieldError } from '../lib/submit.js';
import { dataOf, printable, userText } from '../lib/text.js';
import * as ui from '../lib/widgets.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {import('../lib/text.js').Data} Data */
/** @typedef {import('../lib/dialog.js').Dialog} Dialog */

/** The members and the preview of a reset show this many rows. */
const rowsMax = 100;

/** @param {{state: string}} group */
function stateBadge({ state }) {
  return ui.badge(state, state === 'Stable' ? 'good' : state === 'Empty' ? 'plain' : 'warn');
}

/**
 * @param {number | undefined} lag
 * @param {{lag?: number}[]} all
 */
function lagBar(lag, all) {
  return ui.measured(count(lag), ui.bar((lag ?? 0) / Math.max(...all.map((one) => one.lag ?? 0))));
}

/** @type {import('../lib/page.js').Page} */
export async function groupsPage({ query: { search, cursor } }) {
  const page = await get('/v1/groups', { search, cursor, limit: pageSize });
  const groups = page.groups.map((g) => ({ ...g, name: dataOf(g.group, g.group_base64) ?? '' }));
  const list = ui.table(groups, (g) => href([g.name]), [
    ['Group', (g) => ui.link(href(['groups', g.name]), userText(g.name))],
    ['State', stateBadge],
    ['Topics', (g) => printable(g.topics.join(', '))],
    // Only an empty group has no members. For any other, 0 means that they are unknown.
    ['Members', (g) => (g.state !== 'Empty' && !g.members ? '–' : count(g.members)), 'number'],
    ['Lag', (g) => lagBar(g.lag, groups), 'wide'],
  ]);
  const none = search
    ? ui.empty(page, 'No group matches.')
    : ui.empty(
        page,
        'There are no consumer groups.',
        'This command reads a topic as a member of a group:',
        'kcat -b 127.0.0.1:9092 -G readers demo',
      );
  return {
    title: 'Consumer groups',
    summary: 'The lag of a group is the number of offsets that it has not committed yet.',
    body: [
      ui.partial(page),
      searchFilter(search),
      ui.card('By name', false, groups.length > 0 ? list : none, ui.pager(page.next_cursor)),
    ],
    refreshMs: relaxed,
  };
}

/** @param {import('../lib/submit.js').Values} values */
function resetOf(values) {
  const [to, offset, time, partition] = ['to', 'offset', 'time', 'partition'].map(values);
  if (to === 'offset' && !offset) throw new FieldError('offset', 'enter the offset');
  if (to === 'time' && !time) throw new FieldError('time', 'enter the time');
  return {
    topic: values('topic').trim() || undefined,
    partition: partition ? Number(partition) : undefined,
    ...(to === 'offset'
      ? { to_offset: Number(offset) }
      : to === 'time'
        ? { to_time: Number(time) }
        : { to }),
  };
}

/**
 * @param {Data} group
 * @param {ReturnType<typeof resetOf>} reset
 * @returns {Promise<Dialog>}
 */
async function confirmReset(group, reset) {
  const { found, apply } = await preview((fields) =>
    post('/v1/groups/{group}/reset', { group }, { ...reset, ...fields }),
  );
  const { moves } = found;
  // Transaction markers and compacted records have offsets too.
  const changes = moves.map(({ from, to }) => to - (from ?? to));
  const again = amount(-sum(changes.filter((n) => n < 0)) || 0, 'at most', 'record');
  const skipped = amount(sum(changes.filter((n) => n > 0)), 'at most', 'record');
  const partitions = plural(moves.length, 'partition');
  const uncounted = moves.filter(({ from }) => typeof from !== 'number').length;
  return {
    title: `Reset ${partitions}?`,
    body: [
      h('p', {}, `The group will read ${again} again, and skip ${skipped}.`),
      uncounted > 0 &&
        h('p', {}, `That leaves out ${plural(uncounted, 'partition')} without a committed offset.`),
      ui.warnings(found.warnings),
      ui.table(moves.slice(0, rowsMax), (m) => `${m.topic} ${m.partition}`, [
        ['Topic', (m) => m.topic],
        ['Partition', (m) => m.partition, 'number'],
        ['From', (m) => count(m.from ?? undefined), 'number'],
        ['To', (m) => count(m.to), 'number'],
      ]),
      moves.length > rowsMax && ui.muted(`These are the first ${rowsMax} partitions.`),
    ],
    confirm: `Reset ${partitions}`,
    danger: true,
    run: (_, progress) =>
      apply(progress, (done) => `Reset ${plural(done.moves.length, 'partition')}.`),
  };
}

/**
 * @param {Data} group
 * @returns {Dialog}
 */
function previewReset(group) {
  const targets = {
    earliest: 'The oldest record',
    latest: 'The end',
    time: 'A time',
    offset: 'An offset',
  };
  return {
    title: 'Reset the offsets',
    body: [
      field('Topic', input('topic', { placeholder: 'All topics of the group' })),
      field('Partition', input('partition', { type: 'number', min: 0, placeholder: 'All' })),
      field('Reset to', select('to', Object.entries(targets), 'earliest')),
      only(
        'to',
        'offset',
        'earliest',
        field('Offset', input('offset', { type: 'number', min: 0 })),
      ),
      only('to', 'time', 'earliest', timeField('Time', 'time')),
    ],
    confirm: 'Preview',
    run: async (values) => confirmReset(group, resetOf(values)),
  };
}

/** @type {import('../lib/page.js').Page} */
export async function groupPage({ params: [group = ''], query: { cursor } }) {
  const detail = await get('/v1/groups/{group}', { group, cursor, limit: pageSize });
  const { members, partitions } = detail;
  const offsets = ui.table(partitions, (p) => `${p.topic} ${p.partition}`, [
    ['Topic', ({ topic }) => ui.link(href(['topics', topic]), topic)],
    ['Partition', (p) => p.partition, 'number'],
    ['Committed', (p) => count(p.committed), 'number'],
    ['End offset', (p) => count(p.end), 'number'],
    ['Lag', (p) => lagBar(p.lag, partitions), 'wide'],
    ['Client', (p) => userText(p.client_id, 40)],
  ]);
  const clients = ui.table(members.slice(0, rowsMax), (m) => m.member_id, [
    ['Client', (m) => userText(m.client_id, 60)],
    ['Member ID', (m) => userText(m.member_id, 80)],
    ['Host', (m) => m.client_host.replace(/^\//, '')],
    ['Partitions', (m) => count(m.partitions), 'number'],
  ]);
  /** @type {[Data, string][]} */
  const parents = [['Consumer groups', href(['groups'])]];
  if (detail.state === 'Unknown') {
    const text = "The group's coordinator did not respond, so its lag and members are unknown.";
    return { title: group, parents, body: ui.notice('warn', 'unknown', text), refreshMs: relaxed };
  }
  return {
    title: group,
    parents,
    badges: stateBadge(detail),
    actions: ui.button(
      'Reset offsets',
      act(() => previewReset(group)),
    ),
    body: [
      ui.partial(detail),
      ui.figures([
        {
          label: 'Lag',
          value: amount(detail.lag, boundOf(detail)),
          note: 'offsets behind the end',
        },
        { label: 'Members', value: count(members.length), note: `${detail.type} protocol` },
      ]),
      ui.card(
        'Lag by partition',
        false,
        partitions.length > 0 ? offsets : ui.empty(detail, 'The group has no committed offsets.'),
        ui.pager(detail.next_cursor),
      ),
      ui.card(
        'Members',
        members.length > rowsMax && ui.muted(`first ${rowsMax}`),
        members.length > 0 ? clients : ui.message('No consumer is connected.'),
      ),
    ],
    refreshMs: relaxed,
  };
}
