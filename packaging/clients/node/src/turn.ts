// Replays a workflow for one job, and commits what is new.

import { type Batcher, ENTRIES_MAX, type Part, countFitting } from './batcher.js';
import { callAtStackBottom, isCalledByWorkflow } from './callstack.js';
import { InvalidError, UnavailableError, checkNames } from './errors.js';
import { type Attempt, Defer, FinalError, RetryError, reasonOf } from './job.js';
import { type Duration, PLAIN_DURATION, checkSize, durationMs, jsonOf } from './record.js';
import { describeKept } from './value.js';
import { nextTurn } from './waiting.js';
import {
  ChildError,
  type EndState,
  type Run,
  RunCancelled,
  type Signal,
  type Step,
  StepError,
  type StepOptions,
  type Workflow,
  checkName,
  nameOf,
} from './workflow.js';

const { AsyncLocalStorage } = process.getBuiltinModule('node:async_hooks');

type Call = 'step' | 'sleep' | 'wait' | 'map';
type Outcome = { value?: unknown; error?: string; signal?: number; cancelled?: boolean };
type Timer = { call: Call; name: string; index: number; after_ms: number };
type Unsent = Part & { field: 'values' | 'children' };

export interface Value {
  kind: string;
  call?: Call;
  name?: string;
  index?: number;
  sequence: number;
  state?: EndState;
  data: unknown;
}

/** The run of a job. */
export interface ReceivedRun {
  id: string;
  workflow: string;
  version?: number;
  due_ms: number;
  revision: string;
  inputs: number;
  cancelled?: boolean;
  progress?: unknown;
  values: Value[];
}

/** The defaults of steps. */
export interface Retry {
  attempts: number;
  backoff_ms: number;
  backoff_factor: number;
  backoff_max_ms: number;
  backoff_jitter: number;
}

const PROGRESS_BYTES_MAX = 1024;
const ERROR_CHARACTERS_MAX = 4096;
/** Leaves room for the run's result in a request of 4 MiB. */
const COMMIT_BYTES_MAX = 2 << 20;
const RETRY_OPTIONS = ['attempts', 'backoff', 'backoffFactor', 'backoffMax', 'backoffJitter'];
const CANCELLED_END = '{"state":"cancelled"}';

/** The turn in whose step the caller is. */
const stepOwner = new AsyncLocalStorage<Turn>();

const never = () => new Promise<never>(() => {});
const keyOf = (kind: string, call = '', name = '', index = 0) => `${kind}/${call}/${index}/${name}`;

const titleOf = (call: Call, name?: string) => `${call} ${JSON.stringify(name)}`;

/** Fails the run like a job, if another language has stored a number that JavaScript would round. */
function exact<T>(name: string, value: T): T {
  const rounding = describeKept(name, value);
  if (rounding) throw new FinalError(rounding);
  return value;
}

function waitMs(name: string, duration: Duration): number {
  if (typeof duration !== 'number' || !(duration < 0)) return durationMs(name, duration);
  throw new InvalidError(`${name} is ${duration}; give a duration from 0`);
}

/** Returns the call that a cancelled run had reached. Only a deploy puts a new call before it. */
function positionOf(values: Value[]): string | undefined {
  const cancellation = values.findIndex(({ kind }) => kind === 'cancellation');
  if (cancellation < 0) return undefined;
  const value =
    values.find(({ kind, data }) => kind === 'outcome' && (data as Outcome).cancelled) ??
    values.slice(0, cancellation).findLast(({ call }) => call);
  return value && titleOf(value.call!, value.name);
}

function textOf(thrown: unknown): string {
  const text = thrown instanceof Error ? `${thrown.name}: ${thrown.message}` : reasonOf(thrown);
  return text.slice(0, ERROR_CHARACTERS_MAX).toWellFormed();
}

function unmarked(title: string): FinalError {
  return new FinalError(
    `${title} follows the cancellation in a branch or behind a limiter; make it a step with ` +
      '{ compensates: true } if it must run, or false if it must not, and retry the run',
  );
}

