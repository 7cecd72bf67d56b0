// Consumer groups: the list, one group's lag, and the reset of its offsets.

import { get, pageSize, post } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { field, input, searchFilter, select, timeField } from '../lib/forms.js';
import { href } from '../lib/location.js';
import { count, plural, sum } from '../lib/numbers.js';
import { relaxed } from '../lib/page.js';
import { dataOf, printable, userText } from '../lib/text.js';
import * as ui from '../lib/widgets.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {import('../lib/text.js').Data} Data */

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
    // A stable group has members, so 0 means that the reader may not describe it.
    ['Members', (g) => (g.state === 'Stable' && !g.members ? '–' : count(g.members)), 'number'],
    ['Lag', (g) => lagBar(g.lag, groups), 'wide'],
  ]);
  const none = search
    ? ui.empty('No group matches.')
    : ui.empty(
        'There are no consumer groups.',
        'This command reads a topic as a member of a group:',
        'kcat -b 127.0.0.1:9092 -G readers demo',
      );
  return {
    title: 'Consumer groups',
    summary: 'The lag of a group is the number of records that it has not committed yet.',
    body: [
      ui.partial(page),
      searchFilter(search),
      ui.card('By name', false, groups.length > 0 ? list : none, ui.pager(page.next_cursor)),
    ],
    refreshMs: relaxed,
  };
}

/** @param {import('../lib/forms.js').Values} values */
function resetOf(values) {
  const [to, offset, time, partition] = ['to', 'offset', 'time', 'partition'].map(values);
  if (to === 'offset' && !offset) throw new Error('enter the offset');
  if (to === 'time' && !time) throw new Error('enter the time');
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
 * @param {Schemas['ShareMoves']['moves']} moves
 * @param {string[]} warnings
 */
function confirmReset(group, reset, moves, warnings) {
  const changes = moves.map(({ from, to }) => to - (from ?? to));
  const again = plural(-sum(changes.filter((n) => n < 0)) || 0, 'record');
  const skipped = plural(sum(changes.filter((n) => n > 0)), 'record');
  const partitions = plural(moves.length, 'partition');
  const uncounted = moves.filter(({ from }) => typeof from !== 'number').length;
  ask({
    title: `Reset ${partitions}?`,
    body: [
      h('p', {}, `The group will read ${again} again, and skip ${skipped}.`),
      uncounted > 0 &&
        h('p', {}, `That leaves out ${plural(uncounted, 'partition')} without a committed offset.`),
      'to' in reset &&
        reset.to === 'latest' &&
        h('p', {}, 'It will also skip the records that arrive until you confirm.'),
      ...warnings.map((text) => ui.notice('warn', text, `Warning: ${text}.`)),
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
    async run() {
      const done = await post('/v1/groups/{group}/reset', { group }, reset);
      return `Reset ${plural(done.moves.length, 'partition')}.`;
    },
  });
}

/** @param {Data} group */
function previewReset(group) {
  const offset = field('Offset', input('offset', { type: 'number', min: 0 }));
  const time = timeField('Time', 'time');
  offset.hidden = time.hidden = true;
  const onchange = (/** @type {Event} */ event) => {
    const { value } = /** @type {HTMLSelectElement} */ (event.currentTarget);
    [offset.hidden, time.hidden] = [value !== 'offset', value !== 'time'];
  };
  const targets = {
    earliest: 'The oldest record',
    latest: 'The end',
    time: 'A time',
    offset: 'An offset',
  };
  ask({
    title: 'Reset the offsets',
    body: [
      field('Topic', input('topic', { placeholder: 'All topics of the group' })),
      field('Partition', input('partition', { type: 'number', min: 0, placeholder: 'All' })),
      field('Reset to', select('to', Object.entries(targets), 'earliest', { onchange })),
      offset,
      time,
    ],
    confirm: 'Preview',
    async run(values, progress) {
      const reset = resetOf(values);
      const { moves, warnings = [] } = await post(
        '/v1/groups/{group}/reset',
        { group },
        { ...reset, dry_run: true },
      );
      if (!progress.isStopped()) confirmReset(group, reset, moves, warnings);
    },
  });
}

/** @type {import('../lib/page.js').Page} */
export async function groupPage({ params: [group = ''], query: { cursor } }) {
  const detail = await get('/v1/groups/{group}', { group, cursor, limit: pageSize });
  const { members, partitions, unknown_lag_partitions: isPartial } = detail;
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
    actions: ui.button('Reset offsets', () => previewReset(group)),
    body: [
      ui.partial(detail),
      ui.figures([
        {
          label: 'Lag',
          value: `${isPartial ? 'at least ' : ''}${count(detail.lag)}`,
          note: 'records behind the end',
        },
        { label: 'Members', value: count(members.length), note: `${detail.type} protocol` },
      ]),
      ui.card(
        'Lag by partition',
        false,
        partitions.length > 0 ? offsets : ui.empty('The group has no committed offsets.'),
        ui.pager(detail.next_cursor),
      ),
      ui.card(
        'Members',
        members.length > rowsMax && ui.muted(`first ${rowsMax}`),
        members.length > 0 ? clients : ui.empty('No consumer is connected.'),
      ),
    ],
    refreshMs: relaxed,
  };
}
