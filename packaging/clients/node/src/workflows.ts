import { Batcher } from './batcher.js';
import { Endings } from './endings.js';
import {
  type ChronosError,
  InvalidError,
  NotFoundError,
  TimeoutError,
  checkNames,
} from './errors.js';
import { type HandleOptions, Handling } from './handling.js';
import type { EndState } from './history.js';
import type { Attempt, Job } from './job.js';
import { insert } from './outbox.js';
import {
  type AddOptions,
  type Duration,
  type TransactionOptions,
  durationMs,
  durationText,
  encodeJob,
  fieldsOf,
  jsonOf,
} from './record.js';
import type { QueueSettings } from './settings.js';
import type { Transport } from './transport.js';
import { play } from './turn.js';
import { describeKept } from './value.js';
import { now } from './waiting.js';
import {
  type Drained,
  type WorkOptions,
  type Worker,
  type WorkerOptions,
  drain,
  drainToEnd,
  work,
} from './worker.js';
import { RunFailed, type Workflow, checkName, failureOf, nameOf } from './workflow.js';

/** Names the method for the test server, which applications do not see. */
export const DRAIN_TO_END: unique symbol = Symbol.for('chronosdb.drainToEnd');

const { hash, randomUUID } = process.getBuiltinModule('node:crypto');
const { URLSearchParams } = process.getBuiltinModule('node:url');

const SETTINGS = [
  'attempts',
  'backoff',
  'backoffFactor',
  'backoffMax',
  'backoffJitter',
  'lock',
  'timeout',
  'rate',
  'noBurst',
  'noWorkerWarning',
  'concurrency',
  'partitions',
  'replicas',
] as const;

/** The retries and `timeout` are the defaults of steps, and also apply to the code between them. */
export interface WorkflowSettings extends Pick<QueueSettings, (typeof SETTINGS)[number]> {
  /** How long an ended run keeps its result and its ID. The default is 7 days. */
  retention?: Duration | undefined;
}

export interface StartOptions extends TransactionOptions {
  /** The default is a random ID. */
  id?: string | undefined;
  delay?: Duration | undefined;
  at?: Date | string | undefined;
}

export interface SignalOptions extends TransactionOptions {
  /** The run drops a signal whose name and key it has seen. */
  idempotencyKey?: string | undefined;
}

/** What a request has done. Only 'done' has changed the run. With `tx` it is always 'done'. */
export type RunOutcome = 'done' | 'duplicate' | 'ended';

export type RunState = 'unstarted' | 'waiting' | 'active' | 'stalled' | EndState;

export interface RunStatus {
  id: string;
  state: RunState;
  workflow?: string;
  version?: number;
  parent?: string;
  /** When an open run has its next turn, unless a signal comes first. */
  due?: Date;
  progress?: unknown;
  /** What a completed run has returned. */
  result?: unknown;
  /** Why the run has stalled or has ended without completing, or why something is being retried. */
  failure?: string;
  /** The reason given to `cancel`, which may be empty. */
  cancellation?: string;
  /** The number of restarts so far. */
  round: number;
  stalledChildren: number;
}

const POLL_MS = 20_000;
const FAILED_STATES = ['failed', 'cancelled', 'terminated'];

type RunResponse = Omit<RunStatus, 'due' | 'failure' | 'round' | 'stalledChildren'> & {
  due_ms?: number;
  reason?: string;
  round?: number;
  stalled_children?: number;
};

function statusOf(run: RunResponse): RunStatus {
  const { id, state, workflow, version, parent, progress, cancellation } = run;
  const due = run.due_ms === undefined ? undefined : new Date(run.due_ms);
  const result = state === 'completed' ? run.result : undefined;
  const rounding = describeKept(`run "${id}": status`, { result, progress });
  if (rounding) throw new InvalidError(rounding);
  const failure = FAILED_STATES.includes(state) ? failureOf(state, run.result) : run.reason;
  const { round = 0, stalled_children: stalledChildren = 0 } = run;
  const known = { id, state, workflow, version, parent, progress, cancellation };
  return { ...known, due, result, failure, round, stalledChildren };
}

/** The requests of a queue, which all its `Workflows` share so that they keep their order. */
export function requestsOf(transport: Transport, name: string): Batcher {
  return new Batcher(transport, `queues/${encodeURIComponent(name)}/runs`, 'requests');
}

