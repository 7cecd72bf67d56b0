import { InvalidError } from './errors.js';
import type { Handler } from './job.js';
import { type Added, BatchError, Producer } from './producer.js';
import {
  type AddOptions,
  type Duration,
  encodeCancellation,
  encodeJob,
  fieldsOf,
} from './record.js';
import { type ClientOptions, Transport } from './transport.js';
import { Runner, type WorkOptions, type Worker } from './worker.js';

/** The settings of `chronos queue create`, with the same defaults. */
export interface QueueSettings {
  attempts?: number;
  /** The wait before the first retry. */
  backoff?: Duration;
  backoffFactor?: number;
  backoffMax?: Duration;
  backoffJitter?: number;
  /** How long a worker holds a job without renewing its lock. */
  lock?: Duration;
  deadLetterRetention?: Duration;
  /** A job with an ID also replaces the queued and dead jobs with that ID. */
  replaceJobs?: boolean;
  /** A job is dropped while another with its ID is unfinished. */
  unique?: boolean;
  /** Jobs with the same key run in order, one at a time. */
  ordered?: boolean;
  /** The keys take turns. */
  fair?: boolean;
  /** The most jobs that start, such as "100/s". */
  rate?: string;
  keyRate?: string;
  noBurst?: boolean;
  /** The most jobs that all workers together run at once. */
  concurrency?: number;
  keyConcurrency?: number;
  partitions?: number;
  replicas?: number;
  /** The queues of this queue's group, the most urgent first, or a weight for each. */
  priorities?: string[] | Record<string, number>;
}

/** Later servers may add states. */
export type JobState =
  | 'scheduled'
  | 'recurring'
  | 'paused'
  | 'cancelled'
  | 'expired'
  | 'ended'
  | 'delivered'
  | 'ready'
  | 'running'
  | 'retrying'
  | 'blocked'
  | 'dead'
  | 'completed'
  | 'dropped'
  | 'unknown';

export interface JobStatus {
  state: JobState;
  /** The state as a sentence. */
  summary: string;
  /** The next due time, if the job is pending. */
  due?: Date;
  /** The reason of the latest failed attempt. */
  failure?: string;
}

interface Failure {
  at_ms: number;
  reason?: string;
  description?: string;
}

interface History {
  topics: {
    fate: JobState;
    summary: string;
    pending: { due_ms: number }[];
    queues: { jobs: { failures: Failure[] }[] }[];
  }[];
  incomplete: boolean;
  summary: string;
}

/** A client of one server or cluster. It connects on first use, and needs no closing. */
export class Client {
  readonly #transport: Transport;
  /** The calls for a topic keep their order, from whichever Queue they come. */
  readonly #producers = new Map<string, Producer>();

  /** @param urls The HTTP address of the server, or those of several brokers, in a list or with commas. */
  constructor(urls: string | readonly string[], options: ClientOptions = {}) {
    const list = typeof urls === 'string' ? urls.split(',') : [urls].flat();
    this.#transport = new Transport(list, options);
  }

  /** Names a queue. Queues with the same `group` share their workers, and can have priorities. */
  queue<T = unknown>(name: string, { group = name }: { group?: string } = {}): Queue<T> {
    for (const one of [name, group]) {
      if (typeof one !== 'string' || ['', '.', '..'].includes(one)) {
        throw new InvalidError(`"${one}" cannot be the name of a queue or of a group`);
      }
    }
    const producer = this.#producers.get(name) ?? new Producer(this.#transport, name);
    this.#producers.set(name, producer);
    return new Queue(name, group, this.#transport, producer);
  }
}

/** A queue whose jobs have data of the type T. `Client.queue` returns one. */
export class Queue<T = unknown> {
  readonly #transport: Transport;
  readonly #producer: Producer;

  constructor(
    readonly name: string,
    readonly group: string,
    transport: Transport,
    producer: Producer,
  ) {
    this.#transport = transport;
    this.#producer = producer;
  }

  /** Creates the queue, or applies the settings that have changed. Call it at each start. */
  async declare({ priorities, ...settings }: QueueSettings = {}): Promise<void> {
    const queue = { ...fieldsOf(settings), name: this.name, group: this.group, update: true };
    await this.#transport.call({ path: 'queues', body: JSON.stringify(queue) });
    if (!priorities) return;
    const list = Array.isArray(priorities)
      ? priorities.map((topic) => ({ topic }))
      : Object.entries(priorities).map(([topic, weight]) => ({ topic, weight }));
    const body = JSON.stringify({ priorities: list });
    await this.#transport.call({ path: `queues/${encodeURIComponent(this.group)}/limits`, body });
  }

  /** Resolves when the job is durable. The data is stored as JSON, unless it is a Uint8Array. */
  async add(data: T, options: AddOptions = {}): Promise<Added> {
    return this.#producer.send(encodeJob(data, options));
  }

  /** Adds jobs in order. If some fail, it adds the others, and then throws a BatchError. */
  async addMany(jobs: readonly ({ data: T } & AddOptions)[]): Promise<Added[]> {
    const calls = jobs.map(({ data, ...options }) => this.add(data, options));
    const results = await Promise.allSettled(calls);
    if (results.some(({ status }) => status === 'rejected')) throw new BatchError(results);
    return Promise.all(calls);
  }

  /** Cancels the job with this ID in any state, and signals a running one to stop. */
  async cancel(id: string): Promise<void> {
    await this.#producer.send(encodeCancellation(id));
  }

  /** Returns what has become of the job with this ID, unless the server's history has none. */
  async get(id: string): Promise<JobStatus | undefined> {
    if (typeof id !== 'string') throw new InvalidError(`the ID is ${id}; give a string`);
    const path = `schedules/history?${new URLSearchParams({ topic: this.name, id })}`;
    const { topics, incomplete, summary } = await this.#transport.call<History>({ path });
    if (!topics[0]) return incomplete ? { state: 'unknown', summary } : undefined;
    const { fate, pending, queues } = topics[0];
    const dueMs = Math.min(...pending.map((run) => run.due_ms));
    const failures = queues.flatMap(({ jobs }) => jobs.flatMap((job) => job.failures));
    const last = failures.sort((a, b) => a.at_ms - b.at_ms).at(-1);
    return {
      state: fate,
      summary: topics[0].summary,
      due: pending.length > 0 ? new Date(dueMs) : undefined,
      failure: last?.reason ?? last?.description,
    };
  }

  /** Starts a worker. It waits for a queue that is missing, and for a server that is away. */
  work(handler: Handler<T>, options: WorkOptions = {}): Worker {
    return new Runner(this.#transport, this.group, handler, options).work();
  }

  /** Runs jobs one at a time until none is ready, and counts the runs, including failed ones. */
  async drain(handler: Handler<T>): Promise<number> {
    return new Runner(this.#transport, this.group, handler, {}).drain();
  }
}
