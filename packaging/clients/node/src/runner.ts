import { runAsParent } from './chain.js';
import {
  AuthError,
  type ChronosError,
  InvalidError,
  NotFoundError,
  StuckError,
  UnavailableError,
} from './errors.js';
import { type Around, type Group, runToEnd } from './handling.js';
import { Attempt, type Handler, type Received } from './job.js';
import { Locks, STUCK_MS, type Settled, type Terms } from './locks.js';
import { ATTEMPT_MS } from './patience.js';
import { type Duration, durationText } from './record.js';
import type { Transport } from './transport.js';
import { judge, reasonOf, shorten } from './verdict.js';
import {
  Latch,
  TIMER_MAX_MS,
  clearTimeout,
  nextTurn,
  now,
  pause,
  setImmediate,
  setTimeout,
} from './waiting.js';

const { AsyncResource } = process.getBuiltinModule('node:async_hooks');

interface Settings {
  graceMs: number;
  around: Around | undefined;
}

type Fields = { in?: string; retry_in?: string; reason?: string; final?: boolean };
type OnRefusal = (refusal: InvalidError) => void;

interface Polled extends Terms {
  jobs: Received[];
  results?: Settled[];
  retry?: Received['retry'];
}

const IDLE_WAIT_MS = 20_000;
/** The results of completions come when their poll ends, so that one waits only briefly. */
const CARRYING_WAIT_MS = 1000;
/** After the grace period, handlers get this time to stop, and then the reports get theirs. */
const STOP_MS = 1000;
const LAST_REPORTS_MS = 5000;
const REASON_CHARACTERS_MAX = 65_536;
/** How long a job is put off that this worker cannot start. */
const PASS_ON = '5s';
const OVERDUE = "time limit: the attempt has taken longer than the queue's timeout";

/** The one suspect that this process runs. If it crashes the process, no other suspect dies of it. */
let suspect: Attempt | undefined;

/** A wait that is computed from a point in time may have become negative. */
function delayText(delay?: Duration): string | undefined {
  if (delay === undefined) return undefined;
  return String(durationText(typeof delay === 'number' ? Math.max(delay, 0) : delay));
}

/**
 * Runs the jobs of one group, with one poll at a time.
 *
 * A job has a slot from its arrival until the server has its outcome, or until a poll carries its
 * completion. If that poll fails, the job takes its slot again. The slots thus bound all state.
 */
export class Runner {
  readonly #transport: Transport;
  readonly #path: string;
  readonly #group: Group;
  readonly #settings: Settings;
  readonly #locks: Locks;
  /** The asynchronous context in which the worker was started. Each job gets a copy. */
  readonly #context = new AsyncResource('ChronosWorker');
  readonly #closing = new Latch();
  readonly #abandoned = new Latch();
  /** By their positions. */
  readonly #running = new Map<string, Attempt>();
  /** The running jobs that ignore their time limit, and the error for the first of them. */
  readonly #stuck = new Set<Attempt>();
  #stuckError?: StuckError;
  /** The completions that no request has taken yet. */
  readonly #completed: Attempt[] = [];
  /** The number of jobs whose outcomes are in requests other than the poll. */
  #reporting = 0;
  /** Whether the next poll is sent as soon as a slot is free, and so can carry the completions. */
  #isPollNext = true;
  /** Ends the current wait of #until. */
  #wake = () => {};

  /** The first failure that a handler has not asked for. `runNext` throws it. */
  #unexpected?: { error: unknown };
  /** The same for a step. It has not failed its job, so `drain` throws it only at its end. */
  stepFailure?: { error: unknown } | undefined;

  constructor(transport: Transport, group: Group, settings: Settings) {
    this.#transport = transport;
    this.#path = `queues/${encodeURIComponent(group.name)}`;
    this.#group = group;
    this.#settings = settings;
    this.#locks = new Locks(transport, this.#path, (job) => this.#onStuck(job));
  }