/** A workflow queue. `Client.workflows` returns one. */
export class Workflows {
  readonly #transport: Transport;
  readonly #workflows = new Map<string, Workflow>();
  readonly #requests: Batcher;
  readonly #commits: Batcher;
  readonly #endings: Endings<RunResponse>;

  constructor(
    readonly name: string,
    workflows: readonly Workflow[],
    transport: Transport,
    requests: Batcher,
  ) {
    if (!Array.isArray(workflows) || workflows.some((one) => typeof one?.fn !== 'function')) {
      throw new InvalidError('give a list of workflows, as in [workflow("notify", notify)]');
    }
    for (const one of workflows) {
      if (this.#workflows.has(one.name)) {
        throw new InvalidError(`two workflows are named ${one.name}; rename one`);
      }
      this.#workflows.set(one.name, one);
    }
    this.#transport = transport;
    this.#requests = requests;
    this.#commits = new Batcher(transport, `shares/${encodeURIComponent(name)}/commit`, 'commits');
    this.#endings = new Endings(transport, `queues/${encodeURIComponent(name)}/runs/wait`);
  }

  /** Creates the queue, or applies the settings that have changed. Call it at each start. */
  async declare(options: WorkflowSettings = {}): Promise<void> {
    checkNames(options, [...SETTINGS, 'retention'], InvalidError);
    const queue = { ...fieldsOf(options), name: this.name, workflows: true, update: true };
    await this.#transport.call({ path: 'queues', body: JSON.stringify(queue) });
  }

  /** Starts a run. `duplicate` means that the ID was known, from an earlier call or a retry. */
  async add<T>(
    workflow: Workflow<T> | string,
    data: NoInfer<T>,
    options: StartOptions = {},
  ): Promise<{ id: string; duplicate: boolean }> {
    checkNames(options, ['id', 'delay', 'at', 'tx'], InvalidError);
    const { id = randomUUID(), delay, tx } = options;
    if (tx !== undefined) {
      await this.#insert(id, 'start', nameOf(workflow), data, { tx, delay, at: options.at });
      return { id, duplicate: false };
    }
    const { due: at } = fieldsOf(options);
    const fields = { op: 'start', workflow: nameOf(workflow), at };
    const start = delay === undefined ? fields : { ...fields, delay: durationText(delay) };
    const result = await this.#send(id, start, jsonOf('data', data));
    return { id, duplicate: result === 'duplicate' && options.id !== undefined };
  }

  /** Sends a signal, which is kept until a `wait` consumes it. It may precede the run's start. */
  async signal(
    id: string,
    name: string,
    data?: unknown,
    options: SignalOptions = {},
  ): Promise<RunOutcome> {
    checkNames(options, ['idempotencyKey', 'tx'], InvalidError);
    checkName("the signal's name", name);
    const { idempotencyKey: key = randomUUID(), tx } = options;
    checkName('the option idempotencyKey', key);
    if (tx !== undefined) {
      // A record's key counts for the whole queue.
      const idempotencyKey = hash('sha256', JSON.stringify([id, name, key]));
      return this.#insert(id, 'signal', name, data, { tx, idempotencyKey });
    }
    const signal = { op: 'signal', name, idempotency_key: key };
    const result = await this.#send(id, signal, jsonOf('data', data));
    return result === 'duplicate' && options.idempotencyKey === undefined ? 'done' : result;
  }

  /** Stops the run at its next call, and runs its undos. A running step finishes. */
  async cancel(id: string, reason = '', options: TransactionOptions = {}): Promise<RunOutcome> {
    checkNames(options, ['tx'], InvalidError);
    if (typeof reason !== 'string') {
      throw new InvalidError('the reason must be a string, as in cancel(id, "refunded", { tx })');
    }
    if (options.tx !== undefined) return this.#insert(id, 'cancel', reason, null, options);
    return this.#send(id, { op: 'cancel', reason });
  }

  /** Resumes a stalled run. */
  retry(id: string): Promise<RunOutcome> {
    return this.#send(id, { op: 'retry' });
  }

  /** Ends a run without a worker, and so without its undos. */
  terminate(id: string, reason?: string): Promise<RunOutcome> {
    return this.#send(id, { op: 'terminate', reason });
  }

