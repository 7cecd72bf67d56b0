import type { Attempt, Stop } from './job.js';
import { ATTEMPT_MS } from './patience.js';
import type { Transport } from './transport.js';
import { Latch, clearInterval, now as readClock, setInterval } from './waiting.js';

/** The result for one receipt. */
export interface Settled {
  result: string;
  cancelled?: boolean;
}

interface Lock {
  /** When the lock runs out, by the monotonic clock. */
  endsAt: number;
  isRenewable: boolean;
  /** When the handler counts as stuck. It is set at the end of the time limit. */
  stuckAt?: number;
}

/** What a poll says about its jobs. */
export interface Terms {
  lock_ms: number;
  timeout_ms?: number;
}

const TICK_MS = 100;
/** A renewal also reports cancellations, so it comes at least this often. */
const RENEWAL_MAX_MS = 5000;
const RETRY_MAX_MS = 1000;
/** How long a handler may ignore the end of its time limit. */
export const STUCK_MS = 10_000;

/**
 * Renews the locks of a group's running jobs in one request. It stops a job that loses its lock, or
 * reaches its time limit.
 */
export class Locks {
  readonly #transport: Transport;
  readonly #path: string;
  readonly #onStuck: (job: Attempt) => void;
  readonly #held = new Map<Attempt, Lock>();
  /** Ends the last renewal of a closed worker. */
  readonly #unneeded = new Latch();
  #isClosed = false;
  #lockMs = 0;
  #timer?: NodeJS.Timeout;
  #tickedAt = 0;
  /** Infinity while a renewal is in flight. */
  #renewsAt = 0;

  constructor(transport: Transport, queuePath: string, onStuck: (job: Attempt) => void) {
    this.#onStuck = onStuck;
    this.#transport = transport;
    this.#path = `${queuePath}/extend`;
  }

  /** Takes the jobs of a poll that was sent at `sentAt`. They may start when this has resolved. */
  async hold(jobs: Attempt[], terms: Terms, sentAt: number): Promise<void> {
    const { lock_ms: lockMs, timeout_ms = Infinity } = terms;
    const now = readClock();
    this.#lockMs = lockMs;
    // A late response may have waited for a frozen process, while another worker got its jobs.
    const isLate = now - sentAt > lockMs / 3;
    const endsAt = (isLate ? now : sentAt) + lockMs;
    for (const job of jobs) {
      this.#held.set(job, { endsAt, isRenewable: true });
      [job.timeoutMs, job.limitFrom] = [timeout_ms, now];
    }
    if (!this.#timer) {
      this.#timer = setInterval(() => this.#tick(), TICK_MS);
      this.#tickedAt = now;
      if (this.#renewsAt !== Infinity) this.#renewsAt = now + this.#periodMs();
    }
    if (!isLate || (await this.#extend(jobs))) return;
    for (const job of jobs) this.#stop(job, 'interrupted', 'its lock cannot be confirmed');
  }

  /** Stops the job if its lock has run out. */
  check(job: Attempt): void {
    const lock = this.#held.get(job);
    if (!lock || readClock() < lock.endsAt) return;
    lock.endsAt = Infinity;
    // A server that was away may have kept the lock, so the renewals go on.
    if (lock.isRenewable) this.#stop(job, 'interrupted', 'its lock was not renewed in time');
    else this.#stop(job, 'lost', 'its lock has expired, and the queue allows no renewals');
  }

  /** Stops a job whose attempt the server has ended. */
  lose(job: Attempt): void {
    const lock = this.#held.get(job);
    if (lock) Object.assign(lock, { endsAt: Infinity, isRenewable: false });
    this.#stop(job, 'lost', 'its lock is lost, so another worker may have it');
  }

  release(job: Attempt): void {
    this.#noticeBlocking();
    this.#held.delete(job);
    if (this.#isClosed) this.close();
  }

  /** Renews the remaining locks until their release, but no longer keeps the process alive. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.unref();
    if (this.#held.size > 0) return;
    clearInterval(this.#timer);
    this.#unneeded.set();
  }

  #periodMs(): number {
    return Math.min(this.#lockMs / 3, RENEWAL_MAX_MS);
  }

  #noticeBlocking(): void {
    const now = readClock();
    const blockedMs = now - this.#tickedAt;
    if (blockedMs < this.#lockMs / 2 + TICK_MS || this.#held.size === 0) return;
    this.#tickedAt = now;
    this.#transport.log(
      `the event loop was blocked, or the process was frozen, for ${Math.round(blockedMs)} ms. ` +
        `No lock is renewed meanwhile, and one lasts ${this.#lockMs} ms. ` +
        "Move synchronous work to a worker thread, or raise the queue's lock",
    );
  }

  #tick(): void {
    this.#noticeBlocking();
    const now = (this.#tickedAt = readClock());
    if (this.#held.size === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
      return;
    }
    for (const [job, lock] of this.#held) {
      this.check(job);
      this.#checkTimeLimit(job, lock, now);
    }
    if (now >= this.#renewsAt) void this.#renewAll(now);
  }

  #checkTimeLimit(job: Attempt, lock: Lock, now: number): void {
    job.steps?.tend(now, STUCK_MS);
    if (lock.stuckAt === Infinity) return;
    if (job.steps?.stuck || now >= (lock.stuckAt ?? Infinity)) {
      lock.stuckAt = Infinity;
      this.#onStuck(job);
    } else if (lock.stuckAt === undefined && now >= job.limitFrom + job.timeoutMs) {
      lock.stuckAt = now + STUCK_MS;
      this.#stop(job, 'overdue', 'it has reached its time limit');
    }
  }

  async #renewAll(now: number): Promise<void> {
    this.#renewsAt = Infinity;
    const jobs = [...this.#held].filter(([, lock]) => lock.isRenewable).map(([job]) => job);
    if (jobs.length === 0 || (await this.#extend(jobs))) this.#renewsAt = now + this.#periodMs();
    else this.#renewsAt = readClock() + Math.min(this.#lockMs / 10, RETRY_MAX_MS);
  }

  /** Sends one renewal, and reports whether the server has responded. */
  async #extend(jobs: Attempt[]): Promise<boolean> {
    const sentAt = readClock();
    try {
      const response = await this.#transport.attempt<{ results: Settled[]; lock_ms?: number }>({
        path: this.#path,
        body: JSON.stringify({ receipts: jobs.map((job) => job.receipt) }),
        limitMs: Math.min(this.#lockMs / 4, ATTEMPT_MS), // leaves time for another broker
        abort: this.#unneeded,
      });
      this.#lockMs = response.lock_ms ?? this.#lockMs;
      for (const [i, job] of jobs.entries()) this.#apply(job, response.results[i]!, sentAt);
      return true;
    } catch (error) {
      const text = `cannot renew the locks of jobs: ${(error as Error).message}`;
      if (!this.#unneeded.isSet) this.#transport.warn(text);
      return false;
    }
  }

  #apply(job: Attempt, { result, cancelled }: Settled, sentAt: number): void {
    const lock = this.#held.get(job);
    if (!lock) return;
    if (result === 'done' || result === 'repeated') {
      lock.endsAt = sentAt + this.#lockMs;
      if (cancelled) this.#stop(job, 'interrupted', 'it was cancelled');
      return;
    }
    if (result === 'not_renewable') lock.isRenewable = false;
    else this.lose(job);
  }

  #stop(job: Attempt, kind: Stop, why: string): void {
    if (job.isSettled && kind !== 'overdue') return;
    if (!job.stopped) this.#transport.log(`stopping ${job}: ${why}`);
    job.stop(kind, why);
  }
}