function valueOf(kind: string, call: Call, name: string, data: string, index = 0): Unsent {
  const label = JSON.stringify({ kind, call, name, index }).slice(0, -1);
  return { field: 'values', json: `${label},"data":${data}}`, entries: 1 };
}

function rulesOf(options: StepOptions, defaults: Retry) {
  checkNames(options, [...RETRY_OPTIONS, 'compensates'], InvalidError);
  if (typeof (options.compensates ?? false) !== 'boolean') {
    throw new InvalidError(`compensates is ${options.compensates}; give true or false`);
  }
  const { attempts = defaults.attempts, backoffFactor = defaults.backoff_factor } = options;
  const { backoffJitter = defaults.backoff_jitter } = options;
  if (!(Number.isInteger(attempts) && attempts >= 1 && backoffFactor >= 1 && backoffJitter >= 0)) {
    throw new InvalidError('give attempts and backoffFactor from 1, and backoffJitter from 0');
  }
  const firstMs = durationMs('backoff', options.backoff ?? defaults.backoff_ms);
  const maxMs = durationMs('backoffMax', options.backoffMax ?? defaults.backoff_max_ms);
  function backoffMs(attempt: number): number {
    const ms = Math.min(firstMs && firstMs * backoffFactor ** (attempt - 1), maxMs);
    return Math.ceil(Math.max(ms, firstMs) * (1 + backoffJitter * Math.random()));
  }
  return { attempts, backoffMs };
}

/** Creates the job's signal only for a step that reads it. */
class StepAttempt implements Step {
  readonly #job: Attempt;

  constructor(
    readonly attempt: number,
    job: Attempt,
  ) {
    this.#job = job;
  }

  get signal(): AbortSignal {
    return this.#job.signal;
  }
}

/**
 * The workflow's calls only note what they need. The loop in `play` alone commits, lets steps begin
 * and ends the turn, so a run has one commit in flight. A call that must wait never resolves.
 */
export class Turn {
  readonly #job: Attempt;
  readonly #run: ReceivedRun;
  readonly #workflow: Workflow;
  readonly #commits: Batcher;
  readonly #log: (message: string) => void;
  readonly #stored = new Map<string, Value>();
  /** The unconsumed ones, by sequence. */
  readonly #signals = new Map<number, Value>();
  readonly #called = new Set<string>();
  readonly #open = new Set<string>();
  readonly #unsent: Unsent[] = [];
  /** Failed attempts are stored with their timers, so that no crash shortens a backoff. */
  readonly #failures: Unsent[] = [];
  /** Each lets a step begin. */
  readonly #ready: (() => void)[] = [];
  /** The concurrent steps with stored outcomes, which return in the order of their sequences. */
  readonly #replayed: { sequence: number; resume: () => void }[] = [];
  readonly #running = new Set<Promise<unknown>>();
  /** Is cleared when the replay reaches it. */
  #position?: string;
  /** The call that has raised the cancellation, until another call follows. */
  #raisedAt?: string;
  #revision: string;
  #progress?: string;
  #storedProgress?: string;
  #isCancelled: boolean;
  #hasRaisedCancellation = false;
  #cancelsChildren = false;
  /** After a call has thrown, the workflow may have left that call's siblings behind. */
  #hasThrown = false;
  /** Is set once a call waits. */
  #timers?: Timer[];
  #end?: string;
  /** Fails the job's attempt, even if the workflow catches it. */
  #fault?: { error: unknown };
  #isOver = false;
  #wake = () => {};