  /** Checks the request, because the server sees a row of the outbox only after the commit. */
  async #insert(
    id: string,
    op: string,
    name: string,
    data: unknown,
    options: AddOptions,
  ): Promise<RunOutcome> {
    checkName("the run's ID", id);
    if (op === 'start' && id.startsWith('~')) {
      throw new InvalidError(`the run's ID is "${id}"; only the ID of a child begins with ~`);
    }
    const value: unknown = JSON.parse(jsonOf('data', data));
    const record = { ...options, key: id, headers: { [`chronos-run-${op}`]: name } };
    await insert(options.tx!, this.name, [encodeJob(this.name, value, record)]);
    return 'done';
  }

  async #send(id: string, fields: object, data?: string) {
    checkName("the run's ID", id);
    const head = JSON.stringify({ id, ...fields });
    const json = data === undefined ? head : `${head.slice(0, -1)},"data":${data}}`;
    const { result, detail = `the request has the result ${result}` } =
      await this.#requests.send(json);
    if (result === 'done' || result === 'duplicate' || result === 'ended') return result;
    throw result === 'unknown' ? new NotFoundError(detail) : new InvalidError(detail);
  }

  /** Looks a run up. An ended run is found for the queue's `retention`. */
  async get(id: string): Promise<RunStatus | undefined> {
    checkName("the run's ID", id);
    const path = `queues/${encodeURIComponent(this.name)}/run?${new URLSearchParams({ id })}`;
    try {
      return statusOf(await this.#transport.call({ path, hasRuns: true }));
    } catch (error) {
      if ((error as ChronosError).problem?.type.endsWith(':unknown-run')) return undefined;
      throw error;
    }
  }

  /**
   * Waits for the run's end, by default without a limit, and returns its result. It throws RunFailed
   * if the run ends in another way, and TimeoutError at the timeout.
   */
  async result<R = unknown>(
    id: string,
    options: { timeout?: Duration | undefined } = {},
  ): Promise<R> {
    checkNames(options, ['timeout'], InvalidError);
    checkName("the run's ID", id);
    const { timeout = 'forever' } = options;
    const endsAt = now() + (timeout === 'forever' ? Infinity : durationMs('timeout', timeout));
    for (;;) {
      const ended = await this.#endings.wait(id, Math.min(endsAt, now() + POLL_MS));
      const run = ended ? statusOf(ended) : await this.get(id);
      // Its start may be on its way from an outbox or a producer.
      if (!run && timeout !== 'forever' && now() < endsAt) continue;
      if (!run) throw new NotFoundError(`run "${id}" has not started, or has expired`);
      const { state, failure = '' } = run;
      if (state === 'completed') return run.result as R;
      if (FAILED_STATES.includes(state)) throw new RunFailed(id, state as EndState, failure);
      if (now() >= endsAt) {
        throw new TimeoutError(`run "${id}" is still ${state}${failure && `: ${failure}`}`);
      }
    }
  }

  /** Lets `Client.work` and `Client.drain` run these workflows beside other queues. */
  handle(options: HandleOptions = {}): Handling {
    const handler = (job: Job) => this.#play(job as Attempt);
    return new Handling(this.#transport, this.name, this.name, handler, options, true);
  }

  /** Is `Client.work` with only this queue. The hook wraps each turn. */
  work(options: WorkOptions = {}): Worker {
    return work(this.#transport, ...this.#alone(options));
  }

  /** Is `Client.drain` with only this queue. It counts turns. */
  async drain(options: WorkOptions = {}): Promise<number> {
    return drain(this.#transport, ...this.#alone(options));
  }

  [DRAIN_TO_END](): Promise<Drained> {
    return drainToEnd(this.#transport, ...this.#alone({}));
  }

  #alone(options: WorkOptions): [Handling[], WorkerOptions] {
    checkNames(options, ['concurrency', 'graceMs', 'around'], InvalidError);
    const { concurrency, ...shared } = options;
    return [[this.handle({ concurrency })], shared];
  }

  async #play(job: Attempt): Promise<void> {
    if (job.isSettled) return; // The hook has called `run` again.
    await play(job, this.#workflows, this.#commits, (text) => this.#transport.log(text));
  }
}
