import { setMaxListeners } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';

import {
  AuthError,
  type ChronosError,
  InvalidError,
  NotFoundError,
  UnavailableError,
  checkNames,
} from './errors.js';
import {
  Attempt,
  Defer,
  FinalError,
  type Handler,
  type Received,
  RetryError,
  reasonOf,
} from './job.js';
import { Locks, type Settled } from './locks.js';
import { durationText } from './record.js';
import { ATTEMPT_MS, type Transport, backoffMs, pause } from './transport.js';

export interface WorkOptions {
  /** How many jobs run at once, from 1 to 1,000. The default is 1. */
  concurrency?: number | undefined;
  /** How long `close` lets running jobs finish. The default is 20,000. */
  graceMs?: number | undefined;
}

export interface Worker {
  /**
   * Resolves when the worker has closed. It rejects if the server refuses the worker, as for a wrong
   * password. Node.js ends the process with that error, unless the application handles it.
   */
  readonly done: Promise<void>;
  /**
   * Takes no more jobs, and lets the running ones finish within the grace period. It then signals
   * the rest to stop, and returns them to the queue, which costs them no attempt.
   */
  readonly close: () => Promise<void>;
}

interface Polled {
  jobs: Received[];
  lock_ms: number;
  results?: Settled[];
}

/** The server takes this many receipts in one request. */
const CONCURRENCY_MAX = 1000;
const TIMER_MAX_MS = 2 ** 31 - 1;
const IDLE_WAIT_MS = 20_000;
/** The results of completions come when their poll ends, so that one waits only briefly. */
const CARRYING_WAIT_MS = 1000;
/** After the grace period, handlers get this time to stop, and then the reports get theirs. */
const STOP_MS = 1000;
const LAST_REPORTS_MS = 5000;
const REASON_CHARACTERS_MAX = 65_536;

/**
 * Runs the jobs of one queue, with one poll at a time.
 *
 * A job has a slot from its arrival until the server has its outcome, or until a poll carries its
 * completion. If that poll fails, the job takes its slot again. The slots thus bound all state.
 */
export class Runner<T> {
  readonly #transport: Transport;
  readonly #path: string;
  readonly #handler: Handler<T>;
  readonly #concurrency: number;
  readonly #graceMs: number;
  readonly #locks: Locks;
  readonly #closing = new AbortController();
  readonly #abandoned = new AbortController();
  readonly #running = new Set<Attempt<T>>();
  /** The completions that no request has taken yet. */
  readonly #completed: Attempt<T>[] = [];
  /** The number of jobs whose outcomes are in requests other than the poll. */
  #reporting = 0;
  /** Whether the next poll is sent as soon as a slot is free, and so can carry the completions. */
  #isPollNext = true;
  /** Ends the current wait of #until. */
  #wake = () => {};

  constructor(transport: Transport, group: string, handler: Handler<T>, options: WorkOptions) {
    checkNames(options, ['concurrency', 'graceMs'], InvalidError);
    const { concurrency = 1, graceMs = 20_000 } = options;
    if (typeof handler !== 'function') throw new InvalidError('the handler must be a function');
    if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > CONCURRENCY_MAX) {
      throw new InvalidError(`concurrency is ${concurrency}; give 1 to ${CONCURRENCY_MAX}`);
    }
    if (!(graceMs >= 0)) throw new InvalidError(`graceMs is ${graceMs}; give a number from 0`);
    this.#transport = transport;
    this.#path = `queues/${encodeURIComponent(group)}`;
    this.#handler = handler;
    this.#concurrency = concurrency;
    this.#graceMs = graceMs;
    this.#locks = new Locks(transport, this.#path);
    setMaxListeners(0, this.#abandoned.signal);
  }

  work(): Worker {
    const done = this.#pollUntilClosed().finally(() => this.#finish());
    const close = () => {
      this.#closing.abort();
      this.#wake();
      return done;
    };
    return { done, close };
  }

