// Runs the attempts of a turn's steps and undos, within their time limits.

import { InvalidError, TimeoutError, checkNames } from './errors.js';
import type { Call, Failure } from './history.js';
import type { Stepping } from './job.js';
import { ERROR_CHARACTERS_MAX, type Journal } from './journal.js';
import { checkSize, durationMs, jsonOf } from './record.js';
import { Stall, judge, reasonOf, shorten, textOf } from './verdict.js';
import { now } from './waiting.js';
import type { Step, UndoOptions } from './workflow.js';

const { AsyncLocalStorage } = process.getBuiltinModule('node:async_hooks');

const OPTIONS = ['attempts', 'backoff', 'backoffFactor', 'backoffMax', 'backoffJitter', 'timeout'];
const STEP_OPTIONS = [...OPTIONS, 'undo'];

export interface Rules {
  attempts: number;
  timeoutMs: number;
  backoffMs(failures: number): number;
}

interface Running {
  call: Call;
  rules: Rules;
  number: number;
  limitAt: number;
  isStuck: boolean;
  abort?: AbortController;
}

/** Creates the signal only for a step that reads it. */
class StepAttempt implements Step {
  readonly attempt: number;
  readonly #running: Running;

  constructor(running: Running) {
    this.attempt = running.number;
    this.#running = running;
  }

  get signal(): AbortSignal {
    return (this.#running.abort ??= new AbortController()).signal;
  }
}

/** The turn in whose step the caller is. */
const current = new AsyncLocalStorage<Attempts>();

export function failureOf(error: unknown): { error: string; traceback: string } {
  const [text, traceback] = [textOf(error), reasonOf(error)];
  return {
    error: shorten(text, ERROR_CHARACTERS_MAX),
    traceback: shorten(traceback, ERROR_CHARACTERS_MAX),
  };
}

export function stallOf(call: Call, { error, traceback = '' }: Failure): Stall {
  return new Stall(`${call} has failed: ${error}\n${traceback}`.trim());
}

function overdue({ rules }: Running): TimeoutError {
  return new TimeoutError(`the attempt has exceeded its time limit of ${rules.timeoutMs / 1000} s`);
}

/** Counts the failed attempts since any step has last stalled the run. */
function usedBy({ failures, forgiven }: Call): number {
  return failures.slice(forgiven).filter((failure) => !failure.deferred).length;
}

export class Attempts implements Stepping {
  stuck?: string;
  readonly #journal: Journal;
  readonly #running = new Set<Running>();

  constructor(journal: Journal) {
    this.#journal = journal;
  }

  get areRunning(): boolean {
    return this.#running.size > 0;
  }

  get isCallerInside(): boolean {
    return current.getStore() === this;
  }

  rulesOf(options: UndoOptions, takesUndo = false): Rules {
    checkNames(options, takesUndo ? STEP_OPTIONS : OPTIONS, InvalidError);
    const { job } = this.#journal;
    const defaults = job.received.retry!;
    const { attempts = defaults.attempts, backoffFactor = defaults.backoff_factor } = options;
    const { backoffJitter = defaults.backoff_jitter, timeout } = options;
    if (!(
      Number.isInteger(attempts) &&
      attempts >= 1 &&
      backoffFactor >= 1 &&
      backoffJitter >= 0
    )) {
      throw new InvalidError('give attempts and backoffFactor from 1, and backoffJitter from 0');
    }
    const firstMs = durationMs('backoff', options.backoff ?? defaults.backoff_ms);
    const maxMs = durationMs('backoffMax', options.backoffMax ?? defaults.backoff_max_ms);
    let { timeoutMs } = job;
    if (timeout === 'forever') timeoutMs = Infinity;
    else if (timeout !== undefined) timeoutMs = durationMs('timeout', timeout);
    if (timeoutMs === 0) throw new InvalidError('timeout is 0; give a longer one, or "forever"');
    function backoffMs(failures: number): number {
      const ms = Math.min(firstMs && firstMs * backoffFactor ** (failures - 1), maxMs);
      return Math.ceil(Math.max(ms, firstMs) * (1 + backoffJitter * Math.random()));
    }
    return { attempts, timeoutMs, backoffMs };
  }

