import { UnavailableError } from './errors.js';
import { durationText } from './record.js';
import type { Transport } from './transport.js';
import { now, setImmediate } from './waiting.js';

const IDS_MAX = 100;

type Wait<R> = { id: string; endsAt: number } & PromiseWithResolvers<R | undefined>;

/** Waits for the ends of a queue's runs. The waits that begin together share a request. */
export class Endings<R extends { id: string }> {
  readonly #unsent: Wait<R>[] = [];

  constructor(
    private readonly transport: Transport,
    private readonly path: string,
  ) {}

  /** Resolves with the run once it has ended, or with nothing at a time of `now` or an outage. */
  wait(id: string, endsAt: number): Promise<R | undefined> {
    const wait = { id, endsAt, ...Promise.withResolvers<R | undefined>() };
    this.#add(wait);
    return wait.promise;
  }

  #add(wait: Wait<R>): void {
    if (this.#unsent.push(wait) > 1) return;
    setImmediate(() => {
      while (this.#unsent.length > 0) void this.#poll(this.#unsent.splice(-IDS_MAX));
    });
  }

  async #poll(waits: Wait<R>[]): Promise<void> {
    const waitMs = Math.max(Math.min(...waits.map(({ endsAt }) => endsAt)) - now(), 0);
    const body = JSON.stringify({ ids: waits.map(({ id }) => id), wait: durationText(waitMs) });
    const request = { path: this.path, body, waitMs, hasRuns: true };
    try {
      const { runs } = await this.transport.call<{ runs: R[] }>(request);
      const ended = new Map(runs.map((run) => [run.id, run]));
      for (const wait of waits) {
        if (ended.has(wait.id) || wait.endsAt <= now()) wait.resolve(ended.get(wait.id));
        else this.#add(wait);
      }
    } catch (error) {
      for (const wait of waits) {
        // The outage may concern only the partition of another wait.
        if (error instanceof UnavailableError) wait.resolve(undefined);
        else wait.reject(error);
      }
    }
  }
}
