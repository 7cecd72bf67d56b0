import { test, vi } from 'vitest';

import play from './scenario.cjs';

test('with real timers', () => play(), 60_000);

test("with Vitest's fake timers", { timeout: 60_000 }, () => {
  vi.useFakeTimers();
  return play().finally(vi.useRealTimers);
});
