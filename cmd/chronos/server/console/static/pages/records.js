// Reads the delivered records of a topic.

import { Problem, get, messageOf, pageSize } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { field, filters, input, timeField } from '../lib/forms.js';
import { href, integerOf, withQuery } from '../lib/location.js';
import { plural, size } from '../lib/numbers.js';
import { never } from '../lib/page.js';
import { payload } from '../lib/payload.js';
import { dataOf, printable, shellWord, userText } from '../lib/text.js';
import { time } from '../lib/time.js';
import * as ui from '../lib/widgets.js';
import { idWithHistory } from './history_links.js';

/** @typedef {import('../lib/api.js').Schemas} Schemas */
/** @typedef {Record<string, string>} Query */

/**
 * The records that each visit has read so far.
 * @type {WeakMap<object, Schemas['RecordPage']>}
 */
const pages = new WeakMap();

/** @param {Query} query */
const isAtNewest = (query) => !['from', 'offset', 'time', 'cursor'].some((name) => query[name]);

/**
 * Reports whether the page shows new records as they arrive.
 * @param {Query} query
 */
export const isFollowing = (query) => isAtNewest(query) && query['follow'] !== 'off';

/**
 * Shows why the server cannot give a part of a page, so that the other parts stay useful. It throws
 * any other error.
 * @param {unknown} error
 */
export function refusalOf(error) {
  if (!(error instanceof Problem) || ![400, 403, 404, 503].includes(error.status)) throw error;
  return ui.padded(ui.notice('warn', 'error', printable(messageOf(error), 500)));
}

/**
 * @param {Schemas['TopicSummary']} summary
 * @param {import('../lib/page.js').Context} context
 * @returns {Promise<Schemas['RecordPage']>}
 */
async function read({ topic, partitions }, { query, visit }) {
  const { partition = partitions === 1 ? 0 : undefined, from, offset, time, cursor } = query;
  const fetchPage = (/** @type {import('../lib/api.js').Params} */ start) =>
    get('/v1/topics/{topic}/records', { topic, partition, limit: pageSize, ...start });
  const known = pages.get(visit);
  if (known && !isFollowing(query)) return known;
  if (!isAtNewest(query)) {
    return fetchPage(cursor ? { cursor } : offset ? { offset } : time ? { time } : { from });
  }
  const more = known && (await fetchPage({ cursor: known.next_cursor }));
  // If more than a page has arrived, the reader wants the newest records, not the next ones.
  if (!more?.at_end) return fetchPage({ last: pageSize });
  return { ...more, records: [...(known?.records ?? []), ...more.records].slice(-pageSize) };
}

/**
 * @param {string} topic
 * @param {Schemas['LogRecord'][]} records
 */
function list(topic, records) {
  return ui.table(records, (r) => `${r.partition} ${r.offset}`, [
    [
      'Record',
      ({ partition, offset }) =>
        ui.stacked(
          ui.link(href(['topics', topic, partition, offset]), `Offset ${offset}`),
          `partition ${partition}`,
        ),
    ],
    ['Timestamp', (r) => time(r.timestamp_ms)],
    ['Key', (r) => userText(dataOf(r.key, r.key_base64), 40)],
    ['Value', (r) => h('code', {}, userText(dataOf(r.value, r.value_base64), 100)), 'widest'],
  ]);
}

/** @param {Schemas['RecordPage']} page */
function gaps({ unavailable_partitions: unavailable, limited }) {
  const text = unavailable
    ? `The records of ${plural(unavailable, 'partition')} cannot be read at the moment.`
    : 'The server has reached its limit for one read, so this page may lack records.';
  return !!(unavailable || limited) && ui.notice('warn', 'gaps', text);
}

/**
 * @param {Schemas['TopicSummary']} summary
 * @param {import('../lib/page.js').Context} context
 */
async function results(summary, context) {
  const [{ topic }, { query }] = [summary, context];
  try {
    const page = await read(summary, context);
    pages.set(context.visit, page);
    const records = isAtNewest(query) ? page.records.toReversed() : page.records;
    const command = `echo hello | chronos produce ${shellWord(topic, 'TOPIC')}`;
    const none = isAtNewest(query)
      ? ui.empty(
          page,
          'There are no records yet.',
          'A pending record appears here when it is due. This appends one now:',
          command,
        )
      : ui.empty(page, 'There are no records from here on.');
    return [
      gaps(page),
      records.length > 0 ? list(topic, records) : none,
      !isAtNewest(query) && ui.pager(page.at_end ? undefined : page.next_cursor),
    ];
  } catch (error) {
    const refusal = refusalOf(error);
    pages.delete(context.visit);
    return refusal;
  }
}

/**
 * Returns the props of a field that excludes another one.
 * @param {string} other
 */
function replacing(other) {
  const oninput = (/** @type {Event} */ event) => {
    const { form } = /** @type {HTMLInputElement} */ (event.currentTarget);
    Object.assign(form?.elements.namedItem(other) ?? {}, { value: '' });
  };
  return { oninput };
}

/**
 * @param {Schemas['TopicSummary']} summary
 * @param {import('../lib/page.js').Context} context
 */
export async function recordsTab(summary, context) {
  const { query } = context;
  const start = { offset: '', time: '', follow: '' };
  const number = { type: 'number', min: 0 };
  const tools = ui.row(
    isFollowing(query) && ui.badge('Live', 'good'),
    isAtNewest(query) &&
      (isFollowing(query)
        ? ui.linkButton('Stop following', withQuery({ follow: 'off' }), 'small')
        : ui.linkButton('Follow live', withQuery({ follow: '' }), 'small')),
    ui.choice('Where to start', [
      ['Newest', withQuery({ ...start, from: '' }), isAtNewest(query)],
      [
        'Oldest',
        withQuery({ ...start, from: 'earliest' }),
        !!query['from'] && !query['offset'] && !query['time'],
      ],
    ]),
  );
  const form = filters(
    'Read',
    field(
      'Partition',
      input('partition', { ...number, value: query['partition'], placeholder: 'All' }),
    ),
    field(
      'From offset',
      input('offset', { ...number, value: query['offset'], ...replacing('time') }),
    ),
    timeField('Or from time', 'time', integerOf(query['time']), replacing('offset')),
  );
  return ui.card('Records', tools, ui.padded(form), await results(summary, context));
}

/** @type {import('../lib/page.js').Page} */
export async function recordPage({ params: [name = '', partition, offset] }) {
  const topic = printable(name, 300);
  const path = '/v1/topics/{topic}/records/{partition}/{offset}';
  const record = await get(path, { topic, partition, offset });
  const id = record.headers?.find((header) => header.name === 'chronos-job-name');
  const details = ui.facts({
    Timestamp: time(record.timestamp_ms),
    Partition: record.partition,
    Key: userText(dataOf(record.key, record.key_base64), 1000),
    'Schedule ID': id && idWithHistory(dataOf(id.value, id.value_base64), topic),
    Size: size(record.bytes),
  });
  const cut =
    'This record is too large for the HTTP API, so it is cut. Read it with chronos consume.';
  return {
    title: `Offset ${record.offset}`,
    parents: [
      ['Topics', href(['topics'])],
      [topic, href(['topics', topic])],
    ],
    body: [record.truncated && ui.notice('warn', 'cut', cut), payload(record, details)],
    refreshMs: never,
  };
}
