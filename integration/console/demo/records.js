// The records of an invented online shop.

export const second = 1000;
export const minute = 60 * second;
export const hour = 60 * minute;
export const day = 24 * hour;

/** @typedef {import('chronos-api').components['schemas']['NewRecord']} NewRecord */

/** @param {number} low @param {number} high */
export const between = (low, high) => low + Math.floor(Math.random() * (high - low));
/** @template T @param {T[]} items */
export const pick = (items) => items[between(0, items.length)];

const products = [
  { sku: 'KTL-104', name: 'Gooseneck kettle', cents: 6490 },
  { sku: 'GRD-220', name: 'Burr grinder', cents: 12900 },
  { sku: 'BNS-011', name: 'House blend, 1 kg', cents: 2450 },
  { sku: 'BNS-038', name: 'Single origin, 250 g', cents: 1190 },
  { sku: 'FLT-002', name: 'Paper filters', cents: 490 },
  { sku: 'MUG-317', name: 'Stoneware mug', cents: 1800 },
];

/** @type {Record<string, number>} */
const lastNumbers = {};

/** Returns the next name of a kind, such as order-48213. @param {string} kind */
function next(kind) {
  lastNumbers[kind] ??= between(10_000, 90_000);
  return `${kind}-${++lastNumbers[kind]}`;
}

const customer = () => `customer-${between(10_000, 60_000)}`;
const items = () => Array.from({ length: between(1, 4) }, () => pick(products));

/**
 * @param {string} key
 * @param {string} source the service that has produced the record
 * @param {NewRecord['value']} value
 * @returns {NewRecord}
 */
function record(key, source, value) {
  return { key, value, headers: { 'content-type': 'application/json', source } };
}

/**
 * Maps each topic to a function that makes one of its records.
 * @type {Record<string, () => NewRecord>}
 */
export const make = {
  orders() {
    const [order, lines] = [next('order'), items()];
    return record(order, 'checkout', {
      order,
      customer: customer(),
      status: pick(['placed', 'placed', 'paid', 'paid', 'shipped', 'delivered']),
      items: lines,
      total_cents: lines.reduce((sum, line) => sum + line.cents, 0),
      currency: 'EUR',
    });
  },
  inventory() {
    const { sku } = pick(products);
    const warehouse = pick(['leipzig', 'lyon', 'porto']);
    return record(sku, 'warehouse', { sku, warehouse, in_stock: between(0, 900) });
  },
  'cart-reminders'() {
    const cart = next('cart');
    return record(cart, 'storefront', { cart, customer: customer(), items: items() });
  },
  'payment-timeouts'() {
    const order = next('order');
    const method = pick(['card', 'card', 'bank transfer', 'wallet']);
    return record(order, 'checkout', { order, method, action: 'release the reserved stock' });
  },
  'review-requests'() {
    const order = next('order');
    return record(order, 'fulfilment', { order, customer: customer(), sku: pick(products).sku });
  },
  'subscription-renewals'() {
    const subscription = next('subscription');
    const plan = pick(['monthly', 'monthly', 'quarterly', 'yearly']);
    return record(subscription, 'billing', { subscription, customer: customer(), plan });
  },
  emails() {
    const template = pick(['order-confirmation', 'shipping-update', 'back-in-stock', 'welcome']);
    const language = pick(['en', 'en', 'de', 'fr', 'pt']);
    return record(next('mail'), 'notifications', {
      to: `${customer()}@example.com`,
      template,
      language,
    });
  },
  webhooks() {
    const event = pick(['order.paid', 'order.shipped', 'refund.issued']);
    const partner = pick(['carrier', 'marketplace', 'accounting']);
    return record(next('event'), 'integrations', { event, partner, order: next('order') });
  },
  invoices() {
    const invoice = next('invoice');
    return record(invoice, 'billing', { invoice, customer: customer(), items: items() });
  },
};

/**
 * Makes a record of a topic that is due at a time, with its key as the schedule ID.
 * @param {string} topic
 * @param {number} due
 * @returns {NewRecord}
 */
export function scheduled(topic, due) {
  const plain = make[topic]();
  return { ...plain, schedule: { due, id: plain.key } };
}

/** How busy the shop is in each hour of the day, in UTC. */
const rhythm = [2, 1, 1, 1, 1, 2, 4, 6, 7, 8, 9, 11, 10, 8, 7, 8, 10, 13, 16, 15, 12, 8, 5, 3];

/**
 * Returns a random time in a span. The times follow the daily rhythm, and thin out with distance.
 * @param {number} from
 * @param {number} span
 */
export function dueTime(from, span) {
  for (;;) {
    const due = from + Math.floor(span * Math.random() ** 1.25);
    if (between(0, Math.max(...rhythm)) < rhythm[new Date(due).getUTCHours()]) return due;
  }
}

/** @type {[topic: string, schedule: NewRecord['schedule']][]} */
const recurrences = [
  ['maintenance', { id: 'refresh-stock-levels', every: '30s' }],
  ['maintenance', { id: 'sync-exchange-rates', every: '15m' }],
  ['maintenance', { id: 'rebuild-search-index', cron: '0 * * * *' }],
  ['maintenance', { id: 'purge-expired-carts', cron: '30 3 * * *', tz: 'Europe/Berlin' }],
  ['maintenance', { id: 'close-the-books', cron: '0 6 1 * *', tz: 'Europe/Berlin' }],
  ['emails', { id: 'daily-sales-report', cron: '0 7 * * MON-FRI', tz: 'America/New_York' }],
  ['emails', { id: 'weekly-newsletter', cron: '0 10 * * 4', tz: 'Europe/Berlin' }],
  ['emails', { id: 'sale-countdown', every: '1d', count: 7 }],
];

export const recurringJobs = recurrences.map(([topic, schedule]) => ({
  topic,
  record: { ...record(schedule?.id ?? '', 'scheduler', { task: schedule?.id }), schedule },
}));
