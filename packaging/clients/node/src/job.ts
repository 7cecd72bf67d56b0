import type { ReceivedRun } from './history.js';
import { describeRounding } from './value.js';
import { FinalError } from './verdict.js';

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

/** The defaults of steps. */
export interface Retry {
  attempts: number;
  backoff_ms: number;
  backoff_factor: number;
  backoff_max_ms: number;
  backoff_jitter: number;
}

/** What a worker needs of the steps that a turn runs. */
export interface Stepping {
  /** Names a step that ignores its time limit, and whose attempt is counted. */
  readonly stuck?: string;
  /** Enforces the steps' limits, and keeps that of the job from ending a step. */
  tend(now: number, patienceMs: number): void;
  flush(): Promise<void>;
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
  timeoutMs = Infinity;
  /** When the time limit has begun, which a commit moves. */
  limitFrom = 0;
  steps?: Stepping;
  /** The first exception of a step that the application has not asked for. */
  unexpected?: { error: unknown };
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
