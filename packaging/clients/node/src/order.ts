// Lets the calls of a round return one at a time, in the order in which they ended.

import type { History } from './history.js';
import { now } from './waiting.js';

/** The time without a call after which a stored step counts as removed by a deploy. */
const PATIENCE_MS = 1000;

export class Order {
  resumed = 0;
  /** When a call last began or returned. */
  #movedAt = now();
  readonly #queue: { sequence: number; mayEnd: boolean; resume: () => void }[] = [];
  #isPatient = true;

  constructor(private readonly history: History) {}

  noteCall(): void {
    this.#movedAt = now();
  }

  noteResumption(): void {
    this.resumed++;
    this.noteCall();
  }

  /** Waits for `resumeNext`. With `mayEnd`, the caller may then end the function. */
  wait(sequence: number, mayEnd: boolean): Promise<void> {
    const index = this.#queue.findLastIndex((other) => other.sequence <= sequence) + 1;
    return new Promise((resume) => this.#queue.splice(index, 0, { sequence, mayEnd, resume }));
  }

  /** Returns 0 if a call has gone on, and otherwise how long the next one must wait. */
  resumeNext(): number {
    const [head] = this.#queue;
    if (!head) return Infinity;
    if (head.mayEnd && this.#isPatient && this.history.lacksStepBefore(head.sequence)) {
      const ms = this.patienceMs();
      if (ms > 0) return ms;
      this.#isPatient = false;
    }
    this.#queue.shift()!.resume();
    return 0;
  }

  /** Returns how much longer a branch that awaits something else may need to reach its step. */
  patienceMs(): number {
    return Math.max(this.#movedAt + PATIENCE_MS - now(), 0);
  }
}
