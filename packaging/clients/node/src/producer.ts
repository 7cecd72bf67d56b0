import {
  ChronosError,
  InvalidError,
  UnavailableError,
  isInDoubt,
  responseError,
} from './errors.js';
import type { Encoded } from './record.js';
import { Retries } from './retries.js';
import type { Transport } from './transport.js';
import { nextTurn, now } from './waiting.js';

/** What has become of an added job. With `tx` that is not known yet, so no field is set. */
export interface Added {
  /** The first due time of a scheduled job. It is absent if a response was lost. */
  due?: Date;
  /** The queue already had the given `idempotencyKey`, from an earlier call or a retry. */
  duplicate: boolean;
  /** A handler has added the job under its own ID, and it is dropped because that was cancelled. */
  cancelled: boolean;
}

/** Some jobs of `addMany` have failed. `results` has the outcome of each job, in order. */
export class BatchError extends ChronosError {
  override name = 'BatchError';

  constructor(readonly results: PromiseSettledResult<Added>[]) {
    const errors = results.flatMap((r) => (r.status === 'rejected' ? [r.reason as Error] : []));
    const count = `${errors.length} of ${results.length} jobs have failed`;
    super(`${count}; the first: ${errors[0]?.message}`, { cause: errors[0] });
  }
}

interface Receipt {
  due_ms?: number;
  duplicate: boolean;
  cancelled?: boolean;
  error?: string;
}

interface Call {
  record: Encoded;
  beganAt: number;
  /** An earlier attempt may have stored the record. */
  isInDoubt?: boolean;
  resolve(added: Added): void;
  reject(error: unknown): void;
}

/** The server takes 1,000 records and 4 MiB, and a character has up to three bytes. */
const RECORDS_MAX = 1000;
const CHARACTERS_MAX = 1 << 20;

/**
 * Sends the jobs and cancellations of one topic. One request is in flight, and the calls that
 * arrive meanwhile share the next one, so all calls keep their order. While the server is away, the
 * client's timeout bounds the waiting calls.
 */
export class Producer {
  readonly #transport: Transport;
  readonly #path: string;
  #waiting: Call[] = [];
  #isSending = false;

  constructor(transport: Transport, topic: string) {
    this.#transport = transport;
    this.#path = `queues/${encodeURIComponent(topic)}/records`;
  }

  send(record: Encoded): Promise<Added> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ record, beganAt: now(), resolve, reject });
      if (!this.#isSending) void this.#sendAll();
    });
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    let size = RECORDS_MAX;
    const retries = new Retries(this.#transport);
    // The turn lets the callers of the last request join the next one.
    for (await nextTurn(); this.#waiting.length > 0; await nextTurn()) {
      const limitMs = retries.begin(this.#waiting[0]!);
      const { error, failed } = await this.#post(this.#take(size), limitMs);
      if (!(error instanceof UnavailableError)) retries.noteAnswer();
      if (!error) {
        size = Math.min(2 * size, RECORDS_MAX);
      } else if (error instanceof UnavailableError) {
        for (const call of failed) call.isInDoubt ||= isInDoubt(error);
        this.#waiting = retries.failLate([...failed, ...this.#waiting], error);
        await retries.backOff();
      } else if (error instanceof InvalidError && failed.length > 1) {
        // One invalid job fails its whole request. Halving finds it.
        this.#waiting.unshift(...failed);
        size = Math.ceil(failed.length / 2);
      } else {
        for (const call of failed) call.reject(call.isInDoubt ? refusedRetry(error) : error);
      }
    }
    this.#isSending = false;
  }

  /** Removes the calls of the next request. The server refuses a request that repeats an ID. */
  #take(size: number): Call[] {
    const ids = new Set<string>();
    let count = 0;
    let characters = 0;
    for (const { record } of this.#waiting) {
      characters += record.json.length;
      const isFull = count === size || (count > 0 && characters > CHARACTERS_MAX);
      if (isFull || (record.id !== undefined && ids.has(record.id))) break;
      if (record.id !== undefined) ids.add(record.id);
      count++;
    }
    return this.#waiting.splice(0, count);
  }

  /** Resolves the calls whose records are stored, and returns the others. */
  async #post(calls: Call[], limitMs: number): Promise<{ error?: ChronosError; failed: Call[] }> {
    const records = calls.map((call) => call.record.json).join();
    // The errors about a record that is sent alone have no index.
    const body = calls.length === 1 ? records : `{"records":[${records}]}`;
    let receipts: Receipt[] | undefined;
    let error: ChronosError | undefined;
    try {
      ({ receipts } = await this.#transport.attempt<{ receipts?: Receipt[] }>({
        path: this.#path,
        body,
        limitMs,
      }));
      if (receipts?.length !== calls.length) {
        throw responseError('the URL', this.#path, 200, undefined);
      }
    } catch (thrown) {
      error = thrown as ChronosError;
      receipts = error.problem?.receipts as Receipt[] | undefined;
    }
    const failed: Call[] = [];
    for (const [i, call] of calls.entries()) {
      const receipt = receipts?.[i];
      if (receipt && !receipt.error) call.resolve(addedOf(receipt, call.record));
      else failed.push(call);
    }
    return { error, failed };
  }
}

function refusedRetry(cause: ChronosError): UnavailableError {
  const text = `the call may have taken effect, but its retry has failed: ${cause.message}`;
  return new UnavailableError(text, { cause });
}

function addedOf({ due_ms, duplicate, cancelled = false }: Receipt, record: Encoded): Added {
  const due = due_ms === undefined ? undefined : new Date(due_ms);
  // A duplicate of the client's own key means that an earlier attempt of this call has succeeded.
  return { due, duplicate: duplicate && record.hasOwnKey, cancelled };
}