  constructor(job: Attempt, workflow: Workflow, commits: Batcher, log: (text: string) => void) {
    [this.#job, this.#workflow, this.#commits, this.#log] = [job, workflow, commits, log];
    const run = (this.#run = job.received.run!);
    this.#revision = run.revision;
    this.#isCancelled = run.cancelled ?? false;
    this.#position = positionOf(run.values);
    this.#progress = this.#storedProgress = JSON.stringify(run.progress);
    for (const value of run.values) {
      if (value.kind === 'signal') this.#signals.set(value.sequence, value);
      else this.#stored.set(keyOf(value.kind, value.call, value.name, value.index), value);
      if (value.kind !== 'outcome') continue;
      const { signal } = value.data as Outcome;
      if (signal !== undefined) this.#signals.delete(signal);
    }
  }

  /** Never settles while a step runs, because that needs the job's slot and lock. */
  async play(): Promise<void> {
    const job = this.#job;
    job.onStop = () => this.#wake();
    void this.#callWorkflow();
    for (;;) {
      await nextTurn(); // The workflow goes as far as it can.
      if (this.#replayed.length > 0) {
        this.#replayed.shift()!.resume();
        continue;
      }
      const isHalted = job.stopped || job.isSettled || this.#fault;
      const isDone = this.#hasEnded() || (this.#timers && this.#ready.length === 0);
      const isUnwanted = job.isWorkerClosing && this.#ready.length > 0;
      if (this.#running.size === 0 && (isHalted || isDone || isUnwanted)) break;
      if (this.#hasNews()) await this.#flush();
      else if (this.#ready.length > 0 && !isHalted && !isDone && !isUnwanted) {
        for (const begin of this.#ready.splice(0)) begin();
      } else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    this.#isOver = true;
    await this.#flush(job.stopped || this.#fault ? undefined : this.#lastField());
    if (job.isSettled) return;
    if (this.#fault) {
      const json = `"failure":${JSON.stringify(textOf(this.#fault.error))}`;
      // Without this, the run would look healthy until it stalls.
      if (!job.stopped) await this.#commit([], { json, entries: 0 }).catch(() => {});
      throw this.#fault.error;
    }
    job.stop('interrupted', 'the worker is closing');
  }

  /** `Promise.all` rejects with its first branch, while the others may still have to compensate. */
  #hasEnded(): boolean {
    if (this.#end !== CANCELLED_END) return this.#end !== undefined;
    return this.#ready.length === 0 && !this.#timers;
  }

  #lastField(): Part | undefined {
    if (this.#hasEnded()) return { json: `"end":${this.#end}`, entries: 0 };
    if (!this.#timers || this.#ready.length > 0) return undefined;
    this.#unsent.push(...this.#failures);
    // A timer that is left out comes again in the next turn.
    const timers = this.#timers.sort((a, b) => a.after_ms - b.after_ms).slice(0, ENTRIES_MAX);
    const suspend = `"suspend":${JSON.stringify({ timers })}`;
    const json = `"cancel_children":${this.#cancelsChildren},${suspend}`;
    return { json, entries: timers.length };
  }

  async #callWorkflow(): Promise<void> {
    const { id, version } = this.#run;
    const data = this.#find('data')?.data;
    let isChecked = false;
    const run: Run = {
      id,
      get data() {
        if (!isChecked) exact('run.data', data);
        isChecked = true;
        return data;
      },
      version: version || this.#workflow.version,
      step: (name, fn, options = {}) =>
        this.#call('step', name, () => this.#step(name, fn, options), options?.compensates),
      sleep: (name, duration) => this.#call('sleep', name, () => this.#sleep(name, duration)),
      wait: (name, signals, options = {}) =>
        this.#call('wait', name, () => this.#wait(name, signals, options)),
      map: (name, child, items) => this.#call('map', name, () => this.#map(name, child, items)),
      call: (name, child, data) =>
        this.#call('map', name, async () => (await this.#map(name, child, [data]))[0]),
      progress: (value) => {
        this.#progress = jsonOf('the progress', value, PROGRESS_BYTES_MAX);
        this.#wake();
      },
    };
    try {
      const result = await callAtStackBottom(() => this.#workflow.fn(run as Run<never>));
      const [open] = this.#open;
      if (open && !this.#hasThrown) throw new InvalidError(`the workflow has not awaited ${open}`);
      if (this.#position && this.#mustCancel()) {
        this.#log(
          `run "${id}" ends as cancelled without compensation, because ${this.#position} is gone`,
        );
        throw new RunCancelled();
      }
      this.#end = `{"state":"completed","data":${jsonOf('the result', result)}}`;
    } catch (error) {
      if (error instanceof RunCancelled && this.#position && this.#raisedAt) {
        const cause = `the run was cancelled at ${this.#position}, but the code now raises that at`;
        const risk = `${this.#raisedAt}, where nothing compensates`;
        const advice = 'guard the change with run.version and retry the run, or terminate it';
        this.#fault ??= { error: new FinalError(`${cause} ${risk}; ${advice}`) };
      } else if (error instanceof RunCancelled) {
        this.#end = CANCELLED_END;
      } else if ([StepError, ChildError, FinalError].some((Kind) => error instanceof Kind)) {
        this.#end = JSON.stringify({ state: 'failed', data: { error: textOf(error) } });
      } else {
        this.#fault ??= { error };
      }
    }
    this.#wake();
  }

  #call<R>(
    call: Call,
    name: string,
    body: () => Promise<unknown>,
    compensates?: boolean,
  ): Promise<R> {
    const title = titleOf(call, name);
    const isNested = stepOwner.getStore() === this;
    const promise = (async () => {
      if (!isNested && (this.#isOver || this.#fault)) return never();
      try {
        if (isNested) throw new InvalidError(`${title} is inside a step; calls do not nest`);
        checkName(`the name of a ${call}`, name);
        const isLate = this.#hasRaisedCancellation && !this.#outcome(call, name);
        if (isLate && typeof compensates !== 'boolean' && !isCalledByWorkflow()) {
          this.#fault ??= { error: unmarked(title) };
          this.#wake();
          return await never();
        }
        const isRefused = isLate && compensates === false;
        this.#enter(call, title, isRefused);
        if (isRefused) {
          await this.#whenReady();
          throw new RunCancelled(); // Nothing is stored, so that corrected code can still run it.
        }
        if (call !== 'step' && this.#outcome(call, name)?.cancelled) this.#raise(call, name);
        return await body();
      } catch (error) {
        this.#hasThrown = true;
        if (
          ![StepError, ChildError, RunCancelled, FinalError].some((Kind) => error instanceof Kind)
        ) {
          this.#fault ??= { error };
        }
        throw error;
      } finally {
        this.#open.delete(title);
        this.#wake();
      }
    })();
    promise.catch(() => {}); // The workflow may await it later, or be suspended before that.
    return promise as Promise<R>;
  }

  #enter(call: Call, title: string, isRefused: boolean): void {
    if (this.#called.has(title)) {
      throw new InvalidError(`${title} is repeated; give each call a name of its own`);
    }
    const [other] = this.#open;
    const isBesideSteps = other?.startsWith('step') && (call === 'step' || this.#hasThrown);
    if (other && !isBesideSteps && !isRefused) {
      throw new InvalidError(
        `${title} began before ${other} had ended, and only steps may run concurrently; ` +
          'await one after the other, or make them children of one map',
      );
    }
    this.#called.add(title);
    if (!isRefused) this.#open.add(title);
    this.#raisedAt = undefined;
    if (title === this.#position) this.#position = undefined;
  }

  #find(kind: string, call?: Call, name?: string, index?: number): Value | undefined {
    return this.#stored.get(keyOf(kind, call, name, index));
  }

  #outcome(call: Call, name: string): Outcome | undefined {
    return this.#find('outcome', call, name)?.data as Outcome | undefined;
  }

  #store(call: Call, name: string, json: string): Outcome {
    this.#unsent.push(valueOf('outcome', call, name, json));
    return JSON.parse(json) as Outcome;
  }

  #hasPassed(call: Call, name: string, index = 0): boolean {
    const deadline = this.#find('deadline', call, name, index);
    return deadline !== undefined && (deadline.data as number) <= this.#run.due_ms;
  }

  #suspend(timer?: Timer): Promise<never> {
    this.#timers ??= [];
    if (timer) this.#timers.push(timer);
    this.#wake();
    return never();
  }

  #mustCancel(): boolean {
    return this.#isCancelled && !this.#hasRaisedCancellation;
  }

  #checkCancellation(call: Call, name: string): void {
    if (!this.#mustCancel()) return;
    this.#cancel(call, name);
    this.#raise(call, name);
  }

  /** Stores nothing before the position, so that corrected code can still reach it. */
  #cancel(call: Call, name: string): Outcome {
    return this.#position ? { cancelled: true } : this.#store(call, name, '{"cancelled":true}');
  }

  #raise(call: Call, name: string): never {
    this.#hasRaisedCancellation = true;
    this.#raisedAt = titleOf(call, name);
    throw new RunCancelled();
  }

  /** Resolves when the replay has gone as far as it can, and all earlier outcomes are committed. */
  #whenReady(): Promise<void> {
    return new Promise((begin) => (this.#ready.push(begin), this.#wake()));
  }

  async #step(name: string, fn: (step: Step) => unknown, options: StepOptions): Promise<unknown> {
    if (typeof fn !== 'function') throw new InvalidError(`step "${name}" needs a function`);
    const stored = this.#find('outcome', 'step', name);
    const outcome = await (stored ? this.#replay(stored) : this.#try(name, fn, options));
    if (outcome.cancelled) {
      // Its siblings get the cancellation too, or end, before any compensation begins.
      await this.#whenReady();
      do await Promise.allSettled(this.#running);
      while (this.#running.size > 0);
      this.#raise('step', name);
    }
    if (outcome.error !== undefined) throw new StepError(name, outcome.error);
    return exact(`the result of step "${name}"`, outcome.value);
  }

  async #replay({ sequence, data }: Value): Promise<Outcome> {
    await Promise.resolve(); // Its siblings begin meanwhile.
    if (this.#open.size > 1) {
      const { promise, resolve: resume } = Promise.withResolvers<void>();
      const index = this.#replayed.findLastIndex((other) => other.sequence < sequence) + 1;
      this.#replayed.splice(index, 0, { sequence, resume });
      this.#wake();
      await promise;
    }
    return data as Outcome;
  }

  async #try(name: string, fn: (step: Step) => unknown, options: StepOptions): Promise<Outcome> {
    const job = this.#job;
    const { attempts, backoffMs } = rulesOf(options, job.received.retry!);
    const isExempt = options.compensates || this.#hasRaisedCancellation;
    if (this.#isCancelled && !isExempt) return this.#cancel('step', name);
    let [index, attempt] = [0, 1];
    for (let failure; (failure = this.#find('failure', 'step', name, index + 1)); index++) {
      if (!(failure.data as { deferred?: boolean }).deferred) attempt++;
    }
    if (index > 0 && !this.#hasPassed('step', name, index)) {
      return this.#suspend({ call: 'step', name, index, after_ms: backoffMs(attempt - 1) });
    }
    await this.#whenReady();
    // A commit may have reported it meanwhile.
    if (this.#isCancelled && !isExempt) return this.#cancel('step', name);
    const running = stepOwner.run(this, async () => fn(new StepAttempt(attempt, job)));
    this.#running.add(running);
    const [ended] = await Promise.allSettled([running]);
    this.#running.delete(running);
    this.#wake();
    // After its signal, a step may have returned with half of its work done.
    if (job.stopped || (this.#fault && ended.status === 'rejected')) return never();
    try {
      if (ended.status === 'fulfilled') return this.#storeResult(name, ended.value);
      const error: unknown = ended.reason;
      const isDeferred = error instanceof Defer;
      if (!isDeferred) {
        this.#log(`attempt ${attempt} of step "${name}" of ${job} has failed: ${reasonOf(error)}`);
        if (error instanceof FinalError || attempt >= attempts) throw error;
      }
      const delay = isDeferred || error instanceof RetryError ? (error.delay ?? 0) : 0;
      const after_ms = Math.max(
        durationMs('the delay', delay),
        isDeferred ? 0 : backoffMs(attempt),
      );
      const data = JSON.stringify(isDeferred ? { deferred: true } : { error: textOf(error) });
      this.#failures.push(valueOf('failure', 'step', name, data, ++index));
      return this.#suspend({ call: 'step', name, index, after_ms });
    } catch (error) {
      return this.#store('step', name, JSON.stringify({ error: textOf(error) }));
    }
  }

  #storeResult(name: string, value: unknown): Outcome | Promise<never> {
    const what = `the result of step "${name}"`;
    let json: string;
    try {
      json = `{"value":${jsonOf(what, value, Infinity)}}`;
    } catch (bug) {
      // Each further attempt would repeat the step's effect.
      this.#fault ??= { error: new FinalError((bug as Error).message) };
      return never();
    }
    checkSize(what, json);
    return this.#store('step', name, json);
  }

  async #sleep(name: string, duration: Duration): Promise<void> {
    if (this.#outcome('sleep', name)) return;
    this.#checkCancellation('sleep', name);
    const after_ms = waitMs(`the duration of sleep "${name}"`, duration);
    if (this.#hasPassed('sleep', name)) this.#store('sleep', name, '{}');
    else await this.#suspend({ call: 'sleep', name, index: 0, after_ms });
  }

  async #wait(
    name: string,
    signals: string | readonly string[],
    options: { timeout?: Duration | undefined },
  ): Promise<Signal | undefined> {
    checkNames(options, ['timeout'], InvalidError);
    const names = [signals].flat();
    if (names.length === 0) throw new InvalidError(`wait "${name}" needs the name of a signal`);
    for (const one of names) checkName(`the signal of wait "${name}"`, one);
    const { timeout = 'forever' } = options;
    const after_ms = timeout === 'forever' ? undefined : waitMs('timeout', timeout);
    if (
      options.timeout === undefined &&
      typeof signals === 'string' &&
      PLAIN_DURATION.test(signals)
    ) {
      const right = `wait("${name}", "${name}", { timeout: "${signals}" })`;
      throw new InvalidError(
        `wait "${name}" has "${signals}" as its signal's name; write ${right}`,
      );
    }
    let outcome = this.#outcome('wait', name);
    if (!outcome) {
      const signal = this.#signals.values().find((one) => names.includes(one.name!))?.sequence;
      // The compensation must know of a signal that has come before the cancellation.
      const cancelledAt = this.#find('cancellation')?.sequence ?? Infinity;
      if (signal === undefined || signal > cancelledAt) this.#checkCancellation('wait', name);
      if (signal === undefined) this.#checkRenamed(name, names);
      if (signal !== undefined) this.#signals.delete(signal);
      else if (after_ms === undefined) {
        // Without a deadline, nothing else would tell that the run has reached this call.
        if (!this.#find('waiting', 'wait', name)) {
          this.#failures.push(valueOf('waiting', 'wait', name, 'null'));
        }
        return this.#suspend();
      } else if (!this.#hasPassed('wait', name)) {
        return this.#suspend({ call: 'wait', name, index: 0, after_ms });
      }
      outcome = this.#store('wait', name, JSON.stringify({ signal }));
    }
    const signal = outcome.signal === undefined ? undefined : this.#run.values[outcome.signal];
    return signal && { name: signal.name!, data: exact(`the data of wait "${name}"`, signal.data) };
  }

  /** Keeps a renamed wait from timing out on a signal that the run has already got. */
  #checkRenamed(name: string, names: string[]): void {
    const { values } = this.#run;
    const isReached = ({ call, name }: Value) => this.#called.has(titleOf(call!, name));
    const last = values.findLast(({ call }) => call);
    if (!last || isReached(last)) return;
    if (this.#find('deadline', 'wait', name) || this.#find('waiting', 'wait', name)) return;
    for (const value of values) {
      if (value.kind !== 'outcome' || value.call !== 'wait' || isReached(value)) continue;
      const signal = values[(value.data as Outcome).signal ?? -1]?.name;
      if (signal === undefined || !names.includes(signal)) continue;
      const cause = `wait "${name}" is new, and wait "${value.name}" has consumed the signal "${signal}"`;
      const advice = 'keep the old name for this run with run.version, and retry it';
      this.#fault ??= { error: new FinalError(`${cause}; ${advice}`) };
      throw this.#fault.error;
    }
  }

  async #map(name: string, child: Workflow | string, items: Iterable<unknown>): Promise<unknown[]> {
    let started = 0;
    for (let group; (group = this.#find('children', 'map', name, started));) {
      started += group.data as number;
    }
    const ends = Array.from({ length: started }, (_, i) => this.#find('child', 'map', name, i));
    if (!this.#outcome('map', name)) {
      const hasOpenChildren = ends.includes(undefined);
      if (!hasOpenChildren) this.#checkCancellation('map', name);
      this.#cancelsChildren = this.#mustCancel();
      const rest = this.#cancelsChildren ? [] : [...items].slice(started);
      this.#startChildren(name, nameOf(child), started, rest);
      if (hasOpenChildren || rest.length > 0) return this.#suspend();
      this.#store('map', name, '{}');
    }
    const results = ends.map((end) => ({ state: end!.state!, data: end!.data }));
    exact(`the results of map "${name}"`, results);
    if (results.some(({ state }) => state !== 'completed')) throw new ChildError(name, results);
    return results.map(({ data }) => data);
  }

  #startChildren(name: string, workflow: string, first: number, items: unknown[]): void {
    const parts = items.map((item, i) => ({ json: jsonOf(`item ${first + i}`, item), entries: 1 }));
    for (let index = first; parts.length > 0;) {
      const group = parts.splice(0, countFitting(parts, ENTRIES_MAX, COMMIT_BYTES_MAX));
      const head = JSON.stringify({ name, index, workflow }).slice(0, -1);
      const json = `${head},"data":[${group.map((part) => part.json)}]}`;
      this.#unsent.push({ field: 'children', json, entries: group.length });
      index += group.length;
    }
  }

  #hasNews(): boolean {
    return this.#unsent.length > 0 || this.#progress !== this.#storedProgress;
  }

  /** Commits all that is new, in as many parts as the limits need, with `last` in the last one. */
  async #flush(last?: Part): Promise<void> {
    while (last || this.#hasNews()) {
      const count = countFitting(this.#unsent, ENTRIES_MAX, COMMIT_BYTES_MAX);
      const parts = this.#unsent.splice(0, count);
      const entries = parts.reduce((sum, part) => sum + part.entries, last?.entries ?? 0);
      const isLast = this.#unsent.length === 0 && (entries <= ENTRIES_MAX || count === 0);
      try {
        await this.#commit(parts, isLast ? last : undefined);
      } catch (error) {
        if (error instanceof UnavailableError) this.#giveUp(error.message);
        else this.#fault ??= { error };
        // A refused timer or child must not make the steps before it run again.
        const values = parts.filter(({ field }) => field === 'values');
        if (error instanceof InvalidError && values.length > 0) {
          await this.#commit(values).catch(() => {});
        }
        this.#unsent.length = 0;
        return;
      }
      if (isLast) return;
    }
  }

  async #commit(parts: Unsent[], last?: Part): Promise<void> {
    const job = this.#job;
    const progress = this.#progress === this.#storedProgress ? undefined : this.#progress;
    this.#storedProgress = this.#progress;
    if (job.isSettled || job.stopped === 'lost') return;
    const { id, inputs } = this.#run;
    const [revision, version] = [this.#revision, this.#workflow.version];
    const fields = [
      JSON.stringify({ receipt: job.receipt, id, revision, inputs, version }).slice(1, -1),
    ];
    for (const [field, list] of Map.groupBy(parts, (part) => part.field)) {
      fields.push(`"${field}":[${list.map((part) => part.json)}]`);
    }
    if (progress !== undefined) fields.push(`"progress":${progress}`);
    if (last) fields.push(last.json);
    const entries = parts.reduce((sum, part) => sum + part.entries, last?.entries ?? 0);
    const response = await this.#commits.send(`{${fields}}`, Math.max(entries, 1));
    const { result, detail = `the commit has the result ${result}` } = response;
    if (result === 'invalid') throw new InvalidError(detail);
    if (result !== 'done' && result !== 'full') throw new UnavailableError(detail);
    if (result === 'full') this.#log(detail);
    this.#revision = response.revision!;
    this.#isCancelled ||= response.cancelled ?? false;
    job.isSettled = result === 'full' || response.turn_ended === true;
  }

  /** The job is deferred, and whoever gets it next sees what was stored. */
  #giveUp(why: string): void {
    if (!this.#job.stopped) this.#log(`stopping ${this.#job}: ${why}`);
    this.#job.stop('interrupted', why);
  }
}
