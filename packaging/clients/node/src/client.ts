import { InvalidError, checkNames } from './errors.js';
import type { Handler } from './job.js';
import { type Added, BatchError, Producer } from './producer.js';
import {
  type AddOptions,
  type Duration,
  encodeCancellation,
  encodeJob,
  fieldsOf,
} from './record.js';
import { type History, type JobStatus, statusOf } from './status.js';
import { type ClientOptions, Transport } from './transport.js';
import { Runner, type WorkOptions, type Worker } from './worker.js';

/** The settings of `chronos queue create`, with the same defaults. */
export interface QueueSettings {
  attempts?: number | undefined;
  /** The wait before the first retry. */
  backoff?: Duration | undefined;
  backoffFactor?: number | undefined;
  backoffMax?: Duration | undefined;
  /** Lengthens a retry's wait at random by up to this share. The default is 0.2; tests want 0. */
  backoffJitter?: number | undefined;
  /** How long a worker holds a job without renewing its lock. */
  lock?: Duration | undefined;
  deadLetterRetention?: Duration | undefined;
  /** @deprecated A job always replaces the earlier ones with its ID, and `false` is refused. */
  replaceJobs?: boolean | undefined;
  /** A job is dropped while another with its ID is unfinished. */
  unique?: boolean | undefined;
  /** Jobs with the same key run in order, one at a time. */
  ordered?: boolean | undefined;
  /** The keys take turns. */
  fair?: boolean | undefined;
  /** The most jobs that start, such as "100/s". */
  rate?: string | undefined;
  keyRate?: string | undefined;
  noBurst?: boolean | undefined;
  /** Health and alerts do not report ready jobs without a worker. */
  noWorkerWarning?: boolean | undefined;
  /** The most jobs that all workers together run at once. */
  concurrency?: number | undefined;
  keyConcurrency?: number | undefined;
  partitions?: number | undefined;
  replicas?: number | undefined;
  /** The queues of this queue's group, the most urgent first, or a weight for each. */
  priorities?: string[] | Record<string, number> | undefined;
}

const SETTINGS: (keyof QueueSettings)[] = [
  'attempts',
  'backoff',
  'backoffFactor',
  'backoffMax',
  'backoffJitter',
  'lock',
  'deadLetterRetention',
  'replaceJobs',
  'unique',
  'ordered',
  'fair',
  'rate',
  'keyRate',
  'noBurst',
  'noWorkerWarning',
  'concurrency',
  'keyConcurrency',
  'partitions',
  'replicas',
  'priorities',
];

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
  queue<T = unknown>(name: string, options: { group?: string | undefined } = {}): Queue<T> {
    checkNames(options, ['group'], InvalidError);
    const { group = name } = options;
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
  async declare(options: QueueSettings = {}): Promise<void> {
    checkNames(options, SETTINGS, InvalidError);
    const { priorities, ...settings } = options;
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
    if (arguments.length > 2) {
      throw new InvalidError('add takes (data, options); put a name for the job into its data');
    }
    return this.#producer.send(encodeJob(data, options));
  }

  /** Adds jobs in order. If some fail, it adds the others, and then throws a BatchError. */
  async addMany(jobs: readonly ({ data: T } & AddOptions)[]): Promise<Added[]> {
    const calls = jobs.map(({ data, ...options }) => this.add(data, options));
    const results = await Promise.allSettled(calls);
    if (results.some(({ status }) => status === 'rejected')) throw new BatchError(results);
    return Promise.all(calls);
  }

  /** Cancels the job with this ID in any state, and stops a running one. `get` shows the effect. */
  async cancel(id: string): Promise<void> {
    await this.#producer.send(encodeCancellation(id));
  }

  /** Returns what has become of the job with this ID, by default until 7 days after its end. */
  async get(id: string): Promise<JobStatus | undefined> {
    if (typeof id !== 'string') throw new InvalidError(`the ID is ${id}; give a string`);
    const path = `schedules/history?${new URLSearchParams({ topic: this.name, id })}`;
    return statusOf(await this.#transport.call<History>({ path }));
  }

  /** Starts a worker. It waits for a queue that is missing, and for a server that is away. */
  work(handler: Handler<T>, options: WorkOptions = {}): Worker {
    return new Runner(this.#transport, this.group, handler, options).work();
  }

  /** Runs the ready jobs one at a time, and counts the runs. A failed one counts, and does not throw. */
  async drain(handler: Handler<T>): Promise<number> {
    return new Runner(this.#transport, this.group, handler, {}).drain();
  }
}
