// Checks patch of lib/dom.js against a fresh render, on seeded random trees.

import { expect, open, test } from '../support/fixtures.js';

/**
 * Runs in the page. It returns the first fault, or "".
 * @param {{seeds: number, rounds: number}} size
 */
async function findFault({ seeds, rounds }) {
  /** @type {typeof import('../../../cmd/chronos/server/console/static/lib/dom.js')} */
  const { h, patch, svg } = await import(new URL('console/lib/dom.js', location.href).href);
  const root = document.body.appendChild(h('div'));
  let state = 0;
  const below = (/** @type {number} */ n) => (state = (state * 48271) % 2147483647) % n;
  /** @type {<T extends unknown[]>(...choices: T) => T[number]} */
  const pick = (...choices) => choices[below(choices.length)];
  const handlers = [undefined, () => {}, () => {}];

  /** @type {(depth: number) => import('../../../cmd/chronos/server/console/static/lib/dom.js').Child[]} */
  const children = (depth) =>
    Array.from({ length: below(6) }, () => {
      if (depth === 0 || below(4) === 0) return pick('', '<b>', undefined, ['x', 0, null]);
      const props = {
        class: pick(undefined, 'one', 'two'),
        style: pick(undefined, 'left: 1px', 'top: 2%'),
        title: pick(false, true),
        'data-key': pick(undefined, undefined, 'a', 'b', 'c', ''), // Keys may repeat.
        onclick: pick(...handlers),
        onfocus: pick(...handlers),
      };
      if (below(8) === 0) return svg('a', props, pick(undefined, svg('path', props)));
      return h(
        /** @type {'div' | 'p' | 'a'} */ (pick('div', 'div', 'p', 'a')),
        props,
        children(depth - 1),
      );
    });

  /** Returns rows with distinct keys in a random order, with other nodes between them. */
  const rows = () =>
    [...'abcdefgh']
      .map((key) => ({ key, rank: below(100) }))
      .filter(({ rank }) => rank >= 20)
      .sort((one, other) => one.rank - other.rank)
      .map(({ key }) => [
        pick(undefined, 'text', h('div')),
        h('div', { 'data-key': key }, h('input', { name: key }), children(1)),
      ]);

  const handlersOf = (/** @type {Element} */ parent) =>
    [...parent.querySelectorAll('*')]
      .flatMap((element) => ['onclick', 'onfocus'].map((name) => Reflect.get(element, name)))
      .map((handler) => handlers.indexOf(handler ?? undefined))
      .join();

  for (let seed = 1; seed <= seeds; seed++) {
    state = seed;
    root.replaceChildren();
    const render = seed % 2 === 0 ? rows : () => children(3);
    for (let round = 0; round < rounds; round++) {
      const inputs = [...root.querySelectorAll('input')];
      const focused = inputs.at(below(inputs.length || 1));
      focused?.focus();
      const start = state;
      const fresh = h('div', {}, render());
      state = start;
      patch(root, render());
      const stays = (/** @type {HTMLInputElement} */ input) =>
        fresh.querySelector(`[name=${input.name}]`) !== null;
      const fault = Object.entries({
        'the tree differs': !root.isEqualNode(fresh),
        'a handler differs': handlersOf(root) !== handlersOf(fresh),
        'a keyed row was replaced': inputs.some((input) => stays(input) !== input.isConnected),
        'the focus was lost': focused && stays(focused) && document.activeElement !== focused,
      }).find(([, isFound]) => isFound);
      if (fault) return `seed ${seed}, round ${round}: ${fault[0]}`;
    }
  }
  return '';
}

test('a patched tree equals a fresh one, and keeps keyed rows and the focus', async ({
  page,
  server,
}) => {
  await open(page, server, '#/nowhere');
  expect(await page.evaluate(findFault, { seeds: 40, rounds: 12 })).toBe('');
});
