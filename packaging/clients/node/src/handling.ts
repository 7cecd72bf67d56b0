// Which handler gets a job, and what it means that a handler has run to its end.

import { InvalidError, checkNames } from './errors.js';
import type { Handler, Job } from './job.js';
import type { Transport } from './transport.js';

const { types } = process.getBuiltinModule('node:util');

export interface HandleOptions {
  /** How many jobs run at once, from 1 to 1,000. The default is 1. A group has its queues' sum. */
  concurrency?: number | undefined;
}

/**
 * Wraps each attempt, as for a span or a transaction. `run` runs the handler, and rejects with its
 * exception. The attempt fails if the hook or the handler throws, or if `run` is never called.
 */
export type Around<T = unknown> = (job: Job<T>, run: () => Promise<void>) => unknown;

/** The server takes this many receipts in one request. */
const CONCURRENCY_MAX = 1000;
const GENERATOR_ADVICE = 'its body would never run; remove the * and each yield';

/** A queue with its handler, for `Client.work` and `Client.drain`. `Queue.handle` returns one. */
export class Handling {
  readonly concurrency: number;

  /** @param topic Without it, the handler gets the jobs of all queues in the group. */
  constructor(
    readonly transport: Transport,
    readonly group: string,
    readonly topic: string | undefined,
    readonly handler: Handler<never>,
    options: HandleOptions,
    readonly hasRuns = false,
  ) {
    checkNames(options, ['concurrency'], InvalidError);
    if (typeof handler !== 'function') throw new InvalidError('the handler must be a function');
    if (types.isGeneratorFunction(handler)) {
      throw new InvalidError(`the handler is a generator, so ${GENERATOR_ADVICE}`);
    }
    const { concurrency = 1 } = options;
    if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > CONCURRENCY_MAX) {
      throw new InvalidError(`concurrency is ${concurrency}; give 1 to ${CONCURRENCY_MAX}`);
    }
    this.concurrency = concurrency;
  }
}

/** The handlers of the queues that share a poll and its slots. */
export interface Group {
  name: string;
  slots: number;
  /** Whether it is a workflow queue. */
  hasRuns: boolean;
  /** By the topic of their Handling. */
  handlers: Map<string | undefined, Handler>;
}

export function groupsOf(transport: Transport, handlings: readonly Handling[]): Group[] {
  const isList = Array.isArray(handlings) && handlings.every((one) => one instanceof Handling);
  if (!isList || handlings.length === 0) {
    throw new InvalidError('give a list of queues with their handlers, as in [mails.handle(send)]');
  }
  const groups = new Map<string, Group>();
  for (const { group: name, topic, handler, concurrency, hasRuns, transport: own } of handlings) {
    if (own !== transport) throw new InvalidError(`the queue ${topic} belongs to another client`);
    const group = groups.get(name) ?? { name, slots: 0, hasRuns, handlers: new Map() };
    groups.set(name, group);
    if (group.handlers.has(topic)) {
      throw new InvalidError(`the queue ${topic} has two handlers; give it one`);
    }
    if (group.hasRuns !== hasRuns) {
      throw new InvalidError(`${name} is a workflow queue, so no other queue can be in its group`);
    }
    group.handlers.set(topic, handler as Handler);
    group.slots += concurrency;
    if (group.slots > CONCURRENCY_MAX) {
      throw new InvalidError(`the concurrency of the group ${name} exceeds ${CONCURRENCY_MAX}`);
    }
  }
  return [...groups.values()];
}

/** Resolves only if the handler has run to its end, and never settles while the handler runs. */
export function runToEnd(handler: Handler, job: Job, around?: Around): Promise<void> {
  return around ? runWithin(around, handler, job) : runHandler(handler, job);
}

async function runHandler(handler: Handler, job: Job): Promise<void> {
  const returned = await handler(job);
  if (typeof returned !== 'object' || !returned) return;
  // A compiled generator is a plain object with these methods.
  if ('next' in returned && 'throw' in returned) {
    throw new TypeError(`the handler has returned a generator, so ${GENERATOR_ADVICE}`);
  }
  if (!Array.isArray(returned)) return;
  // The handler has mapped its items to promises, and has left out Promise.all.
  const promises = returned.filter(types.isPromise);
  await Promise.allSettled(promises);
  await Promise.all(promises);
}

async function runWithin(around: Around, handler: Handler, job: Job): Promise<void> {
  let latest: Promise<void> | undefined;
  let running: Promise<void> | undefined;
  let isOver = false;
  const onEnd = () => (running = undefined);
  // A hook may run the handler again, as after a conflict of transactions.
  function run(): Promise<void> {
    if (running || isOver) throw new Error('around has called run too late, or twice at once');
    latest = runHandler(handler, job);
    running = latest.then(onEnd, onEnd);
    return latest;
  }
  try {
    await around(job, run);
  } finally {
    isOver = true;
    if (running) await running;
  }
  if (!latest) throw new Error('around has not called run, so the handler has not run');
  await latest; // The hook may have swallowed its exception.
}
