// A worker is a runner for each group. They share the hook and one shutdown.
import { InvalidError, checkNames } from './errors.js';
import { type Around, type HandleOptions, type Handling, groupsOf } from './handling.js';
import { Runner } from './runner.js';
import type { Transport } from './transport.js';

export interface WorkerOptions<T = unknown> {
  /** How long `close` lets running jobs finish. The default is 20,000. */
  graceMs?: number | undefined;
  around?: Around<T> | undefined;
}

export interface WorkOptions<T = unknown> extends HandleOptions, WorkerOptions<T> {}

export interface Worker {
  /**
   * Resolves when the worker has closed. It rejects if the server refuses the worker, as for a wrong
   * password, or with a StuckError. Node.js ends the process with that error, unless the application
   * handles it.
   */
  readonly done: Promise<void>;
  /**
   * Takes no more jobs, and lets the running ones finish within the grace period. It then signals
   * the rest to stop, and returns each to the queue when its handler has ended, which costs no
   * attempt. It waits a second for that. A slower handler keeps its lock while the process lives.
   */
  readonly close: () => Promise<void>;
}

function runnersOf(transport: Transport, handlings: readonly Handling[], options: WorkerOptions) {
  checkNames(options, ['graceMs', 'around'], InvalidError);
  const { graceMs = 20_000, around } = options;
  if (!(graceMs >= 0)) throw new InvalidError(`graceMs is ${graceMs}; give a number from 0`);
  if (around !== undefined && typeof around !== 'function') {
    throw new InvalidError('around must be a function, as in (job, run) => run()');
  }
  const groups = groupsOf(transport, handlings);
  return groups.map((group) => new Runner(transport, group, { graceMs, around }));
}

/** Is Promise.all, but rejects only when all have ended. */
async function allOf(promises: Promise<void>[]): Promise<void> {
  await Promise.allSettled(promises);
  await Promise.all(promises);
}

/** Winds each runner down when its poll has ended. */
async function shutDown(runners: Runner[], polls: Promise<void>[]): Promise<void> {
  try {
    await allOf(runners.map((runner, i) => polls[i]!.finally(() => runner.windDown())));
  } finally {
    // A stuck job fails only now, so that its process ends before its retry begins.
    await allOf(runners.map((runner) => runner.finish()));
  }
}

export function work(
  transport: Transport,
  handlings: readonly Handling[],
  options: WorkerOptions,
): Worker {
  const runners = runnersOf(transport, handlings, options);
  const closeAll = () => runners.forEach((runner) => runner.close());
  // A group that is refused or stuck ends the others too.
  const polls = runners.map((runner) => runner.pollUntilClosed().finally(closeAll));
  const done = shutDown(runners, polls);
  return { done, close: () => (closeAll(), done) };
}

/** Runs one job after another until no group has a ready one, and counts them. */
export async function drain(
  transport: Transport,
  handlings: readonly Handling[],
  options: WorkerOptions,
): Promise<number> {
  const { count, stepFailure } = await drainToEnd(transport, handlings, options);
  if (stepFailure) throw stepFailure.error;
  return count;
}

export interface Drained {
  count: number;
  stepFailure: { error: unknown } | undefined;
}

/** Is `drain`, but returns the first unexpected exception of a step. */
export async function drainToEnd(
  transport: Transport,
  handlings: readonly Handling[],
  options: WorkerOptions,
): Promise<Drained> {
  const runners = runnersOf(transport, handlings, options);
  let count = 0;
  try {
    // A handler may add a job to a group that was empty before.
    for (let before = -1; before < count;) {
      before = count;
      for (const runner of runners) count += await runner.runNext();
    }
    return { count, stepFailure: runners.find((runner) => runner.stepFailure)?.stepFailure };
  } finally {
    await allOf(runners.map((runner) => runner.finish()));
  }
}