  /** Runs one job after another until none is ready, and counts them. */
  async drain(): Promise<number> {
    this.#isPollNext = false;
    try {
      for (let count = 0; ; count++) {
        const sentAt = performance.now();
        const polled = await this.#transport.call<Polled>({
          path: `${this.#path}/receive`,
          body: '{}',
        });
        if (polled.jobs.length === 0) return count;
        this.#start(polled, sentAt);
        await this.#until(() => this.#running.size === 0);
        await this.#until(() => this.#isIdle(), this.#transport.timeoutMs);
      }
    } finally {
      await this.#finish();
    }
  }

  async #pollUntilClosed(): Promise<void> {
    const { signal } = this.#closing;
    let failures = 0;
    let hasPolled = false;
    for (;;) {
      this.#isPollNext = true;
      await this.#until(() => this.#freeSlots() > 0 || signal.aborted);
      await nextTurn(); // The jobs that end together share a poll.
      this.#isPollNext = false;
      if (signal.aborted) return;
      try {
        await this.#poll();
        failures = 0;
        hasPolled = true;
      } catch (error) {
        if (signal.aborted) return;
        // A queue that is being created, or a user with too many polls, gets 409.
        const isWaiting = error instanceof NotFoundError || (error as ChronosError).status === 409;
        const mayPass = hasPolled || isWaiting || error instanceof UnavailableError;
        if (!mayPass || error instanceof AuthError) throw error;
        this.#transport.warn(`${(error as Error).message}; trying again`);
        await pause(backoffMs(++failures, error), signal);
      }
    }
  }

  #freeSlots(): number {
    return this.#concurrency - this.#running.size - this.#reporting;
  }

  #isIdle(): boolean {
    return this.#running.size + this.#completed.length + this.#reporting === 0;
  }

  async #poll(): Promise<void> {
    const { signal } = this.#closing;
    const carried = this.#completed.splice(0);
    const waitMs = carried.length > 0 ? CARRYING_WAIT_MS : IDLE_WAIT_MS;
    const complete = carried.map((job) => job.receipt);
    const body = JSON.stringify({ max: this.#freeSlots(), wait: `${waitMs}ms`, complete });
    const sentAt = performance.now();
    let polled: Polled;
    try {
      const request = { path: `${this.#path}/receive`, body, limitMs: waitMs + ATTEMPT_MS, signal };
      polled = await this.#transport.attempt<Polled>(request);
    } catch (error) {
      void this.#report('complete', carried);
      throw error;
    }
    this.#checkResults(carried, polled.results);
    if (signal.aborted) {
      const unwanted = polled.jobs.map((job) => new Attempt<T>(job));
      return void this.#report('defer', unwanted);
    }
    this.#isPollNext = true;
    if (polled.jobs.length > 0) this.#start(polled, sentAt);
  }

  #start(polled: Polled, sentAt: number): void {
    const jobs = polled.jobs.map((job) => new Attempt<T>(job));
    const held = this.#locks.hold(jobs, polled.lock_ms, sentAt);
    for (const job of jobs) {
      this.#running.add(job);
      void held.then(() => this.#run(job));
    }
  }

  async #run(job: Attempt<T>): Promise<void> {
    let failure: { error: unknown } | undefined;
    this.#locks.check(job); // An earlier handler may have blocked the event loop.
    try {
      if (!job.stopped) await this.#handler(job);
    } catch (error) {
      failure = { error };
    }
    this.#locks.release(job);
    if (!this.#running.delete(job)) return; // #finish has returned it.
    if (job.stopped === 'interrupted') {
      // The handler may have returned without doing its work. The server drops a cancelled job.
      void this.#report('defer', [job]);
    } else if (job.stopped !== 'lost') {
      if (failure) this.#fail(job, failure.error);
      else this.#complete(job);
    }
    this.#wake();
  }

  #complete(job: Attempt<T>): void {
    this.#completed.push(job);
    if (this.#isPollNext || this.#completed.length > 1) return;
    setImmediate(() => {
      if (!this.#isPollNext) void this.#report('complete', this.#completed.splice(0));
    });
  }

  #fail(job: Attempt<T>, error: unknown): void {
    if (error instanceof Defer)
      return void this.#report('defer', [job], { in: durationText(error.delay) });
    let reason = reasonOf(error);
    if (reason.length > REASON_CHARACTERS_MAX) {
      const half = REASON_CHARACTERS_MAX / 2; // The stack and the causes follow a long message.
      reason = `${reason.slice(0, half)}…${reason.slice(1 - half)}`;
    }
    // The round trip replaces halves of surrogate pairs, which are not valid in JSON.
    reason = Buffer.from(reason).toString();
    this.#transport.log(`attempt ${job.attempt} of ${job} has failed: ${reason}`);
    const retry_in = error instanceof RetryError ? durationText(error.delay) : undefined;
    void this.#report('fail', [job], { reason, retry_in, final: error instanceof FinalError });
  }

  /** Sends the outcome of jobs until the server has it, or the worker has closed. */
  async #report(
    route: 'complete' | 'fail' | 'defer',
    jobs: Attempt<T>[],
    fields: { in?: string; retry_in?: string; reason?: string; final?: boolean } = {},
  ): Promise<void> {
    if (jobs.length === 0) return;
    this.#reporting += jobs.length;
    try {
      const body = JSON.stringify({ ...fields, receipts: jobs.map((job) => job.receipt) });
      const { signal } = this.#abandoned;
      const request = { path: `${this.#path}/${route}`, body, limitMs: ATTEMPT_MS, signal };
      const { results } = await this.#transport.call<{ results: Settled[] }>(request, Infinity);
      if (route === 'complete') this.#checkResults(jobs, results);
    } catch (error) {
      const hasDelay = (fields.in ?? fields.retry_in) !== undefined;
      if (hasDelay && error instanceof InvalidError) {
        this.#fail(jobs[0]!, new Error(`the handler's delay is invalid: ${error.message}`));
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

  #checkResults(completed: Attempt<T>[], results: Settled[] = []): void {
    for (const [i, { result }] of results.entries()) {
      if (result !== 'lost') continue;
      this.#transport.log(`${completed[i]} has ended after its lock was lost, so it may run again`);
    }
  }

  async #finish(): Promise<void> {
    void this.#report('complete', this.#completed.splice(0));
    await this.#until(() => this.#running.size === 0, this.#graceMs);
    for (const job of this.#running) job.stop('interrupted', 'the worker is closing');
    await this.#until(() => this.#running.size === 0, STOP_MS);
    this.#locks.close();
    void this.#report('defer', [...this.#running]);
    this.#running.clear();
    await this.#until(() => this.#isIdle(), LAST_REPORTS_MS);
    this.#abandoned.abort();
    await this.#until(() => this.#isIdle());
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
