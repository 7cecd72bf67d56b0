// The undos that a round has declared.

import type { Rules } from './attempts.js';
import { InvalidError } from './errors.js';
import type { Call, History } from './history.js';
import type { Journal } from './journal.js';
import { FinalMisuse, Stall } from './verdict.js';
import { NAME_BYTES_MAX, type Step } from './workflow.js';

const { inspect, types } = process.getBuiltinModule('node:util');

export interface Undo {
  call: Call;
  fn: (step: Step) => unknown;
  rules: Rules;
  /** Is set if no earlier turn can have begun the step. */
  step?: Call | undefined;
}

/** Refuses now what would otherwise fail on the day when the undo is needed. */
export function checkUndo(title: Call | string, name: string, fn: unknown): void {
  if (typeof fn !== 'function' || types.isGeneratorFunction(fn)) {
    throw new FinalMisuse(`the undo of ${title} is ${inspect(fn, { depth: -1 })}; give a function`);
  }
  if (Buffer.byteLength(name) > NAME_BYTES_MAX) {
    throw new FinalMisuse(`the name of ${title} leaves no room for that of its undo; shorten it`);
  }
}

export class Undos {
  /** The function has declared one, or has called `keep`. */
  areUsed = false;
  #declared: Undo[] = [];
  readonly #unstored: Call[] = [];

  constructor(
    private readonly history: History,
    private readonly journal: Journal,
  ) {}

  declare(name: string, fn: Undo['fn'], rules: Rules, step?: Call): void {
    const call = this.history.call('step', name);
    if (call.isReached) {
      throw new InvalidError(`${call} is repeated; give each step and undo a name of its own`);
    }
    if (!call.isWaiting) this.#unstored.push(call);
    // A replay that goes astray must leave nothing that the corrected code would miss.
    if (step || !this.history.lacksStepBefore(Infinity)) this.store();
    call.isReached = call.isWaiting = this.areUsed = true;
    this.#declared.push({ call, fn, rules, step });
  }

  store(): void {
    for (const call of this.#unstored.splice(0)) this.journal.add(call, 'waiting', 'null');
  }

  keep(): void {
    [this.#declared, this.areUsed] = [[], true];
  }

  /** Stores which steps have never begun. No later turn may be able to begin them. */
  waive(): void {
    for (const { call, step } of this.#declared) {
      if (step && !step.hasBegun && !call.outcome) this.journal.store(call, '{"cancelled":true}');
    }
  }

  /** Returns those that are to run, in their order. It throws if the replay went astray. */
  due(): Undo[] {
    const advice = "keep this run's calls with run.version and retry it, or terminate it";
    const missed = this.history.missedStep();
    if (missed) {
      const what = missed.isUndo ? 'declared the undo' : 'reached the stored';
      throw new Stall(
        `the run cannot be undone, because the code has not ${what} ${missed}; ${advice}`,
      );
    }
    if (this.history.end && this.#declared.length === 0) {
      throw new Stall(`the run has begun its undos, but the code now keeps them all; ${advice}`);
    }
    this.store();
    // A refund in a handler of 0.7.0 may have failed for good.
    const isOpen = ({ outcome }: Call) => !outcome || outcome.error !== undefined;
    return this.#declared
      .filter(({ call, step }) => (step?.hasBegun ?? true) && isOpen(call))
      .reverse();
  }
}
