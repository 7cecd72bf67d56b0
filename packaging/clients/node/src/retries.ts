import type { UnavailableError } from './errors.js';
import type { Patience } from './patience.js';
import type { Transport } from './transport.js';
import { now, pause } from './waiting.js';

interface Call {
  beganAt: number;
  reject(error: unknown): void;
}

/** Times the requests that waiting calls share, so that each call ends at its own timeout. */
export class Retries {
  #patience: Patience;
  #failures = 0;
  #sentAt = 0;
  /** When a server last took or refused a request. The wait until then does not count. */
  #answeredAt = 0;
  #pauseMs = 0;

  constructor(private readonly transport: Transport) {
    this.#patience = transport.patience();
  }

  /** Returns the time that the next request may take. */
  begin(oldest: Call): number {
    this.#sentAt = now();
    return this.#patience.shareMs(this.#deadlineOf(oldest));
  }

  noteAnswer(): void {
    this.#answeredAt = now();
    this.#forgetFailures();
  }

  /** Fails the calls whose time is too short for another request, and returns the others. */
  failLate<C extends Call>(calls: C[], error: UnavailableError): C[] {
    this.#patience.noteFailure(this.#sentAt);
    this.#pauseMs = this.transport.backoffMs(++this.#failures, error);
    const cutoff = now() + this.#pauseMs + this.#patience.leastMs();
    const { late = [], kept = [] } = Object.groupBy(calls, (call) =>
      this.#deadlineOf(call) < cutoff ? 'late' : 'kept',
    );
    for (const call of late) call.reject(error);
    if (kept.length > 0) this.transport.warn(`${error.message}; trying again`);
    else this.#forgetFailures();
    return kept;
  }

  /** Pauses after `failLate`, if that has left a call. */
  async backOff(): Promise<void> {
    if (this.#failures > 0) await pause(this.#pauseMs);
  }

  #deadlineOf(call: Call): number {
    return Math.max(call.beganAt, this.#answeredAt) + this.transport.timeoutMs;
  }

  #forgetFailures(): void {
    [this.#failures, this.#patience] = [0, this.transport.patience()];
  }
}
