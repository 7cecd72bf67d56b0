import type { Batcher } from './batcher.js';
import { noteCancellation } from './chain.js';
import { InvalidError, checkNames } from './errors.js';
import { type HandleOptions, Handling } from './handling.js';
import type { Handler } from './job.js';
import { insert } from './outbox.js';
import { type Added, BatchError, Producer } from './producer.js';
import {
  type AddOptions,
  type CancelOptions,
  type Encoded,
  type JobOptions,
  type TransactionOptions,
  encodeCancellation,
  encodeJob,
  fieldsOf,
} from './record.js';
import type { QueueSettings } from './settings.js';
import { type History, type JobStatus, statusOf } from './status.js';
import { type ClientOptions, Transport } from './transport.js';
import { type WorkOptions, type Worker, type WorkerOptions, drain, work } from './worker.js';
import type { Workflow } from './workflow.js';
import { Workflows, requestsOf } from './workflows.js';

const { URLSearchParams } = process.getBuiltinModule('node:url');

const SETTINGS: (keyof QueueSettings)[] = [
  'attempts',
  'backoff',
  'backoffFactor',
  'backoffMax',
  'backoffJitter',
  'lock',
  'timeout',
  'deadLetterRetention',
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
  readonly #runRequests = new Map<string, Batcher>();

  /** @param urls The HTTP address of the server, or those of several brokers, in a list or with commas. */
  constructor(urls: string | readonly string[], options: ClientOptions = {}) {
    const list = typeof urls === 'string' ? urls.split(',') : [urls].flat();
    this.#transport = new Transport(list, options);
  }

  /** Names a queue. Queues with the same `group` share their workers, and can have priorities. */
  queue<T = unknown>(name: string, options: { group?: string | undefined } = {}): Queue<T> {
    checkNames(options, ['group'], InvalidError);
    const { group = name } = options;
    [name, group].forEach(checkQueueName);
    const producer = this.#producers.get(name) ?? new Producer(this.#transport, name);
    this.#producers.set(name, producer);
    return new Queue(name, group, this.#transport, producer);
  }

  /** Names a workflow queue. Only its workers need the list of its workflows. */
  workflows(name: string, workflows: readonly Workflow[] = []): Workflows {
    checkQueueName(name);
    const requests = this.#runRequests.get(name) ?? requestsOf(this.#transport, name);
    this.#runRequests.set(name, requests);
    return new Workflows(name, workflows, this.#transport, requests);
  }

  /**
   * Starts one worker for several queues. Each group has its own slots. The worker waits for a queue
   * that is missing, and for a server that is away.
   */
  work(queues: readonly Handling[], options: WorkerOptions = {}): Worker {
    return work(this.#transport, queues, options);
  }

  /**
   * Runs the ready jobs one at a time, and counts the runs. When an attempt has failed, it throws the
   * handler's exception, unless that is a RetryError, a FinalError or a Defer.
   */
  drain(queues: readonly Handling[], options: WorkerOptions = {}): Promise<number> {
    return drain(this.#transport, queues, options);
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

  /**
   * Resolves when the job is durable, or with `tx` when its row is inserted. The data is stored as
   * JSON, unless it is a Uint8Array. A part that JSON would change, such as a Set or NaN, is refused.
   */
  async add(data: T, options: AddOptions = {}): Promise<Added> {
    if (arguments.length > 2) {
      throw new InvalidError('add takes (data, options); put a name for the job into its data');
    }
    return await this.#send(encodeJob(this.name, data, options), options);
  }

  /**
   * Adds jobs in order. If some fail, it adds the others, and then throws a BatchError. With `tx`,
   * it adds all or none.
   */
  async addMany(
    jobs: Iterable<{ data: T } & JobOptions>,
    options: TransactionOptions = {},
  ): Promise<Added[]> {
    checkNames(options, ['tx'], InvalidError);
    if (typeof jobs?.[Symbol.iterator] !== 'function') {
      throw new InvalidError('addMany takes a list, as in [{ data: 1 }, { data: 2, id: "b" }]');
    }
    // A generator may change a job after it has yielded it, so each is encoded at once.
    const encoded = Array.from(jobs, (job) => encodeOneOfMany(this.name, job, options));
    if (options.tx === undefined) {
      const calls = encoded.map((one) =>
        one instanceof InvalidError ? Promise.reject(one) : this.#producer.send(one),
      );
      const results = await Promise.allSettled(calls);
      if (results.some(({ status }) => status === 'rejected')) throw new BatchError(results);
      return Promise.all(calls);
    }
    const records = encoded.map((one, index) => {
      if (!(one instanceof InvalidError)) return one;
      throw new InvalidError(`the job at index ${index} is invalid: ${one.message}`);
    });
    await insert(options.tx, this.name, records);
    return records.map(() => ({ duplicate: false, cancelled: false }));
  }

  /** Cancels the job with this ID in any state, and stops a running one. `get` shows the effect. */
  async cancel(id: string, options: CancelOptions = {}): Promise<void> {
    const record = encodeCancellation(id, options);
    noteCancellation(this.name, id);
    await this.#send(record, options);
  }

  #send(record: Encoded, { tx }: TransactionOptions): Promise<Added> {
    if (tx === undefined) return this.#producer.send(record);
    return insert(tx, this.name, [record]).then(() => ({ duplicate: false, cancelled: false }));
  }

  /**
   * Looks a job up by its ID. A job that waits, runs or is dead is found at any age. The others are
   * found for 7 days after their end, or as the topic's `chronos.schedule.history.ms` says.
   */
  async get(id: string): Promise<JobStatus | undefined> {
    if (typeof id !== 'string') throw new InvalidError(`the ID is ${id}; give a string`);
    const path = `schedules/history?${new URLSearchParams({ topic: this.name, id })}`;
    return statusOf(await this.#transport.call<History>({ path }));
  }

  /** Pairs this queue with its handler, for `Client.work` and `Client.drain`. */
  handle(handler: Handler<T>, options: HandleOptions = {}): Handling {
    return new Handling(this.#transport, this.group, this.name, handler, options);
  }

  /** Is `Client.work` with one handler, which gets the jobs of all queues in this one's group. */
  work(handler: Handler<T>, options: WorkOptions<T> = {}): Worker {
    return work(this.#transport, ...this.#alone(handler, options));
  }

  /** Is `Client.drain` with one handler, which gets the jobs of all queues in this one's group. */
  async drain(handler: Handler<T>, options: WorkOptions<T> = {}): Promise<number> {
    return drain(this.#transport, ...this.#alone(handler, options));
  }

  #alone(handler: Handler<T>, options: WorkOptions<T>): [Handling[], WorkerOptions] {
    checkNames(options, ['concurrency', 'graceMs', 'around'], InvalidError);
    const { concurrency, ...shared } = options;
    const handling = new Handling(this.#transport, this.group, undefined, handler, { concurrency });
    return [[handling], shared as WorkerOptions];
  }
}

function checkQueueName(name: string): void {
  if (typeof name !== 'string' || ['', '.', '..'].includes(name)) {
    throw new InvalidError(`"${name}" cannot be the name of a queue or of a group`);
  }
}

function encodeOneOfMany(
  topic: string,
  job: { data: unknown } & JobOptions,
  batch: TransactionOptions,
): Encoded | InvalidError {
  if (typeof job !== 'object' || !job) return new InvalidError('give each job as { data }');
  const { data, ...options } = job;
  try {
    return encodeJob(topic, data, options, batch);
  } catch (error) {
    if (error instanceof InvalidError) return error;
    throw error;
  }
}
