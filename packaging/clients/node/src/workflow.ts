// What an application's workflows see. calls.ts has what their calls do.
import { ChronosError, InvalidError, checkNames } from './errors.js';
import type { EndState } from './history.js';
import type { Duration } from './record.js';
import { brand } from './verdict.js';

export const NAME_BYTES_MAX = 255;

/** The defaults are the queue's settings. */
export interface UndoOptions {
  attempts?: number | undefined;
  backoff?: Duration | undefined;
  backoffFactor?: number | undefined;
  backoffMax?: Duration | undefined;
  backoffJitter?: number | undefined;
  /** Limits one attempt. "forever" means no limit. */
  timeout?: Duration | undefined;
}

export interface StepOptions<R = unknown> extends UndoOptions {
  /** Runs if the run is cancelled or fails. It gets the step's result, if there is one. */
  undo?: ((result: R | undefined, step: Step) => unknown) | undefined;
}

export interface MapOptions<R = unknown> {
  /** Runs for each completed child, with its result, if the run is cancelled or fails. */
  undo?: ((result: R, step: Step) => unknown) | undefined;
}

/** What `run.restart` gives a workflow to return. */
export class Restart {
  declare private readonly isRestart: true;
}

/** The result of a child, which is that of its last round. */
type Result<R> = Stored<Exclude<R, Restart>>;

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

/**
 * One execution of a workflow. Each turn calls the function from its start, and a call with a stored
 * outcome returns at once. Other code may therefore depend only on those outcomes and on `data`.
 * Concurrent steps end in the same order in each turn. Each call needs a name of its own.
 */
export interface Run<T = unknown> {
  readonly id: string;
  readonly data: T;
  /** The version of the workflow with which this run has begun, or has last restarted. */
  readonly version: number;
  /** The number of restarts so far. */
  readonly round: number;
  /**
   * Stores the function's result as JSON, with null for undefined, and returns the stored form. A
   * step can run twice after a fault, so give `stepKey(name)` to whatever it calls. Steps may run
   * concurrently.
   */
  step<R>(
    name: string,
    fn: (step: Step) => R,
    options?: StepOptions<NoInfer<Stored<Awaited<R>>>>,
  ): Promise<Stored<Awaited<R>>>;
  sleep(name: string, duration: Duration): Promise<void>;
  /** Consumes the oldest signal with one of the names. */
  wait<S = unknown>(
    name: string,
    signals: string | readonly string[],
    options?: { timeout?: 'forever' | undefined },
  ): Promise<Signal<S>>;
  /** With a timeout, it returns undefined if no such signal has come by then. */
  wait<S = unknown>(
    name: string,
    signals: string | readonly string[],
    options?: { timeout?: Duration | undefined },
  ): Promise<Signal<S> | undefined>;
  /** Runs a child for each item, and returns their results in order. */
  map<C, R>(
    name: string,
    child: Workflow<C, R> | string,
    items: Iterable<C>,
    options?: MapOptions<NoInfer<Result<R>>>,
  ): Promise<Result<R>[]>;
  /** Runs one child. */
  call<C, R>(
    name: string,
    child: Workflow<C, R> | string,
    data: C,
    options?: MapOptions<NoInfer<Result<R>>>,
  ): Promise<Result<R>>;
  /** Declares a step that runs only if the run is cancelled or fails. */
  undo(name: string, fn: (step: Step) => unknown, options?: UndoOptions): void;
  /** Drops the undos that are declared so far. */
  keep(): void;
  /** Once the function returns, the run forgets its past, and begins again with `data`. */
  restart(data: T): Restart;
  /** Returns an idempotency key that is the same only for this name in this run and round. */
  stepKey(name: string): string;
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
  if (isText && Buffer.byteLength(name) <= NAME_BYTES_MAX) return;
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
brand(StepError, 'StepError');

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
brand(ChildError, 'ChildError');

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
