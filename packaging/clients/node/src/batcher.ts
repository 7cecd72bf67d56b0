import { InvalidError } from './errors.js';
import type { Transport } from './transport.js';
import { nextTurn, pause } from './waiting.js';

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

type Call = Part & PromiseWithResolvers<RunResult>;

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

/** Has one request in flight. The calls that arrive meanwhile share the next one, in their order. */
export class Batcher {
  readonly #waiting: Call[] = [];
  #isSending = false;

  constructor(
    private readonly transport: Transport,
    private readonly path: string,
    private readonly field: 'requests' | 'commits',
  ) {}

  send(json: string, entries = 1): Promise<RunResult> {
    const call = { json, entries, ...Promise.withResolvers<RunResult>() };
    this.#waiting.push(call);
    if (!this.#isSending) void this.#sendAll();
    return call.promise;
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    await nextTurn();
    while (this.#waiting.length > 0) {
      const count = countFitting(this.#waiting, ENTRIES_MAX, REQUEST_BYTES_MAX);
      await this.#post(this.#waiting.splice(0, count));
      await (count > 1 && this.field === 'commits' ? pause(COMPANY_MS) : nextTurn());
    }
    this.#isSending = false;
  }

  async #post(calls: Call[]): Promise<void> {
    const request = { path: this.path, body: `{"${this.field}":[${calls.map((c) => c.json)}]}` };
    try {
      const { results } = await this.transport.call<{ results: RunResult[] }>(request);
      for (const [i, call] of calls.entries()) call.resolve(results[i]!);
    } catch (error) {
      if (!(error instanceof InvalidError) || calls.length === 1) {
        return calls.forEach((call) => call.reject(error));
      }
      // One malformed part fails its whole request. Halving finds it.
      await this.#post(calls.splice(0, calls.length >> 1));
      await this.#post(calls);
    }
  }
}
