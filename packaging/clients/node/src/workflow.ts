// What an application's workflows see. turn.ts runs them.
import { ChronosError, InvalidError, checkNames } from './errors.js';
import type { Duration } from './record.js';

/** The defaults of the retries are the queue's settings. */
export interface StepOptions {
  /** Whether the step runs in a cancelled run. One in a branch or behind a limiter must say. */
  compensates?: boolean | undefined;
  attempts?: number | undefined;
  backoff?: Duration | undefined;
  backoffFactor?: number | undefined;
  backoffMax?: Duration | undefined;
  backoffJitter?: number | undefined;
}

/** One attempt of a step. Its fields are like those of a `Job`. */
export interface Step {
  readonly attempt: number;
  readonly signal: AbortSignal;
}

export interface Signal<T = unknown> {
  name: string;
  data: T;
}

/** What JSON makes of a value: a Date becomes a string, and undefined becomes null. */
export type Stored<T> = unknown extends T ? T : T extends void ? null : StoredPart<T>;

type StoredPart<T> = T extends { toJSON(): infer J }
  ? J
  : T extends string | number | boolean
    ? T
    : { [K in keyof T]: unknown extends T[K] ? T[K] : StoredPart<T[K]> };

export type EndState = 'completed' | 'failed' | 'cancelled' | 'terminated';

/**
 * One execution of a workflow. Each turn calls the function from its start, and a call with a stored
 * outcome returns at once. Other code may therefore depend only on those outcomes and on `data`.
 * Concurrent steps end in the same order in each turn. Each call needs a name of its own.
 */
export interface Run<T = unknown> {
  readonly id: string;
  readonly data: T;
  /** The version of the workflow with which this run began. */
  readonly version: number;
  /**
   * Stores the function's result as JSON, with null for undefined, and returns the stored form. A
   * step can run twice after a fault. Steps may run concurrently, but not beside other calls.
   */
  step<R>(name: string, fn: (step: Step) => R, options?: StepOptions): Promise<Stored<Awaited<R>>>;
  sleep(name: string, duration: Duration): Promise<void>;
  /** Consumes the oldest signal with one of the names, or returns undefined at the timeout. */
  wait<S = unknown>(
    name: string,
    signals: string | readonly string[],
    options?: { timeout?: Duration | undefined },
  ): Promise<Signal<S> | undefined>;
  /** Runs a child for each item, and returns their results in order. */
  map<C, R>(name: string, child: Workflow<C, R> | string, items: Iterable<C>): Promise<Stored<R>[]>;
  /** Runs one child. */
  call<C, R>(name: string, child: Workflow<C, R> | string, data: C): Promise<Stored<R>>;
  /** Sets the value that `get` shows, of at most 1 KiB. */
  progress(value: unknown): void;
}

export interface Workflow<T = never, R = unknown> {
  readonly name: string;
  readonly version: number;
  readonly fn: (run: Run<T>) => R | PromiseLike<R>;
}

/** Names a function as a workflow. Raise `version` for a new call that older runs must skip. */
export function workflow<T = unknown, R = unknown>(
  name: string,
  fn: (run: Run<T>) => R | PromiseLike<R>,
  options: { version?: number | undefined } = {},
): Workflow<T, R> {
  checkNames(options, ['version'], InvalidError);
  checkName("the workflow's name", name);
  if (typeof fn !== 'function') throw new InvalidError(`the workflow ${name} needs a function`);
  const { version = 1 } = options;
  if (!Number.isInteger(version) || version < 1) {
    throw new InvalidError(`version is ${version}; give a whole number from 1`);
  }
  return { name, version, fn };
}

export function checkName(what: string, name: unknown): asserts name is string {
  const isText = typeof name === 'string' && name !== '' && name.isWellFormed();
  if (isText && Buffer.byteLength(name) <= 255) return;
  throw new InvalidError(`${what} is invalid; give a string of 1 to 255 bytes`);
}

export function nameOf(one: { name: string } | string): string {
  const name = typeof one === 'string' ? one : one?.name;
  checkName("the workflow's name", name);
  return name;
}

/** A step has failed for good. Only the text of its exception is stored. */
export class StepError extends Error {
  override name = 'StepError';
  constructor(
    readonly step: string,
    readonly reason: string,
  ) {
    super(`step "${step}" has failed: ${reason}`);
  }
}

/** Some children have not completed. `results` has the end of each child, in order. */
export class ChildError extends Error {
  override name = 'ChildError';
  constructor(
    call: string,
    readonly results: { state: EndState; data: unknown }[],
  ) {
    const others = results.filter(({ state }) => state !== 'completed');
    const count = `${others.length} of ${results.length} children of "${call}" have not completed`;
    const [first] = others;
    const item = first && `item ${results.indexOf(first)}: ${failureOf(first.state, first.data)}`;
    super(`${count}; ${item}`);
  }
}

/**
 * A call throws this when its run is cancelled. Later calls of the workflow's own function work, so
 * they can compensate. In a branch or behind a limiter, a step needs the option `compensates`.
 */
export class RunCancelled extends Error {
  override name = 'RunCancelled';
  constructor() {
    super('the run was cancelled');
  }
}

/** `result` throws this for a run that has ended without completing. */
export class RunFailed extends ChronosError {
  override name = 'RunFailed';
  constructor(
    readonly id: string,
    readonly state: EndState,
    readonly reason: string,
  ) {
    super(`run "${id}" has ended without a result: ${reason}`);
  }
}

/** Describes the result of a run that has not completed. */
export function failureOf(state: string, data: unknown): string {
  const error = (data as { error?: string } | null | undefined)?.error;
  return error ?? `it was ${state}${typeof data === 'string' && data ? `: ${data}` : ''}`;
}
