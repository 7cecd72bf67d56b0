// Divides the time of a call among its attempts. _http.py has the same rules.
import { now } from './waiting.js';

/** A broker that takes longer than this is left for the next one. */
export const ATTEMPT_MS = 10_000;
/** A shorter attempt would replace the cause of a failure with its own timeout. */
const ATTEMPT_MIN_MS = 500;

/** Belongs to one operation, and lasts until a server has answered. */
export class Patience {
  #untried: number;
  /** How long the last failed attempt has taken. */
  #tookMs = 0;

  constructor(
    urls: number,
    private readonly timeoutMs: number,
  ) {
    this.#untried = urls;
  }

  noteFailure(beganAt: number): void {
    this.#untried = Math.max(this.#untried - 1, 0);
    this.#tookMs = now() - beganAt;
  }

  /** Returns the time of an attempt. It leaves half of the rest to the URLs after this one. */
  shareMs(deadline: number): number {
    const leftMs = deadline - now();
    return Math.min(Math.max(this.#untried > 1 ? leftMs / 2 : leftMs, this.leastMs()), ATTEMPT_MS);
  }

  /**
   * Returns the time that a call must have left for a retry. A shared request ends with its oldest
   * call. If slow failures did not raise this bound, a stream of calls would keep all requests too
   * short for a slow server.
   */
  leastMs(): number {
    const slowMs = Math.min(2 * this.#tookMs, ATTEMPT_MS / 2, this.timeoutMs / 2);
    return Math.max(this.#untried > 0 ? 0 : slowMs, Math.min(ATTEMPT_MIN_MS, this.timeoutMs / 4));
  }
}