  /** Ends `pollUntilClosed`. */
  close(): void {
    this.#closing.set();
    for (const job of this.#running.values()) job.isWorkerClosing = true;
    this.#wake();
  }

  /** Runs one job if one is ready, reports its outcome, and returns the number of jobs. */
  async runNext(): Promise<number> {
    this.#isPollNext = false;
    const sentAt = now();
    const body = this.#group.hasRuns ? '{"runs":true}' : '{}';
    const request = { path: `${this.#path}/receive`, body, hasRuns: this.#group.hasRuns };
    const polled = await this.#transport.call<Polled>(request);
    const [job] = polled.jobs;
    if (!job) return 0;
    if (!this.#handlerOf(job)) {
      await this.#report('defer', [new Attempt(job)]);
      throw new InvalidError(this.#describeUnhandled(job));
    }
    const count = this.#start(polled, sentAt);
    await this.#until(() => this.#hasOnlyStuckJobs());
    if (this.#stuckError) throw this.#stuckError;
    await this.#until(() => this.#isReported(), this.#transport.timeoutMs);
    if (this.#unexpected) throw this.#unexpected.error;
    return count;
  }

  async pollUntilClosed(): Promise<void> {
    const closing = this.#closing;
    let failures = 0;
    let hasPolled = false;
    for (;;) {
      this.#isPollNext = true;
      await this.#until(() => this.#freeSlots() > 0 || closing.isSet);
      await nextTurn(); // The jobs that end together share a poll.
      this.#isPollNext = false;
      if (closing.isSet) return;
      try {
        await this.#poll();
        failures = 0;
        hasPolled = true;
      } catch (error) {
        if (closing.isSet) return;
        // A queue that is being created, or a user with too many polls, gets 409.
        const isWaiting = error instanceof NotFoundError || (error as ChronosError).status === 409;
        const mayPass = hasPolled || isWaiting || error instanceof UnavailableError;
        if (!mayPass || error instanceof AuthError) throw error;
        this.#transport.warn(`${(error as Error).message}; trying again`);
        await pause(this.#transport.backoffMs(++failures, error), closing);
      }
    }
  }

  #freeSlots(): number {
    return this.#group.slots - this.#running.size - this.#reporting;
  }

  #hasOnlyStuckJobs(): boolean {
    return this.#running.size === this.#stuck.size;
  }

  #isReported(): boolean {
    return this.#completed.length + this.#reporting === 0;
  }

  async #poll(): Promise<void> {
    const closing = this.#closing;
    const carried = this.#completed.splice(0);
    const waitMs = carried.length > 0 ? CARRYING_WAIT_MS : IDLE_WAIT_MS;
    const complete = carried.map((job) => job.receipt);
    const fields = this.#group.hasRuns ? { runs: true } : { complete };
    const body = JSON.stringify({ max: this.#freeSlots(), wait: `${waitMs}ms`, ...fields });
    const sentAt = now();
    let polled: Polled;
    try {
      const limitMs = waitMs + ATTEMPT_MS;
      const { hasRuns } = this.#group;
      const request = { path: `${this.#path}/receive`, body, limitMs, abort: closing, hasRuns };
      polled = await this.#transport.attempt<Polled>(request);
    } catch (error) {
      void this.#report('complete', carried);
      throw error;
    }
    this.#checkResults(carried, polled.results);
    if (closing.isSet) {
      const unwanted = polled.jobs.map((job) => new Attempt(job));
      return void this.#report('defer', unwanted);
    }
    this.#isPollNext = true;
    if (polled.jobs.length > 0) this.#start(polled, sentAt);
  }

  #handlerOf({ topic }: { topic: string }): Handler | undefined {
    return this.#group.handlers.get(topic) ?? this.#group.handlers.get(undefined);
  }

  #describeUnhandled({ topic }: { topic: string }): string {
    const advice = 'give it a handler, or a group of its own';
    return `the queue ${topic} of the group ${this.#group.name} has no handler here; ${advice}`;
  }

  /** Returns the number of jobs that it starts. */
  #start(polled: Polled, sentAt: number): number {
    const jobs: Attempt[] = [];
    const passed: Attempt[] = [];
    for (const received of polled.jobs) {
      if (received.run) received.retry = polled.retry;
      const job = new Attempt(received);
      (this.#admit(job) ? jobs : passed).push(job);
    }
    void this.#report('defer', passed, { in: PASS_ON });
    if (jobs.length === 0) return 0;
    void this.#locks.hold(jobs, polled, sentAt).then(() => {
      for (const job of jobs) this.#context.runInAsyncScope(this.#runApart, this, job);
    });
    return jobs.length;
  }

