// What a handler or a step may throw, and how the library judges and describes an exception.

import { InvalidError } from './errors.js';
import { type Duration, durationMs } from './record.js';

const { inspect, types } = process.getBuiltinModule('node:util');

const CAUSES_MAX = 5;

/** Lets `instanceof` also know the errors of a second copy of the library. */
export function brand(Class: abstract new (...args: never[]) => Error, name: string): void {
  const mark = Symbol.for(`chronosdb.${name}`);
  Object.defineProperty(Class.prototype, mark, { value: true });
  Object.defineProperty(Class, Symbol.hasInstance, {
    value(this: object, value: unknown): boolean {
      // An application's subclass inherits this method.
      if (this !== Class) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === 'object' && value !== null && mark in value;
    },
  });
}

/** A handler throws this to make its job dead at once. */
export class FinalError extends Error {
  override name = 'FinalError';
}
brand(FinalError, 'FinalError');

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
brand(RetryError, 'RetryError');

/** A handler throws this to put its job off, without using an attempt. */
export class Defer extends Error {
  override name = 'Defer';
  constructor(readonly delay: Duration) {
    super('the job is put off');
  }
}
brand(Defer, 'Defer');

/** Stalls a run at once. Its message is the whole reason. */
export class Stall extends FinalError {}

/** A misused call that stalls its run at once. */
export class FinalMisuse extends InvalidError {}

/** This worker lacks a run's code, and leaves the turn to another. */
export class Lacking extends InvalidError {
  readonly delay = '5s';
}

export interface Verdict {
  kind: 'retry' | 'final' | 'defer';
  /** It replaces the backoff. */
  delay?: Duration | undefined;
  /** The application has asked for it, so `drain` does not throw it. */
  isExpected: boolean;
}

export function leavesOf(thrown: unknown): unknown[] {
  const isGroup = thrown instanceof AggregateError && thrown.errors.length > 0;
  return isGroup ? thrown.errors.flatMap(leavesOf) : [thrown];
}

function kindOf(error: unknown): Verdict['kind'] | undefined {
  if (error instanceof FinalError || error instanceof FinalMisuse) return 'final';
  if (error instanceof Defer || error instanceof Lacking) return 'defer';
  return error instanceof RetryError ? 'retry' : undefined;
}

/** In a group, one final error counts, and otherwise the longest delay. */
export function judge(thrown: unknown): Verdict {
  const errors = leavesOf(thrown);
  const kinds = errors.map(kindOf);
  const isExpected = errors.every((error, i) => kinds[i] && !(error instanceof InvalidError));
  if (kinds.includes('final')) return { kind: 'final', isExpected };
  const delays = errors.filter(kindOf).map((error) => (error as Defer).delay);
  const delay = delays.sort((a, b) => lengthOf(b) - lengthOf(a))[0] ?? undefined;
  return { kind: kinds.every((kind) => kind === 'defer') ? 'defer' : 'retry', delay, isExpected };
}

function lengthOf(delay: Duration): number {
  try {
    return durationMs('the delay', delay ?? 0);
  } catch {
    return Number.MAX_VALUE; // It wins, so that whoever applies it can refuse it.
  }
}

/**
 * Returns the text and the frames of an exception and of its causes. It leaves out an error's other
 * fields, because those of an HTTP library have the request's credentials.
 */
function linesOf(thrown: unknown): string[][] {
  const errors = [thrown];
  const lines: string[][] = [];
  for (const error of errors) {
    if (lines.length === CAUSES_MAX) break;
    if (!(error instanceof Error || types.isNativeError(error))) {
      lines.push([inspect(error, { depth: 0 })]);
      continue;
    }
    const frames = `${error.stack}`.split('\n').filter((line) => /^\s+at /.test(line));
    // A subclass inherits the name "Error", unless it sets its own.
    const type = (error.name === 'Error' && error.constructor?.name) || error.name;
    lines.push([`${type}: ${error.message}`, ...frames]);
    if (error.cause !== undefined) errors.push(error.cause);
    if (error instanceof AggregateError) errors.push(...error.errors.slice(0, CAUSES_MAX));
  }
  return lines;
}

/** Returns the class and the message of an exception and of its causes. */
export function textOf(thrown: unknown): string {
  return linesOf(thrown)
    .map(([text]) => text!.replace(/: $/, ''))
    .join('; caused by ');
}

/** Returns an exception with its stack and its causes. */
export function reasonOf(thrown: unknown): string {
  if (thrown instanceof Stall) return thrown.message;
  return linesOf(thrown)
    .map((lines) => lines.join('\n'))
    .join('\nCaused by: ');
}

/** Leaves out the middle of a long text, because the stack and the causes follow a message. */
export function shorten(text: string, charactersMax: number): string {
  const half = charactersMax / 2;
  const short =
    text.length > charactersMax ? `${text.slice(0, half)}…${text.slice(1 - half)}` : text;
  return short.toWellFormed(); // Half of a surrogate pair is not valid in JSON.
}
