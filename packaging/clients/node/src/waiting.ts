// Real time, and the signals that end a wait.
//
// An application's test may fake the global timers and those of node:timers, or run in jsdom, which
// has no setImmediate and an AbortSignal of its own. So the library keeps the functions that it
// finds when it is loaded, and uses no AbortSignal for itself.

import { ConfigError } from './errors.js';

const { performance } = process.getBuiltinModule('node:perf_hooks');
const timers = process.getBuiltinModule('node:timers');
const { runInThisContext } = process.getBuiltinModule('node:vm');

export const { setTimeout, clearTimeout, setInterval, clearInterval, setImmediate } = timers;

/** Node.js fires a longer timer at once. */
export const TIMER_MAX_MS = 2 ** 31 - 1;

/** Jest gives a test a copy of `process`, which Node.js's own modules do not use. */
const realProcess = runInThisContext('process') as NodeJS.Process;

/** Refuses to wait for a socket that can never respond. Sinon's fakes have the field `clock`. */
export function checkNextTick(): void {
  if (!('clock' in realProcess.nextTick)) return;
  const advice = "give useFakeTimers the option toNotFake: ['nextTick']";
  throw new ConfigError(`process.nextTick is faked, which stops all sockets; ${advice}`);
}

/** Returns the milliseconds of a monotonic clock. */
export function now(): number {
  return performance.now();
}

/** Resolves when the event loop has handled the input that has arrived. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** A flag that is set once, and then tells its listeners. */
export class Latch {
  readonly #listeners = new Set<() => void>();
  #isSet = false;

  get isSet(): boolean {
    return this.#isSet;
  }

  set(): void {
    if (this.#isSet) return;
    this.#isSet = true;
    for (const listener of this.#listeners) listener();
  }

  /** Adds a listener, and returns the function that removes it. */
  listen(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}

/** Waits for the time or the latch, whichever comes first. */
export function pause(ms: number, latch?: Latch): Promise<void> {
  return new Promise((resolve) => {
    if (latch?.isSet) return resolve();
    const timer = setTimeout(end, Math.min(Math.max(ms, 0), TIMER_MAX_MS));
    const forget = latch?.listen(end);
    function end() {
      clearTimeout(timer);
      forget?.();
      resolve();
    }
  });
}
