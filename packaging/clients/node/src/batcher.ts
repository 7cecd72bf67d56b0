import { InvalidError, UnavailableError } from './errors.js';
import { Retries } from './retries.js';
import type { Transport } from './transport.js';
import { nextTurn, now, pause } from './waiting.js';

/** What a request or a commit has done to its run. */
export interface RunResult {
  result: 'done' | 'duplicate' | 'ended' | 'unknown' | 'lost' | 'full' | 'refused' | 'invalid';
  detail?: string;
  revision?: string;
  cancelled?: boolean;
  turn_ended?: boolean;
}

/** A part of a request, with the number of its entries. */
export interface Part {
  json: string;
  entries: number;
}

type Call = Part & PromiseWithResolvers<RunResult> & { beganAt: number };

/** Counts the first parts that fit within both limits, which is at least one of any. */
export function countFitting(parts: Part[], entries: number, bytes: number): number {
  const over = parts.findIndex(
    (part) => (entries -= part.entries) < 0 || (bytes -= Buffer.byteLength(part.json) + 1) < 0,
  );
  return over < 0 ? parts.length : Math.max(over, 1);
}

export const ENTRIES_MAX = 1000;
const REQUEST_BYTES_MAX = (4 << 20) - 100;
/** Lets the runs of a shared request join the next one, which they would otherwise just miss. */
const COMPANY_MS = 1;

/**
 * Has one request in flight. The calls that arrive meanwhile share the next one, in their order.
 * While the server is away, the client's timeout bounds the waiting calls.
 */
export class Batcher {
  #waiting: Call[] = [];
  #isSending = false;

  constructor(
    private readonly transport: Transport,
    private readonly path: string,
    private readonly field: 'requests' | 'commits',
  ) {}

  send(json: string, entries = 1): Promise<RunResult> {
    const call = { json, entries, beganAt: now(), ...Promise.withResolvers<RunResult>() };
    this.#waiting.push(call);
    if (!this.#isSending) void this.#sendAll();
    return call.promise;
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    const retries = new Retries(this.transport);
    let size = ENTRIES_MAX;
    await nextTurn();
    while (this.#waiting.length > 0) {
      const count = Math.min(size, countFitting(this.#waiting, ENTRIES_MAX, REQUEST_BYTES_MAX));
      const calls = this.#waiting.splice(0, count);
      try {
        await this.#post(calls, retries.begin(calls[0]!));
        retries.noteAnswer();
        size = Math.min(2 * size, ENTRIES_MAX);
      } catch (error) {
        if (error instanceof UnavailableError) {
          this.#waiting = retries.failLate([...calls, ...this.#waiting], error);
          await retries.backOff();
          continue;
        }
        retries.noteAnswer();
        if (error instanceof InvalidError && count > 1) {
          // One malformed part fails its whole request. Halving finds it.
          this.#waiting.unshift(...calls);
          size = count >> 1;
        } else {
          for (const call of calls) call.reject(error);
        }
      }
      await (count > 1 && this.field === 'commits' ? pause(COMPANY_MS) : nextTurn());
    }
    this.#isSending = false;
  }

  async #post(calls: Call[], limitMs: number): Promise<void> {
    const body = `{"${this.field}":[${calls.map((call) => call.json)}]}`;
    const request = { path: this.path, body, limitMs };
    const { results } = await this.transport.attempt<{ results: RunResult[] }>(request);
    for (const [i, call] of calls.entries()) call.resolve(results[i]!);
  }
}
