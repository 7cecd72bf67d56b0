// What a turn has to store, and its one commit in flight.

import { type Batcher, ENTRIES_MAX, type Part, type RunResult, countFitting } from './batcher.js';
import { InvalidError, UnavailableError } from './errors.js';
import type { Call, Failure, Outcome, ReceivedRun } from './history.js';
import type { Attempt } from './job.js';
import { Stall, judge, shorten, textOf } from './verdict.js';
import { now } from './waiting.js';

type Unsent = Part & { field: 'values' | 'children' };
type Timer = { call: string; name: string; index: number; after_ms: number };

/** The fields that follow a commit's values. */
export type Last = Part & { inputs?: number; isRestart?: boolean };

export const ERROR_CHARACTERS_MAX = 2048;
/** Leaves room for the run's result in a request of 4 MiB. */
const COMMIT_BYTES_MAX = 2 << 20;
const UPGRADE = 'a restart needs servers of 0.8.0 or later, and chronos cluster upgrade';

export function lastOf(field: string, json: string): Last {
  return { json: `"${field}":${json}`, entries: 0 };
}

function valueOf(call: Call, kind: string, data: string, index: number): Unsent {
  const label = JSON.stringify({ kind, call: call.kind, name: call.name, index }).slice(0, -1);
  return { field: 'values', json: `${label},"data":${data}}`, entries: 1 };
}

export class Journal {
  readonly run: ReceivedRun;
  isCancelled: boolean;
  progress?: string;
  /** The turn cannot go on, whatever the workflow does. */
  isAbandoned = false;
  /** It settles the job of an abandoned turn. */
  verdict?: { error: unknown } | undefined;
  #revision: string;
  #sentProgress?: string | undefined;
  #unsent: Unsent[] = [];
  /** The held failures that are still unsent. */
  readonly #held = new Map<Call, Unsent>();
  #timers: Timer[] = [];
  /** These wait for the commit that has their timers, so that no crash shortens a backoff. */
  #failures: Unsent[] = [];
  #flight?: Promise<boolean> | undefined;
  #mayCommit = true;