  /** Gives a job its slot, unless this worker must not run it now. */
  #admit(job: Attempt): boolean {
    if (!this.#handlerOf(job)) {
      this.#transport.warn(`${this.#describeUnhandled(job)}. Its jobs are put off`);
      return false;
    }
    const earlier = this.#running.get(job.position);
    if (earlier) {
      this.#locks.lose(earlier);
      return false;
    }
    if (job.received.suspect) {
      if (suspect) return false;
      suspect = job;
    }
    this.#running.set(job.position, job);
    return true;
  }

  /** What a handler sets with AsyncLocalStorage's enterWith stays in the job's own resource. */
  #runApart(job: Attempt): void {
    const resource = new AsyncResource('ChronosJob', { requireManualDestroy: true });
    void resource.runInAsyncScope(this.#run, this, job, resource);
  }

  async #run(job: Attempt, resource: InstanceType<typeof AsyncResource>): Promise<void> {
    let failure: { error: unknown } | undefined;
    this.#locks.check(job); // An earlier handler may have blocked the event loop.
    try {
      const run = () => runToEnd(this.#handlerOf(job)!, job, this.#settings.around);
      if (!job.stopped) await runAsParent(job.received, run);
    } catch (error) {
      failure = { error };
    }
    resource.emitDestroy();
    this.#locks.release(job);
    this.#running.delete(job.position);
    this.#stuck.delete(job);
    if (suspect === job) suspect = undefined;
    this.stepFailure ??= job.unexpected;
    if (job.isSettled) {
      if (failure) {
        this.#unexpected ??= failure;
        this.#transport.log(
          `around has failed after the turn of ${job}: ${reasonOf(failure.error)}`,
        );
      }
    } else if (job.stopped === 'overdue') {
      this.#unexpected ??= { error: new Error(`${job} has failed: ${OVERDUE}`) };
      this.#sendFailure(job, OVERDUE);
    } else if (job.stopped === 'interrupted') {
      // The handler may have returned without doing its work. The server drops a cancelled job.
      void this.#report('defer', [job]);
    } else if (job.stopped !== 'lost') {
      if (failure) this.#fail(job, failure.error);
      else this.#complete(job);
    }
    this.#wake();
  }

  #onStuck(job: Attempt): void {
    const who = job.steps?.stuck ? `${job.steps.stuck} of ${job}` : job;
    const text =
      `${who} still runs ${STUCK_MS / 1000} s after its time limit, so the worker ends; ` +
      'let the process restart, and pass job.signal to whatever the handler waits for';
    this.#transport.log(text);
    this.#stuck.add(job);
    this.#stuckError ??= new StuckError(text);
    this.close();
  }

  #complete(job: Attempt): void {
    this.#completed.push(job);
    if (this.#isPollNext || this.#completed.length > 1) return;
    setImmediate(() => {
      if (!this.#isPollNext) void this.#report('complete', this.#completed.splice(0));
    });
  }

  #fail(job: Attempt, error: unknown): void {
    // Without its delay the job would run early, so it waits for an operator.
    const onRefusal = (refusal: InvalidError) => {
      const text = `the handler's delay is invalid: ${refusal.message}`;
      const invalid = new InvalidError(text, { cause: error });
      this.#unexpected ??= { error: invalid };
      this.#sendFailure(job, reasonOf(invalid), { final: true });
    };
    const { kind, delay, isExpected } = judge(error);
    if (!isExpected) this.#unexpected ??= { error };
    if (kind === 'defer') void this.#report('defer', [job], { in: delayText(delay) }, onRefusal);
    else if (delay === undefined)
      this.#sendFailure(job, reasonOf(error), { final: kind === 'final' });
    else this.#sendFailure(job, reasonOf(error), { retry_in: delayText(delay) }, onRefusal);
  }

  #sendFailure(job: Attempt, text: string, fields: Fields = {}, onRefusal?: OnRefusal): void {
    const reason = shorten(text, REASON_CHARACTERS_MAX);
    this.#transport.log(`attempt ${job.attempt} of ${job} has failed: ${reason}`);
    void this.#report('fail', [job], { ...fields, reason }, onRefusal);
  }

  /** Sends the outcome of jobs until the server has it, or the worker has closed. */
  async #report(
    route: 'complete' | 'fail' | 'defer',
    jobs: Attempt[],
    fields: Fields = {},
    onRefusal?: OnRefusal,
  ): Promise<void> {
    if (jobs.length === 0) return;
    this.#reporting += jobs.length;
    try {
      const body = JSON.stringify({ ...fields, receipts: jobs.map((job) => job.receipt) });
      // The handler of a closed worker must not keep the process alive while the server is away.
      const isLate = this.#abandoned.isSet;
      const abort = isLate ? undefined : this.#abandoned;
      const request = { path: `${this.#path}/${route}`, body, abort };
      const timeoutMs = isLate ? LAST_REPORTS_MS : Infinity;
      const { results } = await this.#transport.call<{ results: Settled[] }>(request, timeoutMs);
      if (route === 'complete') this.#checkResults(jobs, results);
    } catch (error) {
      if (onRefusal && error instanceof InvalidError) {
        onRefusal(error);
      } else {
        const effect = 'it runs again when its lock has expired';
        this.#transport.log(
          `cannot ${route} ${jobs.join(', ')}: ${(error as Error).message}; ${effect}`,
        );
      }
    }
    this.#reporting -= jobs.length;
    this.#wake();
  }

  #checkResults(completed: Attempt[], results: Settled[] = []): void {
    for (const [i, { result }] of results.entries()) {
      if (result !== 'lost') continue;
      this.#transport.log(`${completed[i]} has ended after its lock was lost, so it may run again`);
    }
  }

  /** Gives the running jobs their grace period, and then signals them to stop. */
  async windDown(): Promise<void> {
    void this.#report('complete', this.#completed.splice(0));
    await this.#until(() => this.#hasOnlyStuckJobs(), this.#settings.graceMs);
    for (const job of this.#running.values()) job.stop('interrupted', 'the worker is closing');
    await this.#until(() => this.#hasOnlyStuckJobs(), STOP_MS);
  }

  /** Sends the last outcomes. It throws if a job was stuck, which should end the process at once. */
  async finish(): Promise<void> {
    const flushed = new Latch();
    void Promise.all([...this.#stuck].map((job) => job.steps?.flush())).then(() => flushed.set());
    await pause(LAST_REPORTS_MS, flushed);
    for (const job of this.#stuck) {
      // The attempt of a stuck step counts, so that of its job need not.
      if (job.stopped !== 'lost' && job.steps?.stuck) void this.#report('defer', [job]);
      else if (job.stopped !== 'lost') this.#sendFailure(job, `${OVERDUE}, and ignores its signal`);
      job.stop('lost', 'its attempt has failed');
      this.#locks.release(job);
    }
    // Another worker would run a returned job beside its handler, so the renewals go on.
    for (const job of this.#running.values()) {
      if (job.stopped === 'lost') continue;
      this.#transport.log(`${job} ignores its signal, and stays locked until its handler ends`);
    }
    this.#locks.close();
    await this.#until(() => this.#isReported(), LAST_REPORTS_MS);
    this.#abandoned.set();
    await this.#until(() => this.#isReported());
    if (this.#stuckError) throw this.#stuckError;
  }

  /** Waits until the condition holds, or the time is over. Only one caller waits at a time. */
  async #until(condition: () => boolean, limitMs?: number): Promise<void> {
    if (condition()) return;
    let timer: NodeJS.Timeout | undefined;
    await new Promise<void>((resolve) => {
      if (limitMs !== undefined) timer = setTimeout(resolve, Math.min(limitMs, TIMER_MAX_MS));
      this.#wake = () => {
        if (condition()) resolve();
      };
    });
    clearTimeout(timer);
  }
}