  /** Tells whether the step's backoff is over. If not, the suspension gets its timer. */
  isDue(call: Call, rules: Rules): boolean {
    const { failures, forgiven, deadlines } = call;
    if (failures.length === forgiven && deadlines[forgiven] === undefined) return true;
    return this.#journal.hasPassed(call, failures.length, rules.backoffMs(usedBy(call)));
  }

  /** Makes one attempt, and gives the journal its outcome or its failure. */
  async run(call: Call, fn: (step: Step) => unknown, rules: Rules): Promise<void> {
    const [number, limitAt] = [usedBy(call) + 1, now() + rules.timeoutMs];
    const running: Running = { call, rules, number, limitAt, isStuck: false };
    call.hasBegun = true;
    this.#running.add(running);
    const result = current.run(this, async () => fn(new StepAttempt(running)));
    const [ended] = await Promise.allSettled([result]);
    this.#running.delete(running);
    const { job, verdict } = this.#journal;
    if (running.isStuck) return;
    if (now() >= limitAt) this.#storeFailure(running, overdue(running));
    // After its signal, a step may have returned with half of its work done.
    else if (job.stopped) return;
    else if (ended.status === 'fulfilled') this.#storeResult(call, ended.value);
    // A nested call is no failure of the step.
    else if (!(verdict?.error instanceof InvalidError)) this.#storeFailure(running, ended.reason);
  }

  #storeResult(call: Call, value: unknown): void {
    const what = `the result of ${call}`;
    let json: string;
    try {
      checkSize(what, (json = `{"value":${jsonOf(what, value, Infinity)}}`));
    } catch (unfit) {
      // Each further attempt would repeat the step's effect.
      if (!call.isUndo)
        return this.#journal.abandon({ error: new Stall((unfit as Error).message) });
      json = '{"value":null}'; // Nobody reads the result of an undo.
    }
    this.#journal.store(call, json);
  }

  #storeFailure({ call, rules, number }: Running, error: unknown): void {
    const journal = this.#journal;
    let { kind, delay, isExpected } = judge(error);
    let ms: number | undefined;
    try {
      if (delay !== undefined) ms = durationMs('the delay', delay);
    } catch (refusal) {
      // Without its delay, the step would run again too early.
      [kind, isExpected, error] = ['final', false, refusal];
    }
    if (kind === 'defer') return journal.retryLater(call, { deferred: true }, ms ?? 0);
    journal.log(`attempt ${number} of ${call} of ${journal.job} has failed: ${reasonOf(error)}`);
    if (!isExpected) journal.job.unexpected ??= { error };
    const failure = failureOf(error);
    if (kind === 'retry' && number < rules.attempts) {
      journal.retryLater(call, failure, ms ?? rules.backoffMs(number));
    } else if (call.isUndo) journal.abandon({ error: stallOf(call, failure) });
    else if (kind === 'final') journal.store(call, JSON.stringify(failure));
    else journal.hold(call, failure);
  }

  /** Gives the running steps the job's signal. */
  stop(): void {
    const reason: unknown = this.#journal.job.signal.reason;
    for (const running of this.#running) (running.abort ??= new AbortController()).abort(reason);
  }

  tend(time: number, patienceMs: number): void {
    const journal = this.#journal;
    if (this.areRunning && time >= journal.job.limitFrom + journal.job.timeoutMs / 3)
      journal.beat();
    for (const running of this.#running) {
      if (time < running.limitAt || running.isStuck) continue;
      const abort = (running.abort ??= new AbortController());
      if (!abort.signal.aborted) abort.abort(overdue(running));
      else if (time >= running.limitAt + patienceMs) this.#writeOff(running);
    }
  }

  flush(): Promise<void> {
    return this.#journal.commit();
  }

  /** Counts an attempt that may never settle. The next turn begins its backoff. */
  #writeOff(running: Running): void {
    const [{ call, rules, number }, journal] = [running, this.#journal];
    running.isStuck = true;
    this.stuck = `${call}`;
    const error = textOf(overdue(running));
    const failure = { error, traceback: `${error}, and ignores its signal` };
    if (number >= rules.attempts) journal.hold(call, failure);
    else journal.add(call, 'failure', JSON.stringify(failure), call.failures.length + 1);
    journal.abandon();
    journal.beat();
  }
}