  constructor(
    readonly job: Attempt,
    private readonly version: number,
    private readonly commits: Batcher,
    readonly log: (text: string) => void,
  ) {
    const run = (this.run = job.received.run!);
    [this.#revision, this.isCancelled] = [run.revision, run.cancelled ?? false];
    this.progress = this.#sentProgress = JSON.stringify(run.progress);
  }

  get hasNews(): boolean {
    const hasUnsent = this.#unsent.length > 0 || this.progress !== this.#sentProgress;
    return this.#mayCommit && (hasUnsent || this.#flight !== undefined);
  }

  get holdsFailure(): boolean {
    return this.#held.size > 0;
  }

  add(call: Call, kind: string, json: string, index = 0): void {
    this.#unsent.push(valueOf(call, kind, json, index));
  }

  store(call: Call, json: string): void {
    this.add(call, 'outcome', json, call.outcomes);
    call.outcome = JSON.parse(json) as Outcome;
  }

  /** Gives a step's last failure its place in the order of ends. `decide` must follow. */
  hold(call: Call, failure: Failure): void {
    call.held = { ...failure, last: true };
    this.add(call, 'failure', JSON.stringify(call.held), call.failures.push(call.held));
    this.#held.set(call, this.#unsent.at(-1)!);
  }

  /** Makes a held failure the step's outcome, or the mark before fresh attempts. */
  decide(call: Call, stalls: boolean): void {
    if (!call.held) return;
    const { error, traceback } = call.held;
    const unsent = this.#held.get(call); // Then nobody needs to see it.
    const json = JSON.stringify({ error, traceback, stalled: stalls || undefined });
    const value = stalls
      ? valueOf(call, 'failure', json, call.failures.length + (unsent ? 0 : 1))
      : valueOf(call, 'outcome', json, call.outcomes);
    // A mark must follow the failures of the other steps.
    if (unsent && stalls) this.#unsent = this.#unsent.filter((other) => other !== unsent);
    if (unsent && !stalls) Object.assign(unsent, value);
    else this.#unsent.push(value);
    this.#held.delete(call);
    call.held = undefined;
    if (!stalls) call.outcome = JSON.parse(json) as Outcome;
  }

  startChildren(call: Call, workflow: string, items: string[]): void {
    const parts = items.map((json) => ({ json, entries: 1 }));
    while (parts.length > 0) {
      const group = parts.splice(0, countFitting(parts, ENTRIES_MAX, COMMIT_BYTES_MAX));
      const head = JSON.stringify({ name: call.name, index: call.started, workflow }).slice(0, -1);
      const json = `${head},"data":[${group.map((part) => part.json)}]}`;
      this.#unsent.push({ field: 'children', json, entries: group.length });
      call.started += group.length;
    }
  }

  /** Tells whether a deadline has passed. If not, the suspension gets its timer. */
  hasPassed(call: Call, index: number, ms: number): boolean {
    if ((call.deadlines[index] ?? Infinity) <= this.run.due_ms) return true;
    this.#timers.push({ call: call.kind, name: call.name, index, after_ms: ms });
    return false;
  }

  retryLater(call: Call, failure: Failure, ms: number): void {
    const index = call.failures.length + 1;
    this.#failures.push(valueOf(call, 'failure', JSON.stringify(failure), index));
    this.hasPassed(call, index, ms);
  }

  /** Queues the failures that belong to them. A timer that is left out comes again later. */
  takeTimers(): Timer[] {
    const timers = this.#timers.sort((a, b) => a.after_ms - b.after_ms).slice(0, ENTRIES_MAX);
    this.#unsent.push(...this.#failures);
    [this.#failures, this.#timers] = [[], []];
    return timers;
  }

  suspension({ isBrief = false, cancelsChildren = false } = {}): Last {
    const timers = this.takeTimers();
    const json = `"cancel_children":${cancelsChildren},"suspend":${JSON.stringify({ timers })}`;
    // The server begins the next turn at once if the worker has not seen all inputs.
    return { json, entries: timers.length, inputs: isBrief ? -1 : this.run.inputs };
  }

  /** Without a verdict, the job is returned, which costs no attempt. */
  abandon(verdict?: { error: unknown }): void {
    this.verdict ??= verdict;
    this.isAbandoned = true;
  }

  /** Commits all that is known before a step, and tells whether the turn goes on. */
  async mayBegin(): Promise<boolean> {
    await this.commit();
    if (this.job.stopped || this.job.isWorkerClosing) this.abandon();
    return !this.isAbandoned;
  }

  /** Resolves when all values and then `last` are stored, or when they cannot be. */
  async commit(last?: Last): Promise<void> {
    while (this.#mayCommit && (last || this.hasNews)) {
      if (this.#flight) {
        await this.#flight;
        continue;
      }
      const parts = this.#takePart();
      const entries = parts.reduce((sum, part) => sum + part.entries, last?.entries ?? 0);
      const isLast = this.#unsent.length === 0 && (entries <= ENTRIES_MAX || parts.length === 0);
      const isStored = await (this.#flight = this.#send(parts, isLast ? last : undefined));
      if (isLast || !isStored) last = undefined;
    }
  }

  /** Begins a commit, even an empty one, which starts the job's time limit again. */
  beat(): void {
    if (this.#mayCommit && !this.#flight) this.#flight = this.#send(this.#takePart());
  }

  /** Drops the round's unsent values, unless the server refuses the restart. */
  async restart(json: string): Promise<void> {
    this.takeTimers();
    const unsent = this.#unsent.splice(0);
    this.#held.clear();
    await this.commit({ ...lastOf('restart', json), isRestart: true });
    if (this.isAbandoned) this.#unsent = unsent;
  }

  /** Makes the turn's last commit, and throws whatever must settle the job. */
  async close(last?: Last): Promise<void> {
    await this.commit(last);
    if (this.job.isSettled) return;
    if (!this.verdict) return this.job.stop('interrupted', 'the worker is closing');
    const { error } = this.verdict;
    if (judge(error).kind !== 'defer' && !this.job.stopped) {
      // Without this, the run would look healthy until it stalls.
      const text = error instanceof Stall ? error.message.split('\n')[0]! : textOf(error);
      await this.commit(lastOf('failure', JSON.stringify(shorten(text, ERROR_CHARACTERS_MAX))));
    }
    throw error;
  }

  #takePart(): Unsent[] {
    const parts = this.#unsent.splice(0, countFitting(this.#unsent, ENTRIES_MAX, COMMIT_BYTES_MAX));
    for (const [call, held] of this.#held) if (parts.includes(held)) this.#held.delete(call);
    return parts;
  }

  async #send(parts: Unsent[], last?: Last): Promise<boolean> {
    const { job, version } = this;
    const [{ id }, inputs] = [this.run, last?.inputs ?? this.run.inputs];
    const head = { receipt: job.receipt, id, revision: this.#revision, inputs, version };
    const fields = [JSON.stringify(head).slice(1, -1)];
    for (const [field, list] of Map.groupBy(parts, (part) => part.field)) {
      fields.push(`"${field}":[${list.map((part) => part.json)}]`);
    }
    if (this.progress !== this.#sentProgress) fields.push(`"progress":${this.progress}`);
    this.#sentProgress = this.progress;
    if (last) fields.push(last.json);
    const entries = parts.reduce((sum, part) => sum + part.entries, last?.entries ?? 0);
    let response: RunResult;
    try {
      if (job.stopped === 'lost') response = await { result: 'lost' as const };
      else response = await this.commits.send(`{${fields}}`, Math.max(entries, 1));
    } catch (error) {
      const { message } = error as Error;
      const isRefused = error instanceof InvalidError;
      if (!isRefused && !(error instanceof UnavailableError)) this.abandon({ error });
      const detail = isRefused && last?.isRestart ? `${UPGRADE}: ${message}` : message;
      response = { result: isRefused ? 'invalid' : 'lost', detail };
    }
    this.#flight = undefined;
    this.#note(response, parts, last);
    return response.result === 'done';
  }

  #note(response: RunResult, parts: Unsent[], last?: Last): void {
    const { job } = this;
    const { result, detail = `the commit has the result ${result}` } = response;
    if (result === 'done' && !response.turn_ended) {
      [this.#revision, this.isCancelled] = [response.revision!, response.cancelled ?? false];
      job.limitFrom = now();
      if (this.isCancelled) this.#unsent = this.#unsent.filter(({ field }) => field === 'values');
    } else if (result === 'invalid') {
      // Sending the outcomes alone keeps their steps from running again after `retry`.
      this.#mayCommit = last !== undefined || parts.some(({ field }) => field !== 'values');
      this.#unsent = [...parts, ...this.#unsent].filter(({ field }) => field === 'values');
      this.abandon({ error: new Stall(detail) });
    } else {
      this.#mayCommit = false;
      this.abandon();
      job.isSettled = result === 'done' || result === 'full';
      if (result === 'full') this.log(detail);
      if (job.isSettled || this.verdict) return;
      // The job is deferred, and whoever gets it next sees what was stored.
      if (!job.stopped) this.log(`stopping ${job}: ${detail}`);
      job.stop('interrupted', detail);
    }
  }
}
