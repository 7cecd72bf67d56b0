import assert from 'node:assert/strict';
import { test } from 'node:test';

import sinon from 'sinon';

import play from './scenario.cjs';

test('with the fake timers of node:test', { timeout: 60_000 }, (t) => {
  t.mock.timers.enable();
  return play();
});

test("with Sinon's fake timers", { timeout: 60_000 }, () => {
  const clock = sinon.useFakeTimers({ toNotFake: ['nextTick'] });
  return play().finally(() => clock.restore());
});

test("a fake of process.nextTick, which stops Node.js's own HTTP client, is named", () => {
  const clock = sinon.useFakeTimers();
  const played = play();
  clock.restore();
  return assert.rejects(played, /ConfigError: process.nextTick is faked.*toNotFake/);
});
