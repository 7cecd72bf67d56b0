import type { Duration } from './record.js';
import type { ReceivedRun, Retry } from './turn.js';
import { describeRounding } from './value.js';

const { inspect, types } = process.getBuiltinModule('node:util');

/** One attempt of a job. */
export interface Job<T = unknown> {
  /**
   * The value, parsed as JSON. Reading this fails the job for good if the value is not JSON, or has
   * an integer that JavaScript would round.
   */
  readonly data: T;
  /** The value as it is stored. */
  readonly raw: Uint8Array;
  readonly id?: string;
  /** Like a header's value, it is bytes only if it is not UTF-8. */
  readonly key?: string | Uint8Array;
  /** A header that has no value is null. */
  readonly headers: Record<string, string | Uint8Array | null>;
  readonly topic: string;
  /** Counts from 1. */
  readonly attempt: number;
  readonly deadline?: Date;
  /**
   * Tells the handler to stop, because the job was cancelled, its lock is lost, or its time limit or
   * the worker's grace period is over. Pass it to whatever the handler waits for. Once it has fired,
   * the handler's outcome is ignored.
   */
  readonly signal: AbortSignal;
}

/** Completes the job by returning, and fails the attempt by throwing. */
export type Handler<T = unknown> = (job: Job<T>) => unknown;

/** A handler throws this to make its job dead at once. */
export class FinalError extends Error {
  override name = 'FinalError';
}

/** A handler throws this to fail the attempt, and to replace the backoff with `delay`. */
export class RetryError extends Error {
  override name = 'RetryError';
  constructor(
    message: string,
    readonly delay: Duration,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/** A handler throws this to put its job off, without using an attempt. */
export class Defer extends Error {
  override name = 'Defer';
  constructor(readonly delay: Duration) {
    super('the job is put off');
  }
}

const ERRORS_MAX = 5;

/**
 * Returns what a handler has thrown, with its stack and its causes. It leaves out an error's other
 * fields, because those of an HTTP library have the request's credentials.
 */
export function reasonOf(thrown: unknown): string {
  const errors = [thrown];
  const texts: string[] = [];
  for (const error of errors) {
    if (texts.length === ERRORS_MAX) break;
    if (!(error instanceof Error || types.isNativeError(error))) {
      texts.push(inspect(error, { depth: 0 }));
      continue;
    }
    const frames = `${error.stack}`.split('\n').filter((line) => /^\s+at /.test(line));
    // A subclass inherits the name "Error", unless it sets its own.
    const type = (error.name === 'Error' && error.constructor?.name) || error.name;
    texts.push([`${type}: ${error.message}`, ...frames].join('\n'));
    if (error.cause !== undefined) errors.push(error.cause);
    if (error instanceof AggregateError) errors.push(...error.errors.slice(0, ERRORS_MAX));
  }
  return texts.join('\nCaused by: ');
}

function parseData(json: string): unknown {
  let data: unknown;
  try {
    data = JSON.parse(json);
  } catch (cause) {
    throw new FinalError("the job's value is not JSON; job.raw has any value", { cause });
  }
  const rounding = describeRounding('job.data', json);
  if (rounding) throw new FinalError(`${rounding}; add it as a string, or read job.raw`);
  return data;
}

/** A job in the response to a poll. */
export interface Received {
  receipt: string;
  topic: string;
  partition: number;
  offset: number;
  attempt: number;
  deadline_ms?: number;
  /** An earlier attempt may have crashed its worker. */
  suspect?: boolean;
  /** Names the job in the records of its successors. */
  parent?: string | undefined;
  id?: string;
  key?: string;
  key_base64?: string;
  value?: string;
  value_base64?: string;
  headers?: { name: string; value?: string; value_base64?: string }[];
  run?: ReceivedRun;
  /** Comes with the poll of a workflow queue. */
  retry?: Retry | undefined;
}

function textOrBytes(text?: string, base64?: string): string | Uint8Array | undefined {
  return base64 === undefined ? text : Buffer.from(base64, 'base64');
}

/**
 * Why a handler was told to stop. `lost` means that the attempt is over. After the others, the
 * lock may still be valid. A later kind in this list overrides an earlier one.
 */
const STOPS = ['interrupted', 'overdue', 'lost'] as const;
export type Stop = (typeof STOPS)[number];

/** The worker's side of a job. What only some handlers need is created on first use. */
export class Attempt<T = unknown> implements Job<T> {
  readonly id?: string;
  readonly key?: string | Uint8Array;
  readonly topic: string;
  readonly attempt: number;
  readonly deadline?: Date;
  /** Names the job in all its attempts. */
  readonly position: string;
  /** A commit has ended the turn of the job's run, so the server needs no outcome. */
  isSettled = false;
  /** A run should begin no further step. */
  isWorkerClosing = false;
  /** Is much cheaper than a listener of `signal`. */
  onStop?: () => void;
  readonly #received: Received;
  #abort?: AbortController;
  #parsed?: { data: T };
  #stop?: Stop;

  constructor(received: Received) {
    this.#received = received;
    ({ id: this.id, topic: this.topic, attempt: this.attempt } = received);
    this.key = textOrBytes(received.key, received.key_base64);
    this.position = `${received.topic}/${received.partition}/${received.offset}`;
    if (received.deadline_ms) this.deadline = new Date(received.deadline_ms);
  }

  get data(): T {
    return (this.#parsed ??= { data: parseData(this.#received.value ?? '') as T }).data;
  }

  get raw(): Uint8Array {
    const { value, value_base64 = '' } = this.#received;
    return value === undefined ? Buffer.from(value_base64, 'base64') : Buffer.from(value);
  }

  get headers(): Job['headers'] {
    const headers = this.#received.headers ?? [];
    return Object.fromEntries(
      headers.map((h) => [h.name, textOrBytes(h.value, h.value_base64) ?? null]),
    );
  }

  get signal(): AbortSignal {
    return (this.#abort ??= new AbortController()).signal;
  }

  get received(): Received {
    return this.#received;
  }

  get receipt(): string {
    return this.#received.receipt;
  }

  get stopped(): Stop | undefined {
    return this.#stop;
  }

  stop(kind: Stop, why: string): void {
    if (!this.#stop || STOPS.indexOf(kind) > STOPS.indexOf(this.#stop)) this.#stop = kind;
    (this.#abort ??= new AbortController()).abort(new Error(`${this} must stop: ${why}`));
    this.onStop?.();
  }

  toString(): string {
    const { id, topic, partition, offset } = this.#received;
    return `job ${id ?? `${partition}/${offset}`} of ${topic}`;
  }
}
