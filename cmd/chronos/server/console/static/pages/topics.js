// The list of topics, and the dialog that creates one.

import { get, pageSize, post } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { checkbox, field, input, pairsOf, searchFilter } from '../lib/forms.js';
import { icon } from '../lib/icons.js';
import { amount } from '../lib/known.js';
import { go, href } from '../lib/location.js';
import { count, plural, size } from '../lib/numbers.js';
import { relaxed } from '../lib/page.js';
import { FieldError } from '../lib/submit.js';
import * as ui from '../lib/widgets.js';
import { configValue } from './topic_configs.js';

/** @param {import('../lib/api.js').Schemas['TopicSummary']} summary */
export function topicBadges({ internal, paused, under_replicated: behind, offline, tiers }) {
  return [
    internal && ui.badge('Internal'),
    tiers !== undefined && ui.badge('Tiered', 'info'),
    paused && ui.badge('Paused', 'warn'),
    behind > 0 && ui.badge(`${count(behind)} under-replicated`, 'warn'),
    offline > 0 && ui.badge(`${count(offline)} offline`, 'bad'),
  ];
}

/** @param {import('../lib/submit.js').Values} values */
function configsOf(values) {
  const pairs = pairsOf(values, 'configs');
  const [twice] = pairs.find(([name], i) => pairs.findIndex(([other]) => other === name) < i) ?? [];
  if (twice) throw new FieldError('configs', `${twice} has two values; keep one`);
  return Object.fromEntries(
    pairs.map(([name, text]) => [name, configValue(name, text, 'configs')]),
  );
}

/** @returns {import('../lib/dialog.js').Dialog} */
function createTopic() {
  const number = { type: 'number', min: 1, placeholder: "The server's default" };
  const configs = h('textarea', { name: 'configs', rows: 3, class: 'code', spellcheck: 'false' });
  return {
    title: 'Create a topic',
    body: [
      field(
        'Name',
        input('topic', { required: true }),
        'Letters, digits, dots, dashes and underscores.',
      ),
      field('Partitions', input('partitions', number)),
      field('Replication factor', input('replication_factor', number)),
      field('Configs', configs, 'One on each line, such as retention.ms=7d.'),
    ],
    confirm: 'Create',
    async run(values) {
      const wanted = { ...values.changes, configs: configsOf(values) };
      const { topic, partitions } = await post('/v1/topics', {}, wanted);
      go(href(['topics', topic]));
      return `Created ${topic} with ${plural(partitions, 'partition')}.`;
    },
  };
}

/** @type {import('../lib/page.js').Page} */
export async function topicsPage({ query: { search, internal, cursor } }) {
  const params = { search, internal: internal && true, cursor, limit: pageSize };
  const page = await get('/v1/topics', params);
  const list = ui.table(page.topics, (t) => t.topic, [
    ['Topic', (t) => ui.row(ui.link(href(['topics', t.topic]), t.topic), topicBadges(t))],
    ['Partitions', (t) => count(t.partitions), 'number'],
    ['Replicas', (t) => t.replication_factor, 'number'],
    ['Records', (t) => amount(t.records, 'at most'), 'number'],
    [
      'Pending',
      ({ topic, pending }) =>
        pending
          ? ui.link(href(['pending'], { topic }), count(pending))
          : ui.muted(amount(pending, 'exactly')),
      'number',
    ],
    ['Size', (t) => amount(t.bytes, 'exactly', size), 'number'],
  ]);
  const none = search
    ? ui.message('No topic matches.')
    : ui.message(
        'There are no topics.',
        'Create one here, or in a terminal:',
        'chronos topic create demo',
      );
  return {
    title: 'Topics',
    summary: plural(page.total, search ? 'matching topic' : 'topic'),
    actions: ui.button([icon('plus'), 'Create a topic'], act(createTopic), 'primary'),
    body: [
      ui.partial(page),
      searchFilter(search, checkbox('Include internal topics', 'internal', !!internal)),
      ui.card('By name', false, page.topics.length > 0 ? list : none, ui.pager(page.next_cursor)),
    ],
    refreshMs: relaxed,
  };
}
